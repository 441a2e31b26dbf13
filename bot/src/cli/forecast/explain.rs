//! Explains a forecast in the terminal.

use connect::metric::account;
use forecast::{Forecast, Series};
use std::fmt::Write;

pub fn text(name: &str, series: &Series, forecast: &Forecast) -> String {
    let mut out = format!("{name}: {} points, {} steps ahead\n", series.values().len(), forecast.mean.len());
    for (label, said) in account("", series, forecast) {
        let _ = writeln!(out, "  {label:<12} {said}");
    }
    out
}
