//! Tests the first minutes after `petrel init` and `petrel cluster add`: a real Prometheus and
//! Alertmanager behind port-forwards, and a proposal of a shipped rule.

use serde_json::{Value, json};
use standins::wait;
use std::fs;
use tests::alerting::Alerting;
use tests::api::{Api, FINAL};
use tests::cluster::{Cluster, deployment};
use tests::environment::Environment;
use tests::petrel::Petrel;
use tests::process::program;
use tokio::process::Command;

/// Creates a Service whose pod stands for the program on a port of loopback.
async fn install(cluster: &Cluster, program: &str, port: u16, loopback: u16) {
    let mut pods = deployment(program, 1);
    pods["spec"]["template"]["metadata"]["annotations"] =
        json!({"practice.petrel.dev/loopback-port": loopback.to_string()});
    let spec = json!({"selector": {"app": program}, "ports": [{"port": port}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": program}, "spec": spec});
    for object in [pods, service] {
        cluster.create(object).await.expect("an object");
    }
    cluster.ready("Deployment", program, 1).await;
}

fn job() -> Value {
    let mut template = deployment("backup", 1)["spec"]["template"].take();
    template["spec"]["restartPolicy"] = json!("Never");
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "backup"}, "spec": {"template": template}})
}

#[tokio::test]
async fn a_new_folder_finds_the_alerts_and_proposes_a_fix() {
    if !Alerting::is_installed() {
        return println!("skipped: Prometheus or Alertmanager is missing");
    }
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::practice("eu", folder.path(), 3).await.expect("a cluster");
    let alerting = Alerting::scraping(&json!([]), "http://127.0.0.1:9", "groups: []").await.expect("servers");
    install(&cluster, "prometheus", 9090, alerting.prometheus).await;
    install(&cluster, "alertmanager", 9093, alerting.alertmanager).await;
    cluster.create(job()).await.expect("a job");
    let petrel = async |arguments: &[&str]| {
        let mut command = Command::new(program("petrel"));
        command.args(arguments).current_dir(folder.path()).env("KUBECONFIG", &cluster.kubeconfig);
        let output = command.output().await.expect("petrel");
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };
    let (is_written, said) = petrel(&["init"]).await;
    assert!(is_written && said.contains("found Prometheus") && said.contains("found Alertmanager"), "{said}");
    assert!(!petrel(&["init"]).await.0, "the folder exists");

    // Use the server of the other tests, which runs already.
    let home = folder.path().join("petrel-home");
    let (url, owner_url) = ledger::private::test_database("init").await.expect("a database");
    let file = home.join("petrel.toml");
    let config = fs::read_to_string(&file).expect("a configuration");
    let database = format!("url = \"{url}\"\nowner_url = \"{owner_url}\"");
    fs::write(&file, config.replace("private = \"data\"", &database)).expect("a configuration");
    assert!(petrel(&["migrate", "-f", "petrel-home/petrel.toml"]).await.0);
    let (is_fine, said) = petrel(&["check", "-f", "petrel-home/petrel.toml"]).await;
    assert!(is_fine && said.contains("lists its alerts"), "{said}");

    let labels = json!({"alertname": "KubeJobFailed", "namespace": cluster.namespace, "job_name": "backup"});
    let alerts = format!("http://127.0.0.1:{}/api/v2/alerts", alerting.alertmanager);
    standins::http::client().post(alerts).json(&json!([{"labels": labels}])).send().await.expect("an alert");
    let replica = Petrel::start(&file, folder.path().join("log")).await.expect("a replica");
    let token = fs::read_to_string(home.join("ann.token")).expect("a token");
    let ann = Api::new(&replica.base, token.trim());
    let request = wait::until("a proposal", || async {
        let (_, list) = ann.call(reqwest::Method::GET, "/requests", None, None).await.ok()?;
        list["requests"][0]["id"].as_str().map(String::from)
    })
    .await;
    assert_eq!(ann.request(&request).await.expect("a request")["state"], "awaiting");
    ann.approve(&request).await;
    assert_eq!(ann.wait_for(&request, &FINAL).await["state"], "succeeded");
}

#[tokio::test]
async fn a_running_petrel_reads_the_alerts_of_an_added_cluster() {
    if !Alerting::is_installed() {
        return println!("skipped: Prometheus or Alertmanager is missing");
    }
    let env = Environment::with_replicas(1).await.expect("an environment");
    let other = Cluster::practice("other", env.folder(), 3).await.expect("a cluster");
    let alerting = Alerting::scraping(&json!([]), "http://127.0.0.1:9", "groups: []").await.expect("servers");
    install(&other, "alertmanager", 9093, alerting.alertmanager).await;
    // The second run must keep the intake, and add no other.
    for (more, finds) in [("--watch", true), ("--replace-roles", false)] {
        let mut add = Command::new(program("petrel"));
        add.args(["cluster", "add", "prod-us", "--context", "other", more, "--config"]).arg(env.config());
        let output = add.env("KUBECONFIG", &other.kubeconfig).output().await.expect("petrel");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && said.contains("found Alertmanager") == finds, "{output:?}");
    }
    let alerts = format!("http://127.0.0.1:{}/api/v2/alerts", alerting.alertmanager);
    let alert = json!([{"labels": {"alertname": "Slow"}}]);
    standins::http::client().post(alerts).json(&alert).send().await.expect("an alert");
    let incident = wait::until("an incident", || async {
        let open = env.ledger.incidents().list(true, 10).await.ok()?;
        open.into_iter().map(|(incident, _)| incident).find(|incident| incident.names.contains("Slow"))
    })
    .await;
    assert_eq!(incident.group.cluster(), Some("prod-us"));
}

#[tokio::test]
async fn init_prefers_a_service_with_ready_pods_and_knows_the_charts_of_victoria_metrics() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::practice("eu", folder.path(), 1).await.expect("a cluster");
    let cluster_chart = json!({"app.kubernetes.io/name": "victoria-metrics-cluster", "app": "vmselect"});
    for (name, selector, port) in [
        ("a-leftover", json!({"app": "gone", "app.kubernetes.io/name": "alertmanager"}), 9093),
        ("select", cluster_chart, 8481),
    ] {
        let spec = json!({"selector": selector, "ports": [{"port": port}]});
        let service =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
        cluster.create(service).await.expect("a service");
    }
    install(&cluster, "alertmanager", 9093, 9).await;
    let mut init = Command::new(program("petrel"));
    init.arg("init").current_dir(folder.path()).env("KUBECONFIG", &cluster.kubeconfig);
    let said = String::from_utf8(init.output().await.expect("petrel").stdout).expect("text");
    let namespace = &cluster.namespace;
    assert!(said.contains(&format!("at http://select.{namespace}.svc:8481/select/0/prometheus")), "{said}");
    assert!(said.contains(&format!("at http://alertmanager.{namespace}.svc:9093")), "{said}");
}

#[tokio::test]
async fn a_running_petrel_finds_the_alertmanager_in_the_namespaces_of_discover_in() {
    if !Alerting::is_installed() {
        return println!("skipped: Prometheus or Alertmanager is missing");
    }
    let env = Environment::with_replicas(1).await.expect("an environment");
    let other = Cluster::practice("other", env.folder(), 3).await.expect("a cluster");
    let alerting = Alerting::scraping(&json!([]), "http://127.0.0.1:9", "groups: []").await.expect("servers");
    install(&other, "alertmanager", 9093, alerting.alertmanager).await;
    let (kubeconfig, namespace) = (other.kubeconfig.display(), &other.namespace);
    let entry = format!(
        "[[cluster]]\nname = 'prod-us'\nkubeconfig = '{kubeconfig}'\ndiscover_in = ['elsewhere', '{namespace}']"
    );
    fs::write(env.config().with_file_name("prod-us.cluster.toml"), entry).expect("a file");
    let checked = env.check().await;
    assert!(checked.contains(&format!("alertmanager.{namespace}.svc:9093 lists its alerts")), "{checked}");
    let alerts = format!("http://127.0.0.1:{}/api/v2/alerts", alerting.alertmanager);
    let alert = json!([{"labels": {"alertname": "Slow"}}]);
    standins::http::client().post(alerts).json(&alert).send().await.expect("an alert");
    let incident = wait::until("an incident", || async {
        let open = env.ledger.incidents().list(true, 10).await.ok()?;
        open.into_iter().map(|(incident, _)| incident).find(|incident| incident.names.contains("Slow"))
    })
    .await;
    assert_eq!(incident.group.cluster(), Some("prod-us"));
}
