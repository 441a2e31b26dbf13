//! Checks an applied scaling proposal: compares the load forecast behind it with the actual load.

use ndarray::{ArrayView1, Zip};
use std::time::Duration;

/// Limits for an applied proposal. Petrel requests a rollback if one of them is exceeded.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bounds {
    /// The largest acceptable error of the forecast (MAPE), as a fraction.
    pub error: f64,
    /// CPU usage above this fraction of the requests counts as a shortage.
    pub cpu: f64,
    /// The largest acceptable share of the time with a shortage.
    pub short: f64,
    /// The longest acceptable time until a new pod is ready.
    pub start: Duration,
    /// Petrel does not judge a proposal before this much time has passed.
    pub after: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
        Bounds { error: 0.15, cpu: 0.8, short: 0.05, start: minutes(10), after: minutes(30) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct WatchRecord {
    /// The total time for which forecast and load were compared.
    pub watched: Duration,
    /// Mean absolute percentage error of the forecast, as a fraction.
    /// Undefined if both load and forecast were always zero.
    pub error: Option<f64>,
    /// Minutes in which the load exceeded the capacity of the ready pods.
    pub short_minutes: f64,
    /// The start-up time of the slowest new pod.
    /// If it is not ready yet, the time since its creation. `None` if there are no new pods.
    pub slowest_start: Option<Duration>,
}

/// Why an applied proposal should be rolled back.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RollbackReason {
    #[error("the load differed from the forecast by {:.0} % over {:.1} h; the limit is {:.0} %", error * 100.0, hours, limit * 100.0)]
    Drifted {
        /// The mean absolute percentage error of the forecast, as a fraction.
        error: f64,
        hours: f64,
        /// The largest acceptable error, as a fraction.
        limit: f64,
    },
    #[error("the load exceeded the capacity for {minutes:.0} min in {hours:.1} h; the limit is {:.0} % of the time", limit * 100.0)]
    Short {
        minutes: f64,
        hours: f64,
        /// The largest acceptable share of the time, as a fraction.
        limit: f64,
    },
    #[error("a new pod needed {} s until it was ready; the limit is {} s", took.as_secs(), limit.as_secs())]
    Slow { took: Duration, limit: Duration },
}

/// The maximum relative error of a single sample. Without this limit, a sample with little load
/// could dominate the mean error.
const MAX_ERROR: f64 = 10.0;

/// Returns the forecast value `offset` seconds after the first one. Interpolates between values.
/// Returns NaN after the end of the forecast.
pub fn forecast_at<'a>(mean: impl Into<ArrayView1<'a, f64>>, step: Duration, offset: f64) -> f64 {
    let mean = mean.into();
    let place = (offset / step.as_secs_f64()).max(0.0);
    let (left, part) = (place.floor(), place.fract());
    let value = |index: f64| mean.get(index as usize).copied().unwrap_or(f64::NAN);
    // Do not interpolate at the exact time of a value, because the last value has no successor.
    if part == 0.0 { value(left) } else { value(left) * (1.0 - part) + value(left + 1.0) * part }
}

/// Compares the actual load with the forecast and with the capacity of the ready pods. All three
/// series must cover the same times. Ignores times with a missing value.
pub fn compare<'a>(
    forecast: impl Into<ArrayView1<'a, f64>>,
    actual: impl Into<ArrayView1<'a, f64>>,
    capacity: impl Into<ArrayView1<'a, f64>>,
    step: Duration,
) -> WatchRecord {
    let (forecast, actual, capacity) = (forecast.into(), actual.into(), capacity.into());
    // Scale all values to at most 1, to prevent an overflow.
    let unit =
        actual.iter().chain(&forecast).filter(|v| v.is_finite()).fold(0.0, |max: f64, v| max.max(v.abs()));
    let (mut samples, mut short, mut loaded, mut error_sum) = (0u32, 0u32, 0u32, 0.0);
    Zip::from(forecast).and(actual).and(capacity).for_each(|forecast, actual, capacity| {
        if forecast.is_finite() && actual.is_finite() && capacity.is_finite() {
            samples += 1;
            short += u32::from(actual > capacity);
            if *actual != 0.0 {
                loaded += 1;
                error_sum += ((forecast / unit - actual / unit) / (actual / unit)).abs().min(MAX_ERROR);
            } else if *forecast != 0.0 {
                // The forecast expected some load, but there was none.
                // This counts as an error of 100 %.
                loaded += 1;
                error_sum += 1.0;
            }
        }
    });
    WatchRecord {
        watched: step.saturating_mul(samples),
        error: (loaded > 0).then(|| error_sum / f64::from(loaded)).filter(|error| error.is_finite()),
        short_minutes: f64::from(short) * step.as_secs_f64() / 60.0,
        slowest_start: None,
    }
}

impl WatchRecord {
    /// Returns the first exceeded limit, or `None` if the proposal is good.
    pub fn exceeded_limit(&self, bounds: &Bounds) -> Option<RollbackReason> {
        if self.watched < bounds.after {
            return None;
        }
        let hours = self.watched.as_secs_f64() / 3600.0;
        if self.short_minutes > bounds.short * hours * 60.0 {
            return Some(RollbackReason::Short { minutes: self.short_minutes, hours, limit: bounds.short });
        }
        if let Some(error) = self.error.filter(|error| *error > bounds.error) {
            return Some(RollbackReason::Drifted { error, hours, limit: bounds.error });
        }
        let took = self.slowest_start.filter(|took| *took > bounds.start)?;
        Some(RollbackReason::Slow { took, limit: bounds.start })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const STEP: Duration = Duration::from_secs(300);

    fn exceeded_limit(forecast: &[f64], actual: &[f64], capacity: &[f64]) -> Option<RollbackReason> {
        compare(forecast, actual, capacity, STEP).exceeded_limit(&Bounds::default())
    }

    #[test]
    fn a_load_that_matches_the_forecast_is_within_bounds() {
        let record = compare(&[10.0; 12], &[10.5; 12], &[12.0; 12], STEP);
        assert_eq!(
            (record.watched, record.exceeded_limit(&Bounds::default())),
            (Duration::from_secs(3600), None)
        );
    }

    #[test]
    fn a_wrong_forecast_and_a_shortage_exceed_the_bounds() {
        let lower = exceeded_limit(&[10.0; 12], &[6.0; 12], &[12.0; 12]);
        assert!(
            matches!(lower, Some(RollbackReason::Drifted { error, .. }) if (error - 4.0 / 6.0).abs() < 1e-9),
            "{lower:?}"
        );
        let short = exceeded_limit(&[10.0; 12], &[11.0; 12], &[10.5; 12]).unwrap();
        assert_eq!(
            short.to_string(),
            "the load exceeded the capacity for 60 min in 1.0 h; the limit is 5 % of the time"
        );
    }

    #[test]
    fn pods_that_start_too_late_exceed_the_bounds() {
        let record = WatchRecord {
            slowest_start: Some(Duration::from_secs(700)),
            ..compare(&[10.0; 12], &[10.0; 12], &[12.0; 12], STEP)
        };
        let slow = record.exceeded_limit(&Bounds::default()).unwrap().to_string();
        assert_eq!(slow, "a new pod needed 700 s until it was ready; the limit is 600 s");
    }

    #[test]
    fn a_forecast_load_that_never_comes_exceeds_the_bounds() {
        assert_eq!(compare(&[10.0; 12], &[0.0; 12], &[12.0; 12], STEP).error, Some(1.0));
        assert_eq!(compare(&[0.0; 12], &[0.0; 12], &[12.0; 12], STEP).error, None);
    }

    #[test]
    fn nothing_is_judged_in_the_first_half_hour() {
        assert_eq!(exceeded_limit(&[10.0; 5], &[99.0; 5], &[1.0; 5]), None);
        assert_eq!(exceeded_limit(&[10.0; 12], &[f64::NAN; 12], &[1.0; 12]), None);
    }

    #[test]
    fn a_forecast_is_interpolated_between_steps_and_undefined_after_its_end() {
        let at = |offset: f64| forecast_at(&[1.0, 3.0], STEP, offset);
        assert_eq!([at(-60.0), at(0.0), at(150.0), at(300.0)], [1.0, 1.0, 2.0, 3.0]);
        assert!(at(301.0).is_nan() && forecast_at(&[], STEP, 0.0).is_nan());
    }

    proptest! {
        #[test]
        fn any_numbers_are_judged(samples in prop::collection::vec((any::<f64>(), any::<f64>(), any::<f64>()), 0..40)) {
            let of = |part: fn(&(f64, f64, f64)) -> f64| samples.iter().map(part).collect::<Vec<_>>();
            let record = compare(&of(|m| m.0), &of(|m| m.1), &of(|m| m.2), STEP);
            prop_assert!(record.error.is_none_or(|error| error.is_finite() && error >= 0.0));
            prop_assert!(record.short_minutes.is_finite());
        }
    }
}
