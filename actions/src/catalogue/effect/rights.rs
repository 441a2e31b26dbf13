//! Finds the rights that the effects of a plan need, and checks them in clusters with impersonation.
//! Dry runs do not suffice there: some effects have none, and Petrel's own account makes the undo.

use crate::catalogue::definition::RELEASE;
use cluster::{Cluster, ClusterError, Verb, holds_data};
use futures::{StreamExt, stream};
use model::{EffectVerb, Kind, MaskedEffect, ObjectRef, Plan, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A verb, a subresource (or an empty text) and an object.
pub type NeededRight = (Verb, String, ObjectRef);

/// Maximum number of concurrent questions to the cluster in one list of rights or objects.
const AT_ONCE: usize = 4;

/// The same right for several objects of one kind.
pub struct RightForObjects {
    verb: Verb,
    subresource: String,
    /// The kind, without a namespace and a name.
    kind: ObjectRef,
    /// The names of the objects in each namespace.
    names: BTreeMap<Option<String>, BTreeSet<String>>,
}

impl RightForObjects {
    pub fn group(rights: impl IntoIterator<Item = NeededRight>) -> Vec<Self> {
        let mut groups = BTreeMap::new();
        for (verb, subresource, object) in rights {
            let kind = ObjectRef::new(object.api_version, object.kind, None, "");
            let group = groups.entry((verb, subresource.clone(), kind.clone()));
            let group = group.or_insert(Self { verb, subresource, kind, names: BTreeMap::new() });
            group.names.entry(object.namespace).or_default().insert(object.name);
        }
        groups.into_values().collect()
    }

    /// Asks for the whole cluster first, then for each namespace, and then for each object. A plan
    /// can have hundreds of objects.
    pub async fn is_granted(&self, cluster: &Cluster) -> Result<bool, ClusterError> {
        let may = |namespace: &Option<String>, name: &str| {
            let object = ObjectRef { namespace: namespace.clone(), name: name.into(), ..self.kind.clone() };
            async move { cluster.may_do(self.verb, &object, &self.subresource).await }
        };
        if self.names.len() > 1 && may(&None, "").await? {
            return Ok(true);
        }
        let in_namespace = |(namespace, names): (&Option<String>, &BTreeSet<String>)| {
            let (all, each) = (may(namespace, ""), names.iter().map(|name| may(namespace, name)).collect());
            async move { Ok(all.await? || are_all_true(each).await?) }
        };
        are_all_true(self.names.iter().map(in_namespace).collect()).await
    }
}

/// Runs a few checks at a time, and stops at the first one that fails or returns false.
async fn are_all_true(
    checks: Vec<impl Future<Output = Result<bool, ClusterError>>>,
) -> Result<bool, ClusterError> {
    let mut results = stream::iter(checks).buffered(AT_ONCE);
    while let Some(result) = results.next().await {
        if !result? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Writes, for example, `create Pod/exec`. Names no objects, which the reader may not know (G13).
impl fmt::Display for RightForObjects {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.subresource.is_empty() { "" } else { "/" };
        write!(out, "{} {}{slash}{}", self.verb, self.kind.kind, self.subresource)
    }
}

/// Returns the right that an effect needs in the cluster. The policy alone decides about programs
/// on machines and calls of services.
pub fn right_of(effect: &MaskedEffect) -> Option<NeededRight> {
    let object = effect.object.as_ref()?;
    let (verb, subresource) = match (effect.verb, object.kind.as_str()) {
        // Helm stores each revision of a release in a Secret.
        (_, RELEASE) if model::api_group(&object.api_version) == "helm.sh" => {
            return Some((Verb::Create, String::new(), secrets_of(object)));
        }
        (EffectVerb::Send, _) | (EffectVerb::Exec, "Node") => return None,
        (EffectVerb::Change, _) | (EffectVerb::Evict, "Node") => (Verb::Patch, effect.subresource.as_str()),
        (EffectVerb::Create, _) => (Verb::Create, ""),
        (EffectVerb::Delete, _) => (Verb::Delete, ""),
        (EffectVerb::Evict, _) => (Verb::Create, "eviction"),
        (EffectVerb::Exec, _) => (Verb::Create, "exec"),
    };
    Some((verb, subresource.into(), object.clone()))
}

/// Returns the rights for a step that has no dry run: one of an undo or a cleanup.
pub(crate) fn rights_of_step(step: &Step) -> Vec<NeededRight> {
    MaskedEffect::of_step(step).iter().filter_map(right_of).collect()
}

fn secrets_of(release: &ObjectRef) -> ObjectRef {
    Kind::Secret.object(release.namespace.as_deref(), "")
}

/// Fails if an impersonated requester lacks the right for an effect of the plan. Also fails if
/// Petrel's own account could not check or undo the change.
pub(crate) async fn check_plan(cluster: &Cluster, plan: &Plan) -> Result<(), ClusterError> {
    if cluster.user().is_none() {
        return Ok(());
    }
    let rights = RightForObjects::group(plan.all_effects().iter().filter_map(|effect| right_of(effect)));
    require(cluster, rights).await?;
    // An undo keeps data, and Helm undoes with the rights of the requester.
    let is_own = |step: &&Step| match step {
        Step::Delete { object, .. } => !holds_data(object),
        step => !matches!(step, Step::Helm { .. }),
    };
    let undo = plan.undo.iter().filter(is_own).flat_map(rights_of_step);
    let own = RightForObjects::group(plan.steps.iter().flat_map(own_rights).chain(undo));
    require(&cluster.as_petrel(), own).await
}

/// Returns the rights that Petrel's own account needs to check a step, to end its pause, or to
/// run its cleanup.
fn own_rights(step: &Step) -> Vec<NeededRight> {
    let on = |verbs: &[Verb], object: &ObjectRef| -> Vec<NeededRight> {
        verbs.iter().map(|verb| (*verb, String::new(), object.clone())).collect()
    };
    match step {
        // Planning has tried a pause in another cluster with a dry run there.
        Step::Suspend { owner, cluster: None } => on(&[Verb::Get, Verb::Patch], owner),
        Step::OnStop { steps, .. } => {
            steps.iter().flat_map(own_rights).chain(steps.iter().flat_map(rights_of_step)).collect()
        }
        Step::Helm { release, .. } => on(&[Verb::Get, Verb::List], &secrets_of(release)),
        _ => step.object().map(|object| on(&[Verb::Get], object)).unwrap_or_default(),
    }
}

async fn require(cluster: &Cluster, rights: Vec<RightForObjects>) -> Result<(), ClusterError> {
    let answers: Vec<_> = rights.iter().map(|right| right.is_granted(cluster)).collect();
    let mut answers = stream::iter(answers).buffered(AT_ONCE).zip(stream::iter(&rights));
    while let Some((answer, right)) = answers.next().await {
        match answer {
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_right_follows_from_the_effect() {
        for (verb, api_version, kind, subresource, expected) in [
            (EffectVerb::Change, "apps/v1", "Deployment", "", "patch Deployment"),
            (EffectVerb::Change, "v1", "Pod", "resize", "patch Pod/resize"),
            (EffectVerb::Change, "helm.sh/v4", "Release", "", "create Secret"),
            (EffectVerb::Delete, "example.org/v1", "Release", "", "delete Release"),
            (EffectVerb::Evict, "v1", "Pod", "", "create Pod/eviction"),
            (EffectVerb::Evict, "v1", "Node", "", "patch Node"),
            (EffectVerb::Exec, "v1", "Pod", "", "create Pod/exec"),
            (EffectVerb::Exec, "v1", "Node", "", ""),
        ] {
            let object = Some(ObjectRef::new(api_version, kind, Some("shop"), "web"));
            let effect =
                MaskedEffect { verb, object, subresource: subresource.into(), ..MaskedEffect::default() };
            let rights = RightForObjects::group(right_of(&effect));
            assert_eq!(rights.first().map(ToString::to_string).unwrap_or_default(), expected);
        }
    }

    #[test]
    fn petrel_must_read_the_history_of_a_release_and_end_a_pause() {
        let object = model::examples::object("web");
        let rights = |step| {
            let groups = RightForObjects::group(own_rights(&step));
            groups.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let helm = Step::Helm {
            release: object.clone(),
            revision: 1,
            command: vec!["uninstall".into()],
            chart: json!(null),
            objects: Vec::new(),
            deletes: Vec::new(),
            history: Vec::new(),
        };
        assert_eq!(rights(helm), ["get Secret", "list Secret"]);
        let owner = ObjectRef { kind: "Application".into(), ..object };
        assert_eq!(rights(Step::Suspend { owner, cluster: None }), ["get Application", "patch Application"]);
    }
}
