//! One result of a diagnosis.

use crate::{Fault, ObjectRef};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Only [`Evidence::Quote`] holds free text from a cluster. Everything else is names and numbers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    /// The object at fault, such as a Deployment, a Service, a ResourceQuota or a node.
    pub object: ObjectRef,
    /// The workload that the fault breaks first. If it is not the workload that was asked about,
    /// it is one that this workload calls. `None` for a fault of a node or of the scheduler.
    pub workload: Option<ObjectRef>,
    pub fault: Fault,
    /// When the harm began.
    pub since: Option<Timestamp>,
    /// The change that brought the fault.
    pub change: Option<Change>,
    pub evidence: Vec<Evidence>,
    /// The evidence fits, but does not exclude other explanations.
    pub unsure: bool,
    /// The smallest change that removes the fault, if one is safe.
    pub fix: Option<Fix>,
    /// Other workloads that suffer from this fault.
    pub affected: Vec<ObjectRef>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    pub object: ObjectRef,
    pub at: Timestamp,
    /// A field manager, such as `kubectl-edit`, or a person.
    pub by: Option<String>,
    pub kind: ChangeKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// A new pod template. `image` is its first new image.
    Release {
        revision: u64,
        image: Option<String>,
    },
    Edit,
    Scale {
        from: u32,
    },
    Deletion,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Fix {
    Rollback {
        workload: ObjectRef,
        /// A diagnosis leaves this empty, because only the action `rollback` chooses the revision.
        revision: Option<u64>,
    },
    /// Restores the version of the object from before [`Finding::change`].
    Revert {
        object: ObjectRef,
    },
    Scale {
        workload: ObjectRef,
        replicas: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Evidence {
    Pods {
        workload: ObjectRef,
        ready: u32,
        wanted: u32,
    },
    Restarts {
        container: String,
        count: u32,
        exit_code: Option<i32>,
    },
    /// Pods of the revision before the release are still ready.
    OldPodsReady {
        pods: u32,
    },
    Signal {
        workload: ObjectRef,
        measure: Measure,
        normal: Option<f64>,
        recent: f64,
    },
    Calls {
        caller: ObjectRef,
        callee: ObjectRef,
    },
    /// Free text from the cluster, at most 300 characters. It is private (G12), and can contain secrets.
    Quote {
        source: Source,
        object: ObjectRef,
        text: String,
    },
}

/// The units are those of [`crate::Signals`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    Requests,
    Errors,
    Latency,
    Cpu,
    Throttled,
    Memory,
    DiskReads,
    DiskWrites,
    Retransmits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Event,
    Log,
    Status,
}

const LONGEST_QUOTE: usize = 300;

impl Evidence {
    pub fn is_private(&self) -> bool {
        matches!(self, Evidence::Quote { .. })
    }

    /// Quotes a text on one line, without control characters.
    pub(crate) fn quote(source: Source, object: ObjectRef, text: &str) -> Self {
        let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
        let mut text = Vec::from_iter(words).join(" ");
        if text.chars().count() > LONGEST_QUOTE {
            // Errors end with their cause.
            let chars = Vec::from_iter(text.chars());
            let (head, tail) =
                (&chars[..LONGEST_QUOTE / 3], &chars[chars.len() + 1 - LONGEST_QUOTE * 2 / 3..]);
            text = head.iter().chain(&['…']).chain(tail).collect();
        }
        Evidence::Quote { source, object, text }
    }
}

impl Finding {
    pub(crate) fn new(object: ObjectRef, fault: Fault) -> Self {
        Self {
            object,
            workload: None,
            fault,
            since: None,
            change: None,
            evidence: Vec::new(),
            unsure: false,
            fix: None,
            affected: Vec::new(),
        }
    }

    pub(crate) fn at(self, object: ObjectRef) -> Self {
        Self { object, ..self }
    }

    pub(crate) fn since(self, since: Option<Timestamp>) -> Self {
        Self { since: since.or(self.since), ..self }
    }

    pub(crate) fn unsure_if(self, unsure: bool) -> Self {
        Self { unsure: self.unsure || unsure, ..self }
    }

    pub(crate) fn with(mut self, evidence: impl IntoIterator<Item = Evidence>) -> Self {
        for one in evidence {
            if !self.evidence.contains(&one) {
                self.evidence.push(one);
            }
        }
        self
    }

    /// Names the change that brought the fault, unless one is named already. The fix undoes it.
    pub(crate) fn after(self, change: Option<Change>) -> Self {
        let Some(change) = change.filter(|_| self.change.is_none()) else { return self };
        let object = change.object.clone();
        let fix = match change.kind {
            ChangeKind::Release { .. } => Some(Fix::Rollback { workload: object, revision: None }),
            ChangeKind::Scale { from } => Some(Fix::Scale { workload: object, replicas: from }),
            ChangeKind::Edit => Some(Fix::Revert { object }),
            ChangeKind::Deletion => None,
        };
        Self { change: Some(change), fix, ..self }
    }
}
