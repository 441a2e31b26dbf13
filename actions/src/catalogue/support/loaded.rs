//! Stores the runbooks that are currently loaded.
//! Runbooks are never freed, because commands, rules and policies keep `'static` references.
//! [`crate::runbook::Runbook::load`] explains how much memory runbooks need.

use crate::catalogue::Action;
use arc_swap::ArcSwap;
use std::sync::{Arc, LazyLock};

#[derive(Default)]
struct LoadedRunbooks {
    generation: u64,
    runbooks: Arc<[&'static dyn Action]>,
}

/// Global, because runbooks are part of the catalogue. The command parser, the policy and the
/// runner all look up actions by name, and must see the same ones after a reload.
static LOADED: LazyLock<ArcSwap<LoadedRunbooks>> = LazyLock::new(ArcSwap::default);

/// Replaces all runbooks at once.
pub fn load_runbooks(runbooks: Vec<&'static dyn Action>) {
    let runbooks: Arc<[_]> = runbooks.into();
    LOADED.rcu(|old| LoadedRunbooks { generation: old.generation + 1, runbooks: runbooks.clone() });
}

/// Returns a number that grows with each call of [`load_runbooks`]. Caches use it to detect that
/// the runbooks were reloaded.
pub fn runbook_generation() -> u64 {
    LOADED.load().generation
}

pub(in crate::catalogue) fn runbooks() -> Arc<[&'static dyn Action]> {
    LOADED.load().runbooks.clone()
}
