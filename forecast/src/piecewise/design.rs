//! The regression columns of the piecewise-linear model: level, slope,
//! the harmonics of each season, and a hinge function at each possible changepoint.
//!
//! The columns themselves are never computed. Only their cross products are needed,
//! and these have closed forms. So the cost does not depend on the number of values.

use crate::stat::inverse;
use ndarray::{Array1, Array2, ArrayView1, s};
use rustfft::num_complex::Complex;
use std::f64::consts::TAU;

/// Number of possible changepoints, at equal distances.
/// Forecasts are equally accurate with 8, 20 or 40.
const KNOTS: usize = 20;
/// The model puts no changepoint into this last share of the history,
/// because too few values follow to tell a changepoint from noise.
const FREE_END: f64 = 0.06;
/// The ridge penalty on harmonics, expressed as a number of observations.
const RIDGE: f64 = 1.0;
const HARMONICS: usize = 12;

/// Precomputed cross products of the regression columns,
/// for one series length and one set of seasons.
#[derive(Debug, Clone)]
pub(crate) struct Design {
    pub length: usize,
    /// Positions of the possible changepoints.
    pub knots: Vec<usize>,
    seasons: Vec<Harmonics>,
    /// The inverse of the cross products of level, slope and harmonics.
    pub inverse: Array2<f64>,
    /// The coefficients of each hinge function in a regression on level, slope and harmonics.
    /// One row per hinge.
    pub explained: Array2<f64>,
    /// The cross products of the hinge functions, without the part that `explained` covers.
    pub hinges: Array2<f64>,
}

/// The harmonics of a season, with a cosine and a sine column for each.
#[derive(Debug, Clone)]
struct Harmonics {
    frequencies: Vec<f64>,
    /// One period of each column. Columns are stored as rows.
    columns: Array2<f64>,
}

impl Harmonics {
    /// Creates the harmonics of a season. Leaves out those that a shorter season already has.
    fn new(period: usize, shorter: &[Harmonics]) -> Self {
        let frequency = |order: &usize| TAU * *order as f64 / period as f64;
        let is_new = |order: &usize| {
            let mut known = shorter.iter().flat_map(|season| &season.frequencies);
            known.all(|known| (known - frequency(order)).abs() > 1e-9)
        };
        let orders: Vec<usize> = (1..=HARMONICS.min(period / 2)).filter(is_new).collect();
        let circle: Vec<(f64, f64)> =
            (0..period).map(|k| (TAU * k as f64 / period as f64).sin_cos()).collect();
        let columns = Array2::from_shape_fn((2 * orders.len(), period), |(column, t)| {
            let (sine, cosine) = circle[orders[column / 2] * t % period];
            if column % 2 == 0 { cosine } else { sine }
        });
        Harmonics { frequencies: orders.iter().map(frequency).collect(), columns }
    }

    fn period(&self) -> usize {
        self.columns.ncols()
    }

    /// Adds up the values at the same position of each period.
    fn fold(&self, values: ArrayView1<'_, f64>) -> Array1<f64> {
        let mut sums = Array1::zeros(self.period());
        let cycles = values.exact_chunks(self.period());
        cycles.into_iter().for_each(|cycle| sums += &cycle);
        let rest = values.slice(s![values.len() / self.period() * self.period()..]);
        let mut start = sums.slice_mut(s![..rest.len()]);
        start += &rest;
        sums
    }
}

impl Design {
    /// Computes all cross products. `periods` must be ascending and at least 2.
    pub fn new(length: usize, periods: &[usize]) -> Self {
        let mut seasons: Vec<Harmonics> = Vec::new();
        for &period in periods {
            let season = Harmonics::new(period, &seasons);
            seasons.push(season);
        }
        let frequencies: Vec<f64> = seasons.iter().flat_map(|s| s.frequencies.iter().copied()).collect();
        let inverse = inverse(cross_products(length, &frequencies));

        let last = ((1.0 - FREE_END) * length as f64) as usize;
        let count = KNOTS.min(length / 12);
        let knots: Vec<usize> = (1..=count).map(|k| k * last / (count + 1)).collect();
        let mut explained = Array2::zeros((count, inverse.nrows()));
        let mut hinges = Array2::zeros((count, count));
        for (i, &knot) in knots.iter().enumerate() {
            let cross = hinge_cross_products(length, knot, &frequencies);
            explained.row_mut(i).assign(&inverse.dot(&cross));
            for (j, &other) in knots[..=i].iter().enumerate() {
                let left = hinge_product(length, knot, other) - cross.dot(&explained.row(j));
                (hinges[[i, j]], hinges[[j, i]]) = (left, left);
            }
        }
        Design { length, knots, seasons, inverse, explained, hinges }
    }

    /// Returns the cross products of `values` with level, slope and harmonics,
    /// and with the hinge functions.
    pub fn project(&self, values: ArrayView1<'_, f64>) -> (Array1<f64>, Array1<f64>) {
        let n = self.length as f64;
        // To get the scalar product with a ramp, go backwards and add up the running sums.
        let (mut sum, mut ramp) = (0.0, 0.0);
        let mut ramp_from = |start: usize, end: usize| {
            for value in values.slice(s![start..end]).iter().rev() {
                ramp += sum;
                sum += value;
            }
            ramp / n
        };
        let mut end = self.length;
        let mut hinges = Array1::zeros(self.knots.len());
        for (hinge, &knot) in hinges.iter_mut().zip(&self.knots).rev() {
            *hinge = ramp_from(knot, end);
            end = knot;
        }
        let slope = ramp_from(0, end);
        let mut fixed = vec![sum, slope];
        for season in &self.seasons {
            fixed.extend(season.columns.dot(&season.fold(values)));
        }
        (fixed.into(), hinges)
    }

    /// Returns one period of each season, computed from the coefficients of its harmonics.
    pub fn profiles(&self, harmonics: ArrayView1<'_, f64>) -> Vec<Array1<f64>> {
        let mut coefficients = harmonics.iter();
        let profile = |season: &Harmonics| {
            let mut profile = Array1::zeros(season.period());
            for (column, &coefficient) in season.columns.rows().into_iter().zip(&mut coefficients) {
                profile.scaled_add(coefficient, &column);
            }
            profile
        };
        self.seasons.iter().map(profile).collect()
    }
}

/// Returns the sums of `exp(iwt)` and of `t exp(iwt)` for `t` in `0..n`.
/// These are the Dirichlet kernel and its derivative.
fn rotations(w: f64, n: f64) -> [Complex<f64>; 2] {
    let (sin, cos) = (w / 2.0).sin_cos();
    if sin.abs() < 1e-9 {
        return [n.into(), (n * (n - 1.0) / 2.0).into()];
    }
    let (top_sin, top_cos) = (w * n / 2.0).sin_cos();
    let size = top_sin / sin;
    let change = (n * top_cos * sin - top_sin * cos) / (2.0 * sin * sin);
    let middle = Complex::cis(w * (n - 1.0) / 2.0);
    [middle * size, middle * Complex::new((n - 1.0) / 2.0 * size, -change)]
}

/// Returns the cross products of level, slope (`t / n`) and harmonics, with the ridge penalty.
fn cross_products(length: usize, frequencies: &[f64]) -> Array2<f64> {
    let n = length as f64;
    let mut products = Array2::zeros((2 + 2 * frequencies.len(), 2 + 2 * frequencies.len()));
    let mut set = |row: usize, column: usize, product: f64| {
        products[[row, column]] = product;
        products[[column, row]] = product;
    };
    set(0, 0, n);
    set(1, 0, (n - 1.0) / 2.0);
    set(1, 1, (n - 1.0) * (2.0 * n - 1.0) / (6.0 * n));
    for (i, &w) in frequencies.iter().enumerate() {
        let (cosine, sine) = (2 + 2 * i, 3 + 2 * i);
        let [sum, ramp] = rotations(w, n);
        set(cosine, 0, sum.re);
        set(sine, 0, sum.im);
        set(cosine, 1, ramp.re / n);
        set(sine, 1, ramp.im / n);
        for (j, &v) in frequencies[..=i].iter().enumerate() {
            let ([minus, _], [plus, _]) = (rotations(w - v, n), rotations(w + v, n));
            set(cosine, 2 + 2 * j, (plus.re + minus.re) / 2.0);
            set(cosine, 3 + 2 * j, (plus.im - minus.im) / 2.0);
            set(sine, 2 + 2 * j, (plus.im + minus.im) / 2.0);
            set(sine, 3 + 2 * j, (minus.re - plus.re) / 2.0);
        }
    }
    products.diag_mut().slice_mut(s![2..]).iter_mut().for_each(|product| *product += RIDGE);
    products
}

/// Returns the cross products of the hinge function `max(t - knot, 0) / n` with
/// level, slope and harmonics.
fn hinge_cross_products(length: usize, knot: usize, frequencies: &[f64]) -> Array1<f64> {
    let (n, k, m) = (length as f64, knot as f64, (length - knot) as f64);
    let (first, second) = ((m - 1.0) * m / 2.0, (m - 1.0) * m * (2.0 * m - 1.0) / 6.0);
    let mut products = vec![first / n, (second + k * first) / (n * n)];
    for &w in frequencies {
        let wave = rotations(w, m)[1] * Complex::cis(w * k) / n;
        products.extend([wave.re, wave.im]);
    }
    products.into()
}

/// Returns the cross product of the hinge functions at `a` and `b`, for `a >= b`.
fn hinge_product(length: usize, a: usize, b: usize) -> f64 {
    let (n, m, gap) = (length as f64, (length - a) as f64, (a - b) as f64);
    ((m - 1.0) * m * (2.0 * m - 1.0) / 6.0 + gap * (m - 1.0) * m / 2.0) / (n * n)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computes the regression columns directly from their definition: first level,
    /// slope and harmonics, then the hinge functions.
    fn columns(design: &Design) -> [Vec<Array1<f64>>; 2] {
        let n = design.length;
        let column = |value: &dyn Fn(f64) -> f64| (0..n).map(|t| value(t as f64)).collect::<Array1<f64>>();
        let mut fixed = vec![column(&|_| 1.0), column(&|t| t / n as f64)];
        for w in design.seasons.iter().flat_map(|season| &season.frequencies) {
            fixed.extend([column(&|t| (w * t).cos()), column(&|t| (w * t).sin())]);
        }
        let hinge = |&knot: &usize| column(&|t| (t - knot as f64).max(0.0) / n as f64);
        [fixed, design.knots.iter().map(hinge).collect()]
    }

    #[test]
    fn closed_forms_equal_the_sums_over_the_columns() {
        for (length, periods) in [(300, vec![24, 168]), (97, vec![7]), (500, vec![10, 33]), (40, vec![])] {
            let design = Design::new(length, &periods);
            let [fixed, hinges] = columns(&design);
            let frequencies: Vec<f64> =
                design.seasons.iter().flat_map(|s| s.frequencies.iter().copied()).collect();
            let near = |form: f64, sum: f64| (form - sum).abs() < 1e-7 * length as f64;
            let products = cross_products(length, &frequencies);
            for ((i, j), &form) in products.indexed_iter() {
                let ridge = if i == j && i >= 2 { RIDGE } else { 0.0 };
                assert!(near(form, fixed[i].dot(&fixed[j]) + ridge), "{length} {periods:?} {i} {j}");
            }
            for (hinge, &knot) in hinges.iter().zip(&design.knots) {
                let forms = hinge_cross_products(length, knot, &frequencies);
                assert!(forms.iter().zip(&fixed).all(|(&form, column)| near(form, hinge.dot(column))));
                let first = hinge_product(length, knot, design.knots[0]);
                assert!(near(first, hinge.dot(&hinges[0])));
            }
            let values: Array1<f64> = (0..length).map(|t| ((t * t) % 17) as f64 - 3.0).collect();
            let (on_fixed, on_hinges) = design.project(values.view());
            let all = on_fixed.iter().chain(&on_hinges).zip(fixed.iter().chain(&hinges));
            all.for_each(|(&product, column)| assert!(near(product, column.dot(&values))));
        }
    }
}
