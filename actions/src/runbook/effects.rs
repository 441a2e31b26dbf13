//! Adds the effects of a runbook's steps to its impact.

use super::plan::Planner;
use crate::catalogue::effect::{Effect, Warning, warnings};
use crate::catalogue::{PlanError, Result, loss};
use cluster::ClusterError;
use model::{Note, kinds};

impl Planner<'_> {
    pub async fn add_effect(&mut self, effect: &Effect) -> Result<()> {
        let is_temporary = self.runbook.lasts.is_some();
        let is_undone = is_temporary || self.runbook.undo_on_failure;
        let all = warnings(effect, self.impact.namespace()).into_iter().chain(loss::of_new_retention(effect));
        // Only the undo of a temporary change deletes a new StatefulSet with its claims.
        let all = all.chain(loss::of_undo(effect).filter(|_| effect.creates() && is_temporary));
        self.impact.warn(all.filter_map(|warning| as_declared(warning, &effect.object.kind, is_undone)));
        if self.impact.record_new_template(effect)
            && kinds![StatefulSet, DaemonSet].contains(&effect.object.kind)
        {
            self.impact.warn([Warning::Note(Note::UndoDeletesPods)]);
        }
        match self.impact.add_pods(effect).await {
            Err(PlanError::Cluster(ClusterError::Forbidden { message })) => {
                let note = Note::PodsUncounted { object: effect.name(), message };
                self.impact.warn([Warning::Note(note)]);
                Ok(())
            }
            counted => counted.map(drop),
        }
    }
}

/// Weakens or drops a warning about something that the runbook's author intends, and has declared a
/// risk for. `is_undone` is true if Petrel undoes the runbook by itself.
fn as_declared(warning: Warning, kind: &str, is_undone: bool) -> Option<Warning> {
    match warning {
        Warning::Risky(note) => Some(Warning::Note(note)),
        Warning::Irreversible(_) if !is_undone => None,
        // A runbook that changes the reclaim policy of a volume intends to delete it.
        Warning::Destroys(_) | Warning::UndoDestroys(_) if kind == "PersistentVolume" => None,
        _ => Some(warning),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declared_risk_of_a_runbook_covers_its_powers_but_not_its_losses() {
        let danger = || model::Danger::DeletesData { object: "x".into() };
        let (lasting, destroys) = (|| Warning::Irreversible(danger()), || Warning::Destroys(danger()));
        for (warning, kind, is_undone, expected) in [
            (Warning::Risky(Note::NoReplica), "Job", false, Some(Warning::Note(Note::NoReplica))),
            (lasting(), "PersistentVolumeClaim", false, None),
            (lasting(), "PersistentVolumeClaim", true, Some(lasting())),
            (destroys(), "PersistentVolume", false, None),
            (destroys(), "Node", false, Some(destroys())),
        ] {
            assert_eq!(as_declared(warning.clone(), kind, is_undone), expected, "{warning:?} of {kind}");
        }
    }
}
