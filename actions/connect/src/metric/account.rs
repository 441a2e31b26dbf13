//! Explains a forecast to people: its seasons, its growth, and its accuracy.

use super::unit::amount;
use forecast::{Errors, Forecast, Series};
use jiff::Timestamp;

/// Returns pairs of a label and a text, most important first. `metric` decides the unit.
pub fn account(metric: &str, series: &Series, forecast: &Forecast) -> Vec<(&'static str, String)> {
    let components = &forecast.components;
    let seasons = components.seasons.iter().map(|season| {
        format!(
            "{} ({:.0} % of the variation around the trend)",
            every(series, season.period),
            season.strength * 100.0
        )
    });
    let turns = components.changepoints.iter().map(|turn| {
        let (before, after) =
            (growth(metric, series, turn.slope_before), growth(metric, series, turn.slope_after));
        format!("{} ({before} to {after})", moment(series, turn.index))
    });
    let members = forecast.members.iter().filter(|member| member.weight >= 0.005);
    let members = members.map(|member| format!("{:.0} % {}", member.weight * 100.0, member.kind));
    let backtest = &forecast.backtest;
    let mut lines = vec![
        ("seasons", or(seasons, "none")),
        ("trend changes", or(turns, "none")),
        ("methods", or(members, "nothing")),
        (
            "backtest",
            format!(
                "{} from {} origins, {} steps each",
                errors(&backtest.errors),
                backtest.origins,
                backtest.steps
            ),
        ),
        ("baseline", format!("{} (if past values are simply repeated)", errors(&backtest.baseline))),
        (
            "coverage",
            format!(
                "{:.0} % in the 80 % interval, {:.0} % in the 95 % interval",
                backtest.coverage80 * 100.0,
                backtest.coverage95 * 100.0
            ),
        ),
    ];
    let cleaning = &forecast.cleaning;
    if cleaning.gaps > 0 || !cleaning.spikes.is_empty() {
        lines.push(("input", format!("{} gaps, {} spikes", cleaning.gaps, cleaning.spikes.len())));
    }
    lines
}

fn or(texts: impl Iterator<Item = String>, none: &str) -> String {
    let texts: Vec<String> = texts.collect();
    if texts.is_empty() { none.into() } else { texts.join(", ") }
}

fn errors(errors: &Errors) -> String {
    let share =
        |value: Option<f64>| value.map_or("undefined".into(), |value| format!("{:.1} %", value * 100.0));
    let mase = errors.mase.map_or("undefined".into(), |value| format!("{value:.2}"));
    format!("MAPE {}, WAPE {}, MASE {mase}", share(errors.mape), share(errors.wape))
}

/// Describes the length of a season, such as `every day`, or as a number of steps.
fn every(series: &Series, period: usize) -> String {
    let seconds = series.step().map(|step| step.as_secs() * period as u64);
    match seconds {
        Some(86_400) => "every day".into(),
        Some(604_800) => "every week".into(),
        Some(seconds) if seconds.is_multiple_of(3600) => format!("every {} h", seconds / 3600),
        Some(seconds) if seconds.is_multiple_of(60) => format!("every {} min", seconds / 60),
        _ => format!("every {period} steps"),
    }
}

/// Describes the growth per day, or per step if the step's duration is unknown.
fn growth(metric: &str, series: &Series, slope: f64) -> String {
    let (slope, per) = match series.step() {
        Some(step) => (slope * 86_400.0 / step.as_secs_f64(), "day"),
        None => (slope, "step"),
    };
    format!("{}{} a {per}", if slope > 0.0 { "+" } else { "" }, amount(metric, slope))
}

/// Formats the time of a data point, such as `2026-11-21 09:05:00 UTC`, or its index without a time.
pub fn moment(series: &Series, index: usize) -> String {
    match series.time_at(index).and_then(|at| Timestamp::from_second(at).ok()) {
        Some(at) => model::format_time(at),
        None => format!("point {index}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forecast::Options;

    #[test]
    fn seasons_changepoints_and_accuracy_are_explained() {
        let values = (0..24 * 21).map(|hour| {
            let growth = f64::from((hour - 24 * 14).max(0)) * 0.2;
            (100.0 + growth + 40.0 * (f64::from(hour % 24) / 24.0 * std::f64::consts::TAU).sin())
                * 1_048_576.0
        });
        let series = Series::new(values.collect::<Vec<_>>())
            .every(std::time::Duration::from_secs(3600))
            .starting_at(1_767_225_600);
        let lines = account("memory", &series, &forecast::forecast(&series, &Options::horizon(24)).unwrap());
        let said = |label: &str| &lines.iter().find(|(known, _)| *known == label).unwrap().1;
        assert!(said("seasons").starts_with("every day ("), "{lines:?}");
        assert!(
            said("trend changes").starts_with("2026-01-1") && said("trend changes").contains("MiB a day)")
        );
        assert!(said("backtest").contains("MASE") && said("baseline").contains("repeated"));
        assert!(said("methods").contains('%') && said("coverage").contains("95 % interval"));
    }
}
