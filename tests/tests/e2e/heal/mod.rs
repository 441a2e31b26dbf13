//! Tests healing, from an alert to the repaired workload, also with faults in between.

mod causes;
mod cost;
mod crash;
mod intake;
mod outcomes;
mod pack;
mod storm;
mod subjects;

use ledger::RequestFilter;
use model::Request;
use serde_json::{Value, json};
use sqlx::PgPool;
use standins::wait;
use tests::environment::{Environment, EnvironmentOptions};
use tests::hook::{self, Hook};

/// The healing rules of the tests.
/// In the policy, scaling needs one approval and restarting needs none.
const RULES: &str = r#"
rule "one more" {
  on alert "KubePodCrashLooping" where labels.severity == "warning"
  then [ scale(workload, replicas: +1, max: 5) ]
  verify within 2m { alert resolved, rollout healthy }
}
rule "again" {
  on alert "KubePodCrashLooping" where labels.severity == "critical"
  then [ restart(workload) ]
  verify within 2m { alert resolved, rollout healthy }
  else [ escalate("console:alerts") ]
}
rule "dark" {
  on alert "HighLatency"
  when promql("up") > 0
  then [ restart(workload) ]
  verify within 2m { alert resolved }
}
"#;

/// Creates an environment with an intake for alerts and these healing rules, but no replicas yet.
async fn prepare_environment(rules: &str) -> Environment {
    let options = EnvironmentOptions { extra_config: hook::CONFIG.into(), ..EnvironmentOptions::default() };
    let env = Environment::without_replicas(options).await.expect("an environment");
    env.write_rules(rules).expect("rules");
    env
}

async fn start_environment(replicas: usize) -> Environment {
    prepare_environment(RULES).await.start_replicas(replicas).await.expect("replicas")
}

/// Returns an Alertmanager with a new connection to the last replica.
fn alertmanager(env: &Environment) -> Hook {
    Hook::new(&env.replicas.last().expect("a replica").base)
}

/// Returns the name of the Deployment with this number.
fn app_name(number: usize) -> String {
    format!("app-{number}")
}

async fn create_apps(env: &Environment, count: usize) {
    for number in 0..count {
        env.cluster.deployment(&app_name(number), 1).await.expect("a deployment");
    }
}

pub async fn requests(env: &Environment) -> Vec<Request> {
    env.ledger
        .requests()
        .list(&RequestFilter { limit: 100, ..RequestFilter::default() })
        .await
        .expect("requests")
}

#[track_caller]
fn assert_needs_approval_because(request: &Request, expected: &str) {
    let reason = request.ask.approval_reason.as_deref().expect("a reason for the approval");
    assert!(reason.contains(expected), "{reason}");
}

/// Returns the first incident that fulfils the condition, as JSON.
pub async fn wait_for_incident(env: &Environment, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait::until(what, || async {
        let incidents = env.ledger.incidents().list(false, 10).await.ok()?;
        incidents.into_iter().map(|(incident, _)| json!(incident)).find(&condition)
    })
    .await
}

/// Returns the kind of each entry in the audit log, oldest first.
pub async fn audit_kinds(env: &Environment) -> Vec<String> {
    let database = connect_to_database(env).await;
    sqlx::query_scalar("select kind from entry order by id").fetch_all(&database).await.expect("entries")
}

async fn connect_to_database(env: &Environment) -> PgPool {
    PgPool::connect(&env.owner_url).await.expect("the database")
}
