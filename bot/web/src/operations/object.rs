//! Translates `Operation` objects to commands, and signs them to prove who has created them.

use super::super::api::ActionBody;
use actions::catalogue::Catalogue;
use app::commands::grammar;
use cluster::objects::{annotation, namespace};
use cluster::views::{ObjectMeta, OfKind, Unreadable, View, typed};
use model::{Actor, Digest, Keys, Kind, NotAnActor, RequestId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub const API: &str = "petrel.dev/v1";
pub const KIND: &str = "Operation";
/// Name of the annotation with the id of the request and Petrel's signature.
pub const SIGNATURE: &str = "petrel.dev/signature";
/// Name of the finalizer that keeps a deleted object until its request has ended.
pub const FINALIZER: &str = "petrel.dev/request";
/// Label of objects whose request has ended. Petrel lists only objects without this label.
pub const ENDED: &str = "petrel.dev/ended";

/// The metadata and the status of an `Operation`. Its `spec` stays JSON, because the signature covers
/// every field.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct OperationView {
    pub metadata: ObjectMeta,
    status: OperationStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OperationStatus {
    request: Option<String>,
    conditions: Vec<OperationCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OperationCondition {
    status: String,
}

impl View for OperationView {
    fn read(object: &Value) -> Result<OperationView, Unreadable> {
        Ok(typed(object))
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl OfKind for OperationView {
    const API_VERSION: &'static str = API;
    const KIND: &'static str = KIND;
}

impl OperationView {
    /// Whether the status is final.
    pub fn has_ended(&self) -> bool {
        self.status.conditions.first().is_some_and(|first| matches!(first.status.as_str(), "True" | "False"))
    }

    pub fn has_had_request(&self) -> bool {
        self.status.request.is_some()
    }

    pub fn finalizers(&self) -> impl Iterator<Item = &str> {
        self.metadata.finalizers.iter().flatten().map(String::as_str)
    }
}

/// A verified `Operation` object: the person, and the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub id: RequestId,
    pub actor: Actor,
    /// The command, or why it is no longer valid. For example, somebody can remove a runbook while
    /// its request is open.
    pub line: Result<String, String>,
}

impl Operation {
    /// Verifies and parses an object that [`sign`] has signed. The error is a text for people.
    pub fn read(
        catalogue: &Catalogue,
        object: &Value,
        cluster: &str,
        keys: &Keys,
    ) -> Result<Operation, String> {
        const UNSIGNED: &str =
            "Petrel's webhook has not signed this object, so nobody knows who created it. Create it again.";
        let (id, signature) =
            annotation(object, SIGNATURE).and_then(|text| text.split_once(' ')).ok_or(UNSIGNED)?;
        if !keys.verify(KIND, &signed(object, cluster, id), signature) {
            return Err(UNSIGNED.into());
        }
        let user = object["spec"]["requestedBy"].as_str().unwrap_or_default();
        let id = id.parse().map_err(|_| UNSIGNED)?;
        Ok(Operation { id, actor: actor(cluster, user)?, line: line(catalogue, object, cluster) })
    }
}

/// Checks a new object, and adds its creator, the signature and the finalizer. The error is a text
/// for people.
pub fn sign(
    catalogue: &Catalogue,
    object: &mut Value,
    cluster: &str,
    user: &str,
    keys: &Keys,
) -> Result<(), String> {
    if object["spec"]["requestedBy"].as_str().is_some_and(|given| given != user) {
        return Err("Petrel sets spec.requestedBy; leave it out".into());
    }
    grammar::check_readable(&line(catalogue, object, cluster)?)?;
    object["spec"]["requestedBy"] = user.into();
    let id = RequestId::new().to_string();
    let signature = keys.sign(KIND, &signed(object, cluster, &id));
    let metadata = &mut object["metadata"];
    metadata["annotations"][SIGNATURE] = format!("{id} {signature}").into();
    let mut finalizers = metadata["finalizers"].as_array().cloned().unwrap_or_default();
    if !finalizers.contains(&json!(FINALIZER)) {
        finalizers.push(FINALIZER.into());
    }
    metadata["finalizers"] = finalizers.into();
    Ok(())
}

/// Returns the values that an `Operation`'s signature covers. They include the request id, so that
/// a copy of the object cannot create another request.
fn signed(object: &Value, cluster: &str, id: &str) -> impl Serialize {
    let namespace = object["metadata"]["namespace"].clone();
    (cluster.to_string(), namespace, id.to_string(), Digest::of(&object["spec"]))
}

pub fn actor(cluster: &str, user: &str) -> Result<Actor, String> {
    format!("kubernetes:{cluster}:{user}").parse().map_err(|error: NotAnActor| error.to_string())
}

/// Returns the command for an object. Its target is in the object's namespace.
fn line(catalogue: &Catalogue, object: &Value, cluster: &str) -> Result<String, String> {
    let spec = &object["spec"];
    let mut actions = spec["action"].as_object().into_iter().flatten();
    let (Some((name, parameters)), None) = (actions.next(), actions.next()) else {
        return Err("spec.action needs exactly one action, such as scale".into());
    };
    let mut parameters = parameters.as_object().cloned().unwrap_or_default();
    let Some(Value::String(target)) = parameters.remove("target") else {
        return Err(format!("spec.action.{name} needs a target, such as deploy/checkout"));
    };
    let definition = catalogue.action(name).map(|action| action.definition());
    // Refuse commands for other clusters. Each cluster defines its own user names, so a name from
    // this cluster proves nothing in another one.
    let all = definition.map_or(&[][..], |definition| definition.parameters);
    let next = all.iter().find(|parameter| parameter.kind == actions::catalogue::ValueKind::NextClusters);
    if let Some(next) = next.filter(|next| parameters.contains_key(&next.field())) {
        return Err(format!("remove `{}`: an Operation changes only its own cluster", next.name));
    }
    // A file can contain secrets, and can name objects in other namespaces.
    if definition.is_some_and(|definition| definition.file().is_some()) {
        return Err(format!("an Operation cannot run {name}; request it in chat, the console or the API"));
    }
    let namespace = namespace(object).map(str::to_string);
    let named = catalogue.action(name).and_then(|action| action.read(&target, &parameters).ok());
    if named
        .is_some_and(|(named, _)| named.kind == Kind::Namespace && Some(&named.name) != namespace.as_ref())
    {
        return Err("an Operation cannot target another namespace; create it in that namespace".into());
    }
    let action = ActionBody { name: name.clone(), target, cluster: cluster.into(), namespace, parameters };
    let line = action.line(catalogue).map_err(|problem| problem.detail)?;
    Ok(["why", "ticket"].into_iter().fold(line, |line, name| match spec[name].as_str() {
        Some(value) => grammar::with_option(&line, name, value),
        None => line,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::examples::test_keys;

    fn object() -> Value {
        json!({"apiVersion": API, "kind": KIND, "metadata": {"name": "more", "namespace": "shop"},
            "spec": {"action": {"scale": {"target": "deploy/checkout", "replicas": 6}}, "why": "sale"}})
    }

    #[test]
    fn a_signature_is_valid_only_for_the_same_object_cluster_and_namespace() {
        let keys = test_keys();
        let mut signed = object();
        sign(&capacity::catalogue(), &mut signed, "prod-eu", "ann@example.org", &keys).unwrap();
        let read =
            |object: &Value, cluster: &str| Operation::read(&capacity::catalogue(), object, cluster, &keys);
        let operation = read(&signed, "prod-eu").unwrap();
        assert_eq!(operation.actor.as_str(), "kubernetes:prod-eu:ann@example.org");
        assert_eq!(operation.line.unwrap(), "scale --why=sale deployment/checkout 6 -n shop -c prod-eu");
        assert!(read(&signed, "staging").is_err() && read(&object(), "prod-eu").is_err());
        for (pointer, value) in [
            ("/spec/requestedBy", json!("bob")),
            ("/spec/action/scale/replicas", json!(60)),
            ("/metadata/namespace", json!("payroll")),
        ] {
            let mut changed = signed.clone();
            *changed.pointer_mut(pointer).unwrap() = value;
            assert!(read(&changed, "prod-eu").unwrap_err().contains("has not signed"), "{pointer}");
        }
    }

    #[test]
    fn an_object_still_names_its_request_after_its_runbook_is_removed() {
        let (keys, id, mut object) = (test_keys(), RequestId::new(), object());
        object["spec"] = json!({"action": {"removed": {"target": "deploy/checkout"}}, "requestedBy": "ann"});
        let signature = keys.sign(KIND, &signed(&object, "prod-eu", &id.to_string()));
        object["metadata"]["annotations"][SIGNATURE] = format!("{id} {signature}").into();
        let operation = Operation::read(&capacity::catalogue(), &object, "prod-eu", &keys).unwrap();
        assert_eq!(operation.id, id);
        assert!(operation.line.unwrap_err().contains("no action 'removed'"));
    }

    #[test]
    fn a_new_object_is_checked() {
        let refused = |pointer: &str, value: Value| {
            let mut object = object();
            object["spec"]["requestedBy"] = "ann".into();
            *object.pointer_mut(pointer).unwrap() = value;
            sign(&capacity::catalogue(), &mut object, "prod-eu", "ann", &test_keys()).unwrap_err()
        };
        assert!(refused("/spec/requestedBy", json!("bob")).contains("leave it out"));
        assert!(refused("/spec/action", json!({})).contains("exactly one action"));
        assert!(
            refused("/spec/action", json!({"reboot": {"target": "node/a"}})).contains("no action 'reboot'")
        );
        assert!(refused("/spec/action/scale/replicas", json!("many")).contains("'many' is not a number"));
        assert!(refused("/spec/action/scale/target", Value::Null).contains("needs a target"));
        assert!(refused("/spec/why", json!("a\nb")).contains("line break"));
        assert!(refused("/spec/why", json!("x".repeat(5_000))).contains("too long"));
        let elsewhere = json!({"helm-upgrade": {"target": "web", "chart": "shop/web", "then": "prod-us"}});
        assert!(refused("/spec/action", elsewhere).contains("only its own cluster"));
        let approval = |target: &str| json!({"external": {"target": target, "title": "Deploy"}});
        assert!(refused("/spec/action", approval("ns/payroll")).contains("another namespace"));
        let mut own = object();
        own["spec"]["action"] = approval("ns/shop");
        line(&capacity::catalogue(), &own, "prod-eu").unwrap();
    }
}
