//! `resize` applies the advice of `rightsize` to several workloads.

use super::new_size::{NewSize, plan_size};
use super::selection::{MAX_WORKLOADS, NamedWorkload};
use super::{NAMESPACE, PLANNING_TIME, combine, fact, in_batches};
use crate::load::{LoadSource, Sizing, share_quotas, sizings};
use actions::catalogue::prelude::*;
use actions::policy::{Access, Scope};
use cluster::SCALED_OBJECTS;
use model::{Kind, Target};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

pub struct Resize;

const DEFINITION: Definition = Definition {
    name: action_name::RESIZE,
    about: "Give several workloads the advised requests, limits and autoscaler targets",
    targets: NAMESPACE,
    parameters: &[Parameter::option(
        "only",
        ValueKind::Text,
        "Change only these workloads, also of other namespaces: web,sts/db,data/deploy/search",
    )],
    example: "resize ns/shop --only checkout,cart -c prod-eu --why \"they use a third of their requests\"",
    risk: Risk::Medium,
    rights: &[
        (
            &[Get, Patch],
            &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS, AUTOSCALERS, SCALED_OBJECTS],
        ),
        (&[List], ROLLOUT),
        (&[List], &[AUTOSCALERS]),
        (&[Delete], &[PODS]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    only: Option<String>,
}

/// What the first plan of a request has chosen. The advice changes with each hour and each pod.
#[derive(Serialize, Deserialize)]
struct Basis {
    sizes: Vec<(ObjectRef, NewSize)>,
    facts: Vec<(String, String)>,
}

/// Returns the workloads of `--only`. The list is empty without that option.
fn named(parameters: &Value, home: &str) -> Result<Vec<NamedWorkload>, ArgumentError> {
    let Parameters { only } = read_parameters(parameters)?;
    only.map_or(Ok(Vec::new()), |list| NamedWorkload::parse_all(&list, home))
}

impl Action for Resize {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, target: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        named(parameters, &target.name).map(drop)
    }

    fn planning_needs(&self, _: &Target) -> Duration {
        PLANNING_TIME
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let home = context.target.name.as_str();
    let named = named(context.parameters, home).map_err(|why| PlanError::Invalid(why.to_string()))?;
    let namespaces: BTreeSet<&str> = named.iter().map(|one| one.namespace.as_str()).chain([home]).collect();
    for namespace in &namespaces {
        // The advice shows the usage.
        for query in ["describe", "top"] {
            let (cluster, scope) = (context.target.cluster.clone(), Scope::of(Some(namespace)));
            (context.may_read)(&Access { query: query.into(), cluster, scope })
                .map_err(PlanError::Invalid)?;
        }
    }
    let basis: Basis = match context.approved {
        Some(basis) => read_parameters(basis)?,
        None => Box::pin(choose(context, &named, &namespaces)).await?,
    };
    let asked: Vec<_> =
        basis.sizes.iter().map(|(workload, size)| plan_size(context, workload, size)).collect();
    let parts: Vec<Plan> = in_batches(asked).await?.into_iter().flatten().collect();
    if parts.is_empty() {
        return Err(PlanError::Nothing("the workloads already have the advised sizes".into()));
    }
    let summary = match basis.sizes.as_slice() {
        [(only, _)] => format!("resize {} {}", only.kind, only.name),
        all if namespaces.len() == 1 => format!("resize {} workloads in namespace {home}", all.len()),
        all => format!("resize {} workloads in {} namespaces", all.len(), namespaces.len()),
    };
    let mut plan = combine(context, summary, parts);
    plan.blast.facts.extend(basis.facts.iter().cloned());
    plan.flow.basis = Some(json!(basis));
    Ok(plan)
}

async fn choose(
    context: PlanContext<'_>,
    named: &[NamedWorkload],
    namespaces: &BTreeSet<&str>,
) -> Result<Basis> {
    let mut stored = Vec::new();
    for namespace in namespaces {
        let Some(ledger) = context.ledger else { break };
        stored.extend(sizings(ledger, context.cluster.name(), Some(namespace)).await?);
    }
    let asked: Vec<_> =
        candidates(named, &stored)?.into_iter().map(|workload| read(context, workload)).collect();
    let settings = context.cluster.capacity();
    let (mut sizes, mut changes, mut unchanged, mut saving) = (Vec::new(), Vec::new(), Vec::new(), 0.0);
    let (mut chosen, owned): (Vec<_>, Vec<_>) = in_batches(asked)
        .await?
        .into_iter()
        .partition(|(_, has_operator)| !has_operator || !named.is_empty());
    unchanged
        .extend(owned.iter().map(|(sizing, _)| format!("{} (an operator owns it)", sizing.workload.name)));
    share_quotas(chosen.iter_mut().map(|(sizing, _)| sizing));
    for (sizing, _) in chosen {
        let name = &sizing.workload.name;
        match &sizing.advice {
            Err(why) => unchanged.push(format!("{name} ({why})")),
            Ok(advice) if advice.words().is_empty() => unchanged.push(match advice.limited_by() {
                Some(constraints) => format!("{name} (limited by {constraints})"),
                None => format!("{name} (the size is right)"),
            }),
            Ok(advice) => {
                let (now, then) = sizing.costs(&settings.prices);
                saving += now - then;
                changes.push(format!("{name}: {}", advice.words().join(", ")));
                sizes.push((sizing.workload.clone(), advice.new_size()));
            }
        }
    }
    let unchanged = fact("Unchanged", &unchanged);
    if sizes.is_empty() {
        let why = unchanged.map(|(_, list)| format!(": {list}")).unwrap_or_default();
        return Err(PlanError::Nothing(format!("no workload has advice on its size{why}")));
    }
    let label = if saving < 0.0 { "Extra cost" } else { "Saving" };
    let money = (label.to_string(), format!("about {} per month", settings.prices.words(f64::abs(saving))));
    let facts = [fact("Sizes", &changes), unchanged, Some(money)];
    Ok(Basis { sizes, facts: facts.into_iter().flatten().collect() })
}

/// Returns the named workloads, or else all running ones with advice.
fn candidates(named: &[NamedWorkload], stored: &[Sizing]) -> Result<BTreeSet<ObjectRef>> {
    let mut found = BTreeSet::new();
    for one in named {
        let mut same =
            stored.iter().map(|sizing| sizing.workload.clone()).filter(|workload| one.is(workload));
        let workload = match (one.kind.and_then(|kind| Kind::of_workload("", kind)), same.next(), same.next())
        {
            (Some(kind), ..) => {
                ObjectRef::new(kind.api_version(), kind.name(), Some(&one.namespace), &one.name)
            }
            (None, Some(only), None) => only,
            (None, None, _) => return Err(one.not_found()),
            (None, Some(_), Some(_)) => {
                let why = format!(
                    "several workloads have the name {0}; write the kind, as in deploy/{0}",
                    one.name
                );
                return Err(PlanError::Invalid(why));
            }
        };
        found.insert(workload);
    }
    if named.is_empty() {
        let has_advice = |sizing: &&Sizing| {
            sizing.pods() > 0.0 && sizing.advice.as_ref().is_ok_and(|advice| !advice.words().is_empty())
        };
        found.extend(stored.iter().filter(has_advice).map(|sizing| sizing.workload.clone()));
    }
    if found.len() > MAX_WORKLOADS {
        let why =
            format!("{} workloads have advice; name up to {MAX_WORKLOADS} of them with --only", found.len());
        return Err(PlanError::Invalid(why));
    }
    Ok(found)
}

/// Returns the advice that `rightsize` gives, and whether an operator owns the workload.
async fn read(context: PlanContext<'_>, workload: ObjectRef) -> Result<(Sizing, bool)> {
    let workload = context.cluster.workload(&workload).await?;
    let source = LoadSource { cluster: context.cluster, ledger: context.ledger };
    Ok((Box::pin(source.sizing(&workload, context.at)).await?, workload.controller().is_some()))
}
