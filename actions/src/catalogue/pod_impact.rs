//! Finds out how a change of a workload's spec affects its pods.

use super::effect::Effect;
pub(crate) use cluster::objects::starts_rollout;
use cluster::objects::{fits_fewer_nodes, moves_ordinals};
use cluster::views::{Pod, Replicas, Share, Strategy, View, Workload, short_lived_volumes, with_template_of};
use cluster::{Cluster, ClusterError};
use jiff::Timestamp;
use model::{BlastRadius, Condition, Danger, Kind, Note, ObjectRef};
use serde_json::Value;

/// Returns the effect on the Rollout that takes its template from a changed Deployment. Such a
/// Deployment has no replicas of its own.
pub(crate) async fn effect_on_rollout(
    cluster: &Cluster,
    effect: &Effect,
) -> Result<Option<Effect>, ClusterError> {
    let Effect { object, before, after } = effect;
    let has_no_pods = [before, after].map(Replicas::of) == [Replicas::Count(0); 2];
    if object.kind != Kind::Deployment || !has_no_pods || !effect.changes("/spec/template") {
        return Ok(None);
    }
    Ok(cluster.rollout_of(object).await?.map(|rollout| {
        let [before, after] = [before, after].map(|holder| with_template_of(rollout.json.clone(), holder));
        Effect::new(&rollout.reference(), &before, &after)
    }))
}

/// Warns of the outage and the lost data when a rollout replaces the pods of a workload.
pub(crate) fn warn_of_rollout(workload: &Workload, blast: &mut BlastRadius) {
    let name = format!("{} {}", workload.kind.name(), workload.name());
    let (replicas, is_stateful) = (workload.replicas(), workload.kind == Kind::StatefulSet);
    let stops_all = match workload.strategy {
        Strategy::Rolling { max_surge, max_unavailable, .. } if workload.kind.has_replica_sets() => {
            // Without a surge, the controller stops one pod even if `maxUnavailable` rounds to 0.
            replicas == 1 && max_surge.is_some_and(|surge| surge.of(1) == 0)
                || max_unavailable == Some(Share::Percent(100))
                || matches!(max_unavailable, Some(Share::Pods(count)) if count >= replicas.max(1))
        }
        // Other kinds round a percentage up. A single pod always stops, so it needs no warning.
        Strategy::Rolling { max_unavailable: Some(share), .. } => {
            replicas > 1 && share.of(replicas) >= replicas
        }
        _ => false,
    };
    if workload.status.misscheduled > 0 {
        blast.notes.push(Note::Misscheduled { workload: name.to_string() });
    }
    if workload.strategy == Strategy::Recreate {
        blast.add_serious_warning(Danger::Recreate { workload: name.clone() });
    } else if stops_all {
        blast.add_serious_warning(Danger::AllUnavailable { workload: name.clone() });
    } else if is_stateful && replicas == 1 {
        blast.add_serious_warning(Danger::OnlyPodRestarts { workload: name.clone() });
    }
    // Warn about lost data in short-lived volumes only for StatefulSets. Most Deployments keep
    // only scratch files there.
    for kind in short_lived_volumes(&workload.pod_spec).iter().filter(|_| is_stateful) {
        blast.add_serious_warning(Danger::ShortLivedVolumes {
            workload: name.clone(),
            kind: kind.to_string(),
        });
    }
}

/// Warns if a rollout would wait for a pod whose node is down. With the strategy `Recreate`, that
/// is an outage, so a person must approve it.
pub fn warn_of_lost_pods(workload: &Workload, pods: &[Pod], now: Timestamp, blast: &mut BlastRadius) {
    let Some(lost) = pods.iter().find(|pod| pod.is_lost(now)) else { return };
    let (kind, name) = (workload.kind.name(), workload.name());

    if workload.strategy == Strategy::Recreate {
        let warning = Danger::WaitsForLostPod { workload: format!("{kind} {name}"), pod: lost.name().into() };
        if pods.iter().any(|pod| pod.has_condition("Ready")) {
            blast.approval_reason.get_or_insert_with(|| warning.clone());
        }
        blast.add_serious_warning(warning);
    } else if workload.kind == Kind::StatefulSet {
        blast.notes.push(Note::MayStopAtLostPod {
            pod: lost.name().to_string(),
            kind: kind.to_string(),
            name: name.to_string(),
        });
    }
}

/// Returns the condition for a StatefulSet that removes pods. Its rollout counts as complete even
/// while these pods exist.
pub(crate) fn surplus_condition(workload: &ObjectRef, before: &Value, after: &Value) -> Option<Condition> {
    let [old, new] = [before, after].map(|set| Replicas::of(set).or_default());
    let removes_pods = !before.is_null() && new < old || displacement(workload, before, after).is_some();
    (workload.kind == Kind::StatefulSet && removes_pods)
        .then(|| Condition::NoSurplusPods { object: workload.clone() })
}

/// Returns a warning if a change can remove pods at once, even in a paused or partitioned rollout.
pub(crate) fn displacement(workload: &ObjectRef, before: &Value, after: &Value) -> Option<Danger> {
    let ObjectRef { kind, name, .. } = workload;
    match Kind::named(kind) {
        _ if before.is_null() => None,
        Some(Kind::StatefulSet) if moves_ordinals(before, after) => {
            Some(Danger::OtherOrdinals { workload: format!("{kind} {name}") })
        }
        Some(Kind::DaemonSet) if fits_fewer_nodes(before, after) => {
            Some(Danger::OtherPlacement { workload: format!("{kind} {name}") })
        }
        _ => None,
    }
}

/// Returns true if this kind of workload replaces a deleted pod only after that pod is gone.
pub fn waits_for_deletion(kind: &str) -> bool {
    Kind::of_workload("", kind).is_some_and(Kind::waits_for_each_pod)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn another_strategy_starts_a_rollout_only_if_the_last_one_is_unfinished() {
        let workload = |most: &str, updated: u32| {
            json!({"kind": "Deployment", "spec": {"strategy": {"rollingUpdate": {"maxUnavailable": most}}},
                "status": {"replicas": 6, "updatedReplicas": updated}})
        };
        assert!(starts_rollout(&workload("0%", 1), &workload("100%", 1)));
        assert!(!starts_rollout(&workload("0%", 6), &workload("100%", 6)));
    }

    #[test]
    fn a_rollout_warns_of_pods_that_stop_without_a_replacement() {
        let blast = |kind: &str, object: Value| {
            let mut blast = BlastRadius::default();
            warn_of_rollout(&Workload::of(Kind::of_workload("", kind).unwrap(), &object), &mut blast);
            blast
        };
        let alone = |surge: Value| json!({"spec": {"replicas": 1, "strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": "25%"}}}});
        assert_eq!(blast("Deployment", alone(0.into())).serious_warnings.len(), 1);
        assert_eq!(blast("Deployment", alone("25%".into())).serious_warnings.len(), 0);
        let tainted = blast("DaemonSet", json!({"status": {"numberMisscheduled": 1}}));
        assert!(tainted.notes[0].to_string().contains("nothing replaces those pods"));
    }

    #[test]
    fn a_daemon_set_rounds_its_unavailable_pods_up() {
        for (most, warnings) in [(json!("80%"), 1), (json!("50%"), 0), (json!(3), 1), (json!(1), 0)] {
            let set = json!({"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": most}}},
                "status": {"desiredNumberScheduled": 3}});
            let mut blast = BlastRadius::default();
            warn_of_rollout(&Workload::of(Kind::DaemonSet, &set), &mut blast);
            assert_eq!(blast.serious_warnings.len(), warnings, "{most}");
        }
    }

    #[test]
    fn other_ordinals_or_fewer_nodes_displace_pods() {
        let pod = |spec: Value| json!({"spec": {"template": {"spec": spec}}});
        for (kind, after, expected) in [
            ("StatefulSet", json!({"spec": {"ordinals": {"start": 10}}}), true),
            ("DaemonSet", pod(json!({"tolerations": [{}], "affinity": {}})), false),
            ("DaemonSet", pod(json!({"nodeSelector": {"pool": "none"}})), true),
        ] {
            let workload = ObjectRef::new("apps/v1", kind, Some("shop"), "a");
            assert_eq!(displacement(&workload, &json!({"spec": {}}), &after).is_some(), expected, "{after}");
        }
    }
}
