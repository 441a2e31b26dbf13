//! Remembers which attempts to post a card certainly posted nothing. Retries of these attempts need
//! not search the room for an existing message. The records are in memory, so after a restart every
//! retry searches.

use ledger::{CardId, Delivery, Place};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Deliveries whose last attempt posted nothing, with the fencing token of that attempt.
#[derive(Debug, Default)]
pub struct Attempts(Mutex<HashMap<(CardId, Place), i64>>);

impl Attempts {
    /// Whether an earlier attempt may have posted the message. Uses the fencing token, because
    /// `delivery.attempts` starts again at 0 when the card changes.
    pub fn may_be_there(&self, delivery: &Delivery) -> bool {
        let last = self.clean().get(&(delivery.card, delivery.place.clone())).copied();
        delivery.token > 1 && last.is_none_or(|token| token + 1 != delivery.token)
    }

    /// Records that this attempt posted nothing.
    pub fn left_nothing(&self, delivery: &Delivery) {
        self.clean().insert((delivery.card, delivery.place.clone()), delivery.token);
    }

    /// Records the start of an attempt. From now on the message may exist.
    pub fn begin(&self, delivery: &Delivery) {
        self.clean().remove(&(delivery.card, delivery.place.clone()));
    }

    fn clean(&self) -> MutexGuard<'_, HashMap<(CardId, Place), i64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::CardSubject;

    #[test]
    fn a_message_may_exist_unless_the_previous_claim_posted_nothing() {
        let attempts = Attempts::default();
        let claim = |token| Delivery {
            card: CardId(uuid::Uuid::nil()),
            place: Place("slack:T1:C1".into()),
            only_for: None,
            subject: CardSubject::Said(serde_json::Value::Null),
            key: None,
            reply: None,
            version: 1,
            message: None,
            reposted: false,
            attempts: 0,
            token,
        };
        assert!(!attempts.may_be_there(&claim(1)), "the first attempt");
        assert!(attempts.may_be_there(&claim(2)), "another process tried");
        attempts.left_nothing(&claim(2));
        assert!(!attempts.may_be_there(&claim(3)));
        assert!(attempts.may_be_there(&claim(4)), "another process tried after that");
        attempts.begin(&claim(2));
        assert!(attempts.may_be_there(&claim(3)));
    }
}
