//! Shows the conflicts between a person's edit of an object and the later changes of others.

use super::versions::{may_read, shown_diff};
use crate::App;
use crate::cards::{Card, Code, Tone, code_span};
use crate::commands::reply::Caller;
use crate::shown::Shown;
use actions::catalogue::EditOrigin;
use cluster::objects::listed;
use ledger::{LedgerError, VersionFilter};

pub struct EditConflict {
    /// Names the fields, and shows what others have changed.
    pub card: Card,
    /// The origin of the edit after the person has seen the card.
    pub origin: EditOrigin,
}

/// Compares an edited file with the newest stored version. Leaves all other problems to the plan, which
/// also compares the edit with the live object.
pub async fn conflict(
    app: &App,
    caller: &Caller,
    origin: EditOrigin,
    file: &str,
) -> Result<Option<EditConflict>, LedgerError> {
    let (inventory, target) = (app.ledger.inventory(), &origin.target);
    if may_read(app, caller, target).await.is_err() {
        return Ok(None);
    }
    let Some(newest) = inventory.versions(&VersionFilter::of(target, 1)).await?.pop() else {
        return Ok(None);
    };
    let fields = origin.conflicts(&app.ledger, file, newest.number).await.unwrap_or_default();
    if fields.is_empty() {
        return Ok(None);
    }
    let seen = inventory.configuration(target, origin.seen).await?.unwrap_or_default();
    let now = inventory.configuration(target, newest.number).await?.unwrap_or_default();
    let fields: Vec<String> = fields.iter().map(|field| code_span(field)).collect();
    let text = format!(
        "You have both changed {}. Nothing was sent, and your text is in the editor below.\n\
         To keep their value, copy it into your text. If you send again, your value replaces theirs. \
         Their other changes stay in both cases.\n\
         Their changes:",
        listed(&fields, " and ")
    );
    let title = format!("Somebody else has changed {} {} while you were editing", target.kind, target.name);
    let code = Code::diff(shown_diff(app, target, seen, now).await);
    let card = Card { text: Some(Shown::own(text)), code: Some(code), ..Card::titled(Tone::Bad, title) };
    Ok(Some(EditConflict { card, origin: EditOrigin { seen: newest.number, ..origin } }))
}
