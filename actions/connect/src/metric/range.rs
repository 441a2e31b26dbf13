//! Time ranges for Prometheus queries.

use forecast::Series;
use jiff::{SignedDuration, Timestamp};
use std::time::Duration;

/// Queries skip newer samples, because some may still be missing.
/// Repeated queries therefore return the same data.
pub const SETTLED: SignedDuration = SignedDuration::from_secs(120);
/// Maximum number of points per request. Prometheus allows 11,000 per series.
const POINTS_AT_ONCE: i64 = 10_000;

/// A time range in Unix seconds, including both ends.
/// Start and end are multiples of `step`, so repeated queries use the same timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    start: i64,
    end: i64,
    step: i64,
}

impl Range {
    /// Returns a range of `length` that ends at `now`. Rounds both down to a multiple of `step`,
    /// which is at least one second.
    pub fn before(now: Timestamp, length: Duration, step: Duration) -> Range {
        let step = i64::try_from(step.as_secs()).unwrap_or(i64::MAX).max(1);
        let length = i64::try_from(length.as_secs()).unwrap_or(i64::MAX);
        let end = now.as_second().div_euclid(step) * step;
        Range { start: end.saturating_sub(length.div_euclid(step).saturating_mul(step)), end, step }
    }
    pub fn start(&self) -> i64 {
        self.start
    }
    pub fn end(&self) -> i64 {
        self.end
    }
    /// Returns the time between two points in seconds.
    pub fn step(&self) -> i64 {
        self.step
    }

    /// Returns a range that has more points at its end, which the caller must ignore.
    ///
    /// With steps below a minute, VictoriaMetrics replaces the points of the last 30 s by the one
    /// before, so that one restart looks like two. It leaves them alone if the range ends more than
    /// a step in the future. Only its newer versions know the parameter `latency_offset`.
    pub(super) fn without_repeated_points(self) -> Range {
        let steps = if self.step < 60 { SETTLED.as_secs() / self.step + 2 } else { 0 };
        Range { end: self.end.saturating_add(steps * self.step), ..self }
    }

    /// Splits the range into requests, which cover every point exactly once.
    /// Returns the first and the last point of each request.
    pub(super) fn pieces(self) -> impl Iterator<Item = (i64, i64)> {
        let length = (POINTS_AT_ONCE - 1).saturating_mul(self.step);
        let next = move |&(_, end): &(i64, i64)| self.piece(end.checked_add(self.step)?, length);
        std::iter::successors(self.piece(self.start, length), next)
    }

    fn piece(&self, start: i64, length: i64) -> Option<(i64, i64)> {
        (start <= self.end).then(|| (start, start.saturating_add(length).min(self.end)))
    }

    /// Converts points to a series for a forecast, with NaN for missing samples.
    /// Returns `None` if the range contains no points.
    pub fn series(&self, points: &[(i64, f64)]) -> Option<Series> {
        // A wrong time in an answer must not decide the length of the series. Some servers shift
        // their points by up to one step.
        let earliest = self.start.saturating_sub(self.step);
        let first = points.iter().find(|(at, value)| *at >= earliest && value.is_finite())?.0;
        let place = |at: i64| usize::try_from(at.checked_sub(first)?.div_euclid(self.step)).ok();
        let mut values = vec![f64::NAN; place(self.end)? + 1];
        for (at, value) in points {
            if let Some(slot) = place(*at).and_then(|place| values.get_mut(place)) {
                *slot = *value;
            }
        }
        Some(Series::new(values).every(Duration::from_secs(self.step.unsigned_abs())).starting_at(first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn points_outside_of_the_range_do_not_lengthen_a_series() {
        let range = Range::before(at(6000), Duration::from_secs(120), Duration::from_secs(60));
        let points = [(i64::MIN, 1.0), (0, 1.0), (5940, 2.0), (i64::MAX, 1.0)];
        assert_eq!(range.series(&points).unwrap().values().len(), 2);
        assert!(range.series(&[(0, 1.0), (i64::MAX, 1.0)]).is_none());
    }

    #[test]
    fn repeated_queries_use_the_same_timestamps() {
        let (hour, minute) = (Duration::from_secs(3600), Duration::from_secs(60));
        let range = Range::before(at(1_000_000_045), hour, minute);
        assert_eq!(range, Range::before(at(1_000_000_070), hour, minute));
        assert_eq!((range.start() % 60, range.end() - range.start()), (0, 3600));
    }

    #[test]
    fn pieces_cover_every_step_once() {
        for points in [1, 9_999, 10_000, 10_001, 20_000, 25_000] {
            let range = Range { start: 600, end: 600 + (points - 1) * 15, step: 15 };
            let mut moments = Vec::new();
            for (start, end) in range.pieces() {
                let piece: Vec<i64> = (start..=end).step_by(15).collect();
                assert!(piece.len() <= 10_000);
                moments.extend(piece);
            }
            assert_eq!(moments, (0..points).map(|point| 600 + point * 15).collect::<Vec<_>>());
        }
    }

    #[test]
    fn missing_samples_become_gaps_except_before_the_first_point() {
        let range = Range { start: 0, end: 60, step: 10 };
        let series = range.series(&[(10, f64::NAN), (20, 1.0), (40, 2.0)]).unwrap();
        let gaps: Vec<bool> = series.values().iter().map(|value| value.is_nan()).collect();
        assert_eq!(gaps, [false, true, false, true, true]);
        assert_eq!((series.time_at(0), series.values()[2]), (Some(20), 2.0));
        assert_eq!(range.series(&[(10, f64::NAN)]), None);
    }
}
