//! Tests that Petrel never gives up in silence (G14).

use super::server;
use crate::environment::{self, Shop, app, ledger};
use app::App;
use app::commands::healing::intervene::intervene;
use app::workers::call;
use app::workers::requests::notice;
use heal::react::{people::Intervention, reconciler};
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{CardSubject, DeliveryLimits};
use model::incident::{Handling, Incident};
use model::{Person, Platform, RunFailure};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const POLICY: &str = r#"
person = [
    { name = "bob", identities = ["slack:T1:UBOB"], groups = ["sre"] },
    { name = "cat", identities = ["slack:T1:UCAT"], groups = ["sre"] },
]
machine = [{ name = "healer", identities = ["alert:*"], groups = ["machines"] }]
on_call = [{ name = "on-call", from = ["sre"] }]
rule = [
    { name = "no restarts", action = "restart", decide = "refuse" },
    { name = "pausing is safe", action = "pause", decide = "allow" },
    { name = "the rest needs one", action = "*", decide = "approve", from = ["sre"], within = "30m" },
]
"#;

/// An incident whose rule has started. Bob is on call.
struct Case {
    app: App,
    pages: Arc<Mutex<Vec<Value>>>,
    now: Timestamp,
    _shop: Shop,
}

impl Case {
    async fn new(name: &str, steps: &str, severity: &str) -> Case {
        let ((address, pages), shop) = (server("").await, Shop::start().await);
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
        let rule = format!("rule \"fix\" {{\n on alert \"Sick\"\n {steps}\n}}\n");
        std::fs::write(folder.path().join("a.heal"), rule).unwrap();
        let config = format!(
            "{1}[slack]\nbot_token_env = \"SLACK_BOT\"\nsigning_secret_env = \"SLACK\"\n\
             [[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n[heal]\nrules = \"{0}\"\n\
             [call]\napprovers_after = \"1h\"\nwebhook_file = \"{0}/pager\"\n",
            folder.path().display(),
            shop.config()
        );
        let app = app(ledger(name).await, &config, POLICY);
        app.healer.rules.reload().unwrap();
        app.policy.set_on_call("on-call", Some([Person("bob".into())].into()));
        let labels = json!({
            "alertname": "Sick", "severity": severity,
            "cluster": "prod-eu", "namespace": "shop", "deployment": "checkout",
        });
        let now = Timestamp::now();
        environment::report(&app, json!([{"status": "firing", "startsAt": now, "labels": labels}]), now)
            .await;
        let mut case = Case { app, pages, now, _shop: shop };
        case.reconcile_after(0).await;
        case
    }

    async fn reconcile_after(&mut self, minutes: i64) {
        self.now += SignedDuration::from_mins(minutes);
        self.app.ledger.requests().expire(self.now, 9).await.unwrap();
        let incident = self.app.ledger.incidents().list(true, 1).await.unwrap().remove(0);
        reconciler::reconcile(&self.app.healer, incident, self.now).await.unwrap();
    }

    /// Reports an alert about the same workload, and returns the newest incident afterwards.
    async fn report(&mut self, name: &str, severity: &str, status: &str) -> (Incident, Handling) {
        self.now += SignedDuration::from_mins(10);
        let labels = json!({
            "alertname": name, "severity": severity,
            "cluster": "prod-eu", "namespace": "shop", "deployment": "checkout",
        });
        let alert = json!({"status": status, "startsAt": self.now, "endsAt": self.now, "labels": labels});
        environment::report(&self.app, json!([alert]), self.now).await;
        self.reconcile_after(0).await;
        self.app.ledger.incidents().list(false, 1).await.unwrap().remove(0)
    }

    /// Returns the rooms and contents of the messages that ask people to act.
    async fn messages(&self, platform: Platform) -> Vec<(String, String)> {
        self.messages_with(platform, "Someone needs to look").await
    }

    async fn messages_with(&self, platform: Platform, text: &str) -> Vec<(String, String)> {
        let limits = DeliveryLimits::of(99);
        let due =
            self.app.ledger.chat().claim_deliveries(platform, "w", Duration::ZERO, &limits).await.unwrap();
        let fixed = due.into_iter().filter_map(|delivery| match delivery.subject {
            CardSubject::Fixed(card) => Some((delivery.room.0, card.to_string())),
            CardSubject::Request(_) | CardSubject::Incident(_) | CardSubject::Summary => None,
        });
        fixed.filter(|(_, card)| card.contains(text)).collect()
    }

    /// Checks that the room and Bob get one message each, and returns the number of pages.
    async fn expect_escalation(self, says: &str) -> usize {
        tokio::spawn(call::work(self.app.clone()));
        eventually("all calls", async || self.app.ledger.incidents().due_calls().await.unwrap().is_empty())
            .await;
        for (platform, room) in [(Platform::Console, "console:alerts"), (Platform::Slack, "slack:T1:UBOB")] {
            let messages = self.messages(platform).await;
            assert!(
                matches!(&messages[..], [(to, card)] if to == room && card.contains(says)),
                "{messages:?}"
            );
        }
        self.app.stop.cancel();
        self.pages.lock().unwrap().len()
    }
}

const NEEDS_APPROVAL: &str = "then [ scale(workload, replicas: 9) ]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_that_nobody_approves_escalates_once_and_pages_only_if_the_incident_is_critical() {
    for (severity, pages) in [("warning", 0), ("critical", 1)] {
        let mut case = Case::new(&format!("expired_{severity}"), NEEDS_APPROVAL, severity).await;
        for minutes in [31, 60] {
            case.reconcile_after(minutes).await;
        }
        assert_eq!(case.expect_escalation("has expired").await, pages, "{severity}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fix_that_is_refused_or_changes_nothing_or_does_not_help_escalates() {
    for (name, steps, says) in [
        ("escalate_refused", "then [ restart(workload) ]", "was refused"),
        ("escalate_nothing", "then [ resume(workload) ]", "nothing to change"),
        ("escalate_failed", "then [ scale(\"deploy/missing\", replicas: 9) ]", "did not help"),
    ] {
        assert_eq!(Case::new(name, steps, "critical").await.expect_escalation(says).await, 1, "{steps}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_result_or_a_failed_undo_escalates_while_the_rule_still_runs() {
    let steps = "then [ pause(workload) ]\n else [ scale(workload, replicas: 9) ]";
    for (name, outcome) in [
        ("escalate_unknown", model::examples::ended::unknown("no answer")),
        ("escalate_undo", model::examples::ended::with_failure(RunFailure::UndoFailed, "refused")),
    ] {
        let mut case = Case::new(name, steps, "critical").await;
        let ledger = case.app.ledger.clone();
        let claim =
            ledger.runs().claim_runs("w", Duration::from_secs(60), 1, case.now).await.unwrap().remove(0);
        ledger.runs().end_run(&claim.fence, &outcome, case.now).await.unwrap();
        case.reconcile_after(0).await;
        tokio::spawn(notice::work(case.app.clone()));
        let handling = eventually("the escalation", async || {
            let (_, handling) = ledger.incidents().list(true, 1).await.unwrap().remove(0);
            handling.escalation.is_some().then_some(handling)
        })
        .await;
        assert!(handling.execution.is_some(), "`else` waits for its approval");
        assert_eq!(case.expect_escalation("unknown result").await, 1, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remaining_warning_keeps_neither_the_page_nor_the_stop_of_an_ended_outage() {
    let mut case = Case::new("lead_ended", NEEDS_APPROVAL, "critical").await;
    case.report("Throttled", "info", "firing").await;
    case.reconcile_after(31).await;
    let (first, handling) = case.report("Throttled", "info", "firing").await;
    assert_eq!((first.severity.number(), handling.stop_reason.is_some()), (5, true));

    tokio::spawn(call::work(case.app.clone()));
    let pages = case.pages.clone();
    let has = |event: &str| pages.lock().unwrap().iter().any(|page| page["event"] == event);
    eventually("the page", async || has("page")).await;

    let (ended, _) = case.report("Sick", "critical", "resolved").await;
    assert_eq!((ended.severity.number(), ended.end.is_some()), (5, true));
    eventually("the end of the page", async || has("resolve")).await;

    let (next, _) = case.report("Sick", "critical", "firing").await;
    assert_eq!((next.id == first.id, next.healings.len()), (false, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_attends_to_milder_alerts_but_not_to_a_more_severe_problem() {
    let mut case = Case::new("lead_taken", "then [ restart(workload) ]", "warning").await;
    let id = case.app.ledger.incidents().list(true, 1).await.unwrap().remove(0).0.id;
    let bob = "slack:T1:UBOB".parse().unwrap();
    intervene(&case.app, &bob, id, &Intervention::TakeOver, "take", case.now).await.unwrap();

    assert_eq!(case.report("Throttled", "info", "firing").await.0.attended_by(), Some("bob"));
    let (incident, handling) = case.report("Down", "critical", "firing").await;
    assert_eq!((incident.attended_by(), incident.taken.is_some()), (None, true));
    assert_eq!(handling.leading_event().unwrap().name, "Down");
    assert_ne!(incident.id, id, "the outage has its own incident");
}
