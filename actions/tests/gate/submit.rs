//! Tests how the gate stores requests, and which reasons its refusals give.

use super::environment::{Environment, RULES, ask, ballot};
use crate::environment::load_runbooks;
use crate::runbook::write::{at, call, define, runbook, set, text, value};
use crate::runner::course::compute::block_queue;
use crate::runner::environment::broken_webhook;
use actions::runbook::{Runbook, Statement};
use engine::gate::{Explanation, Rejection, SubmitOutcome};
use ledger::{RequestOrigin, WaitingIncident};
use model::{Ask, Decision, IncidentId, Refusal, RequestId, RequestState, Target, Verdict};
use serde_json::json;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

#[tokio::test]
async fn an_allowed_request_is_planned_approved_and_queued_at_once() {
    let env = Environment::new("allowed", RULES).await;
    let request = env.request(ask("console:joe", "restart", "checkout", json!({}))).await;
    assert_eq!(request.state, RequestState::Approved, "{:?}", request.note);
    assert_eq!(request.ask.person.0, "joe", "the policy file decides who it is, not the interface");
    assert_eq!(request.policy, env.gate.policy.current().version());
    assert!(request.plan.target.uid.is_some());
    assert!(env.ledger.requests().view(request.id).await.unwrap().unwrap().run.is_some());
    let calls = env.practice.audit();
    assert!(calls.iter().all(|call| call.dry_run), "planning only reads: {calls:?}");
}

#[tokio::test]
async fn planning_does_not_wait_for_the_computations_of_other_people() {
    let env = Environment::new("own_queue", RULES).await;
    let mut large = env.practice.get("apps/v1", "Deployment", Some("shop"), "checkout").unwrap();
    large["spec"]["template"]["spec"]["containers"][0]["args"] = json!(vec!["some argument"; 5_000]);
    env.practice.apply(large);
    env.practice.settled().await;
    let others = [None, Some("console:eve".into())].map(block_queue);
    env.request(ask("console:joe", "restart", "checkout", json!({}))).await;
    assert!(others.iter().all(|other| other.send(()).is_ok()));
}

#[tokio::test]
async fn a_request_that_needs_votes_expires_after_the_time_in_its_rule() {
    let env = Environment::new("needs", RULES).await;
    let request = env.awaiting().await;
    assert_eq!(request.state, RequestState::Awaiting);
    let waits = request.expires_at.unwrap() - request.created_at;
    assert_eq!(waits.total(jiff::Unit::Minute).unwrap(), 30.0);
    assert!(env.ledger.requests().view(request.id).await.unwrap().unwrap().run.is_none());
}

#[tokio::test]
async fn a_person_who_can_approve_the_same_change_makes_no_second_request() {
    let one = r#"
[[rule]]
name = "developers need one"
action = "scale"
when = '"developers" in actor.groups'
decide = "approve"
from = ["sre"]
"#;
    let env = Environment::new("same_change", &format!("{one}{RULES}")).await;
    let first = env.awaiting().await;
    for (actor, can_approve) in [("console:ann", true), ("console:eve", false)] {
        let room = Some(model::RoomId("console:ops".into()));
        let typed = Ask { room, ..ask(actor, "scale", "checkout", json!({ "replicas": 5 })) };
        let submitted =
            env.gate.submit(typed, &RequestOrigin::Command(RequestId::new()), env.now).await.unwrap();
        let SubmitOutcome::Request { request, .. } = submitted else { panic!("{submitted:?}") };
        assert_eq!((request.id == first.id, request.state), (can_approve, RequestState::Awaiting), "{actor}");
    }
}

#[tokio::test]
async fn a_request_that_is_refused_because_of_its_plan_is_stored_with_the_reason() {
    let small =
        "\n[[rule]]\nname = \"small ones\"\naction = \"pause\"\nwhen = 'plan.of < 3'\ndecide = \"allow\"";
    let env = Environment::new("refused", &format!("{RULES}{small}")).await;
    let request = env.request(ask("console:joe", "pause", "checkout", json!({}))).await;
    assert_eq!(env.stored(request.id).await.state, RequestState::Refused);
    let Decision::Refuse { rule, reason, .. } = &request.decision else { panic!("{:?}", request.decision) };
    assert_eq!(rule, "default");
    assert_eq!(request.note.as_ref(), Some(reason));
}

#[tokio::test]
async fn a_request_that_policy_refuses_with_any_plan_is_not_planned_and_runs_no_command() {
    let rule = "\n[[rule]]\nname = \"no logs\"\naction = \"rotate-logs\"\ndecide = \"refuse\"\nmessage = \"Ask ann.\"";
    let env = Environment::new("unplanned", &format!("{RULES}{rule}")).await;
    let commands = Arc::new(AtomicU32::new(0));
    let count = commands.clone();
    env.practice.on_exec(move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        None
    });
    let mut the_ask =
        ask("console:joe", "rotate-logs", "checkout", json!({ "files": "/var/log/*.log", "keep": 1 }));
    let refused =
        SubmitOutcome::Rejected(Rejection::Refused(Refusal::Policy { reason: "Ask ann.".to_string() }));
    assert_eq!(env.gate.submit(the_ask.clone(), &RequestOrigin::Other, env.now).await.unwrap(), refused);
    assert_eq!(commands.load(Ordering::Relaxed), 0);
    // The gate also refuses a request for a node before planning, because planning could create a
    // pod on the node.
    let mut on_node = the_ask.clone();
    (on_node.target.kind, on_node.target.name) = ("Node".to_string(), "lab-node-1".to_string());
    assert_eq!(env.gate.submit(on_node, &RequestOrigin::Other, env.now).await.unwrap(), refused);
    // The refusal needs no call to the cluster, so it also works for a cluster that does not
    // respond.
    the_ask.target.cluster = "dead".to_string();
    assert_eq!(env.gate.submit(the_ask.clone(), &RequestOrigin::Other, env.now).await.unwrap(), refused);

    let entries = env.entries().await;
    let [(kind, body), _, _] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!((kind.as_str(), &body["rule"]), ("ask.rejected", &json!("no logs")));
    assert_eq!(env.ledger.requests().request_by_key(&the_ask.key).await.unwrap(), None);
    let explained = env.gate.explain(&the_ask, env.now).await.unwrap();
    assert!(matches!(explained, Explanation::Refused(_)), "{explained:?}");
}

#[tokio::test]
async fn a_runbook_reads_only_what_the_requester_may_describe() {
    let other = call("object", [value("ConfigMap"), value("prices"), at("place")]);
    let steps = vec![set("it.spec.replicas", value(5))];
    let copies =
        Runbook { parameters: vec![text("place")], ..runbook("copy-prices", "Deployment", steps.clone()) };
    let copies = Runbook { before: vec![define("other", other)], ..copies };
    let fault = (Some("fault".to_string()), value("slow-api"));
    let drill = Statement::Call {
        name: "drill".to_string(),
        arguments: vec![(None, value("ns/payroll")), fault],
        binds: None,
    };
    let breaks = runbook("test-payroll", "Deployment", [steps, vec![drill]].concat());
    load_runbooks(vec![copies.load(capacity::BUILT_IN), breaks.load(capacity::BUILT_IN)]);
    let rules = r#"
[[rule]]
name = "payroll is private"
action = "query"
when = 'target.namespace == "payroll" && !("sre" in actor.groups)'
decide = "refuse"

[[rule]]
name = "all"
action = "*"
decide = "allow"
"#;
    let env = Environment::new("runbook", rules).await;
    let submit = |actor, runbook, place| {
        let ask = ask(actor, runbook, "checkout", json!({ "place": place }));
        async { env.gate.submit(ask, &RequestOrigin::Other, env.now).await.unwrap() }
    };
    for runbook in ["copy-prices", "test-payroll"] {
        let refused = submit("console:joe", runbook, "payroll").await;
        let SubmitOutcome::Rejected(Rejection::NoPlan(why)) = &refused else { panic!("{refused:?}") };
        assert!(why.contains("The rule \"payroll is private\" refuses this."), "{why}");
    }
    for (actor, place) in [("console:joe", "shop"), ("console:ann", "payroll")] {
        let planned = submit(actor, "copy-prices", place).await;
        assert!(matches!(planned, SubmitOutcome::Request { .. }), "{planned:?}");
    }
}

#[tokio::test]
async fn the_namespace_of_a_node_is_ignored() {
    let rule = "\n[[rule]]\nname = \"own namespace\"\naction = \"drill\"\nwhen = 'target.namespace == \"shop\"'\ndecide = \"allow\"";
    let env = Environment::new("nonamespace", &format!("{RULES}{rule}")).await;
    let mut the_ask = ask("console:joe", "drill", "lab-node-1", json!({ "fault": "node-pressure" }));
    the_ask.target.kind = "Node".to_string();
    let answer = env.gate.submit(the_ask, &RequestOrigin::Other, env.now).await.unwrap();
    assert!(matches!(answer, SubmitOutcome::Rejected(Rejection::Refused(_))), "{answer:?}");
}

#[tokio::test]
async fn only_a_custom_kind_with_a_namespace_needs_one() {
    let close = |name: &str, kind: &str| Runbook {
        many: kind == "Queue.example.org",
        ..runbook(name, kind, vec![set("it.spec.size", value(0))])
    };
    load_runbooks(vec![
        close("close-fleet", "Fleet.example.org").load(capacity::BUILT_IN),
        close("close-queues", "Queue.example.org").load(capacity::BUILT_IN),
    ]);
    let rule = r#"
[[rule]]
name = "outside of namespaces"
action = "*"
when = 'target.namespace == "" && actor.person == "joe"'
decide = "allow"
"#;
    let env = Environment::new("customscope", rule).await;
    let mut fleets = simulator::definition("example.org/v1", "Fleet");
    fleets["spec"]["scope"] = json!("Cluster");
    env.practice.apply(fleets);
    env.practice.apply(simulator::definition("example.org/v1", "Queue"));
    env.practice.settled().await;
    env.practice.apply(json!({"apiVersion": "example.org/v1", "kind": "Fleet",
        "metadata": {"name": "spot"}, "spec": {"size": 3}}));

    let mut fleet = ask("console:joe", "close-fleet", "spot", json!({}));
    fleet.target = Target::new("lab", Some("shop"), "Fleet", "spot");
    let request = env.request(fleet).await;
    assert_eq!((request.state, &request.ask.target.namespace), (RequestState::Approved, &None));

    for actor in ["console:joe", "console:ann"] {
        let mut queues = ask(actor, "close-queues", "all", json!({}));
        queues.target = Target::new("lab", None, "Queue", "team=data");
        let answer = env.gate.submit(queues, &RequestOrigin::Other, env.now).await.unwrap();
        assert_eq!(
            answer,
            SubmitOutcome::Rejected(Rejection::NoPlan("add the namespace of Queue team=data with -n".into()))
        );
    }
}

#[tokio::test]
async fn twenty_simultaneous_submits_with_one_key_create_one_request() {
    let env = Environment::new("idempotent", RULES).await;
    let the_ask = ask("console:joe", "restart", "checkout", json!({}));
    let submits = (0..20).map(|_| env.gate.submit(the_ask.clone(), &RequestOrigin::Other, env.now));
    let all: Vec<(model::RequestId, bool)> = futures::future::join_all(submits)
        .await
        .into_iter()
        .map(|submitted| match submitted.unwrap() {
            SubmitOutcome::Request { request, is_new } => (request.id, is_new),
            other => panic!("{other:?}"),
        })
        .collect();
    assert!(all.iter().all(|(id, _)| *id == all[0].0), "{all:?}");
    assert_eq!(all.iter().filter(|(_, is_new)| *is_new).count(), 1);
    let submitted = env.entries().await.into_iter().filter(|(kind, _)| kind == "request.submitted");
    assert_eq!(submitted.count(), 1);
}

#[tokio::test]
async fn a_repeated_key_returns_the_request_without_a_new_plan() {
    let env = Environment::new("known", RULES).await;
    let the_ask = ask("console:joe", "restart", "checkout", json!({}));
    let first = env.request(the_ask.clone()).await;
    env.practice.clone().stop().await;
    let typed = RequestOrigin::Command(RequestId::new());
    let again = env.gate.submit(the_ask.clone(), &typed, env.now).await.unwrap();
    assert_eq!(
        again,
        SubmitOutcome::Request { request: Box::new(env.stored(first.id).await), is_new: false }
    );
    let other = Ask { key: the_ask.key, ..ask("console:joe", "restart", "cart", json!({})) };
    let other = env.gate.submit(other, &typed, env.now).await.unwrap();
    assert!(
        matches!(other, SubmitOutcome::Rejected(Rejection::Refused(_))),
        "the key belongs to another command: {other:?}"
    );
}

#[tokio::test]
async fn a_rule_that_repeats_its_request_gets_the_first_with_or_without_a_new_plan() {
    let env = Environment::new("known_to_rule", RULES).await;
    let the_ask = ask("console:joe", "restart", "checkout", json!({}));
    let first = env.request(the_ask.clone()).await;
    let waiting = WaitingIncident {
        incident: IncidentId::new(),
        request: first.id,
        rooms: Vec::new(),
        due_at: env.now,
    };
    let origin = RequestOrigin::Rule(waiting);
    let known = SubmitOutcome::Request { request: Box::new(env.stored(first.id).await), is_new: false };
    assert_eq!(env.gate.submit(the_ask.clone(), &origin, env.now).await.unwrap(), known);
    env.practice.clone().stop().await;
    assert_eq!(env.gate.submit(the_ask, &origin, env.now).await.unwrap(), known);
}

#[tokio::test]
async fn an_unknown_person_is_refused_with_a_hint_and_recorded_without_secrets() {
    let env = Environment::new("stranger", RULES).await;
    let mut the_ask = ask("slack:T1:U9", "restart", "checkout", json!({}));
    the_ask.line = "restart deploy/checkout --token hunter2".to_string();
    let SubmitOutcome::Rejected(Rejection::Refused(refusal)) =
        env.gate.submit(the_ask, &RequestOrigin::Other, env.now).await.unwrap()
    else {
        panic!()
    };
    assert!(refusal.to_string().contains("the platform team"), "{refusal}");
    let later = env.now + jiff::SignedDuration::from_hours(1);
    assert_eq!(env.gate.ledger.audit().record_unknown_identities(later).await.unwrap(), 1);
    let entries = env.entries().await;
    let [(kind, body)] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!(kind, "ask.rejected");
    assert_eq!(body["first"]["line"], "restart deploy/checkout --token (hidden)");
    assert!(!format!("{entries:?}").contains("hunter2"));
}

#[tokio::test]
async fn a_request_without_a_plan_returns_the_reason_and_is_logged() {
    let env = Environment::new("noplan", RULES).await;
    let nothing = |ask| async { env.gate.submit(ask, &RequestOrigin::Other, env.now).await.unwrap() };
    let no_such = nothing(ask("console:joe", "restart", "chekout", json!({}))).await;
    assert!(
        matches!(&no_such, SubmitOutcome::Rejected(Rejection::NotFound(why)) if why.contains("chekout")),
        "{no_such:?}"
    );
    let mut elsewhere = ask("console:joe", "restart", "checkout", json!({}));
    elsewhere.target.cluster = "labb".to_string();
    let no_cluster = nothing(elsewhere).await;
    assert!(
        matches!(&no_cluster, SubmitOutcome::Rejected(Rejection::NoPlan(why)) if why.contains("did you mean 'lab'")),
        "{no_cluster:?}"
    );
    let no_action = nothing(ask("console:joe", "restrat", "checkout", json!({}))).await;
    assert!(
        matches!(&no_action, SubmitOutcome::Rejected(Rejection::Refused(Refusal::Invalid { reason }))
            if reason.contains("'restart'")),
        "{no_action:?}"
    );
    let same = nothing(ask("console:joe", "scale", "checkout", json!({ "replicas": 3 }))).await;
    assert!(
        matches!(&same, SubmitOutcome::Rejected(Rejection::NoChange(why)) if why.contains("nothing to do")),
        "{same:?}"
    );
    let kinds: Vec<String> = env.entries().await.into_iter().map(|(kind, _)| kind).collect();
    assert_eq!(kinds, ["ask.rejected"; 4]);

    let quoted = json!({ "title": "Deploy", "started_by": "postgres://app:hunter2@db/shop" });
    let answer = nothing(ask("console:joe", "external", "shop", quoted)).await;
    assert!(
        matches!(&answer, SubmitOutcome::Rejected(Rejection::NoPlan(why)) if why.contains("app:(hidden)@db")),
        "{answer:?}"
    );
    assert!(!format!("{:?}", env.entries().await).contains("hunter2"));
}

#[tokio::test]
async fn a_secret_in_the_target_or_action_of_a_rejected_request_is_not_logged() {
    let env = Environment::new("secret_target", RULES).await;
    let secret = "password=hunter2";
    for (action, target) in [
        ("restart", Target::new("lab", Some("shop"), "Deployment", secret)),
        ("restart", Target::new("lab", Some("shop"), secret, "checkout")),
        ("restart", Target::new("lab", Some(secret), "Deployment", "checkout")),
        ("restart", Target::new(secret, Some("shop"), "Deployment", "checkout")),
        (secret, Target::new("lab", Some("shop"), "Deployment", "checkout")),
    ] {
        let typed = Ask { target, ..ask("console:joe", action, "checkout", json!({})) };
        let answer = env.gate.submit(typed, &RequestOrigin::Other, env.now).await.unwrap();
        assert!(matches!(answer, SubmitOutcome::Rejected(_)), "{answer:?}");
    }
    let entries = format!("{:?}", env.entries().await);
    assert!(entries.contains("lab: shop/Deployment password=(hidden)"), "{entries}");
    assert!(!entries.contains("hunter2"), "{entries}");
}

#[tokio::test]
async fn a_huge_input_is_truncated_in_the_answer_and_in_the_audit_log() {
    let env = Environment::new("huge_rejection", RULES).await;
    let huge = "x".repeat(100_000);
    // The limit falls inside the password, unless Petrel hides the password first.
    let cluster = format!("{} postgres://app:{}@db {huge}", "x".repeat(7_900), "hunter2".repeat(20));
    let mut no_cluster = ask("console:joe", "restart", "checkout", json!({}));
    no_cluster.target.cluster = cluster;
    // The planner quotes this name in its error.
    let no_object = ask("console:joe", "restart", &huge, json!({}));
    for huge_ask in [no_cluster, Ask { key: "second".into(), ..no_object }] {
        let answer = env.gate.submit(huge_ask, &RequestOrigin::Other, env.now).await.unwrap();
        let SubmitOutcome::Rejected(rejection) = answer else { panic!("a request was stored") };
        let why = rejection.reason();
        assert!(why.chars().count() <= 8_000, "{} bytes", why.len());
        assert!(!why.contains("hunter2"));
    }
    let entries = env.entries().await;
    assert_eq!(entries.len(), 2);
    for (kind, body) in entries {
        let bytes = body.to_string().len();
        assert!(kind == "ask.rejected" && bytes < 32_000, "{kind}: {bytes} bytes");
    }
}

#[tokio::test]
async fn a_request_for_a_dead_cluster_is_rejected() {
    let env = Environment::new("dead", RULES).await;
    let mut the_ask = ask("console:joe", "restart", "checkout", json!({}));
    the_ask.target.cluster = "dead".to_string();
    let answer = env.gate.submit(the_ask, &RequestOrigin::Other, env.now).await.unwrap();
    assert!(
        matches!(&answer, SubmitOutcome::Rejected(Rejection::Unavailable(why)) if why.contains("dead")),
        "{answer:?}"
    );
}

#[tokio::test]
async fn a_longer_timeout_lets_planning_wait_for_a_webhook_that_hangs() {
    let mut env = Environment::new("hanging_webhook", RULES).await;
    let mut webhook = broken_webhook("UPDATE", "deployments");
    webhook["webhooks"][0]["timeoutSeconds"] = json!(11);
    webhook["webhooks"][0]["failurePolicy"] = json!("Ignore");
    env.practice.apply(webhook);
    let restart = || ask("console:joe", "restart", "checkout", json!({}));

    for seconds in [2, 10] {
        env.set_timeout(seconds);
        let answer = env.gate.submit(restart(), &RequestOrigin::Other, env.now).await.unwrap();
        assert!(
            matches!(&answer, SubmitOutcome::Rejected(Rejection::Unavailable(why)) if why.contains("webhook")),
            "{answer:?}"
        );
    }
    env.set_timeout(45);
    env.request(restart()).await;
}

#[tokio::test]
async fn a_dry_run_is_planned_and_never_queued() {
    let env = Environment::new("dryrun", RULES).await;
    let mut the_ask = ask("console:joe", "restart", "checkout", json!({}));
    the_ask.dry_run = true;
    let request = env.request(the_ask).await;
    assert_eq!(request.state, RequestState::Planned);
    assert!(env.ledger.requests().view(request.id).await.unwrap().unwrap().run.is_none());
}

#[tokio::test]
async fn a_planned_start_in_a_freeze_gets_a_warning_and_waits_for_its_time() {
    let freeze = "[[freeze]]\nname = \"stocktaking\"\nfrom = \"0 0 0 * * *\"\nlasts = \"24h\"\n";
    let env = Environment::new("planned", &format!("{RULES}\n{freeze}")).await;
    let mut the_ask = ask("console:joe", "scale", "checkout", json!({ "replicas": 5 }));
    the_ask.not_before = jiff::Timestamp::from_second(env.now.as_second() + 7200).ok();
    let request = env.request(the_ask).await;
    let notes = request.plan.blast.note_lines();
    assert!(notes.iter().any(|note| note.contains("the freeze \"stocktaking\" covers")), "{notes:?}");
    for voter in ["console:ann", "console:bob"] {
        env.click(&request, voter, Verdict::Approve).await.unwrap();
    }
    let view = env.ledger.requests().view(request.id).await.unwrap().unwrap();
    assert!(view.note().unwrap().starts_with("approved by ann and bob. Waiting until the planned start"));
    assert_eq!(view.run.unwrap().waits_until, view.request.ask.not_before);
}

#[tokio::test]
async fn a_parameter_does_not_confirm_the_name_of_a_hidden_cluster() {
    let hidden = "\n[[rule]]\nname = \"r\"\naction = \"query\"\nwhen = 'cluster.name == \"dead\"'\ndecide = \"refuse\"";
    let env = Environment::new("then", &format!("{RULES}{hidden}")).await;
    for name in ["dead", "moon"] {
        let the_ask = ask("console:joe", "helm-upgrade", "checkout", json!({ "then": name }));
        let explained = env.gate.explain(&the_ask, env.now).await.unwrap();
        assert_eq!(explained, Explanation::NoPlan(format!("then: there is no cluster '{name}'")));
    }
}

#[tokio::test]
async fn an_explanation_writes_nothing() {
    let env = Environment::new("explain", RULES).await;
    let the_ask = ask("console:joe", "scale", "checkout", json!({ "replicas": 5 }));
    let explained = env.gate.explain(&the_ask, env.now).await.unwrap();
    let Explanation::Decided(plan, explained) = explained else { panic!("{explained:?}") };
    assert!(plan.summary.contains("checkout"));
    assert!(matches!(explained.decision, Decision::Needs { .. }), "{explained:?}");
    assert_eq!(explained.trace.last().unwrap(), "rule \"scaling needs two\": matched");
    let stranger =
        env.gate.explain(&ask("slack:T1:U9", "restart", "checkout", json!({})), env.now).await.unwrap();
    assert!(matches!(&stranger, Explanation::NoPlan(why) if why.contains("slack:T1:U9")), "{stranger:?}");
    assert_eq!(env.entries().await, []);
    assert_eq!(env.ledger.requests().request_by_key(&the_ask.key).await.unwrap(), None);
}

#[tokio::test]
async fn reasons_are_stored_without_secrets() {
    let env = Environment::new("reasons", RULES).await;
    let mut the_ask = ask("console:joe", "scale", "checkout", json!({ "replicas": 5 }));
    the_ask.why = Some("apiKey=hunter2 leaked".to_string());
    let request = env.request(the_ask).await;
    assert_eq!(request.ask.why.as_deref(), Some("apiKey=(hidden) leaked"));
    let mut yes = ballot(&request, "console:ann", Verdict::Approve);
    yes.reason = Some("--token hunter2 was seen".to_string());
    env.vote(&yes).await.unwrap();
    let why = Some("now it is password: hunter2");
    let cancelled = env.cancel(request.id, "console:joe", why).await.unwrap();
    assert!(cancelled.note.unwrap().contains("password: (hidden)"));
    let view = env.ledger.requests().view(request.id).await.unwrap().unwrap();
    assert_eq!(view.votes[0].reason.as_deref(), Some("--token (hidden) was seen"));
    let entries = format!("{:?}", env.entries().await);
    assert_eq!(entries.matches("(hidden)").count(), 3, "{entries}");
    assert!(!entries.contains("hunter2") && !format!("{view:?}").contains("hunter2"), "{entries}");
}
