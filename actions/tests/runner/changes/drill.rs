//! Drills always repair what they broke, and do not block people who repair it first.

use crate::runner::environment::{Environment, NAMESPACE, eventually};
use cluster::Permit;
use model::{ObjectRef, RequestId, RequestState};
use serde_json::{Value, json};
use std::time::Duration;

fn template(env: &Environment) -> Value {
    env.get("Deployment", "checkout").expect("it")["spec"]["template"]["spec"].clone()
}

async fn pods(env: &Environment) -> Vec<Value> {
    env.cluster().list("v1", "Pod", Some(NAMESPACE), None, None, 100).await.expect("pods")
}

/// Starts a drill on a Deployment. Returns its pod template before the drill.
async fn broken(name: &str, line: &str) -> (Environment, RequestId, Value) {
    let env = Environment::new(name).await;
    env.deployment("checkout", 2).await;
    let before = template(&env);
    let id = env.ask(line).await;
    (env, id, before)
}

#[tokio::test]
async fn a_fault_that_nobody_repairs_is_removed_when_the_drill_ends() {
    for (fault, reason) in
        [("crash-loop", "CrashLoopBackOff"), ("oom", "OOMKilled"), ("bad-image", "ImagePull")]
    {
        let (env, id, before) = broken(
            &format!("drill_{}", fault.replace('-', "_")),
            &format!("drill {fault} deploy/checkout --for 6s"),
        )
        .await;
        let _runner = env.runner("w1").await;
        env.until(id, &[RequestState::Verifying]).await;
        assert_ne!(template(&env), before, "{fault}");
        eventually(&format!("a pod with {reason}"), || async {
            pods(&env).await.iter().any(|pod| pod["status"].to_string().contains(reason))
        })
        .await;
        let (state, note) = env.end(id).await;
        assert_eq!(state, RequestState::RolledBack, "{fault}: {note}");
        assert!(note.starts_with("nobody healed it within 6 s"), "{fault}: {note}");
        assert_eq!(template(&env), before, "{fault}");
        assert_eq!(env.step_keys(), [format!("{id}/1/act/0"), format!("{id}/1/undo/0")], "{fault}");
        env.idle().await;
    }
}

#[tokio::test]
async fn a_drill_outlasts_the_progress_deadline_and_can_be_repaired_afterwards() {
    let env = Environment::new("drill_progress_deadline").await;
    let mut deployment = crate::runner::environment::deployment("checkout", 1, "shop/app:1");
    deployment["spec"]["progressDeadlineSeconds"] = json!(5);
    env.practice.apply(deployment);
    env.practice.settled().await;
    let id = env.ask("drill bad-image deploy/checkout --for 10m").await;
    let _runner = env.runner("w1").await;
    let status = || env.get("Deployment", "checkout").expect("it")["status"].to_string();
    eventually("the deadline", async || status().contains("ProgressDeadlineExceeded")).await;
    // A drill checks every two seconds, and must not take the deadline for a failure of its own.
    for _ in 0..3 {
        let calls = env.practice.faults().calls();
        env.advance(Duration::from_secs(2));
        eventually("a check", async || env.practice.faults().calls() > calls).await;
    }
    env.ends(env.ask("rollback deploy/checkout").await, RequestState::Succeeded).await;
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_repair_can_run_during_a_drill_and_ends_it() {
    let (env, id, before) = broken("drill_healed", "drill crash-loop deploy/checkout --for 10m").await;
    let _runner = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    let healing = env.ask("rollback deploy/checkout").await;
    env.ends(healing, RequestState::Succeeded).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(template(&env)["containers"], before["containers"]);
    assert_eq!(env.step_keys(), [format!("{id}/1/act/0"), format!("{healing}/1/act/0")]);
    let notes = env.view(healing).await.request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("might remove only that change")), "{notes:?}");
}

#[tokio::test]
async fn the_undo_of_a_repair_does_not_leave_the_fault_of_a_drill_behind() {
    let (env, id, before) = broken("drill_late_undo", "drill bad-image deploy/checkout --for 10m").await;
    let _runner = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    let repair = env.ask("set-image deploy/checkout app=crash").await;
    env.until(repair, &[RequestState::Verifying]).await;
    env.cancel(id).await;
    env.end(repair).await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(template(&env), before);
}

#[tokio::test]
async fn the_undo_of_a_file_does_not_leave_the_fault_of_a_drill_behind() {
    let (env, id, before) = broken("drill_late_apply", "drill bad-image deploy/checkout --for 10m").await;
    let _runner = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    let repair = crate::runner::changes::apply::verifying(
        &env,
        &[crate::runner::environment::deployment("checkout", 2, "crash")],
    )
    .await;
    env.cancel(id).await;
    env.end(repair).await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!(template(&env)["containers"][0]["image"], before["containers"][0]["image"]);
}

#[tokio::test]
async fn a_drill_does_not_succeed_while_its_repair_can_still_be_undone() {
    use crate::runner::{changes::apply::verifying, environment::deployment};
    let (env, id, before) = broken("drill_partial_apply", "drill bad-image deploy/checkout --for 10m").await;
    let _runner = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    let mut stuck = deployment("cart", 1, "shop/app:1");
    stuck["spec"]["template"]["spec"]["nodeSelector"] = json!({"pool": "none"});
    let repair = verifying(&env, &[deployment("checkout", 2, "shop/app:2"), stuck]).await;
    let why = env.refused("drill oom deploy/cart --for 10m").await;
    assert!(why.contains("another request is changing Deployment cart"), "{why}");

    let waits =
        async || env.view(id).await.run?.progress.filter(|line| line.contains("result of the repair"));
    eventually("the drill to wait", waits).await;
    assert!(env.practice.delete("apps/v1", "Deployment", Some(NAMESPACE), "cart"));
    let image = || template(&env)["containers"][0]["image"].clone();
    eventually("the undo of the repair", async || image() != "shop/app:2").await;
    env.cancel(id).await;
    env.ends(id, RequestState::RolledBack).await;
    env.end(repair).await;
    assert_eq!(image(), before["containers"][0]["image"]);
}

#[tokio::test]
async fn a_fault_that_stays_in_paused_pods_ends_as_unknown() {
    let check = async |fault: &str, is_repaired: bool| {
        let env = Environment::new(&format!("drill_paused_{is_repaired}")).await;
        // With 4 replicas, the rollout removes an old pod. If it kept all of them, even a paused
        // Deployment would remove the faulty pods.
        env.deployment("checkout", 4).await;
        let before = template(&env);
        // After its end, the drill waits this long for the faulty pods to go.
        let id = env.ask(&format!("drill {fault} deploy/checkout --for 40s")).await;
        let _runner = env.runner("w1").await;
        let is_broken = |pod: &Value| {
            let container = &pod["status"]["containerStatuses"][0];
            container["restartCount"].as_u64() > Some(0) || container.to_string().contains("ImagePull")
        };
        // Wait until the rollout is stuck with five pods. With only four, the paused Deployment
        // would add a healthy fifth pod, and then remove the faulty one.
        eventually("two broken pods in place of an old one", || async {
            let (broken, others): (Vec<_>, Vec<_>) = pods(&env).await.into_iter().partition(is_broken);
            broken.len() == 2 && others.len() == 3
        })
        .await;
        let mut paused = env.get("Deployment", "checkout").expect("it");
        paused["spec"]["paused"] = json!(true);
        if is_repaired {
            paused["spec"]["template"]["spec"] = before.clone();
        }
        env.practice.apply(paused);
        env.cancel(id).await;
        let note = env.ends(id, RequestState::Unknown).await;
        assert!(note.contains("is paused, so its pods keep the change"), "{fault}: {note}");
        assert_eq!(template(&env), before, "{fault}");
    };
    tokio::join!(Box::pin(check("crash-loop", false)), Box::pin(check("bad-image", true)));
}

#[tokio::test]
async fn a_new_container_with_the_same_value_is_not_the_fault_of_a_drill() {
    let env = Environment::new("drill_sidecar").await;
    let _runner = env.runner("w1").await;
    let sidecar = json!({"name": "small", "image": "small:1", "resources": {"limits": {"memory": "8Mi"}}});
    for (name, is_repaired) in [("cancelled", false), ("repaired", true)] {
        env.deployment(name, 1).await;
        let id = env
            .ask_with(&format!("drill oom deploy/{name} --for 10m"), |plan| {
                plan.verify.conditions.truncate(1)
            })
            .await;
        env.until(id, &[RequestState::Verifying]).await;
        let mut changed = env.get("Deployment", name).expect("it");
        let containers = &mut changed["spec"]["template"]["spec"]["containers"];
        if is_repaired {
            containers[0]["resources"] = json!({});
        }
        *containers = json!([sidecar, containers[0]]);
        env.practice.apply(changed);
        if !is_repaired {
            env.cancel(id).await;
        }
        let limits = || {
            let containers =
                &env.get("Deployment", name).expect("it")["spec"]["template"]["spec"]["containers"];
            [0, 1].map(|index| containers[index]["resources"]["limits"]["memory"].clone())
        };
        eventually("the old limit", || async { limits() == [json!("8Mi"), Value::Null] }).await;
        if is_repaired {
            env.ends(id, RequestState::Succeeded).await;
        }
    }
}

#[tokio::test]
async fn another_worker_removes_the_fault_if_the_first_is_killed() {
    for (name, state) in
        [("drill_killed_acting", RequestState::Running), ("drill_killed_waiting", RequestState::Verifying)]
    {
        let (env, id, before) = broken(name, "drill crash-loop deploy/checkout --for 5s").await;
        env.practice.faults().latency(Duration::from_millis(100));
        let first = env.runner("w1").await;
        env.until(id, &[state]).await;
        drop(first);
        let _second = env.runner("w2").await;
        let (end, note) = env.end(id).await;
        assert_eq!(end, RequestState::RolledBack, "{name}: {note}");
        assert_eq!(template(&env), before, "{name}");
        assert_eq!(env.step_keys(), [format!("{id}/1/act/0"), format!("{id}/1/undo/0")], "{name}");
        env.idle().await;
    }
}

#[tokio::test]
async fn a_drill_warns_if_its_workload_already_crashes() {
    let env = Environment::new("drill_failing").await;
    let mut deployment = crate::runner::environment::deployment("checkout", 1, "shop/app:1");
    deployment["spec"]["template"]["spec"]["containers"][0]["command"] = json!(["crash"]);
    env.practice.apply(deployment);
    for fault in ["oom", "pod-kill"] {
        eventually("the warning", || async {
            let (_, plan) = env.plan_at(&format!("drill {fault} deploy/checkout"), env.cluster().now()).await;
            plan.is_ok_and(|plan| {
                plan.blast.note_lines().iter().any(|note| note.contains("the drill cannot show"))
            })
        })
        .await;
    }
}

#[tokio::test]
async fn a_killed_pod_is_replaced() {
    let (env, id, _) = broken("drill_pod_kill", "drill pod-kill deploy/checkout --for 1m").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(pods(&env).await.len(), 2);
}

const WEBHOOK: &str = "ValidatingWebhookConfiguration";

fn webhook(env: &Environment) -> Option<Value> {
    env.practice.get("admissionregistration.k8s.io/v1", WEBHOOK, None, "petrel-drill-shop")
}

#[tokio::test]
async fn an_api_fault_affects_one_namespace_and_is_removed() {
    let (env, id, _) = broken("drill_api", "drill erroring-api ns/shop --for 8s").await;
    let first = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    assert_eq!(webhook(&env).expect("it")["webhooks"][0]["failurePolicy"], "Fail");
    // Nobody can change workloads in this namespace, not even Petrel. Other namespaces work.
    let refused = env.refused("scale deploy/checkout 5").await;
    assert!(refused.contains("failed calling webhook"), "{refused}");
    let object = ObjectRef::new("v1", "ConfigMap", Some("default"), "elsewhere");
    let body = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "elsewhere"}});
    env.admin().create(Permit::FOR_TESTS, &object, &body).await.expect("a change elsewhere");
    // The worker that caused the fault crashes, and the next worker removes it.
    drop(first);
    let _second = env.runner("w2").await;
    env.ends(id, RequestState::RolledBack).await;
    assert!(webhook(&env).is_none());
    let healed = env.ask("scale deploy/checkout 3").await;
    env.ends(healed, RequestState::Succeeded).await;
    env.idle().await;
}

#[tokio::test]
async fn a_creation_that_arrives_after_its_retry_does_not_bring_the_fault_back() {
    let (mut env, id, _) = broken("drill_late_copy", "drill erroring-api ns/shop --for 5s").await;
    env.can_arrive_for = Duration::from_mins(10);
    env.practice.faults().fail_only("validatingwebhookconfigurations");
    env.practice.faults().deliver_late(Duration::from_mins(5));
    let _runner = env.runner("w1").await;
    env.until_progress(id, "a lost call could create it again").await;
    env.advance(Duration::from_mins(5));
    eventually("the late write", async || env.practice.faults().has_delivered_late()).await;
    env.advance(Duration::from_mins(5));
    env.ends(id, RequestState::RolledBack).await;
    assert!(webhook(&env).is_none());
}

#[tokio::test]
async fn removing_the_webhook_ends_the_drill_and_a_slow_api_still_works() {
    let (env, id, _) = broken("drill_slow_api", "drill slow-api ns/shop --for 10m").await;
    let _runner = env.runner("w1").await;
    env.until(id, &[RequestState::Verifying]).await;
    assert_eq!(webhook(&env).expect("it")["webhooks"][0]["failurePolicy"], "Ignore");
    let twice = env.refused("drill erroring-api ns/shop --for 1m").await;
    assert!(twice.contains("a drill of the API is already running"), "{twice}");
    let slow = env.ask("scale deploy/checkout 3").await;
    env.ends(slow, RequestState::Succeeded).await;
    env.practice.delete("admissionregistration.k8s.io/v1", WEBHOOK, None, "petrel-drill-shop");
    env.ends(id, RequestState::Succeeded).await;
}

#[tokio::test]
async fn a_drill_does_not_start_beside_a_run_that_was_claimed_after_its_plan() {
    let env = Environment::new("drill_simultaneous").await;
    env.deployment("checkout", 2).await;
    let drill = env.planned("drill oom deploy/checkout --for 5s", |_| {}).await;
    env.ask("scale deploy/checkout 3").await;
    let lease = Duration::from_secs(600);
    env.ledger.runs().claim_runs("slow", lease, 1, jiff::Timestamp::now()).await.expect("a claim");
    let id = env.submit(&drill).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("another request is changing Deployment checkout"), "{note}");
    assert_eq!(env.step_keys(), [""; 0]);
}
