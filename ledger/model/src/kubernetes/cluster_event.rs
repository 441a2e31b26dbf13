//! Kubernetes events, which Petrel keeps longer than clusters do.

use crate::Kind;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// A Kubernetes event about an object. Kubernetes repeats the event while its reason lasts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEvent {
    pub cluster: String,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    /// The kind of the object, such as `Pod`.
    pub kind: String,
    pub name: String,
    /// The reason of the event, such as `BackOff`.
    pub reason: String,
    /// The message of the event, with secrets removed.
    pub message: String,
    pub warning: bool,
    /// How often the event occurred. This is a lower bound, because several controllers can report
    /// the same event.
    pub times: i32,
    pub first: Timestamp,
    pub last: Timestamp,
}

/// Selects events of one cluster.
#[derive(Clone, Debug)]
pub struct EventSearch {
    pub cluster: String,
    /// The namespace to search, or `None` for all. An empty name selects cluster-scoped objects.
    pub namespace: Option<String>,
    /// Selects events about the object with this kind and name, about the objects that it owns, and
    /// about other objects with the same name.
    pub object: Option<(String, String)>,
    pub reason: Option<String>,
    /// Words that the message must contain in this order. The beginning of a word is enough.
    pub text: Option<String>,
    /// Selects only warnings, and normal events that explain a change, such as those of
    /// autoscalers.
    pub important: bool,
    /// Selects events that last occurred after this time.
    pub since: Timestamp,
    /// Maximum number of events to return, newest first.
    pub limit: u32,
}

impl EventSearch {
    /// Selects all events of a cluster since a time.
    pub fn of(cluster: &str, since: Timestamp, limit: u32) -> EventSearch {
        EventSearch {
            cluster: cluster.into(),
            namespace: None,
            object: None,
            reason: None,
            text: None,
            important: false,
            since,
            limit,
        }
    }
}

/// Returns the name that an object shares with its workload: `checkout` for the pod
/// `checkout-7d9f8b6c5d-x2x4z`. A search for this name finds the events of a workload even after
/// its pods are deleted.
pub fn family<'n>(kind: &str, name: &'n str) -> &'n str {
    let cut = |name: &'n str, is_generated: fn(&str) -> bool| match name.rsplit_once('-') {
        Some((rest, end)) if is_generated(end) => rest,
        _ => name,
    };
    match Kind::named(kind) {
        Some(Kind::Pod) => {
            cut(cut(name, |end| is_number(end) || end.len() == 5 && is_random(end)), is_of_owner)
        }
        Some(Kind::ReplicaSet | Kind::Job) => cut(name, is_of_owner),
        _ => name,
    }
}

/// Whether a part of a name is the hash of a ReplicaSet, or the minute of a CronJob's Job.
fn is_of_owner(end: &str) -> bool {
    (6..=10).contains(&end.len()) && is_random(end) || end.len() >= 8 && is_number(end)
}

fn is_number(end: &str) -> bool {
    end.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a name was generated. Kubernetes leaves out vowels, so that no words appear.
fn is_random(end: &str) -> bool {
    end.bytes().all(|byte| b"bcdfghjklmnpqrstvwxz2456789".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_has_the_name_of_its_workload() {
        for (kind, name, workload) in [
            ("Deployment", "checkout", "checkout"),
            ("ReplicaSet", "checkout-7d9f8b6c5d", "checkout"),
            ("Pod", "checkout-7d9f8b6c5d-x2x4z", "checkout"),
            ("Pod", "check-out-7d9f8b6c5d-x2x4z", "check-out"),
            ("Pod", "kube-proxy-x2x4z", "kube-proxy"),
            ("Pod", "db-0", "db"),
            ("Pod", "db", "db"),
            ("Job", "nightly-29384756", "nightly"),
            ("Pod", "nightly-29384756-x2x4z", "nightly"),
            ("Pod", "migrate-users-x2x4z", "migrate-users"),
            ("Deployment", "web-7d9f8b6c5d", "web-7d9f8b6c5d"),
            ("Node", "worker-1", "worker-1"),
        ] {
            assert_eq!(family(kind, name), workload, "{kind} {name}");
        }
    }
}
