//! Tests the life cycle of incidents.

use super::*;
use model::incident::{AlertChange, End, HealingResult, IncidentRefusal};
use proptest::{collection::vec, prelude::*};

/// Returns the incident after one of its alerts has ended.
fn over(incident: Incident, alert: &Alert, ended: i64) -> Incident {
    let event = Event { severity: alert.severity, ..resolved(&alert.name, "checkout", 0, ended) };
    let (alert, change) = alert.clone().apply_event(&event, at(ended));
    assert_eq!(change, AlertChange::Over);
    let (_, incident) =
        assign_to_incident(alert, change, Some(incident), Group::of(&event), incident_id(99), at(ended));
    incident.unwrap()
}

/// Returns the incident after another alert was added to it.
fn joined(incident: Incident, event: &Event, now: i64) -> (Incident, Alert) {
    let (alert, change) = Alert::first(event, at(now));
    let (alert, incident) =
        assign_to_incident(alert, change, Some(incident), Group::of(event), incident_id(99), at(now));
    (incident.unwrap(), alert)
}

#[test]
fn all_alerts_of_a_workload_belong_to_one_incident() {
    let mut pod = firing("A", "checkout", 0);
    pod.subject.pod = Some("checkout-0".into());
    assert_eq!(Group::of(&pod), Group::of(&firing("B", "checkout", 5)));
    assert_ne!(Group::of(&pod), Group::of(&firing("A", "cart", 0)));
    assert_eq!(Group::of(&pod).to_string(), "prod-eu: shop/Deployment checkout");
    let node = crate::rules::alert("KubeNodeNotReady", &[("node", "worker-7")]);
    assert_eq!(Group::of(&node).to_string(), "prod-eu: Node worker-7");
    let lone = crate::rules::alert("Odd", &[("namespace", "shop"), ("pod", "x-1"), ("node", "worker-7")]);
    assert_eq!(Group::of(&lone).to_string(), "prod-eu: shop/Odd");
    stored(&Group::of(&pod));
}

#[test]
fn an_incident_ends_with_its_last_alert() {
    let (incident, first) = open(&severe(firing("A", "checkout", 0), 3), 10);
    let (incident, second) = joined(incident, &severe(firing("B", "checkout", 20), 5), 30);
    assert_eq!((incident.severity.number(), incident.alerts, incident.active), (5, 2, 2));
    assert_eq!(incident.names.iter().collect::<Vec<_>>(), ["A", "B"]);
    let incident = over(incident, &first, 100);
    assert_eq!(incident.end, None);
    let incident = over(incident, &second, 200);
    assert_eq!(incident.end, Some(End::Itself));
    let found = (incident.times.began, incident.times.detected, incident.times.recovered);
    assert_eq!(found, (at(0), at(10), Some(at(200))));
    stored(&incident);
    assert_eq!(incident.clone().take("ann", at(300)).unwrap_err(), IncidentRefusal::Ended);
    let (next, _) = joined(incident, &firing("B", "checkout", 400), 400);
    assert_eq!(
        (next.id, next.end),
        (incident_id(99), None),
        "a problem that returns later is a new incident"
    );
}

#[test]
fn an_alert_changes_only_its_own_open_incident() {
    let (incident, first) = open(&firing("A", "checkout", 0), 10);
    let (_, stranger) = joined(open(&firing("C", "checkout", 0), 0).0, &firing("B", "checkout", 0), 0);
    let stranger = Alert { incident: Some(incident_id(5)), ..stranger };
    for change in
        [AlertChange::Again, AlertChange::Worse, AlertChange::Over, AlertChange::Flaps, AlertChange::Stale]
    {
        let (_, changed) = assign_to_incident(
            stranger.clone(),
            change,
            Some(incident.clone()),
            group("checkout"),
            incident_id(9),
            at(20),
        );
        assert_eq!(changed, None, "{change:?}");
    }
    let ended = over(incident, &first, 50);
    let (_, changed) =
        assign_to_incident(first, AlertChange::Over, Some(ended), group("checkout"), incident_id(9), at(60));
    assert_eq!(changed, None);
}

#[test]
fn a_symptom_is_healed_if_it_ends_after_the_verified_fix_of_its_cause_began() {
    let (cause, alert) = open(&firing("A", "checkout", 0), 10);
    let cause = cause.record_proposal("r", request_id(7), at(11)).unwrap();
    let cause = over(cause.record_run_start(request_id(7), at(50)).unwrap(), &alert, 60);
    for (result, ended, expected) in [
        (HealingResult::Effective, 70, End::Healed { request: request_id(7) }),
        (HealingResult::Effective, 40, End::Itself),
        (HealingResult::Ineffective, 70, End::Itself),
    ] {
        let cause = cause.clone().record_result(request_id(7), result, at(90)).unwrap();
        let (symptom, alert) = open(&firing("A", "cart", 0), 10);
        assert_eq!(symptom.end_as_symptom_of(&cause), None);
        assert_eq!(over(symptom, &alert, ended).end_as_symptom_of(&cause), Some(expected));
    }
}

#[test]
fn an_incident_is_healed_if_a_healing_was_verified() {
    let (incident, alert) = open(&firing("A", "checkout", 0), 10);
    let incident = incident.record_proposal("r", request_id(7), at(11)).unwrap();
    let incident = incident
        .record_approval(request_id(7), at(20))
        .unwrap()
        .record_run_start(request_id(7), at(21))
        .unwrap();
    let incident = over(incident, &alert, 60);
    assert_eq!(incident.end, None, "the healing is still being verified");
    let incident = incident.record_result(request_id(7), HealingResult::Effective, at(90)).unwrap();
    assert_eq!(incident.end, Some(End::Healed { request: request_id(7) }));
    let times = incident.times;
    let found = (times.proposed, times.approved, times.acted, times.recovered);
    assert_eq!(found, (Some(at(11)), Some(at(20)), Some(at(21)), Some(at(90))));
    stored(&incident);
}

#[test]
fn an_incident_is_not_healed_by_a_healing_that_was_denied_or_did_not_help() {
    for (results, end) in [
        (vec![HealingResult::NotDone], End::Itself),
        (vec![HealingResult::Ineffective], End::Itself),
        (vec![HealingResult::Effective, HealingResult::Ineffective], End::Itself),
        (
            vec![HealingResult::Ineffective, HealingResult::Effective, HealingResult::NotDone],
            End::Healed { request: request_id(1) },
        ),
    ] {
        let (mut incident, alert) = open(&firing("A", "checkout", 0), 10);
        for (number, result) in results.into_iter().enumerate() {
            let request = request_id(number as u128);
            incident = incident
                .record_proposal("r", request, at(20))
                .unwrap()
                .record_result(request, result, at(30))
                .unwrap();
        }
        assert_eq!(over(incident, &alert, 60).end, Some(end));
    }
}

#[test]
fn only_one_person_can_take_over_an_incident_until_it_is_handed_back() {
    let (incident, alert) = open(&firing("A", "checkout", 0), 10);
    let incident = incident.take("ann", at(20)).unwrap();
    let refused = incident.clone().take("bob", at(21)).unwrap_err();
    assert_eq!(refused.to_string(), "ann has already taken over the incident");
    let free = incident.clone().hand_back().unwrap();
    assert_eq!(free.clone().hand_back().unwrap_err(), IncidentRefusal::NotTaken);
    assert_eq!(over(incident, &alert, 60).end, Some(End::TakenOver { by: "ann".into() }));
    assert_eq!(
        over(free.escalate("#oncall").unwrap(), &alert, 60).end,
        Some(End::Escalated { to: "#oncall".into() })
    );
}

#[test]
fn a_result_for_an_unknown_or_ended_healing_is_refused() {
    let (incident, _) = open(&firing("A", "checkout", 0), 10);
    let incident = incident.record_proposal("r", request_id(7), at(20)).unwrap();
    let late =
        |incident: Incident, request| incident.record_result(request, HealingResult::Effective, at(30));
    assert_eq!(late(incident.clone(), request_id(8)).unwrap_err(), IncidentRefusal::NoHealing);
    let incident = late(incident, request_id(7)).unwrap();
    assert_eq!(late(incident, request_id(7)).unwrap_err(), IncidentRefusal::NoHealing);
}

#[derive(Clone, Debug)]
enum Move {
    Fire(u8),
    Resolve(u8),
    Take,
    GiveBack,
    Propose,
    Conclude(u8, HealingResult),
    Escalate,
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let result = prop_oneof![
        Just(HealingResult::Effective),
        Just(HealingResult::Ineffective),
        Just(HealingResult::NotDone)
    ];
    vec(
        prop_oneof![
            (0_u8..3).prop_map(Move::Fire),
            (0_u8..3).prop_map(Move::Resolve),
            Just(Move::Take),
            Just(Move::GiveBack),
            Just(Move::Propose),
            (0_u8..4, result).prop_map(|(request, result)| Move::Conclude(request, result)),
            Just(Move::Escalate),
        ],
        0..40,
    )
}

proptest! {
    #[test]
    fn an_incident_ends_when_no_alert_is_active_and_never_changes_afterwards(moves in moves()) {
        let (mut incident, alert) = open(&firing("A0", "checkout", 0), 0);
        let mut alerts = std::collections::BTreeMap::from([(0, alert)]);
        for (second, step) in (1..).zip(moves) {
            let before = incident.clone();
            let after: Result<Incident, IncidentRefusal> = match step {
                Move::Fire(n) | Move::Resolve(n) => {
                    let event = match step {
                        Move::Fire(_) => firing(&format!("A{n}"), "checkout", second),
                        _ => resolved(&format!("A{n}"), "checkout", second - 1, second),
                    };
                    let (alert, change) = match alerts.remove(&n) {
                        None => Alert::first(&event, at(second)),
                        Some(alert) => alert.apply_event(&event, at(second)),
                    };
                    let (alert, changed) =
                        assign_to_incident(alert, change, Some(incident.clone()), Group::of(&event), incident_id(99), at(second));
                    alerts.insert(n, alert);
                    Ok(changed.unwrap_or(incident))
                }
                Move::Take => incident.take("ann", at(second)),
                Move::GiveBack => incident.hand_back(),
                Move::Propose => {
                    let request = request_id(incident.healings.len() as u128);
                    incident.record_proposal("r", request, at(second))
                }
                Move::Conclude(request, result) => incident.record_result(request_id(request.into()), result, at(second)),
                Move::Escalate => incident.escalate("#oncall"),
            };
            if before.end.is_some() {
                // An ended incident never changes. A new alert opens another incident.
                let as_it_was = match after {
                    Err(refusal) => refusal == IncidentRefusal::Ended,
                    Ok(after) => after == before || after.id != before.id,
                };
                prop_assert!(as_it_was);
                break;
            }
            incident = after.unwrap_or(before);
            let is_active = alerts.values().filter(|alert| alert.is_active()).count() as u64;
            prop_assert_eq!(incident.active, is_active);
            prop_assert_eq!(incident.alerts, alerts.values().filter(|alert| alert.incident.is_some()).count() as u64);
            let is_active = is_active > 0;
            let under_way = incident.healings.iter().any(|healing| healing.result.is_none());
            prop_assert_eq!(incident.end.is_none(), is_active || under_way);
            prop_assert_eq!(incident.end.is_some(), incident.times.recovered.is_some());
            if let Some(End::Healed { request }) = incident.end {
                prop_assert!(incident.healings.iter().any(|healing| healing.request == request
                    && healing.result == Some(HealingResult::Effective)));
            }
            stored(&incident);
        }
    }
}
