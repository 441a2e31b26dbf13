//! After an outage of Petrel or its database, senders need time to repeat their messages. Until
//! then, missing messages do not prove that a problem has ended.

use std::time::{Duration, Instant};

pub struct GracePeriod {
    length: Duration,
    began: Instant,
}

impl GracePeriod {
    /// Begins the period, because the start of a process can follow an outage.
    pub fn begin(length: Duration) -> GracePeriod {
        GracePeriod { length, began: Instant::now() }
    }

    /// Returns whether the period is over. Begins it again if the database does not work.
    pub fn is_over(&mut self, database_works: bool, now: Instant) -> bool {
        if !database_works {
            self.began = now;
        }
        now.duration_since(self.began) >= self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_of_the_database_begins_the_period_again() {
        let (mut period, start) = (GracePeriod::begin(Duration::from_secs(60)), Instant::now());
        let checks = [(0, true), (60, true), (70, false), (80, true), (130, true)];
        let is_over =
            checks.map(|(second, works)| period.is_over(works, start + Duration::from_secs(second)));
        assert_eq!(is_over, [false, true, false, false, true]);
    }
}
