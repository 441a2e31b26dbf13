//! Functions about Kubernetes objects, which actions and queries share.

mod adoption;
mod annotations;
pub mod configuration;
mod controls;
mod diff;
mod events;
pub mod harm;
mod lists;
mod masked_diff;
mod metadata;
mod notation;
mod pods;
mod revisions;
mod rollout;
mod selector;
mod side_effects;
pub mod spec;
mod target;
mod yaml;

pub use lists::{ItemIndex, are_unique, merge_key};
pub use target::{KindAndName, accept, parse_target};
pub use target::{listed, split_target};

pub use adoption::{can_adopt, has_adopted, would_adopt};
pub use annotations::{RESTARTED_AT, STEP_ANNOTATION, is_undo_key, request_of_key, step_key};
pub use controls::RolloutControls;
pub use diff::diff;
pub use diff::{
    compare, configured, hides_command, hides_copies, image_change, mask_for_approvers, without_replicas,
};
pub(crate) use events::warnings_about;
pub use events::{cluster_event, event_time, event_times, events_about};
pub use masked_diff::masked_view;
pub use metadata::{
    annotation, controlled_by, has_owner, label, lacks_annotations, name, namespace, require_version,
    resource_version,
};
pub(crate) use notation::comparable;
pub use pods::{
    MAX_PODS, amount, controller, is_live, node_access, pods_of, pods_with, quantity, service_accounts, text,
};
pub(crate) use pods::{NOT_ENDED, as_workload};
pub use revisions::{PodRevision, canonical, revision_number};
pub use rollout::{
    containers, fits_fewer_nodes, moves_ordinals, starts_rollout, template, with_patched_container_only,
    with_template, without_restart,
};
pub use selector::{Requirement, Selector};
pub use side_effects::{SideEffect, side_effects};
pub use yaml::yaml;
