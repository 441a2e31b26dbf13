//! Finds the rooms that a person may open, and the room whose settings apply to clicks on other
//! pages.

use crate::console::auth::viewer::Viewer;
use crate::console::problem::ErrorPage;
use actions::policy::{Access, IncidentAction, Scope};
use app::cards::{ButtonAction, Card, request};
use app::settings::Room;
use app::{App, access};
use jiff::Timestamp;
use ledger::RequestView;
use model::RoomId;

pub fn rooms<'a>(app: &'a App, viewer: &'a Viewer) -> impl Iterator<Item = &'a Room> {
    app.config.console_rooms().filter(|room| room.has(&viewer.groups))
}

/// [`offers`] for one viewer.
pub type Offers<'a> = &'a dyn Fn(&str, Option<&str>, Option<&str>) -> bool;

/// Whether the viewer may be able to use the form of a command. `None` stands for any cluster or
/// namespace.
pub fn offers(
    app: &App,
    viewer: &Viewer,
    command: &str,
    cluster: Option<&str>,
    namespace: Option<&str>,
) -> bool {
    let action = match command {
        "maintenance" | "inspect-accept" => Some(IncidentAction::Silence.as_str()),
        _ => app.catalogue.action(command).map(|_| command),
    };
    let passes = |action: &str| {
        let labels = cluster.map(|name| app.labels(name));
        let (cluster, scope) = (cluster.unwrap_or_default().into(), Scope::of(namespace));
        let access = Access { query: action.into(), cluster, scope };
        app.policy.current().might_allow(&viewer.who(), &viewer.actor, &access, labels.as_ref(), app.now())
    };
    rooms(app, viewer).any(|room| room.allows_command(command)) && action.is_none_or(passes)
}

pub fn room_id(app: &App, viewer: &Viewer, room: &str) -> Result<RoomId, ErrorPage> {
    let found = rooms(app, viewer).find(|one| one.name() == room);
    found.map(|room| room.id.clone()).ok_or(ErrorPage::NotFound("This room does not exist."))
}

/// Chooses the room whose settings apply to a card on a page outside of rooms: the one that allows
/// the most buttons, or `first` in a tie. Returns the card with the allowed buttons, and the room's
/// name.
pub fn card_with_room(app: &App, viewer: &Viewer, card: Card, first: Option<&RoomId>) -> (Card, String) {
    let refused = |room: &&Room| {
        let buttons = card.buttons.iter().filter(|button| !access::allows_button(room, button));
        (buttons.count(), Some(&room.id) != first)
    };
    match rooms(app, viewer).min_by_key(refused) {
        Some(room) => (access::with_allowed_buttons(room, card), room.name().to_string()),
        None => (without_actions(card), String::new()),
    }
}

/// Removes the buttons that need a room, and says why they are missing.
fn without_actions(mut card: Card) -> Card {
    let count = card.buttons.len();
    card.buttons.retain(|one| one.line.is_none() && (one.link.is_some() || one.is(ButtonAction::Details)));
    if card.buttons.len() < count {
        card.prepend_text("You are in no room of the console, so you cannot act here. Use a chat.".into());
    }
    card.incident = card.incident.map(|incident| Box::new(without_actions(*incident)));
    card
}

/// Returns the current card of a request, with the buttons that the viewer may click.
pub fn request_card(app: &App, viewer: &Viewer, view: &RequestView, now: Timestamp) -> Card {
    app.card_with_buttons_for(&viewer.who(), request::request(app, view, now), now)
}
