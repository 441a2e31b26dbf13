//! What a rule can read: an event, and the likely cause of its incident.

use language::ast::{Attribute, SubjectKind};
use model::event::Event;
use model::incident::Cause;
use regex::Regex;
use std::sync::LazyLock;

pub const CLAIM: &str = "PersistentVolumeClaim";
/// Maximum length of a name in Kubernetes.
const LONGEST_NAME: usize = 253;

static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$(namespace|workload|pod|node|claim|container)\b").expect("a constant"));

#[derive(Clone, Copy, Debug)]
pub struct Symptom<'a> {
    pub event: &'a Event,
    pub cause: Option<&'a Cause>,
}

impl<'a> From<&'a Event> for Symptom<'a> {
    fn from(event: &'a Event) -> Symptom<'a> {
        Symptom { event, cause: None }
    }
}

impl<'a> Symptom<'a> {
    /// Returns the value of an attribute. It is empty if the attribute is missing.
    pub(super) fn text(self, attribute: &Attribute) -> &'a str {
        let key = attribute.key.as_ref().map(|key| key.value.as_str());
        if attribute.name.value != "cause" {
            return self.event.text(&attribute.name.value, key);
        }
        let of_cause = |cause: &'a Cause| match key {
            None => Some(cause.word()),
            Some("container") => cause.container(),
            Some("config_map") if cause.word() == "configuration" => {
                Some(cause.own_change()?.object.name.as_str())
            }
            Some("object") => Some(cause.restorable()?.name.as_str()),
            _ => None,
        };
        self.cause.and_then(of_cause).unwrap_or_default()
    }
}

/// Returns the kind and the name of an object that the event names.
pub fn object_of(event: &Event, kind: SubjectKind) -> Option<(&str, &str)> {
    let subject = &event.subject;
    match kind {
        SubjectKind::Workload => subject.workload.as_ref().map(|one| (one.kind.as_str(), one.name.as_str())),
        SubjectKind::Pod => Some(("Pod", subject.pod.as_deref()?)),
        SubjectKind::Node => Some(("Node", subject.node.as_deref()?)),
        SubjectKind::Claim => {
            subject.object.as_ref().filter(|one| one.kind == CLAIM).map(|one| (CLAIM, one.name.as_str()))
        }
    }
}

/// Whether a value from an alert is one plain word. It can then be no option, list, selector or
/// path, and needs no quoting.
pub(crate) fn is_word(text: &str) -> bool {
    text.len() <= LONGEST_NAME
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

/// Replaces `$namespace`, `$pod` and the like in a query. Fails if the event lacks one of them.
pub fn fill_query(query: &str, event: &Event) -> Result<String, String> {
    let (mut filled, mut end) = (String::new(), 0);
    for found in PLACEHOLDER.find_iter(query) {
        let word = &found.as_str()[1..];
        let value = match SubjectKind::from_word(word) {
            Some(kind) => object_of(event, kind).map_or("", |(_, name)| name),
            None => event.text("labels", Some(word)),
        };
        if !is_word(value) {
            return Err(format!("the event names no {word}"));
        }
        filled.extend([&query[end..found.start()], value]);
        end = found.end();
    }
    Ok(filled + &query[end..])
}
