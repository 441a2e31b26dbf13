//! Error budgets on the cards of incidents and requests.

use crate::app::App;
use crate::cards::field::ERROR_BUDGET;
use heal::objective::ObjectiveState;
use ledger::{Target, incident::Group};
use std::collections::BTreeSet;

/// Returns a field with the error budgets of these workloads, or `None` if they have no objectives.
pub fn budgets(app: &App, workloads: &BTreeSet<String>) -> Option<(String, String)> {
    let all = app.healer.objectives.of(workloads);
    let line = |state: &ObjectiveState| format!("{state} (objective \"{}\")", state.objective.name);
    (!all.is_empty()).then(|| (ERROR_BUDGET.into(), all.iter().map(line).collect::<Vec<_>>().join("\n")))
}

/// Returns the workload of an incident, as input for [`budgets`].
pub fn workload(group: &Group) -> BTreeSet<String> {
    let Group::Workload { cluster: Some(cluster), namespace, workload } = group else {
        return BTreeSet::new();
    };
    let (kind, name) = (workload.kind.clone(), workload.name.clone());
    let target = Target { cluster: cluster.clone(), namespace: namespace.clone(), kind, name, uid: None };
    BTreeSet::from([target.key()])
}
