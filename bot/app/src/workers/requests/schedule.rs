//! Runs the commands of `[[schedule]]` at fixed times, such as an hourly proposal, in one replica
//! at a time.
//!
//! Petrel shows the requests in the schedule's room. If nobody has answered the previous request,
//! the next one replaces it on its card, but only if the plan differs. The room also gets the
//! answers to commands that change nothing, such as `cost`, and the reasons for refused and
//! skipped commands.

use super::pull_request::MERGE;
use crate::App;
use crate::cards::{Card, Tone, code_span, draw, visible::without_backticks};
use crate::commands::answer::{IncomingCommand, answer_command};
use crate::commands::grammar::{AskLine, ParseContext, ParsedCommand, parse};
use crate::commands::line::{ask_without_room, guard};
use crate::commands::reply::Reply;
use crate::settings::ScheduledCommand;
use crate::shown::Shown;
use chrono::{DateTime, TimeDelta, Utc};
use engine::gate::{Explanation, Rejection, SubmitOutcome};
use engine::runner::denial;
use jiff::{SignedDuration, Timestamp};
use ledger::{DecisionOutcome, LedgerError, RequestFilter, RequestOrigin, Ticker};
use model::{Actor, MaskedEffect, Request, RequestId, RequestState};
use std::{cmp::Reverse, collections::HashMap, time::Duration};
use text::secret::hide_typed;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How late a missed scheduled command may still run. Petrel runs only the newest missed command.
const GRACE: TimeDelta = TimeDelta::minutes(30);
/// After a scheduled request is denied or cancelled, Petrel waits this long before repeating it.
/// Within the same time, a new request reuses the card of an expired one.
const REPEAT_COOLDOWN: SignedDuration = SignedDuration::from_hours(24);
/// Maximum number of earlier requests for the same action and target that Petrel reads.
const MAX_EARLIER_REQUESTS: u32 = 20;

const BUSY: &str = "Another request for the same action and target is still open. `requests` lists it.";
const DENIED: &str = "Somebody has denied or cancelled its last request, so the schedule pauses for a day.";

pub async fn work(app: App) {
    if !app.config.schedules.is_empty() {
        app.ledger.replicas().alone("schedule", &app.worker, app.stop.cancelled(), |_| run_all(&app)).await;
    }
}

/// Each cluster has its own loop for its changes, so that slow plans delay no other cluster.
/// Other commands share one loop. So do those of Helm, because Petrel renders few charts at a time.
async fn run_all(app: &App) {
    let clusters = app.clusters.names();
    let context = ParseContext { grammar: &app.grammar, clusters: &clusters, ..ParseContext::default() };
    let mut by_cluster: HashMap<Option<String>, Vec<&ScheduledCommand>> = HashMap::new();
    for scheduled in &app.config.schedules {
        let cluster = match parse(&scheduled.line, &context) {
            Ok(ParsedCommand::Ask(line)) if !line.action.starts_with("helm-") => Some(line.target.cluster),
            _ => None,
        };
        by_cluster.entry(cluster).or_default().push(scheduled);
    }
    futures::future::join_all(by_cluster.into_values().map(|schedules| run_when_due(app, schedules))).await;
}

async fn run_when_due(app: &App, schedules: Vec<&ScheduledCommand>) {
    let mut done: HashMap<String, DateTime<Utc>> = HashMap::new();
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).following(&app.ledger);
    while ticker.next().await {
        let now = DateTime::<Utc>::from(std::time::SystemTime::from(app.now()));
        for scheduled in &schedules {
            let Some(tick) = due(scheduled, now, done.get(&scheduled.name).copied()) else { continue };
            match run(app, scheduled, tick, app.now()).await {
                Ok(()) => drop(done.insert(scheduled.name.clone(), tick)),
                Err(error) => {
                    tracing::warn!(%error, schedule = scheduled.name, "cannot run a scheduled command; trying again");
                }
            }
        }
    }
}

/// Returns the newest scheduled time that is due, allowing for its jitter. Skips times that are too
/// old or were already handled (up to `done`).
fn due(
    scheduled: &ScheduledCommand,
    now: DateTime<Utc>,
    done: Option<DateTime<Utc>>,
) -> Option<DateTime<Utc>> {
    let jitter = TimeDelta::from_std(scheduled.jitter).unwrap_or(TimeDelta::MAX);
    let oldest = now.checked_sub_signed(GRACE).and_then(|time| time.checked_sub_signed(jitter))?;
    let from = done.map_or(oldest, |done| done.max(oldest));
    let times = scheduled.at.after(&from.with_timezone(&scheduled.zone)).map(|time| time.with_timezone(&Utc));
    times
        .take_while(|time| *time <= now)
        .filter(|time| *time > from && !scheduled.is_repetition(*time))
        .filter(|time| *time + delay(&scheduled.name, *time, scheduled.jitter) <= now)
        .last()
}

/// Returns the random delay of a scheduled time, between 0 and `jitter`. All replicas compute the
/// same value.
fn delay(name: &str, time: DateTime<Utc>, jitter: Duration) -> TimeDelta {
    // Use FNV-1a, because the result of the standard hasher may change with the compiler.
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in name.bytes().chain(time.timestamp().to_be_bytes()) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    TimeDelta::seconds((hash % (jitter.as_secs() + 1)) as i64)
}

#[derive(Debug, PartialEq)]
enum ScheduleAction<'a> {
    /// Makes no request. The value is the reason.
    Skip(&'static str),
    /// Makes a new request.
    Ask,
    /// Replaces this earlier request on its card with a new request, if the plan has changed.
    Renew(&'a Request),
}

/// Decides whether a scheduled command makes a new request. `earlier` comes from
/// [`earlier_requests`].
fn next<'a>(earlier: &'a [Request], actor: &Actor, now: Timestamp) -> ScheduleAction<'a> {
    if let Some(open) = earlier.iter().find(|request| !request.state.is_final()) {
        return match open.state {
            RequestState::Awaiting if open.ask.actor == *actor => ScheduleAction::Renew(open),
            _ => ScheduleAction::Skip(BUSY),
        };
    }
    let last = earlier.iter().find(|request| request.ask.actor == *actor);
    let Some(last) = last.filter(|last| now.duration_since(last.updated_at) < REPEAT_COOLDOWN) else {
        return ScheduleAction::Ask;
    };
    // The runner cancels a request without an identity, for example if it has nothing to do.
    let is_cancelled = last.cancel.as_ref().is_some_and(|by| by.as_str() != MERGE);
    match last.state {
        state if is_cancelled || state == RequestState::Denied => ScheduleAction::Skip(DENIED),
        RequestState::Expired => ScheduleAction::Renew(last),
        _ => ScheduleAction::Ask,
    }
}

/// Runs a scheduled command for the time `tick`. After one call has succeeded, further calls with
/// the same `tick` do nothing in any replica, even if the first call made no request.
pub async fn run(
    app: &App,
    scheduled: &ScheduledCommand,
    tick: DateTime<Utc>,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let key = format!("schedule/{}/{}", scheduled.name, tick.timestamp());
    if app.ledger.chat().is_key_used(&key).await? {
        return Ok(());
    }
    run_line(app, scheduled, key.clone(), now).await?;
    app.ledger.chat().use_key(&key).await
}

/// Runs the command of a schedule. Repeated calls with the same key create only one request.
async fn run_line(
    app: &App,
    scheduled: &ScheduledCommand,
    key: String,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let clusters = app.clusters.names();
    let context = ParseContext { grammar: &app.grammar, clusters: &clusters, ..ParseContext::default() };
    let line = match parse(&scheduled.line, &context) {
        Ok(ParsedCommand::Ask(line)) => line,
        Ok(ParsedCommand::Query(_) | ParsedCommand::Own(_)) => {
            return answer(app, scheduled, &key, now).await;
        }
        // The line was valid when Petrel started, but its runbook may have changed since.
        Err(_) => {
            let why = "Its command is no longer valid. Check whether its runbook or its cluster has changed.";
            return report_not_run(app, scheduled, why, now).await;
        }
    };
    let earlier = earlier_requests(app, &scheduled.actor, &line).await?;
    // If the request already exists, show its card again. The replica that made the request may
    // have died before showing it.
    if let Some(request) = earlier.iter().find(|request| request.ask.key == key) {
        return match request.state {
            RequestState::Refused => report_refusal(app, scheduled, request, now).await,
            _ => show(app, scheduled, request, &earlier, now).await,
        };
    }
    if has_denied_step(app, &earlier, &scheduled.actor, now).await? {
        return report_skipped(app, scheduled, DENIED, now).await;
    }
    let mut ask = ask_without_room(&scheduled.actor, key, line);
    ask.why = ask.why.or_else(|| Some(format!("schedule {}", scheduled.name)));
    let renewed = match next(&earlier, &scheduled.actor, now) {
        ScheduleAction::Skip(why) => return report_skipped(app, scheduled, why, now).await,
        ScheduleAction::Ask => None,
        ScheduleAction::Renew(old) => Some(old),
    };
    if let Some(old) = renewed.filter(|old| old.state == RequestState::Awaiting) {
        // A list leaves out the effects of a plan.
        let Some(old) = app.ledger.requests().view(old.id).await? else { return Ok(()) };
        match app.gate.explain(&ask, now).await? {
            Explanation::Decided(plan, explained)
                if !MaskedEffect::are_same(&plan.effects, &old.request.plan.effects)
                    && !matches!(explained.decision, model::Decision::Refuse { .. }) => {}
            // The policy accepts no different plan, so keep the old request until it expires.
            Explanation::Decided(..) | Explanation::Refused(_) | Explanation::NoPlan(_) => return Ok(()),
        }
    }
    let origin = renewed.map_or(RequestOrigin::Other, |old| RequestOrigin::Renewal(old.id));
    match app.gate.submit(ask, &origin, now).await? {
        SubmitOutcome::Request { request, .. } if request.state == RequestState::Refused => {
            report_refusal(app, scheduled, &request, now).await
        }
        SubmitOutcome::Request { request, .. } => {
            show(app, scheduled, &request, &earlier, now).await?;
            // A renewed request only edits the old card, and chats notify nobody about edits.
            if renewed.is_some()
                && request.state == RequestState::Awaiting
                && let Some(view) = app.ledger.requests().view(request.id).await?
            {
                super::notice::ask_again(app, &view, &daily_key(scheduled, "renewed", now)).await?;
            }
            Ok(())
        }
        SubmitOutcome::Rejected(Rejection::NoChange(why)) => {
            tracing::info!(why, schedule = scheduled.name, "a scheduled command has nothing to do");
            Ok(())
        }
        SubmitOutcome::Rejected(
            Rejection::NotFound(why) | Rejection::NoPlan(why) | Rejection::Unavailable(why),
        ) => report_not_run(app, scheduled, &why, now).await,
        SubmitOutcome::Rejected(Rejection::Refused(refusal)) => {
            report_not_run(app, scheduled, &refusal.to_string(), now).await
        }
    }
}

/// Returns the schedule's last requests and the last open ones for an action and target, newest
/// first. Reads them separately, so that many requests of other people cannot hide a denial.
async fn earlier_requests(app: &App, actor: &Actor, line: &AskLine) -> Result<Vec<Request>, LedgerError> {
    let same = RequestFilter {
        action: Some(line.action.to_string()),
        targets: vec![line.target.key()],
        limit: MAX_EARLIER_REQUESTS,
        ..RequestFilter::default()
    };
    let open = RequestFilter { states: RequestState::OPEN.to_vec(), ..same.clone() };
    let mut earlier = app.ledger.requests().list(&open).await?;
    if let Some(who) = app.gate.who(actor).await? {
        earlier.retain(|request| request.ask.person != who.person);
        earlier
            .extend(app.ledger.requests().list(&RequestFilter { person: Some(who.person), ..same }).await?);
    }
    earlier.sort_by_key(|request| Reverse(request.created_at));
    Ok(earlier)
}

/// Whether people have recently denied an `approve` step of the schedule's last request.
async fn has_denied_step(
    app: &App,
    earlier: &[Request],
    actor: &Actor,
    now: Timestamp,
) -> Result<bool, LedgerError> {
    let Some(last) = earlier.iter().find(|request| request.ask.actor == *actor) else { return Ok(false) };
    let steps = app.ledger.requests().view(last.id).await?.map(|view| view.steps).unwrap_or_default();
    Ok(steps.iter().filter_map(denial).any(|(_, at)| now.duration_since(at) < REPEAT_COOLDOWN))
}

/// Returns the key of a message that Petrel posts once a day, because a schedule can run every
/// minute.
fn daily_key(scheduled: &ScheduledCommand, kind: &str, now: Timestamp) -> String {
    format!("schedule/{}/{kind}/{}", scheduled.name, now.strftime("%F"))
}

async fn report_refusal(
    app: &App,
    scheduled: &ScheduledCommand,
    request: &Request,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let why = request.note.as_deref().unwrap_or_default();
    report_not_run(app, scheduled, &format!("{why} Change the policy or the schedule."), now).await
}

/// Posts the reason why a command did not run.
async fn report_not_run(
    app: &App,
    scheduled: &ScheduledCommand,
    why: &str,
    now: Timestamp,
) -> Result<(), LedgerError> {
    tracing::warn!(why, schedule = scheduled.name, "a scheduled command did not run");
    let card = Card::titled(Tone::Bad, format!("The schedule {} could not run", scheduled.name));
    post_daily(
        app,
        scheduled,
        "not-run",
        Card { text: Some(Shown::own(without_backticks(why))), ..card },
        now,
    )
    .await
}

async fn report_skipped(
    app: &App,
    scheduled: &ScheduledCommand,
    why: &'static str,
    now: Timestamp,
) -> Result<(), LedgerError> {
    tracing::info!(why, schedule = scheduled.name, "skipped a scheduled command");
    let card = Card::titled(Tone::Waiting, format!("Petrel skipped the schedule {}", scheduled.name));
    post_daily(app, scheduled, "skipped", Card { text: Some(Shown::own(why)), ..card }, now).await
}

/// Posts a card with the schedule's command, unless the room has had one of this kind today.
async fn post_daily(
    app: &App,
    scheduled: &ScheduledCommand,
    kind: &str,
    card: Card,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let ScheduledCommand { room, line, .. } = scheduled;
    let card = Card { footer: Some(code_span(&hide_typed(line))), guard: guard(app, room, line), ..card };
    app.ledger.chat().post(&daily_key(scheduled, kind, now), room, None, &draw::json(&card)).await.map(drop)
}

/// Runs a command that changes nothing, and posts its answer once for each key.
async fn answer(
    app: &App,
    scheduled: &ScheduledCommand,
    key: &str,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let ScheduledCommand { actor, room, line, .. } = scheduled;
    let incoming =
        IncomingCommand { id: RequestId::new(), actor, room: None, key, text: line, now, sent_at: None };
    let why = match answer_command(app, incoming).await? {
        Reply::Public(card) => {
            // The author of the schedule has chosen to post this answer.
            let card = crate::shown::card_for(crate::shown::Audience::Private, *card);
            return app.ledger.chat().post(key, room, None, &draw::json(&card)).await.map(drop);
        }
        Reply::PublicError(card) => {
            let key = daily_key(scheduled, "not-run", now);
            return app.ledger.chat().post(&key, room, None, &draw::json(&card)).await.map(drop);
        }
        Reply::Private(card) | Reply::PrivateError(card) => card.title,
        Reply::Refused(refusal) => refusal.to_string(),
        Reply::Request(_) => return Ok(()),
    };
    report_not_run(app, scheduled, &why, now).await
}

/// Shows a request, and cancels earlier requests of the schedule that nobody has answered.
async fn show(
    app: &App,
    scheduled: &ScheduledCommand,
    request: &Request,
    earlier: &[Request],
    now: Timestamp,
) -> Result<(), LedgerError> {
    let waits = |old: &&Request| {
        old.id != request.id
            && old.ask.actor == scheduled.actor
            && old.created_at <= request.created_at
            && old.state == RequestState::Awaiting
    };
    for old in earlier.iter().filter(waits) {
        let why = format!("replaced by {}", request.id.short());
        if let DecisionOutcome::Refused(refusal) =
            app.gate.cancel(old.id, &scheduled.actor, Some(&why), now).await?
        {
            // Cancelling failed because somebody has just approved or denied the old request, so
            // show that request too.
            tracing::info!(%refusal, request.id = %old.id, "cannot cancel an older request of a schedule");
            app.ledger.chat().show_request_in_room(old.id, &scheduled.room).await?;
        }
    }
    app.ledger.chat().show_request_in_room(request.id, &scheduled.room).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::RoomId;

    fn nightly(jitter: u64) -> ScheduledCommand {
        ScheduledCommand {
            name: "nightly".into(),
            actor: "schedule:nightly".parse().unwrap(),
            at: "0 0 3 * * * *".parse().unwrap(),
            zone: chrono_tz::Europe::Berlin,
            jitter: Duration::from_secs(jitter),
            room: RoomId("console:ops".into()),
            line: "hpa propose deploy/checkout -n shop -c prod".into(),
        }
    }

    fn at(text: &str) -> DateTime<Utc> {
        text.parse().unwrap()
    }

    #[test]
    fn a_time_is_due_once_and_by_the_clock_of_its_zone() {
        let three = at("2026-11-21T02:00:00Z");
        assert_eq!(due(&nightly(0), at("2026-11-21T01:59:59Z"), None), None);
        assert_eq!(due(&nightly(0), three, None), Some(three));
        assert_eq!(due(&nightly(0), at("2026-11-21T02:00:05Z"), Some(three)), None);
        let summer = at("2026-07-01T01:00:00Z");
        assert_eq!(due(&nightly(0), summer, None), Some(summer));
    }

    #[test]
    fn a_time_that_was_missed_is_made_up_for_soon_or_never() {
        assert_eq!(due(&nightly(0), at("2026-11-21T02:20:00Z"), None), Some(at("2026-11-21T02:00:00Z")));
        assert_eq!(due(&nightly(0), at("2026-11-21T02:40:00Z"), None), None);
        let minutely = ScheduledCommand { at: "0 * * * * * *".parse().unwrap(), ..nightly(0) };
        let newest = at("2026-11-21T02:20:00Z");
        assert_eq!(due(&minutely, at("2026-11-21T02:20:30Z"), None), Some(newest), "the newest only");
    }

    #[test]
    fn a_daily_schedule_runs_once_when_summer_time_ends() {
        let (first, second) = (at("2026-10-25T00:30:00Z"), at("2026-10-25T01:30:00Z"));
        let daily = ScheduledCommand { at: "0 30 2 * * * *".parse().unwrap(), ..nightly(0) };
        assert_eq!(due(&daily, first, None), Some(first));
        assert_eq!(due(&daily, second, Some(first)), None);
        let hourly = ScheduledCommand { at: "0 30 * * * * *".parse().unwrap(), ..nightly(0) };
        assert_eq!(due(&hourly, second, Some(first)), Some(second));
    }

    #[test]
    fn only_a_cancellation_by_somebody_pauses_a_schedule() {
        let request = model::examples::request("checkout", model::examples::allow());
        let (actor, now) = (request.ask.actor.clone(), request.updated_at);
        let mut earlier = [Request { state: RequestState::Cancelled, ..request }];
        assert_eq!(next(&earlier, &actor, now), ScheduleAction::Ask);
        earlier[0].cancel = Some(actor.clone());
        assert!(matches!(next(&earlier, &actor, now), ScheduleAction::Skip(_)));
        earlier[0].state = RequestState::RolledBack;
        assert!(matches!(next(&earlier, &actor, now), ScheduleAction::Skip(_)), "cancelled after its change");
        earlier[0].cancel = MERGE.parse().ok();
        assert_eq!(next(&earlier, &actor, now), ScheduleAction::Ask);
    }

    #[test]
    fn jitter_delays_and_is_always_the_same() {
        let tick = at("2026-11-21T02:00:00Z");
        let jitter = Duration::from_secs(600);
        let late = delay("nightly", tick, jitter);
        assert!(late > TimeDelta::zero() && late <= TimeDelta::seconds(600));
        assert_eq!(late, delay("nightly", tick, jitter));
        assert_ne!(late, delay("other", tick, jitter));
        assert_eq!(due(&nightly(600), tick + late - TimeDelta::seconds(1), None), None);
        assert_eq!(due(&nightly(600), tick + late, None), Some(tick));
    }
}
