//! The command `why` starts an investigation of an incident by a language model, in
//! `workers::investigate`.

use super::incidents::find_id;
use crate::App;
use crate::cards::{Card, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::people::identities;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use ledger::Investigation;
use model::Refusal;

/// Maximum number of investigations per person and hour.
const PER_HOUR: u32 = 10;

pub async fn investigate(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let incident = find_id(app, caller, command).await?;
    let link = Some(format!("/incidents/{incident}"));
    let Some(model) = &app.config.investigate else {
        let text = "To use this command, an administrator must add the section [investigate] to petrel.toml. \
                    To see what changed before an incident without a model, use `incident <ID>`.";
        let card = Card::titled(Tone::Bad, "No language model is configured");
        return Ok(Reply::private_error(Card { text: Some(Shown::own(text)), link, ..card }));
    };
    let Caller { key, actor, room, now, .. } = caller.clone();
    let answers_on = if room.is_some() { "here" } else { "on the page of the incident" };
    let identities = identities(app, &caller.who.person.0).await?;
    let asked = Investigation { key, incident, actor, room, asked_at: now };
    if let Some(next) = app.ledger.incidents().begin_investigation(&asked, &identities, PER_HOUR).await? {
        let next = draw::time(next);
        let reason = format!("You have asked the model {PER_HOUR} times in an hour. Ask again after {next}.");
        return Ok(Reply::Refused(Refusal::Policy { reason }));
    }
    let text = format!("Petrel posts the answer {answers_on} within {:#}.", model.within);
    let title = format!("The model {} is looking for the cause", model.model);
    Ok(Reply::private(Card { text: Some(Shown::own(text)), link, ..Card::titled(Tone::Working, title) }))
}
