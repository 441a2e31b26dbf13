//! Tests silences, and the inhibition of alerts while their node is down.

use super::*;
use heal::incident::hides;
use model::incident::{Group, LONGEST_SILENCE, Matcher, Seen, Silence};

fn silence(matcher: Matcher, lasts: SignedDuration) -> Result<Silence, String> {
    Silence::new(Uuid::from_u128(1), matcher, at(0), lasts, "ann", "release")
        .map_err(|refusal| refusal.to_string())
}

fn covers(silence: &Silence, event: &Event, now: Timestamp) -> bool {
    silence.covers(&Group::of(event), event, now)
}

fn of_workload(name: &str) -> Matcher {
    Matcher::of(&Group::of(&firing("A", name, 0)))
}

#[test]
fn a_silence_covers_matching_events_until_it_ends() {
    let silence = silence(of_workload("checkout"), SignedDuration::from_mins(10)).unwrap();
    let event = firing("A", "checkout", 0);
    assert!(covers(&silence, &event, at(0)) && covers(&silence, &event, at(599)));
    assert!(!covers(&silence, &event, at(600)) && !covers(&silence, &event, at(-1)));
    assert!(!covers(&silence, &firing("A", "cart", 0), at(0)));
    let mut twin = Group::of(&event);
    let Group::Workload { workload, .. } = &mut twin else { panic!("no workload: {twin:?}") };
    workload.kind = "StatefulSet".into();
    assert_ne!(Matcher::of(&twin), silence.matcher, "another kind of workload with the same name");
    stored(&silence);
}

#[test]
fn the_silence_of_an_incident_without_a_cluster_or_namespace_covers_no_other_incident() {
    let (event, hour) = (firing("A", "checkout", 0), SignedDuration::from_hours(1));
    let own = of_workload("checkout");
    for wide in [Matcher { cluster: None, ..own.clone() }, Matcher { namespace: None, ..own }] {
        assert!(!covers(&silence(wide, hour).unwrap(), &event, at(0)));
    }
}

#[test]
fn a_silence_covers_the_alerts_that_the_person_saw_or_else_those_that_had_begun() {
    let without = silence(of_workload("checkout"), SignedDuration::from_hours(1)).unwrap();
    let with = Silence { seen: Some(Seen::of(&open(&firing("A", "checkout", 0), 0).0)), ..without.clone() };
    let without: Silence = serde_json::from_value(serde_json::json!(without)).unwrap();
    for (name, severity, since, expected) in [
        ("A", 3, -9, [true, true]),
        ("A", 2, 60, [true, false]),
        ("A", 4, 60, [false, false]),
        ("B", 3, 60, [false, false]),
    ] {
        let event = severe(firing(name, "checkout", since), severity);
        assert_eq!([&with, &without].map(|one| covers(one, &event, at(90))), expected, "{name} {severity}");
    }
    stored(&with);
}

#[test]
fn a_stored_takeover_or_denial_without_its_alerts_covers_those_that_the_incident_has() {
    let (seen, worse) = (firing("A", "checkout", 0), severe(firing("B", "checkout", 60), 5));
    for (taken, denied) in [(Some(("ann".to_string(), at(1))), false), (None, true)] {
        let incident = Incident { taken, denied, ..open(&seen, 0).0 };
        assert!(incident.is_held_for(&seen));
        let (alert, change) = Alert::first(&worse, at(60));
        let (_, incident) =
            assign_to_incident(alert, change, Some(incident), group("checkout"), incident_id(2), at(60));
        let incident = incident.unwrap();
        assert_eq!([&seen, &worse].map(|event| incident.is_held_for(event)), [true, false]);
    }
}

#[test]
fn a_silence_can_begin_later() {
    let lasts = SignedDuration::from_mins(10);
    let silence =
        Silence::new(Uuid::from_u128(1), of_workload("checkout"), at(60), lasts, "ann", "").unwrap();
    let event = firing("A", "checkout", 0);
    assert!(
        !covers(&silence, &event, at(59))
            && covers(&silence, &event, at(60))
            && covers(&silence, &event, at(659))
    );
}

#[test]
fn a_silence_needs_a_matcher_and_an_end() {
    let hour = SignedDuration::from_hours(1);
    assert!(silence(Matcher::default(), hour).unwrap_err().starts_with("say what to silence"));
    assert!(silence(of_workload("x"), LONGEST_SILENCE).is_ok());
    let found = silence(of_workload("x"), LONGEST_SILENCE + hour).unwrap_err();
    assert_eq!(found, "a silence lasts at most 7 days");
    assert!(silence(of_workload("x"), SignedDuration::ZERO).is_err());
}

#[test]
fn a_node_that_is_down_hides_its_pods_and_nothing_else() {
    let node = |name: &str, node: &str| Alert::first(&crate::rules::alert(name, &[("node", node)]), at(0)).0;
    let down = node("KubeNodeNotReady", "worker-7");
    let mut pod = firing("A", "checkout", 0);
    pod.subject.pod = Some("checkout-0".into());
    assert!(!hides(&down, &pod), "the node of the pod is not known");
    pod.subject.node = Some("worker-7".into());
    assert!(hides(&down, &pod));
    assert!(!hides(&node("KubeNodeNotReady", "worker-8"), &pod));
    assert!(!hides(&node("NodeFilesystemFull", "worker-7"), &pod));
    assert!(
        !hides(&down, &crate::rules::alert("KubeNodeNotReady", &[("node", "worker-7")])),
        "an alert does not hide itself"
    );
    let mut elsewhere = pod.clone();
    elsewhere.subject.cluster = Some("prod-us".into());
    assert!(!hides(&down, &elsewhere));
    let mut up = crate::rules::alert("KubeNodeNotReady", &[("node", "worker-7")]);
    (up.state, up.ended) = (EventState::Resolved, Some(at(60)));
    let (up, _) = down.apply_event(&up, at(60));
    assert!(!hides(&up, &pod), "the node is up again");
}
