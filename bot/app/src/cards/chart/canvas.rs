//! What all pictures share: colours, axes, labels, and the formats SVG and PNG.

use jiff::{Timestamp, tz::TimeZone};
use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use plotters::style::{FontStyle, register_font};
use std::sync::OnceLock;

/// The height of a line of text in a small picture. It leaves room for the larger labels on phones.
pub(crate) const LINE: i32 = 28;

pub(crate) type Drawn<B, T = ()> = Result<T, DrawingAreaErrorKind<<B as DrawingBackend>::ErrorType>>;
type PlotArea<'a, B, X> = ChartContext<'a, B, Cartesian2d<X, RangedCoordf64>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    Light,
    Dark,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot draw a chart: {0}")]
pub struct ChartError(pub String);

pub(crate) struct Colours {
    pub background: RGBColor,
    pub text: RGBColor,
    pub grid: RGBColor,
    pub history: RGBColor,
    pub ahead: RGBColor,
    pub capacity: RGBColor,
    pub plan: RGBColor,
}

impl Theme {
    pub(crate) fn colours(self) -> Colours {
        match self {
            Theme::Light => Colours {
                background: RGBColor(255, 255, 255),
                text: RGBColor(38, 44, 52),
                grid: RGBColor(226, 230, 236),
                history: RGBColor(71, 85, 105),
                ahead: RGBColor(29, 99, 191),
                capacity: RGBColor(190, 37, 40),
                plan: RGBColor(20, 122, 72),
            },
            Theme::Dark => Colours {
                background: RGBColor(22, 26, 32),
                text: RGBColor(224, 229, 236),
                grid: RGBColor(52, 59, 69),
                history: RGBColor(160, 172, 188),
                ahead: RGBColor(106, 169, 255),
                capacity: RGBColor(255, 118, 117),
                plan: RGBColor(94, 205, 143),
            },
        }
    }
}

impl Colours {
    pub fn words(&self, size: u32) -> TextStyle<'static> {
        ("sans-serif", size).into_font().color(&self.text)
    }
}

pub(crate) trait Drawing {
    /// Width and height in pixels.
    const SIZE: (u32, u32);
    /// A small picture has fewer labels, and a free line between its title and its axes.
    const IS_SMALL: bool = false;

    fn draw<B: DrawingBackend>(&self, area: &DrawingArea<B, Shift>, colours: &Colours) -> Drawn<B>;

    /// Returns the label of a value on the vertical axis.
    fn value_label(&self, value: f64) -> String {
        short(value)
    }

    /// Draws the title and the axes. `x_label` names a place on the horizontal axis.
    fn axes<'a, B: DrawingBackend, X: AsRangedCoord<CoordDescType: ValueFormatter<X::Value>>>(
        &self,
        area: &'a DrawingArea<B, Shift>,
        colours: &Colours,
        title: &str,
        (x, (low, high)): (X, (f64, f64)),
        x_label: &dyn Fn(&X::Value) -> String,
    ) -> Drawn<B, PlotArea<'a, B, X::CoordDescType>> {
        // plotters would search for the labels of a longer axis for ever.
        if (high - low).is_nan() || high - low >= 1e300 {
            return Err(DrawingAreaErrorKind::LayoutError);
        }
        let mut layout = ChartBuilder::on(area);
        if Self::IS_SMALL {
            area.draw_text(title, &colours.words(15).pos(Pos::new(HPos::Left, VPos::Top)), (8, 6))?;
            layout
                .margin_top(2 * LINE + 16)
                .margin_right(48)
                .x_label_area_size(LINE + 14)
                .y_label_area_size(96);
        } else {
            layout
                .caption(title, colours.words(17))
                .margin(10)
                .margin_right(44)
                .x_label_area_size(30)
                .y_label_area_size(64);
        }
        let (font, labels, tick) = if Self::IS_SMALL { (12, 4, 7) } else { (13, 6, 5) };
        let mut chart = layout.build_cartesian_2d(x, low..high)?;
        chart
            .configure_mesh()
            .disable_x_mesh()
            .light_line_style(TRANSPARENT)
            .bold_line_style(colours.grid)
            .axis_style(colours.grid)
            .label_style(colours.words(font))
            .set_tick_mark_size(LabelAreaPosition::Bottom, tick)
            .x_labels(labels)
            .y_labels(labels)
            .x_label_formatter(x_label)
            .y_label_formatter(&|value| self.value_label(*value))
            .draw()?;
        Ok(chart)
    }

    /// Returns the label of a Unix time on an axis of `span_s` seconds.
    fn time_label(second: i64, span_s: i64, zone: &TimeZone) -> String {
        let format = match span_s {
            ..300 => "%H:%M:%S",
            300..172_800 => "%H:%M",
            _ if Self::IS_SMALL => "%-d %b",
            _ => "%b %d %H:%M",
        };
        let at = Timestamp::from_second(second).map(|at| at.to_zoned(zone.clone()));
        at.map(|at| at.strftime(format).to_string()).unwrap_or_default()
    }
}

fn render(drawing: &impl Drawing, backend: impl DrawingBackend, theme: Theme) -> Result<(), ChartError> {
    ensure_font_registered()?;
    let (area, colours) = (backend.into_drawing_area(), theme.colours());
    let drawn = area.fill(&colours.background).and_then(|()| drawing.draw(&area, &colours));
    drawn.and_then(|()| area.present()).map_err(|error| ChartError(error.to_string()))
}

pub(crate) fn svg<D: Drawing>(drawing: &D, theme: Theme) -> Result<String, ChartError> {
    let mut text = String::new();
    render(drawing, SVGBackend::with_string(&mut text, D::SIZE), theme)?;
    Ok(text)
}

pub(crate) fn png<D: Drawing>(drawing: &D, theme: Theme) -> Result<Vec<u8>, ChartError> {
    let mut pixels = vec![0; (D::SIZE.0 * D::SIZE.1 * 3) as usize];
    render(drawing, BitMapBackend::with_buffer(&mut pixels, D::SIZE), theme)?;
    encode(&pixels, D::SIZE)
}

/// Adds the time zone to the title of a chart if it is UTC. Any other zone is the reader's own.
pub(crate) fn caption(title: &str, zone: &TimeZone) -> String {
    if *zone == TimeZone::UTC { format!("{title} (times in UTC)") } else { title.to_string() }
}

/// Returns CSS rules that replace each colour of the light theme with its dark counterpart.
fn dark_rules() -> String {
    let of = |colours: Colours| {
        let Colours { background, text, grid, history, ahead, capacity, plan } = colours;
        [background, text, grid, history, ahead, capacity, plan]
    };
    let hex = |RGBColor(red, green, blue): RGBColor| format!("#{red:02X}{green:02X}{blue:02X}");
    let pairs = of(Theme::Light.colours()).into_iter().zip(of(Theme::Dark.colours()));
    pairs
        .map(|(light, dark)| {
            let (light, dark) = (hex(light), hex(dark));
            format!("[fill=\"{light}\"]{{fill:{dark}}}[stroke=\"{light}\"]{{stroke:{dark}}}")
        })
        .collect()
}

/// Formats a number in a short form, such as `1.5 k`, `20 M` or `0.25`.
pub fn short(value: f64) -> String {
    let (scaled, unit) = match value.abs() {
        size if size >= 1e12 => return format!("{value:.1e}"),
        size if size >= 1e9 => (value / 1e9, " G"),
        size if size >= 1e6 => (value / 1e6, " M"),
        size if size >= 1e4 => (value / 1e3, " k"),
        size if size > 0.0 && size < 1e-3 => return format!("{value:.1e}"),
        _ => (value, ""),
    };
    let text = format!("{scaled:.3}");
    format!("{}{unit}", text.trim_end_matches('0').trim_end_matches('.'))
}

/// Returns an SVG that also has the colours of the dark theme, and larger labels for phones.
/// The browser chooses between them.
pub(crate) fn adaptive_svg(drawing: &impl Drawing) -> Result<String, ChartError> {
    let svg = svg(drawing, Theme::Light)?;
    let (head, drawing) =
        svg.split_once('>').ok_or_else(|| ChartError("the SVG has no opening tag".into()))?;
    let dark = format!("@media (prefers-color-scheme: dark) {{{}}}", dark_rules());
    Ok(format!("{head}><style>@media (max-width: 480px) {{text{{font-size:22px}}}}{dark}</style>{drawing}"))
}

/// Encodes RGB pixels as PNG.
fn encode(pixels: &[u8], (width, height): (u32, u32)) -> Result<Vec<u8>, ChartError> {
    let mut file = Vec::new();
    let mut encoder = png::Encoder::new(&mut file, width, height);
    encoder.set_color(png::ColorType::Rgb);
    encoder.set_depth(png::BitDepth::Eight);
    let written = encoder.write_header().and_then(|mut writer| writer.write_image_data(pixels));
    written.map_err(|error| ChartError(error.to_string()))?;
    Ok(file)
}

/// Registers the embedded font, so that charts look the same on every system.
fn ensure_font_registered() -> Result<(), ChartError> {
    static FONT: OnceLock<bool> = OnceLock::new();
    let there =
        FONT.get_or_init(|| register_font("sans-serif", FontStyle::Normal, dejavu::sans::regular()).is_ok());
    if *there { Ok(()) } else { Err(ChartError("cannot read the built-in font".into())) }
}
