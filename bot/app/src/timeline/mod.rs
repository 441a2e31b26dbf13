//! The timeline of a workload, node, namespace or cluster: all changes, incidents, and important
//! Kubernetes events.

mod changes;
mod events;
mod line;
mod subject;
mod symptoms;
mod verdicts;

pub use line::TimelineLine;
pub use subject::{TimelineObject, TimelineSubject};

use crate::App;
use crate::cards::draw;
use actions::policy::{Access, Principal};
use changes::{SHOWN_STATES, read_changes};
use jiff::{SignedDuration, Timestamp};
use ledger::{Ledger, LedgerError, RequestFilter};
use model::incident::Incident;
use model::{Request, RequestId, RequestState, Target};
use symptoms::read_symptoms;
use verdicts::read_verdicts;

/// Maximum number of lines in a timeline.
const MAX_LINES: usize = 50;
/// How far before an incident's start its card looks for changes.
const CARD_LOOKBACK: SignedDuration = SignedDuration::from_hours(1);
/// An incident's card shows at most this many changes from before the incident, and as many since.
const MAX_ON_CARD: usize = 3;
/// Maximum number of requests that Petrel searches for the manual fixes of an incident.
const MAX_MANUAL_FIXES: u32 = 20;

impl App {
    /// Returns the parts of the timeline that this person may read, newest first.
    pub async fn timeline_for(
        &self,
        who: &Principal,
        subject: &TimelineSubject,
        since: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<TimelineLine>, LedgerError> {
        let impersonates = self.may_impersonate(&subject.cluster);
        // Lines about the nodes of a hidden workload would reveal where it runs.
        let with_dependencies = match (subject.namespace.as_deref(), &subject.object) {
            (namespace @ Some(_), Some(TimelineObject { kind, name })) => {
                self.may_query(who, &Access::describe(&subject.target(kind, name)), now).is_ok()
                    && (!impersonates
                        || self.may_get(who, &subject.cluster, kind, namespace, name, now).await)
            }
            _ => true,
        };
        let (changes, symptoms, verdicts) = futures::try_join!(
            read_changes(&self.ledger, subject, with_dependencies, since, now),
            read_symptoms(&self.ledger, subject, since),
            read_verdicts(&self.ledger, subject, since)
        )?;
        let mut all = [changes, symptoms, verdicts].concat();
        all.retain(|line| self.may_read(who, &line.guard, now));
        all.sort_by_key(|line| std::cmp::Reverse(line.at));
        if impersonates
            && all.iter().any(TimelineLine::is_log)
            && !self.cluster_shows_logs(who, &subject.cluster, subject.namespace.as_deref()).await
        {
            all.retain(|line| !line.is_log());
        }
        let mut shown = Vec::new();
        for mut line in all {
            if let Some(Target { cluster, namespace, kind, name, .. }) = &line.object
                && impersonates
                && !self.may_get(who, cluster, kind, namespace.as_deref(), name, now).await
            {
                continue;
            }
            if let Some((id, by)) = line.request.zip(line.by.as_mut()) {
                *by = self.with_approvers(by, id).await?;
            }
            shown.push(line);
            if shown.len() == MAX_LINES {
                break;
            }
        }
        Ok(shown)
    }

    /// Returns the changes shortly before an incident, newest first. Returns an empty list if any
    /// change around the incident is hidden from `who`. Cards do the same with `Guard::past`.
    pub async fn changes_before_for(
        &self,
        who: &Principal,
        incident: &Incident,
        now: Timestamp,
    ) -> Result<Vec<TimelineLine>, LedgerError> {
        let (before, since) = changes_around_incident(&self.ledger, incident, now).await?;
        let may_read = |access: &Access| self.may_query(who, access, now).is_ok();
        let is_readable = before.iter().chain(&since).all(|line| line.guard.needs.iter().all(may_read));
        Ok(if is_readable { before } else { Vec::new() })
    }

    /// Adds the approvers of a request to the name of its requester: `healer, approved by ann`.
    pub async fn with_approvers(&self, requester: &str, id: RequestId) -> Result<String, LedgerError> {
        let approvers = self.ledger.requests().listed_view(id).await?.as_ref().and_then(draw::approved_by);
        Ok(approvers.map_or(requester.into(), |names| format!("{requester}, approved by {names}")))
    }
}

/// Returns two lists of the newest changes: from the hour before an incident, and since its start.
/// Omits fixes by rules, which the incident's card shows elsewhere.
pub async fn changes_around_incident(
    ledger: &Ledger,
    incident: &Incident,
    now: Timestamp,
) -> Result<(Vec<TimelineLine>, Vec<TimelineLine>), LedgerError> {
    let Some(subject) = TimelineSubject::of_incident(&incident.group) else {
        return Ok((Vec::new(), Vec::new()));
    };
    let (began, ended) = (incident.times.began, incident.ended_at().unwrap_or(Timestamp::MAX));
    let mut found = read_changes(ledger, &subject, true, began - CARD_LOOKBACK, now).await?;
    let is_fix = |line: &TimelineLine| incident.healings.iter().any(|one| Some(one.request) == line.request);
    found.retain(|line| line.at <= ended && !line.is_pending && !line.is_report && !is_fix(line));
    found.sort_by_key(|line| std::cmp::Reverse(line.at));
    let (mut before, mut since): (Vec<_>, Vec<_>) = found.into_iter().partition(|line| line.at <= began);
    before.truncate(MAX_ON_CARD);
    since.truncate(MAX_ON_CARD);
    Ok((before, since))
}

/// Returns the requests for the object of an incident while it was open, newest first. Omits fixes
/// by rules, drills, dry runs and refused requests.
pub async fn manual_fixes(ledger: &Ledger, incident: &Incident) -> Result<Vec<Request>, LedgerError> {
    let subject = TimelineSubject::of_incident(&incident.group);
    let Some((subject, TimelineObject { kind, name })) =
        subject.as_ref().and_then(|one| Some((one, one.object.as_ref()?)))
    else {
        return Ok(Vec::new());
    };
    let not_run = [RequestState::Denied, RequestState::Expired, RequestState::Cancelled];
    let filter = RequestFilter {
        states: [SHOWN_STATES, &not_run].concat(),
        targets: vec![subject.target(kind, name).key()],
        before: incident.ended_at(),
        limit: MAX_MANUAL_FIXES,
        ..RequestFilter::default()
    };
    let mut requests = ledger.requests().list(&filter).await?;
    requests.retain(|request| {
        request.created_at >= incident.times.began
            && !request.plan.is_drill()
            && incident.healings.iter().all(|healing| healing.request != request.id)
    });
    Ok(requests)
}
