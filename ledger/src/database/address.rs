//! Reads the URL of a database, and decides whether to verify the server's certificate.

use super::session::ensure_own_sessions;
use crate::{Result, sql};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use sqlx::{Connection, PgConnection};
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// Which certificates of a database server Petrel accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ServerTrust {
    /// A remote server needs a certificate of a public CA for its host name.
    #[default]
    Public,
    /// The CAs in this PEM file count too. A server on loopback also needs a certificate.
    Private(PathBuf),
    /// Only the URL decides. By default, it accepts any certificate, and a server without TLS.
    Unverified,
}

impl ServerTrust {
    /// Adds the parameters that enforce this trust to a URL. Keeps `sslmode=disable` and
    /// `sslmode=verify-ca`, but not `require`, which accepts any certificate.
    pub fn secure(&self, url: &str) -> Result<String> {
        let options = parse_url(url).map_err(sql("read the URL of the database"))?;
        let host = options.get_host();
        let is_socket = options.get_socket().is_some() || host.starts_with('/');
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let mut parameters = match self {
            ServerTrust::Private(file) if !is_socket => {
                let file = percent_encode(file.as_os_str().as_encoded_bytes(), NON_ALPHANUMERIC);
                vec![format!("sslrootcert={file}")]
            }
            ServerTrust::Public if !is_socket && !is_loopback => Vec::new(),
            _ => return Ok(url.into()),
        };
        if !matches!(options.get_ssl_mode(), PgSslMode::Disable | PgSslMode::VerifyCa) {
            parameters.push("sslmode=verify-full".into());
        }
        // Of two parameters with the same name, sqlx uses the last.
        let add =
            |url: String, parameter| format!("{url}{}{parameter}", if url.contains('?') { '&' } else { '?' });
        Ok(parameters.iter().fold(url.into(), add))
    }
}

/// Parses the URL of a database. Removes the brackets around an IPv6 address, which sqlx would look
/// up as a host name. Omits the startup parameter `extra_float_digits`, which PgBouncer refuses.
pub(crate) fn parse_url(url: &str) -> sqlx::Result<PgConnectOptions> {
    let options = PgConnectOptions::from_str(url)?;
    let host = options.get_host().trim_matches(['[', ']']).to_string();
    Ok(options.host(&host).extra_float_digits(None))
}

/// Opens one connection with the settings of the URL and the role.
pub(crate) async fn connect(url: &str) -> sqlx::Result<PgConnection> {
    let options = parse_url(url)?;
    ensure_own_sessions(&options).await?;
    PgConnection::connect_with(&options).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_servers_are_verified_unless_a_setting_says_otherwise() {
        use ServerTrust::{Private, Public, Unverified};
        for (trust, url, mode) in [
            (Public, "postgres://petrel@db.example.org/petrel", "VerifyFull"),
            (Public, "postgres://petrel@10.0.0.7/petrel?sslmode=require", "VerifyFull"),
            (Public, "postgres://petrel@localhost/petrel?host=db.example.org", "VerifyFull"),
            (Public, "postgres://petrel@db/petrel?sslmode=verify-ca", "VerifyCa"),
            (Public, "postgres://petrel@db/petrel?sslmode=disable", "Disable"),
            (Public, "postgres://petrel@localhost/petrel", "Prefer"),
            (Public, "postgres://petrel@[::1]/petrel", "Prefer"),
            (Private("ca.crt".into()), "postgres://petrel@127.0.0.1/petrel", "VerifyFull"),
            (Private("ca.crt".into()), "postgres:///petrel?host=/run/postgresql", "Prefer"),
            (Unverified, "postgres://petrel@db/petrel", "Prefer"),
            (Unverified, "postgres://petrel@db/petrel?sslmode=require", "Require"),
        ] {
            let options = parse_url(&trust.secure(url).unwrap()).unwrap();
            assert_eq!(format!("{:?}", options.get_ssl_mode()), mode, "{trust:?} {url}");
        }
    }
}
