//! Starts a practice cluster with example workloads. Tests reach it through a kubeconfig.

use actions::catalogue::{Action, Catalogue, PlanContext, PlanError};
use actions::query::{Answer, QueryContext, QueryError};
use actions::rights::NeededRights;
use cluster::{Cluster, ClusterConfig, Clusters, Permit, Right, install_tls};
use connect::host::ExecLimits;
use model::{Person, Plan, RequestId, Step, Target};
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig};
use std::sync::LazyLock;
use std::time::Duration;
use tempfile::TempDir;

/// The manifest for actions that need a file.
const SETTINGS: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {LEVEL: warn}";

/// The catalogue of the gates, runners and policies of a test. Each test has its own process.
pub static CATALOGUE: LazyLock<Catalogue> = LazyLock::new(capacity::catalogue);

pub fn load_runbooks(runbooks: Vec<&'static dyn Action>) {
    CATALOGUE.set_runbooks(runbooks);
}

pub struct Environment {
    /// The simulated cluster. Tests use it for changes and checks that bypass the API.
    pub practice: Practice,
    /// The same client that production code uses.
    pub cluster: Cluster,
    dir: TempDir,
}

impl Environment {
    /// Starts a cluster with the example workloads, and waits until all controllers have finished.
    pub async fn shop() -> Environment {
        let environment = Environment::empty().await;
        for object in shop() {
            environment.practice.apply(object);
        }
        environment.practice.settled().await;
        environment
    }

    /// Starts a cluster that has only nodes and system namespaces.
    pub async fn empty() -> Environment {
        install_tls();
        let practice =
            Practice::start(PracticeConfig { name: "practice".into(), ..PracticeConfig::default() })
                .await
                .unwrap();
        let dir = tempfile::tempdir().unwrap();
        let cluster = connect(&dir, "practice", &practice.kubeconfig(), 5);
        Environment { practice, cluster, dir }
    }

    pub fn also(&self, kubeconfig: &str, timeout_s: u64) -> Cluster {
        connect(&self.dir, "practice", kubeconfig, timeout_s)
    }

    /// Plans a command in the namespace `shop`. The line has no `-n` and `-c`.
    pub async fn plan(&self, line: &str) -> Result<Plan, PlanError> {
        self.plan_on(&self.cluster, line).await
    }

    /// Plans a command with the credentials of `cluster`.
    pub async fn plan_on(&self, cluster: &Cluster, line: &str) -> Result<Plan, PlanError> {
        self.plan_with(cluster, line, SETTINGS).await
    }

    /// Plans a command with an attached file.
    pub async fn plan_file(&self, line: &str, text: &str) -> Result<Plan, PlanError> {
        self.plan_with(&self.cluster, line, text).await
    }

    async fn plan_with(&self, cluster: &Cluster, line: &str, text: &str) -> Result<Plan, PlanError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let action = CATALOGUE.action(words[0]).unwrap();
        let matches = action.command().try_get_matches_from(&words);
        let matches = matches.map_err(|error| PlanError::Invalid(error.to_string()))?;
        let (named, mut parameters) = action.parse(&matches).map_err(|why| PlanError::Invalid(why.into()))?;
        if let Some(file) = action.definition().file() {
            parameters[file.key()] = text.into();
        }
        let target = Target::new("practice", Some("shop"), named.kind, named.name);
        let request = RequestId("0190a5a4-0000-7000-8000-00000000beef".parse().unwrap());
        action
            .plan(PlanContext {
                action: action.name(),
                catalogue: &CATALOGUE,
                risk: action.definition().risk,
                cluster,
                target: &target,
                parameters: &parameters,
                request,
                at: "2026-11-21T09:30:00Z".parse().unwrap(),
                may_read: &|_| Ok(()),
                person: &Person("ann".into()),
                approved: None,
                corrects: &[],
                premises: Default::default(),
                may_name_all: true,
                ledger: None,
            })
            .await
    }

    /// Answers a query. The line has no `-n` and `-c`.
    pub async fn ask(&self, line: &str, namespace: Option<&str>) -> Result<Answer, QueryError> {
        self.ask_on(&self.cluster, line, namespace).await
    }

    /// Answers a query with the credentials of `cluster`.
    pub async fn ask_on(
        &self,
        cluster: &Cluster,
        line: &str,
        namespace: Option<&str>,
    ) -> Result<Answer, QueryError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let query = capacity::BUILT_IN.queries().find(|query| query.name() == words[0]).unwrap();
        let matches = query.command().try_get_matches_from(&words);
        let matches = matches.map_err(|error| QueryError::Invalid(error.to_string()))?;
        query.answer(QueryContext { cluster, namespace, matches: &matches, ledger: None }).await
    }

    /// Executes steps like the runner, but stores nothing.
    pub async fn take(&self, steps: &[Step]) {
        for step in steps {
            match step {
                Step::Patch { object, kind: kind @ model::PatchKind::Json, body } => {
                    let body =
                        cluster::footprint::with_missing_maps(body, &self.cluster.get(object).await.unwrap());
                    drop(self.cluster.patch(Permit::FOR_TESTS, object, *kind, &body).await.unwrap())
                }
                Step::Patch { object, kind, body } => {
                    drop(self.cluster.patch(Permit::FOR_TESTS, object, *kind, body).await.unwrap())
                }
                Step::Create { object, body } => {
                    drop(self.cluster.create(Permit::FOR_TESTS, object, body).await.unwrap())
                }
                Step::Delete { object, grace_period_seconds } => {
                    self.cluster.delete(Permit::FOR_TESTS, object, *grace_period_seconds).await.unwrap()
                }
                Step::Exec { object, container, command } => {
                    let bounds = ExecLimits { takes: Duration::from_secs(20), prints: 1 << 20 };
                    let done = self
                        .cluster
                        .exec(Permit::FOR_TESTS, object, Some(container), command, bounds)
                        .await
                        .unwrap();
                    drop(cluster::output_of(done).unwrap())
                }
                Step::Unblock { .. } | Step::Wait { .. } => {}
                step => panic!("only the runner can take {step:?}"),
            }
        }
    }

    /// Returns an object in the namespace `shop`.
    pub fn object(&self, kind: &str, name: &str) -> Value {
        let api_version = match kind {
            "Pod" | "Secret" => "v1",
            "Job" | "CronJob" => "batch/v1",
            "HorizontalPodAutoscaler" => "autoscaling/v2",
            _ => "apps/v1",
        };
        self.practice.get(api_version, kind, Some("shop"), name).unwrap_or_else(|| panic!("no {kind} {name}"))
    }

    pub async fn pods(&self, app: &str) -> Vec<String> {
        let label = format!("app={app}");
        let pods = self.cluster.list("v1", "Pod", Some("shop"), Some(&label), None, 100).await.unwrap();
        pods.iter().map(|pod| pod["metadata"]["name"].as_str().unwrap().to_string()).collect()
    }

    /// Changes one field of an object without Petrel, like another user.
    pub fn set(&self, kind: &str, name: &str, pointer: &str, value: Value) {
        let mut object = self.object(kind, name);
        let (parent, field) = pointer.rsplit_once('/').unwrap();
        object.pointer_mut(parent).unwrap()[field] = value;
        self.practice.apply(object);
    }

    /// Changes the image of the first container, and waits for the rollout.
    pub async fn release(&self, kind: &str, name: &str, image: &str) {
        self.set(kind, name, "/spec/template/spec/containers/0/image", json!(image));
        self.practice.settled().await;
    }
}

fn connect(dir: &TempDir, name: &str, kubeconfig: &str, timeout_s: u64) -> Cluster {
    let file = dir.path().join(format!("{}.yaml", uuid::Uuid::new_v4()));
    std::fs::write(&file, kubeconfig).unwrap();
    Clusters::new(vec![config(name, &file, timeout_s)]).get(name).unwrap()
}

/// Returns a kubeconfig for a user with only these permissions.
pub fn with_rights(practice: &Practice, rights: &[Right]) -> String {
    let rule = |right: &Right| {
        let (name, subresource) = right.resource.1.split_once('/').unwrap_or((right.resource.1, ""));
        let slash = if subresource.is_empty() { "" } else { "/" };
        (format!("{name}.{}{slash}{subresource}", right.resource.0), right.verb.to_string())
    };
    let rules: Vec<(String, String)> = rights.iter().map(rule).collect();
    let verbs: Vec<[&str; 1]> = rules.iter().map(|(_, verb)| [verb.as_str()]).collect();
    let allow: Vec<(&str, &[&str])> =
        rules.iter().zip(&verbs).map(|((resource, _), verbs)| (resource.as_str(), &verbs[..])).collect();
    practice.limited_kubeconfig(&allow)
}

/// Returns all permissions in the roles that Petrel generates.
pub fn all_rights() -> Vec<Right> {
    let rules = NeededRights::by_all(capacity::BUILT_IN).rules().into_iter().flatten();
    let rights =
        rules.flat_map(|(resource, verbs)| verbs.into_keys().map(move |verb| Right { resource, verb }));
    rights.collect()
}

pub fn config(name: &str, kubeconfig: &std::path::Path, timeout_s: u64) -> ClusterConfig {
    let labels = json!({"production": "true"});
    let config = json!({"name": name, "kubeconfig": kubeconfig, "timeout_s": timeout_s, "labels": labels});
    serde_json::from_value(config).unwrap()
}

fn pod_template(app: &str, containers: Value) -> Value {
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": containers}})
}

/// Returns the example objects: six workloads, disruption budgets and an HPA.
fn shop() -> Vec<Value> {
    let meta = |name: &str| json!({"name": name, "namespace": "shop"});
    let select = |app: &str| json!({"matchLabels": {"app": app}});
    let checkout = json!([
        {"name": "app", "image": "registry.example/checkout:1.41", "env": [{"name": "LOG_LEVEL", "value": "info"}, {"name": "DB_PASSWORD", "value": "hunter2"}],
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}}},
        {"name": "proxy", "image": "registry.example/proxy:2.0"}]);
    let job = json!({"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "report", "image": "registry.example/report:7", "env": [{"name": "API_TOKEN", "value": "s3cr3t"}]}]}}});
    vec![
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}),
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta("checkout"), "spec": {"replicas": 3, "selector": select("checkout"), "template": pod_template("checkout", checkout)}}),
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta("web"), "spec": {"replicas": 2, "selector": select("web"), "template": pod_template("web", json!([{"name": "web", "image": "registry.example/web:5"}]))}}),
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": meta("db"), "spec": {"replicas": 2, "serviceName": "db", "selector": select("db"), "template": pod_template("db", json!([{"name": "db", "image": "registry.example/db:16"}]))}}),
        json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": meta("agent"), "spec": {"selector": select("agent"), "template": pod_template("agent", json!([{"name": "agent", "image": "registry.example/agent:3"}]))}}),
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": meta("nightly-report"), "spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": job}}}),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": meta("db-login"), "type": "Opaque", "data": {"password": "aHVudGVyMg=="}}),
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": meta("checkout-pdb"), "spec": {"minAvailable": 2, "selector": select("checkout")}}),
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": meta("db-pdb"), "spec": {"minAvailable": 2, "selector": select("db")}}),
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": meta("web"), "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "minReplicas": 2, "maxReplicas": 10,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}}}]}}),
    ]
}
