//! Decides who may read what, and who may act on incidents.
//! Reading and incidents change no cluster, so plans, freezes and caps do not apply.

use super::compiled::Policy;
use super::condition::holds;
use super::evaluate::Evaluation;
use super::rule::{BREAK_GLASS, PolicyRule, QUERY, Then};
use super::types::{Access, IncidentAction, Principal, Scope};
use super::vocabulary::Variables;
use jiff::Timestamp;
use model::{Actor, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// A rule's refusal of a query or an incident action.
pub struct RuleRefusal {
    /// The name of the rule.
    pub rule: String,
    pub reason: String,
}

impl Policy {
    /// Checks whether a person may run a query. The first matching rule for `"query"` decides.
    /// If no rule matches, everybody in the policy file may run it.
    pub fn may_query(
        &self,
        who: &Principal,
        access: &Access,
        labels: &BTreeMap<String, String>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        self.may(QUERY, who, access, Some(labels), now)
    }

    /// Like [`Policy::may_query`], for the history of a cluster that was removed. Its labels are
    /// unknown, so a rule that refuses some labels applies.
    pub fn may_query_removed(&self, who: &Principal, access: &Access, now: Timestamp) -> Result<(), Refusal> {
        self.may(QUERY, who, access, None, now)
    }

    /// Returns true if a person may run a query in every namespace of every possible cluster.
    pub fn may_query_everywhere(&self, who: &Principal, query: &str, now: Timestamp) -> bool {
        let access = Access { query: query.into(), cluster: String::new(), scope: Scope::AllNamespaces };
        self.may(QUERY, who, &access, None, now).is_ok()
    }

    /// Returns true if no rule refuses any query, so that everybody may read everything.
    pub fn allows_all_queries(&self) -> bool {
        let refuses = |rule: &PolicyRule| matches!(rule.then, Then::Refuse { .. });
        !self.rules.iter().any(|rule| rule.actions.contains(QUERY) && refuses(rule))
    }

    /// Returns true if a rule refuses a person all queries in a cluster.
    /// Petrel then acts as if the cluster did not exist.
    pub fn hides(
        &self,
        who: &Principal,
        cluster: &str,
        labels: &BTreeMap<String, String>,
        now: Timestamp,
    ) -> bool {
        let (scope, zone, labels) = (Scope::AllNamespaces, self.zone, Some(labels));
        let variables =
            Variables { who, action: "", cluster, labels, scope: Some(&scope), change: None, now, zone };
        let mut evaluation = Evaluation::new(&variables, &self.env);
        let refuses = |rule: &PolicyRule| matches!(rule.then, Then::Refuse { .. });
        // The query and the namespace are unknown here. If a rule's condition needs them, assume
        // that the person may read something.
        let first = self.rules.iter().filter(|rule| rule.actions.contains(QUERY)).find(|rule| {
            let matches = evaluation.try_match_before_planning(rule.when.as_ref(), &rule.name, "matched");
            matches.unwrap_or(!refuses(rule))
        });
        first.is_some_and(refuses)
    }

    /// Returns false if the rules refuse a person the action `access.query`, whatever its details are.
    /// The cluster is unknown if its name is empty and it has no `labels`.
    pub fn might_allow(
        &self,
        who: &Principal,
        identity: &Actor,
        access: &Access,
        labels: Option<&BTreeMap<String, String>>,
        now: Timestamp,
    ) -> bool {
        let (action, cluster, scope) = (access.query.as_str(), access.cluster.as_str(), Some(&access.scope));
        let variables = Variables { who, action, cluster, labels, scope, change: None, now, zone: self.zone };
        let context = variables.bind_for_form(identity, &self.env);
        let passes = |key: &str| {
            self.rules.iter().filter(|rule| rule.actions.contains(key)).find_map(|rule| {
                let permits = !matches!(rule.then, Then::Refuse { .. });
                holds(rule.when.as_ref(), &context).unwrap_or(permits).then_some(permits)
            })
        };
        match IncidentAction::ALL.contains(&action) {
            true => passes(action).unwrap_or(true),
            false => [action, BREAK_GLASS].into_iter().any(|key| passes(key) == Some(true)),
        }
    }

    /// Checks whether a person may act on an incident. The person must also be allowed to read the
    /// incident (`access`). The first matching rule for this action decides. If no rule matches,
    /// the action is allowed. `labels` is `None` for a cluster that was removed.
    pub fn may_act_on_incident(
        &self,
        action: IncidentAction,
        who: &Principal,
        access: &Access,
        labels: Option<&BTreeMap<String, String>>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        self.may(QUERY, who, access, labels, now)?;
        let access = Access { query: action.as_str().to_string(), ..access.clone() };
        self.may(action.as_str(), who, &access, labels, now)
    }

    /// Returns the people whose permissions decide what a room may show: the members of `groups`,
    /// or everybody for `None`. Petrel does not know who has a group of the identity provider, so
    /// everybody counts as its member. If no rule names a person, one person represents all people
    /// with the same groups and on-call schedules.
    pub fn readers(&self, groups: Option<&BTreeSet<String>>) -> Vec<Principal> {
        let about_person =
            |rule: &PolicyRule| rule.when.as_ref().is_some_and(|when| when.uses.reads("actor.person"));
        let by_name = self.rules.iter().any(|rule| rule.actions.contains(QUERY) && about_person(rule));
        let (mut readers, mut seen) = (Vec::new(), BTreeSet::new());
        for member in self.members.iter().filter(|member| member.human) {
            if !by_name && !seen.insert((&member.groups, &member.on_call)) {
                continue;
            }
            let who = || Principal { person: member.person.clone(), groups: member.groups.clone() };
            if groups.is_none_or(|groups| member.groups.iter().any(|group| groups.contains(group))) {
                readers.push(who());
            }
            let provided = groups.into_iter().flat_map(|groups| groups.intersection(&self.oidc_groups));
            readers.extend(provided.map(|group| self.with_oidc_groups(who(), vec![group.clone()])));
        }
        readers
    }

    fn may(
        &self,
        word: &str,
        who: &Principal,
        access: &Access,
        labels: Option<&BTreeMap<String, String>>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        match self.refusal(word, who, access, labels, now) {
            Some(RuleRefusal { reason, .. }) => Err(Refusal::Policy { reason }),
            None => Ok(()),
        }
    }

    /// Returns the name and the reason of the rule that refuses a query or an incident action.
    pub(super) fn refusal(
        &self,
        word: &str,
        who: &Principal,
        access: &Access,
        labels: Option<&BTreeMap<String, String>>,
        now: Timestamp,
    ) -> Option<RuleRefusal> {
        if !self.rules.iter().any(|rule| rule.actions.contains(word)) {
            return None;
        }
        let Access { query, cluster, scope } = access;
        let variables = Variables {
            who,
            action: query,
            cluster,
            labels,
            scope: Some(scope),
            change: None,
            now,
            zone: self.zone,
        };
        // Ignore `uncertain`, the approval rules that could not be evaluated. Rules for
        // queries and incidents cannot ask for approval.
        let matched = self.first_match(word, None, &mut Evaluation::new(&variables, &self.env)).matched;
        match matched {
            Some(PolicyRule { then: Then::Refuse { message }, name, when, .. }) => {
                let reason = message.clone().unwrap_or_else(|| format!("The rule \"{name}\" refuses this."));
                let by_namespace = when.as_ref().is_some_and(|when| when.uses.reads("target.namespace"));
                let way_out = match scope {
                    Scope::AllNamespaces if by_namespace => {
                        " Some namespaces may be allowed: name one with -n."
                    }
                    _ => "",
                };
                Some(RuleRefusal { rule: name.clone(), reason: reason + way_out })
            }
            _ => None,
        }
    }
}
