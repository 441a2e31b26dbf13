//! The circuit breaker of a cluster. After several calls without a response, calls fail quickly
//! instead of waiting for a timeout, until a probe gets a response. Pure: the time is a parameter.

use std::time::Duration;
use tokio::time::Instant;

/// After this many calls in a row without a response, the breaker opens.
const OPENS_AFTER: u32 = 3;
/// Minimum time between two probes. A probe does not wait for the one before, which may hang.
pub const PROBE_EVERY: Duration = Duration::from_secs(1);

/// What happens to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    Send,
    /// The caller must start a probe. It may send its call if the probe gets a response.
    ProbeFirst,
    Refuse,
}

#[derive(Clone, Copy, Debug)]
pub enum Breaker {
    /// Calls are allowed. `silent` is the number of calls in a row without a response.
    Closed {
        silent: u32,
    },
    Open {
        next_probe: Instant,
    },
}

impl Breaker {
    pub fn new() -> Breaker {
        Breaker::Closed { silent: 0 }
    }

    pub fn is_closed(&self) -> bool {
        matches!(self, Breaker::Closed { .. })
    }

    pub fn admit(&mut self, now: Instant) -> Passage {
        match self {
            Breaker::Closed { .. } => Passage::Send,
            Breaker::Open { next_probe } if now < *next_probe => Passage::Refuse,
            Breaker::Open { next_probe } => {
                *next_probe = now + PROBE_EVERY;
                Passage::ProbeFirst
            }
        }
    }

    /// Closes the breaker. Call this after every response, including errors.
    pub fn record_response(&mut self) {
        *self = Breaker::new();
    }

    /// Counts a call without a response. Returns true if this has opened the breaker.
    pub fn record_no_response(&mut self, now: Instant) -> bool {
        let Breaker::Closed { silent } = self else { return false };
        *silent += 1;
        let opens = *silent >= OPENS_AFTER;
        if opens {
            *self = Breaker::Open { next_probe: now + PROBE_EVERY };
        }
        opens
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_breaker_opens_after_three_unanswered_calls_in_a_row() {
        let (now, mut breaker) = (Instant::now(), Breaker::new());
        breaker.record_no_response(now);
        breaker.record_no_response(now);
        breaker.record_response();
        breaker.record_no_response(now);
        breaker.record_no_response(now);
        assert_eq!(breaker.admit(now), Passage::Send);
        assert!(breaker.record_no_response(now));
        assert_eq!(breaker.admit(now), Passage::Refuse);
    }

    #[test]
    fn one_probe_starts_each_second_however_long_the_outage_lasts() {
        let mut now = Instant::now();
        let mut breaker = Breaker::Open { next_probe: now };
        for _ in 0..600 {
            assert_eq!([breaker.admit(now), breaker.admit(now)], [Passage::ProbeFirst, Passage::Refuse]);
            now += PROBE_EVERY;
            assert!(!breaker.record_no_response(now), "the timeout of an older call changes nothing");
        }
        breaker.record_response();
        assert_eq!(breaker.admit(now), Passage::Send);
    }
}
