//! Tests of log rules on whole logs.

use jiff::{SignedDuration, Timestamp};
use patrol::{
    engine::{AfterInput, CompiledRules, Engine, Framing, Log, MAX_RECORD_BYTES, ReadChunk},
    report::{Finding, NEW_ERROR, NEW_WARNING},
    rule::{After, FieldOperator, FieldTest, FieldValue, LogRule, LogSource, When},
};
use proptest::prelude::*;
use std::{sync::Arc, time::Duration};

pub fn rule(name: &str, pattern: &str) -> LogRule {
    LogRule {
        name: name.into(),
        logs: None,
        pattern: Some(pattern.into()),
        tests: Vec::new(),
        after: Vec::new(),
        report: When::EACH,
        severity: 4,
    }
}

pub fn seen(count: u32, seconds: u64, per: &[&str]) -> When {
    let per = per.iter().map(|name| name.to_string()).collect();
    When::Seen { count, within: Duration::from_secs(seconds), per }
}

fn now() -> Timestamp {
    "2026-01-31T12:00:00Z".parse().unwrap()
}

pub fn at(seconds: i64) -> Timestamp {
    now() + SignedDuration::from_secs(seconds)
}

/// Reads one log with the given rules. Findings about new messages are kept separately.
pub struct Reading {
    pub rules: Arc<CompiledRules>,
    pub engine: Engine,
    pub log: Log,
    pub framing: Framing,
    offset: u64,
    pub found: Vec<Finding>,
    /// Findings about new messages.
    pub new: Vec<Finding>,
}

impl Reading {
    pub fn new(rules: &[LogRule]) -> Reading {
        let rules = Arc::new(CompiledRules::compile(rules).unwrap());
        let log = Log::new("a", LogSource::new(), Default::default(), Timestamp::MIN);
        Reading {
            engine: Engine::new(rules.clone(), |text| text.replace("hunter2", "(hidden)")),
            log,
            framing: Framing::Lines,
            rules,
            offset: 0,
            found: Vec::new(),
            new: Vec::new(),
        }
    }

    pub fn pass(&mut self, text: &[u8], next: AfterInput, now: Timestamp) -> usize {
        let input = ReadChunk { bytes: text, framing: self.framing, file: 1, offset: self.offset, next, now };
        let done = self.engine.read(&mut self.log, input, &mut self.found);
        self.offset += done as u64;
        self.new.extend(self.found.extract_if(.., |finding| finding.is_about_new_message()));
        done
    }

    /// Reads a long text in parts, as the agent does.
    fn read_long(&mut self, text: &[u8]) {
        let mut from = 0;
        while from < text.len() {
            let end = text.len().min(from + 4 * MAX_RECORD_BYTES);
            let next = if end == text.len() { AfterInput::Quiet } else { AfterInput::More };
            let done = self.pass(&text[from..end], next, at(0));
            assert!(done > 0);
            from += done;
        }
    }

    /// Reads a complete text, and returns the findings.
    pub fn read(&mut self, text: &str, now: Timestamp) -> Vec<Finding> {
        assert_eq!(self.pass(text.as_bytes(), AfterInput::Quiet, now), text.len());
        std::mem::take(&mut self.found)
    }

    pub fn tick(&mut self, now: Timestamp) -> Vec<Finding> {
        self.log.tick(&self.rules, now, &mut self.found);
        std::mem::take(&mut self.found)
    }
}

#[test]
fn a_rule_finds_slow_upstreams_after_a_retry_once_there_are_enough() {
    let slow = LogRule {
        tests: vec![FieldTest {
            field: "took".into(),
            operator: FieldOperator::Greater,
            value: FieldValue::Duration(Duration::from_secs(10)),
        }],
        after: vec![After { pattern: "retry=3".into(), within: Duration::from_secs(30) }],
        report: seen(2, 60, &["upstream"]),
        ..rule("slow upstream", r"timeout after (?<took>\S+) from (?<upstream>\S+)")
    };
    let mut log = Reading::new(&[slow]);
    let line = |took: &str, from: &str| format!("timeout after {took} from {from}\n");
    assert!(log.read(&line("12s", "db").repeat(3), at(0)).is_empty(), "the line with the retry is missing");
    log.read("connecting retry=3\n", at(1));
    assert!(log.read(&line("12s", "db"), at(2)).is_empty());
    assert!(log.read(&line("9s", "db"), at(3)).is_empty(), "too fast");
    assert!(log.read(&line("15s", "cache"), at(4)).is_empty(), "another upstream");
    let found = log.read(&line("1m2s", "db"), at(5));
    let [finding] = &found[..] else { panic!("{found:?}") };
    assert_eq!(
        (finding.rule.as_str(), finding.severity, finding.per["upstream"].as_str()),
        ("slow upstream", 4, "db")
    );
    assert_eq!(finding.labels["took"], "1m2s");
    assert_eq!(finding.lines, ["timeout after 12s from db", "timeout after 1m2s from db"]);
    assert!(log.read(&line("15s", "db"), at(20)).is_empty(), "the finding is already open");
    assert!(log.read(&line("15s", "db"), at(40)).is_empty(), "the retry was too long ago");

    assert!(log.tick(at(100)).is_empty());
    let ended = log.tick(at(200));
    assert_eq!(ended.len(), 1);
    assert_eq!((ended[0].ended, &ended[0].per), (Some(at(20 + 120)), &finding.per));
}

#[test]
fn many_clients_do_not_fill_the_memory_or_hide_a_busy_one() {
    let busy = LogRule { report: seen(1000, 3600, &["client"]), ..rule("busy", r"client=(?<client>\S+)") };
    let mut log = Reading::new(&[busy]);
    for client in 0..600 {
        assert!(log.read(&format!("client=c{client} asks\n").repeat(20), at(client)).is_empty());
    }
    for second in 600..700 {
        assert!(log.read(&"client=ann asks\n".repeat(9), at(second)).is_empty());
    }
    let found = log.read(&"client=ann asks\n".repeat(100), at(700));
    assert_eq!((found.len(), found[0].per["client"].as_str(), found[0].lines.len()), (1, "ann", 5));
    let stored = serde_json::to_string(&log.log.memory).unwrap();
    assert!(stored.len() < 256 * 1024, "{}", stored.len());
}

#[test]
fn a_missing_heartbeat_is_found_and_ends_with_the_next_one() {
    let silent =
        LogRule { report: When::Missing(Duration::from_secs(300)), ..rule("no heartbeat", "heartbeat") };
    let mut log = Reading::new(std::slice::from_ref(&silent));
    assert!(log.tick(at(0)).is_empty());
    log.read("heartbeat\n", at(100));
    assert!(log.tick(at(400)).is_empty());
    let found = log.tick(at(401));
    assert_eq!((found.len(), found[0].started), (1, at(400)));
    assert!(log.tick(at(500)).is_empty(), "reported once");
    let ended = log.read("heartbeat\n", at(600));
    assert_eq!(ended[0].ended, Some(at(600)));

    // Lines of an existing log are read at once, but their times are 20 minutes apart.
    let mut log = Reading::new(&[silent]);
    let found = log.read("2026-01-31 10:00:00 heartbeat\n2026-01-31 10:20:00 heartbeat\n", at(0));
    assert_eq!(found.iter().map(|finding| finding.ended.is_some()).collect::<Vec<_>>(), [false, true]);
}

#[test]
fn missing_records_and_the_end_of_a_finding_are_seen_after_the_clock_was_set_back() {
    let silent =
        LogRule { report: When::Missing(Duration::from_secs(300)), ..rule("no heartbeat", "heartbeat") };
    let mut log = Reading::new(&[silent, rule("x", "needle")]);
    assert_eq!(log.read("heartbeat\nneedle\n", at(7200)).len(), 1);
    assert!(log.tick(at(0)).is_empty());
    let found = log.tick(at(301));
    let found: Vec<_> = found.iter().map(|found| (found.rule.as_str(), found.ended.is_some())).collect();
    assert_eq!(found, [("no heartbeat", false), ("x", true)]);
}

#[test]
fn a_stack_trace_is_one_record() {
    let mut log = Reading::new(&[rule("npe", r"(?s)NullPointerException.*Cart\.java")]);
    let java = "2026-01-31 12:00:00 ERROR failed\njava.lang.NullPointerException: x\n\tat Cart.java:7\n2026-01-31 12:00:01 INFO next\n";
    let found = log.read(java, at(2));
    assert_eq!(found.len(), 1);
    assert!(found[0].lines[0].starts_with("2026-01-31 12:00:00 ERROR"), "{found:?}");
    let mut log = Reading::new(&[rule("panic", r"(?s)^panic: .*main\.go")]);
    let go = "{\"msg\":\"started\"}\npanic: lost\n\ngoroutine 1 [running]:\nmain.main()\n\t/app/main.go:5\n";
    assert_eq!(log.read(go, at(0)).len(), 1);
    let mut log = Reading::new(&[rule("python", r"(?s)^Traceback.*ValueError")]);
    let python = "Traceback (most recent call last):\n  File \"x.py\", line 1\nValueError: x\nnext\n";
    assert_eq!(log.read(python, at(0)).len(), 1);
}

#[test]
fn the_parts_of_a_long_line_that_a_container_runtime_has_cut_are_joined() {
    let mut log = Reading::new(&[rule("cut", "out of memory")]);
    log.framing = Framing::Container;
    let text = "2026-01-31T12:00:00Z stdout P out of \n2026-01-31T12:00:00Z stdout F memory\n";
    let found = log.read(text, at(9));
    assert_eq!((found.len(), found[0].started), (1, at(0)));
}

#[test]
fn lines_on_stderr_between_the_parts_of_a_long_line_on_stdout_are_records_of_their_own() {
    let mut log = Reading::new(&[rule("long", "^out of memory$"), rule("short", "^lost$")]);
    log.framing = Framing::Container;
    let lines = ["stdout P out of ", "stderr F lost", "stdout P mem", "stderr F lost", "stdout F ory"];
    let text = lines.map(|line| format!("2026-01-31T12:00:00Z {line}\n")).concat();
    log.read(&text, at(9));
    assert_eq!(log.engine.matches, [1, 2]);
}

#[test]
fn secrets_and_personal_data_do_not_leave_the_node() {
    let mut log = Reading::new(&[rule("login", r"login of (?<user>\S+)")]);
    let found = log.read("login of ann@shop.example with hunter2 failed\n", at(0));
    let sent = serde_json::to_string(&found).unwrap();
    assert!(sent.contains("login of (email) with (hidden)") && !sent.contains("ann@"), "{sent}");
    let patterns =
        serde_json::to_string(&log.log.take_patterns(|text| text.replace("hunter2", "(hidden)"))).unwrap();
    assert!(patterns.contains("login of (email) with (hidden)"), "{patterns}");

    // A pattern keeps 60 bytes of a word. Here, they end after `ann.lee@shop`.
    log.read("cannot open https://shop.example/accounts/password-reset?to=ann.lee@shop.example\n", at(1));
    let patterns = serde_json::to_string(&log.log.take_patterns(str::to_string)).unwrap();
    assert!(patterns.contains("?to=(email)") && !patterns.contains("ann.lee"), "{patterns}");
}

#[test]
fn a_secret_in_a_named_group_does_not_leave_the_node() {
    let login = rule("login", r"user=(?<user>\S+) token=(?<given>\S+)");
    let mut log = Reading::new(&[LogRule { report: seen(1, 60, &["given"]), ..login }]);
    log.engine = Engine::new(log.rules.clone(), |text| text.replace("token=swordfish", "token=(hidden)"));
    let found = log.read("refused user=ann token=swordfish\n", at(0));
    let sent = serde_json::to_string(&found).unwrap();
    assert!(sent.contains(r#""user":"ann""#) && !sent.contains("swordfish"), "{sent}");
}

#[test]
fn a_field_with_an_escape_sequence_is_hidden_if_its_record_shows_that_it_is_a_secret() {
    let mut log = Reading::new(&[LogRule { report: seen(1, 60, &["value"]), ..rule("setting", "rejected") }]);
    log.engine = Engine::new(log.rules.clone(), |text| match text.contains("PASSWORD") {
        true => text.replace(r"a\u0026b", "(hidden)"),
        false => text.into(),
    });
    for (name, shown) in [("PASSWORD", "(hidden)"), ("QUERY", "a&b")] {
        let line = format!(r#"{{"msg":"rejected","name":"{name}","value":"a\u0026b"}}"#) + "\n";
        assert_eq!(log.read(&line, at(0))[0].per["value"], shown);
    }
}

#[test]
fn a_named_group_does_not_show_a_part_of_personal_data() {
    let mut log = Reading::new(&[rule("login", r"login of (?<user>[a-z.]+)")]);
    let found = log.read("login of ann.lee+x@shop.example failed\n", at(0));
    assert_eq!(found[0].labels["user"], "(hidden)");
}

#[test]
fn counting_a_known_value_does_not_mask_each_line() {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    static MASKED_LINES: AtomicUsize = AtomicUsize::new(0);
    let busy = LogRule { report: seen(1000, 3600, &["client"]), ..rule("busy", r"client=(?<client>\S+)") };
    let mut log = Reading::new(&[busy]);
    log.engine = Engine::new(log.rules.clone(), |text| {
        MASKED_LINES.fetch_add(usize::from(text.contains("asks")), Relaxed);
        text.to_string()
    });
    assert!(log.read(&"client=ann asks\n".repeat(100), at(0)).is_empty());
    assert!(MASKED_LINES.load(Relaxed) < 10);
}

#[test]
fn a_log_that_learns_no_patterns_reports_only_the_findings_of_rules() {
    let mut log = Reading::new(&[rule("failed", "failed")]);
    log.log.learns_patterns = false;
    assert_eq!(log.read("level=error msg=\"payment 17 failed\"\n", at(0)).len(), 1);
    assert!(log.new.is_empty() && !log.log.has_new_patterns());
}

#[test]
fn a_new_error_is_reported_once_and_a_new_warning_only_if_it_repeats() {
    let mut log = Reading::new(&[]);
    let mut new = |text: &str, second| {
        log.read(text, at(second));
        let found = std::mem::take(&mut log.new);
        found.into_iter().map(|found| (found.rule, found.per["message"].clone())).collect::<Vec<_>>()
    };
    assert!(new("level=info msg=\"order 17 placed\"\n", 0).is_empty());
    let error = (NEW_ERROR.to_string(), "payment <*> failed".to_string());
    assert_eq!(new("level=error msg=\"payment 17 failed\"\n", 0), [error]);
    assert!(new("level=error msg=\"payment 18 failed\"\n", 1).is_empty());

    let slow = "level=warn msg=\"payment 17 is slow\"\n";
    assert!(new(&slow.repeat(9), 2).is_empty());
    let warning = (NEW_WARNING.to_string(), "payment <*> is slow".to_string());
    assert_eq!(new(slow, 3), [warning]);
    assert!(new(&slow.repeat(20), 4).is_empty());
    let rare = "level=warn msg=\"the license expires\"\n";
    assert!((0..30).all(|hour| new(rare, hour * 3600).is_empty()));
}

#[test]
fn a_line_of_ten_megabytes_and_binary_data_do_not_hide_the_next_line() {
    let mut log = Reading::new(&[rule("x", "needle")]);
    let mut text = vec![b'x'; 10 << 20];
    text.extend(b"\n\0\xff\xfe\x80 needle\n");
    log.read_long(&text);
    assert_eq!(log.found.len(), 1);
}

#[test]
fn a_line_of_ten_megabytes_that_a_container_runtime_has_cut_counts_once() {
    let mut log = Reading::new(&[rule("x", "needle")]);
    log.framing = Framing::Container;
    let part = |tag, text: &str| format!("2026-01-31T12:00:00Z stdout {tag} needle{text}\n");
    let line = part("P", &"x".repeat(16_000)).repeat(650) + &part("F", "");
    log.read_long((line + &part("F", "")).as_bytes());
    assert_eq!(log.engine.matches, [2], "the rule matches the long line and the next one");
}

#[test]
fn new_messages_are_found_after_a_log_had_too_many_different_ones() {
    let mut log = Reading::new(&[]);
    for number in 0..1000 {
        let word: String = number.to_string().bytes().map(|digit| char::from(digit + 49)).collect();
        log.read(&format!("{word} {word}\n"), at(0));
    }
    let mut patterns = || log.log.take_patterns(str::to_string);
    assert!(patterns().len() > 100 && patterns().is_empty());
    log.read("cannot reach the database\n", at(1));
    assert_eq!(log.log.take_patterns(str::to_string)[0].text, "cannot reach the database");
}

#[test]
fn a_log_notes_that_it_has_searched_only_the_beginning_of_a_record() {
    let long = "x".repeat(MAX_RECORD_BYTES + 1);
    for (text, next, is_long) in [
        (format!("{} needle\n", &long[100..]), AfterInput::Quiet, false),
        (format!("{long} needle\n"), AfterInput::Quiet, true),
        (format!("{long} needle"), AfterInput::More, true),
    ] {
        let mut log = Reading::new(&[rule("x", "needle")]);
        log.pass(text.as_bytes(), next, at(0));
        assert_eq!((log.log.has_long_record, log.found.is_empty()), (is_long, is_long), "{next:?}");
    }
}

#[test]
fn a_long_line_without_an_end_does_not_hide_the_first_line_of_the_next_file() {
    let mut log = Reading::new(&[rule("x", "needle")]);
    log.pass("x".repeat(2 * MAX_RECORD_BYTES).as_bytes(), AfterInput::More, at(0));
    log.pass(b"x", AfterInput::End, at(0));
    assert_eq!(log.read("needle\n", at(0)).len(), 1);
}

proptest! {
    /// The result must not depend on how a log is divided into calls.
    /// A crash can happen after any call.
    #[test]
    fn the_division_of_a_log_into_calls_does_not_matter(
        lines in prop::collection::vec(prop::sample::select(&[
            "a needle", "{\"msg\":\"needle\"}", "  at x", "2026-01-31 12:00:00 a", "", "\u{e9}", "level=info msg=needle", "panic: needle",
        ][..]), 0..12),
        streams in prop::collection::vec(prop::sample::select(&["stdout F", "stdout P", "stderr F", "stderr P"][..]), 12),
        framing in prop::sample::select(&[Framing::Lines, Framing::Container][..]),
        cuts in prop::collection::vec(0_usize..400, 0..6),
    ) {
        let line = |(line, stream): (&&str, &&str)| match framing {
            Framing::Lines => format!("{line}\n"),
            Framing::Container => format!("2026-01-31T12:00:00Z {stream} {line}\n"),
        };
        let text = lines.iter().zip(&streams).map(line).collect::<String>().into_bytes();
        let rules = [LogRule { report: seen(2, 60, &[]), ..rule("x", "needle") }];
        let (mut whole, mut parts) = (Reading::new(&rules), Reading::new(&rules));
        (whole.framing, parts.framing) = (framing, framing);
        whole.pass(&text, AfterInput::Quiet, at(0));
        let mut cuts: Vec<usize> = cuts.into_iter().filter(|cut| *cut < text.len()).collect();
        cuts.sort_unstable();
        let mut from = 0;
        for cut in cuts.into_iter().filter(|cut| *cut > 0) {
            from += parts.pass(&text[from..cut.max(from)], AfterInput::More, at(0));
            // Store and load the state of the log, as after a restart.
            let memory = serde_json::from_str(&serde_json::to_string(&parts.log.memory).unwrap()).unwrap();
            parts.log = Log::new("a", LogSource::new(), memory, Timestamp::MIN);
        }
        parts.pass(&text[from..], AfterInput::Quiet, at(0));
        let ids = |found: &[Finding]| found.iter().map(|finding| finding.id.clone()).collect::<Vec<_>>();
        prop_assert_eq!(ids(&whole.found), ids(&parts.found));
    }
}
