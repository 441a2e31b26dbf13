//! Decides how Petrel reacts to an incident after it has evaluated a rule.

use super::caps::ExceededCap;
use crate::rules::{ProposedSteps, RuleVerdict, UnresolvedStep};
use model::event::Event;
use model::incident::{BreakerRefusal, Incident, Silence, Storm};
use std::fmt;

/// All facts on which the decision about an incident depends.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// Whether the rule applies, and what it proposes.
    pub verdict: &'a RuleVerdict,
    pub incident: &'a Incident,
    /// The alert that the rule has matched.
    pub event: &'a Event,
    /// The silence that covers this alert.
    pub silence: Option<&'a Silence>,
    /// The node that is down and therefore hides the event.
    pub hidden_by: Option<&'a str>,
    /// Whether the alert keeps changing between firing and resolved.
    pub flapping: bool,
    pub storm: Storm,
    /// Whether the circuit breaker allows this rule to act on this target.
    pub breaker: Result<(), &'a BreakerRefusal>,
    pub capped: Option<&'a ExceededCap>,
    /// Whether somebody other than Petrel changed a circuit breaker or a healing attempt in the
    /// database.
    pub limits_forged: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reaction<'a> {
    /// Do nothing for now, and decide again later.
    Wait(Reason),
    /// Submit the requests of the rule.
    /// They may run without approval only if `approval_reasons` is empty.
    Propose {
        proposal: &'a ProposedSteps,
        /// The reasons why a person must approve the requests, even if the policy allows them.
        approval_reasons: Vec<Reason>,
    },
    /// Notify people. Each reason causes only one notification per incident.
    Escalate(Reason),
}

/// Why Petrel does nothing, asks for approval, or notifies people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    Ended,
    /// A condition of the rule is false.
    DoesNotApply,
    Silenced {
        by: String,
    },
    /// The event's pod runs on this node, and the node is down.
    HiddenBy(String),
    /// The likely cause is elsewhere, or another incident stands for it.
    Symptom,
    TakenOver {
        by: String,
    },
    Denied,
    CircuitBreaker(BreakerRefusal),
    Capped(ExceededCap),
    /// The steps of the rule cannot be completed for this event.
    Unresolved(UnresolvedStep),
    Flapping,
    Storm,
    /// A condition could not be evaluated, for example because a metric is missing.
    Unknown,
    LimitsForged,
    /// The alert began before the end of a recent outage of Petrel.
    Outage,
}

/// Decides how Petrel reacts. It checks first whether to wait or to notify people,
/// and then whether a person must approve.
pub fn react<'a>(situation: Situation<'a>) -> Reaction<'a> {
    let Situation { incident, event, .. } = situation;
    if incident.end.is_some() {
        return Reaction::Wait(Reason::Ended);
    }
    if let Some(silence) = situation.silence {
        return Reaction::Wait(Reason::Silenced { by: silence.by.clone() });
    }
    if let Some(node) = situation.hidden_by {
        return Reaction::Wait(Reason::HiddenBy(node.to_string()));
    }
    if let Some((by, _)) = incident.takeover_of(event).filter(|(_, at)| *at >= incident.times.detected) {
        return Reaction::Wait(Reason::TakenOver { by: by.clone() });
    }
    if incident.is_denied_for(event) && !incident.has_inherited_denial() {
        return Reaction::Wait(Reason::Denied);
    }
    let (proposal, may_skip_approval) = match situation.verdict {
        RuleVerdict::NoMatch => return Reaction::Wait(Reason::DoesNotApply),
        RuleVerdict::Unresolved(unresolved) => {
            return Reaction::Escalate(Reason::Unresolved(unresolved.clone()));
        }
        RuleVerdict::Propose { proposal, may_skip_approval } => (proposal, *may_skip_approval),
    };
    match situation.breaker {
        Err(refusal @ BreakerRefusal::Blocked { .. }) => {
            return Reaction::Escalate(Reason::CircuitBreaker(refusal.clone()));
        }
        Err(refusal) => return Reaction::Wait(Reason::CircuitBreaker(refusal.clone())),
        Ok(()) => {}
    }
    let approval_reasons = [
        (situation.flapping, Reason::Flapping),
        (!situation.storm.allows_acting_alone(), Reason::Storm),
        (!may_skip_approval, Reason::Unknown),
        (situation.limits_forged, Reason::LimitsForged),
    ];
    let reasons = approval_reasons.into_iter().filter(|(holds, _)| *holds).map(|(_, reason)| reason);
    let takeover = incident.taken.as_ref().map(|(by, _)| Reason::TakenOver { by: by.clone() });
    let capped = situation.capped.cloned().map(Reason::Capped);
    Reaction::Propose { proposal, approval_reasons: reasons.chain(takeover).chain(capped).collect() }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Ended => f.write_str("the incident has ended"),
            Reason::DoesNotApply => f.write_str("the rule does not apply"),
            Reason::Silenced { by } => write!(f, "silenced by {by}"),
            Reason::HiddenBy(node) => write!(f, "node {node} is down"),
            Reason::Symptom => f.write_str("this is probably a symptom of a problem elsewhere"),
            Reason::TakenOver { by } => write!(f, "{by} has taken over the incident"),
            Reason::Denied => f.write_str("somebody has denied a fix"),
            Reason::CircuitBreaker(refusal) => refusal.fmt(f),
            Reason::Capped(capped) => capped.fmt(f),
            Reason::Unresolved(unresolved) => unresolved.fmt(f),
            Reason::Flapping => f.write_str("the alert keeps changing between firing and resolved"),
            Reason::Storm => f.write_str("the cluster is in an alert storm"),
            Reason::Unknown => f.write_str("a condition could not be evaluated"),
            Reason::Outage => f.write_str("Petrel was down, so the alert may have resolved meanwhile"),
            Reason::LimitsForged => f.write_str(
                "the rule's limits were changed in the database, but not by Petrel; see Petrel's log",
            ),
        }
    }
}
