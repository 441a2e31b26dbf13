//! Help texts: the list of commands, the help of one command, and the page `docs/reference/COMMANDS.md`.

use super::arguments::{for_changes, with_place};
use super::kubectl::translate_word;
use super::tree::{BREAK_GLASS, CHANGES, CommandEntry, GROUPS, Grammar, RUNBOOKS, example};
use crate::cards::{Card, Code, Tone};
use crate::shown::Shown;
use std::fmt::Write;
use text::similar::nearest;

/// Returns the help of a command, or the list of commands if there is no topic.
pub fn command_help(grammar: &Grammar, topic: Option<&str>) -> Card {
    let Some(topic) = topic else { return overview(grammar) };
    if topic == "all" {
        return explained(grammar);
    }
    if topic == BREAK_GLASS {
        let text =
            format!("{}. Put it before any command that changes something.", summary(grammar, BREAK_GLASS));
        let code = Some(Code::plain(BREAK_GLASS_EXAMPLE.into()));
        return Card { text: Some(Shown::own(text)), code, ..Card::titled(Tone::Neutral, BREAK_GLASS) };
    }
    match grammar.entry(topic) {
        Some(entry) => {
            let command = entry.command();
            let title = format!("{}: {}", entry.name(), about(&command));
            let code = Some(Code::plain(details(entry.command())));
            Card { code, ..Card::titled(Tone::Neutral, title) }
        }
        None => {
            let translated = translate_word(grammar, topic).and_then(|texts| grammar.entry(texts.first()?));
            let near = nearest(topic, grammar.entries().iter().map(CommandEntry::name));
            let near = translated.map(|entry| entry.name()).or(near);
            let near = near.map(|near| format!("Did you mean `help {near}`?"));
            Card {
                text: Some(Shown::own(near.unwrap_or_else(|| "`help` lists all commands.".into()))),
                ..Card::titled(Tone::Bad, format!("there is no command '{topic}'"))
            }
        }
    }
}

const BREAK_GLASS_EXAMPLE: &str =
    "break-glass restart deploy/checkout -n shop -c prod-eu --why \"all pods hang\"";

fn groups(grammar: &Grammar) -> impl Iterator<Item = &'static str> {
    let entries = grammar.entries();
    GROUPS.into_iter().filter(move |group| entries.iter().any(|entry| entry.group() == *group))
}

/// Lists the names of all commands, in lines that fit a phone.
pub fn overview(grammar: &Grammar) -> Card {
    const WIDTH: usize = 38;
    let entries = grammar.entries();
    let mut lines: Vec<String> = Vec::new();
    for group in groups(grammar) {
        lines.push(group.into());
        let names = entries.iter().filter(|entry| entry.group() == group).map(CommandEntry::name);
        let mut line = String::new();
        for name in names.chain((group == CHANGES).then_some(BREAK_GLASS)) {
            if !line.is_empty() && line.len() + 2 + name.len() > WIDTH {
                lines.push(std::mem::take(&mut line));
            }
            let _ = write!(line, "  {name}");
        }
        lines.push(line);
    }
    let text = "`waiting` shows what waits for you. `help scale` explains one command, and `help all` each.";
    Card {
        text: Some(text.into()),
        code: Some(Code::plain(lines.join("\n"))),
        ..Card::titled(Tone::Neutral, "What you can type")
    }
}

/// Lists all commands, each with one line about it.
fn explained(grammar: &Grammar) -> Card {
    let width =
        grammar.entries().iter().map(|entry| entry.name().len()).max().unwrap_or(0).max(BREAK_GLASS.len());
    let mut text = String::new();
    for group in groups(grammar) {
        let _ = writeln!(text, "{group}");
        if group == RUNBOOKS {
            // Show only names, because a chat message has little room.
            let entries = grammar.entries();
            let names: Vec<&str> =
                entries.iter().filter(|entry| entry.group() == group).map(CommandEntry::name).collect();
            for names in names.chunks(4) {
                let _ = writeln!(text, "  {}", names.join("  "));
            }
            continue;
        }
        for entry in grammar.entries().iter().filter(|entry| entry.group() == group) {
            let _ = writeln!(text, "  {:width$}  {}", entry.name(), about(&entry.command()));
        }
        if group == CHANGES {
            let _ = writeln!(
                text,
                "  {BREAK_GLASS:width$}  Any of these without the usual approvals, in an emergency"
            );
        }
    }
    Card {
        text: Some("`help scale` shows the options of one command.".into()),
        code: Some(Code::plain(text.trim_end().to_string())),
        ..Card::titled(Tone::Neutral, "All commands")
    }
}

/// A command on the console's help page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandHelp {
    pub group: &'static str,
    pub name: String,
    pub about: String,
    /// Usage, arguments and an example, as plain text.
    pub details: String,
}

/// Returns all commands in the order of `help`.
pub fn described(grammar: &Grammar) -> Vec<CommandHelp> {
    let describe = |entry: &CommandEntry| CommandHelp {
        group: entry.group(),
        name: entry.name().to_string(),
        about: about(&entry.command()),
        details: details(entry.command()),
    };
    let mut all = Vec::new();
    for group in GROUPS {
        all.extend(grammar.entries().iter().filter(|entry| entry.group() == group).map(describe));
        if group == CHANGES {
            all.push(CommandHelp {
                group,
                name: BREAK_GLASS.to_string(),
                about: summary(grammar, BREAK_GLASS),
                details: format!(
                    "It goes before any command of this group.\n\nExample:\n  {BREAK_GLASS_EXAMPLE}"
                ),
            });
        }
    }
    all
}

/// Describes a command in one line. Empty if there is no such command.
pub fn summary(grammar: &Grammar, name: &str) -> String {
    grammar.tree().find_subcommand(name).map(about).unwrap_or_default()
}

fn about(command: &clap::Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

/// Returns usage, arguments and the example of a command as plain text.
fn details(command: clap::Command) -> String {
    let name = command.get_name().to_string();
    let example = example(&command);
    let plain = command.about(None::<&str>).after_help(None::<&str>).disable_help_flag(true);
    let mut text = plain.bin_name(name).render_help().to_string().trim().to_string();
    if let Some(example) = example {
        let _ = write!(text, "\n\nExample:\n  {example}");
    }
    text
}

/// Returns the content of `docs/reference/COMMANDS.md`.
pub fn reference(grammar: &Grammar) -> String {
    let mut page = String::from(
        "# Commands\n\n\
         Generated from the grammar by `petrel docs commands`; a test keeps it current. The same commands work in every\n\
         chat, in `petrel ask` and in the API.\n\n\
         Every target names its cluster; a room may have a default, and the card always shows which one is meant.\n",
    );
    let common = for_changes(with_place(clap::Command::new(""))).disable_help_flag(true);
    let _ = write!(
        page,
        "\n## Common options\n\n\
         Every change takes these options. The commands below \"Look\" take the first two. `help COMMAND` shows all\n\
         options of one command.\n\n```text\n{}\n```\n",
        common.clone().help_template("{options}").render_help().to_string().trim_end()
    );
    let hide_common = |arg: clap::Arg| {
        let is_same =
            |other: &clap::Arg| other.get_id() == arg.get_id() && other.get_help() == arg.get_help();
        if common.get_arguments().any(is_same) { arg.hide(true) } else { arg }
    };
    for group in groups(grammar) {
        let _ = write!(page, "\n## {group}\n");
        for entry in grammar.entries().iter().filter(|entry| entry.group() == group) {
            let command = match entry {
                CommandEntry::Own(_) => entry.command(),
                CommandEntry::Action(_) | CommandEntry::Query(_) => entry.command().mut_args(hide_common),
            };
            let _ = write!(
                page,
                "\n### {}\n\n{}.\n\n```text\n{}\n```\n",
                entry.name(),
                about(&command),
                details(command)
            );
        }
        if group == CHANGES {
            let about = summary(grammar, BREAK_GLASS);
            let _ = write!(
                page,
                "\n### {BREAK_GLASS}\n\n{about}. It goes before any command of this group.\n\n\
                 ```text\nExample:\n  {BREAK_GLASS_EXAMPLE}\n```\n"
            );
        }
    }
    page
}
