//! Looks after a workload with the pages and forms of the console.

use super::driver::{Browser, DESKTOP};
use super::{start_in_room, url};
use ledger::InventoryFilter;
use model::ObjectDetails;
use serde_json::json;
use standins::wait;
use std::fs;
use tests::environment::Environment;
use tests::hook;
use tokio::net::TcpListener;

#[tokio::test]
async fn the_pages_of_a_workload_lead_to_its_changes_and_versions() {
    let Some((ann, env)) = start_in_room("ann", DESKTOP, &[("checkout", 1)]).await else { return };
    let namespace = url(&env, &format!("/clusters/test/{}", env.cluster.namespace));
    let workload = format!("{namespace}/deployment/checkout");
    ann.open_until(&namespace, "checkout").await;
    for (page, last) in [(&namespace, "Drift"), (&workload, "Versions Drift")] {
        ann.open(page).await;
        let links = "return [...document.querySelectorAll('.see-also a')].map((link) => link.text).join(' ')";
        assert_eq!(ann.run_script(links).await, format!("Capacity Cost Volumes {last}"));
    }
    assert_an_unknown_namespace_has_no_page_and_no_cost(&ann, &env).await;
    edit(&ann, &env, &workload).await;
    restore_with_the_button_of_a_card(&ann, &env, &workload).await;
    assert_long_values_show_their_difference(&ann, &env).await;
    assert_forms_show_what_they_need(&ann, &env).await;
    ann.close().await;
}

async fn assert_an_unknown_namespace_has_no_page_and_no_cost(ann: &Browser, env: &Environment) {
    ann.open_until(&url(env, "/clusters/test/shpo"), "does not exist").await;
    ann.open(&url(env, "/commands/cost?cluster=test&namespace=shpo")).await;
    ann.click_on("Send").await;
    ann.wait_for_text("#messages", "There are no workloads or volumes here").await;
}

async fn edit(ann: &Browser, env: &Environment, workload: &str) {
    ann.open(workload).await;
    ann.click_on("Edit").await;
    ann.find("#manifests").await;
    let form = ann.run_script("return location.href").await;
    // The inventory can still lack the object.
    ann.open_until(form.as_str().expect("a URL"), "app:1.0").await;
    ann.run_script("manifests.value = manifests.value.replace('app:1.0', 'app:1.1')").await;
    ann.click_on("Send").await;
    ann.wait_for_text("main h1", "Request ").await;
    let request = ann.newest_request().await;
    env.api("bob").approve(&request).await;
    env.succeeds(&request).await;
}

async fn restore_with_the_button_of_a_card(ann: &Browser, env: &Environment, workload: &str) {
    ann.open_until(&form(env, "restore", "deploy/checkout"), "app:1.0 → 1.1").await;
    ann.open(workload).await;
    ann.click_on("Versions").await;
    ann.click_on("Send").await;
    ann.click_on("Restore version 1").await;
    ann.wait_for_text("#messages", "Needs 1 approval").await;
}

async fn assert_long_values_show_their_difference(ann: &Browser, env: &Environment) {
    let data = |size: u8| json!({"OPTIONS": format!("{} -Xmx{size}g", "-Dsome.option ".repeat(9))});
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "jvm"}, "data": data(2)});
    env.cluster.create(object).await.expect("a ConfigMap");
    let versions = form(env, "restore", "cm/jvm");
    ann.open_until(&versions, "since").await;
    let change = json!({"data": data(4)});
    env.cluster.patch_as_someone_else("v1", "ConfigMap", "jvm", change).await.expect("a change");
    ann.open_until(&versions, "-Xmx2g → …").await;
    ann.wait_for_text("main table", "-Xmx4g").await;
}

async fn assert_forms_show_what_they_need(ann: &Browser, env: &Environment) {
    for (command, fields) in [
        ("set-resources", ["requests", "limits"]),
        ("cruise-control-add-brokers", ["target", "brokers"]),
        ("helm-install", ["version", "values"]),
    ] {
        ann.open(&url(env, &format!("/commands/{command}"))).await;
        for name in fields {
            let field = ann.find(&format!("main [name={name}]")).await;
            assert!(field.is_displayed().await.expect("a field"), "{command} hides {name}");
        }
    }
    ann.find("[name=values]:valid").await;
}

fn form(env: &Environment, command: &str, target: &str) -> String {
    url(env, &format!("/commands/{command}?target={target}&cluster=test&namespace={}", env.cluster.namespace))
}

#[tokio::test]
async fn somebody_on_call_sees_what_is_wrong_and_takes_back_what_they_have_set() {
    let Some(ann) = Browser::start(DESKTOP).await else { return };
    // This Prometheus closes each connection.
    let prometheus = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!("http://{}", prometheus.local_addr().expect("an address"));
    tokio::spawn(async move { while prometheus.accept().await.is_ok() {} });
    let env = Environment::new().await.expect("an environment");
    let config = format!("{}{}", env.prometheus_cluster_config(&address), hook::CONFIG);
    let env = env.with_more_config(config).expect("a configuration");
    env.write_rules("").expect("rules");
    fs::write(env.folder().join("policy.toml"), hook::unattended()).expect("a policy");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let env = env.start_replicas(1).await.expect("a replica");
    ann.sign_in(&env.replicas[0].base, "ann").await;
    env.write_rules("rule {").expect("rules");

    cancel_one_of_two_maintenances(&ann, &env).await;
    accept_a_finding_and_take_it_back(&ann, &env).await;
    assert_a_single_pod_solves_nothing(&ann, &env).await;
    ann.open_until(&url(&env, "/"), "measured: reading the data has failed").await;
    ann.open_until(&url(&env, "/rules"), "The rule files have errors").await;
    ann.wait_for_text("main pre", "test.heal").await;
    watch_a_drill(&ann, &env).await;
    ann.close().await;
}

async fn cancel_one_of_two_maintenances(ann: &Browser, env: &Environment) {
    for (start, why) in [("in 2h", "disks"), ("in 5h", "kernel")] {
        ann.send_command(&format!("maintenance 1h --at '{start}' -c test --why {why}")).await;
    }
    ann.open_until(&url(env, "/calendar"), "disks").await;
    ann.open_until(&url(env, "/calendar"), "kernel").await;
    ann.click_on("Cancel").await;
    ann.find("[name=end]:checked").await;
    ann.screenshot("cancel-maintenance.png").await;
    ann.click_on("Send").await;
    ann.wait_for_text("#messages", "is cancelled").await;
    ann.open(&url(env, "/calendar")).await;
    let left = ann.text_of("#live").await;
    assert!(left.contains("disks") && !left.contains("kernel"), "{left}");
}

/// Runs the check of replicas when the inventory has a change of `checkout`, and opens its findings.
async fn inspect(ann: &Browser, env: &Environment, has_change: fn(&ObjectDetails) -> bool) {
    let (namespace, name) = (Some(env.cluster.namespace.clone()), Some("checkout".into()));
    let filter = InventoryFilter { namespace, name, limit: 10, ..InventoryFilter::default() };
    wait::until("the change in the inventory", || async {
        env.ledger.inventory().list(&filter).await.ok()?.into_iter().find(|one| has_change(&one.details))
    })
    .await;
    let key = uuid::Uuid::new_v4().to_string();
    env.api("ann").ask_until_accepted(&key, "inspect test --only replicas").await;
    ann.open(&url(env, "/inspections/test")).await;
}

async fn accept_a_finding_and_take_it_back(ann: &Browser, env: &Environment) {
    let spec = json!({"selector": {"app": "checkout"}, "ports": [{"port": 80}]});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "checkout"}, "spec": spec});
    env.cluster.create(service).await.expect("a Service");
    inspect(ann, env, |details| details.service.is_some()).await;
    ann.click("a[aria-label='Accept checkout']").await;
    ann.type_into("main [name=why]", "it moves soon").await;
    ann.click_on("Send").await;
    open_findings_after(ann, "Accepted until", env).await;
    ann.click("a[aria-label='Take back the acceptance of checkout']").await;
    ann.click_on("Send").await;
    open_findings_after(ann, "No longer accepted", env).await;
    ann.find("a[aria-label='Accept checkout']").await;
    ann.open_until(&url(env, "/audit"), "ann took back the acceptance of a finding").await;
}

async fn open_findings_after(ann: &Browser, answer: &str, env: &Environment) {
    ann.wait_for_text("main", answer).await;
    ann.open(&url(env, "/inspections/test")).await;
}

async fn assert_a_single_pod_solves_nothing(ann: &Browser, env: &Environment) {
    let one = json!({"spec": {"replicas": 1}});
    env.cluster.patch_as_someone_else("apps/v1", "Deployment", "checkout", one).await.expect("a change");
    inspect(ann, env, |details| details.template.is_some() && details.desired == Some(1)).await;
    ann.wait_for_text("section[aria-label='Services with a single pod']", "checkout").await;
    let solved =
        "return document.querySelector('[aria-label=Solved]')?.textContent.includes('checkout') ?? false";
    assert_eq!(ann.run_script(solved).await, false);
}

async fn watch_a_drill(ann: &Browser, env: &Environment) {
    ann.open(&url(env, "/drills")).await;
    ann.click_on("Start a drill").await;
    ann.click("[name=fault] option[value=crash-loop]").await;
    ann.type_into("[name=target]", "deploy/checkout").await;
    ann.type_into("[name=namespace]", &env.cluster.namespace).await;
    ann.click_on("Send").await;
    ann.wait_for_text("main h1", "Request ").await;
    let drill = ann.newest_request().await;
    ann.open_until(&url(env, &format!("/drills/{drill}")), "Running").await;
    env.api("ann").cancel(&drill).await.expect("an answer");
    ann.wait_for_text("#live", "Cancelled").await;
}
