//! Reads all signals of the watched workloads, and compares them with the time before the change.

use super::convention::{Convention, Reach};
use super::read::WatchTimes;
use super::source::{Evidence, Source};
use crate::metric::{MetricError, Prometheus, Range};
use forecast::verdict::{Doubt, Periods, STEPS_BEFORE, Shift, Signal, Step};
use futures::future::try_join_all;
use jiff::Timestamp;
use model::{
    Health, ObjectRef, ServiceSignal, SignalFigure, SignalFigures, SignalPlot, WatchedWorkload, WhyKept,
};

/// Number of steps before the change that a picture shows.
const DRAWN_BEFORE: usize = 20;

/// The state of a watch at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct SignalLook {
    /// In [`Health::Worse`], `stays` has only the reasons that the metrics give.
    pub judgement: Health,
    pub plot: Option<SignalPlot>,
    /// The number of steps that would show more, if this watch has seen too few requests.
    pub longer: Option<usize>,
}

impl From<Health> for SignalLook {
    fn from(judgement: Health) -> SignalLook {
        SignalLook { judgement, plot: None, longer: None }
    }
}

/// The steps of a workload according to one source.
struct Measured<'a> {
    workload: &'a WatchedWorkload,
    /// What a failed request means in this source.
    errors: ServiceSignal,
    evidence: Evidence,
    shifts: Vec<Shift>,
}

impl Prometheus {
    /// Judges the workloads by their signals until `now`.
    pub async fn judge(
        &self,
        workloads: &[WatchedWorkload],
        times: WatchTimes,
        now: Timestamp,
    ) -> Result<SignalLook, MetricError> {
        let (range, mut calls) = (times.range(now), Vec::new());
        for workload in workloads {
            calls.push(self.measure(workload, times, range));
        }
        let all: Vec<Measured<'_>> = try_join_all(calls).await?.into_iter().flatten().collect();
        let is_named = workloads.len() > 1;
        if let Some((one, worse)) = first_worse(&all) {
            let neighbours = self.neighbours(one.workload, workloads, range).await;
            let neighbours: Vec<Periods<'_>> = neighbours.iter().map(|steps| times.periods(steps)).collect();
            let stays =
                times.periods(&one.evidence.steps).doubt(worse, &neighbours).map(|doubt| match doubt {
                    Doubt::IllBefore => WhyKept::IllBefore,
                    Doubt::MoreLoad => WhyKept::MoreLoad,
                    Doubt::Neighbours => WhyKept::Neighbours,
                });
            let found = one.figures(is_named, |shift| shift.is_worse);
            return Ok(SignalLook {
                judgement: Health::Worse { found, stays },
                plot: one.plot(worse, range),
                longer: None,
            });
        }
        if let Some(stale) = all.iter().find(|one| one.evidence.is_stale) {
            tracing::warn!(
                workload = stale.workload.object.name,
                "Prometheus has no recent samples of requests"
            );
            return Ok(Health::Unreadable.into());
        }
        if let Some(found) = all.iter().find_map(|one| one.failing(times, is_named)) {
            return Ok(Health::Failing(found).into());
        }
        let busiest = all.iter().max_by_key(|one| one.requests());
        // A request of Petrel can end the traffic on purpose, and a canary may get none yet.
        let is_judged = |one: &&Measured<'_>| times.patient_steps.is_some() && one.workload.canary.is_none();
        if busiest
            .filter(is_judged)
            .is_some_and(|one| times.periods(&one.evidence.steps).have_requests_ended())
        {
            return Ok(Health::RequestsEnded.into());
        }
        let longer = busiest.and_then(|one| times.periods(&one.evidence.steps).longer_watch());
        let with_errors = all
            .iter()
            .filter(|one| !one.evidence.is_diluted)
            .filter_map(|one| Some((one, one.shift(Signal::Errors)?)));
        let Some((one, errors)) = with_errors.rev().max_by_key(|(one, _)| one.requests()) else {
            return Ok(SignalLook { judgement: Health::TooLittleTraffic, plot: None, longer });
        };
        let found = one.figures(is_named, |shift| shift.signal == Signal::Errors || shift.after > 0.0);
        Ok(SignalLook { judgement: Health::NotWorse(found), plot: one.plot(errors, range), longer })
    }

    async fn measure<'a>(
        &self,
        workload: &'a WatchedWorkload,
        times: WatchTimes,
        range: Range,
    ) -> Result<Vec<Measured<'a>>, MetricError> {
        let object = &workload.object;
        let convention = workload.convention.as_deref().and_then(Convention::named);
        let mut sources =
            vec![(ServiceSignal::Errors, self.allowed_errors(object), Source::Usual(convention))];
        let own = self.own_queries(object).into_iter();
        sources.extend(own.map(|(errors, allowed, queries)| (errors, allowed, Source::Own(queries))));
        let mut measured = Vec::new();
        for (errors, allowed, source) in sources {
            let evidence = self.evidence(workload, &source, range).await?;
            let shifts = times.periods(&evidence.steps).compare(allowed);
            measured.push(Measured { workload, errors, evidence, shifts });
        }
        Ok(measured)
    }

    /// Returns the steps of the other workloads in the namespace. If these are unreadable, the
    /// workload's own signals decide alone.
    async fn neighbours(
        &self,
        of: &WatchedWorkload,
        changed: &[WatchedWorkload],
        range: Range,
    ) -> Vec<Vec<Step>> {
        let convention = of.convention.as_deref().and_then(Convention::named);
        let mut all = self
            .steps(&of.object, convention.as_ref(), Reach::Namespace, range)
            .await
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the signals of a workload's neighbours");
                Default::default()
            });
        all.retain(|name, _| changed.iter().all(|own| own.object.name != *name));
        all.into_values().collect()
    }

    /// Returns the queries for good requests and all requests that people have written for a workload,
    /// each with its meaning and the share of requests that may fail.
    pub(super) fn own_queries(&self, workload: &ObjectRef) -> Vec<(ServiceSignal, Option<f64>, [String; 2])> {
        let configured = |metric| self.configured(metric, &workload.kind).map(String::from);
        let configured = configured("successes").zip(configured("qps"));
        let configured =
            configured.map(|both| (ServiceSignal::Errors, self.allowed_errors(workload), both.into()));
        let objectives = self.objectives_of(workload).into_iter().filter_map(|objective| {
            Some((ServiceSignal::Objective(objective.name), Some(objective.allowed), objective.queries?))
        });
        configured.into_iter().chain(objectives).collect()
    }

    /// Returns the share of errors that the workload's strictest objective about errors allows.
    fn allowed_errors(&self, workload: &ObjectRef) -> Option<f64> {
        let about_errors = self.objectives_of(workload).into_iter().filter(|one| one.queries.is_none());
        about_errors.map(|objective| objective.allowed).reduce(f64::min)
    }
}

fn first_worse<'a, 'b>(all: &'b [Measured<'a>]) -> Option<(&'b Measured<'a>, Shift)> {
    all.iter().find_map(|one| Some((one, *one.shifts.iter().find(|shift| shift.is_worse)?)))
}

impl Measured<'_> {
    fn shift(&self, signal: Signal) -> Option<Shift> {
        self.shifts.iter().copied().find(|shift| shift.signal == signal)
    }

    fn requests(&self) -> u64 {
        self.evidence.steps.iter().map(|step| step.requests).sum::<f64>() as u64
    }

    fn name(&self, signal: Signal) -> ServiceSignal {
        match signal {
            Signal::Errors => self.errors.clone(),
            Signal::Latency => ServiceSignal::Latency,
            Signal::Restarts => ServiceSignal::Restarts,
            Signal::OomKills => ServiceSignal::OomKills,
        }
    }

    fn figures(&self, is_named: bool, is_shown: impl Fn(&Shift) -> bool) -> SignalFigures {
        let figures = self.shifts.iter().filter(|shift| is_shown(shift)).map(|shift| SignalFigure {
            signal: self.name(shift.signal),
            before: millionths(shift.before),
            after: millionths(shift.after),
        });
        let workload = is_named.then(|| self.workload.object.name.clone());
        SignalFigures { workload, figures: figures.collect() }
    }

    fn failing(&self, times: WatchTimes, is_named: bool) -> Option<SignalFigures> {
        let share = times.periods(&self.evidence.steps).large_share_of_errors();
        let after = millionths(share.filter(|_| self.errors == ServiceSignal::Errors)?);
        let before = self.shift(Signal::Errors).map_or(0, |errors| millionths(errors.before));
        let mut found = self.figures(is_named, |shift| shift.signal != Signal::Errors);
        found.figures.insert(0, SignalFigure { signal: ServiceSignal::Errors, before, after });
        Some(found)
    }

    fn plot(&self, of: Shift, range: Range) -> Option<SignalPlot> {
        let ends = (range.start()..=range.end()).step_by(range.step() as usize);
        let points =
            ends.zip(&self.evidence.steps).skip(STEPS_BEFORE - DRAWN_BEFORE).filter_map(|(end, step)| {
                let value = match of.signal {
                    Signal::Errors => step.failed / step.requests,
                    Signal::Latency => step.seconds / step.timed,
                    Signal::Restarts => step.restarts,
                    Signal::OomKills => step.oom_kills,
                };
                value.is_finite().then(|| (end, millionths(value)))
            });
        let (signal, workload) = (self.name(of.signal), self.workload.object.name.clone());
        Some(SignalPlot { signal, workload, points: points.collect() }).filter(|plot| plot.points.len() > 1)
    }
}

fn millionths(value: f64) -> u64 {
    (value * 1e6).round() as u64
}
