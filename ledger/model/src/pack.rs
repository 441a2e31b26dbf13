//! The names of the healing rules that come with Petrel. The crate `heal` has their text.

/// Only shipped rules have names with this prefix.
pub const PREFIX: &str = "petrel/";

/// The shipped rules, in the order in which they are tried.
pub const RULES: [&str; 12] = [
    "petrel/rollback",
    "petrel/restore-configuration",
    "petrel/restore-object",
    "petrel/restore-replicas",
    "petrel/more-memory",
    "petrel/more-cpu",
    "petrel/cpu-at-limit",
    "petrel/more-replicas",
    "petrel/expand-volume",
    "petrel/retry-job",
    "petrel/more-nodes",
    "petrel/drain-node",
];

pub fn is_shipped(rule: &str) -> bool {
    rule.starts_with(PREFIX)
}
