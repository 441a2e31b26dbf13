//! Reads a column of times as Unix seconds. Times without a zone count as UTC.

use anyhow::{Result, bail};
use chrono::{Datelike, NaiveDate};
use jiff::tz::{Offset, TimeZone};
use jiff::{civil, fmt::temporal::Pieces};
use regex::Regex;
use std::sync::LazyLock;

const DAY: i64 = 86_400;
const MAX_TIME_BYTES: usize = 200;
/// The forms of dates besides ISO 8601 that have only one meaning.
const DATES: [&str; 8] =
    ["%Y/%m/%d", "%Y-%m-%d", "%d.%m.%Y", "%d.%m.%y", "%d %B %Y", "%d-%B-%Y", "%d-%B-%y", "%B %d %Y"];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d/%m/%y", "%d-%m-%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m/%d/%y", "%m-%d-%Y"];
/// The abbreviations that browsers write for zones, by their hours east of UTC. `IST` has several meanings.
#[rustfmt::skip]
const ZONES: [(i8, &[&str]); 16] = [
    (-10, &["HST"]), (-9, &["AKST"]), (-8, &["PST", "AKDT"]), (-7, &["MST", "PDT"]), (-6, &["CST", "MDT"]),
    (-5, &["EST", "CDT"]), (-4, &["EDT"]), (0, &["", "Z", "UTC", "GMT", "WET"]), (1, &["CET", "MEZ", "BST", "WEST"]),
    (2, &["CEST", "MESZ", "EET"]), (3, &["EEST"]), (9, &["JST", "KST"]), (10, &["AEST"]), (11, &["AEDT"]),
    (12, &["NZST"]), (13, &["NZDT"]),
];

/// The parts of a time as people and browsers write it. The program `date` puts the year last.
static WRITTEN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?xi) ^
        (?: (?:mon|tue|wed|thu|fri|sat|sun) [a-z]* \.? ,? \s+ )?
        (?<day> .+? )
        (?: (?: [\s,@]+ (?:at\s|-\s)? | T )
            (?<hour> [0-9]{1,2} ) : (?<minute> [0-9]{2} ) (?: : (?<second> [0-9]{2} ) (?:[.,][0-9]+)? )?
            (?: \s* (?<half> [ap] ) \.? m \b \.? )?
            (?<zone> .*? ) (?<year> \s[0-9]{4} )?
        )? $";
    Regex::new(pattern).expect("a valid pattern")
});
/// `+01:00`, `GMT-5` or `(UTC+02:00)`. The name of the zone can follow.
static OFFSET: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^\(?(?:UTC|GMT)? ?([-+−])([0-9]{1,2}):?([0-5][0-9])?(?:[ )]|$)").expect("a valid pattern")
});
/// What chrono does not read in a day: `13th`, `Sept` and commas.
static ORNAMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"([0-9])(?:st|nd|rd|th)\b|(Sep)t\b|,").expect("a valid pattern"));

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
    // In the wrong order, each midnight skips a month.
    let [day, month] = [&day_first, &month_first].map(|times| (count(times), is_continuous(times)));
    if day == month
        && let Some(row) = (0..cells.len()).find(|row| day_first[*row] != month_first[*row])
    {
        bail!("'{}' is ambiguous: the day or the month can be first; write dates as 2026-01-31", cells[row]);
    }
    Ok(if day > month { day_first } else { month_first })
}

/// Whether each time is less than a day away from the next.
fn is_continuous(times: &[Option<i64>]) -> bool {
    let mut sorted: Vec<i64> = times.iter().flatten().copied().collect();
    sorted.sort_unstable();
    sorted.windows(2).all(|pair| pair[1] - pair[0] < DAY)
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
    iso(text).or_else(|| written(text, order))
}

fn written(text: &str, order: [&str; 3]) -> Option<i64> {
    let parts = WRITTEN.captures(Some(text).filter(|text| text.len() <= MAX_TIME_BYTES)?)?;
    let part = |name: &str| parts.name(name).map_or("", |found| found.as_str());
    let mut day = format!("{}{}", ORNAMENT.replace_all(part("day"), "$1$2"), part("year"));
    // A month, such as 2026-01, means its first day.
    if day.len() == "2026-01".len() && !day.contains(['/', '.']) {
        day += "-01";
    }
    let mut days =
        DATES.iter().chain(&order).filter_map(|format| NaiveDate::parse_from_str(&day, format).ok());
    // `%Y` also accepts two digits, which are a day or a short year.
    let day = days.find(|day| (1000..=9999).contains(&day.year()))?;
    let [hour, minute, second] =
        ["hour", "minute", "second"].map(|name| part(name).parse::<i8>().unwrap_or(0));
    let hour = match part("half") {
        "" => hour,
        _ if !(1..=12).contains(&hour) => return None,
        "a" | "A" => hour % 12,
        _ => hour % 12 + 12,
    };
    let local =
        civil::DateTime::new(day.year() as i16, day.month() as i8, day.day() as i8, hour, minute, second, 0);
    Some(zone(part("zone").trim())?.to_timestamp(local.ok()?).ok()?.as_second())
}

fn zone(text: &str) -> Option<TimeZone> {
    if let Some(parts) = OFFSET.captures(text) {
        let number = |group: usize| parts.get(group).and_then(|digits| digits.as_str().parse::<i32>().ok());
        let sign = if &parts[1] == "+" { 1 } else { -1 };
        let minutes = sign * (60 * number(2)? + number(3).unwrap_or(0));
        return Offset::from_seconds(60 * minutes).ok().map(TimeZone::fixed);
    }
    let name = text.trim_matches(['(', ')', '[', ']']);
    match ZONES.iter().find(|(_, names)| names.contains(&name)) {
        Some((hours, _)) => Some(TimeZone::fixed(Offset::constant(*hours))),
        None => TimeZone::get(name).ok(),
    }
}

fn iso(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(civil::Time::midnight()));
    Some(pieces.to_numeric_offset().unwrap_or(Offset::UTC).to_timestamp(local).ok()?.as_second())
}
