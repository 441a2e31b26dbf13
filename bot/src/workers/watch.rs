//! Monitors autoscalers that an approved proposal has changed, until the end of its forecast.
//!
//! Requests each floor (`minReplicas`) of the approved schedule at its time. The last one restores
//! the original floor. If a measurement exceeds a limit of `[watch]`, requests a rollback of the
//! autoscaler instead. The policy decides whether these requests need approval. Petrel records the
//! measurements every hour, and shows them on a card at the end.

use crate::access::guard::Guard;
use crate::app::App;
use crate::cards::{Card, Table, Tone, draw};
use crate::commands::grammar::{ParseContext, ParsedCommand, parse};
use crate::commands::line::ask_from_machine;
use actions::catalogue::{AppliedProposal, Due, PlanError, WatchResult};
use actions::gate::Submitted;
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Actor, LedgerError, Place, Refusal, Related, Request, RequestFilter, RequestId, RequestState, Ticker,
};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

/// Maximum interval between checks. A short `[watch] after` makes checks more frequent.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of changes that Petrel monitors, newest first.
const MAX_MONITORED_CHANGES: u32 = 200;
/// How long after the end of a schedule Petrel still restores the original floor (`minReplicas`),
/// if no replica was running at the end.
const MADE_UP: SignedDuration = SignedDuration::from_hours(24 * 30);
const RECORD_EVERY: SignedDuration = SignedDuration::from_hours(1);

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
    let filter = RequestFilter {
        states: vec![RequestState::Succeeded],
        action: Some("hpa".into()),
        limit: MAX_MONITORED_CHANGES,
        ..RequestFilter::default()
    };
    let changes = app.ledger.requests(&filter).await?;
    watching.0.retain(|id, _| changes.iter().any(|request| request.id == *id));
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
        Entry::Vacant(new) => match AppliedProposal::begin(&cluster, request).await? {
            // The forecast ended while no replica ran. Continue only if a schedule must restore the
            // original floor.
            Some(watch) if is_over && !watch.is_scheduled() => new.insert(WatchState::Over),
            Some(watch) => {
                let recorded = request.updated_at;
                new.insert(WatchState::Watched(Box::new(WatchedProposal {
                    watch,
                    recorded,
                    is_outside: false,
                    asked: None,
                })))
            }
            None => new.insert(WatchState::Over),
        },
    };
    let WatchState::Watched(watched) = state else { return Ok(()) };
    let Some(seen) = watched.watch.look(&cluster, &app.config.watch, now).await? else {
        let is_restored = watched.asked.is_some_and(|asked| asked.is_last);
        let why =
            if is_restored { "the original minimum is restored" } else { "somebody changed the autoscaler" };
        record(app, request, "watch.ended", json!({ "why": why }), now).await?;
        *state = WatchState::Over;
        return Ok(());
    };
    if !is_over
        && !watched.is_outside
        && let Some(why) = seen.record.outside(&app.config.watch)
    {
        let why = why.to_string();
        if put_back(app, request, &why, now).await? {
            watched.is_outside = true;
            report(app, request, &seen, Some(&why)).await?;
            record(app, request, "watch.outside", measured(&seen, Some(&why)), now).await?;
        }
        return Ok(());
    }
    let due = seen.due.filter(|due| watched.asked != Some(*due) && (due.is_last || !watched.is_outside));
    if let Some(due) = due {
        if !step(app, request, due, now).await? {
            return Ok(());
        }
        watched.asked = Some(due);
    }
    if is_over {
        if !watched.is_outside {
            report(app, request, &seen, None).await?;
        }
        record(app, request, "watch.ended", measured(&seen, None), now).await?;
        *state = WatchState::Over;
    } else if now.duration_since(watched.recorded) >= RECORD_EVERY {
        watched.recorded = now;
        record(app, request, "watch.seen", measured(&seen, None), now).await?;
    }
    Ok(())
}

/// Posts the measurements in the proposal's room. `why` is the exceeded limit, if there is one.
async fn report(
    app: &App,
    request: &Request,
    seen: &WatchResult,
    why: Option<&str>,
) -> Result<(), LedgerError> {
    let Some(place) = place(app, request) else { return Ok(()) };
    let (record, bounds) = (&seen.record, &app.config.watch);
    let percent = |share: f64| format!("{:.0} %", 100.0 * share);
    let minutes = record.watched.as_secs_f64() / 60.0;
    let short = if minutes > 0.0 { record.short_minutes / minutes } else { 0.0 };
    let seconds = |time: Duration| draw::span(time.as_secs());
    let none = || "none".to_string();
    let rows = [
        ["Forecast error (MAPE)".into(), record.error.map_or_else(none, percent), percent(bounds.error)],
        [format!("Time above {} CPU", percent(bounds.cpu)), percent(short), percent(bounds.short)],
        [
            "Start of the slowest new pod".into(),
            record.slowest_start.map_or_else(none, seconds),
            seconds(bounds.start),
        ],
    ];
    let result =
        why.map_or("within all limits".to_string(), |why| format!("{why}. Petrel requests a rollback"));
    let card = Card {
        guard: Guard::request(request),
        table: Table::new(&["", "Measured", "Limit"], rows.map(Vec::from), []),
        link: Some(format!("/requests/{}", request.id)),
        finished: why.is_none(),
        ..Card::titled(
            if why.is_some() { Tone::Bad } else { Tone::Good },
            format!("{}: {result}", request.plan.summary),
        )
    };
    app.ledger.post(&format!("watch/{}/report", request.id), place, None, &draw::json(&card)).await?;
    Ok(())
}

fn measured(seen: &WatchResult, why: Option<&str>) -> Value {
    json!({
        "why": why,
        "watched_s": seen.record.watched.as_secs(),
        "error": seen.record.error,
        "short_minutes": seen.record.short_minutes,
        "slowest_start_s": seen.record.slowest_start.map(|slowest| slowest.as_secs()),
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
    /// There is no plan now, so the caller must retry.
    NoPlan,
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
        Ok(_) | Err(_) => return Ok(RollbackRequest::NoPlan),
    };
    let mut ask = ask_from_machine(&actor(request), key.to_string(), parsed);
    ask.why = Some(why.to_string());
    Ok(match app.gate.submit(ask, &Related::Nothing, now).await? {
        Submitted::Request { request, .. } => RollbackRequest::Request(request),
        Submitted::Refused(refusal) => {
            tracing::warn!(%refusal, line, "policy does not let the forecast make a request; see docs/FORECAST.md");
            RollbackRequest::Refused(refusal)
        }
        Submitted::NoPlan(why) | Submitted::Nothing(why) => {
            tracing::info!(why, line, "a forecast did not lead to a request");
            RollbackRequest::NoPlan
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

/// Requests the floor that is due. Returns `false` if the caller must try again.
async fn step(app: &App, request: &Request, due: Due, now: Timestamp) -> Result<bool, LedgerError> {
    let key = format!("floor/{}/{}", request.id, due.index);
    let why = format!("step {} of the schedule of {}", due.index + 1, request.id.short());
    match ask(app, request, "floor", &key, &why, now).await? {
        // Show no card for a request that runs without approval. The audit log contains it.
        RollbackRequest::Request(asked) if asked.state == RequestState::Awaiting => {
            if let Some(place) = place(app, request) {
                app.ledger.show(asked.id, place).await?;
            }
            Ok(true)
        }
        RollbackRequest::Request(_) | RollbackRequest::Refused(_) => Ok(true),
        RollbackRequest::NoPlan => Ok(false),
    }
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
        RollbackRequest::NoPlan => return Ok(false),
    }
    Ok(true)
}
