//! The card of an incident for a phone. Chats cannot fold a part of a message, so the rest is behind
//! the button "Details".

use super::{Button, ButtonAction, Card};
use crate::access::guard::GuardedPart;

const MAX_BUTTONS: usize = 4;

impl Card {
    /// Returns the card as Slack and Discord show it. Only the cards of incidents lose something.
    pub fn folded(&self) -> Card {
        let mut card = self.clone();
        match card.incident.take() {
            Some(incident) => fix_with(card, *incident),
            None if is_of_incident(&card) => with_few_buttons(card),
            None => card,
        }
    }
}

fn is_of_incident(card: &Card) -> bool {
    has(card, ButtonAction::Details) && card.link.as_ref().is_some_and(|link| link.starts_with("/incidents/"))
}

fn has(card: &Card, action: ButtonAction) -> bool {
    card.buttons.iter().any(|button| button.is(action))
}

/// Keeps the ways to stop the rules and to see everything, and then the first of the other buttons.
fn with_few_buttons(mut card: Card) -> Card {
    let stays = |button: &Button| {
        ButtonAction::named(&button.id)
            .is_some_and(|one| one.is_about_incident() || one == ButtonAction::Details)
    };
    // "Details" shows the hidden text too.
    card.buttons.retain(|button| !button.is(ButtonAction::Show));
    let mut places = MAX_BUTTONS.saturating_sub(card.buttons.iter().filter(|button| stays(button)).count());
    card.buttons.retain(|button| {
        let has_place = !stays(button) && places > 0;
        places -= usize::from(has_place);
        has_place || stays(button)
    });
    card
}

/// Keeps what a person needs to decide about a fix: its key fields and its diff.
fn fix_with(mut fix: Card, mut incident: Card) -> Card {
    fix.fields.retain(|field| field.attributes.is_key);
    // Only key fields stand above the buttons.
    for field in &mut fix.fields {
        field.attributes.is_key = field.precedes_buttons_of_fix();
    }
    fix.fields.sort_by_key(|field| !field.attributes.is_key);
    if fix.asks_for_approval() {
        fix.steps.clear();
    }
    if has(&fix, ButtonAction::Deny) {
        fix.buttons.retain(|button| !button.is(ButtonAction::Cancel));
    }
    // The private view and the link to the console lead to the details too.
    if has(&fix, ButtonAction::Show) || fix.buttons.len() >= MAX_BUTTONS {
        fix.buttons.retain(|button| !button.is(ButtonAction::Details));
    }
    incident.text = None;
    // A fix can repair further workloads, so their list stays.
    incident.fields.retain(|field| field.is_in(GuardedPart::Symptoms));
    let has_details = has(&incident, ButtonAction::Details);
    incident.buttons.retain(|button| !has_details || button.is(ButtonAction::Details));
    for button in incident.buttons.iter_mut().filter(|button| button.is(ButtonAction::Details)) {
        button.label = "Show incident".into();
    }
    Card { incident: Some(Box::new(incident)), ..fix }
}
