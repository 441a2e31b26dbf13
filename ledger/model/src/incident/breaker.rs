//! Circuit breakers (G8) stop healing that does not help.
//!
//! A [`CircuitBreaker`] belongs to one rule and one target. It allows one healing at a time, and
//! enforces a pause after each. After three ineffective attempts it blocks the rule until a person
//! unblocks it.
//!
//! The target is the [`Group`] of the incident, even if the rule changes another object.

use super::{group::Group, refusal::IncidentRefusal};
use crate::format_time;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Minimum pause between two healings of the same target by the same rule.
const COOLDOWN: SignedDuration = SignedDuration::from_mins(5);
/// If the problem returns within this time, the healing counts as ineffective.
const HOLDS: SignedDuration = SignedDuration::from_mins(30);
/// Number of ineffective healings in a row that block the rule for the target.
const MAX_INEFFECTIVE: u32 = 3;

/// A healing that was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealingAttempt {
    pub rule: String,
    pub target: Group,
    pub at: Timestamp,
    /// Whether the target recovered. The condition `unless healed within` depends on this.
    pub healed: bool,
    /// Whether one of the requests was rolled back because its verification failed.
    pub rolled_back: bool,
    /// Whether the healing changes nothing without an approval. The hourly limits then leave it out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exempt: bool,
}

/// The circuit breaker for one rule and one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CircuitBreaker {
    pub rule: String,
    pub target: Group,
    /// When the current healing started.
    pub under_way: Option<Timestamp>,
    /// When the last healing ended, and whether it was effective.
    pub last: Option<(Timestamp, bool)>,
    /// Number of ineffective healings in a row.
    pub ineffective: u32,
    /// When the rule was blocked. `None` if it is not blocked.
    pub blocked: Option<Timestamp>,
    /// Who last unblocked the rule, and when.
    pub lifted: Option<(String, Timestamp)>,
}

/// Why a rule cannot heal a target now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BreakerRefusal {
    #[error("this rule is already healing this target")]
    UnderWay,
    #[error("the last attempt was too recent; the next one may start at {}", format_time(*.until))]
    Cooling { until: Timestamp },
    #[error(
        "blocked since {}: {times} attempts in a row did not help; only a person can unblock it",
        format_time(*.since)
    )]
    Blocked { since: Timestamp, times: u32 },
}

impl CircuitBreaker {
    pub fn new(rule: &str, target: Group) -> CircuitBreaker {
        CircuitBreaker {
            rule: rule.to_string(),
            target,
            under_way: None,
            last: None,
            ineffective: 0,
            blocked: None,
            lifted: None,
        }
    }

    /// Checks whether a healing may start now. Call [`CircuitBreaker::record_recurrence`] first.
    pub fn allows(&self, now: Timestamp) -> Result<(), BreakerRefusal> {
        if let Some(since) = self.blocked {
            return Err(BreakerRefusal::Blocked { since, times: self.ineffective });
        }
        if self.under_way.is_some() {
            return Err(BreakerRefusal::UnderWay);
        }
        if let Some((last, _)) = self.last {
            let until = last.saturating_add(COOLDOWN).unwrap_or(Timestamp::MAX);
            if now < until {
                return Err(BreakerRefusal::Cooling { until });
            }
        }
        Ok(())
    }

    /// Records that the problem has returned. If the last healing ended less than half an hour ago,
    /// that healing counts as ineffective. If the target stayed healthy for longer, the count of
    /// ineffective healings is reset.
    pub fn record_recurrence(self, now: Timestamp) -> CircuitBreaker {
        match self.last {
            Some((at, true)) if now.duration_since(at) < HOLDS => {
                CircuitBreaker { last: Some((at, false)), ..self }.record_ineffective(now)
            }
            Some((_, true)) if self.blocked.is_none() => CircuitBreaker { ineffective: 0, ..self },
            _ => self,
        }
    }

    /// Starts a healing. Call this when its request is submitted, not when the run starts.
    /// Otherwise two requests could wait for approval at the same time.
    pub fn begin(self, now: Timestamp) -> Result<CircuitBreaker, BreakerRefusal> {
        let breaker = self.record_recurrence(now);
        breaker.allows(now)?;
        Ok(CircuitBreaker { under_way: Some(now), ..breaker })
    }

    /// Ends a healing. Failed and inconclusive steps count as ineffective. If the problem returns
    /// soon, [`CircuitBreaker::record_recurrence`] also counts an effective healing as ineffective.
    pub fn end(self, effective: bool, now: Timestamp) -> Result<CircuitBreaker, IncidentRefusal> {
        if self.under_way.is_none() {
            return Err(IncidentRefusal::NoHealing);
        }
        let breaker = CircuitBreaker { under_way: None, last: Some((now, effective)), ..self };
        Ok(if effective { breaker } else { breaker.record_ineffective(now) })
    }

    /// Ends a healing that has expired or was stopped, without counting it as ineffective.
    /// The usual pause still follows, so that Petrel does not ask the same people again at once.
    pub fn abandon(self, now: Timestamp) -> Result<CircuitBreaker, IncidentRefusal> {
        if self.under_way.is_none() {
            return Err(IncidentRefusal::NoHealing);
        }
        Ok(CircuitBreaker { under_way: None, last: Some((now, false)), ..self })
    }

    fn record_ineffective(self, now: Timestamp) -> CircuitBreaker {
        let ineffective = self.ineffective.saturating_add(1);
        let blocked = self.blocked.or((ineffective >= MAX_INEFFECTIVE).then_some(now));
        CircuitBreaker { ineffective, blocked, ..self }
    }

    /// Unblocks the rule for this target.
    pub fn unblock(self, by: &str, now: Timestamp) -> Result<CircuitBreaker, IncidentRefusal> {
        if self.blocked.is_none() {
            return Err(IncidentRefusal::NotBlocked);
        }
        Ok(CircuitBreaker { blocked: None, ineffective: 0, lifted: Some((by.to_string(), now)), ..self })
    }
}
