//! Reports about drills. Petrel creates a report from the drill's request and the incident that it
//! caused, and stores the report when both have ended.

mod report;

pub use report::{DrillOutcome, DrillReport, Seconds};

use super::requests::notice::tell_rooms;
use crate::App;
use crate::access::Guard;
use crate::cards::{Card, Tone, draw};
use crate::shown::Shown;
use actions::policy::{Access, Principal};
use jiff::{SignedDuration, Timestamp};
use ledger::{DrillRow, LedgerError, Queue, RequestFilter, RequestView, Ticker};
use model::incident::Incident;
use model::{Request, RequestId, action_name};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of new drills in a round.
const BATCH: u32 = 20;
/// Maximum number of the cluster's incidents that Petrel searches for the drill's incident.
const INCIDENTS: u32 = 500;
/// How long before the recorded start of the fault the drill's incident may have opened.
const BEFORE: SignedDuration = SignedDuration::from_secs(5);

pub async fn work(app: App) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).only_when_due(&app.ledger, Queue::Drills);
    let mut waiting = 0;
    while ticker.next().await {
        // Read past the drills that still wait. A forged run can make a drill wait forever (G10).
        match store_batch(&app, BATCH + waiting, app.now()).await {
            Ok(count) => waiting = count,
            Err(error) => tracing::warn!(%error, "cannot store reports of drills; trying again"),
        }
    }
}

/// Stores the reports of the oldest `limit` drills. Returns how many of them must still wait.
async fn store_batch(app: &App, limit: u32, now: Timestamp) -> Result<u32, LedgerError> {
    let mut waiting = 0;
    for id in app.ledger.requests().drills_to_report(limit).await? {
        if !store(app, id, now).await? {
            waiting += 1;
        }
    }
    Ok(waiting)
}

/// Stores the report of a drill. Returns `false` if the report is not final yet.
async fn store(app: &App, id: RequestId, now: Timestamp) -> Result<bool, LedgerError> {
    let Some(view) = app.ledger.requests().view(id).await? else { return Ok(false) };
    let Some(report) = make(app, &view, now).await? else {
        // Mark a drill that has ended without a fault, so that Petrel does not read it again.
        let Some(row) = report::row_without_report(&view) else { return Ok(false) };
        app.ledger.requests().store_drill(&row).await?;
        return Ok(true);
    };
    let Some(ended_at) = report.ended.filter(|_| report.outcome != DrillOutcome::UnderWay) else {
        return Ok(false);
    };
    let card = draw::json(&card(app, &view.request, &report));
    tell_rooms(app, id.0, &format!("{id}:drill"), &card).await?;
    let doc = serde_json::to_value(&report).unwrap_or_default();
    app.ledger
        .requests()
        .store_drill(&DrillRow { request: id, key: report::key(&view), doc, ended_at })
        .await?;
    Ok(true)
}

/// Returns the stored report of a drill, or creates it from the current state. Returns `None` if
/// the request is no drill, or if Petrel has not created its fault yet. Ignores a stored report
/// that is unreadable (G10).
async fn of(app: &App, id: RequestId, now: Timestamp) -> Result<Option<DrillReport>, LedgerError> {
    let stored = app.ledger.requests().drill(id).await?.filter(|row| !row.has_no_report());
    if let Some(report) = stored.and_then(|row| serde_json::from_value::<DrillReport>(row.doc).ok()) {
        return Ok(Some(report));
    }
    match app.ledger.requests().view(id).await? {
        Some(view) if view.request.plan.action == action_name::DRILL => make(app, &view, now).await,
        _ => Ok(None),
    }
}

/// Returns the report of a drill if this person may read it.
pub async fn report_for(
    app: &App,
    who: &Principal,
    id: RequestId,
    now: Timestamp,
) -> Result<Option<DrillReport>, LedgerError> {
    match app.view_for(who, id, now).await? {
        Some(view) if may_read(app, who, &view.request, now) => of(app, id, now).await,
        _ => Ok(None),
    }
}

/// Whether a person may read a report.
fn may_read(app: &App, who: &Principal, drill: &Request, now: Timestamp) -> bool {
    app.may_query(who, &access(drill), now).is_ok()
}

/// Reading a drill's report needs the query `events`, because it names alerts and incidents.
fn access(drill: &Request) -> Access {
    let target = &drill.plan.target;
    Access::events(&target.cluster, Access::describe(target).scope)
}

/// The message about the end of a drill.
fn card(app: &App, drill: &Request, report: &DrillReport) -> Card {
    let target = &drill.plan.target;
    let tone = match report.outcome {
        DrillOutcome::Healed => Tone::Good,
        DrillOutcome::UnderWay | DrillOutcome::Mended | DrillOutcome::CalledOff => Tone::Neutral,
        DrillOutcome::GivenBack | DrillOutcome::Failed => Tone::Bad,
    };
    Card {
        text: Some(Shown::own(format!("{}.", draw::upper(&report.sentence())))),
        cluster: Some(draw::badge(&target.cluster, &app.labels(&target.cluster))),
        link: Some(format!("/drills/{}", drill.id)),
        guard: Guard::all([Guard::request(drill), access(drill).into()]),
        ..Card::titled(tone, format!("Drill {}: {} {}", report.fault, target.kind, target.name))
    }
}

/// Returns the newest drills that this person may read, with their reports. A drill has no report
/// until Petrel has created its fault.
pub async fn newest(
    app: &App,
    who: &Principal,
    limit: u32,
    now: Timestamp,
) -> Result<Vec<(Request, Option<DrillReport>)>, LedgerError> {
    let filter = RequestFilter { action: Some(action_name::DRILL.into()), limit, ..RequestFilter::default() };
    let mut all = Vec::new();
    for request in app.requests_for(who, filter, now).await?.rows {
        let report = if may_read(app, who, &request, now) { of(app, request.id, now).await? } else { None };
        all.push((request, report));
    }
    Ok(all)
}

async fn make(app: &App, view: &RequestView, now: Timestamp) -> Result<Option<DrillReport>, LedgerError> {
    let Some(began) = report::began(view) else {
        return Ok(None);
    };
    let cluster = &view.request.plan.target.cluster;
    let found = app.ledger.incidents().incidents_between(cluster, began - BEFORE, now, INCIDENTS).await?;
    let incidents: Vec<Incident> = found.into_iter().map(|(incident, _)| incident).collect();
    let Some(mut report) = report::report(view, &incidents, now) else { return Ok(None) };
    let before = app.ledger.requests().drill_before(&report::key(view), began).await?;
    let before = before.and_then(|row| serde_json::from_value::<DrillReport>(row.doc).ok());
    report.healed_before = before
        .filter(|before| before.outcome == DrillOutcome::Healed)
        .and_then(|before| before.seconds.healed);
    Ok(Some(report))
}
