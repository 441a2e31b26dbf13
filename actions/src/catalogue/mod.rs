//! The catalogue of actions. [`built_in`] lists each action with its module.
//! The other modules are helpers of these actions.
//! A [`Catalogue`] adds the queries, and the runbooks that are loaded while Petrel runs.
//!
//! Planning is deterministic: the same cluster state and context give the same digest.
//! Plans leave out what changes by itself, such as status, unless the action changes it.

mod action;
pub mod change;
mod correction;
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
mod hpa;
mod overlap;
mod parameter;
mod pod_impact;
mod pool;
mod prelude;
mod previous_release;
mod registry;
pub mod relative;
mod room;
mod rotate_logs;
mod run_job;
mod run_on;
pub mod several;
mod support;
mod temporary;
mod undo;
mod workload;

use model::{BlastRadius, Keys, MaskedPlanWithDigest, Plan};
use serde_json::Value;
use text::compute::run_cpu_bound;
use text::mask::mask_in_place;
use text::secret::hide;

pub use action::{Action, PlanContext, PlanError, Result};
pub use correction::{covers, share_fields};
pub use definition::is_selector;
pub use definition::{Definition, Targets, quote};
pub use drain::lost_in_drain;
pub(crate) use drain::plan as plan_drain;
pub use effect::label;
pub(crate) use effect::loss;
pub use external::shorten_approval_timeout;
pub use files::{EditOrigin, restores_settings};
pub use helm::{helm_undo_differs, is_refusal, with_release_metadata};
pub(crate) use hpa::proposal::{ProposalEvidence, ProposalSubject};
pub use hpa::standing::{marked_patch, scaling_in_words};
pub(crate) use overlap::check_overlap;
pub use overlap::plan_with_warnings;
pub use overlap::{has_temporary_change, write_the_same};
pub use parameter::{Kind, Parameter, ParameterPosition};
pub use pod_impact::warn_of_lost_pods;
pub use pool::provide_nodes;
pub use previous_release::{CurrentRelease, current_release};
pub use registry::Catalogue;
pub(crate) use room::quota::replacement_warnings;
pub use run_job::RUN_OF;
pub(crate) use support::chosen::{counted, select_objects};
pub use temporary::temporarily;
pub(crate) use undo::open_undo_steps;
pub use undo::{NoUndo, steps_to_undo, undo_parameters, undone_request};
pub(crate) use workload::LiveTarget;
pub use workload::bounds::moves_bounds;

/// Returns true if the action with this name is written in Rust, and is not a runbook.
pub fn is_built_in(name: &str) -> bool {
    built_in_action(name).is_some()
}

/// Finds an action that is written in Rust. Only these actions take files.
pub fn built_in_action(name: &str) -> Option<&'static dyn Action> {
    built_in().iter().copied().chain([&undo::Undo as &dyn Action]).find(|action| action.name() == name)
}

/// Returns true if an action's planning errors can name objects outside its target's namespace.
/// That holds for runbooks, `drain`, `apply`, `prepare`, `resize` and Helm. A name with `_` is the
/// step of a rule, which has failed before it became an action.
pub fn spans_namespaces(name: &str) -> bool {
    use model::action_name::{APPLY, DRAIN, HELM_INSTALL, HELM_ROLLBACK, HELM_UNINSTALL, HELM_UPGRADE};
    matches!(name, DRAIN | APPLY | HELM_INSTALL | HELM_UPGRADE | HELM_ROLLBACK | HELM_UNINSTALL)
        || matches!(name, model::action_name::UNDO | model::action_name::PREPARE | model::action_name::RESIZE)
        || !is_built_in(name) && !name.contains('_')
}

/// Returns the actions that are written in Rust.
pub fn built_in() -> &'static [&'static dyn Action] {
    &[
        &workload::restart::Restart,
        &workload::scale::Scale,
        &workload::rollback::Rollback,
        &workload::pause::Pause,
        &workload::pause::Resume,
        &workload::set_image::SetImage,
        &workload::set_resources::SetResources,
        &several::Resize,
        &several::Prepare,
        &delete_pod::DeletePod,
        &run_job::RunJob,
        &run_on::RunOn,
        &rotate_logs::RotateLogs,
        &drill::Drill,
        &hpa::Hpa,
        &hpa::floor::Floor,
        &pool::scale_nodes::ScaleNodes,
        &pool::spare_nodes::SpareNodes,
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
    ]
}

/// Returns the plan without secrets, as people see it, and the digest that they approve.
pub fn masked_plan(plan: &Plan, keys: &Keys) -> MaskedPlanWithDigest {
    let mut shown = run_cpu_bound(plan.diff.len(), || plan.masked(keys, mask_in_place));
    shown.plan.parameters = without_files(&plan.action, &plan.parameters);
    // Hide secrets in notes and facts too, because they can quote text from the cluster, such as
    // the annotation `change-cause`.
    let BlastRadius { notes, facts, quotes, .. } = &mut shown.plan.blast;
    notes
        .iter_mut()
        .chain(facts.iter_mut().chain(quotes).map(|(_, value)| value))
        .for_each(|text| *text = hide(text));
    // Only the runner needs these names, and readers of a request may lack the right to see nodes.
    shown.plan.blast.unready_nodes.clear();
    // The plan of a runbook never has less than the risk that the runbook declares.
    let declared = built_in_action(&plan.action).map_or(plan.risk, |action| action.definition().risk);
    effect::warn_of_hidden_values(&mut shown.plan, declared);
    shown
}

/// Returns the parameters of a request without the text of attached files.
pub fn without_files(name: &str, parameters: &Value) -> Value {
    built_in_action(name)
        .map_or_else(|| parameters.clone(), |action| action.definition().without_files(parameters))
}

#[cfg(test)]
mod tests {
    use super::{action::typed, *};
    use model::Target;
    use std::collections::BTreeSet;

    /// Returns the example of an action without the options that all commands share.
    fn example(action: &'static dyn Action) -> &'static str {
        let example = action.definition().example;
        let end = example.find(" -n ").or(example.find(" -c "));
        &example[..end.unwrap_or(example.len())]
    }

    #[test]
    fn each_action_has_a_unique_name_and_a_valid_example() {
        let mut names = BTreeSet::new();
        for action in Catalogue::default().actions() {
            action.command().debug_assert();
            assert!(names.insert(action.name()), "{} appears twice", action.name());
            assert!(example(action).starts_with(&format!("{} ", action.name())));
            typed(action, example(action)).unwrap();
        }
    }

    #[test]
    fn a_stored_request_can_be_written_as_the_same_command() {
        let lines = [
            "scale deploy/x +2 --max 12",
            "scale deploy/x 5 --at-least",
            "set-image deploy/x a=b:1 c=d:2",
            "set-resources deploy/x --requests cpu=1,memory=2Gi --container a",
            "inject-delay deploy/x --delay 250ms --for 90s --percent 50",
            "hpa rollback deploy/x",
            "scale-nodes pool/x 3",
            "run-job cj/x --unless-running",
        ];
        let examples = built_in().iter().map(|action| example(*action));
        for line in lines.into_iter().chain(examples) {
            let action = built_in_action(line.split(' ').next().unwrap()).unwrap();
            let (named, parameters) = typed(action, line).unwrap();
            let target = Target::new("prod", None, named.kind.as_str(), named.name.as_str());
            let written = action.definition().line(&target, &parameters);
            let again = written.strip_suffix(" -c prod").unwrap();
            assert_eq!(typed(action, again).unwrap(), (named, parameters), "{written}");
        }
    }

    #[test]
    fn a_value_never_becomes_an_option() {
        let target = Target::new("prod", None, "Any", "web");
        let line =
            |name: &str, parameters| built_in_action(name).unwrap().definition().line(&target, &parameters);
        let values = serde_json::json!({"values": {"--at": "02:00", "A": "1"}});
        assert_eq!(line("config-set", values), "config-set any/web -c prod -- --at=02:00 A=1");
        assert_eq!(line("scale", serde_json::json!({"replicas": "-1"})), "scale any/web -1 -c prod");
    }

    #[test]
    fn parameters_by_name_are_checked_like_typed_ones() {
        let given = |value: serde_json::Value| value.as_object().cloned().unwrap();
        let scale = built_in_action("scale").unwrap();
        let read = |value: serde_json::Value| scale.read("deploy/x", &given(value)).map(|read| read.1);
        let found = read(serde_json::json!({"replicas": 5, "at_least": true}));
        assert_eq!(found, Ok(serde_json::json!({"replicas": 5, "at_least": true})));
        assert_eq!(read(serde_json::json!({})).unwrap_err().message, "scale needs replicas");
        let found = read(serde_json::json!({"replicas": 5, "mni": 2})).unwrap_err();
        assert_eq!(found.message, "scale has no parameter 'mni'");
        let schema = scale.definition().schema();
        assert_eq!(schema["required"], serde_json::json!(["replicas"]));
        assert_eq!(schema["properties"]["at_least"]["type"], "boolean");
    }
}
