//! The JSON form of the texts of a card. Clients of the API read each as a string, so what a room sees
//! of it has a key of its own.

use super::field::{CardField, FieldAttributes};
use crate::shown::{InRoom, Shown};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(super) mod text {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct StoredText {
        text: Option<String>,
        #[serde(default, skip_serializing_if = "InRoom::is_same")]
        text_in_room: InRoom,
    }

    pub fn serialize<S: Serializer>(text: &Option<Shown>, serializer: S) -> Result<S::Ok, S::Error> {
        let (text, in_room) = text.clone().map(Shown::into_parts).unzip();
        StoredText { text, text_in_room: in_room.unwrap_or_default() }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Shown>, D::Error> {
        let StoredText { text, text_in_room } = StoredText::deserialize(deserializer)?;
        Ok(text.map(|text| Shown::from_parts(text, text_in_room)))
    }
}

pub(super) mod code {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct StoredCode {
        text: String,
        #[serde(default, skip_serializing_if = "InRoom::is_same")]
        in_room: InRoom,
    }

    pub fn serialize<S: Serializer>(code: &Shown, serializer: S) -> Result<S::Ok, S::Error> {
        let (text, in_room) = code.clone().into_parts();
        StoredCode { text, in_room }.serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Shown, D::Error> {
        StoredCode::deserialize(deserializer).map(|code| Shown::from_parts(code.text, code.in_room))
    }
}

/// Each field is a pair of texts, so the attributes are in a second list with the same order.
pub(super) mod fields {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct StoredFields {
        fields: Vec<(String, String)>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        field_attributes: Vec<StoredAttributes>,
    }

    #[derive(Serialize, Deserialize)]
    struct StoredAttributes {
        #[serde(flatten)]
        attributes: FieldAttributes,
        #[serde(default, skip_serializing_if = "InRoom::is_same")]
        in_room: InRoom,
    }

    pub fn serialize<S: Serializer>(fields: &[CardField], serializer: S) -> Result<S::Ok, S::Error> {
        let split = |CardField { label, value, attributes }| {
            let (value, in_room) = value.into_parts();
            ((label, value), StoredAttributes { attributes, in_room })
        };
        let (fields, field_attributes) = fields.iter().cloned().map(split).unzip();
        StoredFields { fields, field_attributes }.serialize(serializer)
    }

    /// Omits a field without attributes, because nothing says who may read it (G13).
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<CardField>, D::Error> {
        let stored = StoredFields::deserialize(deserializer)?;
        let join = |((label, value), StoredAttributes { attributes, in_room })| CardField {
            label,
            value: Shown::from_parts(value, in_room),
            attributes,
        };
        Ok(stored.fields.into_iter().zip(stored.field_attributes).map(join).collect())
    }
}
