//! Reads objects and logs. No read outlasts the time limit of its round.

use super::report::{Obstacle, Unread};
use super::stored::Stored;
use cluster::{Cluster, ClusterError, is_dns_label, is_dns_subdomain};
use diagnosis::{KINDS, Log, LogSource, ObjectRef};
use serde_json::Value;
use text::mask::redact;
use tokio::time::{Instant, timeout_at};

const MAX_LISTED: u32 = 3_000;
const LOG_LINES: u32 = 200;
const LOG_BYTES: u32 = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Read {
    Object(ObjectRef),
    /// All objects of a kind in a namespace, which is empty for nodes, volumes and storage classes.
    All {
        kind: &'static str,
        namespace: String,
    },
    /// Like `All`, but the configuration and the number of ready pods are enough.
    Outlines {
        kind: &'static str,
        namespace: String,
    },
    Selected {
        kind: &'static str,
        namespace: String,
        labels: String,
    },
}

pub(super) struct Found {
    pub objects: Vec<Value>,
    /// False if there can be more objects.
    pub is_complete: bool,
}

impl Found {
    pub fn all(objects: Vec<Value>) -> Found {
        Found { objects, is_complete: true }
    }
}

impl Read {
    pub fn kind(&self) -> &str {
        match self {
            Read::Object(object) => &object.kind,
            Read::All { kind, .. } | Read::Outlines { kind, .. } | Read::Selected { kind, .. } => kind,
        }
    }

    pub fn namespace(&self) -> &str {
        match self {
            Read::Object(ObjectRef { namespace, .. })
            | Read::All { namespace, .. }
            | Read::Outlines { namespace, .. }
            | Read::Selected { namespace, .. } => namespace,
        }
    }

    /// Names come from the configuration of workloads, which can hold any text.
    pub fn is_valid(&self) -> bool {
        (self.namespace().is_empty() || is_dns_label(self.namespace()))
            && !matches!(self, Read::Object(object) if !is_dns_subdomain(&object.name))
    }

    pub fn unread(&self, why: Obstacle) -> Unread {
        let kind = self.kind().to_lowercase();
        Unread::new(&cluster::by_word(&kind).map_or(format!("{kind}s"), |known| known.plural().into()), why)
    }
}

pub(super) struct Source<'a> {
    pub cluster: &'a Cluster,
    /// `None` unless the inventory is current.
    pub stored: Option<Stored<'a>>,
    pub until: Instant,
}

impl Source<'_> {
    /// Reads from the inventory what it has, and the rest from the API server.
    pub async fn read(&self, read: &Read) -> Result<Found, ClusterError> {
        if let Some(stored) = &self.stored
            && let Ok(Some(found)) = timeout_at(self.until, Box::pin(stored.read(read))).await
        {
            return Ok(found);
        }
        self.ask(read).await
    }

    /// An object or a kind that does not exist is an empty answer.
    pub async fn ask(&self, read: &Read) -> Result<Found, ClusterError> {
        let (cluster, kind) = (self.cluster, read.kind());
        let version = KINDS.iter().find(|(_, known)| *known == kind).map_or("v1", |(version, _)| version);
        let namespace = Some(read.namespace()).filter(|name| !name.is_empty());
        let list =
            |labels, fields| Box::pin(cluster.list(version, kind, namespace, labels, fields, MAX_LISTED));
        let call = async {
            match read {
                // The watcher's rights are enough for a list of one node.
                Read::Object(node) if kind == "Node" => {
                    let name = format!("metadata.name={}", node.name);
                    Box::pin(cluster.list(version, kind, None, None, Some(&name), 1)).await
                }
                Read::Object(object) => Ok(vec![
                    cluster.get(&model::ObjectRef::new(version, kind, namespace, &object.name)).await?,
                ]),
                Read::All { .. } | Read::Outlines { .. } => list(None, None).await,
                Read::Selected { labels, .. } => list(Some(labels.as_str()), None).await,
            }
        };
        match self.in_time(call).await {
            Ok(objects) => Ok(Found { is_complete: objects.len() < MAX_LISTED as usize, objects }),
            Err(ClusterError::NotFound { .. }) => Ok(Found::all(Vec::new())),
            Err(error) => Err(error),
        }
    }

    /// Returns `None` if the container has no log. Takes at most half of the time that is left,
    /// because a node that is down does not answer.
    pub async fn log(&self, source: LogSource) -> Result<Option<Log>, ClusterError> {
        let LogSource { namespace, pod, container, previous } = &source;
        let until = self.until - self.until.saturating_duration_since(Instant::now()) / 2;
        let call = self.cluster.timed_logs(namespace, pod, container, *previous, LOG_LINES, LOG_BYTES);
        match (Source { until, stored: None, ..*self }).in_time(call).await {
            // The cut can leave a part of a secret, which no pattern would recognise.
            Ok(text) => {
                let text = hide_secrets(text.rsplit_once('\n').map_or(text.as_str(), |(whole, _)| whole));
                Ok(Some(Log { source: source.clone(), text }))
            }
            Err(ClusterError::Invalid { .. } | ClusterError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Boxes the call, because joined calls would overflow the stack of a debug build.
    fn in_time<T>(
        &self,
        call: impl Future<Output = Result<T, ClusterError>>,
    ) -> impl Future<Output = Result<T, ClusterError>> {
        let (call, cluster) = (timeout_at(self.until, Box::pin(call)), self.cluster.name().to_string());
        async {
            call.await.unwrap_or(Err(ClusterError::Unreachable { cluster, why: "no answer in time".into() }))
        }
    }
}

/// Hides the secrets of a log. A timestamp before each line would separate a secret from its name
/// in the line before (G12).
pub fn hide_secrets(log: &str) -> String {
    fn split(line: &str) -> (&str, &str) {
        let is_timed = |at: &usize| line[..*at].parse::<jiff::Timestamp>().is_ok();
        line.split_at(line.find(' ').filter(is_timed).map_or(0, |at| at + 1))
    }
    let (times, lines): (Vec<&str>, Vec<&str>) = log.split('\n').map(split).unzip();
    let hidden = redact(&lines.join("\n"));
    match hidden.split('\n').count() == times.len() {
        true => {
            Vec::from_iter(times.iter().zip(hidden.split('\n')).map(|(time, line)| [time, line].concat()))
                .join("\n")
        }
        false => hidden,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_although_a_timestamp_follows_its_name() {
        let log = "2027-01-09T10:00:00.1Z - name: DB_PASSWORD\n2027-01-09T10:00:00.2Z   value: hunter2";
        assert_eq!(hide_secrets(log), log.replace("hunter2", "(hidden)"));
    }
}
