//! Tests which policy files are valid, and the errors for invalid ones.

use super::case::{PEOPLE, example, policy};
use crate::environment::CATALOGUE;
use actions::policy::Policy;
use model::Person;

/// Returns the error for an invalid policy file, with its position.
fn refused(rest: &str) -> String {
    match Policy::parse("p", &format!("{PEOPLE}\n{rest}"), &*CATALOGUE) {
        Ok(_) => panic!("this policy should be refused:\n{rest}"),
        Err(error) => {
            // Subtract the lines of `PEOPLE`, so that the line number refers to `rest`.
            let line = error.line.saturating_sub(PEOPLE.matches('\n').count() + 1);
            format!("{line}:{}: {}", error.column, error.message)
        }
    }
}

#[test]
fn the_documented_example_is_valid() {
    let policy = example();
    assert_eq!(policy.people().len(), 5);
    assert_eq!(policy.version().len(), 12);
    assert_eq!(policy.contact(), Some("the platform team in #ops"));
}

#[test]
fn the_example_in_the_documentation_is_valid() {
    let page = include_str!("../../../docs/access/POLICY.md");
    let example = page.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    assert_eq!(Policy::parse("docs/access/POLICY.md", example, &*CATALOGUE).unwrap().people().len(), 2);
}

#[test]
fn the_steps_of_the_tutorial_have_the_results_that_it_describes() {
    let page = include_str!("../../../docs/start/FIRST-POLICY.md");
    let blocks = page.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next());
    let [start, approve, refuse] = <[&str; 3]>::try_from(Vec::from_iter(blocks)).unwrap();
    let parse = |parts: &[&str]| Policy::parse("policy.toml", &parts.join("\n"), &*CATALOGUE).map(drop);
    let (people, allow) = start.split_at(start.find("[[rule]]").unwrap());
    parse(&[start]).unwrap();
    parse(&[start, approve]).unwrap();
    let error = parse(&[start, approve, refuse]).unwrap_err().message;
    assert!(page.contains(&error), "{error}");
    parse(&[people, refuse, allow, approve]).unwrap();
}

#[test]
fn the_version_depends_only_on_the_content() {
    let one = Policy::parse("a", PEOPLE, &*CATALOGUE).unwrap();
    let same = Policy::parse("b", PEOPLE, &*CATALOGUE).unwrap();
    let other = Policy::parse("a", &format!("{PEOPLE}\n"), &*CATALOGUE).unwrap();
    assert_eq!(one.version(), same.version());
    assert_ne!(one.version(), other.version());
}

#[test]
fn several_identities_are_one_person() {
    let policy = policy("");
    let console = policy.who(&"console:ann".parse().unwrap()).unwrap();
    let slack = policy.who(&"slack:T1:U2".parse().unwrap()).unwrap();
    assert_eq!(console, slack);
    assert_eq!(policy.who(&"slack:T1:U9".parse().unwrap()), None);
}

#[test]
fn an_empty_file_is_a_valid_policy_without_people() {
    let policy = Policy::parse("p", "", &*CATALOGUE).unwrap();
    assert!(policy.people().is_empty());
}

#[test]
fn errors_have_line_and_column() {
    let rule = "[[rule]]\nname = \"r\"\naction = \"scale\"\ndecide = \"allow\"\n";
    let approve = "[[rule]]\nname = \"r\"\naction = \"scale\"\ndecide = \"approve\"\n";
    let cases: Vec<(&str, String)> = vec![
        ("not toml", "x = = 1".to_string()),
        ("an unknown key", format!("{rule}wehn = 'true'")),
        ("an unknown table", "[[rules]]\nname = \"r\"".to_string()),
        ("a missing key", "[[rule]]\nname = \"r\"\naction = \"scale\"".to_string()),
        ("an unknown verdict", "[[rule]]\nname = \"r\"\naction = \"scale\"\ndecide = \"aprove\"".to_string()),
        (
            "an unknown action",
            "[[rule]]\nname = \"r\"\naction = [\"scale\", \"restrat\"]\ndecide = \"allow\"".to_string(),
        ),
        ("no action", "[[rule]]\nname = \"r\"\naction = []\ndecide = \"allow\"".to_string()),
        ("two of one name", format!("{rule}when = 'true'\n{rule}")),
        ("a rule that is never reached", format!("{rule}{}", rule.replace("\"r\"", "\"s\""))),
        ("approve without from", approve.to_string()),
        ("no votes", format!("{approve}from = [\"leads\"]\nvotes = 0")),
        ("a bad duration", format!("{approve}from = [\"leads\"]\nwithin = \"half an hour\"")),
        ("a duration that is too long", format!("{approve}from = [\"leads\"]\nwithin = \"999999h\"")),
        ("votes for an allowing rule", format!("{rule}votes = 2")),
        ("a message for an allowing rule", format!("{rule}message = \"no\"")),
        (
            "a refusing rule that needs a reason",
            "[[rule]]\nname = \"r\"\naction = \"scale\"\ndecide = \"refuse\"\nneeds_why = true".to_string(),
        ),
        (
            "approval of a question",
            "[[rule]]\nname = \"r\"\naction = \"query\"\ndecide = \"approve\"\nfrom = [\"sre\"]".to_string(),
        ),
        (
            "approval of what is done about an incident",
            "[[rule]]\nname = \"r\"\naction = [\"take\", \"silence\"]\ndecide = \"approve\"\nfrom = [\"sre\"]".to_string(),
        ),
        (
            "a plan where there is none",
            "[[rule]]\nname = \"r\"\naction = \"silence\"\ndecide = \"refuse\"\nwhen = 'plan.risk == \"high\"'".to_string(),
        ),
        (
            "a query that does not exist",
            "[[rule]]\nname = \"r\"\naction = \"query\"\ndecide = \"refuse\"\nwhen = 'action == \"lgos\"'".to_string(),
        ),
        (
            "an [[on_call]] with the name of a group",
            "[[on_call]]\nname = \"sre\"\nfrom = [\"leads\"]".to_string(),
        ),
        ("a bad schedule", "[[freeze]]\nname = \"f\"\nfrom = \"at six\"\nlasts = \"2h\"".to_string()),
        (
            "a bad zone",
            "[[freeze]]\nname = \"f\"\nfrom = \"0 0 18 * * Fri\"\nlasts = \"2h\"\ntimezone = \"Berlin\""
                .to_string(),
        ),
        ("a cap of nothing", "[[cap]]\nname = \"c\"\neach = \"person\"".to_string()),
        (
            "a cap of two things",
            "[[cap]]\nname = \"c\"\neach = \"person\"\nper_hour = 1\nat_once = 1".to_string(),
        ),
    ];
    let said = cases.iter().map(|(what, text)| format!("{what}\n    {}", refused(text))).collect::<Vec<_>>();
    insta::assert_snapshot!(said.join("\n"));
}

#[test]
fn errors_about_people_have_line_and_column() {
    let cases = [
        (
            "an identity of two people",
            "[[person]]\nname = \"a\"\nidentities = [\"console:a\"]\n[[person]]\nname = \"b\"\nidentities = [\"console:b\", \"console:a\"]",
        ),
        (
            "a name of two people",
            "[[person]]\nname = \"a\"\nidentities = [\"console:a\"]\n[[machine]]\nname = \"a\"\nidentities = [\"api:a\"]",
        ),
        ("no identity", "[[person]]\nname = \"a\"\nidentities = []"),
        ("not an identity", "[[person]]\nname = \"a\"\nidentities = [\"ann\"]"),
        ("an unknown platform", "[[person]]\nname = \"a\"\nidentities = [\"slak:T1:U2\"]"),
        ("a machine's identity", "[[person]]\nname = \"a\"\nidentities = [\"alert:HighCPU\"]"),
        ("a person's identity", "[[machine]]\nname = \"a\"\nidentities = [\"slack:T1:U2\"]"),
        ("a name with blanks", "[[person]]\nname = \"ann b\"\nidentities = [\"console:a\"]"),
    ];
    let said = cases.iter().map(|(what, text)| {
        let error =
            Policy::parse("p", text, &*CATALOGUE).err().unwrap_or_else(|| panic!("{what} should be refused"));
        format!("{what}\n    {}:{}: {}", error.line, error.column, error.message)
    });
    insta::assert_snapshot!(said.collect::<Vec<_>>().join("\n"));
}

#[test]
fn conditions_that_could_never_match_are_refused_with_their_position() {
    let conditions = [
        "plan.risk ==",
        "plan.risk = 'high'",
        "cluster.labels.production == true",
        "plan.pods > '3'",
        "plan.pods",
        "'high'",
        "clustr.name == 'x'",
        "plan.rsik == 'high'",
        "plan.risk == 'hihg'",
        "plan.risk in ['low', 'middle']",
        "time.weekday == 'Friday'",
        "target.kind == 'deployment'",
        "target.kind == 'secrets'",
        "target.kind == 'NodePool.karpenter.sh'",
        "'sra' in actor.groups",
        "actor.person == 'anne'",
        "action == 'scael'",
        "action.name == 'scale'",
        "plan.pods == 1 && (plan.of < 3 || target.name.startswith('x'))",
        "false && plan.pods.size() > 1",
        "has(cluster.labels.production)",
        "actor.groups.exists(g, actor.groups.exists(h, h == g))",
        "actor.groups.exists(g, grp == 'x')",
        "{'a': 1}.a == 1",
        "timestamp('2026-01-01T00:00:00Z') == timestamp('2026-01-01T00:00:00Z')",
        "target.name.matches('(')",
        "actor.groups.exists(g, g in ['sre', 'sra'])",
        "['sra'].exists(g, g in actor.groups)",
        "target.kind == 'ClusterRolebinding'",
        "time.date == '2026-12-4'",
        "1 + 1",
        "",
    ];
    let said = conditions.map(|condition| {
        let text =
            format!("[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"allow\"\nwhen = '''{condition}'''");
        format!("{condition}\n    {}", refused(&text))
    });
    insta::assert_snapshot!(said.join("\n"));
}

#[test]
fn conditions_on_a_plan_are_refused_for_queries_and_incidents() {
    for condition in ["plan.pods > 1", "params.replicas > 1", "target.name == 'x'", "actor.kind == 'api'"] {
        let text = format!(
            "[[rule]]\nname = \"r\"\naction = \"query\"\ndecide = \"refuse\"\nwhen = '''{condition}'''"
        );
        assert!(refused(&text).contains("only in rules for changes"), "{condition}");
    }
}

#[test]
fn valid_conditions_are_accepted() {
    for condition in [
        "true",
        "params.replicas > 10",
        "has(params.images) && params.images.all(c, params.images[c].startsWith('registry.example/'))",
        "'sre' in actor.groups || actor.person == 'eve'",
        "actor.groups.exists(g, g.startsWith('on'))",
        "plan.budgets.size() > 0 && plan.percent >= 50",
        "size(plan.budgets) == 0 && plan.pods * 2 > plan.of",
        "cluster.labels['region'] == 'eu' && 'production' in cluster.labels",
        "time.weekday in ['Sat', 'Sun'] || time.hour < 7 || time.date == '2026-12-24'",
        "target.namespace.matches('^(kube-|istio-)') ? plan.risk == 'low' : true",
        "action in ['restart', 'rollback'] && !target.busy",
        "target.kind in ['Node', 'Namespace', 'Deployment', 'ServiceMonitor']",
        "target.kind in ['Quota', 'Rule', 'Endpoint', 'Endpoints', 'Service.serving.knative.dev']",
        "int(cluster.labels.tier) <= 1",
        "actor.groups.exists(g, g in ['sre']) && ['sre'].all(g, g in actor.groups)",
        "int(params.replicas) > 3 && string(plan.pods) != '0'",
    ] {
        let text = format!(
            "{PEOPLE}\n[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"allow\"\nwhen = '''{condition}'''"
        );
        if let Err(error) = Policy::parse("p", &text, &*CATALOGUE) {
            panic!("{condition}: {error}");
        }
    }
}

#[test]
fn hostile_conditions_are_refused_without_exhausting_resources() {
    let deep =
        |open: &str, close: &str, times: usize| format!("{}true{}", open.repeat(times), close.repeat(times));
    for condition in [
        deep("(", ")", 900),
        deep("!(", ")", 600),
        deep("[", "]", 900),
        deep("-", "", 1_899),
        format!("true{}", "+1".repeat(900)),
        format!("a{}", ".a".repeat(900)),
        format!("true{}", " ? true : true".repeat(120)),
        "(".repeat(1_999),
        "x".repeat(100_000),
        "\u{0}\u{1}\u{7f}\u{202e}é".to_string(),
    ] {
        let quoted = serde_json::to_string(&condition).unwrap().replace('\u{7f}', "\\u007f");
        let text = format!("[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"allow\"\nwhen = {quoted}");
        let refusal = refused(&text);
        assert!(refusal.len() < 400, "{refusal}");
        assert!(!refusal.contains("report this as a bug"), "{refusal}");
    }
}

#[test]
fn a_restriction_for_a_group_of_the_identity_provider_gives_a_warning() {
    for (entry, warnings) in [
        ("[[rule]]\naction = '*'\ndecide = 'refuse'", 1),
        ("[[freeze]]\nfrom = '0 0 0 * * *'\nlasts = '1h'", 1),
        ("[[cap]]\neach = 'person'\nper_hour = 1", 1),
        ("[[rule]]\naction = '*'\ndecide = 'allow'", 0),
    ] {
        let text =
            format!("oidc_groups = ['guests']\n{entry}\nname = 'n'\nwhen = '\"guests\" in actor.groups'");
        assert_eq!(Policy::parse("p", &text, &*CATALOGUE).unwrap().warnings().len(), warnings, "{entry}");
    }
}

#[test]
fn an_allowing_rule_that_excludes_a_group_of_the_identity_provider_gives_a_warning() {
    for (when, warnings) in
        [("!('guests' in actor.groups)", 1), ("'guests' in actor.groups && !target.busy", 0)]
    {
        let text = format!(
            "oidc_groups = ['guests']\nrule = [{{ name = 'n', action = '*', decide = 'allow', when = \"{when}\" }}]"
        );
        assert_eq!(Policy::parse("p", &text, &*CATALOGUE).unwrap().warnings().len(), warnings, "{when}");
    }
}

#[test]
fn a_misspelt_kind_of_a_manifest_is_refused() {
    for kind in ["Secert", "Secrets", "ClusterRol", "ServiceAcount", "NetworkPolicies"] {
        let rule = format!(
            "rule = [{{ name = 'r', action = '*', decide = 'refuse', when = 'target.kind == \"{kind}\"' }}]"
        );
        assert!(refused(&rule).contains("did you mean"), "{kind}");
    }
}

#[test]
fn a_word_in_a_text_does_not_make_a_freeze_depend_on_maintenance() {
    let freeze = |when: &str| format!("[[freeze]]\nname = 'f'\nwhen = '{when}'");
    policy(&freeze("maintenance"));
    assert!(refused(&freeze("target.namespace != \"maintenance\"")).contains("a freeze needs both"));
}

#[test]
fn a_freeze_that_never_begins_gives_a_warning() {
    for (weekday, warnings) in [("Fri", 1), ("Sat", 0)] {
        let text = format!("freeze = [{{ name = 'n', from = '0 0 0 19 12 {weekday} 2026', lasts = '1h' }}]");
        assert_eq!(Policy::parse("p", &text, &*CATALOGUE).unwrap().warnings().len(), warnings, "{weekday}");
    }
}

#[test]
fn only_a_rule_for_the_same_actions_can_name_approvers_below_one_that_always_allows() {
    for (action, is_valid) in [("*", true), ("scale", false)] {
        let allow = "[[rule]]\nname = 'a'\naction = '*'\ndecide = 'allow'";
        let approve =
            format!("[[rule]]\nname = 'b'\naction = '{action}'\ndecide = 'approve'\nfrom = ['sre']");
        assert_eq!(
            Policy::parse("p", &format!("{PEOPLE}\n{allow}\n{approve}"), &*CATALOGUE).is_ok(),
            is_valid,
            "{action}"
        );
    }
}

#[test]
fn comparing_the_label_production_with_true_gives_a_warning() {
    let warnings = |condition: &str| {
        let rule =
            format!("[[rule]]\nname = \"r\"\naction = \"*\"\ndecide = \"refuse\"\nwhen = '{condition}'");
        let policy = Policy::parse("p", &rule, &*CATALOGUE).unwrap();
        policy.warnings().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let found = warnings(r#"action == "scale" && cluster.labels.production == "true""#);
    assert_eq!(found.len(), 1);
    assert!(found[0].starts_with("p:5:") && found[0].ends_with("write cluster.production"), "{found:?}");
    for wrong in [
        r#"cluster.labels.production != "true""#,
        r#"cluster.labels["production"] == "true""#,
        r#""true" == cluster.labels.production"#,
        r#"cluster.labels.production in ["true", "yes"]"#,
    ] {
        assert_eq!(warnings(wrong).len(), 1, "{wrong}");
    }
    for right in
        ["cluster.production", r#"cluster.labels.production == "false""#, r#"cluster.labels.tier == "true""#]
    {
        assert_eq!(warnings(right), [""; 0], "{right}");
    }
}

#[test]
fn clusters_know_people_by_their_kubernetes_user_and_groups() {
    let people = |more: &str| {
        format!(
            "[[person]]\nname = \"ann\"\nidentities = [\"console:ann\"]\ngroups = [\"oncall\", \"oidc:platform\"]\n{more}"
        )
    };
    let user = |more: &str| {
        let policy = Policy::parse("p", &people(more), &*CATALOGUE).map_err(|error| error.to_string())?;
        let user = policy.kubernetes_user(&Person("ann".into())).expect("a person");
        Ok::<_, String>(format!("{} in {}", user.name, user.groups.join(" ")))
    };
    assert_eq!(user("").unwrap(), "ann in oncall oidc:platform");
    let found = user("kubernetes_user = \"ann@example.org\"").unwrap();
    assert_eq!(found, "ann@example.org in oncall oidc:platform");
    for more in [
        "kubernetes_user = \"system:admin\"",
        "[[person]]\nname = \"bob\"\nidentities = [\"console:bob\"]\ngroups = [\"system:masters\"]",
    ] {
        assert!(user(more).unwrap_err().contains("belong to Kubernetes"), "{more}");
    }
}

#[test]
fn an_action_is_enabled_if_some_request_for_it_can_be_allowed() {
    let rule = |name: &str, action: &str, decide: &str, when: &str| {
        format!("[[rule]]\nname = \"{name}\"\naction = \"{action}\"\ndecide = \"{decide}\"\n{when}\n")
    };
    let enabled = |rules: &[String]| {
        let policy = policy(&rules.concat());
        let actions =
            ["drill", "scale", "restart"].into_iter().filter(|action| policy.enables_action(action));
        (actions.collect::<Vec<_>>(), policy.enables_queries())
    };
    let few = [
        rule("a", "drill", "refuse", ""),
        rule("b", "scale", "refuse", "when = 'cluster.production'"),
        rule("c", "scale", "allow", ""),
    ];
    assert_eq!(enabled(&few), (vec!["scale"], true));
    let with_break_glass = [&few[..], &[rule("d", "break-glass", "allow", "")]].concat();
    assert_eq!(enabled(&with_break_glass).0, ["drill", "scale", "restart"]);
    assert_eq!(enabled(&[rule("e", "query", "refuse", "")]), (vec![], false));
}
