//! Applies freezes and caps: whether they refuse a request, and when an approved request may start.

use super::compiled::Policy;
use super::evaluate::Evaluation;
use super::freeze::InForce;
use super::rule::{Cap, CapLimit, policy_action};
use super::types::{Facts, Principal, RequestFacts};
use jiff::Timestamp;
use ledger::{ConcurrencyLimit, ConcurrencyScope, CountSelection, LimitReached, Start};
use model::{Ask, Decision, Note, Refusal, approval_ends};

impl Policy {
    pub(super) fn freeze_in_force(
        &self,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Option<InForce<'_>> {
        let key = policy_action(asked.ask);
        for freeze in &self.freezes {
            let name = &freeze.name;
            if !freeze.is_active(asked.starts()) {
                evaluation.note(format!("freeze \"{name}\": not active"));
                continue;
            }
            if freeze.except.contains(key) {
                evaluation.note(format!("freeze \"{name}\": {key} is exempt"));
                continue;
            }
            let subject = format!("freeze \"{name}\"");
            if evaluation.matches_or_true(freeze.when.as_ref(), &subject, "in force") {
                return Some(InForce { freeze, ends: freeze.until(asked.starts()) });
            }
        }
        None
    }

    pub(super) fn refusal_by_caps(
        &self,
        asked: &RequestFacts<'_>,
        evaluation: &mut Evaluation<'_>,
    ) -> Option<Decision> {
        let key = policy_action(asked.ask);
        for cap in self.caps.iter().filter(|cap| !cap.except.contains(key)) {
            // Requests that run now do not affect a request that starts later.
            if asked.is_planned() && cap.at_once().is_some() {
                continue;
            }
            let name = &cap.name;
            let (count, maximum) = cap.count(asked.activity);
            if count < maximum {
                evaluation.note(format!("cap \"{name}\": {count} of {maximum}"));
                continue;
            }
            let subject = format!("cap \"{name}\" ({count} of {maximum})");
            if evaluation.matches_or_true(cap.when.as_ref(), &subject, "reached") {
                let reason = cap_reached_text(name, cap.each, cap.limit, count, asked.who, asked.ask);
                return Some(Decision::refuse(cap_rule(name), reason));
            }
        }
        None
    }

    /// Returns the concurrency caps that apply to the target or to any object of the plan.
    /// The transaction that stores the request checks them again, because counts can be outdated.
    pub fn concurrency_limits(&self, facts: Facts<'_>) -> Vec<ConcurrencyLimit> {
        let key = policy_action(facts.asked.ask);
        let caps: Vec<(&Cap, u32)> =
            self.caps.iter().filter(|cap| !cap.except.contains(key)).filter_map(Cap::at_once).collect();
        if caps.is_empty() {
            return Vec::new();
        }
        let asks = facts.each_and_target();
        let applies = |cap: &Cap, ask: &Ask| {
            let asked = RequestFacts { ask, ..facts.asked };
            self.evaluation(&asked, Some(facts.plan)).may_hold(cap.when.as_ref())
        };
        let caps = caps.into_iter().filter(|(cap, _)| asks.iter().any(|ask| applies(cap, ask)));
        caps.map(|(cap, at_once)| ConcurrencyLimit { cap: cap.name.clone(), each: cap.each, at_once })
            .collect()
    }

    /// Returns when an approved request may start.
    /// Fails if a freeze lasts longer than the approval.
    pub fn start(&self, facts: Facts<'_>) -> Result<Start, Refusal> {
        if self.is_freeze_time(facts.asked.now) {
            for ask in facts.each_and_target() {
                let asked = RequestFacts { ask: &ask, ..facts.asked };
                if let Some(in_force) =
                    self.freeze_in_force(&asked, &mut self.evaluation(&asked, Some(facts.plan)))
                {
                    return in_force.wait(asked.now, ask.not_before.is_some()).map(Start::After);
                }
            }
        }
        Ok(Start::WithinLimits(self.concurrency_limits(facts)))
    }

    /// Returns a warning if a freeze covers the planned start of a request.
    pub fn frozen_start(&self, facts: Facts<'_>) -> Option<Note> {
        if !facts.asked.is_planned() {
            return None;
        }
        let asks = facts.each_and_target();
        let in_force = asks.iter().find_map(|ask| {
            let asked = RequestFacts { ask, ..facts.asked };
            let mut evaluation = self.evaluation(&asked, Some(facts.plan));
            self.freeze_in_force(&asked, &mut evaluation)
        })?;
        let (name, end) = (&in_force.freeze.name, in_force.end());
        let ends_in_time = in_force.ends_at().is_some_and(|at| at < approval_ends(facts.asked.starts()));
        Some(Note::FrozenStart { freeze: name.to_string(), end, ends_in_time })
    }

    /// Returns true if freezes or concurrency caps can delay approved requests now.
    /// If it returns false, callers can skip [`Policy::start`].
    pub fn may_delay(&self, now: Timestamp) -> bool {
        self.caps.iter().any(|cap| cap.at_once().is_some()) || self.is_freeze_time(now)
    }

    fn is_freeze_time(&self, now: Timestamp) -> bool {
        self.freezes.iter().any(|freeze| freeze.is_active(now))
    }

    /// Returns which request counts are needed to evaluate the caps.
    pub fn needed_counts(&self) -> CountSelection {
        let mut counted = CountSelection::default();
        for cap in &self.caps {
            match (cap.limit, cap.each) {
                (CapLimit::PerHour(_), ConcurrencyScope::Person) => counted.person_last_hour = true,
                (CapLimit::PerHour(_), ConcurrencyScope::Action) => counted.action_last_hour = true,
                (CapLimit::PerHour(_), ConcurrencyScope::Cluster) => counted.cluster_last_hour = true,
                (CapLimit::AtOnce(_), _) => counted.running = true,
            }
        }
        counted
    }
}

/// Returns the refusal if a concurrency cap is reached.
pub fn refused_by(full: &LimitReached, who: &Principal, ask: &Ask) -> Decision {
    let ConcurrencyLimit { cap, each, at_once } = &full.limit;
    let reason = cap_reached_text(cap, *each, CapLimit::AtOnce(*at_once), full.running, who, ask);
    Decision::refuse(cap_rule(cap), reason)
}

fn cap_rule(name: &str) -> String {
    format!("cap {name}")
}

fn cap_reached_text(
    name: &str,
    each: ConcurrencyScope,
    limit: CapLimit,
    count: u32,
    who: &Principal,
    ask: &Ask,
) -> String {
    let (cluster, action) = (&ask.target.cluster, ask.judged_action());
    let of = match each {
        ConcurrencyScope::Person => format!("by {}", who.person),
        ConcurrencyScope::Action => format!("to {action} on {cluster}"),
        ConcurrencyScope::Cluster => format!("on {cluster}"),
    };
    match limit {
        CapLimit::PerHour(maximum) => format!(
            "The cap \"{name}\" allows {maximum} requests {of} per hour, and there were {count}. Try again later."
        ),
        CapLimit::AtOnce(maximum) => format!(
            "The cap \"{name}\" allows {maximum} running requests {of}, and {count} are running. Wait until one ends."
        ),
    }
}
