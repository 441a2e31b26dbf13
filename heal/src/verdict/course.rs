//! Decides how the watch of a workload goes on. Does no I/O.
//!
//! A watch waits for the rollout, and then has a round that ends with a verdict. While the service is
//! worse than before the watch, one round follows the other, also across further releases.

use actions::health::{self, WatchLimits};
use cluster::readiness::PresentRelease;
use connect::metric::{SignalLook, WatchTimes};
use forecast::verdict::STEPS;
use forecast::verdict::sudden::{LARGE_SHARE, WATCH_AGE};
use jiff::{SignedDuration, Timestamp};
use model::{
    Health, Occasion, ReleaseVerdict, ServiceSignal, SignalFigure, SignalFigures, WatchAlarm, WatchRound,
    WorkloadWatch,
};
use std::mem::discriminant;

/// Petrel asks about a rollout more rarely the longer it takes, within these bounds.
const SHORTEST_PAUSE: SignedDuration = SignedDuration::from_secs(1);
const LONGEST_PAUSE: SignedDuration = SignedDuration::from_mins(1);
/// Prometheus refuses queries with too many steps, so Petrel compares with no older time.
const OLDEST_BASELINE: SignedDuration = SignedDuration::from_hours(3);
const MAX_VERDICTS: usize = 20;

/// Ends the watch of a workload that is gone.
pub(super) fn abandon(mut watch: WorkloadWatch) -> WorkloadWatch {
    (watch.progress.round, watch.progress.alarm, watch.due_at) = (None, None, None);
    watch
}

pub(super) fn postpone(watch: WorkloadWatch, now: Timestamp) -> WorkloadWatch {
    let pause = (now.duration_since(watch.changed_at) / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
    WorkloadWatch { due_at: Some(now + pause), ..watch }
}

/// Begins a round, unless new pods are still on their way. Only a watch that `may_alarm` raises an alert.
pub(super) fn begin_round(
    mut watch: WorkloadWatch,
    present: &PresentRelease,
    (limits, may_alarm): (WatchLimits, bool),
    now: Timestamp,
) -> WorkloadWatch {
    let is_new = watch.verdict_about(&present.release.template).is_none();
    let has_rollout = matches!(watch.occasion, Occasion::Release | Occasion::Restart);
    if is_new && has_rollout && !present.is_rolled_out() || !present.workload.is_observed() {
        let stuck = health::stuck_rollout(present, now).filter(|_| may_alarm);
        let alarm = stuck.map(|found| WatchAlarm { since: now, occasion: watch.occasion, found });
        watch.progress.alarm = watch.progress.alarm.or(alarm);
        watch.progress.rollout_fails = health::failing_rollout(present, now);
        return postpone(watch, now);
    }
    watch.progress.rollout_fails = None;
    let ready = match watch.occasion {
        // The kubelet needs up to a minute to update a mounted ConfigMap.
        Occasion::Configuration if is_new => now.max(watch.changed_at + limits.lasts / 3),
        // No pod has to warm up.
        Occasion::Errors if is_new => now - limits.lasts * WATCH_AGE as u32 / STEPS as u32,
        _ => now,
    };
    let (release, workload) = (present.release.clone(), health::begin(present, now));
    let round = WatchRound { changed_at: watch.changed_at, ready, steps: STEPS, release, workload };
    if limits.lasts.is_zero() {
        return conclude(watch, round, Health::TooLittleTraffic, false, now);
    }
    let is_of_maps = watch.occasion == Occasion::Configuration && watch.progress.alarm.is_none();
    if is_of_maps && !health::can_have_read_maps(present, watch.began) {
        // Tools such as Reloader restart the pods a moment later.
        return match now < ready {
            true => WorkloadWatch { due_at: Some(ready), ..watch },
            false => conclude(watch, round, Health::NotInEffect, false, now),
        };
    }
    watch.due_at = Some(first_look(times(&watch, &round, limits), limits));
    watch.progress.round = Some(round);
    watch
}

pub(super) fn times(watch: &WorkloadWatch, round: &WatchRound, limits: WatchLimits) -> WatchTimes {
    WatchTimes::new(watch.began.max(round.ready - OLDEST_BASELINE), round.ready, limits.lasts)
        .patient(round.steps)
}

/// A drastic rise shows after two thirds of a round. Earlier looks would only load Prometheus.
fn first_look(times: WatchTimes, limits: WatchLimits) -> Timestamp {
    times.end() - limits.lasts / 3
}

/// Continues a round with the health that Petrel has seen. Only a watch that `may_alarm` raises an alert.
pub(super) fn after_look(
    mut watch: WorkloadWatch,
    round: WatchRound,
    SignalLook { judgement: found, longer, .. }: SignalLook,
    (limits, may_alarm): (WatchLimits, bool),
    now: Timestamp,
) -> WorkloadWatch {
    let times = times(&watch, &round, limits);
    // A rule waits for the result of its fix, and sudden errors need no patience.
    let is_urgent = match &watch.progress.alarm {
        Some(_) => watch.verdict_about(&round.release.template).is_none(),
        None => watch.occasion == Occasion::Errors,
    };
    let can_wait = found == Health::TooLittleTraffic || matches!(found, Health::NotWorse(_)) && !is_urgent;
    if let Some(steps) = longer.filter(|_| can_wait) {
        watch.due_at = Some(times.patient(steps).end());
        watch.progress.round = Some(WatchRound { steps, ..round });
        return watch;
    }
    match limits.next_look(&found, times, now) {
        Some(next) => {
            let first = first_look(times, limits);
            watch.due_at = Some(if now < first { first } else { next.max(times.end()) });
            watch.progress.round = Some(round);
            watch
        }
        None if found == Health::Followed => WorkloadWatch { due_at: Some(now), ..watch },
        // An early look at a service that is known to be worse says nothing new.
        None if watch.progress.alarm.is_some() && now < times.end() => {
            (watch.progress.round, watch.due_at) = (Some(round), Some(times.end()));
            watch
        }
        None => conclude(watch, round, found, may_alarm, now),
    }
}

fn conclude(
    mut watch: WorkloadWatch,
    round: WatchRound,
    found: Health,
    may_alarm: bool,
    now: Timestamp,
) -> WorkloadWatch {
    let (alarm, is_sudden) = (watch.progress.alarm.take(), watch.occasion == Occasion::Errors);
    let remains = alarm.as_ref().and_then(|alarm| remaining_harm(&alarm.found, &round, &found));
    let health = remains.map_or(found, |found| Health::Worse { found, stays: None });
    let is_alarming = match &health {
        // A doubt is about the change as the cause, which sudden errors do not claim.
        Health::Worse { found, .. } if is_sudden => is_outage(found),
        Health::Worse { stays, .. } => stays.is_none(),
        _ => false,
    };
    let is_news = match watch.verdict_about(&round.release.template) {
        Some(last) => discriminant(&last.health) != discriminant(&health),
        None => !is_sudden || is_alarming,
    };
    watch.progress.alarm = match (&health, alarm) {
        _ if !may_alarm => None,
        (Health::Worse { .. }, Some(alarm)) => Some(alarm),
        (Health::RequestsEnded, Some(alarm)) if alarm.found == no_requests() => Some(alarm),
        (Health::RequestsEnded, None) if !is_sudden => {
            Some(WatchAlarm { since: round.ready.min(now), occasion: watch.occasion, found: no_requests() })
        }
        (unknown, Some(alarm)) if unknown.is_unknown() => Some(alarm),
        (Health::Worse { found, .. }, None) if is_alarming => {
            Some(WatchAlarm { since: round.ready.min(now), occasion: watch.occasion, found: found.clone() })
        }
        _ => None,
    };
    if is_news {
        let verdicts = &mut watch.progress.verdicts;
        verdicts.push(ReleaseVerdict {
            at: now,
            changed_at: round.changed_at,
            release: round.release,
            health,
        });
        verdicts.drain(..verdicts.len().saturating_sub(MAX_VERDICTS));
    }
    WorkloadWatch { due_at: watch.progress.alarm.is_some().then_some(now), ..watch }
}

/// The harm of a change after which a steady stream of requests has ended.
pub(super) fn no_requests() -> SignalFigures {
    let figure = SignalFigure { signal: ServiceSignal::Requests, before: 1_000_000, after: 0 };
    SignalFigures { workload: None, figures: vec![figure] }
}

/// Returns true if a large share of the requests fails.
pub(super) fn is_outage(found: &SignalFigures) -> bool {
    let is_large = |figure: &SignalFigure| figure.after as f64 >= LARGE_SHARE * 1e6;
    found.figures.iter().any(|figure| figure.signal == ServiceSignal::Errors && is_large(figure))
}

/// "Not clearly worse" is no recovery. A signal has recovered when it has come half of the way back.
fn remaining_harm(alarmed: &SignalFigures, round: &WatchRound, found: &Health) -> Option<SignalFigures> {
    if round.workload.pods.as_ref().is_some_and(|pods| pods.was_failing) {
        return Some(alarmed.clone());
    }
    let (Health::NotWorse(later) | Health::Failing(later)) = found else { return None };
    let remaining = alarmed.figures.iter().filter_map(|first| {
        let after = later.figures.iter().find(|one| one.signal == first.signal)?.after;
        let is_high = first.signal != ServiceSignal::ReadyPods && after > first.before.midpoint(first.after);
        is_high.then(|| SignalFigure { after, ..first.clone() })
    });
    Some(SignalFigures { workload: None, figures: remaining.collect() })
        .filter(|found| !found.figures.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{JudgedRelease, ObjectRef, Target, WatchProgress, WatchedWorkload, WhyKept};
    use std::time::Duration;

    const LIMITS: WatchLimits =
        WatchLimits { lasts: Duration::from_secs(180), retries_for: Duration::from_secs(600) };

    fn errors(percent: u64) -> SignalFigures {
        let figure = SignalFigure { signal: ServiceSignal::Errors, before: 5_000, after: percent * 10_000 };
        SignalFigures { workload: None, figures: vec![figure] }
    }

    fn good(percent: u64) -> Health {
        Health::NotWorse(errors(percent))
    }

    fn worse(stays: Option<WhyKept>) -> Health {
        Health::Worse { found: errors(35), stays }
    }

    fn watch(occasion: Occasion) -> WorkloadWatch {
        let began = Timestamp::from_second(3_000).unwrap();
        let workload = Target::new("prod", Some("shop"), "Deployment", "web");
        let progress = WatchProgress::default();
        WorkloadWatch { workload, occasion, began, changed_at: began, due_at: Some(began), progress }
    }

    fn round(ready: Timestamp) -> WatchRound {
        let workload = WatchedWorkload::new(ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web"));
        let changed_at = watch(Occasion::Release).changed_at;
        WatchRound { changed_at, ready, steps: STEPS, release: JudgedRelease::default(), workload }
    }

    /// Plays one round for each health. Returns whether the alert is active, and the verdicts.
    fn play(occasion: Occasion, rounds: &[Health]) -> (bool, Vec<String>) {
        let mut watch = watch(occasion);
        for found in rounds {
            let ready = watch.due_at.expect("an open watch");
            let late = ready + SignedDuration::from_mins(15);
            watch = after_look(watch, round(ready), found.clone().into(), (LIMITS, true), late);
        }
        assert_eq!(watch.due_at.is_some(), watch.progress.alarm.is_some());
        (
            watch.progress.alarm.is_some(),
            watch.progress.verdicts.iter().map(|one| one.health.as_verdict()).collect(),
        )
    }

    #[test]
    fn a_round_goes_on_while_it_has_seen_too_few_requests() {
        let (watch, began) = (watch(Occasion::Release), Timestamp::from_second(3_000).unwrap());
        let look = SignalLook { longer: Some(10), ..good(1).into() };
        let watch = after_look(watch, round(began), look, (LIMITS, true), began + LIMITS.lasts);
        assert_eq!(
            (watch.due_at, watch.progress.verdicts.len()),
            (Some(began + SignedDuration::from_mins(5)), 0)
        );
    }

    #[test]
    fn an_alert_lasts_until_petrel_has_seen_the_recovery() {
        use Occasion::{Errors, Release};
        let shared = || worse(Some(WhyKept::Neighbours));
        for (occasion, rounds, is_active, verdicts) in [
            (Release, vec![good(1)], false, 1),
            (Release, vec![Health::Unreadable], false, 1),
            (Release, vec![shared()], false, 1),
            (Release, vec![worse(None), worse(None)], true, 1),
            (Release, vec![worse(None), good(30)], true, 1),
            (Release, vec![worse(None), Health::Unreadable], true, 2),
            (Release, vec![worse(None), good(1)], false, 2),
            (Release, vec![worse(None), Health::TooLittleTraffic], false, 2),
            (Release, vec![worse(None), Health::RequestsEnded], false, 2),
            (Release, vec![Health::RequestsEnded, Health::RequestsEnded], true, 1),
            (Release, vec![Health::RequestsEnded, good(1)], false, 2),
            (Errors, vec![good(1)], false, 0),
            (Errors, vec![shared()], true, 1),
        ] {
            let (found, said) = play(occasion, &rounds);
            assert_eq!((found, said.len()), (is_active, verdicts), "{occasion:?}: {said:?}");
        }
    }
}
