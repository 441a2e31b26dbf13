//! Reads the list of alerts from the Alertmanager of an intake.
//!
//! Petrel calls only the URL in `[intake.alertmanager]`. It ignores `externalURL` in messages,
//! because a sender could name any address there.

use app::App;
use app::settings::{AlertmanagerApi, Intake, Proof};
use cluster::Clusters;
use connect::endpoint::ServiceRoute;
use connect::outside;
use heal::intake::alert_state::{AlertFollower, AlertList};
use heal::intake::{Batch, IntakeContext};
use jiff::Timestamp;
use ledger::Ticker;
use model::event::EventState;
use reqwest::{StatusCode, Url, header::AUTHORIZATION};
use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::time::Duration;
use text::compute::run_cpu_bound;
use text::error::error_chain;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

const POLL: Duration = Duration::from_secs(15);
/// How often Petrel checks whether a reload has added or removed an intake.
const LOOK_FOR_INTAKES: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a webhook message waits for the list. Its sender waits for the response meanwhile.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_MIB: usize = 64;
/// Maximum length of the reason why a port-forward has failed.
const MAX_REASON_BYTES: usize = 4096;
/// Maximum number of alert names in the filter of a request.
const MAX_NAMES: usize = 20;

/// Corrects the alerts of all intakes until the process stops. One replica follows each intake.
pub async fn work(app: App) {
    let (mut ticker, mut tasks) = (Ticker::new(LOOK_FOR_INTAKES, &app.stop), JoinSet::new());
    let mut followed: HashMap<String, DropGuard> = HashMap::new();
    while ticker.next().await {
        let intakes = app.reloaded_intakes.load_full();
        let listed = || intakes.iter().filter(|intake| intake.alertmanager.is_some());
        followed.retain(|name, _| listed().any(|intake| intake.name == *name));
        for intake in listed() {
            followed.entry(intake.name.clone()).or_insert_with_key(|name| {
                let stop = app.stop.child_token();
                tasks.spawn(follow_alone(app.clone(), name.clone(), stop.clone()));
                stop.drop_guard()
            });
        }
        while let Some(ended) = tasks.try_join_next() {
            ended.expect("the follower of an intake has panicked");
        }
    }
    tasks.join_all().await;
}

async fn follow_alone(app: App, name: String, stop: CancellationToken) {
    let lease = format!("alertmanager.{name}");
    app.ledger.replicas().alone(&lease, &app.worker, stop.cancelled(), |_| follow(&app, &name, &stop)).await;
}

async fn follow(app: &App, name: &str, stop: &CancellationToken) {
    let (mut follower, mut ticker) = (AlertFollower::default(), Ticker::new(POLL, stop));
    while ticker.next().await {
        let intakes = app.reloaded_intakes.load_full();
        let Some(intake) = intakes.iter().find(|intake| intake.name == name) else { continue };
        let corrected = correct_alerts(app, intake, &mut follower, app.now());
        if let Some(Err(error)) = stop.run_until_cancelled(corrected).await {
            tracing::warn!(
                intake = intake.name,
                error,
                "cannot compare alerts with Alertmanager; trying again"
            );
        }
    }
}

/// Reads the list once, and corrects the alerts that differ from it.
pub async fn correct_alerts(
    app: &App,
    intake: &Intake,
    follower: &mut AlertFollower,
    now: Timestamp,
) -> Result<(), String> {
    let Some(api) = &intake.alertmanager else { return Ok(()) };
    let list =
        read(intake, &app.clusters, api, None, TIMEOUT, now).await.inspect_err(|_| follower.interrupt())?;
    let list = if matches!(intake.proof, Proof::NoWebhook) { list.without_webhook() } else { list };
    follower.correct(&app.healer, &list).await.map_err(|error| error.to_string())
}

/// Checks that Petrel can read the list.
pub async fn check(intake: &Intake, clusters: &Clusters, api: &AlertmanagerApi) -> Result<(), String> {
    read(intake, clusters, api, None, TIMEOUT, clusters.now()).await.map(drop)
}

/// Removes the ends of alerts that Alertmanager still lists. Keeps them if it does not answer,
/// because [`correct_alerts`] begins such an alert again.
pub(super) async fn drop_false_ends(intake: &Intake, clusters: &Clusters, batch: &mut Batch, now: Timestamp) {
    let ends = batch.events.iter().filter(|event| event.state == EventState::Resolved);
    let names: BTreeSet<&str> = ends.map(|event| event.name.as_str()).collect();
    let Some(api) = intake.alertmanager.as_ref().filter(|_| !names.is_empty()) else { return };
    match read(intake, clusters, api, name_filter(names), WEBHOOK_TIMEOUT, now).await {
        Ok(list) => batch.events.retain(|event| !list.contradicts(event)),
        Err(error) => {
            tracing::warn!(intake = intake.name, error, "cannot ask Alertmanager whether alerts have ended")
        }
    }
}

/// Returns a matcher for alerts of these names, unless it would be long or need escapes.
fn name_filter(names: BTreeSet<&str>) -> Option<String> {
    let is_plain = |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let is_simple = names.len() <= MAX_NAMES && names.iter().all(is_plain);
    is_simple.then(|| format!("alertname=~\"{}\"", Vec::from_iter(names).join("|")))
}

async fn read(
    intake: &Intake,
    clusters: &Clusters,
    api: &AlertmanagerApi,
    filter: Option<String>,
    timeout: Duration,
    now: Timestamp,
) -> Result<AlertList, String> {
    let socket = match intake.clusters.first().filter(|_| api.port_forward) {
        Some(name) => Some(clusters.get(name).map_err(|error| error.to_string())?.tunnel(&api.url)?),
        None => None,
    };
    let body = tokio::time::timeout(timeout, get(api, socket, filter)).await;
    let body = body.map_err(|_| format!("no answer within {} s", timeout.as_secs()))??;
    let configured = clusters.names();
    let context = IntakeContext { scope: intake.scope(&configured), received: now };
    run_cpu_bound(body.len(), || AlertList::read(&body, &intake.name, context))
        .map_err(|error| error.to_string())
}

async fn get(
    api: &AlertmanagerApi,
    socket: Option<PathBuf>,
    filter: Option<String>,
) -> Result<Vec<u8>, String> {
    let url = format!("{}/api/v2/alerts", api.url.trim_end_matches('/'));
    let query = [("filter", filter.as_ref()), ("receiver", api.receiver.as_ref())];
    let query = query.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let url = Url::parse_with_params(&url, query).map_err(|error| error.to_string())?;
    let login = api.login();
    let mut request = login.client_through(ServiceRoute::Direct, socket).await?.get(url);
    if let Some(authorization) = login.authorization().await? {
        request = request.header(AUTHORIZATION, authorization);
    }
    if let Some(tenant) = &api.tenant {
        request = request.header("x-scope-orgid", tenant);
    }
    let failed = |error: reqwest::Error| error_chain(&error.without_url());
    let mut response = request.send().await.map_err(failed)?;
    if api.port_forward && response.status() == StatusCode::BAD_GATEWAY {
        let why = outside::body(&mut response, MAX_REASON_BYTES).await.map_err(failed)?;
        return Err(String::from_utf8_lossy(&why.unwrap_or_default()).into_owned());
    }
    if !response.status().is_success() {
        return Err(format!("Alertmanager answered {}", response.status()));
    }
    let body = outside::body(&mut response, MAX_MIB << 20).await.map_err(failed)?;
    body.ok_or_else(|| format!("the list of alerts is larger than {MAX_MIB} MiB"))
}
