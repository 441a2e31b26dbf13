//! Decides from the inventory which disks are unused. `volumes`, `cost` and `release-volumes` share
//! this answer.

pub use cluster::claims::USERS;

use cluster::claims::names_of;
use cluster::views::core::{PersistentVolume, PersistentVolumeClaim};
use cluster::views::{OfKind, typed};
use jiff::{SignedDuration, Timestamp};
use ledger::{ClaimUser, InventoryFilter, Ledger, LedgerError};
use model::KnownObject;
use serde_json::Value;
use std::collections::BTreeMap;

/// How long a disk must be idle to count as unused, unless people ask for less.
pub const USUAL_IDLE_TIME: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Maximum number of objects to read from the inventory.
pub const MAX_OBJECTS: u32 = 100_000;

/// The disk of a PersistentVolumeClaim, or a released disk whose claim was deleted.
#[derive(Clone, Debug, PartialEq)]
pub struct Disk<'a> {
    /// The claim, or the PersistentVolume if its claim was deleted.
    pub object: &'a KnownObject,
    /// The name of the PersistentVolume.
    pub name: &'a str,
    /// The claim, such as `shop/data-0`. If the disk is released, the claim no longer exists.
    pub claim: String,
    /// What can use the disk, or has used it last, such as `StatefulSet/db`.
    pub user: Option<&'a str>,
    /// Since when Petrel knows of no use. `None` if something can use the disk again.
    pub idle_since: Option<Timestamp>,
}

impl Disk<'_> {
    pub fn has_claim(&self) -> bool {
        self.object.kind == PersistentVolumeClaim::KIND
    }

    pub fn is_idle_for(&self, time: SignedDuration, now: Timestamp) -> bool {
        self.idle_since.is_some_and(|since| idle_time(since, now) >= time)
    }
}

pub fn idle_time(since: Timestamp, now: Timestamp) -> SignedDuration {
    now.duration_since(since).max(SignedDuration::ZERO)
}

/// Returns when a volume lost its claim, if Kubernetes reports that.
pub fn released_at(volume: &Value) -> Option<Timestamp> {
    let status = typed::<PersistentVolume>(volume).status?;
    let is_released = status.phase.as_deref() == Some("Released");
    Some(status.last_phase_transition_time.filter(|_| is_released)?.0)
}

/// Selects the objects for [`disks`].
pub fn filter(clusters: &[String]) -> InventoryFilter {
    InventoryFilter {
        clusters: clusters.to_vec(),
        kinds: [PersistentVolume::KIND, PersistentVolumeClaim::KIND].map(String::from).to_vec(),
        limit: MAX_OBJECTS,
        ..InventoryFilter::default()
    }
}

/// Lists each disk once.
pub fn disks<'a>(objects: &'a [KnownObject], users: &'a [ClaimUser]) -> Vec<Disk<'a>> {
    let mut known: BTreeMap<(&str, String), &ClaimUser> = BTreeMap::new();
    for user in users {
        let claim = format!("{}/{}", user.namespace, user.claim);
        let newest = known.entry((user.cluster.as_str(), claim)).or_insert(user);
        if user.until.is_none() {
            *newest = user;
        }
    }
    let disk = |object: &'a KnownObject| {
        let (details, is_claim) = (&object.details, object.kind == PersistentVolumeClaim::KIND);
        // A bound volume is listed through its claim. A pending claim can name any volume.
        let phase = if is_claim { "Bound" } else { "Released" };
        let other = details.bound_to.as_ref().filter(|_| details.phase.as_deref() == Some(phase))?;
        let own = format!("{}/{}", object.namespace.as_deref().unwrap_or_default(), object.name);
        let (name, claim) = if is_claim { (other, own) } else { (&object.name, other.clone()) };
        let found = names_of(&claim).filter_map(|name| known.get(&(object.cluster.as_str(), name)).copied());
        let user = found.min_by_key(|user| user.until.is_some());
        let idle_since = match user.map(|user| user.until) {
            // No claim can bind a released volume.
            _ if !is_claim => Some(details.released_at.unwrap_or(object.changed_at)),
            _ if object.owner.is_some() => None,
            // The last pod can be older than a claim with a reused name.
            Some(until) => until.map(|until| until.max(object.changed_at)),
            None => Some(object.changed_at),
        };
        let user = user.map(|user| user.owner.as_str()).or(object.owner.as_deref());
        Some(Disk { object, name, claim, user, idle_since })
    };
    objects.iter().filter_map(disk).collect()
}

/// Returns since when the disks of a cluster are idle, by the name of their volume. Is empty while
/// the inventory may miss a use.
pub async fn idle_disks(
    ledger: &Ledger,
    cluster: &str,
    now: Timestamp,
) -> Result<BTreeMap<String, Timestamp>, LedgerError> {
    let (clusters, resources) = ([cluster.to_string()], USERS.map(|resource| resource.1));
    if !ledger.inventory().is_current(cluster, &resources, now).await? {
        return Ok(BTreeMap::new());
    }
    let objects = ledger.inventory().list(&filter(&clusters)).await?;
    let users = ledger.inventory().claim_users(&clusters).await?;
    Ok(disks(&objects, &users)
        .into_iter()
        .filter_map(|one| Some((one.name.to_string(), one.idle_since?)))
        .collect())
}
