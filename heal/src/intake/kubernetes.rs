//! Converts the problems that a cluster watcher finds to events, and events back to problems.

use actions::watcher::{CONTROLLERS, ObjectProblem, ProblemChange, ProblemKey, ProblemKind};
use cluster::owner::PodPlacement;
use ledger::NewEvent;
use model::Kind;
use model::event::{
    Event, EventState, Evidence, Fingerprint, Origin, Severity, Subject, WATCHER_SOURCE, Workload,
};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Returns the source name for a cluster watcher's events, such as `kubernetes/prod-eu`.
pub fn source(cluster: &str) -> String {
    format!("{WATCHER_SOURCE}{cluster}")
}

/// Returns the name of the lease for watching a cluster. Never change the name. Event ids contain
/// the lease's epoch, which would start again, so new events would look like duplicates.
pub(super) fn lease_name(cluster: &str) -> String {
    format!("lookout.{cluster}")
}

fn severity(kind: ProblemKind) -> Severity {
    let number = match kind {
        ProblemKind::NodeNotReady => 5,
        ProblemKind::CrashLoopBackOff
        | ProblemKind::OomKilled
        | ProblemKind::ImagePullBackOff
        | ProblemKind::CreateContainerConfigError
        | ProblemKind::NodePressure
        | ProblemKind::FailedCreate
        | ProblemKind::FailedMount
        | ProblemKind::FailedCreatePodSandBox => 4,
        ProblemKind::Unschedulable | ProblemKind::Evicted => 3,
    };
    Severity::new(number).unwrap_or(Severity::WARNING)
}

/// Returns the label that says where the problem is: in a node condition, a controller or a
/// container.
fn part_label(key: &ProblemKey) -> (String, &str) {
    match key.kind {
        kind if kind.is_of_node() => ("condition".into(), &key.part),
        // Use the same label names as kube-state-metrics.
        kind if kind.is_of_controller() => (key.part.to_lowercase(), &key.object),
        _ => ("container".into(), &key.part),
    }
}

/// Converts the start or end of a problem to an event. A new watcher has a new lease `epoch`, so
/// its events are not dropped as duplicates of an earlier watcher's.
pub fn event(cluster: &str, change: &ProblemChange, epoch: i64) -> Event {
    let (problem, state) = match change {
        ProblemChange::Began(problem) => (problem, EventState::Firing),
        ProblemChange::Ended(problem) => (problem, EventState::Resolved),
    };
    let ObjectProblem { key, since, message, home } = problem;
    let is_of_node = key.kind.is_of_node();
    let named = |name: &str| (!name.is_empty()).then(|| name.to_string());
    let pod = if is_of_node || key.kind.is_of_controller() { None } else { named(&key.object) };
    let (part_label, part) = part_label(key);
    let labels: BTreeMap<String, String> = [
        ("cluster".to_string(), named(cluster)),
        ("namespace".to_string(), named(&key.namespace)),
        ("pod".to_string(), pod.clone()),
        ("node".to_string(), home.node.clone()),
        (part_label, named(part)),
    ]
    .into_iter()
    .filter_map(|(label, value)| Some((label, value?)))
    .collect();
    let name = key.kind.name();
    // The scheduler may assign the pod to a node while the problem lasts,
    // so the node of a pod is not part of the fingerprint.
    let identifying = labels.iter().filter(|(label, _)| is_of_node || label.as_str() != "node");
    let identifying = identifying.map(|(label, value)| (label.as_str(), value.as_str()));
    let fingerprint = Fingerprint::new(Origin::Event, name, cluster, identifying);
    let workload = home.workload.as_ref();
    let word = if state == EventState::Firing { "began" } else { "ended" };
    // A problem in an object's status can begin twice with the same start time, so each report gets
    // a random id. Warnings get a stable id, because the same time means the same warning.
    let report = if key.kind.is_only_in_warnings() { epoch.to_string() } else { Uuid::new_v4().to_string() };
    Event {
        id: format!("{fingerprint}/{}/{word}/{report}", since.as_second()),
        source: source(cluster),
        origin: Origin::Event,
        name: name.into(),
        severity: severity(key.kind),
        state,
        started: *since,
        // Report no end time, because the real one is unknown. A watcher that is catching up
        // notices the end late, and the problem may have begun again in the meantime.
        ended: None,
        subject: Subject {
            cluster: Some(cluster.into()),
            namespace: named(&key.namespace),
            workload: workload.map(|(kind, name)| Workload { kind: kind.clone(), name: name.clone() }),
            pod,
            node: home.node.clone(),
            ..Subject::default()
        },
        labels,
        annotations: BTreeMap::new(),
        evidence: vec![Evidence { title: Evidence::MESSAGE.into(), text: message.clone(), link: false }],
        trace: None,
        fingerprint,
    }
}

/// Converts an event back to a problem. Returns `None` if the event is not from a cluster watcher.
pub fn problem(event: &Event) -> Option<ObjectProblem> {
    let kind = ProblemKind::ALL.into_iter().find(|kind| kind.name() == event.name)?;
    let subject = &event.subject;
    let label = |name: &str| event.labels.get(name).cloned().unwrap_or_default();
    let (object, part) = match kind {
        kind if kind.is_of_node() => (subject.node.clone()?, label("condition")),
        kind if kind.is_of_controller() => {
            let controller = CONTROLLERS
                .iter()
                .map(Kind::name)
                .find(|kind| event.labels.contains_key(&kind.to_lowercase()))?;
            (label(&controller.to_lowercase()), controller.to_string())
        }
        _ => (subject.pod.clone()?, label("container")),
    };
    let key = ProblemKey { kind, namespace: subject.namespace.clone().unwrap_or_default(), object, part };
    let workload = subject.workload.as_ref();
    let home = PodPlacement {
        workload: workload.map(|workload| (workload.kind.clone(), workload.name.clone())),
        node: subject.node.clone(),
    };
    let message = event.evidence.first().map(|evidence| evidence.text.clone()).unwrap_or_default();
    Some(ObjectProblem { key, since: event.started, message, home })
}

/// Adds an idempotency key to an event.
pub fn watcher_event(event: Event) -> NewEvent {
    let key = hex::encode(&Sha256::digest(format!("{}/{}", event.source, event.id))[..20]);
    NewEvent { key, event }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;
    use model::incident::{Alert, AlertChange};
    use std::collections::BTreeSet;

    fn problems() -> Vec<ObjectProblem> {
        let of = |kind: ProblemKind| {
            let is_of_node = kind.is_of_node();
            let (namespace, object) = if is_of_node { ("", "n1") } else { ("shop", "cart-5f-x") };
            let workload = (!is_of_node).then(|| ("Deployment".to_string(), "cart".to_string()));
            let part = if kind.is_of_controller() { "ReplicaSet" } else { "part" };
            ObjectProblem {
                key: ProblemKey {
                    kind,
                    namespace: namespace.into(),
                    object: object.into(),
                    part: part.into(),
                },
                since: Timestamp::from_second(1_800_000_000).unwrap(),
                message: "back-off 10s".into(),
                home: PodPlacement { workload, node: Some("n1".into()) },
            }
        };
        ProblemKind::ALL.map(of).into()
    }

    #[test]
    fn the_next_watcher_gets_the_problems_back_from_their_events() {
        for expected in problems() {
            let event = event("prod", &ProblemChange::Began(expected.clone()), 1);
            assert_eq!(problem(&event), Some(expected));
        }
    }

    #[test]
    fn a_problem_that_began_again_is_active_after_the_watcher_catches_up() {
        let first = problems().remove(0);
        let second = ObjectProblem { since: Timestamp::from_second(1_800_000_060).unwrap(), ..first.clone() };
        let now = Timestamp::from_second(1_800_000_600).unwrap();
        let reported = |change: ProblemChange| event("prod", &change, 1);
        let (alert, _) = Alert::first(&reported(ProblemChange::Began(first.clone())), now);
        let (alert, change) = alert.apply_event(&reported(ProblemChange::Ended(first)), now);
        assert_eq!(change, AlertChange::Over);
        let (_, change) = alert.apply_event(&reported(ProblemChange::Began(second)), now);
        assert_eq!(change, AlertChange::Began);
    }

    #[test]
    fn the_events_about_the_start_and_the_end_of_a_problem_have_the_same_fingerprint() {
        for problem in problems() {
            let began = event("prod", &ProblemChange::Began(problem.clone()), 1);
            let moved = match problem.key.kind.is_of_node() {
                true => problem.clone(),
                false => ObjectProblem {
                    home: PodPlacement { node: Some("n2".into()), ..problem.home.clone() },
                    ..problem.clone()
                },
            };
            let ended = event("prod", &ProblemChange::Ended(moved), 1);
            let again = event("prod", &ProblemChange::Began(problem), 2);
            assert_eq!(began.fingerprint, again.fingerprint);
            assert_ne!(
                watcher_event(began.clone()).key,
                watcher_event(again).key,
                "the next watcher can report it again"
            );
            assert_eq!(began.fingerprint, ended.fingerprint);
            assert_ne!(watcher_event(began).key, watcher_event(ended).key);
        }
        let fingerprint = |problem| event("prod", &ProblemChange::Began(problem), 1).fingerprint.to_string();
        let fingerprints: BTreeSet<String> = problems().into_iter().map(fingerprint).collect();
        assert_eq!(fingerprints.len(), ProblemKind::ALL.len(), "each problem has its own fingerprint");
    }
}
