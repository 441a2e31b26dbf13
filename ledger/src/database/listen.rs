//! Sends and receives wake-ups between processes. `notify.rs` explains the transport.

use super::server::Server;
use super::session::{CONNECT_TIMEOUT, SETTINGS};
use crate::{Ledger, Result, Wake, sql};
use sqlx::postgres::{PgListener, PgNotification, PgPoolOptions};
use sqlx::{Executor, Row};
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// Delay before reconnecting.
const RETRY: Duration = Duration::from_millis(500);
/// How often the connection sends a statement. Only a missing answer shows that a server is frozen,
/// and the server ends sessions that send nothing.
const PING_EVERY: Duration = Duration::from_secs(10);

/// Receives wake-ups from other processes until it is dropped. Reconnects automatically.
pub struct WakeListener {
    task: JoinHandle<Option<()>>,
}

impl Drop for WakeListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Ledger {
    /// Wakes workers in all processes. Call this after the commit. After a change of a request, its
    /// card is due too.
    pub(crate) fn wake(&self, wake: Wake) {
        let is_card_due = matches!(wake, Wake::Asked(_) | Wake::Request(_));
        self.wake_with_card(wake, is_card_due);
    }

    /// Like [`Ledger::wake`], for a caller that knows whether a room shows the request's card.
    pub(crate) fn wake_with_card(&self, wake: Wake, is_shown: bool) {
        if is_shown {
            self.waker.send(Wake::Card);
        }
        self.waker.send(wake);
    }

    /// Subscribes to wake-ups of this process. With [`Ledger::listen`], wake-ups of other processes
    /// arrive too. A receiver that falls behind must check for work itself.
    pub fn subscribe(&self) -> broadcast::Receiver<Wake> {
        self.waker.heard.subscribe()
    }

    /// Opens a connection that receives wake-ups from other processes.
    pub async fn listen(&self) -> Result<WakeListener> {
        let failed = sql("listen for changes");
        let (server, waker) = (self.pool.server.clone(), self.waker.clone());
        let (mut listener, mut process) = open_listener(&server).await.map_err(failed)?;
        let listen = async move {
            let mut next_ping = Instant::now() + PING_EVERY;
            loop {
                let Some(received) = receive_until(&mut listener, next_ping).await else {
                    let mut current = server.answer(server_process(&mut listener)).await.ok();
                    // After a failover, the old server sends no more notifications.
                    if current.is_none_or(|current| current.is_read_only)
                        && let Ok((new, its_process)) = open_listener(&server).await
                    {
                        (listener, current) = (new, Some(its_process));
                    }
                    // Another server process means that the connection was replaced.
                    if current != Some(process) {
                        waker.apply_event(Wake::Lost);
                    }
                    (process, next_ping) = (current.unwrap_or(process), Instant::now() + PING_EVERY);
                    continue;
                };
                match received {
                    Ok(Some(note)) => {
                        let others = note.payload().split_once(' ').filter(|(name, _)| **name != *waker.name);
                        if let Some(wake) = others.and_then(|(_, payload)| Wake::parse(payload)) {
                            waker.apply_event(wake);
                        }
                    }
                    // The connection is back after an interruption. Workers must check for work
                    // that they missed.
                    Ok(None) => waker.apply_event(Wake::Lost),
                    Err(error) => {
                        tracing::warn!(%error, "cannot listen for notifications from the database; trying again");
                        tokio::time::sleep(RETRY).await;
                        waker.apply_event(Wake::Lost);
                    }
                }
            }
        };
        let task = tokio::spawn(self.pool.closed.clone().run_until_cancelled_owned(listen));
        Ok(WakeListener { task })
    }
}

/// Waits for a notification. Returns `None` at the deadline, even if notifications keep arriving.
async fn receive_until(
    listener: &mut PgListener,
    deadline: Instant,
) -> Option<sqlx::Result<Option<PgNotification>>> {
    if Instant::now() >= deadline {
        return None;
    }
    timeout_at(deadline, listener.try_recv()).await.ok()
}

async fn open_listener(server: &Server) -> sqlx::Result<(PgListener, ServerProcess)> {
    // The listener of sqlx needs a pool of sqlx to connect again.
    let pool = PgPoolOptions::new().max_connections(1).acquire_timeout(CONNECT_TIMEOUT);
    let pool = pool
        .after_connect(|connection, _| Box::pin(async move { connection.execute(SETTINGS).await.map(drop) }));
    let mut listener = PgListener::connect_with(&pool.connect_lazy_with(server.options.clone())).await?;
    server.answer(listener.listen("petrel")).await?;
    let process = server.answer(server_process(&mut listener)).await?;
    Ok((listener, process))
}

/// The server process behind a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ServerProcess {
    id: i32,
    is_read_only: bool,
}

async fn server_process(listener: &mut PgListener) -> sqlx::Result<ServerProcess> {
    // Repeat `listen`, so that `pg_stat_activity` still shows the purpose of the connection.
    let ping = "listen petrel; select pg_backend_pid(), current_setting('transaction_read_only')::bool";
    let row = listener.fetch_one(ping).await?;
    Ok(ServerProcess { id: row.try_get(0)?, is_read_only: row.try_get(1)? })
}

#[cfg(test)]
mod tests {
    use crate::private::test_database;
    use crate::testing::eventually;
    use crate::{ConnectSettings, Ledger, Wake};
    use model::examples::test_keys;

    #[tokio::test]
    async fn the_listener_leaves_a_read_only_server() {
        let (url, _) = test_database("listen_read_only").await.unwrap();
        let url = format!("{url}&options[default_transaction_read_only]=on");
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        let (mut wakes, _listening) = (ledger.subscribe(), ledger.listen().await.unwrap());
        let wake = tokio::time::timeout(super::PING_EVERY * 3, wakes.recv()).await;
        assert_eq!(wake.expect("a new connection"), Ok(Wake::Lost));
    }

    #[tokio::test]
    async fn the_listening_connection_keeps_sending_statements() {
        let (url, _) = test_database("listen_ping").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 2, keys: test_keys() }).await.unwrap();
        let _listening = ledger.listen().await.unwrap();
        let pinged = "select exists (select from pg_stat_activity where datname = current_database()
                      and query like 'listen%' and query_start > backend_start + interval '9 seconds')";
        eventually("a ping", async || {
            sqlx::query_scalar::<_, bool>(pinged).fetch_one(&ledger.pool).await.unwrap()
        })
        .await;
    }
}
