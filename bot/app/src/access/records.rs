//! Reads requests, incidents and audit log entries for a person, without those that the person may
//! not read.

use super::{
    guard::{self, Guard},
    page::Page,
};
use crate::App;
use actions::policy::{Policy, Principal};
use jiff::Timestamp;
use ledger::{Entry, EntryFilter, IncidentFilter, LedgerError, RequestFilter, RequestView};
use model::incident::{Handling, Incident};
use model::{Actor, IncidentId, Refusal, Request, RequestId};
use std::collections::BTreeSet;

/// Number of rows per database query if a person may not see all rows of a list.
const BATCH_SIZE: u32 = 200;
/// Maximum number of database queries for one page of a list.
const MAX_BATCHES: usize = 20;
/// Maximum number of incidents to search for a person who may not read all of them.
const MAX_SEARCHED_INCIDENTS: u32 = 2_000;

impl App {
    /// Removes the Kubernetes warning events of a request's run if `who` may not read events.
    pub fn without_hidden_events(
        &self,
        who: &Principal,
        mut view: RequestView,
        now: Timestamp,
    ) -> RequestView {
        let access = guard::warnings(&view);
        if let Some(run) = &mut view.run {
            run.warnings.take_if(|_| self.may_query(who, &access, now).is_err());
        }
        view
    }

    pub async fn view_for(
        &self,
        who: &Principal,
        id: RequestId,
        now: Timestamp,
    ) -> Result<Option<RequestView>, LedgerError> {
        let view = self.ledger.requests().view(id).await?;
        let view = view.filter(|view| self.may_read(who, &Guard::view(view), now));
        Ok(view.map(|view| self.without_hidden_events(who, view, now)))
    }

    /// Returns the requests that `who` may read, newest first.
    pub async fn requests_for(
        &self,
        who: &Principal,
        mut filter: RequestFilter,
        now: Timestamp,
    ) -> Result<Page<Request>, LedgerError> {
        let mut page = Page::new(filter.limit, |request: &Request| request.created_at.as_microsecond());
        for _ in 0..MAX_BATCHES {
            let batch = self.ledger.requests().list(&filter).await?;
            filter.before = batch.last().map(|request| request.created_at);
            let is_visible = |request: &Request| self.may_read(who, &Guard::request(request), now);
            if page.add_batch(batch, filter.limit, is_visible).is_break() {
                break;
            }
            filter.limit = BATCH_SIZE;
        }
        Ok(page)
    }

    pub async fn incident_for(
        &self,
        who: &Principal,
        id: IncidentId,
        now: Timestamp,
    ) -> Result<Option<(Incident, Handling)>, LedgerError> {
        let mut found = self.ledger.incidents().incident(id).await?;
        self.ledger.incidents().credit_fixes_of_causes(found.as_mut_slice()).await?;
        Ok(found.filter(|(incident, _)| self.may_query(who, &guard::incident(&incident.group), now).is_ok()))
    }

    /// Returns the newest incidents that `who` may read.
    pub async fn incidents_for(
        &self,
        who: &Principal,
        filter: IncidentFilter,
        now: Timestamp,
    ) -> Result<Vec<(Incident, Handling)>, LedgerError> {
        let limit = filter.limit;
        let search_limit = if self.may_read_everything(who, now) { limit } else { MAX_SEARCHED_INCIDENTS };
        let search = IncidentFilter { limit: search_limit, ..filter };
        let mut incidents = self.ledger.incidents().find_incidents(&search).await?;
        incidents.retain(|(incident, _)| self.may_query(who, &guard::incident(&incident.group), now).is_ok());
        incidents.truncate(limit as usize);
        self.ledger.incidents().credit_fixes_of_causes(&mut incidents).await?;
        Ok(incidents)
    }

    /// Returns the ids of the requests that need an approval. Checks no permissions, so use
    /// them only for the state of an incident's fix, which all readers of the incident may see.
    pub async fn requests_needing_approval(&self) -> Result<Vec<RequestId>, LedgerError> {
        self.ledger.requests().awaiting().await
    }

    /// Returns the newest requests whose run waits for an answer and that `who` may read.
    pub async fn requests_with_question(
        &self,
        who: &Principal,
        now: Timestamp,
    ) -> Result<Vec<Request>, LedgerError> {
        let asking =
            self.ledger.requests().undecided().await?.into_iter().filter(|view| view.asks().is_some());
        Ok(asking
            .filter(|view| self.may_read(who, &Guard::view(view), now))
            .map(|view| view.request)
            .collect())
    }

    /// Returns the audit log entries that `who` may read, newest first: entries about requests that
    /// they may read, and entries about their own actions.
    pub async fn entries_for(
        &self,
        who: &Principal,
        mut filter: EntryFilter,
        now: Timestamp,
    ) -> Result<Page<Entry>, LedgerError> {
        let mut page = Page::new(filter.limit, |entry: &Entry| entry.id);
        let may_read_all = self.may_read_everything(who, now);
        for _ in 0..MAX_BATCHES {
            let batch = self.ledger.audit().entries(&filter).await?;
            filter.before = batch.last().map(|entry| entry.id);
            let readable = if may_read_all {
                BTreeSet::new()
            } else {
                self.readable_requests_of(who, &batch, now).await?
            };
            let policy = self.policy.current();
            let is_visible = |entry: &Entry| {
                may_read_all
                    || entry
                        .request
                        .map_or_else(|| is_caused_by(entry, who, &policy), |id| readable.contains(&id))
            };
            if page.add_batch(batch, filter.limit, is_visible).is_break() {
                break;
            }
            filter.limit = BATCH_SIZE;
        }
        Ok(page)
    }

    /// Returns the requests that the entries are about and that `who` may read.
    async fn readable_requests_of(
        &self,
        who: &Principal,
        entries: &[Entry],
        now: Timestamp,
    ) -> Result<BTreeSet<RequestId>, LedgerError> {
        let ids: BTreeSet<RequestId> = entries.iter().filter_map(|entry| entry.request).collect();
        let filter = RequestFilter {
            ids: Some(ids.into_iter().collect()),
            limit: entries.len() as u32,
            ..RequestFilter::default()
        };
        let mut requests = self.ledger.requests().list(&filter).await?;
        requests.retain(|request| self.may_read(who, &Guard::request(request), now));
        Ok(requests.iter().map(|request| request.id).collect())
    }

    /// Returns why a vote or cancellation was refused. Says "no such request" to a person who may
    /// not read the request.
    pub async fn refusal_for(
        &self,
        actor: &Actor,
        request: RequestId,
        refusal: Refusal,
        now: Timestamp,
    ) -> Result<Refusal, LedgerError> {
        let Some(who) = self.gate.who(actor).await? else { return Ok(refusal) };
        let readable = self.view_for(&who, request, now).await?.is_some();
        Ok(if readable { refusal } else { Refusal::NoSuchRequest })
    }
}

/// Whether `who` caused an audit log entry. An alert's entries belong to nobody.
fn is_caused_by(entry: &Entry, who: &Principal, policy: &Policy) -> bool {
    let actor = entry.actor.parse::<Actor>().ok().filter(|actor| !actor.is_alert());
    actor.and_then(|actor| policy.who(&actor)).is_some_and(|author| author.person == who.person)
}
