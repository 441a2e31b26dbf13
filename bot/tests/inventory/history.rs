//! Tests that the past of a workload has all of Petrel's changes, and says where a rollback goes.

use crate::environment::Environment;
use app::commands::reply::Reply;
use ledger::testing::eventually;
use ledger::{RequestFilter, VersionFilter};
use model::{Target, examples};

fn checkout() -> Target {
    Target { uid: None, ..examples::target("checkout") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_by_a_file_has_its_request_in_the_history_and_the_timeline() {
    let env = Environment::new("history_apply").await;
    env.is_known().await;
    let mut manifest = cluster::objects::configured(&env.object("apps/v1", "Deployment", "checkout"));
    manifest["spec"]["replicas"] = 5.into();
    let card = env.ask(&format!("apply shop\n{manifest}")).await;
    env.approve(&card).await;
    let newest = VersionFilter::of(&checkout(), 1);
    let versions = async || env.app.ledger.inventory().versions(&newest).await.unwrap()[0].request;
    let request = eventually("a version that names the request", versions).await;
    for command in ["history", "timeline"] {
        let Reply::Public(card) = env.reply("ann", &format!("{command} deploy/checkout")).await else {
            panic!("{command}")
        };
        let links = card.table.expect(command).links;
        assert!(links.contains(&format!("/requests/{request}")), "{command}: {links:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_skips_a_release_that_was_never_ready_or_made_the_service_worse() {
    let env = Environment::new("history_rollback").await;
    env.is_known().await;
    let inventory = env.app.ledger.inventory();
    let release = async |image: &str, returns_to: Option<&str>| {
        let mut live = env.object("apps/v1", "Deployment", "checkout");
        live["spec"]["template"]["spec"]["containers"][0]["image"] = format!("shop/checkout:{image}").into();
        let count =
            |history: model::ReleaseHistory| serde_json::json!(history)["releases"].as_array().map(Vec::len);
        let known = count(inventory.release_history(&checkout()).await.unwrap());
        env.apply(live);
        env.settled().await;
        eventually("the release", async || {
            let history = inventory.release_history(&checkout()).await.unwrap();
            let name = history.rollback_name();
            count(history) > known && returns_to.is_none_or(|wanted| name.as_deref() == Some(wanted))
        })
        .await;
    };
    release("good", None).await;
    release("slow", Some("good")).await;
    inventory.mark_release_worse(&checkout(), jiff::Timestamp::MAX).await.unwrap();
    release("nope", Some("good")).await;
    release("no-such-tag", Some("good")).await;
    env.ask("rollback deploy/checkout").await;
    let filter = RequestFilter { limit: 1, ..RequestFilter::default() };
    let plan = env.app.ledger.requests().list(&filter).await.unwrap().remove(0).plan;
    assert_eq!(plan.image_change.expect("one image").new, "shop/checkout:good");
}
