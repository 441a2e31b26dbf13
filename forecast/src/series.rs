//! The input of a forecast: a series of values, and options.

use ndarray::Array1;
use std::time::Duration;

/// Values at regular time steps, oldest first. Values that are not finite count as gaps.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    pub(crate) values: Array1<f64>,
    pub(crate) step: Option<Duration>,
    pub(crate) start: Option<i64>,
}

/// Why samples cannot be converted to a series.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotASeries {
    #[error("the samples have fewer than two different times, so their step is unknown")]
    NoStep,
    /// The samples are too irregular: most values of the series would be gaps.
    #[error(
        "the samples are too irregular: {samples} samples for {grid} steps of {step:?}; resample them first"
    )]
    Irregular {
        samples: usize,
        /// Number of steps between the first and the last sample.
        grid: u64,
        /// The most common time between two samples.
        step: Duration,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    pub horizon: usize,
    pub seasons: Seasons,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seasons {
    /// Detects the seasons. If the time step is known, it also tries a day and a week.
    Auto,
    /// Uses these periods, in steps. If empty, there are no seasons.
    Fixed(Vec<usize>),
}

impl Options {
    /// Creates options for `steps` values to forecast, with detected seasons.
    pub fn horizon(steps: usize) -> Self {
        Options { horizon: steps, seasons: Seasons::Auto }
    }

    /// Sets the periods of the seasons, instead of detecting them.
    pub fn seasons(self, periods: impl Into<Vec<usize>>) -> Self {
        Options { seasons: Seasons::Fixed(periods.into()), ..self }
    }
}

impl Series {
    /// Creates a series with an unknown time step.
    pub fn new(values: impl Into<Array1<f64>>) -> Self {
        Series { values: values.into(), step: None, start: None }
    }

    /// Sets the time between two values. This defines the length of a day and a week.
    pub fn every(self, step: Duration) -> Self {
        Series { step: Some(step), ..self }
    }

    /// Sets the time of the first value in Unix seconds,
    /// so that [`Series::time_at`] can return times.
    pub fn starting_at(self, start: i64) -> Self {
        Series { start: Some(start), ..self }
    }

    /// Creates a series from samples `(Unix seconds, value)` in any order.
    /// The time step is the most common distance between samples. Missing samples become gaps.
    /// If a step has several samples, the last one counts.
    pub fn from_samples(samples: impl IntoIterator<Item = (i64, f64)>) -> Result<Self, NotASeries> {
        let mut samples: Vec<(i64, f64)> = samples.into_iter().collect();
        samples.sort_by_key(|&(at, _)| at);
        let mut distances: Vec<i64> =
            samples.windows(2).map(|pair| pair[1].0.saturating_sub(pair[0].0)).filter(|&d| d > 0).collect();
        distances.sort_unstable();
        let step = distances
            .chunk_by(|a, b| a == b)
            .max_by_key(|alike| (alike.len(), std::cmp::Reverse(alike[0])))
            .ok_or(NotASeries::NoStep)?[0]
            .unsigned_abs();
        let (first, last) = (samples[0].0, samples[samples.len() - 1].0);
        let grid = last.abs_diff(first).saturating_add(step / 2) / step + 1;
        if grid > 1_000 + 100 * samples.len() as u64 {
            let step = Duration::from_secs(step);
            return Err(NotASeries::Irregular { samples: samples.len(), grid, step });
        }
        let mut values = Array1::from_elem(grid as usize, f64::NAN);
        for (at, value) in samples {
            // Samples arrive with small delays, so assign each one to the nearest step.
            let place = (at.abs_diff(first) + step / 2) / step;
            values[place.min(grid - 1) as usize] = value;
        }
        Ok(Series::new(values).every(Duration::from_secs(step)).starting_at(first))
    }

    pub fn values(&self) -> &Array1<f64> {
        &self.values
    }

    /// Returns the time between two values, if it is known.
    pub fn step(&self) -> Option<Duration> {
        self.step
    }

    /// Returns the Unix time of the value at `index`, which may be in the future.
    /// Returns `None` if the start or the time step is unknown.
    pub fn time_at(&self, index: usize) -> Option<i64> {
        let passed = self.step?.checked_mul(u32::try_from(index).ok()?)?;
        self.start?.checked_add(i64::try_from(passed.as_secs()).ok()?)
    }
}
