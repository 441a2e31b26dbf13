//! Sends direct messages to people who may approve a change. Each person gets the request's card
//! once, and Petrel keeps it up to date.

use crate::App;
use crate::access::needs::wanted_votes;
use crate::settings::CallSettings;
use actions::policy::Policy;
use jiff::Timestamp;
use ledger::{LedgerError, RequestView};
use model::{Actor, Person, Platform, RequestState, Run};
use std::{collections::BTreeSet, time::Duration};

pub async fn call(app: &App, now: Timestamp) -> Result<(), LedgerError> {
    let has_chat = app.config.slack.is_some() || app.config.discord.is_some();
    if !app.config.call.direct_messages || !has_chat {
        return Ok(());
    }
    for view in app.ledger.requests().undecided().await? {
        let Some(quorum) = wanted_votes(&view, now) else { continue };
        let policy = app.policy.current();
        let quorum = policy.quorum_for(&view.request.ask.person, quorum);
        let waited: Duration = now.duration_since(asked_at(&view)).try_into().unwrap_or_default();
        if waited < app.config.call.approvers_after {
            continue;
        }
        let mut groups = Vec::new();
        for group in &quorum.groups {
            let members = reachable(app, &policy, &view, group).await?;
            // Skip a group in which nobody can get a message. Do not skip an on-call group whose
            // schedule Petrel has not read yet.
            if !members.is_empty() || policy.is_unread(group) {
                groups.push(members);
            }
        }
        send(app, &view, due(&groups, waited, &app.config.call)).await?;
    }
    Ok(())
}

/// Returns the groups whose members get a message after a request has waited this long.
fn due<'a, T>(groups: &'a [T], waited: Duration, call: &CallSettings) -> &'a [T] {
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

/// Returns the chat identities of the members of a group who can still vote.
async fn reachable(
    app: &App,
    policy: &Policy,
    view: &RequestView,
    group: &str,
) -> Result<Vec<Actor>, LedgerError> {
    let ask = &view.request.ask;
    // Ignore earlier votes if a started run needs a new decision.
    let votes = if view.request.state == RequestState::Awaiting { view.votes.as_slice() } else { &[] };
    let mut actors = Vec::new();
    for (person, identities) in policy.voters(&[group.to_string()]) {
        let is_asker = person == ask.person
            || identities.contains(&ask.actor)
            || ask.started_by() == Some(person.0.as_str());
        if !is_asker && votes.iter().all(|vote| vote.person != person) {
            actors.extend(reached_at(app, &person, identities).await?);
        }
    }
    Ok(actors)
}

/// Sends the card to each identity in these groups that has not received it yet.
async fn send(app: &App, view: &RequestView, groups: &[Vec<Actor>]) -> Result<(), LedgerError> {
    let shown = app.ledger.chat().shown_in(view.request.id.0).await?;
    let mut called: BTreeSet<Actor> =
        shown.into_iter().filter_map(|destination| destination.only_for).collect();
    for actor in groups.concat() {
        if called.insert(actor.clone()) {
            app.ledger.chat().send_request_to_person(view.request.id, &actor).await?;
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
    let is_in_chat = |actor: &Actor| {
        actor.platform().is_some_and(|platform| platform != Platform::Console && app.config.has(platform))
    };
    let named = identities.into_iter().find(is_in_chat);
    if named.is_some() {
        return Ok(named);
    }
    let policy = app.policy.current();
    Ok(engine::identity::linked(&policy, &app.ledger, person).await?.into_iter().find(is_in_chat))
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
