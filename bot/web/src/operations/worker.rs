//! Creates a request for each new `Operation` object, and updates the object's status. If somebody
//! deletes the object, cancels the request, and removes the finalizer when the request has ended.

use super::object::{API, ENDED, FINALIZER, KIND, Operation, OperationView};
use anyhow::{Result, bail};
use app::App;
use app::cards::request;
use app::commands::answer::{IncomingCommand, answer_command};
use app::commands::reply::Reply;
use cluster::views::{OfKind, View, typed};
use cluster::{Cluster, ClusterError, Permit};
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use ledger::{Outage, Ticker};
use model::{Actor, PatchKind, Request, RequestId, RequestState};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet, hash_map::Entry};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::{sync::Mutex, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum number of new `Operation` objects per user and minute. Petrel handles further ones
/// later.
const PER_MINUTE: u32 = 100;
/// Maximum age of an `Operation` that becomes a request. After a long outage, its creator no longer
/// expects the change.
const MAX_AGE: SignedDuration = SignedDuration::from_hours(1);
/// Number of objects per page. An object can have 1.5 MiB, and a response at most 64 MiB.
pub const PAGE: u32 = 20;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before retrying if the cluster does not respond, or does not know the kind `Operation`.
const AFTER_ERROR: Duration = Duration::from_secs(5);

/// The new objects that Petrel is turning into requests. Each has a task of its own, so that a slow
/// plan delays neither deletions nor other users.
#[derive(Default)]
pub struct Submissions {
    tasks: HashMap<RequestId, Submission>,
    /// Lets one task of each user plan at a time. The task that has waited longest is next.
    turns: HashMap<Actor, Arc<Mutex<()>>>,
    /// The final status of objects that got no request. If Petrel cannot write the status, it must
    /// not submit the object again.
    refusals: HashMap<RequestId, Value>,
    /// The open objects that the current pass over all objects has found.
    seen: HashSet<RequestId>,
}

struct Submission {
    /// Returns `None` if it was stopped before its turn.
    task: JoinHandle<Result<Option<Reply>>>,
    /// Dropping this stops a task that still waits. A task that has begun continues, because it
    /// may be storing its request, or may have to record a command that planning has run.
    keep_waiting: Option<DropGuard>,
}

impl Submissions {
    fn start(&mut self, app: App, operation: &Operation, text: String) {
        let (id, actor, key) = (operation.id, operation.actor.clone(), key_of(operation));
        let turn = self.turns.entry(actor.clone()).or_default().clone();
        let stop = CancellationToken::new();
        let keep_waiting = Some(stop.clone().drop_guard());
        let task = tokio::spawn(async move {
            let _turn = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(None),
                turn = turn.lock() => turn,
            };
            let (actor, key, text, now) = (&actor, &key, &text, app.now());
            // The time in the id comes from Petrel's clock, unlike `creationTimestamp`.
            let sent_at = id.created_at();
            let incoming = IncomingCommand { id, actor, room: None, key, text, now, sent_at };
            Ok(Some(answer_command(&app, incoming).await?))
        });
        self.tasks.insert(id, Submission { task, keep_waiting });
    }

    /// Returns the reply to a submission, or `None` if it has not finished or was stopped.
    async fn take_reply(&mut self, id: RequestId) -> Result<Option<Reply>> {
        match self.tasks.entry(id) {
            Entry::Occupied(one) if one.get().task.is_finished() => {
                let Submission { task, keep_waiting } = one.remove();
                Ok(task.await??.filter(|_| keep_waiting.is_some()))
            }
            _ => Ok(None),
        }
    }

    /// Stops all tasks after the cluster has failed to answer. Their plans would fail too, and
    /// Petrel would miss deletions. A later pass starts them again, unless their request exists.
    fn stop_all(&mut self) {
        self.tasks.values_mut().for_each(|submission| submission.keep_waiting = None);
    }

    /// Stops the tasks that wait, and waits for those that have begun.
    async fn finish(mut self) {
        self.stop_all();
        // The next holder of the lease finds their requests, or submits their objects again.
        join_all(self.tasks.into_values().map(|submission| submission.task)).await;
    }

    /// Forgets objects that have ended or disappeared.
    fn end_pass(&mut self) {
        let seen = std::mem::take(&mut self.seen);
        self.tasks.retain(|id, _| seen.contains(id));
        self.refusals.retain(|id, _| seen.contains(id));
        self.turns.retain(|_, turn| Arc::strong_count(turn) > 1);
    }
}

/// Handles the `Operation` objects of a cluster, in one replica at a time.
pub async fn work(app: App, cluster: String) {
    let lease = format!("operations {cluster}");
    app.ledger
        .replicas()
        .alone(&lease, &app.worker, app.stop.cancelled(), |_| poll_regularly(&app, &cluster))
        .await;
}

/// Returns when Petrel stops, or after a long outage of the cluster.
async fn poll_regularly(app: &App, cluster: &str) {
    let mut ticker = Ticker::new(POLL_INTERVAL, &app.stop);
    let (mut logged, mut submissions) = (None, Submissions::default());
    let mut outage = Outage::default();
    // Keep the lease while only this replica knows a refusal. The next holder would submit again.
    while ticker.next().await && !(outage.is_long() && submissions.refusals.is_empty()) {
        let error = reconcile_all(app, cluster, app.now() - MAX_AGE, &mut submissions)
            .await
            .err()
            .map(|error| without_token(app, cluster, &error.to_string()));
        if let Some(error) = &error {
            if logged != Some(error.clone()) {
                tracing::warn!(cluster, error, "cannot read the Operations of a cluster; trying again");
            }
            ticker.wait(AFTER_ERROR);
        }
        outage.record_call(error.is_none() || answers(app, cluster).await);
        logged = error;
    }
    // Hold the lease until the running plans end. Otherwise another replica could end a deleted
    // object while this replica still creates its request.
    submissions.finish().await;
}

async fn answers(app: &App, cluster: &str) -> bool {
    let Ok(cluster) = app.clusters.get(cluster) else { return false };
    cluster.answers().await
}

/// Hides the token of the webhooks, whose address the API server quotes if it cannot reach them.
fn without_token(app: &App, cluster: &str, error: &str) -> String {
    let Some(config) = &app.config.operations else { return error.into() };
    error.replace(config.token_of(cluster).expose_secret(), text::secret::HIDDEN)
}

/// Handles each `Operation` object whose request has not ended. Creates no request for objects
/// that were created before `oldest`.
pub async fn reconcile_all(
    app: &App,
    cluster: &str,
    oldest: Timestamp,
    submissions: &mut Submissions,
) -> Result<(), ClusterError> {
    let cluster = app.clusters.get(cluster)?;
    let selector = format!("!{ENDED}");
    let mut logged = HashSet::new();
    let mut token = None;
    // Read all pages, so that the waiting objects of one user cannot hide later ones.
    // Keep only one page in memory, because users decide how many objects exist.
    loop {
        let is_first_page = token.is_none();
        let page = cluster.list_page(API, KIND, &selector, PAGE, token).await;
        // A later page can fail because of its size, although the cluster answers.
        if is_first_page && page.is_err() {
            submissions.stop_all();
        }
        let (objects, next) = page?;
        for object in objects {
            let Err(error) = handle(app, &cluster, &object, oldest, submissions).await else { continue };
            let name = cluster::objects::name(&object);
            let error = without_token(app, cluster.name(), &format!("{error:#}"));
            // All objects of a user above the rate limit have the same error.
            if !logged.insert(error.clone()) {
                continue;
            }
            tracing::warn!(cluster = cluster.name(), name, error, "cannot handle an Operation; trying again");
        }
        if next.is_none() {
            submissions.end_pass();
            return Ok(());
        }
        token = next;
    }
}

async fn handle(
    app: &App,
    cluster: &Cluster,
    object: &Value,
    oldest: Timestamp,
    submissions: &mut Submissions,
) -> Result<()> {
    let mut seen: OperationView = typed(object);
    let reference = seen.reference();
    let permit = Permit::for_own_object(&reference);
    let operation = Operation::read(&app.catalogue, object, cluster.name(), app.ledger.keys());
    let status = match &operation {
        // Never change a final status. A refused object may have no stored request, and Petrel must
        // not submit it again in its creator's name.
        _ if seen.has_ended() => object["status"].clone(),
        Ok(operation) => match follow(app, operation, &seen, oldest, submissions).await? {
            Some(status) => status,
            None => return Ok(()),
        },
        // Petrel has signed this object with a key that it no longer has.
        Err(_) if seen.has_had_request() => lost(),
        Err(why) => ended("Invalid", why),
    };
    if object["status"] != status {
        // Send the version, so that a patch that arrives late cannot replace a newer status.
        let body = json!({"metadata": {"resourceVersion": seen.metadata.resource_version}, "status": status});
        seen =
            typed(&cluster.patch_subresource(&permit, &reference, "status", PatchKind::Merge, &body).await?);
    }
    if seen.has_ended() {
        if let Ok(operation) = &operation {
            submissions.refusals.remove(&operation.id);
        }
        let others = seen.finalizers().filter(|name| *name != FINALIZER);
        let body = json!({"metadata": {
            "resourceVersion": seen.metadata.resource_version, "labels": {ENDED: "true"},
            "finalizers": others.collect::<Vec<_>>(),
        }});
        cluster.patch(&permit, &reference, PatchKind::Merge, &body).await?;
    }
    Ok(())
}

/// Creates the request of an object if it does not exist. Returns the new status of the object, or
/// `None` while the object waits for its plan.
async fn follow(
    app: &App,
    operation: &Operation,
    object: &OperationView,
    oldest: Timestamp,
    submissions: &mut Submissions,
) -> Result<Option<Value>> {
    let Operation { id, actor, line } = operation;
    let (is_deleted, is_old) = (object.is_terminating(), object.created_at().is_some_and(|at| at < oldest));
    submissions.seen.insert(*id);
    if let Some(request) = app.ledger.requests().request_by_key(&key_of(operation)).await? {
        return follow_request(app, &request, is_deleted).await.map(Some);
    }
    // A failover or a restore can lose a request whose change Petrel has already made.
    if object.has_had_request() {
        return Ok(Some(lost()));
    }
    if let Some(status) = submissions.refusals.get(id) {
        return Ok(Some(status.clone()));
    }
    match submissions.tasks.get_mut(id) {
        Some(submission) if is_deleted || is_old => submission.keep_waiting = None,
        Some(_) => {}
        None if is_deleted => {
            return Ok(Some(ended("Cancelled", "the Operation was deleted before it became a request")));
        }
        None if is_old => {
            let why =
                "Petrel did not handle this Operation within an hour; create a new one if you still need it";
            return Ok(Some(ended("Expired", why)));
        }
        None if !app.rates.admit(actor.as_str(), 1, PER_MINUTE, Instant::now()) => {
            bail!("{actor} may create {PER_MINUTE} Operations per minute")
        }
        None => match line {
            Ok(line) => submissions.start(app.clone(), operation, line.clone()),
            Err(why) => return Ok(Some(ended("Invalid", why))),
        },
    }
    let Some(reply) = submissions.take_reply(*id).await? else { return Ok(None) };
    let status = match reply {
        Reply::Request(request) => return follow_request(app, &request, is_deleted).await.map(Some),
        Reply::Refused(refusal) => ended("Refused", &refusal.to_string()),
        Reply::Public(card) | Reply::Private(card) | Reply::PrivateError(card) | Reply::PublicError(card) => {
            ended("NotPossible", &card.title)
        }
    };
    submissions.refusals.insert(*id, status.clone());
    Ok(Some(status))
}

/// Returns the idempotency key of an object's request.
fn key_of(operation: &Operation) -> String {
    format!("{}:{}", operation.actor, operation.id)
}

/// Cancels the request of a deleted object. Returns the status of the object.
async fn follow_request(app: &App, request: &Request, is_deleted: bool) -> Result<Value> {
    let now = app.now();
    if is_deleted && !request.state.is_final() && request.cancel.is_none() {
        // Cancel in Petrel's own name, because Petrel does not know who deleted the object.
        let why = Some("somebody deleted its Operation");
        app.ledger.requests().cancel(request.id, &"petrel:operations".parse()?, None, why, now).await?;
    }
    let view = app.ledger.requests().view(request.id).await?;
    let message = view.and_then(|view| request::request(app, &view, now).text);
    Ok(status(
        request,
        &message.unwrap_or_default(),
        &app.config.address(&format!("/requests/{}", request.id)),
    ))
}

fn status(request: &Request, message: &str, url: &str) -> Value {
    let state = request.state;
    let (succeeded, at) = match state {
        RequestState::Succeeded if request.has_succeeded => ("True", request.updated_at),
        state if state.is_final() => ("False", request.updated_at),
        _ => ("Unknown", request.created_at),
    };
    let mut words: Vec<String> = state.as_str().split('_').map(str::to_string).collect();
    words.iter_mut().for_each(|word| word[..1].make_ascii_uppercase());
    json!({
        "request": request.id, "state": state, "message": message, "url": url,
        "conditions": [condition(succeeded, &words.concat(), message, Some(at))],
    })
}

/// Returns the status of an object whose request Petrel cannot find any more.
fn lost() -> Value {
    let mut status =
        ended("Lost", "Petrel has lost this request; check its target before you create a new Operation");
    status["state"] = RequestState::Unknown.as_str().into();
    status
}

/// Returns the status of an object that has no request.
fn ended(reason: &str, why: &str) -> Value {
    json!({"state": "refused", "message": why, "conditions": [condition("False", reason, why, None)]})
}

/// Returns the condition `Succeeded`, which `kubectl wait --for=condition=Succeeded` waits for.
fn condition(status: &str, reason: &str, message: &str, at: Option<Timestamp>) -> Value {
    let mut condition = json!({"type": "Succeeded", "status": status, "reason": reason, "message": message});
    if let Some(at) = at.and_then(|at| Timestamp::from_second(at.as_second()).ok()) {
        condition["lastTransitionTime"] = at.to_string().into();
    }
    condition
}
