//! Reads the past values of a metric for a forecast.

use super::answer::MissingData;
use super::calendar::LoadCalendar;
use super::client::Prometheus;
use super::error::Result;
use super::range::{Range, SETTLED};
use forecast::{Forecast, ForecastRefusal, Series};
use jiff::Timestamp;
use std::time::Duration;
use text::duration::duration;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone, Debug, PartialEq)]
pub struct MetricHistory {
    pub promql: String,
    /// The samples. `None` if Prometheus has none.
    pub series: Option<Series>,
    /// Time of the newest sample in Unix seconds.
    pub newest: Option<i64>,
    pub warnings: Vec<MissingData>,
    pub calendar: LoadCalendar,
}

/// Returns how much history a forecast needs, and the time between its samples.
/// A forecast has at most 300 steps.
/// The history covers several weeks, to detect weekly patterns.
/// The history is at least six times as long as the forecast, because the backtest needs that.
pub fn resolution(horizon: Duration) -> (Duration, Duration) {
    let fits = |step: &u64| horizon.as_secs() <= 300 * step;
    let step = Duration::from_secs([60, 300, 900, 1800].into_iter().find(fits).unwrap_or(3600));
    let weeks = if step.as_secs() == 60 { 14 * DAY } else { 28 * DAY };
    (weeks.max(6 * horizon), step)
}

/// The reason why there is no reliable forecast. The text says what to do.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum NoForecast {
    #[error("there are no samples for the query {promql}")]
    Missing { promql: String },
    /// The newest sample is too old, so the current load is unknown.
    #[error("the newest sample is {age} old; check that Prometheus scrapes it")]
    Stale { age: String },
    #[error("a forecast of {horizon} needs {need} of history, but only {have} is available")]
    TooShort { have: String, horizon: String, need: String },
    #[error("{missing} of {total} samples are missing; check the scrapes of Prometheus")]
    TooGappy { missing: usize, total: usize },
    #[error("parts of the history are missing: {0}")]
    Partial(MissingData),
    /// The forecast failed for another reason, which the text explains.
    #[error("{0}")]
    Refused(String),
}

/// The newest sample may be at most this many steps old.
const STALE_STEPS: u64 = 12;

/// Fails if the `newest` sample, in Unix seconds, is too old to show the current load.
pub fn check_age(newest: i64, step: Duration, now: Timestamp) -> Result<(), NoForecast> {
    let age = now.as_second() - newest;
    if age > (STALE_STEPS * step.as_secs()) as i64 {
        return Err(NoForecast::Stale { age: duration(age) });
    }
    Ok(())
}

/// Returns how many steps after the end of a series are already over.
pub fn steps_over(series: &Series, now: Timestamp) -> usize {
    let next = series.values().len();
    (next..).take_while(|index| series.time_at(*index).is_some_and(|at| at <= now.as_second())).count()
}

impl MetricHistory {
    /// Returns the history with these points, whose seasons follow UTC.
    pub fn of(
        promql: String,
        range: Range,
        points: &[(i64, f64)],
        warnings: Vec<MissingData>,
    ) -> MetricHistory {
        let newest = points.iter().rev().find(|(_, value)| value.is_finite()).map(|(at, _)| *at);
        MetricHistory {
            promql,
            series: range.series(points),
            newest,
            warnings,
            calendar: LoadCalendar::default(),
        }
    }

    /// Computes the forecast until `horizon` after `now`. Its first [`steps_over`] lie in the past.
    /// Call this outside of async tasks, because it needs much CPU time.
    pub fn forecast(self, horizon: Duration, now: Timestamp) -> Result<(Series, Forecast), NoForecast> {
        let (_, step) = resolution(horizon);
        let (Some(series), Some(newest)) = (self.series, self.newest) else {
            return Err(NoForecast::Missing { promql: self.promql });
        };
        check_age(newest, step, now)?;
        let steps = (horizon.as_secs() / step.as_secs()) as usize + steps_over(&series, now);
        match self.calendar.forecast(&series, steps) {
            Ok(forecast) => Ok((series, forecast)),
            // Report the limit as a duration, because people do not know the length of a step.
            Err(ForecastRefusal::TooShort { have, need }) => {
                let lasting = |points: usize| duration((points as u64 * step.as_secs()) as i64);
                let horizon = duration(horizon.as_secs() as i64);
                Err(NoForecast::TooShort { have: lasting(have), horizon, need: lasting(need) })
            }
            Err(ForecastRefusal::TooGappy { missing, total }) => Err(NoForecast::TooGappy { missing, total }),
            Err(refusal) => Err(NoForecast::Refused(refusal.to_string())),
        }
    }
}

impl Prometheus {
    /// Reads the history of a PromQL query that returns one series.
    pub async fn past(&self, promql: String, horizon: Duration, now: Timestamp) -> Result<MetricHistory> {
        let (length, step) = resolution(horizon);
        // Skip the newest samples. Incomplete data would look like a sudden drop.
        let range = Range::before(now - SETTLED, length, step);
        let answer = self.line(&promql, range).await?;
        Ok(MetricHistory::of(promql, range, &answer.data, answer.warnings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_forecast_uses_longer_steps_and_more_history() {
        let hours = |hours: u64| {
            let (length, step) = resolution(Duration::from_secs(hours * 3600));
            (length.as_secs() / 86_400, step.as_secs() / 60)
        };
        assert_eq!(
            [hours(1), hours(24), hours(7 * 24), hours(30 * 24)],
            [(14, 1), (28, 5), (42, 60), (180, 60)]
        );
    }
}
