//! The load of a workload or the requests of a pool, with one value for each minute.

use super::HISTORY;
use crate::Series;
use ndarray::{Array1, ArrayView1};
use std::time::Duration;

pub(super) const MINUTE: Duration = Duration::from_mins(1);
/// Samples that are further apart hide the peaks that occur while a pod starts.
const LONGEST_STEP: Duration = Duration::from_mins(10);
/// Larger values are errors of measurement.
const HUGE: f64 = 1e30;

/// The load in each minute, oldest first. Gaps are unknown, not zero.
#[derive(Debug, Clone, PartialEq)]
pub struct MinuteLoad {
    start: i64,
    values: Array1<f64>,
}

/// Why a series cannot be converted to minutes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotMinutes {
    #[error("the values have no times with a fixed step")]
    NoTimes,
    #[error("the values are {} s apart, but scaling needs one at least every {} s", .0.as_secs(), LONGEST_STEP.as_secs())]
    Coarse(Duration),
}

impl MinuteLoad {
    /// Creates a load whose first value is at the Unix time `start`.
    /// Values that are negative or not finite count as gaps.
    pub fn new(start: i64, values: impl Into<Array1<f64>>) -> Self {
        let values = values.into().mapv_into(|v| if (0.0..HUGE).contains(&v) { v } else { f64::NAN });
        MinuteLoad { start, values }
    }

    /// Converts a series. A sample holds for one step, and each minute gets its highest value.
    pub fn of(series: &Series) -> Result<Self, NotMinutes> {
        let (start, step) = series.start.zip(series.step).ok_or(NotMinutes::NoTimes)?;
        if step > LONGEST_STEP {
            return Err(NotMinutes::Coarse(step));
        }
        let step = step.as_secs().max(1) as usize;
        let mut values = Array1::from_elem((series.values.len() * step).div_ceil(60), f64::NAN);
        for (index, value) in series.values.iter().enumerate() {
            for minute in index * step / 60..((index + 1) * step).div_ceil(60) {
                values[minute] = value.max(values[minute]);
            }
        }
        Ok(MinuteLoad::new(start, values))
    }

    /// Returns the Unix time of the first minute.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Returns the Unix time at which the last minute ends.
    pub fn end(&self) -> i64 {
        self.time_at(self.values.len())
    }

    pub fn length(&self) -> Duration {
        Duration::from_mins(self.values.len() as u64)
    }

    /// Returns the values. Gaps are NaN.
    pub fn values(&self) -> ArrayView1<'_, f64> {
        self.values.view()
    }

    /// Returns the load in the period of this length before the Unix time `end`.
    /// Minutes outside of this load are gaps.
    pub fn before(&self, end: i64, length: Duration) -> MinuteLoad {
        let count = (length.as_secs() / 60) as i64;
        let first = (end - self.start).div_euclid(60) - count;
        let value = |minute: i64| self.values.get(usize::try_from(minute).ok()?).copied();
        let values = (first..first + count).map(|minute| value(minute).unwrap_or(f64::NAN)).collect();
        MinuteLoad { start: self.start + 60 * first, values }
    }

    /// Returns these values with the gaps of `other`.
    pub fn where_known(&self, other: &MinuteLoad) -> MinuteLoad {
        let gaps = other.before(self.end(), self.length()).values * 0.0;
        MinuteLoad { start: self.start, values: gaps + &self.values }
    }

    /// Returns these values, with zero in the gaps in which `other` is zero.
    pub fn zero_where(mut self, other: &MinuteLoad) -> MinuteLoad {
        let other = other.before(self.end(), self.length()).values;
        self.values.zip_mut_with(&other, |value, other| {
            if value.is_nan() && *other == 0.0 {
                *value = 0.0;
            }
        });
        self
    }

    /// Returns the time from the first known minute to the end.
    pub(super) fn recorded(&self) -> Option<Duration> {
        let first = self.values.iter().position(|value| !value.is_nan())?;
        Some(Duration::from_mins((self.values.len() - first) as u64))
    }

    /// Returns the part that a model learns from.
    pub(super) fn learnable(&self) -> MinuteLoad {
        self.last(HISTORY.min(self.recorded().unwrap_or(self.length())))
    }

    pub(super) fn first_known(&self) -> Option<f64> {
        self.values.iter().copied().find(|value| !value.is_nan())
    }

    pub(super) fn last(&self, length: Duration) -> MinuteLoad {
        self.before(self.end(), length)
    }

    pub(super) fn time_at(&self, minute: usize) -> i64 {
        self.start + 60 * minute as i64
    }

    /// Returns whether a decision is due at the beginning of this minute.
    pub(super) fn is_renewal(&self, minute: usize, renewal: Duration) -> bool {
        self.time_at(minute).rem_euclid(renewal.as_secs() as i64) < 60
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_zero_only_while_there_are_no_pods() {
        let gap = f64::NAN;
        let pods = MinuteLoad::new(0, vec![0.0, 0.0, 0.0, 2.0]);
        let load = MinuteLoad::new(60, vec![0.5, gap, gap, gap]).zero_where(&pods);
        assert_eq!(format!("{:?}", load.values.to_vec()), "[0.5, 0.0, NaN, NaN]");
    }

    #[test]
    fn a_minute_gets_the_highest_sample_that_holds_in_it() {
        let gap = f64::NAN;
        let cases: [(u64, &[f64], &[f64]); 4] = [
            (60, &[1.0, gap, -3.0], &[1.0, gap, gap]),
            (30, &[1.0, 2.0, gap, 4.0, 3.0], &[2.0, 4.0, 3.0]),
            (120, &[1.0, gap, 2.0], &[1.0, 1.0, gap, gap, 2.0, 2.0]),
            (90, &[2.0, 1.0], &[2.0, 2.0, 1.0]),
        ];
        for (step, samples, minutes) in cases {
            let series = Series::new(samples.to_vec()).every(Duration::from_secs(step)).starting_at(0);
            let found = MinuteLoad::of(&series).unwrap().values.to_vec();
            assert_eq!(format!("{found:?}"), format!("{minutes:?}"), "{step} s");
        }
        let series = Series::new(vec![1.0; 9]);
        assert_eq!(MinuteLoad::of(&series), Err(NotMinutes::NoTimes));
        let hour = Duration::from_hours(1);
        assert_eq!(MinuteLoad::of(&series.every(hour).starting_at(0)), Err(NotMinutes::Coarse(hour)));
    }
}
