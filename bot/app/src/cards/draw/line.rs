//! Cards of one line: the result of a request or incident, and the effect of a typed decision.

use super::{
    badge, length,
    state::{approved_by, end_of_temporary, note, replaced_by, request_tone},
    time,
    title::title,
};
use crate::shown::Shown;
use crate::{
    access::guard::{self, Guard},
    cards::{
        card::{Card, Tone, UnreadSummary},
        visible::without_backticks,
    },
    shown,
};
use jiff::Timestamp;
use ledger::RequestView;
use model::incident::{End, Incident};
use model::outcome::{Headline, without_console};
use model::{Request, RequestState};
use std::collections::BTreeMap;

const NOT_PAGED: &str = "paging failed. Petrel keeps trying; call the person on call yourself";

pub fn result(view: &RequestView, labels: &BTreeMap<String, String>) -> Card {
    let request = &view.request;
    let run = view.run.as_ref();
    let took = run.and_then(|run| Some(run.ended_at?.duration_since(run.started_at?).as_secs()));
    let took = match took {
        Some(seconds @ 1..) => format!(" in {}", length(seconds)),
        Some(_) => " in less than 1 s".into(),
        None => String::new(),
    };
    let headline = request.outcome.as_ref().and_then(|outcome| outcome.headline());
    let (result, reason) = match (request.state, headline, note(request)) {
        (RequestState::Succeeded, ..) => (end_of_temporary(view).unwrap_or(format!("done{took}")), None),
        _ if replaced_by(view).is_some() => ("replaced by a later request".into(), None),
        (RequestState::Denied | RequestState::Cancelled, Some(Headline { result, details }), _) => {
            (without_console(&result), details.as_deref().map(without_console))
        }
        (RequestState::Expired, _, Some(note)) => (note, None),
        (state, _, note) => (state.word().into(), note),
    };
    let mut card = about(request, labels, request_tone(request), &result);
    if request.state == RequestState::Succeeded && end_of_temporary(view).is_none() {
        card.title.push_str(&approval(view));
    }
    // Put the reason into the text: rooms show the title even to people who may not read the
    // request.
    let text = reason.map(|reason| shown::request::state(view, reason));
    Card { finished: text.is_some(), text, ..card }
}

/// Announces that an earlier card in the room now shows a new plan or request that needs approval.
/// The line is never edited, so it names an event and not a state.
pub fn needs_approval(request: &Request, labels: &BTreeMap<String, String>) -> Card {
    let says = if request.revision > 1 {
        "the plan has changed, approval requested again"
    } else {
        "approval requested"
    };
    about(request, labels, Tone::Waiting, says)
}

/// Announces that Petrel soon undoes a temporary change.
pub fn ending(request: &Request, labels: &BTreeMap<String, String>, until: Timestamp) -> Card {
    about(request, labels, Tone::Waiting, &format!("in effect until {}", time(until)))
}

/// Reports what a typed decision did.
pub fn decided(request: &Request, labels: &BTreeMap<String, String>) -> Card {
    let (tone, says) = match request.state {
        RequestState::Awaiting => (Tone::Waiting, "your approval counts, and more are needed"),
        RequestState::Approved => (Tone::Working, "approved"),
        RequestState::Denied => (Tone::Neutral, "denied"),
        RequestState::Cancelled => (Tone::Neutral, "withdrawn"),
        _ if request.cancel.is_some() && request.plan.is_temporary() => (Tone::Working, "it ends now"),
        _ if request.cancel.is_some() => (Tone::Working, "it stops at the next safe point"),
        _ => (Tone::Working, "your decision counts"),
    };
    about(request, labels, tone, says)
}

/// Answers a command that asks for the present state, and has thereby withdrawn this request.
pub fn taken_back(request: &Request, labels: &BTreeMap<String, String>) -> Card {
    about(request, labels, Tone::Good, "withdrawn, so the target stays as it is")
}

/// A message that a runbook posts. It can contain values from the cluster.
pub fn message(request: &Request, labels: &BTreeMap<String, String>, text: &str) -> Card {
    let text = Some(Shown::own(without_backticks(text)));
    Card { title: title(request), text, news: None, ..about(request, labels, Tone::Neutral, "") }
}

fn about(request: &Request, labels: &BTreeMap<String, String>, tone: Tone, says: &str) -> Card {
    let (change, is_denial) = (title(request), request.state == RequestState::Denied);
    Card {
        cluster: Some(badge(&request.plan.target.cluster, labels)),
        link: Some(format!("/requests/{}", request.id)),
        news: Some(UnreadSummary::Update { change: change.clone(), result: says.into(), is_denial }),
        guard: Guard::request(request),
        ..Card::titled(tone, format!("{change}: {says}"))
    }
}

/// Reports how an incident ended. `fix` is the request that healed it. Returns `None` if the
/// incident ended without any action by people or Petrel.
pub fn recovery(
    incident: &Incident,
    fix: Option<&RequestView>,
    labels: &BTreeMap<String, String>,
) -> Option<Card> {
    let lasted = length(incident.times.recovered?.duration_since(incident.times.began).as_secs());
    let end = incident.end.as_ref()?;
    let says = match end {
        End::Healed { .. } => format!("healed in {lasted}{}", fix.map(approval).unwrap_or_default()),
        End::TakenOver { by } => format!("recovered after {lasted}, taken over by {by}"),
        End::Escalated { .. } => format!("recovered after {lasted}"),
        End::Expired if incident.escalated.is_some() || incident.taken.is_some() => {
            "closed, because its alert has expired".into()
        }
        End::Itself | End::Expired => return None,
    };
    Some(Card {
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        link: Some(format!("/incidents/{}", incident.id)),
        guard: Guard::incident(&incident.group),
        ..Card::titled(super::end_tone(end), format!("{}: {says}", incident.group.place()))
    })
}

/// Says that the paging service has not accepted the page about an incident.
pub fn not_paged(incident: &Incident, labels: &BTreeMap<String, String>) -> Card {
    Card {
        cluster: incident.group.cluster().map(|cluster| badge(cluster, labels)),
        link: Some(format!("/incidents/{}", incident.id)),
        guard: Guard::incident(&incident.group),
        ..Card::titled(Tone::Urgent, format!("{}: {NOT_PAGED}", incident.group.place()))
    }
}

pub fn storm_not_paged(cluster: &str, labels: &BTreeMap<String, String>) -> Card {
    Card {
        cluster: Some(badge(cluster, labels)),
        guard: guard::cluster(cluster).into(),
        ..Card::titled(Tone::Urgent, format!("Alert storm in {cluster}: {NOT_PAGED}"))
    }
}

fn approval(view: &RequestView) -> String {
    approved_by(view).map(|names| format!(", approved by {names}")).unwrap_or_default()
}
