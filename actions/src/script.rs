//! Runs the commands of healing rules in the sandbox, in a pod, or on a node's operating system.
//! Petrel writes each command to the audit log before it starts, because a timeout or a crash can
//! interrupt it. A second entry has the result, with a hash of the output.
//! The output itself is not logged, because it may contain secrets.

use cluster::views::Pod;
use cluster::{Cluster, ClusterError, Permit, host};
use connect::host::{ExecLimits, ExecOutput};
use connect::outside::CallError;
use ledger::{Ledger, LedgerError};
use model::{Actor, Kind, entry_kind};
use sandbox::{LayerState, RunReport, Sandbox, ScriptEnd};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::time::{Duration, Instant};
use text::secret::hide_typed;
use text::shorten::truncate_error;

/// Limits for commands in pods and on hosts. They equal the defaults of the sandbox.
const BOUNDS: ExecLimits = ExecLimits { takes: Duration::from_secs(4), prints: 64 << 10 };
/// The kind of the audit log entry before a command.
const STARTED: &str = "script.started";

#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    #[error("cannot split the command into words: {0}")]
    Words(#[from] shell_words::ParseError),
    #[error(transparent)]
    Sandbox(#[from] sandbox::Error),
    #[error("the command {}", ended(.0))]
    Ended(ScriptEnd),
    #[error(transparent)]
    Pod(#[from] ClusterError),
    #[error(transparent)]
    Host(#[from] CallError),
    #[error(transparent)]
    Record(#[from] LedgerError),
}

/// Runs a command in the sandbox and returns its output.
/// Splits the line into words like a shell, but starts no shell.
pub async fn run_in_sandbox(
    ledger: &Ledger,
    sandbox: &Sandbox,
    actor: &Actor,
    line: &str,
) -> Result<String, ScriptError> {
    let words = shell_words::split(line)?;
    let now = ledger.now();
    ledger.audit().record(STARTED, actor.as_str(), None, &json!({"command": hide_typed(line)}), now).await?;
    let ran = match sandbox.run(&words).await {
        Ok(ran) => ran,
        Err(error) => {
            let body = json!({"command": hide_typed(line), "why": error.to_string()});
            ledger.audit().record(entry_kind::SCRIPT_REFUSED, actor.as_str(), None, &body, now).await?;
            return Err(error.into());
        }
    };
    ledger.audit().record("script.ran", actor.as_str(), None, &entry(line, &ran), now).await?;
    match ran.ended {
        ScriptEnd::Exited(0) => Ok(ran.stdout.text()),
        other => Err(ScriptError::Ended(other)),
    }
}

/// A container in a cluster, where a command runs.
pub struct ExecTarget<'a> {
    pub cluster: &'a Cluster,
    pub namespace: &'a str,
    pub pod: &'a str,
    /// The container's name. `None` means the pod's default container.
    pub container: Option<&'a str>,
}

/// Runs a command in a container and returns its output.
pub async fn run_in_pod(
    ledger: &Ledger,
    place: ExecTarget<'_>,
    actor: &Actor,
    line: &str,
) -> Result<String, ScriptError> {
    let words = shell_words::split(line)?;
    let (now, began) = (ledger.now(), Instant::now());
    let pod = Kind::Pod.object(Some(place.namespace), place.pod);
    // The API server chooses a container itself only if the pod has no other.
    let seen = if place.container.is_none() { Some(place.cluster.view::<Pod>(&pod).await?) } else { None };
    let container = place.container.or_else(|| seen.as_ref()?.default_container());
    let body = json!({
        "command": hide_typed(line), "cluster": place.cluster.name(), "namespace": place.namespace, "pod": place.pod,
        "container": container,
    });
    ledger.audit().record(STARTED, actor.as_str(), None, &body, now).await?;
    let ran = place.cluster.exec(&Permit::for_command(), &pod, container, &words, BOUNDS).await;
    ledger.audit().record("script.ran", actor.as_str(), None, &with_result(body, &ran, began), now).await?;
    Ok(cluster::output_of(ran?)?)
}

/// Runs a command on a node's operating system and returns its output.
pub async fn run_on_host(
    ledger: &Ledger,
    cluster: &Cluster,
    node: &str,
    actor: &Actor,
    line: &str,
) -> Result<String, ScriptError> {
    let words = shell_words::split(line)?;
    let (now, began) = (ledger.now(), Instant::now());
    let body = json!({"command": hide_typed(line), "cluster": cluster.name(), "node": node});
    ledger.audit().record(STARTED, actor.as_str(), None, &body, now).await?;
    let run = async {
        host::check(cluster, node, &words)?;
        // An alert can name any machine, and SSH may also reach those of other clusters.
        let machine = host::machine(cluster, &Kind::Node.object(None, node)).await;
        machine.map_err(|error| CallError::NotSent(error.to_string()))?;
        host::run(cluster, &Permit::for_command(), node, &words, BOUNDS, None).await
    };
    let ran = Box::pin(run).await;
    ledger.audit().record("script.ran", actor.as_str(), None, &with_result(body, &ran, began), now).await?;
    Ok(cluster::output_of(ran?)?)
}

/// Adds the result of a command to its audit log entry: exit code and output hash, or the error.
fn with_result<E: ToString>(mut body: Value, ran: &Result<ExecOutput, E>, began: Instant) -> Value {
    body["duration_ms"] = (began.elapsed().as_millis() as u64).into();
    match ran {
        Ok(ran) => {
            body["code"] = ran.code.into();
            let both = Sha256::new().chain_update(&ran.stdout).chain_update(&ran.stderr);
            body["output_sha256"] = hex::encode(both.finalize()).into();
            body["output_bytes"] = (ran.stdout.len() + ran.stderr.len()).into();
        }
        Err(error) => body["why"] = truncate_error(&error.to_string()).into(),
    }
    body
}

/// Returns the audit log entry for a command in the sandbox.
fn entry(line: &str, ran: &RunReport) -> Value {
    let missing: Vec<String> = ran
        .layers
        .iter()
        .filter_map(|(layer, standing)| match standing {
            LayerState::Active => None,
            LayerState::Missing(why) => Some(format!("{layer}: {why}")),
        })
        .collect();
    let in_force = ran.layers.iter().filter(|(_, standing)| **standing == LayerState::Active);
    let in_force: Vec<String> = in_force.map(|(layer, _)| layer.to_string()).collect();
    json!({
        "command": hide_typed(line),
        "sha256": hex::encode(ran.script_sha256),
        "ended": ran.ended,
        "duration_ms": ran.duration.as_millis() as u64,
        "layers": in_force,
        "missing": missing,
        "remarks": ran.remarks,
        "output_sha256": hex::encode(ran.output_sha256),
        "output_bytes": ran.stdout.bytes.len() + ran.stderr.bytes.len(),
    })
}

/// Describes how a command ended. Completes the text "the command ...".
fn ended(ended: &ScriptEnd) -> String {
    match ended {
        ScriptEnd::Exited(code) => format!("ended with code {code}"),
        ScriptEnd::Signalled(signal) => format!("was killed by signal {signal}"),
        ScriptEnd::Deadline => "took too long; [sandbox.limits] deadline sets the limit".into(),
        ScriptEnd::Output => {
            "printed too much; [sandbox.limits] output_bytes and output_lines set the limits".into()
        }
        ScriptEnd::NotStarted(why) => format!("did not start: {why}"),
    }
}
