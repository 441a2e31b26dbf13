//! Attacks on chat messages and their addresses with the password of the serving role.

use crate::forged::requests::{ALL, LONG_LEASE, assert_refused, claim_inbox, receive_and_abandon};
use crate::support::*;
use ledger::*;
use model::*;
use serde_json::json;

#[tokio::test]
async fn a_gateway_address_that_petrel_did_not_store_never_receives_the_token() {
    let (ledger, pool) = fresh_with_sql("hostilegateway").await;
    let lease = ledger.replicas().take_lease("gateway", "w", LONG_LEASE).await.unwrap().unwrap();
    let session = GatewaySession {
        session: "s".into(),
        bot: "9".into(),
        url: Some("wss://gateway.discord.gg".into()),
        seq: Some(7),
    };
    assert!(ledger.chat().store_gateway_session(&lease, "app", &session).await.unwrap());
    assert_eq!(ledger.chat().gateway_session("app").await.unwrap(), Some(session));
    write(&pool, "update gateway_session set url = 'wss://evil.example'").await;
    assert_eq!(ledger.chat().gateway_session("app").await.unwrap(), None);
    assert_eq!(ledger.forged_rows(), 1);
}

#[tokio::test]
async fn a_reply_address_cannot_be_read_forged_or_copied() {
    let (ledger, pool) = fresh_with_sql("hostilereply").await;
    let (room, url) = (RoomId("slack:T1:C1".into()), "https://hooks.example/secret");
    let arrival = Arrival { room: room.clone(), reply_to: Some(url.into()), ..typed("k", "ann", "help") };
    let received = receive_and_abandon(&ledger, &arrival).await;
    assert_eq!(claim_inbox(&ledger).await[0].reply_to.as_deref(), Some(url));
    let stored: String = sqlx::query_scalar("select reply_to from inbox").fetch_one(&pool).await.unwrap();
    assert!(!stored.contains("secret"), "{stored}");

    let (forged, copied) = (InboxId::new().0, InboxId::new().0);
    for (id, reply_to) in [(forged, "'https://evil.example'"), (copied, "reply_to")] {
        let insert = format!(
            "insert into inbox (id, key, actor, room, event, reply_to, at, worker, due_at, signature)
             select '{id}', '{id}', actor, room, event, {reply_to}, at, worker, due_at, signature
             from inbox where key = 'k'"
        );
        write(&pool, &insert).await;
    }
    for id in [received.id.0, forged, copied] {
        ledger.chat().post(&format!("inbox:{id}"), &room, Some(&actor("ann")), &json!({})).await.unwrap();
    }
    let due = claim_slack_deliveries(&ledger).await;
    assert_eq!(due.len(), 3, "no answer is lost");
    let replies = due.iter().filter_map(|delivery| delivery.reply.as_ref());
    let replies: Vec<_> = replies.map(|reply| (reply.event, reply.to.as_str())).collect();
    assert_eq!(replies, [(received.id, url)]);
}

#[tokio::test]
async fn a_link_code_cannot_be_read_or_redirected_in_the_database() {
    let (ledger, pool) = fresh_with_sql("hostilecode").await;
    let (room, bob) = (RoomId("slack:T1:C1".into()), actor("bob"));
    let card = json!({ "text": "people link K7QF-M2XD-9TRA" });
    for key in ["first", "second", "third"] {
        ledger.chat().post(key, &room, Some(&bob), &card).await.unwrap();
    }
    let arrival = typed("k", "ann", "people link K7QF-M2XD-9TRA");
    receive_and_abandon(&ledger, &arrival).await;
    let query = sqlx::query_scalar(
        "select to_json(card)::text from card union all select to_json(delivery)::text from delivery
         union all select to_json(inbox)::text from inbox union all select to_json(entry)::text from entry",
    );
    let tables: Vec<String> = query.fetch_all(&pool).await.unwrap();
    assert!(tables.len() >= 7 && !tables.concat().contains("M2XD"), "{tables:?}");

    write(
        &pool,
        "update delivery set only_for = 'slack:T1:MALLORY' where card = (select id from card where key = 'first');
         update delivery set message = 'a public one' where card = (select id from card where key = 'second')",
    )
    .await;
    let due = claim_slack_deliveries(&ledger).await;
    let subjects: Vec<_> = due.iter().map(|delivery| (delivery.key.as_deref(), &delivery.subject)).collect();
    assert_eq!(subjects, [(Some("third"), &CardSubject::Fixed(card))], "Petrel itself reads it");
    let received = claim_inbox(&ledger).await;
    assert_eq!(received.iter().map(|message| &message.event).collect::<Vec<_>>(), [&arrival.event]);
}

#[tokio::test]
async fn forged_messages_are_not_sent_to_slack_or_discord() {
    let (ledger, pool) = fresh_with_sql("hostilecard").await;
    let room = RoomId("slack:T1:C1".into());
    ledger.chat().post("genuine", &room, None, &json!({ "title": "genuine" })).await.unwrap();
    write(
        &pool,
        "insert into card (id, content, key)
         values ('00000000-0000-7000-8000-000000000001', '{\"title\": \"forged\"}', 'forged');
         insert into card (id, content, key)
         select '00000000-0000-7000-8000-000000000002', content, 'again' from card where key = 'genuine';
         insert into delivery (card, room, wanted)
         select id, 'slack:T1:C1', 1 from card where key <> 'genuine'",
    )
    .await;
    let due = claim_slack_deliveries(&ledger).await;
    let subjects: Vec<_> = due.iter().map(|delivery| &delivery.subject).collect();
    assert_eq!(subjects, [&CardSubject::Fixed(json!({ "title": "genuine" }))]);
}

#[tokio::test]
async fn forged_cards_and_unreadable_lines_are_not_shown_in_the_console() {
    let (ledger, pool) = fresh_with_sql("hostileroom").await;
    let (room, guard) = (RoomId("console:ops".into()), json!({}));
    ledger.chat().store_room_line("genuine", &room, &actor("ann"), "help", &guard, NOW).await.unwrap();
    submitted(&ledger, "web", needs(1)).await;
    let delivery = ledger
        .chat()
        .claim_deliveries(Platform::Console, "w", LONG_LEASE, &DeliveryLimits::of(1))
        .await
        .unwrap()
        .remove(0);
    ledger.chat().store_room_card(&delivery, &json!({ "title": "genuine" }), NOW).await.unwrap();
    let read = async || ledger.chat().room(&room, &actor("bob"), None, ALL).await.unwrap();
    assert_eq!(read().await.len(), 2);

    let unsigned = "update room_message set signature = null";
    assert_refused(&pool, unsigned, "room_message_signed").await;
    write(
        &pool,
        "insert into room_message (key, room, author, text, guard, at)
         select 'unreadable', room, 'console:bob', text, '1e999', at
         from room_message where key = 'genuine';
         update room_message set card = '{\"title\": \"forged\"}' where card is not null",
    )
    .await;
    let messages = read().await;
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert_eq!((&messages[0].author, messages[0].text.as_deref()), (&Some(actor("ann")), Some("help")));
}

async fn claim_slack_deliveries(ledger: &Ledger) -> Vec<Delivery> {
    ledger.chat().claim_deliveries(Platform::Slack, "w", LONG_LEASE, &DeliveryLimits::of(ALL)).await.unwrap()
}
