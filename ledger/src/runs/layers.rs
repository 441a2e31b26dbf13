//! Stores the [`Layers`] of each object. A run adds its layers before it writes. They take effect
//! and end in the transactions that store these moments for the run.

use super::temporary::{self, TemporaryColumns};
use crate::database::connection::DbConnection;
use crate::requests::change::record;
use crate::requests::related::{self, Relation};
use crate::runs::lock::{lock_request, lock_run};
use crate::signed::Signed;
use crate::{FieldLayers, Ledger, Result, encrypted, sql};
use jiff::Timestamp;
use model::{
    Fence, Layer, LayerKind, LayerState, LayeredObject, Layers, ObjectRef, Request, RequestId, RunId,
    api_group, entry_kind,
};
use serde_json::json;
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
               ) as "changes!: Vec<Signed<TemporaryColumns>>",
               array(select request from run where request = any(l.requests) and ended_at is null) as "open!",
               array(select request from run where request = any(l.requests) and phase = 'undo') as "undoing!"
               from layered_object l where cluster = $1 and ($2::text is null or namespace = $2) order by object"#,
            cluster,
            namespace
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read layers"))?;
        let objects = rows.into_iter().filter_map(|row| {
            let mut object = open(&self, cluster, &row.object, &row.layers, &row.open)?;
            let changes = self.verified(row.changes);
            for layer in object.layers_mut() {
                let change = changes.iter().find(|change| change.request == layer.request.0);
                let is_undoing = row.undoing.contains(&layer.request.0);
                layer.until = end_of(layer, change, is_undoing);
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
        let query = sqlx::query!(
            r#"/* layers.lock */ insert into layered_object as l (cluster, object, namespace, requests, layers)
               values ($1, $2, $3, '{}', $4::text::json)
               on conflict (cluster, object) do update set requests = l.requests
               returning layers::text as "layers!",
                   array(select request from run where request = any(l.requests) and ended_at is null) as "open!""#,
            cluster,
            key,
            object.namespace,
            EMPTY
        );
        let stored = query.fetch_one(&mut *tx).await.map_err(db_error)?;
        let stored = (stored.layers != EMPTY)
            .then(|| open(&self, cluster, &key, &stored.layers, &stored.open))
            .flatten();
        let mut layered = stored.unwrap_or_else(|| LayeredObject::new(object));
        change(&mut layered);
        write(&mut tx, &self, cluster, layered).await?;
        tx.commit().await.map_err(db_error)
    }
}

/// Returns the end of a layer. `change` is the record of its request, if that is short-lived.
fn end_of(layer: &Layer, change: Option<&TemporaryColumns>, is_undoing: bool) -> Option<Timestamp> {
    let has_taken_effect = change.is_some_and(TemporaryColumns::has_taken_effect);
    let change = change.map(|change| change.change(None));
    match layer.kind {
        LayerKind::Lasting if has_taken_effect => None,
        _ if is_undoing => Some(Timestamp::UNIX_EPOCH),
        // A repair that fails must bring the fault back, or it would count as a success.
        LayerKind::Drill => None,
        _ => change.and_then(|change| change.ended_by.map_or(change.until, |_| Some(change.began_at))),
    }
}

fn key(ObjectRef { api_version, kind, namespace, name, .. }: &ObjectRef) -> String {
    format!("{}/{kind}/{}/{name}", api_group(api_version), namespace.as_deref().unwrap_or("-"))
}

/// Decrypts a row. Keeps only the layers of the requests `open`, because a forged request ends
/// without removing its own.
fn open(ledger: &Ledger, cluster: &str, key: &str, column: &str, open: &[Uuid]) -> Option<LayeredObject> {
    let layered = encrypted::decrypt::<LayeredObject>(&ledger.keys, &(KIND, cluster, key), column);
    let mut layered =
        layered.map_err(|why| ledger.ignore(&format!("{KIND} of {key} in {cluster}"), why)).ok()?;
    for ended in
        Vec::from_iter(layered.layers().map(|layer| layer.request).filter(|id| !open.contains(&id.0)))
    {
        layered.fields.iter_mut().for_each(|(_, layers)| layers.remove(ended, false));
    }
    Some(layered)
}

/// Lets the layers of a locked request take effect. Ends each temporary change that has no layer left
/// then, and returns the requests whose cards have changed.
pub(crate) async fn take_effect(
    tx: &mut DbConnection,
    ledger: &Ledger,
    run: RunId,
    request: &Request,
    runner: &str,
    now: Timestamp,
) -> Result<Vec<RequestId>> {
    // Lock requests before layers, as their own runs do.
    let query = sqlx::query_scalar!(
        r#"select distinct other as "other!" from layered_object, unnest(requests) other
           where $1 = any(requests) and other <> $1 order by 1"#,
        request.id.0
    );
    let mut others = Vec::new();
    for id in query.fetch_all(&mut *tx).await.map_err(sql("find other layers"))? {
        others.extend(lock_request(tx, ledger, RequestId(id)).await?);
    }
    if others.is_empty() {
        return Ok(Vec::new());
    }
    let (done, mut older) = (done_steps(tx, run).await?, Vec::new());
    update(tx, ledger, request, |layers| {
        if layers.of(request.id).is_some_and(|own| done.contains(&own.step)) {
            older.extend(layers.take_effect(request.id, request.plan.corrected()));
        }
    })
    .await?;
    others.retain(|other| other.plan.is_temporary() && older.iter().any(|layer| layer.request == other.id));
    for other in &others {
        let objects = lock_objects(tx, ledger, other).await?;
        let keeps_it_open = |layer: &Layer| match layer.kind {
            LayerKind::For | LayerKind::Cap => layer.state != LayerState::Replaced,
            LayerKind::Part | LayerKind::Drill => true,
            LayerKind::Lasting => false,
        };
        let own = || objects.iter().flat_map(LayeredObject::layers).filter(|layer| layer.request == other.id);
        let goes_on = own().any(keeps_it_open);
        let leaves_a_value = own().any(|layer| layer.state == LayerState::Active);
        let relation = if goes_on || leaves_a_value { Relation::Overrides } else { Relation::Replaces };
        related::insert(tx, request.id, relation, other.id).await?;
        if !goes_on {
            temporary::end_early(tx, ledger, other, &request.ask.person.0, now).await?;
        }
        record(tx, other.id, entry_kind::RUN_TAKEN_OVER, runner, json!({"by": request.id}), now).await?;
    }
    Ok(others.into_iter().map(|other| other.id).collect())
}

/// Gives the fields that an undone request has taken back to the changes that go on.
pub(crate) async fn give_back(tx: &mut DbConnection, ledger: &Ledger, undone: RequestId) -> Result<()> {
    let query = sqlx::query_scalar!(
        "select other from related_request where request = $1 and relation = 'overrides' order by other",
        undone.0
    );
    for id in query.fetch_all(&mut *tx).await.map_err(sql("find overridden changes"))? {
        if let Some(other) = lock_request(tx, ledger, RequestId(id)).await? {
            update(tx, ledger, &other, |layers| layers.give_back(undone)).await?;
        }
    }
    Ok(())
}

/// Removes the layers of a locked request. `kept` is its run, if the changes of that run stay.
pub(crate) async fn remove(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
    kept: Option<RunId>,
) -> Result<()> {
    let done = match kept {
        Some(run) => done_steps(tx, run).await?,
        None => Vec::new(),
    };
    update(tx, ledger, request, |layers| {
        let keeps = layers.of(request.id).is_some_and(|own| done.contains(&own.step));
        layers.remove(request.id, keeps);
    })
    .await
}

async fn done_steps(tx: &mut DbConnection, run: RunId) -> Result<Vec<u32>> {
    let query = sqlx::query_scalar!(
        "select index from step where run = $1 and phase = 'act' and state = 'done'",
        run.0
    );
    let done = query.fetch_all(tx).await.map_err(sql("read the steps with layers"))?;
    Ok(done.into_iter().map(|index| index as u32).collect())
}

/// Changes each field of the objects on which a request has layers.
async fn update(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
    mut change: impl FnMut(&mut Layers),
) -> Result<()> {
    for mut layered in lock_objects(tx, ledger, request).await? {
        for (_, layers) in &mut layered.fields {
            change(layers);
        }
        write(tx, ledger, &request.plan.target.cluster, layered).await?;
    }
    Ok(())
}

async fn lock_objects(
    tx: &mut DbConnection,
    ledger: &Ledger,
    request: &Request,
) -> Result<Vec<LayeredObject>> {
    let cluster = &request.plan.target.cluster;
    let query = sqlx::query!(
        r#"select object, layers::text as "layers!",
               array(select request from run where request = any(l.requests) and ended_at is null) as "open!"
           from layered_object l where cluster = $1 and $2 = any(requests) order by object for update of l"#,
        cluster,
        request.id.0
    );
    let rows = query.fetch_all(tx).await.map_err(sql("lock layers"))?;
    Ok(rows.iter().filter_map(|row| open(ledger, cluster, &row.object, &row.layers, &row.open)).collect())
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
