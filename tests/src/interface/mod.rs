//! A common way to use all interfaces of Petrel: send lines, and click the buttons of cards.

mod api;
mod console;
mod discord;
mod slack;

pub use api::ViaApi;
pub use console::ViaConsole;
pub use discord::{ViaDiscord, request_of as discord_request};
pub use slack::{ViaSlack, request_of as slack_request};

use futures::future::BoxFuture;

#[derive(Clone, Debug)]
pub struct Answer {
    /// The id of the request that Petrel created or shows.
    pub request: Option<String>,
    pub text: String,
}

/// An interface of Petrel. `who` is the name of a person in the policy.
pub trait Interface: Send + Sync {
    /// Sends a line to Petrel. Returns the next answer that `who` sees.
    fn say<'a>(&'a self, who: &'a str, line: &'a str) -> BoxFuture<'a, Answer>;

    /// Clicks `approve`, `deny`, `cancel` or `details` on the card of a request, and enters a
    /// reason if one is required. Returns Petrel's private answer. Without such an answer, returns
    /// the new text of the card.
    fn click<'a>(&'a self, who: &'a str, request: &'a str, button: &'a str) -> BoxFuture<'a, String>;
}

/// Returns the request id in a link such as `.../requests/<id>`.
pub fn request_in(text: &str) -> Option<String> {
    let (_, rest) = text.split_once("/requests/")?;
    let id: String = rest.chars().take(36).collect();
    uuid::Uuid::try_parse(&id).ok().map(|_| id)
}

/// Returns the input that tests enter into a form field with this label.
pub fn fill(label: &str) -> String {
    let label = label.to_lowercase();
    match label.contains("reason") || label.contains("why") {
        true => "because".into(),
        // A form field that does not ask for a reason asks for the name of the cluster.
        false => "test".into(),
    }
}

/// Returns the label that chats show on the button with this name.
fn label(button: &str) -> &str {
    if button == "cancel" { "Withdraw" } else { button }
}

/// Returns whether a text only says that Petrel is slow. The real answer follows later.
pub(crate) fn is_placeholder(text: &str) -> bool {
    text.contains("Still looking") || text.contains("database is slow")
}
