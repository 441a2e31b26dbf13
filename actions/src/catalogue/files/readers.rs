//! Adds the restarts of the workloads that read a ConfigMap to the plan that changes it.

use crate::catalogue::effect::{Diff, Effect, Impact};
use crate::catalogue::{draft::unblock, prelude::*};
use cluster::objects::RESTARTED_AT;
use cluster::views::Workload;
use jiff::Timestamp;
use model::Flow;

/// Prepares the plan of a ConfigMap for restarts.
pub(super) fn for_readers(plan: Plan) -> Plan {
    let flow = Flow { policy_per_object: true, restarts_readers: true, ..plan.flow };
    // The plan also depends on workloads, so the runner must always plan again (G3).
    Plan { flow, resource_version: String::new(), ..plan }
}

/// Adds the restarts of workloads at once, the check of their rollouts, and the restarts for undo.
/// Each workload comes with its object.
pub(super) async fn with_restarts(
    mut plan: Plan,
    batch: &[(Workload, Value)],
    at: Timestamp,
    impact: &mut Impact<'_>,
) -> Result<Plan> {
    let at = at.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
    let (mut rollouts, mut within_s, mut names) = (Vec::new(), 0, Vec::new());
    for (workload, before) in batch {
        let object = &workload.reference();
        let restart = |at: Option<&str>| Step::Patch {
            object: object.clone(),
            kind: PatchKind::Merge,
            body: json!({"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: at}}}}}),
        };
        let mut effect = Effect { object: object.clone(), after: before.clone(), before: before.clone() };
        effect.after["spec"]["template"]["metadata"]["annotations"][RESTARTED_AT] = at.as_str().into();
        let rollout = impact.add_pods(&effect).await?;
        let last = workload.pod_metadata.annotations.as_ref().and_then(|all| all.get(RESTARTED_AT));
        plan.steps.push(restart(Some(at.as_str())));
        plan.undo.push(restart(last.map(String::as_str)));
        plan.steps.extend(unblock(&rollout.conditions));
        rollouts.extend(rollout.conditions);
        within_s = within_s.max(rollout.within_s);
        names.push(format!("{} ({})", effect.name(), pods(impact.pods_of(object))));
    }
    impact.risk = Risk::High;
    // Restart no further workload if somebody changes the values again.
    let conditions = [rollouts, plan.verify.conditions.clone()].concat();
    plan.steps.push(Step::Wait { conditions, within_s });
    plan.verify.within_s = plan.verify.within_s.max(within_s);
    Ok(Diff::heading(&format!("then restart {}", names.join(", "))).added_to(plan))
}
