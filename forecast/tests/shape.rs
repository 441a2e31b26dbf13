//! Tests properties that every forecast must have.

use crate::workload::{LOADS, Load, load, noise};
use forecast::{Forecast, ForecastRefusal, Model, NotASeries, Options, Series, forecast};
use ndarray::{Array1, array};
use proptest::prelude::*;
use std::time::Duration;

fn said(values: &[f64], options: &Options) -> Option<Forecast> {
    forecast(&Series::new(values.to_vec()), options).or_else(|refusal| refusal.anyway().ok_or(())).ok()
}

/// Checks that all numbers are finite,
/// and that each interval contains the mean and all intervals with a lower level.
fn check(forecast: &Forecast, horizon: usize, least: f64) {
    assert_eq!(forecast.mean.len(), horizon);
    let levels = [0.0, 0.3, 0.5, 0.8, 0.9, 0.95, 0.99, 1.0];
    let mut inner: Option<forecast::Interval> = None;
    for level in levels {
        let outer = forecast.interval(level);
        for step in 0..horizon {
            let (low, mean, high) = (outer.lower[step], forecast.mean[step], outer.upper[step]);
            assert!(
                low.is_finite() && mean.is_finite() && high.is_finite(),
                "{level} {step}: {low} {mean} {high}"
            );
            assert!(least <= low && low <= mean && mean <= high, "{level} {step}: {low} {mean} {high}");
            if let Some(inner) = &inner {
                assert!(low <= inner.lower[step] && inner.upper[step] <= high, "{level} at {step}");
            }
        }
        inner = Some(outer);
    }
    let components = &forecast.components;
    assert!(components.trend.iter().all(|v| v.is_finite()));
    assert!(components.seasons.iter().all(|s| s.values.iter().all(|v| v.is_finite())));
    assert!(components.changepoints.iter().all(|c| c.slope_after.is_finite()));
    let weights: f64 = forecast.members.iter().map(|m| m.weight).sum();
    assert!((weights - 1.0).abs() < 1e-9);
}

fn any_value() -> impl Strategy<Value = f64> {
    prop_oneof![
        4 => -1e3..1e3f64,
        2 => prop::num::f64::NORMAL | prop::num::f64::SUBNORMAL | prop::num::f64::ZERO,
        1 => Just(0.0),
        1 => Just(f64::MAX),
        1 => Just(f64::NAN),
        1 => Just(f64::INFINITY),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn any_numbers_give_finite_forecasts_or_a_refusal(
        values in prop::collection::vec(any_value(), 0..160),
        horizon in 1usize..30,
        periods in prop::collection::vec(0usize..90, 0..3),
    ) {
        for options in [Options::horizon(horizon), Options::horizon(horizon).seasons(periods)] {
            if let Some(forecast) = said(&values, &options) {
                check(&forecast, horizon, f64::MIN);
            }
        }
    }

    #[test]
    fn a_series_without_negative_values_has_no_negative_forecast(values in prop::collection::vec(0.0..50.0f64, 40..200), horizon in 1usize..40) {
        let forecast = said(&values, &Options::horizon(horizon)).unwrap();
        check(&forecast, horizon, 0.0);
        prop_assert!(forecast.quantile(0.0).iter().all(|v| *v >= 0.0));
    }

    #[test]
    fn a_unit_that_is_a_power_of_two_changes_nothing(seed in 0u64..1000, power in -40i32..40) {
        let values = load(LOADS[seed as usize % 7], 24, 400, 5.0, seed);
        let unit = 2f64.powi(power);
        let scaled: Vec<f64> = values.iter().map(|v| v * unit).collect();
        let (one, other) = (said(&values, &Options::horizon(24)).unwrap(), said(&scaled, &Options::horizon(24)).unwrap());
        for (a, b) in one.mean.iter().zip(&other.mean) {
            prop_assert_eq!(a * unit, *b);
        }
        prop_assert_eq!(one.backtest.errors, other.backtest.errors);
    }
}

#[test]
fn units_of_any_size_and_any_zero_give_the_same_forecast() {
    for kind in LOADS {
        let mut values = load(kind, 24, 500, 6.0, 3);
        // Add a negative value. Otherwise the forecast would be limited to zero and above.
        values[0] = -1.0;
        let options = Options::horizon(24);
        let base = said(&values, &options).unwrap();
        for (unit, zero) in [(1e12, 0.0), (1e-12, 0.0), (1.0, -1000.0), (3.0, -700.0)] {
            let moved: Vec<f64> = values.iter().map(|v| v * unit + zero).collect();
            let moved = said(&moved, &options).unwrap();
            for ((a, b), step) in base.mean.iter().zip(&moved.mean).zip(0..) {
                assert!(
                    (a - (b - zero) / unit).abs() < 1e-6 * a.abs(),
                    "{kind:?} {unit} {zero} at {step}: {a} {b}"
                );
            }
            let (a, b) = (base.interval(0.95), moved.interval(0.95));
            for (a, b) in a.upper.iter().zip(&b.upper) {
                assert!((a - (b - zero) / unit).abs() < 1e-6 * a.abs(), "{kind:?} {unit} {zero}: {a} {b}");
            }
        }
    }
}

#[test]
fn the_same_input_gives_the_same_bits() {
    for kind in LOADS {
        let values = load(kind, 24, 700, 8.0, 9);
        let options = Options::horizon(48);
        assert_eq!(said(&values, &options).unwrap(), said(&values, &options).unwrap());
    }
}

#[test]
fn a_constant_series_stays_constant() {
    for value in [0.0, 7.0, -3.5, 1e12, 1e-12, f64::MAX] {
        let forecast = said(&[value; 50], &Options::horizon(5)).unwrap();
        let constant = Array1::from_elem(5, value);
        assert_eq!(forecast.mean, constant);
        let interval = forecast.interval(0.95);
        assert_eq!((&interval.lower, &interval.upper), (&constant, &constant));
    }
}

#[test]
fn too_few_points_are_refused_with_the_number_needed() {
    for have in [0, 1, 15] {
        let refusal = forecast(&Series::new(vec![1.0; have]), &Options::horizon(4)).unwrap_err();
        assert_eq!(refusal, ForecastRefusal::TooShort { have, need: 16 });
    }
    let refusal = forecast(&Series::new(vec![1.0; 20]), &Options::horizon(0)).unwrap_err();
    assert!(matches!(refusal, ForecastRefusal::Horizon { horizon: 0, .. }));
}

#[test]
fn mostly_gaps_are_refused_and_a_gap_of_a_week_is_filled() {
    let mut values = load(Load::Diurnal, 24, 24 * 42, 3.0, 5);
    values[300..300 + 168].fill(f64::NAN);
    let forecast = said(&values, &Options::horizon(24)).unwrap();
    assert_eq!(forecast.cleaning.gaps, 168);
    assert!(forecast.backtest.errors.mase.unwrap() < 1.0, "{:?}", forecast.backtest);
    values.iter_mut().skip(200).for_each(|v| *v = f64::NAN);
    let refusal = forecast::forecast(&Series::new(values), &Options::horizon(24)).unwrap_err();
    assert_eq!(refusal, ForecastRefusal::TooGappy { missing: 808, total: 1008 });
}

#[test]
fn random_bursts_are_refused_with_the_forecast_attached() {
    let burst = |e: &f64| if *e > 1.6 { 1000.0 * (e - 1.0) } else { 1.0 };
    let bursts = Array1::from(noise(4, 600)).map(burst);
    let Err(refusal) = forecast(&Series::new(bursts), &Options::horizon(24)) else { panic!("not refused") };
    assert!(matches!(refusal, ForecastRefusal::TooRandom { .. }), "{refusal}");
    check(&refusal.anyway().unwrap(), 24, 0.0);
}

#[test]
fn following_a_series_gives_nearly_the_forecast_of_a_new_fit() {
    for (kind, seed) in LOADS.into_iter().zip(20..) {
        let values = load(kind, 24, 800, 5.0, seed);
        let options = Options::horizon(24);
        let mut model = Model::fit(&Series::new(values[..760].to_vec()), &options).unwrap();
        values[760..].chunks(5).for_each(|newest| model.extend(newest));
        let (followed, anew) = (model.forecast().unwrap(), said(&values, &options).unwrap());
        let band = anew.interval(0.8);
        let apart: f64 = followed.mean.iter().zip(&anew.mean).map(|(a, b)| (a - b).abs()).sum();
        let width: f64 = band.upper.iter().zip(&band.lower).map(|(u, l)| (u - l) / 2.0).sum();
        // An updated model may differ from a new fit by a third of the interval's half-width.
        assert!(apart < width / 3.0, "{kind:?}: {:.2} of the half-width", apart / width);
        assert_eq!(followed.components.trend.len(), 824);
    }
}

#[test]
fn a_model_is_fitted_again_after_a_tenth_of_growth_or_when_a_constant_series_changes() {
    let values = load(Load::Diurnal, 24, 800, 5.0, 1);
    let options = Options::horizon(24);
    let mut model = Model::fit(&Series::new(values[..700].to_vec()), &options).unwrap();
    model.extend(&values[700..]);
    assert_eq!(model.forecast().unwrap(), said(&values, &options).unwrap());

    let mut model = Model::fit(&Series::new(vec![2.0; 40]), &options).unwrap();
    model.extend(&[3.0, f64::NAN, 4.0]);
    assert_ne!(model.forecast().unwrap().mean, Array1::from_elem(24, 2.0));
}

#[test]
fn samples_with_jitter_and_holes_become_a_regular_series_with_gaps() {
    let series = Series::from_samples([(0, 1.0), (60, 2.0), (121, 3.0), (300, 6.0), (240, 5.0)]).unwrap();
    assert_eq!(series.step(), Some(Duration::from_secs(60)));
    let gaps_are_zero = series.values().map(|value| if value.is_nan() { 0.0 } else { *value });
    assert_eq!(gaps_are_zero, array![1.0, 2.0, 3.0, 0.0, 5.0, 6.0]);
    assert_eq!(series.time_at(6), Some(360));
}

#[test]
fn samples_without_a_regular_step_are_refused() {
    let early = Series::from_samples([(0, 1.0), (60, 2.0), (120, 3.0), (179, 4.0)]).unwrap();
    assert_eq!(early.values().to_vec(), [1.0, 2.0, 3.0, 4.0], "an early last sample has its own step");
    assert_eq!(Series::from_samples([(5, 1.0), (5, 2.0)]), Err(NotASeries::NoStep));
    let scattered = Series::from_samples([(0, 1.0), (1, 2.0), (90_000, 3.0)]);
    assert!(matches!(scattered, Err(NotASeries::Irregular { samples: 3, .. })), "{scattered:?}");
}
