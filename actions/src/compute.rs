//! Runs long computations without delaying other tasks.

use std::sync::{Mutex, PoisonError};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Computations with less input, in bytes, take only milliseconds.
const LONG: usize = 32 << 10;
/// Only one long computation runs at a time, so large files cannot use all processors. The lock is
/// global, because all callers in the process share these processors.
static TURN: Mutex<()> = Mutex::new(());

/// Calls `work` without blocking other async tasks. `bytes` is the size of its input. `work` must
/// not call this function again, because it would wait for itself.
pub fn run_cpu_bound<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LONG {
        return work();
    }
    let alone = || {
        let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        work()
    };
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(alone),
        _ => alone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action;
    use crate::objects::diff;
    use ledger::{Target, testing::PATIENCE};
    use serde_json::json;
    use std::sync::mpsc::channel;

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
