//! The state of one log, and how the engine processes a record.

use super::{
    excerpt::{Samples, mask_value},
    level::Level,
    matched::{DecodedRecord, MatchedRecord},
    memory::{AbsenceState, ActiveFinding, Memory, counter_key},
    record::{LogEncoding, Record},
    rules::{CompiledRule, CompiledRules, Set, signed},
};
use crate::{
    patterns::{MessagePatterns, PatternMatch},
    report::{Finding, NEW_ERROR, NEW_WARNING, Pattern},
    rule::{LogRule, LogSource, When},
};
use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use regex_automata::nfa::thompson::pikevm::Cache;
use std::{collections::BTreeMap, sync::Arc};

const NEW_WARNING_THRESHOLD: Threshold = Threshold { records: 10, within: SignedDuration::from_mins(10) };
const NEW_ERROR_THRESHOLD: Threshold = Threshold { records: 1, within: SignedDuration::ZERO };
/// Severities of the findings about new messages, from 1 (lowest) to 5.
const NEW_WARNING_SEVERITY: u8 = 2;
const NEW_ERROR_SEVERITY: u8 = 3;
/// A line that states a time this long before the previous match is not just late: the clock was set
/// back, or the file consists of several logs.
const SET_BACK: SignedDuration = SignedDuration::from_mins(30);

/// A log of a container, a file or a systemd unit. It can consist of several files.
pub struct Log {
    /// The name of the log. It is unique on its node.
    pub name: String,
    pub source: LogSource,
    pub memory: Memory,
    /// Records written before this time cause no findings. The engine only learns their patterns.
    pub since: Timestamp,
    /// When [`super::Engine::read`] was last called for this log.
    pub last_read: Timestamp,
    /// If false, only rules cause findings, and the log has no message patterns.
    pub learns_patterns: bool,
    pub(super) encoding: LogEncoding,
    rules: Arc<CompiledRules>,
    /// The rules whose filter selects this log.
    selected_rules: Set,
    message_patterns: MessagePatterns,
    /// The statistics of each of the `message_patterns`, at the same index.
    pattern_stats: Vec<PatternStats>,
    samples: Samples,
    /// Whether the warning about too many counters has been logged.
    has_warned_of_overflow: bool,
    /// Whether a record was too long, so that the rules have seen only its beginning.
    pub has_long_record: bool,
}

/// A finding needs `records` matching records within the period `within`.
#[derive(Clone, Copy)]
struct Threshold {
    records: usize,
    within: SignedDuration,
}

/// Describes the counter that a matching record belongs to.
struct CounterSpec<'a> {
    key: String,
    rule: &'a LogRule,
    threshold: Threshold,
    /// The masked fields by which the rule groups records. Each group has its own counter.
    group_values: BTreeMap<String, String>,
}

impl<'a> CounterSpec<'a> {
    fn new(rule: &'a LogRule, threshold: Threshold, group_values: BTreeMap<String, String>) -> Self {
        CounterSpec { key: counter_key(&rule.name, &group_values), rule, threshold, group_values }
    }
}

/// Statistics of a message pattern since the last call of [`Log::take_patterns`].
struct PatternStats {
    count: u64,
    first_seen: Timestamp,
    level: Level,
    /// Whether the next record with this pattern can cause a finding.
    is_watched: bool,
    /// The key of the counter that reports this pattern as new.
    counter_key: Option<String>,
    /// True until [`Log::take_patterns`] returns this pattern for the first time.
    is_new: bool,
}

impl PatternStats {
    fn new(level: Level, first_seen: Timestamp) -> PatternStats {
        let is_watched = level.is_error() || level == Level::Warning;
        PatternStats { count: 0, first_seen, level, is_watched, counter_key: None, is_new: true }
    }
}

/// Data that all records of one call share.
pub(super) struct RecordContext<'a> {
    pub hide: fn(&str) -> String,
    /// The id of the file.
    pub file: u64,
    pub now: Timestamp,
    pub local_zone: &'a TimeZone,
    pub cache: &'a mut Option<Cache>,
    pub out: &'a mut Vec<Finding>,
    /// Match counts, indexed by rule number.
    pub matches: &'a mut Vec<u64>,
    pub matches_without_time: &'a mut u64,
}

impl RecordContext<'_> {
    /// Returns when a record was written, but never a time in the future.
    fn time_of(&self, record: &Record<'_>) -> Timestamp {
        record.written(self.now, self.local_zone).map_or(self.now, |written| written.min(self.now))
    }

    fn count_match(&mut self, rule_number: usize) {
        if self.matches.len() <= rule_number {
            self.matches.resize(rule_number + 1, 0);
        }
        self.matches[rule_number] += 1;
    }
}

impl Log {
    pub fn new(name: impl Into<String>, source: LogSource, memory: Memory, since: Timestamp) -> Log {
        Log {
            name: name.into(),
            source,
            memory,
            since,
            last_read: Timestamp::MIN,
            learns_patterns: true,
            encoding: LogEncoding::default(),
            rules: Arc::default(),
            selected_rules: Set::default(),
            message_patterns: MessagePatterns::default(),
            pattern_stats: Vec::new(),
            samples: Samples::default(),
            has_warned_of_overflow: false,
            has_long_record: false,
        }
    }

    /// Sets the encoding by the first bytes of the file. Call this before reading from the middle of
    /// a file.
    pub fn detect_encoding(&mut self, first_bytes: &[u8]) {
        self.encoding = LogEncoding::of(first_bytes);
    }

    /// Sets the rules. Call this again after a change of `source`.
    pub fn load(&mut self, rules: &Arc<CompiledRules>) {
        self.selected_rules = rules.of(&self.source);
        self.rules = rules.clone();
    }

    /// Returns true if the log already uses these rules.
    pub(super) fn uses_rules(&self, rules: &Arc<CompiledRules>) -> bool {
        Arc::ptr_eq(&self.rules, rules)
    }

    /// Learns the message pattern of a record, and applies all rules to the record.
    pub(super) fn process_record(
        &mut self,
        record: Record<'_>,
        candidates: &mut Set,
        context: &mut RecordContext<'_>,
    ) {
        let text = record.format.text(record.text);
        if self.learns_patterns {
            self.learn_pattern(record, &text, context);
        }
        if self.selected_rules.is_empty() {
            return;
        }
        let rules = self.rules.clone();
        rules.candidates(record.text, &text, candidates);
        candidates.intersect_with(&self.selected_rules);
        if candidates.is_empty() {
            return;
        }
        let stated = record.written(context.now, context.local_zone);
        let written = stated.map_or(context.now, |written| written.min(context.now));
        if written < self.since {
            return;
        }
        let record = DecodedRecord { raw: record, text: &text, written };
        for number in candidates.numbers() {
            let Some(rule) = rules.all.get(number) else {
                // The numbers after the last rule belong to the patterns of `after` conditions.
                let pattern = &rules.after_patterns[number - rules.all.len()];
                if pattern.find(&text, context.cache).is_some() {
                    self.memory.last_after_matches.insert(pattern.text.clone(), written);
                }
                continue;
            };
            if let Some(matched) = record.match_rule(rule, context.cache)
                && self.after_conditions_hold(rule, written)
            {
                context.count_match(number);
                *context.matches_without_time += u64::from(stated.is_none());
                self.apply_rule(&rule.rule, &matched, context);
            }
        }
    }

    /// Returns true if each `after` pattern of the rule has matched shortly before `written`.
    fn after_conditions_hold(&self, rule: &CompiledRule, written: Timestamp) -> bool {
        rule.after.iter().all(|&(index, within)| {
            let last_match = self.memory.last_after_matches.get(&self.rules.after_patterns[index].text);
            last_match.is_some_and(|last_match| written.duration_since(*last_match) <= within)
        })
    }

    fn apply_rule(&mut self, rule: &LogRule, matched: &MatchedRecord<'_>, context: &mut RecordContext<'_>) {
        match &rule.report {
            When::Missing(max_gap) => {
                self.end_absence(rule, signed(*max_gap), matched.record.written, context.out);
            }
            When::Seen { count, within, per: group_by } => {
                let threshold = Threshold { records: *count as usize, within: signed(*within) };
                let values = matched.fields_masked_alone(group_by, context.hide);
                let mut counter = CounterSpec::new(rule, threshold, values);
                // Masking the whole record is slow. Skip it for values that already have a counter,
                // because they were checked when the counter was created.
                if !self.memory.counts.contains_key(&counter.key) {
                    let values = matched.fields_masked_in_context(group_by, context.hide);
                    counter = CounterSpec::new(rule, threshold, values);
                }
                self.count_record(counter, matched, context);
            }
        }
    }

    /// Adds a record to its counter. Reports a finding when the counter reaches its threshold.
    fn count_record(
        &mut self,
        counter: CounterSpec<'_>,
        matched: &MatchedRecord<'_>,
        context: &mut RecordContext<'_>,
    ) {
        self.make_room_for(&counter);
        let CounterSpec { key, rule, threshold, group_values } = counter;
        let DecodedRecord { raw, written, .. } = matched.record;
        let Some(count) = self.memory.count_or_insert(&key, rule, group_values, threshold.within) else {
            return;
        };
        let is_far_ahead =
            |newest: &i64| i128::from(newest - written.as_millisecond()) > SET_BACK.as_millis();
        let is_set_back = raw.time.is_none() && count.times.back().is_some_and(is_far_ahead);
        count.forget_future(if is_set_back { written } else { context.now });
        context.out.extend(count.end_if_quiet(&self.source, written));
        let is_reached = count.add(written, threshold.records, threshold.within);
        // A finding that a late record completes must not look so old that it ends at once.
        let newest = count.times.back().and_then(|time| Timestamp::from_millisecond(*time).ok());
        let written = newest.map_or(written, |newest| newest.max(written));
        if let Some(open) = &mut count.open {
            if is_reached {
                open.last = open.last.max(written);
            }
            return;
        }
        self.samples.store(&key, raw.original);
        if !is_reached {
            return;
        }
        let id = format!("{}/{}:{}:{key}", self.name, context.file, raw.offset);
        let open = ActiveFinding { id, since: written, last: written };
        context.out.push(Finding {
            per: count.group_values.clone(),
            labels: matched.masked_captures(context.hide),
            summary: finding_summary(rule, threshold),
            // Older samples lie outside of the rule's time window.
            lines: self.samples.take_newest(&key, threshold.records, context.hide),
            ..open.finding(&rule.name, rule.severity, &self.source)
        });
        count.open = Some(open);
    }

    /// Warns once for each log that the engine ignores the rest of a record.
    pub(super) fn note_long_record(&mut self) {
        if !std::mem::replace(&mut self.has_long_record, true) {
            tracing::warn!(
                log = self.name,
                "this log has a record above 64 KiB; rules miss matches in its rest"
            );
        }
    }

    /// Evicts other counters if the memory is full. Warns about that once for each log.
    fn make_room_for(&mut self, counter: &CounterSpec<'_>) {
        let has_evicted = self.memory.make_room(&counter.key, counter.threshold.records);
        if has_evicted && !self.has_warned_of_overflow {
            self.has_warned_of_overflow = true;
            tracing::warn!(
                log = self.name,
                rule = counter.rule.name,
                "this log has too many distinct values to count; dropping the oldest counters"
            );
        }
    }

    /// Handles a match of a rule that reports missing records: stores the time of the record, and
    /// ends the rule's finding.
    fn end_absence(
        &mut self,
        rule: &LogRule,
        max_gap: SignedDuration,
        written: Timestamp,
        out: &mut Vec<Finding>,
    ) {
        // Report if no record arrived for too long before this one. The periodic check misses such
        // a gap when the log is read late.
        self.check_absence(rule, max_gap, written, out);
        let Some(missing) = self.memory.missing.get_mut(&rule.name) else { return };
        missing.last = missing.last.max(written);
        let open = missing.open.take();
        out.extend(open.map(|open| open.end(&rule.name, rule.severity, &self.source, written)));
    }

    /// Reports a finding if no record matched the rule for too long.
    fn check_absence(
        &mut self,
        rule: &LogRule,
        max_gap: SignedDuration,
        now: Timestamp,
        out: &mut Vec<Finding>,
    ) {
        let initial = || AbsenceState { severity: rule.severity, last: now, open: None };
        let missing = self.memory.missing.entry(rule.name.clone()).or_insert_with(initial);
        let since = missing.last + max_gap;
        if missing.open.is_some() || now <= since {
            return;
        }
        let open =
            ActiveFinding { id: format!("{}/{}:{}", self.name, rule.name, missing.last), since, last: since };
        let summary = format!("No matching log line for {max_gap:#}.");
        out.push(Finding { summary, ..open.finding(&rule.name, rule.severity, &self.source) });
        missing.open = Some(open);
    }

    /// Reports missing records and findings that have ended.
    /// Call this about once per second when the log was read to its end.
    pub fn tick(&mut self, rules: &Arc<CompiledRules>, now: Timestamp, out: &mut Vec<Finding>) {
        if !self.uses_rules(rules) {
            self.load(rules);
        }
        self.check_all_absences(rules, now, out);
        self.memory.settle(&self.source, now, out);
    }

    /// Checks each rule that reports missing records. Forgets rules that no longer select this log.
    fn check_all_absences(&mut self, rules: &CompiledRules, now: Timestamp, out: &mut Vec<Finding>) {
        let mut old_absences = std::mem::take(&mut self.memory.missing);
        for (number, rule) in rules.all.iter().enumerate() {
            if let When::Missing(max_gap) = rule.rule.report
                && self.selected_rules.contains(number)
            {
                let name = &rule.rule.name;
                if let Some(mut missing) = old_absences.remove(name) {
                    // After the node's clock was set back, the last record can be in the future.
                    missing.last = missing.last.min(now);
                    self.memory.missing.insert(name.clone(), missing);
                }
                self.check_absence(&rule.rule, signed(max_gap), now, out);
            }
        }
        // End the findings of rules that were removed.
        for (name, AbsenceState { severity, open, .. }) in old_absences {
            out.extend(open.map(|open| open.end(&name, severity, &self.source, now)));
        }
    }

    /// Ends all findings, because the log has ended.
    pub fn end(&mut self, now: Timestamp, out: &mut Vec<Finding>) {
        self.memory.end(&self.source, now, out);
    }

    /// Finds the message pattern of a record. Reports new errors and new warnings.
    fn learn_pattern(&mut self, record: Record<'_>, text: &[u8], context: &mut RecordContext<'_>) {
        let message = record.format.message(record.text, text);
        if message.trim_ascii().is_empty() {
            return;
        }
        let is_error = || record.format.level(record.text).is_error();
        let index = match self.message_patterns.find_or_add(&message, is_error, context.hide) {
            PatternMatch::None => return,
            PatternMatch::Known(index) => index,
            PatternMatch::New(index) => {
                let level = record.format.level(record.text);
                self.pattern_stats.push(PatternStats::new(level, context.time_of(&record)));
                index
            }
        };
        let stats = &mut self.pattern_stats[index];
        stats.count += 1;
        let counter = stats.counter_key.as_ref().and_then(|key| self.memory.counts.get_mut(key));
        if let Some(open) = counter.and_then(|counter| counter.open.as_mut()) {
            open.last = context.now;
        } else if stats.is_watched {
            let record = DecodedRecord { raw: record, text, written: context.time_of(&record) };
            self.count_new_message(index, record, context);
        }
    }

    /// Reports a new error at once, and a new warning when it repeats.
    fn count_new_message(
        &mut self,
        pattern_index: usize,
        record: DecodedRecord<'_>,
        context: &mut RecordContext<'_>,
    ) {
        let stats = &mut self.pattern_stats[pattern_index];
        let (name, severity, threshold) = match stats.level {
            Level::Warning => (NEW_WARNING, NEW_WARNING_SEVERITY, NEW_WARNING_THRESHOLD),
            _ => (NEW_ERROR, NEW_ERROR_SEVERITY, NEW_ERROR_THRESHOLD),
        };
        let is_in_window = record.written.duration_since(stats.first_seen) <= threshold.within;
        // Only a warning needs further records, and only until its window closes.
        stats.is_watched = is_in_window && threshold.records > 1;
        if !is_in_window || record.written < self.since {
            return;
        }
        let rule = built_in_rule(name, severity);
        let message = mask_value(context.hide, self.message_patterns.text(pattern_index).as_bytes());
        let counter = CounterSpec::new(&rule, threshold, BTreeMap::from([("message".into(), message)]));
        stats.counter_key = Some(counter.key.clone());
        self.count_record(counter, &MatchedRecord { record, captures: None }, context);
    }

    /// Returns true if there are patterns that [`Log::take_patterns`] has not returned yet.
    pub fn has_new_patterns(&self) -> bool {
        self.pattern_stats.iter().any(|stats| stats.is_new)
    }

    /// Returns the message patterns that occurred since the last call, and resets their counts.
    pub fn take_patterns(&mut self, hide: fn(&str) -> String) -> Vec<Pattern> {
        let has_new = self.has_new_patterns();
        let mut patterns = Vec::new();
        for (index, stats) in self.pattern_stats.iter_mut().enumerate().filter(|(_, stats)| stats.count > 0) {
            stats.is_new = false;
            patterns.push(Pattern {
                text: mask_value(hide, self.message_patterns.text(index).as_bytes()),
                count: std::mem::take(&mut stats.count),
                is_error: stats.level.is_error(),
                first: stats.first_seen,
            });
        }
        // Start again when the list is full, because a full list cannot learn new patterns.
        if self.message_patterns.is_full() && !has_new {
            (self.message_patterns, self.pattern_stats) = Default::default();
        }
        patterns
    }
}

/// Returns a rule without conditions. It gives findings about new messages their name and severity.
fn built_in_rule(name: &str, severity: u8) -> LogRule {
    LogRule {
        name: name.into(),
        logs: None,
        pattern: None,
        tests: Vec::new(),
        after: Vec::new(),
        report: When::EACH,
        severity,
    }
}

fn finding_summary(rule: &LogRule, Threshold { records, within }: Threshold) -> String {
    match rule.name.as_str() {
        NEW_ERROR => "A new error message.".into(),
        NEW_WARNING => "A new warning that repeats.".into(),
        name if records == 1 => format!("A log line matched the rule \"{name}\"."),
        _ => format!("{records} log lines matched within {within:#}."),
    }
}
