use super::correction::has_only_other_values;
use super::obsolete::{is_lasting_patch, is_superseded};
use super::*;
use model::{MaskedEffect, Person, Secrecy, StepRecord, examples};
use serde_json::{Value, json};

/// Returns an open request by ann that changes `field` of the Deployment `web` to `value`.
fn setting(field: &str, value: u32, state: RequestState) -> Request {
    let mut request = examples::request("web", examples::allow());
    let [before, after] = [3, value].map(|value| json!({"spec": {field: value}}));
    let effect = MaskedEffect::between(Some(examples::object("web")), &before, &after, Secrecy::Visible);
    (request.plan.effects, request.ask.parameters, request.state) =
        (vec![effect], json!({field: value}), state);
    request
}

fn with_step(request: Request, state: Option<StepState>) -> RequestView {
    let record = |state| StepRecord {
        phase: Phase::Act,
        index: 0,
        state,
        intent: json!({}),
        outcome: None,
        intended_at: examples::NOW,
        ended_at: None,
    };
    RequestView { steps: state.map(record).into_iter().collect(), ..RequestView::of(request) }
}

#[test]
fn a_correction_replaces_a_request_unless_that_one_still_has_work_to_do() {
    use Relation::{Follows, Replaces};
    use RequestState::{Approved, Awaiting, Running, Succeeded, Verifying};
    for (older, step, newer, expected) in [
        (Awaiting, None, Awaiting, Some(Replaces)),
        (Approved, None, Awaiting, Some(Replaces)),
        (Running, None, Awaiting, Some(Replaces)),
        (Running, Some(StepState::Intended), Approved, Some(Follows)),
        (Verifying, Some(StepState::Done), Awaiting, Some(Follows)),
        (Verifying, Some(StepState::Done), Approved, Some(Replaces)),
        (Succeeded, Some(StepState::Done), Approved, None),
    ] {
        let view = with_step(setting("replicas", 1, older), step);
        assert_eq!(relation(&setting("replicas", 6, newer), &view, true), expected, "{older:?} {newer:?}");
    }
}

#[test]
fn only_a_persons_own_request_for_the_same_time_and_objects_is_replaced() {
    let newer = setting("replicas", 6, RequestState::Awaiting);
    let with = |change: fn(&mut Request)| {
        let mut older = setting("replicas", 1, RequestState::Awaiting);
        change(&mut older);
        relation(&newer, &RequestView::of(older), true)
    };
    let conflicts: [fn(&mut Request); 4] = [
        |older| older.ask.person = Person("somebody else".into()),
        |older| older.ask.actor = "agent:helper".parse().unwrap(),
        |older| older.ask.not_before = Some(examples::at(3600)),
        |older| {
            let object = Some(examples::object("cart"));
            older.plan.effects.push(MaskedEffect { object, ..older.plan.effects[0].clone() });
        },
    ];
    assert_eq!(conflicts.map(with), [Some(Relation::Conflicts); 4]);
    assert_eq!(with(|older| older.ask.action = "another-action".into()), Some(Relation::Replaces));
    assert_eq!(with(|older| *older = setting("minReadySeconds", 1, older.state)), None);
    assert_eq!(with(|older| *older = setting("replicas", 6, older.state)), None, "a repetition");
    let by_machine = relation(&newer, &RequestView::of(setting("replicas", 1, newer.state)), false);
    assert_eq!(by_machine, Some(Relation::Conflicts));
}

#[test]
fn a_command_without_effects_corrects_only_the_same_command_with_other_values() {
    let ask = |(action, parameters): (&str, Value)| Ask {
        action: action.into(),
        parameters,
        ..examples::ask("web")
    };
    let image = |container: &str| ("set-image", json!({"images": {container: "a:1"}}));
    for (newer, older, expected) in [
        (("scale", json!({"replicas": 3})), ("scale", json!({"replicas": 0, "for_s": 60})), true),
        (("scale", json!({"replicas": 2, "at_least": true})), ("scale", json!({"replicas": 6})), false),
        (("resume", json!({})), ("pause", json!({})), true),
        (("resume", json!({})), ("restart", json!({})), false),
        (image("app"), image("app"), true),
        (image("proxy"), image("app"), false),
    ] {
        let (newer, older) = (ask(newer), ask(older));
        assert_eq!(has_only_other_values(&newer, &older), expected, "{newer:?}");
    }
}

#[test]
fn a_request_that_could_still_have_an_effect_keeps_waiting() {
    let done = examples::request("checkout", examples::allow());
    let waiting = examples::request("checkout", examples::needs(2));
    assert!(is_lasting_patch(&done.plan) && is_superseded(&waiting, &done));
    let mut temporary = done.plan.clone();
    temporary.flow.undo = UndoWhen::Always;
    assert!(!is_lasting_patch(&temporary));

    let mut others = vec![waiting; 5];
    others[0].ask.not_before = Some(examples::at(3600));
    others[1].ask.actor = "schedule:night".parse().unwrap();
    others[2].plan.target.uid = Some("another".into());
    others[3].plan.parameters = json!({"replicas": "+3"});
    others[4].plan.steps.clear();
    for other in others {
        assert!(!is_superseded(&other, &done), "{other:?}");
    }
}
