//! Checks the new selector that a runbook gives to a Service.

use super::plan::Planner;
use crate::catalogue::PlanError;
use cluster::views::{Listing, Pod, View};
use model::{Danger, Note, ObjectRef, has_placeholder};
use serde_json::{Map, Value};

/// Maximum number of pods that Petrel reads in a namespace.
const MAX_PODS: u32 = 5_000;

impl Planner<'_> {
    /// Warns if the new selector of a Service matches no ready pod. Refuses a first selector,
    /// because Kubernetes then replaces the Service's manual endpoints, and no undo restores them.
    pub async fn check_selector(
        &mut self,
        service: &ObjectRef,
        old: &Value,
        new: &Value,
    ) -> Result<(), PlanError> {
        let Some(labels) = new.as_object().filter(|labels| new != old && !labels.is_empty()) else {
            return Ok(());
        };
        let (name, namespace) = (&service.name, service.namespace.as_deref());
        if old.as_object().is_none_or(Map::is_empty) {
            let why = format!("Service {name} has no selector; adding one would delete its manual endpoints");
            return Err(PlanError::Invalid(why));
        }
        if has_placeholder(new) {
            return Ok(());
        }
        let listing = Listing::of(namespace).at_most(MAX_PODS);
        let pods = self.scope.context.cluster.readable_views("pods", listing).await?;
        let serves = |pod: &Pod| {
            pod.is_ready()
                && labels.iter().all(|(key, value)| value.is_null() || pod.label(key) == value.as_str())
        };
        if pods.unknown.is_none() && !pods.items.iter().any(serves) {
            let warning = Danger::NoPodForSelector { service: name.to_string() };
            self.impact.blast.add_serious_warning(warning);
        }
        self.impact.blast.notes.extend(pods.unknown.map(Note::Unread));
        Ok(())
    }
}
