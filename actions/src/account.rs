//! Manages the Kubernetes service account that Petrel uses in a cluster.
//! An administrator's credentials create the account. After that, Petrel uses the account's token.

use crate::catalogue::BuiltIn;
use crate::rights::NeededRights;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::views::core::{ConfigMap, Secret};
use cluster::views::typed;
use cluster::{
    Cluster, ClusterConfig, ClusterError, Clusters, KubernetesUser, MergedKubeconfig, Permit, Result,
};
use kube::config::{AuthInfo, Context, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext};
use model::{Kind, ObjectRef, PatchKind};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Name of the service account and of its namespace, as in `deploy/rbac.yaml`.
const NAME: &str = "petrel";
/// Name of the Secret with the account's token.
const TOKEN: &str = "petrel-token";
/// Name of the role for port-forwards, and of its binding in the namespace of Prometheus.
const PORT_FORWARD: &str = "petrel-port-forward";
/// How often to check whether Kubernetes has written the token into the Secret.
const LOOK_EVERY: Duration = Duration::from_millis(200);
const LOOKS: usize = 50;

/// What [`create`] lets the account do.
pub struct Roles {
    /// Leave out the role for changes. An account that is read-only already stays so without this.
    pub is_read_only: bool,
    /// Replace the roles of an existing account. This restores rules that somebody has removed.
    pub replaces: bool,
    /// The people whom Petrel may impersonate.
    pub people: Vec<KubernetesUser>,
}

/// The result of [`create`].
pub struct Account {
    /// A kubeconfig with the account's token.
    pub credentials: String,
    /// False if the service account existed already.
    pub is_new: bool,
    pub has_kept_roles: bool,
    /// The account lacks the binding `petrel-change`.
    pub is_read_only: bool,
    pub deleted_bindings: Vec<&'static str>,
}

/// Creates or updates the service account with its roles and a token that does not expire.
/// Deletes no binding while it keeps the roles, because the cluster may have another name in Petrel
/// that needs the binding.
pub async fn create(admin: &ClusterConfig, roles: Roles, built_in: BuiltIn) -> Result<Account> {
    let Roles { is_read_only, replaces, people } = roles;
    let cluster = Clusters::new(vec![admin.clone()]).get(&admin.name)?;
    let is_new = match cluster.get(&Kind::ServiceAccount.object(Some(NAME), NAME)).await {
        Ok(_) => false,
        Err(ClusterError::NotFound { .. }) => true,
        Err(error) => return Err(error),
    };
    // Look for a role, not for the service account, which remains after `disable`.
    let has_roles = cluster.find(&rbac("ClusterRole", "petrel-read")).await?.is_some();
    let may_change = cluster.find(&rbac("ClusterRoleBinding", "petrel-change")).await?.is_some();
    let keeps = has_roles && !replaces;
    let kept: &[&str] = if keeps { &["petrel-read", "petrel-change"] } else { &[] };
    let other = |message: String| ClusterError::Other { cluster: admin.name.clone(), message, status: None };
    if is_read_only && keeps && may_change {
        return Err(other("the account has write access; add --replace-roles to make it read-only".into()));
    }
    let is_read_only = is_read_only || (has_roles && !may_change);
    let unwanted = [("petrel-change", is_read_only), ("petrel-impersonate", people.is_empty())];
    let unwanted = unwanted.into_iter().filter_map(|(role, unwanted)| unwanted.then_some(role));
    let unwanted: Vec<&str> = unwanted.collect();
    let manifest = NeededRights::by_all(built_in).and_impersonating(people).manifest();
    let objects: Vec<Value> =
        serde_saphyr::from_multiple(&manifest).map_err(|error| other(error.to_string()))?;
    let token = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "metadata": {"name": TOKEN, "namespace": NAME, "annotations": {"kubernetes.io/service-account.name": NAME}},
    });
    let is_wanted =
        |object: &&Value| !unwanted.iter().chain(kept).any(|role| ObjectRef::of(object).name == **role);
    for object in objects.iter().filter(is_wanted).chain([&token]) {
        cluster.patch(&Permit::for_own_account(), &ObjectRef::of(object), PatchKind::Apply, object).await?;
    }
    let mut deleted_bindings = Vec::new();
    for role in unwanted {
        if !keeps && delete(&cluster, rbac("ClusterRoleBinding", role)).await? {
            deleted_bindings.push(role);
        }
    }
    for _ in 0..LOOKS {
        let secret = cluster.get(&ObjectRef::of(&token)).await?;
        if let Some(token) = data_of(&secret).remove("token") {
            let token = String::from_utf8(token).map_err(|error| other(error.to_string()))?;
            let credentials = kubeconfig(admin, token).map_err(other)?;
            return Ok(Account {
                credentials,
                is_new,
                has_kept_roles: keeps,
                is_read_only,
                deleted_bindings,
            });
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Err(other(format!("Kubernetes has not written a token into the Secret {NAME}/{TOKEN}")))
}

/// Lets the account forward ports of the pods in one namespace. The role belongs to the cluster, so
/// that [`disable`] finds it.
pub async fn allow_port_forward(admin: &Cluster, namespace: &str) -> Result<()> {
    let (group, version) = ("rbac.authorization.k8s.io", "rbac.authorization.k8s.io/v1");
    let role = json!({
        "apiVersion": version, "kind": "ClusterRole", "metadata": {"name": PORT_FORWARD},
        "rules": [
            {"apiGroups": [""], "resources": ["pods/portforward"], "verbs": ["get", "create"]},
            {"apiGroups": [""], "resources": ["pods", "services"], "verbs": ["get", "list"]},
        ],
    });
    let binding = json!({
        "apiVersion": version, "kind": "RoleBinding", "metadata": {"name": PORT_FORWARD, "namespace": namespace},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": PORT_FORWARD},
        "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": NAME}],
    });
    for object in [role, binding] {
        admin.patch(&Permit::for_own_account(), &ObjectRef::of(&object), PatchKind::Apply, &object).await?;
    }
    Ok(())
}

/// Returns the token of the service account, or an empty text if it has none.
pub async fn token(admin: &ClusterConfig) -> Result<String> {
    secret_text(admin, NAME, TOKEN, "token").await
}

/// Removes all rights from the service account and deletes its token.
/// Keeps the account and its namespace, because Petrel itself may run there.
pub async fn disable(admin: &ClusterConfig) -> Result<()> {
    let cluster = Clusters::new(vec![admin.clone()]).get(&admin.name)?;
    let token = Kind::Secret.object(Some(NAME), TOKEN);
    delete(&cluster, token).await?;
    for role in ["petrel-read", "petrel-change", "petrel-impersonate", PORT_FORWARD] {
        delete(&cluster, rbac("ClusterRoleBinding", role)).await?;
        delete(&cluster, rbac("ClusterRole", role)).await?;
    }
    Ok(())
}

fn rbac(kind: &str, name: &str) -> ObjectRef {
    ObjectRef::new("rbac.authorization.k8s.io/v1", kind, None, name)
}

/// Returns false if the object does not exist.
async fn delete(cluster: &Cluster, mut object: ObjectRef) -> Result<bool> {
    match cluster.get(&object).await {
        Ok(found) => {
            object.uid = cluster::readiness::uid(&found).map(String::from);
            cluster.delete(&Permit::for_own_account(), &object, None).await.map(|()| true)
        }
        Err(ClusterError::NotFound { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Adds keys to a Secret and keeps its existing keys. Creates the Secret if it does not exist.
pub async fn add_to_secret(
    cluster: &ClusterConfig,
    namespace: &str,
    name: &str,
    files: &BTreeMap<String, String>,
) -> Result<()> {
    let cluster = Clusters::new(vec![cluster.clone()]).get(&cluster.name)?;
    let data: BTreeMap<&String, String> =
        files.iter().map(|(name, text)| (name, BASE64_STANDARD.encode(text))).collect();
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}, "data": data});
    let object = ObjectRef::of(&secret);
    match patch_data(&cluster, &object, &secret["data"]).await {
        Err(ClusterError::NotFound { .. }) => cluster
            .patch(&Permit::for_own_object(&object), &object, PatchKind::Apply, &secret)
            .await
            .map(drop),
        patched => patched,
    }
}

/// Removes keys from a Secret. Returns false if the Secret has none of them.
pub async fn remove_from_secret(
    cluster: &ClusterConfig,
    namespace: &str,
    name: &str,
    files: &[String],
) -> Result<bool> {
    let cluster = Clusters::new(vec![cluster.clone()]).get(&cluster.name)?;
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}});
    let object = ObjectRef::of(&secret);
    let found = match cluster.get(&object).await {
        Ok(found) => found,
        Err(ClusterError::NotFound { .. }) => return Ok(false),
        Err(error) => return Err(error),
    };
    let data = data_of(&found);
    let known = files.iter().filter(|file| data.contains_key(*file));
    let known: BTreeMap<&String, Value> = known.map(|file| (file, Value::Null)).collect();
    if !known.is_empty() {
        patch_data(&cluster, &object, &json!(known)).await?;
    }
    Ok(!known.is_empty())
}

/// Returns a value of a ConfigMap, or an empty text if the ConfigMap does not exist.
pub async fn config_map_text(
    cluster: &ClusterConfig,
    namespace: &str,
    name: &str,
    key: &str,
) -> Result<String> {
    let cluster = Clusters::new(vec![cluster.clone()]).get(&cluster.name)?;
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": namespace}});
    match cluster.get(&ObjectRef::of(&map)).await {
        Ok(found) => Ok(typed::<ConfigMap>(&found).data.unwrap_or_default().remove(key).unwrap_or_default()),
        Err(ClusterError::NotFound { .. }) => Ok(String::new()),
        Err(error) => Err(error),
    }
}

/// Returns a value of a Secret, or an empty text if the Secret or its key does not exist.
pub async fn secret_text(cluster: &ClusterConfig, namespace: &str, name: &str, key: &str) -> Result<String> {
    let cluster = Clusters::new(vec![cluster.clone()]).get(&cluster.name)?;
    let secret = cluster.find(&Kind::Secret.object(Some(namespace), name)).await?;
    let bytes = secret.and_then(|secret| data_of(&secret).remove(key));
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
}

/// Returns the keys of a Secret, or no keys if the Secret does not exist.
pub async fn secret_keys(cluster: &ClusterConfig, namespace: &str, name: &str) -> Result<Vec<String>> {
    let cluster = Clusters::new(vec![cluster.clone()]).get(&cluster.name)?;
    let secret = cluster.find(&Kind::Secret.object(Some(namespace), name)).await?;
    Ok(secret.iter().flat_map(|secret| data_of(secret).into_keys()).collect())
}

fn data_of(secret: &Value) -> BTreeMap<String, Vec<u8>> {
    typed::<Secret>(secret).data.into_iter().flatten().map(|(key, bytes)| (key, bytes.0)).collect()
}

async fn patch_data(cluster: &Cluster, object: &ObjectRef, data: &Value) -> Result<()> {
    cluster
        .patch(&Permit::for_own_object(object), object, PatchKind::Merge, &json!({ "data": data }))
        .await
        .map(drop)
}

/// Returns a self-contained kubeconfig with the administrator's cluster and Petrel's token.
fn kubeconfig(admin: &ClusterConfig, token: String) -> Result<String, String> {
    let file = admin.kubeconfig.as_deref().unwrap_or(Path::new(""));
    let mut cluster = MergedKubeconfig::read(file)?.cluster(admin.context.as_deref())?;
    if let Some(file) = cluster.certificate_authority.take() {
        let certificates = std::fs::read(&file).map_err(|error| format!("cannot read {file}: {error}"))?;
        cluster.certificate_authority_data = Some(BASE64_STANDARD.encode(certificates));
    }
    let name = admin.name.clone();
    let context = Context { cluster: name.clone(), user: Some(NAME.into()), ..Context::default() };
    let user = AuthInfo { token: Some(token.into()), ..AuthInfo::default() };
    let own = Kubeconfig {
        api_version: Some("v1".into()),
        kind: Some("Config".into()),
        current_context: Some(name.clone()),
        clusters: vec![NamedCluster {
            name: name.clone(),
            cluster: Some(cluster),
            ..NamedCluster::default()
        }],
        contexts: vec![NamedContext { name, context: Some(context), ..NamedContext::default() }],
        auth_infos: vec![NamedAuthInfo {
            name: NAME.into(),
            auth_info: Some(user),
            ..NamedAuthInfo::default()
        }],
        ..Kubeconfig::default()
    };
    serde_saphyr::to_string(&own).map_err(|error| error.to_string())
}
