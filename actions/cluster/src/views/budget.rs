//! The view of a PodDisruptionBudget.

use super::lenient::typed;
use super::{ObjectMeta, OfKind, Pod, Share, Unreadable, View};
use crate::objects::Selector;
use serde_json::Value;

#[derive(Clone, Debug)]
pub struct Budget {
    pub metadata: ObjectMeta,
    /// `None` if the budget selects no pods.
    pub selector: Option<Selector>,
    min_available: Option<Share>,
    /// How many more pods may be evicted now.
    pub allowed: u32,
    /// The number of selected pods.
    pub expected: u32,
    /// How many of the selected pods are healthy.
    pub healthy: u32,
    /// How many of the selected pods must stay healthy.
    pub desired: u32,
}

impl From<&Value> for Budget {
    fn from(object: &Value) -> Budget {
        let count = |field: &str| super::count(typed::<i32>(&object["status"][field]));
        Budget {
            metadata: typed(&object["metadata"]),
            selector: Selector::of(&object["spec"]["selector"]),
            min_available: Share::read(&object["spec"]["minAvailable"]),
            allowed: count("disruptionsAllowed"),
            expected: count("expectedPods"),
            healthy: count("currentHealthy"),
            desired: count("desiredHealthy"),
        }
    }
}

impl OfKind for Budget {
    const API_VERSION: &'static str = "policy/v1";
    const KIND: &'static str = "PodDisruptionBudget";
}

impl View for Budget {
    fn read(object: &Value) -> Result<Budget, Unreadable> {
        Ok(object.into())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Budget {
    /// Returns true if the budget allows no eviction even when all its pods are ready.
    pub fn never_allows(&self) -> bool {
        self.expected > 0 && self.desired >= self.expected
    }

    /// Returns the fewest pods with which the budget allows an eviction. Returns 0 if the number of
    /// pods makes no difference.
    pub fn least_with_eviction(&self) -> u32 {
        match self.min_available {
            Some(Share::Pods(count)) => count.saturating_add(1),
            Some(Share::Percent(percent @ ..100)) => 100_u32.div_ceil(100 - percent as u32),
            _ => 0,
        }
    }

    pub fn selects(&self, pod: &Pod) -> bool {
        pod.namespace() == self.namespace()
            && self.selector.as_ref().is_some_and(|selector| selector.selects(&pod.metadata))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_budget_selects_pods_by_their_labels_in_its_own_namespace() {
        let pod = Pod::from(&json!({"metadata": {"namespace": "shop", "labels": {"app": "web"}}}));
        for (namespace, selector, expected) in [
            ("shop", json!({"matchLabels": {"app": "web"}}), true),
            ("shop", json!({"matchLabels": {"app": "db"}}), false),
            ("shop", json!({}), true),
            ("shop", Value::Null, false),
            ("pay", json!({}), false),
        ] {
            let budget = json!({"metadata": {"namespace": namespace}, "spec": {"selector": selector}});
            assert_eq!(Budget::from(&budget).selects(&pod), expected, "{budget}");
        }
    }

    #[test]
    fn the_lowest_minimum_leaves_room_for_one_eviction() {
        for (min_available, least) in [
            (json!(3), 4),
            (json!("50%"), 2),
            (json!("80%"), 5),
            (json!("70%"), 4),
            (json!("100%"), 0),
            (Value::Null, 0),
        ] {
            let budget = Budget::from(&json!({"spec": {"minAvailable": min_available}}));
            assert_eq!(budget.least_with_eviction(), least, "{min_available}");
        }
    }
}
