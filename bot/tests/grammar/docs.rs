//! Tests that the documentation agrees with the grammar.

use super::{CATALOGUE, GRAMMAR, room_of_the_shop, text_of};
use app::commands::grammar::{ParseContext, parse, reference};
use heal::rules::RulesHandle;
use std::{fs, path::PathBuf};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

fn load_built_in_runbooks() {
    RulesHandle::new(None, &CATALOGUE).reload().unwrap();
}

fn handwritten_pages() -> impl Iterator<Item = PathBuf> {
    let pages = glob::glob(&format!("{DOCS}/*/*.md")).unwrap().flatten();
    let pages = pages.chain([PathBuf::from(format!("{DOCS}/../README.md"))]);
    pages.filter(|page| !["COMMANDS.md", "PROGRAM.md"].iter().any(|generated| page.ends_with(generated)))
}

/// Returns the lines of inline code and code blocks, without explanations after two spaces.
fn code_lines(markdown: &str) -> impl Iterator<Item = &str> {
    let lines = markdown.split('`').skip(1).step_by(2).flat_map(str::lines).map(str::trim);
    lines.map(|line| line.split_once("  ").map_or(line, |(code, _explanation)| code))
}

fn is_command_with_arguments(line: &str) -> bool {
    let mut words = line.split(' ');
    let (first, second) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let names_command = GRAMMAR.is_command(first) || GRAMMAR.is_command(&format!("{first}-{second}"));
    let has_arguments = line.contains('/') || line.contains(" -");
    // In the documentation, `helm` is the program of that name.
    names_command && has_arguments && first != "helm"
}

#[test]
fn every_command_in_the_documentation_parses() {
    load_built_in_runbooks();
    let clusters = ["prod-eu", "staging", "main"].map(String::from);
    let room = ParseContext { clusters: &clusters, ..room_of_the_shop() };
    let mut checked = 0;
    for page in handwritten_pages() {
        let markdown = fs::read_to_string(&page).unwrap();
        for line in code_lines(&markdown).filter(|line| is_command_with_arguments(line)) {
            if let Err(card) = parse(line, &room) {
                panic!("{}: {line}\n{}", page.display(), text_of(&card));
            }
            checked += 1;
        }
    }
    assert!(checked > 60, "only {checked} commands were found");
}

#[test]
fn every_command_has_an_example_that_parses_and_is_no_placeholder() {
    load_built_in_runbooks();
    let page = reference(&GRAMMAR);
    let sections: Vec<&str> = page.split("\n### ").skip(1).collect();
    assert!(sections.len() > 100, "only {} commands were found", sections.len());
    for section in sections {
        let example = section.split_once("Example:\n").and_then(|(_, rest)| rest.lines().next());
        let example = example.unwrap_or_else(|| panic!("no example in {section}")).trim();
        assert!(!example.split([' ', '/']).any(|word| word == "example"), "{example}");
        super::parsed(example);
    }
}

#[test]
fn docs_commands_is_current() {
    load_built_in_runbooks();
    let page = fs::read_to_string(format!("{DOCS}/reference/COMMANDS.md")).unwrap();
    assert!(
        page == reference(&GRAMMAR),
        "docs/reference/COMMANDS.md is not current; run: target/debug/petrel docs commands > docs/reference/COMMANDS.md"
    );
}
