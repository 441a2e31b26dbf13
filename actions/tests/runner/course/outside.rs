//! Tests steps outside of the cluster: calls of services, and commands on hosts.

use crate::environment::load_runbooks;
use crate::runner::{
    environment::{Environment, NAMESPACE, eventually},
    plans::{self, answer, asked, replicas},
};
use crate::{
    environment::{all_rights, with_rights},
    host::Machine,
    metric::standin::StandIn,
    runbook::write::*,
};
use actions::runbook::{Precondition, Runbook, Statement};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster::{RbacResource, Verb, may};
use connect::endpoint::EndpointConfig;
use connect::host::HostConfig;
use model::FormulaOperation::*;
use model::{Flow, Formula, Item, QuestionKind, RequestState, RunChoice, Step, StepState, placeholder};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU32, Ordering};

fn service(url: &str) -> EndpointConfig {
    toml::from_str(&format!("name = 'es'\nurl = '{url}'")).unwrap()
}

/// Creates a cluster with a Deployment, and a runbook for it that calls the service `es`.
pub async fn environment(name: &str, service_at: &str, runbook: Runbook) -> Environment {
    load_runbooks(vec![runbook.load(capacity::BUILT_IN)]);
    let mut env =
        Environment::new(name).await.configured(|config| config.endpoints = vec![service(service_at)]);
    env.can_arrive_for = std::time::Duration::from_secs(10);
    env.deployment("checkout", 1).await;
    env
}

pub fn http(method: &str, address: &str) -> Statement {
    step("http", [value(method), value(address)])
}

pub fn count(stand_in: &StandIn, method: &str) -> usize {
    stand_in.asked().iter().filter(|head| head.starts_with(method)).count()
}

#[tokio::test]
async fn a_post_without_an_answer_is_unknown_and_never_sent_again() {
    let stand_in = StandIn::start(|_| (0, String::new())).await;
    let steps = vec![http("POST", "es/_flush")];
    let env = environment("outside_post", &stand_in.url, runbook("flush-it", "Deployment", steps)).await;
    let id = env.ask("flush-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("POST \"es/_flush\"") && note.contains("Ask the service"), "{note}");
    assert_eq!(count(&stand_in, "POST /base/_flush "), 1);
}

/// The service repeats the request in its answer, including the password.
#[tokio::test]
async fn a_password_from_a_secret_is_sent_and_shown_nowhere() {
    let header = format!("Basic {}", BASE64_STANDARD.encode("elastic:swordfish"));
    let answer = json!({"request": {"headers": {"Authorization": header}}}).to_string();
    let stand_in = StandIn::start(move |_| (200, answer.clone())).await;
    let flush = bound("answer", http("POST", "es/_flush"));
    let env =
        environment("outside_secret", &stand_in.url, runbook("sign-in", "Deployment", vec![flush])).await;
    env.practice.apply(
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "es-user", "namespace": NAMESPACE},
        "data": {"elastic": BASE64_STANDARD.encode("swordfish")}}),
    );
    let rights = [all_rights(), may([Verb::Get], [RbacResource("", "secrets")])].concat();
    let access = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&access, with_rights(&env.practice, &rights)).unwrap();
    let env = env.configured(|config| {
        config.kubeconfig = Some(access.path().into());
        let secret = json!({"namespace": NAMESPACE, "name": "es-user", "key": "elastic"});
        config.endpoints[0].user = Some("elastic".into());
        config.endpoints[0].secret = serde_json::from_value(secret).unwrap();
        config.check().unwrap();
    });
    let id = env.ask("sign-in deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    assert!(stand_in.asked()[0].contains(&header), "{:?}", stand_in.asked());
    let stored = format!("{:?}", env.view(id).await);
    assert!(
        stored.contains("headers") && !stored.contains("swordfish") && !stored.contains(&header),
        "{stored}"
    );
}

#[tokio::test]
async fn a_call_can_be_repeated_if_the_cluster_refuses_the_token_for_its_secret() {
    let env = Environment::new("outside_token").await.configured(|config| {
        config.endpoints = vec![service("http://127.0.0.1:1")];
        let secret = json!({"namespace": NAMESPACE, "name": "es-user", "key": "elastic"});
        config.endpoints[0].secret = serde_json::from_value(secret).unwrap();
    });
    env.practice.faults().fail_share(1.0, 401);
    let error = env.cluster().read_service("es").await.unwrap_err();
    assert!(format!("{error:?}").starts_with("NotSent"), "{error:?}");
}

#[tokio::test]
async fn the_error_of_a_second_planning_is_shown_only_if_everybody_may_read_everything() {
    let hidden = "[[rule]]\nname = 'hidden'\naction = 'query'\nwhen = \"target.namespace == 'vault'\"\ndecide = 'refuse'\n";
    for (name, rules) in [("open", ""), ("closed", hidden)] {
        let check =
            Precondition::When(op(at("it.spec.replicas"), Equal, value(1)), Some("Ask zebra.".into()));
        let runbook = Runbook {
            before: vec![check],
            ..runbook(&format!("check-{name}"), "Deployment", vec![http("POST", "es/a")])
        };
        let env =
            environment(&format!("outside_{name}"), "http://127.0.0.1:1", runbook).await.with_rules(rules);
        let id = env.ask(&format!("check-{name} deploy/checkout")).await;
        env.deployment("checkout", 2).await;
        let _runner = env.runner("w1").await;
        let note = env.ends(id, RequestState::Failed).await;
        assert_eq!(
            (note.contains("zebra"), note.contains("--dry-run")),
            (name == "open", name != "open"),
            "{note}"
        );
    }
}

#[tokio::test]
async fn an_address_that_leaves_its_path_is_refused_in_the_plan() {
    let steps = vec![Statement::Let("index".into(), value("..")), http("POST", "es/$index/_flush")];
    let env =
        environment("outside_path", "http://127.0.0.1:1", runbook("leave-it", "Deployment", steps)).await;
    let why = env.refused("leave-it deploy/checkout").await;
    assert!(why.contains("as a path segment"), "{why}");
}

#[tokio::test]
async fn an_address_cannot_contain_a_value_that_the_run_reads() {
    for (name, read) in [("now", now("it.metadata.name")), ("get", call("get", [value("es/_name")]))] {
        let part = Statement::Let("part".into(), op(at("task.id"), Plus, read));
        let steps = vec![bound("task", http("POST", "es/_start")), part, http("POST", "es/$part/_flush")];
        let runbook = runbook(&format!("mix-{name}"), "Deployment", steps);
        let env = environment(&format!("outside_{name}"), "http://127.0.0.1:1", runbook).await;
        let why = env.refused(&format!("mix-{name} deploy/checkout")).await;
        assert!(why.contains("could contain a secret"), "{why}");
    }
}

#[tokio::test]
async fn an_error_of_a_service_does_not_show_petrels_credentials() {
    let stand_in = StandIn::start(|_| (503, "swordfish is wrong".into())).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "swordfish").unwrap();
    let mut env = Environment::new("outside_echo").await;
    for login in ["token_file", "user = 'ann'\npassword_file"] {
        let endpoint =
            format!("name = 'es'\nurl = '{}'\n{login} = '{}'", stand_in.url, file.path().display());
        env = env.configured(|config| config.endpoints = vec![toml::from_str(&endpoint).unwrap()]);
        let error = env.cluster().read_service("es").await.unwrap_err();
        assert_eq!(error.to_string(), "es: answered 503 (hidden) is wrong");
    }
}

#[tokio::test]
async fn a_service_that_hangs_delays_no_other_run() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let runbook = runbook("hang-it", "Deployment", vec![http("POST", "es/_flush")]);
    let env = environment("outside_hangs", &url, runbook).await;
    let (_runner, mut open) = (env.runner("w1").await, Vec::new());
    // Start more runs than the runner's concurrency allows.
    for number in 0..17 {
        env.deployment(&format!("app-{number}"), 0).await;
        env.ask(&format!("hang-it deploy/app-{number}")).await;
        let call = tokio::time::timeout(std::time::Duration::from_secs(30), silent.accept());
        open.push(call.await.expect("the run starts while the others wait"));
    }
}

#[tokio::test]
async fn a_hidden_value_in_a_body_is_sent_as_the_value() {
    let stand_in = StandIn::start(|_| (200, "{}".into())).await;
    let body = object([("a", at("it.metadata.annotations>db-password"))]);
    let steps = vec![step("http", [value("POST"), value("es/_user"), body])];
    let env = environment("outside_hidden", &stand_in.url, runbook("send-it", "Deployment", steps)).await;
    let mut checkout = env.get("Deployment", "checkout").unwrap();
    checkout["metadata"]["annotations"]["db-password"] = "hunter2".into();
    env.practice.apply(checkout);
    let id = env.ask("send-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let length = format!("content-length: {}\r\n", json!({"a": "hunter2"}).to_string().len());
    assert!(stand_in.asked()[0].contains(&length), "{:?}", stand_in.asked());
}

/// The secrets come from the plan or from the live object, and with or without their names.
#[tokio::test]
async fn no_answer_repeats_a_secret_that_a_runbook_has_sent() {
    let live = Formula::Field(Box::new(now("it.metadata.annotations")), Box::new(value("api-token")));
    let post = |path: &str, part: Formula| {
        vec![bound("answer", step("http", [value("POST"), value(path), object([("a", part)])]))]
    };
    let label = |part: Formula| vec![set("it.metadata.labels.a", part)];
    let (all, one) = (at("it.metadata.annotations"), at("it.metadata.annotations>db-password"));
    let untested_labels = vec![wait(1, value(true)), set("it.metadata.labels", all.clone())];
    let cases = [
        (post("es/refuse", one.clone()), RequestState::Failed, "answered 400"),
        (post("es/refuse", all.clone()), RequestState::Failed, "answered 400"),
        (post("es/refuse", at("it.metadata.annotations.address")), RequestState::Failed, "answered 400"),
        (post("es/accept", live.clone()), RequestState::Succeeded, "harmless"),
        (label(one), RequestState::Failed, "Invalid value"),
        (label(live), RequestState::Failed, "Invalid value"),
        (untested_labels, RequestState::Failed, "Invalid value"),
    ];
    let stand_in = StandIn::start(|head| {
        let answer = r#"{"a": "is hunter2\u0026", "b": "harmless", "hunter2&": 1}"#;
        (if head.contains("refuse") { 400 } else { 200 }, answer.into())
    })
    .await;
    let with_secrets = async |name: &str, steps| {
        let runbook = runbook(&format!("copy-{name}"), "Deployment", steps);
        let env = environment(&format!("outside_copy_{name}"), &stand_in.url, runbook).await;
        let mut checkout = env.get("Deployment", "checkout").unwrap();
        checkout["metadata"]["annotations"] =
            json!({"db-password": "hunter2&", "api-token": "hunter2&", "address": "pg://app:hunter2&@db"});
        env.practice.apply(checkout);
        env.practice.settled().await;
        env
    };
    for (number, (steps, state, expected)) in cases.into_iter().enumerate() {
        let env = with_secrets(&number.to_string(), steps).await;
        let id = env.ask(&format!("copy-{number} deploy/checkout")).await;
        let _runner = env.runner("w1").await;
        env.ends(id, state).await;
        let stored = format!("{:?}", env.view(id).await);
        assert!(stored.contains(expected) && !stored.contains("hunter2"), "{number}: {stored}");
    }
    let labelled = object([("metadata", object([("name", value("a")), ("labels", all.clone())]))]);
    let tested =
        [("set", set("it.metadata.labels", all)), ("create", step("create", [value("ConfigMap"), labelled]))];
    for (name, statement) in tested {
        let why =
            with_secrets(name, vec![statement]).await.refused(&format!("copy-{name} deploy/checkout")).await;
        assert!(why.contains("Invalid value") && !why.contains("hunter2"), "{name}: {why}");
    }
}

#[tokio::test]
async fn a_put_without_an_answer_is_sent_again() {
    let calls = AtomicU32::new(0);
    let stand_in = StandIn::start(move |_| match calls.fetch_add(1, Ordering::Relaxed) {
        0 => (0, String::new()),
        1 => (503, r#"{"error": {"type": "master_not_discovered_exception"}}"#.into()),
        2 => (408, String::new()),
        3 => (499, String::new()),
        _ => (200, r#"{"acknowledged": true}"#.into()),
    });
    let stand_in = stand_in.await;
    let steps = vec![http("PUT", "es/_cluster/settings")];
    let mut env = environment("outside_put", &stand_in.url, runbook("set-it", "Deployment", steps)).await;
    env.can_arrive_for = std::time::Duration::from_secs(15);
    let id = env.ask("set-it deploy/checkout").await;
    let (began, _runner) = (std::time::Instant::now(), env.runner("w1").await);
    let (state, note) = env.end(id).await;
    assert!(began.elapsed() >= env.can_arrive_for, "a lost copy could overwrite the next change");
    assert_eq!((state, count(&stand_in, "PUT")), (RequestState::Succeeded, 5), "{note}");
}

fn flush() -> Step {
    Step::Http {
        method: "POST".into(),
        address: Formula::Value("es/_flush".into()),
        body: Value::Null,
        answer: None,
    }
}

#[tokio::test]
async fn a_tolerated_step_without_an_answer_ends_the_run_as_unknown() {
    let stand_in = StandIn::start(|_| (0, String::new())).await;
    let env = plans::environment("outside_tolerated").await;
    let env = env.configured(|config| config.endpoints = vec![service(&stand_in.url)]);
    let items = [0, 1].map(|step| Item { name: format!("item {step}"), steps: vec![step] }).into();
    let id = plans::ask(&env, vec![flush()], Flow { items, may_fail: 1, ..Flow::default() }).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.starts_with("the run is done. However, it is unknown whether step 2"), "{note}");
}

#[tokio::test]
async fn a_failed_retry_does_not_hide_that_the_first_call_may_have_worked() {
    let calls = AtomicU32::new(0);
    let status = move || if calls.fetch_add(1, Ordering::Relaxed) == 0 { 0 } else { 403 };
    let stand_in = StandIn::start(move |_| (status(), String::new())).await;
    let env = plans::environment("outside_retry").await;
    let env = env.configured(|config| config.endpoints = vec![service(&stand_in.url)]);
    let id = plans::ask(&env, vec![flush()], Flow::default()).await;
    let _runner = env.runner("w1").await;
    asked(&env, id).await;
    answer(&env, id, "ann", RunChoice::Retry, None).await;
    eventually("the second question", || async {
        let asks = env.view(id).await.run?.asks()?.asks.clone();
        matches!(asks, QuestionKind::Failure { why } if why.contains("403")).then_some(())
    })
    .await;
    env.cancel(id).await;
    env.ends(id, RequestState::Unknown).await;
}

#[tokio::test]
async fn a_call_whose_body_has_no_value_fails_at_once() {
    let env = plans::environment("outside_no_value").await;
    let missing = Formula::Field(Box::new(replicas("cart")), Box::new(Formula::Value("missing".into())));
    let body = json!({"count": placeholder(&missing)});
    let address = Formula::Value("es/_cluster/settings".into());
    let call = Step::Http { method: "PUT".into(), address, body, answer: None };
    let id = plans::ask(&env, vec![call], Flow::default()).await;
    let _runner = env.runner("w1").await;
    let asked = asked(&env, id).await;
    assert!(matches!(&asked.asks, QuestionKind::Failure { why } if why.contains("missing")), "{asked:?}");
}

/// The first worker crashes while it waits for the answer.
#[tokio::test]
async fn a_call_that_a_dead_worker_has_sent_is_unknown() {
    // This service accepts the request and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let steps = vec![http("POST", "es/_flush")];
    let env = environment("outside_crash", &url, runbook("crash-it", "Deployment", steps)).await;
    let id = env.ask("crash-it deploy/checkout").await;
    let first = env.runner("w1").await;
    eventually("the call to be stored", || async {
        let steps = env.view(id).await.steps;
        steps.first().filter(|step| step.state == StepState::Intended).map(|_| ())
    })
    .await;
    drop(first);
    let _second = env.runner("w2").await;
    let note = env.ends(id, RequestState::Unknown).await;
    assert!(note.contains("Petrel stopped before it had an answer"), "{note}");
}

/// The service works like Cruise Control.
/// The answer to a POST names a task, and another address returns its progress.
#[tokio::test]
async fn later_steps_use_the_answer_of_a_call() {
    let looks = AtomicU32::new(0);
    let stand_in = StandIn::start(move |line| match line {
        line if line.starts_with("POST /base/tasks ") => (202, r#"{"id": "a/1", "parts": [3, 4]}"#.into()),
        line if line.starts_with("GET /base/tasks/a%2F1?parts=3%2C4 ") => {
            let done = looks.fetch_add(1, Ordering::Relaxed) > 1;
            (200, json!({"status": if done { "Completed" } else { "Active" }}).to_string())
        }
        _ => (404, String::new()),
    });
    let stand_in = stand_in.await;
    let start = bound("task", http("POST", "es/tasks"));
    let status = Formula::Field(
        Box::new(call("get", [value("es/tasks/$id?parts=$parts")])),
        Box::new(value("status")),
    );
    let steps = vec![
        start,
        Statement::Let("id".into(), at("task.id")),
        Statement::Let("parts".into(), at("task.parts")),
        wait(60, op(status, Equal, value("Completed"))),
        set("it.metadata.annotations>example.org/task", at("id")),
    ];
    let runbook = runbook("move-it", "Deployment", steps);
    let env = environment("outside_answer", &stand_in.url, runbook).await;
    let id = env.ask("move-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    env.ends(id, RequestState::Succeeded).await;
    let annotations = &env.get("Deployment", "checkout").expect("it")["metadata"]["annotations"];
    assert_eq!(annotations["example.org/task"], "a/1");
}

#[tokio::test]
async fn a_missing_part_of_an_answer_fails_at_once() {
    let stand_in = StandIn::start(|_| (200, "{}".into())).await;
    let start = bound("task", http("POST", "es/tasks"));
    let task = call("header", [at("task"), value("User-Task-ID")]);
    let until = op(call("get", [value("es/tasks/$id")]), Equal, value("Completed"));
    let steps = vec![start, Statement::Let("id".into(), task), wait(86_400, until)];
    let runbook = Runbook { undo_on_failure: true, ..runbook("lose-it", "Deployment", steps) };
    let env = environment("outside_missing", &stand_in.url, runbook).await;
    let id = env.ask("lose-it deploy/checkout").await;
    let _runner = env.runner("w1").await;
    let view = env.until(id, &[RequestState::Running]).await;
    let question = eventually("the question", || async {
        let view = env.view(id).await;
        view.run.and_then(|run| run.progress).filter(|line| line.contains("failed"))
    });
    let said = question.await;
    assert!(said.contains(r#"header(task, "user-task-id") has no value"#), "{said} {:?}", view.request.state);
}

#[tokio::test]
async fn a_command_runs_on_all_nodes_with_a_result_for_each() {
    let Some(machine) = Machine::start().await else { return };
    let env = Environment::new("outside_hosts").await;
    let mut nodes = env.cluster().list("v1", "Node", None, None, None, 10).await.expect("nodes");
    nodes.truncate(2);
    let names: Vec<&str> = nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
    let mut down = machine.config(names[1], &["pwd"]);
    down.address = Some("127.0.0.1:1".into());
    let env = env.configured(|config| config.hosts = vec![down, machine.config("db-1,*", &["pwd"])]);
    let _runner = env.runner("w1").await;

    // `db-1` is a database machine outside of the cluster, which the configuration names.
    for name in [names[0], "db-1"] {
        let (state, note) = env.end(env.ask(&format!("run-on {name} pwd")).await).await;
        assert_eq!(state, RequestState::Succeeded, "{note}");
    }
    let id = env.ask(&format!("run-on {} pwd", names.join(","))).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.starts_with(&format!("1 of 2 commands failed: {}: ", names[1])), "{note}");
    let (plan, nodes) = (env.view(id).await.request.plan, names.join(", "));
    assert!(plan.summary.contains(&nodes) && plan.diff.contains(&nodes), "{plan:?}");
    let steps = env.view(id).await.steps;
    let printed = |index: usize| steps[index].outcome.as_ref().expect("an outcome")["output"].clone();
    assert!(printed(0).as_str().is_some_and(|folder| folder.starts_with('/')), "{steps:?}");
    assert_eq!(printed(1), Value::Null);
    let why = env.refused(&format!("run-on {} reboot", names[0])).await;
    assert!(why.contains("\"reboot\" may not run on"), "{why}");
}

#[tokio::test]
async fn a_command_does_not_run_on_another_node_of_the_same_name() {
    let Some(machine) = Machine::start().await else { return };
    let env = plans::environment("outside_replaced").await;
    let env = env.configured(|config| config.hosts = vec![machine.config("*", &["pwd"])]);
    let node = env.cluster().list("v1", "Node", None, None, None, 1).await.expect("nodes").remove(0);
    let node = model::ObjectRef { uid: Some("earlier".into()), ..model::ObjectRef::of(&node) };
    let command = Step::OnHost { node, command: vec!["pwd".into()], at_once: 1 };
    let id = plans::ask(&env, vec![command], Flow { undo: model::UndoWhen::AfterFailure, ..Flow::default() })
        .await;
    let _runner = env.runner("w1").await;
    let (_, note) = env.end(id).await;
    assert!(note.contains("was replaced by another of the same name"), "{note}");
}

#[tokio::test]
async fn a_host_that_hangs_delays_no_other_run() {
    let Some(machine) = Machine::start().await else { return };
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let names: Vec<String> = (0..17).map(|number| format!("db-{number}")).collect();
    let hosts = silent_hosts(&machine, &names.join(","), &silent);
    let env = Environment::new("outside_host_hangs").await.configured(|config| config.hosts = vec![hosts]);
    let (_runner, mut open) = (env.runner("w1").await, Vec::new());
    // Start more runs than the runner's concurrency allows.
    let mut requests = Vec::new();
    for name in &names {
        requests.push(env.ask(&format!("run-on {name} pwd")).await);
        open.push(silent.accept().await.unwrap());
    }
    assert_eq!(env.view(requests[0]).await.request.state, RequestState::Running);
}

/// Returns hosts that accept a connection, and never answer.
fn silent_hosts(machine: &Machine, names: &str, silent: &tokio::net::TcpListener) -> HostConfig {
    let mut hosts = machine.config(names, &["pwd"]);
    let address = silent.local_addr().unwrap();
    hosts.address = Some(address.to_string());
    // Petrel connects only to hosts whose key it knows.
    let file = hosts.known_hosts.as_ref().unwrap();
    let known = std::fs::read_to_string(file).unwrap();
    let (_, key) = known.split_once(' ').unwrap();
    std::fs::write(file, format!("[127.0.0.1]:{} {key}", address.port())).unwrap();
    hosts
}

/// Petrel connects to 50 hosts at a time.
#[tokio::test]
async fn a_cancellation_stops_the_commands_that_have_not_started() {
    let Some(machine) = Machine::start().await else { return };
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let names = (0..55).map(|number| format!("db-{number}")).collect::<Vec<_>>().join(",");
    let hosts = silent_hosts(&machine, &names, &silent);
    let env = Environment::new("outside_cancel").await.configured(|config| config.hosts = vec![hosts]);
    let id = env.ask(&format!("run-on {names} pwd")).await;
    let _runner = env.runner("w1").await;
    let mut open = Vec::new();
    while open.len() < 50 {
        let Ok(call) = tokio::time::timeout(std::time::Duration::from_secs(30), silent.accept()).await else {
            panic!("only {} connections: {:?}", open.len(), env.view(id).await.note());
        };
        open.push(call.unwrap());
    }
    env.cancel(id).await;
    ledger::testing::lease_renewals(&env.ledger, id, 2).await;
    drop((silent, open));
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.starts_with("50 of 55 commands failed") && note.contains("5 did not start"), "{note}");
}

#[tokio::test]
async fn commands_for_the_same_node_run_one_after_the_other() {
    let Some(machine) = Machine::start().await else { return };
    let exec = |line: &str| step("exec", [at("node"), value(json!(["sh", "-c", line]))]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |what: &str| exec(&format!("echo {what} >> {}", file.path().display()));
    let each = each("node", at("it"), 5, vec![write("first"), write("second")]);
    let runbook = Runbook { many: true, ..runbook("write-it", "Node", vec![each]) };
    load_runbooks(vec![runbook.load(capacity::BUILT_IN)]);
    let env = Environment::new("outside_order").await;
    let env = env.configured(|config| config.hosts = vec![machine.config("*", &["sh"])]);
    let nodes = env.cluster().list("v1", "Node", None, None, None, 10).await.expect("nodes");
    let names: Vec<&str> = nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
    let _runner = env.runner("w1").await;
    let (state, note) = env.end(env.ask(&format!("write-it {}", names[..2].join(","))).await).await;
    assert_eq!(state, RequestState::Succeeded, "{note}");
    assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "first\nfirst\nsecond\nsecond\n");
}
