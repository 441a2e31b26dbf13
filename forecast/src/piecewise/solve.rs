//! Fits the piecewise-linear model by least squares. A penalty on changes of slope (L1) keeps the
//! number of changepoints small, and outliers are clipped.

use super::{design::Design, model::PiecewiseLinear};
use crate::stat::{inverse, robust_deviation};
use ndarray::{Array1, Array2, ArrayView1, Axis, Zip, s};

/// Residuals beyond this number of robust standard deviations are clipped.
const HUBER: f64 = 2.0;
/// Number of rounds in which outliers are clipped.
const ROUNDS: usize = 3;
/// The penalty on a change of slope, in standard deviations of the residuals.
/// Forecasts are equally accurate between 1 and 3, and worse at 10.
const PENALTY: f64 = 3.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trend {
    Flat,
    Piecewise,
}

impl Design {
    /// Fits the model to values without gaps. There must be `length` values.
    ///
    /// Each round clips outliers and reuses the same cross products (the method of modified
    /// residuals; Huber and Dutter 1974). So a round only has to read the values once.
    pub fn fit(&self, values: ArrayView1<'_, f64>, trend: Trend, damping: f64) -> PiecewiseLinear {
        let mut tamed = values.to_owned();
        let mut turns = Array1::zeros(self.knots.len());
        let mut deviation = None;
        let mut round = 0;
        loop {
            let (fixed, hinges) = self.project(tamed.view());
            let mut coefficients = self.inverse.dot(&fixed);
            match (trend, deviation) {
                (Trend::Flat, _) => {
                    // Adjust the coefficients to the best fit whose slope is zero.
                    let share = coefficients[1] / self.inverse[[1, 1]];
                    coefficients.scaled_add(-share, &self.inverse.row(1));
                    coefficients[1] = 0.0;
                }
                (Trend::Piecewise, None) => {}
                (Trend::Piecewise, Some(deviation)) => {
                    let target = hinges - self.explained.dot(&fixed);
                    turns = lasso(&self.hinges, &target, PENALTY * deviation, turns);
                    coefficients -= &turns.dot(&self.explained);
                }
            }
            let fitted = self.model(&coefficients, &turns, damping);
            if round == ROUNDS {
                return fitted;
            }
            let expected = fitted.values(0, values.len());
            Zip::from(&mut tamed).and(values).and(&expected).for_each(|t, v, e| *t = v - e);
            let noise = robust_deviation(tamed.view());
            if noise <= 0.0 || noise.is_nan() {
                return fitted;
            }
            let bound = HUBER * noise;
            Zip::from(&mut tamed).and(&expected).for_each(|t, e| *t = e + t.clamp(-bound, bound));
            deviation = Some(noise);
            round += 1;
        }
    }

    fn model(&self, coefficients: &Array1<f64>, turns: &Array1<f64>, damping: f64) -> PiecewiseLinear {
        let n = self.length as f64;
        let turns = self.knots.iter().zip(turns).filter(|(_, turn)| **turn != 0.0);
        PiecewiseLinear {
            start: 0.0,
            step: 1.0,
            length: self.length,
            level: coefficients[0],
            slope: coefficients[1] / n,
            turns: turns.map(|(&knot, turn)| (knot, turn / n)).collect(),
            seasons: self.profiles(coefficients.slice(s![2..])),
            damping,
        }
    }
}

/// Minimises `x'Gx / 2 - b'x + penalty * sum(sqrt(G_jj) |x_j|)`, starting from `x`.
///
/// The hinge functions are almost collinear.
/// Coordinate descent, as in linfa's elastic net, would need thousands of rounds. Solving for all
/// active columns at once needs only a few steps (Osborne, Presnell and Turlach 2000).
fn lasso(gram: &Array2<f64>, target: &Array1<f64>, penalty: f64, mut x: Array1<f64>) -> Array1<f64> {
    let weights = gram.diag().mapv(|size| penalty * size.max(0.0).sqrt());
    let mut signs = x.mapv(|v| if v == 0.0 { 0.0 } else { v.signum() });
    for _ in 0..4 * x.len() + 4 {
        let active: Vec<usize> = (0..x.len()).filter(|&j| signs[j] != 0.0).collect();
        if !active.is_empty() {
            let mut products = gram.select(Axis(0), &active).select(Axis(1), &active);
            products.diag_mut().mapv_inplace(|size| size * (1.0 + 1e-10));
            let goal = inverse(products).dot(&(target - &weights * &signs).select(Axis(0), &active));
            // Move towards the solution until a coefficient would change its sign.
            // Then remove the column of this coefficient.
            let crossing = active.iter().zip(&goal).filter(|(j, goal)| **goal * signs[**j] < 0.0);
            let crossing = crossing.map(|(&j, goal)| (j, x[j] / (x[j] - goal)));
            let first = crossing.min_by(|a, b| a.1.total_cmp(&b.1)).filter(|(_, part)| *part < 1.0);
            let reach = first.map_or(1.0, |(_, part)| part);
            active.iter().zip(&goal).for_each(|(&j, goal)| x[j] += reach * (goal - x[j]));
            if let Some((j, _)) = first {
                (x[j], signs[j]) = (0.0, 0.0);
                continue;
            }
        }
        // The active columns are now optimal.
        // Add the column that violates the optimality condition most.
        let gradient = target - &gram.dot(&x);
        let excess = |j: &usize| gradient[*j].abs() / weights[*j];
        let inactive = (0..x.len()).filter(|&j| signs[j] == 0.0 && weights[j] > 0.0);
        match inactive.max_by(|a, b| excess(a).total_cmp(&excess(b))).filter(|j| excess(j) > 1.0 + 1e-9) {
            Some(j) => signs[j] = gradient[j].signum(),
            None => break,
        }
    }
    x
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lasso_meets_the_conditions_of_a_minimum() {
        let hinge = |knot: usize, t: usize| t.saturating_sub(knot) as f64 / 120.0;
        let columns = Array2::from_shape_fn((11, 120), |(k, t)| hinge(10 * (k + 1), t));
        let noise = |t: usize| ((t * 37) % 11) as f64 / 50.0;
        let values: Array1<f64> =
            (0..120).map(|t| 3.0 * hinge(33, t) - 5.0 * hinge(70, t) + noise(t)).collect();
        let (gram, target) = (columns.dot(&columns.t()), columns.dot(&values));
        for penalty in [0.001, 0.05, 0.3, 100.0] {
            let x = lasso(&gram, &target, penalty, Array1::zeros(11));
            let gradient = &target - &gram.dot(&x);
            for j in 0..x.len() {
                let weight = penalty * gram[[j, j]].sqrt();
                if x[j] == 0.0 {
                    assert!(gradient[j].abs() <= weight * (1.0 + 1e-6), "{penalty} {j}");
                } else {
                    assert!(
                        (gradient[j] - weight * x[j].signum()).abs() < 1e-6 * (1.0 + weight),
                        "{penalty} {j}"
                    );
                }
            }
            assert_eq!(x.iter().all(|v| *v == 0.0), penalty == 100.0);
        }
    }
}
