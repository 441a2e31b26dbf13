//! The chart and the log agent run in real pods.

use super::{IMAGES, NODE, container, real_node, service};
use crate::helm::Helm;
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use sqlx::postgres::PgConnectOptions;
use standins::wait;
use std::path::Path;
use tests::api::Api;
use tests::cluster::Cluster;
use tokio::net::{TcpListener, UnixStream};
use tokio::process::Command;

const RULE: &str = r#"log "no prices" { match "cannot read the prices" }"#;

/// Makes a database of the tests reachable for pods. Returns its URL.
async fn for_pods(url: &str) -> String {
    let options: PgConnectOptions = url.parse().expect("a URL");
    let folder = options.get_socket().map_or(Path::new(options.get_host()), |folder| folder);
    let socket = folder.join(format!(".s.PGSQL.{}", options.get_port()));
    let listener = TcpListener::bind((NODE, 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = UnixStream::connect(&socket).await.expect("Postgres");
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let (user, name) = (options.get_username(), options.get_database().expect("a database"));
    format!("postgres://{user}@{address}/{name}?sslmode=disable")
}

async fn run(command: &mut Command) {
    let output = command.output().await.expect("a program");
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_chart_runs_with_its_log_agent_and_keeps_its_data_in_an_upgrade() {
    let Some(node) = real_node() else {
        return eprintln!("skipped: only the real node runs the chart's pods");
    };
    let Some(helm) = Helm::find() else { return };
    let cluster = Cluster::real(node.join("kubeconfig")).await.expect("the node");
    let (url, owner_url) = ledger::private::test_database("chart").await.expect("a database");
    let urls = json!({"url": for_pods(&url).await, "owner-url": for_pods(&owner_url).await});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "database"}, "stringData": urls});
    cluster.create(secret).await.expect("a secret");
    let (file, namespace) = (tempfile::NamedTempFile::new().expect("a file"), &cluster.namespace);
    let install = async |version: &str| {
        let values = json!({
            "image": {"repository": "registry.example/shop/petrel", "tag": "1"}, "replicas": 1,
            "database": {"existingSecret": "database"}, "podAnnotations": {"version": version}, "rules": {"logs.heal": RULE},
            "patrol": {"enabled": true, "namespace": format!("{namespace}-patrol")},
        });
        std::fs::write(&file, values.to_string()).expect("values");
        let mut command = Command::new(helm.program());
        command.args([
            "upgrade",
            "--install",
            "petrel",
            &helm.chart(),
            "-n",
            namespace,
            "--wait",
            "--timeout=4m",
            "--values",
        ]);
        run(command.arg(file.path()).env("KUBECONFIG", &cluster.kubeconfig)).await;
    };
    install("1").await;

    let text = |value: &Value| value.as_str().expect("a text").to_string();
    let token = text(&cluster.get("v1", "Secret", "petrel-keys").await["data"]["admin.token"]);
    let token = String::from_utf8(BASE64_STANDARD.decode(token).expect("base64")).expect("a token");
    let address = text(&cluster.get("v1", "Service", "petrel").await["spec"]["clusterIP"]);
    let api = Api::new(&format!("http://{address}"), token.trim());
    let mut dying = service("prices", &[]);
    container(&mut dying)["image"] = format!("{IMAGES}:dies").into();
    cluster.create(dying).await.expect("a workload");
    // The title of the incident names the crashes as soon as their alert has joined it.
    let sql = sqlx::PgPool::connect(&owner_url).await.expect("the database");
    let finding = async || -> Option<String> {
        let query = "select incident::text from alert where name = 'no prices' and incident is not null";
        sqlx::query_scalar(query).fetch_optional(&sql).await.expect("the alerts")
    };
    let line = format!("incident {}", wait::until("the incident about a log line", finding).await);
    let has_finding = async || {
        let answer = api.ask(&uuid::Uuid::new_v4().to_string(), &line).await.ok()?;
        answer.to_string().contains("prices").then_some(())
    };
    wait::until("its card", has_finding).await;

    install("2").await;
    wait::until("the same incident, with the same token", has_finding).await;
    let verify = ["-n", namespace, "exec", "deploy/petrel", "--", "petrel", "audit", "verify"];
    run(Command::new(helm.kubectl()).args(verify).env("KUBECONFIG", &cluster.kubeconfig)).await;
}
