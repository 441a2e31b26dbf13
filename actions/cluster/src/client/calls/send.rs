//! Sends one step of a run or of a standing plan, with the conditions that keep it from overwriting
//! a change that Petrel has not seen (G7).

use super::data::DataConsent;
use super::exec::output_of;
use super::permit::Permit;
use crate::client::error::{ClusterError, Result};
use crate::client::registry::Cluster;
use crate::objects::{STEP_ANNOTATION, lacks_annotations, resource_version};
use crate::readiness::uid;
use connect::host::ExecLimits;
use model::{ObjectRef, PatchKind, Step};
use serde_json::{Value, json};
use std::time::Duration;

/// Limits for a command in a container or on a host. Compressing a large file takes time.
pub const EXEC_LIMITS: ExecLimits = ExecLimits { takes: Duration::from_secs(300), prints: 64 << 10 };

/// The state that the object of a step must still have.
#[derive(Clone, Copy, Debug)]
pub struct WriteCondition<'a> {
    pub uid: Option<&'a str>,
    pub version: Option<&'a str>,
    /// The key that the step leaves in its object, so that a later read recognises the write.
    pub key: Option<&'a str>,
    /// A JSON patch must then add the annotations before the key.
    pub lacks_annotations: bool,
}

impl<'a> WriteCondition<'a> {
    /// Requires exactly this version of an object.
    pub fn unchanged(seen: &'a Value) -> WriteCondition<'a> {
        WriteCondition {
            uid: uid(seen),
            version: resource_version(seen),
            key: None,
            lacks_annotations: lacks_annotations(seen),
        }
    }

    /// Returns the body to send: that of the step with the key, and for a patch the conditions.
    pub fn body(self, step: &Step) -> Value {
        // Add no step key to the change of a subresource, which cannot store that annotation.
        let (body, key) = match step {
            Step::Patch { body, .. } | Step::Create { body, .. } => (body, self.key),
            Step::Subresource { body, .. } => (body, None),
            _ => return Value::Null,
        };
        if let Step::Patch { kind: PatchKind::Json, .. } | Step::Subresource { kind: PatchKind::Json, .. } =
            step
        {
            return WriteCondition { key, ..self }.json_patch(body);
        }
        let mut body = body.clone();
        let metadata = object_field(&mut body, "metadata");
        if let Some(key) = key {
            object_field(metadata, "annotations")[STEP_ANNOTATION] = json!(key);
        }
        if !matches!(step, Step::Create { .. }) {
            if let Some(version) = self.version {
                metadata["resourceVersion"] = json!(version);
            }
            if let Some(uid) = self.uid {
                metadata["uid"] = json!(uid);
            }
        }
        body
    }

    /// An outdated resourceVersion leads to a conflict, as with other patches.
    fn json_patch(self, body: &Value) -> Value {
        let mut operations = body.as_array().cloned().unwrap_or_default();
        if let Some(uid) = self.uid {
            operations.insert(0, json!({"op": "test", "path": "/metadata/uid", "value": uid}));
        }
        if let Some(version) = self.version {
            operations.push(json!({"op": "replace", "path": "/metadata/resourceVersion", "value": version}));
        }
        if let Some(key) = self.key {
            if self.lacks_annotations {
                // Add the map first, so that it does not replace annotations that the patch adds.
                operations.insert(0, json!({"op": "add", "path": "/metadata/annotations", "value": {}}));
            }
            let path = format!("/metadata/annotations/{}", STEP_ANNOTATION.replace('/', "~1"));
            operations.push(json!({"op": "add", "path": path, "value": key}));
        }
        operations.into()
    }
}

impl Cluster {
    /// Sends a step once. Returns the changed object, if it still exists.
    pub async fn send(
        &self,
        permit: &Permit,
        consent: DataConsent<'_>,
        step: &Step,
        expected: WriteCondition<'_>,
    ) -> Result<Option<Value>> {
        let body = expected.body(step);
        match step {
            Step::Patch { object, kind, .. } => self.patch(permit, object, *kind, &body).await.map(Some),
            Step::Create { object, .. } => self.create(permit, object, &body).await.map(Some),
            Step::Delete { object, grace_period_seconds } => {
                let uid = object.uid.clone().or_else(|| expected.uid.map(String::from));
                let exact = ObjectRef { uid, ..object.clone() };
                self.delete_with(permit, consent, &exact, *grace_period_seconds, expected.version)
                    .await
                    .map(|()| None)
            }
            Step::Exec { object, container, command } => {
                output_of(self.exec(permit, object, Some(container), command, EXEC_LIMITS).await?)
                    .map(|_| None)
            }
            Step::Subresource { object, name, kind, .. } => {
                self.patch_subresource(permit, object, name, *kind, &body).await.map(Some)
            }
            _ => Err(ClusterError::Invalid { message: "this step changes no object".into() }),
        }
    }
}

/// Returns the field `name` of `parent`. First replaces each of the two with `{}` unless it is a
/// JSON object, so that assigning to an index cannot panic.
fn object_field<'a>(parent: &'a mut Value, name: &str) -> &'a mut Value {
    if !parent.is_object() {
        *parent = json!({});
    }
    let field = &mut parent[name];
    if !field.is_object() {
        *field = json!({});
    }
    field
}
