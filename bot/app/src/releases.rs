//! Finds the Helm releases on all clusters that a person may see.

use crate::App;
use crate::access::{Guard, permission};
use crate::cards::{Table, draw};
use actions::policy::{Access, Principal, Scope};
use cluster::{Cluster, ClusterError};
use engine::identity;
use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, stream};
use helm::{Release, Revision};
use jiff::Timestamp;
use model::{ObjectRef, Refusal};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use text::shorten::truncate_chars;
use tokio::time::timeout;

/// Maximum number of releases per cluster.
const MAX_RELEASES: usize = 100;
/// How many releases of one cluster are read at the same time.
const AT_ONCE: usize = 8;
/// How many releases of all clusters are read at the same time. Each cluster gets at least one.
const AT_ONCE_IN_ALL: usize = 64;
/// Maximum length of a name or a version in characters.
const LONGEST_NAME: usize = 200;
/// Maximum length of a description or a health text in characters.
const LONGEST_LINE: usize = 4_000;
/// Maximum length of the values and notes of a release in characters.
const LONGEST_DETAILS: usize = 200_000;
/// Maximum number of unhealthy objects that the answer names.
const MAX_TROUBLES: usize = 10;

#[derive(Default)]
pub struct ReleaseFilter<'a> {
    pub cluster: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub name: Option<&'a str>,
    pub within: Duration,
}

pub struct Releases {
    pub found: Vec<InstalledRelease>,
    pub guard: Guard,
    /// The reasons why the releases of some clusters are missing.
    pub troubles: Vec<String>,
}

pub struct InstalledRelease {
    pub cluster: Cluster,
    /// The revisions of the release, newest first.
    pub history: Vec<Revision>,
    /// The summary of the newest revision, or `None` if the cluster did not return it.
    pub content: Option<ReleaseSummary>,
    /// The health of the release's objects. `None` if the filter has no name.
    pub health: Option<ReleaseHealth>,
}

/// The parts of a revision that people see. Petrel keeps only these, because a whole revision can
/// be 32 MiB, and everybody who may write Secrets can create many of them.
#[derive(Clone, Default)]
pub struct ReleaseSummary {
    /// The name of the chart: `checkout`.
    pub chart: String,
    /// The name and version of the chart: `checkout-1.4.0`.
    pub chart_with_version: String,
    pub app_version: String,
    /// Helm's description, or why Petrel cannot read the revision. Can be empty in lists.
    pub description: String,
    /// Empty unless the filter has a name, and only one release of the cluster matches.
    pub values_and_notes: String,
}

impl ReleaseSummary {
    fn unreadable(why: String) -> ReleaseSummary {
        ReleaseSummary { chart_with_version: "?".into(), description: why, ..ReleaseSummary::default() }
    }

    fn of(release: &Release, with_details: bool) -> ReleaseSummary {
        let field = |name: &str| {
            truncate_chars(release.chart.metadata[name].as_str().unwrap_or_default(), LONGEST_NAME)
        };
        let mut summary = ReleaseSummary {
            chart: field("name"),
            chart_with_version: truncate_chars(&release.chart_name(), LONGEST_NAME),
            app_version: field("appVersion"),
            ..ReleaseSummary::default()
        };
        if with_details {
            summary.description = truncate_chars(&release.description(), LONGEST_LINE);
            summary.values_and_notes = truncate_chars(&release.values_and_notes(), LONGEST_DETAILS);
        }
        summary
    }
}

pub struct ReleaseHealth {
    pub is_good: bool,
    /// A description such as `12 objects, all ready`.
    pub text: String,
    /// Guards the objects that the text counts or names. They can be in other namespaces.
    guard: Guard,
}

/// Returns the permission that a person needs to see Helm releases in one namespace, or in all.
pub fn access(cluster: &str, namespace: Option<&str>) -> Access {
    Access { query: permission::DESCRIBE.into(), cluster: cluster.into(), scope: Scope::of(namespace) }
}

/// Finds releases on the clusters that this person may read.
pub async fn find(
    app: &App,
    who: &Principal,
    asked: &ReleaseFilter<'_>,
    now: Timestamp,
) -> Result<Releases, Refusal> {
    let clusters = match asked.cluster {
        Some(cluster) => {
            app.client_for(who, &access(cluster, asked.namespace), now)?;
            vec![cluster.to_string()]
        }
        None => {
            let mut clusters = app.clusters_for(who, now).listed;
            clusters.retain(|cluster| app.may_query(who, &access(cluster, asked.namespace), now).is_ok());
            clusters
        }
    };
    let guard = Guard::all(clusters.iter().map(|cluster| access(cluster, asked.namespace).into()));
    let at_once = (AT_ONCE_IN_ALL / clusters.len().max(1)).clamp(1, AT_ONCE);
    let mut reading: Vec<BoxFuture<'_, Result<ClusterReleases, String>>> = Vec::new();
    for cluster in &clusters {
        reading.push(Box::pin(async move {
            let read = async {
                let cluster = app.clusters.get(cluster)?;
                let cluster = identity::cluster_for(&who.person, &app.policy.current(), &cluster)?;
                on_cluster(app, who, &cluster, asked, at_once, now).await
            };
            match timeout(asked.within, read).await {
                Ok(read) => read.map_err(|error| format!("{cluster}: {error}")),
                Err(_) => Err(format!("{cluster}: no answer within {} s", asked.within.as_secs())),
            }
        }));
    }
    let (mut found, mut troubles) = (Vec::new(), Vec::new());
    for (cluster, read) in clusters.iter().zip(join_all(reading).await) {
        match read {
            Ok(ClusterReleases { releases, all }) => {
                if all > MAX_RELEASES {
                    troubles.push(format!(
                        "{cluster}: only {MAX_RELEASES} of {all} releases are listed; add `-n NAMESPACE`"
                    ));
                }
                found.extend(releases);
            }
            Err(trouble) => troubles.push(trouble),
        }
    }
    let objects = found.iter().filter_map(|one: &InstalledRelease| Some(one.health.as_ref()?.guard.clone()));
    let guard = Guard::all(objects.chain([guard]));
    Ok(Releases { found, guard, troubles })
}

struct ClusterReleases {
    /// The first [`MAX_RELEASES`] releases of the cluster.
    releases: Vec<InstalledRelease>,
    /// The number of all releases of the cluster.
    all: usize,
}

async fn on_cluster(
    app: &App,
    who: &Principal,
    cluster: &Cluster,
    asked: &ReleaseFilter<'_>,
    at_once: usize,
    now: Timestamp,
) -> Result<ClusterReleases, ClusterError> {
    let revisions = helm::revisions(cluster, asked.namespace, asked.name).await?;
    let all = revisions.chunk_by(Revision::is_same_release).count();
    let releases: Vec<Vec<Revision>> =
        revisions.chunk_by(Revision::is_same_release).take(MAX_RELEASES).map(<[Revision]>::to_vec).collect();
    let read = releases.into_iter().map(|history| async move {
        let reduce = |release: Release| {
            let summary = ReleaseSummary::of(&release, asked.name.is_some() && all == 1);
            (summary, asked.name.map(|_| helm::release_objects(&release)))
        };
        let (content, names) = match history[0].summary(cluster, reduce).await {
            Ok((summary, names)) => (Some(summary), names),
            Err(ClusterError::Unreadable { message }) => (Some(ReleaseSummary::unreadable(message)), None),
            // Helm may have deleted this revision in the meantime.
            Err(_) => (None, None),
        };
        let health = match names {
            Some(names) => Some(health(app, who, cluster, &history[0].namespace, names, now).await),
            None => None,
        };
        InstalledRelease { cluster: cluster.clone(), history, content, health }
    });
    Ok(ClusterReleases { releases: stream::iter(read).buffered(at_once).collect().await, all })
}

async fn health(
    app: &App,
    who: &Principal,
    cluster: &Cluster,
    namespace: &str,
    names: Result<Vec<helm::ReleaseObject>, ClusterError>,
    now: Timestamp,
) -> ReleaseHealth {
    let read: Mutex<Vec<Guard>> = Mutex::default();
    let may_read = |object: &ObjectRef| {
        let scope = Scope::of_object(&object.kind, object.namespace.as_deref(), &object.name);
        let access = Access { query: permission::DESCRIBE.into(), cluster: cluster.name().into(), scope };
        let may = app.may_query(who, &access, now).is_ok();
        if may {
            read.lock().unwrap_or_else(PoisonError::into_inner).push(access.into());
        }
        may
    };
    let found = match names {
        Ok(names) => helm::health(cluster, namespace, names, &may_read).await,
        Err(error) => Err(error),
    };
    let guard = Guard::all(read.into_inner().unwrap_or_else(PoisonError::into_inner));
    let (count, troubles) = match found {
        Ok(found) => found,
        Err(error) => return ReleaseHealth { is_good: false, text: error.to_string(), guard },
    };
    if troubles.is_empty() {
        let text = if count == 1 { "1 object, ready".into() } else { format!("{count} objects, all ready") };
        return ReleaseHealth { is_good: true, text, guard };
    }
    let named = troubles.iter().take(MAX_TROUBLES);
    let named: Vec<String> =
        named.map(|(object, why)| format!("{} {}: {why}", object.kind, object.name)).collect();
    let text =
        format!("{} of {count} objects are not ready, or were changed: {}", troubles.len(), named.join("; "));
    ReleaseHealth { is_good: false, text: truncate_chars(&text, LONGEST_LINE), guard }
}

pub fn table(found: &[InstalledRelease]) -> Table {
    let with_health = found.iter().any(|one| one.health.is_some());
    let row = |one: &InstalledRelease| {
        let (newest, content) = (&one.history[0], one.content.as_ref());
        let mut row = vec![
            newest.release.clone(),
            one.cluster.name().to_string(),
            newest.namespace.clone(),
            newest.number.to_string(),
            newest.status.clone(),
            content.map_or_else(|| "?".into(), |content| content.chart_with_version.clone()),
            content.map(|content| content.app_version.clone()).unwrap_or_default(),
            newest.at.map(draw::time).unwrap_or_default(),
        ];
        row.extend(one.health.as_ref().map(|health| health.text.clone()));
        row
    };
    let header =
        ["release", "cluster", "namespace", "revision", "status", "chart", "app", "updated", "health"];
    let header = header.iter().take(if with_health { 9 } else { 8 }).map(ToString::to_string).collect();
    Table { header, rows: found.iter().map(row).collect(), links: Vec::new() }
}

pub fn history(revisions: &[Revision]) -> Table {
    let row = |revision: &Revision| {
        vec![
            revision.number.to_string(),
            revision.status.clone(),
            revision.at.map(draw::time).unwrap_or_default(),
        ]
    };
    let header = ["revision", "status", "updated"].map(String::from).into();
    Table { header, rows: revisions.iter().map(row).collect(), links: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn petrel_keeps_little_of_a_large_release() {
        let long = "x".repeat(600_000);
        let manifest = format!("{{apiVersion: v1, kind: Pod, metadata: {{name: {long}}}}}");
        let mut release = Release { manifest, ..Release::default() };
        release.chart.metadata = json!({"name": long, "version": long, "appVersion": long});
        release.info.notes = "a note".into();
        let listed = ReleaseSummary::of(&release, false);
        for text in [&listed.chart, &listed.chart_with_version, &listed.app_version] {
            assert_eq!(text.chars().count(), LONGEST_NAME);
        }
        assert_eq!(listed.values_and_notes, "");
        assert!(ReleaseSummary::of(&release, true).values_and_notes.contains("a note"));
        assert!(helm::release_objects(&release).unwrap_err().to_string().contains("too many objects"));
    }
}
