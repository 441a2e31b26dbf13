//! Tests the page and the cards of incidents that have one cause.

use super::{POLICY, report_about, server};
use crate::environment::{actor, app, ledger};
use app::App;
use app::cards::Card;
use app::chat::{outbox, platform::ConsoleRooms};
use app::workers::call;
use jiff::Timestamp;
use ledger::testing::eventually;
use model::RoomId;
use model::incident::{Diagnosis, Handling, Incident};
use serde_json::json;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cause_and_its_symptom_share_one_page_until_both_have_ended() {
    let (address, heard) = server("").await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
    let config = format!(
        "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [call]\nincidents_after = \"0s\"\nwebhook_file = \"{}/pager\"\n",
        folder.path().display()
    );
    let (app, began) = (app(ledger("call_symptoms").await, &config, POLICY), Timestamp::now());
    for name in ["ledger", "orders"] {
        report_about(&app, name, "firing", began).await;
    }
    let open = app.ledger.incidents().list(true, 10).await.unwrap();
    let (symptom, cause) = (open[0].0.id, open[1].0.id);
    let link = |_: &Incident, handling: &Handling, _: &[(Incident, Handling)]| Diagnosis {
        parent: Some(cause),
        parents: [cause].into(),
        ..handling.diagnosis.clone().unwrap()
    };
    app.ledger.incidents().store_diagnosis(symptom, None, link).await.unwrap();

    tokio::spawn(call::work(app.clone()));
    let is_idle = async || app.ledger.incidents().due_calls().await.unwrap().is_empty();
    let events = || Vec::from_iter(heard.lock().unwrap().iter().map(|one| json!([one["event"], one["key"]])));
    let [page, resolve] = ["page", "resolve"].map(|event| json!([event, format!("petrel-incident-{cause}")]));
    eventually("the page", is_idle).await;
    report_about(&app, "ledger", "resolved", began).await;
    eventually("the end of the cause", is_idle).await;
    assert_eq!(events(), std::slice::from_ref(&page));
    report_about(&app, "orders", "resolved", began).await;
    eventually("the end of the symptom", is_idle).await;
    assert_eq!(events(), [page, resolve]);
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_symptom_that_is_linked_late_shrinks_its_card_and_needs_nobody() {
    let config = "[[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
                  [[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n";
    let app = app(ledger("late_symptom").await, config, POLICY);
    for name in ["ledger", "orders"] {
        report_about(&app, name, "firing", app.now()).await;
    }
    tokio::spawn(outbox::work(app.clone(), Arc::new(ConsoleRooms(app.ledger.clone()))));
    eventually("two cards", async || shrunk_cards(&app).await == [false, false]).await;
    let bob = app.gate.who(&actor("bob")).await.unwrap().unwrap();
    assert_eq!(app.needs(&bob, app.now()).await.unwrap().incidents.len(), 2);

    let open = app.ledger.incidents().list(true, 10).await.unwrap();
    let (symptom, cause) = (open[0].0.id, open[1].0.id);
    let link = |_: &Incident, handling: &Handling, _: &[(Incident, Handling)]| Diagnosis {
        parent: Some(cause),
        parents: [cause].into(),
        ..handling.diagnosis.clone().unwrap()
    };
    app.ledger.incidents().store_diagnosis(symptom, None, link).await.unwrap();
    eventually("one short card", async || shrunk_cards(&app).await == [false, true]).await;
    let needs = app.needs(&bob, app.now()).await.unwrap();
    assert_eq!(Vec::from_iter(needs.incidents.iter().map(|incident| incident.id)), [cause]);
    app.stop.cancel();
}

/// Returns for each card of the room whether it is only a line, the whole cards first.
async fn shrunk_cards(app: &App) -> Vec<bool> {
    let messages =
        app.ledger.chat().room(&RoomId("console:alerts".into()), &actor("bob"), None, 9).await.unwrap();
    let cards = messages.into_iter().filter_map(|one| serde_json::from_value::<Card>(one.card?).ok());
    let mut shrunk = Vec::from_iter(cards.filter(|card| card.subject.is_some()).map(|card| card.finished));
    shrunk.sort();
    shrunk
}
