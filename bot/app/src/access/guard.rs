//! A guard lists the permissions that a person needs to read a card, a typed line or a picture.
//! Petrel stores the guard with the item, and [`super`] checks it for every reader.

use super::permission;
use actions::catalogue;
use actions::policy::{Access, CLUSTERS, Scope};
use ledger::RequestView;
use model::incident::Group;
use model::{Decision, Person, QuestionKind, Request, RequestState, Target};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The permissions that a reader needs. The default guard admits everybody in the policy file.
/// A guard with an unknown field cannot be parsed, so Petrel never skips a permission.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Guard {
    /// The policy must allow the reader all these queries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<Access>,
    /// Extra permission for the log lines. Readers without it see the card without log lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<Access>,
    /// Extra permission for the description of a fix. Readers without it see the card without the
    /// fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<Access>,
    /// The extra permissions to see earlier changes and fixes on a card. The card omits this
    /// history for readers who lack them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub past: Vec<Access>,
    /// Extra permission for the Kubernetes warning events on the card of a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events: Option<Access>,
    /// Extra permissions for the sentence about the cause of an incident.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cause: Vec<Access>,
    /// Extra permissions for the other incidents with that cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<Access>,
    /// Readers must be allowed to read the requests and incidents of all clusters.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub everything: bool,
    /// The requester, who can cancel the request but not approve it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requester: Option<Person>,
    /// Members of these groups may approve the request, and may always read it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<String>,
    /// The number of approvals that the request needs, if more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub votes: Option<u32>,
    /// The people who have approved a request that waits for more approvals.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<Person>,
}

/// A part of a card that needs an extra permission, such as [`Guard::log`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GuardedPart {
    Log,
    Fix,
    Past,
    Events,
    Cause,
    Symptoms,
}

impl From<Access> for Guard {
    fn from(access: Access) -> Guard {
        Guard { needs: vec![access], ..Guard::default() }
    }
}

impl Guard {
    pub fn everything() -> Guard {
        Guard { everything: true, ..Guard::default() }
    }

    /// Returns the guard for a request's plan, votes, result, picture and log entries. Readers must
    /// be allowed to `describe` every object of the plan. The requester passes this check, because
    /// making the request needs the same rights.
    pub fn request(request: &Request) -> Guard {
        let (approvers, votes) = match &request.decision {
            // Nobody approves a dry run, so approvers get no extra right to read it.
            Decision::Needs { quorum, .. } if !request.ask.dry_run => {
                (quorum.groups.clone(), Some(quorum.votes).filter(|votes| *votes > 1))
            }
            Decision::Needs { .. } | Decision::Allow { .. } | Decision::Refuse { .. } => (Vec::new(), None),
        };
        let requester = Some(request.ask.person.clone());
        let target = Access::describe(&request.plan.target);
        let mut others: BTreeSet<Scope> = request.plan.objects().iter().map(Scope::of_reference).collect();
        others.remove(&target.scope);
        let mut needs = vec![target.clone()];
        needs.extend(others.into_iter().map(|scope| Access { scope, ..target.clone() }));
        Guard { needs, requester, approvers, votes, ..Guard::default() }
    }

    /// Like [`Guard::request`], but also admits the groups that the run asks for approval now.
    pub fn view(view: &RequestView) -> Guard {
        let mut guard = Guard::request(&view.request);
        if view.request.state == RequestState::Awaiting {
            guard.voters.extend(view.votes.iter().map(|vote| vote.person.clone()));
        }
        if let Some(QuestionKind::Approval { quorum, .. }) = view.asks().map(|asked| &asked.asks) {
            guard.approvers.extend(quorum.groups.iter().cloned());
        }
        guard
    }

    /// Guards the stored configuration of an object: its versions, drift, owner and timeline.
    pub fn configuration(target: &Target) -> Guard {
        let describe = Access::describe(target);
        let get = Access { query: permission::GET.into(), ..describe.clone() };
        Guard { needs: vec![describe, get], ..Guard::default() }
    }

    /// Guards an incident's alerts, events, metrics and log lines.
    pub fn incident(group: &Group) -> Guard {
        Guard { log: Some(incident_log(group)), ..incident(group).into() }
    }

    /// Guards a list: a reader needs the permissions of every item.
    pub fn all(guards: impl IntoIterator<Item = Guard>) -> Guard {
        let mut all = Guard::default();
        for guard in guards {
            all.everything |= guard.everything;
            all.needs.extend(guard.needs);
        }
        all.needs.sort();
        all.needs.dedup();
        all
    }

    /// Adds a permission that readers need for a part of the card. If the part stores only one
    /// permission, a second one applies to the whole card.
    pub fn require(&mut self, part: GuardedPart, access: Access) {
        let is_stored = |only: &mut Option<Access>| *only.get_or_insert_with(|| access.clone()) == access;
        let all = match part {
            GuardedPart::Log if is_stored(&mut self.log) => return,
            GuardedPart::Fix if is_stored(&mut self.fix) => return,
            GuardedPart::Events if is_stored(&mut self.events) => return,
            GuardedPart::Log | GuardedPart::Fix | GuardedPart::Events => &mut self.needs,
            GuardedPart::Past => &mut self.past,
            GuardedPart::Cause => &mut self.cause,
            GuardedPart::Symptoms => &mut self.symptoms,
        };
        all.push(access);
        all.sort();
        all.dedup();
    }

    /// Returns the extra permissions, each with the part of the card that needs it.
    pub fn parts(&self) -> impl Iterator<Item = (GuardedPart, &Access)> {
        let log = self.log.iter().map(|access| (GuardedPart::Log, access));
        let fix = self.fix.iter().map(|access| (GuardedPart::Fix, access));
        let events = self.events.iter().map(|access| (GuardedPart::Events, access));
        let lists = [
            (GuardedPart::Past, &self.past),
            (GuardedPart::Cause, &self.cause),
            (GuardedPart::Symptoms, &self.symptoms),
        ];
        let lists = lists.into_iter().flat_map(|(part, all)| all.iter().map(move |access| (part, access)));
        log.chain(fix).chain(events).chain(lists)
    }

    pub fn is_open(&self) -> bool {
        self.needs.is_empty() && self.parts().next().is_none() && !self.everything
    }
}

pub fn requests(cluster: &str) -> Access {
    Access { query: permission::DESCRIBE.into(), cluster: cluster.into(), scope: Scope::AllNamespaces }
}

/// Returns the permission to read a request on an incident's card. A request that covers several
/// namespaces needs the permission for all namespaces.
pub fn fix(request: &Request) -> Access {
    match Guard::request(request).needs.as_slice() {
        [only] => only.clone(),
        _ => requests(&request.plan.target.cluster),
    }
}

/// Returns the permission to read the Kubernetes warning events that a request's run has stored.
pub fn warnings(view: &RequestView) -> Access {
    let namespace = view.run.as_ref().and_then(|run| run.warnings_namespace.as_deref());
    Access::events(&view.request.plan.target.cluster, Scope::of(namespace))
}

/// Returns the permission to read an action's planning errors.
pub fn no_plan(action: &str, target: &Target) -> Access {
    match catalogue::spans_namespaces(action) {
        true => requests(&target.cluster),
        false => Access::describe(target),
    }
}

/// The permission to see a cluster's name and health.
pub fn cluster(name: &str) -> Access {
    Access { query: CLUSTERS.into(), cluster: name.into(), scope: Scope::Cluster }
}

/// The permission to read an incident. Its log lines need an extra permission.
pub fn incident(group: &Group) -> Access {
    let scope = match group {
        Group::Node { .. } => Scope::Cluster,
        Group::Workload { .. } | Group::Object { .. } | Group::Name { .. } => Scope::of(group.namespace()),
    };
    Access::events(group.cluster().unwrap_or_default(), scope)
}

/// The permission to read the log lines of an incident.
pub fn incident_log(group: &Group) -> Access {
    Access { query: permission::LOGS.into(), ..incident(group) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_permission_for_the_fix_guards_the_whole_card() {
        let mut guard = Guard::default();
        guard.require(GuardedPart::Fix, requests("prod"));
        guard.require(GuardedPart::Fix, requests("stage"));
        assert_eq!((guard.fix, guard.needs), (Some(requests("prod")), vec![requests("stage")]));
    }

    #[test]
    fn a_list_needs_the_permissions_of_each_item() {
        let (shop, payroll) = (Scope::of(Some("shop")), Scope::of(Some("payroll")));
        let access = |scope| Access { query: "describe".into(), cluster: "prod".into(), scope };
        let own = Guard { requester: Some(Person("ann".into())), ..access(payroll.clone()).into() };
        let all = Guard::all([access(shop.clone()).into(), own, access(shop.clone()).into()]);
        assert_eq!(all.needs, [access(payroll), access(shop)], "each once");
        assert!(Guard::all([Guard::everything(), Guard::default()]).everything);
    }

    #[test]
    fn a_planning_error_that_can_name_other_namespaces_needs_all_of_them() {
        let target = Target::new("prod", Some("shop"), "Deployment", "checkout");
        assert_eq!(no_plan("scale", &target), Access::describe(&target));
        let names = capacity::BUILT_IN.actions().map(|action| action.name());
        for action in names.filter(|name| name.starts_with("helm-")).chain(["drain", "apply"]) {
            assert_eq!(no_plan(action, &target), requests("prod"), "{action}");
        }
    }

    #[test]
    fn an_open_guard_is_stored_as_an_empty_object() {
        assert_eq!(serde_json::to_string(&Guard::default()).unwrap(), "{}");
        assert_eq!(serde_json::from_str::<Guard>("{}").unwrap(), Guard::default());
        assert!(serde_json::from_str::<Guard>("{\"more\": 1}").is_err(), "the field may be a permission");
    }
}
