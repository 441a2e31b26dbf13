//! `petrel forecast`: reads time series from a CSV file and writes forecasts as CSV.

mod explain;
mod grid;
mod note;
mod number;
pub(super) mod read;
mod source;
mod table;
mod time;
pub(super) mod unit;

use super::output::print;
use anyhow::{Context, Result, bail};
use app::cards::chart::{Chart, Theme};
use clap::Args;
use forecast::{Forecast, ForecastRefusal, Options, Series, forecast};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

const HEADER: &str = "series_id,step,mean,lo80,hi80,lo95,hi95\n";
/// A batch of series ends when its histories and forecasts have this many steps.
const STEPS_PER_BATCH: usize = 500_000;

#[derive(Args)]
#[command(
    after_help = "Example: petrel forecast load.csv --horizon 48 --out pred.csv --explain --plot load.svg\n\n\
    FILE has a column of times and one column for each series, as Grafana exports it. Or it has the columns\n\
    series_id, ts (or idx, a whole number) and value. An empty value is a gap.\n\
    The output has the columns series_id,step,mean,lo80,hi80,lo95,hi95; steps begin with 1."
)]
pub struct ForecastArgs {
    /// The CSV file with the time series
    file: PathBuf,
    /// How many steps to forecast
    #[arg(long)]
    horizon: usize,
    /// Seasonal periods in steps, such as 24,168; `auto` finds them
    #[arg(long, default_value = "auto", value_parser = seasons)]
    season: Periods,
    /// Write the forecasts to this file instead of standard output
    #[arg(long)]
    out: Option<PathBuf>,
    /// Explain the components of each forecast, and its accuracy on past data
    #[arg(long)]
    explain: bool,
    /// Draw the series and its forecast to an .svg or .png file; FILE must have only one series
    #[arg(long, value_parser = picture)]
    plot: Option<PathBuf>,
}

/// Seasonal periods in steps. `None` stands for `auto`.
#[derive(Clone, Debug, PartialEq)]
struct Periods(Option<Vec<usize>>);

fn seasons(text: &str) -> Result<Periods, String> {
    if text == "auto" {
        return Ok(Periods(None));
    }
    let period = |word: &str| {
        let period = word.trim().parse().ok().filter(|period| *period >= 2);
        period.ok_or_else(|| format!("'{word}' is not a period; write auto, or steps such as 24,168"))
    };
    Ok(Periods(Some(text.split(',').map(period).collect::<Result<_, _>>()?)))
}

fn picture(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    match path.extension().and_then(|end| end.to_str()) {
        Some("svg" | "png") => Ok(path),
        _ => Err("the file name must end in .svg or .png".into()),
    }
}

struct SeriesResult {
    name: String,
    series: Series,
    answer: Result<Forecast, ForecastRefusal>,
}

impl ForecastArgs {
    /// Writes the forecasts. Returns an error exit code if a series has no forecast.
    pub fn run(&self) -> Result<ExitCode> {
        let cannot_read = || format!("cannot read {}", self.file.display());
        let read::SeriesFile { all, notes, unreadable } =
            read::file(&self.file, unit::Measure::Any).with_context(cannot_read)?;
        notes.iter().for_each(|note| eprintln!("{note}"));
        if self.plot.is_some() && all.len() > 1 {
            bail!(
                "--plot draws one series, but {} has {}; put the series into a file of its own",
                self.file.display(),
                all.len()
            );
        }
        let mut options = Options::horizon(self.horizon);
        if let Periods(Some(periods)) = &self.season {
            options = options.seasons(periods.clone());
        }
        let count = all.len() + unreadable;
        let bar = ProgressBar::new(all.len() as u64).with_finish(ProgressFinish::AndClear);
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} {pos}/{len} series, {eta} left") {
            bar.set_style(style);
        }
        let create =
            |path: &PathBuf| File::create(path).with_context(|| format!("cannot create {}", path.display()));
        let mut out = self.out.as_ref().map(create).transpose()?;
        let (mut text, mut silent) = (Vec::from(HEADER), unreadable);
        for batch in batches(all, self.horizon) {
            let outcomes = forecast_all(batch, &options, &bar);
            table(&mut text, &outcomes)?;
            bar.suspend(|| {
                self.write(out.as_mut(), &std::mem::take(&mut text), &outcomes)?;
                outcomes.iter().for_each(SeriesResult::print_refusal);
                anyhow::Ok(())
            })?;
            silent += outcomes.iter().filter(|one| one.forecast().is_none()).count();
        }
        bar.finish_and_clear();
        if silent > 0 {
            eprintln!("{silent} of {count} series have no forecast");
        }
        Ok(if silent == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn write(&self, out: Option<&mut File>, table: &[u8], outcomes: &[SeriesResult]) -> Result<()> {
        match out.zip(self.out.as_ref()) {
            Some((out, path)) => {
                out.write_all(table).with_context(|| format!("cannot write {}", path.display()))?
            }
            None => print(&String::from_utf8_lossy(table))?,
        }
        if self.explain {
            let text: String = outcomes
                .iter()
                .filter_map(|one| {
                    one.forecast().map(|forecast| explain::text(&one.name, &one.series, forecast))
                })
                .collect();
            match &self.out {
                Some(_) => print(&text)?,
                // Standard output contains the table, so write the explanation to standard error.
                None => eprint!("{text}"),
            }
        }
        if let (Some(path), [outcome]) = (&self.plot, outcomes)
            && let Some(forecast) = outcome.forecast()
        {
            draw(path, outcome, forecast)?;
        }
        Ok(())
    }
}

impl SeriesResult {
    fn print_refusal(&self) {
        match &self.answer {
            Ok(_) => {}
            Err(refusal @ ForecastRefusal::TooRandom { .. }) => {
                eprintln!("{}: {refusal} (the forecast was written anyway)", self.name)
            }
            Err(refusal) => eprintln!("{}: {refusal}", self.name),
        }
    }

    /// Returns the forecast, even if it is unreliable.
    fn forecast(&self) -> Option<&Forecast> {
        match &self.answer {
            Ok(answer) => Some(answer),
            Err(ForecastRefusal::TooRandom { forecast, .. }) => Some(forecast),
            Err(_) => None,
        }
    }
}

fn draw(path: &Path, outcome: &SeriesResult, forecast: &Forecast) -> Result<()> {
    let chart = Chart {
        title: &outcome.name,
        series: &outcome.series,
        forecast,
        capacity: None,
        is_bytes: false,
        zone: &jiff::tz::TimeZone::UTC,
    };
    let bytes = match path.extension().and_then(|end| end.to_str()) {
        Some("png") => chart.png(Theme::Light)?,
        _ => chart.svg(Theme::Light)?.into_bytes(),
    };
    std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Splits the series into batches, because a forecast needs several times the memory of its series.
fn batches(all: Vec<(String, Series)>, horizon: usize) -> impl Iterator<Item = Vec<(String, Series)>> {
    let (mut rest, cores) = (all.into_iter(), cores());
    std::iter::from_fn(move || {
        let (mut batch, mut steps) = (Vec::new(), 0_usize);
        while (batch.len() < cores || steps < STEPS_PER_BATCH)
            && let Some((name, series)) = rest.next()
        {
            steps = steps.saturating_add(series.values().len()).saturating_add(horizon);
            batch.push((name, series));
        }
        (!batch.is_empty()).then_some(batch)
    })
}

/// Forecasts the series on all CPU cores. The results keep their order.
fn forecast_all(all: Vec<(String, Series)>, options: &Options, bar: &ProgressBar) -> Vec<SeriesResult> {
    let next = AtomicUsize::new(0);
    let answers: Mutex<Vec<Option<Result<Forecast, ForecastRefusal>>>> =
        Mutex::new(all.iter().map(|_| None).collect());
    let workers = cores().min(all.len());
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                while let Some((index, (_, series))) = {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    all.get(index).map(|one| (index, one))
                } {
                    let answer = forecast(series, options);
                    answers.lock().unwrap_or_else(PoisonError::into_inner)[index] = Some(answer);
                    bar.inc(1);
                }
            });
        }
    });
    let answers = answers.into_inner().unwrap_or_else(PoisonError::into_inner);
    all.into_iter()
        .zip(answers.into_iter().flatten())
        .map(|((name, series), answer)| SeriesResult { name, series, answer })
        .collect()
}

fn table(out: &mut impl std::io::Write, outcomes: &[SeriesResult]) -> std::io::Result<()> {
    let mut line = String::new();
    for one in outcomes {
        let Some(answer) = one.forecast() else { continue };
        let name = quoted(&one.name);
        let (near, far) = (answer.interval(0.8), answer.interval(0.95));
        for (step, mean) in answer.mean.iter().enumerate() {
            line.clear();
            let _ = write!(line, "{name},{},{mean}", step + 1);
            for bound in [near.lower[step], near.upper[step], far.lower[step], far.upper[step]] {
                let _ = write!(line, ",{bound}");
            }
            writeln!(out, "{line}")?;
        }
    }
    Ok(())
}

/// Quotes a CSV field if necessary (RFC 4180).
fn quoted(name: &str) -> String {
    match name.contains([',', '"', '\n', '\r']) {
        true => format!("\"{}\"", name.replace('"', "\"\"")),
        false => name.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seasons_are_auto_or_steps() {
        assert_eq!(seasons("auto"), Ok(Periods(None)));
        assert_eq!(seasons("24, 168"), Ok(Periods(Some(vec![24, 168]))));
        assert!(seasons("24,day").unwrap_err().contains("'day' is not a period"));
        assert!(seasons("1").is_err());
    }

    #[test]
    fn every_series_gets_its_rows_in_the_order_of_the_file() {
        let wave = |scale: f64| {
            (0..24 * 15)
                .map(move |hour| scale * (2.0 + (f64::from(hour) / 24.0 * std::f64::consts::TAU).sin()))
        };
        let all = ["b", "a,\"c\"", "z"].iter().zip([1.0, 10.0, 100.0]);
        let all = all
            .map(|(name, scale)| (name.to_string(), Series::new(wave(scale).collect::<Vec<_>>())))
            .collect();
        let outcomes = forecast_all(all, &Options::horizon(3), &ProgressBar::hidden());
        let mut out = Vec::from(HEADER);
        table(&mut out, &outcomes).unwrap();
        let out = String::from_utf8(out).unwrap();
        let names: Vec<&str> =
            out.lines().skip(1).map(|line| line.split(",1,").next().unwrap_or("")).collect();
        assert_eq!((out.lines().count(), names[0], names[3], names[6]), (10, "b", "\"a,\"\"c\"\"\"", "z"));
        let bounds: Vec<f64> =
            out.lines().nth(1).unwrap().split(',').skip(2).map(|n| n.parse().unwrap()).collect();
        let [mean, lo80, hi80, lo95, hi95] = bounds[..] else { panic!("{bounds:?}") };
        assert!(lo95 <= lo80 && lo80 <= mean && mean <= hi80 && hi80 <= hi95);
    }

    #[test]
    fn batches_keep_all_series_in_their_order() {
        let names = || (0..3 * cores()).map(|number| number.to_string());
        let all = names().map(|name| (name, Series::new(vec![1.0]))).collect();
        let batches: Vec<_> = batches(all, STEPS_PER_BATCH).collect();
        assert_eq!(batches.len(), 3);
        assert!(batches.into_iter().flatten().map(|(name, _)| name).eq(names()));
    }

    #[test]
    fn a_series_that_is_too_short_has_no_rows_and_a_reason() {
        let outcomes = forecast_all(
            vec![("short".into(), Series::new(vec![1.0]))],
            &Options::horizon(3),
            &ProgressBar::hidden(),
        );
        assert!(outcomes[0].answer.as_ref().is_err_and(|refusal| refusal.to_string().contains("too short")));
        let mut out = Vec::from(HEADER);
        table(&mut out, &outcomes).unwrap();
        assert_eq!(String::from_utf8(out).unwrap().lines().count(), 1);
    }
}
