//! Lets a language model investigate incidents with the rights of the person who asked for it. All
//! replicas share this work.

mod card;
mod client;
mod conversation;

use crate::App;
use crate::access::{is_direct_channel, only_for_you};
use crate::cards::draw;
use crate::settings::LanguageModel;
use crate::shown::answer_for_asker;
use client::ModelClient;
use conversation::{Conclusion, investigate};
use ledger::{Investigation, LedgerError, ModelUsage, Queue, Ticker, Wake};
use serde_json::json;
use std::{pin::pin, time::Duration};
use tokio::{task::JoinSet, time::sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay that batches database notifications into a single query.
const GATHER: Duration = Duration::from_millis(50);
/// Maximum number of concurrent investigations per process.
const AT_ONCE: usize = 4;
/// Another replica takes over an investigation if its worker does not renew the claim within this
/// time.
const LEASE: Duration = Duration::from_secs(30);
const HEARTBEAT: Duration = Duration::from_secs(10);

/// Checks for `petrel check` whether the model's server accepts the token.
pub async fn check(model: &LanguageModel) -> Result<(), String> {
    ModelClient::new(model).await?.check().await
}

pub async fn work(app: App) {
    if app.config.investigate.is_none() {
        return;
    }
    let wakes = app.ledger.subscribe();
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop)
        .only_when_due(&app.ledger, Queue::Investigations)
        .woken_by(wakes, |wake| *wake == Wake::Incident, GATHER);
    let mut tasks = JoinSet::new();
    while ticker.next().await {
        while tasks.try_join_next().is_some() {}
        while tasks.len() < AT_ONCE {
            match app.ledger.incidents().claim_investigation(LEASE).await {
                Ok(Some((asked, used))) => drop(tasks.spawn(run(app.clone(), asked, used))),
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(%error, "cannot claim an investigation; trying again");
                    break;
                }
            }
        }
    }
    while tasks.join_next().await.is_some() {}
}

/// Runs an investigation. If Petrel stops before it ends, releases it for another replica.
async fn run(app: App, asked: Investigation, used: ModelUsage) {
    let Some(model) = &app.config.investigate else { return };
    let (ledger, key) = (&app.ledger, &asked.key);
    let hold = move |lease: Duration| async move {
        if let Err(error) = ledger.incidents().renew_investigation(key, ModelUsage::default(), lease).await {
            tracing::debug!(%error, "cannot renew the claim on an investigation");
        }
    };
    let work = with_heartbeat(answer(&app, model, &asked, used), HEARTBEAT, move || hold(LEASE));
    // Drop the work before releasing the claim, because its transaction may lock the row.
    let done = tokio::select! {
        done = work => Some(done),
        () = app.stop.cancelled() => None,
    };
    match done {
        Some(Ok(())) => {}
        Some(Err(error)) => {
            tracing::warn!(%error, incident = %asked.incident, "an investigation was interrupted; trying again");
        }
        None => hold(Duration::ZERO).await,
    }
}

/// Runs `work`, and calls `beat` regularly. The work continues during a heartbeat, because the
/// heartbeat may wait for a row lock that the work holds.
async fn with_heartbeat<T, F: Future<Output = ()>>(
    work: impl Future<Output = T>,
    interval: Duration,
    beat: impl Fn() -> F,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            () = sleep(interval) => {}
        }
        tokio::select! {
            done = &mut work => return done,
            () = beat() => {}
        }
    }
}

/// Investigates an incident and posts the answer in the room of the question.
async fn answer(
    app: &App,
    model: &LanguageModel,
    asked: &Investigation,
    used: ModelUsage,
) -> Result<(), LedgerError> {
    let found = investigate(app, model, asked, used, LEASE).await?;
    let card = card::card(app, model, asked.incident, &found);
    let (now, proposal) = (app.now(), found.proposal.as_ref().map(|request| request.id));
    if let (Some(request), Some(room)) = (proposal, &asked.room) {
        if is_direct_channel(room) {
            // Name the recipient, so that the card shows what that person may read.
            app.ledger.chat().send_request_to_person(request, &asked.actor).await?;
        } else {
            app.ledger.chat().show_request_in_room(request, room).await?;
        }
    }
    let private = match &asked.room {
        Some(room) => Box::pin(answer_for_asker(app, &asked.actor, room, &card, now)).await?,
        None => Some(only_for_you(card.clone())),
    };
    let only_for = private.is_some().then_some(&asked.actor);
    let said = private.unwrap_or_else(|| card.clone());
    let read: Vec<&str> = found.results.iter().map(|result| result.line.as_str()).collect();
    let about = json!({
        "incident": asked.incident, "model": model.model, "used": found.used, "read": read, "request": proposal,
        "answered": matches!(found.conclusion, Conclusion::Cause(_)),
    });
    app.ledger
        .incidents()
        .end_investigation(asked, &draw::json(&card), &draw::json(&said), only_for, &about, now)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{sync::Notify, time::timeout};

    #[tokio::test]
    async fn the_work_ends_while_a_heartbeat_is_blocked() {
        let begun = Notify::new();
        let blocked = || async {
            begun.notify_one();
            std::future::pending::<()>().await;
        };
        let work = with_heartbeat(begun.notified(), Duration::ZERO, blocked);
        timeout(Duration::from_secs(10), work).await.expect("the end of the work");
    }
}
