//! Reads the values of one series, which can have a unit, a decimal comma or grouped digits.

use anyhow::{Result, bail, ensure};

/// The texts that programs write for a missing value, in lower case.
const GAPS: [&str; 9] = ["", "null", "nan", "na", "n/a", "#n/a", "none", "undefined", "-"];
/// More different units in one series add nothing to the error.
const MAX_UNITS: usize = 32;
const SPACES: [char; 3] = [' ', '\u{a0}', '\u{202f}'];

pub fn is_gap(text: &str) -> bool {
    GAPS.iter().any(|gap| gap.eq_ignore_ascii_case(text))
}

/// Whether a text begins with a number.
pub fn is_number(text: &str) -> bool {
    let (digits, _) = split_unit(text);
    DECIMAL_POINT.parse(digits).or_else(|| DECIMAL_COMMA.parse(digits)).is_some()
}

/// A cell with its line number.
type Example = Option<(u64, Box<str>)>;

/// What the cells of a series show about their notation. Each field has the first such cell.
#[derive(Default)]
pub struct NumberSurvey {
    /// The first cell with each unit. A plain number has the empty unit.
    units: Vec<(u64, Box<str>)>,
    no_number: Example,
    no_decimal_point: Example,
    no_decimal_comma: Example,
    with_comma: Example,
    with_point: Example,
}

/// The signs that separate the decimals and the thousands.
#[derive(Clone, Copy)]
pub struct Notation(char, char);

const DECIMAL_POINT: Notation = Notation('.', ',');
const DECIMAL_COMMA: Notation = Notation(',', '.');

impl NumberSurvey {
    pub fn add(&mut self, line: u64, text: &str) {
        if is_gap(text) {
            return;
        }
        let note = |example: &mut Example, applies: &dyn Fn() -> bool| {
            if example.is_none() && applies() {
                *example = Some((line, text.into()));
            }
        };
        let (digits, unit) = split_unit(text);
        let is_new =
            self.units.len() < MAX_UNITS && self.units.iter().all(|(_, seen)| split_unit(seen).1 != unit);
        if is_new && text.parse().map_or(true, f64::is_finite) {
            self.units.push((line, text.into()));
        }
        note(&mut self.no_number, &|| !is_number(text));
        note(&mut self.no_decimal_point, &|| DECIMAL_POINT.parse(digits).is_none());
        note(&mut self.no_decimal_comma, &|| DECIMAL_COMMA.parse(digits).is_none());
        note(&mut self.with_comma, &|| digits.contains(','));
        note(&mut self.with_point, &|| digits.contains('.'));
    }

    /// Returns the first cell with each unit, and its line. Fails unless the cells are numbers.
    pub fn units(&self) -> Result<&[(u64, Box<str>)]> {
        if let Some((line, text)) = &self.no_number {
            bail!("line {line}: '{text}' is not a number");
        }
        ensure!(!self.units.is_empty(), "it has no values");
        Ok(&self.units)
    }

    /// Returns the notation of all cells. `delimiter` is that of the file.
    pub fn notation(self, delimiter: u8) -> Result<Notation> {
        match (self.no_decimal_point, self.no_decimal_comma) {
            (None, Some(_)) => Ok(DECIMAL_POINT),
            (Some(_), None) => Ok(DECIMAL_COMMA),
            (None, None) => {
                if let Some((line, text)) = self.with_comma {
                    bail!(
                        "line {line}: '{text}' is ambiguous: the comma can separate decimals or thousands; write 1234.5"
                    );
                }
                // Spreadsheets that write semicolons often separate thousands with a point.
                if let Some((line, text)) = self.with_point.filter(|_| delimiter == b';') {
                    bail!(
                        "line {line}: '{text}' is ambiguous: the point can separate decimals or thousands; write 1234.5"
                    );
                }
                Ok(DECIMAL_POINT)
            }
            (Some((line, text)), Some((other_line, other))) => bail!(
                "'{text}' in line {line} has a decimal comma, but '{other}' in line {other_line} has a decimal point"
            ),
        }
    }
}

/// Splits `12.5 MiB` into the number and the unit. A unit has no digits.
pub fn split_unit(text: &str) -> (&str, &str) {
    let end = text.rfind(|c: char| c.is_ascii_digit()).map_or(text.len(), |last| last + 1);
    (&text[..end], text[end..].trim_start_matches('.').trim())
}

impl Notation {
    /// Returns the value of a cell. A gap is NaN.
    pub fn value(self, text: &str) -> f64 {
        self.parse(split_unit(text).0).unwrap_or(f64::NAN)
    }

    /// Parses a number. Its thousands can also be separated by spaces.
    fn parse(self, text: &str) -> Option<f64> {
        let Notation(point, group) = self;
        let is_group = |c: char| c == group || SPACES.contains(&c);
        if point == '.' && !text.contains(is_group) {
            return text.parse().ok();
        }
        let (whole, fraction) = text.split_once(point).unwrap_or((text, ""));
        let mut groups = whole.trim_start_matches(['-', '+']).split(is_group);
        let first = groups.next()?;
        let can_be_grouped = (1..=3).contains(&first.len()) && !first.starts_with('0');
        let is_grouped_well = groups.all(|digits| can_be_grouped && digits.len() == 3);
        let plain = text.replace(is_group, "").replace(point, ".");
        plain.parse().ok().filter(|_| is_grouped_well && !fraction.contains(is_group))
    }
}
