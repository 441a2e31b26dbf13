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
use actions::cluster::Cluster;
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
const RESTORE_GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(24 * 30);
const RECORD_EVERY: SignedDuration = SignedDuration::from_hours(1);
/// How long planning the change of a floor (`minReplicas`) may keep failing before Petrel tells the
/// room.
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
    /// A measurement has exceeded a limit of `[watch]`. Petrel requests no more floors of the
    /// schedule, except the original one.
    has_exceeded_limit: bool,
    /// The last requested floor.
    asked: Option<Due>,
    /// The floor for which planning fails, and the time of the first failure.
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
    app.ledger.alone("watch", &app.worker, app.stop.cancelled(), |_| check_regularly(&app)).await;
}

async fn check_regularly(app: &App) {
    let mut watching = Watching::default();
    let every = (app.config.watch.after / 10).clamp(Duration::from_secs(1), MAX_CHECK_INTERVAL);
    let mut ticker = Ticker::new(every, &app.stop);
    ticker.wait(every);
    while ticker.next().await {
        if let Err(error) = check_all(app, &mut watching, Timestamp::now()).await {
            tracing::warn!(%error, "could not monitor applied autoscaler proposals; trying again");
        }
    }
}

/// Checks every recently changed autoscaler once.
pub async fn check_all(app: &App, watching: &mut Watching, now: Timestamp) -> Result<(), LedgerError> {
    let changes = recent_changes(app, now).await?;
    let ids: HashSet<RequestId> = changes.iter().map(|request| request.id).collect();
    watching.0.retain(|id, _| ids.contains(id));
    for request in changes.iter().filter(|request| request.has_succeeded) {
        match check_proposal(app, watching, request, now).await {
            Ok(()) => {}
            Err(Unchecked::Plan(error)) => {
                tracing::info!(%error, request.id = %request.id, "cannot check an autoscaler now; trying again");
            }
            Err(Unchecked::Ledger(error)) => return Err(error),
        }
    }
    Ok(())
}

/// Returns recent changes of autoscalers. The list includes every change whose original floor
/// Petrel may still have to restore.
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
        filter.before =
            oldest.filter(|oldest| now.duration_since(*oldest) < LONGEST_FORECAST + RESTORE_GRACE_PERIOD);
        if filter.before.is_none() {
            return Ok(changes);
        }
    }
}

async fn check_proposal(
    app: &App,
    watching: &mut Watching,
    request: &Request,
    now: Timestamp,
) -> Result<(), Unchecked> {
    let Ok(cluster) = app.clusters.get(&request.plan.target.cluster) else { return Ok(()) };
    let horizon = SignedDuration::from_hours(request.plan.parameters["hours"].as_i64().unwrap_or(0));
    let age = now.duration_since(request.updated_at);
    if age >= horizon + RESTORE_GRACE_PERIOD && !watching.0.contains_key(&request.id) {
        return Ok(());
    }
    let is_past_horizon = age >= horizon;
    let state = match watching.0.entry(request.id) {
        Entry::Occupied(known) => known.into_mut(),
        // The forecast ended while no replica ran. Continue only if a schedule must restore the
        // original floor.
        Entry::Vacant(new) if is_past_horizon && !AppliedProposal::is_scheduled(request) => {
            new.insert(WatchState::Over)
        }
        Entry::Vacant(new) => new.insert(load_state(app, &cluster, request).await?),
    };
    let WatchState::Watched(watched) = state else { return Ok(()) };
    report_failed_floors(app, request, &mut watched.open).await?;
    let Some(hpa) = watched.watch.hpa(&cluster).await? else {
        record_autoscaler_change(app, request, watched, is_past_horizon, now).await?;
        *state = WatchState::Over;
        return Ok(());
    };
    let due = watched.watch.due(&hpa, now);
    // A schedule starts when it is planned, not when it is applied. Its last floor can therefore be
    // due a little before the monitoring ends.
    let has_ended = is_past_horizon || due.is_some_and(|due| due.is_last);
    if !watched.is_reported {
        measure(app, &cluster, request, watched, now).await;
    }
    if !has_ended && roll_back_if_over_limit(app, request, watched, now).await? {
        return Ok(());
    }
    if has_ended && !watched.is_reported {
        report_end(app, request, watched, now).await?;
        // A schedule stays monitored until its original floor is restored.
        if !AppliedProposal::is_scheduled(request) {
            *state = WatchState::Over;
            return Ok(());
        }
    } else if !has_ended && now.duration_since(watched.recorded) >= RECORD_EVERY {
        watched.recorded = now;
        record(app, request, "watch.seen", measured(watched.seen, None), now).await?;
    }
    let due = due.filter(|due| watched.asked != Some(*due) && (due.is_last || !watched.has_exceeded_limit));
    if let Some(due) = due
        && request_floor(app, request, due, watched, now).await? == Requested::Done
    {
        watched.asked = Some(due);
    }
    Ok(())
}

/// Returns the state of a proposal that this process has not checked before.
async fn load_state(app: &App, cluster: &Cluster, request: &Request) -> Result<WatchState, Unchecked> {
    let Some(watch) = AppliedProposal::begin(cluster, request).await? else { return Ok(WatchState::Over) };
    let kind = Some(OUTSIDE.to_string());
    let filter = EntryFilter { request: Some(request.id), kind, limit: 1, ..EntryFilter::default() };
    let has_exceeded_limit = !app.ledger.entries(&filter).await?.is_empty();
    Ok(WatchState::Watched(Box::new(WatchedProposal {
        watch,
        recorded: request.updated_at,
        has_exceeded_limit,
        asked: None,
        unplanned: None,
        open: Vec::new(),
        seen: None,
        is_reported: false,
    })))
}

/// Records that monitoring ends because the autoscaler no longer matches the proposal.
async fn record_autoscaler_change(
    app: &App,
    request: &Request,
    watched: &WatchedProposal,
    is_past_horizon: bool,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let is_restored = watched.asked.is_some_and(|asked| asked.is_last);
    // After a restart, do not record the end of every old schedule again.
    if is_past_horizon && !is_restored {
        return Ok(());
    }
    let why =
        if is_restored { "the original minimum is restored" } else { "somebody changed the autoscaler" };
    record(app, request, "watch.ended", json!({ "why": why }), now).await
}

/// Updates `watched.seen`. Only logs a failure, because Petrel must still request the approved
/// floors.
async fn measure(
    app: &App,
    cluster: &Cluster,
    request: &Request,
    watched: &mut WatchedProposal,
    now: Timestamp,
) {
    match watched.watch.measure(cluster, &app.config.watch, now).await {
        Ok(seen) => watched.seen = seen,
        Err(error) => {
            tracing::warn!(%error, request.id = %request.id, "cannot compare the load with its forecast");
        }
    }
}

/// Requests a rollback, once, if a measurement exceeds a limit. Returns true if this call tried to
/// request it.
async fn roll_back_if_over_limit(
    app: &App,
    request: &Request,
    watched: &mut WatchedProposal,
    now: Timestamp,
) -> Result<bool, LedgerError> {
    if watched.has_exceeded_limit {
        return Ok(false);
    }
    let seen = watched.seen;
    let Some(why) = seen.and_then(|seen| seen.outside(&app.config.watch)) else { return Ok(false) };
    let why = why.to_string();
    if request_rollback(app, request, &why, now).await? == Requested::Done {
        watched.has_exceeded_limit = true;
        report(app, request, seen, true).await?;
        record(app, request, OUTSIDE, measured(seen, Some(&why)), now).await?;
    }
    Ok(true)
}

/// Records the last measurements of a forecast. Also posts them, unless a rollback has done so.
async fn report_end(
    app: &App,
    request: &Request,
    watched: &mut WatchedProposal,
    now: Timestamp,
) -> Result<(), LedgerError> {
    if !watched.has_exceeded_limit {
        report(app, request, watched.seen, false).await?;
    }
    let kind = if AppliedProposal::is_scheduled(request) { "watch.seen" } else { "watch.ended" };
    record(app, request, kind, measured(watched.seen, None), now).await?;
    watched.is_reported = true;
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
    // A Kubernetes name can be too long for an identity, which has at most 200 bytes.
    of(&request.plan.target.name).or_else(|_| of("workload")).unwrap_or_else(|_| request.ask.actor.clone())
}

/// Returns the room where a person made the request, or the room of the schedule that made it.
fn place<'a>(app: &'a App, request: &'a Request) -> Option<&'a Place> {
    let scheduled = || app.config.schedules.iter().find(|scheduled| scheduled.actor == request.ask.actor);
    request.ask.place.as_ref().or_else(|| scheduled().map(|scheduled| &scheduled.place))
}

enum SubmitOutcome {
    Request(Box<Request>),
    Refused(Refusal),
    /// There is no plan now, for this reason. The caller must retry.
    NoPlan(String),
    /// There is nothing to change now. The caller must retry.
    Nothing,
}

/// The result of requesting a floor or a rollback.
#[derive(PartialEq, Eq)]
enum Requested {
    /// The request exists, or Petrel has reported its refusal.
    Done,
    /// The next check must try again.
    Retry,
}

/// Makes a request in the name of the forecast, once for each key.
async fn ask(
    app: &App,
    request: &Request,
    command: &str,
    key: &str,
    why: &str,
    now: Timestamp,
) -> Result<SubmitOutcome, LedgerError> {
    let line = line(request, command);
    let clusters = app.clusters.names();
    let parsed = match parse(&line, &ParseContext { clusters: &clusters, ..ParseContext::default() }) {
        Ok(ParsedCommand::Ask(parsed)) => parsed,
        // Unreachable, because Petrel has parsed the same target for the proposal.
        Ok(_) | Err(_) => return Ok(SubmitOutcome::Nothing),
    };
    let mut ask = ask_from_machine(&actor(request), key.to_string(), parsed);
    ask.why = Some(why.to_string());
    Ok(match app.gate.submit(ask, &Related::Nothing, now).await? {
        Submitted::Request { request, .. } => SubmitOutcome::Request(request),
        Submitted::Refused(refusal) => {
            tracing::warn!(%refusal, line, "policy does not let the forecast make a request; see docs/FORECAST.md");
            SubmitOutcome::Refused(refusal)
        }
        Submitted::NoPlan(why) => {
            tracing::warn!(why, line, "the request of a forecast has no plan; trying again");
            SubmitOutcome::NoPlan(why)
        }
        Submitted::Nothing(why) => {
            tracing::info!(why, line, "a forecast did not lead to a request");
            SubmitOutcome::Nothing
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
async fn request_floor(
    app: &App,
    request: &Request,
    due: Due,
    watched: &mut WatchedProposal,
    now: Timestamp,
) -> Result<Requested, LedgerError> {
    let key = format!("floor/{}/{}", request.id, due.index);
    let why = format!("step {} of the schedule of {}", due.index + 1, request.id.short());
    let earlier = watched.unplanned.take().filter(|(floor, _)| *floor == due);
    match ask(app, request, "floor", &key, &why, now).await? {
        SubmitOutcome::Request(asked) if asked.state == RequestState::Awaiting => {
            if let Some(place) = place(app, request) {
                app.ledger.show(asked.id, place).await?;
            }
        }
        // Show no card for a request that runs without approval. The audit log contains it.
        SubmitOutcome::Request(asked) => watched.open.push((due, asked.id)),
        SubmitOutcome::Refused(refusal) => {
            report_failed_floor(app, request, due, &refusal.to_string()).await?;
        }
        SubmitOutcome::NoPlan(why) => {
            let since = earlier.map_or(now, |(_, since)| since);
            watched.unplanned = Some((due, since));
            if now.duration_since(since) >= REPORT_NO_PLAN_AFTER {
                let why = format!("Petrel cannot plan the change: {}.", why.trim_end_matches('.'));
                report_failed_floor(app, request, due, &why).await?;
            }
            return Ok(Requested::Retry);
        }
        SubmitOutcome::Nothing => return Ok(Requested::Retry),
    }
    Ok(Requested::Done)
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
        // The text `why` can show the state of the target. Approvers therefore need the same read
        // permission as everybody else.
        guard: Guard::all([Guard::request(request), guard::no_plan("floor", &request.plan.target).into()]),
        text: Some(format!("{why} Type `{}` to try again.", line(request, "floor"))),
        ..Card::titled(Tone::Urgent, format!("{}: could not {what}", request.plan.summary))
    };
    let key = format!("floor/{}/{}/failed", request.id, due.index);
    app.ledger.post(&key, place, None, &draw::json(&card)).await.map(drop)
}

/// Requests a rollback of the autoscaler.
async fn request_rollback(
    app: &App,
    request: &Request,
    why: &str,
    now: Timestamp,
) -> Result<Requested, LedgerError> {
    let key = format!("watch/{}", request.id);
    let place = place(app, request);
    match ask(app, request, "hpa rollback", &key, why, now).await? {
        SubmitOutcome::Request(asked) => {
            if let Some(place) = place {
                app.ledger.show(asked.id, place).await?;
            }
        }
        // The policy file does not allow the forecast to make requests, so a person must type the
        // command.
        SubmitOutcome::Refused(refusal) => {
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
        SubmitOutcome::NoPlan(_) | SubmitOutcome::Nothing => return Ok(Requested::Retry),
    }
    Ok(Requested::Done)
}
