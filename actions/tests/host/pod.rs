//! Tests commands on nodes without SSH. The simulated pods run the commands on this machine.

use super::{BOUNDS, config};
use crate::environment::load_runbooks;
use crate::runbook::write::{at, call, each, runbook, step, value};
use crate::{environment::with_rights, runner::environment::Environment};
use actions::runbook::Statement;
use cluster::host::{rights, run};
use cluster::{Cluster, Clusters};
use connect::host::HostConfig;
use connect::outside::CallError;
use ledger::testing::eventually;
use model::{Formula, RequestId, RequestState, StepState};
use serde_json::json;
use simulator::{Executed, Practice, PracticeConfig};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::{process::Command, task::Poll, time::Duration};

const NAMESPACE: &str = "kube-system";

/// Starts a cluster in which Petrel has only the permissions to run commands on nodes through pods.
async fn start(image: &str) -> (Practice, Cluster) {
    let practice = Practice::start(PracticeConfig::default()).await.unwrap();
    practice.on_exec(|exec| {
        let ["chroot", "--userspec=nobody", "/host", program, arguments @ ..] =
            &exec.command.iter().map(String::as_str).collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let done = Command::new(program).args(arguments).output().unwrap();
        let stdout = String::from_utf8(done.stdout).unwrap();
        Some(Executed { stdout, code: done.status.code().unwrap(), ..Executed::default() })
    });
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kubeconfig");
    std::fs::write(&file, with_rights(&practice, &rights())).unwrap();
    let mut config = config("prod", &file, 5);
    config.hosts = vec![host(image)];
    let cluster = Clusters::new(vec![config]).get("prod").unwrap();
    // The first call reads the kubeconfig, so its folder can be deleted afterwards.
    assert!(cluster.answers().await);
    (practice, cluster)
}

fn host(image: &str) -> HostConfig {
    let host = json!({"user": "nobody", "programs": ["sh"], "pod": {"namespace": NAMESPACE, "image": image}});
    let host: HostConfig = serde_json::from_value(host).unwrap();
    host.check().unwrap();
    host
}

async fn exit_3(cluster: &Cluster, node: &str) -> Result<(i32, String), CallError> {
    exit_3_as(cluster, node, None).await
}

async fn exit_3_as(cluster: &Cluster, node: &str, step: Option<&str>) -> Result<(i32, String), CallError> {
    let command = ["sh", "-c", "echo \"$0\"; exit 3", "$(id) b"].map(String::from);
    run(cluster, cluster::Permit::FOR_TESTS, node, &command, BOUNDS, step)
        .await
        .map(|done| (done.code, done.stdout))
}

async fn has_pod(cluster: &Cluster) -> bool {
    let pods = cluster.list("v1", "Pod", Some(NAMESPACE), Some("job-name"), None, 9).await.unwrap();
    !pods.is_empty()
}

async fn nothing_is_left(cluster: &Cluster) {
    eventually("the pod to be deleted", async || !has_pod(cluster).await).await;
}

#[tokio::test]
async fn a_program_runs_in_a_pod_that_the_cluster_would_delete_if_petrel_died() {
    let (practice, cluster) = start("debian:13").await;
    assert_eq!(exit_3(&cluster, "node-2").await, Ok((3, "$(id) b\n".into())));
    nothing_is_left(&cluster).await;
    let made = practice.audit().into_iter().find(|call| call.resource == "jobs.batch").unwrap().body;
    assert_eq!(made["spec"]["template"]["spec"]["nodeName"], "node-2");
    let found = (&made["spec"]["activeDeadlineSeconds"], &made["spec"]["ttlSecondsAfterFinished"]);
    assert_eq!(found, (&json!(80), &json!(60)));
}

#[tokio::test]
async fn the_pod_is_deleted_if_nobody_waits_for_it_any_more() {
    let (_practice, cluster) = start("slow:1").await;
    let early = tokio::time::timeout(Duration::from_secs(1), exit_3(&cluster, "node-1")).await;
    assert!(early.is_err(), "the pod is still starting");
    nothing_is_left(&cluster).await;
}

#[tokio::test]
async fn the_pod_is_deleted_if_nobody_waits_for_the_answer_to_its_creation() {
    let (practice, cluster) = start("debian:13").await;
    let has =
        |verb: &str| practice.audit().iter().any(|call| call.resource == "jobs.batch" && call.verb == verb);
    let mut run = Box::pin(exit_3(&cluster, "node-1"));
    // Stop polling as soon as the Job exists, so that the call never sees the response.
    std::future::poll_fn(|context| match has("create") {
        true => Poll::Ready(()),
        false => run.as_mut().poll(context).map(|ended| panic!("{ended:?}")),
    })
    .await;
    drop(run);
    eventually("the Job to be deleted", async || has("delete")).await;
}

#[tokio::test]
async fn people_read_why_a_pod_cannot_start() {
    let (practice, cluster) = start("missing:1").await;
    let why = async |node: &str| exit_3(&cluster, node).await.unwrap_err().to_string();
    assert_eq!(why("node-9").await, "node-9: Node node-9 does not exist");
    assert!(why("node-1").await.contains("pod cannot start: Back-off pulling image \"missing:1\""));
    practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none", "namespace": NAMESPACE},
        "spec": {"hard": {"pods": "0"}}}));
    let refused = why("node-1").await;
    assert!(refused.contains("events of Job petrel-host-") && !refused.contains("quota"), "{refused}");
    nothing_is_left(&cluster).await;
}

#[tokio::test]
async fn the_cluster_refuses_a_second_pod_for_the_same_step() {
    let (_practice, cluster) = start("debian:13").await;
    let once = || exit_3_as(&cluster, "node-1", Some("request/1/act/0"));
    let (one, other) = tokio::join!(once(), once());
    let refused = one.and(other).unwrap_err();
    assert!(matches!(&refused, CallError::NotSent(why) if why.contains("an earlier pod")), "{refused}");
    nothing_is_left(&cluster).await;
    assert!(once().await.is_ok(), "a person may repeat the step afterwards");
}

#[tokio::test]
async fn cards_show_what_a_program_prints_without_secrets() {
    let env =
        Environment::new("pod_output").await.configured(|config| config.hosts = vec![host("debian:13")]);
    let printed = Executed { stdout: "9 GB free, password=swordfish\n".into(), ..Executed::default() };
    env.practice.on_exec(move |_| Some(printed.clone()));
    let id = env.ask("run-on node-1 sh").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let stored = format!("{:?}", env.view(id).await);
    assert!(stored.contains("9 GB free") && !stored.contains("swordfish"), "{stored}");
}

#[tokio::test]
async fn the_program_of_a_dead_worker_is_unknown_and_its_pod_is_deleted() {
    let env = Environment::new("pod_crash").await.configured(|config| config.hosts = vec![host("slow:1")]);
    let id = env.ask("run-on node-1 sh").await;
    let first = env.runner("w1").await;
    let jobs = |verb: &str| {
        let calls = env.practice.audit().into_iter();
        calls.filter(|call| call.resource == "jobs.batch" && call.verb == verb).collect::<Vec<_>>()
    };
    eventually("the pod", async || jobs("create").len() == 1).await;
    assert_eq!(env.view(id).await.steps[0].state, StepState::Intended);
    drop(first);
    // Dropping a runner deletes its Job, but a real crash would not. Create the Job again to
    // simulate the crash.
    eventually("the Job to be deleted", async || jobs("delete").len() == 1).await;
    env.practice.apply(jobs("create").remove(0).body);
    eventually("the pod", async || has_pod(&env.cluster()).await).await;
    let _second = env.runner("w2").await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("Petrel stopped before it had an answer"), "{note}");
    assert_eq!(jobs("create").len(), 1);
    nothing_is_left(&env.cluster()).await;
}

fn exec_on(name: Formula) -> Statement {
    step("exec", [call("object", [value("Node"), name]), value(["sh"])])
}

/// Requests a runbook that runs a command on two nodes at once, and then the steps `later`.
/// The runbook tolerates one failure. The first `failures` commands fail.
async fn ask_for_loop(name: &str, failures: u32, later: Option<Statement>) -> (Environment, RequestId) {
    let env = Environment::new(name).await.configured(|config| config.hosts = vec![host("debian:13")]);
    env.deployment("checkout", 1).await;
    let calls = AtomicU32::new(0);
    env.practice.on_exec(move |_| {
        Some(Executed { code: (calls.fetch_add(1, SeqCst) < failures).into(), ..Executed::default() })
    });
    let on_both = each("name", value(["node-1", "node-2"]), 5, vec![exec_on(at("name"))]);
    load_runbooks(vec![
        runbook(name, "Deployment", [on_both].into_iter().chain(later).collect()).load(capacity::BUILT_IN),
    ]);
    let id = env.ask(&format!("{name} deploy/checkout")).await;
    (env, id)
}

#[tokio::test]
async fn a_command_after_a_loop_waits_for_the_commands_of_the_loop() {
    let (env, id) = ask_for_loop("promote", 2, Some(exec_on(value("node-3")))).await;
    let _runner = env.runner("w1").await;
    let steps = eventually("the end of the loop", async || {
        let steps = env.view(id).await.steps;
        (steps.len() >= 2 && steps.iter().all(|step| step.state != StepState::Intended)).then_some(steps)
    });
    assert_eq!(steps.await.iter().map(|step| step.state).collect::<Vec<_>>(), [StepState::Failed; 2]);
}

#[tokio::test]
async fn a_loop_tolerates_a_failure_although_all_its_commands_run_at_once() {
    let (env, id) = ask_for_loop("tolerant", 1, None).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Succeeded).await;
    assert!(note.contains("except for node-") && note.ends_with("which failed"), "{note}");
}
