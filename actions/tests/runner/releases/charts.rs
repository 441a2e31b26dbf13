//! Tests that a Helm chart cannot harm other releases or people, or reveal secret values.

use crate::runner::environment::{CLUSTER, Environment, NAMESPACE, broken_webhook};
use crate::runner::releases::release::{Helm, LEVEL, WORKLOAD};
use engine::gate::{Rejection, SubmitOutcome};
use futures::{StreamExt, stream::FuturesUnordered};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, Patch, PatchParams};
use ledger::RequestOrigin;
use ledger::private::tables_with;
use model::examples;
use model::{Ask, RequestState, Target};
use serde_json::{Value, json};

pub const SECRET: &str = "sw0rdfish";
/// A chart that copies a secret value to fields whose names do not suggest a secret.
const COPIES: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: app, image: shop/app:1, args: [--db, "{{ .Values.password }}"]}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {login: "app {{ .Values.password }}", encoded: "{{ .Values.password | b64enc }}"}
"#;
const ENDLESS: &str = "{{ $all := until 60000 }}{{ range $all }}{{ range $all }}{{ end }}{{ end }}";

/// Returns the ConfigMap `level` as a hook with this deletion policy.
fn hook(policy: &str) -> String {
    let annotations = format!("{{helm.sh/hook: pre-install, helm.sh/hook-delete-policy: {policy}}}");
    LEVEL.replace("{name: level}", &format!("{{name: level, annotations: {annotations}}}"))
}

/// Creates a ConfigMap `level` that does not belong to the chart.
fn create_level(env: &Environment, annotations: Value) {
    let metadata = json!({"name": "level", "namespace": NAMESPACE, "annotations": annotations});
    let data = json!({"LEVEL": "by hand"});
    env.practice.apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}));
}

fn level(env: &Environment) -> Option<Value> {
    Some(env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level")?["data"]["LEVEL"].clone())
}

/// Asks for `helm-install web` in the name of a person, with a file of values.
async fn install(env: &Environment, who: &str, chart: &str, values: &str) -> SubmitOutcome {
    submit(env, "helm-install", who, json!({"chart": chart, "values": values})).await
}

pub async fn upgrade(env: &Environment, chart: &str, values: &str) -> SubmitOutcome {
    submit(env, "helm-upgrade", "ann", json!({"chart": chart, "values": values})).await
}

pub async fn submit(env: &Environment, action: &str, who: &str, parameters: Value) -> SubmitOutcome {
    let ask = Ask {
        actor: format!("console:{who}").parse().expect("an actor"),
        room: None,
        line: format!("{action} web"),
        action: action.into(),
        parameters,
        target: Target::new(CLUSTER, Some(NAMESPACE), "Release", "web"),
        why: None,
        ..examples::ask("")
    };
    env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.expect("an answer")
}

#[tokio::test]
async fn a_plan_hides_the_password_of_a_failed_revision_and_warns_about_its_objects() {
    let Some(helm) = Helm::new("charts_failed_secret").await else { return };
    let (env, chart) = (&helm.env, helm.upload("1.0.0", COPIES).await);
    let request = |outcome| match outcome {
        SubmitOutcome::Request { request, .. } => request,
        other => panic!("{other:?}"),
    };
    let runner = env.runner("w1").await;
    env.ends(request(install(env, "ann", &chart, "password: first-one").await).id, RequestState::Succeeded)
        .await;
    let values = format!("password: {SECRET}");
    let larger = helm.upload("1.1.0", &format!("{COPIES}---{LEVEL}")).await;
    env.ends(request(upgrade(env, &larger, &values).await).id, RequestState::Succeeded).await;
    runner.stop().await;
    helm.mark(1, "deployed");
    helm.mark(2, "failed");
    let plan = request(upgrade(env, &chart, "password: third-one").await).plan.clone();
    let (diff, notes) = (&plan.diff, plan.blast.note_lines().join("; "));
    assert!(diff.contains("-  login: app (hidden") && !diff.contains(SECRET), "{diff}");
    assert!(notes.contains("Helm will not delete ConfigMap level;"), "{notes}");
    let plan = request(upgrade(env, &larger, "password: third-one").await).plan.clone();
    assert!(!plan.blast.note_lines().concat().contains("will not delete"), "{:?}", plan.blast);
}

#[tokio::test]
async fn a_plan_warns_if_the_pods_of_a_chart_do_not_fit_on_the_nodes() {
    let Some(helm) = Helm::new("charts_room").await else { return };
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    let outcome = install(&helm.env, "ann", &chart, "{replicas: 50000, image: shop/app}").await;
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    let notes = request.plan.blast.note_lines().join("; ");
    assert!(notes.contains("will wait for other nodes"), "{notes}");
}

#[tokio::test]
async fn a_chart_cannot_hide_objects_in_a_list() {
    let Some(helm) = Helm::new("charts_items").await else { return };
    let hidden = "{apiVersion: v1, kind: ConfigMap, items: [{metadata: {name: unseen}}], \
                  metadata: {name: list, annotations: {helm.sh/hook: post-install}}}";
    let chart = helm.upload("1.0.0", &format!("{LEVEL}---\n{hidden}\n")).await;
    let refused = helm.env.refused(&format!("helm-install web {chart}")).await;
    assert!(refused.contains("has no apiVersion or kind"), "{refused}");
}

#[tokio::test]
async fn a_chart_cannot_disguise_an_object_as_a_test() {
    let Some(helm) = Helm::new("charts_disguise").await else { return };
    let test = "{apiVersion: v1, kind: Pod, metadata: {name: test, annotations: {helm.sh/hook: test}}}";
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}--- --- {test}{LEVEL}")).await;
    let refused = helm.env.refused(&format!("helm-install web {chart}")).await;
    assert!(refused.contains("events of a hook differ"), "{refused}");
}

#[tokio::test]
async fn helm_may_not_change_the_object_of_a_hook_that_the_card_leaves_out() {
    let Some(helm) = Helm::new("charts_unseen_hook").await else { return };
    let _runner = helm.env.runner("w1").await;
    let test = hook("hook-succeeded").replace("pre-install", "test");
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}---{test}")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set replicas=2")).await;
    helm.env.ends(id, RequestState::Succeeded).await;
    let plan = helm.env.view(id).await.request.plan.clone();
    assert!(!plan.diff.contains("level"), "{}", plan.diff);
    assert!(plan.objects().iter().all(|object| object.name != "level"), "{:?}", plan.objects());
}

#[tokio::test]
async fn a_chart_cannot_hide_an_object_by_the_spelling_of_its_kind() {
    let Some(helm) = Helm::new("charts_spelling").await else { return };
    create_level(&helm.env, json!({}));
    let chart = helm.upload("1.0.0", &hook("before-hook-creation").replace("ConfigMap", "configmap")).await;
    let refused = helm.env.refused(&format!("helm-install web {chart}")).await;
    assert!(refused.contains("has no kind configmap"), "{refused}");
}

#[tokio::test]
async fn a_chart_with_an_object_of_somebody_else_has_no_plan() {
    let Some(helm) = Helm::new("charts_owner").await else { return };
    create_level(&helm.env, json!({}));
    let chart = helm.upload("1.0.0", LEVEL).await;
    let refused = helm.env.refused(&format!("helm-install web {chart}")).await;
    assert!(refused.contains("level exists already and does not belong to release web"), "{refused}");
}

#[tokio::test]
async fn people_see_what_an_installation_removes_from_a_kept_object() {
    let Some(helm) = Helm::new("charts_kept").await else { return };
    let kept = LEVEL.replace("{name: level}", "{name: level, annotations: {helm.sh/resource-policy: keep}}");
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &kept).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds("helm-uninstall web").await;
    let chart = helm.upload("1.1.0", &kept.replace("data: {LEVEL: info}", "")).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    let diff = helm.env.view(id).await.request.plan.diff.clone();
    assert!(diff.contains("-  LEVEL: info"), "{diff}");
}

#[tokio::test]
async fn the_undo_of_an_installation_deletes_no_object_that_existed_before() {
    let Some(helm) = Helm::new("charts_adopted").await else { return };
    let kept = LEVEL.replace("{name: level}", "{name: level, annotations: {helm.sh/resource-policy: keep}}");
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &kept).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    helm.succeeds("helm-uninstall web").await;
    let chart = helm.upload("1.1.0", &format!("{WORKLOAD}---{LEVEL}")).await;
    let id = helm.env.ask(&format!("helm-install web {chart} --set image=crash")).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(level(&helm.env), Some("info".into()));
    assert_eq!(helm.env.get("Deployment", "web"), None);
}

#[tokio::test]
async fn the_hooks_of_an_undo_have_only_the_rights_of_the_requester() {
    let Some(mut helm) = Helm::new("charts_undo").await else { return };
    helm.env = helm.env.configured(|config| config.impersonate = true);
    let rbac = "rbac.authorization.k8s.io";
    helm.env.practice.apply(json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRole",
        "metadata": {"name": "all"}, "rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]}));
    helm.env.practice.apply(json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRoleBinding",
        "metadata": {"name": "all"}, "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "all"},
        "subjects": [{"apiGroup": rbac, "kind": "Group", "name": "oncall"}]}));
    let hook = hook("hook-failed").replace("pre-install", "pre-delete");
    let chart = helm.upload("1.0.0", &format!("{WORKLOAD}---{hook}")).await;
    let _runner = helm.env.runner("w1").await;
    let id = helm.env.ask(&format!("helm-install web {chart} --set image=crash")).await;
    helm.env.ends(id, RequestState::RolledBack).await;
    assert_eq!(level(&helm.env), Some("info".into()), "the hook has run");
    let effects = helm.env.effects();
    assert!(effects.iter().all(|call| call.impersonated_user.is_some()), "{effects:#?}");
}

#[tokio::test]
async fn helm_removes_no_text_from_an_approved_manifest() {
    let Some(helm) = Helm::new("charts_no_value").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &LEVEL.replace("info", r#""in\x3cno value>fo""#)).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    assert_eq!(level(&helm.env), Some("in<no value>fo".into()));
}

#[tokio::test]
async fn a_hook_neither_changes_nor_deletes_objects_of_others() {
    let Some(helm) = Helm::new("charts_hooks").await else { return };
    let mut late = Vec::new();
    for policy in ["hook-succeeded", "hook-failed", "before-hook-creation"] {
        let line = format!("helm-install web {}", helm.upload("1.0.0", &hook(policy)).await);
        late.push(helm.env.ask(&line).await);
        create_level(&helm.env, Value::Null);
        let refused = helm.env.refused(&line).await;
        assert!(refused.contains("ConfigMap level exists already"), "{policy}: {refused}");
        helm.env.practice.delete("v1", "ConfigMap", Some(NAMESPACE), "level");
    }
    create_level(&helm.env, Value::Null);
    let _runner = helm.env.runner("w1").await;
    for id in late {
        let note = helm.env.ends(id, RequestState::Failed).await;
        assert!(note.contains("ConfigMap level exists already"), "{note}");
    }
    assert_eq!(level(&helm.env), Some("by hand".into()));
}

#[tokio::test]
async fn a_hook_leaves_its_object_alone_after_another_release_has_taken_it_over() {
    let Some(helm) = Helm::new("charts_hook_taken_over").await else { return };
    let line = format!("helm-install web {}", helm.upload("1.0.0", &hook("before-hook-creation")).await);
    create_level(&helm.env, json!({"helm.sh/hook": "pre-install", "meta.helm.sh/release-name": "other"}));
    let refused = helm.env.refused(&line).await;
    assert!(refused.contains("ConfigMap level exists already"), "{refused}");
}

#[tokio::test]
async fn a_release_can_fill_the_secret_of_its_revision_but_not_exceed_it() {
    let Some(helm) = Helm::new("charts_secret_size").await else { return };
    let _runner = helm.env.runner("w1").await;
    let random = |bytes: usize| LEVEL.replace("info", &format!("x{{{{ randBytes {bytes} }}}}"));
    let line = format!("helm-install web {}", helm.upload("1.0.0", &random(800_000)).await);
    let refused = helm.env.refused(&line).await;
    assert!(refused.contains("too large for the Secret"), "{refused}");

    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.1", &random(30_000)).await)).await;
    let secret = helm.env.practice.get("v1", "Secret", Some(NAMESPACE), "sh.helm.release.v1.web.v1").unwrap();
    // The data has two layers of base64, so one copy of the manifest needs 53 kB.
    let stored = secret["data"]["release"].as_str().unwrap().len();
    assert!(stored < 70_000, "{stored}");
}

#[tokio::test]
async fn many_hooks_share_one_memory_limit() {
    let Some(helm) = Helm::new("charts_many_hooks").await else { return };
    let large = hook("hook-succeeded") + "extra: [{{ repeat 1000 \"{a: 0},\" }}]";
    let template = ["{{ range until 40 }}", "---", &large, "{{ end }}"].join("\n");
    let line = format!("helm-install web {}", helm.upload("1.0.0", &template).await);
    let refused = helm.env.refused(&line).await;
    assert!(refused.contains("the hooks of the release are too large"), "{refused}");
}

#[tokio::test]
async fn a_hook_needs_a_fixed_name() {
    let Some(helm) = Helm::new("charts_generated_name").await else { return };
    let template = hook("hook-succeeded").replace("name: level", "generateName: level-");
    let line = format!("helm-install web {}", helm.upload("1.0.0", &template).await);
    let refused = helm.env.refused(&line).await;
    assert!(refused.contains("does not support generateName"), "{refused}");
}

#[tokio::test]
async fn people_approve_that_a_hook_replaces_the_object_of_another_hook() {
    let Some(helm) = Helm::new("charts_foreign").await else { return };
    let line = format!("helm-install web {}", helm.upload("1.0.0", &hook("before-hook-creation")).await);
    let id = helm.env.ask(&line).await;
    create_level(&helm.env, json!({"helm.sh/hook": "pre-install"}));
    let _runner = helm.env.runner("w1").await;
    helm.env.ends(id, RequestState::Succeeded).await;
    let request = helm.env.view(id).await.request;
    assert_eq!(request.revision, 2, "people were asked again");
    let warning = "a hook replaces ConfigMap level, which another hook has created";
    assert!(
        request.plan.blast.note_lines().iter().any(|note| note == warning),
        "{:?}",
        request.plan.blast.note_lines()
    );
    assert_eq!(level(&helm.env), Some("info".into()));
}

#[tokio::test]
async fn people_are_asked_again_if_an_upgrade_would_overwrite_newer_changes() {
    let Some(helm) = Helm::new("charts_drift").await else { return };
    let runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", WORKLOAD).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    runner.stop().await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart} --set replicas=3")).await;
    let mut live = helm.env.get("Deployment", "web").expect("the deployment");
    live["spec"]["replicas"] = 9.into();
    helm.env.practice.apply(live);
    let _runner = helm.env.runner("w2").await;
    helm.env.ends(id, RequestState::Succeeded).await;
    let request = helm.env.view(id).await.request;
    assert_eq!(request.revision, 2);
    assert!(request.plan.diff.contains("-  replicas: 9"), "{}", request.plan.diff);
}

#[tokio::test]
async fn people_see_that_an_upgrade_changes_the_order_of_containers() {
    let Some(helm) = Helm::new("charts_order").await else { return };
    let with = |first: &str, second: &str| {
        let containers = format!("[{{name: {first}, image: a}}, {{name: {second}, image: a}}]");
        WORKLOAD.replace("spec: {containers:", &format!("spec: {{initContainers: {containers}, containers:"))
    };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", &with("check", "fetch")).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let chart = helm.upload("1.1.0", &with("fetch", "check")).await;
    let id = helm.env.ask(&format!("helm-upgrade web {chart}")).await;
    let diff = helm.env.view(id).await.request.plan.diff.clone();
    assert!(diff.contains("@@ Deployment web @@") && diff.contains("name: fetch"), "{diff}");
}

#[tokio::test]
async fn a_plan_warns_if_a_quota_refuses_the_pods_of_a_hook_or_a_new_object() {
    let Some(helm) = Helm::new("charts_quota").await else { return };
    helm.env.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "team", "namespace": NAMESPACE}, "spec": {"hard": {"limits.cpu": "9"}}}));
    let pod =
        |name: &str| json!({"restartPolicy": "Never", "containers": [{"name": name, "image": "app:1"}]});
    let job = |name: &str| json!({"template": {"spec": pod(name)}});
    let hook = json!({"name": "hook", "annotations": {"helm.sh/hook": "pre-install"}});
    let mut privileged = job("hook");
    privileged["template"]["spec"]["hostPID"] = true.into();
    let cron = json!({"schedule": "0 3 * * *", "jobTemplate": {"spec": job("cron")}});
    let objects = [
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": hook, "spec": privileged}),
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "cron"}, "spec": cron}),
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare"}, "spec": {
            "containers": [{"name": "bare", "image": "app:1", "resources": {"limits": {"cpu": "1"}}}]}}),
    ];
    let chart = helm.upload("1.0.0", &objects.map(|one| format!("---\n{one:#}\n")).concat()).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    let notes = helm.env.view(id).await.request.plan.blast.note_lines().concat();
    let lacks = |container: &str| notes.contains(&format!("container {container} lacks"));
    assert_eq!(["hook", "cron", "bare"].map(lacks), [true, true, false], "{notes}");
    assert!(notes.find("hostPID").expect("a warning") < notes.find("quota").expect("a note"), "{notes}");
}

#[tokio::test]
async fn secret_values_are_hidden_wherever_a_chart_copies_them() {
    let Some(helm) = Helm::new("charts_secrets").await else { return };
    let values = format!("password: {SECRET}\n");
    let fails = r#"{{ fail (printf "cannot log in with %s" .Values.password) }}"#;
    let chart = helm.upload("0.1.0", fails).await;
    let SubmitOutcome::Rejected(Rejection::NoPlan(why)) = install(&helm.env, "ann", &chart, &values).await
    else {
        panic!("a plan")
    };
    assert!(why.contains("cannot log in with (hidden)"), "{why}");

    let chart = helm.upload("1.0.0", COPIES).await;
    let runner = helm.env.runner("w1").await;
    let SubmitOutcome::Request { request, .. } = install(&helm.env, "ann", &chart, &values).await else {
        panic!("no request")
    };
    helm.env.ends(request.id, RequestState::Succeeded).await;
    let diff = &request.plan.diff;
    for part in ["login: app (hidden)", "encoded: (hidden)", "- (hidden)"] {
        assert!(diff.contains(part), "{part}: {diff}");
    }
    assert_eq!(tables_with(&helm.env.owner_url, SECRET).await, Vec::<String>::new());
    let newest = helm.history().await[0].read(&helm.env.cluster()).await.expect("the release");
    assert!(newest.info.notes.contains(SECRET) && !newest.values_and_notes().contains(SECRET));

    let warning = "the chart copies secret values into Deployment web, ConfigMap web; the diff hides them, so you cannot check them";
    assert!(
        request.plan.blast.note_lines().iter().any(|note| note == warning),
        "{:?}",
        request.plan.blast.note_lines()
    );

    // The diff shows approvers that a password has changed.
    runner.stop().await;
    let diff = async |values: &str| match upgrade(&helm.env, &chart, values).await {
        SubmitOutcome::Request { request, .. } => request.plan.diff.clone(),
        other => panic!("{other:?}"),
    };
    assert!(!diff(&format!("{values}replicas: 2")).await.contains("login"));
    let changed = diff("{password: sw0rdfish-2, replicas: 2}").await;
    assert!(changed.contains("+  login: app (hidden, changed)\n"), "{changed}");
}

#[tokio::test]
async fn one_person_cannot_block_the_charts_of_others() {
    let Some(helm) = Helm::new("charts_endless").await else { return };
    let [endless, level] = [helm.upload("1.0.0", ENDLESS).await, helm.upload("1.0.1", LEVEL).await];
    let mut all: FuturesUnordered<_> = (0..8).map(|_| install(&helm.env, "ann", &endless, "")).collect();
    let first = all.next().await;
    assert!(
        matches!(&first, Some(SubmitOutcome::Rejected(Rejection::Unavailable(why)))
            if why.contains("only one at a time")),
        "{first:?}"
    );
    // Keep polling ann's requests, because they may hold connections to the database.
    let other = tokio::select! {
        other = install(&helm.env, "bob", &level, "") => other,
        _ = all.count() => panic!("ann's endless chart ended first"),
    };
    assert!(matches!(other, SubmitOutcome::Request { .. }), "{other:?}");
}

#[tokio::test]
async fn people_learn_that_definitions_may_remain_after_a_failed_installation() {
    let Some(helm) = Helm::new("charts_remains").await else { return };
    let chart = helm.upload("1.0.0", LEVEL).await;
    let id = helm.env.ask(&format!("helm-install web {chart}")).await;
    // Helm creates the CustomResourceDefinitions, and then fails to store the release.
    helm.env.practice.apply(broken_webhook("CREATE", "secrets"));
    let _runner = helm.env.runner("w1").await;
    let note = helm.env.ends(id, RequestState::RolledBack).await;
    assert!(note.contains("CustomResourceDefinitions of the chart may remain"), "{note}");
    let definition = ("apiextensions.k8s.io/v1", "CustomResourceDefinition");
    assert!(helm.env.practice.get(definition.0, definition.1, None, "shops.example.org").is_some());
    assert_eq!(level(&helm.env), None);
}

#[tokio::test]
async fn a_rollback_takes_no_object_of_somebody_else() {
    let Some(helm) = Helm::new("charts_rollback_owner").await else { return };
    let _runner = helm.env.runner("w1").await;
    let chart = helm.upload("1.0.0", LEVEL).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let chart = helm.upload("1.1.0", &LEVEL.replace("name: level", "name: other")).await;
    helm.succeeds(&format!("helm-upgrade web {chart}")).await;
    create_level(&helm.env, json!({}));
    let refused = helm.env.refused("helm-rollback web").await;
    assert!(refused.contains("does not belong to release web"), "{refused}");
}

#[tokio::test]
async fn an_installation_overwrites_a_kept_object_as_its_plan_shows() {
    let Some(helm) = Helm::new("charts_conflict").await else { return };
    // `helm uninstall` keeps an object with any resource policy.
    let kept =
        LEVEL.replace("{name: level}", "{name: level, annotations: {helm.sh/resource-policy: delete}}");
    let _runner = helm.env.runner("w1").await;
    let install = format!("helm-install web {}", helm.upload("1.0.0", &kept).await);
    let notes = helm.env.planned(&install, |_| {}).await.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("an undo keeps ConfigMap level")), "{notes:?}");
    helm.succeeds(&install).await;
    helm.succeeds("helm-uninstall web").await;
    let maps: Api<ConfigMap> = Api::namespaced(helm.env.client().await, NAMESPACE);
    let change = Patch::Apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"LEVEL": "by hand"}}));
    maps.patch("level", &PatchParams::apply("ann").force(), &change).await.expect("a change by hand");
    helm.succeeds(&install).await;
    assert_eq!(level(&helm.env), Some("info".into()));
}

#[tokio::test]
async fn a_new_version_of_a_chart_is_an_upgrade_even_with_the_same_objects() {
    let Some(helm) = Helm::new("charts_version").await else { return };
    let _runner = helm.env.runner("w1").await;
    helm.succeeds(&format!("helm-install web {}", helm.upload("1.0.0", LEVEL).await)).await;
    helm.succeeds(&format!("helm-upgrade web {}", helm.upload("1.1.0", LEVEL).await)).await;
}

#[tokio::test]
async fn a_release_leaves_an_object_alone_that_another_release_has_taken_over() {
    let Some(helm) = Helm::new("charts_taken_over").await else { return };
    let (env, runner) = (&helm.env, helm.env.runner("w1").await);
    let both = helm.upload("1.0.0", &format!("{WORKLOAD}---{LEVEL}")).await;
    helm.succeeds(&format!("helm-install web {both}")).await;
    runner.stop().await;
    let approved = env.ask("helm-uninstall web").await;
    let annotate = |name: &str, value: &str| {
        let mut live = env.practice.get("v1", "ConfigMap", Some(NAMESPACE), "level").expect("the object");
        live["metadata"]["annotations"][name] = value.into();
        env.practice.apply(live);
    };
    annotate("meta.helm.sh/release-name", "other");
    let _runner = env.runner("w2").await;
    let note = env.ends(approved, RequestState::Failed).await;
    assert!(note.contains("ConfigMap level belongs to release other"), "{note}");
    let drop_it = format!("helm-upgrade web {}", helm.upload("1.1.0", WORKLOAD).await);
    for line in [&drop_it, &format!("helm-upgrade web {both} --set replicas=2")] {
        let refused = env.refused(line).await;
        assert!(refused.contains("belongs to release other"), "{refused}");
    }

    // The advice in the refusal works.
    annotate("helm.sh/resource-policy", "keep");
    helm.succeeds(&drop_it).await;
    helm.succeeds("helm-uninstall web").await;
    assert_eq!(level(env), Some("info".into()));
}

#[tokio::test]
async fn an_installation_changes_no_definition_of_another_release() {
    let Some(helm) = Helm::new("charts_definition").await else { return };
    let mut definition: Value =
        serde_saphyr::from_str(crate::runner::releases::release::DEFINITION).expect("YAML");
    definition["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "other"});
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["description"] = "theirs".into();
    helm.env.practice.apply(definition);
    let refused = helm.env.refused(&format!("helm-install web {}", helm.upload("1.0.0", LEVEL).await)).await;
    assert!(refused.contains("belongs to release other"), "{refused}");
}

#[tokio::test]
async fn a_value_that_a_chart_writes_into_a_secret_is_hidden_whatever_its_name() {
    let Some(helm) = Helm::new("charts_secret_value").await else { return };
    let templates = r#"
{apiVersion: v1, kind: Secret, metadata: {name: db}, data: {a: "{{ .Values.login | b64enc }}"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {dsn: "app/{{ .Values.login }}", LEVEL: "{{ .Values.level }}"}}
"#;
    let (env, chart) = (&helm.env, helm.upload("1.0.0", templates).await);
    let parameters = json!({"chart": chart, "set": {"login": SECRET, "level": "verbose"}});
    let outcome = submit(env, "helm-install", "ann", parameters).await;
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("{outcome:?}") };
    let shown = json!([request.plan.diff, request.plan.effects]).to_string();
    assert!(!shown.contains(SECRET) && shown.contains("level: verbose"), "{shown}");

    let _runner = env.runner("w1").await;
    env.ends(request.id, RequestState::Succeeded).await;
    let release = helm.history().await[0].read(&env.cluster()).await.expect("the release");
    assert!(!release.values_and_notes().contains(SECRET));
    let filter = ledger::EntryFilter { limit: 100, ..ledger::EntryFilter::default() };
    let log = format!("{:?}", env.ledger.audit().entries(&filter).await.expect("entries"));
    assert!(log.contains("login") && !log.contains(SECRET) && !log.contains("verbose"), "{log}");
}
