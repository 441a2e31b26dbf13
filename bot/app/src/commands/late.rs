//! Restores the order of changes that a person typed during an outage.
//!
//! After an outage, such commands arrive together, and each gets its own task. Without this module,
//! the command with the fastest plan would run first, even if it corrects an earlier one.

use jiff::{SignedDuration, Timestamp};
use model::Actor;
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
    commands: Vec<SentCommand>,
    last_late_arrival: Option<Instant>,
}

#[derive(Clone, PartialEq)]
struct SentCommand {
    sender: Actor,
    sent_at: Timestamp,
    arrived_at: Timestamp,
}

impl Backlog {
    /// Returns the commands that the same identity has sent earlier.
    fn before(&self, command: &SentCommand) -> impl Iterator<Item = &SentCommand> {
        self.commands.iter().filter(|other| other.sender == command.sender && other.sent_at < command.sent_at)
    }
}

/// Newer commands of the same identity wait until shortly after this guard is dropped.
pub(super) struct Turn {
    all: LateCommands,
    command: SentCommand,
}

impl LateCommands {
    /// Records that a message has arrived. If it is late, all changes of the next moment belong to
    /// the backlog. So a recent correction cannot pass a late command that is still being stored.
    pub fn note_arrival(&self, sent_at: Timestamp, now: Timestamp) {
        if now.duration_since(sent_at) > LATE_AFTER {
            self.0.send_modify(|backlog| backlog.last_late_arrival = Some(Instant::now()));
        }
    }

    /// Waits for the commands of the backlog that `sender` has sent earlier. Returns the time for
    /// the command's request, and a guard if the command belongs to the backlog, too.
    pub(super) async fn wait_for_turn(
        &self,
        sender: &Actor,
        sent_at: Option<Timestamp>,
        arrived_at: Timestamp,
        now: Timestamp,
    ) -> (Timestamp, Option<Turn>) {
        let command =
            SentCommand { sender: sender.clone(), sent_at: sent_at.unwrap_or(arrived_at), arrived_at };
        self.note_arrival(command.sent_at, now);
        let (mut time, mut turn) = (arrived_at, None);
        if self.0.borrow().last_late_arrival.is_some_and(|at| at.elapsed() < PAUSE) {
            self.0.send_modify(|backlog| backlog.commands.push(command.clone()));
            turn = Some(Turn { all: self.clone(), command: command.clone() });
            sleep(PAUSE).await;
        }
        // The time of a request decides its place in the queue, so it must follow earlier commands.
        // Without `sent_at`, it must not move, because it also decides which break-glass changes
        // are newer (G3).
        if sent_at.is_some() {
            let earlier: Vec<Timestamp> =
                self.0.borrow().before(&command).map(|one| one.arrived_at).collect();
            let gap = SignedDuration::from_micros(earlier.len() as i64);
            time = earlier.into_iter().fold(time, Timestamp::max) + gap;
        }
        let is_first = |backlog: &Backlog| backlog.before(&command).next().is_none();
        drop(timeout(MAX_WAIT, self.0.subscribe().wait_for(is_first)).await);
        (time, turn)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_command_with_a_time_of_its_chat_gets_a_later_time() {
        let (all, ann, now) = (LateCommands::default(), "slack:T1:U1".parse().unwrap(), model::examples::NOW);
        let ago = |seconds| now - SignedDuration::from_secs(seconds);
        let time = async |sent_at, arrived_at| all.wait_for_turn(&ann, sent_at, arrived_at, now).await.0;
        let (first, second, button) =
            tokio::join!(time(Some(ago(60)), now), time(Some(ago(30)), ago(1)), time(None, ago(1)));
        assert_eq!((first, second, button), (now, now + SignedDuration::from_micros(1), ago(1)));
    }
}
