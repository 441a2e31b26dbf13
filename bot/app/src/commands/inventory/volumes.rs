//! The command `volumes` lists the persistent volumes of all clusters. For each volume, it shows
//! the cost, and the workload that uses it or used it last.

use super::find::link;
use crate::App;
use crate::access::{Guard, guard};
use crate::access::{inventory::access, permission};
use crate::cards::note::InventoryNote;
use crate::cards::{Card, CardField, Table, Tone};
use crate::commands::grammar::{CLUSTER, NAMESPACE, OwnLine};
use crate::commands::reply::{Caller, CommandResult, Reply};
use crate::settings::Prices;
use crate::shown::Shown;
use actions::policy::{Access, Scope};
use actions::volumes::{Disk, USERS, USUAL_IDLE_TIME, disks, filter};
use connect::metric::amount;
use jiff::{SignedDuration, Timestamp};
use ledger::{ClaimUser, InventoryFilter, LedgerError};
use model::KnownObject;
use std::collections::{BTreeMap, BTreeSet};
use text::duration::show;

const MAX_ROWS: usize = 50;

/// A disk with its cost per month.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Volume<'a> {
    disk: Disk<'a>,
    /// True if the disk has been idle for long enough.
    pub is_unused: bool,
    pub cost: f64,
}

impl<'a> std::ops::Deref for Volume<'a> {
    type Target = Disk<'a>;

    fn deref(&self) -> &Disk<'a> {
        &self.disk
    }
}

impl Volume<'_> {
    pub fn namespace(&self) -> &str {
        self.claim.split('/').next().unwrap_or_default()
    }

    /// Returns the permission to see a volume's claim and the workload that uses it. The claim's
    /// namespace decides, because a PersistentVolume has none.
    pub fn access(&self) -> Access {
        let (cluster, scope) = (self.object.cluster.clone(), Scope::of(Some(self.namespace())));
        Access { query: permission::GET.into(), cluster, scope }
    }
}

pub async fn list(app: &App, caller: &Caller, command: &OwnLine) -> CommandResult {
    let (clusters, mut notes, guard) = clusters(app, caller, command.text(CLUSTER)).await?;
    if clusters.is_empty() {
        return Ok(Reply::public(no_cluster_card(&notes, guard)));
    }
    let objects = objects(app, caller, filter(&clusters), &mut notes).await?;
    let users = app.ledger.inventory().claim_users(&clusters).await?;
    let asked = command.matches.get_one::<SignedDuration>("idle").copied();
    let idle = asked.unwrap_or(USUAL_IDLE_TIME);
    let mut all = volumes(&objects, &users, &app.config.prices, idle, caller.now);
    all.retain(|one| app.may_query(&caller.who, &one.access(), caller.now).is_ok());
    if let Some(namespace) = command.text(NAMESPACE) {
        all.retain(|one| one.namespace() == namespace);
    }
    let is_orphaned = command.matches.get_flag("orphaned") || asked.is_some();
    let card = card(all, is_orphaned.then_some(idle), notes, &app.config.prices);
    Ok(Reply::public(Card { guard: Guard::all([guard, card.guard.clone()]), ..card }))
}

/// Returns the clusters whose volumes the caller may see, notes about missing data, and the guard
/// for the clusters' names. Omits clusters whose pods or workloads Petrel cannot watch, because
/// used volumes would look idle.
pub async fn clusters(
    app: &App,
    caller: &Caller,
    named: Option<&str>,
) -> Result<(Vec<String>, Vec<InventoryNote>, Guard), LedgerError> {
    let mut clusters = app.clusters_for(&caller.who, caller.now).listed;
    clusters.retain(|name| named.is_none_or(|named| named == name));
    let mut notes = app.inventory_notes(&clusters, caller.now).await?;
    let guard = Guard::all(clusters.iter().map(|name| guard::cluster(name).into()));
    let watched = app.ledger.inventory().watched_clusters().await?;
    let can_use_claims = |resource: &String| USERS.iter().any(|user| user.1 == resource.as_str());
    clusters.retain(|name| {
        let Some(one) = watched.iter().find(|one| one.cluster == *name) else { return false };
        let lacks_users = one.missing.iter().any(can_use_claims);
        if lacks_users {
            notes.push(InventoryNote::UnknownVolumeUsers { cluster: name.clone() });
        }
        !lacks_users
    });
    Ok((clusters, notes, guard))
}

/// Returns the answer if [`clusters`] has left out all clusters.
pub(crate) fn no_cluster_card(notes: &[InventoryNote], guard: Guard) -> Card {
    let text = InventoryNote::join(notes, "\n").map(Shown::own);
    Card { text, guard, ..Card::titled(Tone::Neutral, "Petrel has too little data to answer") }
}

/// Returns the objects that the caller may see. Adds a note if there were too many to read.
pub async fn objects(
    app: &App,
    caller: &Caller,
    filter: InventoryFilter,
    notes: &mut Vec<InventoryNote>,
) -> Result<Vec<KnownObject>, LedgerError> {
    let (objects, is_complete) = app.search_objects(&caller.who, filter, caller.now).await?;
    if !is_complete && !matches!(notes.first(), Some(InventoryNote::TooManyObjects)) {
        notes.insert(0, InventoryNote::TooManyObjects);
    }
    Ok(objects)
}

/// Lists each disk once, most expensive first. A disk is unused after the time `idle`.
pub(crate) fn volumes<'a>(
    objects: &'a [KnownObject],
    users: &'a [ClaimUser],
    prices: &Prices,
    idle: SignedDuration,
    now: Timestamp,
) -> Vec<Volume<'a>> {
    let priced = |disk: Disk<'a>| {
        let details = &disk.object.details;
        let size = details.capacity.get("storage").copied().unwrap_or_default();
        let cost = prices.disk(details.storage_class.as_deref(), size);
        Volume { is_unused: disk.is_idle_for(idle, now), cost, disk }
    };
    let mut all: Vec<Volume<'a>> = disks(objects, users).into_iter().map(priced).collect();
    all.sort_by(|a, b| b.cost.total_cmp(&a.cost).then_with(|| a.claim.cmp(&b.claim)));
    all
}

/// With `idle`, shows only the unused volumes, and the commands that delete them.
fn card(
    mut all: Vec<Volume<'_>>,
    idle: Option<SignedDuration>,
    mut notes: Vec<InventoryNote>,
    prices: &Prices,
) -> Card {
    all.retain(|one| one.idle_since.is_some() || idle.is_none());
    let needs: BTreeSet<Access> = all.iter().flat_map(|one| [access(one.object), one.access()]).collect();
    if let Some(idle) = idle {
        let recent = all.extract_if(.., |one| !one.is_unused).count();
        if recent > 0 {
            notes.push(InventoryNote::RecentlyIdleVolumes { count: recent, idle });
        }
    }
    let cost = prices.words(all.iter().map(|one| one.cost).sum());
    let what = if idle.is_some() { " that nothing uses" } else { "" };
    let title = match all.len() {
        0 => format!("There are no volumes{what}"),
        1 => format!("1 volume{what}, {cost} per month"),
        count => format!("{count} volumes{what}, {cost} per month"),
    };
    if all.len() > MAX_ROWS {
        notes.insert(0, InventoryNote::MostExpensiveVolumes(MAX_ROWS));
    }
    let shown = &all[..all.len().min(MAX_ROWS)];
    let header = ["volume", "claim", "cluster", "size", "class", "used by", "idle since", "per month"];
    let row = |one: &Volume<'_>| {
        let details = &one.object.details;
        let size = details.capacity.get("storage").copied().unwrap_or_default();
        vec![
            one.name.to_string(),
            one.claim.clone(),
            one.object.cluster.clone(),
            amount("memory", size),
            details.storage_class.clone().unwrap_or_default(),
            one.user.unwrap_or("unknown").to_string(),
            one.idle_since.map(|at| at.strftime("%Y-%m-%d").to_string()).unwrap_or_default(),
            prices.words(one.cost),
        ]
    };
    let links = shown.iter().map(|one| link(one.object).unwrap_or_default());
    let commands = idle.map(|idle| deletion_commands(shown, idle)).unwrap_or_default();
    Card {
        fields: commands.into_iter().map(|line| CardField::new("To delete them", Shown::own(line))).collect(),
        table: Table::new(&header, shown.iter().map(row), links),
        footer: InventoryNote::join(&notes, " · "),
        guard: Guard::all(needs.into_iter().map(Guard::from)),
        ..Card::titled(Tone::Neutral, title)
    }
}

/// Returns commands that delete the unused volumes of each cluster, separately for volumes with and
/// without a claim. They have a reason, because policies for production usually demand one.
fn deletion_commands(all: &[Volume<'_>], idle: SignedDuration) -> Vec<String> {
    let mut groups: BTreeMap<(&str, bool), Vec<&str>> = BTreeMap::new();
    for one in all {
        groups.entry((one.object.cluster.as_str(), one.has_claim())).or_default().push(one.name);
    }
    let sooner =
        if idle < USUAL_IDLE_TIME { format!(" --idle {}", show(idle.unsigned_abs())) } else { String::new() };
    let command = |((cluster, has_claim), names): ((&str, bool), Vec<&str>)| {
        let claims = if has_claim { " --claims" } else { "" };
        format!(
            "release-volumes pv/{}{claims}{sooner} -c {cluster} --why \"unused volumes\"",
            names.join(",")
        )
    };
    groups.into_iter().map(command).collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns a test object in the cluster `prod-eu` and the namespace `shop`.
    pub fn known(kind: &str, name: &str, owner: Option<&str>, details: Value) -> KnownObject {
        let is_global = ["PersistentVolume", "Node"].contains(&kind);
        serde_json::from_value(json!({
            "cluster": "prod-eu", "kind": kind, "namespace": (!is_global).then_some("shop"), "name": name,
            "uid": uuid::Uuid::new_v4(), "owner": owner, "labels": {}, "images": [], "details": details,
            "created_at": "2026-01-01T00:00:00Z", "changed_at": "2026-03-01T00:00:00Z", "gone_at": null,
        }))
        .unwrap()
    }

    pub fn user(claim: &str, owner: &str, until: Option<&str>) -> ClaimUser {
        ClaimUser {
            cluster: "prod-eu".into(),
            namespace: "shop".into(),
            claim: claim.into(),
            owner: owner.into(),
            until: until.map(|until| until.parse().unwrap()),
        }
    }

    #[test]
    fn only_volumes_that_nothing_uses_are_idle() {
        let disk = |bound_to: &str, phase: &str| json!({"bound_to": bound_to, "phase": phase, "capacity": {"storage": 107_374_182_400.0}});
        let objects = [
            known("PersistentVolume", "pv-used", None, disk("shop/used", "Bound")),
            known("PersistentVolumeClaim", "used", None, disk("pv-used", "Bound")),
            known("PersistentVolumeClaim", "scratch", Some("Pod/build-1"), disk("pv-scratch", "Bound")),
            known("PersistentVolumeClaim", "left", None, disk("pv-left", "Bound")),
            known("PersistentVolumeClaim", "data-night-1", None, disk("pv-night", "Bound")),
            known("PersistentVolumeClaim", "recent", None, disk("pv-recent", "Bound")),
            known("PersistentVolumeClaim", "new", None, json!({"phase": "Pending"})),
            known("PersistentVolumeClaim", "copy", None, disk("pv-used", "Pending")),
            known("PersistentVolume", "pv-old", None, disk("shop/old", "Released")),
        ];
        let users = [
            user("used", "StatefulSet/db", None),
            user("used", "StatefulSet/db", Some("2026-02-01T00:00:00Z")),
            user("left", "StatefulSet/search", Some("2026-03-03T00:00:00Z")),
            user("data-night-1", "StatefulSet/night", Some("2026-02-01T00:00:00Z")),
            user("data-night-*", "StatefulSet/night", None),
            user("recent", "Job/export", Some("2026-03-03T00:00:01Z")),
        ];
        let prices = Prices::default();
        let all =
            volumes(&objects, &users, &prices, USUAL_IDLE_TIME, "2026-03-10T00:00:00Z".parse().unwrap());
        assert_eq!(all.len(), 6);
        let card = card(all, Some(USUAL_IDLE_TIME), Vec::new(), &prices);
        assert!(card.footer.as_ref().unwrap().contains("idle for less than 7d: 1;"));
        assert_eq!(card.title, "2 volumes that nothing uses, 20 USD per month");
        let rows = card.table.unwrap().rows;
        assert_eq!(
            rows[0],
            ["pv-left", "shop/left", "prod-eu", "100 GiB", "", "StatefulSet/search", "2026-03-03", "10 USD"]
        );
        assert_eq!((rows[1][0].as_str(), rows[1][5].as_str()), ("pv-old", "unknown"));
        let commands: Vec<&str> = card.fields.iter().map(|field| field.value.as_str()).collect();
        assert_eq!(
            commands,
            [
                "release-volumes pv/pv-old -c prod-eu --why \"unused volumes\"",
                "release-volumes pv/pv-left --claims -c prod-eu --why \"unused volumes\""
            ]
        );
    }
}
