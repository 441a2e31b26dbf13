//! Checks that the documentation matches the project.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn files(pattern: &str) -> impl Iterator<Item = PathBuf> {
    glob::glob(&format!("{}/{pattern}", root().display())).expect("a pattern").flatten()
}

/// Returns the names of all files below a folder, and the text of those with Rust code.
fn sources(folder: &Path) -> String {
    let entries = fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path());
    let text = |path: PathBuf| match path.extension() {
        _ if path.is_dir() => sources(&path),
        Some(end) if end == "rs" => fs::read_to_string(&path).expect("a source"),
        _ => format!("{}\n", path.display()),
    };
    entries.map(text).collect()
}

#[test]
fn every_guarantee_names_existing_tests() {
    let list = fs::read_to_string(root().join("tests/guarantees.txt")).expect("tests/guarantees.txt");
    let named: Vec<(&str, &str)> = list.lines().skip(1).filter_map(|line| line.split_once(' ')).collect();
    for number in 1..=14 {
        assert!(named.iter().any(|(name, _)| *name == format!("G{number}")), "G{number} has no test");
    }
    let code: String = ["actions", "bot", "capacity", "heal", "ledger", "tests"]
        .map(|one| sources(&root().join(one)))
        .concat();
    for (guarantee, test) in named {
        let exists = [format!("fn {test}("), format!("/{test}.")].iter().any(|form| code.contains(form));
        assert!(exists, "{guarantee} names {test}, which does not exist");
    }
}

/// Returns whether a heading of the page has this anchor on GitHub.
fn has_section(page: &Path, section: &str) -> bool {
    let text = fs::read_to_string(page).expect("a page");
    text.lines().filter(|line| line.starts_with('#')).any(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        kept.map(|c| if c == ' ' { '-' } else { c }).eq(section.chars())
    })
}

#[test]
fn links_between_pages_work() {
    for path in files("*.md").chain(files("docs/*/*.md")) {
        let text = fs::read_to_string(&path).expect("a page");
        for target in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if target.starts_with("http") {
                continue;
            }
            let (page, section) = target.split_once('#').unwrap_or((target, ""));
            let page = match page {
                "" => path.clone(),
                page => path.parent().expect("a folder").join(page),
            };
            assert!(
                page.exists() && (section.is_empty() || has_section(&page, section)),
                "{} links to {target}, which does not exist",
                path.display()
            );
        }
    }
}

#[test]
fn the_table_of_contents_has_every_page_once() {
    let contents = fs::read_to_string(root().join("SUMMARY.md")).expect("SUMMARY.md");
    let pages = ["*.md", "docs/**/*.md", "deploy/**/*.md"].into_iter().flat_map(files);
    for page in pages.filter(|page| !page.ends_with("SUMMARY.md")) {
        let page = page.canonicalize().expect("a page");
        let page = page.strip_prefix(root().canonicalize().expect("the root")).expect("a page below it");
        let links = contents.matches(&format!("]({})", page.display())).count();
        assert_eq!(links, 1, "SUMMARY.md needs one line for {}", page.display());
    }
}

#[test]
fn the_installation_guide_builds_the_image_that_the_chart_uses() {
    let read = |file: &str| fs::read_to_string(root().join(file)).expect("a file");
    let guide = read("README.md") + &read("docs/start/INSTALL.md");
    let chart = read("deploy/chart/Chart.yaml");
    let version = chart.lines().find_map(|line| line.strip_prefix("appVersion: ")).expect("a version");
    let images: Vec<&str> = guide.split_whitespace().filter(|word| word.starts_with("petrel:0")).collect();
    assert!(images.len() >= 4, "{images:?}");
    assert!(images.iter().all(|image| *image == format!("petrel:{version}")), "{images:?}");
}

#[test]
fn every_built_in_runbook_has_an_example_on_a_page() {
    let pages = files("docs/*/*.md").filter(|path| !path.ends_with("COMMANDS.md"));
    let text = |path| fs::read_to_string(path).unwrap_or_default() + "\n";
    let (pages, runbooks): (String, String) =
        (pages.map(text).collect(), files("heal/runbooks/*").map(text).collect());
    for name in runbooks.lines().filter_map(|line| line.strip_prefix("runbook \"")?.split('"').next()) {
        // People can type the runbook `kafka-scale-out` as `kafka scale-out`.
        let spaced = name.match_indices('-').map(|(at, _)| format!("{} {}", &name[..at], &name[at + 1..]));
        let mut commands = spaced.chain([name.to_string()]);
        assert!(commands.any(|command| pages.contains(&format!("`{command} "))), "no page explains {name}");
    }
}

#[test]
fn paths_in_pages_for_contributors_exist() {
    for page in ["docs/contribute/ARCHITECTURE.md", "CONTRIBUTING.md"] {
        let text = fs::read_to_string(root().join(page)).expect("a page");
        let code = text.split('`').skip(1).step_by(2);
        let is_path = |part: &&str| {
            let is_plain = part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
            is_plain && part.split_once('/').is_some_and(|(folder, _)| root().join(folder).is_dir())
        };
        for path in code.filter(is_path) {
            assert!(root().join(path).exists(), "{page} names {path}, which does not exist");
        }
    }
}
