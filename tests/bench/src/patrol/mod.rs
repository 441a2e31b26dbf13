//! Measures the memory and the delay of log patrol, and the time of an inspection: `./dev bench
//! patrol`, which also measures the engine. With the argument `test`, measures only `patrol test`.

mod engine;
mod workload;

use super::fleet;
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use standins::wait;
use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use std::time::{Duration, Instant};
use tests::environment::Environment;
use tests::figure::{self, Machine, latencies, row};
use tests::hook;
use tests::process::{Process, program};
use workload::{RULES, free_text, message, pattern, word};

/// Number of incidents whose delay is measured.
const INCIDENTS: usize = 20;
const OBJECTS: usize = 10_000;

pub async fn measure(only: Option<&String>) -> Result<()> {
    figure::head();
    file_test()?;
    if only.is_some_and(|only| only == "test") {
        return Ok(());
    }
    engine::measure()?;
    let machine = Machine::begin();
    for (rules, target) in [(RULES, "<= 20 MB"), (RULES / 10, "<= 12 MB")] {
        memory(rules, target).await?;
    }
    speed().await?;
    delay().await?;
    inspection().await?;
    machine.end().row();
    Ok(())
}

/// Compares `petrel patrol test` on JSON lines with six random words, and with a constant message of
/// the same length.
fn file_test() -> Result<()> {
    const LINES: usize = 1_000_000;
    const RUNS: usize = 3;
    let folder = tempfile::tempdir()?;
    let (rules, log) = (folder.path().join("test.heal"), folder.path().join("app.log"));
    fs::write(&rules, "log \"needle\" { match \"needle in a haystack\" }")?;
    let seconds = |seed: fn(usize) -> usize| -> Result<f64> {
        let six_words = |line| Vec::from_iter(free_text(seed(line)).split(' ').take(6)).join(" ");
        let messages = (0..LINES).map(six_words).chain(["needle in a haystack".into()]);
        let line =
            |text| format!(r#"{{"time":"2026-01-31T12:00:00Z","level":"info","msg":"{text}"}}"#) + "\n";
        fs::write(&log, messages.map(line).collect::<String>())?;
        let mut fastest = f64::INFINITY;
        for _ in 0..RUNS {
            let began = Instant::now();
            let done =
                Command::new(program("petrel")).args(["patrol", "test"]).args([&rules, &log]).output()?;
            ensure!(done.status.success(), "no finding: {}", String::from_utf8_lossy(&done.stderr));
            fastest = fastest.min(began.elapsed().as_secs_f64());
        }
        Ok(fastest)
    };
    let (constant, random) = (seconds(|_| 1)?, seconds(|line| line)?);
    for (what, seconds) in [("a constant message", constant), ("six random words", random)] {
        let rate = LINES as f64 / seconds;
        row(&format!("patrol test, JSON with {what}: lines per second"), format!("{rate:.0}"), "");
    }
    row(
        "  time with random words, relative to the constant message",
        format!("{:.2}", random / constant),
        "<= 1.5",
    );
    Ok(())
}

/// Petrel, and the container logs of a simulated node.
struct Node(Environment);

impl Node {
    async fn new(rules: &str) -> Result<Node> {
        let intake = "[[intake]]\nname = \"nodes\"\nkind = \"patrol\"\ntoken_file = \"hook.token\"\nclusters = [\"test\"]\n";
        let env = Environment::for_benchmarks().await?;
        let mut env = env.with_more_config(format!("{}{intake}", hook::CONFIG))?;
        env.write_rules(rules)?;
        env.start().await?;
        Ok(Node(env))
    }

    /// Creates the log of a container. Each container has its own namespace, because Petrel opens
    /// one incident per namespace.
    fn log(&self, number: usize) -> Result<File> {
        let container = self.0.folder().join(format!("pods/shop-{number}_web-0_{number}/app"));
        fs::create_dir_all(&container)?;
        Ok(File::options().create(true).append(true).open(container.join("0.log"))?)
    }

    /// Starts an agent, and waits until it reads this many logs.
    async fn follow(&self, logs: usize) -> Result<Process> {
        let path = |name: &str| self.0.folder().join(name).display().to_string();
        let (url, token) = (format!("{}/hook/patrol/nodes", self.0.replicas[0].base), path("hook.token"));
        let (pods, state) = (path("pods"), path("state"));
        let arguments =
            ["patrol", "--url", &url, "--token-file", &token, "--containers", &pods, "--state", &state];
        let agent = Process::spawn("petrel", &arguments, &[], &self.0.folder().join("agent.log"))?;
        let positions = self.0.folder().join("state/positions");
        wait::until("the agent", || async {
            let text = fs::read_to_string(&positions).ok()?;
            (0..logs).all(|number| text.contains(&format!("shop-{number}_"))).then_some(())
        })
        .await;
        Ok(agent)
    }
}

/// Measures the memory of the agent after it has read the logs of 100 containers.
async fn memory(rules: usize, target: &str) -> Result<()> {
    let rule = |number| {
        let pattern = pattern(number).replace('\\', "\\\\");
        format!("log \"{}\" {{\n  match \"{pattern}\"\n  at least 100 within 1m\n}}\n", word(number))
    };
    let node = Node::new(&(0..rules).map(rule).collect::<String>()).await?;
    for pod in 0..100 {
        let line = |line: usize| format!("{} stdout F {}\n", Timestamp::now(), message(line * 7 + pod));
        node.log(pod)?.write_all((0..5_000).map(line).collect::<String>().as_bytes())?;
    }
    let agent = node.follow(100).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let status = fs::read_to_string(format!("/proc/{}/status", agent.pid().context("the agent ended")?))?;
    let megabytes = |name: &str| -> Result<String> {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).context("no memory")?;
        let kilobytes: f64 = line.trim().trim_end_matches(" kB").parse()?;
        Ok(format!("{:.1} MB", kilobytes / 1024.0))
    };
    row(&format!("memory with 100 containers and {rules} rules"), megabytes("RssAnon:")?, target);
    row("  with the pages of its program file", megabytes("VmRSS:")?, "");
    Ok(())
}

/// Measures how fast the agent reads a container log whose words vary freely. The last line opens an
/// incident, so the time includes the delay of one report.
async fn speed() -> Result<()> {
    const LINES: usize = 4_000_000;
    let node = Node::new("log \"needle\" { match \"needle in a haystack\" }").await?;
    let mut log = node.log(0)?;
    let _agent = node.follow(1).await?;
    let now = Timestamp::now().to_string();
    let lines = (0..LINES).map(free_text).chain(["needle in a haystack".into()]);
    let text = lines.fold(String::new(), |text, line| text + &now + " stdout F " + &line + "\n");
    let began = Instant::now();
    log.write_all(text.as_bytes())?;
    wait::until("an incident", || async { node.0.ledger.incidents().list(false, 1).await.ok()?.pop() }).await;
    let rate = LINES as f64 / began.elapsed().as_secs_f64();
    row("agent, all words vary freely, one rule: lines per second", format!("{rate:.0}"), ">= 1,000,000");
    Ok(())
}

/// Measures the time from a log line until its incident is in the database.
async fn delay() -> Result<()> {
    let node = Node::new("log \"needle\" { match \"needle\" }").await?;
    let mut logs = (0..INCIDENTS).map(|pod| node.log(pod)).collect::<Result<Vec<File>>>()?;
    let _agent = node.follow(INCIDENTS).await?;
    let mut delays = Vec::new();
    for log in &mut logs {
        let began = Instant::now();
        writeln!(log, "{} stdout F needle", Timestamp::now())?;
        wait::until("an incident", || async {
            (node.0.ledger.incidents().list(false, 100).await.ok()?.len() > delays.len()).then_some(())
        })
        .await;
        delays.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    latencies("from a line to its incident", delays, "<= 1000 ms");
    Ok(())
}

async fn inspection() -> Result<()> {
    let (_practice, mut env) = fleet::environment(OBJECTS).await?;
    env.start().await?;
    let began = Instant::now();
    env.api("ann").ask("inspection", "inspect fleet").await?;
    let took = format!("{:.1} s", began.elapsed().as_secs_f64());
    row(&format!("inspection of {OBJECTS} objects"), took, "<= 10 s");
    Ok(())
}
