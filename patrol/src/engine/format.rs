//! Detects the format of a log line, and reads its fields, level and time.

use super::json;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use memchr::memmem;
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Example: `{"level":"info","msg":"order placed"}`
    Json,
    /// Example: `level=info msg="order placed" took=3ms`
    Logfmt,
    /// RFC 5424, for example `<34>1 2026-01-31T12:00:00Z host app 17 - - text`
    Syslog,
    /// The format of Kubernetes components: `E0131 12:00:00.123456 17 file.go:9] text`
    Klog,
    /// Text after a date and time.
    Dated,
    /// Any other text.
    Plain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Error,
    Warning,
    Other,
}

/// Names of JSON fields that can contain the message, in order of preference.
const MESSAGES: [&[u8]; 6] = [b"msg", b"message", b"MESSAGE", b"log", b"event", b"error"];
/// Names of fields that can contain the time.
const TIMES: [&str; 5] = ["time", "ts", "timestamp", "@timestamp", "__REALTIME_TIMESTAMP"];

impl Format {
    pub fn of(line: &[u8]) -> Format {
        match line {
            [b'{', ..] => Format::Json,
            [b'<', b'0'..=b'9', ..] if has_priority(line) => Format::Syslog,
            [b'I' | b'W' | b'E' | b'F', rest @ ..] if like(rest, b"0000 00:00:00") => Format::Klog,
            [b'[', rest @ ..] if is_dated(rest) => Format::Dated,
            _ if is_dated(line) => Format::Dated,
            _ if is_pair(line) => Format::Logfmt,
            _ => Format::Plain,
        }
    }

    /// Returns true if a record of this format never continues on the next line.
    pub fn is_one_line(self) -> bool {
        matches!(self, Format::Json | Format::Logfmt | Format::Syslog)
    }

    /// Returns the text that patterns must match: the message of a JSON object, otherwise the whole
    /// record.
    pub fn text(self, record: &[u8]) -> Cow<'_, [u8]> {
        if self != Format::Json {
            return record.into();
        }
        let mut best = MESSAGES.len();
        let mut message = record;
        for (key, value) in json::members(record) {
            let rank = MESSAGES.iter().position(|name| *name == key).unwrap_or(best);
            if rank < best && value.starts_with(b"\"") {
                (best, message) = (rank, value);
                if rank == 0 {
                    break;
                }
            }
        }
        json::text(message)
    }

    /// Returns the message without other fields. `text` is the result of [`Format::text`].
    pub fn message<'r>(self, record: &'r [u8], text: &'r [u8]) -> Cow<'r, [u8]> {
        let message = if self == Format::Logfmt { logfmt(record, "msg") } else { None };
        message.unwrap_or(text.into())
    }

    /// Returns a field: a member of a JSON object, or the value of `name=value` in a text.
    pub fn field<'r>(self, record: &'r [u8], name: &str) -> Option<Cow<'r, [u8]>> {
        match self {
            Format::Json => json::get(record, name).map(json::text).or_else(|| journal_field(record, name)),
            Format::Klog if name == "level" => Some(level(record[0]).as_bytes().into()),
            Format::Syslog if name == "level" => Some(severity(record).as_bytes().into()),
            Format::Logfmt => logfmt(record, name),
            _ => pair(record, name),
        }
    }

    /// Returns the time of the record, if it contains one. Times without a time zone are UTC.
    pub fn time(self, record: &[u8], now: Timestamp) -> Option<Timestamp> {
        let ascii = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_string);
        match self {
            Format::Json => {
                let value = TIMES.iter().find_map(|name| json::get(record, name))?;
                moment(&ascii(&json::text(value))?)
            }
            Format::Logfmt => moment(&ascii(&TIMES.iter().find_map(|name| logfmt(record, name))?)?),
            Format::Syslog => moment(&ascii(record.split(|byte| *byte == b' ').nth(1)?)?),
            Format::Klog => {
                let year = now.to_zoned(TimeZone::UTC).year();
                let at = ascii(record.get(1..14)?)?;
                let in_year = |year: i16| {
                    let time = DateTime::strptime("%Y%m%d %H:%M:%S", format!("{year:04}{at}")).ok()?;
                    Some(time.to_zoned(TimeZone::UTC).ok()?.timestamp())
                };
                // Klog times have no year. East of UTC, the next year begins early. Discard a time
                // in the future, which happens when a line from December is read in January.
                let latest = now + jiff::SignedDuration::from_hours(24);
                [year + 1, year].into_iter().filter_map(in_year).find(|time| *time <= latest)
            }
            Format::Dated => {
                let record = record.strip_prefix(b"[").unwrap_or(record);
                let end = record.iter().skip(19).position(|byte| !b"0123456789.,:+-Z".contains(byte));
                let (text, rest) = record.split_at(end.map_or(record.len(), |end| end + 19));
                let text = ascii(text)?.replace('/', "-").replace(',', ".");
                separate_offset(rest)
                    .and_then(|offset| moment(&format!("{text}{offset}")))
                    .or_else(|| moment(&text))
            }
            Format::Plain => None,
        }
    }

    /// Returns the level of the record. If it names no level, words such as `failed` decide.
    pub fn level(self, record: &[u8]) -> Level {
        // If journald has marked an error, no word in the message can overrule that.
        if self == Format::Json && matches!(self.field(record, "PRIORITY").as_deref(), Some([b'0'..=b'3'])) {
            return Level::Error;
        }
        for name in ["level", "severity", "lvl", "PRIORITY"] {
            if let Some(level) = self.field(record, name) {
                let level = level.to_ascii_lowercase();
                let begins = |words: &[&str]| words.iter().any(|word| level.starts_with(word.as_bytes()));
                // journald and pino write the level as a number.
                return match &level[..] {
                    b"3" | b"50" | b"60" => Level::Error,
                    b"4" | b"40" => Level::Warning,
                    _ if begins(&["err", "crit", "fatal", "panic", "alert", "emerg", "severe"]) => {
                        Level::Error
                    }
                    _ if begins(&["warn"]) => Level::Warning,
                    _ => Level::Other,
                };
            }
        }
        let start = record[..record.len().min(300)].to_ascii_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| memmem::find(&start, word.as_bytes()).is_some());
        match () {
            () if has(&["error", "fatal", "panic", "exception", "failed", "critical"]) => Level::Error,
            () if has(&["warn"]) => Level::Warning,
            () => Level::Other,
        }
    }
}

/// Returns a field of the message in an entry of journald. Its `PRIORITY` is usually the same for
/// everything that a program prints.
fn journal_field<'r>(record: &[u8], name: &str) -> Option<Cow<'r, [u8]>> {
    // Search the text first, because that is much faster for other JSON records.
    memmem::find(record, b"\"MESSAGE\"")?;
    let message = json::text(json::get(record, "MESSAGE")?);
    let value = match Format::of(&message) {
        // Do not look for a further `MESSAGE`, because a program can nest thousands of them.
        Format::Json => json::get(&message, name).map(json::text),
        format => format.field(&message, name),
    };
    Some(value?.into_owned().into())
}

/// Parses a time such as `2026-01-31T12:00:00Z`, `2026-01-31 12:00:00.5` or `1769860800.5`.
fn moment(text: &str) -> Option<Timestamp> {
    if let Ok(number) = text.parse::<f64>() {
        // The number can be in seconds, milliseconds, microseconds or nanoseconds.
        let seconds =
            [1.0, 1e3, 1e6, 1e9].iter().map(|unit| number / unit).find(|seconds| *seconds < 1e11)?;
        return Timestamp::from_microsecond((seconds * 1e6) as i64).ok();
    }
    let zoned = text.parse::<Timestamp>().ok();
    zoned.or_else(|| Some(text.parse::<DateTime>().ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp()))
}

/// Returns the offset from UTC if it follows a time after a space, as in `12:00:00 -0800`.
fn separate_offset(after_time: &[u8]) -> Option<&str> {
    let examples: [&[u8]; 4] = [b" +0000", b" -0000", b" +00:00", b" -00:00"];
    let length = examples.into_iter().find(|example| like(after_time, example))?.len();
    let offset = std::str::from_utf8(&after_time[1..length]).ok()?;
    let is_whole_word = !after_time.get(length).is_some_and(u8::is_ascii_alphanumeric);
    (is_whole_word && ["00", "30", "45"].iter().any(|minutes| offset.ends_with(minutes))).then_some(offset)
}

/// Returns true if the text starts like the example, in which `0` stands for any digit.
fn like(text: &[u8], example: &[u8]) -> bool {
    text.len() >= example.len()
        && text.iter().zip(example).all(|(byte, example)| match example {
            b'0' => byte.is_ascii_digit(),
            other => byte == other,
        })
}

/// Recognises `2026-01-31T12:00:00`, `2026/01/31 12:00:00` and `Jan 31 12:00:00`.
fn is_dated(text: &[u8]) -> bool {
    match text {
        [b'0'..=b'9', ..] => ["0000-00-00T00:00:00", "0000-00-00 00:00:00", "0000/00/00 00:00:00"]
            .iter()
            .any(|example| like(text, example.as_bytes())),
        [b'A'..=b'Z', b'a'..=b'z', b'a'..=b'z', b' ', b' ' | b'0'..=b'3', rest @ ..] => {
            like(rest, b"0 00:00:00")
        }
        _ => false,
    }
}

/// Returns true if the line starts with a syslog priority such as `<34>1 `.
fn has_priority(line: &[u8]) -> bool {
    let digits = line[1..].iter().take(4).take_while(|byte| byte.is_ascii_digit()).count();
    digits <= 3 && line[1 + digits..].starts_with(b">1 ")
}

fn severity(record: &[u8]) -> &'static str {
    let digits = record[1..].iter().take_while(|byte| byte.is_ascii_digit());
    match digits.fold(0_u32, |number, digit| number * 10 + u32::from(digit - b'0')) % 8 {
        0..=2 => "critical",
        3 => "error",
        4 => "warning",
        5 | 6 => "info",
        _ => "debug",
    }
}

fn level(letter: u8) -> &'static str {
    match letter {
        b'F' => "fatal",
        b'E' => "error",
        b'W' => "warning",
        _ => "info",
    }
}

/// Returns true if the text starts with `name=`.
fn is_pair(text: &[u8]) -> bool {
    let name = text.iter().take(40).take_while(|byte| is_name(**byte)).count();
    name > 0 && text.get(name) == Some(&b'=') && text.get(name + 1).is_some_and(|byte| !b" =".contains(byte))
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-.@".contains(&byte)
}

/// Returns the value of `name=value` or `name="a value"` in any text.
fn pair<'r>(text: &'r [u8], name: &str) -> Option<Cow<'r, [u8]>> {
    let is_named =
        |at: &usize| (*at == 0 || !is_name(text[at - 1])) && text.get(at + name.len()) == Some(&b'=');
    let value = &text[memmem::find_iter(text, name).find(is_named)? + name.len() + 1..];
    Some(json::text(&value[..value_length(value)]))
}

/// Returns the value of a field of a logfmt line. Ignores quoted text that looks like a field.
fn logfmt<'r>(line: &'r [u8], name: &str) -> Option<Cow<'r, [u8]>> {
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        let end = rest.iter().position(|byte| b" =".contains(byte))?;
        let (found, behind) = rest.split_at(end);
        rest = behind;
        if let Some(value) = behind.strip_prefix(b"=") {
            let (value, behind) = value.split_at(value_length(value));
            if found == name.as_bytes() {
                return Some(json::text(value));
            }
            rest = behind;
        }
    }
}

/// Returns the length of the value at the start of the text, including its quotes.
fn value_length(text: &[u8]) -> usize {
    if text.first() != Some(&b'"') {
        return text.iter().position(|byte| b" ,;)\n".contains(byte)).unwrap_or(text.len());
    }
    let mut end = 1;
    while end < text.len() && text[end] != b'"' {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    text.len().min(end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINES: [(&str, Format, &str, &str); 8] = [
        (
            r#"{"time":"2026-01-31T12:00:00Z","level":"error","msg":"lost \"db\"","took":"3s"}"#,
            Format::Json,
            "2026-01-31T12:00:00Z",
            "3s",
        ),
        (
            r#"{"level":"error","ts":1769860800.25,"took":"3s"}"#,
            Format::Json,
            "2026-01-31T12:00:00.25Z",
            "3s",
        ),
        (
            r#"ts=2026-01-31T12:00:00Z level=error msg="took=1 long" took=3s"#,
            Format::Logfmt,
            "2026-01-31T12:00:00Z",
            "3s",
        ),
        (
            "<35>1 2026-01-31T12:00:00Z host app 17 - - lost took=3s",
            Format::Syslog,
            "2026-01-31T12:00:00Z",
            "3s",
        ),
        ("E0131 12:00:00.123456      17 file.go:9] lost took=3s", Format::Klog, "2026-01-31T12:00:00Z", "3s"),
        ("2026-01-31 12:00:00,5 ERROR lost took=3s", Format::Dated, "2026-01-31T12:00:00.5Z", "3s"),
        ("[2026/01/31 12:00:00] [error] lost (took=3s)", Format::Dated, "2026-01-31T12:00:00Z", "3s"),
        ("an error: lost took=3s", Format::Plain, "", "3s"),
    ];

    #[test]
    fn format_time_and_fields_of_common_lines_are_recognised() {
        let now = "2026-02-01T00:00:00Z".parse().unwrap();
        for (line, format, time, took) in LINES {
            let line = line.as_bytes();
            assert_eq!(Format::of(line), format);
            assert_eq!(format.time(line, now).map(|time| time.to_string()).unwrap_or_default(), time);
            assert_eq!(format.field(line, "took").unwrap().as_ref(), took.as_bytes());
            assert_eq!(format.level(line), Level::Error, "{}", String::from_utf8_lossy(line));
        }
    }

    #[test]
    fn warnings_are_recognised_by_their_level() {
        for (line, level) in [
            (r#"{"level":"warn","msg":"the last call failed"}"#, Level::Warning),
            (r#"{"level":40,"msg":"slow"}"#, Level::Warning),
            (r#"{"PRIORITY":"4","MESSAGE":"slow"}"#, Level::Warning),
            ("W0131 12:00:00.123456      17 file.go:9] slow", Level::Warning),
            ("2026-01-31 12:00:00,5 WARNING slow", Level::Warning),
            (r#"{"level":"info","msg":"no errors, no warnings"}"#, Level::Other),
            ("started", Level::Other),
        ] {
            assert_eq!(Format::of(line.as_bytes()).level(line.as_bytes()), level, "{line}");
        }
    }

    #[test]
    fn patterns_are_searched_in_the_message_of_json_and_in_the_whole_line_of_other_formats() {
        let text = |line: &str| {
            String::from_utf8(Format::of(line.as_bytes()).text(line.as_bytes()).into_owned()).unwrap()
        };
        assert_eq!(text(LINES[0].0), "lost \"db\"");
        assert_eq!(text(LINES[1].0), LINES[1].0, "there is no message");
        assert_eq!(text(LINES[2].0), LINES[2].0);
    }

    #[test]
    fn log_times_respect_a_utc_offset_and_an_early_new_year() {
        let now = "2026-12-31T23:30:00Z".parse().unwrap();
        for (line, time) in [
            ("2026-12-31 15:30:00 -0800 [error]: lost", "2026-12-31T23:30:00Z"),
            ("[2027-01-01 05:00:00.5 +05:30] lost", "2026-12-31T23:30:00.5Z"),
            ("2026-12-31 23:30:00 -1000000 is no balance", "2026-12-31T23:30:00Z"),
            ("E0101 00:30:00.123456      17 file.go:9] lost", "2027-01-01T00:30:00Z"),
        ] {
            let line = line.as_bytes();
            assert_eq!(Format::of(line).time(line, now), time.parse().ok());
        }
    }

    #[test]
    fn other_text_is_plain() {
        for line in
            ["", "{", "<b>1 ", "INFO started", "a = b", "x", "Error0131", "http://x?a=b", "=", "2026-01-31"]
        {
            let format = Format::of(line.as_bytes());
            assert!(matches!(format, Format::Plain | Format::Json), "{line}: {format:?}");
            format.time(line.as_bytes(), Timestamp::UNIX_EPOCH);
            format.level(line.as_bytes());
        }
    }

    #[test]
    fn an_entry_of_journald_has_the_level_and_the_fields_of_its_message() {
        for (message, level) in [
            ("level=error took=12s", Level::Error),
            ("E0131 12:00:00.123456 17 kubelet.go:9] no network took=12s", Level::Error),
            ("0 jobs failed took=12s", Level::Other),
        ] {
            let entry = format!(r#"{{"PRIORITY":"6","MESSAGE":"{message}"}}"#);
            assert_eq!(Format::Json.level(entry.as_bytes()), level, "{message}");
            assert_eq!(Format::Json.field(entry.as_bytes(), "took").as_deref(), Some(&b"12s"[..]));
        }
        let kernel = br#"{"PRIORITY":"3","MESSAGE":"PCIe Bus Error: severity=Uncorrected"}"#;
        assert_eq!(Format::Json.level(kernel), Level::Error);
    }

    #[test]
    fn only_the_outermost_message_of_an_entry_has_fields() {
        for (depth, is_found) in [(1, true), (2, false), (5_000, false)] {
            let entry = format!(r#"{}{{"took":1}}{}"#, r#"{"MESSAGE":"#.repeat(depth), "}".repeat(depth));
            assert_eq!(Format::Json.field(entry.as_bytes(), "took").is_some(), is_found, "{depth}");
        }
    }
}
