//! `restart` is a rolling restart, like `kubectl rollout restart`.

use crate::catalogue::prelude::*;
use cluster::objects::RESTARTED_AT;
use cluster::views::ROLLOUT_RESTARTED;
use model::{Danger, Kind, WORKLOADS};

pub struct Restart;

const DEFINITION: Definition = Definition {
    name: action_name::RESTART,
    about: "Restart all pods of a workload, a few at a time",
    targets: Targets { kinds: WORKLOADS.names, refusal: "cannot be restarted", many: false },
    parameters: &[],
    example: "restart deploy/checkout -n shop -c prod-eu --why \"stale connections\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

impl Action for Restart {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    subject.ensure_not_paused("restart")?;
    if subject.workload.kind == Kind::Rollout {
        return Box::pin(plan_for_rollout(context, &subject)).await;
    } else if subject.updates_on_delete() {
        return Err(PlanError::Invalid(format!(
            "{} has the update strategy OnDelete, so a restart replaces no pods; use delete-pod on each",
            subject.kind_and_name()
        )));
    }
    // Include milliseconds: a restart must also work twice within the same second.
    let at = context.at.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
    if subject.workload.pod_metadata.annotations.as_ref().and_then(|all| all.get(RESTARTED_AT)) == Some(&at) {
        return Err(PlanError::Nothing("the workload already has this restart".into()));
    }
    let annotations = json!({RESTARTED_AT: at});
    let change = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    let mut draft = Draft::rollout(&subject, PatchKind::Merge, change).await?;
    if !draft.effect(&subject).changes("/spec/template") {
        return Err(PlanError::Invalid("an admission webhook or policy discards the restart".into()));
    }
    if draft.blast.pods == 0 && draft.blast.total_pods > 0 {
        let why = format!("the rolling update partition of {} excludes all pods", subject.kind_and_name());
        return Err(PlanError::Invalid(why));
    }
    draft.summary = format!("restart {} ({})", subject.kind_and_name(), pods(draft.blast.pods));
    draft.plan(context, &subject)
}

/// A new template would have to pass all steps of a release. With `restartAt`, Argo Rollouts evicts
/// the older pods instead, as `kubectl argo rollouts restart` does. The runner replaces the time
/// by that of the run.
async fn plan_for_rollout(context: PlanContext<'_>, subject: &LiveTarget) -> Result<Plan> {
    let at = context.at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let draft = Draft::new(subject, PatchKind::Merge, json!({"spec": {"restartAt": at}})).await?;
    let (name, (mut blast, running)) = (subject.kind_and_name(), subject.blast().await?);
    // Evictions respect budgets.
    blast.notes.clear();
    if blast.pods == 1 {
        blast.add_serious_warning(Danger::OnlyPodRestarts { workload: name.clone() });
    }
    if running.iter().any(|pod| !pod.is_terminating() && !pod.is_ready()) {
        blast.notes.push(Note::RolloutWaitsForPods);
    }
    let object = || subject.reference.clone();
    let draft = Draft {
        summary: format!("restart {name} ({})", pods(blast.pods)),
        conditions: vec![
            Condition::Field { object: object(), pointer: ROLLOUT_RESTARTED.into(), equals: at.into() },
            Condition::PodReplaced { object: object() },
            Condition::NotCrashLooping { object: object() },
        ],
        within_s: super::one_by_one_s(&subject.workload, blast.pods),
        blast,
        ..draft
    };
    draft.plan(context, subject)
}
