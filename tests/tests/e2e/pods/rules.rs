//! The shipped rules and `cpu-burst` help pods that run.

use super::{IMAGES, Shop, container, service};
use jiff::Timestamp;
use serde_json::{Value, json};
use standins::wait;
use tests::hook::{self, Hook};

pub(super) fn with_limit(mut workload: Value, resource: &str, limit: &str) -> Value {
    container(&mut workload)["resources"] =
        json!({"requests": {"cpu": "10m", "memory": "8Mi"}, "limits": {resource: limit}});
    workload
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crashing_release_is_rolled_back_and_a_killed_container_gets_more_memory() {
    let workloads = [service("web", &[]), with_limit(service("cache", &[]), "memory", "12Mi")];
    let Some(shop) = Shop::open(&workloads, 0).await else { return };
    shop.env.cluster.ready("Deployment", "web", 1).await;
    shop.release("web", "crash").await;

    let fix = shop.accept_proposal("cache").await;
    assert_eq!(fix["state"], "succeeded", "{fix:#}");
    assert_eq!(shop.container("cache").await["resources"]["limits"]["memory"], "32Mi");
    let fix = shop.accept_proposal("web").await;
    assert_eq!(fix["state"], "succeeded", "{fix:#}");
    assert_eq!(shop.container("web").await["image"], format!("{IMAGES}:1.0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_service_gets_a_burst_and_then_a_higher_limit() {
    let Some(shop) = Shop::open(&[with_limit(service("web", &[("WORK_MS", "10")]), "cpu", "40m")], 0).await
    else {
        return;
    };
    let cluster = &shop.env.cluster;
    cluster.ready("Deployment", "web", 1).await;
    let pod = cluster.names("v1", "Pod").await.expect("the pods").remove(0);
    let limit = async || {
        cluster.get("v1", "Pod", &pod).await["status"]["containerStatuses"][0]["resources"]["limits"]["cpu"]
            .take()
    };
    let burst = shop.change("cpu-burst deploy/web --container app --cpu 500m").await;
    wait::until("a higher limit in the running container", async || (limit().await != "40m").then_some(()))
        .await;
    shop.env.api("ann").cancel(&burst).await.expect("an early end");
    shop.end(&burst).await;
    wait::until("the previous limit", async || (limit().await == "40m").then_some(())).await;

    let periods =
        |kind| format!(r#"increase(container_cpu_cfs_{kind}_total{{pod="{pod}",container="app"}}[1m])"#);
    shop.monitoring.until(&format!("{} / {} > 0.5", periods("throttled_periods"), periods("periods"))).await;
    let labels = json!({"alertname": "Slow", "severity": "warning", "namespace": cluster.namespace, "deployment": "web"});
    let (status, answer) = Hook::new(&shop.env.replicas[0].base)
        .tell(&[hook::alert(labels, Timestamp::now(), None)])
        .await
        .expect("an answer");
    assert!(status.is_success(), "{answer}");
    let fix = shop.accept_proposal("web").await;
    assert_eq!(fix["state"], "succeeded", "{fix:#}");
    assert_ne!(shop.container("web").await["resources"]["limits"]["cpu"], "40m");
}
