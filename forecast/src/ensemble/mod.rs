//! The ensemble: several forecasting methods (members), weighted by their errors in a backtest.

mod autoregression;
mod backtest;
mod intervals;
mod members;
mod smoothing;

pub(crate) use intervals::ErrorDistribution;

use crate::clean::{fill, fill_along, spikes, without};
use crate::history::{History, Scaler};
use crate::piecewise::{Design, PiecewiseLinear};
use crate::seasonality::periods;
use crate::{Backtest, Components, EnsembleMember, Errors, MemberKind, Options, Series};
use backtest::{BacktestResults, Origins, combine, errors, naive_error};
use intervals::coverage;
use members::{FittedMember, learn};
use ndarray::{Array1, Array2, Zip, s};

/// Everything that was learned from a series. The values inside are scaled (see [`Scaler`]).
#[derive(Debug, Clone)]
pub(crate) struct Ensemble {
    /// The history. If it has spikes, there is a second copy without them.
    histories: Vec<History>,
    periods: Vec<usize>,
    /// Trend and seasons, used only to explain the forecast. Each member fits its own trend and
    /// seasons.
    structure: PiecewiseLinear,
    members: Vec<FittedMember>,
    /// A description of each member, in the same order as `members`.
    pub records: Vec<EnsembleMember>,
    pub backtest: Backtest,
    pub distribution: ErrorDistribution,
    pub spikes: Vec<usize>,
    /// The backtest error of always predicting the median, divided by the error of the ensemble.
    pub guess: f64,
}

impl Ensemble {
    /// Fits the ensemble to a series. Gaps must be NaN. Returns `None` if all values are equal.
    pub fn fit(series: &Series, options: &Options, non_negative: bool) -> Option<Self> {
        let scale = Scaler::of(series.values.view(), non_negative)?;
        let observed = series.values.mapv(|value| scale.inward(value));
        let length = observed.len();
        let plan = Origins::new(length, options.horizon);
        let learned = plan.origins[0];
        let filled = fill(observed.clone());
        let periods = periods(&options.seasons, series, &filled, learned);
        // Damp the trend, so that it grows by less than half of its undamped growth over the
        // horizon.
        let damping = 1.0 - 2.0 / (options.horizon as f64 + 1.0).max(2.0);
        let structure = PiecewiseLinear::of(&filled, &periods, damping);
        let shape = structure.values(0, length);
        let filled = fill_along(&observed, &shape);
        let spikes = spikes(&filled, &shape);
        let cleaned = (!spikes.is_empty()).then(|| without(&spikes, &filled, &shape));
        let histories: Vec<History> =
            [filled].into_iter().chain(cleaned).map(|values| History::new(scale.clone(), values)).collect();

        let shortest = &periods[..periods.len().min(1)];
        let learn_from = |learned: usize| -> Vec<FittedMember> {
            let design = Design::new(learned, shortest);
            let histories = histories.iter().enumerate();
            histories
                .flat_map(|(k, history)| learn(history, k > 0, learned, &periods, &design, damping))
                .collect()
        };
        let (mut early, mut members) = (learn_from(learned), learn_from(length));
        early.retain(|one| members.iter().any(|member| member.is(one)));
        members.retain(|member| early.iter().any(|one| one.is(member)));
        let floor = if non_negative { scale.inward(0.0) } else { f64::NEG_INFINITY };
        let trial = BacktestResults::run(&plan, &early, &histories, &observed, floor);

        let naive = naive_error(observed.slice(s![..learned]), periods.first().copied().unwrap_or(1));
        let naive = scale.outward_difference(naive);
        let outward = |values: &Array2<f64>| values.mapv(|value| scale.outward(value));
        let actual = outward(&trial.actual);
        let errors_of = |forecasts: &Array2<f64>| errors(&outward(forecasts), &actual, naive);
        let members_with_weights = members.iter().zip(&trial.weights).zip(&trial.forecasts);
        let record = |((member, weight), forecasts): ((&FittedMember, &f64), &Array2<f64>)| EnsembleMember {
            kind: member.kind,
            cleaned: member.cleaned,
            weight: *weight,
            errors: errors_of(forecasts),
        };
        let records: Vec<EnsembleMember> = members_with_weights.map(record).collect();
        let baseline = if periods.is_empty() { MemberKind::Naive } else { MemberKind::SeasonalNaive };
        let baseline = records.iter().find(|member| member.kind == baseline);
        let own = errors_of(&trial.combined);
        let guess = match (errors_of(&Array2::zeros(actual.dim())).wape, own.wape) {
            (Some(guess), Some(own)) if own > 0.0 => guess / own,
            _ => f64::INFINITY,
        };
        let missed = Zip::from(&trial.actual)
            .and(&trial.combined)
            .map_collect(|actual, forecast| scale.outward_difference(actual - forecast));
        let [coverage80, coverage95] = coverage(&missed, [0.8, 0.95]);
        let backtest = Backtest {
            origins: plan.origins.len(),
            steps: plan.steps,
            errors: own,
            baseline: baseline.map_or(Errors::default(), |member| member.errors),
            coverage80,
            coverage95,
        };
        let distribution = ErrorDistribution::new(&missed, options.horizon);
        Some(Ensemble {
            histories,
            periods,
            structure,
            members,
            records,
            backtest,
            distribution,
            spikes,
            guess,
        })
    }

    /// Returns the number of values to which the ensemble was fitted.
    pub fn learned(&self) -> usize {
        self.structure.length
    }

    /// Appends the next value of the series. A gap is filled with the value one season earlier.
    pub fn follow(&mut self, value: f64) {
        let back = self.periods.first().copied().unwrap_or(1);
        for history in &mut self.histories {
            let before = history.plain[history.plain.len() - back];
            let value = history.scale.inward(value);
            history.push(if value.is_nan() { before } else { value });
        }
    }

    /// Forecasts the values after the last one, in the units of the series.
    pub fn forecast(&self, horizon: usize) -> Array1<f64> {
        let History { scale, plain, .. } = &self.histories[0];
        let forecast = |member: &FittedMember| member.forecast(&self.histories, plain.len(), horizon);
        let forecasts: Vec<Array1<f64>> = self.members.iter().map(forecast).collect();
        let weights = self.records.iter().map(|member| member.weight).collect();
        combine(forecasts.iter().map(|forecast| forecast.view()), &weights)
            .mapv_into(|value| scale.outward(value))
    }

    /// Returns trend and seasons for `end` steps from the first value, in the units of the series.
    pub fn components(&self, end: usize) -> Components {
        let History { scale, plain, .. } = &self.histories[0];
        let mut components = self.structure.components(plain.slice(s![..self.learned()]), end);
        components.trend.mapv_inplace(|value| scale.outward(value));
        for season in &mut components.seasons {
            season.values.mapv_inplace(|value| scale.outward_difference(value));
        }
        for turn in &mut components.changepoints {
            turn.slope_before = scale.outward_difference(turn.slope_before);
            turn.slope_after = scale.outward_difference(turn.slope_after);
        }
        components
    }
}
