//! The environment of the gate's tests: a gate, a practice cluster and a database.

use crate::environment::{CATALOGUE, config};
use actions::policy::{Policy, PolicyHandle};
use cluster::{ClusterConfig, Clusters};
use engine::gate::{Ballot, Gate, SubmitOutcome};
use jiff::{SignedDuration, Timestamp};
use ledger::{DecisionOutcome, EntryFilter, Ledger, RequestOrigin, testing};
use model::examples;
use model::{Actor, Ask, Person, Refusal, Request, RequestId, Target, Verdict};
use serde_json::{Value, json};
use simulator::{Practice, PracticeConfig};
use tempfile::TempDir;

/// The requester is joe. The group sre has ann (with two identities), bob and cat.
/// The group leads has eve. The machine ci claims to be in sre.
const PEOPLE: &str = r#"
contact = "the platform team"
person = [
  { name = "joe", identities = ["console:joe", "oidc:corp:joe"], groups = ["developers"] },
  { name = "ann", identities = ["console:ann", "slack:T1:U2"], groups = ["sre"] },
  { name = "bob", identities = ["console:bob"], groups = ["sre"] },
  { name = "cat", identities = ["console:cat"], groups = ["sre"] },
  { name = "eve", identities = ["console:eve"], groups = ["leads"] },
]
machine = [{ name = "ci", identities = ["api:ci"], groups = ["sre"] }]
"#;

/// Restarts need no approval. Scaling needs two approvals from sre.
/// A new image needs one approval from a person who types the cluster's name.
/// Everything else is refused.
pub const RULES: &str = r#"
[[rule]]
name = "restarts are free"
action = "restart"
decide = "allow"

[[rule]]
name = "scaling needs two"
action = "scale"
decide = "approve"
votes = 2
from = ["sre"]
within = "30m"

[[rule]]
name = "images need one"
action = "set-image"
decide = "approve"
votes = 1
from = ["sre"]
type_cluster = true
"#;

pub struct Environment {
    pub gate: Gate,
    pub ledger: Ledger,
    pub practice: Practice,
    pub now: Timestamp,
    folder: TempDir,
}

impl Environment {
    /// Creates an environment with a Deployment `checkout` of three pods.
    /// The cluster is `lab`, and the namespace is `shop`.
    pub async fn new(name: &str, rules: &str) -> Environment {
        cluster::install_tls();
        let practice =
            Practice::start(PracticeConfig { name: "lab".to_string(), ..PracticeConfig::default() })
                .await
                .unwrap();
        practice.apply(json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "shop" } }));
        for deployment in ["checkout", "cart", "search", "mail"] {
            practice.apply(deployment_of_three(deployment));
        }
        practice.settled().await;
        let folder = tempfile::tempdir().unwrap();
        let kubeconfig = folder.path().join("kubeconfig");
        std::fs::write(&kubeconfig, practice.kubeconfig()).unwrap();
        // The cluster `dead` never responds, because nothing listens on this port.
        let server = Some("http://127.0.0.1:1".to_string());
        let dead = ClusterConfig { server, kubeconfig: None, ..config("dead", &kubeconfig, 1) };
        let (ledger, _) = testing::fresh_with(name, practice.clock().clone()).await;
        let policy = Policy::parse("test.toml", &format!("{PEOPLE}\n{rules}"), &*CATALOGUE).unwrap();
        let clusters =
            Clusters::with_clock(vec![config("lab", &kubeconfig, 5), dead], ledger.clock().clone());
        let gate = Gate {
            ledger: ledger.clone(),
            clusters,
            catalogue: CATALOGUE.clone(),
            policy: PolicyHandle::fixed(policy),
        };
        Environment { gate, ledger, practice, now: Timestamp::now(), folder }
    }

    /// Loads another policy file, which has these rules.
    pub fn edit_rules(&mut self, rules: &str) {
        let policy = Policy::parse("test.toml", &format!("{PEOPLE}\n{rules}"), &*CATALOGUE).unwrap();
        self.gate.policy = PolicyHandle::fixed(policy);
    }

    /// Connects to `lab` again, with another `timeout_s`.
    pub fn set_timeout(&mut self, seconds: u64) {
        let kubeconfig = self.folder.path().join("kubeconfig");
        self.gate.clusters =
            Clusters::with_clock(vec![config("lab", &kubeconfig, seconds)], self.ledger.clock().clone());
    }

    /// Submits a request. Panics if the gate stores no request.
    pub async fn request(&self, ask: Ask) -> Request {
        match self.gate.submit(ask, &RequestOrigin::Other, self.now).await.unwrap() {
            SubmitOutcome::Request { request, .. } => *request,
            other => panic!("no request: {other:?}"),
        }
    }

    /// Returns a request of joe to scale `checkout`, which needs two votes.
    pub async fn awaiting(&self) -> Request {
        self.request(ask("console:joe", "scale", "checkout", json!({ "replicas": 5 }))).await
    }

    /// Votes like a click on the request's card.
    pub async fn click(&self, request: &Request, actor: &str, verdict: Verdict) -> Result<Request, Refusal> {
        self.vote(&ballot(request, actor, verdict)).await
    }

    pub async fn vote(&self, ballot: &Ballot) -> Result<Request, Refusal> {
        result(self.gate.vote(ballot, self.now).await.unwrap())
    }

    pub async fn cancel(
        &self,
        request: RequestId,
        actor: &str,
        why: Option<&str>,
    ) -> Result<Request, Refusal> {
        result(self.gate.cancel(request, &actor.parse().unwrap(), why, self.now).await.unwrap())
    }

    /// Votes like [`Environment::click`], some seconds later.
    pub async fn click_after(
        &self,
        request: &Request,
        actor: &str,
        seconds: i64,
    ) -> Result<Request, Refusal> {
        let now = self.now + SignedDuration::from_secs(seconds);
        result(self.gate.vote(&ballot(request, actor, Verdict::Approve), now).await.unwrap())
    }

    pub async fn stored(&self, id: RequestId) -> Request {
        self.ledger.requests().view(id).await.unwrap().unwrap().request
    }

    /// Returns the kinds and bodies of all log entries, oldest first.
    pub async fn entries(&self) -> Vec<(String, Value)> {
        let filter = EntryFilter { limit: 1_000, ..EntryFilter::default() };
        let entries = self.ledger.audit().entries(&filter).await.unwrap();
        entries.into_iter().rev().map(|entry| (entry.kind, entry.body)).collect()
    }
}

fn result(outcome: DecisionOutcome) -> Result<Request, Refusal> {
    match outcome {
        DecisionOutcome::Accepted(request) => Ok(request),
        DecisionOutcome::Refused(refusal) => Err(refusal),
    }
}

pub fn ask(actor: &str, action: &str, deployment: &str, parameters: Value) -> Ask {
    Ask {
        actor: actor.parse().unwrap(),
        person: Person("as the interface reports".to_string()),
        room: None,
        line: format!("{action} deploy/{deployment} -n shop -c lab"),
        action: action.to_string(),
        parameters,
        target: Target { cluster: "lab".to_string(), uid: None, ..examples::target(deployment) },
        why: None,
        ..examples::ask(deployment)
    }
}

pub fn ballot(request: &Request, actor: &str, verdict: Verdict) -> Ballot {
    Ballot {
        request: request.id,
        actor: actor.parse::<Actor>().unwrap(),
        verdict,
        digest: Some(request.digest_for_votes().to_string()),
        reason: None,
        typed: None,
        passkey_for: None,
    }
}

fn deployment_of_three(name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": { "name": name, "namespace": "shop" },
        "spec": {
            "replicas": 3,
            "selector": { "matchLabels": { "app": name } },
            "template": {
                "metadata": { "labels": { "app": name } },
                "spec": { "containers": [{ "name": "app", "image": "registry.example/app:1" }] },
            },
        },
    })
}
