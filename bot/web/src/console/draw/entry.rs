//! Describes entries of the audit log in sentences.

use app::cards::draw;
use ledger::Entry;
use model::{Actor, entry_kind};

/// Says who did what. `title` is the title of the entry's request, if the reader may see it. All
/// other facts come from the entry. Returns `None` for rare kinds of entries.
pub fn sentence(entry: &Entry, title: Option<&str>) -> Option<String> {
    let (who, step) = (who(entry), step(entry));
    let request = title.map_or_else(|| "the request".to_string(), |title| format!("“{title}”"));
    Some(match entry.kind.as_str() {
        entry_kind::REQUEST_SUBMITTED if entry.body["dry_run"] == true => {
            format!("{who} did a dry run of {request}.")
        }
        entry_kind::REQUEST_SUBMITTED => format!("{who} submitted {request}."),
        entry_kind::REQUEST_CANCELLED => format!("{who} cancelled {request}."),
        entry_kind::REQUEST_EXPIRED => format!("Petrel marked {request} as expired."),
        entry_kind::REQUEST_REPLANNED => format!("Petrel made a new plan for {request}."),
        entry_kind::REQUEST_FORGED => {
            format!("Petrel ended {request}, because its stored data is not authentic.")
        }
        entry_kind::HOLD_BEGUN => "Petrel went on hold, because its database had lost changes.".into(),
        entry_kind::HOLD_ENDED => format!("{who} let Petrel make changes again."),
        entry_kind::VOTE_APPROVED => format!("{who} approved {request}."),
        entry_kind::VOTE_DENIED => format!("{who} denied {request}."),
        entry_kind::VOTE_REFUSED => format!("Petrel refused a vote by {who} on {request}."),
        entry_kind::CANCEL_REFUSED => format!("Petrel did not let {who} cancel {request}."),
        entry_kind::ANSWER_REFUSED => format!("Petrel refused an answer by {who} about {request}."),
        entry_kind::ASK_REJECTED => format!("Petrel rejected a command by {who}."),
        "run.claimed" => format!("Petrel began or continued to work on {request}."),
        entry_kind::RUN_POSTPONED => format!("Petrel postponed {request}."),
        entry_kind::RUN_RESUMED => format!("Petrel resumed {request}."),
        entry_kind::RUN_RELEASED => format!("Petrel left {request} for another worker to continue."),
        entry_kind::RUN_WAITING => format!("The run of {request} began to wait."),
        entry_kind::RUN_PAUSED => format!("Petrel paused {request} for a break-glass request."),
        entry_kind::RUN_ANSWERED => {
            format!("{who} answered “{}” about {request}.", entry.body["choice"].as_str()?)
        }
        entry_kind::RUN_VERIFYING => format!("Petrel began to verify {request}."),
        entry_kind::RUN_TAKEN_OVER => format!("A later request took over fields of {request}."),
        entry_kind::RUN_UNDOING => format!("Petrel began to undo {request}."),
        entry_kind::RUN_ENDED => format!("The run of {request} ended."),
        entry_kind::STEP_INTENDED => format!("Petrel started {step} of {request}."),
        "step.done" => format!("Petrel finished {step} of {request}."),
        "step.skipped" => format!("Petrel skipped {step} of {request}."),
        "step.failed" => format!("{} of {request} failed.", draw::upper(&step)),
        "step.unknown" => format!("The result of {step} of {request} is unknown."),
        entry_kind::QUERY_ANSWERED => format!("{who} ran a query."),
        entry_kind::QUERY_REFUSED => format!("Petrel refused a query by {who}."),
        entry_kind::INCIDENT_OPENED => "Petrel opened an incident.".into(),
        entry_kind::INCIDENT_ENDED => "An incident ended.".into(),
        entry_kind::INCIDENT_ESCALATED => "Petrel escalated an incident.".into(),
        "incident.paged" => "Petrel paged someone about an incident.".into(),
        entry_kind::INCIDENT_PROPOSED => "A healing rule began to act on an incident.".into(),
        entry_kind::INCIDENT_HELPED => "A fix helped with an incident.".into(),
        entry_kind::INCIDENT_NOT_HELPED => "A fix did not help with an incident.".into(),
        entry_kind::INCIDENT_NOT_DONE => "A fix for an incident did not run, or stopped early.".into(),
        entry_kind::INCIDENT_TAKEN => format!("{who} took over an incident."),
        entry_kind::INCIDENT_GIVEN_BACK => format!("{who} handed back an incident."),
        entry_kind::INCIDENT_SILENCED => format!("{who} set a silence."),
        entry_kind::INCIDENT_RESOLVED => format!("{who} resolved the alerts of an incident."),
        entry_kind::INCIDENT_SILENCE_ENDED => format!("{who} ended a silence."),
        entry_kind::RULE_BLOCKED => "Petrel blocked a healing rule.".into(),
        entry_kind::RULE_UNBLOCKED => format!("{who} unblocked a healing rule."),
        entry_kind::STORM_BEGAN => "An alert storm began.".into(),
        entry_kind::STORM_ENDED => "An alert storm ended.".into(),
        entry_kind::MAINTENANCE_ANNOUNCED => format!("{who} announced maintenance."),
        entry_kind::MAINTENANCE_ENDED => format!("{who} ended maintenance."),
        entry_kind::POLICY_EXPLAINED => format!("{who} tested a command against the policy."),
        entry_kind::SCRIPT_REFUSED => format!("Petrel refused a script by {who}."),
        entry_kind::PEOPLE_LINKED => format!("{who} linked another account."),
        entry_kind::PEOPLE_REFUSED => "Petrel refused to link an account.".into(),
        "drift.accepted" => {
            let object = entry.body["object"].as_str().unwrap_or("an object");
            format!("{who} accepted the changed configuration of {object}.")
        }
        "finding.accepted" => format!("{who} accepted a finding of an inspection."),
        "finding.reopened" => format!("{who} took back the acceptance of a finding."),
        entry_kind::SIGN_IN_ACCEPTED => format!("{who} signed in."),
        entry_kind::SIGN_IN_TERMINAL => format!("{who} signed in a terminal."),
        entry_kind::SIGN_IN_REFUSED => "Petrel refused a sign-in.".into(),
        "passkey.added" => format!("{who} added a passkey."),
        _ => return app::cards::standing::sentence(entry),
    })
}

/// Returns the reason that a person gave for a request or a vote.
pub fn reason(entry: &Entry) -> Option<&str> {
    match entry.kind.split('.').next() {
        Some("vote") => entry.body["reason"].as_str(),
        Some("plan") => None,
        _ => entry.body["why"].as_str(),
    }
}

/// Returns the person who acted, or their identity if the entry names no person.
fn who(entry: &Entry) -> String {
    match (entry.body["person"].as_str(), entry.actor.parse::<Actor>()) {
        (Some(person), _) => person.into(),
        (None, Ok(actor)) => draw::identity(&actor).into(),
        (None, Err(_)) => entry.actor.clone(),
    }
}

fn step(entry: &Entry) -> String {
    match (entry.body["phase"].as_str(), entry.body["index"].as_u64()) {
        (Some("act"), Some(index)) => format!("step {}", index.saturating_add(1)),
        (Some("undo"), _) => "an undo step".into(),
        _ => "a step".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;
    use serde_json::{Value, json};

    fn entry(kind: &str, actor: &str, body: Value) -> Entry {
        let (kind, actor) = (kind.to_string(), actor.to_string());
        Entry { id: 1, seq: None, at: Timestamp::UNIX_EPOCH, kind, actor, request: None, body }
    }

    #[test]
    fn a_sentence_says_who_did_what() {
        let vote = entry("vote.approved", "slack:T1:U2", json!({"person": "bob"}));
        assert_eq!(sentence(&vote, Some("Restart web")).unwrap(), "bob approved “Restart web”.");
        let dry_run = entry("request.submitted", "console:ann", json!({"dry_run": true}));
        assert_eq!(sentence(&dry_run, Some("Restart web")).unwrap(), "ann did a dry run of “Restart web”.");
        let step = entry("step.failed", "runner:a", json!({"phase": model::Phase::Act, "index": 0}));
        assert_eq!(sentence(&step, None).unwrap(), "Step 1 of the request failed.");
        let sign_in = entry("sign_in.accepted", "console:ann", json!(1));
        assert_eq!(sentence(&sign_in, None).unwrap(), "ann signed in.");
        let drift = entry("drift.accepted", "console:ann", json!({"object": "eu: shop/Deployment web"}));
        assert_eq!(
            sentence(&drift, None).unwrap(),
            "ann accepted the changed configuration of eu: shop/Deployment web."
        );
        let not_done = entry("incident.not_done", "alert:DiskFull", Value::Null);
        assert_eq!(
            sentence(&not_done, None).unwrap(),
            "A fix for an incident did not run, or stopped early."
        );
        assert_eq!(sentence(&entry("checkpoint.key", "petrel", Value::Null), None), None);
    }
}
