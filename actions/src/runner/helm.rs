//! Executes steps that change a Helm release.
//! The history of the release in the cluster shows what has happened, even after a crash.

use super::effect::step_key;
use super::messages::EXPIRED;
use super::step::RESCUE_WITHIN;
use crate::cluster::{Cluster, ClusterError};
use crate::helm;
use crate::helm::{Release, Revision};
use crate::objects::Secrets;
use crate::runner::attempt::{Attempt, StepResult, backoff, is_transient};
use crate::runner::lease::Result;
use http::{Method, StatusCode};
use jiff::Timestamp;
use ledger::{ObjectRef, Phase, Step};
use serde_json::Value;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// What the history of a release shows about a step.
#[derive(Debug, PartialEq, Eq)]
enum StepInHistory {
    /// The step has not changed the release.
    Ready,
    Done,
    /// The step has changed only a part of the release, or has failed.
    Failed(String),
    /// Somebody else has changed the release.
    Changed,
}

/// What the runner knows about a step, apart from [`StepInHistory`].
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct HelmFacts {
    /// Why the last call of `helm` did not complete the step. `None` before the first call.
    last_error: Option<String>,
    /// True if the step is an uninstall in the plan, and `helm` has reported an error.
    has_uninstall_failed: bool,
    /// True if an uninstall has begun, and has not ended.
    is_partly_uninstalled: bool,
    /// True if the step must not begin, because the approval has expired.
    is_expired: bool,
    /// True if the chart has CustomResourceDefinitions, which `helm` installs first.
    has_definitions: bool,
}

impl Attempt<'_> {
    /// Executes a Helm step, or continues the step of an earlier worker. The caller must store the
    /// intent first.
    pub async fn helm(&self, phase: Phase, index: u32, step: &Step) -> Result<StepResult> {
        let Step::Helm { release, revision, command, chart, objects, deletes, .. } = step else {
            return Ok(StepResult::Failed("Petrel expected a Helm step; please report this as a bug".into()));
        };
        let key = step_key(self.request(), phase, index);
        let mut retry_until = Instant::now() + self.cluster_timeout();
        let mut backoff = backoff();
        let mut last_error: Option<String> = None;
        let mut has_failed = false;
        let uninstalls = is_uninstall(command);
        loop {
            self.lease.ensure_active()?;
            let newest = match read_newest(&self.cluster, release).await {
                Ok(newest) => newest,
                Err(error) if is_transient(&error) && Instant::now() < retry_until => {
                    self.lease.pause(backoff.next()).await?;
                    continue;
                }
                Err(error) => {
                    let why = format!("cannot read the history of the Helm release: {error}");
                    let may_have_happened = last_error.is_some() || self.is_left_over(phase, index);
                    return Ok(if may_have_happened {
                        StepResult::Unknown(why)
                    } else {
                        StepResult::Failed(why)
                    });
                }
            };
            let history = self.step_in_history(phase, command, &key, *revision, newest.as_ref());
            // An error can contain values of the release.
            let values = [newest.as_ref().map(|(_, content)| &content.config), Some(&chart["values"])];
            let hide = |why: String| helm::for_people(&why, &Secrets::of(values.into_iter().flatten()));
            let facts = HelmFacts {
                last_error: last_error.take().map(hide),
                has_uninstall_failed: uninstalls && has_failed && phase == Phase::Act,
                // `helm uninstall` creates no revision, so only the status of the newest revision
                // shows that the uninstall has begun.
                is_partly_uninstalled: uninstalls
                    && newest.as_ref().is_some_and(|(newest, _)| newest.status == "uninstalling"),
                is_expired: phase == Phase::Act && Timestamp::now() >= self.claim.start_by + RESCUE_WITHIN,
                has_definitions: !chart["definitions"].as_str().unwrap_or_default().trim().is_empty(),
            };
            if let Some(result) = result_from_history(&release.name, history, facts) {
                return Ok(result);
            }
            // Run `helm` with the requester's permissions, even for an undo. An undo applies hooks
            // and stored manifests, which the requester may have written.
            let account = match self.cluster_as_requester() {
                Ok(account) => account,
                Err(error) => return Ok(StepResult::Failed(error.to_string())),
            };
            let (lease, plurals) = (self.lease, plurals(&self.cluster, objects).await);
            let authorize = |method: &Method, path: &str, body: &[u8]| match lease.ensure_held() {
                Ok(()) => authorize_call(release, objects, deletes, &plurals, method, path, body),
                Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
            };
            let accepts = |content: &Release| is_approved_revision(&self.plan().steps, content);
            let changed = helm::change(&account, &authorize, &accepts, release, command, chart, &key).await;
            has_failed = changed.is_err();
            last_error = match changed {
                Ok(()) => Some("helm reported success, but the history does not show it".into()),
                Err(why) => Some(why),
            };
            // The change can take longer than Petrel waits for the cluster.
            retry_until = Instant::now() + self.cluster_timeout();
        }
    }

    /// Like [`find_in_history`], with the additional rules for undo steps.
    fn step_in_history(
        &self,
        phase: Phase,
        command: &[String],
        key: &str,
        revision: u32,
        newest: Option<&(Revision, Release)>,
    ) -> StepInHistory {
        match newest.filter(|_| phase == Phase::Undo) {
            // An undo step must begin with the revision that this run has created.
            Some((found, content)) if found.number == revision && !self.has_made(content) => {
                StepInHistory::Changed
            }
            Some((found, _)) if found.number < revision => StepInHistory::Done,
            _ => find_in_history(command, key, revision, newest),
        }
    }

    /// Returns true if the first step of this run has created this revision.
    fn has_made(&self, content: &Release) -> bool {
        let key = step_key(self.request(), Phase::Act, 0);
        match self.plan().steps.first() {
            Some(Step::Helm { command, .. }) => content.is_result_of(command, &key),
            _ => false,
        }
    }
}

/// Returns the result of a step, or `None` if `helm` must run now.
fn result_from_history(release: &str, history: StepInHistory, facts: HelmFacts) -> Option<StepResult> {
    let definitions_note =
        if facts.has_definitions { ". The CustomResourceDefinitions of the chart may remain" } else { "" };
    let partly_gone = |why: &str| StepResult::Unknown(format!("partly uninstalled: {why}"));
    Some(match (history, facts.last_error) {
        // A deleted history does not prove a successful uninstall. Helm deletes it even if a
        // `post-delete` hook fails.
        (StepInHistory::Done, Some(why)) if facts.has_uninstall_failed => {
            partly_gone(&format!("helm deleted the history of the release, but then failed: {why}"))
        }
        (StepInHistory::Done, _) => StepResult::Done,
        (StepInHistory::Ready, None) if !facts.is_expired => return None,
        // Do not start `helm` after the approval has expired (G2). This can happen if an earlier
        // worker crashed before it changed anything.
        (StepInHistory::Ready, None) if facts.is_partly_uninstalled => {
            partly_gone("helm was interrupted, and the approval has expired since")
        }
        (StepInHistory::Ready, None) => StepResult::Expired(EXPIRED.into()),
        (StepInHistory::Ready, Some(why)) if facts.is_partly_uninstalled => partly_gone(&why),
        (StepInHistory::Ready, Some(why)) if facts.has_definitions => {
            StepResult::Unknown(why + definitions_note)
        }
        (StepInHistory::Ready, Some(why)) => StepResult::Failed(why),
        (StepInHistory::Failed(why), last_error) => {
            StepResult::Unknown(last_error.unwrap_or(why) + definitions_note)
        }
        (StepInHistory::Changed, why) => {
            let changed = format!("somebody else has changed release {release}");
            StepResult::Failed(why.map_or(changed.clone(), |why| format!("{changed}. {why}")))
        }
    })
}

/// Checks a call of `helm` against the objects that the plan changes and deletes.
/// The error is the status that `helm` gets instead of the cluster's answer.
fn authorize_call(
    release: &ObjectRef,
    objects: &[ObjectRef],
    deletes: &[ObjectRef],
    plurals: &Plurals,
    method: &Method,
    path: &str,
    body: &[u8],
) -> Result<(), StatusCode> {
    // Answer an unapproved deletion with "not found", so that `helm` continues. `helm` also tries
    // to delete objects that the plan omits because they were already gone.
    if *method == Method::DELETE && !is_approved_call(release, deletes, plurals, path, body) {
        Err(StatusCode::NOT_FOUND)
    } else if *method == Method::GET || is_approved_call(release, objects, plurals, path, body) {
        Ok(())
    } else {
        Err(StatusCode::FORBIDDEN)
    }
}

/// Returns true if a Helm revision matches the approved plan: it is in the approved history, or has
/// the content of the approved chart.
fn is_approved_revision(steps: &[Step], content: &Release) -> bool {
    let Some(Step::Helm { history, chart, .. }) = steps.first() else { return false };
    let digest = content.digest();
    match history.iter().find(|(number, _)| *number == content.version) {
        Some((_, approved)) => *approved == digest,
        // Also accept a new revision with the content of an approved one, which a rollback creates.
        None => helm::contains(chart, content) || history.iter().any(|(_, approved)| *approved == digest),
    }
}

/// Returns the newest revision of a release with its content. Helm may change the history during
/// this call.
async fn read_newest(
    cluster: &Cluster,
    release: &ObjectRef,
) -> Result<Option<(Revision, Release)>, ClusterError> {
    let Some(newest) = helm::newest(cluster, release).await? else { return Ok(None) };
    match newest.read(cluster).await {
        Ok(content) => Ok(Some((newest, content))),
        // `helm uninstall` has deleted the revision since it was listed.
        Err(ClusterError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_uninstall(command: &[String]) -> bool {
    command.first().is_some_and(|command| command == "uninstall")
}

/// Finds out whether a step has happened. `revision` was the newest revision before the step.
fn find_in_history(
    command: &[String],
    key: &str,
    revision: u32,
    newest: Option<&(Revision, Release)>,
) -> StepInHistory {
    let Some((newest, content)) = newest else {
        return match revision {
            _ if is_uninstall(command) => StepInHistory::Done,
            0 => StepInHistory::Ready,
            _ => StepInHistory::Changed,
        };
    };
    if newest.number == revision {
        return StepInHistory::Ready;
    }
    if newest.number != revision + 1 || !content.is_result_of(command, key) {
        return StepInHistory::Changed;
    }
    match newest.status.as_str() {
        "deployed" => StepInHistory::Done,
        status if newest.is_pending() => {
            StepInHistory::Failed(format!("helm was interrupted; the release is {status}"))
        }
        _ => StepInHistory::Failed(content.description()),
    }
}

/// The names of kinds in API paths, by API version and kind.
type Plurals = BTreeMap<(String, String), String>;

/// Leaves out kinds that the cluster does not have yet, because the release defines them.
async fn plurals(cluster: &Cluster, objects: &[ObjectRef]) -> Plurals {
    let mut plurals = Plurals::new();
    // Skip the first object, which is the release itself.
    for ObjectRef { api_version, kind, .. } in objects.iter().skip(1) {
        let plural = match cluster.served(api_version, kind).await {
            Ok(served) => served.plural,
            Err(ClusterError::NotFound { .. }) => continue,
            // An empty name matches no API path, so `helm` cannot change objects of this kind.
            Err(_) => String::new(),
        };
        plurals.insert((api_version.clone(), kind.clone()), plural);
    }
    plurals
}

/// Returns true if a call by `helm` changes only an object of the plan or the release's history. So
/// `helm` cannot change an object that Petrel overlooked in a manifest.
fn is_approved_call(
    release: &ObjectRef,
    objects: &[ObjectRef],
    plurals: &Plurals,
    path: &str,
    body: &[u8],
) -> bool {
    let path: Vec<&str> = path.split('?').next().unwrap_or_default().trim_matches('/').split('/').collect();
    let (version, rest) = match path.as_slice() {
        ["api", version, rest @ ..] => (version.to_string(), rest),
        ["apis", group, version, rest @ ..] => (format!("{group}/{version}"), rest),
        _ => return false,
    };
    let (namespace, plural, name) = match *rest {
        ["namespaces", namespace, plural] => (Some(namespace), plural, None),
        ["namespaces", namespace, plural, name] => (Some(namespace), plural, Some(name)),
        [plural] => (None, plural, None),
        [plural, name] => (None, plural, Some(name)),
        _ => return false,
    };
    let body: Option<Value> = crate::json::read(body).ok();
    let field = |pointer: &str| body.as_ref().and_then(|body| body.pointer(pointer)?.as_str());
    let name = name.or(field("/metadata/name")).unwrap_or_default();
    let is_secret = (version.as_str(), plural, namespace) == ("v1", "secrets", release.namespace.as_deref());
    // Treat a Secret without a name or JSON body as a Helm revision. Helm can send revisions as
    // Protobuf, but always sends the objects of charts as JSON.
    let is_revision = name.starts_with(&format!("sh.helm.release.v1.{}.v", release.name));
    if is_secret && (is_revision || name.is_empty() && body.is_none()) {
        return true;
    }
    // Compare the kind only if the body has one. Deletions and some patches have none, but calls
    // that create an object always do.
    let kind = field("/kind").filter(|kind| *kind != "DeleteOptions");
    // Petrel does not know whether kinds that the chart itself defines have namespaces.
    let is_custom_kind = version.contains('.') && !version.contains(".k8s.io/");
    objects.iter().any(|object| {
        (object.api_version.as_str(), object.name.as_str()) == (&version, name)
            && kind.is_none_or(|kind| object.kind == kind)
            && plurals.get(&(object.api_version.clone(), object.kind.clone())).is_none_or(|own| own == plural)
            && (object.namespace.as_deref() == namespace || is_custom_kind && namespace.is_none())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn revision(number: u32, status: &str, key: &str, description: &str) -> (Revision, Release) {
        let (namespace, release) = ("shop".into(), "checkout".into());
        let content = json!({
            "chart": {"metadata": {"annotations": {"petrel.dev/step": key}}},
            "info": {"description": description},
        });
        let revision = Revision { namespace, release, number, status: status.into(), at: None };
        (revision, serde_json::from_value(content).unwrap())
    }

    #[test]
    fn helm_runs_only_once_and_only_before_the_approval_expires() {
        let result = |facts| result_from_history("web", StepInHistory::Ready, facts);
        let failed = || HelmFacts { last_error: Some("no".into()), ..HelmFacts::default() };
        assert_eq!(result(HelmFacts::default()), None);
        assert_eq!(result(failed()), Some(StepResult::Failed("no".into())));
        let expired = result(HelmFacts { is_expired: true, ..HelmFacts::default() });
        assert_eq!(expired, Some(StepResult::Expired(EXPIRED.into())));
        let with_definitions = result(HelmFacts { has_definitions: true, ..failed() });
        assert!(matches!(with_definitions, Some(StepResult::Unknown(_))));
    }

    #[test]
    fn helm_changes_only_what_people_have_approved() {
        let objects = [
            ObjectRef::new("helm.sh/v4", "Release", Some("shop"), "web"),
            ObjectRef::new("apps/v1", "Deployment", Some("shop"), "web"),
            ObjectRef::new("rbac.authorization.k8s.io/v1", "ClusterRole", None, "web"),
            ObjectRef::new("v1", "Namespace", None, "tools"),
            ObjectRef::new("example.org/v1", "Shop", Some("shop"), "main"),
        ];
        let plurals = Plurals::from([(("apps/v1".into(), "Deployment".into()), "deployments".into())]);
        let new = |kind: &str, name: &str| json!({"kind": kind, "metadata": {"name": name}}).to_string();
        let (rbac, delete) = ("/apis/rbac.authorization.k8s.io/v1", r#"{"kind": "DeleteOptions"}"#);
        for (path, body, expected) in [
            ("/api/v1/namespaces/shop/secrets?fieldManager=helm", "k8s\0", true),
            ("/api/v1/namespaces/shop/secrets/sh.helm.release.v1.web.v2", "k8s\0", true),
            ("/api/v1/namespaces/shop/secrets/sh.helm.release.v1.other.v2", "k8s\0", false),
            ("/api/v1/namespaces/shop/secrets", &new("Secret", "db"), false),
            ("/apis/apps/v1/namespaces/shop/deployments", &new("Deployment", "web"), true),
            ("/apis/apps/v1/namespaces/shop/deployments/web", delete, true),
            ("/apis/apps/v1/namespaces/shop/deployments/cart", delete, false),
            ("/apis/apps/v1/namespaces/shop/statefulsets/web", delete, false),
            ("/apis/apps/v1/namespaces/shop/daemonsets", &new("DaemonSet", "web"), false),
            ("/apis/apps/v1/namespaces/prod/deployments/web", "{}", false),
            ("/api/v1/namespaces/tools", "{}", true),
            ("/api/v1/namespaces/prod", "{}", false),
            ("/apis/example.org/v1/shops/main", "{}", true),
            (&format!("{rbac}/clusterroles"), &new("ClusterRole", "web"), true),
            (&format!("{rbac}/clusterrolebindings"), &new("ClusterRoleBinding", "web"), false),
            (&format!("{rbac}/clusterrolebindings/web"), &new("ClusterRoleBinding", "web"), false),
            ("/version", "", false),
        ] {
            assert_eq!(
                is_approved_call(&objects[0], &objects, &plurals, path, body.as_bytes()),
                expected,
                "{path} {body}"
            );
        }
    }

    #[test]
    fn helm_uses_only_revisions_that_people_have_approved_or_the_run_has_made() {
        let content = |number: u32, manifest: &str| -> Release {
            serde_json::from_value(json!({"version": number, "manifest": manifest})).unwrap()
        };
        let history = vec![(3, content(3, "new").digest()), (2, content(2, "old").digest())];
        let step = |chart: Value| Step::Helm {
            release: ObjectRef::new("helm.sh/v4", "HelmRelease", Some("shop"), "checkout"),
            revision: 3,
            command: Vec::new(),
            chart,
            objects: Vec::new(),
            deletes: Vec::new(),
            history: history.clone(),
        };
        let made = "---\n# Source: web/templates/all.yaml\n{\n  \"kind\": \"Job\"\n}\n";
        let chart = json!({"manifests": "---\n{\n  \"kind\": \"Job\"\n}\n---\n{}\n"});
        for (chart, content, expected) in [
            (Value::Null, content(2, "old"), true),
            (Value::Null, content(2, "new"), false),
            (Value::Null, content(3, "another"), false),
            (Value::Null, content(4, "old"), true),
            (Value::Null, content(4, made), false),
            (chart.clone(), content(4, made), true),
            (chart.clone(), content(4, &made.replace("Job", "Pod")), false),
            (chart, content(3, made), false),
        ] {
            assert_eq!(is_approved_revision(&[step(chart)], &content), expected, "{content:?}");
        }
    }

    #[test]
    fn the_history_tells_whether_a_step_has_happened() {
        let words = |line: &str| line.split(' ').map(String::from).collect::<Vec<_>>();
        let interrupted = "helm was interrupted; the release is pending-upgrade";
        for (line, newest, found) in [
            ("upgrade", Some(revision(3, "deployed", "other", "")), StepInHistory::Ready),
            ("upgrade", Some(revision(4, "deployed", "mine", "")), StepInHistory::Done),
            ("upgrade", Some(revision(4, "deployed", "other", "")), StepInHistory::Changed),
            ("upgrade", Some(revision(5, "deployed", "mine", "")), StepInHistory::Changed),
            ("upgrade", Some(revision(4, "failed", "mine", "no")), StepInHistory::Failed("no".into())),
            (
                "upgrade",
                Some(revision(4, "pending-upgrade", "mine", "")),
                StepInHistory::Failed(interrupted.into()),
            ),
            ("upgrade", None, StepInHistory::Changed),
            ("rollback 2", Some(revision(4, "deployed", "other", "Rollback to 2")), StepInHistory::Done),
            ("rollback 2", Some(revision(4, "deployed", "other", "Rollback to 1")), StepInHistory::Changed),
            (
                "rollback 2",
                Some(revision(4, "deployed", "other", "Upgrade complete")),
                StepInHistory::Changed,
            ),
            ("uninstall", Some(revision(3, "uninstalling", "other", "")), StepInHistory::Ready),
            ("uninstall", None, StepInHistory::Done),
        ] {
            assert_eq!(find_in_history(&words(line), "mine", 3, newest.as_ref()), found, "{line} {newest:?}");
        }
        assert_eq!(find_in_history(&words("install"), "mine", 0, None), StepInHistory::Ready);
    }
}
