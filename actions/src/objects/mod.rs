//! Functions about Kubernetes objects, which actions and queries share.

mod adoption;
mod age;
mod annotations;
mod containers;
mod copy_finder;
mod diff;
mod events;
mod image;
mod lists;
mod mask;
mod masked_diff;
mod pods;
mod redact;
mod revisions;
mod secrets;
mod selector;
mod target;
mod trouble;
mod yaml;

pub use image::is_image;
pub(crate) use image::redact_image;
pub(crate) use lists::{ItemIndex, are_unique, merge_key};
pub(crate) use mask::keep_secret_names;
pub use mask::{masked, secret_by_structure};
pub use target::{KindAndName, WORKLOADS, accept, parse_target};
pub(crate) use target::{listed, split_target};

pub(crate) use adoption::{can_adopt, has_adopted, would_adopt};
pub(crate) use age::age;
pub use age::duration;
pub(crate) use annotations::{RESTARTED_AT, STEP_ANNOTATION, is_undo_key, request_of_key, step_key};
pub(crate) use containers::{
    active_statuses, admitted_containers, container_statuses, default_container, restarts,
};
pub use diff::diff;
pub(crate) use diff::{
    configured, diff_new, diff_removed, diff_with_copies, diff_without_replicas, hides_command, hides_copies,
    image_change, to_approve, without_replicas,
};
pub(crate) use events::{cluster_event, event_time, event_times, events_about, warnings_about};
pub(crate) use ledger::Quantity;
pub(crate) use mask::{mask_in_place, mask_with};
pub(crate) use masked_diff::{CHANGED, MAY_RUN};
pub(crate) use pods::{
    MAX_PODS, amount, belongs_to, controller, is_live, limits, node_access, pod_selector, pods_controlled_by,
    pods_of, pods_to_move, pods_with, pods_with_logs, quantity, requests, service_accounts, share_of, text,
};
pub use redact::redact;
pub(crate) use revisions::{PodRevision, canonical, revision_number, revisions};
pub(crate) use secrets::Secrets;
pub(crate) use selector::{Requirement, Selector};
pub(crate) use trouble::{in_trouble, is_lost, trouble};
pub use yaml::yaml;
