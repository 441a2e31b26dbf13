//! Finds the powers that pods or people get through an effect. Does no I/O.

use super::{Effect, label};
use cluster::objects::{self, node_access, service_accounts, text};
use model::{Kind, Note};
use serde_json::Value;

/// Kinds that grant rights or affect the objects of other teams.
const POWERFUL: [&str; 14] = [
    "Role",
    "RoleBinding",
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "APIService",
    "ValidatingWebhookConfiguration",
    "MutatingWebhookConfiguration",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "PriorityClass",
    "StorageClass",
];

/// Returns a note such as `creates Role web` if the object is of a powerful kind.
pub fn powerful_change(effect: &Effect, namespace: Option<&str>) -> Option<Note> {
    let verb = match effect {
        _ if effect.creates() => "creates",
        _ if effect.deletes() => "deletes",
        _ => "changes",
    };
    let is_powerful = POWERFUL.contains(&effect.object.kind.as_str());
    is_powerful.then(|| Note::Powerful { verb, object: label(&effect.object, namespace) })
}

/// Returns warnings about powers that pods or people get through an effect.
pub fn new_privileges(effect: &Effect) -> Vec<Note> {
    if effect.deletes() {
        return Vec::new();
    }
    let checks =
        [takes_node, takes_account, takes_token, edits_revision, weakens_pod_security, pins_pod_security];
    checks.iter().filter_map(|check| check(effect)).collect()
}

/// Returns a warning if pods get another service account, or new pods do not use the default one.
fn takes_account(effect: &Effect) -> Option<Note> {
    let Effect { object, before, after } = effect;
    let known = service_accounts(before);
    let new = Vec::from_iter(service_accounts(after).difference(&known).copied()).join(", ");
    (!new.is_empty()).then(|| Note::ServiceAccount {
        kind: object.kind.to_string(),
        name: object.name.to_string(),
        new: new.clone(),
    })
}

/// Returns a warning if Kubernetes will write the token of a service account into a Secret.
fn takes_token(effect: &Effect) -> Option<Note> {
    let Effect { object, before, after } = effect;
    let account = |secret: &Value| text(secret, "/metadata/annotations/kubernetes.io~1service-account.name");
    let is_token = object.kind == Kind::Secret && after["type"] == "kubernetes.io/service-account-token";
    (is_token && (effect.creates() || account(before) != account(after)))
        .then(|| Note::Token { secret: object.name.to_string(), account: account(after) })
}

/// Returns a warning if a change touches the history of a Helm release. The diff hides its data.
fn edits_revision(effect: &Effect) -> Option<Note> {
    let Effect { object, before, after } = effect;
    // Helm finds revisions by this label, and also by their names.
    let is_revision = object.name.starts_with("sh.helm.release.")
        || [before, after].iter().any(|secret| objects::label(secret, "owner") == Some("helm"));
    (object.kind == Kind::Secret && is_revision)
        .then(|| Note::HelmRevision { secret: object.name.to_string() })
}

/// Returns a warning if a namespace enforces a weaker Pod Security level than before.
fn weakens_pod_security(effect: &Effect) -> Option<Note> {
    let level = |namespace: &Value| text(namespace, "/metadata/labels/pod-security.kubernetes.io~1enforce");
    let (old, new) = (level(&effect.before), level(&effect.after));
    // An empty Pod Security level means that the cluster's default applies. Rank it above
    // `privileged`, because the default can be stricter.
    let strength =
        |level: &str| ["privileged", "", "baseline", "restricted"].iter().position(|one| *one == level);
    let now = if new.is_empty() { "the default of the cluster" } else { new.as_str() };
    (effect.object.kind == Kind::Namespace && strength(&new) < strength(&old))
        .then(|| Note::WeakerPodSecurity { namespace: effect.object.name.to_string(), now: now.to_string() })
}

/// Returns a warning if a namespace chooses the Pod Security rules of a fixed Kubernetes version.
fn pins_pod_security(effect: &Effect) -> Option<Note> {
    let version =
        |namespace: &Value| text(namespace, "/metadata/labels/pod-security.kubernetes.io~1enforce-version");
    let (old, new) = (version(&effect.before), version(&effect.after));
    let name = &effect.object.name;
    (effect.object.kind == Kind::Namespace && ![old.as_str(), "", "latest"].contains(&new.as_str()))
        .then(|| Note::PinnedPodSecurity { name: name.to_string(), new: new.clone() })
}

/// Returns a warning if pods get more access to their node than before.
fn takes_node(effect: &Effect) -> Option<Note> {
    let known = node_access(&effect.before);
    let access: Vec<String> =
        node_access(&effect.after).into_iter().filter(|one| !known.contains(one)).collect();
    let Effect { object, .. } = effect;
    (!access.is_empty()).then(|| Note::NodeAccess {
        kind: object.kind.to_string(),
        name: object.name.to_string(),
        access: access.join(", "),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::ObjectRef;
    use serde_json::json;

    #[test]
    fn a_secret_for_the_token_of_a_service_account_is_a_new_power() {
        let metadata = json!({"annotations": {"kubernetes.io/service-account.name": "admin"}});
        let after = json!({"type": "kubernetes.io/service-account-token", "metadata": metadata});
        let object = ObjectRef::new("v1", "Secret", Some("shop"), "key");
        let effect = Effect { object, before: Value::Null, after };
        assert_eq!(
            Note::lines(&new_privileges(&effect)),
            ["Secret key gets a token of the service account admin"]
        );
    }

    #[test]
    fn a_change_of_a_helm_revision_gets_a_warning() {
        for (name, owner, warnings) in
            [("sh.helm.release.v1.web.v1", "", 1), ("db", "helm", 1), ("db", "ann", 0)]
        {
            let object = ObjectRef::new("v1", "Secret", Some("shop"), name);
            let before = json!({"metadata": {"labels": {"owner": owner}}});
            assert_eq!(new_privileges(&Effect { object, before, after: json!({}) }).len(), warnings);
        }
    }
}
