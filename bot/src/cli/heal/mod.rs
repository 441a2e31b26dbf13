//! `petrel heal`: checks, formats and tests rules and runbooks without a running Petrel.

mod heal_test;
mod replay;
pub(crate) mod rules;

use super::output::print;
use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use heal::intake::{self, AllowedClusters, IntakeContext};
use heal::rules::{ConditionResult, Pack, RuleFacts, RuleFile, RuleHistory, Rules, Truth};
use language::{format, parse};
use model::event::Event;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum HealCommand {
    /// Check all *.heal files of a folder, as Petrel does when it loads them
    Check(CheckArgs),
    /// Format files
    Fmt(Fmt),
    /// Test the rules of a file with an event, and explain step by step why they apply or not.
    /// Without an event, run the runbooks on a simulated cluster, with the test cases in
    /// NAME.test.yaml
    Test(TestArgs),
    /// Show what rules would have done about past incidents; exit code 2 if anything differs
    Replay(replay::Replay),
    /// Print the rules that come with Petrel. A copy in your folder replaces the shipped rule
    Pack {
        /// The rules to print, such as more-memory [default: all]
        names: Vec<String>,
    },
}

#[derive(Args)]
pub struct CheckArgs {
    /// A folder or a file
    path: PathBuf,
}

#[derive(Args)]
pub struct Fmt {
    /// The files to format
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Only list the files that would change, and fail if there are any
    #[arg(long)]
    check: bool,
}

#[derive(Args)]
pub struct TestArgs {
    /// The file with the rules or runbooks
    file: PathBuf,
    /// A file with the event: a webhook message of Alertmanager or Grafana, a structured
    /// CloudEvent, or an event as Petrel stores it
    #[arg(long)]
    event: Option<PathBuf>,
    /// The cluster, if the event names none
    #[arg(long, requires = "event")]
    cluster: Option<String>,
    /// The number of replicas of the event's workload
    #[arg(long, requires = "event")]
    replicas: Option<u32>,
    /// The answer to the first, second, ... `when` of a rule: yes, no or unknown [default: unknown]
    #[arg(long = "when", value_parser = outcome, requires = "event")]
    when: Vec<Truth>,
}

fn outcome(text: &str) -> Result<Truth, String> {
    match text {
        "yes" => Ok(Truth::Yes),
        "no" => Ok(Truth::No),
        "unknown" => Ok(Truth::Unknown),
        _ => Err("write yes, no or unknown".into()),
    }
}

impl HealCommand {
    /// Runs the subcommand. Returns an error exit code if a check fails, no tested rule applies, or
    /// a runbook fails.
    pub async fn run(self) -> Result<ExitCode> {
        match self {
            HealCommand::Check(check) => check.run(),
            HealCommand::Fmt(fmt) => fmt.run(),
            HealCommand::Test(test) => match &test.event {
                Some(event) => test.run(event),
                None => heal_test::run(&test.file).await,
            },
            HealCommand::Replay(replay) => replay.run().await,
            HealCommand::Pack { names } => {
                let pack = if names.is_empty() { Ok(Pack::all()) } else { Pack::only(&names) };
                print(&pack.map_err(anyhow::Error::msg)?.text())?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

impl CheckArgs {
    fn run(self) -> Result<ExitCode> {
        let files = rules::files(&self.path)?;
        let Some(rules) = rules::load(&files)? else { return Ok(ExitCode::FAILURE) };
        for (warning, file) in &rules.warnings {
            print(&format!("{}\n", warning.render(&file.name, &file.source, false)))?;
        }
        let count = |number: usize, noun: &str| app::cards::draw::count(number as u64, noun);
        print(&format!(
            "{}, {} and {} in {}, version {}\n",
            count(rules.all().len(), "rule"),
            count(rules.runbooks.len(), "runbook"),
            count(rules.objectives.len(), "objective"),
            count(files.len(), "file"),
            rules.version()
        ))?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Fmt {
    fn run(self) -> Result<ExitCode> {
        let mut code = ExitCode::SUCCESS;
        for path in &self.files {
            let RuleFile { name, source } = rules::file(path)?;
            let (file, problems) = parse(&source);
            if !problems.is_empty() {
                for problem in problems {
                    print(&format!("{}\n", problem.render(&name, &source, false)))?;
                }
                code = ExitCode::FAILURE;
                continue;
            }
            let tidy = format(&file);
            if tidy == source {
                continue;
            }
            if !parse(&tidy).1.is_empty() {
                let why =
                    "a line would begin with a keyword; rename targets and values such as `rule` or `limit`";
                print(&format!("cannot format {name}, because {why}\n"))?;
                code = ExitCode::FAILURE;
            } else if self.check {
                print(&format!("{name} is not formatted; run `petrel heal fmt {name}`\n"))?;
                code = ExitCode::FAILURE;
            } else {
                std::fs::write(path, tidy).with_context(|| format!("cannot write {name}"))?;
                print(&format!("{name}\n"))?;
            }
        }
        Ok(code)
    }
}

impl TestArgs {
    fn run(&self, event: &Path) -> Result<ExitCode> {
        let Some(rules) = rules::load(&[rules::file(&self.file)?])? else { return Ok(ExitCode::FAILURE) };
        let body = text::file::read(event).with_context(|| format!("cannot read {}", event.display()))?;
        let context = IntakeContext {
            scope: AllowedClusters::Any(self.cluster.as_deref()),
            received: ledger::Clock::system().now(),
        };
        let batch = intake::read(body.as_bytes(), context)?;
        if let (Some(refused), true) = (batch.refused.first(), batch.events.is_empty()) {
            bail!("cannot read any alert in the file; the first error: {}", refused.why);
        }
        let mut applies = false;
        for event in &batch.events {
            applies |= self.apply(&rules, event)?;
        }
        Ok(if applies { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Applies the rules to the event and prints the reasons. Returns whether a rule applies.
    fn apply(&self, rules: &Rules, event: &Event) -> Result<bool> {
        print(&format!("{} \"{}\" about {}\n", event.origin.word(), event.name, event.subject))?;
        let answers: Vec<ConditionResult> = self
            .when
            .iter()
            .map(|outcome| ConditionResult { outcome: *outcome, why: "as given on the command line".into() })
            .collect();
        let past = RuleHistory::default();
        for rule in rules.all() {
            let known = RuleFacts {
                answers: &answers,
                past: &past,
                replicas: self.replicas,
                now: ledger::Clock::system().now(),
            };
            let judgement = rule.judge(event, known);
            print(&judgement.to_string())?;
            if judgement.verdict != heal::rules::RuleVerdict::NoMatch {
                return Ok(true);
            }
        }
        print("no rule applies\n")?;
        Ok(false)
    }
}
