//! Plans more pods for one workload: higher bounds of its autoscaler, or more replicas.

use super::members::{Member, Scaling};
use super::target_of;
use actions::catalogue::effect;
use actions::catalogue::prelude::*;
use actions::catalogue::workload::bounds::range_in_words;
use cluster::views::{ReplicaRange, Replicas, Scaler, requests};
use model::LoadSummary;
use serde::Serialize;

/// The least that a workload gets. Without an autoscaler, `min` is its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Raise {
    pub min: u32,
    pub max: u32,
}

/// The autoscaler may add this much to the expected pods, in case the load is higher.
const HEADROOM: f64 = 1.5;
/// A standing plan can have a higher target, which leaves too little reserve for a guessed load.
const HIGHEST_TARGET: u32 = 80;

impl Raise {
    /// Returns the pods for `factor` times the load of the usual busy hours.
    pub fn for_load(member: &Member, usual: Option<&LoadSummary>, factor: f64) -> Raise {
        let busy_pods = match (&member.scaling, usual.filter(|usual| usual.hours > 0)) {
            (Scaling::By(scaler), Some(usual)) => busy_pods(member, scaler.range, usual),
            _ => f64::from(member.workload.replicas()),
        };
        // Without the small amount, 10 × 1.1 would need 12 pods.
        let min = (busy_pods * factor - 1e-9).ceil();
        Raise { min: min as u32, max: (min * HEADROOM).ceil() as u32 }
    }

    /// A standing plan moves the minimum between `lowest` and more. Only a request that changes the
    /// minimum keeps the plan from lowering it, so the result exceeds the `present` one.
    pub fn over_standing_plan(self, lowest: u32, present: u32) -> Raise {
        let min = if self.min > lowest { self.min.max(present.saturating_add(1)) } else { self.min };
        Raise { min, max: self.max.max(min) }
    }
}

/// Returns the pods that an autoscaler wants in its busy hours.
fn busy_pods(member: &Member, range: ReplicaRange, usual: &LoadSummary) -> f64 {
    let cores = requests(&member.pod).get("cpu").map_or(0.0, |millis| *millis as f64 / 1000.0);
    match member.cpu_target {
        Some(target) if cores > 0.0 => {
            usual.busy_cores / (cores * f64::from(target.min(HIGHEST_TARGET)) / 100.0)
        }
        // Other metrics are taken to rise and fall with the CPU usage.
        _ => {
            let rise = if usual.mean.cores > 0.0 { usual.busy_cores / usual.mean.cores } else { 1.0 };
            (usual.pods * rise).min(f64::from(range.max)).max(usual.pods)
        }
    }
}

/// Returns `None` if the workload already has as much.
///
/// The plan checks only that the values are set. If it waited for the pods, one workload that cannot
/// start them all would make Petrel give back the pods of all the others.
pub async fn raise(context: PlanContext<'_>, member: &Member, wanted: Raise) -> Result<Option<Plan>> {
    match retry_on_conflict(move || plan(context, member, wanted)).await {
        Err(PlanError::Nothing(_)) => Ok(None),
        planned => planned.map(Some),
    }
}

async fn plan(context: PlanContext<'_>, member: &Member, wanted: Raise) -> Result<Plan> {
    let (workload, reference) = (member.workload.reference(), member.replica_holder());
    let object = context.cluster.get(&reference).await?;
    let subject = LiveTarget::new(context.cluster, reference, object, target_of(&context, &workload));
    let (patch, what) = match member.scaling {
        Scaling::By(_) => {
            let scaler = Scaler::read(&subject.object).map_err(|why| PlanError::Invalid(why.to_string()))?;
            let range =
                ReplicaRange { max: scaler.range.max.max(wanted.max), ..scaler.range }.at_least(wanted.min);
            (scaler.range_patch(range), range_in_words(range))
        }
        Scaling::Fixed | Scaling::Ambiguous => {
            let replicas = subject.replicas().max(wanted.min);
            (Replicas::patch(replicas), range_in_words(ReplicaRange { min: replicas, max: replicas }))
        }
    };
    let is_set = |(field, value): (&String, &Value)| Condition::Field {
        object: subject.reference.clone(),
        pointer: format!("/spec/{field}"),
        equals: value.clone(),
    };
    let conditions = patch["spec"].as_object().into_iter().flatten().map(is_set).collect();
    let now = member.workload.replicas();
    let draft = Draft {
        summary: format!("give {} {what}", workload.name),
        about_replicas: true,
        blast: effect::scaled(now, now.max(wanted.min)),
        conditions,
        ..Draft::new(&subject, PatchKind::Merge, patch).await?
    };
    draft.plan(context, &subject)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::{Workload, typed};
    use model::Resources;

    #[test]
    fn a_minimum_that_a_standing_plan_has_raised_for_now_is_not_enough() {
        let min = |lowest, present| Raise { min: 6, max: 9 }.over_standing_plan(lowest, present).min;
        assert_eq!([min(2, 3), min(2, 6), min(2, 10), min(6, 10)], [6, 7, 11, 6]);
    }

    #[test]
    fn the_pods_follow_from_the_busy_hours_or_else_from_the_replicas() {
        let hpa = json!({"kind": "HorizontalPodAutoscaler", "spec": {"minReplicas": 2, "maxReplicas": 10}});
        let member = |is_scaled: bool, cpu_target: Option<u32>| Member {
            workload: Workload::read(&json!({"kind": "Deployment", "spec": {"replicas": 10}})).unwrap(),
            scaling: if is_scaled {
                Scaling::By(Box::new(Scaler::read(&hpa).unwrap()))
            } else {
                Scaling::Fixed
            },
            pod: typed(&json!({"containers": [{"resources": {"requests": {"cpu": "500m"}}}]})),
            cpu_target,
        };
        let usual = |busy_cores: f64| {
            let mean = Resources { cores: 1.0, bytes: 0.0 };
            Some(LoadSummary { hours: 100, pods: 3.0, mean, busy_cores, ..LoadSummary::default() })
        };
        for (case, member, usual, factor, (min, max)) in [
            ("fixed replicas", member(false, None), usual(2.0), 3.0, (30, 45)),
            ("a small factor", member(false, None), None, 1.1, (11, 17)),
            ("no history", member(true, Some(50)), Some(LoadSummary::default()), 2.0, (20, 30)),
            ("by CPU", member(true, Some(50)), usual(2.0), 3.0, (24, 36)),
            ("a high target", member(true, Some(95)), usual(2.0), 3.0, (15, 23)),
            ("other metrics", member(true, None), usual(2.0), 3.0, (18, 27)),
            ("other metrics at the maximum", member(true, None), usual(9.0), 3.0, (30, 45)),
        ] {
            assert_eq!(Raise::for_load(&member, usual.as_ref(), factor), Raise { min, max }, "{case}");
        }
    }
}
