//! The thread that reads the logs of a node.

use super::{
    find::{DiscoveredLog, containers, files},
    options::{AgentOptions, RuleOrigin},
    pipe::{JOURNAL, Pipe},
    positions::{Position, Positions},
    shared::{AgentState, Pods},
    spool::Spool,
    tail::{BUFFER, StartPosition, Tail, report_unread},
};
use crate::{
    engine::{CompiledRules, Engine, Framing, Log},
    report::{Finding, Patterns, Report, RuleSet},
    rule::LogSource,
};
use jiff::{SignedDuration, Timestamp};
use std::{
    collections::HashMap,
    fs,
    io::Write,
    mem::take,
    path::Path,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::{Duration, Instant},
};

/// Delay between two checks for new log lines.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Additional delay per log, because checking 100,000 idle files takes 200 ms.
const POLL_DELAY_PER_LOG: Duration = Duration::from_micros(40);
/// Delay between two searches for new logs. Each search also ends old findings.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// How many buffers to read of one log before the next log has its turn.
const BUFFERS_PER_TURN: usize = 8;
/// Maximum number of idle log files that stay open.
const MAX_OPEN: usize = 500;
/// How long a new log waits for the labels of its pod.
const LABEL_TIMEOUT: Duration = Duration::from_secs(5);
/// When the agent starts for the first time, it does not report lines that are older than this.
const FIRST_START_MAX_AGE: SignedDuration = SignedDuration::from_mins(5);
/// Delay between two reports of new message patterns.
const NEW_PATTERN_INTERVAL: Duration = Duration::from_secs(2);
/// Delay between two reports of all message patterns.
const PATTERN_REPORT_INTERVAL: Duration = Duration::from_secs(600);
/// The file with the last rules from Petrel.
const RULES_FILE: &str = "rules.json";
/// Maximum number of findings in one report. Petrel refuses reports above 16 MiB.
const MAX_FINDINGS_PER_REPORT: usize = 500;
/// Maximum number of logs whose message patterns are in one report.
const MAX_LOGS_PER_REPORT: usize = 10;

pub struct Reader {
    options: AgentOptions,
    shared: Arc<AgentState>,
    spool: Spool,
    positions: Positions,
    /// Stored positions of logs that the agent has not found again since it started.
    unclaimed_positions: HashMap<String, Position>,
    is_first_start: bool,
    tails: Vec<Tail>,
    pipes: Vec<Pipe>,
    rules: Arc<CompiledRules>,
    has_rules: bool,
    /// One worker per thread. The second thread runs only if there is much to read.
    workers: Vec<Worker>,
    /// Findings and patterns since the last report.
    report: Report,
    /// Final positions of logs that have ended since the last report.
    ended: Vec<Position>,
    /// Labels of pods. `None` outside of a cluster.
    pods: Option<Pods>,
    /// New logs that wait for the labels of their pod.
    awaiting_labels: HashMap<String, Instant>,
}

struct Worker {
    engine: Engine,
    buffer: Vec<u8>,
    found: Vec<Finding>,
}

/// The logs whose message patterns a report contains.
#[derive(Clone, Copy, PartialEq)]
enum PatternScope {
    AllLogs,
    LogsWithNewPatterns,
}

impl Reader {
    /// Restores the stored positions. `has_api` is true if the agent can ask Kubernetes for the
    /// labels of pods.
    pub fn open(
        options: AgentOptions,
        spool: Spool,
        shared: Arc<AgentState>,
        has_api: bool,
    ) -> Result<Reader, String> {
        let failed = |error: std::io::Error| format!("{}: {error}", options.state.display());
        let (positions, mut known) = Positions::open(&options.state).map_err(failed)?;
        let now = Timestamp::now();
        let mut pipes = Vec::new();
        if options.journal {
            let cursor = known.remove(JOURNAL).map(|position| position.cursor).unwrap_or_default();
            let units = known.extract_if(|name, _| name.starts_with("journal/"));
            let log = |(name, position): (String, Position)| {
                let unit = name.trim_start_matches("journal/").to_string();
                (unit, Log::new(name, position.source, position.memory, Timestamp::MIN))
            };
            let pipe = Pipe::journal(&options.node, cursor, units.map(log).collect());
            pipes.push(pipe.map_err(|error| format!("cannot start journalctl: {error}"))?);
        }
        if options.input {
            let source = LogSource::from([("node".into(), options.node.clone())]);
            let log = Log::new("stdin", source, Default::default(), Timestamp::MIN);
            pipes.push(Pipe::input(log, now));
        }
        Ok(Reader {
            is_first_start: known.is_empty(),
            pods: has_api.then(Pods::new),
            options,
            shared,
            spool,
            positions,
            unclaimed_positions: known,
            tails: Vec::new(),
            pipes,
            rules: Arc::default(),
            has_rules: false,
            workers: Vec::new(),
            report: Report::default(),
            ended: Vec::new(),
            awaiting_labels: HashMap::new(),
        })
    }

    pub fn run(mut self) {
        let (mut last_search, mut last_report) = (None::<Instant>, Instant::now());
        let (mut last_new_patterns, mut last_patterns) = (Instant::now(), Instant::now());
        let mut is_busy = false;
        while !self.shared.stop.load(Ordering::Relaxed) {
            // Search at most once in five polls, because a search takes longer with many logs.
            let search_interval = SEARCH_INTERVAL.max(self.delay_for_all_logs() * 5);
            if last_search.is_none_or(|last| last.elapsed() >= search_interval) {
                self.load_rules();
                self.search();
                // Without rules, `tick` would end all findings.
                if self.has_rules {
                    self.tick();
                }
                last_search = Some(Instant::now());
            }
            // Do not read until rules are loaded, because lines read earlier would never be
            // checked.
            is_busy = self.has_rules && self.read(is_busy);
            if last_patterns.elapsed() >= PATTERN_REPORT_INTERVAL {
                self.add_patterns(PatternScope::AllLogs);
                last_patterns = Instant::now();
            } else if last_new_patterns.elapsed() >= NEW_PATTERN_INTERVAL {
                self.add_patterns(PatternScope::LogsWithNewPatterns);
                last_new_patterns = Instant::now();
            }
            let is_due = last_report.elapsed() >= SEARCH_INTERVAL || !self.report.findings.is_empty();
            if is_due {
                while !self.store() && !self.shared.stop.load(Ordering::Relaxed) {
                    // Wait until the report can be stored. The spool fills up while Petrel is
                    // unreachable.
                    std::thread::sleep(SEARCH_INTERVAL);
                }
                last_report = Instant::now();
            }
            if self.has_ended() {
                break;
            }
            if !is_busy {
                std::thread::sleep(POLL_INTERVAL.max(self.delay_for_all_logs()));
            }
        }
        self.store();
    }

    fn delay_for_all_logs(&self) -> Duration {
        POLL_DELAY_PER_LOG * self.tails.len() as u32
    }

    /// Returns true if the agent follows only standard input, and standard input has ended.
    fn has_ended(&self) -> bool {
        let AgentOptions { containers, files, journal, .. } = &self.options;
        let has_others = containers.is_some() || !files.is_empty() || *journal;
        !has_others && self.pipes.iter().all(|pipe| pipe.has_ended)
    }

    /// Loads new rules. If they do not compile, the old rules stay active.
    fn load_rules(&mut self) {
        let new = match &mut self.options.rules {
            RuleOrigin::Own(load) => load(),
            RuleOrigin::Petrel => {
                let new = self.shared.rules.lock().unwrap_or_else(PoisonError::into_inner).take();
                new.inspect(|new| save_rules(&self.options.state, new)).or_else(|| match self.has_rules {
                    true => None,
                    // Petrel may not be reachable at the start, so use the rules of the last run.
                    false => {
                        serde_json::from_slice(&fs::read(self.options.state.join(RULES_FILE)).ok()?).ok()
                    }
                })
            }
        };
        let Some(new) = new else { return };
        match CompiledRules::compile(&new.rules) {
            Ok(rules) => {
                tracing::info!(rules = new.rules.len(), version = new.version, "loaded rules");
                (self.rules, self.has_rules) = (Arc::new(rules), true);
                self.workers.iter_mut().for_each(|worker| worker.engine.load(self.rules.clone()));
            }
            Err(why) => tracing::error!(why, "the new rules have errors; the old ones stay in force"),
        }
    }

    /// Adds new logs, and removes logs that have ended.
    fn search(&mut self) {
        for pipe in self.pipes.iter_mut().filter(|pipe| pipe.has_ended) {
            if let Err(error) = pipe.restart() {
                tracing::warn!(%error, "cannot start journalctl");
            }
        }
        let mut found = Vec::new();
        // After an error, the list is incomplete: a log that is missing from it may still exist.
        let mut is_complete = true;
        if let Some(folder) = &self.options.containers {
            match containers(folder) {
                Ok(all) => found.extend(all),
                Err(error) => {
                    tracing::warn!(%error, folder = %folder.display(), "cannot list the logs of containers");
                    is_complete = false;
                }
            }
        }
        for pattern in &self.options.files {
            match files(pattern) {
                Ok(all) => found.extend(all),
                Err(why) => tracing::warn!(why, "cannot find logs"),
            }
        }
        self.add_labels(&mut found);
        let mut by_name: HashMap<String, DiscoveredLog> =
            found.into_iter().map(|one| (one.name.clone(), one)).collect();
        let now = Timestamp::now();
        let mut gone = Vec::new();
        for (at, tail) in self.tails.iter_mut().enumerate() {
            match by_name.remove(&tail.log.name) {
                Some(found) => {
                    tail.path = found.path;
                    if tail.log.source != found.source {
                        tail.log.source = found.source;
                        tail.log.load(&self.rules);
                    }
                }
                None if is_complete && tail.is_gone() => gone.push(at),
                None => {}
            }
        }
        for at in gone.into_iter().rev() {
            let mut tail = self.tails.swap_remove(at);
            let worker = ensure_worker(&mut self.workers, 0, &self.rules, self.options.hide);
            tail.end(&mut worker.engine, &mut worker.buffer, now, &mut self.report.findings);
            self.ended.push(Position { has_ended: true, ..tail.position() });
        }
        by_name.retain(|name, _| !self.awaiting_labels.contains_key(name));
        for found in by_name.values() {
            self.follow(found, now);
        }
        if is_complete && self.awaiting_labels.is_empty() {
            self.is_first_start = false;
            self.end_unclaimed_logs(now);
        }
    }

    /// Starts to follow a log, from its stored position if there is one.
    fn follow(&mut self, found: &DiscoveredLog, now: Timestamp) {
        let position = self.unclaimed_positions.remove(&found.name);
        let predates_agent = position.is_none() && self.is_first_start;
        let begin = match found.framing {
            Framing::Lines if predates_agent => StartPosition::End,
            // Start at the oldest file, because a new container's log may already be rotated.
            Framing::Container if !predates_agent => StartPosition::Oldest,
            _ => StartPosition::Newest,
        };
        let since = if predates_agent { now - FIRST_START_MAX_AGE } else { Timestamp::MIN };
        let memory = position.as_ref().map(|position| position.memory.clone()).unwrap_or_default();
        let log = Log::new(found.name.clone(), found.source.clone(), memory, since);
        self.tails.push(Tail::new(found, log, position.as_ref(), begin));
    }

    /// Ends the findings of logs that disappeared while the agent was not running.
    fn end_unclaimed_logs(&mut self, now: Timestamp) {
        for (name, position) in self.unclaimed_positions.drain() {
            report_unread(&name, position.size, position.offset);
            let mut log = Log::new(name, position.source.clone(), position.memory.clone(), Timestamp::MIN);
            log.end(now, &mut self.report.findings);
            self.ended.push(Position { has_ended: true, ..position });
        }
    }

    /// Adds labels of pods to their logs. A new log waits a few seconds for its labels.
    fn add_labels(&mut self, found: &mut [DiscoveredLog]) {
        for found in found.iter_mut() {
            found.source.insert("node".into(), self.options.node.clone());
        }
        let Some(pods) = &mut self.pods else { return };
        if let Some(new) = self.shared.pods.lock().unwrap_or_else(PoisonError::into_inner).take() {
            *pods = new;
        }
        let before = take(&mut self.awaiting_labels);
        for found in found.iter_mut().filter(|found| found.framing == Framing::Container) {
            let pod = format!("{}/{}", found.source["namespace"], found.source["pod"]);
            if let Some(labels) = pods.get(&pod) {
                found.source.extend(labels.clone());
                continue;
            }
            let since = before.get(&found.name).copied().unwrap_or_else(Instant::now);
            if since.elapsed() < LABEL_TIMEOUT && !self.tails.iter().any(|tail| tail.log.name == found.name) {
                self.awaiting_labels.insert(found.name.clone(), since);
                self.shared.pods_wanted.notify_one();
            }
        }
    }

    /// Reads new lines of all logs. Returns true if there are more. `is_busy` is the result of the
    /// previous call, and adds a second thread.
    fn read(&mut self, is_busy: bool) -> bool {
        let now = Timestamp::now();
        let threads = if is_busy { 2 } else { 1 };
        ensure_worker(&mut self.workers, threads - 1, &self.rules, self.options.hide);
        let first = &mut self.workers[0];
        let mut has_more = false;
        for pipe in &mut self.pipes {
            has_more |= pipe.read(&mut first.engine, now, &mut first.found);
        }
        let logs_per_thread = self.tails.len().div_ceil(threads).max(1);
        let mut turns = self.tails.chunks_mut(logs_per_thread).zip(&mut self.workers);
        if threads == 1 {
            has_more |= turns.any(|(tails, worker)| worker.read(tails, now));
        } else {
            has_more |= std::thread::scope(|scope| {
                let turns: Vec<_> =
                    turns.map(|(tails, worker)| scope.spawn(|| worker.read(tails, now))).collect();
                // Propagate the panic of a reader thread, because its worker may be half updated.
                turns
                    .into_iter()
                    .map(|turn| turn.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                    .fold(false, |all, one| all | one)
            });
        }
        for worker in &mut self.workers {
            self.report.findings.append(&mut worker.found);
        }
        let open = self.tails.iter_mut().filter(|tail| tail.is_open());
        open.skip(MAX_OPEN).for_each(Tail::close);
        has_more
    }

    fn tick(&mut self) {
        let now = Timestamp::now();
        for tail in self.tails.iter_mut().filter(|tail| tail.is_done()) {
            tail.tick(&self.rules, now, &mut self.report.findings);
        }
        for log in self.pipes.iter_mut().flat_map(Pipe::logs) {
            log.tick(&self.rules, now, &mut self.report.findings);
        }
    }

    /// Adds message patterns to the report.
    fn add_patterns(&mut self, scope: PatternScope) {
        let hide = self.options.hide;
        let logs =
            self.tails.iter_mut().map(|tail| &mut tail.log).chain(self.pipes.iter_mut().flat_map(Pipe::logs));
        for log in logs.filter(|log| scope == PatternScope::AllLogs || log.has_new_patterns()) {
            let patterns = log.patterns(hide);
            if !patterns.is_empty() {
                self.report.patterns.push(Patterns { source: log.source.clone(), patterns });
            }
        }
    }

    /// Stores the report, then the positions in the logs.
    /// Returns false if there is no space for the report.
    fn store(&mut self) -> bool {
        if self.options.petrel.is_none() {
            let mut out = std::io::stdout().lock();
            for finding in self.report.findings.drain(..) {
                let _ = serde_json::to_writer(&mut out, &finding).map(|()| writeln!(out));
            }
            self.report.patterns.clear();
        }
        while !self.report.findings.is_empty() || !self.report.patterns.is_empty() {
            let later_findings =
                self.report.findings.split_off(self.report.findings.len().min(MAX_FINDINGS_PER_REPORT));
            // Send all findings before any patterns. Petrel would not report an error message as
            // new if it had already received the message's pattern.
            let logs = if later_findings.is_empty() { MAX_LOGS_PER_REPORT } else { 0 };
            let later_patterns = self.report.patterns.split_off(self.report.patterns.len().min(logs));
            let stored = self.spool.put(&self.report);
            if !matches!(stored, Ok(true)) {
                if let Err(error) = stored {
                    tracing::error!(%error, "cannot store findings; the agent stops reading logs until it can");
                }
                self.report.findings.extend(later_findings);
                self.report.patterns.extend(later_patterns);
                return false;
            }
            self.report = Report { findings: later_findings, patterns: later_patterns };
            self.shared.reported.notify_one();
        }
        self.store_positions();
        true
    }

    /// Stores how far the logs were read. Store the findings first, or a crash would lose them.
    fn store_positions(&mut self) {
        let tails = self.tails.iter_mut();
        let tails = tails.filter_map(|tail| take(&mut tail.has_changed).then(|| tail.position()));
        let pipes = self.pipes.iter_mut();
        let pipes = pipes.filter_map(|pipe| take(&mut pipe.has_changed).then(|| pipe.positions()));
        let changed = tails.chain(pipes.flatten()).chain(self.ended.drain(..));
        let mut stored = self.positions.append(changed);
        if self.positions.is_long() {
            let all =
                self.tails.iter().map(Tail::position).chain(self.pipes.iter().flat_map(Pipe::positions));
            stored = self.positions.rewrite(&mut all.chain(self.unclaimed_positions.values().cloned()));
        }
        if let Err(error) = stored {
            tracing::error!(%error, "cannot store how far the logs were read; after a restart, the agent reads some lines again");
        }
    }
}

/// Stores the rules, so that the agent can use them after a restart without Petrel.
fn save_rules(state: &Path, rules: &RuleSet) {
    let (new, path) = (state.join("rules.new"), state.join(RULES_FILE));
    let text = serde_json::to_vec(rules).unwrap_or_default();
    if let Err(error) = fs::write(&new, text).and_then(|()| fs::rename(&new, path)) {
        tracing::warn!(%error, "cannot store the log rules on disk; after a restart, the agent may use older rules until it reaches Petrel");
    }
}

/// Returns the worker with this number, and creates it if necessary.
fn ensure_worker<'w>(
    workers: &'w mut Vec<Worker>,
    number: usize,
    rules: &Arc<CompiledRules>,
    hide: fn(&str) -> String,
) -> &'w mut Worker {
    while workers.len() <= number {
        let engine = Engine::new(rules.clone(), hide);
        workers.push(Worker { engine, buffer: vec![0; BUFFER], found: Vec::new() });
    }
    &mut workers[number]
}

impl Worker {
    /// Reads a part of each log. Returns true if one of them has more.
    fn read(&mut self, tails: &mut [Tail], now: Timestamp) -> bool {
        let mut has_more = false;
        for tail in tails {
            for turn in 1..=BUFFERS_PER_TURN {
                match tail.read(&mut self.engine, &mut self.buffer, now, &mut self.found) {
                    Ok(true) => has_more |= turn == BUFFERS_PER_TURN,
                    Ok(false) => break,
                    Err(error) => {
                        tail.failed(&error);
                        break;
                    }
                }
            }
        }
        has_more
    }
}

#[cfg(test)]
mod tests;
