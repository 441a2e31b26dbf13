//! Splits bytes into records, and passes each record to its log.

use super::{
    format::Format,
    log::{Log, RecordContext},
    record::{Framing, LogLine, Record, continues},
    rules::{CompiledRules, Set},
};
use crate::report::Finding;
use jiff::Timestamp;
use memchr::memchr;
use regex_automata::nfa::thompson::pikevm::Cache;
use std::sync::Arc;

/// Maximum length of a record in bytes. The engine ignores the rest of a longer record.
pub const MAX_RECORD_BYTES: usize = 64 * 1024;

/// Reads logs. Each thread needs its own engine.
pub struct Engine {
    rules: Arc<CompiledRules>,
    /// Masks secrets in everything that leaves the node.
    hide: fn(&str) -> String,
    candidates: Set,
    joined: Vec<u8>,
    cache: Option<Cache>,
    /// The number of matching records by rule.
    pub matches: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct ReadChunk<'a> {
    pub bytes: &'a [u8],
    pub framing: Framing,
    /// The id of the file.
    pub file: u64,
    /// The offset of `bytes` in the file.
    pub offset: u64,
    pub next: AfterInput,
    pub now: Timestamp,
}

/// What follows the bytes of a [`ReadChunk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterInput {
    /// More bytes follow soon, so the last record may continue.
    More,
    /// No bytes follow for now. The last record counts as complete if it ends with a newline.
    Quiet,
    /// The log has ended.
    End,
}

/// A record that may continue on the next line.
struct UnfinishedRecord<'a> {
    first: LogLine<'a>,
    format: Format,
    start: usize,
    /// The text of the record is in `joined`.
    is_joined: bool,
    is_cut: bool,
    /// The end of the record's last part, if the container runtime split a line.
    end: usize,
}

impl Engine {
    pub fn new(rules: Arc<CompiledRules>, hide: fn(&str) -> String) -> Engine {
        Engine {
            rules,
            hide,
            candidates: Set::default(),
            joined: Vec::new(),
            cache: None,
            matches: Vec::new(),
        }
    }

    /// Sets the rules. Logs use them from their next record.
    pub fn load(&mut self, rules: Arc<CompiledRules>) {
        self.rules = rules;
        self.matches.clear();
    }

    /// Reads records, and adds findings to `out`. Returns the number of processed bytes.
    /// The caller must pass the other bytes again, followed by new ones.
    /// If the input is longer than twice [`MAX_RECORD_BYTES`], the engine always processes a part
    /// of it.
    pub fn read(&mut self, log: &mut Log, input: ReadChunk<'_>, out: &mut Vec<Finding>) -> usize {
        if !log.has(&self.rules) {
            log.load(&self.rules);
        }
        log.last_read = input.now;
        let bytes = input.bytes;
        let mut at = 0;
        if log.memory.in_line {
            let end = memchr(b'\n', bytes);
            log.memory.in_line = end.is_none() && input.next != AfterInput::End;
            at = end.map_or(bytes.len(), |end| end + 1);
        }
        let mut context = RecordContext {
            hide: self.hide,
            file: input.file,
            now: input.now,
            cache: &mut self.cache,
            out,
            matches: &mut self.matches,
        };
        let (candidates, joined) = (&mut self.candidates, &mut self.joined);
        let mut judge = |log: &mut Log, pending: UnfinishedRecord<'_>, joined: &[u8]| {
            let ahead = &mut log.memory.ahead[usize::from(pending.first.is_error)];
            ahead.bytes = ahead.bytes.max(pending.end);
            let text = if pending.is_joined { joined } else { pending.first.text };
            let offset = input.offset + pending.start as u64;
            let record = Record { text, format: pending.format, time: pending.first.time, offset };
            log.judge(record, candidates, &mut context);
        };
        let mut pending: Option<UnfinishedRecord<'_>> = None;
        while at < bytes.len() {
            let (end, next) = match memchr(b'\n', &bytes[at..]) {
                Some(length) => (at + length, at + length + 1),
                None if input.next == AfterInput::End => (bytes.len(), bytes.len()),
                None if bytes.len() - at > MAX_RECORD_BYTES => {
                    log.memory.in_line = true;
                    (at + MAX_RECORD_BYTES, bytes.len())
                }
                None => break,
            };
            let line = input.framing.line(&bytes[at..end]);
            let start = std::mem::replace(&mut at, next);
            let stream = usize::from(line.is_error);
            let is_joined =
                |open: &UnfinishedRecord<'_>| open.first.is_error == line.is_error && start < open.end;
            if start < log.memory.ahead[stream].bytes || pending.as_ref().is_some_and(is_joined) {
                continue;
            }
            if log.memory.ahead[stream].in_line {
                log.memory.ahead[stream].in_line = line.is_cut;
                continue;
            }
            let format = Format::of(line.text);
            let is_more = pending.as_ref().is_some_and(|open| {
                let text = if open.is_joined { &joined[..] } else { open.first.text };
                open.first.is_error == line.is_error && continues((open.format, text), (format, line.text))
            });
            if let Some(open) = pending.as_mut().filter(|_| is_more) {
                join(open, joined, line);
            } else {
                if let Some(done) = pending.take() {
                    judge(log, done, &joined[..]);
                }
                let first = LogLine { text: &line.text[..line.text.len().min(MAX_RECORD_BYTES)], ..line };
                let new =
                    UnfinishedRecord { first, format, start, is_joined: false, is_cut: line.is_cut, end: 0 };
                if format.is_one_line() && !line.is_cut {
                    judge(log, new, &[]);
                } else {
                    pending = Some(new);
                }
            }
            let Some(open) = pending.as_mut().filter(|open| open.is_cut) else { continue };
            let mut from = at;
            while open.is_cut
                && let Some((part, end)) = next_part(input, from, line.is_error)
            {
                join(open, joined, part);
                (open.end, from) = (end, end);
            }
            if open.is_cut {
                let is_long = bytes.len() - open.start > MAX_RECORD_BYTES;
                if input.next == AfterInput::More && !is_long {
                    break;
                }
                log.memory.ahead[stream].in_line = is_long && input.next != AfterInput::End;
                if let Some(done) = pending.take() {
                    judge(log, done, &joined[..]);
                }
            }
        }
        let done = match pending {
            Some(last) if input.next == AfterInput::More && at - last.start <= MAX_RECORD_BYTES => last.start,
            Some(last) => {
                judge(log, last, &joined[..]);
                at
            }
            None => at,
        };
        for ahead in &mut log.memory.ahead {
            ahead.bytes = ahead.bytes.saturating_sub(done);
        }
        done
    }
}

/// Returns the next part of a line that the container runtime has split, and the end of this part.
/// Lines of the other stream (stdout or stderr) can come between the parts.
fn next_part(input: ReadChunk<'_>, mut at: usize, is_error: bool) -> Option<(LogLine<'_>, usize)> {
    while let Some(length) = memchr(b'\n', &input.bytes[at..]) {
        let line = input.framing.line(&input.bytes[at..at + length]);
        at += length + 1;
        if line.is_error == is_error {
            return Some((line, at));
        }
    }
    None
}

/// Appends a line to a record.
fn join(record: &mut UnfinishedRecord<'_>, joined: &mut Vec<u8>, line: LogLine<'_>) {
    if !record.is_joined {
        joined.clear();
        joined.extend_from_slice(record.first.text);
        record.is_joined = true;
    }
    if !record.is_cut {
        joined.push(b'\n');
    }
    let room = MAX_RECORD_BYTES.saturating_sub(joined.len());
    joined.extend_from_slice(&line.text[..line.text.len().min(room)]);
    record.is_cut = line.is_cut;
}
