//! Marks the texts of an object that contain the copy of a secret. Only the whole object or its Helm
//! release reveals such a copy, so the planner marks it, and the masked plan hides it in every step.

use crate::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// The marked texts of an object before and after a change. Only encrypted plans contain them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SecretCopies {
    pub old: MarkedTexts,
    pub new: MarkedTexts,
}

impl SecretCopies {
    pub fn is_empty(&self) -> bool {
        self.old.0.is_empty() && self.new.0.is_empty()
    }

    pub(super) fn union<'a>(all: impl Iterator<Item = &'a SecretCopies>) -> SecretCopies {
        let mut union = SecretCopies::default();
        for SecretCopies { old, new } in all {
            union.old.0.extend(old.0.iter().cloned());
            union.new.0.extend(new.0.iter().cloned());
        }
        union
    }
}

/// The digests of some texts, which can be as long as a file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MarkedTexts(BTreeSet<String>);

impl MarkedTexts {
    pub fn mark(&mut self, text: &str) {
        self.0.insert(digest(text));
    }

    /// Hides the marked texts in a value. Names and images stay, even if a secret is equal to one.
    pub(super) fn hide(&self, value: &mut Value) {
        match value {
            _ if self.0.is_empty() => {}
            Value::String(text) if self.0.contains(&digest(text)) => *text = "(hidden)".into(),
            Value::Array(items) => items.iter_mut().for_each(|item| self.hide(item)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    match (name.as_str(), field) {
                        // In `data`, these are ordinary keys.
                        ("data", Value::Object(data)) => data.values_mut().for_each(|one| self.hide(one)),
                        ("name" | "image", Value::String(_)) => {}
                        (_, field) => self.hide(field),
                    }
                }
            }
            _ => {}
        }
    }
}

fn digest(text: &str) -> String {
    Digest::of(&text.into()).to_string()
}
