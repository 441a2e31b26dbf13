//! Predicts what the deletion of a pod does to its workload. Does no I/O.

use cluster::readiness::is_below_partition;
use cluster::views::{Pod, Strategy, View, Workload};
use model::{BlastRadius, Danger, Note, ObjectRef};
use std::collections::BTreeSet;
use text::mask::is_image;

/// Limits the size of a plan. Verification waits for any further pods that are not ready.
const MAX_UNREADY_PODS: usize = 500;

/// The workload or other controller of a pod, before the deletion.
pub(super) struct PodOwner {
    pub reference: ObjectRef,
    /// `None` for a kind whose spec Petrel cannot interpret.
    pub workload: Option<Workload>,
    /// The pods that have not ended, without terminating pods that the controller will replace.
    pub pods: Vec<Pod>,
}

impl PodOwner {
    /// Returns the reasons why the deletion can cause an outage.
    pub fn outage_warnings(&self, pod: &Pod) -> Vec<Danger> {
        let (ObjectRef { kind, name, .. }, deleted) = (&self.reference, pod.name());
        let (workload, mut warnings) = (|| format!("{kind} {name}"), Vec::new());
        let all = self.replicas().max(self.pods.len());
        if pod.is_ready() && all > 1 && self.pods.iter().filter(|pod| pod.is_ready()).count() == 1 {
            warnings.push(Danger::LastReadyPod { workload: workload(), pod: deleted.into() });
        }
        if let Some(ordinal) = self.blocking_ordinal(pod) {
            warnings.push(Danger::BlockedOrdinal { workload: workload(), pod: format!("{name}-{ordinal}") });
        }
        let keeps_template = self.workload.as_ref().is_some_and(|set| is_below_partition(set, pod));
        let has_unready_newer = self.pods.iter().any(|other| !other.is_ready() && self.is_newer(other, pod));
        if pod.is_ready() && has_unready_newer && !keeps_template {
            warnings.push(Danger::UnreadyTemplate { workload: workload(), pod: deleted.into() });
        }
        warnings
    }

    /// Returns true if `other` has a newer template than `pod`. Always false for a Deployment,
    /// whose pods return with their own template.
    fn is_newer(&self, other: &Pod, pod: &Pod) -> bool {
        let newest = self.workload.as_ref().and_then(|set| set.status.update_revision.as_deref());
        let is_newest = newest.is_some() && newest == other.revision();
        other.revision() != pod.revision()
            && (is_newest || other.template_generation() > pod.template_generation())
    }

    /// Warns about the replacement, and records the other pods that are already not ready.
    pub fn add_notes(&self, pod: &Pod, blast: &mut BlastRadius) {
        let ObjectRef { kind, name, .. } = &self.reference;
        let unready: Vec<&Pod> = self.pods.iter().filter(|pod| !pod.is_ready()).collect();
        if unready.iter().any(|one| one.uid() != pod.uid()) {
            let (ready, all) = (self.pods.len() - unready.len(), self.pods.len());
            blast.notes.push(Note::OthersUnready {
                kind: kind.to_string(),
                name: name.to_string(),
                ready,
                all,
            });
            let uids = unready.iter().filter_map(|pod| pod.uid().map(String::from));
            blast.unready_pods = uids.take(MAX_UNREADY_PODS).collect();
        }
        if self.pods.len() < self.replicas() {
            blast.notes.push(Note::LacksPods { kind: kind.to_string(), name: name.to_string() });
        }
        let Some(workload) = &self.workload else { return };
        if workload.status.misscheduled > 0 {
            blast.notes.push(Note::Misscheduled { workload: format!("{kind} {name}") });
        }
        if workload.strategy == Strategy::OnDelete && (workload.status.updated as usize) < self.pods.len() {
            let images =
                workload.pod_spec.containers.iter().filter_map(|container| container.image.as_deref());
            let images = Vec::from_iter(images.filter(|image| is_image(image))).join(", ");
            blast.notes.push(Note::ChangedTemplate {
                kind: kind.to_string(),
                name: name.to_string(),
                images,
            });
        }
    }

    /// Returns 0 for kinds without replicas.
    fn replicas(&self) -> usize {
        self.workload.as_ref().and_then(|workload| workload.declared_replicas).unwrap_or(0) as usize
    }

    /// Returns the ordinal of an earlier pod of a StatefulSet that is missing or not ready. By
    /// default, the controller waits for that pod before it creates later ones.
    fn blocking_ordinal(&self, pod: &Pod) -> Option<i64> {
        let set = self.workload.as_ref().filter(|set| set.is_ordered)?;
        let ready: BTreeSet<i64> =
            self.pods.iter().filter(|pod| pod.is_ready()).filter_map(Pod::ordinal).collect();
        (set.first_ordinal.into()..pod.ordinal()?).find(|earlier| !ready.contains(earlier))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns a StatefulSet whose first pod has the revision `old`, and all others `new`.
    fn stateful_set(object: Value, ready: &[&str]) -> PodOwner {
        let pod = |(index, ready): (usize, &&str)| {
            let labels = json!({"controller-revision-hash": if index == 0 { "old" } else { "new" }});
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            Pod::from(
                &json!({"metadata": {"name": format!("db-{index}"), "labels": labels}, "status": status}),
            )
        };
        let reference = ObjectRef::new("apps/v1", "StatefulSet", Some("shop"), "db");
        let workload = Workload::at(&reference, &object);
        PodOwner { reference, workload, pods: ready.iter().enumerate().map(pod).collect() }
    }

    #[test]
    fn a_stateful_set_replaces_no_pod_after_an_unready_one() {
        let warnings = |policy: &str, deleted: usize| {
            let set =
                stateful_set(json!({"spec": {"podManagementPolicy": policy}}), &["True", "False", "True"]);
            set.outage_warnings(&set.pods[deleted])
        };
        let blocked = Danger::BlockedOrdinal { workload: "StatefulSet db".into(), pod: "db-1".into() };
        assert_eq!(warnings("OrderedReady", 2), [blocked]);
        assert!(warnings("OrderedReady", 0).is_empty() && warnings("OrderedReady", 1).is_empty());
        assert!(warnings("Parallel", 2).is_empty());
    }

    #[test]
    fn a_healthy_pod_may_return_with_the_template_of_a_stuck_rollout() {
        let warnings = |partition: u32, deleted: usize| {
            let spec = json!({"updateStrategy": {"rollingUpdate": {"partition": partition}}});
            let object = json!({"spec": spec, "status": {"updateRevision": "new"}});
            let set = stateful_set(object, &["True", "True", "False"]);
            set.outage_warnings(&set.pods[deleted])
        };
        assert!(matches!(warnings(0, 0)[0], Danger::UnreadyTemplate { .. }));
        assert!(warnings(0, 1).is_empty() && warnings(1, 0).is_empty());
    }

    #[test]
    fn the_plan_says_if_the_replacement_can_be_different_or_missing() {
        let template = json!({"spec": {"containers": [{"image": "db:17"}]}});
        for (object, expected) in [
            (json!({"spec": {"replicas": 3}}), "already lacks pods"),
            (json!({"status": {"numberMisscheduled": 1}}), "nothing replaces those pods"),
            (json!({"spec": {"updateStrategy": {"type": "OnDelete"}, "template": template}}), "with db:17"),
        ] {
            let owner = stateful_set(object, &["True", "True"]);
            let mut blast = BlastRadius::default();
            owner.add_notes(&owner.pods[0], &mut blast);
            assert!(
                matches!(&blast.notes[..], [note] if note.to_string().contains(expected)),
                "{:?}",
                blast.notes
            );
        }
    }
}
