//! `hpa propose`: completes the terms of a standing plan from the load, and tries them on the last week.

use super::load::{cpu, learned_load};
use super::pool::PlannedPool;
use super::review::{LEARNED, PlanReview, PlannedWorkload, compute};
use crate::catalogue::{ProposalEvidence, ProposalSubject, scaling_in_words};
use crate::load::LoadSource;
use actions::catalogue::{PlanContext, PlanError};
use connect::metric::SETTLED;
use forecast::capacity::Relation;
use forecast::capacity::scaling::{
    HpaSettings, LOWEST_TARGET, MinuteLoad, PlanTrial, PodUsage, RENEWAL, SteadyScaling, USUAL_TARGET,
};
use forecast::capacity::watch::Bounds;
use jiff::Timestamp;
use model::{
    LoadMetric, Plan, PodPlan, PodTerms, PreviousScaling, Prices, Request, RequestId, StandingTerms,
};
use std::time::Duration;
use text::duration::show;

/// The newest value of the load must be younger than this.
const STALE: Duration = Duration::from_mins(15);
/// Metrics are compared in this many of the latest minutes.
const COMPARED: Duration = Duration::from_hours(7 * 24);

/// The terms of a standing plan, with their replay.
pub(super) struct Proposal {
    subject: ProposalSubject,
    terms: PodTerms,
    pub review: PlanReview,
    /// See [`trial`].
    alone: PodUsage,
    start_up: Duration,
}

/// Plans the request that starts a standing plan.
pub(crate) async fn propose(context: PlanContext<'_>) -> Result<Plan, PlanError> {
    let Proposal { subject, terms, review, alone, start_up } = Box::pin(proposal(context)).await?;
    let mut facts = facts(&context.cluster.capacity().prices, &terms, &review, alone);
    facts.push(("Pod start-up".into(), show(start_up)));
    let load_per_pod = review.cores_per_pod / terms.load.as_ref().map_or(1.0, |load| load.cores_per_unit);
    subject.plan(context, terms, ProposalEvidence { facts, load_per_pod }).await
}

/// Reads only metrics from before the request, so that planning again gives the same terms.
pub(super) async fn proposal(context: PlanContext<'_>) -> Result<Proposal, PlanError> {
    let (cluster, at) = (context.cluster, context.at - SETTLED);
    let source = LoadSource { cluster, ledger: context.ledger };
    let subject = ProposalSubject::read(&context).await?;
    let (view, reference) = (subject.workload(), subject.workload().reference());
    let workload = PlannedWorkload::of(view, &subject.pods)?;
    let cpu = cpu(source, &reference, at, LEARNED).await?;
    if known(&cpu.before(cpu.end(), STALE)).next().is_none() {
        let (kind, name, stale) = (&reference.kind, &reference.name, show(STALE));
        let why = format!(
            "Prometheus has no CPU usage of {kind} {name} in the last {stale}; check that it is scraped"
        );
        return Err(PlanError::Invalid(why));
    }
    let peak = workload.pod.needed(known(&cpu).fold(0.0, f64::max), f64::from(USUAL_TARGET) / 100.0);
    let mut terms = subject.terms(peak.saturating_mul(2).max(view.replicas()).next_multiple_of(5))?;
    if terms.rest.target.is_none() || subject.options.load.is_some() {
        let pods = source.minutes(&reference, "replicas", at, COMPARED).await?;
        let (cpu, lowest) = (cpu.before(pods.end(), pods.length()), terms.rest.min);
        terms.usual_percent =
            terms.rest.target.is_none().then(|| usual_percent(&cpu, &pods, &workload, lowest)).flatten();
        if let Some(name) = &subject.options.load {
            let load = source.minutes(&reference, name, at, COMPARED).await?;
            terms.load = Some(relate(name, &load.before(pods.end(), pods.length()), &pods, &cpu, &workload)?);
        }
    }
    let history = match terms.load {
        Some(_) => learned_load(source, &terms, at, LEARNED).await?,
        None => cluster.capacity().calendar.ordinary(&cpu),
    };
    let start_up = workload.pod.start_up;
    let (review, alone) = trial(source, &terms, workload, history, at).await?;
    Ok(Proposal { subject, terms, review, alone, start_up })
}

/// Repeats the replay behind a request that proposes one standing plan, for its picture.
pub async fn replay_of(source: LoadSource<'_>, request: &Request) -> Result<Option<PlanReview>, PlanError> {
    let (cluster, at) = (source.cluster, request.created_at - SETTLED);
    let terms = match request.plan.flow.standing.as_slice() {
        [StandingTerms::Pods(terms)] => terms,
        [StandingTerms::Pool(terms)] => {
            let pool = Box::pin(PlannedPool::of_plan(source, terms)).await?;
            return Ok(Some(Box::pin(pool.trial(source, terms.max_nodes, terms.safety, at)).await?.review));
        }
        _ => return Ok(None),
    };
    let workload =
        PlannedWorkload::read(cluster, PlannedWorkload::view(cluster, &terms.workload).await?).await?;
    let history = learned_load(source, terms, at, LEARNED).await?;
    Ok(Some(trial(source, terms, workload, history, at).await?.0))
}

/// Replays the plan. Also returns the usage of an autoscaler that Petrel has left alone with the
/// plan's target and its lowest minimum.
async fn trial(
    source: LoadSource<'_>,
    terms: &PodTerms,
    workload: PlannedWorkload,
    history: MinuteLoad,
    at: Timestamp,
) -> Result<(PlanReview, PodUsage), PlanError> {
    let cluster = source.cluster;
    let replicas = match terms.previous {
        PreviousScaling::Fixed(_) => {
            Some(Box::pin(source.minutes(&terms.workload, "replicas", at, LEARNED)).await?)
        }
        PreviousScaling::Autoscaler(_) => None,
    };
    let plan = PodPlan::begin(RequestId::new(), cluster.name(), terms.clone(), Timestamp::UNIX_EPOCH);
    let (shape, has) = (workload.shape(&plan, cluster), Duration::from_mins(known(&history).count() as u64));
    let tried = compute(move || {
        let PlanTrial { load, pods, settings } =
            PlanTrial::of(&history, &shape.scaling, |past| shape.learn(past))?;
        let alone = SteadyScaling {
            settings: HpaSettings { min: shape.rest.settings.min, ..settings },
            ..shape.rest
        };
        let review =
            |pods: &MinuteLoad| PlanReview::new(&workload, &shape, &Bounds::default(), &load, pods, pods);
        let mut planned = review(&pods);
        if let Some(replicas) = &replicas {
            planned.limit_previous(replicas, &shape.scaling.pod);
        }
        Some((planned, review(&alone.pods(&load, &shape.scaling)).record.planned))
    });
    tried.await?.ok_or_else(|| {
        PlanError::Invalid(format!(
            "a standing plan needs two days of load, but there are only {}; until then, use `hpa set` or `scale`",
            show(has)
        ))
    })
}

fn known(minutes: &MinuteLoad) -> impl Iterator<Item = f64> {
    minutes.values().into_iter().copied().filter(|value| !value.is_nan())
}

/// Returns the median CPU usage of the pods in percent of their requests, in the minutes in which
/// the autoscaler had more than its minimum.
fn usual_percent(cpu: &MinuteLoad, pods: &MinuteLoad, workload: &PlannedWorkload, min: u32) -> Option<u32> {
    let scaled = cpu
        .values()
        .into_iter()
        .zip(pods.values())
        .filter(|(cpu, pods)| !cpu.is_nan() && **pods > f64::from(min));
    let mut shares: Vec<f64> = scaled.map(|(cpu, pods)| cpu / pods / workload.pod.request).collect();
    shares.sort_by(f64::total_cmp);
    shares
        .get(shares.len() / 2)
        .map(|share| ((100.0 * share).ceil().clamp(1.0, 1e4) as u32).next_multiple_of(5))
}

/// Learns how much CPU the metric `name` causes. All series cover the same minutes.
fn relate(
    name: &str,
    load: &MinuteLoad,
    pods: &MinuteLoad,
    cpu: &MinuteLoad,
    workload: &PlannedWorkload,
) -> Result<LoadMetric, PlanError> {
    let refuse = |why: String| {
        PlanError::Invalid(format!("cannot use this load: {why}; leave out --load to scale by CPU alone"))
    };
    let samples = load.values().into_iter().zip(pods.values()).zip(cpu.values());
    let samples: Vec<_> = samples.step_by(5).map(|((load, pods), cpu)| (*load, *pods, *cpu)).collect();
    let relation = Relation::learn(&samples).map_err(|why| refuse(why.to_string()))?;
    if relation.idle >= workload.pod.request * f64::from(LOWEST_TARGET) / 100.0 {
        return Err(refuse(format!(
            "an idle pod uses {:.0}m, which is much of its request",
            1000.0 * relation.idle
        )));
    }
    // Short numbers survive JSON exactly, so the digest of the stored terms stays the same.
    let rounded = |value: f64| format!("{value:.2e}").parse().unwrap_or(value);
    let idle_cores = (1000.0 * relation.idle).round() / 1000.0;
    Ok(LoadMetric { name: name.into(), cores_per_unit: rounded(relation.per_load), idle_cores })
}

fn facts(prices: &Prices, terms: &PodTerms, review: &PlanReview, alone: PodUsage) -> Vec<(String, String)> {
    let (rest, planned, previous) = (terms.rest, review.record.planned, review.record.previous);
    let (before, resting) =
        (scaling_in_words(&terms.previous), scaling_in_words(&PreviousScaling::Autoscaler(rest)));
    let target = terms
        .targets
        .map(|(low, high)| format!(", and a target of {low} to {high} % CPU"))
        .unwrap_or_default();
    let (every, safety) = (show(RENEWAL), terms.safety.as_str());
    let replay = format!(
        "{:.1} pods on average instead of {:.1}; short of CPU for {} min instead of {} min",
        planned.mean_pods(),
        previous.mean_pods(),
        planned.short_minutes,
        previous.short_minutes
    );
    let saved = review.saved_per_month(prices);
    let monthly = prices.words(saved.abs());
    let crash = match terms.targets {
        Some((_, high)) => format!(
            "its last minimum and a target of up to {high} %; in the replay, that is short of CPU for {} min",
            alone.short_minutes
        ),
        None => "its last minimum".into(),
    };
    let end = terms.hours.map_or("with hpa rollback".into(), |hours| format!("after {hours} h"));
    let replayed = show(Duration::from_hours(review.load.length().as_secs().div_ceil(3600)));
    let mut facts = vec![
        (
            "Plan".to_string(),
            format!("every {every}, a minimum of {} to {} pods{target}; {safety} safety", rest.min, rest.max),
        ),
        (
            "Money".into(),
            format!("{} {monthly} a month", if saved < 0.0 { "costs an extra" } else { "saves" }),
        ),
        ("Before".into(), before.clone()),
        (format!("Last {replayed}, replayed"), replay),
        (
            "If Petrel stops".into(),
            format!("the autoscaler goes on alone with {resting}. After a crash it keeps {crash}"),
        ),
        ("Ends".into(), format!("{end}, or if it does harm; then back to {before}")),
    ];
    facts.extend(terms.load.as_ref().map(|load| {
        let (each, idle) = (1000.0 * load.cores_per_unit, 1000.0 * load.idle_cores);
        ("CPU per load".into(), format!("{each:.1}m per unit of load, {idle:.0}m for an idle pod"))
    }));
    facts.extend(terms.external.as_ref().map(|name| ("Also scales by".into(), name.clone())));
    facts
}
