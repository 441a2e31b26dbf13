//! The command `why` names the faults of a workload, a Service, a namespace or an incident. For an
//! incident, it also asks the language model of `workers::investigate`, if there is one.

use super::incidents::find_id;
use super::intervene::no_such_incident;
use crate::App;
use crate::access::{Guard, permission};
use crate::cards::{Button, Card, CardField, FieldRole, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::target;
use crate::commands::people::identities;
use crate::commands::reply::{Caller, CommandResult, Reply, Stop};
use crate::shown::Shown;
use actions::policy::{self, Access};
use diagnosis::{Alert, ChangeKind, Finding, Fix, Scope};
use heal::why::{Limits, Question, ReadRight, Report, ask, scope_of};
use ledger::{Investigation, LedgerError};
use model::IncidentId;
use model::event::Event;
use model::outcome::plain;

/// Maximum number of investigations per person and hour.
const PER_HOUR: u32 = 10;
const MAX_FINDINGS: usize = 8;
const MAX_BUTTONS: usize = 3;

pub async fn answer(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    if command.incident().is_some() {
        return of_incident(app, caller, find_id(app, caller, command).await?).await;
    }
    let target = target(command)?;
    match scope_of(&target.kind, target.namespace.as_deref().unwrap_or("NAME"), &target.name) {
        Ok(scope) => diagnose(app, caller, &target.cluster, scope, None).await,
        Err(why) => Ok(Reply::private_error(Card::titled(Tone::Bad, draw::upper(&why)))),
    }
}

async fn of_incident(app: &App, caller: &Caller, id: IncidentId) -> CommandResult {
    let Some((incident, handling)) = app.incident_for(&caller.who, id, caller.now).await? else {
        return Ok(Reply::private_error(no_such_incident()));
    };
    let (group, event) = (&incident.group, handling.leading_event());
    let cluster = group.cluster().filter(|name| app.clusters.get(name).is_ok());
    let subject = event.and_then(|event| heal::subject_of(group, event));
    let alert = match subject.as_ref().zip(event).filter(|_| incident.end.is_none()) {
        Some((subject, event)) => Some((heal::alert_about(&app.ledger, subject, event).await, event)),
        None => None,
    };
    let scope = subject.map(Scope::Workload).or(group.namespace().map(|name| Scope::Namespace(name.into())));
    let mut reply = match cluster.zip(scope) {
        Some((cluster, scope)) => diagnose(app, caller, cluster, scope, alert).await?,
        None => Reply::private(Card::titled(Tone::Neutral, "The alert names nothing that Petrel can read")),
    };
    if let Reply::Public(card) | Reply::Private(card) | Reply::PrivateError(card) = &mut reply {
        card.link = Some(format!("/incidents/{id}"));
        if incident.end.is_some() {
            card.prepend_text("The incident has ended. This is the present state.".into());
        }
        if let Some(note) = investigate(app, caller, id).await? {
            card.prepend_text(note);
        }
    }
    Ok(reply)
}

/// Answers from what the caller may read (G13).
async fn diagnose(
    app: &App,
    caller: &Caller,
    cluster: &str,
    scope: Scope,
    alert: Option<(Alert, &Event)>,
) -> Result<Reply, Stop> {
    let (alert, event) = alert.unzip();
    let Caller { who, now, .. } = caller;
    let access = |query: &str, namespace: &str| {
        let scope =
            if namespace.is_empty() { policy::Scope::Cluster } else { policy::Scope::of(Some(namespace)) };
        Access { query: query.into(), cluster: cluster.into(), scope }
    };
    let to_read =
        |namespace: &str| [permission::DESCRIBE, permission::EVENTS].map(|query| access(query, namespace));
    let home = match &scope {
        Scope::Namespace(name) => name.clone(),
        Scope::Workload(object) => object.namespace.clone(),
    };
    let [describe, events] = to_read(&home);
    app.may_query(who, &events, *now)?;
    let client = app.client_for(who, &describe, *now)?;
    let rights = |namespace: &str| {
        let may = |access: &Access| app.may_query(who, access, *now).is_ok();
        match (to_read(namespace).iter().all(may), may(&access(permission::LOGS, namespace))) {
            (false, _) => ReadRight::Nothing,
            (true, false) => ReadRight::Objects,
            (true, true) => ReadRight::Logs,
        }
    };
    // The inventory has objects that the person's own account may not read.
    let ledger = client.user().is_none().then_some(&app.ledger);
    let question = Question {
        cluster: &client,
        ledger,
        sharing: None,
        scope,
        alert,
        now: *now,
        limits: Limits::PERSON,
        rights: &rights,
    };
    let badge = Some(draw::badge(cluster, client.labels()));
    Ok(match Box::pin(ask(question)).await {
        Ok(mut report) => {
            if let Some(event) = event {
                Box::pin(heal::acquit_release(&client, &app.ledger, event, &mut report)).await?;
            }
            Box::pin(heal::why::choose_rollbacks(&client, ledger, &mut report)).await;
            let logs = report.logs_of.iter().map(|namespace| access(permission::LOGS, namespace));
            let needs =
                report.namespaces.iter().chain([&home]).flat_map(|namespace| to_read(namespace)).chain(logs);
            Reply::public(Card {
                cluster: badge,
                guard: Guard::all(needs.map(Guard::from)),
                ..card(&report, cluster)
            })
        }
        Err(error) => Reply::private_error(Card {
            cluster: badge,
            guard: describe.into(),
            is_outage: error.is_unavailable(),
            ..Card::titled(Tone::Bad, draw::upper(&error.to_string()))
        }),
    })
}

fn card(report: &Report, cluster: &str) -> Card {
    let shown = || report.findings.iter().take(MAX_FINDINGS);
    let mut fields = Vec::from_iter(shown().map(|finding| section(report, finding)));
    let gaps = report.gaps().map(|gaps| CardField::new("Not checked", Shown::own(plain(&gaps))));
    fields.extend(gaps.map(|field| field.with_role(FieldRole::Section)));
    let buttons = shown().enumerate().filter_map(|(position, finding)| button(finding, cluster, position));
    let text = match report.findings.len() {
        0 => Some(report.coverage()),
        count => (count > MAX_FINDINGS).then(|| format!("These are the first {MAX_FINDINGS}.")),
    };
    Card {
        text: text.map(Shown::own),
        fields,
        buttons: buttons.take(MAX_BUTTONS).collect(),
        ..Card::titled(if report.findings.is_empty() { Tone::Neutral } else { Tone::Bad }, report.headline())
    }
}

/// Says what is wrong and since when, then the evidence, then what to do.
fn section(report: &Report, finding: &Finding) -> CardField {
    let words = finding.explain(report.now);
    let doubt = if finding.unsure { " (not sure)" } else { "" };
    let heading = format!("{}{doubt}: {}", words.title, report.name(&finding.object));
    let mut lines = vec![Shown::own(words.what)];
    lines.extend(words.since.map(Shown::own));
    lines.extend(words.evidence.into_iter().map(|line| match line.is_private {
        true => Shown::free(line.text, ""),
        false => Shown::own(line.text),
    }));
    lines.extend(report.affected(finding).map(|names| Shown::own(format!("Also affected: {names}."))));
    lines.push(Shown::own(format!("To do: {}", words.advice)));
    CardField::new(&heading, Shown::join(lines, "\n")).with_role(FieldRole::Section)
}

fn button(finding: &Finding, cluster: &str, position: usize) -> Option<Button> {
    let fix = finding.fix.as_ref()?;
    let (object, namespace) = Report::typed(fix)?;
    let (label, line) = match fix {
        Fix::Rollback { workload, .. } => {
            (format!("Roll back {}", workload.name), format!("rollback {object}"))
        }
        Fix::Scale { workload, replicas } => {
            (format!("Scale {} to {replicas}", workload.name), format!("scale {object} {replicas}"))
        }
        Fix::Revert { object: deleted } if finding.change.as_ref()?.kind == ChangeKind::Deletion => {
            (format!("Restore {}", deleted.name), format!("restore {object}"))
        }
        Fix::Revert { object: changed } => {
            (format!("Show versions of {}", changed.name), format!("versions {object}"))
        }
    };
    Some(Button::command(&format!("fix-{position}"), &label, format!("{line} -n {namespace} -c {cluster}")))
}

/// Asks the language model, and returns a sentence about that. An agent asks no other model.
async fn investigate(
    app: &App,
    caller: &Caller,
    incident: IncidentId,
) -> Result<Option<String>, LedgerError> {
    let Some(model) = app.config.investigate.as_ref().filter(|_| !caller.actor.is_agent()) else {
        return Ok(None);
    };
    let Caller { key, actor, room, now, .. } = caller.clone();
    let answers_on = if room.is_some() { "here" } else { "on the page of the incident" };
    let identities = identities(app, &caller.who.person.0).await?;
    let asked = Investigation { key, incident, actor, room, asked_at: now };
    Ok(Some(match app.ledger.incidents().begin_investigation(&asked, &identities, PER_HOUR).await? {
        Some(next) => format!(
            "You have asked the model {PER_HOUR} times in an hour. Ask again after {}.",
            draw::time(next)
        ),
        None => format!(
            "The model {} is looking too. Petrel posts the answer {answers_on} within {:#}.",
            model.model, model.within
        ),
    }))
}
