//! Removes what the container runtime added to lines, and decides which lines form one record.

use super::format::Format;
use jiff::Timestamp;
use memchr::memchr;

/// How lines are written to a log file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Framing {
    /// The file contains only what the program wrote.
    #[default]
    Lines,
    /// The format of container runtimes: `2026-01-31T12:00:00.123456789Z stdout F text`.
    Container,
}

#[derive(Clone, Copy, Debug)]
pub struct LogLine<'a> {
    pub text: &'a [u8],
    /// When the container runtime received the line.
    pub time: Option<&'a [u8]>,
    /// The container runtime has split a long line here. The text continues on the next line.
    pub is_cut: bool,
    /// The program wrote the line to stderr.
    pub is_error: bool,
}

impl Framing {
    /// Detects the framing from the first line of a log.
    pub fn of(line: &[u8]) -> Framing {
        match Framing::Container.line(line).time {
            Some(_) => Framing::Container,
            None => Framing::Lines,
        }
    }

    pub fn line(self, raw: &[u8]) -> LogLine<'_> {
        let raw = raw.strip_suffix(b"\r").unwrap_or(raw);
        let framed = match self {
            Framing::Lines => None,
            Framing::Container => framed(raw),
        };
        framed.unwrap_or(LogLine { text: raw, time: None, is_cut: false, is_error: false })
    }
}

fn framed(raw: &[u8]) -> Option<LogLine<'_>> {
    let (time, rest) = raw.split_at_checked(memchr(b' ', raw)?)?;
    let is_error = rest.starts_with(b" stderr ");
    let rest = rest.strip_prefix(b" stdout ").or(rest.strip_prefix(b" stderr "))?;
    let (tag, text) = rest.split_at_checked(memchr(b' ', rest).unwrap_or(rest.len()))?;
    let is_cut = tag.starts_with(b"P");
    (is_cut || tag.starts_with(b"F")).then(|| LogLine {
        text: text.strip_prefix(b" ").unwrap_or(text),
        time: Some(time),
        is_cut,
        is_error,
    })
}

#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// All lines of the record, without what the container runtime added.
    pub text: &'a [u8],
    pub format: Format,
    pub time: Option<&'a [u8]>,
    /// The offset of the record in the file.
    pub offset: u64,
}

impl Record<'_> {
    /// Returns the time of the record, or `now` if it contains none.
    pub fn written(&self, now: Timestamp) -> Timestamp {
        let framed = self.time.and_then(|time| std::str::from_utf8(time).ok()?.parse().ok());
        framed.or_else(|| self.format.time(self.text, now)).unwrap_or(now)
    }
}

/// Returns true if a line belongs to the previous record, for example in a stack trace.
pub fn continues((before, record): (Format, &[u8]), (format, line): (Format, &[u8])) -> bool {
    if before.is_one_line() || format != Format::Plain {
        return false;
    }
    // In a log with dates, a line without a date continues the previous record.
    if matches!(before, Format::Dated | Format::Klog) {
        return true;
    }
    // A Go program that panics writes only the panic and its stack.
    if record.starts_with(b"panic: ") || record.starts_with(b"fatal error: ") {
        return true;
    }
    let is_indented = |line: &[u8]| matches!(line.first(), Some(b' ' | b'\t'));
    let is_part = [&b"Caused by: "[..], b"... ", b"}", b"]"].iter().any(|start| line.starts_with(start));
    // In a Python stack trace, the exception is the last line.
    let last = || record.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    is_indented(line) || is_part || record.starts_with(b"Traceback (") && is_indented(last())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_container_runtimes_are_recognised() {
        let raw = b"2026-01-31T12:00:00.5Z stderr P half a li";
        let line = Framing::of(raw).line(raw);
        assert_eq!((line.text, line.is_cut), (&b"half a li"[..], true));
        let empty = Framing::Container.line(b"2026-01-31T12:00:00.5Z stdout F");
        assert!(empty.text.is_empty() && empty.time.is_some());
        for other in ["", " ", "2026-01-31T12:00:00Z", "a stdout x", "2026-01-31T12:00:00Z INFO started"] {
            assert_eq!(Framing::of(other.as_bytes()), Framing::Lines, "{other}");
            assert_eq!(Framing::Container.line(other.as_bytes()).text, other.as_bytes());
        }
    }
}
