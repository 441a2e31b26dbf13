//! Runs programs on machines, if the configuration allows them.

use super::{pod, rotation};
use crate::{Cluster, ClusterError, Permit, is_dns_subdomain};
use connect::host::{ExecLimits, ExecOutput, HostConfig, HostTransport, ssh};
use connect::outside::CallError;
use model::ObjectRef;
use serde_json::{Value, json};

/// Returns a Node.
/// For a machine that only `[[cluster.host]]` names, returns an object with nothing but the name.
pub async fn machine(cluster: &Cluster, node: &ObjectRef) -> Result<Value, ClusterError> {
    match cluster.get(node).await {
        Err(ClusterError::NotFound { .. }) if cluster.hosts().iter().any(|host| host.lists(&node.name)) => {
            Ok(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node.name}}))
        }
        found => found,
    }
}

/// Fails if the configuration does not allow a command on a node. The error says what is missing.
pub fn check(cluster: &Cluster, node: &str, command: &[String]) -> Result<(), CallError> {
    let host = host(cluster, node)?;
    match command.first() {
        Some(program) if host.programs.contains(program) => Ok(()),
        program => Err(CallError::Failed(format!(
            "\"{}\" may not run on {node}; allowed: {}. See `programs` in [[cluster.host]]",
            program.map_or("", String::as_str).escape_debug(),
            host.programs.join(", ")
        ))),
    }
}

/// Returns the folders on a node in which `rotate-logs` may work.
pub fn log_folders<'a>(cluster: &'a Cluster, node: &str) -> Result<&'a [String], CallError> {
    host(cluster, node).map(|host| &host.log_folders[..])
}

/// Runs a program on the machine of a node, without root privileges. No shell interprets the
/// arguments. Pass the runner's `step` if the program changes something.
#[tracing::instrument(
    level = "debug", name = "run on host", skip_all, fields(otel.kind = "client", k8s.cluster.name = cluster.name())
)]
pub async fn run(
    cluster: &Cluster,
    permit: &Permit,
    node: &str,
    command: &[String],
    bounds: ExecLimits,
    step: Option<&str>,
) -> Result<ExecOutput, CallError> {
    permit.check_command().map_err(|error| CallError::Failed(error.to_string()))?;
    let host = host(cluster, node)?;
    // The scripts of `rotate-logs` may run in the allowed log folders without being in `programs`.
    let rotates = rotation::folder_of(command);
    if !rotates.is_some_and(|folder| rotation::is_in(folder, &host.log_folders)) {
        check(cluster, node, command)?;
    }
    let ran = match host.way().map_err(CallError::Failed)? {
        HostTransport::Ssh(ssh) => ssh::run(&ssh, &host.user, node, command, bounds).await,
        HostTransport::Pod(pod) => {
            pod::run(cluster, permit, (pod, &host.user), node, command, bounds, step).await
        }
    };
    ran.map_err(|error| error.of(node))
}

/// Stops the command that a crashed worker has started for a step, if the command runs in a pod.
pub async fn clean_up(cluster: &Cluster, permit: &Permit, node: &str, step: &str) {
    let Ok(Ok(HostTransport::Pod(pod))) = host(cluster, node).map(HostConfig::way) else { return };
    if let Err(error) = pod::clean_up(cluster, permit, pod, step).await {
        tracing::warn!(%error, node, "cannot delete the Job of a crashed worker; the cluster deletes it later");
    }
}

fn host<'a>(cluster: &'a Cluster, node: &str) -> Result<&'a HostConfig, CallError> {
    let host = cluster.hosts().iter().find(|host| host.fits(node) && is_dns_subdomain(node));
    host.ok_or_else(|| {
        CallError::Failed(format!(
            "commands cannot run on {}: no [[cluster.host]] of {} in petrel.toml matches this node",
            node.escape_debug(),
            cluster.name()
        ))
    })
}
