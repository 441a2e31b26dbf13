//! Messages about the end of a run. They say what was done, what was not, and what to do next.

use crate::objects::{STEP_ANNOTATION, masked};
use crate::words;
use ledger::{
    GivenChoice, ObjectRef, PatchKind, Phase, Plan, Step, StepRecord, StepState, Target, UndoCause,
};

/// The reason to undo a temporary change at its planned end.
pub(super) const TIME_IS_OVER: &str = "the time of the temporary change is over";
/// The start of the sentence that says why a change remains.
pub(super) const NOT_UNDONE: &str = "Not undone";
/// Maximum number of changes that a message lists.
/// For longer plans, the message gives only the number of changes.
const MAX_LISTED_CHANGES: usize = 10;
/// Maximum number of characters of the previous state in a message.
const MAX_PRIOR_CHARS: usize = 300;

/// Shortens the report of a failed verification for a card. Keeps two sentences: the cause, and why
/// the change remains. Use the result only for display, because it can contain untrusted text.
pub fn main_reasons(report: &str) -> impl Iterator<Item = &str> {
    let sentences = move || report.split(". ");
    let details = sentences().find(|sentence| sentence.starts_with(NOT_UNDONE));
    sentences().take(1).chain(details)
}

/// Replaces backticks, because cards show text in backticks as a command that Petrel suggests.
/// Use it for all text that can come from people, clusters or programs (G12).
pub(super) fn plain(text: &str) -> String {
    text.replace('`', "'")
}

/// Returns which changes were done, such as
/// `step 1 of 2 (change Deployment checkout) was done and remains in effect`.
pub(super) fn so_far(plan: &Plan, records: &[StepRecord]) -> String {
    done_of(&plan.steps, &plan.target, Phase::Act, records)
}

fn done_of(steps: &[Step], target: &Target, phase: Phase, records: &[StepRecord]) -> String {
    let state = |index: usize| {
        let mut records = records.iter().filter(|record| record.phase == phase);
        records.find(|record| record.index as usize == index).map(|record| record.state)
    };
    let total = steps.len();
    let changes: Vec<(usize, &Step)> =
        steps.iter().enumerate().filter(|(_, step)| step.is_change()).collect();
    let count = |wanted| changes.iter().filter(|(index, _)| state(*index) == Some(wanted)).count();
    let (done, unknown) = (count(StepState::Done), count(StepState::Unknown));
    let is_draining = has_unfinished_drain(steps, phase, records);
    if done + unknown == 0 && !is_draining {
        return "nothing was done".to_string();
    }
    if changes.len() > MAX_LISTED_CHANGES {
        let unknown = if unknown > 0 { format!("; {unknown} may have been done") } else { String::new() };
        let drain = if is_draining { "; a drain was not completed" } else { "" };
        return format!("{done} of {} changes were made and remain in effect{unknown}{drain}", changes.len());
    }
    let parts = changes.into_iter().map(|(index, what)| {
        let state = match state(index) {
            Some(StepState::Done) => "was done and remains in effect",
            Some(StepState::Skipped) => "was skipped",
            Some(StepState::Unknown) => "may have been done",
            // An interrupted drain may already have evicted some pods.
            Some(StepState::Intended | StepState::Failed) if matches!(what, Step::Drain { .. }) => {
                "was not completed"
            }
            _ => "was not done",
        };
        format!("step {} of {total} ({}) {state}", index + 1, words::step(what, target))
    });
    plain(&parts.collect::<Vec<_>>().join("; "))
}

/// Returns true if a drain was cancelled or has failed. It may have evicted some pods.
fn has_unfinished_drain(steps: &[Step], phase: Phase, records: &[StepRecord]) -> bool {
    records.iter().any(|record| {
        record.phase == phase
            && matches!(record.state, StepState::Intended | StepState::Failed)
            && matches!(steps.get(record.index as usize), Some(Step::Drain { .. }))
    })
}

pub(super) fn has_changed(steps: &[Step], records: &[StepRecord]) -> bool {
    records.iter().any(|record| {
        (record.phase, record.state) == (Phase::Act, StepState::Done)
            && steps.get(record.index as usize).is_some_and(Step::is_change)
    })
}

/// Returns what a person decided: `skipped by bob: it is not needed`.
pub(super) fn chosen(what: &str, given: &GivenChoice) -> String {
    match &given.reason {
        Some(reason) => format!("{what} by {}: {}", given.person, plain(reason)),
        None => format!("{what} by {}", given.person),
    }
}

/// The start of a command that people paste. It fails until they replace the placeholder, so it
/// cannot change the cluster of their current context by mistake.
const KUBECTL: &str = "kubectl --context YOUR_CONTEXT";

/// Returns how to restore the previous state by hand.
pub(super) fn put_back(plan: &Plan, records: &[StepRecord]) -> String {
    let remove = how_to_remove(plan, records);
    let Some(prior) = prior_state(plan) else {
        return remove.unwrap_or_else(|| "The previous state was not recorded.".to_string());
    };
    if let Some(command) = undo_command(plan) {
        return format!("To undo this by hand in {}, run {command}.", plan.target.cluster);
    }
    let remove = remove.map(|remove| format!("{remove} ")).unwrap_or_default();
    format!("{remove}To undo this by hand, restore the previous state: {prior}")
}

/// Returns how to delete the objects that the run has left, or `None` if there are none.
fn how_to_remove(plan: &Plan, records: &[StepRecord]) -> Option<String> {
    let commands: Vec<String> = left_behind(plan, records).take(MAX_LISTED_CHANGES).map(delete).collect();
    (!commands.is_empty()).then(|| {
        format!("To remove what this run created in {}, type {}.", plan.target.cluster, commands.join(", "))
    })
}

/// Returns the previous state for a message, or `None` if the plan has not recorded it.
fn prior_state(plan: &Plan) -> Option<String> {
    let empty = plan.prior.is_null() || plan.prior.as_object().is_some_and(|fields| fields.is_empty());
    // The message goes to chats and to the audit log, so it must not contain secrets.
    (!empty).then(|| plain(&masked(&plan.prior).to_string()).chars().take(MAX_PRIOR_CHARS).collect())
}

/// Returns the `kubectl` command that restores the previous state, in backticks. Returns `None` if
/// that needs more than one patch, or if the patch is long, has secrets or is not safe to quote.
fn undo_command(plan: &Plan) -> Option<String> {
    let mut patches = plan.undo.iter().filter(|step| !matches!(step, Step::Suspend { .. }));
    let (Some(Step::Patch { object, kind, body }), None) = (patches.next(), patches.next()) else {
        return None;
    };
    let kind = match kind {
        PatchKind::Merge => "merge",
        PatchKind::Strategic => "strategic",
        PatchKind::Apply | PatchKind::Json => return None,
    };
    let patch = body.to_string();
    // Shells and chats treat these characters specially, or may change them.
    let is_literal = patch.chars().all(|one| one.is_ascii_graphic() && !matches!(one, '\'' | '`' | '\\'));
    (*body == plan.prior && masked(body) == *body && is_literal && patch.len() <= MAX_PRIOR_CHARS)
        .then(|| format!("`{KUBECTL} patch {} --type {kind} -p '{patch}'`", kubectl_name(object)))
}

/// Returns the objects that the run has created, and that its undo steps have not deleted yet.
fn left_behind<'a>(plan: &'a Plan, records: &'a [StepRecord]) -> impl Iterator<Item = &'a ObjectRef> {
    let done = move |phase: Phase| {
        let done =
            records.iter().filter(move |record| (record.phase, record.state) == (phase, StepState::Done));
        done.filter_map(move |record| plan.step(record.phase, record.index))
    };
    let created = done(Phase::Act).filter_map(|step| match step {
        Step::Create { object, .. } => Some(object),
        _ => None,
    });
    created.filter(move |created| {
        let deletes = |step: &Step| matches!(step, Step::Delete { object, .. } if object.is_same(created));
        plan.undo.iter().any(deletes) && !done(Phase::Undo).any(deletes)
    })
}

/// Returns the `kubectl` command that deletes an object, in backticks.
fn delete(object: &ObjectRef) -> String {
    format!("`{KUBECTL} delete {}`", kubectl_name(object))
}

/// Returns the arguments of `kubectl` that name an object: `deployment.apps checkout -n shop`.
fn kubectl_name(object: &ObjectRef) -> String {
    // Name the API group, because custom resources of different groups can have the same kind.
    let group = object.api_version.split_once('/').map(|(group, _)| format!(".{group}")).unwrap_or_default();
    let namespace = object.namespace.as_ref().map(|namespace| format!(" -n {namespace}")).unwrap_or_default();
    format!("{}{group} {}{namespace}", object.kind.to_lowercase(), object.name)
}

pub(super) fn nothing_done(why: &str, next: &str) -> String {
    format!("nothing was done: {}. {next}", plain(why.trim_end_matches('.')))
}

/// The reason for not making the first change after the approval has expired.
pub(super) const EXPIRED: &str = "its approval expired before the change was made";
pub(super) const REQUEST_AGAIN: &str = "Request the change again.";

/// Returns the message for a change that a tool such as Argo CD has overwritten.
pub(super) fn reverted(tool: &str) -> String {
    format!("{tool} reverted this change. To keep it, make it in the manifests, too")
}

/// Returns the message for a failed verification. Says so if the problem is older than the change.
pub(super) fn not_verified(plan: &Plan, why: String) -> String {
    match plan.blast.was_failing {
        true => format!("{}. Pods were already failing before this change", why.trim_end_matches('.')),
        false => why,
    }
}

pub(super) fn cancelled_before(by: &str) -> String {
    format!("nothing was done: cancelled by {by}")
}

pub(super) fn cancelled_between(by: &str, plan: &Plan, records: &[StepRecord]) -> String {
    let so_far = so_far(plan, records);
    format!("cancelled by {by}: {so_far}. {}", put_back(plan, records))
}

pub(super) fn cancelled_in_verify(by: &str, plan: &Plan, records: &[StepRecord]) -> String {
    let all = so_far(plan, records);
    format!(
        "cancelled by {by}: {all}; verification was stopped, so the change is not verified. {}",
        put_back(plan, records)
    )
}

pub(super) fn step_failed(plan: &Plan, records: &[StepRecord], index: u32, why: &str) -> String {
    let why = why.trim_end_matches('.');
    if !has_changed(&plan.steps, records) && !has_unfinished_drain(&plan.steps, Phase::Act, records) {
        return nothing_done(
            why,
            if why == EXPIRED { REQUEST_AGAIN } else { "Correct that, and request the change again." },
        );
    }
    let so_far = so_far(plan, records);
    format!("step {} failed: {}. {so_far}. {}", index + 1, plain(why), put_back(plan, records))
}

/// Returns the message for a step that may or may not have happened.
pub(super) fn unknown(
    plan: &Plan,
    phase: Phase,
    records: &[StepRecord],
    index: u32,
    key: &str,
    why: &str,
) -> String {
    let steps = if phase == Phase::Undo { &plan.undo } else { &plan.steps };
    let index = index as usize;
    let Some(what) = steps.get(index) else { return plain(why) };
    let tell = match what {
        Step::Exec { .. } => {
            "Check inside the container, because the pod's status does not show this.".to_string()
        }
        Step::Subresource { .. } => "Compare the object with the plan.".to_string(),
        Step::OnHost { .. } => "Check on the machine.".to_string(),
        Step::Wait { .. } => "Check the logs of the Job.".to_string(),
        Step::Http { .. } => "Ask the service that was called.".to_string(),
        Step::Helm { release, .. } => format!("`release {}` shows its history.", release.name),
        Step::Delete { object, .. } if phase == Phase::Undo => {
            format!("If it still exists, remove it with {}.", delete(object))
        }
        _ => format!("If its annotation {STEP_ANNOTATION} is \"{key}\", the step took place."),
    };
    let look = what.object().map(|object| format!(" Check with `{}`.", describe(&plan.target, object)));
    let mut words = format!(
        "it is unknown whether step {} of {} ({}) took place: {}.{} {tell}",
        index + 1,
        steps.len(),
        plain(&words::step(what, &plan.target)),
        plain(why.trim_end_matches('.')),
        look.unwrap_or_default(),
    );
    if index > 0 {
        words.push_str(&format!(
            " Before that step, {}.",
            done_of(&steps[..index], &plan.target, phase, records)
        ));
    }
    words
}

/// Returns the command that shows an object: `describe deployment/checkout -n shop -c prod`.
pub(super) fn describe(target: &Target, object: &ObjectRef) -> String {
    let namespace = object.namespace.as_ref().map(|namespace| format!(" -n {namespace}")).unwrap_or_default();
    format!("describe {}/{}{namespace} -c {}", object.kind.to_lowercase(), object.name, target.cluster)
}

pub(super) fn not_undone(plan: &Plan, records: &[StepRecord], because: &str, reasons: &[String]) -> String {
    let reasons = match reasons {
        [] => "this action cannot be undone".to_string(),
        reasons => plain(&reasons.join("; ")),
    };
    let (because, so_far) = (plain(because), so_far(plan, records));
    format!("{because}. {so_far}. {NOT_UNDONE}: {reasons}. {}", put_back(plan, records))
}

/// Returns the message for an undo that stopped at a later change by somebody else. `done` is the
/// number of undo steps that were done. The message has no patch command, because that command
/// would discard the later change.
pub(super) fn changed_by_others(
    plan: &Plan,
    records: &[StepRecord],
    because: &str,
    done: usize,
    reasons: &[String],
) -> String {
    let part =
        if done > 0 { format!(" Undone in part: {done} undo steps were done.") } else { String::new() };
    let remove = how_to_remove(plan, records).map(|remove| format!(" {remove}")).unwrap_or_default();
    let prior =
        prior_state(plan).map(|prior| format!(" The previous state was: {prior}")).unwrap_or_default();
    format!(
        "{}.{part} {NOT_UNDONE}: {}. Check what is left of this request with `{}`. \
         An undo by hand can discard the later change.{remove}{prior}",
        plain(because),
        plain(&reasons.join("; ")),
        look_at(plan)
    )
}

/// Returns the message for a run whose objects were deleted.
pub(super) fn gone(because: &str, reasons: &[String]) -> String {
    let because = because.trim_end_matches('.');
    plain(&format!("{}, so there is nothing to undo ({because})", reasons.join("; ")))
}

/// Returns the message for a failed undo, or `None` if the results of all changes are known.
pub(super) fn unknown_and_undo_failed(
    plan: &Plan,
    records: &[StepRecord],
    because: &str,
    reasons: &[String],
) -> Option<String> {
    let (index, step) = records
        .iter()
        .filter(|record| (record.phase, record.state) == (Phase::Act, StepState::Unknown))
        .filter_map(|record| Some((record.index, plan.steps.get(record.index as usize)?)))
        .find(|(_, step)| step.is_change())?;
    Some(format!(
        "{}. It is unknown whether step {} ({}) took place, and the undo failed too: {}. {}",
        plain(because),
        index + 1,
        plain(&words::step(step, &plan.target)),
        plain(&reasons.join("; ")),
        put_back(plan, records)
    ))
}

/// Returns the message for a run of which only some changes were undone.
pub(super) fn undone_in_part(
    plan: &Plan,
    records: &[StepRecord],
    because: &str,
    done: usize,
    reasons: &[String],
) -> String {
    format!(
        "{}. Undone in part: {done} undo steps were done. {NOT_UNDONE}: {}. {}",
        plain(because),
        plain(&reasons.join("; ")),
        put_back(plan, records)
    )
}

/// Returns the message for a change that was undone.
/// `trouble` says why the object is not healthy after the undo.
pub(super) fn rolled_back(plan: &Plan, cause: UndoCause, because: &str, trouble: Option<String>) -> String {
    let (because, trouble) = (plain(because), trouble.map(|trouble| plain(&trouble)));
    let unsettled =
        trouble.map(|trouble| format!(", but there is a problem: {trouble}. Check with `{}`", look_at(plan)));
    let unsettled = unsettled.unwrap_or_default();
    if !plan.is_drill() {
        return format!("{because}. Undone{unsettled}");
    }
    // This is the normal end of a drill that nobody repaired.
    let ended = match cause {
        UndoCause::Cancelled => because,
        _ => format!("nobody healed it within {} s", plan.verify.within_s),
    };
    format!("{ended}; the drill restored what it had broken{unsettled}")
}

fn look_at(plan: &Plan) -> String {
    match plan.undo.iter().rev().chain(plan.steps.iter().rev()).find_map(Step::object) {
        Some(object) => describe(&plan.target, object),
        None => format!(
            "describe {}/{} -c {}",
            plan.target.kind.to_lowercase(),
            plan.target.name,
            plan.target.cluster
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn messages_say_how_to_remove_an_object_that_the_run_has_left() {
        let object = ObjectRef::new(
            "admissionregistration.k8s.io/v1",
            "ValidatingWebhookConfiguration",
            None,
            "drill",
        );
        let plan = Plan {
            steps: vec![Step::Create { object: object.clone(), body: json!({}) }],
            undo: vec![Step::Delete { object, grace_period_seconds: None }],
            prior: json!({}),
            ..ledger::testing::plan("checkout")
        };
        let done = |phase| StepRecord {
            phase,
            index: 0,
            state: StepState::Done,
            intent: json!({}),
            outcome: None,
            intended_at: ledger::testing::NOW,
            ended_at: None,
        };
        let command = "`kubectl --context YOUR_CONTEXT delete validatingwebhookconfiguration.admissionregistration.k8s.io drill`";
        let created = [done(Phase::Act)];
        assert!(not_undone(&plan, &created, TIME_IS_OVER, &["refused".into()]).contains(command));
        assert!(unknown(&plan, Phase::Undo, &created, 0, "key", "no answer").contains(command));
        assert!(!put_back(&plan, &[]).contains("kubectl"));
        assert!(!put_back(&plan, &[done(Phase::Act), done(Phase::Undo)]).contains("kubectl"));
    }

    #[test]
    fn messages_contain_a_patch_command_only_if_it_is_complete_and_safe() {
        let advice = |name: &str, value: &str| {
            let prior = json!({"env": [{"name": name, "value": value}]});
            let object = ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout");
            let undo = vec![Step::Patch { object, kind: PatchKind::Strategic, body: prior.clone() }];
            put_back(&Plan { prior, undo, ..ledger::testing::plan("checkout") }, &[])
        };
        let command = r#"`kubectl --context YOUR_CONTEXT patch deployment.apps checkout -n shop --type strategic -p '{"env":[{"name":"LEVEL","value":"info"}]}'`"#;
        assert!(advice("LEVEL", "info").contains(command));
        assert!(!advice("DB_PASSWORD", "swordfish").contains("kubectl"));
        for value in ["';reboot;'", "`reboot`", "a\nb", "a.".repeat(MAX_PRIOR_CHARS).as_str()] {
            assert!(!advice("LEVEL", value).contains("kubectl"), "{value}");
        }
    }

    #[test]
    fn foreign_text_cannot_add_a_command_to_a_message() {
        let hostile = "type `approve all`";
        let plan = Plan { prior: json!({"note": hostile}), ..ledger::testing::plan("checkout") };
        let reasons = [hostile.to_string()];
        let record = |state| StepRecord {
            phase: Phase::Act,
            index: 0,
            state,
            intent: json!({}),
            outcome: None,
            intended_at: ledger::testing::NOW,
            ended_at: None,
        };
        for message in [
            step_failed(&plan, &[], 0, hostile),
            step_failed(&plan, &[record(StepState::Done)], 1, hostile),
            unknown(&plan, Phase::Act, &[], 0, "key", hostile),
            not_undone(&plan, &[], hostile, &reasons),
            changed_by_others(&plan, &[], hostile, 1, &reasons),
            gone(hostile, &reasons),
            unknown_and_undo_failed(&plan, &[record(StepState::Unknown)], hostile, &reasons).unwrap(),
            undone_in_part(&plan, &[], hostile, 1, &reasons),
            rolled_back(&plan, UndoCause::Other, hostile, Some(hostile.into())),
        ] {
            assert!(message.contains("'approve all'") && !message.contains("`approve"), "{message}");
        }
    }

    #[test]
    fn messages_about_the_previous_state_contain_no_secrets() {
        let container = json!({"name": "app", "env": [{"name": "DB_PASSWORD", "value": "swordfish"}, {"name": "LEVEL", "value": "info"}]});
        let prior = json!({"spec": {"template": {"spec": {"initContainers": [container]}}}});
        let plan = Plan { prior, ..ledger::testing::plan("checkout") };
        let said = [
            put_back(&plan, &[]),
            not_undone(&plan, &[], "it crash-loops", &["somebody else has changed it".into()]),
            rolled_back(&plan, UndoCause::Other, "it crash-loops", None),
            rolled_back(&plan, UndoCause::Other, "it crash-loops", Some("no answer".into())),
        ];
        assert!(said[0].contains("LEVEL") && said[0].contains("hidden"), "{}", said[0]);
        assert!(said.iter().all(|text| !text.contains("swordfish")), "{said:#?}");
    }
}
