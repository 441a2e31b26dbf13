//! Tests the timeline of a workload: in the answers to `timeline` and `events`, and on the card of
//! an incident.

use crate::browser::Browser;
use crate::environment::{Environment, POLICY, ROOM};
use app::cards::incident;
use heal::intake::messages::{Messages, place_of};
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{BatchChanges, BatchKeys, IncidentUpdate, InventoryFilter};
use model::IncidentId;
use model::incident::Group;
use patrol::{
    report::{Pattern, Patterns},
    rule::LogSource,
};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incident_shows_what_changed_before_it_and_the_timeline_everything() {
    let ann = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
    let env = Environment::with("timeline", &format!("{ROOM}{ann}")).await;
    env.is_known().await;
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    let image = checkout["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap();
    let roll_back = format!("Roll back to {}", model::ImageRef::parse(image).tag.unwrap());
    checkout["spec"]["template"]["spec"]["containers"][0]["image"] = "shop/checkout:broken".into();
    env.apply(checkout);
    env.answer("ann", "versions deploy/checkout", &["broken"]).await;

    env.answer("ann", "describe deploy/checkout", &["Revisions", "2 (current): shop/checkout:broken", "1: "])
        .await;

    let (id, now) = (env.incident().await, Timestamp::now());
    let card = eventually("a button to roll back, because no rule does it", async || {
        let card = incident::incident(&env.app, id, false, now).await.unwrap().unwrap();
        if card.buttons[0].label == roll_back { Ok(card) } else { Err(card) }
    })
    .await;
    assert!(card.text.as_ref().is_some_and(|text| text.contains("matches the alerts so far")), "{card:?}");
    let (label, text) = (&card.fields[0].label, &card.fields[0].value);
    assert_eq!(label, "Changed shortly before");
    assert!(text.contains("broken (by deploy-pipeline)"), "{text}");
    let labels: Vec<&str> = card.buttons.iter().map(|button| button.label.as_str()).collect();
    let usual = [
        roll_back.as_str(),
        "Restart",
        "Show logs",
        "Show deployment",
        "Take over",
        "Silence for 1 h",
        "Details",
    ];
    assert_eq!(labels, usual);
    let on_phone = Vec::from_iter(card.folded().buttons.into_iter().map(|button| button.label));
    assert_eq!(on_phone, [usual[0], "Take over", "Silence for 1 h", "Details"]);
    assert_eq!(card.buttons[3].link.as_deref(), Some("/clusters/prod-eu/shop/deployment/checkout"));

    let ann = Browser::sign_in(bot::serve::router(env.app.clone()), "ann").await;
    let page = ann.get(&format!("/incidents/{id}")).await.text;
    assert!(page.contains("</code>: Sick at shop/Deployment checkout</h1>"), "{page}");
    assert!(page.contains("broken (by deploy-pipeline)</span>") && page.contains("Change: "), "{page}");
    assert!(page.contains("title=\"Stops automatic fixes"), "{page}");
    assert!(card.footer.as_ref().is_some_and(|text| text.ends_with("stops automatic fixes")), "{card:?}");
    let home = ann.get("/").await.text;
    assert!(home.contains("Petrel has changed nothing yet."), "only the pipeline has: {home}");

    env.post("ann", card.buttons[1].line.as_deref().unwrap()).await;
    let wanted = ["broken", "Restart Deployment checkout", "Incident Sick"];
    let timeline = env.answer("ann", "timeline deploy/checkout", &wanted).await;
    let times: Vec<String> = timeline.table.unwrap().rows.into_iter().map(|mut row| row.remove(0)).collect();
    assert!(times.is_sorted_by(|newer, older| newer >= older), "newest first: {times:?}");
    env.answer("ann", "timeline ns/shop", &["Deployment checkout: ", "Incident Sick"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_incidents_elsewhere_do_not_hide_an_incident_from_its_timelines() {
    let env = Environment::with("timeline_many", ROOM).await;
    let ledger = &env.app.ledger;
    let (own, _) = ledger.incidents().incident(env.incident().await).await.unwrap().unwrap();
    let elsewhere = |n: u32| {
        let mut incident = own.clone();
        incident.id = IncidentId::new();
        let (cluster, namespace) = (Some("prod-eu".into()), Some("shop-2".into()));
        incident.group = Group::Name { cluster, namespace, name: format!("Other{n}") };
        IncidentUpdate { incident, handling: Default::default(), rooms: Vec::new() }
    };
    let changes = BatchChanges { incidents: (0..200).map(elsewhere).collect(), ..BatchChanges::default() };
    let keys = BatchKeys::default();
    eventually("the other incidents", async || {
        ledger
            .incidents()
            .apply_event_batch(&keys, Timestamp::now(), |_| changes.clone())
            .await
            .unwrap()
            .then_some(())
    })
    .await;
    for line in ["timeline deploy/checkout", "timeline ns/shop"] {
        env.answer("ann", line, &["Incident Sick at shop/Deployment checkout"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buttons_on_the_page_of_an_incident_show_their_result() {
    let config = format!("{ROOM}[console]\nperson = [{{ person = \"ann\", token_env = \"ann\" }}]\n");
    let env = Environment::with("incident_buttons", &config).await;
    let ann = Browser::sign_in(bot::serve::router(env.app.clone()), "ann").await;
    let page = ann.get(&format!("/incidents/{}", env.incident().await)).await.text;
    assert!(page.contains("data-in-place"), "{page}");
    let csrf = ann.csrf().await;
    let click = async |key: &str, command: &str| {
        let text = format!("{command} deployment/checkout -n shop -c prod-eu");
        let own = [("csrf", csrf.as_str()), ("key", key), ("room", "ops"), ("in_place", "true")];
        let fields = [&own[..], &[("text", text.as_str())]].concat();
        ann.post("/say", &fields, "application/json").await.text
    };
    let logs = click("k0123456789", "logs").await;
    assert!(logs.contains("data-notice") && logs.contains("checkout"), "{logs}");
    let restart = click("k1123456789", "restart").await;
    assert!(restart.contains(r#""location":"/requests/"#), "{restart}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_of_an_incident_asks_for_a_missing_reason_and_remembers_what_people_did() {
    let config = format!("{ROOM}[console]\nperson = [{{ person = \"ann\", token_env = \"ann\" }}]\n");
    let policy = POLICY.replace(r#"["restart"], decide"#, r#"["restart"], needs_why = true, decide"#);
    let env = Environment::under(&policy, "incident_reason", &config).await;
    let ann = Browser::sign_in(bot::serve::router(env.app.clone()), "ann").await;
    let (id, csrf) = (env.incident().await, ann.csrf().await);
    let click = async |key: &str, text: &str, why: &str| {
        let own = [("csrf", csrf.as_str()), ("key", key), ("room", "ops"), ("in_place", "true")];
        let mut fields = [&own[..], &[("text", text), ("why", why)]].concat();
        fields.retain(|(_, value)| !value.is_empty());
        ann.post("/say", &fields, "application/json").await.text
    };
    let restart = "restart deployment/checkout -n shop -c prod-eu";
    let asked = click("k0123456789", restart, "").await;
    assert!(asked.contains(r#"name=\"why\""#) && asked.contains("data-in-place"), "{asked}");
    assert!(click("k1123456789", restart, "stale cache").await.contains(r#""location":"/requests/"#));

    click("k2123456789", &format!("take {id}"), "").await;
    click("k3123456789", &format!("take {id} --back"), "").await;
    let page = ann.get(&format!("/incidents/{id}")).await.text;
    assert!(page.contains("ann took over") && page.contains("ann handed it back"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incident_shows_a_manual_fix_from_its_request_to_its_result() {
    let config = format!("{ROOM}[console]\nperson = [{{ person = \"ann\", token_env = \"ann\" }}]\n");
    let env = Environment::with("incident_manual_fix", &config).await;
    let ann = Browser::sign_in(bot::serve::router(env.app.clone()), "ann").await;
    let id = env.incident().await;
    let page = async || ann.get(&format!("/incidents/{id}")).await.text;
    assert_eq!(env.post("ann", "scale deploy/checkout +1").await, None);
    let fix = env.titled("ops", "ann", "Scale").await;
    let waiting = page().await;
    assert!(waiting.contains(&format!(r#"id="r-{}""#, fix.subject.unwrap().as_request())), "{waiting}");
    let request = ann.get(&format!("/requests/{}", fix.subject.unwrap().as_request())).await.text;
    assert!(request.contains(&format!(r#"href="/incidents/{id}">Show incident"#)), "{request}");
    let workload = ann.get("/clusters/prod-eu/shop/deployment/checkout").await.text;
    let place = |text: &str| workload.find(text).expect(&workload);
    assert!(place(&format!(r#"data-incident="{id}""#)) < place(r#"id="state""#), "{workload}");

    let again = env.post("cat", "scale deploy/checkout +1").await;
    let again = again.expect("a private answer");
    assert!(again.contains("already requested") && again.contains("you can approve it"), "{again}");
    assert_eq!(env.records("ask.rejected").await.len(), 1);
    assert_eq!(env.records("request.submitted").await.len(), 1);

    assert_eq!(env.click("bob", "approve", &fix).await, None);
    env.result("ops").await;
    assert_eq!(env.post("ann", "pause deploy/checkout").await, None);
    let unapproved =
        format!(r#"id="r-{}""#, env.titled("ops", "ann", "Pause").await.subject.unwrap().as_request());
    assert!(page().await.contains(&unapproved));
    env.report_sick("resolved").await;
    let card = eventually("the end of the incident", async || {
        let card = incident::incident(&env.app, id, false, Timestamp::now()).await.unwrap();
        card.filter(|card| card.finished)
    })
    .await;
    let named = &card.fields.iter().find(|field| field.label == "Fix").expect("a fix").value;
    assert!(named.contains("requested by ann, approved by bob"), "{named}");
    let ended = page().await;
    assert!(!ended.contains(&unapproved), "a waiting fix would make the incident look open: {ended}");
    for line in ["ann requested: Scale", "bob approved: Scale", "Succeeded: Scale"] {
        assert!(ended.contains(line), "{line}: {ended}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_see_who_can_approve_a_change_and_who_did() {
    let env = Environment::with("timeline_approvers", ROOM).await;
    let card = env.ask("scale deploy/checkout +1").await;
    let voters = card.fields.iter().find(|field| field.label == "Can approve").map(|field| &field.value);
    assert!(voters.is_some_and(|names| names.contains("bob") && !names.contains("ann")), "{card:?}");
    env.approve(&card).await;
    for line in ["timeline deploy/checkout", "history deploy/checkout"] {
        env.answer("ann", line, &["ann, approved by bob"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_several_nodes_is_in_the_timeline_of_each() {
    let env = Environment::new("timeline_several_nodes").await;
    let card = env.ask("label node/node-1,node-2 --key tier --value fast").await;
    env.approve(&card).await;
    for line in ["timeline node/node-1", "timeline node/node-2"] {
        env.answer("ann", line, &["ann, approved by bob"]).await;
    }
    let other = env.said("ann", "timeline node/node-3").await;
    assert!(!other.contains("approved by bob"), "{other}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeline_contains_what_happened_to_a_node_that_is_gone() {
    let env = Environment::with("timeline_node", ROOM).await;
    let node = fail_node_of_checkout(&env).await;
    env.delete("v1", "Node", None, &node);
    env.answer("ann", "timeline deploy/checkout", &["the kubelet has stopped"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_card_of_an_incident_lists_no_report_of_a_kubelet_as_a_change() {
    let env = Environment::with("timeline_no_change", ROOM).await;
    fail_node_of_checkout(&env).await;
    env.answer("ann", "timeline deploy/checkout", &["the kubelet has stopped"]).await;
    let id = env.incident().await;
    let card = incident::incident(&env.app, id, false, Timestamp::now()).await.unwrap().unwrap();
    let mut changes = card.fields.iter().filter(|field| field.label.starts_with("Changed"));
    assert!(changes.all(|field| !field.value.contains("kubelet")), "{card:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_events_of_other_nodes_do_not_hide_the_failure_of_a_node() {
    let env = Environment::with("timeline_busy_nodes", ROOM).await;
    let node = fail_node_of_checkout(&env).await;
    env.answer("ann", &format!("timeline node/{node}"), &["the kubelet has stopped"]).await;
    env.app.ledger.clock().advance(std::time::Duration::from_secs(1));
    for index in 0..=200 {
        let (name, now) = (format!("other-{index:03}"), Timestamp::now().to_string());
        env.apply(json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": name, "namespace": "default"},
            "type": "Normal", "reason": "NodeNotReady", "message": "an upgrade",
            "involvedObject": {"kind": "Node", "name": name}, "firstTimestamp": now, "lastTimestamp": now,
        }));
    }
    env.answer("ann", "timeline node/other-200", &["an upgrade"]).await;
    env.answer("ann", &format!("timeline node/{node}"), &["the kubelet has stopped"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_of_a_hidden_workload_does_not_reveal_its_nodes() {
    let rule = r#"rule = [{ name = "no shop", action = "query", decide = "refuse",
        when = '"guests" in actor.groups && target.namespace == "shop"' },"#;
    let person = |name: &str| format!("[[console.person]]\nperson = \"{name}\"\ntoken_env = \"{name}\"\n");
    let config = format!("{ROOM}{}{}", person("ann"), person("eve"));
    let env = Environment::under(&POLICY.replace("rule = [", rule), "timeline_hidden", &config).await;
    fail_node_of_checkout(&env).await;
    env.answer("ann", "timeline deploy/checkout", &["the kubelet has stopped"]).await;
    env.reply("eve", "timeline deploy/checkout -n shop -c prod-eu").await;
    assert_eq!(env.records("query.refused").await.len(), 1);
    for (name, sees_node) in [("ann", true), ("eve", false)] {
        let browser = Browser::sign_in(bot::serve::router(env.app.clone()), name).await;
        let page = browser.get("/clusters/prod-eu/shop/deployment/checkout").await.text;
        assert!(page.contains("Timeline"), "{name}: {page}");
        assert_eq!(page.contains("the kubelet has stopped"), sees_node, "{name}: {page}");
    }
}

/// Reports that a node with a pod of `checkout` is not ready. Returns the name of the node.
async fn fail_node_of_checkout(env: &Environment) -> String {
    let pods = InventoryFilter {
        clusters: vec!["prod-eu".into()],
        kinds: vec!["Pod".into()],
        owner: Some("Deployment/checkout".into()),
        limit: 1,
        ..InventoryFilter::default()
    };
    let ledger = &env.app.ledger;
    let node =
        eventually("a pod", async || ledger.inventory().list(&pods).await.unwrap().pop()?.details.node).await;
    let now = Timestamp::now().to_string();
    env.apply(json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": "node", "namespace": "default"},
        "type": "Normal", "reason": "NodeNotReady", "message": "the kubelet has stopped",
        "involvedObject": {"kind": "Node", "name": node}, "firstTimestamp": now, "lastTimestamp": now,
    }));
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_log_messages_are_in_the_timeline_and_on_the_card_of_an_incident() {
    let env = Environment::with("timeline_messages", ROOM).await;
    let now = Timestamp::now();
    let wrote = |text: &str, first| Patterns {
        source: LogSource::new(),
        patterns: vec![Pattern { text: text.into(), count: 1, is_error: false, first }],
    };
    let learn = |_| {
        let mut known = Messages::default();
        known.learn(&wrote("order <*> placed", now - SignedDuration::from_hours(1)), now);
        known.learn(&wrote("cache is cold", now), now);
        (known.write(), ())
    };
    let place = place_of("prod-eu", "shop", "checkout");
    env.app.ledger.signals().change_log_messages(&place, now, learn).await.unwrap();
    let wanted = ["New log message: cache is cold"];
    let timeline = env.answer("ann", "timeline deploy/checkout", &wanted).await;
    assert!(!format!("{timeline:?}").contains("order <*>"), "{timeline:?}");

    env.incident().await;
    let seen = eventually("log lines", async || {
        let (_, handling) = env.app.ledger.incidents().list(true, 9).await.unwrap().pop()?;
        handling.seen
    })
    .await;
    assert_eq!(seen.log[0], "New message: cache is cold");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_known_after_the_cluster_has_deleted_them_and_while_it_is_away() {
    let env = Environment::with("timeline_events", ROOM).await;
    let now = Timestamp::now().to_string();
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": "crash", "namespace": "shop"},
        "type": "Warning", "reason": "OOMKilling", "message": "exit code 137, token=hunter2", "count": 3,
        "involvedObject": {"kind": "Pod", "namespace": "shop", "name": "checkout-7d9f8b6c5d-x2x4z"},
        "firstTimestamp": now, "lastTimestamp": now,
    });
    env.apply(event);
    let line = "events deploy/checkout --since 3d --reason OOMKilling --text \"exit code\" --all";
    let card = env.answer("ann", line, &["checkout-7d9f8b6c5d-x2x4z"]).await;
    let rows = card.table.unwrap().rows;
    assert_eq!((rows.len(), rows[0][4].as_str()), (1, "exit code 137, token=(hidden)"));
    env.faults().refuse(true);
    env.answer("ann", "events", &["OOMKilling", "Petrel stored earlier"]).await;
}
