//! Completion of the command that a person is typing.

use super::names::{ClusterNames, kinds, short};
use super::values::{self, Place};
use crate::App;
use crate::access::permission;
use crate::commands::grammar;
use crate::commands::grammar::{CompletionNames, ParseContext};
use crate::commands::inventory::find::filter_of;
use actions::policy::{Access, Principal, Scope};
use cluster::Cluster;
use engine::identity;
use jiff::Timestamp;
use ledger::InventoryFilter;
use model::KnownObject;
use std::{collections::BTreeSet, sync::Arc};

/// Maximum number of suggested objects from other clusters and namespaces.
const MAX_SUGGESTIONS: u32 = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    pub word: String,
    /// What the word stands for, such as the title of a request. Can be empty.
    pub help: String,
}

/// Returns completions for the word that ends at `cursor`, best first. Objects of other clusters
/// and namespaces come with the missing `-c` and `-n`.
pub async fn complete(
    app: &App,
    who: &Principal,
    line: &str,
    cursor: usize,
    context: &ParseContext<'_>,
    now: Timestamp,
) -> Vec<Completion> {
    let typed = &line[..line.floor_char_boundary(cursor.min(line.len()))];
    let (cluster, namespace) = place(line, context);
    if let Some(argument) = grammar::typed_argument(line, cursor, context)
        && let Some(found) = Box::pin(values::of(app, who, &argument, (cluster, namespace), now)).await
    {
        return found;
    }
    let (known, namespaces) = match cluster {
        Some(cluster) => readable(app, who, cluster, now).await,
        None => Default::default(),
    };
    let objects = objects(app, who, line, typed, now).await;
    let here = known.pairs(&namespaces).map(|(of, target)| (cluster, Some(of), target.to_string()));
    let elsewhere = objects.iter().map(|object| {
        let target = format!("{}/{}", short(&object.kind), object.name);
        (Some(object.cluster.as_str()), object.namespace.as_deref(), target)
    });
    let only = option(line, "-n", "--namespace");
    let mut seen = BTreeSet::new();
    let mut targets = Vec::new();
    for (in_cluster, of, mut target) in here.chain(elsewhere) {
        if only.is_some() && of.is_some() && of != only {
            continue;
        }
        if let Some(of) = of.filter(|of| namespace != Some(of)) {
            target.push_str(&format!(" -n {of}"));
        }
        if let Some(other) = in_cluster.filter(|_| in_cluster != cluster) {
            target.push_str(&format!(" -c {other}"));
        }
        if seen.insert(target.clone()) {
            targets.push(target);
        }
    }
    // Put objects from the command's own cluster and namespace first.
    targets.sort_by_key(|target| target.contains(' '));
    let words = grammar::complete(line, cursor, context, &CompletionNames { namespaces, targets });
    let is_command = !typed.trim_start().contains(char::is_whitespace);
    let help = |word: &str| if is_command { grammar::summary(context.grammar, word) } else { String::new() };
    words.into_iter().map(|word| Completion { help: help(&word), word }).collect()
}

/// Returns objects of the inventory that match the last word of `typed`.
async fn objects(app: &App, who: &Principal, line: &str, typed: &str, now: Timestamp) -> Vec<KnownObject> {
    let words: Vec<&str> = typed.split_whitespace().collect();
    let [.., before, word] = words.as_slice() else { return Vec::new() };
    if typed.ends_with(char::is_whitespace) || before.starts_with('-') || word.starts_with('-') {
        return Vec::new();
    }
    let mut filter = InventoryFilter {
        clusters: option(line, "-c", "--cluster").into_iter().map(String::from).collect(),
        namespace: option(line, "-n", "--namespace").map(String::from),
        ..filter_of(word, MAX_SUGGESTIONS)
    };
    if filter.kinds.is_empty() {
        filter.kinds = kinds();
    }
    // If the inventory cannot be read, suggest only objects from the command's own cluster.
    app.objects_for(who, filter, now).await.unwrap_or_default()
}

/// Returns the cluster and namespace of a command, typed or from the room's defaults.
fn place<'a>(line: &'a str, context: &ParseContext<'a>) -> Place<'a> {
    let cluster = option(line, "-c", "--cluster").or(context.cluster);
    (cluster, option(line, "-n", "--namespace").or(context.namespace))
}

/// Returns the names in the command's cluster and namespace that `who` may see.
pub async fn names(
    app: &App,
    who: &Principal,
    line: &str,
    context: &ParseContext<'_>,
    now: Timestamp,
) -> CompletionNames {
    let (cluster, namespace) = place(line, context);
    let Some(cluster) = cluster else { return CompletionNames::default() };
    let (known, namespaces) = readable(app, who, cluster, now).await;
    CompletionNames { targets: known.targets(&namespaces, namespace), namespaces }
}

/// Returns all names in a cluster, and the namespaces that `who` may see.
pub async fn readable(
    app: &App,
    who: &Principal,
    cluster: &str,
    now: Timestamp,
) -> (Arc<ClusterNames>, Vec<String>) {
    let policy = app.policy.current();
    // Do not call a hidden cluster, because the response time would reveal that it exists.
    if policy.hides(who, cluster, &app.labels(cluster), now) {
        return Default::default();
    }
    let of_person = |cluster: Cluster| identity::cluster_for(&who.person, &policy, &cluster).ok();
    let Some(cluster) = app.clusters.get(cluster).ok().and_then(of_person) else { return Default::default() };
    let known = app.names.of(&cluster, &app.catalogue).await;
    let may_get = |namespace: &String| {
        let scope = Scope::of(Some(namespace));
        let access = Access { query: permission::GET.into(), cluster: cluster.name().into(), scope };
        app.may_query(who, &access, now).is_ok()
    };
    let namespaces = known.namespaces().into_iter().filter(may_get).collect();
    (known, namespaces)
}

/// Returns the value of the last option, written as `-c x`, `--cluster x` or `--cluster=x`.
pub fn option<'a>(line: &'a str, short: &str, long: &str) -> Option<&'a str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let pairs = words.windows(2).filter(|pair| pair[0] == short || pair[0] == long).map(|pair| pair[1]);
    let joined = words.iter().filter_map(|word| word.strip_prefix(long)?.strip_prefix('='));
    pairs.chain(joined).last()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_cluster_in_the_line_counts() {
        let line = "get pods -n shop -c staging --cluster=prod-eu";
        assert_eq!(option(line, "-c", "--cluster"), Some("prod-eu"));
        assert_eq!(option(line, "-n", "--namespace"), Some("shop"));
        assert_eq!(option("get pods -c", "-c", "--cluster"), None);
    }
}
