//! Tests that a correction starts from the state before the requests that it corrects.

use crate::runner::changes::apply::ask_to_apply;
use crate::runner::changes::autoscaled::{HPA, KEDA, environment, state};
use crate::runner::environment::{Environment, deployment, eventually};
use crate::runner::people::end_early;
use crate::runner::plans::paused;
use crate::runner::releases::release::{Helm, WORKLOAD};
use engine::gate::SubmitOutcome;
use jiff::Timestamp;
use ledger::{AfterCancel, RequestOrigin};
use model::RequestState::{Cancelled, RolledBack, Verifying};
use model::{Ask, RequestId, examples};
use serde_json::{Value, json};
use std::time::Duration;

const AT_ONCE: &str = "[[rule]]\nname = 'images at once'\naction = ['set-image']\ndecide = 'allow'\n";
const TYPO: &str = "shop/app:11";

/// Sends a request through the gate, as a typed command.
pub async fn send(env: &Environment, ask: Ask) -> RequestId {
    let origin = RequestOrigin::Command(RequestId::new());
    match env.gate().submit(ask, &origin, Timestamp::now()).await.expect("an answer") {
        SubmitOutcome::Request { request, .. } => request.id,
        SubmitOutcome::Rejected(rejection) => panic!("{rejection:?}"),
    }
}

pub async fn typed(env: &Environment, line: &str) -> RequestId {
    send(env, env.plan_at(line, Timestamp::now()).await.0).await
}

async fn verifying(env: &Environment, id: RequestId) -> RequestId {
    let request = env.until(id, &[Verifying]).await.request;
    assert_eq!(request.state, Verifying, "{:?}", request.note);
    id
}

/// Like [`verifying`], but also for a cap, which is checked in a step of its run.
async fn checking(env: &Environment, id: RequestId) -> RequestId {
    eventually("the check", async || {
        let view = env.view(id).await;
        view.request.state == Verifying || view.steps.len() > 1
    })
    .await;
    id
}

/// Returns a Deployment with two containers. Its pods never get ready with the image [`TYPO`].
fn checkout(app: &str, proxy: &str) -> Value {
    let mut object = deployment("checkout", 2, app);
    let template = &mut object["spec"]["template"];
    template["metadata"]["annotations"] =
        json!({"practice.petrel.dev/behaviour": format!("unready with {TYPO}")});
    template["spec"]["containers"] =
        json!([{"name": "app", "image": app}, {"name": "proxy", "image": proxy}]);
    object
}

async fn with_checkout(name: &str) -> Environment {
    let env = Environment::new(name).await.with_rules(AT_ONCE);
    env.practice.apply(checkout("shop/app:1", "proxy:1"));
    env.practice.settled().await;
    env
}

fn images(env: &Environment) -> [Value; 2] {
    let object = env.get("Deployment", "checkout").expect("the deployment");
    [0, 1].map(|index| object["spec"]["template"]["spec"]["containers"][index]["image"].clone())
}

#[tokio::test]
async fn a_failed_correction_goes_back_to_the_state_before_all_corrected_requests() {
    let env = with_checkout("correction_image").await;
    let _runner = env.runner("w1").await;
    let first = typed(&env, &format!("set-image deploy/checkout app={TYPO} proxy=proxy:2")).await;
    verifying(&env, first).await;
    let second = verifying(&env, typed(&env, "set-image deploy/checkout proxy=proxy:3").await).await;
    let third = typed(&env, "set-image deploy/checkout proxy=proxy:4 app=crash").await;
    env.ends(first, Cancelled).await;
    env.ends(second, Cancelled).await;
    env.ends(third, RolledBack).await;
    assert_eq!(images(&env), ["shop/app:1", "proxy:1"]);
}

#[tokio::test]
async fn a_failed_correction_of_a_file_also_restores_the_fields_that_it_has_not_changed() {
    let env = with_checkout("correction_file").await;
    let _runner = env.runner("w1").await;
    verifying(&env, send(&env, ask_to_apply(&[checkout(TYPO, "proxy:2")])).await).await;
    env.ends(send(&env, ask_to_apply(&[checkout("crash", "proxy:2")])).await, RolledBack).await;
    assert_eq!(images(&env), ["shop/app:1", "proxy:1"]);
}

#[tokio::test]
async fn a_correction_moves_the_bounds_that_the_autoscaler_had_before() {
    let cases = [
        (HPA, "scale deploy/web 6", "scale deploy/web 4", [4, 4]),
        (HPA, "scale deploy/web 6", "scale deploy/web 3", [2, 3]),
        (KEDA, "scale deploy/web 1", "scale deploy/web 5", [5, 10]),
        (HPA, "hpa set deploy/web --min 12", "hpa set deploy/web --min 4", [4, 10]),
        (HPA, "hpa set deploy/web --max 20", "scale deploy/web 12", [12, 20]),
    ];
    for (number, (owner, wrong, right, expected)) in cases.into_iter().enumerate() {
        let env = environment(&format!("correction_bounds_{number}"), owner, 3).await;
        let mut parts = env.parts();
        // No verification ends by itself.
        parts.stable_for = Duration::from_hours(1);
        let _runner = parts.runner("w1", Duration::from_secs(5)).await;
        checking(&env, typed(&env, wrong).await).await;
        env.practice.settled().await;
        let id = checking(&env, typed(&env, right).await).await;
        let [min, _, max] = state(&env).await;
        assert_eq!([min, max], expected, "{wrong}, {right}");
        let ann = examples::actor("ann");
        env.ledger
            .requests()
            .cancel_and(AfterCancel::Undo, id, &ann, None, None, Timestamp::now())
            .await
            .unwrap();
        env.ends(id, RolledBack).await;
        let [min, _, max] = state(&env).await;
        assert_eq!([min, max], [2, 10], "the undo of {right}");
    }
}

#[tokio::test]
async fn a_cap_that_ends_during_its_check_gives_both_bounds_back_to_the_older_one() {
    let env = environment("correction_cap_ended", HPA, 4).await;
    let runner = env.runner("w1").await;
    paused(&env, typed(&env, "scale deploy/web 1").await).await;
    runner.stop().await;
    let mut parts = env.parts();
    parts.stable_for = Duration::from_hours(1);
    let _runner = parts.runner("w2", Duration::from_secs(5)).await;
    let id = checking(&env, typed(&env, "scale deploy/web 2").await).await;
    end_early(&env, id).await;
    env.ends(id, RolledBack).await;
    assert_eq!(state(&env).await, [1, 1, 1]);
}

#[tokio::test]
async fn a_failed_correction_of_an_upgrade_goes_back_two_revisions() {
    let Some(helm) = Helm::new("correction_release").await else { return };
    let (env, _runner) = (&helm.env, helm.env.runner("w1").await);
    let unready =
        format!(r#"{{annotations: {{practice.petrel.dev/behaviour: "unready with {TYPO}"}}, labels:"#);
    let chart = helm.upload("1.0.0", &WORKLOAD.replace("{labels:", &unready)).await;
    helm.succeeds(&format!("helm-install web {chart}")).await;
    let wrong =
        verifying(env, typed(env, &format!("helm-upgrade web {chart} --set image={TYPO}")).await).await;
    let right = typed(env, &format!("helm-upgrade web {chart} --set image=crash")).await;
    env.ends(wrong, Cancelled).await;
    env.ends(right, RolledBack).await;
    assert_eq!(env.image("web"), "shop/app:1");
}

#[tokio::test]
async fn the_undo_of_a_second_scale_up_keeps_the_pods_of_the_first() {
    let env = with_checkout("correction_more").await;
    let mut parts = env.parts();
    parts.stable_for = Duration::from_hours(1);
    let _runner = parts.runner("w1", Duration::from_secs(5)).await;
    verifying(&env, typed(&env, "scale deploy/checkout 4").await).await;
    for (replicas, restored) in [(3, 2), (6, 4)] {
        let mut ask = env.plan_at(&format!("scale deploy/checkout {replicas}"), Timestamp::now()).await.0;
        ask.dry_run = true;
        let plan = env.view(send(&env, ask).await).await.request.plan;
        assert_eq!(plan.prior, json!({"spec": {"replicas": restored}}), "{replicas}");
    }
}
