//! Translates kubectl commands and questions in plain words to Petrel's commands.

use super::split::{Word, split};
use super::tree::{BREAK_GLASS, CommandEntry, Grammar};
use cluster::by_word;
use model::action_name;

/// Accepts `/help`, the options `--context`, `--replicas` and `--dry-run=client`, and kubectl
/// queries such as `kubectl -n shop get pods -o wide` or `rollout status deploy/web`. For other
/// kubectl commands, Petrel suggests its own command instead.
pub fn accept(grammar: &Grammar, mut words: Vec<Word>) -> Vec<Word> {
    for word in words.iter_mut().take_while(|word| word.text != "--") {
        if matches!(word.text.as_str(), "--dry-run=client" | "--dry-run=server") {
            word.text = "--dry-run".into();
        }
    }
    let is_query = |word: &Word| matches!(grammar.entry(&word.text), Some(CommandEntry::Query(_)));
    if let Some(first) = words.first_mut()
        && let Some(name) = first.text.strip_prefix('/').filter(|name| grammar.is_command(name))
    {
        first.text = name.to_string();
    }
    let kubectl = usize::from(words.first().is_some_and(|word| is_kubectl(&word.text)));
    let options = count_leading_options(words.get(kubectl..).unwrap_or_default());
    let mut words = rollout_as_describe(words, kubectl + options);
    if !words.get(kubectl + options).is_some_and(is_query) {
        return with_own_options(grammar, words);
    }
    let before: Vec<Word> = words.drain(..kubectl + options).skip(kubectl).collect();
    words.extend(before);
    with_own_options(grammar, with_target(without_output(words)))
}

/// Turns `rollout status` and `rollout history` into `describe`, which shows the state and the
/// revisions. `at` is the position of the command in `words`.
fn rollout_as_describe(mut words: Vec<Word>, at: usize) -> Vec<Word> {
    if words.get(at).is_some_and(|word| word.text.eq_ignore_ascii_case("rollout")) {
        let verb = at + 1 + count_leading_options(&words[at + 1..]);
        if words.get(verb).is_some_and(|word| matches!(word.text.as_str(), "status" | "history")) {
            words.remove(verb);
            words[at].text = "describe".into();
        }
    }
    words
}

/// Turns `--context` into `--cluster`, and `scale deploy/web --replicas=3` into `scale deploy/web
/// 3`.
fn with_own_options(grammar: &Grammar, mut words: Vec<Word>) -> Vec<Word> {
    let find = |option: &str| words.iter().position(|word| word.text.split('=').next() == Some(option));
    let (context, replicas) = (find("--context"), find("--replicas"));
    if context.or(replicas).is_none() {
        return words;
    }
    let start: Vec<String> = words.iter().take(3).map(|word| word.text.to_ascii_lowercase()).collect();
    let Some(command) = grammar.named(start.iter().map(String::as_str)) else { return words };
    let takes = |option: &str| command.get_arguments().any(|one| one.get_long() == Some(option));
    // Keep `--context` if the command is a runbook with a parameter of that name.
    if let Some(at) = context.filter(|_| takes("cluster") && !takes("context")) {
        words[at].text.replace_range(.."--context".len(), "--cluster");
    }
    // Translate `--replicas` only if the target has the form `kind/name`. Other forms, such as
    // `scale deploy web`, get an error that suggests the correct command.
    let has_target = words.iter().any(|word| word.text.contains('/'));
    if let Some(at) = replicas.filter(|_| command.get_name() == action_name::SCALE && has_target) {
        let (last, count) = match words[at].text.split_once('=') {
            Some((_, count)) => (at, count),
            None => (at + 1, words.get(at + 1).map_or("", |word| word.text.as_str())),
        };
        // kubectl has no relative numbers, so `--replicas=-1` must not remove a replica.
        if is_count(count) {
            let count = Word { text: count.to_string(), span: words[last].span.clone() };
            drop(words.drain(at..=last));
            words.push(count);
        }
    }
    words
}

fn is_count(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// Returns the option `--replicas` of `scale`, if its value is not a number of replicas.
pub fn invalid_replicas(words: &[Word]) -> Option<&Word> {
    let command = after_kubectl(words).unwrap_or(words).iter().find(|word| word.text != BREAK_GLASS)?;
    let at = words.iter().position(|word| word.text.split('=').next() == Some("--replicas"))?;
    let count = match words[at].text.split_once('=') {
        Some((_, count)) => count,
        None => words.get(at + 1).map_or("", |word| word.text.as_str()),
    };
    (command.text.eq_ignore_ascii_case(action_name::SCALE) && !is_count(count)).then_some(&words[at])
}

/// Turns `describe deploy web` into `describe deploy/web`.
fn with_target(mut words: Vec<Word>) -> Vec<Word> {
    if let [command, kind, name, ..] = words.as_slice()
        && command.text == "describe"
        && by_word(&kind.text).is_some()
        && !name.text.starts_with('-')
        && !name.text.contains('/')
    {
        let name = words.remove(2);
        words[1].text = format!("{}/{}", words[1].text, name.text);
        words[1].span.end = words[1].span.end.max(name.span.end);
    }
    words
}

/// Returns how many of the first words are options and their values.
fn count_leading_options(words: &[Word]) -> usize {
    let mut count = 0;
    while let Some(word) = words.get(count).filter(|word| word.text.starts_with('-')) {
        count += if word.text.contains('=') || word.text == "--dry-run" { 1 } else { 2 };
    }
    count
}

/// Removes options for kubectl's output. Petrel always answers with one table.
fn without_output(words: Vec<Word>) -> Vec<Word> {
    let mut kept = Vec::with_capacity(words.len());
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        match word.text.as_str() {
            "-f" | "--follow" | "-w" | "--watch" => {}
            "-o" | "--output" | "--sort-by" | "--timeout" => drop(words.next()),
            text if ["-o", "--output=", "--sort-by=", "--timeout="]
                .iter()
                .any(|start| text.starts_with(start)) => {}
            _ => kept.push(word),
        }
    }
    kept
}

/// An option of kubectl that `accept` removes from a query.
#[derive(Debug, PartialEq, thiserror::Error)]
enum IgnoredOption<'a> {
    #[error("Petrel ignores `{0}` and answers once. Repeat the command for newer data.")]
    Follow(&'a str),
    #[error(
"Petrel ignores `-o` and cannot show a whole object as YAML or JSON.{}",
if *.is_get { " `describe KIND/NAME` shows the details of an object." } else { "" }
)]
    Output { is_get: bool },
    #[error("Petrel ignores `--timeout` and does not wait.")]
    Timeout,
    #[error("Petrel ignores `--sort-by`.")]
    SortBy,
}

/// Explains the options of a query that `accept` removes, and what to use instead.
pub fn ignored_options_note(line: &str) -> Option<String> {
    let words = split(line).ok()?;
    let is_get = words.iter().any(|word| word.text.eq_ignore_ascii_case("get"));
    let mut ignored = Vec::from_iter(words.iter().filter_map(|word| match word.text.as_str() {
        option @ ("-f" | "--follow" | "-w" | "--watch") => Some(IgnoredOption::Follow(option)),
        option if option.starts_with("-o") || option.starts_with("--output") => {
            Some(IgnoredOption::Output { is_get })
        }
        option if option.starts_with("--timeout") => Some(IgnoredOption::Timeout),
        option if option.starts_with("--sort-by") => Some(IgnoredOption::SortBy),
        _ => None,
    }));
    ignored.dedup();
    (!ignored.is_empty()).then(|| Vec::from_iter(ignored.iter().map(ToString::to_string)).join(" "))
}

/// Translates a kubectl command or a question, if it is one. For example, `kubectl rollout undo
/// deploy checkout --to-revision=3` becomes `rollback deploy/checkout --to=3`.
pub fn translate(grammar: &Grammar, words: &[Word]) -> Option<Vec<String>> {
    let mut typed: Vec<String> = words.iter().map(|word| word.text.clone()).collect();
    typed.first_mut()?.make_ascii_lowercase();
    let mut texts = typed.clone();
    let glass = (texts[0] == BREAK_GLASS).then(|| texts.remove(0));
    if is_kubectl(texts.first()?) {
        texts.remove(0);
        // kubectl also accepts options before the command.
        let options = count_leading_options(&words[words.len() - texts.len()..]);
        let length = texts.len();
        texts.rotate_left(options.min(length));
    }
    let (first, second) = (texts.first()?.as_str(), texts.get(1).map_or("", String::as_str));
    let (name, count): (&[&str], usize) = match (first, second) {
        ("rollout", "undo") => (&["rollback"], 2),
        ("rollout", "restart") => (&["restart"], 2),
        ("rollout", "pause") => (&["pause"], 2),
        ("rollout", "resume") => (&["resume"], 2),
        ("helm", "list" | "ls") => (&["releases"], 2),
        ("helm", "status" | "history") => (&["release"], 2),
        ("helm", "install") => (&["helm-install"], 2),
        ("helm", "upgrade") => (&["helm-upgrade"], 2),
        ("helm", "uninstall") => (&["helm-uninstall"], 2),
        ("ack" | "acknowledge", _) => (&["take"], 1),
        ("set", "image") => (&["set-image"], 2),
        ("set", "resources") => (&["set-resources"], 2),
        ("delete", "pod" | "pods" | "po") => (&["delete-pod"], 2),
        ("autoscale", _) => (&["hpa", "propose"], 1),
        ("status", target) if target.contains('/') => (&["describe"], 1),
        ("status" | "health" | "overview" | "problems" | "issues" | "alerts" | "alert", _) => {
            (&["incidents"], 1)
        }
        ("list" | "ls" | "show", "alerts" | "status") => (&["incidents"], 2),
        (
            "list" | "ls" | "show",
            "clusters" | "incidents" | "incident" | "requests" | "request" | "waiting",
        ) => (&[], 1),
        ("list" | "ls" | "show", command)
            if matches!(grammar.entry(command), Some(CommandEntry::Query(_))) =>
        {
            (&[], 1)
        }
        ("show", target) if target.contains('/') => (&["describe"], 1),
        ("list" | "ls" | "show", kind) if by_word(kind).is_some() => (&["get"], 1),
        ("cluster-info" | "contexts", _) | ("version", "") => (&["clusters"], 1),
        ("auth", _) => (&["whoami"], texts.len()),
        ("tail", _) => (&["logs"], 1),
        ("search", _) => (&["find"], 1),
        ("pending" | "approvals", _) => (&["waiting"], 1),
        ("redeploy" | "bounce", _) => (&["restart"], 1),
        ("hand-back", _) => (&["end-early"], 1),
        ("reject", _) => (&["deny"], 1),
        ("mute" | "snooze", _) => (&["silence"], 1),
        // Words such as "what" and "who" begin a question, so do not treat them as misspelt
        // commands.
        ("what" | "whats", _) => (&["incidents"], texts.len()),
        ("who" | "whos", _) if texts.iter().any(|text| text.starts_with("call")) => {
            (&["on-call"], texts.len())
        }
        ("who" | "how" | "where" | "when" | "list" | "ls" | "show", _) | ("start", "") => {
            (&["help"], texts.len())
        }
        (kind, _) if by_word(kind).is_some() && !grammar.is_command(kind) => (&["get"], 0),
        _ => (&[], 0),
    };
    drop(texts.splice(..count, name.iter().map(ToString::to_string)));
    grammar.entry(texts.first()?)?;
    rename_options(&mut texts);
    join_target(&mut texts);
    quote_reason(&mut texts);
    drop(texts.splice(..0, glass));
    (texts != typed).then_some(texts)
}

/// Translates a single word, such as `status` or `pods`.
pub fn translate_word(grammar: &Grammar, text: &str) -> Option<Vec<String>> {
    translate(grammar, &[Word { text: text.to_string(), span: 0..text.len() }])
}

/// Returns the words after `kubectl` and its leading options. Returns `None` for other commands.
pub fn after_kubectl(words: &[Word]) -> Option<&[Word]> {
    let (_, rest) = words.split_first().filter(|(first, _)| is_kubectl(&first.text))?;
    rest.get(count_leading_options(rest)..)
}

/// Explains what to do instead of input that Petrel does not support.
#[derive(Clone, Copy)]
pub struct CommandHint {
    /// Replaces the heading of the error. `None` keeps the heading.
    pub title: Option<&'static str>,
    pub hint: &'static str,
}

/// Returns advice for input that Petrel does not support, such as pipes, `ssh` or @mentions.
pub fn advice(grammar: &Grammar, words: &[Word]) -> Option<CommandHint> {
    if words.iter().any(|word| word.text == "|") {
        return Some(CommandHint {
            title: Some("Petrel has no pipes"),
            hint: "`find TEXT` searches objects, and `events --text` searches events.",
        });
    }
    let mut texts = after_kubectl(words).unwrap_or(words).iter().map(|word| word.text.as_str());
    let (first, second) = (texts.next()?.to_ascii_lowercase(), texts.next().unwrap_or_default());
    match first.as_str() {
        "close" => Some(CommandHint {
            title: Some("An incident ends by itself when its alerts have resolved"),
            hint: "`take ID` tells others that you handle it, and `silence ID` mutes it for a while.",
        }),
        "unsilence" | "unmute" => {
            Some(CommandHint { title: None, hint: "`silence ID --end` ends the silence of an incident." })
        }
        "delete" if !matches!(second, "pods" | "po") && grammar.joined("delete", second).is_none() => {
            Some(CommandHint {
                title: Some("Petrel has no general `delete`"),
                hint: "`delete-pod NAME` deletes a pod, and `scale deploy/NAME 0` stops a workload.",
            })
        }
        "edit" => Some(CommandHint {
            title: Some("Petrel has no `edit`"),
            hint: "`apply` changes an object with a manifest. In the console, the form of `apply` \
                   has an editor.",
        }),
        "create" if second == "job" => Some(CommandHint {
            title: Some("Petrel has no `create job`"),
            hint: "`run-job cj/NAME` starts a Job from a CronJob.",
        }),
        "run" if grammar.joined(&first, second).is_none() => Some(CommandHint {
            title: Some("Petrel has no `run`"),
            hint: "`run-job cj/NAME` starts a Job, and `apply` creates any object. To start a \
                   runbook, type its name.",
        }),
        "create" | "expose" | "patch" | "replace" | "annotate"
            if grammar.joined(&first, second).is_none() =>
        {
            Some(CommandHint {
                title: None,
                hint: "Use a manifest instead: `apply` creates or changes any object.",
            })
        }
        "diff" => Some(CommandHint {
            title: Some("Petrel has no `diff`"),
            hint: "Add `--dry-run` to a change to see its plan and diff.",
        }),
        "stop" | "kill" | "abort" => Some(CommandHint {
            title: Some("Petrel has several ways to stop something"),
            hint: "`cancel ID` stops a request, `scale deploy/NAME 0` stops a workload, and \
                   `delete-pod NAME` deletes a pod.",
        }),
        "start" if !second.is_empty() => Some(CommandHint {
            title: Some("Petrel has no `start`"),
            hint: "`scale deploy/NAME 1` starts a stopped workload, and `run-job cj/NAME` starts a Job.",
        }),
        "revert" => Some(CommandHint {
            title: Some("Petrel has no `revert`"),
            hint: "`rollback` takes back a release, and `undo ID` reverses a request.",
        }),
        "yes" | "ok" | "lgtm" => Some(CommandHint {
            title: Some("This approves nothing"),
            hint: "Press “Approve” on the card of the request, or type `approve ID`.",
        }),
        "port-forward" | "proxy" | "cp" => Some(CommandHint {
            title: Some("Petrel opens no connection to a pod"),
            hint: "`logs` and `describe` show what a pod does.",
        }),
        "set" if second == "env" => Some(CommandHint {
            title: Some("Petrel has no `set env`"),
            hint: "`config-set` changes a ConfigMap, and `apply` changes any object.",
        }),
        "use" | "config" | "kubectx" | "kubens" => Some(CommandHint {
            title: Some("Petrel has no current context"),
            hint: "Name the cluster and namespace with `-c` and `-n`.",
        }),
        "exec" | "ssh" | "debug" | "attach" => Some(CommandHint {
            title: Some("Petrel opens no shell"),
            hint: "`logs` and `describe` show what a pod does.",
        }),
        text if text.starts_with('@') => Some(CommandHint {
            title: Some("Petrel reads only commands"),
            hint: "Approvers find waiting requests under “Needs you”.",
        }),
        _ => None,
    }
}

/// Returns advice for a kubectl option that Petrel's `command` does not have.
pub fn option_advice(command: &str, option: &str) -> Option<&'static str> {
    match (command, option) {
        ("logs" | "describe", "-l" | "--selector") => Some(
            "Name one pod or workload, such as `deploy/NAME`. `get pods -l LABELS` lists the pods with these \
             labels.",
        ),
        ("get", "--field-selector") => {
            Some("`-l` selects objects by their labels, and `find TEXT` searches objects.")
        }
        _ => None,
    }
}

/// Renames or removes kubectl options that are different in Petrel.
fn rename_options(texts: &mut Vec<String>) {
    for text in texts.iter_mut() {
        for (old, new) in [("--to-revision", "--to"), ("--context", "--cluster")] {
            if text.as_str() == old || text.starts_with(&format!("{old}=")) {
                text.replace_range(..old.len(), new);
            }
        }
    }
    // Turn `scale deploy/checkout --replicas=3` into `scale deploy/checkout 3`.
    if let Some(at) = texts.iter().position(|text| text == "--replicas" || text.starts_with("--replicas=")) {
        let option = texts.remove(at);
        let value = match option.split_once('=') {
            Some((_, value)) => Some(value.to_string()),
            None => (at < texts.len()).then(|| texts.remove(at)),
        };
        texts.extend(value);
    }
}

/// Joins kind and name: `deploy checkout` becomes `deploy/checkout`.
fn join_target(texts: &mut Vec<String>) {
    let is_other = |text: &String| text.starts_with('-') || text.contains('/');
    let end = texts.iter().position(is_other).unwrap_or(texts.len());
    let kind = (1..end.saturating_sub(1)).find(|at| by_word(&texts[*at]).is_some());
    if let Some(kind) = kind {
        let name = texts.remove(kind + 1);
        texts[kind] = format!("{}/{name}", texts[kind]);
    }
}

/// Joins the words of a reason without quotes, as in `--why sale tonight -n shop`.
fn quote_reason(texts: &mut Vec<String>) {
    let Some(why) = texts.iter().position(|text| text == "--why") else { return };
    let words = texts.iter().skip(why + 1).take_while(|text| !text.starts_with('-')).count();
    if words > 1 {
        let reason = texts[why + 1..=why + words].join(" ");
        drop(texts.splice(why + 1..=why + words, [reason]));
    }
}

pub fn is_kubectl(word: &str) -> bool {
    matches!(word, "kubectl" | "k")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describe_does_not_recommend_itself() {
        let note = ignored_options_note("describe deploy/web -o yaml").unwrap();
        assert!(note.contains("YAML") && !note.contains("describe"), "{note}");
    }
}
