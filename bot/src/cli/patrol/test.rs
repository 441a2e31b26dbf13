//! `petrel patrol test` applies log rules to an existing log file.

use super::rules;
use crate::cli::heal::rules::files;
use crate::cli::output::print;
use anyhow::{Context, Result};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use jiff::Timestamp;
use patrol::engine::{AfterInput, CompiledRules, Engine, Framing, Log, MAX_RECORD_BYTES, ReadChunk};
use patrol::rule::{LogRule, LogSource};
use std::{collections::BTreeMap, fs::File, io::Read, path::PathBuf, process::ExitCode, sync::Arc};
use text::mask::redact;

#[derive(Args)]
pub struct Test {
    /// A folder or file with rules. Their `where` is ignored, because the origin of a log file is
    /// unknown
    rules: PathBuf,
    /// The log, or `-` for standard input
    file: PathBuf,
}

impl Test {
    pub fn run(self) -> Result<ExitCode> {
        let rules = rules::load(&files(&self.rules)?)?.rules;
        let rules: Vec<LogRule> = rules.into_iter().map(|rule| LogRule { logs: None, ..rule }).collect();
        let rules = Arc::new(CompiledRules::compile(&rules).map_err(anyhow::Error::msg)?);
        let file: Box<dyn Read> = match self.file.to_str() {
            Some("-") => Box::new(std::io::stdin()),
            _ => Box::new(
                File::open(&self.file).with_context(|| format!("cannot read {}", self.file.display()))?,
            ),
        };
        let progress = ProgressBar::no_length().with_finish(ProgressFinish::AndClear);
        if let Ok(style) = ProgressStyle::with_template("{spinner} {bytes} read") {
            progress.set_style(style);
        }
        let mut file = progress.wrap_read(file);
        let mut engine = Engine::new(rules.clone(), redact);
        let mut log =
            Log::new(self.file.to_string_lossy(), LogSource::new(), Default::default(), Timestamp::MIN);
        log.learns_patterns = false;
        let mut findings: BTreeMap<String, u64> = BTreeMap::new();
        let (mut rest, mut chunk, mut offset, mut found) =
            (Vec::new(), vec![0; 4 * MAX_RECORD_BYTES], 0, Vec::new());
        let mut next = AfterInput::More;
        while next != AfterInput::End {
            let length = file.read(&mut chunk).context("cannot read the log")?;
            rest.extend_from_slice(&chunk[..length]);
            next = if length == 0 { AfterInput::End } else { AfterInput::More };
            let framing = Framing::Container;
            let input = ReadChunk {
                bytes: &rest,
                framing,
                file: 0,
                offset,
                next,
                now: ledger::Clock::system().now(),
            };
            let done = engine.read(&mut log, input, &mut found);
            rest.drain(..done);
            offset += done as u64;
            for finding in found.drain(..).filter(|finding| finding.ended.is_none()) {
                let line = finding.lines.last().map_or(finding.summary.as_str(), String::as_str);
                let line: String = line.lines().next().unwrap_or_default().escape_debug().collect();
                progress.suspend(|| print(&format!("{:.0}  {}: {line}\n", finding.started, finding.rule)))?;
                *findings.entry(finding.rule).or_default() += 1;
            }
        }
        progress.finish_and_clear();
        if engine.matches_without_time > 0 {
            eprintln!(
                "warning: Petrel cannot read a time in {} of the matches, and counts them as written now. \
                 A date such as 01/02/2026 is ambiguous; write it as 2026-02-01.",
                engine.matches_without_time
            );
        }
        print("\n   lines  findings  rule\n")?;
        for (number, name) in rules.names().enumerate() {
            let lines = engine.matches.get(number).copied().unwrap_or(0);
            print(&format!("{lines:8}  {:8}  {name}\n", findings.get(name).copied().unwrap_or(0)))?;
        }
        Ok(if findings.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}
