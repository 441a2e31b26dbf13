//! Tests approved requests whose approvers lose their rights before the run begins (G4).

use super::environment::{Environment, eventually};
use super::order::{approve_as, ask_for_a_vote, submit};
use super::outside::{count, environment, http};
use super::plans::asked;
use crate::metric::standin::StandIn;
use crate::runbook::write::{at, each, now, op, runbook, value, wait};
use actions::{gate::RunAnswer, runbook::Statement};
use jiff::{SignedDuration, Timestamp};
use ledger::RequestState::{Failed, Succeeded};
use ledger::{Actor, DecisionOutcome, FormulaOperation, LinkOffer, Person, RunChoice};

fn person(name: &str, identity: &str, group: &str) -> String {
    format!("[[person]]\nname = '{name}'\nidentities = ['{identity}']\ngroups = ['{group}']\n")
}

#[tokio::test]
async fn a_request_runs_only_if_its_approver_may_still_approve_it() {
    let no_longer_hers = "no longer belongs to ida";
    let cases = [
        (String::new(), Failed, no_longer_hers),
        (person("ida", "console:new", "sre"), Failed, no_longer_hers),
        (person("ina", "console:ida", "sre"), Failed, no_longer_hers),
        (
            person("ida", "console:ida", "oncall"),
            Failed,
            "ida has approved this request, but is no longer an approver",
        ),
        (person("ida", "console:ida", "sre") + &person("ina", "console:ina", "sre"), Succeeded, "done"),
    ];
    for (index, (rules, end, why)) in cases.into_iter().enumerate() {
        let env = Environment::new(&format!("runner_approver_{index}")).await;
        let env = env.with_rules(&person("ida", "console:ida", "sre"));
        env.deployment("checkout", 1).await;
        let id = ask_for_a_vote(&env).await;
        approve_as(&env, "console:ida", id).await;
        env.replace_rules(&rules);
        let _runner = env.runner("w1").await;
        let note = env.ends(id, end).await;
        assert!(note.contains(why), "{note}");
        assert_eq!(env.image("checkout") == "shop/app:2", end == Succeeded);
    }
}

#[tokio::test]
async fn a_replica_that_lacks_a_new_policy_file_accepts_the_approver_that_the_file_adds() {
    let env = Environment::new("runner_new_approver").await;
    env.deployment("checkout", 1).await;
    let without_ida = env.parts();
    let env = env.with_rules(&person("ida", "console:ida", "sre"));
    let id = ask_for_a_vote(&env).await;
    approve_as(&env, "console:ida", id).await;
    let _runner = without_ida.runner("w1", std::time::Duration::from_secs(5)).await;
    env.ends(id, Succeeded).await;
}

#[tokio::test]
async fn the_vote_of_a_person_on_call_counts_until_the_file_removes_them_from_the_rotation() {
    let rules = |group: &str| {
        let rotation = "[[on_call]]\nname = 'pager'\nfrom = ['night']\n";
        let rule = "[[rule]]\nname = 'paged'\nwhen = 'target.name == \"checkout\"'\naction = '*'\ndecide = 'approve'\nfrom = ['pager']\n";
        [&person("ida", "console:ida", group), &person("ina", "console:ina", "night"), rotation, rule]
            .concat()
    };
    for (group, end) in [("night", Succeeded), ("sre", Failed)] {
        let env = Environment::new(&format!("runner_on_call_{group}")).await.with_rules(&rules("night"));
        env.deployment("checkout", 1).await;
        let id = ask_for_a_vote(&env).await;
        approve_as(&env, "console:ida", id).await;
        env.replace_rules(&format!("# A new version.\n{}", rules(group)));
        let _runner = env.runner("w1").await;
        let note = env.ends(id, end).await;
        assert_eq!(note.contains("no longer an approver"), end == Failed, "{note}");
    }
}

#[tokio::test]
async fn a_loop_stops_if_its_approver_is_removed_before_any_change_has_succeeded() {
    let service = StandIn::start(|_| (400, "{}".into())).await;
    // Each item waits until the Deployment has `n` replicas.
    let has_n_replicas = op(now("it.spec.replicas"), FormulaOperation::Equal, at("n"));
    let steps = vec![each("n", value([1, 2]), 1, vec![wait(600, has_n_replicas), http("POST", "es/task")])];
    let env = environment("approver_loop", &service.url, runbook("call-twice", "Deployment", steps)).await;
    let rule = "[[rule]]\nname = 'calls'\naction = 'call-twice'\ndecide = 'approve'\nfrom = ['sre']\n";
    let env = env.with_rules(&(person("ida", "console:ida", "sre") + rule));
    let id = submit(&env, env.planned("call-twice deploy/checkout", |_| {}).await.ask).await;
    approve_as(&env, "console:ida", id).await;
    let _runner = env.runner("w1").await;
    eventually("the first call", async || count(&service, "POST") == 1).await;
    env.replace_rules(rule);
    env.deployment("checkout", 2).await;
    let (_, note) = env.end(id).await;
    assert!(note.contains("no longer belongs to ida"), "{note}");
    assert_eq!(count(&service, "POST"), 1);
}

#[tokio::test]
async fn a_group_from_the_file_does_not_count_as_one_from_the_identity_provider() {
    let rules = |group| format!("oidc_groups = ['sre']\n{}", person("ida", "console:ida", group));
    let env = Environment::new("runner_approver_oidc").await.with_rules(&rules("sre"));
    env.deployment("checkout", 1).await;
    let id = ask_for_a_vote(&env).await;
    approve_as(&env, "console:ida", id).await;
    env.replace_rules(&rules("oncall"));
    let _runner = env.runner("w1").await;
    let note = env.ends(id, Failed).await;
    assert!(note.contains("no longer an approver"), "{note}");
}

#[tokio::test]
async fn the_vote_of_an_unlinked_identity_stops_counting_at_once() {
    let env = Environment::new("runner_approver_unlinked").await;
    env.deployment("checkout", 1).await;
    let (bob, thief): (Actor, Actor) = ("console:bob".parse().unwrap(), "slack:T1:U9".parse().unwrap());
    let (person, now) = (Person("bob".into()), Timestamp::now());
    let offer = LinkOffer { person: person.clone(), actor: bob.clone(), room: None, key: "k".into() };
    assert!(env.ledger.offer_link(&offer, &[1; 32], SignedDuration::from_mins(10), now).await.unwrap());
    env.ledger.redeem_link(&[1; 32], &thief, now).await.unwrap();
    let id = ask_for_a_vote(&env).await;
    approve_as(&env, thief.as_str(), id).await;
    assert!(env.ledger.unlink(&person, &thief, &bob, Timestamp::now()).await.unwrap());
    let _runner = env.runner("w1").await;
    let note = env.ends(id, Failed).await;
    assert!(note.contains("no longer belongs to bob"), "{note}");
}

#[tokio::test]
async fn a_late_approval_of_the_plan_does_not_approve_the_next_steps() {
    let question = Statement::Approve { groups: vec!["sre".into()], within: value(600), show: None };
    let asks_first = runbook("ask-first", "Deployment", vec![question, http("POST", "es/task")]);
    let env = environment("approver_late", "http://127.0.0.1:1", asks_first).await;
    let env =
        env.with_rules("[[rule]]\nname = 'r'\naction = 'ask-first'\ndecide = 'approve'\nfrom = ['sre']\n");
    let id = submit(&env, env.planned("ask-first deploy/checkout", |_| {}).await.ask).await;
    approve_as(&env, "console:bob", id).await;
    let _runner = env.runner("w1").await;
    asked(&env, id).await;
    let bob = "console:bob".parse().unwrap();
    let late =
        env.gate().answer(RunAnswer::new(id, &bob, RunChoice::Approve), Timestamp::now()).await.unwrap();
    assert!(matches!(&late, DecisionOutcome::Refused(why) if why.to_string().contains("--code")), "{late:?}");
}
