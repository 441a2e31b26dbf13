//! Why an object is not current, and the words for it.

use crate::ClusterError;
use model::{ObjectRef, ProgressLine};
use serde_json::Value;
use std::fmt;
use std::time::Duration;
use text::mask::redact;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unready {
    /// The status describes an older generation.
    NotObserved,
    PodsReady {
        ready: u32,
        wanted: u32,
    },
    PodsUpdated {
        updated: u32,
        wanted: u32,
        partition: u32,
    },
    OldPodsRemain {
        updated: u32,
        wanted: u32,
        old: u32,
    },
    TooManyPods(u32),
    /// All wanted pods of a StatefulSet are ready, and it has this many further pods.
    SurplusPods(u32),
    ScaledByOthers {
        found: u32,
        expected: u32,
    },
    /// With the message of the controller.
    DeadlineExceeded(Option<String>),
    /// Argo Rollouts has stopped the release. With its message.
    Aborted(String),
    /// All pods of a Rollout's new revision are ready, but it is not the stable one yet.
    NotPromoted,
    /// The nodes that went down after the change, sorted by name.
    NodesDown {
        first: String,
        count: usize,
    },
    /// The runner has deleted these pods, which blocked the rollout.
    ReplacingPods(Vec<String>),
    BlockedByPod {
        pod: String,
        error: String,
    },
    Container(ContainerProblem),
    ContainerEnded {
        pod: String,
        container: String,
        exit_code: i32,
    },
    /// A container has not run for this time yet.
    TooYoung {
        time: Duration,
        restarts: u64,
        last_exit_code: Option<i32>,
    },
    /// This pod has a container that crash-loops or cannot start.
    PodInTrouble(String),
    JobRunning {
        active: u32,
        succeeded: u32,
    },
    JobSuspended,
    JobFailed {
        job: Box<ObjectRef>,
        /// The reason and the message of the controller.
        why: Vec<String>,
        /// The container that has failed last, with its exit code.
        exit: Option<Box<(String, i32)>>,
    },
    /// The Job was deleted before Petrel read its result.
    JobLost(Box<ObjectRef>),
    AutoscalerWithoutStatus,
    AutoscalerNotObserved,
    /// With the message of the controller.
    AutoscalerInactive(Option<String>),
    MetricNotRead,
    BoundsNotApplied,
    /// `owner` is set if the object is not the target of its request.
    FieldDiffers {
        owner: Option<Box<ObjectRef>>,
        pointer: String,
        found: Value,
        expected: Value,
    },
    FaultRemains,
    StillExists {
        name: String,
        is_terminating: bool,
    },
    BeingDeleted(Box<ObjectRef>),
    Deleted(Box<ObjectRef>),
    Replaced(Box<ObjectRef>),
    /// With the kind of the object.
    NoRollout(String),
    /// The condition is not about a single object.
    NoObject,
    /// `list` is `None` if the object itself is unreadable.
    Unreadable {
        list: Option<&'static str>,
        error: String,
        failure: ReadFailure,
    },
    /// The state of a runbook's formula, in the runbook's own terms.
    Formula(String),
    /// Like `Formula`, for a wait that counts something.
    PartlyDone {
        words: String,
        percent: u8,
    },
}

/// A container that crash-loops or cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerProblem {
    pub pod: String,
    pub container: String,
    /// The reason from Kubernetes, such as `CrashLoopBackOff`.
    pub reason: String,
    pub restarts: u64,
    pub last_exit_code: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// The cluster did not answer, or rejected Petrel's credentials, as during a token rotation.
    Outage,
    Forbidden,
    Other,
}

impl Unready {
    pub fn unreadable(list: Option<&'static str>, error: &ClusterError) -> Unready {
        let failure = match error {
            ClusterError::Forbidden { .. } => ReadFailure::Forbidden,
            ClusterError::Other { .. } => ReadFailure::Outage,
            _ if error.is_unavailable() => ReadFailure::Outage,
            _ => ReadFailure::Other,
        };
        Unready::Unreadable { list, error: error.to_string(), failure }
    }

    /// Returns the line for the card of a run that waits for this reason.
    pub fn progress(&self) -> ProgressLine {
        let percent = match *self {
            Unready::PodsReady { ready: done, wanted }
            | Unready::PodsUpdated { updated: done, wanted, .. }
            | Unready::OldPodsRemain { updated: done, wanted, .. } => {
                ProgressLine::percent_of(done.into(), wanted.into())
            }
            Unready::PartlyDone { percent, .. } => Some(percent),
            _ => None,
        };
        ProgressLine { text: self.to_string(), percent }
    }

    fn words(&self) -> String {
        use Unready::*;
        let named = |object: &ObjectRef| format!("{} {}", object.kind, object.name);
        match self {
            NotObserved => "waiting for the controller to see the change".into(),
            PodsReady { ready, wanted } => format!("{ready} of {wanted} pods ready"),
            PodsUpdated { updated, wanted, partition: 0 } => format!("{updated} of {wanted} pods updated"),
            PodsUpdated { updated, wanted, partition } => {
                format!("{updated} of {wanted} pods updated (partition {partition})")
            }
            OldPodsRemain { updated, wanted, old } => {
                format!("{updated} of {wanted} pods updated, {old} still to terminate")
            }
            TooManyPods(1) | SurplusPods(1) => "1 pod must still terminate".into(),
            TooManyPods(count) | SurplusPods(count) => format!("{count} pods must still terminate"),
            ScaledByOthers { found, expected } => format!(
                "someone or something else has scaled the workload to {found} replicas instead of {expected}"
            ),
            DeadlineExceeded(message) => format!(
                "the rollout exceeded its progress deadline: {}",
                message.as_deref().unwrap_or("no message").trim_end_matches('.')
            ),
            Aborted(message) => format!("Argo Rollouts has stopped the release: {message}"),
            NotPromoted => "waiting for Argo Rollouts to promote the new pods".into(),
            NodesDown { first, count: 1 } => format!("node {first} went down after the change"),
            NodesDown { first, count } => {
                format!("{count} nodes went down after the change, such as {first}")
            }
            ReplacingPods(pods) => format!("replacing {}, which blocked the rollout", pods.join(", ")),
            BlockedByPod { pod, error } => format!("{pod} blocks the rollout and cannot be deleted: {error}"),
            Container(ContainerProblem { pod, container, reason, restarts, last_exit_code }) => {
                format!("container {container} of pod {pod}: {reason}{}", history(*restarts, *last_exit_code))
            }
            ContainerEnded { pod, container, exit_code } => {
                format!("container {container} of pod {pod} ended with exit code {exit_code}")
            }
            TooYoung { time, restarts, last_exit_code } => format!(
                "checking that the pods keep running for {} s{}",
                time.as_secs(),
                history(*restarts, *last_exit_code)
            ),
            PodInTrouble(pod) => format!("{pod} crash-loops or cannot pull its image"),
            JobRunning { active, succeeded } => format!("job: {active} active, {succeeded} succeeded"),
            JobSuspended => "the job is suspended".into(),
            JobFailed { job, why, exit } => {
                let exit =
                    exit.as_deref().map(|(name, code)| format!(" with exit code {code} in container {name}"));
                format!("{} failed{}: {}", named(job), exit.unwrap_or_default(), why.join(": "))
            }
            JobLost(job) => format!("{} no longer exists, so its result is unknown", named(job)),
            AutoscalerWithoutStatus => "waiting for the first status of the autoscaler".into(),
            AutoscalerNotObserved => "waiting for the autoscaler to see the change".into(),
            AutoscalerInactive(message) => {
                format!("the autoscaler cannot decide: {}", message.as_deref().unwrap_or("no reason given"))
            }
            MetricNotRead => "waiting for the autoscaler to read its new metric".into(),
            BoundsNotApplied => "waiting for the autoscaler to apply its new minimum or maximum".into(),
            FieldDiffers { owner, pointer, found, expected } => {
                let owner = owner.as_ref().map(|owner| named(owner) + ": ").unwrap_or_default();
                format!("{owner}{pointer} is {found}, not {expected}")
            }
            FaultRemains => "the fault is not repaired yet".into(),
            StillExists { name, is_terminating: true } => format!("{name} is terminating"),
            StillExists { name, is_terminating: false } => format!("{name} still exists"),
            BeingDeleted(object) => format!("{} is being deleted", named(object)),
            Deleted(object) => format!("{} no longer exists", named(object)),
            Replaced(object) => format!("{} was replaced by another of the same name", named(object)),
            NoRollout(kind) => format!("a {kind} has no rollout"),
            NoObject => "Petrel cannot check this condition on a single object".into(),
            Unreadable { list: Some(list), error, .. } => format!("its {list} cannot be listed: {error}"),
            Unreadable { list: None, error: words, .. } | Formula(words) | PartlyDone { words, .. } => {
                words.clone()
            }
        }
    }
}

/// Hides secrets, because the words can contain messages of controllers and values of fields.
impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact(&self.words()))
    }
}

fn history(restarts: u64, last_exit_code: Option<i32>) -> String {
    let noun = if restarts == 1 { "restart" } else { "restarts" };
    match (restarts, last_exit_code) {
        (0, _) => String::new(),
        (_, Some(code)) => format!(" ({restarts} {noun}, last exit code {code})"),
        (_, None) => format!(" ({restarts} {noun})"),
    }
}
