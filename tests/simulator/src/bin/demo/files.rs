//! The demo's data folder. The demo writes the configuration, the policy and the tokens only once,
//! so that users can edit them.

use super::{
    new_token,
    server::{at, end_left_behind},
    usable,
};
use anyhow::Context;
use simulator::free_port;
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// People who can sign in to the demo, with their roles.
const PEOPLE: &[(&str, &str)] = &[("ann", "on call"), ("bob", "approver"), ("cat", "approver")];

/// The text that the demo prints after the welcome message if Prometheus runs.
pub const METRICS: &str = "\
Two weeks of metrics are ready. Type as ann
  capacity                                                                   (also a page in the menu)
  cost
  forecast deploy/checkout -n shop -c prod-eu
  nodes forecast -c prod-eu
  objectives                                                                 (the error budgets of the shop)
  hpa propose deploy/offers -n shop -c prod-eu --why \"hourly spikes\"         (bob or cat approves)
  spare-nodes pool/reports -n data -c prod-eu --why \"hourly reports\"        (nodes come at each full hour)
  prepare ns/shop --load 3x --for 10m --lead 1m -c prod-eu --why \"a sale\"
  kafka scale-out events --add 2 -n kafka -c staging                         (asks before data moves)
";

pub struct Files {
    folder: PathBuf,
    pub config: PathBuf,
    pub log: PathBuf,
    /// The data folder of Prometheus.
    pub prometheus: PathBuf,
    /// The data folder of Alertmanager.
    pub alertmanager: PathBuf,
    /// The port of Prometheus on loopback, as written in Petrel's configuration.
    pub prometheus_port: u16,
    tokens: Vec<String>,
}

impl Files {
    /// Creates the data folder and its missing files.
    pub fn prepare(data: &Path) -> anyhow::Result<Files> {
        usable(data)?;
        fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
        let folder = data.canonicalize()?;
        let mut tokens = Vec::new();
        for (name, _) in PEOPLE {
            tokens.push(token(&folder, name)?);
        }
        let config = folder.join("petrel.toml");
        token(&folder, "hook")?;
        let [prometheus, alertmanager, rules] =
            ["prometheus", "alertmanager", "rules"].map(|name| folder.join(name));
        for folder in [&prometheus, &alertmanager, &rules] {
            fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
            end_left_behind(folder);
        }
        let port = port(&prometheus.join("port"), &config)?;
        write_if_missing(&config, &petrel_toml(port))?;
        write_if_missing(&folder.join("policy.toml"), POLICY)?;
        write_if_missing(&rules.join("shop.heal"), RULES)?;
        Ok(Files {
            log: folder.join("petrel.log"),
            config,
            folder,
            prometheus,
            alertmanager,
            prometheus_port: port,
            tokens,
        })
    }

    pub fn cluster_data(&self, name: &str) -> PathBuf {
        self.folder.join("clusters").join(name)
    }

    /// Returns the data folder of log patrol.
    pub fn patrol(&self) -> PathBuf {
        self.folder.join("patrol")
    }

    /// Returns the file with the token that alerts and findings are sent with.
    pub fn hook_token(&self) -> PathBuf {
        self.folder.join("hook.token")
    }

    /// Writes the kubeconfig of a cluster. The port of the cluster changes with each start.
    pub fn write_kubeconfig(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.folder.join(format!("{name}.kubeconfig"));
        secret(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the last lines of Petrel's log.
    pub fn log_end(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        format!("the end of {}:\n{}", self.log.display(), lines[lines.len().saturating_sub(12)..].join("\n"))
    }

    /// Returns the welcome message with the links for signing in.
    pub fn welcome(&self, base: &str) -> String {
        let mut text = format!("\nPetrel is ready: {base}\n\nSign in as\n");
        for ((name, role), token) in PEOPLE.iter().zip(&self.tokens) {
            text.push_str(&format!(
                "  {name} ({role}){}{base}/sign-in?to=/rooms/ops#token={token}\n",
                " ".repeat(12 - role.len())
            ));
        }
        text.push_str(
            "\nA browser keeps one sign-in, so open bob's link in a private window.\n\
             The links open the room #ops. Type there as ann\n  \
             top pods -n shop -c prod-eu\n  \
             scale deploy/checkout 5 -n shop -c prod-eu --why \"a load test\"             (bob or cat approves)\n  \
             set-image deploy/cart cart=shop/cart:nope -n shop -c staging --why \"a typo\"  (Petrel undoes it)\n  \
             drill crash-loop deploy/cart -n shop -c staging --why \"a test\"            (after that undo; Petrel repairs it)\n\
             \nIn half a minute, a release in prod-eu starts to crash. Stay in #ops, and click Review, then Approve.\n\
             In staging, recommendations always crashes, and no rule repairs it. Use its incident to try logs, describe and events.\n",
        );
        text.push_str(&format!("\nAll data is in {}. Press Ctrl-C to stop.\n", self.folder.display()));
        text
    }
}

fn token(folder: &Path, name: &str) -> anyhow::Result<String> {
    let path = folder.join(format!("{name}.token"));
    if let Ok(text) = fs::read_to_string(&path) {
        return Ok(text.trim().to_owned());
    }
    let token = new_token()?;
    secret(&path, &format!("{token}\n")).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(token)
}

/// Writes a file that only its owner can read.
fn secret(path: &Path, text: &str) -> std::io::Result<()> {
    fs::OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?
        .write_all(text.as_bytes())
}

fn write_if_missing(path: &Path, text: &str) -> anyhow::Result<()> {
    if path.exists() {
        return Ok(());
    }
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the port that Prometheus had at the previous start. If another program uses this port
/// now, chooses another one and updates the configuration.
fn port(file: &Path, config: &Path) -> anyhow::Result<u16> {
    let before: Option<u16> = fs::read_to_string(file).ok().and_then(|text| text.trim().parse().ok());
    if let Some(before) = before.filter(|before| TcpListener::bind(at(*before)).is_ok()) {
        return Ok(before);
    }
    let port = free_port().context("find a free port")?;
    if let (Some(before), Ok(text)) = (before, fs::read_to_string(config)) {
        fs::write(config, text.replace(&address(before), &address(port)))
            .with_context(|| format!("cannot write {}", config.display()))?;
    }
    fs::write(file, port.to_string()).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(port)
}

fn address(port: u16) -> String {
    format!("http://127.0.0.1:{port}\"")
}

fn petrel_toml(prometheus_port: u16) -> String {
    let mut text = CONFIG.replace("PROMETHEUS\"", &address(prometheus_port));
    for (name, _) in PEOPLE {
        text.push_str(&format!("\n[[console.person]]\nperson = \"{name}\"\ntoken_file = \"{name}.token\"\n"));
        text.push_str(&format!("\n[[api.token]]\nname = \"{name}\"\ntoken_file = \"{name}.token\"\n"));
    }
    text
}

const CONFIG: &str = r##"# Petrel's configuration in the demo. You can edit this file, because the demo writes it only once.
# Paths are relative to this file.

[database]
private = "postgres"

[policy]
file = "policy.toml"

[runner]
# Simulated pods start and crash faster than real ones.
stable_for = "2s"

[audit]
checkpoint_dir = "checkpoints"
signing_key_file = "checkpoint.key"
every = "10m"

[[cluster]]
name = "prod-eu"
kubeconfig = "prod-eu.kubeconfig"
labels = { production = "true", region = "eu" }

[cluster.prometheus]
url = "PROMETHEUS"
labels = { cluster = "prod-eu" }
watch_s = 30

[[cluster]]
name = "staging"
kubeconfig = "staging.kubeconfig"
labels = { production = "false" }
# Petrel itself finds problems in staging. For prod-eu, Prometheus sends alerts.
watch = true

[cluster.prometheus]
url = "PROMETHEUS"
labels = { cluster = "staging" }
watch_s = 30

[[room]]
id = "console:ops"
notices = ["incidents", "inspections", "break-glass", "unknown"]
notice_clusters = ["prod-eu"]

[[room]]
id = "console:staging"
cluster = "staging"
namespace = "shop"
notices = ["incidents"]
notice_clusters = ["staging"]

# Alertmanager sends its alerts to /hook/alertmanager/prom.
[[intake]]
name = "prom"
kind = "alertmanager"
token_file = "hook.token"
clusters = ["prod-eu", "staging"]

# The log patrol agent reads the logs of prod-eu, and sends its findings to /hook/patrol/nodes.
[[intake]]
name = "nodes"
kind = "patrol"
token_file = "hook.token"
clusters = ["prod-eu"]

# Healing rules define how Petrel repairs problems.
[heal]
rules = "rules"
rooms = { "#ops" = "console:ops" }
"##;

const RULES: &str = r##"# Healing rules. You can edit this file: Petrel loads it again when it changes. If it has errors,
# Petrel keeps the old rules.
# The rules that come with Petrel repair the bad releases of the demo. `petrel heal pack` prints them,
# and a copy in this file replaces the shipped rule.

# An objective is the share of requests that must succeed. The page of each workload shows how many
# more requests may fail this month.
objective "customers can pay" {
  workload "deploy/payments"
  namespace "shop"
  in "prod-eu"
  target 99.9%
}

objective "customers can fill a cart" {
  workload "deploy/cart"
  namespace "shop"
  in "prod-eu"
  target 99.9%
}

objective "customers can order" {
  workload "deploy/checkout"
  namespace "shop"
  in "prod-eu"
  target 99.9%
}

# Log patrol finds this line in the logs of prod-eu before Prometheus sends an alert.
log "no database" {
  match "cannot open the database"
  severity 4
}
"##;

const POLICY: &str = r#"# The policy defines who may do what in the demo. The first matching rule decides. Petrel refuses
# requests without a matching rule.

contact = "ann"

[[person]]
name = "ann"
identities = ["console:ann", "api:ann"]
groups = ["oncall"]

[[person]]
name = "bob"
identities = ["console:bob", "api:bob"]
groups = ["approvers"]

[[person]]
name = "cat"
identities = ["console:cat", "api:cat"]
groups = ["approvers"]

# The command `on-call` shows these people. With a calendar, Petrel can choose one of several.
[[on_call]]
name = "on-call"
from = ["oncall"]

[[cap]]
name = "60 changes per person and hour"
each = "person"
per_hour = 60

[[rule]]
name = "one change at a time per workload"
action = "*"
when = 'target.busy'
decide = "refuse"
message = "Another change of this workload is running. Wait, or find it with `requests` and cancel it."

[[rule]]
name = "nobody scales production to zero"
action = "*"
when = 'cluster.production && effects.exists(e, e.verb == "change" && e.replicas == 0)'
decide = "refuse"
message = "Scaling to zero stops the service. If you want this, use break-glass."

[[rule]]
name = "automatic changes in production need one approval"
action = "*"
when = '"machines" in actor.groups && cluster.production'
decide = "approve"
votes = 1
from = ["oncall", "approvers"]
within = "30m"

[[rule]]
name = "risky changes in production need two approvals"
action = "*"
when = 'cluster.production && plan.risk == "high"'
decide = "approve"
votes = 2
from = ["approvers"]
within = "30m"
needs_why = true
type_cluster = true

[[rule]]
name = "other changes in production need one approval"
action = "*"
when = 'cluster.production'
decide = "approve"
votes = 1
from = ["approvers"]
within = "1h"
needs_why = true

# Shipped healing rules only propose, unless a rule names them.
[[rule]]
name = "bad releases outside production go back without an approval"
action = "rollback"
when = 'healing_rule == "petrel/rollback" && !cluster.production'
decide = "allow"

[[rule]]
name = "changes outside production need no approval"
action = "*"
when = '!cluster.production'
decide = "allow"

# For some changes, such as one that deletes data, Petrel skips the rules that allow without approval.
[[rule]]
name = "dangerous changes need one approval everywhere"
action = "*"
decide = "approve"
votes = 1
from = ["approvers"]
within = "1h"

[[rule]]
name = "people on call can use break-glass"
action = "break-glass"
when = '"oncall" in actor.groups'
decide = "allow"

[[rule]]
name = "only people on call can silence alerts in production"
action = ["silence", "unblock"]
when = 'cluster.production && !("oncall" in actor.groups)'
decide = "refuse"
message = "Ask ann, who is on call."
"#;
