//! Counts the statements from an alert to its proposal. `./dev bench heal` also counts those that find
//! the cause, plan the request and draw the card.

use super::{alertmanager, app_name, connect_to_database, create_apps, start_environment};
use jiff::Timestamp;
use serde_json::json;
use standins::wait;
use tests::hook::alert;
use tests::proxy::Transaction;

const ROUNDS: usize = 5;

/// Leaves out the evidence and the card, which do not delay the proposal.
fn is_about_the_alert(transaction: &Transaction) -> bool {
    match transaction.label() {
        Some(label) => {
            ["event.", "incident.", "request.submit"].iter().any(|family| label.starts_with(family))
                && !["incident.seen", "incident.helped"].contains(&label.as_str())
        }
        None => transaction.statements.iter().any(|statement| statement.contains("event_waiting")),
    }
}

#[tokio::test]
async fn an_alert_needs_at_most_13_statements_and_6_commits_to_its_proposal() {
    let env = start_environment(1).await;
    create_apps(&env, ROUNDS).await;
    let database = connect_to_database(&env).await;
    let mut rounds = Vec::new();
    for round in 0..ROUNDS {
        let labels = json!({
            "alertname": "KubePodCrashLooping", "severity": "warning",
            "namespace": env.cluster.namespace, "deployment": app_name(round),
        });
        let propose = async {
            alertmanager(&env).tell(&[alert(labels, Timestamp::now(), None)]).await.expect("an answer");
            // The last statement records that the healing waits for people.
            let waiting = "select count(*) from attempt where doc ->> 'is_exempt' = 'true'";
            wait::until("the proposal", || async {
                let count: i64 = sqlx::query_scalar(waiting).fetch_one(&database).await.ok()?;
                (count > round as i64).then_some(())
            })
            .await;
        };
        let mut transactions = env.proxy.record(propose).await;
        transactions.retain(is_about_the_alert);
        // Further claims have found nothing, and depend on the machine's speed.
        let mut is_claimed = false;
        transactions.retain(|one| {
            one.label().as_deref() != Some("incident.claim") || !std::mem::replace(&mut is_claimed, true)
        });
        rounds.push(transactions);
    }
    // Periodic workers and a decision that meets the evidence add statements to some rounds.
    let count = |round: &[Transaction]| round.iter().map(|one| one.statements.len()).sum::<usize>();
    let cheapest = rounds.iter().min_by_key(|round| count(round)).expect("a round");
    let commits: Vec<_> =
        cheapest.iter().filter(|one| one.may_write()).filter_map(Transaction::label).collect();
    assert!(count(cheapest) <= 13, "{} statements: {cheapest:#?}", count(cheapest));
    assert!(commits.len() <= 6, "{commits:?}");
    assert!(commits.contains(&"incident.change".into()), "the proxy has missed statements: {commits:?}");
}
