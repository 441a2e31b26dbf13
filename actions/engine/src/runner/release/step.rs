//! A step that changes a Helm release.

use cluster::objects::step_key;
use model::{ObjectRef, Phase, Request, Step};
use serde_json::Value;

/// The fields of a [`Step::Helm`], with the step's place in the run.
pub(crate) struct HelmStep<'a> {
    pub phase: Phase,
    pub index: u32,
    /// Identifies the step in the revision that it creates.
    pub key: String,
    pub release: &'a ObjectRef,
    /// The newest revision before the step. 0 if the release does not exist.
    pub revision: u32,
    pub arguments: &'a [String],
    pub chart: &'a Value,
    pub objects: &'a [ObjectRef],
    pub deletes: &'a [ObjectRef],
}

impl<'a> HelmStep<'a> {
    /// Returns `None` for other steps.
    pub fn of(request: &Request, phase: Phase, index: u32, step: &'a Step) -> Option<HelmStep<'a>> {
        let Step::Helm { release, revision, command, chart, objects, deletes, .. } = step else {
            return None;
        };
        let key = step_key(request, phase, index);
        Some(HelmStep {
            phase,
            index,
            key,
            release,
            revision: *revision,
            arguments: command,
            chart,
            objects,
            deletes,
        })
    }
}
