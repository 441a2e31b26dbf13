//! Tests Petrel during faults of the database and of clusters. It loses and repeats nothing, and
//! tells people clearly what is wrong.

use serde_json::json;
use standins::{http, wait};
use tests::environment::Environment;

#[tokio::test]
async fn broken_database_connections_repeat_nothing() {
    let env = Environment::with_replicas(2).await.expect("an environment");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let (ann, at) = (env.api("ann"), env.scope_options());
    let mut ids = Vec::new();
    for _ in 0..8 {
        let id = ann.request_for(&format!("restart deploy/checkout{at}")).await;
        for _ in 0..3 {
            env.proxy.cut();
            tokio::task::yield_now().await;
        }
        env.succeeds(&id).await;
        ids.push(id);
    }
    if env.cluster.is_own() {
        assert_eq!(env.cluster.effects().len(), ids.len(), "one effect per request");
    }
}

#[tokio::test]
async fn a_database_that_restarts_under_running_requests_loses_and_repeats_nothing() {
    let mut env = Environment::with_own_database(2).await.expect("an environment");
    for n in 0..4 {
        env.cluster.deployment(&format!("app-{n}"), 1).await.expect("a deployment");
    }
    let (ann, at) = (env.api("ann"), env.scope_options());
    let mut ids = Vec::new();
    for _ in 0..3 {
        for n in 0..4 {
            ids.push(ann.request_for(&format!("restart deploy/app-{n}{at}")).await);
        }
        env.restart_database().await.expect("the database is back");
    }
    for id in &ids {
        env.succeeds(id).await;
    }
    if env.cluster.is_own() {
        assert_eq!(env.cluster.effects().len(), ids.len(), "one effect per request");
    }
    env.stop_database().await.expect("the database ends");
}

#[tokio::test]
async fn the_inventory_is_repaired_after_the_database_has_lost_commits() {
    let mut env = Environment::with_own_database(0).await.expect("an environment");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    env.start().await.expect("a replica");
    let owner = sqlx::PgPool::connect(&env.owner_url).await.expect("a connection");
    let lose = || async {
        let deletion =
            sqlx::query("delete from known_object where kind = 'Deployment' and name = 'checkout'");
        (deletion.execute(&owner).await.ok()?.rows_affected() > 0).then_some(())
    };
    wait::until("the Deployment in the inventory", lose).await;
    env.restart_database().await.expect("the database is back");
    wait::until("the Deployment in the inventory again", lose).await;
    env.stop_database().await.expect("the database ends");
}

#[tokio::test]
async fn people_are_told_when_the_database_is_away_and_work_continues_afterwards() {
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let (ann, bob, at) = (env.api("ann"), env.api("bob"), env.scope_options());
    let id = ann.request_for(&format!("scale deploy/checkout 2{at}")).await;

    env.proxy.refuse(true);
    let (status, answer) = ann
        .call(
            reqwest::Method::POST,
            "/ask",
            Some("during"),
            Some(json!({"line": format!("restart deploy/checkout{at}")})),
        )
        .await
        .expect("an answer without the database");
    assert_eq!(status, 503, "{answer}");
    assert!(answer["detail"].as_str().is_some_and(|text| text.contains("database")), "{answer}");
    let ready =
        http::client().get(format!("{}/readyz", env.replicas[0].base)).send().await.expect("an answer");
    assert_eq!(ready.status(), 503, "not ready without its database");

    env.proxy.refuse(false);
    wait::until("the vote to be accepted", || async {
        bob.vote(&id, "approve", None).await.ok().filter(|(status, _)| status.is_success()).map(|_| ())
    })
    .await;
    env.succeeds(&id).await;
}
