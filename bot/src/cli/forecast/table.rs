//! Splits a CSV file into its header and rows, and finds the column with the time.

use super::time;
use anyhow::{Result, bail};
use csv::StringRecord;

const DELIMITERS: [u8; 4] = *b",;\t|";
/// Maximum number of rows above the header, such as a title.
const MAX_TITLE_ROWS: usize = 50;
const INDEX: &str = "idx";
/// The names of time columns. The second list applies only if the file has none of the first.
const TIME_NAMES: [&[&str]; 2] =
    [&[INDEX, "ts", "ds"], &["time", "timestamp", "date", "datetime", "date_time", "epoch"]];

pub struct CsvTable {
    pub header: Vec<String>,
    pub rows: Vec<CsvRow>,
    pub delimiter: u8,
}

pub struct CsvRow {
    pub line: u64,
    pub cells: StringRecord,
}

/// The columns that say where in its series a row belongs.
#[derive(Clone, Copy, PartialEq)]
pub enum TimeColumns {
    Index(usize),
    Time(usize),
    DateAndTime(usize, usize),
}

impl CsvTable {
    /// Skips the rows above the header, and empty rows.
    pub fn read(text: &str) -> Result<(CsvTable, TimeColumns)> {
        let found = DELIMITERS.into_iter().filter_map(|delimiter| {
            let top: Vec<CsvRow> = rows(text, delimiter).take(MAX_TITLE_ROWS).collect();
            Some((header_row(&top)?, delimiter))
        });
        let Some((position, delimiter)) = found.min_by_key(|(position, _)| *position) else {
            match text.lines().find(|line| !line.trim().is_empty()) {
                Some(first) => bail!(
                    "no header names a column of times and one of values, such as time,value or \
                     series_id,idx,value; the file begins with {:?}",
                    first.chars().take(80).collect::<String>()
                ),
                None => bail!("the file is empty"),
            }
        };
        let mut rows: Vec<CsvRow> = rows(text, delimiter).skip(position).collect();
        let CsvRow { line, cells } = rows.remove(0);
        let table = CsvTable { header: cells.iter().map(String::from).collect(), rows, delimiter };
        // Some programs end the header or the rows with a delimiter.
        let width = used_width(&cells);
        if let Some(row) =
            table.rows.iter().find(|row| row.cells.len() < width || used_width(&row.cells) > cells.len())
        {
            bail!(
                "line {} has {} fields, but the header in line {line} has {width}; put values that contain {:?} in quotes",
                row.line,
                row.cells.len(),
                char::from(delimiter)
            );
        }
        let Some(first) = table.rows.first() else { bail!("there are no rows below the header") };
        let named = TIME_NAMES.map(|names| table.columns(names)).into_iter().find(|found| !found.is_empty());
        let is_named = |column: usize, name: &str| key(&table.header[column]) == name;
        let columns = match named.unwrap_or_else(|| date_columns(first).collect())[..] {
            [column] if is_named(column, INDEX) => TimeColumns::Index(column),
            [column] => TimeColumns::Time(column),
            [date, time] | [time, date] if is_named(date, "date") && is_named(time, "time") => {
                TimeColumns::DateAndTime(date, time)
            }
            _ => bail!("line {line}: several columns have times or indices; keep one, or name it ts"),
        };
        Ok((table, columns))
    }

    /// Returns the columns that have one of these names.
    pub fn columns(&self, names: &[&str]) -> Vec<usize> {
        (0..self.header.len()).filter(|column| names.contains(&key(&self.header[*column]).as_str())).collect()
    }
}

impl CsvRow {
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).unwrap_or_default()
    }
}

impl TimeColumns {
    pub fn contains(self, column: usize) -> bool {
        match self {
            TimeColumns::Index(only) | TimeColumns::Time(only) => only == column,
            TimeColumns::DateAndTime(date, time) => date == column || time == column,
        }
    }
}

fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = CsvRow> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true).trim(csv::Trim::All);
    // Rows of any length from a string cannot fail.
    let records = builder.from_reader(text.as_bytes()).into_records().flatten();
    records.filter(|cells| used_width(cells) > 0).filter_map(move |cells| {
        // The position of a record is in front of the empty lines above it.
        let at = cells.position()?;
        let skipped = text.as_bytes()[at.byte() as usize..].iter().take_while(|byte| **byte == b'\n').count();
        Some(CsvRow { line: at.line() + skipped as u64, cells })
    })
}

/// Returns the position of the header: the first row without dates that names a time column, or
/// else the one above the first row with a date.
fn header_row(top: &[CsvRow]) -> Option<usize> {
    let has_date = |row: &CsvRow| date_columns(row).next().is_some();
    let can_be_header = |row: &CsvRow| used_width(&row.cells) > 1 && !has_date(row);
    let names_time =
        |row: &CsvRow| row.cells.iter().any(|cell| TIME_NAMES.concat().contains(&key(cell).as_str()));
    top.iter().position(|row| can_be_header(row) && names_time(row)).or_else(|| {
        top.windows(2).position(|pair| {
            can_be_header(&pair[0]) && has_date(&pair[1]) && pair[0].cells.len() == pair[1].cells.len()
        })
    })
}

fn date_columns(row: &CsvRow) -> impl Iterator<Item = usize> {
    (0..row.cells.len()).filter(move |column| time::is_date(row.cell(*column)))
}

/// Returns the number of cells without the empty ones at the end.
fn used_width(cells: &StringRecord) -> usize {
    cells.len() - cells.iter().rev().take_while(|cell| cell.is_empty()).count()
}

/// Reduces the name of a column for comparisons: `Series ID` is `series_id`, `Time (UTC)` is `time`.
fn key(name: &str) -> String {
    let name = name.split(" (").next().unwrap_or_default().trim_matches(['_', '@', '#', ' ']);
    name.to_lowercase().replace([' ', '-'], "_")
}
