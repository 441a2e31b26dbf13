//! Draws the load of a workload or a pool with the capacity under its standing plan, and with the capacity
//! under the previous autoscaler.

use super::chart::canvas::{self, ChartError, Colours, Drawing, Drawn, Theme, caption};
use capacity::standing::PlanReview;
use forecast::capacity::scaling::MinuteLoad;
use jiff::tz::TimeZone;
use model::Target;
use plotters::coord::Shift;
use plotters::prelude::*;
use std::time::Duration;

/// Maximum number of drawn points of a line. Each has the highest value of its minutes.
const MAX_POINTS: usize = 700;
const DAY: Duration = Duration::from_hours(24);

pub struct PlanChart {
    pub title: String,
    review: PlanReview,
    zone: TimeZone,
}

impl PlanChart {
    pub const ALT: &str =
        "The load in cores, the capacity with the standing plan, and the capacity without it";

    pub fn of(target: &Target, review: PlanReview, zone: TimeZone) -> PlanChart {
        PlanChart {
            title: format!("{} {}: load and capacity in cores", target.kind, target.name),
            review,
            zone,
        }
    }

    /// Keeps only a typical day, because nobody can read a week of spikes on a phone.
    pub fn typical_day(mut self) -> PlanChart {
        if let Some(end) = end_of_typical_day(&self.review.load) {
            let PlanReview { load, pods, previous_pods, .. } = &mut self.review;
            for line in [load, pods, previous_pods] {
                *line = line.before(end, DAY);
            }
            self.title += ", a typical day";
        }
        self
    }

    /// Returns the labels and the points of the load, of the capacity without the plan, and of that with it.
    pub fn lines(&self) -> [(&'static str, Vec<(i64, f64)>); 3] {
        let PlanReview { load, pods, previous_pods, cores_per_pod, .. } = &self.review;
        [
            ("load", points(load, 1.0)),
            ("without the plan, replayed", points(previous_pods, *cores_per_pod)),
            ("with the plan", points(pods, *cores_per_pod)),
        ]
    }

    pub fn adaptive_svg(&self) -> Result<String, ChartError> {
        canvas::adaptive_svg(self)
    }

    pub fn png(&self) -> Result<Vec<u8>, ChartError> {
        canvas::png(self, Theme::Light)
    }
}

impl Drawing for PlanChart {
    const SIZE: (u32, u32) = (860, 340);

    fn draw<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>, colours: &Colours) -> Drawn<B> {
        let (load, lines) = (&self.review.load, self.lines());
        let most = lines.iter().flat_map(|(_, line)| line).fold(0.0_f64, |most, (_, value)| most.max(*value));
        let high = if most > 0.0 { 1.3 * most } else { 1.0 };
        let (first, last) = (load.start(), load.end().max(load.start() + 60));
        let time = |second: &i64| Self::time_label(*second, last - first, &self.zone);
        let mut chart =
            self.axes(area, colours, &caption(&self.title, &self.zone), (first..last, (0.0, high)), &time)?;
        let styles = [(0.01, &colours.history), (0.1, &colours.capacity), (0.42, &colours.plan)];
        for ((place, colour), (label, line)) in styles.into_iter().zip(&lines) {
            for piece in line.split(|(_, value)| value.is_nan()) {
                chart.draw_series(LineSeries::new(piece.iter().copied(), colour.stroke_width(1)))?;
            }
            let at = (first + ((last - first) as f64 * place) as i64, high);
            let style = colours.words(14).color(colour);
            chart.draw_series(std::iter::once(Text::new(*label, at, style)))?;
        }
        Ok(())
    }
}

fn points(minutes: &MinuteLoad, factor: f64) -> Vec<(i64, f64)> {
    let values = minutes.values().to_vec();
    let group = values.len().div_ceil(MAX_POINTS).max(1);
    let highest = values.chunks(group).map(|chunk| factor * chunk.iter().copied().fold(f64::NAN, f64::max));
    (minutes.start()..).step_by(60 * group).zip(highest).collect()
}

/// Returns the end of the day with the median load. Days with gaps of over a tenth do not count.
fn end_of_typical_day(load: &MinuteLoad) -> Option<i64> {
    let day = DAY.as_secs() as i64;
    let ends = (0..(load.end() - load.start()) / day).map(|back| load.end() - back * day);
    let mean = |end: i64| {
        let all = load.before(end, DAY).values().to_vec();
        let known: Vec<f64> = all.iter().copied().filter(|value| !value.is_nan()).collect();
        (known.len() * 10 >= all.len() * 9).then(|| (known.iter().sum::<f64>() / known.len() as f64, end))
    };
    let mut days: Vec<(f64, i64)> = ends.filter_map(mean).collect();
    days.sort_by(|one, other| one.0.total_cmp(&other.0));
    days.get(days.len() / 2).map(|(_, end)| *end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_typical_day_has_the_median_load_and_no_long_gap() {
        let of =
            |days: &[f64]| MinuteLoad::new(0, Vec::from_iter(days.iter().flat_map(|load| [*load; 1440])));
        assert_eq!(end_of_typical_day(&of(&[9.0, 2.0, f64::NAN, 1.0])), Some(2 * 86_400));
        assert_eq!(end_of_typical_day(&of(&[f64::NAN])), None);
    }
}
