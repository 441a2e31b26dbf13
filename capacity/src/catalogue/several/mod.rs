//! `prepare` and `resize` change several workloads in one request. Each workload is planned as a
//! part, and the parts become one plan.

mod members;
mod more_nodes;
mod new_size;
mod prepare;
mod raise;
mod resize;
mod selection;

pub use new_size::NewSize;
pub(super) use prepare::Prepare;
pub(super) use resize::Resize;
pub use selection::MAX_WORKLOADS;

use actions::catalogue::effect::{CONCURRENT_CALLS, Diff, add_missing, label};
use actions::catalogue::prelude::*;
use cluster::gitops::{self, PauseError};
use futures::future::try_join_all;
use model::{Danger, Flow, Target, UndoWhen, kinds};
use std::time::Duration;

const NAMESPACE: Targets =
    Targets { kinds: kinds![Namespace].names, refusal: "is not a namespace", many: false };
/// Planning makes a dry run for each workload.
const PLANNING_TIME: Duration = Duration::from_secs(30);
/// A card names at most this many workloads in one field.
const MAX_LISTED: usize = 12;

/// Awaits the futures, a few at a time, and keeps their order.
async fn in_batches<T, F: Future<Output = Result<T>>>(all: Vec<F>) -> Result<Vec<T>> {
    let (mut waiting, mut done) = (all.into_iter(), Vec::new());
    while waiting.len() > 0 {
        let batch: Vec<F> = waiting.by_ref().take(CONCURRENT_CALLS).collect();
        done.extend(try_join_all(batch).await?);
    }
    Ok(done)
}

/// Returns a plan that makes the changes of all parts, and undoes them if one fails. The policy
/// decides about each object.
fn combine(context: PlanContext<'_>, summary: String, parts: Vec<Plan>) -> Plan {
    let flow = Flow { undo: UndoWhen::AfterFailure, policy_per_object: true, ..Flow::default() };
    let mut all = Plan { flow, prior: json!({}), ..context.blank_plan(summary) };
    for part in parts {
        let changed = part.steps.iter().find_map(Step::object);
        let name = changed.map(|object| label(object, Some(&context.target.name))).unwrap_or_default();
        all = Diff { text: part.diff, effects: part.effects }.titled(&name).added_to(all);
        all.steps.extend(part.steps);
        all.undo = [part.undo, all.undo].concat();
        all.prior[&name] = part.prior;
        all.risk = all.risk.max(part.risk);
        all.verify.conditions.extend(part.verify.conditions);
        all.verify.within_s = all.verify.within_s.max(part.verify.within_s);
        add_impact(&mut all.blast, part.blast, &name);
    }
    all
}

fn add_impact(all: &mut BlastRadius, part: BlastRadius, name: &str) {
    all.add_pods(part.change, part.pods, part.total_pods);
    add_missing(&mut all.budgets, part.budgets);
    all.notes.extend(
        part.notes
            .into_iter()
            .map(|note| if note.to_string().starts_with(name) { note } else { note.about(name) }),
    );
    let within = |danger| Danger::In { workload: name.into(), danger: Box::new(danger) };
    all.serious_warnings.extend(part.serious_warnings.into_iter().map(within));
    all.approval_reason = all.approval_reason.take().or(part.approval_reason.map(within));
    all.data_loss = all.data_loss.take().or(part.data_loss.map(within));
    all.is_irreversible |= part.is_irreversible;
    all.was_failing |= part.was_failing;
    all.with_new_template.extend(part.with_new_template);
}

/// Like [`combine`], for a change that Petrel gives back after `lasts_s` seconds. The plan pauses
/// each GitOps tool that would revert a part.
async fn combine_temporarily(
    context: PlanContext<'_>,
    summary: String,
    parts: Vec<Plan>,
    lasts_s: u32,
) -> Result<Plan> {
    let asked: Vec<_> = parts.iter().map(|part| pause_for(context, part)).collect();
    let pauses = in_batches(asked).await?;
    let limit = json!({"for_s": lasts_s});
    let combined = combine(context, summary, parts);
    let mut plan = apply_time_limit(PlanContext { parameters: &limit, ..context }, combined).await?;
    for pause in pauses.into_iter().flatten() {
        if let Step::Suspend { owner, .. } = &pause
            && !plan.steps.contains(&pause)
        {
            plan.blast.notes.push(Note::SyncPaused { owner: owner.clone(), is_elsewhere: false });
            plan.steps.insert(0, pause.clone());
            plan.undo.push(pause);
        }
    }
    // Nobody wants the size for a sale in Git.
    plan.blast.in_manifests = false;
    Ok(plan)
}

async fn pause_for(context: PlanContext<'_>, part: &Plan) -> Result<Option<Step>> {
    gitops::to_pause(context.cluster, part, context.request).await.map_err(|error| match error {
        PauseError::Impossible(why) => PlanError::Invalid(format!("cannot {}: {why}", part.summary)),
        PauseError::Unavailable(why) => PlanError::Unavailable(why),
    })
}

fn target_of(context: &PlanContext<'_>, object: &ObjectRef) -> Target {
    Target::new(&context.target.cluster, object.namespace.as_deref(), &object.kind, &object.name)
}

/// Returns a fact that lists some workloads, or `None` if there are none.
fn fact(label: &str, items: &[String]) -> Option<(String, String)> {
    let (shown, rest) = items.split_at(items.len().min(MAX_LISTED));
    let more = if rest.is_empty() { String::new() } else { format!("; and {} more", rest.len()) };
    (!items.is_empty()).then(|| (label.into(), format!("{}{more}", shown.join("; "))))
}
