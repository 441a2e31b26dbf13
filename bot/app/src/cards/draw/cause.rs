//! The sentence about the likely cause of an incident.

use super::{count, length, time};
use jiff::Timestamp;
use model::incident::{Cause, Group, NodeTrouble, ServiceSign};

/// The clocks of Prometheus and of the API server can differ by this many seconds.
const CLOCK_SKEW_S: i64 = 10;

/// Describes the cause of a symptom that Petrel no longer finds.
pub fn past_cause(source: &Group, last_seen: Timestamp) -> String {
    format!("Likely cause: a problem of {}, last seen at {}.", source.place(), time(last_seen))
}

/// Describes the cause of a problem of `own` that `began`, with its evidence.
pub fn cause(cause: &Cause, own: &Group, began: Timestamp) -> String {
    let when = |at: &Timestamp| match began.duration_since(*at).as_secs() {
        seconds if seconds < -CLOCK_SKEW_S => "after the first alert".to_string(),
        ..=0 => "just before the alert".to_string(),
        seconds => format!("{} before the alert", length(seconds)),
    };
    let words = match cause {
        Cause::Release { at, revision, image } => {
            let image = image.as_ref().map(|image| format!(" with the image {image}")).unwrap_or_default();
            format!("the release of revision {revision}{image}, {}", when(at))
        }
        Cause::Configuration { at, config_map } => {
            format!("a change of ConfigMap {config_map}, {}", when(at))
        }
        Cause::Node { node, trouble } => match trouble {
            NodeTrouble::NotReady => format!("node {node} is not ready"),
            NodeTrouble::Pressure => format!("node {node} is short of memory, disk space or process ids"),
            NodeTrouble::Drained => format!("node {node} is being drained"),
        },
        Cause::MemoryLimit { container, limit } => {
            format!("container {container} was killed at its memory limit of {limit}")
        }
        Cause::CpuLimit { container, limit } => {
            format!(
                "container {container} is throttled more than a quarter of the time at its CPU limit of {limit}"
            )
        }
        Cause::ReplicaLimit { autoscaler, max } => {
            format!("HPA {autoscaler} is at its maximum of {}", count(*max, "replica"))
        }
        Cause::Quota { quota, resource } => {
            format!(
                "Kubernetes refuses new pods, because they would exceed the limit for {resource} in ResourceQuota {quota}"
            )
        }
        Cause::NoRoom { pods } => format!("no node has room for {}", count(*pods, "pending pod")),
        Cause::Missing { object } => {
            format!("the pods need {} {}, which does not exist", object.kind, object.name)
        }
        Cause::Load { times } => format!("the workload gets {times:.1} times as many requests as usual"),
        Cause::Service { namespace, workload, sign } => {
            let place =
                if own.namespace() == Some(namespace) { String::new() } else { format!(" in {namespace}") };
            let sign = match sign {
                ServiceSign::Unready { ready, wanted } => {
                    format!("has {ready} of {} ready", count(*wanted, "pod"))
                }
                ServiceSign::Errors { share } => format!("fails {:.1} % of its requests", 100.0 * share),
                ServiceSign::Slow { times } => format!("takes {times:.1} times as long to answer as before"),
            };
            format!("this workload depends on {} {}{place}, which {sign}", workload.kind, workload.name)
        }
    };
    format!("Likely cause: {words}.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples::{NOW, at};

    #[test]
    fn a_full_quota_names_its_limit() {
        let full = Cause::Quota { quota: "team".into(), resource: "pods".into() };
        let sentence = cause(&full, &Group::Node { cluster: None, node: "n1".into() }, NOW);
        assert!(
            sentence.ends_with("they would exceed the limit for pods in ResourceQuota team."),
            "{sentence}"
        );
    }

    #[test]
    fn a_release_that_fails_at_once_has_come_before_its_alert() {
        let own = Group::Node { cluster: None, node: "n1".into() };
        let sentence =
            |second| cause(&Cause::Release { at: at(second), revision: 2, image: None }, &own, NOW);
        assert_eq!(sentence(0), "Likely cause: the release of revision 2, just before the alert.");
        assert_eq!(sentence(1), sentence(0));
        assert!(sentence(60).ends_with("after the first alert."));
    }
}
