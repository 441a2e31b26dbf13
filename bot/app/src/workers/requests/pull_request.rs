//! Checks whether pull requests of requests were merged or closed. Ends a temporary change when its
//! pull request is merged.

use crate::App;
use actions::git;
use futures::future::join_all;
use jiff::Timestamp;
use ledger::{LedgerError, PullRequest, PullState, Ticker};
use model::{Actor, RequestId};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The identity that ends a temporary change after the merge of its pull request.
pub const MERGE: &str = "git:merge";

/// Checks pull requests until Petrel stops. All replicas share this work.
pub async fn work(app: App) {
    let Ok(merge) = MERGE.parse::<Actor>() else { return };
    let poll = async {
        let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).following(&app.ledger);
        while ticker.next().await {
            if let Err(error) = poll_pull_requests(&app, &merge).await {
                tracing::warn!(%error, "cannot check open pull requests; trying again");
            }
        }
    };
    // This loop is separate, so that it does not wait for a slow Git host.
    let end_changes = async {
        let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop).following(&app.ledger);
        while ticker.next().await {
            if let Err(error) = end_merged_changes(&app, &merge, app.now()).await {
                tracing::warn!(%error, "cannot end the temporary changes of merged pull requests; trying again");
            }
        }
    };
    tokio::join!(poll, end_changes);
}

async fn poll_pull_requests(app: &App, merge: &Actor) -> Result<(), LedgerError> {
    let due = app.ledger.requests().due_pull_requests().await?;
    join_all(due.into_iter().map(|(id, known)| poll_one(app, merge, id, known))).await.into_iter().collect()
}

async fn poll_one(app: &App, merge: &Actor, id: RequestId, known: PullRequest) -> Result<(), LedgerError> {
    let (pull, merged_at) = match git::refresh_pull_request(&app.config.git, &known).await {
        Ok((pull, _)) if pull.state == PullState::Open => return Ok(()),
        Ok(found) => found,
        Err(error) => {
            tracing::warn!(%error, request.id = %id, "cannot read a pull request; trying again");
            return Ok(());
        }
    };
    // Flux does not have the merged commit yet. Do not record the merge, so that Petrel checks the
    // pull request again later.
    if let Some(merged_at) = merged_at
        && let Some(view) = app.ledger.requests().view(id).await?
        && !view.request.state.is_final()
        && let Ok(cluster) = app.clusters.get(&view.request.plan.target.cluster)
        && git::is_flux_behind(&app.config.git, &cluster, &view.request, &pull, merged_at).await
    {
        return Ok(());
    }
    let changed = PullRequest { state: pull.state, ..known };
    app.ledger.requests().store_pull_request(id, &changed, merge.as_str(), app.now()).await?;
    Ok(())
}

/// Ends the temporary changes whose pull requests were merged. Uses the stored state, so it also
/// works after a crash, and for a change that takes effect only after the merge.
async fn end_merged_changes(app: &App, merge: &Actor, now: Timestamp) -> Result<(), LedgerError> {
    for id in app.ledger.requests().merged_with_open_run().await? {
        if let Some(view) = app.ledger.requests().view(id).await?
            && view.request.cancel.is_none()
            && view.request.plan.temporary_until(&view.steps).is_some()
        {
            app.ledger.requests().cancel(id, merge, None, Some("its pull request was merged"), now).await?;
        }
    }
    Ok(())
}
