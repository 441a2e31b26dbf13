//! Finds objects that differ from the stored inventory. Remembers only a digest of each object.

use super::facts;
use cluster::memory_of;
use cluster::objects::{STEP_ANNOTATION, annotation, configuration};
use cluster::views::Replicas;
use jiff::Timestamp;
use ledger::KnownDigest;
use model::{Keys, SeenConfiguration, SeenObject, SeenObjects};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use uuid::Uuid;

/// Maximum number of objects in one batch of inventory updates.
const MAX_BATCH_OBJECTS: usize = 500;
/// Approximate maximum memory for the configurations and labels of one batch, in bytes.
const MAX_BYTES: usize = 8 << 20;

type Digests = HashMap<Uuid, i64>;

pub(super) struct Inventory {
    cluster: String,
    keys: Keys,
    /// Digests of the objects in the database, by kind.
    stored: HashMap<String, Digests>,
    /// Objects in the database that the current list has not returned yet, by kind.
    unlisted: HashMap<String, Digests>,
    /// The annotation [`STEP_ANNOTATION`] of each object that has one.
    steps: HashMap<Uuid, String>,
    /// The replicas of each workload when it was last seen.
    replicas: HashMap<Uuid, u32>,
    /// Kinds that were listed completely.
    pub complete: BTreeSet<&'static str>,
    pending: HashMap<Uuid, SeenObject>,
    pending_bytes: usize,
    gone: Vec<Uuid>,
}

impl Inventory {
    /// Creates an inventory. `digests` comes from [`ledger::Inventory::known_digests`].
    pub fn resume(cluster: &str, keys: Keys, digests: Vec<KnownDigest>) -> Inventory {
        let mut stored: HashMap<String, Digests> = HashMap::new();
        for KnownDigest { kind, uid, digest } in digests {
            stored.entry(kind).or_default().insert(uid, digest);
        }
        Inventory {
            cluster: cluster.into(),
            keys,
            stored,
            unlisted: HashMap::new(),
            steps: HashMap::new(),
            replicas: HashMap::new(),
            complete: BTreeSet::new(),
            pending: HashMap::new(),
            pending_bytes: 0,
            gone: Vec::new(),
        }
    }

    pub fn begin_list(&mut self, kind: &str) {
        let stored = self.stored.remove(kind).unwrap_or_default();
        self.unlisted.entry(kind.into()).or_default().extend(stored);
    }

    /// Finishes a full listing. Objects that were not listed count as deleted.
    pub fn end_list(&mut self, kind: &'static str) {
        self.complete.insert(kind);
        self.gone.extend(self.unlisted.remove(kind).unwrap_or_default().into_keys());
    }

    pub fn see(&mut self, kind: &str, object: &Value, now: Timestamp) {
        let Some(mut known) = facts::inventory_entry(&self.cluster, kind, object) else { return };
        let plain = configuration::versioned(kind, object);
        let digest = digest(&self.keys.sign("object", &(&known, &plain)));
        let unlisted = self.unlisted.get_mut(kind).and_then(|digests| digests.remove(&known.uid));
        // Avoid `entry` if the kind is known, because `entry` needs a copy of the kind's name.
        let stored = match self.stored.get_mut(kind) {
            Some(stored) => stored.insert(known.uid, digest),
            None => self.stored.entry(kind.into()).or_default().insert(known.uid, digest),
        };
        let replicas = plain.as_ref().and_then(|plain| Replicas::of(plain).count());
        let has_new_replicas =
            replicas.is_some_and(|new| self.replicas.insert(known.uid, new).is_some_and(|old| old != new));
        if unlisted.or(stored) == Some(digest) {
            return;
        }
        known.changed_at = now;
        self.pending_bytes += memory_of(&object["metadata"]["labels"]);
        let pending = self.pending.remove(&known.uid);
        let mut configurations = pending.map(|pending| pending.configurations).unwrap_or_default();
        let is_new_step = annotation(object, STEP_ANNOTATION)
            .is_none_or(|step| self.steps.insert(known.uid, step.into()).as_deref() != Some(step));
        let configuration =
            plain.map(|_| configuration::seen(&self.cluster, object, &self.keys, now, is_new_step));
        let is_new = |one: &SeenConfiguration| configurations.last().is_none_or(|last| last.doc != one.doc);
        if let Some(mut configuration) = configuration.filter(is_new) {
            // A watch delivers every change. Only a list can skip the one with Petrel's manager.
            if is_new_step && configuration.request.is_none() && self.unlisted.contains_key(kind) {
                configuration.request = configuration::missed_request(object);
            }
            if has_new_replicas && let Some(manager) = configuration::scaled_by(object) {
                (configuration.at, configuration.manager, configuration.request) = (now, manager, None);
            }
            self.pending_bytes += memory_of(&configuration.doc) * (1 + configuration.other_docs.len());
            configurations.push(configuration);
        }
        self.pending.insert(known.uid, SeenObject { object: known, digest, configurations });
    }

    pub fn delete(&mut self, kind: &str, uid: Option<&str>) {
        let Some(uid) = uid.and_then(|uid| uid.parse().ok()) else { return };
        self.stored.get_mut(kind).and_then(|digests| digests.remove(&uid));
        self.pending.remove(&uid);
        self.steps.remove(&uid);
        self.replicas.remove(&uid);
        self.gone.push(uid);
    }

    pub fn is_full(&self) -> bool {
        self.pending.len() + self.gone.len() >= MAX_BATCH_OBJECTS || self.pending_bytes >= MAX_BYTES
    }

    /// Returns the changes that must be stored now.
    pub fn take(&mut self) -> SeenObjects {
        self.pending_bytes = 0;
        let seen = std::mem::take(&mut self.pending).into_values().collect();
        SeenObjects { seen, gone: std::mem::take(&mut self.gone) }
    }
}

/// Returns a short digest of an object: the first 64 bits of its signature.
fn digest(signature: &str) -> i64 {
    let tag = signature.split(':').next_back().unwrap_or_default();
    u64::from_str_radix(tag.get(..16).unwrap_or_default(), 16).unwrap_or_default() as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::RequestId;
    use model::examples::test_keys;
    use serde_json::json;

    fn pod(number: u8, phase: &str) -> Value {
        let uid = Uuid::from_u128(number.into());
        json!({"metadata": {"name": format!("p{number}"), "namespace": "shop", "uid": uid}, "status": {"phase": phase}})
    }

    fn numbers(taken: SeenObjects) -> (Vec<String>, Vec<u128>) {
        let mut seen: Vec<String> = taken.seen.into_iter().map(|one| one.object.name).collect();
        let mut gone: Vec<u128> = taken.gone.into_iter().map(|uid| uid.as_u128()).collect();
        seen.sort();
        gone.sort();
        (seen, gone)
    }

    #[test]
    fn only_changed_objects_are_stored_also_by_the_next_watcher() {
        let mut first = Inventory::resume("prod-eu", test_keys(), Vec::new());
        first.begin_list("Pod");
        for number in 1..=3 {
            first.see("Pod", &pod(number, "Running"), Timestamp::MAX);
        }
        first.end_list("Pod");
        let taken = first.take();
        let known =
            |one: &SeenObject| KnownDigest { kind: "Pod".into(), uid: one.object.uid, digest: one.digest };
        let digests = taken.seen.iter().map(known).collect();
        assert_eq!(numbers(taken), (vec!["p1".into(), "p2".into(), "p3".into()], vec![]));
        first.see("Pod", &pod(1, "Running"), Timestamp::MAX);
        assert_eq!(numbers(first.take()), (vec![], vec![]), "nothing has changed");
        first.delete("Pod", pod(2, "")["metadata"]["uid"].as_str());
        assert_eq!(numbers(first.take()), (vec![], vec![2]));

        let mut next = Inventory::resume("prod-eu", test_keys(), digests);
        next.begin_list("Pod");
        next.see("Pod", &pod(1, "Running"), Timestamp::MAX);
        // The first list fails, so a new one begins.
        next.begin_list("Pod");
        next.see("Pod", &pod(1, "Running"), Timestamp::MAX);
        next.see("Pod", &pod(3, "Failed"), Timestamp::MAX);
        next.end_list("Pod");
        assert_eq!(numbers(next.take()), (vec!["p3".into()], vec![2]));
    }

    #[test]
    fn the_version_of_a_huge_object_shows_only_that_it_has_changed() {
        let mut inventory = Inventory::resume("prod-eu", test_keys(), Vec::new());
        for version in ["1", "1", "2"] {
            let metadata =
                json!({"name": "big", "uid": Uuid::nil(), "generation": 1, "resourceVersion": version});
            let object = json!({"metadata": metadata, "spec": {"envFrom": vec![json!({"a": 1}); 15_000]}});
            inventory.see("CronJob", &object, Timestamp::MAX);
        }
        let versions = inventory.take().seen.remove(0).configurations;
        let marks: Vec<&Value> =
            versions.iter().map(|one| &one.doc[configuration::TOO_LARGE_FIELD]).collect();
        assert_eq!(marks, ["1", "2"]);
        assert!(versions.iter().all(|one| one.doc["spec"].is_null()));
    }

    #[test]
    fn a_change_within_the_second_of_a_step_is_not_attributed_to_its_request() {
        let mut inventory = Inventory::resume("prod-eu", test_keys(), Vec::new());
        let request = RequestId::new();
        let by = |manager: &str| json!({"manager": manager, "time": "2026-12-24T12:00:00Z"});
        for (level, managers) in [("info", vec![by("petrel")]), ("debug", vec![by("kubectl"), by("petrel")])]
        {
            let metadata = json!({"name": "a", "uid": Uuid::nil(), "managedFields": managers,
                "annotations": {STEP_ANNOTATION: format!("{request}/1/act/0")}});
            let object = json!({"metadata": metadata, "spec": {"level": level}});
            inventory.see("Deployment", &object, Timestamp::MAX);
        }
        let configurations = inventory.take().seen.remove(0).configurations;
        let authors: Vec<_> = configurations.iter().map(|one| (one.manager.as_str(), one.request)).collect();
        assert_eq!(authors, [("petrel", Some(request)), ("kubectl", None)]);
    }

    #[test]
    fn a_write_to_the_scale_subresource_has_its_own_author() {
        let mut inventory = Inventory::resume("prod-eu", test_keys(), Vec::new());
        let helm = json!({"manager": "helm", "time": "2026-12-24T12:00:00Z"});
        // The API server gives this entry no time.
        let scale =
            json!({"manager": "kubectl", "subresource": "scale", "fieldsV1": {"f:spec": {"f:replicas": {}}}});
        for (replicas, level, managers) in [
            (2, "info", json!([helm])),
            (5, "info", json!([scale, helm])),
            (5, "debug", json!([scale, helm])),
        ] {
            let metadata = json!({"name": "a", "uid": Uuid::nil(), "managedFields": managers});
            let object = json!({"metadata": metadata, "spec": {"replicas": replicas, "level": level}});
            inventory.see("Deployment", &object, Timestamp::MAX);
        }
        let configurations = inventory.take().seen.remove(0).configurations;
        let authors: Vec<_> = configurations.iter().map(|one| one.manager.as_str()).collect();
        assert_eq!(authors, ["helm", "kubectl", "helm"]);
        assert_eq!(configurations[1].at, Timestamp::MAX);
    }

    #[test]
    fn each_change_of_a_configuration_counts_also_within_a_second() {
        let mut inventory = Inventory::resume("prod-eu", test_keys(), Vec::new());
        for (level, ready) in [("info", 1), ("debug", 1), ("debug", 2), ("info", 2)] {
            let object = json!({"metadata": {"name": "a", "uid": Uuid::nil()}, "spec": {"level": level}, "status": {"readyReplicas": ready}});
            inventory.see("Deployment", &object, Timestamp::MAX);
        }
        let configurations = inventory.take().seen.remove(0).configurations;
        let levels: Vec<&Value> = configurations.iter().map(|one| &one.doc["spec"]["level"]).collect();
        assert_eq!(levels, ["info", "debug", "info"]);
    }

    #[test]
    fn a_list_attributes_a_missed_change_unless_somebody_wrote_later() {
        let request = RequestId::new();
        let author = |time: Option<&str>| {
            let mut inventory = Inventory::resume("prod-eu", test_keys(), Vec::new());
            let metadata = json!({"name": "a", "uid": Uuid::nil(),
                "managedFields": [{"manager": "kubectl", "time": time}],
                "annotations": {STEP_ANNOTATION: format!("{request}/1/act/0")}});
            inventory.begin_list("Deployment");
            inventory.see("Deployment", &json!({"metadata": metadata, "spec": {}}), Timestamp::MAX);
            inventory.take().seen.remove(0).configurations.remove(0).request
        };
        assert_eq!(author(Some("2020-01-01T00:00:00Z")), Some(request));
        assert_eq!(author(Some("2999-01-01T00:00:00Z")), None);
        assert_eq!(author(None), None);
    }
}
