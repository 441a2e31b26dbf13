//! `retry_job` runs a failed Job again, once.

use super::{ComputedStep, StepTarget};
use actions::catalogue::{PlanError, RUN_OF};
use cluster::views::{Listing, View, Workload};
use model::Kind;
use serde_json::json;

pub(super) async fn retry(at: &StepTarget) -> Result<ComputedStep, PlanError> {
    let job = at.workload().await?;
    if job.kind != Kind::Job {
        return Err(PlanError::Invalid(format!("{} {} is not a Job", at.target.kind, job.name())));
    }
    let is_later_run = |other: &Workload| is_later_run(&job, other);
    let later = at.cluster.views_where("batch/v1", "Job", Listing::of(job.namespace()), is_later_run).await?;
    if let Some(why) = objection(&job, &later.complete()?) {
        return Err(PlanError::Nothing(why));
    }
    let parameters = json!({ "unless_running": true });
    Ok(ComputedStep::new("run_job", &at.target, parameters, "its only retry".into()))
}

/// Whether `other` repeats the Job, or is a newer run of the same CronJob.
fn is_later_run(job: &Workload, other: &Workload) -> bool {
    let schedule = |job: &Workload| job.controller().map(|owner| owner.uid.clone());
    let is_newer = other.created_at() > job.created_at();
    other.annotation(RUN_OF) == Some(job.name())
        || is_newer && schedule(job).is_some() && schedule(job) == schedule(other)
}

/// Returns why the Job must not run again. `later` are its later runs.
fn objection(job: &Workload, later: &[Workload]) -> Option<String> {
    match later.first() {
        _ if job.annotation(RUN_OF).is_some() => Some(format!("Job {} is itself a retry", job.name())),
        Some(other) => Some(format!("Job {} has run after Job {}", other.name(), job.name())),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn job(name: &str, hour: u8, schedule: Option<&str>, annotations: Value) -> Workload {
        let owner = |uid| json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": uid, "uid": uid, "controller": true});
        let metadata = json!({
            "name": name, "creationTimestamp": format!("2026-03-01T0{hour}:00:00Z"),
            "annotations": annotations, "ownerReferences": Vec::from_iter(schedule.map(owner)),
        });
        Workload::of(Kind::Job, &json!({ "metadata": metadata }))
    }

    #[test]
    fn a_job_runs_again_only_if_nothing_has_run_since() {
        let failed = job("report-2", 2, Some("report"), json!({}));
        let retry = job("report-2-x", 3, None, json!({RUN_OF: "report-2"}));
        for (other, expected) in [
            (failed.clone(), false),
            (job("report-1", 1, Some("report"), json!({})), false),
            (job("report-3", 3, Some("report"), json!({})), true),
            (job("backup-3", 3, Some("backup"), json!({})), false),
            (retry.clone(), true),
        ] {
            assert_eq!(is_later_run(&failed, &other), expected, "{}", other.name());
        }
        assert!(!is_later_run(&job("a", 1, None, json!({})), &job("b", 2, None, json!({}))));
        assert!(objection(&failed, &[]).is_none() && objection(&retry, &[]).is_some());
        assert!(objection(&failed, &[retry]).is_some());
    }
}
