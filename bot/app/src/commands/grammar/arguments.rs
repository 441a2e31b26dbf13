//! Arguments that several commands share.

use actions::policy::PlannedStart;
use actions::query::{flag, option};
use clap::{Arg, ArgAction, value_parser};
use cluster::objects::{KindAndName, parse_target};
use model::{RequestId, RequestState};
use std::str::FromStr;

pub const NAMESPACE: &str = "namespace";
pub const CLUSTER: &str = "cluster";
pub const WHY: &str = "why";
pub const TICKET: &str = "ticket";
pub const AT: &str = "at";
pub const DRY_RUN: &str = "dry_run";
/// The option `-A` of queries.
pub const ALL: &str = "all_namespaces";
/// The kind of a target that is the id of an incident.
pub const INCIDENT: &str = "Incident";
/// The made-up id in the examples of all commands.
pub const EXAMPLE_ID: &str = "1f3c9a2b";

/// Adds the options `-n` and `-c`.
pub fn with_place(command: clap::Command) -> clap::Command {
    command
        .arg(
            option(NAMESPACE, "NAMESPACE", "Namespace; some rooms have a default")
                .short('n')
                .value_parser(label),
        )
        .arg(
            option(CLUSTER, "CLUSTER", "Cluster; some rooms have a default, and the card always shows it")
                .short('c'),
        )
}

/// Adds the options `--why`, `--ticket`, `--at` and `--dry-run`.
pub fn for_changes(command: clap::Command) -> clap::Command {
    command
        .arg(why())
        .arg(option(TICKET, "NUMBER", "The ticket of this change, such as OPS-123; a policy can demand it"))
        .arg(at("Approve now, start later"))
        .arg(flag(DRY_RUN, "Only show the plan; change nothing").long("dry-run"))
}

/// The option `--at`, such as `--at "Sun 02:00"`. Its help begins with `purpose`.
pub fn at(purpose: &str) -> Arg {
    let examples = r#""Sun 02:00", 02:00, "2026-12-27 02:00", "in 2h""#;
    let help = format!("{purpose}: {examples}; in the policy's timezone (default UTC)");
    Arg::new(AT).long("at").value_name("TIME").value_parser(PlannedStart::from_str).help(help)
}

pub fn code() -> Arg {
    option("code", "CODE", "Names the plan or question that you have read, if Petrel asks for it")
}

pub fn why() -> Arg {
    option(WHY, "REASON", "The reason; shown to approvers and kept in the audit log")
}

/// Checks a reason that must not be empty.
pub fn reason(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the reason is empty") } else { Ok(text.into()) }
}

/// Checks the name of a namespace, which is an RFC 1123 label.
pub fn label(text: &str) -> Result<String, String> {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let fits = (1..=63).contains(&text.len())
        && text.bytes().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-');
    if fits {
        Ok(text.to_string())
    } else {
        Err("a namespace is lower case letters, digits and dashes".into())
    }
}

pub fn requests() -> Vec<Arg> {
    vec![
        flag("all", "Include requests that have ended"),
        option("state", "STATE", "Only in this state; can be repeated")
            .value_parser(RequestState::ALL.map(RequestState::as_str))
            .action(ArgAction::Append)
            .hide_possible_values(true),
        option(CLUSTER, "CLUSTER", "Only on this cluster").short('c'),
        option("action", "ACTION", "Only this action"),
        option("by", "PERSON", "Only requests by this person; `me` for your own"),
        option("text", "WORDS", "Only requests with this text in command, summary, note or reason"),
        option("limit", "N", "Maximum number of requests to list")
            .value_parser(value_parser!(u32).range(1..=100))
            .default_value("20"),
    ]
}

pub fn anywhere() -> Vec<Arg> {
    vec![
        option(NAMESPACE, "NAMESPACE", "Only in this namespace").short('n'),
        option(CLUSTER, "CLUSTER", "Only on this cluster").short('c'),
    ]
}

pub fn release_name(text: &str) -> Result<String, String> {
    KindAndName::new("release", text).map(|named| named.name).map_err(String::from)
}

pub fn target() -> Arg {
    Arg::new("target")
        .value_name("TARGET")
        .required(true)
        .value_parser(parse_target)
        .help("kind/name, such as deploy/checkout")
}

/// Like [`target`]. The id of an incident becomes a target of the kind [`INCIDENT`].
pub fn target_or_incident() -> Arg {
    let parse = |text: &str| match parse_id(text) {
        Ok(name) => Ok(KindAndName { kind: INCIDENT.into(), name }),
        Err(_) => parse_target(text),
    };
    target().value_parser(parse).help("deploy/checkout, ns/shop, or the id of an incident")
}

pub fn request_id() -> Arg {
    id().help("The id of the request, as on its card")
}

pub fn incident_id() -> Arg {
    id().help("The id of the incident, as on its card")
}

/// The argument `<ID>`: the eight characters on the card, or the complete id.
pub fn id() -> Arg {
    Arg::new("id").value_name("ID").required(true).value_parser(parse_id)
}

fn parse_id(text: &str) -> Result<String, String> {
    let is_short = text.len() == 8 && text.bytes().all(|b| b.is_ascii_hexdigit());
    match is_short || text.parse::<RequestId>().is_ok() {
        true => Ok(text.to_ascii_lowercase()),
        false => Err(format!("an id has eight letters and digits, such as {EXAMPLE_ID}")),
    }
}
