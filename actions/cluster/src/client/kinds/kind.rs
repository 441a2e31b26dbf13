//! Finds kinds by the names that people type. For custom resources, Petrel asks the cluster (API
//! discovery).

use model::{Kind, Target};
use std::collections::HashMap;
use std::sync::LazyLock;
use text::similar;

/// Where the API server serves a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindLocation {
    /// The API version, for example `apps/v1`.
    pub api_version: String,
    /// The name in API paths, for example `deployments`.
    pub plural: String,
    pub namespaced: bool,
}

/// Returns the kinds that need no discovery, most used first.
pub fn known_kinds() -> impl Iterator<Item = Kind> {
    // Petrel only recognises a ReplicationController as an owner, and asks for no rights to it.
    Kind::ALL.iter().copied().filter(|kind| *kind != Kind::ReplicationController)
}

/// Finds a kind by its exact name and API version.
pub fn by_kind(api_version: &str, name: &str) -> Option<Kind> {
    known_kinds().find(|kind| name == *kind && kind.api_version() == api_version)
}

/// Finds a kind by its exact name, with or without its group: `Deployment.apps`.
pub fn by_full_name(kind: &str) -> Option<Kind> {
    let (name, group) = kind.split_once('.').unwrap_or((kind, ""));
    known_kinds().find(|known| name == *known && (group.is_empty() || known.group() == group))
}

/// Finds a kind by any of its names, ignoring case: `deploy`, `deployment`, `Deployments`.
pub fn by_word(word: &str) -> Option<Kind> {
    static BY_WORD: LazyLock<HashMap<String, Kind>> = LazyLock::new(|| words().collect());
    BY_WORD.get(&word.to_ascii_lowercase()).copied()
}

/// Replaces the kind by its exact name, and removes the namespace if the kind has none.
/// Otherwise the policy would check the chat room's default namespace, even for a Node.
pub fn normalize_target(target: Target) -> Target {
    match by_word(&target.kind) {
        Some(kind) => Target {
            kind: kind.name().into(),
            namespace: target.namespace.filter(|_| kind.is_namespaced()),
            ..target
        },
        None => target,
    }
}

/// Returns the short kind for requests, cards and policies, such as `KafkaNodePool`.
/// Keeps the API group if a built-in kind has the same name.
pub fn short_kind(kind: &str) -> String {
    let (name, group) = kind.split_once('.').unwrap_or((kind, ""));
    match by_word(name) {
        Some(known) if known.group() == group || group.is_empty() => known.name().into(),
        Some(_) => kind.into(),
        None => name.into(),
    }
}

/// Returns the known name that is most similar to a mistyped one.
pub fn nearest(word: &str) -> Option<String> {
    let known: Vec<String> = words().map(|(known, _)| known).collect();
    similar::nearest(word, known.iter().map(String::as_str)).map(String::from)
}

fn words() -> impl Iterator<Item = (String, Kind)> {
    known_kinds().filter(|kind| !kind.api_version().starts_with("metrics.")).flat_map(|kind| {
        [kind.name().to_ascii_lowercase(), kind.plural().to_string()]
            .into_iter()
            .chain(kind.short_names().iter().map(|short| short.to_string()))
            .map(move |word| (word, kind))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_belongs_to_one_kind() {
        let mut seen = std::collections::BTreeMap::new();
        for (word, kind) in words() {
            let before = seen.insert(word.clone(), kind.name());
            assert!(
                before.is_none_or(|before| before == kind.name()),
                "{word} names {before:?} and {}",
                kind.name()
            );
        }
    }

    #[test]
    fn a_mistyped_kind_gets_the_right_suggestion() {
        assert_eq!(nearest("deplyo").as_deref(), Some("deploy"));
        assert_eq!(nearest("statefullset").as_deref(), Some("statefulset"));
        assert_eq!(nearest("pds").as_deref(), Some("pods"));
        assert_eq!(nearest("zebra"), None);
    }
}
