//! Format 3 did not sign `cancel_undoes`, so its value gets no signature now. Only active runs read it.

use crate::convert::rule::Rule;
use serde_json::json;

pub(super) const RULES: &[Rule] =
    &[("request", "cancel_signature", |_, _| Some(json!({"cancel_undoes": false})))];
