//! Tests of investigations by a language model.

use crate::forged::healing::store_batch;
use crate::support::*;
use jiff::SignedDuration;
use ledger::*;
use model::*;
use serde_json::{Value, json};
use sqlx::raw_sql;
use std::time::Duration;

#[tokio::test]
async fn another_worker_continues_an_investigation_and_only_one_answers() {
    let (ledger, pool) = fresh_with_sql("investigation").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], Vec::new()).await;
    let asked = Investigation {
        key: "first".into(),
        incident: incident.id,
        actor: actor("ann"),
        room: Some(RoomId("console:ops".into())),
        asked_at: NOW,
    };
    // Repeat the command, then send a second command by the same person.
    for key in ["first", "first", "second"] {
        let asked = Investigation { key: key.into(), ..asked.clone() };
        ledger.incidents().begin_investigation(&asked, &[], 1).await.unwrap();
    }
    let claimed = ledger.incidents().claim_investigation(Duration::ZERO).await.unwrap().unwrap();
    assert_eq!(claimed, (asked.clone(), ModelUsage::default()));
    let used = ModelUsage { tokens: 7, cost: 0.5 };
    ledger.incidents().renew_investigation(&asked.key, used, Duration::ZERO).await.unwrap();
    // A forged number must not make each later statement fail.
    let forge = "update investigation set tokens = 9223372036854775807, cost = 1e308 where key = 'first'";
    raw_sql(forge).execute(&pool).await.unwrap();
    ledger.incidents().renew_investigation(&asked.key, used, Duration::ZERO).await.unwrap();
    raw_sql("update investigation set tokens = 7, cost = 0.5").execute(&pool).await.unwrap();
    let taken_over = ledger.incidents().claim_investigation(Duration::from_secs(600)).await.unwrap();
    assert_eq!(taken_over, Some((asked.clone(), used)));
    assert_eq!(ledger.incidents().claim_investigation(Duration::ZERO).await.unwrap(), None);
    for answer in ["a", "b"] {
        let card = json!({ "title": answer });
        ledger.incidents().end_investigation(&asked, &card, &card, None, &json!({}), at(60)).await.unwrap();
    }
    assert_eq!(
        ledger.incidents().investigation_answers(incident.id).await.unwrap(),
        [json!({ "title": "a" })]
    );
    let deliveries = ledger
        .chat()
        .claim_deliveries(Platform::Console, "w", Duration::from_secs(60), &DeliveryLimits::of(9))
        .await;
    assert_eq!(deliveries.unwrap().len(), 1);
    assert_eq!(ledger.incidents().investigation_cost(at(-60)).await.unwrap(), 0.5);
    assert_eq!(ledger.incidents().investigation_cost(at(60)).await.unwrap(), 0.0);

    // An open investigation is not deleted.
    let open = Investigation { key: "open".into(), ..asked.clone() };
    ledger.incidents().begin_investigation(&open, &[], 1).await.unwrap();
    let later = NOW + SignedDuration::from_hours(91 * 24);
    assert_eq!(ledger.prune(Retention::default(), 9, later).await.unwrap(), 1);
    assert_eq!(ledger.incidents().investigation_answers(incident.id).await.unwrap(), Vec::<Value>::new());
    assert!(ledger.incidents().claim_investigation(Duration::from_secs(600)).await.unwrap().is_some());

    let forge = "insert into investigation (key, incident, actor, room, asked_at, due_at, signature)
        select 'forged', incident, 'console:bob', room, asked_at, now(), signature from investigation";
    raw_sql(forge).execute(&pool).await.unwrap();
    assert_eq!(
        (ledger.incidents().claim_investigation(Duration::ZERO).await.unwrap(), ledger.forged_rows()),
        (None, 1)
    );
}

#[tokio::test]
async fn the_identities_of_a_person_share_a_limit_per_hour() {
    let (ledger, _) = fresh("investigation_limit").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], Vec::new()).await;
    let identities = ["console:ann", "slack:T1:U2", "api:ann"].map(String::from);
    let ask = async |identity: usize, seconds: i64| {
        let (key, actor) = (format!("{identity} {seconds}"), identities[identity].parse().unwrap());
        let asked = Investigation { key, incident: incident.id, actor, room: None, asked_at: at(seconds) };
        ledger.incidents().begin_investigation(&asked, &identities, 2).await.unwrap()
    };
    assert_eq!([ask(0, 0).await, ask(1, 60).await], [None, None]);
    assert_eq!(ask(1, 60).await, None, "the same command again");
    assert_eq!(ask(2, 120).await, Some(at(3600)));
    assert_eq!(ask(2, 3600).await, None);
}

#[tokio::test]
async fn the_answer_is_a_reply_to_the_command_only_in_slack() {
    let (ledger, _) = fresh_with_sql("investigation_reply").await;
    let (incident, _) = opened("web");
    store_batch(&ledger, &[&incident], Vec::new()).await;
    for (platform, is_reply) in [(Platform::Slack, true), (Platform::Discord, false)] {
        let (key, room) = (format!("{platform}-command"), Some(RoomId(format!("{platform}:1:2"))));
        let asked = Investigation { key, incident: incident.id, actor: actor("ann"), room, asked_at: NOW };
        ledger.incidents().begin_investigation(&asked, &[], 1).await.unwrap();
        let card = json!({"title": "a"});
        ledger.incidents().end_investigation(&asked, &card, &card, None, &card, NOW).await.unwrap();
        let limits = DeliveryLimits::of(9);
        let cards =
            ledger.chat().claim_deliveries(platform, "w", Duration::from_secs(60), &limits).await.unwrap();
        // The outbox finds the command of a card by the start of the card's key.
        assert_eq!(cards[0].key.as_ref().unwrap().starts_with(&asked.key), is_reply, "{platform}");
    }
}
