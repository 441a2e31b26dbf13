//! Tests how people request, approve and deny changes.

use super::{private_answer, records_an_hour_later};
use crate::environment::{self, Environment, POLICY, ROOM, WITHIN, actor};
use app::access::GuardedPart;
use app::cards::request::request_with_warnings;
use app::cards::{Card, CardField, StepLineState, draw};
use app::commands::reply::Reply;
use app::workers::drill;
use jiff::Timestamp;
use ledger::testing::eventually;
use ledger::{DrillRow, RequestOrigin, StepEnding};
use model::examples;
use model::{Ask, Phase, Plan, Request, RequestId, StepState};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_allowed_restart_runs_and_its_card_shows_the_progress() {
    let env = Environment::new("chat_restart").await;
    assert_eq!(env.post("ann", "restart deploy/checkout --why 'stale connections'").await, None);
    let card = env.card("ops", "Succeeded").await;
    assert!(card.cluster.is_some_and(|cluster| cluster.name == "prod-eu" && cluster.production));
    assert!(card.steps.iter().all(|step| step.state == StepLineState::Done), "{:?}", card.steps);
    assert!(card.fields.contains(&CardField::key("Why", "stale connections")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_entitled_person_who_did_not_ask_can_approve() {
    let env = Environment::new("chat_approve").await;
    let refusal = async |person: &str, button: &str, card: &Card| {
        env.click(person, button, card).await.expect("a private refusal")
    };
    let before = env.replicas();
    let card = env.ask(&format!("scale deploy/checkout {}", before + 1)).await;

    let to_requester = refusal("ann", "approve", &card).await;
    assert!(to_requester.contains("You asked for this yourself"), "{to_requester}");
    let to_guest = refusal("eve", "approve", &card).await;
    assert!(to_guest.contains("Ask someone in sre") && to_guest.contains("bob, cat"), "{to_guest}");
    assert!(!refusal("mallory", "approve", &card).await.is_empty());
    let attempts = records_an_hour_later(&env, "vote.refused").await;
    assert!(attempts.iter().any(|entry| entry.actor == "console:mallory"), "{attempts:?}");
    let outdated_card = Card { digest: Some("00".into()), ..card.clone() };
    let outdated = refusal("bob", "approve", &outdated_card).await;
    assert!(outdated.contains("The plan has changed"), "{outdated}");
    assert_eq!(env.replicas(), before);

    env.approve(&card).await;
    let result = env.result("ops").await;
    assert!(result.contains("replicas: done in ") && result.ends_with(", approved by bob"), "{result}");
    assert_eq!(env.replicas(), before + 1);
    let late = refusal("bob", "deny", &card).await;
    assert!(late.contains("Too late"), "{late}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_typed_denial_ends_a_request_and_details_are_private() {
    let env = Environment::new("chat_deny").await;
    let before = env.replicas();
    let card = env.ask(&format!("scale deploy/checkout {}", before + 1)).await;
    let details = env.click("eve", "details", &card).await.expect("a private answer");
    assert!(details.contains("rule \"the rest needs one\"") && details.contains("Undo"), "{details}");

    let id = card.subject.unwrap().as_request().short();
    let without_id = private_answer(&env, "bob", "approve").await;
    assert!(without_id.contains(&format!("`approve {id}`: Scale ")), "{without_id}");
    assert!(!private_answer(&env, "eve", "approve").await.contains(&id), "she may not vote");
    let without_reason = private_answer(&env, "bob", &format!("deny {id}")).await;
    assert!(without_reason.contains("also needs --why"), "{without_reason}");
    let answer = private_answer(&env, "bob", &format!("deny {id} --why 'not during the sale'")).await;
    assert!(answer.contains("replicas: denied"), "{answer}");
    let card = env.card("ops", "Denied").await;
    assert_eq!(card.text.as_deref(), Some("Denied by bob: not during the sale. Nothing was changed."));
    assert_eq!(env.replicas(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_answer_to_a_change_names_a_request_that_already_waits_for_its_target() {
    let policy = POLICY.replace("action = \"*\", ", "action = \"*\", needs_why = true, ");
    let env = Environment::under(&policy, "chat_earlier", ROOM).await;
    let first = env.ask("scale deploy/checkout 7 --why sale").await.subject.unwrap().as_request();
    let same = private_answer(&env, "bob", "scale deploy/checkout 7").await;
    assert!(same.starts_with("This is already requested") && same.contains("you can approve it"), "{same}");

    let names_first = |text: &str| {
        text.contains(&format!("Request {} by ann was already waiting for approval: Scale", first.short()))
            && text.contains("bob can approve that request instead")
    };
    let other = private_answer(&env, "bob", "pause deploy/checkout").await;
    assert!(other.starts_with("Needs a reason") && names_first(&other), "{other}");
    assert_eq!(env.post("bob", "pause deploy/checkout --why errors").await, None);
    let card = env.titled("ops", "bob", "Pause").await;
    let card_names_first = |card: &Card| names_first(&draw::text(card, str::to_string));
    let link = Some(format!("/requests/{first}"));
    let links_to_first = |card: &Card| card.buttons.iter().any(|button| button.link == link);
    assert!(card_names_first(&card) && links_to_first(&card), "{card:#?}");
    assert_eq!(card.guard.past, card.guard.needs);
    // An approver who may not describe the target sees this version.
    let guarded = card.without(GuardedPart::Past);
    assert!(!card_names_first(&guarded) && !links_to_first(&guarded), "{guarded:#?}");

    let third = private_answer(&env, "bob", "scale deploy/checkout 8").await;
    assert!(names_first(&third), "bob cannot approve his own, newer request: {third}");
}

#[tokio::test]
async fn a_queued_card_names_the_running_request_for_its_target() {
    let app = environment::app(environment::ledger("chat_blocker").await, "", "");
    let (ledger, now) = (&app.ledger, examples::at(0));
    let submit = async |target: &str| {
        let (id, ask, plan) = (RequestId::new(), examples::ask(target), examples::plan(target));
        let request = Request::new(id, ask, examples::masked_plan(&plan), examples::allow(), "p".into(), now);
        ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
        id
    };
    let card_of = async |id| {
        request_with_warnings(&app, &ledger.requests().view(id).await.unwrap().unwrap(), now).await
    };
    let first = submit("web").await;
    ledger.runs().claim_runs("w", WITHIN, 1, now).await.unwrap();
    let (queued, unrelated) = (card_of(submit("web").await).await, card_of(submit("cart").await).await);
    let sentence = format!("Request {} by ann was still running", first.short());
    let names_first = |card: &Card| draw::text(card, str::to_string).contains(&sentence);
    assert!(names_first(&queued), "{queued:#?}");
    assert!(!names_first(&unrelated) && !names_first(&queued.without(GuardedPart::Past)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn break_glass_runs_at_once_and_every_room_is_notified() {
    let env = Environment::new("chat_glass").await;
    let replicas = env.replicas() + 1;
    let line = format!("break-glass scale deploy/checkout {replicas} --why 'orders are lost'");
    assert_eq!(env.post("ann", &line).await, None);
    for room in ["ops", "lobby"] {
        let card = env.card(room, "Succeeded").await;
        assert!(card.title.starts_with("Break-glass: scale"), "{}", card.title);
    }
    assert_eq!(env.replicas(), replicas);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_room_of_a_drill_reads_how_it_ended() {
    let env = Environment::new("chat_drill").await;
    let card = env.ask("drill pod-kill deploy/checkout").await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let page = card.link.unwrap().replace("/requests/", "/drills/");
    let report = eventually("the report", async || {
        let cards = env.cards("ops", "ann").await;
        cards.iter().find(|card| card.link.as_ref() == Some(&page)).cloned().ok_or(cards)
    })
    .await;
    assert_eq!(report.title, "Drill pod-kill: Deployment checkout");
    assert!(report.text.unwrap().starts_with("Not detected; fixed after "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_without_a_fault_or_with_an_unreadable_report_blocks_no_other_drill() {
    let env = Environment::new("chat_drill_no_fault").await;
    let ledger = &env.app.ledger;
    let card = env.ask("drill crash-loop deploy/checkout").await;
    let failed = card.subject.unwrap().as_request();
    assert_eq!(env.post("ann", "drill oom deploy/checkout").await, None);
    let unreadable = env.titled("ops", "ann", "Drill oom").await.subject.unwrap().as_request();
    let (key, now) = ("oom".to_string(), Timestamp::now());
    ledger
        .requests()
        .store_drill(&DrillRow { request: unreadable, key, doc: 7.into(), ended_at: now })
        .await
        .unwrap();

    env.delete("apps/v1", "Deployment", Some("shop"), "checkout");
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let row =
        eventually("the row of the drill", async || ledger.requests().drill(failed).await.unwrap()).await;
    assert!(row.has_no_report() && ledger.requests().drills_to_report(1).await.unwrap().is_empty());

    let ann = env.app.gate.who(&actor("ann")).await.unwrap().unwrap();
    let listed = drill::newest(&env.app, &ann, 10, now).await.unwrap();
    let reports: Vec<_> = listed.into_iter().map(|(_, report)| report).collect();
    assert_eq!(reports, [None, None]);
}

#[tokio::test]
async fn drills_whose_runs_end_in_the_future_block_no_other_drill() {
    let config = "[[room]]\nid = \"console:ops\"\n";
    let app = environment::app(environment::ledger("chat_drill_future").await, config, "");
    let ledger = &app.ledger;
    // `examples::at` is in the future, like the end of a forged run. So the report of a drill with a
    // fault keeps waiting for an alert.
    let failed_drill = async |second: i64, has_fault: bool| {
        let (id, now) = (RequestId::new(), examples::at(second));
        let ask = Ask { action: "drill".into(), ..examples::ask("web") };
        let plan = Plan { action: "drill".into(), ..examples::plan("web") };
        let request = Request::new(id, ask, examples::masked_plan(&plan), examples::allow(), "p".into(), now);
        ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
        let fence = ledger.runs().claim_runs("w", WITHIN, 1, now).await.unwrap().remove(0).fence;
        if has_fault {
            ledger.runs().intend_step(&fence, Phase::Act, 0, &json!({}), now).await.unwrap();
            let ending = StepEnding { state: StepState::Done, outcome: &json!({}), at: now };
            ledger.runs().finish_step(&fence, Phase::Act, 0, ending).await.unwrap();
        }
        ledger.runs().end_run(&fence, &model::examples::ended::failed("a test"), now).await.unwrap();
        id
    };
    for second in 0..20 {
        failed_drill(second, true).await;
    }
    let last = failed_drill(20, false).await;

    tokio::spawn(drill::work(app.clone()));
    eventually("the row of the last drill", async || ledger.requests().drill(last).await.unwrap()).await;
    assert_eq!(ledger.requests().drills_to_report(99).await.unwrap().len(), 20, "the others still wait");
    app.stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_list_of_requests_names_their_cluster_and_namespace() {
    let bob = "[[console.person]]\nperson = \"bob\"\ntoken_env = \"bob\"\n";
    let env = Environment::with("chat_lists", &format!("{ROOM}{bob}")).await;
    env.ask("scale deploy/checkout 9").await;
    for line in ["waiting", "requests", "history deploy/checkout"] {
        let table = match env.reply("bob", line).await {
            Reply::Public(card) | Reply::Private(card) => card.table.expect(line),
            other => panic!("{other:?}"),
        };
        let cell = |name: &str| table.header.iter().position(|one| one == name).map(|at| &*table.rows[0][at]);
        assert_eq!([cell("cluster"), cell("namespace")], [Some("prod-eu"), Some("shop")], "{line}");
    }
    let suggestion = private_answer(&env, "bob", "approve").await;
    assert!(suggestion.contains("replicas in prod-eu/shop"), "{suggestion}");
    let browser = crate::browser::Browser::sign_in(bot::serve::router(env.app.clone()), "bob").await;
    let page = browser.get("/requests").await.text;
    assert!(page.contains("replicas in prod-eu/shop") && page.contains("namespace shop"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_says_whose_disk_a_request_deletes() {
    let env = Environment::new("chat_listed_disk").await;
    env.apply(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv-1"},
        "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": "shop", "name": "data", "uid": RequestId::new()},
            "persistentVolumeReclaimPolicy": "Retain", "csi": {"driver": "example.org", "volumeHandle": "disk-1"}},
        "status": {"phase": "Released", "lastPhaseTransitionTime": "2026-01-01T00:00:00Z"}}));
    env.ask("release-volumes pv/pv-1 --no-snapshot").await;
    for list in ["waiting", "requests"] {
        let rows = format!("{:?}", env.reply("bob", list).await);
        assert!(rows.contains("Deletes the disk of shop/data"), "{rows}");
    }
}
