//! `run-job` creates a Job from a CronJob, like `kubectl create job --from`, or runs a Job again.

use super::effect::{Diff, Effect};
use super::prelude::*;
use cluster::objects::text;
use cluster::views::Workload;
use cluster::{CRON_JOBS, ClusterError, JOBS};
use model::{Kind, RequestId, kinds};
use serde_json::Map;

/// Maximum length of a Job's name. The name becomes a pod label, which has this limit.
const LONGEST_NAME: usize = 63;
/// Time limit in seconds for a Job without a deadline.
const USUAL_S: u64 = 3600;
const MAX_JOBS: u32 = 5_000;
/// Minimum seconds for which a finished Job exists, so that Petrel sees its result.
const SEEN_S: u64 = 60;
/// A Job that repeats another one has this annotation with the name of the first Job.
pub const RUN_OF: &str = "petrel.dev/run-of";

pub struct RunJob;

const DEFINITION: Definition = Definition {
    name: "run-job",
    about: "Run a CronJob now, or a Job again",
    targets: Targets { kinds: kinds![CronJob, Job].names, refusal: "is not a job", many: false },
    parameters: &[Parameter::option("unless-running", ValueKind::Switch, "Do nothing if it is running")],
    example: "run-job cj/nightly-report -n shop -c prod-eu --why \"last night's failed\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get], &[CRON_JOBS]),
        (&[Get, List, Create], &[JOBS]),
        (&[List], &[PODS, QUOTAS, LIMIT_RANGES]),
    ],
};

#[derive(Deserialize)]
struct Parameters {
    #[serde(default)]
    unless_running: bool,
}

impl Action for RunJob {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let source = &subject.object;
    let name = job_name(&subject.reference.name, context.request);
    let object = Kind::Job.object(subject.reference.namespace.as_deref(), &name);
    let Parameters { unless_running } = read_parameters(context.parameters)?;
    let original = &subject.workload;
    let cron_job = cron_job_of(&subject.cluster, original).await?;
    let body = if original.kind == Kind::CronJob {
        from_cron_job(source, &name)
    } else {
        let mut job = rerun_manifest(source, &name, first_run(original));
        if let Some(cron_job) = &cron_job {
            set_owner(&mut job, cron_job);
        }
        job
    };
    let pods = original.parallelism;
    let verify = verify_job(&object, &body["spec"]);
    let mut blast = super::effect::scaled(0, pods);
    if original.is_paused {
        blast.notes.push(Note::Suspended { job: subject.kind_and_name() });
    }
    let jobs =
        subject.cluster.list("batch/v1", "Job", object.namespace.as_deref(), None, None, MAX_JOBS + 1).await;
    // All Jobs of a CronJob are runs of the same work.
    let (kind, work) = cron_job
        .as_ref()
        .map_or((subject.reference.kind.as_str(), source), |owner| (Kind::CronJob.name(), owner));
    let owner =
        cron_job.as_ref().map_or_else(|| original.clone(), |owner| Workload::of(Kind::CronJob, owner));
    let is_cut = jobs.as_ref().is_ok_and(|jobs| jobs.len() > MAX_JOBS as usize);
    match jobs.map(|jobs| running(&owner, original, &jobs)) {
        Ok(running) if running.is_empty() && is_cut => {
            let why = Note::TooManyJobs { most: MAX_JOBS };
            if unless_running {
                return Err(PlanError::Invalid(format!("{why}; delete finished Jobs")));
            }
            blast.notes.push(why);
        }
        Ok(running) if running.is_empty() => {}
        Ok(running) if unless_running => {
            return Err(PlanError::Nothing(format!(
                "{kind} {} is already running: {}",
                owner.name(),
                running.join(", ")
            )));
        }
        Ok(running) => {
            let policy = text(work, "/spec/concurrencyPolicy");
            blast.notes.push(Note::JobRuns { runs: running.join(", "), is_forbidden: policy == "Forbid" });
        }
        Err(ClusterError::Forbidden { .. }) if !unless_running => {
            blast.notes.push(Note::JobsUnread);
        }
        Err(error) => return Err(error.into()),
    }
    super::room::quota::warn_of_pods_of(&subject.cluster, &object, [&Value::Null, &body], &mut blast).await;
    let created = subject.cluster.try_create(&object, &body).await?;
    let summary = format!("run {} as Job {name}", subject.kind_and_name());
    let secrets = crate::secrets::read(&subject.cluster, &[source]).await;
    Ok(Diff::hiding(&Effect::creation(&object, &without_generated(created)), &secrets).added_to(Plan {
        steps: vec![Step::Create { object: object.clone(), body }],
        blast,
        risk: Risk::Medium,
        verify,
        ..subject.blank_plan(&context, summary)
    }))
}

/// Returns the verification that waits for the end of a Job with this spec.
pub(super) fn verify_job(job: &ObjectRef, spec: &Value) -> Verify {
    let within_s = spec["activeDeadlineSeconds"].as_u64().unwrap_or(USUAL_S).min(24 * 3600) as u32 + 60;
    Verify { conditions: vec![Condition::JobComplete { object: job.clone() }], within_s }
}

/// Makes sure that a finished Job exists until Petrel has read its result.
pub(super) fn keep_result(spec: &mut Value) {
    if let Some(ttl) =
        spec.get_mut("ttlSecondsAfterFinished").filter(|ttl| ttl.as_u64().is_some_and(|ttl| ttl < SEEN_S))
    {
        *ttl = SEEN_S.into();
    }
}

/// Returns the CronJob that owns a Job, if it exists and the requester may read it.
async fn cron_job_of(cluster: &cluster::Cluster, job: &Workload) -> Result<Option<Value>> {
    let owner = job.metadata.owner_references.iter().flatten().find(|owner| owner.kind == Kind::CronJob);
    let Some(owner) = owner else { return Ok(None) };
    match cluster.find(&Kind::CronJob.object(job.namespace(), &owner.name)).await {
        Ok(found) => Ok(found.filter(|found| Workload::of(Kind::CronJob, found).uid() == Some(&owner.uid))),
        Err(ClusterError::Forbidden { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the names of running Jobs that `work` owns, or that repeat the Job `source`.
/// Includes Jobs that people started, which are not in a CronJob's `status.active`.
fn running(work: &Workload, source: &Workload, jobs: &[Value]) -> Vec<String> {
    let is_running = |job: &Workload| {
        let has = |name| job.condition(name).is_some_and(|condition| condition.status == "True");
        // `kubectl create job --from` makes the CronJob an owner, but not the controller.
        let is_run =
            job.metadata.owner_references.iter().flatten().any(|owner| work.uid() == Some(&owner.uid))
                || source.kind == Kind::Job && first_run(job) == first_run(source);
        is_run && !has("Complete") && !has("Failed")
    };
    let jobs = jobs.iter().map(|job| Workload::of(Kind::Job, job));
    jobs.filter(is_running).map(|job| job.name().to_string()).collect()
}

/// Returns the name of the first Job if this Job repeats one, or else its own name.
fn first_run(job: &Workload) -> &str {
    job.annotation(RUN_OF).unwrap_or(job.name())
}

/// Returns a name that depends on the request, so that a repeated step creates no second Job.
fn job_name(source: &str, request: RequestId) -> String {
    let tail = request.short();
    let room = LONGEST_NAME - tail.len() - 1;
    let head: String = source.chars().take(room).collect();
    format!("{}-{tail}", head.trim_end_matches(['-', '.']))
}

fn from_cron_job(cron_job: &Value, name: &str) -> Value {
    let template = &cron_job["spec"]["jobTemplate"];
    let mut annotations = template["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.insert("cronjob.kubernetes.io/instantiate".into(), "manual".into());
    let mut metadata = metadata(cron_job, name);
    metadata.insert("annotations".into(), Value::Object(annotations));
    if template["metadata"]["labels"].is_object() {
        metadata.insert("labels".into(), template["metadata"]["labels"].clone());
    }
    let spec = startable(&template["spec"]);
    let mut job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    set_owner(&mut job, cron_job);
    job
}

/// Makes a CronJob the owner of a new Job, so that the Job counts as one of its runs.
fn set_owner(job: &mut Value, cron_job: &Value) {
    // A CronJob with a history limit of 0 would delete the finished Job before Petrel reads its
    // result. In that case, do not make the CronJob the Job's controller, and let the Job delete
    // itself.
    let limits = ["successfulJobsHistoryLimit", "failedJobsHistoryLimit"];
    let is_kept = limits.iter().all(|limit| cron_job["spec"][*limit] != 0);
    // Leave out `blockOwnerDeletion`, which needs a permission for `cronjobs/finalizers`.
    let owner = json!({"apiVersion": "batch/v1", "kind": Kind::CronJob.name(), "name": cron_job["metadata"]["name"], "uid": cron_job["metadata"]["uid"], "controller": is_kept});
    job["metadata"]["ownerReferences"] = json!([owner]);
    if !is_kept && job["spec"]["ttlSecondsAfterFinished"].is_null() {
        job["spec"]["ttlSecondsAfterFinished"] = SEEN_S.into();
    }
}

/// Returns a spec for a Job that starts at once, and exists until Petrel has read its result.
fn startable(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(spec) = spec.as_object_mut() {
        spec.remove("suspend");
    }
    keep_result(&mut spec);
    spec
}

/// Removes the labels and the selector that the server generated for the first Job.
fn rerun_manifest(job: &Value, name: &str, first_run: &str) -> Value {
    let mut metadata = metadata(job, name);
    metadata.insert("annotations".into(), json!({RUN_OF: first_run}));
    let mut labels = job["metadata"]["labels"].clone();
    drop_generated_labels(&mut labels);
    if labels.as_object().is_some_and(|labels| !labels.is_empty()) {
        metadata.insert("labels".into(), labels);
    }
    let mut spec = startable(&job["spec"]);
    if let Some(spec) = spec.as_object_mut() {
        for field in ["selector", "manualSelector"] {
            spec.remove(field);
        }
    }
    if let Some(labels) = spec.pointer_mut("/template/metadata/labels") {
        drop_generated_labels(labels);
    }
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec})
}

fn metadata(source: &Value, name: &str) -> Map<String, Value> {
    let mut metadata = Map::new();
    metadata.insert("name".into(), name.into());
    metadata.insert("namespace".into(), source["metadata"]["namespace"].clone());
    metadata
}

/// Removes uids, because each dry run generates new ones, and two plans would never be equal.
fn without_generated(mut job: Value) -> Value {
    for metadata in ["/metadata", "/spec/template/metadata"] {
        if let Some(labels) = job.pointer_mut(&format!("{metadata}/labels")) {
            drop_generated_labels(labels);
        }
        if let Some(Value::Object(metadata)) = job.pointer_mut(metadata) {
            metadata.retain(|_, value| {
                !value.is_null() && value.as_object().is_none_or(|labels| !labels.is_empty())
            });
        }
    }
    if let Some(spec) = job["spec"].as_object_mut() {
        spec.remove("selector");
    }
    job
}

fn drop_generated_labels(labels: &mut Value) {
    if let Some(labels) = labels.as_object_mut() {
        labels.retain(|name, _| {
            !matches!(
                name.as_str(),
                "controller-uid"
                    | "batch.kubernetes.io/controller-uid"
                    | "job-name"
                    | "batch.kubernetes.io/job-name"
            )
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_name_follows_from_the_request_and_is_valid() {
        let request = RequestId::new();
        let name = job_name(&"nightly-report-".repeat(10), request);
        assert_eq!(name, job_name(&"nightly-report-".repeat(10), request));
        assert!(name.len() <= LONGEST_NAME && cluster::is_dns_label(&name), "{name}");
        assert!(name.ends_with(&request.short()));
    }

    #[test]
    fn a_job_counts_as_running_until_it_has_ended() {
        let job = |name: &str, owner: &str, run_of: Option<&str>, ended: Option<&str>| {
            let conditions = ended.map_or(json!([]), |how| json!([{"type": how, "status": "True"}]));
            let annotations = run_of.map_or(json!({}), |first| json!({RUN_OF: first}));
            json!({"kind": "Job", "metadata": {"name": name, "ownerReferences": [{"apiVersion": "batch/v1", "kind": "CronJob", "name": owner, "uid": owner}], "annotations": annotations}, "status": {"conditions": conditions}})
        };
        let jobs = [
            job("scheduled", "cj", None, None),
            job("by-hand", "cj", None, None),
            job("done", "cj", None, Some("Complete")),
            job("broken", "cj", None, Some("Failed")),
            job("migrate", "other", None, Some("Complete")),
            job("migrate-2", "other", Some("migrate"), None),
        ];
        let cron_job = json!({"kind": "CronJob", "metadata": {"name": "nightly", "uid": "cj"}});
        let running = |work, source, jobs| {
            running(&Workload::read(work).unwrap(), &Workload::read(source).unwrap(), jobs)
        };
        assert_eq!(running(&cron_job, &cron_job, &jobs), ["scheduled", "by-hand"]);
        assert_eq!(running(&jobs[4], &jobs[4], &jobs), ["migrate-2"], "it is run once more");
        assert_eq!(running(&jobs[5], &jobs[5], &jobs), ["migrate-2"]);
        assert!(running(&jobs[2], &jobs[2], &jobs).is_empty());
    }

    #[test]
    fn a_job_starts_at_once_and_stays_until_its_result_is_read() {
        let spec = json!({"suspend": true, "ttlSecondsAfterFinished": 0, "backoffLimit": 2});
        let cron_job = json!({"metadata": {"name": "nightly"}, "spec": {"jobTemplate": {"spec": spec}}});
        let wanted = json!({"ttlSecondsAfterFinished": 60, "backoffLimit": 2});
        assert_eq!(from_cron_job(&cron_job, "x")["spec"], wanted);
    }

    #[test]
    fn a_copy_of_a_job_has_no_fields_of_its_first_run() {
        let job = json!({"metadata": {"name": "x", "namespace": "shop", "uid": "1", "labels": {"job-name": "x", "app": "report"}},
            "spec": {"selector": {"matchLabels": {"controller-uid": "1"}}, "backoffLimit": 2,
                "template": {"metadata": {"labels": {"controller-uid": "1", "batch.kubernetes.io/job-name": "x", "app": "report"}}, "spec": {"restartPolicy": "Never"}}}});
        assert_eq!(
            rerun_manifest(&job, "x-2", "x"),
            json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "x-2", "namespace": "shop", "annotations": {RUN_OF: "x"}, "labels": {"app": "report"}},
                "spec": {"backoffLimit": 2, "template": {"metadata": {"labels": {"app": "report"}}, "spec": {"restartPolicy": "Never"}}}})
        );
    }
}
