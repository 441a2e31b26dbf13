//! `petrel hpa replay`: the decisions for the pods of a workload.

use super::report::{ReportWords, Reported};
use super::{RecordingArgs, cores};
use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use forecast::capacity::scaling::{HpaSettings, ScalingPlan, USUAL_TARGET};
use forecast::capacity::{MAX_REPLICAS, Replica};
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
    /// The time until a new pod is ready
    #[arg(long, default_value = "2m", value_parser = duration::parse)]
    start_up: Duration,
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
    #[command(flatten)]
    recording: RecordingArgs,
}

impl AutoscalerCommand {
    pub fn run(&self) -> Result<()> {
        let AutoscalerCommand::Replay(args) = self;
        let (min, max) = (args.min, args.max.unwrap_or(MAX_REPLICAS));
        ensure!(min <= max, "--max {max} is below --min {min}");
        let burst = args.limit.map_or(2.0, |limit| limit / args.request);
        ensure!(burst >= 1.0, "--limit is below --request");
        let pod = Replica { request: args.request, idle: 0.0, burst, start_up: args.start_up };
        let (safety, clock) = (args.recording.safety(), args.recording.clock());
        args.recording.replay(&ScalingPlan { pod, min, max, safety, clock })
    }
}

impl Reported for ScalingPlan {
    const COLUMNS: &str = "min_replicas,target_percent,down_window_s";

    fn cells(set: &HpaSettings) -> String {
        format!("{},{},{}", set.min, set.target, set.down_window.as_secs())
    }

    fn words() -> ReportWords {
        ReportWords {
            usual: format!("HPA at {USUAL_TARGET} %"),
            cost: "Requested core hours",
            short: "Minutes short of CPU",
            missing: "Load above the requests",
            replicas: "replicas",
            moved: "the HPA",
        }
    }
}
