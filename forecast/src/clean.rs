//! Cleans a series: fills gaps and removes spikes. Lasting changes of the level are kept.

use crate::stat::{median, robust_deviation};
use ndarray::{Array1, ArrayView1, Zip, s};

/// A value is compared with this many neighbours on each side to decide whether it is a spike.
/// A change that lasts longer is a new level.
const NEIGHBOURS: usize = 5;
/// A spike differs from its neighbours by at least this many robust standard deviations.
const SPIKE: f64 = 6.0;
/// Maximum share of values to remove as spikes. If more values look like spikes, none are removed.
const MAX_SPIKES: f64 = 0.03;

/// Fills gaps (NaN) by linear interpolation. A gap at the start or end gets the nearest value.
pub(crate) fn fill(mut values: Array1<f64>) -> Array1<f64> {
    let mut last: Option<usize> = None;
    for t in 0..values.len() {
        if values[t].is_nan() {
            continue;
        }
        let (start, first) = last.map_or((values[t], 0), |last| (values[last], last + 1));
        let step = last.map_or(0.0, |last| (values[t] - start) / (t - last) as f64);
        for gap in first..t {
            values[gap] = start + step * (gap + 1 - first) as f64;
        }
        last = Some(t);
    }
    if let Some(last) = last {
        let value = values[last];
        values.slice_mut(s![last..]).fill(value);
    }
    values
}

/// Fills gaps with the trend and seasons (`structure`), plus interpolated residuals. A gap of half
/// a day therefore keeps the daily pattern.
pub(crate) fn fill_along(values: &Array1<f64>, structure: &Array1<f64>) -> Array1<f64> {
    let filled = fill(values - structure) + structure;
    Zip::from(values).and(&filled).map_collect(|&value, &filled| if value.is_nan() { filled } else { value })
}

/// Returns the positions of spikes: values whose residuals are far from those of their neighbours.
pub(crate) fn spikes(values: &Array1<f64>, structure: &Array1<f64>) -> Vec<usize> {
    let residuals = values - structure;
    let distance = &residuals - &moving_median(residuals.view());
    let bound = SPIKE * robust_deviation(distance.view());
    let found: Vec<usize> =
        (0..distance.len()).filter(|&t| bound > 0.0 && distance[t].abs() > bound).collect();
    if found.len() as f64 > MAX_SPIKES * values.len() as f64 { Vec::new() } else { found }
}

/// Replaces spikes by the values that would fill a gap at the same place.
pub(crate) fn without(spikes: &[usize], values: &Array1<f64>, structure: &Array1<f64>) -> Array1<f64> {
    let mut gappy = values.clone();
    spikes.iter().for_each(|&t| gappy[t] = f64::NAN);
    fill_along(&gappy, structure)
}

fn moving_median(values: ArrayView1<'_, f64>) -> Array1<f64> {
    let window = |t: usize| s![t.saturating_sub(NEIGHBOURS)..(t + NEIGHBOURS + 1).min(values.len())];
    (0..values.len()).map(|t| median(values.slice(window(t)).iter().copied())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noisy(count: usize, level: impl Fn(usize) -> f64) -> Array1<f64> {
        (0..count).map(|t| ((t * 7919) % 101) as f64 / 101.0 - 0.5 + level(t)).collect()
    }

    #[test]
    fn spikes_are_replaced_and_a_level_shift_stays() {
        let mut values = noisy(300, |t| if t >= 200 { 30.0 } else { 0.0 });
        values[77] = 25.0;
        values[78] = 24.0;
        values[250] = 5.0;
        let flat = Array1::zeros(300);
        let found = spikes(&values, &flat);
        assert_eq!(found, [77, 78, 250]);
        let clean = without(&found, &values, &flat);
        assert!(clean[77].abs() < 1.0 && (clean[250] - 30.0).abs() < 1.0);
        assert_eq!((clean[199], clean[200]), (values[199], values[200]));
    }

    #[test]
    fn a_level_shift_in_the_last_points_is_not_a_spike() {
        let values = noisy(100, |t| if t >= 93 { 10.0 } else { 0.0 });
        assert_eq!(spikes(&values, &Array1::zeros(100)), Vec::<usize>::new());
    }

    #[test]
    fn a_series_that_spikes_regularly_keeps_its_spikes() {
        let values = noisy(400, |t| if t % 16 == 3 { 40.0 } else { 0.0 });
        assert_eq!(spikes(&values, &Array1::zeros(400)), Vec::<usize>::new());
    }

    #[test]
    fn gaps_are_filled_with_lines_and_at_the_ends_with_the_nearest_value() {
        let gap = f64::NAN;
        let filled = fill(Array1::from(vec![gap, 1.0, gap, gap, 4.0, gap]));
        assert_eq!(filled, ndarray::array![1.0, 1.0, 2.0, 3.0, 4.0, 4.0]);
    }

    #[test]
    fn a_gap_of_half_a_day_keeps_the_shape_of_the_day() {
        let day = Array1::from_iter((0..240).map(|t| (f64::from(t) / 24.0 * std::f64::consts::TAU).sin()));
        let whole = &day + 5.0;
        let mut holed = whole.clone();
        holed.slice_mut(s![100..112]).fill(f64::NAN);
        assert!((fill_along(&holed, &day) - whole).iter().all(|error| error.abs() < 1e-9));
    }
}
