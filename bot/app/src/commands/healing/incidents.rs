//! The commands about incidents, such as `incidents`, `take`, `silence` and `unblock`.

use super::intervene::{self, intervene, no_such_incident};
use crate::App;
use crate::access::guard::{self, Guard};
use crate::cards::{self, Button, Card, CardField, Table, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::only_one;
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use heal::react::people::Intervention;
use jiff::{SignedDuration, Timestamp};
use ledger::IncidentFilter;
use model::incident::{CircuitBreaker, Handling, Incident, Silence};
use model::{IncidentId, RequestId};

const MAX_INCIDENTS: u32 = 50;
const MAX_UNBLOCK_BUTTONS: usize = 3;

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let open_only = !command.matches.get_flag("all");
    let filter = IncidentFilter { open: open_only, limit: MAX_INCIDENTS, ..IncidentFilter::default() };
    let page = command.matches.get_one::<u32>("page").copied().unwrap_or(1);
    let list = app.worst_incidents_for(&caller.who, filter, page, caller.now).await?;
    let (found, all) = (&list.rows, if open_only { "" } else { " --all" });
    let mut guards: Vec<Guard> =
        found.iter().map(|(incident, _)| guard::incident(&incident.group).into()).collect();
    let (mut blocked, mut buttons) = (Vec::new(), Vec::new());
    for CircuitBreaker { rule, target, .. } in app.ledger.incidents().blocked_breakers(None).await? {
        let access = guard::incident(&target);
        if app.may_query(&caller.who, &access, caller.now).is_ok() {
            let newest =
                IncidentFilter { group: Some(target.clone()), limit: 1, ..IncidentFilter::default() };
            let newest = app.ledger.incidents().find_incidents(&newest).await?.pop();
            let line = newest.map(|(incident, _)| {
                format!("unblock {} --rule {}", incident.id.short(), shell_words::quote(&rule))
            });
            let how = line.as_ref().map(|line| format!(": `{line}`"));
            let (id, label) =
                (format!("unblock-{}", buttons.len()), format!("Unblock {rule} for {}", target.place()));
            buttons.extend(line.map(|line| Button::command(&id, &label, line)));
            blocked.push((
                "Blocked".to_string(),
                format!("Rule \"{rule}\" for {target}{}", how.unwrap_or_default()),
            ));
            guards.push(access.into());
        }
    }
    let header = ["id", "since", "severity", "cluster", "where", "what", "state"];
    let awaiting = app.requests_needing_approval().await?;
    let silences = app.ledger.incidents().silences(caller.now).await?;
    let links = found.iter().map(|(incident, _)| format!("/incidents/{}", incident.id));
    let next = format!("incidents{all} --page {}", page + 1);
    buttons.truncate(MAX_UNBLOCK_BUTTONS);
    buttons.extend(list.more_text().map(|_| Button::command("next", "Next page", next.clone())));
    Ok(Reply::public(Card {
        buttons,
        text: match list.more_text() {
            Some(more) => Some(Shown::own(format!("{more}: `{next}`"))),
            None => found.is_empty().then(|| "None.".into()),
        },
        fields: blocked.into_iter().map(CardField::own).collect(),
        footer: Some("`incident <ID>` shows details.".into()),
        guard: Guard::all(guards),
        table: Table::new(&header, found.iter().map(|one| row(one, &awaiting, &silences, caller.now)), links),
        ..Card::titled(Tone::Neutral, format!("Incidents ({})", found.len()))
    }))
}

fn row(
    (incident, handling): &(Incident, Handling),
    awaiting: &[RequestId],
    silences: &[Silence],
    now: Timestamp,
) -> Vec<String> {
    let state = match (&incident.end, incident.attended_by(), &handling.execution) {
        (Some(end), ..) => draw::incident_end(end),
        (_, Some(by), _) => format!("taken over by {by}"),
        (.., Some(_)) if handling.request.is_some_and(|request| awaiting.contains(&request)) => {
            "needs approval".into()
        }
        (.., Some(execution)) => format!("rule \"{}\"", execution.rule),
        _ => {
            let state = if incident.escalated.is_some() { "escalated" } else { "open" };
            Silence::of_incident(silences, incident, handling, now).map_or(state.into(), Silence::words)
        }
    };
    vec![
        incident.id.short(),
        draw::time(incident.times.began),
        incident.severity.word().into(),
        incident.group.cluster().unwrap_or("?").to_string(),
        incident.group.place(),
        incident.problem(),
        state,
    ]
}

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let id = find_id(app, caller, command).await?;
    if let Some(room) = &caller.room {
        app.ledger.chat().unfold(id.0, room).await?;
    }
    let card = cards::incident::incident(app, id, true, caller.now).await?;
    Ok(match card.and_then(|card| app.card_for_person(&caller.who, card, caller.now)) {
        Some(card) => Reply::public(card),
        None => Reply::private_error(no_such_incident()),
    })
}

pub async fn take(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let back = command.matches.get_flag("back");
    let intervention = if back { Intervention::HandBack } else { Intervention::TakeOver };
    let id = find_id(app, caller, command).await?;
    Ok(intervene(app, &caller.actor, id, &intervention, &caller.key, caller.now).await?)
}

pub async fn silence(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let lasts = command.matches.get_one::<SignedDuration>("lasts").copied();
    let lasts = lasts.unwrap_or(SignedDuration::from_hours(1));
    let why = command.why().unwrap_or_default();
    let id = find_id(app, caller, command).await?;
    let intervention = match command.matches.get_flag("end") {
        true => Intervention::EndSilence,
        false => Intervention::Silence { lasts, why },
    };
    Ok(intervene(app, &caller.actor, id, &intervention, &caller.key, caller.now).await?)
}

pub async fn resolve(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let intervention = Intervention::Resolve { why: command.why().unwrap_or_default() };
    let id = find_id(app, caller, command).await?;
    Ok(intervene(app, &caller.actor, id, &intervention, &caller.key, caller.now).await?)
}

pub async fn unblock(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let id = find_id(app, caller, command).await?;
    Ok(intervene::unblock(app, &caller.actor, id, command.text("rule"), caller.now).await?)
}

/// Finds the incident with the id `<ID>`. Stops with a card if the id is ambiguous, or if the
/// caller may read no such incident.
pub(crate) async fn find_id(app: &App, caller: &Caller, command: &OwnLine) -> Result<IncidentId, Stop> {
    let text = command.incident().unwrap_or_default();
    let candidates = match text.parse::<IncidentId>() {
        Ok(id) => vec![id],
        Err(_) => app.ledger.incidents().find_incident(text).await?,
    };
    let mut found = Vec::new();
    for id in candidates {
        if app.incident_for(&caller.who, id, caller.now).await?.is_some() {
            found.push(id);
        }
    }
    only_one(found, text, no_such_incident)
}
