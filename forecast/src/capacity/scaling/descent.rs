//! Fits a linear function to a loss of which only the slopes are known.

use crate::stat::inverse;
use ndarray::{Array1, Array2, Axis};

/// Further rounds fit the history more closely, but not the days after it.
const ROUNDS: usize = 20;
/// How far the first round moves the function's values, as a share of their usual size.
const FIRST_STEP: f64 = 0.3;
/// The ridge penalty on standardised coefficients. It damps steps in which similar columns cancel.
const RIDGE: f64 = 0.1;

/// Moves the `coefficients` of `features` towards a lower loss. `slopes` gets the function's value
/// for each row, and returns the derivatives of the loss by them. `size` is their usual size.
///
/// Each round regresses the slopes on the features, and takes a step against the result. The loss
/// has kinks, so the steps shrink on a schedule, as in a subgradient method.
pub(super) fn minimise(
    features: &Array2<f64>,
    mut coefficients: Array1<f64>,
    size: f64,
    slopes: impl Fn(Array1<f64>) -> Array1<f64>,
) -> Array1<f64> {
    let count = features.nrows() as f64;
    let penalty = Array2::from_diag(&(features.var_axis(Axis(0), 0.0) * RIDGE * count));
    let regression = inverse(features.t().dot(features) + penalty);
    for round in 0..ROUNDS {
        let gradient = slopes(features.dot(&coefficients)).dot(features);
        let direction = regression.dot(&gradient);
        let length = (direction.dot(&gradient) / count).sqrt();
        if !length.is_normal() {
            break;
        }
        let step = FIRST_STEP * size * (1.0 - round as f64 / ROUNDS as f64);
        coefficients.scaled_add(-step / length, &direction);
    }
    coefficients
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_descent_finds_the_line_with_the_lowest_absolute_error() {
        let features = Array2::from_shape_fn((100, 2), |(row, column)| [1.0, row as f64 / 100.0][column]);
        let line = features.dot(&ndarray::array![2.0, -3.0]);
        let found = minimise(&features, Array1::zeros(2), 1.0, |values| (values - &line).signum());
        assert!((found[0] - 2.0).abs() < 0.1 && (found[1] + 3.0).abs() < 0.1, "{found}");
    }
}
