//! Kubernetes permissions that Petrel's commands need.
//! Finds missing permissions, and generates the ClusterRoles that grant them.

use crate::catalogue::{Action, BuiltIn, Catalogue};
use crate::policy::Policy;
use crate::query::Query;
use crate::{inspection, watcher};
use cluster::{
    Cluster, ClusterError, KubernetesUser, RbacResource, Right, Verb, gitops, host, is_served, may, names_of,
};
use connect::endpoint::Endpoint;
use model::Kind;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// How the manifest and `petrel check` name the HTTP calls of runbooks.
const CALLS: &str = "calls of services";
/// A comment in the manifest lists at most this many commands.
const MAX_NAMED: usize = 10;

/// Commands that fail or work only partly, and the permissions that Petrel lacks for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingRights {
    pub commands: Vec<&'static str>,
    pub rights: Vec<String>,
}

/// The verbs for each Kubernetes resource, with the commands that need them.
pub type RbacRules = BTreeMap<RbacResource, BTreeMap<Verb, BTreeSet<&'static str>>>;

pub struct NeededRights {
    /// Every permission with the commands that need it.
    rights: BTreeMap<Right, BTreeSet<&'static str>>,
    /// The people whom Petrel impersonates in this cluster.
    people: Vec<KubernetesUser>,
    /// Namespaces and names of the Secrets with credentials for HTTP services.
    secrets: BTreeSet<(String, String)>,
    runbooks: Vec<&'static str>,
}

impl NeededRights {
    /// Returns the permissions for cluster watchers and for all commands except runbooks.
    pub fn by_all(built_in: BuiltIn) -> NeededRights {
        NeededRights {
            rights: rights(&Vec::from_iter(built_in.actions()), &Vec::from_iter(built_in.queries())),
            people: Vec::new(),
            secrets: BTreeSet::new(),
            runbooks: Vec::new(),
        }
    }

    /// Returns the permissions for this cluster and its configuration.
    /// Includes only the commands and runbooks that the policy can allow.
    pub fn by(policy: &Policy, cluster: &Cluster, catalogue: &Catalogue) -> NeededRights {
        let mut actions = catalogue.actions();
        actions.retain(|action| policy.enables_action(action.name()));
        let queries = catalogue.built_in().queries().filter(|_| policy.enables_queries());
        let mut rights = rights(&actions, &Vec::from_iter(queries));
        if cluster.hosts().iter().any(|host| host.pod.is_some()) {
            for right in host::rights() {
                rights.entry(right).or_default().insert("programs on nodes");
            }
        }
        let people = if cluster.impersonates() { policy.kubernetes_users() } else { Vec::new() };
        let secrets = cluster.endpoints().iter().filter_map(Endpoint::secret);
        let secrets = secrets.map(|secret| (secret.namespace.clone(), secret.name.clone())).collect();
        let runbooks = catalogue.runbooks().iter().map(|runbook| runbook.name()).collect();
        NeededRights { rights, people, secrets, runbooks }
    }

    /// Leaves out the permissions of the role for changes.
    pub fn without_changes(mut self) -> NeededRights {
        self.rights.retain(|right, _| is_reading(right));
        self
    }

    /// Adds the permission to impersonate these people.
    pub fn and_impersonating(self, people: Vec<KubernetesUser>) -> NeededRights {
        NeededRights { people, ..self }
    }

    /// Returns the permissions that Petrel lacks, grouped by the commands that need them.
    /// All runbooks form one group, so that a missing permission is reported once for all of them.
    /// Ignores kinds that the cluster does not have, such as custom resources.
    pub async fn missing(&self, cluster: &Cluster) -> Result<Vec<MissingRights>, ClusterError> {
        let rights: Vec<Right> = self.rights.keys().copied().collect();
        let mut lacking = cluster.missing_rights(&rights).await?;
        if !lacking.is_empty() {
            let groups = cluster.groups().await?;
            lacking.retain(|Right { resource: RbacResource(group, name), .. }| {
                is_served(&groups, group, name.split('/').next().unwrap_or_default())
            });
        }
        let is_runbook = |name: &&str| self.runbooks.contains(name);
        let mut by_commands: BTreeMap<&BTreeSet<&'static str>, Vec<String>> = BTreeMap::new();
        let mut of_runbooks = MissingRights { commands: Vec::new(), rights: Vec::new() };
        for right in lacking {
            let commands = &self.rights[&right];
            if commands.iter().all(is_runbook) {
                of_runbooks.commands.extend(commands);
                of_runbooks.rights.push(right.to_string());
            } else {
                by_commands.entry(commands).or_default().push(right.to_string());
            }
        }
        let groups = by_commands.into_iter();
        let mut missing: Vec<MissingRights> = groups
            .map(|(commands, rights)| MissingRights { commands: commands.iter().copied().collect(), rights })
            .collect();
        if !of_runbooks.rights.is_empty() {
            of_runbooks.commands.sort_unstable();
            of_runbooks.commands.dedup();
            missing.push(of_runbooks);
        }
        let people = cluster.missing_impersonation_rights(&self.people).await?;
        if !people.is_empty() {
            let rights = people.iter().map(|name| format!("impersonate {name}")).collect();
            missing.push(MissingRights { commands: vec!["requests and queries of these people"], rights });
        }
        for (namespace, name) in &self.secrets {
            let secret = Kind::Secret.object(Some(namespace), name);
            if !cluster.may_do(Verb::Get, &secret, "").await? {
                let rights = vec![format!("get the Secret {namespace}/{name}")];
                missing.push(MissingRights { commands: vec![CALLS], rights });
            }
        }
        Ok(missing)
    }

    /// Returns the rules of two roles: one for reading, and one for changes.
    pub fn rules(&self) -> [RbacRules; 2] {
        let mut roles = [RbacRules::new(), RbacRules::new()];
        for (right, commands) in &self.rights {
            let rules = roles[usize::from(!is_reading(right))].entry(right.resource).or_default();
            rules.insert(right.verb, commands.clone());
        }
        roles
    }

    /// Returns YAML with a service account and its roles.
    /// A comment above each rule names the commands that need it.
    pub fn manifest(&self) -> String {
        let mut yaml = String::from(ACCOUNT);
        let [read, change] = self.rules().map(|rules| written(&rules));
        let roles = [("read", read), ("change", change), ("impersonate", impersonating(&self.people))];
        for (name, rules) in roles.into_iter().filter(|(_, rules)| !rules.is_empty()) {
            yaml.push_str(&role("ClusterRole", name, "", &rules));
        }
        // Use a Role: a ClusterRole would also allow reading Secrets of this name elsewhere.
        for (namespace, name) in &self.secrets {
            let rules = format!(
                "  # {CALLS}\n  \
                 - {{apiGroups: [\"\"], resources: [secrets], verbs: [get], resourceNames: [{name:?}]}}\n"
            );
            yaml.push_str(&role("Role", name, &format!(", namespace: {namespace:?}"), &rules));
        }
        yaml
    }
}

/// Running commands in containers counts as a change.
fn is_reading(right: &Right) -> bool {
    matches!(right.verb, Verb::Get | Verb::List | Verb::Watch) && right.resource.1 != "pods/exec"
}

/// Returns YAML with a role and its binding to Petrel's service account.
/// `place` is the namespace field, or empty for a ClusterRole.
fn role(kind: &str, name: &str, place: &str, rules: &str) -> String {
    let head = "---\napiVersion: rbac.authorization.k8s.io/v1\nkind:";
    format!(
        "{head} {kind}\nmetadata: {{name: petrel-{name}{place}}}\nrules:\n{rules}\
         {head} {kind}Binding\nmetadata: {{name: petrel-{name}{place}}}\n\
         roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: {kind}, name: petrel-{name}}}\n\
         subjects:\n  - {{kind: ServiceAccount, name: petrel, namespace: petrel}}\n"
    )
}

fn rights(
    actions: &[&'static dyn Action],
    queries: &[&'static dyn Query],
) -> BTreeMap<Right, BTreeSet<&'static str>> {
    let warnings = (!actions.is_empty()).then(|| ("warnings that GitOps reverts a change", gitops::rights()));
    let operations = (!actions.is_empty()).then(|| ("Operation objects", operations()));
    let actions = actions.iter().map(|action| (action.name(), action.rights()));
    let inspecting = (!queries.is_empty()).then(|| ("inspect", inspection::rights()));
    let queries = queries.iter().map(|query| (query.name(), query.rights()));
    let watching = [("watching", watcher::rights())];
    let mut all: BTreeMap<Right, BTreeSet<&'static str>> = BTreeMap::new();
    for (name, rights) in
        actions.chain(queries).chain(watching).chain(warnings).chain(inspecting).chain(operations)
    {
        for right in rights {
            all.entry(right).or_default().insert(name);
        }
    }
    all
}

/// Returns the permissions to read `Operation` objects and to write their status and labels.
fn operations() -> Vec<Right> {
    let [objects, status] = ["operations", "operations/status"].map(|name| RbacResource("petrel.dev", name));
    [may([Verb::List, Verb::Patch], [objects]), may([Verb::Patch], [status])].concat()
}

fn written(rules: &RbacRules) -> String {
    let mut yaml = String::new();
    for (RbacResource(group, name), verbs) in rules {
        let commands: BTreeSet<&str> = verbs.values().flatten().copied().collect();
        let commands = match commands.len() {
            0..=MAX_NAMED => commands.into_iter().collect::<Vec<_>>().join(", "),
            _ => "most commands".into(),
        };
        let group = if group.is_empty() { "\"\"" } else { group };
        let verbs: Vec<String> = verbs.keys().map(Verb::to_string).collect();
        let _ = writeln!(
            yaml,
            "  # {}\n  - {{apiGroups: [{group}], resources: [{name}], verbs: [{}]}}",
            commands,
            verbs.join(", ")
        );
    }
    yaml
}

/// Returns rules that allow impersonating only these people and groups.
/// Permission to impersonate everybody would include the permissions of administrators.
fn impersonating(people: &[KubernetesUser]) -> String {
    let mut yaml = String::new();
    // Skip empty lists, because a rule without names would allow impersonating everybody.
    let named = ["users", "groups"].into_iter().zip(names_of(people)).filter(|(_, names)| !names.is_empty());
    for (resource, names) in named {
        let names: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
        let _ = writeln!(
            yaml,
            "  # requests and queries of people, because of impersonate = true\n  \
             - {{apiGroups: [\"\"], resources: [{resource}], verbs: [impersonate], resourceNames: [{}]}}",
            names.join(", ")
        );
    }
    yaml
}

/// Returns the content of `deploy/rbac.yaml`: an account with all permissions that commands need.
pub fn reference(built_in: BuiltIn) -> String {
    format!("{HEAD}{}", NeededRights::by_all(built_in).manifest())
}

const HEAD: &str = "\
# The rights in a cluster that Petrel's commands need. `petrel docs rbac > deploy/rbac.yaml` generates
# this file; do not edit it.
#
#   kubectl apply -f deploy/rbac.yaml
#
# The comment above each rule names the commands that need it. You can remove rules, or let
# `petrel rbac` print only the rules that your policy needs. `petrel check` lists the commands that
# lack rights. Without the role petrel-change, Petrel can only answer questions.
#
# This file does not contain the rights for:
# - Secrets: `get secrets` must list them, and whoever may list Secrets can read them
# - custom resources in `get` and `describe`
# - the objects of [[cluster.pool]], which `scale-nodes` must get and patch
# - objects that only runbooks use: `petrel rbac` prints these rights
";

const ACCOUNT: &str = "\
apiVersion: v1
kind: Namespace
metadata: {name: petrel}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: petrel, namespace: petrel}
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_people_and_groups_can_be_impersonated() {
        let ann = KubernetesUser { name: "oidc:ann@example.org".into(), groups: Vec::new() };
        let yaml = impersonating(&[ann]);
        assert!(
            yaml.contains(
                "resources: [users], verbs: [impersonate], resourceNames: [\"oidc:ann@example.org\"]"
            )
        );
        assert!(!yaml.contains("groups]"), "a rule without names allows every group: {yaml}");
        assert_eq!(impersonating(&[]), "");
    }
}
