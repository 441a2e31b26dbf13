//! The watch of a service's own signals after a change: what a plan watches, and what was found.

use crate::{Condition, EffectVerb, Kind, MaskedEffect, ObjectRef, Plan, Step, Timing, UndoWhen, WORKLOADS};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Helm hooks at these events can migrate data, which the previous version may not understand.
const MIGRATIONS: [&str; 4] = ["pre-upgrade", "post-upgrade", "pre-rollback", "post-rollback"];
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// What a run stores while it watches, and afterwards for its card. It grants nothing, so it is not
/// signed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SignalWatch {
    /// When the run made its first change, and when all pods were ready.
    pub began: Timestamp,
    pub ready: Timestamp,
    pub workloads: Vec<WatchedWorkload>,
    /// `None` until the watch has ended.
    pub judgement: Option<Health>,
    pub plot: Option<SignalPlot>,
    /// Whether a later request has ended the watch. The database sets this.
    #[serde(skip)]
    pub is_followed: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WatchedWorkload {
    pub object: ObjectRef,
    /// Identifies the metrics that count the workload's requests, if Prometheus has any.
    pub convention: Option<String>,
    /// A short digest of the pod template when the pods were ready.
    pub template: String,
    /// The template hash of an Argo Rollout's new pods, if they run beside the stable ones. Only their
    /// signals judge the change.
    #[serde(default)]
    pub canary: Option<String>,
    #[serde(default)]
    pub search: SignalSearch,
    /// `None` until Petrel has read the pods.
    #[serde(default)]
    pub pods: Option<PodBaseline>,
}

impl WatchedWorkload {
    /// Returns a workload about which Petrel has read nothing yet.
    pub fn new(object: ObjectRef) -> WatchedWorkload {
        WatchedWorkload {
            object,
            convention: None,
            template: String::new(),
            canary: None,
            search: SignalSearch::Open,
            pods: None,
        }
    }
}

/// Which signals Prometheus has about a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SignalSearch {
    /// Prometheus has not answered yet.
    Open,
    #[default]
    Requests,
    OnlyRestarts,
    Nothing,
}

/// The pods of a workload at the start of a watch. Counts need no clock of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodBaseline {
    /// The containers that had crashed before, as `pod/container`, and how often.
    pub crashes: BTreeMap<String, u64>,
    /// Whether a container was in a crash loop, or could not start.
    pub was_failing: bool,
}

/// One signal around the change. Times are Unix seconds, and values are as in [`SignalFigure`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SignalPlot {
    pub signal: ServiceSignal,
    pub workload: String,
    pub points: Vec<(i64, u64)>,
}

/// How a workload is, by its pods and its signals, compared with the time before a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// No signal is clearly worse. The figures are those of the busiest workload.
    NotWorse(SignalFigures),
    /// `stays` says why Petrel does not undo the change.
    Worse {
        found: SignalFigures,
        stays: Option<WhyKept>,
    },
    /// A large share of the requests fails, as it did before, or with no earlier time to compare.
    /// The first figure is that share.
    Failing(SignalFigures),
    TooLittleTraffic,
    /// The service had steady requests until the change, and has none since.
    RequestsEnded,
    /// Prometheus gave no complete answer.
    Unreadable,
    /// The cluster gave no answer, or has no ready pod of the present version.
    PodsUnseen,
    /// A ConfigMap has changed that the pods read only when they start.
    NotInEffect,
    /// A later request, or somebody else, has changed the workload.
    Followed,
}

impl Health {
    /// Returns true if Petrel lacks evidence that should exist.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Health::Unreadable | Health::PodsUnseen)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalFigures {
    /// The name of the workload, if the watch has several.
    pub workload: Option<String>,
    pub figures: Vec<SignalFigure>,
}

/// A signal before and after a change, in millionths of a share, a second or a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalFigure {
    pub signal: ServiceSignal,
    pub before: u64,
    pub after: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceSignal {
    Errors,
    /// The share of requests that the objective with this name does not count as good.
    Objective(String),
    Latency,
    Restarts,
    OomKills,
    /// How often the container with this name has ended, according to its pods.
    Crashes(String),
    ReadyPods,
    /// The pods of a new release that have not become ready within its deadline.
    StuckPods,
    /// The requests, as a share of those before the change.
    Requests,
}

/// Why a change stays although its service got worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WhyKept {
    /// The change has touched neither a pod template nor a configuration.
    SameVersion,
    /// An undo would not take back all effects, such as a migration.
    Irreversible,
    /// The runbook undoes its steps only if a person asks for that.
    Runbook,
    IllBefore,
    MoreLoad,
    Neighbours,
    /// Petrel was down, and the end of the watch is long ago.
    Late,
}

impl<S: AsRef<Step>> Plan<S> {
    /// Returns the workloads whose signals judge this plan. A temporary change and a drill have none,
    /// because they end anyway.
    pub fn watched_workloads(&self) -> Vec<&ObjectRef> {
        if !self.changes_pods_for_good() {
            return Vec::new();
        }
        let counts = || self.verify.conditions.iter().filter_map(wanted_pods);
        let changed = self.lasting_effects().filter(|effect| effect.verb == EffectVerb::Change);
        let changed = changed.filter_map(|effect| effect.object.as_ref());
        let patched = self.steps.iter().filter_map(|step| match step.as_ref() {
            Step::Patch { object, .. } => Some(object),
            _ => None,
        });
        let mut found: Vec<&ObjectRef> = Vec::new();
        for object in changed.chain(patched).chain(counts().map(|(object, _)| object)) {
            let is_stopped = counts().any(|(other, count)| count == 0 && other.is_same(object));
            let is_new = !found.iter().any(|other| other.is_same(object));
            if WORKLOADS.contains(&object.kind) && !is_stopped && is_new {
                found.push(object);
            }
        }
        // An Argo Rollout can take its template from a Deployment, which then has no pods itself.
        let is_unchanged = |rollout: &&ObjectRef| !found.iter().any(|other| other.is_same(rollout));
        let rollouts = self.awaited_rollouts().filter(|object| object.kind == Kind::Rollout);
        let rollouts: Vec<_> = rollouts.filter(is_unchanged).collect();
        if !rollouts.is_empty() {
            found.retain(|object| self.awaited_rollouts().any(|other| other.is_same(object)));
            found.extend(rollouts);
        }
        found
    }

    fn awaited_rollouts(&self) -> impl Iterator<Item = &ObjectRef> {
        self.verify.conditions.iter().filter_map(|condition| match condition {
            Condition::RolloutComplete { object } => Some(object),
            _ => None,
        })
    }

    /// Returns true if the verification of this plan waits for the pods of a lasting change.
    pub fn awaits_ready_pods(&self) -> bool {
        let awaits_pods = |condition: &Condition| match condition {
            Condition::RolloutComplete { .. } | Condition::PodReplaced { .. } => true,
            other => wanted_pods(other).is_some_and(|(_, count)| count > 0),
        };
        self.changes_pods_for_good() && self.verify.conditions.iter().any(awaits_pods)
    }

    fn changes_pods_for_good(&self) -> bool {
        self.blast.pods > 0 && self.flow.undo != UndoWhen::Always && !self.is_drill()
    }

    /// Returns why Petrel would only warn if this plan made its service worse.
    pub fn why_kept_if_worse(&self) -> Option<WhyKept> {
        // Only runbooks have no final verification.
        let is_runbook = self.verify.conditions.is_empty();
        if !self.changes_version() {
            Some(WhyKept::SameVersion)
        } else if self.has_permanent_effect() || MIGRATIONS.iter().any(|event| self.has_hook(event)) {
            Some(WhyKept::Irreversible)
        } else if self.undo.is_empty() || is_runbook && self.flow.undo == UndoWhen::Asked {
            Some(WhyKept::Runbook)
        } else {
            self.blast.was_failing.then_some(WhyKept::IllBefore)
        }
    }

    /// Returns true if the plan changes a pod template or a configuration. A restart does neither.
    pub fn changes_version(&self) -> bool {
        self.lasting_effects().any(|effect| match effect.object.as_ref().map(|object| object.kind.as_str()) {
            Some("ConfigMap" | "Secret") => true,
            Some(kind) if WORKLOADS.contains(kind) => {
                [&effect.old, &effect.new].into_iter().any(changes_template)
            }
            _ => false,
        })
    }

    fn lasting_effects(&self) -> impl Iterator<Item = &MaskedEffect> {
        self.effects.iter().filter(|effect| effect.timing == Timing::Run)
    }
}

/// Returns the workload and the most pods that a condition about replicas accepts.
fn wanted_pods(condition: &Condition) -> Option<(&ObjectRef, u32)> {
    match condition {
        Condition::Replicas { object, count } | Condition::ReplicasWithin { object, max: count, .. } => {
            Some((object, *count))
        }
        _ => None,
    }
}

fn changes_template(fields: &Value) -> bool {
    let template = &fields["spec"]["template"];
    let restarted_at = &template["metadata"]["annotations"][RESTARTED_AT];
    !template.is_null() && *template != json!({"metadata": {"annotations": {RESTARTED_AT: restarted_at}}})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examples;

    fn plan_with(fields: Value) -> Plan {
        let object = Some(examples::object("checkout"));
        let effect = MaskedEffect { object, new: json!({ "spec": fields }), ..MaskedEffect::default() };
        Plan { effects: vec![effect], ..examples::plan("checkout") }
    }

    #[test]
    fn only_a_reversible_change_of_a_healthy_version_is_undone() {
        let image = plan_with(json!({"template": {"spec": {"containers": {"app": {"image": "a:2"}}}}}));
        let restart = plan_with(json!({"template": {"metadata": {"annotations": {RESTARTED_AT: "now"}}}}));
        let [mut migration, mut fix, mut runbook] = [image.clone(), image.clone(), image.clone()];
        let timing = Timing::Hook(vec!["pre-upgrade".into()]);
        migration.effects.push(MaskedEffect { timing, ..MaskedEffect::default() });
        fix.blast.was_failing = true;
        runbook.verify.conditions.clear();
        for (plan, kept) in [
            (image, None),
            (plan_with(json!({"replicas": 6})), Some(WhyKept::SameVersion)),
            (restart, Some(WhyKept::SameVersion)),
            (migration, Some(WhyKept::Irreversible)),
            (fix, Some(WhyKept::IllBefore)),
            (runbook, Some(WhyKept::Runbook)),
        ] {
            assert_eq!((plan.why_kept_if_worse(), plan.watched_workloads().len()), (kept, 1), "{plan:?}");
        }
    }

    #[test]
    fn a_change_of_the_deployment_that_holds_a_template_watches_its_rollout() {
        let mut plan = plan_with(json!({"template": {"spec": {"containers": {"app": {"image": "a:2"}}}}}));
        let rollout = ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some("shop"), "checkout");
        plan.verify.conditions = vec![Condition::RolloutComplete { object: rollout.clone() }];
        assert_eq!(plan.watched_workloads(), [&rollout]);
    }

    #[test]
    fn temporary_changes_and_stopped_workloads_are_not_watched() {
        let [mut temporary, mut stop] = [examples::plan("checkout"), examples::plan("checkout")];
        temporary.flow.undo = UndoWhen::Always;
        stop.verify.conditions = vec![Condition::Replicas { object: examples::object("checkout"), count: 0 }];
        assert!(temporary.watched_workloads().is_empty() && stop.watched_workloads().is_empty());
    }
}
