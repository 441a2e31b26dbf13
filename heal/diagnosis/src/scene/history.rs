//! Finds the change that brought a fault.

use super::{LATELY, PodExt, Workload, pod};
use crate::parse::{image_name, is_name, quantity};
use crate::snapshot::Controller;
use crate::{Change, ChangeKind, Evidence, ObjectRef};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kind::Kind;
use std::collections::BTreeMap;

/// A change at most this long before an alert can be its cause. The usual alerts wait 15 minutes.
const SHORTLY_BEFORE: SignedDuration = SignedDuration::from_mins(30);
/// The clocks of Prometheus and of the API server can differ by this much.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);
/// An upgrade changes all its objects within this time.
const ONE_UPGRADE: SignedDuration = SignedDuration::from_mins(2);
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// The newest revision that is more than a restart.
struct Release<'a> {
    at: Timestamp,
    new: &'a Controller,
    old: &'a Controller,
    /// The release and the restarts after it.
    since: &'a [(&'a ObjectRef, &'a Controller)],
}

impl Workload<'_> {
    pub fn is_shortly_before(&self, at: Timestamp) -> bool {
        (-CLOCK_SKEW..=SHORTLY_BEFORE).contains(&self.began().duration_since(at))
    }

    /// Returns the last release if it came shortly before the problem, or if only its pods fail.
    pub fn recent_release(&self) -> Option<Change> {
        let release = self.suspect().filter(|one| self.is_shortly_before(one.at) || self.fails_alone(one))?;
        Some(self.as_change(&release))
    }

    /// Returns the last release if it has changed this part of the pods, and the trouble came with it.
    pub fn release_of<T: PartialEq>(&self, part: impl Fn(&PodSpec) -> T) -> Option<Change> {
        let release = self.release().filter(|one| part(spec(one.old)) != part(spec(one.new)))?;
        let is_near = |began: Timestamp| began.duration_since(release.at) <= SHORTLY_BEFORE;
        let has_caused =
            is_near(self.began()) || self.trouble_since().is_some_and(is_near) || self.fails_alone(&release);
        has_caused.then(|| self.as_change(&release))
    }

    /// Returns the last release, if the pods before it had these labels.
    pub fn release_that_left(&self, labels: &BTreeMap<String, String>) -> Option<Change> {
        let had_them = |release: &Release<'_>| {
            release.old.template.metadata.iter().any(|old| pod::has_labels(old.labels.as_ref(), labels))
        };
        self.release().filter(had_them).map(|release| self.as_change(&release))
    }

    /// Returns the last release or change of a ConfigMap shortly before the problem.
    pub fn recent_change(&self) -> Option<Change> {
        let stuck = self
            .suspect()
            .filter(|release| self.fails_alone(release))
            .map(|release| self.as_change(&release));
        let edits = self.map_edits().filter(|edit| self.is_shortly_before(edit.at));
        stuck.or_else(|| edits.chain(self.recent_release()).max_by_key(|change| change.at))
    }

    /// Returns the last release if it came within `period` before `moment`.
    pub fn release_before(&self, moment: Timestamp, period: SignedDuration) -> Option<Change> {
        let release =
            self.release().filter(|one| (-CLOCK_SKEW..=period).contains(&moment.duration_since(one.at)))?;
        Some(self.as_change(&release))
    }

    /// Returns the last change of another object, unless the object was like that long before.
    pub fn change_of(&self, object: &ObjectRef) -> Option<Change> {
        self.changes(object)
            .filter(|one| self.began().duration_since(one.at) <= LATELY)
            .max_by_key(|one| one.at)
    }

    pub fn old_pods(&self) -> Option<Evidence> {
        let release = self.release().filter(|release| self.fails_alone(release))?;
        let pods = self.pods.iter().filter(|pod| pod.is_ready() && !release.has(pod)).count() as u32;
        Some(Evidence::OldPodsReady { pods })
    }

    /// Prefers the known changes. Without any, the object's managed fields show its last edit.
    fn changes(&self, object: &ObjectRef) -> impl Iterator<Item = Change> + use<> {
        let objects = &self.snapshot.objects;
        let mut known =
            Vec::from_iter(self.snapshot.changes.iter().filter(|one| one.object == *object).cloned());
        let metadata = (objects.services.get(object).map(|one| &one.metadata))
            .or(objects.config_maps.get(object).map(|one| &one.metadata))
            .or(objects.policies.get(object).map(|one| &one.metadata))
            .or(objects.quotas.get(object).map(|one| &one.metadata));
        if known.is_empty() {
            known.extend(metadata.and_then(|metadata| last_edit(object, metadata)));
        }
        // People edit the settings while they look for the cause.
        let is_setting = |change: &Change| object.kind == Kind::ConfigMap && change.kind == ChangeKind::Edit;
        known.retain(|change| !(is_setting(change) && self.had_failed_before(change.at)));
        known.into_iter()
    }

    fn map_edits(&self) -> impl Iterator<Item = Change> {
        let maps = pod::references(self.spec).into_iter().filter(|one| one.kind == "ConfigMap");
        maps.flat_map(|map| self.changes(&self.id.sibling(map.kind, map.name)))
            .filter(|one| one.kind == ChangeKind::Edit)
    }

    /// Returns the last release, unless it has only raised limits. That is a fix, and the trouble
    /// after it is the old one.
    fn suspect(&self) -> Option<Release<'_>> {
        self.release().filter(|one| !only_raises_limits(spec(one.old), spec(one.new)))
    }

    fn release(&self) -> Option<Release<'_>> {
        let at = self.revisions.windows(2).rposition(|pair| !is_restart(pair[0].1, pair[1].1))?;
        let (old, since) = (self.revisions[at].1, &self.revisions[at + 1..]);
        let new = since[0].1;
        // A revision that is older than its predecessor is a rollback, which is a fix.
        let released_at = new.created_at().filter(|at| Some(*at) >= old.created_at())?;
        // After two bad releases, the one before them still has the ready pods.
        let works = |id: &ObjectRef| self.pods.iter().any(|pod| pod.is_ready() && is_of(pod, id));
        let old =
            self.revisions[..=at].iter().rfind(|(id, _)| works(id)).map_or(old, |(_, working)| *working);
        Some(Release { at: released_at, new, old, since })
    }

    /// Charts restart their pods after a change of a ConfigMap, with its checksum in an annotation.
    /// Going back to the previous annotation would repair nothing.
    fn as_change(&self, release: &Release<'_>) -> Change {
        let (old, new) = (spec(release.old), spec(release.new));
        let beside = self
            .map_edits()
            .filter(|edit| old == new && release.at.duration_since(edit.at).abs() <= ONE_UPGRADE);
        beside.max_by_key(|edit| edit.at).unwrap_or_else(|| {
            let is_new = |image: &&String| pod::containers(old).all(|one| one.image.as_ref() != Some(*image));
            let image = pod::containers(new).filter_map(|one| one.image.as_ref()).find(is_new);
            let revision = release.new.revision.unwrap_or(0);
            let kind = ChangeKind::Release { revision, image: image.map(|image| image_name(image)) };
            Change { object: self.id.clone(), at: release.at, by: None, kind }
        })
    }

    /// Whether pods of the release fail, while earlier ones are ready.
    fn fails_alone(&self, release: &Release<'_>) -> bool {
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = self.pods.iter().partition(|pod| release.has(pod));
        new.iter().any(|pod| self.is_troubled(pod))
            && !new.iter().any(|pod| pod.is_ready())
            && old.iter().any(|pod| pod.is_ready())
    }
}

impl Release<'_> {
    fn has(&self, pod: &Pod) -> bool {
        self.since.iter().any(|(id, _)| is_of(pod, id))
    }
}

fn is_of(pod: &Pod, revision: &ObjectRef) -> bool {
    pod.revision_hash().is_some_and(|hash| revision.name.ends_with(hash))
}

fn spec(revision: &Controller) -> &PodSpec {
    revision.template.spec.as_ref().unwrap_or(&pod::NO_SPEC)
}

fn only_raises_limits(old: &PodSpec, new: &PodSpec) -> bool {
    let without_resources = |spec: &PodSpec| {
        let mut spec = spec.clone();
        for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
            container.resources = None;
        }
        spec
    };
    let limits = |spec: &PodSpec| {
        Vec::from_iter(pod::containers(spec).flat_map(|container| {
            let limit = |name: &str| quantity(&container.resources.as_ref()?.limits.as_ref()?.get(name)?.0);
            ["cpu", "memory", "ephemeral-storage"].map(|name| limit(name).unwrap_or(f64::INFINITY))
        }))
    };
    let (before, after) = (limits(old), limits(new));
    before != after
        && before.iter().zip(&after).all(|(before, after)| before <= after)
        && without_resources(old) == without_resources(new)
}

fn is_restart(old: &Controller, new: &Controller) -> bool {
    fn marks(revision: &Controller) -> impl Iterator<Item = (&String, &String)> {
        let metadata = revision.template.metadata.iter();
        let marks = metadata.flat_map(|one| one.annotations.iter().chain(&one.labels)).flatten();
        marks.filter(|(key, _)| *key != RESTARTED_AT && !key.ends_with("pod-template-hash"))
    }
    fn stamp(revision: &Controller) -> Option<&String> {
        revision.template.metadata.as_ref()?.annotations.as_ref()?.get(RESTARTED_AT)
    }
    stamp(old) != stamp(new) && spec(old) == spec(new) && marks(old).eq(marks(new))
}

fn last_edit(object: &ObjectRef, metadata: &ObjectMeta) -> Option<Change> {
    let entries = metadata.managed_fields.iter().flatten().filter(|one| one.subresource.is_none());
    // A label or an annotation breaks nothing.
    let entries = entries.filter(|one| {
        one.fields_v1
            .as_ref()
            .is_none_or(|fields| ["f:spec", "f:data"].iter().any(|key| fields.0.get(*key).is_some()))
    });
    let (at, by) = entries.filter_map(|one| Some((one.time.as_ref()?.0, one.manager.clone()))).max()?;
    let is_later = at.duration_since(metadata.creation_timestamp.as_ref()?.0) > SignedDuration::from_secs(1);
    is_later.then(|| Change {
        object: object.clone(),
        at,
        by: by.filter(|by| is_name(by)),
        kind: ChangeKind::Edit,
    })
}
