//! What goes on at the object of an incident, apart from its alerts.

use crate::healer::Healer;
use crate::why::edits::is_changed_again;
use actions::watcher::release_digest;
use cluster::views::{View, Workload};
use cluster::{ClusterError, Missing, owner};
use ledger::{IncidentContext, Result};
use model::incident::{Group, RuleExecution};
use model::{Request, Target, WORKLOADS, action_name};
use serde_json::Value;
use std::fmt;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The values of these proposals follow from the release that the workload had.
const OF_ONE_RELEASE: [&str; 2] = [action_name::ROLLBACK, action_name::SET_RESOURCES];

/// Somebody else answers for the object's health now, so no rule changes it.
#[derive(Clone, Copy)]
pub enum Hold {
    Request,
    Analysis,
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Hold::Request => "a request rolls out, is verified or is undone there",
            Hold::Analysis => "an analysis of Argo Rollouts decides about the release",
        })
    }
}

#[derive(Default)]
pub struct Site {
    pub hold: Option<Hold>,
    /// The digest of the workload's release, if Petrel could read it.
    pub release: Option<String>,
}

impl Site {
    /// Read the context before a diagnosis, which a request that ends can outdate.
    pub fn of(context: &IncidentContext) -> Site {
        Site { hold: context.is_held.then_some(Hold::Request), release: None }
    }

    /// Adds what the workload itself shows.
    pub async fn read_workload(&mut self, healer: &Healer, group: &Group) {
        let Some(target) = group.target().filter(|target| WORKLOADS.contains(&target.kind)) else { return };
        if self.hold.is_none()
            && let Some(Ok(object)) = Box::pin(read(healer, &target)).await
        {
            let is_analysed = Workload::read(&object).is_ok_and(|workload| workload.argo.is_analysed);
            self.hold = is_analysed.then_some(Hold::Analysis);
            self.release = Some(release_of(healer, &object));
        }
    }
}

/// Returns why a rule's request, which has not started, no longer fits its object.
pub async fn why_outdated(
    healer: &Healer,
    group: &Group,
    execution: &RuleExecution,
    request: &Request,
) -> Result<Option<&'static str>> {
    const GONE: &str = "its object is gone";
    let target = &request.plan.target;
    let Some(uid) = target.uid.as_deref() else { return Ok(None) };
    let parameters = &request.ask.parameters;
    if request.plan.action == action_name::RESTORE
        && parameters["only"] == true
        && let Some(version) = parameters["version"].as_u64()
        && is_changed_again(&healer.ledger, target, version as u32 + 1).await?
    {
        return Ok(Some("somebody has changed these values again"));
    }
    let is_own = group.target().is_some_and(|own| own.key() == target.key());
    let release = execution.release.as_deref().filter(|_| is_own && !execution.acted);
    // Thousands of proposals can wait, so the watcher's knowledge comes first.
    if let Some(release) = release
        && healer.ledger.inventory().release_history(target).await?.runs(release)
    {
        return Ok(None);
    }
    let release = release.filter(|_| OF_ONE_RELEASE.contains(&request.plan.action.as_str()));
    Ok(match Box::pin(read(healer, target)).await {
        Some(Err(ClusterError::NotFound { missing: Missing::Object, .. })) => Some(GONE),
        Some(Ok(object)) if object["metadata"]["uid"] != uid => Some(GONE),
        Some(Ok(object)) if release.is_some_and(|release| release != release_of(healer, &object)) => {
            Some("the workload has another release now")
        }
        _ => None,
    })
}

/// Returns `None` for an unknown cluster or kind, and without an answer in time.
async fn read(healer: &Healer, target: &Target) -> Option<std::result::Result<Value, ClusterError>> {
    let cluster = healer.clusters.get(&target.cluster).ok()?;
    let object = owner::object(target.namespace.as_deref(), &target.kind, &target.name)?;
    tokio::time::timeout(TIMEOUT, cluster.get_with_template(&object)).await.ok()
}

fn release_of(healer: &Healer, workload: &Value) -> String {
    let uid = workload["metadata"]["uid"].as_str().unwrap_or_default();
    release_digest(healer.ledger.keys(), uid, cluster::objects::template(workload))
}
