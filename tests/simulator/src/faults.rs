//! Faults that a practice cluster can simulate while it runs.

use serde::{Deserialize, Serialize};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::watch;

/// The active faults of a practice cluster. Health checks and the admin API are affected only by
/// the fault `refuse`.
#[derive(Debug)]
pub struct Faults {
    calls: AtomicU64,
    failures: AtomicU64,
    late_deliveries: AtomicU64,
    latency_us: AtomicU64,
    fail_next: AtomicU32,
    fail_code: AtomicU16,
    fail_share_ppm: AtomicU32,
    spare_reads: AtomicBool,
    /// If not empty, only calls whose path ends with this text can fail.
    failing_path: Mutex<String>,
    /// The HTTP status with which an admission webhook denies all mutating calls, or 0.
    deny_writes: AtomicU16,
    drop_answers: AtomicU32,
    late_write: Mutex<Option<Duration>>,
    hang_writes: AtomicU32,
    drop_watches: watch::Sender<u64>,
    expire_watches: watch::Sender<u64>,
    watches_gone: AtomicBool,
    /// The HTTP status with which a gateway answers instead of the server, or 0.
    lose_route: AtomicU16,
    remove_audit_ids: AtomicBool,
    refuse: watch::Sender<bool>,
}

/// Annotation that simulates a fault of a Node, such as `node-not-ready` or `node-pressure`. It
/// works independently of the other faults in this module.
pub(crate) const STAGED: &str = "practice.petrel.dev/fault";

/// A request to the admin API that changes the active faults. Missing fields change nothing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FaultRequest {
    /// Delays every call to the API server.
    pub latency_ms: Option<u64>,
    /// Number of calls that fail with `fail_code` (default 500) and have no effect.
    pub fail_next: Option<u32>,
    /// The HTTP status of failing calls, such as 429, 500 or 503.
    pub fail_code: Option<u16>,
    /// The share of calls (0.0 to 1.0) that fail at random.
    pub fail_share: Option<f64>,
    /// Number of mutating calls that take effect, but whose connection breaks before the answer.
    pub drop_answers: Option<u32>,
    /// Refuses all connections for this time. The fault needs a time limit, because the admin API
    /// is unreachable too and cannot end it.
    pub refuse_for_ms: Option<u64>,
    /// Closes all open watches.
    pub drop_watches: bool,
    /// Ends all open watches with an ERROR event and code 410.
    pub expire_watches: bool,
    /// Answers new watches with HTTP status 410 (Gone), as some proxies do. A real API server
    /// reports an expired watch in an event instead.
    pub watches_gone: Option<bool>,
}

/// Whether the server handles a call or returns an error.
pub(crate) enum Fate {
    Handle,
    Fail(u16),
}

impl Default for Faults {
    fn default() -> Self {
        Faults {
            calls: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            late_deliveries: AtomicU64::new(0),
            latency_us: AtomicU64::new(0),
            fail_next: AtomicU32::new(0),
            fail_code: AtomicU16::new(500),
            fail_share_ppm: AtomicU32::new(0),
            spare_reads: AtomicBool::new(false),
            failing_path: Mutex::default(),
            deny_writes: AtomicU16::new(0),
            drop_answers: AtomicU32::new(0),
            late_write: Mutex::default(),
            hang_writes: AtomicU32::new(0),
            drop_watches: watch::Sender::new(0),
            expire_watches: watch::Sender::new(0),
            watches_gone: AtomicBool::new(false),
            lose_route: AtomicU16::new(0),
            remove_audit_ids: AtomicBool::new(false),
            refuse: watch::Sender::new(false),
        }
    }
}

impl Faults {
    /// Returns how many calls the API server has got, with or without a fault.
    pub fn calls(&self) -> u64 {
        self.calls.load(SeqCst)
    }
    /// Returns how many calls a fault has failed or denied.
    pub fn failures(&self) -> u64 {
        self.failures.load(SeqCst)
    }
    /// Returns true if the server has handled a write of [`Faults::deliver_late`].
    pub fn has_delivered_late(&self) -> bool {
        self.late_deliveries.load(SeqCst) > 0
    }
    /// Returns true if the last write of [`Faults::hang_writes`] has come.
    pub fn has_hung_writes(&self) -> bool {
        self.hang_writes.load(SeqCst) == 0
    }
    /// Delays every call to the API server.
    pub fn latency(&self, by: Duration) {
        self.latency_us.store(by.as_micros() as u64, SeqCst);
    }
    /// The next `n` calls fail with `code` and have no effect.
    pub fn fail_next(&self, n: u32, code: u16) {
        self.fail_code.store(code, SeqCst);
        self.fail_next.store(n, SeqCst);
    }
    /// This share of calls (0.0 to 1.0) fails at random with `code` and has no effect.
    pub fn fail_share(&self, share: f64, code: u16) {
        self.fail_code.store(code, SeqCst);
        self.fail_share_ppm.store((share.clamp(0.0, 1.0) * 1e6) as u32, SeqCst);
    }
    /// Limits the failures of `fail_next` and `fail_share` to real writes, which are no dry runs.
    pub fn spare_reads(&self, on: bool) {
        self.spare_reads.store(on, SeqCst);
    }
    /// Limits failing, denied, late and hanging calls to paths that end with this text.
    pub fn fail_only(&self, path: &str) {
        *self.failing_path.lock().unwrap() = path.into();
    }
    /// Denies all mutating calls with this status, like an admission webhook. 0 ends the fault.
    pub fn deny_writes(&self, code: u16) {
        self.deny_writes.store(code, SeqCst);
    }
    /// The next `n` mutating calls take effect, but their connection breaks before the answer.
    pub fn drop_answers(&self, n: u32) {
        self.drop_answers.store(n, SeqCst);
    }
    /// The next real write gets the status 504 from a gateway, which delivers it after `delay`.
    pub fn deliver_late(&self, delay: Duration) {
        *self.late_write.lock().unwrap() = Some(delay);
    }
    /// The next `n` real writes get no answer, and have no effect.
    pub fn hang_writes(&self, n: u32) {
        self.hang_writes.store(n, SeqCst);
    }
    /// Closes the port and all connections, or opens the same port again.
    pub fn refuse(&self, on: bool) {
        self.refuse.send_replace(on);
    }
    /// Closes all open watches.
    pub fn drop_watches(&self) {
        self.drop_watches.send_modify(|n| *n += 1);
    }
    /// Ends all open watches with an ERROR event and `410 Expired`.
    pub fn expire_watches(&self) {
        self.expire_watches.send_modify(|n| *n += 1);
    }
    /// Answers new watches with HTTP status 410.
    pub fn watches_gone(&self, on: bool) {
        self.watches_gone.store(on, SeqCst);
    }
    /// Answers all calls with this status, like a gateway without a route to the server.
    pub fn lose_route(&self, code: Option<u16>) {
        self.lose_route.store(code.unwrap_or(0), SeqCst);
    }
    /// Removes the header `Audit-Id` from all responses, like a gateway that filters headers.
    pub fn remove_audit_ids(&self, on: bool) {
        self.remove_audit_ids.store(on, SeqCst);
    }
    /// Switches all faults off.
    pub fn clear(&self) {
        self.latency(Duration::ZERO);
        self.fail_next(0, 500);
        self.fail_share(0.0, 500);
        self.spare_reads(false);
        self.fail_only("");
        self.deny_writes(0);
        self.drop_answers(0);
        self.hang_writes(0);
        self.late_write.lock().unwrap().take();
        self.watches_gone(false);
        self.lose_route(None);
        self.remove_audit_ids(false);
        self.refuse(false);
    }

    pub(crate) fn apply(&self, ask: &FaultRequest) {
        if let Some(ms) = ask.latency_ms {
            self.latency(Duration::from_millis(ms));
        }
        if let Some(code) = ask.fail_code {
            self.fail_code.store(code, SeqCst);
        }
        if let Some(n) = ask.fail_next {
            self.fail_next.store(n, SeqCst);
        }
        if let Some(share) = ask.fail_share {
            self.fail_share(share, self.fail_code.load(SeqCst));
        }
        if let Some(n) = ask.drop_answers {
            self.drop_answers(n);
        }
        if let Some(on) = ask.watches_gone {
            self.watches_gone(on);
        }
        if ask.drop_watches {
            self.drop_watches();
        }
        if ask.expire_watches {
            self.expire_watches();
        }
    }

    /// Waits for the simulated latency, then decides whether the call fails.
    pub(crate) async fn meet(&self, path: &str, is_read: bool) -> Fate {
        self.calls.fetch_add(1, SeqCst);
        let latency = self.latency_us.load(SeqCst);
        if latency > 0 {
            tokio::time::sleep(Duration::from_micros(latency)).await;
        }
        if !is_read && self.can_fail(path) && take_one(&self.hang_writes) {
            std::future::pending::<()>().await;
        }
        let unlucky = rand::random::<f64>() * 1e6 < f64::from(self.fail_share_ppm.load(SeqCst));
        let is_spared = is_read && self.spare_reads.load(SeqCst) || !self.can_fail(path);
        if !is_spared && (take_one(&self.fail_next) || unlucky) {
            self.failures.fetch_add(1, SeqCst);
            Fate::Fail(self.fail_code.load(SeqCst))
        } else {
            Fate::Handle
        }
    }
    /// Returns the delay of a write that must arrive late.
    pub(crate) fn take_late_write(&self, path: &str) -> Option<Duration> {
        self.late_write.lock().unwrap().take_if(|_| self.can_fail(path))
    }
    pub(crate) fn count_late_delivery(&self) {
        self.late_deliveries.fetch_add(1, SeqCst);
    }
    fn can_fail(&self, path: &str) -> bool {
        path.ends_with(&*self.failing_path.lock().unwrap())
    }
    pub(crate) fn deny_write(&self, path: &str) -> Option<u16> {
        let code = Some(self.deny_writes.load(SeqCst)).filter(|code| *code != 0 && self.can_fail(path))?;
        self.failures.fetch_add(1, SeqCst);
        Some(code)
    }
    pub(crate) fn take_dropped_answer(&self) -> bool {
        take_one(&self.drop_answers)
    }
    pub(crate) fn gateway_code(&self) -> Option<u16> {
        Some(self.lose_route.load(SeqCst)).filter(|code| *code != 0)
    }
    pub(crate) fn removes_audit_ids(&self) -> bool {
        self.remove_audit_ids.load(SeqCst)
    }
    pub(crate) fn answers_gone(&self) -> bool {
        self.watches_gone.load(SeqCst)
    }
    pub(crate) fn watch_drops(&self) -> watch::Receiver<u64> {
        self.drop_watches.subscribe()
    }
    pub(crate) fn watch_expiries(&self) -> watch::Receiver<u64> {
        self.expire_watches.subscribe()
    }
    pub(crate) fn refusals(&self) -> watch::Receiver<bool> {
        self.refuse.subscribe()
    }
}

fn take_one(counter: &AtomicU32) -> bool {
    counter.try_update(SeqCst, SeqCst, |n| n.checked_sub(1)).is_ok()
}
