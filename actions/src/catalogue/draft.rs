//! Makes a plan from a change of one object.
//! The diff comes from a server-side dry run of the same step that the runner will run.

use super::action::{PlanContext, PlanError, Result};
use super::change;
use super::effect::{Diff, Effect, Impact, warnings};
use super::pod_impact::waits_for_deletion;
use super::workload::LiveTarget;
use crate::secrets;
use cluster::ClusterError;
use cluster::objects::image_change;
use cluster::views::Replicas;
use helm::{ChartSecretReader, ChartSecrets};
use model::{BlastRadius, Condition, Danger, Note, PatchKind, Plan, Risk, Step, Verify, WORKLOADS};
use serde_json::Value;

/// How often to plan again if the object changes between reading it and the dry run.
const TRIES: usize = 10;

pub struct Draft {
    /// Describes the change to people in one sentence.
    pub summary: String,
    pub kind: PatchKind,
    pub change: Value,
    /// The object after the change, according to the dry run.
    pub after: Value,
    /// True if the change goes to the object that holds the subject's template.
    pub is_for_holder: bool,
    /// True if the change sets `spec.replicas`. If false, the diff leaves this field out.
    pub about_replicas: bool,
    /// True if the requester has written free text for the change. See [`Diff::of_written`].
    pub is_written: bool,
    pub chart_secrets: ChartSecrets,
    pub blast: BlastRadius,
    /// Overrides the risk in the action's definition.
    pub risk: Option<Risk>,
    /// Conditions that must be true after the change.
    pub conditions: Vec<Condition>,
    /// Seconds until the conditions must be true.
    pub within_s: u32,
}

impl Draft {
    /// Creates a draft from a dry run of a change. The draft has no impact and no conditions.
    pub async fn new(subject: &LiveTarget, kind: PatchKind, change: Value) -> Result<Draft> {
        let after = subject.dry_run(kind, &change).await?;
        Ok(Draft {
            summary: String::new(),
            kind,
            change,
            after,
            is_for_holder: false,
            about_replicas: false,
            is_written: false,
            chart_secrets: ChartSecretReader::new(&subject.cluster).read(&subject.object).await,
            blast: BlastRadius::default(),
            risk: None,
            conditions: Vec::new(),
            within_s: 60,
        })
    }

    /// Creates a draft from a dry run of a change to the pod template. Adds the impact and the
    /// conditions of the rollout.
    pub async fn rollout(subject: &LiveTarget, kind: PatchKind, change: Value) -> Result<Draft> {
        let changed = subject.holder.as_deref().unwrap_or(subject);
        let draft =
            Draft { is_for_holder: subject.holder.is_some(), ..Draft::new(changed, kind, change).await? };
        let mut impact = Impact::new(&subject.cluster, &subject.target, Risk::Low);
        let Verify { conditions, within_s } = impact.add_pods(&draft.effect(subject)).await?;
        Ok(Draft { blast: impact.finish().0, conditions, within_s, ..draft })
    }

    /// Verifies `fields` if the change starts no rollout. The rollout can be that of another
    /// workload: an Argo Rollout that takes its template from the subject.
    pub fn verify_rollout_or(&mut self, subject: &LiveTarget, fields: Vec<Condition>) {
        if !self.conditions.iter().any(|condition| matches!(condition, Condition::RolloutComplete { .. })) {
            self.conditions = subject.rollout_conditions(fields);
        }
    }

    /// Returns the object that gets the change.
    fn changed<'a>(&self, subject: &'a LiveTarget) -> &'a LiveTarget {
        subject.holder.as_deref().filter(|_| self.is_for_holder).unwrap_or(subject)
    }

    pub(super) fn effect(&self, subject: &LiveTarget) -> Effect {
        let subject = self.changed(subject);
        Effect::new(&subject.reference, &subject.object, &self.after)
    }

    /// Returns warnings if the dry run changes a workload's pods beyond the requested change.
    fn mutation_warnings(&self, subject: &LiveTarget) -> Vec<Danger> {
        let (old, new) = (&subject.object["spec"], &self.after["spec"]);
        let is_workload = WORKLOADS.contains(&subject.reference.kind);
        let is_mutated = |path: &str| {
            is_workload
                && self.change["spec"].pointer(path).is_none()
                && old.pointer(path) != new.pointer(path)
        };
        let (mut warnings, name) = (Vec::new(), subject.kind_and_name());
        if is_mutated("/template") || is_mutated("/template/spec") {
            warnings.push(Danger::WebhookChangesTemplate { workload: name.clone() });
        }
        if is_mutated("/replicas") {
            let (from, to) = (subject.replicas(), Replicas::of(&self.after).or_default());
            warnings.push(Danger::WebhookChangesReplicas { workload: name, from, to });
        }
        warnings
    }

    /// Returns the plan. Its undo steps restore exactly the changed fields, and remove added ones.
    pub fn plan(mut self, context: PlanContext<'_>, subject: &LiveTarget) -> Result<Plan> {
        let (effect, subject) = (self.effect(subject), self.changed(subject));
        let warnings = warnings(&effect, subject.reference.namespace.as_deref());
        let shown = if self.about_replicas { effect } else { effect.without_replicas() };
        let diff = match self.is_written {
            true => Diff::of_written(&shown, &self.chart_secrets),
            false => {
                Diff::hiding(&shown, &secrets::known(&self.chart_secrets, &[&shown.before, &shown.after]))
            }
        };
        if diff.effects.is_empty() {
            let why = format!("a dry run shows that {} would not change", subject.kind_and_name());
            return Err(PlanError::Nothing(why));
        }
        let mut risk = self.risk.unwrap_or(context.risk);
        for warning in warnings {
            risk = risk.max(warning.add_to(&mut self.blast));
        }
        for warning in self.mutation_warnings(subject) {
            self.blast.add_serious_warning(warning);
            risk = Risk::High;
        }
        if subject.updates_on_delete()
            && super::temporary::time_limit_s(context.parameters).is_some()
            && self.effect(subject).changes("/spec/template")
        {
            self.blast.notes.push(Note::OutlivesChange);
        }
        let undo = change::way_back(self.kind, &self.after, &subject.object);
        let patch = |body: Value| Step::Patch { object: subject.reference.clone(), kind: self.kind, body };
        Ok(diff.added_to(Plan {
            steps: std::iter::once(patch(self.change)).chain(unblock(&self.conditions)).collect(),
            prior: undo.clone(),
            undo: vec![patch(undo)],
            image_change: image_change(&subject.object, &self.after),
            blast: self.blast,
            risk,
            verify: Verify { conditions: self.conditions, within_s: self.within_s },
            ..subject.blank_plan(&context, self.summary)
        }))
    }
}

/// Returns steps that let the runner replace pods that block these rollouts.
pub fn unblock(conditions: &[Condition]) -> impl Iterator<Item = Step> {
    conditions.iter().filter_map(|condition| match condition {
        Condition::RolloutComplete { object } if waits_for_deletion(&object.kind) => {
            Some(Step::Unblock { object: object.clone() })
        }
        _ => None,
    })
}

/// Retries planning if the object changes meanwhile. Fails after a few conflicts.
pub async fn retry_on_conflict<F, Fut>(attempt: F) -> Result<Plan>
where
    F: Fn() -> Fut,
    Fut: Future<Output = Result<Plan>>,
{
    let mut tries = 1;
    loop {
        match attempt().await {
            Err(PlanError::Cluster(ClusterError::Conflict { is_outdated: true, .. })) if tries < TRIES => {
                tries += 1
            }
            plan => return plan,
        }
    }
}
