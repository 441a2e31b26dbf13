//! `rotate-logs` frees the space that log files use, in containers or on the machine of a node.
//! Like logrotate with `copytruncate`, it compresses and empties the log, and removes old files.
//!
//! Emptied and removed files are lost, so the action must be sure that a file is a log.
//! Petrel rotates logs only in folders that the configuration allows, and follows no links.
//! Petrel changes only files whose name and content look like a log (`choose::is_log`, [`CHECK`]).
//! A plan contains the inode of each file, so that a new file with the same name stays unchanged.

mod choose;
#[cfg(test)]
mod script_tests;

use super::effect::{Diff, workload_of_pod};
use super::{parameter::check_name, prelude::*};
use choose::{FileJob, Glob};
use cluster::host::rotation::{CHECK, LIST, ROTATE, command, is_in};
use cluster::views::{OfKind, Pod};
use cluster::{Cluster, ClusterError, NODES, POD_EXEC, Permit, by_word, host};
use connect::host::{ExecLimits, ExecOutput};
use connect::outside::CallError;
use model::{EffectVerb, Kind, kinds};
use std::time::Duration;

const MAX_PODS: usize = 20;
/// Maximum number of files in one pod that a plan may change.
const MAX_FILES: usize = 200;
const LISTING: ExecLimits = ExecLimits { takes: Duration::from_secs(5), prints: 256 << 10 };
/// How long the plan waits for a pod that is not ready, if there are other pods.
const UNREADY_POD_TIMEOUT: Duration = Duration::from_secs(6);
/// Time limit of the action in seconds.
const WITHIN_S: u32 = 300;

pub struct RotateLogs;

const DEFINITION: Definition = Definition {
    name: "rotate-logs",
    about: "Compress and empty log files in containers or on the machine of a node, and remove old ones",
    targets: Targets {
        kinds: kinds![Deployment, StatefulSet, DaemonSet, Rollout, Pod, Node].names,
        refusal: "has no container that runs",
        many: false,
    },
    parameters: &[
        Parameter::after_target(
            "files",
            ValueKind::Text,
            "A folder and a pattern with * and ?: /var/log/app/*.log",
        ),
        Parameter::option("keep", ValueKind::Count(1..=1000), "Older files of each log to keep").or("7"),
        Parameter::option("container", ValueKind::Text, "Which container; needed if there are several"),
    ],
    example: "rotate-logs deploy/checkout /var/log/app/*.log --keep 7 -n shop -c prod-eu --why \"disk is full\"",
    // A healing rule must `verify` an action that declares a high risk. That is needless here,
    // because the commands report their own success. The policy uses the risk of the plan, which
    // is high because files are lost.
    risk: Risk::Medium,
    rights: &[
        (&[Get], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS, NODES]),
        (&[Get, List], &[PODS]),
        // Opening a WebSocket requires the verb `get`, and since Kubernetes 1.35 also `create`.
        (&[Get, Create], &[POD_EXEC]),
    ],
};

#[derive(Deserialize)]
struct RotateLogsParameters {
    files: String,
    keep: usize,
    container: Option<String>,
}

impl Action for RotateLogs {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let RotateLogsParameters { files, container, .. } = read_parameters(parameters)?;
        Glob::parse(&files).map_err(|why| ArgumentError::at(&files, why))?;
        check_name(container.as_deref(), "container")
    }

    /// Without SSH, each of the two commands on a machine starts a pod.
    fn planning_needs(&self, target: &model::Target) -> Duration {
        let is_node = by_word(&target.kind).is_some_and(|kind| kind == Kind::Node);
        if is_node { Duration::from_secs(45) } else { Duration::ZERO }
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(plan(context))
    }
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let RotateLogsParameters { files, keep, container } = read_parameters(context.parameters)?;
    let glob = Glob::parse(&files).map_err(PlanError::Invalid)?;
    allowed(&glob.folder, &context)?;
    let subject = LiveTarget::read(&context).await?;
    let places = places(&subject, container.as_deref()).await?;
    let has_ready_place = places.iter().any(|place| place.is_ready);
    let chosen = places.iter().map(|place| {
        let choosing = choose(&subject.cluster, place, &glob, keep);
        async move {
            if place.is_ready || !has_ready_place {
                return choosing.await.map(Some);
            }
            // The pod's node may be down. That must not prevent the rotation in the other pods.
            match tokio::time::timeout(UNREADY_POD_TIMEOUT, choosing).await {
                Ok(Err(PlanError::Cluster(error))) if error.is_unavailable() => Ok(None),
                Ok(chosen) => chosen.map(Some),
                Err(_) => Ok(None),
            }
        }
    });
    let chosen = futures::future::try_join_all(chosen).await?;
    let stamp = context.at.strftime("%Y%m%dT%H%M%SZ").to_string();
    let (mut steps, mut diff, mut notes) = (Vec::new(), String::new(), Vec::new());
    let (mut removed, mut emptied) = (0, 0);
    for (place, chosen) in places.iter().zip(&chosen) {
        let words = place.words();
        let Some(Chosen { jobs, left, .. }) = chosen else {
            notes.push(Note::PodLeftOut { place: words.to_string() });
            continue;
        };
        for name in left {
            notes.push(Note::NoText { place: words.to_string(), file: printable_name(name).to_string() });
        }
        if jobs.is_empty() {
            continue;
        }
        let at = match &place.container {
            Some(container) => format!("in container {container} of {words}"),
            None => format!("on {words}"),
        };
        diff.push_str(&format!("@@ {} {at} @@\n", glob.folder));
        let mut freed = 0;
        for job in jobs {
            let name = printable_name(job.name());
            freed += job.size();
            match job {
                FileJob::Remove(_) => {
                    removed += 1;
                    diff.push_str(&format!("-{name}\n"));
                }
                FileJob::Rotate(_) => {
                    emptied += 1;
                    diff.push_str(&format!("+{name}.{stamp}.gz\n!{name} is emptied\n"));
                }
            }
        }
        notes.push(Note::LogsFreed { place: words.to_string(), size: bytes(freed) });
        let words = std::iter::once(stamp.clone()).chain(jobs.iter().flat_map(FileJob::words));
        steps.push(place.step(command(ROTATE, &glob.folder, words)));
    }
    if steps.is_empty() {
        if let Some((silent, _)) = places.iter().zip(&chosen).find(|(_, chosen)| chosen.is_none()) {
            let why =
                format!("{} does not answer, and the other pods have nothing to rotate", silent.words());
            return Err(PlanError::Unavailable(why));
        }
        let many: usize = chosen.iter().flatten().map(|chosen| chosen.seen).sum();
        let why = match chosen.iter().flatten().find_map(|chosen| chosen.left.first()) {
            Some(name) => format!(
                "{} is left alone, because it is not text, and no other log that matches {files} has anything to rotate or remove",
                printable_name(name)
            ),
            None => format!(
                "{} has {many} files, and no log that matches {files} has anything to rotate or remove",
                glob.folder
            ),
        };
        return Err(PlanError::Nothing(why));
    }
    if emptied > 0 {
        notes.push(Note::LinesLost);
    }
    let at = match (subject.reference.kind.as_str(), steps.len()) {
        ("Node", _) => "on its machine".to_string(),
        (_, 1) => "in 1 pod".into(),
        (_, pods) => format!("in {pods} pods"),
    };
    let summary = format!(
        "rotate logs of {}: compress and empty {emptied}, remove {removed}, {at}",
        subject.kind_and_name()
    );
    let workload = match subject.reference.kind.as_str() {
        "Pod" => workload_of_pod(&Pod::from(&subject.object)),
        _ => Some(subject.reference.clone()),
    };
    let commands: Diff =
        steps.iter().filter_map(Step::object).map(|pod| Diff::unshown(EffectVerb::Exec, pod)).collect();
    Ok(Plan {
        diff,
        effects: commands.of_workload(workload).effects,
        steps,
        blast: BlastRadius { pods: 0, total_pods: places.len() as u32, notes, ..BlastRadius::default() },
        // Removed and emptied files cannot be restored.
        risk: Risk::High,
        // The plan needs no conditions, because the rotation commands report whether they worked.
        verify: Verify { conditions: Vec::new(), within_s: WITHIN_S },
        ..subject.blank_plan(&context, summary)
    })
}

/// The place where logs are rotated: in a container of a pod, or on the machine of a node.
struct LogLocation {
    object: ObjectRef,
    container: Option<String>,
    /// False for a pod that is not ready.
    is_ready: bool,
}

impl LogLocation {
    /// Returns a description such as `pod checkout-7`.
    fn words(&self) -> String {
        format!("{} {}", self.object.kind.to_ascii_lowercase(), self.object.name)
    }

    async fn run(&self, cluster: &Cluster, command: &[String]) -> Result<ExecOutput, ClusterError> {
        let Some(container) = &self.container else {
            let done =
                host::run(cluster, &Permit::for_command(), &self.object.name, command, LISTING, None).await;
            return done.map_err(|error| match error {
                CallError::Failed(message) => ClusterError::Command { message },
                // The connection failed, so a later attempt can succeed.
                CallError::NotSent(message) | CallError::Lost(message) => {
                    ClusterError::Other { cluster: cluster.name().into(), message, status: None }
                }
            });
        };
        cluster.exec(&Permit::for_command(), &self.object, Some(container), command, LISTING).await
    }

    fn step(&self, command: Vec<String>) -> Step {
        match &self.container {
            Some(container) => {
                Step::Exec { object: self.object.clone(), container: container.clone(), command }
            }
            None => Step::OnHost { node: self.object.clone(), command, at_once: 1 },
        }
    }
}

async fn places(subject: &LiveTarget, wanted: Option<&str>) -> Result<Vec<LogLocation>> {
    if subject.reference.kind == Kind::Node {
        return match wanted {
            None => {
                Ok(vec![LogLocation { object: subject.reference.clone(), container: None, is_ready: true }])
            }
            Some(_) => {
                Err(PlanError::Invalid("--container does not apply to a node; remove the option".into()))
            }
        };
    }
    let pods = match subject.reference.kind.as_str() {
        "Pod" => vec![Pod::from(&subject.object)],
        _ => subject.pods().await?,
    };
    let mut places = Vec::new();
    for pod in pods.iter().filter(|pod| !pod.is_terminating()) {
        let container = container(pod, wanted)?;
        if pod.containers().any(|one| one.name() == container && one.is_running()) {
            let is_ready = pod.is_ready();
            places.push(LogLocation { object: pod.reference(), container: Some(container), is_ready });
        }
    }
    places.sort_by(|a, b| a.object.name.cmp(&b.object.name));
    let words = subject.kind_and_name();
    match places.len() {
        0 => Err(PlanError::Invalid(format!("{words} has no running container"))),
        count if count > MAX_PODS => Err(PlanError::Invalid(format!(
            "{words} has {count} pods, but the limit is {MAX_PODS}; name a single pod"
        ))),
        _ => Ok(places),
    }
}

/// Returns the container `wanted`, or the pod's default container, or its only container.
fn container(pod: &Pod, wanted: Option<&str>) -> Result<String> {
    let names: Vec<&str> = pod.spec.containers.iter().map(|container| container.name.as_str()).collect();
    let usual = pod.annotation("kubectl.kubernetes.io/default-container");
    let pod = pod.name();
    match (wanted.or(usual), &names[..]) {
        (Some(name), _) if names.contains(&name) => Ok(name.to_string()),
        (Some(name), _) => {
            Err(PlanError::Invalid(format!("pod {pod} has no container {name}; it has {}", names.join(", "))))
        }
        (None, [only]) => Ok((*only).to_string()),
        (None, _) => Err(PlanError::Invalid(format!(
            "say which container of pod {pod} with --container: {}",
            names.join(", ")
        ))),
    }
}

/// Fails if the configuration does not allow log rotation in this folder.
fn allowed(folder: &str, context: &PlanContext<'_>) -> Result<()> {
    let (cluster, target) = (context.cluster, context.target);
    let (folders, at, table) = match by_word(&target.kind) {
        Some(Kind::Node) => {
            (host::log_folders(cluster, &target.name)?, format!("on {}", target.name), "[[cluster.host]]")
        }
        _ => (cluster.log_folders(), format!("in cluster {}", cluster.name()), "[[cluster]]"),
    };
    if is_in(folder, folders) {
        return Ok(());
    }
    let known = if folders.is_empty() { "none".to_string() } else { folders.join(", ") };
    Err(PlanError::Invalid(format!(
        "{folder} is outside the allowed log folders {at} ({known}); if it contains only logs, add it to \
         log_folders of that {table} in petrel.toml"
    )))
}

/// The files to change in one place.
struct Chosen {
    jobs: Vec<FileJob>,
    /// Files that have the name of a log, but do not contain text.
    left: Vec<String>,
    /// Number of files in the log folder.
    seen: usize,
}

/// Lists the folder, and checks the beginning of each file that would be changed.
async fn choose(cluster: &Cluster, place: &LogLocation, glob: &Glob, keep: usize) -> Result<Chosen> {
    let run = async |script: &str, words: Vec<String>| {
        let command = command(script, &glob.folder, words.into_iter());
        let done = place.run(cluster, &command).await?;
        cluster::output_of(done).map_err(|error| match error {
            ClusterError::Command { message } => ClusterError::Command {
                message: format!("cannot list {} in {}: {message}", glob.folder, place.words()),
            },
            other => other,
        })
    };
    let found = choose::read(&run(LIST, Vec::new()).await?);
    let mut jobs = choose::choose(glob, &found, keep);
    if jobs.len() > MAX_FILES {
        let why =
            format!("{} files of {} are too many at once; use a narrower pattern", jobs.len(), place.words());
        return Err(PlanError::Invalid(why));
    }
    let texts: Vec<String> =
        jobs.iter().filter(|job| !job.is_compressed()).map(|job| job.name().to_string()).collect();
    let binary = if texts.is_empty() { String::new() } else { run(CHECK, texts).await? };
    let left: Vec<String> = binary.lines().map(String::from).collect();
    jobs.retain(|job| !left.iter().any(|name| name == job.name()));
    Ok(Chosen { jobs, left, seen: found.len() })
}

fn printable_name(name: &str) -> String {
    name.chars().take(200).flat_map(char::escape_debug).collect()
}

/// Formats a size, for example `1.5 GiB`.
fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["bytes", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut left = count as f64;
    while left >= 1024.0 && unit + 1 < UNITS.len() {
        (left, unit) = (left / 1024.0, unit + 1);
    }
    if unit == 0 { format!("{count} bytes") } else { format!("{left:.1} {}", UNITS[unit]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_a_readable_unit() {
        assert_eq!(bytes(12), "12 bytes");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(3 << 30), "3.0 GiB");
    }
}
