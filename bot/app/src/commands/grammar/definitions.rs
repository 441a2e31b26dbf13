//! Name, help text, arguments and example of each command that Petrel answers itself.

use super::arguments::{
    CLUSTER, NAMESPACE, anywhere, at, code, for_changes, id, incident_id, label, reason, release_name,
    request_id, requests, target, target_or_incident, why,
};
use actions::query::{flag, option};
use clap::{Arg, ArgAction, value_parser};
use std::iter::once;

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
const READ_ONLY: OwnDefinition = OwnDefinition {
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
const DECIDE: OwnDefinition = OwnDefinition { group: "Decide", is_private: true, reads: false, ..READ_ONLY };
/// Defaults for commands about incidents and rules.
const HEAL: OwnDefinition = OwnDefinition { group: "Heal", reads: false, ..READ_ONLY };
/// Defaults for commands about Petrel itself.
const ABOUT: OwnDefinition =
    OwnDefinition { group: "About", reads: false, is_always_allowed: true, ..READ_ONLY };

pub(super) const CLUSTERS: OwnDefinition = OwnDefinition {
    name: "clusters",
    about: "List clusters with version, nodes and latency",
    example: "clusters",
    ..READ_ONLY
};

pub(super) const FIND: OwnDefinition = OwnDefinition {
    name: "find",
    about: "Find objects in all clusters by name, image or label",
    arguments: || {
        let help =
            "Parts of name, namespace or cluster, such as deploy/check; image=log4j:2.14; label app=web";
        vec![Arg::new("words").value_name("WORDS").required(true).num_args(1..=10).help(help)]
    },
    example: "find image=log4j:2.14",
    ..READ_ONLY
};

pub(super) const OWNER: OwnDefinition = OwnDefinition {
    name: "owner",
    about: "Show who is responsible for an object, which tool manages it, and who changed it last",
    arguments: || vec![target()],
    example: "owner deploy/checkout -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const VOLUMES: OwnDefinition = OwnDefinition {
    name: "volumes",
    about: "List volumes, their costs and the workloads that use them",
    arguments: || {
        let orphaned = flag("orphaned", "Only volumes that nothing can use again, after a week without use");
        let idle = option("idle", "DURATION", "Like --orphaned, with this time instead of a week");
        [orphaned, idle.value_parser(text::duration::parse_signed)].into_iter().chain(anywhere()).collect()
    },
    example: "volumes --orphaned -c prod-eu",
    ..READ_ONLY
};

pub(super) const COST: OwnDefinition = OwnDefinition {
    name: "cost",
    about: "Compare what workloads request and need, and show the largest savings",
    arguments: || {
        let by = option("by", "GROUP", "Group costs by namespace, workload or team")
            .value_parser(["namespace", "workload", "team"])
            .hide_possible_values(true)
            .default_value("namespace");
        once(by).chain(anywhere()).collect()
    },
    example: "cost --by team -c prod-eu",
    ..READ_ONLY
};

pub(super) const CAPACITY: OwnDefinition = OwnDefinition {
    name: "capacity",
    about: "Rank workloads by possible saving or by risk, each with its advice",
    arguments: || {
        let by = option("by", "ORDER", "Rank by saving, risk or cost")
            .value_parser(crate::fleet::Order::ALL.map(crate::fleet::Order::name))
            .hide_possible_values(true)
            .default_value("saving");
        once(by).chain(anywhere()).collect()
    },
    example: "capacity --by risk -n shop -c prod-eu",
    ..READ_ONLY
};

pub(super) const REQUESTS: OwnDefinition = OwnDefinition {
    name: "requests",
    about: "List open requests, newest first",
    arguments: requests,
    example: "requests --by me --state failed --cluster prod-eu",
    ..READ_ONLY
};

pub(super) const REQUEST: OwnDefinition = OwnDefinition {
    name: "request",
    about: "Show a request: plan, votes, steps and result",
    arguments: || vec![request_id()],
    example: "request 1f3c9a2b",
    ..READ_ONLY
};

pub(super) const HISTORY: OwnDefinition = OwnDefinition {
    name: "history",
    about: "List all requests for a workload, newest first",
    arguments: || vec![target()],
    example: "history deploy/checkout -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const INSPECT: OwnDefinition = OwnDefinition {
    name: "inspect",
    about: "Check a cluster for problems: certificates, quotas, images, limits and more",
    arguments: || {
        vec![
            Arg::new(CLUSTER).value_name("CLUSTER").help("The cluster; some rooms have a default"),
            option("only", "CHECK", "Only this check or inspection; can be repeated")
                .action(ArgAction::Append),
        ]
    },
    example: "inspect prod-eu --only certificates",
    ..READ_ONLY
};

pub(super) const INSPECT_ACCEPT: OwnDefinition = OwnDefinition {
    name: "inspect-accept",
    about: "Accept a finding for a while; it is hidden and causes no incident",
    arguments: || {
        vec![
            id().help("The id of the finding, as in the console"),
            duration_or("90d").help("How long, such as 30d; at most a year"),
            flag("end", "Take the acceptance back"),
            why().value_parser(reason).required_unless_present("end"),
        ]
    },
    example: "inspect accept 1f3c9a2b 30d --why \"replaced in January\"",
    is_private: true,
    ..HEAL
};

pub(super) const TIMELINE: OwnDefinition = OwnDefinition {
    name: "timeline",
    about: "Show what happened to a workload, node or namespace: changes, incidents, events",
    arguments: || vec![target(), since("2d", "How far to look back, such as 12h or 7d")],
    example: "timeline deploy/checkout --since 2d -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const VERIFY: OwnDefinition = OwnDefinition {
    name: "verify",
    about: "Give the verdict about the present release of a workload, whoever has made it",
    arguments: || {
        vec![target(), option("image", "IMAGE", "Wait for the release with this image, or this tag")]
    },
    example: "verify deploy/checkout --image shop/checkout:1.42 -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const CALENDAR: OwnDefinition = OwnDefinition {
    name: "calendar",
    about: "List planned and temporary changes, schedules, freezes and maintenance",
    arguments: || vec![option(CLUSTER, "CLUSTER", "Only on this cluster").short('c')],
    example: "calendar -c prod-eu",
    ..READ_ONLY
};

pub(super) const VERSIONS: OwnDefinition = OwnDefinition {
    name: "versions",
    about: "List the versions of an object's configuration, or compare two of them",
    arguments: || {
        let number = |name: &'static str, value: &'static str| {
            Arg::new(name).value_name(value).value_parser(value_parser!(u32).range(1..))
        };
        vec![
            target(),
            number("version", "VERSION").help("Show what changed in this version"),
            number("other", "OTHER").help("A second version to compare with"),
        ]
    },
    example: "versions deploy/checkout 12 14 -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const DRIFT: OwnDefinition = OwnDefinition {
    name: "drift",
    about: "List objects that differ from the last version that people approved",
    arguments: || once(target().required(false)).chain(anywhere()).collect(),
    example: "drift -c prod-eu",
    ..READ_ONLY
};

pub(super) const DRIFT_ACCEPT: OwnDefinition = OwnDefinition {
    name: "drift-accept",
    about: "Accept the current configuration of an object, so that `drift` compares with it",
    arguments: || vec![target()],
    example: "drift accept deploy/checkout -n shop -c prod-eu",
    wants_target: true,
    is_private: false,
    ..DECIDE
};

pub(super) const OBJECTIVES: OwnDefinition = OwnDefinition {
    name: "objectives",
    about: "List the objectives of services, and what is left of their error budgets",
    arguments: anywhere,
    example: "objectives -n shop",
    ..READ_ONLY
};

pub(super) const PATTERNS: OwnDefinition = OwnDefinition {
    name: "logs-patterns",
    about: "Count the log messages of a workload, and mark the new messages of its last release",
    arguments: || vec![target(), since("1h", "How far to look back, such as 30m or 2d; at most 7 days")],
    example: "logs patterns deploy/checkout --since 1h -n shop -c prod-eu",
    wants_target: true,
    ..READ_ONLY
};

pub(super) const RELEASES: OwnDefinition = OwnDefinition {
    name: "releases",
    about: "List Helm releases on all clusters",
    arguments: anywhere,
    example: "releases -n shop",
    ..READ_ONLY
};

pub(super) const RELEASE: OwnDefinition = OwnDefinition {
    name: "release",
    about: "Show a Helm release: history, values, notes and health, or where it is installed",
    arguments: || {
        let name = Arg::new("name").value_name("NAME").required(true).value_parser(release_name);
        let name = name.help("The name of the release");
        once(name).chain(anywhere()).collect()
    },
    example: "release checkout -c prod-eu",
    ..READ_ONLY
};

pub(super) const APPROVE: OwnDefinition = OwnDefinition {
    name: "approve",
    about: "Approve a request",
    arguments: || {
        vec![
            request_id(),
            Arg::new("typed").value_name("CLUSTER").help("The name of the cluster, if the card asks for it"),
            code(),
            why(),
        ]
    },
    example: "approve 1f3c9a2b prod-eu",
    ..DECIDE
};

pub(super) const DENY: OwnDefinition = OwnDefinition {
    name: "deny",
    about: "Deny a request; one denial is enough",
    arguments: || vec![request_id(), why().value_parser(reason).required(true)],
    example: "deny 1f3c9a2b --why \"not during the sale\"",
    ..DECIDE
};

pub(super) const CANCEL: OwnDefinition = OwnDefinition {
    name: "cancel",
    about: "Cancel a request; a running one stops at the next safe point. `undo` also takes back its changes",
    arguments: || vec![request_id(), why()],
    example: "cancel 1f3c9a2b --why \"wrong service\"",
    ..DECIDE
};

pub(super) const END_EARLY: OwnDefinition = OwnDefinition {
    name: "end-early",
    about: "Undo a temporary change now, before its end",
    arguments: || vec![request_id(), why()],
    example: "end-early 1f3c9a2b",
    ..DECIDE
};

pub(super) const PULL_REQUEST: OwnDefinition = OwnDefinition {
    name: "pull-request",
    about: "Open a pull request that adds a request's change to the manifests in Git",
    arguments: || vec![request_id()],
    example: "pull-request 1f3c9a2b",
    ..DECIDE
};

pub(super) const RETRY: OwnDefinition = OwnDefinition {
    name: "retry",
    about: "Retry the failed step of a running request, or continue a paused request",
    arguments: || vec![request_id(), code()],
    example: "retry 1f3c9a2b",
    ..DECIDE
};

pub(super) const SKIP: OwnDefinition = OwnDefinition {
    name: "skip",
    about: "Continue a running request without the step that failed",
    arguments: || vec![request_id(), code(), why().value_parser(reason).required(true)],
    example: "skip 1f3c9a2b --why \"the node is gone\"",
    ..DECIDE
};

pub(super) const UNDO: OwnDefinition = OwnDefinition {
    name: "undo",
    about: "Take back what a request has changed, while it runs or after its end",
    arguments: || {
        let shared = for_changes(clap::Command::new("undo"));
        [request_id(), code()].into_iter().chain(shared.get_arguments().cloned()).collect()
    },
    example: "undo 1f3c9a2b",
    is_private: false,
    ..DECIDE
};

pub(super) const WAITING: OwnDefinition = OwnDefinition {
    name: "waiting",
    about: "List requests that need your approval, and your own open requests",
    example: "waiting",
    is_private: true,
    ..ABOUT
};

pub(super) const INCIDENTS: OwnDefinition = OwnDefinition {
    name: "incidents",
    about: "List open incidents, worst first, and blocked rules",
    arguments: || {
        let page = option("page", "NUMBER", "Show a later page of the list");
        vec![
            flag("all", "Include incidents that have ended"),
            page.value_parser(value_parser!(u32).range(1..)),
        ]
    },
    example: "incidents --all",
    reads: true,
    ..HEAL
};

pub(super) const INCIDENT: OwnDefinition = OwnDefinition {
    name: "incident",
    about: "Show an incident: what, where, since when, and attempts to heal it",
    arguments: || vec![incident_id()],
    example: "incident 1f3c9a2b",
    reads: true,
    ..HEAL
};

pub(super) const WHY: OwnDefinition = OwnDefinition {
    name: "why",
    about: "Name the fault of a workload, a Service, a namespace or an incident, with its evidence and its fix",
    arguments: || vec![target_or_incident()],
    example: "why deploy/checkout -n shop -c prod-eu",
    wants_target: true,
    reads: true,
    ..HEAL
};

pub(super) const TAKE: OwnDefinition = OwnDefinition {
    name: "take",
    about: "Take over an incident; rules leave its present alerts alone until you hand it back",
    arguments: || vec![incident_id(), flag("back", "Hand the incident back to the rules")],
    example: "take 1f3c9a2b",
    is_private: true,
    ..HEAL
};

pub(super) const SILENCE: OwnDefinition = OwnDefinition {
    name: "silence",
    about: "Stop requests and notifications about the present alerts of an incident for a while",
    arguments: || {
        vec![
            incident_id(),
            duration_or("1h").help("How long, such as 30m, 2h or 1d; at most 7 days"),
            flag("end", "End the silence now"),
            why(),
        ]
    },
    example: "silence 1f3c9a2b 2h --why \"known, ticket 17\"",
    is_private: true,
    ..HEAL
};

pub(super) const RESOLVE: OwnDefinition = OwnDefinition {
    name: "resolve",
    about: "End the alerts of an incident if Petrel has missed their end",
    arguments: || vec![incident_id(), why().value_parser(reason).required(true)],
    example: "resolve 1f3c9a2b --why \"it ended during a silence in Alertmanager\"",
    is_private: true,
    ..HEAL
};

pub(super) const MAINTENANCE: OwnDefinition = OwnDefinition {
    name: "maintenance",
    about: "Pause healing and paging for a cluster or a namespace, now or later",
    arguments: || {
        vec![
            duration_or("1h").help("How long, such as 30m, 2h or 1d; at most 7 days"),
            option(NAMESPACE, "NAMESPACE", "Only in this namespace").short('n').value_parser(label),
            option(CLUSTER, "CLUSTER", "The cluster").short('c').required(true),
            at("Begin later"),
            flag("end", "End or cancel the maintenance; if there are several, --at names its start"),
            why().value_parser(reason).required_unless_present("end"),
        ]
    },
    example: "maintenance 2h --at \"Sun 02:00\" -c prod-eu --why \"database upgrade\"",
    ..HEAL
};

pub(super) const UNBLOCK: OwnDefinition = OwnDefinition {
    name: "unblock",
    about: "Unblock rules that were blocked because they did not heal an incident",
    arguments: || vec![incident_id(), option("rule", "RULE", "Only this rule")],
    example: "unblock 1f3c9a2b --rule \"checkout crash loop\"",
    ..HEAL
};

pub(super) const STATS: OwnDefinition = OwnDefinition {
    name: "stats",
    about: "Show how incidents ended, and how often and how fast each rule healed",
    arguments: || {
        vec![
            option("days", "N", "The number of days to look back")
                .value_parser(value_parser!(u16).range(1..=366))
                .default_value("30"),
        ]
    },
    example: "stats --days 7",
    reads: true,
    ..HEAL
};

pub(super) const ON_CALL: OwnDefinition = OwnDefinition {
    name: "on-call",
    about: "Show who is on call now and next",
    example: "on-call",
    reads: true,
    ..ABOUT
};

pub(super) const WHO_AM_I: OwnDefinition = OwnDefinition {
    name: "whoami",
    about: "Show your name in Petrel and your groups",
    example: "whoami",
    reads: true,
    is_private: true,
    ..ABOUT
};

pub(super) const PEOPLE: OwnDefinition = OwnDefinition {
    name: "people",
    about: "List your identities, link one from another chat, or remove one",
    arguments: || {
        vec![
            Arg::new("operation")
                .value_name("link|unlink")
                .value_parser(["link", "unlink"])
                .hide_possible_values(true)
                .help("link: add an identity from another chat. unlink: remove an identity"),
            Arg::new("code_or_identity")
                .value_name("CODE|IDENTITY")
                .requires("operation")
                .help("An identity from `whoami`, or a link code"),
        ]
    },
    example: "people link slack:T024BE7LD:U012AB3CD",
    is_private: true,
    ..ABOUT
};

pub(super) const HELP: OwnDefinition = OwnDefinition {
    name: "help",
    about: "List all commands, or explain one",
    arguments: || vec![Arg::new("command").value_name("COMMAND").help("The name of a command")],
    example: "help scale",
    is_private: true,
    ..ABOUT
};

/// Returns the optional argument that says how long the effect of a command lasts.
fn duration_or(default: &'static str) -> Arg {
    Arg::new("lasts").value_name("DURATION").default_value(default).value_parser(text::duration::parse_signed)
}

fn since(default: &'static str, help: &'static str) -> Arg {
    option("since", "DURATION", help).default_value(default).value_parser(text::duration::parse_signed)
}
