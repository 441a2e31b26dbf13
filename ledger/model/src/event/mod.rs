//! An event is one message that reports a problem or its end. All events with the same
//! [`Fingerprint`] belong to one [`Alert`](crate::incident::Alert).

mod fingerprint;
mod label;
mod origin;
mod severity;
mod subject;

pub use fingerprint::Fingerprint;
pub use label::label_values;
pub use origin::Origin;
pub use severity::Severity;
pub use subject::{NamedObject, Subject, Workload};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// The id of the message. It stays the same if the sender repeats the message.
    pub id: String,
    /// `alertmanager`, `grafana`, `kubernetes/` with a cluster, or the `source` of a CloudEvent.
    pub source: String,
    pub origin: Origin,
    /// The name that rules refer to: the name of the alert, or the `type` of a CloudEvent.
    pub name: String,
    pub severity: Severity,
    pub state: EventState,
    pub started: Timestamp,
    pub ended: Option<Timestamp>,
    pub subject: Subject,
    pub labels: BTreeMap<String, String>,
    /// Descriptions from the sender, such as `summary`.
    pub annotations: BTreeMap<String, String>,
    /// Texts and links for the incident's card.
    pub evidence: Vec<Evidence>,
    /// W3C trace id: 32 hexadecimal digits.
    pub trace: Option<String>,
    pub fingerprint: Fingerprint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventState {
    Firing,
    Resolved,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The title, such as `summary`, `runbook` or `graph`.
    pub title: String,
    /// The text. If `link` is set, an address that starts with `http://` or `https://`.
    pub text: String,
    pub link: bool,
}

impl Evidence {
    /// The title of the text of a Kubernetes event or a CloudEvent.
    pub const MESSAGE: &str = "message";
    /// The title of the link from the annotation `runbook_url`.
    const RUNBOOK: &str = "runbook";

    pub fn is_message(&self) -> bool {
        self.title == Evidence::MESSAGE
    }

    pub fn is_runbook(&self) -> bool {
        self.link && self.title == Evidence::RUNBOOK
    }
}

/// The source of a cluster watcher's events is this prefix and the name of the cluster.
pub const WATCHER_SOURCE: &str = "kubernetes/";

impl Event {
    pub fn is_from_watcher(&self) -> bool {
        let cluster = self.source.strip_prefix(WATCHER_SOURCE);
        cluster.is_some() && cluster == self.subject.cluster.as_deref()
    }

    /// Whether the events are about two Jobs of one CronJob.
    pub fn is_of_other_run_than(&self, other: &Event) -> bool {
        let [own, other] = [self, other].map(|event| event.subject.workload.as_ref());
        let schedule = own.and_then(Workload::cron_job);
        own != other && schedule.is_some() && schedule == other.and_then(Workload::cron_job)
    }

    /// Returns an attribute for a rule's `where` clause. Empty if the event does not have it.
    ///
    /// The labels `namespace`, `pod` and `node` return the values of the subject, which may come
    /// from other labels, such as `exported_namespace`. Otherwise a filter could check one namespace
    /// while the steps act on another. The label `cluster` can name the cluster of an application.
    pub fn text(&self, attribute: &str, key: Option<&str>) -> &str {
        let mut clusters = ["exported_cluster", "cluster"].iter().filter_map(|name| self.labels.get(*name));
        if (attribute, key) == ("labels", Some("cluster"))
            && let Some(cluster) = clusters.find(|cluster| !cluster.is_empty())
        {
            return cluster;
        }
        if let ("labels", Some(label @ ("cluster" | "namespace" | "pod" | "node"))) = (attribute, key)
            && !self.own_text(label).is_empty()
        {
            return self.own_text(label);
        }
        if (attribute, key) == ("labels", Some("container")) {
            return label_values(&self.labels, "container").next().unwrap_or_default();
        }
        let map = match attribute {
            "labels" => &self.labels,
            "annotations" => &self.annotations,
            other => return self.own_text(other),
        };
        key.and_then(|key| map.get(key)).map_or("", String::as_str)
    }

    fn own_text(&self, attribute: &str) -> &str {
        let subject = &self.subject;
        let text = match attribute {
            "name" => Some(&self.name),
            "source" => Some(&self.source),
            "cluster" => subject.cluster.as_ref(),
            "namespace" => subject.namespace.as_ref(),
            "workload" => subject.workload.as_ref().map(|workload| &workload.name),
            "kind" => subject.workload.as_ref().map(|workload| &workload.kind),
            "pod" => subject.pod.as_ref(),
            "node" => subject.node.as_ref(),
            _ => None,
        };
        text.map_or("", String::as_str)
    }
}
