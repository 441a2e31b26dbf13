//! The commands that Petrel answers itself. The module `definitions` describes them, and the
//! modules in `commands` execute them.

use super::definitions::{self, OwnDefinition};
use clap::Command;

/// Declares the commands in the order of `help`, each with its definition.
macro_rules! commands {
    ($($name:ident => $definition:ident),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OwnCommand { $($name),* }

        impl OwnCommand {
            pub const ALL: &[OwnCommand] = &[$(OwnCommand::$name),*];

            fn definition(self) -> OwnDefinition {
                match self { $(OwnCommand::$name => definitions::$definition),* }
            }
        }
    };
}

commands! {
    Clusters => CLUSTERS,
    Find => FIND,
    Owner => OWNER,
    Volumes => VOLUMES,
    Cost => COST,
    Capacity => CAPACITY,
    Requests => REQUESTS,
    Request => REQUEST,
    History => HISTORY,
    Timeline => TIMELINE,
    Verify => VERIFY,
    Calendar => CALENDAR,
    Versions => VERSIONS,
    Drift => DRIFT,
    DriftAccept => DRIFT_ACCEPT,
    Inspect => INSPECT,
    InspectAccept => INSPECT_ACCEPT,
    Objectives => OBJECTIVES,
    Patterns => PATTERNS,
    Releases => RELEASES,
    Release => RELEASE,
    Approve => APPROVE,
    Deny => DENY,
    Cancel => CANCEL,
    EndEarly => END_EARLY,
    Retry => RETRY,
    Skip => SKIP,
    Undo => UNDO,
    PullRequest => PULL_REQUEST,
    Waiting => WAITING,
    Incidents => INCIDENTS,
    Incident => INCIDENT,
    Why => WHY,
    Take => TAKE,
    Silence => SILENCE,
    Resolve => RESOLVE,
    Maintenance => MAINTENANCE,
    Unblock => UNBLOCK,
    Stats => STATS,
    OnCall => ON_CALL,
    WhoAmI => WHO_AM_I,
    People => PEOPLE,
    Help => HELP,
}

impl OwnCommand {
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    pub fn group(self) -> &'static str {
        self.definition().group
    }

    pub fn wants_target(self) -> bool {
        self.definition().wants_target
    }

    pub fn is_private(self) -> bool {
        self.definition().is_private
    }

    /// Whether the answer lists values, events or log messages of a cluster (G12).
    pub fn quotes_free_text(self) -> bool {
        use OwnCommand::{Drift, Owner, Patterns, Release, Timeline, Versions, Why};
        matches!(self, Drift | Owner | Patterns | Release | Timeline | Versions | Why)
    }

    pub fn reads(self) -> bool {
        self.definition().reads
    }

    pub fn is_always_allowed(self) -> bool {
        self.definition().is_always_allowed
    }

    /// Returns the clap command with its arguments, help texts and example.
    pub fn command(self) -> Command {
        let OwnDefinition { name, about, arguments, example, .. } = self.definition();
        Command::new(name).about(about).args(arguments()).after_help(format!("Example: {example}"))
    }
}

/// Returns the command with the same effect as a button. `None` if the button only shows something
/// to the person who clicks it.
pub fn of_button(button: &str) -> Option<&str> {
    match button {
        "details" | "show" | "post" => None,
        "stop" => Some("cancel"),
        "give-back" => Some("take"),
        same => Some(same),
    }
}
