//! Tests commands with manifests, stored versions of objects, and the detection of changes without
//! approval.

use crate::browser::Browser;
use crate::environment::{Environment, POLICY, ROOM, Shop, block_queue, served};
use app::commands::files;
use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use bot::serve;
use futures::FutureExt;
use ledger::{VersionFilter, testing};
use model::examples;
use model::{RoomId, Target};
use serde_json::json;
use std::future::pending;
use std::path::Path;
use std::time::{Duration, Instant};
use text::compute::in_queue_of;

const FILE: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {LEVEL: info, DB_PASSWORD: hunter2}";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_below_a_command_is_applied_and_its_secrets_stay_hidden() {
    let env = Environment::new("manifests_apply").await;
    let wrong = env.post("ann", "apply shop\n```\nkind: ConfigMap\n```").await.expect("an answer");
    assert!(wrong.contains("needs apiVersion, kind and metadata.name"), "{wrong}");
    let card = env.ask(&format!("apply shop\n```yaml\n{FILE}\n```")).await;
    let diff = &card.code.as_ref().expect("a diff").text;
    assert!(diff.contains("+  LEVEL: info") && diff.contains("+  DB_PASSWORD: (hidden)"), "{diff}");
    env.approve(&card).await;
    assert_eq!(env.object("v1", "ConfigMap", "settings")["data"]["DB_PASSWORD"], "hunter2");
    let entries = env.records("request.submitted").await;
    assert!(entries.len() == 1 && !format!("{entries:?}").contains("hunter2"), "{entries:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_see_the_number_of_secrets_in_a_quota() {
    let env = Environment::new("manifests_quota").await;
    let file = "apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: limits}\n\
        spec: {hard: {secrets: '5000', count/secrets: '6000'}}";
    let card = env.ask(&format!("apply shop\n```yaml\n{file}\n```")).await;
    let diff = &card.code.as_ref().expect("a diff").text;
    assert!(diff.contains("5000") && diff.contains("6000") && !diff.contains("(hidden"), "{diff}");
    env.approve(&card).await;
    env.answer("ann", "describe quota/limits", &["5000", "6000"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_editor_knows_the_fields_of_the_cluster() {
    let config = format!("{ROOM}[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n");
    let env = Environment::with("manifests_editor", &config).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    assert!(ann.get("/commands/apply").await.text.contains("data-manifest"));
    let csrf = ann.csrf().await;
    let help = async |cluster: &str, before: &str, after: &str| {
        let fields =
            [("csrf", &*csrf), ("room", "ops"), ("cluster", cluster), ("before", before), ("after", after)];
        ann.post("/manifests", &fields, "application/json").await
    };
    let before = "apiVersion: apps/v1\nkind: Deployment\nspec:\n  repl";
    testing::eventually("suggestions and mistakes", async || {
        let text = help("", before, "\n  pause: true").await.text;
        let parts = ["\"text\":\"replicas: \"", "Number of desired pods", "did you mean paused?"];
        if parts.iter().all(|part| text.contains(part)) { Ok(()) } else { Err(text) }
    })
    .await;
    assert_eq!(help("elsewhere", before, "").await.status, StatusCode::BAD_REQUEST);
    assert!(help("", &"a".repeat(1 << 20), "a").await.text.contains("larger than 1 MB"));

    // The check waits for the other computations of the same person.
    let end = block_queue(Some("console:ann"));
    let release = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(2));
        let released_at = Instant::now();
        end.send(()).map(|()| released_at)
    });
    assert_eq!(help("", before, "").await.status, StatusCode::OK);
    let answered_at = Instant::now();
    assert!(release.join().unwrap().unwrap() <= answered_at);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_person_can_load_only_a_limited_number_of_pages_at_once() {
    let config = format!("{ROOM}[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n");
    let env = Environment::with("manifests_pages", &config).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    let mut others: Vec<_> =
        (0..100).map(|_| Box::pin(in_queue_of("pages of ann", pending::<()>()))).collect();
    assert!(others.iter_mut().all(|task| task.now_or_never().is_none()));
    let page = ann.get("/clusters/prod-eu/shop/deployment/checkout").await.text;
    assert!(page.contains("did not answer within"), "{page}");

    let card = env.ask(&format!("apply shop\n```yaml\n{FILE}\n```")).await;
    let request = format!("/requests/{}", card.subject.unwrap());
    let passkey = format!("{request}/passkey");
    let mut pages = [Box::pin(ann.get(&request)), Box::pin(ann.get(&passkey))];
    let first = futures::future::select_all(&mut pages);
    assert!(tokio::time::timeout(Duration::from_secs(2), first).await.is_err());
    drop(others);
    assert!(futures::future::join_all(pages).await.iter().all(|page| page.status == StatusCode::OK));
}

/// Waits until the newest stored version of `checkout` has this image.
async fn known(env: &Environment, image: &str) {
    let checkout = Target { uid: None, ..examples::target("checkout") };
    let newest = VersionFilter::of(&checkout, 1);
    let tag = model::ImageRef::parse(image).tag.unwrap();
    testing::eventually(image, async || {
        let versions = env.app.ledger.inventory().versions(&newest).await.unwrap();
        versions.iter().any(|version| version.changes.iter().any(|change| change.text.ends_with(tag)))
    })
    .await;
}

async fn change_by_hand(env: &Environment, image: &str) {
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    checkout["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
    env.apply(checkout);
    known(env, image).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_restore_or_accept_a_change_that_nobody_approved() {
    let env = Environment::new("manifests_drift").await;
    env.is_known().await;
    let containers =
        &env.object("apps/v1", "Deployment", "checkout")["spec"]["template"]["spec"]["containers"];
    let name = containers[0]["name"].as_str().unwrap();
    let card = env.ask(&format!("set-image deploy/checkout {name}=shop/checkout:approved")).await;
    env.click("bob", "approve", &card).await;
    known(&env, "shop/checkout:approved").await;
    env.card("ops", "Succeeded").await;

    change_by_hand(&env, "shop/checkout:by-hand").await;
    assert_eq!(env.post("ann", "drift deploy/checkout").await, None);
    let card = env.titled("ops", "ann", "checkout differs from what people approved").await;
    assert!(card.code.as_ref().is_some_and(|code| code.text.contains("shop/checkout:by-hand")), "{card:?}");
    assert_eq!(env.click("ann", "restore", &card).await, None);
    let request = env.titled("ops", "ann", "by-hand → approved").await;
    assert_eq!(env.click("bob", "approve", &request).await, None);
    known(&env, "shop/checkout:approved").await;

    change_by_hand(&env, "shop/checkout:wanted").await;
    let found = env.answer("ann", "inspect --only drift", &["1 finding", "approved → wanted"]).await;
    let line = "drift deployment/checkout -n shop -c prod-eu";
    assert_eq!(found.buttons[0].line.as_deref(), Some(line), "it shows the buttons to accept and restore");
    assert_eq!(env.post("ann", "restore deploy/checkout --dry-run").await, None);
    env.titled("ops", "ann", "wanted → approved").await;
    let late = env.click("ann", "drift-accept", &card).await.expect("an answer");
    assert!(late.contains("has changed since"), "{late}");
    assert_eq!(env.post("ann", "drift accept deploy/checkout").await, None);
    env.titled("ops", "ann", "ann accepted version").await;
    let accepted = env.records("drift.accepted").await;
    assert_eq!(accepted[0].body["person"], "ann");
    assert_eq!(env.post("ann", "drift").await, None);
    env.titled("ops", "ann", "Nothing differs from what people approved").await;
    assert_eq!(env.post("ann", "versions deploy/checkout").await, None);
    let versions = env.titled("ops", "ann", "Versions of Deployment checkout").await.table.expect("a table");
    assert!(versions.rows.iter().any(|row| row[2].starts_with("ann, request")), "{versions:?}");

    // A command that arrives twice does not accept a newer change.
    for image in ["shop/checkout:seen", "shop/checkout:unseen"] {
        change_by_hand(&env, image).await;
        env.reply_with_key("ann", "drift accept deploy/checkout", "1").await;
    }
    assert_eq!(env.records("drift.accepted").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_does_not_approve_an_earlier_change_by_hand() {
    let env = Environment::new("manifests_drift_fields").await;
    env.is_known().await;
    let checkout = || env.object("apps/v1", "Deployment", "checkout")["spec"].clone();
    let container = || checkout()["template"]["spec"]["containers"][0].clone();
    let newest = VersionFilter::of(&Target { uid: None, ..examples::target("checkout") }, 1);
    let run = async |line: &str, title: &str| {
        assert_eq!(env.post("ann", line).await, None);
        let card = env.titled("ops", "ann", title).await;
        assert_eq!(env.click("bob", "approve", &card).await, None);
        testing::eventually("the version of the request", async || {
            let versions = env.app.ledger.inventory().versions(&newest).await.unwrap();
            let id = versions[0].request.filter(|id| Some(id.0) == card.subject.map(|id| id.0))?;
            env.app.ledger.requests().view(id).await.unwrap().filter(|view| view.request.has_succeeded)
        })
        .await;
    };
    let name = container()["name"].as_str().unwrap().to_string();
    run(&format!("set-image deploy/checkout {name}=shop/checkout:approved"), "Update checkout").await;
    change_by_hand(&env, "shop/checkout:by-hand").await;
    run("scale deploy/checkout 5", "to 5 replicas").await;
    env.answer("ann", "inspect --only drift", &["1 finding", "approved → by-hand"]).await;

    run("restore deploy/checkout", "by-hand → approved").await;
    assert_eq!(
        (&container()["image"], &checkout()["replicas"]),
        (&"shop/checkout:approved".into(), &5.into())
    );
    assert_eq!(env.post("ann", "drift").await, None);
    env.titled("ops", "ann", "Nothing differs from what people approved").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_who_may_make_only_changes_of_low_risk_cannot_accept_a_difference() {
    let rules = r#"{ name = "small", action = "*", when = 'plan.risk == "low"', decide = "allow" },
        { name = "in Git", action = "restore", decide = "pull-request" },
        { name = "the rest needs one", when = '"oncall" in actor.groups',"#;
    let policy = POLICY.replace(r#"{ name = "the rest needs one","#, rules);
    let env = Environment::under(&policy, "manifests_low_risk", ROOM).await;
    env.is_known().await;
    assert_eq!(env.post("ann", "restart deploy/checkout").await, None);
    env.card("ops", "Succeeded").await;
    change_by_hand(&env, "shop/checkout:by-hand").await;
    let said = env.said("eve", "drift accept deploy/checkout -n shop -c prod-eu").await;
    assert!(env.records("drift.accepted").await.is_empty(), "{said}");
    env.answer("ann", "drift accept deploy/checkout -n shop -c prod-eu", &["ann accepted"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_can_accept_a_change_of_a_kind_that_cannot_be_restored() {
    let env = Environment::new("manifests_accept").await;
    let (ledger, target) = (&env.app.ledger, Target::new("prod-eu", Some("shop"), "ResourceQuota", "pods"));
    let change = async |pods: &str, number: u32| {
        env.apply(serde_json::json!({"apiVersion": "v1", "kind": "ResourceQuota",
            "metadata": {"name": "pods", "namespace": "shop"}, "spec": {"hard": {"pods": pods}}}));
        testing::eventually("a version", async || {
            let newest = ledger.inventory().versions(&VersionFilter::of(&target, 1)).await.unwrap();
            newest.into_iter().find(|version| version.number == number)
        })
        .await
    };
    let (first, ann) = (change("50", 1).await, model::Person("ann".into()));
    ledger
        .inventory()
        .accept_version(&first, &examples::actor("ann"), &ann, "1", jiff::Timestamp::now())
        .await
        .unwrap();
    change("60", 2).await;
    let answer = env.said("ann", "drift accept resourcequota/pods").await;
    assert!(answer.contains("ann accepted version 2"), "{answer}");
}

#[tokio::test]
async fn petrel_downloads_attached_files_only_from_their_platform() {
    cluster::install_tls();
    let file = |headers: HeaderMap| async move {
        let token = headers.get("authorization").and_then(|value| value.to_str().ok()).unwrap_or_default();
        if token == "Bearer xoxb-1" { "kind: A".to_string() } else { "who are you?".to_string() }
    };
    let router = Router::new().route("/a.yaml", get(file)).route("/large", get(async || "x".repeat(2 << 20)));
    let router = router.route("/login", get(async || (StatusCode::FOUND, [("location", "/a.yaml")])));
    let base = served(router).await;
    let text = format!(
        "[database]\nprivate = \"x\"\n[policy]\nfile = \"x\"\n[slack]\napi_url = \"{base}/api\"\nbot_token_env = \"BOT\"\n\
         app_token_env = \"APP\"\n[discord]\napplication_id = \"1\"\ntoken_env = \"BOT\"\n"
    );
    let env = |name: &str| match name {
        "BOT" => Some("xoxb-1".to_string()),
        "APP" => Some("xapp-1".to_string()),
        _ => None,
    };
    let config = bot::config::parse(Path::new("/petrel.toml"), &text, &env).unwrap();
    let download = async |room: &str, urls: &[&str]| {
        let urls: Vec<String> = urls.iter().map(|url| url.replace("BASE", &base)).collect();
        files::download(&config, &RoomId(room.into()), &urls).await
    };
    let both = download("slack:T1:C1", &["BASE/a.yaml", "BASE/a.yaml"]).await;
    assert_eq!(both.as_deref(), Ok("kind: A\n---\nkind: A"));
    assert!(download("slack:T1:C1", &["BASE/large"]).await.unwrap_err().contains("at most 1 MB"));
    assert!(download("slack:T1:C1", &["BASE/login"]).await.unwrap_err().contains("files:read"));
    assert!(download("slack:T1:C1", &["BASE/a.yaml", ""]).await.unwrap_err().contains("not available"));
    let (room, urls) = (RoomId("slack:T1:C1".into()), [format!("{base}/a.yaml")]);
    let append = async |text: &str| files::append(&config, &room, text, &urls).await;
    assert_eq!(append("apply shop").await.as_deref(), Ok("apply shop\nkind: A"));
    assert!(append("apply shop\nkind: B").await.unwrap_err().contains("Send only one"));
    for (room, url) in [
        ("discord:G1:C1", "BASE/a.yaml"),
        ("slack:T1:C1", "https://example.org/a.yaml"),
        ("slack:T1:C1", "http://169.254.169.254/latest"),
        ("console:ops", "BASE/a.yaml"),
    ] {
        assert!(download(room, &[url]).await.unwrap_err().contains("from this address"), "{url}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restoring_a_privileged_cron_job_is_a_high_risk_with_a_warning() {
    let env = Environment::new("manifests_cron").await;
    let target = Target::new("prod-eu", Some("shop"), "CronJob", "backup");
    for (count, privileged) in [(1, true), (2, false)] {
        let container =
            json!({"name": "app", "image": "shop/backup:1", "securityContext": {"privileged": privileged}});
        let pod = json!({"spec": {"restartPolicy": "Never", "containers": [container]}});
        env.apply(json!({
            "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "backup", "namespace": "shop"},
            "spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": pod}}},
        }));
        let all = VersionFilter::of(&target, 9);
        testing::eventually("a version", async || {
            env.app.ledger.inventory().versions(&all).await.unwrap().len() == count
        })
        .await;
    }
    let card = format!("{:?}", env.ask("restore cronjob/backup 1").await);
    assert!(card.to_lowercase().contains("high") && card.contains("take over"), "{card}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restoring_fewer_replicas_waits_for_surplus_pods_and_restoring_more_checks_the_room() {
    let env = Environment::new("manifests_surplus").await;
    let all = VersionFilter::of(&Target::new("prod-eu", Some("shop"), "StatefulSet", "db"), 9);
    for (count, replicas) in [(1, 1), (2, 3), (3, 2)] {
        let labels = json!({"app": "db"});
        let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "db", "image": "db:1"}]}});
        env.apply(json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db", "namespace": "shop"},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod},
        }));
        testing::eventually("a version", async || {
            env.app.ledger.inventory().versions(&all).await.unwrap().len() == count
        })
        .await;
    }
    let reply = env.said("ann", "restore sts/db 1").await;
    assert!(reply.contains("NoSurplusPods"), "{reply}");
    let reply = env.said("ann", "restore sts/db 2").await;
    assert!(reply.contains("room for all new pods of StatefulSet db"), "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_keeps_the_replicas_if_petrel_may_not_list_autoscalers() {
    let (shop, file) = (Shop::start().await, tempfile::NamedTempFile::new().unwrap());
    let rights = ["deployments.apps", "replicasets.apps", "pods."].map(|resource| (resource, &["*"][..]));
    std::fs::write(&file, shop.practice.limited_kubeconfig(&rights)).unwrap();
    let more = format!("[[cluster]]\nname = \"limited\"\nkubeconfig = {:?}\n{ROOM}", file.path());
    let env = Environment::with("manifests_no_autoscalers", &more).await;
    let all = VersionFilter::of(&Target::new("limited", Some("shop"), "Deployment", "checkout"), 9);
    let has_versions = async |count: usize| {
        testing::eventually("a version", async || {
            env.app.ledger.inventory().versions(&all).await.unwrap().len() == count
        })
        .await;
    };
    has_versions(1).await;
    let mut checkout = shop.practice.get("apps/v1", "Deployment", Some("shop"), "checkout").unwrap();
    checkout["spec"]["replicas"] = 7.into();
    checkout["spec"]["template"]["spec"]["containers"][0]["image"] = "shop/checkout:by-hand".into();
    shop.practice.apply(checkout);
    has_versions(2).await;
    let card = format!("{:?}", env.ask("restore deploy/checkout 1 -n shop -c limited").await);
    assert!(card.contains("The replicas stay as they are") && !card.contains("-  replicas: 7"), "{card}");
}
