//! Turns outcomes into English: what was done, what was not, and what to do next.

use super::obstacle::{self, UndoObstacle};
use super::{
    Advice, ChangeState, Changes, CleanupFailure, Decided, Ending, Evidence, Kept, Loss, Outcome, Progress,
    Reason, Remark, UnknownStep, Veto,
};
use crate::{Request, Target, UndoWhen};
use std::fmt::{self, Display, Formatter};

/// Maximum length of a quoted text, so that a long error leaves room for the rest of a note.
const MAX_QUOTE_CHARS: usize = 8_000;
/// Maximum length of a note. JSON needs up to 6 bytes per character, and the audit stream omits the
/// body of entries above 256 KiB.
const MAX_NOTE_CHARS: usize = 32_000;
/// Maximum number of changes or objects that a note names.
const MAX_LISTED: usize = 10;

const NOTHING: &str = "nothing was done";
const LOST_CLAIMS: &str = "An undo does not bring back deleted volume claims";

/// Limits a text from people, clusters or programs, and replaces its backticks, because cards show
/// text in backticks as a command that Petrel suggests (G12).
pub fn plain(text: &str) -> String {
    truncate(text, MAX_QUOTE_CHARS).replace('`', "'")
}

/// Omits the prefix `console:` before names, as in `cancelled by console:bob`.
pub fn without_console(note: &str) -> String {
    note.replace(" by console:", " by ")
}

/// Returns the command that shows an object: `describe deployment/checkout -n shop -c prod`.
pub fn describe_command(object: &Target) -> String {
    format!("describe {}", object.command_arguments())
}

/// An outcome for a title, which everybody in a room reads, and the details for its text.
#[derive(Debug, PartialEq, Eq)]
pub struct Headline {
    pub result: String,
    pub details: Option<String>,
}

impl Outcome {
    /// Returns the note of a request that ends with this outcome.
    pub(crate) fn note(&self, request: &Request) -> String {
        let Ending::Succeeded { except } = &self.ending else {
            return truncate(&self.to_string(), MAX_NOTE_CHARS);
        };
        let plan = &request.plan;
        // The cancellation of a temporary change only ends it early, so it is never too late.
        let is_cancelled = request.cancel.is_some() && plan.flow.undo != UndoWhen::Always;
        // A runbook has no final verification. Its waits may cover only some of its changes.
        let done = if plan.verify.conditions.is_empty() { "done" } else { "done and verified" };
        let done = success(if plan.awaits_ready_pods() { "pods ready" } else { done }, except);
        let note = match (plan.steps.is_empty(), is_cancelled) {
            _ if matches!(self.remarks[..], [Remark::Signals(_) | Remark::Unverified(_)]) => {
                then(&done, &self.remarks[0])
            }
            _ if !self.remarks.is_empty() => self.to_string(),
            (true, true) => "the request was cancelled, so the external change must not go ahead".into(),
            (true, false) => "the external change can go ahead".into(),
            (false, true) => format!("{done}; the cancellation came too late"),
            (false, false) => done,
        };
        truncate(&note, MAX_NOTE_CHARS)
    }

    /// Returns the outcome in two parts, if its first words say who or what ended the request.
    pub fn headline(&self) -> Option<Headline> {
        let (result, details) = self.ending.headline()?;
        let rest = self.remarks.iter().map(ToString::to_string);
        Some(Headline {
            result,
            details: details.into_iter().chain(rest).reduce(|text, next| then(&text, next)),
        })
    }

    /// Whether the note begins with the state of its request, as `denied by bob` does.
    pub fn names_state(&self) -> bool {
        use Ending::{Cancelled, Denied, Replaced, Undone, Withdrawn};
        self.state() == self.ending.grade().0
            && matches!(
                self.ending,
                Denied(_)
                    | Withdrawn(_)
                    | Cancelled { .. }
                    | Replaced { .. }
                    | Undone { why: Reason::UndoChosen(_), .. }
            )
    }

    /// Says what somebody else has changed, if that has left nothing of the request. It does not
    /// matter then why the run has stopped.
    pub fn foreign_change(&self) -> Option<String> {
        let (found, has_undone) = match &self.ending {
            _ if !self.remarks.is_empty() || matches!(self.reason(), Some(Reason::Reverted { .. })) => {
                return None;
            }
            Ending::NotUndone { obstacles, progress, left: super::Left::Replaced, .. } => {
                (obstacles, matches!(progress, Some(Progress::UndoneInPart(_))))
            }
            Ending::NothingToUndo { found, .. } if !found.is_empty() => (found, false),
            _ => return None,
        };
        let what = found.iter().map(|one| match one {
            UndoObstacle::ChangedByOthers { object, fields, .. } => {
                Some(format!("changed {object}: {fields}"))
            }
            UndoObstacle::AlreadyRestored { object } => {
                Some(format!("restored the previous values of {object}"))
            }
            UndoObstacle::Gone { object } => Some(format!("deleted {object}")),
            _ => None,
        });
        let what = plain(&what.collect::<Option<Vec<_>>>()?.join(", and "));
        let rest = if has_undone { ", and undid the rest of this request" } else { "" };
        Some(format!("Somebody else {what}. Petrel left that as it is{rest}."))
    }

    /// Returns the sentences for a short card: why the run ended, why its change stays, and a
    /// warning about deleted claims.
    pub fn main_reasons(&self) -> Vec<String> {
        let why = self.reason().map(|why| match why {
            Reason::Unverified { why, .. } => why.clone(),
            why => why.to_string(),
        });
        let more = match &self.ending {
            Ending::NotUndone { obstacles, .. } => Some(format!("Not undone: {}", self.with_kept(obstacles))),
            Ending::Undone { has_lost_claims: true, .. } => Some(LOST_CLAIMS.into()),
            _ => None,
        };
        why.into_iter().chain(more).collect()
    }

    fn with_kept(&self, obstacles: &[UndoObstacle]) -> String {
        let parts = (!obstacles.is_empty()).then(|| obstacle::in_words(obstacles)).into_iter();
        parts.chain(self.kept.iter().map(ToString::to_string)).collect::<Vec<_>>().join("; ")
    }

    fn ending_in_words(&self) -> String {
        let text = match &self.ending {
            Ending::Succeeded { except } => success("the run is done", except),
            Ending::Denied(_)
            | Ending::Withdrawn(_)
            | Ending::NothingDone { .. }
            | Ending::Cancelled { .. } => {
                let (result, details) = self.ending.headline().unwrap_or_default();
                details.map_or(result.clone(), |details| format!("{result}: {details}"))
            }
            Ending::Replaced { by } => {
                let newer = by.map_or("a later request".into(), |id| format!("request {}", id.short()));
                format!("replaced by {newer} after it had made its change")
            }
            Ending::Stopped { why, changes, advice, .. } => maybe(maybe(why.to_string(), changes), advice),
            Ending::Undone { why, problem, is_drill, has_lost_claims } => {
                let mut text = match is_drill {
                    true => format!("{why}; the drill restored what it had broken"),
                    false => then(&why.to_string(), "Undone"),
                };
                if let Some(problem) = problem {
                    let (what, command) = (&problem.what, describe_command(&problem.object));
                    text = format!("{text}, but there is a problem: {what}. Check with `{command}`");
                }
                maybe(text, &has_lost_claims.then_some(LOST_CLAIMS))
            }
            Ending::NothingToUndo { why, found } => {
                let found = obstacle::in_words(found);
                format!("{found}, so there is nothing to undo ({})", why.to_string().trim_end_matches('.'))
            }
            Ending::NotUndone { why, progress, obstacles, advice, .. } => {
                let start = maybe(why.to_string(), progress);
                let text = then(&start, format!("Not undone: {}.", self.with_kept(obstacles)));
                return maybe(text, advice);
            }
            Ending::Abandoned { why, changes, advice, .. } => {
                format!("{why}, but the run had begun. {changes}. {advice}")
            }
            Ending::Unknown { why, advice } => maybe(why.to_string(), advice),
            Ending::StepUnknown(step) => step.to_string(),
            Ending::UndoUnknown { why, step, obstacles } => {
                let also =
                    (!obstacles.is_empty()).then(|| format!(" Also, {}.", obstacle::in_words(obstacles)));
                then(&why.to_string(), format!("While undoing, {step}{}", also.unwrap_or_default()))
            }
            Ending::UnknownAndNotUndone { why, step, obstacles, advice } => format!(
                "{why}. It is unknown {} step {} ({}) took place, and the undo failed too: {}. {advice}",
                step.question(),
                step.index + 1,
                step.step,
                obstacle::in_words(obstacles)
            ),
        };
        self.kept.iter().fold(text, |text, kept| then(&text, kept))
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (mut text, mut remarks) = (self.ending_in_words(), self.remarks.as_slice());
        // Do not claim that everything is undone while hooks can still change data.
        if let Ending::Undone { why, problem: None, is_drill: false, has_lost_claims: false } = &self.ending
            && let ([Remark::UnfinishedHooks(hooks)], []) = (remarks, self.kept.as_slice())
        {
            let undone = format!("Petrel undid the change of the release, but {}", hooks_in_words(hooks));
            (text, remarks) = (then(&why.to_string(), undone), &[]);
        }
        f.write_str(&remarks.iter().fold(text, |text, remark| then(&text, remark)))
    }
}

impl Ending {
    fn headline(&self) -> Option<(String, Option<String>)> {
        Some(match self {
            Ending::Denied(Decided { by, reason }) => (format!("denied by {by}"), reason.clone()),
            Ending::Withdrawn(Decided { by, reason }) => (format!("cancelled by {by}"), reason.clone()),
            Ending::NothingDone { why, advice } => (NOTHING.into(), Some(maybe(why.to_string(), advice))),
            Ending::Cancelled { by, changes, was_verifying, advice } => {
                let unverified = if *was_verifying {
                    "; verification was stopped, so the change is not verified"
                } else {
                    ""
                };
                (format!("cancelled by {by}"), Some(format!("{changes}{unverified}. {advice}")))
            }
            _ => return None,
        })
    }
}

impl Decided {
    /// Returns a text such as `skipped by bob: it is not needed`.
    pub fn in_words(&self, what: &str) -> String {
        match &self.reason {
            Some(reason) => format!("{what} by {}: {reason}", self.by),
            None => format!("{what} by {}", self.by),
        }
    }
}

impl Display for Reason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Cancelled { by } => write!(f, "cancelled by {by}"),
            Reason::UndoChosen(decided) => f.write_str(&decided.in_words("undone")),
            Reason::Vetoed(veto) => veto.fmt(f),
            Reason::ChangedInOutage => {
                f.write_str("the target has changed while this fix waited after an outage of Petrel")
            }
            Reason::StepFailed { index, why, is_unknown } => {
                let ended = if *is_unknown { "was not confirmed" } else { "failed" };
                write!(f, "step {} {ended}: {}", index + 1, why.trim_end_matches('.'))
            }
            Reason::Unverified { why, was_failing: true } => {
                f.write_str(&then(why, "Pods were already failing before this change"))
            }
            Reason::SignalsWorse(found) => crate::Health::Worse { found: found.clone(), stays: None }.fmt(f),
            Reason::ReleaseChanged(by) => {
                write!(f, "request {} changed the release while this rollback waited", by.short())
            }
            Reason::NotHealed { within_s } => write!(f, "nobody healed it within {within_s} s"),
            Reason::Reverted { tool } => {
                write!(f, "{tool} reverted this change. To keep it, make it in the manifests, too")
            }
            Reason::TimeIsOver => f.write_str("the temporary change has ended"),
            Reason::Obsolete(why) | Reason::Unverified { why, .. } | Reason::Error(why) => f.write_str(why),
        }
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut check_rest = |how: &str, then: &str| {
            write!(
                f,
                "Check what is left of this request {how}. An undo by hand can discard the later change.{then}"
            )
        };
        let text = match self {
            Advice::RequestAgain => "Request the change again.",
            Advice::CorrectAndRequestAgain => "Correct that, and request the change again.",
            Advice::RequestIfNeeded => "Request the change again if it is still needed.",
            Advice::RequestAfterOutage => "Request the change again when the outage is over.",
            Advice::RequestAfterHelm => "Request the change again when they have ended.",
            Advice::ChooseRevision => "If you still need a rollback, choose the revision with --to.",
            Advice::CheckWebhook => "Check this admission webhook.",
            Advice::CheckControllers => {
                "Check whether a controller keeps changing the target, or an admission webhook adds a new \
                 value to each change."
            }
            Advice::CheckLog => "Petrel's log has the reason. Check the target by hand.",
            Advice::AddCluster => "Add the cluster to the configuration again, or check it by hand.",
            Advice::CheckSurplusPods => {
                "Check whether the surplus pods have a finalizer, are not ready, or run on a node that is down."
            }
            Advice::CheckObject { object, then } => {
                return check_rest(&format!("with `{}`", describe_command(object)), then);
            }
            Advice::CheckRelease { release: Target { name, namespace, cluster, .. }, then } => {
                let namespace = namespace.as_deref().unwrap_or_default();
                return check_rest(&format!("with `release {name} -n {namespace} -c {cluster}`"), then);
            }
            Advice::CheckSettings { then } => return check_rest("in the service's settings", then),
            Advice::ByHand(text) => text,
        };
        f.write_str(text)
    }
}

impl Display for Changes {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.are_none() {
            return f.write_str(NOTHING);
        }
        if self.changes.len() > MAX_LISTED {
            let effect = if self.stay { " and remain in effect" } else { "" };
            write!(
                f,
                "{} of {} changes were made{effect}",
                self.count(ChangeState::Done),
                self.changes.len()
            )?;
            if let unknown @ 1.. = self.count(ChangeState::Unknown) {
                write!(f, "; {unknown} may have been done")?;
            }
            let is_draining = self.count(ChangeState::Unfinished) > 0;
            return f.write_str(if is_draining { "; a drain was not completed" } else { "" });
        }
        let parts = self.changes.iter().map(|change| {
            let state = match change.state {
                ChangeState::Done if self.stay => "was done and remains in effect",
                ChangeState::Done => "was done",
                ChangeState::Skipped => "was skipped",
                ChangeState::Unknown => "may have been done",
                ChangeState::Unfinished => "was not completed",
                ChangeState::NotDone => "was not done",
            };
            format!("step {} of {} ({}) {state}", change.index + 1, self.steps, change.step)
        });
        f.write_str(&parts.collect::<Vec<_>>().join("; "))
    }
}

impl Display for Progress {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Progress::Changed(changes) => changes.fmt(f),
            Progress::UndoneInPart(steps) => write!(f, "Undone in part. Completed undo steps: {steps}"),
        }
    }
}

impl UnknownStep {
    fn question(&self) -> &'static str {
        if matches!(self.evidence, Evidence::Release(_)) { "how much of" } else { "whether" }
    }
}

impl Display for UnknownStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let UnknownStep { index, steps, step, why, object, evidence, before } = self;
        let (question, why) = (self.question(), why.trim_end_matches('.'));
        write!(f, "it is unknown {question} step {} of {steps} ({step}) took place: {why}.", index + 1)?;
        if let Some(object) = object {
            write!(f, " Check with `{}`.", describe_command(object))?;
        }
        write!(f, " {evidence}")?;
        before.iter().try_for_each(|before| write!(f, " Before that step, {before}."))
    }
}

impl Display for Evidence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Evidence::Container => "Check inside the container, because the pod's status does not show this.",
            Evidence::Object => "Compare the object with the plan.",
            Evidence::Host => "Check on the machine.",
            Evidence::JobLogs => "Check the logs of the Job.",
            Evidence::Service => "Ask the service that was called.",
            Evidence::Deletion => "If it is gone or was created again, do not repeat the step.",
            Evidence::Cluster => "Compare the cluster with the plan.",
            Evidence::Release(name) => return write!(f, "`release {name}` shows its history."),
            Evidence::Leftover { command } => {
                return write!(f, "If it still exists, remove it with {command}.");
            }
            Evidence::Annotation { command, annotation } => {
                return write!(f, "The step took place if {command} shows the annotation {annotation}.");
            }
        })
    }
}

impl Display for Kept {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (names, why) = match self {
            Kept::Data(names) => (names, "because a deletion could lose data"),
            Kept::Needed(names) => (names, "which the remaining objects may need"),
        };
        let mut shown: Vec<String> = names.iter().take(MAX_LISTED).map(|name| plain(name)).collect();
        if names.len() > MAX_LISTED {
            shown.push(format!("{} more", names.len() - MAX_LISTED));
        }
        let last = shown.pop().unwrap_or_default();
        let and = if shown.is_empty() { "" } else { " and " };
        write!(f, "Petrel kept {}{and}{last}, {why}", shown.join(", "))
    }
}

impl Display for Remark {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Remark::CleanedUp(steps) => {
                let many = steps.len() > MAX_LISTED;
                let steps = if many { format!("{} changes", steps.len()) } else { steps.join("; ") };
                write!(f, "The runbook's cleanup did this: {steps}. Check the current state.")
            }
            Remark::CleanupFailed { why, .. } => match why {
                CleanupFailure::Vetoed(veto) => write!(f, "Petrel skipped the cleanup, because {veto}"),
                CleanupFailure::UndoHadBegun => {
                    f.write_str("Petrel skipped a cleanup, because the undo had already begun")
                }
                CleanupFailure::Unclear(why) => write!(f, "Cleanup was not possible: {why}"),
                CleanupFailure::Step { step, why } => write!(f, "Cleanup failed at \"{step}\": {why}"),
            },
            Remark::Signals(judgement) => judgement.fmt(f),
            Remark::Unverified(judgement) => write!(f, "{judgement}. The change stays, and is not verified"),
            Remark::UnknownChange(step) => write!(f, "However, {step}"),
            Remark::PodsKeepChange(obstacle) => write!(f, "Not undone: {obstacle}."),
            Remark::UnfinishedHooks(hooks) => write!(f, "Also, {}", hooks_in_words(hooks)),
            Remark::DefinitionsRemain => f.write_str("The CustomResourceDefinitions of the chart may remain"),
        }
    }
}

impl Display for Veto {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Veto::Cancelled => f.write_str("somebody has cancelled the run"),
            Veto::Expired => f.write_str("its approval expired before the change was made"),
            Veto::Frozen => f.write_str("a freeze began before the change was made"),
            Veto::StricterPolicy => f.write_str("the policy became stricter before the change was made"),
            Veto::NewerBreakGlass => f.write_str("it could overwrite a newer break-glass change"),
            Veto::LaterCommand => {
                f.write_str("it could overwrite a command that the requester has sent later")
            }
            Veto::UnfinishedRebuild => {
                f.write_str("the rebuild before it has not finished, and its member may still lose its disk")
            }
            Veto::RequesterLost(person) => {
                write!(f, "the identity that made this request no longer belongs to {person}")
            }
            Veto::MissingVote => f.write_str("a vote is missing in the database, or forged"),
            Veto::ApproverLost { person, step, loss } => {
                let what = step.map_or("this request".into(), |index| format!("step {}", index + 1));
                match loss {
                    Loss::Identity => {
                        write!(f, "the identity that approved {what} no longer belongs to {person}")
                    }
                    Loss::Group => write!(f, "{person} has approved {what}, but is no longer an approver"),
                    Loss::Passkey => write!(
                        f,
                        "{person} has approved {what}, but one of their passkeys has been deleted since"
                    ),
                }
            }
        }
    }
}

fn success(done: &str, except: &[String]) -> String {
    if except.is_empty() { done.into() } else { format!("{done}, except for {}", except.join(", and ")) }
}

fn hooks_in_words(hooks: &str) -> String {
    format!(
        "{hooks}. Petrel does not stop hooks, so they can still change data. Wait for their end, or delete \
         them with kubectl if that is safe. Then check what they have changed."
    )
}

/// Appends a sentence.
fn then(text: &str, sentence: impl Display) -> String {
    format!("{}. {sentence}", text.trim_end_matches('.'))
}

fn maybe(text: String, sentence: &Option<impl Display>) -> String {
    sentence.iter().fold(text, |text, sentence| then(&text, sentence))
}

fn truncate(text: &str, longest: usize) -> String {
    match text.chars().count() <= longest {
        true => text.to_string(),
        false => text.chars().take(longest - 1).chain(['…']).collect(),
    }
}
