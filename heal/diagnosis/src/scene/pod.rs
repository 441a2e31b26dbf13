//! Reads pods and their containers.

use crate::parse::{has_word, quantity};
use crate::{Evidence, ObjectRef, Source};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, ContainerStateTerminated, ContainerStatus, Pod, PodCondition, PodSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(crate) type Labels<'a> = Option<&'a BTreeMap<String, String>>;

pub(super) static NO_SPEC: LazyLock<PodSpec> = LazyLock::new(PodSpec::default);
static NO_CONTAINER: LazyLock<Container> = LazyLock::new(Container::default);

/// The kubelet waits at most 5 minutes before a restart. It forgets a crash after 10.
pub(super) const BETWEEN_CRASHES: SignedDuration = SignedDuration::from_mins(6);
pub(super) const CRASH_FORGOTTEN: SignedDuration = SignedDuration::from_mins(10);

pub(crate) trait PodExt {
    fn id(&self) -> ObjectRef;
    fn spec(&self) -> &PodSpec;
    fn phase(&self) -> &str;
    fn condition(&self, name: &str) -> Option<&PodCondition>;
    fn runs(&self) -> impl Iterator<Item = Run<'_>>;
    fn created_at(&self) -> Option<Timestamp>;
    fn is_terminating(&self) -> bool;
    fn revision_hash(&self) -> Option<&str>;
    /// Returns the kubelet's message if it has evicted the pod.
    fn eviction(&self) -> Option<&str>;

    fn node(&self) -> Option<&str> {
        self.spec().node_name.as_deref().filter(|name| !name.is_empty())
    }

    fn is_ready(&self) -> bool {
        self.condition("Ready").is_some_and(|one| one.status == "True")
    }

    fn readiness_changed_at(&self) -> Option<Timestamp> {
        self.condition("Ready")?.last_transition_time.as_ref().map(|at| at.0)
    }

    fn unschedulable_because(&self) -> Option<&str> {
        let condition =
            self.condition("PodScheduled").filter(|one| one.reason.as_deref() == Some("Unschedulable"))?;
        Some(condition.message.as_deref().unwrap_or(""))
    }

    /// Readiness comes and goes in a crash loop. Enough restarts show that the pod has never worked.
    fn trouble_since(&self, now: Timestamp) -> Option<Timestamp> {
        let restarts = self.runs().map(|run| run.status.restart_count).max().unwrap_or(0);
        let has_looped =
            |at: &Timestamp| now.duration_since(*at) <= BETWEEN_CRASHES * restarts.saturating_sub(1);
        self.created_at().filter(has_looped).or(self.readiness_changed_at()).or(self.created_at())
    }

    fn quote(&self, status: &str) -> Evidence {
        Evidence::quote(Source::Status, self.id(), status)
    }
}

impl PodExt for Pod {
    fn id(&self) -> ObjectRef {
        ObjectRef::of("Pod", &self.metadata)
    }

    fn spec(&self) -> &PodSpec {
        self.spec.as_ref().unwrap_or(&NO_SPEC)
    }

    fn phase(&self) -> &str {
        self.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("")
    }

    fn condition(&self, name: &str) -> Option<&PodCondition> {
        self.status.as_ref()?.conditions.as_ref()?.iter().find(|one| one.type_ == name)
    }

    fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let statuses = self
            .status
            .iter()
            .flat_map(|one| one.container_statuses.iter().chain(&one.init_container_statuses));
        statuses.flatten().map(|status| {
            let spec = containers(self.spec()).find(|one| one.name == status.name).unwrap_or(&NO_CONTAINER);
            let is_first = self.spec().init_containers.iter().flatten().any(|one| one.name == status.name);
            Run { pod: self, spec, status, is_init: is_first && !is_sidecar(spec) }
        })
    }

    fn created_at(&self) -> Option<Timestamp> {
        self.metadata.creation_timestamp.as_ref().map(|at| at.0)
    }

    fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    fn revision_hash(&self) -> Option<&str> {
        let keys = ["pod-template-hash", "rollouts-pod-template-hash", "controller-revision-hash"];
        keys.iter().find_map(|key| self.metadata.labels.as_ref()?.get(*key)).map(String::as_str)
    }

    fn eviction(&self) -> Option<&str> {
        let status = self.status.as_ref().filter(|status| status.reason.as_deref() == Some("Evicted"))?;
        Some(status.message.as_deref().unwrap_or(""))
    }
}

/// A container of a pod, with its status.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    pub pod: &'a Pod,
    pub spec: &'a Container,
    pub status: &'a ContainerStatus,
    /// An init container that is no sidecar.
    pub is_init: bool,
}

impl<'a> Run<'a> {
    pub fn name(self) -> &'a str {
        &self.status.name
    }

    /// Returns the reason and the message.
    pub fn waiting(self) -> Option<(&'a str, &'a str)> {
        let waiting = self.status.state.as_ref()?.waiting.as_ref()?;
        Some((waiting.reason.as_deref()?, waiting.message.as_deref().unwrap_or("")))
    }

    pub fn running_since(self) -> Option<Timestamp> {
        self.status.state.as_ref()?.running.as_ref()?.started_at.as_ref().map(|at| at.0)
    }

    /// Returns how it has ended, now or before its last restart.
    pub fn end(self) -> Option<&'a ContainerStateTerminated> {
        self.status.state.iter().chain(&self.status.last_state).find_map(|state| state.terminated.as_ref())
    }

    pub fn ended_at(self) -> Option<Timestamp> {
        self.end()?.finished_at.as_ref().map(|at| at.0)
    }

    pub fn last_duration(self) -> Option<SignedDuration> {
        Some(self.ended_at()?.duration_since(self.end()?.started_at.as_ref()?.0))
    }

    pub fn has_run(self) -> bool {
        self.end().is_some() || self.waiting().is_none()
    }

    /// Whether it has done its work, as an init container or a Job does.
    pub fn has_completed(self) -> bool {
        let ends_once =
            self.is_init || self.pod.spec().restart_policy.as_ref().is_some_and(|policy| policy != "Always");
        ends_once
            && self
                .status
                .state
                .iter()
                .filter_map(|state| state.terminated.as_ref())
                .any(|end| end.exit_code == 0)
    }

    /// Whether it cannot start, has failed, or has restarted and not yet outlived its last run.
    pub fn is_failing(self, now: Timestamp) -> bool {
        if let Some((reason, _)) = self.waiting() {
            return !matches!(reason, "ContainerCreating" | "PodInitializing");
        }
        if self.status.state.as_ref().is_some_and(|state| state.terminated.is_some()) {
            return !self.has_completed();
        }
        let Some(since_end) = self.ended_at().map(|at| now.duration_since(at)) else { return false };
        let running = self.running_since().map_or(since_end, |at| now.duration_since(at));
        let is_young = self.last_duration().is_some_and(|last| {
            last < CRASH_FORGOTTEN
                && running < last.saturating_mul(2).saturating_add(SignedDuration::from_secs(20))
        });
        since_end < CRASH_FORGOTTEN && (!self.status.ready || is_young && self.status.restart_count >= 2)
    }

    pub fn limit(self, resource: &str) -> Option<String> {
        let limit = &self.spec.resources.as_ref()?.limits.as_ref()?.get(resource)?.0;
        quantity(limit).map(|_| limit.clone())
    }

    pub fn restarts(self) -> Option<Evidence> {
        let count = u32::try_from(self.status.restart_count).ok().filter(|count| *count > 0)?;
        Some(Evidence::Restarts {
            container: self.name().into(),
            count,
            exit_code: self.end().map(|end| end.exit_code),
        })
    }
}

pub(crate) fn containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    spec.containers.iter().chain(spec.init_containers.iter().flatten())
}

fn is_sidecar(container: &Container) -> bool {
    container.restart_policy.as_deref() == Some("Always")
}

pub(crate) fn ports(spec: &PodSpec) -> impl Iterator<Item = &ContainerPort> {
    containers(spec).flat_map(|container| container.ports.iter().flatten())
}

/// Whether the settings of a container have this number, so that it may listen there without declaring it.
pub(crate) fn mentions_port(container: &Container, port: i32) -> bool {
    let values = container.env.iter().flatten().filter_map(|variable| variable.value.as_ref());
    let mut texts = values.chain(container.command.iter().chain(&container.args).flatten());
    let is_own = |text: &str| {
        // `db:5432` is the port of another host.
        let host = text.split_once(&format!(":{port}")).map_or("", |(before, _)| before);
        !host.ends_with(|c: char| c.is_ascii_alphabetic()) || host.ends_with("localhost")
    };
    texts.any(|text| has_word(text, &port.to_string()) && is_own(text))
}

/// Returns what one pod requests of a resource, as the scheduler adds it up.
pub(crate) fn request(spec: &PodSpec, resource: &str) -> f64 {
    let of = |one: &Container| {
        one.resources.as_ref().and_then(|all| quantity(&all.requests.as_ref()?.get(resource)?.0))
    };
    let (sidecars, first): (Vec<_>, Vec<_>) =
        spec.init_containers.iter().flatten().partition(|one| is_sidecar(one));
    let running: f64 = spec.containers.iter().chain(sidecars).filter_map(of).sum();
    first.into_iter().filter_map(of).fold(running, f64::max)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reference<'a> {
    pub kind: &'static str,
    pub name: &'a str,
    pub key: Option<&'a str>,
    pub is_optional: bool,
}

/// Returns the Secrets, ConfigMaps, claims and the service account that a pod uses.
pub(crate) fn references<'a>(spec: &'a PodSpec) -> Vec<Reference<'a>> {
    let mut found = Vec::new();
    let mut add = |kind, name: &'a String, key: Option<&'a String>, optional: Option<bool>| {
        found.push(Reference {
            kind,
            name,
            key: key.map(String::as_str),
            is_optional: optional == Some(true),
        });
    };
    spec.service_account_name.iter().for_each(|name| add("ServiceAccount", name, None, None));
    for volume in spec.volumes.iter().flatten() {
        for secret in volume.secret.iter() {
            secret.secret_name.iter().for_each(|name| add("Secret", name, None, secret.optional));
        }
        volume.config_map.iter().for_each(|map| add("ConfigMap", &map.name, None, map.optional));
        volume
            .persistent_volume_claim
            .iter()
            .for_each(|one| add("PersistentVolumeClaim", &one.claim_name, None, None));
        // Kubernetes adds this volume, with its own certificate.
        let projected = volume.projected.iter().filter(|_| !volume.name.starts_with("kube-api-access"));
        for source in projected.flat_map(|projected| projected.sources.iter().flatten()) {
            source.secret.iter().for_each(|secret| add("Secret", &secret.name, None, secret.optional));
            source.config_map.iter().for_each(|map| add("ConfigMap", &map.name, None, map.optional));
        }
    }
    for container in containers(spec) {
        for source in container.env_from.iter().flatten() {
            source.secret_ref.iter().for_each(|secret| add("Secret", &secret.name, None, secret.optional));
            source.config_map_ref.iter().for_each(|map| add("ConfigMap", &map.name, None, map.optional));
        }
        for source in container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref()) {
            source
                .secret_key_ref
                .iter()
                .for_each(|one| add("Secret", &one.name, Some(&one.key), one.optional));
            source
                .config_map_key_ref
                .iter()
                .for_each(|one| add("ConfigMap", &one.name, Some(&one.key), one.optional));
        }
    }
    found
}

pub(crate) fn has_labels(labels: Labels<'_>, wanted: &BTreeMap<String, String>) -> bool {
    wanted.iter().all(|(key, value)| labels.and_then(|labels| labels.get(key)) == Some(value))
}

pub(crate) fn matches(selector: &LabelSelector, labels: Labels<'_>) -> bool {
    let mut expressions = selector.match_expressions.iter().flatten();
    selector.match_labels.iter().all(|wanted| has_labels(labels, wanted))
        && expressions
            .all(|one| meets(labels.and_then(|labels| labels.get(&one.key)), &one.operator, &one.values))
}

/// Evaluates one expression of a label selector or a node selector.
pub(crate) fn meets(value: Option<&String>, operator: &str, values: &Option<Vec<String>>) -> bool {
    let is_listed = value.is_some_and(|value| values.iter().flatten().any(|one| one == value));
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.iter().flatten().next()));
    match operator {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}
