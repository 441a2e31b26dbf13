//! Tests the standing plan of a pool with the real scheduler and a real Prometheus. The test has its own
//! control plane, because other tests must not see its nodes.

use ledger::RequestFilter;
use serde_json::{Value, json};
use standins::wait;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use tests::cluster::{Cluster, connect, deployment};
use tests::control_plane::autoscaler::NodeAutoscaler;
use tests::control_plane::{ControlPlane, PROGRAMS};
use tests::environment::{Environment, EnvironmentOptions};
use tests::prometheus::Prometheus;

const DAY: i64 = 86_400;

/// Starts a Prometheus in which pool `web` requests 4 cores, and 32 more during a daily job of 20
/// minutes. The job begins at the Unix time `job`, and its pod is pending for the first five.
async fn prometheus(job: i64) -> Prometheus {
    let times = (job - 13 * DAY / 2..job + 3 * 3600).step_by(60);
    let requests = |pod: &str, node: &str| {
        format!(
            r#"kube_pod_container_resource_requests{{namespace="shop",pod="{pod}",container="app",{node}resource="cpu"}}"#
        )
    };
    let (mut text, placed) = (String::new(), r#"node="web-1","#);
    for at in times.clone().step_by(4) {
        let _ = writeln!(text, r#"kube_node_status_allocatable{{node="web-1",resource="cpu"}} 16 {at}"#);
    }
    // Without these zeros, a series would last five minutes longer.
    for (series, cores, minutes) in [
        (requests("site", placed), 4, 0..1440),
        (requests("job", placed), 32, 5..20),
        (requests("job", ""), 32, 0..5),
        (requests("petrel-spare-web-1", placed), 90, 700..800),
    ] {
        for at in times.clone() {
            let cores = if minutes.contains(&((at - job).rem_euclid(DAY) / 60)) { cores } else { 0 };
            let _ = writeln!(text, "{series} {cores} {at}");
        }
    }
    Prometheus::with_past(&text).await.expect("a prometheus")
}

/// Returns a Deployment whose pods need two cores of the pool.
fn workload(name: &str, replicas: u32) -> Value {
    let mut object = deployment(name, replicas);
    let pod = &mut object["spec"]["template"]["spec"];
    pod["containers"][0]["resources"] = json!({"requests": {"cpu": "2", "memory": "1Gi"}});
    (pod["nodeSelector"], pod["terminationGracePeriodSeconds"]) = (json!({"pool": "web"}), json!(0));
    object
}

#[tokio::test(flavor = "multi_thread")]
async fn one_approval_leads_to_nodes_that_are_ready_before_a_peak_and_go_after_it_across_a_kill() {
    let Some(programs) = std::env::var_os(PROGRAMS).filter(|_| Prometheus::is_installed()) else {
        return println!(
            "skipped: this test needs Kubernetes and Prometheus; run `./dev test --cluster capacity`"
        );
    };
    let folder = tempfile::tempdir().expect("a folder");
    let plane = ControlPlane::start(Path::new(&programs), folder.path()).await.expect("a control plane");
    let client = connect(&plane.kubeconfig).await.expect("a client");
    let autoscaler = NodeAutoscaler::start(client, "web").await.expect("an autoscaler");
    let cluster = Cluster::real(plane.kubeconfig.clone()).await.expect("a namespace");
    cluster.create(workload("site", 2)).await.expect("a Deployment");
    cluster.ready("Deployment", "site", 2).await;
    let nodes = || async { autoscaler.nodes().await.expect("the nodes").len() };

    // A node needs 9 minutes, so the plan holds its spare nodes for the next 7, whatever the time is.
    let now = jiff::Timestamp::now().as_second() / 60 * 60;
    let (before, after) = tokio::join!(prometheus(now + 8 * 60), prometheus(now - 2 * 3600));
    let mut env = Environment::without_replicas(EnvironmentOptions::default()).await.expect("an environment");
    let [shared, own] = [&env.cluster, &cluster].map(|one| one.kubeconfig.display().to_string());
    let config = env.prometheus_cluster_config(&before.url).replace(&shared, &own);
    env = env.with_more_config(config).expect("a configuration");
    env.start().await.expect("a replica");

    let line = format!("spare-nodes pool/web --max 2 -n {} -c measured", cluster.namespace);
    let id = env.api("ann").request_for(&line).await;
    let all = RequestFilter { limit: 9, whole_plans: true, ..RequestFilter::default() };
    let facts = env.ledger.requests().list(&all).await.expect("the requests").remove(0).plan.blast.facts;
    assert!(
        facts.iter().any(|(_, fact)| fact.contains("pods pending for 0 min instead of 27 min")),
        "{facts:?}"
    );
    assert_eq!(cluster.names("apps/v1", "Deployment").await.expect("the Deployments"), ["site"]);
    env.api("bob").approve(&id).await;
    env.succeeds(&id).await;
    let names = cluster.names("apps/v1", "Deployment").await.expect("the Deployments");
    let name = names.iter().find(|name| name.starts_with("petrel-spare-web")).expect("the placeholders");
    let placeholders = || cluster.get("apps/v1", "Deployment", name);
    wait::until("two spare nodes", || async {
        autoscaler.reconcile().await.ok()?;
        (placeholders().await["status"]["readyReplicas"] == 16).then_some(())
    })
    .await;
    assert_eq!(nodes().await, 3);

    // The peak needs neither Petrel nor the autoscaler: its pods take the place of the placeholders.
    env.replicas[0].process.kill().await;
    cluster.create(workload("job", 16)).await.expect("a Deployment");
    cluster.ready("Deployment", "job", 16).await;
    assert_eq!((nodes().await, placeholders().await["spec"]["replicas"].as_u64()), (3, Some(16)));
    cluster.delete("apps/v1", "Deployment", "job").await.expect("the end of the job");

    // The next process finds that the peak is over.
    let config =
        fs::read_to_string(env.config()).expect("the configuration").replace(&before.url, &after.url);
    fs::write(env.config(), config).expect("a configuration");
    env.start().await.expect("a replica");
    wait::until("no placeholders", || async {
        (placeholders().await["spec"]["replicas"] == 0).then_some(())
    })
    .await;
    wait::until("the pool with one node", || async {
        autoscaler.reconcile().await.ok()?;
        (nodes().await == 1).then_some(())
    })
    .await;
    assert_eq!(env.ledger.requests().list(&all).await.expect("the requests").len(), 1);
}
