//! Names of the actions that code outside their own file compares against.
//!
//! Requests store these names, and some SQL statements and indexes repeat them. Changing a value
//! therefore needs a migration.

pub const APPLY: &str = "apply";
pub const CONFIG_SET: &str = "config-set";
pub const DRAIN: &str = "drain";
pub const DRILL: &str = "drill";
pub const EXTERNAL: &str = "external";
pub const FLOOR: &str = "floor";
pub const HELM_INSTALL: &str = "helm-install";
pub const HELM_ROLLBACK: &str = "helm-rollback";
pub const HELM_UNINSTALL: &str = "helm-uninstall";
pub const HELM_UPGRADE: &str = "helm-upgrade";
pub const HPA: &str = "hpa";
pub const INJECT_DELAY: &str = "inject-delay";
pub const PAUSE: &str = "pause";
pub const PREPARE: &str = "prepare";
pub const RESIZE: &str = "resize";
pub const RESTART: &str = "restart";
pub const RESTORE: &str = "restore";
pub const RESUME: &str = "resume";
pub const ROLLBACK: &str = "rollback";
pub const RUN_ON: &str = "run-on";
pub const SCALE: &str = "scale";
pub const SCALE_NODES: &str = "scale-nodes";
pub const SET_IMAGE: &str = "set-image";
pub const SET_RESOURCES: &str = "set-resources";
pub const UNDO: &str = "undo";

/// The actions that are written in Rust, in the order in which people see them.
#[rustfmt::skip]
pub const BUILT_IN: [&str; 29] = [
    RESTART, SCALE, ROLLBACK, PAUSE, RESUME, SET_IMAGE, SET_RESOURCES, RESIZE, PREPARE, "delete-pod", "run-job",
    RUN_ON, "rotate-logs", DRILL, HPA, FLOOR, SCALE_NODES, "spare-nodes", DRAIN, INJECT_DELAY, APPLY, RESTORE,
    CONFIG_SET, EXTERNAL, HELM_INSTALL, HELM_UPGRADE, HELM_ROLLBACK, HELM_UNINSTALL, UNDO,
];

/// Returns true if the action with this name is written in Rust, and is not a runbook.
pub fn is_built_in(action: &str) -> bool {
    BUILT_IN.contains(&action)
}

/// Returns true for a runbook that deletes a member of a data store with its disk, such as
/// `kafka-rebuild-broker`.
pub fn is_rebuild(action: &str) -> bool {
    action.contains("-rebuild-")
}
