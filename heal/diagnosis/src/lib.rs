//! Names what is wrong with a workload or a namespace. No I/O, no clock, no language model.
//!
//! | module | |
//! |---|---|
//! | `snapshot` | the input: objects, logs, signals and known changes |
//! | `scene` | sorts a snapshot by workload: its pods, revisions, events and callees |
//! | `reach` | what a question is about, and what is still to be read |
//! | `faults` | one file for each kind of fault |
//! | `conclude`, `blame` | tell causes from symptoms, along the calls between workloads |
//! | `fault`, `finding` | the result, as data |
//! | `words` | turns a finding into English |

pub mod blame;
mod conclude;
mod fault;
mod faults;
mod finding;
mod object;
mod parse;
mod reach;
mod scene;
mod snapshot;
#[cfg(test)]
mod tests;
mod words;

pub use fault::*;
pub use finding::{Change, ChangeKind, Evidence, Finding, Fix, Measure, Source};
pub use object::ObjectRef;
pub use reach::Reach;
pub use scene::named_services;
pub use snapshot::{Alert, AlertSign, KINDS, Log, LogSource, Parsed, Scope, Series, Signals, Snapshot};
pub use words::{Explanation, Line};

/// Returns the faults that harm the snapshot's scope, the likeliest cause first. Symptoms are no
/// findings of their own: they are in [`Finding::affected`].
pub fn diagnose(snapshot: &Snapshot) -> Vec<Finding> {
    conclude::conclude(&scene::Scene::new(snapshot))
}
