//! Tests the console's forms, pages and hints with a cluster that responds.

use crate::browser::Browser;
use crate::environment::{Environment, POLICY, ROOM};
use bot::serve;
use ledger::testing::eventually;
use serde_json::json;

const FILE: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {LEVEL: info}";
const ANN: &str = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";

/// Creates an environment in which ann uses the console. `more` is further configuration.
async fn open(name: &str, more: &str) -> (Environment, Browser) {
    let env = Environment::with(name, &format!("{ROOM}{more}{ANN}")).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    (env, ann)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_begins_with_what_people_need_and_shows_the_current_state() {
    let (_env, ann) = open("forms_scale", "").await;
    let form = "/commands/scale?target=deployment/checkout&namespace=shop&cluster=prod-eu&max=9";
    let page = eventually("the current replicas", async || {
        let page = ann.get(form).await.text;
        if page.contains(" ready</span>") { Ok(page) } else { Err(page) }
    })
    .await;
    let names = ["target", "replicas", "max", "why", "namespace", "cluster", "at-least"];
    let places = names.map(|name| page.find(&format!(" name=\"{name}\"")).unwrap());
    assert!(places.is_sorted(), "{page}");
    let folded = page.find("More options").unwrap();
    assert!(places[5] < folded && folded < places[6], "the form folds what nobody has filled in: {page}");
    assert!(page.contains("<strong>At least</strong>") && !page.contains("--at-least"), "{page}");
    assert!(page.contains("<p data-production=\"prod-eu\"><span class=\"cluster production\""), "{page}");
    let other = ann.get("/commands/scale?cluster=staging").await.text;
    assert!(other.contains("<p data-production=\"prod-eu\" hidden>"), "{other}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_of_a_workload_leads_to_its_manifest_its_versions_and_a_request() {
    let (env, ann) = open("forms_links", "").await;
    let page = ann.get("/clusters/prod-eu/shop/deployment/checkout").await.text;
    let link = |label: &str| {
        let (before, _) =
            page.split_once(&format!("\">{label}</a>")).unwrap_or_else(|| panic!("{label}: {page}"));
        before.rsplit('"').next().unwrap().replace("&amp;", "&")
    };
    for label in ["Cost", "Volumes", "Versions", "Drift"] {
        assert!(ann.get(&link(label)).await.status.is_success(), "{label}");
    }
    let shows = async |path: &str, text: &str| {
        eventually(text, async || Some(ann.get(path).await.text).filter(|page| page.contains(text))).await
    };
    let editor = shows(&link("Edit"), "replicas: 3").await;
    shows(&link("Versions").replace("versions", "restore"), ">changes<").await;

    let manifest = editor.split("</textarea>").next().unwrap().rsplit('>').next().unwrap();
    let manifest = manifest.replace("&quot;", "\"").replace("replicas: 3", "replicas: 4");
    let csrf = ann.csrf().await;
    let own = [("csrf", csrf.as_str()), ("form_key", "k0123456789"), ("form_room", "ops")];
    let given = [("target", "shop"), ("cluster", "prod-eu"), ("manifests", manifest.as_str())];
    let sent = ann.post("/commands/apply", &[&own[..], &given].concat(), "text/html").await;
    assert!(sent.location.starts_with("/requests/"), "{}", sent.text);
    assert!(ann.get(&sent.location).await.text.contains("replicas: 4"));

    env.apply(
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "db", "namespace": "shop"},
        "data": {"DATABASE_URL": "postgres://app:hunter2@db"}}),
    );
    let page = shows("/commands/apply?target=ns/shop&cluster=prod-eu&edit=cm/db", "contains secrets").await;
    assert!(!page.contains("hunter2"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_search_suggests_a_workload_for_a_misspelt_name() {
    let (_env, ann) = open("forms_search", "").await;
    let page = eventually("a suggestion", async || {
        let page = ann.get("/search?q=chekout").await.text;
        if page.contains("Did you mean") { Ok(page) } else { Err(page) }
    })
    .await;
    assert!(page.contains("/clusters/prod-eu/shop/deployment/checkout"), "{page}");
    assert!(ann.get("/search?q=zzzzzz").await.text.contains("Nothing found."));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_shows_its_plan_above_the_filled_form() {
    let (env, ann) = open("forms_plan", "").await;
    let csrf = ann.csrf().await;
    let own = [("csrf", csrf.as_str()), ("form_key", "k0123456789"), ("form_room", "ops")];
    let given = [("target", "shop"), ("cluster", "prod-eu"), ("manifests", FILE), ("dry_run", "on")];
    let page = ann.post("/commands/apply", &[&own[..], &given].concat(), "text/html").await.text;
    assert!(page.contains("+  LEVEL: info") && page.contains("Click “Send” to request"), "{page}");
    assert!(page.contains(&format!("{FILE}</textarea>")), "{page}");
    assert_eq!(env.records("request.submitted").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_with_a_large_file_never_waits_in_the_shared_queue() {
    let (_env, ann) = open("forms_own_queue", "").await;
    let (csrf, file) = (ann.csrf().await, format!("{FILE}\n# {}", "x".repeat(50_000)));
    let end = crate::environment::block_queue(None);
    for (key, dry_run) in [("k0123456789", "on"), ("k9876543210", "")] {
        let own = [("csrf", csrf.as_str()), ("form_key", key), ("form_room", "ops")];
        let given = [("target", "shop"), ("cluster", "prod-eu"), ("manifests", &file), ("dry_run", dry_run)];
        let page = ann.post("/commands/apply", &[&own[..], &given].concat(), "text/html").await;
        assert!(page.status.as_u16() < 400, "{}", page.text);
    }
    end.send(()).expect("the other computation still runs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_from_a_form_posts_nothing_in_the_room() {
    let (env, ann) = open("forms_private", "").await;
    let csrf = ann.csrf().await;
    let own = [("csrf", csrf.as_str()), ("form_key", "k0123456789"), ("form_room", "ops")];
    let given =
        [("target", "deploy/checkout"), ("namespace", "shop"), ("cluster", "prod-eu"), ("dry_run", "on")];
    let page = ann.post("/commands/restart", &[&own[..], &given].concat(), "text/html").await.text;
    assert!(page.contains("Click “Send” to request"), "{page}");
    let room = ann.get("/rooms/ops").await;
    assert!(room.status.is_success() && !room.text.contains("--dry-run"), "{}", room.text);
    let filter = ledger::RequestFilter { limit: 10, ..ledger::RequestFilter::default() };
    let requests = env.app.ledger.requests().list(&filter).await.unwrap();
    assert!(requests.len() == 1 && requests[0].ask.room.is_none(), "no room gets the card");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_without_a_needed_reason_is_shown_again() {
    let policy = POLICY.replace("[\"restart\"], ", "[\"restart\"], needs_why = true, ");
    let env = Environment::under(&policy, "forms_why", &format!("{ROOM}{ANN}")).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    let csrf = ann.csrf().await;
    let own = [("csrf", csrf.as_str()), ("form_key", "k0123456789"), ("form_room", "ops")];
    let given = [("target", "deploy/checkout"), ("namespace", "shop"), ("cluster", "prod-eu")];
    let page = ann.post("/commands/restart", &[&own[..], &given].concat(), "text/html").await.text;
    assert!(page.contains("Needs a reason") && page.contains("data-command=\"restart\""), "{page}");
    assert!(page.contains("Why (required)") && page.matches(" autofocus").count() == 1, "{page}");
    for (command, is_required) in [("restart", true), ("pause", false)] {
        let form = format!("/commands/{command}?target=deploy/checkout&namespace=shop&cluster=prod-eu");
        let page = ann.get(&form).await.text;
        assert_eq!(page.contains("Why (required)"), is_required, "{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_inventory_offers_runbooks_for_machines() {
    let (env, ann) = open("forms_inventory", "").await;
    for (name, key, is_inventory) in [("settings", "LEVEL", false), ("machines", "hosts.yaml", true)] {
        env.apply(json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": name, "namespace": "shop"}, "data": {key: ""},
        }));
        let page = ann.get(&format!("/clusters/prod-eu/shop/configmap/{name}")).await.text;
        assert!(page.contains("<summary>Keys</summary>") && page.contains(key), "{page}");
        assert_eq!(page.contains("/commands/node-reset"), is_inventory, "{page}");
    }
    let refused = env.said("ann", "node-reset cm/settings --machines n1").await;
    assert!(refused.contains("not an inventory"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_room_suggests_a_drill_on_a_test_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let rule = "rule \"restart\" {\n  on alert \"Sick\"\n  then [ restart(workload) ]\n}\n";
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    let more = format!(
        "notices = [\"incidents\"]\n[heal]\nrules = \"{}\"\n\
         [[cluster]]\nname = \"staging\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         labels = {{ production = \"false\" }}\n",
        folder.path().display()
    );
    let (env, ann) = open("forms_welcome", &more).await;
    env.app.healer.rules.reload().unwrap();
    let page = ann.get("/rooms/ops").await.text;
    assert!(page.contains("drill crash-loop deploy/cart -n shop -c staging"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_menu_names_workload_and_cluster_of_an_incident_that_needs_a_person() {
    let (env, ann) = open("forms_menu", "").await;
    env.incident().await;
    eventually("the incident in the menu", async || {
        let page = ann.get("/help").await.text;
        if page.contains("<strong>Look at:</strong> Sick at shop/Deployment checkout in prod-eu") {
            Ok(())
        } else {
            Err(page)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maintenance_from_the_page_of_a_cluster_ignores_the_namespace_of_the_room() {
    let (_env, ann) = open("forms_maintenance", "").await;
    let page = ann.get("/clusters/prod-eu").await.text;
    let link = page.split('"').find(|part| part.starts_with("/commands/maintenance")).unwrap();
    let form = ann.get(&link.replace("&amp;", "&")).await.text;
    let field = form.split('<').find(|tag| tag.contains(" name=\"namespace\"")).unwrap();
    assert!(!field.contains("value=\"shop\""), "{field}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_form_names_its_limit() {
    let (_env, ann) = open("forms_oversized", "").await;
    for (path, bytes, limit) in [("/say", 32 << 10, "32 KiB"), ("/commands/apply", 3 << 20, "3 MiB")] {
        let page = ann.post(path, &[("text", &"x".repeat(bytes))], "text/html").await;
        assert!(page.text.contains(&format!("larger than the limit of {limit}.")), "{}", page.text);
    }
}
