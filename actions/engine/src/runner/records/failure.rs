//! Why a step did not succeed. The module `words` turns these values into English.

use cluster::footprint::Foreign;
use cluster::readiness::Unready;
use model::Actor;
use model::outcome::{Decided, Veto};

/// An `object` is a kind with a name, such as `Deployment checkout`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The error of a cluster, a service, a program or a formula.
    Reported(String),
    /// What an earlier worker has stored.
    Stored(String),

    // Petrel has not sent the change.
    Cancelled(Actor),
    Vetoed(Veto),
    /// The message of a runbook's `require`.
    Unmet(String),
    RunEnded,
    PlanChanged,
    NoObject,
    UnknownKindOfStep,
    InvalidCall {
        method: String,
        address: String,
    },
    Denied(Decided),
    LeftOut {
        step: String,
        by: Decided,
    },
    NotApprovedInTime,

    // The change may have happened.
    Interrupted,
    UnreadableIntent,
    NotRepeated(Sent, Box<Failure>),
    RefusedAfterSilence(String),
    /// The effect is visible, but the run may no longer make a first change.
    Unproven(Veto),

    // The cluster has not stored the change.
    KeptFailing {
        error: String,
        seconds: u64,
    },
    ChangeOverruled,
    UndoOverruled,

    // Somebody else was there first.
    AlreadyExists {
        object: String,
    },
    MayHaveExisted {
        object: String,
    },
    Changed {
        object: String,
    },
    Gone {
        object: String,
    },
    Replaced {
        object: String,
    },
    WouldAdopt {
        object: String,
    },
    WouldOverwrite {
        object: String,
        fields: Foreign,
    },
    ForeignFields(Foreign),
    SettingChanged {
        step: String,
        fields: Foreign,
    },

    // A wait has failed.
    Unready(Unready),
    TimeIsUp {
        status: String,
    },
    Inconclusive(Unready),
    /// How the verification of the earlier steps has ended.
    Unverified(String),

    // A drain has stopped.
    DrainVetoed {
        veto: Veto,
        status: String,
        may_have_evicted: bool,
    },
    Uncordoned {
        node: String,
    },
    PodsKeepArriving,
    NeedsForce {
        lost: Vec<String>,
    },

    // A GitOps tool is not as it should be.
    NotPaused {
        object: String,
        error: String,
    },
    MayBePaused {
        object: String,
        error: String,
    },
    StillPaused {
        object: String,
        error: String,
    },

    // Helm has not completed its command.
    UnreadableRelease {
        part: &'static str,
        error: String,
    },
    ReleaseChanged {
        release: String,
        error: Option<String>,
    },
    PartlyUninstalled(Uninstall),
    UnconfirmedHooks,
    /// The chart's CustomResourceDefinitions may remain after this failure.
    WithDefinitions(Box<Failure>),
}

impl Failure {
    pub fn reported(error: impl ToString) -> Failure {
        Failure::Reported(error.to_string())
    }
}

/// What a step sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    Change,
    Command,
    Call,
}

/// Where `helm uninstall` has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Uninstall {
    Failed(String),
    FailedWithoutHistory(String),
    HooksMayHaveRun,
    Expired,
}
