//! Runs long computations without delaying other tasks.

use std::cell::Cell;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Computations with less input, in bytes, take only milliseconds.
const LONG: usize = 32 << 10;
/// Only one long computation runs at a time, so large files cannot use all processors. The lock is
/// global, because all callers in the process share these processors.
static TURN: Mutex<()> = Mutex::new(());
/// Maximum size of a text from a cluster or a chart that Petrel searches for secrets, in bytes.
const MAX_MASKED: usize = 2 << 20;
/// Replaces a text that Petrel leaves out because of its size.
pub const TOO_LARGE: &str = "(too large to show)";

thread_local! {
    /// True while this thread holds [`TURN`]. A nested computation must not wait for it again.
    static HAS_TURN: Cell<bool> = const { Cell::new(false) };
}

struct Turn {
    _lock: MutexGuard<'static, ()>,
}

impl Turn {
    fn take() -> Turn {
        let _lock = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        HAS_TURN.set(true);
        Turn { _lock }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        HAS_TURN.set(false);
    }
}

/// Calls `work` without blocking other async tasks. `bytes` is the size of its input.
pub fn run_cpu_bound<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LONG || HAS_TURN.get() {
        return work();
    }
    let alone = || {
        let _turn = Turn::take();
        work()
    };
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(alone),
        _ => alone(),
    }
}

/// Calls `mask`, which hides the secrets in a text of this size. Leaves out a text that is too
/// large. Truncating it first would be unsafe, because masking misses a truncated secret.
pub fn mask_or_omit(bytes: usize, mask: impl FnOnce() -> String) -> String {
    if bytes > MAX_MASKED { TOO_LARGE.into() } else { run_cpu_bound(bytes, mask) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action;
    use crate::objects::diff;
    use ledger::{Target, testing::PATIENCE};
    use serde_json::json;
    use std::sync::mpsc::channel;

    #[test]
    fn a_nested_computation_does_not_wait_for_itself() {
        assert_eq!(run_cpu_bound(LONG, || run_cpu_bound(LONG, || 1) + run_cpu_bound(LONG, || 2)), 3);
        assert!(!HAS_TURN.get());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_files_do_not_delay_other_tasks() {
        let ((locked, is_locked), (finish, is_finished)) = (channel(), channel::<()>());
        std::thread::spawn(move || {
            let _turn = TURN.lock();
            locked.send(()).unwrap();
            is_finished.recv_timeout(PATIENCE)
        });
        is_locked.recv().unwrap();
        let text = "a".repeat(LONG);
        let file = json!({"manifests": format!("{{apiVersion: v1, kind: Pod, metadata: {{name: {text}}}}}")});
        let target = Target::new("prod", None, "Namespace", "shop");
        let parsed = tokio::spawn(async move { action("apply").unwrap().changes(&target, &file) });
        let compared = tokio::spawn(async move { diff(&json!({"a": text}), &json!({})) });
        tokio::spawn(async {}).await.unwrap();
        assert!(!parsed.is_finished() && !compared.is_finished());
        finish.send(()).unwrap();
        assert_eq!((parsed.await.unwrap().len(), compared.await.unwrap().is_empty()), (1, false));
    }
}
