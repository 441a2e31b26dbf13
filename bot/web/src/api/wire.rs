//! The JSON types of the API. They are separate from the ledger's types, so that the ledger can
//! change without breaking scripts. The comments become descriptions in `/api/openapi.json`.

use super::action::ActionBody;
use app::cards::{Card, draw};
use cluster::ClusterHealth;
use ledger::RequestView;
use model::{Decision, RunChoice, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

/// A command. Set exactly one of `line`, `words` and `action`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AskBody {
    /// The command as in chat, such as `scale deploy/checkout 6 -n shop -c prod-eu`.
    pub line: Option<String>,
    /// The command as separate words without quotes, such as `["scale", "deploy/checkout", "6"]`.
    pub words: Option<Vec<String>>,
    /// An action with its parameters by name.
    pub action: Option<ActionBody>,
    /// The reason for the change, like `--why`.
    pub why: Option<String>,
    /// The ticket of the change, like `--ticket`.
    pub ticket: Option<String>,
    /// The planned start, like `--at`. RFC 3339 is also possible: `2026-12-27T01:00:00Z`.
    pub at: Option<String>,
    /// The text of a file, for commands such as `apply` that need one.
    pub file: Option<String>,
}

/// The result of a command: a request or a card.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Answered)]
pub struct CommandResponse {
    /// The new request, if the command is a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<ApiRequest>,
    /// The answer, if the command is a query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub card: Option<Value>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum VoteVerdict {
    Approve,
    Deny,
}

impl From<VoteVerdict> for Verdict {
    fn from(verdict: VoteVerdict) -> Verdict {
        match verdict {
            VoteVerdict::Approve => Verdict::Approve,
            VoteVerdict::Deny => Verdict::Deny,
        }
    }
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VoteBody {
    pub verdict: VoteVerdict,
    /// The reason for the vote, which the card shows.
    pub reason: Option<String>,
    /// The name of the cluster, if the request requires it as a confirmation.
    pub typed: Option<String>,
    /// The `digest` of the plan that the voter has seen. Petrel refuses the vote if the plan has
    /// changed. An approval needs the digest if the request has had more than one plan. To approve
    /// the next steps of a run, send the `digest` of its question.
    pub digest: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelBody {
    /// The reason for the cancellation, which the card shows.
    pub reason: Option<String>,
    /// Whether a running request also undoes what it has changed.
    #[serde(default)]
    pub undo: bool,
}

/// What to do about a failed step.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Choice {
    /// Executes the step again, or continues a run that was paused for a break-glass request.
    Retry,
    /// Continues without the step. This needs a reason.
    Skip,
    /// Undoes the changes so far, and ends the run.
    Undo,
}

impl From<Choice> for RunChoice {
    fn from(choice: Choice) -> RunChoice {
        match choice {
            Choice::Retry => RunChoice::Retry,
            Choice::Skip => RunChoice::Skip,
            Choice::Undo => RunChoice::Undo,
        }
    }
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AnswerBody {
    pub choice: Choice,
    /// The reason for the decision, which the card shows.
    pub reason: Option<String>,
    /// The `digest` of the question. Petrel refuses the answer if the run now has another question.
    /// Without a digest, you can answer only the first question. To approve that one, you also
    /// need the digest if people voted on the plan.
    pub digest: Option<String>,
}

/// Selects requests that match all conditions.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RequestsQuery {
    /// States separated by commas, such as `awaiting,approved`.
    pub state: Option<String>,
    pub cluster: Option<String>,
    /// The name of the action, such as `scale`.
    pub action: Option<String>,
    /// The name of the requester.
    pub person: Option<String>,
    /// Search words, separated by spaces. Each must occur in the command, summary, note or reason.
    pub text: Option<String>,
    /// Selects requests that were created before this time (RFC 3339).
    pub before: Option<String>,
    /// Maximum number of results. The default is 50.
    pub limit: Option<u32>,
}

/// Selects entries of the audit log that match all conditions.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct EntriesQuery {
    /// The id of a request.
    pub request: Option<String>,
    /// The identity that caused the entry, such as `slack:T1:U2`.
    pub actor: Option<String>,
    /// A kind such as `vote.approved`, or a group of kinds that ends with a dot: `vote.`.
    pub kind: Option<String>,
    /// Selects entries with a smaller id than this.
    pub before: Option<i64>,
    /// Maximum number of results. The default is 50.
    pub limit: Option<u32>,
}

/// A list of requests without votes and runs, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub struct Requests {
    pub requests: Vec<ApiRequest>,
    /// The value of `before` for older requests, or null at the end. An empty list can have one.
    pub older: Option<String>,
}

/// A list of audit log entries, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub struct Entries {
    pub entries: Vec<ApiEntry>,
    /// The value of `before` for older entries, or null at the end. An empty list can have one.
    pub older: Option<i64>,
}

/// The object that a request changes.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Target)]
pub struct ApiTarget {
    pub cluster: String,
    /// The object's namespace. Null for cluster-scoped objects.
    pub namespace: Option<String>,
    /// The Kubernetes kind, such as `Deployment`.
    pub kind: String,
    pub name: String,
}

/// A request to execute an action.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Request)]
pub struct ApiRequest {
    pub id: String,
    /// The last eight characters of the id, which cards show.
    pub short: String,
    /// The state: `planned`, `awaiting`, `approved`, `running`, `verifying`, `succeeded`,
    /// `unverified`, `refused`, `denied`, `expired`, `cancelled`, `failed`, `rolled_back` or `unknown`.
    pub state: String,
    /// Whether the request has ended, so that its state is final.
    pub done: bool,
    /// The reason for the state.
    pub note: Option<String>,
    /// The command, as the person typed it.
    pub line: String,
    /// The name of the action, such as `scale`.
    pub action: String,
    #[schema(value_type = Object)]
    pub parameters: Value,
    pub target: ApiTarget,
    /// The identity that made the request, such as `slack:T1:U2`.
    pub actor: String,
    /// The person behind the identity.
    pub person: String,
    /// The requester's reason.
    pub why: Option<String>,
    /// The ticket that the change belongs to.
    pub ticket: Option<String>,
    /// The time when an approved change starts (RFC 3339).
    pub planned_start: Option<String>,
    /// What the action does, in one sentence.
    pub summary: String,
    /// The diff from the server-side dry run, in unified format. Lists of requests replace a diff
    /// of more than 16 KiB by a note.
    pub diff: String,
    /// The risk of the change: `low`, `medium` or `high`.
    pub risk: String,
    /// The number of the current plan. It increases when Petrel creates a new plan.
    pub revision: u32,
    /// Identifies the current plan and its revision, for votes.
    pub digest: String,
    /// The policy's decision, with the rule that made it.
    #[schema(value_type = Object)]
    pub decision: Decision,
    /// The version of the policy file.
    pub policy: String,
    /// The time when the request was created (RFC 3339).
    pub created_at: String,
    /// The time of the last change (RFC 3339).
    pub updated_at: String,
    /// The request cannot run after this time (RFC 3339).
    pub expires_at: Option<String>,
    /// The votes on the current plan. Null in lists.
    pub votes: Option<Vec<ApiVote>>,
    /// The run of the current plan. Null in lists.
    pub run: Option<ApiRun>,
    /// The card as chats show it. Null in lists.
    #[schema(value_type = Option<Object>)]
    pub card: Option<Value>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Vote)]
pub struct ApiVote {
    pub person: String,
    /// The identity that voted.
    pub actor: String,
    /// Either `approve` or `deny`.
    pub verdict: &'static str,
    pub reason: Option<String>,
    /// The time of the vote (RFC 3339).
    pub at: String,
}

/// The execution of a request.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Run)]
pub struct ApiRun {
    pub id: String,
    /// The phase of the run: `act`, `verify`, `undo` or `done`.
    #[schema(value_type = String)]
    pub phase: model::Phase,
    /// How often workers have claimed the run. The number is above 1 if a worker stopped before the
    /// end.
    pub attempt: u32,
    /// The latest progress message.
    pub progress: Option<String>,
    /// Kubernetes warning events of the verified workload, one in each line. Null if there are
    /// none, or if you may not query `events` in its namespace.
    pub warnings: Option<String>,
    /// The question that the run asks now. Send `approve` and `deny` to the endpoint for votes, and
    /// other choices to the endpoint for answers.
    pub question: Option<Question>,
    /// The start of the run (RFC 3339).
    pub started_at: Option<String>,
    /// The end of the run (RFC 3339).
    pub ended_at: Option<String>,
    pub steps: Vec<ApiStep>,
}

/// A decision that a run waits for. The card and `progress` describe it.
#[derive(Debug, Serialize, ToSchema)]
pub struct Question {
    /// The possible choices: either `approve` and `deny`, or some of `retry`, `skip` and `undo`.
    pub choices: Vec<&'static str>,
    /// The digest of the question, for the answer.
    pub digest: String,
}

/// A step that the run has started.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Step)]
pub struct ApiStep {
    /// The phase of the step: `act`, `stop` or `undo`.
    #[schema(value_type = String)]
    pub phase: model::Phase,
    /// The position in the plan, starting at 0. For `stop`, the position among the steps of all `on
    /// stop` blocks.
    pub index: u32,
    /// The state of the step: `intended`, `done`, `failed`, `skipped` or `unknown`.
    #[schema(value_type = String)]
    pub state: model::StepState,
    /// The result that Petrel read back from the cluster.
    #[schema(value_type = Option<Object>)]
    pub outcome: Option<Value>,
}

impl ApiRequest {
    /// Returns a request for lists, without votes, run and card.
    pub fn brief(request: &model::Request) -> ApiRequest {
        let (ask, plan) = (&request.ask, &request.plan);
        ApiRequest {
            id: request.id.to_string(),
            short: request.id.short(),
            state: request.state.as_str().into(),
            done: request.state.is_final(),
            note: request.note.clone(),
            line: ask.line.clone(),
            action: ask.action.clone(),
            parameters: app::shown::parameters(plan),
            target: ApiTarget::from(&plan.target),
            actor: ask.actor.to_string(),
            person: ask.person.to_string(),
            why: ask.why.clone(),
            ticket: ask.ticket.clone(),
            planned_start: ask.not_before.map(|at| at.to_string()),
            summary: plan.summary.clone(),
            diff: plan.diff.clone(),
            risk: plan.risk.to_string(),
            revision: request.revision,
            digest: request.digest_for_votes().to_string(),
            decision: request.decision.clone(),
            policy: request.policy.clone(),
            created_at: request.created_at.to_string(),
            updated_at: request.updated_at.to_string(),
            expires_at: request.expires_at.map(|at| at.to_string()),
            votes: None,
            run: None,
            card: None,
        }
    }

    /// Returns a request with its votes, run and card.
    pub fn full(view: &RequestView, card: &Card) -> ApiRequest {
        ApiRequest {
            note: view.note(),
            votes: Some(view.votes.iter().map(ApiVote::from).collect()),
            run: view.run.as_ref().map(|run| ApiRun::new(run, view)),
            card: Some(draw::json(card)),
            ..ApiRequest::brief(&view.request)
        }
    }
}

impl From<&model::Target> for ApiTarget {
    fn from(target: &model::Target) -> ApiTarget {
        let model::Target { cluster, namespace, kind, name, .. } = target.clone();
        ApiTarget { cluster, namespace, kind, name }
    }
}

impl From<&model::Vote> for ApiVote {
    fn from(vote: &model::Vote) -> ApiVote {
        ApiVote {
            person: vote.person.to_string(),
            actor: vote.actor.to_string(),
            verdict: vote.verdict.as_str(),
            reason: vote.reason.clone(),
            at: vote.at.to_string(),
        }
    }
}

impl ApiRun {
    fn new(run: &model::Run, view: &RequestView) -> ApiRun {
        ApiRun {
            id: run.id.to_string(),
            phase: run.phase,
            attempt: run.attempt,
            progress: run.progress.clone(),
            warnings: run.warnings.clone(),
            question: run.asks().map(|question| Question::new(question, view)),
            started_at: run.started_at.map(|at| at.to_string()),
            ended_at: run.ended_at.map(|at| at.to_string()),
            steps: view.steps.iter().map(ApiStep::from).collect(),
        }
    }
}

impl Question {
    fn new(question: &model::RunQuestion, view: &RequestView) -> Question {
        let choices = question.choices(&view.request.plan, &view.steps);
        Question {
            choices: choices.into_iter().map(RunChoice::as_str).collect(),
            digest: question.digest().to_string(),
        }
    }
}

impl From<&model::StepRecord> for ApiStep {
    fn from(step: &model::StepRecord) -> ApiStep {
        ApiStep { phase: step.phase, index: step.index, state: step.state, outcome: step.outcome.clone() }
    }
}

/// An entry of the audit log.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Entry)]
pub struct ApiEntry {
    pub id: i64,
    /// The position in the hash chain. Null until the entry is sealed.
    pub seq: Option<i64>,
    /// The time of the entry (RFC 3339).
    pub at: String,
    /// The kind of entry, such as `vote.approved`.
    pub kind: String,
    /// The identity that caused the entry.
    pub actor: String,
    pub request: Option<String>,
    #[schema(value_type = Object)]
    pub body: Value,
}

impl From<ledger::Entry> for ApiEntry {
    fn from(entry: ledger::Entry) -> ApiEntry {
        let ledger::Entry { id, seq, at, kind, actor, request, body } = entry;
        ApiEntry { id, seq, at: at.to_string(), kind, actor, request: request.map(|id| id.to_string()), body }
    }
}

/// A draft of a runbook.
#[derive(Debug, Serialize, ToSchema)]
pub struct RunbookDraft {
    /// The content of a `.heal` file. Its comments show where a person must decide.
    pub text: String,
}

/// A cluster with its health.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Cluster)]
pub struct ApiCluster {
    pub name: String,
    /// The Kubernetes version, such as `v1.36.1`. Null if the cluster does not respond.
    pub version: Option<String>,
    /// The duration of the last successful call.
    pub latency_ms: Option<u64>,
    pub nodes_ready: Option<u32>,
    pub nodes: Option<u32>,
    /// The reason why the cluster is not healthy.
    pub trouble: Option<String>,
    /// The labels from the configuration.
    pub labels: BTreeMap<String, String>,
}

impl From<ClusterHealth> for ApiCluster {
    fn from(health: ClusterHealth) -> ApiCluster {
        let ClusterHealth { name, version, latency_ms, nodes, trouble, labels } = health;
        let (nodes_ready, nodes) = nodes.unzip();
        ApiCluster { name, version, latency_ms, nodes_ready, nodes, trouble, labels }
    }
}
