//! The state of a running practice cluster, which the server and the controllers share.

use crate::access::auth::Tokens;
use crate::audit::Trail;
use crate::controllers::Work;
use crate::exposition::Counters;
use crate::faults::Faults;
use crate::pods::exec::Programs;
use crate::store::Store;
use clock::Clock;
use jiff::Timestamp;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The state that a lock protects. Never hold the lock across an await.
pub(crate) struct State {
    pub store: Store,
    pub work: Work,
    pub trail: Trail,
}

pub(crate) struct Cluster {
    pub name: String,
    pub address: String,
    pub speed: Duration,
    pub clock: Clock,
    pub tokens: Tokens,
    pub admin_token: String,
    pub faults: Faults,
    pub programs: Programs,
    /// The current values of cumulative metrics.
    pub counters: Mutex<Counters>,
    state: Mutex<State>,
    /// Notifies the controllers about new work.
    pub wake: Notify,
    /// Number of times that the controllers became idle.
    pub rest: watch::Sender<u64>,
    pub stop: CancellationToken,
    /// The tasks that run the HTTP server and the controllers.
    pub tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Cluster {
    pub fn new(
        name: String,
        address: String,
        speed: Duration,
        admin_token: String,
        state: State,
    ) -> Arc<Cluster> {
        let tokens = Tokens::default();
        tokens.add_admin(&admin_token);
        Arc::new(Cluster {
            name,
            address,
            speed,
            clock: state.store.clock.clone(),
            tokens,
            admin_token,
            faults: Faults::default(),
            programs: Programs::default(),
            counters: Mutex::default(),
            state: Mutex::new(state),
            wake: Notify::new(),
            rest: watch::Sender::new(0),
            stop: CancellationToken::new(),
            tasks: Mutex::default(),
        })
    }

    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Locks the state. A panic of an earlier holder does not matter, because every completed write
    /// left the state consistent.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
