use super::picture;
use crate::environment::Environment;
use cluster::Permit;
use model::Risk;
use serde_json::json;

macro_rules! plan_snapshot {
    ($name:literal, $environment:expr, $line:expr) => {
        plan_snapshot!($name, $environment, $line, &[])
    };
    ($name:literal, $environment:expr, $line:expr, $replace:expr) => {
        let plan = $environment.plan($line).await.unwrap();
        insta::assert_snapshot!($name, picture(&plan, $replace));
    };
}

#[tokio::test]
async fn restart_changes_only_the_pod_template() {
    let environment = Environment::shop().await;
    plan_snapshot!("restart", environment, "restart deploy/checkout");
    plan_snapshot!("restart_daemonset", environment, "restart ds/agent");
}

#[tokio::test]
async fn scale_plans_an_absolute_number() {
    let environment = Environment::shop().await;
    plan_snapshot!("scale_up", environment, "scale deploy/checkout 6");
    let hpa = environment.object("HorizontalPodAutoscaler", "web");
    let uid = [(hpa["metadata"]["uid"].as_str().unwrap(), "<uid of the HPA>")];
    plan_snapshot!("scale_relative_under_hpa", environment, "scale deploy/web -1", &uid);
    plan_snapshot!("scale_to_zero_against_a_budget", environment, "scale sts/db 0");
}

#[tokio::test]
async fn scaling_to_zero_warns_that_keda_scales_up_again() {
    let environment = Environment::shop().await;
    let (api_version, kind) = ("keda.sh/v1alpha1", "ScaledObject");
    environment.practice.apply(simulator::definition(api_version, kind));
    environment.practice.settled().await;
    let metadata = json!({"name": "web", "namespace": "shop"});
    environment.practice.apply(json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}));
    let uid = &environment.practice.get(api_version, kind, Some("shop"), "web").unwrap()["metadata"]["uid"];
    let owner = json!({"apiVersion": api_version, "kind": kind, "name": "web", "uid": uid});
    environment.set("HorizontalPodAutoscaler", "web", "/metadata/ownerReferences", json!([owner]));
    let notes = environment.plan("scale deploy/web 0").await.unwrap().blast.note_lines().join("; ");
    assert!(
        notes.contains("KEDA (HPA web) can scale this up again") && !notes.contains("inactive"),
        "{notes}"
    );
}

#[tokio::test]
async fn scale_says_how_many_pods_it_adds_and_whether_the_nodes_have_room() {
    let environment = Environment::shop().await;
    environment.practice.delete("autoscaling/v2", "HorizontalPodAutoscaler", Some("shop"), "web");
    // The nodes have 48 cores in total.
    let resources = json!({"requests": {"cpu": "1"}});
    environment.set("Deployment", "web", "/spec/template/spec/containers/0/resources", resources);
    environment.practice.settled().await;
    let room = ("Capacity".to_string(), "the nodes have room for all new pods".to_string());

    let few = environment.plan("scale deploy/web 4").await.unwrap();
    assert_eq!((few.blast.words().as_str(), few.risk), ("adds 2 pods (2 → 4)", Risk::Low));
    assert!(few.blast.facts.contains(&room), "{:?}", few.blast);
    assert!(!few.blast.note_lines().concat().contains("room"), "{:?}", few.blast);

    let fewer = environment.plan("scale deploy/web 1").await.unwrap();
    assert_eq!((fewer.blast.words().as_str(), fewer.risk), ("removes 1 of 2 pods (50 %)", Risk::Medium));

    let many = environment.plan("scale deploy/web 500").await.unwrap();
    assert_eq!((many.blast.words().as_str(), many.risk), ("adds 498 pods (2 → 500)", Risk::High));
    assert!(!many.blast.facts.contains(&room), "{:?}", many.blast);
    assert!(many.blast.note_lines().concat().contains("will wait for other nodes"), "{:?}", many.blast);

    let mut spec = environment.object("Deployment", "web")["spec"]["template"]["spec"].clone();
    spec["nodeName"] = json!("node-1");
    environment.set("Deployment", "web", "/spec/template/spec", spec);
    environment.practice.settled().await;
    let pinned = environment.plan("scale deploy/web 4").await.unwrap();
    assert!(!pinned.blast.facts.contains(&room), "{:?}", pinned.blast);
    assert!(pinned.blast.note_lines().concat().contains("must all run on one node"), "{:?}", pinned.blast);
}

#[tokio::test]
async fn a_scale_that_deletes_volume_claims_needs_a_person_and_cannot_be_temporary() {
    let environment = Environment::shop().await;
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    let template = environment.object("StatefulSet", "db")["spec"]["template"].clone();
    environment.practice.apply(json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "cache", "namespace": "shop"},
        "spec": {"replicas": 3, "serviceName": "cache", "selector": {"matchLabels": {"app": "cache"}},
            "template": {"metadata": {"labels": {"app": "cache"}}, "spec": template["spec"]}, "volumeClaimTemplates": [claim],
            "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete", "whenDeleted": "Retain"}}}));
    environment.practice.settled().await;
    let plan = environment.plan("scale sts/cache 1").await.unwrap();
    let warning = "StatefulSet cache deletes the volume claims of 2 pods, with all their data";
    assert_eq!(
        (plan.risk, plan.blast.approval_reason.as_ref().map(ToString::to_string)),
        (Risk::High, Some(warning.into()))
    );
    for line in ["scale sts/cache 1 --for 10s", "scale sts/cache 4 --for 10s"] {
        let refused = environment.plan(line).await.unwrap_err().to_string();
        assert!(refused.starts_with("this change cannot be temporary"), "{refused}");
    }
}

#[tokio::test]
async fn config_set_and_resume_warn_of_an_outage() {
    let environment = Environment::shop().await;
    let metadata = json!({"name": "web", "namespace": "shop"});
    environment
        .practice
        .apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"A": "1"}}));
    let set = |pointer: &str, value| environment.set("Deployment", "web", pointer, value);
    set("/spec/strategy", json!({"type": "Recreate"}));
    set("/spec/template/spec/containers/0/envFrom", json!([{"configMapRef": {"name": "web"}}]));
    environment.practice.settled().await;
    let notes = async |line: &str| environment.plan(line).await.unwrap().blast.note_lines().join("; ");
    let found = notes("config-set cm/web A=2").await;
    assert!(found.contains("Recreate"), "{found}");
    set("/spec/paused", json!(true));
    environment.release("Deployment", "web", "registry.example/web:6").await;
    let found = notes("config-set cm/web A=2").await;
    assert_eq!(found, "Deployment web is paused or uses OnDelete updates, so its pods keep the old values");
    assert!(notes("resume deploy/web").await.contains("Recreate"));
}

#[tokio::test]
async fn rollback_restores_the_previous_revision() {
    let environment = Environment::shop().await;
    environment.release("Deployment", "checkout", "registry.example/checkout:1.42").await;
    plan_snapshot!("rollback", environment, "rollback deploy/checkout");
    plan_snapshot!("rollback_to", environment, "rollback deploy/checkout --to 1");
}

#[tokio::test]
async fn a_rollback_hides_secrets_in_the_cause_of_a_revision() {
    let environment = Environment::shop().await;
    let cause = json!({"kubernetes.io/change-cause": "kubectl set env DB_PASSWORD=hunter2hunter2"});
    environment.set("Deployment", "checkout", "/metadata/annotations", cause);
    for image in ["registry.example/checkout:1.42", "registry.example/checkout:1.43"] {
        environment.release("Deployment", "checkout", image).await;
    }
    let plan = environment.plan("rollback deploy/checkout").await.unwrap();
    let shown = actions::catalogue::masked_plan(&plan, &model::examples::test_keys()).plan;
    let facts = format!("{:?}", shown.blast.quotes);
    assert!(facts.contains("kubectl set env") && !facts.contains("hunter2"), "{facts}");
}

#[tokio::test]
async fn a_rollback_of_a_stuck_rollout_does_not_count_the_pods_that_stay() {
    let environment = Environment::shop().await;
    environment.release("Deployment", "checkout", "registry.example/checkout:nope").await;
    let plan = environment.plan("rollback deploy/checkout").await.unwrap();
    assert_eq!((plan.blast.pods, plan.blast.total_pods, plan.risk), (1, 4, Risk::High));
    let notes = plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("has 4 pods instead of 3")), "{notes:?}");
}

#[tokio::test]
async fn a_drain_and_a_rollout_without_surge_pods_warn_of_an_exceeded_quota() {
    let environment = Environment::shop().await;
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "full", "namespace": "shop"}, "spec": {"hard": {"pods": "1"}}}));
    let quota = model::ObjectRef::new("v1", "ResourceQuota", Some("shop"), "full");
    let status = json!({"status": {"hard": {"pods": "1"}, "used": {"pods": "7"}}});
    environment
        .cluster
        .patch_subresource(Permit::FOR_TESTS, &quota, "status", model::PatchKind::Merge, &status)
        .await
        .unwrap();
    let blast = environment.plan("restart sts/db").await.unwrap().blast;
    assert!(
        blast.serious_warnings.iter().any(|one| one.to_string().contains("quota full (pods) is exceeded")),
        "{blast:?}"
    );
    let blast = environment.plan("drain node/node-1 --force").await.unwrap().blast;
    assert!(
        blast.serious_warnings.iter().any(|one| one.to_string().contains("a quota is exceeded")),
        "{blast:?}"
    );
}

#[tokio::test]
async fn a_quota_with_scopes_counts_only_for_the_pods_in_them() {
    let environment = Environment::shop().await;
    for scope in ["NotTerminating", "Terminating", "BestEffort"] {
        let name = scope.to_lowercase();
        environment.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
            "metadata": {"name": name, "namespace": "shop"}, "spec": {"hard": {"pods": "7"}, "scopes": [scope]}}));
        let quota = model::ObjectRef::new("v1", "ResourceQuota", Some("shop"), name.as_str());
        let status = json!({"status": {"hard": {"pods": "7"}, "used": {"pods": "7"}}});
        let kind = model::PatchKind::Merge;
        environment
            .cluster
            .patch_subresource(Permit::FOR_TESTS, &quota, "status", kind, &status)
            .await
            .unwrap();
    }
    let mut notes = environment.plan("scale deploy/checkout 4").await.unwrap().blast.note_lines();
    notes.retain(|note| note.contains("quota"));
    assert_eq!(notes, ["quota notterminating (pods) has room for 0 of 1 additional pod"]);
}

#[tokio::test]
async fn a_plan_warns_of_the_ratio_that_a_limit_range_allows() {
    let environment = Environment::shop().await;
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "LimitRange",
        "metadata": {"name": "team", "namespace": "shop"},
        "spec": {"limits": [{"type": "Pod", "maxLimitRequestRatio": {"cpu": "4"}}]}}));
    let line = "set-resources deploy/checkout --container app --requests cpu=100m --limits cpu=1";
    let notes = environment.plan(line).await.unwrap().blast.note_lines().join("; ");
    let warning = "LimitRange team will refuse the new pods: the cpu limit is more than 4 times the request";
    assert!(notes.contains(warning), "{notes}");
}

#[tokio::test]
async fn plans_warn_if_a_quota_demands_a_limit_that_the_pods_lack() {
    let environment = Environment::shop().await;
    let delete = format!("delete-pod pod/{}", environment.pods("checkout").await[0]);
    let lines = ["scale deploy/checkout 4", "restart sts/db", "drain node/node-1 --force", &delete];
    let assert_warning = async |is_expected: bool| {
        for line in lines.into_iter().chain(["run-job cj/nightly-report", "scale deploy/checkout 1 --for 1h"])
        {
            let notes = environment.plan(line).await.unwrap().blast.note_lines();
            assert_eq!(notes.concat().contains(" demands "), is_expected, "{line}: {notes:?}");
        }
    };
    let metadata = json!({"name": "team", "namespace": "shop"});
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata,
        "spec": {"hard": {"limits.cpu": "900"}}}));
    assert_warning(true).await;
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata,
        "spec": {"limits": [{"type": "Container", "default": {"cpu": "1"}}]}}));
    assert_warning(false).await;

    // Running pods keep the defaults of a LimitRange that no longer has them.
    environment.release("Deployment", "checkout", "registry.example/checkout:1.43").await;
    environment.practice.apply(
        json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": []}}),
    );
    assert!(environment.plan(lines[0]).await.unwrap().blast.note_lines().concat().contains(" demands "));
}

#[tokio::test]
async fn a_plan_warns_if_a_webhook_changes_more_pods_than_the_action() {
    let environment = Environment::shop().await;
    environment.practice.mutate_writes(|object| {
        if object["kind"] == "Deployment" {
            object["spec"]["template"]["spec"]["containers"][0]["image"] = json!("mirror/app:1");
            object["spec"]["replicas"] = json!(4);
        }
    });
    for (line, warning) in [
        ("scale deploy/checkout 4", "the pod template"),
        ("restart deploy/checkout", "from 3 to 4 replicas"),
        ("restart deploy/checkout", "the pod template of Deployment checkout"),
    ] {
        let plan = environment.plan(line).await.unwrap();
        assert!(
            plan.blast.serious_warnings.iter().any(|one| one.to_string().contains(warning)),
            "{:?}",
            plan.blast
        );
        assert_eq!(plan.risk, Risk::High);
    }
}

#[tokio::test]
async fn a_rollback_that_a_webhook_rewrites_needs_approval() {
    let environment = Environment::shop().await;
    environment.release("Deployment", "checkout", "mirror/checkout:1.42").await;
    environment.practice.mutate_writes(|object| {
        object["spec"]["template"]["spec"]["containers"][0]["image"] = json!("mirror/checkout:1.41");
    });
    let plan = environment.plan("rollback deploy/checkout --to 1").await.unwrap();
    assert!(plan.blast.approval_reason.unwrap().to_string().contains("cannot be restored exactly"));
    assert!(plan.diff.contains("mirror/checkout:1.41"), "{}", plan.diff);

    environment.practice.mutate_writes(|object| {
        object["spec"]["template"]["spec"]["containers"][0]["image"] = json!("mirror/checkout:1.42");
    });
    let error = environment.plan("rollback deploy/checkout --to 1").await.unwrap_err();
    assert!(error.to_string().contains("cannot be restored exactly"), "{error}");
}

#[tokio::test]
async fn a_plan_warns_if_a_vertical_autoscaler_sets_the_resources() {
    let environment = Environment::shop().await;
    let has_warning = async || {
        let plan = environment.plan("set-resources deploy/web --limits memory=2Gi").await.unwrap();
        plan.blast.note_lines().concat().contains("VerticalPodAutoscaler")
    };
    assert!(!has_warning().await);
    let annotations = json!({"vpaUpdates": "Pod resources updated by web: container 0: memory limit"});
    environment.set("Pod", &environment.pods("web").await[0], "/metadata/annotations", annotations);
    assert!(has_warning().await);
}

#[tokio::test]
async fn a_rollback_counts_the_first_pod_of_a_release_before_it_exists() {
    let environment = Environment::shop().await;
    environment.practice.apply(json!({"apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "full", "namespace": "shop"}, "spec": {"hard": {"pods": "1"}}}));
    environment.release("Deployment", "checkout", "registry.example/checkout:1.42").await;
    let plan = environment.plan("rollback deploy/checkout").await.unwrap();
    assert_eq!((plan.blast.pods, plan.blast.total_pods), (1, 3));
}

#[tokio::test]
async fn a_rollback_to_a_revision_that_was_rolled_back_needs_a_person_or_its_number() {
    let environment = Environment::shop().await;
    let release = async |version: &str| {
        environment.release("Deployment", "checkout", &format!("registry.example/checkout:{version}")).await
    };
    release("1.42").await;
    release("1.41").await;
    let plan = environment.plan("rollback deploy/checkout").await.unwrap();
    let found = plan.blast.approval_reason.as_ref().map(ToString::to_string);
    assert_eq!(
        found.as_deref(),
        Some("revision 2 was itself rolled back before; if its fault is fixed, add --to 2")
    );
    let plan = environment.plan("rollback deploy/checkout --to 2").await.unwrap();
    assert_eq!(plan.blast.approval_reason, None);
    let notes = plan.blast.note_lines();
    assert!(notes[0].starts_with("this brings back a release that was rolled back; "), "{notes:?}");
    assert!(notes[0].contains("revision 2 (1.42)"), "{notes:?}");

    // The fault returns, as in a second drill. Healing may roll back to the good revision again.
    release("1.42").await;
    let plan = environment.plan("rollback deploy/checkout").await.unwrap();
    assert!(plan.summary.contains("to revision 3"), "{}", plan.summary);
    assert_eq!(plan.blast.approval_reason, None);
}

#[tokio::test]
async fn rollback_of_a_statefulset_uses_its_controller_revisions() {
    let environment = Environment::shop().await;
    environment.release("StatefulSet", "db", "registry.example/db:17").await;
    plan_snapshot!("rollback_statefulset", environment, "rollback sts/db");
}

#[tokio::test]
async fn pause_and_resume_name_the_waiting_changes() {
    let environment = Environment::shop().await;
    plan_snapshot!("pause", environment, "pause deploy/checkout");
    environment.set("Deployment", "checkout", "/spec/paused", json!(true));
    environment.practice.settled().await;
    plan_snapshot!("resume_with_nothing_waiting", environment, "resume deploy/checkout");
    environment.release("Deployment", "checkout", "registry.example/checkout:1.42").await;
    plan_snapshot!("resume_with_a_changed_template", environment, "resume deploy/checkout");
}

#[tokio::test]
async fn set_image_changes_only_the_named_containers() {
    let environment = Environment::shop().await;
    plan_snapshot!("set_image", environment, "set-image deploy/checkout app=registry.example/checkout:1.42");
    plan_snapshot!(
        "set_image_two_floating",
        environment,
        "set-image deploy/checkout app=registry.example/checkout proxy=registry.example/proxy:latest"
    );
    environment.set("Deployment", "checkout", "/spec/template/spec/containers/0/name", json!("web"));
    environment.practice.settled().await;
    let plan = environment.plan("set-image deploy/checkout proxy=proxy:3").await.unwrap();
    assert_eq!(plan.image_change.unwrap().new, "proxy:3");
    let plan = environment.plan("set-image deploy/checkout proxy=proxy:3 web=web:3").await.unwrap();
    assert_eq!(plan.image_change, None, "one image is not the whole change");
    environment.take(&plan.steps).await;
    let changed = environment.object("Deployment", "checkout");
    assert_eq!(changed["spec"]["template"]["spec"]["containers"][0]["name"], "web", "the order stays");
}

#[tokio::test]
async fn set_resources_changes_only_the_named_resources() {
    let environment = Environment::shop().await;
    plan_snapshot!(
        "set_resources",
        environment,
        "set-resources deploy/checkout --container app --requests cpu=250m --limits memory=512Mi,cpu=1"
    );
    plan_snapshot!(
        "set_resources_where_there_were_none",
        environment,
        "set-resources deploy/web --requests cpu=250m,memory=64Mi"
    );
}

#[tokio::test]
async fn delete_pod_names_its_workload_and_its_budget() {
    let environment = Environment::shop().await;
    plan_snapshot!(
        "delete_pod",
        environment,
        "delete-pod pod/db-0 --force",
        &[
            (environment.object("StatefulSet", "db")["metadata"]["uid"].as_str().unwrap(), "<uid of db>"),
            (environment.object("Pod", "db-0")["spec"]["nodeName"].as_str().unwrap(), "<node>")
        ]
    );
    environment.set("StatefulSet", "db", "/spec/replicas", json!(1));
    environment.practice.settled().await;
    let notes = environment.plan("delete-pod pod/db-0 --force").await.unwrap().blast.note_lines();
    assert!(notes.iter().any(|note| note == "Pod db-0 is the only pod of StatefulSet db"), "{notes:?}");
    // A real cluster answers this dry run with a warning if Pod Security would refuse the new pod.
    let calls = environment.practice.audit();
    let patch = calls.iter().find(|call| call.verb == "patch" && call.resource == "statefulsets.apps");
    assert!(patch.is_some_and(|call| call.dry_run && call.name == "db" && call.code == 200), "{patch:?}");
}

#[tokio::test]
async fn delete_pod_warns_that_the_deletion_counts_as_a_failure_of_a_job() {
    let environment = Environment::shop().await;
    let container = json!({"name": "app", "image": "shop/import:1", "command": ["sleep", "infinity"]});
    for (name, retries, risk, ending) in [
        ("patient", 1, Risk::Medium, ""),
        ("strict", 0, Risk::High, "; the Job has no retry left, so it will fail"),
    ] {
        let template = json!({"metadata": {"labels": {"app": name}},
            "spec": {"restartPolicy": "Never", "containers": [container]}});
        environment.practice.apply(json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": name, "namespace": "shop"},
            "spec": {"backoffLimit": retries, "parallelism": 2, "completions": 2, "template": template}}));
        environment.practice.settled().await;
        let pod = environment.pods(name).await.remove(0);
        let plan = environment.plan(&format!("delete-pod pod/{pod}")).await.unwrap();
        let warning = format!("deleting Pod {pod} counts as a failure of Job {name}{ending}");
        assert!(plan.blast.note_lines().contains(&warning), "{:?}", plan.blast.note_lines());
        assert_eq!(plan.risk, risk);
        let limit = format!("Job {name} fails if 2 or more of its pods are deleted");
        assert_eq!(plan.blast.note_lines().contains(&limit), retries == 1, "{:?}", plan.blast.note_lines());
    }
}

#[tokio::test]
async fn run_job_unless_running_notices_a_job_that_somebody_started_manually() {
    let environment = Environment::shop().await;
    let uid = environment.object("CronJob", "nightly-report")["metadata"]["uid"].clone();
    // Create the Job like `kubectl create job --from`. Its image is missing, so it stays active.
    let owner = json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": "nightly-report", "uid": uid});
    let containers = json!([{"name": "report", "image": "registry.example/report:nope"}]);
    environment.practice.apply(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "by-hand", "namespace": "shop", "ownerReferences": [owner]},
        "spec": {"template": {"spec": {"restartPolicy": "Never", "containers": containers}}}}));
    environment.practice.settled().await;
    let refused = environment.plan("run-job cj/nightly-report --unless-running").await.unwrap_err();
    assert_eq!(refused.to_string(), "nothing to do: CronJob nightly-report is already running: by-hand");
    let notes = environment.plan("run-job cj/nightly-report").await.unwrap().blast.note_lines();
    assert!(notes.iter().any(|note| note.starts_with("the job is already running (by-hand)")), "{notes:?}");
    let other = environment.plan("run-job cj/nightly-report").await.unwrap();
    environment.take(&other.steps).await;
    let line = format!("run-job job/{} --unless-running", other.steps[0].object().unwrap().name);
    let refused = environment.plan(&line).await.unwrap_err().to_string();
    assert!(refused.contains("by-hand"), "{refused}");
}

#[tokio::test]
async fn run_job_unless_running_is_refused_if_there_are_too_many_jobs_to_check() {
    let environment = Environment::shop().await;
    let spec = json!({"restartPolicy": "Never", "containers": [{"name": "app", "image": "report:1"}]});
    for number in 0..5_001 {
        environment.practice.apply(json!({"apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"name": format!("old-{number}"), "namespace": "shop"},
            "spec": {"suspend": true, "template": {"spec": spec}}}));
    }
    let patient = environment.also(&environment.practice.kubeconfig(), 60);
    let refused =
        environment.plan_on(&patient, "run-job cj/nightly-report --unless-running").await.unwrap_err();
    assert!(refused.to_string().contains("more than 5000 Jobs"), "{refused}");
}

#[tokio::test]
async fn a_repeated_job_belongs_to_the_cron_job_of_the_first_one() {
    let environment = Environment::shop().await;
    let first = environment.plan("run-job cj/nightly-report").await.unwrap();
    environment.take(&first.steps).await;
    environment.practice.settled().await;
    let line = format!("run-job job/{}", first.steps[0].object().unwrap().name);
    let second = environment.plan(&line).await.unwrap();
    environment.take(&second.steps).await;
    let job = environment.object("Job", second.steps[0].object().unwrap().name.as_str());
    let owner = &job["metadata"]["ownerReferences"][0];
    assert_eq!(owner["uid"], environment.object("CronJob", "nightly-report")["metadata"]["uid"]);
    assert_eq!(owner["controller"], true);
}

#[tokio::test]
async fn run_job_creates_a_job_from_a_cron_job_or_from_an_old_job() {
    let environment = Environment::shop().await;
    let plan = environment.plan("run-job cj/nightly-report").await.unwrap();
    insta::assert_snapshot!("run_job", picture(&plan, &[]));
    environment.take(&plan.steps).await;
    environment.practice.settled().await;
    let first = environment.object("Job", plan.steps[0].object().unwrap().name.as_str());
    assert_eq!(first["metadata"]["ownerReferences"][0]["name"], "nightly-report");
    environment.practice.apply(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate", "namespace": "shop"},
        "spec": {"backoffLimit": 1, "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "migrate", "image": "registry.example/migrate:1"}]}}}}));
    environment.practice.settled().await;
    plan_snapshot!("run_job_once_more", environment, "run-job job/migrate");
}

#[tokio::test]
async fn a_memory_limit_below_the_usage_is_a_high_risk() {
    let environment = Environment::shop().await;
    for (limit, risk, warnings) in [("1Mi", Risk::High, 1), ("8Gi", Risk::Medium, 0)] {
        let plan =
            environment.plan(&format!("set-resources deploy/web --limits memory={limit}")).await.unwrap();
        assert_eq!((plan.risk, plan.blast.serious_warnings.len()), (risk, warnings), "{:?}", plan.blast);
    }
}
