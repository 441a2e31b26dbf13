//! Sums up the costs of pods and disks, finds savings, and draws the card. Does no I/O.

use crate::{
    cards::{Button, Card, CardField, Table, Tone},
    commands::{find::contacts, volumes::Volume},
    config::Prices,
};
use actions::{
    metric::{amount, digits},
    objects::WORKLOADS,
};
use forecast::capacity::rightsize::{MIN_HISTORY, Resource};
use jiff::{SignedDuration, Timestamp};
use ledger::KnownObject;
use std::collections::{BTreeMap, HashMap};

const MAX_ROWS: usize = 50;
const MAX_SAVINGS: usize = 3;
/// Smaller monthly savings are not shown, in the currency of the prices.
const MIN_SAVING: f64 = 0.01;

/// The measured usage of one resource by a pod.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MeasuredUsage {
    /// The average of the last week.
    pub used: Option<f64>,
    /// A forecast of what the pod needs.
    pub needed: Option<f64>,
}

/// The measured usage of a pod, in cores and bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    cpu: MeasuredUsage,
    memory: MeasuredUsage,
}

impl Usage {
    pub(super) fn of(&mut self, resource: Resource) -> &mut MeasuredUsage {
        match resource {
            Resource::Cpu => &mut self.cpu,
            Resource::Memory => &mut self.memory,
        }
    }
}

/// The sums of one resource over several pods.
#[derive(Clone, Debug, Default, PartialEq)]
struct ResourceSum {
    requested: f64,
    /// The measured usage of all pods, or `None` if no pod has data.
    used: Option<f64>,
    /// The forecast need of all pods. For a pod without a forecast, its resource request is used.
    needed: f64,
}

impl ResourceSum {
    /// Adds a pod. Returns how much of its request the pod does not need.
    fn add(&mut self, requested: f64, measured: MeasuredUsage) -> f64 {
        if let Some(used) = measured.used {
            *self.used.get_or_insert(0.0) += used;
        }
        let needed = measured.needed.unwrap_or(requested);
        self.requested += requested;
        self.needed += needed;
        (requested - needed).max(0.0)
    }
}

/// The resources, in cores and bytes, and the monthly costs of a group of workloads.
#[derive(Clone, Debug, Default, PartialEq)]
struct GroupSum {
    pods: usize,
    cpu: ResourceSum,
    memory: ResourceSum,
    /// Whether any pod has a forecast.
    has_forecast: bool,
    gpus: f64,
    disk_bytes: f64,
    cost: f64,
    /// The monthly cost of requested resources that pods do not need.
    unneeded_cost: f64,
    /// The monthly cost of disks that nothing uses.
    idle_disk_cost: f64,
}

impl GroupSum {
    fn possible_saving(&self) -> f64 {
        self.unneeded_cost + self.idle_disk_cost
    }

    fn has_saving_estimate(&self) -> bool {
        self.has_forecast || self.idle_disk_cost > 0.0
    }
}

struct Saving {
    /// The amount saved per month.
    cost: f64,
    what: String,
    /// The text of the button that sends `command`.
    label: String,
    command: String,
}

pub(super) fn is_running(object: &KnownObject) -> bool {
    object.kind == "Pod" && !matches!(object.details.phase.as_deref(), Some("Succeeded" | "Failed"))
}

/// Returns `cluster/namespace/kind/name` for an object in the same cluster and namespace as
/// `neighbour`. The key of a Namespace has an empty namespace.
pub(super) fn key(neighbour: &KnownObject, kind: &str, name: &str) -> String {
    let namespace = if kind == "Namespace" { "" } else { neighbour.namespace.as_deref().unwrap_or_default() };
    format!("{}/{namespace}/{kind}/{name}", neighbour.cluster)
}

fn amount_of(amounts: &BTreeMap<String, f64>, name: &str) -> f64 {
    amounts.get(name).copied().unwrap_or_default()
}

/// Counts GPUs of all vendors, such as `nvidia.com/gpu`.
fn gpus(amounts: &BTreeMap<String, f64>) -> f64 {
    amounts.iter().filter(|(name, _)| name.ends_with("/gpu")).map(|(_, count)| count).sum()
}

pub(super) struct Costs<'a> {
    pub pods: Vec<&'a KnownObject>,
    pub disks: Vec<Volume<'a>>,
    /// The nodes whose pods are all in `pods`.
    pub nodes: Vec<&'a KnownObject>,
    /// The measured usage of each `cluster/namespace/pod`.
    pub usage: HashMap<String, Usage>,
    pub prices: &'a Prices,
    pub now: Timestamp,
}

/// The unused nodes and GPUs of one cluster.
#[derive(Default)]
struct IdleCapacity<'a> {
    /// Names of the nodes without workloads.
    nodes: Vec<&'a str>,
    /// The total cost of these nodes.
    node_cost: f64,
    /// Number of GPUs on the other nodes that no pod requests.
    free_gpus: f64,
}

impl Costs<'_> {
    /// Sums up pods and disks by group. `group` gets an object, its namespace, and its workload.
    fn sums<K: Ord>(&self, group: impl Fn(&KnownObject, &str, &str) -> K) -> BTreeMap<K, GroupSum> {
        let mut sums: BTreeMap<K, GroupSum> = BTreeMap::new();
        for pod in &self.pods {
            let namespace = pod.namespace.as_deref().unwrap_or_default();
            let pod_itself = format!("Pod/{}", pod.name);
            let sum =
                sums.entry(group(pod, namespace, pod.owner.as_deref().unwrap_or(&pod_itself))).or_default();
            let requests = &pod.details.requests;
            let [cores, bytes] = ["cpu", "memory"].map(|name| amount_of(requests, name));
            let usage = self.usage.get(&format!("{}/{namespace}/{}", pod.cluster, pod.name));
            let Usage { mut cpu, mut memory } = usage.copied().unwrap_or_default();
            // A new pod has no forecast, because it may not have had its usual load yet.
            if self.now.duration_since(pod.created_at)
                < SignedDuration::try_from(MIN_HISTORY).unwrap_or_default()
            {
                (cpu.needed, memory.needed) = (None, None);
            }
            sum.has_forecast |= cpu.needed.or(memory.needed).is_some();
            sum.pods += 1;
            sum.gpus += gpus(requests);
            sum.cost += self.prices.compute(cores, bytes, gpus(requests));
            sum.unneeded_cost +=
                self.prices.compute(sum.cpu.add(cores, cpu), sum.memory.add(bytes, memory), 0.0);
        }
        for disk in &self.disks {
            let sum =
                sums.entry(group(disk.object, disk.namespace(), disk.user.unwrap_or("unknown"))).or_default();
            sum.disk_bytes += amount_of(&disk.object.details.capacity, "storage");
            sum.cost += disk.cost;
            sum.idle_disk_cost += if disk.idle_since.is_some() { disk.cost } else { 0.0 };
        }
        sums
    }

    /// Returns possible savings, largest first.
    fn savings(&self) -> Vec<Saving> {
        let workloads = self.sums(|object, namespace, owner| {
            (object.cluster.clone(), namespace.to_string(), owner.to_string())
        });
        let mut savings = Vec::new();
        let mut disks: BTreeMap<String, f64> = BTreeMap::new();
        for ((cluster, namespace, owner), sum) in workloads {
            if let Some((kind, name)) = owner.split_once('/')
                && WORKLOADS.contains(&kind)
            {
                savings.push(Saving {
                    cost: sum.unneeded_cost,
                    what: format!("{owner} in {cluster}/{namespace} requests more than it needs"),
                    label: format!("Rightsize {name}"),
                    command: format!("rightsize {} -n {namespace} -c {cluster}", owner.to_lowercase()),
                });
            }
            *disks.entry(cluster).or_default() += sum.idle_disk_cost;
        }
        savings.extend(disks.into_iter().map(|(cluster, cost)| Saving {
            cost,
            what: format!("Volumes in {cluster} that nothing uses"),
            label: format!("Show unused volumes in {cluster}"),
            command: format!("volumes --orphaned -c {cluster}"),
        }));
        savings.extend(self.idle_nodes());
        savings.retain(|saving| saving.cost >= MIN_SAVING);
        savings.sort_by(|a, b| b.cost.total_cmp(&a.cost));
        savings
    }

    /// Returns nodes that run only DaemonSets, and GPUs that no pod requests, for each cluster.
    fn idle_nodes(&self) -> Vec<Saving> {
        // Requested GPUs by node. Ignores DaemonSets and static pods, which run on every node.
        let mut busy: HashMap<(&str, &str), f64> = HashMap::new();
        for pod in &self.pods {
            let runs_on_every_node = pod
                .owner
                .as_ref()
                .is_some_and(|owner| owner.starts_with("DaemonSet/") || owner.starts_with("Node/"));
            if let Some(node) = pod.details.node.as_deref().filter(|_| !runs_on_every_node) {
                *busy.entry((&pod.cluster, node)).or_default() += gpus(&pod.details.requests);
            }
        }
        let mut clusters: BTreeMap<&str, IdleCapacity<'_>> = BTreeMap::new();
        for node in &self.nodes {
            let capacity = &node.details.capacity;
            let idle = clusters.entry(&node.cluster).or_default();
            match busy.get(&(node.cluster.as_str(), node.name.as_str())) {
                Some(requested) => idle.free_gpus += gpus(capacity) - requested,
                None => {
                    idle.nodes.push(&node.name);
                    idle.node_cost += self.prices.compute(
                        amount_of(capacity, "cpu"),
                        amount_of(capacity, "memory"),
                        gpus(capacity),
                    );
                }
            }
        }
        let savings = clusters.into_iter().flat_map(|(cluster, idle)| {
            let nodes = Saving {
                cost: idle.node_cost,
                what: format!("Nodes in {cluster} without workloads: {}", idle.nodes.join(", ")),
                label: format!("Remove idle nodes in {cluster}"),
                command: format!("node-remove node/{} -c {cluster}", idle.nodes.join(",")),
            };
            let gpus = Saving {
                cost: self.prices.compute(0.0, 0.0, idle.free_gpus),
                what: format!("GPUs in {cluster} that no pod requests: {}", digits(idle.free_gpus)),
                label: format!("Show nodes in {cluster}"),
                command: format!("nodes list -c {cluster}"),
            };
            [nodes, gpus]
        });
        savings.collect()
    }

    /// Returns the table cells of one group.
    fn row(&self, name: &str, sum: &GroupSum) -> Vec<String> {
        let resources = |cores, bytes| format!("{}, {}", amount("cpu", cores), amount("memory", bytes));
        let unknown = || if sum.pods > 0 { "no data yet" } else { "-" }.to_string();
        let used = sum.cpu.used.zip(sum.memory.used).map(|(cores, bytes)| resources(cores, bytes));
        vec![
            name.to_string(),
            self.prices.words(sum.cost),
            if sum.has_saving_estimate() { self.prices.words(sum.possible_saving()) } else { unknown() },
            resources(sum.cpu.requested, sum.memory.requested),
            used.unwrap_or_else(unknown),
            if sum.has_forecast { resources(sum.cpu.needed, sum.memory.needed) } else { unknown() },
            digits(sum.gpus),
            amount("memory", sum.disk_bytes),
        ]
    }

    /// Draws the costs grouped `by` `team`, `workload` or `namespace`. `index` contains all objects
    /// by their [`key`].
    pub(super) fn card(&self, by: &str, index: &HashMap<String, &KnownObject>, notes: &[String]) -> Card {
        let sums = self.sums(|object, namespace, owner| match by {
            "team" => team(index, object, namespace, owner),
            "workload" => format!("{}/{namespace} {owner}", object.cluster),
            _ => format!("{}/{namespace}", object.cluster),
        });
        let mut sums: Vec<(String, GroupSum)> = sums.into_iter().collect();
        sums.sort_by(|(_, a), (_, b)| b.cost.total_cmp(&a.cost));
        let total =
            |part: fn(&GroupSum) -> f64| self.prices.words(sums.iter().map(|(_, sum)| part(sum)).sum());
        let header = [by, "per month", "not needed", "requested", "used", "forecast", "GPUs", "disks"];
        let savings: Vec<Saving> = self.savings().into_iter().take(MAX_SAVINGS).collect();
        let field = |one: &Saving| {
            (format!("Save {}", self.prices.words(one.cost)), format!("{}: `{}`", one.what, one.command))
        };
        let button = |(at, one): (usize, &Saving)| {
            Button::command(&format!("save-{at}"), &one.label, one.command.clone())
        };
        let text = match sums.iter().any(|(_, sum)| sum.has_saving_estimate()) {
            true => {
                let not_needed = total(GroupSum::possible_saving);
                format!(
                    "You could save {not_needed} per month by lowering resource requests and deleting unused disks."
                )
            }
            false => "Petrel needs one day of usage data to estimate savings.".into(),
        };
        let truncation_note = (sums.len() > MAX_ROWS)
            .then(|| format!("Showing the {MAX_ROWS} most expensive of {}", sums.len()));
        let notes: Vec<String> = truncation_note.into_iter().chain(notes.iter().cloned()).collect();
        Card {
            text: Some(text),
            fields: savings.iter().map(field).map(CardField::from).collect(),
            buttons: savings.iter().enumerate().map(button).collect(),
            table: Table::new(&header, sums.iter().take(MAX_ROWS).map(|(name, sum)| self.row(name, sum)), []),
            footer: (!notes.is_empty()).then(|| notes.join(" · ")),
            ..Card::titled(Tone::Neutral, format!("Workloads cost about {} per month", total(|sum| sum.cost)))
        }
    }
}

/// Returns the team from a label or annotation of the object, its workload, or its namespace.
fn team(index: &HashMap<String, &KnownObject>, object: &KnownObject, namespace: &str, owner: &str) -> String {
    let cluster = &object.cluster;
    let workload = index.get(&format!("{cluster}/{namespace}/{owner}"));
    let namespace_object = index.get(&format!("{cluster}//Namespace/{namespace}"));
    let named = std::iter::once(&object).chain(workload).chain(namespace_object).find_map(|object| {
        let all = contacts(object);
        // Without a contact whose name ends with `team`, use the first contact.
        let team = all.iter().position(|(name, _)| name.ends_with("team")).unwrap_or(0);
        all.into_iter().nth(team)
    });
    named.map_or_else(|| "unknown".into(), |(_, team)| team)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::volumes::{tests::known, volumes};
    use serde_json::{Value, json};

    const GIB: f64 = (1_u64 << 30) as f64;

    fn pod(name: &str, owner: &str, node: &str, requests: Value) -> KnownObject {
        known("Pod", name, Some(owner), json!({"phase": "Running", "node": node, "requests": requests}))
    }

    fn card(by: &str, objects: &[KnownObject], prices: &Prices) -> Card {
        let usage = [("web-1", [0.75, GIB]), ("web-2", [3.0, GIB]), ("new-1", [0.0, 0.0])];
        let usage = usage.map(|(pod, [cores, bytes])| {
            let cpu = MeasuredUsage { used: Some(0.5), needed: Some(cores) };
            let memory = MeasuredUsage { used: Some(GIB), needed: Some(bytes) };
            (format!("prod-eu/shop/{pod}"), Usage { cpu, memory })
        });
        let costs = Costs {
            pods: objects.iter().filter(|one| is_running(one)).collect(),
            disks: volumes(objects, &[], prices),
            nodes: objects.iter().filter(|one| one.kind == "Node").collect(),
            usage: HashMap::from(usage),
            prices,
            now: "2026-05-01T12:00:00Z".parse().unwrap(),
        };
        let index = objects.iter().map(|one| (key(one, &one.kind, &one.name), one)).collect();
        costs.card(by, &index, &[])
    }

    #[test]
    fn savings_are_what_pods_do_not_need_and_what_nothing_uses() {
        let web = json!({"cpu": 2.0, "memory": 2.0 * GIB});
        let capacity = json!({"capacity": {"cpu": 4.0, "memory": 16.0 * GIB, "nvidia.com/gpu": 2.0}});
        let mut new = pod("new-1", "Deployment/new", "n1", json!({"cpu": 1.0, "nvidia.com/gpu": 1.0}));
        new.created_at = "2026-05-01T11:00:00Z".parse().unwrap();
        let mut workload = known("Deployment", "web", None, json!({}));
        workload.labels.insert("example.org/team".into(), "payments".into());
        let objects = [
            pod("web-1", "Deployment/web", "n1", web.clone()),
            pod("web-2", "Deployment/web", "n1", web),
            pod("agent-1", "DaemonSet/agent", "n2", json!({})),
            new,
            workload,
            known("Node", "n1", None, capacity.clone()),
            known("Node", "n2", None, capacity),
            known(
                "PersistentVolumeClaim",
                "old",
                None,
                json!({"bound_to": "pv-1", "capacity": {"storage": 50.0 * GIB}}),
            ),
        ];
        // The test prices make a core and a GiB of memory cost 1 per month each.
        let (hour, gpu_hour) = (1.0 / 730.0, 10.0 / 730.0);
        let prices =
            Prices { core_hour: hour, gib_hour: hour, gpu_hour, other_storage: 1.0, ..Prices::default() };
        let shown = card("namespace", &objects, &prices);
        assert_eq!(shown.title, "Workloads cost about 69 USD per month");
        let rows = &shown.table.as_ref().unwrap().rows;
        assert_eq!(
            rows[0],
            [
                "prod-eu/shop",
                "69 USD",
                "53 USD",
                "5 cores, 4 GiB",
                "1.5 cores, 3 GiB",
                "4.75 cores, 2 GiB",
                "1",
                "50 GiB"
            ]
        );
        let fields: Vec<String> =
            shown.fields.iter().map(|field| format!("{}: {}", field.label, field.value)).collect();
        assert_eq!(
            fields,
            [
                "Save 50 USD: Volumes in prod-eu that nothing uses: `volumes --orphaned -c prod-eu`",
                "Save 40 USD: Nodes in prod-eu without workloads: n2: `node-remove node/n2 -c prod-eu`",
                "Save 10 USD: GPUs in prod-eu that no pod requests: 1: `nodes list -c prod-eu`",
            ]
        );
        let lines: Vec<_> = shown.buttons.iter().filter_map(|button| button.line.as_deref()).collect();
        let sent =
            ["volumes --orphaned -c prod-eu", "node-remove node/n2 -c prod-eu", "nodes list -c prod-eu"];
        assert_eq!(lines, sent);
        let teams = card("team", &objects, &prices).table.unwrap().rows;
        assert!(teams.iter().any(|row| row[0] == "payments" && row[2] == "3.25 USD"), "{teams:?}");
    }

    #[test]
    fn a_table_says_how_many_rows_it_leaves_out() {
        let pod = |n| pod(&format!("app-{n}"), &format!("Deployment/app-{n}"), "n1", json!({"cpu": 1.0}));
        let shown = card("workload", &(0..60).map(pod).collect::<Vec<_>>(), &Prices::default());
        assert_eq!(shown.footer.as_deref(), Some("Showing the 50 most expensive of 60"));
    }

    #[test]
    fn a_workload_without_a_forecast_has_no_savings_yet() {
        let mut new = pod("new-1", "Deployment/new", "n1", json!({"cpu": 1.0, "memory": GIB}));
        new.created_at = "2026-05-01T11:00:00Z".parse().unwrap();
        let unmeasured = pod("other-1", "Deployment/other", "n1", json!({"cpu": 1.0}));
        let shown = card("workload", &[new, unmeasured], &Prices::default());
        let rows = shown.table.unwrap().rows;
        let cells = |name: &str| rows.iter().find(|row| row[0].ends_with(name)).unwrap()[2..6].to_vec();
        let none = "no data yet";
        assert_eq!(cells("/new"), [none, "1 core, 1 GiB", "0.5 cores, 1 GiB", none]);
        assert_eq!(cells("/other"), [none, "1 core, 0 KiB", none, none]);
        assert!(!shown.text.unwrap().contains("0.00"));
    }
}
