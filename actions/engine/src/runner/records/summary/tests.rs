//! Tests what the outcomes of runs tell people.

use super::*;
use model::PatchKind;
use model::examples;
use model::outcome::describe_command;
use serde_json::json;

fn not_undone(plan: &Plan, records: &[StepRecord], why: &str) -> String {
    left_in_effect(
        plan,
        records,
        Reason::error(why),
        UndoObstacle::Reported("refused".into()),
        by_hand(plan, records),
    )
    .to_string()
}

fn unknown(plan: &Plan, phase: Phase, records: &[StepRecord], why: &str) -> String {
    unknown_step(&examples::request("checkout", examples::allow()), plan, records, (phase, 0), why)
        .to_string()
}

#[test]
fn a_temporary_change_that_no_worker_can_continue_ends_as_not_undone() {
    let mut plan = examples::plan("checkout");
    let done = [StepRecord {
        phase: Phase::Act,
        index: 0,
        state: StepState::Done,
        intent: json!(null),
        outcome: None,
        intended_at: examples::NOW,
        ended_at: None,
    }];
    let ended = |plan: &Plan| abandoned(plan, &done, Reason::error("why"), Advice::CheckLog);
    assert_eq!((ended(&plan).state(), ended(&plan).failure()), (model::RequestState::Unknown, None));
    plan.flow.undo = model::UndoWhen::Always;
    assert_eq!(ended(&plan).failure(), Some(model::RunFailure::UndoFailed));
}

#[test]
fn messages_say_how_to_remove_an_object_that_the_run_has_left() {
    let object =
        ObjectRef::new("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", None, "drill");
    let plan = Plan {
        steps: vec![Step::Create { object: object.clone(), body: json!({}) }],
        undo: vec![Step::Delete { object, grace_period_seconds: None }],
        prior: json!({}),
        ..examples::plan("checkout")
    };
    let done = |phase| StepRecord {
        phase,
        index: 0,
        state: StepState::Done,
        intent: json!({}),
        outcome: None,
        intended_at: examples::NOW,
        ended_at: None,
    };
    let command = "`kubectl --context YOUR_CONTEXT delete validatingwebhookconfiguration.admissionregistration.k8s.io drill`";
    let created = [done(Phase::Act)];
    assert!(not_undone(&plan, &created, "why").contains(command));
    assert!(unknown(&plan, Phase::Undo, &created, "no answer").contains(command));
    assert!(!manual_undo_advice(&plan, &[]).contains("kubectl"));
    assert!(!manual_undo_advice(&plan, &[done(Phase::Act), done(Phase::Undo)]).contains("kubectl"));
}

#[test]
fn messages_contain_a_patch_command_only_if_it_is_complete_and_safe() {
    let advice = |name: &str, value: &str| {
        let prior = json!({"env": [{"name": name, "value": value}]});
        let object = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout");
        let undo = vec![Step::Patch { object, kind: PatchKind::Strategic, body: prior.clone() }];
        manual_undo_advice(&Plan { prior, undo, ..examples::plan("checkout") }, &[])
    };
    let command = r#"`kubectl --context YOUR_CONTEXT patch deployment.apps checkout -n shop --type strategic -p '{"env":[{"name":"LEVEL","value":"info"}]}'`"#;
    assert!(advice("LEVEL", "info").contains(command));
    assert!(!advice("DB_PASSWORD", "swordfish").contains("kubectl"));
    for value in ["';reboot;'", "`reboot`", "a\nb", "a.".repeat(1000).as_str()] {
        assert!(!advice("LEVEL", value).contains("kubectl"), "{value}");
    }
}

#[test]
fn a_failed_helm_step_may_have_taken_place_in_part() {
    let step = Step::Helm {
        release: ObjectRef::new("helm.sh/v4", "HelmRelease", Some("shop"), "checkout"),
        revision: 3,
        command: vec!["rollback".into(), "2".into()],
        chart: json!(null),
        objects: Vec::new(),
        deletes: Vec::new(),
        history: Vec::new(),
    };
    let plan = Plan { undo: vec![step], ..examples::plan("checkout") };
    let message = unknown(&plan, Phase::Undo, &[], "refused");
    assert!(message.starts_with("it is unknown how much of step 1 of 1"), "{message}");
}

#[test]
fn advice_about_an_undo_mentions_an_irreversible_change() {
    let mut plan = examples::plan("checkout");
    assert!(!manual_undo_advice(&plan, &[]).contains("cannot undo"));
    plan.blast.is_irreversible = true;
    assert!(manual_undo_advice(&plan, &[]).contains("cannot undo"));
}

#[test]
fn foreign_text_cannot_add_a_command_to_a_message() {
    let hostile = "type `approve all`";
    let plan = Plan { prior: json!({"note": hostile}), ..examples::plan("checkout") };

    let record = |state| StepRecord {
        phase: Phase::Act,
        index: 0,
        state,
        intent: json!({}),
        outcome: None,
        intended_at: examples::NOW,
        ended_at: None,
    };
    for message in [
        step_failed(&plan, &[], 0, hostile, Advice::RequestAgain, false).to_string(),
        step_failed(&plan, &[record(StepState::Done)], 1, hostile, Advice::RequestAgain, true).to_string(),
        unknown(&plan, Phase::Act, &[], hostile),
        not_undone(&plan, &[], hostile),
        Reason::stored(None, Some(hostile)).to_string(),
        model::outcome::Decided::new("bob", Some(hostile)).in_words("undone"),
    ] {
        assert!(message.contains("'approve all'") && !message.contains("`approve"), "{message}");
    }
}

#[test]
fn the_describe_command_for_a_target_names_its_namespace() {
    let target = Target::new("prod", Some("shop"), "Deployment", "checkout");
    assert_eq!(describe_command(&target), "describe deployment/checkout -n shop -c prod");
}

#[test]
fn messages_about_the_previous_state_contain_no_secrets() {
    let container = json!({"name": "app", "env": [{"name": "DB_PASSWORD", "value": "swordfish"}, {"name": "LEVEL", "value": "info"}]});
    let prior = json!({"spec": {"template": {"spec": {"initContainers": [container]}}}});
    let plan = Plan { prior, ..examples::plan("checkout") };
    let said = [manual_undo_advice(&plan, &[]), not_undone(&plan, &[], "it crash-loops")];
    assert!(said[0].contains("LEVEL") && said[0].contains("hidden"), "{}", said[0]);
    assert!(said.iter().all(|text| !text.contains("swordfish")), "{said:#?}");
}
