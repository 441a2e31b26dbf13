//! Combines all commands in one clap tree: actions of the catalogue, queries, and the commands that
//! Petrel answers itself.

use super::arguments::{ALL, AT, NAMESPACE, WHY, for_changes, with_place};
use super::own::OwnCommand;
use actions::catalogue::{Action, Catalogue, Parameter};
use actions::query::Query;
use arc_swap::ArcSwapOption;
use clap::{Arg, ArgAction, ColorChoice};
use std::fmt;
use std::sync::{Arc, LazyLock};

#[derive(Clone, Copy)]
pub enum CommandEntry {
    Action(&'static dyn Action),
    Query(&'static dyn Query),
    Own(OwnCommand),
}

impl CommandEntry {
    pub fn name(&self) -> &'static str {
        match self {
            CommandEntry::Action(action) => action.name(),
            CommandEntry::Query(query) => query.name(),
            CommandEntry::Own(own) => own.name(),
        }
    }

    /// Returns the heading of the command in `help`.
    pub fn group(&self) -> &'static str {
        match self {
            CommandEntry::Action(action) if action.is_runbook() => RUNBOOKS,
            CommandEntry::Action(_) => CHANGES,
            CommandEntry::Query(_) => "Look",
            CommandEntry::Own(own) => own.group(),
        }
    }

    pub fn file(&self) -> Option<&'static Parameter> {
        match self {
            CommandEntry::Action(action) => action.definition().file(),
            CommandEntry::Query(_) | CommandEntry::Own(_) => None,
        }
    }

    /// Returns the clap command, including the common options.
    pub fn command(&self) -> clap::Command {
        let command = match self {
            CommandEntry::Action(action) => for_changes(with_place(action.command())),
            CommandEntry::Query(query) => with_place(query.command()).arg(
                Arg::new(ALL)
                    .short('A')
                    .long("all-namespaces")
                    .help("In all namespaces, also when the room has a default")
                    .conflicts_with(NAMESPACE)
                    .action(ArgAction::SetTrue),
            ),
            CommandEntry::Own(own) if own.wants_target() => with_place(own.command()),
            CommandEntry::Own(own) => own.command(),
        };
        command.name(self.name()).color(ColorChoice::Never).term_width(88)
    }
}

/// The heading of actions in `help`.
pub const CHANGES: &str = "Change";
/// The heading of runbooks in `help`. It is omitted if there are no runbooks.
pub const RUNBOOKS: &str = "Runbooks";

/// The headings in the order of `help`.
pub const GROUPS: [&str; 6] = [CHANGES, RUNBOOKS, "Look", "Heal", "Decide", "About"];

/// The prefix of commands that skip the usual approvals.
pub const BREAK_GLASS: &str = "break-glass";

/// The commands of a catalogue, and those that Petrel answers itself. It follows the catalogue's
/// runbooks. Cloning is cheap.
#[derive(Clone)]
pub struct Grammar {
    catalogue: Catalogue,
    cached: Arc<ArcSwapOption<CommandTree>>,
}

struct CommandTree {
    /// The runbooks that this tree contains.
    runbooks: Arc<Vec<&'static dyn Action>>,
    entries: Arc<[CommandEntry]>,
    tree: Arc<clap::Command>,
}

impl Grammar {
    pub fn new(catalogue: &Catalogue) -> Grammar {
        Grammar { catalogue: catalogue.clone(), cached: Arc::default() }
    }

    /// Returns the grammar without runbooks, which never changes.
    pub fn built_in() -> &'static Grammar {
        static BUILT_IN: LazyLock<Grammar> = LazyLock::new(|| Grammar::new(&capacity::catalogue()));
        &BUILT_IN
    }

    /// Whether a line begins with the name of a change. Much cheaper than parsing it.
    pub fn is_change(&self, line: &str) -> bool {
        let name = line.split(' ').next().unwrap_or_default();
        matches!(self.entry(name), Some(CommandEntry::Action(_)))
    }

    /// Returns the cached tree. Builds a new one if the runbooks have changed.
    fn current(&self) -> Arc<CommandTree> {
        let runbooks = self.catalogue.runbooks();
        if let Some(cached) =
            self.cached.load_full().filter(|cached| Arc::ptr_eq(&cached.runbooks, &runbooks))
        {
            return cached;
        }
        let actions = self.catalogue.actions().into_iter().map(CommandEntry::Action);
        let queries = capacity::BUILT_IN.queries().map(CommandEntry::Query);
        let entries: Arc<[CommandEntry]> =
            actions.chain(queries).chain(OwnCommand::ALL.iter().copied().map(CommandEntry::Own)).collect();
        let actions = entries.iter().filter(|entry| matches!(entry, CommandEntry::Action(_)));
        let tree = root("petrel").subcommands(entries.iter().map(CommandEntry::command)).subcommand(
            root(BREAK_GLASS)
                .about(
                    "Skip the usual approvals in an emergency; needs a reason. Petrel calls nobody, but \
                     posts the request in all rooms that get break-glass notices",
                )
                .after_help(
                    "Example: break-glass restart deploy/checkout -n shop -c prod-eu --why \"all pods hang\"",
                )
                .subcommands(actions.map(|entry| {
                    entry.command().mut_arg(WHY, |why| why.required(true)).mut_arg(AT, |at| at.hide(true))
                })),
        );
        let current = Arc::new(CommandTree { runbooks, entries, tree: Arc::new(tree) });
        self.cached.store(Some(current.clone()));
        current
    }

    /// Returns all commands in the order of `help`.
    pub(super) fn entries(&self) -> Arc<[CommandEntry]> {
        self.current().entries.clone()
    }

    /// Finds a command by its name. `break-glass` is a prefix and not a command.
    pub(super) fn entry(&self, name: &str) -> Option<CommandEntry> {
        self.entries().iter().find(|entry| entry.name() == name).copied()
    }

    /// Whether a word is the name of a command or the prefix `break-glass`.
    pub fn is_command(&self, name: &str) -> bool {
        name == BREAK_GLASS || self.entry(name).is_some()
    }

    pub(super) fn tree(&self) -> Arc<clap::Command> {
        self.current().tree.clone()
    }

    /// Returns a parser for these words. clap changes a command while it parses, so this is a copy,
    /// and copying only the named command is many times faster.
    pub(super) fn parser(&self, words: &[String]) -> clap::Command {
        let tree = self.tree();
        match words.first().and_then(|first| tree.find_subcommand(first)) {
            Some(command) => root("petrel").subcommand(command.clone()),
            None => clap::Command::clone(&tree),
        }
    }

    /// Returns the name of a command that was typed as two words, such as `kafka scale-out`. Ignores
    /// runbooks if the first word is already a command, so `logs x` never runs a runbook `logs-x`.
    pub(super) fn joined(&self, first: &str, second: &str) -> Option<&'static str> {
        let entries = self.entries();
        let is_command = entries.iter().any(|entry| entry.name() == first);
        let entries = entries.iter().filter(|entry| !is_command || matches!(entry, CommandEntry::Own(_)));
        let mut names = entries.map(CommandEntry::name);
        names.find(|name| name.strip_prefix(first).and_then(|rest| rest.strip_prefix('-')) == Some(second))
    }

    /// Returns the clap command that the words begin with, after an optional `break-glass`.
    pub(super) fn named<'a>(&self, words: impl IntoIterator<Item = &'a str>) -> Option<clap::Command> {
        let tree = self.tree();
        let words: Vec<&str> = words.into_iter().take(3).collect();
        let (mut at, mut next) = (&*tree, 0);
        while let Some(word) = words.get(next) {
            let joined = words.get(next + 1).and_then(|second| self.joined(word, second));
            let Some(found) = at.find_subcommand(joined.unwrap_or(word)) else { break };
            at = found;
            next += if joined.is_some() { 2 } else { 1 };
        }
        (next > 0).then(|| at.clone())
    }
}

impl Default for &Grammar {
    fn default() -> Self {
        Grammar::built_in()
    }
}

impl fmt::Debug for Grammar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Grammar").field(&self.catalogue).finish()
    }
}

fn root(name: &'static str) -> clap::Command {
    clap::Command::new(name)
        .no_binary_name(true)
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .color(ColorChoice::Never)
        .term_width(88)
}

/// Returns the example of a command, without the label `Example:`.
pub fn example(command: &clap::Command) -> Option<String> {
    let text = command.get_after_help()?.to_string();
    let text = text.trim().strip_prefix("Example:").unwrap_or(&text).trim();
    (!text.is_empty()).then(|| text.lines().next().unwrap_or_default().trim().to_string())
}

#[cfg(test)]
mod tests {
    use super::Grammar;

    #[test]
    fn the_definitions_of_all_commands_are_valid() {
        clap::Command::clone(&Grammar::built_in().tree()).debug_assert();
    }
}
