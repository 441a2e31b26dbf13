//! Lists of incidents for a person: the worst first, and never cut off without saying so.

use super::guard;
use crate::App;
use actions::policy::Principal;
use jiff::Timestamp;
use ledger::{IncidentFilter, LedgerError};
use model::incident::{Group, Handling, Incident};
use std::collections::BTreeMap;

/// Number of ended incidents to search beyond the requested page.
const LOOK_AHEAD: u32 = 2_000;

/// One page of incidents, in the order of [`ledger::Incidents::rank_incidents`].
#[derive(Debug, Default)]
pub struct IncidentList {
    pub rows: Vec<(Incident, Handling)>,
    /// Number of incidents on later pages that the person may read.
    pub more: usize,
    /// Whether Petrel has not counted all ended incidents, so that `more` can be too low.
    pub may_have_more: bool,
}

impl IncidentList {
    /// Returns a text such as `18 more`, or `None` on the last page.
    pub fn more_text(&self) -> Option<String> {
        let plus = if self.may_have_more { "+" } else { "" };
        (self.more > 0).then(|| format!("{}{plus} more", self.more))
    }
}

impl App {
    /// Returns a page of the incidents that `who` may read. A page has `filter.limit` rows, and the
    /// first page has the number 1.
    pub async fn worst_incidents_for(
        &self,
        who: &Principal,
        filter: IncidentFilter,
        page: u32,
        now: Timestamp,
    ) -> Result<IncidentList, LedgerError> {
        let (size, skipped) = (filter.limit, filter.limit.saturating_mul(page.saturating_sub(1)));
        let search =
            IncidentFilter { limit: skipped.saturating_add(size).saturating_add(LOOK_AHEAD), ..filter };
        let mut ranked = self.ledger.incidents().rank_incidents(&search).await?;
        let may_have_more = !search.open && ranked.len() >= search.limit as usize;
        // Thousands of incidents need only a few different permissions.
        let mut answers = BTreeMap::new();
        let mut may_read = |group: &Group| {
            let answer = answers.entry(guard::incident(group));
            *answer.or_insert_with_key(|access| self.may_query(who, access, now).is_ok())
        };
        ranked.retain(|(_, group)| may_read(group));
        let rest = ranked.get(skipped as usize..).unwrap_or_default();
        let ids: Vec<_> = rest.iter().take(size as usize).map(|(id, _)| *id).collect();
        let mut rows = self.ledger.incidents().incidents_with(&ids).await?;
        // The ranking is not signed, so check the permissions again.
        rows.retain(|(incident, _)| may_read(&incident.group));
        self.ledger.incidents().credit_fixes_of_causes(&mut rows).await?;
        Ok(IncidentList { rows, more: rest.len() - ids.len(), may_have_more })
    }
}
