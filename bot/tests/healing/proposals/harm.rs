//! Tests that no rule proposes harm, and that a card says why a rule waits.

use super::{CRASHING, HEALTHY, Scene};
use crate::environment::report;
use heal::react::reconciler::reconcile;
use jiff::Timestamp;
use ledger::{RunWait, testing::eventually};
use model::incident::{Cause, End, HealingResult, Incident};
use model::{Fence, Outcome, Request, RequestState};
use serde_json::{Value, json};
use std::time::Duration;

const OWN_ROLLBACK: &str =
    r#"on alert "KubePodCrashLooping" { then [ rollback(workload) ] verify within 5m { alert resolved } }"#;
const KILLED: (&str, &str) = ("OOMKilled", "warning");

impl Scene {
    async fn state_of(&self, request: &Request) -> RequestState {
        self.requests().await.into_iter().find(|one| one.id == request.id).unwrap().state
    }

    /// Starts the run of a person's request, as a runner would.
    async fn start_run(&self, line: &str) -> Fence {
        self.env.reply("ann", &format!("{line} -n shop -c prod-eu")).await;
        self.say(&format!("approve {} prod-eu", self.requests().await[0].id)).await;
        let runs = self.env.app.ledger.runs();
        runs.claim_runs("w", Duration::from_secs(60), 1, self.now.get()).await.unwrap().remove(0).fence
    }

    /// Creates the Deployment `cache`, whose first pod is killed at its memory limit.
    async fn create_cache(&self) {
        let (labels, resources) = (json!({"app": "cache"}), json!({"limits": {"memory": "12Mi"}}));
        let pod = json!({"containers": [{"name": "app", "image": HEALTHY, "resources": resources}]});
        self.env.apply(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cache", "namespace": "shop"},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
        }));
        self.cache_pod("OOMKilled").await;
    }

    /// Waits until `cache` has only one pod, whose status contains a text.
    async fn cache_pod(&self, status: &str) -> Value {
        let cluster = self.env.app.clusters.get("prod-eu").unwrap();
        eventually(status, async || {
            let mut pods = cluster.list("v1", "Pod", Some("shop"), Some("app=cache"), None, 9).await.unwrap();
            pods.pop().filter(|pod| pods.is_empty() && pod["status"].to_string().contains(status))
        })
        .await
    }

    async fn leak(&self) {
        let name = self.cache_pod(r#""ready":true"#).await["metadata"]["name"].take();
        let mut pod = self.env.object("v1", "Pod", name.as_str().unwrap());
        pod["metadata"]["annotations"]["practice.petrel.dev/behaviour"] = "leak".into();
        self.env.apply(pod);
        self.cache_pod("OOMKilled").await;
    }

    /// Approves the proposal of this limit for `cache`, and carries it out.
    async fn accept_limit(&self, limit: &str) {
        let fix = self.proposal("cache", "set-resources").await;
        assert!(fix.ask.line.contains(limit), "{}", fix.ask.line);
        self.approve(&fix).await;
        let mut cache = self.env.object("apps/v1", "Deployment", "cache");
        cache["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["memory"] = limit.into();
        self.env.apply(cache);
        self.cache_pod(r#""ready":true"#).await;
    }

    /// Ends the alert about the kill, and waits until the rule counts a success.
    async fn recover(&self, began: Timestamp) -> Incident {
        self.report(KILLED, "cache", "resolved", began).await;
        eventually("a verified fix", async || {
            let (incident, _) = self.reconciled("cache").await;
            let has_helped = incident.healings[0].result == Some(HealingResult::Effective);
            if has_helped { Ok(incident) } else { Err(incident) }
        })
        .await
    }

    async fn escalated(&self, workload: &str) -> Incident {
        eventually("an escalation", async || {
            self.advance(60);
            let (incident, handling) = self.reconciled(workload).await;
            if incident.escalated.is_some() { Ok(incident) } else { Err(handling) }
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_bad_release_replaces_the_proposal_by_one_that_skips_the_first() {
    let scene = Scene::new("harm_two_releases", "").await;
    scene.release("checkout", CRASHING).await;
    scene.warn("KubePodCrashLooping", "checkout").await;
    let first = scene.proposal("checkout", "rollback").await;
    scene.release("checkout", "registry.example/shop/app:2.1-crash").await;
    scene.warn("CrashLoopBackOff", "checkout").await;
    let second = scene.proposal("checkout", "rollback").await;
    assert_eq!(scene.state_of(&first).await, RequestState::Cancelled);
    let [first, second] = [first, second].map(|request| request.plan.image_change.unwrap());
    assert!(second.old.ends_with("2.1-crash") && second.new == first.new, "{second:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rule_returns_to_a_release_that_was_rolled_back() {
    let scene = Scene::new("harm_rolled_back", OWN_ROLLBACK).await;
    for image in [HEALTHY, CRASHING, HEALTHY] {
        scene.release("checkout", image).await;
    }
    scene.warn("KubePodCrashLooping", "checkout").await;
    scene.card_with("checkout", "revision 3 was itself rolled back").await;
    assert!(scene.requests().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rule_starts_while_a_request_is_at_work_and_none_blames_its_undone_release() {
    let scene = Scene::new("harm_held", "").await;
    scene.release("checkout", HEALTHY).await;
    // Kubernetes records the age of a revision in whole seconds.
    scene.env.shop.practice.clock().advance(Duration::from_secs(1));
    let fence = scene.start_run(&format!("set-image deploy/checkout checkout={CRASHING}")).await;
    scene.release("checkout", CRASHING).await;
    scene.warn("KubePodCrashLooping", "checkout").await;
    scene.card_with("checkout", "rule \"petrel/rollback\" waits: a request rolls out").await;

    scene.release("checkout", HEALTHY).await;
    let outcome = Outcome::nothing_done(model::outcome::Reason::ChangedInOutage, None);
    scene.env.app.ledger.runs().end_run(&fence, &outcome, scene.advance(1)).await.unwrap();
    let (incident, handling) = scene.reconciled("checkout").await;
    assert_eq!((incident.healings.len(), handling.cause()), (0, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_waits_for_its_end_holds_back_no_rule() {
    let scene = Scene::new("harm_waiting_layer", "").await;
    let (fence, now) = (scene.start_run("scale deploy/checkout 5 --for 1h").await, scene.now.get());
    let wait =
        RunWait { frees_target: true, ..RunWait::new("its end", now, now + Duration::from_secs(3600)) };
    scene.env.app.ledger.runs().pause_run(&fence, &wait, now).await.unwrap();
    scene.release("checkout", CRASHING).await;
    scene.warn("KubePodCrashLooping", "checkout").await;
    scene.proposal("checkout", "rollback").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_rule_starts_while_argo_analyses_a_release() {
    const ROLLOUT: &str = "argoproj.io/v1alpha1";
    const ANALYSIS: &str = "practice.petrel.dev/analysis";
    let rule = r#"on alert "KubePodCrashLooping" { then [ scale(workload, replicas: 5) ] }"#;
    let scene = Scene::new("harm_analysis", rule).await;
    let env = &scene.env;
    simulator::definitions(simulator::Product::ArgoRollouts).into_iter().for_each(|one| env.apply(one));
    env.settled().await;
    let apply = async |image: &str, annotations: Value| {
        let (labels, pod) = (json!({"app": "web"}), json!({"containers": [{"name": "app", "image": image}]}));
        env.apply(json!({
            "apiVersion": ROLLOUT, "kind": "Rollout",
            "metadata": {"name": "web", "namespace": "shop", "annotations": annotations},
            "spec": {
                "replicas": 1, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": pod},
                "strategy": {"canary": {"steps": [{"setWeight": 100}, {"analysis": {}}]}},
            },
        }));
        env.settled().await;
    };
    let is_analysed = || {
        env.object(ROLLOUT, "Rollout", "web")["status"]["canary"]["currentStepAnalysisRunStatus"]["status"]
            == "Running"
    };
    let reconciled = async || {
        let only = async || env.app.ledger.incidents().list(true, 1).await.unwrap().remove(0);
        let (healer, incident, now) = (env.app.healer.clone(), only().await, scene.advance(1));
        tokio::spawn(async move { reconcile(&healer, incident, now).await }).await.unwrap().unwrap();
        only().await
    };
    for image in ["registry.example/shop/app:1.0", HEALTHY] {
        apply(image, json!({ANALYSIS: "running"})).await;
    }
    eventually("the analysis", async || is_analysed()).await;
    let labels = json!({"alertname": "KubePodCrashLooping", "cluster": "prod-eu", "namespace": "shop", "rollout": "web"});
    let now = scene.advance(1);
    report(&env.app, json!([{"status": "firing", "startsAt": now, "labels": labels}]), now).await;
    let (incident, handling) = reconciled().await;
    assert!(incident.healings.is_empty(), "{incident:?}");
    assert!(handling.note.as_ref().is_some_and(|note| note.contains("an analysis of Argo")), "{handling:?}");

    let mut web = env.object(ROLLOUT, "Rollout", "web");
    web["metadata"]["annotations"].as_object_mut().unwrap().remove(ANALYSIS);
    env.apply(web);
    eventually("the end of the analysis", async || !is_analysed()).await;
    assert_eq!(reconciled().await.0.healings.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leak_gets_more_memory_twice_and_then_a_person() {
    let scene = Scene::new("harm_leak", "").await;
    scene.create_cache().await;
    let mut earlier = None;
    for limit in ["32Mi", "48Mi"] {
        let began = scene.advance(1);
        scene.report(KILLED, "cache", "firing", began).await;
        scene.accept_limit(limit).await;
        let incident = scene.recover(began).await;
        assert!(matches!(incident.end, Some(End::Healed { .. })), "{incident:?}");
        assert_eq!(scene.reconciled("cache").await.1.relapse.map(|relapse| relapse.incident), earlier);
        earlier = Some(incident.id);
        scene.advance(360);
        scene.leak().await;
    }
    scene.report(KILLED, "cache", "firing", scene.advance(1)).await;
    assert_eq!(scene.escalated("cache").await.healings, []);
    assert!(scene.card("cache").await.1.contains("The problem is back"));
    let figures = scene.env.app.ledger.incidents().rule_figures(Timestamp::UNIX_EPOCH).await.unwrap();
    assert_eq!(Vec::from_iter(figures.iter().map(|one| (one.healed, one.ineffective))), [(0, 2)]);
    assert_eq!(scene.requests().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_has_not_helped_if_its_cause_returns_before_the_end_of_the_incident() {
    let scene = Scene::new("harm_quick_leak", "").await;
    scene.create_cache().await;
    let began = scene.advance(1);
    scene.report(KILLED, "cache", "firing", began).await;
    scene.accept_limit("32Mi").await;
    scene.warn("KubePodCrashLooping", "cache").await;
    assert_eq!(scene.recover(began).await.end, None);
    scene.leak().await;
    scene.report(KILLED, "cache", "firing", scene.advance(1)).await;
    let results = Vec::from_iter(scene.escalated("cache").await.healings.into_iter().map(|fix| fix.result));
    assert_eq!(results, [Some(HealingResult::Ineffective)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_gets_no_blame_for_an_alert_that_its_neighbours_share() {
    let scene = Scene::new("harm_neighbours", "").await;
    let names = ["a", "b", "c", "d", "e", "f"];
    names.iter().chain(&["alone"]).for_each(|name| scene.create(name));
    scene.env.settled().await;
    for name in ["a", "alone"] {
        scene.release(name, HEALTHY).await;
    }
    let began = scene.advance(1);
    for name in names {
        scene.report(("TargetDown", "critical"), name, "firing", began).await;
    }
    for _ in 0..3 {
        let (incident, handling) = scene.reconciled("a").await;
        assert_eq!((handling.cause().map(Cause::word), incident.healings.len()), (None, 0));
        scene.advance(60);
    }
    scene.report(("TargetDown", "critical"), "alone", "firing", scene.advance(1)).await;
    scene.proposal("alone", "rollback").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_is_withdrawn_when_its_object_is_gone() {
    let scene = Scene::new("harm_gone", "").await;
    scene.release("checkout", CRASHING).await;
    scene.warn("KubePodCrashLooping", "checkout").await;
    let proposal = scene.proposal("checkout", "rollback").await;
    scene.env.delete("apps/v1", "Deployment", Some("shop"), "checkout");
    scene.env.settled().await;
    let (incident, handling) = scene.reconciled("checkout").await;
    assert_eq!(scene.state_of(&proposal).await, RequestState::Cancelled);
    assert_eq!((incident.healings.len(), handling.execution), (1, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_card_says_why_the_rollback_of_an_own_rule_needs_an_approval() {
    let scene = Scene::new("harm_ready_pods", OWN_ROLLBACK).await;
    scene.release("checkout", HEALTHY).await;
    scene.warn("KubePodCrashLooping", "checkout").await;
    scene.card_with("checkout", "other pods run the current release").await;
}
