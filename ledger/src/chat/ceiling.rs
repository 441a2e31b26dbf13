//! The ceiling for new messages about incidents. A room gets a few each minute, and one summary
//! stands for the rest. All replicas count in the table `admission`, under a lock of the room.

use crate::database::time::utc;
use crate::{Chat, Delivery, Result, Wake, sql};
use jiff::SignedDuration;
use model::{Actor, CardId, IncidentId, RoomId};
use uuid::Uuid;

const WINDOW: SignedDuration = SignedDuration::from_mins(1);
/// Maximum number of new cards about incidents that a room gets within [`WINDOW`]. The lines that
/// announce changes of cards are counted apart, so that they take no card's place.
const CEILING: i64 = 10;
/// The last places are for critical incidents, so that a burst of warnings does not hide one.
const RESERVED: i64 = 3;
/// After this time without an addition to a summary, the next flood gets a new message.
const SUMMARY_GAP: SignedDuration = SignedDuration::from_mins(10);

/// What a room gets for a message about an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Posted,
    /// The room's summary stands for the message.
    Folded,
}

impl Chat<'_> {
    /// Decides whether a delivery may post a new message about an incident, and gives the room a
    /// summary if not. The decision stays, unless a folded incident becomes critical.
    /// Call [`Chat::redraw_summaries`] afterwards.
    pub async fn admit(
        self,
        delivery: &Delivery,
        incident: IncidentId,
        is_critical: bool,
    ) -> Result<Admission> {
        let now = self.now();
        let query = sqlx::query_scalar!(
            r#"/* ceiling.admit */ select admit($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12) as "is_posted!""#,
            delivery.card.0,
            delivery.room.0,
            incident.0,
            is_critical,
            utc(now),
            if is_critical { CEILING } else { CEILING - RESERVED },
            utc(now - WINDOW),
            Delivery::NEWS,
            delivery.is_news(),
            utc(now - SUMMARY_GAP),
            CardId::new().0,
            delivery.only_for.as_ref().map(Actor::as_str)
        );
        let is_posted = query.fetch_one(&self.pool).await.map_err(sql("admit a message to a room"))?;
        Ok(if is_posted { Admission::Posted } else { Admission::Folded })
    }

    /// Posts the card of a request or an incident, if a summary has stood for it in this room.
    pub async fn unfold(self, subject: Uuid, room: &RoomId) -> Result<()> {
        let query = sqlx::query!(
            "/* ceiling.unfold */ with unfolded as (
                 update admission set is_posted = true
                 where room = $2 and not is_posted and card in (select id from card where request = $1 or incident = $1)
                 returning card
             )
             update card set version = version + 1 where id in (select card from unfolded)",
            subject,
            room.0
        );
        if query.execute(&self.pool).await.map_err(sql("unfold a card"))?.rows_affected() > 0 {
            self.wake(Wake::Card);
        }
        Ok(())
    }

    /// Redraws the summaries that count an incident.
    pub async fn redraw_summaries(self, incident: IncidentId) -> Result<()> {
        let query = sqlx::query!(
            "/* ceiling.redraw */ update card set version = version + 1 where id in (
                 select c.id from card c
                 where c.id in (select summary from admission where incident = $1 and summary is not null)
                   -- A summary in the queue is drawn anyway. A new version would send it to the end.
                   and not exists (select from delivery d where d.card = c.id and d.shown < d.wanted
                       and d.worker is null and d.given_up_at is null)
                 order by c.id for no key update)",
            incident.0
        );
        if query.execute(&self.pool).await.map_err(sql("redraw summaries"))?.rows_affected() > 0 {
            self.wake(Wake::Card);
        }
        Ok(())
    }

    /// Lists the incidents that a summary stands for.
    pub async fn summarized(self, summary: CardId) -> Result<Vec<IncidentId>> {
        let query = sqlx::query_scalar!(
            "select incident from admission where summary = $1 group by incident order by incident",
            summary.0
        );
        let ids = query.fetch_all(&self.pool).await.map_err(sql("list the incidents of a summary"))?;
        Ok(ids.into_iter().map(IncidentId).collect())
    }

    /// Returns the incident with this id, or the one whose card shows the request with this id.
    pub async fn incident_on_card(self, subject: Uuid) -> Result<Option<IncidentId>> {
        let query = sqlx::query_scalar!(
            r#"select id as "id!" from incident where id = $1
               union all select incident from card where request = $1 and incident is not null"#,
            subject
        );
        let id = query.fetch_optional(&self.pool).await.map_err(sql("find the incident of a message"))?;
        Ok(id.map(IncidentId))
    }
}
