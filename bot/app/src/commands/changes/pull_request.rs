//! The command `pull-request` adds the change of a request to the manifests in Git.

use super::requests::resolve_id;
use crate::App;
use crate::cards::{Card, Tone, visible::without_backticks};
use crate::commands::grammar::OwnLine;
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::shown::Shown;
use actions::git::{self, OpenedPullRequest};
use jiff::Timestamp;
use ledger::{LedgerError, PullState};
use model::{Actor, Refusal, Request, RequestId};
use std::time::Duration;

/// How long the command waits. Each manifest needs several calls to the Git host.
const GIT_HOST_TIMEOUT: Duration = Duration::from_secs(45);

pub async fn handle_command(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let request = resolve_id(app, caller, command).await?;
    Ok(open(app, &caller.actor, request, caller.now).await?)
}

pub async fn open(app: &App, actor: &Actor, id: RequestId, now: Timestamp) -> Result<Reply, LedgerError> {
    let Some(who) = app.gate.who(actor).await? else {
        return Ok(Reply::Refused(app.gate.unknown_identity(actor)));
    };
    let Some(view) = app.view_for(&who, id, now).await? else {
        return Ok(Reply::Refused(Refusal::NoSuchRequest));
    };
    if let Some(refusal) = app.gate.refuses_pull_request(&view.request, actor, now).await? {
        return Ok(Reply::Refused(refusal));
    }
    if let Some(known) = view.pull_request {
        return Ok(reply(Ok(OpenedPullRequest { pull: known, warning: None })));
    }
    let clusters = app.clusters_for(&who, now);
    let visible = [clusters.listed, clusters.unlisted].concat();
    // A separate task stores the pull request even if the caller disconnects.
    let task = tokio::spawn(open_and_store(app.clone(), view.request, actor.clone(), visible, now));
    match tokio::time::timeout(GIT_HOST_TIMEOUT, task).await {
        Ok(Ok(answer)) => answer,
        _ => Ok(reply(Err("the Git host is slow; the card shows the pull request if it opens later".into()))),
    }
}

async fn open_and_store(
    app: App,
    request: Request,
    actor: Actor,
    visible: Vec<String>,
    now: Timestamp,
) -> Result<Reply, LedgerError> {
    let link = app.config.address(&format!("/requests/{}", request.id));
    let opened = match app.clusters.get(&request.plan.target.cluster) {
        Ok(cluster) => git::open(&app.config.git, &cluster, &request, &link, &visible)
            .await
            .map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    if let Ok(OpenedPullRequest { pull, .. }) = &opened {
        app.ledger.requests().store_pull_request(request.id, pull, actor.as_str(), now).await?;
    }
    Ok(reply(opened))
}

/// Describes a pull request, or why the Git host has not opened it.
fn reply(opened: Result<OpenedPullRequest, String>) -> Reply {
    let (tone, title, text) = match opened {
        Ok(OpenedPullRequest { pull, warning }) => match pull.state {
            PullState::Open => {
                let lines = [Some(pull.url), warning].into_iter().flatten();
                (Tone::Good, "The pull request is open", Vec::from_iter(lines).join("\n"))
            }
            PullState::Merged => (Tone::Good, "The pull request was merged", pull.url),
            PullState::Closed => (
                Tone::Neutral,
                "The pull request is closed, and was not merged into the configured branch",
                pull.url,
            ),
        },
        Err(why) => (Tone::Bad, "Cannot open the pull request", without_backticks(&why)),
    };
    Reply::private(Card { text: Some(Shown::own(text)), ..Card::titled(tone, title) })
}
