//! Detects the seasons of a series, such as days and weeks.
//!
//! A season must show up in two measures (Vlachos, Yu and Castelli 2005, "On periodicity detection
//! and structural periodic similarity"). The autocorrelation shows the exact length of a repeating
//! pattern, but it is also high at multiples of this length, and for slow changes.
//! The periodogram shows which frequencies are strong, but not precisely.

use crate::stat::{detrend, mean, median, quantile};
use crate::{Seasons, Series};
use ndarray::{Array1, ArrayView1, s};
use rustfft::{FftPlanner, num_complex::Complex};
use std::f64::consts::TAU;
use std::time::Duration;

/// The length of a day and of a week, in seconds.
const CALENDAR: [u64; 2] = [86_400, 7 * 86_400];
/// The history must contain at least this many cycles of a season.
const CYCLES: usize = 3;
/// Only this many of the newest values are analysed: two weeks of minutes.
const MAX_POINTS: usize = 20_160;
/// A season's autocorrelation must reach this many standard errors: `WEAK` if its length is in
/// `COMMON`, otherwise `STRONG`.
const WEAK: f64 = 2.5;
const STRONG: f64 = 5.0;
/// How much higher the autocorrelation at a multiple of a period must be to replace that period.
const BETTER: f64 = 0.08;
/// Common season lengths: the number of steps in an hour, a day, a week or a year.
/// They need weaker evidence than others.
const COMMON: [usize; 16] = [7, 12, 24, 30, 48, 52, 60, 96, 144, 168, 288, 336, 672, 1440, 2016, 10_080];

/// Returns the season lengths to fit, ascending. `values` must have no gaps. `learned` is the
/// number of values that the backtest uses for fitting.
pub(crate) fn periods(
    seasons: &Seasons,
    series: &Series,
    values: &Array1<f64>,
    learned: usize,
) -> Vec<usize> {
    let (mut periods, cycles) = match seasons {
        Seasons::Fixed(periods) => (periods.clone(), 2),
        Seasons::Auto => {
            let mut periods: Vec<usize> = series.step.into_iter().flat_map(calendar).collect();
            let found = detect(values.view());
            // Prefer a detected season to a calendar day or week of similar length. For example,
            // some series repeat every 23 hours.
            periods.retain(|&day| !found.iter().any(|&seen| seen != day && seen.abs_diff(day) * 8 <= day));
            periods.extend(found);
            (periods, CYCLES)
        }
    };
    periods.sort_unstable();
    periods.dedup();
    periods.retain(|&period| period >= 2 && period.saturating_mul(cycles) <= learned);
    periods
}

/// Returns the length of a day and a week in steps, if these are whole numbers.
fn calendar(step: Duration) -> impl Iterator<Item = usize> {
    let step = step.as_nanos();
    CALENDAR.into_iter().filter_map(move |seconds| {
        let length = Duration::from_secs(seconds).as_nanos();
        let whole = step > 0 && length.is_multiple_of(step) && length / step > 1;
        whole.then(|| usize::try_from(length / step).ok()).flatten()
    })
}

/// Detects up to two seasons: the shortest one and a longer one. The longer one must be a multiple
/// of the shortest, or have a length in `COMMON`.
fn detect(values: ArrayView1<'_, f64>) -> Vec<usize> {
    let values = tamed(values.slice(s![values.len().saturating_sub(MAX_POINTS)..]));
    if values.iter().all(|v| *v == 0.0) {
        return Vec::new();
    }
    let spectrum = Spectrum::of(&values);
    let Some(first) = spectrum.shortest_season() else { return Vec::new() };
    let second = spectrum.common_beside(first).or_else(|| longer(&values, first));
    [first].into_iter().chain(second).collect()
}

/// Removes the linear trend and clips outliers, so that they do not affect the detection.
fn tamed(values: ArrayView1<'_, f64>) -> Array1<f64> {
    let (mut rest, _) = detrend(values);
    let [low, high] = [0.02, 0.98].map(|p| quantile(rest.iter().copied(), p));
    if low < high {
        rest = rest.clamp(low, high);
    }
    let level = mean(rest.view());
    rest - level
}

struct Spectrum<'a> {
    values: &'a Array1<f64>,
    /// The autocorrelation by lag, up to half of the series length.
    correlation: Array1<f64>,
    /// The strength of each frequency. `power[k]` belongs to the frequency `k / size`.
    power: Array1<f64>,
    size: usize,
}

impl<'a> Spectrum<'a> {
    fn of(values: &'a Array1<f64>) -> Self {
        let length = values.len();
        // Pad the series to twice its length. Otherwise its end would be correlated with its start.
        let size = (2 * length).next_power_of_two();
        let transform = FftPlanner::new().plan_fft_forward(size);
        let mut buffer = vec![Complex::default(); size];
        buffer.iter_mut().zip(values).for_each(|(cell, &value)| cell.re = value);
        transform.process(&mut buffer);
        buffer.iter_mut().for_each(|cell| *cell = cell.norm_sqr().into());
        let power = buffer[..size / 2].iter().map(|cell| cell.re).collect();
        // The power spectrum is symmetric,
        // so a second forward transform gives the same result as an inverse one.
        transform.process(&mut buffer);
        let unbiased = |lag: usize| buffer[lag].re / buffer[0].re * length as f64 / (length - lag) as f64;
        Spectrum { values, correlation: (0..=length / 2).map(unbiased).collect(), power, size }
    }

    fn at(&self, lag: usize) -> f64 {
        self.correlation.get(lag).copied().unwrap_or(f64::NEG_INFINITY)
    }

    /// Returns how much higher the autocorrelation is at this lag than half a
    /// period earlier and later.
    fn prominence(&self, lag: usize) -> f64 {
        let (before, after) = (lag / 2, lag + lag.div_ceil(2));
        let after = if after < self.correlation.len() { after } else { before };
        self.at(lag) - (self.at(before) + self.at(after)) / 2.0
    }

    /// Whether this lag is a peak of the autocorrelation. No lag within a quarter of the period may
    /// be higher by more than `slack`. A slow trend causes no such peak.
    fn is_peak(&self, lag: usize, slack: f64) -> bool {
        let reach = (lag / 4).max(1);
        (lag - reach..=lag + reach).all(|other| self.at(other) <= self.at(lag) + slack)
    }

    /// Whether this period or one of its first harmonics is stronger
    /// than the neighbouring frequencies.
    fn has_energy(&self, period: usize) -> bool {
        let stands_out = |order: usize| {
            let k = (order * self.size) as f64 / period as f64;
            let half = self.size as f64 / self.values.len() as f64;
            let near = |from: f64, to: f64| {
                let to = (to as usize + 1).min(self.power.len());
                self.power.slice(s![(from.max(1.0) as usize).min(to)..to])
            };
            let peak = near(k - half, k + half).fold(0.0, |most: f64, power| most.max(*power));
            // The peak must be eight times the median power nearby. Random noise rarely reaches
            // that.
            peak > 8.0 * median(near(k / 1.6, k * 1.6).iter().copied())
        };
        (1..=3).filter(|order| 2 * order <= period).any(stands_out)
    }

    fn convinces(&self, lag: usize) -> bool {
        let noise = 1.0 / (self.values.len().max(1) as f64).sqrt();
        let common = COMMON.contains(&lag);
        let needed = if common { WEAK * noise } else { (STRONG * noise).max(0.2) };
        self.at(lag) > needed
            && self.prominence(lag) > needed
            && self.is_peak(lag, if common { noise } else { 0.0 })
            && self.has_energy(lag)
    }

    fn longest(&self) -> usize {
        (self.values.len() / CYCLES).min(self.correlation.len().saturating_sub(1) * 4 / 5)
    }

    fn shortest_season(&self) -> Option<usize> {
        let first = (2..=self.longest()).find(|&lag| self.convinces(lag))?;
        // Prefer a multiple of the period if its autocorrelation is higher: a day with two rush
        // hours also repeats, less exactly, after half a day. Never replace a day by a week, which
        // is a season of its own.
        let mut period = self.refined(first);
        while let Some(better) = (2..7)
            .map(|factor| self.refined(factor * period))
            .filter(|p| !COMMON.contains(&period) || COMMON.contains(p) && *p < 3 * period)
            .find(|&p| p <= self.longest() && self.at(p) > self.at(period) + BETTER)
        {
            period = better;
        }
        Some(period)
    }

    /// Returns a longer season of common length that is not a multiple of the first one.
    fn common_beside(&self, first: usize) -> Option<usize> {
        let longer =
            COMMON.into_iter().filter(|&p| 2 * p > 3 * first && p % first != 0 && p <= self.longest());
        longer.filter(|&p| self.convinces(p)).max_by(|&a, &b| self.at(a).total_cmp(&self.at(b)))
    }

    /// Returns the exact period near a lag. Compares the multiples of each candidate too, because a
    /// small error, such as 23 instead of 24, adds up there.
    fn refined(&self, lag: usize) -> usize {
        let repeats = |period: usize| {
            let count = ((self.correlation.len() - 1) / period).clamp(1, 8);
            (1..=count).map(|k| self.at(k * period)).sum::<f64>() / count as f64
        };
        let reach = (lag / 24).max(1);
        let near = (lag.saturating_sub(reach).max(2)..=lag + reach).filter(|&p| p < self.correlation.len());
        let best = near.clone().max_by(|&a, &b| repeats(a).total_cmp(&repeats(b))).unwrap_or(lag);
        let common = near.filter(|p| COMMON.contains(p) && repeats(*p) > repeats(best) - 0.02);
        common.min_by_key(|p| p.abs_diff(best)).unwrap_or_else(|| self.sharpened(best))
    }

    /// Returns the strongest period near this one. For long periods,
    /// the peak of the autocorrelation is flat, but the peak of the spectrum is sharp.
    fn sharpened(&self, period: usize) -> usize {
        let energy = |period: usize| -> f64 {
            let at = |order: usize| {
                let turn = Complex::cis(TAU * order as f64 / period as f64);
                // Evaluate the Fourier sum by Horner's rule,
                // with the values as coefficients of a polynomial.
                self.values.fold(turn * 0.0, |sum, value| sum * turn + value).norm_sqr()
            };
            (1..=3).filter(|order| 2 * order <= period).map(at).sum()
        };
        let mut best = (period, energy(period));
        for _ in 0..8 {
            let beside = [best.0 - 1, best.0 + 1].map(|p| (p, energy(p)));
            match beside.into_iter().filter(|b| b.0 >= 2).max_by(|a, b| a.1.total_cmp(&b.1)) {
                Some(higher) if higher.1 > best.1 => best = higher,
                _ => break,
            }
        }
        best.0
    }
}

/// Finds a season that is a multiple of a shorter one, such as a week of days.
/// It searches in the residuals without the shorter season.
fn longer(values: &Array1<f64>, period: usize) -> Option<usize> {
    let n = values.len();
    let usual: Array1<f64> = (0..period).map(|place| mean(values.slice(s![place..;period]))).collect();
    let rest: Array1<f64> =
        values.iter().zip(usual.iter().cycle()).map(|(value, usual)| value - usual).collect();
    let all = rest.dot(&rest) / n as f64;
    if all <= 0.0 {
        return None;
    }
    let most = (n / CYCLES / period).min(60);
    let correlation = |k: usize| {
        let lag = (k * period).min(n);
        rest.slice(s![..n - lag]).dot(&rest.slice(s![lag..])) / (n - lag).max(1) as f64 / all
    };
    let correlation: Array1<f64> = (0..=most + 1).map(correlation).collect();
    let stands_out = |&k: &usize| {
        let beside = (correlation[k - 1] + correlation[k + 1]) / 2.0;
        // A week of seven days is common, so weak evidence is enough. Other multiples need stronger
        // evidence, because one of many could stand out by chance.
        let noise = 1.0 / ((n - k * period) as f64).sqrt();
        let needed = if k == 7 { WEAK * noise } else { (STRONG * noise).max(0.2) };
        correlation[k] > needed && correlation[k] - beside > needed / 2.0
    };
    let found: Vec<usize> = (2..=most).filter(stands_out).collect();
    // Multiples of a season are as strong as the season itself, or by chance a little stronger.
    // So take the shortest one that is almost as strong as the best.
    let best = found.iter().map(|&k| correlation[k]).fold(0.0, f64::max);
    found.into_iter().find(|&k| correlation[k] > 0.8 * best).map(|k| k * period)
}
