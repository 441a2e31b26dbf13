//! The parser's context and its result.

use super::arguments::{CLUSTER, INCIDENT, NAMESPACE, WHY};
use super::own::OwnCommand;
use super::tree::Grammar;
use actions::{policy::PlannedStart, query::Query};
use clap::ArgMatches;
use cluster::objects::KindAndName;
use model::Target;
use serde_json::Value;

#[derive(Clone, Copy, Debug, Default)]
pub struct ParseContext<'a> {
    /// The commands that exist. The default has no runbooks.
    pub grammar: &'a Grammar,
    /// The clusters that the person may see. Error messages and completion use them.
    pub clusters: &'a [String],
    /// Clusters that are hidden from the person's lists. The parser still accepts their names, so
    /// that the policy can explain its refusal.
    pub hidden: &'a [String],
    /// The cluster for commands without `-c`.
    pub cluster: Option<&'a str>,
    /// The namespace for commands without `-n`.
    pub namespace: Option<&'a str>,
}

#[derive(Clone)]
pub enum ParsedCommand {
    /// A request for a change.
    Ask(AskLine),
    Query(QueryLine),
    /// A command that Petrel answers itself.
    Own(OwnLine),
}

impl ParsedCommand {
    /// Returns the command with all default values written out. Parsing this text gives the same
    /// command.
    pub fn canonical(&self) -> &str {
        match self {
            ParsedCommand::Ask(command) => &command.canonical,
            ParsedCommand::Query(command) => &command.canonical,
            ParsedCommand::Own(command) => &command.canonical,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct AskLine {
    pub action: &'static str,
    /// The parameters in the form that a request stores.
    pub parameters: Value,
    /// The target, without its uid.
    pub target: Target,
    pub why: Option<String>,
    pub ticket: Option<String>,
    pub at: Option<PlannedStart>,
    /// Show the plan and change nothing.
    pub dry_run: bool,
    /// Skip the usual approvals in an emergency.
    pub break_glass: bool,
    pub canonical: String,
}

#[derive(Clone)]
pub struct QueryLine {
    pub query: &'static dyn Query,
    pub cluster: String,
    /// The namespace. `None` stands for all namespaces.
    pub namespace: Option<String>,
    pub matches: ArgMatches,
    pub canonical: String,
}

/// A command that Petrel answers itself.
#[derive(Clone)]
pub struct OwnLine {
    pub kind: OwnCommand,
    /// The cluster, for commands with a target.
    pub cluster: Option<String>,
    /// The namespace, for commands with a target.
    pub namespace: Option<String>,
    pub matches: ArgMatches,
    pub canonical: String,
}

impl OwnLine {
    pub fn text(&self, name: &str) -> Option<&str> {
        self.matches.try_get_one::<String>(name).ok().flatten().map(String::as_str)
    }

    /// Returns the id of the incident that the command names, as it was typed.
    pub fn incident(&self) -> Option<&str> {
        let target = self.matches.try_get_one::<KindAndName>("target").ok().flatten();
        self.text("id").or(target.filter(|target| target.kind == INCIDENT).map(|target| target.name.as_str()))
    }

    /// Returns the cluster of the command's target or filter.
    pub fn named_cluster(&self) -> Option<&str> {
        self.cluster.as_deref().or(self.text(CLUSTER))
    }

    /// Returns the namespace of the command's target or filter.
    pub fn named_namespace(&self) -> Option<&str> {
        self.namespace.as_deref().or(self.text(NAMESPACE))
    }

    /// Returns the reason without secrets, because the audit log keeps it for ever.
    pub fn why(&self) -> Option<String> {
        self.text(WHY).map(text::secret::hide_typed)
    }
}
