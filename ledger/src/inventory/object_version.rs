//! The versions of the configuration of objects in the inventory.

use super::approved::approved_parts;
use super::version_author::OpenSteps;
use super::version_row::VersionRow;
use crate::database::connection::DbConnection;
use crate::database::filter::push_equals;
use crate::database::record::JsonText;
use crate::database::rows::without_nul;
use crate::database::time::{Time, timestamp, utc};
use crate::signed::{Document, Signed};
use crate::{Inventory, Ledger, Result, sql};
use jiff::Timestamp;
use model::{
    ChangedField, FieldDifference, KnownObject, NewVersion, NewestVersion, ObjectVersion, RequestId,
    SeenConfiguration, SeenObject, Target, new_versions,
};
use serde_json::{Value, json};
use sqlx::{Postgres, QueryBuilder};
use uuid::Uuid;

/// Maximum number of versions that Petrel keeps of one object, besides the last approved ones.
const MAX_VERSIONS: i32 = 100;
/// Approximate limit for the total size of one object's versions.
const MAX_VERSION_BYTES: i32 = 5_000_000;
/// Number of versions that Petrel keeps of one object, whatever their size.
const MIN_VERSIONS: i32 = 3;

/// Selects versions of the configuration of objects.
#[derive(Clone, Debug, Default)]
pub struct VersionFilter {
    pub cluster: String,
    pub kind: Option<String>,
    pub namespace: Option<String>,
    pub name: Option<String>,
    pub since: Option<Timestamp>,
    /// Maximum number of versions, newest first.
    pub limit: u32,
}

impl VersionFilter {
    pub fn of(target: &Target, limit: u32) -> VersionFilter {
        VersionFilter {
            cluster: target.cluster.clone(),
            kind: Some(target.kind.clone()),
            namespace: target.namespace.clone(),
            name: Some(target.name.clone()),
            since: None,
            limit,
        }
    }
}

/// A version without its configuration.
#[derive(sqlx::FromRow)]
struct ListedVersion {
    cluster: String,
    kind: String,
    namespace: String,
    name: String,
    number: i32,
    at: Time,
    manager: String,
    request: Option<Uuid>,
    changes: Vec<String>,
    /// The field of each text in `changes`.
    changed_fields: Option<Vec<String>>,
}

impl ListedVersion {
    fn version(self) -> ObjectVersion {
        let mut fields = self.changed_fields.into_iter().flatten();
        let difference = |text| {
            let field = fields.next().and_then(|field| serde_json::from_value(field.into()).ok());
            FieldDifference { field: field.unwrap_or(ChangedField::Other), text }
        };
        ObjectVersion {
            cluster: self.cluster,
            kind: self.kind,
            namespace: self.namespace,
            name: self.name,
            number: self.number.unsigned_abs(),
            at: self.at.get(),
            manager: self.manager,
            request: self.request.map(RequestId),
            changes: self.changes.into_iter().map(difference).collect(),
        }
    }
}

impl Inventory<'_> {
    /// Stores versions of objects that no watcher sees, such as Secrets.
    pub async fn store_unwatched(self, cluster: &str, seen: &[SeenObject]) -> Result<()> {
        let open_steps = self.open_steps(seen, None).await?;
        let mut connection = self.pool.acquire().await.map_err(sql("store versions"))?;
        store_versions(&self, &mut connection, cluster, seen, open_steps).await
    }

    /// Lists versions, newest first.
    pub async fn versions(self, filter: &VersionFilter) -> Result<Vec<ObjectVersion>> {
        let mut query = QueryBuilder::<Postgres>::new(
            "select cluster, kind, namespace, name, number, at, manager, request, changes, changed_fields
             from object_version where cluster = ",
        );
        query.push_bind(&filter.cluster);
        push_equals(&mut query, "kind", filter.kind.as_deref());
        push_equals(&mut query, "namespace", filter.namespace.as_deref());
        push_equals(&mut query, "name", filter.name.as_deref());
        if let Some(since) = filter.since {
            query.push(" and at >= ").push_bind(utc(since));
        } else if filter.name.is_none() {
            // This condition admits the index `object_version_at`.
            query.push(" and at is not null");
        }
        let order = if filter.name.is_some() { "number" } else { "at" };
        query.push(" order by ").push(order).push(" desc limit ").push(filter.limit);
        let rows = query.build_query_as().fetch_all(&self.pool).await.map_err(sql("read versions"))?;
        Ok(rows.into_iter().map(ListedVersion::version).collect())
    }

    /// Returns the configuration of an object in one version, as in [`SeenConfiguration::doc`].
    /// The result may be forged, so only show it. Plans use [`crate::Inventory::signed_configuration`].
    pub async fn configuration(self, target: &Target, number: u32) -> Result<Option<Value>> {
        let row = self.read_version(target, number).await?;
        Ok(row.and_then(|row| self.parse_or_ignore("version", &row.unverified().config.0)))
    }

    /// Like [`crate::Inventory::configuration`], but also returns `None` if Petrel did not sign the version.
    pub async fn signed_configuration(self, target: &Target, number: u32) -> Result<Option<Value>> {
        let row = self.read_version(target, number).await?.and_then(|row| VersionRow::verified(row, &self));
        Ok(row.and_then(|row| self.parse_or_ignore("version", &row.config.0)))
    }

    async fn read_version(self, target: &Target, number: u32) -> Result<Option<Signed<VersionRow>>> {
        let query = sqlx::query_scalar!(
            r#"select v as "version!: Signed<VersionRow>" from object_version v
               where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and number = $5"#,
            target.cluster,
            target.kind,
            target.namespace.as_deref().unwrap_or_default(),
            target.name,
            number as i32
        );
        query.fetch_optional(&self.pool).await.map_err(sql("read a version"))
    }
}

/// Identifies the versions of one object within a cluster.
#[derive(Clone, Copy)]
struct VersionKey<'a> {
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> VersionKey<'a> {
    /// Returns `None` for a cluster-scoped object, because Petrel keeps no versions of it.
    fn of(object: &'a KnownObject) -> Option<VersionKey<'a>> {
        Some(VersionKey { kind: &object.kind, namespace: object.namespace.as_deref()?, name: &object.name })
    }
}

/// Returns the newest version for each key, in the same order.
async fn newest_versions(
    ledger: &Ledger,
    tx: &mut DbConnection,
    cluster: &str,
    keys: &[VersionKey<'_>],
) -> Result<Vec<NewestVersion>> {
    let kinds: Vec<&str> = keys.iter().map(|key| key.kind).collect();
    let namespaces: Vec<&str> = keys.iter().map(|key| key.namespace).collect();
    let names: Vec<&str> = keys.iter().map(|key| key.name).collect();
    let query = sqlx::query!(
        r#"/* inventory.newest */
           select ordinality as "ordinality!", at, v as "version!: Signed<VersionRow>"
           from unnest($2::text[], $3::text[], $4::text[]) with ordinality as wanted (kind, namespace, name)
           cross join lateral (
               select at, v from object_version v
               where cluster = $1 and kind = wanted.kind and namespace = wanted.namespace and name = wanted.name
               order by number desc limit 1
           ) as newest"#,
        cluster,
        &kinds as _,
        &namespaces as _,
        &names as _
    );
    let newest = query.fetch_all(tx).await.map_err(sql("read the newest versions"))?;
    let mut versions = vec![NewestVersion::default(); keys.len()];
    for row in newest {
        let index = row.ordinality as usize - 1;
        let VersionRow { number, ref config, .. } = *row.version.unverified();
        // If the previous version cannot be read, the new version replaces it.
        let doc = serde_json::from_str(&config.0).unwrap_or_default();
        let is_signed = VersionRow::verified(row.version, ledger).is_some();
        versions[index] = NewestVersion { number, at: timestamp(row.at), doc, is_signed };
    }
    Ok(versions)
}

/// Stores a new version of each object whose configuration has changed.
pub(crate) async fn store_versions(
    ledger: &Ledger,
    tx: &mut DbConnection,
    cluster: &str,
    seen: &[SeenObject],
    mut open_steps: OpenSteps,
) -> Result<()> {
    let (keys, objects): (Vec<VersionKey<'_>>, Vec<&SeenObject>) = seen
        .iter()
        .filter(|seen| !seen.configurations.is_empty())
        .filter_map(|seen| Some((VersionKey::of(&seen.object)?, seen)))
        .unzip();
    let stored = newest_versions(ledger, tx, cluster, &keys).await?;
    let mut rows = Vec::new();
    for ((key, object), stored) in keys.into_iter().zip(objects).zip(stored) {
        let steps = open_steps.remove(&object.object.uid).unwrap_or_default();
        let versions = new_versions(&stored, object, steps);
        let approved = approved_parts(ledger, tx, &object.object, &stored, &versions).await?;
        let row = |(version, approved)| signed_row(ledger, cluster, key, version, approved);
        rows.extend(versions.iter().zip(approved).map(row));
    }
    if rows.is_empty() { Ok(()) } else { insert_versions(tx, rows).await }
}

/// Inserts results of [`signed_row`], and deletes the oldest versions of the same objects.
async fn insert_versions(tx: &mut DbConnection, rows: Vec<Value>) -> Result<()> {
    let query = sqlx::query!(
        "/* inventory.version */ with inserted as (
             -- Returns only the versions that were not stored before.
             insert into object_version (
                 cluster, kind, namespace, name, number,
                 at, manager, request, changes, changed_fields, config, approved, signature)
             select
                 cluster, kind, namespace, name, number,
                 at, manager, request, changes, changed_fields, config, approved, signature
             from json_populate_recordset(null::object_version, $1::text::json)
             on conflict do nothing
             returning cluster, kind, namespace, name, number, octet_length(config::text) as bytes
         )
         delete from object_version as stored using inserted
         where stored.cluster = inserted.cluster and stored.kind = inserted.kind
           and stored.namespace = inserted.namespace and stored.name = inserted.name
           -- Keeps as many versions of this size as fit into $4 bytes, at least $2 and at most $3.
           and stored.number <= inserted.number - greatest($2::int, least($3::int, $4::int / bytes))
           -- Keeps the versions that `drift` compares with, as `prune.rs` does.
           and (not exists (select from request r
                   where r.id = stored.request and r.state in ('running', 'verifying', 'succeeded', 'unverified'))
               or exists (select from object_version n join request r on r.id = n.request
                   where (n.cluster, n.kind, n.namespace, n.name)
                       = (stored.cluster, stored.kind, stored.namespace, stored.name)
                     and n.number > stored.number and n.signature is not null and r.state = 'succeeded'))
           and (stored.accept_signature is null
               or exists (select from object_version n
                   where (n.cluster, n.kind, n.namespace, n.name)
                       = (stored.cluster, stored.kind, stored.namespace, stored.name)
                     and n.number > stored.number and n.accept_signature is not null))",
        without_nul(&Value::from(rows).to_string()),
        MIN_VERSIONS,
        MAX_VERSIONS,
        MAX_VERSION_BYTES
    );
    query.execute(tx).await.map(drop).map_err(sql("store versions"))
}

/// Returns a signed row of the table `object_version` as JSON.
fn signed_row(
    ledger: &Ledger,
    cluster: &str,
    key: VersionKey<'_>,
    version: &NewVersion,
    approved: Option<Value>,
) -> Value {
    let VersionKey { kind, namespace, name } = key;
    let SeenConfiguration { doc, at, manager, request, .. } = &version.configuration;
    let (number, request) = (version.number, request.map(|request| request.0));
    let text = |config: &Value| JsonText(without_nul(&config.to_string()));
    let signed = VersionRow {
        cluster: cluster.into(),
        kind: kind.into(),
        namespace: namespace.into(),
        name: name.into(),
        number,
        request,
        config: text(doc),
        approved: approved.as_ref().map(text),
    };
    let (texts, fields): (Vec<_>, Vec<_>) =
        version.changes.iter().map(|change| (&change.text, change.field)).unzip();
    json!({
        "cluster": cluster, "kind": kind, "namespace": namespace, "name": name, "number": number,
        "at": at, "manager": manager, "request": request, "changes": texts, "changed_fields": fields,
        "config": doc, "approved": approved, "signature": signed.sign(&ledger.keys),
    })
}
