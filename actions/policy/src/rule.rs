//! Compiled rules and caps.

use super::condition::CelCondition;
use ledger::{Activity, ConcurrencyScope};
use model::{Ask, MaskedPlan, Quorum, pack};
use std::collections::BTreeSet;
use std::fmt;

/// The word for all queries in `action = ...`.
pub(super) const QUERY: &str = "query";
/// The word for break-glass requests in `action = ...` and `except = ...`.
pub(super) const BREAK_GLASS: &str = "break-glass";

/// A rule of the policy. The first matching rule decides.
#[derive(Clone, Debug)]
pub(super) struct PolicyRule {
    pub name: String,
    /// Names of actions, or `query`, or `break-glass`.
    pub actions: BTreeSet<String>,
    pub when: Option<CelCondition>,
    pub then: Then,
    pub needs_why: bool,
}

impl PolicyRule {
    /// Whether this rule would allow a request that needs a person, and so does not apply to it.
    pub fn is_skipped(&self, need: &NeedsPerson<'_>) -> bool {
        let names =
            |rule: &str| self.when.as_ref().is_some_and(|when| when.uses.shipped_rules.contains(rule));
        match need {
            _ if !matches!(self.then, Then::Allow) => false,
            NeedsPerson::Because(_) => true,
            NeedsPerson::UnlessNamed(rule) => !names(rule),
        }
    }
}

/// Why a person must approve a request, whatever the rules allow.
#[derive(Clone, Copy)]
pub(super) enum NeedsPerson<'a> {
    Because(&'a (dyn fmt::Display + Sync)),
    /// This shipped healing rule made the request. Only a rule that names it can allow the request.
    UnlessNamed(&'a str),
}

impl<'a> NeedsPerson<'a> {
    pub fn of(ask: &'a Ask, plan: Option<&'a MaskedPlan>) -> Option<NeedsPerson<'a>> {
        let asked = ask.approval_reason.as_ref().map(|why| NeedsPerson::Because(why));
        let planned = || Some(NeedsPerson::Because(plan?.blast.approval_reason.as_ref()?));
        let shipped = ask.healing_rule.as_deref().filter(|rule| pack::is_shipped(rule));
        asked.or_else(planned).or(shipped.map(NeedsPerson::UnlessNamed))
    }
}

impl fmt::Display for NeedsPerson<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NeedsPerson::Because(why) => write!(f, "{why}"),
            NeedsPerson::UnlessNamed(rule) => write!(f, "the shipped rule {rule} only proposes"),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Then {
    Allow,
    Refuse {
        message: Option<String>,
    },
    Approve(Quorum),
    /// Refuses the change and offers a pull request for the manifests.
    PullRequest,
}

#[derive(Clone, Debug)]
pub(super) struct Cap {
    pub name: String,
    pub each: ConcurrencyScope,
    pub limit: CapLimit,
    pub when: Option<CelCondition>,
    pub except: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum CapLimit {
    PerHour(u32),
    AtOnce(u32),
}

impl Cap {
    pub fn at_once(&self) -> Option<(&Cap, u32)> {
        if let CapLimit::AtOnce(most) = self.limit { Some((self, most)) } else { None }
    }

    pub fn count(&self, activity: &Activity) -> (u32, u32) {
        match (self.limit, self.each) {
            (CapLimit::PerHour(most), ConcurrencyScope::Person) => (activity.person_last_hour, most),
            (CapLimit::PerHour(most), ConcurrencyScope::Action) => (activity.action_last_hour, most),
            (CapLimit::PerHour(most), ConcurrencyScope::Cluster) => (activity.cluster_last_hour, most),
            (CapLimit::AtOnce(most), ConcurrencyScope::Person) => (activity.person_running, most),
            (CapLimit::AtOnce(most), ConcurrencyScope::Action) => (activity.action_running, most),
            (CapLimit::AtOnce(most), ConcurrencyScope::Cluster) => (activity.cluster_running, most),
        }
    }
}

/// Returns the action name that rules, freezes and caps use for a request.
pub(super) fn policy_action(ask: &Ask) -> &str {
    if ask.break_glass { BREAK_GLASS } else { ask.judged_action() }
}
