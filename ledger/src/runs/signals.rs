//! The watch of a service's signals after a change.

use crate::database::record::JsonText;
use crate::database::time::utc;
use crate::{LedgerError, Result, Runs, Wake, sql};
use jiff::Timestamp;
use model::{Fence, SignalWatch, Target};

impl Runs<'_> {
    /// Stores a watch that lasts `until`. A later run that changes one of the `objects`, which are
    /// keys of targets, ends it. The card changes with the next pause, undo or end of the run.
    pub async fn store_signals(
        self,
        fence: &Fence,
        watch: &SignalWatch,
        objects: Option<&[String]>,
        until: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query!(
            "/* run.signals */ update run set signals = $3::text::json, watched = $4, verify_until = $5
             where id = $1 and token = $2 and worker is not null",
            fence.run.0,
            fence.token,
            JsonText::of(watch).0,
            objects,
            utc(until)
        );
        let stored = query.execute(&self.pool).await.map_err(sql("store the watch of signals"))?;
        if stored.rows_affected() == 0 { Err(LedgerError::Fenced(fence.run)) } else { Ok(()) }
    }

    /// Wakes the runs that watch one of these workloads, so that they look at once.
    pub async fn wake_watching(self, workloads: &[Target]) -> Result<()> {
        let query = sqlx::query!(
            "/* run.look */ update run set waits_for = null, waits_until = null, due_at = null
             where ended_at is null and watched is not null and watched && $1 and waits_for is not null",
            &Vec::from_iter(workloads.iter().map(Target::key))
        );
        if query.execute(&self.pool).await.map_err(sql("wake watching runs"))?.rows_affected() > 0 {
            self.wake(Wake::Run);
        }
        Ok(())
    }

    /// Returns true if a run changes, verifies or undoes a workload, and so answers for its health.
    pub async fn is_at_work_on(self, workload: &Target) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from run where ended_at is null and started_at is not null
                   and ($1 = any (watched) or not frees_target and $1 = any (targets || objects))) as "is_at_work!""#,
            workload.key()
        );
        query.fetch_one(&self.pool).await.map_err(sql("look for a run on a workload"))
    }
}
