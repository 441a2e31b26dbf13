//! Private answers that their readers can post to the room later. They expire like other cards.

use crate::encrypted::{decrypt, encrypt};
use crate::{Chat, Result, sql};
use model::{Actor, CardId, RoomId, SubjectId};
use serde_json::Value;

/// Identifies a private answer. Only the same person finds it, and only in the same room.
#[derive(Clone, Copy, Debug)]
pub struct KeptAnswer<'a> {
    pub asker: &'a Actor,
    pub room: &'a RoomId,
    pub subject: SubjectId,
    pub digest: &'a str,
}

impl KeptAnswer<'_> {
    fn key(self) -> String {
        let KeptAnswer { asker, room, subject, digest } = self;
        format!("kept:{subject} {digest} {asker} {room}")
    }
}

impl Chat<'_> {
    /// Stores a card without delivering it. Replaces an earlier answer with the same identity.
    pub async fn keep_answer(self, answer: KeptAnswer<'_>, card: &Value) -> Result<()> {
        let key = answer.key();
        let query = sqlx::query!(
            "/* outbox.keep */ insert into card (id, content, key) values ($1, $2::text::json, $3)
             on conflict (key) do update set content = excluded.content",
            CardId::new().0,
            encrypt(&self.keys, &("kept", &key), card),
            key
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("keep an answer"))
    }

    /// Takes an answer for the click with the key `click`. Only a repetition of that click finds it
    /// again. Returns `None` if the answer is taken or has expired, or if no key decrypts it.
    pub async fn take_answer(self, answer: KeptAnswer<'_>, click: &str) -> Result<Option<Value>> {
        let key = answer.key();
        let query = sqlx::query_scalar!(
            "/* outbox.take */ update card set key = $2
             where key = $2 or key = $1 and not exists (select from card where key = $2)
             returning content::text",
            key,
            format!("{key} {click}")
        );
        let content = query.fetch_optional(&self.pool).await.map_err(sql("read a kept answer"))?;
        Ok(content.flatten().and_then(|content| decrypt(&self.keys, &("kept", &key), &content).ok()))
    }
}
