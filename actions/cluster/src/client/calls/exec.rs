//! Runs commands in containers, through the exec API over a WebSocket.
//! The first byte of each message is the number of its channel (KEP-4006).

use super::permit::Permit;
use crate::client::error::{ClusterError, Result};
use crate::client::kinds::path;
use crate::client::registry::Cluster;
use crate::client::transport::answer;
use connect::host::{ExecLimits, ExecOutput};
use futures::StreamExt;
use kube::client::Connection;
use model::ObjectRef;
use serde_json::Value;
use text::json::items;
use text::mask::redact;
use text::secret::hide;
use tokio_tungstenite::tungstenite::Message;

const STDOUT: u8 = 1;
const STDERR: u8 = 2;
/// The channel that sends the final `Status` object.
const STATUS: u8 = 3;

/// Returns the output if the command succeeded.
pub fn output_of(ran: ExecOutput) -> Result<String> {
    if ran.code == 0 {
        return Ok(ran.stdout);
    }
    let said = if ran.stderr.trim().is_empty() { &ran.stdout } else { &ran.stderr };
    let said: String = redact(said.trim()).chars().take(300).collect();
    let colon = if said.is_empty() { "" } else { ": " };
    Err(ClusterError::Command { message: format!("the command ended with code {}{colon}{said}", ran.code) })
}

impl Cluster {
    /// Runs a command in a container of a pod, without a shell.
    /// `container` may be omitted if the pod has only one.
    /// The pod is identified by name only, so callers may have to check its uid first.
    /// After the error `Unreachable`, the command may have run.
    #[tracing::instrument(
        level = "debug", skip_all, fields(otel.kind = "client", k8s.cluster.name = self.name())
    )]
    pub async fn exec(
        &self,
        permit: &Permit,
        pod: &ObjectRef,
        container: Option<&str>,
        command: &[String],
        bounds: ExecLimits,
    ) -> Result<ExecOutput> {
        permit.check_command()?;
        let mut pairs: Vec<(&str, String)> = command.iter().map(|word| ("command", word.clone())).collect();
        pairs.extend(container.map(|name| ("container", name.to_string())));
        pairs.extend(["stdout", "stderr"].map(|stream| (stream, "true".to_string())));
        let path = format!("{}/exec{}", self.path_of(pod).await?, path::query(&pairs));
        let node_turn = self.turn_to_ask_node().await?;
        let (turn, client) = self.ready(self.timeout()).await?;
        let request = self.in_the_name_of_user(http::Request::get(&path));
        let request = request
            .header(http::header::USER_AGENT, crate::client::transport::connect::USER_AGENT)
            .body(Vec::new());
        let request =
            request.map_err(|error| self.general_error(format!("cannot build a request: {error}")))?;
        let what = format!("Pod {}", pod.name);
        let connection = match tokio::time::timeout(self.timeout(), client.connect(request)).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(kube::Error::Api(status))) => {
                self.record_response();
                let body = serde_json::to_vec(&*status).unwrap_or_default();
                // Every API server serves pods, so its own 404 names the missing pod.
                if status.code == 404 && !crate::client::transport::gateway::names_missing_object(&body) {
                    return Err(self.lost_route());
                }
                return Err(answer::refusal(self.name(), &what, &Value::Null, status.code, &body, false));
            }
            Ok(Err(error)) => return Err(self.record_call_error(&error)),
            Err(_) => return Err(self.silent_node(&what, self.timeout())),
        };
        self.record_response();
        // Release the slots, so that other calls do not wait for a long command.
        drop((turn, node_turn));
        match tokio::time::timeout(bounds.takes, read(connection, bounds.prints)).await {
            Ok(Ok(executed)) => Ok(executed),
            Ok(Err(Broken::Refused(message))) => Err(ClusterError::Command { message: hide(&message) }),
            Ok(Err(Broken::Lost(why))) => Err(self.unreachable(why)),
            Err(_) => {
                let limit = bounds.takes.as_secs();
                Err(self.unreachable(format!("the command was still running after {limit} s")))
            }
        }
    }
}

enum Broken {
    /// The command did not run, or printed too much.
    Refused(String),
    /// The connection closed before the command finished.
    Lost(String),
}

async fn read(connection: Connection, prints: usize) -> Result<ExecOutput, Broken> {
    let mut stream = connection.into_stream();
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    while let Some(message) = stream.next().await {
        let Ok(message) = message
            .inspect_err(|error| tracing::info!(%error, "lost the connection to a command in a container"))
        else {
            break;
        };
        let bytes = match message {
            Message::Binary(bytes) => bytes,
            Message::Close(_) => break,
            _ => continue,
        };
        match bytes.split_first() {
            Some((&STDOUT, more)) => stdout.extend_from_slice(more),
            Some((&STDERR, more)) => stderr.extend_from_slice(more),
            Some((&STATUS, status)) => {
                let code = ended(status).map_err(Broken::Refused)?;
                let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
                return Ok(ExecOutput { code, stdout: text(stdout), stderr: text(stderr) });
            }
            _ => {}
        }
        if stdout.len() + stderr.len() > prints {
            return Err(Broken::Refused(format!("the command printed more than {prints} bytes")));
        }
    }
    Err(Broken::Lost("the connection closed before the command finished".into()))
}

/// Returns the exit code from a `Status`, or why the command did not run.
fn ended(status: &[u8]) -> Result<i32, String> {
    let status: Value = serde_json::from_slice(status)
        .map_err(|error| format!("cannot read the command's exit status: {error}"))?;
    if status["status"] == "Success" {
        return Ok(0);
    }
    let causes = items(&status["details"]["causes"]);
    let code =
        causes.filter(|cause| cause["reason"] == "ExitCode").find_map(|cause| cause["message"].as_str());
    match code.and_then(|code| code.parse().ok()) {
        Some(code) => Ok(code),
        None => Err(status["message"].as_str().unwrap_or("the command did not run").to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_command_hides_a_secret_in_utf_16() {
        let stderr = "password=hunter2".chars().flat_map(|letter| [letter, '\0']).collect();
        let error = output_of(ExecOutput { code: 1, stdout: String::new(), stderr }).unwrap_err().to_string();
        assert!(error.contains("password=(hidden)"), "{error:?}");
    }

    #[test]
    fn a_status_contains_the_exit_code_or_the_reason_for_not_running() {
        assert_eq!(ended(br#"{"metadata":{},"status":"Success"}"#), Ok(0));
        let failed = br#"{"status":"Failure","reason":"NonZeroExitCode","message":"command terminated","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}"#;
        assert_eq!(ended(failed), Ok(3));
        let missing = br#"{"status":"Failure","reason":"InternalError","message":"executable file not found in $PATH","code":500}"#;
        assert_eq!(ended(missing), Err("executable file not found in $PATH".into()));
        assert!(ended(b"what").is_err());
    }
}
