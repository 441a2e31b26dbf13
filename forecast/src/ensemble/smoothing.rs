//! Exponential smoothing of the level of a series, plus a repeating seasonal profile.

use crate::piecewise::add_cycle;
use crate::stat::{detrend, mean, median};
use ndarray::{Array1, ArrayView1, Axis, s};

/// The smoothing weight of the newest value. Forecasts are similarly accurate between 0.1 and 0.4.
const WEIGHT: f64 = 0.3;
/// Smoothing weights that the theta method tries.
const THETA_WEIGHTS: [f64; 6] = [0.05, 0.1, 0.2, 0.4, 0.7, 1.0];

#[derive(Debug, Clone)]
pub(crate) struct Smoothing {
    /// One cycle of the season, aligned with the first value of the series.
    profile: Array1<f64>,
    weight: f64,
    /// The growth of the level per forecast step.
    drift: f64,
    level: f64,
    /// Number of values that `level` includes.
    seen: usize,
}

impl Smoothing {
    /// Fits a seasonal profile of medians, which outliers and changes of the level do not distort.
    pub fn with_medians(values: ArrayView1<'_, f64>, period: usize) -> Self {
        let n = values.len();
        let mut sums = Array1::zeros(n + 1);
        sums.slice_mut(s![1..]).assign(&values);
        sums.accumulate_axis_inplace(Axis(0), |before, sum| *sum += before);
        let from_level = |t: usize| {
            // Use the mean over one period around `t`.
            // At both ends, use the nearest complete period.
            let end = (t.saturating_sub(period / 2) + period).min(n);
            let start = end.saturating_sub(period);
            values[t] - (sums[end] - sums[start]) / (end - start) as f64
        };
        let profile: Array1<f64> =
            (0..period).map(|place| median((place..n).step_by(period).map(from_level))).collect();
        let profile = &profile - mean(profile.view());
        let start = Smoothing { profile, weight: WEIGHT, drift: 0.0, level: values[0], seen: 0 };
        Smoothing { level: start.level_after(values), seen: n, ..start }
    }

    /// Fits the theta method (Assimakopoulos and Nikolopoulos 2000) to the seasonally adjusted
    /// series. This is exponential smoothing with a drift of half the slope of the regression line
    /// (Hyndman and Billah 2003).
    pub fn theta(values: ArrayView1<'_, f64>, profile: Array1<f64>) -> Self {
        let mut adjusted = values.to_owned();
        add_cycle(&mut adjusted, &-&profile, 0);
        let (mut levels, mut errors) = ([adjusted[0]; 6], [0.0; 6]);
        for value in &adjusted {
            for ((level, error), weight) in levels.iter_mut().zip(&mut errors).zip(THETA_WEIGHTS) {
                let missed = value - *level;
                *error += missed.abs();
                *level += weight * missed;
            }
        }
        let best = (0..6).min_by(|&a, &b| errors[a].total_cmp(&errors[b])).unwrap_or(0);
        let drift = detrend(adjusted.view()).1 / 2.0;
        Smoothing { profile, weight: THETA_WEIGHTS[best], drift, level: levels[best], seen: values.len() }
    }

    /// Returns the level after the last of `values`. The first `seen` values are skipped, because
    /// `level` already includes them.
    fn level_after(&self, values: ArrayView1<'_, f64>) -> f64 {
        let profile = self.profile.iter().cycle().skip(self.seen % self.profile.len());
        let newest = values.slice_move(s![self.seen..]);
        let smooth = |level: f64, (value, part): (&f64, &f64)| level + self.weight * (value - part - level);
        newest.iter().zip(profile).fold(self.level, smooth)
    }

    /// Forecasts the `steps` values that follow `values`.
    pub fn forecast(&self, values: ArrayView1<'_, f64>, steps: usize) -> Array1<f64> {
        let level = self.level_after(values);
        let mut ahead: Array1<f64> = (1..=steps).map(|step| level + self.drift * step as f64).collect();
        add_cycle(&mut ahead, &self.profile, values.len());
        ahead
    }
}
