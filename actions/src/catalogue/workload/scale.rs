//! `scale` sets or changes the number of replicas. If an autoscaler owns them, it changes the bounds
//! of that autoscaler, or the number at which a pause of KEDA holds the workload.

use super::bounds::{Bounds, ScalerChange, range_in_words, takes_over_later, warn_of_one_way_pause};
use crate::catalogue::effect;
use crate::catalogue::pod_impact::waits_for_deletion;
use crate::catalogue::prelude::*;
use crate::catalogue::room::budgets::budgets;
use crate::catalogue::room::growth;
use crate::catalogue::room::quota;
use crate::catalogue::temporary::BOTH_BOUNDS;
use cluster::views::{Pod, ReplicaRange, Replicas, Scaler, WithJson};
use cluster::{ClusterError, NODES, SCALED_OBJECTS};
use futures::{TryFutureExt, future::try_join};
use jiff::{SignedDuration, Timestamp};
use model::SCALABLE;
use std::cmp::Ordering;

/// A pod that is not ready for this long counts as failing.
const POD_START_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);
/// The kubelet ends the backoff of a container that runs for this long.
const RECOVERS_AFTER: SignedDuration = SignedDuration::from_mins(10);

pub struct Scale;

const DEFINITION: Definition = Definition {
    name: action_name::SCALE,
    about: "Set the number of replicas of a workload, or the minimum or maximum of its autoscaler",
    targets: Targets { kinds: SCALABLE.names, refusal: "has no replicas", many: false },
    parameters: &[
        Parameter::after_target(
            "replicas",
            ValueKind::Change,
            "How many: 6, or how many more or fewer: +2, -1",
        ),
        Parameter::option("at-least", ValueKind::Switch, "Never reduce the number"),
        Parameter::option(
            "min",
            ValueKind::Count(0..=999_999),
            "Lower limit of a change: scale deploy/checkout -2 --min 3",
        ),
        Parameter::option(
            "max",
            ValueKind::Count(0..=999_999),
            "Upper limit of a change: scale deploy/checkout +2 --max 12",
        ),
        TEMPORARY,
    ],
    example: "scale deploy/checkout 6 -n shop -c prod-eu --why \"sale\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, ARGO_ROLLOUTS, AUTOSCALERS, SCALED_OBJECTS]),
        (&[List], &[PODS, NODES, REPLICA_SETS, DISRUPTION_BUDGETS, QUOTAS, LIMIT_RANGES]),
        (&[List], &[AUTOSCALERS, SCALED_OBJECTS]),
    ],
};

#[derive(Deserialize)]
struct ScaleParameters {
    replicas: Asked,
    #[serde(default)]
    at_least: bool,
    min: Option<u32>,
    max: Option<u32>,
    for_s: Option<u32>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Asked {
    Count(u32),
    /// A number with its sign, such as `+2`.
    Change(String),
}

impl Action for Scale {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let ScaleParameters { replicas, min, max, .. } = read_parameters(parameters)?;
        if matches!(replicas, Asked::Count(_)) && min.or(max).is_some() {
            return Err("--min and --max need a relative change, such as +2".into());
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

/// Returns the new number of replicas. A relative change stops at the limits of the autoscaler.
/// A limit never makes a change larger, and never reverses it.
fn wanted(replicas: &Asked, now: u32, min: Option<u32>, max: Option<u32>) -> Result<u32, String> {
    let change = match replicas {
        Asked::Count(count) => return Ok(*count),
        Asked::Change(change) => change,
    };
    let change: i64 =
        change.parse().map_err(|_| format!("'{change}' is not a number of replicas; write 6, +2 or -1"))?;
    let most = max.map_or(i64::MAX, i64::from);
    let least = min.map_or(i64::MIN, i64::from).min(most);
    let asked = i64::from(now) + change;
    let wanted = if change > 0 { asked.min(most) } else { asked.max(least) };
    if (wanted - i64::from(now)).signum() != change.signum() {
        return Ok(now);
    }
    u32::try_from(wanted)
        .map_err(|_| format!("the workload has only {}, so it cannot change by {change}", replica_count(now)))
}

/// Returns `1 replica` or `6 replicas`.
fn replica_count(count: u32) -> String {
    if count == 1 { "1 replica".into() } else { format!("{count} replicas") }
}

/// Returns the bounds with which an autoscaler keeps `wanted` replicas: more replicas raise its
/// minimum, and fewer lower its maximum. With `at_least`, the minimum must hold at any load.
fn range_for(range: ReplicaRange, now: u32, wanted: u32, at_least: bool) -> ReplicaRange {
    match wanted.cmp(&now) {
        _ if at_least => range.at_least(wanted),
        // A stopped workload can have fewer replicas than its minimum.
        Ordering::Greater => ReplicaRange { min: wanted, max: range.max.max(wanted) },
        Ordering::Less => range.at_most(wanted),
        Ordering::Equal => range,
    }
}

/// Returns the new bounds of an active autoscaler, their patch, and the pointer of the part that ends.
fn new_bounds(
    bounds: &Bounds<'_>,
    now: u32,
    wanted: u32,
    at_least: bool,
) -> (ReplicaRange, Value, Option<String>) {
    let from = bounds.first_corrected.map_or(now, |first| first.plan.blast.total_pods);
    // The workload has these replicas only because of a temporary minimum.
    let at_least = at_least || wanted == from && bounds.live_min == wanted && bounds.origin.min < wanted;
    let has_enough = at_least && bounds.is_held()[0] && bounds.scaler.range.min >= wanted;
    if has_enough || wanted == from && !at_least && bounds.first_corrected.is_none() {
        return (bounds.scaler.range, Value::Null, None);
    }
    let (range, lowers) = (range_for(bounds.origin, from, wanted, at_least), wanted < from && !at_least);
    // Without the corrected request, the pods would still be there. Only a minimum brings them back.
    if now < wanted && range.min < wanted {
        let (range, patch) = bounds.change(range.at_least(wanted), [true, lowers]);
        return (range, patch, Some(BOTH_BOUNDS.into()));
    }
    // Its surplus pods go only with a cap.
    let (removes, [_, max]) = (wanted < now && !at_least, bounds.pointers());
    let range = if removes { range.at_most(wanted) } else { range };
    let cap = (range.max < bounds.origin.max).then_some(max);
    let (range, patch) = bounds.change(range, [!lowers, lowers || removes]);
    (range, patch, cap)
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let mut subject = LiveTarget::read(&context).await?;
    let ScaleParameters { replicas, at_least, min, max, for_s } = read_parameters(context.parameters)?;
    let wanted_for = |subject: &LiveTarget| {
        wanted(&replicas, subject.replicas(), min, max)
            .map_err(|why| PlanError::Invalid(format!("{}: {why}", subject.kind_and_name())))
    };
    let (stops, owners) = (wanted_for(&subject)? == 0, subject.autoscalers().await?);
    // Several HPAs of one workload are all inactive.
    let (owned, has_hpa) = match owners.items.as_slice() {
        [owner] if !stops || owner.hpa().is_none() => {
            let scaler = Scaler::of(&subject.cluster, owner).await?;
            let corrects = |older: &model::Request| older.ask.action == action_name::SCALE;
            (
                Some(Box::pin(Bounds::read(context, &mut subject, scaler, corrects)).await?),
                owner.hpa().is_some(),
            )
        }
        _ => (None, false),
    };
    let (now, wanted, scaler) =
        (subject.replicas(), wanted_for(&subject)?, owned.as_ref().map(|one| &one.scaler));
    let active = owned.as_ref().filter(|owned| has_hpa && !owned.scaler.is_paused);
    let bounds = active.map(|owned| (owned, new_bounds(owned, now, wanted, at_least)));
    let least = active.map_or(0, |owned| owned.scaler.range.min).max(now);
    let wanted = if at_least { wanted.max(least) } else { wanted };
    let holder = scaler.filter(|scaler| scaler.held_at.is_some_and(|count| count != wanted));
    let mut plan = match (bounds.filter(|(owned, (range, ..))| owned.scaler.range != *range), holder) {
        (_, Some(scaler)) => Box::pin(plan_hold(context, &subject, scaler, wanted)).await?,
        (Some((owned, (range, patch, cap))), _) => {
            let mut plan =
                Box::pin(plan_bounds(context, &subject, &owned.scaler, (range, patch), wanted)).await?;
            plan.flow.cap = cap.filter(|_| for_s.is_none());
            if plan.flow.cap.is_some() && range.min < owned.origin.min {
                let (title, from) = (owned.scaler.title(), owned.origin.min);
                plan.blast.notes.push(Note::MinimumStays { title, from, to: range.min });
            }
            plan
        }
        _ if wanted == now => {
            return Err(PlanError::Nothing(format!(
                "{} has {}",
                subject.kind_and_name(),
                replica_count(now)
            )));
        }
        _ => {
            let mut plan = plan_replicas(context, &subject, wanted).await?;
            match scaler {
                Some(scaler) if active.is_none() => plan.blast.notes.push(takes_over_later(scaler)),
                Some(_) => {}
                None => plan.blast.notes.extend(super::autoscaler_warnings(owners, wanted)),
            }
            plan
        }
    };
    if let Some(scaler) = scaler {
        warn_of_one_way_pause(scaler, &mut plan);
    }
    if wanted < now && for_s.is_some() {
        quota::warn_of_return(&subject.cluster, &subject.workload, &mut plan.blast).await;
    }
    apply_time_limit(context, plan).await
}

/// Changes the replicas at which a pause holds the workload. KEDA would restore any other number.
async fn plan_hold(
    context: PlanContext<'_>,
    subject: &LiveTarget,
    scaler: &WithJson<Scaler>,
    wanted: u32,
) -> Result<Plan> {
    let (now, name, title) = (subject.replicas(), subject.kind_and_name(), scaler.title());
    let summary =
        format!("scale {name} from {now} to {}: set the paused replicas of {title}", replica_count(wanted));
    let (blast, risk) = impact(subject, now, wanted, context.at).await?;
    let (patch, risk) = (Scaler::hold_patch(wanted), risk.max(Risk::Medium));
    ScalerChange { subject, scaler, patch, summary, blast, risk }.plan(context).await
}

/// Changes the bounds of the autoscaler, which then sets the replicas.
async fn plan_bounds(
    context: PlanContext<'_>,
    subject: &LiveTarget,
    scaler: &WithJson<Scaler>,
    (range, patch): (ReplicaRange, Value),
    wanted: u32,
) -> Result<Plan> {
    let (now, name, title) = (subject.replicas(), subject.kind_and_name(), scaler.title());
    let old = scaler.range;
    let what = match (range.min.cmp(&old.min), range.max.cmp(&old.max)) {
        (Ordering::Greater, _) => format!("raise the minimum of {title} from {} to {}", old.min, range.min),
        (_, Ordering::Less) => format!("lower the maximum of {title} from {} to {}", old.max, range.max),
        _ => format!("set {title} from {} to {}", range_in_words(old), range_in_words(range)),
    };
    // Within its bounds, the autoscaler follows the load.
    let wanted = if now > 0 && range.apply(now) == now { now } else { wanted };
    let summary = match wanted == now {
        true => format!("{what}, which scales {name}"),
        false => format!("scale {name} from {now} to {}: {what}", replica_count(wanted)),
    };
    let (mut blast, risk) = impact(subject, now, wanted, context.cluster.now()).await?;
    let bounds = format!("{title}: {}, before {}", range_in_words(range), range_in_words(scaler.range));
    blast.facts.push(("Autoscaler".into(), bounds));
    if now > 0 || scaler.starts_stopped_workload() {
        return ScalerChange { subject, scaler, patch, summary, blast, risk }.plan(context).await;
    }
    // The autoscaler leaves a workload without replicas stopped.
    let bounds = ScalerChange { subject, scaler, patch, summary, blast: BlastRadius::default(), risk };
    let (bounds, start) = try_join(bounds.plan(context), plan_replicas(context, subject, wanted)).await?;
    let (mut steps, mut undo) = ([start.steps, bounds.steps], [bounds.undo, start.undo]);
    // The autoscaler would correct replicas outside of its old bounds at once.
    if old.apply(wanted) != wanted {
        steps.reverse();
        undo.reverse();
    }
    let mut plan = Plan {
        steps: steps.concat(),
        undo: undo.concat(),
        diff: [start.diff, bounds.diff].concat(),
        effects: [start.effects, bounds.effects].concat(),
        summary: bounds.summary,
        // The runner plans again, because two objects change.
        resource_version: String::new(),
        ..start
    };
    plan.blast.facts = blast.facts;
    for condition in &mut plan.verify.conditions {
        if let Condition::Replicas { object, .. } = condition {
            *condition = Condition::ReplicasWithin { object: object.clone(), min: range.min, max: range.max };
        }
    }
    Ok(plan)
}

async fn plan_replicas(context: PlanContext<'_>, subject: &LiveTarget, wanted: u32) -> Result<Plan> {
    let now = subject.replicas();
    let dry_run = Draft::new(subject, PatchKind::Merge, Replicas::patch(wanted));
    let impact = impact(subject, now, wanted, context.cluster.now()).err_into::<PlanError>();
    let ((blast, risk), draft) = try_join(impact, dry_run).await?;
    let stored = Replicas::of(&draft.after).or_default();
    if stored != wanted {
        return Err(PlanError::Invalid(format!(
            "an admission webhook or policy of the cluster would set the replicas to {stored} instead of {wanted}"
        )));
    }
    let object = subject.reference.clone();
    let replicas = Condition::Replicas { object: object.clone(), count: wanted };
    let conditions = if blast.was_failing {
        vec![Condition::Field { object, pointer: Replicas::POINTER.into(), equals: wanted.into() }]
    } else if wanted > 0 {
        vec![replicas, Condition::NotCrashLooping { object }]
    } else {
        vec![replicas]
    };
    let draft = Draft {
        summary: format!("scale {} from {now} to {}", subject.kind_and_name(), replica_count(wanted)),
        about_replicas: true,
        risk: Some(risk),
        within_s: subject.rollout_within_s(wanted.abs_diff(now)),
        conditions,
        blast,
        ..draft
    };
    draft.plan(context, subject)
}

/// Returns the impact and the risk of going from `now` to `wanted` replicas.
pub async fn impact(
    subject: &LiveTarget,
    now: u32,
    wanted: u32,
    at: Timestamp,
) -> Result<(BlastRadius, Risk), ClusterError> {
    let mut blast = effect::scaled(now, wanted);
    let namespace = subject.reference.namespace.as_deref();
    if wanted == now {
        return Ok((blast, Risk::Low));
    }
    let (pods, budgets) = try_join(subject.pods(), budgets(&subject.cluster, namespace)).await?;
    let risk = if wanted < now {
        budgets.add_to_blast(&pods, &mut blast);
        if wanted == 0 { Risk::High } else { Risk::Medium }
    } else {
        growth::assess(subject, &pods, wanted, &mut blast).await
    };
    // A Deployment replaces a pod whose node is down after its eviction, which takes minutes. A
    // StatefulSet waits until that pod is gone.
    let keeps_place = |pod: &Pod| !pod.is_terminating() || waits_for_deletion(&subject.reference.kind);
    let failing =
        pods.iter().filter(|pod| is_failing(pod, at) || pod.is_lost(at) && keeps_place(pod)).count();
    let is_ordered = subject.workload.is_ordered;
    if wanted == 0 {
        blast.notes.push(Note::NoReplica);
    }
    // Scaling to 0 ignores failing pods. Only a StatefulSet with `OrderedReady` waits for them.
    if failing > 0 && (wanted > 0 || is_ordered) {
        blast.was_failing = true;
        blast.notes.push(Note::AlreadyFailing { failing, all: pods.len() });
        if is_ordered {
            blast.notes.push(Note::OrderedPods);
        }
    }
    if subject.is_paused() {
        blast.notes.push(Note::ScalesPaused { workload: subject.kind_and_name() });
    }
    Ok((blast, risk))
}

/// Returns true if a pod crash-loops, cannot start, or stays unready. A crash loop also counts
/// while the container runs. Otherwise the plan's verification and digest would change with each
/// restart.
fn is_failing(pod: &Pod, at: Timestamp) -> bool {
    let age = |time: Option<Timestamp>| Some(at.duration_since(time?));
    let crashes = pod
        .containers()
        .any(|one| one.restarts() >= 2 && age(one.last_ended_at()).is_some_and(|age| age < RECOVERS_AFTER));
    let since = pod.readiness_changed_at().or(pod.created_at());
    let is_late = !pod.has_condition("Ready") && age(since).is_some_and(|age| age >= POD_START_TIMEOUT);
    !pod.is_terminating() && (pod.in_trouble() || crashes || is_late)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action::typed;

    #[test]
    fn a_relative_change_stops_at_its_limits_and_never_reverses() {
        let up = |now: u32| wanted(&Asked::Change("+2".into()), now, None, Some(12));
        let down = |now: u32, min: u32| wanted(&Asked::Change("-2".into()), now, Some(min), None);
        assert_eq!([3, 11, 12, 20].map(up), [5, 12, 12, 20].map(Ok));
        assert_eq!([9, 4, 3, 1].map(|now| down(now, 3)), [7, 3, 3, 1].map(Ok));
        assert_eq!(down(1, 0), Ok(0));
        assert_eq!(wanted(&Asked::Change("-1".into()), 20, None, Some(12)), Ok(19));
        assert_eq!(wanted(&Asked::Change("+1".into()), 1, Some(10), None), Ok(2));
        assert!(wanted(&Asked::Change("-4".into()), 3, None, None).is_err());
        assert_eq!(wanted(&Asked::Count(20), 1, None, None), Ok(20));
    }

    #[test]
    fn more_replicas_raise_the_minimum_and_fewer_lower_the_maximum() {
        for (wanted, at_least, (min, max)) in [
            (8, false, (8, 10)),
            (12, false, (12, 12)),
            (4, false, (2, 4)),
            (1, false, (1, 1)),
            (6, false, (2, 10)),
            (4, true, (4, 10)),
            (1, true, (2, 10)),
        ] {
            let range = range_for(ReplicaRange { min: 2, max: 10 }, 6, wanted, at_least);
            assert_eq!(range, ReplicaRange { min, max }, "{wanted}, {at_least}");
        }
        let started = range_for(ReplicaRange { min: 3, max: 8 }, 0, 2, false);
        assert_eq!(started, ReplicaRange { min: 2, max: 8 });
    }

    #[test]
    fn a_pod_is_failing_between_its_crashes_and_if_it_stays_unready() {
        let failing = |status: Value| {
            is_failing(&Pod::from(&json!({"status": status})), "2026-12-24T12:00:00Z".parse().unwrap())
        };
        let crashed = |at: &str| json!({"containerStatuses": [{"restartCount": 5, "lastState": {"terminated": {"finishedAt": at}}}]});
        let unready = |at: &str| json!({"conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": at}]});
        let (recent, old) = ("2026-12-24T11:59:00Z", "2026-12-24T11:00:00Z");
        assert!(failing(crashed(recent)) && !failing(crashed(old)));
        assert!(failing(unready(old)) && !failing(unready(recent)));
    }

    #[test]
    fn limits_are_allowed_only_with_a_relative_change() {
        let parameters = |line: &str| typed(&Scale, line).map(|(_, parameters)| parameters);
        assert_eq!(parameters("scale sts/db +2 --max 12"), Ok(json!({"replicas": "+2", "max": 12})));
        assert!(parameters("scale sts/db 6 --max 12").unwrap_err().contains("need a relative change"));
    }
}
