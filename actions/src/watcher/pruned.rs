//! Parses JSON without the fields that nobody reads. Skipping a field needs no memory.

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use std::fmt;

/// The parts of a value to keep. For an array, it applies to each item.
#[derive(Clone, Copy)]
pub(super) struct Kept {
    /// Fields that are always kept whole.
    whole: &'static [&'static str],
    /// Fields of which only parts are kept.
    parts: &'static [(&'static str, Kept)],
    keeps_others: bool,
}

impl Kept {
    pub const ALL: Kept = Kept::all_with(&[]);

    pub const fn only(whole: &'static [&'static str], parts: &'static [(&'static str, Kept)]) -> Kept {
        Kept { whole, parts, keeps_others: false }
    }

    pub const fn all_with(parts: &'static [(&'static str, Kept)]) -> Kept {
        Kept { whole: &[], parts, keeps_others: true }
    }
}

impl<'de> DeserializeSeed<'de> for Kept {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        match self.keeps_others && self.parts.is_empty() {
            true => serde::Deserialize::deserialize(from),
            false => from.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Kept {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(self).transpose()).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut kept = Map::new();
        while let Some(field) = fields.next_key_seed(FieldOf(self))? {
            match field {
                Some((name, parts)) => drop(kept.insert(name, fields.next_value_seed(parts)?)),
                None => _ = fields.next_value::<IgnoredAny>()?,
            }
        }
        Ok(kept.into())
    }
}

/// Reads the name of a field. Returns it with the parts to keep, or `None` to skip the field.
struct FieldOf(Kept);

impl<'de> DeserializeSeed<'de> for FieldOf {
    type Value = Option<(String, Kept)>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldOf {
    type Value = Option<(String, Kept)>;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let Kept { whole, parts, keeps_others } = self.0;
        let parts = parts.iter().find(|(known, _)| *known == name).map(|(_, parts)| *parts);
        let kept = parts.or((keeps_others || whole.contains(&name)).then_some(Kept::ALL));
        Ok(kept.map(|kept| (name.into(), kept)))
    }
}
