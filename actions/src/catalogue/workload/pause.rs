//! `pause` stops the rollouts of a Deployment or Rollout, and `resume` continues them.

use crate::catalogue::pod_impact;
use crate::catalogue::prelude::*;
use crate::catalogue::room::quota;
use cluster::ClusterError;
use cluster::objects::canonical;
use cluster::readiness::Readiness;
use futures::future::try_join;
use model::kinds;

pub struct Pause;
pub struct Resume;

const PAUSE: Definition = Definition {
    name: action_name::PAUSE,
    about: "Hold back rollouts of a workload until it is resumed",
    targets: Targets { kinds: kinds![Deployment, Rollout].names, refusal: "cannot be paused", many: false },
    parameters: &[TEMPORARY],
    example: "pause deploy/checkout -n shop -c prod-eu --why \"investigating 502s\"",
    risk: Risk::Low,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, ARGO_ROLLOUTS]),
        (&[List], &[PODS, REPLICA_SETS, DISRUPTION_BUDGETS]),
    ],
};

const RESUME: Definition = Definition {
    name: action_name::RESUME,
    about: "Continue the rollouts of a paused workload",
    targets: Targets {
        kinds: kinds![Deployment, Rollout].names,
        refusal: "cannot be paused or resumed",
        many: false,
    },
    parameters: &[],
    example: "resume deploy/checkout -n shop -c prod-eu --why \"fixed\"",
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, ARGO_ROLLOUTS]),
        (&[List], &[PODS, REPLICA_SETS, DISRUPTION_BUDGETS, QUOTAS, LIMIT_RANGES]),
    ],
    ..PAUSE
};

impl Action for Pause {
    fn definition(&self) -> &'static Definition {
        &PAUSE
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan_pause(context)))
    }
}

impl Action for Resume {
    fn definition(&self) -> &'static Definition {
        &RESUME
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan_resume(context)))
    }
}

/// Returns a patch for `spec.paused`.
/// `null` resumes rollouts, because the API server does not store `paused: false`.
fn paused(value: Value) -> Value {
    json!({"spec": {"paused": value}})
}

fn field(subject: &LiveTarget, equals: Value) -> Condition {
    Condition::Field { object: subject.reference.clone(), pointer: "/spec/paused".into(), equals }
}

async fn plan_pause(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    if subject.is_paused() {
        return Err(PlanError::Nothing(format!("{} is already paused", subject.kind_and_name())));
    }
    let mut draft = Draft::new(&subject, PatchKind::Merge, paused(true.into())).await?;
    draft.blast.total_pods = subject.workload.status.replicas;
    if subject.workload.has_old_pods() || subject.workload.readiness() != Readiness::Current {
        draft.blast.notes.push(Note::StopsRollout);
    }
    draft.summary = format!("pause rollouts of {}", subject.kind_and_name());
    draft.conditions = vec![field(&subject, true.into())];
    apply_time_limit(context, draft.plan(context, &subject)?).await
}

async fn plan_resume(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    if !subject.is_paused() && subject.workload.argo.is_held {
        let (title, name) = (subject.kind_and_name(), &subject.reference.name);
        return Err(PlanError::Invalid(format!(
            "{title} waits at a step of its release; continue with `canary next {name}` or `canary promote {name}`"
        )));
    } else if !subject.is_paused() {
        return Err(PlanError::Nothing(format!("{} is not paused", subject.kind_and_name())));
    }
    let draft = Draft::new(&subject, PatchKind::Merge, paused(Value::Null)).await?;
    let waiting = pods_of_other_templates(&subject);
    let ((mut blast, all_pods), waiting) = try_join(subject.blast(), waiting).await?;
    if waiting == 0 {
        (blast.pods, blast.budgets, blast.notes) = (0, Vec::new(), Vec::new());
    } else {
        blast.pods = waiting.min(blast.total_pods);
        blast.notes.insert(0, Note::WaitingChanges { count: blast.pods });
        pod_impact::warn_of_rollout(&subject.workload, &mut blast);
        pod_impact::warn_of_lost_pods(&subject.workload, &all_pods, context.cluster.now(), &mut blast);
        quota::warn_of_surge(&subject.cluster, &subject.workload, &mut blast).await;
    }
    let draft = Draft {
        summary: format!("resume rollouts of {}", subject.kind_and_name()),
        risk: Some(if blast.pods == 0 { Risk::Low } else { Risk::Medium }),
        conditions: vec![
            field(&subject, Value::Null),
            Condition::RolloutComplete { object: subject.reference.clone() },
            Condition::NotCrashLooping { object: subject.reference.clone() },
        ],
        within_s: subject.rollout_within_s(blast.total_pods),
        blast,
        ..draft
    };
    draft.plan(context, &subject)
}

/// Counts pods that run an older template. A paused Deployment replaces them when it resumes.
async fn pods_of_other_templates(subject: &LiveTarget) -> Result<u32, ClusterError> {
    let current = canonical(subject.template());
    let revisions = subject.workload.revisions(&subject.cluster).await?;
    let others = revisions.iter().filter(|revision| revision.template != current);
    Ok(others.map(|revision| revision.pods).sum())
}
