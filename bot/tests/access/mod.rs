//! Tests that people see only what the policy allows (G13). The submodules share the policy and the
//! production cluster of this file.

mod buttons;
mod compliance;
mod hidden;
mod impersonate;
pub mod people;
mod rooms;
mod routes;

use crate::browser::{Browser, Page};
use crate::chat::platforms::{Fake, FakeChat};
use crate::environment;
use crate::environment::{Environment, token};
use app::access::guard::Guard;
use app::chat::outbox;
use axum::{
    body::Body,
    http::{Request as HttpRequest, header},
};
use bot::serve;
use jiff::Timestamp;
use ledger::testing::eventually;
use ledger::*;
use model::incident::Handling;
use model::*;
use serde_json::{Value, json};
use std::sync::Arc;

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
id = "console:ops"
cluster = "prod-eu"
namespace = "shop"
[[room]]
id = "console:war-room"
groups = ["oncall"]
[[room]]
id = "slack:T1:CALL"
notices = ["approvals", "incidents"]
[[room]]
id = "slack:T1:CSRE"
groups = ["oncall", "sre"]
notices = ["approvals", "incidents"]
[[room]]
id = "slack:T1:CLEADS"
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
    platform: Arc<FakeChat>,
    request: Request,
    drill: RequestId,
    incident: IncidentId,
}

impl Production {
    async fn new(name: &str) -> Production {
        let env = Environment::under(POLICY, name, CONFIG).await;
        let platform = Arc::<FakeChat>::default();
        tokio::spawn(outbox::work(env.app.clone(), Arc::new(Fake(Platform::Slack, platform.clone()))));
        env.apply(deployment(MARKER, json!([{ "name": "web", "image": "shop/web:1" }])));
        env.apply(helm_release(MARKER));
        env.settled().await;

        let ann = sign_in(&env, "ann").await;
        ann.say(&format!("scale deploy/{MARKER} 2 --why {MARKER}")).await;
        ann.say(&format!("drill crash-loop deploy/{MARKER} --why {MARKER}")).await;
        ann.say("get deploy").await;
        ann.say("inspect prod-eu --only limits").await;
        let request = request_for(&env, "scale").await;
        let drill = request_for(&env, "drill").await.id;
        env.app.ledger.chat().store_picture(&picture_of(&request), Timestamp::now()).await.unwrap();
        let incident = incident_with_log_lines(&env).await;
        Production { env, platform, request, drill, incident }
    }
}

fn deployment(name: &str, containers: Value) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": name, "namespace": "shop" },
        "spec": {
            "replicas": 1, "selector": { "matchLabels": { "app": name } },
            "template": { "metadata": { "labels": { "app": name } }, "spec": { "containers": containers } },
        },
    })
}

fn helm_release(name: &str) -> Value {
    let labels = json!({ "owner": "helm", "name": name, "status": "deployed", "version": "1" });
    let secret = format!("sh.helm.release.v1.{name}.v1");
    let metadata = json!({ "name": secret, "namespace": "shop", "labels": labels });
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata })
}

/// Returns a picture that has the id and the readers of a request.
fn picture_of(request: &Request) -> StoredPicture {
    let (id, guard) = (PictureId(request.id.0), json!(Guard::request(request)));
    StoredPicture { id, alt: MARKER.into(), svg: MARKER.into(), png: vec![1], guard }
}

async fn request_for(env: &Environment, action: &str) -> Request {
    let filter = RequestFilter { limit: 9, ..RequestFilter::default() };
    let requests = env.app.ledger.requests().list(&filter).await.unwrap();
    requests.into_iter().find(|request| request.plan.action == action).expect(action)
}

/// Sends an alert about the Deployment. Returns its incident after Petrel has collected the log
/// lines.
async fn incident_with_log_lines(env: &Environment) -> IncidentId {
    let now = Timestamp::now();
    let alert = json!({
        "status": "firing", "startsAt": now.to_string(), "annotations": { "summary": MARKER },
        "labels": { "alertname": "Sick", "namespace": "shop", "deployment": MARKER, "cluster": "prod-eu" },
    });
    environment::report(&env.app, json!([alert]), now).await;
    let has_log = |handling: &Handling| handling.seen.as_ref().is_some_and(|seen| !seen.log.is_empty());
    eventually("log lines", async || {
        let open = env.app.ledger.incidents().list(true, 9).await.unwrap();
        let found = open.iter().find(|(_, handling)| has_log(handling));
        found.map(|(incident, _)| incident.id).ok_or(open)
    })
    .await
}

async fn sign_in(env: &Environment, name: &str) -> Browser {
    Browser::sign_in(serve::router(env.app.clone()), name).await
}

/// Calls the API with the token of `name`. Sends POST if there is a body, and otherwise GET.
async fn call(browser: &Browser, name: &str, path: &str, body: Option<Value>) -> Page {
    let request = match &body {
        Some(_) => HttpRequest::post(path).header(header::CONTENT_TYPE, "application/json"),
        None => HttpRequest::get(path),
    };
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", token(name)));
    let body = body.map_or(Body::empty(), |body| Body::from(body.to_string()));
    Browser::page(browser.send(request, body).await).await
}

async fn ask_api(browser: &Browser, name: &str, line: &str) -> String {
    call(browser, name, "/api/v1/ask", Some(json!({ "line": line }))).await.text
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
    env.apply(deployment("legacy", containers));
    env.settled().await;
    let (ann, eve) = (sign_in(&env, "ann").await, sign_in(&env, "eve").await);
    let reveals_old_image = "set-image deploy/legacy web=shop/web:2 --dry-run -n shop -c prod-eu";
    let reveals_container_names = "set-image deploy/legacy app=shop/web:2 -n shop -c prod-eu";
    for line in [reveals_old_image, reveals_container_names] {
        let shown = ask_api(&ann, "ann", line).await;
        assert!(shown.contains(MARKER), "{line}: {shown}");
        for answer in [eve.say(line).await.text, ask_api(&eve, "eve", line).await] {
            let refusal = "To change this object, you need permission to describe it";
            assert!(answer.contains(refusal) && !answer.contains(MARKER), "{line}: {answer}");
        }
    }
    let filter = RequestFilter { person: Some(Person("eve".into())), limit: 9, ..RequestFilter::default() };
    assert_eq!(env.app.ledger.requests().list(&filter).await.unwrap(), []);
}
