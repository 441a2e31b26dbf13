//! Draws a card for its audience. All functions are pure.

use super::{Audience, Shown};
use crate::cards::{Button, ButtonAction, ButtonStyle, Card, Tone, UnreadSummary};
use model::{IncidentId, RequestId};

/// Returns what an audience sees of a card. If that is not everything, a button shows the rest
/// privately.
pub fn card_for(audience: Audience, card: Card) -> Card {
    match audience {
        Audience::Guests if card.is_about_cluster() => {
            closed(card, "This channel has guests, or members that Petrel cannot see")
        }
        Audience::Private => released(card),
        Audience::Room | Audience::Guests if card.is_free_text => closed(card, "It quotes a cluster"),
        Audience::Room | Audience::Guests => with_stand_ins(card),
    }
}

impl Card {
    /// Whether a room would miss a part of the card, not counting its attached incident.
    pub(super) fn has_free_text(&self) -> bool {
        self.is_free_text
            || self.withholds_text()
            || self.withholds_code()
            || self.fields.iter().any(|field| field.value.is_withheld())
    }

    fn withholds_text(&self) -> bool {
        self.text.as_ref().is_some_and(Shown::is_withheld)
    }

    pub(super) fn withholds_code(&self) -> bool {
        self.code.as_ref().is_some_and(|code| code.text.is_withheld())
    }

    pub(super) fn is_about_cluster(&self) -> bool {
        self.cluster.is_some() || !self.guard.is_open() || self.has_free_text()
    }
}

/// Returns the card with all its texts as they are, for every room.
pub(super) fn released(mut card: Card) -> Card {
    card.is_free_text = false;
    card.text.iter_mut().for_each(Shown::release);
    card.code.iter_mut().for_each(|code| code.text.release());
    card.fields.iter_mut().for_each(|field| field.value.release());
    Card { incident: card.incident.take().map(|incident| Box::new(released(*incident))), ..card }
}

fn with_stand_ins(mut card: Card) -> Card {
    card.incident = card.incident.take().map(|incident| Box::new(with_stand_ins(*incident)));
    if card.has_free_text() {
        // Nobody approves a plan, or skips a failed step, without having seen it.
        let (hides_plan, hides_error) = (card.withholds_code(), card.withholds_text());
        let buttons = card.buttons.len();
        card.buttons.retain(|button| {
            !(hides_plan && button.is(ButtonAction::Approve) || hides_error && button.is(ButtonAction::Skip))
        });
        let show = show_button(&card, card.buttons.len() < buttons);
        card.buttons.splice(0..0, show);
    }
    card.text.take_if(|text| !text.reduce_to_room());
    card.code.take_if(|code| !code.text.reduce_to_room());
    card.fields.retain_mut(|field| field.value.reduce_to_room());
    card
}

/// Returns only the state of a card, and the way to the rest.
fn closed(card: Card, why: &str) -> Card {
    if let Some(title) = bare_news(&card) {
        return Card { link: card.link, guard: card.guard, ..Card::titled(card.tone, title) };
    }
    Card {
        buttons: show_button(&card, card.asks_for_approval()).into_iter().collect(),
        footer: Some(format!("{why}.")),
        status: card.status,
        link: card.link,
        subject: card.subject,
        digest: card.digest,
        finished: card.finished,
        guard: card.guard,
        ..Card::titled(card.tone, "This message is private")
    }
}

/// Returns a line about a request or an incident without its target, such as `Request 1f3c9a2b: done`.
fn bare_news(card: &Card) -> Option<String> {
    let link = card.link.as_deref().filter(|_| card.is_line() && card.subject.is_none())?;
    if let Some(UnreadSummary::Update { result, .. }) = &card.news {
        let id: RequestId = link.strip_prefix("/requests/")?.parse().ok()?;
        // The reason for an expiry can name a freeze or a cluster.
        let result = if card.tone == Tone::Neutral { "ended" } else { result.as_str() };
        return Some(format!("Request {}: {result}", id.short()));
    }
    let id: IncidentId = link.strip_prefix("/incidents/")?.parse().ok()?;
    let state = if matches!(card.tone, Tone::Good | Tone::Neutral) { "ended" } else { "needs a person" };
    Some(format!("Incident {}: {state}", id.short()))
}

/// Returns the button for the private view. A card that is about no request or incident links to
/// its page instead.
fn show_button(card: &Card, leads_to_decision: bool) -> Option<Button> {
    let button = match leads_to_decision {
        true => Button::action(ButtonAction::Show, "Review", ButtonStyle::Primary),
        false => Button::action(ButtonAction::Show, "Show hidden text", ButtonStyle::Plain),
    };
    match card.subject {
        Some(_) => Some(button),
        None => Some(Button { link: Some(card.link.clone()?), ..button }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cards::{CardField, ClusterBadge, Code, draw};

    fn awaiting() -> Card {
        Card {
            cluster: Some(ClusterBadge { name: "prod".into(), production: true }),
            buttons: vec![Button::action(ButtonAction::Approve, "Approve", ButtonStyle::Primary)],
            subject: Some(model::SubjectId::new()),
            ..Card::titled(Tone::Waiting, "Change checkout")
        }
    }

    #[test]
    fn no_part_of_a_card_takes_free_text_into_a_room() {
        let free = || Shown::free("hunter2", "");
        let code = Card { code: Some(Code::plain("hunter2".into())), ..awaiting() };
        let mut text = Card { text: Some(free()), ..awaiting() };
        text.prepend_text("Silenced.".into());
        text.append_text("Approve it elsewhere.".into());
        let in_room = card_for(Audience::Room, text.clone()).text.unwrap();
        assert_eq!(in_room, "Silenced.\nApprove it elsewhere.");
        for (card, can_approve) in [
            (Card { incident: Some(Box::new(code.clone())), ..awaiting() }, true),
            (code, false),
            (text, true),
            (Card { fields: vec![CardField::new("Events", free())], ..awaiting() }, true),
            (Card { title: "hunter2".into(), is_free_text: true, ..awaiting() }, false),
        ] {
            // The outbox stores cards as JSON.
            let stored: Card = serde_json::from_value(draw::json(&card)).unwrap();
            let json = |audience| draw::json(&card_for(audience, stored.clone())).to_string();
            assert!(json(Audience::Private).contains("hunter2"));
            let in_room = json(Audience::Room);
            assert!(!in_room.contains("hunter2") && in_room.contains(r#""id":"show""#), "{in_room}");
            assert_eq!(card_for(Audience::Room, stored).asks_for_approval(), can_approve, "{in_room}");
        }
    }

    #[test]
    fn guests_learn_the_result_of_a_request_without_its_target() {
        let request = model::examples::request("checkout", model::examples::needs(1));
        let seen = card_for(Audience::Guests, draw::needs_approval(&request, &Default::default()));
        assert_eq!(seen.title, format!("Request {}: approval requested", request.id.short()));
        assert!(seen.is_line() && seen.news.is_none() && seen.cluster.is_none(), "{seen:?}");
    }

    #[test]
    fn guests_see_nothing_about_a_cluster() {
        assert_eq!(card_for(Audience::Room, awaiting()).title, "Change checkout");
        let seen = card_for(Audience::Guests, awaiting());
        let json = draw::json(&seen).to_string();
        assert!(!json.contains("checkout") && !json.contains("prod"), "{json}");
        assert!(matches!(&seen.buttons[..], [button] if button.is(ButtonAction::Show)));
        let on_call = Card::titled(Tone::Neutral, "On call");
        assert_eq!(card_for(Audience::Guests, on_call.clone()), on_call);
    }
}
