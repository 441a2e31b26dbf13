//! A person's last word counts: decides which of their requests a command corrects.

use super::SAME_START;
use jiff::{SignedDuration, Timestamp};
use model::{Ask, ObjectRef, PodChange, Request, Target, Timing, action_name};
use serde_json::Value;

/// Pairs of actions that set one field to its two values.
const OPPOSITES: [[&str; 2]; 2] = [[action_name::PAUSE, action_name::RESUME], ["cordon", "uncordon"]];

/// How long after its success a `scale` can still be corrected.
const REGRET: SignedDuration = SignedDuration::from_mins(10);

/// Returns since when the successes count that a command may correct, if any do. `scale` up raises the
/// maximum of an autoscaler within seconds, and no other number lowers it for good.
pub fn corrects_successes_since(ask: &Ask, now: Timestamp) -> Option<Timestamp> {
    let is_lasting_scale = ask.action == action_name::SCALE && ask.parameters["for_s"].is_null();
    is_lasting_scale.then(|| now - REGRET)
}

/// Returns true for such a success.
pub fn has_raised_maximum(done: &Request) -> bool {
    let is_maximum = |name: &String| ["maxReplicas", "maxReplicaCount"].contains(&name.as_str());
    let mut fields = done.plan.effects.iter().flat_map(|effect| effect.fields());
    done.ask.action == action_name::SCALE
        && !done.plan.is_temporary()
        && done.plan.blast.change == PodChange::Added
        && fields.any(|path| path.last().is_some_and(is_maximum))
}

/// Returns true if a typed command corrects `older`, should its plan change the same fields. A file can
/// contain the target of any request.
pub fn may_be_corrected(ask: &Ask, has_file: bool, older: &Request, now: Timestamp) -> bool {
    (older.ask.target.namespace == ask.target.namespace || has_file) && is_new_word(ask, older, now)
}

/// Returns true if a command that asks for the present state of the objects `named` withdraws `older`.
pub fn is_taken_back(ask: &Ask, named: &[Target], older: &Request, now: Timestamp) -> bool {
    let effects = older.plan.effects.iter().filter(|one| one.timing == Timing::Run);
    let is_named =
        |object: &ObjectRef| named.iter().any(|one| (&one.kind, &one.name) == (&object.kind, &object.name));
    // A file names its objects. Other commands are about everything that their target has.
    let covers = named.contains(&ask.target) || effects.flat_map(|one| &one.object).all(is_named);
    covers && is_new_word(ask, older, now) && has_only_other_values(ask, &older.ask)
}

/// Returns true if a request does not keep its target busy for a command, which may be its correction.
pub fn yields_target(busy: &Request, ask: &Ask) -> bool {
    busy.ask.person == ask.person && !is_repetition(ask, &busy.ask)
}

fn is_new_word(ask: &Ask, older: &Request, now: Timestamp) -> bool {
    older.cancel.is_none()
        && older.asked_at() <= ask.sent_at.map_or(now, |sent_at| sent_at.min(now))
        && may_correct(ask, &older.ask)
        && !is_repetition(ask, &older.ask)
}

/// Compares by the time of the chat if both come from one identity, because chats can be late.
pub fn is_later(one: &Request, other: &Request) -> bool {
    let is_same_clock = one.ask.actor == other.ask.actor;
    let order =
        |request: &Request| (is_same_clock.then(|| request.asked_at()), request.created_at, request.id.0);
    order(one) > order(other)
}

/// Returns true if both ask for the same change. Two of `scale +1` add up, and two of `restart`
/// do not contradict each other.
pub(super) fn is_repetition(one: &Ask, other: &Ask) -> bool {
    one.target == other.target && one.is_same_change(other)
}

/// Returns true if one person has made both requests, for the same time.
pub(super) fn may_correct(newer: &Ask, older: &Ask) -> bool {
    let has_same_start = match (newer.not_before, older.not_before) {
        (Some(one), Some(other)) => one.duration_since(other).abs() < SAME_START,
        (one, other) => one == other,
    };
    newer.person == older.person && !newer.actor.is_agent() && !older.actor.is_agent() && has_same_start
}

/// Returns true if `newer` is `older` with other values. Use this only for a command that asks for
/// the present state, and so has no effects to compare.
pub(super) fn has_only_other_values(newer: &Ask, older: &Ask) -> bool {
    let actions = [newer.action.as_str(), older.action.as_str()];
    let are_opposite = OPPOSITES.iter().any(|pair| pair.iter().all(|action| actions.contains(action)));
    let is_in_older = |(name, value): (&String, &Value)| match (value, &older.parameters[name]) {
        (Value::Object(ours), Value::Object(theirs)) => ours.keys().any(|key| theirs.contains_key(key)),
        (ours, theirs) if name == "container" => ours == theirs,
        (_, theirs) => !theirs.is_null(),
    };
    newer.target == older.target
        && (are_opposite || actions[0] == actions[1])
        && newer.parameters.as_object().into_iter().flatten().all(is_in_older)
}
