//! Runs one program on a node without SSH, in a short-lived pod.
//! The pod sees the node's files and network.
//! The pod belongs to a Job with a deadline, so the cluster deletes it even if Petrel crashes.

use crate::Verb::{Create, Delete, Get, List};
use crate::objects::{text, warnings_about};
use crate::{Cluster, ClusterError, EVENTS, JOBS, NODES, POD_EXEC, PODS, Permit, Right, may};
use connect::host::{ExecLimits, ExecOutput, PodConfig};
use connect::outside::CallError;
use model::{Kind, ObjectRef};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;
use text::mask::redact;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

/// Maximum time until the pod runs. The node may have to pull its image first.
const STARTS: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The folder in the pod that contains the files of the node.
const FILES: &str = "/host";

/// Returns the Kubernetes permissions that Petrel needs for these pods.
pub fn rights() -> Vec<Right> {
    let jobs = may([Get, Create, Delete], [JOBS]);
    [jobs, may([Get], [NODES]), may([List], [PODS, EVENTS]), may([Get, Create], [POD_EXEC])].concat()
}

/// Returns the name of the Job for a step.
/// The same step always gives the same name, so the cluster refuses a second Job for it.
fn name_of(step: &str) -> String {
    format!("petrel-host-{}", hex::encode(&Sha256::digest(step)[..16]))
}

/// Deletes the Job that a crashed worker has left for a step, together with its pod.
pub async fn clean_up(
    cluster: &Cluster,
    permit: &Permit,
    config: &PodConfig,
    step: &str,
) -> Result<(), ClusterError> {
    let cluster = cluster.as_petrel();
    let job = Kind::Job.object(Some(&config.namespace), name_of(step));
    let Some(found) = cluster.find(&job).await? else { return Ok(()) };
    let uid = found["metadata"]["uid"].as_str().map(String::from);
    cluster.delete(permit, &ObjectRef { uid, ..job }, None).await
}

/// Runs a command in a new pod on the node. Fails if the node does not exist.
/// `step` gives the pod its name, see [`name_of`].
pub async fn run(
    cluster: &Cluster,
    permit: &Permit,
    (config, user): (&PodConfig, &str),
    node: &str,
    command: &[String],
    bounds: ExecLimits,
    step: Option<&str>,
) -> Result<ExecOutput, CallError> {
    let not_sent = |error: ClusterError| {
        CallError::NotSent(match error {
            ClusterError::Conflict { .. } => {
                "an earlier pod for this step still exists; the cluster deletes it within minutes".into()
            }
            error => error.to_string(),
        })
    };
    // Petrel creates the pod with its own permissions, so people need no permission for it.
    let cluster = cluster.as_petrel();
    let node = cluster.get(&Kind::Node.object(None, node)).await.map_err(not_sent)?;
    let name = match step {
        Some(step) => name_of(step),
        None => format!("petrel-host-{}", uuid::Uuid::new_v4().simple()),
    };
    let job = job(config, &name, &node, STARTS + bounds.takes);
    let object = ObjectRef::of(&job);
    // Create the Job in a separate task, which finishes even if the caller stops waiting.
    // Otherwise, the Job could exist without a `Temporary` that deletes it.
    let create = async move {
        let uid =
            cluster.create(&Permit::for_own_object(&object), &object, &job).await?["metadata"]["uid"].take();
        let job = ObjectRef { uid: uid.as_str().map(String::from), ..object };
        Ok::<_, ClusterError>(Temporary { job, cluster })
    };
    let created = tokio::spawn(create.in_current_span()).await;
    let job = created.map_err(|error| CallError::NotSent(error.to_string()))?.map_err(not_sent)?;
    let pod = job.pod().await?;
    // Only `chroot` runs as root. It drops all privileges before it starts the program.
    let enter = ["chroot".to_string(), format!("--userspec={user}"), FILES.to_string()];
    let command = [&enter[..], command].concat();
    job.cluster.exec(permit, &pod, None, &command, bounds).await.map_err(|error| match error {
        ClusterError::Unreachable { why, .. } => CallError::Lost(why),
        error => CallError::Failed(error.to_string()),
    })
}

/// A Job that Petrel deletes when this value is dropped, even if the caller stops waiting.
struct Temporary {
    cluster: Cluster,
    job: ObjectRef,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let (cluster, job) = (self.cluster.clone(), self.job.clone());
        tokio::spawn(async move {
            if let Err(error) = cluster.delete(&Permit::for_own_object(&job), &job, None).await {
                tracing::warn!(%error, job = job.name, "cannot delete a Job; the cluster deletes it later");
            }
        });
    }
}

impl Temporary {
    /// Waits until the pod runs, and returns it. The error says why the pod does not run.
    async fn pod(&self) -> Result<ObjectRef, CallError> {
        let Temporary { cluster, job } = self;
        let (namespace, labels) = (job.namespace.as_deref(), format!("job-name={}", job.name));
        let give_up = Instant::now() + STARTS;
        while Instant::now() < give_up {
            sleep(LOOK_EVERY).await;
            let pods = cluster.list("v1", "Pod", namespace, Some(&labels), None, 1).await;
            let why = match pods.map_err(|error| CallError::NotSent(error.to_string()))?.first() {
                Some(pod) => {
                    let state = &pod["status"]["containerStatuses"][0]["state"];
                    if state["running"].is_object() {
                        return Ok(ObjectRef::of(pod));
                    }
                    // A message on the container or the pod indicates a problem. A normal start
                    // produces none.
                    state["waiting"]["message"]
                        .as_str()
                        .or(pod["status"]["message"].as_str())
                        .map(String::from)
                }
                // If there is no pod, the cluster may have refused it.
                None => {
                    let warnings = warnings_about(cluster, job)
                        .await
                        .map_err(|error| CallError::NotSent(error.to_string()))?;
                    // Do not quote the warning: readers of a request can lack `events` (G13).
                    warnings.events.last().map(|warning| {
                        let why = redact(&text(warning, "/message"));
                        tracing::warn!(job = job.name, why, "the cluster refused the pod of a command");
                        format!(
                            "the cluster refused it; Petrel's log and the events of Job {} say why",
                            job.name
                        )
                    })
                }
            };
            if let Some(why) = why {
                return Err(CallError::NotSent(format!("the command's pod cannot start: {why}")));
            }
        }
        Err(CallError::NotSent(format!("the command's pod did not start within {} s", STARTS.as_secs())))
    }
}

fn job(config: &PodConfig, name: &str, node: &Value, lives: Duration) -> Value {
    let metadata = &node["metadata"];
    let owner = json!({
        "apiVersion": "v1", "kind": "Node", "name": metadata["name"], "uid": metadata["uid"], "controller": true
    });
    let security = json!({
        "runAsUser": 0,
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"], "add": ["SYS_CHROOT", "SETUID", "SETGID"]},
        "seccompProfile": {"type": "RuntimeDefault"},
        // Without this SELinux type, SELinux hides the files of the node.
        "seLinuxOptions": {"type": "spc_t"},
    });
    let container = json!({
        "name": "host",
        "image": config.image,
        "command": ["sleep", "infinity"],
        "securityContext": security,
        "volumeMounts": [{"name": "files", "mountPath": FILES, "mountPropagation": "HostToContainer"}],
    });
    let pod = json!({
        "nodeName": metadata["name"],
        "tolerations": [{"operator": "Exists"}],
        // A node with a full disk only starts pods of this priority.
        "priorityClassName": "system-node-critical",
        // Use the node's own network, in case its pod network is broken.
        "hostNetwork": true,
        "automountServiceAccountToken": false,
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 1,
        "containers": [container],
        "volumes": [{"name": "files", "hostPath": {"path": "/"}}],
    });
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": name,
            "namespace": config.namespace,
            "ownerReferences": [owner],
        },
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": lives.as_secs(),
            "ttlSecondsAfterFinished": 60,
            "template": {"spec": pod},
        },
    })
}
