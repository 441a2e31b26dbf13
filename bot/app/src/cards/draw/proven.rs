//! The message that a healing rule has worked several times in a row.

use super::badge;
use crate::access::guard::{self, Guard};
use crate::cards::card::{Card, Code, CodeLanguage, Tone};
use crate::cards::visible::without_markup;
use crate::shown::Shown;
use model::incident::Group;
use std::collections::BTreeMap;

/// `policy` has the lines that would let the rule act alone.
pub(super) fn proven(
    group: &Group,
    rule: &str,
    times: u32,
    policy: &str,
    labels: &BTreeMap<String, String>,
) -> Card {
    let cluster = group.cluster().unwrap_or_default();
    let (rule, place) = (without_markup(rule), group.namespace().unwrap_or(cluster));
    let text = "People approved each of these fixes. To let the rule act alone there, add these lines to \
                the policy, below its rules that refuse and above those that ask for approval.";
    Card {
        cluster: Some(badge(cluster, labels)),
        text: Some(Shown::own(text)),
        code: Some(Code::shown(CodeLanguage::Text, Shown::own(policy))),
        guard: Guard { needs: vec![guard::incident(group), guard::requests(cluster)], ..Guard::default() },
        ..Card::titled(Tone::Good, format!("Rule “{rule}” has worked {times} times in a row in {place}"))
    }
}
