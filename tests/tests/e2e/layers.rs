//! Checks dependency rules that `deny.toml` cannot express: which crates only tests may use, and
//! what `forecast` must not use.

use std::{fs, path::Path};

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Returns the dependencies of a crate on all platforms, except those that only its tests use.
fn shipped_dependencies(manifest: &toml::Table) -> Vec<String> {
    let platforms = manifest.get("target").and_then(toml::Value::as_table).into_iter().flatten();
    let tables = platforms.filter_map(|(_, platform)| platform.as_table()).chain([manifest]);
    tables
        .flat_map(|table| ["dependencies", "build-dependencies"].map(|section| table.get(section)))
        .flatten()
        .filter_map(toml::Value::as_table)
        .flatten()
        .flat_map(|(name, wanted)| {
            // A dependency can have another name in the manifest.
            let renamed = wanted.get("package").and_then(toml::Value::as_str).map(str::to_string);
            [Some(name.clone()), renamed]
        })
        .flatten()
        .collect()
}

#[test]
fn released_crates_never_depend_on_the_simulator_or_tests() {
    let manifest = |folder: &str| -> toml::Table {
        let text = fs::read_to_string(root().join(folder).join("Cargo.toml")).expect("a manifest");
        toml::from_str(&text).expect("a manifest")
    };
    let workspace = manifest(".");
    let members = workspace["workspace"]["members"].as_array().expect("a list");
    for folder in members.iter().filter_map(toml::Value::as_str).filter(|one| !one.starts_with("tests")) {
        let dependencies = shipped_dependencies(&manifest(folder));
        assert!(!dependencies.is_empty(), "{folder}");
        for forbidden in ["simulator", "standins", "tests"] {
            assert!(!dependencies.iter().any(|name| name == forbidden), "{folder} depends on {forbidden}");
        }
    }
}

/// Returns the files that use a crate outside of comments and unit tests.
fn files_with(folder: &Path, word: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files_with(&path, word));
        } else if path.extension().is_some_and(|end| end == "rs") {
            let text = fs::read_to_string(&path).expect("a source");
            // `mod tests;` can stand at the top of a file, so only a block of tests ends the code.
            let opens_tests = |at: &usize| text[*at..].lines().nth(1).is_some_and(|line| line.ends_with('{'));
            let end = text.match_indices("#[cfg(test)]").map(|(at, _)| at).find(opens_tests);
            let shipped = &text[..end.unwrap_or(text.len())];
            let mut code = shipped.lines().filter(|line| !line.trim_start().starts_with("//"));
            if code.any(|line| uses(line, word)) {
                found.push(path.display().to_string());
            }
        }
    }
    found
}

/// Returns whether the line contains a path that starts with this word.
fn uses(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let part_of_another = line[..at].ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
        !part_of_another && line[at + word.len()..].starts_with("::")
    })
}

/// The crate `forecast` is reusable, so it must not do I/O, start threads or read the clock.
#[test]
fn the_forecast_crate_is_arithmetic_only() {
    let text = fs::read_to_string(root().join("forecast/Cargo.toml")).expect("a manifest");
    let mut dependencies = shipped_dependencies(&toml::from_str(&text).expect("a manifest"));
    dependencies.sort_unstable();
    assert_eq!(
        dependencies,
        ["linfa", "linfa-linear", "ndarray", "rustfft", "thiserror"],
        "a new one needs a reason, and no I/O"
    );
    for word in ["fs", "net", "process", "thread", "env", "io", "Instant", "SystemTime"] {
        let found = files_with(&root().join("forecast/src"), word);
        assert!(found.is_empty(), "{word}:: in forecast: {found:?}");
    }
}

/// Only the checks of runs and of standing plans make a permit for approved changes (G2, G3). The
/// other files write Petrel's own objects, run commands that are no steps, or fill a practice cluster.
#[test]
fn only_a_few_files_make_permits() {
    let mut found = ["actions", "bot", "capacity", "heal"]
        .map(|folder| files_with(&root().join(folder), "Permit"))
        .concat();
    found.retain(|file| !file.split("/../").last().is_some_and(|path| path.contains("/tests/")));
    let allowed = [
        "actions/engine/src/runner/permit/permits.rs",
        "capacity/src/plans/step.rs",
        "actions/cluster/src/host/pod.rs",
        "actions/src/account.rs",
        "actions/src/secret_files.rs",
        "bot/web/src/operations/worker.rs",
        "actions/src/catalogue/rotate_logs/mod.rs",
        "actions/src/script.rs",
        "bot/src/cli/heal/heal_test/cluster.rs",
    ];
    assert!(
        found.len() == allowed.len()
            && allowed.iter().all(|end| found.iter().any(|file| file.ends_with(end))),
        "{found:#?}"
    );
}
