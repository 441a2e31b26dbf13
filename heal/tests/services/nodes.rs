//! Tests how runbooks for nodes handle failures.
//! The tests add and remove nodes themselves, and decide whether the Jobs of a runbook succeed.

use super::{Environment, practice};
use engine::gate::RunAnswer;
use heal::rules::RulesHandle;
use jiff::Timestamp;
use ledger::testing;
use model::{Condition, LiveValues, RequestId, RequestState, RunChoice, Step, StepState};
use serde_json::json;
use simulator::{Executed, Product};
use std::collections::BTreeSet;

/// Creates an environment in which a Job fails if its command contains all the words in `failing`.
async fn environment(name: &str, failing: &'static [&'static str]) -> Environment {
    let env = Environment::new(name, practice("web").await, ("none", "http://127.0.0.1:1")).await;
    env.practice.apply(json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "inventory", "namespace": "default"},
        "data": {"hosts.yaml": ""},
    }));
    env.practice.on_exec(move |exec| {
        let fails = failing.iter().all(|word| exec.command.iter().any(|given| given == word));
        Some(Executed { code: fails.into(), ..Executed::default() })
    });
    env
}

const API: &str = "cluster.x-k8s.io/v1beta2";

/// Creates an environment in which `node-7` names the Machine `old`, whose node is `node-9`.
async fn with_machine(name: &str) -> Environment {
    let env = environment(name, &["none"]).await;
    for definition in simulator::definitions(Product::ClusterApi) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    let labels = json!({"pool": "workers"});
    let reference = json!({"apiGroup": "example.org", "kind": "MachineTemplate", "name": "workers"});
    let machine = json!({"clusterName": "test", "bootstrap": {}, "infrastructureRef": reference});
    env.practice.apply(json!({
        "apiVersion": API, "kind": "MachineDeployment", "metadata": {"name": "workers", "namespace": "default"},
        "spec": {"clusterName": "test", "replicas": 2, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": machine}},
    }));
    let metadata = json!({"name": "old", "namespace": "default", "finalizers": ["example.org/stuck"],
        "labels": {"cluster.x-k8s.io/deployment-name": "workers"}});
    env.practice.apply(json!({"apiVersion": API, "kind": "Machine", "metadata": metadata, "spec": machine,
        "status": {"nodeRef": {"name": "node-9"}}}));
    let mut node = simulator::node(7);
    node["metadata"]["annotations"] =
        json!({"cluster.x-k8s.io/machine": "old", "cluster.x-k8s.io/cluster-namespace": "default"});
    env.practice.apply(node);
    env
}

#[tokio::test]
async fn removing_a_node_does_not_delete_the_machine_of_another_node() {
    let env = with_machine("nodes_foreign_machine").await;
    let id = env.ask("node-remove node/node-7").await.unwrap();
    let why = undone(&env, id).await;
    assert!(why.contains("nodeRef"), "{why}");
}

#[tokio::test]
async fn removing_a_node_whose_machine_is_being_deleted_deletes_no_other_machine() {
    let env = with_machine("nodes_deleting").await;
    env.practice.delete(API, "Machine", Some("default"), "old");
    let id = env.ask("node-remove node/node-7").await.unwrap();
    let steps = format!("{:?}", env.until(id, |_| true).await.request.plan.steps);
    assert!(!steps.contains("MachineDeployment"), "{steps}");
}

/// Waits until a step has failed, and then undoes the run. Returns why the step failed.
async fn undone(env: &Environment, id: RequestId) -> String {
    let view = env.until(id, |view| view.run.as_ref().is_some_and(|run| run.question.is_some())).await;
    let ann = "console:ann".parse().unwrap();
    env.gate.answer(RunAnswer::new(id, &ann, RunChoice::Undo), Timestamp::now()).await.unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!(state, RequestState::RolledBack, "{note}");
    let created = view.request.plan.steps.iter().filter_map(|step| match step.for_display() {
        Step::Create { object, .. } => Some(object),
        _ => None,
    });
    for job in created {
        let left = env.practice.get("batch/v1", "Job", Some("default"), &job.name);
        assert_eq!(left, None, "the run has removed its Jobs");
    }
    view.run.unwrap().progress.unwrap()
}

#[tokio::test]
async fn a_machine_without_enough_space_does_not_join_and_others_do() {
    let env = environment("nodes_check", &["ansible", "--limit=node-7"]).await;
    env.practice.apply(simulator::node(8));
    let id = env.ask("node-add cm/inventory --machines node-7,node-8").await.unwrap();
    let (state, note) = env.end(id).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    let view = env.ledger.requests().view(id).await.unwrap().unwrap();
    let states = |item: usize| -> Vec<StepState> {
        let own = &view.request.plan.flow.items[item].steps;
        view.steps.iter().filter(|step| own.contains(&step.index)).map(|step| step.state).collect()
    };
    assert_eq!(states(0)[..3], [StepState::Done, StepState::Failed, StepState::Skipped]);
    assert!(states(1).iter().all(|state| *state == StepState::Done), "{:?}", states(1));
    let joined = env.practice.get("v1", "Node", None, "node-8").unwrap();
    assert_eq!(joined["spec"]["unschedulable"], json!(null), "new pods can run on it");
}

#[tokio::test]
async fn a_join_that_kubespray_could_not_finish_is_undone() {
    let env = environment("nodes_join", &["scale.yml"]).await;
    let id = env.ask("node-add cm/inventory --machines node-7").await.unwrap();
    let why = undone(&env, id).await;
    assert!(why.contains("is \"Failed\""), "{why}");
}

#[tokio::test]
async fn the_undo_of_a_reset_removes_its_job_but_keeps_the_cordon() {
    let env = environment("nodes_reset", &["remove-node.yml"]).await;
    env.practice.apply(simulator::node(7));
    let id = env.ask("node-reset cm/inventory --machines node-7").await.unwrap();
    let view = env.until(id, |view| view.asks().is_some()).await;
    assert!(!view.request.plan.permanent_steps().is_empty(), "the card warns about that");
    let ann = "console:ann".parse().unwrap();
    env.gate.answer(RunAnswer::new(id, &ann, RunChoice::Undo), Timestamp::now()).await.unwrap();
    let (_, note) = env.end(id).await;
    let job = view.request.plan.steps.iter().find_map(|step| match step.for_display() {
        Step::Create { object, .. } => Some(&object.name),
        _ => None,
    });
    assert_eq!(env.practice.get("batch/v1", "Job", Some("default"), job.unwrap()), None, "{note}");
    let node = env.practice.get("v1", "Node", None, "node-7").unwrap();
    assert_eq!(node["spec"]["unschedulable"], true);
}

#[tokio::test]
async fn a_node_with_a_pod_that_would_be_lost_is_removed_only_with_force() {
    let env = environment("nodes_force", &["never"]).await;
    env.practice.apply(simulator::node(7));
    env.practice.apply(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "alone", "namespace": "default"},
        "spec": {"nodeName": "node-7", "containers": [{"name": "app", "image": "x:1"}]},
    }));
    env.practice.settled().await;
    let refused = env.ask("node-reset cm/inventory --machines node-7").await.unwrap_err();
    assert!(refused.contains("Add --force"), "{refused}");
    env.ask("node-reset cm/inventory --machines node-7 --force").await.unwrap();
}

#[tokio::test]
async fn the_policy_decides_about_the_nodes_and_the_jobs_carry_the_inventory() {
    let env = environment("nodes_inventory", &["never"]).await;
    env.practice.apply(json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "some", "namespace": "default"},
        "data": {"hosts.yaml": "all: {}"},
    }));
    // The node has no pods. A reset drains it even if it is cordoned, because pods can arrive.
    for (runbook, is_cordoned) in [("node-add", false), ("node-reset", false), ("node-reset", true)] {
        let mut node = simulator::node(9);
        node["spec"]["unschedulable"] = is_cordoned.into();
        env.practice.apply(node);
        let id = env.ask(&format!("{runbook} cm/some --machines node-9")).await.unwrap();
        let request = env.until(id, |_| true).await.request;
        assert_eq!(request.state, RequestState::Refused, "{runbook}, cordoned: {is_cordoned}");
        let drains = request.plan.steps.iter().any(|step| matches!(step.for_display(), Step::Drain { .. }));
        assert_eq!(drains, runbook == "node-reset");
        // The digest covers the steps.
        let pods = request.plan.steps.iter().filter_map(|step| match step.for_display() {
            Step::Create { body, .. } => Some(&body["spec"]["template"]),
            _ => None,
        });
        let pods: Vec<_> = pods.filter(|pod| pod["spec"]["volumes"].is_array()).collect();
        assert!(!pods.is_empty());
        for pod in pods {
            assert_eq!(pod["metadata"]["annotations"]["hosts"], "all: {}");
            assert_eq!(pod["spec"]["volumes"][0]["downwardAPI"]["items"][0]["path"], "hosts.yaml");
        }
    }
    // The target has no namespace, but the policy refuses the Job in `kube-system`.
    let id = env.ask("etcd-snapshot node/node-9 --to s3:backups/etcd").await.unwrap();
    assert_eq!(env.until(id, |_| true).await.request.state, RequestState::Refused);
}

#[tokio::test]
async fn approvers_see_the_paths_of_key_files_in_commands() {
    let env = environment("nodes_visible", &["never"]).await;
    env.practice.apply(simulator::node(9));
    for (line, option) in [
        ("node-add cm/inventory --machines node-9", "--private-key=/"),
        ("node-reset cm/inventory --machines node-9", "--private-key=/"),
        ("etcd-snapshot node/node-9 --to s3:backups/etcd", "--key=/"),
    ] {
        let id = env.ask(line).await.unwrap();
        let steps = json!(env.until(id, |_| true).await.request.plan.steps).to_string();
        assert!(steps.contains(option) && !steps.contains("key=(hidden"), "{line}: {steps}");
    }
}

/// Kubernetes stores 1024Gi as 1Ti, and providers round sizes up. A practice cluster does neither.
#[tokio::test]
async fn a_volume_is_expanded_when_it_has_at_least_the_new_size() {
    let env = environment("nodes_volume", &["never"]).await;
    env.practice.apply(json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "default"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }));
    env.practice.settled().await;
    let id = env.ask("expand-volumes pvc/data --size 1024Gi").await.unwrap();
    let view = env.until(id, |_| true).await;
    let Step::Wait { conditions, .. } = view.request.plan.steps[1].for_display() else { panic!("no wait") };
    let Condition::Live { until: Some(until), .. } = &conditions[0] else { panic!("no formula") };
    for (size, is_expanded) in [("900Gi", false), ("1Ti", true), ("1100Gi", true)] {
        let mut reads = BTreeSet::new();
        until.reads(&mut reads);
        let claim = json!({"status": {"capacity": {"storage": size}}});
        let live: LiveValues = reads.into_iter().map(|read| (read, claim.clone())).collect();
        assert_eq!(until.value(&live), Ok(json!(is_expanded)), "{size}");
    }
}

#[tokio::test]
async fn a_node_that_never_becomes_ready_fails_the_step() {
    let env = environment("nodes_late", &["never"]).await;
    let folder = tempfile::tempdir().unwrap();
    let own = include_str!("../../runbooks/nodes.heal")
        .replace("wait 10m until now(node)", "wait 1s until now(node)");
    std::fs::write(folder.path().join("nodes.heal"), own).unwrap();
    RulesHandle::new(Some(folder.path().into()), &env.gate.catalogue).reload().unwrap();
    let id = env.ask("node-add cm/inventory --machines node-7").await.unwrap();
    let why = undone(&env, id).await;
    assert!(why.contains("time is up"), "{why}");
}

#[tokio::test]
async fn what_cannot_work_is_refused_before_anything_changes() {
    let env = environment("nodes_refused", &["never"]).await;
    for definition in simulator::definitions(Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    let spec = json!({"template": {"spec": {"requirements": []}}});
    env.practice.apply(
        json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "spot"}, "spec": spec}),
    );
    for (line, why) in [
        ("karpenter-scale spot --nodes 3", "This pool is not static"),
        ("label node/nobody --key tier --value fast", "does not exist"),
        ("taint node/nobody --key dedicated", "does not exist"),
        ("taint node/nobody --key dedicated --effect NoExecute", "NoExecute"),
        ("cordon node/nobody", "does not exist"),
        ("uncordon node/nobody", "does not exist"),
        ("restart-pods pod/nobody", "does not exist"),
        ("node-reset cm/inventory --machines nobody", "does not exist"),
        ("node-reset cm/inventory --machines node-1,etcd", "treats this name as a group"),
        ("node-add cm/inventory --machines a;reboot", "name"),
    ] {
        let refused = env.ask(line).await.unwrap_err();
        assert!(refused.contains(why), "{line}: {refused}");
    }
}

#[tokio::test]
async fn the_pods_of_a_workload_count_once_if_a_runbook_restarts_each_of_them() {
    let env = environment("nodes_share", &["never"]).await;
    let (labels, container) = (json!({"app": "three"}), json!({"name": "app", "image": "x:1"}));
    env.practice.apply(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "three", "namespace": "default"},
        "spec": {"replicas": 3, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}},
    }));
    env.practice.settled().await;
    let id = env.ask("restart-pods pod/app=three").await.unwrap();
    let blast = env.until(id, |_| true).await.request.plan.blast;
    assert_eq!((blast.pods, blast.total_pods), (3, 3));
}

#[tokio::test]
async fn a_cpu_limit_that_no_node_can_give_is_taken_back() {
    let env = environment("nodes_burst", &["never"]).await;
    let (labels, resources) = (json!({"app": "shop"}), json!({"cpu": "100m", "memory": "64Mi"}));
    let container =
        json!({"name": "app", "image": "x:1", "resources": {"requests": resources, "limits": resources}});
    env.practice.apply(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "shop", "namespace": "default"},
        "spec": {"replicas": 1, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}},
    }));
    env.practice.settled().await;
    // Pods whose limit is higher or missing stay as they are.
    for options in ["app --cpu 50m", "other --cpu 2"] {
        let refused = env.ask(&format!("cpu-burst deploy/shop --container {options}")).await.unwrap_err();
        assert!(refused.contains("change nothing"), "{refused}");
    }
    let id = env.ask("cpu-burst deploy/shop --container app --cpu 900").await.unwrap();
    let (state, note) = env.end(id).await;
    assert!(state == RequestState::RolledBack && note.contains("Infeasible"), "{state:?}: {note}");
}

#[tokio::test]
async fn eck_changes_nothing_while_the_cluster_is_not_green() {
    let env = environment("nodes_eck", &["never"]).await;
    for definition in simulator::definitions(Product::Eck) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    let requests = json!({"requests": {"memory": "900Gi"}});
    let group = json!({"name": "hot", "count": 1, "resources": requests});
    env.practice.apply(json!({
        "apiVersion": "elasticsearch.k8s.elastic.co/v1", "kind": "Elasticsearch",
        "metadata": {"name": "logs", "namespace": "default"}, "spec": {"version": "9.2.0", "nodeSets": [group]},
    }));
    let has_pod = async || env.practice.get("v1", "Pod", Some("default"), "logs-es-hot-0").is_some();
    testing::eventually("a pod that fits on no node", has_pod).await;
    for (line, why) in [
        ("elasticsearch-scale logs --group hot --nodes 2", "The cluster is not green."),
        ("elasticsearch-resize logs --group hot --cpu 1 --memory 2Gi", "The cluster is not green."),
        ("elasticsearch-restart logs", "The cluster is not green."),
        ("elasticsearch-rebuild-node pod/logs-es-hot-0", "Deleting this one could lose data."),
    ] {
        let refused = env.ask(line).await.unwrap_err();
        assert!(refused.contains(why), "{line}: {refused}");
    }
    let api = "elasticsearch.k8s.elastic.co/v1";
    for (name, value) in [("eck.k8s.elastic.co/managed", "false"), ("common.k8s.elastic.co/pause", "true")] {
        let mut paused = env.practice.get(api, "Elasticsearch", Some("default"), "logs").unwrap();
        paused["metadata"]["annotations"] = json!({name: value});
        env.practice.apply(paused);
        for line in ["elasticsearch-rebuild-node pod/logs-es-hot-0", "elasticsearch-restart logs"] {
            let refused = env.ask(line).await.unwrap_err();
            assert!(refused.contains("ECK is paused"), "{line}: {refused}");
        }
    }
}

#[tokio::test]
async fn a_cordoned_node_is_drained_together_with_the_others() {
    let env = environment("nodes_order", &["never"]).await;
    let mut cordoned = simulator::node(7);
    cordoned["spec"]["unschedulable"] = true.into();
    env.practice.apply(cordoned);
    env.practice.apply(simulator::node(8));
    let id = env.ask("node-reset cm/inventory --machines node-7,node-8").await.unwrap();
    let plan = env.until(id, |_| true).await.request.plan;
    let steps: Vec<_> = plan.steps.iter().map(|step| step.for_display()).collect();
    assert!(
        matches!(steps[..], [Step::Patch { .. }, Step::Drain { nodes, .. }, ..] if nodes.len() == 2),
        "{steps:?}"
    );
}

#[tokio::test]
async fn a_node_that_names_the_claim_of_another_node_is_not_even_drained() {
    let env = environment("nodes_foreign_claim", &["never"]).await;
    for mut definition in simulator::definitions(Product::Karpenter) {
        // Without this annotation, no simulated operator runs.
        definition["metadata"]["annotations"] = json!({});
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    let class = json!({"group": "example.org", "kind": "NodeClass", "name": "default"});
    let claim = env.practice.apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim",
        "metadata": {"name": "other"}, "spec": {"nodeClassRef": class, "requirements": []},
        "status": {"nodeName": "node-9"}}));
    let mut node = simulator::node(7);
    node["metadata"]["labels"]["karpenter.sh/nodepool"] = json!("spot");
    node["metadata"]["ownerReferences"] = json!([{"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim",
        "name": "other", "uid": claim["metadata"]["uid"]}]);
    env.practice.apply(node);
    let (state, note) = env.end(env.ask("node-remove node/node-7").await.unwrap()).await;
    assert!(state == RequestState::Failed && note.contains("nodeName"), "{note}");
    assert_eq!(env.practice.get("v1", "Node", None, "node-7").unwrap()["spec"]["unschedulable"], json!(null));
}

/// Runs a command for `node-7`. The cluster refuses the first change after the drain, which has this
/// path. Somebody then uncordons the node, and a person retries the step.
async fn assert_uncordoned_node_stays(env: &Environment, line: &str, path: &str) {
    env.practice.settled().await;
    let faults = env.practice.faults();
    faults.spare_reads(true);
    faults.fail_only(path);
    faults.fail_share(1.0, 422);
    let id = env.ask(line).await.unwrap();
    env.fails_with(id, "invalid").await;
    faults.clear();
    let mut node = env.practice.get("v1", "Node", None, "node-7").unwrap();
    assert_eq!(node["spec"]["unschedulable"], true);
    node["spec"]["unschedulable"] = false.into();
    env.practice.apply(node);
    assert!(env.answer(id, RunChoice::Retry).await);
    env.fails_with(id, "Somebody has uncordoned the node").await;
    assert!(!env.answer(id, RunChoice::Skip).await);
}

#[tokio::test]
async fn the_machine_of_a_node_that_was_uncordoned_after_its_drain_is_not_deleted() {
    let env = with_machine("nodes_uncordoned_machine").await;
    let labels = json!({"cluster.x-k8s.io/deployment-name": "workers"});
    env.practice.delete("v1", "Node", None, "node-7");
    // The simulated operator gives this machine a node with its name.
    env.practice.apply(json!({"apiVersion": API, "kind": "Machine", "spec": {"clusterName": "test"},
        "metadata": {"name": "node-7", "namespace": "default", "labels": labels}}));
    assert_uncordoned_node_stays(&env, "node-remove node/node-7", "/machines/node-7").await;
    assert_eq!(
        env.practice.get(API, "MachineDeployment", Some("default"), "workers").unwrap()["spec"]["replicas"],
        2
    );
}

#[tokio::test]
async fn the_claim_of_a_node_that_was_uncordoned_after_its_drain_is_not_deleted() {
    let env = environment("nodes_uncordoned_claim", &["none"]).await;
    for definition in simulator::definitions(Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    env.practice.apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "spec": {},
        "metadata": {"name": "node-7", "labels": {"karpenter.sh/nodepool": "web"}}}));
    assert_uncordoned_node_stays(&env, "node-remove node/node-7", "/nodeclaims/node-7").await;
    assert!(env.practice.get("v1", "Node", None, "node-7").is_some());
}

#[tokio::test]
async fn a_node_that_was_uncordoned_after_its_drain_is_not_reset() {
    let env = environment("nodes_uncordoned_reset", &["none"]).await;
    env.practice.apply(simulator::node(7));
    assert_uncordoned_node_stays(&env, "node-reset cm/inventory --machines node-7", "/jobs").await;
}

#[tokio::test]
async fn a_static_pool_does_not_grow_beyond_its_limit() {
    let env = environment("nodes_static_limit", &["none"]).await;
    for definition in simulator::definitions(Product::Karpenter) {
        env.practice.apply(definition);
    }
    env.practice.settled().await;
    env.practice
        .apply(json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "gpu"},
        "spec": {"replicas": 1, "limits": {"nodes": "2"}, "template": {"spec": {"requirements": []}}}}));
    env.practice.settled().await;
    for line in ["karpenter-scale gpu --nodes 3", "scale-nodes nodepool/gpu 3"] {
        let refused = env.ask(line).await.unwrap_err();
        assert!(refused.contains("spec.limits.nodes"), "{line}: {refused}");
    }
}
