//! Plans the change of a Helm release.
//! The plan contains everything that a chart creates, so people approve exactly these objects.

use super::compare::{Comparison, Transition, compare};
use super::leftovers::leftovers;
use super::predict::{ApplyMethod, HelmOperation};
use super::render::{busy_error, render};
use crate::catalogue::definition::RELEASE;
use crate::catalogue::prelude::*;
use crate::catalogue::undo::revision_to_restore;
use cluster::memory_of;
use helm::names::{CLIENT_SIDE, DEPLOYED, NO_HOOKS, SUPERSEDED, UNINSTALLING};
use helm::{HelmError, HiddenReads, HistoryEntry, Release, RenderedChart};
use ledger::RequestView;
use model::{Correction, Flow, Phase, Request, RequestId, StepState, UndoWhen};
use std::collections::BTreeSet;
use text::mask::Secrets;

/// A plan reads at most this many revisions. Helm keeps as many by default.
const MAX_RECENT_REVISIONS: usize = 10;
/// [`recent_values`] reads no further revision once it has this many bytes of JSON, or of memory.
const MAX_RECENT_VALUES: usize = 4 << 20;
const MAX_RECENT_MEMORY: usize = 16 << 20;

/// The parameters of `helm-rollback` and `helm-uninstall`.
#[derive(Clone, Copy, Deserialize)]
pub struct RevisionParameters {
    pub to: Option<u32>,
    #[serde(default)]
    no_hooks: bool,
}

/// What a `helm` command does to a release.
struct ReleaseChange {
    /// The arguments of `helm`, such as `["rollback", "3"]`.
    arguments: Vec<String>,
    /// The chart that the step stores. Null if the command needs no chart.
    chart: Value,
    /// The release after the command. `None` if it is removed.
    after: Option<Release>,
    /// `None` if Petrel has not rendered a chart.
    hidden_reads: Option<HiddenReads>,
    apply_method: ApplyMethod,
    /// The arguments of the `helm` command that undoes the change, if there is one.
    undo_arguments: Option<Vec<String>>,
    summary: String,
}

pub async fn plan(context: PlanContext<'_>, operation: HelmOperation) -> Result<Plan> {
    let PlanContext { cluster, target, .. } = context;
    let release = ObjectRef::new("helm.sh/v4", RELEASE, target.namespace.as_deref(), &target.name);
    let history = helm::history(cluster, &release).await?;
    let parameters: RevisionParameters = read_parameters(context.parameters)?;
    let mut installed = find_installed(&context, operation, &history).await?;
    installed.iter_mut().filter(|_| parameters.no_hooks).for_each(|one| one.content.hooks.clear());
    let change = match &installed {
        Some(installed) => {
            change_installed(&context, operation, parameters, &release, &history, installed).await?
        }
        None if operation == HelmOperation::Install => install(&context, &release).await?,
        None => {
            let why = format!("there is no release {}; `releases` lists them", release.name);
            return Err(PlanError::NotFound(why));
        }
    };
    let corrected = match (&installed, operation) {
        (Some(installed), HelmOperation::Upgrade) => {
            Box::pin(before_correction(&context, &history, installed)).await?
        }
        _ => None,
    };
    let empty = Release::default();
    let transition = Transition {
        operation,
        old: installed.as_ref().map_or(&empty, |installed| &installed.content),
        new: change.after.as_ref().unwrap_or(&empty),
        restored: corrected.as_ref().map(|(_, before)| &before.content),
        has_failed: history.first().is_some_and(|newest| newest.revision.status != DEPLOYED),
        recent_values: recent_values(&context, &history).await?,
        hidden_reads: change.hidden_reads,
        apply_method: change.apply_method,
    };
    let mut comparison = compare(&context, &release, transition).await?;
    let failed = count_failed(&history);
    if failed > 0 {
        let recent = &history[..history.len().min(failed + 1).min(MAX_RECENT_REVISIONS)];
        let note = Box::pin(leftovers(&context, recent, &comparison.objects)).await;
        comparison.blast.notes.extend(note);
    }
    let mut plan = assemble_plan(&context, &release, &history, change, comparison);
    if let Some((request, before)) = corrected {
        let own_undo = plan.undo.clone();
        if let Some(Step::Helm { command, .. }) = plan.undo.first_mut() {
            *command = rollback_arguments(before.number, ApplyMethod::of(&before.content));
        }
        plan.flow.corrects = Some(Box::new(Correction { requests: vec![request], own_undo }));
        plan.blast.notes.push(Note::Corrects { request });
    }
    Ok(plan)
}

/// If a corrected request has made the installed revision, returns that request and the revision that
/// its undo restores. Returns `None` unless the approval covers a rollback to that revision too: it
/// has the same objects and the same hooks for a rollback.
async fn before_correction(
    context: &PlanContext<'_>,
    history: &[HistoryEntry],
    installed: &Installed,
) -> Result<Option<(RequestId, Installed)>> {
    let found = context.corrects.iter().find_map(|older| {
        let RequestView { request: Request { id, plan, .. }, steps, .. } = older;
        let Step::Helm { revision, .. } = plan.steps.first()?.for_display() else { return None };
        let is_done =
            steps.iter().any(|one| (one.phase, one.index, one.state) == (Phase::Act, 0, StepState::Done));
        let number = revision_to_restore(plan.undo.first()?.for_display())?;
        let entry = history.iter().find(|entry| entry.revision.number == number)?;
        (is_done && plan.target.key() == context.target.key() && revision + 1 == installed.number)
            .then_some((*id, entry))
    });
    let Some((request, entry)) = found else { return Ok(None) };
    let content = read_revision(context, entry).await?;
    let outline = |release: &Release| {
        let objects = helm::parse_objects(&release.manifest).ok()?.into_iter().map(|(object, _)| object);
        let mut hooks = release.hooks.clone();
        hooks.retain(|hook| hook.events.iter().any(|event| event.ends_with("rollback")));
        Some((BTreeSet::from_iter(objects), hooks, release.is_server_side()))
    };
    let is_alike = outline(&content).is_some_and(|own| Some(own) == outline(&installed.content));
    Ok(is_alike.then_some((request, Installed { number: entry.revision.number, content })))
}

/// Counts the revisions after the last deployed one. `history` begins with the newest revision.
fn count_failed(history: &[HistoryEntry]) -> usize {
    history.iter().take_while(|entry| entry.revision.status != DEPLOYED).count()
}

/// Returns the values of the last deployed revision and of the newest other ones, because live
/// objects can come from each of them.
async fn recent_values(context: &PlanContext<'_>, history: &[HistoryEntry]) -> Result<Value> {
    let failed = count_failed(history);
    let (mut all, mut bytes, mut memory) = (Vec::new(), 0, 0);
    // Begin with the deployed revision, so that the limit does not leave it out.
    let others = history[..failed].iter().chain(history.iter().skip(failed + 1));
    for entry in history.get(failed).into_iter().chain(others).take(MAX_RECENT_REVISIONS) {
        let values = entry.revision.summary(context.cluster, |content| content.config).await?;
        bytes += text::json::length(&values);
        memory += memory_of(&values);
        all.push(values);
        if bytes > MAX_RECENT_VALUES || memory > MAX_RECENT_MEMORY {
            break;
        }
    }
    Ok(all.into())
}

/// Returns a plan with one Helm step, and an undo step if the change has one.
fn assemble_plan(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    history: &[HistoryEntry],
    change: ReleaseChange,
    comparison: Comparison,
) -> Plan {
    let ReleaseChange { arguments, chart, undo_arguments, summary, .. } = change;
    let Comparison { diff, blast, verify, objects, deletes, undo_deletes } = comparison;
    let revision = history.first().map_or(0, |newest| newest.revision.number);
    let step = |revision, arguments, chart, deletes| Step::Helm {
        release: release.clone(),
        revision,
        command: arguments,
        chart,
        objects: objects.clone(),
        deletes,
        history: history.iter().map(|entry| (entry.revision.number, entry.digest.clone())).collect(),
    };
    let undo = undo_arguments.map(|arguments| step(revision + 1, arguments, Value::Null, undo_deletes));
    let helm = step(revision, arguments, chart, deletes);
    let steps = std::iter::once(helm).chain(crate::catalogue::draft::unblock(&verify.conditions)).collect();
    let mut blank = context.blank_plan(summary);
    // An approval must not cover a new installation with the same name and history (G3).
    blank.target.uid = history.first().map(|newest| newest.revision.uid.clone());
    diff.added_to(Plan {
        blast,
        prior: if revision == 0 { Value::Null } else { json!({"revision": revision}) },
        undo: undo.into_iter().collect(),
        flow: Flow { undo: UndoWhen::AfterFailure, policy_per_object: true, ..Flow::default() },
        verify,
        steps,
        ..blank
    })
}

/// Returns the content of a revision. Fails if it does not have the digest that the plan contains.
async fn read_revision(
    context: &PlanContext<'_>,
    HistoryEntry { revision, digest }: &HistoryEntry,
) -> Result<Release> {
    let content = revision.read(context.cluster).await?;
    if content.digest() != *digest {
        let why = format!("somebody is changing release {} now; try again later", revision.release);
        return Err(PlanError::Invalid(why));
    }
    helm::check_stored(&content).map_err(PlanError::Invalid)?;
    let limits = context.cluster.shared_limit::<helm::HelmLimits>();
    let _permit = limits.render_permit(context.person).await.ok_or_else(busy_error)?;
    let secrets = Secrets::of([&content.config]);
    let normalized = helm::normalized_revision(context.cluster, content).await;
    normalized.map_err(|error| match error {
        // The runner retries this error, so a short overload does not fail an approved request.
        HelmError::TimedOut(_) => {
            PlanError::Unavailable(format!("{error}; Petrel may be overloaded, so try again soon"))
        }
        HelmError::Failed(why) => PlanError::Invalid(helm::sanitize_error(&why, &secrets)),
    })
}

/// The revision of a release that a command replaces.
struct Installed {
    number: u32,
    content: Release,
}

/// Returns `None` if the release does not exist. `history` begins with the newest revision.
async fn find_installed(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    history: &[HistoryEntry],
) -> Result<Option<Installed>> {
    // After a failed upgrade, the next upgrade replaces the last deployed revision.
    let is_replaced =
        |entry: &&HistoryEntry| operation != HelmOperation::Upgrade || entry.revision.status == DEPLOYED;
    let Some(entry) = history.iter().find(is_replaced).or(history.first()) else { return Ok(None) };
    let content = read_revision(context, entry).await?;
    Ok(Some(Installed { number: entry.revision.number, content }))
}

/// Returns what a command does to a release that exists.
async fn change_installed(
    context: &PlanContext<'_>,
    operation: HelmOperation,
    parameters: RevisionParameters,
    release: &ObjectRef,
    history: &[HistoryEntry],
    installed: &Installed,
) -> Result<ReleaseChange> {
    let name = &release.name;
    if matches!(operation, HelmOperation::Install | HelmOperation::Upgrade)
        && let Some(why) = why_not_upgradable(name, &history[0].revision.status)
    {
        return Err(PlanError::Invalid(why));
    }
    match operation {
        HelmOperation::Install => {
            Err(PlanError::Invalid(format!("there is a release {name} already; use helm-upgrade")))
        }
        HelmOperation::Upgrade => upgrade(context, release, installed).await,
        HelmOperation::Rollback => rollback(context, release, installed, &history[1..], parameters.to).await,
        HelmOperation::Uninstall => Ok(uninstall(release, installed, parameters.no_hooks)),
    }
}

/// Says what to do if Helm refuses to upgrade a release whose newest revision has this status.
fn why_not_upgradable(name: &str, status: &str) -> Option<String> {
    let advice = match status {
        // `helm uninstall --keep-history` leaves this status.
        "uninstalled" => "delete its history with helm-uninstall, and install it again",
        "pending-install" => {
            "if nobody is changing it now, remove it with helm-uninstall, and install it again"
        }
        UNINSTALLING => {
            "if nobody is changing it now, remove it with helm-uninstall, and install it again; \
             add --no-hooks if its hooks have already run"
        }
        "pending-upgrade" | "pending-rollback" => {
            "if nobody is changing it now, repair it with helm-rollback"
        }
        _ => return None,
    };
    Some(format!("release {name} is {status}: {advice}"))
}

async fn install(context: &PlanContext<'_>, release: &ObjectRef) -> Result<ReleaseChange> {
    let arguments = vec!["install".to_string(), "--force-conflicts".into()];
    let RenderedChart { release: after, chart, hidden_reads } =
        render(context, release, &arguments, &Release::default()).await?;
    Ok(ReleaseChange {
        summary: format!("install {} as release {}", after.chart_name(), release.name),
        arguments,
        chart,
        after: Some(after),
        hidden_reads,
        // Helm 4 installs with server-side apply. Later commands use the method of the release.
        apply_method: ApplyMethod::ServerSide,
        undo_arguments: Some(vec!["uninstall".into()]),
    })
}

async fn upgrade(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    installed: &Installed,
) -> Result<ReleaseChange> {
    let before = &installed.content;
    // Petrel passes the stored values itself. `helm` chooses the revision whose values it reuses
    // by other rules, and could choose one that Petrel has not checked.
    let arguments = with_method(&["upgrade", "--reset-values"], ApplyMethod::of(before));
    let RenderedChart { release: after, chart, hidden_reads } =
        render(context, release, &arguments, before).await?;
    let (from, to) = (before.chart_name(), after.chart_name());
    let change = if from == to { format!("values of {to}") } else { format!("{from} to {to}") };
    Ok(ReleaseChange {
        summary: format!("upgrade release {}: {change}", release.name),
        arguments,
        chart,
        after: Some(after),
        hidden_reads,
        apply_method: ApplyMethod::of(before),
        undo_arguments: Some(rollback_arguments(installed.number, ApplyMethod::of(before))),
    })
}

/// `earlier` is the history of the release without its newest revision.
async fn rollback(
    context: &PlanContext<'_>,
    release: &ObjectRef,
    installed: &Installed,
    earlier: &[HistoryEntry],
    wanted: Option<u32>,
) -> Result<ReleaseChange> {
    // The revision before a rollback is the one that somebody has rejected.
    if wanted.is_none() && installed.content.is_rollback() {
        if installed.content.info.status != DEPLOYED {
            return Err(PlanError::Invalid(format!(
                "the last rollback of release {} did not succeed. Choose a revision with --to; `release` lists the revisions",
                release.name
            )));
        }
        return Err(PlanError::Nothing(format!(
            "the last change of release {} was a rollback. To go back further, choose a revision with --to",
            release.name
        )));
    }
    let is_wanted = |entry: &&HistoryEntry| match wanted {
        Some(number) => entry.revision.number == number,
        None => matches!(entry.revision.status.as_str(), SUPERSEDED | DEPLOYED),
    };
    let Some(entry) = earlier.iter().find(is_wanted) else {
        return Err(PlanError::Invalid("there is no such earlier revision; `release` lists them".into()));
    };
    let to = entry.revision.number;
    let after = read_revision(context, entry).await?;
    // A dry run cannot predict a switch to server-side apply, which changes the owners of fields.
    let method = ApplyMethod::of(if after.is_server_side() { &installed.content } else { &after });
    Ok(ReleaseChange {
        summary: format!("roll back release {} to revision {to} ({})", release.name, after.chart_name()),
        arguments: rollback_arguments(to, method),
        chart: Value::Null,
        after: Some(after),
        hidden_reads: None,
        apply_method: method,
        undo_arguments: Some(rollback_arguments(installed.number, ApplyMethod::of(&installed.content))),
    })
}

fn uninstall(release: &ObjectRef, installed: &Installed, skips_hooks: bool) -> ReleaseChange {
    let how = if skips_hooks { " without running its hooks" } else { "" };
    ReleaseChange {
        summary: format!("uninstall release {} ({}){how}", release.name, installed.content.chart_name()),
        arguments: ["uninstall"]
            .into_iter()
            .chain(skips_hooks.then_some(NO_HOOKS))
            .map(String::from)
            .collect(),
        chart: Value::Null,
        after: None,
        hidden_reads: None,
        // The method has no effect, because the command only deletes objects.
        apply_method: ApplyMethod::ClientSide,
        undo_arguments: None,
    }
}

fn rollback_arguments(revision: u32, method: ApplyMethod) -> Vec<String> {
    with_method(&["rollback", &revision.to_string()], method)
}

/// Adds the method that the plan assumes. `helm` would otherwise read it from a stored revision.
fn with_method(arguments: &[&str], method: ApplyMethod) -> Vec<String> {
    let flags: &[&str] = match method {
        // Overwrite the fields that other tools have changed, because people have approved that.
        ApplyMethod::ServerSide => &["--server-side=true", "--force-conflicts"],
        ApplyMethod::ClientSide => &[CLIENT_SIDE],
    };
    arguments.iter().chain(flags).map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_that_helm_cannot_upgrade_gets_advice_that_works() {
        let advice = |status| why_not_upgradable("web", status);
        for status in ["pending-install", "uninstalling", "uninstalled"] {
            assert!(advice(status).unwrap().contains("helm-uninstall"), "{status}");
        }
        assert!(advice("pending-upgrade").unwrap().contains("helm-rollback"));
        assert_eq!([advice("deployed"), advice("failed")], [None, None]);
    }
}
