//! Forecasts the load of a service, with intervals and an explanation.
//!
//! ```
//! use forecast::{Options, Series, forecast};
//! use std::time::Duration;
//!
//! let load = |hour: i32| 100.0 + 40.0 * (f64::from(hour) / 24.0 * std::f64::consts::TAU).sin();
//! let two_weeks: Vec<f64> = (0..14 * 24).map(load).collect();
//! let series = Series::new(two_weeks).every(Duration::from_secs(3600));
//! let forecast = forecast(&series, &Options::horizon(48))?;
//! let interval = forecast.interval(0.95);
//! assert_eq!(forecast.mean.len(), 48);
//! assert!(interval.lower[0] <= forecast.mean[0] && forecast.mean[0] <= interval.upper[0]);
//! # Ok::<(), forecast::ForecastRefusal>(())
//! ```
//!
//! [`forecast()`] combines several methods, weighted by their errors in a backtest.
//! The most important one is a piecewise-linear trend with seasons.
//! It is also available as an estimator for [linfa], see [`PiecewiseLinear`].
//! The module [`capacity`] computes from a load how many replicas and nodes it needs.
//! The module [`verdict`] decides whether a change has made a service worse.
//!
//! Guarantees:
//! - The same input gives exactly the same result on one machine,
//!   and the same first nine digits on any processor.
//! - Any input gives finite numbers, or a [`ForecastRefusal`] with the reason.
//! - An interval contains all intervals with a lower level.
//!   It never goes below zero if the series cannot be negative.
//! - The run time grows linearly with the length of the series.
//!
//! This crate does no I/O, starts no threads and does not read the clock.
//! `docs/capacity/FORECAST.md` describes the methods, their accuracy and their limits.

mod answer;
pub mod capacity;
mod clean;
mod ensemble;
mod history;
mod model;
mod piecewise;
mod refusal;
mod seasonality;
mod series;
mod stat;
pub mod verdict;

pub use answer::{
    Backtest, Changepoint, Cleaning, Components, EnsembleMember, Errors, Forecast, Interval, MemberKind,
    Season,
};
pub use model::Model;
pub use piecewise::{PiecewiseLinear, PiecewiseLinearParams, PiecewiseLinearValidParams};
pub use refusal::ForecastRefusal;
pub use series::{NotASeries, Options, Seasons, Series};

/// Forecasts a series once. If the series grows and you need new forecasts, use [`Model`].
pub fn forecast(series: &Series, options: &Options) -> Result<Forecast, ForecastRefusal> {
    Model::fit(series, options)?.forecast()
}
