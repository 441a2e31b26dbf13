//! What the scheduler knows about pods and nodes, besides their labels and resources.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// In a rule about nodes, this key stands for the name of the node.
pub const NODE_NAME_KEY: &str = "metadata.name";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LabelOperator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    Gt,
    Lt,
}

/// One requirement of a selector.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LabelRule {
    pub key: String,
    pub operator: LabelOperator,
    pub values: Vec<String>,
}

impl LabelRule {
    pub fn equals(key: &str, value: &str) -> LabelRule {
        LabelRule { key: key.into(), operator: LabelOperator::In, values: vec![value.into()] }
    }

    pub fn never() -> LabelRule {
        LabelRule { key: String::new(), operator: LabelOperator::In, values: Vec::new() }
    }

    /// `value` is the value of the label `key`, if the object has it.
    pub fn holds(&self, value: Option<&str>) -> bool {
        let is_listed = || value.is_some_and(|value| self.values.iter().any(|one| one == value));
        let numbers = || Some((value?.parse::<i64>().ok()?, self.values.first()?.parse::<i64>().ok()?));
        match self.operator {
            LabelOperator::In => is_listed(),
            LabelOperator::NotIn => !is_listed(),
            LabelOperator::Exists => value.is_some(),
            LabelOperator::DoesNotExist => value.is_none(),
            LabelOperator::Gt => numbers().is_some_and(|(value, bound)| value > bound),
            LabelOperator::Lt => numbers().is_some_and(|(value, bound)| value < bound),
        }
    }
}

/// Selects the pods that an affinity or a spread constraint is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PodTerm {
    /// The node label whose values are the domains, such as the zones.
    pub topology: String,
    pub labels: Vec<LabelRule>,
    /// Empty for all namespaces.
    pub namespaces: Vec<String>,
}

impl PodTerm {
    pub fn selects(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        (self.namespaces.is_empty() || self.namespaces.iter().any(|one| one == namespace))
            && self.labels.iter().all(|rule| rule.holds(labels.get(&rule.key).map(String::as_str)))
    }
}

/// A topology spread constraint with `DoNotSchedule`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadRule {
    pub pods: PodTerm,
    pub max_skew: u32,
    pub min_domains: u32,
    /// Nodes that the pod does not select count as domains too.
    pub ignores_affinity: bool,
    /// Nodes whose taints the pod does not tolerate do not count as domains.
    pub honors_taints: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTaint {
    pub key: String,
    pub value: String,
    pub effect: String,
}

/// A toleration. A field that is `None` matches every taint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToleratedTaint {
    pub key: Option<String>,
    pub value: Option<String>,
    pub effect: Option<String>,
}

impl NodeTaint {
    /// Returns true if the taint keeps a new pod with these tolerations away.
    pub fn repels(&self, tolerations: &[ToleratedTaint]) -> bool {
        let fits = |wanted: &Option<String>, own: &str| wanted.as_deref().is_none_or(|wanted| wanted == own);
        self.effect != "PreferNoSchedule"
            && !tolerations.iter().any(|one| {
                fits(&one.key, &self.key) && fits(&one.value, &self.value) && fits(&one.effect, &self.effect)
            })
    }
}

/// The hard rules for the node of a pod. A PersistentVolume has only `nodes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodRules {
    /// Alternatives, of which a node must meet one completely. Empty for any node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<Vec<LabelRule>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<ToleratedTaint>,
    /// Pod affinity.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub near: Vec<PodTerm>,
    /// Pod anti-affinity.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub apart: Vec<PodTerm>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub spread: Vec<SpreadRule>,
    /// The ports that the pod takes on its node, such as `TCP/80`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<String>,
    /// The pod is being deleted, is held back by a gate, or has a negative priority. So it keeps no
    /// ordinary pod from a node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gives_way: bool,
    /// The pod has further rules, such as claims for devices, so it may fit on fewer nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
}

impl PodRules {
    /// Returns the terms of all rules about other pods.
    pub fn terms(&self) -> impl Iterator<Item = &PodTerm> {
        self.near.iter().chain(&self.apart).chain(self.spread.iter().map(|rule| &rule.pods))
    }

    pub fn is_empty(&self) -> bool {
        *self == PodRules::default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeState {
    /// Without the taints that Kubernetes and the autoscalers set for a while.
    pub taints: Vec<NodeTaint>,
    pub is_cordoned: bool,
    /// A taint for a condition keeps new pods away, or the node is being removed.
    pub is_closed: bool,
    /// The conditions that report a problem, such as `DiskPressure`.
    pub problems: Vec<String>,
    pub kernel: String,
    /// The number of attached volumes for each storage driver.
    pub attached: BTreeMap<String, u32>,
}
