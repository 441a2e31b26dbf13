//! Tells people whether the nodes have room for new or moved pods. Names no pools, because the
//! readers of a request may lack the right to see nodes (G13).

use crate::nodes::{Layout, PodShape, Shortage, providers};
use cluster::{Cluster, ClusterError};
use ledger::Ledger;
use model::{BlastRadius, Note};
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for reading nodes and pods. It must fit into the ten seconds that planning may take.
const PATIENCE: Duration = Duration::from_secs(4);
/// For more waiting pods than this, Petrel does not compute the nodes. Such a number is a mistake.
const MAX_WAITING: u32 = 5_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Enough,
    /// This many pods fit. The text says what the others need.
    For(u32, String),
    /// The text is the reason.
    Unknown(String),
}

impl Room {
    pub async fn for_pods(cluster: &Cluster, ledger: Option<&Ledger>, shape: PodShape, wanted: u32) -> Room {
        let layout = match in_time(Layout::read_for(cluster, ledger, &[&shape])).await {
            Ok(layout) => layout,
            Err(why) => return Room::Unknown(why),
        };
        let free = layout.room_for(&shape, wanted);
        if free == wanted {
            let why = "its pods claim devices, or have other rules that Petrel does not check";
            return if shape.is_incomplete() { Room::Unknown(why.into()) } else { Room::Enough };
        }
        if wanted - free > MAX_WAITING {
            return Room::For(free, String::new());
        }
        let shortage = layout.shortage(&[(shape, wanted)]);
        Room::For(free, remedy(cluster, &layout, &shortage).await)
    }
}

/// Warns if pods of these nodes will find no other node.
pub async fn warn_of_stranded_pods(
    cluster: &Cluster,
    ledger: Option<&Ledger>,
    nodes: &[String],
    blast: &mut BlastRadius,
) {
    let layout = match in_time(Layout::read(cluster, ledger)).await {
        Ok(layout) => layout,
        Err(why) => {
            return blast.notes.push(Note::OtherNodesUnknown { why: why.to_string() });
        }
    };
    let shortage = layout.shortage_without(nodes);
    if shortage.waiting > 0 {
        let (pods, remedy) =
            (crate::catalogue::workload::pods(shortage.waiting), remedy(cluster, &layout, &shortage).await);
        // Chats shorten long lists of notes.
        blast.notes.insert(0, Note::StrandedPods { pods, remedy });
    }
}

async fn in_time(reading: impl Future<Output = Result<Layout, ClusterError>>) -> Result<Layout, String> {
    match timeout(PATIENCE, reading).await {
        Ok(Ok(layout)) => Ok(layout),
        Ok(Err(ClusterError::Forbidden { message })) => Err(format!("cannot read nodes and pods: {message}")),
        Ok(Err(error)) => Err(format!("cannot read nodes and pods: {error}")),
        Err(_) => Err("reading nodes and pods took too long".into()),
    }
}

/// Returns the end of a sentence about waiting pods: how many nodes they need, and who adds those.
async fn remedy(cluster: &Cluster, layout: &Layout, shortage: &Shortage) -> String {
    let more: u32 = shortage.nodes.values().sum();
    if more == 0 {
        return ". More nodes like the present ones would not take them either".into();
    }
    let providers = timeout(PATIENCE / 2, Box::pin(providers(cluster, layout))).await;
    let providers = providers.ok().and_then(Result::ok).unwrap_or_default();
    let autoscaled = |(pool, more): (&String, &u32)| {
        let provider = providers.get(pool)?;
        Some((provider.autoscaler?, layout.pool(pool)?.size() + more <= provider.max_nodes))
    };
    let autoscaled: Option<Vec<_>> = shortage.nodes.iter().map(autoscaled).collect();
    let who = match autoscaled.and_then(|all| all.into_iter().min_by_key(|(_, may)| *may)) {
        Some((autoscaler, true)) => format!(", which {autoscaler} can add"),
        Some((autoscaler, false)) => format!(", which is beyond the limit of {autoscaler}"),
        None => String::new(),
    };
    let misfits = match shortage.misfits {
        0 => String::new(),
        misfits => format!("; {misfits} would not fit on these either"),
    };
    format!(". They need {more} more {}{who}{misfits}", if more == 1 { "node" } else { "nodes" })
}
