//! Tests the card of an incident and its fix.

use super::{at, awaiting, labels, now, plan, started, verifying, view, vote};
use actions::policy::Scope;
use app::cards::{Card, draw};
use heal::intake::{AllowedClusters, IntakeContext};
use model::event::Fingerprint;
use model::incident::{Alert, End, Handling, Incident, RuleExecution, Task};
use model::*;
use serde_json::json;

/// Returns an incident of the Deployment `checkout` with one active alert.
fn open_incident(alert: &str) -> Incident {
    let incident = json!({
        "id": "0190a5a4-0000-7000-8000-00000000beef", "severity": 4, "alerts": 1, "active": 1, "names": [alert],
        "group": {"workload": {"cluster": "prod-eu", "namespace": "shop", "workload": {"kind": "Deployment", "name": "checkout"}}},
        "healings": [], "times": {"began": now(), "detected": now()},
    });
    serde_json::from_value(incident).unwrap()
}

/// Returns the card of an incident whose rule has requested `request`. `stop_reason` says why no
/// further fix follows.
pub(super) fn incident_with_fix(request: Request, stop_reason: Option<&str>) -> Card {
    let id = request.id;
    let healing = json!({
        "rule": "crash loop", "request": id, "asked": now(),
        "result": (request.state == RequestState::Denied).then_some("not_done"),
    });
    let mut incident = open_incident("KubePodCrashLooping");
    incident.healings.push(serde_json::from_value(healing).unwrap());
    incident.times.proposed = Some(now());
    let execution = RuleExecution {
        id,
        rule: "crash loop".into(),
        version: String::new(),
        fingerprint: Fingerprint::try_from("0".repeat(32)).unwrap(),
        event_name: None,
        then: Vec::new(),
        verify: None,
        otherwise: Vec::new(),
        approval_reason: None,
        failed: false,
        step: 0,
        task: match request.state {
            RequestState::Succeeded => Task::Verify { until: at(600) },
            _ => Task::Ask { request: id },
        },
        acted: false,
        rolled_back: false,
        retrying_since: None,
        known_takeover: None,
        release: None,
    };
    let execution = stop_reason.is_none().then_some(execution);
    let stop_reason = stop_reason.map(String::from);
    let handling = Handling { execution, stop_reason, request: Some(id), ..Handling::default() };
    draw::incident(&incident, &handling, &[], Some(&view(request)), &labels())
}

#[test]
fn a_fix_in_another_namespace_needs_more_rights_and_is_not_named_after_its_target() {
    let object = ObjectRef::new("apps/v1", "Deployment", Some("payroll"), "salaries");
    let steps = vec![Step::Patch { object, kind: PatchKind::Merge, body: json!({}) }];
    let image_change = Some(ImageChange { old: "secret/merger:1".into(), new: "secret/merger:2".into() });
    let plan = examples::masked_plan(&Plan { steps, image_change, ..plan() }).plan;
    let request = Request { plan, ..awaiting() };
    assert!(!draw::title(&request).contains("Update checkout"));
    assert_eq!(incident_with_fix(request, None).guard.fix.unwrap().scope, Scope::AllNamespaces);
}

#[test]
fn approvers_see_why_a_rule_asks_for_approval() {
    let mut request = awaiting();
    request.ask.healing_rule = Some("crash loop".into());
    request.ask.approval_reason = Some("the cluster is in an alert storm".into());
    let card = format!("{:?}", super::card(&view(request)));
    assert!(card.contains("Check before you approve: the cluster is in an alert storm"), "{card}");
}

#[test]
fn an_incident_says_that_its_fix_needs_an_approval() {
    let card = incident_with_fix(awaiting(), None);
    assert_eq!(card.status.as_deref(), Some("Needs approval"));
    assert_eq!(
        card.text.as_deref(),
        Some("Rule \"crash loop\" proposes a fix. It starts after an approval.")
    );
    assert!(card.steps[0].text.ends_with("needs approval"), "{:?}", card.steps);
    let card = incident_with_fix(started(), None);
    assert_eq!(card.status.as_deref(), Some("Healing"));
    assert!(card.steps[0].text.ends_with("in progress"), "{:?}", card.steps);
    let card = incident_with_fix(verifying().end(Outcome::SUCCEEDED, at(100)).unwrap(), None);
    assert!(card.steps[0].text.ends_with("waiting for the alerts to end"), "{:?}", card.steps);
}

#[test]
fn the_result_of_a_fix_is_separate_from_the_incident_because_fewer_people_may_read_it() {
    let card = incident_with_fix(started(), Some("restore the previous state: shop/web:1"));
    assert_eq!(card.text.as_deref(), Some("No more automatic fixes."));
    let reason = &card.fields[0];
    assert_eq!(reason.label, "Why fixes stopped");
    assert_eq!(reason.value, "Restore the previous state: shop/web:1");
    assert_eq!(card.key_field_count(), 1, "rooms do not fold the reason");
}

#[test]
fn the_reason_why_a_step_has_no_plan_needs_the_right_to_describe_its_target() {
    let incident = open_incident("Sick");
    let target = Target::new("prod-eu", Some("ops"), "Deployment", "vault");
    for (unplanned, scope) in
        [(Some(("restart".to_string(), target)), Scope::of(Some("ops"))), (None, Scope::AllNamespaces)]
    {
        let (note, request) = (Some("Deployment vault is paused".to_string()), Some(RequestId::new()));
        let handling = Handling { note, request, unplanned, ..Handling::default() };
        let card = draw::incident(&incident, &handling, &[], None, &labels());
        assert_eq!(card.guard.fix.as_ref().map(|access| &access.scope), Some(&scope));
        assert!(draw::text(&card, str::to_string).contains("vault"));
        let card = card.without(app::access::GuardedPart::Fix);
        assert!(!draw::text(&card, str::to_string).contains("vault"));
    }
}

#[test]
fn an_incident_says_that_its_fix_was_denied() {
    let denial = vote("bob", Verdict::Deny, Some("not during the sale"));
    let denied = awaiting().vote(&[], &denial).unwrap();
    let card = incident_with_fix(denied, Some("denied by bob: not during the sale"));
    assert!(card.steps[0].text.ends_with(": denied, nothing was changed"), "{:?}", card.steps);
    assert_eq!(card.steps[0].state, app::cards::StepLineState::NotRun);
}

#[test]
fn titles_separate_alert_names_and_spell_the_namespace_as_it_is() {
    let mut incident = Incident { active: 0, ..open_incident("Sick") };
    incident.times.recovered = Some(at(60));
    incident.names.insert("no database".into());
    let open = draw::incident(&incident, &Handling::default(), &[], None, &labels());
    assert_eq!(open.title, "Sick + no database at shop/Deployment checkout");
    incident.end = Some(End::TakenOver { by: "ann".into() });
    let card = draw::recovery(&incident, None, &labels()).unwrap();
    assert_eq!(card.title, "shop/Deployment checkout: recovered after 60 s, taken over by ann");
}

#[test]
fn every_alert_shows_its_texts_and_the_most_severe_comes_first() {
    let alert = |name: &str, severity: &str, pod: &str| {
        let annotations = json!({
            "summary": format!("Summary of {name}"), "description": format!("{name} in {pod}"),
            "runbook_url": format!("https://wiki.example/{name}"),
        });
        let labels = json!({"alertname": name, "severity": severity, "pod": pod});
        let alert =
            json!({"status": "firing", "labels": labels, "annotations": annotations, "startsAt": now()});
        let body = json!({"version": "4", "alerts": [alert]}).to_string();
        let context = IntakeContext { scope: AllowedClusters::Any(None), received: now() };
        let event = heal::intake::read(body.as_bytes(), context).unwrap().events.remove(0);
        (Alert::first(&event, now()).0, event)
    };
    let alerts =
        [alert("Slow", "warning", "a"), alert("Down", "critical", "a"), alert("Slow", "warning", "b")];
    let handling = Handling { evidence: alerts[0].1.evidence.clone(), ..Handling::default() };
    let card = draw::incident(&open_incident("Slow"), &handling, &alerts, None, &labels());
    assert_eq!(card.text.as_deref(), Some("Summary of Down"));
    let values: Vec<&str> = card.fields.iter().map(|field| field.value.as_str()).collect();
    let slow = "Summary of Slow\nSlow in a\nSlow in b\nhttps://wiki.example/Slow";
    assert!(values.ends_with(&["Down in a", "https://wiki.example/Down", slow]), "{values:?}");
}
