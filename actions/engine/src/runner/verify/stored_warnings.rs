//! Reads the warnings about a workload from the events that Petrel stores. Many slow rollouts would
//! otherwise list all events of their namespaces again and again, and slow each other down.

use cluster::evidence::newest_reasons;
use jiff::Timestamp;
use ledger::Ledger;
use model::{ClusterEvent, EventSearch, ObjectRef, kinds};

const MAX_EVENTS: u32 = 30;

/// Like [`cluster::evidence::warnings`]. Returns `None` if the stored events are not current.
pub async fn stored_warnings(
    ledger: &Ledger,
    cluster: &str,
    about: &ObjectRef,
    since: Timestamp,
) -> Option<Vec<String>> {
    let inventory = ledger.inventory();
    if !inventory.is_current(cluster, &["events"], ledger.now()).await.ok()? {
        return None;
    }
    let search = EventSearch {
        namespace: about.namespace.clone(),
        object: Some((about.kind.clone(), about.name.clone())),
        important: true,
        ..EventSearch::of(cluster, since, MAX_EVENTS)
    };
    let events = inventory.cluster_events(&search).await.ok()?;
    Some(of_workload(events, &about.kind))
}

/// The search also finds other objects with the workload's name, such as its Service.
fn of_workload(mut events: Vec<ClusterEvent>, kind: &str) -> Vec<String> {
    events.retain(|event| {
        event.warning && (event.kind == kind || kinds![ReplicaSet, Pod].contains(&event.kind))
    });
    newest_reasons(&events)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_warnings_about_the_workload_and_its_pods_count() {
        let event = |(kind, reason, message, warning): (&str, &str, &str, bool)| ClusterEvent {
            cluster: "prod".into(),
            namespace: "shop".into(),
            kind: kind.into(),
            name: "web".into(),
            reason: reason.into(),
            message: message.into(),
            warning,
            times: 1,
            first: Timestamp::UNIX_EPOCH,
            last: Timestamp::UNIX_EPOCH,
        };
        let newest_first = [
            ("Pod", "BackOff", "new", true),
            ("Pod", "BackOff", "old", true),
            ("Service", "SyncLoadBalancerFailed", "no address", true),
            ("Pod", "Preempted", "by another pod", false),
            ("ReplicaSet", "FailedCreate", "quota", true),
        ];
        assert_eq!(
            of_workload(newest_first.map(event).into(), "Deployment"),
            ["FailedCreate: quota", "BackOff: new"]
        );
    }
}
