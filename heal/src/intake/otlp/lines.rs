//! Converts OpenTelemetry log records and failed spans to log lines,
//! so that log rules can read them.

use super::{
    message::{OtlpMessage, RejectedRecords, ResourceRecords, SEND_LESS, Signal},
    parts::decode,
    reader::{MAX_LOGS, NewLines},
    resource::{Producer, members, producer, source, text, time, value},
};
use crate::intake::IntakeContext;
use jiff::{SignedDuration, Timestamp};
use opentelemetry_proto::tonic::{
    logs::v1::LogRecord,
    trace::v1::{Span, status::StatusCode},
};
use patrol::rule::SPANS;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The log lines from one message, and the number of rejected records.
#[derive(Debug, Default)]
pub struct Records {
    /// Log lines by the key of their log.
    pub logs: BTreeMap<String, Vec<NewLines>>,
    pub rejected: RejectedRecords,
}

impl Records {
    /// Converts log records, or spans with an error, to log lines.
    pub fn read(message: OtlpMessage, context: IntakeContext<'_>) -> Records {
        let mut all = Records::default();
        for group in message.groups {
            let count = group.records.len();
            if let Err(why) = all.add(message.signal, group, context) {
                all.rejected.add(count, why);
            }
        }
        all
    }

    fn add(
        &mut self,
        signal: Signal,
        group: ResourceRecords,
        context: IntakeContext<'_>,
    ) -> Result<(), String> {
        let Producer { labels, cluster, subject } = producer(group.resource, context.scope)?;
        let mut source = source(&labels, subject);
        source.extend((signal == Signal::Traces).then(|| (SPANS.into(), "true".into())));
        let mut text = String::new();
        for record in group.records {
            let line = match signal {
                Signal::Traces => decode(record).map(|span| error_line(span, context.received)),
                _ => decode(record).map(|record| Some(log_line(record, context.received))),
            };
            match line {
                Ok(line) => text.extend(line),
                Err(why) => self.rejected.add(1, why),
            }
        }
        if text.is_empty() {
            return Ok(());
        }
        // Keep log records and spans in separate logs, because they often report the same problem.
        let signal = if signal == Signal::Traces { "traces" } else { "logs" };
        let field = |name: &str| source.get(name).map_or("", String::as_str);
        let log = json!([cluster, signal, field("namespace"), field("workload"), field("container")]);
        let log = log.to_string();
        if self.logs.len() == MAX_LOGS && !self.logs.contains_key(&log) {
            self.rejected.add(text.lines().count(), format!("more than {MAX_LOGS} workloads; {SEND_LESS}"));
            return Ok(());
        }
        self.logs.entry(log).or_default().push(NewLines { cluster, source, text });
        Ok(())
    }
}

fn line(written: Timestamp, text: &str) -> String {
    format!("{written} stdout F {text}\n")
}

fn log_line(record: LogRecord, now: Timestamp) -> String {
    let written = time(record.time_unix_nano).or(time(record.observed_time_unix_nano)).unwrap_or(now);
    let mut fields = members(record.attributes);
    // Remove the attributes that collectors add when they read a log file.
    fields.retain(|name, _| !name.starts_with("log.") && name != "logtag" && name != "time");
    let body = record.body.map_or_else(|| record.event_name.into(), value);
    // A plain text without fields or severity is probably a line from a log file. Keep it
    // unchanged, because log rules know common formats.
    if let Value::String(body) = &body
        && fields.is_empty()
        && record.severity_number == 0
        && !body.contains('\n')
    {
        return line(written, body);
    }
    let body = match body {
        Value::String(text) if text.starts_with('{') => serde_json::from_str(&text).unwrap_or(text.into()),
        other => other,
    };
    match body {
        Value::Object(members) => fields.extend(members),
        body => drop(fields.insert("msg".into(), text(body).into())),
    }
    // In OpenTelemetry, severity 9 is information, 13 a warning, 17 an error, and 21 fatal.
    let level = match record.severity_number {
        ..=0 => None,
        1..=8 => Some("debug"),
        9..=12 => Some("info"),
        13..=16 => Some("warning"),
        17..=20 => Some("error"),
        21.. => Some("fatal"),
    };
    fields.extend(level.map(|level| ("level".to_string(), level.into())));
    line(written, &Value::Object(fields).to_string())
}

/// Converts a failed span to a log line. Returns `None` if the span has no error.
fn error_line(span: Span, now: Timestamp) -> Option<String> {
    let status = span.status.filter(|status| status.code == StatusCode::Error as i32)?;
    let exception = || {
        let attributes = span.events.into_iter().flat_map(|event| event.attributes);
        let message = attributes.into_iter().find(|one| one.key == "exception.message")?;
        Some(text(value(message.value?)))
    };
    let why = Some(status.message).filter(|why| !why.is_empty()).or_else(exception);
    let nanos = span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano);
    let took = SignedDuration::from_nanos(i64::try_from(nanos).unwrap_or(i64::MAX));
    let mut fields: Map<String, Value> = members(span.attributes);
    let own = [
        ("level", "error".to_string()),
        ("msg", why.map_or(format!("{} failed", span.name), |why| format!("{} failed: {why}", span.name))),
        ("operation", span.name),
        ("duration", format!("{}s", took.as_secs_f64())),
    ];
    fields.extend(own.map(|(name, value)| (name.to_string(), value.into())));
    Some(line(time(span.end_time_unix_nano).unwrap_or(now), &Value::Object(fields).to_string()))
}
