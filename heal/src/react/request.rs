//! Converts a step of a rule to a request for the gate.

use crate::language::action_of;
use crate::rules::ANY;
use actions::catalogue::action;
use actions::cluster::{Clusters, by_word};
use actions::owner;
use ledger::{Result, Target};
use serde_json::{Map, Value};

#[derive(Clone, Debug, PartialEq)]
pub struct StepRequest {
    pub action: &'static str,
    pub parameters: Value,
    pub target: Target,
    /// The command that a person would type for the same action.
    pub line: String,
}

/// Converts a step to an action with its target and parameters. Errors are messages for users.
pub async fn asked(
    clusters: &Clusters,
    step: &str,
    target: Option<&Target>,
    parameters: &Map<String, Value>,
) -> Result<StepRequest, String> {
    let target = target.ok_or_else(|| format!("`{step}` needs a target"))?;
    let runbook = action(&step.replace('_', "-")).filter(|action| action.is_runbook());
    let kind = match (target.kind.as_str(), runbook) {
        (ANY, Some(runbook)) => runbook.definition().targets.kinds[0],
        (ANY, None) => kind_of(clusters, target).await?,
        (kind, _) => kind,
    };
    let named = format!("{kind}/{}", target.name);
    let (action, parameters) = action_of(step, &named, parameters)?;
    let (named, parameters) = action.read(&named, &parameters)?;
    let is_namespaced = by_word(&named.kind.to_ascii_lowercase()).is_none_or(|kind| kind.namespaced);
    if is_namespaced && target.namespace.is_none() {
        return Err(format!("the event names no namespace for {} {}", named.kind, named.name));
    }
    let namespace = target.namespace.as_deref().filter(|_| is_namespaced);
    let target = Target::new(target.cluster.as_str(), namespace, named.kind, named.name);
    let line = action.definition().line(&target, &parameters);
    Ok(StepRequest { action: action.name(), parameters, target, line })
}

/// Returns the kind of a workload that a rule gives only by name.
/// Fails if several workloads have this name.
async fn kind_of(clusters: &Clusters, target: &Target) -> Result<&'static str, String> {
    let cluster = clusters.get(&target.cluster).map_err(|error| error.to_string())?;
    let namespace = target.namespace.as_deref();
    let kinds = owner::called(&cluster, namespace, &target.name).await.map_err(|error| error.to_string())?;
    match &kinds[..] {
        [kind] => Ok(*kind),
        [] => Err(format!(
            "there is no Deployment, StatefulSet, DaemonSet, CronJob or Job {} in {}",
            target.name,
            namespace.unwrap_or("the cluster")
        )),
        several => Err(format!(
            "{} is the name of a {}; write the kind, such as \"deploy/{}\"",
            target.name,
            several.join(" and a "),
            target.name
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    async fn line(step: &str, kind: &str, parameters: Value) -> Result<String, String> {
        let target = Target::new("prod", Some("shop"), kind, "x");
        let parameters = parameters.as_object().cloned().unwrap_or_default();
        asked(&Clusters::new(Vec::new()), step, Some(&target), &parameters).await.map(|asked| asked.line)
    }

    #[tokio::test]
    async fn a_request_of_a_rule_has_the_command_that_people_would_type() {
        for (step, kind, parameters, typed) in [
            (
                "scale",
                "sts",
                json!({"replicas": "+2", "max": 12}),
                "scale statefulset/x +2 --max 12 -n shop -c prod",
            ),
            (
                "scale_up",
                "CronJob",
                json!({"replicas": 1}),
                "run-job cronjob/x --unless-running -n shop -c prod",
            ),
            ("scale_nodes", "pool", json!({"nodes": 5}), "scale-nodes pool/x 5 -n shop -c prod"),
            ("drill", "Node", json!({"fault": "node-pressure"}), "drill node-pressure node/x -c prod"),
        ] {
            assert_eq!(line(step, kind, parameters).await.as_deref(), Ok(typed));
        }
    }

    #[tokio::test]
    async fn an_invalid_step_is_refused_with_the_reason() {
        let why = async |step: &str, parameters: Value| line(step, "Pod", parameters).await.unwrap_err();
        assert_eq!(line("drill", "Deployment", json!({})).await.unwrap_err(), "drill needs fault");
        assert!(why("rotate_logs", json!({"files": "/var/*/x.log"})).await.contains("without *, ? and .."));
        assert!(why("restart", json!({})).await.contains("a Pod cannot be restarted"));
    }
}
