//! The admin API of a practice cluster, for tests that run the cluster in a separate process. It
//! has the paths `/practice/faults`, `/practice/exec`, `/practice/audit`, `/practice/calls`, and
//! `/practice/metrics` for Prometheus. It needs no token, because it is only on loopback.

use super::Answer;
use crate::cluster::Cluster;
use crate::exposition;
use crate::failure::Failure;
use crate::faults::FaultRequest;
use crate::pods::exec::Scripted;
use http::Method;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

pub(crate) fn answer(
    cluster: &Arc<Cluster>,
    method: &Method,
    path: &[String],
    body: &[u8],
) -> Result<Answer, Failure> {
    match (method.as_str(), path.get(1).map(String::as_str)) {
        ("POST", Some("faults")) => {
            let ask: FaultRequest = serde_json::from_slice(body)
                .map_err(|error| Failure::bad_request(format!("cannot read the faults: {error}")))?;
            cluster.faults.apply(&ask);
            if let Some(ms) = ask.refuse_for_ms {
                let cluster = cluster.clone();
                tokio::spawn(async move {
                    // Let the server first send the answer to this call.
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    cluster.faults.refuse(true);
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                    cluster.faults.refuse(false);
                });
            }
            Ok(Answer::Json(200, json!({"ok": true})))
        }
        ("POST", Some("exec")) => {
            let scripted: Vec<Scripted> = serde_json::from_slice(body)
                .map_err(|error| Failure::bad_request(format!("cannot read the answers: {error}")))?;
            cluster.programs.set(move |exec| {
                let line = exec.command.join(" ");
                let found = scripted.iter().find(|one| line.contains(&one.contains));
                found.map(|one| one.answer.clone())
            });
            Ok(Answer::Json(200, json!({"ok": true})))
        }
        ("GET", Some("calls")) => Ok(Answer::Json(200, json!(cluster.faults.calls()))),
        ("GET", Some("audit")) => {
            let entries = cluster.lock().trail.entries();
            Ok(Answer::Json(200, json!(entries)))
        }
        ("GET", Some("metrics")) => {
            let now = cluster.now().as_millisecond() as f64 / 1000.0;
            Ok(Answer::Text(exposition::page(cluster, now)))
        }
        _ => Err(Failure::no_resource()),
    }
}
