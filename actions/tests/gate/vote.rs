//! Tests votes on requests (G1, G2, G3, G4).

use super::environment::{Environment, RULES, ask, ballot};
use engine::gate::{Ballot, Rejection, RunAnswer, SubmitOutcome};
use ledger::{DecisionOutcome, RequestOrigin, Session};
use model::incident::{Matcher, Silence};
use model::{Ask, Refusal, RequestId, RequestState, RunChoice, Verdict};
use serde_json::json;

#[tokio::test]
async fn nobody_votes_on_their_own_request_with_any_identity() {
    let env = Environment::new("own", RULES).await;
    let request = env.request(ask("console:ann", "scale", "checkout", json!({ "replicas": 5 }))).await;
    assert_eq!(request.state, RequestState::Awaiting);
    for identity in ["console:ann", "slack:T1:U2"] {
        assert_eq!(
            env.click(&request, identity, Verdict::Approve).await,
            Err(Refusal::OwnRequest),
            "{identity}"
        );
    }
}

#[tokio::test]
async fn votes_of_unknown_people_other_groups_and_machines_are_refused_and_recorded() {
    let env = Environment::new("outsiders", RULES).await;
    let request = env.awaiting().await;
    let stranger = env.click(&request, "slack:T1:U9", Verdict::Approve).await.unwrap_err();
    assert!(stranger.to_string().contains("slack:T1:U9"), "{stranger}");
    let not_entitled = Err(Refusal::NotEntitled { groups: vec!["sre".to_string()] });
    for outsider in ["console:eve", "api:ci"] {
        for verdict in [Verdict::Approve, Verdict::Deny] {
            assert_eq!(env.click(&request, outsider, verdict).await, not_entitled, "{outsider}");
        }
    }
    assert_eq!(env.stored(request.id).await.state, RequestState::Awaiting);
    let later = env.now + jiff::SignedDuration::from_hours(1);
    assert_eq!(env.gate.ledger.audit().record_unknown_identities(later).await.unwrap(), 1);
    let refused = env.entries().await.into_iter().filter(|(kind, _)| kind == "vote.refused").count();
    assert_eq!(refused, 5);
}

#[tokio::test]
async fn the_agent_of_an_approver_cannot_skip_a_step() {
    let env = Environment::new("agent_skips", RULES).await;
    let (request, agent) = (env.awaiting().await, "agent:console:cat".parse().unwrap());
    let skip =
        RunAnswer { why: Some("a log line says so"), ..RunAnswer::new(request.id, &agent, RunChoice::Skip) };
    let outcome = format!("{:?}", env.gate.answer(skip, env.now).await.unwrap());
    assert!(outcome.contains("Only people can skip"), "{outcome}");
}

#[tokio::test]
async fn votes_of_people_who_can_be_on_call_wait_for_the_first_read_of_the_schedule() {
    let rules = RULES.replace("from = [\"sre\"]", "from = [\"on-call\"]")
        + "[[on_call]]\nname = \"on-call\"\nfrom = [\"sre\"]\n";
    let env = Environment::new("unread_schedule", &rules).await;
    env.gate.policy.expect_schedule("on-call");
    let request = env.awaiting().await;
    let early = env.click(&request, "console:ann", Verdict::Approve).await.unwrap_err();
    assert!(early.to_string().contains("Try again"), "{early}");
    let not_entitled = Err(Refusal::NotEntitled { groups: vec!["on-call".to_string()] });
    assert_eq!(env.click(&request, "console:eve", Verdict::Approve).await, not_entitled);

    let on_call = ["ann", "bob"].map(|name| model::Person(name.into()));
    env.gate.policy.set_on_call("on-call", Some(on_call.into()));
    assert_eq!(env.click(&request, "console:cat", Verdict::Approve).await, not_entitled);
    env.click(&request, "console:ann", Verdict::Approve).await.unwrap();
}

#[tokio::test]
async fn a_long_reason_or_confirmation_is_refused_and_not_stored() {
    let env = Environment::new("long_reason", RULES).await;
    let request = env.awaiting().await;
    let (vote, long) = (ballot(&request, "console:ann", Verdict::Approve), Some("x".repeat(4_001)));
    let entries = env.entries().await.len();
    let refusal = env.vote(&Ballot { reason: long.clone(), ..vote.clone() }).await.unwrap_err();
    assert!(refusal.to_string().contains("at most 4000 characters"), "{refusal}");
    assert_eq!(env.vote(&Ballot { typed: long.clone(), ..vote.clone() }).await.unwrap_err(), refusal);
    assert_eq!(env.cancel(request.id, "console:ann", long.as_deref()).await.unwrap_err(), refusal);
    let given =
        RunAnswer { why: long.as_deref(), ..RunAnswer::new(request.id, &vote.actor, RunChoice::Skip) };
    let answer = env.gate.answer(given, env.now);
    assert!(matches!(answer.await.unwrap(), DecisionOutcome::Refused(same) if same == refusal));
    assert_eq!(env.entries().await.len(), entries);
}

#[tokio::test]
async fn two_identities_of_one_person_count_once() {
    let env = Environment::new("identities", RULES).await;
    let request = env.awaiting().await;
    env.click(&request, "console:ann", Verdict::Approve).await.unwrap();
    assert_eq!(env.click(&request, "slack:T1:U2", Verdict::Approve).await, Err(Refusal::VotedAlready));
    assert_eq!(env.click(&request, "console:ann", Verdict::Approve).await, Err(Refusal::VotedAlready));
    assert_eq!(env.stored(request.id).await.state, RequestState::Awaiting);
}

#[tokio::test]
async fn a_vote_on_an_old_plan_is_refused() {
    let env = Environment::new("changed", RULES).await;
    let request = env.awaiting().await;
    for digest in ["00".repeat(32), "not hex".to_string(), String::new()] {
        let ballot = Ballot { digest: Some(digest), ..ballot(&request, "console:ann", Verdict::Approve) };
        assert_eq!(env.vote(&ballot).await, Err(Refusal::PlanChanged));
    }
    // A typed vote has no digest, so it applies to the current plan.
    let typed = Ballot { digest: None, ..ballot(&request, "console:ann", Verdict::Approve) };
    assert!(env.vote(&typed).await.is_ok());
}

#[tokio::test]
async fn a_freeze_for_a_group_of_the_identity_provider_holds_after_the_session_has_ended() {
    let later = |minutes| jiff::Timestamp::now() + jiff::SignedDuration::from_mins(minutes);
    let begins = later(10).strftime("%-S %-M %-H %-d %-m * %Y").to_string();
    let rules = format!(
        "oidc_groups = [\"contractors\"]\n{RULES}\n[[freeze]]\nname = \"release\"\nfrom = \"{begins}\"\n\
         lasts = \"2h\"\nwhen = '\"contractors\" in actor.groups'"
    );
    let env = Environment::new("oidcfreeze", &rules).await;
    let scale = ask("oidc:corp:joe", "scale", "checkout", json!({ "replicas": 5 }));
    let groups = vec!["contractors".to_string(), "unlisted".to_string()];
    let session = Session { actor: scale.actor.clone(), groups, expires: later(60), token: None };
    env.ledger.people().begin_session("joe", &session).await.unwrap();
    let request = env.request(scale).await;
    env.ledger.people().end_session("joe", &[]).await.unwrap();
    for voter in ["console:ann", "console:bob"] {
        env.click_after(&request, voter, 15 * 60).await.unwrap();
    }
    let view = env.ledger.requests().view(request.id).await.unwrap().unwrap();
    assert!(view.run.unwrap().waits_for.is_some());
    assert_eq!(view.request.ask.oidc_groups, ["contractors"]);
    assert!(!format!("{:?}", env.entries().await).contains("contractors"));

    // Submit a copy of the request with a new key, as the option `--then` does.
    let copy = Ask { key: "next".into(), ..view.request.ask };
    let submitted = env.gate.submit(copy, &RequestOrigin::Other, env.now).await.unwrap();
    assert!(
        matches!(&submitted, SubmitOutcome::Rejected(Rejection::Refused(refusal))
            if refusal.to_string().contains("signed out")),
        "{submitted:?}"
    );
}

#[tokio::test]
async fn a_request_that_is_approved_during_a_freeze_waits_for_its_end() {
    // The freeze starts in ten minutes, so requests are not refused yet.
    let begins =
        (jiff::Timestamp::now() + jiff::SignedDuration::from_mins(10)).strftime("%-S %-M %-H %-d %-m * %Y");
    let freeze = |lasts: &str| {
        format!(
            "{RULES}\n[[freeze]]\nname = \"release\"\nfrom = \"{begins}\"\nlasts = \"{lasts}\"\nexcept = [\"restart\"]"
        )
    };
    let env = Environment::new("frozenvote", &freeze("2h")).await;
    let request = env.awaiting().await;
    env.click_after(&request, "console:ann", 15 * 60).await.unwrap();
    let approved = env.click_after(&request, "console:bob", 16 * 60).await.unwrap();
    assert_eq!(approved.state, RequestState::Approved);
    let note = env.ledger.requests().view(approved.id).await.unwrap().unwrap().note().unwrap();
    assert!(
        note.starts_with("approved by ann and bob. Waiting until the freeze \"release\" ends, "),
        "{note}"
    );
    let run = env.ledger.requests().view(request.id).await.unwrap().unwrap().run.unwrap();
    let ends = run.waits_until.unwrap();
    assert_eq!(approved.expires_at.unwrap().duration_since(ends), jiff::SignedDuration::from_mins(15));
    let later = ends + jiff::SignedDuration::from_mins(1);
    let claims =
        env.ledger.runs().claim_runs("w1", std::time::Duration::from_secs(9), 9, later).await.unwrap();
    assert_eq!(claims, [], "no worker takes it before it is released");

    let env = Environment::new("frozenforlong", &freeze("15d")).await;
    let request = env.awaiting().await;
    let refusal = env.click_after(&request, "console:ann", 15 * 60).await.unwrap_err();
    assert!(refusal.to_string().contains("request the change again afterwards"), "{refusal}");
    assert_eq!(env.stored(request.id).await.state, RequestState::Awaiting);
}

#[tokio::test]
async fn the_cluster_name_must_be_typed_if_the_rule_requires_it() {
    let env = Environment::new("typed", RULES).await;
    let request = env
        .request(ask(
            "console:joe",
            "set-image",
            "checkout",
            json!({ "images": { "app": "registry.example/app:2" } }),
        ))
        .await;
    let typed = |typed: Option<&str>| Ballot {
        typed: typed.map(String::from),
        ..ballot(&request, "console:ann", Verdict::Approve)
    };
    for wrong in [None, Some(""), Some("LAB")] {
        let refusal = env.vote(&typed(wrong)).await;
        assert_eq!(refusal, Err(Refusal::TypeCluster { cluster: "lab".to_string() }), "{wrong:?}");
    }
    assert_eq!(env.vote(&typed(Some("lab"))).await.unwrap().state, RequestState::Approved);
}

#[tokio::test]
async fn a_vote_on_an_unknown_request_is_refused() {
    let env = Environment::new("nothing", RULES).await;
    let request = env.awaiting().await;
    for digest in [None, Some(request.digest.to_string())] {
        let ballot =
            Ballot { request: RequestId::new(), digest, ..ballot(&request, "console:ann", Verdict::Approve) };
        assert_eq!(env.vote(&ballot).await, Err(Refusal::NoSuchRequest));
    }
}

#[tokio::test]
async fn a_new_shift_does_not_hide_that_maintenance_was_cancelled() {
    let rules = r#"
[[on_call]]
name = "on-call"
from = ["sre"]

[[cap]]
name = "few"
each = "cluster"
at_once = 9

[[rule]]
name = "only in maintenance"
action = "restart"
when = 'maintenance'
decide = "approve"
from = ["on-call"]
"#;
    let env = Environment::new("newshift", rules).await;
    let on_call =
        |name: &str| env.gate.policy.set_on_call("on-call", Some([model::Person(name.into())].into()));
    let (lab, hour) =
        (Matcher { cluster: Some("lab".into()), ..Matcher::default() }, jiff::SignedDuration::from_hours(1));
    let window =
        Silence::new(model::RequestId::new().0, lab, env.now - hour, hour * 2, "ann", "upgrade").unwrap();
    env.gate.policy.set_maintenance(&[window]);
    on_call("ann");
    let request = env.request(ask("console:ann", "restart", "checkout", json!({}))).await;
    env.gate.policy.set_maintenance(&[]);
    on_call("bob");
    let refusal = env.click(&request, "console:bob", Verdict::Approve).await.unwrap_err();
    assert!(refusal.to_string().contains("The maintenance or the error budget has changed"), "{refusal}");
}

#[tokio::test]
async fn a_long_freeze_changes_neither_the_answer_to_a_late_vote_nor_who_may_cancel() {
    let begins =
        (jiff::Timestamp::now() + jiff::SignedDuration::from_mins(10)).strftime("%-S %-M %-H %-d %-m * %Y");
    let freeze = format!("{RULES}\n[[freeze]]\nname = \"release\"\nfrom = \"{begins}\"\nlasts = \"15d\"");
    let mut env = Environment::new("frozenlater", &freeze).await;
    let allowed = env.request(ask("console:joe", "restart", "cart", json!({}))).await;
    let denied = env.awaiting().await;
    env.click(&denied, "console:ann", Verdict::Deny).await.unwrap();
    env.now += jiff::SignedDuration::from_mins(12);
    // A run that waits for the approval of its next steps gets only votes that are too late.
    assert!(matches!(
        env.click(&denied, "console:bob", Verdict::Approve).await,
        Err(Refusal::TooLate { .. })
    ));
    assert_eq!(env.cancel(allowed.id, "console:bob", None).await.unwrap().state, RequestState::Cancelled);
}

#[tokio::test]
async fn a_request_survives_a_new_shift_and_an_edit_unless_its_rule_becomes_stricter() {
    // With a cap, already the vote checks whether the request may start.
    let rules = |from: &str| {
        format!(
            "[[on_call]]\nname = 'on-call'\nfrom = ['sre']\n\
             [[cap]]\nname = 'few'\neach = 'cluster'\nat_once = 9\n\
             [[rule]]\nname = 'ask'\naction = 'restart'\ndecide = 'approve'\nfrom = ['{from}']\n"
        )
    };
    let on_call = |env: &Environment, name: &str| {
        env.gate.policy.set_on_call("on-call", Some([model::Person(name.into())].into()));
    };
    let mut env = Environment::new("shift_and_edit", &rules("on-call")).await;
    on_call(&env, "ann");
    let request = env.request(ask("console:ann", "restart", "checkout", json!({}))).await;
    let other = env.request(ask("console:ann", "restart", "cart", json!({}))).await;

    env.edit_rules(&(rules("on-call") + "[[rule]]\nname = 'new'\naction = 'scale'\ndecide = 'allow'"));
    on_call(&env, "bob");
    let approved = env.click(&request, "console:bob", Verdict::Approve).await;
    assert_eq!(approved.map(|request| request.state), Ok(RequestState::Approved));

    env.edit_rules(&rules("leads"));
    let refusal = env.click(&other, "console:bob", Verdict::Approve).await.unwrap_err();
    assert!(refusal.to_string().contains("The policy has become stricter"), "{refusal}");
}
