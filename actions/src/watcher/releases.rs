//! Notices when a workload gets another pod template, when its pods become ready or unready, and when
//! a ConfigMap gets other data.

use cluster::is_huge;
use cluster::objects::{STEP_ANNOTATION, canonical, is_undo_key, revision_number, without_restart};
use cluster::views::{ObjectMeta, View, Workload, typed};
use jiff::Timestamp;
use model::{Digest, Keys, Kind, SeenRelease, WORKLOADS};
use serde_json::{Value, json};
use std::collections::HashMap;
use text::mask::redact_image;
use uuid::Uuid;

pub(super) struct Releases {
    keys: Keys,
    /// The digests of the last observation of each workload, and of its [`STEP_ANNOTATION`].
    last: HashMap<Uuid, [Digest; 2]>,
    pending: Vec<SeenRelease>,
    /// The digest of the data of each ConfigMap.
    maps: HashMap<Uuid, Digest>,
    changed_maps: Vec<(String, String)>,
}

/// Identifies the release of a pod template. The digest is keyed, because templates have secrets.
pub fn release_digest(keys: &Keys, workload: &str, template: &Value) -> String {
    keys.sign("release", &(workload, Digest::of(&without_restart(&canonical(template))).to_string()))
}

impl Releases {
    pub fn new(keys: Keys) -> Releases {
        Releases {
            keys,
            last: HashMap::new(),
            pending: Vec::new(),
            maps: HashMap::new(),
            changed_maps: Vec::new(),
        }
    }

    pub fn see(&mut self, kind: &str, object: &Value, at: Timestamp) {
        if kind == "ConfigMap" {
            return self.see_map(object);
        }
        let Some(kind) = Kind::of_workload("", kind).filter(|_| WORKLOADS.contains(kind)) else { return };
        let (view, template) = (Workload::of(kind, object), cluster::objects::template(object));
        let Some(workload) = view.uid().and_then(|uid| uid.parse::<Uuid>().ok()) else { return };
        // A workload without pods says nothing about its release.
        if !template.is_object() || is_huge(object) || view.replicas() == 0 {
            return;
        }
        let digest = release_digest(&self.keys, view.uid().unwrap_or_default(), template);
        let number = revision_number(object).filter(|_| view.is_observed() && !view.is_paused);
        let (is_ready, step) = (view.is_mostly_ready(), view.annotation(STEP_ANNOTATION));
        let template = self.keys.sign("template", &(workload, Digest::of(&canonical(template))));
        let now = [json!([template, number, is_ready]), json!(step)].map(|part| Digest::of(&part));
        let before = self.last.insert(workload, now);
        if before.is_none_or(|before| before[0] != now[0]) {
            let is_undo = step.is_some_and(is_undo_key) && before.is_none_or(|before| before[1] != now[1]);
            let images = view
                .pod_spec
                .containers
                .iter()
                .filter_map(|one| one.image.as_deref())
                .map(redact_image)
                .collect();
            self.pending.push(SeenRelease {
                workload,
                at,
                digest,
                template,
                number,
                images,
                is_ready,
                is_undo,
            });
        }
    }

    fn see_map(&mut self, map: &Value) {
        let ObjectMeta { uid, namespace, name, .. } = typed(&map["metadata"]);
        let Some(uid) = uid.and_then(|uid| uid.parse::<Uuid>().ok()) else { return };
        let data = Digest::of(&json!([Digest::of(&map["data"]), Digest::of(&map["binaryData"])]));
        if self.maps.insert(uid, data).is_some_and(|before| before != data) {
            self.changed_maps.extend(namespace.zip(name));
        }
    }

    pub fn delete(&mut self, uid: Option<&str>) {
        if let Some(uid) = uid.and_then(|uid| uid.parse::<Uuid>().ok()) {
            self.last.remove(&uid);
            self.maps.remove(&uid);
        }
    }

    /// Returns the observations that must be stored now, oldest first.
    pub fn take(&mut self) -> Vec<SeenRelease> {
        std::mem::take(&mut self.pending)
    }

    pub fn has_maps(&self) -> bool {
        !self.changed_maps.is_empty()
    }

    /// Returns the namespace and the name of each ConfigMap that has changed since the last call.
    pub fn take_maps(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.changed_maps)
    }
}
