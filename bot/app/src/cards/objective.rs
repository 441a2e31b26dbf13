//! Error budgets on the cards of incidents and requests.

use super::field::CardField;
use crate::App;
use crate::shown::Shown;
use heal::objective::ObjectiveState;
use model::Target;
use model::incident::Group;
use std::collections::BTreeSet;

/// Returns a field with the error budgets of these workloads, or `None` if they have no objectives.
pub fn budgets(app: &App, workloads: &BTreeSet<String>) -> Option<CardField> {
    let all = app.healer.objectives.of(workloads);
    let line = |state: &ObjectiveState| format!("{state} (objective \"{}\")", state.objective.name);
    let lines: Vec<String> = all.iter().map(line).collect();
    (!lines.is_empty()).then(|| CardField::key("Error budget", Shown::own(lines.join("\n"))))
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
