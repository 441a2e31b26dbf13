//! Checks that one type name means one thing in the whole workspace.

use std::{collections::BTreeMap, fs, path::Path};

const CRATES: [&str; 7] = ["actions", "bot", "forecast", "heal", "ledger", "patrol", "sandbox"];

/// By convention, each module can have its own types with these names.
const MAY_REPEAT: [&str; 2] = ["Error", "Result"];

/// Returns the name of the `pub` or `pub(crate)` type that the line defines.
fn defined_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    let (visibility, keyword, name) = (words.next()?, words.next()?, words.next()?);
    if !matches!(visibility, "pub" | "pub(crate)") || !matches!(keyword, "struct" | "enum" | "trait" | "type")
    {
        return None;
    }
    // In a macro, the name starts with `$`, so this part is empty.
    name.split(|c: char| !c.is_ascii_alphanumeric()).next().filter(|name| !name.is_empty())
}

/// Adds the types in a folder and its subfolders, each with the files that define it.
fn collect_types(folder: &Path, types: &mut BTreeMap<String, Vec<String>>) {
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            collect_types(&path, types);
        } else if path.extension().is_some_and(|end| end == "rs") {
            let text = fs::read_to_string(&path).expect("a source");
            for name in text.lines().filter_map(defined_type) {
                types.entry(name.to_string()).or_default().push(path.display().to_string());
            }
        }
    }
}

#[test]
fn no_two_public_types_have_the_same_name() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut types = BTreeMap::new();
    for crate_name in CRATES {
        collect_types(&root.join(crate_name).join("src"), &mut types);
    }
    assert!(types.contains_key("Ledger"), "the scan misses types");
    types.retain(|name, files| files.len() > 1 && !MAY_REPEAT.contains(&name.as_str()));
    assert!(types.is_empty(), "give these types distinct names: {types:#?}");
}
