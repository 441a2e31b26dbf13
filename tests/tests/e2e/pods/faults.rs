//! `petrel why` names everyday faults, and the shipped rules repair those that have a safe fix.

use super::{IMAGES, Shop, container, real_node, service};
use futures::future::join_all;
use serde_json::{Value, json};
use standins::wait;
use std::collections::BTreeMap;
use std::path::Path;
use tests::cluster::Cluster;
use tests::process::program;

/// A Deployment, and the change that breaks it.
struct Case {
    name: &'static str,
    /// The `kind` of the fault.
    fault: &'static str,
    break_pod: fn(&mut Value),
    /// A practice cluster has no such fault.
    needs_node: bool,
}

const fn case(name: &'static str, fault: &'static str, needs_node: bool, break_pod: fn(&mut Value)) -> Case {
    Case { name, fault, break_pod, needs_node }
}

/// A rollback repairs these.
const RELEASES: [Case; 4] = [
    case("probed", "probe", true, |pod| {
        let probe =
            json!({"httpGet": {"path": "/healthz", "port": 8081}, "periodSeconds": 1, "failureThreshold": 2});
        pod["containers"][0]["livenessProbe"] = probe;
    }),
    case("tagged", "image", true, |pod| pod["containers"][0]["image"] = format!("{IMAGES}:1.O").into()),
    case("commanded", "command", true, |pod| pod["containers"][0]["command"] = json!(["/bin/serve"])),
    case("keyed", "missing-key", true, |pod| {
        let source = json!({"secretKeyRef": {"name": "database", "key": "passwort"}});
        pod["containers"][0]["env"] = json!([{"name": "PASSWORD", "valueFrom": source}]);
    }),
];

/// These have never run, so only a person can repair them.
const NEWCOMERS: [Case; 4] = [
    case("picky", "node-selector", false, |pod| pod["nodeSelector"] = json!({"disk": "ssd"})),
    case("nameless", "missing", true, |pod| pod["serviceAccountName"] = "deleted".into()),
    case("shy", "pod-anti-affinity", true, |pod| {
        let rule = json!({"labelSelector": {"matchLabels": {"app": "front"}}, "topologyKey": "kubernetes.io/hostname"});
        pod["affinity"] =
            json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [rule]}});
    }),
    case("stateful", "claim", true, |pod| {
        pod["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    }),
];

fn possible(cases: &[Case]) -> impl Iterator<Item = &Case> {
    cases.iter().filter(|case| !case.needs_node || real_node().is_some())
}

fn broken(case: &Case) -> Value {
    let mut workload = service(case.name, &[]);
    (case.break_pod)(&mut workload["spec"]["template"]["spec"]);
    workload
}

/// Runs `petrel why` with an empty folder as its home, which must stay empty.
async fn why(kubeconfig: &Path, arguments: &[&str]) -> Result<String, String> {
    let home = tempfile::tempdir().expect("a folder");
    let mut command = tokio::process::Command::new(program("petrel"));
    command
        .arg("why")
        .args(arguments)
        .current_dir(&home)
        .env("HOME", home.path())
        .env("KUBECONFIG", kubeconfig);
    let output = command.output().await.expect("an answer");
    assert_eq!(std::fs::read_dir(&home).expect("the folder").count(), 0);
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Waits until the namespace has exactly these faults, by the names of their workloads.
async fn has_faults(cluster: &Cluster, expected: &BTreeMap<&str, &str>) {
    let target = format!("ns/{}", cluster.namespace);
    let is_right = async || {
        let answer: Value =
            serde_json::from_str(&why(&cluster.kubeconfig, &[&target, "--json"]).await.ok()?).ok()?;
        let findings = answer["findings"].as_array()?;
        let found = findings
            .iter()
            .map(|one| Some((one["workload"]["name"].as_str()?, one["fault"]["kind"].as_str()?)));
        (findings.len() == expected.len() && found.collect::<Option<BTreeMap<_, _>>>()? == *expected)
            .then_some(())
    };
    let found = wait::within(wait::PATIENCE, is_right).await;
    let answer = why(&cluster.kubeconfig, &[&target]).await.unwrap_or_else(|error| error);
    assert!(found.is_some(), "expected {expected:?}, but:\n{answer}");
    println!("{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_faults_are_named_and_those_with_a_safe_fix_are_repaired() {
    let Some(shop) = Shop::open(&[service("ledger", &[]), service("stock", &[])], 0).await else { return };
    let cluster = &shop.env.cluster;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "database"}, "stringData": {"password": "x"}});
    let front = service("front", &[("LEDGER_URL", "http://ledger:8080"), ("STOCK_URL", "http://stock:8080")]);
    for object in possible(&RELEASES).map(|case| service(case.name, &[])).chain([secret, front]) {
        cluster.create(object).await.expect("an object");
    }
    for name in possible(&RELEASES).map(|case| case.name).chain(["front", "ledger", "stock"]) {
        cluster.ready("Deployment", name, 1).await;
    }
    let healthy = why(&cluster.kubeconfig, &["-n", &cluster.namespace]).await.expect("an answer");
    assert!(healthy.starts_with("No fault found"), "{healthy}");

    let change = async |version, kind, name, spec: Value| {
        cluster.patch_as_someone_else(version, kind, name, json!({"spec": spec})).await.expect("a change");
    };
    change("v1", "Service", "ledger", json!({"selector": {"app": "legder"}})).await;
    let label = json!({"metadata": {"labels": {"team": "payments"}}});
    cluster.patch_as_someone_else("v1", "Service", "ledger", label).await.expect("a later, harmless change");
    change("apps/v1", "Deployment", "stock", json!({"replicas": 0})).await;
    for case in possible(&RELEASES) {
        change("apps/v1", "Deployment", case.name, json!({"template": broken(case)["spec"]["template"]}))
            .await;
    }
    let size = json!({"requests": {"storage": "1Gi"}});
    let spec = json!({"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": size});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec});
    for object in real_node().map(|_| claim).into_iter().chain(possible(&NEWCOMERS).map(broken)) {
        cluster.create(object).await.expect("an object");
    }
    let lasting = BTreeMap::from_iter(possible(&NEWCOMERS).map(|case| (case.name, case.fault)));
    let repairable = possible(&RELEASES).map(|case| (case.name, case.fault));
    let repairable =
        Vec::from_iter(repairable.chain([("ledger", "service-selector"), ("stock", "zero-replicas")]));
    has_faults(cluster, &lasting.clone().into_iter().chain(repairable.clone()).collect()).await;
    if real_node().is_some() {
        let answer = why(&cluster.kubeconfig, &["deploy/probed", "-n", &cluster.namespace, "--json"]).await;
        let answer: Value = serde_json::from_str(&answer.expect("an answer")).expect("JSON");
        let problem = json!({"port": {"asks": "8081", "listens": [8080]}});
        assert_eq!(answer["findings"][0]["fault"]["problem"], problem, "{answer:#}");
    }

    for fix in join_all(repairable.iter().map(|(name, _)| shop.accept_proposal(name))).await {
        assert_eq!(fix["state"], "succeeded", "{fix:#}");
    }
    assert_eq!(cluster.get("v1", "Service", "ledger").await["spec"]["selector"], json!({"app": "ledger"}));
    assert_eq!(cluster.get("v1", "Service", "ledger").await["metadata"]["labels"]["team"], "payments");
    assert_eq!(cluster.get("apps/v1", "Deployment", "stock").await["spec"]["replicas"], 1);
    for case in possible(&RELEASES) {
        let (now, mut before) = (shop.container(case.name).await, service(case.name, &[]));
        for field in ["image", "command", "livenessProbe"] {
            assert_eq!(now[field], container(&mut before)[field], "{}", case.name);
        }
    }
    has_faults(cluster, &lasting).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_service_is_restored_and_a_deleted_workload_is_named() {
    let front = service("front", &[("LEDGER_URL", "http://ledger:8080"), ("STOCK_URL", "http://stock:8080")]);
    let Some(shop) = Shop::open(&[service("ledger", &[]), service("stock", &[]), front], 0).await else {
        return;
    };
    let cluster = &shop.env.cluster;
    for name in ["front", "ledger", "stock"] {
        cluster.ready("Deployment", name, 1).await;
    }
    // The inventory must have seen the pod that the deletion takes away.
    let pods = ledger::InventoryFilter {
        clusters: vec!["measured".into()],
        namespace: Some(cluster.namespace.clone()),
        owner: Some("Deployment/stock".into()),
        kinds: vec!["Pod".into()],
        limit: 1,
        ..Default::default()
    };
    wait::until("a known pod", || async { shop.env.ledger.inventory().list(&pods).await.ok()?.pop() }).await;
    cluster.delete("v1", "Service", "ledger").await.expect("a deletion");
    cluster.delete("apps/v1", "Deployment", "stock").await.expect("a deletion");

    let fix = shop.accept_proposal("ledger").await;
    assert_eq!(fix["state"], "succeeded", "{fix:#}");
    assert_eq!(cluster.get("v1", "Service", "ledger").await["spec"]["selector"], json!({"app": "ledger"}));
    let cause = async || shop.incident("stock", |_| true).await.1.cause().cloned();
    let finding = wait::until("a cause", cause).await.finding;
    assert_eq!((finding.fault, finding.fix), (diagnosis::Fault::Deleted, None));
    let answer = why(&cluster.kubeconfig, &["svc/stock", "-n", &cluster.namespace]).await.expect("an answer");
    assert!(answer.contains("no pod has app=stock") && answer.contains("Deployment front"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_and_a_file_with_its_objects_get_the_same_answer() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start("laptop", folder.path(), 1).await.expect("a cluster");
    cluster.create(broken(&NEWCOMERS[0])).await.expect("a workload");
    has_faults(&cluster, &[("picky", "node-selector")].into()).await;

    let pod = cluster.names("v1", "Pod").await.expect("the pods").remove(0);
    let mut items =
        vec![cluster.get("apps/v1", "Deployment", "picky").await, cluster.get("v1", "Pod", &pod).await];
    for node in cluster.names("v1", "Node").await.expect("the nodes") {
        items.push(cluster.get("v1", "Node", &node).await);
    }
    let file = folder.path().join("all.json");
    std::fs::write(&file, json!({"kind": "List", "items": items}).to_string()).expect("a file");
    let (pod, file) = (format!("pod/{pod}"), file.to_str().expect("a path"));
    let live = why(&cluster.kubeconfig, &[&pod, "-n", &cluster.namespace]).await.expect("an answer");
    let saved = why(Path::new("missing"), &["deploy/picky", "--from", file]).await.expect("an answer");
    let fault = |text: &str| text.split("\n\n").nth(1).map(String::from);
    assert!(fault(&live) == fault(&saved) && live.contains("disk=ssd"), "{live}\n{saved}");

    let error =
        why(&cluster.kubeconfig, &["deploy/pciky", "-n", &cluster.namespace]).await.expect_err("no answer");
    assert!(error.contains("did you mean picky?"), "{error}");
    assert!(cluster.effects().is_empty());
}
