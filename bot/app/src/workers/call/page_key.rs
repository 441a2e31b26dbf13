//! Chooses the key of a page. The paging service merges events with one key, so the keys bound how
//! often people are paged.

use jiff::{SignedDuration, Timestamp};
use ledger::{DueCall, RecentPage};
use model::IncidentId;
use model::incident::Storm;

/// The period of [`CEILING`]. A shared page also takes new incidents for this long: its reader may
/// have acknowledged it, so a later incident needs a new one.
pub const WINDOW: SignedDuration = SignedDuration::from_mins(1);
/// Maximum number of incidents that get their own page within [`WINDOW`].
const CEILING: usize = 10;

const OWN: &str = "petrel-incident-";
/// Shared by critical incidents beyond the ceiling. The cluster and a time follow.
const CRITICAL: &str = "petrel-critical-";
/// Shared by other incidents, beyond the ceiling or in an alert storm. The cluster and a time follow.
const LESSER: &str = "petrel-storm-";

/// An incident that needs a page.
pub struct Unpaged<'a> {
    /// The incident itself, or that of its cause.
    pub owner: IncidentId,
    pub cluster: &'a str,
    pub is_critical: bool,
    pub storm: Storm,
    /// The key of the last attempt, and whether the service has accepted it.
    pub sent: Option<(&'a str, bool)>,
}

pub fn last_attempt(due: &DueCall) -> Option<(&str, bool)> {
    due.sent.as_deref().map(|key| (key, due.page == due.sent))
}

pub fn choose(unpaged: &Unpaged, recent: &[RecentPage], now: Timestamp) -> String {
    let Unpaged { owner, cluster, is_critical, storm, sent } = *unpaged;
    let own = format!("{OWN}{owner}");
    match (sent, storm) {
        // Reuse the key of an earlier attempt, so that the service does not page people twice.
        (Some((key, is_accepted)), _)
            if !is_critical || key == own || key.starts_with(CRITICAL) && !is_accepted =>
        {
            return key.into();
        }
        (None, Storm::Rages { since, .. }) if !is_critical => {
            return format!("{LESSER}{cluster}-{}", since.as_second());
        }
        _ => {}
    }
    let own_pages = recent.iter().filter(|page| page.key.starts_with(OWN)).count();
    if own_pages < CEILING || recent.iter().any(|page| page.key == own) {
        return own;
    }
    let prefix = if is_critical { CRITICAL } else { LESSER };
    let starts = recent.iter().filter_map(|page| start(&page.key, prefix, cluster));
    let current = starts.filter(|start| is_current(*start, now)).max();
    format!("{prefix}{cluster}-{}", current.unwrap_or(now.as_second()))
}

/// Whether the key is that of a shared page which has just reached people, and so needs no event.
pub fn has_just_paged(key: &str, cluster: &str, recent: &[RecentPage], now: Timestamp) -> bool {
    shared_since(key, cluster).is_some_and(|start| is_current(start, now))
        && recent.iter().any(|page| page.key == key && page.is_accepted)
}

pub fn is_shared(key: &str) -> bool {
    !key.starts_with(OWN)
}

pub fn covers_critical(key: &str) -> bool {
    !key.starts_with(LESSER)
}

/// Whether [`choose`] can have made this key for the incident.
pub fn is_possible(key: &str, incident: IncidentId, cluster: &str) -> bool {
    key == format!("{OWN}{incident}") || shared_since(key, cluster).is_some()
}

fn shared_since(key: &str, cluster: &str) -> Option<i64> {
    [CRITICAL, LESSER].into_iter().find_map(|prefix| start(key, prefix, cluster))
}

/// Returns the Unix time at the end of a shared key.
fn start(key: &str, prefix: &str, cluster: &str) -> Option<i64> {
    let time = key.strip_prefix(prefix)?.strip_prefix(cluster)?.strip_prefix('-')?;
    time.parse::<u64>().ok()?.try_into().ok()
}

fn is_current(start: i64, now: Timestamp) -> bool {
    (now.as_second() - start).abs() < WINDOW.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::constant(1_000, 0);

    fn critical() -> Unpaged<'static> {
        Unpaged {
            owner: IncidentId::new(),
            cluster: "prod",
            is_critical: true,
            storm: Storm::Calm,
            sent: None,
        }
    }

    fn recent(own: usize, shared: &[&str]) -> Vec<RecentPage> {
        let own = (0..own).map(|_| format!("{OWN}{}", IncidentId::new()));
        let keys = own.chain(shared.iter().map(ToString::to_string));
        keys.map(|key| RecentPage { key, is_accepted: true }).collect()
    }

    #[test]
    fn beyond_the_ceiling_incidents_share_a_page_that_is_at_most_a_minute_old() {
        assert!(!is_shared(&choose(&critical(), &recent(9, &[]), NOW)));
        for (shared, expected) in [
            ("petrel-critical-prod-941", "petrel-critical-prod-941"),
            ("petrel-critical-prod-940", "petrel-critical-prod-1000"),
            ("petrel-critical-stage-990", "petrel-critical-prod-1000"),
            ("petrel-storm-prod-990", "petrel-critical-prod-1000"),
        ] {
            assert_eq!(choose(&critical(), &recent(10, &[shared]), NOW), expected);
        }
        let warning = Unpaged { is_critical: false, ..critical() };
        assert!(!covers_critical(&choose(&warning, &recent(10, &["petrel-critical-prod-990"]), NOW)));
    }

    #[test]
    fn a_retry_keeps_its_key_and_a_later_page_gets_a_new_one() {
        let after =
            |is_accepted| Unpaged { sent: Some(("petrel-critical-prod-1", is_accepted)), ..critical() };
        assert_eq!(choose(&after(false), &[], NOW), "petrel-critical-prod-1");
        assert!(!is_shared(&choose(&after(true), &[], NOW)));
    }

    #[test]
    fn an_incident_can_have_only_its_key_and_the_shared_ones_of_its_cluster() {
        let id = IncidentId::new();
        let own = format!("petrel-incident-{id}");
        for key in [own.as_str(), "petrel-storm-prod-1700000000", "petrel-critical-prod-1700000000"] {
            assert!(is_possible(key, id, "prod"), "{key}");
        }
        let other = format!("petrel-incident-{}", IncidentId::new());
        for key in [other.as_str(), "petrel-storm-prod-2-1700000000", "petrel-storm-prod-", "database-down"] {
            assert!(!is_possible(key, id, "prod"), "{key}");
        }
    }
}
