//! Tests how events change an alert if they are repeated,
//! late or out of order, and how alerts flap.

use super::*;
use model::incident::AlertChange;
use proptest::{collection::vec, prelude::*};

/// Applies events to an alert. Each event comes with the second of its arrival.
fn heard(messages: &[(i64, Event)]) -> (Alert, Vec<AlertChange>) {
    let ((now, first), rest) = messages.split_first().unwrap();
    let (mut alert, change) = Alert::first(first, at(*now));
    let mut changes = vec![change];
    for (now, event) in rest {
        let (next, change) = alert.apply_event(event, at(*now));
        alert = next;
        changes.push(change);
    }
    (alert, changes)
}

#[test]
fn repeated_events_belong_to_the_same_alert() {
    use AlertChange::{Again, Began, Over, Stale, Worse};
    let (alert, changes) = heard(&[
        (10, firing("A", "x", 0)),
        (70, firing("A", "x", 0)),
        (130, severe(firing("A", "x", 0), 5)),
        (190, severe(firing("A", "x", 0), 4)),
        (250, severe(resolved("A", "x", 0, 240), 5)),
        (310, severe(resolved("A", "x", 0, 240), 4)),
    ]);
    assert_eq!(changes, [Began, Again, Worse, Again, Over, Stale]);
    assert_eq!((alert.reports, alert.severity.number(), alert.since), (6, 5, at(0)));
    assert!(!alert.is_active());
    stored(&alert);
}

#[test]
fn a_late_copy_of_an_old_event_does_not_reopen_the_alert() {
    use AlertChange::{Began, Over, Stale};
    let (alert, changes) = heard(&[
        (10, firing("A", "x", 0)),
        (100, resolved("A", "x", 0, 90)),
        (110, firing("A", "x", 0)),
        (500, firing("A", "x", 480)),
        (510, resolved("A", "x", 0, 90)),
    ]);
    assert_eq!(changes, [Began, Over, Stale, Began, Stale]);
    assert!(alert.is_active(), "the second episode continues");
}

#[test]
fn late_records_of_a_log_open_its_alert_again() {
    use AlertChange::{Began, Over, Stale};
    let in_log = |event| Event { origin: model::event::Origin::Log, ..event };
    let (_, changes) = heard(&[
        (10, in_log(firing("A", "x", 0))),
        (180, in_log(resolved("A", "x", 0, 170))),
        (190, in_log(firing("A", "x", 0))),
        (230, in_log(firing("A", "x", 55))),
    ]);
    assert_eq!(changes, [Began, Over, Stale, Began]);
}

#[test]
fn an_event_whose_end_arrives_first_opens_no_episode() {
    use AlertChange::{Began, Over, Stale};
    let events =
        [firing("A", "x", 0), resolved("A", "x", 0, 10), resolved("A", "x", 20, 30), firing("A", "x", 20)];
    let (_, changes) =
        heard(&events.map(|event| (40, Event { origin: model::event::Origin::Event, ..event })));
    assert_eq!(changes, [Began, Over, Stale, Stale]);
}

#[test]
fn an_alert_whose_first_event_is_its_end_never_becomes_active() {
    let (alert, changes) = heard(&[(100, resolved("A", "x", 0, 90))]);
    assert_eq!(changes, [AlertChange::Stale]);
    assert!(!alert.is_active());
}

#[test]
fn a_flapping_alert_stays_active_until_its_state_is_stable() {
    let minutes = |n: i64| n * 60;
    let mut messages = Vec::new();
    for round in 0..4 {
        let since = minutes(4 * round);
        messages.push((since, firing("A", "x", since)));
        messages.push((since + 60, resolved("A", "x", since, since + 50)));
    }
    let (alert, changes) = heard(&messages);
    use AlertChange::{Again, Began, Flaps, Over};
    assert_eq!(changes, [Began, Over, Began, Over, Began, Flaps, Again, Again]);
    assert!(!alert.firing && alert.is_active(), "it stays active while it flaps");
    let last = minutes(12) + 60;
    let (alert, change) = alert.settle(at(last + minutes(15) - 1));
    assert_eq!(change, None);
    let (alert, change) = alert.settle(at(last + minutes(15)));
    assert_eq!((change, alert.is_active()), (Some(Over), false));
    let (_, change) = alert.apply_event(&firing("A", "x", minutes(60)), at(minutes(60)));
    assert_eq!(change, Began);
}

#[test]
fn slow_changes_are_not_flapping() {
    let hour = 3600;
    let messages: Vec<_> = (0..20)
        .flat_map(|n| {
            [
                (n * hour, firing("A", "x", n * hour)),
                (n * hour + 600, resolved("A", "x", n * hour, n * hour + 500)),
            ]
        })
        .collect();
    assert!(!heard(&messages).1.contains(&AlertChange::Flaps));
}

proptest! {
    #[test]
    fn start_and_end_alternate_for_any_sequence_of_events(
        steps in vec((0_i64..600, any::<bool>(), 0_i64..900), 1..60)
    ) {
        let mut now = 0;
        let mut state: Option<Alert> = None;
        let mut is_active = false;
        for (later, fires, age) in steps {
            now += later;
            let event = if fires { firing("A", "x", now - age) } else { resolved("A", "x", now - age, now) };
            let (alert, change) = match state.take() {
                None => Alert::first(&event, at(now)),
                Some(alert) => {
                    let (alert, settled) = alert.settle(at(now));
                    if settled == Some(AlertChange::Over) {
                        is_active = false;
                    }
                    alert.apply_event(&event, at(now))
                }
            };
            match change {
                AlertChange::Began => prop_assert!(!std::mem::replace(&mut is_active, true)),
                AlertChange::Over | AlertChange::Expired => prop_assert!(std::mem::replace(&mut is_active, false)),
                AlertChange::Worse | AlertChange::Again | AlertChange::Flaps => prop_assert!(is_active),
                AlertChange::Stale => {}
            }
            prop_assert_eq!(alert.is_active(), is_active);
            prop_assert!(alert.turns.len() <= 64);
            stored(&alert);
            state = Some(alert);
        }
    }
}
