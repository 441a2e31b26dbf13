//! Converts the webhook messages of Alertmanager (version 4) and Grafana to events.
//! Grafana uses the same fields, and adds others.

use super::{
    batch::{Batch, IntakeContext, ReadError, RefusalKind, RefusedEvent},
    fields::{LONGEST_NAME, LONGEST_VALUE, MAX_ALERTS, bounded, evidence, link, trace, truncate_bytes},
    labels::subject,
    scraped,
};
use jiff::Timestamp;
use model::event::{Event, EventState, Evidence, Fingerprint, Origin, Severity};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use text::json;

/// A webhook message. Unknown fields are ignored, because new versions of the senders add fields.
#[derive(Deserialize)]
struct AlertmanagerMessage {
    #[serde(default)]
    version: String,
    #[serde(default, rename = "truncatedAlerts")]
    truncated: u64,
    /// The organization in Grafana. Alertmanager does not send this field.
    #[serde(default, rename = "orgId")]
    org: Option<Value>,
    alerts: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an alert")]
struct AlertmanagerAlert {
    status: String,
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    starts_at: Timestamp,
    #[serde(default)]
    ends_at: Option<Timestamp>,
    #[serde(default, rename = "generatorURL")]
    generator: String,
    #[serde(default, rename = "dashboardURL")]
    dashboard: String,
    #[serde(default, rename = "panelURL")]
    panel: String,
    #[serde(default, rename = "imageURL")]
    image: String,
    /// The measured values. Only Grafana sends this field.
    #[serde(default)]
    value_string: String,
}

/// Converts all alerts of a message to events. A malformed alert does not affect the others.
pub fn read(body: &[u8], context: IntakeContext<'_>) -> Result<Batch, ReadError> {
    let what = "alerts";
    let message: AlertmanagerMessage = json::read(body).map_err(|source| ReadError::Json { what, source })?;
    let grafana = message.org.is_some();
    if !grafana && message.version != "4" {
        let why = format!(
            "version `{}` of Alertmanager's webhook is not supported; Petrel reads version 4",
            truncate_bytes(&message.version, 40).escape_debug()
        );
        return Err(ReadError::Shape { what, why });
    }
    if message.alerts.len() > MAX_ALERTS {
        let why = format!(
            "{} alerts in one message, but the limit is {MAX_ALERTS}; set `max_alerts` in `webhook_configs`",
            message.alerts.len()
        );
        return Err(ReadError::Shape { what, why });
    }
    let mut batch = Batch { truncated: message.truncated, ..Batch::default() };
    for (index, alert) in message.alerts.into_iter().enumerate() {
        match to_event(index, alert, grafana, context) {
            Ok(event) => batch.events.push(event),
            Err(refused) => batch.refused.push(refused),
        }
    }
    Ok(batch)
}

fn parse(alert: Value) -> Result<(AlertmanagerAlert, EventState), String> {
    let alert: AlertmanagerAlert = serde_json::from_value(alert).map_err(|error| error.to_string())?;
    let state = match alert.status.as_str() {
        "firing" => EventState::Firing,
        "resolved" => EventState::Resolved,
        other => {
            return Err(format!(
                "status `{}` is neither `firing` nor `resolved`",
                truncate_bytes(other, 40).escape_debug()
            ));
        }
    };
    let name =
        alert.labels.get("alertname").filter(|name| !name.is_empty()).ok_or("missing label `alertname`")?;
    if name.len() > LONGEST_NAME {
        return Err(format!("the name of the alert is longer than {LONGEST_NAME} bytes"));
    }
    Ok((alert, state))
}

fn to_event(
    index: usize,
    alert: Value,
    grafana: bool,
    context: IntakeContext<'_>,
) -> Result<Event, RefusedEvent> {
    let refused = |reason| move |why: String| RefusedEvent { index, reason, why };
    let (alert, state) = parse(alert).map_err(refused(RefusalKind::Malformed))?;
    let subject = subject(&alert.labels, context.scope)
        .map_err(|foreign| refused(RefusalKind::Cluster)(foreign.to_string()))?;
    let subject = scraped::refine(subject, &alert.labels);
    let name = alert.labels["alertname"].clone();
    // Use the labels before they are truncated,
    // so that different alerts have different fingerprints.
    let fingerprint = Fingerprint::new(
        Origin::Alert,
        &name,
        &context.scope.identity(subject.cluster.as_deref()),
        Fingerprint::identifying_labels(&alert.labels),
    );
    let severity =
        alert.labels.get("severity").and_then(|word| Severity::from_word(word)).unwrap_or(Severity::WARNING);
    let trace = ["trace_id", "traceparent"]
        .iter()
        .find_map(|name| trace(alert.labels.get(*name).or_else(|| alert.annotations.get(*name))?));
    let annotations = bounded(alert.annotations);
    let mut evidence = evidence(&annotations);
    let links = [
        ("graph", &alert.generator),
        ("dashboard", &alert.dashboard),
        ("panel", &alert.panel),
        ("image", &alert.image),
    ];
    evidence.extend(links.into_iter().filter_map(|(title, address)| link(title, address)));
    if !alert.value_string.trim().is_empty() {
        let text = truncate_bytes(&alert.value_string, LONGEST_VALUE);
        evidence.push(Evidence { title: "values".into(), text, link: false });
    }
    let started = alert.starts_at;
    // Ignore `endsAt` of a firing alert.
    // It is either in the year 1, or the time when the alert would expire.
    let ended = (state == EventState::Resolved)
        .then(|| alert.ends_at.filter(|end| *end >= started).unwrap_or(context.received));
    let word = if state == EventState::Firing { "firing" } else { "resolved" };
    Ok(Event {
        id: format!("{fingerprint}/{word}/{}", ended.unwrap_or(started)),
        source: if grafana { "grafana".into() } else { "alertmanager".into() },
        origin: Origin::Alert,
        name,
        severity,
        state,
        started,
        ended,
        subject,
        labels: bounded(alert.labels),
        annotations,
        evidence,
        trace,
        fingerprint,
    })
}
