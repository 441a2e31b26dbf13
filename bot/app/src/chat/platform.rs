//! The interface between the outbox and chat platforms, which post and edit cards.

use crate::cards::{Card, draw};
use futures::future::BoxFuture;
use ledger::{Delivery, Ledger};
use model::Platform;
use std::time::Duration;

/// Maximum time that a card or a room waits for a rate limit. If the limit lasts longer, the next
/// delivery fails and waits again.
pub const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// A chat platform that delivers cards. Incoming events do not use this trait: a platform stores
/// them with `Ledger::receive`, acknowledges them, and passes them to `inbox::handle`.
pub trait ChatPlatform: Send + Sync {
    fn platform(&self) -> Platform;

    /// Returns the maximum number of concurrent deliveries to one room.
    fn at_once(&self) -> u32 {
        1
    }

    /// Posts a card, or edits the message `delivery.message`. If `delivery.only_for` is set, only
    /// this person may see the card. Returns the platform's id of the message.
    ///
    /// The outbox repeats a delivery whose result was lost. In this case the implementation must
    /// find and edit its earlier message, and not post another one.
    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>>;
}

/// Why a card was not delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryError {
    /// The reason for the log and the console. Tells people what to do if they must act.
    pub why: String,
    /// The delay before the next attempt. If `None`, the outbox chooses the delay. The whole room
    /// waits for it, unless the failure is [`FailureKind::Blocked`].
    pub after: Option<Duration>,
    pub kind: FailureKind,
    /// Whether this attempt certainly posted no message. See [`Delivery::may_be_posted`].
    pub posted_nothing: bool,
}

/// How the outbox continues after a failed delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The outbox retries for a day.
    Later,
    /// The outbox waits for the rate limit. This does not count as a failure.
    Paced,
    /// The outbox posts the card again, because somebody has deleted its message.
    Gone,
    /// The outbox retries for an hour. A person must change something first, such as invite the
    /// app.
    Blocked,
    /// The outbox does not retry, because this person accepts no direct messages.
    Closed,
}

impl DeliveryError {
    fn of(kind: FailureKind, why: impl ToString) -> DeliveryError {
        DeliveryError { why: why.to_string(), after: None, kind, posted_nothing: false }
    }

    /// Creates an error after which the outbox retries for a day.
    pub fn later(why: impl ToString) -> DeliveryError {
        DeliveryError::of(FailureKind::Later, why)
    }

    /// Creates the error for a rate limit. `deliver` must return it instead of waiting.
    /// A long wait counts as a failure, because it is usually a ban that operators must notice.
    pub fn paced(wait: Duration) -> DeliveryError {
        let error = match wait > LONGEST_PAUSE {
            true => DeliveryError::later(format!(
                "the platform's rate limit blocks Petrel for {} s",
                wait.as_secs()
            )),
            false => DeliveryError::of(FailureKind::Paced, "waiting for the rate limit"),
        };
        DeliveryError { after: Some(wait.min(LONGEST_PAUSE)), posted_nothing: true, ..error }
    }

    /// Creates the error for a deleted message. The next delivery has no `message`.
    pub fn gone(why: impl ToString) -> DeliveryError {
        DeliveryError::of(FailureKind::Gone, why)
    }

    /// Creates an error that a person must repair, such as a missing invitation of the app.
    pub fn blocked(why: impl ToString) -> DeliveryError {
        DeliveryError::of(FailureKind::Blocked, why)
    }

    /// Creates the error for a person who accepts no direct messages.
    pub fn closed(why: impl ToString) -> DeliveryError {
        DeliveryError::of(FailureKind::Closed, why)
    }
}

/// The rooms of the console. The database stores their messages.
pub struct ConsoleRooms(pub Ledger);

impl ChatPlatform for ConsoleRooms {
    fn platform(&self) -> Platform {
        Platform::Console
    }

    fn at_once(&self) -> u32 {
        8
    }

    fn deliver<'a>(
        &'a self,
        delivery: &'a Delivery,
        card: &'a Card,
    ) -> BoxFuture<'a, Result<String, DeliveryError>> {
        Box::pin(async move {
            // Do not store a card that contains a secret. The person's page has already shown the
            // secret once.
            let shown = if card.has_secret { &draw::shown_once() } else { card };
            let posted = self.0.chat().store_room_card(delivery, &draw::json(shown), self.0.now()).await;
            posted.map(|id| id.to_string()).map_err(DeliveryError::later)
        })
    }
}
