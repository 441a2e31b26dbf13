use crate::environment::Environment;
use serde_json::json;

async fn refusal(environment: &Environment, line: &str) -> String {
    match environment.plan(line).await {
        Ok(plan) => panic!("{line} was planned: {}", plan.summary),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn an_impossible_plan_is_refused_with_the_reason_and_an_alternative() {
    let environment = Environment::shop().await;
    for (line, words) in [
        (
            "scale ds/agent 3",
            "a DaemonSet has no replicas; this works on Deployments, StatefulSets and Rollouts",
        ),
        ("pause sts/db", "a StatefulSet cannot be paused; this works on Deployments and Rollouts"),
        (
            "restart pod/db-0",
            "a Pod cannot be restarted; this works on Deployments, StatefulSets, DaemonSets and Rollouts",
        ),
        ("delete-pod deploy/checkout", "a Deployment is not a pod; this works on Pods"),
        ("scale deploy/checkout 3", "nothing to do: Deployment checkout has 3 replicas"),
        (
            "scale deploy/checkout -4",
            "Deployment checkout: the workload has only 3 replicas, so it cannot change by -4",
        ),
        ("scale deploy/checkout six", "replicas: 'six' is not a number; write 6, +2 or -1"),
        ("resume deploy/checkout", "nothing to do: Deployment checkout is not paused"),
        ("rollback deploy/checkout", "Deployment checkout: there is no earlier revision"),
        ("rollback deploy/checkout --to 9", "Deployment checkout: there is no revision 9; there are 1"),
        (
            "set-image deploy/checkout app=registry.example/checkout:1.41",
            "nothing to do: Deployment checkout already runs these images",
        ),
        (
            "set-image deploy/checkout web=nginx:1",
            "Deployment checkout has no container 'web'; it has app, proxy",
        ),
        (
            "set-resources deploy/checkout --requests cpu=1",
            "Deployment checkout has 2 containers; say which with --container: app, proxy",
        ),
        (
            "set-resources deploy/checkout --container app --requests memory=512Mi",
            "container app would request more memory (512Mi) than its limit allows (256Mi); set both",
        ),
        (
            "set-resources deploy/checkout --container app --requests cpu=0.1",
            "nothing to do: container app of Deployment checkout already has these resources",
        ),
        ("restart deploy/chekout", "Deployment shop/chekout does not exist"),
    ] {
        assert_eq!(refusal(&environment, line).await, words, "{line}");
    }
}

#[tokio::test]
async fn a_paused_deployment_is_neither_restarted_nor_rolled_back() {
    let environment = Environment::shop().await;
    environment.set("Deployment", "checkout", "/spec/paused", json!(true));
    assert_eq!(
        refusal(&environment, "restart deploy/checkout").await,
        "Deployment checkout is paused and would not restart; resume it first"
    );
    assert_eq!(
        refusal(&environment, "rollback deploy/checkout").await,
        "Deployment checkout is paused and would not roll back; resume it first"
    );
    assert_eq!(
        refusal(&environment, "pause deploy/checkout").await,
        "nothing to do: Deployment checkout is already paused"
    );
}

#[tokio::test]
async fn a_workload_that_is_being_deleted_is_not_changed() {
    let environment = Environment::shop().await;
    environment.set("Deployment", "checkout", "/metadata/finalizers", json!(["example.com/hold"]));
    assert!(environment.practice.delete("apps/v1", "Deployment", Some("shop"), "checkout"));
    assert_eq!(
        refusal(&environment, "scale deploy/checkout 5").await,
        "Deployment checkout is being deleted, so a change would have no effect"
    );
}

#[tokio::test]
async fn a_workload_that_updates_on_delete_is_not_restarted() {
    let environment = Environment::shop().await;
    environment.set("StatefulSet", "db", "/spec/updateStrategy", json!({"type": "OnDelete"}));
    assert!(refusal(&environment, "restart sts/db").await.contains("use delete-pod on each"));
    let plan = environment.plan("set-image sts/db db=registry.example/db:17").await.unwrap();
    assert_eq!(plan.blast.pods, 0);
    assert!(
        plan.blast.note_lines().iter().any(|note| note.contains("OnDelete")),
        "{:?}",
        plan.blast.note_lines()
    );
    let plan = environment.plan("set-image sts/db db=registry.example/db:17 --for 1h").await.unwrap();
    assert!(
        plan.blast.note_lines().iter().any(|note| note.contains("keeps the change")),
        "{:?}",
        plan.blast.note_lines()
    );
}
