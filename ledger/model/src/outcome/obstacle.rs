//! Why an undo has not restored something.

use super::plain;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};

/// `object` is a kind and a name, such as `Deployment checkout`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoObstacle {
    /// `fields` names the fields and their authors. `may_remain` means that the object can still have a
    /// part of the request's change.
    ChangedByOthers {
        object: String,
        fields: String,
        may_remain: bool,
    },
    AlreadyRestored {
        object: String,
    },
    Gone {
        object: String,
    },
    NotChangedByRun {
        object: String,
    },
    /// The service has the values that this undo step would set.
    SettingRestored {
        step: String,
    },
    /// The pull request of a temporary change was merged.
    Merged,
    /// A later request has taken the fields.
    TakenOver,
    Unreadable {
        object: String,
        error: String,
    },
    /// A new workload may have taken over pods. `error` says why Petrel cannot tell.
    MayHaveAdopted {
        object: String,
        error: Option<String>,
    },
    /// The undo of another request would bring the fault of a drill back.
    UnderRepair {
        object: String,
    },
    /// Nobody has answered this question.
    Undecided {
        question: String,
    },
    /// A restored workload has this problem.
    Unverified {
        object: String,
        problem: String,
    },
    /// These settings are restored, but these workloads keep their change.
    MayLackSettings {
        settings: String,
        workloads: String,
    },
    NoUndoSteps,
    PodsWouldReturn,
    RolloutInProgress,
    JobStillRuns,
    /// What a cluster, a service, Helm or an undo step has reported.
    Reported(String),
}

/// Lists obstacles in one sentence.
pub(super) fn in_words(obstacles: &[UndoObstacle]) -> String {
    plain(&obstacles.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
}

impl Display for UndoObstacle {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        use UndoObstacle::*;
        match self {
            ChangedByOthers { object, fields, .. } => {
                write!(f, "someone or something else has changed {object} in the meantime: {fields}")
            }
            AlreadyRestored { object } => write!(f, "{object} already has its previous values"),
            Gone { object } => write!(f, "{object} no longer exists"),
            NotChangedByRun { object } => write!(f, "{object} was not changed by this run"),
            SettingRestored { step } => {
                write!(f, "the service already has the values that \"{step}\" would set")
            }
            TakenOver => f.write_str("a later request has taken these fields over"),
            Merged => f.write_str("the manifests contain the change now"),
            Unreadable { object, error } => write!(f, "{object} cannot be read ({error})"),
            MayHaveAdopted { object, error } => {
                write!(f, "the deletion of {object} could stop pods that existed before")?;
                error.iter().try_for_each(|error| write!(f, " ({error})"))
            }
            UnderRepair { object } => {
                write!(
                    f,
                    "another request is still changing {object}, and its undo would bring the fault back"
                )
            }
            Undecided { question } => {
                write!(f, "{question}, and nobody decided in time whether to undo the change")
            }
            Unverified { object, problem } => {
                write!(f, "Petrel could not verify the restored {object} ({problem})")
            }
            MayLackSettings { settings, workloads } => {
                write!(f, "Petrel restored {settings}, so check that {workloads} can still run")
            }
            NoUndoSteps => f.write_str("this action cannot be undone"),
            PodsWouldReturn => f.write_str("an undo would start the removed pods again"),
            RolloutInProgress => {
                f.write_str("a rollout has not ended, and an undo could remove healthy pods")
            }
            JobStillRuns => f.write_str("a Job has not ended, and an undo would interrupt it"),
            Reported(text) => f.write_str(text),
        }
    }
}
