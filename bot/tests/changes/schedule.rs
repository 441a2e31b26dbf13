//! Tests the scheduled commands of `[[schedule]]`.

use crate::environment::{Environment, POLICY, actor, ops};
use app::cards::{Card, Tone, draw};
use app::commands::grammar::{ParseContext, ParsedCommand, parse};
use app::commands::line::ask_without_room;
use app::workers::requests::schedule;
use chrono::{DateTime, TimeDelta, Utc};
use jiff::Timestamp;
use ledger::testing::eventually;
use ledger::{RequestFilter, RequestOrigin};
use model::RequestState;

/// A schedule that never starts automatically, and a room that gets notices about approvals.
const NIGHTLY: &str = "[[room]]\nid = \"console:ops\"\ncluster = \"prod-eu\"\nnamespace = \"shop\"\n\
    notices = [\"approvals\"]\n[[schedule]]\nname = \"nightly\"\nat = \"0 0 3 1 1 * 2090\"\nroom = \"console:ops\"\n\
    line = \"scale deploy/checkout 9 -n shop -c prod-eu\"\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_posts_the_answer_to_a_question_once() {
    let config =
        NIGHTLY.replace("scale deploy/checkout 9 -n shop -c prod-eu", "get deploy -n shop -c prod-eu");
    let env = Environment::with("schedule_question", &config).await;
    let (app, tick) = (&env.app, "2026-11-21T03:00:00Z".parse().unwrap());
    for _ in 0..2 {
        schedule::run(app, &app.config.schedules[0], tick, Timestamp::now()).await.unwrap();
    }
    let rows = eventually("the answer", async || {
        let cards = env.cards("ops", "ann").await;
        assert!(cards.len() <= 1, "once: {cards:#?}");
        cards.into_iter().next().and_then(|card| card.table)
    })
    .await
    .rows;
    assert!(rows.iter().any(|row| row[0].contains("checkout")), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_whose_runbook_is_gone_says_so() {
    let env = Environment::with("schedule_invalid", NIGHTLY).await;
    let mut scheduled = env.app.config.schedules[0].clone();
    scheduled.line = "renamed-runbook deploy/checkout -n shop -c prod-eu".into();
    let tick = "2026-11-21T03:00:00Z".parse().unwrap();
    schedule::run(&env.app, &scheduled, tick, Timestamp::now()).await.unwrap();
    env.titled("ops", "ann", "The schedule nightly could not run").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_that_cannot_run_says_so_once_a_day() {
    let config = NIGHTLY.replace("deploy/checkout", "deploy/gone");
    let env = Environment::with("schedule_gone", &config).await;
    let (app, now) = (&env.app, Timestamp::now());
    for tick in ["2026-11-21T03:00:00Z", "2026-11-21T04:00:00Z"] {
        schedule::run(app, &app.config.schedules[0], tick.parse().unwrap(), now).await.unwrap();
    }
    let card = env.titled("ops", "ann", "The schedule nightly could not run").await;
    assert!(card.text.is_some_and(|why| why.contains("does not exist")));
    assert_eq!(env.cards("ops", "ann").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_schedule_says_so_after_a_crash() {
    let refusal = r#"{ name = "never", action = "scale", when = 'plan.pods > 0', decide = "refuse" },"#;
    let policy = POLICY.replace("rule = [", &format!("rule = [\n{refusal}"));
    let env = Environment::under(&policy, "schedule_refused", NIGHTLY).await;
    let (app, scheduled, tick) = (&env.app, &env.app.config.schedules[0], Utc::now());
    // Simulate a replica that has died just after the refusal.
    let context = ParseContext { clusters: &app.clusters.names(), ..ParseContext::default() };
    let Ok(ParsedCommand::Ask(line)) = parse(&scheduled.line, &context) else { panic!("no change") };
    let ask = ask_without_room(&scheduled.actor, format!("schedule/nightly/{}", tick.timestamp()), line);
    app.gate.submit(ask, &RequestOrigin::Other, Timestamp::now()).await.unwrap();
    schedule::run(app, scheduled, tick, Timestamp::now()).await.unwrap();
    env.titled("ops", "ann", "The schedule nightly could not run").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_query_posts_its_error_once_a_day() {
    let config = NIGHTLY.replace("scale deploy/checkout 9", "get deploy");
    let env = Environment::with("schedule_query_fails", &config).await;
    let (app, now) = (&env.app, Timestamp::now());
    env.faults().fail_share(1.0, 403);
    for tick in ["2026-11-21T03:00:00Z", "2026-11-21T04:00:00Z"] {
        schedule::run(app, &app.config.schedules[0], tick.parse().unwrap(), now).await.unwrap();
    }
    app.ledger.chat().post("end", &ops(), None, &draw::json(&Card::titled(Tone::Good, "end"))).await.unwrap();
    env.titled("ops", "ann", "end").await;
    assert_eq!(app.ledger.chat().room(&ops(), &actor("ann"), None, 9).await.unwrap().len(), 2);
}

struct Nightly {
    env: Environment,
    tick: DateTime<Utc>,
}

impl Nightly {
    async fn new(name: &str) -> Nightly {
        let tick = "2026-11-21T03:00:00Z".parse().unwrap();
        Nightly { env: Environment::with(name, NIGHTLY).await, tick }
    }

    /// Advances the clock by one day and runs the schedule.
    async fn next(&mut self) {
        self.tick += TimeDelta::days(1);
        self.again().await;
    }

    async fn again(&self) {
        let app = &self.env.app;
        schedule::run(app, &app.config.schedules[0], self.tick, Timestamp::now()).await.unwrap();
    }

    async fn states(&self) -> Vec<RequestState> {
        let filter = RequestFilter { limit: 50, ..RequestFilter::default() };
        let all = self.env.app.ledger.requests().list(&filter).await.unwrap();
        all.into_iter().map(|request| request.state).collect()
    }

    async fn expect_skip(&self, why: &str) {
        let card = self.env.titled("ops", "ann", "Petrel skipped the schedule nightly").await;
        assert!(card.text.as_ref().is_some_and(|text| text.contains(why)), "{card:?}");
    }

    /// Waits until the only card in the room scales from this number of replicas.
    async fn card_from(&self, replicas: i64) -> Card {
        let words = format!("from {replicas} to 9");
        eventually(&words, async || {
            let cards = self.env.cards("ops", "ann").await;
            assert!(cards.len() <= 1, "one card, edited in place: {cards:#?}");
            cards.iter().find(|card| format!("{card:?}").contains(&words)).cloned().ok_or(cards)
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_one_card_with_its_newest_proposal() {
    let mut nightly = Nightly::new("schedule_card").await;
    let replicas = nightly.env.replicas();
    nightly.next().await;
    let first = nightly.card_from(replicas).await;
    nightly.again().await;
    nightly.next().await;
    assert_eq!(nightly.states().await, [RequestState::Awaiting], "the plan is the same");

    nightly.env.scale_by_hand(replicas + 1);
    nightly.next().await;
    let second = nightly.card_from(replicas + 1).await;
    assert_ne!(first.subject, second.subject);
    assert!(nightly.env.result("ops").await.contains("approval requested"), "an edit notifies nobody");
    // Petrel cancels the old request a moment after it has changed the card.
    let both = [RequestState::Awaiting, RequestState::Cancelled];
    eventually("the end of the old request", async || nightly.states().await == both).await;
    assert!(nightly.env.click("bob", "approve", &first).await.is_some(), "the old request was cancelled");
    nightly.env.approve(&second).await;
    assert_eq!(nightly.env.replicas(), 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_with_nothing_to_do_is_silent_and_a_denial_lasts() {
    let mut nightly = Nightly::new("schedule_no").await;
    let replicas = nightly.env.replicas();
    nightly.env.scale_by_hand(9);
    nightly.next().await;
    assert_eq!(nightly.states().await, [], "there is nothing to do");
    nightly.env.scale_by_hand(replicas);
    nightly.again().await;
    assert_eq!(nightly.states().await, [], "another replica does not repeat this time");
    nightly.next().await;
    let card = nightly.card_from(replicas).await;
    assert_eq!(nightly.env.click("bob", "deny", &card).await, None);
    nightly.env.card("ops", "Denied").await;
    nightly.env.scale_by_hand(replicas + 1);
    nightly.next().await;
    assert_eq!(nightly.states().await, [RequestState::Denied]);
    nightly.expect_skip("denied or cancelled").await;

    for replicas in 10..30 {
        nightly.env.post("ann", &format!("scale deploy/checkout {replicas} --dry-run")).await;
    }
    nightly.next().await;
    let states = nightly.states().await;
    assert_eq!(states.len(), 21, "requests of others do not hide the denial: {states:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_does_not_repeat_an_open_request_of_a_person() {
    let mut nightly = Nightly::new("schedule_twice").await;
    nightly.env.post("ann", "scale deploy/checkout 7").await;
    nightly.next().await;
    assert_eq!(nightly.states().await, [RequestState::Awaiting]);
    nightly.expect_skip("is still open").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denial_at_an_approve_step_pauses_a_schedule() {
    let runbook = r#"runbook "web-ask" {
      about "Ask before the change"
      target web: "Deployment"
      then [ approve within 1h, set(web.spec.replicas: web.spec.replicas + 1) ]
    }"#;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ask.heal"), runbook).unwrap();
    let env =
        Environment::with("schedule_step", &format!("{NIGHTLY}[heal]\nrules = {:?}\n", folder.path())).await;
    let (app, bob) = (&env.app, actor("bob"));
    let mut scheduled = app.config.schedules[0].clone();
    scheduled.line = "web-ask deploy/checkout -n shop -c prod-eu".into();
    schedule::run(app, &scheduled, Utc::now(), Timestamp::now()).await.unwrap();
    let card = eventually("the card", async || {
        env.cards("ops", "bob").await.into_iter().find(|card| card.subject.is_some())
    })
    .await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let id = card.subject.unwrap().as_request();
    let view = async || app.ledger.requests().view(id).await.unwrap().unwrap();
    eventually("the question", async || view().await.asks().is_some()).await;
    let denial = engine::gate::RunAnswer::new(id, &bob, model::RunChoice::Deny);
    app.gate.answer(denial, Timestamp::now()).await.unwrap();
    eventually("the end", async || view().await.request.state.is_final()).await;
    schedule::run(app, &scheduled, Utc::now() + TimeDelta::hours(1), Timestamp::now()).await.unwrap();
    let all =
        app.ledger.requests().list(&RequestFilter { limit: 9, ..RequestFilter::default() }).await.unwrap();
    assert_eq!(all.len(), 1);
}
