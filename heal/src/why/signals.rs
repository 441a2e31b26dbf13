//! Reads the signals of one workload from Prometheus.

use connect::metric::{Prometheus, Traffic};
use diagnosis::{ObjectRef, Series, Signals};
use forecast::verdict::Step;
use jiff::Timestamp;
use std::collections::BTreeSet;
use tokio::time::{Instant, timeout_at};

const STEP_SECONDS: f64 = 60.0;

#[derive(Default)]
pub(super) struct Measured {
    pub signals: Signals,
    /// The namespace and the name of each workload that a service graph shows as a callee.
    pub callees: BTreeSet<(String, String)>,
    pub has_gaps: bool,
}

impl Measured {
    /// Errors and latency count only in comparison with the time before.
    pub fn lacks_history(&self) -> bool {
        let Series { normal, recent } = &self.signals.requests;
        let has_requests = |steps: &[f64]| steps.iter().any(|requests| *requests > 0.0);
        has_requests(recent) && !has_requests(normal)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Meter<'a> {
    pub prometheus: &'a Prometheus,
    pub began: Timestamp,
    pub now: Timestamp,
    pub until: Instant,
}

impl Meter<'_> {
    /// A callee needs only its requests, and its own callees if it has trouble.
    pub async fn measure(self, workload: &ObjectRef, is_callee: bool) -> Measured {
        let Some(object) = cluster::owner::object(Some(&workload.namespace), &workload.kind, &workload.name)
        else {
            return Measured::default();
        };
        let Meter { prometheus, began, now, .. } = self;
        let (traffic, throttled) = tokio::join!(
            self.optional(prometheus.traffic(&object, began, now)),
            self.optional(async {
                if is_callee { Ok(Vec::new()) } else { prometheus.throttling(&object, now).await }
            }),
        );
        let has_gaps = traffic.is_none() || throttled.is_none();
        let traffic = traffic.flatten();
        let mut signals = traffic.as_ref().map(of_traffic).unwrap_or_default();
        signals.throttled = throttled.into_iter().flatten().collect();
        let has_callees = !is_callee || signals.risen().is_some();
        let (usual, callees) = tokio::join!(
            self.optional(async {
                match traffic.as_ref().filter(|_| !is_callee) {
                    Some(traffic) => prometheus.usual_requests(&object, traffic, now).await,
                    None => Ok(None),
                }
            }),
            self.optional(async {
                if has_callees { prometheus.callees(&object, now).await } else { Ok(BTreeSet::new()) }
            }),
        );
        match usual {
            Some(usual) => signals.usual_requests = usual.map(|usual| usual / STEP_SECONDS),
            // The peak of each day would count as unusual load.
            None => signals.usual_requests = Some(f64::INFINITY),
        }
        Measured { signals, has_gaps: has_gaps || callees.is_none(), callees: callees.unwrap_or_default() }
    }

    /// Boxes the call, because joined calls would overflow the stack of a debug build.
    fn optional<T, E>(self, call: impl Future<Output = Result<T, E>>) -> impl Future<Output = Option<T>> {
        let call = timeout_at(self.until, Box::pin(call));
        async { call.await.ok()?.ok() }
    }
}

pub(crate) fn of_traffic(traffic: &Traffic) -> Signals {
    let series = |value: fn(&Step) -> f64| Series {
        normal: traffic.normal.iter().map(value).collect(),
        recent: traffic.recent.iter().map(value).collect(),
    };
    Signals {
        step_seconds: STEP_SECONDS,
        requests: series(|step| step.requests / STEP_SECONDS),
        errors: series(|step| step.failed / step.requests),
        latency: series(|step| step.seconds / step.timed),
        ..Signals::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_without_earlier_ones_cannot_be_judged() {
        for (normal, recent, lacks) in
            [(f64::NAN, 5.0, true), (0.0, 5.0, true), (5.0, 5.0, false), (0.0, 0.0, false)]
        {
            let requests = Series { normal: vec![normal], recent: vec![recent] };
            let measured =
                Measured { signals: Signals { requests, ..Signals::default() }, ..Measured::default() };
            assert_eq!(measured.lacks_history(), lacks, "{normal} then {recent}");
        }
    }
}
