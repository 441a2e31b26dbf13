//! The state of one log, and how the engine processes a record.

use super::{
    format::Level,
    mask::personal,
    memory::{AbsenceState, ActiveFinding, Memory, key},
    record::Record,
    rules::{CompiledRule, CompiledRules, Set, signed},
};
use crate::{
    patterns::{Groups, PatternMatch},
    report::{Finding, NEW_ERROR, NEW_WARNING, Pattern},
    rule::{LogRule, LogSource, When},
};
use jiff::{SignedDuration, Timestamp};
use memchr::memmem;
use regex_automata::{PatternID, nfa::thompson::pikevm::Cache, util::captures::Captures};
use std::{
    borrow::Cow,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// Maximum number of records that a finding shows.
const MAX_LINES: usize = 5;
/// Maximum length of a record in a finding, in bytes.
const MAX_LINE_BYTES: usize = 500;
/// Maximum number of records of one log that are kept for later findings.
const MAX_SAMPLES: usize = 50;
/// Maximum length of a field value in a finding, in bytes.
const MAX_VALUE_BYTES: usize = 200;
/// A new warning is reported when it was written this many times within [`REPEAT_WINDOW`].
const WARNING_REPEATS: usize = 10;
const REPEAT_WINDOW: SignedDuration = SignedDuration::from_mins(10);
/// Severities of the findings about new messages, from 1 (lowest) to 5.
const NEW_WARNING_SEVERITY: u8 = 2;
const NEW_ERROR_SEVERITY: u8 = 3;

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
    rules: Arc<CompiledRules>,
    /// The rules whose filter selects this log.
    selected_rules: Set,
    groups: Groups,
    /// The statistics of each pattern in `groups`, at the same index.
    pattern_counts: Vec<PatternCount>,
    /// The last records that matched a rule.
    samples: VecDeque<SampleLine>,
    /// Whether the warning about too many counts has been logged.
    has_warned_of_overflow: bool,
}

/// The text of a record that a later finding may show. It is not masked yet.
struct SampleLine {
    /// The key of the counter that counted the record.
    key: String,
    text: String,
}

/// A finding needs `records` matching records within the period `within`.
struct Threshold {
    records: usize,
    within: SignedDuration,
}

/// Statistics of a message pattern since the last call of [`Log::patterns`].
struct PatternCount {
    count: u64,
    first: Timestamp,
    level: Level,
    /// Whether the next record with this pattern can cause a finding.
    is_watched: bool,
    /// The key of the finding about this pattern.
    reported: Option<String>,
    /// Whether [`Log::patterns`] has not returned this pattern yet.
    is_new: bool,
}

/// Data that all records of one call share.
pub(super) struct RecordContext<'a> {
    pub hide: fn(&str) -> String,
    /// The id of the file.
    pub file: u64,
    pub now: Timestamp,
    pub cache: &'a mut Option<Cache>,
    pub out: &'a mut Vec<Finding>,
    /// Match counts, indexed by rule number.
    pub matches: &'a mut Vec<u64>,
}

impl RecordContext<'_> {
    /// Returns when a record was written, but never a time in the future.
    fn time_of(&self, record: &Record<'_>) -> Timestamp {
        record.written(self.now).min(self.now)
    }
}

/// Masks secrets and personal data, then truncates the text. Masking comes first, because it would
/// not recognise a truncated secret.
fn mask(hide: fn(&str) -> String, text: &[u8], max_bytes: usize) -> String {
    let mut end = text.len().min(2 * max_bytes);
    // If the text is cut at `end`, drop the last word, because it may be incomplete.
    if end == 2 * max_bytes {
        let is_separator = |byte: &u8| b" \t\n\"',;".contains(byte);
        end = text[..end].iter().rposition(is_separator).unwrap_or(end);
    }
    let mut text = personal(&hide(&String::from_utf8_lossy(&text[..end])));
    text.truncate(text.floor_char_boundary(max_bytes));
    text
}

/// Masks a named group or a field. Often only the text around a value shows that it is a secret, as
/// in `token=abc`. `sources` are the texts that the value can come from.
fn mask_field(hide: fn(&str) -> String, name: &str, value: &[u8], sources: [&[u8]; 2]) -> String {
    let text = String::from_utf8_lossy(value);
    // No source contains a value that was decoded from escape sequences.
    let around = match sources.into_iter().find(|source| memmem::find(source, value).is_some()) {
        Some(source) => String::from_utf8_lossy(source),
        None => Cow::Owned(format!("{name}=\"{text}\"")),
    };
    if hide(&around).contains(&hide(&text)) { mask(hide, value, MAX_VALUE_BYTES) } else { "(hidden)".into() }
}

impl Log {
    pub fn new(name: impl Into<String>, source: LogSource, memory: Memory, since: Timestamp) -> Log {
        Log {
            name: name.into(),
            source,
            memory,
            since,
            last_read: Timestamp::MIN,
            rules: Arc::default(),
            selected_rules: Set::default(),
            groups: Groups::default(),
            pattern_counts: Vec::new(),
            samples: VecDeque::new(),
            has_warned_of_overflow: false,
        }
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
        self.learn(record, &text, context);
        if self.selected_rules.is_empty() {
            return;
        }
        let rules = self.rules.clone();
        rules.candidates(record.text, &text, candidates);
        candidates.intersect_with(&self.selected_rules);
        if candidates.is_empty() {
            return;
        }
        let written = context.time_of(&record);
        if written < self.since {
            return;
        }
        for number in candidates.numbers() {
            match rules.all.get(number) {
                Some(rule) => self.apply(rule, &record, &text, written, number, context),
                // The numbers after the last rule belong to the patterns of `after` conditions.
                None => {
                    let pattern = &rules.after_patterns[number - rules.all.len()];
                    if pattern.find(&text, context.cache).is_some() {
                        self.memory.marks.insert(pattern.text.clone(), written);
                    }
                }
            }
        }
    }

    /// Counts a record for a rule if the rule matches.
    fn apply(
        &mut self,
        rule: &CompiledRule,
        record: &Record<'_>,
        text: &[u8],
        written: Timestamp,
        number: usize,
        context: &mut RecordContext<'_>,
    ) {
        let mut groups = None;
        if let Some(pattern) = &rule.pattern {
            let Some(found) = pattern.find(text, context.cache) else { return };
            groups = Some(found);
        }
        let field = |name: &str| field(name, groups.as_ref(), text, record);
        if !rule.tests.iter().all(|test| test.holds(&field(&test.field))) {
            return;
        }
        let last_matches = &self.memory.marks;
        let is_after = |(index, within): &(usize, SignedDuration)| {
            let last = last_matches.get(&self.rules.after_patterns[*index].text);
            last.is_some_and(|last| written.duration_since(*last) <= *within)
        };
        if !rule.after.iter().all(is_after) {
            return;
        }
        if context.matches.len() <= number {
            context.matches.resize(number + 1, 0);
        }
        context.matches[number] += 1;
        match &rule.rule.report {
            When::Missing(lasting) => self.end_absence(&rule.rule, signed(*lasting), written, context),
            When::Seen { count, within, per } => {
                let hide = context.hide;
                let masked = |name: &str| {
                    (name.to_string(), mask_field(hide, name, &field(name), [record.text, text]))
                };
                let masked_alone = |name: &String| (name.clone(), mask(hide, &field(name), MAX_VALUE_BYTES));
                let values: BTreeMap<String, String> = per.iter().map(masked_alone).collect();
                // Masking the whole record is slow. Skip it for values that already have a counter,
                // because they were checked when the counter was created.
                let per = match self.memory.counts.contains_key(&key(&rule.rule.name, &values)) {
                    true => values,
                    false => per.iter().map(|name| masked(name)).collect(),
                };
                let labels = || {
                    let groups = groups.iter().map(Captures::group_info);
                    let names = groups.flat_map(|groups| groups.pattern_names(PatternID::ZERO).flatten());
                    names.map(masked).collect()
                };
                let threshold = Threshold { records: *count as usize, within: signed(*within) };
                self.count(&rule.rule, threshold, per, labels, record, written, context);
            }
        }
    }

    /// Adds a record to the counter for `rule` and the values `per`. Reports a finding when the
    /// counter reaches the threshold. Only a new finding calls `labels`, because masking is slow.
    #[expect(clippy::too_many_arguments, reason = "each is a part of one record")]
    fn count(
        &mut self,
        rule: &LogRule,
        Threshold { records: need, within }: Threshold,
        per: BTreeMap<String, String>,
        labels: impl Fn() -> BTreeMap<String, String>,
        record: &Record<'_>,
        written: Timestamp,
        context: &mut RecordContext<'_>,
    ) {
        let key = key(&rule.name, &per);
        if self.memory.make_room(&key, need) && !std::mem::replace(&mut self.has_warned_of_overflow, true) {
            tracing::warn!(
                log = self.name,
                rule = rule.name,
                "this log has too many distinct values to count; dropping the oldest counters"
            );
        }
        let Some(count) = self.memory.count(&key, rule, per, within) else { return };
        context.out.extend(count.settle(&self.source, written));
        let is_reached = count.add(written, need, within);
        if let Some(open) = &mut count.open {
            if is_reached {
                open.last = written;
            }
            return;
        }
        keep_sample(&mut self.samples, &key, record.text);
        if !is_reached {
            return;
        }
        let (own, others): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.samples).into_iter().partition(|sample| sample.key == key);
        self.samples = others;
        // A finding shows only records within the rule's time window.
        let lines = own.iter().skip(own.len().saturating_sub(need));
        let id = format!("{}/{}:{}:{key}", self.name, context.file, record.offset);
        let open = ActiveFinding { id, since: written, last: written };
        let summary = match need {
            _ if rule.name == NEW_ERROR => "A new error message.".into(),
            _ if rule.name == NEW_WARNING => "A new warning that repeats.".into(),
            1 => format!("A log line matched the rule \"{}\".", rule.name),
            _ => format!("{need} log lines matched within {within:#}."),
        };
        let finding = Finding {
            per: count.per.clone(),
            labels: labels(),
            summary,
            lines: lines.map(|line| mask(context.hide, line.text.as_bytes(), MAX_LINE_BYTES)).collect(),
            ..open.finding(&rule.name, rule.severity, &self.source)
        };
        count.open = Some(open);
        context.out.push(finding);
    }

    /// Stores the time of a record, for a rule that reports missing records.
    fn end_absence(
        &mut self,
        rule: &LogRule,
        lasting: SignedDuration,
        written: Timestamp,
        context: &mut RecordContext<'_>,
    ) {
        // Report if no record arrived for too long before this one. The periodic check misses such
        // a gap when the log is read late.
        self.check_absence(rule, lasting, written, context.out);
        let Some(missing) = self.memory.missing.get_mut(&rule.name) else { return };
        missing.last = missing.last.max(written);
        let open = missing.open.take();
        context.out.extend(open.map(|open| open.end(&rule.name, rule.severity, &self.source, written)));
    }

    /// Reports a finding if no record matched the rule for too long.
    fn check_absence(
        &mut self,
        rule: &LogRule,
        lasting: SignedDuration,
        now: Timestamp,
        out: &mut Vec<Finding>,
    ) {
        let new = || AbsenceState { severity: rule.severity, last: now, open: None };
        let missing = self.memory.missing.entry(rule.name.clone()).or_insert_with(new);
        let since = missing.last + lasting;
        if missing.open.is_some() || now <= since {
            return;
        }
        let open =
            ActiveFinding { id: format!("{}/{}:{}", self.name, rule.name, missing.last), since, last: since };
        let summary = format!("No matching log line for {lasting:#}.");
        out.push(Finding { summary, ..open.finding(&rule.name, rule.severity, &self.source) });
        missing.open = Some(open);
    }

    /// Reports missing records and findings that have ended.
    /// Call this about once per second when the log was read to its end.
    pub fn tick(&mut self, rules: &Arc<CompiledRules>, now: Timestamp, out: &mut Vec<Finding>) {
        if !self.uses_rules(rules) {
            self.load(rules);
        }
        let mut before = std::mem::take(&mut self.memory.missing);
        for (number, rule) in rules.all.iter().enumerate() {
            if let When::Missing(lasting) = rule.rule.report
                && self.selected_rules.contains(number)
            {
                let name = &rule.rule.name;
                if let Some(mut missing) = before.remove(name) {
                    // After the node's clock was set back, the last record can be in the future.
                    missing.last = missing.last.min(now);
                    self.memory.missing.insert(name.clone(), missing);
                }
                self.check_absence(&rule.rule, signed(lasting), now, out);
            }
        }
        // End the findings of rules that were removed.
        for (name, AbsenceState { severity, open, .. }) in before {
            out.extend(open.map(|open| open.end(&name, severity, &self.source, now)));
        }
        self.memory.settle(&self.source, now, out);
    }

    /// Ends all findings, because the log has ended.
    pub fn end(&mut self, now: Timestamp, out: &mut Vec<Finding>) {
        self.memory.end(&self.source, now, out);
    }

    /// Finds the message pattern of a record. Reports new errors and new warnings.
    fn learn(&mut self, record: Record<'_>, text: &[u8], context: &mut RecordContext<'_>) {
        let message = record.format.message(record.text, text);
        if message.trim_ascii().is_empty() {
            return;
        }
        let at = match self.groups.place(&message, context.hide) {
            PatternMatch::None => return,
            PatternMatch::Known(at) => at,
            PatternMatch::New(at) => {
                let level = record.format.level(record.text);
                let first = context.time_of(&record);
                let is_watched = level != Level::Other;
                self.pattern_counts.push(PatternCount {
                    count: 0,
                    first,
                    level,
                    is_watched,
                    reported: None,
                    is_new: true,
                });
                at
            }
        };
        let seen = &mut self.pattern_counts[at];
        seen.count += 1;
        let reported = seen.reported.as_ref().and_then(|key| self.memory.counts.get_mut(key));
        if let Some(open) = reported.and_then(|count| count.open.as_mut()) {
            open.last = context.now;
        } else if seen.is_watched {
            self.count_new_message(at, record, context);
        }
    }

    /// Reports a new error at once, and a new warning when it repeats.
    fn count_new_message(&mut self, at: usize, record: Record<'_>, context: &mut RecordContext<'_>) {
        let seen = &mut self.pattern_counts[at];
        let (name, severity, need, within) = match seen.level {
            Level::Warning => (NEW_WARNING, NEW_WARNING_SEVERITY, WARNING_REPEATS, REPEAT_WINDOW),
            _ => (NEW_ERROR, NEW_ERROR_SEVERITY, 1, SignedDuration::ZERO),
        };
        let written = context.time_of(&record);
        let is_in_window = written.duration_since(seen.first) <= within;
        seen.is_watched = is_in_window && need > 1;
        if !is_in_window || written < self.since {
            return;
        }
        let rule = LogRule {
            name: name.into(),
            logs: None,
            pattern: None,
            tests: Vec::new(),
            after: Vec::new(),
            report: When::EACH,
            severity,
        };
        let message = mask(context.hide, self.groups.text(at).as_bytes(), MAX_VALUE_BYTES);
        let per = BTreeMap::from([("message".to_string(), message)]);
        seen.reported = Some(key(name, &per));
        self.count(&rule, Threshold { records: need, within }, per, BTreeMap::new, &record, written, context);
    }

    /// Returns true if there are patterns that [`Log::patterns`] has not returned yet.
    pub fn has_new_patterns(&self) -> bool {
        self.pattern_counts.iter().any(|seen| seen.is_new)
    }

    /// Returns the message patterns since the last call.
    pub fn patterns(&mut self, hide: fn(&str) -> String) -> Vec<Pattern> {
        let has_new = self.has_new_patterns();
        let mut patterns = Vec::new();
        for (at, seen) in self.pattern_counts.iter_mut().enumerate().filter(|(_, seen)| seen.count > 0) {
            let text = mask(hide, self.groups.text(at).as_bytes(), MAX_VALUE_BYTES);
            let count = std::mem::take(&mut seen.count);
            seen.is_new = false;
            let is_error = seen.level == Level::Error;
            patterns.push(Pattern { text, count, is_error, first: seen.first });
        }
        // Clear the list of patterns when it is full, because a full list cannot learn new
        // patterns.
        if self.groups.is_full() && !has_new {
            (self.groups, self.pattern_counts) = Default::default();
        }
        patterns
    }
}

/// Keeps the text of a record. If the counter `key` or the whole log has too many samples, drops
/// the oldest of them.
fn keep_sample(samples: &mut VecDeque<SampleLine>, key: &str, text: &[u8]) {
    let of_counter: Vec<usize> = (0..samples.len()).filter(|at| samples[*at].key == key).collect();
    if of_counter.len() == MAX_LINES {
        samples.remove(of_counter[0]);
    } else if samples.len() == MAX_SAMPLES {
        samples.pop_front();
    }
    let text = String::from_utf8_lossy(&text[..text.len().min(2 * MAX_LINE_BYTES)]).into_owned();
    samples.push_back(SampleLine { key: key.to_string(), text });
}

/// Returns a named group of the expression, or a field of the record. Empty if neither exists.
fn field<'a>(name: &str, groups: Option<&Captures>, text: &'a [u8], record: &Record<'a>) -> Cow<'a, [u8]> {
    let group = groups.and_then(|groups| groups.get_group_by_name(name)).map(|group| text[group].into());
    group.or_else(|| record.format.field(record.text, name)).unwrap_or_default()
}
