//! The cluster that a test uses: a practice cluster as a separate process, or the real cluster in
//! `PETREL_TEST_KUBECONFIG`. Tests access both through the ordinary Kubernetes client.

use crate::audit::{self, Audited};
use crate::process::Process;
use anyhow::{Context, Result};
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams,
};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, ResourceExt};
use serde_json::{Value, json};
use standins::{http, wait};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const IMAGE: &str = "registry.example/shop/app:1.0";
/// Label of namespaces that tests create in a real cluster. Its value is a Unix time. A namespace
/// that still exists after this time is left over from a killed test, so other tests may delete it.
pub const EXPIRES: &str = "petrel-test-expires";
const LONGEST_TEST_S: i64 = 2 * 60 * 60;

/// A cluster, with a namespace that only this test uses.
#[derive(Clone)]
pub struct Cluster {
    pub kubeconfig: PathBuf,
    pub namespace: String,
    client: Client,
    practice: Option<Arc<Process>>,
    audit_log: PathBuf,
    /// Deletes the namespace of this test from a real cluster.
    _cleanup: Option<Arc<Cleanup>>,
}

/// Deletes the namespace when the last clone of its [`Cluster`] is dropped, even if the test fails.
struct Cleanup {
    kubeconfig: PathBuf,
    namespace: String,
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let (kubeconfig, namespace) = (self.kubeconfig.clone(), self.namespace.clone());
        // Use another runtime, because `drop` cannot wait for the runtime of the test.
        let deleting = std::thread::spawn(move || -> Result<()> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let namespaces = cluster_wide(connect(&kubeconfig).await?, "v1", "Namespace");
                namespaces.delete(&namespace, &DeleteParams::default()).await?;
                Ok(())
            })
        });
        if !matches!(deleting.join(), Ok(Ok(()))) {
            eprintln!("cannot delete the namespace {}; a later test run deletes it", self.namespace);
        }
    }
}

pub async fn connect(kubeconfig: &Path) -> Result<Client> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    Ok(Client::try_from(config)?)
}

fn resource(api_version: &str, kind: &str) -> ApiResource {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

/// Creates or updates an object of any kind. A dry run stores nothing.
pub async fn apply(client: &Client, object: &Value, dry_run: bool) -> Result<()> {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let (kind, name) = (text("/kind"), text("/metadata/name"));
    let resource = resource(text("/apiVersion"), kind);
    let api: Api<DynamicObject> = match text("/metadata/namespace") {
        "" => Api::all_with(client.clone(), &resource),
        namespace => Api::namespaced_with(client.clone(), namespace, &resource),
    };
    let params = PatchParams { dry_run, ..PatchParams::apply("tests").force() };
    let applied = api.patch(name, &params, &Patch::Apply(object)).await;
    applied.map(drop).with_context(|| format!("apply {kind} {name}"))
}

fn cluster_wide(client: Client, api_version: &str, kind: &str) -> Api<DynamicObject> {
    Api::all_with(client, &resource(api_version, kind))
}

impl Cluster {
    /// Starts a practice cluster, or connects to the real cluster in `PETREL_TEST_KUBECONFIG`.
    pub async fn start(name: &str, folder: &Path, nodes: u32) -> Result<Cluster> {
        match std::env::var_os("PETREL_TEST_KUBECONFIG") {
            Some(kubeconfig) => Cluster::real(kubeconfig.into()).await,
            None => Cluster::practice(name, folder, nodes).await,
        }
    }

    pub async fn practice(name: &str, folder: &Path, nodes: u32) -> Result<Cluster> {
        let kubeconfig = folder.join(format!("{name}.kubeconfig"));
        let audit = folder.join(format!("{name}.audit.jsonl"));
        let nodes = nodes.to_string();
        let args = [
            "--name",
            name,
            "--nodes",
            &nodes,
            "--port",
            "0",
            "--speed",
            "20ms",
            "--kubeconfig",
            kubeconfig.to_str().context("path")?,
            "--audit",
            audit.to_str().context("path")?,
        ];
        let process = Process::spawn("practice", &args, &[], &folder.join(format!("{name}.log")))?;
        wait::until("the practice cluster's kubeconfig", || async {
            std::fs::read_to_string(&kubeconfig).ok().filter(|text| text.contains("current-context"))
        })
        .await;
        Cluster::with_namespace(kubeconfig, Some(Arc::new(process)), audit).await
    }

    /// Connects to a real cluster, and deletes namespaces that killed tests left behind. Looks next
    /// to the kubeconfig for the audit log and Petrel's own kubeconfig, which `./dev cluster`
    /// writes.
    pub async fn real(kubeconfig: PathBuf) -> Result<Cluster> {
        let (petrel, audit) =
            (kubeconfig.with_file_name("petrel.kubeconfig"), kubeconfig.with_file_name("audit.jsonl"));
        let mut cluster = Cluster::with_namespace(kubeconfig, None, audit).await?;
        if petrel.exists() {
            cluster.kubeconfig = petrel;
        }
        let namespaces = cluster.api("v1", "Namespace");
        let now = jiff::Timestamp::now().as_second();
        for namespace in namespaces.list(&ListParams::default().labels(EXPIRES)).await? {
            let expires = namespace.labels().get(EXPIRES).and_then(|at| at.parse().ok());
            if expires.is_none_or(|at: i64| at < now) {
                // Ignore errors, because another test may have deleted the namespace already.
                let _ = namespaces.delete(&namespace.name_any(), &DeleteParams::default()).await;
            }
        }
        Ok(cluster)
    }

    async fn with_namespace(
        kubeconfig: PathBuf,
        practice: Option<Arc<Process>>,
        audit_log: PathBuf,
    ) -> Result<Cluster> {
        let _ = connect::tls::provider().install_default();
        let client = connect(&kubeconfig).await?;
        let namespace = format!("petrel-{}", &uuid::Uuid::new_v4().simple().to_string()[..10]);
        let cleanup = practice
            .is_none()
            .then(|| Arc::new(Cleanup { kubeconfig: kubeconfig.clone(), namespace: namespace.clone() }));
        let cluster = Cluster {
            kubeconfig,
            namespace: namespace.clone(),
            client,
            practice,
            audit_log,
            _cleanup: cleanup,
        };
        let expires = (jiff::Timestamp::now().as_second() + LONGEST_TEST_S).to_string();
        let metadata = json!({"name": namespace, "labels": {EXPIRES: expires}});
        cluster.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})).await?;
        Ok(cluster)
    }

    /// Returns whether the cluster is a practice cluster, which can simulate faults.
    pub fn is_practice(&self) -> bool {
        self.practice.is_some()
    }

    fn api(&self, api_version: &str, kind: &str) -> Api<DynamicObject> {
        const CLUSTER_WIDE: [&str; 4] =
            ["Namespace", "Node", "CustomResourceDefinition", "ValidatingWebhookConfiguration"];
        match CLUSTER_WIDE.contains(&kind) {
            true => cluster_wide(self.client.clone(), api_version, kind),
            false => Api::namespaced_with(self.client.clone(), &self.namespace, &resource(api_version, kind)),
        }
    }

    pub async fn create(&self, object: Value) -> Result<Value> {
        let api = self.api(
            object["apiVersion"].as_str().context("apiVersion")?,
            object["kind"].as_str().context("kind")?,
        );
        let made = api.create(&PostParams::default(), &serde_json::from_value(object)?).await?;
        Ok(serde_json::to_value(made)?)
    }

    pub async fn apply(&self, object: &Value, dry_run: bool) -> Result<()> {
        apply(&self.client, object, dry_run).await
    }

    /// Returns an object, or null if it does not exist.
    pub async fn get(&self, api_version: &str, kind: &str, name: &str) -> Value {
        match self.api(api_version, kind).get_opt(name).await {
            Ok(Some(object)) => serde_json::to_value(object).unwrap_or_default(),
            _ => Value::Null,
        }
    }

    pub async fn delete(&self, api_version: &str, kind: &str, name: &str) -> Result<()> {
        self.api(api_version, kind).delete(name, &DeleteParams::default()).await?;
        Ok(())
    }

    /// Changes an object with the field manager `someone-else`, as if another person did it.
    pub async fn patch_as_someone_else(
        &self,
        api_version: &str,
        kind: &str,
        name: &str,
        patch: Value,
    ) -> Result<()> {
        let params = PatchParams { field_manager: Some("someone-else".into()), ..PatchParams::default() };
        self.api(api_version, kind).patch(name, &params, &Patch::Merge(patch)).await?;
        Ok(())
    }

    /// Returns the names of all objects of a kind in this test's namespace.
    pub async fn names(&self, api_version: &str, kind: &str) -> Result<Vec<String>> {
        let list = self.api(api_version, kind).list(&Default::default()).await?;
        Ok(list.items.into_iter().filter_map(|object| object.metadata.name).collect())
    }

    /// Creates a Deployment and waits until it is ready.
    pub async fn deployment(&self, name: &str, replicas: u32) -> Result<()> {
        self.workload("Deployment", name, replicas).await
    }

    /// Creates a Deployment, StatefulSet or DaemonSet and waits until it is ready.
    pub async fn workload(&self, kind: &str, name: &str, replicas: u32) -> Result<()> {
        let mut object = deployment(name, replicas);
        object["kind"] = json!(kind);
        match kind {
            "StatefulSet" => object["spec"]["serviceName"] = json!(name),
            "DaemonSet" => {
                object["spec"].as_object_mut().context("a spec")?.remove("replicas");
            }
            _ => {}
        }
        self.create(object).await?;
        self.ready(kind, name, replicas).await;
        Ok(())
    }

    pub async fn ready(&self, kind: &str, name: &str, replicas: u32) {
        let needs = match self.practice {
            Some(_) => String::new(),
            None => {
                format!(" (this suite needs simulated nodes, such as KWOK's, or nodes that can pull {IMAGE})")
            }
        };
        wait::until(&format!("{kind} {name} ready{needs}"), || async {
            let status = self.get("apps/v1", kind, name).await["status"].clone();
            let ready = match kind {
                "DaemonSet" => {
                    status["numberReady"].as_u64() > Some(0)
                        && status["numberReady"] == status["desiredNumberScheduled"]
                }
                _ => status["readyReplicas"].as_u64() == Some(u64::from(replicas)),
            };
            ready.then_some(())
        })
        .await;
    }

    /// Returns whether the cluster exists only for tests: a practice cluster, or a cluster of
    /// `./dev cluster`. Tests can read the audit logs of only these clusters.
    pub fn is_own(&self) -> bool {
        self.audit_log.exists()
    }

    /// Returns Petrel's changes in this test's namespace: successful calls that change objects.
    /// Ignores dry runs and changes of `managedFields`.
    pub fn effects(&self) -> Vec<Audited> {
        let mut calls = audit::read(&self.audit_log);
        calls.retain(|call| {
            call.namespace == self.namespace
                && call.field_manager == "petrel"
                && ["create", "update", "patch", "delete"].contains(&call.verb.as_str())
                && !call.dry_run
                && call.code < 300
                && call.body["metadata"]["managedFields"].is_null()
        });
        calls
    }

    /// Changes the active faults of the practice cluster.
    pub async fn fault(&self, switches: Value) -> Result<()> {
        self.tell_practice("faults", switches).await
    }

    /// Sets the results of commands: `[{contains, answer: {stdout, stderr, code}}]`.
    pub async fn programs(&self, answers: Value) -> Result<()> {
        self.tell_practice("exec", answers).await
    }

    /// Returns how many calls the practice cluster has got from all its clients.
    pub async fn calls(&self) -> Result<u64> {
        let answer = http::client().get(self.practice_url("calls").await?).send().await?;
        Ok(answer.error_for_status()?.json().await?)
    }

    async fn tell_practice(&self, what: &str, body: Value) -> Result<()> {
        http::client().post(self.practice_url(what).await?).json(&body).send().await?.error_for_status()?;
        Ok(())
    }

    async fn practice_url(&self, what: &str) -> Result<String> {
        let kubeconfig = Kubeconfig::read_from(&self.kubeconfig)?;
        let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
        Ok(format!("{}practice/{what}", config.cluster_url))
    }

    /// Returns host and port of the practice cluster's metrics, or `None` for a real cluster.
    pub async fn metrics(&self) -> Option<String> {
        let kubeconfig = Kubeconfig::read_from(&self.kubeconfig).ok()?;
        let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.ok()?;
        let answer =
            http::client().get(format!("{}practice/metrics", config.cluster_url)).send().await.ok()?;
        answer.status().is_success().then(|| {
            let (host, port) = (config.cluster_url.host().unwrap_or_default(), config.cluster_url.port_u16());
            format!("{host}:{}", port.unwrap_or(80))
        })
    }
}

/// Returns a Deployment with one small container called `app`.
pub fn deployment(name: &str, replicas: u32) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{
                    "name": "app", "image": IMAGE,
                    "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}
                }]}
            }
        }
    })
}
