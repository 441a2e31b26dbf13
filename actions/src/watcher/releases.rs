//! Notices when a workload gets another pod template, or when its pods become ready or unready.

use cluster::is_huge;
use cluster::objects::{
    STEP_ANNOTATION, WORKLOADS, canonical, is_undo_key, revision_number, without_restart,
};
use cluster::views::{View, Workload, WorkloadKind};
use jiff::Timestamp;
use model::{Digest, Keys, SeenRelease};
use serde_json::{Value, json};
use std::collections::HashMap;
use text::mask::redact_image;
use uuid::Uuid;

pub(super) struct Releases {
    keys: Keys,
    /// The digests of the last observation of each workload, and of its [`STEP_ANNOTATION`].
    last: HashMap<Uuid, [Digest; 2]>,
    pending: Vec<SeenRelease>,
}

/// Identifies the release of a pod template. The digest is keyed, because templates have secrets.
pub fn release_digest(keys: &Keys, workload: &str, template: &Value) -> String {
    keys.sign("release", &(workload, Digest::of(&without_restart(&canonical(template))).to_string()))
}

impl Releases {
    pub fn new(keys: Keys) -> Releases {
        Releases { keys, last: HashMap::new(), pending: Vec::new() }
    }

    pub fn see(&mut self, kind: &str, object: &Value, at: Timestamp) {
        let Some(kind) = WorkloadKind::of("", kind).filter(|_| WORKLOADS.contains(&kind)) else { return };
        let (view, template) = (Workload::of(kind, object), cluster::objects::template(object));
        let Some(workload) = view.uid().and_then(|uid| uid.parse::<Uuid>().ok()) else { return };
        // A workload without pods says nothing about its release.
        if !template.is_object() || is_huge(object) || view.replicas() == 0 {
            return;
        }
        let digest = release_digest(&self.keys, view.uid().unwrap_or_default(), template);
        let number = revision_number(object).filter(|_| view.is_observed() && !view.is_paused);
        let (is_ready, step) = (is_ready(&view), view.annotation(STEP_ANNOTATION));
        let now = [json!([digest, number, is_ready]), json!(step)].map(|part| Digest::of(&part));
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
            self.pending.push(SeenRelease { workload, at, digest, number, images, is_ready, is_undo });
        }
    }

    pub fn delete(&mut self, uid: Option<&str>) {
        if let Some(uid) = uid.and_then(|uid| uid.parse::<Uuid>().ok()) {
            self.last.remove(&uid);
        }
    }

    /// Returns the observations that must be stored now, oldest first.
    pub fn take(&mut self) -> Vec<SeenRelease> {
        std::mem::take(&mut self.pending)
    }
}

/// One pod in ten may be missing, because nodes come and go.
fn is_ready(workload: &Workload) -> bool {
    let (status, wanted) = (&workload.status, workload.replicas());
    workload.is_observed() && status.updated >= status.replicas && status.ready >= wanted - wanted / 10
}
