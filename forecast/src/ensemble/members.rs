//! The forecasting methods of the ensemble.
//!
//! Each method is fitted once. Afterwards it can forecast from any later point of the same series,
//! at a cost that depends only on the horizon.
//! So one fit is enough for all origins of the backtest, and updating a model is cheap.

use super::autoregression::Autoregression;
use super::smoothing::Smoothing;
use crate::MemberKind;
use crate::history::History;
use crate::piecewise::{Design, PiecewiseLinear, Trend};
use crate::stat::median;
use ndarray::{Array1, ArrayView1, Axis, array, s};

/// Window lengths for the methods that forecast the median of recent values. A window of 1 repeats
/// the last value.
const WINDOWS: [usize; 4] = [1, 6, 24, 72];
/// Number of cycles that the seasonal median uses for the shortest season, usually seven days.
const DAYS: usize = 7;
const WEEKS: usize = 4;

#[derive(Debug, Clone)]
pub(crate) struct FittedMember {
    pub kind: MemberKind,
    /// Whether the method uses the history without spikes.
    pub cleaned: bool,
    method: Method,
}

#[derive(Debug, Clone)]
enum Method {
    /// Repeats the median of the last values.
    Recent {
        window: usize,
    },
    /// Repeats a cycle of medians over the last seasons.
    Seasonal {
        period: usize,
        seasons: usize,
    },
    Smoothing(Smoothing),
    /// Continues trend and seasons, plus an autoregression of the residuals.
    Structural {
        log: bool,
        structure: PiecewiseLinear,
        residuals: Autoregression,
        bounds: (f64, f64),
    },
    /// Continues an autoregression of the differences from one season earlier.
    Differenced {
        log: bool,
        period: usize,
        differences: Autoregression,
        bounds: (f64, f64),
    },
}

/// Fits the forecasting methods to the first `training_len` values. For a history whose spikes were
/// removed (`cleaned`), fits only the methods that are sensitive to spikes.
///
/// `periods` must be ascending. `design` must match `training_len` and the shortest period.
pub(crate) fn learn(
    history: &History,
    cleaned: bool,
    training_len: usize,
    periods: &[usize],
    design: &Design,
    damping: f64,
) -> Vec<FittedMember> {
    let plain = history.plain.slice(s![..training_len]);
    let log = history.has_log();
    let values = history.values(log).slice(s![..training_len]);
    let mut members = Vec::new();
    let mut add = |kind, method| members.push(FittedMember { kind, cleaned, method });

    let flat = design.fit(plain, Trend::Flat, damping);
    let season = flat.seasons().first().cloned().unwrap_or_else(|| array![0.0]);
    add(MemberKind::Theta, Method::Smoothing(Smoothing::theta(plain, season)));
    add(MemberKind::FlatTrend, structural(plain, false, flat, periods));
    let trend = design.fit(values, Trend::Piecewise, damping);
    let kind = if log { MemberKind::LogTrend } else { MemberKind::Trend };
    add(kind, structural(values, log, trend, periods));
    if !cleaned {
        add(MemberKind::Naive, Method::Recent { window: 1 });
        for window in &WINDOWS[1..] {
            add(MemberKind::Recent { window: *window }, Method::Recent { window: *window });
        }
    }
    let (Some(&shortest), Some(&longest)) = (periods.first(), periods.last()) else { return members };
    add(MemberKind::Smoothing, Method::Smoothing(Smoothing::with_medians(plain, shortest)));
    if let Some(method) = differenced(plain, false, longest, periods) {
        add(MemberKind::Differenced { period: longest, log: false }, method);
    }
    if (log || shortest != longest)
        && let Some(method) = differenced(values, log, shortest, periods)
    {
        add(MemberKind::Differenced { period: shortest, log }, method);
    }
    if !cleaned {
        add(MemberKind::SeasonalNaive, Method::Seasonal { period: shortest, seasons: 1 });
        for &period in periods {
            let seasons = (training_len / period).min(if period == shortest { DAYS } else { WEEKS });
            if seasons >= 2 {
                add(MemberKind::SeasonalMedian { period }, Method::Seasonal { period, seasons });
            }
        }
    }
    members
}

fn structural(
    values: ArrayView1<'_, f64>,
    log: bool,
    structure: PiecewiseLinear,
    periods: &[usize],
) -> Method {
    let residuals = &values - &structure.values(0, values.len());
    let residuals = Autoregression::fit(residuals.view(), periods).unwrap_or_default();
    Method::Structural { log, structure, residuals, bounds: bounds(values) }
}

fn differenced(values: ArrayView1<'_, f64>, log: bool, period: usize, periods: &[usize]) -> Option<Method> {
    let differences = &values.slice(s![period..]) - &values.slice(s![..values.len() - period]);
    let differences = Autoregression::fit(differences.view(), periods)?;
    Some(Method::Differenced { log, period, differences, bounds: bounds(values) })
}

/// Returns the range to which forecasts by regression are limited: the range of the values,
/// extended by half its width on both sides.
fn bounds(values: ArrayView1<'_, f64>) -> (f64, f64) {
    let (low, high) =
        values.fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), &v| (v.min(low), v.max(high)));
    (low - (high - low) / 2.0, high + (high - low) / 2.0)
}

impl FittedMember {
    /// Whether `self` and `other` are the same method, possibly fitted to different parts of the
    /// history.
    pub fn is(&self, other: &FittedMember) -> bool {
        self.kind == other.kind && self.cleaned == other.cleaned
    }

    /// Forecasts `steps` values from the position `origin`, on the linear scale. The method must
    /// have been fitted only to values before `origin`.
    pub fn forecast(&self, histories: &[History], origin: usize, steps: usize) -> Array1<f64> {
        let history = &histories[usize::from(self.cleaned)];
        let plain = history.plain.slice(s![..origin]);
        match &self.method {
            Method::Recent { window } => {
                let last = plain.slice(s![origin.saturating_sub(*window)..]);
                Array1::from_elem(steps, median(last.iter().copied()))
            }
            Method::Seasonal { period, seasons } => {
                let same =
                    |place: usize| (1..=*seasons).map(move |back| plain[origin - back * period + place]);
                let cycle: Array1<f64> = (0..steps.min(*period)).map(|place| median(same(place))).collect();
                (0..steps).map(|step| cycle[step % period]).collect()
            }
            Method::Smoothing(smoothing) => smoothing.forecast(plain, steps),
            Method::Structural { log, structure, residuals, bounds } => {
                let start = origin - residuals.depth();
                let known = structure.values(start, origin + steps);
                let (past, ahead) = known.view().split_at(Axis(0), residuals.depth());
                let recent = &history.values(*log).slice(s![start..origin]) - &past;
                let forecast = &ahead + &residuals.forecast(recent.view(), steps);
                history.to_plain(*log, forecast.clamp(bounds.0, bounds.1))
            }
            Method::Differenced { log, period, differences, bounds } => {
                let values = history.values(*log);
                let start = origin - differences.depth();
                let recent =
                    &values.slice(s![start..origin]) - &values.slice(s![start - period..origin - period]);
                let mut forecast = differences.forecast(recent.view(), steps);
                for step in 0..steps {
                    let before =
                        if step < *period { values[origin + step - period] } else { forecast[step - period] };
                    forecast[step] = (before + forecast[step]).clamp(bounds.0, bounds.1);
                }
                history.to_plain(*log, forecast)
            }
        }
    }
}
