//! `drill` causes a fault on purpose, to test whether it is noticed and healed, and reverts it.
//!
//! A drill changes one field. [`Condition::Changed`] watches that field.
//! The drill succeeds when somebody changes that field again and the rollout is complete.
//! Without healing, the runner restores the field at the end of the drill, or after a cancellation.
//! Faults of the API server are in `api`.
//! `staged` has faults for practice clusters only.

mod api;
mod fault;
pub(super) mod inject_delay;
mod staged;

use super::delete_pod;
use super::prelude::*;
use cluster::objects::{accept, containers};
use cluster::readiness::{MISSING_COMMAND, MISSING_IMAGE, is_fault};
use cluster::views::{Bound, Pod, core::Container};
use cluster::{JOBS, NAMESPACES, SERVICES, VIRTUAL_SERVICES, WEBHOOKS};
use model::{Target, kinds};

/// The error text for a drill on a StatefulSet or DaemonSet. A StatefulSet stays stuck in a broken
/// rollout even after its template is restored. A faulty DaemonSet would affect every node.
const WHY_NOT: &str = "cannot be reverted reliably after a drill";

pub struct Drill;

const DEFINITION: Definition = Definition {
    name: action_name::DRILL,
    about: "Break something on purpose, to see whether it is healed; always reverted",
    targets: Targets {
        kinds: kinds![Deployment, Rollout, Node, Namespace].names,
        refusal: WHY_NOT,
        many: false,
    },
    parameters: &[
        Parameter::before_target(
            "fault",
            ValueKind::Choice(&FAULTS),
            "What goes wrong. The API faults are for ns/NAME, the node faults for node/NAME on practice clusters",
        ),
        Parameter::option("for", inject_delay::LASTS, "Reverted after this time if nobody has healed it")
            .alias("lasts")
            .or("5m"),
    ],
    example: "drill crash-loop deploy/checkout --for 5m -n shop -c staging --why \"does the alert reach us?\"",
    risk: Risk::High,
    // Include the permissions of `inject-delay` and `delete-pod`, which some faults use.
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, ARGO_ROLLOUTS]),
        (&[Get], &[STATEFUL_SETS, DAEMON_SETS, REPLICA_SETS, JOBS, NAMESPACES]),
        (&[Get, List, Delete], &[PODS]),
        (&[List], &[REPLICA_SETS, SERVICES, DISRUPTION_BUDGETS, QUOTAS]),
        (&[Get, List, Create, Patch, Delete], &[VIRTUAL_SERVICES]),
        (&[Get, Create, Delete], &[WEBHOOKS]),
    ],
};

const FAULTS: [&str; 9] = [
    "pod-kill",
    "crash-loop",
    "oom",
    "bad-image",
    "network-delay",
    "slow-api",
    "erroring-api",
    "node-not-ready",
    "node-pressure",
];

#[derive(Deserialize)]
struct DrillParameters {
    fault: String,
    for_s: u32,
}

impl Action for Drill {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, target: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let DrillParameters { fault, .. } = read_parameters(parameters)?;
        if let Some(fault) = api::of(&fault) {
            fault.is_of(&target.kind, &target.name)?;
        } else if let Some(staged) = staged::of(&fault) {
            staged.is_of(&target.kind)?;
        } else {
            accept(&target.kind, kinds![Deployment, Rollout].names, WHY_NOT)?;
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DrillFault {
    PodKill,
    CrashLoop,
    Oom,
    BadImage,
    NetworkDelay,
}

impl DrillFault {
    fn read(word: &str) -> Option<DrillFault> {
        Some(match word {
            "pod-kill" => DrillFault::PodKill,
            "crash-loop" => DrillFault::CrashLoop,
            "oom" => DrillFault::Oom,
            "bad-image" => DrillFault::BadImage,
            "network-delay" => DrillFault::NetworkDelay,
            _ => return None,
        })
    }

    /// Returns how this fault changes a container: the patch, the path and value of the faulty
    /// field, and a description. Returns `None` if the fault changes no container.
    fn change(self, container: &Container) -> Option<(Value, &'static str, Value, &'static str)> {
        Some(match self {
            DrillFault::PodKill | DrillFault::NetworkDelay => return None,
            DrillFault::CrashLoop => {
                let command = json!([MISSING_COMMAND]);
                (json!({"command": command}), "command", command, "gets a command that does not exist")
            }
            DrillFault::Oom => {
                // 8Mi is about the lowest memory limit with which container runtimes start a
                // container. Lower the memory request too, because it must not be above the limit.
                let least = json!("8Mi");
                let mut resources = json!({"limits": {"memory": least}});
                if Bound::Request.of(container, "memory").is_some() {
                    resources["requests"] = json!({"memory": least});
                }
                (json!({"resources": resources}), "resources/limits/memory", least, "gets 8Mi of memory")
            }
            DrillFault::BadImage => {
                let image = json!(MISSING_IMAGE);
                (json!({"image": image}), "image", image, "gets an image that cannot be pulled")
            }
        })
    }
}

/// Returns true if the pod template `to` has the fault of a drill that `from` does not have.
pub(super) fn adds_fault(from: &Value, to: &Value) -> bool {
    let faults = [DrillFault::CrashLoop, DrillFault::Oom, DrillFault::BadImage];
    faults.iter().filter_map(|fault| fault.change(&Container::default())).any(|(_, field, value, _)| {
        let pointer = format!("/spec/containers/0/{field}");
        is_fault(to.pointer(&pointer), &value) && !is_fault(from.pointer(&pointer), &value)
    })
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let DrillParameters { fault, for_s: within_s } = read_parameters(context.parameters)?;
    let word = fault.as_str();
    if let Some(fault) = api::of(word) {
        return api::plan(context, fault, within_s).await;
    }
    if let Some(staged) = staged::of(word) {
        return staged::plan(context, staged, within_s).await;
    }
    let Some(fault) = DrillFault::read(word) else {
        return Err(PlanError::Invalid(format!("there is no fault '{word}'; `help drill` lists the faults")));
    };
    if fault == DrillFault::NetworkDelay {
        return delay(context, within_s).await;
    }
    let subject = LiveTarget::read(&context).await?;
    subject.ensure_not_paused("break")?;
    // The drill would take the unverified change for the previous state, and restore it (G7).
    if let Some(ledger) = context.ledger
        && ledger.requests().is_locked(&subject.target).await?
    {
        return Err(PlanError::Occupied(format!(
            "another request is changing {}; start the drill when that request has ended",
            subject.kind_and_name()
        )));
    }
    let first = subject.workload.pod_spec.containers.first().cloned().unwrap_or_default();
    let Some((change, field, _, what)) = fault.change(&first) else {
        return kill(context, subject, within_s).await;
    };
    let name = first.name;
    let mut container = change;
    container["name"] = name.as_str().into();
    let change = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
    let mut draft = Draft::rollout(&subject, PatchKind::Strategic, change).await?;
    let Some(value) = stored_fault(&subject.object, &draft.after, &name, field) else {
        return Err(PlanError::Invalid(format!(
            "Petrel could not tell this fault from a normal value of {}; choose another fault",
            subject.kind_and_name()
        )));
    };
    draft.blast.notes.push(Note::Drill);
    draft.blast.notes.extend(already_failing(&subject.pods().await?));
    let object = subject.reference.clone();
    let pointer = format!("/spec/template/spec/containers/0/{field}");
    draft.summary = format!(
        "drill {word}: container {name} of {} {what}, until it is healed or for at most {within_s} s",
        subject.kind_and_name()
    );
    draft.conditions = vec![
        Condition::Changed { object: draft.effect(&subject).object, pointer, from: value },
        Condition::RolloutComplete { object },
    ];
    draft.within_s = within_s;
    draft.plan(context, &subject)
}

fn already_failing(pods: &[Pod]) -> Option<Note> {
    let failing = pods.iter().filter(|pod| pod.in_trouble()).count();
    (failing > 0).then_some(Note::DrillWhileFailing { failing, all: pods.len() })
}

/// Returns the faulty value that a dry run has stored. An admission webhook may have rewritten it.
/// Returns `None` if the value is missing, or if a container had it before the drill.
fn stored_fault(before: &Value, after: &Value, container: &str, field: &str) -> Option<Value> {
    let field = format!("/{field}");
    let value = containers(after).find(|one| one["name"] == container)?.pointer(&field)?;
    containers(before).all(|one| !is_fault(one.pointer(&field), value)).then(|| value.clone())
}

/// Delays requests by two seconds, like `inject-delay`.
async fn delay(context: PlanContext<'_>, within_s: u32) -> Result<Plan> {
    let delay = inject_delay::Delay { delay_ms: 2_000, for_s: within_s, percent: 100, service: None };
    let plan = inject_delay::inject(context, &delay).await?;
    Ok(Plan { summary: format!("drill network-delay: {}", plan.summary), ..plan })
}

/// Deletes the first pod by name, like `delete-pod`. The request's target stays the Deployment.
async fn kill(context: PlanContext<'_>, subject: LiveTarget, within_s: u32) -> Result<Plan> {
    let pods = subject.pods().await?;
    let live = pods.iter().filter(|pod| !pod.is_terminating());
    let Some(pod) = live.map(|pod| pod.name().to_string()).min() else {
        return Err(PlanError::Invalid(format!("{} has no pod to kill", subject.kind_and_name())));
    };
    let target = Target { kind: "Pod".into(), name: pod.clone(), uid: None, ..subject.target.clone() };
    let mut plan = delete_pod::plan(PlanContext { target: &target, ..context }, true).await?;
    plan.summary = format!(
        "drill pod-kill: delete pod {pod} of {}; its controller creates a replacement",
        subject.kind_and_name()
    );
    plan.target = subject.target;
    plan.blast.notes.extend(already_failing(&pods));
    // The drill measures the time until the new pod is ready, so it must not wait for `stable_for`.
    plan.verify.conditions.retain(|condition| !matches!(condition, Condition::NotCrashLooping { .. }));
    plan.verify.within_s = within_s;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_changes_the_field_that_its_condition_reads() {
        for name in FAULTS {
            let elsewhere = api::of(name).is_some() || staged::of(name).is_some();
            let fault = DrillFault::read(name);
            assert!(fault.is_some() != elsewhere, "{name}");
            let change = fault.and_then(|fault| fault.change(&Container::default()));
            if let Some((change, field, value, _)) = change {
                assert_eq!(change.pointer(&format!("/{field}")), Some(&value), "{name}");
            }
        }
    }

    #[test]
    fn a_revision_with_the_image_of_a_drill_counts_as_a_drill_behind_a_mirror() {
        let template = |image: &str| json!({"spec": {"containers": [{"image": format!("mirror/{image}")}]}});
        assert!(adds_fault(&template("app:1"), &template(MISSING_IMAGE)));
        assert!(!adds_fault(&template("app:1"), &template("petrel-drill:2")));
    }

    #[test]
    fn a_drill_watches_the_value_that_a_webhook_has_stored() {
        let workload = |app: &str| {
            let containers = json!([{"name": "proxy", "image": "proxy"}, {"name": "app", "image": app}]);
            json!({"spec": {"template": {"spec": {"containers": containers}}}})
        };
        let fault = |stored: &str| stored_fault(&workload("app:1"), &workload(stored), "app", "image");
        assert_eq!(fault("mirror/missing"), Some(json!("mirror/missing")));
        assert_eq!((fault("app:1"), fault("proxy")), (None, None));
    }
}
