//! Tests the parser for commands, and the messages for invalid commands.

use actions::{
    catalogue::{catalogue, load_runbooks},
    query::queries,
    runbook::{ParameterType, Runbook, RunbookParameter},
};
use bot::{
    cards::draw,
    commands::grammar::{
        CompletionNames, OwnCommand, ParseContext, ParsedCommand, complete, is_command, overview, parse,
        reference, with_option,
    },
};
use heal::rules::RulesHandle;
use ledger::Risk;

fn clusters() -> Vec<String> {
    ["prod-eu", "prod-us", "staging"].map(String::from).to_vec()
}

/// Parses a command in a room without defaults.
fn typed(line: &str) -> Result<ParsedCommand, String> {
    let clusters = clusters();
    parse(line, &ParseContext { clusters: &clusters, ..ParseContext::default() })
        .map_err(|card| draw::text(&card, str::to_string))
}

/// Returns a command and its error message. Panics if the command is valid.
fn error_of(line: &str) -> String {
    match typed(line) {
        Ok(_) => panic!("{line} was understood"),
        Err(text) => format!("> {line}\n{text}"),
    }
}

fn every_example() -> Vec<String> {
    let commands = catalogue().into_iter().map(|action| action.command());
    let commands = commands.chain(queries().iter().map(|query| query.command()));
    let commands = commands.chain(own_commands());
    commands
        .map(|command| {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let example = help
                .trim()
                .strip_prefix("Example: ")
                .unwrap_or_else(|| panic!("{} has no example", command.get_name()));
            example.lines().next().unwrap_or_default().to_string()
        })
        .collect()
}

fn own_commands() -> impl Iterator<Item = clap::Command> {
    OwnCommand::ALL.iter().copied().map(OwnCommand::command)
}

#[test]
fn the_example_of_every_command_parses_and_equals_its_canonical_form() {
    let examples = every_example();
    assert!(examples.len() > 20, "{}", examples.len());
    for example in examples {
        let line = typed(&example).unwrap_or_else(|error| panic!("{example}\n{error}"));
        let again = typed(line.canonical()).unwrap_or_else(|error| panic!("{}\n{error}", line.canonical()));
        assert_eq!(again.canonical(), line.canonical());
        if let (ParsedCommand::Ask(line), ParsedCommand::Ask(again)) = (&line, &again) {
            assert_eq!(line, again);
        }
    }
}

#[test]
fn the_definitions_of_all_commands_are_valid() {
    // Run the assertions of the library clap, such as that no two arguments have the same name.
    for example in every_example() {
        let name = example.split(' ').next().unwrap_or_default().to_string();
        let _ = typed(&format!("{name} --help"));
        let _ = typed(&format!("break-glass {name} --help"));
    }
}

#[test]
fn a_room_with_defaults_fills_in_cluster_and_namespace_and_the_line_can_say_otherwise() {
    let clusters = clusters();
    let room = ParseContext {
        clusters: &clusters,
        cluster: Some("prod-eu"),
        namespace: Some("shop"),
        ..ParseContext::default()
    };
    let Ok(ParsedCommand::Ask(line)) = parse("Scale deploy/checkout 6", &room) else { panic!("not an ask") };
    assert_eq!(line.canonical, "scale deploy/checkout 6 -n shop -c prod-eu");
    assert_eq!(line.target.to_string(), "prod-eu: shop/Deployment checkout");
    let Ok(ParsedCommand::Ask(line)) = parse("scale deploy/checkout 6 -c staging --why 'load test'", &room)
    else {
        panic!("not an ask")
    };
    assert_eq!((line.target.cluster.as_str(), line.why.as_deref()), ("staging", Some("load test")));
    let Ok(ParsedCommand::Query(line)) = parse("get pods -A", &room) else { panic!("not a query") };
    assert_eq!((line.namespace, line.canonical.as_str()), (None, "get pods -A -c prod-eu"));
}

#[test]
fn break_glass_goes_before_an_action_and_needs_a_reason() {
    let Ok(ParsedCommand::Ask(line)) =
        typed("break-glass restart deploy/checkout -n shop -c prod-eu --why 'all hang'")
    else {
        panic!("not an ask")
    };
    assert!(line.break_glass);
    assert_eq!(line.canonical, "break-glass restart deploy/checkout --why \"all hang\" -n shop -c prod-eu");
    assert!(error_of("break-glass restart deploy/checkout -n shop -c prod-eu").contains("--why"));
    assert!(error_of("break-glass restart deploy/checkout -n shop -c prod-eu --why ' '").contains("reason"));
    assert!(
        error_of("break-glass restart deploy/checkout -n shop -c prod-eu --why '...'").contains("reason")
    );
    assert!(error_of("break-glass get pods").contains("there is no command 'get'"));
    assert!(error_of("break-glass").contains("Put it before any command that changes something."));
}

#[test]
fn an_unknown_command_of_kubectl_is_named_by_its_verb() {
    for line in ["kubectl edit deploy/cart", "kubectl -n shop edit deploy/cart"] {
        let answer = error_of(line);
        assert!(answer.contains("Petrel has no `edit`") && answer.contains("`apply`"), "{answer}");
    }
    assert!(error_of("kubectl -n shop certificate approve x").contains("there is no command 'certificate'"));
}

#[test]
fn a_change_can_start_later_unless_it_breaks_the_glass() {
    let line = "restart deploy/checkout --at \"Sun 02:00\" -n shop -c prod-eu";
    let Ok(ParsedCommand::Ask(ask)) = typed(line) else { panic!("not an ask") };
    assert_eq!((ask.at, ask.canonical.as_str()), ("Sun 02:00".parse().ok(), line));
    assert!(error_of("restart deploy/checkout --at soon -n shop -c prod-eu").contains("write \"Sun 02:00\""));
    let urgent = error_of("break-glass restart deploy/a -n b -c prod-eu --why x --at 02:00");
    assert!(urgent.contains("starts at once; remove --at"), "{urgent}");
}

#[test]
fn help_names_the_time_zone_of_a_planned_start_and_who_learns_of_break_glass() {
    for (line, text) in [
        ("restart --help", "in the policy's timezone"),
        ("maintenance --help", "in the policy's timezone"),
        ("break-glass --help", "Petrel calls nobody"),
    ] {
        assert!(error_of(line).contains(text), "{}", error_of(line));
    }
}

#[test]
fn errors_point_at_the_wrong_word() {
    let lines = [
        "scael deploy/checkout 6 -n shop -c prod-eu",
        "scale deploy/checkout six -n shop -c prod-eu",
        "scale deplyo/checkout 6 -n shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-ue",
        "scale deploy/checkout 6 -n shop",
        "scale deploy/checkout 6 -c prod-eu",
        "scale deploy/checkout",
        "scale deploy/checkout 6 7 -n shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-eu --why",
        "scale deploy/checkout 6 -n shop -c prod-eu --wyh x",
        "scale deploy/checkout 6 -n Shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -n other -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-eu --why sale tonight",
        "restart deploy/checkout -n shop -c prod-eu --why \"sale",
        "requests --state runing",
        "approve 12",
        "restart deploy/checkout\u{202e} -n shop -c prod-eu",
        "restart deploy/checkout\nscale deploy/checkout 0",
    ];
    insta::assert_snapshot!(lines.map(error_of).join("\n"));
}

#[test]
fn the_caret_marks_a_wrong_word_that_contains_a_quote() {
    let answer = error_of("scale deploy/web \"s'x\" -n shop -c prod-eu");
    assert!(answer.contains(&format!("\n  {}^^^^^", " ".repeat("scale deploy/web ".len()))), "{answer}");
}

#[test]
fn a_kind_is_suggested_only_once() {
    for line in ["restart deplyo/web -n shop -c prod-eu", "timeline deplyo/web -n shop -c prod-eu"] {
        let answer = error_of(line);
        assert_eq!(answer.to_lowercase().matches("did you mean").count(), 1, "{answer}");
    }
}

#[test]
fn changes_in_kubectls_words_get_the_same_command_of_petrel() {
    let place = "-n shop -c prod-eu";
    for (line, command) in [
        ("kubectl rollout undo deployment/web --to-revision=3", "rollback deployment/web --to 3"),
        ("rollout restart deploy/web", "restart deploy/web"),
        ("kubectl scale --replicas=3 deployment/web", "scale deployment/web 3"),
        ("scale deploy web --replicas 3", "scale deploy/web 3"),
        ("break-glass scale deploy web --replicas 3 --why x", "break-glass scale deploy/web 3 --why x"),
        ("kubectl set image deploy/web app=shop/web:2", "set-image deploy/web app=shop/web:2"),
        ("kubectl delete pod web-1", "delete-pod web-1"),
    ] {
        let answer = error_of(&format!("{line} {place}"));
        assert!(answer.contains(&format!("Did you mean `{command} {place}`?")), "{answer}");
    }
    let before = error_of("k -n shop --context prod-eu rollout restart deploy/web");
    assert!(before.contains(&format!("`restart deploy/web {place}`")), "{before}");
    let container = error_of("logs deploy/web -c app -n shop");
    assert!(container.contains("`logs deploy/web --container app -n shop`"), "{container}");
    assert!(error_of("status").contains("Did you mean `incidents`?"));
    let help = bot::commands::grammar::command_help(Some("status"));
    assert_eq!(help.text.as_deref(), Some("Did you mean `help incidents`?"));
}

#[test]
fn the_options_context_and_replicas_of_kubectl_are_accepted() {
    for (line, canonical) in [
        ("kubectl --context prod-eu get pods -n shop", "get pods -n shop -c prod-eu"),
        ("restart deploy/web -n shop --context=prod-eu", "restart deploy/web -n shop -c prod-eu"),
        ("scale --replicas=3 deploy/web -n shop -c prod-eu", "scale deploy/web 3 -n shop -c prod-eu"),
        ("scale deploy/web --replicas 3 -n shop --context prod-eu", "scale deploy/web 3 -n shop -c prod-eu"),
    ] {
        assert_eq!(typed(line).unwrap().canonical(), canonical);
    }
    for line in ["scale web --replicas=-99", "kubectl scale deploy/web --replicas -1 -n shop -c prod-eu"] {
        let answer = error_of(line);
        assert!(answer.contains("a whole number of 0 or more"), "{answer}");
        assert!(!answer.contains("Did you mean"), "{answer}");
    }
    assert!(typed("scale deploy/web --replicas=-1 -n shop -c prod-eu").is_err());
}

#[test]
fn the_dry_runs_of_kubectl_are_accepted_and_other_values_are_refused() {
    let line = |value: &str| format!("restart deploy/web -n shop -c prod-eu --dry-run={value}");
    for value in ["client", "server"] {
        assert!(matches!(typed(&line(value)), Ok(ParsedCommand::Ask(ask)) if ask.dry_run), "{value}");
    }
    for value in ["none", "false"] {
        let answer = error_of(&line(value));
        assert!(answer.contains("Leave it out to request the change"), "{answer}");
        assert!(!answer.contains("Example") && !answer.contains("Did you mean"), "{answer}");
    }
    let answer = error_of("kubectl rollout restart deploy/web -n shop -c prod-eu --dry-run=client");
    assert!(answer.contains("`restart deploy/web --dry-run -n shop -c prod-eu`"), "{answer}");
    assert!(error_of("logs deploy/web --previous=true").contains("--previous takes no value"));
}

#[test]
fn habits_from_other_tools_get_advice() {
    for (line, advice) in [
        ("use prod-eu", "Name the cluster and namespace with"),
        ("kubectl exec -it web -- sh", "Petrel opens no shell"),
        ("get pods -n shop | grep pay", "Petrel has no pipes"),
        ("@bob please look", "Petrel reads only commands"),
        ("resolve 90704eaa", "An incident ends by itself"),
        ("Close 90704eaa", "`silence ID`"),
        ("delete deploy checkout", "Petrel has no general `delete`"),
        ("status", "`clusters` shows"),
        ("health", "Did you mean `incidents`?"),
        ("list clusters", "Did you mean `clusters`?"),
        ("ls pods -n shop -c prod-eu", "Did you mean `get pods -n shop -c prod-eu`?"),
        ("show deploy/web -n shop -c prod-eu", "Did you mean `describe deploy/web -n shop -c prod-eu`?"),
        ("start", "Did you mean `help`?"),
        ("kubectl version", "Did you mean `clusters`?"),
        ("kubectl auth can-i get pods", "Did you mean `whoami`?"),
        ("stop deploy/web", "`cancel ID` stops a request"),
        ("kubectl create job x --from=cj/y", "`run-job cj/NAME`"),
        ("kubectl patch deploy web", "`apply` creates or changes any object"),
        ("kubectl port-forward web 80", "Petrel opens no connection"),
        ("lgtm", "`approve ID`"),
        ("rest", "Did you mean restart?"),
        ("helm list", "Did you mean `releases`?"),
        ("approve", "`requests` lists the open requests"),
        ("approve", "Example: approve <ID> prod-eu"),
        ("undo", "To take back a release, use `rollback`."),
        ("undo", "`requests --all` lists"),
        ("silence payments 1h", "`incidents` lists the open incidents"),
        ("why payments", "`incidents` lists the open incidents"),
        ("logs -l app=payments", "`get pods -l LABELS`"),
        ("get pods --field-selector status.phase=Failed", "`-l` selects objects by their labels"),
    ] {
        assert!(error_of(line).contains(advice), "{line}: {}", error_of(line));
    }
    assert!(!error_of("get pods -n shop | grep pay").contains("too many"));
}

#[test]
fn queries_of_kubectl_and_slashes_are_understood() {
    for (line, canonical) in [
        ("kubectl get pods -n shop -c prod-eu", "get pods -n shop -c prod-eu"),
        ("describe deployment web -n shop -c prod-eu", "describe deployment/web -n shop -c prod-eu"),
        (
            "rollout status deploy/web --timeout=60s -n shop -c prod-eu",
            "describe deploy/web -n shop -c prod-eu",
        ),
        ("kubectl -n shop rollout history deploy web -c prod-eu", "describe deploy/web -n shop -c prod-eu"),
        ("k -n shop get po -o wide -w -c prod-eu", "get po -n shop -c prod-eu"),
        ("logs -f deploy/web --tail=20 -n shop -c prod-eu", "logs deploy/web --tail 20 -n shop -c prod-eu"),
    ] {
        let Ok(ParsedCommand::Query(line)) = typed(line) else { panic!("not a query: {line}") };
        assert_eq!(line.canonical, canonical);
    }
    assert!(matches!(typed("/whoami"), Ok(ParsedCommand::Own(_))));
}

#[test]
fn an_error_has_the_corrected_command() {
    let clusters = clusters();
    let context = ParseContext { clusters: &clusters, ..ParseContext::default() };
    for (line, right, wants_why) in [
        ("scael deploy/a 6 -n shop -c prod-eu", Some("scale deploy/a 6 -n shop -c prod-eu"), false),
        ("scale deploy/a 6 -n shop -c prod-ue", Some("scale deploy/a 6 -n shop -c prod-eu"), false),
        ("hand-back 1f3c9a2b", Some("end-early 1f3c9a2b"), false),
        ("scale deploy/a 6 --wyh x", Some("scale deploy/a 6 --why x"), false),
        ("kubectl rollout undo deploy/a -n shop", Some("rollback deploy/a -n shop"), false),
        ("scale deploy a 6 -n shop -c prod-eu", Some("scale deploy/a 6 -n shop -c prod-eu"), false),
        ("scale deplyo/a 6 -n shop -c prod-eu", Some("scale deploy/a 6 -n shop -c prod-eu"), false),
        ("restart web -n shop -c prod-eu", Some("restart deploy/web -n shop -c prod-eu"), false),
        ("timeline web -n shop -c prod-eu", Some("timeline deploy/web -n shop -c prod-eu"), false),
        ("scale deploy/a six -n shop -c prod-eu", None, false),
        (
            "scale deploy/a 6 --break-glass --why x -n shop -c prod-eu",
            Some("break-glass scale deploy/a 6 --why x -n shop -c prod-eu"),
            false,
        ),
        ("requests --state runing", Some("requests --state running"), false),
        (
            "restart deploy/a -n shop -c prod-eu --why secret rotation",
            Some("restart deploy/a --why \"secret rotation\" -n shop -c prod-eu"),
            false,
        ),
        (
            "scael deploy a 6 --wyh=\"flash sale\" --cluster=prod-ue -n shop",
            Some("scale deploy/a 6 --why \"flash sale\" -n shop -c prod-eu"),
            false,
        ),
        ("whats broken", Some("incidents"), false),
        ("who is on call", Some("on-call"), false),
        ("who did this", Some("help"), false),
        ("pods -n shop -c prod-eu", Some("get pods -n shop -c prod-eu"), false),
        ("deny 1f3c9a2b", Some("deny 1f3c9a2b"), true),
        ("scale deploy/a", None, false),
    ] {
        let card = parse(line, &context).map(|_| ()).unwrap_err();
        let instead = card.buttons.first();
        assert_eq!(instead.and_then(|instead| instead.line.as_deref()), right, "{line}");
        assert_eq!(instead.is_some_and(|instead| instead.wants_reason), wants_why, "{line}");
    }
}

#[test]
fn an_empty_line_and_help_answer_with_the_short_list() {
    insta::assert_snapshot!(draw::text(&overview(), str::to_string));
    assert_eq!(typed("   ").map(|_| ()).unwrap_err(), draw::text(&overview(), str::to_string));
}

#[test]
fn a_reason_is_inserted_at_the_right_place() {
    for line in ["restart deploy/a -n b -c prod-eu", "break-glass restart deploy/a -n b -c prod-eu"] {
        let Ok(ParsedCommand::Ask(ask)) = typed(&with_option(line, "why", "it \"hangs\" $now")) else {
            panic!("{line}")
        };
        assert_eq!(ask.why.as_deref(), Some("it \"hangs\" $now"));
    }
}

#[test]
fn completion_offers_only_valid_words() {
    let clusters = clusters();
    let context = ParseContext { clusters: &clusters, ..ParseContext::default() };
    let names = CompletionNames {
        namespaces: vec!["shop".into()],
        targets: vec!["deploy/cart".into(), "deploy/checkout".into()],
    };
    let offered = |text: &str| complete(text, text.len(), &context, &names);
    assert_eq!(offered("scal"), ["scale", "scale-nodes"]);
    assert_eq!(offered("status"), ["incidents"]);
    assert_eq!(offered("pods"), ["get pods"]);
    assert_eq!(offered("scale deploy/ch"), ["deploy/checkout"]);
    assert_eq!(offered("scale deploy/cart 3 -c prod"), ["prod-eu", "prod-us"]);
    assert_eq!(offered("scale deploy/cart 3 -c prod-eu -n "), ["shop"]);
    assert_eq!(offered("scale deploy/cart 3 --w"), ["--why"]);
    assert_eq!(offered("scale deploy/cart 3 --why x --w"), [""; 0]);
    assert_eq!(offered("break-glass resta"), ["restart"]);
    assert_eq!(offered("requests --state roll"), ["rolled_back"]);
    assert_eq!(complete("scale deploy/ch 6", 15, &context, &names), ["deploy/checkout"]);
    assert_eq!(offered("restart check"), ["deploy/checkout"], "the name is enough");
    assert_eq!(complete("scale sts/", 10, &context, &CompletionNames::default()), [""; 0]);
    assert!(complete("scale ", 6, &context, &CompletionNames::default()).contains(&"sts/".to_string()));
}

#[test]
fn a_runbook_is_a_command_as_long_as_it_is_loaded() {
    let add = RunbookParameter {
        name: "add".into(),
        kind: ParameterType::Count(1..=10),
        default: Some("1".into()),
        help: "Number of brokers".into(),
    };
    let runbook = Runbook {
        name: "kafka-scale-out".into(),
        about: "Add brokers to a pool".into(),
        target: "pool".into(),
        kind: "KafkaNodePool.kafka.strimzi.io".into(),
        many: false,
        parameters: vec![add],
        risk: Risk::High,
        undo_on_failure: false,
        lasts: None,
        before: Vec::new(),
        steps: Vec::new(),
    };
    let place = "-n kafka -c prod-eu";
    assert!(error_of(&format!("kafka scale-out events {place}")).contains("there is no command 'kafka'"));
    load_runbooks(vec![runbook.load()]);
    for name in ["kafka-scale-out", "kafka scale-out", "Kafka scale-out"] {
        let Ok(ParsedCommand::Ask(line)) = typed(&format!("{name} events --add 2 {place}")) else {
            panic!("{name}")
        };
        assert_eq!(line.canonical, format!("kafka-scale-out events --add 2 {place}"));
        assert_eq!(line.target.to_string(), "prod-eu: kafka/KafkaNodePool events");
        assert_eq!(line.parameters, serde_json::json!({"add": 2}));
    }
    assert!(matches!(
        typed(&format!("break-glass kafka scale-out events --why x {place}")),
        Ok(ParsedCommand::Ask(line)) if line.break_glass
    ));
    // Only the cluster knows whether this kind has a namespace.
    assert!(typed("kafka-scale-out events -c prod-eu").is_ok());
    assert!(error_of(&format!("kafka scale-out events --ad 2 {place}")).contains("scale-out events --add 2"));
    assert!(draw::text(&overview(), str::to_string).contains("Runbooks\n    kafka-scale-out"));
    let names = CompletionNames {
        namespaces: Vec::new(),
        targets: vec!["deploy/cart".into(), "kafkanodepool/events".into()],
    };
    let offered = |text: &str| complete(text, text.len(), &ParseContext::default(), &names);
    assert_eq!(offered("kafka sc"), ["scale-out"]);
    assert_eq!(offered("kafka scale-out "), ["kafkanodepool/events"]);
    assert_eq!(offered("kafka-scale-out events --a"), ["--add", "--at"]);
    load_runbooks(Vec::new());
    assert!(typed(&format!("kafka-scale-out events {place}")).is_err());
}

#[test]
fn every_command_on_the_pages_can_be_typed() {
    RulesHandle::new(None).reload().unwrap();
    let clusters = ["prod-eu", "staging", "main"].map(String::from);
    let room = ParseContext {
        clusters: &clusters,
        cluster: Some("prod-eu"),
        namespace: Some("shop"),
        ..ParseContext::default()
    };
    let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs")).expect("docs").flatten();
    let pages = pages.map(|page| page.path()).filter(|page| page.extension().is_some_and(|end| end == "md"));
    let mut checked = 0;
    for page in pages.filter(|page| !page.ends_with("COMMANDS.md")) {
        let text = std::fs::read_to_string(&page).expect("a page");
        // Text between backticks is inline code or a code block.
        for line in text.split('`').skip(1).step_by(2).flat_map(str::lines) {
            // An explanation can follow after two spaces.
            let line = line.trim().split("  ").next().unwrap_or_default();
            let mut words = line.split(' ');
            let (first, second) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
            let is_command = is_command(first) || is_command(&format!("{first}-{second}"));
            // Skip the program `helm`, and names of commands without arguments.
            if !is_command || first == "helm" || !(line.contains('/') || line.contains(" -")) {
                continue;
            }
            checked += 1;
            if let Err(card) = parse(line, &room) {
                panic!("{}: {line}\n{}", page.display(), draw::text(&card, str::to_string));
            }
        }
    }
    assert!(checked > 60, "only {checked} commands were found");
}

#[test]
fn docs_commands_is_current() {
    RulesHandle::new(None).reload().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/COMMANDS.md");
    let page = std::fs::read_to_string(file).expect("docs/COMMANDS.md");
    assert!(
        page == reference(),
        "docs/COMMANDS.md is not current; run: target/debug/petrel docs commands > docs/COMMANDS.md"
    );
}

#[test]
fn the_error_for_a_wrong_number_explains_the_parameter() {
    let answer = error_of("rollback deploy/checkout --to 3.0.7 -n shop -c prod-eu");
    assert!(answer.contains("as `describe` lists it"), "{answer}");
}
