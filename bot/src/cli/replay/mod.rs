//! Runs the decisions of a plan over a load from a CSV file: for pods, or for spare nodes.

mod hpa;
mod nodes;
mod report;

pub use hpa::AutoscalerCommand;
pub use nodes::NodesCommand;

use super::forecast::{read, unit::Measure};
use super::output::print;
use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use forecast::Series;
use forecast::capacity::scaling::{LocalClock, MinuteLoad, Safety, follow};
use jiff::{Timestamp, tz::TimeZone};
use report::Reported;
use std::path::PathBuf;
use std::time::Duration;
use text::duration;

#[derive(Args)]
struct RecordingArgs {
    /// The CSV file, best with a value for each minute
    file: PathBuf,
    /// How much of the file's beginning is only history
    #[arg(long, default_value = "7d", value_parser = duration::parse)]
    learn: Duration,
    /// Write the decisions to this file
    #[arg(long)]
    out: Option<PathBuf>,
    /// Higher safety means more idle cores and fewer shortages
    #[arg(long, value_enum, default_value = "normal")]
    safety: SafetyArg,
    /// The time zone whose clock the load follows, such as Europe/Berlin
    #[arg(long, default_value = "UTC", value_parser = TimeZone::get)]
    zone: TimeZone,
    /// The series to replay, if the file has several
    #[arg(long)]
    series: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum SafetyArg {
    Low,
    Normal,
    High,
}

fn cores(text: &str) -> Result<f64, String> {
    let (number, unit) = text.strip_suffix('m').map_or((text, 1.0), |millis| (millis, 1000.0));
    let cores = number.parse::<f64>().ok().map(|number| number / unit);
    cores
        .filter(|cores| (0.001..1e6).contains(cores))
        .ok_or_else(|| "write cores such as 2, 0.5 or 250m".into())
}

impl RecordingArgs {
    fn replay(&self, plan: &impl Reported) -> Result<()> {
        let load = self.load().with_context(|| format!("cannot read {}", self.file.display()))?;
        let is_input = |out: &PathBuf| out.canonicalize().ok() == self.file.canonicalize().ok();
        anyhow::ensure!(
            !self.out.as_ref().is_some_and(|out| out.exists() && is_input(out)),
            "--out would overwrite the file to replay"
        );
        let followed = follow(&load, self.learn, plan).with_context(|| {
            let [has, learn] = [load.length(), self.learn].map(duration::show);
            format!(
                "the file covers {has}, and has no load after the first {learn}; choose a shorter --learn"
            )
        })?;
        if let Some(path) = &self.out {
            std::fs::write(path, plan.decisions(&followed))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        print(&plan.report(&followed))
    }

    fn safety(&self) -> Safety {
        match self.safety {
            SafetyArg::Low => Safety::Low,
            SafetyArg::Normal => Safety::Normal,
            SafetyArg::High => Safety::High,
        }
    }

    fn clock(&self) -> LocalClock {
        let zone = self.zone.clone();
        LocalClock::new(move |at| Timestamp::from_second(at).map_or(0, |at| zone.to_offset(at).seconds()))
    }

    fn load(&self) -> Result<MinuteLoad> {
        let file = read::file(&self.file, Measure::Cpu)?;
        file.notes.iter().for_each(|note| eprintln!("{note}"));
        Ok(MinuteLoad::of(choose(&file.all, self.series.as_deref())?)?)
    }
}

fn choose<'a>(all: &'a [(String, Series)], wanted: Option<&str>) -> Result<&'a Series> {
    let mut matching = all.iter().filter(|(name, _)| wanted.is_none_or(|wanted| name == wanted));
    if let (Some((_, series)), None) = (matching.next(), matching.next()) {
        return Ok(series);
    }
    let names: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).take(10).collect();
    let more = if all.len() > names.len() { ", ..." } else { "" };
    bail!("choose one of its series with --series: {}{more}", names.join(", "))
}
