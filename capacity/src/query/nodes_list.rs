//! `nodes list` shows the state and the free capacity of nodes. Every column has a filter.

use super::node_row::{NodeRow, measure};
use actions::catalogue::quote;
use actions::nodes::Layout;
use actions::policy::Scope;
use actions::query::question::{Answer, Query, QueryContext, QueryError, Result, flag, option, typed};
use actions::query::selector;
use clap::ArgMatches;
use cluster::*;
use connect::metric::digits;
use forecast::capacity::nodes::Size;
use futures::future::BoxFuture;
use model::Quantity;
use std::cmp::Ordering;
use text::duration::duration;

/// Maximum number of rows in a chat message.
const ROWS: usize = 50;
/// Maximum length of a suggested target that lists node names.
const LONGEST_TARGET: usize = 1_500;
const GIB: f64 = (1_u64 << 30) as f64;

pub struct NodesList;

/// A text property of nodes. Its filter accepts several values, with `*` as a wildcard.
struct TextProperty {
    name: &'static str,
    help: &'static str,
    of: fn(&NodeRow) -> &str,
}

/// A numeric property of nodes. Its filter is a bound such as `>4`, or `4` for at least 4.
struct Number {
    name: &'static str,
    help: &'static str,
    read: fn(&str) -> Option<f64>,
    of: fn(&NodeRow) -> f64,
}

const WORDS: [TextProperty; 4] = [
    TextProperty { name: "pool", help: "Only in these pools: web,gpu-*", of: |node| &node.pool },
    TextProperty { name: "zone", help: "Only in these zones: eu-1a,eu-1b", of: |node| &node.zone },
    TextProperty { name: "disk", help: "Only with this type of disk: ssd", of: |node| &node.disk },
    TextProperty {
        name: "kernel",
        help: "Only nodes whose kernel version matches, such as 5.*",
        of: |node| &node.kernel,
    },
];

const NUMBERS: [Number; 4] = [
    Number { name: "age", help: "Only of this age: >30d", read: seconds, of: |node| node.age as f64 },
    Number {
        name: "free-cpu",
        help: "Only nodes with this many unrequested cores: >4",
        read: quantity,
        of: |node| node.free().cpu,
    },
    Number {
        name: "free-memory",
        help: "Only nodes with this much unrequested memory: >16Gi",
        read: quantity,
        of: |node| node.free().memory,
    },
    Number {
        name: "free-volumes",
        help: "Only nodes that can attach this many more volumes: 3",
        read: quantity,
        of: |node| match node.volumes() {
            (count, Some(most)) => f64::from(most.saturating_sub(count)),
            (_, None) => f64::INFINITY,
        },
    },
];

impl Query for NodesList {
    fn name(&self) -> &'static str {
        "nodes-list"
    }

    fn command(&self) -> clap::Command {
        let words = WORDS.iter().map(|one| option(one.name, "NAMES", one.help));
        let numbers = NUMBERS.iter().map(|one| {
            let read = one.read;
            option(one.name, "BOUND", one.help).value_parser(move |text: &str| NumberBound::read(text, read))
        });
        let sorts = ["name"].into_iter().chain(WORDS.iter().map(|one| one.name));
        let sorts = sorts.chain(NUMBERS.iter().map(|one| one.name)).collect::<Vec<_>>();
        clap::Command::new("nodes-list")
            .about("List nodes with their free capacity, disks, taints and problems")
            .arg(option("selector", "LABELS", "Only with these labels: pool=gpu,!canary").short('l'))
            .args(words)
            .args(numbers)
            .arg(option(
                "taint",
                "TAINT",
                "Only nodes with this taint, as KEY or KEY=VALUE; `none` lists nodes without taints",
            ))
            .arg(option("condition", "CONDITION", "Only with this problem: DiskPressure, Cordoned"))
            .arg(flag("not-ready", "Only nodes that are not ready"))
            .arg(
                option("sort", "PROPERTY", "Sort by this property; largest numbers first")
                    .value_parser(sorts)
                    .default_value("name"),
            )
            .after_help("Example: nodes list -l pool=gpu --free-cpu >4 --sort free-memory -c prod-eu")
    }

    fn scope(&self, _: Option<&str>, _: &ArgMatches) -> Scope {
        Scope::Cluster
    }

    fn rights(&self) -> Vec<Right> {
        may([Verb::List], [NODES, PODS, PERSISTENT_VOLUMES, NODE_METRICS, CSI_NODES])
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, ledger, matches, .. } = context;
        Box::pin(async move {
            let labels = matches.get_one::<String>("selector").map(|text| selector::parse(text));
            let labels = labels.transpose().map_err(QueryError::Invalid)?;
            let now = cluster.now();
            let mut all = Layout::read_nodes(cluster, ledger).await?;
            all.retain(|node| labels.as_ref().is_none_or(|labels| labels.matches_map(&node.labels)));
            let mut nodes: Vec<NodeRow> = all.iter().map(|node| NodeRow::of(node, now)).collect();
            let labelled = nodes.len();
            nodes.retain(|node| is_wanted(node, matches));
            let missing = measure(cluster, &mut nodes).await;
            nodes.retain(|node| has_room(node, matches));
            sort(&mut nodes, matches);
            // Suggest the label selector as a target only if no other filter has removed a node.
            let labels = labels.filter(|_| nodes.len() == labelled).map(|labels| labels.to_string());
            Ok(Answer { fields: missing, ..drawn(cluster.name(), &nodes, labels) })
        })
    }
}

/// Checks the filters that need only the Node object.
fn is_wanted(node: &NodeRow, matches: &ArgMatches) -> bool {
    let given = |name: &str| matches.get_one::<String>(name);
    let is_called = |one: &TextProperty| {
        given(one.name).is_none_or(|names| names.split(',').any(|name| fits(name.trim(), (one.of)(node))))
    };
    let has = |name: &str| node.troubles.iter().any(|trouble| trouble.eq_ignore_ascii_case(name));
    WORDS.iter().all(is_called)
        && given("taint").is_none_or(|wanted| is_tainted(&node.taints, wanted))
        && given("condition").is_none_or(|wanted| has(wanted))
        && (!matches.get_flag("not-ready") || has("NotReady"))
}

fn has_room(node: &NodeRow, matches: &ArgMatches) -> bool {
    let is_within = |one: &Number| {
        matches.get_one::<NumberBound>(one.name).is_none_or(|bound| bound.holds((one.of)(node)))
    };
    NUMBERS.iter().all(is_within)
}

/// Returns true if the text matches a pattern with at most one `*`.
fn fits(form: &str, text: &str) -> bool {
    match form.split_once('*') {
        Some((start, end)) => {
            text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end)
        }
        None => text == form,
    }
}

/// Returns true if a taint matches `wanted`, such as `dedicated` or `dedicated=gpu:NoSchedule`.
/// If `wanted` is `none`, the node must have no taints.
fn is_tainted(taints: &[String], wanted: &str) -> bool {
    let is_it = |taint: &String| {
        let rest = taint.strip_prefix(wanted);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['=', ':']))
    };
    taints.iter().any(is_it) || wanted == "none" && taints.is_empty()
}

/// A bound for a number: `>4`, `<=16Gi`, or `4` for at least 4.
#[derive(Clone, Copy, Debug, PartialEq)]
struct NumberBound {
    is_above: bool,
    /// True if the number itself is within the bound.
    is_closed: bool,
    number: f64,
}

impl NumberBound {
    fn read(text: &str, read: fn(&str) -> Option<f64>) -> Result<NumberBound, String> {
        let (is_above, rest) = match text.strip_prefix('<') {
            Some(rest) => (false, rest),
            None => (true, text.strip_prefix('>').unwrap_or(text)),
        };
        let is_closed = rest.starts_with('=') || rest.len() == text.len();
        let number = read(rest.trim_start_matches('=').trim());
        let number = number.ok_or("write a bound such as >4, <16Gi or >30d")?;
        Ok(NumberBound { is_above, is_closed, number })
    }

    fn holds(&self, value: f64) -> bool {
        match value.total_cmp(&self.number) {
            Ordering::Equal => self.is_closed,
            Ordering::Greater => self.is_above,
            Ordering::Less => !self.is_above,
        }
    }
}

fn quantity(text: &str) -> Option<f64> {
    text.parse::<Quantity>().ok().map(|quantity| quantity.millis() as f64 / 1000.0)
}

fn seconds(text: &str) -> Option<f64> {
    text::duration::parse(text).ok().map(|time| time.as_secs_f64())
}

fn sort(nodes: &mut [NodeRow], matches: &ArgMatches) {
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let by = typed(matches, "sort");
    if let Some(words) = WORDS.iter().find(|one| one.name == by) {
        nodes.sort_by(|a, b| (words.of)(a).cmp((words.of)(b)));
    }
    if let Some(number) = NUMBERS.iter().find(|one| one.name == by) {
        nodes.sort_by(|a, b| (number.of)(b).total_cmp(&(number.of)(a)));
    }
}

/// Creates the answer. `labels` is a selector for exactly these nodes, if there is one.
fn drawn(cluster: &str, nodes: &[NodeRow], labels: Option<String>) -> Answer {
    let title = format!("Nodes of {cluster}");
    if nodes.is_empty() {
        return Answer { title, text: Some("No node matches these filters.".into()), ..Answer::default() };
    }
    let names = || nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(",");
    let target = labels.or_else(|| Some(names()).filter(|names| names.len() <= LONGEST_TARGET));
    let mut text = match nodes.len() {
        1 => "1 node.".to_string(),
        count if count > ROWS => format!("The first {ROWS} of {count} nodes."),
        count => format!("{count} nodes."),
    };
    text.push_str(&match target {
        Some(target) => format!(
            " To change {}: `cordon {} -c {}`. `drain`, `label` and `taint` take the same target.",
            if nodes.len() == 1 { "it" } else { "them" },
            quote(&format!("node/{target}")),
            quote(cluster)
        ),
        None => " To change these nodes at once, select them with -l only.".into(),
    });
    Answer {
        title,
        text: Some(text),
        table: Some(table(&nodes[..nodes.len().min(ROWS)])),
        ..Answer::default()
    }
}

/// Creates the table, without columns that are empty for all nodes.
fn table(nodes: &[NodeRow]) -> (Vec<String>, Vec<Vec<String>>) {
    type Column = (&'static str, fn(&NodeRow) -> String);
    let columns: [Column; 13] = [
        ("NAME", |node| node.name.clone()),
        ("STATUS", |node| if node.troubles.is_empty() { "Ready".into() } else { node.troubles.join(",") }),
        ("POOL", |node| node.pool.clone()),
        ("ZONE", |node| node.zone.clone()),
        ("AGE", |node| duration(node.age)),
        ("CPU FREE", |node| format!("{} of {}", digits(node.free().cpu), digits(node.room.cpu))),
        ("CPU USED", |node| used(node, |size| size.cpu)),
        ("MEMORY FREE", |node| {
            format!("{} of {} GiB", digits(node.free().memory / GIB), digits(node.room.memory / GIB))
        }),
        ("MEMORY USED", |node| used(node, |size| size.memory)),
        ("DISK", |node| node.disk.clone()),
        ("VOLUMES", |node| match node.volumes() {
            (count, Some(most)) => format!("{count} of {most}"),
            (0, None) => String::new(),
            (count, None) => count.to_string(),
        }),
        ("KERNEL", |node| node.kernel.clone()),
        ("TAINTS", |node| node.taints.join(",")),
    ];
    let is_filled = |(_, cell): &Column| nodes.iter().any(|node| !cell(node).is_empty());
    let columns: Vec<Column> = columns.into_iter().filter(is_filled).collect();
    let row = |node| columns.iter().map(|(_, cell)| cell(node)).collect();
    (columns.iter().map(|(name, _)| name.to_string()).collect(), nodes.iter().map(row).collect())
}

/// Returns the percentage of the node's capacity that is in use, or nothing if it is unknown.
fn used(node: &NodeRow, of: fn(&Size) -> f64) -> String {
    match node.used {
        Some(used) if of(&node.room) > 0.0 => format!("{:.0} %", 100.0 * of(&used) / of(&node.room)),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, cpu: f64) -> NodeRow {
        NodeRow {
            name: name.into(),
            pool: "gpu-large".into(),
            kernel: "6.1.0".into(),
            age: 86_400 * 40,
            taints: vec!["dedicated=gpu:NoSchedule".into()],
            room: Size { cpu: 16.0, memory: 64.0 * GIB },
            requested: Size { cpu: 16.0 - cpu, memory: 60.5 * GIB },
            ..NodeRow::default()
        }
    }

    #[test]
    fn every_property_has_a_filter() {
        let fits = |options: &str| {
            let words = ["nodes-list"].into_iter().chain(options.split(' '));
            let matches = NodesList.command().try_get_matches_from(words).unwrap();
            let node = node("n1", 4.0);
            is_wanted(&node, &matches) && has_room(&node, &matches)
        };
        for yes in [
            "--pool web,gpu-*",
            "--kernel 6.*",
            "--free-cpu 4",
            "--free-cpu >3500m",
            "--free-memory <4Gi",
            "--free-memory <=3584Mi",
            "--age >30d",
            "--free-volumes 9",
            "--taint dedicated",
            "--taint dedicated=gpu:NoSchedule",
        ] {
            assert!(fits(yes), "{yes}");
        }
        for no in [
            "--pool gpu",
            "--zone a",
            "--free-cpu >4",
            "--free-cpu <4",
            "--age <30d",
            "--taint dedi",
            "--taint none",
            "--not-ready",
            "--condition DiskPressure",
        ] {
            assert!(!fits(no), "{no}");
        }
        let wrong =
            NodesList.command().try_get_matches_from(["nodes-list", "--free-cpu", "many"]).unwrap_err();
        assert!(wrong.to_string().contains("write a bound such as >4"), "{wrong}");
    }

    #[test]
    fn the_answer_names_a_target_for_the_same_nodes() {
        let nodes = [node("n1", 4.0), node("n2", 0.0)];
        let text = |labels: Option<&str>, nodes: &[NodeRow]| {
            drawn("prod", nodes, labels.map(String::from)).text.unwrap_or_default()
        };
        assert!(text(None, &nodes).contains("`cordon node/n1,n2 -c prod`"));
        assert!(text(Some("pool in (a,b)"), &nodes).contains("`cordon \"node/pool in (a,b)\" -c prod`"));
        let many: Vec<NodeRow> = (0..1000).map(|index| node(&format!("node-{index}"), 1.0)).collect();
        assert!(text(None, &many).starts_with("The first 50 of 1000 nodes. To change these nodes at once"));
        let (header, rows) = drawn("prod", &nodes, None).table.unwrap();
        assert_eq!(header, ["NAME", "STATUS", "POOL", "AGE", "CPU FREE", "MEMORY FREE", "KERNEL", "TAINTS"]);
        assert_eq!(rows[0][4..6], ["4 of 16", "3.5 of 64 GiB"]);
    }
}
