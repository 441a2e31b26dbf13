//! The gate handles every request for a change, whether a person, a rule or a schedule makes it.
//! The gate makes a plan, asks the policy, and stores the request in one transaction.

mod answer;
mod cancel;
mod explain;
mod last_word;
mod late;
mod namespace;
mod outdated;
mod plan;
mod pull_request;
mod repeated;
mod rights;
mod scheduled;
mod stored;
mod submit;
mod temporary;
mod vote;

pub use answer::RunAnswer;
pub use explain::Explanation;
pub(crate) use last_word::corrected_by;
pub use plan::PlanComparison;
pub(crate) use stored::{approval_covers, may_read, start};
pub use vote::Ballot;

use crate::identity;
use actions::catalogue::Catalogue;
use actions::policy::{Policy, PolicyHandle, Principal};
use cluster::Clusters;
use jiff::Timestamp;
use ledger::{Ledger, LedgerError};
use model::{Actor, Refusal, Request, RequestId, RoomId, entry_kind};
use serde_json::{Value, json};
use text::secret::hide_typed;
use text::shorten::truncate_error;

/// The name that a refusal shows as its rule if the external compliance check refused the plan.
pub(crate) const COMPLIANCE: &str = "compliance";
/// The refusal text for a requester who has lost a group membership since the request was stored.
/// The text does not name the group, because other people can read the refusal.
pub(crate) const LOST_GROUPS: &str =
    "The requester has signed out or lost a group since the first request. Request the change again.";
/// Maximum length of a reason in characters, because Petrel stores reasons forever.
const MAX_REASON_CHARS: usize = 4_000;

/// Plans, authorizes and stores requests for changes. Cloning a `Gate` is cheap.
#[derive(Clone)]
pub struct Gate {
    pub ledger: Ledger,
    pub clusters: Clusters,
    pub catalogue: Catalogue,
    pub policy: PolicyHandle,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SubmitOutcome {
    /// The gate has stored a request. Its state can be refused, awaiting, approved or planned.
    Request {
        request: Box<Request>,
        /// True if this call created the request. False if the caller gets an earlier one, because
        /// the idempotency key was used before, the same change already waits for approval, or
        /// the command has only withdrawn the earlier request.
        is_new: bool,
    },
    /// The gate has stored no request.
    Rejected(Rejection),
}

/// Why the gate has stored no request. The texts contain no secrets.
#[derive(Clone, Debug, PartialEq)]
pub enum Rejection {
    /// An object or a Helm release does not exist. The text is for people.
    NotFound(String),
    /// Planning failed, for example because of an invalid parameter. The text is for people.
    NoPlan(String),
    /// Planning failed because the cluster or Petrel is down or busy, so a retry can succeed. The
    /// text is for people.
    Unavailable(String),
    /// The cluster is already in the requested state. The text is for people.
    NoChange(String),
    /// The gate refuses the request. For example, the identity is unknown, or the policy refuses
    /// every possible plan.
    Refused(Refusal),
}

impl Rejection {
    /// Returns the text for the requester.
    pub fn reason(&self) -> String {
        match self {
            Rejection::NotFound(why)
            | Rejection::NoPlan(why)
            | Rejection::Unavailable(why)
            | Rejection::NoChange(why) => why.clone(),
            Rejection::Refused(refusal) => refusal.to_string(),
        }
    }
}

impl Gate {
    /// Finds the person who owns an identity. Returns `None` if the identity is unknown.
    pub async fn who(&self, actor: &Actor) -> Result<Option<Principal>, LedgerError> {
        identity::who(&self.policy.current(), &self.ledger, actor).await
    }

    /// Returns the refusal for an unknown identity. It says whom to ask for access.
    pub fn unknown_identity(&self, actor: &Actor) -> Refusal {
        unknown_identity(&self.policy.current(), actor)
    }

    /// Finds the person who typed a command.
    /// Returns `None` and writes an audit log entry if the identity is unknown.
    pub async fn admit(
        &self,
        actor: &Actor,
        room: Option<&RoomId>,
        line: &str,
        now: Timestamp,
    ) -> Result<Option<Principal>, LedgerError> {
        let who = self.who(actor).await?;
        if who.is_none() {
            let because = self.unknown_identity(actor).to_string();
            let line = truncate_error(&hide_typed(line));
            let body = json!({ "line": line, "room": room, "because": because });
            self.ledger
                .audit()
                .record_unknown_identity_refusal(entry_kind::ASK_REJECTED, actor.as_str(), None, &body, now)
                .await?;
        }
        Ok(who)
    }

    /// Writes an audit log entry for a refused vote or cancellation, if the request exists.
    async fn record_refusal_if_request_exists(
        &self,
        kind: &str,
        actor: &Actor,
        request: RequestId,
        body: Value,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        if self.ledger.requests().view(request).await?.is_some() {
            self.record_refusal(kind, actor, Some(request), body, now).await?;
        }
        Ok(())
    }

    /// Writes an audit log entry for a refusal.
    /// An unknown identity gets one entry per hour, however often it tries.
    async fn record_refusal(
        &self,
        kind: &str,
        actor: &Actor,
        request: Option<RequestId>,
        body: Value,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        if self.who(actor).await?.is_none() {
            return self
                .ledger
                .audit()
                .record_unknown_identity_refusal(kind, actor.as_str(), None, &body, now)
                .await;
        }
        self.ledger.audit().record(kind, actor.as_str(), request, &body, now).await?;
        Ok(())
    }
}

/// Refuses a reason or a typed confirmation that is too long to store. The caller must not write
/// such a text to the audit log either.
fn refuse_long_text(text: Option<&str>) -> Option<Refusal> {
    (text?.chars().count() > MAX_REASON_CHARS).then(|| Refusal::Invalid {
        reason: format!("A reason or confirmation can have at most {MAX_REASON_CHARS} characters."),
    })
}

fn unknown_identity(policy: &Policy, actor: &Actor) -> Refusal {
    let contact = policy.contact().unwrap_or("the people who maintain the policy file");
    let mut reason = format!(
        "Petrel does not know {actor}. Ask {contact} to add this identity to somebody in the policy file."
    );
    if actor.is_in_chat() {
        reason += &format!(
            " If Petrel knows you in another chat, type `{}` there, and then type the command from the reply here.",
            identity::link_command(actor)
        );
    }
    Refusal::Policy { reason }
}
