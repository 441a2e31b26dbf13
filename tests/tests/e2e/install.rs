//! Tests a first installation with the files in `deploy/example`.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Stdio};
use tests::{cluster::Cluster, console::Console, environment::Environment, petrel::Petrel, process::program};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Runs a command of `petrel` in this folder. Returns whether it succeeded, and its output.
async fn petrel(folder: &Path, command: &str) -> (bool, String) {
    let output = Command::new(program("petrel")).arg(command).current_dir(folder).output();
    let output = output.await.expect("petrel");
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}

#[tokio::test]
async fn the_example_configuration_leads_to_an_approved_change() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    let (url, owner_url) = ledger::private::test_database("install").await.expect("a database");
    let cluster = Cluster::start("main", folder, 3).await.expect("a cluster");
    cluster.deployment("checkout", 1).await.expect("a deployment");

    let example = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/example"));
    let config = fs::read_to_string(example.join("petrel.toml")).expect("an example");
    let config = config
        .replace("postgres://petrel:change-me@localhost/petrel", &url)
        .replace("postgres://petrel_owner:change-me-too@localhost/petrel", &owner_url);
    fs::write(folder.join("petrel.toml"), config).expect("the config");
    fs::copy(example.join("policy.toml"), folder.join("policy.toml")).expect("the policy");
    fs::copy(&cluster.kubeconfig, folder.join("kubeconfig")).expect("the kubeconfig");

    // The migration works before any secrets exist.
    let (migrated, text) = petrel(folder, "migrate").await;
    assert!(migrated, "{text}");
    fs::write(folder.join("petrel.key"), model::Keys::generate()).expect("a key");
    for name in ["ann", "bob"] {
        fs::write(folder.join(format!("{name}.token")), tests::environment::token(name)).expect("a token");
    }
    for secret in ["petrel.key", "ann.token", "bob.token", "kubeconfig"] {
        fs::set_permissions(folder.join(secret), fs::Permissions::from_mode(0o600)).expect("permissions");
    }
    let (checked, text) = petrel(folder, "check").await;
    let others = text.lines().filter(|line| !line.starts_with("ok "));
    let warnings: Vec<&str> = others.filter_map(|line| line.split(',').next()).collect();
    let expected =
        ["warn  cluster main: it has no Prometheus", "warn  cluster main: it has no source of alerts"];
    assert!(checked && warnings == expected, "{text}");

    let file = folder.join("petrel.toml");
    let complete = fs::read_to_string(&file).expect("the config");
    fs::write(&file, complete.replace("production = ", "stage = ")).expect("the config");
    let (_, text) = petrel(folder, "check").await;
    assert!(text.contains("it has no label production, so it counts as production"), "{text}");
    fs::write(&file, complete).expect("the config");

    // `check` reports the rights that read-only credentials lack.
    let other = simulator::Practice::start(Default::default()).await.expect("a cluster");
    let read: &[&str] = &["list", "watch"];
    let read_only = other.limited_kubeconfig(&[("pods", read), ("nodes", read), ("events", read)]);
    let kubeconfig = folder.join("kubeconfig");
    let original = fs::read(&kubeconfig).expect("the kubeconfig");
    fs::write(&kubeconfig, read_only).expect("the kubeconfig");
    let (_, text) = petrel(folder, "check").await;
    for expected in ["restart", "will not work: not allowed to", "patch deployments.apps"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    fs::write(&kubeconfig, original).expect("the kubeconfig");

    let replica = Petrel::start(&file, folder.join("log")).await.expect("a replica");
    let sign_in = async |name: &str| {
        let console = Console::sign_in(&replica.base, &tests::environment::token(name)).await;
        console.expect("signed in")
    };
    let (ann, bob) = (sign_in("ann").await, sign_in("bob").await);
    let line = format!("restart deploy/checkout -n {}", cluster.namespace);
    let card = ann.say(&line).await.expect("a card");
    let request = card.request.unwrap_or_else(|| panic!("no request: {}", card.text));
    let (status, said) = bob.click(&request, "approve", None).await.expect("a click");
    assert!(status.is_success(), "{said}");
    standins::wait::until("the restart to succeed", || async {
        let room = ann.room().await.ok()?;
        room.iter().any(|message| message.text.to_lowercase().contains("succeeded")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn petrel_ask_without_a_token_says_which_token_it_needs() {
    let empty = tempfile::tempdir().expect("a folder");
    let mut ask = Command::new(program("petrel"));
    ask.args(["ask", "whoami"]).env_remove("PETREL_TOKEN").env("XDG_CONFIG_HOME", empty.path());
    let output = ask.output().await.expect("petrel");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{text}");
    for expected in ["petrel login", "PETREL_TOKEN", "[[api.token]]"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[tokio::test]
async fn petrel_ask_sends_its_token_for_this_machine_to_no_proxy() {
    let petrel = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", petrel.local_addr().expect("an address"));
    let mut ask = Command::new(program("petrel"));
    ask.args(["ask", "--url", &url, "whoami"]).env("PETREL_TOKEN", "secret");
    ask.envs([("HTTP_PROXY", "http://127.0.0.1:9"), ("NO_PROXY", "example.org")]);
    tokio::select! {
        call = petrel.accept() => drop(call.expect("a call")),
        output = ask.kill_on_drop(true).output() => panic!("the call took another route: {output:?}"),
    }
}

#[tokio::test]
async fn a_proxy_that_is_not_trusted_causes_one_warning() {
    let mut env = Environment::new().await.expect("an environment");
    env.start().await.expect("a replica");
    for _ in 0..2 {
        let call = standins::http::client().post(format!("{}/sign-in", env.replicas[0].base));
        call.header("x-forwarded-for", "192.0.2.1").form(&[("token", "x")]).send().await.expect("an answer");
    }
    assert_eq!(env.logs().matches("ignoring X-Forwarded-For").count(), 1, "{}", env.logs());
}

#[tokio::test]
async fn the_migration_waits_for_a_database_that_is_still_starting() {
    let env = Environment::new().await.expect("an environment");
    // The database proxy requires an application name in this format.
    let owner = env.proxy.url.replace("petrel@", "petrel_owner@") + "&application_name=petrel-0-migration";
    env.proxy.refuse(true);
    let mut migrate = Command::new(program("petrel"));
    migrate.args(["migrate", "--config"]).arg(env.config()).env("PETREL_DATABASE__OWNER_URL", owner);
    let mut migrate = migrate.stderr(Stdio::piped()).spawn().expect("petrel");
    let mut errors = BufReader::new(migrate.stderr.take().expect("its errors")).lines();
    let line = errors.next_line().await.expect("a line").unwrap_or_default();
    assert!(line.starts_with("waiting for the database"), "{line}");
    env.proxy.refuse(false);
    assert!(migrate.wait().await.expect("its end").success());
}

#[tokio::test]
async fn a_replica_that_waits_for_its_database_is_alive_but_not_ready() {
    let mut env = Environment::new().await.expect("an environment");
    env.proxy.refuse(true);
    let replica = env.spawn().expect("a replica");
    let replica = &env.replicas[replica];
    let get = async |path: &str| {
        let answer = standins::http::client().get(format!("{}{path}", replica.base)).send().await.ok()?;
        Some((answer.status().as_u16(), answer.text().await.ok()?))
    };
    assert_eq!(standins::wait::until("an answer", || get("/healthz")).await.0, 200);
    let (status, text) = get("/readyz").await.expect("an answer");
    assert!(status == 503 && text.contains("database does not answer"), "{status} {text}");
    env.proxy.refuse(false);
    replica.ready().await;
}
