//! Applies the ceiling of a room to new messages about incidents: their cards, the notices of rules,
//! and the lines that announce a change of a card. Answers to people, edits and threads are free.

use super::outbox::NEWS;
use crate::App;
use ledger::{Admission, CardSubject, Delivery, LedgerError};
use model::IncidentId;
use model::event::Severity;
use serde::Deserialize;
use uuid::Uuid;

/// Ends the key of a message about a failed page. No summary may hide that nobody was notified, and
/// the pages have their own ceiling.
pub const NOT_PAGED: &str = ":not-paged";

/// Whether the room's summary stands for the message that a delivery would post. Also keeps the
/// summaries that count its incident up to date.
pub(super) async fn is_folded(app: &App, delivery: &Delivery) -> Result<bool, LedgerError> {
    let Some(id) = incident_of(app, delivery).await? else { return Ok(false) };
    let mut admission = Admission::Posted;
    if delivery.message.is_none()
        && delivery.thread.is_none()
        && let Some((incident, _)) = app.ledger.incidents().incident(id).await?
    {
        let is_critical = incident.severity == Severity::CRITICAL && incident.end.is_none();
        admission = app.ledger.chat().admit(delivery, id, is_critical).await?;
    }
    app.ledger.chat().redraw_summaries(id).await?;
    Ok(admission == Admission::Folded)
}

async fn incident_of(app: &App, delivery: &Delivery) -> Result<Option<IncidentId>, LedgerError> {
    match &delivery.subject {
        CardSubject::Incident(id) => Ok(Some(*id)),
        CardSubject::Fixed(notice) if notice.get("healing").is_some() => {
            Ok(IncidentId::deserialize(&notice["incident"]["id"]).ok())
        }
        CardSubject::Fixed(_) => match delivery.key.as_deref().and_then(subject_of_news) {
            Some(subject) => app.ledger.chat().incident_on_card(subject).await,
            None => Ok(None),
        },
        CardSubject::Request(_) | CardSubject::Summary => Ok(None),
    }
}

/// Returns the id of the request or incident whose change the message with this key announces.
fn subject_of_news(key: &str) -> Option<Uuid> {
    key.strip_prefix(NEWS).filter(|key| !key.contains(NOT_PAGED))?.split(':').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_count_but_answers_and_failed_pages_do_not() {
        let id = IncidentId::new().0;
        assert_eq!(subject_of_news(&format!("{NEWS}{id}:console:ops")), Some(id));
        assert_eq!(subject_of_news(&format!("{NEWS}{id}{NOT_PAGED}:console:ops")), None);
        assert_eq!(subject_of_news(&format!("inbox:{id}")), None);
    }
}
