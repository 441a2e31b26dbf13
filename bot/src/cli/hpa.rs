//! `petrel hpa replay`: runs the scaling decisions over a load from a CSV file.

use super::forecast::{read, unit::Measure};
use super::output::print;
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use forecast::Series;
use forecast::capacity::replay::ReplayOutcome;
use forecast::capacity::scaling::{
    Followed, LocalClock, MinuteLoad, Safety, ScalingPlan, USUAL_TARGET, follow,
};
use forecast::capacity::{MAX_REPLICAS, Replica};
use jiff::{Timestamp, tz::TimeZone};
use std::path::PathBuf;
use std::time::Duration;
use text::duration;

#[derive(Subcommand)]
pub enum AutoscalerCommand {
    /// Replay a CSV file of CPU usage, and compare Petrel's decisions with a usual HPA
    Replay(LoadReplayArgs),
}

#[derive(Args)]
#[command(
    after_help = "Example: petrel hpa replay cpu.csv --start-up 120s --request 0.5 --out decisions.csv\n\n\
    FILE has a column of times, and a column with the cores that all pods of a workload used together.\n\
    The values or their header can name another unit: 250m, or cpu (millicores).\n\
    The output has the columns timestamp,min_replicas,target_percent,down_window_s; a row holds until the next."
)]
pub struct LoadReplayArgs {
    /// The CSV file with the CPU usage, best with a value for each minute
    file: PathBuf,
    /// The time until a new pod is ready
    #[arg(long, default_value = "2m", value_parser = duration::parse)]
    start_up: Duration,
    /// How much of the file's beginning is only history
    #[arg(long, default_value = "7d", value_parser = duration::parse)]
    learn: Duration,
    /// Write the decisions to this file
    #[arg(long)]
    out: Option<PathBuf>,
    /// The cores that a pod requests
    #[arg(long, default_value = "1", value_parser = cores)]
    request: f64,
    /// The most cores that a pod can use [default: twice the request]
    #[arg(long, value_parser = cores)]
    limit: Option<f64>,
    /// The lowest number of replicas
    #[arg(long, default_value = "2", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_REPLICAS)))]
    min: u32,
    /// The highest number of replicas
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_REPLICAS)))]
    max: Option<u32>,
    /// Higher safety means more idle pods and fewer shortages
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

impl AutoscalerCommand {
    pub fn run(&self) -> Result<()> {
        let AutoscalerCommand::Replay(args) = self;
        let plan = args.plan()?;
        let load = args.load().with_context(|| format!("cannot read {}", args.file.display()))?;
        let followed = follow(&load, args.learn, &plan).with_context(|| {
            let [has, learn] = [load.length(), args.learn].map(duration::show);
            format!(
                "the file covers {has}, and has no load after the first {learn}; choose a shorter --learn"
            )
        })?;
        if let Some(path) = &args.out {
            std::fs::write(path, decisions(&followed))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        print(&report(&followed))
    }
}

impl LoadReplayArgs {
    fn plan(&self) -> Result<ScalingPlan> {
        let (min, max) = (self.min, self.max.unwrap_or(MAX_REPLICAS));
        ensure!(min <= max, "--max {max} is below --min {min}");
        let burst = self.limit.map_or(2.0, |limit| limit / self.request);
        ensure!(burst >= 1.0, "--limit is below --request");
        let safety = match self.safety {
            SafetyArg::Low => Safety::Low,
            SafetyArg::Normal => Safety::Normal,
            SafetyArg::High => Safety::High,
        };
        let pod = Replica { request: self.request, idle: 0.0, burst, start_up: self.start_up };
        let zone = self.zone.clone();
        let offset = move |at: i64| Timestamp::from_second(at).map_or(0, |at| zone.to_offset(at).seconds());
        Ok(ScalingPlan { pod, min, max, safety, clock: LocalClock::new(offset) })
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

fn decisions(followed: &Followed) -> String {
    let rows = (followed.decisions.iter())
        .map(|(at, set)| format!("{at},{},{},{}\n", set.min, set.target, set.down_window.as_secs()));
    std::iter::once("timestamp,min_replicas,target_percent,down_window_s\n".to_string()).chain(rows).collect()
}

fn report(followed: &Followed) -> String {
    let Followed { planned, usual, .. } = followed;
    let days = planned.hours / 24.0;
    let share = |part: f64, whole: f64| if whole > 0.0 { 100.0 * part / whole } else { 0.0 };
    let row = |name: &str, cell: &dyn Fn(&ReplayOutcome) -> String| {
        format!("{name:<24}{:>12}{:>12}\n", cell(usual), cell(planned))
    };
    let mut text = format!("{:<24}{:>12}{:>12}\n", "", format!("HPA at {USUAL_TARGET} %"), "Petrel");
    text += &row("Requested core hours", &|one| format!("{:.1}", one.requested));
    text += &row("Idle", &|one| format!("{:.0} %", 100.0 * one.slack));
    text += &row("Minutes short of CPU", &|one| format!("{:.0}", one.under_minutes));
    text += &row("Load above the requests", &|one| format!("{:.3} %", share(one.missing, one.demand)));
    text += &row("Changes of replicas", &|one| one.events.to_string());
    text += &row("Most replicas", &|one| one.peak.to_string());
    let saved = share(usual.requested - planned.requested, usual.requested);
    let verb = if saved < 0.0 { "adds" } else { "saves" };
    text += &format!(
        "\nIn {days:.1} days, Petrel {verb} {:.0} % of the core hours. Changes of the HPA: {}.\n",
        saved.abs(),
        followed.decisions.len() - 1
    );
    if !followed.without_forecast.is_zero() {
        let time = duration::show(followed.without_forecast);
        text += &format!(
            "For {time}, Petrel had less than a day of history, and kept the HPA at {USUAL_TARGET} %.\n"
        );
    }
    text
}
