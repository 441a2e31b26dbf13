//! Removes the parts and buttons of a card that its reader may not see or use.

use super::{
    guard::{Guard, GuardedPart},
    is_approver,
};
use crate::App;
use crate::cards::{Button, ButtonAction, Card};
use crate::settings::Room;
use actions::policy::{Access, IncidentAction, Principal};
use jiff::Timestamp;
use model::RoomId;

impl App {
    /// Removes the parts of a card that `who` may not read, and the buttons that they may not
    /// click. Returns `None` if they may not read the card.
    pub fn card_for_person(&self, who: &Principal, card: Card, now: Timestamp) -> Option<Card> {
        let card = readable_card(card, &|guard| self.may_read(who, guard, now))?;
        Some(self.card_with_buttons_for(who, card, now))
    }

    /// Removes the buttons that `who` may not click, also from the attached incident.
    pub fn card_with_buttons_for(&self, who: &Principal, mut card: Card, now: Timestamp) -> Card {
        card.incident =
            card.incident.map(|incident| Box::new(self.card_with_buttons_for(who, *incident, now)));
        let guard = &card.guard;
        card.buttons.retain(|button| self.may_click(who, guard, &button.id, now));
        // Show an approver "Deny" instead of "Cancel", which is for the requester.
        if card.buttons.iter().any(|button| button.is(ButtonAction::Deny)) {
            card.buttons.retain(|button| !button.is(ButtonAction::Cancel));
        }
        card
    }

    fn may_click(&self, who: &Principal, guard: &Guard, button_id: &str, now: Timestamp) -> bool {
        let policy = self.policy.current();
        let is_requester = guard.requester.as_ref() == Some(&who.person);
        let may_act = |action| {
            guard
                .needs
                .first()
                .is_none_or(|access| self.may_act_on_incident(action, who, access, now).is_ok())
        };
        // Petrel checks commands and links when people use them.
        let Some(action) = ButtonAction::named(button_id) else { return true };
        match action {
            ButtonAction::Approve | ButtonAction::Deny if guard.voters.contains(&who.person) => false,
            // The requester may not vote, except if a running request asks for approval without
            // naming approvers.
            ButtonAction::Approve | ButtonAction::Deny | ButtonAction::Skip => {
                guard.approvers.is_empty() || (!is_requester && is_approver(&policy, who, guard))
            }
            ButtonAction::Cancel
            | ButtonAction::Stop
            | ButtonAction::Retry
            | ButtonAction::Undo
            | ButtonAction::PullRequest => {
                is_requester || guard.approvers.is_empty() || is_approver(&policy, who, guard)
            }
            ButtonAction::TakeOver | ButtonAction::HandBack => may_act(IncidentAction::Take),
            ButtonAction::Silence => may_act(IncidentAction::Silence),
            // Always show the buttons "Accept" and "Restore". The policy can decide about them only
            // with a plan, which Petrel makes after the click.
            ButtonAction::AcceptDrift | ButtonAction::Restore => true,
            ButtonAction::Details | ButtonAction::Show | ButtonAction::Post => true,
        }
    }

    /// Returns the card as a chat room may see it. If somebody in the room may not read the card,
    /// falls back to its attached incident, or else to just its title, cluster and link.
    pub fn card_for_room(&self, room: &RoomId, card: Card, now: Timestamp) -> Card {
        let card = match self.config.room(room) {
            Some(settings) => with_allowed_buttons(settings, card),
            None => card,
        };
        readable_card(card.clone(), &|guard| self.room_may_read(room, guard, now))
            .unwrap_or_else(|| title_and_link(card))
    }

    /// Returns the parts of a card that every possible reader of a direct conversation may read.
    /// Use it if Petrel does not know who is in the conversation.
    pub fn card_for_unknown_reader(&self, room: &RoomId, card: Card, now: Timestamp) -> Option<Card> {
        let groups = self.config.room(room).and_then(|settings| settings.groups.as_ref());
        readable_card(card, &|guard| self.all_may_read(groups, guard, now))
    }
}

/// Whether a room lets people click a button.
pub fn allows_button(room: &Room, button: &Button) -> bool {
    match (&button.line, &button.link) {
        (Some(line), _) => room.allows_command(line.split(' ').next().unwrap_or_default()),
        (None, Some(_)) => true,
        (None, None) => room.allows_button(&button.id),
    }
}

/// Removes the buttons that a room does not allow. If "Approve" is among them, the text says where
/// people can approve.
pub fn with_allowed_buttons(room: &Room, mut card: Card) -> Card {
    let can_approve = |card: &Card| card.buttons.iter().any(|button| button.is(ButtonAction::Approve));
    let had_approve_button = can_approve(&card);
    card.buttons.retain(|button| allows_button(room, button));
    card.incident = card.incident.map(|incident| Box::new(with_allowed_buttons(room, *incident)));
    if had_approve_button && !can_approve(&card) {
        let elsewhere = "Approve it in another room or in the console.";
        card.append_text(elsewhere.into());
    }
    card
}

/// Returns the readable parts of a card, or else of its attached incident.
fn readable_card(mut card: Card, may_read: &dyn Fn(&Guard) -> bool) -> Option<Card> {
    let incident = card.incident.take().and_then(|incident| readable_card(*incident, may_read));
    if !may_read(&card.guard) {
        return incident;
    }
    let card = readable_parts(card, |access| may_read(&Guard::from(access.clone())));
    Some(Card { incident: incident.map(Box::new), ..card })
}

/// Removes each guarded part of a card for which the reader lacks the permission.
fn readable_parts(card: Card, is_allowed: impl Fn(&Access) -> bool) -> Card {
    let refused = card.guard.parts().filter(|&(_, access)| !is_allowed(access));
    let hidden: Vec<GuardedPart> = refused.map(|(part, _)| part).collect();
    hidden.into_iter().fold(card, Card::without)
}

fn title_and_link(card: Card) -> Card {
    Card {
        cluster: card.cluster,
        link: card.link,
        text: Some("Details are hidden because not everybody in this room may read them.".into()),
        ..Card::titled(card.tone, card.title)
    }
}

/// Adds a note to a card which only the person who asked can see.
pub fn only_for_you(card: Card) -> Card {
    let note = "Only visible to you, because not everybody in this room may read it.";
    Card { footer: Some(card.footer.map_or(note.into(), |footer| format!("{footer} · {note}"))), ..card }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{ButtonStyle, CardField, Code, GuardedField, Tone};
    use actions::policy::Scope;

    #[test]
    fn a_card_shows_only_the_parts_that_its_reader_may_see() {
        let access =
            |query: &str| Access { query: query.into(), cluster: "prod".into(), scope: Scope::Cluster };
        let (log, fix, past) = (Some(access("logs")), Some(access("describe")), vec![access("events")]);
        let guard = Guard { log, fix, past, ..Guard::default() };
        let (log, fix, reason) = ("Log of", "Fix", "Why fixes stopped");
        let fields = vec![CardField::new("Severity", "x")];
        let code = Some(Code::plain("a line".into()));
        let buttons =
            vec![Button { part: Some(GuardedPart::Past), ..Button::new("any", "Show", ButtonStyle::Plain) }];
        let mut card = Card { guard, code, buttons, fields, ..Card::titled(Tone::Bad, "Sick") };
        for field in [GuardedField::WhyFixesStopped, GuardedField::Fix, GuardedField::LogOf] {
            card.insert_guarded(0, field, "x".into(), Vec::new());
        }
        for (allowed, shown, has_code) in [
            ("logs", vec![log, "Severity"], true),
            ("describe", vec![fix, reason, "Severity"], false),
            ("", vec!["Severity"], false),
        ] {
            let card = readable_parts(card.clone(), |access| access.query == allowed);
            let labels: Vec<&str> = card.fields.iter().map(|field| field.label.as_str()).collect();
            assert_eq!((labels, card.code.is_some()), (shown, has_code), "{allowed}");
            assert!(card.buttons.is_empty(), "readers without the permission see no button about the past");
        }
    }

    #[test]
    fn a_hidden_card_has_no_news() {
        let news = Some(crate::cards::UnreadSummary::BreakGlass { change: "restart".into() });
        assert_eq!(title_and_link(Card { news, ..Card::titled(Tone::Urgent, "Restart") }).news, None);
    }
}
