//! Tests the inventory: the objects in all clusters, their owners, and their changes.

mod history;
mod load;
mod timeline;

use crate::environment::{self, Environment, ROOM, Shop, actor};
use actions::policy::Principal;
use app::cards::Card;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::reply::Reply;
use jiff::{SignedDuration, Timestamp};
use ledger::{VersionFilter, testing};
use model::examples;
use model::{RequestId, Target};
use simulator::{Practice, PracticeConfig};
use std::time::{Duration, Instant};
use tokio_util::task::TaskTracker;

fn names(card: &Card) -> Vec<&str> {
    card.table.iter().flat_map(|table| &table.rows).map(|row| row[0].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_find_objects_and_those_who_are_responsible() {
    let env = Environment::with("inventory", ROOM).await;
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    checkout["metadata"]["annotations"]["example.org/team"] = "payments".into();
    env.apply(checkout);
    env.answer("ann", "owner deploy/checkout", &["payments"]).await;
    let image = env.object("apps/v1", "Deployment", "checkout");
    let image = image["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap();
    let found = env.answer("ann", &format!("find deploy/ image={image}"), &["checkout"]).await;
    assert_eq!(names(&found), ["checkout"]);
    assert_eq!(found.table.unwrap().links, ["/clusters/prod-eu/shop/deployment/checkout"]);
    env.answer("ann", "find label app=checkout deploy/", &["checkout"]).await;

    env.scale_by_hand(5);
    let owner = env.answer("ann", "owner deploy/checkout", &["→ 5"]).await;
    let last = owner.fields.iter().find(|field| field.label == "Last change").unwrap();
    assert!(last.value.contains("replicas: "), "{last:?}");
    let target = Target { uid: None, ..examples::target("checkout") };
    let newest = VersionFilter::of(&target, 1);
    let request = async || env.app.ledger.inventory().versions(&newest).await.unwrap()[0].request;
    assert_eq!(request().await, None);

    // If Petrel changes an object, the new version names the request.
    env.post("ann", "restart deploy/checkout").await;
    testing::eventually("a version that names the request", request).await;

    // Without a connection to the cluster, the inventory still answers and shows its age.
    env.is_known().await;
    env.faults().refuse(true);
    assert_eq!(names(&env.answer("ann", "find deploy/checkout", &[]).await), ["checkout"]);
    let later = Timestamp::now() + SignedDuration::from_mins(5);
    let notes = env.app.inventory_notes(&["prod-eu".into()], later).await.unwrap();
    assert_eq!(Vec::from_iter(notes.iter().map(ToString::to_string)), ["The data of prod-eu is 5 min old"]);
    for command in ["owner", "versions", "timeline", "drift"] {
        let line = format!("{command} deploy/checkout -n shop -c prod-eu");
        let incoming = IncomingCommand {
            id: RequestId::new(),
            actor: &actor("ann"),
            room: None,
            key: command,
            text: &line,
            now: later,
            sent_at: None,
        };
        let answer = answer_command(&env.app, incoming).await;
        let Ok(Reply::Public(card)) = answer else { panic!("no answer to {line}") };
        assert!(card.text.is_some_and(|text| text.starts_with("The data of prod-eu is")), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forty_clusters_are_one_fleet_although_some_hang_or_lose_their_credentials() {
    const CLUSTERS: usize = 39;
    let folder = tempfile::tempdir().unwrap();
    let (mut clusters, mut config) = (Vec::new(), String::new());
    for number in 0..CLUSTERS {
        let name = format!("edge-{number}");
        let practice = PracticeConfig { name: name.clone(), nodes: 1, ..PracticeConfig::default() };
        let practice = Practice::start(practice).await.unwrap();
        let settings = serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"cluster": name},
            "metadata": {"name": "settings", "namespace": "default"}});
        practice.apply(settings);
        let kubeconfig = practice.kubeconfig();
        match number {
            0..3 => practice.faults().latency(Duration::from_secs(600)),
            3..6 => practice.revoke(&kubeconfig),
            6..9 => practice.faults().latency(Duration::from_millis(300)),
            _ => {}
        }
        let file = folder.path().join(&name);
        std::fs::write(&file, kubeconfig).unwrap();
        config += &format!("[[cluster]]\nname = \"{name}\"\nkubeconfig = \"{}\"\n", file.display());
        clusters.push(practice);
    }
    let env = Environment::with("inventory_fleet", &format!("{config}{ROOM}")).await;
    let found = env.answer("ann", "find settings configmap/", &["33 objects"]).await;
    let notes = found.footer.unwrap();
    for number in 0..6 {
        assert!(notes.contains(&format!("Petrel has not read edge-{number} yet")), "{notes}");
    }
    let begun = Instant::now();
    env.answer("ann", "find settings configmap/", &[]).await;
    // Calls to clusters time out after 10 s, so an answer within 8 s has not waited for one.
    assert!(begun.elapsed() < Duration::from_secs(8), "no answer waits for a cluster");
    let who: Principal = env.app.policy.current().who(&actor("ann")).unwrap();
    assert_eq!(env.app.clusters_for(&who, Timestamp::now()).listed.len(), CLUSTERS + 1);

    // In alphabetical order, edge-9 is the last of the 33 clusters that have the ConfigMap.
    let exists = env.said("ann", "events configmap/settings -n default -c edge-9").await;
    assert!(exists.starts_with("Public(") && !exists.contains("Did you mean"), "{exists}");
    let missing = env.said("ann", "describe configmap/settings -n kube-system -c edge-9").await;
    assert!(missing.contains("/settings -n default -c edge-9`?"), "{missing}");
    // Petrel cannot read edge-3, so it does not know that the workload is missing there.
    env.answer("ann", "find deploy/checkout", &["checkout"]).await;
    let unread = env.said("ann", "restart deploy/checkout -n shop -c edge-3").await;
    assert!(unread.contains("Nothing was changed") && !unread.contains("Did you mean"), "{unread}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_card_names_the_kinds_that_petrel_cannot_watch() {
    let (env, now) = (Environment::new("inventory_gap").await, Timestamp::now());
    env.app.ledger.inventory().mark_inventory_current("limited", &["configmaps".into()], now).await.unwrap();
    let card = Card::titled(app::cards::Tone::Good, "Nothing differs from what people approved");
    let card = env.app.with_staleness_note(card, &["limited".into()], now).await.unwrap();
    assert_eq!(
        card.text.as_deref(),
        Some("Missing or outdated: configmaps, which Petrel cannot watch in one cluster.")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_reach_a_cluster_leaves_its_watcher_to_another_one() {
    let (ledger, reachable, cut_off) =
        (environment::ledger("inventory_route").await, Shop::start().await, Shop::start().await);
    cut_off.practice.faults().fail_share(1.0, 503);
    let replica = |shop: &Shop| {
        let app = environment::app(ledger.clone(), &shop.config(), "");
        heal::intake::watch::start(&app.healer, &TaskTracker::new());
        app.stop.clone().drop_guard()
    };
    let _first = replica(&cut_off);
    testing::eventually("a probe under the lease", async || cut_off.practice.faults().calls() > 0).await;
    let _second = replica(&reachable);
    testing::eventually("the inventory", async || ledger.inventory().watched_clusters().await.unwrap().pop())
        .await;
}
