//! Functions that format common table cells.

use crate::api::selector::Labels;
use crate::object::{name, number, text};
use jiff::Timestamp;
use serde_json::{Value, json};

/// The columns and cells of an object, in order. Clients show columns that start with `*` only with
/// `-o wide`.
pub(super) type Cells = Vec<(&'static str, Value)>;

pub(super) fn called(object: &Value) -> (&'static str, Value) {
    ("Name", json!(name(object)))
}

pub(super) fn age(object: &Value, now: Timestamp) -> (&'static str, Value) {
    ("Age", json!(since(object, &["metadata", "creationTimestamp"], now)))
}

pub(super) fn count(of: &Value, field: &str) -> Value {
    json!(number(of, &[field]).unwrap_or(0))
}

/// Returns the text at a path, or `none` if it is missing or empty.
pub(super) fn or(of: &Value, path: &[&str], none: &str) -> Value {
    match text(of, path) {
        "" => json!(none),
        text => json!(text),
    }
}

pub(super) fn selector(selector: &Value) -> Value {
    let labels = Labels::of(selector).filter(|labels| !labels.is_empty());
    json!(labels.map_or("<none>".into(), |labels| labels.to_string()))
}

pub(super) fn labels(labels: &Value) -> Value {
    let pairs = labels.as_object().into_iter().flatten();
    let pairs: Vec<String> = pairs.map(|(key, value)| format!("{key}={}", text(value, &[]))).collect();
    json!(if pairs.is_empty() { "<none>".into() } else { pairs.join(",") })
}

/// Joins at most `most` texts, and adds how many more there are. Returns `none` without texts.
pub(super) fn first(most: usize, texts: impl Iterator<Item = String>, none: &str) -> String {
    let texts: Vec<String> = texts.collect();
    match texts.len() {
        0 => none.to_owned(),
        count if count <= most => texts.join(","),
        count => format!("{} + {} more...", texts[..most].join(","), count - most),
    }
}

/// Returns the time since a timestamp, such as `45s`, `5m10s`, `3h` or `12d`.
pub(super) fn since(object: &Value, path: &[&str], now: Timestamp) -> String {
    match text(object, path).parse::<Timestamp>() {
        Ok(then) => duration(now.as_second() - then.as_second()),
        Err(_) => "<unknown>".into(),
    }
}

/// Formats a number of seconds in the same way as `HumanDuration` in k8s.io/apimachinery.
pub(super) fn duration(seconds: i64) -> String {
    let seconds = seconds.max(0);
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    let both = |whole: String, rest: i64, unit: &str| match rest {
        0 => whole,
        rest => format!("{whole}{rest}{unit}"),
    };
    match seconds {
        0..120 => format!("{seconds}s"),
        120..600 => both(format!("{minutes}m"), seconds % 60, "s"),
        600..10_800 => format!("{minutes}m"),
        10_800..28_800 => both(format!("{hours}h"), minutes % 60, "m"),
        28_800..172_800 => format!("{hours}h"),
        172_800..691_200 => both(format!("{days}d"), hours % 24, "h"),
        691_200..63_072_000 => format!("{days}d"),
        63_072_000..252_288_000 => both(format!("{}y", days / 365), days % 365, "d"),
        _ => format!("{}y", days / 365),
    }
}
