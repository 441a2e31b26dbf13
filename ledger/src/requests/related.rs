//! Requests that change the same fields, and what they have to do with each other.

use super::request_row::Cancellation;
use crate::database::connection::DbConnection;
use crate::signed::Signed;
use crate::{Requests, Result, Wake, sql};
use model::RequestId;
use serde::Serialize;

/// Maximum number of open requests that Petrel compares with a new one.
const MAX_COMPARED: i64 = 20;

model::names! {
    /// What a request has to do with another one that changes the same fields.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
    pub enum Relation {
        /// The request corrects the other one, which therefore ends.
        Replaces = "replaces",
        ReplacedBy = "replaced_by",
        /// The request corrects the other one, which has begun and goes on for now.
        Follows = "follows",
        FollowedBy = "followed_by",
        /// Neither corrects the other, so people must decide.
        Conflicts = "conflicts",
        /// The request has written fields of a temporary change, of which something remains.
        Overrides = "overrides",
        OverriddenBy = "overridden_by",
        Undoes = "undoes",
        UndoneBy = "undone_by",
    }
}

impl Relation {
    fn reverse(self) -> Relation {
        match self {
            Relation::Replaces => Relation::ReplacedBy,
            Relation::ReplacedBy => Relation::Replaces,
            Relation::Follows => Relation::FollowedBy,
            Relation::FollowedBy => Relation::Follows,
            Relation::Conflicts => Relation::Conflicts,
            Relation::Overrides => Relation::OverriddenBy,
            Relation::OverriddenBy => Relation::Overrides,
            Relation::Undoes => Relation::UndoneBy,
            Relation::UndoneBy => Relation::Undoes,
        }
    }
}

impl Requests<'_> {
    /// Returns the newest open requests, other than `own`, that change one of these objects. `keys`
    /// are those of [`model::Target::key`].
    pub async fn open_on(self, keys: &[String], own: RequestId) -> Result<Vec<RequestId>> {
        let query = sqlx::query_scalar!(
            r#"select id as "id!" from (
                   select id, created_at, changes, target from request
                   -- The expression of the index `request_open`.
                   where expires_at is not null
                     and case when cardinality(changes) > 1 then '' else target end = any (array_append($1::text[], ''))
                   union
                   select r.id, r.created_at, r.changes, r.target from run u,
                       lateral (select * from request where id = u.request offset 0) r
                   where u.ended_at is null and u.started_at is not null) r
               where (changes || target) && $1 and id <> $2
               order by created_at desc limit $3"#,
            keys,
            own.0,
            MAX_COMPARED
        );
        let ids =
            query.fetch_all(&self.pool).await.map_err(sql("list open requests for the same objects"))?;
        Ok(ids.into_iter().map(RequestId).collect())
    }

    /// Returns the requests with which a request has this relation, the newest first.
    pub async fn related(self, request: RequestId, relation: Relation) -> Result<Vec<RequestId>> {
        let query = sqlx::query_scalar!(
            "select other from related_request where request = $1 and relation = $2 order by other desc",
            request.0,
            relation.as_str()
        );
        let ids = query.fetch_all(&self.pool).await.map_err(sql("read related requests"))?;
        Ok(ids.into_iter().map(RequestId).collect())
    }

    /// Returns each of these requests with the requests that it conflicts with, the newest first.
    pub async fn conflicts(self, requests: &[RequestId]) -> Result<Vec<(RequestId, RequestId)>> {
        let ids = Vec::from_iter(requests.iter().map(|id| id.0));
        let query = sqlx::query!(
            "select request, other from related_request
             where request = any($1) and relation = 'conflicts' order by other desc",
            &ids[..]
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the conflicts of requests"))?;
        Ok(rows.into_iter().map(|row| (RequestId(row.request), RequestId(row.other))).collect())
    }

    /// Stores a relation, and updates the cards of both requests.
    pub async fn relate(self, request: RequestId, relation: Relation, other: RequestId) -> Result<()> {
        let mut connection = self.pool.acquire().await.map_err(sql("relate two requests"))?;
        insert(&mut connection, request, relation, other).await?;
        drop(connection);
        self.redraw(request).await?;
        self.redraw(other).await
    }

    /// Updates a request's card. Call this outside of transactions that lock another request's card.
    pub(crate) async fn redraw(self, request: RequestId) -> Result<()> {
        redraw(&self.pool, request).await?;
        self.wake(Wake::Request(request));
        Ok(())
    }

    /// Returns true if the person who has cancelled a request has also chosen its undo.
    pub async fn is_undo_chosen(self, request: RequestId) -> Result<bool> {
        let query = sqlx::query_scalar!(
            r#"select r as "cancellation!: Signed<Cancellation>" from request r where id = $1 and cancel_undoes"#,
            request.0
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("read a cancellation"))?;
        Ok(row.and_then(|row| row.verify(&self)).is_some())
    }
}

pub(crate) async fn redraw(database: impl sqlx::PgExecutor<'_>, request: RequestId) -> Result<()> {
    let query = sqlx::query!("update card set version = version + 1 where request = $1", request.0);
    query.execute(database).await.map(drop).map_err(sql("update a card"))
}

pub(crate) async fn insert(
    connection: &mut DbConnection,
    request: RequestId,
    relation: Relation,
    other: RequestId,
) -> Result<()> {
    // Insert both rows in the order of their keys, so that two replicas cannot deadlock.
    let query = sqlx::query!(
        "insert into related_request (request, other, relation)
         select * from (values ($1::uuid, $2::uuid, $3::text), ($2, $1, $4::text)) pair order by 1
         on conflict do nothing",
        request.0,
        other.0,
        relation.as_str(),
        relation.reverse().as_str()
    );
    query.execute(connection).await.map(drop).map_err(sql("relate two requests"))
}
