//! A connection whose statements cannot hang for ever, and that knows how the last one ended.

use super::server::Server;
use async_stream::try_stream;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, TryStreamExt};
use sqlx::postgres::{PgQueryResult, PgRow, PgStatement, PgTypeInfo};
use sqlx::{Connection, Describe, Either, Execute, Executor, PgConnection, Postgres, SqlStr};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct DbConnection {
    raw: PgConnection,
    server: Arc<Server>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Ready,
    /// The last statement has failed or was interrupted, so the server may still work on it.
    Unsettled,
    Broken,
}

impl State {
    /// Waits for an answer, and notes if the connection breaks.
    async fn watch<T>(
        &mut self,
        server: &Server,
        answer: impl Future<Output = sqlx::Result<T>>,
    ) -> sqlx::Result<T> {
        *self = State::Unsettled;
        let answer = server.answer(answer).await;
        if let Err(sqlx::Error::Io(_)) = answer {
            *self = State::Broken;
        }
        answer
    }

    /// Like [`State::watch`], for the whole answer of a statement.
    async fn finish<T>(
        &mut self,
        server: &Server,
        answer: impl Future<Output = sqlx::Result<T>>,
    ) -> sqlx::Result<T> {
        self.watch(server, answer).await.inspect(|_| *self = State::Ready)
    }
}

impl DbConnection {
    pub async fn open(server: &Arc<Server>) -> sqlx::Result<DbConnection> {
        Ok(DbConnection { raw: server.connect().await?, server: server.clone(), state: State::Ready })
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    /// Frees the buffers, which keep the size of the largest message so far.
    pub(super) fn shrink_buffers(&mut self) {
        self.raw.shrink_buffers();
    }

    /// Waits until the server has ended all earlier statements.
    pub(super) async fn settle(&mut self) -> sqlx::Result<()> {
        self.state.finish(&self.server, self.raw.ping()).await
    }

    /// Returns the messages of a `copy … to stdout`.
    pub fn copy_out(&mut self, statement: &str) -> impl Stream<Item = sqlx::Result<impl AsRef<[u8]>>> {
        try_stream! {
            let mut messages = self.state.watch(&self.server, self.raw.copy_out_raw(statement)).await?;
            while let Some(message) = self.state.watch(&self.server, messages.try_next()).await? {
                yield message;
            }
        }
    }

    pub async fn close(self) {
        let _ = self.server.answer(self.raw.close()).await;
    }
}

impl<'c> Executor<'c> for &'c mut DbConnection {
    type Database = Postgres;

    fn fetch_many<'e, 'q: 'e, E>(self, query: E) -> BoxStream<'e, sqlx::Result<Either<PgQueryResult, PgRow>>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        let mut rows = self.raw.fetch_many(query);
        let (state, server) = (&mut self.state, &self.server);
        Box::pin(try_stream! {
            while let Some(row) = state.watch(server, rows.try_next()).await? {
                yield row;
            }
            *state = State::Ready;
        })
    }

    fn fetch_optional<'e, 'q: 'e, E>(self, query: E) -> BoxFuture<'e, sqlx::Result<Option<PgRow>>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        Box::pin(self.state.finish(&self.server, self.raw.fetch_optional(query)))
    }

    fn prepare_with<'e>(
        self,
        sql: SqlStr,
        types: &'e [PgTypeInfo],
    ) -> BoxFuture<'e, sqlx::Result<PgStatement>>
    where
        'c: 'e,
    {
        Box::pin(self.state.finish(&self.server, self.raw.prepare_with(sql, types)))
    }

    fn describe<'e>(self, sql: SqlStr) -> BoxFuture<'e, sqlx::Result<Describe<Postgres>>>
    where
        'c: 'e,
    {
        Box::pin(self.state.finish(&self.server, self.raw.describe(sql)))
    }
}
