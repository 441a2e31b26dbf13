//! Tests `apply` for files with Jobs.

use super::apply::{applied, data, settings};
use crate::runner::environment::{Environment, NAMESPACE};
use model::RequestState;
use serde_json::{Value, json};

fn job(script: &str) -> Value {
    let container = json!({"name": "app", "image": "shop/app:1", "command": ["sh", "-c", script]});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"},
        "spec": {"backoffLimit": 0, "template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}})
}

#[tokio::test]
async fn a_file_whose_job_fails_is_undone() {
    let env = Environment::new("apply_job_fails").await;
    let _runner = env.runner("w1").await;
    applied(&env, &[settings(json!({"schema": "1"}))]).await;
    let (_, state, note) = applied(&env, &[settings(json!({"schema": "2"})), job("exit 1")]).await;
    assert_eq!(state, RequestState::RolledBack, "{note}");
    assert!(note.contains("Job migrate failed with exit code 1 in container app"), "{note}");
    assert_eq!(data(&env), Some(json!({"schema": "1"})));

    let (_, state, note) = applied(&env, &[settings(json!({"schema": "2"})), job("true")]).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    let ended = env.practice.get("batch/v1", "Job", Some(NAMESPACE), "migrate").unwrap();
    assert_eq!(ended["status"]["succeeded"], 1);
}

#[tokio::test]
async fn the_result_of_a_job_that_deletes_itself_counts() {
    let env = Environment::new("apply_job_ttl").await;
    let _runner = env.runner("w1").await;
    for (script, expected) in [("exit 1", RequestState::RolledBack), ("true", RequestState::Succeeded)] {
        let mut job = job(script);
        job["spec"]["ttlSecondsAfterFinished"] = 0.into();
        let (_, state, note) = applied(&env, &[job]).await;
        assert_eq!(state, expected, "{note}");
    }
}

#[tokio::test]
async fn a_suspended_job_counts_when_a_file_resumes_it() {
    let env = Environment::new("apply_job_suspended").await;
    let _runner = env.runner("w1").await;
    for is_suspended in [true, false] {
        let mut job = job("exit 1");
        job["spec"]["suspend"] = is_suspended.into();
        let (_, state, note) = applied(&env, &[job]).await;
        assert_eq!(state == RequestState::Succeeded, is_suspended, "{note}");
    }
}
