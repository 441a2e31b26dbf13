//! Says in English why a step did not succeed.

use super::failure::{Failure, Sent, Uninstall};
use std::fmt::{self, Display, Formatter};

impl Display for Failure {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        use Failure::*;
        match self {
            Reported(text) | Stored(text) | Unmet(text) | Unverified(text) => f.write_str(text),
            Cancelled(by) => write!(f, "cancelled by {by}"),
            Vetoed(veto) => write!(f, "{veto}"),
            RunEnded => f.write_str("the run ended before the change was made"),
            PlanChanged => f.write_str("someone else changed the target after the approval"),
            NoObject => f.write_str("this step changes no object"),
            UnknownKindOfStep => f.write_str("this version of Petrel cannot execute this step"),
            InvalidCall { method, address } => write!(f, "{method} {address} has an invalid method or address"),
            Denied(by) => f.write_str(&by.in_words("denied")),
            LeftOut { step, by } => f.write_str(&by.in_words(&format!("{step} was left out"))),
            NotApprovedInTime => f.write_str("nobody approved it in time"),
            Interrupted => f.write_str("Petrel stopped before it had an answer"),
            UnreadableIntent => f.write_str("Petrel cannot read its record of how the step began"),
            NotRepeated(Sent::Change, why) => write!(f, "the change was not repeated, because {why}"),
            NotRepeated(Sent::Command, why) => write!(f, "the command was not repeated, because {why}"),
            NotRepeated(Sent::Call, why) => write!(f, "the call was not repeated, because {why}"),
            RefusedAfterSilence(error) => write!(f, "an earlier attempt got no answer, and this one was refused: {error}"),
            Unproven(veto) => write!(f, "somebody else may have done it. The run stops, because {veto}"),
            KeptFailing { error, seconds } => write!(f, "{error} (Petrel tried for {seconds} s)"),
            ChangeOverruled => write!(f, "the cluster accepted the change, but kept the old values; {CHECK_WEBHOOKS}"),
            UndoOverruled => write!(f, "the cluster accepted the undo, but did not store its values; {CHECK_WEBHOOKS}"),
            AlreadyExists { object } => write!(f, "{object} already exists, created by someone else"),
            MayHaveExisted { object } => write!(f, "{object} does not exist, but it may have been created, used and deleted since"),
            Changed { object } => write!(f, "{object} was changed by someone else after the approval"),
            Gone { object } => write!(f, "{object} no longer exists"),
            Replaced { object } => write!(f, "{object} was replaced by another of the same name"),
            WouldAdopt { object } => write!(f, "{object} would take over pods that appeared during the run"),
            WouldOverwrite { object, fields } => write!(f, "somebody has changed {object} since the run began: {fields}"),
            ForeignFields(fields) => write!(f, "{fields}"),
            SettingChanged { step, fields } => write!(f, "somebody else has changed what \"{step}\" sets: {fields}"),
            Unready(why) => write!(f, "{why}"),
            TimeIsUp { status } => write!(f, "time is up: {status}"),
            Inconclusive(why) => write!(f, "time is up, and the result is unclear: {why}"),
            DrainVetoed { veto, status, may_have_evicted } => {
                let start = if *may_have_evicted { "the drain stopped, because " } else { "" };
                if status.is_empty() { write!(f, "{start}{veto}") } else { write!(f, "{start}{veto} ({status})") }
            }
            Uncordoned { node } => write!(f, "node {node} is no longer cordoned"),
            PodsKeepArriving => f.write_str("new pods keep arriving despite the cordon; check whether their workload sets nodeName"),
            NeedsForce { lost } => write!(f, "new pods have arrived, and moving them needs --force: {}", lost.join("; ")),
            NotPaused { object, error } => write!(f, "{object} cannot be paused: {error}"),
            MayBePaused { object, error } => write!(f, "{object} may be paused: {error}"),
            StillPaused { object, error } => write!(f, "{object} is still paused: {error}. Resume it by hand"),
            UnreadableRelease { part, error } => write!(f, "cannot read the {part} of the Helm release: {error}"),
            ReleaseChanged { release, error } => {
                write!(f, "somebody else has changed release {release}")?;
                error.iter().try_for_each(|error| write!(f, ". {error}"))
            }
            PartlyUninstalled(why) => write!(f, "partly uninstalled: {why}"),
            UnconfirmedHooks => f.write_str("helm removed the release, but was interrupted; check whether its post-delete hooks succeeded"),
            WithDefinitions(why) => write!(f, "{why}. The CustomResourceDefinitions of the chart may remain"),
        }
    }
}

const CHECK_WEBHOOKS: &str = "check its admission webhooks";

impl Display for Uninstall {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Uninstall::Failed(error) => f.write_str(error),
            Uninstall::FailedWithoutHistory(error) => {
                write!(f, "helm deleted the history of the release, but then failed: {error}")
            }
            Uninstall::HooksMayHaveRun => f.write_str(
                "helm was interrupted, and its hooks may have run; \
                 finish with helm-uninstall, and add --no-hooks unless they must run again",
            ),
            Uninstall::Expired => f.write_str("helm was interrupted, and the approval has expired since"),
        }
    }
}
