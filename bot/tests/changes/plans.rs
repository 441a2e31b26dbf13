//! Tests standing plans with a simulated clock.

use crate::browser::Browser;
use crate::draw::phone::assert_fits;
use crate::environment::{self, Environment, ROOM, Shop, served};
use app::commands::reply::Reply;
use app::workers::requests::standing;
use axum::{Json, Router, extract::Form, routing::get};
use bot::serve;
use capacity::plans::PlanFollower;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{Lease, RequestFilter};
use model::{PodPlan, PreviousScaling, Request, RequestId, RequestState};
use serde_json::{Value, json};
use simulator::Product;
use std::collections::HashMap;
use std::f64::consts::TAU;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::time::Duration;
use tokio_util::task::TaskTracker;

const HPA: (&str, &str) = ("autoscaling/v2", "HorizontalPodAutoscaler");
const KEDA: (&str, &str) = ("keda.sh/v1alpha1", "ScaledObject");
const POLICY: &str = r#"
person = [{ name = "ann", identities = ["console:ann"] }]
rule = [{ name = "all", action = "*", decide = "allow" }]
"#;
const SETTINGS: &str = r#"
[watch]
report = "20h"
[console]
person = [{ person = "ann", token_env = "ann" }]
"#;
/// With this number of ready pods, Prometheus answers every query with an error.
const BROKEN: i64 = -1;

/// Starts a Prometheus with three days of a daily wave. The load is 1.1 cores now, 1.7 in 6 hours,
/// and 0.5 in 18 hours. A pod of `checkout` requests 0.25.
async fn prometheus(begun: i64, ready: Arc<AtomicI64>) -> String {
    let range = async move |Form(asked): Form<HashMap<String, String>>| {
        if ready.load(SeqCst) == BROKEN {
            return Json(json!({"status": "error", "errorType": "internal", "error": "broken"}));
        }
        let number = |name: &str| asked[name].parse::<f64>().unwrap() as i64;
        let value = |at: i64| match asked["query"].as_str() {
            query if query.contains("replicas") => ready.load(SeqCst) as f64,
            _ => 1.1 + 0.6 * ((at - begun) as f64 / 86_400.0 * TAU).sin(),
        };
        let moments = (number("start")..=number("end")).step_by(number("step") as usize);
        let moments = moments.filter(|at| *at > begun - 3 * 86_400);
        let points: Vec<Value> = moments.map(|at| json!([at, value(at).to_string()])).collect();
        let result = json!([{"metric": {}, "values": points}]);
        Json(json!({"status": "success", "data": {"resultType": "matrix", "result": result}}))
    };
    let nothing = async || Json(json!({"status": "success", "data": {"resultType": "vector", "result": []}}));
    let router = Router::new().route("/api/v1/query_range", get(range.clone()).post(range));
    served(router.route("/api/v1/query", get(nothing).post(nothing))).await
}

fn hpa() -> Value {
    let target = json!({"type": "Utilization", "averageUtilization": 40});
    json!({"apiVersion": HPA.0, "kind": HPA.1, "metadata": {"name": "checkout", "namespace": "shop"},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "checkout"},
            "minReplicas": 3, "maxReplicas": 20,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]}})
}

struct Planned {
    env: Environment,
    lease: Lease,
    follower: PlanFollower,
    ready: Arc<AtomicI64>,
    begun: Timestamp,
}

impl Planned {
    /// Starts all workers. The test holds the lease of standing plans, so it follows them alone.
    async fn new(name: &str) -> Planned {
        let (begun, ready) = (Timestamp::now(), Arc::new(AtomicI64::new(8)));
        let (shop, url) = (Shop::start().await, prometheus(begun.as_second(), ready.clone()).await);
        let config = format!(
            "{}timeout_s = 30\n[cluster.prometheus]\nurl = \"{url}\"\n{ROOM}{SETTINGS}",
            shop.config()
        );
        let app = environment::app(environment::ledger(name).await, &config, POLICY);
        let lease = app.ledger.replicas().take_lease(standing::LEASE, "test", Duration::from_mins(30)).await;
        let lease = lease.unwrap().expect("a free lease");
        serve::start_workers(&app, &TaskTracker::new());
        let follower = standing::follower(&app, lease.clone());
        Planned { env: Environment { app, shop }, lease, follower, ready, begun }
    }

    async fn with_hpa(name: &str, options: &str) -> Planned {
        let shop = Planned::new(name).await;
        shop.env.apply(hpa());
        shop.run(&format!("hpa propose deploy/checkout {options}")).await;
        shop
    }

    async fn ask(&self, line: &str) -> Request {
        match Box::pin(self.env.reply("ann", line)).await {
            Reply::Request(request) => *request,
            other => panic!("{line}: {other:?}"),
        }
    }

    async fn run(&self, line: &str) {
        let id = self.ask(line).await.id;
        eventually(line, async || {
            let request = self.env.app.ledger.requests().view(id).await.unwrap().unwrap().request;
            if request.state == RequestState::Succeeded { Ok(()) } else { Err(format!("{request:?}")) }
        })
        .await;
    }

    /// Starts a `prepare` for three times the load of `checkout`.
    async fn prepare(&self) -> RequestId {
        let id = self.ask("prepare ns/shop --load 3x --for 4h --only checkout --no-nodes").await.id;
        eventually("the preparation", async || {
            let view = self.env.app.ledger.requests().view(id).await.unwrap().unwrap();
            view.temporary.is_some_and(|change| change.in_effect_until().is_some())
        })
        .await;
        id
    }

    async fn end_early(&self, id: RequestId) {
        self.env.reply("ann", &format!("end-early {id}")).await;
        eventually("its end", async || ledger::testing::state_of(&self.env.app.ledger, id).await.is_final())
            .await;
    }

    async fn plan(&self) -> PodPlan {
        self.env.app.ledger.standing().active(None).await.unwrap().remove(0).of_pods().unwrap()
    }

    /// Follows the plans at this time after the start.
    async fn look(&mut self, hours: i64, minutes: i64) {
        let now = self.begun + SignedDuration::from_mins(60 * hours + minutes);
        let cluster = self.env.app.clusters.get("prod-eu").unwrap();
        // The autoscaler's controller can write between the read and the step, which is then repeated.
        for _ in 0..3 {
            Box::pin(standing::turn(&self.env.app, &mut self.follower, &cluster, now)).await.unwrap();
        }
    }

    fn restart(&mut self) {
        self.follower = standing::follower(&self.env.app, self.lease.clone());
    }

    fn spec(&self) -> Value {
        self.env.object(HPA.0, HPA.1, "checkout")["spec"].clone()
    }

    fn min(&self) -> u64 {
        self.spec()["minReplicas"].as_u64().unwrap()
    }

    fn edit(&self, min: u64) {
        let mut object = self.env.object(HPA.0, HPA.1, "checkout");
        object["spec"]["minReplicas"] = min.into();
        object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
        self.env.apply(object);
    }

    async fn has_ended(&self, why: &str) {
        let text = self.env.titled("ops", "ann", "has ended").await.text.unwrap_or_default();
        assert!(text.contains(why), "{text}");
        assert_eq!(self.env.app.ledger.standing().active(None).await.unwrap(), []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_covers_every_step_the_report_and_the_way_back() {
    let mut shop = Planned::with_hpa("plans_steps", "--hours 22").await;
    for (hour, needed) in [(1, 5..=6), (6, 7..=8), (18, 3..=3)] {
        shop.look(hour, 0).await;
        assert!(needed.contains(&shop.min()), "after {hour} h: {}", shop.spec());
    }
    let target = shop.spec()["metrics"][0]["resource"]["target"]["averageUtilization"].as_u64();
    assert!((Some(50)..=Some(90)).contains(&target), "{target:?}");
    assert!(shop.env.records("plan.step").await.len() >= 3);
    let filter = RequestFilter { limit: 9, ..RequestFilter::default() };
    let [request] = shop.env.app.ledger.requests().list(&filter).await.unwrap().try_into().unwrap();

    let ann = Browser::sign_in(serve::router(shop.env.app.clone()), "ann").await;
    let page = ann.get(&format!("/requests/{}", request.id)).await.text;
    for words in ["is running", "So far", "End the plan", "The standing plan set the minimum from 3 to "] {
        assert!(page.contains(words), "{words}: {page}");
    }
    let saved = shop.plan().await.progress.saved.expect("a saving");
    // The previous autoscaler has about 4 more pods of 250m in these hours.
    assert!(
        (1070..1080).contains(&saved.minutes) && (15.0..25.0).contains(&saved.request_hours.cores),
        "{saved:?}"
    );
    assert!(ann.get("/calendar").await.text.contains("Standing plan of Deployment checkout"));
    assert!(ann.get("/clusters/prod-eu/shop/deployment/checkout").await.text.contains("/charts/plan.svg"));
    let path =
        "/charts/plan.svg?cluster=prod-eu&namespace=shop&target=deployment/checkout&metric=cpu&range=6h";
    let chart = ann.get(path).await.text;
    assert!(chart.contains("with the plan"), "{chart}");
    let data: Value = serde_json::from_str(&ann.get(&path.replace(".svg", ".json")).await.text).unwrap();
    assert_eq!(data["lines"][2]["values"][0], 2.0, "eight pods of 250m: {data}");

    // The previous autoscaler has 11 pods on average.
    shop.look(21, 0).await;
    let report = shop.env.titled("ops", "ann", "saved").await;
    let end = report.buttons[0].line.as_deref();
    assert_eq!(end, Some("hpa rollback deployment/checkout -n shop -c prod-eu"));
    let rows = report.table.expect("the figures").rows;
    assert_eq!((rows[0][1].as_str(), rows[2][1].as_str()), ("8.0", "0"), "{rows:?}");
    assert!(report.picture.is_some() && rows.iter().any(|row| row[0] == "Forecast error"), "{rows:?}");

    shop.restart();
    shop.ready.store(BROKEN, SeqCst);
    shop.look(23, 0).await;
    shop.has_ended("Its time is over").await;
    assert_eq!(shop.spec(), hpa()["spec"]);
    let page = ann.get(&format!("/requests/{}", request.id)).await.text;
    assert!(page.contains("has ended") && !page.contains("End the plan"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn people_override_a_plan_until_they_hand_the_minimum_back() {
    let mut shop = Planned::with_hpa("plans_override", "").await;
    shop.look(0, 1).await;
    shop.run("hpa set deploy/checkout --min 9").await;
    shop.look(18, 0).await;
    assert_eq!(shop.min(), 9);
    shop.run("floor deploy/checkout").await;
    shop.look(18, 3).await;
    assert_eq!(shop.min(), 3);
    shop.look(6, 0).await;
    assert!(shop.min() >= 7, "the plan moves the minimum again");

    shop.run("hpa rollback deploy/checkout").await;
    assert_eq!(shop.spec(), hpa()["spec"]);
    shop.look(6, 3).await;
    shop.has_ended("taken it back").await;
    assert_eq!(shop.spec(), hpa()["spec"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_leaves_a_temporary_change_alone() {
    let mut shop = Planned::with_hpa("plans_temporary", "").await;
    shop.look(0, 1).await;
    let own = shop.min();
    let id = shop.ask("hpa set deploy/checkout --min 9 --for 2h").await.id;
    eventually("the change", async || shop.min() == 9).await;
    shop.look(1, 0).await;
    assert_eq!(shop.min(), 9);
    shop.env.reply("ann", &format!("cancel {id}")).await;
    eventually("its end", async || {
        shop.env.app.ledger.requests().view(id).await.unwrap().unwrap().request.state.is_final()
    })
    .await;
    assert_eq!(shop.min(), own);
    shop.look(18, 0).await;
    assert_eq!(shop.min(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_from_the_time_of_a_prepare_keeps_its_pods_and_returns_to_the_lasting_replicas() {
    let mut shop = Planned::new("plans_in_prepare").await;
    let prepare = shop.prepare().await;
    assert_eq!(shop.env.replicas(), 9);
    shop.run("hpa propose deploy/checkout --hours 20").await;
    assert_eq!(shop.plan().await.terms.previous, PreviousScaling::Fixed(3));
    shop.look(0, 1).await;
    assert_eq!((shop.min(), shop.plan().await.state.previous), (9, PreviousScaling::Fixed(3)));
    shop.end_early(prepare).await;
    shop.look(18, 0).await;
    assert!(shop.min() <= 3, "{}", shop.spec());
    shop.look(21, 0).await;
    shop.has_ended("3 pods regardless of load").await;
    assert_eq!(shop.env.replicas(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_from_the_time_of_a_temporary_minimum_returns_to_the_lasting_autoscaler() {
    let mut shop = Planned::new("plans_in_temporary").await;
    shop.env.apply(hpa());
    let id = shop.ask("hpa set deploy/checkout --min 9 --for 2h").await.id;
    eventually("the change", async || shop.min() == 9).await;
    shop.run("hpa propose deploy/checkout --hours 20").await;
    shop.look(0, 1).await;
    assert_eq!(shop.min(), 9);
    shop.end_early(id).await;
    shop.look(18, 0).await;
    assert_eq!(shop.min(), 3);
    shop.look(21, 0).await;
    shop.has_ended("3 to 20 pods").await;
    assert_eq!(shop.spec(), hpa()["spec"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_removes_no_pods_that_a_temporary_change_holds() {
    let shop = Planned::new("plans_held_pods").await;
    shop.env.apply(hpa());
    shop.ask("hpa set deploy/checkout --min 9 --max 30 --for 2h").await;
    eventually("the pods", async || shop.env.replicas() >= 9).await;
    let blast = shop.ask("hpa propose deploy/checkout --max 6").await.plan.blast;
    assert_eq!(blast.pods, 0, "{blast:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forecast_and_a_proposed_plan_fit_on_a_phone() {
    let shop = Planned::new("plans_phone").await;
    shop.env.apply(hpa());
    let forecast = shop.env.answer("ann", "forecast deploy/checkout", &["Expected to peak"]).await;
    assert!(forecast.picture.is_some(), "{forecast:?}");
    assert_fits(&forecast, 1);

    let (app, id) = (&shop.env.app, shop.ask("hpa propose deploy/checkout --dry-run").await.id);
    let mut view = app.ledger.requests().view(id).await.unwrap().unwrap();
    // The policy of these tests asks nobody.
    view.request.state = RequestState::Awaiting;
    view.request.decision = crate::draw::needs(1);
    view.request.expires_at = Some(app.now() + SignedDuration::from_mins(30));
    let proposal = Box::pin(app::cards::request::with_picture(app, &view, app.now())).await;
    assert!(proposal.asks_for_approval(), "{proposal:?}");
    assert_fits(&proposal, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_not_charged_for_a_prepare() {
    let mut shop = Planned::with_hpa("plans_uncharged", "").await;
    shop.look(0, 1).await;
    let prepare = shop.prepare().await;
    shop.env.app.ledger.clock().advance(Duration::from_hours(2));
    shop.end_early(prepare).await;
    shop.look(3, 0).await;
    let minutes = shop.plan().await.progress.saved.expect("a saving").minutes;
    assert!((40..=50).contains(&minutes), "the last hour, after the pods have gone: {minutes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_that_is_short_of_pods_falls_back() {
    let mut shop = Planned::with_hpa("plans_harm", "").await;
    shop.look(0, 1).await;
    shop.ready.store(3, SeqCst);
    shop.look(1, 0).await;
    shop.has_ended("instead of 0 min without the plan").await;
    assert_eq!(shop.spec(), hpa()["spec"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_of_an_earlier_size_do_not_count_against_a_plan() {
    let mut shop = Planned::with_hpa("plans_resized", "").await;
    shop.look(0, 1).await;
    shop.look(5, 0).await;
    let mut checkout = shop.env.object("apps/v1", "Deployment", "checkout");
    checkout["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "100m".into();
    checkout["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    shop.env.apply(checkout);
    shop.env.settled().await;
    // Eight pods of the new size would have been short for hours.
    shop.look(5, 3).await;
    shop.look(5, 20).await;
    assert_eq!(shop.env.app.ledger.standing().active(None).await.unwrap().len(), 1);
    assert!(shop.min() >= 12, "{}", shop.spec());
}

#[tokio::test(flavor = "multi_thread")]
async fn without_petrel_or_its_metrics_the_autoscaler_has_its_resting_setting() {
    let mut shop = Planned::with_hpa("plans_rest", "").await;
    shop.look(0, 1).await;
    assert_ne!(shop.spec(), hpa()["spec"]);
    let cluster = shop.env.app.clusters.get("prod-eu").unwrap();
    for _ in 0..3 {
        shop.follower.rest(&cluster, Timestamp::now()).await.unwrap();
    }
    assert_eq!(shop.spec(), hpa()["spec"]);

    shop.look(0, 6).await;
    assert_ne!(shop.spec(), hpa()["spec"]);
    shop.restart();
    shop.ready.store(BROKEN, SeqCst);
    shop.look(0, 9).await;
    assert_eq!(shop.spec(), hpa()["spec"]);
    assert_eq!(shop.env.app.ledger.standing().active(None).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_gives_up_against_a_tool_that_keeps_reverting_it() {
    let mut shop = Planned::with_hpa("plans_reverted", "").await;
    for minute in [1, 4, 7] {
        shop.look(0, minute).await;
        assert!(shop.min() > 3, "a single release ends nothing");
        shop.edit(3);
    }
    shop.look(0, 10).await;
    shop.has_ended("keeps reverting").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_way_back_restores_fixed_replicas() {
    let mut shop = Planned::new("plans_fixed").await;
    let before = shop.env.replicas();
    shop.run("hpa propose deploy/checkout --hours 7").await;
    shop.look(6, 0).await;
    eventually("more pods", async || shop.env.replicas() >= 7).await;
    let earlier_calls = shop.env.shop.practice.audit().len();
    shop.look(8, 0).await;
    shop.has_ended("regardless of load").await;
    // The plan overwrites nothing that it has not seen (G7).
    let mut writes = shop.env.shop.practice.audit().split_off(earlier_calls);
    writes.retain(|call| call.took_effect() && call.name == "checkout" && call.subresource.is_empty());
    let has_version = |body: &Value| {
        ["metadata", "preconditions"].iter().any(|key| body[key]["resourceVersion"].is_string())
    };
    assert!(writes.len() >= 2 && writes.iter().all(|call| has_version(&call.body)), "{writes:?}");
    assert_eq!(shop.env.shop.practice.get(HPA.0, HPA.1, Some("shop"), "checkout"), None);
    assert_eq!(shop.env.replicas(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_moves_only_the_minimum_of_a_scaled_object_with_other_triggers() {
    let mut shop = Planned::new("plans_keda").await;
    simulator::definitions(Product::Keda).into_iter().for_each(|one| shop.env.apply(one));
    shop.env.settled().await;
    let triggers = json!([{"type": "prometheus", "metadata": {"query": "up", "threshold": "100"}}]);
    let mut spec = json!({"scaleTargetRef": {"name": "checkout"}, "minReplicaCount": 3, "maxReplicaCount": 20, "triggers": triggers});
    let metadata = json!({"name": "checkout", "namespace": "shop"});
    shop.env.apply(json!({"apiVersion": KEDA.0, "kind": KEDA.1, "metadata": metadata, "spec": spec}));
    shop.env.settled().await;
    shop.run("hpa propose deploy/checkout").await;
    shop.look(6, 0).await;
    let after = shop.env.object(KEDA.0, KEDA.1, "checkout")["spec"].clone();
    assert!(after["minReplicaCount"].as_u64() >= Some(7), "{after}");
    spec["minReplicaCount"] = after["minReplicaCount"].clone();
    assert_eq!(after, spec);
}

#[tokio::test(flavor = "multi_thread")]
async fn under_argo_cd_a_plan_keeps_the_target_and_offers_a_pull_request() {
    let shop = Planned::new("plans_argo").await;
    let mut tracked = hpa();
    let id = "store:autoscaling/HorizontalPodAutoscaler:shop/checkout";
    tracked["metadata"]["annotations"] = json!({"argocd.argoproj.io/tracking-id": id});
    shop.env.apply(tracked);
    let plan = shop.ask("hpa propose deploy/checkout --at \"in 1h\"").await.plan;
    assert_eq!(plan.flow.standing[0].of_pods().unwrap().targets, None);
    let notes = plan.blast.note_lines().join("; ");
    assert!(plan.blast.in_manifests && notes.contains("spec.minReplicas, Argo CD"), "{notes}");
}
