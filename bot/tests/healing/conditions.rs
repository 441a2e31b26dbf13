//! Tests conditions of healing rules with a simulated cluster, a fake Prometheus and a real
//! database.

use crate::environment::{self, ledger, served};
use app::App;
use axum::{Router, extract::RawQuery, routing::get};
use heal::intake::{AllowedClusters, IntakeContext, alertmanager};
use heal::react::{assign_events::EventAssigner, condition, reconciler};
use heal::rules::{ConditionResult, Truth};
use jiff::{SignedDuration, Timestamp};
use language::ast::Term;
use language::parse;
use ledger::{testing::eventually, *};
use model::Platform;
use model::event::Event;
use serde_json::json;
use simulator::{Executed, Practice, PracticeConfig};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const POLICY: &str = "[[machine]]\nname = \"healer\"\nidentities = [\"alert:*\"]\n[[rule]]\nname = \"at once\"\naction = \"*\"\ndecide = \"allow\"\n";

struct Environment {
    app: App,
    practice: Practice,
    folder: tempfile::TempDir,
    event: Event,
}

/// Starts a fake Prometheus. Its series `up` always has the value 0.2, `gone` ends after two
/// samples, and other series do not exist.
async fn prometheus() -> String {
    let answer = |RawQuery(query): RawQuery| async move {
        let query = query.unwrap_or_default();
        let number = |name: &str| {
            let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            value.and_then(|value| value.parse::<f64>().ok()).unwrap_or(0.0)
        };
        let (start, end, step) = (number("start"), number("end"), number("step").max(1.0));
        let all: Vec<f64> = (0..).map(|n| start + step * f64::from(n)).take_while(|at| *at <= end).collect();
        let samples =
            |keep: usize| -> Vec<_> { all.iter().take(keep).map(|at| json!([at, "0.2"])).collect() };
        let result = match (
            query.contains("query=up") || query.contains("north"),
            query.contains("query=gone"),
            all.len() > 1,
        ) {
            (true, _, false) => json!([{"metric": {}, "value": [1.0, "0.2"]}]),
            (true, _, true) => json!([{"metric": {}, "values": samples(all.len())}]),
            (_, true, true) => json!([{"metric": {}, "values": samples(2)}]),
            _ => json!([]),
        };
        let kind = if all.len() > 1 { "matrix" } else { "vector" };
        axum::Json(json!({"status": "success", "data": {"resultType": kind, "result": result}}))
    };
    let router = Router::new().route("/api/v1/query", get(answer)).route("/api/v1/query_range", get(answer));
    served(router).await
}

impl Environment {
    async fn new(name: &str, rules: &str) -> Environment {
        let ledger = ledger(name).await;
        let practice = Practice::start(PracticeConfig { name: "live".into(), ..PracticeConfig::default() })
            .await
            .unwrap();
        practice.seed_shop();
        practice.settled().await;
        let folder = tempfile::tempdir().unwrap();
        let kubeconfig = folder.path().join("kubeconfig");
        std::fs::write(&kubeconfig, practice.kubeconfig()).unwrap();
        std::fs::create_dir(folder.path().join("rules")).unwrap();
        std::fs::write(folder.path().join("rules/a.heal"), rules).unwrap();
        let config = format!(
            "[heal]\nrules = \"{}\"\n\
             rooms = {{ \"#ops\" = \"console:ops\" }}\n\
             [[cluster]]\nname = \"live\"\nkubeconfig = \"{}\"\nprometheus = {{ url = \"{}\", labels = {{ region = \"north\" }} }}\n\
             [[room]]\nid = \"console:ops\"\n",
            folder.path().join("rules").display(),
            kubeconfig.display(),
            prometheus().await,
        );
        let app = environment::app(ledger, &config, POLICY);
        app.healer.rules.reload().unwrap();
        Environment { event: event(), app, practice, folder }
    }

    async fn ask(&self, written: &str) -> ConditionResult {
        condition::answer(&self.app.healer, &condition(written), &self.event).await
    }

    async fn outcome(&self, written: &str) -> Truth {
        self.ask(written).await.outcome
    }
}

fn event() -> Event {
    event_about("live", "checkout")
}

fn event_about(cluster: &str, deployment: &str) -> Event {
    let body = json!({"version": "4", "alerts": [{"status": "firing", "startsAt": "2026-03-01T11:59:00Z", "endsAt": "0001-01-01T00:00:00Z",
        "labels": {"alertname": "Sick", "namespace": "shop", "deployment": deployment, "cluster": cluster}, "annotations": {}}]});
    let context = IntakeContext {
        scope: AllowedClusters::Any(None),
        received: "2026-03-01T12:00:00Z".parse().unwrap(),
    };
    alertmanager::read(body.to_string().as_bytes(), context).unwrap().events.remove(0)
}

fn condition(written: &str) -> Term {
    let (file, problems) = parse(&format!("on alert \"A\" {{ {written}\n then [] }}"));
    assert!(problems.is_empty(), "{problems:?}");
    file.rules[0].value.when[0].value.clone()
}

#[tokio::test]
async fn a_promql_condition_is_unknown_if_the_metric_is_missing() {
    let env = Environment::new("condition_promql", "").await;
    assert_eq!(env.outcome(r#"promql("up") > 0.1"#).await, Truth::Yes);
    // This metric exists only with the labels of the cluster.
    assert_eq!(env.outcome(r#"promql("errors{$labels job='web'}") > 0.1"#).await, Truth::Yes);
    assert_eq!(env.outcome(r#"promql("up") > 0.3"#).await, Truth::No);
    assert_eq!(env.outcome(r#"promql("up") > 0.1 for 2m"#).await, Truth::Yes);
    assert_eq!(env.outcome(r#"promql("up") > 0.3 for 2m"#).await, Truth::No);
    for missing in
        [r#"promql("nothing") > 0"#, r#"promql("nothing") > 0 for 2m"#, r#"promql("gone") > 0 for 2m"#]
    {
        assert_eq!(env.outcome(missing).await, Truth::Unknown, "{missing}");
    }
}

#[tokio::test]
async fn a_command_runs_in_a_pod_of_the_workload_and_its_output_is_not_in_the_audit_log() {
    let env = Environment::new("condition_exec", "").await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let asked = seen.clone();
    env.practice.on_exec(move |exec| {
        asked.lock().unwrap().push(exec.clone());
        match exec.command[0].as_str() {
            "df" => Some(Executed {
                stdout: "Filesystem Size Used Avail Use% Mounted on\n/dev/sda 20G 19G 1G 97% /data\n".into(),
                ..Executed::default()
            }),
            "false" => Some(Executed { code: 1, ..Executed::default() }),
            _ => None,
        }
    });
    let full = r#"exec in pod(workload) "df -h '/da ta'" -> parse("Use%: ([0-9]+)%") > 95"#;
    assert_eq!(env.ask(full).await, ConditionResult { outcome: Truth::Yes, why: "the value is 97".into() });
    let exec = seen.lock().unwrap()[0].clone();
    assert!(exec.pod.starts_with("checkout-"), "{exec:?}");
    assert_eq!(exec.command, ["df", "-h", "/da ta"]);
    for unknown in ["false", "missing"] {
        let answer = env.ask(&format!(r#"exec in pod(workload) "{unknown}" -> parse("x") > 1"#)).await;
        assert_eq!(answer.outcome, Truth::Unknown, "{answer:?}");
    }
    // The result is unknown, because the event names no pod.
    assert_eq!(env.outcome(r#"exec in pod(pod) "df" -> parse("x") > 1"#).await, Truth::Unknown);
    let entries =
        env.app.ledger.audit().entries(&EntryFilter { limit: 10, ..EntryFilter::default() }).await.unwrap();
    let ran: Vec<_> = entries.iter().filter(|entry| entry.kind == "script.ran").collect();
    assert_eq!(ran.len(), 3);
    assert_eq!(entries.iter().filter(|entry| entry.kind == "script.started").count(), 3);
    assert!(!ran.iter().any(|entry| entry.body.to_string().contains("97%")));
    assert!(ran.iter().any(|entry| entry.body["command"] == "df -h '/da ta'" && entry.body["code"] == 0));

    let containers = ["istio-proxy", "app"].map(|name| json!({"name": name, "image": "shop/any:1"}));
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "meshed", "namespace": "shop"}, "spec": {"containers": containers}}));
    env.practice.settled().await;
    assert_eq!(env.outcome(&full.replace("workload", "\"meshed\"")).await, Truth::Yes);
    assert_eq!(seen.lock().unwrap().last().unwrap().container, "app");
}

#[tokio::test]
async fn a_log_condition_counts_the_lines_of_the_workloads_pods() {
    let env = Environment::new("condition_log", "").await;
    assert_eq!(env.outcome(r#"log(".", within: 1h) >= 1"#).await, Truth::Yes);
    assert_eq!(env.outcome(r#"log("never-logged-[0-9]{40}", within: 2m) == 0"#).await, Truth::Yes);
    assert_eq!(env.outcome(r#"log("never-logged-[0-9]{40}", within: 2m) >= 1"#).await, Truth::No);
    env.practice.faults().fail_only("/log");
    env.practice.faults().fail_next(1, 500);
    assert_eq!(env.outcome(r#"log(".", within: 1h) >= 1"#).await, Truth::Yes, "the other pods count");
    env.practice.faults().fail_next(1, 500);
    assert_eq!(env.outcome(r#"log("never-logged-[0-9]{40}", within: 2m) == 0"#).await, Truth::Unknown);
    env.practice.faults().fail_next(1_000, 500);
    assert_eq!(
        env.outcome(r#"log(".", within: 1h) == 0"#).await,
        Truth::Unknown,
        "a log that cannot be read is not an empty log"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn at_most_four_commands_of_rules_run_at_once_in_a_cluster() {
    let env = Environment::new("condition_cap", "").await;
    let begun = Arc::new(AtomicUsize::new(0));
    let (go, wait) = mpsc::channel::<()>();
    let (wait, count) = (Mutex::new(wait), begun.clone());
    env.practice.on_exec(move |_| {
        count.fetch_add(1, SeqCst);
        // Keep the command running until the test releases it. This blocks one of the test's eight
        // threads.
        let _ = tokio::task::block_in_place(|| wait.lock().unwrap().recv());
        Some(Executed { stdout: "1".into(), ..Executed::default() })
    });
    let env = Arc::new(env);
    let asked: Vec<_> = (0..6)
        .map(|_| {
            let env = env.clone();
            tokio::spawn(async move { env.outcome(r#"exec in pod(workload) "one" -> parse("1") > 0"#).await })
        })
        .collect();
    let free = |cluster: Option<&cluster::Cluster>| {
        let work = heal::Work::Script(cluster.map(|cluster| cluster.name().into()));
        env.app.healer.turns.of(work).available_permits()
    };
    let clusters = env.app.clusters.all();
    let cluster = clusters.first();
    eventually("four commands to run", async || free(cluster) == 0 && begun.load(SeqCst) == 4).await;
    assert_eq!(free(None), 4, "the sandbox has its own limit");
    for _ in 0..6 {
        go.send(()).unwrap();
    }
    for one in asked {
        assert_eq!(one.await.unwrap(), Truth::Yes);
    }
    assert_eq!(begun.load(SeqCst), 6);
}

#[tokio::test]
async fn a_rule_notifies_people_and_waits_before_it_requests_the_action() {
    let rules = "rule \"slowly\" {\n on alert \"Sick\"\n then [ notify(\"#ops\", \"wait and see\"), wait 5m, restart(workload) ]\n}\n";
    let env = Environment::new("condition_wait", rules).await;
    let (ledger, begin) = (&env.app.ledger, Timestamp::now());
    let stored = NewEvent { key: "k".into(), event: env.event.clone() };
    ledger.signals().receive_events("test", &[stored], begin).await.unwrap();
    EventAssigner::default().next_batch(&env.app.healer, || begin).await.unwrap();
    let reconcile = async |now: Timestamp| {
        for stored in ledger
            .incidents()
            .claim_incidents(10, &[], None, SignedDuration::from_secs(1), now)
            .await
            .unwrap()
            .claimed
        {
            reconciler::reconcile(&env.app.healer, stored, now).await.unwrap();
        }
        ledger.requests().list(&RequestFilter { limit: 10, ..RequestFilter::default() }).await.unwrap().len()
    };
    assert_eq!(reconcile(begin).await, 0, "it waits");
    let take = DeliveryLimits { limit: 10, per_room: 10, except: vec![] };
    let due = ledger
        .chat()
        .claim_deliveries(Platform::Console, "test", Duration::from_secs(60), &take)
        .await
        .unwrap();
    let notified = due.iter().any(|one| match &one.subject {
        CardSubject::Fixed(card) => card.to_string().contains("wait and see") && one.room.0 == "console:ops",
        _ => false,
    });
    assert!(notified, "{due:?}");
    assert_eq!(reconcile(begin + SignedDuration::from_mins(4)).await, 0, "it still waits");
    assert_eq!(reconcile(begin + SignedDuration::from_mins(6)).await, 1, "it requested the restart");
}

#[tokio::test]
async fn a_replica_without_a_new_cluster_leaves_its_incident_to_another_one() {
    let rules = "rule \"restart\" {\n on alert \"Sick\"\n then [ restart(workload) ]\n}\n";
    let env = Environment::new("condition_new_cluster", rules).await;
    let (ledger, now) = (&env.app.ledger, Timestamp::now());
    let config = format!("[heal]\nrules = {:?}\n", env.folder.path().join("rules"));
    let old = environment::app(ledger.clone(), &config, POLICY);
    old.healer.rules.reload().unwrap();
    ledger.inventory().mark_inventory_current("live", &[], now).await.unwrap();
    let stored = NewEvent { key: "k".into(), event: env.event.clone() };
    ledger.signals().receive_events("test", &[stored], now).await.unwrap();
    EventAssigner::default().next_batch(&env.app.healer, || now).await.unwrap();
    let lease = SignedDuration::from_secs(1);
    for (replica, now) in [(&old, now), (&env.app, now + lease * 2)] {
        for stored in ledger.incidents().claim_incidents(10, &[], None, lease, now).await.unwrap().claimed {
            reconciler::handle(&replica.healer, stored).await.unwrap();
        }
    }
    let requests =
        ledger.requests().list(&RequestFilter { limit: 10, ..RequestFilter::default() }).await.unwrap();
    assert_eq!(requests.len(), 1);
}

#[tokio::test]
async fn the_incidents_of_new_clusters_delay_no_others_on_an_old_replica() {
    let rules = "rule \"restart\" {\n on alert \"Sick\"\n then [ restart(workload) ]\n}\n";
    let env = Environment::new("condition_many_new_clusters", rules).await;
    let (ledger, healer) = (&env.app.ledger, &env.app.healer);
    let receive = async |key: String, event| {
        ledger.signals().receive_events("test", &[NewEvent { key, event }], Timestamp::now()).await.unwrap();
        EventAssigner::default().next_batch(healer, Timestamp::now).await.unwrap();
    };
    for cluster in ["new-1", "new-2", "new-3"] {
        ledger.inventory().mark_inventory_current(cluster, &[], Timestamp::now()).await.unwrap();
        for app in (0..CLAIMS_PER_CLUSTER).map(|number| format!("app-{number}")) {
            receive(format!("{cluster}/{app}"), event_about(cluster, &app)).await;
        }
    }
    receive("own".into(), event()).await;
    tokio::spawn(reconciler::work(healer.clone()));
    let filter = RequestFilter { limit: 10, ..RequestFilter::default() };
    let healed = eventually("a request", async || !ledger.requests().list(&filter).await.unwrap().is_empty());
    tokio::time::timeout(Duration::from_secs(15), healed).await.expect("a request before the claims end");
}

#[tokio::test]
async fn changed_rule_files_are_loaded_and_a_mistake_keeps_the_old_rules() {
    let env = Environment::new(
        "condition_reload",
        "rule \"one\" {\n on alert \"A\"\n then [ restart(workload) ]\n}\n",
    )
    .await;
    let (rules, stop) = (env.app.healer.rules.clone(), CancellationToken::new());
    let watching = tokio::spawn({
        let (rules, stop) = (rules.clone(), stop.clone());
        async move { rules.watch(stop).await }
    });
    let file = env.folder.path().join("rules/b.heal");
    std::fs::write(&file, "rule \"two\" {\n on alert \"B\"\n then [ restart(workload) ]\n}\n").unwrap();
    eventually("two rules", async || rules.current().all().len() == 2).await;
    let version = rules.current().version().to_string();
    std::fs::write(&file, "rule \"two\" {\n on alert \"B\"\n then [ restrat(workload) ]\n}\n").unwrap();
    assert!(rules.reload().unwrap_err().to_string().contains("did you mean `restart`?"));
    assert_eq!(rules.current().version(), version);
    std::fs::write(&file, "").unwrap();
    eventually("one rule", async || rules.current().all().len() == 1).await;
    stop.cancel();
    watching.await.unwrap();
}
