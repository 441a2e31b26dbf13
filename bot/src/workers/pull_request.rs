//! Checks whether pull requests of requests were merged or closed. Ends a temporary change when its
//! pull request is merged.

use crate::app::App;
use actions::git;
use jiff::Timestamp;
use ledger::{Actor, LedgerError, PullRequest, PullState, Ticker};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Checks pull requests until Petrel stops. All replicas share this work.
pub async fn work(app: App) {
    let Ok(merge) = "git:merge".parse::<Actor>() else { return };
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop);
    while ticker.next().await {
        if let Err(error) = look(&app, &merge, Timestamp::now()).await {
            tracing::warn!(%error, "cannot check open pull requests; trying again");
        }
    }
}

async fn look(app: &App, merge: &Actor, now: Timestamp) -> Result<(), LedgerError> {
    for (id, known) in app.ledger.due_pull_requests().await? {
        let (pull, merged_at) = match git::look(&app.config.git, &known).await {
            Ok((pull, _)) if pull.state == PullState::Open => continue,
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(error, request.id = %id, "cannot read a pull request; trying again");
                continue;
            }
        };
        let state = pull.state;
        // Flux does not have the merged commit yet. Do not record the merge, so that Petrel checks
        // the pull request again later.
        if let Some(merged_at) = merged_at
            && let Some(view) = app.ledger.view(id).await?
            && view.request.plan.temporary_until(&view.steps).is_some()
            && let Ok(cluster) = app.clusters.get(&view.request.plan.target.cluster)
            && git::is_flux_behind(&app.config.git, &cluster, &view.request, &pull, merged_at).await
        {
            continue;
        }
        // Store the state of the pull request first, because the run reads it before undoing the
        // temporary change.
        app.ledger.keep_pull_request(id, &PullRequest { state, ..known }, merge.as_str(), now).await?;
        let view = app.ledger.view(id).await?;
        let is_in_effect = view.is_some_and(|view| view.request.plan.temporary_until(&view.steps).is_some());
        if state == PullState::Merged && is_in_effect {
            app.ledger.cancel(id, merge, None, Some("its pull request was merged"), now).await?;
        }
    }
    Ok(())
}
