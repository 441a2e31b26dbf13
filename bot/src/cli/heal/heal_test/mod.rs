//! `petrel heal test FILE` without an event runs the runbooks of a file on a simulated cluster. The
//! policy, the database and the workers are those of `petrel serve`.

mod cluster;
mod prometheus;
mod shorten;

use self::cluster::POLL_INTERVAL;
use super::rules;
use crate::cli::output::print;
use crate::{database, serve};
use ::cluster::Cluster;
use actions::catalogue::Catalogue;
use actions::policy::{Policy, PolicyHandle};
use actions::runbook::Runbook;
use anyhow::{Context, Result, bail};
use app::App;
use app::cards::draw;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::reply::Reply;
use app::settings::Config;
use engine::gate::RunAnswer;
use jiff::{SignedDuration, Timestamp};
use ledger::RequestView;
use model::{
    Actor, MaskedPlan, QuestionKind, RequestId, RequestState, Run, RunChoice, RunQuestion, StepRecord,
    StepState,
};
use serde::Deserialize;
use serde_json::{Value, json};
use shorten::shorten_waits;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::process::Child;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

const STOP_TIMEOUT: Duration = Duration::from_secs(5);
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
    later: Vec<DelayedChange>,
    /// Simulated PromQL results: a part of the query, and its value.
    #[serde(default)]
    promql: BTreeMap<String, f64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DelayedChange {
    #[serde(deserialize_with = "text::duration::setting")]
    after: SignedDuration,
    /// The complete object, or only its new fields.
    object: Value,
}

#[derive(Clone, Copy, PartialEq)]
enum CaseOutcome {
    Passed,
    Failed,
}

/// Tests the runbooks of a file. Returns an error exit code if a run does not succeed.
pub async fn run(file: &Path) -> Result<ExitCode> {
    let Some(rules) = rules::load(&[rules::file(file)?])? else { return Ok(ExitCode::FAILURE) };
    if rules.runbooks.is_empty() {
        bail!("{} has no runbooks. To test its rules, add --event FILE", file.display());
    }
    let cases = read_cases(&file.with_extension("test.yaml"))?;
    let simulation = Simulation::start(&rules.runbooks).await?;
    let verdict = tokio::select! {
        verdict = simulation.run_cases(&cases) => verdict,
        _ = tokio::signal::ctrl_c() => Ok(CaseOutcome::Failed),
    };
    simulation.stop().await?;
    Ok(match verdict? {
        CaseOutcome::Passed => ExitCode::SUCCESS,
        CaseOutcome::Failed => ExitCode::FAILURE,
    })
}

fn read_cases(file: &Path) -> Result<Vec<Case>> {
    let text = text::file::read(file).with_context(|| {
        format!("cannot read the test {} (docs/heal/RUNBOOKS.md explains it)", file.display())
    })?;
    serde_saphyr::from_multiple(&text).with_context(|| format!("cannot read {}", file.display()))
}

/// A simulated cluster called `test`, with its own Petrel.
struct Simulation {
    app: App,
    tasks: TaskTracker,
    database: database::OpenDatabase,
    cluster: Cluster,
    answers: prometheus::Answers,
    _cluster_process: Child,
    _folder: tempfile::TempDir,
}

impl Simulation {
    async fn start(runbooks: &[Runbook]) -> Result<Simulation> {
        // If Petrel runs as root, it starts Postgres as another user, who needs access to the
        // files.
        let reachable = Permissions::from_mode(0o711);
        let folder =
            tempfile::Builder::new().permissions(reachable).tempdir().context("cannot create a folder")?;
        let kubeconfig = folder.path().join("kubeconfig");
        let cluster_process = cluster::start(&kubeconfig).await?;
        let answers = prometheus::Answers::default();
        let config = test_config(folder.path(), &kubeconfig, &prometheus::start(answers.clone()).await?)?;
        let mut approver_groups = BTreeSet::from(["approvers".to_string()]);
        let runbooks = runbooks.iter().map(|runbook| shorten_waits(runbook.clone(), &mut approver_groups));
        config.catalogue.set_runbooks(runbooks.map(|runbook| runbook.load(capacity::BUILT_IN)).collect());
        let policy = PolicyHandle::fixed(test_policy(&approver_groups, &config.catalogue)?);
        let database = database::open_once(&config.database).await?;
        let app = App::new(config, database.ledger.clone(), policy, CancellationToken::new());
        let tasks = TaskTracker::new();
        serve::start_workers(&app, &tasks);
        let cluster = app.clusters.get("test")?;
        Ok(Simulation {
            app,
            tasks,
            database,
            cluster,
            answers,
            _cluster_process: cluster_process,
            _folder: folder,
        })
    }

    async fn stop(self) -> Result<()> {
        self.app.stop.cancel();
        self.tasks.close();
        // Limit the wait, so that a hanging task does not keep Postgres running.
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.tasks.wait()).await;
        drop(self.app);
        self.database.close().await
    }

    async fn run_cases(&self, cases: &[Case]) -> Result<CaseOutcome> {
        let mut passed = 0;
        for case in cases {
            print(&format!("{}\n", case.run))?;
            self.prepare_cluster(case).await?;
            if self.run_case(case).await? == CaseOutcome::Passed {
                passed += 1;
            }
        }
        print(&format!("{passed} of {} runs succeeded\n", cases.len()))?;
        Ok(if passed == cases.len() { CaseOutcome::Passed } else { CaseOutcome::Failed })
    }

    async fn prepare_cluster(&self, case: &Case) -> Result<()> {
        self.answers.store(case.promql.clone().into());
        let later_objects = case.later.iter().map(|change| &change.object);
        let all_objects: Vec<&Value> = case.objects.iter().chain(later_objects).collect();
        cluster::define_missing_kinds(&self.cluster, &all_objects, &self.app.catalogue).await?;
        for object in &case.objects {
            cluster::create_or_patch(&self.cluster, object).await?;
        }
        for object in &case.objects {
            cluster::wait_until_ready(&self.cluster, object).await?;
        }
        Ok(())
    }

    async fn run_case(&self, case: &Case) -> Result<CaseOutcome> {
        let tester: Actor = TESTER.parse()?;
        let (id, line) = (RequestId::new(), format!("{} -c test", case.run));
        let incoming = IncomingCommand {
            id,
            actor: &tester,
            room: None,
            key: &id.to_string(),
            text: &line,
            now: self.app.now(),
            sent_at: None,
        };
        let reply = answer_command(&self.app, incoming).await?;
        let id = match reply {
            Reply::Request(request) => request.id,
            Reply::Refused(refusal) => bail!("{refusal}"),
            Reply::Public(card)
            | Reply::Private(card)
            | Reply::PublicError(card)
            | Reply::PrivateError(card) => {
                print(&draw::text(&card, str::to_string))?;
                return Ok(CaseOutcome::Failed);
            }
        };
        let changes: Vec<_> = case.later.iter().map(|change| self.apply_after_delay(change)).collect();
        let verdict = tokio::select! {
            verdict = self.follow_run(id, &tester) => verdict,
            Err(error) = futures::future::try_join_all(changes) => Err(error),
        };
        verdict.with_context(|| format!("`{}` failed", case.run))
    }

    async fn apply_after_delay(&self, change: &DelayedChange) -> Result<()> {
        tokio::time::sleep(change.after.unsigned_abs()).await;
        cluster::create_or_patch(&self.cluster, &change.object).await
    }

    /// Prints the steps and answers the questions of a run until it has ended.
    async fn follow_run(&self, id: RequestId, tester: &Actor) -> Result<CaseOutcome> {
        let began = Instant::now();
        let mut printed = BTreeSet::new();
        loop {
            let view = self.app.ledger.requests().view(id).await?.context("the request is gone")?;
            let request = &view.request;
            for ended in ended_steps(&view) {
                if printed.insert((ended.step.phase.as_str(), ended.step.index)) {
                    print(&ended.line(&request.plan))?;
                }
            }
            if request.state.is_final() {
                let note = request.note.as_ref().map(|note| format!(": {note}")).unwrap_or_default();
                let seconds = began.elapsed().as_secs_f64();
                print(&format!("{} after {seconds:.1} s{note}\n", request.state.word()))?;
                return Ok(match request.state {
                    RequestState::Succeeded => CaseOutcome::Passed,
                    _ => CaseOutcome::Failed,
                });
            }
            self.answer_open_question(&view, tester).await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn answer_open_question(&self, view: &RequestView, tester: &Actor) -> Result<()> {
        let (id, now) = (view.request.id, self.app.now());
        let asked = view.run.as_ref().and_then(Run::asks);
        let question = asked.map(RunQuestion::digest);
        match asked.map(|asked| &asked.asks) {
            Some(QuestionKind::Approval { .. }) => {
                let approver: Actor = APPROVER.parse()?;
                self.app
                    .gate
                    .answer(RunAnswer { question, ..RunAnswer::new(id, &approver, RunChoice::Approve) }, now)
                    .await?;
            }
            Some(QuestionKind::Overwrite { .. }) => {
                self.app
                    .gate
                    .answer(RunAnswer { question, ..RunAnswer::new(id, tester, RunChoice::Undo) }, now)
                    .await?;
            }
            // Cancel the run, because nobody can decide about the failed step.
            Some(QuestionKind::Failure { .. }) if view.request.cancel.is_none() => {
                self.app.gate.cancel(id, tester, None, now).await?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn test_config(folder: &Path, kubeconfig: &Path, prometheus_url: &str) -> Result<Config> {
    let database = folder.join("database");
    let text = format!(
        r#"
        [database]
        private = {database:?}
        [policy]
        file = "unused"
        [runner]
        stable_for = "0s"
        [[cluster]]
        name = "test"
        kubeconfig = {kubeconfig:?}
        labels = {{ production = "false" }}
        [cluster.prometheus]
        watch_s = 0
        url = "{prometheus_url}"
        "#
    );
    let config = crate::config::parse(&folder.join("petrel.toml"), &text, &|_| None)?;
    Ok(config)
}

/// Returns a policy that allows every action, with one approver who is in all `approver_groups`.
fn test_policy(approver_groups: &BTreeSet<String>, catalogue: &Catalogue) -> Result<Policy> {
    let groups = json!(approver_groups);
    let text = format!(
        r#"
        [[person]]
        name = "tester"
        identities = ["{TESTER}"]
        groups = ["testers"]
        [[person]]
        name = "approver"
        identities = ["{APPROVER}"]
        groups = {groups}
        [[rule]]
        name = "test"
        action = "*"
        decide = "allow"
        "#
    );
    Ok(Policy::parse("policy.toml", &text, catalogue)?)
}

struct EndedRuleStep<'a> {
    step: &'a StepRecord,
    ended_at: Timestamp,
}

/// Returns the steps that have ended, earliest first.
fn ended_steps(view: &RequestView) -> Vec<EndedRuleStep<'_>> {
    let mut ended: Vec<_> =
        view.steps.iter().filter_map(|step| Some(EndedRuleStep { step, ended_at: step.ended_at? })).collect();
    ended.sort_by_key(|step| step.ended_at);
    ended
}

impl EndedRuleStep<'_> {
    fn line(&self, plan: &MaskedPlan) -> String {
        let symbol = match self.step.state {
            StepState::Done => '+',
            StepState::Skipped => '-',
            _ => 'x',
        };
        let seconds = self.ended_at.duration_since(self.step.intended_at).as_secs_f64();
        format!("  {symbol} {seconds:5.1} s  {}\n", draw::step(plan, self.step))
    }
}
