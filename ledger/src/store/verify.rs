//! Verifies the hash chain of the audit log, and names each fault.
//!
//! Reads two streams from one snapshot: the entries ordered by id, and the seals in the order of
//! the chain. [`ChainVerifier`] compares them without I/O and with limited memory.

mod found;
mod read;
mod rows;
mod walk;

pub use found::{AuditResult, Fault};

use crate::{Checkpoint, Ledger, Result};
use read::{RowReader, SharedSnapshot};
use sqlx::PgConnection;
use std::sync::Arc;
use walk::{ChainVerifier, Claimed};

impl Ledger {
    /// Verifies the hash chain, then the signatures of people's decisions, alerts and limits.
    /// Calls `progress(done, total)` regularly.
    ///
    /// `trusted` lists the public keys for checkpoints in hex, newest first. If the list is empty,
    /// each checkpoint is checked with its own key.
    pub async fn verify(
        &self,
        checkpoints: &[Checkpoint],
        trusted: &[String],
        mut progress: impl FnMut(u64, u64) + Send,
    ) -> Result<AuditResult> {
        let mut snapshots = SharedSnapshot::open(&self.pool).await?;
        let total = snapshots.length;
        let mut walk = ChainVerifier::new(checkpoints, trusted);
        let mut entries = RowReader::entries(&snapshots).await?;
        let mut seals = RowReader::seals(snapshots.join().await?);
        let mut reported = 0;
        while let Some(batch) = seals.next().await? {
            for seal in batch {
                walk.begin(&seal);
                for (at, &id) in seal.ids.iter().enumerate() {
                    let claimed = loop {
                        match walk.claim(id) {
                            Claimed::Found(leaf) => break Some(leaf),
                            Claimed::Gone => break None,
                            Claimed::Forgotten => {
                                let leaf = snapshots.leaf(id).await?;
                                leaf.inspect(|_| walk.remember(id));
                                break leaf;
                            }
                            Claimed::NotYet => match entries.next().await? {
                                Some(more) => walk.read(more),
                                None => walk.end_of_entries(),
                            },
                        }
                    };
                    walk.link(&seal, at, claimed);
                }
                walk.end(&seal);
                if walk.length() - reported >= 20_000 {
                    reported = walk.length();
                    progress(reported as u64, total);
                }
            }
        }
        while let Some(more) = entries.next().await? {
            walk.read(more);
            walk.pass();
        }
        progress(total, total);
        let mut found = walk.finish();
        // A huge forged row can make a statement fail. That must not hide the other faults.
        if let Err(error) = self.compare_rows(&snapshots, &mut found).await {
            found.unfinished.push(error.to_string());
        }
        // Collect the ignored rows of this verification separately.
        let reader = Ledger { ignored: Arc::default(), ..self.clone() };
        let mut conn = snapshots.join().await?;
        let sent = reader.furthest_audit_position(&mut conn).await?;
        if sent > found.seq {
            found.add(Fault::CutTail { ends: found.seq, signed: sent });
        }
        if let Err(error) = reader.check_signatures(&mut conn).await {
            found.unfinished.push(error.to_string());
        }
        for (row, why) in reader.ignored_rows() {
            found.add(Fault::Forged { what: format!("{row}: {why}") });
        }
        Ok(found)
    }

    /// Checks the signatures of rows about people and healing. `compare_rows` checks requests.
    async fn check_signatures(&self, conn: &mut PgConnection) -> Result<()> {
        self.check_links(conn).await?;
        self.check_passkeys(conn).await?;
        self.check_sessions(conn).await?;
        self.check_messages(conn).await?;
        self.check_rooms(conn).await?;
        self.check_accepted_findings(conn).await?;
        self.check_accepted_versions(conn).await?;
        self.check_waiting_events(conn).await?;
        self.check_healing(conn).await
    }
}
