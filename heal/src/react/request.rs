//! Converts a step of a rule to a request for the gate.

use super::audit::matched_name;
use crate::healer::Healer;
use crate::rules::ANY;
use actions::catalogue::{Catalogue, CurrentRelease, PlanError, current_release, rollback_revision};
use actions::watcher::ProblemKind;
use cluster::{Clusters, by_word, owner};
use jiff::{SignedDuration, Timestamp};
use language::action_of;
use ledger::Result;
use model::event::Event;
use model::incident::{Alert, Incident, RuleExecution};
use model::{Kind, Target, action_name};
use serde_json::{Map, Value};

/// How far the clock of a cluster may be ahead of the clock of an alert's source.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);
/// A release that has run this long before a problem is probably not its cause.
const PROVEN_AFTER: SignedDuration = SignedDuration::from_hours(24);
/// An alert that begins this long after its incident counts as a separate problem.
const SEPARATE_AFTER: SignedDuration = SignedDuration::from_hours(1);
/// The alerts of kube-prometheus that one failing pod can cause.
const POD_ALERTS: [&str; 5] = [
    "KubePodCrashLooping",
    "KubePodNotReady",
    "KubeContainerWaiting",
    "KubeDeploymentReplicasMismatch",
    "KubeStatefulSetReplicasMismatch",
];

#[derive(Clone, Debug, PartialEq)]
pub struct StepRequest {
    pub action: &'static str,
    pub parameters: Value,
    pub target: Target,
    /// The command that a person would type for the same action.
    pub line: String,
    /// How Petrel has computed the numbers of the request.
    pub basis: Option<String>,
}

/// Converts a step to an action with its target and parameters. Errors are messages for users.
pub async fn build_step_request(
    catalogue: &Catalogue,
    clusters: &Clusters,
    step: &str,
    target: Option<&Target>,
    parameters: &Map<String, Value>,
) -> Result<StepRequest, PlanError> {
    let target = target.ok_or_else(|| PlanError::Invalid(format!("`{step}` needs a target")))?;
    let runbook = catalogue.action(&step.replace('_', "-")).filter(|action| action.is_runbook());
    let kind = match (target.kind.as_str(), runbook) {
        (ANY, Some(runbook)) => runbook.definition().targets.kinds[0],
        (ANY, None) => kind_of(clusters, target).await?,
        (kind, _) => kind,
    };
    let named = format!("{kind}/{}", target.name);
    let (action, parameters) = action_of(catalogue, step, &named, parameters).map_err(PlanError::Invalid)?;
    let (named, parameters) =
        action.read(&named, &parameters).map_err(|why| PlanError::Invalid(why.into()))?;
    let is_namespaced = by_word(&named.kind.to_ascii_lowercase()).is_none_or(Kind::is_namespaced);
    if is_namespaced && target.namespace.is_none() {
        let why = format!("the event names no namespace for {} {}", named.kind, named.name);
        return Err(PlanError::Invalid(why));
    }
    let namespace = target.namespace.as_deref().filter(|_| is_namespaced);
    let target = Target::new(target.cluster.as_str(), namespace, named.kind, named.name);
    let line = action.definition().line(&target, &parameters);
    Ok(StepRequest { action: action.name(), parameters, target, line, basis: None })
}

/// Returns why a person must approve the step, if it rolls back a release that may not be the cause
/// of the problem. A newer release may be the fix. A much older one may suffer from another outage.
/// Fails if the rollback would lead to a revision that was bad.
pub async fn rollback_approval_reason(
    healer: &Healer,
    incident: &Incident,
    execution: &RuleExecution,
    asked: &StepRequest,
) -> Result<Option<String>, PlanError> {
    if asked.action != action_name::ROLLBACK || !asked.parameters["to"].is_null() {
        return Ok(None);
    }
    let cluster = healer.clusters.get(&asked.target.cluster)?;
    Box::pin(rollback_revision(&cluster, Some(&healer.ledger), &asked.target)).await?;
    let alerts = alerts_or_fallback(healer.ledger.incidents().alerts(incident.id).await)?;
    let name = matched_name(incident, execution);
    let first = alerts.iter().filter(|(alert, _)| alert.name == name).map(|(alert, _)| alert.since).min();
    let began = problem_start(incident.times.began, first);
    let CurrentRelease { first_run, is_serving } = current_release(&cluster, &asked.target).await?;
    let why = match first_run.map(|released| began.duration_since(released)) {
        _ if is_serving && reports_failing_pods(name) => {
            "other pods run the current release, so it may not be the cause"
        }
        Some(age) if age > PROVEN_AFTER => {
            "the current release is more than a day older than the incident, so it may not be the cause"
        }
        Some(age) if age >= -CLOCK_SKEW => return Ok(None),
        _ => "the current release is newer than the incident, so the rollback may restore the faulty one",
    };
    Ok(Some(why.into()))
}

/// Whether an alert says that pods do not run. Ready pods of the same release speak against the
/// release as its cause, whereas they can still answer with errors.
fn reports_failing_pods(alert: &str) -> bool {
    POD_ALERTS.contains(&alert) || ProblemKind::ALL.iter().any(|kind| kind.name() == alert)
}

/// Returns no alerts after a permanent error of the database, because a retry cannot help. The
/// problem then starts with its incident, so more rollbacks need approval, never fewer.
fn alerts_or_fallback(alerts: Result<Vec<(Alert, Event)>>) -> Result<Vec<(Alert, Event)>, PlanError> {
    match alerts {
        Ok(alerts) => Ok(alerts),
        Err(error) if error.is_transient() => Err(PlanError::Unavailable(error.to_string())),
        Err(error) => {
            tracing::error!(%error, "cannot read the alerts for a rollback; using the start of the incident");
            Ok(Vec::new())
        }
    }
}

/// Returns the start time of a rule's problem. This is the start of the incident, unless
/// the rule's own alert began much later. An unrelated alert can keep an incident open for days.
fn problem_start(incident_began: Timestamp, alert_began: Option<Timestamp>) -> Timestamp {
    let is_separate = |began: &Timestamp| began.duration_since(incident_began) > SEPARATE_AFTER;
    alert_began.filter(is_separate).unwrap_or(incident_began)
}

/// Returns the kind of a workload that a rule gives only by name.
/// Fails if several workloads have this name.
pub(super) async fn kind_of(clusters: &Clusters, target: &Target) -> Result<&'static str, PlanError> {
    let cluster = clusters.get(&target.cluster)?;
    let namespace = target.namespace.as_deref();
    let kinds = owner::workload_kinds_named(&cluster, namespace, &target.name).await?;
    match &kinds[..] {
        [kind] => Ok(*kind),
        [] => Err(PlanError::NotFound(format!(
            "there is no Deployment, StatefulSet, DaemonSet, CronJob or Job {} in {}",
            target.name,
            namespace.unwrap_or("the cluster")
        ))),
        several => Err(PlanError::Invalid(format!(
            "{} is the name of a {}; write the kind, such as \"deploy/{}\"",
            target.name,
            several.join(" and a "),
            target.name
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::LedgerError;
    use serde_json::json;
    use std::io;

    async fn line(step: &str, kind: &str, parameters: Value) -> Result<String, String> {
        let target = Target::new("prod", Some("shop"), kind, "x");
        let parameters = parameters.as_object().cloned().unwrap_or_default();
        let (catalogue, clusters) = (capacity::catalogue(), Clusters::new(Vec::new()));
        let asked = build_step_request(&catalogue, &clusters, step, Some(&target), &parameters).await;
        asked.map(|asked| asked.line).map_err(|error| error.to_string())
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

    #[test]
    fn an_alert_that_joins_an_old_incident_is_a_new_problem() {
        let at = |minute: i64| Timestamp::from_second(minute * 60).unwrap();
        assert_eq!(problem_start(at(0), Some(at(61))), at(61));
        assert_eq!(problem_start(at(0), Some(at(15))), at(0));
        assert_eq!(problem_start(at(0), None), at(0));
    }

    #[test]
    fn only_a_transient_error_of_the_database_delays_a_rollback() {
        let source = io::Error::from(io::ErrorKind::ConnectionReset).into();
        let transient = LedgerError::Sql { what: "read alerts", source };
        assert!(alerts_or_fallback(Err(transient)).is_err_and(|error| error.is_unavailable()));
        let permanent = LedgerError::Corrupt { what: "read alerts", why: "a test".into() };
        assert!(alerts_or_fallback(Err(permanent)).is_ok_and(|alerts| alerts.is_empty()));
    }

    #[tokio::test]
    async fn an_invalid_step_is_refused_with_the_reason() {
        let why = async |step: &str, parameters: Value| line(step, "Pod", parameters).await.unwrap_err();
        assert_eq!(line("drill", "Deployment", json!({})).await.unwrap_err(), "drill needs fault");
        assert!(why("rotate_logs", json!({"files": "/var/*/x.log"})).await.contains("no *, ? or .."));
        assert!(why("restart", json!({})).await.contains("a Pod cannot be restarted"));
    }
}
