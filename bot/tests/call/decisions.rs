//! Tests that a silence, a denial and a takeover cover only what the person saw (G14).

use super::server;
use crate::environment::{self, Shop, actor, app, ledger};
use app::App;
use app::commands::answer::{IncomingCommand, answer_command};
use app::workers::call;
use heal::react::reconciler;
use jiff::{SignedDuration, Timestamp};
use ledger::testing::eventually;
use ledger::{CardSubject, DeliveryLimits, RequestFilter};
use model::incident::{Diagnosis, Handling, Incident};
use model::{Platform, Request, RequestId, RequestState};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const POLICY: &str = r#"
person = [{ name = "bob", identities = ["console:bob"], groups = ["sre"] }]
machine = [{ name = "healer", identities = ["alert:*"], groups = ["machines"] }]
rule = [
    { name = "restarts are safe", action = "restart", decide = "allow" },
    { name = "the rest needs one", action = "*", decide = "approve", from = ["sre"], within = "2h" },
]
"#;

const RULES: &str = r#"
rule "restart" { on any where name in ["Crash", "Full"] and severity >= 4 then [ restart(workload) ] }
rule "scale" { on any where name in ["Full", "Busy"] then [ scale(workload, replicas: 9) ] }
"#;

/// One workload. The clock begins an hour ago, so that pages are due at once.
struct Case {
    app: App,
    pages: Arc<Mutex<Vec<Value>>>,
    now: Timestamp,
    _shop: Shop,
}

impl Case {
    async fn new(name: &str) -> Case {
        let ((address, pages), shop) = (server("").await, Shop::start().await);
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("pager"), format!("{address}/page")).unwrap();
        std::fs::write(folder.path().join("a.heal"), RULES).unwrap();
        let config = format!(
            "{1}[[room]]\nid = \"console:alerts\"\nnotices = [\"incidents\"]\n[heal]\nrules = \"{0}\"\n\
             [call]\nincidents_after = \"0s\"\nwebhook_file = \"{0}/pager\"\n",
            folder.path().display(),
            shop.config()
        );
        let app = app(ledger(&format!("seen_{name}").to_lowercase()).await, &config, POLICY);
        app.healer.rules.reload().unwrap();
        Case { app, pages, now: Timestamp::now() - SignedDuration::from_hours(1), _shop: shop }
    }

    async fn incident(&self) -> Incident {
        self.app.ledger.incidents().list(false, 1).await.unwrap().remove(0).0
    }

    async fn reconcile(&self) {
        for incident in self.app.ledger.incidents().list(true, 1).await.unwrap() {
            // Planning needs nearly a whole stack in a debug build.
            let (healer, now) = (self.app.healer.clone(), self.now);
            let task = tokio::spawn(async move { reconciler::reconcile(&healer, incident, now).await });
            task.await.unwrap().unwrap();
        }
    }

    async fn report(&mut self, name: &str, severity: &str, status: &str) {
        self.now += SignedDuration::from_mins(2);
        let labels = json!({
            "alertname": name, "severity": severity,
            "cluster": "prod-eu", "namespace": "shop", "deployment": "checkout",
        });
        let alert = json!({"status": status, "startsAt": self.now, "endsAt": self.now, "labels": labels});
        environment::report(&self.app, json!([alert]), self.now).await;
        self.reconcile().await;
    }

    async fn fire(&mut self, name: &str, severity: &str) {
        self.report(name, severity, "firing").await;
    }

    /// Types a command. `ID` stands for the incident.
    async fn say(&mut self, line: &str) -> String {
        self.now += SignedDuration::from_mins(1);
        let text = &line.replace("ID", &self.incident().await.id.to_string());
        let (id, actor, now) = (RequestId::new(), &actor("bob"), self.now);
        let incoming =
            IncomingCommand { id, actor, room: None, key: &id.to_string(), text, now, sent_at: None };
        let reply = format!("{:?}", answer_command(&self.app, incoming).await.unwrap());
        self.reconcile().await;
        reply
    }

    async fn deny(&mut self) {
        let line = format!("deny {} --why known", self.requests().await[0].id);
        let reply = self.say(&line).await;
        assert!(self.incident().await.denied, "{reply}");
    }

    /// Returns the requests, newest first.
    async fn requests(&self) -> Vec<Request> {
        let filter = RequestFilter { limit: 9, ..RequestFilter::default() };
        self.app.ledger.requests().list(&filter).await.unwrap()
    }

    async fn restarts(&self) -> Vec<RequestState> {
        let restarts = self.requests().await.into_iter().filter(|one| one.ask.action == "restart");
        restarts.map(|one| one.state).collect()
    }

    async fn new_problems(&self) -> usize {
        let (chat, limits) = (self.app.ledger.chat(), DeliveryLimits::of(99));
        let due = chat.claim_deliveries(Platform::Console, "w", Duration::ZERO, &limits).await.unwrap();
        let is_new = |subject: &CardSubject| matches!(subject, CardSubject::Fixed(card) if card["healing"] == "new_problem");
        due.iter().filter(|delivery| is_new(&delivery.subject)).count()
    }

    /// Returns what the paging service has received when nothing more is due.
    async fn paging_events(self) -> Vec<Value> {
        tokio::spawn(call::work(self.app.clone()));
        eventually("all calls", async || self.app.ledger.incidents().due_calls().await.unwrap().is_empty())
            .await;
        self.app.stop.cancel();
        self.pages.lock().unwrap().iter().map(|page| page["event"].clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worse_or_another_critical_alert_is_posted_and_paged_despite_a_silence_or_a_takeover() {
    for (command, seen, later) in [
        ("silence", "warning", "Down"),
        ("silence", "warning", "Slow"),
        ("silence", "critical", "Down"),
        ("take", "warning", "Slow"),
        ("take", "critical", "Down"),
    ] {
        let name = format!("{command}_{seen}_{later}");
        let mut case = Case::new(&name).await;
        case.fire("Slow", seen).await;
        case.say(&format!("{command} ID")).await;
        case.fire(later, "critical").await;
        let list = case.say("incidents").await;
        assert!(!list.contains("silenced by") && !list.contains("taken over by"), "{name}: {list}");
        assert_eq!(case.new_problems().await, 1, "{name}");
        assert_eq!(case.paging_events().await, ["page"], "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_milder_alert_pages_nobody_about_what_a_person_saw_and_maintenance_hides_everything() {
    for (name, command, later) in [
        ("silence", "silence ID", "warning"),
        ("take", "take ID", "warning"),
        ("maintenance", "maintenance 2h -c prod-eu --why upgrade", "critical"),
    ] {
        let mut case = Case::new(&format!("quiet_{name}")).await;
        case.fire("Slow", "critical").await;
        case.say(command).await;
        case.fire("Crash", later).await;
        assert_eq!((case.new_problems().await, case.restarts().await.len()), (0, 0), "{name}");
        assert_eq!(case.paging_events().await.len(), 0, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silence_that_outlasts_its_warning_stops_neither_the_page_nor_the_fix_of_a_later_incident() {
    for (later, restarts, pages) in [("Crash", 1, 0), ("Down", 0, 1)] {
        let mut case = Case::new(&format!("outlasts_{later}")).await;
        case.fire("Slow", "warning").await;
        case.say("silence ID 2h").await;
        case.report("Slow", "warning", "resolved").await;
        case.fire(later, "critical").await;
        assert_eq!(case.restarts().await, vec![RequestState::Approved; restarts]);
        assert_eq!(case.paging_events().await.len(), pages, "a running fix delays the page");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worse_alert_gets_its_fix_after_a_denial_and_only_a_proposal_during_a_takeover() {
    for (command, later, expected) in [
        ("silence", "Crash", RequestState::Approved),
        ("deny", "Crash", RequestState::Approved),
        ("deny", "Full", RequestState::Approved),
        ("take", "Crash", RequestState::Awaiting),
    ] {
        let mut case = Case::new(&format!("fix_{command}_{later}")).await;
        // The proposal for this warning still waits when the worse alert arrives, unless it is denied.
        case.fire("Full", "warning").await;
        match command {
            "deny" => case.deny().await,
            _ => drop(case.say(&format!("{command} ID")).await),
        }
        case.fire("Full", "warning").await;
        assert_eq!(case.requests().await.len(), 1, "{command} holds for the warning");
        case.fire(later, "critical").await;
        case.reconcile().await;
        assert_eq!(case.restarts().await, [expected], "{command}, then {later}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_incident_inherits_a_denial_only_for_the_severity_that_the_person_saw() {
    for (severity, requests) in [("warning", 1), ("critical", 2)] {
        let mut case = Case::new(&format!("inherited_{severity}")).await;
        case.fire("Full", "warning").await;
        case.deny().await;
        case.report("Full", "warning", "resolved").await;
        case.now += SignedDuration::from_mins(6);
        case.fire("Full", severity).await;
        assert_eq!(case.requests().await.len(), requests, "{severity}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_that_a_person_has_answered_is_replaced_for_an_alert_that_they_have_not_seen() {
    let mut case = Case::new("answered").await;
    case.now += SignedDuration::from_mins(45);
    case.fire("Slow", "critical").await;
    let id = case.incident().await.id;
    let key = format!("petrel-incident-{id}");
    case.app.ledger.incidents().begin_page(id, &key).await.unwrap();
    case.app.ledger.incidents().record_page(id, &key, &json!({}), case.now).await.unwrap();
    case.say("silence ID").await;
    case.fire("Down", "critical").await;
    let pages = case.pages.clone();
    tokio::spawn(call::work(case.app.clone()));
    eventually("a new page", async || pages.lock().unwrap().len() >= 2).await;
    assert_eq!(case.paging_events().await, ["resolve", "page"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_takeover_of_a_cause_covers_no_worse_symptom() {
    for (seen, pages) in [("warning", 1), ("critical", 0)] {
        let mut case = Case::new(&format!("symptom_{seen}")).await;
        case.fire("Slow", seen).await;
        case.say("take ID").await;
        let cause = case.incident().await.id;
        super::report_about(&case.app, "orders", "firing", case.now).await;
        let link = |_: &Incident, handling: &Handling, _: &[(Incident, Handling)]| Diagnosis {
            parent: Some(cause),
            parents: [cause].into(),
            ..handling.diagnosis.clone().unwrap()
        };
        case.app.ledger.incidents().store_diagnosis(case.incident().await.id, None, link).await.unwrap();
        assert_eq!(case.paging_events().await.len(), pages, "{seen}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_rule_proposes_again_at_once_for_a_worse_alert() {
    let mut case = Case::new("denied_rule").await;
    case.fire("Busy", "warning").await;
    case.deny().await;
    case.fire("Busy", "critical").await;
    let states: Vec<RequestState> = case.requests().await.iter().map(|one| one.state).collect();
    assert_eq!(states, [RequestState::Awaiting, RequestState::Denied]);
}
