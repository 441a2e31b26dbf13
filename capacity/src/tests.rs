use crate::BUILT_IN;
use actions::catalogue::{Action, typed};
use model::Target;
use std::collections::BTreeSet;

/// Returns the example of an action without the options that all commands share.
fn example(action: &'static dyn Action) -> &'static str {
    let example = action.definition().example;
    let end = example.find(" -n ").or(example.find(" -c "));
    &example[..end.unwrap_or(example.len())]
}

#[test]
fn each_action_has_a_unique_name_and_a_valid_example() {
    let mut names = BTreeSet::new();
    for action in BUILT_IN.actions() {
        action.command().debug_assert();
        let file = actions::catalogue::file_parameter(action.name());
        assert_eq!(action.definition().file().is_some(), file.is_some(), "only `actions` can take files");
        assert!(names.insert(action.name()), "{} appears twice", action.name());
        assert!(example(action).starts_with(&format!("{} ", action.name())));
        typed(action, example(action)).unwrap();
    }
    names.insert(model::action_name::UNDO);
    assert_eq!(names, BTreeSet::from(model::action_name::BUILT_IN));
}

#[test]
fn a_stored_request_can_be_written_as_the_same_command() {
    let lines = [
        "scale deploy/x +2 --max 12",
        "scale deploy/x 5 --at-least",
        "set-image deploy/x a=b:1 c=d:2",
        "set-resources deploy/x --requests cpu=1,memory=2Gi --container a",
        "inject-delay deploy/x --delay 250ms --for 90s --percent 50",
        "hpa rollback deploy/x",
        "scale-nodes pool/x 3",
        "run-job cj/x --unless-running",
    ];
    let examples = BUILT_IN.actions().map(example);
    for line in lines.into_iter().chain(examples) {
        let action = BUILT_IN.action(line.split(' ').next().unwrap()).unwrap();
        let (named, parameters) = typed(action, line).unwrap();
        let target = Target::new("prod", None, named.kind.as_str(), named.name.as_str());
        let written = action.definition().line(&target, &parameters);
        let again = written.strip_suffix(" -c prod").unwrap();
        assert_eq!(typed(action, again).unwrap(), (named, parameters), "{written}");
    }
}

#[test]
fn a_value_never_becomes_an_option() {
    let target = Target::new("prod", None, "Any", "web");
    let line =
        |name: &str, parameters| BUILT_IN.action(name).unwrap().definition().line(&target, &parameters);
    let values = serde_json::json!({"values": {"--at": "02:00", "A": "1"}});
    assert_eq!(line("config-set", values), "config-set any/web -c prod -- --at=02:00 A=1");
    assert_eq!(line("scale", serde_json::json!({"replicas": "-1"})), "scale any/web -1 -c prod");
}

#[test]
fn parameters_by_name_are_checked_like_typed_ones() {
    let given = |value: serde_json::Value| value.as_object().cloned().unwrap();
    let scale = BUILT_IN.action("scale").unwrap();
    let read = |value: serde_json::Value| scale.read("deploy/x", &given(value)).map(|read| read.1);
    let found = read(serde_json::json!({"replicas": 5, "at_least": true}));
    assert_eq!(found, Ok(serde_json::json!({"replicas": 5, "at_least": true})));
    assert_eq!(read(serde_json::json!({})).unwrap_err().message, "scale needs replicas");
    let found = read(serde_json::json!({"replicas": 5, "mni": 2})).unwrap_err();
    assert_eq!(found.message, "scale has no parameter 'mni'");
    let schema = scale.definition().schema();
    assert_eq!(schema["required"], serde_json::json!(["replicas"]));
    assert_eq!(schema["properties"]["at_least"]["type"], "boolean");
}

#[test]
fn the_manifest_in_deploy_is_current() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/rbac.yaml");
    let stored = std::fs::read_to_string(file).expect("deploy/rbac.yaml");
    assert!(
        stored == actions::rights::reference(BUILT_IN),
        "deploy/rbac.yaml is stale; run: target/debug/petrel docs rbac > deploy/rbac.yaml"
    );
}
