//! Guards the objects whose deletion loses data: claims, volumes, namespaces and
//! CustomResourceDefinitions (G7).
//!
//! Petrel sends deletions only through `Cluster::delete_with` and,
//! for `helm`, through `Cluster::forward`. Both check the call against a [`DataConsent`].

use crate::client::error::{ClusterError, Result};
use model::{Decision, ObjectRef, Phase, Plan, Step, api_group};

/// The API group, the kind and the name in API paths.
const DATA_KINDS: [(&str, &str, &str); 4] = [
    ("", "PersistentVolumeClaim", "persistentvolumeclaims"),
    ("", "PersistentVolume", "persistentvolumes"),
    ("", "Namespace", "namespaces"),
    ("apiextensions.k8s.io", "CustomResourceDefinition", "customresourcedefinitions"),
];

/// Returns true if the deletion of this object can lose data.
pub fn holds_data(object: &ObjectRef) -> bool {
    plural_of(object).is_some()
}

fn plural_of(object: &ObjectRef) -> Option<&'static str> {
    let wanted = (api_group(&object.api_version), object.kind.as_str());
    DATA_KINDS.iter().find(|(group, kind, _)| (*group, *kind) == wanted).map(|(_, _, plural)| *plural)
}

/// Returns the objects with data that the steps of a plan delete, including its cleanup.
pub fn deleted_data(plan: &Plan) -> impl Iterator<Item = &ObjectRef> {
    let deleted = plan.steps.iter().flat_map(Step::with_inner).flat_map(|step| match step {
        Step::Delete { object, .. } => std::slice::from_ref(object),
        Step::Helm { deletes, .. } => deletes.as_slice(),
        _ => &[],
    });
    deleted.filter(|object| holds_data(object))
}

/// The objects with data whose deletion a person has approved.
#[derive(Clone, Copy)]
pub struct DataConsent<'a> {
    approved: Option<&'a Plan>,
}

impl<'a> DataConsent<'a> {
    pub const NONE: DataConsent<'static> = DataConsent { approved: None };

    /// Returns what a phase of a run may delete. An undo gets no consent, and neither does a plan
    /// that the policy has allowed without showing it to anybody.
    pub fn of_run(plan: &'a Plan, decision: &Decision, phase: Phase) -> DataConsent<'a> {
        let is_approved = matches!(decision, Decision::Needs { .. }) && phase != Phase::Undo;
        DataConsent { approved: is_approved.then_some(plan) }
    }

    /// Fails if a `DELETE` of this API path would remove data without consent.
    pub(in crate::client) fn check(self, path: &str) -> Result<()> {
        let path = path.split('?').next().unwrap_or_default();
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let (group, rest) = match segments.as_slice() {
            ["api", _, rest @ ..] => ("", rest),
            ["apis", group, _, rest @ ..] => (*group, rest),
            _ => return Ok(()),
        };
        let (namespace, plural, name) = match *rest {
            ["namespaces", namespace, plural, ref name @ ..] => (Some(namespace), plural, name),
            [plural, ref name @ ..] => (None, plural, name),
            [] => return Ok(()),
        };
        let is_data = DATA_KINDS.iter().any(|known| (known.0, known.2) == (group, plural));
        let is_listed = |object: &ObjectRef| {
            plural_of(object) == Some(plural)
                && name == [object.name.as_str()]
                && (namespace.is_none() || namespace == object.namespace.as_deref())
        };
        if !is_data || self.approved.is_some_and(|plan| deleted_data(plan).any(is_listed)) {
            return Ok(());
        }
        let what = [&[plural], name].concat().join("/");
        Err(ClusterError::Invalid {
            message: format!("Petrel keeps {what}, because no person has approved its deletion"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Quorum;
    use model::examples;

    #[test]
    fn only_data_that_an_approved_plan_lists_is_deleted_and_never_by_an_undo() {
        let object = ObjectRef::new("v1", "PersistentVolumeClaim", Some("shop"), "old");
        let mut plan = examples::plan("web");
        plan.steps = vec![Step::Delete { object, grace_period_seconds: None }];
        let quorum =
            Quorum { votes: 1, groups: Vec::new(), within_s: 60, type_cluster: false, passkey: false };
        let approved = Decision::Needs { rule: "one".into(), quorum };
        let allowed = Decision::Allow { rule: "all".into() };
        let runs = [
            (&approved, Phase::Act),
            (&approved, Phase::Stop),
            (&approved, Phase::Undo),
            (&allowed, Phase::Act),
        ];
        for (path, expected) in [
            ("/api/v1/namespaces/shop/persistentvolumeclaims/old?pretty=1", [true, true, false, false]),
            ("/api/v1/namespaces/shop/persistentvolumeclaims/new", [false; 4]),
            ("/api/v1/namespaces/bank/persistentvolumeclaims/old", [false; 4]),
            ("/api/v1/namespaces/shop/persistentvolumeclaims", [false; 4]),
            ("/api/v1/persistentvolumes/old", [false; 4]),
            ("/api/v1/namespaces/shop", [false; 4]),
            ("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/shops.example.org", [false; 4]),
            ("/api/v1/namespaces/shop/pods/old", [true; 4]),
            ("/apis/example.org/v1/namespaces/shop", [true; 4]),
        ] {
            let may =
                runs.map(|(decision, phase)| DataConsent::of_run(&plan, decision, phase).check(path).is_ok());
            assert_eq!(may, expected, "{path}");
        }
    }
}
