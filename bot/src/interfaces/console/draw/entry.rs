//! Describes entries of the audit log in sentences.

use crate::cards::draw;
use ledger::{Actor, Entry};

/// Says who did what. `title` is the title of the entry's request, if the reader may see it. All
/// other facts come from the entry. Returns `None` for rare kinds of entries.
pub fn sentence(entry: &Entry, title: Option<&str>) -> Option<String> {
    let (who, step) = (who(entry), step(entry));
    let request = title.map_or_else(|| "the request".to_string(), |title| format!("“{title}”"));
    Some(match entry.kind.as_str() {
        "request.submitted" if entry.body["dry_run"] == true => format!("{who} did a dry run of {request}."),
        "request.submitted" => format!("{who} submitted {request}."),
        "request.cancelled" => format!("{who} cancelled {request}."),
        "request.expired" => format!("Petrel marked {request} as expired."),
        "request.replanned" => format!("Petrel made a new plan for {request}."),
        "request.forged" => format!("Petrel ended {request}, because its stored data is not authentic."),
        "vote.approved" => format!("{who} approved {request}."),
        "vote.denied" => format!("{who} denied {request}."),
        "vote.refused" => format!("Petrel refused a vote by {who} on {request}."),
        "cancel.refused" => format!("Petrel did not let {who} cancel {request}."),
        "answer.refused" => format!("Petrel refused an answer by {who} about {request}."),
        "ask.rejected" => format!("Petrel rejected a command by {who}."),
        "run.claimed" => format!("Petrel began or continued to work on {request}."),
        "run.postponed" => format!("Petrel postponed {request}."),
        "run.resumed" => format!("Petrel resumed {request}."),
        "run.released" => format!("Petrel left {request} for another worker to continue."),
        "run.waiting" => format!("The run of {request} began to wait."),
        "run.paused" => format!("Petrel paused {request} for a break-glass request."),
        "run.answered" => format!("{who} answered “{}” about {request}.", entry.body["choice"].as_str()?),
        "run.verifying" => format!("Petrel began to verify {request}."),
        "run.undoing" => format!("Petrel began to undo {request}."),
        "run.ended" => format!("The run of {request} ended."),
        "step.intended" => format!("Petrel started {step} of {request}."),
        "step.done" => format!("Petrel finished {step} of {request}."),
        "step.skipped" => format!("Petrel skipped {step} of {request}."),
        "step.failed" => format!("{} of {request} failed.", draw::upper(&step)),
        "step.unknown" => format!("The result of {step} of {request} is unknown."),
        "query.answered" => format!("{who} ran a query."),
        "query.refused" => format!("Petrel refused a query by {who}."),
        "incident.opened" => "Petrel opened an incident.".into(),
        "incident.ended" => "An incident ended.".into(),
        "incident.escalated" => "Petrel escalated an incident.".into(),
        "incident.paged" => "Petrel paged someone about an incident.".into(),
        "incident.proposed" => "A healing rule began to act on an incident.".into(),
        "incident.helped" => "A fix helped with an incident.".into(),
        "incident.not_helped" => "A fix did not help with an incident.".into(),
        "incident.not_done" => "A fix for an incident did not run, or stopped early.".into(),
        "incident.taken" => format!("{who} took over an incident."),
        "incident.given_back" => format!("{who} handed back an incident."),
        "incident.silenced" => format!("{who} set a silence."),
        "incident.silence_ended" => format!("{who} ended a silence."),
        "rule.blocked" => "Petrel blocked a healing rule.".into(),
        "rule.unblocked" => format!("{who} unblocked a healing rule."),
        "storm.began" => "An alert storm began.".into(),
        "storm.ended" => "An alert storm ended.".into(),
        "maintenance.announced" => format!("{who} announced maintenance."),
        "maintenance.ended" => format!("{who} ended maintenance."),
        "policy.explained" => format!("{who} tested a command against the policy."),
        "script.refused" => format!("Petrel refused a script by {who}."),
        "people.linked" => format!("{who} linked another account."),
        "people.refused" => "Petrel refused to link an account.".into(),
        "drift.accepted" => {
            let object = entry.body["object"].as_str().unwrap_or("an object");
            format!("{who} accepted the changed configuration of {object}.")
        }
        "finding.accepted" => format!("{who} accepted a finding of an inspection."),
        "sign_in.accepted" => format!("{who} signed in."),
        "sign_in.terminal" => format!("{who} signed in a terminal."),
        "sign_in.refused" => "Petrel refused a sign-in.".into(),
        "passkey.added" => format!("{who} added a passkey."),
        _ => return None,
    })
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
        let step = entry("step.failed", "runner:a", json!({"phase": ledger::Phase::Act, "index": 0}));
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
