//! The release that a workload has now, with its pods.

use super::containers::of_newest_revision;
use super::{Facts, Readiness, Unready};
use crate::Cluster;
use crate::objects::{canonical, revision_number, template};
use crate::views::{Pod, Workload};
use model::{Digest, JudgedRelease, ObjectRef};
use serde_json::Value;
use text::mask::redact_image;

#[derive(Clone, Debug)]
pub struct PresentRelease {
    pub workload: Workload,
    pub release: JudgedRelease,
    pub rollout: Readiness,
    /// The pods that have the present template, and are not being deleted.
    pub pods: Vec<Pod>,
}

impl PresentRelease {
    /// Returns `None` if the workload does not exist.
    pub async fn read(cluster: &Cluster, workload: &ObjectRef) -> Result<Option<PresentRelease>, Unready> {
        let read = |facts: &Facts| {
            let Some(object) = facts.object()? else { return Ok(None) };
            let (workload, pods) = (facts.workload()?, of_newest_revision(facts)?);
            let images = workload.pod_spec.containers.iter().filter_map(|one| one.image.as_deref());
            Ok(Some(PresentRelease {
                release: JudgedRelease {
                    template: PresentRelease::template_of(object),
                    number: revision_number(object).filter(|_| workload.is_observed()),
                    images: images.map(redact_image).collect(),
                },
                rollout: workload.readiness(),
                pods: pods.into_iter().cloned().collect(),
                workload: workload.clone(),
            }))
        };
        Facts::about(workload.clone()).decide(cluster, read).await
    }

    /// Identifies the pod template of a workload, also after a controller has rewritten its notation.
    pub fn template_of(workload: &Value) -> String {
        Digest::of(&canonical(template(workload))).short()
    }

    /// Returns true if the release has come as far as it can without people, and its pods serve.
    pub fn is_rolled_out(&self) -> bool {
        self.rollout == Readiness::Current || self.workload.is_mostly_ready()
    }
}
