//! Sends reports and heartbeats to Petrel, and asks it for rules.

use super::{
    shared::AgentState,
    spool::{Spool, UnsentReport},
};
use crate::report::RuleSet;
use backon::{BackoffBuilder, ExponentialBuilder};
use reqwest::{Client, RequestBuilder, StatusCode, redirect::Policy};
use std::{fs, sync::atomic::Ordering, time::Duration};

/// How often the agent asks for new rules.
const RULES: Duration = Duration::from_secs(5);
const HEARTBEAT: Duration = Duration::from_secs(60);
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The longest delay between two attempts to send a report.
const PATIENCE: Duration = Duration::from_secs(30);

/// The address of Petrel's webhook for log patrol.
#[derive(Clone, Debug)]
pub struct Address {
    /// Example: `https://petrel.example.org/hook/patrol/nodes`
    pub url: String,
    pub token: String,
}

/// Creates the client for Petrel. It follows no redirect, which would turn a POST into a GET. The
/// agent would take its success for the receipt of the report.
pub fn client() -> Result<Client, String> {
    let http = Client::builder().redirect(Policy::none()).timeout(Duration::from_secs(30));
    http.build().map_err(|error| describe(&error))
}

/// Sends unsent reports in order, until the agent has finished.
pub async fn send(http: &Client, to: &Address, spool: &Spool, shared: &AgentState) {
    let backoff = ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(PATIENCE);
    let mut pauses = None;
    loop {
        // Load the flag first, because the reader may add a last report just before it finishes.
        let is_finished = shared.finished.load(Ordering::Relaxed);
        let Some(UnsentReport { path, body }) = spool.oldest() else {
            if is_finished {
                return;
            }
            let _ = tokio::time::timeout(PATIENCE, shared.reported.notified()).await;
            continue;
        };
        let call = http.post(&to.url).header("content-type", "application/json").body(body);
        match answer(call, to).await {
            Ok(_) => pauses = None,
            // Do not retry: Petrel would refuse the same report again.
            Err((
                Some(
                    StatusCode::BAD_REQUEST
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY,
                ),
                why,
            )) => {
                tracing::error!(why, "Petrel refused a report, which is now lost");
            }
            Err((_, why)) => {
                if shared.finished.load(Ordering::Relaxed) {
                    return;
                }
                let pauses = pauses.get_or_insert_with(|| {
                    tracing::warn!(why, "cannot reach Petrel; the agent keeps reports and sends them later");
                    backoff.without_max_times().build()
                });
                tokio::time::sleep(pauses.next().unwrap_or(PATIENCE)).await;
                continue;
            }
        }
        let Some(path) = path else {
            spool.clear_memory();
            continue;
        };
        if let Err(error) = fs::remove_file(&path) {
            tracing::error!(%error, path = %path.display(), "cannot delete a report that was sent");
            tokio::time::sleep(PATIENCE).await;
        }
    }
}

/// Asks Petrel for new rules every few seconds. Never returns.
pub async fn poll_rules(http: &Client, from: &Address, shared: &AgentState) {
    let (mut version, mut has_failed) = (None::<String>, false);
    loop {
        let call = http.get(&from.url).query(&[("version", &version)]);
        let rules = answer(call, from).await.and_then(|body| match body.is_empty() {
            true => Ok(None),
            false => {
                serde_json::from_slice::<RuleSet>(&body).map(Some).map_err(|error| (None, error.to_string()))
            }
        });
        if let Err((_, why)) = &rules
            && !has_failed
        {
            tracing::warn!(why, "cannot get rules from Petrel; the old ones stay in force");
        }
        has_failed = rules.is_err();
        if let Ok(Some(rules)) = rules {
            version = Some(rules.version.clone());
            shared.offer(rules);
        }
        tokio::time::sleep(RULES).await;
    }
}

/// Tells Petrel every minute that the agent on this node runs. Never returns.
pub async fn send_heartbeats(http: &Client, to: &Address, node: &str) {
    loop {
        // Petrel itself reports missing heartbeats, so a failure needs no line in the log.
        let _ = answer(http.head(&to.url).query(&[("node", node)]), to).await;
        tokio::time::sleep(HEARTBEAT).await;
    }
}

/// Sends a request to Petrel and returns the body of the response. An error contains the reason,
/// and the HTTP status if there was a response.
async fn answer(call: RequestBuilder, at: &Address) -> Result<Vec<u8>, (Option<StatusCode>, String)> {
    let failed = |error: reqwest::Error| (None, describe(&error));
    let answer = call.bearer_auth(&at.token).send().await.map_err(failed)?;
    let status = answer.status();
    let body = answer.bytes().await.map_err(failed)?;
    if status.is_success() {
        return Ok(body.to_vec());
    }
    let text = String::from_utf8_lossy(&body[..body.len().min(300)]).into_owned();
    Err((Some(status), format!("{status}: {text}")))
}

/// Returns an error text with all its causes, which reqwest leaves out.
pub fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};

    #[tokio::test]
    async fn a_heartbeat_names_the_node() {
        #[expect(deprecated, reason = "ring has no post-quantum key exchange; see deny.toml")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let to =
            Address { url: format!("http://{}/hook", listener.local_addr().unwrap()), token: "x".into() };
        let first_line =
            move || BufReader::new(listener.accept().unwrap().0).lines().next().unwrap().unwrap();
        let http = client().unwrap();
        tokio::select! {
            () = send_heartbeats(&http, &to, "db-1") => panic!("the heartbeats have ended"),
            line = tokio::task::spawn_blocking(first_line) => assert_eq!(line.unwrap(), "HEAD /hook?node=db-1 HTTP/1.1"),
        }
    }

    #[tokio::test]
    async fn a_redirect_is_not_taken_for_a_receipt() {
        #[expect(deprecated, reason = "ring has no post-quantum key exchange; see deny.toml")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let to = Address { url: format!("http://{}/", listener.local_addr().unwrap()), token: "x".into() };
        std::thread::spawn(move || {
            for status in ["302 Found\r\nlocation: /sign-in", "200 OK"] {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
                    .unwrap();
            }
        });
        let (status, _) = answer(client().unwrap().post(&to.url), &to).await.unwrap_err();
        assert_eq!(status, Some(StatusCode::FOUND));
    }
}
