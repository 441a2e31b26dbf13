//! Tests the runbooks for Cruise Control with a simulated Cruise Control 2.5.
//! A POST request starts a task, and a header of the answer contains its id.

use super::{Answer, Copies, Environment, practice_with, serve};
use axum::http::{HeaderMap, Method, StatusCode};
use ledger::testing;
use model::{RequestState, RunChoice};
use serde_json::{Value, json};
use simulator::Practice;
use std::sync::{Arc, Mutex};

const TASK: &str = "3fcc8f7c-1c0a-4bd4-9a4b-ff2f3f1c8d2e";

#[derive(Default)]
struct CruiseControl {
    /// The states of the task that `user_tasks` reports, one per request. The last one is repeated.
    states: Vec<&'static str>,
    looks: usize,
    /// How often Petrel has made Cruise Control read the state of Kafka again.
    refreshes: usize,
    started: Vec<String>,
    is_stopped: bool,
    copies: Copies,
    /// Whether brokers are stuck, so that they never receive their missing data.
    is_stuck: bool,
    /// Whether a topic has the replication factor 1.
    has_single_copy: bool,
    /// Whether a broker lacks copies, which the cache shows only after a refresh.
    has_outdated_cache: bool,
    /// Whether the next refresh is not ready in time for its answer.
    is_slow: bool,
    /// The number of replicas on broker 2.
    on_last_broker: u32,
}

impl CruiseControl {
    fn answer(&mut self, practice: &Practice, method: &Method, address: &str) -> Answer {
        let ok = |body: Value| (StatusCode::OK, HeaderMap::new(), body);
        let path = address.strip_prefix("/kafkacruisecontrol/").unwrap_or_default();
        match (method.as_str(), path) {
            ("GET", "state?substates=executor&json=true") => {
                let is_idle = self.started.is_empty() || self.is_stopped;
                let state = if is_idle {
                    "NO_TASK_IN_PROGRESS"
                } else {
                    "INTER_BROKER_REPLICA_MOVEMENT_TASK_IN_PROGRESS"
                };
                let moved = json!({"state": state, "finishedDataMovement": 300, "totalDataToMove": 1200});
                ok(json!({"ExecutorState": moved, "version": 1}))
            }
            ("GET", "state?substates=monitor&json=true") => {
                if std::mem::take(&mut self.is_slow) {
                    return (StatusCode::ACCEPTED, HeaderMap::new(), json!({"progress": [], "version": 1}));
                }
                self.refreshes += 1;
                ok(json!({"MonitorState": {"state": "RUNNING"}, "version": 1}))
            }
            ("GET", "kafka_cluster_state?json=true") => {
                let partition =
                    json!({"topic": "orders", "partition": 0, "in-sync": [0, 1], "out-of-sync": [2]});
                let is_complete = self.copies.look(practice, "kafka", !self.is_stuck)
                    && !(self.has_outdated_cache && self.refreshes > 0);
                let lacking = if is_complete { json!([]) } else { json!([partition]) };
                let brokers = json!({"ReplicaCountByBrokerId": {"0": 9, "1": 9, "2": self.on_last_broker}});
                let partitions = json!({"offline": [], "urp": lacking});
                ok(json!({"KafkaBrokerState": brokers, "KafkaPartitionState": partitions, "version": 1}))
            }
            ("GET", "kafka_cluster_state?verbose=true&json=true") => {
                let replicas = if self.has_single_copy { json!([1]) } else { json!([1, 2]) };
                let other = json!([
                    {"topic": "orders", "partition": 0, "replicas": [0, 1, 2], "in-sync": [0, 1, 2]},
                    {"topic": "visits", "partition": 0, "replicas": replicas, "in-sync": replicas},
                ]);
                ok(json!({"KafkaPartitionState": {"offline": [], "urp": [], "other": other}, "version": 1}))
            }
            ("POST", "stop_proposal_execution?json=true") => {
                self.is_stopped = true;
                ok(json!({"message": "Proposal execution stopped.", "version": 1}))
            }
            // Without `dryrun=false`, Cruise Control does not move any data.
            ("POST", path) if path.contains("dryrun=false") => {
                self.started.push(path.into());
                let headers =
                    [("User-Task-ID".parse().unwrap(), TASK.parse().unwrap())].into_iter().collect();
                let progress = json!([{"operation": "Rebalance", "operationProgress": []}]);
                (StatusCode::ACCEPTED, headers, json!({"progress": progress, "version": 1}))
            }
            ("GET", path) if path == format!("user_tasks?user_task_ids={TASK}&json=true") => {
                let state = self.states.get(self.looks).or(self.states.last());
                self.looks += 1;
                let tasks: Vec<Value> =
                    state.map(|state| json!({"UserTaskId": TASK, "Status": state})).into_iter().collect();
                ok(json!({"userTasks": tasks, "version": 1}))
            }
            _ => (StatusCode::NOT_FOUND, HeaderMap::new(), json!({"errorMessage": "Unrecognized endpoint"})),
        }
    }
}

async fn environment(name: &str, states: &[&'static str]) -> (Environment, Arc<Mutex<CruiseControl>>) {
    with_roles(name, states, "broker").await
}

async fn with_roles(
    name: &str,
    states: &[&'static str],
    roles: &str,
) -> (Environment, Arc<Mutex<CruiseControl>>) {
    let variables = json!([{"name": "KAFKA_PROCESS_ROLES", "value": roles}]);
    let practice = practice_with("kafka", json!({"name": "app", "image": "x:1", "env": variables})).await;
    let shared = Arc::new(Mutex::new(CruiseControl { states: states.to_vec(), ..CruiseControl::default() }));
    let (own, cluster) = (shared.clone(), practice.clone());
    let answer = move |method: Method, address: &str, _| {
        own.lock().expect("no panic").answer(&cluster, &method, address)
    };
    let url = serve(answer).await;
    (Environment::new(name, practice, ("cruise-control", &url)).await, shared)
}

#[tokio::test]
async fn brokers_are_added_when_cruise_control_has_moved_the_data() {
    let (env, cruise_control) = environment("cc_add", &["Active", "InExecution", "Completed"]).await;
    env.succeeds("cruise-control-add-brokers sts/kafka --brokers 3,4").await;
    let started = cruise_control.lock().unwrap().started.clone();
    assert_eq!(started, ["add_broker?brokerid=3%2C4&dryrun=false&json=true"]);
    assert_eq!(env.get("StatefulSet", "kafka")["status"]["readyReplicas"], 5);
    for line in ["cruise-control-rebalance sts/kafka", "cruise-control-add-brokers sts/kafka --brokers 5"] {
        let busy = env.ask(line).await.unwrap_err();
        assert!(busy.contains("already moving data"), "{line}: {busy}");
    }
}

#[tokio::test]
async fn a_rebalance_moves_data_and_not_only_proposes_it() {
    let (env, cruise_control) = environment("cc_rebalance", &["Active", "InExecution", "Completed"]).await;
    env.succeeds("cruise-control-rebalance sts/kafka").await;
    assert_eq!(cruise_control.lock().unwrap().started, ["rebalance?dryrun=false&json=true"]);
    env.assert_decoy_is_refused("StatefulSet", "kafka", "cruise-control-rebalance sts/kafka").await;
}

#[tokio::test]
async fn a_broker_is_removed_only_when_it_is_empty() {
    let (env, cruise_control) = environment("cc_remove", &["Completed"]).await;
    cruise_control.lock().unwrap().on_last_broker = 1;
    let replicas = || env.get("StatefulSet", "kafka")["spec"]["replicas"].clone();
    let id = env.ask("cruise-control-remove-broker sts/kafka").await.unwrap();
    let waits = |run: &model::Run| run.waits_for.as_ref().is_some_and(|what| what.contains("ReplicaCount"));
    env.until(id, |view| view.run.as_ref().is_some_and(waits)).await;
    assert_eq!(replicas(), 3);
    cruise_control.lock().unwrap().on_last_broker = 0;
    assert_eq!((env.end(id).await.0, replicas()), (RequestState::Succeeded, json!(2)));
}

#[tokio::test]
async fn no_broker_is_removed_if_somebody_scales_while_the_data_moves() {
    let (env, cruise_control) = environment("cc_scaled", &["Completed"]).await;
    cruise_control.lock().unwrap().on_last_broker = 1;
    let id = env.ask("cruise-control-remove-broker sts/kafka").await.unwrap();
    env.until(id, |view| view.steps.len() > 1).await;
    let mut brokers = env.get("StatefulSet", "kafka");
    brokers["spec"]["replicas"] = 5.into();
    env.practice.apply(brokers);
    cruise_control.lock().unwrap().on_last_broker = 0;
    env.until(id, |view| view.run.as_ref().is_some_and(|run| run.question.is_some())).await;
    assert_eq!(env.get("StatefulSet", "kafka")["spec"]["replicas"], 5);
}

#[tokio::test]
async fn a_task_that_fails_or_disappears_fails_the_step() {
    for (name, states) in [("cc_error", &["Active", "CompletedWithError"][..]), ("cc_restart", &[])] {
        let (env, _) = environment(name, states).await;
        let id = env.ask("cruise-control-remove-broker sts/kafka").await.unwrap();
        let view = env.until(id, |view| view.run.as_ref().is_some_and(|run| run.question.is_some())).await;
        let progress = view.run.unwrap().progress.unwrap();
        assert!(progress.starts_with("step 3 failed"), "{progress}");
    }
}

#[tokio::test]
async fn the_data_stops_moving_when_somebody_stops_the_run() {
    let (env, cruise_control) = environment("cc_stop", &["InExecution"]).await;
    let id = env.ask("cruise-control-rebalance sts/kafka").await.unwrap();
    let view = env.until(id, |view| view.run.as_ref().is_some_and(|run| run.waits_for.is_some())).await;
    let progress = view.run.unwrap().progress.unwrap();
    assert!(progress.ends_with("; 300 of 1200 done"), "{progress}");
    env.ledger
        .requests()
        .cancel(id, &"console:ann".parse().unwrap(), None, None, jiff::Timestamp::now())
        .await
        .unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!((state, cruise_control.lock().unwrap().is_stopped), (RequestState::Cancelled, true), "{note}");
}

#[tokio::test]
async fn brokers_restart_one_at_a_time_and_wait_for_their_copies() {
    let (env, cruise_control) = environment("cc_restart_brokers", &[]).await;
    env.succeeds("cruise-control-restart-brokers sts/kafka --memory 2Gi").await;
    for name in ["kafka-0", "kafka-1", "kafka-2"] {
        assert_eq!(env.get("Pod", name)["spec"]["containers"][0]["resources"]["limits"]["memory"], "2Gi");
    }
    assert!(!cruise_control.lock().unwrap().copies.has_lost_data);
    assert!(cruise_control.lock().unwrap().refreshes >= 4, "at the start, and after each broker");

    // The first broker restarts, but never receives its data.
    cruise_control.lock().unwrap().is_stuck = true;
    let strategy = || env.get("StatefulSet", "kafka")["spec"]["updateStrategy"]["type"].clone();
    let id = env.ask("cruise-control-restart-brokers sts/kafka").await.unwrap();
    env.until(id, |view| view.run.as_ref().is_some_and(|run| run.waits_for.is_some())).await;
    assert_eq!(strategy(), "OnDelete");
    env.ledger
        .requests()
        .cancel(id, &"console:ann".parse().unwrap(), None, None, jiff::Timestamp::now())
        .await
        .unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!((state, strategy()), (RequestState::RolledBack, json!("RollingUpdate")), "{note}");
}

#[tokio::test]
async fn a_stopped_resize_restarts_no_more_brokers() {
    let (env, cruise_control) = environment("cc_stop_resize", &[]).await;
    cruise_control.lock().unwrap().is_stuck = true;
    let id = env.ask("cruise-control-restart-brokers sts/kafka --memory 2Gi").await.unwrap();
    let is_resized = async || {
        let pod = env.practice.get("v1", "Pod", Some("default"), "kafka-0");
        pod.is_some_and(|pod| pod["spec"]["containers"][0]["resources"]["limits"]["memory"] == "2Gi")
    };
    testing::eventually("the first resized broker", is_resized).await;
    env.ledger
        .requests()
        .cancel(id, &"console:ann".parse().unwrap(), None, None, jiff::Timestamp::now())
        .await
        .unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!(state, RequestState::Unknown, "{note}");
    env.assert_resize_has_stopped("kafka").await;
}

#[tokio::test]
async fn a_rebuilt_broker_gets_a_new_disk_and_nothing_starts_while_copies_are_missing() {
    let (env, cruise_control) = environment("cc_rebuild", &[]).await;
    let uids = || [env.uid("PersistentVolumeClaim", "data-kafka-1"), env.uid("Pod", "kafka-1")];
    let before = uids();
    env.succeeds("cruise-control-rebuild-broker pod/kafka-1").await;
    assert!(before.iter().zip(uids()).all(|(before, after)| *before != after));

    cruise_control.lock().unwrap().has_single_copy = true;
    let refused = env.ask("cruise-control-rebuild-broker pod/kafka-1").await.unwrap_err();
    assert!(refused.contains("Some partitions have only one copy."), "{refused}");

    cruise_control.lock().unwrap().is_stuck = true;
    env.practice.delete("v1", "Pod", Some("default"), "kafka-0");
    env.practice.settled().await;
    for (line, why) in [
        ("cruise-control-rebuild-broker pod/kafka-1", "Deleting this one could lose data."),
        ("cruise-control-restart-brokers sts/kafka", "Some partitions are under-replicated."),
    ] {
        let refused = env.ask(line).await.unwrap_err();
        assert!(refused.contains(why), "{line}: {refused}");
    }
}

#[tokio::test]
async fn a_rebuild_does_not_begin_if_the_cluster_would_refuse_to_delete_the_pod() {
    let (env, _) = environment("cc_protected", &[]).await;
    env.assert_refused_if_protected("kafka-1", "cruise-control-rebuild-broker pod/kafka-1").await;
}

#[tokio::test]
async fn people_are_warned_if_a_quota_would_refuse_a_restarted_broker() {
    let (env, _) = environment("cc_quota", &[]).await;
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "team", "namespace": "default"}, "spec": {"hard": {"limits.cpu": "900"}}}));
    let id = env.ask("cruise-control-rebuild-broker pod/kafka-1").await.unwrap();
    let blast = env.until(id, |_| true).await.request.plan.blast.clone();
    assert!(
        blast.serious_warnings.iter().any(|one| one.to_string().contains("quota team demands limits.cpu")),
        "{blast:?}"
    );
}

#[tokio::test]
async fn a_rebuild_that_stops_halfway_warns_and_can_be_repeated() {
    let (env, _) = environment("cc_halfway", &[]).await;
    // A real cluster adds this finalizer, and removes it when no pod uses the claim.
    let mut claim = env.get("PersistentVolumeClaim", "data-kafka-1");
    claim["metadata"]["finalizers"] = json!(["kubernetes.io/pvc-protection"]);
    env.practice.apply(claim);
    let faults = env.practice.faults();
    faults.spare_reads(true);
    faults.fail_only("/pods/kafka-1");
    faults.fail_share(1.0, 422);
    let id = env.ask("cruise-control-rebuild-broker pod/kafka-1").await.unwrap();
    env.until(id, |view| view.steps.iter().any(|step| step.state == model::StepState::Failed)).await;
    env.ledger
        .requests()
        .cancel(id, &"console:ann".parse().unwrap(), None, None, jiff::Timestamp::now())
        .await
        .unwrap();
    let view = env.until(id, |view| view.request.state.is_final()).await;
    let is_message = |step: &model::StepRecord| step.phase == model::Phase::Stop;
    assert!(view.steps.iter().any(is_message), "{:?}", view.request.note);

    env.practice.faults().clear();
    let before = env.uid("Pod", "kafka-1");
    env.succeeds("cruise-control-rebuild-broker pod/kafka-1").await;
    assert_ne!(env.uid("Pod", "kafka-1"), before);
}

#[tokio::test]
async fn an_outdated_cache_deletes_no_broker() {
    let check = async |name: &str, line: &str| {
        let (env, cruise_control) = environment(name, &[]).await;
        cruise_control.lock().unwrap().has_outdated_cache = true;
        cruise_control.lock().unwrap().is_slow = true;
        let before = env.uid("Pod", "kafka-0");
        let (state, note) = env.end(env.ask(line).await.unwrap()).await;
        assert_eq!((state, env.uid("Pod", "kafka-0")), (RequestState::Failed, before), "{note}");
    };
    tokio::join!(
        Box::pin(check("cc_cache_rebuild", "cruise-control-rebuild-broker pod/kafka-0")),
        Box::pin(check("cc_cache_restart", "cruise-control-restart-brokers sts/kafka")),
    );
}

#[tokio::test]
async fn a_pod_that_names_the_disk_of_a_broker_is_not_rebuilt() {
    let (env, _) = environment("cc_foreign_disk", &[]).await;
    env.add_pod_with_claim("debug", "data-kafka-0");
    let refused = env.ask("cruise-control-rebuild-broker pod/debug").await.unwrap_err();
    assert!(refused.contains("Another pod uses this disk"), "{refused}");
}

#[tokio::test]
async fn a_retry_does_not_remove_a_broker_that_has_received_data() {
    let (env, cruise_control) = environment("cc_skip", &["CompletedWithError"]).await;
    let id = env.ask("cruise-control-remove-broker sts/kafka").await.unwrap();
    env.fails_with(id, "CompletedWithError").await;
    // The broker looks empty to the wait, but the cluster refuses to remove it at first.
    let faults = env.practice.faults();
    faults.spare_reads(true);
    faults.fail_only("/statefulsets/kafka");
    faults.fail_share(1.0, 422);
    assert!(env.answer(id, RunChoice::Skip).await);
    env.fails_with(id, "invalid").await;
    env.practice.faults().clear();

    cruise_control.lock().unwrap().on_last_broker = 1;
    assert!(env.answer(id, RunChoice::Retry).await);
    env.fails_with(id, "The broker still has partitions.").await;
    assert!(!env.answer(id, RunChoice::Skip).await);
    assert_eq!(env.get("StatefulSet", "kafka")["spec"]["replicas"], 3);
}

#[tokio::test]
async fn a_kraft_controller_is_neither_rebuilt_nor_removed() {
    let (env, _) = with_roles("cc_controller", &["Completed"], "broker,controller").await;
    for line in ["cruise-control-rebuild-broker pod/kafka-1", "cruise-control-remove-broker sts/kafka"] {
        let refused = env.ask(line).await.unwrap_err();
        assert!(refused.contains("KRaft controller"), "{line}: {refused}");
    }
}

#[tokio::test]
async fn a_pod_is_rebuilt_only_if_its_settings_show_that_it_is_no_controller() {
    let (env, _) = environment("cc_roles", &[]).await;
    let label = json!({"petrel.dev/kafka-roles": "broker"});
    let cases = [
        ("node.id=1\nprocess.roles = controller\n", json!({}), Some("is a KRaft controller")),
        ("process.roles=broker, controller", json!({}), Some("is a KRaft controller")),
        ("process.roles=${ROLES}", json!({}), Some("cannot tell")),
        ("#process.roles=broker", json!({}), Some("cannot tell")),
        ("process.roles=${ROLES}", label, None),
        ("process.roles=broker\ncontroller.listener.names=CONTROLLER", json!({}), None),
        ("zookeeper.connect=zk:2181", json!({}), None),
    ];
    for (index, (settings, labels, why)) in cases.into_iter().enumerate() {
        let name = format!("other-{index}");
        let metadata = json!({"name": name, "namespace": "default", "labels": labels});
        let object = |kind: &str, key: &str, content: Value| {
            env.practice.apply(json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, key: content}));
        };
        object("ConfigMap", "data", json!({"server.properties": settings}));
        let disk = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        object("PersistentVolumeClaim", "spec", disk);
        let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}},
            {"name": "config", "configMap": {"name": name}}]);
        object("Pod", "spec", json!({"containers": [{"name": "app", "image": "x:1"}], "volumes": volumes}));
        env.practice.settled().await;
        let refused = env.ask(&format!("cruise-control-rebuild-broker pod/{name}")).await.err();
        assert_eq!(refused.is_some(), why.is_some(), "{settings}: {refused:?}");
        assert!(refused.zip(why).is_none_or(|(refused, why)| refused.contains(why)), "{settings}");
    }
}

#[tokio::test]
async fn stopping_a_rebuild_ends_those_that_wait_behind_it() {
    let (env, _) = environment("cc_queue", &[]).await;
    let faults = env.practice.faults();
    faults.spare_reads(true);
    faults.fail_only("/pods/kafka-1");
    faults.fail_share(1.0, 422);
    let first = env.ask("cruise-control-rebuild-broker pod/kafka-1").await.unwrap();
    env.fails_with(first, "invalid").await;
    let disk = env.uid("PersistentVolumeClaim", "data-kafka-2");
    let second = env.ask("cruise-control-rebuild-broker pod/kafka-2").await.unwrap();
    let ann = "console:ann".parse().unwrap();
    env.ledger.requests().cancel(first, &ann, None, None, jiff::Timestamp::now()).await.unwrap();
    let (_, note) = env.end(second).await;
    assert_eq!(env.uid("PersistentVolumeClaim", "data-kafka-2"), disk, "{note}");
    assert!(note.contains("the rebuild before it"), "{note}");
    // People who approve a rebuild after the stop know about it.
    env.succeeds("cruise-control-rebuild-broker pod/kafka-2").await;
}
