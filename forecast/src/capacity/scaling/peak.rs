//! Forecasts the peak load of the next minutes, and the capacity that is worth having for it.

use super::provisioning::Provisioning;
use super::recent::LatestLoad;
use super::seasons::{LocalHistory, PastPeak, SeasonalOutlook, Slots, known, mean_of};
use super::{LocalClock, MinuteLoad, descent, quantile};
use ndarray::{Array1, Array2, ArrayView1, s};

/// The level of the upper quantile. Higher levels rest on too few peaks of a week.
const HIGH: f64 = 0.98;
/// A model needs examples for this share of a day: all but the minutes at its ends and a few gaps.
const LEAST_EXAMPLES: f64 = 0.9;
const FEATURES: usize = 1 + LatestLoad::FEATURES + SeasonalOutlook::FEATURES;

#[derive(Debug, Clone, Copy)]
pub(super) struct PeakForecast {
    pub median: f64,
    /// The distance of the upper quantile from the median.
    spread: f64,
    last: f64,
    /// How much capacity above the last load has the lowest loss. It can be negative.
    pub headroom: f64,
    /// How far above the last load the rise leads that comes at this time on every day.
    pub sure_rise: f64,
}

impl PeakForecast {
    /// Returns the capacity with the lowest loss, but at least the median, plus `reserve` times the
    /// spread. The more uncertain the forecast is, the more this adds.
    pub fn with_reserve(self, reserve: f64) -> f64 {
        self.median.max(self.last + self.headroom) + reserve * self.spread
    }
}

#[derive(Debug, Clone)]
pub(super) struct PeakModel {
    /// The mean load of the history. Features are multiples of it.
    unit: f64,
    slots: Slots,
    /// The outlooks for the week after the history, indexed by the slot modulo the length.
    week: Vec<SeasonalOutlook>,
    /// The coefficients for the rise from the last value to the peak.
    median: Array1<f64>,
    high: Array1<f64>,
    headroom: Array1<f64>,
}

impl PeakModel {
    /// Returns the model, and its forecasts for the history with their Unix times.
    /// Returns `None` if the history has too few values.
    pub fn learn(
        history: &MinuteLoad,
        provisioning: &Provisioning,
        clock: &LocalClock,
    ) -> Option<(Self, Vec<(i64, PeakForecast)>)> {
        let (values, ahead) = (history.values(), provisioning.minutes_ahead());
        let unit = mean_of(known(values)).filter(|mean| *mean > 1e-30).unwrap_or(1.0);
        let slots = Slots { length: provisioning.renewal, clock: clock.clone() };
        let [_, day, week] = slots.seasons();
        let example = |minute: usize| {
            let recent = LatestLoad::of(values.slice(s![..minute]), unit)?;
            let next = values.slice(s![minute..minute + ahead]);
            let peak = known(next).reduce(f64::max).filter(|_| 2 * known(next).count() > ahead)? / unit;
            let past = PastPeak { slot: slots.at(history.time_at(minute)), level: recent.level(), peak };
            Some((minute, recent.last(), recent.features(), past))
        };
        let renewals = (0..values.len().saturating_sub(ahead))
            .filter(|minute| history.is_renewal(*minute, provisioning.renewal));
        let (minutes, lasts, recents, past): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) =
            renewals.filter_map(example).collect();
        if (past.len() as f64) < LEAST_EXAMPLES * day as f64 {
            return None;
        }

        let local = LocalHistory::new(&past, &slots, ahead);
        let examples = || past.iter().zip(&lasts);
        let mut sure_peaks = Vec::with_capacity(past.len());
        let rows = examples().zip(recents).flat_map(|((past, last), recent)| {
            let outlook = local.outlook(past.slot);
            sure_peaks.push(past.level + f64::from(outlook.sure_rise));
            features(*last, recent, &outlook)
        });
        let rows = Array2::from_shape_vec((past.len(), FEATURES), rows.collect()).ok()?;
        let rises: Array1<f64> = examples().map(|(past, last)| past.peak - last).collect();
        let [median, high] = [0.5, HIGH].map(|level| quantile::fit(&rows, &rises, level));

        // A quantile ignores that capacity comes in steps, stays for a while, and is paid for while
        // it starts. So it is only the starting point.
        let mut start = high.clone();
        start[0] -= provisioning.free_headroom() / unit;
        let headroom = descent::minimise(&rows, start, rises.abs().mean()?, |headrooms| {
            let decisions = minutes.iter().zip(&lasts).zip(&headrooms);
            provisioning
                .slopes(values, decisions.map(|((minute, last), room)| (*minute, last * unit, room * unit)))
        });

        let next = slots.at(history.end());
        let mut outlooks: Vec<_> = (next..next + week as i64).map(|slot| local.outlook(slot)).collect();
        outlooks.rotate_right(next.rem_euclid(week as i64) as usize);
        let model = PeakModel { unit, slots, week: outlooks, median, high, headroom };
        let forecasts = (minutes.iter().zip(lasts).zip(rows.rows()).zip(sure_peaks))
            .map(|(((minute, last), row), sure)| (history.time_at(*minute), model.predict(last, row, sure)))
            .collect();
        Some((model, forecasts))
    }

    /// Forecasts the peak after the end of `latest`. Returns `None` if the present load is unknown.
    pub fn forecast(&self, latest: &MinuteLoad) -> Option<PeakForecast> {
        let recent = LatestLoad::of(latest.values(), self.unit)?;
        let outlook = self.outlook(latest.end());
        let row: Array1<f64> = features(recent.last(), recent.features(), outlook).collect();
        Some(self.predict(recent.last(), row.view(), recent.level() + f64::from(outlook.sure_rise)))
    }

    /// Returns the highest peak of the history at this time of day.
    pub fn highest_peak_at(&self, time: i64) -> f64 {
        f64::from(self.outlook(time).highest_peak) * self.unit
    }

    /// Returns the highest rise of the history at this time of day.
    pub fn highest_rise_at(&self, time: i64) -> f64 {
        f64::from(self.outlook(time).highest_rise) * self.unit
    }

    fn outlook(&self, time: i64) -> &SeasonalOutlook {
        &self.week[self.slots.at(time).rem_euclid(self.week.len() as i64) as usize]
    }

    fn predict(&self, last: f64, row: ArrayView1<'_, f64>, sure_peak: f64) -> PeakForecast {
        let [median, high, headroom] =
            [&self.median, &self.high, &self.headroom].map(|coefficients| row.dot(coefficients) * self.unit);
        let last = last * self.unit;
        let sure_rise = sure_peak * self.unit - last;
        PeakForecast { median: last + median, spread: (high - median).max(0.0), last, headroom, sure_rise }
    }
}

fn features(
    last: f64,
    recent: [f64; LatestLoad::FEATURES],
    outlook: &SeasonalOutlook,
) -> impl Iterator<Item = f64> + use<> {
    [1.0].into_iter().chain(recent).chain(outlook.features(last))
}
