//! Reacts to events: updates incidents and applies healing rules.
//!
//! | worker | |
//! |---|---|
//! | [`assign_events`] | updates alerts and incidents from new events |
//! | `storm` | detects alert storms |
//! | [`reconciler`] | applies rules: evaluates their conditions and runs their steps |
//!
//! The module [`people`] contains what people can do about incidents.
//!
//! Petrel stores every step before it starts, so that another replica can continue after a crash.

pub mod assign_events;
mod audit;
mod candidates;
mod computed;
pub mod condition;
mod decide;
mod drill;
pub mod escalation;
mod evidence;
mod lead;
mod notice;
mod outcome;
mod owners;
pub mod people;
pub mod reconciler;
pub mod recovery;
mod relapse;
mod request;
mod shared;
mod since;
mod site;
mod step;
mod storm;
mod trust;
mod update;

pub use evidence::EvidenceQueue;
pub use notice::HealingNotice;
pub(crate) use owners::Owners;
pub use step::incident_of;

use crate::Healer;
use ledger::supervise;
use tokio_util::task::TaskTracker;

pub fn start(healer: &Healer, tasks: &TaskTracker) {
    tasks.spawn(supervise(healer.clone(), assign_events::work));
    tasks.spawn(supervise(healer.clone(), storm::work));
    tasks.spawn(supervise(healer.clone(), reconciler::work));
}
