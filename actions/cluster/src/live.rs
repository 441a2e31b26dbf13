//! Reads the live state of clusters and services for the formulas of runbooks.

use crate::Cluster;
use crate::claims::ClaimUsers;
use crate::endpoints::Endpoints;
use futures::{StreamExt, stream};
use model::{LiveValues, Read};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

const AT_ONCE: usize = 16;
/// Timeout for services, so that a slow service does not delay other runs.
const SERVICE: Duration = Duration::from_secs(10);

/// Reads all values. The result does not contain reads that failed.
pub async fn read(cluster: &Cluster, reads: BTreeSet<Read>) -> LiveValues {
    let answers = stream::iter(reads).map(|read| async move { (read_one(cluster, &read).await, read) });
    let answers: Vec<_> = answers.buffer_unordered(AT_ONCE).collect().await;
    let mut live = LiveValues::new();
    for (answer, read) in answers {
        match answer {
            Ok(value) => drop(live.insert(read, value)),
            Err(why) => tracing::info!(cluster = cluster.name(), "{why}"),
        }
    }
    live
}

/// Reads one value. The error is shown to people and says which value could not be read.
pub async fn read_one(cluster: &Cluster, read: &Read) -> Result<Value, String> {
    let failed = |why: String| format!("cannot read {read}: {why}");
    match read {
        Read::Object(object) if object.api_version == "v1" && object.kind.eq_ignore_ascii_case("Secret") => {
            Err(failed("runbooks cannot read Secrets".into()))
        }
        Read::Object(object) => {
            let found = cluster.find(object).await.map_err(|error| failed(error.to_string()))?;
            Ok(found.unwrap_or_default())
        }
        Read::Endpoints(service) => {
            let found = Endpoints::read(cluster, service).await.map_err(|error| failed(error.to_string()))?;
            Ok(json!(found))
        }
        Read::Promql(query) => {
            let prometheus = cluster.prometheus().map_err(|error| failed(error.to_string()))?;
            let answer = prometheus.value(query, cluster.now()).await;
            let answer = answer.map_err(|error| failed(error.to_string()))?;
            if let Some(warning) = answer.warnings.into_iter().next() {
                return Err(failed(format!("the answer is incomplete: {warning}")));
            }
            answer.data.value().map(Value::from).ok_or_else(|| failed("the query returned no number".into()))
        }
        Read::Users(claim) => {
            let users = Box::pin(ClaimUsers::read(cluster, claim.namespace.as_deref())).await;
            Ok(users.map_err(|error| failed(error.to_string()))?.of(&claim.name).into())
        }
        Read::Get(address) => {
            let answer = timeout(SERVICE, cluster.read_service(address)).await;
            let answer = answer.map_err(|_| failed(format!("no answer within {} s", SERVICE.as_secs())))?;
            answer.map_err(|error| failed(error.to_string()))
        }
        Read::Answer(_) | Read::Header(..) => Err(failed("its value is only known during the run".into())),
    }
}
