//! A workload with everything that belongs to it.

use super::pod::{self, Labels};
use super::{Address, Complaint, PodExt, Run, Sign};
use crate::snapshot::Controller;
use crate::{Alert, AlertSign, Evidence, Fault, Finding, ObjectRef, Scope, Signals, Snapshot};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kind::Kind;
use std::collections::{BTreeMap, BTreeSet};

/// A pod that is still not ready after this time has a problem.
const START_TAKES: SignedDuration = SignedDuration::from_mins(5);

pub(crate) struct Workload<'a> {
    pub snapshot: &'a Snapshot,
    /// Its index in the scene.
    pub position: usize,
    pub id: ObjectRef,
    /// `None` for a single pod, and for the pods of an operator.
    pub controller: Option<&'a Controller>,
    /// The Job that runs or has just failed.
    pub job: Option<(&'a ObjectRef, &'a Controller)>,
    /// Of the pod template.
    pub spec: &'a PodSpec,
    pub labels: Labels<'a>,
    pub wanted: u32,
    pub ready: u32,
    pub has_read_pods: bool,
    pub pods: Vec<&'a Pod>,
    /// Pods that are terminating, evicted or replaced.
    pub gone: Vec<&'a Pod>,
    /// By pod, since when the kubelet delays its restarts.
    pub back_offs: BTreeMap<ObjectRef, Timestamp>,
    /// Oldest first.
    pub revisions: Vec<(&'a ObjectRef, &'a Controller)>,
    pub services: Vec<&'a ObjectRef>,
    /// Its deleted Services, and those that select no pods and resemble this workload most.
    pub lost_services: Vec<&'a ObjectRef>,
    pub addresses: Vec<Address<'a>>,
    /// Newest last, for each log.
    pub complaints: Vec<Complaint<'a>>,
    pub callees: BTreeSet<usize>,
}

impl<'a> Workload<'a> {
    /// Starts a finding whose object is this workload.
    pub fn finding(&self, fault: Fault) -> Finding {
        let finding = Finding { workload: Some(self.id.clone()), ..Finding::new(self.id.clone(), fault) };
        finding.since(self.trouble_since().or(self.alert_began()))
    }

    pub fn pod_count(&self) -> Option<Evidence> {
        let (workload, ready, wanted) = (self.id.clone(), self.ready, self.wanted);
        self.is_short().then_some(Evidence::Pods { workload, ready, wanted })
    }

    pub fn now(&self) -> Timestamp {
        self.snapshot.now
    }

    /// Whether the question names it, or one of its Services.
    pub fn is_subject(&self) -> bool {
        let Scope::Workload(id) = &self.snapshot.scope else { return false };
        *id == self.id || self.services.contains(&id) || self.lost_services.contains(&id)
    }

    pub fn is_batch(&self) -> bool {
        matches!(Kind::named(&self.id.kind), Some(Kind::Job | Kind::CronJob))
    }

    pub fn has_pods(&self) -> bool {
        !self.pods.is_empty() || self.ready > 0
    }

    pub fn is_short(&self) -> bool {
        self.ready < self.wanted && !self.is_batch()
    }

    /// Whether it has lost half of its pods. A rollout that goes well does not count.
    pub fn is_down(&self) -> bool {
        let is_broken = |pod: &&Pod| self.is_troubled(pod) || pod.unschedulable_because().is_some();
        self.is_short()
            && (self.ready == 0 || self.ready <= self.wanted / 2 && self.pods.iter().any(is_broken))
    }

    /// Whether a pod fails, or stays unready. One that is only starting does not.
    pub fn is_troubled(&self, pod: &Pod) -> bool {
        pod.runs().any(|run| run.is_failing(self.now())) || self.is_late(pod)
    }

    pub fn is_late(&self, pod: &Pod) -> bool {
        !pod.is_ready() && pod.created_at().is_some_and(|at| self.now().duration_since(at) > START_TAKES)
    }

    /// Whether a pod that may only be starting is news: somebody asks about it, or no pod of its
    /// revision is ready after twice the time that the earlier ones took.
    pub fn keeps_waiting(&self, pod: &Pod) -> bool {
        let age = pod.created_at().map(|at| self.now().duration_since(at)).unwrap_or_default();
        let is_outwaited = |ready: &&Pod| {
            let start = ready.readiness_changed_at().zip(ready.created_at());
            ready.revision_hash() != pod.revision_hash()
                && start.is_some_and(|(ready_at, created_at)| age / 2 > ready_at.duration_since(created_at))
        };
        let is_blocked = !self.is_batch() && self.pods.iter().filter(|one| one.is_ready()).all(is_outwaited);
        self.is_late(pod)
            || (self.is_subject() || is_blocked) && !pod.is_ready() && age > SignedDuration::from_mins(1)
    }

    pub fn is_stuck(&self) -> bool {
        self.controller.is_some_and(|one| one.condition("Progressing", "False").is_some())
    }

    /// Whether anything shows that it does not do its job.
    pub fn is_harmed(&self) -> bool {
        self.has_alert(AlertSign::Harm)
            || self.signals().is_some_and(|signals| signals.risen().is_some())
            || self.is_stuck()
            || self.pods.iter().any(|pod| self.is_troubled(pod))
    }

    /// Whether an alert or harm gives a reason to mention a limit that healthy workloads reach too.
    pub fn has_problem(&self) -> bool {
        self.alerts().next().is_some() || self.is_harmed()
    }

    pub fn runs(&self) -> impl Iterator<Item = Run<'a>> + use<'a, '_> {
        self.pods.iter().flat_map(|pod| pod.runs())
    }

    pub fn failing_runs(&self) -> impl Iterator<Item = Run<'a>> + use<'a, '_> {
        self.runs().filter(|run| run.is_failing(self.now()))
    }

    pub fn unready_pods(&self) -> impl Iterator<Item = &'a Pod> + use<'a, '_> {
        self.pods.iter().copied().filter(|pod| !pod.is_ready())
    }

    /// Returns the newest complaint with this sign, from a failing container if there is one.
    pub fn complaint(&self, sign: Sign) -> Option<&Complaint<'a>> {
        self.complaints.iter().filter(|one| one.sign == sign).max_by_key(|one| (one.is_fatal, one.at))
    }

    /// Returns the labels of the template, and of each pod.
    pub fn label_sets(&self) -> impl Iterator<Item = Labels<'a>> + use<'a, '_> {
        self.labels
            .into_iter()
            .chain(self.pods.iter().filter_map(|pod| pod.metadata.labels.as_ref()))
            .map(Some)
    }

    /// Returns the ports that the template declares.
    pub fn ports(&self) -> Vec<i32> {
        Vec::from_iter(BTreeSet::from_iter(pod::ports(self.spec).map(|port| port.container_port)))
    }

    pub fn signals(&self) -> Option<&'a Signals> {
        self.snapshot.signals.get(&self.id)
    }

    pub fn alerts(&self) -> impl Iterator<Item = &'a Alert> + use<'a, '_> {
        self.snapshot.alerts.iter().filter(|alert| alert.workload == self.id)
    }

    pub fn has_alert(&self, sign: AlertSign) -> bool {
        self.alerts().any(|alert| alert.sign == sign)
    }

    pub fn alert_began(&self) -> Option<Timestamp> {
        self.alerts().map(|alert| alert.began).min()
    }

    /// Returns the nodes that can have to do with its trouble.
    pub fn doubtful_nodes(&self) -> BTreeSet<&'a str> {
        let of_pods = self.unready_pods().chain(self.gone.iter().copied()).filter_map(|pod| pod.node());
        of_pods
            .chain(self.left_nodes())
            .chain(self.alerts().filter_map(|alert| alert.node.as_deref()))
            .collect()
    }

    pub fn left_nodes(&self) -> impl Iterator<Item = &'a str> + use<'a, '_> {
        self.snapshot.left_nodes.iter().filter(|(id, _)| *id == self.id).map(|(_, node)| node.as_str())
    }
}
