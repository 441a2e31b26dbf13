//! Reads a row of the table `object_version`.

use crate::{ChangedField, FieldDifference, ObjectVersion, RequestId};
use jiff::Timestamp;
use serde::Deserialize;

#[derive(Deserialize)]
pub(super) struct VersionRow {
    cluster: String,
    kind: String,
    namespace: String,
    name: String,
    number: u32,
    at: Timestamp,
    manager: String,
    request: Option<RequestId>,
    changes: Vec<String>,
    /// The field of each text in `changes`. `None` in rows from before migration 0173.
    changed_fields: Option<Vec<ChangedField>>,
}

impl VersionRow {
    pub(super) fn into_version(self) -> ObjectVersion {
        let VersionRow {
            cluster,
            kind,
            namespace,
            name,
            number,
            at,
            manager,
            request,
            changes,
            changed_fields,
        } = self;
        let mut fields = changed_fields.into_iter().flatten();
        let difference = |text: String| {
            let field = fields.next().unwrap_or_else(|| legacy_changed_field(&text));
            FieldDifference { field, text }
        };
        let changes = changes.into_iter().map(difference).collect();
        ObjectVersion { cluster, kind, namespace, name, number, at, manager, request, changes }
    }
}

/// Derives the changed field from a text such as `replicas: 1 → 2`, for versions of Petrel that
/// stored only the text.
///
/// Remove this function and its test at the first release. Every released version stores
/// `object_version.changed_fields`.
fn legacy_changed_field(text: &str) -> ChangedField {
    match text.split_once(": ").map_or("", |(label, _)| label) {
        label if label == "annotations" || label.ends_with(" of annotations") => ChangedField::Annotation,
        label if label == "image" || label.starts_with("image of ") => ChangedField::Image,
        "replicas" => ChangedField::Replicas,
        _ => ChangedField::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_of_an_old_row_follows_from_its_text() {
        for (text, field) in [
            ("image of app: web:1 → web:2", ChangedField::Image),
            ("image of annotations: a → b", ChangedField::Annotation),
            ("replicas: 1 → 2", ChangedField::Replicas),
            ("NOTE: a → replicas: 2", ChangedField::Other),
            ("3 more", ChangedField::Other),
        ] {
            assert_eq!(legacy_changed_field(text), field, "{text}");
        }
    }
}
