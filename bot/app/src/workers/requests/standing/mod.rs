//! Follows the standing plans of all clusters, and posts their reports.

mod report;

use crate::App;
use crate::cards::plan_chart::PlanChart;
use crate::cards::{Card, draw, picture};
use capacity::load::LoadSource;
use capacity::plans::{PlanFollower, PlanNotice};
use capacity::standing::{PlanReview, review_pool};
use cluster::Cluster;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use ledger::{Lease, LedgerError, Queue, Ticker, Wake};
use model::{PictureId, Request, StandingPlan};
use std::collections::HashSet;
use std::time::{Duration, Instant};

pub const LEASE: &str = "standing plans";
/// The longest time between two looks. A short `[watch] after` makes looks more frequent.
const POLL: Duration = Duration::from_secs(10);
const GATHER: Duration = Duration::from_secs(1);
/// How long another replica needs to take a free lease.
const HANDOVER: Duration = Duration::from_secs(3);
/// How long a stopping process tries to give the autoscalers their resting settings.
const REST_WITHIN: Duration = Duration::from_secs(10);
/// After this part of a turn, further reports wait, so that the plans get their steps.
const REPORT_FOR: Duration = Duration::from_secs(30);
/// A report covers at most this time, also after an outage.
const LONGEST_PERIOD: SignedDuration = SignedDuration::from_hours(14 * 24);

pub async fn work(app: App) {
    let follow = |lease| follow_clusters(&app, lease);
    app.ledger.replicas().alone(LEASE, &app.worker, app.stop.cancelled(), follow).await;
    match tokio::time::timeout(HANDOVER + REST_WITHIN, Box::pin(rest_if_last(&app))).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot give autoscalers their resting settings"),
        Err(_) => tracing::warn!("some autoscalers keep the last settings of their standing plans"),
    }
}

/// Lets all plans rest, unless another replica goes on with them.
async fn rest_if_last(app: &App) -> Result<(), LedgerError> {
    let names = app.ledger.standing().clusters().await?;
    if names.is_empty() {
        return Ok(());
    }
    tokio::time::sleep(HANDOVER).await;
    let Some(lease) = app.ledger.replicas().take_lease(LEASE, &app.worker, REST_WITHIN).await? else {
        return Ok(());
    };
    let mut calls = Vec::new();
    for cluster in names.iter().filter_map(|name| app.clusters.get(name).ok()) {
        let mut follower = follower(app, lease.clone());
        calls.push(async move { follower.rest(&cluster, app.now()).await });
    }
    futures::future::try_join_all(calls).await?;
    app.ledger.replicas().release_lease(&lease).await
}

pub fn follower(app: &App, lease: Lease) -> PlanFollower {
    PlanFollower::new(app.ledger.clone(), app.config.watch, lease)
}

fn ticker(app: &App, wanted: fn(&Wake) -> bool) -> Ticker {
    let poll = (app.config.watch.after / 10).clamp(GATHER, POLL);
    Ticker::new(poll, &app.stop).following(&app.ledger).woken_by(app.ledger.subscribe(), wanted, GATHER)
}

/// Gives each cluster with plans its own loop, so that a slow Prometheus delays no other cluster.
async fn follow_clusters(app: &App, lease: Lease) {
    let mut ticker = ticker(app, |wake| *wake == Wake::Plan).only_when_due(&app.ledger, Queue::StandingPlans);
    let (mut loops, mut followed) = (FuturesUnordered::new(), HashSet::new());
    loop {
        tokio::select! {
            Some(name) = loops.next() => {
                followed.remove(&name);
                continue;
            }
            goes_on = ticker.next() => if !goes_on { return },
        }
        let names = app.ledger.standing().clusters().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot look for standing plans; trying again");
            Vec::new()
        });
        for name in names.into_iter().filter(|name| followed.insert(name.clone())) {
            loops.push(Box::pin(follow_cluster(app, name, lease.clone())));
        }
    }
}

/// Returns the cluster's name once it has no more plans.
async fn follow_cluster(app: &App, name: String, lease: Lease) -> String {
    let (mut follower, mut ticker) =
        (follower(app, lease), ticker(app, |wake| matches!(wake, Wake::Request(_))));
    while ticker.next().await {
        let Ok(cluster) = app.clusters.get(&name) else { break };
        match turn(app, &mut follower, &cluster, app.now()).await {
            Ok(()) if follower.is_idle() => break,
            Ok(()) => {}
            Err(error) => {
                tracing::warn!(%error, cluster = name, "cannot follow standing plans; trying again")
            }
        }
    }
    name
}

/// Does what is due for the plans of one cluster, and tells their rooms.
pub async fn turn(
    app: &App,
    follower: &mut PlanFollower,
    cluster: &Cluster,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let (notices, began) = (follower.turn(cluster, now).await?, Instant::now());
    for notice in notices {
        if began.elapsed() > REPORT_FOR {
            break;
        }
        let (PlanNotice::Report(plan) | PlanNotice::Refused(plan) | PlanNotice::Cramped(plan, _)) = &notice;
        let request = app.ledger.requests().view(plan.request()).await?.map(|view| view.request);
        let key = format!("plan/{}/{}", plan.request(), plan.target().key());
        match (notice, request) {
            (PlanNotice::Refused(plan), Some(request)) => {
                let key = format!("{key}/refused/{}", now.strftime("%F"));
                post(app, &request, &key, &report::refused(&request, &plan)).await?;
            }
            (PlanNotice::Cramped(plan, near), Some(request)) => {
                // Once for each limit, between two reports.
                let key =
                    format!("{key}/limit/{}/{}", near.limit, plan.progress().reported_until.as_second());
                post(app, &request, &key, &report::cramped(&request, &plan, near)).await?;
            }
            (PlanNotice::Report(plan), Some(request)) => {
                let part = if plan.progress().ending.is_some() { "end" } else { "report" };
                let key = format!("{key}/{part}/{}", plan.progress().reported_until.as_second());
                let card = Box::pin(report_card(app, cluster, &request, &plan, now)).await;
                post(app, &request, &key, &card).await?;
                follower.reported(plan, now).await?;
                app.ledger.chat().redraw(&[request.id]).await?;
            }
            (PlanNotice::Report(plan), None) => follower.reported(plan, now).await?,
            (PlanNotice::Refused(_) | PlanNotice::Cramped(..), None) => {}
        }
    }
    Ok(())
}

async fn report_card(
    app: &App,
    cluster: &Cluster,
    request: &Request,
    plan: &StandingPlan,
    now: Timestamp,
) -> Card {
    let source = LoadSource { cluster, ledger: Some(&app.ledger) };
    let since = plan.progress().reported_until.max(now - LONGEST_PERIOD);
    let review = match plan {
        StandingPlan::Pods(plan) => {
            Box::pin(PlanReview::with_error(
                source,
                plan,
                &app.config.watch,
                since.max(plan.sized_since())..now,
            ))
            .await
        }
        StandingPlan::Pool(plan) => Box::pin(review_pool(source, plan, since..now)).await,
    };
    let review =
        review.inspect_err(|error| tracing::warn!(%error, "cannot measure what a standing plan has done"));
    let review = review.ok().filter(|review| review.record.planned.minutes > 0);
    let mut card =
        report::card(&cluster.capacity().prices, &app.config.watch, request, plan, review.as_ref());
    if let Some(review) = review {
        let chart = PlanChart::of(&plan.target(), review, TimeZone::UTC);
        card.picture = picture::store_review(PictureId::new(), &app.ledger, chart, &card.guard, now).await;
    }
    card
}

/// Posts in the room where a person made the request, or in the room of the schedule that made it.
async fn post(app: &App, request: &Request, key: &str, card: &Card) -> Result<(), LedgerError> {
    let scheduled = app.config.schedules.iter().find(|scheduled| scheduled.actor == request.ask.actor);
    let Some(room) = request.ask.room.as_ref().or(scheduled.map(|scheduled| &scheduled.room)) else {
        return Ok(());
    };
    app.ledger.chat().post(key, room, None, &draw::json(card)).await.map(drop)
}
