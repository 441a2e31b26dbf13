//! Adds up the impact and the risk of effects. Reads the pods, budgets and quotas that they meet.

use super::tally::{Tally, key};
use super::warning::{self, Warning, warnings};
use super::{Effect, label, workload_of_pod};
use crate::catalogue::pod_impact::{displacement, effect_on_rollout, starts_rollout, surplus_condition};
use crate::catalogue::prelude::*;
use crate::catalogue::room::{growth, quota};
use cluster::Cluster;
use cluster::objects::spec::has_same_spec;
use cluster::views::{Listing, Pod, Workload};
use model::{Kind, Target, WORKLOADS};
use std::collections::BTreeMap;

/// Maximum number of pods that Petrel reads in a namespace.
const MAX_PODS: u32 = 5_000;
/// Minimum time limit for verifying manifests, in seconds.
const MIN_VERIFY_S: u32 = 300;

/// The impact of the effects so far. [`Impact::finish`] adds the numbers of pods to `blast`.
pub(crate) struct Impact<'a> {
    cluster: &'a Cluster,
    target: &'a Target,
    pub blast: BlastRadius,
    pub risk: Risk,
    tally: Tally,
    /// For each namespace whose pods Petrel has listed, the number of pods of each workload.
    sizes: BTreeMap<Option<String>, BTreeMap<ObjectRef, u32>>,
}

impl<'a> Impact<'a> {
    pub fn new(cluster: &'a Cluster, target: &'a Target, risk: Risk) -> Impact<'a> {
        let (blast, tally, sizes) = Default::default();
        Impact { cluster, target, blast, risk, tally, sizes }
    }

    /// Returns the namespace that labels leave out. The target of `apply` is a namespace itself.
    pub fn namespace(&self) -> Option<&'a str> {
        Some(self.target.namespace.as_ref().unwrap_or(&self.target.name))
    }

    pub fn warn(&mut self, warnings: impl IntoIterator<Item = Warning>) {
        for warning in warnings {
            self.risk = self.risk.max(warning.add_to(&mut self.blast));
        }
    }

    /// Adds effects whose content the requester chooses: those of a file, a chart or an earlier
    /// version. Returns their verification.
    pub async fn add_manifests(
        &mut self,
        effects: &[Effect],
        ledger: Option<&ledger::Ledger>,
    ) -> Result<Verify> {
        let namespace = self.namespace();
        let mut all: Vec<Warning> = effects.iter().flat_map(|effect| warnings(effect, namespace)).collect();
        all.extend(warning::of_manifests(effects, namespace));
        // Grave warnings come first, because chats shorten long lists.
        all.sort_by_key(|warning| matches!(warning, Warning::Note(_)));
        self.warn(all);
        let mut verify = Verify { conditions: Vec::new(), within_s: MIN_VERIFY_S };
        for effect in effects {
            let Verify { conditions, within_s } = self.add_pods(effect).await?;
            verify.conditions.extend(conditions);
            verify.within_s = verify.within_s.max(within_s);
            self.record_new_template(effect);
            self.risk = self.risk.max(warning::risk_of_manifest(effect));
        }
        self.risk =
            self.risk.max(growth::assess_changes(self.cluster, ledger, effects, &mut self.blast).await);
        Ok(verify)
    }

    /// Records that a workload gets another pod template, if it does. Its undo may then delete pods.
    pub fn record_new_template(&mut self, effect: &Effect) -> bool {
        let is_new = WORKLOADS.contains(&effect.object.kind) && effect.changes("/spec/template");
        if is_new && !self.blast.with_new_template.contains(&effect.object) {
            self.blast.with_new_template.push(effect.object.clone());
        }
        is_new
    }

    /// Adds the pods that an effect replaces, adds or removes, with the warnings about them.
    /// Returns the conditions for the end of its rollout.
    pub async fn add_pods(&mut self, effect: &Effect) -> Result<Verify> {
        let on_rollout = Box::pin(effect_on_rollout(self.cluster, effect)).await?;
        let effect = on_rollout.as_ref().unwrap_or(effect);
        let Effect { object, before, after } = effect;
        let no_rollout = Verify { conditions: Vec::new(), within_s: 0 };
        quota::warn_of_pods_of(self.cluster, object, [before, after], &mut self.blast).await;
        match object.kind.as_str() {
            "Pod" if effect.creates() => self.tally.of(object).scale(0, 1),
            "Pod" => self.add_pod(object, &Pod::from(before)).await?,
            _ => {}
        }
        let kind = Kind::of_workload(&object.api_version, &object.kind);
        let Some(kind) = kind.filter(|_| !has_same_spec(before, after)) else { return Ok(no_rollout) };
        // A workload is unreadable if a runbook computes its replicas during the run.
        let [old, new] = [before, after].map(|state| Workload::read_as(kind, state).ok());
        let replicas = |workload: &Option<Workload>, is_absent: bool| match is_absent || !kind.has_replicas()
        {
            true => workload.as_ref().map(|_| 0),
            false => workload.as_ref().map(Workload::replicas),
        };
        let scaling = replicas(&old, effect.creates()).zip(replicas(&new, effect.deletes()));
        let has_rollouts = WORKLOADS.contains(&object.kind) && !effect.deletes();
        match scaling.filter(|_| !effect.deletes()) {
            Some((from, to)) if from != to => self.tally.of(object).scale(from, to),
            None if !has_rollouts => {
                let pods = old.map_or(0, |old| old.status.replicas);
                self.tally.of(object).replace(pods, pods);
            }
            _ => {}
        }
        if has_rollouts { self.add_rollout(effect, scaling).await } else { Ok(no_rollout) }
    }

    /// `scaling` has the replicas before and after the effect, if they are known.
    async fn add_rollout(&mut self, effect: &Effect, scaling: Option<(u32, u32)>) -> Result<Verify> {
        let Effect { object, before, after } = effect;
        let changed = LiveTarget::new(self.cluster, object.clone(), after.clone(), self.target.clone());
        let displaced = displacement(object, before, after);
        // If the number of replicas is unknown, any pod can be removed.
        let affects_all = displaced.is_some() || scaling.is_none();
        let (mut own, mut pods) = (BlastRadius::default(), changed.replicas());
        if effect.creates() {
            quota::warn_of_limit_ranges(self.cluster, &changed.workload, &mut self.blast).await;
        } else if affects_all || starts_rollout(before, after) {
            let live;
            (own, live) = changed.blast().await?;
            if starts_rollout(before, after) {
                changed.add_rollout_notes(&live, &mut own);
                quota::warn_of_surge(self.cluster, &changed.workload, &mut own).await;
                let old = Workload::of(changed.workload.kind, before);
                quota::warn_of_new_size(self.cluster, &old, &changed.workload, &mut own).await;
            }
            displaced.into_iter().for_each(|warning| own.add_serious_warning(warning));
            pods = own.total_pods;
            self.tally.of(object).replace(if affects_all { pods } else { own.pods }, pods);
        }
        if let Some((from, to)) = scaling.filter(|(from, to)| from != to && !effect.creates()) {
            let name = label(object, self.namespace());
            own.notes.push(Note::ReplicasChange { workload: name, from, to });
            own.notes.extend(changed.autoscaler_warnings(to).await?);
        }
        self.merge(own);
        let mut conditions = changed.rollout_conditions(Vec::new());
        conditions.extend(surplus_condition(object, before, after));
        Ok(Verify { conditions, within_s: changed.rollout_within_s(pods) })
    }

    /// Counts one pod that an effect changes or deletes, or in which a command runs.
    pub async fn add_pod(&mut self, pod: &ObjectRef, seen: &Pod) -> Result<()> {
        let workload = workload_of_pod(seen).unwrap_or_else(|| key(pod));
        if seen.controller().is_some() && !self.sizes.contains_key(&pod.namespace) {
            let listing = Listing::of(pod.namespace.as_deref()).at_most(MAX_PODS);
            let listed = self.cluster.readable_views::<Pod>("pods", listing).await?;
            self.blast.notes.extend(listed.unknown.map(Note::Unread));
            let sizes = self.sizes.entry(pod.namespace.clone()).or_default();
            for owner in listed.items.iter().filter(|other| other.is_live()).filter_map(workload_of_pod) {
                *sizes.entry(owner).or_default() += 1;
            }
        }
        let total = self.sizes.get(&pod.namespace).and_then(|sizes| sizes.get(&workload));
        self.tally.of(&workload).change_pod(&pod.name, total.copied().unwrap_or(1));
        Ok(())
    }

    /// Adds the impact of an action that a runbook calls. `workload` owns the pods that it counts.
    pub fn add_action(&mut self, workload: &ObjectRef, blast: BlastRadius, risk: Risk) {
        self.tally.of(workload).add_action(&blast);
        self.blast.highest_percent = self.blast.highest_percent.max(Some(blast.percent()));
        self.risk = self.risk.max(risk);
        self.merge(blast);
    }

    /// Returns how many pods of a workload the effects affect.
    pub fn pods_of(&mut self, workload: &ObjectRef) -> u32 {
        self.tally.of(workload).sum().pods
    }

    /// Adds everything but the counts of pods and the facts.
    fn merge(&mut self, more: BlastRadius) {
        let all = &mut self.blast;
        add_missing(&mut all.budgets, more.budgets);
        add_missing(&mut all.notes, more.notes);
        add_missing(&mut all.serious_warnings, more.serious_warnings);
        add_missing(&mut all.unready_pods, more.unready_pods);
        all.approval_reason = all.approval_reason.take().or(more.approval_reason);
        all.data_loss = all.data_loss.take().or(more.data_loss);
        all.was_failing |= more.was_failing;
        all.is_irreversible |= more.is_irreversible;
    }

    /// Returns the impact and the risk. A change that a person must approve has a high risk.
    pub fn finish(mut self) -> (BlastRadius, Risk) {
        self.tally.add_to(&mut self.blast);
        let is_grave = self.blast.approval_reason.is_some() || self.blast.is_irreversible;
        (self.blast, if is_grave { Risk::High } else { self.risk })
    }
}

pub fn add_missing<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    let new: Vec<T> = more.into_iter().filter(|one| !all.contains(one)).collect();
    all.extend(new);
}
