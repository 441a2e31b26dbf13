//! The workloads of a namespace, a cluster or all clusters, each with its cost and the advice of
//! `rightsize`. The command `capacity`, its page and `cost` all show these rows.

mod money;
mod pool;
mod row;

pub use money::Cents;
pub use pool::FleetPool;
pub use row::{FleetRow, Order, Totals};

use crate::App;
use crate::access::{Guard, guard, permission};
use crate::cards::note::InventoryNote;
use actions::policy::{Access, Principal, Scope};
use capacity::load::{Sizing, sizings};
use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use jiff::Timestamp;
use ledger::LedgerError;
use model::{Kind, LoadSummary, Prices, StandingPlan, Target};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub struct Fleet {
    pub rows: Vec<FleetRow>,
    /// The pools for which a standing plan is worth it.
    pub pools: Vec<FleetPool>,
    /// Why rows or their advice may be missing.
    pub notes: Vec<InventoryNote>,
    /// What a reader of the rows and the notes must be allowed to see.
    pub guard: Guard,
}

impl App {
    pub fn prices_in(&self, cluster: &str) -> Prices {
        self.clusters
            .get(cluster)
            .map_or_else(|_| self.config.prices.clone(), |one| one.capacity().prices.clone())
    }

    /// Returns the workloads that `who` may see. Reads only the database, unless a cluster has to say
    /// what `who` may list. Waits at most `patience` for the replays of standing plans.
    pub async fn fleet_for(
        &self,
        who: &Principal,
        cluster: Option<&str>,
        namespace: Option<&str>,
        patience: Duration,
        now: Timestamp,
    ) -> Result<Fleet, LedgerError> {
        let mut clusters = self.clusters_for(who, now).listed;
        clusters.retain(|name| cluster.is_none_or(|named| named == name));
        let mut fleet = self.fleet_of(who, &clusters, namespace, now).await?;
        fleet.notes.extend(self.inventory_notes(&clusters, now).await?);
        let pools = self.add_plans(&mut fleet, patience).await;
        if namespace.is_none() {
            Box::pin(self.add_pools(&mut fleet, who, pools, now)).await?;
        }
        Ok(fleet)
    }

    /// Adds the advice of a standing plan to the rows whose usage the reader may see. Returns that
    /// for the pools of their clusters.
    async fn add_plans(&self, fleet: &mut Fleet, patience: Duration) -> Vec<FleetPool> {
        let mut pools = Vec::new();
        let measured = fleet.rows.iter().filter(|row| row.finding.is_some());
        let names: BTreeSet<&str> = measured.map(|row| row.target.cluster.as_str()).collect();
        let clusters: Vec<_> = names.into_iter().filter_map(|name| self.clusters.get(name).ok()).collect();
        let asked: Vec<_> =
            clusters.iter().map(|one| self.snapshots.plans(one, &self.ledger, patience)).collect();
        for (cluster, found) in clusters.iter().zip(join_all(asked).await) {
            let found = found.unwrap_or_default();
            for (workload, saving) in &found.advised {
                FleetRow::add_plan(&mut fleet.rows, cluster.name(), workload, *saving);
            }
            pools.extend(
                found
                    .pools
                    .iter()
                    .map(|one| FleetPool { cluster: cluster.name().into(), advice: one.clone() }),
            );
            if !found.is_complete {
                fleet.notes.push(InventoryNote::PlansMissing { cluster: cluster.name().into() });
            }
        }
        pools
    }

    /// Adds the pools that `who` may see, and that have no plan yet.
    async fn add_pools(
        &self,
        fleet: &mut Fleet,
        who: &Principal,
        pools: Vec<FleetPool>,
        now: Timestamp,
    ) -> Result<(), LedgerError> {
        for pool in pools {
            let access = Access {
                query: permission::NODES_FORECAST.into(),
                cluster: pool.cluster.clone(),
                scope: Scope::Cluster,
            };
            if self.may_query(who, &access, now).is_err()
                || !self.may_get(who, &pool.cluster, Kind::Node.name(), None, "", now).await
            {
                continue;
            }
            let plans = self.ledger.standing().active(Some(&pool.cluster)).await?;
            if plans
                .into_iter()
                .filter_map(StandingPlan::of_pool)
                .all(|plan| plan.terms.pool != pool.advice.pool)
            {
                fleet.guard = Guard::all([fleet.guard.clone(), Guard::from(access)]);
                fleet.pools.push(pool);
            }
        }
        Ok(())
    }

    /// Like [`App::fleet_for`], for clusters that `who` may know, without plans and notes on the inventory.
    pub(crate) async fn fleet_of(
        &self,
        who: &Principal,
        clusters: &[String],
        namespace: Option<&str>,
        now: Timestamp,
    ) -> Result<Fleet, LedgerError> {
        let asked: Vec<_> =
            clusters.iter().map(|name| self.workloads_of(who, name, namespace, now).boxed()).collect();
        let (mut rows, mut notes, mut guards) = (Vec::new(), Vec::new(), Vec::new());
        for one in try_join_all(asked).await? {
            rows.extend(one.rows);
            notes.extend(one.notes);
            guards.push(one.guard);
        }
        Ok(Fleet { rows, pools: Vec::new(), notes, guard: Guard::all(guards) })
    }

    async fn workloads_of(
        &self,
        who: &Principal,
        cluster: &str,
        namespace: Option<&str>,
        now: Timestamp,
    ) -> Result<Fleet, LedgerError> {
        // Workloads of the same namespace and kind need the same permissions.
        let mut groups: BTreeMap<(Option<String>, String), Vec<Sizing>> = BTreeMap::new();
        for sizing in sizings(&self.ledger, cluster, namespace).await? {
            if sizing.can_have_pods() {
                let key = (sizing.workload.namespace.clone(), sizing.workload.kind.clone());
                groups.entry(key).or_default().push(sizing);
            }
        }
        let mut asked = Vec::new();
        for (namespace, kind) in groups.keys() {
            asked.push(self.may_get(who, cluster, kind, namespace.as_deref(), "", now).boxed());
        }
        let (are_visible, prices) = (join_all(asked).await, self.prices_in(cluster));
        let (mut rows, mut needs, mut lacks_top) =
            (Vec::new(), BTreeSet::from([guard::cluster(cluster)]), false);
        for (((namespace, _), sizings), _) in groups.into_iter().zip(are_visible).filter(|(_, may)| *may) {
            let [get, top] = [permission::GET, permission::TOP].map(|query| Access {
                query: query.into(),
                cluster: cluster.into(),
                scope: Scope::of(namespace.as_deref()),
            });
            let may_top = self.may_query(who, &top, now).is_ok();
            lacks_top |= !may_top;
            needs.insert(get);
            needs.extend(may_top.then_some(top));
            let shown = sizings.into_iter().map(|one| if may_top { one } else { without_usage(one) });
            rows.extend(shown.map(|sizing| FleetRow::of(cluster, &sizing, &prices)));
        }
        let recorded = self.ledger.inventory().load_period(cluster).await?;
        let is_loading = recorded.is_none_or(|period| period.end - period.start < LoadSummary::COVERS);
        let note = match self.clusters.get(cluster) {
            _ if rows.is_empty() => None,
            Ok(known) if known.prometheus().is_err() => {
                Some(InventoryNote::NoPrometheus { cluster: cluster.into() })
            }
            _ if is_loading => Some(InventoryNote::HistoryLoading { cluster: cluster.into() }),
            _ => lacks_top.then(|| InventoryNote::UsageHidden { cluster: cluster.into() }),
        };
        Ok(Fleet {
            rows,
            pools: Vec::new(),
            notes: note.into_iter().collect(),
            guard: Guard::all(needs.into_iter().map(Guard::from)),
        })
    }
}

fn without_usage(Sizing { workload, labels, size, .. }: Sizing) -> Sizing {
    Sizing::new(workload, labels, size, LoadSummary::default())
}

/// The arguments of one `resize` for workloads of one cluster.
pub struct Selection {
    pub cluster: String,
    /// The namespace of the first workload.
    pub namespace: String,
    /// The value of `--only`.
    pub only: String,
}

impl Selection {
    /// Returns one selection for each cluster, in the order of their first workloads.
    pub fn of<'a>(workloads: impl IntoIterator<Item = &'a Target>) -> Vec<Selection> {
        let mut all: Vec<Selection> = Vec::new();
        for Target { cluster, namespace, kind, name, .. } in workloads {
            let (namespace, only) =
                (namespace.clone().unwrap_or_default(), format!("{}/{name}", kind.to_lowercase()));
            match all.iter().position(|one| one.cluster == *cluster) {
                Some(at) if all[at].namespace == namespace => all[at].only += &format!(",{only}"),
                Some(at) => all[at].only += &format!(",{namespace}/{only}"),
                None => all.push(Selection { cluster: cluster.clone(), namespace, only }),
            }
        }
        all
    }
}
