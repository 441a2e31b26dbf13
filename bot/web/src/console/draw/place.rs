//! Draws lists of namespaces, workloads and other objects.

use app::address;
use app::cards::note::InventoryNote;
use app::cards::visible;
use maud::{Html, html};
use model::KnownObject;
use std::collections::BTreeMap;

/// Draws the notes about an outdated or incomplete inventory.
pub fn notes(notes: &[InventoryNote]) -> Html {
    html! { @for note in notes { p.error { (visible::line(&note.to_string())) } } }
}

pub fn namespaces(cluster: &str, workloads: &[KnownObject]) -> Html {
    // For each namespace, the number of workloads and of unready workloads.
    let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for one in workloads {
        let (count, not_ready) = counts.entry(one.namespace.as_deref().unwrap_or_default()).or_default();
        *count += 1;
        *not_ready += usize::from(!one.is_ready());
    }
    html! {
        @if counts.is_empty() { p.empty { "No workloads." } }
        ul.list {
            @for (namespace, (count, not_ready)) in &counts {
                li {
                    a href=(address::namespace(cluster, namespace)) { (namespace) }
                    @if *not_ready > 0 { span.pill.tone-bad { (not_ready) " of " (count) " not ready" } }
                    @else { span.pill.tone-good { (count) " ready" } }
                }
            }
        }
    }
}

/// Lists workloads, starting with those that are not ready.
pub fn workloads(workloads: &[KnownObject]) -> Html {
    let mut all: Vec<&KnownObject> = workloads.iter().collect();
    all.sort_by_key(|one| one.is_ready());
    html! {
        @if all.is_empty() { p.empty { "No workloads." } }
        ul.list {
            @for one in all {
                li {
                    span {
                        (name(one))
                    }
                    span class={ "pill tone-" (if one.is_ready() { "good" } else { "bad" }) } {
                        (one.details.ready.unwrap_or(0)) " of " (one.details.desired.unwrap_or(0)) " ready"
                    }
                    @if !one.images.is_empty() { p.small { (visible::line(&one.images.join(", "))) } }
                }
            }
        }
    }
}

/// Lists objects other than workloads.
pub fn others(objects: &[KnownObject]) -> Html {
    html! {
        @if !objects.is_empty() {
            section aria-labelledby="others" {
                h2 id="others" { "Other objects" }
                ul.list {
                    @for one in objects {
                        li {
                            span { (name(one)) }
                            @if let Some(phase) = &one.details.phase { span.pill { (visible::line(phase)) } }
                        }
                    }
                }
            }
        }
    }
}

fn name(object: &KnownObject) -> Html {
    html! {
        @match address::object(&object.cluster, object.namespace.as_deref(), &object.kind, &object.name) {
            Some(address) => a href=(address) { (visible::line(&object.name)) },
            None => (visible::line(&object.name)),
        }
        " " span.small { (object.kind) }
    }
}
