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
use crate::shown::Shown;
use actions::policy::{Access, Scope};
use actions::volumes::{MAX_OBJECTS, USUAL_IDLE_TIME};
use futures::{FutureExt, future::join_all};
use jiff::Timestamp;
use ledger::InventoryFilter;
use model::{Kind, Kinds, KnownObject, kinds};
use report::{Costs, GroupBy, is_running, object_key};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the answer waits for the forecast of a cluster's nodes.
const PATIENCE: Duration = Duration::from_secs(5);
const KINDS: Kinds = kinds![
    Pod,
    Node,
    Namespace,
    Deployment,
    StatefulSet,
    DaemonSet,
    Rollout,
    CronJob,
    PersistentVolume,
    PersistentVolumeClaim
];

pub async fn show(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let (clusters, mut notes, guard) = clusters(app, caller, command.text(CLUSTER)).await?;
    if clusters.is_empty() {
        return Ok(Reply::public(no_cluster_card(&notes, guard)));
    }
    let namespace = command.text(NAMESPACE);
    let objects = objects(app, caller, inventory_filter(&clusters), &mut notes).await?;
    let users = app.ledger.inventory().claim_users(&clusters).await?;
    let fleet = app.fleet_of(&caller.who, &clusters, namespace, caller.now).await?;
    notes.extend(fleet.notes);
    let mut needs: BTreeSet<Access> = objects.iter().map(access).collect();
    let mut disks = volumes(&objects, &users, &app.config.prices, USUAL_IDLE_TIME, caller.now);
    disks.retain(|disk| app.may_query(&caller.who, &disk.access(), caller.now).is_ok());
    needs.extend(disks.iter().map(Volume::access));
    let mut pods: Vec<&KnownObject> = objects.iter().filter(|one| is_running(one)).collect();
    // Include nodes only if the person may see all pods. Otherwise a node could look idle by
    // mistake.
    let mut nodes: Vec<&KnownObject> = objects.iter().filter(|one| one.kind == Kind::Node).collect();
    nodes.retain(|node| namespace.is_none() && app.sees_all(&caller.who, &node.cluster, caller.now));
    needs.extend(nodes.iter().map(|node| Access { scope: Scope::AllNamespaces, ..access(node) }));
    if let Some(namespace) = namespace {
        disks.retain(|disk| disk.namespace() == namespace);
        pods.retain(|pod| pod.namespace.as_deref() == Some(namespace));
    }
    if fleet.rows.is_empty() && pods.is_empty() && disks.is_empty() && nodes.is_empty() {
        let text = InventoryNote::join(&notes, "\n").map(Shown::own);
        let card = Card::titled(Tone::Neutral, "There are no workloads or volumes here");
        return Ok(Reply::public(Card { text, guard: Guard::all([guard, fleet.guard]), ..card }));
    }
    let removable = removable(app, &nodes, caller.now).await;
    let costs = Costs {
        namespace,
        workloads: &fleet.rows,
        pods,
        disks,
        nodes,
        removable,
        prices: &app.config.prices,
        prices_in: &|cluster| app.prices_in(cluster),
    };
    let by = GroupBy::from_option(command.text("by").unwrap_or_default());
    let index = objects.iter().map(|object| (object_key(object), object)).collect();
    let guard = Guard::all(needs.into_iter().map(Guard::from).chain([guard, fleet.guard]));
    Ok(Reply::public(Card { guard, ..costs.card(by, &index, &notes) }))
}

fn inventory_filter(clusters: &[String]) -> InventoryFilter {
    InventoryFilter {
        clusters: clusters.to_vec(),
        kinds: KINDS.to_strings(),
        limit: MAX_OBJECTS,
        ..InventoryFilter::default()
    }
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
