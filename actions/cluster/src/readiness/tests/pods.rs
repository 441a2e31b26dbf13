//! Conditions that depend on the pods of a workload, and on their nodes.

use super::*;

const BEFORE_CHANGE: &str = "2026-12-24T11:49:00Z";
const AFTER_CHANGE: &str = "2026-12-24T11:51:00Z";

fn blocking(facts: &Facts, waited_s: u64) -> Vec<String> {
    let change = ChangeContext { elapsed: Duration::from_secs(waited_s), ..change() };
    blocking_pods(facts, &change).unwrap().into_iter().map(|pod| pod.name).collect()
}

fn blocked_set(set: &Value, pods: &[Value], waited_s: u64) -> Vec<String> {
    let mut set = set.clone();
    if set["spec"]["podManagementPolicy"].is_null() {
        set["spec"]["podManagementPolicy"] = "OrderedReady".into();
    }
    blocking(&facts("StatefulSet", set, pods), waited_s)
}

#[test]
fn only_a_pod_of_an_earlier_revision_that_cannot_start_blocks_a_stateful_set() {
    let set = json!({"spec": {"replicas": 3}, "status": {"updateRevision": "new"}});
    let mut broken = pod("db-2", "broken", false);
    let blocking = |set: &Value, last: &Value, waited_s: u64| {
        let pods = [last.clone(), pod("db-0", "old", true), pod("db-1", "old", true)];
        blocked_set(set, &pods, waited_s)
    };
    assert!(blocking(&set, &broken, 5).is_empty(), "it may be starting");
    assert_eq!(blocking(&set, &broken, 60), ["db-2"]);
    broken["status"]["conditions"][1]["lastTransitionTime"] = "2026-12-24T11:59:50Z".into();
    assert!(blocking(&set, &broken, 600).is_empty(), "it was ready a moment ago");
    broken["status"]["conditions"][1]["lastTransitionTime"] = "2026-12-24T11:59:00Z".into();
    assert_eq!(blocking(&set, &broken, 600), ["db-2"]);
    broken["status"]["containerStatuses"] = json!([{"state": {"waiting": {"reason": "ImagePullBackOff"}}}]);
    assert_eq!(blocking(&set, &broken, 5), ["db-2"]);
    let mut going = broken.clone();
    going["metadata"]["deletionTimestamp"] = "2026-12-24T12:00:00Z".into();
    assert!(blocking(&set, &going, 60).is_empty());
    assert!(blocking(&set, &pod("db-2", "new", false), 60).is_empty(), "it would not get another template");
    for (field, value) in [
        ("updateStrategy", json!({"type": "OnDelete"})),
        ("updateStrategy", json!({"rollingUpdate": {"partition": 3}})),
        ("ordinals", json!({"start": 3})),
    ] {
        let mut other = set.clone();
        other["spec"][field] = value;
        assert!(blocking(&other, &broken, 60).is_empty(), "{other}");
    }
}

#[test]
fn a_pod_that_cannot_start_blocks_a_stateful_set_also_if_later_pods_are_missing() {
    let set = json!({"spec": {"replicas": 3}, "status": {"updateRevision": "new"}});
    let blocking = |name: &str| {
        let pods = [pod(name, "broken", false)];
        blocked_set(&set, &pods, 60)
    };
    assert_eq!(blocking("db-0"), ["db-0"]);
    assert!(blocking("db-1").is_empty(), "the controller creates db-0 first");
}

#[test]
fn pods_that_would_return_with_their_old_revision_are_deleted_from_the_last_one() {
    let blocking = |strategy: Value, pods: &[Value]| {
        let status = json!({"currentRevision": "old", "updateRevision": "new"});
        let set = json!({"spec": {"replicas": 3, "updateStrategy": strategy}, "status": status});
        blocked_set(&set, pods, 600)
    };
    let (plain, both) =
        (json!({"type": "RollingUpdate"}), [crashing("db-0", "old"), crashing("db-1", "old")]);
    assert_eq!(blocking(json!({"rollingUpdate": {"partition": 0}}), &both), ["db-0"]);
    assert_eq!(blocking(plain.clone(), &both), ["db-1"]);
    assert_eq!(blocking(plain.clone(), &both[..1]), ["db-0"]);
    let mut hanging = [pod("db-0", "old", false), pod("db-1", "old", false)];
    hanging[1]["status"]["phase"] = json!("Pending");
    assert_eq!(blocking(plain.clone(), &hanging), ["db-1"]);
    let mixed = [crashing("db-0", "old"), pod("db-1", "old", false), crashing("db-2", "old")];
    assert!(blocking(plain, &mixed).is_empty(), "db-2 would not return");
}

#[test]
fn the_last_outdated_pod_blocks_a_parallel_stateful_set_if_it_crashes() {
    let spec = json!({"replicas": 3, "podManagementPolicy": "Parallel"});
    let set = json!({"spec": spec, "status": {"updateRevision": "new"}});
    let blocking = |middle: Value, mut last: Value| {
        last["status"]["phase"] = json!("Running");
        let pods = [crashing("db-0", "old"), middle, last];
        blocked_set(&set, &pods, 0)
    };
    assert_eq!(blocking(crashing("db-1", "old"), pod("db-2", "new", false)), ["db-1"]);
    assert!(blocking(pod("db-1", "old", false), pod("db-2", "new", false)).is_empty());
    assert!(blocking(crashing("db-1", "old"), crashing("db-2", "new")).is_empty());
    let mut ended = pod("db-2", "new", false);
    ended["status"]["containerStatuses"] = json!([{"state": {"terminated": {"exitCode": 1}}}]);
    assert!(blocking(crashing("db-1", "old"), ended).is_empty());
}

#[test]
fn pods_below_the_partition_do_not_complete_a_rollback() {
    let spec = json!({"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}});
    let set =
        json!({"spec": spec, "status": {"updateRevision": "a", "readyReplicas": 3, "updatedReplicas": 2}});
    let check = |last: Value| {
        facts("StatefulSet", set.clone(), &[pod("db-0", "a", true), pod("db-1", "a", true), last]).rollout()
    };
    assert_eq!(check(pod("db-2", "b", true)), waiting("0 of 1 pods updated (partition 2)"));
    assert_eq!(check(pod("db-2", "a", false)), waiting("0 of 1 pods updated (partition 2)"));
    assert_eq!(check(pod("db-2", "a", true)), current());
}

#[test]
fn a_stateful_set_is_rolled_out_without_a_node_that_was_down_before_the_change() {
    let set = json!({"spec": {"replicas": 3}, "status": {"updateRevision": "new", "readyReplicas": 2}});
    for (revisions, node, since, expected) in [
        (["new", "new"], "db-0", BEFORE_CHANGE, current()),
        (["new", "new"], "db-0", AFTER_CHANGE, waiting("2 of 3 pods ready")),
        (["new", "new"], "other", BEFORE_CHANGE, waiting("2 of 3 pods ready")),
        (["old", "new"], "db-0", BEFORE_CHANGE, waiting("2 of 3 pods ready")),
        (["old", "old"], "db-0", BEFORE_CHANGE, waiting("2 of 3 pods ready")),
    ] {
        let pods =
            [pod("db-0", "old", false), pod("db-1", revisions[0], true), pod("db-2", revisions[1], true)];
        let facts = facts("StatefulSet", set.clone(), &pods).with_node_down(node, since);
        assert_eq!(facts.rollout(), expected, "{revisions:?}, {node} since {since}");
        assert_eq!(said(rollout::healthy(&facts, &change()).unwrap()), expected);
    }
}

fn daemon_set(status: &Value, max_unavailable: Value, pods: &[Value], down_since: &str) -> Facts {
    let strategy = json!({"rollingUpdate": {"maxUnavailable": max_unavailable}});
    let revision = |number: u32, hash: &str| {
        let metadata =
            json!({"labels": {"controller-revision-hash": hash}, "ownerReferences": [{"uid": "w"}]});
        json!({"metadata": metadata, "revision": number})
    };
    facts("DaemonSet", json!({"spec": {"updateStrategy": strategy}, "status": status}), pods)
        .with_node_down("c", down_since)
        .with_revisions(&[revision(2, "new"), revision(1, "old")])
}

/// The numbers in the status are from a real cluster (Kubernetes 1.34).
#[test]
fn a_daemon_set_is_rolled_out_without_the_nodes_that_are_down() {
    let (a, b, lost) = (pod("a", "old", true), pod("b", "old", true), pod("c", "old", false));
    // In the second status, the pods tolerate the taint of the node that is down.
    for status in [
        json!({"desiredNumberScheduled": 2, "numberMisscheduled": 1}),
        json!({"desiredNumberScheduled": 3, "numberMisscheduled": 0}),
    ] {
        let look = |max_unavailable: Value, pods: &[Value]| {
            let facts = daemon_set(&status, max_unavailable, pods, BEFORE_CHANGE);
            (facts.rollout() == current(), blocking(&facts, 0))
        };
        let pods = [a.clone(), b.clone(), lost.clone()];
        assert_eq!(look(json!(1), &pods), (false, vec!["a".into()]));
        assert_eq!(look(json!(2), &pods), (false, vec![]), "the controller continues");
        assert_eq!(look(json!("10%"), &pods).1, ["a"]);
        let pods = [pod("a", "new", false), b.clone(), lost.clone()];
        assert_eq!(look(json!(1), &pods), (false, vec![]), "one at a time");
        assert_eq!(look(json!(1), &pods[1..]), (false, vec![]), "it is not created yet");
        let pods = [pod("a", "new", true), pod("b", "new", true), lost.clone()];
        assert_eq!(look(json!(1), &pods), (true, vec![]));
    }
}

#[test]
fn only_nodes_that_were_down_before_the_change_are_skipped() {
    let complete = json!({"desiredNumberScheduled": 1, "numberMisscheduled": 1, "updatedNumberScheduled": 1, "numberAvailable": 1});
    for status in [complete, json!({"desiredNumberScheduled": 2})] {
        let pods = [pod("a", "new", true), pod("c", "new", false)];
        let check = |since| daemon_set(&status, json!(1), &pods, since).rollout();
        assert_eq!(check(BEFORE_CHANGE), current());
        assert_eq!(check(AFTER_CHANGE), waiting("node c went down after the change"));
    }
}

#[test]
fn a_stateful_set_needs_exactly_the_pods_with_its_ordinals() {
    let (ready, unready) = (|name| pod(name, "a", true), |name| pod(name, "a", false));
    let lacks_pod = InProgress(Unready::PodsReady { ready: 0, wanted: 1 });
    for (what, start, counted, pods, expected) in [
        ("complete", 0, 1, vec![ready("db-0")], Current),
        ("a surplus pod", 0, 2, vec![ready("db-0"), ready("db-1")], InProgress(Unready::SurplusPods(1))),
        ("an ended surplus pod", 0, 2, vec![ready("db-0")], InProgress(Unready::SurplusPods(1))),
        ("an unready member", 0, 2, vec![unready("db-0"), ready("db-1")], lacks_pod.clone()),
        ("a surplus pod for a missing one", 0, 1, vec![ready("db-1")], lacks_pod.clone()),
        ("other ordinals", 3, 1, vec![ready("db-0")], lacks_pod.clone()),
        ("no pod", 0, 0, vec![], lacks_pod.clone()),
    ] {
        let status = json!({"replicas": counted, "readyReplicas": counted});
        let set = json!({"spec": {"replicas": 1, "ordinals": {"start": start}}, "status": status});
        let facts = facts("StatefulSet", set, &pods);
        let object = || facts.reference.clone();
        for condition in [
            Condition::NoSurplusPods { object: object() },
            Condition::Replicas { object: object(), count: 1 },
        ] {
            assert_eq!(
                Readiness::of(&condition, &facts, &change()).unwrap(),
                expected,
                "{what}: {condition:?}"
            );
        }
    }
}

/// Checks a condition after a deletion, before which the pod `stuck` was not ready.
fn after_deletion(facts: &Facts, condition: impl Fn(ObjectRef) -> Condition) -> String {
    let change = ChangeContext { unready_pods: &["stuck".into()], ..change() };
    said(Readiness::of(&condition(facts.reference.clone()), facts, &change).unwrap())
}

#[test]
fn only_a_ready_pod_replaces_a_deleted_one() {
    for (last, expected) in [
        (terminating(pod("old", "a", true)), waiting("1 of 2 pods ready")),
        (pod("new", "a", false), waiting("1 of 2 pods ready")),
        (pod("new", "a", true), current()),
    ] {
        let pods = [pod("a", "a", true), pod("stuck", "a", false), last];
        let set = facts("StatefulSet", json!({"spec": {"replicas": 3}}), &pods);
        let daemons = facts("DaemonSet", json!({"status": {"desiredNumberScheduled": 3}}), &pods);
        assert_eq!(after_deletion(&set, |owner| Condition::OwnsPods { owner, count: 3 }), expected);
        assert_eq!(after_deletion(&set, |object| Condition::PodReplaced { object }), expected);
        assert_eq!(after_deletion(&daemons, |object| Condition::PodReplaced { object }), expected);
    }
}

#[test]
fn the_surge_pod_of_a_stuck_rollout_is_no_replacement() {
    let set = |owner: &str, replicas: u32| json!({"metadata": {"ownerReferences": [{"uid": owner}]}, "spec": {"replicas": replicas}});
    let pods = [pod("a", "a", true), pod("stuck", "a", false)];
    let facts = facts("Deployment", json!({"spec": {"replicas": 2}}), &pods).with_revisions(&[
        set("w", 2),
        set("w", 1),
        set("other", 5),
    ]);
    assert_eq!(
        after_deletion(&facts, |object| Condition::PodReplaced { object }),
        waiting("1 of 2 pods ready")
    );
}

#[test]
fn a_workload_is_unhealthy_while_a_pod_that_stays_is_in_trouble() {
    let deployment = json!({"status": {"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1}});
    let health = |pod: Value| rollout::healthy(&facts("Deployment", deployment.clone(), &[pod]), &change());
    assert_eq!(health(crashing("p", "a")), Ok(Failed(Unready::PodInTrouble("p".into()))));
    assert_eq!(health(terminating(crashing("p", "a"))), Ok(Current));
}

#[test]
fn a_blue_green_rollout_counts_only_its_active_pods_in_its_status() {
    let of = |hash: &str, name: &str, is_ready| {
        let mut pod = pod(name, hash, is_ready);
        pod["metadata"]["labels"] = json!({"rollouts-pod-template-hash": hash});
        pod
    };
    let pause = json!([{"reason": "BlueGreenPause"}]);
    for (stable, pauses, is_ready, expected) in [
        ("old", &pause, true, current()),
        ("old", &pause, false, waiting("0 of 1 pods ready")),
        ("old", &Value::Null, true, waiting(&Unready::NotPromoted.to_string())),
        // The old pods stay for a while after the promotion.
        ("new", &Value::Null, true, current()),
    ] {
        let status = json!({"replicas": 2, "updatedReplicas": 1, "availableReplicas": 1,
            "stableRS": stable, "currentPodHash": "new", "pauseConditions": pauses});
        let rollout = json!({"spec": {"replicas": 1, "strategy": {"blueGreen": {}}}, "status": status});
        let mut facts = Facts::about(ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some("shop"), "db"));
        facts.set_object(Ok(Some(rollout)));
        facts.pods =
            Some(Ok([of("old", "a", true), of("new", "b", is_ready)].iter().map(Pod::from).collect()));
        assert_eq!(facts.rollout(), expected, "{stable}, {pauses}, {is_ready}");
    }
}
