//! Intake: receives data from other systems and converts it to events.
//!
//! [`alertmanager`] reads the webhooks of Alertmanager and Grafana, [`cloud_event`] reads
//! CloudEvents 1.0, and [`read`] reads any of these formats from a file. These are pure functions
//! that convert bytes to a [`Batch`]. Then [`store_events()`] stores them. [`patrol`] reads the
//! reports of log patrol and remembers log messages. [`otlp`] reads data from OpenTelemetry.
//!
//! [`alert_state`] corrects known alerts with the list that Alertmanager serves.
//!
//! [`watch`] reports problems in all clusters with `watch = true`.

pub mod alert_state;
pub mod alertmanager;
mod batch;
pub mod cloud_event;
mod counter;
mod fields;
pub mod kubernetes;
mod labels;
pub mod lost_end;
pub mod messages;
pub mod otlp;
pub(crate) mod own_alerts;
pub mod patrol;
mod relay;
mod scope;
pub(crate) mod scraped;
mod store_events;
pub mod unwatched;
pub mod watch;

pub use batch::{Batch, IntakeContext, ReadError, RefusalKind, RefusedEvent};
pub use counter::{EventCounter, EventLabels};
pub use fields::{LONGEST_NAME, LONGEST_VALUE, MAX_ALERTS, MAX_LABELS};
pub use scope::{AllowedClusters, ClusterNaming, ForeignCluster};
pub use store_events::{Deduplicate, StoredEvents, store_events};

use serde_json::Value;
use text::json;

/// Reads events from a file. It can contain a message of Alertmanager or Grafana,
/// a structured CloudEvent, or a stored [`Event`](model::event::Event).
pub fn read(body: &[u8], context: IntakeContext<'_>) -> Result<Batch, ReadError> {
    let what = "event";
    let value: Value = json::read(body).map_err(|source| ReadError::Json { what, source })?;
    if value.get("alerts").is_some() {
        return alertmanager::read(body, context);
    }
    if value.get("specversion").is_some() {
        return cloud_event::structured(body, context);
    }
    if value.get("fingerprint").is_some() {
        let event = json::read(body).map_err(|source| ReadError::Json { what, source })?;
        return Ok(Batch { events: vec![event], ..Batch::default() });
    }
    let why = "it has neither `alerts` (Alertmanager, Grafana) nor `specversion` (CloudEvents)".into();
    Err(ReadError::Shape { what, why })
}
