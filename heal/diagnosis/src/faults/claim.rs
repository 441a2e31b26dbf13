//! A volume claim does not bind.

use crate::parse::{has_any, quantity};
use crate::scene::{PodExt, Scene, Workload, pod};
use crate::{ClaimProblem, Fault, Finding, ObjectRef};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec};

const SCHEDULER_SAYS: [&str; 3] = [
    "unbound immediate PersistentVolumeClaims",
    "didn't find available persistent volumes",
    "did not have enough free storage",
];
const PROVISIONING_TAKES: SignedDuration = SignedDuration::from_secs(60);

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    workload.unready_pods().filter(|pod| pod.node().is_none()).find_map(|pod| {
        // A claim that waits for its first consumer is pending for as long as anything else holds the pod.
        let message = pod.unschedulable_because();
        if message.is_some_and(|message| !has_any(message, &SCHEDULER_SAYS)) {
            return None;
        }
        let names = pod::references(pod.spec()).into_iter().filter(|one| one.kind == "PersistentVolumeClaim");
        let claims = names.map(|one| workload.id.sibling(one.kind, one.name));
        let mut claims = claims.map(|id| (scene.snapshot.objects.claims.get(&id), id));
        let is_bound = |claim: &PersistentVolumeClaim| {
            claim.status.as_ref().is_some_and(|one| one.phase.as_deref() == Some("Bound"))
        };
        let (claim, id) =
            claims.find(|(claim, _)| claim.map_or(message.is_some(), |claim| !is_bound(claim)))?;
        let event = scene.events(&id).max_by_key(|event| (event.reason == "ProvisioningFailed", event.last));
        let failure =
            event.filter(|event| event.reason == "ProvisioningFailed").map(|event| event.message.as_str());
        let problem = claim
            .and_then(|claim| problem(&id, claim.spec.as_ref()?, failure, scene))
            .unwrap_or(ClaimProblem::Unknown);
        let is_young =
            pod.created_at().is_some_and(|at| workload.now().duration_since(at) < PROVISIONING_TAKES);
        let may_bind =
            matches!(problem, ClaimProblem::Provisioner { .. } | ClaimProblem::Unknown) && failure.is_none();
        let is_untried =
            message.is_none() && event.is_none_or(|event| event.reason == "WaitForFirstConsumer");
        if may_bind && is_young || is_untried {
            return None;
        }
        let finding = workload.finding(Fault::Claim { claim: id.name.clone(), problem }).at(id);
        Some(finding.with(event.map(|event| event.quote()).or(message.map(|message| pod.quote(message)))))
    })
}

fn problem(
    id: &ObjectRef,
    claim: &PersistentVolumeClaimSpec,
    failure: Option<&str>,
    scene: &Scene<'_>,
) -> Option<ClaimProblem> {
    let snapshot = scene.snapshot;
    let class = claim.storage_class_name.clone().filter(|class| !class.is_empty());
    let is_static = claim.volume_name.is_some() || claim.selector.is_some();
    if let Some(name) = &class {
        let class_id = ObjectRef::new("StorageClass", "", name);
        let has_volumes = snapshot
            .objects
            .volumes
            .values()
            .any(|one| one.spec.as_ref().is_some_and(|spec| spec.storage_class_name == class));
        let is_unknown = snapshot.is_absent(&class_id)
            || failure.is_some_and(|text| text.contains(&format!("\"{name}\" not found")));
        match snapshot.objects.classes.get(&class_id) {
            Some(known) if known.provisioner != "kubernetes.io/no-provisioner" && !is_static => {
                return Some(ClaimProblem::Provisioner { class: name.clone() });
            }
            None if is_unknown && !has_volumes => return Some(ClaimProblem::Class { class }),
            None if !is_unknown => return failure.map(|_| ClaimProblem::Provisioner { class: name.clone() }),
            _ => {}
        }
    }
    if !snapshot.is_listed("PersistentVolume", "") {
        return None;
    }
    let volumes = snapshot
        .objects
        .volumes
        .iter()
        .filter(|(id, _)| claim.volume_name.as_ref().is_none_or(|name| *name == id.name));
    let candidates = volumes.map(|(name, volume)| (name, obstacles(id, claim, volume)));
    // The volume that was meant for the claim has the fewest obstacles, and often a similar name.
    let distance = |(name, obstacles): &(&ObjectRef, Vec<ClaimProblem>)| {
        let is_taken = obstacles.iter().any(|one| matches!(one, ClaimProblem::Taken { .. }));
        (obstacles.len(), strsim::osa_distance(&name.name, &id.name) > 3, is_taken)
    };
    match candidates.min_by_key(distance) {
        Some((_, obstacles)) => obstacles.into_iter().next(),
        None => claim.volume_name.is_none().then_some(ClaimProblem::Class { class }),
    }
}

fn obstacles(
    id: &ObjectRef,
    claim: &PersistentVolumeClaimSpec,
    volume: &PersistentVolume,
) -> Vec<ClaimProblem> {
    let Some(spec) = &volume.spec else { return vec![ClaimProblem::Unknown] };
    let class = |class: &Option<String>| class.clone().filter(|class| !class.is_empty());
    let requested =
        claim.resources.as_ref().and_then(|one| quantity(&one.requests.as_ref()?.get("storage")?.0));
    let largest = spec.capacity.as_ref().and_then(|capacity| quantity(&capacity.get("storage")?.0));
    let offers = |mode: &&String| spec.access_modes.iter().flatten().any(|offered| offered == *mode);
    let is_released =
        volume.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Released"));
    let holder = spec.claim_ref.as_ref().filter(|one| {
        is_released || one.name.as_ref() != Some(&id.name) || one.namespace.as_ref() != Some(&id.namespace)
    });
    let volume_name = volume.metadata.name.clone().unwrap_or_default();
    [
        (class(&claim.storage_class_name) != class(&spec.storage_class_name))
            .then(|| ClaimProblem::Class { class: class(&claim.storage_class_name) }),
        requested
            .zip(largest)
            .filter(|(requested, largest)| requested > largest)
            .map(|(requested, largest)| ClaimProblem::Size { requested, largest }),
        claim
            .access_modes
            .iter()
            .flatten()
            .find(|mode| !offers(mode))
            .map(|mode| ClaimProblem::AccessMode { mode: mode.clone() }),
        claim
            .selector
            .as_ref()
            .filter(|selector| !pod::matches(selector, volume.metadata.labels.as_ref()))
            .map(|_| ClaimProblem::Selector),
        holder.map(|holder| ClaimProblem::Taken {
            volume: volume_name,
            by: holder.name.clone().unwrap_or_default(),
        }),
    ]
    .into_iter()
    .flatten()
    .collect()
}
