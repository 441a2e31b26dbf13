//! What a question is about, and what its snapshot still lacks.

use crate::scene::{Scene, Workload};
use crate::{LogSource, ObjectRef, Snapshot};
use std::collections::BTreeSet;

pub struct Reach {
    /// The workloads of the scope.
    pub subjects: Vec<ObjectRef>,
    /// The subjects and those that they call, directly or not, nearest first.
    pub workloads: Vec<ObjectRef>,
    /// What the workloads refer to, and what is neither present nor absent: ConfigMaps, claims,
    /// service accounts, nodes, and Services, also of other namespaces.
    pub objects_to_read: BTreeSet<ObjectRef>,
    /// The logs that can help, the most useful first.
    pub logs_to_read: Vec<LogSource>,
}

impl Reach {
    pub fn of(snapshot: &Snapshot) -> Reach {
        let (scene, id) = (Scene::new(snapshot), |workload: &Workload<'_>| workload.id.clone());
        Reach {
            subjects: scene.in_scope().map(id).collect(),
            workloads: scene.relevant().into_iter().map(id).collect(),
            objects_to_read: scene.objects_to_read(),
            logs_to_read: scene.logs_to_read(),
        }
    }
}
