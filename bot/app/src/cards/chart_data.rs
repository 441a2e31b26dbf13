//! The numbers of a chart, which the console draws in the browser.

use super::plan_chart::PlanChart;
use super::sketch::Sketch;
use actions::query::Plot;
use serde::Serialize;
use std::iter::repeat_n;

/// A forecast shows this many times its own length of history.
const HISTORY_SHOWN: usize = 3;

#[derive(Debug, Serialize)]
pub struct ChartData {
    title: String,
    is_bytes: bool,
    /// Unix seconds, oldest first.
    times: Vec<i64>,
    lines: Vec<ChartLine>,
    /// The label and the Unix time of a vertical line.
    mark: Option<(&'static str, i64)>,
}

#[derive(Debug, Serialize)]
struct ChartLine {
    label: &'static str,
    role: LineRole,
    /// One value for each time. A gap is NaN, and `null` in JSON.
    values: Vec<f64>,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum LineRole {
    Load,
    Ahead,
    Low,
    High,
    Capacity,
    Plan,
}

impl ChartData {
    /// Samples that are more than `step` seconds apart have a gap between them.
    pub fn usage(title: &str, points: &[(i64, f64)], step: i64, is_bytes: bool) -> ChartData {
        let (mut times, mut values) = (Vec::<i64>::new(), Vec::new());
        for &(at, value) in points {
            if let Some(missing) = times.last().map(|last| last + step).filter(|next| *next < at) {
                times.push(missing);
                values.push(f64::NAN);
            }
            times.push(at);
            values.push(value);
        }
        let lines = vec![ChartLine { label: "usage", role: LineRole::Load, values }];
        ChartData { title: title.into(), is_bytes, times, lines, mark: None }
    }

    pub fn sketch(sketch: &Sketch) -> ChartData {
        let (times, values): (Vec<i64>, Vec<f64>) = sketch.points.iter().copied().unzip();
        let limit =
            |level| ChartLine { label: "limit", role: LineRole::Capacity, values: vec![level; times.len()] };
        let measured = ChartLine { label: "value", role: LineRole::Load, values };
        let lines = [measured].into_iter().chain(sketch.bound.map(limit)).collect();
        ChartData { title: sketch.title.clone(), is_bytes: false, times, lines, mark: Some(sketch.mark) }
    }

    pub fn forecast(plot: &Plot) -> ChartData {
        let (history, mean, interval) =
            (plot.series.values(), &plot.forecast.mean, plot.forecast.interval(0.95));
        let past = history.len().min(HISTORY_SHOWN * mean.len());
        let (first, count) = (history.len() - past, past + mean.len());
        let ahead = |label, role, values: Vec<f64>| ChartLine {
            label,
            role,
            values: repeat_n(f64::NAN, past).chain(values).collect(),
        };
        let measured = history.iter().skip(first).copied().chain(repeat_n(f64::NAN, mean.len())).collect();
        let mut lines = vec![
            ChartLine { label: "usage", role: LineRole::Load, values: measured },
            ahead("forecast", LineRole::Ahead, mean.to_vec()),
            ahead("95 % from", LineRole::Low, interval.lower.to_vec()),
            ahead("to", LineRole::High, interval.upper.to_vec()),
        ];
        let capacity =
            |level| ChartLine { label: "capacity", role: LineRole::Capacity, values: vec![level; count] };
        lines.extend(plot.capacity.map(capacity));
        let times =
            (first..first + count).map(|index| plot.series.time_at(index).unwrap_or_default()).collect();
        ChartData { title: plot.title.clone(), is_bytes: plot.is_bytes, times, lines, mark: None }
    }

    pub fn plan(chart: &PlanChart) -> ChartData {
        let all = chart.lines();
        let times = all[0].1.iter().map(|(at, _)| *at).collect();
        let roles = [LineRole::Load, LineRole::Capacity, LineRole::Plan];
        let lines = all.into_iter().zip(roles).map(|((label, points), role)| ChartLine {
            label,
            role,
            values: points.into_iter().map(|(_, value)| value).collect(),
        });
        ChartData { title: chart.title.clone(), is_bytes: false, times, lines: lines.collect(), mark: None }
    }

    /// Returns the picture of this chart with the numbers as its metadata.
    pub fn embedded_in(&self, svg: &str) -> String {
        let json = serde_json::json!(self).to_string();
        let text = json.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        svg.replacen("</svg>", &format!("<metadata>{text}</metadata></svg>"), 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forecast::{Options, Series};
    use serde_json::json;
    use std::time::Duration;

    #[test]
    fn a_missing_sample_is_a_gap() {
        let data = json!(ChartData::usage("cpu", &[(0, 1.0), (30, 2.0), (120, 3.0)], 30, false));
        assert_eq!(data["times"], json!([0, 30, 60, 120]));
        assert_eq!(data["lines"][0]["values"], json!([1.0, 2.0, null, 3.0]));
    }

    #[test]
    fn a_title_cannot_end_the_metadata_of_a_picture() {
        let svg = ChartData::usage("</metadata><script>&", &[], 30, false).embedded_in("<svg></svg>");
        assert!(
            svg.contains("&lt;/metadata&gt;&lt;script&gt;&amp;") && svg.matches('<').count() == 4,
            "{svg}"
        );
    }

    #[test]
    fn a_forecast_continues_the_times_of_its_history() {
        let series = Series::new(vec![5.0; 400]).every(Duration::from_mins(1)).starting_at(0);
        let forecast = forecast::forecast(&series, &Options::horizon(2)).unwrap();
        let plot = Plot {
            title: "cpu".into(),
            alt: String::new(),
            series,
            forecast,
            capacity: Some(8.0),
            is_bytes: false,
        };
        let data = ChartData::forecast(&plot);
        assert_eq!(data.times, Vec::from_iter((394..402).map(|minute| 60 * minute)));
        let known = |line: &ChartLine| line.values.iter().filter(|value| !value.is_nan()).count();
        assert_eq!(Vec::from_iter(data.lines.iter().map(known)), [6, 2, 2, 2, 8]);
        assert!(data.lines.iter().all(|line| line.values.len() == 8));
    }
}
