//! Kills Petrel with SIGKILL at every commit of every action, and at random times under load. The
//! cluster's audit log must show that each approved change happened exactly once, and that nothing
//! else changed. No run may remain queued or held (G5 and G6 in `docs/concepts/GUARANTEES.md`).

use standins::wait;
use std::collections::BTreeMap;
use tests::api::{Api, FINAL};
use tests::environment::Environment;
use tests::long;
use tests::proxy::{Side, Trap};

/// Returns the steps of each request that changed the cluster.
fn effects(env: &Environment) -> BTreeMap<String, Vec<String>> {
    let mut steps: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for effect in env.cluster.effects() {
        let key = effect.body.pointer("/metadata/annotations/petrel.dev~1step").and_then(|key| key.as_str());
        // The annotation contains the request, the revision of its plan, and the step.
        let mut parts = key.into_iter().flat_map(|key| key.splitn(3, '/'));
        if let (Some(request), _, Some(step)) = (parts.next(), parts.next(), parts.next()) {
            steps.entry(request.to_string()).or_default().push(step.to_string());
        }
    }
    steps
}

/// Returns the number of pods that Petrel deleted.
/// They are counted separately, because deletions have no annotations.
fn deletes(env: &Environment) -> usize {
    env.cluster.effects().iter().filter(|effect| effect.body["kind"] == "Eviction").count()
}

fn fresh_key() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// Sends a command and the necessary votes, with retries. Returns the request when it has ended.
async fn carry_through(ask: &Api, vote: &[Api], key: &str, line: &str) -> serde_json::Value {
    let id = ask.ask_until_accepted(key, line).await["request"]["id"].as_str().expect("an id").to_string();
    wait::until(&format!("'{line}' to end"), || async {
        let request = ask.request(&id).await.ok()?;
        let state = request["state"].as_str()?.to_string();
        // A runbook can also need an approval in the middle of its run.
        if state == "awaiting" || !request["run"]["question"].is_null() {
            for voter in vote {
                let _ = voter.vote(&id, "approve", None).await;
            }
        }
        FINAL.contains(&state.as_str()).then_some(request)
    })
    .await
}

/// Repeats a command, and kills Petrel once before and once after each of the command's commits.
/// Each step in `changes` must change the cluster exactly once. Returns the number of kills.
async fn die_everywhere(env: &mut Environment, changes: &[&str], line: impl Fn(usize) -> String) -> usize {
    let (ann, bob, cat) = (env.api("ann"), env.api("bob"), env.api("cat"));
    let before = env.proxy.seen();
    let undisturbed = carry_through(&ann, &[bob, cat], &fresh_key(), &line(0)).await;
    assert_eq!(undisturbed["state"], "succeeded", "{undisturbed}\n{}", env.logs());
    let boundaries: Vec<String> = env
        .proxy
        .seen()
        .into_iter()
        .filter(|(label, count)| before.get(label).unwrap_or(&0) < count)
        .map(|(label, _)| label)
        .filter(|label| {
            ["request.", "run.", "step.", "temporary.", "layers.lock", "layers.write"]
                .iter()
                .any(|family| label.starts_with(family))
        })
        .collect();
    assert!(boundaries.len() >= 5, "too few named commit boundaries: {boundaries:?}");

    let mut deaths = 0;
    for (round, (label, side)) in
        boundaries.iter().flat_map(|label| [(label, Side::Before), (label, Side::After)]).enumerate()
    {
        let (round, key) = (round + 1, fresh_key());
        let deleted = deletes(env);
        env.proxy.arm(Trap { label: label.clone(), side, skip: 0 });
        let doomed = tokio::spawn({
            let (ann, voters) = (env.api("ann"), [env.api("bob"), env.api("cat")]);
            let (key, line) = (key.clone(), line(round));
            async move { carry_through(&ann, &voters, &key, &line).await }
        });
        wait::until(&format!("a kill {side:?} {label}, or the end"), || async {
            (env.proxy.sprung() || doomed.is_finished()).then_some(())
        })
        .await;
        doomed.abort();
        if env.proxy.disarm() {
            deaths += 1;
            env.replace_dead_replica().await.expect("a new replica");
        }
        let voters = [env.api("bob"), env.api("cat")];
        let request = carry_through(&env.api("ann"), &voters, &key, &line(round)).await;
        assert_eq!(request["state"], "succeeded", "killed {side:?} {label}: {request}\n{}", env.logs());
        let id = request["id"].as_str().expect("an id");
        if line(round).starts_with("delete-pod") {
            assert_eq!(deletes(env), deleted + 1, "killed {side:?} {label}: not exactly one pod deleted");
        } else {
            let steps = effects(env).remove(id).unwrap_or_default();
            assert_eq!(steps, changes, "killed {side:?} {label}: not each change exactly once");
        }
    }
    deaths
}

/// Most actions change the cluster in a single step, which has this name.
const ONE: [&str; 1] = ["act/0"];

async fn nothing_is_left_taken_and_the_record_is_whole(env: &Environment) {
    let depth = env.ledger.runs().queue_depth().await.expect("queue depth");
    assert_eq!((depth.queued, depth.running), (0, 0), "runs are still queued or held");
    wait::until("everything sealed", || async {
        let verified = env.ledger.audit().verify(&[], &[], |_, _| {}).await.expect("verify");
        assert_eq!(verified.faults, vec![], "faults in the audit log");
        verified.unsealed.is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_scale_survives_death_at_every_commit() {
    scale_and_die_everywhere(1).await;
}

#[tokio::test]
async fn other_replicas_continue_after_a_kill_at_any_commit() {
    if !long() {
        return println!("skipped: runs with ./dev test --long");
    }
    scale_and_die_everywhere(3).await;
}

#[tokio::test]
async fn a_temporary_change_is_given_back_after_death_at_every_commit() {
    if !long() {
        return println!("skipped: runs with ./dev test --long");
    }
    let mut env = Environment::for_crashes(1).await.expect("an environment");
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let line = format!("scale deploy/checkout 2 --for 2s{}", env.scope_options());
    let deaths = die_everywhere(&mut env, &["act/0", "undo/0"], |_| line.clone()).await;
    assert!(deaths >= 16, "only {deaths} kills: the traps do not reach the commits");
    assert_eq!(env.ledger.temporary().active().await.expect("the temporary changes"), []);
    nothing_is_left_taken_and_the_record_is_whole(&env).await;
}

async fn scale_and_die_everywhere(replicas: usize) {
    let mut env = Environment::for_crashes(replicas).await.expect("an environment");
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let at = env.scope_options();
    let deaths =
        die_everywhere(&mut env, &ONE, |round| format!("scale deploy/checkout {}{at}", 2 + round % 3)).await;
    assert!(deaths >= 10, "only {deaths} kills: the traps do not reach the commits");
    nothing_is_left_taken_and_the_record_is_whole(&env).await;
}

/// A runbook that changes a Deployment, waits long enough to release its worker, asks for approval,
/// and then makes another change.
const RUNBOOK: &str = r#"runbook "grow-and-mark" {
  about "Set the replicas, and mark the Deployment when they are ready"
  target web: "Deployment"
  param to: count(1, 9) "Number of replicas"
  param mark: text "Any text"
  then [
    set(web.spec.replicas: to),
    wait 30s until now(web).status.readyReplicas == to,
    wait 1s,
    approve within 10m,
    set(web.metadata.annotations["example.org/mark"]: mark)
  ]
}
"#;

#[tokio::test]
async fn a_runbook_survives_death_at_every_commit() {
    if !long() {
        return println!("skipped: runs with ./dev test --long");
    }
    let env = Environment::for_crashes(0).await.expect("an environment");
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    let rules = env.folder().join("rules");
    std::fs::create_dir(&rules).expect("a folder");
    std::fs::write(rules.join("grow.heal"), RUNBOOK).expect("a runbook");
    let config = format!("[heal]\nrules = \"{}\"\n", rules.display());
    let mut env = env.with_more_config(config).expect("a configuration");
    env.start().await.expect("a replica");
    env.cluster.deployment("checkout", 1).await.expect("a deployment");
    let at = env.scope_options();
    let line = |round| format!("grow-and-mark deploy/checkout --to {} --mark r{round}{at}", 2 + round % 3);
    let deaths = die_everywhere(&mut env, &["act/0", "act/4"], line).await;
    assert!(deaths >= 20, "only {deaths} kills: the traps do not reach the commits");
    nothing_is_left_taken_and_the_record_is_whole(&env).await;
}

#[tokio::test]
async fn every_action_survives_death_at_every_commit() {
    if !long() {
        return println!("skipped: runs with ./dev test --long");
    }
    let mut env = Environment::for_crashes(1).await.expect("an environment");
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    env.cluster.workload("StatefulSet", "db", 2).await.expect("a stateful set");
    env.cluster.workload("DaemonSet", "agent", 0).await.expect("a daemon set");
    env.cluster.create(serde_json::json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"},
        "spec": {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": {"spec": {
            "restartPolicy": "Never", "containers": [{"name": "job", "image": "registry.example/shop/job:1.0"}]}}}}}
    })).await.expect("a cron job");
    let at = env.scope_options();
    for (name, line) in [
        (
            "set-image",
            Box::new(|round| format!("set-image deploy/checkout app=registry.example/shop/app:2.{round}{at}"))
                as Box<dyn Fn(usize) -> String>,
        ),
        (
            "set-resources",
            Box::new(|round| {
                format!("set-resources sts/db --container app --requests cpu={}m{at}", 20 + round)
            }),
        ),
        (
            "pause and resume",
            Box::new(|round| {
                format!("{} deploy/checkout{at}", if round % 2 == 0 { "pause" } else { "resume" })
            }),
        ),
        ("rollback", Box::new(|_| format!("rollback sts/db{at}"))),
        ("restart a daemon set", Box::new(|_| format!("restart ds/agent{at}"))),
        ("delete-pod", Box::new(|_| format!("delete-pod pod/db-0{at}"))),
        ("run-job", Box::new(|_| format!("run-job cj/nightly{at}"))),
    ] {
        let deaths = die_everywhere(&mut env, &ONE, line).await;
        assert!(deaths >= 8, "{name}: only {deaths} deaths");
    }
    nothing_is_left_taken_and_the_record_is_whole(&env).await;
}

#[tokio::test]
async fn random_kills_under_load_repeat_no_effect_and_lose_nothing() {
    let (kills, replicas, submitters) = if long() { (500, 3, 8) } else { (15, 3, 4) };
    let mut env = Environment::for_crashes(replicas).await.expect("an environment");
    if !env.cluster.is_own() {
        return println!("skipped: the audit log of this cluster is unknown");
    }
    for n in 0..submitters {
        env.cluster.deployment(&format!("app-{n}"), 1).await.expect("a deployment");
    }
    let bases: std::sync::Arc<std::sync::Mutex<Vec<String>>> = std::sync::Arc::new(std::sync::Mutex::new(
        env.replicas.iter().map(|replica| replica.base.clone()).collect(),
    ));
    let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let tasks: Vec<_> = (0..submitters)
        .map(|n| {
            let (at, bases, stop) = (env.scope_options(), bases.clone(), stop.clone());
            let (ann, bob) = (env.api("ann"), env.api("bob"));
            tokio::spawn(async move {
                let mut ended = Vec::new();
                for round in 0.. {
                    if stop.load(std::sync::atomic::Ordering::SeqCst) {
                        break;
                    }
                    let (key, line) = (
                        format!("load-{n}-{round}"),
                        format!("scale deploy/app-{n} {}{at}", 1 + (round + 1) % 3),
                    );
                    // Send each attempt to another replica, as a load balancer would.
                    let mut turn = n + round;
                    let request = wait::until(&format!("'{line}' to end"), || {
                        turn += 1;
                        let base = {
                            let bases = bases.lock().unwrap();
                            bases[turn % bases.len()].clone()
                        };
                        let (ann, bob, key, line) = (ann.at(&base), bob.at(&base), key.clone(), line.clone());
                        async move {
                            let request = ann.ask(&key, &line).await.ok()?["request"].clone();
                            let id = request["id"].as_str()?.to_string();
                            if request["state"] == "awaiting" {
                                let _ = bob.vote(&id, "approve", None).await;
                            }
                            let request = ann.request(&id).await.ok()?;
                            FINAL.contains(&request["state"].as_str()?).then_some(request)
                        }
                    })
                    .await;
                    ended.push(request);
                }
                ended
            })
        })
        .collect();

    for n in 0..kills {
        let index = env.replicas.len() - replicas + n % replicas;
        env.replicas[index].process.kill().await;
        let fresh = env.spawn().expect("a new replica");
        let replica = env.replicas.pop().expect("the new replica");
        assert_eq!(fresh, env.replicas.len());
        replica.ready().await;
        bases.lock().unwrap()[n % replicas] = replica.base.clone();
        env.replicas[index] = replica;
    }
    stop.store(true, std::sync::atomic::Ordering::SeqCst);

    let mut requests = Vec::new();
    for task in tasks {
        requests.extend(task.await.expect("a submitter"));
    }
    let effects = effects(&env);
    for request in &requests {
        let id = request["id"].as_str().expect("an id");
        assert_eq!(request["state"], "succeeded", "{request}\n{}", env.logs());
        assert_eq!(effects.get(id).map(Vec::len), Some(1), "request {id}: not exactly one effect");
    }
    assert_eq!(effects.len(), requests.len(), "some change belongs to no finished request");
    println!("{kills} kills, {} requests, each effect exactly once", requests.len());
    nothing_is_left_taken_and_the_record_is_whole(&env).await;
}
