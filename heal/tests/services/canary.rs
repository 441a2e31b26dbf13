//! Tests the runbooks for Argo Rollouts. The tests write the status instead of its controller.

use super::{Environment, practice};
use ledger::{ObjectRef, PatchKind, RequestState};
use practice::Product;
use serde_json::json;

#[tokio::test]
async fn an_abort_waits_for_argo_rollouts_even_if_the_rollout_is_already_degraded() {
    let practice = practice("web").await;
    for mut definition in practice::definitions(Product::ArgoRollouts) {
        // Without this annotation, no simulated operator runs.
        definition["metadata"]["annotations"] = json!({});
        practice.apply(definition);
    }
    practice.settled().await;
    practice.apply(json!({
        "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout",
        "metadata": {"name": "shop", "namespace": "default"}, "spec": {"replicas": 1},
    }));
    let env = Environment::new("canary_abort", practice, ("none", "http://127.0.0.1:1")).await;
    let rollout = ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some("default"), "shop");
    let status = json!({"status": {"phase": "Degraded", "stableRS": "old", "currentPodHash": "new"}});
    let cluster = env.gate.clusters.get("prod").unwrap();
    cluster.patch_subresource(&rollout, "status", PatchKind::Merge, &status).await.unwrap();

    let id = env.ask("canary-abort rollout/shop").await.unwrap();
    let view = env
        .until(id, |view| {
            view.request.state.is_final() || view.run.as_ref().is_some_and(|run| run.waits_for.is_some())
        })
        .await;
    assert_eq!(view.request.state, RequestState::Running, "{:?}", view.request.note);
}
