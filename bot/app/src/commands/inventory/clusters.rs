//! The command `clusters` lists versions, nodes and latency of the clusters.

use crate::App;
use crate::access::guard::{self, Guard};
use crate::cards::{Card, Table, Tone};
use crate::commands::reply::{Caller, CommandResult, Reply};
use cluster::ClusterHealth;

pub async fn list(app: &App, caller: &Caller) -> CommandResult {
    Ok(Reply::public(draw(&app.health_for(&caller.who, caller.now).await)))
}

fn draw(health: &[ClusterHealth]) -> Card {
    let healthy = health.iter().filter(|cluster| cluster.trouble.is_none()).count();
    let tone = if healthy == health.len() { Tone::Neutral } else { Tone::Bad };
    let title = match health.len() {
        0 => "There are no clusters that you may see".to_string(),
        all if all == healthy => {
            format!("{all} {}, all healthy", if all == 1 { "cluster" } else { "clusters" })
        }
        all => format!("{healthy} of {all} clusters are healthy"),
    };
    let row = |cluster: &ClusterHealth| {
        let labels = cluster.labels.iter().map(|(name, value)| format!("{name}={value}"));
        vec![
            cluster.name.clone(),
            cluster.version.clone().unwrap_or_else(|| "-".into()),
            cluster.nodes.map_or_else(|| "-".into(), |(ready, all)| format!("{ready}/{all}")),
            cluster.latency_ms.map_or_else(|| "-".into(), |ms| format!("{ms} ms")),
            labels.collect::<Vec<_>>().join(" "),
            cluster.trouble.clone().unwrap_or_else(|| "ok".into()),
        ]
    };
    let header = ["cluster", "version", "nodes ready", "answers in", "labels", "state"];
    let table = Table::new(&header, health.iter().map(row), []);
    let guard = Guard::all(health.iter().map(|one| guard::cluster(&one.name).into()));
    Card { table, guard, link: Some("/clusters".into()), ..Card::titled(tone, title) }
}
