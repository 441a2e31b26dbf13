//! Tests changes of objects that Argo CD, Flux or Helm manage.

use crate::environment::{all_rights, with_rights};
use crate::runner::environment::{Environment, NAMESPACE, WEBHOOK, broken_webhook, deployment, eventually};
use crate::runner::plans::{paused, writes};
use engine::gate::{Explanation, SubmitOutcome};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use kube::Api;
use kube::api::{Patch, PatchParams};
use ledger::RequestOrigin;
use model::{Ask, Phase, RequestId, RequestState};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Applies a Deployment like a GitOps tool: with server-side apply, and the tool as field manager.
async fn apply(env: &Environment, manager: &str, name: &str, marks: Value) {
    let mut object = deployment(name, 2, "shop/app:1");
    for (field, value) in marks.as_object().expect("fields") {
        object["metadata"][field] = value.clone();
    }
    let deployments: Api<Deployment> = Api::namespaced(env.client().await, NAMESPACE);
    let params = PatchParams::apply(manager).force();
    deployments.patch(name, &params, &Patch::Apply(object)).await.expect("applied");
    env.practice.settled().await;
}

/// Creates a custom resource, its definition and its namespace.
async fn custom(env: &Environment, object: Value) {
    let text = |field: &str| object[field].as_str().expect("a text");
    env.practice.apply(simulator::definition(text("apiVersion"), text("kind")));
    let namespace = &object["metadata"]["namespace"];
    env.practice.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}));
    env.practice.settled().await;
    env.practice.apply(object);
}

/// Creates a Kustomization that manages `cart`.
async fn kustomization(env: &Environment) {
    let entry = json!({"id": format!("{NAMESPACE}_cart_apps_Deployment"), "v": "v1"});
    let object = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
        "metadata": {"name": "apps", "namespace": "flux-system"}, "spec": {"interval": "10m0s"},
        "status": {"inventory": {"entries": [entry]}, "conditions": [{"type": "Ready", "status": "True"}]}});
    custom(env, object).await;
}

/// Returns the warnings in the plan that people would see.
async fn warnings(env: &Environment, line: &str) -> Vec<String> {
    let ask = env.planned(line, |_| {}).await.ask;
    match env.gate().explain(&ask, Timestamp::now()).await.expect("an answer") {
        Explanation::Decided(plan, _) => plan.blast.note_lines(),
        other => panic!("{line}: {other:?}"),
    }
}

#[tokio::test]
async fn people_see_when_a_tool_will_revert_the_change() {
    let env = Environment::new("runner_gitops").await;
    let tracked = json!({"argocd.argoproj.io/tracking-id": "store:apps/Deployment:shop/checkout"});
    apply(&env, "argocd-controller", "checkout", json!({"annotations": tracked})).await;
    let flux = json!({"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux-system"});
    apply(&env, "kustomize-controller", "cart", json!({"labels": flux})).await;
    apply(&env, "helm", "search", json!({"annotations": {"meta.helm.sh/release-name": "search"}})).await;

    let less =
        "Argo CD (application store) will revert this at its next sync, or within seconds if self-heal is on";
    assert_eq!(warnings(&env, "scale deploy/checkout 3").await, [less], "there is no Application here");

    let managed = json!({"group": "apps", "kind": "Deployment", "namespace": NAMESPACE, "name": "checkout"});
    let application = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"name": "store", "namespace": "argocd"},
        "spec": {"syncPolicy": {"automated": {"selfHeal": true}}}, "status": {"resources": [managed]}});
    custom(&env, application).await;
    kustomization(&env).await;
    for (line, warning) in [
        (
            "scale deploy/checkout 3",
            "Argo CD (application store) will revert this in about 5 seconds, because self-heal is on",
        ),
        (
            "set-image deploy/cart app=shop/app:2",
            "Flux (Kustomization apps) will revert this within 10 minutes",
        ),
        ("scale deploy/search 3", "the next helm upgrade of release search will revert this"),
    ] {
        assert_eq!(warnings(&env, line).await, [warning], "{line}");
    }
    for line in ["restart deploy/checkout", "restart deploy/cart", "restart deploy/search"] {
        assert_eq!(warnings(&env, line).await, [""; 0], "{line}: no manifest contradicts a restart");
    }

    let kafka = json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "Kafka",
        "metadata": {"name": "main", "namespace": NAMESPACE}});
    custom(&env, kafka).await;
    let kafka = env.practice.get("kafka.strimzi.io/v1", "Kafka", Some(NAMESPACE), "main").expect("it");
    let owner = json!({"apiVersion": kafka["apiVersion"], "kind": "Kafka", "name": "main",
        "uid": kafka["metadata"]["uid"], "controller": true});
    apply(&env, "strimzi", "exporter", json!({"ownerReferences": [owner]})).await;
    let warning = "the operator of Kafka main may revert this";
    assert_eq!(warnings(&env, "scale deploy/exporter 3").await, [warning]);
}

#[tokio::test]
async fn a_field_that_a_kustomization_ignores_is_not_reverted() {
    let env = Environment::new("runner_flux_ignore").await;
    let flux = json!({"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux-system"});
    apply(&env, "kustomize-controller", "cart", json!({"labels": flux})).await;
    kustomization(&env).await;
    let reverts = ["Flux (Kustomization apps) will revert this within 10 minutes"];
    assert_eq!(warnings(&env, "scale deploy/cart 3").await, reverts);

    let apps =
        env.practice.get("kustomize.toolkit.fluxcd.io/v1", "Kustomization", Some("flux-system"), "apps");
    let mut apps = apps.expect("the Kustomization");
    apps["spec"]["ignore"] = json!([{"paths": ["/spec/replicas"], "target": {"kind": "Deployment"}}]);
    env.practice.apply(apps);
    assert_eq!(warnings(&env, "scale deploy/cart 3").await, [""; 0]);
    assert_eq!(warnings(&env, "set-image deploy/cart app=shop/app:2").await, reverts);
}

#[tokio::test]
async fn a_change_that_argo_cd_reverts_has_failed() {
    let env = Environment::new("runner_reverted").await;
    apply(&env, "argocd-controller", "checkout", json!({})).await;
    let _runner = env.runner("w1").await;
    // This image cannot be pulled, so the rollout lasts until it is reverted.
    let id = env.ask("set-image deploy/checkout app=shop/app:nope").await;
    env.until(id, &[RequestState::Verifying]).await;
    apply(&env, "argocd-controller", "checkout", json!({})).await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.starts_with("Argo CD reverted this change."), "{note}");
    assert_eq!(env.image("checkout"), "shop/app:1");
}

/// Creates an Application with self-heal that manages `checkout` and `cart`.
async fn application(env: &Environment, metadata: Value) {
    let managed = ["checkout", "cart"]
        .map(|name| json!({"group": "apps", "kind": "Deployment", "namespace": NAMESPACE, "name": name}));
    let mut application = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"name": "store", "namespace": "argocd"},
        "spec": {"syncPolicy": {"automated": {"selfHeal": true}}},
        "status": {"resources": managed, "sync": {"status": "Synced"}}});
    for (field, value) in metadata.as_object().expect("fields") {
        application["metadata"][field] = value.clone();
    }
    custom(env, application).await;
    for name in ["checkout", "cart"] {
        apply(env, "argocd-controller", name, json!({"annotations": tracked(name)})).await;
    }
}

fn tracked(name: &str) -> Value {
    json!({"argocd.argoproj.io/tracking-id": format!("store:apps/Deployment:{NAMESPACE}/{name}")})
}

fn sync(env: &Environment) -> Value {
    let store = env.practice.get("argoproj.io/v1alpha1", "Application", Some("argocd"), "store");
    store.expect("the application")["spec"]["syncPolicy"]["automated"].clone()
}

/// Acts like Argo CD: reverts every change of replicas, unless the Application is paused.
/// Takes milliseconds instead of seconds.
async fn self_heal(env: &Environment) -> AbortOnDrop {
    let (practice, client) = (env.practice.clone(), env.client().await);
    let deployments: Api<Deployment> = Api::namespaced(client, NAMESPACE);
    AbortOnDrop(tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_millis(20)).await;
            for name in ["checkout", "cart"] {
                // Patch only a Deployment that differs. A needless patch could start before the
                // pause, arrive after the change, and revert it.
                let live = practice.get("apps/v1", "Deployment", Some(NAMESPACE), name).expect("it exists");
                let store = practice.get("argoproj.io/v1alpha1", "Application", Some("argocd"), "store");
                let is_paused =
                    store.is_none_or(|it| it["spec"]["syncPolicy"]["automated"]["enabled"] == false);
                if is_paused || live["spec"]["replicas"] == 2 {
                    continue;
                }
                let mut manifest = deployment(name, 2, "shop/app:1");
                manifest["metadata"]["annotations"] = tracked(name);
                let params = PatchParams::apply("argocd-controller").force();
                deployments.patch(name, &params, &Patch::Apply(manifest)).await.expect("applied");
            }
        }
    }))
}

struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[tokio::test]
async fn the_sync_resumes_after_the_last_temporary_change() {
    let env = Environment::new("runner_temporary").await;
    application(&env, json!({})).await;
    let _argo_cd = self_heal(&env).await;
    let _runner = env.runner("w1").await;
    let before = sync(&env);
    let one = env.ask("scale deploy/checkout 4 --for 1h").await;
    let two = env.ask("scale deploy/cart 3 --for 1h").await;
    for id in [one, two] {
        eventually("the change to be in effect", || async {
            let view = env.view(id).await;
            assert!(!view.request.state.is_final(), "{:?}", view.request.note);
            view.request.plan.temporary_until(&view.steps).map(drop)
        })
        .await;
    }
    assert_eq!(
        (env.replicas("checkout"), env.replicas("cart"), &sync(&env)["enabled"]),
        (4, 3, &json!(false))
    );
    env.cancel(one).await;
    env.ends(one, RequestState::Succeeded).await;
    assert_eq!(
        (env.replicas("checkout"), env.replicas("cart"), &sync(&env)["enabled"]),
        (2, 3, &json!(false))
    );
    env.cancel(two).await;
    env.ends(two, RequestState::Succeeded).await;
    assert_eq!((env.replicas("cart"), sync(&env)), (2, before));
}

#[tokio::test]
async fn healing_makes_a_temporary_change_where_a_tool_would_revert_it() {
    let healer = "[[machine]]\nname = \"healer\"\nidentities = [\"alert:*\"]\ngroups = [\"machines\"]\n";
    let env = Environment::new("runner_healing").await.with_rules(healer);
    application(&env, json!({})).await;
    env.deployment("plain", 2).await;
    let lasts = async |actor: &str, name: &str| {
        let ask = env.planned(&format!("scale deploy/{name} 4"), |_| {}).await.ask;
        let ask = Ask { key: RequestId::new().to_string(), actor: actor.parse().unwrap(), ..ask };
        match env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.unwrap() {
            SubmitOutcome::Request { request, .. } => request.ask.parameters["for_s"].as_u64(),
            other => panic!("no request: {other:?}"),
        }
    };
    assert_eq!(lasts("alert:Busy", "checkout").await, Some(7200));
    assert_eq!(lasts("alert:Busy", "plain").await, None, "no tool would revert the change");
    assert_eq!(lasts("console:ann", "cart").await, None, "a person chooses the duration");
}

#[tokio::test]
async fn an_outage_does_not_make_a_healing_lasting() {
    let healer = "[[machine]]\nname = \"healer\"\nidentities = [\"alert:*\"]\ngroups = [\"machines\"]\n";
    let env = Environment::new("runner_healing_outage").await.with_rules(healer);
    application(&env, json!({})).await;
    let ask = env.planned("scale deploy/checkout 4", |_| {}).await.ask;
    let ask = Ask { actor: "alert:Busy".parse().unwrap(), ..ask };
    env.practice.faults().fail_only("/applications");
    env.practice.faults().fail_next(1, 503);
    let once = Ask { key: RequestId::new().to_string(), dry_run: true, ..ask.clone() };
    let outcome = env.gate().submit(once, &RequestOrigin::Other, Timestamp::now()).await.unwrap();
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("no request: {outcome:?}") };
    assert_eq!(request.ask.parameters["for_s"], 7200);
    env.practice.faults().fail_share(1.0, 503);
    let outcome = env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.unwrap();
    assert!(
        matches!(outcome, SubmitOutcome::Rejected(engine::gate::Rejection::Unavailable(_))),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn a_huge_application_does_not_switch_off_the_check_for_a_revert() {
    let env = Environment::new("runner_huge_app").await;
    application(&env, json!({})).await;
    let huge = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"name": "store", "namespace": "tenant"},
        "spec": {"info": vec![json!({"name": "a"}); 26_000]}});
    custom(&env, huge).await;
    let notes = warnings(&env, "scale deploy/checkout 4").await;
    assert!(notes.concat().contains("Petrel cannot read the settings of Argo CD"), "{notes:?}");
}

#[tokio::test]
async fn healing_joins_the_pause_of_another_temporary_change() {
    let healer = "[[machine]]\nname = \"healer\"\nidentities = [\"alert:*\"]\ngroups = [\"machines\"]\n";
    let env = Environment::new("runner_healing_paused").await.with_rules(healer);
    application(&env, json!({})).await;
    let _runner = env.runner("w1").await;
    crate::runner::plans::paused(&env, env.ask("scale deploy/checkout 4 --for 1h").await).await;
    let ask = env.planned("scale deploy/cart 4", |_| {}).await.ask;
    let ask = Ask { key: RequestId::new().to_string(), actor: "alert:Busy".parse().unwrap(), ..ask };
    let outcome = env.gate().submit(ask, &RequestOrigin::Other, Timestamp::now()).await.unwrap();
    let SubmitOutcome::Request { request, .. } = outcome else { panic!("no request: {outcome:?}") };
    assert_eq!(request.ask.parameters["for_s"], 7200);
}

#[tokio::test]
async fn a_pause_that_arrives_after_a_cancellation_does_not_stay() {
    let mut env = Environment::new("runner_late_pause").await;
    env.can_arrive_for = Duration::from_secs(15);
    application(&env, json!({})).await;
    let before = sync(&env);
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    let faults = env.practice.faults();
    faults.fail_only("/applications/store");
    faults.spare_reads(true);
    faults.deliver_late(Duration::from_secs(10));
    faults.fail_share(1.0, 504);
    let _runner = env.runner("w1").await;
    eventually("a retry", async || env.view(id).await.run.is_some_and(|run| run.progress.is_some())).await;
    env.cancel(id).await;
    eventually("the late pause", async || sync(&env) != before).await;
    faults.clear();
    env.end(id).await;
    assert_eq!(sync(&env), before);
}

/// The test kills the runner after each of its writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_sync_stays_paused_after_crashes_and_failures() {
    let env = Environment::new("runner_paused").await;
    application(&env, json!({})).await;
    let before = sync(&env);
    let id = env.ask("scale deploy/checkout 4 --for 1s").await;
    let (mut written, mut deaths) = (0, 0);
    while !env.view(id).await.request.state.is_final() {
        let _runner = env.runner_with(&format!("w{deaths}"), Duration::from_millis(600)).await;
        ledger::testing::as_soon_as("another write", || async {
            let is_over = env.view(id).await.request.state.is_final();
            is_over || writes(&env, id).await > written
        })
        .await;
        (written, deaths) = (writes(&env, id).await, deaths + 1);
    }
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!((env.replicas("checkout"), sync(&env)), (2, before.clone()));
    assert_eq!(env.step_keys(), [format!("{id}/1/act/1"), format!("{id}/1/undo/0")], "{deaths} deaths");

    let _runner = env.runner("last").await;
    let id = env.ask("set-image deploy/checkout app=crash --for 1h").await;
    env.ends(id, RequestState::RolledBack).await;
    assert_eq!((env.image("checkout").as_str(), sync(&env)), ("shop/app:1", before));
}

#[tokio::test]
async fn a_pause_that_a_dead_worker_began_is_unknown_if_the_cluster_refuses_the_next() {
    let env = Environment::new("runner_pause_refused").await;
    application(&env, json!({})).await;
    let id = env.ask("scale deploy/checkout 4 --for 1h").await;
    let (ledger, now) = (&env.ledger, Timestamp::now());
    let claim = ledger.runs().claim_runs("dead", Duration::ZERO, 1, now).await.unwrap().remove(0);
    ledger.runs().intend_step(&claim.fence, Phase::Act, 0, &json!({"key": ""}), now).await.unwrap();
    let (kubeconfig, mut rights) = (env.config.kubeconfig.clone().expect("a file"), all_rights());
    let limited = kubeconfig.with_file_name("limited");
    rights.retain(|right| right.resource.1 != "applications" || right.verb.to_string() != "patch");
    std::fs::write(&limited, with_rights(&env.practice, &rights)).expect("a kubeconfig");
    let env = env.configured(|config| config.kubeconfig = Some(limited));
    let _runner = env.runner("w2").await;
    env.until_progress(id, "could still arrive").await;
    env.advance(env.can_arrive_for);
    let (_, note) = env.end(id).await;
    assert!(note.contains("Application store may be paused"), "{note}");
}

#[tokio::test]
async fn a_temporary_change_is_refused_if_nobody_can_pause_the_sync() {
    let env = Environment::new("runner_unpausable").await;
    let set = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "ApplicationSet",
        "metadata": {"name": "stores", "namespace": "argocd"}, "spec": {}});
    custom(&env, set.clone()).await;
    let stored = env.practice.get("argoproj.io/v1alpha1", "ApplicationSet", Some("argocd"), "stores");
    let owner = json!({"apiVersion": set["apiVersion"], "kind": "ApplicationSet", "name": "stores",
        "uid": stored.expect("it")["metadata"]["uid"], "controller": true});
    application(&env, json!({"ownerReferences": [owner]})).await;
    let line = "scale deploy/checkout 4 --for 1h";
    let refused = env.refused(line).await;
    assert!(refused.contains("a pause would not last"), "{refused}");
    let mut ignoring = set;
    ignoring["spec"]["ignoreApplicationDifferences"] = json!([{"jsonPointers": ["/spec/syncPolicy"]}]);
    env.practice.apply(ignoring.clone());
    let refused = env.refused(line).await;
    assert!(refused.contains("add petrel.dev/paused to spec.preservedFields"), "{refused}");
    ignoring["spec"]["preservedFields"] = json!({"annotations": ["petrel.dev/paused"]});
    env.practice.apply(ignoring);
    env.planned(line, |_| {}).await;
    env.practice.delete("argoproj.io/v1alpha1", "Application", Some("argocd"), "store");
    let refused = env.refused(line).await;
    assert!(refused.contains("Petrel cannot pause it"), "{refused}");
}

#[tokio::test]
async fn a_missing_or_unreadable_application_counts_if_argo_cd_has_written_the_labelled_object() {
    let env = Environment::new("runner_unreadable_app").await;
    application(&env, json!({})).await;
    let label = json!({"labels": {"app.kubernetes.io/instance": "store"}});
    apply(&env, "argocd-controller", "search", label.clone()).await;
    apply(&env, "kubectl", "manual", label).await;
    let refused = env.refused("scale deploy/search 3 --for 1h").await;
    assert!(refused.contains("its settings are in or for another cluster"), "{refused}");

    let mut rights = all_rights();
    rights.retain(|right| right.resource.1 != "applications");
    let limited = env.config.kubeconfig.as_ref().expect("a file").with_file_name("limited");
    std::fs::write(&limited, with_rights(&env.practice, &rights)).expect("a kubeconfig");
    let env = env.configured(|config| config.kubeconfig = Some(limited));

    let refused = env.refused("scale deploy/search 3 --for 1h").await;
    assert!(refused.contains(r#"cannot list resource "applications""#), "{refused}");
    let notes = warnings(&env, "scale deploy/search 3").await;
    assert!(notes.concat().contains("Argo CD (application store) will revert this"), "{notes:?}");
    assert_eq!(warnings(&env, "scale deploy/manual 3 --for 1h").await, [""; 0]);
}

#[tokio::test]
async fn a_cap_pauses_the_tool_that_manages_the_autoscaler_and_restores_both_bounds() {
    let env = Environment::new("runner_gitops_cap").await;
    let (version, kind) = ("autoscaling/v2", "HorizontalPodAutoscaler");
    let managed = json!({"group": "autoscaling", "kind": kind, "namespace": NAMESPACE, "name": "web"});
    let store = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"name": "store", "namespace": "argocd"},
        "spec": {"syncPolicy": {"automated": {"selfHeal": true}}},
        "status": {"resources": [managed], "sync": {"status": "Synced"}}});
    custom(&env, store).await;
    env.deployment("web", 4).await;
    let id = format!("store:autoscaling/{kind}:{NAMESPACE}/web");
    let hpa = json!({"apiVersion": version, "kind": kind,
        "metadata": {"name": "web", "annotations": {"argocd.argoproj.io/tracking-id": id}},
        "spec": {"minReplicas": 3, "maxReplicas": 8,
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}}});
    let api: Api<HorizontalPodAutoscaler> = Api::namespaced(env.client().await, NAMESPACE);
    api.patch("web", &PatchParams::apply("argocd-controller"), &Patch::Apply(hpa)).await.expect("applied");
    env.practice.settled().await;
    let bounds = || {
        let hpa = env.practice.get(version, kind, Some(NAMESPACE), "web").expect("the HPA");
        ["minReplicas", "maxReplicas"].map(|field| hpa["spec"][field].clone())
    };

    let (id, _runner) = (env.ask("scale deploy/web 2").await, env.runner("w1").await);
    paused(&env, id).await;
    assert_eq!(bounds(), [2, 2]);
    assert_eq!(sync(&env)["enabled"], false);
    env.advance(Duration::from_hours(1));
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(bounds(), [3, 8]);
    assert_eq!(sync(&env), json!({"selfHeal": true}));
}

/// Stores an approved request that is so old that the runner plans it again.
async fn ask_a_minute_ago(env: &Environment, line: &str) -> RequestId {
    env.submit(&env.planned_at(line, Timestamp::now() - Duration::from_mins(1), |_| {}).await).await
}

#[tokio::test]
async fn a_temporary_change_waits_for_the_end_of_an_outage_that_prevents_the_pause() {
    let env = Environment::new("runner_pause_outage").await;
    application(&env, json!({})).await;
    let id = ask_a_minute_ago(&env, "scale deploy/checkout 4 --for 1h").await;
    env.practice.apply(broken_webhook("UPDATE", "applications"));
    let _runner = env.runner("w1").await;
    eventually("the card to say why nothing happens", || async {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run?.progress.filter(|line| line.contains("Petrel cannot pause it"))
    })
    .await;
    assert!(env.practice.delete(WEBHOOK.0, WEBHOOK.1, None, "gate"));
    eventually("the change", || async { env.replicas("checkout") == 4 }).await;
    assert_eq!(sync(&env)["enabled"], false);
}

#[tokio::test]
async fn an_error_of_the_check_before_the_first_change_shows_no_secret() {
    let env = Environment::new("runner_recheck_secret").await;
    application(&env, json!({})).await;
    apply(&env, "kubectl", "search", json!({})).await;
    let id = ask_a_minute_ago(&env, "scale deploy/search 4 --for 1h").await;
    let label = json!({"labels": {"app.kubernetes.io/instance": "xoxb-1234567890-abcdefghij"}});
    apply(&env, "argocd-controller", "search", label).await;
    let _runner = env.runner("w1").await;
    let note = env.ends(id, RequestState::Failed).await;
    assert!(note.contains("Petrel cannot pause it") && !note.contains("abcdefghij"), "{note}");
}

#[tokio::test]
async fn a_sync_to_another_cluster_is_not_paused() {
    let env = Environment::new("runner_destination").await;
    let managed = ["checkout", "search"]
        .map(|name| json!({"group": "apps", "kind": "Deployment", "namespace": NAMESPACE, "name": name}));
    let store = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
        "metadata": {"name": "store", "namespace": "argocd"},
        "spec": {"destination": {"name": "prod"}, "syncPolicy": {"automated": {"selfHeal": true}}},
        "status": {"resources": managed}});
    custom(&env, store.clone()).await;
    let entry = json!({"id": format!("{NAMESPACE}_cart_apps_Deployment"), "v": "v1"});
    let apps = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
        "metadata": {"name": "apps", "namespace": "flux-system"},
        "spec": {"interval": "10m0s", "kubeConfig": {"secretRef": {"name": "prod"}}},
        "status": {"inventory": {"entries": [entry]}}});
    custom(&env, apps.clone()).await;

    apply(&env, "kubectl", "search", json!({"labels": {"app.kubernetes.io/instance": "store"}})).await;
    let notes = warnings(&env, "scale deploy/search 3 --for 1h").await;
    assert!(!notes.iter().any(|note| note.contains("store")), "{notes:?}");

    let flux = json!({"kustomize.toolkit.fluxcd.io/name": "apps",
        "kustomize.toolkit.fluxcd.io/namespace": "flux-system"});
    for (name, manager, marks, mut source) in [
        ("checkout", "argocd-controller", json!({"annotations": tracked("checkout")}), store),
        ("cart", "kustomize-controller", json!({"labels": flux}), apps),
    ] {
        let line = format!("scale deploy/{name} 3 --for 1h");
        apply(&env, "kubectl", name, marks.clone()).await;
        let refused = env.refused(&line).await;
        assert!(refused.contains("for another cluster"), "{refused}");

        // Everybody who can edit the object can use the name of the tool as field manager.
        apply(&env, manager, name, marks).await;
        let refused = env.refused(&line).await;
        assert!(refused.contains("petrel.dev/in-cluster=true"), "{refused}");

        source["metadata"]["annotations"] = json!({"petrel.dev/in-cluster": "true"});
        env.practice.apply(source);
        let notes = warnings(&env, &line).await;
        assert!(notes.iter().any(|note| note.ends_with("is paused meanwhile")), "{notes:?}");
    }
}

#[tokio::test]
async fn the_last_of_many_changes_gets_its_warning_too() {
    let env = Environment::new("runner_gitops_many").await;
    let mut file = Vec::new();
    for index in 0..20 {
        let mut settings = crate::runner::changes::apply::settings(json!({"LEVEL": "info"}));
        settings["metadata"] = json!({"name": format!("settings-{index}"), "namespace": NAMESPACE});
        env.practice.apply(settings.clone());
        settings["data"]["LEVEL"] = json!("debug");
        file.push(settings);
    }
    apply(&env, "helm", "web", json!({"annotations": {"meta.helm.sh/release-name": "web"}})).await;
    file.push(deployment("web", 2, "shop/app:2"));
    let ask = crate::runner::changes::apply::ask_to_apply(&file);
    // On a busy machine, the search for warnings can reach its time limit.
    eventually("the warning", || async {
        let explained = env.gate().explain(&ask, Timestamp::now()).await.expect("an answer");
        let Explanation::Decided(plan, _) = explained else { panic!("{explained:?}") };
        plan.blast.note_lines().iter().any(|note| note.contains("helm upgrade"))
    })
    .await;
}

#[tokio::test]
async fn a_change_that_is_reverted_after_its_verification_has_failed() {
    let env = Environment::new("runner_second_look").await;
    apply(&env, "argocd-controller", "checkout", json!({})).await;
    let _runner = env.runner("w1").await;
    let soon = |plan: &mut model::Plan| plan.blast.reverted_in_s = Some(3);
    let reverted = env.ask_with("scale deploy/checkout 3", soon).await;
    eventually("the second look", || async { env.view(reverted).await.run?.verified.then_some(()) }).await;
    apply(&env, "argocd-controller", "checkout", json!({})).await;
    let note = env.ends(reverted, RequestState::Failed).await;
    assert!(note.starts_with("Argo CD reverted this change."), "{note}");

    let first = env.ask_with("scale deploy/checkout 3", soon).await;
    eventually("the second look", || async { env.view(first).await.run?.verified.then_some(()) }).await;
    let second = env.ask("scale deploy/checkout 4").await;
    assert_eq!(
        env.end(second).await.0,
        RequestState::Succeeded,
        "the second request does not wait for the check after the next sync"
    );
    assert_eq!(
        env.end(first).await.0,
        RequestState::Succeeded,
        "the change of another request does not count as a revert"
    );
}

#[tokio::test]
async fn a_kustomization_is_paused_only_for_its_objects_and_the_pause_always_ends() {
    let env = Environment::new("runner_flux").await;
    let flux = json!({"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux-system"});
    apply(&env, "kustomize-controller", "cart", json!({"labels": flux})).await;
    let version = "kustomize.toolkit.fluxcd.io/v1";
    kustomization(&env).await;
    apply(&env, "kustomize-controller", "mine", json!({"labels": flux})).await;
    let refused = env.refused("scale deploy/mine 3 --for 1h").await;
    assert!(refused.contains("do not list this object"), "{refused}");

    let runner = env.runner("w1").await;
    let id = env.ask("scale deploy/cart 3 --for 1h").await;
    eventually("the change to be in effect", || async {
        let view = env.view(id).await;
        view.request.plan.temporary_until(&view.steps).and(view.run?.waits_for)
    })
    .await;
    runner.stop().await;

    // The next worker may undo the change, but may not resume the sync.
    let kubeconfig = env.config.kubeconfig.clone().expect("a file");
    let (limited, mut rights) = (kubeconfig.with_file_name("limited"), all_rights());
    rights.retain(|right| right.resource.1 != "kustomizations");
    std::fs::write(&limited, with_rights(&env.practice, &rights)).expect("a kubeconfig");
    let env = env.configured(|config| config.kubeconfig = Some(limited));
    let runner = env.runner("w2").await;
    env.cancel(id).await;
    eventually("the report of the late undo", || async {
        let view = env.view(id).await;
        assert!(!view.request.state.is_final(), "{:?}", view.request.note);
        view.run?.progress.filter(|line| line.starts_with("Not undone yet"))
    })
    .await;
    runner.stop().await;
    let env = env.configured(|config| config.kubeconfig = Some(kubeconfig));
    let _runner = env.runner("w3").await;
    env.ends(id, RequestState::Succeeded).await;
    let resumed = env.practice.get(version, "Kustomization", Some("flux-system"), "apps").expect("it");
    assert!(resumed["spec"]["suspend"].is_null(), "{resumed}");

    // The Kustomization disappears during the pause.
    let id = env.ask("scale deploy/cart 4 --for 1h").await;
    eventually("the change to be in effect", || async {
        let view = env.view(id).await;
        view.request.plan.temporary_until(&view.steps).map(drop)
    })
    .await;
    let paused = env.practice.get(version, "Kustomization", Some("flux-system"), "apps").expect("it");
    assert_eq!(paused["spec"]["suspend"], true);
    env.practice.delete(version, "Kustomization", Some("flux-system"), "apps");
    env.cancel(id).await;
    env.ends(id, RequestState::Succeeded).await;
    assert_eq!(env.replicas("cart"), 2);
}
