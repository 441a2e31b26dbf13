//! Tests the HTTP API. The only cluster is unreachable; the end-to-end tests cover calls that need
//! a cluster.

mod approvals;
mod description;
mod external;
mod mcp;
mod metrics;
mod monitoring;
mod operations;
mod requests;

use crate::browser::Browser;
use crate::environment::{self, ledger, served, token};
use app::App;
use bot::serve;
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use model::*;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use web::server;

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["api:ann", "console:ann"], groups = ["oncall"] },
    { name = "bob", identities = ["api:bob"], groups = ["sre"] },
    { name = "eve", identities = ["api:eve"], groups = ["guests"] },
]
rule = [
    { name = "guests read nothing", action = "query", when = '"guests" in actor.groups', decide = "refuse" },
    { name = "one of sre", action = "*", decide = "approve", votes = 1, from = ["sre"], within = "30m" },
]
"#;

const CONFIG: &str = r#"
[server]
listen = "127.0.0.1:0"
[[cluster]]
name = "prod-eu"
server = "http://127.0.0.1:9"
timeout_s = 2
labels = { production = "true" }
[api]
token = [
    { name = "ann", token_env = "ANN" },
    { name = "bob", token_env = "BOB" },
    { name = "eve", token_env = "EVE" },
    { name = "mallory", token_env = "MALLORY" },
]
[console]
person = [{ person = "ann", token_env = "ANN" }, { person = "bob", token_env = "CONSOLE" }]
[[agent]]
name = "claude"
token_env = "AGENT"
"#;

const LEASE: Duration = Duration::from_secs(30);

/// A running Petrel server, and a client for it.
struct Environment {
    app: App,
    base: String,
    http: reqwest::Client,
}

impl Drop for Environment {
    fn drop(&mut self) {
        self.app.stop.cancel();
    }
}

impl Environment {
    async fn new(name: &str) -> Environment {
        let app = environment::app(ledger(name).await, CONFIG, POLICY);
        let base = served(serve::router(app.clone())).await;
        Environment { app, base, http: reqwest::Client::new() }
    }

    async fn call(&self, who: &str, method: Method, path: &str, body: Option<Value>) -> (StatusCode, Value) {
        let mut call = self.http.request(method, format!("{}{path}", self.base)).bearer_auth(token(who));
        if let Some(body) = body {
            call = call.json(&body);
        }
        let answer = call.send().await.unwrap();
        (answer.status(), answer.json().await.unwrap())
    }

    async fn get(&self, path: &str) -> (StatusCode, Value) {
        self.call("ann", Method::GET, path, None).await
    }

    async fn ask(&self, line: &str) -> (StatusCode, Value) {
        self.call("ann", Method::POST, "/api/v1/ask", Some(json!({ "line": line }))).await
    }

    async fn request(&self, decision: Decision) -> Request {
        let ask = Ask { actor: "api:ann".parse().unwrap(), room: None, ..examples::ask("checkout") };
        let plan = examples::plan("checkout");
        let shown = examples::masked_plan(&plan);
        let request = Request::new(RequestId::new(), ask, shown, decision, "test".into(), Timestamp::now());
        self.app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
        request
    }

    /// Starts the run of a new request, which then asks people a question.
    async fn asking(&self, asks: QuestionKind) -> (Request, RunQuestion) {
        let request = self.request(examples::allow()).await;
        let now = Timestamp::now();
        let claim = self.app.ledger.runs().claim_runs("w", LEASE, 1, now).await.unwrap().remove(0);
        let question = RunQuestion { step: 0, asks, asked_at: now };
        let until = now + SignedDuration::from_hours(1);
        let wait =
            RunWait { question: Some(question.clone()), ..RunWait::new("somebody decides", now, until) };
        self.app.ledger.runs().pause_run(&claim.fence, &wait, now).await.unwrap();
        (request, question)
    }
}

#[tokio::test]
async fn without_a_valid_token_the_api_tells_nothing() {
    let env = Environment::new("api_tokens").await;
    for path in ["/api/v1/requests", "/api/v1/entries", "/api/v1/clusters", "/api/openapi.json"] {
        for header in [None, Some("Bearer wrong"), Some("Basic YW5uOmFubg=="), Some("Bearer ")] {
            let mut call = env.http.get(format!("{}{path}", env.base));
            if let Some(header) = header {
                call = call.header("Authorization", header);
            }
            let answer = call.send().await.unwrap();
            assert_eq!(answer.status(), StatusCode::UNAUTHORIZED, "{path} {header:?}");
            assert_eq!(answer.headers()["content-type"], "application/problem+json");
            assert!(answer.text().await.unwrap().contains("[[api.token]]"), "the error says what to do");
        }
        let (status, problem) = env.call("mallory", Method::GET, path, None).await;
        assert_eq!(
            status,
            StatusCode::FORBIDDEN,
            "the policy file does not name this identity: {path} {problem}"
        );
    }
}

#[tokio::test]
async fn nobody_causes_calls_to_a_cluster_that_they_may_not_see() {
    let cluster = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = CONFIG.replace("127.0.0.1:9\"", &format!("{}\"", cluster.local_addr().unwrap()));
    let app = environment::app(ledger("api_hidden").await, &config, POLICY);
    let base = served(serve::router(app.clone())).await;
    let env = Environment { app, base, http: reqwest::Client::new() };
    let listed = env.call("eve", Method::GET, "/api/v1/clusters", None).await;
    assert_eq!(listed, (StatusCode::OK, json!([])));
    let eve = env.app.gate.who(&"api:eve".parse().unwrap()).await.unwrap().unwrap();
    app::commands::suggest::completion::readable(&env.app, &eve, "prod-eu", Timestamp::now()).await;
    let called = tokio::time::timeout(Duration::ZERO, cluster.accept()).await;
    assert!(called.is_err(), "the duration of the call would reveal the cluster");
}

#[tokio::test]
async fn one_identity_cannot_make_calls_without_end() {
    let env = Environment::new("api_rate").await;
    assert_eq!(env.get("/api/v1/requests").await.0, StatusCode::OK);
    env.app.rates.admit("api:ann", 1_000_000, 6_000, Instant::now());
    assert_eq!(env.get("/api/v1/requests").await.0, StatusCode::TOO_MANY_REQUESTS);
    let other = env.call("bob", Method::GET, "/api/v1/requests", None).await;
    assert_eq!(other.0, StatusCode::OK, "{}", other.1);
    // For the rate limit, an upload of 1 MB counts as a thousand calls.
    env.app.rates.admit("api:bob", 5_500, 6_000, Instant::now());
    let file = json!({"words": ["apply", "shop", "-c", "prod-eu"], "file": "x".repeat(1 << 20)});
    env.call("bob", Method::POST, "/api/v1/ask", Some(file)).await;
    let next = env.call("bob", Method::GET, "/api/v1/requests", None).await;
    assert_eq!(next.0, StatusCode::TOO_MANY_REQUESTS);
}

#[tokio::test]
async fn a_command_with_a_large_file_does_not_wait_for_other_computations() {
    let env = Environment::new("api_own_queue").await;
    let end = environment::block_queue(None);
    let file = format!("kind: A\n# {}", "x".repeat(50_000));
    let command = json!({"words": ["apply", "shop", "-c", "prod-eu"], "file": file});
    let (_, problem) = env.call("ann", Method::POST, "/api/v1/ask", Some(command)).await;
    assert!(problem.to_string().contains("apiVersion"), "{problem}");
    end.send(()).expect("the other computation still runs");
}

#[tokio::test]
async fn strangers_who_send_slowly_delay_no_upload() {
    let env = Environment::new("api_slow").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (router, stop) = (serve::router(env.app.clone()), env.app.stop.clone());
    let ann = Browser::sign_in(router.clone(), "ann").await;
    tokio::spawn(server::serve(listener, server::ServerLimits::default(), router, stop));
    let begun = "POST /sign-in HTTP/1.1\r\nhost: petrel\r\ncontent-length: 100000\r\n\
        content-type: application/x-www-form-urlencoded\r\n\r\ntoken";
    let mut strangers = Vec::new();
    for _ in 0..10 {
        let mut stranger = TcpStream::connect(address).await.unwrap();
        stranger.write_all(begun.as_bytes()).await.unwrap();
        strangers.push(stranger);
    }
    let (http, large) = (&env.http, "x".repeat(100_000));
    // Make sure that the server has read the strangers' requests: it answers this health check only
    // afterwards.
    assert_eq!(http.get(format!("http://{address}/healthz")).send().await.unwrap().status(), 200);
    let chart = http.post(format!("http://{address}/api/v1/charts")).bearer_auth(token("ann"));
    let manifest = http.post(format!("http://{address}/manifests")).header("cookie", &ann.cookie);
    let manifest = manifest.header("content-type", "application/x-www-form-urlencoded");
    let form = format!("csrf={}&room=none&cluster=&after=&before={large}", ann.csrf().await);
    let agent = http.post(format!("http://{address}/mcp")).bearer_auth(token("AGENT"));
    let agent = agent.header("accept", "application/json, text/event-stream");
    let agent = agent.header("content-type", "application/json");
    let list = r#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#;
    // Send the body as a stream, so that the server does not know its length.
    let list = reqwest::Body::wrap_stream(futures::stream::iter([Ok::<_, Infallible>(list)]));
    for (call, status) in [(chart.body(large), 400), (manifest.body(form), 404), (agent.body(list), 200)] {
        // The response must arrive before the unfinished anonymous uploads time out after 30 s.
        let answer = tokio::time::timeout(Duration::from_secs(20), call.send()).await;
        assert_eq!(answer.expect("no delay").unwrap().status(), status);
    }
}

#[tokio::test]
async fn a_stolen_token_cannot_create_a_second_identity() {
    let env = Environment::new("api_people").await;
    for line in ["people link slack:T1:U3", "people unlink slack:T1:UANN"] {
        let (status, answer) = env.ask(line).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{answer}");
        assert!(answer.to_string().contains("api:ann cannot link or remove identities"), "{answer}");
    }
    // Link ann to an API token that belongs to nobody yet.
    let offer = LinkOffer {
        person: Person("ann".into()),
        actor: "console:ann".parse().unwrap(),
        room: None,
        key: "k".into(),
    };
    let code = app::commands::people::code_hash(&"api:mallory".parse().unwrap(), "K7QF-M2XD-9TRA");
    let lasts = SignedDuration::from_mins(10);
    assert!(env.app.ledger.people().offer_link(&offer, &code, lasts, Timestamp::now()).await.unwrap());
    let line = json!({ "line": "people link K7QF-M2XD-9TRA" });
    let (status, answer) = env.call("mallory", Method::POST, "/api/v1/ask", Some(line)).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{answer}");
    assert!(answer.to_string().contains("Only identities of a chat can be linked"), "{answer}");
    assert_eq!(env.app.ledger.people().links(&offer.person).await.unwrap(), []);
    assert_eq!(env.call("mallory", Method::GET, "/api/v1/requests", None).await.0, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn an_invalid_command_line_gets_an_error_that_names_the_word() {
    let env = Environment::new("api_wrong").await;
    let (status, problem) = env.ask("scael deploy/checkout 3 -n shop -c prod-eu").await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert_eq!(problem["title"], "there is no command 'scael'");
    assert!(
        problem["detail"].as_str().unwrap().contains("Did you mean `scale deploy/checkout 3 "),
        "{problem}"
    );
    for (body, part) in [
        (json!({}), "line"),
        (json!({"line": "help", "words": ["help"]}), "either line"),
        (json!({"lien": "help"}), "unknown field `lien`"),
        (json!({"line": 3}), "expected a string"),
        (json!({"line": "restart deploy/checkout -n shop -c prod-eu", "file": "kind: A"}), "takes no file"),
        (json!({"words": ["apply", "shop", "-c", "prod-eu"], "file": "kind: A"}), "apiVersion"),
    ] {
        let (status, problem) = env.call("ann", Method::POST, "/api/v1/ask", Some(body)).await;
        assert!(status.is_client_error(), "{status}");
        assert!(problem.to_string().contains(part), "{part}: {problem}");
    }
}

#[tokio::test]
async fn an_oversized_call_names_the_limit_of_its_endpoint() {
    let env = Environment::new("api_oversized").await;
    let votes = format!("requests/{}/votes", RequestId::new());
    for (path, mib) in [("ask", 3), ("approvals", 3), (votes.as_str(), 3), ("charts", 2)] {
        let huge = json!("x".repeat(mib << 20));
        let (status, problem) = env.call("ann", Method::POST, &format!("/api/v1/{path}"), Some(huge)).await;
        assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE, "{path}");
        assert_eq!(problem["detail"], format!("The body is larger than the limit of {mib} MiB."), "{path}");
    }
}

#[tokio::test]
async fn a_planned_start_in_the_past_is_refused() {
    let env = Environment::new("api_planned").await;
    let body = json!({"line": "restart deploy/checkout -n shop -c prod-eu", "at": "2020-01-01T00:00:00Z"});
    let (status, problem) = env.call("ann", Method::POST, "/api/v1/ask", Some(body)).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains("in the past"), "{problem}");
}

#[tokio::test]
async fn separate_words_need_no_quotes_and_help_returns_a_card() {
    let env = Environment::new("api_words").await;
    let body = json!({"words": ["help", "scale"]});
    let (status, answer) = env.call("ann", Method::POST, "/api/v1/ask", Some(body)).await;
    assert_eq!(status, StatusCode::OK);
    assert!(answer["card"]["title"].as_str().unwrap().starts_with("scale: "), "{answer}");
    let (_, answer) = env.ask("whoami").await;
    assert_eq!(answer["card"]["title"], "You are ann");
}

#[tokio::test]
async fn an_unreachable_cluster_is_named() {
    let env = Environment::new("api_dead").await;
    let (status, problem) = env.ask("restart deploy/checkout -n shop -c prod-eu --why test").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    assert!(problem["title"].as_str().unwrap().contains("prod-eu"), "{problem}");
    for line in [
        "logs deploy/checkout -n shop -c prod-eu",
        "inspect prod-eu",
        "apply shop -n shop -c prod-eu --why test\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}",
    ] {
        let (status, problem) = env.ask(line).await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{line}: {problem}");
    }
    let (status, clusters) = env.get("/api/v1/clusters").await;
    assert_eq!(status, StatusCode::OK);
    assert!(clusters[0]["trouble"].is_string(), "{clusters}");
}

#[tokio::test]
async fn without_an_answer_the_command_line_tells_its_key() {
    let mut ask = tokio::process::Command::new(env!("CARGO_BIN_EXE_petrel"));
    ask.args(["ask", "--url", "http://127.0.0.1:9", "whoami"]).env("PETREL_TOKEN", token("ann"));
    let errors = String::from_utf8(ask.output().await.unwrap().stderr).unwrap();
    assert!(errors.contains("To repeat it safely, put --key "), "{errors}");
}

#[tokio::test]
async fn the_command_line_prints_no_control_characters_of_an_error() {
    let problem =
        async || (StatusCode::BAD_REQUEST, axum::Json(json!({"title": "Wrong", "detail": "a\u{1b}[2Jb"})));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(problem)).into_future());
    let mut ask = tokio::process::Command::new(env!("CARGO_BIN_EXE_petrel"));
    ask.args(["ask", "--url", &url, "whoami"]).env("PETREL_TOKEN", token("ann"));
    let errors = String::from_utf8(ask.output().await.unwrap().stderr).unwrap();
    assert!(errors.contains("Wrong") && !errors.contains('\u{1b}'), "{errors:?}");
}

#[tokio::test]
async fn an_action_can_be_requested_with_typed_parameters() {
    let env = Environment::new("api_typed").await;
    let ask = async |parameters: Value| {
        let action = json!({"name": "scale", "target": "deploy/checkout", "namespace": "shop",
            "cluster": "prod-eu", "parameters": parameters});
        env.call("ann", Method::POST, "/api/v1/ask", Some(json!({ "action": action }))).await
    };
    let (status, problem) = ask(json!({"replicas": "many"})).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains("'many' is not a number"), "{problem}");
    // The parameters are valid, but the cluster is unreachable.
    let (status, problem) = ask(json!({"replicas": "+2", "max": 12})).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    let (_, description) = env.get("/api/openapi.json").await;
    let scale = &description["components"]["schemas"]["scale-parameters"];
    assert_eq!(scale["required"], json!(["replicas"]), "{description}");
}
