//! Rate limits per sender, with token buckets in the memory of this process.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Above this number of senders, Petrel forgets those without a recent message.
const MAX_SENDERS: usize = 10_000;

#[derive(Debug, Default)]
pub struct Rates {
    /// For each sender, the remaining tokens and when they were computed.
    buckets: Mutex<HashMap<String, (f64, Instant)>>,
}

impl Rates {
    /// Takes `cost` tokens from the sender's bucket. Returns false if the bucket is empty. A large
    /// message may cost more than the remaining tokens; the sender then waits longer for the next
    /// one.
    pub fn admit(&self, sender: &str, cost: usize, per_minute: u32, now: Instant) -> bool {
        let full = f64::from(per_minute);
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.len() >= MAX_SENDERS {
            buckets.retain(|_, (_, filled)| now.saturating_duration_since(*filled) < Duration::from_secs(60));
        }
        let (left, filled) = buckets.entry(sender.to_string()).or_insert((full, now));
        let more = now.saturating_duration_since(*filled).as_secs_f64() * full / 60.0;
        (*left, *filled) = ((*left + more).min(full), now);
        if *left < 1.0 {
            return false;
        }
        *left -= cost as f64;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_one_minute_may_come_at_once() {
        let (rates, now) = (Rates::default(), Instant::now());
        assert_eq!((0..100).filter(|_| rates.admit("a", 1, 60, now)).count(), 60);
        assert!(rates.admit("b", 1, 60, now), "another sender has its own limit");
        let later = now + Duration::from_secs(3);
        assert_eq!((0..100).filter(|_| rates.admit("a", 1, 60, later)).count(), 3);
    }

    #[test]
    fn after_a_large_message_the_next_one_waits_longer() {
        let (rates, now) = (Rates::default(), Instant::now());
        assert!(rates.admit("a", 120, 60, now));
        assert!(!rates.admit("a", 1, 60, now + Duration::from_secs(60)));
        assert!(rates.admit("a", 1, 60, now + Duration::from_secs(62)));
    }
}
