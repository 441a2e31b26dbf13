//! Finds the Kubernetes permissions that a runbook needs, from the kinds and calls in its file.

use super::{Precondition, Runbook, Statement};
use crate::catalogue::BuiltIn;
use cluster::Verb::{Create, Delete, Get, List, Patch};
use cluster::claims;
use cluster::objects::can_adopt;
use cluster::{
    AUTOSCALERS, CONTROLLER_REVISIONS, DISRUPTION_BUDGETS, LIMIT_RANGES, POD_EXEC, PODS, QUOTAS,
    REPLICA_SETS, RbacResource, Right, Verb, by_full_name,
};
use kube::core::{ApiResource, GroupVersionKind};
use model::{Formula, Kind, WORKLOADS, WORKLOADS_AND_JOBS};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the permissions to plan, run and undo the runbook.
pub fn rights(runbook: &Runbook, built_in: BuiltIn) -> Vec<Right> {
    let RunbookRights { mut rights, actions, .. } = needs(runbook);
    let called = built_in.actions().filter(|action| actions.contains(action.name()));
    rights.extend(called.flat_map(|action| action.rights()));
    rights.into_iter().collect()
}

impl Runbook {
    /// Returns the kinds in the runbook's file. Custom kinds include their API group.
    pub fn kinds(&self) -> BTreeSet<String> {
        needs(self).kinds_in_use
    }
}

fn needs(runbook: &Runbook) -> RunbookRights {
    let mut needs = RunbookRights::default();
    needs.add(&runbook.kind, &[Get]);
    if runbook.many {
        needs.add(&runbook.kind, &[List]);
    }
    needs.kinds.insert(runbook.target.clone(), runbook.kind.clone());
    for one in &runbook.before {
        match one {
            Precondition::Let(name, formula) => needs.define(name, formula),
            Precondition::When(formula, _) => needs.read(formula),
        }
    }
    needs.steps(&runbook.steps);
    needs
}

#[derive(Default)]
struct RunbookRights {
    rights: BTreeSet<Right>,
    /// The actions that the runbook calls.
    actions: BTreeSet<String>,
    kinds_in_use: BTreeSet<String>,
    /// The kinds of the objects that the runbook's variables contain.
    kinds: BTreeMap<String, String>,
}

impl RunbookRights {
    fn add(&mut self, kind: &str, verbs: &[Verb]) {
        self.add_part(kind, "", verbs);
    }

    /// Adds permissions for a subresource. `part` is its path, such as `/status`.
    fn add_part(&mut self, kind: &str, part: &str, verbs: &[Verb]) {
        self.kinds_in_use.insert(kind.to_string());
        let group =
            by_full_name(kind).map_or(kind.split_once('.').unwrap_or_default().1, |known| known.group());
        // Leak the names, because a `Right` has `'static` texts. Runbooks stay in memory anyway.
        let resource = RbacResource(String::leak(group.into()), String::leak(plural(kind) + part));
        self.rights.extend(verbs.iter().map(|verb| Right { resource, verb: *verb }));
    }

    fn list(&mut self, resources: impl IntoIterator<Item = RbacResource>) {
        self.rights.extend(resources.into_iter().map(|resource| Right { resource, verb: List }));
    }

    fn define(&mut self, name: &str, formula: &Formula) {
        self.read(formula);
        if let Some(kind) = self.kind_of(formula) {
            self.kinds.insert(name.to_string(), kind);
        }
    }

    /// Returns the kind if the formula's value is an object or a list of objects.
    fn kind_of(&self, formula: &Formula) -> Option<String> {
        match formula {
            Formula::Name(name) => self.kinds.get(name).cloned(),
            Formula::Field(list, index) if matches!(&**index, Formula::Value(Value::Number(_))) => {
                self.kind_of(list)
            }
            Formula::Call(name, arguments) => match (name.as_str(), arguments.as_slice()) {
                ("object", [Formula::Value(Value::String(kind)), ..]) => Some(kind.clone()),
                ("pods", _) => Some("Pod".into()),
                ("now", [object]) => self.kind_of(object),
                _ => None,
            },
            _ => None,
        }
    }

    /// Adds the permissions for everything that the formula reads.
    fn read(&mut self, formula: &Formula) {
        match formula {
            Formula::Value(_) | Formula::Secret(_) | Formula::Name(_) | Formula::Read(_) => {}
            Formula::Not(inner) => self.read(inner),
            Formula::Field(left, right) | Formula::Operation(left, _, right) => {
                self.read(left);
                self.read(right);
            }
            Formula::List(items) => items.iter().for_each(|item| self.read(item)),
            Formula::Object(fields) => fields.iter().for_each(|(_, item)| self.read(item)),
            Formula::Call(name, arguments) => {
                arguments.iter().for_each(|argument| self.read(argument));
                match (name.as_str(), self.kind_of(formula)) {
                    ("object", Some(kind)) => self.add(&kind, &[Get]),
                    ("pods", _) => self.add("Pod", &[List]),
                    ("users", _) => self.list(claims::USERS.into_iter().chain([claims::CLAIMS])),
                    ("settings", _) => self.add("ConfigMap", &[Get]),
                    ("endpoints", _) => {
                        self.add("Endpoints", &[Get]);
                        self.add("Pod", &[List]);
                    }
                    ("snapshot_class", _) => self.add(super::snapshot::CLASS_KIND, &[List]),
                    _ => {}
                }
            }
        }
    }

    fn steps(&mut self, steps: &[Statement]) {
        for step in steps {
            match step {
                Statement::Let(name, formula) => self.define(name, formula),
                Statement::Set(fields) => fields.iter().for_each(|(path, value)| self.set(path, value)),
                Statement::Wait { until, fails, show, .. } => {
                    until.iter().chain(fails).chain(show.as_deref()).for_each(|formula| self.read(formula));
                }
                Statement::Approve { show, .. } => show.iter().for_each(|formula| self.read(formula)),
                Statement::NoUndo => {}
                Statement::Require(condition, _) => self.read(condition),
                Statement::Each { name, items, steps, .. } => {
                    self.define(name, items);
                    self.steps(steps);
                }
                Statement::If(condition, steps) => {
                    self.read(condition);
                    self.steps(steps);
                }
                Statement::OnStop(when, steps) => {
                    when.iter().for_each(|when| self.read(when));
                    self.steps(steps);
                }
                Statement::Call { name, arguments, binds } => {
                    let arguments: Vec<&Formula> = arguments.iter().map(|(_, argument)| argument).collect();
                    self.call(name, &arguments, binds.as_deref());
                }
            }
        }
    }

    fn set(&mut self, path: &Formula, value: &Formula) {
        self.read(path);
        self.read(value);
        let (mut object, mut keys) = (path, Vec::new());
        while let Formula::Field(from, key) = object {
            keys.push(&**key);
            object = from;
        }
        let has = |wanted: &str, key: &Formula| *key == Formula::Value(wanted.into());
        let Some(kind) = self.kind_of(object) else { return };
        // Even a change of a subresource needs `get` and `patch` on the object itself. At the end
        // of the run, the runner patches the object to release its ownership of the fields.
        self.add(&kind, &[Get, Patch]);
        // The runner verifies the undo of a workload by the pods of its newest revision.
        if by_full_name(&kind).is_some_and(|known| WORKLOADS.contains(known)) {
            self.list([PODS, REPLICA_SETS, CONTROLLER_REVISIONS]);
            // Planning finds what the change of its pods would meet.
            self.list([DISRUPTION_BUDGETS, AUTOSCALERS, cluster::SCALED_OBJECTS, QUOTAS, LIMIT_RANGES]);
        }
        // The undo of a pod template deletes the pods that block its rollout.
        let is_stateful_or_daemon_set = by_full_name(&kind).is_some_and(Kind::waits_for_each_pod);
        let is_computed = |key: &Formula| !matches!(key, Formula::Value(_));
        let may_set_template =
            keys.iter().rev().nth(1).is_none_or(|key| has("template", key) || is_computed(key));
        if is_stateful_or_daemon_set && may_set_template {
            self.add("Pod", &[Delete]);
        }
        if keys.last().is_some_and(|key| has("status", key)) {
            self.add_part(&kind, "/status", &[Patch]);
        } else if kind == "Pod" && keys.iter().any(|key| has("resources", key)) {
            self.add_part(&kind, "/resize", &[Patch]);
        }
    }

    fn call(&mut self, name: &str, arguments: &[&Formula], binds: Option<&str>) {
        arguments.iter().for_each(|argument| self.read(argument));
        match (name, arguments) {
            ("create", [Formula::Value(Value::String(kind)), ..]) => {
                // Add `delete`, because undo deletes the new object.
                self.add(kind, &[Get, Create, Delete]);
                // Petrel checks whether a new workload takes over existing pods.
                if by_full_name(kind).is_some_and(|known| can_adopt(known.name())) {
                    self.add("Pod", &[List]);
                    self.add(Kind::ReplicaSet.name(), &[List]);
                }
                if by_full_name(kind)
                    .is_some_and(|known| WORKLOADS_AND_JOBS.contains(known) || known == Kind::Pod)
                {
                    self.list([QUOTAS, LIMIT_RANGES]);
                }
                if let Some(name) = binds {
                    self.kinds.insert(name.to_string(), kind.clone());
                }
            }
            ("delete", [object, ..]) => {
                if let Some(kind) = self.kind_of(object) {
                    self.add(&kind, &[Get, Delete]);
                    if kind == "Pod" {
                        self.list([QUOTAS, LIMIT_RANGES]);
                    }
                }
            }
            // `Needed::by` adds the permissions for commands on a node's operating system.
            ("exec", [object, ..]) if self.kind_of(object).as_deref() == Some("Node") => {}
            ("exec", _) => self.rights.extend([Get, Create].map(|verb| Right { resource: POD_EXEC, verb })),
            _ => {
                self.actions.insert(name.replace('_', "-"));
            }
        }
    }
}

/// Returns the resource name of a kind: `kafkatopics` for `KafkaTopic.kafka.strimzi.io`.
/// For custom kinds, derives the usual English plural without asking a cluster.
pub fn plural(kind: &str) -> String {
    let (name, group) = kind.split_once('.').unwrap_or((kind, ""));
    match by_full_name(kind) {
        Some(known) => known.plural().into(),
        None => ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", name)).plural,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn custom_kinds_have_their_usual_plural() {
        for (kind, resource) in [
            ("Node", "nodes"),
            ("Job.batch", "jobs"),
            ("HTTPRoute.gateway.networking.k8s.io", "httproutes"),
            ("Elasticsearch.elasticsearch.k8s.elastic.co", "elasticsearches"),
        ] {
            assert_eq!(plural(kind), resource);
        }
    }
}
