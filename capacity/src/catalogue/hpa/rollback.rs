//! `hpa rollback` restores how a workload scaled before its standing plan, and so ends the plan.

use super::standing::{active_plan, find_scaler, marked_patch, scaling_in_words, way_back};
use crate::lasting::Lasting;
use actions::catalogue::effect::{Diff, scaled};
use actions::catalogue::prelude::*;
use actions::catalogue::room::growth;
use actions::catalogue::workload::bounds::ScalerChange;
use cluster::views::{Scaler, WithJson};
use model::PreviousScaling;

pub(super) async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let nothing = || PlanError::Nothing(format!("{} has no standing plan", subject.kind_and_name()));
    let scaler = find_scaler(&subject).await?.ok_or_else(nothing)?;
    let standing = active_plan(&context, &subject, &scaler).await?;
    let previous = way_back(&subject, &scaler, standing.as_ref()).ok_or_else(nothing)?;
    let now = subject.replicas();
    // A temporary change goes on. After its end, the plan gives back the rest.
    let lasting =
        Lasting::read(context.ledger, subject.cluster.name(), subject.reference.namespace.as_deref()).await?;
    let written = match previous {
        PreviousScaling::Autoscaler(setting) => {
            PreviousScaling::Autoscaler(lasting.keeping_layers(&scaler, setting))
        }
        PreviousScaling::Fixed(replicas) => {
            PreviousScaling::Fixed(replicas.max(lasting.held_replicas(&subject.reference)))
        }
    };
    let then = match written {
        PreviousScaling::Autoscaler(setting) => now.min(setting.max).max(setting.min),
        PreviousScaling::Fixed(replicas) => replicas,
    };
    // A workload that somebody has stopped stays stopped.
    let then = if now == 0 { 0 } else { then };
    let mut blast = scaled(now, then);
    let risk = growth::assess(&subject, &subject.pods().await?, then, &mut blast).await;
    let (title, name, words) = (scaler.title(), subject.kind_and_name(), scaling_in_words(&previous));
    match written {
        PreviousScaling::Autoscaler(setting) => {
            let patch = marked_patch(&scaler, &scaler.spec_with_forecast(&setting, None), None);
            let risk = if setting.max < scaler.range.max { risk.max(Risk::Medium) } else { risk };
            let summary = format!("end the standing plan of {name}, and restore {title} to {words}");
            ScalerChange { subject: &subject, scaler: &scaler, patch, summary, blast, risk }
                .plan(context)
                .await
        }
        PreviousScaling::Fixed(_) => {
            let summary = format!("end the standing plan of {name}: delete {title}, and return to {words}");
            let plan = with_replicas(context, &subject, then).await?;
            Ok(without_scaler(Plan { summary, blast, risk: risk.max(Risk::Medium), ..plan }, &scaler))
        }
    }
}

async fn with_replicas(context: PlanContext<'_>, subject: &LiveTarget, replicas: u32) -> Result<Plan> {
    if replicas == subject.replicas() {
        return Ok(subject.blank_plan(&context, String::new()));
    }
    let draft = Draft::new(subject, PatchKind::Merge, json!({"spec": {"replicas": replicas}})).await?;
    let object = subject.reference.clone();
    let conditions = vec![Condition::ReplicasWithin { object, min: replicas, max: replicas }];
    let within_s = subject.rollout_within_s(replicas);
    Draft { about_replicas: true, conditions, within_s, ..draft }.plan(context, subject)
}

/// Deletes the autoscaler first, so that it cannot overrule the replicas.
fn without_scaler(mut plan: Plan, scaler: &WithJson<Scaler>) -> Plan {
    let object = scaler.reference();
    let key_fields = json!({"kind": object.kind, "name": object.name, "spec": scaler.spec()});
    plan.steps.insert(0, Step::Delete { object: object.clone(), grace_period_seconds: None });
    plan.verify.conditions.insert(0, Condition::Gone { object: object.clone() });
    Diff::of_deletion(&object, &key_fields).added_to(plan)
}
