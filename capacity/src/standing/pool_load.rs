//! Reads the load of a pool: the cores that its pods request in each minute, with pending pods and
//! without placeholders and DaemonSets. Prometheus adds them up, because nodes come and go.

use crate::load::{LoadError, LoadSource};
use crate::nodes::{MAX_UNATTRIBUTED, deleted_nodes};
use actions::nodes::{Layout, SPARE_PREFIX};
use connect::metric::declared_where;
use forecast::capacity::scaling::MinuteLoad;
use jiff::Timestamp;
use model::Resources;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// The minutes of one query. More would exceed the default limit of samples in a large cluster.
const PIECE_MINUTES: u64 = 16 * 60;

/// Label matchers for the nodes of a pool.
#[derive(Debug, PartialEq)]
struct NodeMatchers {
    own: String,
    /// The nodes whose pool is unknown. `None` if the cluster has no other pool.
    unknown: Option<String>,
}

impl NodeMatchers {
    /// `deleted` has the pools of earlier nodes.
    fn of(layout: &Layout, deleted: HashMap<String, String>, pool: &str) -> NodeMatchers {
        let mut is_own: BTreeMap<String, bool> =
            deleted.into_iter().map(|(node, of)| (node, of == pool)).collect();
        for node in &layout.nodes {
            is_own.insert(node.name.clone(), !node.is_of_control_plane() && node.pool() == pool);
        }
        is_own
            .retain(|name, _| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte)));
        let names = |wanted: bool| -> String {
            let chosen = is_own.iter().filter(|(_, is_own)| **is_own == wanted);
            // No node has the first name. An empty pattern would match pending pods.
            chosen.fold("-".to_string(), |all, (name, _)| all + "|" + &name.replace('.', r"\\."))
        };
        let (own, others) = (names(true), names(false));
        match layout.pools().iter().all(|one| one.name == pool) {
            true => NodeMatchers { own: format!(r#"node!="",node!~"{others}""#), unknown: None },
            false => NodeMatchers {
                own: format!(r#"node=~"{own}""#),
                unknown: Some(format!(r#"node!~"{own}|{others}""#)),
            },
        }
    }

    /// Memory counts as the cores of the same share of a `node`, if that is more. A pending pod
    /// counts if a container of its name and namespace has run in the pool during the `minutes`.
    fn query(&self, labels: &str, node: Resources, minutes: u64) -> String {
        let (own, pods) = (&self.own, format!(r#"{labels}pod!~"{SPARE_PREFIX}.*","#));
        let nodes =
            |matcher: &str| format!(r#"kube_node_status_allocatable{{{labels}resource="cpu",{matcher}}}"#);
        let (own_nodes, all_nodes) = (nodes(own), nodes(r#"node!="""#));
        let siblings = format!(
            r#"last_over_time(kube_pod_container_resource_requests{{{pods}resource="cpu",{own}}}[{minutes}m] @ end())"#
        );
        // kube-state-metrics also reports the requests of pods that have ended.
        let left_out = format!(
            r#"kube_pod_status_phase{{{labels}phase=~"Succeeded|Failed"}} == 1 or kube_pod_owner{{{labels}owner_kind=~"DaemonSet|Node"}}"#
        );
        // Both resources share one pass, because `left_out` reads every pod of the cluster.
        let [placed, pending] = [own.as_str(), r#"node="""#]
            .map(|node| declared_where("requests", &format!(r#"resource=~"cpu|memory",{node}"#), &pods));
        let sums = format!(
            "sum by (resource) (max by (namespace, pod, container, resource) (({placed}) and on (node) {own_nodes} \
             or ({pending}) and on (namespace, container) {siblings}) unless on (namespace, pod) ({left_out}))"
        );
        let [cpu, memory] = [("cpu", 1.0), ("memory", node.cores / node.bytes)].map(|(name, cores)| {
            format!(r#"label_replace(vector({cores:e}), "resource", "{name}", "", "")"#)
        });
        // A pool without pods has no series, but its load is known while the cluster has some.
        let load = format!("max({sums} * on (resource) ({cpu} or {memory})) or 0 * count({all_nodes})");
        match &self.unknown {
            Some(unknown) => {
                format!(
                    "({load}) unless on () (count({}) > {MAX_UNATTRIBUTED} * count({all_nodes}))",
                    nodes(unknown)
                )
            }
            None => load,
        }
    }
}

pub(super) async fn read(
    source: LoadSource<'_>,
    layout: &Layout,
    (pool, node): (&str, Resources),
    end: Timestamp,
    length: Duration,
) -> Result<MinuteLoad, LoadError> {
    let prometheus = source.cluster.prometheus()?;
    let deleted = Box::pin(deleted_nodes(prometheus, source.ledger, end, length)).await;
    let (matchers, labels) = (NodeMatchers::of(layout, deleted, pool), prometheus.labels());
    let (mut left, mut values) = (length.as_secs() / 60, Vec::<f64>::new());
    while left > 0 {
        let minutes = left.min(PIECE_MINUTES);
        left -= minutes;
        let query = matchers.query(&labels, node, minutes);
        let piece = source.minutes_of(&query, end - Duration::from_mins(left), Duration::from_mins(minutes));
        let piece = Box::pin(piece).await?;
        values.extend(piece.values().iter().copied());
    }
    Ok(MinuteLoad::new(60 * (end.as_second().div_euclid(60) - values.len() as i64), values))
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::nodes::examples::{layout, node};

    #[test]
    fn nodes_of_an_unknown_pool_belong_to_the_only_one() {
        let deleted = || {
            HashMap::from([("old.eu", "web"), ("gone", "db")].map(|(a, b)| (a.to_string(), b.to_string())))
        };
        let only = layout([node("n0", "a")]);
        let expected = NodeMatchers { own: r#"node!="",node!~"-|gone""#.into(), unknown: None };
        assert_eq!(NodeMatchers::of(&only, deleted(), "web"), expected);
        let unknown = Some(r#"node!~"-|gone|-|n0|old\\.eu""#.to_string());
        assert_eq!(
            NodeMatchers::of(&only, deleted(), "db"),
            NodeMatchers { own: r#"node=~"-|gone""#.into(), unknown }
        );
    }
}
