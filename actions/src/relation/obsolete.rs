//! Decides whether a finished request has made a waiting one obsolete. `is_relative` says that a plan
//! goes back one release, for good.

use model::outcome::{Advice, Outcome, Reason};
use model::{MaskedPlan, Request, Step, UndoWhen, action_name};

/// The plan that a waiting request would get now.
pub enum Replanned {
    /// There is nothing to do, for this reason.
    Nothing(String),
    /// It would go back to another release.
    OtherRelease,
    /// It is still needed, or Petrel cannot tell.
    Open,
}

pub fn can_make_obsolete(done: &Request, is_relative: bool) -> bool {
    is_relative || is_lasting_patch(&done.plan)
}

/// Returns true if `waiting` must be planned again. The same command can have a second effect, as
/// `scale +2` does.
pub fn may_be_obsolete(waiting: &Request, done: &Request, is_relative: bool) -> bool {
    is_relative && is_superseded(waiting, done)
        || is_lasting_patch(&waiting.plan) && may_cancel(waiting, done)
}

/// Returns why such a request is obsolete, or `None` if it may still be needed.
pub fn why_obsolete(waiting: &Request, done: &Request, is_relative: bool, now: Replanned) -> Option<String> {
    let id = done.id.short();
    if is_superseded(waiting, done) && (is_relative || matches!(now, Replanned::Nothing(_))) {
        return Some(format!("no longer needed: request {id} has made the same change"));
    }
    match now {
        Replanned::Nothing(why) => Some(format!("nothing was done: after request {id}, {why}")),
        // One step back would now lead to the release that the rollback was meant to remove.
        Replanned::OtherRelease => {
            Some(Outcome::nothing_done(Reason::ReleaseChanged(done.id), Advice::ChooseRevision).to_string())
        }
        Replanned::Open => None,
    }
}

/// Returns true if a plan only patches its target, for good. Planning it again is cheap, and needs
/// no secret parameter.
pub(super) fn is_lasting_patch(plan: &MaskedPlan) -> bool {
    let mut changes = plan.steps.iter().map(AsRef::<Step>::as_ref).filter(|step| step.is_change());
    action_name::is_built_in(&plan.action)
        && !plan.flow.policy_per_object
        && plan.flow.undo != UndoWhen::Always
        && !plan.is_drill()
        && changes.all(|step| matches!(step, Step::Patch { .. }))
}

/// Returns true if `waiting` asks for exactly the change of `done`.
pub(super) fn is_superseded(waiting: &Request, done: &Request) -> bool {
    let plan = &waiting.plan;
    may_cancel(waiting, done)
        && plan.action == done.plan.action
        && plan.parameters == done.plan.parameters
        && plan.steps == done.plan.steps
}

/// Returns true if `waiting` has the target of `done`, is not automatic and has no planned start.
fn may_cancel(waiting: &Request, done: &Request) -> bool {
    let ask = &waiting.ask;
    // Leave requests of healing rules and schedules alone. They withdraw their own requests, and
    // would mistake a cancellation for a person's refusal.
    let is_automatic = ask.actor.is_alert() || matches!(ask.actor.kind(), "schedule" | "forecast");
    !is_automatic && ask.not_before.is_none() && waiting.plan.target == done.plan.target
}
