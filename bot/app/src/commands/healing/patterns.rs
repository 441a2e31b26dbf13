//! The command `logs patterns` lists the log messages of a workload that log patrol has counted.

use crate::App;
use crate::access::permission;
use crate::cards::{Card, Table, Tone, draw};
use crate::commands::grammar::OwnLine;
use crate::commands::line::target;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use actions::policy::{Access, Scope};
use heal::intake::messages::{Messages, place_of};
use jiff::SignedDuration;
use model::{Refusal, Target};

const MAX_ROWS: usize = 50;
/// The longest possible period, because Petrel deletes older counts.
const MAX_PERIOD: SignedDuration = SignedDuration::from_hours(7 * 24);

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let Target { cluster, namespace, name, .. } = target(command)?;
    let namespace = namespace.as_deref();
    let access =
        Access { query: permission::LOGS.into(), cluster: cluster.clone(), scope: Scope::of(namespace) };
    app.may_query(&caller.who, &access, caller.now)?;
    if !app.cluster_shows_logs(&caller.who, &cluster, namespace).await {
        return Err(Refusal::Policy { reason: "The cluster does not let you read these logs.".into() }.into());
    }
    let since =
        command.matches.get_one::<SignedDuration>("since").map_or(MAX_PERIOD, |since| MAX_PERIOD.min(*since));
    let stored =
        app.ledger.signals().log_messages(&place_of(&cluster, namespace.unwrap_or_default(), &name)).await?;
    let is_known = stored.is_some();
    let messages = Messages::read(stored);
    let found = messages.since(caller.now - since);
    let row = |(message, count, is_new): &(&heal::intake::messages::LogMessage, u64, bool)| {
        let marks = [(*is_new, "new"), (message.is_error, "error")];
        let marks: Vec<&str> = marks.into_iter().filter_map(|(is, mark)| is.then_some(mark)).collect();
        vec![count.to_string(), marks.join(", "), draw::time(message.first), message.text.clone()]
    };
    let text = match found.len() {
        0 if is_known => Some("The workload logged nothing in this period.".into()),
        0 => Some("Log patrol has not seen this workload. docs/heal/PATROL.md explains the setup.".into()),
        all if all > MAX_ROWS => Some(Shown::own(format!("Showing the first {MAX_ROWS} of {all} messages."))),
        _ => None,
    };
    Ok(Reply::public(Card {
        text,
        table: Table::new(&["lines", "", "first seen", "message"], found.iter().take(MAX_ROWS).map(row), []),
        footer: Some("\"new\": the message first appeared in the last release.".into()),
        cluster: Some(draw::badge(&cluster, &app.labels(&cluster))),
        guard: access.into(),
        ..Card::titled(Tone::Neutral, format!("Log messages of {name} in the last {since:#}"))
    }))
}
