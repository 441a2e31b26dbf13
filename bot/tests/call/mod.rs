//! Tests paging for incidents, and messages to approvers who are on call.

mod ceiling;
mod decisions;
mod escalation;
mod storm;
mod symptoms;

use crate::environment::{self, Environment, ROOM, app, ledger, served};
use app::App;
use app::workers::call;
use app::workers::requests::notice;
use axum::{Json, Router, extract::State, http::StatusCode, routing::any};
use heal::react::{
    people::{Intervention, intervene},
    reconciler,
};
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{CardDestination, CardSubject, Delivery, DeliveryLimits, RequestOrigin};
use model::examples;
use model::{Actor, Ask, Decision, Person, Platform, Quorum, Request, RequestId, RoomId};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["dev"] },
    { name = "bob", identities = ["console:bob", "slack:T1:UBOB"], groups = ["sre"] },
    { name = "cat", identities = ["console:cat"], groups = ["sre"] },
]
on_call = [
    { name = "on-call", from = ["sre"] },
]
rule = [
    { name = "ask who is on call", action = "*", decide = "approve", from = ["on-call"] },
]
"#;

/// Starts a server that stores the received messages and responds with a text. Returns its URL.
async fn server(answer: &str) -> (String, Arc<Mutex<Vec<Value>>>) {
    let heard = Arc::<Mutex<Vec<Value>>>::default();
    let answer = answer.to_string();
    let keep = async |State(heard): State<Arc<Mutex<Vec<Value>>>>, Json(body): Json<Value>| {
        heard.lock().unwrap().push(body);
    };
    // Accept pages, but simulate a lost response.
    let lose = async |State(heard): State<Arc<Mutex<Vec<Value>>>>, Json(body): Json<Value>| {
        let is_page = body["event"] == "page";
        heard.lock().unwrap().push(body);
        if is_page { StatusCode::BAD_GATEWAY } else { StatusCode::OK }
    };
    let calendar = async move |State(heard): State<Arc<Mutex<Vec<Value>>>>,
                               headers: axum::http::HeaderMap| {
        assert!(!headers.contains_key("referer"), "{headers:?}");
        assert!(headers.contains_key("user-agent"), "Outlook needs a User-Agent");
        heard.lock().unwrap().push(json!("calendar"));
        answer.clone()
    };
    let router = Router::new()
        .route("/page", any(keep))
        .route("/lost", any(lose))
        .route("/calendar", any(calendar))
        .route("/secret", any(async || axum::response::Redirect::temporary("/calendar")))
        .with_state(heard.clone());
    (served(router).await, heard)
}

/// Reports a critical alert and reconciles its incident.
async fn report(app: &App, status: &str) {
    report_about(app, "checkout", status, Timestamp::now() - SignedDuration::from_mins(20)).await;
}

async fn report_about(app: &App, deployment: &str, status: &str, began: Timestamp) {
    let now = Timestamp::now();
    let alert = json!({
        "status": status, "startsAt": began, "endsAt": now,
        "labels": {"alertname": "Sick", "severity": "critical", "namespace": "shop", "deployment": deployment, "cluster": "dead"},
    });
    environment::report(app, json!([alert]), now).await;
    let lease = SignedDuration::from_secs(30);
    for incident in app.ledger.incidents().claim_incidents(10, &[], None, lease, now).await.unwrap().claimed {
        reconciler::reconcile(&app.healer, incident, now).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incident_that_nobody_handles_pages_people_once_and_its_end_is_reported() {
    page_and_resolve("call_page", "page", None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_is_resolved_even_if_the_answer_to_it_was_lost() {
    page_and_resolve("call_lost", "lost", None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forged_key_neither_prevents_a_page_nor_resolves_another_one() {
    page_and_resolve("call_forged", "page", Some("database-down")).await;
}

/// Opens an incident, and checks that Petrel sends a page to the test server and later resolves it.
/// `path` is the path of the pager's webhook, which selects how the test server answers.
/// `forged_key` is a paging key that an attacker has written to the database before the page.
async fn page_and_resolve(database: &str, path: &str, forged_key: Option<&str>) {
    let (address, heard) = server("").await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("pager"), format!("{address}/{path}")).unwrap();
    let config = format!(
        "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n\
         [call]\nincidents_after = \"0s\"\nwebhook_file = \"{}/pager\"\n",
        folder.path().display()
    );
    let app = app(ledger(database).await, &config, POLICY);
    report(&app, "firing").await;
    let bob = app.gate.who(&"console:bob".parse().unwrap()).await.unwrap().unwrap();
    let needs = app.needs(&bob, Timestamp::now()).await.unwrap();
    assert_eq!((needs.count(), needs.incidents.len()), (1, 1), "{needs:?}");
    let id = needs.incidents[0].id;
    if let Some(key) = forged_key {
        app.ledger.incidents().begin_page(id, key).await.unwrap();
        app.ledger.incidents().record_page(id, key, &json!({}), Timestamp::now()).await.unwrap();
    }

    tokio::spawn(call::work(app.clone()));
    eventually("the page", async || heard.lock().unwrap().len() == 1).await;
    intervene(
        &app.healer,
        &"console:bob".parse().unwrap(),
        &bob.person,
        id,
        &Intervention::TakeOver,
        "0",
        Timestamp::now(),
    )
    .await
    .unwrap();
    let needs = app.needs(&bob, Timestamp::now()).await.unwrap();
    assert_eq!((needs.count(), needs.taken.len()), (0, 1), "he handles it");
    let mut other = bob.clone();
    other.person.0 = "somebody else".into();
    assert!(app.needs(&other, Timestamp::now()).await.unwrap().taken.is_empty());
    report(&app, "resolved").await;
    eventually("the end of the page", async || heard.lock().unwrap().len() == 2).await;
    let heard = heard.lock().unwrap().clone();
    assert_eq!((&heard[0]["event"], &heard[1]["event"]), (&json!("page"), &json!("resolve")));
    assert_eq!(heard[0]["key"], heard[1]["key"]);
    assert_eq!(app.metrics.pager_failures.get(), u64::from(path == "lost"));
    assert_eq!(heard[0]["key"], format!("petrel-incident-{id}"));
    assert!(heard[0]["summary"].as_str().unwrap().starts_with("Sick at dead: shop/Deployment checkout"));
    let ended = async || {
        let shown = app.ledger.chat().shown_in(id.0).await.unwrap();
        assert_eq!(shown, [CardDestination { room: RoomId("console:alerts".into()), only_for: None }]);
        app.ledger.incidents().due_calls().await.unwrap().is_empty()
    };
    eventually("the line about its end", ended).await;
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_replica_pages_if_the_first_cannot_reach_the_paging_service() {
    let (address, heard) = server("").await;
    let (ledger, folder) = (ledger("call_cut_off").await, tempfile::tempdir().unwrap());
    let replica = |address: &str| {
        let file = folder.path().join("pager");
        std::fs::write(&file, format!("{address}/page")).unwrap();
        let config = format!(
            "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
             [call]\nincidents_after = \"0s\"\nwebhook_file = \"{}\"\n",
            file.display()
        );
        app(ledger.clone(), &config, POLICY)
    };
    let cut_off = replica("http://127.0.0.1:9");
    report(&cut_off, "firing").await;
    tokio::spawn(call::work(cut_off.clone()));
    eventually("a failed page", async || cut_off.metrics.pager_failures.get() > 0).await;
    tokio::spawn(call::work(replica(&address)));
    eventually("the page", async || heard.lock().unwrap().len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_are_paged_again_if_a_critical_alert_arrives_after_the_last_page() {
    let (address, heard) = server("").await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
    let config = format!(
        "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [call]\nincidents_after = \"0s\"\nwebhook_file = \"{}/pager\"\n",
        folder.path().display()
    );
    let app = app(ledger("call_again").await, &config, POLICY);
    let now = Timestamp::now();
    let ago = |minutes| now - SignedDuration::from_mins(minutes);
    let mut keys = Vec::new();
    // `checkout` begins again without an end. `web` gets an old alert that its sender has delayed.
    // `cart` only repeats its alert, `mail` gets a warning, and the page of `search` is recent.
    for (name, paged, alert, began) in [
        ("checkout", 60, "Sick", 5),
        ("web", 60, "Down", 90),
        ("cart", 60, "Sick", 120),
        ("mail", 60, "Slow", 5),
        ("search", 10, "Down", 90),
    ] {
        let report = async |alert: &str, began: Timestamp, received: Timestamp| {
            let severity = if alert == "Slow" { "warning" } else { "critical" };
            let labels = json!({
                "alertname": alert, "severity": severity, "namespace": "shop", "deployment": name, "cluster": "dead",
            });
            let alerts = json!([{"status": "firing", "startsAt": began, "labels": labels}]);
            environment::report(&app, alerts, received).await;
        };
        report("Sick", ago(120), ago(120)).await;
        let open = app.ledger.incidents().list(true, 9).await.unwrap();
        let id = open.iter().find(|(one, _)| one.group.to_string().ends_with(name)).unwrap().0.id;
        let key = format!("petrel-incident-{id}");
        app.ledger.incidents().begin_page(id, &key).await.unwrap();
        app.ledger.incidents().record_page(id, &key, &json!({}), ago(paged)).await.unwrap();
        report(alert, ago(began), ago(0)).await;
        keys.push(key);
    }
    tokio::spawn(call::work(app.clone()));
    eventually("all calls", async || app.ledger.incidents().due_calls().await.unwrap().is_empty()).await;
    let paged: Vec<Value> = heard.lock().unwrap().iter().map(|page| page["key"].clone()).collect();
    assert_eq!(paged, keys[..2]);
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_recovery_is_reported_if_the_problem_has_returned() {
    let config = "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
        [[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n";
    let app = app(ledger("call_returned").await, config, POLICY);
    let (actor, bob) = (examples::actor("bob"), Person("bob".into()));
    let began = Timestamp::now() - SignedDuration::from_mins(20);
    for name in ["checkout", "cart"] {
        report_about(&app, name, "firing", began).await;
        let id = app.ledger.incidents().list(true, 1).await.unwrap().pop().unwrap().0.id;
        intervene(&app.healer, &actor, &bob, id, &Intervention::TakeOver, "1", Timestamp::now())
            .await
            .unwrap();
        report_about(&app, name, "resolved", began).await;
    }
    report_about(&app, "checkout", "firing", Timestamp::now()).await;
    tokio::spawn(call::work(app.clone()));
    eventually("all calls", async || app.ledger.incidents().due_calls().await.unwrap().is_empty()).await;
    let sent = app
        .ledger
        .chat()
        .claim_deliveries(Platform::Console, "w", Duration::ZERO, &DeliveryLimits::of(99))
        .await
        .unwrap();
    let said = |delivery: Delivery| match delivery.subject {
        CardSubject::Fixed(card) => Some(card["title"].to_string()),
        CardSubject::Request(_) | CardSubject::Incident(_) | CardSubject::Summary => None,
    };
    let lines: Vec<String> = sent.into_iter().filter_map(said).collect();
    assert!(matches!(&lines[..], [line] if line.contains("cart: recovered")), "{lines:?}");
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_are_paged_at_once_if_healing_gives_up() {
    let (address, heard) = server("").await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
    let rule = "rule \"call\" {\n  on alert \"Sick\"\n  then [ escalate(\"#ops\") ]\n}\n";
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    let config = format!(
        "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [[room]]\nid = \"console:ops\"\n[heal]\nrules = \"{0}\"\nrooms = {{ \"#ops\" = \"console:ops\" }}\n\
         [call]\nwebhook_file = \"{0}/pager\"\n",
        folder.path().display()
    );
    let app = app(ledger("call_escalated").await, &config, POLICY);
    app.healer.rules.reload().unwrap();
    report(&app, "firing").await;
    tokio::spawn(call::work(app.clone()));
    eventually("the page", async || heard.lock().unwrap().len() == 1).await;
    app.stop.cancel();
}

const SLACK: &str = "[slack]\nbot_token_env = \"SLACK_BOT\"\nsigning_secret_env = \"SLACK\"\n\
    [[cluster]]\nname = \"prod-eu\"\nserver = \"http://127.0.0.1:9\"\nlabels = { production = \"false\" }\n\
    [call]\napprovers_after = \"0s\"\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_read_how_their_request_ended_wherever_they_asked() {
    let app = app(ledger("call_result").await, SLACK, POLICY);
    for (name, room) in [("api", None), ("form", Some("console:ops")), ("chat", Some("slack:T1:C1"))] {
        let (room, plan) = (room.map(|room| RoomId(room.into())), examples::plan(name));
        let (actor, person) = (examples::actor("bob"), Person("bob".into()));
        let ask = Ask { actor, person, room, ..examples::ask(name) };
        let (shown, now) = (examples::masked_plan(&plan), examples::NOW);
        let request = Request::new(RequestId::new(), ask, shown, examples::needs(1), "1".into(), now);
        app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
    }
    app.ledger.requests().expire(examples::at(601), 9).await.unwrap();
    tokio::spawn(notice::work(app.clone()));
    let line = |name: &str, room: &str| {
        let says = format!("Scale Deployment {name} from 3 to 6 replicas: nobody approved it in time");
        (says, room.to_string())
    };
    let direct = "slack:T1:UBOB";
    let expected = BTreeSet::from([line("api", direct), line("form", direct), line("chat", "slack:T1:C1")]);
    let said = |delivery: Delivery| match delivery.subject {
        CardSubject::Fixed(card) => Some((card["title"].as_str()?.to_string(), delivery.room.0)),
        CardSubject::Request(_) | CardSubject::Incident(_) | CardSubject::Summary => None,
    };
    eventually("a line for each request", async || {
        let sent = app
            .ledger
            .chat()
            .claim_deliveries(Platform::Slack, "w", Duration::ZERO, &DeliveryLimits::of(99))
            .await
            .unwrap();
        let sent: BTreeSet<_> = sent.into_iter().filter_map(said).collect();
        if sent == expected { Ok(()) } else { Err(sent) }
    })
    .await;
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approvers_get_direct_messages_about_every_cluster() {
    let app = app(ledger("call_approvers").await, SLACK, POLICY);
    bob_gets_a_direct_message(app, examples::ask("checkout"), examples::needs(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_group_is_called_at_once_if_only_the_requester_is_on_call() {
    let app = app(ledger("call_next_group").await, SLACK, POLICY);
    let cat = Person("cat".into());
    app.policy.set_on_call("on-call", Some([cat.clone()].into()));
    let ask = Ask { actor: examples::actor("cat"), person: cat, ..examples::ask("checkout") };
    let quorum = Quorum { groups: vec!["on-call".into(), "sre".into()], ..examples::quorum(1) };
    bob_gets_a_direct_message(app, ask, Decision::Needs { rule: "prod".into(), quorum }).await;
}

async fn bob_gets_a_direct_message(app: App, ask: Ask, decision: Decision) {
    let (plan, now) = (examples::plan("checkout"), Timestamp::now());
    let request =
        Request::new(RequestId::new(), ask, examples::masked_plan(&plan), decision, "1".into(), now);
    app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
    tokio::spawn(call::work(app.clone()));
    let bob: Actor = "slack:T1:UBOB".parse().unwrap();
    eventually("a direct message", async || {
        let shown = app.ledger.chat().shown_in(request.id.0).await.unwrap();
        shown.iter().any(|destination| destination.only_for.as_ref() == Some(&bob))
    })
    .await;
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_calendar_selects_the_approvers_and_cards_name_them() {
    let shift = |who: &str, days: [i64; 2]| {
        let [from, to] = days.map(|days| {
            (Timestamp::now() + SignedDuration::from_hours(24 * days)).strftime("%Y%m%dT%H%M%SZ").to_string()
        });
        format!("BEGIN:VEVENT\r\nSUMMARY:On call: {who}\r\nDTSTART:{from}\r\nDTEND:{to}\r\nEND:VEVENT\r\n")
    };
    let calendar =
        format!("BEGIN:VCALENDAR\r\n{}{}END:VCALENDAR\r\n", shift("Bob", [-1, 1]), shift("Cat", [1, 2]));
    let (address, heard) = server(&calendar).await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("calendar"), format!("{address}/secret")).unwrap();
    let config = format!(
        "{ROOM}[[call.schedule]]\non_call = \"on-call\"\ncalendar_file = \"{}/calendar\"\n",
        folder.path().display()
    );
    let env = Environment::under(POLICY, "call_calendar", &config).await;
    let groups = ["on-call".to_string()];
    let on_call = || env.app.policy.current().on_call(&groups);
    eventually("the calendar", async || on_call() == [Person("bob".into())]).await;
    env.answer("ann", "on-call", &["on-call  bob  cat from 20", "iCalendar"]).await;
    let reads = heard.lock().unwrap().len();
    env.answer("bob", "on-call", &["on-call  bob  cat from 20"]).await;
    assert_eq!(heard.lock().unwrap().len(), reads, "the same answer for a minute");
    let card = env.ask("scale deploy/checkout 9").await;
    assert!(card.fields.contains(&app::cards::CardField::key("On call now", "bob")), "{:?}", card.fields);
    let refused = env.click("cat", "approve", &card).await.expect("a refusal");
    assert!(refused.contains("Ask someone in on-call") && refused.contains("bob"), "{refused}");
    env.approve(&card).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_that_is_unreadable_at_the_start_is_counted_and_puts_nobody_on_call() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("calendar"), "http://127.0.0.1:9/calendar").unwrap();
    let config = format!(
        "{ROOM}[[call.schedule]]\non_call = \"on-call\"\ncalendar_file = \"{}/calendar\"\n",
        folder.path().display()
    );
    let env = Environment::under(POLICY, "call_unreadable", &config).await;
    let metrics = || env.app.metrics.text_without_database();
    eventually("the gauge", async || metrics().contains("petrel_unreadable_schedules 1")).await;
    assert!(env.app.policy.current().voters(&["on-call".to_string()]).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_a_new_shift_leaves_only_the_requester_on_call_the_others_may_approve() {
    let env = Environment::under(POLICY, "call_alone", ROOM).await;
    let on_call = |name: &str| env.app.policy.set_on_call("on-call", Some([Person(name.into())].into()));
    env.answer("ann", "on call", &["on-call  bob, cat        policy file"]).await;
    on_call("cat");
    env.post("bob", "scale deploy/checkout 9").await;
    let card = env.card("ops", "Needs 1 approval").await;
    on_call("bob");
    assert_eq!(env.click("cat", "approve", &card).await, None);
    env.card("ops", "Succeeded").await;
}
