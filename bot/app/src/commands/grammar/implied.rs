//! Completes a command that was typed in the thread of an incident.

use super::own::OwnCommand::{Incident, Resolve, Silence, Take, Unblock, Why};
use super::parse;
use super::parsed::{ParseContext, ParsedCommand};
use super::split::split;
use super::text::attached;

/// Returns the command with what it leaves out: the cluster and the namespace of `context`, and
/// `object` or the id of the `incident`. Returns `None` if it needs nothing, or stays invalid.
pub fn with_implied(
    text: &str,
    context: &ParseContext<'_>,
    object: Option<&str>,
    incident: &str,
) -> Option<String> {
    let line = attached(text).line;
    let complete = |command: ParsedCommand| text.replacen(line, command.canonical(), 1);
    let typed = match parse(line, context) {
        Ok(ParsedCommand::Own(own)) if !own.kind.wants_target() => return None,
        Ok(command) if !is_about_whole_namespace(&command, context) => return Some(complete(command)),
        typed => typed.ok(),
    };
    let words = split(line).ok()?;
    // The name of a command has one or two words, such as `break-glass restart`.
    let with = |word: &str| {
        let mut ends = words.iter().take(2).map(|word| word.span.end);
        ends.find_map(|end| parse(&format!("{} {word}{}", line.get(..end)?, line.get(end..)?), context).ok())
    };
    let takes_id = |command: &ParsedCommand| matches!(command, ParsedCommand::Own(own) if matches!(own.kind, Incident | Resolve | Silence | Take | Unblock | Why));
    let takes_object =
        |command: &ParsedCommand| !matches!(command, ParsedCommand::Own(own) if !own.kind.wants_target());
    let by_object = || object.and_then(with).filter(takes_object);
    with(incident).filter(takes_id).or_else(by_object).or(typed).map(complete)
}

/// Whether the command is `events` without an object, in the namespace of the incident.
fn is_about_whole_namespace(command: &ParsedCommand, context: &ParseContext<'_>) -> bool {
    matches!(command, ParsedCommand::Query(line) if line.query.name() == "events"
        && !line.matches.contains_id("target")
        && (Some(line.cluster.as_str()), line.namespace.as_deref()) == (context.cluster, context.namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_supplies_only_what_a_command_leaves_out() {
        let clusters = ["prod".to_string(), "staging".to_string()];
        let nowhere = ParseContext { clusters: &clusters, ..ParseContext::default() };
        let context = ParseContext { cluster: Some("prod"), namespace: Some("shop"), ..nowhere };
        let meaning =
            |line: &str| parse(line, &nowhere).unwrap_or_else(|_| panic!("{line}")).canonical().to_string();
        for (typed, meant) in [
            ("logs", Some("logs deployment/orders -n shop -c prod")),
            (
                "rollback --why \"bad release\"",
                Some("rollback deployment/orders -n shop -c prod --why \"bad release\""),
            ),
            ("scale 6", Some("scale deployment/orders 6 -n shop -c prod")),
            (
                "break-glass restart --why hangs",
                Some("break-glass restart deployment/orders -n shop -c prod --why hangs"),
            ),
            ("restart deploy/cart", Some("restart deploy/cart -n shop -c prod")),
            ("restart -c staging", Some("restart deployment/orders -n shop -c staging")),
            ("get pods", Some("get pods -n shop -c prod")),
            ("events --since 1h", Some("events deployment/orders --since 1h -n shop -c prod")),
            ("events deploy/cart", Some("events deploy/cart -n shop -c prod")),
            ("events -n data", Some("events -n data -c prod")),
            ("why", Some("why 1f3c9a2b")),
            ("why deploy/cart", Some("why deploy/cart -n shop -c prod")),
            ("take", Some("take 1f3c9a2b")),
            ("silence 2h", Some("silence 1f3c9a2b 2h")),
            ("whoami", None),
            ("approve", None),
            ("find", None),
            ("restart deploy/cart --wrong", None),
            ("", None),
        ] {
            let completed = with_implied(typed, &context, Some("deployment/orders"), "1f3c9a2b");
            assert_eq!(completed.as_deref().map(meaning), meant.map(meaning), "{typed}");
        }
    }
}
