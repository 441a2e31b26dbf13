//! Measures the calls, cards, requests, times and memory of a storm: `./dev bench storm [WORKLOADS] [CAUSE]`.
//!
//! The workloads are in ten namespaces. With the cause `unknown`, all crash, and no edit explains it.
//! With `configuration`, each namespace gets a bad ConfigMap. With `releases`, each workload gets a
//! bad release. In these two, a workload of another namespace gets a bad release right after the
//! flood. Runs the real programs, with the shipped rules.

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
/// Memory counts as returned below this multiple of the memory before the storm.
const CALM: f64 = 1.2;
const CALM_WITHIN: Duration = Duration::from_mins(5);

const PODS: &str = "select count(*) from known_object where kind = 'Pod' and namespace like 'storm-%'";
const WATCHED: &str = "select count(*) from watched_cluster";
const MAP_VERSIONS: &str =
    "select count(*) from object_version where kind = 'ConfigMap' and name = 'settings'";
/// The workloads whose last look has succeeded, and those whose last look has failed.
const LOOKS: &str = "select count(distinct group_key) filter (where not failed),
        count(distinct group_key) filter (where failed)
    from (select group_key, (handling -> 'diagnosis')::text like '%is_unread%' as failed
        from incident where namespace like 'storm-%' offset 0) looks";
const WITH_EVIDENCE: &str = "select count(distinct group_key) from incident where namespace like 'storm-%'
    and json_typeof(handling -> 'seen') = 'object'";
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
    let causes = ["unknown", "configuration", "releases"];
    ensure!(only.is_none_or(|only| causes.contains(&only)), "choose one of {}", causes.join(", "));
    let is_chosen = |cause: &str| only.is_none_or(|only| only == cause);
    figure::head();
    if is_chosen("unknown") {
        crashes(&Storm::start(size, false).await?).await?;
    }
    if is_chosen("configuration") {
        bad_config_maps(&Storm::start(size, true).await?).await?;
    }
    if is_chosen("releases") {
        bad_releases(&Storm::start(size, true).await?).await?;
    }
    Ok(())
}

/// No rule has a proposal, so this measures only the looks.
async fn crashes(storm: &Storm) -> Result<()> {
    let pid = storm.env.replicas[0].process.pid().context("a pid")?;
    let memory = || anyhow::Ok((figure::memory(pid)?, figure::own_memory(pid)?));
    // A new ConfigMap is no edit, and so no cause.
    storm.configure("crash").await?;
    storm.until(MAP_VERSIONS, NAMESPACES).await?.context("the ConfigMaps are not in the inventory")?;
    let (before, first_call, cpu) = (memory()?, storm.env.cluster.calls().await?, figure::cpu_time(pid)?);
    let (began, machine) = (Instant::now(), Machine::begin());
    let own_calls = storm.replace_pods().await?;
    let alerted = Instant::now();
    storm.send(storm.flood("warning")).await?;
    let (looked, failed) = storm.until_looked_at().await?;
    let (calls, cpu) =
        (storm.env.cluster.calls().await? - first_call - own_calls, figure::cpu_time(pid)? - cpu);
    let each = |total: f64| total / storm.size as f64;
    row(
        &format!("{} workloads crash: first fault until all are looked at", storm.size),
        seconds(began, looked),
        "<= 5 s",
    );
    row("  of that, to replace all pods", seconds(began, Some(alerted)), "");
    row("  failed looks, most at one time", failed.to_string(), "0");
    row("  API calls per workload until then", format!("{:.2}", each(calls as f64)), "<= 2");
    row("  Petrel's CPU time per workload", format!("{:.1} ms", each(cpu.as_secs_f64() * 1000.0)), "");
    machine.end().row();
    let (ended, mut after) = (Instant::now(), memory()?);
    let right_after = after;
    while after.0 > CALM * before.0 && ended.elapsed() < CALM_WITHIN {
        tokio::time::sleep(POLL).await;
        after = memory()?;
    }
    let waited = format!("{} s later, with open incidents", ended.elapsed().as_secs());
    for (when, (all, own), target) in [
        ("before", before, String::new()),
        ("after the looks", right_after, String::new()),
        (waited.as_str(), after, format!("<= {:.0} MB", CALM * before.0)),
    ] {
        row(&format!("  resident memory: {when}"), format!("{all:.0} MB"), &target);
        row("    without the pages of files", format!("{own:.0} MB"), "");
    }
    let calls = storm.env.cluster.calls().await? - first_call - own_calls;
    row(
        "  API calls per workload by now, with evidence and later looks",
        format!("{:.2}", each(calls as f64)),
        "",
    );
    row("  workloads with evidence by now", storm.count(WITH_EVIDENCE).await?.to_string(), "");
    Ok(())
}

async fn bad_config_maps(storm: &Storm) -> Result<()> {
    storm.configure("crash").await?;
    storm.until(MAP_VERSIONS, 2 * NAMESPACES).await?.context("the edits are not in the inventory")?;
    tokio::time::sleep(LATER).await;
    let (began, machine) = (Instant::now(), Machine::begin());
    storm.replace_pods().await?;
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
    async fn start(size: usize, has_config_maps: bool) -> Result<Storm> {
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
        if has_config_maps {
            storm.configure("good").await?;
        }
        storm.release(GOOD).await?;
        storm.env.cluster.deployment("unrelated", 1).await?;
        storm.env.start().await?;
        storm.until(PODS, size).await?.context("the pods are not in the inventory")?;
        let maps = if has_config_maps { NAMESPACES } else { 0 };
        storm.until(MAP_VERSIONS, maps).await?.context("the ConfigMaps are not in the inventory")?;
        storm.until(WATCHED, 1).await?.context("the inventory is not complete")?;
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
            container["envFrom"] = json!([{"configMapRef": {"name": "settings", "optional": true}}]);
            self.env.cluster.apply(&workload, false).await?;
        }
        Ok(())
    }

    /// Deletes all pods, because pods read their ConfigMap when they start. Returns the number of calls.
    async fn replace_pods(&self) -> Result<u64> {
        let (client, mut calls) = (connect(&self.env.cluster.kubeconfig).await?, 0);
        for number in 0..NAMESPACES {
            let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace(number));
            calls += 1;
            for pod in pods.list(&ListParams::default()).await? {
                pods.delete(&pod.name_any(), &DeleteParams::default().grace_period(0)).await?;
                calls += 1;
            }
        }
        Ok(calls)
    }

    fn flood(&self, severity: &str) -> Vec<Value> {
        (0..self.size)
            .map(|number| crash_alert(&namespace(number), &format!("w{number}"), severity))
            .collect()
    }

    async fn send(&self, alerts: Vec<Value>) -> Result<()> {
        let hook = Hook::new(&self.env.replicas[0].base);
        for message in alerts.chunks(500) {
            let (status, answer) = hook.tell(message).await?;
            ensure!(status.is_success(), "{status}: {answer}");
        }
        Ok(())
    }

    /// Sends the alerts of the flood and of the unrelated release, and prints what follows.
    async fn report(&self, title: &str, severity: &str, began: Instant, causes: usize) -> Result<()> {
        let change = json!({"spec": {"template": {"spec": {"containers": [{"name": "app", "image": BAD}]}}}});
        self.env.cluster.patch_as_someone_else("apps/v1", "Deployment", "unrelated", change).await?;
        let released = Instant::now();
        let mut alerts = self.flood(severity);
        alerts.push(crash_alert(&self.env.cluster.namespace, "unrelated", "critical"));
        self.send(alerts).await?;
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

    /// Returns when all workloads had a look that succeeded, and the most failed looks at one time.
    async fn until_looked_at(&self) -> Result<(Option<Instant>, i64)> {
        let (began, mut most_failed) = (Instant::now(), 0);
        while began.elapsed() < PATIENCE {
            let (looked, failed): (i64, i64) = sqlx::query_as(LOOKS).fetch_one(&self.pool).await?;
            most_failed = failed.max(most_failed);
            if usize::try_from(looked)? >= self.size {
                return Ok((Some(Instant::now()), most_failed));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok((None, most_failed))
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

fn crash_alert(namespace: &str, name: &str, severity: &str) -> Value {
    let labels = json!({"alertname": "KubePodCrashLooping", "namespace": namespace,
        "deployment": name, "severity": severity});
    alert(labels, Timestamp::now(), None)
}

fn namespace(number: usize) -> String {
    format!("storm-{}", number % NAMESPACES)
}

fn seconds(from: Instant, to: Option<Instant>) -> String {
    to.map_or("not reached".into(), |to| format!("{:.1} s", (to - from).as_secs_f64()))
}
