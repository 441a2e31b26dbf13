//! How much of the audit log an external receiver has accepted.

use crate::database::connection::DbConnection;
use crate::database::record::row;
use crate::signed::{Document, Signed};
use crate::{Audit, Result, sql};
use serde::Serialize;

row! {
    #[derive(Serialize)]
    pub(crate) struct PositionRow {
        pub receiver: String,
        pub seq: i64,
    }
}

impl Document for PositionRow {
    const KIND: &str = "audit position";
    const TABLE: &str = "audit_position";

    fn name(&self) -> String {
        self.receiver.clone()
    }
}

impl Audit<'_> {
    /// Returns the last position that the receiver has accepted. Returns 0 if the stored position
    /// is forged, so that the receiver gets all entries again.
    pub async fn audit_position(self, receiver: &str) -> Result<i64> {
        let query = sqlx::query_scalar!(
            r#"select p as "position!: Signed<PositionRow>" from audit_position p where receiver = $1"#,
            receiver
        );
        let row =
            query.fetch_optional(&self.pool).await.map_err(sql("read the position of the audit stream"))?;
        let signed = row.and_then(|row| row.verify(&self));
        Ok(signed.map_or(0, |row| row.seq))
    }

    /// Returns the highest position that any receiver has accepted. The log was at least this long.
    pub(crate) async fn furthest_audit_position(self, conn: &mut DbConnection) -> Result<i64> {
        let query =
            sqlx::query_scalar!(r#"select p as "position!: Signed<PositionRow>" from audit_position p"#);
        let rows = query.fetch_all(conn).await.map_err(sql("read the positions of the audit stream"))?;
        Ok(self.verified(rows).iter().map(|row| row.seq).max().unwrap_or(0))
    }

    pub async fn store_audit_position(self, receiver: &str, seq: i64) -> Result<()> {
        let query = sqlx::query!(
            "/* audit.position */ insert into audit_position (receiver, seq, signature) values ($1, $2, $3)
             on conflict (receiver) do update set seq = excluded.seq, signature = excluded.signature",
            receiver,
            seq,
            PositionRow { receiver: receiver.into(), seq }.sign(&self.keys)
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store the position of the audit stream"))
    }

    /// Returns how many seconds the receiver is behind. 0 if it has accepted all entries.
    pub async fn audit_delay_s(self, receiver: &str) -> Result<f64> {
        self.sealed_age_s(self.audit_position(receiver).await?).await
    }

    /// Returns how many seconds ago the entry after `position` was sealed. 0 if there is none.
    pub async fn sealed_age_s(self, position: i64) -> Result<f64> {
        let query = sqlx::query_scalar!(
            r#"select extract(epoch from clock_timestamp() - sealed_at)::float8 as "delay!" from seal
               where last_seq > $1 order by last_seq limit 1"#,
            position
        );
        let delay = query.fetch_optional(&self.pool).await.map_err(sql("read the age of a seal"))?;
        Ok(delay.unwrap_or(0.0))
    }
}
