//! What Petrel does about an incident, and the evidence that it has collected.

use super::cause::{Cause, Diagnosis};
use super::execution::RuleExecution;
use super::group::Group;
use super::incident::Incident;
use crate::event::{Event, Evidence};
use crate::{IncidentId, RequestId, Target};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Maximum number of incidents under one card. Further ones keep their own cards.
const MAX_SYMPTOMS: usize = 200;

/// What Petrel does about an incident, and what the card shows besides the incident itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handling {
    /// The rule that is handling the incident.
    pub execution: Option<RuleExecution>,
    /// Why Petrel is doing nothing at the moment, for people to read.
    pub note: Option<String>,
    /// Why no rule handles this incident any more. For example, an approver denied the request.
    pub stop_reason: Option<String>,
    /// The action and target of the last step, if that step ended without a request. Readers need
    /// permission to see this target, because `note` and `stop_reason` can describe it (G13).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unplanned: Option<(String, Target)>,
    /// Why planning failed for the step in `unplanned`. Unlike `note`, it stays while rules wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan_error: Option<String>,
    /// Reasons for which people were notified. Petrel notifies once per reason.
    pub called: BTreeSet<String>,
    /// The last escalation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub escalation: Option<Escalation>,
    /// Maps the name of an alert to the rule that has only notified people about it. Rules skip
    /// these alerts. Petrel stores no entry if the alert is gone when the rule's `verify` ends.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub notified: BTreeMap<String, String>,
    /// The last request for the incident. The incident's card shows it.
    pub request: Option<RequestId>,
    /// The event that opened the incident. `petrel heal test` uses it to test changed rules.
    pub event: Option<Event>,
    /// The last alert that has made the incident worse.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lead: Option<Event>,
    /// Evidence from the cluster. `None` if Petrel has not collected it yet.
    pub seen: Option<IncidentEvidence>,
    /// `None` until Petrel has looked for the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<Diagnosis>,
    /// Incidents that have named this one as their parent. Some may no longer do so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<IncidentId>,
    /// The fix of an earlier incident whose cause has returned with this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relapse: Option<Relapse>,
    /// The summary and links of the event, which the card shows.
    pub evidence: Vec<Evidence>,
    /// What people did with the incident and when, oldest first: `ann took over`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub interventions: Vec<(Timestamp, String)>,
    /// Digests of the commands behind the last interventions, so that no command runs twice.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<crate::Digest>,
}

/// A fix that seemed to heal an incident, and did not last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Relapse {
    pub incident: IncidentId,
    pub rule: String,
}

impl fmt::Display for Relapse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (rule, incident) = (&self.rule, self.incident.short());
        write!(f, "The problem is back, so the fix of rule \"{rule}\" in incident {incident} did not help.")
    }
}

/// A call for a person. Rooms and the people on call each get one message about it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Escalation {
    /// Tells the escalations of an incident apart.
    pub key: String,
    /// The reason. All readers of the incident may see it.
    pub why: String,
    /// The number of healings that the incident had. The escalation covers all of them.
    pub healings: usize,
    /// Whether Petrel pages people even if the incident is not critical.
    pub always_pages: bool,
}

impl Handling {
    /// Returns the event of the alert that leads the incident.
    pub fn leading_event(&self) -> Option<&Event> {
        self.lead.as_ref().or(self.event.as_ref())
    }

    pub fn cause(&self) -> Option<&Cause> {
        self.diagnosis.as_ref()?.cause.as_ref()
    }

    /// Makes Petrel look for the cause again before it tries the rules.
    pub fn outdate_cause(&mut self) {
        if let Some(diagnosis) = &mut self.diagnosis {
            diagnosis.is_outdated = true;
        }
    }

    /// Whether the incident has no cause only because Petrel could not look for one.
    pub fn is_cause_unread(&self) -> bool {
        self.diagnosis.as_ref().is_some_and(|last| last.is_unread && last.cause.is_none())
    }

    /// Like [`Handling::cause`], but also after the cause has gone.
    pub fn last_cause(&self) -> Option<&Cause> {
        Some(&self.diagnosis.as_ref()?.last_found.as_ref()?.1)
    }

    /// Whether another incident stands for the cause, or no fix of `own` can help against it.
    /// A change that Petrel can undo is the job of the one incident that stands for it.
    pub fn is_symptom(&self, own: &Group) -> bool {
        self.cause().is_some_and(|cause| {
            self.parent().is_some() || cause.elsewhere(own).is_some() && cause.restorable().is_none()
        })
    }

    /// Returns false if nothing has changed.
    pub fn add_symptom(&mut self, id: IncidentId) -> bool {
        let is_added = self.symptoms.len() < MAX_SYMPTOMS && !self.symptoms.contains(&id);
        self.symptoms.extend(is_added.then_some(id));
        is_added
    }

    /// Returns the incident whose card and page also stand for this one.
    pub fn parent(&self) -> Option<IncidentId> {
        self.diagnosis.as_ref()?.parent
    }

    /// Records an escalation. A page that an earlier one has asked for stays due.
    pub fn record_escalation(&mut self, incident: &Incident, key: &str, why: &str, always_pages: bool) {
        let always_pages = always_pages || self.escalation.as_ref().is_some_and(|last| last.always_pages);
        let healings = incident.healings.len();
        self.escalation = Some(Escalation { key: key.into(), why: why.into(), healings, always_pages });
    }
}

/// Evidence from the cluster and its metrics, collected soon after the incident opened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IncidentEvidence {
    pub at: Timestamp,
    /// The name of the pod whose log is in `log`.
    pub pod: Option<String>,
    /// The last lines of the pod's log.
    pub log: Vec<String>,
    /// Kubernetes events, such as `BackOff: Back-off restarting failed container`.
    pub reasons: Vec<String>,
    /// The metric that the rule checks, or else the signal that is wrong.
    pub metric: Option<MetricEvidence>,
}

/// The last hour of a metric, as evidence.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetricEvidence {
    pub title: String,
    /// Pairs of Unix seconds and value, oldest first. `None` marks a gap.
    pub points: Vec<(i64, Option<f64>)>,
    /// The threshold from the rule, if the rule checks this metric.
    pub bound: Option<f64>,
}

impl IncidentEvidence {
    pub fn none(at: Timestamp) -> IncidentEvidence {
        IncidentEvidence { at, pod: None, log: Vec::new(), reasons: Vec::new(), metric: None }
    }
}
