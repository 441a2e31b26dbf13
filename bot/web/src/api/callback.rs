//! Posts decisions about external approvals to the callback URLs of pipelines. A pipeline can
//! receive a decision twice if Petrel crashes or a response is lost.

use super::Approval;
use anyhow::{Context, Error, Result, anyhow};
use app::App;
use app::workers::audit::checkpoint;
use connect::outside::client_for;
use connect::webhook;
use ed25519_dalek::Signer;
use futures::{FutureExt, StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use ledger::{LedgerError, Outage, Ticker};
use model::{RequestId, action_name};
use serde_json::json;
use std::{collections::HashMap, time::Duration};
use text::backoff::Backoff;
use tokio::sync::Mutex;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long Petrel keeps trying to post a decision.
const RETRY_PERIOD: SignedDuration = SignedDuration::from_hours(1);
/// The kind of the audit log entry for a decision that a pipeline has accepted.
const POSTED: &str = "callback.posted";
/// Maximum number of callbacks in a round. Slow receivers delay the next round.
const PER_ROUND: usize = 32;
/// Maximum number of callbacks at the same time.
const CONCURRENCY: usize = 8;
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// When to try a callback again.
#[derive(Clone, Copy)]
struct NextAttempt {
    delay: Duration,
    until: Timestamp,
}

impl NextAttempt {
    /// Marks a callback that Petrel does not try again.
    const NEVER: NextAttempt = NextAttempt { delay: MAX_BACKOFF, until: Timestamp::MAX };

    fn after_failure(previous: Option<&NextAttempt>, now: Timestamp) -> NextAttempt {
        let delay =
            Backoff::new(Duration::from_secs(2), MAX_BACKOFF).after(previous.map(|previous| previous.delay));
        NextAttempt { delay, until: now + delay }
    }
}

/// Returns up to [`PER_ROUND`] callbacks that are due. Drops the backoff of callbacks that are no
/// longer pending.
fn next_round(
    pending: Vec<RequestId>,
    backoffs: &mut HashMap<RequestId, NextAttempt>,
    now: Timestamp,
) -> Vec<RequestId> {
    *backoffs = pending.iter().filter_map(|id| backoffs.remove_entry(id)).collect();
    let is_due = |id: &RequestId| backoffs.get(id).is_none_or(|backoff| backoff.until <= now);
    pending.into_iter().filter(is_due).take(PER_ROUND).collect()
}

pub async fn work(app: App) {
    if !app.config.callbacks.is_empty() {
        // Keep the backoffs between leases, so that the pauses for a dead receiver still grow.
        let backoffs = Mutex::default();
        let post = |_| async { post_regularly(&app, &mut *backoffs.lock().await).await };
        app.ledger.replicas().alone("callback", &app.worker, app.stop.cancelled(), post).await;
    }
}

/// Returns when Petrel stops, or after a long outage.
async fn post_regularly(app: &App, backoffs: &mut HashMap<RequestId, NextAttempt>) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop);
    let mut outage = Outage::default();
    while ticker.next().await && !outage.is_long() {
        if let Err(error) = post_round(app, backoffs, &mut outage, app.now()).await {
            tracing::warn!(%error, "cannot read the pending approval callbacks; trying again");
        }
    }
}

async fn post_round(
    app: &App,
    backoffs: &mut HashMap<RequestId, NextAttempt>,
    outage: &mut Outage,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let due = next_round(app.ledger.requests().pending_callbacks(now - RETRY_PERIOD).await?, backoffs, now);
    let posts: Vec<_> = due.into_iter().map(|id| async move { (id, post(app, id).await) }.boxed()).collect();
    let mut results = stream::iter(posts).buffer_unordered(CONCURRENCY).boxed();
    while let Some((id, result)) = results.next().await {
        outage.record_call(result.is_ok());
        let backoff = match result {
            Ok(()) => NextAttempt::NEVER,
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(request.id = %id, error, "cannot send an approval callback; trying again");
                // Count from the failure, because a slow receiver can outlast the whole delay.
                NextAttempt::after_failure(backoffs.get(&id), app.now())
            }
        };
        backoffs.insert(id, backoff);
    }
    Ok(())
}

/// Posts the decision about a request to its callback URL, if that URL is allowed.
async fn post(app: &App, id: RequestId) -> Result<()> {
    let view = app.ledger.requests().view(id).await?.context("cannot read the request")?;
    let request = &view.request;
    let address =
        request.plan.parameters["callback"].as_str().filter(|_| request.ask.action == action_name::EXTERNAL);
    let Some(address) = address.and_then(|address| app.config.callbacks.allowed(address)) else {
        return Ok(());
    };
    let approval = Approval::of(app, &view).map_err(|problem| anyhow!(problem.detail))?;
    let audit = app.config.audit.as_ref().context(
        "cannot sign the callback: add [audit] with checkpoint_dir and signing_key_file to petrel.toml",
    )?;
    let (key, body) = (checkpoint::signing_key(&audit.signing_key_file)?, serde_json::to_vec(&approval)?);
    let signature = hex::encode(key.sign(&body).to_bytes());
    let http = client_for(address.as_str()).build().context("cannot create an HTTP client")?;
    let call = http.post(address).header("Content-Type", "application/json");
    webhook::send(call.header("Petrel-Signature", signature).body(body), "").await.map_err(Error::msg)?;
    let entry = json!({ "state": approval.state });
    app.ledger.audit().record(POSTED, "petrel", Some(id), &entry, app.now()).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_callbacks_wait_longer_each_time_and_make_room_for_others() {
        let pending: Vec<RequestId> = (0..=PER_ROUND).map(|_| RequestId::new()).collect();
        let (now, mut backoffs) = (Timestamp::UNIX_EPOCH, HashMap::new());
        let first = next_round(pending.clone(), &mut backoffs, now);
        assert_eq!(first, pending[..PER_ROUND]);
        let once = NextAttempt::after_failure(None, now);
        backoffs.extend(first.iter().map(|id| (*id, once)));
        assert_eq!(next_round(pending.clone(), &mut backoffs, now), pending[PER_ROUND..]);
        assert_eq!(next_round(pending, &mut backoffs, once.until), first);
        assert!(next_round(Vec::new(), &mut backoffs, now).is_empty() && backoffs.is_empty());

        assert_eq!(NextAttempt::after_failure(Some(&once), now).delay, once.delay * 2);
        let last = (0..99).fold(once, |previous, _| NextAttempt::after_failure(Some(&previous), now));
        assert_eq!(last.until, now + MAX_BACKOFF);
    }
}
