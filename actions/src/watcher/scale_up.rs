//! Follows what the Cluster Autoscaler and Karpenter say about pods without a node. Does no I/O.
//!
//! A pod that fits on a node that is already on its way gets no event. So during a scale-up, all
//! pods wait, except those that an autoscaler has declined.

use super::problem::{ObjectKey, ObjectKind, ObjectProblem, ProblemKind};
use cluster::objects::event_time;
use jiff::{SignedDuration, Timestamp};
use model::Kind;
use serde_json::Value;
use std::collections::BTreeMap;

/// The time that an autoscaler has for a new node. Most need three to four minutes.
const NEW_NODE: SignedDuration = SignedDuration::from_mins(10);
/// Maximum number of pods whose last answer Petrel remembers.
const MAX_ANSWERS: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct ScaleUps {
    /// When an autoscaler last promised a node.
    last: Option<Timestamp>,
    /// The time of the last answer for each pod, and whether it promises a node.
    answers: BTreeMap<ObjectKey, (Timestamp, bool)>,
}

impl ScaleUps {
    /// Notes a Kubernetes event, if it comes from an autoscaler.
    pub fn see(&mut self, event: &Value, now: Timestamp) {
        let (object, text) =
            (&event["involvedObject"], |value: &Value| value.as_str().unwrap_or_default().to_string());
        let promises = match event["reason"].as_str() {
            _ if object["kind"] != Kind::Pod => return,
            Some("TriggeredScaleUp" | "Nominated") => true,
            Some("NotTriggerScaleUp" | "FailedScaleUp") => false,
            // The scheduler uses the same reason as Karpenter.
            Some("FailedScheduling") if text(&event["message"]).starts_with("Failed to schedule pod") => {
                false
            }
            _ => return,
        };
        let Ok(at) = text(event_time(event)).parse::<Timestamp>().map(|at| at.min(now)) else { return };
        self.last = self.last.max(promises.then_some(at));
        let pod = ObjectKey {
            kind: ObjectKind::Pod,
            namespace: text(&object["namespace"]),
            name: text(&object["name"]),
        };
        if self.answers.len() < MAX_ANSWERS || self.answers.contains_key(&pod) {
            let answer = self.answers.entry(pod).or_insert((at, promises));
            *answer = (*answer).max((at, promises));
        }
    }

    /// Whether a new node may soon end this problem.
    pub fn may_end(&self, problem: &ObjectProblem, now: Timestamp) -> bool {
        problem.key.kind == ProblemKind::Unschedulable
            && self.last.is_some_and(|last| now.duration_since(last.min(problem.since)) < NEW_NODE)
            && self.answers.get(&problem.key.object_key()).is_none_or(|(_, promises)| *promises)
    }

    pub fn forget_old(&mut self, now: Timestamp) {
        self.answers.retain(|_, (at, _)| now.duration_since(*at) < NEW_NODE);
    }
}
