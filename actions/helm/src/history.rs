//! Checks that Petrel and `helm` see the same history of a release (G3).
//! Everybody who may write Secrets in the release's namespace can change that history.

use super::names::DEPLOYED;
use super::release::{Release, Revision, decode, list_secrets, newest_first, secret_name};
use cluster::objects::{self, label, text};
use cluster::{Cluster, ClusterError, Result};
use futures::{StreamExt, TryStreamExt, stream};
use model::ObjectRef;
use serde_json::Value;
use text::json;

/// How many revisions are read at the same time.
const AT_ONCE: usize = 8;

/// A revision of a release, with the digest of its content.
pub struct HistoryEntry {
    pub revision: Revision,
    pub digest: String,
}

/// Returns the revisions of a release with the digests of their content, the newest first.
/// Does not return the content, because a long history would need too much memory.
pub async fn history(cluster: &Cluster, release: &ObjectRef) -> Result<Vec<HistoryEntry>> {
    let secrets = list_secrets(cluster, release.namespace.as_deref(), Some(&release.name)).await?;
    if let Some(secret) = secrets.iter().find(|secret| revision_with_name(secret).is_none()) {
        return Err(ClusterError::Unreadable { message: wrong_labels(secret) });
    }
    let read = |revision: Revision| async move {
        let secret = match revision.secret(cluster).await {
            // Helm deletes the oldest revision during an upgrade.
            Err(ClusterError::NotFound { .. }) => return Ok(None),
            secret => secret?,
        };
        let content = decode(&secret).map_err(|why| revision.unreadable(&why))?;
        check_labels(&secret, &content).map_err(|message| ClusterError::Unreadable { message })?;
        Ok(Some(HistoryEntry { revision, digest: content.digest() }))
    };
    let found: Vec<_> =
        stream::iter(newest_first(&secrets)).map(read).buffered(AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// The revisions that an approved command starts from. `helm` chooses them before its first write.
#[derive(Clone, Copy)]
pub struct PlannedBase {
    /// The newest revision. A rollback replaces it, and an uninstall runs its hooks.
    pub newest: u32,
    /// `None` unless the command is an upgrade.
    pub upgraded: Option<UpgradedRevision>,
}

/// The revision that an upgrade replaces. Its manifest and its apply method both decide which
/// fields `helm` removes.
#[derive(Clone, Copy, PartialEq)]
pub struct UpgradedRevision {
    pub number: u32,
    pub is_server_side: bool,
}

/// The parts of a listed revision by which `helm` chooses it.
struct ListedRevision {
    is_deployed: bool,
    revision: UpgradedRevision,
}

impl PlannedBase {
    /// Returns true if `helm` chooses the planned revisions from a list. `is_whole` is false if
    /// `helm` has asked only for deployed revisions.
    fn follows_from(&self, list: &[ListedRevision], is_whole: bool) -> bool {
        if is_whole && list.iter().map(|one| one.revision.number).max() != Some(self.newest) {
            return false;
        }
        // An upgrade replaces the newest deployed revision. Without one, it replaces the newest.
        let chosen = list.iter().max_by_key(|one| (one.is_deployed, one.revision.number));
        self.upgraded.is_none_or(|planned| match chosen {
            Some(chosen) => chosen.revision == planned,
            None => planned.number == self.newest,
        })
    }
}

/// Fails unless the callback `knows` accepts every Helm revision in the API server's response for
/// `path`. The response is a Secret or a list of Secrets. A list must also lead `helm` to `base`.
pub(super) fn check_revisions(
    path: &str,
    response: &[u8],
    knows: &dyn Fn(&Release) -> bool,
    base: Option<PlannedBase>,
) -> std::result::Result<(), String> {
    const REPLACED: &str =
        "somebody has replaced a revision since Petrel checked it; request the change again";
    let response: Value = serde_json::from_slice(response).map_err(|_| REPLACED)?;
    let check = |secret: &Value| {
        let content = decode(secret).ok().filter(knows).ok_or(REPLACED)?;
        check_labels(secret, &content)?;
        let revision = UpgradedRevision { number: content.version, is_server_side: content.is_server_side() };
        Ok(ListedRevision { is_deployed: content.info.status == DEPLOYED, revision })
    };
    let Some(secrets) = response.get("items") else { return check(&response).map(drop) };
    let list = json::items(secrets).map(check).collect::<std::result::Result<Vec<_>, String>>()?;
    let is_whole = !path.contains("status%3D");
    if base.is_none_or(|base| base.follows_from(&list, is_whole)) { Ok(()) } else { Err(REPLACED.into()) }
}

/// Fails unless the name and the labels of a Secret describe its content. Petrel chooses revisions
/// by their labels, but `helm` also by their names and their content. Both must choose the same.
fn check_labels(secret: &Value, content: &Release) -> std::result::Result<(), String> {
    let agrees = |revision: Revision| {
        (revision.number, &revision.status) == (content.version, &content.info.status)
            && (&revision.namespace, &revision.release) == (&content.namespace, &content.name)
    };
    let is_of_helm = label(secret, "owner") == Some("helm");
    if is_of_helm && revision_with_name(secret).is_some_and(agrees) {
        Ok(())
    } else {
        Err(wrong_labels(secret))
    }
}

/// Returns the revision in the labels of a Secret, or `None` if the Secret has another name.
fn revision_with_name(secret: &Value) -> Option<Revision> {
    Revision::of(secret).filter(|one| objects::name(secret) == Some(&secret_name(&one.release, one.number)))
}

fn wrong_labels(secret: &Value) -> String {
    format!(
        "the name or the labels of Secret {} differ from the revision in it; check who changed it, \
         and give it the status and version that helm history shows, or delete it if it is a copy",
        text(secret, "/metadata/name")
    )
}

#[cfg(test)]
mod tests {
    use super::super::{names::SUPERSEDED, release::tests::secret};
    use super::*;
    use serde_json::json;

    /// Like [`secret`], with the name and the labels that Helm gives it.
    fn revision(number: u32, status: &str, manifest: &str) -> Value {
        let content =
            json!({"name": "web", "version": number, "info": {"status": status}, "manifest": manifest});
        let labels = json!({"owner": "helm", "name": "web", "version": number.to_string(), "status": status});
        let mut secret = secret(&content.to_string());
        secret["metadata"] = json!({"name": secret_name("web", number), "namespace": "", "labels": labels});
        secret
    }

    #[test]
    fn helm_gets_no_answer_with_a_revision_that_people_have_not_approved() {
        let [approved, other] = ["a", "b"].map(|manifest| revision(1, DEPLOYED, manifest));
        let of_other_release =
            secret(r#"{"name": "db", "version": 1, "info": {"status": "deployed"}, "manifest": "a"}"#);
        let with = |pointer: &str, value: Value| {
            let mut secret = approved.clone();
            *secret.pointer_mut(pointer).unwrap() = value;
            secret
        };
        let list = |secrets: &[&Value]| json!({"kind": "SecretList", "items": secrets});
        for (response, expected) in [
            (approved.clone(), true),
            (other.clone(), false),
            (with("/metadata/name", "sh.helm.release.v1.web.v2".into()), false),
            (with("/metadata/namespace", "other".into()), false),
            (with("/data", of_other_release["data"].clone()), false),
            (with("/metadata/name", "copy.v1".into()), false),
            (with("/metadata/labels/status", "failed".into()), false),
            (with("/metadata/labels/version", "2".into()), false),
            (with("/metadata/labels/version", Value::Null), false),
            (with("/metadata/labels/owner", Value::Null), false),
            (list(&[]), true),
            (list(&[&approved, &approved]), true),
            (list(&[&approved, &other]), false),
            (list(&[&approved, &json!({"data": {}})]), false),
        ] {
            let found =
                check_revisions("", response.to_string().as_bytes(), &|one| one.manifest == "a", None);
            assert_eq!(found.is_ok(), expected, "{response}");
        }
        assert!(check_revisions("", b"k8s\0", &|_| true, None).is_err());
    }

    #[test]
    fn helm_gets_no_history_in_which_it_would_start_from_another_revision() {
        const ONLY_DEPLOYED: &str = "status%3Ddeployed";
        let upgrade = |number, is_server_side| Some(UpgradedRevision { number, is_server_side });
        for (path, statuses, upgraded, expected) in [
            ("", &[SUPERSEDED, DEPLOYED][..], None, true),
            ("", &[SUPERSEDED], None, false),
            ("", &[SUPERSEDED, SUPERSEDED, DEPLOYED], None, false),
            ("", &[SUPERSEDED, DEPLOYED], upgrade(2, false), true),
            ("", &[SUPERSEDED, DEPLOYED], upgrade(2, true), false),
            ("", &[DEPLOYED, "failed"], upgrade(1, false), true),
            ("", &[DEPLOYED, "failed"], upgrade(2, false), false),
            ("", &[DEPLOYED, DEPLOYED], upgrade(1, false), false),
            ("", &["failed", "failed"], upgrade(2, false), true),
            (ONLY_DEPLOYED, &[DEPLOYED], upgrade(1, false), true),
            (ONLY_DEPLOYED, &[], upgrade(2, false), true),
            (ONLY_DEPLOYED, &[], upgrade(1, false), false),
        ] {
            let items = Vec::from_iter(statuses.iter().zip(1..).map(|(status, at)| revision(at, status, "")));
            let (list, base) = (json!({"items": items}).to_string(), PlannedBase { newest: 2, upgraded });
            let found = check_revisions(path, list.as_bytes(), &|_| true, Some(base));
            assert_eq!(found.is_ok(), expected, "{path} {statuses:?}");
        }
    }
}
