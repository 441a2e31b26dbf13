//! A compiled policy, with its people and machines.

use super::condition::CelCondition;
use super::freeze::Freeze;
use super::rule::{BREAK_GLASS, Cap, PolicyRule, QUERY, Then};
use super::types::{Access, ErrorBudgets, PolicyError, Principal};
use cel::Env;
use cluster::KubernetesUser;
use jiff::{SignedDuration, Timestamp};
use model::incident::{Matcher, Silence};
use model::{Actor, MaskedPlan, Person, Refusal, Request, Target};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use uuid::Uuid;

/// How long Kubernetes can take to bring a changed ConfigMap to all pods.
const ROLLOUT_OF_A_FILE: SignedDuration = SignedDuration::from_mins(2);

#[derive(Clone)]
pub struct Policy {
    pub(super) version: String,
    /// When this replica first read this version.
    pub(super) read_at: Timestamp,
    pub(super) contact: Option<String>,
    pub(super) zone: chrono_tz::Tz,
    pub(super) members: Vec<Member>,
    /// The machine for those of Petrel's own identities that the file leaves out.
    pub(super) built_in: Option<Member>,
    /// Groups that the identity provider can assign to people.
    pub(super) oidc_groups: BTreeSet<String>,
    pub(super) by_identity: HashMap<Actor, usize>,
    pub(super) rotations: Vec<Rotation>,
    pub(super) rules: Vec<PolicyRule>,
    pub(super) freezes: Vec<Freeze>,
    pub(super) caps: Vec<Cap>,
    pub(super) env: Arc<Env>,
    pub(super) warnings: Vec<PolicyError>,
    pub(super) actions_with_file: Vec<&'static str>,
    /// Error budgets of workloads that have an objective. A worker updates them.
    pub(super) budgets: Arc<ErrorBudgets>,
    /// Current and future maintenance. A worker updates it. `None` if it was never read.
    pub(super) maintenance: Option<Arc<[Silence]>>,
}

/// A person or machine of the policy file.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub person: Person,
    pub identities: Vec<Actor>,
    pub groups: Vec<String>,
    /// True for people, false for machines. Machines can never vote.
    pub human: bool,
    /// The user that Petrel impersonates in Kubernetes. `None` means the person's name.
    pub kubernetes_user: Option<String>,
    /// The name in on-call schedules. `None` means the person's name.
    pub on_call_as: Option<String>,
    /// The names of the [`Rotation`]s in which this person is on call now.
    pub on_call: Vec<String>,
}

/// An `[[on_call]]` entry of the policy file. Rules use its name like a group.
#[derive(Clone, Debug)]
pub(super) struct Rotation {
    pub name: String,
    /// Members of these groups can be on call.
    pub from: Vec<String>,
    /// True if a schedule names members who are on call now.
    /// If no schedule names a member, all members count as on call.
    pub is_selected: bool,
    /// True until this replica has read the schedule or has given up. Meanwhile nobody is on call.
    pub is_unread: bool,
}

impl Rotation {
    pub fn includes(&self, member: &Member) -> bool {
        member.human && member.groups.iter().any(|group| self.from.contains(group))
    }
}

impl Policy {
    /// Returns the first 12 hexadecimal digits of the policy file's SHA-256.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Returns true if this policy has replaced the one that decided about a request.
    pub fn is_newer_than(&self, request: &Request, now: Timestamp) -> bool {
        self.version != request.policy && !self.may_be_outdated_at(request.created_at, now)
    }

    /// Returns true if another replica may have used a newer file than this one at the time `at`.
    /// Replicas get a new file at different times.
    pub fn may_be_outdated_at(&self, at: Timestamp, now: Timestamp) -> bool {
        self.read_at < at && now < at + ROLLOUT_OF_A_FILE
    }

    /// Returns warnings about suspicious conditions, empty groups, and rules that lack approvers.
    pub fn warnings(&self) -> &[PolicyError] {
        &self.warnings
    }

    /// Returns the names of the clusters that conditions mention.
    pub fn named_clusters(&self) -> BTreeSet<&String> {
        self.conditions().flat_map(|condition| &condition.uses.clusters).collect()
    }

    /// Returns the names of the cluster labels that conditions read.
    pub fn named_cluster_labels(&self) -> BTreeSet<&String> {
        self.conditions().flat_map(|condition| &condition.uses.cluster_labels).collect()
    }

    fn conditions(&self) -> impl Iterator<Item = &CelCondition> {
        let rules = self.rules.iter().map(|rule| &rule.when);
        let freezes = self.freezes.iter().map(|freeze| &freeze.when);
        rules.chain(freezes).chain(self.caps.iter().map(|cap| &cap.when)).flatten()
    }

    pub fn is_machine(&self, person: &Person) -> bool {
        self.members.iter().chain(&self.built_in).any(|member| member.person == *person && !member.human)
    }

    /// Refuses a machine.
    pub fn require_person(&self, person: &Person) -> Result<(), Refusal> {
        if self.is_machine(person) {
            return Err(Refusal::Policy { reason: "Machine accounts cannot do this. Ask a person.".into() });
        }
        Ok(())
    }

    /// Returns the contact from the policy file whom unknown users should ask for access.
    pub fn contact(&self) -> Option<&str> {
        self.contact.as_deref()
    }

    /// Returns the person or machine with this identity, or `None` if the policy file has none.
    pub fn who(&self, actor: &Actor) -> Option<Principal> {
        let wildcard = every(actor);
        let member = match self.by_identity.get(actor).or_else(|| self.by_identity.get(wildcard.as_ref()?)) {
            Some(index) => &self.members[*index],
            None => {
                let wildcard = wildcard?;
                self.built_in.as_ref().filter(|member| member.identities.contains(&wildcard))?
            }
        };
        Some(Principal { person: member.person.clone(), groups: member.groups.clone() })
    }

    /// Adds the groups that the identity provider assigns, if the policy file lists them.
    pub fn with_oidc_groups(&self, who: Principal, given: Vec<String>) -> Principal {
        let Principal { person, mut groups } = who;
        for group in given {
            if self.oidc_groups.contains(&group) && !groups.contains(&group) {
                groups.push(group);
            }
        }
        Principal { person, groups }
    }

    /// Returns the groups that a person has only from the identity provider.
    pub fn oidc_groups_of(&self, who: &Principal) -> Vec<String> {
        let in_file = self.person(&who.person).map(|who| who.groups).unwrap_or_default();
        who.groups.iter().filter(|group| !in_file.contains(group)).cloned().collect()
    }

    /// Returns true if the identity provider has removed a person from one of the `given` groups.
    /// Without this check, the person could escape the freezes, caps and rules of that group.
    pub fn has_lost_any(&self, who: &Principal, given: &[String]) -> bool {
        given.iter().any(|group| self.oidc_groups.contains(group) && !who.groups.contains(group))
    }

    /// Returns a person or machine by name, or `None` if the policy file does not contain it.
    pub fn person(&self, person: &Person) -> Option<Principal> {
        let member = self.members.iter().chain(&self.built_in).find(|member| member.person == *person)?;
        Some(Principal { person: member.person.clone(), groups: member.groups.clone() })
    }

    /// Returns true if a target is in maintenance at this time, or `None` if that is not known yet.
    pub(super) fn is_in_maintenance(&self, target: &Target, at: Timestamp) -> Option<bool> {
        let scope = Access::describe(target).scope;
        let covers = |silence: &Silence| {
            let place = silence.maintenance().filter(|_| (silence.from..silence.until).contains(&at));
            place.is_some_and(|(cluster, namespace)| {
                cluster == target.cluster && (namespace.is_none() || scope.namespace() == namespace)
            })
        };
        Some(self.maintenance.as_ref()?.iter().any(covers))
    }

    /// Returns two best-case copies of the policy, one with and one without maintenance in the
    /// target's cluster. In both copies, no error budget is spent.
    pub fn at_best(&self, target: &Target) -> [Policy; 2] {
        let maintenance = Silence {
            id: Uuid::nil(),
            matcher: Matcher { cluster: Some(target.cluster.clone()), ..Matcher::default() },
            from: Timestamp::MIN,
            until: Timestamp::MAX,
            by: String::new(),
            why: String::new(),
            ends: None,
            incident: None,
            seen: None,
        };
        [vec![maintenance], Vec::new()].map(|maintenance| Policy {
            budgets: Arc::default(),
            maintenance: Some(maintenance.into()),
            ..self.clone()
        })
    }

    /// Returns the lowest remaining error budget of the workloads that a plan changes, in percent.
    /// Returns 100 if no workload has an objective, and `None` if one of the budgets is unknown.
    pub(super) fn error_budget(&self, plan: &MaskedPlan) -> Option<i64> {
        if self.budgets.is_empty() {
            return Some(100);
        }
        let mut budgets = plan.changed().into_iter().filter_map(|workload| self.budgets.get(&workload));
        budgets.try_fold(100, |lowest, left| Some(lowest.min((*left)?)))
    }

    /// Returns true if the rules can allow or approve some request for this action.
    pub fn enables_action(&self, action: &str) -> bool {
        self.can_pass(action).unwrap_or(false) || self.can_pass(BREAK_GLASS).unwrap_or(false)
    }

    /// Returns true if the rules can allow some query.
    pub fn enables_queries(&self) -> bool {
        self.can_pass(QUERY).unwrap_or(true)
    }

    /// Returns whether the rules can permit this action at all. The first rule that can permit it,
    /// or that always refuses it, decides. Returns `None` if there is no such rule.
    fn can_pass(&self, action: &str) -> Option<bool> {
        let mut rules = self.rules.iter().filter(|rule| rule.actions.contains(action));
        rules.find_map(|rule| match (&rule.then, &rule.when) {
            (Then::Allow | Then::Approve(_) | Then::PullRequest, _) => Some(true),
            (Then::Refuse { .. }, None) => Some(false),
            (Then::Refuse { .. }, Some(_)) => None,
        })
    }

    /// Returns the Kubernetes user of a person, for clusters with `impersonate = true`.
    /// Returns `None` for machines and unknown people.
    pub fn kubernetes_user(&self, person: &Person) -> Option<KubernetesUser> {
        let member = self.members.iter().find(|member| member.person == *person && member.human)?;
        Some(member.in_kubernetes())
    }

    /// Returns the Kubernetes users of all people, for clusters with `impersonate = true`.
    pub fn kubernetes_users(&self) -> Vec<KubernetesUser> {
        self.members.iter().filter(|member| member.human).map(Member::in_kubernetes).collect()
    }

    /// Returns true if the policy has no person, no machine and no group of the identity provider.
    pub fn admits_nobody(&self) -> bool {
        self.members.is_empty() && self.oidc_groups.is_empty()
    }

    /// Returns all people and machines with their identities and groups.
    pub fn people(&self) -> Vec<(Person, Vec<Actor>, Vec<String>)> {
        let members = self.members.iter();
        members
            .map(|member| (member.person.clone(), member.identities.clone(), member.groups.clone()))
            .collect()
    }
}

impl Member {
    fn in_kubernetes(&self) -> KubernetesUser {
        let name = self.kubernetes_user.as_ref().unwrap_or(&self.person.0).clone();
        KubernetesUser { name, groups: self.groups.clone() }
    }
}

/// Returns true if Petrel itself makes the requests of this identity, not a person or a script.
pub(super) fn is_internal(actor: &Actor) -> bool {
    matches!(actor.kind(), "alert" | "schedule" | "forecast")
}

/// Returns the wildcard for an identity of Petrel itself: `alert:*` matches every alert.
/// Identities of people and scripts have no wildcard.
fn every(actor: &Actor) -> Option<Actor> {
    is_internal(actor).then(|| format!("{}:*", actor.kind()).parse().ok()).flatten()
}
