//! `petrel nodes replay`: the decisions for the spare nodes of a pool.

use super::report::{ReportWords, Reported};
use super::{RecordingArgs, cores};
use anyhow::Result;
use clap::{Args, Subcommand};
use forecast::capacity::scaling::PoolPlan;
use forecast::capacity::{AutoscaledPool, MAX_REPLICAS};
use std::time::Duration;
use text::duration;

#[derive(Subcommand)]
pub enum NodesCommand {
    /// Replay a CSV file of a pool's CPU requests, with and without Petrel's spare nodes
    Replay(PoolReplayArgs),
}

#[derive(Args)]
#[command(
    after_help = "Example: petrel nodes replay requests.csv --start-up 300s --node-cores 8 --out spare.csv\n\n\
    FILE has a column of times, and a column with the cores that the pool's pods requested, also the pending ones.\n\
    The output has the columns timestamp,spare_cores; a row holds until the next."
)]
pub struct PoolReplayArgs {
    /// The cores that pods can request on a node
    #[arg(long, value_parser = cores)]
    node_cores: f64,
    /// The time until a new node is ready
    #[arg(long, default_value = "5m", value_parser = duration::parse)]
    start_up: Duration,
    /// The time until the autoscaler removes an unneeded node
    #[arg(long, default_value = "10m", value_parser = duration::parse)]
    unneeded: Duration,
    /// The highest number of nodes
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_REPLICAS)))]
    max: Option<u32>,
    /// The highest number of spare nodes
    #[arg(long)]
    max_spare: Option<u32>,
    #[command(flatten)]
    recording: RecordingArgs,
}

impl NodesCommand {
    pub fn run(&self) -> Result<()> {
        let NodesCommand::Replay(args) = self;
        let PoolReplayArgs { node_cores, start_up, unneeded, .. } = *args;
        let [limit, max_spare] = [args.max, args.max_spare].map(|nodes| nodes.unwrap_or(MAX_REPLICAS));
        let pool = AutoscaledPool { node_cores, start_up, unneeded, least: 0, limit };
        let (safety, clock) = (args.recording.safety(), args.recording.clock());
        args.recording.replay(&PoolPlan { pool, max_spare, safety, clock })
    }
}

impl Reported for PoolPlan {
    const COLUMNS: &str = "spare_cores";

    fn cells(cores: &f64) -> String {
        cores.to_string()
    }

    fn words() -> ReportWords {
        ReportWords {
            usual: "No spare nodes".into(),
            cost: "Core hours of the nodes",
            short: "Minutes with pending pods",
            missing: "Pending requests",
            replicas: "nodes",
            moved: "the placeholders",
        }
    }
}
