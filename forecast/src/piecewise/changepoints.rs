//! Refines the changepoints that the lasso regression selected.
//!
//! The lasso chooses from few possible positions. It often selects two neighbours instead of one
//! changepoint, and underestimates the changes. This module merges neighbours,
//! moves each changepoint to its best position, and removes changepoints that could be noise.

use super::model::PiecewiseLinear;
use crate::stat::{inverse, robust_deviation};
use ndarray::{Array1, Array2, s};

/// A change of slope is significant if it is at least this many times its standard error.
const SIGNIFICANT: f64 = 4.0;

pub(super) fn refine(model: PiecewiseLinear, values: &Array1<f64>) -> PiecewiseLinear {
    if model.turns.is_empty() {
        return model;
    }
    let n = values.len();
    let trend = model.trend(0, n);
    let residuals = values - &model.values(0, n);
    let deviation = robust_deviation(residuals.view());
    // Neighbouring residuals are correlated, so they contain less information than their number
    // suggests. Increase the estimated noise accordingly.
    let neighbours = residuals.slice(s![1..]).dot(&residuals.slice(s![..-1]));
    let alike = (neighbours / residuals.dot(&residuals).max(1e-300)).clamp(0.0, 0.95);
    let noise = deviation * ((1.0 + alike) / (1.0 - alike)).sqrt();
    let lines = SegmentFit::new(trend + residuals.clamp(-2.0 * deviation, 2.0 * deviation));

    let spacing = (n / 20).max(1);
    let mut knots: Vec<usize> = Vec::new();
    for &(knot, _) in &model.turns {
        match knots.last_mut() {
            Some(last) if knot - *last <= spacing * 3 / 2 => *last = (*last + knot) / 2,
            _ => knots.push(knot),
        }
    }
    loop {
        lines.settle(&mut knots, spacing);
        let (coefficients, inverse, _) = lines.fit(&knots);
        let significance = |turn: &usize| {
            let error = noise * inverse[[2 + turn, 2 + turn]].sqrt();
            coefficients[2 + turn].abs() / error.max(1e-300)
        };
        let weakest = (0..knots.len()).min_by(|a, b| significance(a).total_cmp(&significance(b)));
        match weakest.filter(|turn| significance(turn) < SIGNIFICANT) {
            Some(turn) => knots.remove(turn),
            None => {
                let turns = knots.into_iter().zip(coefficients.iter().skip(2).copied()).collect();
                return PiecewiseLinear { level: coefficients[0], slope: coefficients[1], turns, ..model };
            }
        };
    }
}

/// Fits connected lines to values by least squares.
/// Precomputed sums make the cost of a fit independent of the number of values.
struct SegmentFit {
    /// For each position, the sum of the values from there to the end.
    sums: Array1<f64>,
    /// For each position, the scalar product of the values with a ramp that starts there.
    ramps: Array1<f64>,
}

impl SegmentFit {
    fn new(values: Array1<f64>) -> Self {
        let mut ramps = Array1::zeros(values.len());
        let mut sums = values;
        for t in (0..sums.len() - 1).rev() {
            ramps[t] = ramps[t + 1] + sums[t + 1];
            sums[t] += sums[t + 1];
        }
        SegmentFit { sums, ramps }
    }

    /// Fits lines that meet at `knots`. Returns the coefficients (level, slope and changes of
    /// slope), the inverse of their cross products, and the sum of squares that they explain.
    fn fit(&self, knots: &[usize]) -> (Array1<f64>, Array2<f64>, f64) {
        let n = self.sums.len();
        let starts: Vec<usize> = [0].into_iter().chain(knots.iter().copied()).collect();
        // `ramp` is the sum of (t - a) over t >= a. `product` is the sum of (t - a)(t - b) over t
        // >= a, for a >= b.
        let ramp = |a: usize| ((n - a) * (n - a - 1)) as f64 / 2.0;
        let product = |a: usize, b: usize| ramp(a) * ((2 * (n - a) - 1) as f64 / 3.0 + (a - b) as f64);
        let size = starts.len() + 1;
        let products = Array2::from_shape_fn((size, size), |(i, j)| match (i.max(j), i.min(j)) {
            (0, _) => n as f64,
            (later, 0) => ramp(starts[later - 1]),
            (later, earlier) => product(starts[later - 1], starts[earlier - 1]),
        });
        let inverse = inverse(products);
        let ramps = starts.iter().map(|&start| self.ramps[start]);
        let target: Array1<f64> = [self.sums[0]].into_iter().chain(ramps).collect();
        let coefficients = inverse.dot(&target);
        let explained = coefficients.dot(&target);
        (coefficients, inverse, explained)
    }

    /// Moves each knot to the position with the best fit. The search distance halves in each round.
    fn settle(&self, knots: &mut [usize], spacing: usize) {
        let mut best = self.fit(knots).2;
        let mut reach = spacing;
        while reach > 0 {
            for place in 0..knots.len() {
                let low = if place == 0 { 2 } else { knots[place - 1] + 2 };
                let high = knots.get(place + 1).map_or(self.sums.len() - 2, |next| next - 2);
                let mut settled = knots[place];
                for knot in [settled.saturating_sub(reach).max(low), (settled + reach).min(high)] {
                    knots[place] = knot;
                    let explained = self.fit(knots).2;
                    if explained > best {
                        (settled, best) = (knot, explained);
                    }
                }
                knots[place] = settled;
            }
            reach /= 2;
        }
    }
}
