//! Silences that people set in chat. Every silence ends.

use super::group::Group;
use super::refusal::IncidentRefusal;
use crate::IncidentId;
use crate::event::Event;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// Maximum length of a silence. An alert that needs a longer silence should be fixed or deleted.
pub const LONGEST_SILENCE: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Which events a silence covers: those of one incident, or of a whole cluster or namespace.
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

/// During a silence, incidents still open and close, but Petrel submits no requests for them and
/// notifies nobody.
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
        Ok(Silence { id, matcher, from, until, by, why, ends: None, incident: None })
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

    /// Whether the silence covers this event at `now`.
    pub fn covers(&self, event: &Event, now: Timestamp) -> bool {
        let is_covered = match self.maintenance() {
            Some((cluster, namespace)) => {
                cluster == event.text("cluster", None)
                    && namespace.is_none_or(|namespace| namespace == event.text("namespace", None))
            }
            // Compare exactly, because the policy allowed the silence only for this target. A
            // missing cluster or namespace is not a wildcard.
            None => self.matcher == Matcher::of(&Group::of(event)),
        };
        is_covered && (self.from..self.until).contains(&now)
    }

    /// Whether this silence or maintenance covers this target at `now`. The group of an incident
    /// can differ from that of its newest event, because Petrel does not always find the workload
    /// of a pod.
    pub fn covers_group(&self, group: &Group, now: Timestamp) -> bool {
        let is_covered = match self.maintenance() {
            Some((cluster, namespace)) => {
                group.cluster() == Some(cluster) && (namespace.is_none() || namespace == group.namespace())
            }
            None => self.matcher == Matcher::of(group),
        };
        is_covered && (self.from..self.until).contains(&now)
    }

    /// Returns the silence or maintenance that covers a target now and ends last.
    pub fn covering<'a>(silences: &'a [Silence], group: &Group, now: Timestamp) -> Option<&'a Silence> {
        silences.iter().filter(|one| one.covers_group(group, now)).max_by_key(|one| one.until)
    }

    pub fn is_in_maintenance(silences: &[Silence], group: &Group, now: Timestamp) -> bool {
        silences.iter().any(|one| one.maintenance().is_some() && one.covers_group(group, now))
    }

    /// Returns the state of a covered incident, for lists.
    pub fn words(&self) -> String {
        match self.maintenance() {
            Some(_) => "in maintenance".into(),
            None => format!("silenced by {}", self.by),
        }
    }
}
