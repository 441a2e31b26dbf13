//! The fitted piecewise-linear model. It computes trend and seasons at any time.

use crate::{Changepoint, Components, Season};
use linfa::traits::PredictInplace;
use ndarray::{Array1, ArrayBase, ArrayView1, Data, Ix2, Zip, s};

/// A trend of straight lines that meet at changepoints, plus seasons.
/// Outliers hardly affect the fit.
///
/// The records of the data set have one column, the time of each value.
/// Times must be evenly spaced. Targets that are not finite count as gaps.
/// To forecast, predict the values at later times.
///
/// ```
/// use forecast::PiecewiseLinear;
/// use linfa::prelude::*;
/// use ndarray::{Array1, Array2, Axis};
/// use std::f64::consts::TAU;
///
/// let hours = Array1::range(0.0, 14.0 * 24.0, 1.0);
/// let load = hours.mapv(|hour| 100.0 + 0.5 * hour + 20.0 * (hour / 24.0 * TAU).sin());
/// let history = Dataset::new(hours.insert_axis(Axis(1)), load);
/// let model = PiecewiseLinear::params().seasons([24]).fit(&history)?;
///
/// let tomorrow = Array2::from_shape_fn((24, 1), |(hour, _)| (14 * 24 + hour) as f64);
/// let load = model.predict(&tomorrow);
/// assert!((load[6] - 291.0).abs() < 1.0);
/// # Ok::<(), linfa::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct PiecewiseLinear {
    /// The time of the first value.
    pub(super) start: f64,
    /// The time between two values.
    pub(super) step: f64,
    /// Number of values to which the model was fitted.
    pub(crate) length: usize,
    pub(super) level: f64,
    /// The growth per step before the first changepoint.
    pub(super) slope: f64,
    /// The changepoints as `(position, change of slope per step)`, oldest first.
    pub(super) turns: Vec<(usize, f64)>,
    /// One cycle of each season, aligned with the first value.
    pub(super) seasons: Vec<Array1<f64>>,
    pub(super) damping: f64,
}

impl<D: Data<Elem = f64>> PredictInplace<ArrayBase<D, Ix2>, Array1<f64>> for PiecewiseLinear {
    fn predict_inplace(&self, times: &ArrayBase<D, Ix2>, predicted: &mut Array1<f64>) {
        assert_eq!(times.nrows(), predicted.len(), "as many predictions as times");
        Zip::from(predicted).and(times.column(0)).for_each(|predicted, time| {
            let place = (time - self.start) / self.step;
            *predicted = self.trend_at(place) + self.season_at(place);
        });
    }

    fn default_target(&self, times: &ArrayBase<D, Ix2>) -> Array1<f64> {
        Array1::zeros(times.nrows())
    }
}

impl PiecewiseLinear {
    /// Returns the points at which the trend changes its slope, oldest first.
    pub fn changepoints(&self) -> Vec<Changepoint> {
        let mut slope = self.slope;
        let changepoint = |&(index, change): &(usize, f64)| {
            let slope_before = slope;
            slope += change;
            Changepoint { index, slope_before, slope_after: slope }
        };
        self.turns.iter().map(changepoint).collect()
    }

    /// Returns one cycle of each season, aligned with the first value.
    /// The shortest season comes first.
    pub fn seasons(&self) -> &[Array1<f64>] {
        &self.seasons
    }

    /// Splits the model into trend and seasons, for `end` steps from the first value. Measures the
    /// strength of each season in the history `values`.
    pub(crate) fn components(&self, values: ArrayView1<'_, f64>, end: usize) -> Components {
        let residuals = &values - &self.values(0, values.len());
        let season = |cycle: &Array1<f64>| {
            let mut season = Array1::zeros(end);
            add_cycle(&mut season, cycle, 0);
            let with = (&residuals + &season.slice(s![..values.len()])).var(0.0);
            // The definition of seasonal strength is from Wang, Smith and Hyndman 2006.
            let strength = if with > 0.0 { (1.0 - residuals.var(0.0) / with).clamp(0.0, 1.0) } else { 0.0 };
            Season { period: cycle.len(), strength, values: season }
        };
        Components {
            seasons: self.seasons.iter().map(season).collect(),
            trend: self.trend(0, end),
            changepoints: self.changepoints(),
        }
    }

    /// Returns the trend `place` steps after the first value. Beyond the last value, the trend
    /// continues with its last slope, damped.
    fn trend_at(&self, place: f64) -> f64 {
        let end = (self.length - 1) as f64;
        let (inside, beyond) = (place.min(end), (place - end).max(0.0));
        let turned: f64 = self.turns.iter().map(|(knot, turn)| turn * (inside - *knot as f64).max(0.0)).sum();
        let damped = match self.damping {
            1.0 => beyond,
            damping => damping * (1.0 - damping.powf(beyond)) / (1.0 - damping),
        };
        self.level + self.slope * inside + turned + self.slope_at(self.length) * damped
    }

    /// Returns the growth per step after this position, without damping.
    fn slope_at(&self, index: usize) -> f64 {
        self.slope + self.turns.iter().filter(|(knot, _)| *knot <= index).map(|(_, turn)| turn).sum::<f64>()
    }

    /// Returns the sum of all seasons `place` steps after the first value.
    fn season_at(&self, place: f64) -> f64 {
        let at = |cycle: &Array1<f64>| {
            let place = place.rem_euclid(cycle.len() as f64);
            let (index, part) = (place as usize % cycle.len(), place.fract());
            cycle[index] * (1.0 - part) + cycle[(index + 1) % cycle.len()] * part
        };
        self.seasons.iter().map(at).sum()
    }

    /// Returns the trend for the steps `from..to`.
    pub(crate) fn trend(&self, from: usize, to: usize) -> Array1<f64> {
        let end = self.length - 1;
        let mut turns = self.turns.iter().skip_while(|(knot, _)| *knot <= from).peekable();
        let mut value = self.trend_at(from as f64);
        let mut slope = self.slope_at(from) * self.damping.powi(from.saturating_sub(end) as i32);
        let next = |index: usize| {
            if let Some((_, turn)) = turns.next_if(|(knot, _)| *knot == index) {
                slope += turn;
            }
            if index >= end {
                slope *= self.damping;
            }
            let now = value;
            value += slope;
            now
        };
        (from..to).map(next).collect()
    }

    /// Returns trend plus seasons for the steps `from..to`.
    pub(crate) fn values(&self, from: usize, to: usize) -> Array1<f64> {
        let mut values = self.trend(from, to);
        self.seasons.iter().for_each(|cycle| add_cycle(&mut values, cycle, from));
        values
    }
}

/// Adds a repeating cycle to `values`.
/// `from` is the position of the first of these values in the series.
pub(crate) fn add_cycle(values: &mut Array1<f64>, cycle: &Array1<f64>, from: usize) {
    let places = cycle.iter().cycle().skip(from % cycle.len());
    values.iter_mut().zip(places).for_each(|(value, part)| *value += part);
}
