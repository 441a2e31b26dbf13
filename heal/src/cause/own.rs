//! Finds the cause of a workload's problem in the workload itself, or in its nodes.

use cluster::objects::{PodRevision, RESTARTED_AT};
use cluster::views::core::PodSpec;
use cluster::views::{Container, Hpa, Node, Pod, View, Workload, pod_spec, requests};
use connect::metric::Traffic;
use forecast::verdict::Step;
use jiff::{SignedDuration, Timestamp};
use model::event::NamedObject;
use model::incident::{Cause, NodeTrouble};
use serde_json::Value;
use std::collections::BTreeSet;
use text::mask::redact_image;

/// A change at most this long before an alert can be its cause. The usual alerts wait 15 minutes.
pub(super) const SHORTLY_BEFORE: SignedDuration = SignedDuration::from_mins(30);
/// The clocks of Prometheus and of the API server can differ by this much.
pub(super) const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);
/// An upgrade changes all its objects within this time.
const ONE_UPGRADE: SignedDuration = SignedDuration::from_mins(2);
/// A pod that is still not ready after this time has a problem.
const START_TAKES: SignedDuration = SignedDuration::from_mins(5);
/// The threshold of the alert `CPUThrottlingHigh`.
const THROTTLED: f64 = 0.25;
const MUCH_MORE_LOAD: f64 = 1.5;
const PRESSURES: [&str; 3] = ["MemoryPressure", "DiskPressure", "PIDPressure"];
const IMAGE_ERRORS: [&str; 4] = ["ImagePullBackOff", "ErrImagePull", "InvalidImageName", "ErrImageNeverPull"];

/// What Petrel has read about a workload. Whatever it could not read is empty.
pub(super) struct WorkloadFacts {
    pub workload: Workload,
    pub pods: Vec<Pod>,
    /// Oldest first.
    pub revisions: Vec<PodRevision>,
    pub autoscalers: Vec<Hpa>,
    /// The nodes of `alert_node`, of `left_nodes`, and of the pods that are not ready.
    pub nodes: Vec<Node>,
    /// The nodes from which pods have lately gone.
    pub left_nodes: BTreeSet<String>,
    /// Recent warnings of Kubernetes.
    pub warnings: Vec<String>,
    /// When its ConfigMaps have changed.
    pub map_changes: Vec<(Timestamp, String)>,
    /// The name of the leading alert, the node of its pod, and its start.
    pub alert: String,
    pub alert_node: Option<String>,
    pub began: Timestamp,
    /// See [`super::reports_harm`].
    pub alert_reports_harm: bool,
    pub now: Timestamp,
}

/// What Prometheus knows about a workload.
#[derive(Default)]
pub(super) struct Strain {
    /// The share of the time in which each container is throttled.
    pub throttling: Vec<(String, f64)>,
    /// See [`load`].
    pub load: Option<Cause>,
    /// Whether clearly more requests fail, or take longer.
    pub serves_badly: bool,
}

/// The newest revision that is more than a restart.
struct Release<'a> {
    new: &'a PodRevision,
    old: &'a PodRevision,
    /// The release and the restarts after it.
    since: &'a [PodRevision],
}

impl WorkloadFacts {
    /// Returns a cause that the state of the pods shows, and that no other service can explain.
    pub fn evident_cause(&self) -> Option<Cause> {
        let fresh = self.release().filter(|release| self.is_shortly_before(release.new.created_at));
        let if_release = |has_caused: &dyn Fn(&Release<'_>) -> bool| {
            fresh.as_ref().filter(|release| has_caused(release)).map(|release| self.cause_of(release))
        };
        let missing = self.missing().map(|object| {
            let is_new = |release: &Release<'_>| !references(&spec(release.old)).contains(&object);
            if_release(&is_new).unwrap_or_else(|| Cause::Missing { object: object.clone() })
        });
        let has_bad_image =
            self.containers().any(|one| one.waiting_reason().is_some_and(|why| IMAGE_ERRORS.contains(&why)));
        let is_unschedulable = self.pods.iter().any(Pod::is_unschedulable);
        self.node()
            .or(missing)
            .or_else(|| self.quota())
            .or_else(|| if_release(&|release| is_unschedulable && release.changes_placement()))
            .or_else(|| self.no_room())
            .or_else(|| self.memory_limit().map(|limit| if_release(&|_| true).unwrap_or(limit)))
            .or_else(|| if_release(&|release| has_bad_image && release.image().is_some()))
    }

    /// Returns the limit that the alert itself reports. Nothing else needs to explain it.
    pub fn reported_limit(&self, strain: &Strain) -> Option<Cause> {
        match self.alert.as_str() {
            "KubeHpaMaxedOut" => self.replica_limit(),
            "CPUThrottlingHigh" | crate::checks::CPU_AT_LIMIT => self.cpu_limit(strain),
            _ => None,
        }
    }

    /// Returns a cause that only coincides with the problem. A failing callee is a better explanation.
    pub fn coinciding_cause(&self, strain: &Strain) -> Option<Cause> {
        let release = self.release();
        let stuck = release.as_ref().filter(|release| self.fails_alone(release));
        let stuck = stuck.map(|release| self.cause_of(release));
        let release = release.as_ref().map(|release| (release.new.created_at, self.cause_of(release)));
        let maps = self
            .map_changes
            .iter()
            .map(|(at, name)| (*at, Cause::Configuration { at: *at, config_map: name.clone() }));
        let changes = maps.chain(release).filter(|(at, _)| self.is_shortly_before(*at));
        let change =
            changes.max_by_key(|(at, _)| *at).map(|(_, cause)| cause).filter(|_| self.is_harmed(strain));
        // More replicas or more CPU repair no pod that crashes.
        let is_running = !self.pods.iter().any(|pod| pod.in_trouble());
        let limit = self.replica_limit().or_else(|| strain.load.clone()).or_else(|| self.cpu_limit(strain));
        stuck.or(change).or(limit.filter(|_| is_running))
    }

    /// Whether anything shows that the workload does not do its job. Pods that are only starting do not.
    fn is_harmed(&self, strain: &Strain) -> bool {
        let is_stuck = self.workload.condition("Progressing").is_some_and(|one| one.status == "False");
        let is_down = self.workload.replicas() > 0 && !self.pods.iter().any(Pod::is_ready);
        let fails = |pod: &Pod| !pod.is_terminating() && (pod.in_trouble() || self.is_late(pod));
        self.alert_reports_harm || strain.serves_badly || is_stuck || is_down || self.pods.iter().any(fails)
    }

    fn is_shortly_before(&self, at: Timestamp) -> bool {
        (-CLOCK_SKEW..=SHORTLY_BEFORE).contains(&self.began.duration_since(at))
    }

    fn containers(&self) -> impl Iterator<Item = Container<'_>> {
        self.pods.iter().filter(|pod| !pod.is_terminating()).flat_map(Pod::containers)
    }

    fn release(&self) -> Option<Release<'_>> {
        let differ = |pair: &[PodRevision]| without_restart(&pair[0]) != without_restart(&pair[1]);
        let at = self.revisions.windows(2).rposition(differ)?;
        let (old, since) = (&self.revisions[at], &self.revisions[at + 1..]);
        // A revision that is older than its predecessor is a rollback, which is a fix.
        (since[0].age() > old.age()).then(|| Release { new: &since[0], old, since })
    }

    /// Charts restart their pods after a change of a ConfigMap, with its checksum in an annotation.
    /// Going back to the previous annotation would repair nothing.
    fn cause_of(&self, release: &Release<'_>) -> Cause {
        let (old, new) = (release.old, release.new);
        let is_beside = |at: Timestamp| new.created_at.duration_since(at).abs() <= ONE_UPGRADE;
        match self.map_changes.iter().filter(|(at, _)| is_beside(*at)).max() {
            Some((at, name)) if old.template["spec"] == new.template["spec"] => {
                Cause::Configuration { at: *at, config_map: name.clone() }
            }
            _ => Cause::Release { at: new.created_at, revision: new.number, image: release.image() },
        }
    }

    /// Whether pods of the release fail, while earlier ones are ready.
    fn fails_alone(&self, release: &Release<'_>) -> bool {
        let (new, old): (Vec<&Pod>, Vec<&Pod>) = self.pods.iter().partition(|pod| release.has(pod));
        new.iter().any(|pod| !pod.is_ready() && (pod.in_trouble() || self.is_late(pod)))
            && !new.iter().any(|pod| pod.is_ready())
            && old.iter().any(|pod| pod.is_ready())
    }

    fn is_late(&self, pod: &Pod) -> bool {
        !pod.is_ready() && pod.created_at().is_some_and(|at| self.now.duration_since(at) > START_TAKES)
    }

    /// A node is the cause only if no pod fails that the node cannot affect.
    fn node(&self) -> Option<Cause> {
        let is_short = self.workload.status.ready < self.workload.replicas();
        let mut good_nodes = self.nodes.iter().filter(|node| node_trouble(node).is_none()).map(Node::name);
        let is_stuck_on = |node: &str| {
            self.pods.iter().any(|pod| pod.node() == Some(node) && !pod.is_terminating() && self.is_late(pod))
        };
        if good_nodes.any(is_stuck_on) {
            return None;
        }
        self.nodes.iter().find_map(|node| {
            let (name, trouble) = (node.name(), node_trouble(node)?);
            let unready = || self.pods.iter().filter(|pod| !pod.is_ready() && pod.node() == Some(name));
            let has_left = is_short && (self.left_nodes.contains(name) || unready().any(Pod::is_terminating));
            let is_affected = match trouble {
                NodeTrouble::NotReady | NodeTrouble::Pressure => {
                    has_left || is_short && unready().next().is_some() || self.is_alert_about(name, trouble)
                }
                NodeTrouble::Drained => has_left,
            };
            let is_excused = |pod: &Pod| trouble == NodeTrouble::NotReady && pod.node() == Some(name);
            let fails_by_itself = self.pods.iter().any(|pod| pod.in_trouble() && !is_excused(pod));
            (is_affected && !fails_by_itself).then(|| Cause::Node { node: name.into(), trouble })
        })
    }

    fn is_alert_about(&self, node: &str, trouble: NodeTrouble) -> bool {
        self.alert_node.as_deref() == Some(node)
            && (trouble == NodeTrouble::NotReady || self.alert == "Evicted")
    }

    /// Returns what Kubernetes says about pods that do not start. Only these messages name a missing
    /// Secret or a quota, because Petrel may not read Secrets.
    fn complaints(&self) -> impl Iterator<Item = &str> {
        let waiting = self
            .containers()
            .filter_map(|one| one.status.state.as_ref()?.waiting.as_ref()?.message.as_deref());
        let unscheduled = self.pods.iter().filter_map(unschedulable_because);
        let refused = self.workload.condition("ReplicaFailure").and_then(|one| one.message.as_deref());
        waiting.chain(unscheduled).chain(refused).chain(self.warnings.iter().map(String::as_str))
    }

    fn missing(&self) -> Option<NamedObject> {
        let complaints: BTreeSet<&str> =
            self.complaints().filter(|text| text.contains("\" not found")).collect();
        let pending = self.pods.iter().filter(|pod| pod.is_pending() || pod.in_trouble());
        pending.flat_map(|pod| references(&pod.spec)).find(|NamedObject { kind, name }| {
            let error = format!("{} \"{name}\" not found", kind.to_ascii_lowercase());
            is_name(name) && complaints.iter().any(|text| text.contains(&error))
        })
    }

    fn quota(&self) -> Option<Cause> {
        let (status, wanted) = (&self.workload.status, self.workload.replicas());
        let lacks_pods = status.replicas < wanted || self.workload.condition("ReplicaFailure").is_some();
        self.complaints().filter(|_| lacks_pods).find_map(|text| {
            let (quota, rest) = text.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
            let resource = rest.split_once('=')?.0;
            let cause = Cause::Quota { quota: quota.into(), resource: resource.into() };
            (is_name(quota) && resource.split('/').all(is_name)).then_some(cause)
        })
    }

    fn no_room(&self) -> Option<Cause> {
        let is_full = |why: &&str| {
            ["Insufficient ", "Too many pods", "no nodes available"].iter().any(|sign| why.contains(sign))
        };
        let pods = self.pods.iter().filter_map(unschedulable_because).filter(is_full).count();
        (pods > 0).then_some(Cause::NoRoom { pods: pods as u32 })
    }

    fn memory_limit(&self) -> Option<Cause> {
        self.containers().find_map(|container| {
            let end = container.end().or(container.last_end())?;
            let is_recent =
                end.finished_at.as_ref().is_none_or(|at| self.began.duration_since(at.0) < SHORTLY_BEFORE);
            let limit = limit(container, "memory")
                .filter(|_| is_recent && end.reason.as_deref() == Some("OOMKilled"))?;
            Some(Cause::MemoryLimit { container: container.name().into(), limit })
        })
    }

    fn cpu_limit(&self, strain: &Strain) -> Option<Cause> {
        let (name, _) =
            strain.throttling.iter().filter(|one| one.1 > THROTTLED).max_by(|a, b| a.1.total_cmp(&b.1))?;
        let limit = limit(self.containers().find(|container| container.name() == name)?, "cpu")?;
        Some(Cause::CpuLimit { container: name.clone(), limit })
    }

    fn replica_limit(&self) -> Option<Cause> {
        let is_reported = self.alert == "KubeHpaMaxedOut";
        let is_full =
            |hpa: &&Hpa| hpa.wants_more_than_max() || is_reported && hpa.replicas().0 >= Some(hpa.max());
        let hpa = self.autoscalers.iter().find(is_full)?;
        Some(Cause::ReplicaLimit { autoscaler: hpa.name().into(), max: hpa.max() })
    }
}

impl Release<'_> {
    /// Returns the first image that is new.
    fn image(&self) -> Option<String> {
        let images = |revision: &PodRevision| -> Vec<String> {
            let pod = spec(revision);
            pod.containers
                .into_iter()
                .chain(pod.init_containers.into_iter().flatten())
                .filter_map(|one| one.image)
                .collect()
        };
        let old = images(self.old);
        let image = images(self.new).into_iter().find(|image| !old.contains(image))?;
        let is_plain =
            image.len() <= 253 && image.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:@".contains(c));
        Some(if is_plain { redact_image(&image) } else { "with an invalid name".into() })
    }

    fn changes_placement(&self) -> bool {
        let (old, new) = (spec(self.old), spec(self.new));
        requests(&old) != requests(&new)
            || (old.node_selector, old.affinity, old.tolerations)
                != (new.node_selector, new.affinity, new.tolerations)
    }

    fn has(&self, pod: &Pod) -> bool {
        let hash = pod.template_hash().or(pod.revision());
        hash.is_some_and(|hash| self.since.iter().any(|revision| revision.name.ends_with(hash)))
    }
}

pub(super) fn node_trouble(node: &Node) -> Option<NodeTrouble> {
    let has_pressure =
        PRESSURES.iter().any(|name| node.condition(name).is_some_and(|one| one.status == "True"));
    match (node.is_ready(), has_pressure) {
        (false, _) => Some(NodeTrouble::NotReady),
        (true, true) => Some(NodeTrouble::Pressure),
        // Karpenter and the Cluster Autoscaler close a node with a taint.
        (true, false) => (node.is_cordoned() || node.state().is_closed).then_some(NodeTrouble::Drained),
    }
}

/// Compares the recent requests with the `usual` ones per minute, or else with the hour before.
pub(super) fn load(traffic: &Traffic, usual: Option<f64>) -> Option<Cause> {
    let mean = |steps: &[Step]| {
        let counted =
            Vec::from_iter(steps.iter().map(|step| step.requests).filter(|requests| *requests > 0.0));
        counted.iter().sum::<f64>() / counted.len() as f64
    };
    let times = mean(&traffic.recent) / usual.unwrap_or_else(|| mean(&traffic.normal));
    (times.is_finite() && times >= MUCH_MORE_LOAD).then_some(Cause::Load { times })
}

/// Returns the Secrets, ConfigMaps and volume claims that a pod refers to.
pub(super) fn references(pod: &PodSpec) -> BTreeSet<NamedObject> {
    let (mut secrets, mut maps, mut claims): (Vec<&String>, Vec<&String>, Vec<&String>) = Default::default();
    for volume in pod.volumes.iter().flatten() {
        secrets.extend(volume.secret.as_ref().and_then(|secret| secret.secret_name.as_ref()));
        maps.extend(volume.config_map.iter().map(|map| &map.name));
        claims.extend(volume.persistent_volume_claim.iter().map(|claim| &claim.claim_name));
        for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
            secrets.extend(source.secret.iter().map(|secret| &secret.name));
            maps.extend(source.config_map.iter().map(|map| &map.name));
        }
    }
    for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
        for source in container.env_from.iter().flatten() {
            secrets.extend(source.secret_ref.iter().map(|secret| &secret.name));
            maps.extend(source.config_map_ref.iter().map(|map| &map.name));
        }
        for source in container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref()) {
            secrets.extend(source.secret_key_ref.iter().map(|secret| &secret.name));
            maps.extend(source.config_map_key_ref.iter().map(|map| &map.name));
        }
    }
    let kinds = [("Secret", secrets), ("ConfigMap", maps), ("PersistentVolumeClaim", claims)];
    kinds
        .into_iter()
        .flat_map(|(kind, names)| names.into_iter().map(move |name| NamedObject::new(kind, name.as_str())))
        .collect()
}

/// Whether a text is the name of an object, and so no free text (G12).
pub(super) fn is_name(text: &str) -> bool {
    text.len() <= 253
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c))
}

fn unschedulable_because(pod: &Pod) -> Option<&str> {
    pod.condition("PodScheduled").filter(|_| pod.is_unschedulable())?.message.as_deref()
}

fn limit(container: Container<'_>, resource: &str) -> Option<String> {
    Some(container.spec()?.resources.as_ref()?.limits.as_ref()?.get(resource)?.0.clone())
}

fn spec(revision: &PodRevision) -> PodSpec {
    pod_spec(&revision.template["spec"])
}

fn without_restart(revision: &PodRevision) -> (&Value, Vec<(&String, &Value)>) {
    let annotations = revision.template["metadata"]["annotations"].as_object().into_iter().flatten();
    (&revision.template["spec"], annotations.filter(|(key, _)| *key != RESTARTED_AT).collect())
}

#[cfg(test)]
mod tests;
