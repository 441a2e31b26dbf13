//! Checks that the modules of the runner import each other in one direction only.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The path of a module below `runner`, such as `["steps", "drain"]`.
type Module = Vec<String>;

fn runner() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../actions/engine/src/runner")
}

/// Returns the code of each module, without comments and tests.
fn modules(folder: &Path, parent: &[String]) -> BTreeMap<Module, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        let module = [parent, std::slice::from_ref(&name)].concat();
        if path.is_dir() {
            found.extend(modules(&path, &module));
        } else if name != "mod" && !name.ends_with("tests") {
            let text = fs::read_to_string(&path).expect("a source");
            let lines = text.lines().take_while(|line| *line != "#[cfg(test)]");
            found.insert(module, lines.filter(|line| !line.trim_start().starts_with("//")).collect());
        }
    }
    found
}

/// Returns the paths at the start of `code`: `a::{b, c::D}` has `a::b` and `a::c::D`.
fn paths(code: &str, mut path: Module) -> Vec<Module> {
    let (mut found, mut open) = (Vec::new(), Vec::new());
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    for part in code.split_inclusive(|c| !is_name(c)) {
        let name = part.trim_end_matches(|c| !is_name(c));
        path.extend((!name.is_empty()).then(|| name.to_string()));
        match (&part[name.len()..], open.last()) {
            (":", _) | (" ", Some(_)) => {}
            ("{", _) => open.push(path.clone()),
            (",", Some(prefix)) => found.push(std::mem::replace(&mut path, prefix.clone())),
            ("}", Some(_)) => found.push(std::mem::replace(&mut path, open.pop().expect("a prefix"))),
            _ => break,
        }
    }
    found.push(path);
    found
}

/// Returns each import as two siblings: `steps/act -> start/recheck` counts as `steps -> start`.
fn imports() -> BTreeSet<(Module, Module)> {
    let (modules, mut imports) = (modules(&runner(), &[]), BTreeSet::new());
    for (module, code) in &modules {
        for (prefix, base) in [("crate::runner::", &[][..]), ("super::", &module[..module.len() - 1])] {
            for path in code.split(prefix).skip(1).flat_map(|rest| paths(rest, base.to_vec())) {
                let Some(other) = modules.keys().find(|other| path.starts_with(other)) else { continue };
                if let Some(level) = module.iter().zip(other).position(|(ours, theirs)| ours != theirs) {
                    imports.insert((module[..=level].to_vec(), other[..=level].to_vec()));
                }
            }
        }
    }
    imports
}

#[test]
fn no_modules_of_the_runner_import_each_other() {
    let mut left = imports();
    assert!(left.contains(&(vec!["driver".into()], vec!["next".into()])), "the test reads no imports");
    // An import from or of a module at an end of the graph is not part of a circle.
    while let Some(end) = left
        .iter()
        .find(|(from, to)| {
            left.iter().all(|(_, other)| other != from) || left.iter().all(|(other, _)| other != to)
        })
        .cloned()
    {
        left.remove(&end);
    }
    assert!(left.is_empty(), "these imports form a circle: {left:?}");
}

#[test]
fn a_module_of_the_runner_imports_only_those_listed_below_it() {
    let list = fs::read_to_string(runner().join("mod.rs")).expect("a source");
    let place = |module: &Module| list.find(&format!("\nmod {};", module[0])).expect("a listed module");
    let upwards = Vec::from_iter(imports().into_iter().filter(|(from, to)| place(from) > place(to)));
    assert!(upwards.is_empty(), "{upwards:?}");
}
