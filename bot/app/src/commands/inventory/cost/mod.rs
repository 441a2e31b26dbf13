//! The command `cost` shows what workloads request, use and will need, and the largest possible
//! savings.

mod report;

use super::volumes::{Volume, clusters, no_cluster_card, objects, volumes};
use crate::App;
use crate::access::Guard;
use crate::access::inventory::access;
use crate::cards::note::InventoryNote;
use crate::cards::{Card, Tone};
use crate::commands::grammar::{CLUSTER, NAMESPACE, OwnLine};
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::fleet::FleetRow;
use crate::shown::Shown;
use actions::policy::{Access, Scope};
use actions::volumes::{MAX_OBJECTS, USUAL_IDLE_TIME};
use futures::{FutureExt, future::join_all};
use jiff::Timestamp;
use ledger::{InventoryFilter, LedgerError};
use model::{Kind, Kinds, KnownObject, kinds};
use report::{Costs, GroupBy, count_gpus, is_running, object_key};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the answer waits for the forecast of a cluster's nodes.
const PATIENCE: Duration = Duration::from_secs(5);
const KINDS: Kinds = kinds![Node, Namespace, PersistentVolume, PersistentVolumeClaim];
/// Of these objects, the report needs only the team.
const OWNERS: Kinds = kinds![Deployment, StatefulSet, DaemonSet, Rollout, CronJob];

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let (clusters, mut notes, guard) = clusters(app, caller, command.text(CLUSTER)).await?;
    if clusters.is_empty() {
        return Ok(Reply::public(no_cluster_card(&notes, guard)));
    }
    let namespace = command.text(NAMESPACE);
    let by = GroupBy::from_option(command.text("by").unwrap_or_default());
    let owners = OWNERS.iter().filter(|_| matches!(by, GroupBy::Team));
    let kinds = KINDS.iter().chain(owners).map(|kind| kind.name().to_string()).collect();
    let all = InventoryFilter {
        clusters: clusters.clone(),
        kinds,
        limit: MAX_OBJECTS,
        ..InventoryFilter::default()
    };
    let (objects, users, fleet) = futures::try_join!(
        objects(app, caller, all.clone(), &mut notes).boxed(),
        app.ledger.inventory().claim_users(&clusters),
        app.fleet_of(&caller.who, &clusters, namespace, caller.now).boxed(),
    )?;
    notes.extend(fleet.notes);
    let mut needs: BTreeSet<Access> = objects.iter().map(access).collect();
    let mut disks = volumes(&objects, &users, &app.config.prices, USUAL_IDLE_TIME, caller.now);
    disks.retain(|disk| app.may_query(&caller.who, &disk.access(), caller.now).is_ok());
    needs.extend(disks.iter().map(Volume::access));
    // Include nodes only if the person may see all pods. Otherwise a node could look idle by
    // mistake.
    let mut nodes: Vec<&KnownObject> = objects.iter().filter(|one| one.kind == Kind::Node).collect();
    nodes.retain(|node| namespace.is_none() && app.sees_all(&caller.who, &node.cluster, caller.now));
    needs.extend(nodes.iter().map(|node| Access { scope: Scope::AllNamespaces, ..access(node) }));
    if let Some(namespace) = namespace {
        disks.retain(|disk| disk.namespace() == namespace);
    }
    let in_namespace = InventoryFilter { namespace: namespace.map(String::from), ..all };
    let (pods, removable) = futures::join!(
        pods(app, caller, in_namespace, &fleet.rows, &nodes, &mut notes).boxed(),
        removable(app, &nodes, caller.now),
    );
    let pods = pods?;
    needs.extend(pods.iter().map(access));
    if fleet.rows.is_empty() && pods.is_empty() && disks.is_empty() && nodes.is_empty() {
        let text = InventoryNote::join(&notes, "\n").map(Shown::own);
        let card = Card::titled(Tone::Neutral, "There are no workloads or volumes here");
        return Ok(Reply::public(Card { text, guard: Guard::all([guard, fleet.guard]), ..card }));
    }
    let costs = Costs {
        namespace,
        workloads: &fleet.rows,
        pods: pods.iter().collect(),
        disks,
        nodes,
        removable,
        prices: &app.config.prices,
        prices_in: &|cluster| app.prices_in(cluster),
    };
    let index = objects.iter().map(|object| (object_key(object), object)).collect();
    let guard = Guard::all(needs.into_iter().map(Guard::from).chain([guard, fleet.guard]));
    Ok(Reply::public(Card { guard, ..costs.card(by, &index, &notes) }))
}

/// Returns the running pods that the report needs: those of none of the `workloads`, and those on
/// nodes with GPUs.
async fn pods(
    app: &App,
    caller: &Caller,
    filter: InventoryFilter,
    workloads: &[FleetRow],
    nodes: &[&KnownObject],
    notes: &mut Vec<InventoryNote>,
) -> Result<Vec<KnownObject>, LedgerError> {
    let filter = InventoryFilter { kinds: vec![Kind::Pod.name().into()], ..filter };
    let except_owners: Vec<String> = workloads
        .iter()
        .map(|row| format!("{}/{}/{}", row.target.cluster, row.namespace(), row.owner()))
        .collect();
    let with_gpus = nodes.iter().filter(|node| count_gpus(&node.details.capacity) > 0.0);
    let nodes: Vec<String> = with_gpus.map(|node| node.name.clone()).collect();
    let mut pods = objects(app, caller, InventoryFilter { except_owners, ..filter.clone() }, notes).await?;
    if !nodes.is_empty() {
        pods.extend(objects(app, caller, InventoryFilter { nodes, ..filter }, notes).await?);
        pods.sort_by(|a, b| (&a.cluster, a.uid).cmp(&(&b.cluster, b.uid)));
        pods.dedup_by(|a, b| (&a.cluster, a.uid) == (&b.cluster, b.uid));
    }
    pods.retain(is_running);
    Ok(pods)
}

/// Returns those of the nodes that are empty, and that `nodes forecast` does not need. A cluster
/// without a forecast has none.
async fn removable<'a>(app: &App, nodes: &[&'a KnownObject], now: Timestamp) -> Vec<&'a KnownObject> {
    let clusters: BTreeSet<&str> = nodes.iter().map(|node| node.cluster.as_str()).collect();
    let mut asked = Vec::new();
    for name in clusters {
        let of_cluster = async move {
            let cluster = app.clusters.get(name).ok()?;
            let forecast = capacity::nodes::removable(&cluster, Some(&app.ledger), now);
            Some((name, tokio::time::timeout(PATIENCE, forecast).await.ok()?.ok()?))
        };
        asked.push(of_cluster.boxed());
    }
    let found: Vec<(&str, Vec<String>)> = join_all(asked).await.into_iter().flatten().collect();
    let is_removable = |node: &&KnownObject| {
        found.iter().any(|(cluster, names)| node.cluster == *cluster && names.contains(&node.name))
    };
    nodes.iter().copied().filter(is_removable).collect()
}
