//! Restores the order of changes that a person typed during an outage.
//!
//! After an outage, such commands arrive together, and each gets its own task. Without this module,
//! the command with the fastest plan would run first, even if it corrects an earlier one.

use jiff::{SignedDuration, Timestamp};
use ledger::Actor;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// A command is late if it arrives this long after the person has sent it.
const LATE_AFTER: SignedDuration = SignedDuration::from_secs(2);
/// Time for the rest of a backlog to arrive, and for a command to make its change.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum time that a command waits for earlier ones, for example if their cluster is down.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The late commands of this process, and those that have arrived together with them.
#[derive(Clone, Default)]
pub struct LateCommands(watch::Sender<Backlog>);

#[derive(Default)]
struct Backlog {
    /// Who has sent each command, and when.
    commands: Vec<(Actor, Timestamp)>,
    last_late_arrival: Option<Instant>,
}

/// Newer commands of the same identity wait until shortly after this guard is dropped.
pub(super) struct Turn {
    all: LateCommands,
    command: (Actor, Timestamp),
}

impl LateCommands {
    /// Records that a message has arrived. If it is late, all changes of the next moment belong to
    /// the backlog. So a recent correction cannot pass a late command that is still being stored.
    pub fn note_arrival(&self, sent_at: Timestamp) {
        if Timestamp::now().duration_since(sent_at) > LATE_AFTER {
            self.0.send_modify(|backlog| backlog.last_late_arrival = Some(Instant::now()));
        }
    }

    /// Waits for the commands of the backlog that `sender` has sent before `sent_at`. Returns a
    /// guard if this command belongs to the backlog, too.
    pub(super) async fn wait_for_turn(&self, sender: &Actor, sent_at: Timestamp) -> Option<Turn> {
        self.note_arrival(sent_at);
        let mut turn = None;
        if self.0.borrow().last_late_arrival.is_some_and(|at| at.elapsed() < PAUSE) {
            let command = (sender.clone(), sent_at);
            self.0.send_modify(|backlog| backlog.commands.push(command.clone()));
            turn = Some(Turn { all: self.clone(), command });
            sleep(PAUSE).await;
        }
        let is_first =
            |backlog: &Backlog| !backlog.commands.iter().any(|(actor, at)| actor == sender && *at < sent_at);
        drop(timeout(MAX_WAIT, self.0.subscribe().wait_for(is_first)).await);
        turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let (all, command) = (self.all.clone(), self.command.clone());
        tokio::spawn(async move {
            sleep(PAUSE).await;
            all.0.send_modify(|Backlog { commands, .. }| {
                if let Some(at) = commands.iter().position(|one| *one == command) {
                    commands.swap_remove(at);
                }
            });
        });
    }
}
