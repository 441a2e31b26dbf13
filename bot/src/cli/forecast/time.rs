//! Reads a column of times as Unix seconds. Times without a zone count as UTC.

use anyhow::{Result, bail};
use chrono::{NaiveDate, NaiveTime};
use jiff::{civil, fmt::temporal::Pieces, tz::Offset};

/// The forms of dates besides ISO 8601 that have only one meaning.
const DATES: [&str; 7] =
    ["%Y/%m/%d", "%Y-%m-%d", "%d.%m.%Y", "%d.%m.%y", "%d %B %Y", "%d-%B-%Y", "%B %d, %Y"];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d/%m/%y", "%d-%m-%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m/%d/%y", "%m-%d-%Y"];
const CLOCKS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// Returns the time of each cell, or `None` if it is no time. Fails if the column is ambiguous.
pub fn column(cells: &[&str]) -> Result<Vec<Option<i64>>> {
    if let Some(all) = cells.iter().map(|cell| digits_as_date(cell).map(Some)).collect() {
        return Ok(all);
    }
    // Spreadsheets count days since 1900. This range covers the years 1982 to 2064.
    let is_serial = |cell: &&str| {
        cell.replace(',', ".").parse().is_ok_and(|days: f64| (30_000.0..60_000.0).contains(&days))
    };
    if cells.iter().all(is_serial) {
        bail!(
            "times such as '{}' look like the serial numbers of a spreadsheet; format them as 2026-01-31 12:00",
            cells[0]
        );
    }
    let read = |order| cells.iter().map(|cell| unix(cell).or_else(|| date(cell, order))).collect::<Vec<_>>();
    let (day_first, month_first) = (read(DAY_FIRST), read(MONTH_FIRST));
    let count = |times: &[Option<i64>]| times.iter().flatten().count();
    if count(&day_first) == count(&month_first)
        && let Some(row) = (0..cells.len()).find(|row| day_first[*row] != month_first[*row])
    {
        bail!("'{}' is ambiguous: the day or the month can be first; write dates as 2026-01-31", cells[row]);
    }
    Ok(if count(&day_first) > count(&month_first) { day_first } else { month_first })
}

/// Whether a text is a date, and not just a number.
pub fn is_date(text: &str) -> bool {
    text.parse::<f64>().is_err() && date(text, DAY_FIRST).or_else(|| date(text, MONTH_FIRST)).is_some()
}

/// Reads Unix seconds, milliseconds, microseconds or nanoseconds. For all times since 1974, the size
/// of the number shows its unit.
fn unix(text: &str) -> Option<i64> {
    let number: f64 = text.parse().ok()?;
    let seconds = [1.0, 1e3, 1e6, 1e9].into_iter().map(|unit| number / unit).find(|s| s.abs() < 1e11)?;
    Some(seconds.round() as i64)
}

/// Reads `202601`, `20260131` and so on up to `20260131120000`.
fn digits_as_date(text: &str) -> Option<i64> {
    let has_century = text.starts_with("19") || text.starts_with("20");
    let rest = "01000000"
        .get(text.len().checked_sub(6)?..)
        .filter(|_| has_century && text.len().is_multiple_of(2))?;
    let time = chrono::NaiveDateTime::parse_from_str(&format!("{text}{rest}"), "%Y%m%d%H%M%S").ok()?;
    Some(time.and_utc().timestamp())
}

fn date(text: &str, order: [&str; 3]) -> Option<i64> {
    let text = text.trim_end_matches(" UTC").trim_end_matches(" GMT");
    iso(text).or_else(|| iso(&text.replace(" +", "+").replace(" -", "-"))).or_else(|| {
        // A month, such as 2026-01, means its first day.
        let text = if text.len() == "2026-01".len() && !text.contains(['/', '.']) {
            &format!("{text}-01")
        } else {
            text
        };
        DATES.iter().chain(&order).find_map(|format| {
            let (day, rest) = NaiveDate::parse_and_remainder(text, format).ok()?;
            let clock = match rest.trim_start_matches([' ', ',', '@', 'T']) {
                "" => NaiveTime::MIN,
                clock if clock.len() == rest.len() => return None,
                clock => CLOCKS.iter().find_map(|format| NaiveTime::parse_from_str(clock, format).ok())?,
            };
            // `%Y` also accepts two digits, which are a day or a short year.
            (1000..=9999)
                .contains(&chrono::Datelike::year(&day))
                .then(|| day.and_time(clock).and_utc().timestamp())
        })
    })
}

fn iso(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(civil::Time::midnight()));
    Some(pieces.to_numeric_offset().unwrap_or(Offset::UTC).to_timestamp(local).ok()?.as_second())
}
