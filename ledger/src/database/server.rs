//! Connects to the database's server, and notices connections that die silently.
//!
//! After a failover, Linux waits 15 minutes before it gives up on a connection. A frozen server or a
//! broken proxy even keeps it alive. So if an answer is late, Petrel asks over a new connection
//! whether the server still works on a statement.

use super::address::parse_url;
use super::session;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection, PgConnection};
use std::io;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

/// How long an answer may take before Petrel asks the server why.
const LATE_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Server {
    pub options: PgConnectOptions,
    late_after: Duration,
    /// When the last check ended, and whether the server was working. All connections share it.
    last_check: Mutex<Option<(Instant, bool)>>,
}

impl Server {
    /// Connects once, to fail with the reason if the URL is wrong, or leads to a pooler that Petrel
    /// cannot use.
    pub async fn find(url: &str) -> sqlx::Result<Server> {
        let options = parse_url(url)?
            // Keep all statements prepared, also those of filtered lists.
            .statement_cache_capacity(512)
            // The name of this process in `pg_stat_activity`. Other replicas use it to see whether
            // the process still holds its leases.
            .application_name(&format!("petrel-{}-{}", std::process::id(), Uuid::new_v4().simple()));
        Box::pin(session::ensure_own_sessions(&options)).await?;
        Ok(Server::new(options))
    }

    fn new(options: PgConnectOptions) -> Server {
        Server { options, late_after: LATE_AFTER, last_check: Mutex::default() }
    }

    pub async fn connect(&self) -> sqlx::Result<PgConnection> {
        session::open(&self.options).await
    }

    /// Waits for an answer of the server. Fails if it is late, and the server does not work on it.
    pub async fn answer<T>(&self, answer: impl Future<Output = sqlx::Result<T>>) -> sqlx::Result<T> {
        tokio::select! {
            biased;
            answer = answer => answer,
            () = self.until_stuck() => Err(io::Error::other("a connection gets no answer").into()),
        }
    }

    async fn until_stuck(&self) {
        // A Unix socket cannot die silently.
        if self.options.get_socket().is_some() || self.options.get_host().starts_with('/') {
            return std::future::pending().await;
        }
        sleep(self.late_after).await;
        // The box keeps the future of each statement small.
        while Box::pin(self.is_working()).await {
            sleep(self.late_after / 2).await;
        }
    }

    /// Whether the server works on a slow statement of this process, or waits for a lock for it.
    /// After a failover, the new server says no.
    async fn is_working(&self) -> bool {
        let asked_at = Instant::now();
        let mut last_check = self.last_check.lock().await;
        if let Some((_, is_working)) = last_check.filter(|(at, _)| *at > asked_at) {
            return is_working;
        }
        let ask = async {
            let mut connection = self.connect().await?;
            let query = sqlx::query_scalar(
                "select exists (select from pg_stat_activity
                 where application_name = current_setting('application_name') and pid <> pg_backend_pid()
                   -- Without track_activities, the state is 'disabled' and the server cannot tell.
                   and (state = 'disabled' or state = 'active' and wait_event_type is distinct from 'Client'
                       and query_start < now() - make_interval(secs => $1)))",
            );
            let is_working =
                query.bind(self.late_after.as_secs_f64() / 4.0).fetch_one(&mut connection).await?;
            let _ = connection.close().await;
            Ok::<bool, sqlx::Error>(is_working)
        };
        let is_working = match timeout(self.late_after, ask).await {
            Ok(Ok(is_working)) => is_working,
            // A refusal, such as "too many connections", says nothing about the statement.
            Ok(Err(sqlx::Error::Database(_))) => true,
            Ok(Err(_)) | Err(_) => false,
        };
        *last_check = Some((Instant::now(), is_working));
        is_working
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::connection::DbConnection;
    use crate::private::test_database;
    use crate::{ConnectSettings, Ledger};
    use model::examples::test_keys;
    use sqlx::Executor;
    use std::sync::Arc;
    use tokio::net::{TcpListener, UnixStream};
    use tokio_util::sync::CancellationToken;

    #[tokio::test]
    async fn the_server_soon_ends_a_session_that_is_idle_or_has_unacknowledged_data() {
        let (url, _) = test_database("user_timeout").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        // On a Unix socket, `tcp_user_timeout` always shows 0.
        for (name, value) in [("tcp_user_timeout", "0"), ("idle_session_timeout", "120000")] {
            let query = sqlx::query_as("select setting, source from pg_settings where name = $1").bind(name);
            let setting: (String, String) = query.fetch_one(&ledger.pool).await.unwrap();
            assert_eq!(setting, (value.into(), "session".into()));
        }
    }

    #[tokio::test]
    async fn no_default_of_the_database_changes_the_isolation_level() {
        let (url, owner_url) = test_database("isolation").await.unwrap();
        let change = "do $$ begin execute format('alter database %I set default_transaction_isolation = serializable', \
                      current_database()); end $$";
        sqlx::query(change).execute(&sqlx::PgPool::connect(&owner_url).await.unwrap()).await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        let level: String =
            sqlx::query_scalar("show transaction_isolation").fetch_one(&ledger.pool).await.unwrap();
        assert_eq!(level, "read committed");
    }

    #[tokio::test]
    async fn a_url_can_name_the_database_by_its_ipv6_address() {
        let real: PgConnectOptions = test_database("ipv6").await.unwrap().0.parse().unwrap();
        let socket = real.get_socket().unwrap().join(format!(".s.PGSQL.{}", real.get_port()));
        let Ok(proxy) = TcpListener::bind("[::1]:0").await else { return println!("skipped: no IPv6") };
        let (user, database) = (real.get_username(), real.get_database().unwrap());
        let url = format!("postgres://{user}@{}/{database}", proxy.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut client, _)) = proxy.accept().await {
                let mut server = UnixStream::connect(&socket).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
            }
        });
        let ledger = Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await;
        ledger.unwrap().ping().await.unwrap();
    }

    /// Connects through a TCP proxy. Cancelling the returned token freezes this connection in the
    /// proxy. Later connections work if the proxy `stays`, and are refused otherwise.
    async fn freezable_connection(name: &str, stays: bool) -> (DbConnection, CancellationToken) {
        let real: PgConnectOptions = test_database(name).await.unwrap().0.parse().unwrap();
        let socket = real.get_socket().unwrap().join(format!(".s.PGSQL.{}", real.get_port()));
        let (proxy, freeze) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), CancellationToken::new());
        let options = PgConnectOptions::new_without_pgpass()
            .host("127.0.0.1")
            .port(proxy.local_addr().unwrap().port())
            .username(real.get_username())
            .database(real.get_database().unwrap())
            .application_name(&Uuid::new_v4().to_string());
        let mut first = Some(freeze.clone());
        tokio::spawn(async move {
            while let Ok((mut client, _)) = proxy.accept().await {
                let (mut server, frozen) =
                    (UnixStream::connect(&socket).await.unwrap(), first.take().unwrap_or_default());
                tokio::spawn(async move {
                    let copy = tokio::io::copy_bidirectional(&mut client, &mut server);
                    if frozen.run_until_cancelled(copy).await.is_none() {
                        std::future::pending::<()>().await;
                    }
                });
                if !stays {
                    break;
                }
            }
        });
        let server = Server { late_after: Duration::from_secs(2), ..Server::new(options) };
        (DbConnection::open(&Arc::new(server)).await.unwrap(), freeze)
    }

    #[tokio::test]
    async fn a_statement_fails_if_its_connection_stays_open_but_gets_no_answer() {
        for stays in [true, false] {
            let (mut connection, freeze) = freezable_connection("server_frozen", stays).await;
            freeze.cancel();
            tokio::task::yield_now().await;
            let answer = timeout(Duration::from_secs(60), connection.execute("select")).await;
            let error = answer.expect("the statement ends").unwrap_err();
            assert!(error.to_string().contains("no answer"), "{error}");
        }
    }

    #[tokio::test]
    async fn the_pool_says_that_a_stopped_server_refuses_connections() {
        // A socket that is bound but does not listen keeps the port, and refuses connections.
        let port = tokio::net::TcpSocket::new_v4().unwrap();
        port.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let options = PgConnectOptions::new_without_pgpass().host("127.0.0.1");
        let server = Server::new(options.port(port.local_addr().unwrap().port()));
        let error = crate::database::pool::Pool::new(server, 1).acquire().await.unwrap_err();
        assert!(error.to_string().contains("refused"), "{error}");
    }

    #[tokio::test]
    async fn a_slow_statement_ends_no_connection() {
        let (mut connection, _freeze) = freezable_connection("server_slow", true).await;
        connection.execute("select pg_sleep(4)").await.unwrap();
    }
}
