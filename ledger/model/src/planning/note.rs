//! The warnings that approvers read, each with its words.

use crate::{Danger, ObjectRef, RequestId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const FAILS_WITHOUT_NODE: &str = "the request fails unless that node returns or is deleted";

/// A warning of a plan. Nothing is decided from it: an approval depends only on a [`Danger`].
///
/// A plan stores the sentence, so that its card keeps the words that were approved, and variants can
/// change without a new stored format. Notes with the same sentence are equal.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Note {
    // Pods are deleted or moved.
    #[error("the data in the pod's {kind} volumes is lost")]
    PodVolumesLost { kind: String },
    #[error(
        "the node of {pod} seems to be down, so the pod stays terminating; {}",
        either(*.is_replaced, "Petrel waits only for its replacement", FAILS_WITHOUT_NODE)
    )]
    StaysTerminating { pod: String, is_replaced: bool },
    #[error("Petrel does not check whether {kind} {name} replaces a deleted pod")]
    ReplacementUnchecked { kind: String, name: String },
    #[error(
        "deleting Pod {pod} counts as a failure of Job {job}{}{}",
        either(*.will_fail, "; the Job has no retry left, so it will fail", ""),
        either(*.has_policy, "; its podFailurePolicy may handle the failure differently", "")
    )]
    JobFailure { pod: String, job: String, will_fail: bool, has_policy: bool },
    #[error("Job {job} fails if {count} or more of its pods are deleted")]
    JobRetries { job: String, count: i32 },
    #[error("{kind} {name} no longer exists")]
    OwnerGone { kind: String, name: String },
    #[error("the number of pods of its workload is unknown: {message}")]
    OwnerUnread { message: String },
    #[error("{kind} {name} has only {ready} of {all} pods ready; Petrel does not wait for the others")]
    OthersUnready { kind: String, name: String, ready: usize, all: usize },
    #[error("{kind} {name} already lacks pods; the request fails unless they start too")]
    LacksPods { kind: String, name: String },
    #[error("new pods of {kind} {name} get its changed template, with {images}")]
    ChangedTemplate { kind: String, name: String, images: String },
    #[error("it is unknown whether a disruption budget blocks evictions: {error}")]
    BudgetsUnread { error: String },
    #[error("--force also moves pods that arrive later, even if they lose data or have no controller")]
    ForceMovesLaterPods,
    #[error("the data in the ephemeral volumes of the pods is lost")]
    EphemeralVolumesLost,
    #[error("Kubernetes cannot reach {nodes}: the drain ends only if each node comes back or is deleted")]
    SilentNodes { nodes: String },
    #[error(
        "{} {} no controller, so nothing creates {} again",
        pods(*.count),
        either(*.count == 1, "has", "have"),
        either(*.count == 1, "it", "them")
    )]
    NoController { count: u32 },
    #[error("the data in emptyDir volumes of {} is lost", pods(*.count))]
    EmptyDirLost { count: u32 },
    #[error("Petrel cannot check {} for emptyDir data, because of the size", pods(*.count))]
    EmptyDirUnchecked { count: u32 },
    #[error(
        "disruption budget {budget} blocks pod {pod}{}: it needs all {all} pods, so add a replica or \
         change the budget",
        and_more(*.others)
    )]
    BudgetNeedsAll { budget: String, pod: String, others: usize, all: u32 },
    #[error(
        "disruption budget {budget} blocks pod {pod}{}: it needs {needs} ready pods and has {has}",
        and_more(*.others)
    )]
    BudgetSpent { budget: String, pod: String, others: usize, needs: u32, has: u32 },
    #[error(
        "{count}{} disruption {} pods have to wait",
        either(*.are_more, " more", ""),
        either(*.count == 1, "budget blocks evictions now, so its", "budgets block evictions now, so their")
    )]
    BudgetsBlock { count: usize, are_more: bool },
    #[error("some pods have several disruption budgets, and Kubernetes cannot evict such pods")]
    SeveralBudgets,

    // A rollout replaces pods.
    #[error("{workload} has pods on nodes that no longer accept them; nothing replaces those pods")]
    Misscheduled { workload: String },
    #[error(
        "the node of pod {pod} seems to be down: the rollout of {kind} {name} may stop at that pod and \
         fail"
    )]
    MayStopAtLostPod { pod: String, kind: String, name: String },
    #[error("a pod that starts meanwhile keeps the change after its end, until the pod is deleted")]
    OutlivesChange,
    #[error("{workload} is paused: its pods change only when it is resumed")]
    Paused { workload: String },
    #[error("{workload} uses OnDelete updates: a pod changes only when it is deleted")]
    OnDelete { workload: String },
    #[error(
        "{workload} releases in steps: Petrel verifies it until its first pause or analysis, and Argo \
         Rollouts does the rest"
    )]
    ReleasesInSteps { workload: String },
    #[error("{workload} has {count} pods instead of {replicas}, because its last rollout has not finished")]
    UnfinishedRollout { workload: String, count: u32, replicas: u32 },
    #[error("Petrel may delete pods that are not ready, because a StatefulSet would wait for them")]
    DeletesUnreadyPods,
    #[error("{workload} has 0 replicas, so no pod shows whether the change works")]
    NoPodToVerify { workload: String },
    #[error("a rollout is under way: it stops half-way until it is resumed")]
    StopsRollout,
    #[error("the pod template has changes that are not rolled out yet: {} will be replaced", pods(*.count))]
    WaitingChanges { count: u32 },
    #[error("Argo Rollouts restarts no pod while too many are not ready; restart-pods replaces those")]
    RolloutWaitsForPods,
    #[error("{image} can change at any time: it has neither a fixed tag nor a digest")]
    FloatingImage { image: String },
    #[error("a VerticalPodAutoscaler sets the resources of these pods, so it can overrule this change")]
    VerticalAutoscaler,
    #[error(
        "{owner} measures {resource} against the request, so at the same load it wants {factor:.1} times \
         as many pods"
    )]
    ScalesByFactor { owner: String, resource: String, factor: f64 },
    #[error(
        "{owner} measures {resource} against the request, so it {} scale by it",
        either(*.starts, "now starts to", "can no longer")
    )]
    ScalesByRequest { owner: String, resource: String, starts: bool },
    #[error("Petrel cannot read whether the pods use more than the new limit")]
    UsageUnread,
    #[error("container {container} uses more {resource} than its new limit, so Kubernetes will throttle it")]
    Throttled { container: String, resource: String },
    #[error("{workload} is being deleted, so Petrel does not restart it")]
    NoRestart { workload: String },
    #[error("{workload} is paused or uses OnDelete updates, so its pods keep the old values")]
    KeepsOldValues { workload: String },
    #[error("{workloads} will see the new values in about a minute")]
    SeeNewValues { workloads: String },
    #[error("no Deployment, StatefulSet or DaemonSet reads these keys")]
    NoReader,
    #[error("{workload} does not exist, so Petrel does not restart it")]
    AbsentReader { workload: String },

    // A change goes back.
    #[error(
        "a drill or temporary change counts as a release while it is in effect, so this rollback might \
         remove only that change; to go back further, choose a revision with --to"
    )]
    TemporaryRelease,
    #[error("this skips revision {skipped}, which was not healthy; --to {skipped} chooses it")]
    SkipsRevision { skipped: u64 },
    #[error(
        "revision {number} was released during a temporary change or a drill; the rollback leaves that \
         change out"
    )]
    ReleasedDuringTemporary { number: u64 },
    #[error(
        "this brings back a release that was rolled back{by}; unless the fault of revision {number}{tag} \
         is fixed, choose another revision with --to"
    )]
    WasRolledBack { by: String, number: u64, tag: String },
    #[error(
        "an incident began while the release of revision {number}{tag} was running; if that release \
         caused it, choose another revision with --to"
    )]
    IncidentDuringRelease { number: u64, tag: String },
    #[error("{field} keeps its present value, because Petrel keeps no secrets")]
    KeepsSecretField { field: String },
    #[error("the replicas stay as they are: {why}")]
    AutoscalersUnread { why: String },
    #[error("{name} stays, because its deletion could lose data")]
    KeepsData { name: String },
    #[error("request {request} by {person} came later: {summary}")]
    LaterRequest { request: String, person: String, summary: String },
    #[error("an undo deletes the pods that block its rollout")]
    UndoDeletesPods,

    // Other requests concern the same fields.
    #[error("this overrides the temporary change of {other} while both last")]
    OverridesLayer { other: String },
    #[error("this replaces the temporary change of {other} in the fields that both write")]
    ReplacesLayer { other: String },
    #[error("this corrects request {}, so an undo restores the state before it", .request.short())]
    Corrects { request: RequestId },
    #[error(
        "{request} has changed {kind} {name} temporarily, and its end restores the old values; to keep a \
         temporary value, {end_it}, then repeat your command"
    )]
    RestoresOldValues { request: String, kind: String, name: String, end_it: String },
    /// A break-glass request does not wait for runs with another target.
    #[error(
        "another request is changing this object; find it with `requests`. If it has another target, both \
         run at the same time, and can prevent or reverse each other's undo"
    )]
    Overlap,
    #[error("the plan starts from the state after request {}, which comes earlier", .request.short())]
    StartsAfter { request: RequestId },
    #[error(
        "{}, because the freeze \"{freeze}\" covers the planned start and lasts until {end}",
        either(*.ends_in_time, "the change will start late", "nothing will run")
    )]
    FrozenStart { freeze: String, end: String, ends_in_time: bool },

    // The number of pods changes.
    #[error("no replica is left, so requests to the workload fail")]
    NoReplica,
    #[error(
        "pods are already failing ({failing} of {all}); Petrel only checks that the replicas are set, not \
         that pods are ready"
    )]
    AlreadyFailing { failing: usize, all: usize },
    #[error("a StatefulSet may add or remove no pods until the others are ready")]
    OrderedPods,
    #[error("{workload} is paused: the number of replicas changes, but the rollout does not continue")]
    ScalesPaused { workload: String },
    #[error("the replicas of {workload} change from {from} to {to}")]
    ReplicasChange { workload: String, from: u32, to: u32 },
    #[error("the pods of {object} cannot be counted: {message}")]
    PodsUncounted { object: String, message: String },
    #[error("KEDA (HPA {hpa}) can scale this up again, unless its ScaledObject is paused")]
    KedaStartsAgain { hpa: String },
    #[error("{owner} will overrule this")]
    Overruled { owner: String },
    #[error("{title} can no longer scale above {max}, also under high load")]
    LowerMaximum { title: String, max: u32 },
    #[error("{title} is paused, so the change has no effect until it is resumed")]
    PausedAutoscaler { title: String },
    #[error("{title} is inactive while there are 0 replicas")]
    InactiveAutoscaler { title: String },
    #[error(
        "{title} has paused scaling {direction}: the load {verb} no pods, but its minimum and maximum \
         apply"
    )]
    OneWayPause { title: String, direction: &'static str, verb: &'static str },
    #[error("{title} is paused at {count}, and takes over after the pause, with {range}")]
    HeldByPause { title: String, count: u32, range: String },
    #[error("{title} is paused, and takes over after the pause, with {range}")]
    TakesOverAfterPause { title: String, range: String },
    #[error("{title} has no HPA, and takes over when it is ready, with {range}")]
    TakesOverWhenReady { title: String, range: String },
    #[error("{kind} {name} keeps its replicas, because {owner} owns them; change them with `scale`")]
    ReplicasStay { kind: String, name: String, owner: String },
    #[error("the cap on the maximum lasts one hour; for a lasting cap, use `hpa set --max`")]
    CapEnds,
    #[error("the minimum of {title} falls from {from} to {to} for good; `undo` restores it")]
    MinimumStays { title: String, from: u32, to: u32 },
    #[error("the new bounds last one hour; for lasting ones, use `hpa set`")]
    BoundsEnd,
    #[error("{title} is already failing, so Petrel cannot check that it is ready afterwards")]
    FailingAutoscaler { title: String },
    #[error("at low load, the HPA removes up to {count} of the {replicas} pods; --min keeps more")]
    RemovesPodsAtLowLoad { count: u32, replicas: u32 },
    #[error("the other metrics of {title} can keep more pods than the replay")]
    OtherMetrics { title: String },
    #[error("this replaces the plan of request {id}; the way back stays {words}")]
    ReplacesPlan { id: String, words: String },
    #[error(
        "this cluster does not read external metrics yet, so the HPA would never scale down; see \
         docs/capacity/METRICS.md"
    )]
    NoExternalMetrics,
    #[error("Petrel cannot verify that the HPA scales: {why}")]
    ScalingUnverified { why: String },
    #[error("without a load history, the present pods count as those of the busy hours: {names}")]
    NoLoadHistory { names: String },
    #[error("{job} is suspended; this runs it anyway")]
    Suspended { job: String },
    #[error("the namespace has more than {most} Jobs, so Petrel cannot tell whether this job is running")]
    TooManyJobs { most: u32 },
    #[error(
        "the job is already running ({runs}); this starts a second run{}",
        either(*.is_forbidden, ", although its schedule forbids that", "")
    )]
    JobRuns { runs: String, is_forbidden: bool },
    #[error("Jobs cannot be listed, so this job may already be running")]
    JobsUnread,

    // Nodes, quotas and LimitRanges may have no room.
    #[error("{name} can add {count} pods; Petrel has not checked the room for them")]
    RoomUnchecked { name: String, count: u32 },
    #[error("{wanted} replicas are {factor} times the current number")]
    Jump { wanted: u32, factor: u32 },
    #[error("the nodes have room for {free} more such pods; {waiting} will wait for other nodes{remedy}")]
    RoomForSome { free: u32, waiting: u32, remedy: String },
    #[error("it is unknown whether the nodes have room: {why}")]
    RoomUnknown { why: String },
    #[error("it is unknown whether the other nodes have room: {why}")]
    OtherNodesUnknown { why: String },
    #[error("the other nodes have no room for {pods}, which will be pending{remedy}")]
    StrandedPods { pods: String, remedy: String },
    #[error("quota {quota} will refuse some of the pods; raise its {amounts}")]
    QuotaTooSmall { quota: String, amounts: String },
    #[error("the removed pods may not return: {warning}")]
    MayNotReturn { warning: Danger },
    #[error("it is unknown whether a {kind} refuses new pods: {why}")]
    AdmissionUnread { kind: &'static str, why: String },
    #[error(
        "quota {quota} ({resource}) has room for {room} of {wanted} {adjective} {}",
        either(*.wanted == 1, "pod", "pods")
    )]
    QuotaRoom { quota: String, resource: String, room: i128, wanted: u32, adjective: &'static str },
    #[error("{note}, so stopped pods may not be replaced")]
    MayNotBeReplaced { note: Box<Note> },
    #[error("{note}, so the rollout may be slow or stop")]
    MaySlowRollout { note: Box<Note> },
    #[error("LimitRange {range} will refuse the new pods: {place}{why}")]
    LimitRangeRefuses { range: String, place: String, why: String },
    #[error("drains and removes {count} of {now} nodes; their pods move")]
    RemovesNodes { count: u32, now: u32 },
    #[error("the data in local and emptyDir volumes on these nodes is lost")]
    NodeDataLost,
    #[error("the forecast needs more nodes than this")]
    FewerThanForecast,
    #[error("nodes that are already not ready: {count}; Petrel waits only for the others")]
    UnreadyNodes { count: usize },
    #[error("the limit of the pool allows fewer nodes; `scale-nodes` raises it")]
    PoolLimit,
    #[error("this replaces the plan of request {}", .request.short())]
    ReplacesPoolPlan { request: RequestId },
    #[error("Petrel has found no autoscaler for this pool, so the nodes may not come")]
    NoPoolAutoscaler,
    #[error("the new PriorityClass {name} stays for later requests")]
    PriorityClassStays { name: &'static str },
    #[error(
        "at the end, Petrel drains and removes the nodes that it has added; the data in local and \
         emptyDir volumes on these nodes is lost"
    )]
    RemovesAddedNodes,
    /// Why `prepare` cannot provide some nodes.
    #[error("{0}")]
    MissingNodes(String),

    // An object grants powers, or hides what it does.
    #[error("{verb} {object}")]
    Powerful { verb: &'static str, object: String },
    #[error("{kind} {name} gets the rights of the service account {new}")]
    ServiceAccount { kind: String, name: String, new: String },
    #[error("Secret {secret} gets a token of the service account {account}")]
    Token { secret: String, account: String },
    #[error("Secret {secret} is a Helm revision, so it decides what upgrades and rollbacks apply")]
    HelmRevision { secret: String },
    #[error("Namespace {namespace} lowers its Pod Security level to {now}")]
    WeakerPodSecurity { namespace: String, now: String },
    #[error("Namespace {name} uses the Pod Security rules of {new}, which can be weaker")]
    PinnedPodSecurity { name: String, new: String },
    #[error("{kind} {name} can take over its node: {access}")]
    NodeAccess { kind: String, name: String, access: String },
    #[error("the change writes hidden values; check them at their source")]
    HiddenValues,
    #[error("a hidden value may be a command; check the value at its source")]
    HiddenCommand,
    #[error("{object} has a hidden value that may be a command; check that the change cannot run it")]
    KeepsHiddenCommand { object: String },
    #[error("{name} has an owner, and Kubernetes deletes it unless that owner exists")]
    HasOwner { name: String },
    #[error("an undo deletes the HPA {name}, but keeps the replicas that it has set")]
    UndoKeepsReplicas { name: String },
    #[error("{object} is being deleted, so this change will be lost")]
    BeingDeleted { object: String },
    #[error("DaemonSets that select the old label remove their pods from these nodes")]
    NodeLabel,
    #[error("the containers restart, because their resizePolicy is RestartContainer")]
    ResizeRestarts,
    #[error("{name} takes over existing pods. It can replace them, and Petrel cannot undo that")]
    AdoptsPods { name: String },
    #[error("Petrel may not check whether {name} takes over existing pods, so an undo keeps it")]
    AdoptionUnchecked { name: String },

    // Helm.
    #[error("Petrel does not check whether the new claims get a volume: {message}")]
    ClaimsUnchecked { message: String },
    #[error("an undo keeps {kind} {name}, because of its resource policy")]
    UndoKeeps { kind: String, name: String },
    #[error("Flux will revert this; change HelmRelease {owner} instead")]
    FluxRelease { owner: String },
    #[error("because of a failed revision, Helm will not delete {objects}; do that afterwards")]
    LeftBehind { objects: String },
    #[error(
        "an interrupted attempt may have installed the CustomResourceDefinitions of the chart, and they \
         remain even if this plan does not run"
    )]
    LeftoverDefinitions,
    #[error("the chart copies secret values into {objects}; the diff hides them, so you cannot check them")]
    CopiedSecrets { objects: String },
    #[error("replaces {name}, which another hook has created")]
    ReplacesHook { name: String },
    #[error("a hook {0}")]
    OfHook(Box<Note>),
    #[error("Petrel applies a stored revision that differs from the cluster; see the diff")]
    RevisionDiffers,
    #[error("Petrel creates deleted objects again from a stored revision; see the diff")]
    Recreates,
    #[error("{name} returns with another IP address or node port")]
    OtherAddress { name: String },
    #[error("the rollback can fail, because Helm may be unable to switch {name} back to Recreate")]
    StrategySwitch { name: String },
    #[error("after a failure: {0}")]
    AfterFailure(Box<Note>),

    // Another tool can revert the change.
    #[error(
        "the sync of {} {}{} is paused meanwhile",
        .owner.kind,
        .owner.name,
        either(*.is_elsewhere, " in another cluster", "")
    )]
    SyncPaused { owner: ObjectRef, is_elsewhere: bool },
    /// What the settings of Argo CD, Flux or an operator predict.
    #[error("{0}")]
    Reverts(String),
    #[error("for {object}{}, {warning}", either(*.has_others, " and others", ""))]
    RevertsSome { object: String, has_others: bool, warning: String },
    #[error(
        "for each later change of spec.{field}, {note}{}",
        either(*.in_manifests, "; remove the field from the manifest first", "")
    )]
    RevertsLaterChanges { field: String, note: Box<Note>, in_manifests: bool },

    // Drills and logs.
    #[error("a drill causes this fault; Petrel removes it at the end, or when somebody cancels the drill")]
    Drill,
    #[error("pods are already failing ({failing} of {all}), so the drill cannot show what its fault causes")]
    DrillWhileFailing { failing: usize, all: usize },
    #[error(
        "this affects Petrel's own changes there, too; running pods continue, and objects can be deleted"
    )]
    AffectsPetrel,
    #[error("there is no delay if the API server's network rejects connections to 192.0.2.1 at once")]
    DelayNeedsTimeout,
    #[error("{percent} % of the requests that sidecars send to Service {service} take {delay} longer")]
    Delay { percent: u32, service: String, delay: String },
    #[error("Petrel removes the delay when the time is up or the request is cancelled")]
    DelayEnds,
    #[error("Petrel does not delay the routes of {kind} {name} that have other destinations")]
    OtherRoutes { kind: &'static str, name: String },
    #[error("{place} is left out, because it is not ready and does not answer")]
    PodLeftOut { place: String },
    #[error("in {place}, {size} of logs are removed or compressed")]
    LogsFreed { place: String, size: String },
    #[error("lines that are written while a log is compressed and emptied are lost")]
    LinesLost,
    #[error("in {place}, {file} is left alone, because it is not text")]
    NoText { place: String, file: String },

    // The API server has warned in a dry run.
    #[error("the cluster warns: {0}")]
    ClusterWarns(String),
    /// The API server's warning does not say whether the level is enforced.
    #[error("if Pod Security is enforced, the cluster will refuse new pods, because they {0}")]
    PodSecurity(String),
    #[error("the cluster has reached its limit for warnings, so security warnings may be missing")]
    WarningsIncomplete,
    #[error("and {count} more: see “{label}” on the request's page")]
    MoreWarnings { count: usize, label: &'static str },

    // Any plan.
    #[error("{0}")]
    Danger(Danger),
    /// Why a list from the cluster is incomplete.
    #[error("{0}")]
    Unread(String),
    /// The note concerns one of several workloads.
    #[error("{name}: {note}")]
    About { name: String, note: Box<Note> },
    /// The note of a stored plan, as its approvers have read it.
    #[error("{0}")]
    Worded(String),
}

impl Note {
    pub fn about(self, name: &str) -> Note {
        Note::About { name: name.into(), note: Box::new(self) }
    }

    pub fn lines(notes: &[Note]) -> Vec<String> {
        notes.iter().map(Note::to_string).collect()
    }
}

impl PartialEq for Note {
    fn eq(&self, other: &Note) -> bool {
        let [ours, theirs] = [self, other].map(Note::to_string);
        ours == theirs
    }
}

impl Eq for Note {}

impl Serialize for Note {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Note {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Note, D::Error> {
        String::deserialize(deserializer).map(Note::Worded)
    }
}

fn either(condition: bool, then: &'static str, otherwise: &'static str) -> &'static str {
    if condition { then } else { otherwise }
}

fn pods(count: u32) -> String {
    format!("{count} {}", either(count == 1, "pod", "pods"))
}

fn and_more(count: usize) -> String {
    if count > 0 { format!(" and {count} more") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_stored_as_its_sentence() {
        let note = Note::NoController { count: 2 }.about("web");
        let stored = serde_json::json!(note);
        assert_eq!(stored, "web: 2 pods have no controller, so nothing creates them again");
        assert_eq!(serde_json::from_value::<Note>(stored).unwrap(), note);
    }
}
