//! Limits what fixes may change per hour without an approval (G8). Beyond a limit, a fix needs one.
//! These limits apply in addition to the `limit` clauses of rules.

use crate::rules::RuleHistory;
use jiff::{SignedDuration, Timestamp};
use language::ast::LimitScope;
use model::incident::{Group, HealingAttempt};
use std::collections::BTreeSet;
use std::fmt;

const WINDOW: SignedDuration = SignedDuration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// Maximum number of automatic fixes of one workload or node, by all rules.
    pub workload: usize,
    /// Maximum number of workloads with automatic fixes in one namespace.
    pub namespace: usize,
    /// Maximum number of workloads and nodes with automatic fixes in one cluster.
    pub cluster: usize,
}

impl Default for Caps {
    fn default() -> Caps {
        Caps { workload: 4, namespace: 10, cluster: 20 }
    }
}

/// The limit that another automatic fix would exceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExceededCap {
    pub scope: LimitScope,
    pub count: usize,
}

impl fmt::Display for ExceededCap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, scope) = (self.count, self.scope.word());
        match self.scope {
            LimitScope::Workload => write!(f, "the {scope} has had {count} automatic fixes within an hour"),
            _ => write!(f, "automatic fixes have changed {count} workloads of the {scope} within an hour"),
        }
    }
}

impl Caps {
    /// Returns the narrowest limit that one more automatic fix would exceed. `attempts` must include
    /// all recent attempts in this cluster.
    pub fn reached(
        &self,
        target: &Group,
        attempts: &[HealingAttempt],
        now: Timestamp,
    ) -> Option<ExceededCap> {
        let changed = |scope: LimitScope| {
            let recent = attempts.iter().filter(move |one| now.duration_since(one.at) < WINDOW);
            recent.filter(move |one| !one.is_exempt && counts(scope, one, target)).map(|one| &one.target)
        };
        let others = |scope| BTreeSet::from_iter(changed(scope).filter(|one| *one != target)).len();
        let caps = [
            (LimitScope::Workload, self.workload, changed(LimitScope::Workload).count()),
            (LimitScope::Namespace, self.namespace, others(LimitScope::Namespace)),
            (LimitScope::Cluster, self.cluster, others(LimitScope::Cluster)),
        ];
        let (scope, count, _) = caps.into_iter().find(|(_, count, used)| used >= count)?;
        Some(ExceededCap { scope, count })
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
