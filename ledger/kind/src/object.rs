//! References to Kubernetes objects.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Returns the group of an API version: `apps` for `apps/v1`, and an empty text for `v1`.
pub fn api_group(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectRef {
    /// Group and version, such as `apps/v1` or `v1`.
    pub api_version: String,
    pub kind: String,
    /// The namespace, or `None` for cluster-scoped kinds.
    pub namespace: Option<String>,
    pub name: String,
    /// If set, the runner refuses to change an object with another uid.
    pub uid: Option<String>,
}

impl ObjectRef {
    /// A reference that matches an object with any uid.
    pub fn new(
        api_version: impl Into<String>,
        kind: impl Into<String>,
        namespace: Option<&str>,
        name: impl Into<String>,
    ) -> ObjectRef {
        ObjectRef {
            api_version: api_version.into(),
            kind: kind.into(),
            namespace: namespace.map(String::from),
            name: name.into(),
            uid: None,
        }
    }

    /// Returns the reference of an object, without its uid.
    pub fn of(object: &Value) -> ObjectRef {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
        let metadata = &object["metadata"];
        ObjectRef::new(
            text(&object["apiVersion"]),
            text(&object["kind"]),
            metadata["namespace"].as_str(),
            text(&metadata["name"]),
        )
    }

    /// Whether both references have the same API group, kind, namespace and name. An empty API
    /// version matches every group.
    pub fn is_same(&self, other: &ObjectRef) -> bool {
        let (own, theirs) = (&self.api_version, &other.api_version);
        (&self.kind, &self.namespace, &self.name) == (&other.kind, &other.namespace, &other.name)
            && (own.is_empty() || theirs.is_empty() || api_group(own) == api_group(theirs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_the_same_in_another_version_but_not_in_another_group() {
        let policy = |api_version| ObjectRef::new(api_version, "NetworkPolicy", Some("shop"), "web");
        let others = ["networking.k8s.io/v2", "", "projectcalico.org/v3"];
        assert_eq!(
            others.map(|other| policy("networking.k8s.io/v1").is_same(&policy(other))),
            [true, true, false]
        );
    }
}
