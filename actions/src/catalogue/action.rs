//! The trait that every action implements. An action makes a plan from a target and parameters.

use super::Catalogue;
use super::definition::Definition;
use crate::policy::Access;
use crate::runbook::Runbook;
use cluster::argument::ArgumentError;
use cluster::objects::KindAndName;
use cluster::{Cluster, ClusterError, Right};
use connect::outside::CallError;
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError, RequestView};
use model::{BlastRadius, Flow, Person, Plan, RequestId, Risk, Target, Verify};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::time::Duration;

pub trait Action: Send + Sync {
    fn definition(&self) -> &'static Definition;

    /// Returns the runbook if the action comes from a `.heal` file.
    fn runbook(&self) -> Option<&Runbook> {
        None
    }

    /// Checks what the parameter types cannot express, before planning.
    /// Use [`ArgumentError::at`] to point at the wrong word. Must not parse a file, because
    /// interfaces parse commands outside their sender's queue (see [`text::compute`]).
    fn check(&self, _target: &KindAndName, _parameters: &Value) -> Result<(), ArgumentError> {
        Ok(())
    }

    /// Returns the objects that a request changes, as far as they are known before planning.
    /// If the policy refuses one of them, no plan is made.
    fn changes(&self, target: &Target, _parameters: &Value) -> Vec<Target> {
        vec![target.clone()]
    }

    /// Returns true if the request is relative to the current state, like a rollback to the
    /// previous revision. If the target gets another release before the run, Petrel ends such a
    /// request instead of planning it again.
    fn is_relative(&self, _parameters: &Value) -> bool {
        false
    }

    /// Returns true if people approve the values to reach, whatever the values are until then. At a
    /// planned start, a new plan for the same objects then keeps the approval (G3). Such an action
    /// must take these values from [`PlanContext::approved`], and write no others.
    fn adapts_at_start(&self) -> bool {
        false
    }

    /// Returns how long before the time in `--at` the change must start.
    fn lead_time(&self, _parameters: &Value) -> SignedDuration {
        SignedDuration::ZERO
    }

    /// Returns how long planning may take, even if the cluster's own limit is shorter.
    fn planning_needs(&self, _target: &Target) -> Duration {
        Duration::ZERO
    }

    /// Returns a plan with all steps of the action.
    /// Planning only reads, and tries changes as server-side dry runs.
    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>>;
}

impl dyn Action {
    pub fn name(&self) -> &'static str {
        self.definition().name
    }

    pub fn is_runbook(&self) -> bool {
        self.runbook().is_some()
    }

    pub fn rights(&self) -> Vec<Right> {
        self.definition().rights()
    }

    pub fn command(&self) -> clap::Command {
        self.definition().command()
    }

    /// Returns the target and the parameters of a typed command, as a request stores them.
    pub fn parse(&self, matches: &clap::ArgMatches) -> Result<(KindAndName, Value), ArgumentError> {
        let (target, given) = self.definition().typed(matches);
        self.read(&target, &given)
    }

    /// Parses a target such as `deploy/checkout` and parameters by name.
    pub fn read(
        &self,
        target: &str,
        given: &Map<String, Value>,
    ) -> Result<(KindAndName, Value), ArgumentError> {
        let (named, parameters) = self.definition().read(target, given)?;
        self.check(&named, &parameters)?;
        Ok((named, parameters))
    }

    /// Adds the file that was attached to a command.
    pub fn attach(
        &self,
        target: &KindAndName,
        parameters: &mut Value,
        file: &str,
    ) -> Result<(), ArgumentError> {
        let parameter = self
            .definition()
            .file()
            .ok_or_else(|| format!("{} does not accept a file; send the command without it", self.name()))?;
        parameters[parameter.key()] = file.into();
        self.check(target, parameters)
    }
}

/// The input for planning an action.
/// `request` and `at` stay the same when a request is planned again.
/// A plan therefore changes only if the cluster has changed.
#[derive(Clone, Copy)]
pub struct PlanContext<'a> {
    pub action: &'static str,
    /// The other actions, which a runbook calls and `undo` reverses.
    pub catalogue: &'a Catalogue,
    /// The risk in the action's definition. A plan has this risk unless the action sets another.
    pub risk: Risk,
    pub cluster: &'a Cluster,
    /// The target without its `uid`, which planning finds.
    pub target: &'a Target,
    /// The checked parameters, with defaults filled in.
    pub parameters: &'a Value,
    /// Planning derives the names of new objects from the request id.
    pub request: RequestId,
    /// The time that the plan uses for timestamps.
    pub at: Timestamp,
    /// Checks that the requester may run a query, such as `describe`, in the target's cluster. Call
    /// this before reading objects other than the target, because the plan reveals them (G13).
    pub may_read: &'a (dyn Fn(&Access) -> Result<(), String> + Sync),
    /// The person who asks for the change.
    pub person: &'a Person,
    /// What a new plan for the same request reuses: the [`Flow::basis`] of the approved plan, or its
    /// rendered Helm chart, which could have other random values if it was rendered again.
    pub approved: Option<&'a Value>,
    /// The requester's earlier requests that this one may correct, newest first.
    pub corrects: &'a [RequestView],
    pub premises: super::Premises<'a>,
    /// True if the policy hides no namespace from anybody, so a plan may name any object (G13).
    pub may_name_all: bool,
    /// Access to stored versions of objects. `None` only in tests without a database.
    pub ledger: Option<&'a Ledger>,
}

impl PlanContext<'_> {
    /// Returns a plan without steps, which the action completes.
    /// The plan has no resourceVersion, so the runner plans again before the first step (G3).
    pub fn blank_plan(&self, summary: String) -> Plan {
        Plan {
            action: self.action.into(),
            parameters: self.parameters.clone(),
            target: self.target.clone(),
            resource_version: String::new(),
            summary,
            steps: Vec::new(),
            diff: String::new(),
            effects: Vec::new(),
            image_change: None,
            blast: BlastRadius::default(),
            risk: self.risk,
            prior: Value::Null,
            undo: Vec::new(),
            flow: Flow::default(),
            verify: Verify { conditions: Vec::new(), within_s: 60 },
        }
    }
}

/// Converts checked parameters to the struct of their action. Fails only if the struct does not
/// match the definition with which the parameters were checked.
pub fn read_parameters<T: DeserializeOwned>(parameters: &Value) -> Result<T> {
    T::deserialize(parameters)
        .map_err(|error| PlanError::Invalid(format!("cannot read the parameters: {error}")))
}

pub type Result<T, E = PlanError> = std::result::Result<T, E>;

/// Why there is no plan. Each message says what to do next.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The action is not possible for this target.
    #[error("{0}")]
    Invalid(String),
    /// An object or a Helm release does not exist. A 404 from the cluster is a `Cluster` error.
    #[error("{0}")]
    NotFound(String),
    /// The target is already as requested.
    #[error("nothing to do: {0}")]
    Nothing(String),
    /// Another request, such as a drill, is in effect on the target. The request itself is valid.
    #[error("{0}")]
    Occupied(String),
    /// Petrel or a chart source is down or busy. A retry can succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A transient error of the database.
    #[error("{0}; try again")]
    Database(LedgerError),
    /// The cluster did not respond, or refused the dry run.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl PlanError {
    /// Returns true if Petrel or a service that it needs is down or busy, so a retry can succeed.
    pub fn is_unavailable(&self) -> bool {
        match self {
            PlanError::Unavailable(_) | PlanError::Database(_) => true,
            PlanError::Cluster(error) => error.is_unavailable(),
            _ => false,
        }
    }
}

impl From<CallError> for PlanError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Failed(why) => PlanError::Invalid(why),
            CallError::NotSent(why) | CallError::Lost(why) => PlanError::Unavailable(why),
        }
    }
}

impl From<LedgerError> for PlanError {
    fn from(error: LedgerError) -> Self {
        if error.is_transient() { PlanError::Database(error) } else { PlanError::Invalid(error.to_string()) }
    }
}

/// Parses a command line without the common options. For the tests of actions.
pub fn typed(action: &'static dyn Action, line: &str) -> Result<(KindAndName, Value), String> {
    let words = shell_words::split(line).map_err(|error| error.to_string())?;
    let matches = action.command().try_get_matches_from(words);
    action.parse(&matches.map_err(|error| error.to_string())?).map_err(String::from)
}
