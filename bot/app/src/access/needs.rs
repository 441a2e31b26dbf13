//! Finds what needs a person's attention now: the list of the command `waiting` and the console's
//! counter.

use super::guard::{self, Guard};
use super::incidents::IncidentList;
use crate::App;
use actions::policy::{IncidentAction, Principal};
use jiff::{SignedDuration, Timestamp};
use ledger::{IncidentFilter, LedgerError, RequestView};
use model::event::Severity;
use model::incident::{Handling, Incident, Silence};
use model::{Decision, QuestionKind, Quorum, Request, RequestId, RequestState};
use std::{cmp::Reverse, collections::HashMap};

/// Requesters see their unapproved request in the list this long before it expires.
const SOON: SignedDuration = SignedDuration::from_mins(10);
const MAX_ITEMS: u32 = 200;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AttentionItems {
    /// Requests that the person can approve or deny.
    pub approvals: Vec<Request>,
    /// Started requests that need a decision other than an approval, such as whether to retry a
    /// failed step.
    pub questions: Vec<Request>,
    /// Incidents that neither a rule nor a person is handling.
    pub incidents: Vec<Incident>,
    /// Number of further open incidents that Petrel has not checked. None is more severe than one
    /// in `incidents`.
    pub unchecked: usize,
    /// The person's own requests that expire soon without an approval.
    pub expiring: Vec<Request>,
    /// Open incidents that the person has taken over.
    pub taken: Vec<Incident>,
}

impl AttentionItems {
    /// Splits `incidents` into the critical ones, which come before all requests, and the others.
    pub fn critical_and_other_incidents(&self) -> (&[Incident], &[Incident]) {
        self.incidents.split_at(self.incidents.partition_point(|one| one.severity == Severity::CRITICAL))
    }

    /// Counts what waits for the person. Leaves out the incidents that they already handle.
    pub fn count(&self) -> usize {
        self.approvals.len() + self.questions.len() + self.incidents.len() + self.expiring.len()
    }
}

impl App {
    /// Returns what needs the attention of `who` now. Each list begins with the most severe incidents
    /// or their fixes, and has the newest first otherwise.
    pub async fn needs(&self, who: &Principal, now: Timestamp) -> Result<AttentionItems, LedgerError> {
        let policy = self.policy.current();
        let filter = IncidentFilter { open: true, limit: MAX_ITEMS, ..IncidentFilter::default() };
        let open = self.worst_incidents_for(who, filter, 1, now).await?;
        let fixes: HashMap<RequestId, Severity> = open
            .rows
            .iter()
            .filter_map(|(incident, handling)| Some((handling.request?, incident.severity)))
            .collect();
        let mut needs = self.incident_needs(who, open, now).await?;
        for view in self.ledger.requests().undecided().await? {
            let is_own = view.request.ask.person == who.person;
            // Skip the person's own request if the policy no longer lets them read it.
            if is_own && !self.may_read(who, &Guard::request(&view.request), now) {
                continue;
            }
            let may_vote = |quorum: &Quorum| policy.may_vote(who, &view.request.ask.person, quorum).is_ok();
            let list = match (wanted_votes(&view, now), &view.request.decision) {
                (Some(_), _) if is_own && expires_soon(&view.request, now) => &mut needs.expiring,
                (Some(quorum), _) if !is_own && may_vote(quorum) && !has_voted(&view, who) => {
                    &mut needs.approvals
                }
                (Some(_), _) => continue,
                (None, _) if view.asks().is_none() => continue,
                (None, _) if is_own => &mut needs.questions,
                (None, Decision::Needs { quorum, .. }) if may_vote(quorum) => &mut needs.questions,
                (None, _) => continue,
            };
            list.push(view.request);
        }
        needs.approvals.sort_by_key(|request| Reverse(fixes.get(&request.id)));
        Ok(needs)
    }

    /// Returns only the incidents: the unattended ones, and those that `who` has taken over.
    async fn incident_needs(
        &self,
        who: &Principal,
        open: IncidentList,
        now: Timestamp,
    ) -> Result<AttentionItems, LedgerError> {
        let silences = self.ledger.incidents().silences(now).await?;
        let may_take = |incident: &Incident| {
            let access = guard::incident(&incident.group);
            self.may_act_on_incident(IncidentAction::Take, who, &access, now).is_ok()
        };
        let mut needs = AttentionItems { unchecked: open.more, ..AttentionItems::default() };
        let causes = open.rows.iter().filter(|(incident, _)| may_take(incident));
        let causes: HashMap<_, _> = causes.map(|(incident, _)| (incident.id, incident.severity)).collect();
        for (incident, handling) in open.rows {
            // The incident of a cause stands for its symptoms, unless they are worse.
            let cause = handling.parent().and_then(|parent| causes.get(&parent));
            let is_covered =
                incident.escalated.is_none() && cause.is_some_and(|worst| *worst >= incident.severity);
            // After Petrel has checked the rules, the incident has a running rule, a note or a stop
            // reason.
            let rules_were_checked =
                handling.execution.is_some() || handling.note.is_some() || handling.stop_reason.is_some();
            let needs_person = rules_were_checked && is_unattended(&incident, &handling, &silences, now);
            if needs_person && !is_covered && may_take(&incident) {
                needs.incidents.push(incident);
            } else if incident.attended_by() == Some(&who.person.0) {
                needs.taken.push(incident);
            }
        }
        Ok(needs)
    }
}

/// Whether an active incident has neither a running rule nor a person who has taken it over.
/// A rule that cannot plan its step does not count as running.
fn is_unattended(incident: &Incident, handling: &Handling, silences: &[Silence], now: Timestamp) -> bool {
    incident.active > 0
        && incident.attended_by().is_none()
        && handling.execution.as_ref().is_none_or(|execution| execution.retrying_since.is_some())
        && Silence::of_incident(silences, incident, handling, now).is_none()
}

/// Returns the approvals that a request needs now, before its start or in the middle of its run.
pub fn wanted_votes(view: &RequestView, now: Timestamp) -> Option<&Quorum> {
    let request = &view.request;
    match (&request.decision, view.asks().map(|asked| &asked.asks)) {
        (Decision::Needs { quorum, .. }, _) if request.state == RequestState::Awaiting => {
            request.expires_at.is_none_or(|at| at > now).then_some(quorum)
        }
        (_, Some(QuestionKind::Approval { quorum, .. })) if !quorum.groups.is_empty() => Some(quorum),
        _ => None,
    }
}

fn has_voted(view: &RequestView, who: &Principal) -> bool {
    let is_before_start = view.request.state == RequestState::Awaiting;
    is_before_start && view.votes.iter().any(|vote| vote.person == who.person)
}

fn expires_soon(request: &Request, now: Timestamp) -> bool {
    request.expires_at.is_some_and(|at| now.duration_until(at) <= SOON)
}
