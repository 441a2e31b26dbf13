//! Restores the order of changes that a person typed during an outage.
//!
//! After an outage, such commands arrive together, and each gets its own task. Without this module,
//! the command with the fastest plan would run first, even if it corrects an earlier one.

use super::reply::Caller;
use jiff::{SignedDuration, Timestamp};
use ledger::Actor;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A command is late if Petrel begins it this long after the person has sent it.
const LATE_AFTER: SignedDuration = SignedDuration::from_secs(2);
/// Time for the other late commands to arrive, and for the previous one to make its change.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum time that a command waits for earlier ones, for example if their cluster is down.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The late commands that this process is handling: who has sent each one, and when.
#[derive(Clone, Default)]
pub struct LateCommands(watch::Sender<Vec<(Actor, Timestamp)>>);

/// Newer commands of the same identity wait until this guard is dropped.
pub(super) struct Turn {
    all: LateCommands,
    command: (Actor, Timestamp),
}

impl LateCommands {
    /// Waits for the late commands that the caller has sent earlier. Returns a guard if this
    /// command is late, too.
    pub(super) async fn wait_for_turn(&self, caller: &Caller) -> Option<Turn> {
        let sent_at = caller.sent_at.unwrap_or(caller.now);
        let mut turn = None;
        if Timestamp::now().duration_since(sent_at) > LATE_AFTER {
            let command = (caller.actor.clone(), sent_at);
            self.0.send_modify(|all| all.push(command.clone()));
            turn = Some(Turn { all: self.clone(), command });
            sleep(PAUSE).await;
        }
        let is_first = |all: &Vec<(Actor, Timestamp)>| {
            !all.iter().any(|(actor, other)| *actor == caller.actor && *other < sent_at)
        };
        if !is_first(&self.0.borrow()) {
            drop(timeout(MAX_WAIT, self.0.subscribe().wait_for(is_first)).await);
            sleep(PAUSE).await;
        }
        turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.all.0.send_modify(|all| {
            if let Some(at) = all.iter().position(|command| *command == self.command) {
                all.swap_remove(at);
            }
        });
    }
}
