//! Sums up the costs of workloads, other pods and disks, finds savings, and draws the card. Does no I/O.

use crate::cards::note::InventoryNote;
use crate::cards::{Button, Card, CardField, Table, Tone};
use crate::commands::inventory::find::contacts;
use crate::commands::inventory::volumes::Volume;
use crate::fleet::{Cents, FleetRow};
use crate::shown::Shown;
use connect::metric::{amount, digits};
use model::{Kind, KnownObject, NODE_OWNERS, Prices, Resources};
use std::collections::{BTreeMap, HashMap, HashSet};

const MAX_ROWS: usize = 50;
const MAX_SAVINGS: usize = 3;

/// What one row of the table stands for.
#[derive(Clone, Copy)]
pub(super) enum GroupBy {
    Namespace,
    Workload,
    Team,
}

impl GroupBy {
    /// Reads the value of `--by`, which the grammar has already checked.
    pub(super) fn from_option(value: &str) -> GroupBy {
        let mut all = [GroupBy::Namespace, GroupBy::Workload, GroupBy::Team].into_iter();
        all.find(|by| by.name() == value).unwrap_or(GroupBy::Namespace)
    }

    fn name(self) -> &'static str {
        match self {
            GroupBy::Namespace => "namespace",
            GroupBy::Workload => "workload",
            GroupBy::Team => "team",
        }
    }
}

/// All objects, by their [`object_key`].
type ObjectIndex<'a> = HashMap<String, &'a KnownObject>;

/// The workload that a pod or a disk belongs to.
#[derive(PartialEq, Eq, Hash)]
struct WorkloadKey {
    cluster: String,
    namespace: String,
    /// Kind and name, such as `Deployment/checkout`.
    owner: String,
}

impl WorkloadKey {
    fn of_row(row: &FleetRow) -> WorkloadKey {
        WorkloadKey {
            cluster: row.target.cluster.clone(),
            namespace: row.namespace().into(),
            owner: row.owner(),
        }
    }

    fn of_pod(pod: &KnownObject) -> WorkloadKey {
        WorkloadKey {
            cluster: pod.cluster.clone(),
            namespace: pod.namespace.clone().unwrap_or_default(),
            owner: pod.owner.clone().unwrap_or_else(|| format!("Pod/{}", pod.name)),
        }
    }

    fn of_disk(disk: &Volume<'_>) -> WorkloadKey {
        WorkloadKey {
            cluster: disk.object.cluster.clone(),
            namespace: disk.namespace().to_string(),
            owner: disk.user.unwrap_or("unknown").to_string(),
        }
    }
}

/// The resources and the monthly costs of a group of workloads.
#[derive(Default)]
struct GroupSum {
    /// Whether the group has a workload that can get advice.
    has_workload: bool,
    has_advice: bool,
    requested: Resources,
    /// The usage of the workloads that have a history.
    used: Option<Resources>,
    /// The requests after the advice. Without advice, the present requests count.
    advised: Resources,
    gpus: f64,
    disk_bytes: f64,
    cost: Cents,
    /// The part of `cost` that is for disks.
    disk_cost: Cents,
    /// What the advice saves, and the cost of the disks that nothing uses.
    saving: Cents,
}

impl GroupSum {
    fn add_workload(&mut self, row: &FleetRow) {
        self.has_workload = true;
        self.has_advice |= row.advised.is_some();
        self.requested = self.requested.plus(row.requested);
        self.used = self.used.into_iter().chain(row.used).reduce(Resources::plus);
        self.advised = self.advised.plus(row.advised.unwrap_or(row.requested));
        self.gpus += row.gpus;
        self.cost += row.cost;
        self.saving += row.saving();
    }

    /// Adds a pod without a workload, such as that of a Job.
    fn add_pod(&mut self, pod: &KnownObject, prices: &Prices) {
        let requests = &pod.details.requests;
        let requested = Resources { cores: amount_of(requests, "cpu"), bytes: amount_of(requests, "memory") };
        self.requested = self.requested.plus(requested);
        self.advised = self.advised.plus(requested);
        self.gpus += count_gpus(requests);
        self.cost += cost_of(requests, prices);
    }

    fn add_disk(&mut self, disk: &Volume<'_>) {
        self.disk_bytes += amount_of(&disk.object.details.capacity, "storage");
        self.cost += Cents::of(disk.cost);
        self.disk_cost += Cents::of(disk.cost);
        if disk.is_unused {
            self.saving += Cents::of(disk.cost);
        }
    }

    fn has_saving_estimate(&self) -> bool {
        self.has_advice || self.saving.is_positive()
    }
}

struct Saving {
    monthly_amount: Cents,
    description: String,
    button_label: String,
    command: String,
}

pub(super) fn is_running(object: &KnownObject) -> bool {
    object.kind == Kind::Pod && !matches!(object.details.phase.as_deref(), Some("Succeeded" | "Failed"))
}

/// Returns true for the pods of DaemonSets and for static pods.
fn runs_on_every_node(pod: &KnownObject) -> bool {
    pod.owner.as_ref().is_some_and(|owner| NODE_OWNERS.iter().any(|kind| owner.starts_with(kind)))
}

/// Returns `cluster/namespace/kind/name`. The key of a Namespace has an empty namespace.
pub(super) fn object_key(object: &KnownObject) -> String {
    let KnownObject { cluster, kind, name, .. } = object;
    let namespace = if kind == "Namespace" { "" } else { object.namespace.as_deref().unwrap_or_default() };
    format!("{cluster}/{namespace}/{kind}/{name}")
}

fn amount_of(amounts: &BTreeMap<String, f64>, name: &str) -> f64 {
    amounts.get(name).copied().unwrap_or_default()
}

/// Counts GPUs of all vendors, such as `nvidia.com/gpu`.
pub(super) fn count_gpus(amounts: &BTreeMap<String, f64>) -> f64 {
    amounts.iter().filter(|(name, _)| name.ends_with("/gpu")).map(|(_, count)| count).sum()
}

fn cost_of(amounts: &BTreeMap<String, f64>, prices: &Prices) -> Cents {
    Cents::of(prices.compute(amount_of(amounts, "cpu"), amount_of(amounts, "memory"), count_gpus(amounts)))
}

pub(super) struct Costs<'a> {
    /// The only namespace of the report, if the person has named one.
    pub namespace: Option<&'a str>,
    pub workloads: &'a [FleetRow],
    /// The running pods. Those of `workloads` matter only on nodes with GPUs.
    pub pods: Vec<&'a KnownObject>,
    pub disks: Vec<Volume<'a>>,
    /// The nodes of which the reader may see all pods.
    pub nodes: Vec<&'a KnownObject>,
    /// The empty nodes that the forecast does not need.
    pub removable: Vec<&'a KnownObject>,
    /// The currency.
    pub prices: &'a Prices,
    pub prices_in: &'a (dyn Fn(&str) -> Prices + Sync),
}

impl Costs<'_> {
    pub(super) fn card(&self, by: GroupBy, index: &ObjectIndex<'_>, notes: &[InventoryNote]) -> Card {
        let sums = self.sum_by(|object, workload| match by {
            GroupBy::Namespace => format!("{}/{}", workload.cluster, workload.namespace),
            GroupBy::Workload => format!("{}/{} {}", workload.cluster, workload.namespace, workload.owner),
            GroupBy::Team => team_of(object, workload, index),
        });
        let mut groups: Vec<(String, GroupSum)> = sums.into_iter().collect();
        let idle = self.idle_capacity();
        let counted = if idle.is_empty() { "Workloads and disks" } else { "Workloads, idle nodes and disks" };
        groups.extend(idle);
        groups.sort_by_key(|(_, sum)| std::cmp::Reverse(sum.cost));
        let total_cost = groups.iter().map(|(_, sum)| sum.cost).sum::<Cents>().words(self.prices);
        let header =
            [by.name(), "per month", "possible saving", "requested", "used", "advised", "GPUs", "disks"];
        let (shown, rest) = groups.split_at(groups.len().min(MAX_ROWS));
        let rows = shown.iter().map(|(name, sum)| self.row(name, sum)).chain(self.row_of_rest(rest));
        let savings = self.largest_savings();
        let buttons = savings.iter().enumerate().map(|(number, saving)| {
            Button::command(&format!("save-{number}"), &saving.button_label, saving.command.clone())
        });
        Card {
            text: Some(Shown::own(self.describe_total_saving(&groups))),
            fields: savings.iter().map(|saving| self.saving_field(saving)).collect(),
            buttons: buttons.collect(),
            table: Table::new(&header, rows, []),
            footer: InventoryNote::join(notes, " · "),
            ..Card::titled(Tone::Neutral, format!("{counted} cost {total_cost} per month"))
        }
    }

    /// Sums up workloads, other pods and disks. `group_of` also gets the pod or the disk.
    fn sum_by(
        &self,
        group_of: impl Fn(Option<&KnownObject>, &WorkloadKey) -> String,
    ) -> BTreeMap<String, GroupSum> {
        let (mut sums, mut counted) = (BTreeMap::<String, GroupSum>::new(), HashSet::new());
        for row in self.workloads {
            let workload = WorkloadKey::of_row(row);
            sums.entry(group_of(None, &workload)).or_default().add_workload(row);
            counted.insert(workload);
        }
        for pod in self.pods.iter().copied() {
            let workload = WorkloadKey::of_pod(pod);
            if !counted.contains(&workload) {
                sums.entry(group_of(Some(pod), &workload))
                    .or_default()
                    .add_pod(pod, &(self.prices_in)(&pod.cluster));
            }
        }
        for disk in &self.disks {
            sums.entry(group_of(Some(disk.object), &WorkloadKey::of_disk(disk))).or_default().add_disk(disk);
        }
        sums
    }

    /// Returns for each cluster what its nodes cost beyond their pods.
    fn idle_capacity(&self) -> Vec<(String, GroupSum)> {
        let mut clusters: BTreeMap<&str, Cents> = BTreeMap::new();
        for node in &self.nodes {
            *clusters.entry(&node.cluster).or_default() +=
                cost_of(&node.details.capacity, &(self.prices_in)(&node.cluster));
        }
        let charged = self.sum_by(|_, workload| workload.cluster.clone());
        let idle = |(cluster, nodes): (&str, Cents)| {
            let cost = nodes - charged.get(cluster).map_or(Cents::ZERO, |sum| sum.cost - sum.disk_cost);
            cost.is_positive()
                .then(|| (format!("{cluster}, idle nodes"), GroupSum { cost, ..GroupSum::default() }))
        };
        clusters.into_iter().filter_map(idle).collect()
    }

    /// Returns the savings that the card shows, largest first.
    fn largest_savings(&self) -> Vec<Saving> {
        let workloads = self.workloads.iter().filter(|row| row.saving().is_positive()).map(rightsizing);
        let mut savings: Vec<Saving> = workloads.collect();
        savings.extend([self.idle_disks(), self.idle_nodes(), self.free_gpus()].into_iter().flatten());
        savings.retain(|saving| saving.monthly_amount.is_positive());
        savings.sort_by_key(|saving| std::cmp::Reverse(saving.monthly_amount));
        savings.truncate(MAX_SAVINGS);
        savings
    }

    fn idle_disks(&self) -> Vec<Saving> {
        let mut costs: BTreeMap<&str, Cents> = BTreeMap::new();
        for disk in self.disks.iter().filter(|disk| disk.is_unused) {
            *costs.entry(&disk.object.cluster).or_default() += Cents::of(disk.cost);
        }
        let (place, option) = match self.namespace {
            Some(namespace) => (format!("/{namespace}"), format!(" -n {namespace}")),
            None => Default::default(),
        };
        let saving = |(cluster, monthly_amount): (&str, Cents)| Saving {
            monthly_amount,
            description: format!("Volumes in {cluster}{place} that nothing uses"),
            button_label: format!("Show unused volumes in {cluster}{place}"),
            command: format!("volumes --orphaned{option} -c {cluster}"),
        };
        costs.into_iter().map(saving).collect()
    }

    fn idle_nodes(&self) -> Vec<Saving> {
        let mut clusters: BTreeMap<&str, (Vec<&str>, Cents)> = BTreeMap::new();
        for node in &self.removable {
            let (names, cost) = clusters.entry(&node.cluster).or_default();
            names.push(&node.name);
            *cost += cost_of(&node.details.capacity, &(self.prices_in)(&node.cluster));
        }
        let saving = |(cluster, (names, monthly_amount)): (&str, (Vec<&str>, Cents))| Saving {
            monthly_amount,
            description: format!(
                "Empty nodes in {cluster} that the forecast does not need: {}",
                names.join(", ")
            ),
            button_label: format!("Remove idle nodes in {cluster}"),
            command: format!("node-remove node/{} -c {cluster}", names.join(",")),
        };
        clusters.into_iter().map(saving).collect()
    }

    /// Finds the GPUs that no pod requests, on nodes that run a workload.
    fn free_gpus(&self) -> Vec<Saving> {
        let mut requested: HashMap<(&str, &str), f64> = HashMap::new();
        for pod in self.pods.iter().filter(|pod| !runs_on_every_node(pod)) {
            if let Some(node) = pod.details.node.as_deref() {
                *requested.entry((&pod.cluster, node)).or_default() += count_gpus(&pod.details.requests);
            }
        }
        let mut clusters: BTreeMap<&str, f64> = BTreeMap::new();
        for node in &self.nodes {
            if let Some(requested) = requested.get(&(node.cluster.as_str(), node.name.as_str())) {
                *clusters.entry(&node.cluster).or_default() += count_gpus(&node.details.capacity) - requested;
            }
        }
        let saving = |(cluster, free): (&str, f64)| Saving {
            monthly_amount: Cents::of((self.prices_in)(cluster).compute(0.0, 0.0, free)),
            description: format!("GPUs in {cluster} that no pod requests: {}", digits(free)),
            button_label: format!("Show nodes in {cluster}"),
            command: format!("nodes list -c {cluster}"),
        };
        clusters.into_iter().map(saving).collect()
    }

    fn describe_total_saving(&self, groups: &[(String, GroupSum)]) -> String {
        if !groups.iter().any(|(_, sum)| sum.has_saving_estimate()) {
            return "Petrel needs one day of usage data to estimate savings.".into();
        }
        let total = groups.iter().map(|(_, sum)| sum.saving).sum::<Cents>().words(self.prices);
        format!("You could save {total} per month by lowering resource requests and deleting unused disks.")
    }

    fn saving_field(&self, saving: &Saving) -> CardField {
        let label = format!("Save {}", saving.monthly_amount.words(self.prices));
        CardField::own((label, format!("{}: `{}`", saving.description, saving.command)))
    }

    /// Returns the table cells of one group.
    fn row(&self, name: &str, sum: &GroupSum) -> Vec<String> {
        let resources =
            |all: Resources| format!("{}, {}", amount("cpu", all.cores), amount("memory", all.bytes));
        let unknown = || if sum.has_workload { "no data yet" } else { "-" }.to_string();
        vec![
            name.into(),
            sum.cost.words(self.prices),
            if sum.has_saving_estimate() { sum.saving.words(self.prices) } else { unknown() },
            resources(sum.requested),
            sum.used.map_or_else(unknown, resources),
            if sum.has_advice { resources(sum.advised) } else { unknown() },
            digits(sum.gpus),
            amount("memory", sum.disk_bytes),
        ]
    }

    /// Returns a row with the money of the groups that the table leaves out.
    fn row_of_rest(&self, rest: &[(String, GroupSum)]) -> Option<Vec<String>> {
        let total = |of: fn(&GroupSum) -> Cents| {
            rest.iter().map(|(_, sum)| of(sum)).sum::<Cents>().words(self.prices)
        };
        let mut cells = vec![format!("{} more", rest.len()), total(|sum| sum.cost), total(|sum| sum.saving)];
        cells.resize(8, String::new());
        (!rest.is_empty()).then_some(cells)
    }
}

fn rightsizing(row: &FleetRow) -> Saving {
    let WorkloadKey { cluster, namespace, owner } = WorkloadKey::of_row(row);
    Saving {
        monthly_amount: row.saving(),
        description: format!("{owner} in {cluster}/{namespace} reserves more resources than it needs"),
        button_label: format!("Rightsize {}", row.target.name),
        command: format!("rightsize {} -n {namespace} -c {cluster}", owner.to_lowercase()),
    }
}

/// Returns the team from a label or annotation of the object, its workload, or its namespace.
fn team_of(object: Option<&KnownObject>, workload: &WorkloadKey, index: &ObjectIndex<'_>) -> String {
    let WorkloadKey { cluster, namespace, owner } = workload;
    let parent_keys = [format!("{cluster}/{namespace}/{owner}"), format!("{cluster}//Namespace/{namespace}")];
    let team_of_parent = || parent_keys.iter().find_map(|key| own_team(index.get(key)?));
    object.and_then(own_team).or_else(team_of_parent).unwrap_or_else(|| "unknown".into())
}

/// Returns the contact whose key ends with `team`, such as `example.org/team`, or else the first.
fn own_team(object: &KnownObject) -> Option<String> {
    let contacts = contacts(object);
    let (_, team) = contacts.iter().find(|(key, _)| key.ends_with("team")).or(contacts.first())?;
    Some(team.clone())
}

#[cfg(test)]
mod tests;
