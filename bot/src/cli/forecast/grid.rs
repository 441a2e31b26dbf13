//! Puts the samples of one series on regular steps, without dropping any in silence.

use super::note::{SeriesNote, SharedSteps};
use anyhow::{Context, Result, bail, ensure};
use forecast::Series;
use std::time::Duration;

/// Maximum number of steps in a series. A typing error in an index could otherwise use all memory.
const MAX_STEPS: i64 = 50_000_000;
const DAY: i64 = 86_400;
/// The mean length of a month in seconds.
const MONTH: i64 = 2_629_746;
/// At most one step in this many may have different values. A change of the clock causes a few.
/// More mean that the rows belong to several series.
const RARE: usize = 20;

#[derive(Clone, Copy)]
pub struct CsvSample {
    pub line: u64,
    /// An index, or Unix seconds.
    pub at: i64,
    pub value: f64,
}

/// Orders samples by their index. Missing indices become gaps.
pub fn indexed(mut samples: Vec<CsvSample>) -> Result<Series> {
    samples.sort_by_key(|sample| sample.at);
    if let Some([a, b]) = samples.windows(2).find(|pair| pair[0].at == pair[1].at) {
        bail!("it has two values at index {}, in lines {} and {}", a.at, a.line, b.line);
    }
    let (first, last) = (samples[0].at, samples[samples.len() - 1].at);
    let span = last.checked_sub(first).filter(|span| *span < MAX_STEPS);
    let span = span.with_context(|| format!("the indices {first} to {last} are too far apart"))?;
    let mut values = vec![f64::NAN; span as usize + 1];
    for sample in samples {
        values[(sample.at - first) as usize] = sample.value;
    }
    Ok(Series::new(values))
}

/// Puts each sample on the nearest step. Adds a note if some steps have several samples.
pub fn timed(mut samples: Vec<CsvSample>, notes: &mut Vec<SeriesNote>) -> Result<Series> {
    samples.sort_by_key(|sample| sample.at);
    let distances = samples.windows(2).map(|pair| pair[1].at - pair[0].at);
    let mut distances: Vec<i64> = distances.filter(|distance| *distance > 0).collect();
    ensure!(!distances.is_empty(), "the history is too short: it has values for only one time");
    distances.sort_unstable();
    let months = months_per_step(&distances);
    let step = months.map_or_else(|| seconds_per_step(&distances), |months| months * MONTH);
    let first = samples[0].at;
    let place = |sample: &CsvSample| ((sample.at - first + step / 2) / step) as usize;
    let steps = place(&samples[samples.len() - 1]) + 1;
    ensure!(
        steps <= 1_000 + 100 * samples.len(),
        "the times are too irregular: {} values for {steps} steps of {step} s; resample them first",
        samples.len()
    );
    samples.retain(|sample| sample.value.is_finite());
    let (mut values, mut filled) = (vec![f64::NAN; steps], 0);
    let (mut repeated, mut conflicts) = (Vec::new(), Vec::new());
    for same in samples.chunk_by(|a, b| place(a) == place(b)) {
        filled += 1;
        match same.iter().find(|other| other.value != same[0].value) {
            Some(other) => conflicts.push([same[0], *other]),
            None => {
                values[place(&same[0])] = same[0].value;
                repeated.extend(same.get(1).map(|other| [same[0], *other]));
            }
        }
    }
    let describe = |all: &[[CsvSample; 2]]| {
        let [a, b] = all.first()?;
        Some(SharedSteps { count: all.len(), filled, first_lines: [a.line, b.line] })
    };
    notes.extend(describe(&repeated).map(SeriesNote::Repeated));
    if let Some(place) = describe(&conflicts) {
        ensure!(
            conflicts.len() * RARE <= filled,
            "it has two values {place}; give each series its own name, or combine the values of each step"
        );
        notes.push(SeriesNote::Conflicting(place));
    }
    let series = Series::new(values);
    // Months have no fixed length, so such a series only counts its steps.
    Ok(if months.is_some() {
        series
    } else {
        series.every(Duration::from_secs(step.unsigned_abs())).starting_at(first)
    })
}

/// Returns the step of monthly, quarterly and yearly samples. `distances` are sorted.
fn months_per_step(distances: &[i64]) -> Option<i64> {
    let months = |distance: i64| (distance + MONTH / 2) / MONTH;
    let is_months =
        |distance: &i64| months(*distance) > 0 && (distance - months(*distance) * MONTH).abs() < 4 * DAY;
    // Steps of four weeks or 30 days are regular, and drift through the months.
    let days = |distance: i64| (distance + DAY / 2) / DAY;
    let is_regular = distances.iter().all(|distance| days(*distance) % days(distances[0]).max(1) == 0);
    (distances.iter().all(is_months) && !is_regular).then(|| months(distances[0]))
}

/// Returns the usual distance between samples. `distances` are sorted.
fn seconds_per_step(distances: &[i64]) -> i64 {
    let median = distances[(distances.len() - 1) / 2];
    let near: Vec<i64> =
        distances.iter().copied().filter(|other| (other - median).abs() * 3 <= median).collect();
    let exact = near.iter().filter(|other| **other == median).count();
    if exact == near.len() || exact * 2 > near.len() && median % 60 == 0 {
        return median;
    }
    // The samples arrive with varying delays. These cancel out in the mean.
    let mean = near.iter().sum::<i64>() as f64 / near.len() as f64;
    let mut round = [DAY as f64, 3_600.0, 60.0].into_iter().map(|unit| (mean / unit).round() * unit);
    round.find(|round| (round - mean).abs() <= mean / 100.0).unwrap_or(mean.round()) as i64
}
