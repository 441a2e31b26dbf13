//! Finds requests by their words, their workload, their approvers, or a part of their id.

use crate::requests::vote_row::VoteRow;
use crate::signed::Signed;
use crate::{Requests, Result, sql};
use model::{Person, RequestId};
use sqlx::{AssertSqlSafe, Postgres, QueryBuilder};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The words of the request `r`, as in the index `request_words`.
const WORDS: &str = "array_to_tsvector(array_remove(regexp_split_to_array(lower(
    left(r.line, 2000) || ' ' || left(r.summary, 2000) || ' ' ||
    left(coalesce(r.why, ''), 2000) || ' ' || left(coalesce(r.note, ''), 2000)), '[^a-z0-9]+'), ''))";
/// If more requests have a word, reading the newest requests finds it sooner than the index.
const MAX_INDEXED_HITS: usize = 5_000;
/// A word counts as common if one of this many newest requests has it.
const SAMPLE: usize = 50;
/// Joins the terms of a `tsquery`.
const AND: &str = " & ";

/// Returns a `tsquery` for the beginnings of all words, or `None` if the text has no words.
fn beginnings(text: &str) -> Option<String> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let terms: Vec<String> = words.map(|word| format!("{:.100}:*", word.to_ascii_lowercase())).collect();
    (!terms.is_empty()).then(|| terms.join(AND))
}

/// Adds the condition that the request `r` has each word of `text` at the beginning of a word.
pub(crate) fn push_text(query: &mut QueryBuilder<Postgres>, text: &str) {
    for word in text.split_whitespace() {
        query.push(" and position(").push_bind(word.to_lowercase());
        query.push(" in lower(concat_ws(' ', r.line, r.note, r.why, r.summary))) > 0");
    }
    if let Some(terms) = beginnings(text) {
        // `is true` keeps Postgres from using the index. `Requests::with_words` has decided about that.
        query.push(format!(" and ({WORDS} @@ ")).push_bind(terms).push("::text::tsquery) is true");
    }
}

/// Adds the conditions that the request `r` changes a workload, and has an approval of a person.
pub(crate) fn push_parties(
    query: &mut QueryBuilder<Postgres>,
    workload: Option<&str>,
    approver: Option<&Person>,
) {
    if let Some(workload) = workload {
        // `deploy/checkout` names one object. A plain word can be any part of a name.
        let name = workload.rsplit('/').next().unwrap_or_default().to_lowercase();
        let escaped = name.replace('\\', r"\\").replace('%', r"\%").replace('_', r"\_");
        let pattern = if workload.contains('/') { escaped } else { format!("%{escaped}%") };
        query.push(" and (lower(r.name) like ").push_bind(pattern.clone());
        query.push(
            " or exists (select from run u, unnest(u.targets || u.objects) as changed
                 where u.request = r.id and lower(split_part(changed, '/', 4)) like ",
        );
        query.push_bind(pattern).push("))");
    }
    if let Some(approver) = approver {
        query.push(
            " and exists (select from vote v
                 where v.request = r.id and v.revision = r.revision and v.verdict = 'approve' and v.person = ",
        );
        query.push_bind(approver.0.clone()).push(")");
    }
}

/// The ids that begin with some typed characters, in their short or in their full form.
#[derive(Debug, PartialEq, Eq)]
pub struct IdBeginning {
    /// The first and the last short id. The range is empty if the text is longer than a short id.
    pub(crate) short: [String; 2],
    pub(crate) full: [Uuid; 2],
}

impl IdBeginning {
    /// Returns `None` unless the text has 4 to 32 hexadecimal digits, with or without dashes.
    pub fn parse(typed: &str) -> Option<IdBeginning> {
        let digits = typed.trim().replace('-', "").to_ascii_lowercase();
        if digits.len() < 4 {
            return None;
        }
        let full = [format!("{digits:0<32}").parse().ok()?, format!("{digits:f<32}").parse().ok()?];
        Some(IdBeginning { short: [format!("{digits:0<8}"), format!("{digits:f<8}")], full })
    }
}

impl Requests<'_> {
    /// Returns all requests that can have the words of a text, or `None` if there are many.
    pub(crate) async fn with_words(self, text: &str) -> Result<Option<Vec<Uuid>>> {
        let Some(terms) = beginnings(text) else { return Ok(None) };
        // The index reads all hits of each word, even if another word has none.
        if terms.contains(AND)
            && let Some(rare) = self.rare_terms(&terms).await?.filter(|rare| *rare != terms)
            && let Some(ids) = self.with_terms(rare).await?
        {
            return Ok(Some(ids));
        }
        self.with_terms(terms).await
    }

    /// Returns a `tsquery` without its common words, or `None` if all are common.
    async fn rare_terms(self, terms: &str) -> Result<Option<String>> {
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "with newest as materialized (
                 select {WORDS} as words from (select * from request order by created_at desc limit {SAMPLE}) r)
             select string_agg(term, $2 order by place)
             from unnest(string_to_array($1, $2)) with ordinality as typed (term, place)
             where not exists (select from newest where words @@ term::tsquery)"
        )));
        query.bind(terms).bind(AND).fetch_one(&self.pool).await.map_err(sql("search requests"))
    }

    async fn with_terms(self, terms: String) -> Result<Option<Vec<Uuid>>> {
        // With the limit inside, Postgres would read the table and hope for early hits.
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "with found as materialized (select id from request r where {WORDS} @@ $1::text::tsquery)
             select id from found limit {MAX_INDEXED_HITS}"
        )));
        let ids: Vec<Uuid> = query.bind(terms).fetch_all(&self.pool).await.map_err(sql("search requests"))?;
        Ok((ids.len() < MAX_INDEXED_HITS).then_some(ids))
    }

    /// Returns the newest few requests whose id begins in this way.
    pub async fn beginning_with(self, id: &IdBeginning) -> Result<Vec<RequestId>> {
        Ok(id.find(&self, "request").await?.into_iter().map(RequestId).collect())
    }

    /// Returns the people who have approved the current plans of these requests, in order.
    pub async fn approvers(self, ids: &[RequestId]) -> Result<BTreeMap<RequestId, Vec<Person>>> {
        let query = sqlx::query_as(
            "select v.request, v from vote v join request r on r.id = v.request and r.revision = v.revision
             where v.request = any ($1) and v.verdict = 'approve' order by v.at",
        );
        let query = query.bind(Vec::from_iter(ids.iter().map(|id| id.0)));
        let rows: Vec<(Uuid, Signed<VoteRow>)> =
            query.fetch_all(&self.pool).await.map_err(sql("list approvers"))?;
        let mut approvers: BTreeMap<RequestId, Vec<Person>> = BTreeMap::new();
        for (id, row) in rows {
            approvers
                .entry(RequestId(id))
                .or_default()
                .extend(VoteRow::open(row, &self).map(|vote| vote.person));
        }
        Ok(approvers)
    }
}

impl IdBeginning {
    pub(crate) async fn find(&self, ledger: &crate::Ledger, table: &'static str) -> Result<Vec<Uuid>> {
        let query = sqlx::query_scalar(AssertSqlSafe(format!(
            "with short as materialized (select id from {table} where right(id::text, 8) between $1 and $2)
             (select id from short order by id desc limit 5)
             union (select id from {table} where id between $3 and $4 order by id desc limit 5)
             order by id desc"
        )));
        let query = query.bind(&self.short[0]).bind(&self.short[1]).bind(self.full[0]).bind(self.full[1]);
        query.fetch_all(&ledger.pool).await.map_err(sql("find an id"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_letters_and_digits_reach_a_text_query() {
        assert_eq!(beginnings("deploy/Cart 3 ' | !x").unwrap(), "deploy:* & cart:* & 3:* & x:*");
        assert_eq!(beginnings("% 支払い"), None);
    }

    #[test]
    fn the_beginning_of_an_id_has_enough_hexadecimal_digits() {
        assert_eq!(IdBeginning::parse(" 1F3c ").unwrap().short, ["1f3c0000", "1f3cffff"]);
        let id = RequestId::new();
        assert_eq!(IdBeginning::parse(&id.to_string()).unwrap().full, [id.0; 2]);
        for text in ["1f3", "checkout", "éééé", &"a".repeat(33)] {
            assert_eq!(IdBeginning::parse(text), None, "{text}");
        }
    }
}
