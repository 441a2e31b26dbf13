//! The warnings on which an approval depends. The module `words` turns them into English.

mod words;

use serde::{Deserialize, Serialize};

/// A warning that predicts an outage, lost data or an incomplete rollout, or that needs a person.
///
/// A new one before the first change voids the approval, so a value must not contain what changes
/// all the time. A `workload` or an `object` is a kind with a name, such as `Deployment checkout`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Danger {
    // A rollout stops pods.
    Recreate {
        workload: String,
    },
    AllUnavailable {
        workload: String,
    },
    OnlyPodRestarts {
        workload: String,
    },
    ShortLivedVolumes {
        workload: String,
        kind: String,
    },
    WaitsForLostPod {
        workload: String,
        pod: String,
    },
    Partition {
        workload: String,
        partition: u32,
    },
    OtherOrdinals {
        workload: String,
    },
    OtherPlacement {
        workload: String,
    },
    WebhookChangesTemplate {
        workload: String,
    },
    WebhookChangesReplicas {
        workload: String,
        from: u32,
        to: u32,
    },
    MemoryAboveLimit {
        container: String,
    },
    NoPodForSelector {
        service: String,
    },

    // A pod is deleted.
    NoController {
        pod: String,
    },
    OnlyPod {
        workload: String,
        pod: String,
    },
    LastReadyPod {
        workload: String,
        pod: String,
    },
    BlockedOrdinal {
        workload: String,
        pod: String,
    },
    UnreadyTemplate {
        workload: String,
        pod: String,
    },
    BudgetIgnored {
        budget: String,
    },

    // A quota refuses pods.
    QuotaExceeded {
        quota: String,
        resource: String,
    },
    QuotaDemands {
        quota: String,
        amount: String,
        container: String,
    },
    /// Names no quota, because some readers of the request may not see all namespaces (G13).
    SomeQuotaExceeded,
    SomeQuotaDemands,

    // Something is destroyed.
    Irreversible {
        object: String,
        change: IrreversibleChange,
    },
    Destroys {
        object: String,
        loss: Destruction,
    },
    UndoDestroys {
        object: String,
        loss: Destruction,
    },
    OtherRetention {
        object: String,
    },
    AutoscalerDeletesClaims,
    DeletesData {
        object: String,
    },

    // A rollback or an undo may not do what people expect.
    RevisionInDoubt {
        revision: u64,
    },
    AlreadyRolledBack {
        skipped: u64,
        revision: u64,
    },
    RevisionNotExact {
        revision: u64,
    },
    RevisionWasRolledBack {
        revision: u64,
    },
    UndoOverwrites,
    UndoDiscardsRevision {
        revision: u32,
    },
    /// `fields` is `None` if the object was deleted.
    UndoOverwritesObject {
        object: String,
        fields: Option<String>,
    },

    ExternalChange,
    SeveralWorkloads,
    /// The danger concerns one of several workloads.
    In {
        workload: String,
        danger: Box<Danger>,
    },
    /// The danger comes from the undo after a failure.
    AfterFailure(Box<Danger>),
    /// The words of a runbook's author, or of a plan that an earlier version has stored.
    #[serde(untagged)]
    Stated(String),
}

/// What a change destroys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destruction {
    /// A deleted StatefulSet takes its volume claims with it.
    AllClaims,
    /// The volume claims of the pods that a StatefulSet removes. `None` if a formula decides.
    ClaimsOfPods(Option<u32>),
    /// A node gets a `NoExecute` taint.
    Evictions,
    /// A Service gets its first selector.
    ManualEndpoints,
    /// A released volume gets the reclaim policy `Delete`.
    Disk,
    /// The garbage collector deletes an object whose owner does not exist.
    NewOwner,
}

/// A change that Kubernetes cannot undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IrreversibleChange {
    Immutable,
    LargerClaim,
    ReleasedAddress,
}

impl Danger {
    /// Returns true if Kubernetes deletes the volume claims of a StatefulSet.
    pub fn loses_claims(&self) -> bool {
        match self {
            Danger::Destroys { loss, .. } | Danger::UndoDestroys { loss, .. } => {
                matches!(loss, Destruction::AllClaims | Destruction::ClaimsOfPods(_))
            }
            Danger::OtherRetention { .. } | Danger::AutoscalerDeletesClaims => true,
            Danger::In { danger, .. } | Danger::AfterFailure(danger) => danger.loses_claims(),
            _ => false,
        }
    }
}
