//! Faults of the API server in one namespace: changes of workloads are slow or fail.
//! The cause is an admission webhook that never responds, like a broken webhook in a real incident.
//! Webhooks do not see changes of webhook configurations, so Petrel can always end the drill.

use super::fault::repair_condition;
use crate::catalogue::action::{PlanContext, PlanError};
use crate::catalogue::effect::{Diff, Effect};
use cluster::ClusterError;
use cluster::views::core::Namespace;
use cluster::views::{Listing, Pod};
use model::{BlastRadius, Note, ObjectRef, Plan, Step, Target, Verify};
use serde_json::{Value, json};

const API_VERSION: &str = "admissionregistration.k8s.io/v1";
const KIND: &str = "ValidatingWebhookConfiguration";
/// A reserved IP address that never responds (RFC 5737, TEST-NET-1).
const NOBODY: &str = "https://192.0.2.1/petrel-drill";
const POINTER: &str = "/webhooks/0/clientConfig/url";
/// Drills are not allowed in these namespaces. They contain the cluster's own components, whose
/// failure could take nodes down.
const SPARED: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];
const MAX_PODS: u32 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::catalogue) struct ApiFault {
    pub name: &'static str,
    /// `failurePolicy`: what the API server does if the webhook does not respond.
    policy: &'static str,
    /// Seconds that the API server waits for the webhook.
    timeout_s: u32,
    /// Describes the fault. Completes "each call that creates or changes workloads ...".
    what: &'static str,
}

pub(in crate::catalogue) const FAULTS: [ApiFault; 2] = [
    ApiFault { name: "slow-api", policy: "Ignore", timeout_s: 2, what: "takes two seconds longer" },
    ApiFault { name: "erroring-api", policy: "Fail", timeout_s: 1, what: "is refused after a second" },
];

pub(in crate::catalogue) fn of(word: &str) -> Option<ApiFault> {
    FAULTS.into_iter().find(|fault| fault.name == word)
}

impl ApiFault {
    /// Fails if the fault cannot affect this object.
    pub fn is_of(self, kind: &str, name: &str) -> Result<(), String> {
        if kind != "Namespace" {
            return Err(format!("drill {} needs a namespace: ns/<name>", self.name));
        }
        if SPARED.contains(&name) {
            return Err(format!("drill {} is not allowed on {name}: the cluster itself needs it", self.name));
        }
        Ok(())
    }

    fn configuration(self, name: &str, namespace: &str) -> Value {
        let rule = |group: &str, resources: &[&str]| {
            json!({
                "apiGroups": [group], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"],
                "resources": resources, "scope": "Namespaced",
            })
        };
        json!({
            "apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name},
            "webhooks": [{
                "name": "drill.petrel.dev",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "clientConfig": {"url": NOBODY},
                "failurePolicy": self.policy,
                "timeoutSeconds": self.timeout_s,
                "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
                "rules": [
                    rule("", &["pods", "configmaps", "services"]),
                    rule("apps", &["deployments", "statefulsets", "daemonsets"]),
                    rule("apps", &["deployments/scale", "statefulsets/scale"]),
                    rule("batch", &["jobs", "cronjobs"]),
                    rule("autoscaling", &["horizontalpodautoscalers"]),
                ],
            }],
        })
    }
}

pub(in crate::catalogue) async fn plan(
    context: PlanContext<'_>,
    fault: ApiFault,
    within_s: u32,
) -> Result<Plan, PlanError> {
    let (cluster, target) = (context.cluster, context.target);
    fault.is_of(&target.kind, &target.name).map_err(PlanError::Invalid)?;
    let namespace = ObjectRef::new("v1", &target.kind, None, &target.name);
    let seen = cluster.view::<Namespace>(&namespace).await?.metadata;
    let pods = cluster.views::<Pod>(Listing::of(Some(&target.name)).at_most(MAX_PODS)).await?.items;
    let name = format!("petrel-drill-{}", target.name);
    let object =
        ObjectRef { api_version: API_VERSION.into(), kind: KIND.into(), namespace: None, name, uid: None };
    let body = fault.configuration(&object.name, &target.name);
    let created = match cluster.try_create(&object, &body).await {
        Err(ClusterError::Conflict { .. }) => {
            let why = format!("a drill of the API is already running in Namespace {}", target.name);
            return Err(PlanError::Invalid(why));
        }
        created => created?,
    };
    let summary = format!(
        "drill {}: each call that creates or changes workloads in Namespace {} {}, for {within_s} s",
        fault.name, target.name, fault.what
    );
    let mut notes = vec![Note::AffectsPetrel, Note::Drill];
    if fault.policy == "Ignore" {
        notes.push(Note::DelayNeedsTimeout);
    }
    let diff = Diff::of(&Effect::creation(&object, &created));
    Ok(Plan {
        resource_version: seen.resource_version.unwrap_or_default(),
        blast: BlastRadius {
            facts: vec![("Pods there".into(), pods.len().to_string())],
            notes,
            ..BlastRadius::default()
        },
        steps: vec![Step::Create { object: object.clone(), body }],
        undo: vec![Step::Delete { object: object.clone(), grace_period_seconds: None }],
        verify: Verify { conditions: vec![repair_condition(&object, POINTER, &created)?], within_s },
        target: Target { namespace: None, uid: seen.uid, ..target.clone() },
        ..diff.added_to(context.blank_plan(summary))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_components_are_excluded() {
        for fault in FAULTS {
            assert_eq!(fault.is_of("Namespace", "shop"), Ok(()));
            for name in SPARED {
                assert!(fault.is_of("Namespace", name).unwrap_err().contains("the cluster itself needs it"));
            }
            assert!(fault.is_of("Deployment", "checkout").unwrap_err().contains("ns/<name>"));
        }
    }
}
