//! Healing: detects problems in clusters, and reacts to them.
//!
//! | module | |
//! |---|---|
//! | [`intake`] | receives events from webhooks, cluster watchers, log patrol and OpenTelemetry |
//! | [`inspection`] | runs checks in clusters, on a schedule or on request |
//! | [`checks`] | finds throttled containers and stopped log agents |
//! | [`objective`] | measures error budgets of services |
//! | [`verdict`] | judges each release, whoever has made it |
//! | [`language`], [`rules`] | read `.heal` files, and find the rules for an event |
//! | [`why`] | gathers the snapshot for a diagnosis, also on a laptop |
//! | `cause` | finds the likely cause of an incident |
//! | [`incident`] | pure functions that decide how to react to an incident |
//! | [`react`] | workers that update incidents, detect alert storms and apply rules |
//!
//! A rule never changes a cluster itself.
//! Its steps become requests at the gate, where the policy decides about them.
//! [`start`] starts the workers. They need a [`Healer`], which the crate `bot` creates.

mod cause;
pub mod checks;
mod healer;
pub mod incident;
pub mod inspection;
pub mod intake;
pub mod objective;
pub mod react;
pub mod rules;
mod turns;
pub mod verdict;
pub mod why;

pub use cause::{acquit_release, alert_about, cause_last_seen, subject_of};
pub use healer::{Healer, Rooms};
pub use turns::{Turns, Work};

use ledger::supervise;
use tokio_util::task::TaskTracker;

pub fn start(healer: &Healer, tasks: &TaskTracker) {
    react::start(healer, tasks);
    intake::watch::start(healer, tasks);
    tasks.spawn(supervise(healer.clone(), intake::otlp::work));
    objective::start(healer, tasks);
    tasks.spawn(supervise(healer.clone(), checks::work));
    verdict::start(healer, tasks);
    let watch = |healer: Healer| async move { healer.rules.watch(healer.stop.clone()).await };
    tasks.spawn(supervise(healer.clone(), watch));
}
