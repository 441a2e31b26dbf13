//! The [`ReleaseHistory`] of each workload. It is not signed: it only chooses among the revisions
//! that the cluster has, and people approve the plan that follows from it.

use super::workload_watch::watch_releases;
use crate::database::rows::without_nul;
use crate::{Inventory, Result, sql};
use jiff::Timestamp;
use model::{Occasion, ReleaseHistory, SeenRelease, Target};
use serde_json::json;
use std::collections::BTreeMap;
use uuid::Uuid;

impl Inventory<'_> {
    /// Adds what a watcher has seen, oldest first. With `is_judged`, each new pod template begins a
    /// watch of its workload. Repeating the call changes nothing.
    pub async fn store_releases(self, cluster: &str, seen: &[SeenRelease], is_judged: bool) -> Result<()> {
        let workloads = Vec::from_iter(seen.iter().map(|one| one.workload));
        let see = |uid: Uuid, history: &mut ReleaseHistory| {
            let mut released = None;
            for one in seen.iter().filter(|one| one.workload == uid) {
                released = released.or(history.change_by(one).map(|occasion| (occasion, one.at)));
                history.see(one);
            }
            released.filter(|_| is_judged)
        };
        self.change_release_histories(cluster, &workloads, see).await
    }

    /// Records that the signals of a workload's service are worse than at the time `since`.
    pub async fn mark_release_worse(self, workload: &Target, since: Timestamp) -> Result<()> {
        let Some((uid, _)) = self.find_release_history(workload).await? else { return Ok(()) };
        let mark = |_, history: &mut ReleaseHistory| {
            history.mark_worse(since);
            None
        };
        self.change_release_histories(&workload.cluster, &[uid], mark).await
    }

    /// Returns an empty history if no watcher has seen the workload.
    pub async fn release_history(self, workload: &Target) -> Result<ReleaseHistory> {
        Ok(self.find_release_history(workload).await?.map(|(_, history)| history).unwrap_or_default())
    }

    async fn find_release_history(self, workload: &Target) -> Result<Option<(Uuid, ReleaseHistory)>> {
        let query = sqlx::query!(
            r#"select h.uid, h.doc::text as "doc!" from known_object o join release_history h using (cluster, uid)
               where o.cluster = $1 and o.kind = $2 and o.namespace = $3 and o.name = $4 and o.gone_at is null
               limit 1"#,
            workload.cluster,
            workload.kind,
            workload.namespace.as_deref().unwrap_or_default(),
            workload.name
        );
        let row = query.fetch_optional(&self.pool).await.map_err(sql("read the releases of a workload"))?;
        Ok(row.and_then(|row| Some((row.uid, self.parse_or_ignore("releases", &row.doc)?))))
    }

    /// `change` returns a change that Petrel must judge, with its time.
    async fn change_release_histories(
        self,
        cluster: &str,
        workloads: &[Uuid],
        change: impl Fn(Uuid, &mut ReleaseHistory) -> Option<(Occasion, Timestamp)>,
    ) -> Result<()> {
        let db_error = sql("store the releases of workloads");
        let mut tx = self.begin().await.map_err(db_error)?;
        let query = sqlx::query!(
            r#"select h.uid as "uid!", h.doc::text as "doc!"
               from (select unnest($2::uuid[]) as uid order by 1) as wanted
               cross join lateral (
                   select uid, doc from release_history where cluster = $1 and uid = wanted.uid for update) h"#,
            cluster,
            workloads
        );
        let mut all = BTreeMap::from_iter(workloads.iter().map(|uid| (*uid, ReleaseHistory::default())));
        for row in query.fetch_all(&mut *tx).await.map_err(db_error)? {
            all.insert(row.uid, self.parse_or_ignore("releases", &row.doc).unwrap_or_default());
        }
        let changes = all.iter_mut().filter_map(|(uid, history)| Some((*uid, change(*uid, history)?)));
        let (released, times): (Vec<_>, Vec<_>) =
            changes.map(|(uid, (occasion, at))| ((uid, occasion), at)).unzip();
        if let Some(at) = times.into_iter().min() {
            watch_releases(&mut tx, cluster, &released, at).await.map_err(db_error)?;
        }
        let uids = Vec::from_iter(all.keys().copied());
        let docs = Vec::from_iter(all.values().map(|history| without_nul(&json!(history).to_string())));
        let query = sqlx::query!(
            "insert into release_history (cluster, uid, doc)
             select o.cluster, o.uid, changed.doc::json from unnest($2::uuid[], $3::text[]) as changed (uid, doc)
             -- Without statistics, a join would read the whole cluster.
             cross join lateral (
                 select cluster, uid from known_object where cluster = $1 and uid = changed.uid offset 0) o
             on conflict (cluster, uid) do update set doc = excluded.doc",
            cluster,
            &uids,
            &docs
        );
        query.execute(&mut *tx).await.map_err(db_error)?;
        tx.commit().await.map_err(db_error)
    }
}
