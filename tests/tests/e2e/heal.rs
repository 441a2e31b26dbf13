//! Tests healing, from an alert to the repaired workload, also with faults in between.

use jiff::{SignedDuration, Timestamp};
use ledger::{Request, RequestFilter, RequestState};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tests::console::Console;
use tests::environment::{Environment, EnvironmentOptions, token};
use tests::hook::{self, Hook, alert};
use tests::proxy::{Side, Trap};
use tests::{long, wait};

/// The healing rules of the tests.
/// In the policy, scaling needs one approval and restarting needs none.
const RULES: &str = r#"
rule "one more" {
  on alert "KubePodCrashLooping" where labels.severity == "warning"
  then [ scale(workload, replicas: +1, max: 5) ]
  verify within 2m { alert resolved, rollout healthy }
}
rule "again" {
  on alert "KubePodCrashLooping" where labels.severity == "critical"
  then [ restart(workload) ]
  verify within 2m { alert resolved, rollout healthy }
  else [ escalate("console:alerts") ]
}
rule "dark" {
  on alert "HighLatency"
  when promql("up") > 0
  then [ restart(workload) ]
  verify within 2m { alert resolved }
}
"#;

/// Creates an environment with an intake for alerts and this many replicas.
async fn environment(replicas: usize) -> Environment {
    let options = EnvironmentOptions { extra_config: hook::CONFIG.into(), ..EnvironmentOptions::default() };
    let mut env = Environment::without_replicas(options).await.expect("an environment");
    env.write_rules(RULES).expect("rules");
    for _ in 0..replicas {
        env.start().await.expect("a replica");
    }
    env
}

fn hook(env: &Environment) -> Hook {
    Hook::new(&env.replicas.last().expect("a replica").base)
}

/// Returns the labels of an alert about a pod. They do not name the workload.
async fn about_a_pod(env: &Environment, name: &str, severity: &str) -> Value {
    let pods = wait::until("its pods", || async {
        let pods = env.cluster.names("v1", "Pod").await.ok()?;
        pods.into_iter().find(|pod| pod.starts_with("checkout-"))
    })
    .await;
    json!({"alertname": name, "namespace": env.cluster.namespace, "pod": pods, "severity": severity})
}

pub async fn requests(env: &Environment) -> Vec<Request> {
    env.ledger.requests(&RequestFilter { limit: 100, ..RequestFilter::default() }).await.expect("requests")
}

async fn request_in(env: &Environment, state: RequestState) -> Request {
    wait::until(&format!("a request that is {}", state.as_str()), || async {
        requests(env).await.into_iter().find(|request| request.state == state)
    })
    .await
}

/// Waits until an incident fulfils a condition. Returns the incident.
pub async fn incident(env: &Environment, what: &str, is: impl Fn(&Value) -> bool) -> Value {
    wait::until(what, || async {
        let all = env.ledger.incidents(false, 10).await.ok()?;
        all.into_iter().map(|(incident, _)| json!(incident)).find(|doc| is(doc))
    })
    .await
}

pub async fn kinds(env: &Environment) -> Vec<String> {
    let pool = sqlx::PgPool::connect(&env.owner_url).await.expect("the owner");
    sqlx::query_scalar("select kind from entry order by id").fetch_all(&pool).await.expect("entries")
}

#[tokio::test]
async fn an_alert_is_healed_after_one_click_and_everything_is_recorded() {
    let env = environment(1).await;
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    env.cluster.ready("Deployment", "checkout", 2).await;
    let (hook, labels, began) =
        (hook(&env), about_a_pod(&env, "KubePodCrashLooping", "warning").await, Timestamp::now());

    let (status, answer) = hook.tell(&[alert(labels.clone(), began, None)]).await.expect("an answer");
    assert_eq!((status.as_u16(), &answer["new"]), (200, &json!(1)), "{answer}");

    let request = request_in(&env, RequestState::Awaiting).await;
    assert_eq!(request.ask.actor.as_str(), "alert:KubePodCrashLooping");
    assert_eq!(
        (request.ask.target.kind.as_str(), request.ask.target.name.as_str()),
        ("Deployment", "checkout")
    );
    assert_eq!(request.ask.parameters, json!({"replicas": 3}));
    let why = request.ask.why.clone().unwrap_or_default();
    assert!(request.ask.healing_rule.as_ref().is_some_and(|rule| why.contains(rule.as_str())), "{why}");
    assert!(why.contains("rule \"one more\"") && why.contains("incident "), "{why}");

    // The room for incidents also shows the request, and people can approve it there.
    let console = Console::sign_in(&env.replicas[0].base, &token("bob")).await.expect("a console");
    let page = wait::until("both cards in the room", || async {
        let page = console.page("/rooms/alerts").await.ok()?;
        (page.contains("KubePodCrashLooping at") && page.contains("Needs 1 approval")).then_some(page)
    })
    .await;
    assert!(page.contains("Take over") && page.contains("https://runbooks.example/crash-loop"), "{page}");

    env.api("bob").approve(&request.id.to_string()).await;
    request_in(&env, RequestState::Succeeded).await;
    // The request has succeeded, but the alert is still active.
    incident(&env, "the healing to be under way", |doc| {
        doc["healings"][0]["result"].is_null() && doc["end"].is_null()
    })
    .await;
    hook.tell(&[alert(labels, began, Some(Timestamp::now()))]).await.expect("an answer");
    let ended = incident(&env, "the incident to end", |doc| !doc["end"].is_null()).await;
    assert_eq!(ended["end"], json!({"healed": {"request": request.id}}), "{ended}\n{}", env.logs());
    for time in ["began", "detected", "proposed", "approved", "acted", "recovered"] {
        assert!(ended["times"][time].is_string(), "no time of {time}: {ended}");
    }
    assert_eq!(requests(&env).await.len(), 1, "one request per incident and step");
    let kinds = kinds(&env).await;
    for kind in [
        "incident.opened",
        "incident.proposed",
        "request.submitted",
        "vote.approved",
        "incident.helped",
        "incident.ended",
    ] {
        assert_eq!(kinds.iter().filter(|known| *known == kind).count(), 1, "{kind} in {kinds:?}");
    }
    wait::until("the result on the card", || async {
        console.page("/rooms/alerts").await.ok()?.contains("Healed").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_missing_metric_requires_approval() {
    let env = environment(1).await;
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let labels = about_a_pod(&env, "HighLatency", "critical").await;
    hook(&env).tell(&[alert(labels, Timestamp::now(), None)]).await.expect("an answer");
    // The policy allows restarts without approval, but this one needs an approval because the
    // metric in the rule's condition is missing.
    let request = request_in(&env, RequestState::Awaiting).await;
    assert!(
        request.ask.approval_reason.as_deref().is_some_and(|why| why.contains("could not be evaluated")),
        "{:?}",
        request.ask.approval_reason
    );
}

#[tokio::test]
async fn a_resolved_alert_cancels_its_request_and_ends_the_incident() {
    let env = environment(1).await;
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let (hook, labels, began) =
        (hook(&env), about_a_pod(&env, "KubePodCrashLooping", "warning").await, Timestamp::now());
    hook.tell(&[alert(labels.clone(), began, None)]).await.expect("an answer");
    request_in(&env, RequestState::Awaiting).await;
    hook.tell(&[alert(labels, began, Some(Timestamp::now()))]).await.expect("an answer");
    request_in(&env, RequestState::Cancelled).await;
    let ended = incident(&env, "the incident to end", |doc| !doc["end"].is_null()).await;
    assert_eq!(ended["end"], json!("itself"), "{ended}");
}

#[tokio::test]
async fn forged_large_and_invalid_alerts_are_refused_and_repeated_ones_ignored() {
    let mut env = environment(0).await;
    let (old, new) = (hook::TOKEN, "the-next-token-0123456789abcdef");
    std::fs::write(env.folder().join("hook.token"), format!("{old}\n{new}\n")).expect("two tokens");
    env.start().await.expect("a replica");
    let hook = hook(&env);
    let labels = json!({"alertname": "Nobody", "namespace": "shop", "deployment": "x"});
    let body = hook::message(&[alert(labels, Timestamp::now(), None)]).to_string().into_bytes();
    let path = "/hook/alertmanager/prom";
    for (path, token, body, status) in [
        (path, "wrong-token", body.clone(), 401),
        (path, "", body.clone(), 401),
        ("/hook/alertmanager/other", hook::TOKEN, body.clone(), 401),
        ("/hook/grafana/prom", hook::TOKEN, body.clone(), 401),
        (path, hook::TOKEN, b"{".to_vec(), 400),
        (path, new, b"[]".to_vec(), 400),
        (path, hook::TOKEN, br#"{"version": "3", "alerts": []}"#.to_vec(), 400),
        (path, hook::TOKEN, hook::message(&[json!({"status": "odd"})]).to_string().into_bytes(), 422),
    ] {
        let shown = String::from_utf8_lossy(&body).chars().take(40).collect::<String>();
        let (got, answer) = hook.post(path, token, body).await.expect("an answer");
        assert_eq!(got.as_u16(), status, "{path} {token} {shown}: {answer}");
        assert!(answer["detail"].is_string(), "{answer}");
    }
    // The server closes the connection after a large request, so the answer can be lost.
    if let Ok((status, _)) = hook.post(path, hook::TOKEN, vec![b' '; 17 * 1024 * 1024]).await {
        assert_eq!(status.as_u16(), 413);
    }
    assert!(
        env.ledger.incidents(false, 10).await.expect("incidents").is_empty(),
        "Petrel stored none of the refused alerts"
    );
    // Use a new connection, because the old one is being closed.
    let hook = Hook::new(&env.replicas[0].base);
    for (round, fresh) in [(0, 1), (1, 0), (2, 0)] {
        let (status, answer) = hook.post(path, hook::TOKEN, body.clone()).await.expect("an answer");
        assert_eq!((status.as_u16(), &answer["new"]), (200, &json!(fresh)), "round {round}: {answer}");
    }
    incident(&env, "one incident", |doc| doc["going_on"] == 1).await;
    assert_eq!(env.ledger.incidents(false, 10).await.expect("incidents").len(), 1);
}

#[tokio::test]
async fn thousands_of_alerts_make_few_incidents_and_no_automatic_changes() {
    let env = environment(2).await;
    // The policy would allow restarting these workloads without approval. According to the alerts,
    // two of them run on the healthy node.
    for n in 0..5 {
        env.cluster.deployment(&format!("app-{n}"), 1).await.expect("a deployment");
    }
    let hooks: Vec<Hook> = env.replicas.iter().map(|replica| Hook::new(&replica.base)).collect();
    let began = Timestamp::now() - SignedDuration::from_secs(60);
    let node = json!({"alertname": "KubeNodeNotReady", "node": "node-1", "severity": "critical"});
    hooks[0].tell(&[alert(node, began, None)]).await.expect("an answer");
    let one = |n: usize| {
        let labels = json!({
            "alertname": "KubePodCrashLooping", "namespace": env.cluster.namespace, "deployment": format!("app-{}", n % 200),
            "pod": format!("app-{}-{n}", n % 200), "node": if n.is_multiple_of(2) { "node-1" } else { "node-2" },
            "severity": if n % 200 < 5 { "critical" } else { "info" },
        });
        alert(labels, began, None)
    };
    let count = if long() { 10_000 } else { 2_000 };
    let alerts: Vec<Value> = (0..count).map(one).collect();
    let mut sent = Vec::new();
    for (n, part) in alerts.chunks(1_000).enumerate() {
        let (hook, part) = (hooks[n % 2].clone(), part.to_vec());
        sent.push(tokio::spawn(async move {
            // Like Alertmanager, repeat a call if the database is too busy.
            let answered = wait::within(3 * wait::PATIENCE, || async {
                Some(hook.tell(&part).await.expect("an answer")).filter(|(status, _)| *status != 503)
            });
            answered.await.expect("the database answers")
        }));
    }
    for part in sent {
        let (status, answer) = part.await.expect("a sender");
        assert!(status.is_success(), "{answer}");
    }
    let pool = sqlx::PgPool::connect(&env.owner_url).await.expect("the owner");
    let assigned = wait::within(3 * wait::PATIENCE, || async {
        let left: i64 =
            sqlx::query_scalar("select count(*) from event_waiting").fetch_one(&pool).await.ok()?;
        (left == 0).then_some(())
    });
    assert!(assigned.await.is_some(), "not all alerts are assigned");
    let (troubles, incidents, rages): (i64, i64, bool) = sqlx::query_as(
        "select (select count(*) from trouble where going_on), (select count(*) from incident), (select bool_or(rages) from storm)",
    )
    .fetch_one(&pool)
    .await
    .expect("figures");
    assert_eq!(
        (troubles, incidents, rages),
        (count as i64 + 1, 201, true),
        "one incident per workload and one for the node"
    );
    // Petrel suppresses alerts from the failed node.
    // All other requests need approval during the alert storm.
    let asked = wait::until("the requests that wait", || async {
        let asked = requests(&env).await;
        (asked.len() >= 2).then_some(asked)
    })
    .await;
    let mut names: Vec<&str> = asked.iter().map(|request| request.ask.target.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["app-1", "app-3"]);
    for request in &asked {
        assert_eq!(request.state, RequestState::Awaiting, "each change needs approval in an alert storm");
        assert!(
            request.ask.approval_reason.as_deref().is_some_and(|why| why.contains("alert storm")),
            "{:?}",
            request.ask.approval_reason
        );
    }
    let cards: i64 = sqlx::query_scalar("select count(*) from card").fetch_one(&pool).await.expect("cards");
    assert!(cards <= 50, "{cards} cards in the room");
}

/// The commits between an alert and its request, at which the test kills Petrel. Keep the total
/// below ten kills, because a namespace allows only ten repairs per hour.
const BOUNDARIES: [(&str, u32); 5] = [
    ("event.receive", 0),
    ("incident.assign", 0),
    ("incident.claim", 0),
    ("incident.change", 0),
    ("request.submit", 0),
];

#[tokio::test]
async fn a_kill_between_incident_and_request_leads_to_exactly_one_request() {
    let mut env = environment(1).await;
    if !env.cluster.is_own() {
        return println!("skipped: this test would leave too many objects on a real cluster");
    }
    let mut rounds: Vec<_> = BOUNDARIES.into_iter().map(|at| (at, Side::After)).collect();
    // The short test skips kills before commits, except before `request.submit`.
    // A kill before a commit leaves almost the same state as a kill after the previous commit.
    let before = BOUNDARIES.into_iter().filter(|(label, _)| long() || *label == "request.submit");
    rounds.extend(before.map(|at| (at, Side::Before)));
    for n in 0..rounds.len() {
        env.cluster.deployment(&format!("app-{n}"), 1).await.expect("a deployment");
    }
    let mut deaths = 0;
    for (n, ((label, skip), side)) in rounds.iter().enumerate() {
        let labels = json!({
            "alertname": "KubePodCrashLooping", "namespace": env.cluster.namespace, "deployment": format!("app-{n}"), "severity": "warning",
        });
        let told = [alert(labels, Timestamp::now(), None)];
        env.proxy.arm(Trap { label: label.to_string(), side: *side, skip: *skip });
        let _ = hook(&env).tell(&told).await;
        wait::until(&format!("a kill {side:?} {label}, or a request"), || async {
            let there =
                requests(&env).await.iter().any(|request| request.ask.target.name == format!("app-{n}"));
            (env.proxy.sprung() || there).then_some(())
        })
        .await;
        if env.proxy.disarm() {
            deaths += 1;
            env.replace_dead_replica().await.expect("a new replica");
        }
        // Repeat the message until Petrel acknowledges it, as Alertmanager does. Then send it once
        // more, as a duplicate.
        for _ in 0..2 {
            wait::until("an acknowledgement", || async {
                hook(&env).tell(&told).await.ok().filter(|(status, _)| status.is_success())
            })
            .await;
        }
        wait::until(&format!("the request of app-{n}, killed {side:?} {label}"), || async {
            requests(&env).await.into_iter().find(|request| {
                request.ask.target.name == format!("app-{n}") && request.state == RequestState::Awaiting
            })
        })
        .await;
    }
    assert!(deaths + 2 >= rounds.len(), "only {deaths} kills: the traps do not reach the commits");
    let mut count: BTreeMap<String, usize> = BTreeMap::new();
    for request in requests(&env).await {
        *count.entry(request.ask.target.name).or_default() += 1;
    }
    assert_eq!(count.len(), rounds.len());
    assert!(count.values().all(|requests| *requests == 1), "{count:?}");
}

/// A rule that sets an image that does not exist, so the change is rolled back.
const WRONG: &str = r#"
rule "wrong image" {
  on alert "Old"
  then [ set_image(workload, container: "app", image: "registry.example/missing:1") ]
  verify within 30s { alert resolved }
  else [ notify("console:alerts", "it did not work") ]
}
"#;

#[tokio::test]
async fn statistics_include_rolled_back_changes() {
    let mut env = environment(0).await;
    env.write_rules(WRONG).expect("rules");
    std::fs::write(env.folder().join("policy.toml"), hook::unattended()).expect("a policy");
    env.start().await.expect("a replica");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    env.cluster.ready("Deployment", "checkout", 1).await;
    let labels = about_a_pod(&env, "Old", "critical").await;
    hook(&env).tell(&[alert(labels, Timestamp::now(), None)]).await.expect("an answer");
    request_in(&env, RequestState::RolledBack).await;
    incident(&env, "the healing to have ended", |doc| doc["healings"][0]["result"] == "ineffective").await;
    let told = env.api("bob").ask("stats-1", "stats --days 1").await.expect("an answer");
    let table = &told["card"]["table"];
    let column = |name: &str| {
        let header = table["header"].as_array().and_then(|header| header.iter().position(|one| one == name));
        table["rows"][0][header.unwrap_or_else(|| panic!("no {name}: {told}"))].clone()
    };
    assert_eq!(
        (column("rule"), column("no effect"), column("undone")),
        (json!("wrong image"), json!("1"), json!("1"))
    );
    let console = Console::sign_in(&env.replicas[0].base, &token("bob")).await.expect("a console");
    assert!(console.page("/incidents").await.expect("a page").contains("undone"));
}
