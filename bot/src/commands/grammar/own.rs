//! The commands that Petrel answers itself. The module `definitions` describes them, and the
//! modules in `commands` execute them.

use clap::{Arg, Command};

/// Declares the commands in the order of `help`.
macro_rules! commands {
    ($($name:ident),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OwnCommand { $($name),* }

        impl OwnCommand {
            pub const ALL: &[OwnCommand] = &[$(OwnCommand::$name),*];
        }
    };
}

commands! {
    Clusters, Find, Owner, Volumes, Cost, Requests, Request, History, Timeline, Calendar, Versions,
    Drift, DriftAccept, Inspect, InspectAccept, Objectives, Patterns, Releases, Release, Approve,
    Deny, Cancel, EndEarly, Retry, Skip, Undo, PullRequest, Waiting, Incidents, Incident, Why, Take,
    Silence, Maintenance, Unblock, Stats, OnCall, WhoAmI, People, Help,
}

pub(super) struct OwnDefinition {
    pub name: &'static str,
    /// The heading of the command in `help`.
    pub group: &'static str,
    pub about: &'static str,
    pub arguments: fn() -> Vec<Arg>,
    pub example: &'static str,
    /// Whether the command has a target, and so accepts `-n` and `-c`.
    pub wants_target: bool,
    /// Whether only the caller sees the answer. Votes are private, because the card of the request
    /// shows them to the room.
    pub is_private: bool,
    /// Whether the command only reads. AI agents may use such commands. Petrel writes their audit
    /// log entries automatically, while other commands write their own.
    pub reads: bool,
    /// Whether a room with a list of `commands` allows the command without listing it.
    pub is_always_allowed: bool,
}

/// Defaults for commands that answer questions about clusters and requests.
pub(super) const LOOK: OwnDefinition = OwnDefinition {
    name: "",
    group: "Look",
    about: "",
    arguments: Vec::new,
    example: "",
    wants_target: false,
    is_private: false,
    reads: true,
    is_always_allowed: false,
};
/// Defaults for commands that decide about a request.
pub(super) const DECIDE: OwnDefinition =
    OwnDefinition { group: "Decide", is_private: true, reads: false, ..LOOK };
/// Defaults for commands about incidents and rules.
pub(super) const HEAL: OwnDefinition = OwnDefinition { group: "Heal", reads: false, ..LOOK };
/// Defaults for commands about Petrel itself.
pub(super) const ABOUT: OwnDefinition = OwnDefinition { group: "About", is_always_allowed: true, ..HEAL };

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
        "details" => None,
        "give-back" => Some("take"),
        same => Some(same),
    }
}
