//! Checks the objects of a Helm release.

use super::release::{Release, objects};
use crate::cluster::{Cluster, ClusterError};
use crate::runner::trouble;
use futures::{StreamExt, stream};
use ledger::ObjectRef;
use std::collections::BTreeSet;

const AT_ONCE: usize = 8;

/// Returns the number of objects in a release, and the problems of those that are not healthy.
/// Leaves out objects for which `may_read` is false, because anybody who may write Secrets can
/// forge a release that lists other people's objects.
pub async fn health(
    cluster: &Cluster,
    namespace: &str,
    release: &Release,
    may_read: &(dyn Fn(&ObjectRef) -> bool + Sync),
) -> Result<(usize, Vec<(ObjectRef, String)>), ClusterError> {
    let objects = objects(cluster, namespace, &release.manifest).await?;
    let objects: BTreeSet<ObjectRef> =
        objects.into_iter().map(|(object, _)| object).filter(may_read).collect();
    let count = objects.len();
    let look = |object: ObjectRef| async move {
        let why = match cluster.find(&object).await {
            Ok(seen) => trouble(&object, seen.as_ref())?,
            Err(error) => error.to_string(),
        };
        Some((object, why))
    };
    let found =
        stream::iter(objects).map(look).buffered(AT_ONCE).filter_map(std::future::ready).collect().await;
    Ok((count, found))
}
