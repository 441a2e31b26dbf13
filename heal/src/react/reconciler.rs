//! The reconciler does the next step for each incident.
//! Several replicas can run it at the same time, because each incident is claimed with a lease.

use super::candidates::{self, Candidate};
use super::decide::{Decider, HealingDecision, HealingFacts};
use super::outcome::NextMove;
use super::since::history_window;
use super::site::Site;
use super::step::Standing;
use super::update::LEASE;
use super::{condition, escalation, evidence, lead, recovery, relapse, shared, step};
use crate::healer::Healer;
use crate::rules::{ConditionResult, Truth};
use cluster::Clusters;
use engine::runner::is_known_only_elsewhere;
use jiff::Timestamp;
use language::ast::{Probe, Term};
use ledger::{
    CLAIMS_PER_CLUSTER, Claims, HealingChange, HealingState, HistoryWindow, NEXT_IN_LINE, Queue, Result,
    Ticker, Wake, Wakeups,
};
use model::event::{Event, Severity};
use model::incident::{Alert, Group, Handling, Incident, RuleExecution, Silence};
use model::{IncidentId, Recovery, RequestId, pack};
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::task;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

/// Minimum time between two scans. A scan finds the incidents whose time has come, and those whose
/// notification was lost.
const POLL: Duration = Duration::from_millis(500);
/// Minimum time between two checks for due incidents.
const GATHER: Duration = Duration::from_millis(2);
/// How soon to check an incident again after its task has ended. Any earlier claim does that too.
const RECHECK: Duration = Duration::from_millis(30);
/// A waiting incident that none of people's own rules matches rests for at least this long for each
/// newer one that is at least as severe. So thousands of them cost only a few looks per second.
const REST_PER_NEWER: Duration = Duration::from_secs(2);
/// Further newer incidents do not prolong the rest.
const MAX_NEWER: u32 = 900;
/// How long a critical incident does not rest.
const URGENT_FOR: Duration = Duration::from_mins(10);
/// Maximum number of incidents to handle at the same time. Their tasks mostly wait for a cluster or
/// for PostgreSQL.
const PARALLEL: usize = 32;
/// Maximum number of steps to run for one incident before others get their turn.
const STEPS: usize = 20;
/// How long a replica does not claim an incident that it has left to others. Longer than the lease,
/// so that another replica can claim the incident first.
const LEFT_FOR: Duration = LEASE.unsigned_abs().saturating_add(Duration::from_secs(2));

/// Handles incidents that are due, until the process stops.
pub async fn work(healer: Healer) {
    let mut wakes = healer.ledger.subscribe();
    let mut ticker = Ticker::new(POLL, &healer.stop)
        .only_when_due(&healer.ledger, Queue::Incidents)
        .woken_by(wakes.resubscribe(), |wake| *wake == Wake::Incident, GATHER);
    let (mut heard, mut next_scan) = (Wakeups::default(), Instant::now());
    let mut tasks: JoinSet<Handler> = JoinSet::new();
    let mut busy: HashMap<task::Id, IncidentId> = HashMap::new();
    // The incidents that this replica leaves to others, and until when.
    let mut left: HashMap<IncidentId, Instant> = HashMap::new();
    // The rules for which this replica has woken the resting incidents.
    let mut version: Option<String> = None;
    let mut backlog = Backlog::default();
    let mut recheck_at: Option<Instant> = None;
    loop {
        tokio::select! {
            goes_on = ticker.next() => if !goes_on { break },
            Some(ended) = tasks.join_next_with_id() => {
                let (task, handler) = ended.unwrap_or_else(|error| (error.id(), Handler::ThisReplica));
                if handler == Handler::OtherReplica {
                    left.extend(busy.get(&task).map(|id| (*id, Instant::now() + LEFT_FOR)));
                }
                // Check the incident again, because it could not be claimed while its previous task
                // was running.
                heard.incidents.extend(busy.remove(&task));
                match backlog.exists || heard.due {
                    true => ticker.wait(Duration::ZERO),
                    false => recheck_at = recheck_at.or(Some(Instant::now() + RECHECK)),
                }
                continue;
            }
            () = sleep_until(recheck_at.unwrap_or(next_scan).into()), if recheck_at.is_some() => {}
        }
        recheck_at = None;
        let rules = healer.rules.current();
        if version.as_deref() != Some(rules.version()) {
            match healer.ledger.incidents().wake_resting(healer.now()).await {
                Ok(()) => version = Some(rules.version().to_string()),
                Err(error) => {
                    tracing::warn!(%error, "cannot apply the rules to open incidents; trying again")
                }
            }
        }
        let now = Instant::now();
        if is_behind(&mut wakes, &mut heard) {
            next_scan = now;
        }
        let limit = PARALLEL - tasks.len();
        if limit == 0 {
            // All tasks are busy. Continue when one of them ends.
            continue;
        }
        left.retain(|_, until| now < *until);
        let except: Vec<IncidentId> = busy.values().chain(left.keys()).copied().collect();
        let is_scan = now >= next_scan;
        let only = (!is_scan).then_some(&heard);
        let claims =
            healer.ledger.incidents().claim_incidents(limit as u32, &except, only, LEASE, healer.now());
        let Claims { claimed, next } = claims.await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot claim incidents; trying again");
            Claims::default()
        });
        if is_scan {
            next_scan = now + POLL;
        }
        heard = backlog.after_claim(is_scan || heard.due, claimed.len(), next);
        for (incident, handling) in claimed {
            let (healer, id) = (healer.clone(), incident.id);
            let task = tasks.spawn(async move {
                handle(&healer, (incident, handling)).await.unwrap_or_else(|error| {
                    tracing::warn!(incident.id = %id, %error, "cannot handle an incident; trying again soon");
                    Handler::ThisReplica
                })
            });
            busy.insert(task.id(), id);
        }
    }
    // Wait until the current steps have ended.
    while tasks.join_next().await.is_some() {}
}

/// Remembers that incidents wait for a free task. Ranking all of them is expensive, so several claims
/// share one ranking.
#[derive(Default)]
struct Backlog {
    exists: bool,
    claimed_since_ranking: usize,
}

impl Backlog {
    /// Returns what the next claim must look at.
    fn after_claim(&mut self, has_ranked_all: bool, claimed: usize, next: Vec<IncidentId>) -> Wakeups {
        if has_ranked_all {
            *self = Backlog::default();
        }
        self.exists |= !next.is_empty();
        self.claimed_since_ranking += claimed;
        let is_used_up = next.is_empty() || self.claimed_since_ranking + CLAIMS_PER_CLUSTER > NEXT_IN_LINE;
        Wakeups { due: self.exists && is_used_up, requests: Vec::new(), incidents: next }
    }
}

/// Who handles a claimed incident.
#[derive(PartialEq, Eq)]
pub enum Handler {
    ThisReplica,
    OtherReplica,
}

/// Handles a claimed incident, or leaves it to a replica that knows its cluster.
pub async fn handle(healer: &Healer, (incident, handling): (Incident, Handling)) -> Result<Handler> {
    if let Some(cluster) = incident.group.cluster()
        && is_known_only_elsewhere(&healer.clusters, &healer.ledger, cluster).await?
    {
        return Ok(Handler::OtherReplica);
    }
    let now = healer.now();
    // Collect evidence first, because a healing may remove it.
    let _handled = evidence::collect(healer, &incident, &handling, now);
    reconcile(healer, (incident, handling), now).await?;
    Ok(Handler::ThisReplica)
}

/// Adds received notifications to `heard`. Returns whether some notifications were lost.
fn is_behind(wakes: &mut Receiver<Wake>, heard: &mut Wakeups) -> bool {
    let mut is_behind = false;
    loop {
        match wakes.try_recv() {
            Ok(Wake::Incident) => heard.due = true,
            Ok(Wake::Request(id)) => heard.requests.push(id),
            Ok(Wake::Lost) | Err(TryRecvError::Lagged(_)) => is_behind = true,
            Ok(_) => {}
            Err(TryRecvError::Empty | TryRecvError::Closed) => return is_behind,
        }
    }
}

/// Does everything that can be done now for one incident.
/// The futures are boxed, because they are large and could overflow the stack in debug builds.
pub async fn reconcile(
    healer: &Healer,
    (mut incident, mut handling): (Incident, Handling),
    now: Timestamp,
) -> Result<()> {
    // Set right after the start of a rule.
    let mut started: Option<Recovery> = None;
    for _ in 0..STEPS {
        if started.is_none()
            && let Some(next) = Box::pin(recovery::notice(healer, &incident, &handling, now)).await?
        {
            (incident, handling) = next;
        }
        if incident.end.is_some() {
            return Ok(());
        }
        let next = match &handling.execution {
            None => {
                let (next, recovery) = Box::pin(try_rules(healer, &incident, &handling, now)).await?;
                started = recovery;
                next
            }
            Some(execution) => {
                let standing = match started.take() {
                    Some(recovery) => Some(Standing::New(recovery)),
                    None if incident.alerts == 1 && !has_grown_worse(&incident, &handling) => {
                        Some(Standing::Running)
                    }
                    None => Box::pin(standing_of_rule(healer, &incident, &handling, execution, now)).await?,
                };
                if let Some(standing) = standing
                    && Box::pin(step::run(healer, (&incident, &handling), execution, standing, now)).await?
                        == NextMove::Wait
                {
                    return Ok(());
                }
                healer.ledger.incidents().incident(incident.id).await?
            }
        };
        match next {
            Some(next) => (incident, handling) = next,
            None => return Ok(()),
        }
    }
    Ok(())
}

fn has_grown_worse(incident: &Incident, handling: &Handling) -> bool {
    handling.leading_event().is_some_and(|lead| lead.severity < incident.severity)
}

/// Lets another alert lead the incident if one should. Returns the incident if it has changed.
async fn follow_lead(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    alerts: &[(Alert, Event)],
    now: Timestamp,
) -> Result<Option<(Incident, Handling)>> {
    let lead = handling.leading_event().map(|lead| lead.fingerprint);
    let has_rival = alerts.iter().any(|(alert, _)| Some(alert.fingerprint) != lead);
    let silences = if has_rival { healer.ledger.incidents().silences(now).await? } else { Vec::new() };
    if lead::next(incident, handling, alerts, &silences, now).is_none() {
        return Ok(None);
    }
    let follow = |state| {
        let change = lead::follow(&state, &healer.rooms, now);
        let next = change.as_ref().map(|change| (change.incident.clone(), change.handling.clone()));
        (change, next)
    };
    let none = HistoryWindow::default();
    Ok(healer.ledger.incidents().change_incident(incident.id, &none, now, follow).await?.flatten())
}

/// Gives the lead and its own cause to a worse alert that has arrived while a rule runs. Returns
/// `None` if the incident has changed, so that the caller must read it again.
async fn standing_of_rule(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    execution: &RuleExecution,
    now: Timestamp,
) -> Result<Option<Standing>> {
    let alerts = healer.ledger.incidents().alerts(incident.id).await?;
    if Box::pin(follow_lead(healer, incident, handling, &alerts, now)).await?.is_some() {
        return Ok(None);
    }
    if !lead::is_newer_than_fix(incident, handling, &alerts) {
        return Ok(Some(Standing::Running));
    }
    let diagnosed = Box::pin(crate::cause::diagnose(healer, incident, handling, now)).await?;
    let handling = diagnosed.as_ref().map_or(handling, |(_, handling)| handling);
    let is_in_the_way = candidates::is_in_the_way(&healer.rules.current(), execution, handling, &alerts);
    Ok(Some(if is_in_the_way { Standing::Overtaken } else { Standing::Running }))
}

/// Tries the rules for an incident. If a rule has started, or another alert leads now, returns the
/// updated incident. After a start, also returns the last recovery of Petrel.
async fn try_rules(
    healer: &Healer,
    incident: &Incident,
    handling: &Handling,
    now: Timestamp,
) -> Result<(Option<(Incident, Handling)>, Option<Recovery>)> {
    let id = incident.id;
    let context = healer.ledger.incidents().context(incident).await?;
    let (alerts, installed) = (&context.alerts, context.pack_installed_at);
    if let Some(next) = Box::pin(follow_lead(healer, incident, handling, alerts, now)).await? {
        return Ok((Some(next), None));
    }
    let mut site = Site::of(&context);
    let mut look = Box::pin(crate::cause::look(healer, incident, handling, &context, now)).await?;
    let may_be_relapse = look.is_some() && context.has_history;
    // The decision stores the cause, unless that links the incident to others.
    let stored = match look.take_if(|look| !look.is_own(handling)) {
        Some(look) => Box::pin(look.store(healer, id)).await?,
        None => None,
    };
    let with_cause = |(incident, mut handling): (Incident, Handling)| {
        if let Some(look) = &look {
            look.apply(&incident, &mut handling);
        }
        (incident, handling)
    };
    let mut known = with_cause(stored.unwrap_or_else(|| (incident.clone(), handling.clone())));
    if may_be_relapse && let Some(linked) = Box::pin(relapse::link(healer, &known.0, &known.1, now)).await? {
        known = with_cause(linked);
    }
    let (incident, handling) = (&known.0, &known.1);
    let is_stopped = candidates::is_stopped(incident, handling);
    let rules = healer.rules.current();
    let began = Instant::now();
    let found = candidates::find(&rules, (incident, handling), alerts, installed).all;
    let (mut facts, titles) = evaluate_conditions(healer, &found, incident, is_stopped, now).await?;
    if !titles.is_empty() && !is_stopped {
        site.read_workload(healer, &incident.group).await;
    }
    (facts.installed, facts.site) = (installed, site);
    if let Some(request) = handling.request.filter(|_| escalation::is_left_to_people(incident, handling)) {
        facts.last_request = healer.ledger.requests().view(request).await?.map(|view| view.request.state);
    }
    facts.is_gathering =
        !titles.is_empty() && Box::pin(shared::is_gathering(healer, incident, handling, now)).await?;
    let may_rest = titles.iter().all(|title| pack::is_shipped(title))
        && !facts.is_gathering
        && !is_urgent(incident, handling, now);
    let newer = if may_rest { healer.ledger.incidents().count_newer(id, MAX_NEWER).await? } else { 0 };
    // Conditions can be slow, and a silence that began meanwhile must count.
    let now = now + Duration::from_secs(began.elapsed().as_secs());
    let window =
        if titles.is_empty() { HistoryWindow::nothing() } else { history_window(&rules, titles, now) };
    let started = healer
        .ledger
        .incidents()
        .change_incident(id, &window, now, |mut state| {
            (state.incident, state.handling) = with_cause((state.incident, state.handling));
            keep_attempts_that_count(&healer.clusters, &mut state);
            let decider = Decider {
                state: &state,
                rules: &rules,
                facts: &facts,
                rooms: &healer.rooms,
                request: RequestId::new(),
                now,
            };
            match decider.decide() {
                HealingDecision::Nothing => (None, None),
                HealingDecision::Wait(change) if change.due_at <= now => (Some(change), None),
                HealingDecision::Wait(change) => {
                    // The card shows silences, so the rest ends with them.
                    let ends = state.silences.iter().map(|silence| silence.until);
                    let rests_until = ends.fold(now + REST_PER_NEWER * newer, Timestamp::min);
                    (Some(HealingChange { due_at: change.due_at.max(rests_until), ..change }), None)
                }
                HealingDecision::Start(change) => {
                    let started = (change.incident.clone(), change.handling.clone());
                    (Some(change), Some((started, state.recovery)))
                }
            }
        })
        .await?;
    Ok(started.flatten().unzip())
}

/// Whether an incident is new, critical and no symptom, so that no flood may make it rest.
fn is_urgent(incident: &Incident, handling: &Handling, now: Timestamp) -> bool {
    incident.severity == Severity::CRITICAL
        && handling.parent().is_none()
        && now < incident.times.detected + URGENT_FOR
}

/// For an incident in production, removes the attempts outside production.
/// Otherwise the alerts of a staging cluster could use up the limits of a rule.
fn keep_attempts_that_count(clusters: &Clusters, state: &mut HealingState) {
    let is_production = |group: &Group| {
        group
            .cluster()
            .and_then(|name| clusters.get(name).ok())
            .is_some_and(|cluster| cluster.is_production())
    };
    if is_production(&state.incident.group) {
        state.attempts.retain(|attempt| is_production(&attempt.target));
    }
}

/// Evaluates the conditions of all rules that match an alert.
/// Also returns the titles of these rules.
/// Runs no commands if `is_stopped`, or if a decision of a person covers the alert.
async fn evaluate_conditions(
    healer: &Healer,
    candidates: &[Candidate<'_>],
    incident: &Incident,
    is_stopped: bool,
    now: Timestamp,
) -> Result<(HealingFacts, Vec<String>)> {
    let (mut facts, mut titles) = (HealingFacts::default(), Vec::new());
    let mut counted = HashSet::new();
    for &Candidate { rule, event, .. } in candidates {
        if !rule.is_shipped()
            && counted.insert(event.fingerprint)
            && let Some(replicas) = condition::replicas(healer, event).await
        {
            facts.replicas.insert(event.fingerprint, replicas);
        }
        let has_commands = rule.text.when.iter().any(|when| is_command(&when.value));
        let skips_commands = has_commands && (is_stopped || is_held(healer, incident, event, now).await?);
        if skips_commands {
            facts.skipped.insert((event.fingerprint, rule.title.clone()));
        }
        let asked = rule.text.when.iter().map(|when| answer(healer, &when.value, event, skips_commands));
        let answers = futures::future::join_all(asked).await;
        facts.answers.insert((event.fingerprint, rule.title.clone()), answers);
        titles.push(rule.title.clone());
    }
    titles.sort_unstable();
    titles.dedup();
    Ok((facts, titles))
}

fn is_command(when: &Term) -> bool {
    matches!(when.probe(), Some(Probe::Exec { .. }))
}

async fn is_held(healer: &Healer, incident: &Incident, event: &Event, now: Timestamp) -> Result<bool> {
    let silences = healer.ledger.incidents().silences(now).await?;
    Ok(incident.is_held_for(event) || Silence::of_alert(&silences, &incident.group, event, now).is_some())
}

/// Evaluates a condition. A skipped command counts as unknown.
async fn answer(healer: &Healer, when: &Term, event: &Event, skips_commands: bool) -> ConditionResult {
    if skips_commands && is_command(when) {
        return ConditionResult { outcome: Truth::Unknown, why: "healing is stopped".into() };
    }
    condition::answer(healer, when, event).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_ranked_again_only_when_its_first_incidents_are_used_up() {
        let (mut backlog, line) = (Backlog::default(), || vec![IncidentId::new()]);
        assert!(!backlog.after_claim(true, 1, Vec::new()).due && !backlog.exists);
        assert!(!backlog.after_claim(true, CLAIMS_PER_CLUSTER, line()).due);
        let claims = (1..NEXT_IN_LINE).find(|_| backlog.after_claim(false, 1, line()).due);
        assert_eq!(claims, Some(2 * CLAIMS_PER_CLUSTER + 1));
        assert!(!backlog.after_claim(true, 1, line()).due);
        assert!(backlog.after_claim(false, 1, Vec::new()).due, "the line may have been cut");
    }
}
