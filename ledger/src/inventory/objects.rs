//! The inventory: all objects of the clusters.

use super::object_version::store_versions;
use super::version_author::OpenSteps;
use crate::database::connection::DbConnection;
use crate::database::filter::{push_equals, push_one_of};
use crate::database::record::{JsonText, row};
use crate::database::rows::without_nul;
use crate::database::time::{Time, timestamp, utc};
use crate::replicas::lease::{Lease, lock_lease};
use crate::{Inventory, Ledger, Result, sql};
use jiff::{SignedDuration, Timestamp};
use model::{KnownObject, SeenObject, SeenObjects};
use serde_json::{Value, json};
use sqlx::{Postgres, QueryBuilder};
use uuid::Uuid;

/// How long Petrel keeps deleted objects, earlier versions, and the objects of removed clusters.
pub(crate) const RETENTION: SignedDuration = SignedDuration::from_hours(30 * 24);

/// A watcher confirms its inventory every ten seconds.
const CURRENT: SignedDuration = SignedDuration::from_secs(30);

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
    /// Leaves out the objects of these owners, each as `cluster/namespace/Kind/name`.
    pub except_owners: Vec<String>,
    /// Selects the pods on these nodes.
    pub nodes: Vec<String>,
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
    /// Resources, such as `pods`, that the cluster does not have or Petrel may not watch.
    pub missing: Vec<String>,
}

row! {
    pub(super) struct ObjectRow {
        cluster: String,
        kind: String,
        namespace: Option<String>,
        name: String,
        uid: Uuid,
        owner: Option<String>,
        labels: JsonText,
        images: Vec<String>,
        details: JsonText,
        created_at: Time,
        changed_at: Time,
        gone_at: Option<Time>,
    }
}

impl ObjectRow {
    pub(super) fn object(self, ledger: &Ledger) -> Option<KnownObject> {
        Some(KnownObject {
            cluster: self.cluster,
            kind: self.kind,
            namespace: self.namespace,
            name: self.name,
            uid: self.uid,
            owner: self.owner,
            labels: ledger.parse_or_ignore("object", &self.labels.0)?,
            images: self.images,
            details: ledger.parse_or_ignore("object", &self.details.0)?,
            created_at: self.created_at.get(),
            changed_at: self.changed_at.get(),
            gone_at: self.gone_at.map(Time::get),
        })
    }
}

impl Inventory<'_> {
    /// Stores objects that the watcher of a cluster has seen. Repeating the call changes nothing.
    /// Fails if another process has taken the watcher's lease. If the database refuses a value in
    /// one object, stores the other objects, and then fails.
    pub async fn store_inventory(
        self,
        lease: &Lease,
        cluster: &str,
        batch: &SeenObjects,
        now: Timestamp,
    ) -> Result<()> {
        let refusal = match self.store_batch(lease, cluster, batch, now).await {
            Err(error) if error.is_bad_value() => error,
            result => return result,
        };
        let each = batch.seen.iter().map(|one| SeenObjects { seen: vec![one.clone()], gone: Vec::new() });
        let parts: Vec<_> =
            each.chain([SeenObjects { seen: Vec::new(), gone: batch.gone.clone() }]).collect();
        for part in parts {
            match Box::pin(self.store_batch(lease, cluster, &part, now)).await {
                Err(error) if error.is_bad_value() => {}
                result => result?,
            }
        }
        Err(refusal)
    }

    async fn store_batch(
        self,
        lease: &Lease,
        cluster: &str,
        batch: &SeenObjects,
        now: Timestamp,
    ) -> Result<()> {
        if batch.seen.is_empty() && batch.gone.is_empty() {
            return Ok(());
        }
        let mut open_steps = OpenSteps::new();
        if batch.seen.iter().flat_map(|one| &one.configurations).any(|one| one.request.is_some()) {
            let watched = self.watched_clusters().await?.into_iter().find(|one| one.cluster == cluster);
            open_steps = self.open_steps(&batch.seen, watched.map(|one| one.at)).await?;
        }
        let db_error = sql("store the inventory");
        let mut tx = self.begin().await.map_err(db_error)?;
        lock_lease(&mut tx, lease).await?;
        upsert_objects(&mut tx, &batch.seen).await?;
        mark_gone(&mut tx, cluster, &batch.gone, now).await?;
        store_versions(&self, &mut tx, cluster, &batch.seen, open_steps).await?;
        tx.commit().await.map_err(db_error)
    }

    /// Returns kind, uid and digest of each existing object, as the last watcher stored them.
    pub async fn known_digests(self, cluster: &str, now: Timestamp) -> Result<Vec<KnownDigest>> {
        // If nobody has watched the cluster for a long time, `prune` may have deleted some of its
        // objects. Return no objects then, so that the watcher stores all of them again.
        let query = sqlx::query_as!(
            KnownDigest,
            "select kind, uid, digest from known_object join watched_cluster using (cluster)
             where cluster = $1 and watched_cluster.at > $2 and gone_at is null",
            cluster,
            utc(now - RETENTION)
        );
        query.fetch_all(&self.pool).await.map_err(sql("read the digests of the inventory"))
    }

    /// Records that the inventory of a cluster is complete and current, except for `missing` kinds.
    pub async fn mark_inventory_current(
        self,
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
    pub async fn watched_clusters(self) -> Result<Vec<WatchedCluster>> {
        let query = sqlx::query!("select cluster, at, missing from watched_cluster order by cluster");
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the state of the inventory"))?;
        Ok(rows
            .into_iter()
            .map(|row| WatchedCluster { cluster: row.cluster, at: timestamp(row.at), missing: row.missing })
            .collect())
    }

    /// Returns true if a watcher keeps these resources of a cluster up to date, such as `pods`.
    pub async fn is_current(self, cluster: &str, resources: &[&str], now: Timestamp) -> Result<bool> {
        let watched = self.watched_clusters().await?;
        let Some(own) = watched.iter().find(|one| one.cluster == cluster) else { return Ok(false) };
        Ok(own.at > now - CURRENT
            && !own.missing.iter().any(|resource| resources.contains(&resource.as_str())))
    }

    /// Lists the objects that a filter selects.
    pub async fn list(self, filter: &InventoryFilter) -> Result<Vec<KnownObject>> {
        let mut query = QueryBuilder::<Postgres>::new("select o from ");
        filter.push_objects(&mut query);
        filter.push_order(&mut query);
        query.push(" limit ").push(filter.limit);
        let query = query.build_query_scalar();
        let rows: Vec<ObjectRow> = query.fetch_all(&self.pool).await.map_err(sql("read the inventory"))?;
        Ok(rows.into_iter().filter_map(|row| row.object(&self)).collect())
    }

    /// Lists objects with their newest configuration, if that contains `text`. Like
    /// [`Inventory::configuration`], it is not verified. It is null if the object has no versions.
    pub async fn with_configurations(
        self,
        filter: &InventoryFilter,
        text: &str,
    ) -> Result<Vec<(KnownObject, Value)>> {
        let mut query = QueryBuilder::<Postgres>::new("select o, coalesce(config, 'null') from ");
        filter.push_objects(&mut query);
        query.push(
            " left join lateral (
                 select v.config::text from object_version v
                 where (v.cluster, v.kind, v.namespace, v.name)
                     = (found.cluster, found.kind, found.namespace, found.name)
                 order by v.number desc limit 1) newest on true",
        );
        query.push(" where position(").push_bind(text).push(" in coalesce(config, '')) > 0");
        filter.push_order(&mut query);
        query.push(" limit ").push(filter.limit);
        let query = query.build_query_as();
        let rows: Vec<(ObjectRow, String)> =
            query.fetch_all(&self.pool).await.map_err(sql("read configurations"))?;
        let read = |(row, config): (ObjectRow, String)| {
            Some((row.object(&self)?, self.parse_or_ignore("version", &config)?))
        };
        Ok(rows.into_iter().filter_map(read).collect())
    }

    /// Lists the pods and workloads that name the volume claims of these clusters, even if they do
    /// not run, and the workloads that used the claims last.
    pub async fn claim_users(self, clusters: &[String]) -> Result<Vec<ClaimUser>> {
        let query = sqlx::query!(
            r#"/* inventory.claims */
               -- The current users. Forged details can contain other types than text.
               select cluster as "cluster!", coalesce(namespace, '') as "namespace!", claim #>> '{}' as "claim!",
                   coalesce(owner, kind || '/' || name) as "owner!", null::timestamptz as until
               from known_object
               cross join jsonb_path_query(details, '$.claims[*] ? (@.type() == "string")') as claim
               where cluster = any ($1) and gone_at is null and details ? 'claims'
               union all
               -- The owners of deleted pods.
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
}

impl InventoryFilter {
    /// Appends the table `found`. It has each selected object as `o`, and the columns of its name.
    fn push_objects(&self, query: &mut QueryBuilder<Postgres>) {
        // `is true` leaves Postgres only the index of owners.
        let (probed_kinds, checked_kinds) = match self.owner {
            Some(_) => (&[][..], self.kinds.as_slice()),
            None => (self.kinds.as_slice(), &[][..]),
        };
        // With `= any`, a plan without statistics reads all kinds. So probe the index for each value.
        let mut probed = vec![("cluster", self.clusters.as_slice()), ("kind", probed_kinds)];
        probed.retain(|(_, values)| !values.is_empty());
        for (column, values) in probed.iter().copied() {
            query.push("(select distinct unnest(").push_bind(values);
            query.push(format!(") as value) wanted_{column} cross join "));
        }
        query.push("lateral (select o, cluster, kind, namespace, name from known_object o");
        self.push_conditions(query);
        for (column, _) in probed {
            query.push(format!(" and {column} = wanted_{column}.value"));
        }
        if !checked_kinds.is_empty() {
            query.push(" and (kind = any(").push_bind(checked_kinds).push(")) is true");
        }
        query.push(" offset 0) found");
    }

    fn push_conditions(&self, query: &mut QueryBuilder<Postgres>) {
        match self.gone_since {
            Some(since) => {
                query.push(" where (gone_at is null or gone_at > ").push_bind(utc(since)).push(")")
            }
            None => query.push(" where gone_at is null"),
        };
        push_one_of(query, "details ->> 'node'", &self.nodes);
        push_equals(query, "namespace", self.namespace.as_deref());
        push_equals(query, "name", self.name.as_deref());
        push_equals(query, "owner", self.owner.as_deref());
        if !self.except_owners.is_empty() {
            // Unlike `<> all`, a subquery gets a hash table.
            query.push(" and concat(cluster, '/', namespace, '/', owner) not in (select unnest(");
            query.push_bind(&self.except_owners).push("))");
        }
        for word in self.search_words() {
            self.push_contains_word(query, &word);
        }
        if let Some(image) = &self.image {
            query.push(" and position(").push_bind(image).push(" in array_to_string(images, ' ')) > 0");
        }
        if let Some(LabelFilter { name, value }) = &self.label {
            query.push(" and labels ->> ").push_bind(name);
            match value {
                Some(value) => query.push(" = ").push_bind(value),
                None => query.push(" is not null"),
            };
        }
    }

    /// Requires the name, the namespace or the cluster of an object to contain a word.
    fn push_contains_word(&self, query: &mut QueryBuilder<Postgres>, word: &str) {
        let clusters = self.clusters.iter().filter(|name| name.to_lowercase().contains(word));
        let clusters: Vec<&String> = clusters.collect();
        query.push(" and (position(").push_bind(word).push(" in name) > 0");
        query.push(" or position(").push_bind(word).push(" in namespace) > 0");
        query.push(" or cluster = any(").push_bind(clusters).push("))");
    }

    fn push_order(&self, query: &mut QueryBuilder<Postgres>) {
        query.push(" order by ");
        if let Some(first_word) = self.search_words().next() {
            // `false` sorts before `true`, so each condition moves its matches to the end.
            query.push("not starts_with(name, ").push_bind(first_word).push("), ");
            query
                .push("kind = 'Pod', length(name), kind not in ('Deployment', 'StatefulSet', 'DaemonSet', 'Rollout'), ");
        }
        query.push("cluster, namespace, name, kind");
    }

    fn search_words(&self) -> impl Iterator<Item = String> {
        self.text.as_deref().unwrap_or_default().split_whitespace().map(str::to_lowercase)
    }
}

/// Inserts new objects, and updates known ones.
async fn upsert_objects(tx: &mut DbConnection, seen: &[SeenObject]) -> Result<()> {
    let query = sqlx::query!(
        "/* inventory.store */ insert into known_object (
             cluster, kind, namespace, name, uid,
             owner, labels, images, details, digest, created_at, changed_at, gone_at)
         select
             cluster, kind, namespace, name, uid,
             owner, labels, images, details, digest, created_at, changed_at, gone_at
         from json_populate_recordset(null::known_object, $1::text::json)
         on conflict (cluster, uid) do update
         set owner = excluded.owner, labels = excluded.labels, images = excluded.images,
             details = excluded.details, digest = excluded.digest, gone_at = null,
             -- Ignore the digest, because a new key file changes it for every object.
             changed_at = case
                 when (known_object.owner, known_object.labels, known_object.images, known_object.details)
                     is distinct from (excluded.owner, excluded.labels, excluded.images, excluded.details)
                 then excluded.changed_at else known_object.changed_at end",
        without_nul(&json!(seen).to_string())
    );
    query.execute(tx).await.map(drop).map_err(sql("store the inventory"))
}

/// Marks objects as deleted, and remembers which workloads used the volume claims of deleted pods.
async fn mark_gone(tx: &mut DbConnection, cluster: &str, uids: &[Uuid], now: Timestamp) -> Result<()> {
    let query = sqlx::query!(
        r#"/* inventory.gone */ with gone as (
               -- Objects that are marked already keep their time.
               update known_object set gone_at = $3
               -- With `uid = any`, a plan without statistics reads the whole cluster. Only the watcher moves rows.
               where ctid = any (array(
                   select (select ctid from known_object where cluster = $1 and uid = deleted.uid)
                   from unnest($2::uuid[]) as deleted (uid)))
                 and gone_at is null
               returning kind, namespace, name, owner, details
           )
           insert into claim_user (cluster, namespace, claim, owner, until)
           select distinct on (namespace, claim)
               $1, namespace, claim #>> '{}', coalesce(owner, 'Pod/' || name), $3
           -- Forged details can contain other types than text.
           from gone cross join jsonb_path_query(details, '$.claims[*] ? (@.type() == "string")') as claim
           where kind = 'Pod' and namespace is not null
           order by namespace, claim
           on conflict (cluster, namespace, claim) do update set owner = excluded.owner, until = excluded.until"#,
        cluster,
        uids,
        utc(now)
    );
    query.execute(tx).await.map(drop).map_err(sql("store the inventory"))
}
