//! Replaces the placeholders in the body of a runbook's step by their values.

use crate::runner::access::client::ClusterAccess;
use cluster::live;
use model::{LiveValues, fill_placeholders, marked_secrets, placeholders};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(crate) struct FilledBody {
    pub body: Value,
    /// Values with the secrets that the body can contain without their names.
    pub sources: Vec<Value>,
}

/// Why the placeholders of a body were not replaced.
pub(crate) enum FillError {
    /// The live state could not be read.
    Transient(String),
    /// A formula has no value, so a retry does not help.
    Permanent(String),
}

pub(crate) async fn fill_body(access: &ClusterAccess<'_>, body: &Value) -> Result<FilledBody, FillError> {
    let mut reads = BTreeSet::new();
    placeholders(body, &mut reads);
    let needed = reads.len();
    let live = if reads.is_empty() {
        LiveValues::new()
    } else {
        // Use the requester's permissions, so that they do not learn what only Petrel may read.
        let cluster = access.as_requester();
        live::read(&cluster.map_err(|error| FillError::Transient(error.to_string()))?, reads).await
    };
    let failed = if live.len() < needed { FillError::Transient } else { FillError::Permanent };
    let filled = fill_placeholders(body, &live).map_err(failed)?;
    // A marked text is secret as a whole, like the data of a Secret. It can also contain a
    // shorter secret, such as the password in a URL.
    let as_secret =
        |value: Value| [json!({"apiVersion": "v1", "kind": "Secret", "data": {"value": value}}), value];
    let sources = marked_secrets(body).into_iter().flat_map(as_secret).chain(live.into_values());
    Ok(FilledBody { body: filled, sources: sources.collect() })
}
