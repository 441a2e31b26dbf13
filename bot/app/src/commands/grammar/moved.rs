//! Finds the object that a command names, and replaces it with an object in another namespace or
//! cluster.

use super::kubectl::accept;
use super::split::{join, split};
use super::tree::{BREAK_GLASS, Grammar};
use cluster::by_word;
use model::{Kind, Target};

/// Returns the kind and name of the object that a command names. The kind can be missing.
pub fn object(grammar: &Grammar, line: &str) -> Option<(Option<&'static str>, String)> {
    let texts = texts(grammar, line)?;
    let text = &texts[position(&texts)?];
    Some(match text.split_once('/') {
        Some((kind, name)) => (by_word(kind).map(Kind::name), name.to_string()),
        None => (None, text.clone()),
    })
}

/// Replaces the object of a command, including its namespace and cluster. Does not check that the
/// new command is valid.
pub fn replace_target(grammar: &Grammar, line: &str, object: &Target) -> Option<String> {
    let mut texts = without_place(texts(grammar, line)?);
    let at = position(&texts)?;
    let typed = texts[at].split_once('/').map(|(kind, _)| kind.to_string());
    let typed = typed.filter(|typed| by_word(typed).is_some_and(|typed| typed.name() == object.kind));
    let kind = typed.unwrap_or_else(|| object.kind.to_lowercase());
    let namespace = object.namespace.iter().flat_map(|name| ["-n".to_string(), name.clone()]);
    let place = namespace.chain(["-c".to_string(), object.cluster.clone()]);
    let words: Vec<String> = [format!("{kind}/{}", object.name)].into_iter().chain(place).collect();
    drop(texts.splice(at..=at, words));
    Some(join(&texts))
}

fn texts(grammar: &Grammar, line: &str) -> Option<Vec<String>> {
    let mut texts: Vec<String> =
        accept(grammar, split(line).ok()?).into_iter().map(|word| word.text).collect();
    // `get deploy web` names the same object as `get deploy/web`.
    if let [command, kind, name, ..] = texts.as_slice()
        && command == "get"
        && by_word(kind).is_some()
        && !name.starts_with('-')
    {
        let object = format!("{kind}/{name}");
        drop(texts.splice(1..3, [object]));
    }
    Some(texts)
}

/// Returns the position of the object: a word such as `deploy/checkout`, or the first word after
/// the command.
fn position(texts: &[String]) -> Option<usize> {
    let has_kind = |text: &String| text.split_once('/').is_some_and(|(kind, _)| by_word(kind).is_some());
    let behind = 1 + usize::from(texts.first()?.eq_ignore_ascii_case(BREAK_GLASS));
    let is_name =
        |at: &usize| texts.get(*at).is_some_and(|text| !text.starts_with('-') && !text.contains('/'));
    texts.iter().position(has_kind).or_else(|| Some(behind).filter(is_name))
}

/// Removes the options `-n`, `-A` and `-c`, but nothing after `--`.
fn without_place(texts: Vec<String>) -> Vec<String> {
    let mut kept = Vec::with_capacity(texts.len());
    let mut texts = texts.into_iter();
    while let Some(text) = texts.next() {
        match text.as_str() {
            "--" => {
                kept.push(text);
                kept.extend(texts.by_ref());
            }
            "-n" | "--namespace" | "-c" | "--cluster" => drop(texts.next()),
            "-A" | "--all-namespaces" => {}
            text if text.starts_with("--namespace=") || text.starts_with("--cluster=") => {}
            _ => kept.push(text),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_moves_to_an_object_elsewhere_with_all_its_options() {
        let checkout = Target::new("staging", Some("shop"), "Deployment", "checkout");
        for (line, expected) in [
            ("scale deploy/checkout 6", "scale deploy/checkout -n shop -c staging 6"),
            (
                "break-glass restart checkout --why 'all hang' -n default --cluster=prod-eu",
                "break-glass restart deployment/checkout -n shop -c staging --why \"all hang\"",
            ),
            ("logs checkout -A -c prod-eu", "logs deployment/checkout -n shop -c staging"),
            ("get deploy checkout -A", "get deploy/checkout -n shop -c staging"),
            ("run-on deploy/x -- du -c /var", "run-on deploy/checkout -n shop -c staging -- du -c /var"),
        ] {
            assert_eq!(replace_target(Grammar::built_in(), line, &checkout).as_deref(), Some(expected));
        }
        let database = Target::new("staging", Some("shop"), "StatefulSet", "db");
        assert_eq!(
            replace_target(Grammar::built_in(), "restart deploy/db", &database).unwrap(),
            "restart statefulset/db -n shop -c staging"
        );
        assert_eq!(
            object(Grammar::built_in(), "logs deploy/cart --tail 5"),
            Some((Some("Deployment"), "cart".into()))
        );
        assert_eq!(object(Grammar::built_in(), "restart cart"), Some((None, "cart".into())));
        assert_eq!(
            (object(Grammar::built_in(), "restart --why x"), object(Grammar::built_in(), "")),
            (None, None)
        );
    }
}
