//! Starts the simulated cluster for the tests of runbooks, and puts objects into it.

use actions::catalogue::Catalogue;
use actions::runbook::{Runbook, plural};
use anyhow::{Context, Result, bail};
use cluster::is_served;
use cluster::readiness::Readiness;
use cluster::views::{View, Workload};
use cluster::{Cluster, Permit};
use model::{Kinds, ObjectRef, PatchKind, kinds};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time for the simulated cluster to start, and for its workloads to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The simulated cluster sets the status of these kinds itself.
const KINDS_WITH_SIMULATED_STATUS: Kinds =
    kinds![Pod, Deployment, ReplicaSet, StatefulSet, DaemonSet, Job, CronJob];

/// Starts the program `practice` and waits until its simulated cluster answers.
pub(super) async fn start(kubeconfig: &Path) -> Result<Child> {
    let next_to_petrel = std::env::current_exe()?.with_file_name("practice");
    let program = if next_to_petrel.exists() { next_to_petrel } else { PathBuf::from("practice") };
    let mut child = Command::new(program)
        .args(["--name", "test", "--speed", "100ms", "--empty", "--operators", "--kubeconfig"])
        .arg(kubeconfig)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context(
            "cannot start the program `practice`, which simulates a cluster (Petrel's image contains it; \
             in the repository, `cargo build` builds it)",
        )?;
    let began = Instant::now();
    while !kubeconfig.exists() {
        if let Some(status) = child.try_wait()? {
            bail!("the simulated cluster ended: {status}");
        }
        if began.elapsed() > START_TIMEOUT {
            bail!("the simulated cluster did not start within {} s", START_TIMEOUT.as_secs());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(child)
}

/// Creates an object and its namespace, or changes the given fields of an existing object.
pub(super) async fn create_or_patch(cluster: &Cluster, object: &Value) -> Result<()> {
    let reference = ObjectRef::of(object);
    if let Some(namespace) = &reference.namespace {
        create_namespace_if_missing(cluster, namespace).await?;
    }
    write_object(cluster, &reference, object)
        .await
        .with_context(|| format!("put {} {} into the cluster", reference.kind, reference.name))
}

async fn create_namespace_if_missing(cluster: &Cluster, name: &str) -> Result<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
    let reference = ObjectRef::of(&namespace);
    if cluster.find(&reference).await?.is_none() {
        cluster.create(Permit::FOR_TESTS, &reference, &namespace).await?;
    }
    Ok(())
}

async fn write_object(cluster: &Cluster, reference: &ObjectRef, object: &Value) -> Result<()> {
    match cluster.find(reference).await? {
        Some(_) => cluster.patch(Permit::FOR_TESTS, reference, PatchKind::Merge, object).await?,
        None => cluster.create(Permit::FOR_TESTS, reference, object).await?,
    };
    if object["status"].is_object() && !KINDS_WITH_SIMULATED_STATUS.contains(&reference.kind) {
        let status = json!({"status": object["status"]});
        cluster.patch_subresource(Permit::FOR_TESTS, reference, "status", PatchKind::Merge, &status).await?;
    }
    Ok(())
}

/// Waits until all pods of a Deployment or StatefulSet are ready. Ignores other kinds.
pub(super) async fn wait_until_ready(cluster: &Cluster, object: &Value) -> Result<()> {
    if !object["kind"].as_str().is_some_and(|kind| kinds![Deployment, StatefulSet].contains(kind)) {
        return Ok(());
    }
    let (began, reference) = (Instant::now(), ObjectRef::of(object));
    while began.elapsed() < START_TIMEOUT {
        let workload = Workload::read(&cluster.get(&reference).await?)?;
        if workload.readiness() == Readiness::Current {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("the pods of {} {} do not become ready", reference.kind, reference.name)
}

/// How the cluster must serve a custom kind.
struct KindSpec {
    version: String,
    /// `Namespaced` or `Cluster`, as in a CustomResourceDefinition.
    scope: &'static str,
}

/// Defines the custom kinds that the runbooks and `objects` need and the cluster lacks.
pub(super) async fn define_missing_kinds(
    cluster: &Cluster,
    objects: &[&Value],
    catalogue: &Catalogue,
) -> Result<()> {
    for (kind, spec) in needed_kinds(objects, catalogue) {
        define_kind_if_missing(cluster, &kind, &spec).await?;
    }
    Ok(())
}

/// Returns the kinds of the loaded runbooks and of `objects`, by `Kind.group`.
fn needed_kinds(objects: &[&Value], catalogue: &Catalogue) -> BTreeMap<String, KindSpec> {
    let mut kinds = BTreeMap::new();
    let loaded = catalogue.runbooks();
    for kind in loaded.iter().filter_map(|action| action.runbook()).flat_map(Runbook::kinds) {
        kinds.insert(kind, KindSpec { version: "v1".into(), scope: "Namespaced" });
    }
    for object in objects {
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let Some((group, version)) = api_version.split_once('/') else { continue };
        let kind = format!("{}.{group}", object["kind"].as_str().unwrap_or_default());
        let scope = if object["metadata"]["namespace"].is_string() { "Namespaced" } else { "Cluster" };
        kinds.insert(kind, KindSpec { version: version.into(), scope });
    }
    kinds
}

async fn define_kind_if_missing(cluster: &Cluster, kind: &str, spec: &KindSpec) -> Result<()> {
    let Some((name, group)) = kind.split_once('.') else { return Ok(()) };
    let plural = plural(kind);
    if is_served(&cluster.groups().await?, group, &plural) {
        return Ok(());
    }
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group, "scope": spec.scope,
            "names": {"kind": name, "plural": plural, "singular": name.to_lowercase()},
            "versions": [{
                "name": spec.version, "served": true, "storage": true,
                "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}},
            }],
        },
    });
    create_or_patch(cluster, &definition).await?;
    let began = Instant::now();
    while !is_served(&cluster.groups().await?, group, &plural) {
        if began.elapsed() > START_TIMEOUT {
            bail!("the cluster does not accept the kind {kind}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
