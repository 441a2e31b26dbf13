//! Finds the rights that the steps of a plan need, and checks them in clusters with impersonation.
//! Dry runs do not suffice there: some steps have none, and Petrel's own account makes the undo.

use crate::cluster::{Cluster, ClusterError, Verb};
use ledger::{ObjectRef, Plan, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A verb, a subresource (or an empty text) and an object.
pub(crate) type NeededRight<'a> = (Verb, &'a str, ObjectRef);

/// The same right for several objects of one kind and namespace.
pub(crate) struct RightForObjects<'a> {
    verb: Verb,
    subresource: &'a str,
    /// The kind and the namespace, without a name.
    all_of_kind: ObjectRef,
    names: BTreeSet<String>,
}

impl<'a> RightForObjects<'a> {
    pub fn group(rights: impl IntoIterator<Item = NeededRight<'a>>) -> Vec<Self> {
        let mut names: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for (verb, subresource, object) in rights {
            let all_of_kind = ObjectRef { name: String::new(), uid: None, ..object };
            names.entry((verb, subresource, all_of_kind)).or_default().insert(object.name);
        }
        let group =
            |((verb, subresource, all_of_kind), names)| Self { verb, subresource, all_of_kind, names };
        names.into_iter().map(group).collect()
    }

    pub async fn is_granted(&self, cluster: &Cluster) -> Result<bool, ClusterError> {
        // Ask for the whole namespace first, because a plan can have hundreds of objects.
        if cluster.may_do(self.verb, &self.all_of_kind, self.subresource).await? {
            return Ok(true);
        }
        for name in &self.names {
            let object = ObjectRef { name: name.clone(), ..self.all_of_kind.clone() };
            if !cluster.may_do(self.verb, &object, self.subresource).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Writes, for example, `create Pod/exec`. Names no objects, which the reader may not know (G13).
impl fmt::Display for RightForObjects<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.subresource.is_empty() { "" } else { "/" };
        write!(out, "{} {}{slash}{}", self.verb, self.all_of_kind.kind, self.subresource)
    }
}

/// Returns the right that a step needs, if the step changes exactly one object.
pub(crate) fn right_of(step: &Step) -> Option<NeededRight<'_>> {
    let (verb, subresource) = match step {
        Step::Patch { .. } => (Verb::Patch, ""),
        Step::Subresource { name, .. } => (Verb::Patch, name.as_str()),
        Step::Exec { .. } => (Verb::Create, "exec"),
        Step::Create { .. } => (Verb::Create, ""),
        Step::Delete { .. } => (Verb::Delete, ""),
        _ => return None,
    };
    Some((verb, subresource, step.object()?.clone()))
}

/// Fails if an impersonated requester lacks the right for a step that changes one object. Also
/// fails if Petrel's own account could not check or undo their changes.
pub(super) async fn check_steps(cluster: &Cluster, plan: &Plan) -> Result<(), ClusterError> {
    if cluster.user().is_none() {
        return Ok(());
    }
    let rights = plan.steps.iter().flat_map(Step::with_inner).filter_map(right_of);
    require(cluster, RightForObjects::group(rights)).await?;
    let own = plan.steps.iter().flat_map(own_rights).chain(plan.undo.iter().filter_map(right_of));
    require(&cluster.as_petrel(), RightForObjects::group(own)).await
}

/// Returns the rights that Petrel's own account needs to check a step, or to end its pause.
fn own_rights(step: &Step) -> Vec<NeededRight<'_>> {
    match step {
        Step::Suspend { owner } => [Verb::Get, Verb::Patch].map(|verb| (verb, "", owner.clone())).into(),
        Step::Helm { release, .. } => {
            vec![(Verb::List, "", ObjectRef::new("v1", "Secret", release.namespace.as_deref(), ""))]
        }
        _ => step.object().map(|object| (Verb::Get, "", object.clone())).into_iter().collect(),
    }
}

/// Fails if an impersonated requester may not evict one of these pods.
pub(super) async fn check_evictions(cluster: &Cluster, pods: Vec<ObjectRef>) -> Result<(), ClusterError> {
    let all_pods = ObjectRef::new("v1", "Pod", None, "");
    if cluster.user().is_none() || cluster.may_do(Verb::Create, &all_pods, "eviction").await? {
        return Ok(());
    }
    require(cluster, RightForObjects::group(pods.into_iter().map(|pod| (Verb::Create, "eviction", pod))))
        .await
}

async fn require(cluster: &Cluster, rights: Vec<RightForObjects<'_>>) -> Result<(), ClusterError> {
    for right in rights {
        match right.is_granted(cluster).await {
            // Skip a kind that the cluster does not serve, because an earlier step can define it.
            Ok(true) | Err(ClusterError::NotFound { .. }) => {}
            Ok(false) => {
                let message = match cluster.user() {
                    Some(_) => format!("the requester lacks the right `{right}`; ask somebody who has it"),
                    None => format!(
                        "Petrel's own account needs the right `{right}` to check or undo this change; \
                         ask the cluster's administrators for it"
                    ),
                };
                return Err(ClusterError::Forbidden { message });
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
