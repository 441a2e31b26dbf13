//! Completes the option of `/petrel` that a person is typing: commands, clusters, namespaces and
//! objects.

use super::command;
use super::options::{CLUSTER, COMMAND, FilledOptions, NAMESPACE, TARGET};
use app::App;
use app::commands::line;
use app::commands::suggest::completion;
use jiff::Timestamp;
use model::{Actor, RoomId};

/// Returns completions, best matches first. People who are not in the policy file get none.
pub async fn choices(
    app: &App,
    actor: &Actor,
    room: &RoomId,
    options: &FilledOptions,
    now: Timestamp,
) -> Vec<String> {
    let Ok(Some(who)) = app.gate.who(actor).await else { return Vec::new() };
    let clusters = app.clusters_for(&who, now);
    let context = line::context(app, Some(room), &clusters);
    let focused = options.focused.as_deref().unwrap_or_default();
    let typed = options.get(focused).unwrap_or_default();
    let typed_line = command::line(options);
    let known = completion::names(app, &who, &typed_line, &context, now);
    let (who, context, others) = (&who, &context, &typed_line);
    // Add the other options, which contain the cluster and the namespace.
    let complete = move |begun: String| async move {
        let line = format!("{begun} {others}");
        let found = completion::complete(app, who, &line, begun.len(), context, now).await;
        Vec::from_iter(found.into_iter().map(|completion| completion.word))
    };
    match focused {
        CLUSTER => fitting(clusters.listed.clone(), typed),
        NAMESPACE => fitting(known.await.namespaces, typed),
        TARGET => {
            let here = fitting(known.await.targets, typed);
            if !here.is_empty() {
                return here;
            }
            // If nothing matches here, suggest the names of targets in other clusters and
            // namespaces. If the command then lacks `-c` or `-n`, Petrel's answer suggests the
            // complete command.
            let elsewhere = complete(format!("{} {typed}", options.get(COMMAND).unwrap_or("restart"))).await;
            let mut targets: Vec<String> =
                elsewhere.iter().filter_map(|words| words.split(' ').next()).map(String::from).collect();
            targets.dedup();
            targets
        }
        COMMAND => {
            // Keep a trailing space, after which a new word begins.
            let raw = options.given.iter().find(|(name, _)| name == COMMAND).map_or("", |(_, text)| text);
            let words = complete(raw.to_string()).await;
            let before = &raw[..raw
                .rfind(char::is_whitespace)
                .map_or(0, |at| at + raw[at..].chars().next().map_or(1, char::len_utf8))];
            words.into_iter().map(|word| format!("{before}{word}")).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns texts that begin with `typed`, followed by texts that contain it.
fn fitting(all: Vec<String>, typed: &str) -> Vec<String> {
    let typed = typed.to_lowercase();
    let (first, rest): (Vec<String>, Vec<String>) =
        all.into_iter().partition(|text| text.to_lowercase().starts_with(&typed));
    let within = rest.into_iter().filter(|text| text.to_lowercase().contains(&typed));
    first.into_iter().chain(within).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_that_begin_with_the_typed_letters_come_first() {
        let all = ["deploy/cart", "deploy/checkout", "sts/orders-check"].map(String::from).to_vec();
        assert_eq!(fitting(all.clone(), "check"), ["deploy/checkout", "sts/orders-check"]);
        assert_eq!(fitting(all.clone(), "deploy/ca"), ["deploy/cart"]);
        assert_eq!(fitting(all, "").len(), 3);
    }
}
