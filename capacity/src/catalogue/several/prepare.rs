//! `prepare` gives the workloads of a namespace the pods and the nodes for an expected load, and takes
//! them back afterwards.

use super::members::{Member, Scaling, members};
use super::more_nodes::MoreNodes;
use super::raise::{Raise, raise};
use super::selection::NamedWorkload;
use super::{NAMESPACE, PLANNING_TIME, combine_temporarily, fact, in_batches};
use crate::load::LoadSource;
use actions::catalogue::check_usual_values;
use actions::catalogue::prelude::*;
use actions::catalogue::room::quota::warn_of_total;
use actions::nodes::{PROVIDERS, PodShape, SPARE_PREFIX};
use actions::policy::Access;
use cluster::views::core::PodSpec;
use cluster::views::requests;
use cluster::{
    CONFIG_MAPS, MACHINE_DEPLOYMENTS, MACHINES, NODE_POOLS, NODES, PERSISTENT_VOLUMES, POD_EVICTIONS,
    SCALED_OBJECTS,
};
use jiff::SignedDuration;
use model::{Kind, LoadSummary, Target};
use serde::Serialize;
use std::time::Duration;

const MAX_FACTOR: f64 = 100.0;
const SECONDS_PER_MONTH: f64 = 730.0 * 3600.0;
const LEAD: ValueKind = ValueKind::Duration(Duration::from_secs(1)..=Duration::from_secs(6 * 3600));

pub struct Prepare;

const DEFINITION: Definition = Definition {
    name: action_name::PREPARE,
    about: "Give the workloads of a namespace more pods and nodes for an expected load, for some time",
    targets: NAMESPACE,
    parameters: &[
        Parameter::option("load", ValueKind::Text, "How many times the load of the usual busy hours: 3x")
            .required(),
        Parameter { help: "How long the load lasts, such as 4h", ..TEMPORARY.required() },
        Parameter::option(
            "lead",
            LEAD,
            "How long nodes and pods need to start. The change begins this much earlier",
        )
        .or("15m"),
        Parameter::option("only", ValueKind::Text, "Change only these workloads: web,sts/queue"),
        Parameter::option("no-nodes", ValueKind::Switch, "Change no node pool"),
    ],
    example: "prepare ns/shop --load 3x --for 4h -c prod-eu --at \"Fri 18:00\" --why \"the sale starts\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, List, Patch], &[DEPLOYMENTS, STATEFUL_SETS, ARGO_ROLLOUTS, AUTOSCALERS, SCALED_OBJECTS]),
        (&[List], &[PODS, NODES, PERSISTENT_VOLUMES, QUOTAS]),
        (&[List], &PROVIDERS),
        (&[Get], &[CONFIG_MAPS]),
        (&[Get, Patch], &[MACHINE_DEPLOYMENTS, NODE_POOLS, MACHINES, NODES]),
        (&[Create], &[POD_EVICTIONS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    load: String,
    for_s: u32,
    lead_s: u32,
    only: Option<String>,
    #[serde(default)]
    no_nodes: bool,
}

impl Parameters {
    fn factor(&self) -> Result<f64, ArgumentError> {
        let number = self.load.strip_suffix(['x', 'X', '×']).unwrap_or(&self.load).parse::<f64>().ok();
        number.filter(|factor| (1.0..=MAX_FACTOR).contains(factor)).ok_or_else(|| {
            let why = format!("load: write a factor from 1x to {MAX_FACTOR}x, such as 3x or 1.5x");
            ArgumentError::at(&self.load, why)
        })
    }

    fn named(&self, namespace: &str) -> Result<Option<Vec<NamedWorkload>>, ArgumentError> {
        let named = self.only.as_ref().map(|list| NamedWorkload::parse_all(list, namespace)).transpose()?;
        if named.iter().flatten().any(|one| one.namespace != namespace) {
            return Err(format!("only: all workloads must be in namespace {namespace}").into());
        }
        Ok(named)
    }
}

/// What the first plan of a request has chosen. A request can wait for days, and the load, the pods
/// and the nodes of its start must not change its numbers.
#[derive(Serialize, Deserialize)]
struct Basis {
    raises: Vec<(ObjectRef, Raise)>,
    /// The objects that had the replicas or the bounds of the workloads.
    holders: Vec<ObjectRef>,
    nodes: MoreNodes,
    /// The other workloads, each with the reason.
    unchanged: Vec<String>,
    /// The autoscaled workloads whose busy hours are unknown.
    without_history: Vec<String>,
}

impl Action for Prepare {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, target: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let parameters: Parameters = read_parameters(parameters)?;
        parameters.factor()?;
        parameters.named(&target.name).map(drop)
    }

    fn adapts_at_start(&self) -> bool {
        true
    }

    fn lead_time(&self, parameters: &Value) -> SignedDuration {
        let seconds = read_parameters::<Parameters>(parameters).map_or(0, |parameters| parameters.lead_s);
        SignedDuration::from_secs(seconds.into())
    }

    fn planning_needs(&self, _: &Target) -> Duration {
        PLANNING_TIME
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let (asked, namespace): (Parameters, _) =
        (read_parameters(context.parameters)?, context.target.name.as_str());
    let factor = asked.factor().map_err(|why| PlanError::Invalid(why.to_string()))?;
    (context.may_read)(&Access::describe(context.target)).map_err(PlanError::Invalid)?;
    let members = Box::pin(members(context.cluster, namespace)).await?;
    let basis: Basis = match context.approved {
        Some(basis) => read_parameters(basis)?,
        None => Box::pin(choose(context, &asked, factor, &members)).await?,
    };
    let (raised, mut unchanged) = still_to_raise(&basis, &members);
    unchanged.extend(basis.unchanged.iter().cloned());
    let asked_for: Vec<_> = raised.iter().map(|(member, wanted)| raise(context, member, *wanted)).collect();
    let workloads: Vec<Plan> = in_batches(asked_for).await?.into_iter().flatten().collect();
    if workloads.is_empty() {
        let others = fact("", &unchanged).map(|(_, list)| format!(": {list}")).unwrap_or_default();
        return Err(PlanError::Nothing(format!(
            "no workload of namespace {namespace} gets more pods{others}"
        )));
    }
    let changes: Vec<String> = workloads.iter().map(|part| part.summary.clone()).collect();
    // The nodes come first, and go last.
    let (mut parts, mut node_facts) = (Vec::new(), basis.nodes.facts.clone());
    for pool in &basis.nodes.pools {
        match pool.plan(context).await? {
            Some(part) => parts.push(part),
            None => node_facts.retain(|text| *text != pool.summary),
        }
    }
    parts.extend(workloads);
    let (summary, lasts_s) =
        (format!("prepare namespace {namespace} for {factor}x load"), asked.for_s + asked.lead_s);
    let mut plan = Box::pin(combine_temporarily(context, summary, parts, lasts_s)).await?;
    let added: Vec<(&PodSpec, u32)> =
        raised.iter().map(|(member, wanted)| (&member.pod, added_pods(member, *wanted))).collect();
    warn_of_total(context.cluster, namespace, &added, &mut plan.blast).await;
    plan.blast.notes.extend(basis.nodes.warnings.iter().map(|why| Note::MissingNodes(why.to_string())));
    if let Some((_, names)) = fact("", &basis.without_history) {
        plan.blast.notes.push(Note::NoLoadHistory { names });
    }
    let rule = format!(
        "{factor}x the busy hours of the last 8 days with an autoscaler, or else {factor}x the replicas"
    );
    let lead = (asked.lead_s > 0).then(|| text::duration::duration(asked.lead_s.into()));
    let facts = [
        fact("Workloads", &changes),
        Some(("Sized for".to_string(), rule)),
        lead.map(|lead| ("Lead time".to_string(), format!("{lead} more, for nodes and pods to start"))),
        fact("Unchanged", &unchanged),
        fact("Nodes", &node_facts),
        Some(("Extra cost".to_string(), extra_cost(context, &added, lasts_s))),
    ];
    plan.blast.facts.extend(facts.into_iter().flatten());
    plan.flow.basis = Some(json!(basis));
    Ok(plan)
}

async fn choose(
    context: PlanContext<'_>,
    asked: &Parameters,
    factor: f64,
    members: &[Member],
) -> Result<Basis> {
    let namespace = context.target.name.as_str();
    let named = asked.named(namespace).map_err(|why| PlanError::Invalid(why.to_string()))?;
    let exists = |one: &NamedWorkload| members.iter().any(|member| one.is(&member.workload.reference()));
    if let Some(unknown) = named.iter().flatten().find(|one| !exists(one)) {
        return Err(unknown.not_found());
    }
    if members.is_empty() {
        return Err(PlanError::NotFound(format!("namespace {namespace} has no workloads with replicas")));
    }
    let is_chosen = |member: &&Member| {
        let workload = member.workload.reference();
        !workload.name.starts_with(SPARE_PREFIX)
            && named.as_ref().is_none_or(|named| named.iter().any(|one| one.is(&workload)))
    };
    let chosen: Vec<&Member> = members.iter().filter(is_chosen).collect();
    let holders: Vec<ObjectRef> = chosen.iter().map(|member| member.replica_holder()).collect();
    check_usual_values(&context, &holders).await?;
    let standing = match context.ledger {
        Some(ledger) => ledger.standing().active(Some(context.cluster.name())).await?,
        None => Vec::new(),
    };
    let standing: Vec<model::PodPlan> =
        standing.into_iter().filter_map(model::StandingPlan::of_pods).collect();
    let asked_for: Vec<_> = chosen.iter().map(|member| usual_load(context, member)).collect();
    let history = in_batches(asked_for).await?;
    let (mut raises, mut unchanged, mut without_history) = (Vec::new(), Vec::new(), Vec::new());
    let mut extra: Vec<(PodShape, u32)> = Vec::new();
    for (member, usual) in chosen.into_iter().zip(history) {
        let workload = member.workload.reference();
        if usual.is_none() && matches!(member.scaling, Scaling::By(_)) {
            without_history.push(workload.name.clone());
        }
        let mut wanted = Raise::for_load(member, usual.as_ref(), factor);
        if let Scaling::By(scaler) = &member.scaling
            && let Some(plan) = standing.iter().find(|plan| plan.terms.workload.is_same(&workload))
        {
            wanted = wanted.over_standing_plan(plan.state.rest.min, scaler.range.min);
        }
        match why_unchanged(member, wanted, named.is_some()) {
            Some(why) => unchanged.push(format!("{} ({why})", workload.name)),
            None => {
                extra.push((PodShape::of(&member.workload, &member.pod), added_pods(member, wanted)));
                raises.push((workload, wanted));
            }
        }
    }
    let nodes = Box::pin(MoreNodes::choose(context, &extra, !asked.no_nodes)).await?;
    Ok(Basis { raises, holders, nodes, unchanged, without_history })
}

/// Returns the load of a workload with an autoscaler, if there is a history. Fails during an outage of
/// Prometheus, because the present pods can be far fewer than those of the busy hours.
async fn usual_load(context: PlanContext<'_>, member: &Member) -> Result<Option<LoadSummary>> {
    if !matches!(member.scaling, Scaling::By(_)) || context.cluster.prometheus().is_err() {
        return Ok(None);
    }
    let source = LoadSource { cluster: context.cluster, ledger: context.ledger };
    let workload = member.workload.reference();
    match Box::pin(source.summary(&workload, context.at)).await.map_err(PlanError::from) {
        Err(error) if error.is_unavailable() => Err(error),
        read => Ok(read.ok().filter(|usual| usual.hours > 0)),
    }
}

/// More pods can break a database or a singleton, so these get them only if people name them.
fn why_unchanged(member: &Member, wanted: Raise, is_named: bool) -> Option<&'static str> {
    let (workload, replicas) = (&member.workload, member.workload.replicas());
    match &member.scaling {
        Scaling::By(scaler) if scaler.is_paused => Some("its autoscaler is paused"),
        Scaling::By(scaler) if replicas == 0 && !scaler.is_keda => Some("stopped"),
        Scaling::Fixed | Scaling::Ambiguous if replicas == 0 => Some("stopped"),
        _ if wanted.min == 0 && replicas == 0 => Some("stopped"),
        _ if workload.controller().is_some() && !is_named => Some("an operator owns it"),
        Scaling::By(scaler) => {
            let is_enough = scaler.range.min >= wanted.min && scaler.range.max >= wanted.max;
            is_enough.then_some("its bounds are enough")
        }
        _ if replicas >= wanted.min => Some("it has enough pods"),
        _ if is_named => None,
        _ if workload.kind == Kind::StatefulSet => Some("a StatefulSet; name it with --only"),
        _ => (replicas == 1).then_some("a single pod; name it with --only"),
    }
}

/// Returns the chosen workloads that still need their raise, and the others with the reason.
fn still_to_raise<'a>(basis: &Basis, members: &'a [Member]) -> (Vec<(&'a Member, Raise)>, Vec<String>) {
    let (mut raised, mut unchanged) = (Vec::new(), Vec::new());
    for (workload, wanted) in &basis.raises {
        let Some(member) = members.iter().find(|member| member.workload.reference().is_same(workload)) else {
            unchanged.push(format!("{} (it is gone)", workload.name));
            continue;
        };
        let holder = member.replica_holder();
        // Nobody has approved a change of another object.
        let is_replaced = !basis.holders.iter().any(|known| known.is_same(&holder));
        let replaced = is_replaced.then_some("its autoscaler was added, removed or replaced");
        match replaced.or_else(|| why_unchanged(member, *wanted, true)) {
            Some(why) => unchanged.push(format!("{} ({why})", workload.name)),
            None => raised.push((member, *wanted)),
        }
    }
    (raised, unchanged)
}

fn added_pods(member: &Member, wanted: Raise) -> u32 {
    wanted.min.saturating_sub(member.workload.replicas())
}

fn extra_cost(context: PlanContext<'_>, added: &[(&PodSpec, u32)], lasts_s: u32) -> String {
    let settings = context.cluster.capacity();
    let per_month = |(pod, count): &(&PodSpec, u32)| {
        let requested = requests(pod);
        let sum = |suffix: &str| -> f64 {
            requested
                .iter()
                .filter(|(name, _)| name.ends_with(suffix))
                .map(|(_, millis)| *millis as f64 / 1000.0)
                .sum()
        };
        settings.prices.compute(sum("cpu"), sum("memory"), sum("/gpu")) * f64::from(*count)
    };
    let cost = added.iter().map(per_month).sum::<f64>() * f64::from(lasts_s) / SECONDS_PER_MONTH;
    format!("about {}", settings.prices.words(cost))
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::catalogue::typed;
    use cluster::views::{Scaler, Workload};

    #[test]
    fn the_load_is_a_factor() {
        let read = |load: &str| typed(&Prepare, &format!("prepare shop --for 4h --load={load}"));
        assert_eq!(read("3x").unwrap().1, json!({"load": "3x", "for_s": 14_400, "lead_s": 900}));
        assert!(read("1.5").is_ok());
        for wrong in ["0.5x", "101x", "-3x", "NaN", "inf", "x", "3xx", "300%"] {
            assert!(read(wrong).unwrap_err().contains("write a factor"), "{wrong}");
        }
        let elsewhere = typed(&Prepare, "prepare shop --for 4h --load 3x --only data/sts/db");
        assert!(elsewhere.unwrap_err().contains("must be in namespace shop"));
    }

    #[test]
    fn databases_and_singletons_get_more_pods_only_by_name() {
        let hpa = |min: u32| json!({"kind": "HorizontalPodAutoscaler", "spec": {"minReplicas": min, "maxReplicas": 20}});
        let keda = json!({"kind": "ScaledObject", "spec": {}});
        for (kind, replicas, scaler, [unnamed, named]) in [
            ("Deployment", 2, None, [true, true]),
            ("Deployment", 1, None, [false, true]),
            ("Deployment", 6, None, [false, false]),
            ("Deployment", 0, None, [false, false]),
            ("StatefulSet", 2, None, [false, true]),
            ("StatefulSet", 1, Some(hpa(1)), [true, true]),
            ("Deployment", 6, Some(hpa(6)), [false, false]),
            ("Deployment", 0, Some(hpa(1)), [false, false]),
            ("Deployment", 0, Some(keda), [true, true]),
        ] {
            let member = Member {
                workload: Workload::read(&json!({"kind": kind, "spec": {"replicas": replicas}})).unwrap(),
                scaling: scaler
                    .map_or(Scaling::Fixed, |one| Scaling::By(Box::new(Scaler::read(&one).unwrap()))),
                pod: PodSpec::default(),
                cpu_target: None,
            };
            let changes = |is_named| why_unchanged(&member, Raise { min: 6, max: 9 }, is_named).is_none();
            assert_eq!([false, true].map(changes), [unnamed, named], "{kind} with {replicas}");
        }
    }
}
