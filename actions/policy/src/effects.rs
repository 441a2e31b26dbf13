//! What conditions learn from the effects of a plan: the variable `effects`, and a pod's workload.

use super::vocabulary::{Boxed, list, number, owned, record, text};
use cluster::views::{Replicas, Scaler};
use model::{EffectVerb, Kind, MaskedEffect, MaskedPlan, ObjectRef, Target, action_name};
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields of an item of `effects`.
pub(super) const EFFECT_FIELDS: [&str; 8] =
    ["verb", "kind", "namespace", "name", "workload", "fields", "replicas", "images"];
/// The value of `replicas` in an effect that does not set them.
const NO_REPLICAS: i64 = -1;

/// Returns the variable `effects`. The target of the command has all effects of the plan. Any other
/// object that the policy decides about has its own.
pub(super) fn effects_on<'v>(target: &Target, plan: &MaskedPlan) -> Boxed<'v> {
    let has_all = target.key() == plan.target.key();
    let all = plan.all_effects();
    list(
        all.iter().filter(|effect| has_all || is_on(effect, target)).map(|effect| variable(effect)).collect(),
    )
}

/// Returns the variable `params` of the command that would have the effects of this plan. Returns
/// `None` if the effects do not say that, so that the stricter outcome applies.
pub(super) fn parameters_of<'v>(action: &str, plan: &'v MaskedPlan) -> Option<Boxed<'v>> {
    let effects = plan.effects.iter().filter(|effect| effect.timing == model::Timing::Run);
    let parameter = match action {
        action_name::SCALE => {
            let counts = effects.map(|effect| replicas(effect, effect.object.as_ref()?));
            let highest = counts.collect::<Option<Vec<_>>>()?.into_iter().max();
            ("replicas", number(highest.filter(|count| *count != NO_REPLICAS)?))
        }
        action_name::SET_IMAGE => {
            let all: Vec<_> = effects.flat_map(|effect| images(&effect.new)).collect();
            all.first()?;
            ("images", record(all.into_iter().map(|(container, image)| (container, text(image)))))
        }
        _ => return None,
    };
    Some(record([parameter]))
}

/// Returns the workload to which the plan's effects assign a pod.
pub(super) fn workload_of<'p>(pod: &Target, plan: &'p MaskedPlan) -> Option<&'p ObjectRef> {
    plan.effects.iter().filter(|effect| is_on(effect, pod)).find_map(|effect| effect.workload.as_ref())
}

fn is_on(effect: &MaskedEffect, target: &Target) -> bool {
    effect.object.as_ref().is_some_and(|object| {
        // The kind of a target can end with its API group.
        Some(object.kind.as_str()) == target.kind.split('.').next()
            && (&object.namespace, &object.name) == (&target.namespace, &target.name)
    })
}

pub(super) fn variable<'v>(effect: &MaskedEffect) -> Boxed<'v> {
    let object = effect.object.clone().unwrap_or_else(|| ObjectRef::new("", "", None, ""));
    let is_workload = Kind::of_workload(&object.api_version, &object.kind).is_some();
    let workload = effect.workload.as_ref().or(is_workload.then_some(&object));
    let texts = |all: BTreeSet<String>| list(all.into_iter().map(owned).collect());
    let known = [
        ("verb", text(effect.verb.name())),
        ("kind", owned(object.kind.clone())),
        ("namespace", owned(object.namespace.clone().unwrap_or_default())),
        ("name", owned(object.name.clone())),
        ("workload", owned(workload.map(|one| one.name.clone()).unwrap_or_default())),
        ("fields", texts(fields(effect))),
        ("images", texts(images(&effect.new).into_iter().map(|(_, image)| image.into()).collect())),
    ];
    record(known.into_iter().chain(replicas(effect, &object).map(|count| ("replicas", number(count)))))
}

/// Returns the changed fields with their parents, so that `"spec.template" in e.fields` works.
fn fields(effect: &MaskedEffect) -> BTreeSet<String> {
    let with_parents = |path: Vec<String>| (1..=path.len()).map(move |end| path[..end].join("."));
    effect.fields().into_iter().flat_map(with_parents).collect()
}

pub(super) fn is_autoscaler(object: &ObjectRef) -> bool {
    Scaler::KINDS.contains(&object.kind.as_str())
}

/// Returns `None` if only the run computes the replicas. The stricter outcome then applies.
fn replicas(effect: &MaskedEffect, object: &ObjectRef) -> Option<i64> {
    let has_replicas = Kind::of_workload(&object.api_version, &object.kind).is_some_and(Kind::has_replicas);
    let written = match effect.verb {
        EffectVerb::Create | EffectVerb::Change if is_autoscaler(object) => Scaler::most_in(&effect.new),
        EffectVerb::Create | EffectVerb::Change if has_replicas => Replicas::of(&effect.new),
        _ => Replicas::Unset,
    };
    if written == Replicas::Unset { Some(NO_REPLICAS) } else { written.count().map(i64::from) }
}

/// Returns the containers that get an image, with that image. An effect has a map where the object
/// has a list.
fn images(written: &Value) -> Vec<(&str, &str)> {
    let mut all = Vec::new();
    for (name, member) in written.as_object().into_iter().flatten() {
        if matches!(name.as_str(), "containers" | "initContainers" | "ephemeralContainers") {
            let containers = member.as_object().into_iter().flatten();
            all.extend(
                containers
                    .filter_map(|(name, container)| Some((name.as_str(), container["image"].as_str()?))),
            );
        } else {
            all.extend(images(member));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_replicas_come_from_a_workload_or_its_autoscaler() {
        for (kind, new, expected) in [
            ("Deployment", json!({"spec": {"replicas": 0}}), Some(0)),
            ("Deployment", json!({"spec": {"paused": true}}), Some(NO_REPLICAS)),
            ("Deployment", json!({"spec": {"replicas": "now(it).spec.replicas"}}), None),
            ("Deployment", json!({"spec": "now(it).spec"}), None),
            ("ScaledObject", json!({"spec": {"minReplicaCount": 2, "maxReplicaCount": "now(it).x"}}), None),
            ("MachineDeployment", json!({"spec": {"replicas": 0}}), Some(NO_REPLICAS)),
            ("HorizontalPodAutoscaler", json!({"spec": {"minReplicas": 6, "maxReplicas": 60}}), Some(60)),
            ("ScaledObject", json!({"spec": {"minReplicaCount": 0}}), Some(NO_REPLICAS)),
            (
                "ScaledObject",
                json!({"metadata": {"annotations": {"autoscaling.keda.sh/paused-replicas": "0"}}}),
                Some(0),
            ),
        ] {
            let effect = MaskedEffect { new, ..MaskedEffect::default() };
            assert_eq!(replicas(&effect, &ObjectRef::new("", kind, None, "web")), expected, "{effect:?}");
        }
    }
}
