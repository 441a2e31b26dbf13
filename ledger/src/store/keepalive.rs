//! Ends connections to the database that die silently, for example in a failover.
//!
//! Linux waits 15 minutes before it gives up on such a connection, and a query would hang that
//! long. Socket options shorten this time, but sqlx does not let callers set them. So sqlx connects
//! to a socket of this process, and Petrel relays the bytes. TLS still runs between sqlx and the
//! server.

use socket2::{SockRef, TcpKeepalive};
use sqlx::postgres::PgConnectOptions;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// A connection ends if the server's machine does not answer for this long.
/// Slow queries are not affected, because the machine answers keepalive probes.
const DEAD_AFTER: Duration = Duration::from_secs(15);
const PROBE_EVERY: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);

pub(super) struct Relay {
    listener: UnixListener,
    server: (String, u16),
}

impl Relay {
    /// Opens a relay, and changes the options so that they use it.
    /// Returns `None` if the options name a Unix socket, which cannot die silently.
    pub fn open(options: &mut PgConnectOptions) -> io::Result<Option<Relay>> {
        let (host, port) = (options.get_host(), options.get_port());
        if options.get_socket().is_some() || host.starts_with('/') {
            return Ok(None);
        }
        // Remove the brackets that a URL has around an IPv6 address.
        let server = (host.trim_matches(['[', ']']).to_string(), port);
        // A leading NUL makes this an abstract socket, which needs no file.
        let folder = format!("\0petrel-{}", Uuid::new_v4().simple());
        let listener = UnixListener::bind(format!("{folder}/.s.PGSQL.{port}"))?;
        *options = options.clone().socket(folder);
        Ok(Some(Relay { listener, server }))
    }

    /// Relays the connections of this process. Never returns.
    pub async fn serve(self) {
        loop {
            let Ok((client, _)) = self.listener.accept().await else {
                // Accepting fails if the process has too many open files. Wait and retry.
                sleep(RETRY).await;
                continue;
            };
            // The server may trust this machine's address, so other programs must not use the
            // relay.
            if client.peer_cred().is_ok_and(|peer| peer.pid() == Some(std::process::id() as i32)) {
                tokio::spawn(relay(client, self.server.clone()));
            }
        }
    }
}

async fn relay(mut client: UnixStream, server: (String, u16)) {
    let relayed = async {
        let mut server = timeout(DEAD_AFTER, connect(&server)).await??;
        tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, 64 << 10, 64 << 10).await
    };
    // Log the cause here, because sqlx only sees a closed connection.
    if let Err(error) = relayed.await
        && !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
    {
        tracing::warn!(%error, "cannot reach the database");
    }
}

async fn connect(server: &(String, u16)) -> io::Result<TcpStream> {
    let stream = loop {
        match TcpStream::connect(server).await {
            // Wait for a server that restarts, as sqlx does.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => sleep(RETRY).await,
            connected => break connected?,
        }
    };
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE_EVERY).with_interval(PROBE_EVERY))?;
    socket.set_tcp_user_timeout(Some(DEAD_AFTER))?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::private::{test_database, test_keys};
    use crate::{ConnectSettings, Ledger};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_server_soon_ends_a_session_with_unacknowledged_data() {
        let (url, _) = test_database("user_timeout").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        // Read `reset_val`, because `show tcp_user_timeout` always returns 0 on a Unix socket.
        let query = "select reset_val from pg_settings where name = 'tcp_user_timeout'";
        let timeout: String = sqlx::query_scalar(query).fetch_one(&ledger.pool).await.unwrap();
        assert_eq!(timeout, "30000");
    }

    #[tokio::test]
    async fn the_kernel_soon_ends_a_connection_that_gets_no_answer() {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect(&("127.0.0.1".into(), server.local_addr().unwrap().port())).await.unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(DEAD_AFTER));
    }
}
