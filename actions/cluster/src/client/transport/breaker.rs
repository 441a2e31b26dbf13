//! The circuit breaker of a cluster.
//! After several calls without a response, calls fail at once instead of waiting for a timeout.
//! One probe at a time checks whether the cluster responds again.
//! The functions are pure: time and randomness are parameters.

use std::time::{Duration, Instant};
use text::backoff::Backoff;

/// After this many calls in a row without a response, the breaker opens.
const OPENS_AFTER: u32 = 3;
/// Delay before the first probe. It doubles with each probe that keeps its caller waiting, up to
/// [`LONGEST_WAIT`]. One that fails at once costs nothing, so the next follows as soon.
const FIRST_WAIT: Duration = Duration::from_secs(1);
/// Maximum delay between probes, before jitter.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq)]
enum BreakerState {
    /// The breaker is closed, so calls are allowed.
    Closed {
        /// Number of calls in a row without a response.
        silent: u32,
    },
    /// The breaker is open. No calls are allowed before `until`.
    Open { until: Instant, wait: Duration },
    /// A probe is running. After `until` it has timed out, and another probe may start.
    Probing { since: Instant, until: Instant, wait: Duration },
}

#[derive(Clone, Debug)]
pub struct Breaker {
    state: BreakerState,
}

impl Breaker {
    pub fn new() -> Breaker {
        Breaker { state: BreakerState::Closed { silent: 0 } }
    }

    /// Allows a call, or returns how long to wait. `probe_lasts` is the maximum duration of a call.
    pub fn admit(&mut self, now: Instant, probe_lasts: Duration) -> Result<(), Duration> {
        match self.state {
            BreakerState::Closed { .. } => Ok(()),
            BreakerState::Open { until, .. } | BreakerState::Probing { until, .. } if now < until => {
                Err(until - now)
            }
            BreakerState::Open { wait, .. } | BreakerState::Probing { wait, .. } => {
                self.state = BreakerState::Probing { since: now, until: now + probe_lasts, wait };
                Ok(())
            }
        }
    }

    /// Closes the breaker. Call this after every response, including errors.
    pub fn record_response(&mut self) {
        self.state = BreakerState::Closed { silent: 0 };
    }

    /// Allows the next probe at once. For timeouts that say nothing about the cluster.
    pub fn cancel_probe(&mut self, now: Instant) {
        if let BreakerState::Probing { wait, .. } = self.state {
            self.state = BreakerState::Open { until: now, wait };
        }
    }

    /// Counts a call without a response. Returns true if this has opened the breaker.
    /// `chance` (0 to 1) varies the delay by 20 %, to spread the probes of several replicas.
    pub fn record_no_response(&mut self, now: Instant, chance: f64) -> bool {
        let was_closed = matches!(self.state, BreakerState::Closed { .. });
        let wait = match self.state {
            BreakerState::Closed { silent } if silent + 1 < OPENS_AFTER => {
                self.state = BreakerState::Closed { silent: silent + 1 };
                return false;
            }
            BreakerState::Closed { .. } => FIRST_WAIT,
            // This call started before the breaker opened.
            BreakerState::Open { .. } => return false,
            BreakerState::Probing { since, .. } if now.duration_since(since) < FIRST_WAIT => FIRST_WAIT,
            BreakerState::Probing { wait, .. } => Backoff::new(FIRST_WAIT, LONGEST_WAIT).after(Some(wait)),
        };
        let until = now + wait.mul_f64(0.8 + 0.4 * chance.clamp(0.0, 1.0));
        self.state = BreakerState::Open { until, wait };
        was_closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Duration = Duration::from_secs(10);

    fn opened(now: Instant) -> Breaker {
        let mut breaker = Breaker::new();
        for _ in 0..OPENS_AFTER {
            breaker.admit(now, CALL).unwrap();
            breaker.record_no_response(now, 0.5);
        }
        breaker
    }

    #[test]
    fn a_cancelled_probe_does_not_delay_the_next_one() {
        let now = Instant::now();
        let (mut breaker, later) = (opened(now), now + FIRST_WAIT);
        breaker.admit(later, CALL).unwrap();
        breaker.cancel_probe(later);
        assert_eq!(breaker.admit(later, CALL), Ok(()));
        assert_eq!(breaker.admit(later, CALL), Err(CALL));
    }

    #[test]
    fn the_breaker_opens_after_three_unanswered_calls_in_a_row() {
        let now = Instant::now();
        let mut breaker = Breaker::new();
        breaker.record_no_response(now, 0.5);
        breaker.record_no_response(now, 0.5);
        breaker.record_response();
        breaker.record_no_response(now, 0.5);
        breaker.record_no_response(now, 0.5);
        assert_eq!(breaker.admit(now, CALL), Ok(()));
        assert!(breaker.record_no_response(now, 0.5));
        assert_eq!(breaker.admit(now, CALL), Err(FIRST_WAIT));
    }

    #[test]
    fn only_one_probe_runs_at_a_time_and_its_success_closes_the_breaker() {
        let now = Instant::now();
        let mut breaker = opened(now);
        let later = now + FIRST_WAIT;
        assert_eq!(breaker.admit(later, CALL), Ok(()));
        assert_eq!(breaker.admit(later, CALL), Err(CALL));
        breaker.record_response();
        assert_eq!(breaker.admit(later, CALL), Ok(()));
        assert_eq!(breaker.admit(later, CALL), Ok(()));
    }

    #[test]
    fn the_delay_doubles_up_to_a_limit_only_while_probes_time_out() {
        for (probe_takes, expected) in [(CALL, [1, 2, 4, 8, 16, 30, 30]), (Duration::from_millis(50), [1; 7])]
        {
            let mut now = Instant::now();
            let mut breaker = opened(now);
            let mut waits = Vec::new();
            for _ in 0..7 {
                let wait = breaker.admit(now, CALL).unwrap_err();
                waits.push(wait.as_secs());
                now += wait;
                breaker.admit(now, CALL).unwrap();
                now += probe_takes;
                breaker.record_no_response(now, 0.5);
            }
            assert_eq!(waits, expected);
        }
    }

    #[test]
    fn a_lost_probe_does_not_keep_the_breaker_open() {
        let now = Instant::now();
        let mut breaker = opened(now);
        breaker.admit(now + FIRST_WAIT, CALL).unwrap();
        assert_eq!(breaker.admit(now + FIRST_WAIT + CALL, CALL), Ok(()));
    }

    #[test]
    fn late_timeouts_of_old_calls_do_not_extend_the_delay() {
        let now = Instant::now();
        let mut breaker = opened(now);
        breaker.record_no_response(now + Duration::from_millis(900), 1.0);
        assert_eq!(breaker.admit(now + FIRST_WAIT, CALL), Ok(()));
    }

    #[test]
    fn randomness_changes_the_delay_by_up_to_twenty_percent() {
        let now = Instant::now();
        for (chance, millis) in [(0.0, 800), (1.0, 1200)] {
            let mut breaker = Breaker::new();
            for _ in 0..OPENS_AFTER {
                breaker.record_no_response(now, chance);
            }
            assert_eq!(breaker.admit(now, CALL).unwrap_err().as_millis(), millis);
        }
    }
}
