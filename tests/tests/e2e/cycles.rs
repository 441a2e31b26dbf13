//! Checks that the files of a crate have no import cycles.
//!
//! File A depends on file B if code in A uses an item that B defines, also through re-exports.
//! Lines with `mod` and `pub use` do not count, so that a `mod.rs` can list and re-export its
//! files. Unit tests do not count either.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};
use syn::{
    Attribute, Item, UseTree, Visibility,
    visit::{self, Visit},
};

const CRATES: [&str; 7] = ["forecast", "ledger", "sandbox", "patrol", "actions", "heal", "bot"];

type ModulePath = Vec<String>;

/// The items, imports and paths of one file.
#[derive(Default)]
struct Module {
    items: BTreeSet<String>,
    /// The imported names with their paths. The name is `*` for glob imports.
    imports: Vec<(String, Vec<String>)>,
    /// The paths that code in this file uses, without re-exports.
    paths: BTreeSet<Vec<String>>,
}

#[test]
fn files_have_no_import_cycles() {
    let mut report = String::new();
    for name in CRATES {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name).join("src");
        let mut modules = BTreeMap::new();
        read(&source, &[], &mut modules);
        assert!(modules.len() > 3, "no sources in {}", source.display());
        for cycle in cycles(&needs(&modules)) {
            let files: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            report += &format!("\n{name}: {}", files.join(" -> "));
        }
    }
    assert!(
        report.is_empty(),
        "these files import each other; move what both need into a file of its own:{report}"
    );
}

/// Reads all modules in a folder, except `main.rs` and the programs in `bin`.
fn read(folder: &Path, at: &[String], modules: &mut BTreeMap<ModulePath, Module>) {
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("an entry").path();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let below = |name: &str| at.iter().cloned().chain([name.to_string()]).collect::<ModulePath>();
        if path.is_dir() {
            if stem != "bin" {
                read(&path, &below(&stem), modules);
            }
        } else if path.extension().is_some_and(|end| end == "rs")
            && !stem.ends_with("tests")
            && stem != "main"
        {
            let text = code(&fs::read_to_string(&path).expect("a source"));
            let file = syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let module = if matches!(stem.as_str(), "lib" | "mod") { at.to_vec() } else { below(&stem) };
            let mut found = Module::default();
            found.visit_file(&file);
            modules.insert(module, found);
        }
    }
}

/// Removes doc comments and the unit tests at the end of a file, because the parser is slow in a
/// debug build.
fn code(source: &str) -> String {
    let before_tests = source.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let is_code = |line: &&str| !line.trim_start().starts_with("///") && !line.starts_with("//!");
    before_tests.split_inclusive('\n').filter(is_code).collect()
}

fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg")
            && attribute.parse_args::<syn::Path>().is_ok_and(|condition| condition.is_ident("test"))
    })
}

impl<'ast> Visit<'ast> for Module {
    fn visit_item(&mut self, item: &'ast Item) {
        let (name, attributes) = match item {
            Item::Const(item) => (Some(&item.ident), &item.attrs),
            Item::Enum(item) => (Some(&item.ident), &item.attrs),
            Item::Fn(item) => (Some(&item.sig.ident), &item.attrs),
            Item::Static(item) => (Some(&item.ident), &item.attrs),
            Item::Struct(item) => (Some(&item.ident), &item.attrs),
            Item::Trait(item) => (Some(&item.ident), &item.attrs),
            Item::Type(item) => (Some(&item.ident), &item.attrs),
            Item::Macro(item) => (item.ident.as_ref(), &item.attrs),
            Item::Impl(item) => (None, &item.attrs),
            Item::Mod(item) => (None, &item.attrs),
            Item::Use(item) => (None, &item.attrs),
            _ => return visit::visit_item(self, item),
        };
        if is_test(attributes) {
            return;
        }
        self.items.extend(name.map(ToString::to_string));
        if let Item::Use(item) = item {
            let known = self.imports.len();
            self.import(&item.tree, &mut Vec::new());
            if matches!(item.vis, Visibility::Inherited) {
                self.paths.extend(self.imports[known..].iter().map(|(_, path)| path.clone()));
            }
        }
        visit::visit_item(self, item);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.paths.insert(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    /// Treats each word and each `a::b` in a macro call as a path, because macros have any syntax.
    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.visit_path(&call.path);
        let text = call.tokens.to_string().replace(" :: ", "::").replace(":: ", "::");
        for word in text.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':')) {
            if word.is_empty() {
                continue;
            }
            let path = word.trim_matches(':').split("::").map(str::to_string).collect();
            self.paths.insert(path);
        }
    }
}

impl Module {
    fn import(&mut self, tree: &UseTree, before: &mut Vec<String>) {
        match tree {
            UseTree::Path(path) => {
                before.push(path.ident.to_string());
                self.import(&path.tree, before);
                before.pop();
            }
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.import(tree, before)),
            UseTree::Name(name) if name.ident == "self" => {
                self.imports.push((before.last().cloned().unwrap_or_default(), before.clone()));
            }
            UseTree::Name(name) => self.imports.push((name.ident.to_string(), with(before, &name.ident))),
            UseTree::Rename(rename) => {
                self.imports.push((rename.rename.to_string(), with(before, &rename.ident)));
            }
            UseTree::Glob(_) => self.imports.push(("*".to_string(), before.clone())),
        }
    }
}

fn with(before: &[String], last: &syn::Ident) -> Vec<String> {
    before.iter().cloned().chain([last.to_string()]).collect()
}

/// Returns the file that defines the item `path`, which the file `at` uses. Returns `None` if the
/// item is local or belongs to another crate.
fn definer(
    modules: &BTreeMap<ModulePath, Module>,
    at: &[String],
    path: &[String],
    depth: u8,
) -> Option<ModulePath> {
    let mut here = at.to_vec();
    let mut rest = path;
    while let [first, more @ ..] = rest {
        match first.as_str() {
            "crate" => here.clear(),
            "self" => {}
            "super" => {
                here.pop();
            }
            _ => break,
        }
        rest = more;
    }
    while let [first, more @ ..] = rest {
        here.push(first.clone());
        if !modules.contains_key(&here) {
            here.pop();
            break;
        }
        rest = more;
    }
    let ([name, more @ ..], 0..5) = (rest, depth) else { return None };
    let module = modules.get(&here)?;
    if module.items.contains(name) {
        return Some(here);
    }
    module.imports.iter().find_map(|(known, behind)| {
        let full = match known.as_str() {
            "*" => behind.iter().chain(rest).cloned().collect::<Vec<_>>(),
            known if known == name => behind.iter().chain(more).cloned().collect(),
            _ => return None,
        };
        (full != path || here != at).then(|| definer(modules, &here, &full, depth + 1))?
    })
}

fn needs(modules: &BTreeMap<ModulePath, Module>) -> BTreeMap<&ModulePath, BTreeSet<ModulePath>> {
    // Most paths name local variables or other crates. Searching all glob imports for them is slow.
    let names: BTreeSet<&String> = modules
        .values()
        .flat_map(|module| module.items.iter().chain(module.imports.iter().map(|(name, _)| name)))
        .collect();
    let needs_of = |(at, module): (&ModulePath, &Module)| {
        module
            .paths
            .iter()
            .filter(|path| path.iter().any(|segment| names.contains(segment)))
            .filter_map(|path| definer(modules, at, path, 0))
            .filter(|needed| needed != at)
            .collect()
    };
    modules.iter().map(|entry| (entry.0, needs_of(entry))).collect()
}

/// Returns the shortest cycle in each group of files that import each other.
fn cycles(needs: &BTreeMap<&ModulePath, BTreeSet<ModulePath>>) -> Vec<Vec<ModulePath>> {
    // Repeatedly remove the files that depend on no remaining file. They cannot be in a cycle.
    let mut rest: BTreeSet<&ModulePath> = needs.keys().copied().collect();
    loop {
        let fewer: BTreeSet<_> =
            rest.iter().copied().filter(|at| needs[at].iter().any(|needed| rest.contains(needed))).collect();
        if fewer.len() == rest.len() {
            break;
        }
        rest = fewer;
    }
    let mut reported = BTreeSet::new();
    let mut found = Vec::new();
    for start in rest {
        if reported.contains(start) {
            continue;
        }
        let mut ways = vec![vec![start.clone()]];
        let mut seen = BTreeSet::new();
        while let Some(way) = (!ways.is_empty()).then(|| ways.remove(0)) {
            let last = &way[way.len() - 1];
            if way.len() > 1 && last == start {
                reported.extend(way.iter().cloned());
                found.push(way);
                break;
            }
            for next in needs.get(last).into_iter().flatten() {
                if seen.insert(next.clone()) {
                    ways.push(way.iter().cloned().chain([next.clone()]).collect());
                }
            }
        }
    }
    found
}

#[test]
fn imports_are_found_through_re_exports_and_in_macros() {
    let source = |text: &str| {
        let mut module = Module::default();
        module.visit_file(&syn::parse_file(text).expect("a source"));
        module
    };
    let path = |text: &str| text.split("::").filter(|part| !part.is_empty()).map(str::to_string).collect();
    let modules: BTreeMap<ModulePath, Module> = BTreeMap::from([
        (path(""), source("pub mod top; mod low;")),
        (path("low"), source("mod deep; pub use deep::*; pub fn of_mod() {}")),
        (path("low::deep"), source("pub struct Deep; #[cfg(test)] mod tests { use crate::top::Top; }")),
        (path("top"), source("use crate::low; pub struct Top; fn f() { html! { (low::Deep) } }")),
    ]);
    let needs = needs(&modules);
    assert_eq!(needs[&path("top")], BTreeSet::from([path("low::deep")]));
    assert!(needs[&path("low::deep")].is_empty(), "a unit test does not count");
    assert!(cycles(&needs).is_empty());
    let (one, other) = (path("one"), path("other"));
    let both = [(&one, BTreeSet::from([other.clone()])), (&other, BTreeSet::from([one.clone()]))];
    assert_eq!(cycles(&BTreeMap::from(both)).len(), 1);
}
