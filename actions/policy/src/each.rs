//! Decides about plans that change several objects, such as a file with manifests.
//! The policy decides about each object, and the strictest decision counts.

use super::compiled::Policy;
use super::types::{ExplainedDecision, Facts, RequestFacts};
use model::Decision;

impl Policy {
    pub fn decide(&self, facts: Facts<'_>) -> ExplainedDecision {
        let asks = facts.each();
        let decided = asks.iter().map(|ask| {
            let mut explained =
                self.decide_one(Facts { asked: RequestFacts { ask, ..facts.asked }, ..facts });
            if asks.len() > 1
                && !explained.decision.needs_why()
                && let Decision::Refuse { reason, .. } = &mut explained.decision
            {
                *reason = format!("{} {}: {reason}", ask.target.kind, ask.target.name);
            }
            explained
        });
        let strictest =
            decided.chain(self.decide_equivalents(facts)).reduce(|one, other| self.stricter(one, other));
        let mut explained = strictest.unwrap_or_else(|| unreachable!("there is at least the request itself"));
        self.offer_break_glass(&mut explained, facts.asked, Some(facts.plan));
        explained
    }

    fn stricter(&self, one: ExplainedDecision, other: ExplainedDecision) -> ExplainedDecision {
        if matches!(one.decision, Decision::Refuse { .. }) || self.is_enough(&one.decision, &other.decision) {
            return one;
        }
        if matches!(other.decision, Decision::Refuse { .. }) || self.is_enough(&other.decision, &one.decision)
        {
            return other;
        }
        let reason = "These objects need approvals from different people. Split them into separate requests.";
        let rule = format!("{} and {}", one.decision.rule(), other.decision.rule());
        ExplainedDecision { decision: Decision::refuse(rule, reason.into()), ..other }
    }

    /// Like [`Policy::is_enough`], for the decision of a stored request. While too few were on call,
    /// its rule has named everybody who can be. A new shift does not make that rule stricter.
    pub fn is_still_enough(&self, stored: &Decision, now: &Decision) -> bool {
        match now {
            Decision::Needs { rule, quorum } if rule == stored.rule() => {
                let in_any_shift =
                    Decision::Needs { rule: rule.clone(), quorum: self.with_substitutes(quorum) };
                self.is_enough(stored, now) || self.is_enough(stored, &in_any_shift)
            }
            _ => self.is_enough(stored, now),
        }
    }

    /// Returns true if an approval that was enough for `before` is also enough for `now`.
    pub fn is_enough(&self, before: &Decision, now: &Decision) -> bool {
        match (before, now) {
            (_, Decision::Allow { .. }) => true,
            (Decision::Needs { quorum: before, .. }, Decision::Needs { quorum: now, .. }) => {
                before.votes >= now.votes
                    && before.groups.iter().all(|group| self.is_within(group, &now.groups))
                    && (before.type_cluster || !now.type_cluster)
                    && (before.passkey || !now.passkey)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Quorum;

    fn needs(votes: u32, groups: &[&str], type_cluster: bool) -> Decision {
        let groups = groups.iter().map(ToString::to_string).collect();
        Decision::Needs {
            rule: format!("{votes} votes"),
            quorum: Quorum { votes, groups, within_s: 60 * votes, type_cluster, passkey: false },
        }
    }

    #[test]
    fn an_approval_is_enough_unless_the_policy_is_stricter_now() {
        let people = "[[person]]\nname = \"ann\"\nidentities = [\"console:ann\"]\ngroups = [\"sre\"]\n";
        let on_call = "[[on_call]]\nname = \"on-call\"\nfrom = [\"sre\"]\n";
        let policy =
            Policy::parse("test.toml", &format!("{people}{on_call}"), &crate::CommandNames::default())
                .unwrap();
        let is_enough = |before: &Decision, now: &Decision| policy.is_enough(before, now);
        let allow = Decision::Allow { rule: "all".into() };
        let refuse = Decision::refuse("none".into(), "No.".into());
        let before = needs(2, &["sre"], false);
        for now in [&allow, &before, &needs(1, &["sre"], false), &needs(2, &["dba", "sre"], false)] {
            assert!(is_enough(&before, now), "{now:?}");
        }
        for now in
            [&refuse, &needs(3, &["sre"], false), &needs(2, &["dba"], false), &needs(2, &["sre"], true)]
        {
            assert!(!is_enough(&before, now), "{now:?}");
        }
        assert!(is_enough(&allow, &allow) && !is_enough(&allow, &before));
        let on_call = needs(2, &["on-call"], false);
        assert!(is_enough(&on_call, &before), "too few others are on call now");
        assert!(!is_enough(&before, &on_call));
    }
}
