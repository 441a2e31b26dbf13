//! Returns freed memory to the system.
//!
//! mimalloc does that only while a thread allocates much, and each thread must do it for its own
//! pages. So the memory of an alert storm would stay resident in a process that has calmed down.

use std::cell::Cell;
use std::time::{Duration, Instant};

const EVERY: Duration = Duration::from_secs(10);

/// Each worker thread calls this before it sleeps.
pub(crate) fn release_if_due() {
    thread_local! {
        static LAST: Cell<Instant> = Cell::new(Instant::now());
    }
    if LAST.get().elapsed() >= EVERY {
        LAST.set(Instant::now());
        mimalloc::collect(true);
    }
}
