//! Reads time series from a CSV file: either one column for each series, or one column of values
//! and one that names the series of each row. The rows can have any order.
//!
//! Only whole columns show how a file is meant, and its text can be larger than the memory. So
//! Petrel reads it three times: for its layout, for the notation of each series, and for the values.

use super::grid::{self, CsvSample};
use super::note::{FileNote, SeriesNote};
use super::number::{self, Notation, NumberSurvey};
use super::source::TextSource;
use super::table::{CsvRow, CsvTable, TimeColumns};
use super::time;
use super::unit::{Conversion, Measure};
use anyhow::{Context, Result, anyhow, bail, ensure};
use forecast::Series;
use std::collections::HashMap;
use std::path::Path;

const PASSES: u64 = 3;
/// Maximum number of different times in a file. This also limits the memory for fitting one series.
const MAX_TIMES: usize = 1_000_000;
const CHANGED: &str = "the file has changed while it was read";
/// The names of a column that names the series, the most certain first.
const ID_NAMES: [&str; 3] = ["series_id", "unique_id", "series"];
const VALUE_NAMES: [&str; 2] = ["value", "y"];

pub struct SeriesFile {
    /// The readable series, in the order in which they first appear.
    pub all: Vec<(String, Series)>,
    /// Messages about how the file was read, and about each unreadable series.
    pub notes: Vec<FileNote>,
    pub unreadable: usize,
}

/// Which cells of a table belong to which series.
struct Layout {
    time: TimeColumns,
    /// Numbers the different times, as they are written.
    times: HashMap<Box<str>, u32>,
    /// The index or the Unix time of each of the `times`, if it is readable.
    places: Vec<Option<i64>>,
    /// The columns that tell groups of rows apart. Each group has one series for each of `values`.
    labels: Vec<usize>,
    values: Vec<usize>,
}

#[derive(Default)]
struct SeriesSurvey {
    name: String,
    column: usize,
    rows: usize,
    wrong_time: Option<anyhow::Error>,
    numbers: NumberSurvey,
}

struct SeriesCells {
    name: String,
    notes: Vec<SeriesNote>,
    reading: Result<(Notation, Conversion)>,
    cells: Vec<Cell>,
}

/// A small form of [`CsvSample`], because all cells of a file are in memory at once.
struct Cell {
    line: u32,
    time: u32,
    value: f64,
}

/// Reads a file. A mistake in one series does not affect the others.
pub fn file(path: &Path, measure: Measure) -> Result<SeriesFile> {
    read(&TextSource::open(path, PASSES)?, measure)
}

fn read(source: &TextSource, measure: Measure) -> Result<SeriesFile> {
    let (table, time) = CsvTable::open(source)?;
    let mut file = SeriesFile { all: Vec::new(), notes: Vec::new(), unreadable: 0 };
    let layout = Layout::of(&table, time, &mut file.notes)?;
    for SeriesCells { name, mut notes, reading, cells } in layout.cells(&table, measure)? {
        let series = reading.and_then(|(_, conversion)| layout.series(cells, conversion, &mut notes));
        match series {
            Ok(series) => file.all.push((name.clone(), series)),
            Err(why) => {
                notes = vec![SeriesNote::Unreadable(why)];
                file.unreadable += 1;
            }
        }
        file.notes.extend(notes.into_iter().map(|note| FileNote::Series { name: name.clone(), note }));
    }
    ensure!(
        !file.all.is_empty(),
        "{}",
        Vec::from_iter(file.notes.iter().map(FileNote::to_string)).join("\n")
    );
    Ok(file)
}

impl Layout {
    fn of(table: &CsvTable<'_>, time: TimeColumns, notes: &mut Vec<FileNote>) -> Result<Layout> {
        let header = &table.header;
        let id = ID_NAMES.iter().find_map(|name| table.columns(&[name]).first().copied());
        let others =
            (0..header.len()).filter(|at| !time.contains(*at) && Some(*at) != id && !header[*at].is_empty());
        let others: Vec<usize> = others.collect();
        // For each column, how many more numbers than texts it has.
        let (mut surplus, mut rows, mut times) = (vec![0_i64; header.len()], 0, HashMap::new());
        table.for_each_row(|row| {
            rows += 1;
            let written = time.of(row);
            if !times.contains_key(&*written) {
                ensure!(
                    times.len() < MAX_TIMES,
                    "the file has more than 1,000,000 different times; use longer steps or a shorter history"
                );
                times.insert(Box::<str>::from(written), times.len() as u32);
            }
            for column in others.iter().filter(|column| !number::is_gap(row.cell(**column))) {
                surplus[*column] += if number::is_number(row.cell(*column)) { 1 } else { -1 };
            }
            Ok(())
        })?;
        let places = places(time, &times)?;
        let (numeric, textual): (Vec<usize>, Vec<usize>) =
            others.iter().partition(|column| surplus[**column] >= 0);
        let values = match (table.columns(&VALUE_NAMES), &others[..]) {
            (named, _) if !named.is_empty() => named,
            (_, [only]) => vec![*only],
            _ => numeric,
        };
        if values.is_empty() {
            bail!("no column has numbers; the columns are {}", header.join(", "));
        }
        // Columns of text, such as `pod`, tell the series apart if most times occur in several rows.
        let is_long = times.len() * 4 <= rows * 3;
        let labels: Vec<usize> = match id {
            Some(id) => vec![id],
            None => textual.into_iter().filter(|column| is_long && !values.contains(column)).collect(),
        };
        let ignored = others.iter().filter(|column| !values.contains(column) && !labels.contains(column));
        notes.extend(ignored.map(|column| FileNote::UnusedColumn(header[*column].to_string())));
        Ok(Layout { time, times, places, labels, values })
    }

    /// Reads the cells of each series, in the order in which the series first appear.
    fn cells(&self, table: &CsvTable<'_>, measure: Measure) -> Result<Vec<SeriesCells>> {
        // The position of each group's first series.
        let (mut groups, mut surveys) = (HashMap::<String, usize>::new(), Vec::<SeriesSurvey>::new());
        table.for_each_row(|row| {
            let first = *groups.entry(self.group(row)).or_insert_with_key(|group| {
                let named = |column: &usize| SeriesSurvey {
                    name: self.name(table, group, *column),
                    column: *column,
                    ..SeriesSurvey::default()
                };
                surveys.extend(self.values.iter().map(named));
                surveys.len() - self.values.len()
            });
            let is_time = self.places[self.time_number(row)? as usize].is_some();
            for (survey, column) in surveys[first..].iter_mut().zip(&self.values) {
                survey.rows += 1;
                survey.numbers.add(row.line, row.cell(*column));
                if !is_time {
                    survey.wrong_time.get_or_insert_with(|| self.wrong_time(row));
                }
            }
            Ok(())
        })?;
        let conclude = |SeriesSurvey { name, column, rows, wrong_time, numbers }| {
            let mut notes = Vec::new();
            let read = || {
                let conversion = measure.conversion(&table.header[column], numbers.units()?, &mut notes)?;
                anyhow::Ok((numbers.notation(table.delimiter)?, conversion))
            };
            let reading = wrong_time.map_or_else(read, Err);
            SeriesCells { name, notes, reading, cells: Vec::with_capacity(rows) }
        };
        let mut all: Vec<SeriesCells> = surveys.into_iter().map(conclude).collect();
        table.for_each_row(|row| {
            let first = *groups.get(&self.group(row)).context(CHANGED)?;
            let (line, time) = (u32::try_from(row.line)?, self.time_number(row)?);
            for (series, column) in all[first..].iter_mut().zip(&self.values) {
                if let Ok((notation, conversion)) = series.reading {
                    let text = row.cell(*column);
                    series.cells.push(Cell {
                        line,
                        time,
                        value: conversion.value(notation.value(text), text),
                    });
                }
            }
            Ok(())
        })?;
        Ok(all)
    }

    fn series(
        &self,
        cells: Vec<Cell>,
        conversion: Conversion,
        notes: &mut Vec<SeriesNote>,
    ) -> Result<Series> {
        let divisor = conversion.divisor(cells.iter().map(|cell| cell.value), notes)?;
        let sample = |Cell { line, time, value }| {
            Some(CsvSample { line: line.into(), at: self.places[time as usize]?, value: value / divisor })
        };
        let samples: Option<Vec<CsvSample>> = cells.into_iter().map(sample).collect();
        let mut samples = samples.filter(|samples| !samples.is_empty()).context(CHANGED)?;
        if let TimeColumns::Index(_) = self.time {
            return grid::indexed(samples);
        }
        // A series that begins after the others in its file has no gap.
        let begin = samples.iter().filter(|sample| sample.value.is_finite()).map(|sample| sample.at).min();
        samples.retain(|sample| Some(sample.at) >= begin);
        grid::timed(samples, notes)
    }

    /// Returns the labels of a row, separated by a sign that no label contains.
    fn group(&self, row: &CsvRow) -> String {
        self.labels.iter().map(|column| row.cell(*column)).collect::<Vec<_>>().join("\0")
    }

    fn time_number(&self, row: &CsvRow) -> Result<u32> {
        self.times.get(&*self.time.of(row)).copied().context(CHANGED)
    }

    fn wrong_time(&self, row: &CsvRow) -> anyhow::Error {
        let wanted = match self.time {
            TimeColumns::Index(_) => "an index; write a whole number",
            _ => "a time; write 2026-01-31 12:00:00 or Unix time, or delete the row",
        };
        anyhow!("line {}: '{}' is not {wanted}", row.line, self.time.of(row))
    }

    fn name(&self, table: &CsvTable<'_>, group: &str, column: usize) -> String {
        let (header, group) = (&table.header, group.replace('\0', "/"));
        let title = match self.values.iter().filter(|other| header[**other] == header[column]).count() {
            1 => header[column].clone(),
            _ => format!("{} (column {})", header[column], column + 1),
        };
        match (group.is_empty(), self.values.len()) {
            (true, _) => title,
            (false, 1) => group,
            (false, _) => format!("{group}/{title}"),
        }
    }
}

fn places(time: TimeColumns, times: &HashMap<Box<str>, u32>) -> Result<Vec<Option<i64>>> {
    let mut written = vec![""; times.len()];
    times.iter().for_each(|(text, number)| written[*number as usize] = text);
    match time {
        TimeColumns::Index(_) => Ok(written.iter().map(|text| text.parse().ok()).collect()),
        _ => time::column(&written),
    }
}

#[cfg(test)]
mod tests;
