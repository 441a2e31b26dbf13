//! Tests the card of a request in each state.

mod incident;
mod outcome;
mod title;

use actions::policy::Scope;
use bot::cards::{Card, draw};
use jiff::{SignedDuration, Timestamp};
use ledger::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn now() -> Timestamp {
    "2026-11-21T09:00:00Z".parse().unwrap()
}

fn labels() -> BTreeMap<String, String> {
    [("production".to_string(), "true".to_string())].into()
}

fn plan() -> Plan {
    let object = || testing::object("checkout");
    Plan {
        diff: "--- now\n+++ planned\n@@\n spec:\n-  replicas: 3\n+  replicas: 6\n".into(),
        blast: BlastRadius {
            pods: 3,
            total_pods: 6,
            budgets: vec!["checkout-pdb (1 more)".into()],
            notes: vec!["an HPA (checkout, 2-10) will overrule this".into()],
            ..BlastRadius::default()
        },
        verify: Verify {
            conditions: vec![
                Condition::RolloutComplete { object: object() },
                Condition::Replicas { object: object(), count: 6 },
                Condition::NotCrashLooping { object: object() },
            ],
            within_s: 300,
        },
        ..testing::plan("checkout")
    }
}

fn masked() -> MaskedPlanWithDigest {
    testing::masked_plan(&plan())
}

pub(crate) fn ask() -> Ask {
    Ask {
        line: "scale deploy/checkout 6 --why \"flash sale\"".into(),
        why: Some("flash sale".into()),
        ..testing::ask("checkout")
    }
}

pub(crate) fn needs(votes: u32, type_cluster: bool) -> Decision {
    let groups = vec!["sre".into(), "leads".into()];
    Decision::Needs {
        rule: "production needs people".into(),
        quorum: Quorum { votes, groups, within_s: 1800, type_cluster, passkey: false },
    }
}

pub(crate) fn request(ask: Ask, decision: Decision) -> Request {
    let id = "0199d2f0-0000-7000-8000-00001f3c9a2b".parse().unwrap();
    Request::new(id, ask, masked(), decision, "a1b2c3d4e5f6".into(), now())
}

pub(crate) fn vote(person: &str, verdict: Verdict, reason: Option<&str>) -> Vote {
    Vote {
        person: Person(person.into()),
        actor: format!("console:{person}").parse().unwrap(),
        groups: vec!["sre".into()],
        verdict,
        digest: masked().digest,
        reason: reason.map(String::from),
        typed: Some("prod-eu".into()),
        at: now() + SignedDuration::from_secs(30),
    }
}

pub(crate) fn view(request: Request) -> RequestView {
    RequestView { request, votes: Vec::new(), run: None, steps: Vec::new(), pull_request: None }
}

fn at(seconds: i64) -> Timestamp {
    now() + SignedDuration::from_secs(seconds)
}

/// Returns the request with a run in the given phase.
pub(crate) fn with_run(
    request: Request,
    phase: Phase,
    progress: Option<&str>,
    steps: &[(Phase, StepState)],
) -> RequestView {
    let run = Run {
        id: "0199d2f0-0000-7000-8000-0000aaaa0001".parse().unwrap(),
        request: request.id,
        revision: 1,
        phase,
        attempt: 1,
        verify_until: steps.contains(&(Phase::Act, StepState::Done)).then(|| at(400)),
        verified: false,
        undo_because: (phase == Phase::Undo || steps.iter().any(|(phase, _)| *phase == Phase::Undo))
            .then(|| "2 pods crash-loop".into()),
        undo_cause: None,
        undo_is_late: false,
        progress: progress.map(String::from),
        warnings: None,
        warnings_namespace: None,
        waits_for: None,
        waits_until: None,
        question: None,
        started_at: Some(at(60)),
        ended_at: (phase == Phase::Done).then(|| at(100)),
    };
    let steps = steps.iter().map(|(phase, state)| StepRecord {
        phase: *phase,
        index: 0,
        state: *state,
        intent: json!({}),
        outcome: None,
        intended_at: at(61),
        ended_at: None,
    });
    RequestView { run: Some(run), steps: steps.collect(), ..view(request) }
}

pub(crate) fn started() -> Request {
    request(ask(), Decision::Allow { rule: "scale at once".into() }).start(at(60)).unwrap()
}

pub(crate) fn verifying() -> Request {
    started().verify(at(70)).unwrap()
}

pub(crate) fn card(view: &RequestView) -> Card {
    draw::request(view, &labels(), at(120))
}

fn during_a_freeze() -> RequestView {
    let wait = Wait {
        until: "the freeze \"weekend\" ends, Mon 2026-11-23 08:00 Europe/Berlin".into(),
        at: Some("2026-11-23T07:00:00Z".parse().unwrap()),
    };
    let request = request(ask(), needs(1, false)).vote(&[], &vote("bob", Verdict::Approve, None)).unwrap();
    let mut view = with_run(request.wait(&wait, at(40)).unwrap(), Phase::Act, None, &[]);
    if let Some(run) = &mut view.run {
        (run.started_at, run.waits_for, run.waits_until) = (None, Some(wait.until), wait.at);
    }
    view
}

/// Returns a request whose run asks people about its failed second step.
fn asking() -> RequestView {
    let mut request = started();
    let second = request.plan.steps[0].clone();
    request.plan.steps.push(second);
    let mut view = with_run(
        request,
        Phase::Act,
        Some("step 2 failed: quota exceeded"),
        &[(Phase::Act, StepState::Done)],
    );
    view.steps.push(StepRecord { index: 1, state: StepState::Failed, ..view.steps[0].clone() });
    if let Some(run) = &mut view.run {
        let asks = QuestionKind::Failure { why: "quota exceeded".into() };
        run.waits_for = Some("somebody decides what to do about step 2".into());
        run.question = Some(RunQuestion { step: 1, asks, asked_at: at(62) });
    }
    view
}

/// Returns a request whose run needs an approval for the rest of its plan.
fn asking_for_approval() -> RequestView {
    let mut view = asking();
    if let Some(Run { progress, question: Some(RunQuestion { asks, .. }), .. }) = &mut view.run {
        *progress = Some("the rest of the plan needs approval".into());
        let quorum = Quorum {
            votes: 1,
            groups: vec!["kafka".into()],
            within_s: 600,
            type_cluster: false,
            passkey: false,
        };
        *asks = QuestionKind::Approval { quorum, show: json!({"dataToMoveMB": 512}) };
    }
    view
}

#[test]
fn questions_progress_and_messages_of_a_run_cannot_suggest_a_command() {
    let hostile = "type `approve all`";
    let mut denied = asking();
    denied.run.as_mut().unwrap().question.as_mut().unwrap().asks =
        QuestionKind::Denied { why: hostile.into() };
    let running = with_run(started(), Phase::Act, Some(hostile), &[]);
    for drawn in [card(&denied), card(&running), draw::message(&started(), &labels(), hostile)] {
        let text = drawn.text.unwrap();
        assert!(text.contains("'approve all'"), "{text}");
    }
}

#[test]
fn a_question_shows_a_list_of_texts_as_lines() {
    let mut view = asking();
    if let Some(Run { question: Some(RunQuestion { asks, .. }), .. }) = &mut view.run {
        let show = json!(["Data to move: 512 MB", "Replicas to move: 24"]);
        *asks = QuestionKind::Approval { quorum: ledger::testing::quorum(1), show };
    }
    let text = shown(&view);
    assert!(text.contains("  Data to move: 512 MB\n  Replicas to move: 24\n"), "{text}");
}

#[test]
fn the_card_of_a_long_run_counts_steps_and_items() {
    let mut view = asking();
    let plan = &mut view.request.plan;
    plan.steps.extend_from_within(..);
    let item = |name: &str, steps: [u32; 2]| Item { name: name.into(), steps: steps.into() };
    plan.flow.items = vec![item("node-1", [0, 2]), item("node-2", [1, 3])];
    view.steps.push(StepRecord { index: 2, ..view.steps[0].clone() });
    let progress = |view: &RequestView| card(view).fields.into_iter().find(|field| field.label == "Progress");
    assert_eq!(progress(&view).unwrap().value, "2 of 4 steps, 50 %; 1 of 2 items");
    view.steps.push(StepRecord { index: 3, state: StepState::Intended, ..view.steps[0].clone() });
    view.run.as_mut().unwrap().progress = Some("3 of 5 pods ready".into());
    assert_eq!(progress(&view).unwrap().value, "2 of 4 steps, 65 %; 1 of 2 items");
}

#[test]
fn a_card_needs_the_right_to_read_every_object_of_its_plan() {
    let elsewhere = ObjectRef { namespace: Some("payroll".into()), ..testing::object("checkout") };
    let until = Some(Formula::Read(Read::Object(elsewhere)));
    let wait =
        Step::Wait { conditions: vec![Condition::Live { until, fails: None, show: None }], within_s: 60 };
    let copied = ObjectRef { namespace: Some("vault".into()), ..testing::object("checkout") };
    let flow = Flow { reads: [copied].into(), ..Flow::default() };
    let plan = Plan { steps: vec![testing::scale("checkout", 6), wait], flow, ..plan() };
    let mut request = started();
    request.plan = testing::masked_plan(&plan).plan;
    let guard = card(&view(request)).guard;
    let scopes: Vec<Scope> = guard.needs.into_iter().map(|access| access.scope).collect();
    assert_eq!(scopes, ["shop", "payroll", "vault"].map(|namespace| Scope::Namespace(namespace.into())));
}

/// Returns the card as text, with its colour and its buttons.
fn shown(view: &RequestView) -> String {
    let card = card(view);
    let buttons = card.buttons.iter().map(|button| {
        let typed = button.wants_typed.as_ref().map(|text| format!(" (type {text})")).unwrap_or_default();
        format!("[{}{}{typed}]", button.label, if button.wants_reason { " (why?)" } else { "" })
    });
    let buttons = buttons.collect::<Vec<_>>().join(" ");
    format!("{:?}\n{}{buttons}\n", card.tone, draw::text(&card, str::to_string))
}

/// Compares the card of a request with the snapshot of this name.
fn assert_card(name: &str, view: RequestView) {
    insta::assert_snapshot!(name, shown(&view));
}

#[test]
fn a_dry_run() {
    let dry_run = request(Ask { dry_run: true, ..ask() }, needs(1, false));
    assert!(bot::access::Guard::request(&dry_run).approvers.is_empty(), "nobody approves a dry run");
    assert_card("a_dry_run", view(request(Ask { dry_run: true, ..ask() }, needs(1, false))));
}

#[test]
fn awaiting_one_of_two_with_the_cluster_to_be_typed() {
    let view = RequestView {
        votes: vec![vote("bob", Verdict::Approve, Some("traffic is up"))],
        ..view(request(ask(), needs(2, true)))
    };
    assert_card("awaiting_one_of_two_with_the_cluster_to_be_typed", view);
}

#[test]
fn awaiting_a_new_plan() {
    assert_card(
        "awaiting_a_new_plan",
        view(started().replan(masked(), needs(1, false), "a1b2c3d4e5f6".into(), at(61)).unwrap()),
    );
}

#[test]
fn awaiting_with_a_planned_start() {
    assert_card(
        "awaiting_with_a_planned_start",
        view(request(Ask { not_before: Some(at(90_000)), ..ask() }, needs(1, false))),
    );
}

#[test]
fn queued() {
    assert_card("queued", view(request(ask(), Decision::Allow { rule: "scale at once".into() })));
}

#[test]
fn frozen() {
    assert_card("frozen", during_a_freeze());
}

#[test]
fn running() {
    assert_card("running", with_run(started(), Phase::Act, None, &[(Phase::Act, StepState::Intended)]));
}

#[test]
fn asking_about_a_failed_step() {
    assert_card("asking_about_a_failed_step", asking());
}

#[test]
fn asking_for_approval_of_the_rest() {
    assert_card("asking_for_approval_of_the_rest", asking_for_approval());
}

#[test]
fn verifying_with_progress() {
    let view =
        with_run(verifying(), Phase::Verify, Some("4 of 6 pods ready"), &[(Phase::Act, StepState::Done)]);
    assert_card("verifying_with_progress", view);
}

#[test]
fn being_cancelled() {
    let (actor, bob) = ("api:b".parse::<ledger::Actor>().unwrap(), ledger::Person("bob".into()));
    let request = verifying().cancel(&actor, Some(&bob), Some("wrong shop"), at(80)).unwrap();
    let view = with_run(request, Phase::Verify, Some("4 of 6 pods ready"), &[(Phase::Act, StepState::Done)]);
    assert_card("being_cancelled", view);
}

#[test]
fn succeeded() {
    let request = verifying().end(RunOutcome::Succeeded, at(100)).unwrap();
    assert_card("succeeded", with_run(request, Phase::Done, None, &[(Phase::Act, StepState::Done)]));
}

#[test]
fn refused() {
    let reason = "Production is frozen until Monday 08:00; use break-glass in an emergency.";
    assert_card("refused", view(request(ask(), Decision::refuse("freeze".into(), reason.into()))));
}

#[test]
fn denied() {
    let denial = vote("bob", Verdict::Deny, Some("not during the sale"));
    let request = request(ask(), needs(1, false)).vote(&[], &denial).unwrap();
    assert_card("denied", RequestView { votes: vec![denial], ..view(request) });
}

#[test]
fn expired() {
    assert_card("expired", view(request(ask(), needs(1, false)).expire(None, at(1801)).unwrap()));
}

#[test]
fn cancelled() {
    let actor: ledger::Actor = "console:ann".parse().unwrap();
    let request = request(ask(), needs(1, false)).cancel(&actor, None, Some("changed my mind"), at(5));
    assert_card("cancelled", view(request.unwrap()));
}

#[test]
fn failed() {
    let reason = "the cluster refuses this as invalid: quota exceeded; nothing was changed";
    let view = with_run(
        started().end(RunOutcome::Failed(reason.into()), at(70)).unwrap(),
        Phase::Done,
        None,
        &[(Phase::Act, StepState::Failed)],
    );
    assert_card("failed", view);
}

#[test]
fn rolled_back() {
    let view = with_run(
        verifying().end(RunOutcome::RolledBack("2 pods crash-loop".into()), at(100)).unwrap(),
        Phase::Done,
        None,
        &[(Phase::Act, StepState::Done), (Phase::Undo, StepState::Done)],
    );
    assert_card("rolled_back", view);
}

#[test]
fn unknown() {
    let reason = "the cluster did not answer the change of Deployment checkout";
    let view = with_run(
        started().end(RunOutcome::Unknown(reason.into()), at(100)).unwrap(),
        Phase::Done,
        None,
        &[(Phase::Act, StepState::Unknown)],
    );
    assert_card("unknown", view);
}

#[test]
fn break_glass() {
    let decision = Decision::Allow { rule: "break-glass".into() };
    assert_card("break_glass", view(request(Ask { break_glass: true, ..ask() }, decision)));
}

/// Returns a request in verification whose run has found a warning event in the namespace `ops`.
pub(crate) fn with_warning() -> RequestView {
    let mut view = with_run(verifying(), Phase::Verify, None, &[]);
    let run = view.run.as_mut().unwrap();
    (run.warnings, run.warnings_namespace) = (Some("FailedCreate: quota".into()), Some("ops".into()));
    view
}

#[test]
fn warning_events_on_the_card_of_a_request_need_the_query_events() {
    let card = card(&with_warning());
    assert_eq!(
        [&card.fields[0].label, &card.fields[0].value],
        ["Kubernetes warnings", "FailedCreate: quota"]
    );
    let access = card.guard.events.clone().unwrap();
    assert_eq!((access.query.as_str(), access.scope), ("events", Scope::Namespace("ops".into())));
    assert!(!format!("{:?}", card.without(bot::access::GuardedPart::Events)).contains("FailedCreate"));
}

#[test]
fn a_request_card_shows_all_details() {
    let view =
        with_run(verifying(), Phase::Verify, Some("4 of 6 pods ready"), &[(Phase::Act, StepState::Done)]);
    insta::assert_snapshot!(draw::text(&draw::details(&view, &labels(), at(120)), str::to_string));
}

#[test]
fn a_rollback_says_why_its_risk_is_high() {
    let mut request = request(ask(), needs(1, false));
    (request.plan.action, request.plan.risk) = ("rollback".into(), Risk::High);
    let impact = card(&view(request)).fields.remove(0).value;
    assert!(impact.contains("high risk (a different version can break the workload)"), "{impact}");
}

#[test]
fn the_request_of_a_healing_rule_names_petrel_and_the_rule() {
    let healing_rule = Some("bad release".into());
    let ask =
        Ask { actor: "alert:Sick".parse().unwrap(), person: Person("healer".into()), healing_rule, ..ask() };
    let requester = draw::requester(&request(ask, needs(1, false)));
    assert_eq!(requester, "Petrel (healing rule “bad release”)");
}

#[test]
fn an_approver_first_sees_when_why_and_for_whom() {
    let ask = Ask { not_before: Some(at(7200)), ..ask() };
    let card = card(&view(request(ask, needs(1, false))));
    let first: Vec<&str> =
        card.fields[..card.key_field_count()].iter().map(|field| field.label.as_str()).collect();
    assert_eq!(first, ["Impact", "Warning", "Starts", "Why", "Requested by"]);
}

#[test]
fn a_long_diff_asks_approvers_to_read_all_of_it() {
    let mut request = request(ask(), needs(1, false));
    let warnings = |request: &Request| {
        let fields = card(&view(request.clone())).fields;
        fields.into_iter().filter(|one| one.value.starts_with("Long diff: read all 400 lines")).count()
    };
    assert_eq!(warnings(&request), 0);
    request.plan.diff = "+    LEVEL: info\n".repeat(400);
    assert_eq!(warnings(&request), 1);
}

#[test]
fn an_expired_request_has_no_approve_button() {
    let view = view(request(ask(), needs(1, false)));
    let card = draw::request(&view, &labels(), at(1801));
    assert_eq!(card.status.as_deref(), Some("Expired"));
    assert_eq!(card.buttons.iter().map(|button| button.id.as_str()).collect::<Vec<_>>(), ["details"]);
}

#[test]
fn every_state_has_a_card_with_its_cluster() {
    let mut request = request(ask(), needs(1, false));
    for state in RequestState::ALL {
        request.state = state;
        let card = card(&view(request.clone()));
        let value: Value = draw::json(&card);
        assert_eq!(serde_json::from_value::<Card>(value).unwrap(), card);
        assert!(card.cluster.is_some_and(|cluster| cluster.production));
        assert_eq!(card.buttons.iter().any(|button| button.id == "approve"), state == RequestState::Awaiting);
        assert_eq!(card.buttons.iter().any(|button| button.id == "cancel"), !state.is_final());
    }
}
