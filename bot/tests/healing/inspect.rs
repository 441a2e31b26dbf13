//! Tests the cards of inspections, and the incidents that serious findings open.

use crate::environment::{Environment, ROOM};
use app::cards::Card;
use ledger::testing::eventually;
use model::incident::Incident;
use serde_json::json;

/// Returns when the inventory has the Deployment.
async fn deploy(env: &Environment, image: &str) {
    let labels = json!({"app": "site"});
    let pod =
        json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": image}]}});
    env.apply(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "site", "namespace": "shop"},
        "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": pod},
    }));
    let (kinds, image) = (vec!["Deployment".into()], Some(image.into()));
    let filter = ledger::InventoryFilter { kinds, image, limit: 1, ..Default::default() };
    let is_known = async || !env.app.ledger.inventory().list(&filter).await.unwrap().is_empty();
    eventually("the Deployment in the inventory", is_known).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inspection_says_what_is_new_and_what_is_solved() {
    let env = Environment::new("inspect_compare").await;
    let line = "inspect prod-eu --only images";
    assert!(env.said("ann", line).await.contains("0 findings, 0 new, 0 solved"));
    deploy(&env, "registry.shop.example/site:latest").await;
    let found = env.said("ann", line).await;
    assert!(found.contains("1 finding, 1 new, 0 solved"), "{found}");
    assert!(
        found.contains("Images without a fixed version") && found.contains("shop/Deployment site"),
        "{found}"
    );
    assert!(env.said("ann", "inspect").await.contains("prod-eu: "), "the room has a default cluster");
    deploy(&env, "registry.shop.example/site:1.2").await;
    assert!(env.said("ann", line).await.contains("0 findings, 0 new, 1 solved"));
    assert!(env.said("ann", "inspect --only imags").await.contains("There is no check `imags`"));
}

/// Configuration of a service that does not respond.
const ENDPOINT: &str = "[[cluster.endpoint]]\nname = \"billing\"\nurl = \"http://127.0.0.1:1\"\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn findings_end_when_their_cluster_is_no_longer_configured() {
    let env = Environment::with("inspect_removed", &format!("{ENDPOINT}{ROOM}")).await;
    let app = &env.app;
    let open = async || app.ledger.incidents().list(true, 9).await.unwrap().len();
    env.said("ann", "inspect --only endpoints").await;
    eventually("an incident", async || open().await == 1).await;
    app.clusters.replace(Vec::new());
    eventually("its end", async || open().await == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finding_with_a_rule_is_checked_again_and_one_of_a_removed_condition_ends() {
    let folder = tempfile::tempdir().unwrap();
    let config = format!("{ROOM}[heal]\nrules = {:?}\n", folder.path());
    let env = Environment::with("inspect_recheck", &config).await;
    let define = |checks: &str| {
        let rule = r#"on finding "Wrong" { then [ restart("deploy/checkout") ] }"#;
        std::fs::write(folder.path().join("a.heal"), format!("inspection \"own\" {{\n{checks}\n}}\n{rule}"))
            .unwrap();
        env.app.healer.rules.reload().unwrap();
    };
    let condition =
        |number: u32| format!(r#"check exec "echo {number}" -> parse("([0-9]+)") < 5 else "Wrong""#);
    let open = async || env.app.ledger.incidents().list(true, 9).await.unwrap().len();
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    let inspect = || Box::pin(env.said("ann", "inspect --only own"));
    for is_removed in [false, true] {
        define(&condition(9));
        inspect().await;
        eventually("an incident", async || open().await == 1).await;
        if is_removed {
            define("check images");
            inspect().await;
        } else {
            let incident = async || env.app.ledger.incidents().list(true, 9).await.unwrap().remove(0).0;
            eventually("a fix", async || !incident().await.healings.is_empty()).await;
            define(&condition(1));
            app::workers::inspect::recheck(&env.app, &cluster).await.unwrap();
        }
        eventually("its end", async || open().await == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_serious_finding_opens_an_incident_until_somebody_accepts_it() {
    let env = Environment::with("inspect_event", &format!("{ENDPOINT}{ROOM}")).await;
    let incidents = async |open| env.app.ledger.incidents().list(open, 9).await.unwrap();
    env.said("ann", "inspect --only endpoints").await;
    let (incident, _): (Incident, _) =
        eventually("an incident", async || incidents(true).await.into_iter().next()).await;
    assert!(incident.names.contains("EndpointDoesNotAnswer"), "{incident:?}");
    env.said("ann", "inspect --only endpoints").await;

    let results = heal::inspection::latest(&env.app.healer, "prod-eu").await.unwrap();
    let id = results["endpoints"].findings[0].objects[0].short();
    let accept = format!("inspect accept {id} 7d --why \"moves on Monday\"");
    assert!(env.post("ann", &accept).await.unwrap().contains("Accepted until"));
    eventually("its end", async || incidents(true).await.is_empty()).await;
    let again = env.said("ann", "inspect --only endpoints").await;
    assert!(again.contains("0 findings"), "{again}");
    let entries = env.records("finding.accepted").await;
    assert_eq!((entries.len(), &entries[0].body["accepted"]["why"]), (1, &json!("moves on Monday")));
    assert_eq!(incidents(false).await.len(), 1, "the accepted finding opens no other incident");

    for answer in ["No longer accepted", "is not accepted"] {
        assert!(env.post("ann", &format!("inspect accept {id} --end")).await.unwrap().contains(answer));
    }
    assert_eq!(env.records("finding.reopened").await.len(), 1);
    env.post("ann", "inspect --only endpoints").await;
    eventually("an incident again", async || incidents(true).await.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_person_sees_only_findings_about_what_they_may_describe() {
    let policy = r#"
person = [
    { name = "ann", identities = ["console:ann"] },
    { name = "eve", identities = ["console:eve"] },
]
rule = [
    { name = "eve reads nothing in the shop", action = "query", decide = "refuse",
      when = 'actor.person == "eve" && target.namespace == "shop"' },
]
"#;
    let env = Environment::under(policy, "inspect_readers", ROOM).await;
    let line = "inspect prod-eu --only probes";
    assert!(env.said("ann", line).await.contains("checkout"));
    let hers = env.said("eve", line).await;
    assert!(hers.contains("0 findings") && !hers.contains("checkout"), "{hers}");
    let results = heal::inspection::latest(&env.app.healer, "prod-eu").await.unwrap();
    let id = results["probes"].findings[0].objects[0].short();
    let refused = env.post("eve", &format!("inspect accept {id} --why x")).await.unwrap();
    assert!(refused.contains("There is no such finding"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manual_inspection_posts_the_news_of_scheduled_checks() {
    let folder = tempfile::tempdir().unwrap();
    let rules = "inspection \"rarely\" {\n  every \"0 0 6 1 1 *\"\n  check images\n}\n";
    std::fs::write(folder.path().join("a.heal"), rules).unwrap();
    let config = format!("{ROOM}[heal]\nrules = {:?}\n", folder.path());
    let env = Environment::with("inspect_manual", &config).await;
    env.app.healer.rules.reload().unwrap();
    deploy(&env, "registry.shop.example/site:latest").await;
    env.said("ann", "inspect").await;
    let news = env.titled("ops", "ann", "inspection results").await;
    assert!(news.text.as_deref().is_some_and(|text| text.starts_with("1 new, 0 solved")), "{news:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scheduled_inspection_tells_the_room_only_what_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let rules = "inspection \"often\" {\n  in \"prod-*\"\n  every \"* * * * * *\"\n  check images\n  check promql(\"up\") == 1\n}\n";
    std::fs::write(folder.path().join("a.heal"), rules).unwrap();
    let config = format!("{ROOM}[heal]\nrules = {:?}\n", folder.path());
    let env = Environment::with("inspect_schedule", &config).await;
    env.app.healer.rules.reload().unwrap();
    let news = async |at: usize, counts: &str| {
        let card: Card = eventually(counts, async || env.cards("ops", "ann").await.into_iter().nth(at)).await;
        assert_eq!(card.title, "prod-eu: inspection results", "rooms without rights see the title");
        assert!(card.text.as_deref().is_some_and(|text| text.starts_with(counts)), "{card:?}");
        card
    };
    let first = news(0, "1 new, 0 solved").await;
    let (title, text) = (&first.fields[0].label, &first.fields[0].value);
    assert_eq!(title, "promql(\"up\") == 1");
    assert!(text.contains("could not be checked"), "there is no Prometheus: {text}");

    deploy(&env, "registry.shop.example/site:latest").await;
    let second = news(1, "1 new, 0 solved").await;
    let titles = |card: &Card| card.fields.iter().map(|field| field.label.clone()).collect::<Vec<_>>();
    assert_eq!(titles(&second), ["Images without a fixed version"]);
    deploy(&env, "registry.shop.example/site:1.2").await;
    let third = news(2, "0 new, 1 solved").await;
    assert_eq!(titles(&third), ["Solved"]);
    assert_eq!(env.cards("ops", "ann").await.len(), 3, "it also ran between the changes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missed_inspection_runs_late_even_if_one_of_its_checks_is_new() {
    let folder = tempfile::tempdir().unwrap();
    let rules = "inspection \"hourly\" {\n  in \"prod-*\"\n  every \"0 0 * * * *\"\n  check images\n  check probes\n}\n";
    std::fs::write(folder.path().join("a.heal"), rules).unwrap();
    let env =
        Environment::with("inspect_missed", &format!("{ROOM}[heal]\nrules = {:?}\n", folder.path())).await;
    env.app.healer.rules.reload().unwrap();
    env.said("ann", "inspect prod-eu --only images").await;
    let after_restart = chrono::Utc::now() + chrono::TimeDelta::hours(1);
    let due = app::workers::inspect::claim_due(&env.app, &mut Default::default(), after_restart).await;
    assert_eq!(due.len(), 1);
}
