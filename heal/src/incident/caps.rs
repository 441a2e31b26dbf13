//! Limits how many healings may start per hour for each workload, namespace and cluster (G8).
//! These limits apply in addition to the `limit` clauses of rules.

use crate::rules::RuleHistory;
use jiff::{SignedDuration, Timestamp};
use language::ast::LimitScope;
use model::incident::{Group, HealingAttempt};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// The period in which healings are counted.
    pub window: SignedDuration,
    /// Maximum number of healings of one workload or node, by all rules.
    pub workload: usize,
    /// Maximum number of healings in one namespace, by all rules.
    pub namespace: usize,
    /// Maximum number of healings in one cluster, by all rules.
    pub cluster: usize,
}

impl Default for Caps {
    fn default() -> Caps {
        Caps { window: SignedDuration::from_hours(1), workload: 4, namespace: 10, cluster: 20 }
    }
}

/// The limit that another healing would exceed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ExceededCap {
    pub scope: LimitScope,
    pub count: usize,
    pub window: SignedDuration,
    /// When the next healing may start. `None` if the limit is 0.
    pub until: Option<Timestamp>,
}

impl fmt::Display for ExceededCap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, scope, window) = (self.count, self.scope.word(), self.window);
        match self.until {
            None => write!(f, "the limit of automatic fixes per {scope} is 0"),
            Some(until) => {
                let until = model::format_time(until);
                write!(
                    f,
                    "only {count} automatic fixes per {scope} can start within {window:#}; the next can start at {until}"
                )
            }
        }
    }
}

impl Caps {
    /// Beyond the default limits, shipped rules still ask people. These limits bound their cards.
    pub fn of_proposals() -> Caps {
        Caps { namespace: 30, cluster: 60, ..Caps::default() }
    }

    /// Returns the limit that one more healing would exceed. Of several, returns the one that
    /// blocks longest. `attempts` must include all recent attempts in this cluster.
    pub fn reached(
        &self,
        target: &Group,
        attempts: &[HealingAttempt],
        now: Timestamp,
    ) -> Option<ExceededCap> {
        let caps = [
            (LimitScope::Workload, self.workload),
            (LimitScope::Namespace, self.namespace),
            (LimitScope::Cluster, self.cluster),
        ];
        let capped = caps.into_iter().filter_map(|(scope, count)| {
            let counted = attempts.iter().filter(|attempt| counts(scope, attempt, target));
            let mut times: Vec<Timestamp> = counted.map(|attempt| attempt.at).collect();
            times.retain(|at| now.duration_since(*at) < self.window);
            times.sort_unstable();
            // Another healing is allowed when the attempt with this index is older than the window.
            let leaves = times.len().checked_sub(count)?;
            let until = times.get(leaves).map(|at| at.saturating_add(self.window).unwrap_or(Timestamp::MAX));
            Some(ExceededCap { scope, count, window: self.window, until })
        });
        capped.max_by_key(|capped| capped.until.unwrap_or(Timestamp::MAX))
    }
}

/// Gives back the place that an attempt has held in all limits, by moving it out of their windows.
pub fn uncounted(attempt: HealingAttempt) -> HealingAttempt {
    HealingAttempt { at: Timestamp::UNIX_EPOCH, ..attempt }
}

/// Whether a healing attempt counts towards the limit for `scope`.
fn counts(scope: LimitScope, attempt: &HealingAttempt, target: &Group) -> bool {
    let same_cluster = attempt.target.cluster() == target.cluster();
    match scope {
        LimitScope::Workload => attempt.target == *target,
        LimitScope::Namespace => {
            same_cluster && target.namespace().is_some() && attempt.target.namespace() == target.namespace()
        }
        LimitScope::Cluster => same_cluster,
        LimitScope::Rule => true,
    }
}

/// Returns the earlier attempts that the `unless` and `limit` clauses of a rule depend on.
pub fn rule_history(rule: &str, target: &Group, attempts: &[HealingAttempt]) -> RuleHistory {
    let mut past = RuleHistory::default();
    for attempt in attempts.iter().filter(|attempt| attempt.rule == rule) {
        for scope in LimitScope::ALL.iter().filter(|scope| counts(**scope, attempt, target)) {
            past.asked.entry(*scope).or_default().push(attempt.at);
        }
        if attempt.healed && attempt.target == *target {
            past.healed = past.healed.max(Some(attempt.at));
        }
    }
    past
}
