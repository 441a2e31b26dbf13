//! Names the conflicts of listed requests, as far as a person may read the other requests.

use super::guard::Guard;
use crate::App;
use actions::policy::Principal;
use jiff::Timestamp;
use ledger::{LedgerError, RequestFilter};
use model::{Request, RequestId};
use std::collections::HashMap;

/// Returns true if people can still do something about two requests for the same fields: one of them
/// can run, and the other can too, or has succeeded.
pub fn is_open_conflict(one: &Request, other: &Request, now: Timestamp) -> bool {
    let is_open = |one: &Request| !one.state.is_final() && one.expires_at.is_none_or(|at| at > now);
    let counts = |one: &Request| is_open(one) || one.state.is_carried_out();
    counts(one) && counts(other) && (is_open(one) || is_open(other))
}

/// For each request with a conflict: the newest other request in words, and what its readers need.
#[derive(Default)]
pub struct Conflicts(HashMap<RequestId, (String, Guard)>);

impl Conflicts {
    /// Adds the conflict of a request to its text in a list.
    pub fn added_to(&self, request: RequestId, text: String) -> String {
        match self.0.get(&request) {
            Some((other, _)) => format!("{text}. Conflict with {other}"),
            None => text,
        }
    }

    pub fn guard(&self, request: RequestId) -> Guard {
        self.0.get(&request).map(|(_, guard)| guard.clone()).unwrap_or_default()
    }
}

impl App {
    pub async fn conflicts_for(
        &self,
        who: &Principal,
        requests: &[&Request],
        now: Timestamp,
    ) -> Result<Conflicts, LedgerError> {
        let own: HashMap<RequestId, &Request> =
            requests.iter().map(|request| (request.id, *request)).collect();
        let pairs = self.ledger.requests().conflicts(&Vec::from_iter(own.keys().copied())).await?;
        let mut found = Conflicts::default();
        if pairs.is_empty() {
            return Ok(found);
        }
        let ids = Vec::from_iter(pairs.iter().map(|(_, other)| *other));
        let filter = RequestFilter { limit: ids.len() as u32, ids: Some(ids), ..RequestFilter::default() };
        let others = self.ledger.requests().list(&filter).await?;
        let others: HashMap<RequestId, &Request> = others.iter().map(|other| (other.id, other)).collect();
        for (id, other) in pairs {
            let Some(other) = others.get(&other).filter(|other| is_open_conflict(own[&id], other, now))
            else {
                continue;
            };
            let guard = Guard::request(other);
            let by = if other.ask.actor.is_alert() { "Petrel" } else { other.ask.person.0.as_str() };
            found.0.entry(id).or_insert_with(|| match self.may_read(who, &guard, now) {
                true => (format!("request {} by {by}", other.id.short()), guard),
                false => ("another request".into(), Guard::default()),
            });
        }
        Ok(found)
    }
}
