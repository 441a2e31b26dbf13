//! The Kubernetes events in a timeline.

use super::{
    line::{MAX_ROWS_PER_SOURCE, TimelineLine},
    subject::TimelineSubject,
};
use crate::address;
use crate::cards::Tone;
use actions::policy::{Access, Scope};
use jiff::Timestamp;
use model::{ClusterEvent, EventSearch, Target, family};
use std::collections::BTreeMap;
use text::shorten::truncate_chars;

/// Maximum length of an event's message in characters.
const MAX_MESSAGE_CHARS: usize = 160;
/// The events that say that somebody or something has changed a node.
const CHANGES: [&str; 4] = ["NodeNotSchedulable", "NodeSchedulable", "Rebooted", "RemovingNode"];

/// Returns one line for each reason and workload, with the newest event. `events` must begin with
/// the newest event.
pub(super) fn event_lines(events: Vec<ClusterEvent>) -> Vec<TimelineLine> {
    let mut newest = BTreeMap::new();
    for event in events {
        let family = family(&event.kind, &event.name).to_string();
        newest.entry((event.namespace.clone(), family, event.reason.clone())).or_insert(event);
    }
    let line = |event: ClusterEvent| {
        let ClusterEvent { cluster, namespace, kind, name, reason, message, .. } = event;
        let namespace = Some(namespace).filter(|namespace| !namespace.is_empty());
        let scope = Scope::of_object(&kind, namespace.as_deref(), &name);
        let message = truncate_chars(&message, MAX_MESSAGE_CHARS);
        let text = format!("{reason} of {} {name}: {message}", kind.to_lowercase());
        let access = Access::events(&cluster, scope);
        TimelineLine {
            tone: if event.warning { Tone::Bad } else { Tone::Neutral },
            is_report: !CHANGES.contains(&reason.as_str()),
            link: address::object(&cluster, namespace.as_deref(), &kind, &name),
            object: Some(Target { cluster, namespace, kind: "Event".into(), name: String::new(), uid: None }),
            ..TimelineLine::new(event.last, text, access.into())
        }
    };
    newest.into_values().map(line).collect()
}

pub(super) fn important_events(
    subject: &TimelineSubject,
    namespace: Option<&str>,
    since: Timestamp,
) -> EventSearch {
    let namespace = namespace.map(String::from);
    EventSearch {
        namespace,
        important: true,
        ..EventSearch::of(&subject.cluster, since, MAX_ROWS_PER_SOURCE)
    }
}
