//! How a rule handles an incident: its steps in order, then `verify`. If verification fails, the
//! steps of `else` follow.
//!
//! Before a step starts, Petrel stores the execution with the id of the step's request. After a
//! crash, another replica submits the same request again, and the gate recognises it.

use super::alert::ALERT_LAG;
use super::incident::{HealingResult, Incident};
use crate::{CATCH_UP_TIME, Recovery, RequestId, Target, event::Fingerprint};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};
use std::{fmt, time::Duration};

/// Steps that notify people instead of submitting a request.
pub const TO_PEOPLE: [&str; 2] = ["notify", "escalate"];

/// One execution of a rule for an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RuleExecution {
    /// The id of the first request.
    pub id: RequestId,
    pub rule: String,
    /// The version of the rule files when this rule started. A reload does not affect a running
    /// rule.
    pub version: String,
    /// The alert that the rule matched.
    pub fingerprint: Fingerprint,
    /// The name of that alert, which decides the identity of the rule's requests. `None` if an
    /// earlier version of Petrel stored the execution.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_name: Option<String>,
    /// Steps of `then`.
    pub then: Vec<ProposedStep>,
    pub verify: Option<VerifyClause>,
    /// Steps of `else`.
    pub otherwise: Vec<ProposedStep>,
    /// Why a person must approve the requests even if the policy allows them.
    pub approval_reason: Option<String>,
    /// Whether verification failed, so that the steps of `else` run.
    pub failed: bool,
    /// Index of the current step in `then` or `else`.
    pub step: usize,
    /// What the current step waits for.
    pub task: Task,
    /// Whether one of the requests changed the cluster.
    pub acted: bool,
    /// Whether one of the requests was rolled back because its verification failed.
    pub rolled_back: bool,
    /// When planning the current step first failed with a temporary error. `None` once the step has
    /// a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retrying_since: Option<Timestamp>,
    /// The time of the takeover during which the rule started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_takeover: Option<Timestamp>,
    /// The digest of the release that the incident's workload had when the rule started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
}

/// A step of a rule with its actual target and numbers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposedStep {
    Wait(Duration),
    /// Submits a request, or notifies people.
    Action {
        /// The name of the action in the rule language, such as `set_image`.
        action: String,
        /// The step's target, or `None` for steps that notify people. Its kind may be a short name,
        /// or `workload` for any kind of workload.
        target: Option<Target>,
        /// Parameters by name, without the target. Relative numbers are already replaced by
        /// absolute ones, if Petrel knows the current value.
        parameters: Map<String, Value>,
        /// How a number was calculated, such as `3 + 2, at most 12`. May be empty.
        note: String,
    },
}

/// The clause `verify within 5m { … }` of a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VerifyClause {
    /// Time limit for all checks.
    #[serde(serialize_with = "write_placed", deserialize_with = "read_placed")]
    pub within: Duration,
    /// The syntax tree of the checks. Only the crate `heal` reads it.
    pub checks: Value,
}

/// Syntax trees store each value together with its position in the file.
#[derive(Deserialize)]
struct Placed {
    value: Duration,
}

fn read_placed<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    Placed::deserialize(from).map(|placed| placed.value)
}

fn write_placed<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
    json!({ "value": value, "span": { "start": 0, "end": 0 } }).serialize(to)
}

/// What a running rule must do now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// Submit the step as the request with this id, and wait until it ends.
    Ask {
        request: RequestId,
    },
    /// Notify people.
    Tell,
    Wait {
        until: Timestamp,
    },
    /// Check the conditions of `verify` until they hold, or until this time.
    Verify {
        until: Timestamp,
    },
    /// The time of `verify` is up, and only the end of the alert is missing. Wait for that end
    /// until this time.
    AwaitEnd {
        until: Timestamp,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepEnd {
    Done,
    /// The cluster was already in the desired state, or another change made the step obsolete.
    Nothing,
    /// The step failed, or its outcome is unknown.
    Failed,
    /// The request was denied, expired, cancelled or refused.
    NotDone,
}

/// What happens after a step.
#[allow(clippy::large_enum_variant, reason = "values are short-lived, so their size does not matter")]
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Go(RuleExecution),
    /// The rule has finished.
    Over(HealingResult),
}

impl RuleExecution {
    /// Starts the first step. Returns `Next::Over` if there is nothing to do.
    pub fn begin(self, now: Timestamp) -> Next {
        let first_request = self.id;
        self.enter(first_request, now)
    }

    /// Whether the rule submits requests. Only then does it count as a healing for limits and the
    /// circuit breaker.
    pub fn heals(&self) -> bool {
        self.then.iter().any(ProposedStep::is_request)
    }

    /// Returns who has taken over the incident since the rule started.
    pub fn interrupted_by<'a>(&self, incident: &'a Incident) -> Option<&'a str> {
        let (by, at) = incident.taken.as_ref()?;
        (Some(*at) != self.known_takeover).then_some(by.as_str())
    }

    /// The current step, or `None` during verification.
    pub fn current(&self) -> Option<&ProposedStep> {
        let list = if self.failed { &self.otherwise } else { &self.then };
        list.get(self.step)
    }

    /// Continues after a step has ended.
    pub fn after_step(mut self, end: StepEnd, fresh: RequestId, now: Timestamp) -> Next {
        let asked = matches!(self.task, Task::Ask { .. });
        match end {
            // Nobody knows whether the whole rule would have helped.
            StepEnd::NotDone if !self.failed => Next::Over(HealingResult::NotDone),
            StepEnd::Failed if !self.failed => {
                // Count a failed request as a change, because it may have changed the cluster
                // before it failed.
                self.acted |= asked;
                self.give_up(fresh, now)
            }
            // Continue the `else` block after a failed step, because the block usually ends by
            // notifying people.
            StepEnd::Done | StepEnd::Nothing | StepEnd::Failed | StepEnd::NotDone => {
                self.acted |= asked && !matches!(end, StepEnd::NotDone | StepEnd::Nothing);
                self.step += 1;
                self.enter(fresh, now)
            }
        }
    }

    /// Gives `verify` more time after an outage. Otherwise `else` would run before the sender of
    /// the alert could report its end again.
    pub fn after_outage(mut self, recovery: Recovery, now: Timestamp) -> RuleExecution {
        if let Task::Verify { until } | Task::AwaitEnd { until } = &mut self.task {
            *until = recovery.postpone(*until, CATCH_UP_TIME, now);
        }
        self
    }

    /// Gives the alert the time that it needs to follow a recovery. Call this when the time of
    /// `verify` is up.
    pub fn awaiting_end(mut self) -> RuleExecution {
        if let Task::Verify { until } = self.task {
            self.task = Task::AwaitEnd { until: until + ALERT_LAG };
        }
        self
    }

    /// Decides what follows a check of the rule's `verify` conditions. Pass `holds = false` if a
    /// condition is false or cannot be evaluated.
    pub fn after_verification(self, holds: bool, fresh: RequestId, now: Timestamp) -> Next {
        match self.task {
            Task::Verify { .. } if holds && self.heals() && !self.acted => Next::Over(HealingResult::NotDone),
            Task::Verify { .. } | Task::AwaitEnd { .. } if holds => Next::Over(HealingResult::Effective),
            Task::Verify { until } | Task::AwaitEnd { until } if now >= until => self.give_up(fresh, now),
            _ => Next::Go(self),
        }
    }

    /// Stops the rule for a takeover or a maintenance. Call this before the current step starts. If
    /// all requests of `then` have already run, the rule still verifies whether they helped.
    pub fn stop_for_people(self, now: Timestamp) -> Next {
        if self.acted && self.failed {
            return Next::Over(HealingResult::Ineffective);
        }
        if !self.acted || self.then.iter().skip(self.step).any(ProposedStep::is_request) {
            return Next::Over(HealingResult::NotDone);
        }
        if self.task != Task::Tell {
            return Next::Go(self);
        }
        // The remaining steps submit no request, so any request id will do.
        let id = self.id;
        match self.after_step(StepEnd::Done, id, now) {
            Next::Go(next) => next.stop_for_people(now),
            over @ Next::Over(_) => over,
        }
    }

    /// Removes the requests after the current step of `else`. Notifications and waits stay.
    pub fn without_later_requests(mut self) -> RuleExecution {
        let later = self.otherwise.split_off(self.otherwise.len().min(self.step + 1));
        self.otherwise.extend(later.into_iter().filter(|step| !step.is_request()));
        self
    }

    /// Skips the remaining steps of `then`, because the problem is already gone.
    pub fn skip_to_verify(mut self, now: Timestamp) -> Next {
        self.step = self.then.len();
        // Verification submits no request, so any request id will do.
        let id = self.id;
        self.enter(id, now)
    }

    fn give_up(mut self, fresh: RequestId, now: Timestamp) -> Next {
        (self.failed, self.step) = (true, 0);
        self.enter(fresh, now)
    }

    fn enter(mut self, fresh: RequestId, now: Timestamp) -> Next {
        let later = |length| {
            let length = SignedDuration::try_from(length).unwrap_or(SignedDuration::MAX);
            now.saturating_add(length).unwrap_or(Timestamp::MAX)
        };
        // The incident names the first request by the id of the execution.
        let is_first = !self.failed && !self.then.iter().take(self.step).any(ProposedStep::is_request);
        self.retrying_since = None;
        self.task = match (self.current(), &self.verify) {
            (Some(ProposedStep::Wait(length)), _) => Task::Wait { until: later(*length) },
            (Some(step), _) if step.is_request() => {
                Task::Ask { request: if is_first { self.id } else { fresh } }
            }
            (Some(ProposedStep::Action { .. }), _) => Task::Tell,
            (None, _) if self.failed => return Next::Over(HealingResult::Ineffective),
            (None, Some(verify)) => Task::Verify { until: later(verify.within) },
            // If no request changed anything, the rule has not healed the incident.
            (None, None) if self.heals() && !self.acted => return Next::Over(HealingResult::NotDone),
            (None, None) => return Next::Over(HealingResult::Effective),
        };
        Next::Go(self)
    }
}

impl ProposedStep {
    fn is_request(&self) -> bool {
        matches!(self, ProposedStep::Action { action, .. } if !TO_PEOPLE.contains(&action.as_str()))
    }
}

impl fmt::Display for ProposedStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, target, parameters, note) = match self {
            ProposedStep::Wait(length) => {
                let length = SignedDuration::try_from(*length).unwrap_or(SignedDuration::MAX);
                return write!(f, "wait {length:#}");
            }
            ProposedStep::Action { action, target, parameters, note } => (action, target, parameters, note),
        };
        f.write_str(action)?;
        if let Some(target) = target {
            write!(f, " {}", target.to_string().escape_debug())?;
        }
        for (place, (name, value)) in parameters.iter().enumerate() {
            write!(f, "{} {name} {value}", if place > 0 || target.is_some() { "," } else { "" })?;
        }
        if !note.is_empty() {
            write!(f, " ({note})")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verify_clause_is_stored_in_the_form_that_earlier_versions_read() {
        let span = json!({ "start": 0, "end": 0 });
        let stored = json!({
            "within": { "value": { "secs": 300, "nanos": 0 }, "span": span },
            "checks": { "items": [], "end": [], "span": span },
        });
        let clause: VerifyClause = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(clause.within, Duration::from_secs(300));
        assert_eq!(json!(clause), stored);
    }

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn running(next: Next) -> RuleExecution {
        match next {
            Next::Go(execution) => execution,
            Next::Over(result) => panic!("the rule has ended: {result:?}"),
        }
    }

    /// Returns a rule with these steps, `verify` and `else`, after its first step has ended.
    fn after_first_step(then: &[&str], end: StepEnd) -> RuleExecution {
        let step = |action: &str| match action {
            "wait" => ProposedStep::Wait(Duration::from_secs(1)),
            _ => ProposedStep::Action {
                action: action.into(),
                target: None,
                parameters: Map::new(),
                note: String::new(),
            },
        };
        let execution = RuleExecution {
            id: RequestId::new(),
            rule: "fix".into(),
            version: String::new(),
            fingerprint: Fingerprint::try_from("0".repeat(32)).unwrap(),
            event_name: None,
            then: then.iter().copied().map(step).collect(),
            verify: Some(VerifyClause { within: Duration::ZERO, checks: Value::Null }),
            otherwise: vec![step("rollback")],
            approval_reason: None,
            failed: false,
            step: 0,
            task: Task::Tell,
            acted: false,
            rolled_back: false,
            retrying_since: None,
            known_takeover: None,
            release: None,
        };
        running(running(execution.begin(NOW)).after_step(end, RequestId::new(), NOW))
    }

    #[test]
    fn after_a_takeover_a_finished_fix_is_verified_and_no_other_step_starts() {
        let taken = |then: &[&str], end| after_first_step(then, end).stop_for_people(NOW);
        for then in [&["restart"][..], &["restart", "notify", "escalate"]] {
            let verifying = running(taken(then, StepEnd::Done));
            let verified = |holds| verifying.clone().after_verification(holds, RequestId::new(), NOW);
            assert_eq!(verified(true), Next::Over(HealingResult::Effective));
            assert_eq!(running(verified(false)).stop_for_people(NOW), Next::Over(HealingResult::Ineffective));
        }
        assert!(matches!(running(taken(&["restart", "wait"], StepEnd::Done)).task, Task::Wait { .. }));
        assert_eq!(taken(&["restart", "wait", "scale"], StepEnd::Done), Next::Over(HealingResult::NotDone));
        assert_eq!(taken(&["restart"], StepEnd::Nothing), Next::Over(HealingResult::NotDone));
        assert_eq!(taken(&["restart", "scale"], StepEnd::Failed), Next::Over(HealingResult::Ineffective));
    }

    #[test]
    fn a_fix_whose_later_steps_are_not_needed_is_verified() {
        let verifying = running(after_first_step(&["restart", "scale"], StepEnd::Done).skip_to_verify(NOW));
        assert_eq!(
            verifying.after_verification(true, RequestId::new(), NOW),
            Next::Over(HealingResult::Effective)
        );
    }
}
