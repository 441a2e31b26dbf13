//! Decides when a loop of retries reports its error in the log and on the request's card.

use std::fmt::Display;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum time between two reports. Some errors differ in each try, for example by a port number.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The error that a loop has reported last, and the time of that report.
#[derive(Default)]
pub(crate) struct ReportedError(Option<(String, Instant)>);

impl ReportedError {
    /// Returns true for the first error, and for a different one after [`REPORT_EVERY`]. The caller
    /// must then report it.
    pub fn update(&mut self, error: &impl Display) -> bool {
        let text = error.to_string();
        let is_due = self.0.as_ref().is_none_or(|(last, at)| *last != text && at.elapsed() >= REPORT_EVERY);
        if is_due {
            self.0 = Some((text, Instant::now()));
        }
        is_due
    }

    pub fn exists(&self) -> bool {
        self.0.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_error_replaces_the_reported_one_after_a_pause() {
        let mut reported = ReportedError::default();
        assert!(reported.update(&"cannot connect"));
        assert!(!reported.update(&"wrong token"), "too early");
        reported.0.as_mut().unwrap().1 -= REPORT_EVERY;
        assert!(!reported.update(&"cannot connect"), "nothing new");
        assert!(reported.update(&"wrong token"));
    }
}
