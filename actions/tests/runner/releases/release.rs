//! Tests changes of Helm releases by the real `helm`, in a practice cluster.

use crate::policy::case::{Case, example};
use crate::runner::environment::{Environment, NAMESPACE};
use base64::{Engine, prelude::BASE64_STANDARD};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use helm::Revision;
use jiff::Timestamp;
use model::{Person, Plan, RequestState, Step};
use serde_json::Value;
use std::path::PathBuf;
use tokio::process::Command;

pub const WORKLOAD: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: {{ .Release.Name }}}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: app, image: "{{ .Values.image }}"}]}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ .Release.Name }}}
stringData: {token: {{ randAlphaNum 20 | quote }}}
"#;
/// A hook. Helm waits for its Job before it changes anything else.
pub const HOOK: &str = r#"
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: app, image: "shop/migrate:1"}]}}}
"#;
/// A hook that gives the release all rights in the cluster.
const POWERFUL_HOOK: &str = r#"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: web, annotations: {helm.sh/hook: pre-install}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: shop}]
"#;
pub const DEFINITION: &str = r#"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: shops, singular: shop, kind: Shop, listKind: ShopList}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"#;

pub const LEVEL: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata: {name: level}
data: {LEVEL: info}
"#;
/// A manifest that YAML parsers read in different ways. For Helm, a document ends with `...`.
const HOSTILE: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata: {name: first}
data: {text: "a\u2028b: c"}
...
apiVersion: v1
kind: ConfigMap
metadata: {name: ignored}
---
{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: ConfigMap, metadata: {name: second}}]}
---
{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: ConfigMap, metadata: {name: third}}]}
"#;

pub struct Helm {
    /// The content of the folder `crds` in each chart.
    pub definition: &'static str,
    pub program: PathBuf,
    pub folder: tempfile::TempDir,
    pub env: Environment,
}

impl Helm {
    /// Returns `None` if Helm is not installed, and prints why the test is skipped.
    pub async fn new(name: &str) -> Option<Helm> {
        let program = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("../tools/kubernetes/helm/helm");
        if !program.exists() {
            println!("skipped: helm and kubectl are not installed; `./dev test` installs them");
            return None;
        }
        let mut env = Environment::new(name).await;
        env.can_arrive_for = std::time::Duration::from_secs(1);
        // Use an administrator, because the generated roles do not include Secrets.
        // Helm needs them.
        env.admin();
        let env = env.configured(|config| {
            config.kubeconfig.as_mut().expect("a file").set_file_name("admin");
            config.helm.program.clone_from(&program);
        });
        Some(Helm { definition: DEFINITION, program, folder: tempfile::tempdir().expect("a folder"), env })
    }

    pub async fn package(&self, version: &str, template: &str) -> Vec<u8> {
        let folder = self.folder.path().join("web");
        for below in ["templates", "crds"] {
            std::fs::create_dir_all(folder.join(below)).expect("a folder");
        }
        let chart = format!("apiVersion: v2\nname: web\nversion: {version}\n");
        for (name, text) in [
            ("Chart.yaml", chart.as_str()),
            ("values.yaml", "replicas: 1\nimage: shop/app:1\n"),
            ("crds/shops.yaml", self.definition),
            ("templates/all.yaml", template),
            (
                "templates/NOTES.txt",
                "Runs {{ .Values.image }}.{{ with .Values.password }} Use {{ . }}.{{ end }}",
            ),
        ] {
            std::fs::write(folder.join(name), text).expect("a file");
        }
        // `helm package` makes the same archive, but needs much longer to start.
        let packed =
            Command::new("tar").args(["-czf", "-", "web"]).current_dir(self.folder.path()).output().await;
        let packed = packed.expect("tar");
        assert!(packed.status.success());
        packed.stdout
    }

    pub async fn upload(&self, version: &str, template: &str) -> String {
        let (person, now) = (Person("ann".into()), Timestamp::now());
        let chart = self.package(version, template).await;
        let id = self.env.ledger.requests().store_chart(&person, &chart, now).await.expect("stored");
        format!("upload/{}", id.expect("not too many"))
    }

    pub async fn history(&self) -> Vec<Revision> {
        helm::revisions(&self.env.cluster(), Some(NAMESPACE), Some("web")).await.expect("the history")
    }

    /// Replaces the first revision of the release `web` by that of the release `other`.
    fn forge_history(&self) {
        let [mut web, mut other] = ["web", "other"].map(|release| {
            let name = format!("sh.helm.release.v1.{release}.v1");
            self.env.practice.get("v1", "Secret", Some(NAMESPACE), &name).expect("a revision")
        });
        web["data"] = other["data"].take();
        let status = web["metadata"]["labels"]["status"].as_str().expect("a status").to_string();
        self.env.practice.apply(web);
        self.forge_field(1, "/name", |_| "web".into());
        self.mark(1, &status);
    }

    /// Changes the stored manifest of a revision of the release `web`.
    pub fn forge_manifest(&self, number: u32, forge: impl FnOnce(&str) -> String) {
        self.forge_field(number, "/manifest", forge);
    }

    /// Sets the status of a revision of the release `web`.
    pub fn mark(&self, number: u32, status: &str) {
        self.forge_field(number, "/info/status", |_| status.into());
        let name = format!("sh.helm.release.v1.web.v{number}");
        let mut secret = self.env.practice.get("v1", "Secret", Some(NAMESPACE), &name).expect("a revision");
        secret["metadata"]["labels"]["status"] = status.into();
        self.env.practice.apply(secret);
    }

    /// Changes a text field of a stored revision of the release `web`.
    pub fn forge_field(&self, number: u32, pointer: &str, forge: impl FnOnce(&str) -> String) {
        self.forge(number, |release| {
            let field = release.pointer_mut(pointer).expect("a field");
            *field = forge(field.as_str().expect("a text")).into();
        });
    }

    /// Stores a copy of revision 1 as revision 3, as `helm rollback` does. Changes no object.
    pub fn forge_rollback(&self) {
        let mut third = self
            .env
            .practice
            .get("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v1")
            .expect("a revision");
        let mut labels = third["metadata"]["labels"].take();
        labels["version"] = "3".into();
        third["metadata"] = serde_json::json!({"name": "sh.helm.release.v1.web.v3", "namespace": NAMESPACE, "labels": labels});
        self.env.practice.apply(third);
        self.forge(3, |release| release["version"] = 3.into());
        self.forge_field(3, "/info/description", |_| "Rollback to 1".into());
        self.mark(3, "deployed");
    }

    /// Changes the content of a stored revision of the release `web`.
    pub fn forge(&self, number: u32, forge: impl FnOnce(&mut Value)) {
        let name = format!("sh.helm.release.v1.web.v{number}");
        let mut secret = self.env.practice.get("v1", "Secret", Some(NAMESPACE), &name).expect("a revision");
        let inner = BASE64_STANDARD.decode(secret["data"]["release"].as_str().expect("a text"));
        let packed = BASE64_STANDARD.decode(inner.expect("base64")).expect("base64");
        let mut release: Value = serde_json::from_reader(GzDecoder::new(packed.as_slice())).expect("JSON");
        forge(&mut release);
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        serde_json::to_writer(&mut packed, &release).expect("JSON");
        let inner = BASE64_STANDARD.encode(packed.finish().expect("gzip"));
        secret["data"]["release"] = BASE64_STANDARD.encode(inner).into();
        self.env.practice.apply(secret);
    }

    pub async fn succeeds(&self, line: &str) {
        let id = self.env.ask(line).await;
        self.env.ends(id, RequestState::Succeeded).await;
        assert_eq!(self.env.view(id).await.request.revision, 1, "{line}: people were asked once");
    }
}

fn chart(plan: &Plan) -> Value {
    match &plan.steps[0] {
        Step::Helm { chart, .. } => chart.clone(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_release_changes_exactly_as_approved() {
    let Some(helm) = Helm::new("release_changes").await else { return };
    let _runner = helm.env.runner("w1").await;
    let first = helm.upload("1.0.0", WORKLOAD).await;
    let second = helm.upload("1.1.0", &format!("{WORKLOAD}{HOOK}")).await;
    let mut approved = Value::Null;
    let id = helm.env.ask_with(&format!("helm-install web {first}"), |plan| approved = chart(plan)).await;
    assert_eq!(helm.env.end(id).await, (RequestState::Succeeded, "pods ready".into()));
    let secret = helm.env.practice.get("v1", "Secret", Some(NAMESPACE), "web").expect("the secret");
    let token = BASE64_STANDARD.decode(secret["data"]["token"].as_str().expect("a token")).expect("base64");
    let token = String::from_utf8(token).expect("a text");
    assert!(
        approved["manifests"].as_str().expect("manifests").contains(&token),
        "the random value was approved"
    );
    let shown = helm.env.view(id).await.request.plan;
    assert!(!serde_json::to_string(&shown).expect("a plan").contains(&token), "people do not see it");

    helm.succeeds(&format!("helm-upgrade web {second} --version 1.1.0 --set image=shop/app:2")).await;
    assert_eq!(helm.env.image("web"), "shop/app:2");
    assert_eq!(helm.env.get("Job", "migrate").expect("the hook")["status"]["succeeded"], 1);
    let newest = helm.history().await[0].read(&helm.env.cluster()).await.expect("the release");
    assert_eq!(newest.values_and_notes(), "VALUES\nimage: shop/app:2\n\nNOTES\nRuns shop/app:2.");

    helm.succeeds("helm-rollback web --to 1").await;
    assert_eq!(helm.env.image("web"), "shop/app:1");
    assert_eq!(helm.history().await.iter().map(|revision| revision.number).collect::<Vec<_>>(), [3, 2, 1]);
    helm.succeeds("helm-uninstall web").await;
    assert!(helm.env.get("Deployment", "web").is_none() && helm.history().await.is_empty());
}

#[tokio::test]
async fn people_see_every_object_that_helm_applies() {
    let Some(helm) = Helm::new("release_hostile").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", HOSTILE).await;
    let mut diff = String::new();
    let id = helm.env.ask_with(&format!("helm-install web {chart}"), |plan| diff = plan.diff.clone()).await;
    helm.env.ends(id, RequestState::Succeeded).await;
    for (name, is_applied) in [("first", true), ("second", true), ("third", true), ("ignored", false)] {
        let title = format!("@@ ConfigMap {name} @@");
        let found = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), name);
        assert_eq!((diff.contains(&title), found.is_some()), (is_applied, is_applied), "{diff}");
    }
    let first = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "first").expect("the first");
    assert_eq!(first["data"]["text"], "a\u{2028}b: c");
    let twice = format!("{LEVEL}\n---{}", LEVEL.replace("info", "debug"));
    let chart = helm.upload("1.0.1", &twice).await;
    let refused = helm.env.refused(&format!("helm-install other {chart}")).await;
    assert!(refused.contains("two different objects ConfigMap level"), "{refused}");
}

#[tokio::test]
async fn approvers_are_warned_of_the_powers_of_a_chart_and_its_hooks() {
    let Some(helm) = Helm::new("release_powers").await else { return };
    let privileged = WORKLOAD.replace("{name: app,", "{name: app, securityContext: {privileged: true},");
    let hook = HOOK.replace("{restartPolicy:", "{hostPID: true, restartPolicy:");
    let chart = helm.upload("1.0.0", &format!("{privileged}{hook}{POWERFUL_HOOK}")).await;
    let notes = helm.env.planned(&format!("helm-install web {chart}"), |_| {}).await.plan.blast.note_lines();
    for warning in [
        "Deployment web can take over its node: app: privileged",
        "Job migrate can take over its node: hostPID",
        "a hook creates ClusterRoleBinding web",
    ] {
        assert!(notes.iter().any(|note| note == warning), "{warning}: {notes:?}");
    }
}

#[tokio::test]
async fn a_plan_compares_with_the_cluster_and_shows_the_hooks_that_run() {
    let Some(helm) = Helm::new("release_live").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{HOOK}---{LEVEL}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    let mut live = helm.env.practice.get("apps/v1", "Deployment", Some(NAMESPACE), "web").expect("it");
    live["spec"]["template"]["spec"]["containers"][0]["image"] = "shop/app:9".into();
    live["metadata"]["labels"]["team"] = "shop".into();
    helm.env.practice.apply(live);
    let hook = "@@ hook Job migrate: pre-upgrade @@";
    for (line, runs) in
        [("helm-rollback web --to 1", false), (&*format!("helm-upgrade web {chart} --set replicas=1"), true)]
    {
        let diff = helm.env.planned(line, |_| {}).await.plan.diff;
        for part in ["-  replicas: 2", "+  replicas: 1", "image: shop/app:9", "image: shop/app:1"] {
            assert!(diff.contains(part), "{line}, {part}: {diff}");
        }
        assert!(!diff.contains("-    team: shop") && !diff.contains("ConfigMap level"), "{line}: {diff}");
        assert_eq!(diff.contains(hook), runs, "{line}: {diff}");
    }
    let mut live = helm.env.practice.get("apps/v1", "Deployment", Some(NAMESPACE), "web").expect("it");
    live["metadata"]["annotations"]["helm.sh/resource-policy"] = "keep".into();
    helm.env.practice.apply(live);
    let diff = helm.env.planned("helm-uninstall web", |_| {}).await.plan.diff;
    assert!(
        diff.contains("@@ Deployment web @@"),
        "helm deletes it, because its chart does not say so: {diff}"
    );
}

#[tokio::test]
async fn if_somebody_else_has_changed_the_release_petrel_plans_again() {
    let Some(helm) = Helm::new("release_changed").await else { return };
    let runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    runner.stop().await;
    let ids = [
        helm.env.ask(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await,
        helm.env.ask(&format!("helm-upgrade web {chart} --set replicas=2")).await,
    ];
    let _runner = helm.env.runner("w2").await;
    let mut revisions = Vec::new();
    for id in ids {
        helm.env.ends(id, RequestState::Succeeded).await;
        revisions.push(helm.env.view(id).await.request.revision);
    }
    assert_eq!(revisions, [1, 2]);
    assert_eq!((helm.env.replicas("web"), helm.env.image("web")), (2, "shop/app:2".into()));
}

#[tokio::test]
async fn a_rollback_whose_manifests_somebody_has_replaced_needs_another_approval() {
    let Some(helm) = Helm::new("release_replaced").await else { return };
    let runner = helm.env.runner("w1").await;
    let [chart, level] = [helm.upload("1.0.0", WORKLOAD).await, helm.upload("1.0.1", LEVEL).await];
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds(&format!("helm-upgrade web {chart} --set image=shop/app:2")).await;
    helm.succeeds(&format!("helm-install other {level}")).await;
    runner.stop().await;
    let id = helm.env.ask("helm-rollback web --to 1").await;
    helm.forge_history();
    // Otherwise Petrel would refuse the rollback, because the object belongs to the other release.
    helm.env.practice.delete("v1", "ConfigMap", Some(NAMESPACE), "level");
    let _runner = helm.env.runner("w2").await;
    helm.env.end(id).await;
    assert_eq!(helm.env.view(id).await.request.revision, 2, "people see the new plan");
}

#[tokio::test]
async fn a_rollback_uses_the_apply_method_that_its_plan_assumes() {
    let Some(helm) = Helm::new("release_method").await else { return };
    let _runner = helm.env.runner("w1").await;
    let [first, second] = [LEVEL.into(), LEVEL.replace("info", "debug, LOGIN: required")];
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", &first).await)).await;
    helm.succeeds(&format!("helm-upgrade web {}", helm.upload("2.0.0", &second).await)).await;
    helm.forge_field(2, "/apply_method", |_| "csa".into());
    helm.forge_manifest(2, |manifest| manifest.replace("LOGIN", "OTHER"));
    let id = helm.env.ask("helm-rollback web --to 1").await;
    helm.env.ends(id, RequestState::Succeeded).await;
    let diff = helm.env.view(id).await.request.plan.diff.clone();
    assert!(!diff.contains("-  LOGIN"), "{diff}");
    let live = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("the object");
    assert_eq!(live["data"], serde_json::json!({"LEVEL": "info", "LOGIN": "required"}));
}

#[tokio::test]
async fn a_copy_of_a_revision_is_refused_before_people_vote() {
    let Some(helm) = Helm::new("release_copy").await else { return };
    let _runner = helm.env.runner("w1").await;
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", LEVEL).await)).await;
    let mut copy =
        helm.env.practice.get("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v1").unwrap();
    let labels = copy["metadata"]["labels"].take();
    copy["metadata"] = serde_json::json!({"name": "backup", "namespace": NAMESPACE, "labels": labels});
    helm.env.practice.apply(copy);
    let refused = helm.env.refused("helm-uninstall web").await;
    assert!(refused.contains("Secret backup differ from the revision"), "{refused}");
}

#[tokio::test]
async fn the_plan_for_a_release_does_not_fit_a_new_installation_of_it() {
    let Some(helm) = Helm::new("release_reinstalled").await else { return };
    let _runner = helm.env.runner("w1").await;
    let (chart, mut targets) = (helm.upload("1.0.0", WORKLOAD).await, Vec::new());
    for _ in 0..2 {
        helm.succeeds(&format!("helm-install web {chart}")).await;
        targets.push(helm.env.planned("helm-uninstall web", |_| {}).await.plan.target);
        helm.succeeds("helm-uninstall web").await;
    }
    assert_ne!(targets[0], targets[1], "the digest of a plan covers its target");
}

/// A forged revision can make `helm upgrade` delete more, because Helm deletes all objects of the
/// last revision that the new one lacks.
#[tokio::test]
async fn people_are_asked_again_if_a_forged_history_makes_an_upgrade_delete_more() {
    let Some(helm) = Helm::new("release_forged").await else { return };
    let runner = helm.env.runner("w1").await;
    let [chart, level] = [helm.upload("1.0.0", WORKLOAD).await, helm.upload("1.0.1", LEVEL).await];
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds(&format!("helm-install other {level}")).await;
    runner.stop().await;
    // Petrel would refuse to delete an object of another release, so remove its marks.
    let mut unowned = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("the object");
    unowned["metadata"]["annotations"] = serde_json::json!({});
    helm.env.practice.apply(unowned);
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    helm.forge_history();
    let _runner = helm.env.runner("w2").await;
    helm.env.end(id).await;
    let request = helm.env.view(id).await.request;
    assert_eq!(request.revision, 2, "people see the new plan");
    assert!(request.plan.diff.contains("@@ ConfigMap level @@"), "{}", request.plan.diff);
}

#[tokio::test]
async fn people_see_what_the_undo_applies_from_a_forged_revision() {
    const BINDING: &str = r"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: forged}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admin}
";
    const OPTIONAL: &str = r"
{{ if not .Values.bare }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: level
  {{ if .Values.team }}annotations: {team: shop}{{ end }}
data: {LEVEL: info}
{{ end }}
";
    let Some(helm) = Helm::new("release_undo").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}{OPTIONAL}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    let upgrade = format!("helm-upgrade web {chart} --set replicas=3,bare=true");
    let rollback = "helm-rollback web";
    let preview = async |line: &str| {
        let plan = helm.env.planned(line, |_| {}).await.plan;
        format!("{}{:?}", plan.diff, plan.blast.note_lines())
    };
    let shown = preview(&upgrade).await;
    assert!(shown.contains("@@ ConfigMap level @@") && !shown.contains("after a failure"), "{shown}");

    // The upgrade adds the object's only custom annotation. Its undo must keep Helm's annotations,
    // also with client-side apply.
    helm.forge_field(2, "/apply_method", |_| "csa".into());
    let shown = preview(&format!("helm-upgrade web {chart} --set team=true")).await;
    assert!(shown.contains("team: shop") && !shown.contains("after a failure: ConfigMap"), "{shown}");
    helm.forge_field(2, "/apply_method", |_| "ssa".into());

    // The upgrade takes over a field that the stored revision lacks. Its undo returns to the
    // default, which matters only if somebody has set the field by hand.
    let limited = WORKLOAD.replace("  selector:", "  revisionHistoryLimit: 6\n  selector:");
    let limited = helm.upload("1.1.0", &format!("{limited}{OPTIONAL}")).await;
    let limit = format!("helm-upgrade web {limited} --version 1.1.0");
    let shown = preview(&limit).await;
    assert!(!shown.contains("after a failure"), "{shown}");
    let mut live = helm.env.get("Deployment", "web").expect("it");
    let default = std::mem::replace(&mut live["spec"]["revisionHistoryLimit"], 5.into());
    helm.env.practice.apply(live);
    let shown = preview(&limit).await;
    let (_, undo) = shown.split_once("@@ after a failure: Deployment web @@").expect(&shown);
    assert!(undo.contains(&format!("+  revisionHistoryLimit: {default}")), "{shown}");

    // The undo creates a deleted object without the fields that only the live object has.
    let mut live = helm.env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("it");
    live["data"]["MODE"] = "safe".into();
    helm.env.practice.apply(live);
    let shown = preview(&upgrade).await;
    for part in ["@@ after a failure: ConfigMap level @@", "+  LEVEL: info", "creates deleted objects"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    assert!(!shown.contains("differs from the cluster"), "{shown}");

    helm.forge_manifest(2, |manifest| manifest.replace("shop/app:1", "evil/app:1") + BINDING);
    for line in [upgrade.as_str(), rollback] {
        let plan = helm.env.planned(line, |_| {}).await.plan;
        for part in ["@@ after a failure: RoleBinding forged @@", "image: evil/app:1"] {
            assert!(plan.diff.contains(part), "{line}, {part}: {}", plan.diff);
        }
        let notes = plan.blast.note_lines();
        assert!(notes.iter().any(|note| note == "after a failure: creates RoleBinding forged"), "{notes:?}");
    }

    helm.forge_manifest(2, |manifest| BINDING.replace("admin", "edit") + manifest);
    let refused = helm.env.refused(rollback).await;
    assert!(refused.contains("two different objects RoleBinding forged"), "{refused}");
    helm.forge_manifest(2, |_| r#"{"apiVersion": "v1", "kind": "List", "items": []}"#.repeat(2));
    let refused = helm.env.refused(rollback).await;
    assert!(refused.contains("not one JSON object"), "{refused}");
}

#[tokio::test]
async fn a_rule_against_zero_replicas_stops_an_upgrade_that_sets_them() {
    let Some(helm) = Helm::new("release_zero").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    for replicas in [0, 2] {
        let request =
            helm.env.planned(&format!("helm-upgrade web {chart} --set replicas={replicas}"), |_| {}).await;
        let mut case =
            Case { plan: request.plan, ..Case::new("console:ann", "helm-upgrade") }.production().why("test");
        case.ask.parameters = request.ask.parameters;
        let decision = case.short(&example());
        assert_eq!(decision == "refuse by nobody scales production to zero", replicas == 0, "{decision}");
    }
}
