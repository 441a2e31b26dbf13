//! Begins and ends the hold, in which Petrel makes no change, because its database is older than
//! what it has already done. The evidence is outside the database:
//!
//! - While Petrel runs, each replica remembers the end of the audit log ([`super::audit_loss`]).
//! - At a start, a signed checkpoint can name entries that the log lacks.
//! - At a start after an outage, an object's annotation can name a change that the database lacks.

use super::audit_loss::report_if_lost;
use super::store::CheckpointStore;
use crate::App;
use crate::cards::{Card, Tone, draw};
use crate::chat::outbox::NEWS;
use crate::settings::Config;
use crate::shown::Shown;
use cluster::Cluster;
use cluster::objects::{STEP_ANNOTATION, annotation, name, namespace, request_of_key};
use futures::{StreamExt, stream};
use jiff::Timestamp;
use ledger::{DecisionOutcome, Head, Hold, Ledger, LedgerError, LossEvidence, RequestFilter};
use model::{Actor, Kinds, Request, RequestId, RequestState, Target, kinds};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The states of requests that have not started.
pub const WAITING: [RequestState; 2] = [RequestState::Awaiting, RequestState::Approved];

/// How long a start waits for each kind of evidence. A dead cluster must not prevent it.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The kinds that most changes write.
const ANNOTATED: Kinds = kinds![Deployment, StatefulSet, DaemonSet, HorizontalPodAutoscaler, Node];
const LISTS_AT_ONCE: usize = 8;
const MAX_OBJECTS: u32 = 10_000;
const MAX_REQUESTS: u32 = 1_000;

/// Looks for evidence, and begins the hold if there is some. Call this before any worker starts.
pub async fn check_at_start(app: &App) -> Result<(), LedgerError> {
    let evidence = match app.ledger.replicas().hold().await? {
        Some(held) => return announce(app, &held).await,
        None => match lost_checkpoint(app).await? {
            None => forgotten_change(app).await?,
            found => found,
        },
    };
    match evidence {
        Some(evidence) => begin(app, &evidence).await,
        None => Ok(()),
    }
}

async fn lost_checkpoint(app: &App) -> Result<Option<LossEvidence>, LedgerError> {
    let Some(audit) = &app.config.audit else { return Ok(None) };
    let opened = timeout(EVIDENCE_TIMEOUT, CheckpointStore::open(&audit.place)).await;
    let store = match opened.unwrap_or_else(|late| Err(late.into())) {
        Ok(store) => store,
        Err(error) => {
            tracing::warn!(error = format!("{error:#}"), "cannot compare the audit log with its checkpoints");
            return Ok(None);
        }
    };
    let newest = [store.last_signed(), store.by_position().next()];
    for (_, checkpoint) in newest.into_iter().flatten() {
        let (seq, hash) = (checkpoint.seq, checkpoint.hash);
        if report_if_lost(&app.ledger, &app.metrics, &Head { seq, hash }).await? {
            return Ok(Some(LossEvidence::Log { seq }));
        }
    }
    Ok(None)
}

/// A restored database looks like an outage that began at the backup.
async fn forgotten_change(app: &App) -> Result<Option<LossEvidence>, LedgerError> {
    let Some(down_since) = app.ledger.replicas().down_since().await? else { return Ok(None) };
    let mut lists = Vec::new();
    for (api_version, kind) in ANNOTATED.iter().map(|kind| (kind.api_version(), kind.name())) {
        lists.extend(app.clusters.all().iter().map(|cluster| authors(cluster.clone(), api_version, kind)));
    }
    let lists = stream::iter(lists).buffer_unordered(LISTS_AT_ONCE).take_until(sleep(EVIDENCE_TIMEOUT));
    let mut objects: HashMap<RequestId, Target> = lists.concat().await.into_iter().collect();
    let ids: Vec<RequestId> = objects.keys().copied().collect();
    let forgotten = app.ledger.replicas().forgotten_author(&ids, down_since, app.now()).await?;
    Ok(forgotten
        .and_then(|request| Some(LossEvidence::Object { object: objects.remove(&request)?, request })))
}

/// Returns the objects of a kind that Petrel has changed, each with the request of its last change.
async fn authors(
    cluster: Cluster,
    api_version: &'static str,
    kind: &'static str,
) -> Vec<(RequestId, Target)> {
    let objects = cluster.list_metadata(api_version, kind, None, "", MAX_OBJECTS).await.unwrap_or_default();
    let with_author = objects.iter().filter_map(|object| {
        let author = request_of_key(annotation(object, STEP_ANNOTATION)?)?;
        Some((author, Target::new(cluster.name(), namespace(object), kind, name(object)?)))
    });
    with_author.collect()
}

/// Begins the hold, and tells people.
pub(super) async fn begin(app: &App, evidence: &LossEvidence) -> Result<(), LedgerError> {
    app.ledger.replicas().begin_hold(evidence, app.now()).await?;
    match app.ledger.replicas().hold().await? {
        Some(held) => announce(app, &held).await,
        None => Ok(()),
    }
}

/// Posts to every room once, because nobody's request runs. Leaves out the object (G13).
async fn announce(app: &App, held: &Hold) -> Result<(), LedgerError> {
    tracing::error!("{} Run `petrel resume`", describe(held));
    let text = "Its database is older than what it has already done, as after a restore or a failover. \
                No request runs, and no temporary change ends, until an operator has run petrel resume.";
    let card = Card { text: Some(Shown::own(text)), ..Card::titled(Tone::Urgent, "Petrel is on hold") };
    tell_rooms(&app.ledger, &app.config, &format!("hold:{}", held.since), &card).await
}

async fn tell_rooms(ledger: &Ledger, config: &Config, key: &str, card: &Card) -> Result<(), LedgerError> {
    for room in &config.rooms {
        ledger.chat().post(&format!("{NEWS}{key}:{}", room.id), &room.id, None, &draw::json(card)).await?;
    }
    Ok(())
}

/// Says since when and why Petrel is on hold.
pub fn describe(Hold { since, evidence }: &Hold) -> String {
    let why = match evidence {
        Some(LossEvidence::Log { seq }) => format!("the audit log has lost its entry at position {seq}"),
        Some(LossEvidence::Object { object, request }) => {
            format!(
                "request {} has changed {object}, but the database has no record of that",
                request.short()
            )
        }
        None => "the database may have lost changes".into(),
    };
    format!("Petrel has been on hold since {}, because {why}.", model::format_time(*since))
}

pub async fn requests(ledger: &Ledger, states: &[RequestState]) -> Result<Vec<Request>, LedgerError> {
    let filter = RequestFilter { states: states.into(), limit: MAX_REQUESTS, ..RequestFilter::default() };
    ledger.requests().list(&filter).await
}

/// Cancels the requests that have not started, and returns them. The database may have lost their
/// denial (G2) or their run (G5). A rule may have made them in a silence that is lost.
pub async fn cancel_waiting(
    ledger: &Ledger,
    by: &Actor,
    now: Timestamp,
) -> Result<Vec<Request>, LedgerError> {
    let (why, mut cancelled) =
        (Some("the database had lost changes; request it again if it is still needed"), Vec::new());
    loop {
        let before = cancelled.len();
        for waiting in requests(ledger, &WAITING).await? {
            if let DecisionOutcome::Accepted(request) =
                ledger.requests().cancel(waiting.id, by, None, why, now).await?
            {
                cancelled.push(request);
            }
        }
        if cancelled.len() == before {
            return Ok(cancelled);
        }
    }
}

/// Ends the hold. Sets the checkpoints of lost entries aside, or the next start would begin it again.
pub async fn end(ledger: &Ledger, config: &Config, by: &Actor, now: Timestamp) -> anyhow::Result<()> {
    if let Some(audit) = &config.audit {
        let store = CheckpointStore::open(&audit.place).await?;
        for (name, checkpoint) in store.by_position() {
            if !ledger.audit().contains(&checkpoint).await? {
                store.set_aside(name).await?;
            }
        }
    }
    ledger.replicas().end_hold(by, now).await?;
    let card = Card::titled(Tone::Good, "Petrel makes changes again");
    Ok(tell_rooms(ledger, config, &format!("resumed:{now}"), &card).await?)
}
