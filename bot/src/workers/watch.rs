//! Monitors autoscalers that an approved proposal has changed, until the end of its forecast.
//!
//! Requests each floor (`minReplicas`) of the approved schedule at its time. The last one restores
//! the original floor. If a measurement exceeds a limit of `[watch]`, requests a rollback of the
//! autoscaler instead. The policy decides whether these requests need approval. Petrel records the
//! measurements every hour, and shows them on a card at the end.

use crate::access::guard::{self, Guard};
use crate::app::App;
use crate::cards::{Card, Table, Tone, draw};
use crate::commands::grammar::{ParseContext, ParsedCommand, parse};
use crate::commands::line::ask_from_machine;
use actions::catalogue::{AppliedProposal, Due, PlanError};
use actions::gate::Submitted;
use forecast::capacity::watch::WatchRecord;
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Actor, EntryFilter, LedgerError, Place, Refusal, Related, Request, RequestFilter, RequestId,
    RequestState, Ticker,
};
use serde_json::{Value, json};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// Maximum interval between checks. A short `[watch] after` makes checks more frequent.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Number of requests that Petrel reads at once.
const PAGE: u32 = 200;
/// The maximum of `hpa propose --hours`.
const LONGEST_FORECAST: SignedDuration = SignedDuration::from_hours(168);
/// How long after the end of a schedule Petrel still restores the original floor (`minReplicas`),
/// if no replica was running at the end.
const MADE_UP: SignedDuration = SignedDuration::from_hours(24 * 30);
const RECORD_EVERY: SignedDuration = SignedDuration::from_hours(1);
/// How long a floor may have no plan before Petrel tells the room.
const REPORT_NO_PLAN_AFTER: SignedDuration = SignedDuration::from_mins(3);
/// The kind of the audit log entry for a forecast that was wrong.
const OUTSIDE: &str = "watch.outside";

/// The monitored changes and their measurements. After a restart, Petrel computes them again.
#[derive(Default)]
pub struct Watching(HashMap<RequestId, WatchState>);

enum WatchState {
    Watched(Box<WatchedProposal>),
    /// The change needs no further check.
    Over,
}

struct WatchedProposal {
    watch: AppliedProposal,
    recorded: Timestamp,
    /// The forecast was wrong. Petrel requests no more floors of the schedule, except the original
    /// one.
    is_outside: bool,
    /// The last requested floor.
    asked: Option<Due>,
    /// The floor that has no plan, and since when.
    unplanned: Option<(Due, Timestamp)>,
    /// Requests for floors that have no card and have not ended yet.
    open: Vec<(Due, RequestId)>,
    /// The last measurements.
    seen: Option<WatchRecord>,
    /// The forecast has ended, and Petrel has posted the result.
    is_reported: bool,
}

/// Why Petrel could not check an autoscaler.
enum Unchecked {
    Plan(PlanError),
    Ledger(LedgerError),
}

impl From<PlanError> for Unchecked {
    fn from(error: PlanError) -> Unchecked {
        Unchecked::Plan(error)
    }
}

impl From<LedgerError> for Unchecked {
    fn from(error: LedgerError) -> Unchecked {
        Unchecked::Ledger(error)
    }
}

pub async fn work(app: App) {
    app.ledger.alone("watch", &app.worker, app.stop.cancelled(), |_| look_regularly(&app)).await;
}

async fn look_regularly(app: &App) {
    let mut watching = Watching::default();
    let every = (app.config.watch.after / 10).clamp(Duration::from_secs(1), MAX_CHECK_INTERVAL);
    let mut ticker = Ticker::new(every, &app.stop);
    ticker.wait(every);
    while ticker.next().await {
        if let Err(error) = look(app, &mut watching, Timestamp::now()).await {
            tracing::warn!(%error, "could not monitor applied autoscaler proposals; trying again");
        }
    }
}

/// Checks every recently changed autoscaler once.
pub async fn look(app: &App, watching: &mut Watching, now: Timestamp) -> Result<(), LedgerError> {
    let changes = recent_changes(app, now).await?;
    let ids: HashSet<RequestId> = changes.iter().map(|request| request.id).collect();
    watching.0.retain(|id, _| ids.contains(id));
    for request in changes.iter().filter(|request| request.has_succeeded) {
        match look_at(app, watching, request, now).await {
            Ok(()) => {}
            Err(Unchecked::Plan(error)) => {
                tracing::info!(%error, request.id = %request.id, "cannot check an autoscaler now; trying again");
            }
            Err(Unchecked::Ledger(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Returns at least all changes of autoscalers whose original floor Petrel may have to restore.
async fn recent_changes(app: &App, now: Timestamp) -> Result<Vec<Request>, LedgerError> {
    let mut filter = RequestFilter {
        states: vec![RequestState::Succeeded],
        action: Some("hpa".into()),
        limit: PAGE,
        ..RequestFilter::default()
    };
    let mut changes = Vec::new();
    loop {
        let page = app.ledger.requests(&filter).await?;
        let oldest = page.get(PAGE as usize - 1).map(|request| request.created_at);
        changes.extend(page);
        filter.before = oldest.filter(|oldest| now.duration_since(*oldest) < LONGEST_FORECAST + MADE_UP);
        if filter.before.is_none() {
            return Ok(changes);
        }
    }
}

async fn look_at(
    app: &App,
    watching: &mut Watching,
    request: &Request,
    now: Timestamp,
) -> Result<(), Unchecked> {
    let Ok(cluster) = app.clusters.get(&request.plan.target.cluster) else { return Ok(()) };
    let hours = request.plan.parameters["hours"].as_i64().unwrap_or(0);
    let lasted = now.duration_since(request.updated_at);
    let is_over = lasted >= SignedDuration::from_hours(hours);
    if lasted >= SignedDuration::from_hours(hours) + MADE_UP && !watching.0.contains_key(&request.id) {
        return Ok(());
    }
    let state = match watching.0.entry(request.id) {
        Entry::Occupied(known) => known.into_mut(),
        // The forecast ended while no replica ran. Continue only if a schedule must restore the
        // original floor.
        Entry::Vacant(new) if is_over && !AppliedProposal::is_scheduled(request) => {
            new.insert(WatchState::Over)
        }
        Entry::Vacant(new) => match AppliedProposal::begin(&cluster, request).await? {
            Some(watch) => {
                let (recorded, kind) = (request.updated_at, Some(OUTSIDE.to_string()));
                let filter =
                    EntryFilter { request: Some(request.id), kind, limit: 1, ..EntryFilter::default() };
                let is_outside = !app.ledger.entries(&filter).await?.is_empty();
                new.insert(WatchState::Watched(Box::new(WatchedProposal {
                    watch,
                    recorded,
                    is_outside,
                    asked: None,
                    unplanned: None,
                    open: Vec::new(),
                    seen: None,
                    is_reported: false,
                })))
            }
            None => new.insert(WatchState::Over),
        },
    };
    let WatchState::Watched(watched) = state else { return Ok(()) };
    report_failed_floors(app, request, &mut watched.open).await?;
    let Some(hpa) = watched.watch.hpa(&cluster).await? else {
        let is_restored = watched.asked.is_some_and(|asked| asked.is_last);
        let why =
            if is_restored { "the original minimum is restored" } else { "somebody changed the autoscaler" };
        // After a restart, do not record the end of every old schedule again.
        if is_restored || !is_over {
            record(app, request, "watch.ended", json!({ "why": why }), now).await?;
        }
        *state = WatchState::Over;
        return Ok(());
    };
    let due = watched.watch.due(&hpa, now);
    // A schedule counts from the time of planning, so it ends a little earlier.
    let is_over = is_over || due.is_some_and(|due| due.is_last);
    if !watched.is_reported {
        match watched.watch.measure(&cluster, &app.config.watch, now).await {
            Ok(seen) => watched.seen = seen,
            // The approved floors do not depend on measurements.
            Err(error) => {
                tracing::warn!(%error, request.id = %request.id, "cannot compare the load with its forecast");
            }
        }
    }
    let seen = watched.seen;
    if !is_over
        && !watched.is_outside
        && let Some(why) = seen.and_then(|seen| seen.outside(&app.config.watch))
    {
        let why = why.to_string();
        if put_back(app, request, &why, now).await? {
            watched.is_outside = true;
            report(app, request, seen, true).await?;
            record(app, request, OUTSIDE, measured(seen, Some(&why)), now).await?;
        }
        return Ok(());
    }
    if is_over && !watched.is_reported {
        if !watched.is_outside {
            report(app, request, seen, false).await?;
        }
        // A schedule stays monitored until its original floor is restored.
        if !AppliedProposal::is_scheduled(request) {
            record(app, request, "watch.ended", measured(seen, None), now).await?;
            *state = WatchState::Over;
            return Ok(());
        }
        record(app, request, "watch.seen", measured(seen, None), now).await?;
        watched.is_reported = true;
    } else if !is_over && now.duration_since(watched.recorded) >= RECORD_EVERY {
        watched.recorded = now;
        record(app, request, "watch.seen", measured(seen, None), now).await?;
    }
    let due = due.filter(|due| watched.asked != Some(*due) && (due.is_last || !watched.is_outside));
    if let Some(due) = due
        && step(app, request, due, watched, now).await?
    {
        watched.asked = Some(due);
    }
    Ok(())
}

/// Posts the measurements in the proposal's room.
async fn report(
    app: &App,
    request: &Request,
    seen: Option<WatchRecord>,
    rolls_back: bool,
) -> Result<(), LedgerError> {
    let Some(place) = place(app, request) else { return Ok(()) };
    let bounds = &app.config.watch;
    let seen = seen.filter(|seen| !seen.watched.is_zero());
    let percent = |share: f64| format!("{:.0} %", 100.0 * share);
    let short = seen.map(|seen| seen.short_minutes * 60.0 / seen.watched.as_secs_f64());
    let seconds = |time: Duration| draw::span(time.as_secs());
    let none = || "none".to_string();
    let rows = [
        [
            "Forecast error (MAPE)".into(),
            seen.and_then(|seen| seen.error).map_or_else(none, percent),
            percent(bounds.error),
        ],
        [
            format!("Time above {} CPU", percent(bounds.cpu)),
            short.map_or_else(none, percent),
            percent(bounds.short),
        ],
        [
            "Start of the slowest new pod".into(),
            seen.and_then(|seen| seen.slowest_start).map_or_else(none, seconds),
            seconds(bounds.start),
        ],
    ];
    let (tone, result) = match seen.and_then(|seen| seen.outside(bounds)) {
        Some(why) if rolls_back => (Tone::Bad, format!("{why}. Petrel requests a rollback")),
        Some(why) => (Tone::Bad, why.to_string()),
        None if seen.is_some_and(|seen| seen.watched >= bounds.after) => {
            (Tone::Good, "within all limits".to_string())
        }
        None => (Tone::Neutral, "too few measurements to check the forecast".to_string()),
    };
    let card = Card {
        guard: Guard::request(request),
        table: Table::new(&["", "Measured", "Limit"], rows.map(Vec::from), []),
        link: Some(format!("/requests/{}", request.id)),
        finished: !rolls_back,
        ..Card::titled(tone, format!("{}: {result}", request.plan.summary))
    };
    app.ledger.post(&format!("watch/{}/report", request.id), place, None, &draw::json(&card)).await?;
    Ok(())
}

fn measured(seen: Option<WatchRecord>, why: Option<&str>) -> Value {
    json!({
        "why": why,
        "watched_s": seen.map_or(0, |seen| seen.watched.as_secs()),
        "error": seen.and_then(|seen| seen.error),
        "short_minutes": seen.map(|seen| seen.short_minutes),
        "slowest_start_s": seen.and_then(|seen| seen.slowest_start).map(|slowest| slowest.as_secs()),
    })
}

async fn record(
    app: &App,
    request: &Request,
    kind: &str,
    body: Value,
    now: Timestamp,
) -> Result<(), LedgerError> {
    app.ledger.record(kind, actor(request).as_str(), Some(request.id), &body, now).await?;
    Ok(())
}

/// Returns the identity that requests these changes, such as `forecast:checkout`.
fn actor(request: &Request) -> Actor {
    let of = |name: &str| format!("forecast:{name}").parse::<Actor>();
    // Kubernetes names contain no spaces, so the fallbacks are never needed.
    of(&request.plan.target.name).or_else(|_| of("workload")).unwrap_or_else(|_| request.ask.actor.clone())
}

/// Returns the room where a person made the request, or the room of the schedule that made it.
fn place<'a>(app: &'a App, request: &'a Request) -> Option<&'a Place> {
    let scheduled = || app.config.schedules.iter().find(|scheduled| scheduled.actor == request.ask.actor);
    request.ask.place.as_ref().or_else(|| scheduled().map(|scheduled| &scheduled.place))
}

enum RollbackRequest {
    Request(Box<Request>),
    Refused(Refusal),
    /// There is no plan now, for this reason. The caller must retry.
    NoPlan(String),
    /// There is nothing to change now. The caller must retry.
    Nothing,
}

/// Makes a request in the name of the forecast, once for each key.
async fn ask(
    app: &App,
    request: &Request,
    command: &str,
    key: &str,
    why: &str,
    now: Timestamp,
) -> Result<RollbackRequest, LedgerError> {
    let line = line(request, command);
    let clusters = app.clusters.names();
    let parsed = match parse(&line, &ParseContext { clusters: &clusters, ..ParseContext::default() }) {
        Ok(ParsedCommand::Ask(parsed)) => parsed,
        // Unreachable, because Petrel has parsed the same target for the proposal.
        Ok(_) | Err(_) => return Ok(RollbackRequest::Nothing),
    };
    let mut ask = ask_from_machine(&actor(request), key.to_string(), parsed);
    ask.why = Some(why.to_string());
    Ok(match app.gate.submit(ask, &Related::Nothing, now).await? {
        Submitted::Request { request, .. } => RollbackRequest::Request(request),
        Submitted::Refused(refusal) => {
            tracing::warn!(%refusal, line, "policy does not let the forecast make a request; see docs/FORECAST.md");
            RollbackRequest::Refused(refusal)
        }
        Submitted::NoPlan(why) => {
            tracing::warn!(why, line, "the request of a forecast has no plan; trying again");
            RollbackRequest::NoPlan(why)
        }
        Submitted::Nothing(why) => {
            tracing::info!(why, line, "a forecast did not lead to a request");
            RollbackRequest::Nothing
        }
    })
}

fn line(request: &Request, command: &str) -> String {
    let target = &request.plan.target;
    format!(
        "{command} {}/{} -n {} -c {}",
        target.kind.to_lowercase(),
        target.name,
        target.namespace.as_deref().unwrap_or_default(),
        target.cluster
    )
}

/// Requests the floor that is due, and adds the request to `watched.open` unless it gets a card.
/// Returns `false` if the caller must try again.
async fn step(
    app: &App,
    request: &Request,
    due: Due,
    watched: &mut WatchedProposal,
    now: Timestamp,
) -> Result<bool, LedgerError> {
    let key = format!("floor/{}/{}", request.id, due.index);
    let why = format!("step {} of the schedule of {}", due.index + 1, request.id.short());
    let earlier = watched.unplanned.take().filter(|(floor, _)| *floor == due);
    match ask(app, request, "floor", &key, &why, now).await? {
        RollbackRequest::Request(asked) if asked.state == RequestState::Awaiting => {
            if let Some(place) = place(app, request) {
                app.ledger.show(asked.id, place).await?;
            }
        }
        // Show no card for a request that runs without approval. The audit log contains it.
        RollbackRequest::Request(asked) => watched.open.push((due, asked.id)),
        RollbackRequest::Refused(refusal) => {
            report_failed_floor(app, request, due, &refusal.to_string()).await?;
        }
        RollbackRequest::NoPlan(why) => {
            let since = earlier.map_or(now, |(_, since)| since);
            watched.unplanned = Some((due, since));
            if now.duration_since(since) >= REPORT_NO_PLAN_AFTER {
                let why = format!("Petrel cannot plan the change: {}.", why.trim_end_matches('.'));
                report_failed_floor(app, request, due, &why).await?;
            }
            return Ok(false);
        }
        RollbackRequest::Nothing => return Ok(false),
    }
    Ok(true)
}

/// Removes the requests that have ended from `open`, and reports those that did not succeed.
async fn report_failed_floors(
    app: &App,
    request: &Request,
    open: &mut Vec<(Due, RequestId)>,
) -> Result<(), LedgerError> {
    for (due, id) in open.clone() {
        let Some(asked) = app.ledger.view(id).await?.map(|view| view.request) else { continue };
        if !asked.state.is_final() {
            continue;
        }
        if asked.state != RequestState::Succeeded {
            let why = format!("Request {}: {}.", id.short(), asked.state.word());
            report_failed_floor(app, request, due, &why).await?;
        }
        open.retain(|(_, other)| *other != id);
    }
    Ok(())
}

/// Tells the proposal's room that a person must set a floor, once for each floor.
/// `why` is a whole sentence.
async fn report_failed_floor(app: &App, request: &Request, due: Due, why: &str) -> Result<(), LedgerError> {
    let Some(place) = place(app, request) else { return Ok(()) };
    let what = if due.is_last { "restore the original minimum" } else { "set the scheduled minimum" };
    let card = Card {
        // The reason can show the state of the target, so approvers get no exception.
        guard: Guard::all([Guard::request(request), guard::no_plan("floor", &request.plan.target).into()]),
        text: Some(format!("{why} Type `{}` to try again.", line(request, "floor"))),
        ..Card::titled(Tone::Urgent, format!("{}: could not {what}", request.plan.summary))
    };
    let key = format!("floor/{}/{}/failed", request.id, due.index);
    app.ledger.post(&key, place, None, &draw::json(&card)).await.map(drop)
}

/// Requests a rollback of the autoscaler. Returns `false` if the caller must try again.
async fn put_back(app: &App, request: &Request, why: &str, now: Timestamp) -> Result<bool, LedgerError> {
    let key = format!("watch/{}", request.id);
    let place = place(app, request);
    match ask(app, request, "hpa rollback", &key, why, now).await? {
        RollbackRequest::Request(asked) => {
            if let Some(place) = place {
                app.ledger.show(asked.id, place).await?;
            }
        }
        // The policy file does not allow the forecast to make requests, so a person must type the
        // command.
        RollbackRequest::Refused(refusal) => {
            let line = line(request, "hpa rollback");
            let card = Card {
                guard: Guard::request(request),
                text: Some(format!(
                    "Petrel may not roll back this change: {refusal} Type `{line}` to roll it back."
                )),
                ..Card::titled(Tone::Urgent, format!("{}: {why}", request.plan.summary))
            };
            if let Some(place) = place {
                app.ledger.post(&key, place, None, &draw::json(&card)).await?;
            }
        }
        RollbackRequest::NoPlan(_) | RollbackRequest::Nothing => return Ok(false),
    }
    Ok(true)
}
