//! Reads the scheduler's hard rules from pods, nodes and volumes. Preferences never keep a pod waiting.

use super::core::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeSpec, PodAffinityTerm, PodSpec,
    Taint, Toleration, TopologySpreadConstraint,
};
use super::{LabelSelector, Node, ObjectMeta, View, count};
use model::{
    Kind, LabelOperator, LabelRule, NodeState, NodeTaint, PodRules, PodTerm, SpreadRule, ToleratedTaint,
};
use std::collections::BTreeMap;

/// Kubernetes sets taints with this prefix for conditions, and gives most pods tolerations for them.
const OF_CONDITIONS: &str = "node.kubernetes.io/";
/// The Cluster Autoscaler and Karpenter set these taints on a node that they remove.
const OF_REMOVAL: [&str; 2] = ["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];
/// Node conditions that report no problem when they are true.
const GOOD: [&str; 2] = ["Ready", "EtcdIsVoter"];
/// The inventory keeps the rules of each pod, so they must be small. Real ones have a few hundred bytes.
const MAX_BYTES: usize = 16 << 10;

/// Returns the rules of a pod, or of a template whose metadata has the namespace.
pub fn pod_rules(metadata: &ObjectMeta, spec: &PodSpec) -> PodRules {
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    let ports = containers.flat_map(|container| container.ports.iter().flatten()).filter_map(|port| {
        let shared = (spec.host_network == Some(true)).then_some(port.container_port);
        let number = port.host_port.filter(|number| *number > 0).or(shared)?;
        Some(format!("{}/{number}", port.protocol.as_deref().unwrap_or("TCP")))
    });
    let mut rules = PodRules { ports: ports.collect(), ..PodRules::default() };
    // The pod of a DaemonSet never moves. Its rules name its node, and so differ for each pod.
    if metadata.owner_references.iter().flatten().all(|owner| owner.kind != Kind::DaemonSet) {
        add_constraints(metadata, spec, &mut rules);
    }
    if serde_json::to_vec(&rules).is_ok_and(|text| text.len() <= MAX_BYTES) {
        rules
    } else {
        PodRules { is_incomplete: true, ..PodRules::default() }
    }
}

fn add_constraints(metadata: &ObjectMeta, spec: &PodSpec, rules: &mut PodRules) {
    let affinity = spec.affinity.clone().unwrap_or_default();
    let nodes =
        affinity.node_affinity.and_then(|one| one.required_during_scheduling_ignored_during_execution);
    let near = affinity.pod_affinity.and_then(|one| one.required_during_scheduling_ignored_during_execution);
    let apart =
        affinity.pod_anti_affinity.and_then(|one| one.required_during_scheduling_ignored_during_execution);
    let (near, apart) = (near.unwrap_or_default(), apart.unwrap_or_default());
    let chooses_namespaces = |term: &PodAffinityTerm| {
        term.namespace_selector.as_ref().is_some_and(|selector| !label_rules(Some(selector)).is_empty())
    };
    rules.is_incomplete = spec.resource_claims.as_ref().is_some_and(|claims| !claims.is_empty())
        || near.iter().any(chooses_namespaces);
    rules.gives_way = spec.priority.is_some_and(|priority| priority < 0)
        || metadata.deletion_timestamp.is_some()
        || spec.scheduling_gates.as_ref().is_some_and(|gates| !gates.is_empty());
    rules.nodes = alternatives(nodes.as_ref());
    let selector = equal_labels(&spec.node_selector);
    if rules.nodes.is_empty() && !selector.is_empty() {
        rules.nodes.push(Vec::new());
    }
    rules.nodes.iter_mut().for_each(|term| term.extend_from_slice(&selector));
    let is_own = |one: &&Toleration| !one.key.as_deref().is_some_and(|key| key.starts_with(OF_CONDITIONS));
    rules.tolerations = spec.tolerations.iter().flatten().filter(is_own).map(tolerated).collect();
    rules.near = near.iter().map(|term| pod_term(metadata, term)).collect();
    rules.apart = apart.iter().map(|term| pod_term(metadata, term)).collect();
    let spreads = spec.topology_spread_constraints.iter().flatten();
    let spreads = spreads.filter(|spread| spread.when_unsatisfiable == "DoNotSchedule");
    rules.spread = spreads.map(|spread| spread_rule(metadata, spread)).collect();
}

/// Returns the nodes to which a volume can be attached, such as those of its zone.
pub fn volume_rules(spec: &PersistentVolumeSpec) -> PodRules {
    let required = spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref());
    PodRules { nodes: alternatives(required), ..PodRules::default() }
}

impl Node {
    pub fn state(&self) -> NodeState {
        let is_passing =
            |taint: &&Taint| taint.key.starts_with(OF_CONDITIONS) || OF_REMOVAL.contains(&taint.key.as_str());
        let (passing, own): (Vec<&Taint>, Vec<&Taint>) =
            self.spec.taints.iter().flatten().partition(is_passing);
        let taint = |taint: &Taint| NodeTaint {
            key: taint.key.clone(),
            value: taint.value.clone().unwrap_or_default(),
            effect: taint.effect.clone(),
        };
        let mut attached = BTreeMap::new();
        for volume in self.status.volumes_attached.iter().flatten() {
            // The name has the form `kubernetes.io/csi/ebs.csi.aws.com^vol-1`.
            let driver = volume.name.trim_start_matches("kubernetes.io/csi/").split('^').next();
            *attached.entry(driver.unwrap_or_default().to_string()).or_default() += 1;
        }
        let reported = self.conditions().iter().filter(|one| one.status == "True").map(|one| &one.type_);
        NodeState {
            taints: own.into_iter().map(taint).collect(),
            is_cordoned: self.is_cordoned(),
            is_closed: self.is_terminating() || passing.iter().any(|one| one.effect != "PreferNoSchedule"),
            problems: reported.filter(|name| !GOOD.contains(&name.as_str())).cloned().collect(),
            kernel: self
                .status
                .node_info
                .as_ref()
                .map(|info| info.kernel_version.clone())
                .unwrap_or_default(),
            attached,
        }
    }
}

fn alternatives(selector: Option<&NodeSelector>) -> Vec<Vec<LabelRule>> {
    let read = |term: &NodeSelectorTerm| {
        // The only field that a term can name is `model::NODE_NAME_KEY`.
        let all = term.match_expressions.iter().flatten().chain(term.match_fields.iter().flatten());
        let rules: Vec<LabelRule> =
            all.map(|one: &NodeSelectorRequirement| rule(&one.key, &one.operator, &one.values)).collect();
        if rules.is_empty() { vec![LabelRule::never()] } else { rules }
    };
    selector.iter().flat_map(|selector| &selector.node_selector_terms).map(read).collect()
}

fn rule(key: &str, operator: &str, values: &Option<Vec<String>>) -> LabelRule {
    let operator = match operator {
        "In" => LabelOperator::In,
        "NotIn" => LabelOperator::NotIn,
        "Exists" => LabelOperator::Exists,
        "DoesNotExist" => LabelOperator::DoesNotExist,
        "Gt" => LabelOperator::Gt,
        "Lt" => LabelOperator::Lt,
        _ => return LabelRule::never(),
    };
    LabelRule { key: key.into(), operator, values: values.clone().unwrap_or_default() }
}

fn equal_labels(labels: &Option<BTreeMap<String, String>>) -> Vec<LabelRule> {
    labels.iter().flatten().map(|(key, value)| LabelRule::equals(key, value)).collect()
}

/// A missing selector matches nothing, and an empty one everything.
fn label_rules(selector: Option<&LabelSelector>) -> Vec<LabelRule> {
    let Some(selector) = selector else { return vec![LabelRule::never()] };
    let expressions = selector.match_expressions.iter().flatten();
    let mut rules = equal_labels(&selector.match_labels);
    rules.extend(expressions.map(|one| rule(&one.key, &one.operator, &one.values)));
    rules
}

/// Returns the rules for `matchLabelKeys` or `mismatchLabelKeys`, which use the pod's own values.
fn own_labels(pod: &ObjectMeta, keys: &Option<Vec<String>>, operator: LabelOperator) -> Vec<LabelRule> {
    let own =
        |key: &String| Some(LabelRule { operator, ..LabelRule::equals(key, pod.labels.as_ref()?.get(key)?) });
    keys.iter().flatten().filter_map(own).collect()
}

fn pod_term(pod: &ObjectMeta, term: &PodAffinityTerm) -> PodTerm {
    let labels = [
        label_rules(term.label_selector.as_ref()),
        own_labels(pod, &term.match_label_keys, LabelOperator::In),
        own_labels(pod, &term.mismatch_label_keys, LabelOperator::NotIn),
    ];
    let namespaces = match &term.namespaces {
        _ if term.namespace_selector.is_some() => Vec::new(),
        Some(named) if !named.is_empty() => named.clone(),
        _ => vec![pod.namespace.clone().unwrap_or_default()],
    };
    PodTerm { topology: term.topology_key.clone(), labels: labels.concat(), namespaces }
}

fn spread_rule(pod: &ObjectMeta, spread: &TopologySpreadConstraint) -> SpreadRule {
    let labels = [
        label_rules(spread.label_selector.as_ref()),
        own_labels(pod, &spread.match_label_keys, LabelOperator::In),
    ];
    SpreadRule {
        pods: PodTerm {
            topology: spread.topology_key.clone(),
            labels: labels.concat(),
            namespaces: vec![pod.namespace.clone().unwrap_or_default()],
        },
        max_skew: count(spread.max_skew),
        min_domains: count(spread.min_domains),
        ignores_affinity: spread.node_affinity_policy.as_deref() == Some("Ignore"),
        honors_taints: spread.node_taints_policy.as_deref() == Some("Honor"),
    }
}

fn tolerated(toleration: &Toleration) -> ToleratedTaint {
    let given = |field: &Option<String>| field.clone().filter(|text| !text.is_empty());
    let takes_any_value = toleration.operator.as_deref() == Some("Exists");
    ToleratedTaint {
        key: given(&toleration.key),
        value: (!takes_any_value).then(|| toleration.value.clone().unwrap_or_default()),
        effect: given(&toleration.effect),
    }
}
