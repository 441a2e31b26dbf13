//! Transactions on the connections of the pool.

use super::connection::DbConnection;
use super::pool::PooledConnection;
use crate::Ledger;
use sqlx::Executor;
use std::ops::{Deref, DerefMut};

/// Dropping a transaction rolls it back.
#[derive(Debug)]
pub(crate) struct Transaction(PooledConnection);

impl Ledger {
    /// Starts a transaction. The caller may drop this future at any time.
    pub(crate) async fn begin(&self) -> sqlx::Result<Transaction> {
        let mut connection = self.pool.acquire().await?;
        // Note it first, because the server can get `BEGIN` although nobody waits for the answer.
        connection.is_in_transaction = true;
        connection.execute("BEGIN").await?;
        Ok(Transaction(connection))
    }
}

impl Transaction {
    pub async fn commit(self) -> sqlx::Result<()> {
        self.end("COMMIT").await
    }

    pub async fn rollback(self) -> sqlx::Result<()> {
        self.end("ROLLBACK").await
    }

    async fn end(mut self, statement: &'static str) -> sqlx::Result<()> {
        self.0.execute(statement).await?;
        self.0.is_in_transaction = false;
        Ok(())
    }
}

impl Deref for Transaction {
    type Target = DbConnection;

    fn deref(&self) -> &DbConnection {
        &self.0
    }
}

impl DerefMut for Transaction {
    fn deref_mut(&mut self) -> &mut DbConnection {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use crate::private::test_database;
    use crate::{ConnectSettings, Ledger};
    use futures::poll;
    use model::examples::test_keys;

    #[tokio::test]
    async fn an_interrupted_or_dropped_transaction_does_not_stay_open() {
        let (url, _) = test_database("interrupted_begin").await.unwrap();
        let ledger =
            Ledger::connect(&ConnectSettings { url, connections: 1, keys: test_keys() }).await.unwrap();
        let transaction = async || -> String {
            let query = sqlx::query_scalar("select pg_current_xact_id()::text");
            query.fetch_one(&ledger.pool).await.unwrap()
        };
        for polls in (1..10).chain([usize::MAX]) {
            let mut begin = Box::pin(ledger.begin());
            for _ in 0..polls {
                if poll!(&mut begin).is_ready() {
                    break;
                }
                tokio::task::yield_now().await;
            }
            drop(begin);
            assert_ne!(transaction().await, transaction().await, "after {polls} polls");
        }
    }
}
