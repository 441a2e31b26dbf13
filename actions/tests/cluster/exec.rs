//! Tests commands in containers of a practice cluster.

use crate::environment::Environment;
use cluster::{Cluster, ClusterError, Permit};
use connect::host::{ExecLimits, ExecOutput};
use model::ObjectRef;
use std::time::Duration;

const BOUNDS: ExecLimits = ExecLimits { takes: Duration::from_secs(5), prints: 4 << 10 };

fn pod(name: &str) -> ObjectRef {
    ObjectRef::new("v1", "Pod", Some("shop"), name)
}

async fn run(cluster: &Cluster, name: &str, words: &[&str]) -> Result<ExecOutput, ClusterError> {
    let words: Vec<String> = words.iter().map(|word| (*word).to_string()).collect();
    cluster.exec(Permit::FOR_TESTS, &pod(name), Some("app"), &words, BOUNDS).await
}

#[tokio::test]
async fn a_command_runs_without_a_shell_and_returns_its_exit_code() {
    let environment = Environment::shop().await;
    let name = environment.pods("checkout").await.remove(0);
    environment.practice.on_exec(|exec| match exec.command[0].as_str() {
        "echo" => Some(simulator::Executed {
            stdout: exec.command[1..].join("|"),
            stderr: "warned".into(),
            code: 0,
        }),
        "false" => Some(simulator::Executed { stderr: "no\n".into(), code: 3, ..Default::default() }),
        "yes" => Some(simulator::Executed { stdout: "y\n".repeat(10_000), ..Default::default() }),
        _ => None,
    });
    let done = run(&environment.cluster, &name, &["echo", "a b", "$(c)", "é&f=g", ""]).await.unwrap();
    assert_eq!((done.code, done.stdout.as_str(), done.stderr.as_str()), (0, "a b|$(c)|é&f=g|", "warned"));
    let failed = run(&environment.cluster, &name, &["false"]).await.unwrap();
    assert_eq!(failed.code, 3);
    assert_eq!(cluster::output_of(failed).unwrap_err().to_string(), "the command ended with code 3: no");
    let missing = run(&environment.cluster, &name, &["missing"]).await.unwrap_err();
    assert!(
        matches!(&missing, ClusterError::Command { message } if message.contains("not found in $PATH")),
        "{missing}"
    );
    let much = run(&environment.cluster, &name, &["yes"]).await.unwrap_err();
    assert!(
        matches!(&much, ClusterError::Command { message } if message.contains("more than 4096 bytes")),
        "{much}"
    );
}

#[tokio::test]
async fn commands_that_cannot_run_return_the_reason() {
    let environment = Environment::shop().await;
    let name = environment.pods("checkout").await.remove(0);
    environment.practice.on_exec(|_| Some(simulator::Executed::default()));
    let gone = run(&environment.cluster, "no-such-pod", &["true"]).await.unwrap_err();
    assert!(matches!(gone, ClusterError::NotFound { .. }), "{gone}");
    let kubeconfig = environment.practice.limited_kubeconfig(&[("pods", &["get", "list"])]);
    let forbidden = run(&environment.also(&kubeconfig, 5), &name, &["true"]).await.unwrap_err();
    assert!(
        matches!(&forbidden, ClusterError::Forbidden { message } if message.contains("pods/exec")),
        "{forbidden}"
    );
    let kubeconfig = environment.practice.limited_kubeconfig(&[("pods/exec", &["get", "create"])]);
    assert_eq!(run(&environment.also(&kubeconfig, 5), &name, &["true"]).await.unwrap().code, 0);
    environment.practice.faults().fail_next(1, 503);
    assert!(run(&environment.cluster, &name, &["true"]).await.is_err());
}

#[tokio::test]
async fn a_command_that_does_not_end_is_abandoned() {
    let environment = Environment::shop().await;
    let name = environment.pods("checkout").await.remove(0);
    let slow = environment.also(&environment.practice.kubeconfig(), 1);
    // Petrel cannot know whether the command ran, because no response arrives in time.
    environment.practice.faults().latency(Duration::from_secs(3));
    let late = run(&slow, &name, &["true"]).await.unwrap_err();
    assert!(matches!(late, ClusterError::Unreachable { .. }), "{late}");
}
