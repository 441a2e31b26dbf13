//! Conformal prediction intervals: the errors in the backtest predict the size of future errors.

use ndarray::{Array1, Array2, Axis, s};

/// The distribution of outcomes around the forecast. It stores the backtest's errors on a common
/// scale, and a factor that scales them for each forecast step.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct ErrorDistribution {
    /// Scaled errors (actual value minus forecast), ascending.
    signed: Array1<f64>,
    absolute: Array1<f64>,
    /// The scale of the errors for each forecast step.
    pub scale: Array1<f64>,
    /// Number of test periods in the backtest. It serves as the degrees of freedom, because errors
    /// within one period are correlated.
    origins: usize,
}

impl ErrorDistribution {
    /// Builds the distribution from the errors of a backtest, with one row per origin and one
    /// column per step. Gaps are NaN. `horizon` may be longer than the backtest.
    pub fn new(errors: &Array2<f64>, horizon: usize) -> Self {
        let steps = errors.ncols();
        let known = errors.mapv(|error| f64::from(u8::from(!error.is_nan()))).sum_axis(Axis(0));
        let sizes = errors.mapv(|error| if error.is_nan() { 0.0 } else { error.abs() }).sum_axis(Axis(0));
        let mean_size = |from: usize, to: usize| {
            let window = s![from..to];
            sizes.slice(window).sum() / known.slice(window).sum().max(1.0)
        };
        // Average the errors over neighbouring steps.
        // Otherwise the interval of a step would be empty if its few errors happen to be zero.
        let reach = steps / 8;
        let least = 1e-3 * mean_size(0, steps);
        let tried =
            |step: usize| mean_size(step.saturating_sub(reach), (step + reach + 1).min(steps)).max(least);
        let mut scale: Vec<f64> = (0..steps).map(tried).collect();
        let scaled = errors.indexed_iter().filter(|(_, error)| !error.is_nan());
        let scaled =
            scaled.map(|((_, step), error)| if scale[step] > 0.0 { error / scale[step] } else { 0.0 });
        let signed = sorted(scaled);
        // After the last step of the backtest, assume that errors grow like those of a random walk.
        let last = scale.last().copied().unwrap_or(0.0);
        scale.extend((steps..horizon).map(|step| last * ((step + 1) as f64 / steps.max(1) as f64).sqrt()));
        let absolute = sorted(signed.iter().map(|error| error.abs()));
        ErrorDistribution { signed, absolute, scale: scale.into(), origins: errors.nrows() }
    }

    /// Returns the distance from the forecast to the `p`-quantile of the outcomes,
    /// in units of the step's scale. It never decreases with `p`, and is zero at `p = 0.5`.
    pub fn quantile(&self, p: f64) -> f64 {
        if self.signed.is_empty() || p == 0.5 {
            return 0.0;
        }
        // Average a one-sided estimate (from signed errors) and a symmetric one (from absolute
        // errors). There are too few errors to trust the one-sided estimate alone.
        let both = at_rank(&self.absolute, (2.0 * p - 1.0).abs());
        let side =
            if p > 0.5 { at_rank(&self.signed, p).max(0.0) } else { at_rank(&self.signed, p).min(0.0).abs() };
        (both + side) / 2.0 * student_over_normal(p.max(1.0 - p), self.origins as f64) * (p - 0.5).signum()
    }
}

fn sorted(values: impl Iterator<Item = f64>) -> Array1<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    values.into()
}

fn at_rank(sorted: &Array1<f64>, p: f64) -> f64 {
    let rank = p * (sorted.len() - 1) as f64;
    let below = rank as usize;
    let above = (below + 1).min(sorted.len() - 1);
    sorted[below] + rank.fract() * (sorted[above] - sorted[below])
}

/// Returns the ratio between Student's t-distribution and the normal distribution at quantile `p`
/// (above 0.5). These are the first terms of the Cornish-Fisher series (Abramowitz and Stegun
/// 26.7.5). The ratio grows with `p`, which keeps intervals nested.
fn student_over_normal(p: f64, freedom: f64) -> f64 {
    let z2 = normal_quantile(p.min(0.9999)).powi(2);
    1.0 + (z2 + 1.0) / (4.0 * freedom) + (5.0 * z2 * z2 + 16.0 * z2 + 3.0) / (96.0 * freedom * freedom)
}

/// Returns the standard normal quantile for `p` above 0.5,
/// accurate to 4.5e-4 (Abramowitz and Stegun 26.2.23).
fn normal_quantile(p: f64) -> f64 {
    let t = (-2.0 * (1.0 - p).ln()).sqrt();
    let top = 2.515517 + t * (0.802853 + t * 0.010328);
    let bottom = 1.0 + t * (1.432788 + t * (0.189269 + t * 0.001308));
    (t - top / bottom).max(0.0)
}

/// Returns the share of errors inside each interval.
/// The interval for one origin is computed from the errors at the other origins.
pub(crate) fn coverage(errors: &Array2<f64>, levels: [f64; 2]) -> [f64; 2] {
    let (mut within, mut count) = ([0.0; 2], 0.0f64);
    for (origin, row) in errors.rows().into_iter().enumerate() {
        let others: Vec<usize> = (0..errors.nrows()).filter(|other| *other != origin).collect();
        let known = ErrorDistribution::new(&errors.select(Axis(0), &others), row.len());
        let bounds = levels.map(|level| [-1.0, 1.0].map(|side| known.quantile((1.0 + side * level) / 2.0)));
        for (error, scale) in row.iter().zip(&known.scale).filter(|(error, _)| !error.is_nan()) {
            count += 1.0;
            for (within, [low, high]) in within.iter_mut().zip(bounds) {
                *within += f64::from(u8::from(low * scale <= *error && *error <= high * scale));
            }
        }
    }
    within.map(|within| within / count.max(1.0))
}
