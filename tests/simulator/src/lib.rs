//! A practice cluster is a simulated Kubernetes cluster: an API server on loopback with simplified
//! versions of the controllers.
//!
//! Practice clusters are for the demo and for fault injection. `petrel serve` never uses them. They
//! behave like a Kubernetes 1.36 control plane, and unmodified clients can use them. Any difference
//! to a real cluster is a bug in this crate.
//!
//! Practice clusters do not support TLS, most of protobuf and OpenAPI, and webhooks that answer.

mod access;
mod admit;
mod api;
mod audit;
mod cluster;
pub mod container;
mod controllers;
mod delete;
mod exposition;
mod failure;
mod faults;
mod fields;
mod managed;
mod object;
mod operators;
mod patch;
mod persist;
mod pods;
mod quantity;
mod resource;
mod routes;
mod schema;
mod seed;
mod store;
mod table;
mod write;

pub use access::auth::UserInfo;
pub use api::port::free_port;
pub use audit::Audited;
pub use faults::{FaultRequest, Faults};
pub use operators::{Product, definitions, kafka};
pub use pods::exec::{Exec, Executed};
pub use pods::logs::PodLogs;
pub use seed::{definition, node};

use anyhow::Context;
pub use clock::Clock;
use cluster::{Cluster, State};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use write::Writer;

#[derive(Clone, Debug)]
pub struct PracticeConfig {
    /// The name of the cluster and of its kubeconfig context.
    pub name: String,
    /// Time from the creation of a pod until it is ready.
    pub speed: Duration,
    /// Delay until a controller sees a change. Real controllers use informers, and write
    /// `observedGeneration`, counts and conditions in several late steps.
    pub lag: Duration,
    /// The number of nodes in the cluster.
    pub nodes: u32,
    /// Port of the API server on loopback. 0 chooses a free port.
    pub port: u16,
    /// Folder for objects, the administrator's token and the audit log.
    /// `None` keeps everything in memory.
    pub data: Option<PathBuf>,
    /// The time of the objects and of the controllers' timers.
    pub clock: Clock,
}

impl Default for PracticeConfig {
    fn default() -> Self {
        PracticeConfig {
            name: "practice".into(),
            speed: Duration::ZERO,
            lag: Duration::from_millis(5),
            nodes: 3,
            port: 0,
            data: None,
            clock: Clock::system(),
        }
    }
}

/// A running practice cluster. All clones refer to the same cluster.
#[derive(Clone)]
pub struct Practice {
    cluster: Arc<Cluster>,
}

impl Practice {
    /// Starts a cluster that contains only nodes and system namespaces.
    pub async fn start(config: PracticeConfig) -> anyhow::Result<Practice> {
        let mut state = State {
            store: store::Store::new(config.clock.clone()),
            work: controllers::Work::new(config.lag, config.clock),
            trail: audit::Trail::default(),
        };
        let mut token = access::auth::new_token();
        if let Some(folder) = &config.data {
            token = persist::kept(folder, "token", || token)?;
            state.trail.resume(&folder.join("audit.jsonl"))?;
            persist::open(&mut state.store, folder)?;
        }
        seed::system(&mut state.store, config.nodes);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, config.port));
        let listener = api::server::listen(address).with_context(|| format!("cannot listen on {address}"))?;
        let address = listener.local_addr()?;
        let cluster = Cluster::new(config.name, address.to_string(), config.speed, token, state);
        let tasks = [
            tokio::spawn(api::server::serve(cluster.clone(), listener, address)),
            tokio::spawn(controllers::run(cluster.clone())),
        ];
        cluster.tasks.lock().expect("no thread panics with this lock").extend(tasks);
        Ok(Practice { cluster })
    }

    /// Returns the address of the API server, such as `http://127.0.0.1:6443`.
    pub fn url(&self) -> String {
        format!("http://{}", self.cluster.address)
    }

    /// Returns a kubeconfig (YAML) with full access.
    pub fn kubeconfig(&self) -> String {
        self.kubeconfig_with("admin", &self.cluster.admin_token)
    }

    /// Returns a kubeconfig for a user who has only these permissions. Each is a resource, such as
    /// `deployments/scale`, with its verbs; `*` means all verbs. Other calls fail with HTTP status
    /// 403.
    pub fn limited_kubeconfig(&self, allow: &[(&str, &[&str])]) -> String {
        self.kubeconfig_with("limited", &self.cluster.tokens.add_limited(allow))
    }

    /// Revokes the token of a kubeconfig, as when an administrator rotates tokens.
    pub fn revoke(&self, kubeconfig: &str) {
        let token = kubeconfig.lines().find_map(|line| line.trim().strip_prefix("token: "));
        self.cluster.tokens.revoke(token.expect("a kubeconfig of this cluster"));
    }

    fn kubeconfig_with(&self, user: &str, token: &str) -> String {
        let (name, url) = (&self.cluster.name, self.url());
        format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: {name}\nclusters:\n- name: {name}\n  cluster:\n    server: {url}\nusers:\n- name: {name}-{user}\n  user:\n    token: {token}\ncontexts:\n- name: {name}\n  context:\n    cluster: {name}\n    user: {name}-{user}\n    namespace: default\n"
        )
    }

    /// Creates or replaces an object as an administrator, but keeps its status.
    /// The field manager is `deploy-pipeline`, which timelines show as the author.
    /// Panics if the object is invalid.
    pub fn apply(&self, object: Value) -> Value {
        let mut state = self.cluster.lock();
        let applied = seed::put(&mut state.store, object, &Writer::new("deploy-pipeline"));
        drop(state);
        self.cluster.wake.notify_one();
        (*applied).clone()
    }

    /// Changes each object that a client writes from now on, like a mutating admission webhook.
    pub fn mutate_writes(&self, mutate: fn(&mut Value)) {
        self.cluster.lock().store.mutation = Some(mutate);
    }

    /// Deletes an object without a grace period, and its dependents in the background. Returns
    /// false if the object does not exist.
    pub fn delete(&self, api_version: &str, kind: &str, namespace: Option<&str>, name: &str) -> bool {
        let mut state = self.cluster.lock();
        let Some(resource) = state.store.registry.of_kind(api_version, kind) else { return false };
        let options = delete::Options {
            grace: Some(0),
            propagation: Some("Background".into()),
            ..delete::Options::default()
        };
        let done = state.store.delete(&resource, namespace.unwrap_or(""), name, &options).is_ok();
        drop(state);
        self.cluster.wake.notify_one();
        done
    }

    pub fn get(&self, api_version: &str, kind: &str, namespace: Option<&str>, name: &str) -> Option<Value> {
        let state = self.cluster.lock();
        let resource = state.store.registry.of_kind(api_version, kind)?;
        state.store.get(&resource.id(), namespace.unwrap_or(""), name).map(|object| (*object).clone())
    }

    /// Returns all mutating calls, oldest first. They do not include changes by controllers, by
    /// [`Practice::apply`] and by [`Practice::delete`].
    pub fn audit(&self) -> Vec<Audited> {
        self.cluster.lock().trail.entries()
    }

    /// Also appends the audit log to this file as JSON lines. Each entry is written before its call
    /// is answered.
    pub fn audit_to(&self, path: &Path) -> anyhow::Result<()> {
        self.cluster.lock().trail.write_to(path)
    }

    /// Sets the function that returns the results of commands in containers and of Jobs. For a
    /// command, `None` means that the program does not exist. For a Job, `None` means success,
    /// unless its command contains `exit 1`.
    pub fn on_exec(&self, run: impl Fn(&Exec) -> Option<Executed> + Send + Sync + 'static) {
        self.cluster.programs.set(run);
    }

    pub fn clock(&self) -> &Clock {
        &self.cluster.clock
    }

    pub fn faults(&self) -> &Faults {
        &self.cluster.faults
    }

    /// Waits until the controllers have nothing to do and no pod is starting or stopping. Ignores
    /// crash loops, schedules and deadlines.
    pub async fn settled(&self) {
        let mut rest = self.cluster.rest.subscribe();
        loop {
            {
                let state = self.cluster.lock();
                if state.store.unseen.is_empty() && state.work.is_idle() {
                    return;
                }
            }
            self.cluster.wake.notify_one();
            // This cannot fail, because the cluster owns the sender.
            let _ = rest.changed().await;
        }
    }

    /// Creates the sample shop: Deployments, a database, an agent on each node, disruption budgets,
    /// an autoscaler and a nightly job. Does not change existing objects.
    pub fn seed_shop(&self) {
        seed::shop(&mut self.cluster.lock().store);
        self.cluster.wake.notify_one();
    }

    /// Creates the sample shop with an earlier release, so that rollbacks are possible.
    /// Returns when all pods run.
    pub async fn seed_shop_with_history(&self) {
        seed::earlier(&mut self.cluster.lock().store);
        self.settled().await;
        seed::release(&mut self.cluster.lock().store);
        self.seed_shop();
        self.settled().await;
    }

    /// Writes a history of metrics between two Unix times, with a sample every `step` seconds, as
    /// if the cluster had always been in its current state. The output is OpenMetrics text with the
    /// labels that scraping adds, without the final `# EOF`.
    pub fn write_history(
        &self,
        times: std::ops::Range<i64>,
        step: usize,
        labels: &[(&'static str, &str)],
        out: &mut impl std::io::Write,
    ) -> std::io::Result<()> {
        exposition::write_history(&self.cluster, times, step, labels, out)
    }

    /// Stops the cluster. Its data is already on disk, if [`PracticeConfig::data`] is set.
    pub async fn stop(self) {
        self.cluster.stop.cancel();
        let tasks = std::mem::take(&mut *self.cluster.tasks.lock().expect("no thread panics with this lock"));
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a task of the practice cluster failed");
            }
        }
    }
}
