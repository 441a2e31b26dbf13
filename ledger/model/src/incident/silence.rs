//! Silences that people set in chat. Every silence ends.

use super::group::Group;
use super::handling::Handling;
use super::incident::Incident;
use super::refusal::IncidentRefusal;
use super::seen::Seen;
use crate::IncidentId;
use crate::event::Event;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// Maximum length of a silence. An alert that needs a longer silence should be fixed or deleted.
pub const LONGEST_SILENCE: SignedDuration = SignedDuration::from_hours(7 * 24);

/// The target of a silence: that of one incident, or a whole cluster or namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Matcher {
    pub name: Option<String>,
    pub cluster: Option<String>,
    pub namespace: Option<String>,
    /// The kind and the name, such as `Deployment/checkout`.
    pub workload: Option<String>,
    pub node: Option<String>,
}

impl Matcher {
    /// Returns a matcher for all events about a target.
    pub fn of(group: &Group) -> Matcher {
        let cluster = group.cluster().map(String::from);
        let namespace = group.namespace().map(String::from);
        match group {
            Group::Workload { workload, .. } => Matcher {
                cluster,
                namespace,
                workload: Some(format!("{}/{}", workload.kind, workload.name)),
                ..Matcher::default()
            },
            Group::Object { object, .. } => Matcher {
                cluster,
                namespace,
                workload: Some(format!("{}/{}", object.kind, object.name)),
                ..Matcher::default()
            },
            Group::Node { node, .. } => Matcher { cluster, node: Some(node.clone()), ..Matcher::default() },
            Group::Name { name, .. } => {
                Matcher { cluster, namespace, name: Some(name.clone()), ..Matcher::default() }
            }
        }
    }

    /// Returns what the matcher selects within its cluster and namespace, or `None` for everything.
    pub fn target(&self) -> Option<String> {
        let node = self.node.as_ref().map(|node| format!("Node/{node}"));
        self.workload.clone().or(node).or_else(|| self.name.clone())
    }
}

/// During a silence, incidents still open and close, but Petrel submits no requests for the alerts
/// that it covers, and notifies nobody about them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    pub id: Uuid,
    pub matcher: Matcher,
    pub from: Timestamp,
    /// The end of the silence (exclusive).
    pub until: Timestamp,
    pub by: String,
    pub why: String,
    /// The id of an earlier silence that this one ends. Silences are never edited, so that an
    /// attacker with database access cannot extend one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ends: Option<Uuid>,
    /// The incident that a person has silenced. `None` for maintenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<IncidentId>,
    /// The alerts that the silence covers. Without it, those that began before the silence. A
    /// maintenance covers all alerts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
}

impl Silence {
    /// Refuses a silence that matches all events, or lasts longer than [`LONGEST_SILENCE`].
    pub fn new(
        id: Uuid,
        matcher: Matcher,
        from: Timestamp,
        lasts: SignedDuration,
        by: &str,
        why: &str,
    ) -> Result<Silence, IncidentRefusal> {
        if matcher == Matcher::default() {
            return Err(IncidentRefusal::Silence(
                "say what to silence: a name, a workload, a node, a namespace or a cluster",
            ));
        }
        if lasts <= SignedDuration::ZERO {
            return Err(IncidentRefusal::Silence("a silence must last longer than 0 seconds"));
        }
        if lasts > LONGEST_SILENCE {
            return Err(IncidentRefusal::Silence("a silence lasts at most 7 days"));
        }
        let until = from.saturating_add(lasts).unwrap_or(Timestamp::MAX);
        let (by, why) = (by.to_string(), why.to_string());
        Ok(Silence { id, matcher, from, until, by, why, ends: None, incident: None, seen: None })
    }

    /// Returns a new silence with the id `id`, which ends `self` early.
    pub fn ended(&self, id: Uuid, by: &str) -> Silence {
        Silence { id, by: by.to_string(), ends: Some(self.id), ..self.clone() }
    }

    /// Leaves out silences that somebody has ended early.
    pub fn in_force(all: Vec<Silence>) -> Vec<Silence> {
        let ended: BTreeSet<Uuid> = all.iter().filter_map(|one| one.ends).collect();
        all.into_iter().filter(|one| one.ends.is_none() && !ended.contains(&one.id)).collect()
    }

    /// Returns the cluster and namespace if this is a maintenance, which means a silence for a
    /// whole cluster or namespace.
    pub fn maintenance(&self) -> Option<(&str, Option<&str>)> {
        match &self.matcher {
            Matcher { name: None, workload: None, node: None, cluster: Some(cluster), namespace } => {
                Some((cluster.as_str(), namespace.as_deref()))
            }
            _ => None,
        }
    }

    /// Whether the silence covers this alert at `now`. `group` is that of its incident. It can differ
    /// from that of the event, because Petrel does not always find the workload of a pod.
    pub fn covers(&self, group: &Group, event: &Event, now: Timestamp) -> bool {
        let was_seen = self.seen.as_ref().map_or(event.started <= self.from, |seen| seen.covers(event));
        (was_seen || self.maintenance().is_some())
            && (self.applies_to(group, now) || self.applies_to(&Group::of(event), now))
    }

    /// Whether this silence or maintenance is about this target at `now`.
    pub fn applies_to(&self, group: &Group, now: Timestamp) -> bool {
        let is_about = match self.maintenance() {
            Some((cluster, namespace)) => {
                group.cluster() == Some(cluster) && (namespace.is_none() || namespace == group.namespace())
            }
            // Compare exactly, because the policy allowed the silence only for this target. A
            // missing cluster or namespace is not a wildcard.
            None => self.matcher == Matcher::of(group),
        };
        is_about && (self.from..self.until).contains(&now)
    }

    /// Returns the silence or maintenance that covers an alert now and ends last.
    pub fn of_alert<'a>(
        all: &'a [Silence],
        group: &Group,
        event: &Event,
        now: Timestamp,
    ) -> Option<&'a Silence> {
        all.iter().filter(|one| one.covers(group, event, now)).max_by_key(|one| one.until)
    }

    /// Like [`Silence::of_alert`], for the leading alert and the severity of an incident.
    pub fn of_incident<'a>(
        all: &'a [Silence],
        incident: &Incident,
        handling: &Handling,
        now: Timestamp,
    ) -> Option<&'a Silence> {
        let (group, lead) = (&incident.group, handling.leading_event());
        let covers = |one: &&Silence| {
            lead.map_or_else(|| one.applies_to(group, now), |lead| one.covers(group, lead, now))
                && one.seen.as_ref().is_none_or(|seen| incident.severity <= seen.severity)
        };
        all.iter().filter(covers).max_by_key(|one| one.until)
    }

    pub fn is_in_maintenance(silences: &[Silence], group: &Group, now: Timestamp) -> bool {
        silences.iter().any(|one| one.maintenance().is_some() && one.applies_to(group, now))
    }

    /// Returns the state of a covered incident, for lists.
    pub fn words(&self) -> String {
        match self.maintenance() {
            Some(_) => "in maintenance".into(),
            None => format!("silenced by {}", self.by),
        }
    }
}
