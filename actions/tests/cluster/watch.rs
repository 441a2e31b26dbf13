//! Tests the watches of a cluster.

use crate::environment::Environment;
use crate::metric::standin::StandIn;
use actions::watcher::{ObjectProblem, ProblemChange, ProblemKey, ProblemKind, Watcher, find_workload};
use cluster::owner::PodPlacement;
use cluster::{Clusters, install_tls};
use ledger::testing;
use model::examples;
use model::examples::test_keys;
use serde_json::json;
use std::time::Instant;

/// Watches must end regularly, because an idle connection does not show that the server is gone.
#[tokio::test]
async fn each_watch_ends_after_a_minute() {
    install_tls();
    let list = json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "1"}, "items": []});
    let server = StandIn::start(move |request| match request.contains("watch=true") {
        true => (200, String::new()),
        false => (200, list.to_string()),
    })
    .await;
    let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
    let cluster = Clusters::new(vec![config]).get("prod").unwrap();
    let mut watcher = Watcher::start(&cluster, Vec::new(), Vec::new(), test_keys()).await.unwrap();
    let watch = loop {
        watcher.next().await;
        if let Some(request) = server.asked().into_iter().find(|request| request.contains("watch=true")) {
            break request;
        }
    };
    assert!(watch.contains("timeoutSeconds=60"), "{watch}");
}

#[tokio::test]
async fn a_watch_that_fails_or_ends_at_once_is_retried_slowly_and_outdates_the_inventory() {
    install_tls();
    let status = json!({"kind": "Status", "reason": "InternalError", "message": "no", "code": 500});
    for answer in [(500, status.to_string()), (200, String::new()), (502, "\n".into())] {
        let list =
            json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "1"}, "items": []});
        let server = StandIn::start(move |request| match request.contains("watch=true") {
            true => answer.clone(),
            false => (200, list.to_string()),
        })
        .await;
        let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
        let cluster = Clusters::new(vec![config]).get("prod").unwrap();
        let mut watcher = Watcher::start(&cluster, Vec::new(), Vec::new(), test_keys()).await.unwrap();
        // The watcher lists pods last. Wait until it has retried their watch.
        let is_of_pods = |request: &String| request.contains("/pods") && request.contains("watch=true");
        let attempts = || server.asked().into_iter().filter(is_of_pods).count();
        while attempts() < 2 {
            watcher.next().await;
        }
        assert!(attempts() < 5, "{} attempts", attempts());
        assert_eq!(watcher.missing(), None);
    }
}

#[tokio::test]
async fn a_watched_cluster_without_rights_is_not_healthy() {
    install_tls();
    let server = StandIn::start(|request| {
        if request.contains("/version") {
            (200, json!({"gitVersion": "v1.36.1"}).to_string())
        } else if request.contains("selfsubjectaccessreviews") {
            (201, json!({"kind": "SelfSubjectAccessReview", "status": {"allowed": false}}).to_string())
        } else {
            let status = json!({"kind": "Status", "reason": "Forbidden", "message": "no", "code": 403});
            (403, status.to_string())
        }
    })
    .await;
    for watch in [false, true] {
        let config = json!({"name": "prod", "server": server.url, "watch": watch});
        let cluster = Clusters::new(vec![serde_json::from_value(config).unwrap()]).get("prod").unwrap();
        let trouble = cluster.health().await.trouble.unwrap_or_default();
        assert_eq!(trouble.contains("not allowed to list pods"), watch, "{trouble}");
    }
}

#[tokio::test]
async fn a_cluster_that_cannot_read_its_storage_does_not_count_as_answering() {
    install_tls();
    for (code, answers) in [(200, true), (403, true), (500, false)] {
        let server = StandIn::start(move |request| match request.contains("/version") {
            true => (200, json!({"gitVersion": "v1.36.1"}).to_string()),
            false if code == 200 => {
                (200, json!({"kind": "NodeList", "metadata": {}, "items": []}).to_string())
            }
            false => (code, json!({"kind": "Status", "message": "no", "code": code}).to_string()),
        })
        .await;
        let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
        assert_eq!(Clusters::new(vec![config]).get("prod").unwrap().answers().await, answers, "{code}");
    }
}

#[tokio::test]
async fn the_workload_of_a_replica_set_is_found_after_a_transient_error() {
    let environment = Environment::shop().await;
    let cluster = &environment.cluster;
    let sets = cluster.list("apps/v1", "ReplicaSet", Some("shop"), None, None, 100).await.unwrap();
    let set = &sets[0]["metadata"];
    let key = ProblemKey {
        kind: ProblemKind::FailedCreate,
        namespace: "shop".into(),
        object: set["name"].as_str().unwrap().into(),
        part: "ReplicaSet".into(),
    };
    let home = PodPlacement { workload: None, node: None };
    let mut problem = ObjectProblem { key, since: examples::NOW, message: String::new(), home };
    // After the deadline `give_up`, `find_workload` retries only if the whole cluster is down.
    for (errors, patience) in [(1, testing::PATIENCE), (2, std::time::Duration::ZERO)] {
        environment.practice.faults().fail_next(errors, 500);
        find_workload(cluster, &mut problem, Instant::now() + patience).await;
        let found = problem.home.workload.take().unwrap().1;
        assert_eq!(found, set["ownerReferences"][0]["name"].as_str().unwrap());
    }
}

#[tokio::test]
async fn errors_hide_the_token_of_a_cluster_and_the_address_of_a_webhook() {
    const SECRET: &str = "sw0rdfish-0123";
    install_tls();
    let server = StandIn::start(|_| (502, format!("upstream rejected {}", SECRET.replace('-', "%2D")))).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, SECRET).unwrap();
    let config = json!({"name": "prod", "server": server.url, "token_file": file.path()});
    let cluster = Clusters::new(vec![serde_json::from_value(config).unwrap()]).get("prod").unwrap();
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    let content = json!({"current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": server.url}}],
        "users": [{"name": "a", "user": {"username": "ann", "password": SECRET}}]});
    std::fs::write(&kubeconfig, content.to_string()).unwrap();
    let config = json!({"name": "prod", "kubeconfig": kubeconfig.path()});
    let with_password = Clusters::new(vec![serde_json::from_value(config).unwrap()]).get("prod").unwrap();
    let post = |path: &str| reqwest::Client::new().post(format!("{}/{path}", server.url));
    for error in [
        cluster.probe().await.unwrap_err().to_string(),
        with_password.probe().await.unwrap_err().to_string(),
        connect::webhook::send(post(SECRET), "").await.unwrap_err(),
        connect::webhook::send(post("page"), SECRET).await.unwrap_err(),
        connect::webhook::send(post("page").bearer_auth(SECRET), "").await.unwrap_err(),
    ] {
        assert!(error.contains("upstream rejected (hidden)"), "{error}");
    }
}

#[tokio::test]
async fn the_inventory_has_rollouts_with_their_pods_and_does_not_miss_them_elsewhere() {
    for has_rollouts in [false, true] {
        let environment = Environment::empty().await;
        if has_rollouts {
            let definitions = simulator::definitions(simulator::Product::ArgoRollouts);
            definitions.into_iter().for_each(|one| drop(environment.practice.apply(one)));
            environment.practice.settled().await;
            let mut rollout = crate::runner::environment::deployment("web", 1, "shop/app:1");
            (rollout["apiVersion"], rollout["kind"]) = ("argoproj.io/v1alpha1".into(), "Rollout".into());
            rollout["metadata"]["namespace"] = "default".into();
            environment.practice.apply(rollout);
            environment.practice.settled().await;
        }
        let mut watcher =
            Watcher::start(&environment.cluster, Vec::new(), Vec::new(), test_keys()).await.unwrap();
        let mut seen = Vec::new();
        while watcher.missing().is_none() {
            seen.extend(watcher.next().await.inventory.seen.into_iter().map(|one| one.object));
        }
        assert_eq!(watcher.missing(), Some(Vec::new()));
        assert_eq!(
            seen.iter().any(|one| one.kind == "Rollout" && one.details.ready == Some(1)),
            has_rollouts
        );
        assert_eq!(seen.iter().any(|one| one.owner.as_deref() == Some("Rollout/web")), has_rollouts);
    }
}

/// Returns the pods that a new watcher reports as `Unschedulable`. Each pod is a name, and
/// the minutes for which it has waited. Each event is a pod, a reason and a message.
async fn unschedulable(pods: &[(&str, i64)], events: &[(&str, &str, &str)]) -> Vec<String> {
    install_tls();
    let ago = |minutes| jiff::Timestamp::now() - jiff::SignedDuration::from_mins(minutes);
    // No autoscaler can excuse the last pod, so its report ends the test.
    let pods = pods.iter().chain(&[("last", 60)]).map(|(name, minutes)| {
        let waits = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "lastTransitionTime": ago(*minutes)});
        json!({"metadata": {"name": name, "namespace": "shop"}, "spec": {"containers": []},
            "status": {"phase": "Pending", "conditions": [waits]}})
    });
    let events = events.iter().enumerate().map(|(number, (pod, reason, message))| {
        json!({"metadata": {"name": number.to_string(), "namespace": "shop"}, "type": "Normal", "lastTimestamp": ago(1),
            "reason": reason, "message": message, "involvedObject": {"kind": "Pod", "namespace": "shop", "name": pod}})
    });
    let list = |items: Vec<_>| {
        json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": "1"}, "items": items})
            .to_string()
    };
    let (pods, events, none) = (list(pods.collect()), list(events.collect()), list(Vec::new()));
    let server = StandIn::start(move |request| match request {
        _ if request.contains("watch=true") => (200, String::new()),
        _ if request.contains("/pods?") => (200, pods.clone()),
        _ if request.contains("/events?") => (200, events.clone()),
        _ => (200, none.clone()),
    })
    .await;
    let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
    let cluster = Clusters::new(vec![config]).get("prod").unwrap();
    let mut watcher = Watcher::start(&cluster, Vec::new(), Vec::new(), test_keys()).await.unwrap();
    let mut reported = Vec::new();
    loop {
        for change in watcher.next().await.problems {
            match change {
                ProblemChange::Began(problem) if problem.key.object == "last" => return reported,
                ProblemChange::Began(problem) => reported.push(problem.key.object),
                ProblemChange::Ended(_) => {}
            }
        }
    }
}

#[tokio::test]
async fn a_pod_is_not_unschedulable_while_an_autoscaler_adds_nodes_for_it() {
    let pods = [("first", 2), ("sibling", 1), ("huge", 2), ("forgotten", 11)];
    for events in [
        [("first", "TriggeredScaleUp", ""), ("huge", "NotTriggerScaleUp", "")],
        [
            ("first", "Nominated", ""),
            ("huge", "FailedScheduling", "Failed to schedule pod, no instance type"),
        ],
    ] {
        let events = [&events[..], &[("sibling", "FailedScheduling", "0/3 nodes are available")]].concat();
        assert_eq!(unschedulable(&pods, &events).await, ["huge", "forgotten"], "{events:?}");
    }
}

#[tokio::test]
async fn a_placeholder_of_petrel_is_never_unschedulable() {
    assert_eq!(unschedulable(&[("petrel-spare-general-x2k4p", 20), ("web", 1)], &[]).await, ["web"]);
}
