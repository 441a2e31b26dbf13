//! Reads objects and logs. No read outlasts the time limit of its round.

use super::batch::Batch;
use super::list::List;
use super::report::{Obstacle, Unread};
use super::shared::{Key, Share};
use super::stored::Stored;
use cluster::objects::Selector;
use cluster::{Cluster, ClusterError, is_dns_label, is_dns_subdomain};
use diagnosis::{KINDS, Log, LogSource, ObjectRef};
use model::{Kind, WORKLOADS};
use serde_json::Value;
use std::convert::Infallible;
use std::sync::Arc;
use text::mask::redact;
use tokio::time::{Instant, timeout_at};

const MAX_LISTED: u32 = 3_000;
/// Petrel lists a namespace when it has had one look for this many pods. The calls of a look cost
/// about as much as their share of the lists.
const PODS_PER_LOOK: usize = 25;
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
    pub share: Share,
    /// The namespace whose pods and revisions come from shared lists.
    pub listed: Option<String>,
    pub until: Instant,
}

impl Source<'_> {
    /// Reads from the inventory what it has, and the rest from the API server.
    pub async fn read(&self, read: &Read) -> Result<Arc<Batch>, ClusterError> {
        if let Some(stored) = &self.stored
            && let Ok(Some(batch)) = timeout_at(self.until, Box::pin(stored.read(read))).await
        {
            return Ok(batch);
        }
        // Pods and revisions must be as new as their workload, so only confirmed lists share them.
        if matches!(read, Read::Selected { .. }) {
            let found = match self.selected_from_list(read).await {
                Some(objects) => Found::all(objects),
                None => Box::pin(self.ask(read)).await?,
            };
            return Ok(Arc::new(Batch::of(read.kind(), read.namespace(), found)));
        }
        let ask = async { self.ask(read).await.map(|found| Batch::of(read.kind(), read.namespace(), found)) };
        self.in_time(self.until, self.share.get(Key::Asked(read.clone()), Box::pin(ask))).await
    }

    /// Returns a workload from a shared list, if its namespace has many incidents, and if the watcher
    /// has seen no other release of it. Its pods and revisions then come from lists too.
    pub async fn workload_from_list(&mut self, id: &ObjectRef) -> Option<Value> {
        let kind = Kind::named(&id.kind).filter(|kind| WORKLOADS.contains(*kind))?;
        let (stored, looks) = (self.stored.as_ref()?, self.share.count_look(&id.namespace));
        let is_worth_it = self.share.has(Key::List(kind.name(), id.namespace.clone()))
            || looks > 0 && looks * PODS_PER_LOOK >= stored.pods(&id.namespace).await.ok()?.count;
        if !is_worth_it {
            return None;
        }
        let list = self.list(kind, &id.namespace).await?;
        let workload = list.named(&id.name)?;
        if !stored.has_same_release(id, &workload).await {
            return None;
        }
        // Older pods and revisions could lack those of this release.
        self.share.not_before(list.began);
        self.listed = Some(id.namespace.clone());
        Some(workload)
    }

    async fn selected_from_list(&self, read: &Read) -> Option<Vec<Value>> {
        let Read::Selected { kind, namespace, labels } = read else { return None };
        let selector = Selector::parse(labels).filter(|_| self.listed.as_ref() == Some(namespace))?;
        self.list(Kind::named(kind)?, namespace).await?.selected(&selector)
    }

    /// Returns `None` if the list fails. Leaves time for the calls that it should have saved.
    async fn list(&self, kind: Kind, namespace: &str) -> Option<Arc<List>> {
        let until = self.half_time();
        // A list that is too large or too slow would be so for the next look too.
        let read = async {
            let list = self.in_time(until, List::read(self.cluster, kind, namespace, self.share.now)).await;
            Ok::<_, Infallible>(list.ok().map(Arc::new))
        };
        let shared = self.share.get(Key::List(kind.name(), namespace.into()), Box::pin(read));
        let list = timeout_at(until, shared).await.ok()?.ok()?;
        Option::clone(&list)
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
        match self.in_time(self.until, call).await {
            Ok(objects) => Ok(Found { is_complete: objects.len() < MAX_LISTED as usize, objects }),
            Err(ClusterError::NotFound { .. }) => Ok(Found::all(Vec::new())),
            Err(error) => Err(error),
        }
    }

    /// Returns `None` if the container has no log, and otherwise also whether the log has its newest
    /// lines. Takes at most half of the time that is left, because a node that is down does not answer.
    pub async fn log(&self, source: LogSource) -> Result<Option<(Log, bool)>, ClusterError> {
        let LogSource { namespace, pod, container, previous } = &source;
        let call = self.cluster.timed_logs(namespace, pod, container, *previous, LOG_LINES, LOG_BYTES);
        match self.in_time(self.half_time(), call).await {
            // The cut can leave a part of a secret, which no pattern would recognise.
            Ok(text) => {
                let is_whole = text.len() < LOG_BYTES as usize;
                let text = hide_secrets(text.rsplit_once('\n').map_or(text.as_str(), |(whole, _)| whole));
                Ok(Some((Log { source: source.clone(), text }, is_whole)))
            }
            Err(ClusterError::Invalid { .. } | ClusterError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn half_time(&self) -> Instant {
        self.until - self.until.saturating_duration_since(Instant::now()) / 2
    }

    /// Boxes the call, because joined calls would overflow the stack of a debug build.
    fn in_time<T>(
        &self,
        until: Instant,
        call: impl Future<Output = Result<T, ClusterError>>,
    ) -> impl Future<Output = Result<T, ClusterError>> {
        let (call, cluster) = (timeout_at(until, Box::pin(call)), self.cluster.name().to_string());
        async {
            call.await.unwrap_or(Err(ClusterError::Unreachable { cluster, why: "no answer in time".into() }))
        }
    }
}

/// Hides the secrets of a log. A timestamp before each line would separate a secret from its name
/// in the line before (G12).
pub fn hide_secrets(log: &str) -> String {
    let (times, lines): (Vec<&str>, Vec<&str>) = log.split('\n').map(split_time).unzip();
    let hidden = redact(&lines.join("\n"));
    match hidden.split('\n').count() == times.len() {
        true => {
            Vec::from_iter(times.iter().zip(hidden.split('\n')).map(|(time, line)| [time, line].concat()))
                .join("\n")
        }
        false => hidden,
    }
}

/// Splits a line of a log after its timestamp, if it has one.
pub(crate) fn split_time(line: &str) -> (&str, &str) {
    let is_timed = |at: &usize| line[..*at].parse::<jiff::Timestamp>().is_ok();
    line.split_at(line.find(' ').filter(is_timed).map_or(0, |at| at + 1))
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
