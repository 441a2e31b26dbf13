//! The inventory: all objects of the clusters, and the versions of their configuration.

use crate::store::rows::without_nul;
use crate::store::time::{timestamp, utc};
use crate::store::version_row::VersionRow;
use crate::{
    KnownObject, Ledger, NewVersion, NewestVersion, ObjectVersion, Result, SeenConfiguration, SeenObject,
    SeenObjects, Target, new_versions, sql,
};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use sqlx::{PgConnection, Postgres, QueryBuilder};
use uuid::Uuid;

/// How long Petrel keeps deleted objects, earlier versions, and the objects of removed clusters.
pub(super) const RETENTION: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Maximum number of versions that Petrel keeps of one object.
const MAX_VERSIONS: i32 = 100;
/// Approximate limit for the total size of one object's versions.
const MAX_VERSION_BYTES: i32 = 5_000_000;
/// Number of versions that Petrel keeps of one object, whatever their size.
const MIN_VERSIONS: i32 = 3;

/// Selects objects. Each field narrows the selection. Empty lists and `None` select everything.
#[derive(Clone, Debug, Default)]
pub struct InventoryFilter {
    pub clusters: Vec<String>,
    pub kinds: Vec<String>,
    pub namespace: Option<String>,
    pub name: Option<String>,
    /// Words that the name, the namespace or one of `clusters` must contain.
    pub text: Option<String>,
    /// A part of the image's name, such as `log4j:2.14`.
    pub image: Option<String>,
    pub label: Option<LabelFilter>,
    /// The topmost owner, as in [`KnownObject::owner`].
    pub owner: Option<String>,
    /// Also selects objects that were deleted after this time.
    pub gone_since: Option<Timestamp>,
    /// Maximum number of objects to return. A search by `text` returns the most similar names
    /// first, prefers workloads, and puts pods last.
    pub limit: u32,
}

/// Selects objects that have a label. Without `value`, any value matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelFilter {
    pub name: String,
    pub value: Option<String>,
}

/// The digest that a watcher stored for an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDigest {
    pub kind: String,
    pub uid: Uuid,
    pub digest: i64,
}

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

/// A workload that mounts a volume claim, or was the last one that did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimUser {
    pub cluster: String,
    pub namespace: String,
    pub claim: String,
    /// Kind and name of the workload, such as `StatefulSet/db`.
    pub owner: String,
    /// When the workload's last pod was deleted. `None` while the workload uses the claim.
    pub until: Option<Timestamp>,
}

/// The state of a cluster's inventory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedCluster {
    pub cluster: String,
    /// When the inventory was last known to be complete and current.
    pub at: Timestamp,
    /// Kinds that the cluster does not have, or that Petrel is not allowed to watch.
    pub missing: Vec<String>,
}

/// The signed fields of a version.
#[derive(Serialize)]
pub(super) struct SignedVersion<'a> {
    pub cluster: &'a str,
    pub kind: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    pub number: i32,
    pub request: Option<Uuid>,
    /// See [`config_hash`].
    pub config: String,
}

/// Hashes the text of the column `config`. Its type is `json`, so Postgres keeps the exact text.
pub(super) fn config_hash(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

impl Ledger {
    /// Stores objects that the watcher of a cluster has seen. Repeating the call changes nothing.
    pub async fn store_inventory(&self, cluster: &str, batch: &SeenObjects, now: Timestamp) -> Result<()> {
        if batch.seen.is_empty() && batch.gone.is_empty() {
            return Ok(());
        }
        let db_error = sql("store the inventory");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query = sqlx::query!(
            "/* inventory.store */ insert into known_object
             select * from json_populate_recordset(null::known_object, $1::text::json)
             on conflict (cluster, uid) do update set owner = excluded.owner, labels = excluded.labels,
                 images = excluded.images, details = excluded.details, digest = excluded.digest,
                 changed_at = excluded.changed_at, gone_at = null",
            without_nul(&json!(batch.seen).to_string())
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        let query = sqlx::query!(
            r#"/* inventory.gone */ with gone as (
                 update known_object set gone_at = $3
                 where cluster = $1 and uid = any ($2) and gone_at is null
                 returning kind, namespace, name, owner, details)
             insert into claim_user (cluster, namespace, claim, owner, until)
             select distinct on (namespace, claim) $1, namespace, claim #>> '{}', coalesce(owner, 'Pod/' || name), $3
             -- Forged details can contain other types than text.
             from gone cross join jsonb_path_query(details, '$.claims[*] ? (@.type() == "string")') claim
             where kind = 'Pod' and namespace is not null
             order by namespace, claim
             on conflict (cluster, namespace, claim) do update set owner = excluded.owner, until = excluded.until"#,
            cluster,
            &batch.gone,
            utc(now)
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        store_versions(self, &mut tx, cluster, &batch.seen).await.map_err(db_error)?;
        tx.commit().await.map_err(db_error)
    }

    /// Stores versions of objects that no watcher sees, such as Secrets.
    pub async fn store_unwatched(&self, cluster: &str, seen: &[SeenObject]) -> Result<()> {
        let db_error = sql("store versions");
        let mut connection = self.pool.acquire().await.map_err(db_error)?;
        store_versions(self, &mut connection, cluster, seen).await.map_err(db_error)
    }

    /// Returns kind, uid and digest of each existing object, as the last watcher stored them.
    pub async fn known_digests(&self, cluster: &str, now: Timestamp) -> Result<Vec<KnownDigest>> {
        // If nobody has watched the cluster for a long time, `prune` may have deleted some of its
        // objects. Return no objects then, so that the watcher stores all of them again.
        let query = sqlx::query!(
            "select kind, uid, digest from known_object join watched_cluster w using (cluster)
             where cluster = $1 and w.at > $2 and gone_at is null",
            cluster,
            utc(now - RETENTION)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the digests of the inventory"))?;
        Ok(rows
            .into_iter()
            .map(|row| KnownDigest { kind: row.kind, uid: row.uid, digest: row.digest })
            .collect())
    }

    /// Records that the inventory of a cluster is complete and current, except for `missing` kinds.
    pub async fn mark_inventory_current(
        &self,
        cluster: &str,
        missing: &[String],
        now: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query!(
            "/* inventory.current */ insert into watched_cluster (cluster, at, missing) values ($1, $2, $3)
             on conflict (cluster) do update set at = excluded.at, missing = excluded.missing",
            cluster,
            utc(now),
            missing
        );
        query.execute(&self.pool).await.map(drop).map_err(sql("record the state of the inventory"))
    }

    /// Lists clusters whose inventory has been complete at least once.
    pub async fn watched_clusters(&self) -> Result<Vec<WatchedCluster>> {
        let query = sqlx::query!("select cluster, at, missing from watched_cluster order by cluster");
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the state of the inventory"))?;
        Ok(rows
            .into_iter()
            .map(|row| WatchedCluster { cluster: row.cluster, at: timestamp(row.at), missing: row.missing })
            .collect())
    }

    pub async fn inventory(&self, filter: &InventoryFilter) -> Result<Vec<KnownObject>> {
        let mut query =
            QueryBuilder::<Postgres>::new("select row_to_json(o)::text from known_object o where ");
        match filter.gone_since {
            Some(since) => query.push("(gone_at is null or gone_at > ").push_bind(utc(since)).push(")"),
            None => query.push("gone_at is null"),
        };
        for (column, values) in [("cluster", &filter.clusters), ("kind", &filter.kinds)] {
            if !values.is_empty() {
                query.push(" and ").push(column).push(" = any(").push_bind(values).push(")");
            }
        }
        let equal = [("namespace", &filter.namespace), ("name", &filter.name), ("owner", &filter.owner)];
        for (column, value) in equal {
            if let Some(value) = value {
                query.push(" and ").push(column).push(" = ").push_bind(value);
            }
        }
        for word in filter.text.iter().flat_map(|text| text.split_whitespace()) {
            let word = word.to_lowercase();
            let clusters = filter.clusters.iter().filter(|name| name.to_lowercase().contains(&word));
            let clusters: Vec<&String> = clusters.collect();
            query.push(" and (position(").push_bind(word.clone()).push(" in name) > 0");
            query.push(" or position(").push_bind(word).push(" in namespace) > 0");
            query.push(" or cluster = any(").push_bind(clusters).push("))");
        }
        if let Some(image) = &filter.image {
            query.push(" and position(").push_bind(image).push(" in array_to_string(images, ' ')) > 0");
        }
        if let Some(LabelFilter { name, value }) = &filter.label {
            query.push(" and labels ->> ").push_bind(name);
            match value {
                Some(value) => query.push(" = ").push_bind(value),
                None => query.push(" is not null"),
            };
        }
        query.push(" order by ");
        if let Some(first) = filter.text.iter().flat_map(|text| text.split_whitespace()).next() {
            query
                .push("not starts_with(name, ")
                .push_bind(first.to_lowercase())
                .push("), kind = 'Pod', length(name), ")
                .push("kind not in ('Deployment', 'StatefulSet', 'DaemonSet'), ");
        }
        query.push("cluster, namespace, name, kind limit ").push(filter.limit);
        let query = query.build_query_scalar().persistent(false);
        let rows: Vec<String> = query.fetch_all(&self.pool).await.map_err(sql("read the inventory"))?;
        Ok(rows.iter().filter_map(|row| self.readable("object", row)).collect())
    }

    /// Lists the workloads that use the volume claims of these clusters, or used them last.
    /// Finished pods do not count. A CronJob uses its claims also between its runs.
    pub async fn claim_users(&self, clusters: &[String]) -> Result<Vec<ClaimUser>> {
        let query = sqlx::query!(
            r#"/* inventory.claims */
               select cluster as "cluster!", coalesce(namespace, '') as "namespace!", claim #>> '{}' as "claim!",
                   coalesce(owner, kind || '/' || name) as "owner!", null::timestamptz as until
               from known_object cross join jsonb_path_query(details, '$.claims[*] ? (@.type() == "string")') claim
               where cluster = any ($1) and gone_at is null and kind <> 'Job'
                 and coalesce(details ->> 'phase', '') not in ('Succeeded', 'Failed')
               union all
               select cluster, namespace, claim, owner, until from claim_user where cluster = any ($1)"#,
            clusters
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read who uses volumes"))?;
        Ok(rows
            .into_iter()
            .map(|row| ClaimUser {
                cluster: row.cluster,
                namespace: row.namespace,
                claim: row.claim,
                owner: row.owner,
                until: row.until.map(timestamp),
            })
            .collect())
    }

    /// Lists versions, newest first.
    pub async fn versions(&self, filter: &VersionFilter) -> Result<Vec<ObjectVersion>> {
        let mut query = QueryBuilder::<Postgres>::new(
            "select row_to_json(v)::text from
                 (select cluster, kind, namespace, name, number, at, manager, request, changes, changed_fields
                  from object_version) v
             where cluster = ",
        );
        query.push_bind(&filter.cluster);
        for (column, value) in
            [("kind", &filter.kind), ("namespace", &filter.namespace), ("name", &filter.name)]
        {
            if let Some(value) = value {
                query.push(" and ").push(column).push(" = ").push_bind(value);
            }
        }
        if let Some(since) = filter.since {
            query.push(" and at >= ").push_bind(utc(since));
        }
        let order = if filter.name.is_some() { "number" } else { "at" };
        query.push(" order by ").push(order).push(" desc limit ").push(filter.limit);
        let query = query.build_query_scalar().persistent(false);
        let rows: Vec<String> = query.fetch_all(&self.pool).await.map_err(sql("read versions"))?;
        let rows = rows.iter().filter_map(|row| self.readable::<VersionRow>("version", row));
        Ok(rows.map(VersionRow::into_version).collect())
    }

    /// Returns the configuration of an object in one version, as in [`SeenConfiguration::doc`].
    /// The result may be forged, so only show it. Plans use [`Ledger::signed_configuration`].
    pub async fn configuration(&self, target: &Target, number: u32) -> Result<Option<Value>> {
        let row = self.read_version(target, number).await?;
        Ok(row.and_then(|row| self.readable("version", &row.config)))
    }

    /// Like [`Ledger::configuration`], but also returns `None` if Petrel did not sign the version.
    pub async fn signed_configuration(&self, target: &Target, number: u32) -> Result<Option<Value>> {
        let Some(row) = self.read_version(target, number).await? else { return Ok(None) };
        let Target { cluster, kind, name, .. } = target;
        let (namespace, number) = (target.namespace.as_deref().unwrap_or_default(), number as i32);
        let (request, config) = (row.request, config_hash(&row.config));
        let version = SignedVersion { cluster, kind, namespace, name, number, request, config };
        if !self.is_signed_version(&version, row.signature.as_deref()) {
            return Ok(None);
        }
        Ok(self.readable("version", &row.config))
    }

    async fn read_version(&self, target: &Target, number: u32) -> Result<Option<ConfigurationRow>> {
        let query = sqlx::query_as!(
            ConfigurationRow,
            r#"select request, config::text as "config!", signature from object_version
               where cluster = $1 and kind = $2 and namespace = $3 and name = $4 and number = $5"#,
            target.cluster,
            target.kind,
            target.namespace.as_deref().unwrap_or_default(),
            target.name,
            number as i32
        );
        query.fetch_optional(&self.pool).await.map_err(sql("read a version"))
    }

    /// Whether Petrel signed this version of an object. A missing signature or an unknown key
    /// raises no forgery alarm, because the version may predate signatures (migration 0169) or the
    /// keys.
    pub(super) fn is_signed_version(&self, version: &SignedVersion<'_>, signature: Option<&str>) -> bool {
        let Some(signature) = signature.filter(|signature| self.keys.has_key_of(signature)) else {
            return false;
        };
        let SignedVersion { cluster, kind, namespace, name, number, .. } = version;
        let row_name = format!("{number} of {cluster}/{namespace}/{kind}/{name}");
        self.is_signed("version", row_name, version, signature)
    }
}

/// The configuration in a stored version. Its signature has not been checked.
struct ConfigurationRow {
    request: Option<Uuid>,
    config: String,
    signature: Option<String>,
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
    tx: &mut PgConnection,
    cluster: &str,
    keys: &[VersionKey<'_>],
) -> Result<Vec<NewestVersion>, sqlx::Error> {
    let kinds: Vec<&str> = keys.iter().map(|key| key.kind).collect();
    let namespaces: Vec<&str> = keys.iter().map(|key| key.namespace).collect();
    let names: Vec<&str> = keys.iter().map(|key| key.name).collect();
    let query = sqlx::query!(
        r#"/* inventory.newest */ select nth as "nth!", number, at, request, config::text as "config!", signature
           from unnest($2::text[], $3::text[], $4::text[]) with ordinality as k (kind, namespace, name, nth)
           cross join lateral (
               select number, at, request, config, signature from object_version v
               where cluster = $1 and v.kind = k.kind and v.namespace = k.namespace and v.name = k.name
               order by number desc limit 1) v"#,
        cluster,
        &kinds as _,
        &namespaces as _,
        &names as _
    );
    let newest = query.fetch_all(&mut *tx).await?;
    let mut versions = vec![NewestVersion::default(); keys.len()];
    for row in newest {
        let nth = row.nth as usize - 1;
        let VersionKey { kind, namespace, name } = keys[nth];
        let (number, request, config) = (row.number, row.request, config_hash(&row.config));
        let version = SignedVersion { cluster, kind, namespace, name, number, request, config };
        let is_signed = ledger.is_signed_version(&version, row.signature.as_deref());
        // If the previous version cannot be read, the new version replaces it.
        let doc = serde_json::from_str(&row.config).unwrap_or_default();
        versions[nth] = NewestVersion { number, at: timestamp(row.at), doc, is_signed };
    }
    Ok(versions)
}

/// Stores a new version of each object whose configuration has changed. Keeps up to 100 versions or
/// about 5 MB of an object, and at least three versions.
async fn store_versions(
    ledger: &Ledger,
    tx: &mut PgConnection,
    cluster: &str,
    seen: &[SeenObject],
) -> Result<(), sqlx::Error> {
    let (keys, objects): (Vec<VersionKey<'_>>, Vec<&SeenObject>) = seen
        .iter()
        .filter(|seen| !seen.configurations.is_empty())
        .filter_map(|seen| Some((VersionKey::of(&seen.object)?, seen)))
        .unzip();
    let stored = newest_versions(ledger, tx, cluster, &keys).await?;
    let mut rows = Vec::new();
    for ((key, object), stored) in keys.into_iter().zip(objects).zip(stored) {
        let versions = new_versions(&stored, object);
        rows.extend(versions.iter().map(|version| signed_row(ledger, cluster, key, version)));
    }
    if rows.is_empty() {
        return Ok(());
    }
    let query = sqlx::query!(
        "/* inventory.version */ with new as (
             insert into object_version select * from json_populate_recordset(null::object_version, $1::text::json)
             on conflict do nothing returning cluster, kind, namespace, name, number, octet_length(config::text) as size)
         delete from object_version v using new
         where v.cluster = new.cluster and v.kind = new.kind and v.namespace = new.namespace and v.name = new.name
           and v.number <= new.number - greatest($2::int, least($3::int, $4::int / size))",
        without_nul(&Value::from(rows).to_string()),
        MIN_VERSIONS,
        MAX_VERSIONS,
        MAX_VERSION_BYTES
    );
    query.execute(&mut *tx).await?;
    Ok(())
}

/// Returns a signed row of the table `object_version` as JSON.
fn signed_row(ledger: &Ledger, cluster: &str, key: VersionKey<'_>, version: &NewVersion) -> Value {
    let VersionKey { kind, namespace, name } = key;
    let SeenConfiguration { doc, at, manager, request, .. } = &version.configuration;
    let (number, request) = (version.number, request.map(|request| request.0));
    let config = config_hash(&without_nul(&doc.to_string()));
    let signed = SignedVersion { cluster, kind, namespace, name, number, request, config };
    let (texts, fields): (Vec<_>, Vec<_>) =
        version.changes.iter().map(|change| (&change.text, change.field)).unzip();
    json!({
        "cluster": cluster, "kind": kind, "namespace": namespace, "name": name, "number": number,
        "at": at, "manager": manager, "request": request, "changes": texts, "changed_fields": fields,
        "config": doc, "signature": ledger.keys.sign("version", &signed),
    })
}
