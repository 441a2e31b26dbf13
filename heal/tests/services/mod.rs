//! Tests built-in runbooks that call services or run Jobs.
//! Simulated services answer like the real ones, including delays and errors.

mod canary;
mod cruise_control;
mod elasticsearch;
mod host;
mod kafka;
mod nodes;

use actions::policy::{Policy, PolicyHandle};
use axum::{
    Json, Router,
    http::{HeaderMap, Method, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use cluster::{ClusterConfig, Clusters, install_tls};
use engine::gate::{Ballot, Gate, RunAnswer, SubmitOutcome};
use engine::runner::{Runner, RunnerConfig};
use jiff::Timestamp;
use ledger::{DecisionOutcome, Ledger, RequestOrigin, RequestView, testing};
use model::examples;
use model::{Ask, RequestId, RequestState, RunChoice, RunQuestion, Target, Verdict};
use prometheus_client::metrics::histogram::Histogram;
use sandbox::Sandbox;
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const POLICY: &str = r#"
[[person]]
name = "ann"
identities = ["console:ann"]

[[person]]
name = "bob"
identities = ["console:bob"]
groups = ["sre"]

[[rule]]
name = "node-9 stays"
action = "*"
when = 'action.startsWith("node-") && target.kind == "Node" && target.name == "node-9"'
decide = "refuse"
message = "This node is protected."

[[rule]]
name = "kube-system stays"
action = "*"
when = 'target.namespace == "kube-system"'
decide = "refuse"

[[rule]]
name = "a person approves the deletion of data"
action = ["cruise-control-rebuild-broker", "elasticsearch-rebuild-node", "elasticsearch-rebuild-pod"]
decide = "approve"
from = ["sre"]

[[rule]]
name = "everything at once"
action = "*"
decide = "allow"
"#;

/// A practice cluster that contains a StatefulSet with three pods, and a runner for requests.
struct Environment {
    practice: Practice,
    ledger: Ledger,
    gate: Gate,
    runner: JoinHandle<()>,
    _folder: TempDir,
}

impl Drop for Environment {
    fn drop(&mut self) {
        self.runner.abort();
    }
}

impl Environment {
    /// Creates an environment. `service` is the name and the URL of a `[[cluster.endpoint]]`.
    /// A service with the name `prometheus` also answers the queries for metrics.
    async fn new(name: &str, practice: Practice, service: (&str, &str)) -> Environment {
        let catalogue = heal::rules::standard_catalogue();
        let (ledger, _) = testing::fresh_with(name, practice.clock().clone()).await;
        let folder = tempfile::tempdir().expect("a folder");
        let kubeconfig = folder.path().join("kubeconfig");
        std::fs::write(&kubeconfig, practice.kubeconfig()).expect("a kubeconfig");
        let prometheus =
            (service.0 == "prometheus").then(|| json!({"url": service.1, "labels": {"site": "north"}}));
        let endpoint = json!({"name": service.0, "url": service.1, "namespaces": ["default"]});
        let config: ClusterConfig = serde_json::from_value(json!({
            "name": "prod", "kubeconfig": kubeconfig, "endpoint": [endpoint], "prometheus": prometheus,
        }))
        .expect("a configuration");
        let clusters = Clusters::with_clock(vec![config], ledger.clock().clone());
        let policy = PolicyHandle::fixed(Policy::parse("policy.toml", POLICY, &catalogue).expect("a policy"));
        let gate = Gate {
            ledger: ledger.clone(),
            clusters: clusters.clone(),
            catalogue: catalogue.clone(),
            policy: policy.clone(),
        };
        let runner = Runner {
            ledger: ledger.clone(),
            clusters,
            catalogue,
            policy,
            config: RunnerConfig {
                worker: "w1".into(),
                concurrency: 4,
                max_runs: 256,
                lease: Duration::from_secs(5),
                stable_for: Duration::ZERO,
                retry_refused_undo: Duration::ZERO,
                can_arrive_for: Duration::from_secs(1),
            },
            starts: Histogram::new([1.0]),
            rooms: BTreeMap::new(),
            sandbox: Sandbox::default(),
        };
        let runner = tokio::spawn(runner.run(CancellationToken::new()));
        Environment { practice, ledger, gate, runner, _folder: folder }
    }

    /// Submits a command, which must not contain `-n` and `-c`. Bob approves it if necessary.
    /// If Petrel cannot create a plan, returns the reason.
    async fn ask(&self, line: &str) -> Result<RequestId, String> {
        self.ask_in("default", line).await
    }

    /// Copies an object to the namespace `dev`. Asserts that a command for the copy is refused.
    async fn assert_decoy_is_refused(&self, kind: &str, name: &str, line: &str) {
        self.practice.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "dev"}}));
        self.practice.settled().await;
        let real = self.get(kind, name);
        self.practice.apply(json!({
            "apiVersion": real["apiVersion"], "kind": kind, "metadata": {"name": name, "namespace": "dev"},
            "spec": real["spec"],
        }));
        let refused = self.ask_in("dev", line).await.expect_err("a refusal");
        assert!(refused.contains("is not for targets in the namespace dev"), "{refused}");
    }

    async fn ask_in(&self, namespace: &str, line: &str) -> Result<RequestId, String> {
        let words: Vec<&str> = line.split(' ').collect();
        let action = self.gate.catalogue.action(words[0]).expect("a runbook");
        let matches = action.command().try_get_matches_from(&words).map_err(|error| error.to_string())?;
        let (named, parameters) = action.parse(&matches)?;
        let (cluster, namespace) = ("prod".into(), Some(namespace.into()));
        let ask = Ask {
            key: RequestId::new().to_string(),
            room: None,
            line: line.into(),
            action: action.name().into(),
            parameters,
            target: Target { cluster, namespace, kind: named.kind, name: named.name, uid: None },
            ..examples::ask("")
        };
        match self.gate.submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer") {
            SubmitOutcome::Request { request, .. } if request.state == RequestState::Awaiting => {
                let ballot = Ballot {
                    request: request.id,
                    actor: "console:bob".parse().expect("an actor"),
                    verdict: Verdict::Approve,
                    digest: None,
                    reason: None,
                    typed: None,
                    passkey_for: None,
                };
                self.gate.vote(&ballot, Timestamp::now()).await.expect("a vote");
                Ok(request.id)
            }
            SubmitOutcome::Request { request, .. } => Ok(request.id),
            other => Err(format!("{other:?}")),
        }
    }

    /// Waits until a step has failed for this reason, or the run has ended.
    async fn fails_with(&self, id: RequestId, why: &str) -> RequestView {
        let has_reason =
            |view: &RequestView| view.asks().is_some_and(|asked| format!("{asked:?}").contains(why));
        let view = self.until(id, |view| view.request.state.is_final() || has_reason(view)).await;
        assert!(has_reason(&view), "the run has ended: {:?}", view.request.note);
        view
    }

    /// Answers the run's current question as Bob. Returns whether Petrel has accepted the answer.
    async fn answer(&self, id: RequestId, choice: RunChoice) -> bool {
        let question = self.until(id, |_| true).await.asks().map(RunQuestion::digest);
        let bob = "console:bob".parse().expect("an actor");
        let answer = RunAnswer { why: Some("it is fine"), question, ..RunAnswer::new(id, &bob, choice) };
        matches!(
            self.gate.answer(answer, Timestamp::now()).await.expect("an outcome"),
            DecisionOutcome::Accepted(_)
        )
    }

    /// Waits until `look` returns true for the request, and returns the request.
    async fn until(&self, id: RequestId, look: impl Fn(&RequestView) -> bool) -> RequestView {
        testing::eventually("the request", async || {
            let view = self.ledger.requests().view(id).await.expect("a view").expect("the request");
            if look(&view) { Ok(view) } else { Err((view.request.state, view.run)) }
        })
        .await
    }

    async fn end(&self, id: RequestId) -> (RequestState, String) {
        let view = self.until(id, |view| view.request.state.is_final()).await;
        (view.request.state, view.request.note.unwrap_or_default())
    }

    async fn succeeds(&self, line: &str) {
        let id = self.ask(line).await.unwrap_or_else(|why| panic!("{line}: {why}"));
        let (state, note) = self.end(id).await;
        assert_eq!(state, RequestState::Succeeded, "{line}: {note}");
    }

    /// Returns an object from the namespace `default`.
    fn get(&self, kind: &str, name: &str) -> Value {
        let api_version = if kind == "StatefulSet" { "apps/v1" } else { "v1" };
        let found = self.practice.get(api_version, kind, Some("default"), name);
        found.unwrap_or_else(|| panic!("there is no {kind} {name}"))
    }

    /// Asserts that a stopped resize has restored the template of a StatefulSet. Kubernetes must
    /// not restart the first pod, which was already resized to 2 GiB.
    async fn assert_resize_has_stopped(&self, name: &str) {
        self.practice.settled().await;
        let memory = |pod: &Value| pod["spec"]["containers"][0]["resources"]["limits"]["memory"].clone();
        let set = self.get("StatefulSet", name);
        assert_eq!(set["spec"]["updateStrategy"]["type"], "OnDelete");
        assert_eq!(memory(&set["spec"]["template"]), Value::Null);
        assert_eq!(memory(&self.get("Pod", &format!("{name}-0"))), "2Gi");
    }

    fn add_pod_with_claim(&self, name: &str, claim: &str) {
        self.practice.apply(json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"},
            "spec": {"containers": [{"name": "app", "image": "x:1"}],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]},
        }));
    }

    /// Asserts that a command gets no plan while an admission webhook protects this pod.
    async fn assert_refused_if_protected(&self, pod: &str, line: &str) {
        self.practice.faults().fail_only(&format!("/pods/{pod}"));
        self.practice.faults().deny_writes(403);
        let refused = self.ask(line).await.expect_err("a refusal");
        assert!(refused.contains("denied the request"), "{refused}");
    }

    fn uid(&self, kind: &str, name: &str) -> Value {
        self.get(kind, name)["metadata"]["uid"].clone()
    }
}

/// Simulates replicated data in the pods of a StatefulSet.
#[derive(Default)]
struct Copies {
    /// The uids of the ready pods at the last call of `look`, by name.
    pods: BTreeMap<String, Value>,
    /// Number of calls of `look` until a replaced pod has all its data again.
    missing: u32,
    /// Whether a pod was replaced while another pod still lacked data.
    has_lost_data: bool,
}

impl Copies {
    /// Updates the state from the pods in the cluster. Returns whether all pods have their data.
    fn look(&mut self, practice: &Practice, set: &str, may_copy: bool) -> bool {
        let ready = |index: u32| {
            let name = format!("{set}-{index}");
            let pod = practice.get("v1", "Pod", Some("default"), &name)?;
            let mut conditions = pod["status"]["conditions"].as_array()?.iter();
            let is_ready = conditions.any(|one| one["type"] == "Ready" && one["status"] == "True");
            is_ready.then(|| (name, pod["metadata"]["uid"].clone()))
        };
        let pods: BTreeMap<String, Value> = (0..9).filter_map(ready).collect();
        let replaced = self.pods.iter().filter(|(name, uid)| pods.get(*name) != Some(uid)).count();
        self.has_lost_data |= replaced + usize::from(self.missing > 0) > 1;
        self.missing = match replaced {
            0 => self.missing.saturating_sub(may_copy.into()),
            _ => 3,
        };
        self.pods = pods;
        self.missing == 0
    }
}

/// Creates a cluster that contains a StatefulSet with three pods. Each pod has a disk.
async fn practice(name: &str) -> Practice {
    practice_with(name, json!({"name": "app", "image": "x:1"})).await
}

async fn practice_with(name: &str, container: Value) -> Practice {
    install_tls();
    let practice = Practice::start(PracticeConfig { name: "prod".into(), ..PracticeConfig::default() });
    let practice = practice.await.expect("a practice cluster");
    let labels = json!({"app": name});
    let disk = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    practice.apply(json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name, "namespace": "default"},
        "spec": {"replicas": 3, "serviceName": name, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": disk}]},
    }));
    practice.settled().await;
    practice
}

/// The answer of a simulated service: status, headers and body.
type Answer = (StatusCode, HeaderMap, Value);

/// Starts a simulated service on the loopback interface, and returns its URL.
async fn serve(answer: impl Fn(Method, &str, Value) -> Answer + Send + Sync + 'static) -> String {
    let answer = Arc::new(answer);
    let handler = move |method: Method, uri: Uri, body: String| {
        let answer = answer.clone();
        async move {
            let body = serde_json::from_str(&body).unwrap_or_default();
            let (status, headers, body) = answer(method, &uri.to_string(), body);
            let response: Response = (status, headers, Json(body)).into_response();
            response
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(async { axum::serve(listener, Router::new().fallback(handler)).await });
    url
}
