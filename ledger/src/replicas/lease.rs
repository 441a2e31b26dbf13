//! Leases: tasks that one replica at a time performs, such as checkpoints and schedules.
//!
//! [`crate::Replicas::alone`] performs a task under a lease, and renews the lease regularly. If its holder
//! dies, another replica takes over within seconds. Expiry uses the clock of the database, because
//! the clocks of replicas differ.
//!
//! A replica can also lose its route to the service that a task needs. Such a task measures the
//! [`Outage`], and returns to let another replica try.

use super::renewal::{LASTS, RENEW_EVERY};
use crate::Replicas;
use crate::database::connection::DbConnection;
use crate::{LedgerError, Result, sql};
use futures::FutureExt;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A task asks the database itself if no round of renewals has named its lease for this long.
const HEARTBEAT: Duration = Duration::from_secs(3);
/// After giving up a lease, a replica waits this long, so that the others try first.
const AFTER_GIVING_UP: Duration = Duration::from_secs(4);
/// How long a task may fail before its replica gives up the lease.
const LONG_OUTAGE: Duration = Duration::from_secs(15);
/// How often [`crate::Replicas::with_lease`] tries to take the lease.
const RETRY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The name of the task, such as `sealer`.
    pub name: String,
    /// An id of the process that holds the lease. Each process has a new one.
    pub holder: String,
    /// The fencing token. It increases when another process takes the lease.
    pub epoch: i64,
}

/// Measures how long calls have failed without a success.
#[derive(Clone, Copy, Default)]
pub struct Outage {
    since: Option<Instant>,
}

impl Outage {
    pub fn record_call(&mut self, succeeded: bool) {
        self.since = if succeeded { None } else { self.since.or(Some(Instant::now())) };
    }

    /// Whether the task should give up its lease.
    pub fn is_long(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() >= LONG_OUTAGE)
    }
}

impl Replicas<'_> {
    /// Runs `work` in one replica at a time until `stop`. The work is cancelled when another
    /// replica takes the lease, and starts again when this replica gets it back. The work must
    /// return soon after `stop`. If it returns earlier, the other replicas get the next turn.
    ///
    /// A replica that loses its database connection continues, so two replicas can overlap for a
    /// moment. Use this only for work that may safely run twice.
    pub async fn alone<F>(
        self,
        name: &str,
        holder: &str,
        stop: impl Future<Output = ()> + Send,
        work: impl Fn(Lease) -> F,
    ) where
        F: Future<Output = ()>,
    {
        let mut stop = pin!(stop);
        loop {
            let (mut pause, mut is_taken) = (RENEW_EVERY, false);
            match self.take_or_inherit_lease(name, holder, LASTS).await {
                Ok(Some(lease)) => {
                    let has_returned = tokio::select! {
                        () = work(lease.clone()) => true,
                        () = self.keep_lease(&lease) => false,
                    };
                    self.release_or_let_expire(&lease).await;
                    if (&mut stop).now_or_never().is_some() {
                        return;
                    } else if has_returned {
                        tracing::info!(lease = name, "gave up a lease, so that another replica can try");
                        pause = AFTER_GIVING_UP;
                    } else {
                        tracing::warn!(lease = name, "another replica took the lease and continues the work");
                    }
                }
                Ok(None) => is_taken = true,
                Err(error) => tracing::warn!(%error, lease = name, "cannot take a lease; trying again"),
            }
            tokio::select! {
                biased;
                () = &mut stop => return,
                () = sleep(pause), if !is_taken => {}
                () = self.until_maybe_free(name), if is_taken => {}
            }
        }
    }

    /// Waits for the lease, runs `work` once, and releases the lease. If the caller dies or is
    /// cancelled, the lease ends within seconds. The work continues if it loses the lease.
    pub async fn with_lease<T>(self, name: &str, work: impl Future<Output = T>) -> Result<T> {
        let holder = rand::random::<u128>().to_string();
        let lease = loop {
            match self.take_lease(name, &holder, LASTS).await? {
                Some(lease) => break lease,
                None => sleep(RETRY).await,
            }
        };
        let mut work = pin!(work);
        let result = tokio::select! {
            result = &mut work => result,
            () = self.keep_lease(&lease) => work.await,
        };
        self.release_or_let_expire(&lease).await;
        Ok(result)
    }

    async fn release_or_let_expire(self, lease: &Lease) {
        if let Err(error) = self.release_lease(lease).await {
            tracing::debug!(%error, lease = lease.name, "cannot return a lease; it expires by itself");
        }
    }

    /// Waits while a process that is connected holds the lease.
    async fn until_maybe_free(self, name: &str) {
        let mut rounds = self.renewals.subscribe();
        while let Ok(Ok(round)) = timeout(HEARTBEAT, rounds.recv()).await
            && round.alive.iter().any(|lease| lease.name == name)
        {}
    }

    /// Renews the lease until another replica takes it.
    async fn keep_lease(self, lease: &Lease) {
        let (_held, mut rounds) = (self.renewals.add(lease), self.renewals.subscribe());
        loop {
            let renewed =
                async { while !rounds.recv().await.is_ok_and(|round| round.renewed.contains(lease)) {} };
            if timeout(HEARTBEAT, renewed).await.is_ok() {
                continue;
            }
            match self.take_lease(&lease.name, &lease.holder, LASTS).await {
                Ok(Some(held)) if held.epoch == lease.epoch => {}
                Ok(_) => return,
                Err(error) => {
                    tracing::warn!(%error, lease = lease.name, "cannot renew a lease; trying again")
                }
            }
        }
    }

    /// Takes the lease if it is free, or if the process of its holder is gone, as in
    /// [`crate::Replicas::inherit_lease`].
    pub async fn take_or_inherit_lease(
        self,
        name: &str,
        holder: &str,
        lasts: Duration,
    ) -> Result<Option<Lease>> {
        match self.take_lease(name, holder, lasts).await? {
            Some(lease) => Ok(Some(lease)),
            None => self.inherit_lease(name, holder, lasts).await,
        }
    }

    /// Takes the lease if it is free or expired, or renews it for `holder` with the same epoch. A
    /// lease that lasts longer than an hour must be forged, and counts as free.
    pub async fn take_lease(self, name: &str, holder: &str, lasts: Duration) -> Result<Option<Lease>> {
        // Avoid an upsert, which would lock the row even if the lease is taken. Most calls come
        // from replicas that cannot get the lease, and should not write.
        let query = sqlx::query_scalar!(
            "/* lease.take */ update lease
             -- Limit the number, because a forged one could cause an overflow.
             set epoch = least(epoch, 4611686018427387904) + (holder <> $2)::int, holder = $2,
                 process = current_setting('application_name'), until = clock_timestamp() + make_interval(secs => $3)
             where name = $1
               and (holder = $2 or until not between clock_timestamp() and clock_timestamp() + interval '1 hour')
             returning epoch",
            name,
            holder,
            lasts.as_secs_f64()
        );
        let taken: Option<i64> = query.fetch_optional(&self.pool).await.map_err(sql("take a lease"))?;
        let epoch = match taken {
            Some(epoch) => Some(epoch),
            None => sqlx::query_scalar!(
                "/* lease.take */ insert into lease (name, holder, process, epoch, until)
                 values ($1, $2, current_setting('application_name'), 1, clock_timestamp() + make_interval(secs => $3))
                 on conflict do nothing returning epoch",
                name,
                holder,
                lasts.as_secs_f64()
            )
            .fetch_optional(&self.pool)
            .await
            .map_err(sql("take a lease"))?,
        };
        Ok(epoch.map(|epoch| Lease { name: name.into(), holder: holder.into(), epoch }))
    }

    /// Takes the lease at once if the process of its holder has no database connection, as after
    /// `kill -9`. The holder may still be running, so use this only for work that may overlap for a
    /// moment.
    pub async fn inherit_lease(self, name: &str, holder: &str, lasts: Duration) -> Result<Option<Lease>> {
        let query = sqlx::query_scalar!(
            "/* lease.inherit */ update lease
             set epoch = least(epoch, 4611686018427387904) + 1, holder = $2,
                 process = current_setting('application_name'), until = clock_timestamp() + make_interval(secs => $3)
             where name = $1 and holder <> $2 and process is not null
               and not exists (select from pg_stat_activity where application_name = lease.process)
             returning epoch",
            name,
            holder,
            lasts.as_secs_f64()
        );
        let epoch: Option<i64> = query.fetch_optional(&self.pool).await.map_err(sql("take over a lease"))?;
        Ok(epoch.map(|epoch| Lease { name: name.into(), holder: holder.into(), epoch }))
    }

    /// Releases the lease early. Does nothing if another process has taken it.
    pub async fn release_lease(self, lease: &Lease) -> Result<()> {
        let query = sqlx::query!(
            "/* lease.give */ update lease set until = clock_timestamp() where name = $1 and holder = $2 and epoch = $3",
            lease.name,
            lease.holder,
            lease.epoch
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("return a lease"))
    }
}

/// Fails if another process has taken the lease. Otherwise nobody can take it until the transaction
/// ends, so the next holder sees what the transaction writes.
pub(crate) async fn lock_lease(tx: &mut DbConnection, lease: &Lease) -> Result<()> {
    let query = sqlx::query_scalar!(
        "select epoch from lease where name = $1 and holder = $2 and epoch = $3 for share",
        lease.name,
        lease.holder,
        lease.epoch
    );
    let held = query.fetch_optional(tx).await.map_err(sql("check a lease"))?;
    held.map(drop).ok_or_else(|| LedgerError::LeaseLost(lease.name.clone()))
}
