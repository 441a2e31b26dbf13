//! Remembers the objects that a plan has read, so that the checks of the plan do not read them again.

use crate::{Cluster, Result};
use model::ObjectRef;
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;

tokio::task_local! {
    static READS: RefCell<BTreeMap<(String, ObjectRef), Value>>;
}

/// Runs `work`, and remembers each object that it gets from a cluster.
pub async fn remembering_reads<T>(work: impl Future<Output = T>) -> T {
    READS.scope(RefCell::default(), work).await
}

impl Cluster {
    /// Like [`Cluster::get`]. Within [`remembering_reads`], returns the last read if there was one.
    pub(crate) async fn get_once(&self, object: &ObjectRef) -> Result<Value> {
        match READS.try_with(|reads| reads.borrow().get(&self.read_key(object)).cloned()) {
            Ok(Some(seen)) => Ok(seen),
            _ => self.get(object).await,
        }
    }

    pub(super) fn remember_read(&self, object: &ObjectRef, seen: &Value) {
        let _ = READS.try_with(|reads| reads.borrow_mut().insert(self.read_key(object), seen.clone()));
    }

    fn read_key(&self, object: &ObjectRef) -> (String, ObjectRef) {
        (self.name().into(), ObjectRef { uid: None, ..object.clone() })
    }
}
