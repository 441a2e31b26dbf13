//! The database row of a request, and its signed documents.

use crate::database::error::corrupt;
use crate::database::record::{JsonText, row};
use crate::database::rows::read;
use crate::database::time::Time;
use crate::signed::{Document, Signed};
use crate::{Ledger, Result};
use jiff::Timestamp;
use model::{
    Actor, Ask, Decision, Digest, Person, Request, RequestId, RequestState, RoomId, RunFailure, Target,
    UndoWhen,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

row! {
    /// A row of the table `request`.
    pub(crate) struct RequestRow {} with {
        pub ask: Signed<AskColumns>,
        pub plan: Signed<PlanColumns>,
        pub state: StateColumns,
    }
}

row! {
    /// The columns that never change after a request was made.
    #[derive(Serialize)]
    pub(crate) struct AskColumns {
        pub id: Uuid,
        pub key: String,
        pub actor: String,
        pub person: String,
        pub room: Option<String>,
        pub line: String,
        pub why: Option<String>,
        pub ticket: Option<String>,
        pub action: String,
        pub parameters: JsonText,
        /// Whether `parameters` names an address that gets the result.
        pub has_callback: bool,
        pub cluster: String,
        pub namespace: Option<String>,
        pub kind: String,
        pub name: String,
        pub break_glass: bool,
        pub dry_run: bool,
        pub approval_reason: Option<String>,
        pub not_before: Option<Time>,
        pub created_at: Time,
    }
}

impl Document for AskColumns {
    const KIND: &str = "request";
    const TABLE: &str = "request";
    const SIGNATURE: &str = "ask_signature";

    fn name(&self) -> String {
        RequestId(self.id).to_string()
    }
}

row! {
    /// One revision: the plan, and the policy's decision on it.
    #[derive(Clone, Serialize)]
    pub(crate) struct PlanColumns {
        pub id: Uuid,
        pub revision: i32,
        pub plan: JsonText,
        /// Repeats the summary of `plan`, for searches.
        pub summary: String,
        /// Whether `plan` always ends with its undo.
        pub is_temporary: bool,
        pub digest: Vec<u8>,
        /// A [`StoredDecision`].
        pub decision: JsonText,
        pub policy: String,
    }
}

impl Document for PlanColumns {
    const KIND: &str = "plan";
    const TABLE: &str = "request";
    const SIGNATURE: &str = "plan_signature";

    fn name(&self) -> String {
        RequestId(self.id).to_string()
    }
}

row! {
    /// The columns that change while a request goes through its states.
    pub(crate) struct StateColumns {
        pub state: String,
        pub note: Option<String>,
        pub failure: Option<String>,
        pub outcome: Option<JsonText>,
        pub expires_at: Option<Time>,
        pub updated_at: Time,
    } with {
        pub cancellation: Signed<Cancellation>,
        pub success: Signed<Success>,
    }
}

row! {
    #[derive(Serialize)]
    pub(crate) struct Cancellation {
        pub id: Uuid,
        /// Who cancelled the request.
        pub cancel: Option<String>,
        /// Whether that person has also chosen the undo.
        pub cancel_undoes: bool,
    }
}

impl Document for Cancellation {
    const KIND: &str = "cancellation";
    const TABLE: &str = "request";
    const SIGNATURE: &str = "cancel_signature";

    fn name(&self) -> String {
        RequestId(self.id).to_string()
    }
}

row! {
    /// Its signature is the proof behind [`Request::has_succeeded`].
    #[derive(Serialize)]
    pub(crate) struct Success {
        pub id: Uuid,
    }
}

impl Document for Success {
    const KIND: &str = "success";
    const TABLE: &str = "request";
    const SIGNATURE: &str = "success_signature";

    fn name(&self) -> String {
        RequestId(self.id).to_string()
    }
}

/// The policy's decision, with the facts about the request that it was based on.
#[derive(Serialize, Deserialize)]
struct StoredDecision {
    #[serde(flatten)]
    decision: Decision,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    oidc_groups: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cluster_labels: Option<BTreeMap<String, String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    healing_rule: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sent_at: Option<Timestamp>,
}

impl AskColumns {
    pub fn new(Request { id, ask, created_at, .. }: &Request) -> Result<AskColumns> {
        Ok(AskColumns {
            id: id.0,
            key: ask.key.clone(),
            actor: ask.actor.to_string(),
            person: ask.person.0.clone(),
            room: ask.room.as_ref().map(|room| room.0.clone()),
            line: ask.line.clone(),
            why: ask.why.clone(),
            ticket: ask.ticket.clone(),
            action: ask.action.clone(),
            parameters: JsonText::without_nul(&ask.parameters)?,
            has_callback: !ask.parameters["callback"].is_null(),
            cluster: ask.target.cluster.clone(),
            namespace: ask.target.namespace.clone(),
            kind: ask.target.kind.clone(),
            name: ask.target.name.clone(),
            break_glass: ask.break_glass,
            dry_run: ask.dry_run,
            approval_reason: ask.approval_reason.clone(),
            not_before: ask.not_before.map(Time::of),
            created_at: Time::of(*created_at),
        })
    }
}

impl PlanColumns {
    pub fn new(request: &Request) -> Result<PlanColumns> {
        let Request { ask, plan, .. } = request;
        let decision = StoredDecision {
            decision: request.decision.clone(),
            oidc_groups: ask.oidc_groups.clone(),
            cluster_labels: ask.cluster_labels.clone(),
            healing_rule: ask.healing_rule.clone(),
            sent_at: ask.sent_at,
        };
        Ok(PlanColumns {
            id: request.id.0,
            revision: request.revision as i32,
            plan: JsonText::without_nul(plan)?,
            summary: plan.summary.replace('\0', "\u{fffd}"),
            is_temporary: plan.flow.undo == UndoWhen::Always,
            digest: request.digest.0.into(),
            decision: JsonText::without_nul(&decision)?,
            policy: request.policy.clone(),
        })
    }
}

impl Cancellation {
    /// Returns who cancelled a request. A cancellation without a valid signature still counts, with
    /// an unknown actor. Otherwise an attacker could undo a real cancellation by damaging its
    /// signature.
    pub fn by(row: Signed<Cancellation>, ledger: &Ledger) -> Option<Actor> {
        row.unverified().cancel.as_ref()?;
        let by = row.verify(ledger).and_then(|row| row.cancel);
        by.as_deref().unwrap_or("database:unknown").parse().ok()
    }
}

impl RequestRow {
    pub fn id(&self) -> RequestId {
        RequestId(self.ask.unverified().id)
    }

    /// Returns `None` if the request cannot be read or has no valid signature.
    pub fn request(self, ledger: &Ledger) -> Option<Request> {
        self.state.request(self.ask.verify(ledger)?, self.plan.verify(ledger)?, ledger)
    }
}

impl StateColumns {
    /// Joins the verified parts of a request. Returns `None` if they cannot be read.
    pub fn request(self, ask: AskColumns, plan: PlanColumns, ledger: &Ledger) -> Option<Request> {
        let id = RequestId(ask.id);
        self.read(ask, plan, ledger).inspect_err(|error| ledger.ignore(&format!("request {id}"), error)).ok()
    }

    fn read(self, row: AskColumns, plan: PlanColumns, ledger: &Ledger) -> Result<Request> {
        let unreadable = |what: &str| corrupt("read a request", format!("its {what} is invalid"));
        let StoredDecision { decision, oidc_groups, cluster_labels, healing_rule, sent_at } =
            read(&plan.decision.0)?;
        let ask = Ask {
            key: row.key,
            actor: row.actor.parse().map_err(|_| unreadable("actor"))?,
            person: Person(row.person),
            oidc_groups,
            cluster_labels,
            healing_rule,
            room: row.room.map(RoomId),
            line: row.line,
            action: row.action,
            parameters: read(&row.parameters.0)?,
            target: Target {
                cluster: row.cluster,
                namespace: row.namespace,
                kind: row.kind,
                name: row.name,
                uid: None,
            },
            why: row.why,
            ticket: row.ticket,
            break_glass: row.break_glass,
            dry_run: row.dry_run,
            approval_reason: row.approval_reason,
            not_before: row.not_before.map(Time::get),
            sent_at,
        };
        let state = RequestState::named(&self.state).ok_or_else(|| unreadable("state"))?;
        let failure = self.failure.as_deref().and_then(RunFailure::named);
        let outcome = self.outcome.and_then(|json| read::<Box<model::Outcome>>(&json.0).ok());
        Ok(Request {
            id: RequestId(row.id),
            ask,
            revision: plan.revision.unsigned_abs(),
            plan: read(&plan.plan.0)?,
            digest: Digest(plan.digest.try_into().map_err(|_| unreadable("digest"))?),
            decision,
            policy: plan.policy,
            state,
            note: self.note,
            outcome: outcome.filter(|outcome| outcome.state() == state),
            failure: failure.filter(|failure| failure.state() == state),
            expires_at: self.expires_at.map(Time::get),
            cancel: Cancellation::by(self.cancellation, ledger),
            has_succeeded: self.success.verify_if_signed(ledger).is_some(),
            created_at: row.created_at.get(),
            updated_at: self.updated_at.get(),
        })
    }
}
