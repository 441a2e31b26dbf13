//! An incident: the alerts that belong to it, what rules tried, and how it ended.

use super::alert::{ALERT_LAG, Alert, AlertChange};
use super::group::Group;
use super::inheritance::Inheritance;
use super::refusal::IncidentRefusal;
use super::seen::{Denial, Seen};
use crate::event::{Event, Fingerprint, Severity};
use crate::{IncidentId, RequestId};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of alert names that an incident stores.
const MAX_NAMES: usize = 50;
/// The time that the fix of a rule without `verify` has to take effect.
const TIME_TO_TAKE_EFFECT: SignedDuration = SignedDuration::from_mins(5);

/// One episode of a group, from its first alert until its harm or all its alerts have ended. An ended
/// incident never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    pub id: IncidentId,
    pub group: Group,
    /// The highest severity that it has had.
    pub severity: Severity,
    /// When the harm ended, if Petrel saw that while alerts still fired. They no longer count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harm_ended: Option<Timestamp>,
    /// When an alert last made the incident worse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_since: Option<Timestamp>,
    /// Number of alerts that belong or belonged to the incident. The alerts refer to their
    /// incident, not the other way round, so an incident stays small with any number of alerts.
    pub alerts: u64,
    /// Number of active alerts that keep the incident open.
    pub active: u64,
    /// Names of the alerts, at most 50.
    pub names: BTreeSet<String>,
    /// When each name after the first one appeared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later_alerts: Vec<(Timestamp, String)>,
    /// Who took over the incident, and when. Until a hand-back, rules request nothing for the
    /// alerts in `taken_for`, and only propose fixes for others.
    pub taken: Option<(String, Timestamp)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_for: Option<Seen>,
    /// Whether a person denied a rule's fix. Until a hand-back, rules request nothing for the alerts
    /// in `denial`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub denied: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// A takeover or denial of an earlier incident whose problem has not returned so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inheritance: Option<Box<Inheritance>>,
    /// The chat room that the incident was escalated to.
    pub escalated: Option<String>,
    /// Attempts of rules to heal the incident, oldest first.
    pub healings: Vec<Healing>,
    pub end: Option<End>,
    pub times: Times,
}

/// One attempt of a rule to heal the incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Healing {
    pub rule: String,
    pub request: RequestId,
    pub asked: Timestamp,
    /// The result of the healing, or `None` while it is running.
    pub result: Option<HealingResult>,
    /// Whether the gate stored no request with the id `request`, for example for lack of a plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_request: bool,
    /// Whether the healing ended as `NotDone` after one of its steps had already changed the
    /// cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// Set while nothing shows that a rule without `verify` has helped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits: Option<AwaitedEnd>,
}

/// A fix that nothing has verified counts as effective only if its alert ends in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedEnd {
    pub alert: Fingerprint,
    pub until: Timestamp,
}

impl AwaitedEnd {
    /// Waits for the end of an alert whose fix has finished at `now`.
    pub fn new(alert: Fingerprint, now: Timestamp) -> AwaitedEnd {
        AwaitedEnd { alert, until: now + TIME_TO_TAKE_EFFECT + ALERT_LAG }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealingResult {
    /// The healing is done and verified.
    Effective,
    /// The healing did not help, or was not completed.
    Ineffective,
    /// The request was denied, expired or cancelled, or a person stopped the rule before its last
    /// request.
    NotDone,
}

impl HealingResult {
    /// Returns the name in the column `attempt.result` and in the audit log. Stored incidents spell
    /// `NotDone` differently, so this enum cannot use `names!`.
    pub fn as_str(self) -> &'static str {
        match self {
            HealingResult::Effective => "effective",
            HealingResult::Ineffective => "ineffective",
            HealingResult::NotDone => "not_done",
        }
    }

    pub fn named(name: &str) -> Option<HealingResult> {
        let all = [HealingResult::Effective, HealingResult::Ineffective, HealingResult::NotDone];
        all.into_iter().find(|result| result.as_str() == name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// A verified healing ended the incident.
    Healed { request: RequestId },
    /// Somebody had taken over the incident.
    TakenOver { by: String },
    /// Petrel had notified people about the incident.
    Escalated { to: String },
    /// The alerts resolved without any action.
    Itself,
    /// The last alert expired, so nobody has seen a recovery.
    Expired,
}

/// Milestones of an incident, for statistics such as the time to recover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// When the problem started, according to the first event.
    pub began: Timestamp,
    /// When Petrel received the first event.
    pub detected: Timestamp,
    /// When Petrel submitted the first request.
    pub proposed: Option<Timestamp>,
    /// When the first request was approved.
    pub approved: Option<Timestamp>,
    /// When the first run started.
    pub acted: Option<Timestamp>,
    /// When the incident ended. See [`Incident::recovered_at`].
    pub recovered: Option<Timestamp>,
}

type IncidentResult = Result<Incident, IncidentRefusal>;

impl Healing {
    /// Returns the result for statistics, or `None` while nobody knows it.
    pub fn proven_result(&self) -> Option<HealingResult> {
        self.result.filter(|_| self.awaits.is_none())
    }

    /// Decides whether an unverified fix has helped, if it was waiting for the end of this alert.
    fn record_end_of(&mut self, alert: Fingerprint, now: Timestamp) {
        if self.awaits.take_if(|awaited| awaited.alert == alert).is_some_and(|awaited| now > awaited.until) {
            self.result = Some(HealingResult::Ineffective);
        }
    }

    /// Returns the rule with its request, such as `rule "back", request 1a2b3c4d`.
    pub fn words(&self) -> String {
        match self.has_no_request {
            true => format!("rule \"{}\"", self.rule),
            false => format!("rule \"{}\", request {}", self.rule, self.request.short()),
        }
    }
}

impl Incident {
    /// Lists who has taken over this incident, or the earlier one that it inherits from.
    pub fn taken_by(&self) -> Vec<String> {
        let inherited = self.inheritance.iter().flat_map(|inheritance| &inheritance.taken);
        self.taken.iter().chain(inherited).map(|(person, _)| person.clone()).collect()
    }

    /// Returns the names of the alerts, joined by `+`. With commas, they would read as one sentence.
    pub fn alert_names(&self) -> String {
        let names = self.names.iter().map(String::as_str).collect::<Vec<_>>().join(" + ");
        // Replace backticks, because cards would show the text between them as a command.
        names.replace('`', "'")
    }

    /// `last` is the ended incident from which the new one inherits.
    fn open(id: IncidentId, group: Group, last: Option<Incident>, began: Timestamp, now: Timestamp) -> Self {
        let inheritance = last.and_then(Incident::bequest).filter(|one| one.is_valid(now));
        let times =
            Times { began, detected: now, proposed: None, approved: None, acted: None, recovered: None };
        Incident {
            id,
            group,
            severity: Severity::INFORMATION,
            harm_ended: None,
            problem_since: None,
            alerts: 0,
            active: 0,
            names: BTreeSet::new(),
            later_alerts: Vec::new(),
            taken: None,
            taken_for: None,
            denied: false,
            denial: None,
            inheritance,
            escalated: None,
            healings: Vec::new(),
            end: None,
            times,
        }
    }

    /// Returns what this ended incident passes to the next one of its group.
    fn bequest(self) -> Option<Box<Inheritance>> {
        let ended = self.ended_at()?;
        if self.taken.is_none() && !self.denied {
            return self.inheritance;
        }
        let Incident { taken, taken_for, denied, denial, names, .. } = self;
        let denied_for = denial.map(|denial| denial.seen);
        Some(Box::new(Inheritance { taken, taken_for, denied, denied_for, names, ended }))
    }

    /// Applies a change of an alert that already belongs to this incident. Returns `None` if the
    /// alert belongs to another incident, or no longer counts.
    pub fn apply_change(self, alert: &Alert, change: AlertChange, now: Timestamp) -> Option<Incident> {
        let is_own = self.holds_alerts() && alert.incident == Some(self.id);
        is_own.then(|| self.record_change(alert, change, now))
    }

    /// Applies a change of one alert. The incident ends when no alert is active any more.
    fn record_change(mut self, alert: &Alert, change: AlertChange, now: Timestamp) -> Incident {
        // A decision that does not say what the person saw covers the alerts up to this change.
        if self.taken.is_some() && self.taken_for.is_none() {
            self.taken_for = Some(Seen::of(&self));
        }
        if self.denied && self.denial.is_none() {
            self.record_denial();
        }
        self.severity = self.severity.max(alert.severity);
        match change {
            AlertChange::Began => {
                self.active += 1;
                self.alerts += u64::from(alert.incident != Some(self.id));
                let is_new = self.names.len() < MAX_NAMES && self.names.insert(alert.name.clone());
                if is_new && self.names.len() > 1 {
                    self.later_alerts.push((now, alert.name.clone()));
                }
                if let Some(earlier) = self.inheritance.take_if(|one| one.applies_to(&alert.name, now)) {
                    self.taken = self.taken.or(earlier.taken);
                    self.taken_for = self.taken_for.or(earlier.taken_for);
                    self.denied |= earlier.denied;
                    self.denial = self.denial.or(earlier.denied_for.map(|seen| Denial { seen, healings: 0 }));
                }
                self
            }
            AlertChange::Over | AlertChange::Expired => {
                self.active = self.active.saturating_sub(1);
                self.healings.iter_mut().for_each(|healing| healing.record_end_of(alert.fingerprint, now));
                let mut incident = self.end_if_resolved(now);
                if change == AlertChange::Expired {
                    incident.end = incident.end.and(Some(End::Expired));
                }
                incident
            }
            AlertChange::Again | AlertChange::Worse | AlertChange::Flaps | AlertChange::Stale => self,
        }
    }

    /// Lets the remaining alerts go. Only a running healing still keeps the incident open.
    pub fn record_end_of_harm(mut self, ended: Timestamp, now: Timestamp) -> Incident {
        (self.harm_ended, self.active) = (Some(ended.max(self.times.detected).min(now)), 0);
        for healing in &mut self.healings {
            if let Some(awaited) = healing.awaits {
                healing.record_end_of(awaited.alert, now);
            }
        }
        self.end_if_resolved(now)
    }

    pub fn ended_at(&self) -> Option<Timestamp> {
        self.times.recovered.filter(|_| self.end.is_some())
    }

    /// Returns how a symptom of `cause` has ended for its readers. Its alerts usually resolve before the
    /// fix of the cause is verified, and an ended incident never changes, so this is not stored.
    pub fn end_as_symptom_of(&self, cause: &Incident) -> Option<End> {
        let follows_fix = cause.times.acted.zip(self.recovered_at()).is_some_and(|(fix, end)| fix <= end);
        match (&self.end, &cause.end) {
            (Some(End::Itself), Some(End::Healed { .. })) if follows_fix => cause.end.clone(),
            _ => self.end.clone(),
        }
    }

    /// Returns when the problem was seen to end.
    pub fn recovered_at(&self) -> Option<Timestamp> {
        self.harm_ended.or(self.times.recovered).filter(|_| self.end != Some(End::Expired))
    }

    /// Returns who took over this incident. Ignores a takeover of an earlier incident, or of an
    /// earlier or milder problem, because that person may not know of the present one.
    pub fn attended_by(&self) -> Option<&str> {
        let since = self.problem_since.unwrap_or(self.times.detected);
        let is_worse = self.taken_for.as_ref().is_some_and(|seen| self.severity > seen.severity);
        self.taken.as_ref().filter(|(_, at)| *at >= since && !is_worse).map(|(by, _)| by.as_str())
    }

    /// Returns who took over and when, if that covers this alert.
    pub fn takeover_of(&self, event: &Event) -> Option<&(String, Timestamp)> {
        self.taken.as_ref().filter(|_| self.taken_for.as_ref().is_none_or(|seen| seen.covers(event)))
    }

    /// Whether a denial covers this alert.
    pub fn is_denied_for(&self, event: &Event) -> bool {
        self.denied && self.denial.as_ref().is_none_or(|denial| denial.seen.covers(event))
    }

    /// Whether a takeover or a denial covers this alert, so that rules request nothing for it.
    pub fn is_held_for(&self, event: &Event) -> bool {
        self.takeover_of(event).is_some() || self.is_denied_for(event)
    }

    pub fn has_inherited_denial(&self) -> bool {
        self.denied && self.denial.as_ref().map_or(self.healings.len(), |denial| denial.healings) == 0
    }

    /// Whether a person has denied a fix, and no rule has asked for another one since.
    pub fn is_last_fix_denied(&self) -> bool {
        self.denied && self.denial.as_ref().is_none_or(|denial| denial.healings == self.healings.len())
    }

    pub fn record_denial(&mut self) {
        self.denied = true;
        self.denial = Some(Denial { seen: Seen::of(self), healings: self.healings.len() });
    }

    fn check_not_ended(self) -> IncidentResult {
        if self.end.is_some() { Err(IncidentRefusal::Ended) } else { Ok(self) }
    }

    fn end_if_resolved(mut self, now: Timestamp) -> Incident {
        // A running healing keeps the incident open, because its verification decides how the
        // incident ended.
        let under_way = self.healings.iter().any(|healing| healing.result.is_none());
        if self.active > 0 || under_way {
            return self;
        }
        let healed =
            self.healings.iter().rev().find(|healing| healing.result != Some(HealingResult::NotDone));
        self.end = Some(match (healed, self.attended_by(), &self.escalated) {
            (_, Some(by), _) => End::TakenOver { by: by.to_string() },
            (Some(Healing { request, result: Some(HealingResult::Effective), .. }), ..) => {
                End::Healed { request: *request }
            }
            (_, None, Some(to)) => End::Escalated { to: to.clone() },
            (_, None, None) => End::Itself,
        });
        self.times.recovered = Some(now);
        self
    }

    /// Assigns the incident to a person. Replaces a takeover that does not cover the present problem.
    pub fn take(self, by: &str, now: Timestamp) -> IncidentResult {
        let mut incident = self.check_not_ended()?;
        if let Some(by) = incident.attended_by() {
            return Err(IncidentRefusal::Taken { by: by.to_string() });
        }
        incident.taken = Some((by.to_string(), now));
        incident.taken_for = Some(Seen::of(&incident));
        Ok(incident)
    }

    /// Hands the incident back to the rules.
    pub fn hand_back(self) -> IncidentResult {
        let mut incident = self.check_not_ended()?;
        incident.taken.take().ok_or(IncidentRefusal::NotTaken)?;
        (incident.taken_for, incident.denied, incident.denial) = (None, false, None);
        incident.inheritance = None;
        Ok(incident)
    }

    pub fn record_proposal(self, rule: &str, request: RequestId, now: Timestamp) -> IncidentResult {
        let mut incident = self.check_not_ended()?;
        incident.healings.push(Healing {
            rule: rule.to_string(),
            request,
            asked: now,
            result: None,
            has_no_request: false,
            is_partial: false,
            awaits: None,
        });
        incident.times.proposed.get_or_insert(now);
        Ok(incident)
    }

    pub fn record_approval(self, request: RequestId, now: Timestamp) -> IncidentResult {
        let mut incident = self.check_under_way(request)?;
        incident.times.approved.get_or_insert(now);
        Ok(incident)
    }

    /// Records that the run of this request has started.
    pub fn record_run_start(self, request: RequestId, now: Timestamp) -> IncidentResult {
        let mut incident = self.check_under_way(request)?;
        incident.times.acted.get_or_insert(now);
        Ok(incident)
    }

    /// Records the result of a healing. Ends the incident if no alert is active any more.
    pub fn record_result(self, request: RequestId, result: HealingResult, now: Timestamp) -> IncidentResult {
        let mut incident = self.check_under_way(request)?;
        for healing in incident.healings.iter_mut().filter(|healing| healing.request == request) {
            healing.result = Some(result);
        }
        Ok(incident.end_if_resolved(now))
    }

    fn check_under_way(self, request: RequestId) -> IncidentResult {
        let incident = self.check_not_ended()?;
        if incident.healings.iter().any(|healing| healing.request == request && healing.result.is_none()) {
            return Ok(incident);
        }
        Err(IncidentRefusal::NoHealing)
    }

    pub fn escalate(self, to: &str) -> IncidentResult {
        let mut incident = self.check_not_ended()?;
        incident.escalated = Some(to.to_string());
        Ok(incident)
    }
}

/// Applies a change of an alert to its incident. Returns the alert with the id of its incident, and
/// the incident if it has changed.
///
/// `candidate` is the incident of the alert, or for one that begins that of [`Incident::for_alert`].
/// A new incident gets the id `new_id`. Store both results in the same transaction,
/// otherwise a change could count twice or not at all.
pub fn assign_to_incident(
    alert: Alert,
    change: AlertChange,
    candidate: Option<Incident>,
    group: Group,
    new_id: IncidentId,
    now: Timestamp,
) -> (Alert, Option<Incident>) {
    let (open, ended) = match candidate {
        Some(incident) if incident.end.is_some() => (None, Some(incident)),
        open => (open, None),
    };
    match (change, open) {
        (AlertChange::Stale, _) => (alert, None),
        (AlertChange::Began, open) => {
            let incident = open.unwrap_or_else(|| Incident::open(new_id, group, ended, alert.since, now));
            let incident = incident.record_change(&alert, change, now);
            (Alert { incident: Some(incident.id), ..alert }, Some(incident))
        }
        (_, open) => {
            let incident = open.and_then(|incident| incident.apply_change(&alert, change, now));
            (alert, incident)
        }
    }
}
