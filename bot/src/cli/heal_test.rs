//! `petrel heal test FILE` without an event runs the runbooks of a file on a simulated cluster. The
//! policy, the database and the workers are those of `petrel serve`.

use super::{output::print, rules};
use crate::app::App;
use crate::cards::draw;
use crate::commands::answer::answer_line;
use crate::commands::reply::Reply;
use crate::config::Config;
use crate::{database, serve};
use actions::catalogue::{catalogue, load_runbooks};
use actions::cluster::Cluster;
use actions::policy::{Policy, PolicyHandle};
use actions::rights::is_served;
use actions::runbook::{Runbook, Statement, plural};
use anyhow::{Context, Result, bail};
use axum::{Json, Router, extract::Query};
use jiff::{SignedDuration, Timestamp};
use ledger::{
    Actor, Formula, ObjectRef, PatchKind, QuestionKind, RequestId, RequestState, RequestView, Run, RunChoice,
    StepRecord, StepState,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Maximum time in seconds that a test waits for a condition of a runbook.
const LONGEST_WAIT_S: u32 = 60;
const POLL: Duration = Duration::from_millis(50);
/// Maximum time for the simulated cluster to start, and for its workloads to become ready.
const START_WITHIN: Duration = Duration::from_secs(20);
const STOP_WITHIN: Duration = Duration::from_secs(5);
const WORKLOADS: [&str; 7] =
    ["Pod", "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "CronJob"];
const TESTER: &str = "api:tester";
const APPROVER: &str = "api:approver";

/// A test case from the file `shop.test.yaml` beside `shop.heal`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// The command to test, without a cluster.
    run: String,
    /// The objects in the cluster at the start.
    #[serde(default)]
    objects: Vec<Value>,
    /// Changes that operators or people make during the run.
    #[serde(default)]
    later: Vec<Later>,
    /// Simulated PromQL results: a part of the query, and its value.
    #[serde(default)]
    promql: BTreeMap<String, f64>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Later {
    after: SignedDuration,
    /// The complete object, or only its new fields.
    object: Value,
}

/// Tests the runbooks of a file. Returns an error exit code if a run does not succeed.
pub async fn run(file: &Path) -> Result<ExitCode> {
    let Some(rules) = rules::load(&[rules::file(file)?])? else { return Ok(ExitCode::FAILURE) };
    if rules.runbooks.is_empty() {
        bail!("{} has no runbooks. To test its rules, add --event FILE", file.display());
    }
    let beside = file.with_extension("test.yaml");
    let text = std::fs::read_to_string(&beside).with_context(|| {
        format!("cannot read the test {} (docs/RUNBOOKS.md explains it)", beside.display())
    })?;
    let cases: Vec<Case> =
        serde_saphyr::from_multiple(&text).with_context(|| format!("cannot read {}", beside.display()))?;
    let simulation = Simulation::build(&rules.runbooks, &cases).await?;
    let outcome = tokio::select! {
        outcome = simulation.run_all(&cases) => outcome,
        _ = tokio::signal::ctrl_c() => Ok(false),
    };
    simulation.remove().await?;
    Ok(if outcome? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// A simulated cluster called `test`, with its own Petrel.
struct Simulation {
    app: App,
    tasks: TaskTracker,
    database: database::OpenDatabase,
    cluster: Cluster,
    _practice: Child,
    _folder: tempfile::TempDir,
}

impl Simulation {
    async fn build(runbooks: &[Runbook], cases: &[Case]) -> Result<Simulation> {
        // If Petrel runs as root, it starts Postgres as another user, who needs access to the
        // files.
        let reachable = Permissions::from_mode(0o711);
        let folder =
            tempfile::Builder::new().permissions(reachable).tempdir().context("cannot create a folder")?;
        let kubeconfig = folder.path().join("kubeconfig");
        let practice = practice(&kubeconfig).await?;
        let answers = cases.iter().flat_map(|case| case.promql.clone()).collect();
        let text = format!(
            "[database]\nprivate = {:?}\n[policy]\nfile = \"unused\"\n[runner]\nstable_for = \"0s\"\n\
             [[cluster]]\nname = \"test\"\nkubeconfig = {kubeconfig:?}\nlabels = {{ production = \"false\" }}\n\
             [cluster.prometheus]\nurl = \"{}\"\n",
            folder.path().join("database"),
            prometheus(answers).await?
        );
        let config = Config::parse(&folder.path().join("petrel.toml"), &text, &|_| None)?;
        let mut groups = BTreeSet::from(["approvers".to_string()]);
        let runbooks = runbooks.iter().map(|runbook| quick(runbook.clone(), &mut groups));
        load_runbooks(runbooks.map(Runbook::load).collect());
        let policy = format!(
            "[[person]]\nname = \"tester\"\nidentities = [\"{TESTER}\"]\ngroups = [\"testers\"]\n\
             [[person]]\nname = \"approver\"\nidentities = [\"{APPROVER}\"]\ngroups = {}\n\
             [[rule]]\nname = \"test\"\naction = \"*\"\ndecide = \"allow\"\n",
            json!(groups)
        );
        let policy = PolicyHandle::fixed(Policy::parse("policy.toml", &policy)?);
        let database = database::open_once(&config.database).await?;
        let app = App::new(config, database.ledger.clone(), policy, CancellationToken::new());
        let tasks = TaskTracker::new();
        serve::start_workers(&app, &tasks);
        let cluster = app.clusters.get("test")?;
        Ok(Simulation { app, tasks, database, cluster, _practice: practice, _folder: folder })
    }

    async fn remove(self) -> Result<()> {
        self.app.stop.cancel();
        self.tasks.close();
        // Limit the wait, so that a hanging task does not keep Postgres running.
        let _ = tokio::time::timeout(STOP_WITHIN, self.tasks.wait()).await;
        drop(self.app);
        self.database.close().await
    }

    async fn run_all(&self, cases: &[Case]) -> Result<bool> {
        let mut succeeded = 0;
        for case in cases {
            print(&format!("{}\n", case.run))?;
            succeeded += usize::from(self.run(case).await?);
        }
        print(&format!("{succeeded} of {} runs succeeded\n", cases.len()))?;
        Ok(succeeded == cases.len())
    }

    async fn run(&self, case: &Case) -> Result<bool> {
        let later: Vec<&Value> = case.later.iter().map(|later| &later.object).collect();
        self.define_kinds(case.objects.iter().chain(later)).await?;
        for object in &case.objects {
            put(&self.cluster, object).await?;
        }
        for object in &case.objects {
            self.ready(object).await?;
        }
        let tester: Actor = TESTER.parse()?;
        let (id, line) = (RequestId::new(), format!("{} -c test", case.run));
        let reply =
            answer_line(&self.app, id, &tester, None, &id.to_string(), &line, Timestamp::now()).await?;
        let id = match reply {
            Reply::Request(request) => request.id,
            Reply::Refused(refusal) => bail!("{refusal}"),
            Reply::Public(card)
            | Reply::Private(card)
            | Reply::PublicError(card)
            | Reply::PrivateError(card) => {
                print(&draw::text(&card, str::to_string))?;
                return Ok(false);
            }
        };
        let others: Vec<_> = case.later.iter().map(|later| self.change_later(later.clone())).collect();
        let succeeded = tokio::select! {
            succeeded = self.follow(id, &tester) => succeeded,
            Err(error) = futures::future::try_join_all(others) => Err(error),
        };
        succeeded.with_context(|| format!("`{}` failed", case.run))
    }

    async fn change_later(&self, later: Later) -> Result<()> {
        tokio::time::sleep(later.after.unsigned_abs()).await;
        put(&self.cluster, &later.object).await
    }

    /// Prints the steps until the run has ended, and gives all approvals that it needs.
    async fn follow(&self, id: RequestId, tester: &Actor) -> Result<bool> {
        let (began, mut printed) = (Instant::now(), BTreeSet::new());
        loop {
            let view = self.app.ledger.view(id).await?.context("the request is gone")?;
            for (step, line) in steps(&view) {
                if printed.insert(step) {
                    print(&line)?;
                }
            }
            let request = &view.request;
            if request.state.is_final() {
                let note = request.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
                let took = began.elapsed().as_secs_f64();
                print(&format!("{} after {took:.1} s{note}\n", request.state.word()))?;
                return Ok(request.state == RequestState::Succeeded);
            }
            let now = Timestamp::now();
            match view.run.as_ref().and_then(Run::asks).map(|asked| &asked.asks) {
                Some(QuestionKind::Approval { .. }) => {
                    let approver: Actor = APPROVER.parse()?;
                    self.app.gate.answer(id, &approver, RunChoice::Approve, None, None, now).await?;
                }
                Some(QuestionKind::Overwrite { .. }) => {
                    self.app.gate.answer(id, tester, RunChoice::Undo, None, None, now).await?;
                }
                // Cancel the run, because nobody can decide about the failed step.
                Some(QuestionKind::Failure { .. }) if request.cancel.is_none() => {
                    self.app.gate.cancel(id, tester, None, now).await?;
                }
                _ => {}
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Defines custom kinds that the runbooks and objects need and the cluster lacks.
    async fn define_kinds(&self, objects: impl Iterator<Item = &Value>) -> Result<()> {
        let loaded = catalogue();
        let kinds = loaded.iter().filter_map(|action| action.runbook()).flat_map(Runbook::kinds);
        let mut kinds: BTreeMap<String, (String, bool)> =
            kinds.map(|kind| (kind, ("v1".to_string(), true))).collect();
        for object in objects {
            let Some((group, version)) = object["apiVersion"].as_str().and_then(|text| text.split_once('/'))
            else {
                continue;
            };
            let kind = format!("{}.{group}", object["kind"].as_str().unwrap_or_default());
            kinds.insert(kind, (version.to_string(), object["metadata"]["namespace"].is_string()));
        }
        for (kind, (version, namespaced)) in kinds {
            let (plural, Some((name, group))) = (plural(&kind), kind.split_once('.')) else { continue };
            if is_served(&self.cluster.groups().await?, group, &plural) {
                continue;
            }
            let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
            let definition = json!({
                "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": format!("{plural}.{group}")},
                "spec": {
                    "group": group, "scope": if namespaced { "Namespaced" } else { "Cluster" },
                    "names": {"kind": name, "plural": plural, "singular": name.to_lowercase()},
                    "versions": [{
                        "name": version, "served": true, "storage": true,
                        "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}},
                    }],
                },
            });
            put(&self.cluster, &definition).await?;
            let began = Instant::now();
            while !is_served(&self.cluster.groups().await?, group, &plural) {
                if began.elapsed() > START_WITHIN {
                    bail!("the cluster does not accept the kind {kind}");
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Waits until all pods of a workload are ready.
    async fn ready(&self, object: &Value) -> Result<()> {
        if !matches!(object["kind"].as_str(), Some("Deployment" | "StatefulSet")) {
            return Ok(());
        }
        let (began, reference) = (Instant::now(), ObjectRef::of(object));
        while began.elapsed() < START_WITHIN {
            let seen = self.cluster.get(&reference).await?;
            let wanted = seen["spec"]["replicas"].as_u64().unwrap_or(1);
            let count = |field: &str| seen["status"][field].as_u64().unwrap_or(0);
            if count("readyReplicas") == wanted && count("unavailableReplicas") == 0 {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("the pods of {} {} do not become ready", reference.kind, reference.name)
    }
}

fn steps(view: &RequestView) -> Vec<((&'static str, u32), String)> {
    let mut done: Vec<_> = view.steps.iter().filter_map(|step| Some((step.ended_at?, step))).collect();
    done.sort_by_key(|(at, _)| *at);
    let line = |(at, step): (Timestamp, &StepRecord)| {
        let mark = match step.state {
            StepState::Done => '+',
            StepState::Skipped => '-',
            _ => 'x',
        };
        let took = at.duration_since(step.intended_at).as_secs_f64();
        let text = draw::step(&view.request.plan, step);
        ((step.phase.as_str(), step.index), format!("  {mark} {took:5.1} s  {text}\n"))
    };
    done.into_iter().map(line).collect()
}

/// Shortens the waits of a runbook, and collects the groups of its approvers.
fn quick(runbook: Runbook, groups: &mut BTreeSet<String>) -> Runbook {
    let lasts = runbook.lasts.as_ref().map(|_| Formula::Value(1.into()));
    let steps = runbook.steps.iter().map(|step| quick_step(step.clone(), groups)).collect();
    Runbook { lasts, steps, ..runbook }
}

fn quick_step(step: Statement, groups: &mut BTreeSet<String>) -> Statement {
    let mut all = |steps: Vec<Statement>| steps.into_iter().map(|step| quick_step(step, groups)).collect();
    match step {
        Statement::Wait { until, fails, show, .. } => {
            let time = if until.is_some() { LONGEST_WAIT_S } else { 1 };
            Statement::Wait { time: Formula::Value(time.into()), until, fails, show }
        }
        Statement::If(condition, steps) => Statement::If(condition, all(steps)),
        Statement::OnStop(condition, steps) => Statement::OnStop(condition, all(steps)),
        Statement::Each { name, items, at_once, may_fail, steps } => {
            Statement::Each { name, items, at_once, may_fail, steps: all(steps) }
        }
        Statement::Approve { groups: asked, within, show } => {
            groups.extend(asked.iter().cloned());
            Statement::Approve { groups: asked, within, show }
        }
        other => other,
    }
}

/// Creates an object and its namespace, or changes the given fields of an existing object.
async fn put(cluster: &Cluster, object: &Value) -> Result<()> {
    let reference = ObjectRef::of(object);
    let what = || format!("put {} {} into the cluster", reference.kind, reference.name);
    if let Some(namespace) = &reference.namespace {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        if cluster.find(&ObjectRef::of(&namespace)).await?.is_none() {
            cluster.create(&ObjectRef::of(&namespace), &namespace, false).await?;
        }
    }
    match cluster.find(&reference).await.with_context(what)? {
        Some(_) => cluster.patch(&reference, PatchKind::Merge, object, false).await.with_context(what)?,
        None => cluster.create(&reference, object, false).await.with_context(what)?,
    };
    // Set the status of custom objects. The simulated cluster manages the status of workloads.
    if object["status"].is_object() && !WORKLOADS.contains(&reference.kind.as_str()) {
        let status = json!({"status": object["status"]});
        cluster
            .patch_subresource(&reference, "status", PatchKind::Merge, &status)
            .await
            .with_context(what)?;
    }
    Ok(())
}

/// Starts the program `practice` and waits until its simulated cluster answers.
async fn practice(kubeconfig: &Path) -> Result<Child> {
    let beside = std::env::current_exe()?.with_file_name("practice");
    let program = if beside.exists() { beside } else { PathBuf::from("practice") };
    let mut child = Command::new(program)
        .args(["--name", "test", "--speed", "100ms", "--empty", "--operators", "--kubeconfig"])
        .arg(kubeconfig)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start the program `practice`, which simulates a cluster (Petrel's image contains it; in the repository, `cargo build` builds it)")?;
    let began = Instant::now();
    while !kubeconfig.exists() {
        if let Some(status) = child.try_wait()? {
            bail!("the simulated cluster ended: {status}");
        }
        if began.elapsed() > START_WITHIN {
            bail!("the simulated cluster does not start");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(child)
}

/// Starts a server that answers PromQL queries with the given values. Returns its address.
async fn prometheus(answers: BTreeMap<String, f64>) -> Result<String> {
    let answer = move |Query(asked): Query<BTreeMap<String, String>>| {
        let query = asked.get("query").cloned().unwrap_or_default();
        let known = answers.iter().find(|(part, _)| query.contains(part.as_str()));
        let samples: Vec<Value> = known
            .map(|(_, number)| json!({"metric": {}, "value": [Timestamp::now().as_second(), number.to_string()]}))
            .into_iter()
            .collect();
        let data = json!({"resultType": "vector", "result": samples});
        std::future::ready(Json(json!({"status": "success", "data": data})))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_never_waits_as_long_as_the_runbook() {
        let source = "runbook \"a-b\" {\n  about \"x\"\n  target web: \"Deployment\"\n  revert after 1h\n  then [\n\
            wait 3h until now(web) == null,\n for each pod in pods(web) { wait 10m },\n approve from \"dba\" within 1h\n ]\n}\n";
        let (tree, problems) = heal::language::parse(source);
        assert!(problems.is_empty(), "{problems:?}");
        let mut groups = BTreeSet::new();
        let runbook = quick(heal::rules::compile_runbook(&tree.runbooks[0].value), &mut groups);
        let time = |step: &Statement| match step {
            Statement::Wait { time, .. } => time.to_string(),
            step => panic!("{step:?}"),
        };
        let Statement::Each { steps, .. } = &runbook.steps[1] else { panic!("{runbook:?}") };
        assert_eq!([time(&runbook.steps[0]), time(&steps[0])], ["60", "1"]);
        assert_eq!(
            (runbook.lasts.unwrap().to_string(), groups),
            ("1".into(), BTreeSet::from(["dba".into()]))
        );
    }
}
