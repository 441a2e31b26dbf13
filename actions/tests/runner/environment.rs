//! The environment of the runner's tests: a database, a practice cluster, and runners.

use crate::environment::{CATALOGUE, all_rights, config, with_rights};
use actions::catalogue::{self, PlanContext, PlanError};
use actions::policy::{Policy, PolicyHandle};
use cluster::{Cluster, ClusterConfig, Clusters, NODES, RbacResource, Verb, install_tls, may};
use engine::gate::Gate;
use engine::runner::{Runner, RunnerConfig};
use jiff::Timestamp;
use ledger::private::test_database;
pub use ledger::testing::eventually;
use ledger::{
    Clock, ConnectSettings, DecisionOutcome, Ledger, QueueDepth, RequestOrigin, RequestView, StoreOutcome,
};
use model::examples;
use model::examples::test_keys;
use model::{Actor, Ask, Decision, Keys, Person, Plan, Request, RequestId, RequestState, Target};
use prometheus_client::metrics::histogram::Histogram;
use sandbox::Sandbox;
use serde_json::{Value, json};
use simulator::{Audited, Practice, PracticeConfig};
use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub const CLUSTER: &str = "prod";
pub const NAMESPACE: &str = "shop";
pub const STEP: &str = "petrel.dev/step";

/// Ann may do everything without approval, except that Bob must approve a new image.
const POLICY: &str = r#"
[[person]]
name = "ann"
identities = ["console:ann"]
groups = ["oncall"]

[[person]]
name = "bob"
identities = ["console:bob"]
groups = ["sre"]

[[rule]]
name = "images need one"
action = ["set-image"]
decide = "approve"
votes = 1
from = ["sre"]
within = "30m"

[[rule]]
name = "the rest at once"
action = "*"
decide = "allow"
"#;

pub struct Environment {
    pub ledger: Ledger,
    pub practice: Practice,
    /// The cluster's configuration. Each runner has its own connections, like a separate process.
    pub config: ClusterConfig,
    /// How long runners wait for a write that got no answer.
    pub can_arrive_for: Duration,
    clusters: Clusters,
    policy: PolicyHandle,
    url: String,
    pub owner_url: String,
    /// The plans of requests that are planned but not submitted yet.
    plans: Mutex<HashMap<RequestId, Plan>>,
    folder: tempfile::TempDir,
}

/// A running runner. Dropping it kills it at once.
pub struct RunnerTask {
    task: JoinHandle<()>,
    stop: CancellationToken,
    pub clusters: Clusters,
}

impl RunnerTask {
    pub async fn stop(mut self) {
        self.stop.cancel();
        (&mut self.task).await.expect("a runner that is stopped does not panic");
    }
}

impl Drop for RunnerTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The settings of a runner that has not started yet.
pub struct RunnerParts {
    url: String,
    clock: Clock,
    /// The keys of this replica.
    pub keys: Keys,
    pub configs: Vec<ClusterConfig>,
    pub stable_for: Duration,
    pub max_runs: usize,
    can_arrive_for: Duration,
    policy: PolicyHandle,
}

impl RunnerParts {
    pub async fn runner(self, worker: &str, lease: Duration) -> RunnerTask {
        let runner = Runner {
            catalogue: CATALOGUE.clone(),
            ledger: connect(&self.url, self.keys, &self.clock).await,
            clusters: Clusters::with_clock(self.configs, self.clock),
            policy: self.policy,
            config: RunnerConfig {
                worker: worker.into(),
                concurrency: 16,
                max_runs: self.max_runs,
                lease,
                stable_for: self.stable_for,
                retry_refused_undo: Duration::from_secs(5),
                can_arrive_for: self.can_arrive_for,
            },
            starts: Histogram::new([1.0]),
            rooms: BTreeMap::new(),
            sandbox: Sandbox::default(),
        };
        let stop = CancellationToken::new();
        let listening = runner.ledger.listen().await.expect("a listening connection");
        let clusters = runner.clusters.clone();
        let working = runner.run(stop.clone());
        let task = tokio::spawn(async move {
            let _listening = listening;
            working.await;
        });
        RunnerTask { task, stop, clusters }
    }
}

impl Environment {
    pub async fn new(name: &str) -> Environment {
        Environment::with(name, PracticeConfig { name: CLUSTER.into(), ..PracticeConfig::default() }).await
    }

    pub async fn with(name: &str, practice: PracticeConfig) -> Environment {
        install_tls();
        let (url, owner_url) = test_database(name).await.expect("a database");
        let clock = practice.clock.clone();
        let practice = Practice::start(practice).await.expect("a practice cluster");
        practice.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}));
        let folder = tempfile::tempdir().expect("a folder");
        let kubeconfig = folder.path().join("kubeconfig");
        // Add two rights that the generated roles lack: patching nodes to simulate faults, and
        // changing a `[[cluster.pool]]`.
        let pool = RbacResource("eks.services.k8s.aws", "nodegroups");
        let more = [may([Verb::Patch], [NODES]), may([Verb::Get, Verb::Patch], [pool])];
        let text = with_rights(&practice, &[all_rights(), more.concat()].concat());
        std::fs::write(&kubeconfig, text).expect("a kubeconfig");
        let config = config(CLUSTER, &kubeconfig, 5);
        let clusters = Clusters::with_clock(vec![config.clone()], clock.clone());
        let policy =
            PolicyHandle::fixed(Policy::parse("policy.toml", POLICY, &*CATALOGUE).expect("a policy"));
        Environment {
            ledger: connect(&url, test_keys(), &clock).await,
            practice,
            config,
            can_arrive_for: Duration::from_mins(1),
            clusters,
            policy,
            url,
            owner_url,
            plans: Mutex::default(),
            folder,
        }
    }

    pub async fn with_prometheus(name: &str, url: &str) -> Environment {
        let prometheus = toml::from_str(&format!("url = '{url}'")).expect("a config");
        Environment::new(name).await.configured(|config| config.prometheus = Some(prometheus))
    }

    pub fn configured(mut self, change: impl FnOnce(&mut ClusterConfig)) -> Environment {
        change(&mut self.config);
        self.clusters = Clusters::with_clock(vec![self.config.clone()], self.ledger.clock().clone());
        self
    }

    /// Adds rules to the policy. [`Environment::replace_rules`] can change them later.
    pub fn with_rules(mut self, rules: &str) -> Environment {
        self.policy = PolicyHandle::load(&self.write_policy(rules), &*CATALOGUE).expect("a policy");
        self
    }

    /// Replaces the rules that [`Environment::with_rules`] added.
    pub fn replace_rules(&self, rules: &str) {
        self.write_policy(rules);
        assert!(self.policy.reload().expect("a policy"), "the new rules must differ from the old ones");
    }

    /// Writes additional rules and then [`POLICY`] to the policy file, and returns its path.
    fn write_policy(&self, rules: &str) -> PathBuf {
        let file = self.folder.path().join("policy.toml");
        std::fs::write(&file, format!("{rules}{POLICY}")).expect("a policy file");
        file
    }

    /// Starts a runner with its own connections. Its leases last five seconds. On a busy machine, a
    /// runner would lose a shorter lease.
    pub async fn runner(&self, worker: &str) -> RunnerTask {
        self.runner_with(worker, Duration::from_secs(5)).await
    }

    pub async fn runner_with(&self, worker: &str, lease: Duration) -> RunnerTask {
        self.parts().runner(worker, lease).await
    }

    /// Returns the settings of a runner, to change them or to start the runner in another thread.
    pub fn parts(&self) -> RunnerParts {
        RunnerParts {
            stable_for: Duration::ZERO,
            max_runs: 256,
            can_arrive_for: self.can_arrive_for,
            url: self.url.clone(),
            clock: self.ledger.clock().clone(),
            keys: test_keys(),
            configs: vec![self.config.clone()],
            policy: self.policy.clone(),
        }
    }

    /// Moves the clock of the runners, the gate and the cluster.
    pub fn advance(&self, by: Duration) {
        self.ledger.clock().advance(by);
    }

    pub fn gate(&self) -> Gate {
        Gate {
            ledger: self.ledger.clone(),
            clusters: self.clusters.clone(),
            catalogue: CATALOGUE.clone(),
            policy: self.policy.clone(),
        }
    }

    pub fn cluster(&self) -> Cluster {
        self.clusters.get(CLUSTER).expect("the cluster")
    }

    /// Returns the cluster with the rights of its administrator instead of Petrel's rights.
    pub fn admin(&self) -> Cluster {
        let file = self.folder.path().join("admin");
        std::fs::write(&file, self.practice.kubeconfig()).expect("a kubeconfig");
        let config = ClusterConfig { kubeconfig: Some(file), ..self.config.clone() };
        Clusters::new(vec![config]).get(CLUSTER).expect("the cluster")
    }

    /// Returns a plain Kubernetes client, as other tools use it.
    pub async fn client(&self) -> kube::Client {
        let kubeconfig =
            kube::config::Kubeconfig::from_yaml(&self.practice.kubeconfig()).expect("a kubeconfig");
        let config =
            kube::Config::from_custom_kubeconfig(kubeconfig, &Default::default()).await.expect("a config");
        kube::Client::try_from(config).expect("a client")
    }

    /// Creates a Deployment and waits until its pods are ready.
    pub async fn deployment(&self, name: &str, replicas: u32) {
        self.practice.apply(deployment(name, replicas, "shop/app:1"));
        self.practice.settled().await;
    }

    pub fn get(&self, kind: &str, name: &str) -> Option<Value> {
        let version = match kind {
            "Pod" => "v1",
            "Job" | "CronJob" => "batch/v1",
            _ => "apps/v1",
        };
        self.practice.get(version, kind, Some(NAMESPACE), name)
    }

    /// Returns the name of one pod of a Deployment.
    pub async fn pod(&self, deployment: &str) -> String {
        let label = format!("app={deployment}");
        let pods = self.cluster().list("v1", "Pod", Some(NAMESPACE), Some(&label), None, 10).await;
        pods.expect("pods")[0]["metadata"]["name"].as_str().expect("a name").into()
    }

    pub fn replicas(&self, name: &str) -> i64 {
        self.get("Deployment", name).expect("the deployment")["spec"]["replicas"].as_i64().expect("replicas")
    }

    pub fn image(&self, name: &str) -> String {
        let deployment = self.get("Deployment", name).expect("the deployment");
        deployment["spec"]["template"]["spec"]["containers"][0]["image"].as_str().expect("an image").into()
    }

    /// Plans a command such as `scale deploy/checkout 6` like the gate, but does not submit it. If
    /// `tweak` changes the plan, the run starts only within 30 seconds and while its target is
    /// unchanged, because planning again would give another plan.
    pub async fn planned(&self, line: &str, tweak: impl FnOnce(&mut Plan)) -> Request {
        self.planned_at(line, self.ledger.now(), tweak).await
    }

    pub async fn planned_at(&self, line: &str, at: Timestamp, tweak: impl FnOnce(&mut Plan)) -> Request {
        let now = model::to_the_microsecond(at);
        let (ask, plan) = self.plan_at(line, now).await;
        let mut plan = plan.unwrap_or_else(|error| panic!("no plan: {error}"));
        tweak(&mut plan);
        let (id, decision) = (ask.key.parse().expect("an id"), Decision::Allow { rule: "test".into() });
        let shown = catalogue::masked_plan(&plan, self.ledger.keys());
        self.plans.lock().expect("the plans").insert(id, plan);
        Request::new(id, ask, shown, decision, self.policy.current().version().into(), now)
    }

    /// Returns why a command has no plan.
    pub async fn refused(&self, line: &str) -> String {
        self.plan_at(line, self.ledger.now()).await.1.expect_err("a refusal").to_string()
    }

    /// Plans a command as if Ann had typed it at the time `at`. `Ask::key` holds the request's id.
    pub async fn plan_at(&self, line: &str, at: Timestamp) -> (Ask, Result<Plan, PlanError>) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let action = CATALOGUE.action(words[0]).expect("an action");
        let matches = action.command().try_get_matches_from(&words).expect("valid syntax");
        let (named, parameters) = action.parse(&matches).expect("valid arguments");
        let target = Target::new(CLUSTER, Some(NAMESPACE), named.kind, named.name);
        let id = RequestId::new();
        let context = PlanContext {
            action: action.name(),
            catalogue: &CATALOGUE,
            risk: action.definition().risk,
            cluster: &self.cluster(),
            target: &target,
            parameters: &parameters,
            request: id,
            at,
            may_read: &|_| Ok(()),
            person: &Person("ann".into()),
            approved: None,
            corrects: &[],
            premises: Default::default(),
            may_name_all: true,
            ledger: Some(&self.ledger),
        };
        let plan = catalogue::plan_with_warnings(action, context).await;
        let ask = Ask {
            key: id.to_string(),
            room: None,
            line: line.into(),
            action: words[0].into(),
            parameters,
            target,
            why: None,
            cluster_labels: Some(self.cluster().labels().clone()),
            ..examples::ask("")
        };
        (ask, plan)
    }

    /// Submits an approved request for a command.
    pub async fn ask(&self, line: &str) -> RequestId {
        self.ask_with(line, |_| {}).await
    }

    pub async fn ask_with(&self, line: &str, tweak: impl FnOnce(&mut Plan)) -> RequestId {
        let request = self.planned(line, tweak).await;
        self.submit(&request).await
    }

    /// Like [`Environment::ask_with`], as Bob. So no later request of Ann corrects it.
    pub async fn ask_as_bob(&self, line: &str, tweak: impl FnOnce(&mut Plan)) -> RequestId {
        let mut request = self.planned(line, tweak).await;
        (request.ask.actor, request.ask.person) = (examples::actor("bob"), Person("bob".into()));
        self.submit(&request).await
    }

    pub async fn submit(&self, request: &Request) -> RequestId {
        let plan = self.plans.lock().expect("the plans")[&request.id].clone();
        let stored = self
            .ledger
            .requests()
            .submit(request, &plan, &[], &RequestOrigin::Other)
            .await
            .expect("submitted");
        assert_eq!((stored, request.state), (StoreOutcome::New, RequestState::Approved));
        request.id
    }

    pub async fn view(&self, id: RequestId) -> RequestView {
        self.ledger.requests().view(id).await.expect("a view").expect("the request")
    }

    /// Waits until the request has one of these states or a final one.
    pub async fn until(&self, id: RequestId, states: &[RequestState]) -> RequestView {
        let what = format!("{id} to be {states:?}");
        let is_wanted = |state: RequestState| states.contains(&state) || state.is_final();
        eventually(&what, async || {
            if !is_wanted(ledger::testing::state_of(&self.ledger, id).await) {
                return None;
            }
            let view = self.view(id).await;
            is_wanted(view.request.state).then_some(view)
        })
        .await
    }

    /// Waits until the progress line of an open request has this text.
    pub async fn until_progress(&self, id: RequestId, text: &str) {
        eventually(text, async || {
            let view = self.view(id).await;
            assert!(!view.request.state.is_final(), "{:?}", view.request.note);
            view.run.and_then(|run| run.progress).is_some_and(|line| line.contains(text))
        })
        .await;
    }

    /// Waits for the final state, and returns it with the request's message.
    pub async fn end(&self, id: RequestId) -> (RequestState, String) {
        let view = self.until(id, &[]).await;
        (view.request.state, view.request.note.unwrap_or_default())
    }

    /// Waits for the final state, which must be `expected`, and returns the request's message.
    pub async fn ends(&self, id: RequestId, expected: RequestState) -> String {
        let (state, note) = self.end(id).await;
        assert_eq!(state, expected, "{note}");
        note
    }

    pub async fn cancel(&self, id: RequestId) {
        let by: Actor = "console:bob".parse().expect("an actor");
        let outcome =
            self.ledger.requests().cancel(id, &by, None, None, self.ledger.now()).await.expect("asked");
        assert!(matches!(outcome, DecisionOutcome::Accepted(_)), "{outcome:?}");
    }

    /// Returns the calls that changed the cluster, oldest first.
    /// Leaves out changes by the test itself.
    pub fn effects(&self) -> Vec<Audited> {
        self.practice.audit().into_iter().filter(Audited::took_effect).collect()
    }

    /// Returns the keys of the steps that changed the cluster, oldest first.
    pub fn step_keys(&self) -> Vec<String> {
        let key = |call: &Audited| call.body["metadata"]["annotations"][STEP].as_str().map(str::to_string);
        self.effects().iter().filter_map(key).collect()
    }

    /// Waits until no run is queued or claimed.
    pub async fn idle(&self) {
        eventually("the queue to be empty", || async {
            self.ledger.runs().queue_depth().await.expect("a depth") == QueueDepth { queued: 0, running: 0 }
        })
        .await;
    }
}

async fn connect(url: &str, keys: Keys, clock: &Clock) -> Ledger {
    Ledger::connect_with(&ConnectSettings { url: url.into(), connections: 3, keys }, clock.clone())
        .await
        .expect("a connection")
}

/// API version and kind of [`broken_webhook`].
pub const WEBHOOK: (&str, &str) = ("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration");

/// Returns the webhook `gate`. It never responds, so the API server refuses `operation` on
/// `resource`.
pub fn broken_webhook(operation: &str, resource: &str) -> Value {
    let rule =
        json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]});
    json!({
        "apiVersion": WEBHOOK.0, "kind": WEBHOOK.1, "metadata": {"name": "gate"},
        "webhooks": [{
            "name": "gate.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": "https://192.0.2.1/gate"}, "timeoutSeconds": 1, "rules": [rule],
        }],
    })
}

pub fn deployment(name: &str, replicas: u32, image: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {"app": name}},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "app", "image": image}]}},
        },
    })
}
