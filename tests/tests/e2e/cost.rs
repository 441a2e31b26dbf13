//! Counts the statements that a request costs the database. `actions/tests/runner/course/cost.rs`
//! counts the calls of the cluster.

use standins::wait;
use tests::environment::{Environment, POLICY};
use tests::proxy::Transaction;

/// What is left of 22 statements and 7 commits for work that all requests of a moment share:
/// notifications, seals and searches for work. How often that runs depends on the machine's speed.
const SHARED: (usize, usize) = (7, 2);

fn is_about_requests(transaction: &Transaction) -> bool {
    match transaction.label() {
        Some(label) => ["request.", "run.", "step."].iter().any(|family| label.starts_with(family)),
        None => transaction.statements.iter().any(|statement| statement.contains("request")),
    }
}

#[tokio::test]
async fn an_allowed_pause_needs_at_most_22_statements_and_7_commits() {
    let mut env = Environment::new().await.expect("an environment");
    let policy = POLICY.replacen("[\"restart\"]", "[\"restart\", \"pause\"]", 1);
    std::fs::write(env.folder().join("policy.toml"), policy).expect("a policy");
    env.start().await.expect("a replica");
    let mut rounds = Vec::new();
    for round in 0..5 {
        let name = format!("app-{round}");
        env.cluster.deployment(&name, 1).await.expect("a deployment");
        let pause = async {
            let id = env.api("ann").request_for(&format!("pause deploy/{name}{}", env.scope_options())).await;
            // Ask past the proxy, which would count these statements too.
            let view = async || env.ledger.requests().view(id.parse().ok()?).await.ok()?;
            let succeeded = || async { view().await.filter(|view| view.request.has_succeeded) };
            assert_eq!(wait::until("the success", succeeded).await.run.expect("a run").attempt, 1);
            // The runner logs this line after its last statement.
            let is_end = |line: &str| line.contains("the run ended") && line.contains(&id);
            wait::until_true("the end of the run", || env.logs().lines().any(is_end)).await;
        };
        let mut transactions = env.proxy.record(pause).await;
        transactions.retain(is_about_requests);
        // The run was claimed once. Further claims have found nothing, and depend on the machine's speed.
        let mut is_claimed = false;
        transactions.retain(|one| {
            one.label().as_deref() != Some("run.claim") || !std::mem::replace(&mut is_claimed, true)
        });
        rounds.push(transactions);
    }
    // Periodic workers and a conflict in the cluster add statements to some rounds.
    let count = |round: &[Transaction]| round.iter().map(|one| one.statements.len()).sum::<usize>();
    let cheapest = rounds.iter().min_by_key(|round| count(round)).expect("a round");
    let commits: Vec<_> = cheapest.iter().filter(|one| one.may_write()).map(Transaction::label).collect();
    assert!(count(cheapest) + SHARED.0 <= 22, "{} statements: {cheapest:#?}", count(cheapest));
    assert!(commits.len() + SHARED.1 <= 7, "{commits:?}");
    assert!(commits.contains(&Some("run.end".into())), "the proxy has missed statements: {commits:?}");
}
