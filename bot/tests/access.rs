//! Tests that people see only what the policy allows (G13): in rooms, pages, streams, pictures and
//! the API.

mod hidden;

use crate::{
    browser::{Browser, Page},
    environment::{self, Environment, token},
    platforms::{Fake, Platform, typed},
};
use axum::{
    body::Body,
    http::{Request as HttpRequest, StatusCode, header},
};
use bot::{access::guard::Guard, cards::Card, serve, workers::outbox};
use jiff::Timestamp;
use ledger::incident::Handling;
use ledger::{testing::eventually, *};
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};

/// A policy in which eve may read nothing in production, and lea may read no logs.
const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann", "api:ann", "slack:T1:UANN"], groups = ["oncall"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
    { name = "lea", identities = ["console:lea"], groups = ["leads"] },
    { name = "eve", identities = ["console:eve", "api:eve"], groups = ["guests"] },
]
machine = [
    { name = "healer", identities = ["alert:*", "api:robot"], groups = ["guests"] },
]
rule = [
    { name = "guests stay out of production", action = "query", decide = "refuse",
      when = '"guests" in actor.groups && cluster.labels.production != "false"' },
    { name = "leads read no logs", action = "query", decide = "refuse",
      when = '"leads" in actor.groups && action == "logs"' },
    { name = "one of sre", action = "*", decide = "approve", votes = 1, from = ["sre"] },
]
"#;

const CONFIG: &str = r#"
[[room]]
place = "console:ops"
cluster = "prod-eu"
namespace = "shop"
[[room]]
place = "console:war-room"
groups = ["oncall"]
[[room]]
place = "slack:T1:CALL"
notices = ["approvals", "incidents"]
[[room]]
place = "slack:T1:CSRE"
groups = ["oncall", "sre"]
notices = ["approvals", "incidents"]
[[room]]
place = "slack:T1:CLEADS"
groups = ["leads"]
notices = ["incidents"]
[console]
person = [
    { person = "ann", token_env = "ann" },
    { person = "eve", token_env = "eve" },
]
[api]
token = [
    { name = "ann", token_env = "ann" },
    { name = "eve", token_env = "eve" },
    { name = "robot", token_env = "robot" },
]
"#;

/// A word that appears in all names, reasons, alerts and logs of production, so that tests can
/// detect leaks.
const MARKER: &str = "zanzibar";

/// A production cluster with a request, a drill, an incident, a picture, and commands with answers.
struct Production {
    env: Environment,
    platform: Arc<Platform>,
    request: Request,
    drill: RequestId,
    incident: IncidentId,
}

impl Production {
    async fn new(name: &str) -> Production {
        let env = Environment::under(POLICY, name, CONFIG).await;
        let platform = Arc::<Platform>::default();
        tokio::spawn(outbox::work(env.app.clone(), Arc::new(Fake("slack", platform.clone()))));
        env.apply(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": MARKER, "namespace": "shop" },
            "spec": {
                "replicas": 1, "selector": { "matchLabels": { "app": MARKER } },
                "template": {
                    "metadata": { "labels": { "app": MARKER } },
                    "spec": { "containers": [{ "name": "web", "image": "shop/web:1" }] },
                },
            },
        }));
        let labels = json!({ "owner": "helm", "name": MARKER, "status": "deployed", "version": "1" });
        env.apply(json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": { "name": format!("sh.helm.release.v1.{MARKER}.v1"), "namespace": "shop", "labels": labels },
        }));
        env.settled().await;
        let ann = sign_in(&env, "ann").await;
        ann.say(&format!("scale deploy/{MARKER} 2 --why {MARKER}")).await;
        ann.say(&format!("drill crash-loop deploy/{MARKER} --why {MARKER}")).await;
        ann.say("get deploy").await;
        ann.say("inspect prod-eu --only limits").await;
        let now = Timestamp::now();
        let ledger = &env.app.ledger;
        let requests =
            ledger.requests(&RequestFilter { limit: 9, ..RequestFilter::default() }).await.unwrap();
        let of =
            |action: &str| requests.iter().find(|request| request.plan.action == action).unwrap().clone();
        let (request, drill) = (of("scale"), of("drill").id);
        let guard = json!(Guard::request(&request));
        let picture = StoredPicture {
            id: PictureId(request.id.0),
            alt: MARKER.into(),
            svg: MARKER.into(),
            png: vec![1],
            guard,
        };
        ledger.keep_picture(&picture, now).await.unwrap();
        let incident = alert(&env, now).await;
        Production { env, platform, request, drill, incident }
    }
}

/// Sends an alert about the Deployment. Returns its incident after Petrel has collected the log
/// lines.
async fn alert(env: &Environment, now: Timestamp) -> IncidentId {
    let alert = json!({
        "status": "firing", "startsAt": now.to_string(), "annotations": { "summary": MARKER },
        "labels": { "alertname": "Sick", "namespace": "shop", "deployment": MARKER, "cluster": "prod-eu" },
    });
    environment::report(&env.app, json!([alert]), now).await;
    let has_log = |handling: &Handling| handling.seen.as_ref().is_some_and(|seen| !seen.log.is_empty());
    eventually("log lines", async || {
        let open = env.app.ledger.incidents(true, 9).await.unwrap();
        let found = open.iter().find(|(_, handling)| has_log(handling));
        found.map(|(incident, _)| incident.id).ok_or(open)
    })
    .await
}

async fn sign_in(env: &Environment, name: &str) -> Browser {
    Browser::sign_in(serve::router(env.app.clone()), name).await
}

async fn call(browser: &Browser, name: &str, path: &str, body: Option<serde_json::Value>) -> Page {
    let request = match &body {
        Some(_) => HttpRequest::post(path).header(header::CONTENT_TYPE, "application/json"),
        None => HttpRequest::get(path),
    };
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", token(name)));
    let body = body.map_or(Body::empty(), |body| Body::from(body.to_string()));
    Browser::page(browser.send(request, body).await).await
}

/// Returns all routes of the console and the API, as the source code defines them.
fn routes() -> BTreeSet<String> {
    let of = |source: &str, before: &str| -> Vec<String> {
        source.split(before).skip(1).map(|rest| rest.split('"').next().unwrap().to_string()).collect()
    };
    let mut routes = of(include_str!("../src/interfaces/console/mod.rs"), ".route(\"");
    routes.extend(of(include_str!("../src/interfaces/metrics.rs"), ".route(\""));
    let api = concat!(env!("CARGO_MANIFEST_DIR"), "/src/interfaces/api");
    for file in std::fs::read_dir(api).unwrap() {
        let source = std::fs::read_to_string(file.unwrap().path()).unwrap();
        routes.extend(of(&source, ".route(\""));
        routes.extend(of(&source, "path = \""));
    }
    routes.into_iter().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_address_reveals_production_to_a_person_who_may_not_read_it() {
    let production = Production::new("access_walk").await;
    let Production { env, request, drill, incident, .. } = &production;
    // Eve made this request while policy let her read production. It expires soon.
    let ask = Ask { person: Person("eve".into()), room: None, ..testing::ask(MARKER) };
    let plan = testing::plan(MARKER);
    let (shown, needs) = (testing::masked_plan(&plan), testing::needs(1));
    let own = Request::new(RequestId::new(), ask, shown, needs, "test".into(), Timestamp::now());
    env.app.ledger.submit(&own, &plan, &[], &RequestOrigin::Other).await.unwrap();
    let (ann, eve) = (sign_in(env, "ann").await, sign_in(env, "eve").await);
    let (id, short) = (request.id, request.id.short());
    // For each route, an example path, and whether ann sees the marker on the page.
    let pages = [
        ("/", "/".to_string(), true),
        ("/rooms/{room}", "/rooms/ops".into(), true),
        ("/complete", format!("/complete?room=ops&text=restart%20deploy/{}", &MARKER[..3]), true),
        ("/commands/{name}", "/commands/restart".into(), true),
        ("/requests", "/requests".into(), true),
        ("/requests/{id}", format!("/requests/{id}"), true),
        ("/requests/{id}", format!("/requests/{short}"), false),
        ("/requests/{id}/passkey", format!("/requests/{id}/passkey"), true),
        ("/incidents", "/incidents?show=all".into(), true),
        ("/incidents/{id}", format!("/incidents/{incident}"), true),
        ("/incidents/{id}", format!("/incidents/{}", incident.short()), false),
        ("/drills", "/drills".into(), true),
        ("/drills/{id}", format!("/drills/{drill}"), false),
        ("/clusters", "/clusters".into(), false),
        ("/clusters/{cluster}", "/clusters/prod-eu".into(), true),
        ("/clusters/{cluster}/{namespace}", "/clusters/prod-eu/shop".into(), true),
        (
            "/clusters/{cluster}/{namespace}/{kind}/{name}",
            format!("/clusters/prod-eu/shop/deployment/{MARKER}"),
            true,
        ),
        (
            "/charts/{file}",
            "/charts/usage.svg?cluster=prod-eu&namespace=shop&target=deploy/x&metric=cpu&range=6h".into(),
            false,
        ),
        ("/calendar", "/calendar".into(), false),
        ("/releases", "/releases".into(), true),
        ("/releases/{namespace}/{name}", format!("/releases/shop/{MARKER}"), true),
        ("/inspections", "/inspections".into(), false),
        ("/inspections/{cluster}", "/inspections/prod-eu".into(), true),
        ("/inspections/{cluster}", "/inspections/prod-eu?as=json".into(), true),
        ("/search", format!("/search?q={}", &MARKER[..4]), true),
        ("/rules", "/rules".into(), false),
        ("/policy", "/policy".into(), false),
        ("/audit", "/audit".into(), true),
        ("/audit", format!("/audit?request={id}"), true),
        ("/pictures/{file}", format!("/pictures/{id}.svg"), true),
        ("/events", format!("/events?request={id}&since=0"), false),
        ("/events", format!("/events?incident={incident}&since=0"), false),
        ("/sign-in", "/sign-in".into(), false),
        ("/sign-in/oidc", "/sign-in/oidc".into(), false),
        ("/sign-in/oidc/done", "/sign-in/oidc/done".into(), false),
        ("/terminal", format!("/terminal?id={}", "0".repeat(64)), false),
        ("/passkeys", "/passkeys".into(), false),
        ("/static/{file}", "/static/x".into(), false),
    ];
    let api = [
        ("/api/v1/requests", "/api/v1/requests".to_string(), true),
        ("/api/v1/requests/{id}", format!("/api/v1/requests/{id}"), true),
        ("/api/v1/requests/{id}", format!("/api/v1/requests/{short}"), true),
        ("/api/v1/incidents/{id}/runbook", format!("/api/v1/incidents/{incident}/runbook"), true),
        ("/api/v1/clusters", "/api/v1/clusters".into(), false),
        ("/api/v1/inspection/latest", "/api/v1/inspection/latest".into(), true),
        ("/api/v1/approvals/{id}", format!("/api/v1/approvals/{id}"), false),
        ("/api/v1/entries", "/api/v1/entries".into(), true),
        ("/api/v1/entries", format!("/api/v1/entries?request={id}"), true),
        ("/api/v1/drills/{id}", format!("/api/v1/drills/{drill}"), false),
        (
            "/api/v1/forecast",
            "/api/v1/forecast?cluster=prod-eu&namespace=shop&workload=deploy/cart".into(),
            false,
        ),
        ("/healthz", "/healthz".into(), false),
        ("/readyz", "/readyz".into(), false),
        ("/metrics", "/metrics".into(), false),
    ];
    let mut seen: Vec<(String, String)> = Vec::new();
    for (_, path, has_marker) in &pages {
        if *has_marker {
            let page = ann.get(path).await;
            assert!(page.text.contains(MARKER), "the marker is missing at {path}: {}", page.text);
        }
        let answer =
            eve.send(HttpRequest::get(path).header(header::ACCEPT, "text/html"), Body::empty()).await;
        // Fail before reading a stream of events, which would never end.
        assert!(answer.status() != StatusCode::OK || !path.starts_with("/events"), "{path} is open to her");
        let page = Browser::page(answer).await;
        seen.push((path.clone(), page.text + &page.location));
    }
    for (_, path, has_marker) in &api {
        if *has_marker {
            let answer = call(&ann, "ann", path, None).await;
            assert!(answer.text.contains(MARKER), "the marker is missing at {path}: {}", answer.text);
        }
        seen.push((path.clone(), call(&eve, "eve", path, None).await.text));
    }
    let lines = [
        "requests --all".to_string(),
        format!("request {id}"),
        format!("request {short}"),
        "incidents --all".into(),
        format!("incident {incident}"),
        format!("take {}", incident.short()),
        format!("approve {id}"),
        format!("cancel {short}"),
        "stats".into(),
        "clusters".into(),
        "inspect".into(),
        "waiting".into(),
        "calendar".into(),
        "timeline ns/shop".into(),
        "events --since 1d".into(),
        "get pods -c nowhere".into(),
    ];
    for line in &lines {
        seen.push((line.clone(), eve.say(line).await.text));
        let body = json!({ "line": line });
        seen.push((line.clone(), call(&eve, "eve", "/api/v1/ask", Some(body)).await.text));
    }
    for button in ["details", "approve", "cancel"] {
        let clicked = eve.click(request, button, "", "application/json").await;
        seen.push((format!("the button {button}"), clicked.text));
    }
    let (csrf, before) = (eve.csrf().await, "apiVersion: apps/v1\nkind: Deployment\nspec:\n  ");
    let place = [("csrf", csrf.as_str()), ("room", "ops"), ("cluster", "prod-eu")];
    let written = [place.as_slice(), &[("before", before), ("after", "")]].concat();
    let fields = eve.post("/manifests", &written, "application/json").await;
    assert_eq!(fields.status, StatusCode::BAD_REQUEST, "{}", fields.text);
    seen.push(("the fields of kinds".into(), fields.text));
    let bodies = [
        ("votes", json!({ "verdict": "approve" })),
        ("answers", json!({ "choice": "undo" })),
        ("cancel", json!({})),
    ];
    for (what, body) in bodies {
        let path = format!("/api/v1/requests/{id}/{what}");
        seen.push((path.clone(), call(&eve, "eve", &path, Some(body)).await.text));
    }
    // This API token belongs to the machine that makes requests for alerts.
    seen.push(("entries about alerts".into(), call(&eve, "robot", "/api/v1/entries", None).await.text));
    for (what, text) in &seen {
        assert!(!text.contains(MARKER), "{what}: {text}");
        // Ignore examples in help texts, which contain the name of the cluster.
        let text = text.replace("-n shop -c prod-eu", "").replace("example -c prod-eu", "");
        assert!(!text.contains("prod-eu"), "{what}: {text}");
    }

    // The routes in this list need no access test, because they return no content or the same
    // content to everybody.
    let others = [
        "/say",
        "/click",
        "/help",
        "/sign-out",
        "/people/link",
        "/manifests",
        "/api/v1/ask",
        "/api/v1/approvals",
        "/api/v1/charts",
        "/api/v1/requests/{id}/votes",
        "/api/v1/requests/{id}/answers",
        "/api/v1/requests/{id}/cancel",
        "/api/openapi.json",
    ];
    let walked = pages.iter().chain(&api).map(|(route, ..)| *route).chain(others);
    let walked: BTreeSet<String> = walked.map(String::from).collect();
    assert_eq!(routes(), walked, "a new address needs a check here");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planning_a_change_reveals_nothing_to_a_person_who_may_not_read_the_target() {
    // Allow eve to know the name of the cluster.
    let policy = POLICY.replace("when = '\"guests\"", "when = 'action != \"clusters\" && \"guests\"");
    let env = Environment::under(&policy, "access_plan", CONFIG).await;
    let containers = json!([
        { "name": "web", "image": format!("shop/{MARKER}:1") },
        { "name": MARKER, "image": "shop/proxy:1" },
    ]);
    env.apply(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "legacy", "namespace": "shop" },
        "spec": {
            "replicas": 1, "selector": { "matchLabels": { "app": "legacy" } },
            "template": { "metadata": { "labels": { "app": "legacy" } }, "spec": { "containers": containers } },
        },
    }));
    env.settled().await;
    let (ann, eve) = (sign_in(&env, "ann").await, sign_in(&env, "eve").await);
    // The diff of the first command would reveal the old image. The error of the second command
    // would reveal the names of all containers.
    for line in ["set-image deploy/legacy web=shop/web:2 --dry-run", "set-image deploy/legacy app=shop/web:2"]
    {
        let body = json!({ "line": format!("{line} -n shop -c prod-eu") });
        let shown = call(&ann, "ann", "/api/v1/ask", Some(body.clone())).await.text;
        assert!(shown.contains(MARKER), "{line}: {shown}");
        for answer in [eve.say(line).await.text, call(&eve, "eve", "/api/v1/ask", Some(body)).await.text] {
            assert!(
                answer.contains("To change this object, you need permission to describe it"),
                "{line}: {answer}"
            );
            assert!(!answer.contains(MARKER), "{line}: {answer}");
        }
    }
    let filter = RequestFilter { person: Some(Person("eve".into())), limit: 9, ..RequestFilter::default() };
    assert_eq!(env.app.ledger.requests(&filter).await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_updates_contain_only_what_the_reader_may_read() {
    let production = Production::new("access_live").await;
    let env = &production.env;
    let (ann, eve) = (sign_in(env, "ann").await, sign_in(env, "eve").await);
    let (mut hers, mut live) = (ann.events("room=ops").await, eve.events("room=ops").await);
    ann.say(&format!("history deploy/{MARKER}-old")).await;
    hers.until("the answer, which has no rows", |html| html.contains("History of")).await;
    eve.say("whoami").await;
    live.until("her own line", |html| {
        assert!(!html.contains(MARKER), "{html}");
        html.contains("whoami")
    })
    .await;
    let others = ann.get("/rooms/ops").await.text;
    assert!(others.contains("war-room") && others.contains("whoami"));
    assert!(!eve.get("/").await.text.contains("war-room"), "she is not in that room");
    assert_eq!(eve.get("/rooms/war-room").await.status, StatusCode::NOT_FOUND);
    assert_eq!(eve.get("/events?room=war-room").await.status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chat_room_shows_only_what_all_its_members_may_read() {
    let production = Production::new("access_rooms").await;
    let Production { env, platform, request, incident, .. } = &production;
    let ask =
        async |room: &str| env.event("slack:T1:UANN", room, typed("get deploy -n shop -c prod-eu")).await;
    let private = ask("slack:T1:CALL").await.expect("eve may be in this room");
    assert!(private.table.is_some() && private.footer.unwrap().contains("Only visible to you"));
    assert_eq!(ask("slack:T1:CSRE").await, None, "all of its people may read it");
    platform
        .until("slack:T1:CSRE", "the answer", |cards| cards.iter().any(|card| card.table.is_some()))
        .await;
    assert!(ask("slack:T1:DANN").await.is_none(), "nobody else is in a direct conversation");

    let of =
        |cards: &[Card], link: &str| cards.iter().find(|card| card.link.as_deref() == Some(link)).cloned();
    let shown = async |room: &str, link: String| -> Card {
        let cards = platform.until(room, "a card", |cards| of(cards, &link).is_some()).await;
        of(&cards, &link).unwrap()
    };
    let link = format!("/requests/{}", request.id);
    let card = shown("slack:T1:CSRE", link.clone()).await;
    assert!(!card.fields.is_empty() && card.buttons.iter().any(|button| button.id == "approve"));
    let card = shown("slack:T1:CALL", link).await;
    assert!(card.fields.is_empty() && card.buttons.is_empty() && card.code.is_none(), "{card:?}");

    let link = format!("/incidents/{incident}");
    let has_log = |cards: &[Card]| of(cards, &link).is_some_and(|card| card.code.is_some());
    platform.until("slack:T1:CSRE", "the log lines", has_log).await;
    let leads = shown("slack:T1:CLEADS", link.clone()).await;
    assert!(!leads.fields.is_empty() && leads.code.is_none(), "leads read no logs: {leads:?}");
    let all = shown("slack:T1:CALL", link).await;
    assert!(all.fields.is_empty() && all.code.is_none(), "{all:?}");

    // Petrel does not know who is in this direct conversation, so its reader may be eve.
    env.app.ledger.show(request.id, &RoomId("slack:T1:DEVE".into())).await.unwrap();
    let message = json!(RunMessage { told_by: request.id, text: "scaled".into() });
    env.app.ledger.post("told:1", &RoomId("slack:T1:DEVE".into()), None, &message).await.unwrap();
    for card in platform.until("slack:T1:DEVE", "two cards", |cards| cards.len() == 2).await {
        assert_eq!((card.title.as_str(), card.fields.len()), ("Details are hidden", 0));
    }
}
