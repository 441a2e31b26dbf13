//! Tests the charts on the page of a workload and on cards.

use super::driver::{Browser, DARK_PHONE};
use super::url;
use jiff::Timestamp;
use serde_json::json;
use std::fmt::Write;
use tests::environment::Environment;
use tests::hook::{self, Hook};
use tests::prometheus::Prometheus;

const CPU: &str = "figure[data-chart*='usage.json'][data-chart*='metric=cpu']";
const ON_CARD: &str = "article figure";
/// This zone is 5:45 hours ahead of UTC, so its minutes differ too.
const ZONE: &str = "Asia/Katmandu";

#[tokio::test(flavor = "multi_thread")]
async fn charts_fit_a_phone_name_their_peak_in_local_time_and_show_the_value_under_the_pointer() {
    let Some(browser) = Browser::start(DARK_PHONE).await.filter(|_| Prometheus::is_installed()) else {
        return;
    };
    let env = Environment::new().await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let namespace = env.cluster.namespace.clone();
    let prometheus = Prometheus::with_past(&past(&namespace)).await.expect("a prometheus");
    let intake = hook::CONFIG.replace(r#"["test"]"#, r#"["measured"]"#);
    let config = env.prometheus_cluster_config(&prometheus.url) + &intake;
    env.write_rules("").expect("rules");
    let env =
        env.with_more_config(config).expect("a configuration").start_replicas(1).await.expect("a replica");
    browser.set_time_zone(ZONE).await;
    browser.sign_in(&env.replicas[0].base, "ann").await;

    browser.open(&url(&env, &format!("/clusters/measured/{namespace}/deployment/checkout#usage"))).await;
    assert_chart(&browser, CPU, "usage", 2).await;
    browser.wait_for_text("main", "There are no samples of memory").await;
    browser.assert_accessible("the charts of a workload").await;

    open_an_incident_through_search(&browser, &env).await;
    assert_chart(&browser, ON_CARD, "value", 7).await;
    browser.wait_for_text(ON_CARD, "Deployment checkout: replicas").await;
    browser.screenshot("incident-phone-dark.png").await;
    browser.close().await;
}

/// Returns the metrics of a workload that has 7 replicas and uses 2 cores.
fn past(namespace: &str) -> String {
    let (mut past, now) = (String::new(), Timestamp::now().as_second());
    let times = (now - 7 * 3600..now + 3600).step_by(60);
    let pod = format!(r#"namespace="{namespace}",pod="checkout-7d9f8c5b4-x2k4q",container="app""#);
    for (count, at) in times.clone().enumerate() {
        let _ = writeln!(past, "container_cpu_usage_seconds_total{{{pod}}} {} {at}", 120 * count);
    }
    for at in times {
        let _ = writeln!(
            past,
            r#"kube_deployment_spec_replicas{{namespace="{namespace}",deployment="checkout"}} 7 {at}"#
        );
    }
    past
}

async fn open_an_incident_through_search(browser: &Browser, env: &Environment) {
    let labels = json!({
        "alertname": "KubeHpaMaxedOut", "cluster": "measured", "namespace": env.cluster.namespace,
        "deployment": "checkout",
    });
    let mut alert = hook::alert(labels, Timestamp::now(), None);
    alert["annotations"]["summary"] = json!("No room for more pods");
    Hook::new(&env.replicas[0].base).tell(&[alert]).await.expect("an alert");
    browser.open_until(&url(env, "/search?q=room+more+pods"), "runs at its maximum of replicas").await;
    browser.click("main a[href^='/incidents/']").await;
}

/// Checks the chart of a constant value.
async fn assert_chart(browser: &Browser, css: &str, label: &str, value: u32) {
    let figure = format!(r#"const figure = document.querySelector("{css}");"#);
    let is_drawn = format!("{figure} figure.scrollIntoView(); return !!figure.querySelector('canvas')");
    browser.wait_for_script("the chart", &is_drawn).await;
    browser.wait_for_text(&format!("{css} figcaption"), &format!("peak {value},")).await;

    // Point at the newest sample, which is from the last hour.
    let point = format!(
        r#"{figure}
           const over = figure.querySelector(".u-over"), box = over.getBoundingClientRect();
           const at = {{clientX: box.right - 2, clientY: box.top + 20, bubbles: true}};
           for (const kind of ["mouseenter", "mousemove"]) over.dispatchEvent(new MouseEvent(kind, at));
           const legend = figure.querySelector(".u-legend").textContent;
           const clock = (ago) => new Date(Date.now() - ago * 60000)
               .toLocaleTimeString([], {{hour: "2-digit", minute: "2-digit", timeZone: "{ZONE}"}});
           const isRecent = Array.from({{length: 60}}, (_, ago) => clock(ago)).some((time) => legend.includes(time));
           return isRecent && legend.endsWith("{label}{value}")"#
    );
    browser.wait_for_script("the local time and the value under the pointer", &point).await;
    let fits = browser.run_script("return document.documentElement.scrollWidth <= innerWidth").await;
    assert_eq!(fits, true);
}
