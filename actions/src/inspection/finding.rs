//! Findings of inspections, with advice for each kind of finding.

use cluster::views::{ObjectMeta, OfKind, typed};
use model::KnownObject;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use text::secret::hide;

/// Describes a kind of finding: its severity, why it matters, and how to fix it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Advice {
    /// The severity from 1 to 5. New findings with severity 4 or 5 create events.
    pub severity: u8,
    /// The event name in healing rules, such as `CertificateExpires`.
    pub name: Cow<'static, str>,
    pub title: Cow<'static, str>,
    pub why: Cow<'static, str>,
    pub fix: Cow<'static, str>,
    /// The name of an action or runbook that can fix the finding.
    pub action: Option<Cow<'static, str>>,
}

/// Creates an [`Advice`]. An empty `action` means that no action fixes the finding.
pub(super) const fn advice(
    severity: u8,
    name: &'static str,
    title: &'static str,
    why: &'static str,
    fix: &'static str,
    action: &'static str,
) -> Advice {
    Advice {
        severity,
        name: Cow::Borrowed(name),
        title: Cow::Borrowed(title),
        why: Cow::Borrowed(why),
        fix: Cow::Borrowed(fix),
        action: if action.is_empty() { None } else { Some(Cow::Borrowed(action)) },
    }
}

/// A problem of one object that a check found.
#[derive(Clone, Debug, PartialEq)]
pub struct InspectionFinding {
    pub advice: Cow<'static, Advice>,
    pub namespace: Option<String>,
    pub kind: String,
    pub name: String,
    /// The details without secrets, such as `app: no memory limit`.
    pub detail: String,
}

/// The object of a finding.
pub(super) struct Inspected {
    pub kind: String,
    pub namespace: Option<String>,
    pub name: String,
}

impl Inspected {
    pub fn new(kind: &str, namespace: Option<&str>, name: &str) -> Inspected {
        Inspected { kind: kind.into(), namespace: namespace.map(String::from), name: name.into() }
    }

    pub fn of<T: OfKind>(object: &T) -> Inspected {
        Inspected::new(T::KIND, object.namespace(), object.name())
    }

    pub fn known(object: &KnownObject) -> Inspected {
        Inspected::new(&object.kind, object.namespace.as_deref(), &object.name)
    }

    /// Returns the object of a fact that has no view.
    pub fn fact(fact: &Value) -> Inspected {
        let ObjectMeta { name, namespace, .. } = typed(&fact["metadata"]);
        let namespace = namespace.filter(|name| !name.is_empty());
        Inspected { kind: typed(&fact["kind"]), namespace, name: name.unwrap_or_default() }
    }
}

impl Advice {
    pub(super) fn at(&'static self, object: Inspected, detail: impl AsRef<str>) -> InspectionFinding {
        let Inspected { kind, namespace, name } = object;
        InspectionFinding {
            advice: Cow::Borrowed(self),
            namespace,
            kind,
            name,
            detail: hide(detail.as_ref()),
        }
    }
}
