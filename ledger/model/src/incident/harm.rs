//! What the name of an alert says about its object.

/// A way in which a workload or a node fails its users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    OutOfMemory,
    Crashes,
    Errors,
    Latency,
    NoRequests,
    /// Pods do not start, or are not ready.
    MissingPods,
    /// Some signal is worse since a change.
    Worse,
    /// An error budget burns. Such an alert looks back for hours.
    BudgetBurn,
    Node,
}

/// Alerts of Petrel and of kube-prometheus, with the words for a title. The most telling come first.
const KNOWN: &[(&[&str], Option<Harm>, &str)] = &[
    (&["OOMKilled"], Some(Harm::OutOfMemory), "is killed for lack of memory"),
    (&["CrashLoopBackOff", "KubePodCrashLooping"], Some(Harm::Crashes), "keeps crashing"),
    (&["ImagePullBackOff"], Some(Harm::MissingPods), "cannot pull its image"),
    (&["FailedMount"], Some(Harm::MissingPods), "cannot mount a volume"),
    (&["FailedCreate"], Some(Harm::MissingPods), "cannot create its pods"),
    (&["Unschedulable"], Some(Harm::MissingPods), "finds no node for its pods"),
    (&["Evicted"], Some(Harm::MissingPods), "loses pods by eviction"),
    (
        &["CreateContainerConfigError", "FailedCreatePodSandBox", "KubeContainerWaiting"],
        Some(Harm::MissingPods),
        "cannot start its pods",
    ),
    (&["FailingRequests"], Some(Harm::Errors), "fails many requests"),
    (&["RequestsEnded"], Some(Harm::NoRequests), "gets no requests since its last change"),
    (&["WorseAfterChange"], Some(Harm::Worse), "is worse since its last change"),
    (&["NoEndpoints"], Some(Harm::MissingPods), "has no pods behind its Service"),
    (
        &["KubePodNotReady", "KubeDeploymentReplicasMismatch", "KubeStatefulSetReplicasMismatch"],
        Some(Harm::MissingPods),
        "has too few ready pods",
    ),
    (
        &["KubeDeploymentRolloutStuck", "KubeDaemonSetRolloutStuck", "KubeStatefulSetUpdateNotRolledOut"],
        Some(Harm::MissingPods),
        "does not finish its rollout",
    ),
    (&["ErrorBudgetBurn"], Some(Harm::BudgetBurn), "burns its error budget"),
    (&["NodeNotReady", "KubeNodeNotReady", "KubeNodeUnreachable"], Some(Harm::Node), "is not ready"),
    (&["NodePressure", "KubeNodePressure"], Some(Harm::Node), "runs out of resources"),
    (&["KubeJobFailed"], None, "has failed"),
    (&["KubePersistentVolumeFillingUp"], None, "is filling up"),
    (&["KubeHpaReplicasMismatch"], None, "lacks the replicas that its autoscaler wants"),
    (&["KubeHpaMaxedOut"], None, "runs at its maximum of replicas"),
    (&["CPUAtLimit", "CPUThrottlingHigh"], None, "is throttled at its CPU limit"),
];

/// Parts of other names, in lower case.
const HINTS: &[(&[&str], Harm)] = &[
    (&["burn"], Harm::BudgetBurn),
    (&["oomkill"], Harm::OutOfMemory),
    (&["crash", "panic"], Harm::Crashes),
    (&["error", "5xx", "exception", "failure", "failing"], Harm::Errors),
    (&["latency", "slow", "timeout"], Harm::Latency),
    (
        &["noendpoints", "podnotready", "containerwaiting", "replicasmismatch", "stuck", "notrolledout"],
        Harm::MissingPods,
    ),
];

impl Harm {
    /// Returns `None` if the name speaks of no harm, as for a certificate that expires soon.
    pub fn of(alert: &str) -> Option<Harm> {
        if let Some((_, harm, _)) = KNOWN.iter().find(|(names, ..)| names.contains(&alert)) {
            return *harm;
        }
        let name = alert.to_ascii_lowercase();
        let hint = HINTS.iter().find(|(parts, _)| parts.iter().any(|part| name.contains(*part)));
        alert.contains("SLO").then_some(Harm::BudgetBurn).or(hint.map(|(_, harm)| *harm))
    }

    /// Whether the pods alone show that this harm has ended.
    pub fn is_of_pods(self) -> bool {
        matches!(self, Harm::OutOfMemory | Harm::Crashes | Harm::MissingPods)
    }
}

/// Returns what the most telling of some alerts says about its object, such as `keeps crashing`. A
/// hint in a name is not enough for that claim.
pub(super) fn words(has_alert: impl Fn(&str) -> bool, is_outage: bool) -> Option<&'static str> {
    let known = KNOWN.iter().find(|(names, ..)| names.iter().any(|name| has_alert(name)));
    known.filter(|(_, harm, _)| harm.is_some() || !is_outage).map(|(.., words)| *words)
}
