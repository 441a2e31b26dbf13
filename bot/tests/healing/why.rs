//! Tests the command `why`, and what a diagnosis costs.

use crate::environment::{Environment, POLICY, ROOM};
use app::cards::{FieldRole, draw};
use diagnosis::{ObjectRef, Scope};
use heal::why::{Limits, Question, ReadRight, ask};
use ledger::{VersionFilter, testing::eventually};
use model::Target;
use serde_json::json;

/// `checkout` calls `payroll` in the namespace `staff`, whose pods fit on no node.
async fn with_failing_callee(policy: &str, name: &str) -> Environment {
    let env = Environment::under(policy, name, ROOM).await;
    let (metadata, labels) = (json!({"name": "payroll", "namespace": "staff"}), json!({"app": "payroll"}));
    let pod =
        json!({"nodeSelector": {"vault": "yes"}, "containers": [{"name": "app", "image": "payroll:1"}]});
    env.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "staff"}}));
    env.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}}));
    env.apply(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }));
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    checkout["spec"]["template"]["spec"]["containers"][0]["env"] =
        json!([{"name": "URL", "value": "http://payroll.staff"}]);
    env.apply(checkout);
    env.settled().await;
    env.is_known().await;
    env
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn why_names_a_callee_only_to_people_who_may_read_its_namespace() {
    let rule = r#"rule = [
    { name = "staff", action = "query", when = 'actor.person == "eve" && target.namespace == "staff"', decide = "refuse", message = "no" },"#;
    let env = with_failing_callee(&POLICY.replacen("rule = [", rule, 1), "why_hidden").await;
    let card = env
        .answer("ann", "why deploy/checkout", &["Deployment payroll in staff", "vault=yes", "To do:"])
        .await;
    assert!(card.is_free_text);
    let eve = env.app.gate.who(&crate::environment::actor("eve")).await.unwrap().unwrap();
    assert!(!env.app.may_read(&eve, &card.guard, env.app.ledger.now()));

    let card = env
        .answer("eve", "why deploy/checkout", &["No fault found", "other namespaces (no permission)"])
        .await;
    assert!(!draw::text(&card, str::to_string).contains("payroll"), "{card:#?}");
    assert!(env.said("eve", "why ns/staff").await.starts_with("Refused"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn why_answers_about_an_incident_without_a_language_model() {
    let env = with_failing_callee(POLICY, "why_incident").await;
    let id = env.incident().await;
    env.answer("ann", &format!("why {}", id.short()), &["vault=yes"]).await;
    env.answer("ann", &format!("incident {id}"), &["depends on Deployment payroll in staff", "To do:"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn why_answers_about_a_service_and_offers_to_restore_a_deleted_one() {
    let env = with_failing_callee(POLICY, "why_service").await;
    let card = env.answer("ann", "why svc/payroll -n staff", &["vault=yes"]).await;
    assert!(card.fields[0].has_role(FieldRole::Section) && card.code.is_none(), "{card:#?}");

    let selector = env.object("apps/v1", "Deployment", "checkout")["spec"]["selector"]["matchLabels"].take();
    env.apply(json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "till", "namespace": "shop"},
        "spec": {"selector": selector, "ports": [{"port": 80}]},
    }));
    let target = Target::new("prod-eu", Some("shop"), "Service", "till");
    eventually("a version", async || {
        !env.app.ledger.inventory().versions(&VersionFilter::of(&target, 1)).await.unwrap().is_empty()
    })
    .await;
    env.delete("v1", "Service", Some("shop"), "till");
    let card = env.answer("ann", "why svc/till", &["Missing Service", "was deleted"]).await;
    let request = env.ask(card.buttons[0].line.as_deref().unwrap()).await;
    env.approve(&request).await;
    assert_eq!(env.object("v1", "Service", "till")["spec"]["selector"], selector);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_diagnosis_of_an_incident_reads_its_surroundings_from_the_inventory() {
    let env = Environment::with("why_calls", ROOM).await;
    let mut checkout = env.object("apps/v1", "Deployment", "checkout");
    let container = &mut checkout["spec"]["template"]["spec"]["containers"][0];
    container["env"] = json!([{"name": "CART", "value": "http://cart"}]);
    container["image"] = "shop/checkout:crash".into();
    env.apply(checkout);
    env.is_known().await;
    let (ledger, cluster) = (&env.app.ledger, &env.app.clusters.get("prod-eu").unwrap());
    // Workers call the cluster too, so the cheapest attempt counts.
    eventually(
        "a finding from the workload, its pods, its revisions, its autoscaler and one log",
        async || {
            let (scope, before) =
                (Scope::Workload(ObjectRef::new("Deployment", "shop", "checkout")), env.faults().calls());
            let (limits, rights) = (Limits::INCIDENT, &|_: &str| ReadRight::Logs);
            let question = Question {
                cluster,
                ledger: Some(ledger),
                sharing: None,
                scope,
                alert: None,
                now: ledger.now(),
                limits,
                rights,
            };
            let (findings, calls) =
                (Box::pin(ask(question)).await.unwrap().findings, env.faults().calls() - before);
            if findings.len() == 1 && calls <= 5 {
                Ok(())
            } else {
                Err(format!("{calls} calls: {findings:?}"))
            }
        },
    )
    .await;
}
