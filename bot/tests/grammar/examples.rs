//! Tests that a person who copies an example of the settings gets the safe behaviour.

use super::room_of_the_shop;
use app::commands::grammar::{ParseContext, ParsedCommand, parse};
use std::fs;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Settings that switch a protection off, without spaces and quotes.
const UNSAFE: [&str; 9] = [
    "guests=false",
    "free_text=true",
    "optional_in=",
    "verify_certificate=false",
    "lookup=true",
    "required=[",
    "read=[/",
    "write=[/",
    "watch_s=0",
];

/// Returns the lines of all example files and of the settings in all pages, without comments.
fn example_lines() -> Vec<(String, String)> {
    let patterns =
        ["README.md", "docs/*/*.md", "docs/*.toml", "deploy/example/*.toml", "deploy/**/*values.yaml"];
    let mut lines = Vec::new();
    for path in patterns.iter().flat_map(|one| glob::glob(&format!("{ROOT}/{one}")).unwrap().flatten()) {
        let text = fs::read_to_string(&path).unwrap();
        let is_settings = |block: &&str| block.starts_with("toml") || block.starts_with("yaml");
        let examples: Vec<&str> = match path.extension().unwrap() == "md" {
            true => text.split("```").skip(1).step_by(2).filter(is_settings).collect(),
            false => vec![&text],
        };
        let name = path.file_name().unwrap().display().to_string();
        let all = examples.iter().flat_map(|example| example.lines());
        lines.extend(all.map(|line| (name.clone(), line.split("# ").next().unwrap().trim().to_string())));
    }
    lines
}

#[test]
fn no_example_switches_a_protection_off() {
    let mut lines = example_lines();
    assert!(lines.iter().any(|(file, line)| file == "values.yaml" && line == "replicas: 2"));
    lines.retain(|(_, line)| {
        let setting = line.replace(": ", "=").replace([' ', '"'], "");
        UNSAFE.iter().any(|one| setting.contains(one))
    });
    assert!(lines.is_empty(), "{lines:#?}");
}

#[test]
fn no_example_schedules_a_change() {
    let clusters = ["prod-eu".to_string()];
    let room = ParseContext { clusters: &clusters, ..room_of_the_shop() };
    let lines = example_lines();
    let scheduled = Vec::from_iter(lines.iter().filter_map(|(_, line)| line.strip_prefix("line = ")));
    assert!(!scheduled.is_empty());
    for line in scheduled {
        let parsed = parse(line.trim_matches('"'), &room);
        assert!(matches!(parsed, Ok(ParsedCommand::Query(_) | ParsedCommand::Own(_))), "{line}");
    }
}
