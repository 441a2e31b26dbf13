//! Tests the standing plans of pools with a simulated clock.

use crate::environment::{self, Environment, ROOM, Shop, served};
use app::commands::reply::Reply;
use app::workers::requests::standing;
use axum::{Json, Router, extract::Form, routing::get};
use bot::serve;
use capacity::load::LoadSource;
use capacity::plans::PlanFollower;
use capacity::standing::advise_pools;
use jiff::{SignedDuration, Timestamp};
use ledger::Lease;
use ledger::testing::eventually;
use model::{Request, RequestState, SparePlan};
use serde_json::{Value, json};
use simulator::Product;
use std::collections::HashMap;
use std::time::Duration;
use tokio_util::task::TaskTracker;

const POLICY: &str = r#"
person = [{ name = "ann", identities = ["console:ann"] }]
rule = [{ name = "all", action = "*", decide = "allow" }]
"#;
const BUFFER: (&str, &str) = ("autoscaling.x-k8s.io/v1beta1", "CapacityBuffer");
/// Minutes of each hour: while a node for the job would start, and when the job is over.
const BEFORE: i64 = 28;
const AFTER: i64 = 50;

/// Starts a Prometheus with four days in which a pool requests 4 cores, and `job` more from minute
/// 30 to 40 of each hour since `begun`.
async fn prometheus(begun: i64, job: f64) -> String {
    let range = async move |Form(asked): Form<HashMap<String, String>>| {
        let number = |name: &str| asked[name].parse::<f64>().unwrap() as i64;
        let value =
            |at: i64| if (31..=40).contains(&((at - begun).rem_euclid(3600) / 60)) { 4.0 + job } else { 4.0 };
        let moments = (number("start")..=number("end")).step_by(number("step") as usize);
        let moments = moments.filter(|at| *at > begun - 4 * 86_400);
        let points: Vec<Value> = moments.map(|at| json!([at, value(at).to_string()])).collect();
        let is_asked = asked["query"].contains("kube_node_status_allocatable");
        let result = if is_asked { json!([{"metric": {}, "values": points}]) } else { json!([]) };
        Json(json!({"status": "success", "data": {"resultType": "matrix", "result": result}}))
    };
    let nothing = async || Json(json!({"status": "success", "data": {"resultType": "vector", "result": []}}));
    let router = Router::new().route("/api/v1/query_range", get(range).post(range));
    served(router.route("/api/v1/query", get(nothing).post(nothing))).await
}

fn node_pool(nodes: u32) -> Value {
    json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"},
        "spec": {"limits": {"cpu": (16 * nodes).to_string()}, "disruption": {"consolidateAfter": "10m"}}})
}

struct PoolShop {
    env: Environment,
    lease: Lease,
    follower: PlanFollower,
    begun: Timestamp,
}

impl PoolShop {
    /// Starts all workers, beside a pool with one node of 16 cores, which needs 3 minutes to start. The
    /// test holds the lease of standing plans, so it follows them alone.
    async fn new(name: &str, job: f64) -> PoolShop {
        let begun = Timestamp::from_second(Timestamp::now().as_second() / 60 * 60).unwrap();
        let (shop, url) = (Shop::start().await, prometheus(begun.as_second(), job).await);
        for definition in simulator::definitions(Product::Karpenter) {
            shop.practice.apply(definition);
        }
        shop.practice.settled().await;
        let mut node = shop.practice.get("v1", "Node", None, "node-1").unwrap();
        node["metadata"]["labels"]["karpenter.sh/nodepool"] = "web".into();
        shop.practice.apply(node);
        shop.practice.apply(node_pool(10));
        shop.practice.settled().await;
        let settings = "[watch]\nreport = \"3h\"\n";
        let config = format!(
            "{}timeout_s = 30\n[cluster.prometheus]\nurl = \"{url}\"\n{ROOM}{settings}",
            shop.config()
        );
        let app = environment::app(environment::ledger(name).await, &config, POLICY);
        let lease = app.ledger.replicas().take_lease(standing::LEASE, "test", Duration::from_mins(30)).await;
        let lease = lease.unwrap().expect("a free lease");
        serve::start_workers(&app, &TaskTracker::new());
        let follower = standing::follower(&app, lease.clone());
        PoolShop { env: Environment { app, shop }, lease, follower, begun }
    }

    async fn with_plan(name: &str, options: &str) -> PoolShop {
        let pool = PoolShop::new(name, 32.0).await;
        pool.run(format!("spare-nodes pool/web {options}").trim()).await;
        pool
    }

    async fn run(&self, line: &str) -> Request {
        let id = match Box::pin(self.env.reply("ann", line)).await {
            Reply::Request(request) => request.id,
            other => panic!("{line}: {other:?}"),
        };
        eventually(line, async || {
            let request = self.env.app.ledger.requests().view(id).await.unwrap().unwrap().request;
            if request.state == RequestState::Succeeded { Ok(request) } else { Err(format!("{request:?}")) }
        })
        .await
    }

    async fn plans(&self) -> Vec<SparePlan> {
        let all = self.env.app.ledger.standing().active(None).await.unwrap();
        all.into_iter().map(|plan| plan.of_pool().unwrap()).collect()
    }

    /// Returns the name of the oldest plan's placeholders.
    async fn name(&self) -> String {
        self.plans().await.remove(0).terms.placeholders.name
    }

    /// Follows the plans at this minute after the start. No controller writes between a read and its step.
    async fn look(&mut self, minute: i64) {
        self.env.settled().await;
        let (cluster, now) =
            (self.env.app.clusters.get("prod-eu").unwrap(), self.begun + SignedDuration::from_mins(minute));
        Box::pin(standing::turn(&self.env.app, &mut self.follower, &cluster, now)).await.unwrap();
    }

    fn replicas(&self, (version, kind): (&str, &str), name: &str) -> Option<u64> {
        self.env.shop.practice.get(version, kind, Some("shop"), name)?["spec"]["replicas"].as_u64()
    }

    fn pods(&self, name: &str) -> Option<u64> {
        self.replicas(("apps/v1", "Deployment"), name)
    }

    async fn edit(&self, (version, kind): (&str, &str), name: &str, edit: impl FnOnce(&mut Value)) {
        self.env.settled().await;
        let mut object = self.env.object(version, kind, name);
        edit(&mut object);
        object["metadata"].as_object_mut().unwrap().remove("resourceVersion");
        self.env.apply(object);
    }

    async fn scale_by_hand(&self, name: &str, replicas: u32) {
        self.edit(("apps/v1", "Deployment"), name, |object| object["spec"]["replicas"] = replicas.into())
            .await;
    }

    async fn has_ended(&self, why: &str) {
        let text = self.env.titled("ops", "ann", "has ended").await.text.unwrap_or_default();
        assert!(text.contains(why), "{text}");
    }
}

/// The job needs two more nodes, less the room that the first one has left.
fn covers_the_job(placeholders: Option<u64>) -> bool {
    (Some(11)..=Some(24)).contains(&placeholders)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_covers_the_spare_nodes_of_each_peak_the_report_and_the_way_back() {
    let mut pool = PoolShop::new("pool_steps", 32.0).await;
    let request = pool.run("spare-nodes pool/web --hours 5").await;
    let (facts, name) = (format!("{:?}", request.plan.blast.facts), pool.name().await);
    for words in ["pods pending for 0 min instead of 14", "costs an extra", r#"("Node start-up", "3m")"#] {
        assert!(facts.contains(words), "{words}: {facts}");
    }
    for hour in [0, 60, 120] {
        pool.look(hour + BEFORE - 1).await;
        assert!(covers_the_job(pool.pods(&name)), "{:?}", pool.pods(&name));
        pool.look(hour + 31).await;
        assert_eq!(pool.pods(&name), Some(0));
    }
    assert_eq!(pool.env.records("plan.step").await.len(), 6);

    pool.look(190).await;
    let report = pool.env.titled("ops", "ann", "cost an extra").await;
    assert_eq!(report.buttons[0].line.as_deref(), Some("spare-nodes pool/web 0 -n shop -c prod-eu"));
    assert_eq!(report.table.expect("the figures").rows[2], ["Minutes with pending pods", "0", "9"]);

    pool.follower = standing::follower(&pool.env.app, pool.lease.clone());
    pool.look(310).await;
    pool.has_ended("Its time is over").await;
    assert_eq!((pool.pods(&name), pool.plans().await), (None, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reserve_stays_within_the_approved_nodes_and_is_zero_after_a_shutdown() {
    let mut pool = PoolShop::with_plan("pool_rest", "--max 1").await;
    let name = pool.name().await;
    pool.look(BEFORE).await;
    assert_eq!(pool.pods(&name), Some(8));
    pool.env.settled().await;
    let cluster = pool.env.app.clusters.get("prod-eu").unwrap();
    standing::follower(&pool.env.app, pool.lease.clone()).rest(&cluster, pool.begun).await.unwrap();
    assert_eq!((pool.pods(&name), pool.plans().await.len()), (Some(0), 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_respects_the_limit_of_its_pool_and_says_that_it_is_near() {
    let mut pool = PoolShop::with_plan("pool_limit", "").await;
    pool.look(1).await;
    pool.env.apply(node_pool(2));
    pool.look(BEFORE).await;
    // Two nodes have room for 16, and the other pods request 4 cores.
    let placeholders = pool.pods(&pool.name().await);
    assert!((Some(13)..=Some(14)).contains(&placeholders), "{placeholders:?}");
    let text = pool.env.titled("ops", "ann", "near the pool's limit").await.text.unwrap_or_default();
    assert!(text.contains("needs 3 nodes, and it may have 2"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_plan_replaces_a_plan_and_zero_nodes_end_it() {
    let mut pool = PoolShop::with_plan("pool_replaced", "--max 1").await;
    let first = pool.name().await;
    let said = pool.env.said("ann", "spare-nodes pool/web --max 1").await;
    assert!(said.contains("already has this standing plan"), "{said}");
    pool.run("spare-nodes pool/web --max 3").await;
    pool.look(BEFORE).await;
    pool.has_ended("A newer plan replaces it").await;
    let second = pool.name().await;
    assert!(pool.pods(&first).is_none() && covers_the_job(pool.pods(&second)), "{:?}", pool.pods(&second));

    pool.env.settled().await;
    pool.run("spare-nodes pool/web 0").await;
    pool.look(BEFORE + 1).await;
    assert_eq!((pool.pods(&second), pool.plans().await), (None, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_survives_a_reset_but_never_overwrites_the_count_of_somebody_else() {
    let mut pool = PoolShop::with_plan("pool_foreign", "").await;
    let name = pool.name().await;
    pool.look(BEFORE).await;
    pool.scale_by_hand(&name, 0).await;
    pool.look(BEFORE + 1).await;
    assert!(covers_the_job(pool.pods(&name)), "{:?}", pool.pods(&name));
    pool.scale_by_hand(&name, 3).await;
    pool.look(AFTER).await;
    pool.has_ended("Somebody else has scaled its placeholders").await;
    assert_eq!((pool.pods(&name), pool.plans().await), (Some(3), Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_moves_a_capacity_buffer_only_while_its_controller_reports_it_ready() {
    let mut pool = PoolShop::new("pool_buffer", 32.0).await;
    let any = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let names = json!({"plural": "capacitybuffers", "singular": "capacitybuffer", "kind": BUFFER.1, "listKind": "CapacityBufferList"});
    // Without the subresource, the test can write the status as the controller would.
    let versions = json!([{"name": "v1beta1", "served": true, "storage": true, "schema": any}]);
    pool.env.apply(json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "capacitybuffers.autoscaling.x-k8s.io"},
        "spec": {"group": "autoscaling.x-k8s.io", "scope": "Namespaced", "names": names, "versions": versions}}));
    pool.env.settled().await;
    pool.run("spare-nodes pool/web --max 1 --hours 1").await;
    let name = pool.name().await;
    for (minute, ready, pods, buffered) in
        [(BEFORE - 1, "False", 8, 0), (BEFORE, "True", 0, 8), (BEFORE + 1, "False", 8, 0)]
    {
        let status = json!({"conditions": [{"type": "ReadyForProvisioning", "status": ready}]});
        pool.edit(BUFFER, &name, |buffer| buffer["status"] = status).await;
        pool.look(minute).await;
        assert_eq!(
            [pool.pods(&name), pool.replicas(BUFFER, &name)],
            [Some(pods), Some(buffered)],
            "{minute}"
        );
    }
    pool.look(70).await;
    assert_eq!([pool.pods(&name), pool.replicas(BUFFER, &name)], [None; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_advised_and_possible_only_for_a_pool_that_gains_from_it() {
    let advice = async |pool: &PoolShop| {
        let cluster = pool.env.app.clusters.get("prod-eu").unwrap();
        Box::pin(advise_pools(LoadSource { cluster: &cluster, ledger: None })).await.unwrap()
    };
    let [advised] = advice(&PoolShop::new("pool_advised", 32.0).await).await.try_into().unwrap();
    assert_eq!((advised.pool.as_str(), advised.pending_minutes), ("web", (0, 72)));
    assert!(advised.extra > 0.0, "{advised:?}");

    // This job fits on the first node.
    let steady = PoolShop::new("pool_steady", 2.0).await;
    assert_eq!(advice(&steady).await, []);
    let said = steady.env.said("ann", "spare-nodes pool/web").await;
    assert!(said.contains("pool web gains nothing from a standing plan"), "{said}");
    let said = steady.env.said("ann", "spare-nodes pool/nodes").await;
    assert!(said.contains("no autoscaler for pool nodes"), "{said}");
}
