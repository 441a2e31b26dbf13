//! Draws a forecast: the history, the forecast with its intervals, changes of the trend, and the
//! current and proposed capacities. The console shows SVG, chats show PNG.

pub(super) mod canvas;

pub use canvas::{ChartError, Theme};

use canvas::{Colours, Drawing, Drawn, caption, short};
use connect::metric::amount;
use forecast::{Forecast, Series};
use jiff::tz::TimeZone;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// Maximum number of drawn points, about two per pixel column.
const MAX_POINTS: usize = 1_600;
/// Length of the drawn history, as a multiple of the forecast horizon.
const HORIZONS_BACK: usize = 5;

#[derive(Clone, Copy)]
pub struct Chart<'a> {
    pub title: &'a str,
    pub series: &'a Series,
    pub forecast: &'a Forecast,
    /// The current capacity, in the unit of the series.
    pub capacity: Option<f64>,
    pub is_bytes: bool,
    pub zone: &'a TimeZone,
}

impl Chart<'_> {
    pub fn svg(&self, theme: Theme) -> Result<String, ChartError> {
        canvas::svg(self, theme)
    }

    /// Returns an SVG that adapts to light and dark mode.
    pub fn adaptive_svg(&self) -> Result<String, ChartError> {
        canvas::adaptive_svg(self)
    }

    pub fn png(&self, theme: Theme) -> Result<Vec<u8>, ChartError> {
        canvas::png(self, theme)
    }

    /// Returns the value that is drawn as 1. Bytes are drawn in MiB, GiB and so on, so that the marks
    /// of the axis are round numbers.
    fn unit(&self) -> f64 {
        let most = self.forecast.mean.iter().copied().chain(self.capacity).fold(1.0, f64::max);
        if self.is_bytes { 1024_f64.powf(most.log(1024.0).floor()) } else { 1.0 }
    }

    /// The index of the first drawn point of the history.
    fn first(&self) -> usize {
        let (have, ahead) = (self.series.values().len(), self.forecast.mean.len());
        have.saturating_sub((HORIZONS_BACK * ahead).max(48))
    }

    /// Returns the range of the vertical axis with a margin. The axis starts at zero if the values
    /// are close to zero.
    fn range<'a>(&self, history: &[(f64, f64)], ahead: impl Iterator<Item = &'a f64>) -> (f64, f64) {
        let all = history.iter().map(|(_, value)| *value).chain(ahead.copied()).chain(self.capacity);
        let (least, most) = all
            .filter(|value| value.is_finite())
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(least, most), value| {
                (least.min(value), most.max(value))
            });
        if least > most {
            return (0.0, 1.0);
        }
        let room = ((most - least) * 0.12).max(most.abs() * 1e-3).max(f64::MIN_POSITIVE * 1e9);
        let low = if least >= 0.0 && least < 0.6 * most { 0.0 } else { least - room };
        (low, most + room)
    }
}

impl Drawing for Chart<'_> {
    /// Text stays readable at the width of a chat message.
    const SIZE: (u32, u32) = (860, 380);

    fn value_label(&self, value: f64) -> String {
        if self.is_bytes && value != 0.0 { amount("memory", value * self.unit()) } else { short(value) }
    }

    fn draw<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>, colours: &Colours) -> Drawn<B> {
        let (first, now) = (self.first(), self.series.values().len());
        let end = now + self.forecast.mean.len();
        let (near, far) = (self.forecast.interval(0.8), self.forecast.interval(0.95));
        let (mut history, unit) = (thinned(self.series.values(), first), self.unit());
        let (low, high) = self.range(&history, far.lower.iter().chain(&far.upper));
        let (low, high) = (low / unit, high / unit);
        history.iter_mut().for_each(|(_, value)| *value /= unit);
        let at = |index| self.series.time_at(index);
        let title = if at(first).is_some() { caption(self.title, self.zone) } else { self.title.to_string() };
        let time = |index: &f64| {
            let index = index.round().max(0.0) as usize;
            match (at(index), at(first), at(end)) {
                (Some(time), Some(from), Some(to)) => {
                    Self::time_label(time, to.saturating_sub(from), self.zone)
                }
                _ => index.to_string(),
            }
        };
        let ranges = (first as f64..(end - 1).max(first + 1) as f64, (low, high));
        let mut chart = self.axes(area, colours, &title, ranges, &time)?;

        let place = |(step, value): (usize, &f64)| ((now + step) as f64, value / unit);
        for (interval, strength) in [(&far, 0.16), (&near, 0.26)] {
            let mut outline: Vec<(f64, f64)> = interval.lower.iter().enumerate().map(place).collect();
            outline.extend(interval.upper.iter().enumerate().map(place).rev());
            chart
                .draw_series(std::iter::once(Polygon::new(outline, colours.ahead.mix(strength).filled())))?;
        }
        for turn in self.forecast.components.changepoints.iter().filter(|turn| turn.index > first) {
            let line = vec![(turn.index as f64, low), (turn.index as f64, high)];
            chart.draw_series(DashedLineSeries::new(line, 2, 5, colours.history.mix(0.6).stroke_width(1)))?;
        }
        for piece in history.split(|(_, value)| value.is_nan()) {
            chart.draw_series(LineSeries::new(piece.iter().copied(), colours.history.stroke_width(2)))?;
        }
        // Start the forecast line at the last point of the history, so that the two lines connect.
        let last = history.iter().rev().find(|(_, value)| value.is_finite()).copied();
        let expected = last.into_iter().chain(self.forecast.mean.iter().enumerate().map(place));
        chart.draw_series(LineSeries::new(expected, colours.ahead.stroke_width(2)))?;
        if let Some(level) = self.capacity.map(|level| level / unit) {
            let line = vec![(first as f64, level), (end as f64, level)];
            chart.draw_series(DashedLineSeries::new(line, 7, 4, colours.capacity.stroke_width(2)))?;
            let text = format!("capacity {}", self.value_label(level));
            let style = colours.words(13).color(&colours.capacity).pos(Pos::new(HPos::Left, VPos::Bottom));
            chart.draw_series(std::iter::once(Text::new(text, (first as f64, level), style)))?;
        }
        let style = colours.words(13).pos(Pos::new(HPos::Right, VPos::Top));
        let legend = "forecast with 80 % and 95 % intervals";
        chart.draw_series(std::iter::once(Text::new(legend, ((end - 1) as f64, high), style)))?;
        Ok(())
    }
}

/// Returns the history from `first` on. If it has more points than pixels, only the lowest and the
/// highest point of each group remain.
fn thinned<'a>(values: impl IntoIterator<Item = &'a f64>, first: usize) -> Vec<(f64, f64)> {
    let points: Vec<(f64, f64)> =
        values.into_iter().enumerate().skip(first).map(|(index, value)| (index as f64, *value)).collect();
    if points.len() <= MAX_POINTS {
        return points;
    }
    let group = points.len().div_ceil(MAX_POINTS / 2);
    points
        .chunks(group)
        .flat_map(|chunk| {
            let real = || chunk.iter().filter(|(_, value)| value.is_finite());
            let least = real().min_by(|a, b| a.1.total_cmp(&b.1));
            let most = real().max_by(|a, b| a.1.total_cmp(&b.1));
            match least.zip(most) {
                Some((least, most)) if least.0 <= most.0 => vec![*least, *most],
                Some((least, most)) => vec![*most, *least],
                None => vec![chunk[0]],
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use forecast::{Options, forecast};

    fn load(days: i32) -> Series {
        let hour = |hour: i32| 100.0 + 40.0 * (f64::from(hour % 24) / 24.0 * std::f64::consts::TAU).sin();
        Series::new((0..24 * days).map(hour).collect::<Vec<_>>())
            .every(std::time::Duration::from_secs(3600))
            .starting_at(1_767_225_600)
    }

    fn chart<'a>(series: &'a Series, forecast: &'a Forecast) -> Chart<'a> {
        static UTC: TimeZone = TimeZone::UTC;
        Chart { title: "cpu", series, forecast, capacity: None, is_bytes: false, zone: &UTC }
    }

    #[test]
    fn a_chart_shows_its_title_and_the_capacity() {
        let series = load(21);
        let answer = forecast(&series, &Options::horizon(48)).unwrap();
        let chart = Chart { title: "checkout <cpu>", capacity: Some(180.0), ..chart(&series, &answer) };
        let svg = chart.svg(Theme::Dark).unwrap();
        for words in ["checkout &lt;cpu&gt; (times in UTC)", "capacity 180", "Jan "] {
            assert!(svg.contains(words), "{words} is not in the picture");
        }
        let png = chart.png(Theme::Light).unwrap();
        assert!(png.starts_with(b"\x89PNG") && png.len() > 5_000);
    }

    #[test]
    fn bytes_have_the_units_of_the_text() {
        let series = Series::new(vec![1.5 * f64::from(1 << 30); 400]);
        let answer = forecast(&series, &Options::horizon(3)).unwrap();
        let chart =
            Chart { capacity: Some(2.0 * f64::from(1 << 30)), is_bytes: true, ..chart(&series, &answer) };
        let svg = chart.svg(Theme::Light).unwrap();
        assert!(svg.contains("capacity 2 GiB") && svg.contains("1.8 GiB"), "{svg}");
    }

    #[test]
    fn dark_mode_replaces_every_colour() {
        let series = load(21);
        let answer = forecast(&series, &Options::horizon(48)).unwrap();
        let chart = Chart { capacity: Some(180.0), ..chart(&series, &answer) };
        let svg = chart.adaptive_svg().unwrap();
        let (style, drawing) = svg.split_once("</style>").unwrap();
        let mut seen = std::collections::BTreeSet::new();
        for attribute in ["fill=\"#", "stroke=\"#"] {
            for (at, _) in drawing.match_indices(attribute) {
                let word = &drawing[at..at + attribute.len() + 7];
                assert!(style.contains(&format!("[{word}]")), "{word} stays as it is");
                seen.insert(&word[attribute.len()..]);
            }
        }
        assert_eq!(seen.len(), 6, "all but the colour of plans: {seen:?}");
        // WCAG 2.1 requires a contrast of 4.5:1 for text and 3:1 for lines.
        for theme in [Theme::Light, Theme::Dark] {
            let colours = theme.colours();
            let contrast = |colour| contrast(colour, colours.background);
            assert!(contrast(colours.text) > 7.0);
            for colour in [colours.capacity, colours.plan] {
                assert!(contrast(colour) > 4.5, "{theme:?} {colour:?}: {}", contrast(colour));
            }
            for colour in [colours.history, colours.ahead] {
                assert!(contrast(colour) > 3.0, "{theme:?} {colour:?}");
            }
        }
    }

    fn contrast(a: RGBColor, b: RGBColor) -> f64 {
        let part = |byte: u8| match f64::from(byte) / 255.0 {
            low @ ..=0.04045 => low / 12.92,
            high => ((high + 0.055) / 1.055).powf(2.4),
        };
        let light = |RGBColor(red, green, blue): RGBColor| {
            0.2126 * part(red) + 0.7152 * part(green) + 0.0722 * part(blue) + 0.05
        };
        light(a).max(light(b)) / light(a).min(light(b))
    }

    #[test]
    fn extreme_values_can_be_drawn() {
        for values in [vec![0.0; 400], vec![1e-12; 400], vec![-3e11; 400]] {
            let series = Series::new(values);
            let answer = forecast(&series, &Options::horizon(3)).unwrap();
            assert!(chart(&series, &answer).svg(Theme::Light).unwrap().contains("<svg"));
        }
    }

    #[test]
    fn thinning_a_long_history_keeps_its_peaks() {
        let mut values = vec![1.0; 100_000];
        values[77_777] = 9.0;
        let drawn = thinned(&values, 0);
        assert!(drawn.len() <= MAX_POINTS && drawn.contains(&(77_777.0, 9.0)));
    }

    #[test]
    fn numbers_have_a_short_form() {
        let said: Vec<String> = [0.0, 0.25, 1500.0, 15_000.0, -2.5e6, 3e9].map(short).into();
        assert_eq!(said, ["0", "0.25", "1500", "15 k", "-2.5 M", "3 G"]);
    }
}
