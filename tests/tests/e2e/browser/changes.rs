//! Follows changes from their approval to the audit log, as an approver and then as an auditor.

use super::driver::{Browser, COMMAND_LINE, DESKTOP, on_card};
use super::{CHECKOUT, start_in_room, url};
use fantoccini::key::Key;
use serde_json::{Value, json};
use standins::wait;
use tests::environment::Environment;

const REASON: &str = "=flash sale";

#[tokio::test]
async fn an_approver_decides_and_an_auditor_finds_out_who_approved_what() {
    let Some((bob, env)) = start_in_room("bob", DESKTOP, &[CHECKOUT]).await else { return };
    let scale = format!("scale deploy/checkout 5{} --why '{REASON}'", env.scope_options());
    let scaled = env.api("ann").request_for(&scale).await;
    let by_hand = json!({"spec": {"replicas": 3}});
    env.cluster.patch_as_someone_else("apps/v1", "Deployment", "checkout", by_hand).await.expect("a change");

    assert_set_image_completes_all_but_the_tag(&bob, &env).await;
    approve_with_completion(&bob, &env, &scaled).await;
    approve_the_new_plan(&bob, &env, &scaled).await;
    vote_once(&bob, &env).await;

    assert_audit_has_the_plan_of_each_time(&bob, &env).await;
    for list in ["/requests", "/audit"] {
        assert_filters_and_downloads(&bob, &url(&env, list), &scaled).await;
    }
    assert_search_finds_ids(&bob, &env, &scaled).await;
    assert_policy_explains_for_others(&bob, &env).await;
    bob.close().await;
}

/// Types the beginning of a command, and completes it with the only suggestion.
async fn complete(browser: &Browser, beginning: &str, suggestion: &str) -> String {
    // Type again if nothing is suggested, because completion does not wait long for a cluster.
    let field = browser.find(COMMAND_LINE).await;
    let is_suggested = || async { browser.text_of("#options").await.contains(suggestion).then_some(()) };
    wait::until(suggestion, || async {
        field.clear().await.ok()?;
        field.send_keys(beginning).await.ok()?;
        wait::within(wait::PATIENCE / 6, is_suggested).await
    })
    .await;
    browser.type_into(COMMAND_LINE, &char::from(Key::Tab).to_string()).await;
    browser.value_of(COMMAND_LINE).await
}

async fn assert_set_image_completes_all_but_the_tag(bob: &Browser, env: &Environment) {
    let beginning = format!("set-image deploy/checkout{} ", env.scope_options());
    let line = complete(bob, &beginning, "now 1.0").await;
    assert_eq!(line, format!("{beginning}app=registry.example/shop/app:"));
}

async fn approve_with_completion(bob: &Browser, env: &Environment, request: &str) {
    let line = complete(bob, "approve ", "Scale Deployment checkout from 2 to 5").await;
    assert_eq!(line, format!("approve {} ", short(request)));
    bob.send_command("").await;
    wait::until("a new plan", || async {
        env.api("bob").request(request).await.ok()?.to_string().contains("from 3 to 5").then_some(())
    })
    .await;
}

async fn approve_the_new_plan(bob: &Browser, env: &Environment, request: &str) {
    bob.open(&url(env, &format!("/requests/{request}"))).await;
    bob.wait_for_text(&on_card(request, "h2"), "from 3 to 5").await;
    bob.approve(request).await;
    bob.wait_for_status(request, "succeeded").await;
}

async fn vote_once(bob: &Browser, env: &Environment) {
    let line = format!("set-image deploy/checkout app=registry.example/shop/app:2.0{}", env.scope_options());
    let request = env.api("ann").request_for(&line).await;
    bob.open(&url(env, &format!("/requests/{request}"))).await;
    bob.click("summary[data-open=deny]").await;
    bob.submit("form[data-button=deny] [name=reason]", "   ").await;
    bob.wait_for_text("[data-notices]", "the reason is empty").await;

    bob.open(&url(env, &format!("/requests/{request}"))).await;
    bob.approve(&request).await;
    bob.wait_for_status(&request, "needs 1").await;
    bob.wait_until_gone("form[data-button=approve]").await;
}

async fn assert_audit_has_the_plan_of_each_time(auditor: &Browser, env: &Environment) {
    auditor.open(&url(env, "/audit?workload=checkout")).await;
    for replicas in [2, 3] {
        let sentence = format!("bob approved “Scale Deployment checkout from {replicas} to 5");
        auditor.wait_for_text("main table", &sentence).await;
    }
    assert!(!auditor.text_of("main table").await.contains("step.done"), "the steps of runs are folded");
    auditor.click("[name=steps] option[value=all]").await;
    auditor.click_on("Filter").await;
    auditor.wait_for_text("main table", "step.done").await;
}

async fn assert_filters_and_downloads(auditor: &Browser, list: &str, request: &str) {
    auditor.open(list).await;
    for (field, other, fitting) in [
        ("workload", "cart", "checkout"),
        ("approver", "cat", "bob"),
        ("from", "2999-01-01", "2020-01-01"),
        ("until", "2020-01-01", "2999-01-01"),
        ("text", "outage", "flash"),
    ] {
        for (value, is_found) in [(other, false), (fitting, true)] {
            let fill =
                format!("const form = document.querySelector('main form'); form.{field}.value = '{value}';");
            auditor.run_script(&format!("{fill} form.requestSubmit()")).await;
            let is_loaded = format!(
                "return document.readyState == 'complete' && location.search.includes('{field}={value}')"
            );
            auditor.wait_for_script("the filtered list", &is_loaded).await;
            let link = auditor.try_find(&format!("main a[href='/requests/{request}']")).await;
            assert_eq!(link.is_some(), is_found, "{list}: {field} {value}");
        }
    }
    let rows = auditor.text_of("#live").await;
    assert!(rows.contains(&format!("Reason: {REASON}")) && rows.contains("bob"), "{rows}");

    let download = async |format: &str| {
        let link = format!("document.querySelector('a[download][href$={format}]').href");
        let text = auditor.run_script(&format!("return fetch({link}).then((file) => file.text())")).await;
        text.as_str().expect("a file").to_string()
    };
    let csv = download("csv").await;
    assert!(csv.contains(&format!("\"'{REASON}\"")) && !csv.contains("set-image"), "{csv}");
    let rows: Vec<Value> = serde_json::from_str(&download("json").await).expect("JSON");
    assert!(rows.iter().any(|row| row["reason"] == REASON), "{rows:?}");
}

async fn assert_search_finds_ids(auditor: &Browser, env: &Environment, request: &str) {
    for typed in [request, &request[..13], &short(request)[..5]] {
        auditor.open(&url(env, "/search")).await;
        auditor.submit("main [name=q]", typed).await;
        auditor.find(&format!("main a[href='/requests/{request}']")).await;
    }
}

async fn assert_policy_explains_for_others(bob: &Browser, env: &Environment) {
    bob.open(&url(env, "/policy")).await;
    assert_eq!(bob.value_of("[name=as]").await, "console:bob");
    bob.type_into("[name=command]", &format!("pause deploy/checkout{}", env.scope_options())).await;
    for (person, decision) in
        [("ann", "needs 1 approval from sre"), ("eve", "refused by rule \"guests only look\"")]
    {
        bob.click(&format!("[name=as] option[value='console:{person}']")).await;
        bob.click_on("Explain").await;
        bob.wait_for_text("[data-allowed]", decision).await;
    }
}

fn short(request: &str) -> String {
    request.parse::<model::RequestId>().expect("an id").short()
}
