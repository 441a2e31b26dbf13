//! Conditions that verify a change.

use crate::{Formula, ObjectRef};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Conditions with a time limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Verify {
    pub conditions: Vec<Condition>,
    /// Seconds without progress after which an unmet condition fails verification.
    pub within_s: u32,
}

/// A condition that must hold after the change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "check", rename_all = "kebab-case")]
#[allow(clippy::large_enum_variant, reason = "a plan has only a few conditions")]
pub enum Condition {
    /// The newest generation is rolled out, by the same rules as in `kubectl rollout status`.
    RolloutComplete { object: ObjectRef },
    /// Exactly `count` replicas are wanted and ready.
    Replicas { object: ObjectRef, count: u32 },
    /// An autoscaler has brought the replicas within these bounds, and `min` of them are ready.
    ReplicasWithin { object: ObjectRef, min: u32, max: u32 },
    /// A StatefulSet has no more pods than it wants. Unlike `Replicas`, this condition lets an
    /// autoscaler choose the number.
    NoSurplusPods { object: ObjectRef },
    /// No container of the workload's pods crash-loops or fails to pull its image.
    NotCrashLooping { object: ObjectRef },
    /// The object with this uid no longer exists.
    Gone {
        /// The object that must be gone. The reference must have a `uid`.
        object: ObjectRef,
    },
    /// A workload or a ReplicaSet has all its pods again after a deletion. They must be ready,
    /// except for the plan's [`unready_pods`](crate::BlastRadius::unready_pods).
    PodReplaced { object: ObjectRef },
    /// Like `PodReplaced`, for a controller whose spec Petrel cannot interpret, such as an operator.
    /// `count` is the number of its pods before the deletion.
    OwnsPods { owner: ObjectRef, count: u32 },
    /// The autoscaler can read its metric, and has applied its minimum and maximum.
    ScalingActive { object: ObjectRef },
    /// The Job has succeeded. A failed Job fails the condition.
    JobComplete { object: ObjectRef },
    /// The field at `pointer` has the value `equals`.
    Field {
        object: ObjectRef,
        /// JSON pointer (RFC 6901), such as `/spec/paused`.
        pointer: String,
        /// The expected value of the field. `null` also matches a missing field.
        equals: Value,
    },
    /// Holds when somebody has repaired a drill's fault: the field no longer has the value `from`,
    /// or the object is deleted. After a timeout or cancellation, the runner undoes the fault if it
    /// is still there.
    Changed {
        object: ObjectRef,
        /// JSON pointer (RFC 6901).
        pointer: String,
        /// The faulty value that the drill writes.
        from: Value,
    },
    /// Formulas that are evaluated with the current state of the cluster.
    Live {
        /// The condition holds when this formula is true. Without a formula, the condition holds
        /// when the time limit ends.
        until: Option<Formula>,
        fails: Option<Formula>,
        /// The progress to show to people, as a percentage or as `[done, all]`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        show: Option<Formula>,
    },
}
