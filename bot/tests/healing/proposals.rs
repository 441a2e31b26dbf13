//! Tests which alert gets the proposal of a shipped rule, and what keeps a proposal away.

mod harm;

use super::{folder_with_rule, heal_config};
use crate::environment::{self, Environment, POLICY, Shop, actor, report};
use app::cards::{Card, draw, incident};
use app::commands::answer::{IncomingCommand, answer_command};
use heal::react::reconciler::reconcile;
use heal::rules::Pack;
use jiff::{SignedDuration, Timestamp};
use ledger::{ChatEvent, RequestFilter, testing::eventually};
use model::incident::{Handling, Incident};
use model::{Outcome, Request, RequestId, RequestState};
use serde_json::json;
use std::cell::Cell;
use std::time::Duration;
use tempfile::TempDir;

const HEALTHY: &str = "registry.example/shop/app:2.0";
const CRASHING: &str = "registry.example/shop/app:2.0-crash";

/// A shop with the shipped rules and a simulated clock.
struct Scene {
    env: Environment,
    now: Cell<Timestamp>,
    _rules: TempDir,
}

impl Scene {
    async fn new(name: &str, own_rules: &str) -> Scene {
        let (shop, rules) = (Shop::start().await, folder_with_rule(own_rules));
        let config = format!("{}pack = true\n{}", heal_config(rules.path()), shop.config());
        let app = environment::app(environment::ledger(name).await, &config, POLICY);
        app.healer.rules.reload().unwrap();
        Scene { env: Environment { app, shop }, now: Timestamp::now().into(), _rules: rules }
    }

    fn advance(&self, seconds: i64) -> Timestamp {
        self.now.update(|now| now.max(Timestamp::now()) + SignedDuration::from_secs(seconds));
        self.now.get()
    }

    fn create(&self, name: &str) {
        let labels = json!({"app": name});
        let pod = json!({"containers": [{"name": "app", "image": "registry.example/shop/app:1.0"}]});
        self.env.apply(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
        }));
    }

    async fn release(&self, name: &str, image: &str) {
        let mut workload = self.env.object("apps/v1", "Deployment", name);
        workload["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
        self.env.apply(workload);
        if image != CRASHING {
            return self.env.settled().await;
        }
        let cluster = self.env.app.clusters.get("prod-eu").unwrap();
        eventually("a crash", async || {
            let pods = cluster.list("v1", "Pod", Some("shop"), None, None, 99).await.unwrap();
            pods.iter().any(|pod| pod["status"].to_string().contains("CrashLoopBackOff"))
        })
        .await;
    }

    async fn report(&self, (name, severity): (&str, &str), workload: &str, status: &str, began: Timestamp) {
        let labels = json!({"alertname": name, "severity": severity, "cluster": "prod-eu", "namespace": "shop", "deployment": workload});
        let now = self.advance(1);
        let alert = json!({"status": status, "startsAt": began, "endsAt": now, "labels": labels});
        report(&self.env.app, json!([alert]), now).await;
    }

    async fn warn(&self, name: &str, workload: &str) {
        self.report((name, "warning"), workload, "firing", self.advance(0)).await;
    }

    /// Reconciles the newest incident of a workload, and returns it.
    async fn reconciled(&self, workload: &str) -> (Incident, Handling) {
        let newest = async || {
            let all = self.env.app.ledger.incidents().list(false, 99).await.unwrap().into_iter();
            let own = all.filter(|(one, _)| one.group.place() == format!("shop/Deployment {workload}"));
            own.max_by_key(|(one, _)| one.times.detected).unwrap()
        };
        // Planning needs nearly a whole stack in a debug build.
        let (healer, incident, now) = (self.env.app.healer.clone(), newest().await, self.now.get());
        tokio::spawn(async move { reconcile(&healer, incident, now).await }).await.unwrap().unwrap();
        newest().await
    }

    async fn requests(&self) -> Vec<Request> {
        let filter = RequestFilter { limit: 99, ..RequestFilter::default() };
        self.env.app.ledger.requests().list(&filter).await.unwrap()
    }

    /// Returns the proposal that comes within four minutes. A slow machine needs several looks.
    async fn proposal(&self, workload: &str, action: &str) -> Request {
        for _ in 0..4 {
            let (_, handling) = self.reconciled(workload).await;
            let is_it = |one: &Request| Some(one.id) == handling.request && one.ask.action == action;
            let found = self.requests().await.into_iter().find(is_it);
            if let Some(request) = found.filter(|one| one.state == RequestState::Awaiting) {
                return request;
            }
            self.advance(60);
        }
        panic!("no {action} for {workload}: {:?}", self.reconciled(workload).await.1);
    }

    async fn say(&self, text: &str) -> String {
        let (id, actor, now) = (RequestId::new(), &actor("bob"), self.advance(1));
        let incoming =
            IncomingCommand { id, actor, room: None, key: &id.to_string(), text, now, sent_at: None };
        format!("{:?}", answer_command(&self.env.app, incoming).await.unwrap())
    }

    /// Approves a request, and ends its run as a runner would after a success.
    async fn approve(&self, request: &Request) {
        self.say(&format!("approve {} prod-eu", request.id)).await;
        let (app, now) = (&self.env.app, self.now.get());
        let claim =
            app.ledger.runs().claim_runs("w", Duration::from_secs(60), 1, now).await.unwrap().remove(0);
        app.ledger.runs().begin_verify(&claim.fence, now, now).await.unwrap();
        app.ledger.runs().end_run(&claim.fence, &Outcome::SUCCEEDED, now).await.unwrap();
    }

    async fn card(&self, workload: &str) -> (Card, String) {
        let id = self.reconciled(workload).await.0.id;
        let card = incident::incident(&self.env.app, id, false, self.now.get()).await.unwrap().unwrap();
        let text = draw::text(&card, str::to_string);
        (card, text)
    }

    /// Repeats the look at an incident until its card contains a text.
    async fn card_with(&self, workload: &str, expected: &str) -> (Card, String) {
        eventually(expected, async || {
            self.advance(60);
            let (card, text) = self.card(workload).await;
            if text.contains(expected) { Ok((card, text)) } else { Err(text) }
        })
        .await
    }
}

fn why(request: &Request) -> &str {
    request.ask.why.as_deref().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_is_no_cause_of_a_warning_that_shows_no_harm() {
    let scene = Scene::new("proposals_no_harm", "").await;
    scene.release("checkout", HEALTHY).await;
    let began = scene.advance(0);
    scene.warn("CertificateExpiresSoon", "checkout").await;
    let (incident, handling) = scene.reconciled("checkout").await;
    assert_eq!((handling.cause(), incident.healings.len()), (None, 0));

    scene.warn("ManyErrors", "checkout").await;
    let rollback = scene.proposal("checkout", "rollback").await;
    assert!(why(&rollback).contains("ManyErrors"), "{}", why(&rollback));
    scene
        .report(("ManyErrors", "warning"), "checkout", "resolved", began + SignedDuration::from_mins(1))
        .await;
    scene.reconciled("checkout").await;
    assert!(scene.requests().await.iter().all(|one| one.state == RequestState::Cancelled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_answers_the_crash_and_not_an_older_warning() {
    // A copy also answers alerts that are older than the installation.
    let scene = Scene::new("proposals_standing", &Pack::only(&["rollback".into()]).unwrap().text()).await;
    let earlier = scene.advance(0) - SignedDuration::from_mins(3);
    scene.report(("TargetDown", "warning"), "checkout", "firing", earlier).await;
    scene.release("checkout", CRASHING).await;
    assert_eq!(scene.reconciled("checkout").await.0.healings, []);
    scene.warn("KubePodCrashLooping", "checkout").await;
    let rollback = scene.proposal("checkout", "rollback").await;
    assert!(why(&rollback).contains("KubePodCrashLooping at"), "{}", why(&rollback));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_outage_waits_neither_for_a_verification_nor_for_an_approval() {
    for (is_approved, severity) in [(true, "critical"), (false, "warning")] {
        let scene = Scene::new(&format!("proposals_outage_{severity}"), "").await;
        scene.warn("KubeHpaMaxedOut", "frontend").await;
        let first = scene.proposal("frontend", "hpa").await;
        if is_approved {
            scene.approve(&first).await;
            assert!(scene.card("frontend").await.1.contains("waiting for the alerts to end"));
        }
        scene.release("frontend", CRASHING).await;
        scene.report(("KubePodCrashLooping", severity), "frontend", "firing", scene.advance(1)).await;
        scene.proposal("frontend", "rollback").await;
        let (card, text) = scene.card("frontend").await;
        assert!(card.cause.is_some_and(|cause| cause.contains("Release 2 with the image")), "{text}");
        assert_eq!(
            scene.requests().await.iter().filter(|one| one.state == RequestState::Awaiting).count(),
            1
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_more_severe_alert_of_the_same_problem_keeps_the_proposal() {
    let scene = Scene::new("proposals_same_problem", "").await;
    scene.release("checkout", HEALTHY).await;
    scene.warn("ManyErrors", "checkout").await;
    let first = scene.proposal("checkout", "rollback").await;
    scene.report(("CheckoutDown", "critical"), "checkout", "firing", scene.advance(1)).await;
    assert_eq!(scene.proposal("checkout", "rollback").await.id, first.id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_withdrawn_proposal_starts_no_pause_and_uses_up_no_limit() {
    let scene = Scene::new("proposals_withdrawn", "").await;
    // The rule has `limit 2 per 1d`.
    for _ in 0..3 {
        let began = scene.advance(1);
        scene.report(("KubeHpaMaxedOut", "warning"), "frontend", "firing", began).await;
        scene.proposal("frontend", "hpa").await;
        scene.report(("KubeHpaMaxedOut", "warning"), "frontend", "resolved", began).await;
        scene.reconciled("frontend").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_that_wait_use_up_no_hourly_limit() {
    let scene = Scene::new("proposals_many", "").await;
    let names = Vec::from_iter((1..=11).map(|number| format!("app-{number}")));
    names.iter().for_each(|name| scene.create(name));
    scene.env.settled().await;
    let mut reasons = Vec::new();
    for name in &names {
        scene.release(name, HEALTHY).await;
        scene.warn("ManyErrors", name).await;
        reasons.push(scene.proposal(name, "rollback").await.ask.approval_reason.unwrap_or_default());
    }
    assert!(reasons.iter().all(|reason| !reason.contains("automatic fixes")), "{reasons:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_symptom_leads_to_the_incident_of_its_cause_and_says_when_that_has_gone() {
    let own = r#"rule "reconnect" { on any where cause == "service" then [ restart(workload) ] }"#;
    let scene = Scene::new("proposals_symptom", own).await;
    let scale = async |replicas: u32, behaviour: &str| {
        let mut ledger = scene.env.object("apps/v1", "Deployment", "ledger");
        ledger["spec"]["replicas"] = replicas.into();
        ledger["spec"]["strategy"] = json!({"type": "Recreate"});
        ledger["spec"]["template"]["metadata"]["annotations"] =
            json!({"practice.petrel.dev/behaviour": behaviour});
        scene.env.apply(ledger);
    };
    scene.create("ledger");
    scale(2, "unready").await;
    let spec = json!({"selector": {"app": "ledger"}, "ports": [{"port": 80}]});
    let metadata = json!({"name": "ledger", "namespace": "shop"});
    scene.env.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
    let mut checkout = scene.env.object("apps/v1", "Deployment", "checkout");
    checkout["spec"]["template"]["spec"]["containers"][0]["env"] =
        json!([{"name": "URL", "value": "http://ledger"}]);
    scene.env.apply(checkout);
    let has_ready = async |count: u64| {
        let status = || scene.env.object("apps/v1", "Deployment", "ledger")["status"].take();
        let is_reached =
            async || status()["replicas"] == 2 && status()["readyReplicas"].as_u64().unwrap_or(0) == count;
        eventually("the pods of ledger", is_reached).await;
    };
    has_ready(0).await;
    scene.warn("Down", "ledger").await;
    scene.warn("ManyErrors", "checkout").await;
    let cause = scene.reconciled("ledger").await.0.id;
    let (card, text) = scene.card_with("checkout", "has 0 of 2 pods ready").await;
    assert!(text.contains(&format!("`incident {}`", cause.short())), "{text}");
    assert!(text.contains("rule \"reconnect\" waits: this is probably a symptom"), "{text}");
    assert!(card.buttons.iter().any(|button| button.link == Some(format!("/incidents/{cause}"))));

    scale(2, "").await;
    has_ready(2).await;
    let (_, text) = scene.card_with("checkout", "a problem of shop/Deployment ledger, last seen at").await;
    assert!(!text.contains("pods ready"), "{text}");
    // The cause gets a rollback if its first revision has had time to start.
    let proposed = Vec::from_iter(scene.requests().await.into_iter().map(|request| request.ask.line));
    assert!(proposed.iter().all(|line| line.contains("/ledger ")), "{proposed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_names_the_requests_that_follow_it() {
    let rule =
        r#"on alert "Sick" { then [ scale(workload, replicas: +1), notify("ops"), restart(workload) ] }"#;
    let scene = Scene::new("proposals_two_steps", rule).await;
    scene.warn("Sick", "checkout").await;
    scene.proposal("checkout", "scale").await;
    let (_, text) = scene.card("checkout").await;
    assert!(text.contains("Next comes restart, as a separate request"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_in_a_thread_gets_the_whole_command_as_its_answer() {
    let scene =
        Scene::new("proposals_thread", r#"on alert "Sick" { then [ scale(workload, replicas: +1) ] }"#).await;
    for replicas in 5..9 {
        scene.env.reply("ann", &format!("scale deploy/frontend {replicas} -n shop -c prod-eu")).await;
    }
    scene.warn("Sick", "checkout").await;
    let id = scene.proposal("checkout", "scale").await.id.short();
    let thread = (environment::ops(), scene.reconciled("checkout").await.0.id);
    for (typed, verdict) in [("approve", "approve"), ("deny --why \"too risky\"", "deny")] {
        let mut event = ChatEvent::Line { text: typed.into() };
        app::chat::thread::complete(&scene.env.app, &actor("bob"), &thread, &mut event, scene.now.get())
            .await
            .unwrap();
        let ChatEvent::Line { text } = event else { panic!("{event:?}") };
        let answer = scene.say(&text).await;
        assert!(answer.contains(&format!("Nothing was done. You can type:\\n`{verdict} {id}")), "{answer}");
        assert!(!answer.contains("frontend") && !answer.contains("--suggest"), "{answer}");
    }
    assert_eq!(scene.proposal("checkout", "scale").await.id.short(), id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_beside_a_standing_warning_keeps_its_own_severity_cause_and_times() {
    let scene = Scene::new("proposals_episode", "").await;
    let long_ago = scene.advance(0) - SignedDuration::from_hours(72);
    scene.report(("CertificateExpiresSoon", "warning"), "checkout", "firing", long_ago).await;
    let warning = scene.reconciled("checkout").await.0.id;
    scene.release("checkout", CRASHING).await;
    let (crash, began) = (("KubePodCrashLooping", "critical"), scene.advance(1));
    scene.report(crash, "checkout", "firing", began).await;
    let rollback = scene.proposal("checkout", "rollback").await;
    scene.approve(&rollback).await;
    scene.release("checkout", HEALTHY).await;
    scene.report(crash, "checkout", "resolved", began).await;
    scene.card_with("checkout", "Healed").await;

    let (app, outage) = (&scene.env.app, scene.reconciled("checkout").await);
    assert!(outage.0.times.began.duration_since(began).abs() < SignedDuration::from_secs(1));
    let bob = app.gate.who(&actor("bob")).await.unwrap().unwrap();
    let summary = app.story_for(&bob, outage, scene.now.get()).await.unwrap().markdown();
    for part in ["checkout keeps crashing", "severity critical", "Release 2 with the image", "Result: Healed"]
    {
        assert!(summary.contains(part), "{part}: {summary}");
    }
    let (warning, _) = app.ledger.incidents().incident(warning).await.unwrap().unwrap();
    assert_eq!((warning.end, warning.severity.number(), warning.healings.len()), (None, 3, 0));
}
