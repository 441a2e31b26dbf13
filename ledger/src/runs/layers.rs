//! Stores the [`model::Layers`] of each object. A run adds its layers before it writes. They take effect and
//! end in the transactions that store these moments for the run.

use super::temporary::TemporaryColumns;
use crate::database::connection::DbConnection;
use crate::runs::lock::lock_run;
use crate::signed::Signed;
use crate::{FieldLayers, Ledger, Result, encrypted, sql};
use model::{Fence, LayeredObject, ObjectRef, api_group};
use uuid::Uuid;

const KIND: &str = "layers";
/// The column `layers` of a row that a transaction has inserted only to lock it.
const EMPTY: &str = "null";

impl FieldLayers<'_> {
    /// Returns the objects with layers in a cluster, or in one of its namespaces.
    pub async fn of(self, cluster: &str, namespace: Option<&str>) -> Result<Vec<LayeredObject>> {
        let query = sqlx::query!(
            r#"/* layers.read */ select object, layers::text as "layers!", array(
                   select t from temporary_change t where t.request = any(l.requests) and t.ended_at is null
               ) as "changes!: Vec<Signed<TemporaryColumns>>"
               from layered_object l where cluster = $1 and ($2::text is null or namespace = $2) order by object"#,
            cluster,
            namespace
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read layers"))?;
        let objects = rows.into_iter().filter_map(|row| {
            let mut object = open(&self, cluster, &row.object, &row.layers)?;
            let changes = self.verified(row.changes);
            for layer in object.layers_mut() {
                layer.until = changes.iter().find_map(|change| change.end_of(layer));
            }
            Some(object)
        });
        Ok(objects.collect())
    }

    /// Changes the layers of an object for the run that is about to write it.
    pub async fn change(
        self,
        fence: &Fence,
        cluster: &str,
        object: &ObjectRef,
        change: impl FnOnce(&mut LayeredObject),
    ) -> Result<()> {
        let db_error = sql("add a layer");
        let mut tx = self.begin().await.map_err(db_error)?;
        lock_run(&mut tx, fence).await?;
        let key = key(object);
        let query = sqlx::query_scalar!(
            r#"/* layers.lock */ insert into layered_object (cluster, object, namespace, requests, layers)
               values ($1, $2, $3, '{}', $4::text::json)
               on conflict (cluster, object) do update set requests = layered_object.requests
               returning layers::text as "layers!""#,
            cluster,
            key,
            object.namespace,
            EMPTY
        );
        let stored = query.fetch_one(&mut *tx).await.map_err(db_error)?;
        let stored = (stored != EMPTY).then(|| open(&self, cluster, &key, &stored)).flatten();
        let mut layered = stored.unwrap_or_else(|| LayeredObject::new(object));
        change(&mut layered);
        write(&mut tx, &self, cluster, layered).await?;
        tx.commit().await.map_err(db_error)
    }
}

fn key(ObjectRef { api_version, kind, namespace, name, .. }: &ObjectRef) -> String {
    format!("{}/{kind}/{}/{name}", api_group(api_version), namespace.as_deref().unwrap_or("-"))
}

fn open(ledger: &Ledger, cluster: &str, key: &str, column: &str) -> Option<LayeredObject> {
    let layers = encrypted::decrypt(&ledger.keys, &(KIND, cluster, key), column);
    layers.map_err(|why| ledger.ignore(&format!("{KIND} of {key} in {cluster}"), why)).ok()
}

/// Stores the layers of a locked row, or deletes the row if none is left.
async fn write(
    tx: &mut DbConnection,
    ledger: &Ledger,
    cluster: &str,
    mut layered: LayeredObject,
) -> Result<()> {
    layered.prune();
    let key = key(&layered.object);
    let mut requests: Vec<Uuid> = layered.layers().map(|layer| layer.request.0).collect();
    requests.sort();
    requests.dedup();
    let query = sqlx::query!(
        "/* layers.write */ with emptied as (
             delete from layered_object where cluster = $1 and object = $2 and cardinality($3::uuid[]) = 0)
         update layered_object set requests = $3, layers = $4::text::json
         where cluster = $1 and object = $2 and cardinality($3) > 0",
        cluster,
        key,
        &requests,
        encrypted::encrypt(&ledger.keys, &(KIND, cluster, &key), &layered)
    );
    query.execute(tx).await.map(drop).map_err(sql("write layers"))
}
