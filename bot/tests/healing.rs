//! Tests healing with a real database and a simulated clock. The cluster does not respond.

use crate::environment;
use actions::{
    owner::PodPlacement,
    watcher::{ObjectProblem, ProblemChange, ProblemKey, ProblemKind},
};
use bot::{
    app::App,
    cards::incident,
    commands::{
        answer::answer_line,
        intervene::{intervene, no_such, unblock},
        reply::Reply,
    },
};
use heal::{
    intake::{kubernetes, unwatched},
    react::{assign_events::EventAssigner, people::Intervention, reconciler},
};
use jiff::{SignedDuration, Timestamp};
use ledger::incident::{End, Incident};
use ledger::{testing::eventually, *};
use serde_json::json;
use std::path::Path;

const POLICY: &str = r#"
person = [
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
    { name = "joe", identities = ["console:joe"], groups = ["developers"] },
    { name = "eve", identities = ["console:eve"], groups = ["guests"] },
]
machine = [
    { name = "healer", identities = ["alert:*", "api:robot"], groups = ["machines"] },
]
rule = [
    { name = "guests read nothing in the shop", action = "query", decide = "refuse",
      when = '"guests" in actor.groups && target.namespace == "shop"' },
    { name = "developers silence nothing", action = ["silence", "unblock"], decide = "refuse",
      when = '"developers" in actor.groups', message = "Ask someone of sre." },
    { name = "healing at once", action = "*", decide = "allow" },
]
"#;

/// A rule whose healings all fail, because the cluster does not respond.
const RULES: &str = "rule \"restart\" {\n  on alert \"Sick\"\n  then [ restart(workload) ]\n}\n";

struct Environment {
    app: App,
    folder: tempfile::TempDir,
    now: Timestamp,
    reports: u32,
}

impl Environment {
    async fn new(name: &str) -> Environment {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a.heal"), RULES).unwrap();
        let app = app(environment::ledger(name).await, folder.path());
        Environment { app, folder, now: "2026-03-01T12:00:00Z".parse().unwrap(), reports: 0 }
    }

    fn restart(&mut self) {
        self.app.stop.cancel();
        self.app = app(self.app.ledger.clone(), self.folder.path());
    }

    fn advance(&mut self, length: SignedDuration) {
        self.now += length;
    }

    async fn report(&mut self, ended: bool) {
        self.reports += 1;
        let began = "2026-03-01T11:59:00Z";
        let alert = json!({
            "status": if ended { "resolved" } else { "firing" },
            "labels": {"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "dead"},
            "annotations": {"summary": format!("reported {} times", self.reports)},
            "startsAt": began, "endsAt": if ended { self.now.to_string() } else { began.to_string() },
        });
        environment::report(&self.app, json!([alert]), self.now).await;
    }

    async fn reconcile(&self) {
        let due = self
            .app
            .ledger
            .claim_incidents(10, &[], None, SignedDuration::from_secs(30), self.now)
            .await
            .unwrap();
        for incident in due {
            reconciler::reconcile(&self.app.healer, incident, self.now).await.unwrap();
        }
    }

    async fn open_incident(&self) -> Incident {
        let mut all = self.app.ledger.incidents(true, 10).await.unwrap();
        assert_eq!(all.len(), 1, "one open incident");
        all.remove(0).0
    }

    async fn healings(&self) -> usize {
        self.open_incident().await.healings.len()
    }

    /// Returns the number of messages that ask people to act.
    async fn escalations(&self) -> usize {
        let room = RoomId("console:alerts".into());
        let take = DeliveryLimits { limit: 100, per_room: 100, except: vec![] };
        let due = self
            .app
            .ledger
            .claim_deliveries(room.platform(), "test", std::time::Duration::from_millis(1), &take)
            .await
            .unwrap();
        due.iter()
            .filter(|delivery| matches!(&delivery.subject, CardSubject::Fixed(card) if card["healing"] == "escalation"))
            .count()
    }
}

fn app(ledger: Ledger, folder: &Path) -> App {
    let config = format!(
        "[heal]\nrules = \"{}\"\n\
         [[cluster]]\nname = \"dead\"\nserver = \"http://127.0.0.1:9\"\ntimeout_s = 1\n\
         [[room]]\nplace = \"console:alerts\"\nnotices = [\"incidents\"]\n",
        folder.display()
    );
    let app = environment::app(ledger, &config, POLICY);
    app.healer.rules.reload().unwrap();
    app
}

#[tokio::test]
async fn a_rule_is_blocked_after_three_ineffective_healings_until_a_person_unblocks_it() {
    let mut env = Environment::new("healing_brake").await;
    let minute = SignedDuration::from_mins(1);
    env.report(false).await;
    env.reconcile().await;
    assert_eq!(env.healings().await, 1);
    // The rule has a cooldown of five minutes.
    env.advance(minute * 4);
    env.report(false).await;
    env.reconcile().await;
    assert_eq!(env.healings().await, 1, "the pause is not over");
    env.advance(minute * 2);
    env.reconcile().await;
    assert_eq!(env.healings().await, 2);
    env.restart();
    env.advance(minute * 6);
    env.reconcile().await;
    assert_eq!(env.healings().await, 3);
    assert_eq!(env.escalations().await, 1, "people are called once");
    assert_eq!(env.app.ledger.blocked().await.unwrap().len(), 1);
    // The rule stays blocked after many hours and restarts, and Petrel does not ask people again.
    for _ in 0..5 {
        env.restart();
        env.advance(minute * 120);
        env.report(false).await;
        env.reconcile().await;
    }
    assert_eq!(env.healings().await, 3, "blocked");
    assert_eq!(env.escalations().await, 1);
    let bob: Actor = "console:bob".parse().unwrap();
    let id = env.open_incident().await.id;
    let reply = unblock(&env.app, &bob, id, None, env.now).await.unwrap();
    assert!(matches!(&reply, Reply::Public(card) if card.title.contains("restart")), "{reply:?}");
    assert!(matches!(&reply, Reply::Public(card) if !card.guard.is_open()), "{reply:?}");
    env.advance(minute);
    env.reconcile().await;
    assert_eq!(env.healings().await, 4, "a person unblocked the rule");
    let card = incident::incident(&env.app, id, false, env.now).await.unwrap().unwrap();
    assert_eq!(card.steps.len(), 4, "the card shows every attempt");
}

#[tokio::test]
async fn nothing_is_healed_during_maintenance_until_somebody_ends_it() {
    let mut env = Environment::new("healing_maintenance").await;
    let say = async |env: &Environment, who: &str, line: &str| {
        let actor = format!("console:{who}").parse().unwrap();
        let reply = answer_line(&env.app, RequestId::new(), &actor, None, line, line, env.now).await;
        format!("{:?}", reply.unwrap())
    };
    let begin = "maintenance 2h -c dead --why \"database upgrade to postgres://app:hunter22@db\"";
    let refused = say(&env, "joe", begin).await;
    assert!(refused.contains("Ask someone of sre."), "{refused}");
    assert!(say(&env, "bob", begin).await.contains("Maintenance of dead"));
    let hidden = "maintenance 1h -c dead -n shop --why \"new checkout\"";
    assert!(say(&env, "bob", hidden).await.contains("Maintenance of dead/shop"));
    let (bob, eve) = (say(&env, "bob", "calendar").await, say(&env, "eve", "calendar").await);
    assert!(bob.contains("database upgrade") && bob.contains("new checkout"), "{bob}");
    assert!(eve.contains("database upgrade") && !eve.contains("new checkout"), "{eve}");

    env.report(false).await;
    env.reconcile().await;
    env.advance(SignedDuration::from_mins(10));
    assert!(say(&env, "bob", "maintenance --end -c dead -n shop").await.contains("has ended"));
    env.reconcile().await;
    assert_eq!(env.healings().await, 0, "the cluster is still in maintenance");
    assert!(say(&env, "bob", "maintenance --end -c dead").await.contains("has ended"));
    env.reconcile().await;
    assert_eq!(env.healings().await, 1, "rules act at once");
    assert!(say(&env, "bob", "maintenance --end -c dead").await.contains("There is no maintenance"));
    assert!(say(&env, "bob", "calendar").await.contains("Nothing is planned"));
    let filter = EntryFilter { kind: Some("maintenance.".into()), limit: 9, ..EntryFilter::default() };
    let entries = env.app.ledger.entries(&filter).await.unwrap();
    assert_eq!(entries.len(), 4);
    assert!(!format!("{entries:?}{bob}").contains("hunter22"), "the reason keeps no secret");

    let later = say(&env, "bob", "maintenance 1h --at \"in 2h\" -c dead --why \"new disks\"").await;
    assert!(later.contains("2026-03-01 14:10:00 UTC"), "{later}");
    assert!(say(&env, "bob", "calendar").await.contains("new disks"), "it is announced");
    env.advance(SignedDuration::from_mins(121));
    env.report(false).await;
    env.reconcile().await;
    assert_eq!(env.healings().await, 1, "it has begun");
    assert!(say(&env, "bob", "maintenance --end -c dead").await.contains("has ended"));
    env.reconcile().await;
    assert_eq!(env.healings().await, 2);
}

#[tokio::test]
async fn a_machine_may_not_unblock_take_over_or_silence() {
    let mut env = Environment::new("healing_machine").await;
    env.report(false).await;
    let robot: Actor = "api:robot".parse().unwrap();
    let id = env.open_incident().await.id;
    let reply = unblock(&env.app, &robot, id, None, env.now).await.unwrap();
    assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    for intervention in [
        Intervention::TakeOver,
        Intervention::Silence { lasts: SignedDuration::from_hours(1), why: String::new() },
    ] {
        let reply = intervene(&env.app, &robot, id, &intervention, env.now).await.unwrap();
        assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
}

#[tokio::test]
async fn policy_decides_who_may_take_over_silence_and_unblock_an_incident() {
    let mut env = Environment::new("healing_allowed").await;
    env.report(false).await;
    let before = env.open_incident().await;
    let id = before.id;
    let silence = Intervention::Silence { lasts: SignedDuration::from_hours(1), why: String::new() };
    let (joe, eve): (Actor, Actor) = ("console:joe".parse().unwrap(), "console:eve".parse().unwrap());
    for intervention in [&Intervention::TakeOver, &silence] {
        let reply = intervene(&env.app, &eve, id, intervention, env.now).await.unwrap();
        assert_eq!(
            reply,
            Reply::private_error(no_such()),
            "who may not read an incident does not learn that it exists"
        );
    }
    let refused = Reply::Refused(Refusal::Policy { reason: "Ask someone of sre.".into() });
    assert_eq!(intervene(&env.app, &joe, id, &silence, env.now).await.unwrap(), refused);
    assert_eq!(unblock(&env.app, &joe, id, None, env.now).await.unwrap(), refused);
    assert_eq!(env.open_incident().await, before);
    intervene(&env.app, &joe, id, &Intervention::TakeOver, env.now).await.unwrap();
    assert_eq!(env.open_incident().await.taken.unwrap().0, "joe");
}

#[tokio::test]
async fn a_takeover_outlasts_a_short_end_of_the_problem_until_it_is_handed_back() {
    let mut env = Environment::new("healing_inherited").await;
    let (bob, minute): (Actor, _) = ("console:bob".parse().unwrap(), SignedDuration::from_mins(1));
    let report = async |env: &Environment, alerts: &[(u32, &str)]| {
        let alert = |(replica, status): &(u32, &str)| {
            let labels = json!({
                "alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "dead",
                "replica": replica.to_string(),
            });
            json!({"status": status, "labels": labels, "startsAt": env.now, "endsAt": env.now})
        };
        environment::report(&env.app, alerts.iter().map(alert).collect(), env.now).await;
    };
    report(&env, &[(0, "firing")]).await;
    intervene(&env.app, &bob, env.open_incident().await.id, &Intervention::TakeOver, env.now).await.unwrap();
    report(&env, &[(0, "resolved")]).await;
    env.advance(minute * 15);
    report(&env, &[(1, "firing")]).await;
    assert_eq!(env.open_incident().await.taken, None, "the problem was gone for too long");
    let first = env.open_incident().await.id;
    intervene(&env.app, &bob, first, &Intervention::TakeOver, env.now).await.unwrap();
    // The problem comes back in the same batch of events, and then after 13 minutes.
    env.advance(minute);
    report(&env, &[(1, "resolved"), (2, "firing")]).await;
    report(&env, &[(2, "resolved")]).await;
    env.advance(minute * 13);
    report(&env, &[(3, "firing")]).await;
    env.reconcile().await;
    assert_eq!(env.healings().await, 0, "the takeover still holds");
    assert!(env.open_incident().await.escalated.is_some(), "people hear that the problem is back");
    let id = env.open_incident().await.id;
    let card = incident::incident(&env.app, id, false, env.now).await.unwrap().unwrap();
    assert!(card.text.unwrap().contains("The problem returned after bob took over."));
    let who = env.app.gate.who(&bob).await.unwrap().unwrap();
    assert_eq!(env.app.needs(&who, env.now).await.unwrap().incidents.len(), 1, "it needs a person");
    assert!(card.buttons.iter().any(|button| button.label == "Hand back"));
    intervene(&env.app, &bob, id, &Intervention::HandBack, env.now).await.unwrap();
    env.reconcile().await;
    assert_eq!(env.healings().await, 1);
}

#[tokio::test]
async fn a_card_shows_a_silence_and_has_a_button_that_ends_it() {
    let mut env = Environment::new("healing_end_silence").await;
    env.report(false).await;
    let (id, bob): (_, Actor) = (env.open_incident().await.id, "console:bob".parse().unwrap());
    let say = async |line: &str| {
        let key = RequestId::new();
        format!("{:?}", answer_line(&env.app, key, &bob, None, &key.to_string(), line, env.now).await)
    };
    let card = async || incident::incident(&env.app, id, false, env.now).await.unwrap().unwrap();
    for lasts in ["2h", "1h"] {
        say(&format!("silence {id} {lasts}")).await;
    }
    let silenced = card().await;
    assert!(silenced.text.unwrap().starts_with("Silenced by bob until 2026-03-01 14:00"));
    assert!(say("incidents").await.contains("silenced by bob"));
    let end = silenced.buttons.iter().find(|button| button.label == "End silence").unwrap();
    assert_eq!(end.line, Some(format!("silence {} --end", id.short())));
    assert!(say(end.line.as_ref().unwrap()).await.contains("no longer silenced"));
    assert!(say(end.line.as_ref().unwrap()).await.contains("is not silenced"));
    assert!(card().await.buttons.iter().any(|button| button.id == "silence"));
    env.reconcile().await;
    assert_eq!(env.healings().await, 1, "the rule acts at once");
}

#[tokio::test]
async fn a_rule_acts_when_the_silence_ends() {
    let mut env = Environment::new("healing_silence").await;
    env.report(false).await;
    let id = env.open_incident().await.id;
    let bob: Actor = "console:bob".parse().unwrap();
    let intervention = Intervention::Silence { lasts: SignedDuration::from_mins(30), why: "known".into() };
    intervene(&env.app, &bob, id, &intervention, env.now).await.unwrap();
    env.reconcile().await;
    assert_eq!(env.healings().await, 0, "the incident is silenced");
    env.advance(SignedDuration::from_mins(31));
    env.reconcile().await;
    assert_eq!(env.healings().await, 1);
    // The only fix failed, so the incident counts as resolved without Petrel.
    env.advance(SignedDuration::from_mins(1));
    env.report(true).await;
    let all = env.app.ledger.incidents(false, 10).await.unwrap();
    assert_eq!(all[0].0.end, Some(End::Itself));
    let figures = env.app.ledger.rule_figures(env.now - SignedDuration::from_hours(2)).await.unwrap();
    assert_eq!(
        (figures[0].begun, figures[0].healed, figures[0].ineffective, figures[0].rolled_back),
        (1, 0, 1, 0)
    );
    let ends = env.app.ledger.incident_figures(env.now - SignedDuration::from_hours(2)).await.unwrap();
    assert_eq!(ends, [("itself".to_string(), 1)]);
}

/// Reports a problem in a cluster that the configuration does not contain.
async fn report_problem(env: &Environment, change: fn(ObjectProblem) -> ProblemChange, epoch: i64) {
    let key = ProblemKey {
        kind: ProblemKind::ImagePullBackOff,
        namespace: "shop".into(),
        object: "cart-1".into(),
        part: "app".into(),
    };
    let home = PodPlacement { workload: Some(("Deployment".into(), "cart".into())), node: None };
    let problem = ObjectProblem { key, since: env.now, message: "not found".into(), home };
    let event = kubernetes::event("gone", &change(problem), epoch);
    let fresh =
        env.app.ledger.receive_events("kubernetes/gone", &[kubernetes::watcher_event(event)], env.now).await;
    assert_eq!(fresh.unwrap(), 1, "epoch {epoch}");
    EventAssigner::default().next_batch(&env.app.healer, || env.now).await.unwrap();
}

#[tokio::test]
async fn a_problem_can_begin_again_and_the_next_watcher_knows_whether_it_fires() {
    let env = Environment::new("healing_flapping_problem").await;
    let reported = async || env.app.ledger.active_reports("gone", "kubernetes/gone").await.unwrap().len();
    // After the third round, the alert is flapping.
    for round in 0..4 {
        report_problem(&env, ProblemChange::Began, 1).await;
        assert_eq!(reported().await, 1, "round {round}");
        report_problem(&env, ProblemChange::Ended, 1).await;
        assert_eq!(reported().await, 0, "round {round}");
    }
}

/// Closes the problems of clusters without a watcher, ten minutes later. Returns their number.
async fn close_unwatched(env: &Environment) -> u64 {
    let later = env.now + SignedDuration::from_mins(10);
    let closed = unwatched::close(&env.app.healer, later).await.unwrap();
    EventAssigner::default().next_batch(&env.app.healer, || later).await.unwrap();
    closed
}

#[tokio::test]
async fn the_problems_of_a_cluster_that_is_no_longer_watched_are_closed_when_its_last_watcher_stops() {
    let env = Environment::new("healing_unwatched").await;
    let ledger = &env.app.ledger;
    let minute = std::time::Duration::from_secs(60);
    for round in 0..2 {
        // Another replica, with an older configuration, still watches the cluster.
        let watcher = ledger.take_lease("lookout.gone", "other", minute).await.unwrap().unwrap();
        report_problem(&env, ProblemChange::Began, watcher.epoch).await;
        assert_eq!(close_unwatched(&env).await, 0, "the cluster still has a watcher");
        assert!(env.open_incident().await.names.contains("ImagePullBackOff"), "round {round}");
        ledger.give_lease(&watcher).await.unwrap();
        assert_eq!(close_unwatched(&env).await, 1);
        let all = ledger.incidents(false, 10).await.unwrap();
        assert_eq!((all.len(), &all[0].0.end), (round + 1, &Some(End::Itself)));
        assert_eq!(close_unwatched(&env).await, 0, "they are closed once");
    }
}

#[tokio::test]
async fn an_alert_from_a_webhook_stays_open_in_a_cluster_that_is_not_watched() {
    let mut env = Environment::new("healing_webhook").await;
    env.report(false).await;
    assert_eq!(close_unwatched(&env).await, 0);
    env.open_incident().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_does_not_wait_for_the_end_of_its_temporary_change() {
    let folder = tempfile::tempdir().unwrap();
    let rule = "rule \"grow\" {\n  on alert \"Sick\"\n  then [ scale(workload, replicas: +1, for: 1h) ]\n}\n";
    std::fs::write(folder.path().join("a.heal"), rule).unwrap();
    let config = format!("[heal]\nrules = \"{}\"\n", folder.path().display());
    let env = environment::Environment::under(POLICY, "healing_temporary", &config).await;
    env.app.healer.rules.reload().unwrap();
    let (now, ledger) = (Timestamp::now(), &env.app.ledger);
    let labels =
        json!({"alertname": "Sick", "namespace": "shop", "deployment": "checkout", "cluster": "prod-eu"});
    let alert = json!({"status": "firing", "startsAt": now, "endsAt": now, "labels": labels});
    environment::report(&env.app, json!([alert]), now).await;
    let request = eventually("the end of the rule", async || {
        let incidents = ledger.incidents(true, 10).await.unwrap();
        let done = incidents.first().filter(|(_, handling)| handling.execution.is_none());
        done.and_then(|(_, handling)| handling.request).ok_or(incidents)
    });
    let request = ledger.view(request.await).await.unwrap().unwrap().request;
    assert_eq!(request.state, RequestState::Running, "{:?}", request.note);
}
