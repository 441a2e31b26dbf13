//! Installs the Helm chart on a practice cluster. The real `petrel` gets the files and variables
//! that its pods would get. The test follows the chart's notes up to the first approved change.

use crate::helm::Helm;
use crate::manifests::INSTALLATIONS;
use anyhow::{Context, Result};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::Value;
use standins::wait;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tests::cluster::Cluster;
use tests::console::Console;
use tests::petrel::Petrel;
use tests::process::program;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

/// Starts a TLS proxy for a practice cluster. Returns a kubeconfig for it. Practice clusters use
/// plain HTTP, but kubectl and helm send tokens only over TLS.
pub async fn with_tls(kubeconfig: &Path, folder: &Path) -> Result<PathBuf> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_string()])?;
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let server = connect::tls::server()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())?;
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(server));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let text = fs::read_to_string(kubeconfig)?;
    let plain =
        text.split("http://").nth(1).and_then(|rest| rest.lines().next()).context("an address")?.to_string();
    let authority = folder.join("authority.pem");
    fs::write(&authority, made.cert.pem())?;
    let secure =
        format!("https://{}\n    certificate-authority: {}", listener.local_addr()?, authority.display());
    let file = folder.join("tls.kubeconfig");
    fs::write(&file, text.replace(&format!("http://{plain}"), &secure))?;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (acceptor, plain) = (acceptor.clone(), plain.clone());
            tokio::spawn(async move {
                let mut client = acceptor.accept(client).await?;
                let mut server = TcpStream::connect(plain).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    Ok(file)
}

/// Creates the objects of the chart in the cluster, as `helm install` would.
async fn install(kubeconfig: &Path, objects: &[Value]) -> Result<()> {
    let config = Kubeconfig::read_from(kubeconfig)?;
    let client =
        Client::try_from(Config::from_custom_kubeconfig(config, &KubeConfigOptions::default()).await?)?;
    let namespace =
        serde_json::json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "petrel"}});
    let is_lasting = |object: &&Value| object["metadata"]["annotations"]["helm.sh/hook"].is_null();
    for object in [&namespace].into_iter().chain(objects.iter().filter(is_lasting)) {
        let text = |field: &str| object[field].as_str().unwrap_or_default();
        let (group, version) = text("apiVersion").split_once('/').unwrap_or(("", text("apiVersion")));
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, text("kind")));
        let api: Api<DynamicObject> = match text("kind") {
            "Namespace" | "ClusterRole" | "ClusterRoleBinding" => Api::all_with(client.clone(), &resource),
            _ => Api::namespaced_with(client.clone(), "petrel", &resource),
        };
        let created = api.create(&PostParams::default(), &serde_json::from_value(object.clone())?).await;
        created.with_context(|| format!("create {object}"))?;
    }
    Ok(())
}

/// Does what the chart's Job for the keys would do. Returns the Secret `petrel-keys`.
async fn run_keys_job(helm: &Helm, kubeconfig: &Path, objects: &[Value]) -> Value {
    let arguments = &find(objects, "Job", "petrel-keys")["spec"]["template"]["spec"]["containers"][0]["args"];
    let mut petrel = Command::new(program("petrel"));
    petrel.args(arguments.as_array().expect("arguments").iter().filter_map(Value::as_str));
    let output = petrel.env("KUBECONFIG", kubeconfig).output().await.expect("petrel");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    secret(helm, kubeconfig, "petrel-keys").await
}

async fn secret(helm: &Helm, kubeconfig: &Path, name: &str) -> Value {
    let json = shell(helm, kubeconfig, &format!("kubectl -n petrel get secret {name} -o json")).await;
    serde_json::from_str(&json).expect("a Secret")
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("no {kind} {name}"))
}

/// Returns the value of a key in a ConfigMap or Secret.
fn content(object: &Value, key: &str) -> String {
    if object["kind"] == "ConfigMap" {
        return object["data"][key].as_str().unwrap_or_else(|| panic!("no key {key}")).to_string();
    }
    let secret: k8s_openapi::api::core::v1::Secret =
        serde_json::from_value(object.clone()).expect("a Secret");
    let data = secret.data.unwrap_or_default();
    String::from_utf8(data.get(key).unwrap_or_else(|| panic!("no key {key}")).0.clone()).expect("text")
}

/// Writes the files of the pod's volume `config` into a folder, as a kubelet would.
fn mount(objects: &[Value], folder: &Path) {
    fs::create_dir_all(folder).expect("a folder");
    let template = &find(objects, "Deployment", "petrel")["spec"]["template"];
    let volume = template["spec"]["volumes"]
        .as_array()
        .expect("volumes")
        .iter()
        .find(|volume| volume["name"] == "config");
    for source in volume.expect("the volume")["projected"]["sources"].as_array().expect("sources") {
        if let Some(item) = source["downwardAPI"]["items"].get(0) {
            let annotation = item["fieldRef"]["fieldPath"].as_str().and_then(|path| path.split('\'').nth(1));
            let text = template["metadata"]["annotations"][annotation.expect("an annotation")].as_str();
            fs::write(folder.join(item["path"].as_str().expect("a path")), text.expect("a text"))
                .expect("a file");
            continue;
        }
        let (kind, from) = match source["secret"].is_object() {
            true => ("Secret", &source["secret"]),
            false => ("ConfigMap", &source["configMap"]),
        };
        // An old pod must keep its other files up to date if an upgrade removes one of them.
        assert!(kind == "Secret" || from["items"].is_null() || from["optional"] == true, "{from}");
        let is_it = |object: &&Value| object["kind"] == kind && object["metadata"]["name"] == from["name"];
        // Skip Secrets that the chart does not create.
        let Some(object) = objects.iter().find(is_it) else { continue };
        let files: Vec<(&str, &str)> = match from["items"].as_array() {
            Some(items) => items
                .iter()
                .map(|item| (item["key"].as_str().expect("a key"), item["path"].as_str().expect("a path")))
                .collect(),
            None => object["data"]
                .as_object()
                .expect("data")
                .keys()
                .map(|key| (key.as_str(), key.as_str()))
                .collect(),
        };
        for (key, path) in files {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
            fs::write(path, content(object, key)).expect("a file");
        }
    }
}

#[test]
fn petrel_reads_the_files_of_every_kind_of_installation() {
    let Some(helm) = Helm::find() else { return };
    for (name, values) in INSTALLATIONS {
        let home = tempfile::tempdir().expect("a folder");
        mount(&helm.render(values), home.path());
        fs::write(home.path().join("petrel.key"), model::Keys::generate()).expect("a key");
        // The command `petrel rbac` needs neither a database nor a cluster.
        let mut petrel = std::process::Command::new(program("petrel"));
        petrel.args(["rbac", "--config"]).arg(home.path().join("petrel.toml"));
        let output = petrel.env("PETREL_DATABASE__URL", "postgres://petrel@db/petrel").output();
        let output = output.expect("petrel");
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Runs a shell command from the chart's notes. Returns its output.
async fn shell(helm: &Helm, kubeconfig: &Path, line: &str) -> String {
    // `kubectl create` sends a format that practice clusters cannot read.
    // Pipe its objects into `kubectl apply` instead.
    let line = match line.contains(" create ") {
        true => format!("{line} --dry-run=client -o json | kubectl apply --validate=false -f -"),
        false => line.to_string(),
    };
    let path = format!("{}:/usr/bin:/bin", helm.kubectl().parent().expect("a folder").display());
    let mut shell = Command::new("sh");
    shell.args(["-c", &line]).env("PATH", path).env("KUBECONFIG", kubeconfig);
    let output = shell.output().await.expect("a shell");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_string()
}

// Use several threads, because Helm blocks one while others serve the cluster.
#[tokio::test(flavor = "multi_thread")]
async fn the_notes_of_the_chart_lead_to_a_healed_release_and_an_approved_change() {
    let Some(helm) = Helm::find() else { return };
    cluster::install_tls();
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::practice("main", folder.path(), 3).await.expect("a cluster");
    let kubeconfig = with_tls(&cluster.kubeconfig, folder.path()).await.expect("TLS");

    assert!(include_str!("../../../README.md").contains("--values deploy/trial-values.yaml"));
    let trial = include_str!("../../../deploy/trial-values.yaml");
    // Give Petrel a kubeconfig, because it finds its own cluster only when it runs in a pod. Set
    // the metrics address, because tests may listen only on loopback.
    let values = format!(
        "{trial}\n\
         clusters: [{{name: main, watch: true, labels: {{production: 'true'}}, kubeconfig: '{0}'}}]\n\
         config: {{metrics: {{listen: '127.0.0.1:0'}}, audit: {{every: 1s, checkpoint_secret: {{kubeconfig: '{0}'}}}}}}",
        cluster.kubeconfig.display()
    );
    let mut objects = helm.render_for(&kubeconfig, &values);
    install(&cluster.kubeconfig, &objects).await.expect("installed");
    let keys = run_keys_job(&helm, &kubeconfig, &objects).await;
    objects.push(keys);

    let home = folder.path().join("etc");
    mount(&objects, &home);
    let config = home.join("petrel.toml");
    let (url, owner_url) = ledger::private::test_database("chart").await.expect("a database");
    let text = fs::read_to_string(&config).expect("the config");
    // Write the database URL into `petrel.toml`, because the test cannot pass it in an environment
    // variable.
    fs::write(&config, text.replace("[database]", &format!("[database]\n  url = \"{url}\"")))
        .expect("the config");
    for command in ["migrate", "check"] {
        let mut petrel = Command::new(program("petrel"));
        petrel.arg(command).env("PETREL_CONFIG", &config).env("PETREL_DATABASE__OWNER_URL", &owner_url);
        let output = petrel.output().await.expect("petrel");
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success(),
            "petrel {command}: {said}{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let petrel = Petrel::start(&config, folder.path().join("log")).await.expect("a replica");

    let notes = helm.notes(&values);
    let commands: Vec<&str> =
        notes.lines().map(str::trim).filter(|line| line.starts_with("kubectl")).collect();
    let token = commands.iter().find(|line| line.contains("get secret")).expect("how to get the token");
    let token = shell(&helm, &kubeconfig, token).await;
    let console = Console::sign_in(&petrel.base, &token).await.expect("signed in");
    let mut ask = Command::new(program("petrel"));
    ask.args(["ask", "incidents"]).env("PETREL_URL", &petrel.base).env("PETREL_TOKEN", &token);
    let asked = ask.output().await.expect("petrel");
    assert!(asked.status.success(), "{asked:?}");
    let steps: Vec<&&str> = commands.iter().filter(|line| line.contains("petrel-try")).collect();
    assert_eq!(steps.len(), 4, "{notes}");
    for step in steps {
        shell(&helm, &kubeconfig, step).await;
    }
    let image =
        "kubectl -n petrel-try get deploy/web -o 'jsonpath={.spec.template.spec.containers[0].image}'";
    wait::until(&format!("the old release ({})", petrel.process.log.display()), || async {
        shell(&helm, &kubeconfig, image).await.ends_with(":3.10").then_some(())
    })
    .await;
    wait::until("the incident to end as healed", || async {
        let room = console.room().await.ok()?;
        room.iter().any(|message| message.text.to_lowercase().contains("healed")).then_some(())
    })
    .await;

    let line = notes.lines().find_map(|line| line.split_once("such as #ops, and type:"));
    console.say(line.expect("a command").1.trim()).await.expect("a card");
    let replicas = "kubectl -n petrel-try get deploy/web -o 'jsonpath={.spec.replicas}'";
    wait::until("three replicas without an approval", || async {
        (shell(&helm, &kubeconfig, replicas).await == "3").then_some(())
    })
    .await;

    approve_a_change(&helm, &kubeconfig, &notes, &petrel.base, &console).await;

    let mut verify = Command::new(program("petrel"));
    let output =
        verify.args(["audit", "verify"]).env("PETREL_CONFIG", &config).output().await.expect("petrel");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    // Each checkpoint replaces the previous one of its day. The test may run at midnight.
    let checkpoints = secret(&helm, &kubeconfig, "petrel-checkpoints").await;
    assert!(matches!(checkpoints["data"].as_object().map(|files| files.len()), Some(1 | 2)), "{checkpoints}");
}

/// Follows the step of the notes in which the second person approves a change.
async fn approve_a_change(helm: &Helm, kubeconfig: &Path, notes: &str, base: &str, requester: &Console) {
    let step =
        notes.split_once("4. Approve").and_then(|(_, rest)| rest.split_once("Next:")).expect("step 4").0;
    let commands: Vec<&str> =
        step.lines().map(str::trim).filter(|line| line.starts_with("kubectl")).collect();
    let (get_token, setup) = commands.split_last().expect("commands");
    for command in setup {
        shell(helm, kubeconfig, command).await;
    }
    let line = step.lines().find_map(|line| line.split_once("in #ops:")).expect("a command").1;
    let card = requester.say(line.trim()).await.expect("a card");
    assert!(card.text.contains("Needs 1 approval"), "{}", card.text);
    let token = shell(helm, kubeconfig, get_token).await;
    let approver = Console::sign_in(base, &token).await.expect("signed in");
    let request = card.request.expect("a request");
    let (status, page) = approver.click(&request, "approve", None).await.expect("a click");
    assert!(status.is_success(), "{page}");
    let replicas = "kubectl -n petrel-approval get deploy/shop -o 'jsonpath={.spec.replicas}'";
    wait::until("two replicas after the approval", || async {
        (shell(helm, kubeconfig, replicas).await == "2").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_or_a_rollback_keeps_all_keys_and_deletes_the_token_of_a_removed_person() {
    let Some(helm) = Helm::find() else { return };
    cluster::install_tls();
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::practice("main", folder.path(), 1).await.expect("a cluster");
    let kubeconfig = with_tls(&cluster.kubeconfig, folder.path()).await.expect("TLS");
    install(&cluster.kubeconfig, &[]).await.expect("a namespace");
    let keys_for = async |people: [&str; 2]| {
        let people = people.map(|name| format!("{{name: {name}, groups: [oncall]}}")).join(", ");
        run_keys_job(&helm, &kubeconfig, &helm.render(&format!("people: [{people}]"))).await["data"].take()
    };
    let first = keys_for(["ann", "bob"]).await;
    let passwords = secret(&helm, &kubeconfig, "petrel-trial-database").await["data"].take();
    let by_hand =
        r#"kubectl -n petrel patch secret petrel-keys --type=merge -p '{"data": {"ci.token": "YQ=="}}'"#;
    shell(&helm, &kubeconfig, by_hand).await;

    let second = keys_for(["ann", "cat"]).await;
    assert!(second["bob.token"].is_null() && second["cat.token"].is_string() && second["ci.token"] == "YQ==");
    let third = keys_for(["ann", "bob"]).await;
    assert!(third["bob.token"].is_string() && third["bob.token"] != first["bob.token"]);
    for key in ["petrel.key", "audit.key", "ann.token"] {
        assert!(first[key].is_string() && first[key] == third[key], "{key}");
    }
    assert_eq!(secret(&helm, &kubeconfig, "petrel-trial-database").await["data"], passwords);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_upgrade_to_a_new_stored_format_stops_the_old_pods_and_tries_the_conversion_first() {
    const FORMAT: &str = "petrel.dev/stored-format";
    let Some(helm) = Helm::find() else { return };
    cluster::install_tls();
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::practice("main", folder.path(), 3).await.expect("a cluster");
    let kubeconfig = with_tls(&cluster.kubeconfig, folder.path()).await.expect("TLS");
    let render = || helm.render_for(&kubeconfig, include_str!("../../../deploy/trial-values.yaml"));
    let stops = || {
        let is_hook = |object: &Value| object["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade";
        let mut hooks: Vec<Value> = render().into_iter().filter(is_hook).collect();
        let weight =
            |hook: &Value| hook["metadata"]["annotations"]["helm.sh/hook-weight"].as_str()?.parse().ok();
        hooks.sort_by_key(|hook| weight(hook).unwrap_or(0));
        let describe = |hook: &Value| match hook["kind"] == "Job" {
            true => hook["spec"]["template"]["spec"]["containers"][0]["args"].to_string(),
            false => format!("{} {}", hook["metadata"]["name"], hook["spec"]["replicas"]),
        };
        hooks.iter().map(describe).collect::<Vec<_>>()
    };
    assert!(stops().is_empty(), "the first installation");
    let objects = render();
    install(&cluster.kubeconfig, &objects).await.expect("installed");
    assert!(stops().is_empty(), "the same format");

    for older in [format!("{FORMAT}=2"), format!("{FORMAT}-")] {
        let mut kubectl = Command::new(helm.kubectl());
        kubectl.args(["-n", "petrel", "annotate", "--overwrite", "deploy/petrel", &older]);
        assert!(kubectl.env("KUBECONFIG", &kubeconfig).status().await.expect("kubectl").success());
        assert_eq!(stops(), [r#"["migrate","--prepare"]"#, r#""petrel" 0"#], "{older}");
    }

    // The migration that begins a format has a name such as `0220_format_3.sql`.
    let format = find(&objects, "Deployment", "petrel")["metadata"]["annotations"][FORMAT].as_str();
    let format: u32 = format.and_then(|text| text.parse().ok()).expect("a number");
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../migrations")).expect("migrations") {
        let name = file.expect("a file").file_name().display().to_string();
        assert!(
            !name.ends_with(&format!("_format_{}.sql", format + 1)),
            "raise {FORMAT} in the chart for {name}"
        );
    }
}
