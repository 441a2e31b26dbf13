//! Calls an HTTP service and reads its response.

use super::config::{EndpointConfig, SecretKey};
use super::login::{self, ServiceRoute};
use crate::outside;
use crate::outside::CallError;
use http::header::AUTHORIZATION;
use http::{Method, StatusCode};
use serde_json::{Map, Value};
use std::time::Duration;
use text::error::error_chain;
use text::json;
use text::mask::Secrets;

/// Timeout of a call. It is long, because some services respond only when the work is done.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a response in bytes.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

pub struct Endpoint {
    config: EndpointConfig,
    route: ServiceRoute,
    /// The HTTP client. The first call creates it, because it has to read certificates.
    client: tokio::sync::OnceCell<reqwest::Client>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EndpointResponse {
    /// Response headers. Their names are in lower case.
    pub headers: Map<String, Value>,
    /// The response body. A text if the service did not send JSON, null if it sent nothing.
    pub body: Value,
}

struct FailedCall {
    /// `None` if no complete response has arrived.
    status: Option<StatusCode>,
    error: CallError,
}

impl From<CallError> for FailedCall {
    fn from(error: CallError) -> FailedCall {
        FailedCall { status: None, error }
    }
}

impl Endpoint {
    /// Creates the endpoint without reading files or connecting.
    pub fn new(config: EndpointConfig) -> Endpoint {
        Endpoint { config, route: ServiceRoute::Direct, client: tokio::sync::OnceCell::new() }
    }

    /// Lets the calls use the proxy of the environment.
    pub fn allow_proxy(self) -> Endpoint {
        Endpoint { route: ServiceRoute::MayUseProxy, ..self }
    }

    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// Returns the namespaces whose objects may be the target of a runbook that calls the service.
    /// Returns `None` if the configuration sets no limit and has no default.
    pub fn namespaces(&self) -> Option<Vec<String>> {
        self.config.allowed_namespaces()
    }

    /// Fails if a runbook whose target is in this namespace may not call the service. The policy
    /// sees only the target, so any object could otherwise serve as a decoy.
    pub fn check_namespace(&self, namespace: &str) -> Result<(), CallError> {
        match self.namespaces() {
            Some(allowed) if !allowed.iter().any(|one| one == "*" || one == namespace) => {
                Err(CallError::Failed(format!(
                    "the service {} is not for targets in the namespace {namespace}; \
                 see `namespaces` of its [[cluster.endpoint]] in petrel.toml",
                    self.name()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Returns the Secret whose content `Endpoint::call` needs.
    pub fn secret(&self) -> Option<&SecretKey> {
        self.config.secret.as_ref()
    }

    /// Calls the service. `secret` is the content of the configured Secret.
    /// `path` is appended to the configured URL, with its query: `/_cluster/health`.
    /// If `body` is null, sends no body. An error shows none of the secrets `in_body`.
    #[tracing::instrument(
        level = "debug", name = "call service", skip_all,
        fields(otel.kind = "client", http.request.method = %method, peer.service = self.name())
    )]
    pub async fn call(
        &self,
        secret: Option<&str>,
        method: Method,
        path: &str,
        body: &Value,
        in_body: &Secrets,
    ) -> Result<EndpointResponse, CallError> {
        self.send(secret, method, path, body, in_body).await.map_err(|failed| failed.error.of(self.name()))
    }

    /// Sends a `GET`. Returns `None` if the service answers 404.
    pub async fn find(&self, path: &str) -> Result<Option<EndpointResponse>, CallError> {
        match self.send(None, Method::GET, path, &Value::Null, &Secrets::default()).await {
            Ok(response) => Ok(Some(response)),
            Err(FailedCall { status: Some(StatusCode::NOT_FOUND), .. }) => Ok(None),
            Err(failed) => Err(failed.error.of(self.name())),
        }
    }

    async fn send(
        &self,
        secret: Option<&str>,
        method: Method,
        path: &str,
        body: &Value,
        in_body: &Secrets,
    ) -> Result<EndpointResponse, FailedCall> {
        let login = self.config.login_without_secret();
        let client =
            self.client.get_or_try_init(|| login.client(self.route)).await.map_err(CallError::Failed)?;
        let url = format!("{}{path}", self.config.url.trim_end_matches('/'));
        let can_repeat = method == Method::GET;
        let mut request = client.request(method, url).timeout(TIMEOUT);
        let header = match secret {
            Some(secret) => login::header(self.config.user.as_deref(), secret).map(Some),
            None => login.authorization().await,
        };
        let header = header.map_err(CallError::Failed)?;
        if let Some(header) = &header {
            request = request.header(AUTHORIZATION, header);
        }
        if !body.is_null() {
            request = request.json(body);
        }
        let lost = |error: reqwest::Error| {
            let why = if error.is_timeout() {
                format!("no answer within {} s", TIMEOUT.as_secs())
            } else {
                // Leave out the address, because it can contain values that people must not see.
                error_chain(&error.without_url())
            };
            CallError::Lost(why)
        };
        let mut response = match request.send().await {
            Ok(response) => response,
            Err(error) if error.is_connect() || error.is_builder() => {
                return Err(CallError::NotSent(error_chain(&error.without_url())).into());
            }
            Err(error) => return Err(lost(error).into()),
        };
        let Some(text) = outside::body(&mut response, MAX_RESPONSE_BYTES).await.map_err(lost)? else {
            let why = format!("the answer is larger than {} MiB", MAX_RESPONSE_BYTES >> 20);
            return Err(if can_repeat { CallError::Failed(why) } else { CallError::Lost(why) }.into());
        };
        let status = response.status();
        if status.is_success() {
            return Ok(EndpointResponse { headers: headers(&response), body: read(&text) });
        }
        let text = login::hide_credentials(&String::from_utf8_lossy(&text), header.as_ref());
        let said: String = in_body.hide(text.trim()).chars().take(300).collect();
        let why = format!("answered {} {said}", status.as_u16()).trim_end().to_string();
        let error = match status {
            StatusCode::TOO_MANY_REQUESTS => CallError::NotSent(why),
            // After a server error the result is unknown, because the service may have done its
            // work before it failed.
            status if status.is_server_error() => CallError::Lost(why),
            // A gateway can time out after it has forwarded a write.
            status if !can_repeat && matches!(status.as_u16(), 408 | 499) => CallError::Lost(why),
            _ => CallError::Failed(why),
        };
        Err(FailedCall { status: Some(status), error })
    }
}

fn headers(response: &reqwest::Response) -> Map<String, Value> {
    let headers = response.headers().iter();
    headers.filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.into()))).collect()
}

fn read(text: &[u8]) -> Value {
    match text {
        [] => Value::Null,
        text => json::read(text).unwrap_or_else(|_| String::from_utf8_lossy(text).into()),
    }
}
