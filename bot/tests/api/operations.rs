//! Tests `Operation` objects. The test simulates the API server, which calls the webhook before it
//! stores an object. `tests::e2e::operations` uses a real API server.

use crate::environment::{Environment, actor, token};
use axum::{
    body::Body,
    http::{Request, StatusCode},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster::Permit;
use engine::gate::Ballot;
use futures::FutureExt;
use heal::rules::standard_catalogue;
use http_body_util::BodyExt;
use jiff::Timestamp;
use ledger::testing::eventually;
use ledger::{DecisionOutcome, RequestFilter};
use model::{ObjectRef, RequestState, Verdict};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::future::pending;
use std::time::{Duration, Instant};
use text::compute::in_queue_of;
use tower::ServiceExt;
use web::operations;
use web::operations::manifest;

const API: &str = "petrel.dev/v1";

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann", "kubernetes:prod-eu:ann@example.org"], groups = ["sre"] },
    { name = "bob", identities = ["console:bob", "kubernetes:prod-eu:bob"], groups = ["sre"] },
]
rule = [
    { name = "all", action = "*", decide = "approve", from = ["sre"] },
]
"#;

const CONFIG: &str = r#"
[operations]
listen = "127.0.0.1:0"
clusters = ["prod-eu"]
cert_file = "unused"
key_file = "unused"
token_env = "OPERATIONS"
"#;

struct Cluster(Environment);

impl Cluster {
    async fn new(name: &str) -> Cluster {
        Cluster::under(POLICY, name).await
    }

    async fn under(policy: &str, name: &str) -> Cluster {
        let env = Environment::under(policy, name, CONFIG).await;
        let manifest = manifest::at(&standard_catalogue(), "https://petrel.example.org", "UEVN");
        let objects: Vec<Value> = serde_saphyr::from_multiple(&manifest).unwrap();
        env.apply(objects[0].clone());
        Cluster(env)
    }

    /// Calls the webhook as `user`. Returns the object as the API server stores it, or the reason
    /// of a refusal.
    async fn admit(&self, user: &str, object: Value, old: Value) -> Result<Value, String> {
        let operation = if old.is_null() { "CREATE" } else { "UPDATE" };
        let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": {
            "uid": "7", "operation": operation, "namespace": "shop", "userInfo": {"username": user},
            "object": object, "oldObject": old}});
        let answer = self.call(&self.token_of("prod-eu"), "admit", &review).await.unwrap();
        let response = &answer["response"];
        assert_eq!(response["uid"], "7");
        if response["allowed"] != true {
            return Err(response["status"]["message"].as_str().unwrap().into());
        }
        let mut admitted = object;
        let Some(patch) = response["patch"].as_str() else { return Ok(admitted) };
        let patch: Value = serde_json::from_slice(&BASE64_STANDARD.decode(patch).unwrap()).unwrap();
        for change in patch.as_array().unwrap() {
            let (parent, field) = change["path"].as_str().unwrap().rsplit_once('/').unwrap();
            admitted.pointer_mut(parent).unwrap()[field] = change["value"].clone();
        }
        Ok(admitted)
    }

    fn token_of(&self, cluster: &str) -> String {
        self.0.app.config.operations.as_ref().unwrap().token_of(cluster).expose_secret().into()
    }

    async fn call(&self, token: &str, path: &str, review: impl ToString) -> Result<Value, StatusCode> {
        let config = self.0.app.config.operations.as_ref().unwrap();
        let request =
            Request::post(format!("/prod-eu/{token}/{path}")).header("content-type", "application/json");
        let request = request.body(Body::from(review.to_string())).unwrap();
        let answer = operations::router(&self.0.app, config).oneshot(request).await.unwrap();
        let status = answer.status();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        if status.is_success() { Ok(serde_json::from_slice(&body).unwrap()) } else { Err(status) }
    }

    async fn reconcile(&self, oldest: Timestamp) {
        let submissions = &mut Default::default();
        operations::worker::reconcile_all(&self.0.app, "prod-eu", oldest, submissions).await.unwrap();
        // Give submissions time to create their requests. Dropping them stops them.
        tokio::time::sleep(Duration::from_millis(500)).await;
    }

    async fn create_with_status(&self, name: &str, status: Value) {
        let object = self.admit("ann@example.org", more_replicas(name), Value::Null).await.unwrap();
        self.store_with_status(object, status).await;
    }

    async fn store_with_status(&self, mut object: Value, status: Value) {
        let name = &object["metadata"]["name"].as_str().unwrap().to_string();
        // The label hides the object from the worker until the object has its status.
        object["metadata"]["labels"] = json!({"petrel.dev/ended": "true"});
        self.0.apply(object);
        let (prod, merge) = (self.0.app.clusters.get("prod-eu").unwrap(), model::PatchKind::Merge);
        prod.patch_subresource(
            Permit::FOR_TESTS,
            &reference(name),
            "status",
            merge,
            &json!({"status": status}),
        )
        .await
        .unwrap();
        let no_label = json!({"metadata": {"labels": null}});
        prod.patch(Permit::FOR_TESTS, &reference(name), merge, &no_label).await.unwrap();
    }

    async fn delete(&self, name: &str) {
        let uid = self.0.object(API, "Operation", name)["metadata"]["uid"].as_str().map(String::from);
        let (prod, object) =
            (self.0.app.clusters.get("prod-eu").unwrap(), ObjectRef { uid, ..reference(name) });
        prod.delete(Permit::FOR_TESTS, &object, None).await.unwrap();
    }

    async fn reaches(&self, name: &str, state: &str) -> Value {
        eventually(state, async || {
            let object = self.0.object(API, "Operation", name);
            if object["status"]["state"] == state { Ok(object) } else { Err(object) }
        })
        .await
    }

    async fn requests(&self) -> Vec<model::Request> {
        self.0
            .app
            .ledger
            .requests()
            .list(&RequestFilter { limit: 9, ..RequestFilter::default() })
            .await
            .unwrap()
    }

    async fn find(&self, name: &str) -> Option<Value> {
        self.0.app.clusters.get("prod-eu").unwrap().find(&reference(name)).await.unwrap()
    }
}

fn reference(name: &str) -> ObjectRef {
    let (api_version, kind) = (API.into(), "Operation".into());
    ObjectRef { api_version, kind, namespace: Some("shop".into()), name: name.into(), uid: None }
}

/// Blocks the plans of bob until the result is dropped.
fn fill_queue_of_bob() -> impl Sized {
    let mut full: Vec<_> =
        (0..100).map(|_| Box::pin(in_queue_of("kubernetes:prod-eu:bob", pending::<()>()))).collect();
    assert!(full.iter_mut().all(|task| task.now_or_never().is_none()));
    full
}

fn more_replicas(name: &str) -> Value {
    json!({"apiVersion": API, "kind": "Operation", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"action": {"scale": {"target": "deploy/checkout", "replicas": 7}}, "why": "sale"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_is_a_request_of_the_person_who_created_it() {
    let cluster = Cluster::new("operations_request").await;
    let admitted = cluster.admit("ann@example.org", more_replicas("more"), Value::Null).await.unwrap();
    assert_eq!(admitted["spec"]["requestedBy"], "ann@example.org");
    cluster.0.apply(admitted);
    let waiting = cluster.reaches("more", "awaiting").await;
    let condition = &waiting["status"]["conditions"][0];
    assert_eq!((&condition["type"], &condition["status"]), (&json!("Succeeded"), &json!("Unknown")));
    assert_eq!(waiting["metadata"]["finalizers"], json!(["petrel.dev/request"]));
    let request = cluster.requests().await.remove(0);
    assert_eq!((request.ask.person.0.as_str(), request.ask.why.as_deref()), ("ann", Some("sale")));

    let (actor, verdict) = (actor("bob"), Verdict::Approve);
    let ballot = Ballot {
        request: request.id,
        actor,
        verdict,
        digest: None,
        reason: None,
        typed: None,
        passkey_for: None,
    };
    let voted = cluster.0.app.gate.vote(&ballot, Timestamp::now()).await.unwrap();
    assert!(matches!(voted, DecisionOutcome::Accepted(_)), "{voted:?}");
    let done = cluster.reaches("more", "succeeded").await;
    assert_eq!(done["status"]["conditions"][0]["status"], "True");
    assert_eq!(cluster.0.replicas(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_operation_does_not_overwrite_a_newer_break_glass_change() {
    let allow = r#"decide = "allow" }, { name = "urgent", action = "break-glass", decide = "allow""#;
    let policy = POLICY.replace(r#"decide = "approve", from = ["sre"]"#, allow);
    let cluster = Cluster::under(&policy, "operations_overtaken").await;
    let delay = fill_queue_of_bob();
    cluster.0.apply(cluster.admit("bob", more_replicas("late"), Value::Null).await.unwrap());
    cluster.0.said("ann", "break-glass scale deploy/checkout 9 -n shop -c prod-eu --why outage").await;
    eventually("the emergency change", async || cluster.0.replicas() == 9).await;
    drop(delay);
    let late = cluster.reaches("late", "failed").await;
    assert!(late["status"]["message"].to_string().contains("newer break-glass change"), "{late}");
    assert_eq!(cluster.0.replicas(), 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_acts_as_somebody_else() {
    let cluster = Cluster::new("operations_forged").await;
    let refused =
        async |user: &str, object: Value, old: Value| cluster.admit(user, object, old).await.unwrap_err();
    for malformed in [json!(7), json!({"metadata": {"annotations": 4}})] {
        assert!(refused("ann@example.org", malformed, Value::Null).await.contains("no valid metadata"));
    }
    let mut forged = more_replicas("forged");
    forged["spec"]["requestedBy"] = "ann@example.org".into();
    assert!(
        refused("eve", forged.clone(), Value::Null).await.contains("does not know kubernetes:prod-eu:eve")
    );
    let signed = cluster.admit("ann@example.org", more_replicas("signed"), Value::Null).await.unwrap();
    let mut changed = signed.clone();
    changed["spec"]["action"]["scale"]["replicas"] = 70.into();
    assert!(refused("ann@example.org", changed.clone(), signed.clone()).await.contains("cannot be changed"));
    let mut ended = signed.clone();
    ended["metadata"]["labels"] = json!({"petrel.dev/ended": "true"});
    assert!(refused("ann@example.org", ended.clone(), Value::Null).await.contains("remove the label"));
    let mut unwatched = signed.clone();
    unwatched["metadata"]["finalizers"] = json!([]);
    for early in [ended.clone(), unwatched] {
        assert!(refused("eve", early, signed.clone()).await.contains("cannot be changed"));
    }
    ended["status"] = json!({"conditions": [{"status": "False"}]});
    assert!(refused("eve", signed.clone(), ended).await.contains("cannot be changed"));
    // Petrel refuses a wrong token before it parses the body.
    let stranger = cluster.call("wrong-token-0123456789", "admit", "x".repeat(5 << 20)).await;
    assert_eq!(stranger, Err(StatusCode::NOT_FOUND));
    for other in [cluster.token_of("staging"), token("OPERATIONS")] {
        assert_eq!(cluster.call(&other, "admit", "{}").await, Err(StatusCode::NOT_FOUND));
    }

    // Store an object without a signature, as if the webhook had been missing.
    cluster.0.apply(forged);
    let forged = cluster.reaches("forged", "refused").await;
    assert_eq!(forged["status"]["conditions"][0]["reason"], "Invalid");
    assert!(cluster.requests().await.is_empty());
    cluster.0.apply(signed.clone());
    cluster.reaches("signed", "awaiting").await;
    let mut copy = signed;
    copy["metadata"]["name"] = "copy".into();
    cluster.0.apply(copy);
    cluster.reaches("copy", "awaiting").await;
    assert_eq!(cluster.requests().await.len(), 1, "a copy follows the same request");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_operation_is_not_tried_again_although_its_label_is_missing() {
    let cluster = Cluster::new("operations_refused").await;
    let condition = json!({"type": "Succeeded", "status": "False", "reason": "NotPossible", "message": ""});
    cluster.create_with_status("more", json!({"state": "refused", "conditions": [condition]})).await;
    cluster.reconcile(Timestamp::MIN).await;
    assert!(cluster.requests().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_is_not_submitted_again_if_the_database_has_lost_its_request() {
    let cluster = Cluster::new("operations_lost").await;
    let status = json!({"request": model::RequestId::new(), "state": "verifying"});
    cluster.create_with_status("more", status.clone()).await;
    let object = cluster.reaches("more", "unknown").await;
    assert_eq!(object["status"]["conditions"][0]["reason"], "Lost");

    // The same holds if the key of its signature is gone.
    cluster.store_with_status(more_replicas("unsigned"), status).await;
    cluster.reaches("unsigned", "unknown").await;
    assert!(cluster.requests().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_operation_is_not_tried_again_while_its_status_cannot_be_written() {
    let cluster = Cluster::new("operations_unwritable").await;
    let mut object = more_replicas("more");
    object["spec"]["action"]["scale"]["target"] = "deploy/missing".into();
    cluster.0.faults().deny_writes(403);
    cluster.0.apply(cluster.admit("ann@example.org", object, Value::Null).await.unwrap());
    eventually("the refusal", async || !cluster.0.records("ask.rejected").await.is_empty()).await;
    let denied = cluster.0.faults().failures();
    eventually("further writes", async || cluster.0.faults().failures() >= denied + 2).await;
    cluster.0.faults().clear();
    cluster.reaches("more", "refused").await;
    assert_eq!(cluster.0.records("ask.rejected").await.len(), 1);

    let calls = cluster.0.shop.practice.audit();
    let write = calls.iter().rfind(|call| call.body["status"]["state"] == "refused").unwrap();
    assert!(write.body["metadata"]["resourceVersion"].is_string(), "a late write must conflict");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_hides_the_token_if_the_api_server_quotes_the_address_of_the_webhook() {
    let log = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).init();
    let cluster = Cluster::new("operations_log").await;
    let token = cluster.token_of("prod-eu");
    let rule = json!({"apiGroups": ["petrel.dev"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["*/*"]});
    cluster.0.apply(json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "unreachable"},
        "webhooks": [{
            "name": "operations.petrel.dev", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": format!("https://192.0.2.1/prod-eu/{token}/admit")},
            "timeoutSeconds": 1, "rules": [rule],
        }],
    }));
    cluster.0.apply(more_replicas("unsigned"));
    let quotes_address = async || std::fs::read_to_string(&log).ok().filter(|text| text.contains("/admit"));
    let text = eventually("the error in the log", quotes_address).await;
    assert!(!text.contains(&token), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_stops_keeps_its_lease_until_its_plans_have_ended() {
    let cluster = Cluster::new("operations_stop").await;
    let full = fill_queue_of_bob();
    cluster.0.apply(cluster.admit("bob", more_replicas("more"), Value::Null).await.unwrap());
    cluster.0.apply(more_replicas("unsigned"));
    cluster.reaches("unsigned", "refused").await;

    cluster.0.app.stop.cancel();
    let ledger = &cluster.0.app.ledger;
    let take_lease = async || {
        ledger
            .replicas()
            .take_lease("operations prod-eu", "other", Duration::from_secs(9))
            .await
            .unwrap()
            .is_some()
    };
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!take_lease().await);
    drop(full);
    eventually("the end of the lease", take_lease).await;
    assert_eq!(cluster.requests().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_operation_cancels_its_request() {
    let cluster = Cluster::new("operations_deleted").await;
    let admitted = cluster.admit("ann@example.org", more_replicas("more"), Value::Null).await.unwrap();
    cluster.0.apply(admitted);
    cluster.reaches("more", "awaiting").await;
    cluster.delete("more").await;
    eventually("the end of the object", async || cluster.find("more").await.is_none()).await;
    assert_eq!(cluster.requests().await[0].state, RequestState::Cancelled);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_plan_delays_neither_deletions_nor_other_users() {
    let cluster = Cluster::new("operations_slow").await;
    let create = async |user: &str, name: &str| {
        cluster.0.apply(cluster.admit(user, more_replicas(name), Value::Null).await.unwrap());
    };
    create("ann@example.org", "old").await;
    cluster.reaches("old", "awaiting").await;
    let full = fill_queue_of_bob();
    create("bob", "a-slow").await;
    cluster.delete("old").await;
    eventually("the end of the object", async || cluster.find("old").await.is_none()).await;
    create("ann@example.org", "new").await;
    cluster.reaches("new", "awaiting").await;

    // A deleted object that waits for its turn never becomes a request. One that is being planned
    // stays until Petrel has cancelled its request.
    create("bob", "b-next").await;
    cluster.0.apply(more_replicas("unsigned"));
    cluster.reaches("unsigned", "refused").await;
    cluster.delete("b-next").await;
    eventually("the end of the waiting object", async || cluster.find("b-next").await.is_none()).await;
    cluster.delete("a-slow").await;
    drop(full);
    eventually("the end of the planned object", async || cluster.find("a-slow").await.is_none()).await;
    let of_bob = cluster.requests().await.into_iter().filter(|request| request.ask.person.0 == "bob");
    assert_eq!(of_bob.map(|request| request.state).collect::<Vec<_>>(), [RequestState::Cancelled]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_the_cluster_does_not_end_waiting_operations() {
    let cluster = Cluster::new("operations_outage").await;
    let full = fill_queue_of_bob();
    cluster.0.apply(cluster.admit("bob", more_replicas("more"), Value::Null).await.unwrap());
    cluster.0.apply(more_replicas("unsigned"));
    cluster.reaches("unsigned", "refused").await;

    let faults = cluster.0.shop.practice.faults();
    let two_more_failures = async || {
        let before = faults.failures();
        eventually("two failed calls", async || faults.failures() >= before + 2).await;
    };
    // Other workers call the cluster too, and their failures do not show that this one has noticed.
    faults.fail_only("/operations");
    faults.fail_share(1.0, 403);
    two_more_failures().await;
    faults.fail_only("");
    drop(full);
    two_more_failures().await;
    faults.clear();
    cluster.reaches("more", "awaiting").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_cannot_apply_a_file() {
    let cluster = Cluster::new("operations_file").await;
    let mut object = more_replicas("file");
    object["spec"]["action"] = json!({"apply": {"target": "vault", "manifests": "kind: ConfigMap"}});
    let refused = cluster.admit("ann@example.org", object, Value::Null).await.unwrap_err();
    assert!(refused.contains("an Operation cannot run apply"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operations_above_the_limit_of_a_user_wait() {
    let cluster = Cluster::new("operations_limit").await;
    let app = &cluster.0.app;
    app.rates.admit("kubernetes:prod-eu:ann@example.org", 1_000_000, 100, Instant::now());
    let mut waiting = cluster.admit("ann@example.org", more_replicas("more"), Value::Null).await.unwrap();
    for number in 0..operations::worker::PAGE {
        waiting["metadata"]["name"] = format!("more-{number}").into();
        cluster.0.apply(waiting.clone());
    }
    cluster.0.apply(more_replicas("unsigned"));
    cluster.reconcile(Timestamp::MIN).await;
    assert_eq!(cluster.0.object(API, "Operation", "more-0")["status"], Value::Null);
    assert!(cluster.requests().await.is_empty());
    let last = cluster.0.object(API, "Operation", "unsigned");
    assert_eq!(last["status"]["state"], "refused", "waiting objects do not hide later ones");

    // Objects that have waited too long never become requests.
    cluster.reconcile(Timestamp::MAX).await;
    assert_eq!(cluster.reaches("more-0", "refused").await["status"]["conditions"][0]["reason"], "Expired");
    assert!(cluster.requests().await.is_empty());
}

#[test]
fn the_api_server_adds_no_default_values_to_a_signed_operation() {
    assert!(
        !manifest::reference(&standard_catalogue())
            .lines()
            .any(|line| line.trim_start().starts_with("default:"))
    );
}

#[test]
fn deploy_crd_is_current() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/crd.yaml");
    let stored = std::fs::read_to_string(file).unwrap_or_default();
    let is_current = stored == manifest::reference(&standard_catalogue());
    assert!(
        is_current,
        "deploy/crd.yaml is not current; run: target/debug/petrel docs crd > deploy/crd.yaml"
    );
}

#[tokio::test]
async fn deeply_nested_managed_fields_do_not_fail_an_admission() {
    let cluster = Cluster::new("operations_nested").await;
    let mut object = more_replicas("deep");
    let nested = (0..200).fold(json!({}), |inner, _| json!({"f:a": inner}));
    object["metadata"]["managedFields"] = json!([{"fieldsV1": nested}]);
    let admitted = cluster.admit("ann@example.org", object, Value::Null).await.unwrap();
    assert_eq!(admitted["spec"]["requestedBy"], "ann@example.org");
}
