//! Visits every route of the console and the API as eve, who may read nothing in production (G13).

use super::{MARKER, Production, ask_api, call, sign_in};
use crate::{browser::Browser, environment::Environment};
use AnnSees::{Anything, Marker};
use axum::{
    body::Body,
    http::{Request as HttpRequest, StatusCode, header},
};
use jiff::Timestamp;
use ledger::RequestOrigin;
use model::examples;
use model::{Ask, Person, Request, RequestId};
use serde_json::json;
use std::{collections::BTreeSet, fs};

/// What ann, who may read production, must see. The marker proves that there is something to leak.
#[derive(Clone, Copy, PartialEq)]
enum AnnSees {
    Marker,
    Anything,
}

/// A route, an example path with the placeholders of [`fill_in`], and what ann sees there.
type Visit = (&'static str, &'static str, AnnSees);

const PAGES: &[Visit] = &[
    ("/", "/", Marker),
    ("/rooms/{room}", "/rooms/ops", Marker),
    ("/complete", "/complete?room=ops&text=restart%20deploy/$prefix", Marker),
    ("/commands/{name}", "/commands/restart", Marker),
    ("/requests", "/requests", Marker),
    ("/requests/{id}", "/requests/$request", Marker),
    ("/requests/{id}", "/requests/$short_request", Anything),
    ("/requests/{id}/passkey", "/requests/$request/passkey", Marker),
    ("/incidents", "/incidents?show=all", Marker),
    ("/incidents/{id}", "/incidents/$incident", Marker),
    ("/incidents/{id}", "/incidents/$short_incident", Anything),
    ("/incidents/{id}/summary.md", "/incidents/$incident/summary.md", Marker),
    ("/drills", "/drills", Marker),
    ("/drills/{id}", "/drills/$drill", Anything),
    ("/clusters", "/clusters", Anything),
    ("/clusters/{cluster}", "/clusters/prod-eu", Marker),
    ("/clusters/{cluster}/{namespace}", "/clusters/prod-eu/shop", Marker),
    ("/clusters/{cluster}/{namespace}/{kind}/{name}", "/clusters/prod-eu/shop/deployment/$marker", Marker),
    (
        "/charts/{file}",
        "/charts/usage.svg?cluster=prod-eu&namespace=shop&target=deploy/x&metric=cpu&range=6h",
        Anything,
    ),
    ("/calendar", "/calendar", Anything),
    ("/capacity", "/capacity", Marker),
    ("/capacity/resize", "/capacity/resize?pick=staging/shop/Deployment/x", Anything),
    ("/releases", "/releases", Marker),
    ("/releases/{namespace}/{name}", "/releases/shop/$marker", Marker),
    ("/inspections", "/inspections", Anything),
    ("/inspections/{cluster}", "/inspections/prod-eu", Marker),
    ("/inspections/{cluster}", "/inspections/prod-eu?as=json", Marker),
    ("/search", "/search?q=$prefix", Marker),
    ("/rules", "/rules", Anything),
    ("/policy", "/policy", Anything),
    ("/audit", "/audit", Marker),
    ("/audit", "/audit?format=json", Marker),
    ("/requests", "/requests?format=csv", Marker),
    ("/audit", "/audit?request=$request", Marker),
    ("/pictures/{file}", "/pictures/$request.svg", Marker),
    ("/events", "/events?request=$request&since=0", Anything),
    ("/events", "/events?incident=$incident&since=0", Anything),
    ("/sign-in", "/sign-in", Anything),
    ("/sign-in/oidc", "/sign-in/oidc", Anything),
    ("/sign-in/oidc/done", "/sign-in/oidc/done", Anything),
    ("/terminal", "/terminal?id=$zeros", Anything),
    ("/passkeys", "/passkeys", Anything),
    ("/static/{file}", "/static/x", Anything),
];

const API: &[Visit] = &[
    ("/api/v1/requests", "/api/v1/requests", Marker),
    ("/api/v1/requests/{id}", "/api/v1/requests/$request", Marker),
    ("/api/v1/requests/{id}", "/api/v1/requests/$short_request", Marker),
    ("/api/v1/incidents/{id}/runbook", "/api/v1/incidents/$incident/runbook", Marker),
    ("/api/v1/clusters", "/api/v1/clusters", Anything),
    ("/api/v1/inspection/latest", "/api/v1/inspection/latest", Marker),
    ("/api/v1/approvals/{id}", "/api/v1/approvals/$request", Anything),
    ("/api/v1/entries", "/api/v1/entries", Marker),
    ("/api/v1/entries", "/api/v1/entries?request=$request", Marker),
    ("/api/v1/drills/{id}", "/api/v1/drills/$drill", Anything),
    ("/api/v1/forecast", "/api/v1/forecast?cluster=prod-eu&namespace=shop&workload=deploy/cart", Anything),
    ("/healthz", "/healthz", Anything),
    ("/readyz", "/readyz", Anything),
    ("/readyz/workers", "/readyz/workers", Anything),
    ("/metrics", "/metrics", Anything),
];

/// Routes that take a POST, or return the same content to everybody.
const OTHER_ROUTES: &[&str] = &[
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

const COMMANDS: &[&str] = &[
    "requests --all",
    "request $request",
    "request $short_request",
    "incidents --all",
    "incident $incident",
    "take $short_incident",
    "approve $request",
    "cancel $short_request",
    "stats",
    "clusters",
    "inspect",
    "waiting",
    "calendar",
    "timeline ns/shop",
    "events --since 1d",
    "get pods -c nowhere",
];

#[test]
fn every_route_has_an_access_check() {
    let visited = PAGES.iter().chain(API).map(|(route, ..)| route);
    let listed: BTreeSet<String> = visited.chain(OTHER_ROUTES).map(|route| route.to_string()).collect();
    assert_eq!(routes_in_source_code(), listed, "add a new route to a list in this file");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_address_reveals_production_to_a_person_who_may_not_read_it() {
    let production = Production::new("access_walk").await;
    submit_earlier_request_of_eve(&production.env).await;
    let (ann, eve) = (sign_in(&production.env, "ann").await, sign_in(&production.env, "eve").await);
    visit_pages(&production, &ann, &eve).await;
    read_api(&production, &ann, &eve).await;
    type_commands(&production, &eve).await;
    complete_manifest(&eve).await;
    act_on_request(&production.request, &eve).await;
    // This API token belongs to the machine that makes requests for alerts.
    assert_no_leak("entries about alerts", &call(&eve, "robot", "/api/v1/entries", None).await.text);
}

/// Stores a request that eve made while the policy let her read production.
async fn submit_earlier_request_of_eve(env: &Environment) {
    let ask = Ask { person: Person("eve".into()), room: None, ..examples::ask(MARKER) };
    let plan = examples::plan(MARKER);
    let (masked, decision) = (examples::masked_plan(&plan), examples::needs(1));
    let request = Request::new(RequestId::new(), ask, masked, decision, "test".into(), Timestamp::now());
    env.app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
}

async fn visit_pages(production: &Production, ann: &Browser, eve: &Browser) {
    for &(route, template, ann_sees) in PAGES {
        let path = fill_in(template, production);
        if ann_sees == Marker {
            assert_has_marker(&path, &ann.get(&path).await.text);
        }
        let request = HttpRequest::get(&path).header(header::ACCEPT, "text/html");
        let response = eve.send(request, Body::empty()).await;
        if route == "/events" {
            // Fail before reading a stream of events, which would never end.
            assert_ne!(response.status(), StatusCode::OK, "{path} is open to eve");
        }
        let page = Browser::page(response).await;
        assert_no_leak(&path, &page.text);
        assert_no_leak(&path, &page.location);
    }
}

async fn read_api(production: &Production, ann: &Browser, eve: &Browser) {
    for &(_, template, ann_sees) in API {
        let path = fill_in(template, production);
        if ann_sees == Marker {
            assert_has_marker(&path, &call(ann, "ann", &path, None).await.text);
        }
        assert_no_leak(&path, &call(eve, "eve", &path, None).await.text);
    }
}

async fn type_commands(production: &Production, eve: &Browser) {
    for template in COMMANDS {
        let line = fill_in(template, production);
        assert_no_leak(&line, &eve.say(&line).await.text);
        assert_no_leak(&line, &ask_api(eve, "eve", &line).await);
    }
}

async fn complete_manifest(eve: &Browser) {
    let csrf = eve.csrf().await;
    let form = [
        ("csrf", csrf.as_str()),
        ("room", "ops"),
        ("cluster", "prod-eu"),
        ("before", "apiVersion: apps/v1\nkind: Deployment\nspec:\n  "),
        ("after", ""),
    ];
    let page = eve.post("/manifests", &form, "application/json").await;
    assert_eq!(page.status, StatusCode::BAD_REQUEST, "{}", page.text);
    assert_no_leak("/manifests", &page.text);
}

async fn act_on_request(request: &Request, eve: &Browser) {
    for button in ["details", "approve", "cancel"] {
        assert_no_leak(button, &eve.click(request, button, "", "application/json").await.text);
    }
    for (endpoint, body) in [
        ("votes", json!({ "verdict": "approve" })),
        ("answers", json!({ "choice": "undo" })),
        ("cancel", json!({})),
    ] {
        let path = format!("/api/v1/requests/{}/{endpoint}", request.id);
        assert_no_leak(&path, &call(eve, "eve", &path, Some(body)).await.text);
    }
}

fn fill_in(template: &str, Production { request, drill, incident, .. }: &Production) -> String {
    template
        .replace("$request", &request.id.to_string())
        .replace("$short_request", &request.id.short())
        .replace("$incident", &incident.to_string())
        .replace("$short_incident", &incident.short())
        .replace("$drill", &drill.to_string())
        .replace("$marker", MARKER)
        .replace("$prefix", &MARKER[..4])
        .replace("$zeros", &"0".repeat(64))
}

#[track_caller]
fn assert_has_marker(source: &str, text: &str) {
    assert!(text.contains(MARKER), "the marker is missing at {source}: {text}");
}

#[track_caller]
fn assert_no_leak(source: &str, text: &str) {
    assert!(!text.contains(MARKER), "{source}: {text}");
    // Ignore examples in help texts, which contain the name of the cluster.
    static EXAMPLES: std::sync::LazyLock<Vec<&str>> = std::sync::LazyLock::new(|| {
        let catalogue = heal::rules::standard_catalogue();
        catalogue.actions().into_iter().map(|action| action.definition().example).collect()
    });
    let text = EXAMPLES.iter().fold(text.to_string(), |text, example| text.replace(example, ""));
    let text = text.replace("-n shop -c prod-eu", "");
    assert!(!text.contains("prod-eu"), "{source}: {text}");
}

/// Reads the routes from the source code, because axum cannot list the routes of a router.
fn routes_in_source_code() -> BTreeSet<String> {
    let mut routes = BTreeSet::new();
    routes.extend(literals_after(".route(", include_str!("../../web/src/console/mod.rs")));
    routes.extend(literals_after(".route(", include_str!("../../web/src/metrics.rs")));
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/web/src/api")).unwrap() {
        let source = fs::read_to_string(file.unwrap().path()).unwrap();
        routes.extend(literals_after(".route(", &source));
        routes.extend(literals_after("path = ", &source));
    }
    routes
}

/// Returns the string literals that directly follow `prefix` in Rust source code.
fn literals_after(prefix: &str, source: &str) -> Vec<String> {
    let literals = source.split(prefix).skip(1).filter_map(|rest| rest.strip_prefix('"')?.split_once('"'));
    literals.map(|(literal, _)| literal.to_string()).collect()
}
