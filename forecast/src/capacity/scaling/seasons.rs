//! What the load does at the same local time in other hours, days and weeks.

use super::LocalClock;
use crate::PiecewiseLinear;
use linfa::prelude::{Dataset, Fit, Predict};
use ndarray::{Array1, Axis, s};
use std::time::Duration;

/// Rises within this time of a time of day show how restless that time is.
const NEARBY: Duration = Duration::from_mins(20);

/// The periods between two decisions, numbered on the local clock.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    /// It must divide an hour.
    pub length: Duration,
    pub clock: LocalClock,
}

impl Slots {
    pub fn at(&self, time: i64) -> i64 {
        self.clock.shows(time).div_euclid(self.length.as_secs() as i64)
    }

    /// Returns the number of slots in an hour, a day and a week.
    pub fn seasons(&self) -> [usize; 3] {
        [1, 24, 7 * 24].map(|hours| self.within(Duration::from_hours(hours)))
    }

    fn within(&self, time: Duration) -> usize {
        (time.as_secs() / self.length.as_secs()) as usize
    }
}

/// What followed a point of the history.
pub(super) struct PastPeak {
    pub slot: i64,
    pub level: f64,
    pub peak: f64,
}

/// What the seasons say about one slot. Single precision halves the memory of a model.
#[derive(Debug, Clone, Copy)]
pub(super) struct SeasonalOutlook {
    /// The mean and the highest peak at this time of day.
    peak: f32,
    pub highest_peak: f32,
    /// The mean and the highest rise from the level to the peak at this time of day.
    rise: f32,
    pub highest_rise: f32,
    /// The rise that has come at this time on every other day, or 0 with fewer than two of them.
    pub sure_rise: f32,
    /// The root mean square of the rises around this time of day.
    unrest: f32,
    /// The mean rise at this minute of the hour, where cron jobs show.
    hourly_rise: f32,
    /// How this day of the week differs from all days.
    weekday_peak: f32,
    weekday_rise: f32,
    /// The change of the piecewise-linear trend and its seasons until the end of the horizon.
    trend_rise: f32,
}

impl SeasonalOutlook {
    pub const FEATURES: usize = 9;

    pub fn features(&self, last: f64) -> [f64; Self::FEATURES] {
        let above = self.peak - last as f32;
        [
            above,
            // A load below its usual level can return at once, for example after an outage.
            above.max(0.0),
            self.rise,
            self.highest_rise,
            self.unrest,
            self.hourly_rise,
            self.weekday_peak,
            self.weekday_rise,
            self.trend_rise,
        ]
        .map(f64::from)
    }
}

/// The history on the local clock, one value for each slot. Gaps are NaN.
pub(super) struct LocalHistory {
    first: i64,
    /// See [`Slots::seasons`].
    seasons: [usize; 3],
    peaks: Array1<f64>,
    rises: Array1<f64>,
    unrest: Array1<f64>,
    /// The means of these three, and the highest peak. They apply to times without other days.
    usual: [f64; 4],
    trend: Option<PiecewiseLinear>,
    /// The horizon in slots.
    horizon: f64,
}

impl LocalHistory {
    /// `past` must not be empty. If the clock goes back, the second of two equal hours counts.
    pub fn new(past: &[PastPeak], slots: &Slots, horizon_minutes: usize) -> Self {
        let (seasons @ [_, day, week], near) = (slots.seasons(), slots.within(NEARBY));
        let horizon = (60 * horizon_minutes) as f64 / slots.length.as_secs_f64();
        let slots = || past.iter().map(|one| one.slot);
        let (first, last) = (slots().min().unwrap_or(0), slots().max().unwrap_or(0));
        let mut levels = Array1::from_elem((last - first) as usize + 1, f64::NAN);
        let mut peaks = levels.clone();
        for one in past {
            let place = (one.slot - first) as usize;
            (levels[place], peaks[place]) = (one.level, one.peak);
        }
        let rises = &peaks - &levels;
        let unrest = Array1::from_shape_fn(rises.len(), |place| {
            let nearby = rises.slice(s![place.saturating_sub(near)..(place + near + 1).min(rises.len())]);
            mean_of(known(nearby).map(|rise| rise.max(0.0).powi(2))).unwrap_or(f64::NAN)
        });
        let [peak, rise, square] = [&peaks, &rises, &unrest].map(|all| mean_of(known(all)).unwrap_or(0.0));
        let usual = [peak, rise, square, known(&peaks).fold(0.0, f64::max)];
        let periods: Vec<usize> =
            [day, week].into_iter().filter(|period| 2 * period <= levels.len()).collect();
        let places = Array1::range(0.0, levels.len() as f64, 1.0).insert_axis(Axis(1));
        let trend = PiecewiseLinear::params().seasons(periods).fit(&Dataset::new(places, levels)).ok();
        LocalHistory { first, seasons, peaks, rises, unrest, usual, trend, horizon }
    }

    /// Returns the outlook for a slot in or after the history. A slot of the history does not see
    /// its own peak, so the regression learns how much the other days really tell.
    pub fn outlook(&self, slot: i64) -> SeasonalOutlook {
        let place = (slot - self.first).max(0) as usize;
        let [usual_peak, usual_rise, usual_square, highest] = self.usual;
        let [hour, day, week] = self.seasons;
        let mean = |values, period| mean_of(others(values, place, period));
        let most = |values| others(values, place, day).reduce(f64::max);
        let least =
            |values| others(values, place, day).nth(1).and(others(values, place, day).reduce(f64::min));
        let peak = mean(&self.peaks, day).unwrap_or(usual_peak);
        let rise = mean(&self.rises, day).unwrap_or(usual_rise);
        let trend_rise = self.trend.as_ref().map_or(0.0, |trend| {
            let ends = trend.predict(&ndarray::array![[place as f64], [place as f64 + self.horizon]]);
            ends[1] - ends[0]
        });
        SeasonalOutlook {
            peak: peak as f32,
            highest_peak: most(&self.peaks).unwrap_or(highest) as f32,
            rise: rise as f32,
            highest_rise: most(&self.rises).unwrap_or(usual_rise) as f32,
            sure_rise: least(&self.rises).unwrap_or(0.0) as f32,
            unrest: mean(&self.unrest, day).unwrap_or(usual_square).sqrt() as f32,
            hourly_rise: mean(&self.rises, hour).unwrap_or(usual_rise) as f32,
            weekday_peak: mean(&self.peaks, week).map_or(0.0, |weekday| weekday - peak) as f32,
            weekday_rise: mean(&self.rises, week).map_or(0.0, |weekday| weekday - rise) as f32,
            trend_rise: trend_rise as f32,
        }
    }
}

/// Returns the known values that are one or more periods away from `place`.
fn others(values: &Array1<f64>, place: usize, period: usize) -> impl Iterator<Item = f64> {
    let places = (place % period..values.len()).step_by(period);
    known(places.filter(move |other| *other != place).map(|other| &values[other]))
}

pub(super) fn known<'a>(values: impl IntoIterator<Item = &'a f64>) -> impl Iterator<Item = f64> {
    values.into_iter().copied().filter(|value| !value.is_nan())
}

pub(super) fn mean_of(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    (count > 0.0).then(|| sum / count)
}
