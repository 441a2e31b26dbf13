//! Tests healing with a real database and a simulated clock. The submodules share [`Simulation`].

mod alert_state;
mod autoscaled;
mod causes;
mod checks;
mod conditions;
mod episodes;
mod inspect;
mod interventions;
mod investigate;
mod limits;
mod maintenance;
mod objectives;
mod proposals;
mod replay;
mod resting;
mod rules;
pub mod script;
mod shared;
mod verify;
mod watchers;
mod why;

use crate::environment::{self, actor};
use app::App;
use app::cards::{Card, incident};
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::healing::intervene::{intervene, unblock};
use app::commands::reply::Reply;
use axum::Router;
use heal::react::{people::Intervention, reconciler};
use jiff::{SignedDuration, Timestamp};
use ledger::Ledger;
use model::incident::{Handling, Incident};
use model::{Actor, RequestId};
use serde_json::{Value, json};
use std::path::Path;
use tempfile::TempDir;

const POLICY: &str = r#"
person = [
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
    { name = "joe", identities = ["console:joe"], groups = ["developers"] },
    { name = "eve", identities = ["console:eve"], groups = ["guests"] },
    { name = "ida", identities = ["console:ida"], groups = ["interns"] },
]
machine = [
    { name = "healer", identities = ["alert:*", "api:robot"], groups = ["machines"] },
]
rule = [
    { name = "guests read nothing in the shop", action = "query", decide = "refuse",
      when = '"guests" in actor.groups && target.namespace == "shop"' },
    { name = "developers silence nothing", action = ["silence", "unblock"], decide = "refuse",
      when = '"developers" in actor.groups', message = "Ask someone of sre." },
    { name = "interns take nothing over", action = "take", decide = "refuse",
      when = '"interns" in actor.groups', message = "Ask someone of sre." },
    { name = "healing at once", action = "*", decide = "allow" },
]
"#;

const RESTART_RULE: &str = r#"rule "restart" {
  on alert "Sick"
  then [ restart(workload) ]
}
"#;

/// The address of a cluster that does not respond.
const NO_SERVER: &str = "http://127.0.0.1:9";

const ROOM: &str = r#"
[[room]]
id = "console:alerts"
notices = ["incidents"]
"#;

/// A replica without workers. Tests advance its clock and run its reconciler.
struct Simulation {
    app: App,
    rules: TempDir,
    /// The table `[[cluster]]` of the configuration.
    cluster: String,
    now: Timestamp,
    reports: u32,
}

impl Simulation {
    async fn new(name: &str) -> Simulation {
        let rules = folder_with_rule(RESTART_RULE);
        let cluster = cluster_config("dead", NO_SERVER);
        let app = start_app(environment::ledger(name).await, rules.path(), &cluster);
        Simulation { app, rules, cluster, now: "2026-03-01T12:00:00Z".parse().unwrap(), reports: 0 }
    }

    async fn with_firing_alert(name: &str) -> Simulation {
        let mut sim = Simulation::new(name).await;
        sim.fire_alert().await;
        sim
    }

    fn restart(&mut self) {
        self.app.stop.cancel();
        self.app = start_app(self.app.ledger.clone(), self.rules.path(), &self.cluster);
    }

    fn use_cluster(&mut self, config: String) {
        self.cluster = config;
        self.restart();
    }

    /// Makes the cluster answer every call with "not found", so that every healing fails.
    async fn fail_healings(&mut self) {
        // Without the header, Petrel would take the 404 for an outage of a gateway.
        let not_found = async || (axum::http::StatusCode::NOT_FOUND, [("audit-id", "1")]);
        self.use_cluster(cluster_config(
            "dead",
            &environment::served(Router::new().fallback(not_found)).await,
        ));
    }

    fn advance_minutes(&mut self, minutes: i64) {
        self.now += SignedDuration::from_mins(minutes);
    }

    async fn fire_alert(&mut self) {
        self.report_alert("firing", None).await;
    }

    async fn resolve_alert(&mut self) {
        self.report_alert("resolved", Some(self.now)).await;
    }

    async fn report_alert(&mut self, status: &str, end: Option<Timestamp>) {
        self.reports += 1;
        let start: Timestamp = "2026-03-01T11:59:00Z".parse().unwrap();
        let alert = json!({
            "status": status, "startsAt": start, "endsAt": end.unwrap_or(start),
            "labels": alert_labels("dead"),
            "annotations": {"summary": format!("reported {} times", self.reports)},
        });
        environment::report(&self.app, json!([alert]), self.now).await;
    }

    async fn reconcile(&self) {
        let lease = SignedDuration::from_secs(30);
        for incident in
            self.app.ledger.incidents().claim_incidents(10, &[], None, lease, self.now).await.unwrap().claimed
        {
            reconciler::reconcile(&self.app.healer, incident, self.now).await.unwrap();
        }
    }

    /// Runs the reconciler. Returns the number of healings that the open incident has had so far.
    async fn reconcile_and_count_healings(&self) -> usize {
        self.reconcile().await;
        self.open_incident().await.healings.len()
    }

    async fn open_incident(&self) -> Incident {
        let mut open = self.app.ledger.incidents().list(true, 10).await.unwrap();
        assert_eq!(open.len(), 1, "one open incident");
        open.remove(0).0
    }

    /// Runs the reconciler. Returns the only incident, even if it has ended.
    async fn reconciled_incident(&self) -> (Incident, Handling) {
        self.reconcile().await;
        self.app.ledger.incidents().list(false, 10).await.unwrap().remove(0)
    }

    async fn incident_card(&self) -> Card {
        let id = self.open_incident().await.id;
        incident::incident(&self.app, id, false, self.now).await.unwrap().unwrap()
    }

    async fn intervene(&self, actor: &Actor, intervention: Intervention) -> Reply {
        let id = self.open_incident().await.id;
        intervene(&self.app, actor, id, &intervention, &RequestId::new().to_string(), self.now).await.unwrap()
    }

    async fn unblock(&self, actor: &Actor) -> Reply {
        let id = self.open_incident().await.id;
        unblock(&self.app, actor, id, None, self.now).await.unwrap()
    }

    /// Types a command. Returns the reply in its `Debug` form.
    async fn say(&self, person: &str, line: &str) -> String {
        self.say_with_key(person, line, &RequestId::new().to_string()).await
    }

    async fn say_with_key(&self, person: &str, line: &str, key: &str) -> String {
        let incoming = IncomingCommand {
            id: RequestId::new(),
            actor: &actor(person),
            room: None,
            key,
            text: line,
            now: self.now,
            sent_at: None,
        };
        let reply = answer_command(&self.app, incoming).await;
        format!("{:?}", reply.unwrap())
    }

    /// Types a command, and checks that the reply contains a text.
    async fn expect_reply(&self, person: &str, line: &str, text: &str) {
        let reply = self.say(person, line).await;
        assert!(reply.contains(text), "the reply to `{line}` lacks {text:?}: {reply}");
    }
}

fn alert_labels(cluster: &str) -> Value {
    json!({"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": cluster})
}

fn folder_with_rule(rule: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    folder
}

fn heal_config(rules: &Path) -> String {
    format!("[heal]\nrules = \"{}\"\n", rules.display())
}

fn cluster_config(name: &str, server: &str) -> String {
    format!("[[cluster]]\nname = \"{name}\"\nserver = \"{server}\"\ntimeout_s = 1\n")
}

fn start_app(ledger: Ledger, rules: &Path, cluster: &str) -> App {
    let app = environment::app(ledger, &(heal_config(rules) + cluster + ROOM), POLICY);
    app.healer.rules.reload().unwrap();
    app
}
