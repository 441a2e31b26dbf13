//! Input and output of policy decisions.

use jiff::Timestamp;
use ledger::Activity;
use model::{Ask, Decision, Kind, MaskedPlan, ObjectRef, Person, Step, Target, action_name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};

/// The person or machine behind an identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub person: Person,
    pub groups: Vec<String>,
}

/// What the policy knows about a request before planning.
#[derive(Clone, Copy)]
pub struct RequestFacts<'a> {
    pub who: &'a Principal,
    pub ask: &'a Ask,
    pub cluster_labels: &'a BTreeMap<String, String>,
    /// The request counts that caps limit. A request that is planned again does not count itself.
    pub activity: &'a Activity,
    pub now: Timestamp,
}

impl RequestFacts<'_> {
    /// Returns when the change starts if it is approved: now, or at its planned start.
    pub(super) fn starts(&self) -> Timestamp {
        self.ask.not_before.map_or(self.now, |at| at.max(self.now))
    }

    /// Returns true if the change starts later than now.
    pub(super) fn is_planned(&self) -> bool {
        self.starts() > self.now
    }
}

/// The remaining error budgets of workloads in percent, by [`Target::key`]. `None` means unknown.
pub type ErrorBudgets = BTreeMap<String, Option<i64>>;

/// Returns the kind that policy sees. A custom kind named `Namespace` keeps its API group, so that
/// the rules for a namespace do not cover it.
fn kind_of(object: &ObjectRef) -> String {
    match (object.kind.as_str(), model::api_group(&object.api_version)) {
        ("Namespace", group) if !group.is_empty() => format!("Namespace.{group}"),
        (kind, _) => kind.into(),
    }
}

/// Everything that a policy decision depends on.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    pub asked: RequestFacts<'a>,
    pub plan: &'a MaskedPlan,
}

impl Facts<'_> {
    /// Splits the request into one request per changed object, for the policy to decide separately.
    /// Returns only the request itself if the plan needs no separate decisions.
    pub(super) fn each(&self) -> Vec<Ask> {
        let Facts { asked: RequestFacts { ask, .. }, plan } = self;
        let steps = plan.steps.iter().flat_map(|step| step.for_display().with_inner());
        let changed = steps.flat_map(Step::affects).map(|object| {
            Target::new(&plan.target.cluster, object.namespace.as_deref(), kind_of(object), &object.name)
        });
        let mut targets: Vec<Target> = Vec::new();
        if plan.flow.policy_per_object {
            targets.extend(changed);
        } else if ask.action != action_name::DRILL {
            // Permission for the target must not reach beyond its namespace. Drills are exempt,
            // because their cluster-wide webhook affects only their target.
            let scope = |one: &Target| Scope::of_object(&one.kind, one.namespace.as_deref(), &one.name);
            let own = scope(&ask.target);
            targets.push(ask.target.clone());
            targets.extend(changed.filter(|target| scope(target) != own));
        }
        if targets.is_empty() {
            targets.push(ask.target.clone());
        }
        let mut seen = HashSet::new();
        targets.retain(|target| seen.insert(target.clone()));
        targets.into_iter().map(|target| Ask { target, ..(*ask).clone() }).collect()
    }

    /// Returns the requests of [`Facts::each`], plus the request for the command's own target, such
    /// as a Helm release. Freezes and caps apply to that target too. Leaves out a Namespace target,
    /// which for `apply` is only the default namespace of the file.
    pub(super) fn each_and_target(&self) -> Vec<Ask> {
        let (mut asks, ask) = (self.each(), self.asked.ask);
        if ask.target.kind != Kind::Namespace && !asks.contains(ask) {
            asks.push(ask.clone());
        }
        asks
    }
}

/// A decision with its explanation, for `policy explain` and the details of a card.
#[derive(Clone, Debug, PartialEq)]
pub struct ExplainedDecision {
    pub decision: Decision,
    /// One line per evaluated freeze, cap and rule:
    /// `rule "prod needs two": matched: cluster.production`.
    pub trace: Vec<String>,
    pub obstacle: Option<Obstacle>,
}

/// A cause of a refusal that break-glass may overcome. Not stored with the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Freeze,
    TooFewApprovers,
}

/// A query, and the part of a cluster that it reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Access {
    /// The name of the query, such as `get` or `logs`. Conditions see it as `action`.
    pub query: String,
    pub cluster: String,
    pub scope: Scope,
}

impl Access {
    /// Returns the access that people need to see the state of a target.
    /// Plans also show this state.
    pub fn describe(target: &Target) -> Access {
        let scope = Scope::of_object(&target.kind, target.namespace.as_deref(), &target.name);
        Access { query: "describe".into(), cluster: target.cluster.clone(), scope }
    }

    /// Returns the access that people need to see Kubernetes events and incidents.
    pub fn events(cluster: &str, scope: Scope) -> Access {
        Access { query: "events".into(), cluster: cluster.into(), scope }
    }
}

/// The part of a cluster that a query reads. Conditions see it as `target.namespace`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    Namespace(String),
    /// All namespaces at once. A policy condition on the namespace cannot be evaluated for this
    /// scope, so its stricter outcome applies.
    AllNamespaces,
    /// Objects without a namespace, such as nodes. `target.namespace` is empty.
    Cluster,
}

impl Scope {
    /// Returns the scope of a query for namespaced objects. `None` means all namespaces.
    pub fn of(namespace: Option<&str>) -> Scope {
        namespace.map_or(Scope::AllNamespaces, |namespace| Scope::Namespace(namespace.to_string()))
    }

    /// Returns the scope of one object. As in RBAC, a Namespace belongs to itself, so rules about a
    /// namespace also protect its Namespace object.
    ///
    /// Two cases get the scope of all namespaces: a list or selector of Namespaces, and a
    /// `Namespace` inside another namespace, which may be a custom resource.
    pub fn of_object(kind: &str, namespace: Option<&str>, name: &str) -> Scope {
        let is_one = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let is_inside_another = namespace.is_some_and(|namespace| !["", name].contains(&namespace));
        if kind == "Namespace" && (!is_one || is_inside_another) {
            return Scope::AllNamespaces;
        }
        let namespace = if kind == "Namespace" { Some(name) } else { namespace };
        namespace.map_or(Scope::Cluster, |namespace| Scope::Namespace(namespace.to_string()))
    }

    /// Like [`Scope::of_object`], but recognises a custom kind that is named `Namespace`.
    pub fn of_reference(object: &ObjectRef) -> Scope {
        Scope::of_object(&kind_of(object), object.namespace.as_deref(), &object.name)
    }

    /// Returns the value of `target.namespace`, or `None` if it cannot be evaluated.
    pub(super) fn namespace(&self) -> Option<&str> {
        match self {
            Scope::Namespace(namespace) => Some(namespace),
            Scope::AllNamespaces => None,
            Scope::Cluster => Some(""),
        }
    }
}

/// An action of a person on an incident. Rules can allow or refuse it, without approvals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncidentAction {
    /// Take over an incident, or hand it back.
    Take,
    /// Silence the target of an incident.
    Silence,
    /// Unblock healing rules for the target.
    Unblock,
}

impl IncidentAction {
    pub(super) const ALL: [&str; 3] = ["take", "silence", "unblock"];

    /// The name in policy files.
    pub fn as_str(self) -> &'static str {
        IncidentAction::ALL[self as usize]
    }
}

/// The query that lists the clusters and their health. Petrel's interfaces answer this query
/// themselves.
pub const CLUSTERS: &str = "clusters";

pub type Result<T, E = PolicyError> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}:{column}: {message}")]
pub struct PolicyError {
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
    /// What is wrong and how to correct it.
    pub message: String,
}
