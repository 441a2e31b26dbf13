//! `events` shows recent events from the cluster, or older events from Petrel's database.

use super::question::{
    Answer, Query, QueryContext, QueryError, Result, flag, option, place, reference, scope_of, since,
};
use crate::policy::Scope;
use clap::{Arg, ArgMatches};
use cluster::objects::{cluster_event, events_about};
use cluster::*;
use futures::future::BoxFuture;
use jiff::{SignedDuration, Timestamp};
use ledger::Ledger;
use model::{ClusterEvent, EventSearch, ObjectRef};
use serde_json::Value;
use text::duration::duration;
use text::shorten::truncate_chars;

/// Options that search Petrel's database instead of the cluster.
const FILTERS: [&str; 3] = ["since", "reason", "text"];
/// A longer reason would widen every row of the table.
const MAX_REASON_CHARS: usize = 60;
/// Maximum number of stored events in an answer, without and with `--all`.
const DEFAULT_EVENTS: u32 = 30;
const MAX_EVENTS: u32 = 100;

pub struct Events;

impl Query for Events {
    fn name(&self) -> &'static str {
        "events"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("events")
            .about("Show recent events of a namespace or an object, or search older events")
            .arg(
                Arg::new("target")
                    .value_name("KIND/NAME")
                    .help("Only events of this object and the objects it owns"),
            )
            .arg(since("Search the history this far back, such as 12h or 3d"))
            .arg(option("reason", "REASON", "Search the history for this reason, such as OOMKilling"))
            .arg(option("text", "WORDS", "Search the history for these words in the message"))
            .arg(flag("all", "Show up to 100 events of the history instead of the newest 30"))
            .after_help("Example: events deploy/checkout --since 3d --text \"exit code\" -n shop -c prod-eu")
    }

    fn scope(&self, namespace: Option<&str>, matches: &ArgMatches) -> Scope {
        match matches.get_one::<String>("target") {
            Some(typed) => scope_of(typed, namespace),
            None => Scope::of(namespace),
        }
    }

    fn rights(&self) -> Vec<Right> {
        [
            may(
                [Verb::Get],
                [
                    DEPLOYMENTS,
                    STATEFUL_SETS,
                    DAEMON_SETS,
                    cluster::ARGO_ROLLOUTS,
                    REPLICA_SETS,
                    JOBS,
                    CRON_JOBS,
                ],
            ),
            may([Verb::List], [EVENTS, PODS, REPLICA_SETS, JOBS]),
        ]
        .concat()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, .. } = context;
        Box::pin(async move {
            if matches.get_flag("all") || FILTERS.iter().any(|name| matches.contains_id(name)) {
                return Err(QueryError::Stored);
            }
            recent(cluster, namespace, target(namespace, matches)?.as_ref()).await
        })
    }

    fn stored<'a>(&self, ledger: &'a Ledger, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, .. } = context;
        Box::pin(async move {
            let (target, now) = (target(namespace, matches)?, cluster.now());
            let read = target.as_ref().map_or(namespace, |target| target.namespace.as_deref());
            if cluster.user().is_some() && !cluster.may_list("Event", read).await? {
                let message = "you may not list events in this namespace".into();
                return Err(ClusterError::Forbidden { message }.into());
            }
            let typed = |name| matches.get_one::<String>(name).cloned();
            let since = matches.get_one::<SignedDuration>("since");
            let since = since.and_then(|since| now.checked_sub(*since).ok()).unwrap_or(Timestamp::UNIX_EPOCH);
            let limit = if matches.get_flag("all") { MAX_EVENTS } else { DEFAULT_EVENTS };
            let mut events = ledger
                .inventory()
                .cluster_events(&EventSearch {
                    // Events of cluster-scoped objects, such as nodes, have an empty namespace.
                    namespace: read.or(target.as_ref().map(|_| "")).map(String::from),
                    object: target.as_ref().map(|target| (target.kind.clone(), target.name.clone())),
                    reason: typed("reason"),
                    text: typed("text"),
                    ..EventSearch::of(cluster.name(), since, limit)
                })
                .await?;
            events.reverse();
            Ok(answer(cluster, namespace, target.as_ref(), &events, "No stored event matches.", now))
        })
    }
}

fn target(namespace: Option<&str>, matches: &ArgMatches) -> Result<Option<ObjectRef>> {
    matches.get_one::<String>("target").map(|text| reference(text, namespace)).transpose()
}

/// Returns the events that the cluster itself still has.
pub async fn recent(
    cluster: &Cluster,
    namespace: Option<&str>,
    target: Option<&ObjectRef>,
) -> Result<Answer> {
    let now = cluster.now();
    let found = events_about(cluster, namespace, target).await?;
    let events: Vec<_> = found.events.iter().map(|event| cluster_event(cluster.name(), event, now)).collect();
    let none =
        "no recent events; clusters keep them for about an hour, and `events --since 3d` shows earlier ones";
    let mut answer = answer(cluster, namespace, target, &events, none, now);
    if !found.unknown.is_empty() {
        answer.text = Some(found.unknown.join("\n"));
    }
    Ok(answer)
}

/// Creates the answer, with the newest event last.
fn answer(
    cluster: &Cluster,
    namespace: Option<&str>,
    target: Option<&ObjectRef>,
    events: &[ClusterEvent],
    none: &str,
    now: Timestamp,
) -> Answer {
    let mut header: Vec<String> =
        ["LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"].map(String::from).into();
    let wide = namespace.is_none() && target.is_none();
    if wide {
        header.insert(0, "NAMESPACE".into());
    }
    let row = |event: &ClusterEvent| {
        let object = format!("{}/{}", event.kind.to_lowercase(), event.name);
        let reason = truncate_chars(&event.reason, MAX_REASON_CHARS);
        let cells = [seen(event, now), severity(event).into(), reason, object, event.message.clone()];
        wide.then(|| event.namespace.clone()).into_iter().chain(cells).collect()
    };
    let rows: Vec<Vec<String>> = events.iter().map(row).collect();
    let about =
        target.map_or("Events".to_string(), |target| format!("Events of {} {}", target.kind, target.name));
    Answer {
        title: format!("{about} in {}", place(cluster, namespace)),
        text: rows.is_empty().then(|| none.to_string()),
        table: (!rows.is_empty()).then_some((header, rows)),
        ..Answer::default()
    }
}

/// Formats the age and the count of an event: `5m (x12)`.
fn seen(event: &ClusterEvent, now: Timestamp) -> String {
    let age = duration(now.as_second() - event.last.as_second());
    if event.times > 1 { format!("{age} (x{})", event.times) } else { age }
}

fn severity(event: &ClusterEvent) -> &'static str {
    if event.warning { "Warning" } else { "Normal" }
}

/// Returns one line per event for `describe`. Names the object if it is not `target`.
pub fn lines(events: &[Value], target: &ObjectRef, now: Timestamp) -> Vec<String> {
    let line = |event: &Value| {
        let event = cluster_event("", event, now);
        let about = match event.kind == target.kind && event.name == target.name {
            true => String::new(),
            false => format!("{}/{}: ", event.kind.to_lowercase(), event.name),
        };
        let (seen, severity) = (seen(&event, now), severity(&event));
        format!("{seen:<12} {severity:<8} {:<20} {about}{}", event.reason, event.message)
    };
    events.iter().map(line).collect()
}
