//! The registry of everything that people and rules can ask for by name.

use super::{ALL, Action, undo::Undo};
use crate::query::{self, Query};
use arc_swap::ArcSwap;
use model::action_name;
use policy::{CommandNames, Commands};
use std::{fmt, sync::Arc};

/// The actions and queries that are written in Rust: those of this crate, and those that a crate
/// above it adds.
#[derive(Clone, Copy)]
pub struct BuiltIn {
    added_actions: &'static [&'static dyn Action],
    added_queries: &'static [&'static dyn Query],
}

impl BuiltIn {
    /// Only the commands of this crate. All actions that take files are among them.
    pub(crate) const OWN: BuiltIn = BuiltIn::with(&[], &[]);

    pub const fn with(
        added_actions: &'static [&'static dyn Action],
        added_queries: &'static [&'static dyn Query],
    ) -> BuiltIn {
        BuiltIn { added_actions, added_queries }
    }

    /// Returns the actions that have a target in their command, which `undo` has not.
    pub fn actions(self) -> impl Iterator<Item = &'static dyn Action> + Clone {
        action_name::BUILT_IN
            .iter()
            .filter(|name| **name != action_name::UNDO)
            .filter_map(move |name| self.action(name))
    }

    pub fn action(self, name: &str) -> Option<&'static dyn Action> {
        ALL.iter()
            .chain(self.added_actions)
            .copied()
            .chain([&Undo as &dyn Action])
            .find(|action| action.name() == name)
    }

    pub fn queries(self) -> impl Iterator<Item = &'static dyn Query> + Clone {
        query::ALL.iter().chain(self.added_queries).copied()
    }
}

/// The actions, the queries and the runbooks in force.
///
/// Clones share their runbooks, so the command parser, the policy, the gate and the runner of one
/// replica see the same ones after a reload.
#[derive(Clone)]
pub struct Catalogue {
    built_in: BuiltIn,
    runbooks: Arc<ArcSwap<Vec<&'static dyn Action>>>,
}

impl Catalogue {
    /// Returns a catalogue without runbooks.
    pub fn new(built_in: BuiltIn) -> Catalogue {
        Catalogue { built_in, runbooks: Arc::default() }
    }

    pub fn built_in(&self) -> BuiltIn {
        self.built_in
    }

    /// Returns the built-in actions, then the runbooks.
    pub fn actions(&self) -> Vec<&'static dyn Action> {
        self.built_in.actions().chain(self.runbooks.load().iter().copied()).collect()
    }

    pub fn action(&self, name: &str) -> Option<&'static dyn Action> {
        self.built_in
            .action(name)
            .or_else(|| self.runbooks.load().iter().copied().find(|action| action.name() == name))
    }

    /// Returns the runbooks in force. [`Arc::ptr_eq`] tells a cache whether they were replaced.
    pub fn runbooks(&self) -> Arc<Vec<&'static dyn Action>> {
        self.runbooks.load_full()
    }

    /// Replaces all runbooks at once.
    pub fn set_runbooks(&self, runbooks: Vec<&'static dyn Action>) {
        self.runbooks.store(Arc::new(runbooks));
    }
}

impl Commands for Catalogue {
    fn names(&self) -> CommandNames {
        let actions: Vec<_> = self.actions().into_iter().map(|action| action.definition()).collect();
        CommandNames {
            actions: actions.iter().map(|one| one.name).collect(),
            with_file: actions.iter().filter(|one| one.file().is_some()).map(|one| one.name).collect(),
            queries: self.built_in.queries().map(|query| query.name()).collect(),
            kinds: actions.iter().flat_map(|one| one.targets.kinds).copied().collect(),
        }
    }
}

impl fmt::Debug for Catalogue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.runbooks().iter().map(|runbook| runbook.name())).finish()
    }
}
