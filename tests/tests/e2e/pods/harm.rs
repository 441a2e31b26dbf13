//! No rule proposes harm to pods that run.

use super::rules::with_limit;
use super::{IMAGES, Shop, real_node, service};
use jiff::Timestamp;
use ledger::RequestFilter;
use model::incident::{Cause, End, Handling, Incident};
use model::{RequestState, Target};
use serde_json::{Value, json};
use standins::{http, wait};
use std::time::Duration;
use tests::hook::{self, Hook};

impl Shop {
    /// Reports the same critical alert about some workloads, in one message.
    async fn report_about(&self, alert: &str, names: &[&str]) {
        let (namespace, now) = (&self.env.cluster.namespace, Timestamp::now());
        let alerts = Vec::from_iter(names.iter().map(|name| {
            let labels =
                json!({"alertname": alert, "severity": "critical", "namespace": namespace, "deployment": name});
            hook::alert(labels, now, None)
        }));
        let (status, answer) = Hook::new(&self.env.replicas[0].base).tell(&alerts).await.expect("an answer");
        assert!(status.is_success(), "{answer}");
    }

    async fn handled(
        &self,
        name: &str,
        is_wanted: impl Fn(&Incident, &Handling) -> bool,
    ) -> (Incident, Handling) {
        let place = format!("{}/Deployment {name}", self.env.cluster.namespace);
        wait::until(&format!("a decision about {name}"), || async {
            let all = self.env.ledger.incidents().list(false, 200).await.ok()?;
            all.into_iter()
                .find(|(incident, handling)| incident.group.place() == place && is_wanted(incident, handling))
        })
        .await
    }

    /// Returns the states of the rollbacks in the test's namespace.
    async fn rollbacks(&self) -> Vec<RequestState> {
        let (namespace, action) = (Some(self.env.cluster.namespace.clone()), Some("rollback".into()));
        let filter = RequestFilter { namespace, action, limit: 20, ..RequestFilter::default() };
        let all = self.env.ledger.requests().list(&filter).await.expect("the requests");
        all.into_iter().map(|request| request.state).collect()
    }

    /// Makes the only pod of the namespace outgrow its memory limit.
    async fn leak(&self) {
        let cluster = &self.env.cluster;
        let only = async || cluster.names("v1", "Pod").await.ok().filter(|all| all.len() == 1)?.pop();
        let name = wait::until("a single pod", only).await;
        if real_node().is_none() {
            let patch = json!({"metadata": {"annotations": {"practice.petrel.dev/behaviour": "leak"}}});
            return cluster.patch_as_someone_else("v1", "Pod", &name, patch).await.expect("a leak");
        }
        wait::until("the kill", || async {
            let pod: Value = cluster.get("v1", "Pod", &name).await;
            if pod["status"].to_string().contains("OOMKilled") {
                return Some(());
            }
            let url = format!("http://{}:8080/leak", pod["status"]["podIP"].as_str()?);
            // The service dies before it answers.
            let _ = http::client().get(url).timeout(Duration::from_secs(5)).send().await;
            None
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_leads_back_to_a_release_that_petrel_undoes() {
    let Some(shop) = Shop::open(&[service("web", &[])], 0).await else { return };
    shop.env.cluster.ready("Deployment", "web", 1).await;
    let id = shop.change(&format!("set-image deploy/web app={IMAGES}:crash")).await;
    let is_released =
        async || (shop.container("web").await["image"] != format!("{IMAGES}:1.0")).then_some(());
    let has_ended =
        async || shop.env.api("ann").request(&id).await.ok().filter(|one| one["done"] == true).map(drop);
    wait::until("the release", || async { is_released().await.or(has_ended().await) }).await;
    shop.report_about("KubePodCrashLooping", &["web"]).await;
    let request = shop.end(&id).await;
    assert_eq!(request["state"], "rolled_back", "{request:#}");

    let ended = Timestamp::now();
    shop.handled("web", |incident, handling| {
        incident.end.is_some()
            || handling.diagnosis.as_ref().is_some_and(|last| last.at > ended || last.cause.is_none())
                && handling.note.as_ref().is_some_and(|note| !note.contains("waits"))
    })
    .await;
    assert_eq!(shop.rollbacks().await, []);
    let target = Target::new("measured", Some(&shop.env.cluster.namespace), "Deployment", "web");
    wait::until("no button to roll back", || async {
        (!shop.env.ledger.inventory().release_history(&target).await.ok()?.can_go_back()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leak_that_outgrows_its_new_limit_continues_its_story() {
    let Some(shop) = Shop::open(&[with_limit(service("cache", &[]), "memory", "12Mi")], 0).await else {
        return;
    };
    let fix = shop.accept_proposal("cache").await;
    assert_eq!(fix["state"], "succeeded", "{fix:#}");
    let (healed, _) =
        shop.incident("cache", |incident| matches!(incident.end, Some(End::Healed { .. }))).await;
    shop.leak().await;
    let (_, handling) = shop.handled("cache", |_, handling| handling.relapse.is_some()).await;
    assert_eq!(handling.last_cause().map(Cause::word), Some("memory-limit"));
    assert_eq!(handling.relapse.map(|relapse| relapse.incident), Some(healed.id));
    assert_eq!(shop.rollbacks().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_release_gets_no_blame_for_the_alert_of_all_its_neighbours() {
    let names = ["web", "cart", "search"];
    let Some(shop) = Shop::open(&names.map(|name| service(name, &[])), 0).await else { return };
    let cluster = &shop.env.cluster;
    for name in names {
        cluster.ready("Deployment", name, 1).await;
    }
    shop.release("web", "2.0").await;
    wait::until("the end of the rollout", || async {
        let web = cluster.get("apps/v1", "Deployment", "web").await;
        let is_observed = web["status"]["observedGeneration"] == web["metadata"]["generation"];
        let counts = ["replicas", "updatedReplicas", "readyReplicas"];
        (is_observed && counts.into_iter().all(|count| web["status"][count] == 1)).then_some(())
    })
    .await;
    shop.report_about("TargetDown", &names).await;
    let (incident, handling) =
        shop.handled("web", |_, handling| handling.note.is_some() || handling.request.is_some()).await;
    assert_eq!((handling.cause().and_then(Cause::own_change), incident.healings.len()), (None, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_ends_with_its_workload_although_an_alert_still_fires() {
    let Some(shop) = Shop::open(&[service("web", &[])], 0).await else { return };
    shop.env.cluster.ready("Deployment", "web", 1).await;
    shop.release("web", "crash").await;
    let has = async |state: RequestState| (shop.rollbacks().await.last() == Some(&state)).then_some(());
    wait::until("the proposal", || has(RequestState::Awaiting)).await;
    shop.report_about("KubePodCrashLooping", &["web"]).await;
    shop.incident("web", |incident| incident.names.contains("KubePodCrashLooping")).await;
    shop.env.cluster.delete("apps/v1", "Deployment", "web").await.expect("a deletion");
    wait::until("its withdrawal", || has(RequestState::Cancelled)).await;
}
