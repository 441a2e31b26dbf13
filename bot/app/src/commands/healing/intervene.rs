//! Handles `take`, `silence`, `resolve` and `unblock`, typed or clicked.

use crate::App;
use crate::access::guard;
use crate::cards::{Card, Tone};
use crate::commands::reply::Reply;
use crate::shown::Shown;
use actions::policy::{IncidentAction, Principal};
use heal::react::people::{self, Intervention, InterventionOutcome};
use jiff::Timestamp;
use ledger::LedgerError;
use model::incident::Group;
use model::{Actor, IncidentId};

/// Takes an incident over, hands it back, silences it, ends its silence, or resolves it.
pub async fn intervene(
    app: &App,
    actor: &Actor,
    id: IncidentId,
    intervention: &Intervention,
    key: &str,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let action = match intervention {
        Intervention::TakeOver | Intervention::HandBack => IncidentAction::Take,
        Intervention::Silence { .. } | Intervention::EndSilence | Intervention::Resolve { .. } => {
            IncidentAction::Silence
        }
    };
    let who = match authorize(app, actor, id, action, now).await? {
        Allowed::Yes(who, _) => who,
        Allowed::No(reply) => return Ok(reply),
    };
    Ok(match people::intervene(&app.healer, actor, &who.person, id, intervention, key, now).await? {
        InterventionOutcome::Done => {
            // The cards of a waiting fix warn of a takeover, also in rooms without the incident.
            if let Some(fix) =
                app.ledger.incidents().incident(id).await?.and_then(|(_, handling)| handling.request)
            {
                app.ledger.chat().redraw(&[fix]).await?;
            }
            Reply::private(Card::titled(Tone::Good, confirmation_text(intervention, id)))
        }
        InterventionOutcome::Repeated => Reply::private(Card {
            text: Some(Shown::own(format!("`incident {}` shows the current state.", id.short()))),
            ..Card::titled(Tone::Good, "Petrel has already run this command")
        }),
        InterventionOutcome::NotFound => Reply::private_error(no_such_incident()),
        InterventionOutcome::Refused(refusal) => Reply::private_error(Card {
            text: Some(Shown::own(refusal.to_string())),
            ..Card::titled(Tone::Bad, "This is not possible now")
        }),
    })
}

fn confirmation_text(intervention: &Intervention, id: IncidentId) -> String {
    let id = id.short();
    match intervention {
        Intervention::TakeOver => {
            format!(
                "You took over incident {id}. Until you type `take {id} --back`, rules leave its alerts alone, and only propose fixes for new or worse ones."
            )
        }
        Intervention::HandBack => format!("You handed back incident {id}. Rules handle it again."),
        Intervention::Silence { lasts, .. } => format!(
            "Incident {id} is silenced for {lasts:#}. New or worse alerts still get through; `maintenance` hides everything."
        ),
        Intervention::EndSilence => format!("Incident {id} is no longer silenced."),
        Intervention::Resolve { .. } => {
            format!(
                "You resolved the external alerts of incident {id}. Alerts that still fire can return with a later report."
            )
        }
    }
}

/// Unblocks the rules that were blocked for the target of an incident. Only people may do this
/// (G8).
pub async fn unblock(
    app: &App,
    actor: &Actor,
    id: IncidentId,
    rule: Option<&str>,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let (who, group) = match authorize(app, actor, id, IncidentAction::Unblock, now).await? {
        Allowed::Yes(who, group) => (who, group),
        Allowed::No(reply) => return Ok(reply),
    };
    let unblocked = people::unblock(&app.healer, actor, &who.person, &group, rule, now).await?;
    Ok(match unblocked.as_slice() {
        [] => Reply::private_error(Card::titled(Tone::Bad, "No rule is blocked for this target")),
        some => Reply::public(Card {
            guard: guard::incident(&group).into(),
            ..Card::titled(Tone::Good, format!("Unblocked: {}", some.join(", ")))
        }),
    })
}

enum Allowed {
    Yes(Principal, Box<Group>),
    No(Reply),
}

/// Checks whether policy allows a person this action on an incident. Machines are always refused.
async fn authorize(
    app: &App,
    actor: &Actor,
    id: IncidentId,
    action: IncidentAction,
    now: Timestamp,
) -> Result<Allowed, LedgerError> {
    let Some(who) = app.gate.who(actor).await? else {
        return Ok(Allowed::No(Reply::Refused(app.gate.unknown_identity(actor))));
    };
    let policy = app.policy.current();
    if let Err(refusal) = policy.require_person(&who.person) {
        return Ok(Allowed::No(Reply::Refused(refusal)));
    }
    let Some((incident, _)) = app.ledger.incidents().incident(id).await? else {
        return Ok(Allowed::No(Reply::private_error(no_such_incident())));
    };
    let group = incident.group;
    let access = guard::incident(&group);
    // Hide the existence of the incident from people who may not read it.
    if app.may_query(&who, &access, now).is_err() {
        return Ok(Allowed::No(Reply::private_error(no_such_incident())));
    }
    Ok(match app.may_act_on_incident(action, &who, &access, now) {
        Ok(()) => Allowed::Yes(who, Box::new(group)),
        Err(refusal) => Allowed::No(Reply::Refused(refusal)),
    })
}

/// The answer if there is no such incident, or if the person may not read it.
pub fn no_such_incident() -> Card {
    Card {
        text: Some("`incidents` lists open incidents.".into()),
        ..Card::titled(Tone::Bad, "There is no such incident")
    }
}
