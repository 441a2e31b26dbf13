//! Tests runbooks as commands.

use super::{CATALOGUE, GRAMMAR, as_change, assert_answer_has, completion::offered, parsed, text_of};
use actions::runbook::{ParameterType, Runbook, RunbookParameter};
use app::commands::grammar::{CompletionNames, overview};
use model::Risk;
use serde_json::json;

const PLACE: &str = "-n kafka -c prod-eu";

/// Loads the runbook for the whole process. nextest runs each test in a process of its own.
fn load_kafka_scale_out() {
    let add = RunbookParameter {
        name: "add".into(),
        kind: ParameterType::Count(1..=10),
        default: Some("1".into()),
        help: "Number of brokers".into(),
    };
    let runbook = Runbook {
        name: "kafka-scale-out".into(),
        about: "Add brokers to a pool".into(),
        example: None,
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
    CATALOGUE.set_runbooks(vec![runbook.load(capacity::BUILT_IN)]);
}

#[test]
fn a_runbook_is_a_command_as_long_as_it_is_loaded() {
    let line = format!("kafka scale-out events {PLACE}");
    assert_answer_has(&line, "there is no command 'kafka'");
    load_kafka_scale_out();
    assert_eq!(as_change(parsed(&line)).action, "kafka-scale-out");
    CATALOGUE.set_runbooks(Vec::new());
    assert_answer_has(&format!("kafka-scale-out events {PLACE}"), "there is no command 'kafka-scale-out'");
}

#[test]
fn the_name_of_a_runbook_can_be_typed_as_two_words() {
    load_kafka_scale_out();
    for name in ["kafka-scale-out", "kafka scale-out", "Kafka scale-out"] {
        let change = as_change(parsed(&format!("{name} events --add 2 {PLACE}")));
        assert_eq!(change.canonical, format!("kafka-scale-out events --add 2 {PLACE}"));
        assert_eq!(change.target.to_string(), "prod-eu: kafka/KafkaNodePool events");
        assert_eq!(change.parameters, json!({"add": 2}));
    }
    assert!(as_change(parsed(&format!("break-glass kafka scale-out events --why x {PLACE}"))).break_glass);
}

#[test]
fn a_custom_kind_needs_no_namespace_because_only_the_cluster_knows_its_scope() {
    load_kafka_scale_out();
    assert_eq!(as_change(parsed("kafka-scale-out events -c prod-eu")).target.namespace, None);
}

#[test]
fn help_corrections_and_completion_know_a_runbook() {
    load_kafka_scale_out();
    assert!(text_of(&overview(&GRAMMAR)).contains("Runbooks\n    kafka-scale-out"));
    assert_answer_has(&format!("kafka scale-out events --ad 2 {PLACE}"), "scale-out events --add 2");
    let targets = vec!["deploy/cart".into(), "kafkanodepool/events".into()];
    let names = CompletionNames { targets, ..CompletionNames::default() };
    assert_eq!(offered("kafka sc", &names), ["scale-out"]);
    assert_eq!(offered("kafka scale-out ", &names), ["kafkanodepool/events"]);
    assert_eq!(offered("kafka-scale-out events --a", &names), ["--add", "--at"]);
}
