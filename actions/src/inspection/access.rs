//! Finds accounts and pods with more permissions than they probably need.

use super::facts::{ClusterFacts, InspectedWorkload};
use super::finding::{Advice, Inspected, InspectionFinding, advice};
use super::workload::workloads;
use cluster::views::View;
use cluster::views::rbac::{ClusterRole, Subject};
use std::collections::BTreeSet;

static EVERYBODY: Advice = advice(
    5,
    "EverybodyIsAdmin",
    "Everybody may do everything",
    "Anybody who reaches the API server can read all Secrets and delete the cluster's objects.",
    "Delete the binding, and bind the role to the accounts that need it.",
    "",
);
static ADMIN: Advice = advice(
    2,
    "FullRights",
    "Accounts that may do everything",
    "An attacker with such an account controls the whole cluster.",
    "Give the account only the rights that it uses. Accept the finding if it really needs all of them.",
    "",
);
static PRIVILEGED: Advice = advice(
    3,
    "PodControlsNode",
    "Pods with access to their node",
    "An attacker in such a pod can take over the node and all its pods.",
    "Remove these settings. If a program such as a network plugin needs them, label its namespace with \
     `pod-security.kubernetes.io/enforce: privileged` to clear this finding.",
    "",
);

pub(super) fn access(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let has_all = |names: &[String]| names.iter().any(|name| name == "*");
    let may_all = |role: &&ClusterRole| {
        role.rules.iter().flatten().any(|rule| {
            let lists = [&rule.resources, &rule.api_groups];
            has_all(&rule.verbs) && lists.iter().all(|names| names.as_deref().is_some_and(has_all))
        })
    };
    let admins: BTreeSet<&str> = facts.roles.iter().filter(may_all).map(View::name).collect();
    let mut found = Vec::new();
    for binding in facts.bindings.iter().filter(|binding| admins.contains(binding.role_ref.name.as_str())) {
        // Ignore accounts that Kubernetes itself needs.
        let is_own = |Subject { kind, namespace, name, .. }: &Subject| {
            kind == "ServiceAccount" && namespace.as_deref() == Some("kube-system") && name != "default"
                || kind == "Group" && name == "system:masters"
        };
        let subjects: Vec<_> = binding.subjects.iter().flatten().filter(|subject| !is_own(subject)).collect();
        let is_everybody = |subject: &&Subject| {
            ["system:anonymous", "system:unauthenticated", "system:authenticated", "system:serviceaccounts"]
                .contains(&subject.name.as_str())
        };
        let words = subjects.iter().map(|Subject { kind, namespace, name, .. }| match namespace.as_deref() {
            None | Some("") => format!("{kind} {name}"),
            Some(namespace) => format!("{kind} {namespace}/{name}"),
        });
        let detail = words.collect::<Vec<_>>().join(", ");
        match subjects.iter().any(is_everybody) {
            _ if subjects.is_empty() => {}
            true => found.push(EVERYBODY.at(Inspected::of(binding), detail)),
            false => found.push(ADMIN.at(Inspected::of(binding), detail)),
        }
    }
    found
}

/// Finds pods with access to their node, which the Pod Security Standard `baseline` forbids.
pub(super) fn privileges(facts: &ClusterFacts) -> Vec<InspectionFinding> {
    let spaces = facts.namespaces.iter();
    let allowing =
        spaces.filter(|space| space.label("pod-security.kubernetes.io/enforce") == Some("privileged"));
    let allowed: BTreeSet<&str> = allowing.map(View::name).collect();
    let finding = |InspectedWorkload { object, template, .. }: &InspectedWorkload| {
        let faults = if template.may_be_shortened {
            "too large to check".into()
        } else {
            template.node_access.join(", ")
        };
        let is_checked = !allowed.contains(object.namespace.as_deref().unwrap_or_default());
        (is_checked && !faults.is_empty()).then(|| PRIVILEGED.at(Inspected::known(object), faults))
    };
    workloads(facts).filter_map(finding).collect()
}
