//! The verdict about a change: single cases, and seeded trials on a synthetic load.

use crate::trials::{Change, MINUTES, Random, Watcher, survey, watch};
use forecast::verdict::{Doubt, MOST_STEPS, Periods, STEPS, STEPS_BEFORE, Signal, Step};

const USUAL: Step = Step {
    requests: 1000.0,
    failed: 5.0,
    timed: 1000.0,
    seconds: 40.0,
    restarts: 0.0,
    oom_kills: 0.0,
    pods: 3.0,
};
const FAILING: Step = Step { failed: 350.0, ..USUAL };
const SLOW: Step = Step { seconds: 100.0, ..USUAL };
const RESTART: Step = Step { restarts: 1.0, ..USUAL };

/// Returns `count` steps that end with `last`.
fn ending_with(last: &[Step], count: usize) -> Vec<Step> {
    [&vec![USUAL; count - last.len()][..], last].concat()
}

fn verdict(before: &[Step], after: &[Step], neighbours: &[Step]) -> Option<(Signal, Option<Doubt>)> {
    let (usual, before) = (ending_with(&[], STEPS_BEFORE), ending_with(before, STEPS_BEFORE));
    let later: Vec<_> = neighbours.iter().map(|step| [*step; STEPS]).collect();
    let neighbours: Vec<_> = later.iter().map(|after| Periods { before: &usual, after }).collect();
    let periods = Periods { before: &before, after };
    let worse = periods.compare(None).into_iter().find(|shift| shift.is_worse)?;
    Some((worse.signal, periods.doubt(worse, &neighbours)))
}

#[test]
fn only_a_large_and_lasting_rise_is_worse() {
    let few = Step { requests: 4.0, failed: 4.0, ..Step::default() };
    for (case, after, worse) in [
        ("no change", vec![USUAL; 6], None),
        ("errors", vec![FAILING; 6], Some(Signal::Errors)),
        ("drastic errors, early", vec![FAILING; 4], Some(Signal::Errors)),
        ("some errors, early", vec![Step { failed: 50.0, ..USUAL }; 4], None),
        ("one burst", ending_with(&[FAILING], 6), None),
        ("one burst, early", ending_with(&[FAILING], 3), None),
        ("a warm-up", vec![FAILING, FAILING, SLOW, SLOW, USUAL, USUAL], None),
        ("too few requests", vec![few; 6], None),
        ("latency", vec![SLOW; 6], Some(Signal::Latency)),
        ("a node reboots", ending_with(&[Step { restarts: 2.0, ..USUAL }], 6), None),
        ("restarts", ending_with(&[RESTART, USUAL, RESTART], 6), Some(Signal::Restarts)),
        ("two of many pods", ending_with(&[Step { pods: 90.0, ..RESTART }; 2], 6), None),
        ("an OOM kill", ending_with(&[Step { oom_kills: 1.0, ..RESTART }], 3), Some(Signal::OomKills)),
    ] {
        assert_eq!(verdict(&[], &after, &[]), worse.map(|signal| (signal, None)), "{case}");
    }
}

#[test]
fn a_change_is_not_blamed_for_an_incident_or_for_its_surroundings() {
    let (down, busy) = (Step { failed: 900.0, ..USUAL }, Step { timed: 3000.0, seconds: 400.0, ..USUAL });
    assert_eq!(verdict(&[FAILING; 2], &[FAILING; 6], &[]), None);
    assert_eq!(verdict(&[RESTART; 4], &[RESTART; 6], &[]), None);
    for (before, after, neighbours, doubt) in [
        (vec![FAILING; 4], down, vec![], Some(Doubt::IllBefore)),
        (vec![], busy, vec![], Some(Doubt::MoreLoad)),
        (vec![], FAILING, vec![FAILING, down, USUAL], Some(Doubt::Neighbours)),
        (vec![], FAILING, vec![FAILING, USUAL], None),
    ] {
        assert_eq!(verdict(&before, &[after; 6], &neighbours).map(|(_, doubt)| doubt), Some(doubt));
    }
}

#[test]
fn an_objective_decides_how_many_errors_matter() {
    let is_worse = |failed: [f64; 2], allowed| {
        let [before, after] = failed.map(|failed| Step { requests: 10_000.0, failed, ..USUAL });
        Periods { before: &[before; STEPS_BEFORE], after: &[after; STEPS] }.compare(allowed)[0].is_worse
    };
    assert!(!is_worse([1.0, 50.0], None) && is_worse([1.0, 50.0], Some(0.0001)));
    assert!(is_worse([1.0, 300.0], None) && !is_worse([1.0, 300.0], Some(0.05)));
}

#[test]
fn a_longer_watch_finds_errors_that_little_traffic_hides_for_three_minutes() {
    let [before, after] = [0.0, 0.5].map(|failed| Step { requests: 6.0, failed, ..Step::default() });
    let (before, after) = ([before; STEPS_BEFORE], [after; MOST_STEPS]);
    let periods = |count: usize| Periods { before: &before, after: &after[..count] };
    let is_worse = |count| periods(count).compare(None).iter().any(|shift| shift.is_worse);
    let looks = Vec::from_iter(std::iter::successors(Some(STEPS), |count| periods(*count).longer_watch()));
    assert_eq!(looks, [6, 10, 18, 26]);
    assert!(!is_worse(STEPS) && is_worse(MOST_STEPS));
    assert_eq!(Periods { before: &[USUAL; STEPS_BEFORE], after: &[USUAL; STEPS] }.longer_watch(), None);
}

#[test]
fn surveys_find_outages_and_no_bursts() {
    let mut random = Random(1);
    let mut incidents = |change| (0..500).filter(|_| survey(&[5.0; MINUTES], change, &mut random)).count();
    assert_eq!([Change::Outage, Change::Nothing].map(&mut incidents), [500, 0]);
}

#[test]
fn seeded_trials_find_harmful_changes_and_keep_harmless_ones() {
    for rate in [5.0, 50.0] {
        let load: Vec<f64> =
            (0..MINUTES).map(|minute| rate * (1.0 + 0.2 * (minute as f64 / 5.0).sin())).collect();
        let trials = |change| {
            let mut random = Random(1);
            Vec::from_iter((0..500).filter_map(|_| watch(&load, change, Watcher::Request, &mut random)))
        };
        for change in [Change::MoreErrors, Change::DoubledLatency] {
            assert!(trials(change).len() >= 475, "{change:?} at {rate}: {}", trials(change).len());
        }
        for change in [Change::Harmless, Change::UselessFix] {
            let undone = trials(change).iter().filter(|(_, doubt)| doubt.is_none()).count();
            assert!(undone <= 1, "{change:?} at {rate}: {undone}");
        }
    }
}
