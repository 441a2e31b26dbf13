//! Stores the last result of each inspection check, and the findings that people accepted. Only the
//! crate `heal` interprets the results.

use crate::audit::entry_body::body_text;
use crate::database::record::{JsonText, row};
use crate::database::rows::without_nul;
use crate::database::time::utc;
use crate::signed::{Document, Signed};
use crate::{Result, Signals, sql};
use jiff::Timestamp;
use model::event::Fingerprint;
use model::{Actor, Person};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A finding that a person accepts for a limited time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AcceptedFinding {
    pub finding: Fingerprint,
    pub by: Person,
    pub why: String,
    pub until: Timestamp,
}

row! {
    #[derive(Serialize)]
    pub(crate) struct AcceptedRow {
        pub cluster: String,
        pub finding: String,
        pub doc: JsonText,
    }
}

impl Document for AcceptedRow {
    const KIND: &str = "accepted finding";
    const TABLE: &str = "accepted_finding";

    fn name(&self) -> String {
        self.finding.clone()
    }
}

impl Signals<'_> {
    /// Replaces the stored results of these checks.
    pub async fn store_inspection_results(
        self,
        cluster: &str,
        results: &[(String, Value)],
        now: Timestamp,
    ) -> Result<()> {
        let (names, docs): (Vec<String>, Vec<String>) =
            results.iter().map(|(name, doc)| (name.clone(), without_nul(&doc.to_string()))).unzip();
        let query = sqlx::query!(
            "/* inspection.keep */ insert into inspected (cluster, check_name, doc, at)
             select $1, name, doc::json, $4 from unnest($2::text[], $3::text[]) as result (name, doc)
             on conflict (cluster, check_name) do update set doc = excluded.doc, at = excluded.at",
            cluster,
            &names,
            &docs,
            utc(now)
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store the results of an inspection"))
    }

    /// Returns the last result of each check in a cluster.
    pub async fn inspection_results(self, cluster: &str) -> Result<Vec<Value>> {
        let query = sqlx::query_scalar!(
            r#"select doc::text as "doc!" from inspected where cluster = $1 order by check_name"#,
            cluster
        );
        let docs = query.fetch_all(&self.pool).await.map_err(sql("read the results of inspections"))?;
        Ok(docs.iter().filter_map(|doc| self.parse_or_ignore("result of an inspection", doc)).collect())
    }

    /// Stores that a person accepts a finding, and writes an entry in the audit log. An acceptance
    /// until `now` takes the earlier one back.
    pub async fn accept_finding(
        self,
        cluster: &str,
        accepted: &AcceptedFinding,
        what: &str,
        actor: &Actor,
        now: Timestamp,
    ) -> Result<()> {
        let row = AcceptedRow {
            cluster: cluster.into(),
            finding: accepted.finding.to_string(),
            doc: JsonText::of(accepted),
        };
        let entry = json!({"cluster": cluster, "finding": what, "accepted": accepted});
        let query = sqlx::query!(
            "/* inspection.accept */ with kept as (
                 insert into accepted_finding (cluster, finding, doc, until, signature)
                 values ($1, $2, $3::text::json, $4, $5)
                 on conflict (cluster, finding) do update
                 set doc = excluded.doc, until = excluded.until, signature = excluded.signature returning 1)
             insert into entry (at, kind, actor, body) select $6, $9, $7, $8::text::json from kept",
            cluster,
            row.finding,
            row.doc.0,
            utc(accepted.until),
            row.sign(&self.keys),
            utc(now),
            actor.as_str(),
            body_text(&entry),
            if accepted.until > now { "finding.accepted" } else { "finding.reopened" }
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("accept a finding"))
    }

    /// Returns the findings of a cluster that people accept at `now`.
    pub async fn accepted_findings(self, cluster: &str, now: Timestamp) -> Result<Vec<AcceptedFinding>> {
        let rows = sqlx::query_scalar!(
            r#"select a as "accepted!: Signed<AcceptedRow>" from accepted_finding a where cluster = $1 and until > $2"#,
            cluster,
            utc(now)
        );
        let rows = rows.fetch_all(&self.pool).await.map_err(sql("read accepted findings"))?;
        let accepted = self.verified(rows).into_iter();
        let accepted = accepted.filter_map(|row| self.parse_or_ignore("accepted finding", &row.doc.0));
        Ok(accepted.filter(|one: &AcceptedFinding| one.until > now).collect())
    }
}
