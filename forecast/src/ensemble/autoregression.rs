//! Autoregression: predicts a value from the values a few steps and a season earlier.

use crate::stat::robust_deviation;
use linfa::{DatasetBase, traits::Fit};
use linfa_linear::LinearRegression;
use ndarray::{Array1, Array2, ArrayView1, ShapeBuilder, s};

/// Values beyond this number of robust standard deviations are outliers.
/// They are clipped before the fit.
const OUTLIER: f64 = 6.0;
/// The ridge penalty, as a share of the sum of squares of the series.
const RIDGE: f64 = 1e-3;
/// Forecasts are limited to this multiple of the largest absolute value in the history.
const REACH: f64 = 1.5;

/// An autoregression for a series that varies around zero. The default value forecasts zeros.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Autoregression {
    lags: Vec<usize>,
    weights: Array1<f64>,
    limit: f64,
}

impl Autoregression {
    /// Fits an autoregression. It predicts a value from the last two values, and from the three
    /// values around the same time one season earlier. Returns `None` if the series is too short or
    /// all zeros.
    pub fn fit(series: ArrayView1<'_, f64>, periods: &[usize]) -> Option<Self> {
        let seasons = periods.iter().filter(|&&period| period > 3 && 3 * period < series.len());
        let mut lags: Vec<usize> = seasons.flat_map(|period| [period - 1, *period, period + 1]).collect();
        lags.extend([1, 2]);
        lags.sort_unstable();
        lags.dedup();
        let (count, depth) = (lags.len(), lags[lags.len() - 1]);
        let samples = series.len().checked_sub(depth).filter(|samples| *samples >= 3 * count + 3)?;
        let bound = OUTLIER * robust_deviation(series);
        let tamed = if bound > 0.0 { series.clamp(-bound, bound) } else { series.to_owned() };
        let squares = tamed.dot(&tamed);
        if squares <= 0.0 {
            return None;
        }
        let mut records = Array2::zeros((samples + count, count).f());
        let mut target = Array1::zeros(samples + count);
        target.slice_mut(s![..samples]).assign(&tamed.slice(s![depth..]));
        for (column, &lag) in lags.iter().enumerate() {
            records
                .slice_mut(s![..samples, column])
                .assign(&tamed.slice(s![depth - lag..series.len() - lag]));
            // Add a sample for each lag that pulls its weight towards zero.
            // This acts as a ridge penalty.
            records[[samples + column, column]] = (RIDGE * squares).sqrt();
        }
        let regression =
            LinearRegression::new().with_intercept(false).fit(&DatasetBase::new(records, target));
        let weights = regression.ok()?.params().clone();
        let limit = REACH * series.fold(0.0, |most, value| value.abs().max(most));
        Some(Autoregression { lags, weights, limit })
    }

    /// Returns how many recent values a forecast needs.
    pub fn depth(&self) -> usize {
        self.lags.last().copied().unwrap_or(0)
    }

    /// Forecasts `steps` values.
    /// `recent` contains the last values of the series, as many as `depth` returns.
    pub fn forecast(&self, recent: ArrayView1<'_, f64>, steps: usize) -> Array1<f64> {
        let depth = recent.len();
        let mut values = Array1::zeros(depth + steps);
        values.slice_mut(s![..depth]).assign(&recent);
        for t in depth..values.len() {
            let next: f64 =
                self.lags.iter().zip(&self.weights).map(|(lag, weight)| weight * values[t - lag]).sum();
            values[t] = next.clamp(-self.limit, self.limit);
        }
        values.slice_move(s![depth..])
    }
}
