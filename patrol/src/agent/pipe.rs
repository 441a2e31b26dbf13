//! Reads logs that arrive as a stream: standard input and journald.

use super::positions::Position;
use crate::{
    engine::{AfterInput, Engine, Framing, Log, MAX_RECORD_BYTES, Memory, ReadChunk},
    report::Finding,
    rule::LogSource,
};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::{
    collections::HashMap,
    io::{self, Read},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, TryRecvError, sync_channel},
};

/// How many chunks can wait for the engine. If the queue is full, the sender waits.
const CHUNKS: usize = 8;
/// Maximum length of a journald entry in bytes. The agent skips longer entries, because any user of
/// the node can write huge ones.
const LONGEST_ENTRY: usize = 1024 * 1024;
/// Maximum number of systemd units that the agent follows at the same time. The limit is needed
/// because each login and each cron job has its own unit.
const UNITS: usize = 500;

pub struct Pipe {
    chunks: Receiver<Vec<u8>>,
    /// Received bytes that the engine has not processed yet.
    rest: Vec<u8>,
    /// The position of `rest` in the stream.
    offset: u64,
    /// Identifies the stream in the ids of findings.
    file: u64,
    logs: HashMap<String, Log>,
    kind: PipeSource,
    pub has_ended: bool,
    pub has_changed: bool,
}

enum PipeSource {
    Input,
    /// Follows journald. `cursor` identifies the last entry that was read.
    Journal {
        journalctl: Child,
        cursor: String,
        node: String,
    },
}

/// A journald entry, with the needed fields only.
/// journald writes a message with control characters as a list of bytes.
#[derive(Deserialize)]
struct JournalEntry {
    #[serde(rename = "__CURSOR")]
    cursor: String,
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    time: String,
    #[serde(rename = "_SYSTEMD_UNIT", default)]
    unit: String,
    #[serde(rename = "SYSLOG_IDENTIFIER", default)]
    program: Value,
    #[serde(rename = "MESSAGE", default)]
    message: Value,
}

pub const JOURNAL: &str = "journal";

impl Pipe {
    pub fn input(log: Log, now: Timestamp) -> Pipe {
        let logs = HashMap::from([(String::new(), log)]);
        Pipe::new(io::stdin(), PipeSource::Input, logs, now.as_microsecond() as u64)
    }

    /// Follows journald after the entry `cursor`. An empty cursor means: only new entries.
    pub fn journal(node: &str, cursor: String, logs: HashMap<String, Log>) -> io::Result<Pipe> {
        let mut command = Command::new("journalctl");
        command.args(["--follow", "--output=json", "--all"]);
        command.arg("--output-fields=MESSAGE,PRIORITY,_SYSTEMD_UNIT,SYSLOG_IDENTIFIER");
        match cursor.is_empty() {
            true => command.arg("--lines=0"),
            false => command.arg(format!("--after-cursor={cursor}")),
        };
        let mut journalctl = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let output = journalctl.stdout.take().ok_or_else(|| io::Error::other("journalctl has no output"))?;
        let kind = PipeSource::Journal { journalctl, cursor, node: node.into() };
        Ok(Pipe::new(output, kind, logs, 0))
    }

    /// Starts `journalctl` again. Does nothing for standard input.
    pub fn restart(&mut self) -> io::Result<()> {
        let PipeSource::Journal { cursor, node, .. } = &self.kind else { return Ok(()) };
        let mut new = Pipe::journal(node, cursor.clone(), HashMap::new())?;
        std::mem::swap(&mut new.logs, &mut self.logs);
        new.has_changed = self.has_changed;
        *self = new;
        Ok(())
    }

    fn new(
        mut from: impl Read + Send + 'static,
        kind: PipeSource,
        logs: HashMap<String, Log>,
        file: u64,
    ) -> Pipe {
        let (send, chunks) = sync_channel(CHUNKS);
        std::thread::spawn(move || {
            let mut chunk = vec![0; MAX_RECORD_BYTES];
            // The loop ends with the stream, or when the agent drops the receiver.
            while let Ok(length @ 1..) = from.read(&mut chunk)
                && send.send(chunk[..length].to_vec()).is_ok()
            {}
        });
        Pipe { chunks, rest: Vec::new(), offset: 0, file, logs, kind, has_ended: false, has_changed: false }
    }

    /// Processes the received bytes. Returns true if there may be more.
    pub fn read(&mut self, engine: &mut Engine, now: Timestamp, out: &mut Vec<Finding>) -> bool {
        let next = match self.chunks.try_recv() {
            Ok(chunk) => {
                self.rest.extend(chunk);
                AfterInput::More
            }
            Err(TryRecvError::Empty) => AfterInput::Quiet,
            Err(TryRecvError::Disconnected) => AfterInput::End,
        };
        self.has_ended = next == AfterInput::End;
        let done = match &mut self.kind {
            PipeSource::Journal { cursor, node, .. } => {
                let mut done = 0;
                for line in
                    self.rest.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"))
                {
                    done += line.len();
                    let Ok(entry) = serde_json::from_slice::<JournalEntry>(line) else { continue };
                    let program = entry.program.as_str().unwrap_or(JOURNAL);
                    let unit = if entry.unit.is_empty() { program } else { &entry.unit };
                    while self.logs.len() >= UNITS && !self.logs.contains_key(unit) {
                        forget(&mut self.logs, now, out);
                    }
                    let log = self.logs.entry(unit.to_string()).or_insert_with(|| unit_log(node, unit));
                    let text = if entry.message.is_array() { with_text(line) } else { None };
                    let (bytes, framing) = (text.as_deref().unwrap_or(line), Framing::Lines);
                    let (offset, next) = (entry.time.parse().unwrap_or(0), AfterInput::End);
                    engine.read(log, ReadChunk { bytes, framing, file: 0, offset, next, now }, out);
                    *cursor = entry.cursor;
                }
                // Drop an entry that is too long. Its remainder arrives later, and is skipped as
                // invalid JSON.
                if self.rest.len() - done > LONGEST_ENTRY {
                    tracing::warn!("skipped a journald entry that is longer than 1 MiB");
                    done = self.rest.len();
                }
                done
            }
            PipeSource::Input => {
                let Some(log) = self.logs.get_mut("") else { return false };
                let (framing, offset) = (Framing::of(&self.rest), self.offset);
                engine.read(
                    log,
                    ReadChunk { bytes: &self.rest, framing, file: self.file, offset, next, now },
                    out,
                )
            }
        };
        self.rest.drain(..done);
        self.offset += done as u64;
        self.has_changed |= done > 0;
        next == AfterInput::More
    }

    pub fn logs(&mut self) -> impl Iterator<Item = &mut Log> {
        self.logs.values_mut()
    }

    /// Returns where to continue after a restart. Standard input has no position.
    pub fn positions(&self) -> Vec<Position> {
        let PipeSource::Journal { cursor, .. } = &self.kind else { return Vec::new() };
        let position = |log: &Log| Position {
            log: log.name.clone(),
            source: log.source.clone(),
            memory: log.memory.clone(),
            ..Position::default()
        };
        let journal = Position { log: JOURNAL.into(), cursor: cursor.clone(), ..Position::default() };
        // Most units have no state to store.
        let logs = self.logs.values().filter(|log| log.memory != Memory::default());
        logs.map(position).chain([journal]).collect()
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        if let PipeSource::Journal { journalctl, .. } = &mut self.kind {
            let _ = journalctl.kill();
            let _ = journalctl.wait();
        }
    }
}

/// Stops following the unit that was silent for longest, and ends its findings.
fn forget(logs: &mut HashMap<String, Log>, now: Timestamp, out: &mut Vec<Finding>) {
    let oldest = logs.iter().min_by_key(|(_, log)| log.last_read).map(|(unit, _)| unit.clone());
    if let Some(mut log) = oldest.and_then(|unit| logs.remove(&unit)) {
        log.end(now, out);
    }
}

/// Converts the message of a journald entry from a list of bytes to text.
fn with_text(line: &[u8]) -> Option<Vec<u8>> {
    let mut entry: Value = serde_json::from_slice(line).ok()?;
    let message: Vec<u8> = serde_json::from_value(entry["MESSAGE"].take()).ok()?;
    entry["MESSAGE"] = String::from_utf8_lossy(&message).into();
    serde_json::to_vec(&entry).ok()
}

/// Creates the log of a systemd unit.
fn unit_log(node: &str, unit: &str) -> Log {
    let source = LogSource::from([("node".into(), node.into()), ("unit".into(), unit.into())]);
    Log::new(format!("{JOURNAL}/{unit}"), source, Default::default(), Timestamp::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: usize, message: impl Into<Value>) -> String {
        let entry = serde_json::json!({
            "__CURSOR": number.to_string(),
            "__REALTIME_TIMESTAMP": number.to_string(),
            "_SYSTEMD_UNIT": format!("session-{number}.scope"),
            "MESSAGE": message.into(),
        });
        format!("{entry}\n")
    }

    fn journal(text: String) -> Pipe {
        let journalctl = Command::new("true").spawn().unwrap();
        let kind = PipeSource::Journal { journalctl, cursor: String::new(), node: "worker-1".into() };
        Pipe::new(io::Cursor::new(text), kind, HashMap::new(), 0)
    }

    #[test]
    fn a_message_with_colours_is_read_as_text() {
        let mut pipe = journal(entry(1, b"\x1b[31merror:\x1b[0m no space left".to_vec()));
        let (mut engine, mut found) = (Engine::new(Default::default(), str::to_string), Vec::new());
        while !pipe.has_ended {
            pipe.read(&mut engine, Timestamp::now(), &mut found);
        }
        assert_eq!(found[0].per["message"], "no space left");
    }

    #[test]
    fn long_entries_and_many_units_do_not_fill_the_memory() {
        let mut text = entry(0, "x".repeat(3 * LONGEST_ENTRY));
        (1..=2 * UNITS).for_each(|number| text.push_str(&entry(number, "an error")));
        let mut pipe = journal(text);
        let (mut engine, mut found) = (Engine::new(Default::default(), str::to_string), Vec::new());
        while !pipe.has_ended {
            pipe.read(&mut engine, Timestamp::now(), &mut found);
            assert!(pipe.rest.len() <= LONGEST_ENTRY && pipe.logs.len() <= UNITS);
        }
        assert_eq!(pipe.positions().last().unwrap().cursor, (2 * UNITS).to_string());
        assert!(found.iter().all(|finding| finding.source["node"] == "worker-1"));
        let new = found.iter().filter(|finding| finding.ended.is_none());
        assert_eq!(new.count(), 2 * UNITS, "also the first line of a unit counts");
    }
}
