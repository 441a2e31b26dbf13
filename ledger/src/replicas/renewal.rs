//! Renews all leases of a process, and reads those of the others, with one statement. This only
//! saves statements: a task that misses its lease in the result asks the database itself.

use crate::Lease;
use crate::database::background::{BackgroundConnection, SharedPoll};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::broadcast::Receiver;

/// How long a lease lasts after its last renewal.
pub(super) const LASTS: Duration = Duration::from_secs(10);
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct LeaseRound {
    pub renewed: Vec<Lease>,
    /// The leases that have not expired, and whose process is connected.
    pub alive: Vec<Lease>,
}

#[derive(Clone, Debug)]
pub(crate) struct Renewals {
    held: Arc<Mutex<Vec<Weak<Lease>>>>,
    rounds: SharedPoll<Arc<LeaseRound>>,
}

impl Renewals {
    pub fn start(connection: BackgroundConnection) -> Renewals {
        let (rounds, mut pace) = SharedPoll::new(RENEW_EVERY);
        let renewals = Renewals { held: Arc::default(), rounds };
        let held = renewals.held.clone();
        tokio::spawn(async move {
            while let Some(tasks) = pace.next().await {
                let mut leases = Vec::new();
                held.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .retain(|lease| lease.upgrade().map(|lease| leases.push(Lease::clone(&lease))).is_some());
                let round = renew(&connection, &leases).await.unwrap_or_else(|error| {
                    tracing::debug!(%error, "cannot renew all leases at once");
                    LeaseRound::default()
                });
                let _ = tasks.send(Arc::new(round));
            }
        });
        renewals
    }

    /// Renews a lease until the returned value is dropped.
    pub(super) fn add(&self, lease: &Lease) -> Arc<Lease> {
        let lease = Arc::new(lease.clone());
        self.held.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&lease));
        lease
    }

    pub(super) fn subscribe(&self) -> Receiver<Arc<LeaseRound>> {
        self.rounds.subscribe()
    }
}

async fn renew(connection: &BackgroundConnection, held: &[Lease]) -> sqlx::Result<LeaseRound> {
    let mut open = connection.take().await?;
    let query = sqlx::query!(
        r#"/* lease.renew */ with renewed as (
               update lease set until = clock_timestamp() + make_interval(secs => $4)
               where name = any (array(
                   select name from lease
                   where (name, holder, epoch) in (select * from unnest($1::text[], $2::text[], $3::bigint[]))
                     -- Its task may have released the lease just now.
                     and until > clock_timestamp()
                   for update skip locked))
               returning name, holder, epoch)
           select name as "name!", holder as "holder!", epoch as "epoch!", true as "is_renewed!" from renewed
           union all
           select name, holder, epoch, false from lease
           where until between now() and now() + interval '1 hour'
             and (process is null or process = any (array(select application_name from pg_stat_activity)))"#,
        &Vec::from_iter(held.iter().map(|lease| lease.name.clone())),
        &Vec::from_iter(held.iter().map(|lease| lease.holder.clone())),
        &Vec::from_iter(held.iter().map(|lease| lease.epoch)),
        LASTS.as_secs_f64()
    );
    let mut round = LeaseRound::default();
    for row in query.fetch_all(&mut open.connection).await? {
        let list = if row.is_renewed { &mut round.renewed } else { &mut round.alive };
        list.push(Lease { name: row.name, holder: row.holder, epoch: row.epoch });
    }
    open.put_back();
    Ok(round)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_round_renews_no_lease_that_is_released_or_has_another_holder() {
        let (ledger, _) = crate::testing::fresh("renewal").await;
        let mut leases = Vec::new();
        for name in ["kept", "released", "lost"] {
            leases.extend(ledger.replicas().take_lease(name, "me", Duration::from_secs(600)).await.unwrap());
        }
        for lease in &leases[1..] {
            ledger.replicas().release_lease(lease).await.unwrap();
        }
        let other = ledger.replicas().take_lease("lost", "other", Duration::from_secs(600)).await.unwrap();
        let mut round = renew(&ledger.background, &leases).await.unwrap();
        round.alive.sort_by_key(|lease| lease.epoch);
        assert_eq!(round.renewed, leases[..1]);
        assert_eq!(round.alive, [leases[0].clone(), other.unwrap()]);
    }
}
