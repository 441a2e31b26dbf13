//! Limits how much work of each kind a replica does at the same time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// An `exec` command of a rule, in this cluster or in the sandbox. Hanging commands in one
    /// cluster delay no other cluster.
    Script(Option<String>),
    /// A report of log patrol for this intake.
    Report(String),
    /// A task that collects the evidence of an incident.
    Evidence,
    /// The pause after this cluster has not answered a search for a cause.
    CausePause(String),
}

impl Work {
    fn at_once(&self) -> usize {
        match self {
            // Otherwise a storm could start hundreds of processes.
            Work::Script(_) => 4,
            // Reports can wait for each other, and would use up the database connections.
            Work::Report(_) => 2,
            // With their pauses, these tasks handle about ten incidents per second, which protects
            // the cluster in an alert storm.
            Work::Evidence => 2,
            Work::CausePause(_) => 1,
        }
    }
}

/// One semaphore for each kind of [`Work`]. Clones share them.
#[derive(Clone, Default)]
pub struct Turns(Arc<Mutex<BTreeMap<Work, Arc<Semaphore>>>>);

impl Turns {
    pub fn of(&self, work: Work) -> Arc<Semaphore> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(work).or_insert_with_key(|work| Arc::new(Semaphore::new(work.at_once()))).clone()
    }
}
