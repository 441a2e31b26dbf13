//! Pictures on cards, such as charts. Stored as SVG for web pages and PNG for chat platforms.

use crate::store::time::utc;
use crate::{Ledger, PictureId, Result, sql};
use jiff::Timestamp;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPicture {
    pub id: PictureId,
    /// A description for people who cannot see the picture.
    pub alt: String,
    /// The picture as a complete SVG document.
    pub svg: String,
    pub png: Vec<u8>,
    /// The queries that a viewer must be allowed to run. The interfaces define this JSON.
    pub guard: Value,
}

impl Ledger {
    /// Stores a picture. Does nothing if the id exists.
    pub async fn keep_picture(&self, picture: &StoredPicture, now: Timestamp) -> Result<()> {
        let query = sqlx::query!(
            "/* picture.keep */ insert into picture (id, alt, svg, png, at, guard) values ($1, $2, $3, $4, $5, $6::text::json)
             on conflict (id) do nothing",
            picture.id.0,
            picture.alt,
            picture.svg,
            picture.png,
            utc(now),
            picture.guard.to_string()
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("store a picture"))
    }

    /// Returns `None` if the picture does not exist or was deleted.
    pub async fn picture(&self, id: PictureId) -> Result<Option<StoredPicture>> {
        let query = sqlx::query!("select alt, svg, png, guard from picture where id = $1", id.0);
        let row = query.fetch_optional(&self.pool).await.map_err(sql("read a picture"))?;
        Ok(row.map(|row| StoredPicture { id, alt: row.alt, svg: row.svg, png: row.png, guard: row.guard }))
    }
}
