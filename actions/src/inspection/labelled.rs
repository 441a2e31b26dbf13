//! Finds the objects that a selector matches, without comparing it with all objects of a namespace.

use cluster::objects::{Requirement, Selector};
use std::collections::{BTreeMap, HashMap};

type Labels = BTreeMap<String, String>;
/// A namespace, with a label or without.
type Key<'a> = (Option<&'a str>, Option<(&'a str, &'a str)>);

pub(super) struct Labelled<'a, T>(HashMap<Key<'a>, Vec<(&'a Labels, T)>>);

impl<'a, T: Copy> Labelled<'a, T> {
    /// Takes each object with its namespace and its labels.
    pub fn new(objects: impl Iterator<Item = (Option<&'a str>, &'a Labels, T)>) -> Self {
        let mut index: HashMap<Key<'a>, Vec<(&'a Labels, T)>> = HashMap::new();
        for (namespace, labels, object) in objects {
            let pairs = labels.iter().map(|(key, value)| Some((key.as_str(), value.as_str())));
            for label in pairs.chain([None]) {
                index.entry((namespace, label)).or_default().push((labels, object));
            }
        }
        Labelled(index)
    }

    pub fn select(&self, namespace: Option<&str>, selector: &Selector) -> Vec<T> {
        let certain = selector.0.iter().filter_map(|requirement| match requirement {
            Requirement::In(key, values) if values.len() == 1 => Some((key.as_str(), values[0].as_str())),
            _ => None,
        });
        let index: &HashMap<Key<'_>, Vec<(&Labels, T)>> = &self.0;
        let lists = certain.map(Some).chain([None]).map(|label| index.get(&(namespace, label)));
        let shortest = lists.min_by_key(|list| list.map_or(0, Vec::len)).flatten();
        let found = shortest.into_iter().flatten().filter(|(labels, _)| selector.matches_map(labels));
        found.map(|(_, object)| *object).collect()
    }
}
