//! The [`WorkloadWatch`]es of all clusters.

use crate::database::connection::DbConnection;
use crate::database::rows::without_nul;
use crate::database::time::{timestamp, utc};
use crate::{Inventory, Result, sql};
use chrono::{DateTime, Utc};
use jiff::Timestamp;
use model::{Occasion, Target, WorkloadWatch};
use serde_json::json;

use uuid::Uuid;

struct WatchRow {
    cluster: String,
    namespace: String,
    kind: String,
    name: String,
    occasion: String,
    began: DateTime<Utc>,
    changed_at: DateTime<Utc>,
    due_at: Option<DateTime<Utc>>,
    progress: String,
}

/// Begins a watch for each released workload, or adds the release to its open watch.
pub(super) async fn watch_releases(
    tx: &mut DbConnection,
    cluster: &str,
    released: &[(Uuid, Occasion)],
    at: Timestamp,
) -> sqlx::Result<()> {
    let (uids, occasions): (Vec<Uuid>, Vec<String>) =
        released.iter().map(|(uid, occasion)| (*uid, occasion.as_str().into())).unzip();
    let query = sqlx::query!(
        "/* watch.release */ insert into workload_watch (cluster, namespace, kind, name, began, changed_at, occasion, due_at)
         select distinct on (o.namespace, o.kind, o.name)
             o.cluster, o.namespace, o.kind, o.name, $4::timestamptz, $4::timestamptz, released.occasion, $4::timestamptz
         from unnest($2::uuid[], $3::text[]) as released (uid, occasion)
         cross join lateral (select cluster, namespace, kind, name from known_object
             where cluster = $1 and uid = released.uid and namespace is not null offset 0) o
         on conflict (cluster, namespace, kind, name) where due_at is not null
         do update set changed_at = excluded.changed_at, due_at = excluded.due_at,
             occasion = case workload_watch.occasion when 'release' then 'release' else excluded.occasion end",
        cluster,
        &uids,
        &occasions,
        utc(at)
    );
    query.execute(tx).await.map(drop)
}

impl Inventory<'_> {
    /// Begins a watch for each workload that reads one of these ConfigMaps, given as namespace and
    /// name. A map that changes all the time prolongs an open watch only in its first ten minutes.
    pub async fn watch_readers(self, cluster: &str, maps: &[(String, String)], at: Timestamp) -> Result<()> {
        let (namespaces, names): (Vec<String>, Vec<String>) = maps.iter().cloned().unzip();
        let query = sqlx::query!(
            "/* watch.readers */ insert into workload_watch (cluster, namespace, kind, name, began, changed_at, occasion, due_at)
             select distinct o.cluster, o.namespace, o.kind, o.name, $4::timestamptz, $4::timestamptz, 'configuration', $4::timestamptz
             from unnest($2::text[], $3::text[]) as map (namespace, name)
             cross join unnest(array['Deployment', 'StatefulSet', 'DaemonSet', 'Rollout']) as reader (kind)
             cross join lateral (select cluster, namespace, kind, name from known_object
                 where cluster = $1 and kind = reader.kind and namespace = map.namespace and gone_at is null
                   and details -> 'config_maps' ? map.name offset 0) o
             on conflict (cluster, namespace, kind, name) where due_at is not null
             do update set changed_at = excluded.changed_at, due_at = excluded.due_at
                 where workload_watch.began > excluded.began - interval '10 minutes'",
            cluster,
            &namespaces,
            &names,
            utc(at)
        );
        query.execute(&self.pool).await.map_err(sql("watch the readers of ConfigMaps")).map(drop)
    }

    /// Begins a watch, unless the workload has an open one.
    pub async fn begin_watch(self, workload: &Target, occasion: Occasion, began: Timestamp) -> Result<()> {
        let query = sqlx::query!(
            "/* watch.begin */ insert into workload_watch (cluster, namespace, kind, name, began, changed_at, occasion, due_at)
             values ($1, $2, $3, $4, $5, $5, $6, $5) on conflict do nothing",
            workload.cluster,
            workload.namespace.as_deref().unwrap_or_default(),
            workload.kind,
            workload.name,
            utc(began),
            occasion.as_str()
        );
        query.execute(&self.pool).await.map_err(sql("begin the watch of a workload")).map(drop)
    }

    /// Returns watches that are due. They become due again at `until`, unless they are stored first.
    pub async fn claim_watches(
        self,
        limit: u32,
        now: Timestamp,
        until: Timestamp,
    ) -> Result<Vec<WorkloadWatch>> {
        let query = sqlx::query_as!(
            WatchRow,
            r#"/* watch.claim */ update workload_watch set due_at = $2
               where ctid = any (array(
                   select ctid from workload_watch where due_at <= $1 order by due_at limit $3 for update skip locked))
               returning cluster, namespace, kind, name, occasion, began, changed_at, due_at, progress::text as "progress!""#,
            utc(now),
            utc(until),
            i64::from(limit)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("claim the watches of workloads"))?;
        Ok(rows.into_iter().filter_map(|row| self.watch_of(row)).collect())
    }

    /// Stores the progress of an open watch. If a change has joined it meanwhile, it stays open and due.
    pub async fn store_watch(self, watch: &WorkloadWatch) -> Result<()> {
        let query = sqlx::query!(
            "/* watch.store */ update workload_watch
             set progress = $7::text::json, due_at = case when changed_at = $6 then $8 else due_at end
             where (cluster, namespace, kind, name, began) = ($1, $2, $3, $4, $5) and due_at is not null",
            watch.workload.cluster,
            watch.workload.namespace.as_deref().unwrap_or_default(),
            watch.workload.kind,
            watch.workload.name,
            utc(watch.began),
            utc(watch.changed_at),
            without_nul(&json!(watch.progress).to_string()),
            watch.due_at.map(utc)
        );
        query.execute(&self.pool).await.map_err(sql("store the watch of a workload")).map(drop)
    }

    /// Returns the watches of a workload: the open one first, and then the newest.
    pub async fn watches(self, workload: &Target, limit: u32) -> Result<Vec<WorkloadWatch>> {
        let query = sqlx::query_as!(
            WatchRow,
            r#"select cluster, namespace, kind, name, occasion, began, changed_at, due_at, progress::text as "progress!"
               from workload_watch where (cluster, namespace, kind, name) = ($1, $2, $3, $4)
               order by due_at is null, began desc limit $5"#,
            workload.cluster,
            workload.namespace.as_deref().unwrap_or_default(),
            workload.kind,
            workload.name,
            i64::from(limit)
        );
        let rows = query.fetch_all(&self.pool).await.map_err(sql("read the watches of a workload"))?;
        Ok(rows.into_iter().filter_map(|row| self.watch_of(row)).collect())
    }

    /// Makes the open watch of each workload due.
    pub async fn hasten_watches(self, workloads: &[Target], now: Timestamp) -> Result<()> {
        let query = sqlx::query!(
            "/* watch.hasten */ update workload_watch set due_at = $2
             where due_at > $2 and concat_ws('/', cluster, namespace, kind, name) = any ($1)",
            &Vec::from_iter(workloads.iter().map(Target::key)),
            utc(now)
        );
        query.execute(&self.pool).await.map_err(sql("hasten the watches of workloads")).map(drop)
    }

    fn watch_of(self, row: WatchRow) -> Option<WorkloadWatch> {
        Some(WorkloadWatch {
            workload: Target::new(&row.cluster, Some(&row.namespace), &row.kind, &row.name),
            occasion: Occasion::named(&row.occasion)?,
            began: timestamp(row.began),
            changed_at: timestamp(row.changed_at),
            due_at: row.due_at.map(timestamp),
            progress: self.parse_or_ignore("watch", &row.progress).unwrap_or_default(),
        })
    }
}
