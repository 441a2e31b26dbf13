//! Sends direct messages to people who may approve a change. Each person gets the request's card
//! once, and Petrel keeps it up to date.

use crate::{access::needs::wanted_votes, app::App, config::call::CallSettings};
use jiff::Timestamp;
use ledger::{Actor, LedgerError, Person, RequestState, RequestView, Run};
use std::{collections::BTreeSet, time::Duration};

pub async fn call(app: &App, now: Timestamp) -> Result<(), LedgerError> {
    let has_chat = app.config.slack.is_some() || app.config.discord.is_some();
    if !app.config.call.direct_messages || !has_chat {
        return Ok(());
    }
    for view in app.ledger.undecided().await? {
        let Some(quorum) = wanted_votes(&view, now) else { continue };
        let quorum = app.policy.current().quorum_for(&view.request.ask.person, quorum);
        let waited = now.duration_since(asked_at(&view)).try_into().unwrap_or_default();
        let groups = due(&quorum.groups, waited, &app.config.call);
        if !groups.is_empty() {
            send(app, &view, groups).await?;
        }
    }
    Ok(())
}

/// Returns the groups whose members get a message after a request has waited this long.
fn due<'a>(groups: &'a [String], waited: Duration, call: &CallSettings) -> &'a [String] {
    let mut at = call.approvers_after;
    let mut due = 0;
    while due < groups.len() && waited >= at {
        (due, at) = (due + 1, at + call.next_group_after);
    }
    &groups[..due]
}

/// Returns when Petrel asked people for the current decision. A new plan restarts this time.
fn asked_at(view: &RequestView) -> Timestamp {
    let request = &view.request;
    match view.run.as_ref().and_then(Run::asks) {
        Some(asked) => asked.asked_at,
        None if request.revision == 1 => request.created_at,
        // Find the time of the new plan. A vote overwrites `updated_at`, so use the time of the
        // first vote if there is one.
        None => view.votes.first().map_or(request.updated_at, |vote| vote.at),
    }
}

/// Sends the card to each member of these groups who can still vote and has not received it yet.
async fn send(app: &App, view: &RequestView, groups: &[String]) -> Result<(), LedgerError> {
    let request = &view.request;
    let shown = app.ledger.shown_in(request.id.0).await?;
    let called: BTreeSet<Actor> = shown.into_iter().filter_map(|destination| destination.only_for).collect();
    // Ignore earlier votes if a started run needs a new decision.
    let votes = if request.state == RequestState::Awaiting { view.votes.as_slice() } else { &[] };
    for (person, identities) in app.policy.current().voters(groups) {
        let is_asker = person == request.ask.person || identities.contains(&request.ask.actor);
        if is_asker || votes.iter().any(|vote| vote.person == person) {
            continue;
        }
        if let Some(actor) = reached_at(app, &person, identities).await?
            && !called.contains(&actor)
        {
            app.ledger.send_request_to_person(request.id, &actor).await?;
        }
    }
    Ok(())
}

/// Returns the identity that gets a person's direct messages, or `None` if the person uses neither
/// Slack nor Discord.
async fn reached_at(
    app: &App,
    person: &Person,
    identities: Vec<Actor>,
) -> Result<Option<Actor>, LedgerError> {
    let is_in_chat = |actor: &Actor| match actor.kind() {
        "slack" => app.config.slack.is_some(),
        "discord" => app.config.discord.is_some(),
        _ => false,
    };
    let named = identities.into_iter().find(is_in_chat);
    if named.is_some() {
        return Ok(named);
    }
    let policy = app.policy.current();
    let linked = app.ledger.links(person).await?.into_iter().map(|link| link.actor);
    // Skip identities that the policy file assigns to another person.
    Ok(linked.filter(|actor| policy.who(actor).is_none()).find(is_in_chat))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_called_one_after_the_other() {
        let call = CallSettings {
            direct_messages: true,
            approvers_after: Duration::from_secs(60),
            next_group_after: Duration::from_secs(300),
            incidents_after: Duration::ZERO,
            pager: None,
            schedules: Vec::new(),
        };
        let groups = ["on-call", "sre", "leads"].map(String::from);
        let called =
            [59, 60, 359, 360, 9_999].map(|waited| due(&groups, Duration::from_secs(waited), &call).len());
        assert_eq!(called, [0, 1, 1, 2, 3]);
    }
}
