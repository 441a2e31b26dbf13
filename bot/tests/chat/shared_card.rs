//! Tests that an incident and the request for its fix share one card.

use crate::environment::{Environment, ROOM, actor, report};
use app::cards::Card;
use jiff::Timestamp;
use ledger::testing::eventually;
use model::incident::HealingResult;
use serde_json::json;

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["sre"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
    { name = "cat", identities = ["console:cat"], groups = ["sre", "contractors"] },
    { name = "eve", identities = ["console:eve"], groups = ["support"] },
]
machine = [
    { name = "healer", identities = ["alert:*"], groups = ["machines"] },
]
rule = [
    { name = "support sees incidents, but no workloads", action = "query", decide = "refuse",
      when = '"support" in actor.groups && action == "describe"' },
    { name = "contractors see no incidents", action = "query", decide = "refuse",
      when = '"contractors" in actor.groups && action == "events"' },
    { name = "one of sre", action = "*", decide = "approve", from = ["sre"] },
]
"#;

const RULE: &str = r#"rule "grow" {
  on alert "Sick"
  then [ scale(workload, replicas: +1) ]
  verify within 5m { alert resolved }
}
"#;

async fn shown_to(env: &Environment, name: &str, card: &Card) -> Card {
    let who = env.app.gate.who(&actor(name)).await.unwrap().unwrap();
    env.app.card_for_person(&who, card.clone(), Timestamp::now()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_card_of_an_incident_first_shows_the_proposal_and_finally_what_happened() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.heal"), RULE).unwrap();
    let config = format!(
        "[heal]\nrules = \"{}\"\n[[room]]\nid = \"console:ops\"\nnotices = [\"approvals\", \"incidents\"]\n",
        folder.path().display()
    );
    let env = Environment::under(POLICY, "shared_card", &config).await;
    env.app.healer.rules.reload().unwrap();
    let began = Timestamp::now();
    let alert = |status: &str, ends: Timestamp| {
        let labels =
            json!({"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "prod-eu"});
        json!([{"status": status, "startsAt": began, "endsAt": ends, "labels": labels}])
    };
    report(&env.app, alert("firing", began), began).await;

    // `env.card` fails if the room has two cards, so this also checks that the card is shared.
    let card = env.card("ops", "Needs 1 approval").await;
    let incident = card.incident.as_deref().expect("the incident");
    assert!(incident.buttons.iter().any(|button| button.label == "Show logs"), "{incident:?}");
    assert!(card.title.starts_with("Scale Deployment checkout") && incident.title.starts_with("Sick at "));
    assert!(card.link.as_ref().unwrap().starts_with("/requests/"));
    assert!(incident.link.as_ref().unwrap().starts_with("/incidents/"));

    let labels = |card: &Card| Vec::from_iter(card.buttons.iter().map(|button| button.label.clone()));
    let (id, now) = (incident.subject.unwrap().as_incident(), Timestamp::now());
    crate::draw::phone::assert_fits(&card, 2);
    let on_phone = app::cards::incident::incident(&env.app, id, false, now).await.unwrap().unwrap().folded();
    assert!(on_phone.text.as_deref().unwrap().starts_with("Problem: Sick at "), "{on_phone:?}");
    assert_eq!(labels(&on_phone), ["Approve", "Deny", "Details"]);
    assert_eq!(labels(on_phone.incident.as_deref().unwrap()), ["Show incident"]);
    let above = on_phone.fields[..on_phone.key_field_count()].iter().map(|field| field.label.as_str());
    assert_eq!(Vec::from_iter(above.filter(|label| *label != "Warning")), ["Impact"]);
    assert!(on_phone.fields.iter().any(|field| field.label == "Requested by"), "{on_phone:?}");
    let rest = labels(&app::cards::incident::unfolded(&env.app, id, now).await.unwrap().unwrap());
    assert!(["Take over", "Show logs"].iter().all(|label| rest.iter().any(|one| one == label)), "{rest:?}");

    let eve = shown_to(&env, "eve", &card).await;
    assert_eq!((&eve.title, eve.incident), (&incident.title, None), "she may only read the incident");
    let cat = shown_to(&env, "cat", &card).await;
    assert_eq!((&cat.title, cat.incident), (&card.title, None), "she may only read the request");
    let direct = model::RoomId("slack:T1:DCAT".into());
    assert_eq!(env.app.card_for_unknown_reader(&direct, card.clone(), Timestamp::now()), None);
    for (name, may_read_events) in [("ann", true), ("cat", false)] {
        let who = env.app.gate.who(&actor(name)).await.unwrap().unwrap();
        let view = env.app.without_hidden_events(&who, crate::draw::with_warning(), Timestamp::now());
        assert_eq!(view.run.unwrap().warnings.is_some(), may_read_events, "{name}");
    }

    assert!(env.click("ann", "details", incident).await.unwrap().contains("Severity"));
    env.click("ann", "take", incident).await;
    let warning = "ann has taken over this incident. Ask them before you approve.";
    let warns = |card: &Card| card.fields.iter().any(|field| field.value == warning);
    let taken = app::cards::incident::incident(&env.app, id, false, Timestamp::now()).await.unwrap().unwrap();
    assert!(!warns(&card) && warns(&shown_to(&env, "bob", &taken).await), "{taken:?}");
    assert!(!warns(&shown_to(&env, "cat", &taken).await), "she may not read the incident");
    assert_eq!(env.click("bob", "approve", &card).await, None);
    eventually("the card of the incident", async || {
        let cards = env.cards("ops", "ann").await;
        if cards[0].incident.is_none() { Ok(()) } else { Err(cards) }
    })
    .await;
    report(&env.app, alert("resolved", Timestamp::now()), Timestamp::now()).await;
    let story = eventually("the end", async || {
        let cards = env.cards("ops", "ann").await;
        cards.iter().find(|card| card.finished).cloned().ok_or(cards)
    })
    .await;
    assert_eq!(
        (&story.title, story.status.as_deref()),
        (&incident.title, Some("Resolved after takeover by ann"))
    );
    assert!(story.steps.iter().any(|step| step.text.ends_with(": helped")), "{:?}", story.steps);
    let fix = &story.fields.iter().find(|field| field.label == "Fix").expect("the fix").value;
    assert!(
        fix.starts_with(&card.title) && fix.contains("approved by bob") && fix.ends_with("succeeded"),
        "{fix}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denial_outlasts_a_short_end_of_the_problem() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.heal"), RULE).unwrap();
    let config = format!(
        "[heal]\nrules = \"{}\"\n[[room]]\nid = \"console:ops\"\nnotices = [\"approvals\", \"incidents\"]\n",
        folder.path().display()
    );
    let env = Environment::under(POLICY, "inherited_denial", &config).await;
    env.app.healer.rules.reload().unwrap();
    let read = async |id| env.app.ledger.incidents().incident(id).await.unwrap().unwrap().0;
    let first = env.incident().await;
    env.click("bob", "deny", &env.card("ops", "Needs 1 approval").await).await;
    eventually("the denial", async || read(first).await.denied).await;
    env.report_sick("resolved").await;
    eventually("the end", async || read(first).await.end.is_some()).await;
    assert!(read(env.incident().await).await.denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_second_step_does_not_count_against_the_rule_and_a_hand_back_ends_the_denial() {
    let folder = tempfile::tempdir().unwrap();
    let rule = RULE.replace("+1) ]", "+1), restart(workload) ]");
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    let config = format!("[heal]\nrules = \"{}\"\n{ROOM}", folder.path().display());
    let env = Environment::under(POLICY, "second_step_denied", &config).await;
    env.app.healer.rules.reload().unwrap();
    let id = env.incident().await;
    let read = async || env.app.ledger.incidents().incident(id).await.unwrap().unwrap();
    let bob = env.app.gate.who(&actor("bob")).await.unwrap().unwrap();
    for (action, verdict) in [("scale", "approve"), ("restart", "deny")] {
        let request = eventually(action, async || {
            let waiting = env.app.needs(&bob, Timestamp::now()).await.unwrap().approvals;
            waiting.iter().find(|one| one.plan.action == action).map(|one| one.id).ok_or(waiting)
        })
        .await;
        env.said("bob", &format!("{verdict} {request} --why test")).await;
    }
    eventually("the denial", async || read().await.0.denied).await;
    let (incident, handling) = read().await;
    assert_eq!(incident.healings[0].result, Some(HealingResult::NotDone));
    assert!(incident.healings[0].is_partial && handling.stop_reason.is_some());
    assert!(env.said("ann", "ack").await.contains(&format!("`take {}`: Sick at ", id.short())));
    env.said("ann", &format!("take {id}")).await;
    env.said("ann", &format!("take {id} --back")).await;
    assert_eq!(read().await.1.stop_reason, None);
}
