//! The card of an incident, and messages about incidents.

use super::{alert_texts, badge, length, state::approved_by, time, title::title, upper};
use crate::cards::visible::{without_backticks, without_markup};
use crate::shown::{Shown, request::quoted_failure};
use crate::{
    access::guard::{self, Guard},
    cards::{
        button::{Button, ButtonAction, ButtonStyle},
        card::{Card, Code, CodeLanguage, StepLine, StepLineState, Tone},
        field::{CardField, GuardedField},
        table::Table,
    },
};
use actions::policy::Access;
use heal::intake::alert_state::Suppression;
use heal::react::HealingNotice;
use jiff::Timestamp;
use ledger::RequestView;
use model::event::Event;
use model::incident::{Alert, End, Handling, Healing, HealingResult, Incident, Task};
use model::{RequestId, RequestState, SubjectId};
use std::collections::{BTreeMap, BTreeSet};

/// The card of an incident, which chats keep up to date.
pub fn incident(
    incident: &Incident,
    handling: &Handling,
    alerts: &[(Alert, Event)],
    request: Option<&RequestView>,
    labels: &BTreeMap<String, String>,
) -> Card {
    let id = incident.id;
    let fix = request.map(|view| (view.request.id, view.request.state));
    let is_idle = incident.end.is_none() && handling.execution.is_none();
    let reason =
        why_no_fix(handling).filter(|_| is_idle && (request.is_some() || handling.request.is_some()));
    let seen = handling.seen.as_ref();
    let log = seen.filter(|seen| !seen.log.is_empty());
    let can_take = incident.end.is_none() && incident.attended_by().is_none();
    let take = if can_take { " · \"Take over\" stops automatic fixes" } else { "" };
    let mut card = Card {
        code: log.map(|seen| Code::shown(CodeLanguage::Text, Shown::log(seen.log.join("\n")))),
        link: Some(format!("/incidents/{id}")),
        status: Some(status(incident, handling, fix)),
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        text: text(incident, handling, alerts, fix, reason.is_some()).non_empty(),
        fields: unguarded_fields(incident, handling, alerts),
        steps: incident.healings.iter().map(|healing| step(healing, handling, fix)).collect(),
        buttons: buttons(incident),
        footer: Some(format!("Incident {0} · `incident {0}` shows details{take}", id.short())),
        // The buttons of an incident's card send the incident's id instead of a request's id.
        subject: Some(SubjectId::of_incident(incident.id)),
        digest: Some("0".repeat(64)),
        finished: incident.end.is_some(),
        guard: Guard::incident(&incident.group),
        ..Card::titled(tone(incident, handling, fix), incident.title())
    };
    // The reason why fixes stopped needs the same permission as the fix, because it can name the
    // target of an earlier request.
    let needs =
        || vec![request.map_or_else(|| unplanned(incident, handling), |view| guard::fix(&view.request))];
    if let Some(view) = request {
        card.insert_guarded(0, GuardedField::Fix, Shown::own(fix_text(handling, view)), needs());
    }
    // Put the reason first, because rooms collapse the fix and all fields after it.
    if let Some((_, why)) = reason {
        // The reason is a copy of the error until a rule has something newer to say.
        let is_plan_error = handling.plan_error.as_deref() == Some(why);
        let (why, mut needs) = (upper(why), needs());
        let why = match &handling.plan_error {
            Some(_) if is_plan_error => Shown::free(why, "A step could not start"),
            Some(error) => {
                needs.push(unplanned(incident, handling));
                let start = format!("{why}. A step could not start");
                Shown::free(format!("{start}: {error}"), start)
            }
            // The reason can quote the error of the fix.
            None if request.and_then(quoted_failure).is_some() => {
                Shown::free(why, "A step of the fix did not succeed")
            }
            None => Shown::own(why),
        };
        card.insert_guarded(0, GuardedField::WhyFixesStopped, why, needs);
    }
    if let Some(pod) = log.and_then(|seen| seen.pod.clone()) {
        let needs = vec![guard::incident_log(&incident.group)];
        card.insert_guarded(card.fields.len(), GuardedField::LogOf, Shown::own(pod), needs);
    }
    card
}

fn unguarded_fields(incident: &Incident, handling: &Handling, alerts: &[(Alert, Event)]) -> Vec<CardField> {
    let mut fields = vec![
        ("Active alerts".to_string(), incident.active.to_string()),
        ("Severity".to_string(), format!("{} of 5", incident.severity)),
        ("Started".to_string(), started(incident.times.began, incident.recovered_at())),
    ];
    if alerts.iter().any(|(alert, _)| alert.flapping) {
        fields.push((
            "Flapping".to_string(),
            "the alert keeps firing and resolving, so every fix needs an approval".into(),
        ));
    }
    for (suppression, label) in [
        (Suppression::Silenced, "Silenced in Alertmanager"),
        (Suppression::Inhibited, "Inhibited in Alertmanager"),
    ] {
        let is_suppressed =
            |event: &&Event| Suppression::of(event).is_some_and(|(one, _)| one == suppression);
        let events = alerts.iter().map(|(_, event)| event).filter(is_suppressed);
        let names: BTreeSet<String> = events.map(|event| without_backticks(&event.name)).collect();
        if !names.is_empty() {
            fields.push((label.to_string(), format!("{} (still firing)", Vec::from_iter(names).join(" + "))));
        }
    }
    if let Some((by, at)) = &incident.taken {
        let earlier = if *at >= incident.times.detected { "" } else { ", in an earlier incident" };
        fields.push(("Taken over by".to_string(), format!("{by}, {}{earlier}", time(*at))));
    }
    if let Some(to) = &incident.escalated {
        fields.push(("Escalated to".to_string(), to.clone()));
    }
    let mut fields = Vec::from_iter(fields.into_iter().map(CardField::own));
    fields.extend(alert_texts::fields(&handling.evidence, alerts));
    let seen = handling.seen.as_ref();
    if let Some(reasons) = seen.map(|seen| &seen.reasons).filter(|reasons| !reasons.is_empty()) {
        fields
            .push(CardField::new("Kubernetes events", Shown::events(without_backticks(&reasons.join("\n")))));
    }
    fields
}

/// Returns the permission to read why a healing rule could not create its request. If the target is
/// unknown, readers need the permission for all namespaces.
fn unplanned(incident: &Incident, handling: &Handling) -> Access {
    match &handling.unplanned {
        Some((action, target)) => guard::no_plan(action, target),
        None => guard::requests(incident.group.cluster().unwrap_or_default()),
    }
}

/// Describes the requested fix.
fn fix_text(handling: &Handling, view: &RequestView) -> String {
    let request = &view.request;
    let is_manual = handling.request != Some(request.id);
    let state = match request.state {
        // Omit the state of a running manual fix, because chats do not update this card when the
        // fix ends.
        RequestState::Running | RequestState::Verifying if is_manual => String::new(),
        state => format!(": {}", state.word()),
    };
    let by = if is_manual { format!(", requested by {}", request.ask.person) } else { String::new() };
    let approved = approved_by(view).map(|names| format!(", approved by {names}")).unwrap_or_default();
    format!("{}{by}{approved}, request {}{state}", title(request), request.id.short())
}

/// The incident's details and alerts at this moment, without buttons.
pub fn incident_details(
    incident: &Incident,
    handling: &Handling,
    alerts: &[(Alert, Event)],
    request: Option<&RequestView>,
    labels: &BTreeMap<String, String>,
    now: Timestamp,
) -> Card {
    let mut card = self::incident(incident, handling, alerts, request, labels);
    let times = &incident.times;
    let milestones = [
        ("Detected", Some(times.detected)),
        ("Proposed", times.proposed),
        ("Approved", times.approved),
        ("Fix started", times.acted),
        ("Recovered", incident.recovered_at()),
    ];
    for (label, at) in milestones {
        card.fields.extend(at.map(|at| CardField::new(label, Shown::own(time(at)))));
    }
    card.fields.extend(alert_texts::more_fields(&handling.evidence, alerts));
    card.fields.push(CardField::new("Id", Shown::own(incident.id.0.to_string())));
    if !alerts.is_empty() {
        let row = |(alert, event): &(Alert, Event)| {
            vec![alert.name.clone(), event.subject.to_string(), time(alert.since), alert.reports.to_string()]
        };
        card.table = Some(Table {
            header: ["Alert", "Target", "Since", "Reports"].map(String::from).to_vec(),
            rows: alert_texts::worst_first(alerts).into_iter().map(row).collect(),
            links: Vec::new(),
        });
    }
    (card.buttons, card.subject, card.digest, card.finished) = (Vec::new(), None, None, false);
    card.footer = Some(format!("As of {}", time(now)));
    card
}

/// Draws a notice about an incident or an alert storm. `labels` returns the labels of a cluster.
pub fn notice(notice: &HealingNotice, labels: impl Fn(&str) -> BTreeMap<String, String>) -> Card {
    let of = |incident: &Incident| labels(incident.group.cluster().unwrap_or_default());
    match notice {
        HealingNotice::Escalation { incident, why, history } => call(incident, why, history, &of(incident)),
        HealingNotice::Message { incident, rule, text } => {
            rule_message(incident, rule, text.as_deref(), &of(incident))
        }
        HealingNotice::NewProblem { incident, alert, summary } => {
            new_problem(incident, alert, summary.as_deref(), &of(incident))
        }
        HealingNotice::Proven { group, rule, times, policy } => {
            super::proven::proven(group, rule, *times, policy, &labels(group.cluster().unwrap_or_default()))
        }
        HealingNotice::StormBegan { cluster } => storm(cluster, &labels(cluster), true),
        HealingNotice::StormEnded { cluster } => storm(cluster, &labels(cluster), false),
    }
}

/// The notice that a person must act, because no rule can fix the incident or a rule escalates it.
fn call(incident: &Incident, why: &str, history: &[String], labels: &BTreeMap<String, String>) -> Card {
    let attempts = if history.is_empty() { "none".into() } else { history.join("\n") };
    Card {
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        text: Some(Shown::own(why.to_string())),
        fields: vec![
            CardField::new("Attempts", Shown::own(attempts)),
            CardField::new("Severity", Shown::own(format!("{} of 5", incident.severity))),
        ],
        footer: Some(format!(
            "`incident {0}` shows details, `take {0}` stops automatic fixes",
            incident.id.short()
        )),
        link: Some(format!("/incidents/{}", incident.id)),
        guard: Guard::incident(&incident.group),
        ..Card::titled(Tone::Urgent, format!("Action needed: {}", incident.title()))
    }
}

/// The notice that an alert has made an open incident worse.
fn new_problem(
    incident: &Incident,
    alert: &str,
    summary: Option<&str>,
    labels: &BTreeMap<String, String>,
) -> Card {
    let (alert, place) = (without_backticks(alert), incident.group.place());
    Card {
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        text: summary.map(without_markup).map(Shown::own),
        footer: Some(format!("`incident {}` shows details", incident.id.short())),
        link: Some(format!("/incidents/{}", incident.id)),
        guard: Guard::incident(&incident.group),
        ..Card::titled(Tone::Bad, format!("New problem ({}): {alert} at {place}", incident.severity.word()))
    }
}

/// The notice that a healing rule sends.
fn rule_message(
    incident: &Incident,
    rule: &str,
    words: Option<&str>,
    labels: &BTreeMap<String, String>,
) -> Card {
    Card {
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        text: words.map(without_backticks).map(Shown::own),
        footer: Some(format!("Rule \"{rule}\" · incident {}", incident.id.short())),
        link: Some(format!("/incidents/{}", incident.id)),
        guard: Guard::incident(&incident.group),
        ..Card::titled(Tone::Waiting, incident.title())
    }
}

/// The notice that an alert storm in a cluster has begun or ended.
fn storm(cluster: &str, labels: &BTreeMap<String, String>, begins: bool) -> Card {
    let (tone, title, text) = match begins {
        true => (
            Tone::Urgent,
            format!("Alert storm in {cluster}"),
            "Until it ends, every fix needs an approval. `incidents` lists all incidents.",
        ),
        false => (
            Tone::Good,
            format!("The alert storm in {cluster} is over"),
            "Fixes that the policy allows run without an approval again.",
        ),
    };
    Card {
        cluster: Some(badge(cluster, labels)),
        text: Some(Shown::own(text)),
        guard: guard::cluster(cluster).into(),
        ..Card::titled(tone, title)
    }
}

/// The request that should fix the incident, with its state.
type Fix = Option<(RequestId, RequestState)>;

fn is_approved(fix: Fix) -> bool {
    matches!(fix, Some((_, RequestState::Approved | RequestState::Running | RequestState::Verifying)))
}

fn tone(incident: &Incident, handling: &Handling, fix: Fix) -> Tone {
    match (&incident.end, &handling.execution) {
        (Some(end), _) => end_tone(end),
        (None, Some(execution)) if matches!(execution.task, Task::Ask { .. }) && !is_approved(fix) => {
            Tone::Waiting
        }
        (None, Some(_)) => Tone::Working,
        (None, None) if incident.attended_by().is_some() => Tone::Working,
        (None, None) if incident.escalated.is_some() => Tone::Urgent,
        (None, None) => Tone::Bad,
    }
}

pub fn end_tone(end: &End) -> Tone {
    if *end == End::Expired { Tone::Neutral } else { Tone::Good }
}

/// Returns the end of an incident in a few words, such as `Healed`.
pub fn end(end: &End) -> String {
    match end {
        End::Healed { .. } => "Healed".into(),
        End::TakenOver { by } => format!("Resolved after takeover by {by}"),
        End::Escalated { .. } => "Resolved after escalation".into(),
        // Petrel does not know what resolved the incident: a person, the cluster, or an undo.
        End::Itself => "Resolved".into(),
        End::Expired => "Alert expired".into(),
    }
}

fn status(incident: &Incident, handling: &Handling, fix: Fix) -> String {
    let times = &incident.times;
    match (&incident.end, incident.attended_by(), &handling.execution) {
        (Some(end @ End::Healed { .. }), ..) => {
            let lasted = incident.recovered_at().map(|at| at.duration_since(times.began).as_secs());
            format!("{} in {}", self::end(end), length(lasted.unwrap_or_default()))
        }
        // Only the adoption of unsigned history ends an incident without a recovery.
        (Some(End::Itself), ..) if times.recovered.is_none() => "Closed by an upgrade".into(),
        (Some(end), ..) => self::end(end),
        (_, Some(by), _) => format!("Taken over by {by}"),
        (.., Some(execution)) => match execution.task {
            Task::Ask { .. } if matches!(fix, Some((_, RequestState::Awaiting))) => "Needs approval".into(),
            Task::Ask { .. } if !is_approved(fix) => "Fix requested".into(),
            Task::Verify { .. } | Task::AwaitEnd { .. } => "Verifying".into(),
            Task::Ask { .. } | Task::Wait { .. } | Task::Tell => "Healing".into(),
        },
        _ if incident.escalated.is_some() => "Escalated".into(),
        _ => "Open".into(),
    }
}

/// Returns the tone and status of an incident in lists, without loading the request of its fix.
pub fn tone_and_status(incident: &Incident, handling: &Handling, needs_approval: bool) -> (Tone, String) {
    let state = if needs_approval { RequestState::Awaiting } else { RequestState::Running };
    let fix = handling.request.map(|request| (request, state));
    (tone(incident, handling, fix), status(incident, handling, fix))
}

fn text(
    incident: &Incident,
    handling: &Handling,
    alerts: &[(Alert, Event)],
    fix: Fix,
    has_reason_field: bool,
) -> Shown {
    let summary = alert_texts::summary(&handling.evidence, alerts);
    let healing = match (&incident.end, &handling.execution) {
        (Some(_), _) => None,
        (_, Some(execution)) if matches!(fix, Some((_, RequestState::Awaiting))) => {
            Some(format!("Rule \"{}\" proposes a fix. It starts after an approval.", execution.rule))
        }
        (_, Some(execution)) if execution.retrying_since.is_some() => {
            Some(format!("Rule \"{}\" cannot plan its step now, and is trying again.", execution.rule))
        }
        (_, Some(execution)) => Some(format!("Rule \"{}\" is running.", execution.rule)),
        (None, None) => why_no_fix(handling).map(|(words, why)| match has_reason_field {
            true => format!("{words}."),
            false => format!("{words}: {why}."),
        }),
    };
    let inherited =
        incident.taken.as_ref().filter(|_| incident.end.is_none() && incident.attended_by().is_none());
    let inherited = inherited.map(|(by, at)| {
        let is_other =
            incident.taken_for.as_ref().is_some_and(|seen| seen.names.is_disjoint(&incident.names));
        let is_new = is_other || *at >= incident.times.detected;
        let what = if is_new { "A new problem began" } else { "The problem returned" };
        format!("{what} after {by} took over. No fix runs by itself until somebody hands the incident back.")
    });
    let is_idle = incident.end.is_none() && handling.execution.is_none();
    let healing = healing.map(|text| match is_idle && !has_reason_field && handling.plan_error.is_some() {
        true => Shown::free(text, "No automatic fix: a step could not start."),
        false => Shown::own(text),
    });
    let names = BTreeSet::from_iter(alerts.iter().map(|(alert, _)| without_backticks(&alert.name)));
    if incident.harm_ended.is_some() && !names.is_empty() {
        let names = Vec::from_iter(names).join(" + ");
        let left = Shown::own(format!("The harm has ended. Still firing: {names}."));
        return Shown::join([left].into_iter().chain(healing), "\n");
    }
    let relapse = handling.relapse.as_ref().map(|relapse| Shown::own(relapse.to_string()));
    Shown::join(summary.into_iter().chain(relapse).chain(inherited.map(Shown::own)).chain(healing), "\n")
}

/// Returns a heading and the reason why no healing rule acts. The reason can quote the result of a
/// fix, which some readers of the incident may not see.
fn why_no_fix(handling: &Handling) -> Option<(&'static str, &str)> {
    match (&handling.stop_reason, &handling.note) {
        (Some(stop_reason), _) => Some(("No more automatic fixes", stop_reason)),
        (None, Some(note)) => Some(("No automatic fix for now", note)),
        (None, None) => None,
    }
}

/// Describes how far a fix by a rule has come. `state` is the state of its request, if known.
pub fn fix_result(
    healing: &Healing,
    handling: &Handling,
    state: Option<RequestState>,
) -> (Tone, &'static str) {
    let task = handling.execution.as_ref().map(|execution| &execution.task);
    match (healing.result, task) {
        (None, _) if state == Some(RequestState::Awaiting) => (Tone::Waiting, "needs approval"),
        (None, Some(Task::Verify { .. })) => (Tone::Working, "waiting for the alerts to end"),
        (None, Some(Task::AwaitEnd { .. })) => (Tone::Working, "waiting for Alertmanager to report the end"),
        (None, Some(Task::Wait { .. })) => (Tone::Working, "waiting before the rule continues"),
        (None, _) => (Tone::Working, "in progress"),
        (Some(HealingResult::Effective), _) if healing.awaits.is_some() => {
            (Tone::Working, "done, but the alert has not ended")
        }
        (Some(HealingResult::Effective), _) => (Tone::Good, "helped"),
        (Some(HealingResult::Ineffective), _) if state == Some(RequestState::Cancelled) => {
            (Tone::Bad, "cancelled, and the problem remained")
        }
        (Some(HealingResult::Ineffective), _) => (Tone::Bad, "did not help"),
        (Some(HealingResult::NotDone), _) if healing.is_partial => {
            (Tone::Neutral, "stopped before its last step")
        }
        (Some(HealingResult::NotDone), _) if state == Some(RequestState::Denied) => {
            (Tone::Neutral, "denied, nothing was changed")
        }
        (Some(HealingResult::NotDone), _) => (Tone::Neutral, "nothing was changed"),
    }
}

fn step(healing: &Healing, handling: &Handling, fix: Fix) -> StepLine {
    let state = fix.filter(|(request, _)| *request == healing.request).map(|(_, state)| state);
    let (tone, result) = fix_result(healing, handling, state);
    let state = match tone {
        // A partial fix has changed the cluster, so "not run" would mislead.
        Tone::Neutral if healing.is_partial => StepLineState::Failed,
        Tone::Neutral => StepLineState::NotRun,
        Tone::Waiting => StepLineState::Waiting,
        Tone::Working => StepLineState::Working,
        Tone::Good => StepLineState::Done,
        Tone::Bad | Tone::Urgent => StepLineState::Failed,
    };
    StepLine { state, text: format!("{}: {result}", healing.words()) }
}

fn buttons(incident: &Incident) -> Vec<Button> {
    let details = Button::action(ButtonAction::Details, "Details", ButtonStyle::Plain);
    if incident.end.is_some() {
        return vec![details];
    }
    // Show both "Take over" and "Hand back" if the takeover was inherited from an earlier incident.
    let take = incident
        .attended_by()
        .is_none()
        .then(|| Button::action(ButtonAction::TakeOver, "Take over", ButtonStyle::Plain));
    let back = incident
        .taken
        .is_some()
        .then(|| Button::action(ButtonAction::HandBack, "Hand back", ButtonStyle::Plain));
    take.into_iter()
        .chain(back)
        .chain([Button::action(ButtonAction::Silence, "Silence for 1 h", ButtonStyle::Plain), details])
        .collect()
}

/// Omits the time since the start, because chats do not update it.
fn started(at: Timestamp, ended: Option<Timestamp>) -> String {
    match ended {
        Some(ended) => format!("{}, lasted {}", time(at), length(ended.duration_since(at).as_secs())),
        None => time(at),
    }
}
