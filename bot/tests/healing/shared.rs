//! Tests many workloads with one cause, and what the hourly limits count.

use super::{folder_with_rule, heal_config};
use crate::environment::{self, Environment, POLICY, ROOM, Shop, report};
use actions::policy::Scope;
use app::cards::{draw, incident};
use app::chat::{outbox, platform::ConsoleRooms};
use heal::react::reconciler::{handle, reconcile};
use heal::why::{Limits, Question, ReadRight, SharedReads, Sharing, ask};
use ledger::testing::eventually;
use ledger::{RequestFilter, VersionFilter};
use model::incident::{Group, Handling, Incident};
use model::{Decision, Request, RequestState, Target};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::TaskTracker;

const IMAGE: &str = "registry.example/shop/app:1.0";

/// Follows the table `[[cluster]]`. Only the tests report problems.
fn config(heal: &str) -> String {
    format!("watch = false\n{heal}pack = true\n{ROOM}notices = [\"incidents\"]\n")
}

/// Starts Petrel with an inventory, and without other workers.
async fn without_workers(name: &str, heal: &str) -> Environment {
    let shop = Shop::start().await;
    let app = environment::app(shop.ledger(name).await, &(shop.config() + &config(heal)), POLICY);
    app.healer.rules.reload().unwrap();
    heal::intake::watch::start(&app.healer, &TaskTracker::new());
    let env = Environment { app, shop };
    env.is_known().await;
    env
}

fn advance(env: &Environment, seconds: u64) {
    env.shop.practice.clock().advance(Duration::from_secs(seconds));
}

fn deployment(namespace: &str, name: &str, pod: &Value) -> Value {
    let labels = json!({"app": name});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": namespace},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
}

fn reader(name: &str, map: &str, image: &str) -> Value {
    let container = json!({"name": "app", "image": image, "envFrom": [{"configMapRef": {"name": map}}]});
    deployment("shop", name, &json!({"containers": [container]}))
}

/// Writes a ConfigMap, and waits until the inventory has it as this version.
async fn configure(env: &Environment, name: &str, mode: &str, version: u32) {
    advance(env, 3);
    let metadata = json!({"name": name, "namespace": "shop"});
    env.apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"MODE": mode}}));
    let newest = VersionFilter::of(&Target::new("prod-eu", Some("shop"), "ConfigMap", name), 1);
    eventually("the version", async || {
        let versions = env.app.ledger.inventory().versions(&newest).await.unwrap();
        versions.first().is_some_and(|one| one.number == version)
    })
    .await;
    advance(env, 3);
}

/// Creates a ConfigMap with its readers, and then breaks it. Pods notice that when they start.
async fn break_config_map(env: &Environment, map: &str, readers: &[&str]) {
    configure(env, map, "good", 1).await;
    readers.iter().for_each(|name| env.apply(reader(name, map, IMAGE)));
    env.settled().await;
    configure(env, map, "crash", 2).await;
}

async fn fire(env: &Environment, all: impl IntoIterator<Item = Value>) {
    let now = env.app.now();
    let alert = |mut labels: Value| {
        labels["cluster"] = "prod-eu".into();
        json!({"status": "firing", "startsAt": now, "labels": labels})
    };
    report(&env.app, all.into_iter().map(alert).collect(), now).await;
}

fn labels(alert: &str, namespace: &str, workload: &str) -> Value {
    json!({"alertname": alert, "severity": "critical", "namespace": namespace, "deployment": workload})
}

/// Replaces the pods of some readers, and reports their crashes.
async fn crash(env: &Environment, readers: &[&str]) {
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    for name in readers {
        let selector = format!("app={name}");
        let pods = async || cluster.list("v1", "Pod", Some("shop"), Some(&selector), None, 9).await.unwrap();
        for pod in pods().await {
            env.delete("v1", "Pod", Some("shop"), pod["metadata"]["name"].as_str().unwrap());
        }
        eventually("a crash", async || json!(pods().await).to_string().contains("CrashLoopBackOff")).await;
    }
    fire(env, readers.iter().map(|name| labels("KubePodCrashLooping", "shop", name))).await;
}

async fn open_incidents(env: &Environment) -> Vec<(Incident, Handling)> {
    env.app.ledger.incidents().list(true, 99).await.unwrap()
}

async fn reconcile_one(env: &Environment, incident: (Incident, Handling)) {
    // Planning needs nearly a whole stack in a debug build.
    let (healer, now) = (env.app.healer.clone(), env.app.now());
    tokio::spawn(async move { reconcile(&healer, incident, now).await }).await.unwrap().unwrap();
}

async fn reconcile_all(env: &Environment) {
    let mut open = open_incidents(env).await;
    open.sort_by_key(|(incident, _)| !matches!(incident.group, Group::Node { .. }));
    for incident in open {
        reconcile_one(env, incident).await;
    }
}

async fn requests(env: &Environment, state: RequestState) -> Vec<Request> {
    let filter = RequestFilter { states: vec![state], limit: 99, ..RequestFilter::default() };
    env.app.ledger.requests().list(&filter).await.unwrap()
}

/// Describes each request that waits, such as `one: a b` for a ConfigMap and its restarts.
async fn proposals(env: &Environment) -> Vec<String> {
    let words = |request: Request| {
        let list = request.ask.parameters["restart"].as_str().unwrap_or_default().replace("deployment/", "");
        let mut readers = Vec::from_iter(list.split(','));
        readers.sort_unstable();
        format!("{}: {}", request.ask.target.name, readers.join(" "))
    };
    let mut all = Vec::from_iter(requests(env, RequestState::Awaiting).await.into_iter().map(words));
    all.sort();
    all
}

async fn reconcile_until(env: &Environment, expected: &[&str]) {
    eventually("the proposals", async || {
        reconcile_all(env).await;
        advance(env, 11);
        let found = proposals(env).await;
        if found == expected { Ok(()) } else { Err((found, open_incidents(env).await)) }
    })
    .await;
}

/// Delivers the cards, and returns the text of each.
async fn delivered(env: &Environment) -> Vec<String> {
    tokio::spawn(outbox::work(env.app.clone(), Arc::new(ConsoleRooms(env.app.ledger.clone()))));
    eventually("an empty outbox", async || env.app.ledger.gauges().await.unwrap().undelivered_cards == 0)
        .await;
    env.cards("ops", "ann").await.iter().map(|card| draw::text(card, str::to_string)).collect()
}

fn is_restarted(env: &Environment, name: &str) -> bool {
    env.object("apps/v1", "Deployment", name)["spec"]["template"].to_string().contains("restartedAt")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_bad_config_map_gets_one_card_and_one_request_that_later_readers_join() {
    let env = without_workers("shared_two_maps", "[heal]\n").await;
    break_config_map(&env, "one", &["a", "b", "c", "late"]).await;
    break_config_map(&env, "two", &["x", "y"]).await;
    crash(&env, &["a", "b", "c", "x", "y"]).await;
    reconcile_until(&env, &["one: a b c", "two: x y"]).await;
    crash(&env, &["late"]).await;
    reconcile_until(&env, &["one: a b c late", "two: x y"]).await;
    let cards = delivered(&env).await;
    assert!(cards.len() == 2 && cards.iter().all(|card| card.contains("ConfigMap")), "{cards:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_several_workloads_needs_the_approvals_of_each_and_repairs_them_all() {
    let first = r#"rule = [
    { name = "b needs two", action = "*", when = 'target.name == "b"', decide = "approve", votes = 2, from = ["sre"] },
    { name = "alone", action = "*", when = 'healing_rule == "petrel/restore-configuration"', decide = "allow" },"#;
    let env =
        Environment::under(&POLICY.replace("rule = [", first), "shared_repair", &config("[heal]\n")).await;
    env.app.healer.rules.reload().unwrap();
    env.is_known().await;
    break_config_map(&env, "one", &["a", "b", "c", "unharmed"]).await;
    crash(&env, &["a", "b", "c"]).await;
    eventually("the proposal", async || {
        let found = proposals(&env).await;
        if found == ["one: a b c"] {
            return Ok(());
        }
        advance(&env, 1);
        Err(found)
    })
    .await;
    let request = requests(&env, RequestState::Awaiting).await.remove(0);
    assert!(matches!(&request.decision, Decision::Needs { quorum, .. } if quorum.votes == 2), "{request:?}");
    for person in ["bob", "cat"] {
        env.said(person, &format!("approve {} prod-eu", request.id)).await;
    }
    eventually("the repair", async || {
        let request = env.app.ledger.requests().view(request.id).await.unwrap().unwrap().request;
        if request.has_succeeded { Ok(()) } else { Err((request.state, request.note)) }
    })
    .await;
    assert_eq!(env.object("v1", "ConfigMap", "one")["data"]["MODE"], "good");
    assert_eq!(["a", "b", "c", "unharmed"].map(|name| is_restarted(&env, name)), [true, true, true, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_restarts_need_approval_and_stop_if_the_first_workload_does_not_recover() {
    let first = "rule = [\n{ name = \"at once\", action = \"restore\", decide = \"allow\" },";
    let env =
        Environment::under(&POLICY.replace("rule = [", first), "shared_stop", &config("[heal]\n")).await;
    env.is_known().await;
    break_config_map(&env, "one", &["b"]).await;
    env.apply(reader("a", "one", "registry.example/shop/app:crash"));
    env.settled().await;
    let answer = env.said("ann", "restore configmap/one 1 --restart deploy/a,deploy/b").await;
    let id = requests(&env, RequestState::Awaiting).await.first().unwrap_or_else(|| panic!("{answer}")).id;
    env.said("bob", &format!("approve {id} prod-eu")).await;
    eventually("the first restart", async || is_restarted(&env, "a")).await;
    eventually("the stop", async || {
        advance(&env, 5);
        let view = env.app.ledger.requests().view(id).await.unwrap().unwrap();
        if view.run.as_ref().is_some_and(|run| run.asks().is_some()) { Ok(()) } else { Err(view.run) }
    })
    .await;
    assert!(!is_restarted(&env, "b"));
    assert_eq!(env.object("v1", "ConfigMap", "one")["data"]["MODE"], "good", "the bad value stays away");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_zone_is_one_card_whose_list_needs_the_rights_for_each_namespace() {
    let env = without_workers("shared_zone", "[heal]\n").await;
    env.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "bank"}}));
    env.apply(simulator::node(4));
    let places = [("shop", "node-1"), ("bank", "node-4")];
    for (namespace, node) in places {
        let containers = json!([{"name": "app", "image": IMAGE}]);
        let pod = json!({"nodeSelector": {"kubernetes.io/hostname": node}, "containers": containers});
        env.apply(deployment(namespace, "a", &pod));
    }
    env.settled().await;
    for (_, name) in places {
        let mut node = env.shop.practice.get("v1", "Node", None, name).unwrap();
        node["metadata"]["annotations"]["practice.petrel.dev/fault"] = "node-not-ready".into();
        env.apply(node);
    }
    let nodes = ledger::InventoryFilter {
        clusters: vec!["prod-eu".into()],
        kinds: vec!["Node".into()],
        limit: 9,
        ..Default::default()
    };
    eventually("the failed nodes", async || {
        let known = env.app.ledger.inventory().list(&nodes).await.unwrap();
        known.iter().filter(|node| node.details.phase.as_deref() == Some("NotReady")).count() == 2
    })
    .await;
    let alerts = places.into_iter().flat_map(|(namespace, node)| {
        [json!({"alertname": "KubeNodeNotReady", "node": node}), labels("Short", namespace, "a")]
    });
    fire(&env, alerts).await;
    let first = eventually("one cause", async || {
        reconcile_all(&env).await;
        advance(&env, 11);
        let mut open = open_incidents(&env).await;
        open.retain(|(_, handling)| handling.parent().is_none());
        if open.len() == 1 { Ok(open[0].0.id) } else { Err(open) }
    })
    .await;
    let card = incident::incident(&env.app, first, false, env.app.now()).await.unwrap().unwrap();
    let needs = [&card.guard.needs[..], &card.guard.symptoms[..]].concat();
    for (namespace, _) in places {
        assert!(needs.iter().any(|access| access.scope == Scope::Namespace(namespace.into())), "{needs:?}");
    }
    let cards = delivered(&env).await;
    assert!(cards.len() == 1 && cards[0].contains("Most nodes of zone b are down."), "{cards:#?}");
    assert!(proposals(&env).await.is_empty(), "a drain does not help");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_a_namespace_counts_automatic_fixes_and_no_proposals() {
    let rules = folder_with_rule(&format!(
        "{}on alert \"Busy\" {{ then [ scale(workload, replicas: +1) ] }}",
        super::RESTART_RULE
    ));
    let env = without_workers("shared_limits", &heal_config(rules.path())).await;
    let pod = json!({"containers": [{"name": "app", "image": IMAGE}]});
    // The policy allows a restart, and asks for an approval of a scale.
    for alert in ["Busy", "Sick"] {
        let names = Vec::from_iter((0..11).map(|number| format!("{}-{number}", alert.to_lowercase())));
        names.iter().for_each(|name| env.apply(deployment("shop", name, &pod)));
        env.settled().await;
        fire(&env, names.iter().map(|name| labels(alert, "shop", name))).await;
        reconcile_all(&env).await;
        // Together, the incidents would be a storm.
        advance(&env, 360);
    }
    assert_eq!(requests(&env, RequestState::Approved).await.len(), 10);
    let waiting = requests(&env, RequestState::Awaiting).await;
    let reasons = Vec::from_iter(waiting.iter().filter_map(|one| one.ask.approval_reason.as_deref()));
    assert_eq!(waiting.len(), 12);
    assert_eq!(reasons, ["automatic fixes have changed 10 workloads of the namespace within an hour"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_needs_approval_after_a_failed_look_and_is_withdrawn_if_the_next_finds_a_symptom() {
    // The policy allows a restart.
    let rules = folder_with_rule(r#"on alert "Errors" { then [ restart(workload) ] }"#);
    let shop = Shop::start().await;
    let config = shop.config() + &heal_config(rules.path());
    let env =
        Environment { app: environment::app(shop.ledger("shared_unread").await, &config, POLICY), shop };
    env.app.healer.rules.reload().unwrap();
    let url = json!([{"name": "URL", "value": "http://ledger"}]);
    env.apply(deployment(
        "shop",
        "orders",
        &json!({"containers": [{"name": "app", "image": IMAGE, "env": url}]}),
    ));
    env.apply(deployment(
        "shop",
        "ledger",
        &json!({"containers": [{"name": "app", "image": "shop/app:crash"}]}),
    ));
    let spec = json!({"selector": {"app": "ledger"}, "ports": [{"port": 80}]});
    let metadata = json!({"name": "ledger", "namespace": "shop"});
    env.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
    env.settled().await;
    env.faults().fail_only("/services");
    env.faults().fail_share(1.0, 500);
    fire(&env, [labels("Errors", "shop", "orders")]).await;
    reconcile_until(&env, &["orders: "]).await;
    assert!(open_incidents(&env).await[0].1.is_cause_unread());
    let reason = requests(&env, RequestState::Awaiting).await.remove(0).ask.approval_reason;
    assert!(reason.as_deref().is_some_and(|why| why.contains("could not look for the cause")), "{reason:?}");
    env.faults().clear();
    reconcile_until(&env, &[]).await;
    let withdrawn = requests(&env, RequestState::Cancelled).await;
    let (incident, handling) = open_incidents(&env).await.remove(0);
    assert!(withdrawn.len() == 1 && handling.is_symptom(&incident.group), "{handling:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_config_map_that_somebody_has_repaired_loses_its_proposal() {
    let env = without_workers("shared_by_hand", "[heal]\n").await;
    break_config_map(&env, "one", &["a", "b"]).await;
    crash(&env, &["a", "b"]).await;
    reconcile_until(&env, &["one: a b"]).await;
    configure(&env, "one", "better", 3).await;
    for _ in 0..3 {
        reconcile_all(&env).await;
        advance(&env, 11);
        assert_eq!(proposals(&env).await, Vec::<String>::new());
    }
}

/// Creates workloads, and waits until the inventory has their releases.
async fn release(env: &Environment, names: &[String], image: &str) {
    let pod = json!({"containers": [{"name": "app", "image": image}]});
    names.iter().for_each(|name| env.apply(deployment("shop", name, &pod)));
    env.settled().await;
    for name in names {
        let target = Target::new("prod-eu", Some("shop"), "Deployment", name);
        let (ledger, workload) = (&env.app.ledger, env.object("apps/v1", "Deployment", name));
        let uid = workload["metadata"]["uid"].as_str().unwrap();
        let digest = actions::watcher::release_digest(ledger.keys(), uid, &workload["spec"]["template"]);
        eventually("the release", async || {
            ledger.inventory().release_history(&target).await.unwrap().runs(&digest)
        })
        .await;
    }
}

async fn have_crashed(env: &Environment, count: usize) {
    let cluster = env.app.clusters.get("prod-eu").unwrap();
    eventually("the crashes", async || {
        let pods = cluster.list("v1", "Pod", Some("shop"), None, None, 999).await.unwrap();
        pods.iter().filter(|pod| pod.to_string().contains("CrashLoopBackOff")).count() == count
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_crashing_workloads_get_a_look_and_evidence_for_at_most_two_calls_each() {
    let env = without_workers("shared_calls", "[heal]\n").await;
    let names = Vec::from_iter((0..80).map(|number| format!("app-{number}")));
    release(&env, &names, "shop/app:crash").await;
    have_crashed(&env, names.len()).await;
    fire(&env, names.iter().map(|name| labels("KubePodCrashLooping", "shop", name))).await;
    let (open, before) = (open_incidents(&env).await, env.faults().calls());
    assert_eq!(open.len(), names.len());
    let mut tasks = tokio::task::JoinSet::new();
    for incident in open {
        let healer = env.app.healer.clone();
        tasks.spawn(async move { Box::pin(handle(&healer, incident)).await.unwrap() });
    }
    tasks.join_all().await;
    let has_evidence = |(_, handling): &(Incident, Handling)| handling.seen.is_some();
    eventually("the evidence", async || open_incidents(&env).await.iter().all(has_evidence)).await;
    let calls = env.faults().calls() - before;
    assert!(calls <= 2 * names.len() as u64, "{calls} calls");
    for (incident, handling) in open_incidents(&env).await {
        let Group::Workload { workload, .. } = &incident.group else { panic!("{incident:?}") };
        let (look, seen) = (handling.diagnosis.as_ref().unwrap(), handling.seen.as_ref().unwrap());
        assert!(!look.is_unread, "{look:?}");
        let is_own = |pod: &str| pod.starts_with(&format!("{}-", workload.name));
        assert!(seen.pod.as_deref().is_some_and(is_own) && !seen.log.is_empty(), "{seen:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_look_does_not_use_a_list_from_before_the_last_release_of_its_workload() {
    let env = without_workers("shared_stale", "[heal]\n").await;
    let names = Vec::from_iter((0..4).map(|number| format!("app-{number}")));
    release(&env, &names, IMAGE).await;
    advance(&env, 3);
    let (cluster, now) = (&env.app.clusters.get("prod-eu").unwrap(), env.app.now());
    let sharing = Sharing { reads: SharedReads::default(), after: now - Duration::from_secs(1) };
    // All looks have the same time, so that only the release can outdate the lists.
    let look = async |name: &str| {
        let question = Question {
            cluster,
            ledger: Some(&env.app.ledger),
            sharing: Some(sharing.clone()),
            scope: diagnosis::Scope::Workload(diagnosis::ObjectRef::new("Deployment", "shop", name)),
            alert: None,
            now,
            limits: Limits::PERSON,
            rights: &|_: &str| ReadRight::Logs,
        };
        Box::pin(ask(question)).await.unwrap().findings
    };
    for name in &names {
        assert!(look(name).await.is_empty());
    }
    release(&env, &names[..1], "shop/app:crash").await;
    have_crashed(&env, 1).await;
    let findings = look(&names[0]).await;
    assert!(findings.first().is_some_and(|one| one.change.is_some()), "{findings:?}");
}
