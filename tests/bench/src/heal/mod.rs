//! Measures the cost of healing: `./dev bench heal`.
//! An argument of the program selects a single figure.
//!
//! Runs the real programs. Postgres (durable), the practice cluster, Petrel and the load generator
//! share one machine. For comparison, plain inserts into the same Postgres show how fast the
//! machine is.

mod propose;

use anyhow::{Context, Result, bail, ensure};
use heal::intake::{AllowedClusters, IntakeContext, read};
use heal::rules::{RuleFile, Rules};
use jiff::Timestamp;
use language::StepCatalogue;
use serde_json::{Value, json};
use sqlx::{PgPool, postgres::PgListener};
use standins::wait;
use std::collections::HashMap;
use std::fmt::Write as _;
use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::figure::{self, Machine, latencies, percentile, row};
use tests::hook::{self, Hook, alert};
use tokio::task::JoinSet;

/// Number of alerts in a message, because Alertmanager groups them.
const ALERTS_A_MESSAGE: usize = 20;
const MESSAGES: usize = 2_000;
const SENDERS: usize = 8;
const BURST: usize = 5_000;
const OPEN: usize = 2_000;
const RULES: usize = 1_000;
const ROUNDS: usize = 5_001;
const RAW_TABLE: &str = "create table raw (id bigint generated always as identity, body text)";
const RAW_INSERT: &str = "insert into raw (body) values ('x')";

pub async fn measure(only: Option<&String>) -> Result<()> {
    let wanted = |name: &str| only.is_none_or(|only| only == name);
    figure::head();
    if wanted("match") {
        matching();
    }
    if wanted("propose") {
        propose::measure().await?;
    }
    if wanted("burst") {
        burst().await?;
    }
    if wanted("open") {
        // Both run at the same time, because they mostly wait and only CPU time counts.
        let (few, many) = tokio::try_join!(open_incidents(OPEN / 4), open_incidents(OPEN))?;
        few.rows("");
        many.rows("<= 2 %");
    }
    if wanted("intake") {
        intake().await?;
    }
    Ok(())
}

/// Starts a replica with these rules, the shipped ones, and a high rate limit for alerts.
async fn environment(rules: &str, clusters: usize) -> Result<Environment> {
    let mut env = without_replica(rules, clusters).await?;
    env.start().await?;
    Ok(env)
}

async fn without_replica(rules: &str, clusters: usize) -> Result<Environment> {
    let names: Vec<String> = (0..clusters).map(|n| format!("c{n}")).chain(["test".into()]).collect();
    let intake = format!("clusters = {names:?}\nper_minute = 1000000");
    let mut config =
        hook::CONFIG.replace("clusters = [\"test\"]", &intake).replace("[heal]\n", "[heal]\npack = true\n");
    let plain = Environment::for_benchmarks().await?;
    for n in 0..clusters {
        let kubeconfig = plain.cluster.kubeconfig.display();
        write!(config, "\n[[cluster]]\nname = \"c{n}\"\nkubeconfig = \"{kubeconfig}\"\n")?;
    }
    let env = plain.with_more_config(config)?;
    env.write_rules(rules)?;
    Ok(env)
}

fn hook(env: &Environment) -> Result<Hook> {
    Ok(Hook::new(&env.replicas.last().context("a replica")?.base))
}

/// Measures the time for matching one event with 1,000 rules.
fn matching() {
    let mut source = String::new();
    for n in 0..RULES {
        let (name, namespace) = (n % 200, n);
        let _ = writeln!(
            source,
            "rule \"{n}\" {{\n on alert \"Alert{name}\" where labels.namespace == \"ns-{namespace}\" and severity >= 3\n then [ notify(\"#ops\") ]\n}}"
        );
    }
    let file = RuleFile { name: "bench.heal".into(), source };
    let Ok(rules) = Rules::load(&[file], &StepCatalogue::standard()) else {
        unreachable!("the rules are right")
    };
    let body = json!({"version": "4", "alerts": [alert(
        json!({"alertname": "Alert7", "namespace": "ns-207", "pod": "checkout-7d9f8b6c5-abcde", "severity": "critical", "app": "checkout"}),
        Timestamp::UNIX_EPOCH, None)]});
    let context =
        IntakeContext { scope: AllowedClusters::Any(Some("prod")), received: Timestamp::UNIX_EPOCH };
    let Ok(batch) = read(body.to_string().as_bytes(), context) else { unreachable!("the alert is right") };
    let event = &batch.events[0];
    let mut micros: Vec<f64> = (0..ROUNDS)
        .map(|_| {
            let began = Instant::now();
            black_box(rules.matching(black_box(event)));
            began.elapsed().as_secs_f64() * 1e6
        })
        .collect();
    micros.sort_by(f64::total_cmp);
    row("1,000 rules, one event: median", format!("{:.1} us", percentile(&micros, 0.5)), "<= 50 us");
    row("1,000 rules, one event: p99", format!("{:.1} us", percentile(&micros, 0.99)), "");
}

fn scaling_rule(cluster: &str) -> String {
    format!(
        "rule \"more in {cluster}\" {{\n on alert \"Sick\" where cluster == \"{cluster}\"\n then [ scale(workload, replicas: +1, max: 50) ]\n verify within 1m {{ alert resolved }}\n}}\n"
    )
}

/// Waits until the watchers have read all clusters, because that would disturb the measurement.
async fn until_inventory_has(pool: &PgPool, pods: usize, namespace: &str) {
    let count = "select count(*) from known_object
        where kind = 'Pod' and namespace = $1 and cluster in (select cluster from watched_cluster)";
    wait::until("the inventory", || async {
        let count: i64 = sqlx::query_scalar(count).bind(namespace).fetch_one(pool).await.ok()?;
        (count >= pods as i64).then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_secs(2)).await;
}

/// Sends one warning for each of the first workloads. No rule matches these alerts.
async fn warn(env: &Environment, workloads: usize) -> Result<()> {
    let warning = |n| {
        let labels = json!({"alertname": "Noise", "namespace": env.cluster.namespace,
            "deployment": format!("w{n}"), "severity": "warning"});
        alert(labels, Timestamp::now(), None)
    };
    let (hook, alerts) = (hook(env)?, Vec::from_iter((0..workloads).map(warning)));
    for message in alerts.chunks(500) {
        let (status, answer) = hook.tell(message).await?;
        ensure!(answer["new"] == message.len(), "{status}: {answer}");
    }
    Ok(())
}

/// Measures the time from a critical alert until its request, right after a burst of warnings in the
/// same cluster. Each warning opens an incident.
async fn burst() -> Result<()> {
    let env = environment(&scaling_rule("test"), 0).await?;
    env.cluster.deployment("urgent", 1).await?;
    env.cluster.ready("Deployment", "urgent", 1).await;
    let pool = PgPool::connect(&env.owner_url).await?;
    let heard = told_of_requests(&pool).await?;
    warn(&env, BURST).await?;
    let labels = json!({"alertname": "Sick", "namespace": env.cluster.namespace, "deployment": "urgent",
        "severity": "critical"});
    let sent = Instant::now();
    hook(&env)?.tell(&[alert(labels, Timestamp::now(), None)]).await?;
    let asked = listen(heard, pool, 1).await?.into_values().next().context("no request within a minute")?;
    let took = format!("{:.2} s", (asked - sent).as_secs_f64());
    row(&format!("critical alert to request, behind a burst of {BURST}"), took, "<= 2 s");
    Ok(())
}

/// The CPU time that Petrel and its database sessions spend on open incidents.
struct OpenCost {
    incidents: usize,
    /// The share of a core between two looks at an incident.
    resting: f64,
    seconds_per_look: f64,
    looks_per_second: f64,
}

impl OpenCost {
    fn rows(&self, target: &str) {
        let percent = |share: f64| format!("{:.2} %", 100.0 * share);
        let total = self.resting + self.seconds_per_look * self.looks_per_second;
        row(
            &format!("{} open incidents: share of a core, with Postgres", self.incidents),
            percent(total),
            target,
        );
        row("  between looks", percent(self.resting), "");
        let looks = format!("{:.1} ms, {:.1}/s", 1000.0 * self.seconds_per_look, self.looks_per_second);
        row("  one look at an incident; looks that Petrel has scheduled", looks, "");
    }
}

/// Measures the cost of incidents that no rule matches. They rest for up to half an hour, so this
/// forces one look at each, and weights its cost by the schedule that Petrel then sets.
async fn open_incidents(incidents: usize) -> Result<OpenCost> {
    const RESTING: Duration = Duration::from_secs(20);
    /// Petrel looks for a cause again only after this time.
    const CAUSE_AGE: Duration = Duration::from_secs(51);
    let env = environment("", 0).await?;
    for n in 0..incidents {
        env.cluster.deployment(&format!("w{n}"), 1).await?;
    }
    env.cluster.ready("Deployment", &format!("w{}", incidents - 1), 1).await;
    let pool = PgPool::connect(&env.owner_url).await?;
    let pid = env.replicas[0].process.pid().context("a pid")?;
    until_inventory_has(&pool, incidents, &env.cluster.namespace).await;
    warn(&env, incidents).await?;
    until_all_rest(&pool, incidents, Timestamp::UNIX_EPOCH).await?;
    tokio::time::sleep(CAUSE_AGE - RESTING).await;
    let before = CpuTimes::read(pid, &pool).await?;
    tokio::time::sleep(RESTING).await;
    let (rested, began) = (CpuTimes::read(pid, &pool).await?, Timestamp::now());
    let resting = rested.since(&before) / RESTING.as_secs_f64();
    sqlx::query("update incident set due_at = now()").execute(&pool).await?;
    until_all_rest(&pool, incidents, began).await?;
    let meanwhile = resting * Timestamp::now().duration_since(began).as_secs_f64();
    let seconds_per_look = (CpuTimes::read(pid, &pool).await?.since(&rested) - meanwhile) / incidents as f64;
    let schedule =
        "select sum(1 / extract(epoch from due_at - (handling -> 'diagnosis' ->> 'at')::timestamptz))::float8
        from incident where ended_at is null";
    let looks_per_second = sqlx::query_scalar(schedule).fetch_one(&pool).await?;
    Ok(OpenCost { incidents, resting, seconds_per_look, looks_per_second })
}

/// Waits until Petrel has looked at each incident after `since`.
async fn until_all_rest(pool: &PgPool, incidents: usize, since: Timestamp) -> Result<()> {
    let resting =
        "select count(*) from incident, cast(handling -> 'diagnosis' ->> 'at' as timestamptz) looked_at
        where looked_at > $1::timestamptz and due_at > looked_at + interval '45 seconds'";
    for _ in 0..300 {
        let count: i64 = sqlx::query_scalar(resting).bind(since.to_string()).fetch_one(pool).await?;
        if count >= incidents as i64 {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bail!("the incidents do not come to rest")
}

/// The CPU seconds of Petrel and of each of its database sessions, by process id.
struct CpuTimes(HashMap<i32, f64>);

impl CpuTimes {
    async fn read(petrel: u32, pool: &PgPool) -> Result<CpuTimes> {
        let sessions = sqlx::query_scalar("select pid from pg_stat_activity where application_name like $1");
        let sessions: Vec<i32> = sessions.bind(format!("petrel-{petrel}-%")).fetch_all(pool).await?;
        ensure!(!sessions.is_empty(), "Petrel has no database sessions");
        let seconds = |pid: i32| {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
            // `utime` and `stime`, in hundredths of a second.
            let ticks = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
            Some((pid, ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0))
        };
        Ok(CpuTimes(sessions.into_iter().chain([petrel as i32]).filter_map(seconds).collect()))
    }

    fn since(&self, earlier: &CpuTimes) -> f64 {
        self.0.iter().map(|(pid, seconds)| seconds - earlier.0.get(pid).unwrap_or(&0.0)).sum()
    }
}

/// Creates a trigger that announces each request immediately. Petrel's own notifications are
/// batched, and polling the database would slow it down.
async fn told_of_requests(pool: &PgPool) -> Result<PgListener> {
    let trigger = "create function bench_asked() returns trigger language plpgsql as
            $$ begin perform pg_notify('bench', new.id::text); return null; end $$;
        create trigger bench_asked after insert on request for each row execute function bench_asked();";
    sqlx::raw_sql(trigger).execute(pool).await?;
    let mut heard = PgListener::connect_with(pool).await?;
    heard.listen("bench").await?;
    Ok(heard)
}

/// Returns the time when the request for each target was stored.
async fn listen(mut heard: PgListener, pool: PgPool, wanted: usize) -> Result<HashMap<String, Instant>> {
    let mut first: HashMap<String, Instant> = HashMap::new();
    let give_up = Instant::now() + Duration::from_secs(60);
    while first.len() < wanted {
        let left = give_up.saturating_duration_since(Instant::now());
        let Ok(note) = tokio::time::timeout(left, heard.recv()).await else { break };
        first.entry(note?.payload().to_string()).or_insert_with(Instant::now);
    }
    let targets: Vec<(String, String)> = sqlx::query_as(
        "select id::text, cluster || ': ' || namespace || '/' || kind || ' ' || name from request",
    )
    .fetch_all(&pool)
    .await?;
    Ok(targets.into_iter().filter_map(|(id, target)| Some((target, *first.get(&id)?))).collect())
}

/// Measures how fast Petrel accepts alerts from eight concurrent senders. It processes incidents at
/// the same time, as in production.
async fn intake() -> Result<()> {
    let env = environment("", 0).await?;
    let pool = PgPool::connect(&env.owner_url).await?;
    raw(&pool).await?;
    let hook = hook(&env)?;
    let next = std::sync::Arc::new(AtomicUsize::new(0));
    let (began, machine) = (Instant::now(), Machine::begin());
    let mut senders = JoinSet::new();
    for _ in 0..SENDERS {
        let (hook, next) = (hook.clone(), next.clone());
        senders.spawn(async move {
            let mut ms = Vec::new();
            loop {
                let message = next.fetch_add(1, Ordering::Relaxed);
                if message >= MESSAGES {
                    return anyhow::Ok(ms);
                }
                let alerts: Vec<Value> =
                    (0..ALERTS_A_MESSAGE).map(|n| noise(message * ALERTS_A_MESSAGE + n)).collect();
                let sent = Instant::now();
                let (status, answer) = hook.tell(&alerts).await?;
                ms.push(sent.elapsed().as_secs_f64() * 1000.0);
                ensure!(status.is_success() && answer["new"] == ALERTS_A_MESSAGE, "{status}: {answer}");
            }
        });
    }
    let mut all = Vec::new();
    while let Some(ms) = senders.join_next().await {
        all.extend(ms??);
    }
    let (took, machine) = (began.elapsed().as_secs_f64(), machine.end());
    let stored: i64 = sqlx::query_scalar("select count(*) from event").fetch_one(&pool).await?;
    ensure!(stored as usize == MESSAGES * ALERTS_A_MESSAGE, "{stored} events are stored");
    let rate = stored as f64 / took;
    row("durable intake, 8 senders, 20 alerts a message", format!("{rate:.0} alerts/s"), ">= 5000");
    latencies("acknowledgement of a message", all, "<= 50 ms");
    machine.row();
    Ok(())
}

/// Returns one of 10,000 different alerts about 200 workloads.
fn noise(n: usize) -> Value {
    let labels = json!({"alertname": "Noise", "namespace": "shop", "deployment": format!("w{}", n % 200),
        "pod": format!("w{}-{n}", n % 200), "severity": "warning"});
    alert(labels, Timestamp::now(), None)
}

/// Inserts single rows from eight connections, which measures the speed of disk and Postgres.
async fn raw(pool: &PgPool) -> Result<()> {
    sqlx::query(RAW_TABLE).execute(pool).await?;
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    for _ in 0..SENDERS {
        let pool = pool.clone();
        tasks.spawn(async move {
            for _ in 0..200 {
                sqlx::query(RAW_INSERT).execute(&pool).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    let rate = (SENDERS * 200) as f64 / began.elapsed().as_secs_f64();
    row("for comparison: durable inserts of one row, 8 at once", format!("{rate:.0} rows/s"), "");
    Ok(())
}
