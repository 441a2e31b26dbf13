//! Draws the load of a workload or a pool with the capacity under its standing plan, and with the capacity
//! under the previous autoscaler.

use super::chart::canvas::{self, ChartError, Colours, Drawing, Drawn, Theme, caption};
use capacity::standing::PlanReview;
use forecast::capacity::scaling::MinuteLoad;
use jiff::tz::TimeZone;
use model::Target;
use plotters::coord::Shift;
use plotters::prelude::*;

/// Maximum number of drawn points of a line. Each has the highest value of its minutes.
const MAX_POINTS: usize = 700;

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
