//! The catalogue of actions. `ALL` lists each action with its module.
//! The other modules are helpers of these actions.
//! A [`Catalogue`] adds the queries, the commands of `capacity`, and
//! the runbooks that are loaded while Petrel runs.
//!
//! Planning is deterministic: the same cluster state and context give the same digest.
//! Plans leave out what changes by itself, such as status, unless the action changes it.

mod action;
pub mod change;
mod definition;
mod delete_pod;
mod delete_pod_impact;
mod draft;
mod drain;
mod drill;
pub mod effect;
mod external;
mod files;
mod helm;
mod origin;
mod parameter;
mod planning;
mod pod_impact;
pub mod prelude;
mod previous_release;
mod registry;
pub mod relative;
pub mod room;
mod rotate_logs;
mod run_job;
mod run_on;
mod support;
mod temporary;
mod undo;
pub mod workload;

use model::{BlastRadius, Keys, MaskedPlanWithDigest, Note, Plan};
use serde_json::Value;
use text::compute::run_cpu_bound;
use text::mask::mask_in_place;
use text::secret::hide;

pub use action::{Action, PlanContext, PlanError, Result, typed};
pub use definition::is_selector;
pub use definition::{Definition, POOL, Targets, quote};
pub use drain::lost_in_drain;
pub(crate) use drain::plan as plan_drain;
pub use effect::label;
pub(crate) use effect::loss;
pub use external::shorten_approval_timeout;
pub use files::{EditOrigin, restores_settings};
pub use helm::{helm_undo_differs, is_refusal, with_release_metadata};
pub use model::action_name::is_built_in;
pub use origin::Premises;
pub use parameter::{Parameter, ParameterPosition, ValueKind};
pub use planning::{check_usual_values, has_temporary_change, plan_with_warnings};
pub use pod_impact::warn_of_lost_pods;
pub use previous_release::{CurrentRelease, current_release};
pub use registry::{BuiltIn, Catalogue};
pub(crate) use room::quota::replacement_warnings;
pub use run_job::RUN_OF;
pub(crate) use support::chosen::{counted, select_objects};
pub use temporary::temporarily;
pub(crate) use undo::open_undo_steps;
pub use undo::{NoUndo, steps_to_undo, undo_parameters, undone_request};
pub(crate) use workload::LiveTarget;
pub use workload::bounds::moves_bounds;
pub use workload::rollback::rollback_revision;

/// Returns true if an action's planning errors can name objects outside its target's namespace.
/// That holds for runbooks, `drain`, `apply`, `prepare`, `resize` and Helm. A name with `_` is the
/// step of a rule, which has failed before it became an action.
pub fn spans_namespaces(name: &str) -> bool {
    use model::action_name::{APPLY, DRAIN, HELM_INSTALL, HELM_ROLLBACK, HELM_UNINSTALL, HELM_UPGRADE};
    matches!(name, DRAIN | APPLY | HELM_INSTALL | HELM_UPGRADE | HELM_ROLLBACK | HELM_UNINSTALL)
        || matches!(name, model::action_name::UNDO | model::action_name::PREPARE | model::action_name::RESIZE)
        || !is_built_in(name) && !name.contains('_')
}

const ALL: &[&dyn Action] = &[
    &workload::restart::Restart,
    &workload::scale::Scale,
    &workload::rollback::Rollback,
    &workload::pause::Pause,
    &workload::pause::Resume,
    &workload::set_image::SetImage,
    &workload::set_resources::SetResources,
    &delete_pod::DeletePod,
    &run_job::RunJob,
    &run_on::RunOn,
    &rotate_logs::RotateLogs,
    &drill::Drill,
    &drain::Drain,
    &drill::inject_delay::InjectDelay,
    &files::Apply,
    &files::Restore,
    &files::ConfigSet,
    &external::External,
    &helm::INSTALL,
    &helm::UPGRADE,
    &helm::ROLLBACK,
    &helm::UNINSTALL,
];

/// Returns the plan without secrets, as people see it, and the digest that they approve.
pub fn masked_plan(plan: &Plan, keys: &Keys) -> MaskedPlanWithDigest {
    let mut shown = run_cpu_bound(plan.diff.len(), || plan.masked(keys, mask_in_place));
    shown.plan.parameters = without_files(&plan.action, &plan.parameters);
    // Hide secrets in notes and facts too, because they can quote text from the cluster, such as
    // the annotation `change-cause`.
    let BlastRadius { notes, facts, quotes, .. } = &mut shown.plan.blast;
    notes.iter_mut().for_each(|note| *note = Note::Worded(hide(&note.to_string())));
    facts.iter_mut().chain(quotes).for_each(|(_, text)| *text = hide(text));
    // Only the runner needs these names, and readers of a request may lack the right to see nodes.
    shown.plan.blast.unready_nodes.clear();
    // The plan of a runbook never has less than the risk that the runbook declares.
    let declared = BuiltIn::OWN.action(&plan.action).map_or(plan.risk, |action| action.definition().risk);
    effect::warn_of_hidden_values(&mut shown.plan, declared);
    shown
}

/// Returns the parameters of a request without the text of attached files.
pub fn without_files(name: &str, parameters: &Value) -> Value {
    BuiltIn::OWN
        .action(name)
        .map_or_else(|| parameters.clone(), |action| action.definition().without_files(parameters))
}

/// Returns the parameter of an action that takes an attached file.
pub fn file_parameter(name: &str) -> Option<&'static Parameter> {
    BuiltIn::OWN.action(name)?.definition().file()
}
