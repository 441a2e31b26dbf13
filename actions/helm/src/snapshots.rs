//! Remembers the objects of a release as `helm` found or wrote them. Any other content is somebody
//! else's change, which `helm` would overwrite without asking (G7).

use super::names::{DEPLOYED, UNINSTALLED, UNINSTALLING};
use super::release::{Revision, newest, secret_name};
use cluster::footprint::ObjectManifests;
use cluster::{Cluster, ClusterError};
use http::Method;
use model::{Kind, Kinds, ObjectRef, WORKLOADS, kinds};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock, PoisonError};
use tokio::sync::OnceCell;

/// The kinds that people repair by hand, apart from [`WORKLOADS`]. Controllers routinely rewrite
/// other kinds, such as webhook configurations, and that must not prevent a rollback.
const OTHER_PROTECTED_KINDS: Kinds = kinds![
    ConfigMap,
    CronJob,
    HorizontalPodAutoscaler,
    Ingress,
    NetworkPolicy,
    PodDisruptionBudget,
    Secret,
    Service
];

/// After this many conflicts, patches of an object no longer require its resource version. Frequent
/// changes of its status would otherwise block `helm`, which gives up after 11 attempts.
const MAX_CONFLICTS: usize = 3;

/// Returns true if somebody else's change of this object prevents a rollback.
pub fn is_protected(object: &ObjectRef) -> bool {
    let is_custom = object.api_version.contains('.') && !object.api_version.contains(".k8s.io/");
    let is_rollout = Kind::of_workload(&object.api_version, &object.kind) == Some(Kind::Rollout);
    (!is_custom || is_rollout)
        && (WORKLOADS.contains(&object.kind) || OTHER_PROTECTED_KINDS.contains(&object.kind))
}

/// The step of a run for which `helm` runs.
#[derive(Clone, Copy)]
pub struct RunningStep<'a> {
    /// Each protected object gets this key, so that its next version names the request.
    pub key: &'a str,
    /// The number of the revision that `helm` applies or uninstalls.
    pub revision: u32,
    /// True if an interrupted `helm` has left that revision pending, and this one takes its place.
    pub resumes: bool,
}

/// The revision and the protected objects of one run of the program `helm`.
pub struct ReleaseSnapshots {
    release: ObjectRef,
    /// The number of the revision that `helm` applies or uninstalls.
    revision: u32,
    pub(super) step_key: String,
    resumes: bool,
    newest_at_start: Option<Revision>,
    revision_secret: LastContent,
    /// The first status that `helm` has written into its revision.
    first_status: OnceLock<String>,
    by_path: BTreeMap<String, ObjectSnapshot>,
    hook_paths: BTreeSet<String>,
    checked_before_updates: OnceCell<()>,
    checked_before_deletions: OnceCell<()>,
    /// True after somebody else has changed the release.
    is_taken_over: AtomicBool,
    /// Names the first workload in which Petrel has found somebody else's fields, and these fields.
    kept_workload: OnceLock<String>,
    /// The number of forwarded writes that the API server has neither confirmed nor refused.
    pub(super) unanswered_writes: AtomicUsize,
}

pub struct ObjectSnapshot {
    pub object: ObjectRef,
    pub manifests: ObjectManifests,
    /// The content when `helm` started.
    pub first: Option<Value>,
    pub last: LastContent,
    /// How many patches have failed because the object had just changed.
    conflicts: AtomicUsize,
}

/// An object as `helm` last found or wrote it. `None` if it is missing, or its content is unknown.
#[derive(Default)]
pub struct LastContent(Mutex<Option<Value>>);

/// What an API call of `helm` writes or deletes.
#[derive(Clone, Copy)]
pub(super) enum WriteTarget<'a> {
    OwnRevision(&'a LastContent),
    OlderRevision,
    /// Has a snapshot if the other revision contains the same object, but not as a hook.
    Hook(Option<&'a ObjectSnapshot>),
    Protected(&'a ObjectSnapshot),
    OtherObject,
}

impl ReleaseSnapshots {
    /// Reads the protected objects. Leaves out forbidden objects and kinds that the cluster lacks.
    pub async fn read(
        cluster: &Cluster,
        release: &ObjectRef,
        step: RunningStep<'_>,
        manifests: &BTreeMap<ObjectRef, ObjectManifests>,
        hooks: &[&ObjectRef],
    ) -> Result<ReleaseSnapshots, ClusterError> {
        let mut by_path = BTreeMap::new();
        for (object, manifests) in manifests.iter().filter(|(object, _)| is_protected(object)) {
            let read = async { Ok((cluster.path_of(object).await?, cluster.find(object).await?)) };
            if let Some((path, first)) = if_available(read.await)? {
                let (manifests, last) = (manifests.clone(), LastContent(Mutex::new(first.clone())));
                by_path.insert(
                    path,
                    ObjectSnapshot { object: object.clone(), manifests, first, last, conflicts: 0.into() },
                );
            }
        }
        let mut hook_paths = BTreeSet::new();
        for hook in hooks {
            hook_paths.extend(if_available(cluster.path_of(hook).await)?);
        }
        Ok(ReleaseSnapshots {
            release: release.clone(),
            revision: step.revision,
            step_key: step.key.into(),
            resumes: step.resumes,
            newest_at_start: newest(cluster, release).await?,
            revision_secret: LastContent::default(),
            first_status: OnceLock::new(),
            by_path,
            hook_paths,
            checked_before_updates: OnceCell::new(),
            checked_before_deletions: OnceCell::new(),
            is_taken_over: false.into(),
            kept_workload: OnceLock::new(),
            unanswered_writes: 0.into(),
        })
    }

    pub fn all(&self) -> impl Iterator<Item = &ObjectSnapshot> {
        self.by_path.values()
    }

    pub fn has_unanswered_writes(&self) -> bool {
        self.unanswered_writes.load(Relaxed) > 0
    }

    /// Returns true if the API server has confirmed a write of the revision by `helm`.
    pub fn has_written_revision(&self) -> bool {
        self.revision_secret.get().is_some() || self.first_status.get().is_some()
    }

    /// Returns the name of the pending revision's Secret, until `helm` has replaced it. `helm` must
    /// not see that revision, because it refuses to change a release that has one.
    pub(super) fn pending_secret(&self) -> Option<String> {
        (self.resumes && !self.has_written_revision()).then(|| secret_name(&self.release.name, self.revision))
    }

    /// Returns true if `helm` has marked its revision as deployed, or if its last write of that
    /// revision had no clear response. Always false before a confirmed write.
    pub fn may_have_deployed(&self) -> bool {
        let written = self.revision_secret.get().as_ref().and_then(Revision::of);
        self.has_written_revision() && written.is_none_or(|written| written.status == DEPLOYED)
    }

    /// Returns why Petrel has stopped forwarding the writes of `helm`, if it has.
    pub fn why_stopped(&self) -> Option<String> {
        let changed = match self.is_taken_over.load(Relaxed) {
            true => "the release".to_string(),
            false => self.kept_workload.get()?.clone(),
        };
        Some(format!("Petrel stopped helm, because somebody else had just changed {changed}"))
    }

    /// Returns what a call writes or deletes. `body` is null if the call has no JSON body.
    pub(super) fn target_of(&self, method: &Method, path: &str, body: &Value) -> WriteTarget<'_> {
        let path = path.split('?').next().unwrap_or_default();
        let namespace = self.release.namespace.as_deref().unwrap_or_default();
        let history =
            format!("/api/v1/namespaces/{namespace}/secrets/sh.helm.release.v1.{}.v", self.release.name);
        let own = format!("{history}{}", self.revision);
        let path = match cluster::objects::name(body) {
            _ if method != Method::POST => path.to_string(),
            Some(name) => format!("{path}/{name}"),
            // Helm sends only revisions as Protobuf, and creates only one.
            None => own.clone(),
        };
        match self.by_path.get(&path) {
            snapshot if self.hook_paths.contains(&path) => WriteTarget::Hook(snapshot),
            Some(snapshot) => WriteTarget::Protected(snapshot),
            None if path == own => WriteTarget::OwnRevision(&self.revision_secret),
            None if path.starts_with(&history) => WriteTarget::OlderRevision,
            None => WriteTarget::OtherObject,
        }
    }

    /// Returns why `helm` must not make a write: somebody has changed its release or a pod
    /// template. Hooks change other objects on purpose, for example to show a maintenance page.
    /// A refusal also applies to later writes of objects, because `helm` continues after errors.
    pub(super) async fn why_not_writable(
        &self,
        cluster: &Cluster,
        method: &Method,
        target: WriteTarget<'_>,
    ) -> Result<Option<String>, ClusterError> {
        self.check_history(cluster).await?;
        let deletes = method == Method::DELETE;
        match target {
            // `helm` must be able to record its failure.
            WriteTarget::OwnRevision(_) | WriteTarget::OlderRevision
                if !deletes && !self.is_taken_over.load(Relaxed) =>
            {
                return Ok(None);
            }
            WriteTarget::OwnRevision(_) | WriteTarget::OlderRevision | WriteTarget::Hook(_) => {}
            // `helm` changes and deletes settings and volume claims before their workloads.
            WriteTarget::Protected(_) | WriteTarget::OtherObject => {
                let once =
                    if deletes { &self.checked_before_deletions } else { &self.checked_before_updates };
                once.get_or_try_init(|| self.check_all_workloads(cluster)).await?;
            }
        }
        if let WriteTarget::Protected(snapshot) | WriteTarget::Hook(Some(snapshot)) = target {
            self.check_workload(cluster, snapshot).await?;
        }
        Ok(self.why_stopped())
    }

    /// Sets `is_taken_over` unless the newest revision is the one that `helm` has written.
    async fn check_history(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let newest = newest(cluster, &self.release).await?;
        let written = self.revision_secret.get().as_ref().and_then(Revision::of);
        let is_changed = match (written, self.first_status.get()) {
            (Some(written), _) => {
                self.first_status.get_or_init(|| written.status.clone());
                newest != Some(written)
            }
            // The last write of the revision had no clear response.
            (None, Some(first)) => newest.is_none_or(|Revision { number, status, .. }| {
                number != self.revision
                    || status != *first && [UNINSTALLING, UNINSTALLED].contains(&status.as_str())
            }),
            (None, None) => {
                // `helm uninstall` continues even if its first write had no clear response.
                let is_own =
                    |newest: Revision| newest.number == self.revision && newest.status == UNINSTALLING;
                newest != self.newest_at_start && !newest.is_some_and(is_own)
            }
        };
        self.is_taken_over.fetch_or(is_changed, Relaxed);
        Ok(())
    }

    async fn check_all_workloads(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        for snapshot in self.by_path.values() {
            self.check_workload(cluster, snapshot).await?;
        }
        Ok(())
    }

    /// Sets `kept_workload` if the object is a workload with somebody else's pod template.
    async fn check_workload(&self, cluster: &Cluster, snapshot: &ObjectSnapshot) -> Result<(), ClusterError> {
        let ObjectSnapshot { object, manifests, last, .. } = snapshot;
        if WORKLOADS.contains(&object.kind)
            && let Some(known) = last.get()
            && let Some(live) = cluster.find(object).await?
            && let Some(fields) = manifests.differing(&known, &live)
        {
            self.kept_workload.get_or_init(|| format!("{} {}: {fields}", object.kind, object.name));
        }
        Ok(())
    }
}

fn if_available<T>(read: Result<T, ClusterError>) -> Result<Option<T>, ClusterError> {
    match read {
        Err(ClusterError::NotFound { .. } | ClusterError::Forbidden { .. }) => Ok(None),
        read => read.map(Some),
    }
}

impl<'a> WriteTarget<'a> {
    /// Returns the fields of `metadata` that make a patch fail if somebody changes or deletes its
    /// protected object first. A patch that arrives late then cannot overwrite a fix.
    pub async fn preconditions(self, cluster: &Cluster) -> Result<Map<String, Value>, ClusterError> {
        let (WriteTarget::Protected(snapshot) | WriteTarget::Hook(Some(snapshot))) = self else {
            return Ok(Map::new());
        };
        let Some(live) = cluster.find(&snapshot.object).await? else { return Ok(Map::new()) };
        let is_busy = snapshot.conflicts.load(Relaxed) >= MAX_CONFLICTS;
        let names: &[&str] = if is_busy { &["uid"] } else { &["uid", "resourceVersion"] };
        Ok(names.iter().map(|name| (name.to_string(), live["metadata"][name].clone())).collect())
    }

    pub fn count_conflict(self) {
        if let WriteTarget::Protected(snapshot) | WriteTarget::Hook(Some(snapshot)) = self {
            snapshot.conflicts.fetch_add(1, Relaxed);
        }
    }

    /// Returns where the proxy must record the result of the write, if anywhere.
    pub fn content(self) -> Option<&'a LastContent> {
        match self {
            WriteTarget::OwnRevision(content) => Some(content),
            WriteTarget::Protected(snapshot) | WriteTarget::Hook(Some(snapshot)) => Some(&snapshot.last),
            WriteTarget::OlderRevision | WriteTarget::Hook(None) | WriteTarget::OtherObject => None,
        }
    }
}

impl LastContent {
    pub fn get(&self) -> Option<Value> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the previous content.
    pub fn replace(&self, content: Option<Value>) -> Option<Value> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), content)
    }
}
