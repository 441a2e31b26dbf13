//! The answer to one read, in the form that snapshots take it.

use super::source::Found;
use cluster::views::Workload;
use diagnosis::{ObjectRef, Parsed};
use model::Kind;
use std::sync::Arc;
use text::mask::redact;

#[derive(Default)]
pub(super) struct Batch {
    pub objects: Parsed,
    pub workloads: Vec<(ObjectRef, Arc<Workload>)>,
    pub is_empty: bool,
    /// False if there can be more objects.
    pub is_complete: bool,
}

impl Batch {
    pub fn of(kind: &str, namespace: &str, found: Found) -> Batch {
        let Found { objects, is_complete } = found;
        let mut batch = Batch { is_empty: objects.is_empty(), is_complete, ..Batch::default() };
        for mut object in objects {
            match (kind, Kind::of_workload("", kind)) {
                ("Event", _) => {
                    object["message"] = redact(object["message"].as_str().unwrap_or_default()).into()
                }
                (_, Some(Kind::ReplicaSet) | None) => {}
                (_, Some(known)) => {
                    let name = object["metadata"]["name"].as_str().unwrap_or_default();
                    let id = ObjectRef::new(kind, namespace, name);
                    batch.workloads.push((id, Arc::new(Workload::of(known, &object))));
                }
            }
            batch.objects.add_as(kind, &object);
        }
        batch
    }
}
