//! Creates a client from the configuration of a cluster.

use super::bounded::{BoundedBody, send_bounded};
use super::page_size::PageSizes;
use crate::client::config::ClusterConfig;
use crate::client::kubeconfig::MergedKubeconfig;
use base64::{Engine, prelude::BASE64_STANDARD};
use connect::endpoint::hide_secret;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper_util::client::proxy::matcher::Matcher;
use jiff::Timestamp;
use kube::client::{AuthError, Body};
use kube::config::{AuthInfo, KubeConfigOptions};
use kube::{Client, Config};
use rustix::process::{Pid, Signal, kill_process_group};
use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};
use std::process::Stdio;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use text::error::error_chain;
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// The `User-Agent` that identifies Petrel in the cluster's audit log.
pub(in crate::client) const USER_AGENT: &str = concat!("petrel/", env!("CARGO_PKG_VERSION"));

/// Seconds after which an API server ends a watch, and the watcher starts the next one.
/// Keep this short: Petrel detects a dead connection only when a watch does not end in time.
pub const WATCH_S: u32 = 60;
/// Timeout for data on a watcher's connection. Even a quiet watch ends after [`WATCH_S`].
/// Keep the margin below 5 seconds. After that, `kube` reconnects without reporting an error.
const SILENCE: Duration = Duration::from_secs(WATCH_S as u64 + 4);
/// A credentials plugin may take this many times as long as a call.
const PLUGIN_TAKES: u32 = 6;
/// Petrel does not hide shorter credentials in errors, because they can be ordinary words.
const MIN_SECRET_BYTES: usize = 12;

/// Installs ring as the TLS provider of the process. Repeated calls do nothing.
/// `main` and tests call this before they create a client.
pub fn install_tls() {
    // An error means that a provider is already installed.
    let _ = ::connect::tls::provider().install_default();
}

/// Creates a client for single calls, which have their own timeouts. Sends nothing.
/// May block on files and credential plugins, so call it outside of async threads.
pub fn client(config: &ClusterConfig, runtime: &Handle) -> Result<Client, String> {
    renewing(config, None, runtime)
}

/// Creates a client for watches. May block, like [`client`].
pub fn watcher(config: &ClusterConfig, runtime: &Handle) -> Result<Client, String> {
    renewing(config, Some(SILENCE), runtime)
}

/// Returns the API server's certificate in DER form. Returns `None` without TLS or behind a proxy.
/// Does not verify the certificate, so that expired certificates can be read too. Sends no
/// credentials.
pub async fn certificate(config: &ClusterConfig) -> Option<Vec<u8>> {
    let (own, runtime) = (config.clone(), Handle::current());
    let kube = tokio::task::spawn_blocking(move || read(&own, &runtime)).await.ok()?.ok()?;
    let client = reqwest::Client::builder()
        .tls_danger_accept_invalid_certs(true)
        .tls_info(true)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(Duration::from_secs(config.timeout_s.max(1)));
    let answer = client.build().ok()?.get(kube.cluster_url.to_string()).send().await.ok()?;
    let seen = answer.extensions().get::<reqwest::tls::TlsInfo>()?;
    seen.peer_certificate().map(<[u8]>::to_vec)
}

/// Creates a client that reloads its credentials when they expire. After a 401 response, the client
/// reloads them and retries once. The retry is safe for writes, because API servers check
/// credentials first.
fn renewing(config: &ClusterConfig, silence: Option<Duration>, runtime: &Handle) -> Result<Client, String> {
    let _entered = runtime.enter();
    let connection = Arc::new(Connection {
        current: RwLock::new((0, connect(config, silence, runtime)?)),
        config: config.clone(),
        silence,
        renewal: Arc::default(),
        page_sizes: PageSizes::default(),
    });
    let service = tower::service_fn(move |request: Request<Body>| {
        let connection = connection.clone();
        async move {
            send_bounded(request, &connection.page_sizes, |request| connection.clone().send(request)).await
        }
    });
    Ok(Client::new(service, "default"))
}

struct Connection {
    config: ClusterConfig,
    silence: Option<Duration>,
    /// The number of times that the credentials were read, and the client with the newest
    /// credentials.
    current: RwLock<(u64, SignedIn)>,
    /// Allows only one renewal of credentials at a time.
    renewal: Arc<tokio::sync::Mutex<()>>,
    page_sizes: PageSizes,
}

impl Connection {
    #[expect(clippy::disallowed_methods, reason = "the API server judges the credential by its own time")]
    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let (parts, body) = request.into_parts();
        let again = body.try_clone().map(|body| Request::from_parts(parts.clone(), body));
        let (version, client) = self.current();
        if client.client.valid_until().is_some_and(|until| until <= Timestamp::now()) {
            return self.renew_with_timeout(version).await?.send(Request::from_parts(parts, body)).await;
        }
        let answer = client.send(Request::from_parts(parts, body)).await?;
        match again.filter(|_| client.needs_renewal_after(answer.status())) {
            Some(again) => self.renew_with_timeout(version).await?.send(again).await,
            None => Ok(answer),
        }
    }

    /// Returns a client with new credentials, like [`Connection::renew`], but waits at most half
    /// the timeout of a call.
    async fn renew_with_timeout(self: &Arc<Self>, version: u64) -> Result<SignedIn, kube::Error> {
        let patience = Duration::from_secs(self.config.timeout_s.max(1)) / 2;
        let renewed = timeout(patience, self.renew(version)).await;
        let renewed = renewed.unwrap_or_else(|_| Err("cannot sign in: still waiting for credentials".into()));
        renewed.map_err(|why| kube::Error::Service(AuthError::AuthExec(why).into()))
    }

    fn current(&self) -> (u64, SignedIn) {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Renews the credentials, unless another caller has renewed them since `version`.
    async fn renew(self: &Arc<Self>, version: u64) -> Result<SignedIn, String> {
        let renewal = self.renewal.clone().lock_owned().await;
        let (newest, client) = self.current();
        if newest > version {
            return Ok(client);
        }
        let (this, runtime) = (self.clone(), Handle::current());
        // Move the lock into the thread, so that no second renewal starts if this call times out.
        let renewed = tokio::task::spawn_blocking(move || {
            let _renewal = renewal;
            let client = connect(&this.config, this.silence, &runtime)?;
            *this.current.write().unwrap_or_else(PoisonError::into_inner) = (newest + 1, client.clone());
            Ok(client)
        });
        renewed.await.map_err(|error| error.to_string())?
    }
}

/// A client, with the credentials that it sends.
#[derive(Clone)]
struct SignedIn {
    client: Client,
    secrets: Vec<SecretString>,
    /// kube reads this file again from time to time.
    token_file: Option<String>,
    is_anonymous: bool,
}

impl SignedIn {
    /// Returns true after 401. A client without credentials, for example from a half-written
    /// kubeconfig, gets 403 instead.
    fn needs_renewal_after(&self, status: StatusCode) -> bool {
        status == StatusCode::UNAUTHORIZED || self.is_anonymous && status == StatusCode::FORBIDDEN
    }

    /// Sends a request. Hides the credentials in an error response, because a gateway can repeat
    /// them (G12).
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let answer = self.client.send(request).await?;
        if answer.status().as_u16() < 300 {
            return Ok(answer);
        }
        let (mut parts, body) = answer.into_parts();
        let body = BoundedBody::new(body).collect().await.map_err(kube::Error::Service)?.to_bytes();
        let newest = match &self.token_file {
            Some(file) => tokio::fs::read_to_string(file).await.unwrap_or_default(),
            None => String::new(),
        };
        let text = String::from_utf8_lossy(&body);
        let hidden = (self.secrets.iter().map(ExposeSecret::expose_secret).chain([newest.trim()]))
            .filter(|secret| secret.len() >= MIN_SECRET_BYTES)
            .fold(text.to_string(), |text, secret| hide_secret(&text, secret));
        parts.headers.remove(http::header::CONTENT_LENGTH);
        // Keep other responses byte for byte, because `helm` can ask for Protobuf.
        let body = if hidden == text { body.to_vec() } else { hidden.into_bytes() };
        Ok(Response::from_parts(parts, body.into()))
    }
}

/// Returns the tokens and passwords of a kubeconfig's user, in the forms that reach the server.
fn secrets_of(auth: &AuthInfo) -> Vec<SecretString> {
    let basic = (auth.username.as_ref().zip(auth.password.as_ref()))
        .map(|(user, password)| BASE64_STANDARD.encode(format!("{user}:{}", password.expose_secret())));
    let of_provider = (auth.auth_provider.iter())
        .flat_map(|provider| ["id-token", "access-token"].map(|name| provider.config.get(name).cloned()));
    let plain = of_provider.chain([basic]).flatten().map(SecretString::from);
    plain.chain(auth.token.clone()).chain(auth.password.clone()).collect()
}

fn connect(config: &ClusterConfig, silence: Option<Duration>, runtime: &Handle) -> Result<SignedIn, String> {
    let _entered = runtime.enter();
    let mut kube = read(config, runtime)?;
    let takes = Duration::from_secs(config.timeout_s.max(1)) * PLUGIN_TAKES;
    let valid_until = runtime.block_on(sign_in(&mut kube.auth_info, takes)).map_err(|why| {
        format!("cannot sign in: the credentials plugin of the kubeconfig {why}; run it by hand to see why")
    })?;
    // kubectl ignores an empty token if there are other credentials.
    let has_empty_token = kube.auth_info.token.take_if(|token| token.expose_secret().is_empty()).is_some();
    let auth = &kube.auth_info;
    let (secrets, token_file) = (secrets_of(auth), auth.token_file.clone());
    let has_certificate = auth.client_certificate.is_some() || auth.client_certificate_data.is_some();
    let is_anonymous = secrets.is_empty() && token_file.is_none() && !has_certificate;
    if is_anonymous && has_empty_token {
        return Err("cannot sign in: the token is empty; check the cluster's token_file or kubeconfig".into());
    }
    kube.read_timeout = silence;
    // Restart the read timeout with each call, so that idle connections stay open.
    kube.reset_reader_on_write = true;
    let client = Client::try_from(kube).map_err(|error| match error {
        kube::Error::Auth(error) => sign_in_failed(&error),
        error => format!("cannot connect: {}", error_chain(&error)),
    })?;
    Ok(SignedIn { client: client.with_valid_until(valid_until), secrets, token_file, is_anonymous })
}

/// Runs the credentials plugin of a kubeconfig, and uses its output as the credentials.
/// Returns their expiry time.
/// kube can run plugins too, but has no time limit.
/// If a plugin hangs, each call would start another one.
async fn sign_in(auth: &mut AuthInfo, takes: Duration) -> Result<Option<Timestamp>, String> {
    // A token that is not empty has precedence over the plugin, as in kubectl.
    let has_token = auth.token.as_ref().is_some_and(|token| !token.expose_secret().is_empty());
    let Some(plugin) = auth.exec.take().filter(|_| !has_token) else { return Ok(None) };
    let variables = plugin.env.iter().flatten();
    let variables = variables.filter_map(|pair| Some((pair.get("name")?, pair.get("value")?)));
    let spec = json!({"interactive": false, "cluster": plugin.cluster});
    let info = json!({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec});
    let child = Command::new(plugin.command.unwrap_or_default())
        .args(plugin.args.iter().flatten())
        .envs(variables)
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        // Discard the plugin's error output, because it may contain credentials (G12).
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .map_err(|error| format!("does not start: {error}"))?;
    let group = child.id().and_then(|id| Pid::from_raw(id as i32));
    let Ok(ended) = timeout(takes, child.wait_with_output()).await else {
        // Also end the programs that the plugin has started.
        let _ = group.map(|group| kill_process_group(group, Signal::KILL));
        return Err(format!("did not end within {} s", takes.as_secs()));
    };
    let ended = ended.map_err(|error| format!("failed: {error}"))?;
    if !ended.status.success() {
        return Err(format!("failed ({})", ended.status));
    }
    // Parse the output as YAML, because some credentials plugins print YAML instead of JSON.
    let printed: Value = serde_saphyr::from_slice(&ended.stdout).unwrap_or_default();
    let text = |field: &str| printed["status"][field].as_str();
    let certificate = text("clientCertificateData").zip(text("clientKeyData"));
    auth.token = text("token").map(Into::into);
    if let Some((certificate, key)) = certificate {
        auth.client_certificate_data = Some(BASE64_STANDARD.encode(certificate));
        auth.client_key_data = Some(BASE64_STANDARD.encode(key).into());
    } else if auth.token.is_none() {
        return Err("printed no readable credentials".into());
    }
    Ok(text("expirationTimestamp").and_then(|at| at.parse().ok()))
}

fn read(config: &ClusterConfig, runtime: &Handle) -> Result<Config, String> {
    let mut kube = match (&config.kubeconfig, &config.server) {
        (Some(_), Some(_)) => return Err("both kubeconfig and server are set; remove one of them".into()),
        (Some(file), None) => {
            let text = MergedKubeconfig::read(file)?.select(config.context.as_deref())?;
            let options = KubeConfigOptions::default();
            let has_proxy =
                text.clusters.iter().flat_map(|one| &one.cluster).any(|one| one.proxy_url.is_some());
            let mut kube =
                runtime.block_on(Config::from_custom_kubeconfig(text, &options)).map_err(|error| {
                    format!("cannot use kubeconfig {}: {}", file.display(), error_chain(&error))
                })?;
            // Apply NO_PROXY here, because kube compares it with the proxy's address, not the
            // cluster's.
            if !has_proxy && Matcher::from_env().intercept(&kube.cluster_url).is_none() {
                kube.proxy_url = None;
            }
            kube
        }
        (None, Some(server)) => {
            let uri: http::Uri =
                server.parse().map_err(|error| format!("'{server}' is not an address: {error}"))?;
            let mut kube = Config::new(uri);
            if let Some(file) = &config.ca_file {
                kube.root_cert = Some(certificates(file)?);
            }
            if let Some(file) = &config.token_file {
                let token = std::fs::read_to_string(file)
                    .map_err(|error| format!("cannot read token file {}: {error}", file.display()))?;
                // Trim the token, because files that people write usually end with a newline.
                kube.auth_info.token = Some(token.trim().into());
            }
            kube
        }
        (None, None) => Config::incluster().map_err(|error| {
            format!(
                "Petrel is not in a cluster: {}; set kubeconfig or server in [[cluster]]",
                error_chain(&error)
            )
        })?,
    };
    // kube adds the kubeconfig's `as` and `as-groups` to every call. Each impersonated person would
    // get the rights of these groups.
    let auth = &kube.auth_info;
    if config.impersonate && (auth.impersonate.is_some() || auth.impersonate_groups.is_some()) {
        return Err("with impersonate = true, the kubeconfig must not set as or as-groups".into());
    }
    if kube.cluster_url.scheme_str() == Some("http") && kube.root_cert.is_none() {
        // Without TLS there is nothing to verify, and the machine may have no certificates.
        kube.root_cert = Some(Vec::new());
    }
    // Only Petrel's own code may retry. Otherwise a write could happen twice.
    kube.default_retry = false;
    kube.connect_timeout = Some(Duration::from_secs(config.timeout_s.max(1)));
    kube.write_timeout = None;
    Ok(kube)
}

/// Describes a failed login to a cluster.
/// Leaves out the output of programs, which may contain credentials (G12).
pub fn sign_in_failed(error: &AuthError) -> String {
    match error {
        AuthError::AuthExec(why) => why.clone(),
        AuthError::AuthExecRun { out, .. } => format!(
            "cannot sign in: the credentials plugin of the kubeconfig failed ({}); run it by hand to see why",
            out.status
        ),
        error => format!("cannot sign in: {}", error_chain(error)),
    }
}

fn certificates(file: &std::path::Path) -> Result<Vec<Vec<u8>>, String> {
    use rustls::pki_types::{CertificateDer, pem::Error, pem::PemObject};
    let read = |error: Error| match error {
        Error::MissingSectionEnd { .. } => format!("{} is incomplete: a line END is missing", file.display()),
        error => format!("cannot read certificates {}: {error}", file.display()),
    };
    let mut found = Vec::new();
    for certificate in CertificateDer::pem_file_iter(file).map_err(read)? {
        found.push(certificate.map_err(read)?.to_vec());
    }
    if found.is_empty() { Err(format!("{} contains no certificate", file.display())) } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A self-signed certificate for tests, without its key.
    const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----
MIIBQjCB9aADAgECAhRuS5R81ce4qyawPLDRjOgGC50w4jAFBgMrZXAwFjEUMBIG
A1UEAwwLcGV0cmVsLXRlc3QwIBcNMjYxMTIxMDkxNzAxWhgPMjEyNjEwMjgwOTE3
MDFaMBYxFDASBgNVBAMMC3BldHJlbC10ZXN0MCowBQYDK2VwAyEAYruv79scjKjt
18NJpgtHIdcQfY7qoCIQapqx+jKhaROjUzBRMB0GA1UdDgQWBBSJAx7rDJ2GNteC
dTwBzbcPZGF29zAfBgNVHSMEGDAWgBSJAx7rDJ2GNteCdTwBzbcPZGF29zAPBgNV
HRMBAf8EBTADAQH/MAUGAytlcANBAFVmYrtCwVpSiCHsxAfcterznTAwGDPBy5Xi
VUmb5Dy6BcO1U88hjOE2poIwk0bwiskgLScGqJfCM8aK8wwl8wk=
-----END CERTIFICATE-----
";

    fn config(server: &str) -> ClusterConfig {
        serde_json::from_value(serde_json::json!({"name": "x", "server": server, "timeout_s": 1})).unwrap()
    }

    #[tokio::test]
    async fn people_do_not_get_the_groups_that_a_kubeconfig_impersonates() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("kubeconfig");
        let kubeconfig = json!({
            "current-context": "x",
            "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
            "clusters": [{"name": "x", "cluster": {"server": "http://127.0.0.1:6443"}}],
            "users": [{"name": "x", "user": {"token": "t", "as": "petrel", "as-groups": ["admins"]}}],
        });
        std::fs::write(&file, kubeconfig.to_string()).unwrap();
        let runtime = Handle::current();
        let both = tokio::task::spawn_blocking(move || {
            [false, true].map(|impersonate| {
                let config = json!({"name": "x", "kubeconfig": file, "impersonate": impersonate});
                read(&serde_json::from_value(config).unwrap(), &runtime).map(drop)
            })
        });
        let [as_petrel, as_people] = both.await.unwrap();
        as_petrel.unwrap();
        assert!(as_people.unwrap_err().contains("as-groups"));
    }

    /// Starts a server that refuses anonymous calls like an API server. Returns its address.
    async fn server_with_token(valid: &'static str) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let answer = move |request: Request<_>| async move {
            let header = request.headers().get("authorization").map(|header| header.to_str().unwrap());
            let status = match header.and_then(|header| header.strip_prefix("Bearer ")) {
                None => 403,
                Some(token) if token == valid => 200,
                Some(_) => 401,
            };
            Response::builder().status(status).body(String::new())
        };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (stream, service) =
                    (hyper_util::rt::TokioIo::new(stream), hyper::service::service_fn(answer));
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(stream, service));
            }
        });
        address
    }

    fn write_kubeconfig(file: &std::path::Path, server: &str, user: &Value) {
        let kubeconfig = json!({
            "current-context": "x",
            "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
            "clusters": [{"name": "x", "cluster": {"server": server}}],
            "users": [{"name": "x", "user": user}],
        });
        std::fs::write(file, kubeconfig.to_string()).unwrap();
    }

    async fn client_of(kubeconfig: &std::path::Path) -> Client {
        let config = serde_json::from_value(json!({"name": "x", "kubeconfig": kubeconfig})).unwrap();
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || client(&config, &runtime)).await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn an_empty_token_does_not_hide_other_credentials() {
        install_tls();
        let (dir, server) = (tempfile::tempdir().unwrap(), server_with_token("valid").await);
        let (file, token_file) = (dir.path().join("kubeconfig"), dir.path().join("token"));
        std::fs::write(&token_file, "valid").unwrap();
        let printed = json!({"status": {"token": "valid"}}).to_string();
        let plugin =
            json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "echo", "args": [printed]});
        for user in [json!({"token": "", "tokenFile": token_file}), json!({"token": "", "exec": plugin})] {
            write_kubeconfig(&file, &server, &user);
            let request = Request::get("/api").body(Body::empty()).unwrap();
            assert_eq!(
                client_of(&file).await.send(request).await.unwrap().status(),
                StatusCode::OK,
                "{user}"
            );
        }
    }

    #[tokio::test]
    async fn a_client_recovers_from_credentials_that_were_briefly_missing() {
        install_tls();
        let (dir, server) = (tempfile::tempdir().unwrap(), server_with_token("new").await);
        let file = dir.path().join("kubeconfig");
        let write = |token: Value| write_kubeconfig(&file, &server, &json!({"token": token}));
        for (missing, expected) in [(json!(""), "the token is empty"), (Value::Null, "403")] {
            write("old".into());
            let client = client_of(&file).await;
            let call = async || match client.send(Request::get("/api").body(Body::empty()).unwrap()).await {
                Ok(answer) => answer.status().to_string(),
                Err(error) => error_chain(&error),
            };
            write(missing);
            let refused = call().await;
            assert!(refused.contains(expected), "{refused}");
            write("new".into());
            assert_eq!(call().await, "200 OK");
        }
    }

    #[tokio::test]
    async fn a_client_accepts_a_private_certificate_authority() {
        install_tls();
        let dir = tempfile::tempdir().unwrap();
        let (good, empty) = (dir.path().join("ca.pem"), dir.path().join("empty.pem"));
        std::fs::write(&good, format!("{CERTIFICATE}{CERTIFICATE}")).unwrap();
        std::fs::write(&empty, "-----BEGIN CERTIFICATE-----\nMIIB\n").unwrap();
        assert!(certificates(&empty).unwrap_err().ends_with("is incomplete: a line END is missing"));
        std::fs::write(&empty, "").unwrap();
        assert_eq!(certificates(&good).unwrap().len(), 2);
        let runtime = tokio::runtime::Handle::current();
        let made = tokio::task::spawn_blocking(move || {
            let with = |ca: std::path::PathBuf| {
                client(&ClusterConfig { ca_file: Some(ca), ..config("https://127.0.0.1:6443") }, &runtime)
                    .map(drop)
            };
            (with(good), with(empty))
        });
        let (good, empty) = made.await.unwrap();
        good.unwrap();
        assert!(empty.unwrap_err().ends_with("empty.pem contains no certificate"));
    }
}
