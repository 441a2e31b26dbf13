//! The right to write. Every call of a cluster that can change something takes a [`Permit`].

use crate::client::error::{ClusterError, Result};
use model::ObjectRef;

/// The kinds of which Petrel's account in a cluster consists.
const ACCOUNT_KINDS: [&str; 7] =
    ["Namespace", "ServiceAccount", "Secret", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"];

/// Proves that a write may be sent now. A test lists the files that make one.
#[derive(Debug)]
pub struct Permit(Scope);

#[derive(Debug)]
enum Scope {
    Everything,
    /// Commands in containers and on hosts, but no objects.
    Commands,
    Account,
    Object(ObjectRef),
}

impl Permit {
    /// For tests and `petrel heal test`, which play the other users of a cluster.
    pub const FOR_TESTS: &Permit = &Permit(Scope::Everything);

    /// For one step of a run or of a standing plan that has just passed its checks (G2, G3).
    pub fn for_approved_step() -> Permit {
        Permit(Scope::Everything)
    }

    /// For a command that is no step: the script of a healing rule, or a listing for a plan.
    pub fn for_command() -> Permit {
        Permit(Scope::Commands)
    }

    /// For the namespace, the account and the roles that an administrator sets up for Petrel.
    pub fn for_own_account() -> Permit {
        Permit(Scope::Account)
    }

    /// For one object in which Petrel keeps its own state, such as an `Operation` or its Secret.
    pub fn for_own_object(object: &ObjectRef) -> Permit {
        Permit(Scope::Object(object.clone()))
    }

    /// Fails unless the permit covers a write of this object.
    pub(crate) fn check_object(&self, object: &ObjectRef) -> Result<()> {
        let is_covered = match &self.0 {
            Scope::Everything => true,
            Scope::Commands => false,
            Scope::Account => {
                ACCOUNT_KINDS.contains(&object.kind.as_str())
                    && object.name.split('-').next() == Some("petrel")
            }
            Scope::Object(own) => own.is_same(object),
        };
        if is_covered { Ok(()) } else { Err(refusal(&format!("{} {}", object.kind, object.name))) }
    }

    pub(crate) fn check_command(&self) -> Result<()> {
        if matches!(self.0, Scope::Everything | Scope::Commands) { Ok(()) } else { Err(refusal("a command")) }
    }

    /// Fails unless the permit covers every call, as `helm` and services need it.
    pub(crate) fn check_any_call(&self) -> Result<()> {
        if matches!(self.0, Scope::Everything) { Ok(()) } else { Err(refusal("this call")) }
    }
}

pub(super) fn refusal(what: &str) -> ClusterError {
    ClusterError::Invalid { message: format!("Petrel has no permit for {what}; please report this as a bug") }
}
