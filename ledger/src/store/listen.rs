//! Sends and receives wake-ups between processes. `notify.rs` explains the transport.

use crate::{Ledger, Result, Wake, sql};
use sqlx::postgres::PgListener;
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::task::JoinHandle;

/// Delay before reconnecting.
const RETRY: Duration = Duration::from_millis(500);

/// Receives wake-ups from other processes until it is dropped. Reconnects automatically.
pub struct WakeListener {
    task: JoinHandle<()>,
}

impl Drop for WakeListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Ledger {
    /// Wakes workers in all processes. Call this after the commit.
    pub(crate) fn wake(&self, wake: Wake) {
        // Sending fails only while the process shuts down.
        let _ = self.waker.payloads.send(format!("{} {}", self.waker.name, wake.payload()));
        self.waker.apply_event(wake);
    }

    /// Subscribes to wake-ups of this process. With [`Ledger::listen`], wake-ups of other processes
    /// arrive too. A receiver that falls behind must check for work itself.
    pub fn subscribe(&self) -> broadcast::Receiver<Wake> {
        self.waker.heard.subscribe()
    }

    /// Opens a connection that receives wake-ups from other processes.
    pub async fn listen(&self) -> Result<WakeListener> {
        let failed = sql("listen for changes");
        let mut listener = PgListener::connect_with(&self.pool).await.map_err(&failed)?;
        listener.listen("petrel").await.map_err(&failed)?;
        let waker = self.waker.clone();
        let task = tokio::spawn(async move {
            loop {
                match listener.try_recv().await {
                    Ok(Some(note)) => {
                        let others = note.payload().split_once(' ').filter(|(name, _)| **name != *waker.name);
                        if let Some(wake) = others.and_then(|(_, payload)| Wake::parse(payload)) {
                            waker.apply_event(wake);
                        }
                    }
                    // The connection is back after an interruption. Workers must check for work
                    // that they missed.
                    Ok(None) => waker.apply_event(Wake::Lost),
                    Err(sqlx::Error::PoolClosed) => break,
                    Err(error) => {
                        tracing::warn!(%error, "cannot listen for notifications from the database; trying again");
                        tokio::time::sleep(RETRY).await;
                        waker.apply_event(Wake::Lost);
                    }
                }
            }
        });
        Ok(WakeListener { task })
    }
}
