//! The dynamic part of the menu: what needs the person's attention, and their rooms.

use super::chat::readable::message_for;
use actions::policy::Principal;
use app::cards::{Card, UnreadSummary, draw};
use app::settings::Room;
use app::{App, address};
use jiff::Timestamp;
use ledger::{LedgerError, RoomMessage};
use model::event::Severity;
use model::incident::Incident;
use model::{Actor, Person, Request};
use std::collections::BTreeSet;

/// Number of new messages per room to search for one that the person may read.
const MAX_SEARCHED_MESSAGES: u32 = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Menu {
    /// Entries that need the person's attention, most urgent first.
    pub needs: Vec<AttentionLink>,
    /// Number of open incidents that Petrel has not checked for `needs`.
    pub unchecked: usize,
    /// Unread messages about the person's own requests, and break-glass requests by others.
    pub news: Vec<AttentionLink>,
    /// The rooms, each with whether it has new messages.
    pub rooms: Vec<(String, bool)>,
}

/// A menu entry for something that needs the person's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttentionLink {
    /// The path of the page, which also identifies the entry in browser notifications.
    pub link: String,
    /// What to do, such as `Approve`, or what happened, such as `Denied by bob`.
    pub verb: String,
    pub what: String,
    /// The cluster. For a request, also its namespace.
    pub cluster: String,
    /// The reason that somebody gave for a denial.
    pub why: Option<String>,
    /// The severity, if the entry is an incident.
    pub severity: Option<Severity>,
}

impl Menu {
    pub async fn read(
        app: &App,
        actor: &Actor,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Menu, LedgerError> {
        let rooms: Vec<&Room> = app.config.console_rooms().filter(|room| room.has(&who.groups)).collect();
        let room_ids: Vec<_> = rooms.iter().map(|room| room.id.clone()).collect();
        let (needs, new) = futures::try_join!(
            app.needs(who, now),
            app.ledger.chat().unread(&room_ids, actor, MAX_SEARCHED_MESSAGES)
        )?;
        let new = new.into_iter().filter_map(|message| message_for(app, actor, who, message, now));
        let new: Vec<RoomMessage> = new.collect();
        let news = new.iter().filter_map(|message| AttentionLink::news(message, who)).collect();
        let new: BTreeSet<&str> = new.iter().map(|message| message.room.0.as_str()).collect();
        let approvals = needs.approvals.iter().map(|request| AttentionLink::request("Approve", request));
        let questions = needs.questions.iter().map(|request| AttentionLink::request("Decide", request));
        let (critical, other) = needs.critical_and_other_incidents();
        let [critical, other] =
            [critical, other].map(|all| all.iter().map(|one| AttentionLink::incident("Look at", one)));
        let expiring = needs.expiring.iter().map(|request| AttentionLink::request("Expires soon", request));
        let taken = needs.taken.iter().map(|incident| AttentionLink::incident("Yours", incident));
        Ok(Menu {
            needs: critical
                .chain(approvals)
                .chain(questions)
                .chain(expiring)
                .chain(other)
                .chain(taken)
                .collect(),
            unchecked: needs.unchecked,
            news,
            rooms: rooms
                .iter()
                .map(|room| (room.name().to_string(), new.contains(room.id.0.as_str())))
                .collect(),
        })
    }
}

impl AttentionLink {
    fn request(verb: &str, request: &Request) -> AttentionLink {
        let (what, cluster) = (draw::title(request), draw::place(request));
        AttentionLink {
            link: format!("/requests/{}", request.id),
            verb: verb.into(),
            what,
            cluster,
            why: None,
            severity: None,
        }
    }

    /// Returns a menu entry when the person's own request has ended or needs a new approval, or
    /// when somebody else has used break-glass. The entry links to the message in its room, and
    /// disappears once the person has read it.
    fn news(message: &RoomMessage, who: &Principal) -> Option<AttentionLink> {
        let card: Card = serde_json::from_value(message.card.clone()?).ok()?;
        let link = format!("{}#m{}", address::room(message.room.local_id()), message.id);
        AttentionLink::of_card(card, link, &who.person)
    }

    fn of_card(card: Card, link: String, reader: &Person) -> Option<AttentionLink> {
        let requester = card.guard.requester.as_ref()?;
        let cluster = card.cluster.as_ref().map(|cluster| cluster.name.clone()).unwrap_or_default();
        let (verb, what, why) = match card.news? {
            UnreadSummary::Update { change, result, is_denial } if requester == reader => {
                (draw::upper(&result), change, card.text.filter(|_| is_denial).map(|text| text.to_string()))
            }
            UnreadSummary::BreakGlass { change } if requester != reader => {
                (format!("Break-glass by {requester}"), change, None)
            }
            UnreadSummary::Update { .. } | UnreadSummary::BreakGlass { .. } => return None,
        };
        Some(AttentionLink { link, verb, what, cluster, why, severity: None })
    }

    fn incident(verb: &str, incident: &Incident) -> AttentionLink {
        AttentionLink {
            link: format!("/incidents/{}", incident.id),
            verb: verb.into(),
            what: incident.title(),
            cluster: incident.group.cluster().unwrap_or_default().to_string(),
            why: None,
            severity: Some(incident.severity),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use app::cards::Tone;
    use model::examples;
    use std::collections::BTreeMap;

    #[test]
    fn an_update_is_news_for_the_requester_and_break_glass_for_others() {
        let request = examples::request("checkout", examples::allow());
        let update = draw::needs_approval(&request, &BTreeMap::new());
        let break_glass = Card {
            news: Some(UnreadSummary::BreakGlass { change: "restart".into() }),
            guard: update.guard.clone(),
            ..Card::titled(Tone::Urgent, "Restart")
        };
        let verb = |card: &Card, reader: &str| {
            AttentionLink::of_card(card.clone(), String::new(), &Person(reader.into())).map(|need| need.verb)
        };
        assert_eq!(verb(&update, "ann").as_deref(), Some("Approval requested"));
        assert_eq!(verb(&update, "bob"), None);
        assert_eq!(verb(&break_glass, "bob").as_deref(), Some("Break-glass by ann"));
        assert_eq!(verb(&break_glass, "ann"), None);
    }
}
