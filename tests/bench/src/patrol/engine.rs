//! Measures the speed of the log engine.
//! If mtail and ripgrep are installed, they search the same log with the same expressions.

use super::workload::{RULES, free_text, message, pattern, word};
use jiff::Timestamp;
use patrol::{
    engine::{AfterInput, CompiledRules, Engine, Framing, Log, MAX_RECORD_BYTES, ReadChunk},
    rule::{LogRule, LogSource, When},
};
use std::{
    fmt::Write as _,
    fs, io,
    process::{Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};
use tests::figure::row;

const LINES: usize = 2_000_000;
/// mtail gets fewer lines, because it would need minutes for all of them.
const LINES_OF_MTAIL: usize = 50_000;
/// The target rate on two cores, in lines per second.
const RATE: u64 = 1_360_000;

pub fn measure() -> io::Result<()> {
    json();
    free();
    plain()
}

fn rules(count: usize) -> Arc<CompiledRules> {
    let rule = |number| LogRule {
        name: word(number),
        logs: None,
        pattern: Some(pattern(number)),
        tests: Vec::new(),
        after: Vec::new(),
        report: When::Seen { count: 100, within: Duration::from_secs(60), per: Vec::new() },
        severity: 3,
    };
    let rules: Vec<LogRule> = (0..count).map(rule).collect();
    Arc::new(CompiledRules::compile(&rules).unwrap_or_else(|error| unreachable!("{error}")))
}

fn json_lines(count: usize) -> Vec<u8> {
    let mut text = String::new();
    for line in 0..count {
        let _ = writeln!(
            text,
            r#"{{"time":"2026-01-31T12:00:00.{:03}Z","level":"info","logger":"shop.http","trace":"{:032x}","msg":"{}"}}"#,
            line % 1000,
            line * 7919,
            message(line)
        );
    }
    text.into_bytes()
}

struct Reader {
    engine: Engine,
    log: Log,
}

impl Reader {
    fn new(rules: &Arc<CompiledRules>) -> Reader {
        let log = Log::new("bench", LogSource::new(), Default::default(), Timestamp::MIN);
        Reader { engine: Engine::new(rules.clone(), str::to_string), log }
    }

    fn read(&mut self, bytes: &[u8]) {
        let (mut from, now, mut found) = (0, Timestamp::now(), Vec::new());
        while from < bytes.len() {
            let end = bytes.len().min(from + 4 * MAX_RECORD_BYTES);
            let next = if end == bytes.len() { AfterInput::Quiet } else { AfterInput::More };
            let input = ReadChunk {
                bytes: &bytes[from..end],
                framing: Framing::Lines,
                file: 0,
                offset: from as u64,
                next,
                now,
            };
            from += self.engine.read(&mut self.log, input, &mut found);
        }
    }
}

fn json() {
    let (rules, text) = (rules(RULES), json_lines(LINES));
    let half =
        text.len() / 2 + text[text.len() / 2..].iter().position(|byte| *byte == b'\n').unwrap_or(0) + 1;
    let began = Instant::now();
    std::thread::scope(|scope| {
        for part in [&text[..half], &text[half..]] {
            let rules = &rules;
            scope.spawn(move || Reader::new(rules).read(part));
        }
    });
    let rate = LINES as f64 / began.elapsed().as_secs_f64();
    row("JSON lines, 500 rules, two threads: lines per second", format!("{rate:.0}"), ">= 1,360,000");

    // Each millisecond, each thread gets its share of the lines.
    let batch = (RATE / 2 / 1000) as usize;
    let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
    let batches: Vec<Vec<u8>> = lines.chunks(batch).take(1500).map(<[&[u8]]>::concat).collect();
    let delays = std::thread::scope(|scope| {
        let threads = [0, 1].map(|_| {
            scope.spawn(|| {
                let (mut reader, began) = (Reader::new(&rules), Instant::now());
                let delay = |(number, batch): (usize, &Vec<u8>)| {
                    let arrives = Duration::from_millis(number as u64);
                    std::thread::sleep(arrives.saturating_sub(began.elapsed()));
                    reader.read(batch);
                    (began.elapsed() - arrives).as_secs_f64() * 1000.0
                };
                batches.iter().enumerate().map(delay).collect::<Vec<f64>>()
            })
        });
        threads.map(|thread| thread.join().unwrap_or_default()).concat()
    });
    let mut delays = delays;
    delays.sort_by(f64::total_cmp);
    let p99 = delays[delays.len() * 99 / 100];
    row("  p99 of the delay at 1,360,000 lines per second", format!("{p99:.1} ms"), "<= 5 ms");
}

/// Returns a message of a known pattern in which three words vary freely.
fn partly_free_text(line: usize) -> String {
    let text = free_text(line);
    let words: Vec<&str> = text.split(' ').collect();
    format!("user {} has searched for {} {} in the catalogue of the shop", words[0], words[1], words[2])
}

fn free() {
    for (which, message) in [("all", free_text as fn(usize) -> String), ("some", partly_free_text)] {
        let text: String = (0..LINES).fold(String::new(), |text, line| text + &message(line) + "\n");
        let (mut reader, began) = (Reader::new(&rules(1)), Instant::now());
        reader.read(text.as_bytes());
        let rate = LINES as f64 / began.elapsed().as_secs_f64();
        let figure = format!("{which} words vary freely, one rule, one thread: lines per second");
        row(&figure, format!("{rate:.0}"), ">= 1,000,000");
    }
}

fn plain() -> io::Result<()> {
    let folder = tempfile::tempdir()?;
    let text: String = (0..LINES).fold(String::new(), |text, line| text + &message(line) + "\n");
    let (log, short) = (folder.path().join("app.log"), folder.path().join("short.log"));
    fs::write(&log, &text)?;
    fs::write(&short, text.lines().take(LINES_OF_MTAIL).map(|line| format!("{line}\n")).collect::<String>())?;
    let mut reader = Reader::new(&rules(RULES));
    let began = Instant::now();
    reader.read(text.as_bytes());
    let own = LINES as f64 / began.elapsed().as_secs_f64();

    let patterns = folder.path().join("patterns");
    fs::write(&patterns, (0..RULES).map(|rule| pattern(rule) + "\n").collect::<String>())?;
    let mut ripgrep = Command::new("rg");
    ripgrep.args(["--threads=1", "--count", "--file"]).arg(&patterns).arg(&log);
    let ripgrep = timed(&mut ripgrep).map(|took| LINES as f64 / took.as_secs_f64());

    let programs = folder.path().join("programs");
    fs::create_dir(&programs)?;
    let program =
        |rule| format!("counter found_{0}\n/{1}/ {{\n  found_{0}++\n}}\n", word(rule), pattern(rule));
    fs::write(programs.join("all.mtail"), (0..RULES).map(program).collect::<String>())?;
    let mut mtail = Command::new("mtail");
    mtail
        .env("GOMAXPROCS", "1")
        .args(["--one_shot", "--logtostderr", "--progs"])
        .arg(&programs)
        .arg("--logs")
        .arg(&short);
    let mtail = timed(&mut mtail).map(|took| LINES_OF_MTAIL as f64 / took.as_secs_f64());

    row("plain text, 500 expressions, one thread: lines per second", format!("{own:.0}"), "");
    for (name, peer, target) in [("ripgrep", ripgrep, ">= 0.8"), ("mtail", mtail, ">= 10")] {
        match peer {
            Some(peer) => {
                row(&format!("  {name}, {}", version(name)), format!("{peer:.0}"), "");
                row(&format!("  ratio to {name}"), format!("{:.2}", own / peer), target);
            }
            None => println!("  {name} is not installed: apt-get install {name}"),
        }
    }
    Ok(())
}

/// Returns how long the program runs, or `None` if it is not installed.
fn timed(command: &mut Command) -> Option<Duration> {
    let began = Instant::now();
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status().ok()?;
    Some(began.elapsed())
}

fn version(program: &str) -> String {
    let program = if program == "ripgrep" { "rg" } else { program };
    let output = Command::new(program).arg("--version").output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    text.lines().next().unwrap_or("unknown version").chars().take(40).collect()
}
