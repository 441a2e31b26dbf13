//! Reads the values of one series, which can have a unit, a decimal comma or grouped digits.

use anyhow::{Result, bail};

/// The texts that programs write for a missing value, in lower case.
const GAPS: [&str; 9] = ["", "null", "nan", "na", "n/a", "#n/a", "none", "undefined", "-"];
const SPACES: [char; 3] = [' ', '\u{a0}', '\u{202f}'];

pub fn is_gap(text: &str) -> bool {
    GAPS.iter().any(|gap| gap.eq_ignore_ascii_case(text))
}

/// Whether a text begins with a number.
pub fn is_number(text: &str) -> bool {
    let (digits, _) = split_unit(text);
    parse(digits, '.', ',').or_else(|| parse(digits, ',', '.')).is_some()
}

/// Reads cells with their line numbers. Gaps become NaN. Adds to `notes` what the reader of the
/// forecast must know. `delimiter` is that of the file.
pub fn column(cells: &[(u64, &str)], delimiter: u8, notes: &mut Vec<String>) -> Result<Vec<f64>> {
    let mut present = cells.iter().filter(|(_, text)| !is_gap(text));
    let Some(&(first_line, first)) = present.clone().next() else { bail!("it has no values") };
    if let Some((line, text)) = present.clone().find(|(_, text)| !is_number(text)) {
        bail!("line {line}: '{text}' is not a number");
    }
    let unit = split_unit(first).1;
    let is_finite = |text: &str| text.parse().map_or(true, f64::is_finite);
    if let Some((line, text)) = present.find(|(_, text)| split_unit(text).1 != unit && is_finite(text)) {
        bail!(
            "'{first}' in line {first_line} and '{text}' in line {line} have different units; write plain \
             numbers, for example by turning off \"Formatted data\" in Grafana's export"
        );
    }
    notes.extend((!unit.is_empty()).then(|| format!("the values are in {unit}")));
    let read = |point, group| -> Result<Vec<f64>, usize> {
        let one = |text| if is_gap(text) { Some(f64::NAN) } else { parse(split_unit(text).0, point, group) };
        cells.iter().enumerate().map(|(index, (_, text))| one(text).ok_or(index)).collect()
    };
    let containing = |sign| cells.iter().find(|(_, text)| split_unit(text).0.contains(sign));
    match (read('.', ','), read(',', '.')) {
        (Ok(values), Err(_)) | (Err(_), Ok(values)) => Ok(values),
        (Ok(values), Ok(_)) => {
            if let Some((line, text)) = containing(',') {
                bail!(
                    "line {line}: '{text}' is ambiguous: the comma can separate decimals or thousands; write 1234.5"
                );
            }
            // Spreadsheets that write semicolons often separate thousands with a point.
            if let Some((line, text)) = containing('.').filter(|_| delimiter == b';') {
                bail!(
                    "line {line}: '{text}' is ambiguous: the point can separate decimals or thousands; write 1234.5"
                );
            }
            Ok(values)
        }
        (Err(comma), Err(point)) => {
            let ((line, text), (other_line, other)) = (cells[comma], cells[point]);
            bail!(
                "'{text}' in line {line} has a decimal comma, but '{other}' in line {other_line} has a decimal point"
            )
        }
    }
}

/// Splits `12.5 MiB` into the number and the unit. A unit has no digits.
fn split_unit(text: &str) -> (&str, &str) {
    let end = text.rfind(|c: char| c.is_ascii_digit()).map_or(text.len(), |last| last + 1);
    (&text[..end], text[end..].trim_start_matches('.').trim())
}

/// Parses a number whose thousands can be separated by `group` or by spaces.
fn parse(text: &str, point: char, group: char) -> Option<f64> {
    let is_group = |c: char| c == group || SPACES.contains(&c);
    let (whole, fraction) = text.split_once(point).unwrap_or((text, ""));
    let mut groups = whole.trim_start_matches(['-', '+']).split(is_group);
    let first = groups.next()?;
    let can_be_grouped = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let is_grouped_well = groups.all(|digits| can_be_grouped && digits.len() == 3);
    let plain = text.replace(is_group, "").replace(point, ".");
    plain.parse().ok().filter(|_| is_grouped_well && !fraction.contains(is_group))
}
