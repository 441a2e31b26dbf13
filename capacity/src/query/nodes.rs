//! `nodes forecast` shows how many nodes each pool will need, and when it will be full.

use crate::lasting::Lasting;
use crate::nodes::{NodeForecast, PoolOutlook};
use actions::nodes::PROVIDERS;
use actions::policy::Scope;
use actions::query::question::{Answer, Query, QueryContext, QueryError, Result, option};
use cluster::{CONFIG_MAPS, NODES, PERSISTENT_VOLUMES, PODS, Right, Verb, may};
use connect::metric::amount;
use futures::future::BoxFuture;
use jiff::Timestamp;
use model::Target;
use std::time::Duration;

pub struct NodesForecast;

impl Query for NodesForecast {
    fn name(&self) -> &'static str {
        "nodes-forecast"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("nodes-forecast")
            .about("Show how many nodes each pool will need, and when it runs out")
            .arg(
                option("days", "DAYS", "How far ahead")
                    .default_value("30")
                    .value_parser(clap::value_parser!(u32).range(1..=180)),
            )
            .after_help("Example: nodes forecast -c prod-eu")
    }

    fn scope(&self, _: Option<&str>, _: &clap::ArgMatches) -> Scope {
        Scope::Cluster
    }

    fn rights(&self) -> Vec<Right> {
        [
            may([Verb::List], [NODES, PODS, PERSISTENT_VOLUMES]),
            may([Verb::List], PROVIDERS),
            may([Verb::Get], [CONFIG_MAPS]),
        ]
        .concat()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, ledger, matches, .. } = context;
        Box::pin(async move {
            let days = matches.get_one::<u32>("days").copied().unwrap_or(30);
            let (ahead, now) = (Duration::from_secs(u64::from(days) * 86_400), cluster.now());
            let layout = Lasting::layout(cluster, ledger).await?;
            let forecast = NodeForecast::read(cluster, ledger, &layout, ahead, now).await?;
            if forecast.pools.is_empty() {
                return Err(QueryError::Invalid("the cluster has no schedulable nodes".into()));
            }
            Ok(drawn(cluster.name(), days, &forecast, now))
        })
    }
}

/// What people should do, with a button for each command.
#[derive(Default)]
struct Advice {
    sentences: Vec<String>,
    commands: Vec<(String, String)>,
}

impl Advice {
    fn add_size(&mut self, outlook: &PoolOutlook<'_>, days: u32) {
        let (pool, wanted) = (&outlook.pool, outlook.size_for(outlook.needed_then));
        let (name, provider) = (&pool.name, outlook.provider.as_ref());
        let most = provider.map_or(pool.size(), |provider| provider.max_nodes);
        if wanted <= most {
            return;
        }
        let (why, label) = match provider.and_then(|provider| provider.autoscaler) {
            Some(autoscaler) => (
                format!(
                    "{name} needs {} within {days} days, but {autoscaler} may give it only {most}.",
                    nodes(wanted)
                ),
                "Raise the limit of",
            ),
            None => {
                let loss = if pool.zones() > 1 { "a zone and a node" } else { "a node" };
                let (more, noun) = (wanted - most, if wanted - most == 1 { "node" } else { "nodes" });
                let why = format!(
                    "{name} needs {more} more {noun} within {days} days, to survive the loss of {loss}."
                );
                (why, "Add nodes to")
            }
        };
        self.sentences.push(why);
        let targets: &[Target] = provider.map(|provider| provider.targets.as_slice()).unwrap_or_default();
        for target in targets {
            let arguments = target.command_arguments().replacen("machinedeployment/", "md/", 1);
            let command = format!("scale-nodes {arguments} --days {days}");
            self.sentences.push(format!("To request them: `{command}`."));
            self.commands.push((format!("{label} {}", target.name), command));
        }
        if targets.is_empty() && outlook.is_autoscaled() {
            self.sentences.push(format!("Raise the maximum of its node group to {wanted} in your cloud."));
        }
    }

    fn add_spare_nodes(&mut self, outlook: &PoolOutlook<'_>, cluster: &str, now: Timestamp) {
        let (Some(spare), name) = (outlook.spare, &outlook.pool.name) else { return };
        let start = if spare.from > now { format!(" --at {}", spare.from) } else { String::new() };
        // With these amounts, the approved plan stays the same when the pool gets other kinds of nodes.
        let [cpu, memory] = outlook.pool.template().placeholder();
        let command = format!(
            "spare-nodes pool/{name} {} --cpu {cpu} --memory {memory} --for {}h{start} -n default -c {cluster}",
            spare.nodes, spare.hours
        );
        self.sentences.push(format!(
            "Before its next peak, {name} grows by {} in one hour. To have them ready: `{command}`.",
            nodes(spare.nodes)
        ));
        self.commands.push((format!("Keep spare nodes in {name}"), command));
    }
}

fn nodes(count: u32) -> String {
    if count == 1 { "1 node".into() } else { format!("{count} nodes") }
}

fn drawn(cluster: &str, days: u32, forecast: &NodeForecast<'_>, now: Timestamp) -> Answer {
    let (mut advice, mut fields) = (Advice::default(), Vec::new());
    forecast.pools.iter().for_each(|outlook| advice.add_size(outlook, days));
    if advice.sentences.is_empty() {
        advice.sentences.push(format!("Every pool has enough nodes for {days} days, headroom included."));
    }
    for outlook in &forecast.pools {
        let name = &outlook.pool.name;
        advice.add_spare_nodes(outlook, cluster, now);
        if outlook.misfits > 0 {
            advice
                .sentences
                .push(format!("Pods of {name} that no new node would take: {}.", outlook.misfits));
        }
        fields.extend(outlook.growth_in_words().map(|growth| (format!("growth of {name}"), growth)));
    }
    if fields.is_empty() {
        let why = forecast.no_history.as_deref().unwrap_or("Petrel needs four days of history");
        fields.push(("growth".into(), format!("unknown: {why}")));
    }
    if !forecast.empty_pools.is_empty() {
        fields.push(("pools without nodes".into(), forecast.empty_pools.join(", ")));
    }
    fields.extend(forecast.no_providers.clone().map(|why| ("node pools".to_string(), why)));
    let headroom = "enough for all pods after the loss of one node, and without an autoscaler also of a zone";
    fields.push(("headroom".into(), headroom.into()));
    let later = format!("NODES NEEDED IN {days} DAYS");
    let header = [
        "POOL",
        "NODES",
        "ZONES",
        "CPU REQUESTED",
        "MEMORY REQUESTED",
        "RUNS OUT",
        "NODES NEEDED NOW",
        later.as_str(),
    ];
    Answer {
        title: format!("Nodes of {cluster}, next {days} days"),
        text: Some(advice.sentences.join(" ")),
        fields,
        table: Some((header.map(String::from).into(), forecast.pools.iter().map(row).collect())),
        commands: advice.commands,
        ..Answer::default()
    }
}

fn row(outlook: &PoolOutlook<'_>) -> Vec<String> {
    let pool = &outlook.pool;
    let mut size = pool.usable().to_string();
    if pool.size() > pool.usable() {
        size.push_str(&format!(", {} unusable", pool.size() - pool.usable()));
    }
    match outlook.provider.as_ref().filter(|provider| provider.adds_nodes()) {
        Some(provider) if provider.max_nodes == u32::MAX => size.push_str(", no limit"),
        Some(provider) => size.push_str(&format!(", limit {}", provider.max_nodes)),
        None => {}
    }
    let requested = |resource: &str, used: f64, all: f64| {
        let share = if all > 0.0 { format!(" ({:.0} %)", 100.0 * used / all) } else { String::new() };
        format!("{}{share}", amount(resource, used))
    };
    let (used, all) = (pool.requested(), pool.capacity());
    vec![
        pool.name.clone(),
        size,
        pool.zones().to_string(),
        requested("cpu", used.cpu, all.cpu),
        requested("memory", used.memory, all.memory),
        outlook.end.to_string(),
        outlook.needed_now.to_string(),
        outlook.needed_then.to_string(),
    ]
}
