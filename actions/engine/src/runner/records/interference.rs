//! A change by somebody else that ends a verification. The outcome of a step stores it.

use cluster::footprint::Foreign;
use model::ObjectRef;
use serde::{Deserialize, Serialize};
use text::mask::redact;

/// A change by somebody else, after which the conditions can hold without proving that this run's
/// change helped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Interference {
    pub object: Box<ObjectRef>,
    /// Names the fields and their authors, or what else has happened to the object.
    pub fields: String,
    /// True if a part of the run's change may still be in the object.
    pub may_remain: bool,
}

impl Interference {
    pub fn of(object: &ObjectRef, fields: &Foreign) -> Interference {
        Interference { may_remain: fields.may_remain, ..Interference::whole(object, fields.to_string()) }
    }

    /// Describes a change that concerns no single field.
    pub fn whole(object: &ObjectRef, what: String) -> Interference {
        Interference { object: Box::new(object.clone()), fields: redact(&what), may_remain: true }
    }

    pub fn deleted(object: &ObjectRef) -> Interference {
        Interference::whole(object, "it was deleted".into())
    }

    pub fn object_name(&self) -> String {
        format!("{} {}", self.object.kind, self.object.name)
    }
}
