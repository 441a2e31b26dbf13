//! Checks a person's own rights in a cluster with `impersonate = true`, for decisions that Petrel
//! carries out with another account (G13).

use super::Gate;
use crate::identity;
use actions::catalogue::effect::rights::{NeededRight, RightForObjects, right_of};
use cluster::{Cluster, ClusterError, Verb};
use model::{EffectVerb, Kind, MaskedEffect, MaskedPlan, ObjectRef, Person, Refusal, Target};

impl Gate {
    /// Fails if a person may not patch the target.
    pub async fn check_right_to_patch(&self, person: &Person, target: &Target) -> Result<(), Refusal> {
        let Some(cluster) = self.as_person(person, &target.cluster)? else { return Ok(()) };
        let found = cluster.kind_of(&target.kind).await.map_err(unknown_rights)?;
        let object = ObjectRef::new(found.api_version, found.kind, target.namespace.as_deref(), &target.name);
        check_rights(&cluster, vec![(Verb::Patch, String::new(), object)]).await
    }

    /// Fails if a person may not make the changes of a plan, including those of its cleanup.
    pub(super) async fn check_rights_for(&self, person: &Person, plan: &MaskedPlan) -> Result<(), Refusal> {
        let Some(cluster) = self.as_person(person, &plan.target.cluster)? else { return Ok(()) };
        // The right to patch its nodes is enough to stop a drain.
        let is_drained = |effect: &MaskedEffect| {
            effect.verb == EffectVerb::Evict
                && plan.target.kind == Kind::Node
                && effect.object.as_ref().is_some_and(|object| object.kind == Kind::Pod)
        };
        let rights = plan
            .all_effects()
            .iter()
            .filter(|one| !is_drained(one))
            .filter_map(|one| right_of(one))
            .collect();
        check_rights(&cluster, rights).await
    }

    /// Returns the cluster with the person's identity, or `None` if their rights do not apply.
    fn as_person(&self, person: &Person, cluster: &str) -> Result<Option<Cluster>, Refusal> {
        let Ok(cluster) = self.clusters.get(cluster) else { return Ok(None) };
        let cluster = identity::cluster_for(person, &self.policy.current(), &cluster);
        Ok(Some(cluster.map_err(unknown_rights)?).filter(|cluster| cluster.user().is_some()))
    }
}

async fn check_rights(as_person: &Cluster, rights: Vec<NeededRight>) -> Result<(), Refusal> {
    for right in RightForObjects::group(rights) {
        if !right.is_granted(as_person).await.map_err(unknown_rights)? {
            let cluster = as_person.name();
            let reason = format!(
                "This needs the right `{right}` in the cluster {cluster}, which you lack. Ask somebody who has it."
            );
            return Err(Refusal::Policy { reason });
        }
    }
    Ok(())
}

fn unknown_rights(error: ClusterError) -> Refusal {
    Refusal::Policy { reason: format!("Petrel cannot check your rights in the cluster: {error}") }
}
