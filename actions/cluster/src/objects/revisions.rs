//! Reads the earlier pod templates of a workload.
//! Kubernetes stores them as ReplicaSets, or as ControllerRevisions for other workloads.

use super::notation::rewrite_quantities;
use crate::views::{Listing, ROLLOUT_HASH_LABEL, View, WithJson, Workload, apps::ControllerRevision};
use crate::{Cluster, ClusterError};
use jiff::Timestamp;
use model::Kind;
use serde_json::Value;

/// A label that the Deployment controller adds to pods, but not to the template of the Deployment.
pub(super) const HASH_LABEL: &str = "pod-template-hash";

#[derive(Clone)]
pub struct PodRevision {
    /// The name of the ReplicaSet or the ControllerRevision.
    pub name: String,
    pub number: u64,
    /// The earlier numbers of this revision, oldest first. A revision gets a new number when its
    /// workload returns to it. Kubernetes records the earlier numbers only in ReplicaSets.
    pub earlier: Vec<u64>,
    pub template: Value,
    /// The annotation `kubernetes.io/change-cause`, or an empty text.
    pub cause: String,
    /// How many pods run this revision now. Always 0 for a ControllerRevision.
    pub pods: u32,
    pub created_at: Timestamp,
}

impl PodRevision {
    fn of(stored: &impl View, number: u64, template: &Value) -> PodRevision {
        PodRevision {
            name: stored.name().into(),
            number,
            earlier: Vec::new(),
            template: canonical(template),
            cause: stored.annotation("kubernetes.io/change-cause").unwrap_or_default().into(),
            pods: 0,
            created_at: stored.created_at().unwrap_or_default(),
        }
    }

    /// Returns all numbers that the revision has had, oldest first.
    pub fn numbers(&self) -> impl Iterator<Item = u64> {
        self.earlier.iter().copied().chain([self.number])
    }

    /// Returns the first number that Kubernetes gave this revision.
    pub fn first(&self) -> u64 {
        self.earlier.first().copied().unwrap_or(self.number)
    }

    /// Returns a key that sorts revisions by their creation, also within one second.
    pub fn age(&self) -> (Timestamp, u64) {
        (self.created_at, self.first())
    }
}

/// Returns the current revision number of a Deployment, a Rollout or a ReplicaSet.
pub fn revision_number(object: &Value) -> Option<u64> {
    let number = |key: &str| object["metadata"]["annotations"][key].as_str()?.parse().ok();
    number("deployment.kubernetes.io/revision").or_else(|| number("rollout.argoproj.io/revision"))
}

impl Workload {
    /// Returns the revisions, oldest first.
    pub async fn revisions(&self, cluster: &Cluster) -> Result<Vec<PodRevision>, ClusterError> {
        let labels = self.selector.clone().unwrap_or_default().to_string();
        // Read all revisions. The list is sorted by name, so a part of it can lack the newest ones.
        let listing = Listing { labels: Some(&labels), ..Listing::of(self.namespace()) };
        let mut revisions = Vec::new();
        if self.kind.has_replica_sets() {
            let is_rollout = self.kind == Kind::Rollout;
            let prefix = if is_rollout { "rollout.argoproj.io" } else { "deployment.kubernetes.io" };
            let sets = self.owned::<Workload>(cluster, Kind::ReplicaSet.name(), listing).await?;
            let is_current = |set: &WithJson<Workload>| {
                let is_known = is_rollout && self.is_observed() && !self.argo.template.is_null();
                is_known && set.label(ROLLOUT_HASH_LABEL) == self.argo.current_hash.as_deref()
            };
            let template_of = |set: &WithJson<Workload>| match is_rollout {
                true => self.argo.template_of(&set.json),
                false => set.json["spec"]["template"].clone(),
            };
            let current = sets.iter().find(|set| is_current(set)).map(template_of);
            for set in &sets {
                let mut template = template_of(set);
                if is_current(set) {
                    template.clone_from(&self.argo.template);
                } else if let Some(current) = &current {
                    remove_defaults(&mut template, current, &self.argo.template);
                }
                let numbers = |name: &str| -> Vec<u64> {
                    let text = set.annotation(&format!("{prefix}/{name}")).unwrap_or_default();
                    text.split(',').filter_map(|number| number.parse().ok()).collect()
                };
                let &[number] = numbers("revision").as_slice() else { continue };
                let revision = PodRevision::of(set, number, &template);
                let (earlier, pods) = (numbers("revision-history"), set.status.replicas);
                revisions.push(PodRevision { earlier, pods, ..revision });
            }
        } else {
            for stored in self.owned::<ControllerRevision>(cluster, "ControllerRevision", listing).await? {
                let Ok(number) = stored.revision.try_into() else { continue };
                revisions.push(PodRevision::of(&stored, number, &stored.json["data"]["spec"]["template"]));
            }
        }
        revisions.sort_by_key(|revision| revision.number);
        Ok(revisions)
    }

    async fn owned<T: View>(
        &self,
        cluster: &Cluster,
        kind: &str,
        listing: Listing<'_>,
    ) -> Result<Vec<WithJson<T>>, ClusterError> {
        let is_owned =
            |one: &WithJson<T>| one.controller().is_some_and(|owner| Some(&*owner.uid) == self.uid());
        cluster.views_where("apps/v1", kind, listing, is_owned).await?.complete()
    }
}

/// Removes the values that the API server has added to make `stored` of `written`. So the revisions
/// of a Rollout differ from its template only in what people have changed.
fn remove_defaults(revision: &mut Value, stored: &Value, written: &Value) {
    match revision {
        Value::Object(fields) => fields.retain(|name, value| {
            let is_default = written[name].is_null() && *value == stored[name];
            if !written[name].is_null() {
                remove_defaults(value, &stored[name], &written[name]);
            }
            !is_default
        }),
        Value::Array(list) => {
            for (index, item) in list.iter_mut().enumerate() {
                if item.get("name") == stored[index].get("name") {
                    remove_defaults(item, &stored[index], &written[index]);
                }
            }
        }
        _ => {}
    }
}

/// Returns the template without the fields that controllers add to their copies, and with their
/// notation of quantities.
pub fn canonical(template: &Value) -> Value {
    let mut template = template.clone();
    if let Some(fields) = template.as_object_mut() {
        fields.remove("$patch");
        if let Some(spec) = fields.get_mut("spec") {
            rewrite_quantities("template", "spec", spec);
        }
        if let Some(metadata) = fields.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("creationTimestamp");
            if let Some(labels) = metadata.get_mut("labels").and_then(Value::as_object_mut) {
                labels.remove(HASH_LABEL);
                labels.remove(ROLLOUT_HASH_LABEL);
            }
        }
    }
    template
}
