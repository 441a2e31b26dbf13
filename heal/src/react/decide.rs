//! Decides how to handle an incident while no rule is handling it.
//!
//! The decision is a pure function. Conditions are evaluated before it,
//! and the stored state is read in the same transaction that writes the decision.

use super::audit::{actor, matched_name};
use super::candidates::{self, Candidate, Candidates};
use super::site::Site;
use super::update::{await_next_request, escalate, escalate_block};
use super::{escalation, relapse, shared};
use crate::healer::Rooms;
use crate::incident::{Caps, Reaction, Reason, Situation, hides, react, rule_history};
use crate::rules::{
    ConditionResult, Judgement, ProposedSteps, Rule, RuleFacts, RuleVerdict, Rules, Truth, unmet_condition,
};
use jiff::{SignedDuration, Timestamp};
use ledger::{HealingChange, HealingEntry, HealingState};
use model::event::{Event, Fingerprint};
use model::incident::{
    Alert, BreakerRefusal, CircuitBreaker, Group, Handling, HealingAttempt, Next, ProposedStep,
    RuleExecution, Silence, Task, VerifyClause,
};
use model::{RequestId, RequestState, entry_kind};
use serde_json::json;
use std::collections::{HashMap, HashSet};

/// Why a fix needs approval if the workload of an alert was unknown when its incident began.
const UNKNOWN_HISTORY: &str = "Petrel found the workload only after the incident began, so it cannot tell \
    whether healing of this workload is blocked or was taken over";

/// Why a fix needs approval if an exporter may have reported the alert.
const MAY_BE_REPORTER: &str =
    "this workload may only report the problem of another system, as an exporter does";

/// When to check an incident again if no rule can act now. Its conditions may have changed by then.
const RETRY: SignedDuration = SignedDuration::from_secs(60);
/// When to check again whether a request or an analysis still holds back the rules.
const HELD: SignedDuration = SignedDuration::from_secs(15);
/// When to check an incident again if only a person can change the situation.
const IDLE: SignedDuration = SignedDuration::from_mins(10);

/// The data from clusters and metrics that the decision needs.
#[derive(Default)]
pub struct HealingFacts {
    /// Results of the `when` conditions, by alert and rule title.
    pub answers: HashMap<(Fingerprint, String), Vec<ConditionResult>>,
    /// Number of replicas of the workload of each alert.
    pub replicas: HashMap<Fingerprint, u32>,
    /// Alerts and rule titles whose `exec` conditions were skipped, because healing was stopped.
    pub skipped: HashSet<(Fingerprint, String)>,
    /// The state of the incident's last request. Only an escalation needs it.
    pub last_request: Option<RequestState>,
    /// When the shipped rules were installed. Petrel reads this only if one of them matches.
    pub installed: Timestamp,
    /// Whether more incidents with the same cause are arriving.
    pub is_gathering: bool,
    pub site: Site,
}

pub enum HealingDecision {
    /// Write nothing, because the incident has ended or another replica has started a rule.
    Nothing,
    /// No rule acts now. Store the reason and when to check again.
    Wait(HealingChange),
    Start(HealingChange),
}

/// All data on which the decision depends.
pub struct Decider<'a> {
    pub state: &'a HealingState,
    pub rules: &'a Rules,
    pub facts: &'a HealingFacts,
    pub rooms: &'a Rooms,
    /// The id for the first request of a rule.
    pub request: RequestId,
    pub now: Timestamp,
}

impl Decider<'_> {
    /// Starts a rule if one may act. Otherwise escalates if the last healing has failed (G14).
    pub fn decide(&self) -> HealingDecision {
        match self.try_rules() {
            // A change that is due at once decides nothing yet.
            HealingDecision::Wait(change)
                if change.due_at > self.now
                    && escalation::is_left_to_people(&change.incident, &change.handling)
                    && !self.is_silenced()
                    && !self.had_nothing_to_offer() =>
            {
                HealingDecision::Wait(escalation::after_healing(change, self.rooms, self.facts.last_request))
            }
            decision => decision,
        }
    }

    /// Whether a shipped rule has ended without asking anybody. People have not chosen this rule, so
    /// the incident is then like one without a rule.
    fn had_nothing_to_offer(&self) -> bool {
        candidates::was_only_offered(&self.state.incident)
            && self.facts.last_request != Some(RequestState::Expired)
    }

    /// Whether silences or maintenance cover all active alerts.
    fn is_silenced(&self) -> bool {
        !self.state.alerts.is_empty()
            && self.state.alerts.iter().all(|(_, event)| self.silence(event).is_some())
    }

    fn silence(&self, event: &Event) -> Option<&Silence> {
        Silence::of_alert(&self.state.silences, &self.state.incident.group, event, self.now)
    }

    /// Tries the rules for each active alert. Only the first rule that applies can act. If that
    /// rule may not act now, no other rule is tried.
    fn try_rules(&self) -> HealingDecision {
        let HealingState { incident, handling, alerts, .. } = self.state;
        if incident.end.is_some() || handling.execution.is_some() {
            return HealingDecision::Nothing;
        }
        if let Some(change) = relapse::revoke_success(self.state, self.rules, self.now) {
            return HealingDecision::Wait(change);
        }
        if candidates::is_stopped(incident, handling) || incident.active == 0 {
            return HealingDecision::Wait(self.change(handling.clone(), IDLE));
        }
        let Candidates { mut all, mut note } =
            candidates::find(self.rules, (incident, handling), alerts, self.facts.installed);
        // An alert for which people have stopped the rules must not keep others waiting.
        all.sort_by_key(|one| self.silence(one.event).is_some() || incident.is_held_for(one.event));
        // Without a matching rule, only a new cause can change the decision. New alerts, new rules
        // and people wake the incident themselves. The card shows a silence, which can end.
        let is_quiet = all.is_empty() && alerts.iter().all(|(_, event)| self.silence(event).is_none());
        let pause = match is_quiet {
            true => crate::cause::next_look(incident, handling).duration_since(self.now).max(RETRY),
            false => RETRY,
        };
        let mut unjudged = HashSet::new();
        for Candidate { rule, alert, event } in all {
            if unjudged.contains(&event.fingerprint) || rule.is_shipped() && !unjudged.is_empty() {
                continue;
            }
            let Some(judgement) = self.judge(rule, event) else {
                unjudged.insert(event.fingerprint);
                continue;
            };
            if judgement.verdict != RuleVerdict::NoMatch {
                return self.with_block_entry(self.apply(&judgement, alert, event), event);
            }
            note.get_or_insert_with(|| why_not(&judgement));
        }
        // Evaluate the conditions of new alerts at once.
        let wait = if unjudged.is_empty() { pause } else { SignedDuration::ZERO };
        let note = self.symptom_note().or(note).unwrap_or_else(|| match alerts.len() {
            checked if checked < incident.active as usize => {
                format!("no healing rule matches the {checked} alerts that Petrel has checked")
            }
            _ if handling.is_cause_unread() => {
                "no healing rule matches the alerts so far; the cluster has not answered, so the cause is unknown"
                    .into()
            }
            _ => "no healing rule matches the alerts so far".into(),
        });
        let change = self.change(Handling { note: Some(note), ..handling.clone() }, wait);
        HealingDecision::Wait(match unjudged.is_empty() && !self.is_silenced() {
            true => escalation::after_relapse(change, self.rooms),
            false => change,
        })
    }

    /// Says where the fix for a symptom is. Returns `None` for other incidents.
    fn symptom_note(&self) -> Option<String> {
        let HealingState { incident, handling, .. } = self.state;
        handling.is_symptom(&incident.group).then(|| match handling.parent() {
            _ if crate::cause_last_seen(handling).is_some() => {
                "Petrel no longer sees the cause, and gives the alerts a few minutes to end".into()
            }
            Some(parent) => format!("{}; `incident {}` shows it", Reason::Symptom, parent.short()),
            None => Reason::Symptom.to_string(),
        })
    }

    /// Adds an entry for the audit log if the decision blocks a rule.
    fn with_block_entry(&self, mut decision: HealingDecision, event: &Event) -> HealingDecision {
        if let HealingDecision::Wait(HealingChange { breaker: Some(breaker), entries, .. }) = &mut decision
            && breaker.blocked.is_some()
            && self.state.breaker(&breaker.rule).blocked.is_none()
        {
            let (incident, actor) = (&self.state.incident, actor(&event.name).to_string());
            let body =
                json!({"rule": breaker.rule, "where": incident.group.to_string(), "incident": incident.id});
            entries.push(HealingEntry { kind: entry_kind::RULE_BLOCKED, actor, request: None, body });
        }
        decision
    }

    fn change(&self, handling: Handling, wait: SignedDuration) -> HealingChange {
        let due_at = self.now.saturating_add(wait).unwrap_or(Timestamp::MAX);
        HealingChange::new(self.state.incident.clone(), handling, due_at)
    }

    /// Returns `None` if the alert has joined or changed since Petrel evaluated the conditions.
    fn judge(&self, rule: &Rule, event: &Event) -> Option<Judgement> {
        let past = rule_history(&rule.title, &self.state.incident.group, &self.state.attempts);
        let key = (event.fingerprint, rule.title.clone());
        let answers = self.facts.answers.get(&key)?;
        let replicas = self.facts.replicas.get(&event.fingerprint).copied();
        let symptom = crate::cause::symptom(event, &self.state.handling);
        Some(rule.judge(symptom, RuleFacts { answers, past: &past, replicas, now: self.now }))
    }

    fn apply(&self, judgement: &Judgement, alert: &Alert, event: &Event) -> HealingDecision {
        let (state, rule, now) = (self.state, &judgement.rule, self.now);
        let (incident, handling) = (&state.incident, state.handling.clone());
        let stored = state.breaker(rule);
        // The problem has returned if the incident began after the last healing of the same target.
        let is_back =
            stored.under_way.is_none() && stored.last.is_some_and(|(last, _)| last < incident.times.detected);
        let breaker = if is_back { stored.clone().record_recurrence(now) } else { stored.clone() };
        let refusal = breaker.allows(now).err();
        let capped = Caps::default().reached(&incident.group, &state.attempts, now);
        let node_down = state.nodes_down.iter().find(|node| hides(node, event));
        let silence = self.silence(event);
        let (storm, _) = state.storm.storm.update(state.storm.load, now);
        let situation = Situation {
            verdict: &judgement.verdict,
            incident,
            event,
            silence,
            hidden_by: node_down.and_then(|alert| alert.subject.node.as_deref()),
            flapping: alert.flapping,
            storm,
            breaker: refusal.as_ref().map_or(Ok(()), Err),
            capped: capped.as_ref(),
            limits_forged: state.limits_forged,
        };
        let changed_breaker = (breaker != stored).then(|| breaker.clone());
        let is_skipped = self.facts.skipped.contains(&(event.fingerprint, rule.clone()));
        let (inherited, hold) = (self.inherited(event), self.facts.site.hold);
        match react(situation) {
            Reaction::Wait(reason) => {
                let note = Some(format!("rule \"{rule}\" waits: {reason}"));
                let change = self.change(Handling { note, ..handling }, RETRY);
                let silenced_until = silence.filter(|_| self.is_silenced()).map(|silence| silence.until);
                let due_at = ends_at(&reason, silenced_until).unwrap_or(change.due_at);
                HealingDecision::Wait(HealingChange { breaker: changed_breaker, due_at, ..change })
            }
            // People have just allowed healing again. Run the skipped commands before deciding.
            // This arm retries without delay, so it must not match while commands are still
            // skipped.
            // `decide` handles a stop reason, and `Reaction::Wait` handles the other decisions.
            _ if is_skipped && inherited.is_none() => {
                HealingDecision::Wait(self.change(handling, SignedDuration::ZERO))
            }
            Reaction::Escalate(reason) => {
                let why = format!("rule \"{rule}\": {reason}");
                self.escalate_once(handling, changed_breaker, reason_key(&reason, rule), why)
            }
            Reaction::Propose { proposal, approval_reasons } => {
                let mut reasons: Vec<String> = approval_reasons.iter().map(Reason::to_string).collect();
                // Blocks, limits and takeovers belong to the group of an incident (G8).
                if !matches!(incident.group, Group::Workload { .. }) && event.subject.workload.is_some() {
                    reasons.push(UNKNOWN_HISTORY.into());
                }
                reasons.extend(may_hit_reporter(event, &handling, proposal).then(|| MAY_BE_REPORTER.into()));
                let unknown = event.subject.unknown_cluster.as_ref();
                reasons.extend(unknown.map(|label| format!("the label {label} names no known cluster")));
                let approval_reason = (!reasons.is_empty()).then(|| reasons.join("; "));
                // A rule that only notifies may run, unless its commands were skipped.
                let must_wait = |execution: &RuleExecution| is_skipped || execution.heals();
                match self.execution(rule, alert, proposal, approval_reason).begin(now) {
                    Next::Go(execution) if execution.heals() && handling.is_symptom(&incident.group) => {
                        let note = self.symptom_note().map(|why| format!("rule \"{rule}\" waits: {why}"));
                        HealingDecision::Wait(self.change(Handling { note, ..handling }, RETRY))
                    }
                    Next::Go(execution) if execution.heals() && hold.is_some() => {
                        let note = hold.map(|why| format!("rule \"{rule}\" waits: {why}"));
                        let mut change = self.change(Handling { note, ..handling }, HELD);
                        change.handling.outdate_cause();
                        HealingDecision::Wait(change)
                    }
                    Next::Go(execution) if self.facts.is_gathering && shared::restores(&execution) => {
                        let note = Some(shared::GATHERING.into());
                        HealingDecision::Wait(self.change(Handling { note, ..handling }, shared::POLL))
                    }
                    Next::Go(execution) => match inherited.filter(|_| must_wait(&execution)) {
                        Some(why) => {
                            let why = format!("rule \"{rule}\" waits: {why}");
                            self.escalate_once(handling, changed_breaker, "inherited".into(), why)
                        }
                        None => self.start(execution, breaker, judgement),
                    },
                    Next::Over(_) => {
                        let stop_reason = Some(format!("rule \"{rule}\" has no steps"));
                        HealingDecision::Wait(self.change(Handling { stop_reason, ..handling }, IDLE))
                    }
                }
            }
        }
    }

    /// Notifies people, unless they were already notified about this incident for the same
    /// `reason`.
    fn escalate_once(
        &self,
        handling: Handling,
        breaker: Option<CircuitBreaker>,
        reason: String,
        why: String,
    ) -> HealingDecision {
        let key = handling.called.len().to_string();
        let mut handling = Handling { note: Some(why.clone()), ..handling };
        let is_new = handling.called.insert(reason);
        let change = HealingChange { breaker, ..self.change(handling, RETRY) };
        HealingDecision::Wait(if is_new { escalate(change, self.rooms, &key, &why, None) } else { change })
    }

    /// Returns why rules must request nothing for an alert, if a person took over an earlier incident
    /// or denied its fix. `react` handles the decisions about this incident.
    fn inherited(&self, event: &Event) -> Option<String> {
        let incident = &self.state.incident;
        match incident.takeover_of(event) {
            Some((by, _)) => Some(format!("{by} took over an earlier incident, and the problem is back")),
            None if incident.is_denied_for(event) => {
                Some("a fix for an earlier incident was denied; to request it again, take over this incident and hand it back".into())
            }
            None => None,
        }
    }

    fn execution(
        &self,
        rule: &str,
        alert: &Alert,
        proposal: &ProposedSteps,
        approval_reason: Option<String>,
    ) -> RuleExecution {
        let verify = proposal.verify.as_ref();
        RuleExecution {
            id: self.request,
            rule: rule.to_string(),
            version: self.rules.version().to_string(),
            fingerprint: alert.fingerprint,
            event_name: Some(alert.name.clone()),
            then: proposal.then.clone(),
            verify: verify
                .map(|verify| VerifyClause { within: verify.within.value, checks: json!(verify.checks) }),
            otherwise: proposal.otherwise.clone(),
            approval_reason,
            failed: false,
            step: 0,
            task: Task::Tell,
            acted: false,
            rolled_back: false,
            retrying_since: None,
            known_takeover: self.state.incident.taken.as_ref().map(|(_, at)| *at),
            release: self.facts.site.release.clone(),
        }
    }

    /// Decides to start a rule. The decision includes the circuit breaker, the healing attempt and
    /// the id of the first request, so that they are stored before the request is submitted.
    fn start(
        &self,
        execution: RuleExecution,
        breaker: CircuitBreaker,
        judgement: &Judgement,
    ) -> HealingDecision {
        let (incident, now) = (&self.state.incident, self.now);
        let (rule, id, heals) = (execution.rule.clone(), execution.id, execution.heals());
        let is_exempt = execution.approval_reason.is_some();
        let because = judgement
            .clauses
            .iter()
            .map(|clause| format!("{}: {} ({})", clause.text, clause.outcome, clause.why));
        let body = json!({
            "incident": incident.id, "rule": rule, "place": judgement.place, "where": incident.group.to_string(),
            "healing": id, "approval_reason": execution.approval_reason, "because": because.collect::<Vec<_>>(),
        });
        let actor = actor(matched_name(incident, &execution)).to_string();
        let entry = HealingEntry { kind: entry_kind::INCIDENT_PROPOSED, actor, request: None, body };
        let handling = Handling { note: None, execution: Some(execution), ..self.state.handling.clone() };
        let mut change = HealingChange::new(incident.clone(), handling, now);
        change.entries.push(entry);
        if heals {
            // The rule applies again, so its last healing may have failed. That can block it.
            let breaker = breaker.record_recurrence(now);
            if let Err(refusal) = breaker.allows(now) {
                let note = Some(format!("rule \"{rule}\": {refusal}"));
                let change = self.change(Handling { note, ..self.state.handling.clone() }, RETRY);
                let change = escalate_block(change, self.rooms, &breaker, id);
                return HealingDecision::Wait(HealingChange { breaker: Some(breaker), ..change });
            }
            let proposed = incident.clone().record_proposal(&rule, id, now);
            // `react` has already checked that the incident allows a healing.
            let (Ok(proposed), Ok(breaker)) = (proposed, breaker.begin(now)) else {
                return HealingDecision::Nothing;
            };
            let target = incident.group.clone();
            let attempt =
                HealingAttempt { rule, target, at: now, healed: false, rolled_back: false, is_exempt };
            change.incident = proposed;
            change.handling.stop_reason = None;
            change.breaker = Some(breaker);
            change.started = Some((id, attempt));
        }
        HealingDecision::Start(await_next_request(change, now))
    }
}

/// Whether a fix may change an exporter instead of the system with the problem. A cause in the
/// workload itself, such as a release, ends the doubt. Scaling a queue's consumer is the usual fix.
fn may_hit_reporter(event: &Event, handling: &Handling, proposal: &ProposedSteps) -> bool {
    let own = [event.text("workload", None), event.text("pod", None)];
    let changes_it = |step: &ProposedStep| match step {
        ProposedStep::Action { action, target: Some(target), .. } => {
            !action.starts_with("scale") && own.contains(&target.name.as_str())
        }
        _ => false,
    };
    crate::intake::scraped::may_be_relayed(event)
        && crate::cause::symptom(event, handling).cause.is_none()
        && proposal.then.iter().chain(&proposal.otherwise).any(changes_it)
}

fn why_not(judgement: &Judgement) -> String {
    let miss = judgement.clauses.iter().find(|clause| clause.outcome == Truth::No);
    let miss = miss.map_or_else(String::new, |clause| {
        let words = unmet_condition(&judgement.rule).filter(|_| clause.text.starts_with("when "));
        match (words, clause.why.as_str()) {
            (Some(words), _) => format!(": {words}"),
            (None, "") => format!(": {} is false", clause.text),
            (None, why) => format!(": {} is false ({why})", clause.text),
        }
    });
    format!("rule \"{}\" does not apply{miss}", judgement.rule)
}

/// Returns the time at which the reason to wait ends, if that time is known.
fn ends_at(reason: &Reason, silenced_until: Option<Timestamp>) -> Option<Timestamp> {
    match reason {
        Reason::CircuitBreaker(BreakerRefusal::Cooling { until }) => Some(*until),
        Reason::Silenced { .. } => silenced_until,
        _ => None,
    }
}

/// Returns a key for the reason of a notification.
/// People are notified once per key, so it must not contain times that change.
fn reason_key(reason: &Reason, rule: &str) -> String {
    match reason {
        Reason::CircuitBreaker(_) => format!("{rule}: blocked"),
        other => format!("{rule}: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::{EvaluatedPart, Pack};
    use language::{StepCatalogue, expression_text};

    #[test]
    fn the_card_quotes_no_query_of_a_shipped_rule() {
        let rules = Rules::load(&[], &StepCatalogue::standard()).unwrap().with_pack(&Pack::all()).unwrap();
        let mut notes = Vec::new();
        for rule in rules.all() {
            notes.extend(rule.text.when.iter().map(|when| {
                let text = format!("when {}", expression_text(&when.value));
                let clauses = vec![EvaluatedPart { text, outcome: Truth::No, why: "0.05".into() }];
                let (rule, place) = (rule.title.clone(), rule.place.clone());
                why_not(&Judgement { rule, place, clauses, verdict: RuleVerdict::NoMatch })
            }));
        }
        assert!(!notes.is_empty() && notes.iter().all(|note| !note.contains("promql")), "{notes:?}");
    }
}
