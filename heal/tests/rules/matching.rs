//! Tests how rule files are loaded, and how Petrel finds the rules for an event.

use super::{alert, load};
use heal::rules::{RuleFacts, RuleFile, Rules, Truth};
use language::StepCatalogue;
use model::event::Event;

fn titles(rules: &Rules, event: &Event) -> Vec<String> {
    rules.matching(event).iter().map(|rule| rule.title.clone()).collect()
}

fn rules(filters: &[&str]) -> Rules {
    let rules = filters.iter().enumerate().map(|(place, filter)| {
        format!("rule \"{place}\" {{\n on alert \"A\" where {filter}\n when promql(\"up\") > 0\n then [ notify(\"#ops\") ]\n}}\n")
    });
    load(&rules.collect::<String>())
}

fn passes(filter: &str, labels: &[(&str, &str)]) -> bool {
    !rules(&[filter]).matching(&alert("A", labels)).is_empty()
}

#[test]
fn labels_are_compared_like_in_prometheus() {
    let labels = [("app", "checkout"), ("code", "503"), ("severity", "critical"), ("namespace", "shop")];
    for (filter, expected) in [
        ("labels.app == \"checkout\"", true),
        ("labels.app == \"check\"", false),
        ("labels.app =~ \"check\"", false),
        ("labels.app =~ \"check.*\"", true),
        ("labels.app !~ \"check\"", true),
        ("labels.team != \"x\"", true),
        ("labels.team == \"\"", true),
        ("labels.team =~ \".+\"", false),
        ("labels.code >= 500", true),
        ("labels.code == 503", true),
        ("labels.app < 5", false),
        ("labels.app > 5", false),
        ("labels.app != 5", true),
        ("labels.code in [500, \"503\"]", true),
        ("labels.code in [500, 502]", false),
        ("severity == 5 and namespace == \"shop\"", true),
        ("severity in [1, 2] or not namespace == \"shop\"", false),
        ("namespace not in [\"shop\", \"pay\"]", false),
        ("cluster == \"prod-eu\" and source == \"alertmanager\" and name == \"A\"", true),
        ("not (labels.app == \"x\" or labels.code == \"503\") or annotations.x == \"\"", true),
    ] {
        assert_eq!(passes(filter, &labels), expected, "{filter}");
    }
}

#[test]
fn the_longest_filter_and_a_long_list_match() {
    let codes: Vec<String> = (1..=600).map(|code| format!("labels.code == {code}")).collect();
    let (rules, event) = (rules(&[&codes.join(" or ")]), alert("A", &[("code", "600")]));
    let facts =
        RuleFacts { answers: &[], past: &Default::default(), replicas: None, now: model::examples::NOW };
    let explained = rules.matching(&event)[0].judge(&event, facts);
    assert_eq!(explained.clauses[1].outcome, Truth::Yes);
    let codes: Vec<String> = (1..=5000).map(|code| format!("\"{code}\"")).collect();
    assert!(passes(&format!("labels.code in [{}]", codes.join(", ")), &[("code", "5000")]));
    assert!(passes("labels.le > 10", &[("le", "+Inf")]) && !passes("labels.le > 10", &[("le", "NaN")]));
}

#[test]
fn a_filter_on_labels_checks_the_object_that_the_steps_act_on() {
    for label in ["cluster", "namespace", "pod", "node"] {
        let exported = format!("exported_{label}");
        let labels = [(label, "shop"), (exported.as_str(), "payroll")];
        assert!(!passes(&format!("labels.{label} == \"shop\""), &labels), "{label}");
        assert!(passes(&format!("labels.{label} == \"payroll\""), &labels), "{label}");
        assert!(!passes(&format!("labels.{label} != \"payroll\""), &labels[1..]), "{label}");
    }
}

#[test]
fn matching_rules_are_found_in_the_order_of_the_file() {
    let rules = rules(&[
        "severity > 1",
        "labels.app == \"a\"",
        "labels.app in [\"b\", \"a\"]",
        "labels.x == \"1\"",
        "labels.app =~ \"a\"",
    ]);
    assert_eq!(titles(&rules, &alert("A", &[("app", "a")])), ["0", "1", "2", "4"]);
    assert_eq!(titles(&rules, &alert("A", &[("app", "b"), ("x", "1")])), ["0", "2", "3"]);
    assert!(titles(&rules, &alert("B", &[("app", "a")])).is_empty());
}

#[test]
fn one_error_refuses_all_files_and_is_reported_with_its_position() {
    let file = |name: &str, source: &str| RuleFile { name: name.into(), source: source.into() };
    let good = "rule \"a\" {\n  on alert \"A\"\n  then [ restart(workload) ]\n}\n";
    let files = [
        file("b.heal", "\nrule \"a\" {\n  on alert \"B\"\n  then [ notify(\"#ops\") ]\n}\n"),
        file("a.heal", good),
    ];
    let refused = Rules::load(&files, &StepCatalogue::standard()).unwrap_err();
    insta::assert_snapshot!(refused.reports.join("\n\n"));
    let rules = Rules::load(&files[1..], &StepCatalogue::standard()).unwrap();
    assert!(rules.warnings[0].0.message.contains("nothing checks whether `restart` helped"));
    assert_eq!((rules.by_title("a").unwrap().place.as_str(), rules.all().len()), ("a.heal:1", 1));
}

#[test]
fn the_version_does_not_depend_on_the_order_of_the_files() {
    let file = |name: &str, event: &str| RuleFile {
        name: name.into(),
        source: format!("on alert \"{event}\" {{ then [ notify(\"#ops\") ] }}"),
    };
    let version =
        |files: &[RuleFile]| Rules::load(files, &StepCatalogue::standard()).unwrap().version().to_string();
    let one = version(&[file("a", "A"), file("b", "B")]);
    assert_eq!(one, version(&[file("b", "B"), file("a", "A")]));
    assert_ne!(one, version(&[file("a", "B"), file("b", "A")]));
    assert_ne!(one, version(&[file("a", "A")]));
}
