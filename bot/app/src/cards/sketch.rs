//! Draws a small chart of one metric for a card: its recent values, a limit, and the time of an
//! incident or a change.

use super::chart::canvas::{self, ChartError, Colours, Drawing, Drawn, LINE, Theme, caption, short};
use jiff::tz::TimeZone;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

#[derive(Clone, Debug, PartialEq)]
pub struct Sketch {
    pub title: String,
    /// Unix seconds and values, oldest first. There are at least two points.
    pub points: Vec<(i64, f64)>,
    /// The limit with which the rule compares the metric.
    pub bound: Option<f64>,
    /// The label and the Unix time of a vertical line.
    pub mark: (&'static str, i64),
    pub zone: TimeZone,
}

impl Sketch {
    pub fn alt(&self) -> String {
        let all = self.points.iter().map(|(_, value)| *value).filter(|value| value.is_finite());
        let (least, most) = all.fold((f64::INFINITY, f64::NEG_INFINITY), |(least, most), value| {
            (least.min(value), most.max(value))
        });
        let last = self.points.last().map_or(f64::NAN, |(_, value)| *value);
        format!(
            "{}: last {}, between {} and {} in the hour before",
            self.title,
            short(last),
            short(least),
            short(most)
        )
    }

    pub fn adaptive_svg(&self) -> Result<String, ChartError> {
        canvas::adaptive_svg(self)
    }

    pub fn png(&self, theme: Theme) -> Result<Vec<u8>, ChartError> {
        canvas::png(self, theme)
    }

    /// Returns the range of the vertical axis. The axis starts at zero unless there are negative
    /// values.
    fn range(&self) -> (f64, f64) {
        let values = self.points.iter().map(|(_, value)| *value).chain(self.bound);
        let (least, most) = values
            .filter(|value| value.is_finite())
            .fold((0.0_f64, 0.0_f64), |(least, most), value| (least.min(value), most.max(value)));
        let span = if most > least { most - least } else { 1.0 };
        (if least < 0.0 { least - 0.1 * span } else { 0.0 }, most + 0.15 * span)
    }
}

impl Drawing for Sketch {
    const SIZE: (u32, u32) = (640, 230);
    const IS_SMALL: bool = true;

    fn draw<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>, colours: &Colours) -> Drawn<B> {
        let (first, last) = match (self.points.first(), self.points.last()) {
            (Some(first), Some(last)) => (first.0, last.0.max(first.0 + 1)),
            _ => (0, 1),
        };
        let (low, high) = self.range();
        let time = |second: &i64| Self::time_label(*second, last - first, &self.zone);
        let mut chart =
            self.axes(area, colours, &caption(&self.title, &self.zone), (first..last, (low, high)), &time)?;
        if let Some(bound) = self.bound {
            let line = vec![(first, bound), (last, bound)];
            chart.draw_series(DashedLineSeries::new(line, 6, 4, colours.capacity.stroke_width(1)))?;
        }
        let (label, at) = self.mark;
        if (first..=last).contains(&at) {
            let line = vec![(at, low), (at, high)];
            chart.draw_series(DashedLineSeries::new(line, 2, 4, colours.history.stroke_width(1)))?;
            let (x, _) = chart.backend_coord(&(at, high));
            area.draw_text(label, &colours.words(12).pos(Pos::new(HPos::Center, VPos::Top)), (x, LINE + 6))?;
        }
        for piece in self.points.split(|(_, value)| !value.is_finite()) {
            chart.draw_series(LineSeries::new(piece.iter().copied(), colours.ahead.stroke_width(2)))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn sketch(points: Vec<(i64, f64)>) -> Sketch {
        Sketch {
            title: "errors".into(),
            points,
            bound: Some(0.05),
            mark: ("detected", 1_795_248_000 + 1800),
            zone: TimeZone::UTC,
        }
    }

    #[test]
    fn the_largest_number_gives_an_error_instead_of_an_endless_loop() {
        assert!(sketch(vec![(0, 1.0), (60, f64::MAX)]).adaptive_svg().is_err());
    }

    #[test]
    fn every_series_can_be_drawn() {
        let at = |n: i64| 1_795_248_000 + 60 * n;
        for points in [
            vec![],
            vec![(at(0), 1.0)],
            (0..60).map(|n| (at(n), 0.0)).collect(),
            (0..60).map(|n| (at(n), if n == 30 { f64::NAN } else { n as f64 * -3.5 })).collect(),
            (0..60).map(|n| (at(n), 1e12 * n as f64)).collect(),
        ] {
            let sketch = sketch(points);
            assert!(sketch.adaptive_svg().unwrap().contains("errors (times in UTC)"));
            assert_eq!(&sketch.png(Theme::Dark).unwrap()[1..4], b"PNG");
        }
    }

    #[test]
    fn no_labels_overlap_in_the_large_font_of_a_small_picture() {
        const FONT: f64 = 22.0;
        let text = r#"<text x="(-?\d+)" y="(-?\d+)" dy="([^"]+)" text-anchor="(\w+)"[^>]*>\s*([^<]*?)\s*<"#;
        let text = regex::Regex::new(text).unwrap();
        for (step, mark) in [(2, 0), (30, 0), (30, 30), (60, 40), (7200, 20)] {
            let at = |n: i64| 1_795_248_000 + step * n;
            let points = (0..=40).map(|n| (at(n), n as f64 * 0.0007)).collect();
            let svg = Sketch { mark: ("change", at(mark)), ..sketch(points) }.adaptive_svg().unwrap();
            let boxes = text.captures_iter(&svg).map(|found| {
                let (_, [x, y, dy, anchor, label]) = found.extract();
                let width = label.chars().count() as f64 * 0.6 * FONT;
                let left = x.parse::<f64>().unwrap()
                    - width
                        * match anchor {
                            "start" => 0.0,
                            "middle" => 0.5,
                            _ => 1.0,
                        };
                let top = y.parse::<f64>().unwrap() - if dy == "0.76em" { 0.0 } else { FONT / 2.0 };
                (label, left..left + width, top..top + FONT)
            });
            let boxes = Vec::from_iter(boxes);
            assert!(boxes.len() >= 5, "{boxes:?}");
            let overlap =
                |one: &Range<f64>, other: &Range<f64>| one.start < other.end && other.start < one.end;
            for (index, one) in boxes.iter().enumerate() {
                for other in &boxes[..index] {
                    assert!(!(overlap(&one.1, &other.1) && overlap(&one.2, &other.2)), "{one:?} {other:?}");
                }
            }
        }
    }

    #[test]
    fn the_alternative_text_has_the_current_value_and_the_range() {
        let sketch = sketch(vec![(0, 1.0), (60, 4.0), (120, 2.5)]);
        assert_eq!(sketch.alt(), "errors: last 2.5, between 1 and 4 in the hour before");
    }
}
