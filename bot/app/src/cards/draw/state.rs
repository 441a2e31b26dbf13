//! Describes the state of a request and what to do next.

use super::{count, identity, time, upper};
use crate::cards::{card::Tone, visible::without_backticks};

use actions::catalogue::steps_to_undo;
use jiff::Timestamp;
use ledger::{PullState, Relation, RequestView};
use model::outcome::{Ending, without_console};
use model::{
    Actor, Decision, MaskedPlan, Outcome, Phase, QuestionKind, Quorum, Request, RequestId, RequestState,
    RunFailure, RunQuestion, Step, StepState, Tally, Verdict, tally,
};
use text::shorten::truncate_chars;

/// Maximum length of each reason on the card of a failed verification, in characters.
const REASON: usize = 200;

/// Whether a request has expired, even if no worker has stored that state yet. An expired request
/// cannot run (G2).
pub(super) fn has_expired(request: &Request, now: Timestamp) -> bool {
    let open = matches!(request.state, RequestState::Awaiting | RequestState::Approved);
    open && request.expires_at.is_some_and(|at| at <= now)
}

/// Whether the run has a reason to wait, such as a planned start or a freeze.
fn waits(view: &RequestView) -> bool {
    view.run.as_ref().is_some_and(|run| run.waits_for.is_some())
}

pub(super) fn is_undoing(view: &RequestView) -> bool {
    view.run.as_ref().is_some_and(|run| run.phase == Phase::Undo)
}

/// Returns when an active temporary change ends.
pub(super) fn temporary_until(view: &RequestView) -> Option<Timestamp> {
    view.temporary.as_ref().filter(|_| view.request.plan.is_temporary())?.in_effect_until()
}

/// Says how a temporary change has ended: `ended`, or `ended early by bob`.
pub(super) fn end_of_temporary(view: &RequestView) -> Option<String> {
    let request = &view.request;
    if !request.plan.is_temporary() || request.state != RequestState::Succeeded {
        return None;
    }
    if view.pull_request.as_ref().is_some_and(|pull| pull.state == PullState::Merged) {
        return Some("ended, and its pull request is merged".into());
    }
    // A request that takes a cap ends it, and may leave the lasting minimum.
    let by = ended_early_by(view);
    let of_cap =
        view.others(Relation::OverriddenBy).filter(|_| by.is_some() && request.plan.has_lasting_part());
    if let Some(newer) = view.others(Relation::ReplacedBy).chain(of_cap).next() {
        return Some(format!("ended, because request {} has replaced it", newer.short()));
    }

    Some(by.map_or("ended".into(), |by| without_console(&format!("ended early by {by}"))))
}

fn ended_early_by(view: &RequestView) -> Option<&String> {
    view.temporary.as_ref()?.ended_by.as_ref().filter(|_| view.request.plan.is_temporary())
}

/// Returns the request that has taken the place of a cancelled one.
pub(super) fn replaced_by(view: &RequestView) -> Option<RequestId> {
    view.others(Relation::ReplacedBy).next().filter(|_| view.request.state == RequestState::Cancelled)
}

/// Returns the request that has taken back the change of an ended one.
fn undone_by(view: &RequestView) -> Option<RequestId> {
    view.others(Relation::UndoneBy).next()
}

/// Says until when a temporary change is in effect, and what its end does.
fn in_effect(view: &RequestView, until: Timestamp) -> String {
    let newer = Vec::from_iter(view.others(Relation::OverriddenBy).map(|id| id.short())).join(" or ");
    // A newer request may have changed the lasting sizes since the plan.
    let sizes = lasting_sizes(&view.request.plan).filter(|_| newer.is_empty());
    let except =
        if newer.is_empty() { newer } else { format!(", except while request {newer} overrides it") };
    let plan = &view.request.plan;
    let older = view.others(Relation::Overrides).next();
    let older =
        older.map(|id| format!("the change of request {} while that lasts, and then to ", id.short()));
    let advice = if plan.flow.cap.is_some() { " For a lasting cap, use `hpa set --max`." } else { "" };
    let then = match sizes {
        Some(sizes) => format!("returns to {}{sizes}", older.unwrap_or_default()),
        None => "undoes this change".into(),
    };
    format!("In effect until {}{except}. Petrel then {then}.{advice}", time(until))
}

/// Returns the sizes that the end of a temporary change restores, if it restores nothing else. After a
/// correction, they are not those that the title starts from.
fn lasting_sizes(plan: &MaskedPlan) -> Option<String> {
    let undo = plan.undo.iter().map(|step| step.for_display());
    let mut undo = undo.filter(|step| !matches!(step, Step::Suspend { .. }));
    let (Step::Patch { body, .. }, None) = (undo.next()?, undo.next()) else { return None };
    let mut fields = Vec::from_iter(body["spec"].as_object()?);
    fields.retain(|(name, _)| plan.flow.cap.as_ref().is_none_or(|cap| cap.ends_with(name.as_str())));
    fields.sort_by_key(|(name, _)| name.starts_with("max"));
    let mut sizes = Vec::new();
    for (name, value) in fields {
        sizes.push(match (name.as_str(), value.as_u64()?) {
            ("replicas", 1) => "1 replica".to_string(),
            ("replicas", count) => format!("{count} replicas"),
            ("minReplicas" | "minReplicaCount", count) => format!("a minimum of {count}"),
            ("maxReplicas" | "maxReplicaCount", count) => format!("a maximum of {count}"),
            _ => return None,
        });
    }
    (!sizes.is_empty()).then(|| sizes.join(" and "))
}

/// Whether a run has stopped after a change, which stays.
fn was_stopped(request: &Request) -> bool {
    let is_stop = |outcome: &Outcome| matches!(outcome.ending, Ending::Cancelled { .. });
    request.state == RequestState::Cancelled && request.outcome.as_deref().is_some_and(is_stop)
}

/// Whether somebody has stopped a run and kept its change, which nothing has verified.
pub(super) fn is_left_in_effect(view: &RequestView) -> bool {
    was_stopped(&view.request) && replaced_by(view).or(undone_by(view)).is_none()
}

/// Says who has cancelled a request, and what is in effect.
fn after_cancellation(view: &RequestView, note: String) -> String {
    let request = &view.request;
    match (replaced_by(view).map(|newer| newer.short()), request.outcome.as_deref()) {
        (_, Some(Outcome { ending: Ending::Replaced { .. }, .. })) => note,
        (Some(newer), _) if was_stopped(request) => {
            format!("Replaced by request {newer} after it had made its change.")
        }
        (Some(newer), _) => format!("Replaced by request {newer}. Nothing was changed."),
        (None, Some(Outcome { ending: Ending::Cancelled { by, was_verifying: true, .. }, remarks, .. }))
            if remarks.is_empty() && steps_to_undo(view).is_ok() =>
        {
            without_console(&format!("Stopped by {by}. The change is in effect, and is not verified."))
        }
        (None, _) => note,
    }
}

/// The colour of a request on its card and in lists.
pub fn view_tone(view: &RequestView, now: Timestamp) -> Tone {
    let request = &view.request;
    match request.state {
        _ if has_expired(request, now) || replaced_by(view).or(undone_by(view)).is_some() => Tone::Neutral,
        _ if view.asks().is_some() => Tone::Waiting,
        state if request.ask.break_glass && !state.is_final() => Tone::Urgent,
        _ => request_tone(request),
    }
}

/// The colour of a request, regardless of its run and its expiry.
pub fn request_tone(request: &Request) -> Tone {
    match request.state {
        RequestState::Unknown => Tone::Urgent,
        RequestState::Cancelled if was_stopped(request) => Tone::Waiting,
        RequestState::Planned | RequestState::Expired | RequestState::Cancelled => Tone::Neutral,
        RequestState::Awaiting | RequestState::Unverified => Tone::Waiting,
        RequestState::Approved | RequestState::Running | RequestState::Verifying => Tone::Working,
        // Nobody approved a break-glass change, so a person should review it afterwards.
        RequestState::Succeeded if request.ask.break_glass => Tone::Waiting,
        RequestState::Succeeded => Tone::Good,
        RequestState::Refused | RequestState::Denied | RequestState::Failed | RequestState::RolledBack => {
            Tone::Bad
        }
    }
}

/// Names a stored state, for filters and log entries. Use [`status`] to describe a request.
pub fn state_words(state: RequestState) -> String {
    match state {
        RequestState::Unknown => "Result unknown".into(),
        RequestState::Unverified => "Done, not verified".into(),
        state => upper(state.word()),
    }
}

/// Returns the state of a request in a few words. Cards and all lists use these words.
pub fn status(view: &RequestView, now: Timestamp) -> String {
    let request = &view.request;
    if has_expired(request, now) {
        return "Expired".into();
    }
    match (request.state, &request.decision) {
        (RequestState::Awaiting, Decision::Needs { quorum, .. }) => {
            let missing = missing(&tally(quorum, &request.ask.person, &view.votes));
            format!("Needs {}", missing.unwrap_or_else(|| "approval".into()))
        }
        (RequestState::Refused, _) if request.ask.dry_run => "Refused dry run".into(),
        (RequestState::Approved, _) if request.ask.not_before.is_some_and(|at| at > now) => {
            "Scheduled".into()
        }
        (RequestState::Approved, _) if waits(view) => "Waiting".into(),
        (RequestState::Approved, _) => "Queued".into(),
        _ if view.asks().is_some() => "Needs a decision".into(),
        _ if undone_by(view).is_some() => "Undone".into(),
        (RequestState::Running | RequestState::Verifying, _) if request.cancel.is_some() => "Stopping".into(),
        (RequestState::Running | RequestState::Verifying, _) if is_undoing(view) => "Undoing".into(),
        (RequestState::Running, _) if temporary_until(view).is_some() => "In effect".into(),
        (RequestState::Running, _) if waits(view) => "Waiting".into(),
        _ if replaced_by(view).is_some() => "Replaced".into(),
        _ if was_stopped(request) => "Stopped, not undone".into(),
        (RequestState::Succeeded, _) if request.plan.is_temporary() => "Ended".into(),
        _ if is_not_undone(request) => "Not undone".into(),
        _ if request.failure == Some(RunFailure::CleanupFailed) => "Cleanup failed".into(),
        (state, _) => state_words(state),
    }
}

pub(super) fn sentence(view: &RequestView, now: Timestamp) -> Option<String> {
    let request = &view.request;
    if let Some(undo) = undone_by(view) {
        return Some(format!("Undone by request {}.", undo.short()));
    }
    if let Some(change) = request.outcome.as_deref().and_then(Outcome::foreign_change) {
        let offer = steps_to_undo(view)
            .map(|_| format!(" To undo this request anyway, type `undo {}`.", request.id.short()));
        return Some(change + &offer.unwrap_or_default());
    }
    if let Some(report) = failed_verification(request) {
        return Some(summary(request, report));
    }
    let note = view
        .note()
        .map(|note| format!("{}. ", upper(without_console(&note).trim_end_matches('.'))))
        .unwrap_or_default();
    let progress = || view.run.as_ref().and_then(|run| run.progress.as_deref()).map(without_backticks);
    if has_expired(request, now) {
        let why = match request.state {
            RequestState::Approved => "The approval expired before the change could start.",
            _ => "Nobody approved it in time.",
        };
        return Some(format!("{why} Nothing was changed."));
    }
    let outcome = request.outcome.as_deref();
    let text = match request.state {
        RequestState::Planned => {
            "Nothing was changed. To request this change, send the command without `--dry-run`.".into()
        }
        RequestState::Awaiting => match &request.decision {
            Decision::Needs { quorum, .. } => {
                let plan = if request.revision > 1 {
                    format!("{note}The plan has changed, so earlier approvals no longer count. ")
                } else {
                    note
                };
                // The card is not redrawn when its planned start passes.
                let late = match request.ask.not_before {
                    Some(start) if start <= now => {
                        " The planned start has passed, so approving starts it at once."
                    }
                    Some(_) => " After the planned start, approving starts it at once.",
                    None => "",
                };
                format!(
                    "{plan}Waiting for {}.{late}",
                    approvers(quorum, &tally(quorum, &request.ask.person, &view.votes))
                )
            }
            _ => note,
        },
        RequestState::Approved if waits(view) => note,
        RequestState::Approved if request.ask.break_glass => format!(
            "{note}Starts as soon as the target is free. If another request is stuck on it, find that \
             request with `requests`, and stop it with `cancel`. If it does not stop, use kubectl."
        ),
        RequestState::Approved => {
            format!(
                "{note}Starts after earlier requests for the same objects, when a worker is free. Type `requests` to see them."
            )
        }
        RequestState::Running | RequestState::Verifying => match (&request.cancel, view.asks()) {
            (_, Some(asked)) => without_backticks(&question_text(request, asked)),
            // Report a failing undo even if somebody has cancelled the temporary change.
            _ if view.run.as_ref().is_some_and(|run| run.undo_is_late) => progress().unwrap_or_default(),
            (Some(_), None) if let Some(by) = ended_early_by(view) => {
                without_console(&format!("Ending early, as {by} has asked."))
            }
            (Some(by), None) => format!("{}. It stops at the next safe point.", cancelled_by(request, by)),
            (None, None) => match temporary_until(view).filter(|_| !is_undoing(view)) {
                Some(until) if until < now => {
                    "The time is over. Petrel undoes this change as soon as the target is free.".into()
                }
                Some(until) => in_effect(view, until),
                None => progress().unwrap_or_default(),
            },
        },
        RequestState::Refused => match &request.decision {
            Decision::Refuse { reason, .. } => format!("{reason} Nothing was changed."),
            _ => note,
        },
        RequestState::Denied | RequestState::Expired => format!("{note}Nothing was changed."),
        RequestState::Succeeded => {
            let is_complete = outcome.is_none_or(|outcome| *outcome == Outcome::SUCCEEDED);
            let done = match end_of_temporary(view) {
                Some(end) if is_complete && request.plan.flow.cap.is_some() => {
                    format!("Cap on the maximum {end}. ")
                }
                Some(end) if is_complete => format!("Temporary change {end}. "),
                Some(end) => format!("Temporary change {end}. {note}"),
                None => match view.others(Relation::ReplacedBy).next().filter(|_| is_complete) {
                    Some(newer) => format!("Done, and then replaced by request {}. ", newer.short()),
                    None => note,
                },
            };
            approved_by(view).map_or(done.clone(), |names| format!("{done}Approved by {names}."))
        }
        RequestState::Unverified => note,
        RequestState::Cancelled => after_cancellation(view, note),
        RequestState::Failed | RequestState::RolledBack if is_unhealthy(request) => {
            format!("{note}Check {} now.", request.plan.target)
        }
        RequestState::Failed if outcome.is_some_and(|outcome| outcome.has_done_nothing()) => note,
        RequestState::Failed => format!("{note}Check the target before you try again."),
        // The undo does not take back the changes of a cleanup.
        RequestState::RolledBack if has_cleanup_changed(view) => note,
        RequestState::RolledBack if may_have_removed_objects(view) => {
            format!("{note}The undo does not bring back deleted objects or evicted pods.")
        }
        RequestState::RolledBack if has_begun_permanent_step(view) => {
            format!("{note}Some steps have no undo, so their effects can remain.")
        }
        // An old request does not say what its undo has kept.
        RequestState::RolledBack if outcome.is_none() => note,
        RequestState::RolledBack
            if outcome.is_some_and(|outcome| !outcome.kept.is_empty())
                || request.plan.blast.data_loss.is_some() =>
        {
            format!("{note}Everything else was restored.")
        }
        RequestState::RolledBack => format!("{note}The previous state was restored."),
        RequestState::Unknown if is_not_undone(request) => {
            format!("Petrel could not undo this change. {note}Check {} now.", request.plan.target)
        }
        RequestState::Unknown => format!("{note}Check {} now.", request.plan.target),
    };
    let text = text.trim().to_string();
    (!text.is_empty()).then_some(text)
}

/// Returns who cancelled a running request, and why. Uses the request's note, which has the
/// person's name, only if the cancellation has a valid signature (G10).
pub fn cancelled_by(request: &Request, by: &Actor) -> String {
    match note(request).filter(|_| by.kind() != "database" && !request.state.is_final()) {
        Some(note) => upper(note.trim_end_matches('.')),
        None => format!("Cancelled by {}", identity(by)),
    }
}

/// Whether a workload has a problem after an undo.
fn is_unhealthy(request: &Request) -> bool {
    matches!(request.failure, Some(RunFailure::UndoneUnhealthy | RunFailure::PartlyUndoneUnhealthy))
}

/// Whether the run has begun a drain, or a deletion that no undo step takes back.
fn may_have_removed_objects(view: &RequestView) -> bool {
    let plan = &view.request.plan;
    let mut records = view.steps.iter().filter(|record| record.phase == Phase::Act);
    records.any(|record| match plan.step(record.phase, record.index) {
        Some(Step::Drain { .. }) => record.state != StepState::Skipped,
        Some(Step::Delete { object, .. }) => {
            !matches!(record.state, StepState::Failed | StepState::Skipped)
                && !plan.undo.iter().any(|step| step.as_ref().creates(object))
        }
        _ => false,
    })
}

/// Whether the run has begun a step that no undo step takes back, such as a command.
fn has_begun_permanent_step(view: &RequestView) -> bool {
    let plan = &view.request.plan;
    let permanent = plan.permanent_steps();
    let mut begun =
        view.steps.iter().filter(|record| record.phase == Phase::Act && record.state != StepState::Skipped);
    // A failed write has changed nothing, but a failed command or call may have.
    begun.any(|record| {
        plan.step(record.phase, record.index).is_some_and(|step| {
            let is_write = matches!(step, Step::Create { .. } | Step::Delete { .. });
            permanent.contains(&step) && !(is_write && record.state == StepState::Failed)
        })
    })
}

/// Whether the cleanup of a runbook (`on stop`) has begun a change.
fn has_cleanup_changed(view: &RequestView) -> bool {
    let records = view.steps.iter().filter(|record| record.phase == Phase::Stop);
    records
        .filter_map(|record| view.request.plan.step(record.phase, record.index))
        .any(|step| step.is_change())
}

/// Whether Petrel gave up an undo.
fn is_not_undone(request: &Request) -> bool {
    request.failure == Some(RunFailure::UndoFailed)
}

/// Returns the runner's whole report if a request ended because its verification failed.
pub(super) fn failed_verification(request: &Request) -> Option<&str> {
    request.note.as_deref().filter(|_| request.failure.is_some_and(RunFailure::is_unverified))
}

/// Summarizes the report of a failed verification: the outcome and the next step, then the reasons.
fn summary(request: &Request, report: &str) -> String {
    let outcome = match request.failure {
        Some(RunFailure::UnverifiedUnhealthy) => {
            "and was undone, but a problem remains: check the target now"
        }
        Some(RunFailure::UnverifiedUndone) => "and was undone: fix the cause before you try again",
        _ => "and may still be in effect: check the target now",
    };
    let short =
        |reason: &String| upper(&truncate_chars(&format!("{}.", reason.trim_end_matches('.')), REASON));
    let reasons = match &request.outcome {
        Some(outcome) => outcome.main_reasons().iter().map(short).collect::<Vec<_>>().join("\n"),
        None => upper(report),
    };
    let before = match request.plan.blast.was_failing {
        true => "Pods were already failing before this change, so it is probably not the cause. ",
        false => "",
    };
    format!("{before}The change failed its check {outcome}.\n{reasons}")
}

/// Warns that a failed step may be the safety check or the backup for the steps after it.
fn skip_warning(plan: &MaskedPlan, failed: u32) -> &'static str {
    let later = || plan.steps.iter().skip(failed as usize + 1).map(|step| step.for_display());
    let permanent = plan.permanent_steps();
    let own = plan.steps.get(failed as usize).map(|step| step.for_display());
    // Nobody can skip an approval, or a step with a safety check.
    let is_guarded = plan.flow.requirements_of(failed).next().is_some();
    if is_guarded || matches!(own, Some(Step::Approve { .. })) || !later().any(Step::is_change) {
        ""
    } else if later().any(|step| permanent.contains(&step)) {
        "\nIf you skip this step, the later steps still run, and some cannot be undone. Check that they are safe without it."
    } else {
        "\nIf you skip this step, the later steps still run. Check that they are safe without it."
    }
}

/// Warns if a run has failed between the deletion of a claim and that of its pod.
fn disk_warning(plan: &MaskedPlan, failed: u32) -> Option<String> {
    let deleted = |at: u32, kind: &str| match plan.steps.get(at as usize)?.for_display() {
        Step::Delete { object, .. } if object.kind == kind => Some(&object.name),
        _ => None,
    };
    (failed.saturating_sub(1)..=failed).find_map(|at| {
        let (claim, pod) = (deleted(at, "PersistentVolumeClaim")?, deleted(at + 1, "Pod")?);
        Some(format!("\nDecide soon: if the claim {claim} is Terminating, {pod} will lose its disk at its next restart."))
    })
}

/// Describes the decision that a started run needs. The buttons of the card are the possible
/// answers.
fn question_text(request: &Request, asked: &RunQuestion) -> String {
    match &asked.asks {
        QuestionKind::Failure { why } => {
            let (number, why) = (asked.step + 1, why.trim_end_matches('.'));
            let disk = disk_warning(&request.plan, asked.step).unwrap_or_default();
            let skip = skip_warning(&request.plan, asked.step);
            format!("Step {number} failed: {why}. How should the run continue?{disk}{skip}")
        }
        QuestionKind::Denied { why } => {
            format!(
                "{}. Undo the changes so far, or stop the run to keep them.",
                upper(why.trim_end_matches('.'))
            )
        }
        QuestionKind::Approval { quorum, .. } if quorum.groups.is_empty() => {
            "The requester, or anybody else who may make this change, must approve the next steps.".into()
        }
        QuestionKind::Approval { quorum, .. } => {
            let nobody = Tally::Waiting { have: 0, need: quorum.votes };
            format!("The next steps wait for {}.", approvers(quorum, &nobody))
        }
        QuestionKind::Overwrite { why } => {
            format!("{}. Undo this run's change anyway?", upper(why.trim_end_matches('.')))
        }
        QuestionKind::Paused { by } => {
            format!("Paused for break-glass request {}. Continue when that is done.", by.short())
        }
    }
}

/// Names the approvers, such as `approval from sre or leads`.
fn approvers(quorum: &Quorum, so_far: &Tally) -> String {
    let groups = quorum.groups.join(" or ");
    match missing(so_far) {
        Some(_) if matches!(so_far, Tally::Waiting { have: 0, need: 1 }) => format!("approval from {groups}"),
        Some(missing) => format!("{missing} from {groups}"),
        None => groups,
    }
}

/// Returns the missing approvals, such as `2 approvals` or `1 more approval`.
fn missing(so_far: &Tally) -> Option<String> {
    match so_far {
        Tally::Waiting { have: 0, need } => Some(count(*need, "approval")),
        Tally::Waiting { have, need } => Some(count(need.saturating_sub(*have), "more approval")),
        Tally::Approved | Tally::Denied { .. } => None,
    }
}

/// Returns the names of the approvers, such as `bob and cat`.
pub fn approved_by(view: &RequestView) -> Option<String> {
    let approvals = view.votes.iter().filter(|vote| vote.verdict == Verdict::Approve);
    let names: Vec<&str> = approvals.map(|vote| vote.person.0.as_str()).collect();
    (!names.is_empty()).then(|| names.join(" and "))
}

/// Returns the note of a request, such as `denied by bob: not during the sale`.
pub(super) fn note(request: &Request) -> Option<String> {
    request.note.as_deref().map(without_console)
}
