//! TLS for the endpoints that the API servers of clusters call. Petrel reads the certificate files
//! every minute, and continues with the old certificates if this fails.

use app::settings::TlsFiles;
use arc_swap::ArcSwap;
use ledger::{Ticker, supervise};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Timeout for a TLS handshake.
const HELLO: Duration = Duration::from_secs(10);
/// Interval between reads of the certificate files.
const REREAD: Duration = Duration::from_secs(60);

/// Why Petrel cannot use the certificate files.
#[derive(Debug, thiserror::Error)]
pub enum TlsFault {
    #[error("cannot read {}: {why}", file.display())]
    File { file: PathBuf, why: String },
    #[error("cannot use the certificate and its key")]
    Certificate(#[source] rustls::Error),
    #[error("cannot use the CA certificate that verifies clients")]
    Client(#[source] VerifierBuilderError),
}

/// Creates the TLS configuration from the certificate files.
pub fn tls(files: &TlsFiles) -> Result<ServerConfig, TlsFault> {
    let provider = Arc::new(connect::tls::provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(TlsFault::Certificate)?;
    let builder = match &files.client_ca_file {
        None => builder.with_no_client_auth(),
        Some(file) => {
            let mut roots = RootCertStore::empty();
            for certificate in certificates(file)? {
                roots.add(certificate).map_err(|error| unusable(file, error))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            builder.with_client_cert_verifier(verifier.build().map_err(TlsFault::Client)?)
        }
    };
    let chain = certificates(&files.cert_file)?;
    let key =
        PrivateKeyDer::from_pem_file(&files.key_file).map_err(|error| unusable(&files.key_file, error))?;
    let mut tls = builder.with_single_cert(chain, key).map_err(TlsFault::Certificate)?;
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(tls)
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFault> {
    let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let all = read.map_err(|error| unusable(file, error))?;
    if all.is_empty() { Err(unusable(file, "the file contains no certificate")) } else { Ok(all) }
}

fn unusable(file: &Path, why: impl ToString) -> TlsFault {
    TlsFault::File { file: file.to_path_buf(), why: why.to_string() }
}

/// The client of a connection.
#[derive(Clone, Debug)]
pub struct TlsPeer {
    /// The common name of the client's certificate, if it has one.
    pub name: Option<String>,
}

/// Accepts TLS connections with the current certificates.
#[derive(Clone)]
pub struct ReloadingAcceptor {
    tls: Arc<ArcSwap<ServerConfig>>,
    /// The Unix time of the last failure in the log.
    last_logged: Arc<AtomicI64>,
}

impl ReloadingAcceptor {
    /// Reads the certificate files now, and then every minute until `stop` is cancelled.
    pub fn new(
        files: &TlsFiles,
        stop: &CancellationToken,
        tasks: &TaskTracker,
    ) -> Result<ReloadingAcceptor, TlsFault> {
        let tls = Arc::new(ArcSwap::from_pointee(tls(files)?));
        let state = (Arc::clone(&tls), files.clone(), stop.clone());
        tasks.spawn(supervise(state, |(tls, files, stop)| reread(tls, files, stop)));
        Ok(ReloadingAcceptor { tls, last_logged: Arc::default() })
    }

    /// Performs the TLS handshake. Returns `None` if it fails or takes too long.
    #[expect(clippy::disallowed_methods, reason = "this only paces a line in the log")]
    pub async fn handshake(
        self,
        stream: TcpStream,
        from: SocketAddr,
    ) -> Option<(TlsStream<TcpStream>, TlsPeer)> {
        let acceptor = TlsAcceptor::from(self.tls.load_full());
        let why = match tokio::time::timeout(HELLO, acceptor.accept(stream)).await {
            Ok(Ok(stream)) => {
                let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                let name = certificate.and_then(|certificate| common_name(certificate));
                return Some((stream, TlsPeer { name }));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it took too long".into(),
        };
        // Log at most one failure per second, so that strangers cannot flood the log.
        let second = jiff::Timestamp::now().as_second();
        if self.last_logged.swap(second, Ordering::Relaxed) != second {
            tracing::info!(why, %from, "the TLS handshake with a client failed");
        }
        None
    }
}

/// Whether the server's certificate has expired, or is not valid yet.
pub fn is_out_of_date(files: &TlsFiles) -> bool {
    let Ok(chain) = certificates(&files.cert_file) else { return false };
    x509_parser::parse_x509_certificate(&chain[0]).is_ok_and(|(_, own)| !own.validity().is_valid())
}

/// Returns the subject's last common name, which is the most specific one.
fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    certificate.subject().iter_common_name().last()?.as_str().ok().map(str::to_string)
}

async fn reread(tls: Arc<ArcSwap<ServerConfig>>, files: TlsFiles, stop: CancellationToken) {
    let mut ticker = Ticker::new(REREAD, &stop);
    while ticker.next().await {
        match self::tls(&files) {
            Ok(new) => tls.store(Arc::new(new)),
            Err(error) => {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(
                    error,
                    "cannot reload the TLS certificates that Petrel uses to serve clusters; using the old ones"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_out_of_date_after_its_last_day() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let files = TlsFiles { cert_file: file.path().into(), key_file: "".into(), client_ca_file: None };
        for (year, expected) in [(2020, true), (2999, false)] {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
            let certificate = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            std::fs::write(&file, certificate.pem()).unwrap();
            assert_eq!(is_out_of_date(&files), expected, "{year}");
        }
    }
}
