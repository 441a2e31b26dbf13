//! A client for the HTTP API of a running Petrel.

use super::login::token;
use anyhow::{Context, Result, bail, ensure};
use app::cards::visible;
use connect::outside::{client_for, is_loopback};
use reqwest::StatusCode;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Maximum time for retries of a call. If the database is down, Petrel needs 10 s for each error
/// response.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const NO_TOKEN: &str = "You are not signed in. Type `petrel login`.\nScripts set PETREL_TOKEN to the token of an [[api.token]] in \
                                   petrel.toml, whose identity api:NAME must be in the policy file, such as:\n\n  \
                                   export PETREL_TOKEN=$(cat ci.token)";

/// Returns the body of a response, or an error if the status is not successful.
pub fn body_if_success((status, answer): (StatusCode, Value)) -> Result<Value> {
    let text = |name| visible::block(answer[name].as_str().unwrap_or_default());
    ensure!(status.is_success(), "{}: {}", text("title"), text("detail"));
    Ok(answer)
}

/// Whether a later call may succeed after a response with this status.
pub fn is_temporary(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

pub struct PetrelClient {
    http: reqwest::Client,
    base: String,
    token: String,
}

impl PetrelClient {
    /// Creates a client. Uses the token in `PETREL_TOKEN`, or the one that `petrel login` has
    /// stored.
    pub fn new(url: &str) -> Result<PetrelClient> {
        let token = token(url).context(NO_TOKEN)?;
        let mut http = client_for(url).timeout(Duration::from_secs(60));
        if url.starts_with("http://") && is_loopback(url) {
            // Reading the certificates of the system takes longer than most commands.
            http = http.tls_certs_only([]);
        }
        let http = http.build().context("cannot create an HTTP client")?;
        Ok(PetrelClient { http, base: format!("{}/api/v1", url.trim_end_matches('/')), token })
    }

    pub async fn get(&self, path: &str) -> Result<(StatusCode, Value)> {
        self.call(self.http.get(format!("{}{path}", self.base))).await
    }

    /// Reads a request. Retries without a time limit while Petrel is unreachable or busy.
    /// Fails if Petrel refuses the call, for example because the token has expired.
    pub async fn request(&self, id: &str) -> Result<Value> {
        body_if_success(self.get_with_retries(&format!("/requests/{id}")).await)
            .with_context(|| format!("cannot read request {id}, which may still run"))
    }

    /// Like `get`, but retries without a time limit while Petrel is unreachable or busy.
    pub async fn get_with_retries(&self, path: &str) -> (StatusCode, Value) {
        let mut failures = 0_u32;
        loop {
            match self.get(path).await {
                Ok(answer) if !is_temporary(answer.0) => return answer,
                _ => failures += 1,
            }
            if failures == 2 {
                eprintln!("Petrel does not answer; still waiting");
            }
            // The first retry comes at once, because another replica may answer it.
            if failures > 1 {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }

    pub async fn upload(&self, path: &str, file: Vec<u8>) -> Result<(StatusCode, Value)> {
        self.call(self.http.post(format!("{}{path}", self.base)).body(file)).await
    }

    async fn call(&self, call: reqwest::RequestBuilder) -> Result<(StatusCode, Value)> {
        let answer = call.bearer_auth(&self.token).send().await.with_context(|| {
            format!("Petrel does not answer at {}; set its address with --url or PETREL_URL", self.base)
        })?;
        let status = answer.status();
        let value = answer
            .json()
            .await
            .with_context(|| format!("{status}: this response is not from Petrel; check --url"))?;
        Ok((status, value))
    }

    pub async fn ask(&self, key: &str, body: &Value) -> Result<(StatusCode, Value)> {
        self.post("/ask", key, body).await
    }

    /// Retries the call for a few seconds while Petrel is busy or restarts. The idempotency key
    /// makes retries safe.
    pub async fn post(&self, path: &str, key: &str, body: &Value) -> Result<(StatusCode, Value)> {
        let (begun, mut last) = (Instant::now(), None);
        for pause in [0, 200, 500, 1000, 2000] {
            if begun.elapsed() > RETRY_TIMEOUT {
                break;
            }
            // Even an empty pause lasts until the next tick of the timer.
            if pause > 0 {
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            match self
                .call(
                    self.http.post(format!("{}{path}", self.base)).header("Idempotency-Key", key).json(body),
                )
                .await
            {
                Ok((status, answer)) if status != StatusCode::SERVICE_UNAVAILABLE => {
                    return Ok((status, answer));
                }
                other => last = Some(other),
            }
        }
        match last {
            Some(answer) => answer,
            None => bail!("the command was not sent"),
        }
    }
}

#[cfg(test)]
impl PetrelClient {
    /// Returns a client of a server with these routes.
    pub async fn of(router: axum::Router) -> PetrelClient {
        cluster::install_tls();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let http = reqwest::Client::builder().no_proxy().build().unwrap();
        PetrelClient { http, base, token: "token".into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_for_a_request_ends_when_the_token_has_expired() {
        let refuse = || async { (StatusCode::UNAUTHORIZED, r#"{"title": "No valid API token"}"#) };
        let api = PetrelClient::of(axum::Router::new().fallback(refuse)).await;
        let why = format!("{:#}", api.request("1").await.unwrap_err());
        assert!(why.contains("which may still run: No valid API token"), "{why}");
    }
}
