//! Splits a CSV file into its header and rows, and finds the column with the time.

use super::source::TextSource;
use super::time;
use anyhow::{Result, bail, ensure};
use csv::StringRecord;
use std::borrow::Cow;
use std::io::{BufRead, BufReader, Read, Take};

const DELIMITERS: [u8; 4] = *b",;\t|";
/// Maximum number of rows above the header, such as a title.
const MAX_TITLE_ROWS: usize = 50;
/// A row is in memory as a whole. The header of a wide export can have megabytes.
const MAX_ROW_MIB: u64 = 8;
const MAX_CELL_KIB: usize = 64;
const INDEX: &str = "idx";
/// The names of time columns. The second list applies only if the file has none of the first.
const TIME_NAMES: [&[&str]; 2] =
    [&[INDEX, "ts", "ds"], &["time", "timestamp", "date", "datetime", "date_time", "epoch"]];

pub struct CsvTable<'a> {
    pub header: Vec<String>,
    pub delimiter: u8,
    header_row: CsvRow,
    source: &'a TextSource,
}

#[derive(Clone, Default)]
pub struct CsvRow {
    pub line: u64,
    cells: StringRecord,
}

/// The columns that say where in its series a row belongs.
#[derive(Clone, Copy, PartialEq)]
pub enum TimeColumns {
    Index(usize),
    Time(usize),
    DateAndTime(usize, usize),
}

impl<'a> CsvTable<'a> {
    /// Finds the header. Reads only the beginning of the file.
    pub fn open(source: &'a TextSource) -> Result<(CsvTable<'a>, TimeColumns)> {
        let mut found = Vec::new();
        for delimiter in DELIMITERS {
            let (mut reader, mut row, mut top) = (reader(source, delimiter)?, CsvRow::default(), Vec::new());
            while top.len() <= MAX_TITLE_ROWS && row.read_next(&mut reader)? {
                top.push(row.clone());
            }
            found.extend(
                header_row(&top[..top.len().min(MAX_TITLE_ROWS)]).map(|position| (position, delimiter, top)),
            );
        }
        let Some((position, delimiter, top)) = found.into_iter().min_by_key(|(position, ..)| *position)
        else {
            let mut lines = BufReader::new(source.read()?).lines().map_while(Result::ok);
            match lines.find(|line| !line.trim().is_empty()) {
                Some(first) => bail!(
                    "no header names a column of times and one of values, such as time,value or \
                     series_id,idx,value, and no column has times such as 2026-01-31 12:00; the file begins with {:?}",
                    first.chars().take(80).collect::<String>()
                ),
                None => bail!("the file is empty"),
            }
        };
        let header_row = top[position].clone();
        let (line, header) = (header_row.line, header_row.cells().map(String::from).collect());
        let table = CsvTable { header, delimiter, header_row, source };
        let Some(first) = top.get(position + 1) else { bail!("there are no rows below the header") };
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

    /// Reads the rows below the header, except empty ones.
    pub fn for_each_row(&self, mut visit: impl FnMut(&CsvRow) -> Result<()>) -> Result<()> {
        let (line, width) = (self.header_row.line, self.header_row.used_width());
        let (mut reader, mut row) = (reader(self.source, self.delimiter)?, CsvRow::default());
        while row.read_next(&mut reader)? {
            if row.line <= line {
                continue;
            }
            let is_short = row.cells.iter().all(|cell| cell.len() <= MAX_CELL_KIB << 10);
            ensure!(is_short, "line {} has a cell of more than {MAX_CELL_KIB} KiB", row.line);
            // Some programs end the header or the rows with a delimiter.
            if row.cells.len() < width || row.used_width() > self.header.len() {
                bail!(
                    "line {} has {} fields, but the header in line {line} has {width}; put values that contain {:?} in quotes",
                    row.line,
                    row.cells.len(),
                    char::from(self.delimiter)
                );
            }
            visit(&row)?;
        }
        Ok(())
    }

    /// Returns the columns that have one of these names.
    pub fn columns(&self, names: &[&str]) -> Vec<usize> {
        (0..self.header.len()).filter(|column| names.contains(&key(&self.header[*column]).as_str())).collect()
    }
}

impl CsvRow {
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).unwrap_or_default().trim()
    }

    fn cells(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.cells.iter().map(str::trim)
    }

    /// Returns the number of cells without the empty ones at the end.
    fn used_width(&self) -> usize {
        self.cells.len() - self.cells().rev().take_while(|cell| cell.is_empty()).count()
    }

    /// Replaces this row by the next one that is not empty. Returns false at the end of the file.
    fn read_next(&mut self, reader: &mut csv::Reader<Take<impl Read>>) -> Result<bool> {
        loop {
            let line = reader.position().line();
            reader.get_mut().set_limit(MAX_ROW_MIB << 20);
            if !reader.read_record(&mut self.cells)? {
                return Ok(false);
            }
            ensure!(
                reader.get_ref().limit() > 0,
                "line {line} is longer than {MAX_ROW_MIB} MiB, or has a quote that is not closed"
            );
            if self.used_width() > 0 {
                // The record's own position is in front of the empty lines above it.
                self.line = reader.position().line() - 1;
                return Ok(true);
            }
        }
    }
}

impl TimeColumns {
    /// Returns the time of a row as it is written.
    pub fn of(self, row: &CsvRow) -> Cow<'_, str> {
        match self {
            TimeColumns::Index(column) | TimeColumns::Time(column) => row.cell(column).into(),
            TimeColumns::DateAndTime(date, time) => format!("{} {}", row.cell(date), row.cell(time)).into(),
        }
    }

    pub fn contains(self, column: usize) -> bool {
        match self {
            TimeColumns::Index(only) | TimeColumns::Time(only) => only == column,
            TimeColumns::DateAndTime(date, time) => date == column || time == column,
        }
    }
}

fn reader(source: &TextSource, delimiter: u8) -> Result<csv::Reader<Take<impl Read>>> {
    Ok(csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(source.read()?.take(0)))
}

/// Returns the position of the header: the first row without dates that names a time column, or
/// else the one above the first row with a date.
fn header_row(top: &[CsvRow]) -> Option<usize> {
    let has_date = |row: &CsvRow| date_columns(row).next().is_some();
    let can_be_header = |row: &CsvRow| row.used_width() > 1 && !has_date(row);
    let names_time = |row: &CsvRow| row.cells().any(|cell| TIME_NAMES.concat().contains(&key(cell).as_str()));
    top.iter().position(|row| can_be_header(row) && names_time(row)).or_else(|| {
        top.windows(2).position(|pair| {
            can_be_header(&pair[0]) && has_date(&pair[1]) && pair[0].cells.len() == pair[1].cells.len()
        })
    })
}

fn date_columns(row: &CsvRow) -> impl Iterator<Item = usize> {
    (0..row.cells.len()).filter(move |column| time::is_date(row.cell(*column)))
}

/// Reduces the name of a column for comparisons: `Series ID` is `series_id`, `Time (UTC)` is `time`.
fn key(name: &str) -> String {
    let name = name.split(" (").next().unwrap_or_default().trim_matches(['_', '@', '#', ' ']);
    name.to_lowercase().replace([' ', '-'], "_")
}
