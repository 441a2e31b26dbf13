//! What can be wrong. A fault holds names and numbers, and no free text from a cluster (G12).

use crate::ObjectRef;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Fault {
    // Admission
    /// A ResourceQuota is used up. `refused` is the kind of object that it keeps out.
    Quota {
        quota: String,
        resource: String,
        refused: String,
    },
    /// A ResourceQuota or a LimitRange rejects the requests or limits of the pods.
    ResourceRule {
        quota: Option<String>,
    },
    PodSecurity {
        level: String,
    },
    Webhook {
        webhook: String,
        answers: bool,
    },
    /// The API server refuses the pods, because of a ValidatingAdmissionPolicy if one is named.
    Refused {
        policy: Option<String>,
    },
    /// The pods need an object that does not exist. `similar` is one with almost that name.
    Missing {
        object: ObjectRef,
        similar: Option<String>,
    },
    MissingKey {
        object: ObjectRef,
        key: String,
    },

    // Placement
    /// `label` is `key=value`.
    NodeSelector {
        label: Option<String>,
    },
    NodeAffinity {
        key: Option<String>,
    },
    PodAffinity,
    PodAntiAffinity,
    TopologySpread,
    Taint {
        taint: Option<String>,
    },
    Cordon {
        nodes: Vec<String>,
    },
    /// One pod requests more than any node has. Amounts are cores, bytes or pieces.
    TooBig {
        resource: String,
        requested: f64,
        largest: f64,
    },
    NoRoom {
        pods: u32,
        resource: Option<String>,
    },
    HostPort {
        port: Option<i32>,
    },
    /// The pod's volume is tied to nodes that cannot take the pod.
    VolumeZone,
    Claim {
        claim: String,
        problem: ClaimProblem,
    },
    SchedulingGate {
        gate: String,
    },
    /// No scheduler has looked at the pods.
    Scheduler {
        scheduler: String,
    },

    // Start
    Image {
        image: String,
        problem: ImageProblem,
    },
    Command {
        container: String,
        problem: CommandProblem,
    },
    RunsAsRoot {
        container: String,
    },
    Mount {
        volume: Option<String>,
        is_in_use: bool,
    },
    /// The node's network plugin gives the pod no network.
    PodNetwork {
        node: String,
    },
    /// Without an exit code, it does not end.
    InitContainer {
        container: String,
        exit_code: Option<i32>,
    },
    /// `mount` is the path of the volume.
    Permissions {
        container: String,
        mount: Option<String>,
    },
    ReadOnlyFiles {
        container: String,
    },

    // Running
    /// `limit` is a quantity, such as `256Mi`. Without one, the node ran out of memory.
    MemoryLimit {
        container: String,
        limit: Option<String>,
    },
    /// The runtime of the program, such as the JVM, has run out of heap.
    Heap {
        container: String,
    },
    Probe {
        container: String,
        probe: ProbeKind,
        problem: ProbeProblem,
    },
    PortInUse {
        container: String,
        port: Option<i32>,
    },
    DiskFull {
        container: String,
    },
    /// The kubelet evicts the pods, because they exceed their limit of local storage.
    StorageLimit,
    ZeroReplicas,
    /// Somebody has deleted the workload.
    Deleted,
    Database {
        problem: DatabaseProblem,
    },
    /// The Kubernetes API denies the pods' service account something.
    Forbidden {
        account: String,
    },
    Certificate {
        container: String,
    },
    Crash {
        container: String,
        exit_code: Option<i32>,
    },
    JobFailed {
        is_late: bool,
    },
    Unready {
        ready: u32,
        wanted: u32,
    },

    // Wiring
    /// `selector` and `labels` are the `key=value` pairs that differ.
    ServiceSelector {
        selector: String,
        labels: Option<String>,
    },
    ServicePort {
        port: i32,
        target: String,
        listens: Vec<i32>,
    },
    ServiceProtocol {
        port: i32,
        protocol: String,
        listens: String,
    },
    /// `setting` is a variable, or a key of a ConfigMap.
    Address {
        setting: String,
        host: String,
        problem: AddressProblem,
    },
    Dns {
        problem: DnsProblem,
    },
    Route {
        backend: String,
        problem: RouteProblem,
    },
    NetworkPolicy {
        policy: String,
        caller: ObjectRef,
        callee: ObjectRef,
    },
    /// Connections to a callee fail, although its pods are ready.
    Unreachable {
        callee: ObjectRef,
    },

    // Speed and nodes
    /// `limit` is a quantity, such as `500m`.
    CpuLimit {
        container: String,
        limit: String,
        burner: CpuBurner,
    },
    ReplicaLimit {
        autoscaler: String,
        max: u32,
    },
    /// The workload gets `times` as many requests as usual.
    Load {
        times: f64,
    },
    /// This share of the requests fails, and no callee explains that.
    Errors {
        share: f64,
    },
    /// The workload answers `times` slower than before, and no callee explains that.
    Slow {
        times: f64,
        place: Delay,
    },
    MemoryLeak {
        bytes_per_minute: f64,
    },
    DiskLoad {
        writes: bool,
        bytes_per_second: f64,
    },
    Node {
        trouble: NodeTrouble,
    },

    // Only the time speaks for these.
    Release {
        revision: u64,
    },
    Configuration {
        config_map: String,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimProblem {
    /// The storage class does not exist, or neither creates nor has volumes.
    Class {
        class: Option<String>,
    },
    /// In bytes.
    Size {
        requested: f64,
        largest: f64,
    },
    AccessMode {
        mode: String,
    },
    Selector,
    /// The volume that fits belongs to another claim.
    Taken {
        volume: String,
        by: String,
    },
    Provisioner {
        class: String,
    },
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageProblem {
    NotFound,
    InvalidName,
    /// The registry's host name does not resolve.
    UnknownRegistry,
    Unreachable,
    Certificate,
    /// `missing_secret` is a pull secret that the pod names, and that does not exist.
    Denied {
        missing_secret: Option<String>,
    },
    RateLimit,
    Platform,
    /// `imagePullPolicy` is `Never`, and the node lacks the image.
    NeverPulled,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandProblem {
    NotFound,
    NotExecutable,
    Platform,
    /// It ends without an error, again and again.
    Ends,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeKind {
    Startup,
    Liveness,
    Readiness,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeProblem {
    Port {
        asks: String,
        listens: Vec<i32>,
    },
    /// `speaks` is `HTTP`, `HTTPS` or `gRPC`.
    Protocol {
        speaks: String,
        port: String,
    },
    /// The container answers 404.
    Path {
        port: String,
    },
    /// The probe's command does not exist.
    Command,
    /// The probe kills the container before it has started.
    TooEarly {
        allows_seconds: i32,
    },
    Timeout {
        seconds: i32,
    },
    /// The probe looks right, and fails.
    Fails {
        status: Option<u16>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseProblem {
    Credentials,
    UnknownDatabase,
    /// The database runs, so the client has a wrong port or host.
    Address,
    /// The client cannot connect, and nothing says why.
    Unreachable,
    TooManyConnections,
    ReadOnly,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressProblem {
    /// `similar` is a Service with almost that name.
    UnknownHost {
        similar: Option<String>,
    },
    Port {
        asks: i32,
        offers: Vec<i32>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsProblem {
    /// The pod's `dnsPolicy` bypasses the DNS of the cluster.
    Policy { policy: String },
    /// The name of a Service that exists does not resolve.
    Lookup { service: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteProblem {
    NoService,
    /// The route's path has the name of this Service, and leads elsewhere.
    Bypassed,
    Port {
        asks: String,
        offers: Vec<i32>,
    },
}

/// What uses up the CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CpuBurner {
    /// Since a release, each request takes much more CPU time.
    Requests,
    /// The code is the same, and the requests do not explain the growth.
    Background,
    Unknown,
}

/// Where requests lose their time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delay {
    /// The pods wait, and their code is the same as before: for the network, or a callee without signals.
    Outside,
    /// The pods wait since they got new code.
    Code,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeTrouble {
    /// The kubelet has stopped reporting.
    Silent,
    RuntimeDown,
    NetworkDown,
    NotReady,
    /// Stored incidents of earlier versions do not say what the node lacks.
    Pressure,
    MemoryPressure,
    DiskPressure,
    PidPressure,
    /// The node takes no new pods, and its pods are leaving.
    Drained,
    /// Its pods cannot reach Services that pods on other nodes reach.
    ServiceRouting,
    SlowNetwork,
    PacketLoss,
}

impl Fault {
    /// Whether it says that something is wrong, and not why. Another workload can be the cause.
    pub fn is_symptom(&self) -> bool {
        match self {
            Fault::Probe { problem, .. } => {
                matches!(problem, ProbeProblem::Timeout { .. } | ProbeProblem::Fails { .. })
            }
            Fault::Database { problem } => *problem == DatabaseProblem::Unreachable,
            Fault::Crash { .. }
            | Fault::InitContainer { .. }
            | Fault::JobFailed { .. }
            | Fault::Unready { .. }
            | Fault::Unreachable { .. }
            | Fault::Errors { .. }
            | Fault::Slow { .. }
            | Fault::Release { .. }
            | Fault::Configuration { .. } => true,
            _ => false,
        }
    }

    /// Returns the `kind` of its JSON, such as `memory-limit`.
    pub fn name(&self) -> String {
        let json = serde_json::to_value(self).unwrap_or_default();
        json["kind"].as_str().unwrap_or_default().into()
    }
}
