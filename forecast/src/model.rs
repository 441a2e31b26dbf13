//! A forecasting model that can be updated when its series grows.

use crate::ensemble::{Ensemble, ErrorDistribution};
use crate::{
    Backtest, Cleaning, Components, EnsembleMember, Errors, Forecast, ForecastRefusal, MemberKind, Options,
    Series,
};
use ndarray::{Array1, Array2, ArrayView1, Axis};

const MAX_AHEAD: usize = 100_000;
const LEAST_POINTS: usize = 16;
/// The model is refitted when the series has grown by `1 / REFIT` of its length.
const REFIT: usize = 10;
/// Maximum backtest error, as a share of the load. Above it, a forecast must beat the median by the
/// factor `MIN_GAIN_OVER_MEDIAN`.
const MAX_ERROR_SHARE: f64 = 0.9;
/// A forecast with large errors is still accepted if always predicting the median gives at least
/// this many times its error.
const MIN_GAIN_OVER_MEDIAN: f64 = 1.05;

/// A forecasting model that can be updated when its series grows.
#[derive(Debug, Clone)]
pub struct Model {
    series: Series,
    options: Options,
    non_negative: bool,
    /// The fitted methods. `None` while all values are equal.
    ensemble: Option<Ensemble>,
}

impl Model {
    /// Fits all forecasting methods and their weights to a series.
    pub fn fit(series: &Series, options: &Options) -> Result<Self, ForecastRefusal> {
        let total = series.values.len();
        let have = series.values.iter().filter(|value| value.is_finite()).count();
        if options.horizon == 0 || options.horizon > MAX_AHEAD {
            return Err(ForecastRefusal::Horizon { horizon: options.horizon, most: MAX_AHEAD });
        }
        let need = options.horizon.max(LEAST_POINTS);
        if have < need {
            return Err(ForecastRefusal::TooShort { have, need });
        }
        if have * 2 < total {
            return Err(ForecastRefusal::TooGappy { missing: total - have, total });
        }
        let non_negative = series.values.iter().all(|value| !value.is_finite() || *value >= 0.0);
        let values = series.values.mapv(|value| checked(value, non_negative));
        let series = Series { values, ..*series };
        let ensemble = Ensemble::fit(&series, options, non_negative);
        Ok(Model { series, options: options.clone(), non_negative, ensemble })
    }

    /// Appends the newest values. Usually this only updates the level, which is much cheaper than a
    /// new fit. The model is refitted when the series has grown by a tenth.
    pub fn extend<'a>(&mut self, newest: impl Into<ArrayView1<'a, f64>>) {
        let newest = newest.into().mapv(|value| checked(value, self.non_negative));
        if let Some(ensemble) = &mut self.ensemble {
            newest.iter().for_each(|value| ensemble.follow(*value));
        }
        self.series.values.append(Axis(0), newest.view()).expect("both have one dimension");
        let length = self.series.values.len();
        let is_due = |ensemble: &Ensemble| (length - ensemble.learned()) * REFIT >= ensemble.learned();
        if self.ensemble.as_ref().is_none_or(is_due) {
            self.ensemble = Ensemble::fit(&self.series, &self.options, self.non_negative);
        }
    }

    /// Forecasts the values after the last known one.
    pub fn forecast(&self) -> Result<Forecast, ForecastRefusal> {
        let Some(ensemble) = &self.ensemble else { return Ok(self.constant()) };
        let horizon = self.options.horizon;
        let floor = self.floor();
        let mut members = ensemble.records.clone();
        members.sort_by(|a, b| b.weight.total_cmp(&a.weight));
        let forecast = Forecast {
            mean: ensemble.forecast(horizon).mapv_into(|value| value.max(floor)),
            components: ensemble.components(self.series.values.len() + horizon),
            members,
            backtest: ensemble.backtest.clone(),
            cleaning: Cleaning { gaps: self.gaps(), spikes: ensemble.spikes.clone() },
            distribution: ensemble.distribution.clone(),
            floor,
        };
        match ensemble.backtest.errors.wape {
            Some(wape) if wape > MAX_ERROR_SHARE && ensemble.guess < MIN_GAIN_OVER_MEDIAN => {
                Err(ForecastRefusal::TooRandom { wape, forecast: Box::new(forecast) })
            }
            _ => Ok(forecast),
        }
    }

    fn floor(&self) -> f64 {
        if self.non_negative { 0.0 } else { f64::MIN }
    }

    fn gaps(&self) -> usize {
        self.series.values.iter().filter(|value| value.is_nan()).count()
    }

    /// Returns the forecast for a series whose values are all equal.
    fn constant(&self) -> Forecast {
        let (horizon, length) = (self.options.horizon, self.series.values.len());
        let last = self.series.values.iter().copied().find(|value| value.is_finite()).unwrap_or(0.0);
        let naive = EnsembleMember {
            kind: MemberKind::Naive,
            cleaned: false,
            weight: 1.0,
            errors: Errors::default(),
        };
        let trend = Array1::from_elem(length + horizon, last);
        Forecast {
            mean: Array1::from_elem(horizon, last),
            components: Components { trend, ..Components::default() },
            members: vec![naive],
            backtest: Backtest::default(),
            cleaning: Cleaning { gaps: self.gaps(), spikes: Vec::new() },
            distribution: ErrorDistribution::new(&Array2::zeros((0, 0)), horizon),
            floor: self.floor(),
        }
    }
}

/// Replaces a non-finite value by a gap. With `non_negative`, replaces a negative value by zero.
fn checked(value: f64, non_negative: bool) -> f64 {
    match value {
        value if !value.is_finite() => f64::NAN,
        value if non_negative => value.max(0.0),
        value => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn cost_grows_with_the_length_and_not_with_its_square() {
        let series = |n: usize| {
            let value = |t: usize| 50.0 + 10.0 * (t as f64 / 24.0).sin() + ((t * 7919) % 101) as f64 / 30.0;
            Series::new((0..n).map(value).collect::<Array1<f64>>())
        };
        let options = Options::horizon(24).seasons([24, 168]);
        let time = |n: usize, fits: usize| {
            let (series, start) = (series(n), Instant::now());
            (0..fits).for_each(|_| drop(Model::fit(&series, &options).unwrap()));
            start.elapsed().as_secs_f64()
        };
        // Both sides fit 64,000 points, so a busy machine slows them alike. A linear cost gives a
        // ratio near 1, and a quadratic cost near 32. One undisturbed attempt is enough.
        let mut ratios = (0..5).map(|_| time(64_000, 1) / time(2_000, 32));
        assert!(ratios.any(|ratio| ratio < 5.0), "one long series costs far more than 32 short ones");
    }
}
