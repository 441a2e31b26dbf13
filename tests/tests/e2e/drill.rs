//! Tests drills, which cause faults on purpose: the faults, their removal and the reports.

use super::heal::wait_for_incident;
use reqwest::Method;
use serde_json::{Value, json};
use standins::wait;
use std::fs;
use tests::console::Console;
use tests::environment::{Environment, EnvironmentOptions, token};
use tests::proxy::{Side, Trap};
use tests::{hook, process};
use tokio::process::Command;

/// Healing rules for one namespace only. Other tests may use the same real cluster, and the rules
/// must not change their workloads.
const RULES: &str = r#"
rule "useless" {
  on event "CrashLoopBackOff" where namespace == "NAMESPACE" and workload == "cart"
  then [ scale("deploy/checkout", replicas: 3) ]
  verify within 5m { alert resolved }
}

rule "temporary" {
  on event "CrashLoopBackOff" where namespace == "NAMESPACE" and workload == "search"
  then [ scale(workload, replicas: 3, for: 1h) ]
}

rule "back" {
  on event "CrashLoopBackOff" where namespace == "NAMESPACE" and workload == "checkout"
  then [ rollback(workload) ]
  verify within 5m { alert resolved, rollout healthy }
  else [ escalate("console:alerts") ]
}
"#;

/// Creates an environment with a watched cluster, whose policy requires no approvals.
async fn environment() -> Environment {
    let options = EnvironmentOptions { extra_config: hook::CONFIG.into(), ..EnvironmentOptions::default() };
    let mut env = Environment::without_replicas(options).await.expect("an environment");
    let file = |name: &str, text: &str| fs::write(env.folder().join(name), text).expect("a file");
    env.write_rules(&RULES.replace("NAMESPACE", &env.cluster.namespace)).expect("rules");
    file("policy.toml", &hook::unattended());
    let config = fs::read_to_string(env.config()).expect("the config");
    file("petrel.toml", &config.replacen("[[cluster]]", "[[cluster]]\nwatch = true", 1));
    env.start().await.expect("a replica");
    env
}

/// Runs `petrel drill suite` with these drills. Returns its exit code and output.
async fn suite(env: &Environment, drills: &str) -> (Option<i32>, String) {
    let file = env.folder().join("suite.toml");
    let head = format!("cluster = \"test\"\nnamespace = \"{}\"\n", env.cluster.namespace);
    fs::write(&file, head + drills).expect("a suite");
    let output = Command::new(process::program("petrel"))
        .args(["drill", "suite", file.to_str().expect("a path"), "--url", &env.replicas[0].base])
        .env("PETREL_TOKEN", token("ann"))
        .output()
        .await
        .expect("petrel");
    let said =
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output.status.code(), said)
}

/// Waits until a drill has ended. Returns its report.
async fn report(env: &Environment, id: &str) -> Value {
    wait::until(&format!("the report on {id}"), || async {
        let (status, report) =
            env.api("ann").call(Method::GET, &format!("/drills/{id}"), None, None).await.ok()?;
        (status.is_success() && report["outcome"] != "under_way").then_some(report)
    })
    .await
}

#[tokio::test]
async fn a_drill_is_reported_and_a_suite_fails_if_healing_gets_worse() {
    let env = environment().await;
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let (code, said) = suite(
        &env,
        "[[drill]]\nfault = \"crash-loop\"\ntarget = \"deploy/checkout\"\nfor = \"5m\"\nwithin = { detected = \"2m\", healed = \"4m\", verified = \"4m\" }\n",
    )
    .await;
    assert_eq!(code, Some(0), "{said}\n{}", env.logs());
    assert!(
        said.contains("by rule \"back\", verified after") && said.contains("1 of 1 drills went as expected"),
        "{said}"
    );

    let (_, all) =
        env.api("ann").call(Method::GET, "/requests?action=drill", None, None).await.expect("requests");
    let id = all["requests"][0]["id"].as_str().expect("a drill").to_string();
    let report = report(&env, &id).await;
    assert_eq!(report["noticed_as"], json!(["CrashLoopBackOff"]), "{report}");
    let times: Vec<f64> = ["detected", "proposed", "approved", "acted", "healed", "verified"]
        .iter()
        .map(|step| report["seconds"][step].as_f64().unwrap_or_else(|| panic!("no time of {step}: {report}")))
        .collect();
    assert!(times[..5].is_sorted(), "{report}");
    let console = Console::sign_in(&env.replicas[0].base, &token("ann")).await.expect("the console");
    let page = console.page(&format!("/drills/{id}")).await.expect("the page");
    assert!(page.contains("<svg class=\"stages\"") && page.contains("by rule"), "{page}");
    assert!(page.contains("<p>Healed in "), "{page}");
    assert!(console.page("/drills").await.expect("the list").contains(&format!("/drills/{id}")));

    // The rule's cooldown prevents a second repair right after the first, so the suite must fail.
    let (code, said) = suite(
        &env,
        "[[drill]]\nfault = \"crash-loop\"\ntarget = \"deploy/checkout\"\nfor = \"6s\"\n\n\
         [[drill]]\nfault = \"oom\"\ntarget = \"deploy/nobody\"\n",
    )
    .await;
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("not healed; last time healing") && said.contains("0 of 2"), "{said}");
}

#[tokio::test]
async fn a_rule_can_act_during_a_drill_and_gets_no_credit_for_its_end() {
    let env = environment().await;
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let mut drills = Vec::new();
    for name in ["cart", "search"] {
        env.cluster.deployment(name, 2).await.expect("a deployment");
        let line = format!("drill crash-loop deploy/{name} --for 10m -n {} -c test", env.cluster.namespace);
        drills.push(env.api("ann").request_for(&line).await);
    }
    let has_acted = |rule: &'static str| {
        move |doc: &Value| doc["healings"][0]["rule"] == rule && doc["times"]["acted"].is_string()
    };
    wait_for_incident(&env, "the temporary fix", has_acted("temporary")).await;
    wait::until("three replicas during the drill", || async {
        (env.cluster.get("apps/v1", "Deployment", "search").await["spec"]["replicas"] == 3).then_some(())
    })
    .await;

    let fixing = wait_for_incident(&env, "the useless fix", has_acted("useless")).await;
    env.succeeds(fixing["healings"][0]["request"].as_str().expect("a request")).await;
    env.api("ann").cancel(&drills[0]).await.expect("an answer");
    let is_ineffective = |doc: &Value| {
        doc["healings"][0]["rule"] == "useless" && doc["healings"][0]["result"] == "ineffective"
    };
    wait_for_incident(&env, "the end of the useless fix", is_ineffective).await;
    env.api("ann").cancel(&drills[1]).await.expect("an answer");
}

#[tokio::test]
async fn a_drill_with_a_failing_api_is_noticed_and_reverted() {
    let env = environment().await;
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    env.cluster.ready("Deployment", "checkout", 2).await;
    let (ann, namespace) = (env.api("ann"), env.cluster.namespace.clone());
    let ask = async |line: &str| ann.ask(line, line).await.map(|told| told["request"]["id"].to_string());
    let drill = ask(&format!("drill erroring-api ns/{namespace} --for 90s -c test")).await.expect("a drill");
    let (id, name) = (drill.trim_matches('"').to_string(), format!("petrel-drill-{namespace}"));
    wait::until("the webhook", || async { webhook(&env, &name).await.then_some(()) }).await;
    // Delete a pod. Because of the fault, its controller cannot create a new one.
    ask(&format!("drill pod-kill deploy/checkout -n {namespace} -c test")).await.expect("another drill");
    wait::until("Petrel to notice the fault", || async {
        let (_, told) = ann.call(Method::GET, &format!("/drills/{id}"), None, None).await.ok()?;
        (told["noticed_as"] == json!(["FailedCreate"])).then_some(())
    })
    .await;
    // Cancelling a drill removes the fault immediately.
    ann.cancel(&id).await.expect("an answer");
    wait::until("the webhook to be gone", || async { (!webhook(&env, &name).await).then_some(()) }).await;
    env.cluster.ready("Deployment", "checkout", 2).await;
    let wrong =
        ann.ask("wrong", "drill slow-api deploy/checkout -c test -n shop").await.expect_err("a refusal");
    assert!(wrong.to_string().contains("ns/<name>"), "{wrong}");
}

async fn webhook(env: &Environment, name: &str) -> bool {
    let all = env.cluster.names("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration").await;
    all.is_ok_and(|all| all.iter().any(|one| one == name))
}

#[tokio::test]
async fn after_a_crash_the_next_replica_ends_a_drill_and_reports_it_once() {
    let mut env = environment().await;
    if !env.cluster.is_practice() {
        return println!("skipped: only a practice cluster can simulate this fault");
    }
    let line = "drill node-not-ready node/node-1 --for 15s -c test";
    let id = env.api("ann").request_for(line).await;
    let is_ready = async |env: &Environment, status: &str| {
        wait::until(&format!("Ready to be {status}"), || async {
            let node = env.cluster.get("v1", "Node", "node-1").await;
            let conditions = node["status"]["conditions"].as_array()?.clone();
            conditions.iter().any(|one| one["type"] == "Ready" && one["status"] == status).then_some(())
        })
        .await
    };
    is_ready(&env, "Unknown").await;
    // Kill the replica while the fault is active. Kill the next replica just before it stores the
    // report, and a third one just after.
    env.replicas[0].process.kill().await;
    for side in [Side::Before, Side::After] {
        env.replicas.clear();
        env.proxy.arm(Trap { label: "drill.keep".into(), side, skip: 0 });
        env.spawn().expect("a replica");
        wait::until("a kill at the commit of the report", || async { env.proxy.sprung().then_some(()) })
            .await;
        assert!(env.proxy.disarm());
        is_ready(&env, "True").await;
    }
    env.replicas.clear();
    env.start().await.expect("a replica");
    assert_eq!(report(&env, &id).await["outcome"], "given_back");
    let pool = sqlx::PgPool::connect(&env.owner_url).await.expect("the owner");
    let kept: i64 = sqlx::query_scalar("select count(*) from drill").fetch_one(&pool).await.expect("a count");
    assert_eq!(kept, 1);
}
