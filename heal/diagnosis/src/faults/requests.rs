//! More requests fail or take longer, and no limit explains that.

use super::node_network;
use crate::scene::{Scene, Workload};
use crate::{AlertSign, Delay, Evidence, Fault, Finding, Measure, Signals};

/// Without an alert, only a large change is a problem.
const MANY_ERRORS: f64 = 0.05;
const MUCH_SLOWER: f64 = 2.0;
const NOTICEABLE_SECONDS: f64 = 0.05;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let finding = describe(workload).filter(|_| serves_badly(workload))?;
    Some(match finding.fault {
        Fault::Slow { place: Delay::Outside, .. } => {
            node_network::slow(workload, scene).map_or(finding.clone(), |node| node.with(finding.evidence))
        }
        _ => finding,
    })
}

pub(crate) fn serves_badly(workload: &Workload<'_>) -> bool {
    workload.signals().is_some_and(|signals| {
        let is_asked = workload.has_alert(AlertSign::Harm)
            || workload.is_subject() && workload.alerts().next().is_some();
        is_asked && signals.risen().is_some() || fails_often(signals) || is_slow(workload)
    })
}

fn fails_often(signals: &Signals) -> bool {
    let (normal, recent) = signals.means(Measure::Errors);
    signals.has_risen(Measure::Errors) && recent - normal > MANY_ERRORS
}

pub(crate) fn is_slow(workload: &Workload<'_>) -> bool {
    workload.signals().is_some_and(|signals| {
        let (normal, recent) = signals.means(Measure::Latency);
        signals.has_risen(Measure::Latency)
            && recent > MUCH_SLOWER * normal
            && recent - normal > NOTICEABLE_SECONDS
    })
}

pub(super) fn describe(workload: &Workload<'_>) -> Option<Finding> {
    let signals = workload.signals()?;
    // Requests that take far too long also fail, at a timeout.
    let measure =
        if is_slow(workload) && slowdown(signals)? > 10.0 { Measure::Latency } else { signals.risen()? };
    let (normal, recent) = signals.means(measure);
    let fault = match measure {
        Measure::Errors => Fault::Errors { share: recent },
        _ => Fault::Slow { times: slowdown(signals)?, place: place(workload, signals, recent - normal) },
    };
    let evidence = Evidence::Signal {
        workload: workload.id.clone(),
        measure,
        normal: Some(normal).filter(|one| one.is_finite()),
        recent,
    };
    Some(workload.finding(fault).unsure_if(measure == Measure::Latency).with([evidence]))
}

/// The median and the tail count alike, so that a delay of all requests outweighs one of a few.
fn slowdown(signals: &Signals) -> Option<f64> {
    let times = |(normal, recent): (f64, f64)| (recent / normal).max(1.0);
    let both = signals.latency.levels().map(times).zip(signals.tail_latency.levels().map(times));
    let (normal, recent) = signals.means(Measure::Latency);
    let typical = both.map(|(median, tail)| (median * tail).sqrt()).filter(|times| *times >= 1.5);
    Some(typical.unwrap_or(recent / normal)).filter(|times| times.is_finite() && *times >= 1.2)
}

fn place(workload: &Workload<'_>, signals: &Signals, added_seconds: f64) -> Delay {
    // The CPU time of a request is a small part of the added time.
    let waits =
        signals.cpu.levels().zip(signals.requests.level()).is_some_and(|((normal, recent), requests)| {
            recent <= 1.2 * normal || (recent - normal) / requests < 0.2 * added_seconds
        });
    match workload.recent_change() {
        _ if !waits => Delay::Unknown,
        None => Delay::Outside,
        Some(change) if change.object == workload.id => Delay::Code,
        Some(_) => Delay::Unknown,
    }
}
