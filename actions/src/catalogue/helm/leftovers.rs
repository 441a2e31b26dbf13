//! Finds the objects that a release loses track of after a failed revision. Helm deletes only the
//! objects of the one revision that it replaces.

use super::predict::{belongs_to, find_live};
use crate::catalogue::effect::label;
use crate::catalogue::prelude::*;
use crate::policy::{Access, Scope};
use cluster::objects::{annotation, listed};
use helm::HistoryEntry;
use helm::names::RESOURCE_POLICY_ANNOTATION;

/// Names the objects of `revisions` that still exist, and that are not among the `known` objects of a
/// command. Also names what Petrel cannot check, because that must not stop the repair of a release.
pub async fn leftovers(
    context: &PlanContext<'_>,
    revisions: &[HistoryEntry],
    known: &[ObjectRef],
) -> Option<Note> {
    let namespace = context.target.namespace.as_deref();
    let (mut seen, mut names) = (known.to_vec(), Vec::new());
    for entry in revisions {
        let Ok(objects) = objects_of(context, entry).await else {
            names.push(format!("what only revision {} has (not checked)", entry.revision.number));
            continue;
        };
        for object in objects {
            if seen.iter().any(|one| one.is_same(&object)) {
                continue;
            }
            match is_left(context, &object).await {
                Some(true) => names.push(label(&object, namespace)),
                Some(false) => {}
                None => names.push(format!("{} (not checked)", label(&object, namespace))),
            }
            seen.push(object);
        }
    }
    (!names.is_empty()).then(|| Note::LeftBehind { objects: listed(&names, " and ") })
}

async fn objects_of(context: &PlanContext<'_>, entry: &HistoryEntry) -> Result<Vec<ObjectRef>> {
    let manifest = entry.revision.summary(context.cluster, |content| content.manifest).await?;
    let objects = helm::objects(context.cluster, &entry.revision.namespace, &manifest).await?;
    Ok(objects.into_iter().map(|(object, _)| object).collect())
}

/// Returns `None` if Petrel or the requester cannot read the object.
async fn is_left(context: &PlanContext<'_>, object: &ObjectRef) -> Option<bool> {
    let scope = Scope::of_reference(object);
    (context.may_read)(&Access { scope, ..Access::describe(context.target) }).ok()?;
    let live = find_live(context, object).await.ok()?;
    Some(live.is_some_and(|live| {
        belongs_to(&live, context.target) && annotation(&live, RESOURCE_POLICY_ANNOTATION).is_none()
    }))
}
