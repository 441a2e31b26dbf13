//! Tests the cluster client with practice clusters that simulate faults.

mod exec;
mod watch;

use crate::environment::{Environment, config};
use crate::runner::environment::broken_webhook;
use cluster::{Cluster, ClusterError, Clusters, DataConsent, Permit, WriteCondition};
use ledger::testing::eventually;
use model::{ObjectRef, PatchKind, Step};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn checkout() -> ObjectRef {
    ObjectRef::new("apps/v1", "Deployment", Some("shop"), "checkout")
}

fn config_map(name: &str) -> (ObjectRef, Value) {
    let object = ObjectRef::new("v1", "ConfigMap", Some("shop"), name);
    (
        object,
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "shop"}, "data": {"a": "1"}}),
    )
}

#[tokio::test]
async fn patches_have_our_field_manager_and_dry_runs_write_nothing() {
    let environment = Environment::shop().await;
    let body = json!({"metadata": {"labels": {"tier": "front"}}});
    let shown = environment.cluster.try_patch(&checkout(), PatchKind::Merge, &body).await.unwrap();
    assert_eq!(shown["metadata"]["labels"]["tier"], "front");
    assert_eq!(environment.object("Deployment", "checkout")["metadata"]["labels"]["tier"], Value::Null);
    environment.cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &body).await.unwrap();
    assert_eq!(environment.object("Deployment", "checkout")["metadata"]["labels"]["tier"], "front");
    let calls = environment.practice.audit();
    let found = calls.iter().map(|call| (call.dry_run, call.field_manager.as_str())).collect::<Vec<_>>();
    assert_eq!(found, [(true, "petrel"), (false, "petrel")]);
}

#[tokio::test]
async fn the_patch_of_managed_fields_requires_the_version_that_was_read() {
    let environment = Environment::shop().await;
    let body = json!({"metadata": {"labels": {"tier": "front"}}});
    environment.cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &body).await.unwrap();
    environment.practice.settled().await;
    environment.cluster.disown(Permit::FOR_TESTS, &checkout(), false).await.unwrap();
    let patch = environment.practice.audit().pop().unwrap();
    let metadata = &patch.body["metadata"];
    assert!(metadata["managedFields"].is_array(), "{metadata}");
    assert_eq!(metadata["resourceVersion"], patch.version_before.unwrap());
}

#[tokio::test]
async fn errors_of_the_api_server_are_distinguished() {
    let environment = Environment::shop().await;
    let cluster = &environment.cluster;
    let version = json!({"metadata": {"resourceVersion": "1", "labels": {"a": "b"}}});
    assert!(matches!(
        cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &version).await,
        Err(ClusterError::Conflict { is_outdated: true, .. })
    ));
    let other = ObjectRef { uid: Some("00000000-0000-4000-8000-000000000000".into()), ..checkout() };
    assert!(matches!(
        cluster.patch(Permit::FOR_TESTS, &other, PatchKind::Merge, &json!({"spec": {"replicas": 1}})).await,
        Err(ClusterError::Conflict { .. } | ClusterError::Invalid { .. })
    ));
    assert!(matches!(
        cluster.delete(Permit::FOR_TESTS, &other, None).await,
        Err(ClusterError::Conflict { .. })
    ));
    assert!(
        matches!(
            cluster.delete(Permit::FOR_TESTS, &checkout(), None).await,
            Err(ClusterError::Invalid { .. })
        ),
        "a delete without a uid is not sent"
    );
    assert!(matches!(
        cluster
            .patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &json!({"spec": {"replicas": "three"}}))
            .await,
        Err(ClusterError::Invalid { .. })
    ));
    let missing = ObjectRef { name: "nothing".into(), ..checkout() };
    let found = cluster.get(&missing).await.unwrap_err().to_string();
    assert_eq!(found, "Deployment shop/nothing does not exist");
    let (object, body) = config_map("one");
    cluster.create(Permit::FOR_TESTS, &object, &body).await.unwrap();
    assert!(matches!(
        cluster.create(Permit::FOR_TESTS, &object, &body).await,
        Err(ClusterError::Conflict { is_outdated: false, .. })
    ));
    assert!(
        environment.practice.audit().iter().all(|call| !call.took_effect() || call.resource == "configmaps")
    );
}

#[tokio::test]
async fn a_token_without_permission_is_forbidden() {
    let environment = Environment::shop().await;
    let limited = environment.also(&environment.practice.limited_kubeconfig(&[("deployments", &["get"])]), 5);
    limited.get(&checkout()).await.unwrap();
    let change = json!({"spec": {"replicas": 1}});
    let error = limited.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &change).await.unwrap_err();
    assert!(matches!(error, ClusterError::Forbidden { .. }), "{error}");
}

#[tokio::test]
async fn a_write_without_an_answer_has_an_unknown_outcome() {
    let environment = Environment::shop().await;
    environment.practice.faults().drop_answers(1);
    let change = json!({"spec": {"replicas": 5}});
    let error = environment
        .cluster
        .patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &change)
        .await
        .unwrap_err();
    assert!(matches!(error, ClusterError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains(": the connection was lost. Check the API server"), "{error}");
    assert_eq!(environment.object("Deployment", "checkout")["spec"]["replicas"], 5);
    assert_eq!(
        environment.practice.audit().iter().filter(|call| call.took_effect()).count(),
        1,
        "the HTTP client does not retry writes"
    );
}

#[tokio::test]
async fn after_a_server_error_the_outcome_of_a_write_is_unknown() {
    let environment = Environment::shop().await;
    for code in [500, 503, 504] {
        environment.practice.faults().fail_next(1, code);
        let change = json!({"spec": {"replicas": 5}});
        let patched =
            environment.cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &change).await;
        let error = patched.unwrap_err();
        assert!(matches!(error, ClusterError::Unreachable { .. }), "{code}: {error}");
        environment.practice.faults().fail_next(1, code);
        let error = environment.cluster.get(&checkout()).await.unwrap_err();
        assert!(matches!(error, ClusterError::Other { .. }), "{code}: {error}");
    }
}

#[tokio::test]
async fn a_call_ends_at_its_timeout() {
    let environment = Environment::shop().await;
    let impatient = environment.also(&environment.practice.kubeconfig(), 1);
    environment.practice.faults().latency(Duration::from_hours(1));
    let error = impatient.get(&checkout()).await.unwrap_err();
    assert!(matches!(error, ClusterError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn calls_to_a_dead_cluster_fail_at_once_until_a_probe_succeeds() {
    let environment = Environment::shop().await;
    environment.practice.faults().refuse(true);
    let mut texts = Vec::new();
    for _ in 0..3 {
        let error = environment.cluster.get(&checkout()).await.unwrap_err();
        assert!(matches!(error, ClusterError::Unreachable { .. }), "{error}");
        texts.push(error.to_string());
    }
    let error = environment.cluster.get(&checkout()).await.unwrap_err();
    assert!(matches!(error, ClusterError::CircuitOpen { .. }), "{error}");
    assert_eq!(error.to_string(), texts[2], "a new text would edit the cards that show it");
    environment.practice.faults().refuse(false);
    eventually("an answer", async || environment.cluster.get(&checkout()).await).await;
}

#[tokio::test]
async fn a_probe_that_hangs_does_not_hide_that_a_cluster_is_back() {
    let environment = Environment::shop().await;
    let (cluster, faults, object) = (&environment.cluster, environment.practice.faults(), checkout());
    cluster.get(&object).await.unwrap();
    faults.latency(Duration::from_hours(1));
    let _ = tokio::join!(cluster.get(&object), cluster.get(&object), cluster.get(&object));
    for _ in 0..2 {
        let calls = faults.calls();
        cluster.clock().advance(Duration::from_secs(1));
        let error = cluster.get(&object).await.unwrap_err();
        assert!(matches!(error, ClusterError::CircuitOpen { .. }), "{error}");
        eventually("a probe", async || faults.calls() > calls).await;
    }
    faults.clear();
    eventually("an answer", async || cluster.get(&object).await).await;
}

#[tokio::test]
async fn writes_that_wait_for_a_webhook_do_not_block_other_calls() {
    let environment = Environment::shop().await;
    let mut webhook = broken_webhook("UPDATE", "deployments");
    webhook["webhooks"][0]["timeoutSeconds"] = json!(30);
    environment.practice.apply(webhook);
    let impatient = environment.also(&environment.practice.kubeconfig(), 3);
    let (object, patch) = (checkout(), json!({"spec": {"replicas": 1}}));
    let write = || impatient.patch(Permit::FOR_TESTS, &object, PatchKind::Merge, &patch);
    let (first, ..) = tokio::join!(write(), write(), write());
    assert!(matches!(first, Err(ClusterError::Unreachable { .. })), "{first:?}");
    let read = impatient.get(&object).await;
    assert!(!matches!(read, Err(ClusterError::CircuitOpen { .. })), "{read:?}");
}

#[tokio::test]
async fn commands_that_wait_for_a_dead_node_do_not_block_other_calls() {
    let environment = Environment::shop().await;
    let impatient = environment.also(&environment.practice.kubeconfig(), 5);
    let (pod, command) = (ObjectRef::new("v1", "Pod", Some("shop"), "lost"), ["df".to_string()]);
    impatient.get(&checkout()).await.unwrap();
    environment.practice.faults().latency(Duration::from_secs(30));
    let limits = || connect::host::ExecLimits { takes: Duration::from_secs(1), prints: 1 };
    let exec = || impatient.exec(Permit::FOR_TESTS, &pod, None, &command, limits());
    let calls = environment.practice.faults().calls();
    let commands = futures::future::join_all((0..40).map(|_| exec()));
    let read_meanwhile = async {
        eventually("the commands", async || environment.practice.faults().calls() >= calls + 12).await;
        environment.practice.faults().clear();
        let read = impatient.get(&checkout()).await;
        (read, environment.practice.faults().calls() - calls)
    };
    let (results, (read, sent)) = tokio::join!(commands, read_meanwhile);
    assert!(read.is_ok() && sent < 32, "after {sent} calls: {read:?}");
    let first = &results[0];
    assert!(
        first.as_ref().is_err_and(|error| error.to_string().ends_with("its node may be down")),
        "{first:?}"
    );
    let read = impatient.get(&checkout()).await;
    assert!(!matches!(read, Err(ClusterError::CircuitOpen { .. })), "{read:?}");
}

#[tokio::test]
async fn slow_and_dead_clusters_do_not_delay_others() {
    let (good, slow, dead) = tokio::join!(Environment::empty(), Environment::empty(), Environment::empty());
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: String| {
        let file = dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        config(name, &file, 5)
    };
    let mut missing = config("missing", &dir.path().join("nowhere"), 2);
    missing.labels.clear();
    let clusters = Clusters::new(vec![
        file("slow", slow.practice.kubeconfig()),
        file("good", good.practice.kubeconfig()),
        file("dead", dead.practice.kubeconfig()),
        missing,
    ]);
    slow.practice.faults().latency(Duration::from_secs(60));
    assert!(clusters.get("dead").unwrap().health().await.latency_ms.is_some());
    dead.practice.faults().refuse(true);

    let slow_cluster = clusters.get("slow").unwrap();
    let waiting = (0..40)
        .map(|_| {
            tokio::spawn({
                let cluster = slow_cluster.clone();
                async move { cluster.list("v1", "Node", None, None, None, 10).await }
            })
        })
        .collect::<Vec<_>>();
    clusters.get("good").unwrap().list("v1", "Node", None, None, None, 10).await.unwrap();
    assert!(waiting.iter().all(|call| !call.is_finished()), "the answer waited for the slow cluster");

    let health = clusters.health().await;
    let of = |name: &str| health.iter().find(|health| health.name == name).unwrap();
    assert_eq!((of("good").nodes, of("good").trouble.as_deref()), (Some((3, 3)), None));
    assert!(of("good").version.as_deref().unwrap().starts_with('v'));
    assert!(of("slow").trouble.is_some() && of("slow").version.is_none());
    assert!(of("dead").trouble.is_some() && of("dead").version.is_none());
    assert_eq!(of("dead").latency_ms, None, "the latency from before the outage");
    assert!(of("missing").trouble.as_deref().unwrap().contains("kubeconfig"), "{:?}", of("missing"));
    let found = health.iter().map(|health| health.name.as_str()).collect::<Vec<_>>();
    assert_eq!(found, ["slow", "good", "dead", "missing"]);
    for call in waiting {
        call.abort();
    }
}

#[tokio::test]
async fn a_long_list_is_read_in_pages_up_to_the_limit() {
    let environment = Environment::empty().await;
    environment
        .practice
        .apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}));
    for index in 0..620 {
        environment.practice.apply(config_map(&format!("map-{index}")).1);
    }
    let count = async |limit: u32| {
        environment
            .cluster
            .list("v1", "ConfigMap", Some("shop"), None, Some("metadata.name!=kube-root-ca.crt"), limit)
            .await
            .unwrap()
            .len()
    };
    assert_eq!(count(5_000).await, 620);
    assert_eq!(count(510).await, 510);
    assert_eq!(count(3).await, 3);
}

#[tokio::test]
async fn a_kind_that_is_defined_between_two_questions_is_found_in_the_right_version() {
    let environment = Environment::empty().await;
    for definition in simulator::definitions(simulator::Product::ClusterApi) {
        environment.practice.apply(definition);
    }
    environment.practice.faults().fail_next(1, 404);
    let found = environment.cluster.kind_in("cluster.x-k8s.io/v1beta1", "Machine").await.unwrap();
    assert_eq!(found.api_version, "cluster.x-k8s.io/v1beta1");
}

#[tokio::test]
async fn only_the_api_server_can_say_that_a_kind_is_missing() {
    let environment = Environment::empty().await;
    let list =
        async || environment.cluster.list_readable("queues", "example.org/v1", "Queue", None, 10).await;
    for removes_header in [false, true] {
        environment.practice.faults().remove_audit_ids(removes_header);
        for code in [404, 200] {
            environment.practice.faults().lose_route(Some(code));
            assert!(list().await.is_err_and(|error| error.is_unavailable()), "{code}");
        }
        environment.practice.faults().lose_route(None);
        assert!(list().await.is_ok_and(|found| found.items.is_empty()));
    }
}

#[tokio::test]
async fn a_kind_is_found_in_its_new_version_after_the_old_one_was_removed() {
    let environment = Environment::empty().await;
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let define = |versions: &[&str]| {
        let version =
            |name: &&str| json!({"name": name, "served": true, "storage": *name == "v1", "schema": schema});
        environment.practice.apply(json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "queues.example.org"},
            "spec": {
                "group": "example.org", "scope": "Namespaced", "names": {"plural": "queues", "kind": "Queue"},
                "versions": versions.iter().map(version).collect::<Vec<_>>(),
            },
        }));
    };
    define(&["v1beta1", "v1"]);
    environment.practice.apply(json!({
        "apiVersion": "example.org/v1", "kind": "Queue", "metadata": {"name": "mail", "namespace": "default"},
    }));
    let queue = ObjectRef::new("example.org/v1beta1", "Queue", Some("default"), "mail");
    environment.cluster.get(&queue).await.unwrap();
    define(&["v1"]);
    // Another kind gives the group a preferred version that has no queues.
    environment.practice.apply(json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "topics.example.org"},
        "spec": {
            "group": "example.org", "scope": "Namespaced", "names": {"plural": "topics", "kind": "Topic"},
            "versions": [{"name": "v2", "served": true, "storage": true, "schema": schema}],
        },
    }));
    assert_eq!(environment.cluster.get(&queue).await.unwrap()["apiVersion"], "example.org/v1");
}

#[tokio::test]
async fn invalid_names_are_refused_before_anything_is_sent() {
    let environment = Environment::shop().await;
    environment.practice.faults().refuse(true);
    let bad = ObjectRef { name: "../secrets/db-login".into(), ..checkout() };
    for result in [
        environment.cluster.get(&bad).await.map(drop),
        environment.cluster.patch(Permit::FOR_TESTS, &bad, PatchKind::Merge, &json!({})).await.map(drop),
        environment.cluster.logs("shop", "a/b", None, false, 1, 1).await.map(drop),
    ] {
        assert!(matches!(result, Err(ClusterError::Invalid { .. })), "{result:?}");
    }
}

#[tokio::test]
async fn a_cluster_is_reached_by_address_and_token_file() {
    let environment = Environment::shop().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    let kubeconfig = environment.practice.kubeconfig();
    let mut lines = kubeconfig.lines().map(|line| line.trim().trim_start_matches("- "));
    let token = lines.find_map(|line| line.strip_prefix("token:")).unwrap().trim().trim_matches('"');
    let mut config = config("direct", "unused".as_ref(), 5);
    (config.kubeconfig, config.server, config.token_file) =
        (None, Some(environment.practice.url()), Some(file.clone()));
    let cluster = Clusters::new(vec![config]).get("direct").unwrap();
    std::fs::write(&file, "wrong\n").unwrap();
    assert!(matches!(cluster.get(&checkout()).await, Err(ClusterError::Unauthenticated { .. })));
    std::fs::write(&file, format!("{token}\n")).unwrap();
    cluster.get(&checkout()).await.unwrap();
}

#[tokio::test]
async fn rotated_credentials_are_reloaded_and_no_write_happens_twice() {
    let environment = Environment::shop().await;
    let everything: &[(&str, &[&str])] = &[("*", &["*"])];
    let (old, new) = (
        environment.practice.limited_kubeconfig(everything),
        environment.practice.limited_kubeconfig(everything),
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("kubeconfig");
    std::fs::write(&file, &old).unwrap();
    let cluster = Clusters::new(vec![config("practice", &file, 5)]).get("practice").unwrap();
    cluster.get(&checkout()).await.unwrap();
    environment.practice.revoke(&old);
    std::fs::write(&file, &new).unwrap();
    let replicas = |count: u32| json!({"spec": {"replicas": count}});
    cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &replicas(5)).await.unwrap();
    let effects = environment.practice.audit().iter().filter(|call| call.took_effect()).count();
    assert_eq!(effects, 1);
    environment.practice.revoke(&new);
    let error =
        cluster.patch(Permit::FOR_TESTS, &checkout(), PatchKind::Merge, &replicas(6)).await.unwrap_err();
    assert!(error.to_string().contains("wrong or have expired"), "{error}");
}

/// Returns a kubeconfig whose credentials plugin runs `script`. In the script, the words `VALID`
/// and `EXPIRED` stand for commands that print such credentials.
fn with_plugin(kubeconfig: &str, script: &str) -> String {
    let token = kubeconfig.lines().find_map(|line| line.trim().strip_prefix("token: ")).unwrap();
    let version = "client.authentication.k8s.io/v1";
    let print = |expires: &str| {
        let status = json!({"token": token, "expirationTimestamp": expires});
        format!("echo '{}'", json!({"apiVersion": version, "kind": "ExecCredential", "status": status}))
    };
    let script = script.replace("VALID", &print("2999-01-01T00:00:00Z"));
    let script = script.replace("EXPIRED", &print("2020-01-01T00:00:00Z"));
    let plugin =
        json!({"apiVersion": version, "command": "sh", "args": ["-c", script], "interactiveMode": "Never"});
    kubeconfig.replace(&format!("token: {token}"), &format!("exec: {plugin}"))
}

#[tokio::test]
async fn a_credentials_plugin_may_take_longer_than_a_call() {
    let environment = Environment::shop().await;
    let cluster = environment.also(&with_plugin(&environment.practice.kubeconfig(), "sleep 2; VALID"), 1);
    cluster.get(&checkout()).await.unwrap_err();
    eventually("an answer", async || cluster.get(&checkout()).await).await;
}

#[tokio::test]
async fn a_credentials_plugin_that_hangs_is_ended_before_another_one_starts() {
    let environment = Environment::shop().await;
    let starts = tempfile::NamedTempFile::new().unwrap();
    let file = starts.path().display();
    let script = format!(
        "echo >>{file}; case $(wc -l <{file}) in 1) EXPIRED;; 2) sleep 1000; VALID;; *) VALID;; esac"
    );
    let cluster = environment.also(&with_plugin(&environment.practice.kubeconfig(), &script), 1);
    let error = cluster.get(&checkout()).await.unwrap_err();
    assert!(error.to_string().contains("credentials"), "{error}");
    eventually("an answer", async || cluster.get(&checkout()).await).await;
    assert_eq!(std::fs::read(starts.path()).unwrap().len(), 3, "each start writes one line");
}

#[tokio::test]
async fn an_unknown_cluster_gets_a_suggestion() {
    let clusters =
        Clusters::new(vec![config("prod-eu", "x".as_ref(), 1), config("staging", "x".as_ref(), 1)]);
    let error = |name: &str| {
        clusters.get(name).map(|cluster: Cluster| cluster.name().to_string()).unwrap_err().to_string()
    };
    assert_eq!(error("prod-ue"), "there is no cluster 'prod-ue'; did you mean 'prod-eu'?");
    assert_eq!(error("moon"), "there is no cluster 'moon'");
    assert!(clusters.get("staging").unwrap().is_production());
}

#[tokio::test]
async fn a_cluster_behind_a_proxy_is_reached_through_it() {
    let environment = Environment::shop().await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap();
    let cluster = environment.practice.url().replace("http://", "");
    // Only the proxy can resolve the server name in the kubeconfig.
    tokio::spawn({
        let cluster = cluster.clone();
        async move {
            while let Ok((mut client, _)) = proxy.accept().await {
                let cluster = cluster.clone();
                tokio::spawn(async move {
                    let mut asked = Vec::new();
                    while !asked.ends_with(b"\r\n\r\n") {
                        asked.push(client.read_u8().await?);
                    }
                    assert!(asked.starts_with(b"CONNECT prod.internal:6443 "));
                    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
                    let mut server = TcpStream::connect(cluster).await?;
                    tokio::io::copy_bidirectional(&mut client, &mut server).await
                });
            }
        }
    });
    let proxied = format!("prod.internal:6443\n    proxy-url: http://{address}");
    let behind = environment.also(&environment.practice.kubeconfig().replace(&cluster, &proxied), 5);
    behind.get(&checkout()).await.unwrap();
}

#[tokio::test]
async fn an_unreadable_object_is_named_and_no_gateway_is_blamed() {
    let environment = Environment::shop().await;
    let deep = (0..130).fold(json!({}), |inner, _| json!({"f:a": inner}));
    let mut object = environment.object("Deployment", "checkout");
    object["spec"]["template"]["metadata"]["managedFields"] = json!([{"fieldsV1": deep}]);
    environment.practice.apply(object);
    let error = environment.cluster.get(&checkout()).await.unwrap_err().to_string();
    assert!(error.contains("JSON of Deployment shop/checkout") && !error.contains("gateway"), "{error}");
}

#[tokio::test]
async fn a_table_keeps_no_metadata_that_an_owner_can_make_large() {
    let environment = Environment::shop().await;
    let table = environment.cluster.table("v1", "Pod", Some("shop"), None, 1).await.unwrap();
    let metadata = table["rows"][0]["object"]["metadata"].as_object().unwrap();
    assert_eq!(metadata.keys().collect::<Vec<_>>(), ["name", "namespace", "ownerReferences"]);
}

#[tokio::test]
async fn a_list_of_views_leaves_out_a_huge_object_and_names_it() {
    use cluster::views::{Listing, Pod, View};
    cluster::install_tls();
    let huge =
        json!({"metadata": {"name": "huge"}, "spec": {"tolerations": vec![json!({"key": "a"}); 70_000]}});
    let odd = json!({"metadata": {"name": "odd", "creationTimestamp": "9999-12-31T23:59:59Z"}});
    let list = json!({"kind": "PodList", "items": [huge, odd]}).to_string();
    let server = crate::metric::standin::StandIn::start(move |_| (200, list.clone())).await;
    let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
    let clusters = Clusters::new(vec![config]);
    let pods = clusters.get("prod").unwrap().views::<Pod>(Listing::of(Some("shop"))).await.unwrap();
    assert_eq!(Vec::from_iter(pods.items.iter().map(View::name)), ["odd"]);
    assert!(pods.complete().unwrap_err().to_string().starts_with("Pod huge is too large"));
}

#[tokio::test]
async fn a_huge_object_is_not_parsed() {
    cluster::install_tls();
    let object =
        json!({"kind": "Deployment", "spec": {"envFrom": vec![json!({"a": 1}); 70_000]}}).to_string();
    let server = crate::metric::standin::StandIn::start(move |_| (200, object.clone())).await;
    let config = serde_json::from_value(json!({"name": "prod", "server": server.url})).unwrap();
    let error = Clusters::new(vec![config]).get("prod").unwrap().get(&checkout()).await.unwrap_err();
    assert!(error.to_string().contains("checkout is too large") && !error.is_unavailable(), "{error}");
}

#[tokio::test]
async fn a_permit_for_bookkeeping_writes_nothing_else() {
    let environment = Environment::shop().await;
    let (cluster, body) = (&environment.cluster, json!({"spec": {"replicas": 9}}));
    let own = ObjectRef::new("v1", "Secret", Some("shop"), "checkout");
    for permit in [Permit::for_own_object(&own), Permit::for_own_account(), Permit::for_command()] {
        let refused = cluster.patch(&permit, &checkout(), PatchKind::Merge, &body).await;
        assert!(matches!(refused, Err(ClusterError::Invalid { .. })), "{permit:?}");
    }
    let (path, headers) = (cluster.path_of(&checkout()).await.unwrap(), http::HeaderMap::new());
    let forwarded =
        cluster.forward(None, DataConsent::NONE, http::Method::DELETE, &path, &headers, Vec::new());
    assert!(forwarded.await.is_err(), "only a read needs no permit");
    assert_ne!(environment.object("Deployment", "checkout")["spec"]["replicas"], 9);
    cluster.patch(&Permit::for_own_object(&checkout()), &checkout(), PatchKind::Merge, &body).await.unwrap();
}

#[tokio::test]
async fn a_step_for_an_unchanged_object_fails_after_a_change() {
    let environment = Environment::shop().await;
    let (cluster, permit) = (&environment.cluster, Permit::FOR_TESTS);
    let seen = cluster.get(&checkout()).await.unwrap();
    cluster.patch(permit, &checkout(), PatchKind::Merge, &json!({"spec": {"replicas": 9}})).await.unwrap();
    for step in [
        Step::Patch { object: checkout(), kind: PatchKind::Merge, body: json!({"spec": {"replicas": 2}}) },
        Step::Delete { object: checkout(), grace_period_seconds: None },
    ] {
        let sent = cluster.send(permit, DataConsent::NONE, &step, WriteCondition::unchanged(&seen)).await;
        assert!(matches!(sent, Err(ClusterError::Conflict { .. })), "{step:?}: {sent:?}");
    }
    assert_eq!(environment.object("Deployment", "checkout")["spec"]["replicas"], 9);
}
