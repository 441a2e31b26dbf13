//! `top` shows the current resource usage of pods, containers and nodes, from the API metrics.k8s.io.

use super::question::{Answer, Query, QueryContext, QueryError, Result, flag, option, place};
use super::selector;
use crate::policy::Scope;
use cluster::views::{Bound, Listing, Node, Pod, Usage, View, amount_of, millis};
use cluster::*;
use futures::future::BoxFuture;
use model::Quantity;
use std::cmp::Reverse;

/// Maximum number of rows in a chat message.
const ROWS: usize = 50;
const MAX_OBJECTS_READ: u32 = 5_000;

pub struct Top;

impl Query for Top {
    fn name(&self) -> &'static str {
        "top"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("top")
            .about("Show CPU and memory usage of pods or nodes, highest CPU first")
            .arg(
                clap::Arg::new("what")
                    .value_name("KIND")
                    .required(true)
                    .value_parser(["pods", "pod", "po", "nodes", "node", "no"])
                    .hide_possible_values(true)
                    .help("pods or nodes"),
            )
            .arg(option("selector", "LABELS", "Only with these labels: app=checkout").short('l'))
            .arg(flag("containers", "Show each container of the pods, with its limits"))
            .after_help("Example: top pods -n shop -c prod-eu")
    }

    fn scope(&self, namespace: Option<&str>, matches: &clap::ArgMatches) -> Scope {
        if is_nodes(matches) { Scope::Cluster } else { Scope::of(namespace) }
    }

    fn rights(&self) -> Vec<Right> {
        may([Verb::List], [POD_METRICS, NODE_METRICS, NODES, PODS])
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, .. } = context;
        Box::pin(async move {
            let labels = selector::given(matches)?;
            match (is_nodes(matches), matches.get_flag("containers")) {
                (true, true) => Err(QueryError::Invalid("nodes have no containers; use `top pods`".into())),
                (true, false) => nodes(cluster, labels.as_deref()).await,
                (false, true) => containers(cluster, namespace, labels.as_deref()).await,
                (false, false) => pods(cluster, namespace, labels.as_deref()).await,
            }
        })
    }
}

fn is_nodes(matches: &clap::ArgMatches) -> bool {
    matches.get_one::<String>("what").is_some_and(|what| what.starts_with("no"))
}

/// Explains the errors of the metrics API.
fn measured(cluster: &Cluster, listed: cluster::Result<Vec<Usage>>) -> Result<Vec<Usage>> {
    match listed {
        Err(ClusterError::NotFound { .. }) => Err(QueryError::Invalid(format!(
            "metrics are not installed in {}; install metrics-server there to use top",
            cluster.name()
        ))),
        Err(ClusterError::Other { status: Some(503), .. }) => Err(QueryError::Invalid(format!(
            "metrics-server in {} does not answer; check it with `get pods -n kube-system`",
            cluster.name()
        ))),
        metrics => Ok(metrics?),
    }
}

async fn pods(cluster: &Cluster, namespace: Option<&str>, labels: Option<&str>) -> Result<Answer> {
    let listing = Listing { labels, ..Listing::of(namespace) }.at_most(MAX_OBJECTS_READ);
    let mut used = measured(cluster, Usage::of_pods(cluster, listing).await)?;
    used.sort_by(|a, b| (b.cpu, b.memory, a.name()).cmp(&(a.cpu, a.memory, b.name())));
    let wide = namespace.is_none();
    let rows = used.iter().take(ROWS).map(|pod| {
        let mut row = vec![pod.name().into(), pod.cpu.cores(), pod.memory.mebibytes()];
        if wide {
            row.insert(0, pod.namespace().unwrap_or_default().into());
        }
        row
    });
    let header: &[&str] = if wide {
        &["NAMESPACE", "NAME", "CPU(cores)", "MEMORY(bytes)"]
    } else {
        &["NAME", "CPU(cores)", "MEMORY(bytes)"]
    };
    Ok(table(
        format!("Resource usage of pods in {}", place(cluster, namespace)),
        header,
        rows.collect(),
        used.len(),
    ))
}

async fn containers(cluster: &Cluster, namespace: Option<&str>, labels: Option<&str>) -> Result<Answer> {
    let listing = Listing { labels, ..Listing::of(namespace) }.at_most(MAX_OBJECTS_READ);
    let usage = measured(cluster, Usage::of_pods(cluster, listing).await)?;
    let quantity = |amounts, resource| amount_of(amounts, resource)?.0.parse::<Quantity>().ok();
    let mut used = Vec::new();
    for pod in &usage {
        for (name, amounts) in &pod.containers {
            used.push((
                ["cpu", "memory"].map(|resource| quantity(amounts, resource).unwrap_or_default()),
                pod,
                name,
            ));
        }
    }
    used.sort_by_key(|&(amounts, pod, name)| (Reverse(amounts), pod.name(), name));
    let shown = &used[..used.len().min(ROWS)];
    let is_pod =
        |usage: &Usage, pod: &Pod| (usage.namespace(), usage.name()) == (pod.namespace(), pod.name());
    let is_shown = |pod: &Pod| shown.iter().any(|(_, usage, _)| is_pod(usage, pod));
    let pods = cluster.views_where("v1", "Pod", listing, is_shown).await?.items;
    let rows = shown.iter().map(|&([cpu, memory], usage, name)| {
        let specs = pods.iter().filter(|pod| is_pod(usage, pod)).map(|pod| &pod.spec);
        let mut all = specs.flat_map(|pod| pod.containers.iter().chain(pod.init_containers.iter().flatten()));
        let container = all.find(|container| container.name == *name);
        let limit = |used: Quantity, resource: &str| {
            let Some(container) = container else { return "<unknown>".into() };
            let limit = Bound::Limit.of(container, resource).filter(|limit| millis(limit) > 0);
            limit.map_or("none".into(), |limit| {
                format!("{} ({}%)", limit.0, used.millis() * 100 / millis(limit))
            })
        };
        let place = usage.namespace().filter(|_| namespace.is_none()).map(String::from);
        let figures = [cpu.cores(), limit(cpu, "cpu"), memory.mebibytes(), limit(memory, "memory")];
        place.into_iter().chain([usage.name().into(), name.clone()]).chain(figures).collect()
    });
    let header = ["NAMESPACE", "POD", "NAME", "CPU(cores)", "CPU LIMIT", "MEMORY(bytes)", "MEMORY LIMIT"];
    let title = format!("Resource usage of containers in {}", place(cluster, namespace));
    Ok(table(title, &header[usize::from(namespace.is_some())..], rows.collect(), used.len()))
}

async fn nodes(cluster: &Cluster, labels: Option<&str>) -> Result<Answer> {
    let listing = Listing { labels, ..Listing::default() }.at_most(MAX_OBJECTS_READ);
    let used = measured(cluster, Usage::of_nodes(cluster, listing).await)?;
    let nodes = cluster.views::<Node>(listing).await?.items;
    let mut rows: Vec<(Quantity, Vec<String>)> = used
        .iter()
        .map(|usage @ &Usage { cpu, memory, .. }| {
            let node = nodes.iter().find(|node| node.name() == usage.name());
            let share = |used: Quantity, resource: &str| {
                let of = node.map_or(0, |node| node.allocatable(resource));
                if of > 0 { format!("{}%", used.millis() * 100 / of) } else { "<unknown>".into() }
            };
            let name = usage.name().into();
            (cpu, vec![name, cpu.cores(), share(cpu, "cpu"), memory.mebibytes(), share(memory, "memory")])
        })
        .collect();
    rows.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    let (count, title) = (rows.len(), format!("Resource usage of nodes in {}", cluster.name()));
    let header = ["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"];
    Ok(table(title, &header, rows.into_iter().take(ROWS).map(|(_, row)| row).collect(), count))
}

fn table(title: String, header: &[&str], rows: Vec<Vec<String>>, count: usize) -> Answer {
    Answer {
        title,
        text: match count {
            0 => Some("there are no metrics yet".into()),
            _ if count > ROWS => Some(format!("the first {ROWS} of {count}; narrow it with -l")),
            _ => None,
        },
        table: (count > 0).then(|| (header.iter().map(|column| column.to_string()).collect(), rows)),
        ..Answer::default()
    }
}
