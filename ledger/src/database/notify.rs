//! Wakes workers after changes. A lost wake-up only causes a delay, because of `agenda.rs`.
//!
//! Workers of the same process are woken directly, others through `LISTEN/NOTIFY`. A transaction
//! that calls `NOTIFY` holds a global lock until its commit is on disk, so such transactions would
//! run one after the other. Petrel therefore notifies after the commit, in batches, and without
//! waiting for the disk.

use super::pool::Pool;
use model::{RequestId, RoomId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

/// Minimum time between two batches of notifications. All changes of a short run fit into one.
const GATHER: Duration = Duration::from_millis(50);
/// Number of wake-ups that are buffered for a slow receiver.
const MAX_BUFFERED_WAKEUPS: usize = 4096;

/// A reason for workers to look for work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wake {
    Run,
    Card,
    /// A request may have a new notice.
    Notice,
    /// A standing plan has begun.
    Plan,
    /// A message in a chat room is new or has changed.
    Room {
        room: RoomId,
        message: i64,
    },
    Asked(RequestId),
    Request(RequestId),
    /// Somebody cancelled a running request.
    Cancelled(RequestId),
    /// An event arrived in the inbox.
    Event,
    /// An incident has new events, or a person or its request changed it.
    Incident,
    /// The connection to the database was interrupted, so wake-ups may be missing.
    Lost,
}

impl Wake {
    /// Returns true if the workers of this process usually do the work, so others can hear of it late.
    fn may_wait(&self) -> bool {
        matches!(self, Wake::Run | Wake::Card | Wake::Notice | Wake::Asked(_) | Wake::Request(_))
    }

    fn payload(&self) -> String {
        match self {
            Wake::Run => "run".into(),
            Wake::Card => "card".into(),
            Wake::Notice => "notice".into(),
            Wake::Plan => "plan".into(),
            Wake::Room { room, message } => format!("room {message} {room}"),
            Wake::Asked(id) => format!("asked {id}"),
            Wake::Request(id) => format!("request {id}"),
            Wake::Cancelled(id) => format!("cancelled {id}"),
            Wake::Event => "event".into(),
            Wake::Incident => "incident".into(),
            Wake::Lost => "lost".into(),
        }
    }

    /// Parses the payload of a notification.
    pub(crate) fn parse(payload: &str) -> Option<Wake> {
        let (word, rest) = payload.split_once(' ').unwrap_or((payload, ""));
        let room = || {
            let (message, room) = rest.split_once(' ')?;
            Some(Wake::Room { room: RoomId(room.into()), message: message.parse().ok()? })
        };
        match word {
            "run" => Some(Wake::Run),
            "card" => Some(Wake::Card),
            "notice" => Some(Wake::Notice),
            "plan" => Some(Wake::Plan),
            "event" => Some(Wake::Event),
            "incident" => Some(Wake::Incident),
            "cancelled" => rest.parse().ok().map(Wake::Cancelled),
            "asked" => rest.parse().ok().map(Wake::Asked),
            "request" => rest.parse().ok().map(Wake::Request),
            "room" => room(),
            // A newer replica sent an unknown wake-up. Workers find the work when they poll.
            _ => None,
        }
    }
}

/// Sends wake-ups: to this process immediately, to other processes in batches.
#[derive(Clone, Debug)]
pub(crate) struct Waker {
    /// Identifies this process, so that it can ignore its own notifications.
    pub(crate) name: Arc<str>,
    pub(crate) heard: broadcast::Sender<Wake>,
    unsent: mpsc::UnboundedSender<Wake>,
}

impl Waker {
    /// Starts a task that sends notifications. It ends when the last clone is dropped.
    pub(crate) fn start(pool: Pool) -> Waker {
        let (unsent, waiting) = mpsc::unbounded_channel();
        let name: Arc<str> = Uuid::new_v4().simple().to_string()[..8].into();
        tokio::spawn(notify_others(pool, name.clone(), waiting));
        Waker { name, heard: broadcast::Sender::new(MAX_BUFFERED_WAKEUPS), unsent }
    }

    /// Wakes workers of all processes.
    pub(crate) fn send(&self, wake: Wake) {
        // Sending fails only while the process shuts down.
        let _ = self.unsent.send(wake.clone());
        self.apply_event(wake);
    }

    /// Wakes workers of this process.
    pub(crate) fn apply_event(&self, wake: Wake) {
        // Sending fails only if there are no receivers.
        let _ = self.heard.send(wake);
    }
}

async fn notify_others(pool: Pool, name: Arc<str>, mut waiting: mpsc::UnboundedReceiver<Wake>) {
    let mut rests_until = Instant::now();
    while let Some(first) = waiting.recv().await {
        let (mut batch, gathers_until) = (vec![first], Instant::now() + GATHER);
        while batch.last().is_some_and(Wake::may_wait)
            && Instant::now() < gathers_until
            && let Ok(Some(wake)) = timeout_at(gathers_until, waiting.recv()).await
        {
            batch.push(wake);
        }
        sleep_until(rests_until).await;
        batch.extend(std::iter::from_fn(|| waiting.try_recv().ok()));
        let mut payloads = Vec::from_iter(batch.iter().map(|wake| format!("{name} {}", wake.payload())));
        payloads.sort_unstable();
        payloads.dedup();
        let query = sqlx::query!(
            "/* notify */ select pg_notify('petrel', payload)
             from unnest($1::text[]) payload, set_config('synchronous_commit', 'off', true)",
            &payloads
        );
        if let Err(error) = query.execute(&pool).await {
            tracing::debug!(%error, wakes = payloads.len(), "cannot notify workers; they poll instead");
        }
        rests_until = Instant::now() + GATHER;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_read_and_unknown_ones_ignored() {
        let id = RequestId::new();
        let room = Wake::Room { room: RoomId("console:the ops room".into()), message: 7 };
        for wake in [
            Wake::Run,
            Wake::Card,
            Wake::Notice,
            Wake::Plan,
            Wake::Asked(id),
            Wake::Request(id),
            Wake::Cancelled(id),
            Wake::Event,
            Wake::Incident,
            room,
        ] {
            assert_eq!(Wake::parse(&wake.payload()), Some(wake));
        }
        for other in ["", "request", "request 7", "room x y", "weather fine"] {
            assert_eq!(Wake::parse(other), None, "{other}");
        }
    }
}
