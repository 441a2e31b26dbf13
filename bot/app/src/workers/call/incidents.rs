//! Tells the people on call about escalations, and pages them. Also pages them if nobody reacts to a
//! critical incident.
//! Repeats the page for a new critical alert, because people may have closed the first page.
//! When an incident ends, resolves its page and posts the result in its rooms and the summary in its threads.

use super::on_call::tell_on_call;
use super::page_key::{self, Unpaged};
use super::pager::{Pager, PagerMessage};
use crate::App;
use crate::access::{Guard, guard};
use crate::cards::draw;
use crate::chat::ceiling::NOT_PAGED;
use crate::chat::outbox::NEWS;
use crate::settings::Notice;
use crate::story::Story;
use crate::workers::requests::notice::tell_rooms;
use heal::react::HealingNotice;
use jiff::{SignedDuration, Timestamp};
use ledger::{DueCall, IncidentFilter, LedgerError, RequestView};
use model::event::Severity;
use model::incident::{End, Handling, Incident, Silence, Task};
use model::{RequestState, Run};
use serde_json::json;
use std::collections::HashSet;

/// Delay before retrying after an error, and before checking a silenced incident again.
const RETRY: SignedDuration = SignedDuration::from_secs(30);
/// Delay before checking an incident again if nobody has to be paged about it. The delay can be
/// long, because every change of the incident triggers a check.
const IDLE: SignedDuration = SignedDuration::from_hours(24);
/// Minimum time between two pages about one incident.
const PAGE_INTERVAL: SignedDuration = SignedDuration::from_mins(30);
/// Delay before checking an incident again after its page. An alert can begin again without a
/// change of its incident.
const RECHECK_AFTER_PAGE: SignedDuration = SignedDuration::from_mins(5);
/// Delay before checking an incident again without a paging service. The next version of the
/// configuration may have one.
const RECHECK_WITHOUT_PAGER: SignedDuration = SignedDuration::from_mins(5);
/// Delay before checking again whether the fix of an ended incident has its result.
const RECHECK_FIX: SignedDuration = SignedDuration::from_secs(5);
/// How long Petrel tries to resolve a page that the paging service may never have accepted.
const UNCERTAIN: SignedDuration = SignedDuration::from_hours(1);

pub async fn call(app: &App, pager: Option<&Pager>, now: Timestamp) -> Result<(), LedgerError> {
    let due = app.ledger.incidents().due_calls().await?;
    if due.is_empty() {
        return Ok(());
    }
    let silences = app.ledger.incidents().silences(now).await?;
    // One statement settles most incidents. The others are read when it is their turn, because the
    // paging service can be slow.
    let ids = Vec::from_iter(due.iter().map(|due| due.incident));
    let mut quiet = app.ledger.incidents().incidents_with(&ids).await?;
    quiet.retain(|(incident, handling)| {
        incident.end.is_none() && is_harmless(incident) && handling.escalation.is_none()
    });
    let mut checked = Vec::new();
    // The keys of the pages that the service has accepted in this round.
    let mut open_pages = HashSet::new();
    for due in &due {
        if pager.is_some_and(Pager::has_long_outage) {
            break;
        }
        if due.sent.is_none() && due.page.is_none() && quiet.iter().any(|(one, _)| one.id == due.incident) {
            checked.push((due, now + IDLE));
            continue;
        }
        let again = page_if_needed(app, pager, due, &silences, &mut open_pages, now).await.unwrap_or_else(|error| {
            tracing::warn!(incident.id = %due.incident, %error, "cannot page people about an incident; trying again");
            Some(RETRY)
        });
        match again {
            // Read the clock again, because the paging service may have responded slowly.
            Some(wait) => checked.push((due, app.now().saturating_add(wait).unwrap_or(Timestamp::MAX))),
            None => app.ledger.incidents().forget_call(due).await?,
        }
    }
    app.ledger.incidents().postpone_calls(&checked).await
}

fn is_harmless(incident: &Incident) -> bool {
    incident.severity < Severity::CRITICAL && incident.escalated.is_none()
}

/// Checks an incident and pages people if necessary. Returns the delay before the next check, or
/// `None` if no further check is necessary.
async fn page_if_needed(
    app: &App,
    pager: Option<&Pager>,
    due: &DueCall,
    silences: &[Silence],
    open_pages: &mut HashSet<String>,
    now: Timestamp,
) -> Result<Option<SignedDuration>, LedgerError> {
    let Some((incident, handling)) = app.ledger.incidents().incident(due.incident).await? else {
        return Ok(None);
    };
    let due = &without_forged_keys(due, &handling, incident.group.cluster().unwrap_or_default());
    if incident.end.is_some() {
        let is_old = incident.ended_at().is_some_and(|ended| now.duration_since(ended) > UNCERTAIN);
        let gives_up = due.page.is_none() && is_old;
        let is_resolved = match (pager, due.sent.as_ref().or(due.page.as_ref())) {
            (Some(pager), Some(key)) if !app.ledger.incidents().is_paged_for_others(due, key).await? => {
                open_pages.remove(key);
                succeeded(app, due, pager.resolve(key).await) || gives_up
            }
            // A replica with a paging service may take over soon.
            (None, Some(_)) => is_old,
            _ => true,
        };
        app.ledger.chat().redraw_summaries(due.incident).await?;
        tell_result(app, &incident).await?;
        let is_summarized = Box::pin(post_summary(app, incident, handling)).await?;
        if is_resolved && !is_summarized {
            app.ledger.incidents().forget_page(due.incident).await?;
            return Ok(Some(RECHECK_FIX));
        }
        return Ok((!is_resolved).then_some(RETRY));
    }
    let is_silenced = Silence::of_incident(silences, &incident, &handling, now).is_some();
    let needs_person = incident.attended_by().is_none() && incident.active > 0;
    if let Some(escalation) = &handling.escalation
        && needs_person
        && !is_silenced
    {
        let card =
            draw::notice(&HealingNotice::escalation(&incident, &escalation.why), |name| app.labels(name));
        tell_on_call(app, &format!("{}:{}", incident.id, escalation.key), &card, now).await?;
    }
    let is_harmless = is_harmless(&incident);
    let key = due.sent.as_ref().or(due.page.as_ref());
    if is_harmless && key.is_none() {
        return Ok(Some(IDLE));
    }
    let Some(pager) = pager else { return Ok(Some(RECHECK_WITHOUT_PAGER)) };
    // Paging services notify nobody about a page that a person has acknowledged. So a critical
    // problem that this person did not see needs a new page.
    let is_unseen = incident.severity == Severity::CRITICAL && needs_person && !is_silenced;
    let is_outdated = is_unseen && is_answered(due, &incident, silences, now);
    // A page also ends with its problem, while lesser alerts keep the incident open.
    if let Some(key) = key.filter(|_| is_harmless || is_outdated) {
        if !app.ledger.incidents().is_paged_for_others(due, key).await? {
            open_pages.remove(key);
            if !succeeded(app, due, pager.resolve(key).await) {
                return Ok(Some(RETRY));
            }
        }
        app.ledger.incidents().forget_page(due.incident).await?;
        return Ok(Some(if is_outdated { SignedDuration::ZERO } else { IDLE }));
    }
    let idle = Some(if due.page.is_some() { RECHECK_AFTER_PAGE } else { IDLE });
    let Some(since) = unpaged_since(app, due, &incident, now).await? else { return Ok(idle) };
    let Some((why, wait)) = needs_page(app, &incident, &handling, since, now).await? else {
        return Ok(idle);
    };
    if wait > SignedDuration::ZERO {
        return Ok(Some(wait));
    }
    if is_silenced || is_cause_attended(app, &incident, &handling).await? {
        return Ok(Some(RETRY));
    }
    Ok(Some(if page(app, pager, due, (&incident, &handling), &why, open_pages, now).await? {
        RECHECK_AFTER_PAGE
    } else {
        RETRY
    }))
}

/// Whether a person has taken over or silenced the incident since its last page.
fn is_answered(due: &DueCall, incident: &Incident, silences: &[Silence], now: Timestamp) -> bool {
    let silenced = silences.iter().filter(|one| one.incident == Some(incident.id)).map(|one| one.from);
    let mut answers = silenced.chain(incident.taken.as_ref().map(|(_, at)| *at));
    due.paged_at.is_some_and(|paged_at| answers.any(|at| paged_at < at && at <= now))
}

/// Whether a person is working on the cause of a symptom, and the symptom is not worse.
async fn is_cause_attended(app: &App, incident: &Incident, handling: &Handling) -> Result<bool, LedgerError> {
    let Some(parent) = handling.parent() else { return Ok(false) };
    let parent = app.ledger.incidents().incident(parent).await?;
    Ok(parent.is_some_and(|(parent, _)| {
        parent.end.is_none() && parent.attended_by().is_some() && parent.severity >= incident.severity
    }))
}

/// Returns since when the incident has a problem that no page has covered. After a page, only a new
/// critical alert counts, and only if that page is not recent.
async fn unpaged_since(
    app: &App,
    due: &DueCall,
    incident: &Incident,
    now: Timestamp,
) -> Result<Option<Timestamp>, LedgerError> {
    // The page of a storm does not cover a critical incident.
    if due
        .page
        .as_ref()
        .is_none_or(|key| !page_key::covers_critical(key) && incident.severity == Severity::CRITICAL)
    {
        return Ok(Some(incident.problem_since.unwrap_or(incident.times.detected)));
    }
    let paged_at = due.paged_at.unwrap_or(incident.times.detected);
    if now.duration_since(paged_at) < PAGE_INTERVAL {
        return Ok(None);
    }
    let alerts = app.ledger.incidents().firing_alerts(Some(incident.id)).await?;
    Ok(alerts.iter().filter_map(|(alert, _)| alert.critical_since).filter(|since| *since > paged_at).min())
}

/// Removes forged deduplication keys for the paging service. Stored keys are not signed, so an
/// attacker could otherwise make Petrel trigger or resolve any page (G10).
fn without_forged_keys(due: &DueCall, handling: &Handling, cluster: &str) -> DueCall {
    let parents = handling.diagnosis.iter().flat_map(|diagnosis| diagnosis.parents.iter().copied());
    let owners = Vec::from_iter(parents.chain([due.incident]));
    let mut due = due.clone();
    for key in [&mut due.page, &mut due.sent] {
        if key
            .take_if(|key| !owners.iter().any(|owner| page_key::is_possible(key, *owner, cluster)))
            .is_some()
        {
            tracing::warn!(incident.id = %due.incident, "ignored a forged paging key; check who can write to the database");
        }
    }
    due
}

/// Decides whether to page people about an open incident, and returns the reason and the delay.
/// Only escalated or critical incidents need a page, and only if no person or fix handles them.
async fn needs_page(
    app: &App,
    incident: &Incident,
    handling: &Handling,
    since: Timestamp,
    now: Timestamp,
) -> Result<Option<(String, SignedDuration)>, LedgerError> {
    if incident.attended_by().is_some() || incident.active == 0 {
        return Ok(None);
    }
    let always_pages = handling.escalation.as_ref().is_none_or(|escalation| escalation.always_pages);
    if incident.escalated.is_some() && (always_pages || incident.severity == Severity::CRITICAL) {
        // Petrel cannot check who reads a page. So a page gives the reason only if everybody may
        // read the incident and its fixes (G13).
        let fixes = guard::requests(incident.group.cluster().unwrap_or_default());
        let needed = Guard { needs: vec![guard::incident(&incident.group), fixes], ..Guard::default() };
        let why = match handling.stop_reason.as_ref().or(handling.note.as_ref()) {
            Some(why) if app.all_may_read(None, &needed, now) => format!("no automatic fix: {why}"),
            Some(_) => "no automatic fix".into(),
            None => "a rule escalated the incident".into(),
        };
        return Ok(Some((why, SignedDuration::ZERO)));
    }
    // A rule that cannot plan its step does not help, so it must not delay paging people.
    let execution = handling.execution.as_ref().filter(|execution| execution.retrying_since.is_none());
    let is_running = match execution.map(|execution| &execution.task) {
        Some(Task::Ask { request }) => {
            app.ledger.requests().view(*request).await?.is_none_or(|view| !is_stuck(&view))
        }
        Some(_) => true,
        None => false,
    };
    if is_running || incident.severity < Severity::CRITICAL {
        return Ok(None);
    }
    let patience = SignedDuration::try_from(app.config.call.incidents_after).unwrap_or(SignedDuration::MAX);
    let waited = now.duration_since(since);
    let why = format!("nobody has reacted for {}", draw::length(patience.as_secs()));
    Ok(Some((why, patience.saturating_sub(waited))))
}

/// Whether a fix cannot help yet, because it waits for people or for the end of a freeze.
fn is_stuck(view: &RequestView) -> bool {
    let waits = |run: &Run| run.asks().is_some() || run.started_at.is_none() && run.waits_for.is_some();
    view.request.state == RequestState::Awaiting || view.run.as_ref().is_some_and(waits)
}

/// Pages people about an incident. Returns whether the paging service accepted the page.
async fn page(
    app: &App,
    pager: &Pager,
    due: &DueCall,
    (incident, handling): (&Incident, &Handling),
    why: &str,
    open_pages: &mut HashSet<String>,
    now: Timestamp,
) -> Result<bool, LedgerError> {
    let cluster = incident.group.cluster().unwrap_or_default();
    let is_critical = incident.severity == Severity::CRITICAL;
    let recent = app.ledger.incidents().pages_since(app.now() - page_key::WINDOW).await?;
    let unpaged = Unpaged {
        // Incidents with one cause share a key, so that the paging service shows them as one.
        owner: handling.parent().unwrap_or(due.incident),
        cluster,
        is_critical,
        storm: app.ledger.incidents().storm(cluster).await?,
        sent: page_key::last_attempt(due),
    };
    let key = page_key::choose(&unpaged, &recent, app.now());
    // The incident leaves a shared page, or that of another cause. Nobody else may be left to
    // resolve that page.
    if let Some(shared) = due.sent.as_ref().filter(|sent| **sent != key)
        && !app.ledger.incidents().is_paged_for_others(due, shared).await?
    {
        open_pages.remove(shared);
        succeeded(app, due, pager.resolve(shared).await);
    }
    let mut page = PagerMessage {
        key: &key,
        summary: format!("{} at {}: {why}", incident.problem(), incident.group),
        source: incident.group.to_string(),
        link: app.config.address(&format!("/incidents/{}", due.incident)),
    };
    if page_key::is_shared(&key) {
        let kind = if is_critical { "critical incidents" } else { "incidents" };
        page.summary = format!("Many {kind} in {cluster}. One of them: {}", page.summary);
        (page.source, page.link) = (cluster.into(), app.config.address("/incidents"));
    }
    app.ledger.incidents().begin_page(due.incident, &key).await?;
    // Repeating a shared page for each incident would delay the pages of other clusters.
    let is_open = open_pages.contains(&key) || page_key::has_just_paged(&key, cluster, &recent, app.now());
    if !is_open && !succeeded(app, due, pager.page(&page).await) {
        tell_not_paged(app, due, incident, &key).await?;
        return Ok(false);
    }
    open_pages.insert(key.clone());
    let entry = json!({ "incident": due.incident, "because": why, "key": key });
    app.ledger.incidents().record_page(due.incident, &key, &entry, now).await?;
    tracing::info!(incident.id = %due.incident, why, "paged people");
    Ok(true)
}

/// Tells the rooms that a page has failed, once for all its attempts.
async fn tell_not_paged(app: &App, due: &DueCall, incident: &Incident, key: &str) -> Result<(), LedgerError> {
    let cluster = incident.group.cluster().unwrap_or_default();
    let (labels, is_shared) = (app.labels(cluster), page_key::is_shared(key));
    let (about, line) = match due.paged_at {
        None if is_shared => (key.to_string(), draw::storm_not_paged(cluster, &labels)),
        None => (incident.id.to_string(), draw::not_paged(incident, &labels)),
        Some(last) => (format!("{}:{}", incident.id, last.as_second()), draw::not_paged(incident, &labels)),
    };
    let (news, line) = (format!("{about}{NOT_PAGED}"), draw::json(&line));
    if !is_shared {
        return tell_rooms(app, incident.id.0, &news, &line).await;
    }
    for room in app.config.rooms_for_notice(Notice::Incidents, cluster) {
        app.ledger.chat().post(&format!("{NEWS}{news}:{room}"), room, None, &line).await?;
    }
    Ok(())
}

/// Returns whether a call of the paging service succeeded. Logs and counts a failure.
fn succeeded(app: &App, due: &DueCall, sent: Result<(), String>) -> bool {
    if let Err(why) = &sent {
        app.metrics.pager_failures.inc();
        tracing::error!(incident.id = %due.incident, why, "cannot send an event to the paging service; trying again");
    }
    sent.is_ok()
}

async fn tell_result(app: &App, incident: &Incident) -> Result<(), LedgerError> {
    // Do not report the recovery if a new incident about the same problem is already open.
    let group = Some(incident.group.clone());
    let filter = IncidentFilter { open: true, group, limit: 10, ..IncidentFilter::default() };
    let open = app.ledger.incidents().find_incidents(&filter).await?;
    if open.iter().any(|(other, _)| other.id > incident.id && !other.names.is_disjoint(&incident.names)) {
        return Ok(());
    }
    let fix = match &incident.end {
        Some(End::Healed { request }) => app.ledger.requests().view(*request).await?,
        _ => None,
    };
    let labels = app.labels(incident.group.cluster().unwrap_or_default());
    if let Some(card) = draw::recovery(incident, fix.as_ref(), &labels) {
        tell_rooms(app, incident.id.0, &incident.id.to_string(), &draw::json(&card)).await?;
    }
    Ok(())
}

/// Returns false while a fix has no result yet, because the summary never changes.
async fn post_summary(app: &App, incident: Incident, handling: Handling) -> Result<bool, LedgerError> {
    let threads = app.ledger.chat().threads_of(incident.id).await?;
    if threads.is_empty() {
        return Ok(true);
    }
    let labels = app.labels(incident.group.cluster().unwrap_or_default());
    let story = Story::read(app, incident, handling).await?;
    if story.awaits_result() {
        return Ok(false);
    }
    let card = draw::json(&story.summary_card(&labels));
    for (room, thread) in threads {
        app.ledger.chat().post_in_thread(&room, &thread, "summary", &card).await?;
    }
    Ok(true)
}
