//! Tests the filters and downloads of requests and of the audit log, and the search by id.

use crate::browser::Browser;
use crate::environment::{Environment, ROOM};
use axum::http::StatusCode;
use bot::serve;
use ledger::{EntryFilter, RequestFilter};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_auditor_finds_a_request_with_its_reason_and_approver_and_downloads_it() {
    let people = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
    let env = Environment::with("auditors", &format!("{ROOM}{people}")).await;
    env.said("ann", "scale deploy/checkout 4 --why \"=flash sale\"").await;
    let newest = RequestFilter { limit: 1, ..RequestFilter::default() };
    let id = env.app.ledger.requests().list(&newest).await.unwrap()[0].id;
    env.said("bob", &format!("approve {}", id.short())).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    let link = format!("/requests/{id}");
    for (filter, is_found) in [
        ("workload=deploy/checkout", true),
        ("workload=Checkout", true),
        ("workload=check", true),
        ("workload=deploy/check", false),
        ("workload=%25", false),
        ("workload=cart", false),
        ("approver=bob", true),
        ("approver=cat", false),
        ("text=FLASH+sal", true),
        ("text=outage", false),
        ("from=2020-01-01&until=2999-01-01", true),
        ("from=2999-01-01", false),
    ] {
        for list in ["/requests", "/audit"] {
            let page = ann.get(&format!("{list}?{filter}")).await.text;
            assert_eq!(page.contains(&link), is_found, "{list}?{filter}");
            assert_eq!(page.contains("Reason: =flash sale"), is_found, "{list}?{filter}");
        }
    }
    assert!(ann.get("/requests").await.text.contains("approved by bob"));
    assert_eq!(ann.get("/audit?from=yesterday&format=csv").await.status, StatusCode::BAD_REQUEST);

    let file = ann.get("/requests?approver=bob&format=csv").await.text;
    assert!(
        file.lines().count() == 2 && file.contains("\"'=flash sale\"") && file.contains("\"bob\""),
        "{file}"
    );
    let file: Value = serde_json::from_str(&ann.get("/audit?kind=vote.&format=json").await.text).unwrap();
    assert_eq!(json!([file[0]["request"], file[0]["identity"], file[1]]), json!([id, "console:bob", null]));

    env.app.ledger.audit().seal().await.unwrap();
    let export = async |text: &str| {
        let filter = EntryFilter { text: Some(text.into()), ..EntryFilter::default() };
        env.app.ledger.audit().export(None, &filter, |_| Ok(())).await.unwrap()
    };
    ledger::testing::eventually("sealed entries", async || export("flash").await >= 2).await;
    assert_eq!(export("outage").await, 0);

    let (full, short) = (id.to_string(), id.short());
    for typed in [full.as_str(), &full[..13], &short[..5]] {
        assert!(ann.get(&format!("/search?q={typed}")).await.text.contains(&link), "{typed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_file_of_the_audit_log_says_where_something_happened() {
    let people = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
    let env = Environment::with("auditors_columns", &format!("{ROOM}{people}")).await;
    env.said("ann", "scale deploy/cart 4").await;
    env.incident().await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    for (kind, workload) in [("request.", "Deployment/cart"), ("incident.", "Deployment/checkout")] {
        let file = ann.get(&format!("/audit?kind={kind}&format=json")).await.text;
        let row = serde_json::from_str::<Value>(&file).unwrap()[0].take();
        let place = json!([row["cluster"], row["namespace"], row["workload"]]);
        assert_eq!(place, json!(["prod-eu", "shop", workload]), "{file}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_value_in_an_address_gives_a_page_of_the_console() {
    let people = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
    let env = Environment::with("auditors_addresses", &format!("{ROOM}{people}")).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    for path in ["/incidents?page=x", "/audit?format=xls", "/audit?before=x", "/requests/%FF"] {
        let page = ann.get(path).await;
        assert_eq!(page.status, StatusCode::BAD_REQUEST, "{path}");
        assert!(page.text.contains("Go to the home page"), "{path}: {}", page.text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_search_finds_an_incident_by_the_words_of_its_alert() {
    let people = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
    let env = Environment::with("auditors_alerts", &format!("{ROOM}{people}")).await;
    let now = jiff::Timestamp::now();
    let labels =
        json!({"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "prod-eu"});
    let annotations = json!({"summary": "Payments time out"});
    let alert = json!({"status": "firing", "startsAt": now, "labels": labels, "annotations": annotations});
    crate::environment::report(&env.app, json!([alert]), now).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    for (words, is_found) in [("payments+time", true), ("payments+fail", false), ("annotations", false)] {
        let page = ann.get(&format!("/search?q={words}")).await.text;
        assert_eq!(page.contains("<h2>Incidents</h2>"), is_found, "{words}");
    }
}
