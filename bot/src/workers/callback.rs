//! Posts decisions about external approvals to the callback URLs of pipelines. A pipeline can
//! receive a decision twice if Petrel crashes or a response is lost.

use crate::{app::App, interfaces::api::Approval, workers::checkpoint};
use actions::{catalogue::EXTERNAL, webhook};
use anyhow::{Context, Error, Result, anyhow};
use ed25519_dalek::Signer;
use futures::{FutureExt, future::join_all};
use jiff::{SignedDuration, Timestamp};
use ledger::{EntryFilter, LedgerError, Request, RequestId, Ticker};
use reqwest::redirect::Policy;
use serde_json::json;
use std::{collections::HashSet, time::Duration};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long Petrel keeps trying to post a decision.
const PATIENCE: SignedDuration = SignedDuration::from_hours(1);
/// The kind of the audit log entry for a decision that a pipeline has accepted.
const POSTED: &str = "callback.posted";

pub async fn work(app: App) {
    if !app.config.callbacks.is_empty() {
        app.ledger.alone("callback", &app.worker, app.stop.cancelled(), |_| post_regularly(&app)).await;
    }
}

async fn post_regularly(app: &App) {
    let http = match reqwest::Client::builder().redirect(Policy::none()).build() {
        Ok(http) => http,
        Err(error) => {
            return tracing::error!(%error, "cannot create an HTTP client, so Petrel sends no approval callbacks");
        }
    };
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop);
    let mut posted = HashSet::new();
    while ticker.next().await {
        if let Err(error) = post_all(app, &http, &mut posted, Timestamp::now()).await {
            tracing::warn!(%error, "cannot read the pending approval callbacks; trying again");
        }
    }
}

async fn post_all(
    app: &App,
    http: &reqwest::Client,
    posted: &mut HashSet<RequestId>,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let mut due = app.ledger.ended_since(now - PATIENCE).await?;
    due.retain(|request| request.ask.action == EXTERNAL && !posted.contains(&request.id));
    let results = join_all(due.iter().map(|request| post(app, http, request).boxed())).await;
    for (request, result) in due.iter().zip(results) {
        match result {
            Ok(()) => drop(posted.insert(request.id)),
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(request.id = %request.id, error, "cannot send an approval callback; trying again");
            }
        }
    }
    Ok(())
}

/// Posts the decision about a request to its callback URL, if it has an allowed one. Skips
/// decisions that were already posted.
async fn post(app: &App, http: &reqwest::Client, request: &Request) -> Result<()> {
    let address = request.plan.parameters["callback"].as_str();
    let Some(address) = address.and_then(|address| app.config.callbacks.allowed(address)) else {
        return Ok(());
    };
    let (kind, id) = (Some(POSTED.to_string()), Some(request.id));
    let filter = EntryFilter { request: id, kind, limit: 1, ..EntryFilter::default() };
    if !app.ledger.entries(&filter).await?.is_empty() {
        return Ok(());
    }
    let view = app.ledger.view(request.id).await?.context("the request is gone")?;
    let approval = Approval::of(app, &view).map_err(|problem| anyhow!(problem.detail))?;
    let audit = app.config.audit.as_ref().context(
        "cannot sign the callback: add [audit] with checkpoint_dir and signing_key_file to petrel.toml",
    )?;
    let (key, body) = (checkpoint::signing_key(&audit.signing_key_file)?, serde_json::to_vec(&approval)?);
    let signature = hex::encode(key.sign(&body).to_bytes());
    let call = http.post(address).header("Content-Type", "application/json");
    webhook::send(call.header("Petrel-Signature", signature).body(body)).await.map_err(Error::msg)?;
    app.ledger.record(POSTED, "petrel", id, &json!({ "state": approval.state }), Timestamp::now()).await?;
    Ok(())
}
