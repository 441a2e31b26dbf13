//! Notifies people who may not be reading a room: sends direct messages to possible approvers and to
//! the people on call, and pages about incidents that nobody handles. One replica at a time does
//! this.

mod approvers;
mod incidents;
mod on_call;
mod page_key;
mod pager;

pub(super) use on_call::tell_on_call;

use crate::App;
use ledger::{Queue, Ticker};
use pager::Pager;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks for approvers. Each check reads the rooms of all undecided requests.
const APPROVERS_EVERY: Duration = Duration::from_secs(5);

pub async fn work(app: App) {
    // Send direct messages and pages concurrently, so that a slow paging service does not delay the
    // messages.
    let call = |_| async {
        let stop = app.stop.child_token();
        tokio::join!(call_approvers(&app, &stop), call_about_incidents(&app, &stop));
    };
    app.ledger.replicas().alone("call", &app.worker, app.stop.cancelled(), call).await;
}

async fn call_approvers(app: &App, stop: &CancellationToken) {
    let mut ticker = Ticker::new(APPROVERS_EVERY, stop).following(&app.ledger);
    while ticker.next().await {
        if let Err(error) = approvers::call(app, app.now()).await {
            tracing::warn!(%error, "cannot send direct messages to approvers; trying again");
        }
    }
}

/// Cancels `stop` after a long outage of the paging service, which gives up the lease.
async fn call_about_incidents(app: &App, stop: &CancellationToken) {
    let pager = Pager::new(app);
    let mut ticker = Ticker::new(POLL_INTERVAL, stop).only_when_due(&app.ledger, Queue::Calls);
    while ticker.next().await {
        if let Err(error) = incidents::call(app, pager.as_ref(), app.now()).await {
            tracing::warn!(%error, "cannot read incidents that need people; trying again");
        }
        if pager.as_ref().is_some_and(Pager::has_long_outage) {
            stop.cancel();
        }
    }
}
