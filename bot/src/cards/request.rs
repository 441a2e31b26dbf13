//! Draws the card of a request, including facts from the configuration and the current on-call
//! list.

use crate::access::needs::wanted_votes;
use crate::app::App;
use crate::cards::card::{Button, Card};
use crate::cards::{draw, objective, picture};
use jiff::Timestamp;
use ledger::{RequestState, RequestView};

/// Maximum number of possible approvers that a card names. If there are more, it names their
/// groups.
const MAX_NAMED: usize = 6;

/// Returns the card of [`request`] with its picture, if there is one.
pub async fn with_picture(app: &App, view: &RequestView, now: Timestamp) -> Card {
    Card { picture: picture::of_request(app, &view.request).await, ..request(app, view, now) }
}

pub fn request(app: &App, view: &RequestView, now: Timestamp) -> Card {
    let mut card = draw::request(view, &app.labels(&view.request.plan.target.cluster), now);
    if !app.config.git.is_empty() && belongs_into_manifests(view) {
        let button = Button::new("pull-request", "Open pull request", "plain");
        // Insert the new button before the last one, "Details".
        card.buttons.insert(card.buttons.len().saturating_sub(1), button);
    }
    if let Some(budgets) = objective::budgets(app, &view.request.plan.changed()) {
        card.fields.insert(card.points(), budgets);
    }
    let Some(quorum) = wanted_votes(view, now) else { return card };
    let policy = app.policy.current();
    let on_call: Vec<String> = policy.on_call(&quorum.groups).iter().map(ToString::to_string).collect();
    let mut voters = policy.other_voters(&view.request.ask.person, &quorum.groups);
    voters.retain(|name| view.votes.iter().all(|vote| vote.person.0 != *name));
    if !on_call.is_empty() {
        card.fields.insert(card.points(), ("On call now".into(), on_call.join(", ")));
    } else if (1..=MAX_NAMED).contains(&voters.len()) {
        card.fields.insert(card.points(), ("Can approve".into(), voters.join(", ")));
    }
    card
}

/// Whether the manifests in Git lack the change, and no pull request adds it.
fn belongs_into_manifests(view: &RequestView) -> bool {
    let request = &view.request;
    let is_unwanted =
        matches!(request.state, RequestState::Denied | RequestState::Expired | RequestState::Cancelled);
    view.pull_request.is_none()
        && !is_unwanted
        && (request.plan.blast.in_manifests || request.decision.needs_pull_request())
}
