//! Tests the runbooks for Argo Rollouts. The tests write the status instead of its controller.

use super::{Environment, practice};
use cluster::Permit;
use model::{ObjectRef, PatchKind, RequestState};
use serde_json::{Value, json};
use simulator::Product;

#[tokio::test]
async fn an_abort_waits_for_argo_rollouts_even_if_the_rollout_is_already_degraded() {
    let practice = practice("web").await;
    for mut definition in simulator::definitions(Product::ArgoRollouts) {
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
    cluster
        .patch_subresource(Permit::FOR_TESTS, &rollout, "status", PatchKind::Merge, &status)
        .await
        .unwrap();

    let id = env.ask("canary-abort rollout/shop").await.unwrap();
    let view = env
        .until(id, |view| {
            view.request.state.is_final() || view.run.as_ref().is_some_and(|run| run.waits_for.is_some())
        })
        .await;
    assert_eq!(view.request.state, RequestState::Running, "{:?}", view.request.note);
}

#[tokio::test]
async fn a_canary_measures_only_its_service_and_has_no_next_step_if_it_is_blue_green() {
    let practice = practice("web").await;
    for mut definition in [Product::Istio, Product::ArgoRollouts].into_iter().flat_map(simulator::definitions)
    {
        definition["metadata"]["annotations"] = json!({});
        practice.apply(definition);
    }
    practice.settled().await;
    let metadata = json!({"name": "shop", "namespace": "default"});
    let to = |host: &str, weight: u32| json!({"destination": {"host": host}, "weight": weight});
    let http = json!([{"route": [to("old", 100), to("new.default.svc", 0)]}]);
    practice.apply(json!({"apiVersion": "networking.istio.io/v1", "kind": "VirtualService",
        "metadata": metadata, "spec": {"hosts": ["shop"], "http": http}}));
    practice.apply(json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout",
        "metadata": metadata, "spec": {"strategy": {"blueGreen": {"activeService": "shop"}}}}));
    let http = json!([{"route": [to("old", 90), to("new", 10)]}]);
    practice.apply(json!({"apiVersion": "networking.istio.io/v1", "kind": "VirtualService",
        "metadata": {"name": "begun", "namespace": "default"}, "spec": {"hosts": ["shop"], "http": http}}));
    let sample = json!({"metric": {}, "value": [jiff::Timestamp::now().as_second(), "0"]});
    let body = json!({"status": "success", "data": {"resultType": "vector", "result": [sample]}});
    let url = super::serve(move |_, _, _| (Default::default(), Default::default(), body.clone())).await;
    let env = Environment::new("canary_service", practice, ("prometheus", &url)).await;

    let refused = env.ask("canary-istio virtualservice/begun --version v2").await.unwrap_err();
    assert!(refused.contains("weight of the new version to 0"), "{refused}");
    let id = env.ask("canary-istio virtualservice/shop --version v2").await.unwrap();
    let steps = format!("{:?}", env.until(id, |_| true).await.request.plan.steps);
    assert!(steps.contains("destination_service_name='new'") && steps.contains("north"), "{steps}");
    let rollout = ObjectRef::new("argoproj.io/v1alpha1", "Rollout", Some("default"), "shop");
    let (cluster, status) =
        (env.gate.clusters.get("prod").unwrap(), json!({"status": {"currentPodHash": "new"}}));
    cluster
        .patch_subresource(Permit::FOR_TESTS, &rollout, "status", PatchKind::Merge, &status)
        .await
        .unwrap();
    assert!(env.ask("canary-next rollout/shop").await.unwrap_err().contains("blue-green"));
}

fn route(stable: &str, new: &str) -> Value {
    let to = |host: &str, weight: u32| json!({"destination": {"host": host}, "weight": weight});
    json!({"route": [to(stable, 100), to(new, 0)]})
}

/// Runs a canary, and lets somebody `edit` the list of routes after the first step. Returns the
/// state and the note of the request, and the routes at its end.
async fn edited_canary(
    name: &str,
    first: Value,
    edit: impl Fn(&mut Vec<Value>),
) -> (RequestState, String, Value) {
    let practice = practice("web").await;
    for definition in simulator::definitions(Product::Istio) {
        practice.apply(definition);
    }
    practice.settled().await;
    practice.apply(json!({"apiVersion": "networking.istio.io/v1", "kind": "VirtualService",
        "metadata": {"name": "shop", "namespace": "default"}, "spec": {"hosts": ["shop"], "http": [first]}}));
    let sample = json!({"metric": {}, "value": [jiff::Timestamp::now().as_second(), "0"]});
    let body = json!({"status": "success", "data": {"resultType": "vector", "result": [sample]}});
    let url = super::serve(move |_, _, _| (Default::default(), Default::default(), body.clone())).await;
    let env = Environment::new(name, practice, ("prometheus", &url)).await;
    let live =
        || env.practice.get("networking.istio.io/v1", "VirtualService", Some("default"), "shop").unwrap();

    let id = env.ask("canary-istio virtualservice/shop --version v2 --watch 4s").await.unwrap();
    let view = env.until(id, |view| view.steps.len() > 1).await;
    assert!(!format!("{view:?}").contains("hunter2"), "{view:?}");
    let mut service = live();
    edit(service["spec"]["http"].as_array_mut().unwrap());
    env.practice.apply(service);
    let (state, note) = env.end(id).await;
    (state, note, live()["spec"]["http"].clone())
}

#[tokio::test]
async fn a_canary_leaves_a_route_alone_that_somebody_inserts_before_its_own() {
    let insert = |routes: &mut Vec<Value>| routes.insert(0, route("pay", "untested"));
    let (state, note, routes) = edited_canary("canary_inserted", route("old", "new"), insert).await;
    assert_eq!(routes[0], route("pay", "untested"), "{note}");
    assert!(state != RequestState::Succeeded && note.contains("Not undone"), "{state:?}: {note}");
}

#[tokio::test]
async fn a_canary_ends_if_somebody_takes_the_traffic_back_by_hand() {
    let mut named = route("old", "new");
    named["name"] = "main".into();
    let take_back = |routes: &mut Vec<Value>| routes[0] = named.clone();
    let (_, note, routes) = edited_canary("canary_taken_back", named.clone(), take_back).await;
    assert_eq!(routes[0], named, "{note}");
    assert!(note.contains("since the run began: spec.http.main.route.0"), "{note}");
}

#[tokio::test]
async fn a_canary_shows_no_other_part_of_its_route_and_ignores_later_routes() {
    let mut first = route("old", "new");
    first["headers"] = json!({"request": {"set": {"x-partner": "hunter2"}}});
    let append = |routes: &mut Vec<Value>| routes.push(route("pay", "untested"));
    let (state, note, routes) = edited_canary("canary_appended", first, append).await;
    assert_eq!((state, &routes[0]["route"][1]["weight"]), (RequestState::Succeeded, &json!(100)), "{note}");
}
