//! Measures the cards, requests and times of a storm: `./dev bench storm [WORKLOADS] [CAUSE]`.
//!
//! The workloads are in ten namespaces. With the cause `configuration`, each namespace gets a bad
//! ConfigMap. With `releases`, each workload gets a bad release. A workload of another namespace gets
//! a bad release right after the flood. Runs the real programs, with the shipped rules.

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use sqlx::PgPool;
use std::time::{Duration, Instant};
use tests::cluster::{connect, deployment};
use tests::environment::Environment;
use tests::figure::{self, Machine, row};
use tests::hook::{self, Hook, alert};

const WORKLOADS: usize = 1_000;
const NAMESPACES: usize = 10;
const GOOD: &str = "registry.example/shop/app:1.0";
const BAD: &str = "registry.example/shop/app:2.0-crash";
const PATIENCE: Duration = Duration::from_mins(15);
const POLL: Duration = Duration::from_millis(250);
/// Kubernetes has times in whole seconds, so an effect must follow its cause by more.
const LATER: Duration = Duration::from_secs(2);

const PODS: &str = "select count(*) from known_object where kind = 'Pod' and namespace like 'storm-%'";
const MAP_VERSIONS: &str =
    "select count(*) from object_version where kind = 'ConfigMap' and name = 'settings'";
const UNRELATED: &str = "select count(*) from request where name = 'unrelated'";
/// A request also changes its target, which for `restore` is no workload.
const PROPOSED: &str = "select coalesce(sum(cardinality(changes) - (action = 'restore')::int), 0)::bigint
    from request where state = 'awaiting' and namespace like 'storm-%'";
const REQUESTS: &str = "select count(*) from request where namespace like 'storm-%'";
const WAITING: &str = "select count(*) from request where state = 'awaiting' and namespace like 'storm-%'";
const REPAIRED: &str = "select count(*) from request where state = 'succeeded' and namespace like 'storm-%'";
const CARDS: &str = "select count(*) from delivery join card on card.id = delivery.card
    join incident on incident.id = card.incident
    where room = 'console:alerts' and message is not null and namespace like 'storm-%'";
const MESSAGES: &str = "select count(*) from delivery where room = 'console:alerts' and message is not null";

pub async fn measure(words: &[String]) -> Result<()> {
    let size = words.first().map_or(Ok(WORKLOADS), |word| word.parse()).context("the number of workloads")?;
    ensure!((2 * NAMESPACES..=200 * NAMESPACES).contains(&size), "a storm has 20 to 2,000 workloads");
    let only = words.get(1).map(String::as_str);
    ensure!(matches!(only, None | Some("configuration" | "releases")), "choose configuration or releases");
    figure::head();
    if only != Some("releases") {
        bad_config_maps(&Storm::start(size).await?).await?;
    }
    if only != Some("configuration") {
        bad_releases(&Storm::start(size).await?).await?;
    }
    Ok(())
}

async fn bad_config_maps(storm: &Storm) -> Result<()> {
    storm.configure("crash").await?;
    storm.until(MAP_VERSIONS, 2 * NAMESPACES).await?.context("the edits are not in the inventory")?;
    tokio::time::sleep(LATER).await;
    let (began, machine) = (Instant::now(), Machine::begin());
    // Pods read their ConfigMap when they start.
    let client = connect(&storm.env.cluster.kubeconfig).await?;
    for number in 0..NAMESPACES {
        let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace(number));
        for pod in pods.list(&ListParams::default()).await? {
            pods.delete(&pod.name_any(), &DeleteParams::default().grace_period(0)).await?;
        }
    }
    let title = format!("{} workloads, {NAMESPACES} bad ConfigMaps", storm.size);
    storm.report(&title, "warning", began, NAMESPACES).await?;
    let waiting = "select id::text from request where state = 'awaiting' and namespace like 'storm-%'";
    let ids: Vec<String> = sqlx::query_scalar(waiting).fetch_all(&storm.pool).await?;
    let approved = Instant::now();
    for id in &ids {
        storm.env.api("bob").approve(id).await;
    }
    let repaired = storm.until(REPAIRED, ids.len()).await?;
    row("  approval to the end of all repairs", seconds(approved, repaired), "");
    machine.end().row();
    Ok(())
}

async fn bad_releases(storm: &Storm) -> Result<()> {
    let (began, machine) = (Instant::now(), Machine::begin());
    storm.release(BAD).await?;
    storm.report(&format!("{} critical bad releases", storm.size), "critical", began, storm.size).await?;
    machine.end().row();
    Ok(())
}

struct Storm {
    env: Environment,
    pool: PgPool,
    size: usize,
}

impl Storm {
    /// Starts a cluster with healthy workloads, and a replica that knows them.
    async fn start(size: usize) -> Result<Storm> {
        let config = hook::CONFIG
            .replace("clusters = [\"test\"]", "clusters = [\"test\"]\nper_minute = 1000000")
            .replace("[heal]\n", "[heal]\npack = true\n");
        let env = Environment::for_benchmarks().await?.with_more_config(config)?.with_many_connections()?;
        env.write_rules("")?;
        let pool = PgPool::connect(&env.owner_url).await?;
        let mut storm = Storm { env, pool, size };
        for number in 0..NAMESPACES {
            let object =
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace(number)}});
            storm.env.cluster.apply(&object, false).await?;
        }
        storm.configure("good").await?;
        storm.release(GOOD).await?;
        storm.env.cluster.deployment("unrelated", 1).await?;
        storm.env.start().await?;
        storm.until(PODS, size).await?.context("the pods are not in the inventory")?;
        storm.until(MAP_VERSIONS, NAMESPACES).await?.context("the ConfigMaps are not in the inventory")?;
        tokio::time::sleep(LATER).await;
        Ok(storm)
    }

    async fn configure(&self, mode: &str) -> Result<()> {
        for number in 0..NAMESPACES {
            let metadata = json!({"name": "settings", "namespace": namespace(number)});
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"MODE": mode}});
            self.env.cluster.apply(&map, false).await?;
        }
        Ok(())
    }

    async fn release(&self, image: &str) -> Result<()> {
        for number in 0..self.size {
            let mut workload = deployment(&format!("w{number}"), 1);
            workload["metadata"]["namespace"] = namespace(number).into();
            let container = &mut workload["spec"]["template"]["spec"]["containers"][0];
            container["image"] = image.into();
            container["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
            self.env.cluster.apply(&workload, false).await?;
        }
        Ok(())
    }

    /// Sends the alerts of the flood and of the unrelated release, and prints what follows.
    async fn report(&self, title: &str, severity: &str, began: Instant, causes: usize) -> Result<()> {
        let change = json!({"spec": {"template": {"spec": {"containers": [{"name": "app", "image": BAD}]}}}});
        self.env.cluster.patch_as_someone_else("apps/v1", "Deployment", "unrelated", change).await?;
        let released = Instant::now();
        let crashes = |namespace: &str, name: &str, severity: &str| {
            let labels = json!({"alertname": "KubePodCrashLooping", "namespace": namespace,
                "deployment": name, "severity": severity});
            alert(labels, Timestamp::now(), None)
        };
        let flood = (0..self.size).map(|number| crashes(&namespace(number), &format!("w{number}"), severity));
        let alerts: Vec<Value> =
            flood.chain([crashes(&self.env.cluster.namespace, "unrelated", "critical")]).collect();
        let hook = Hook::new(&self.env.replicas[0].base);
        for message in alerts.chunks(500) {
            let (status, answer) = hook.tell(message).await?;
            ensure!(status.is_success(), "{status}: {answer}");
        }
        let (unrelated, proposed) =
            tokio::try_join!(self.until(UNRELATED, 1), self.until(PROPOSED, self.size))?;
        tokio::time::sleep(LATER).await;
        row(&format!("{title}: first fault to a proposal for all"), seconds(began, proposed), "");
        row("  unrelated critical release to its proposal", seconds(released, unrelated), "");
        for (figure, query, target) in [
            ("  requests that wait", WAITING, causes.to_string()),
            ("  requests, with replaced ones", REQUESTS, String::new()),
            ("  cards of these incidents in the room", CARDS, format!("<= {causes}")),
            ("  all messages in the room", MESSAGES, String::new()),
        ] {
            row(figure, self.count(query).await?.to_string(), &target);
        }
        Ok(())
    }

    async fn count(&self, query: &'static str) -> Result<usize> {
        let count: i64 = sqlx::query_scalar(query).fetch_one(&self.pool).await?;
        Ok(usize::try_from(count)?)
    }

    /// Returns when a count has reached `wanted`, or `None` if that takes too long.
    async fn until(&self, query: &'static str, wanted: usize) -> Result<Option<Instant>> {
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            if self.count(query).await? >= wanted {
                return Ok(Some(Instant::now()));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(None)
    }
}

fn namespace(number: usize) -> String {
    format!("storm-{}", number % NAMESPACES)
}

fn seconds(from: Instant, to: Option<Instant>) -> String {
    to.map_or("not reached".into(), |to| format!("{:.1} s", (to - from).as_secs_f64()))
}
