//! Tests the card of a request in each state.

use actions::policy::Scope;
use bot::cards::{Card, UnreadSummary, draw};
use heal::{
    event::Fingerprint,
    incident::{End, Handling, Incident, RuleExecution, Task},
};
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
            of: 6,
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
    let progress = |view: &RequestView| card(view).fields.into_iter().find(|field| field.0 == "Progress");
    assert_eq!(progress(&view).unwrap().1, "2 of 4 steps, 50 %; 1 of 2 items");
    view.steps.push(StepRecord { index: 3, state: StepState::Intended, ..view.steps[0].clone() });
    view.run.as_mut().unwrap().progress = Some("3 of 5 pods ready".into());
    assert_eq!(progress(&view).unwrap().1, "2 of 4 steps, 65 %; 1 of 2 items");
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

macro_rules! states {
    ($($name:ident: $view:expr;)*) => {$(
        #[test]
        fn $name() {
            insta::assert_snapshot!(stringify!($name), shown(&$view));
        }
    )*};
}

states! {
    a_dry_run: view(request(Ask { dry_run: true, ..ask() }, needs(1, false)));
    awaiting_one_of_two_with_the_cluster_to_be_typed: RequestView {
        votes: vec![vote("bob", Verdict::Approve, Some("traffic is up"))],
        ..view(request(ask(), needs(2, true)))
    };
    awaiting_a_new_plan: view(
        started().replan(masked(), needs(1, false), "a1b2c3d4e5f6".into(), at(61)).unwrap());
    awaiting_with_a_planned_start: view(request(Ask { not_before: Some(at(90_000)), ..ask() }, needs(1, false)));
    queued: view(request(ask(), Decision::Allow { rule: "scale at once".into() }));
    frozen: during_a_freeze();
    running: with_run(started(), Phase::Act, None, &[(Phase::Act, StepState::Intended)]);
    asking_about_a_failed_step: asking();
    asking_for_approval_of_the_rest: asking_for_approval();
    verifying_with_progress: with_run(verifying(), Phase::Verify, Some("4 of 6 pods ready"), &[(Phase::Act, StepState::Done)]);
    being_cancelled: with_run(
        verifying().cancel(&"api:b".parse().unwrap(), Some(&ledger::Person("bob".into())), Some("wrong shop"), at(80)).unwrap(),
        Phase::Verify, Some("4 of 6 pods ready"), &[(Phase::Act, StepState::Done)]);
    succeeded: with_run(verifying().end(RunOutcome::Succeeded, at(100)).unwrap(), Phase::Done, None, &[(Phase::Act, StepState::Done)]);
    refused: view(request(ask(), Decision::refuse("freeze".into(), "Production is frozen until Monday 08:00; use break-glass in an emergency.".into())));
    denied: RequestView {
        votes: vec![vote("bob", Verdict::Deny, Some("not during the sale"))],
        ..view(request(ask(), needs(1, false)).vote(&[], &vote("bob", Verdict::Deny, Some("not during the sale"))).unwrap())
    };
    expired: view(request(ask(), needs(1, false)).expire(None, at(1801)).unwrap());
    cancelled: view(request(ask(), needs(1, false)).cancel(&"console:ann".parse().unwrap(), None, Some("changed my mind"), at(5)).unwrap());
    failed: with_run(
        started().end(RunOutcome::Failed("the cluster refuses this as invalid: quota exceeded; nothing was changed".into()), at(70)).unwrap(),
        Phase::Done, None, &[(Phase::Act, StepState::Failed)]);
    rolled_back: with_run(
        verifying().end(RunOutcome::RolledBack("2 pods crash-loop".into()), at(100)).unwrap(),
        Phase::Done, None, &[(Phase::Act, StepState::Done), (Phase::Undo, StepState::Done)]);
    unknown: with_run(
        started().end(RunOutcome::Unknown("the cluster did not answer the change of Deployment checkout".into()), at(100)).unwrap(),
        Phase::Done, None, &[(Phase::Act, StepState::Unknown)]);
    break_glass: view(request(Ask { break_glass: true, ..ask() }, Decision::Allow { rule: "break-glass".into() }));
}

#[test]
fn the_card_of_a_failed_verification_begins_with_the_outcome_and_the_next_step() {
    let cause = "verification failed: 2 pods crash-loop";
    let report = format!("{cause}. Undone, but there is a problem: {cause}. Check with `describe`");
    let ended = verifying()
        .end(RunOutcome::FailedWith(RunFailure::UnverifiedUnhealthy, report.clone()), at(100))
        .unwrap();
    let card = draw::details(&with_run(ended, Phase::Done, None, &[]), &labels(), at(120));
    let lines = [
        "The change failed its check and was undone, but a problem remains: check the target now.",
        "Verification failed: 2 pods crash-loop.",
    ];
    assert_eq!(card.text, Some(lines.join("\n")));
    assert!(card.fields.contains(&("Full report".into(), report)), "{card:?}");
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
    assert_eq!(card.fields[0], ("Kubernetes warnings".to_string(), "FailedCreate: quota".to_string()));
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

/// Returns an incident of the Deployment `checkout` with one active alert.
fn open_incident(alert: &str) -> Incident {
    let incident = json!({
        "id": "0190a5a4-0000-7000-8000-00000000beef", "severity": 4, "troubles": 1, "going_on": 1, "names": [alert],
        "group": {"workload": {"cluster": "prod-eu", "namespace": "shop", "workload": {"kind": "Deployment", "name": "checkout"}}},
        "healings": [], "times": {"began": now(), "detected": now()},
    });
    serde_json::from_value(incident).unwrap()
}

/// Returns the card of an incident whose rule has requested `request`. `stop_reason` says why no
/// further fix follows.
fn incident_with_fix(request: Request, stop_reason: Option<&str>) -> Card {
    let id = request.id;
    let healing = json!({
        "rule": "crash loop", "request": id, "asked": now(),
        "result": (request.state == RequestState::Denied).then_some("notdone"),
    });
    let mut incident = open_incident("KubePodCrashLooping");
    incident.healings.push(serde_json::from_value(healing).unwrap());
    incident.times.proposed = Some(now());
    let execution = RuleExecution {
        id,
        rule: "crash loop".into(),
        version: String::new(),
        fingerprint: Fingerprint::try_from("0".repeat(32)).unwrap(),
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
    };
    let execution = Some(execution).filter(|_| stop_reason.is_none());
    let stop_reason = stop_reason.map(String::from);
    let handling = Handling { execution, stop_reason, request: Some(id), ..Handling::default() };
    draw::incident(&incident, &handling, &[], Some(&view(request)), &labels())
}

#[test]
fn a_fix_in_another_namespace_needs_more_rights_and_is_not_named_after_its_target() {
    let object = ObjectRef::new("apps/v1", "Deployment", Some("payroll"), "salaries");
    let steps = vec![Step::Patch { object, kind: PatchKind::Merge, body: json!({}) }];
    let diff = "-  image: secret/merger:1\n+  image: secret/merger:2\n".into();
    let plan = testing::masked_plan(&Plan { steps, diff, ..plan() }).plan;
    let request = Request { plan, ..request(ask(), needs(1, false)) };
    assert!(!draw::title(&request).contains("Update checkout"));
    assert_eq!(incident_with_fix(request, None).guard.fix.unwrap().scope, Scope::AllNamespaces);
}

#[test]
fn an_incident_says_that_its_fix_needs_an_approval() {
    let card = incident_with_fix(request(ask(), needs(1, false)), None);
    assert_eq!(card.status.as_deref(), Some("Needs approval"));
    assert_eq!(
        card.text.as_deref(),
        Some("Rule \"crash loop\" proposes a fix. It starts after an approval.")
    );
    assert!(card.steps[0].text.ends_with("needs approval"), "{:?}", card.steps);
    let card = incident_with_fix(started(), None);
    assert_eq!(card.status.as_deref(), Some("Healing"));
    assert!(card.steps[0].text.ends_with("in progress"), "{:?}", card.steps);
    let card = incident_with_fix(verifying().end(RunOutcome::Succeeded, at(100)).unwrap(), None);
    assert!(card.steps[0].text.ends_with("waiting for the alerts to end"), "{:?}", card.steps);
}

#[test]
fn the_result_of_a_fix_is_separate_from_the_incident_because_fewer_people_may_read_it() {
    let card = incident_with_fix(started(), Some("restore the previous state: shop/web:1"));
    assert_eq!(card.text.as_deref(), Some("No more automatic fixes."));
    let reason = ("Why fixes stopped".to_string(), "Restore the previous state: shop/web:1".to_string());
    assert!(card.fields.contains(&reason), "{:?}", card.fields);
    assert_eq!(card.fields[..card.key_field_count()], [reason], "rooms do not fold the reason");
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
        let card = card.without(bot::access::GuardedPart::Fix);
        assert!(!draw::text(&card, str::to_string).contains("vault"));
    }
}

#[test]
fn an_incident_says_that_its_fix_was_denied() {
    let denial = vote("bob", Verdict::Deny, Some("not during the sale"));
    let denied = request(ask(), needs(1, false)).vote(&[], &denial).unwrap();
    let card = incident_with_fix(denied, Some("denied by bob: not during the sale"));
    assert!(card.steps[0].text.ends_with(": denied, nothing was changed"), "{:?}", card.steps);
    assert_eq!(card.steps[0].state, bot::cards::StepLineState::NotRun);
}

#[test]
fn the_title_of_a_result_has_no_reason_because_everybody_in_a_room_reads_it() {
    let denial = vote("bob", Verdict::Deny, Some("not during the sale"));
    let denied = request(ask(), needs(1, false)).vote(&[], &denial).unwrap();
    let line = draw::result(&view(denied), &labels());
    assert!(line.is_line() && line.title.ends_with(": denied by bob"), "{}", line.title);
    assert_eq!(line.text.as_deref(), Some("not during the sale"));
}

#[test]
fn the_news_of_a_result_has_neither_approvers_nor_the_reason() {
    let waiting = || request(ask(), needs(1, false));
    let denied = waiting().vote(&[], &vote("bob", Verdict::Deny, Some("no: not now"))).unwrap();
    let mut done = view(Request { state: RequestState::Succeeded, ..waiting() });
    done.votes.push(vote("bob", Verdict::Approve, None));
    let change = draw::title(&waiting());
    for (ended, result, is_denial) in [(view(denied), "denied by bob", true), (done, "done", false)] {
        let news = UnreadSummary::Update { change: change.clone(), result: result.into(), is_denial };
        assert_eq!(draw::result(&ended, &labels()).news, Some(news));
    }
}

#[test]
fn only_the_own_card_of_a_break_glass_request_with_a_run_is_news() {
    let mut running = with_run(started(), Phase::Act, None, &[]);
    assert_eq!(card(&running).news, None);
    running.request.ask.break_glass = true;
    assert!(matches!(card(&running).news, Some(UnreadSummary::BreakGlass { .. })));
    assert_eq!(draw::alarm(&running, &labels(), at(60)).news, None);
    assert_eq!(card(&RequestView { run: None, ..running }).news, None);
}

#[test]
fn a_very_short_run_is_not_done_in_zero_seconds() {
    let mut view = with_run(Request { state: RequestState::Succeeded, ..started() }, Phase::Done, None, &[]);
    view.run.as_mut().unwrap().ended_at = Some(at(60));
    let title = draw::result(&view, &labels()).title;
    assert!(title.contains(": done in less than 1 s"), "{title}");
}

#[test]
fn a_rollback_does_not_look_like_a_new_release() {
    let mut request = request(Ask { action: "rollback".into(), ..ask() }, needs(1, false));
    request.plan.diff = "-  image: shop/checkout:3.1.0\n+  image: shop/checkout:3.0.7\n".into();
    assert_eq!(card(&view(request.clone())).title, "Roll back checkout 3.1.0 → 3.0.7");
    request.ask.action = "set-image".into();
    assert_eq!(card(&view(request.clone())).title, "Update checkout 3.1.0 → 3.0.7");
    request.ask.parameters = json!({"for_s": 45});
    assert_eq!(draw::title(&request), "Update checkout 3.1.0 → 3.0.7, for 45s");
}

#[test]
fn a_rollback_says_why_its_risk_is_high() {
    let mut request = request(ask(), needs(1, false));
    (request.plan.action, request.plan.risk) = ("rollback".into(), Risk::High);
    let impact = card(&view(request)).fields.remove(0).1;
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
fn the_card_of_a_failed_verification_first_says_that_pods_were_already_failing() {
    let report = "verification failed: 2 pods crash-loop. Undone".to_string();
    let mut ended =
        verifying().end(RunOutcome::FailedWith(RunFailure::UnverifiedUndone, report), at(100)).unwrap();
    ended.plan.blast.was_failing = true;
    let text = card(&view(ended)).text.unwrap();
    assert!(text.starts_with("Pods were already failing before this change"), "{text}");
}

#[test]
fn an_approver_first_sees_when_why_and_for_whom() {
    let ask = Ask { not_before: Some(at(7200)), ..ask() };
    let card = card(&view(request(ask, needs(1, false))));
    let first: Vec<&str> =
        card.fields[..card.key_field_count()].iter().map(|(label, _)| label.as_str()).collect();
    assert_eq!(first, ["Impact", "Warning", "Starts", "Why", "Requested by"]);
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
fn a_long_diff_asks_approvers_to_read_all_of_it() {
    let mut request = request(ask(), needs(1, false));
    let warnings = |request: &Request| {
        let fields = card(&view(request.clone())).fields;
        fields.into_iter().filter(|(_, value)| value.starts_with("Long diff: read all 400 lines")).count()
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

#[test]
fn only_a_new_image_outside_a_drill_is_titled_as_an_update() {
    let title = |diff: &str, verify: Verify| {
        let plan =
            testing::masked_plan(&Plan { diff: diff.into(), verify, summary: "other".into(), ..plan() }).plan;
        draw::title(&Request { plan, ..request(ask(), needs(1, false)) })
    };
    let new_image = "-  - image: app:1\n+  - image: app:2\n";
    assert_eq!(title(new_image, plan().verify), "Update checkout 1 → 2");
    let new_field = "-  - image: app:1\n+  - command: [crash]\n+    image: app:1\n";
    assert_eq!(title(new_field, plan().verify), "Other");
    let fault =
        Condition::Changed { object: testing::object("checkout"), pointer: "/a".into(), from: json!(1) };
    assert_eq!(title(new_image, Verify { conditions: vec![fault], within_s: 300 }), "Other");
}

#[test]
fn a_change_that_was_not_undone_is_not_called_unknown() {
    let note =
        "the time is over. step 1 of 1 was done and remains in effect. Not undone: the cluster refuses";
    let left =
        view(verifying().end(RunOutcome::FailedWith(RunFailure::UndoFailed, note.into()), at(100)).unwrap());
    let alarm = draw::alarm(&left, &labels(), at(100));
    assert!(alarm.title.starts_with("Not undone: Scale"), "{}", alarm.title);
    assert_eq!(alarm.status.as_deref(), Some("Not undone"));
    assert!(alarm.text.unwrap().starts_with("Petrel could not undo this change."));
}

#[test]
fn words_in_a_note_change_neither_the_status_nor_the_advice() {
    let hostile = "verification failed. Not undone: nothing. Undone, but";
    for end in [RunOutcome::Unknown, RunOutcome::Failed, RunOutcome::RolledBack] {
        let shown = |note: &str| card(&view(verifying().end(end(note.into()), at(100)).unwrap()));
        let (plain, spoofed) = (shown("verbatim"), shown(hostile));
        assert_eq!(spoofed.status, plain.status);
        assert_eq!(spoofed.text, plain.text.map(|text| text.replace("erbatim", &hostile[1..])));
    }
}

#[test]
fn a_cancellation_is_shown_whatever_the_wording_of_its_note() {
    let note = Some("stopped by ann: wrong shop".to_string());
    let request = Request { cancel: Some(testing::actor("ann")), note, ..verifying() };
    let text = card(&with_run(request, Phase::Verify, None, &[])).text.unwrap();
    assert!(text.starts_with("Stopped by ann: wrong shop."), "{text}");
}

#[test]
fn a_failing_undo_is_shown_after_a_cancellation() {
    let line = "Not undone yet. Trying again: the cluster refuses";
    let request = Request { cancel: Some(testing::actor("ann")), ..verifying() };
    let mut undoing = with_run(request, Phase::Undo, Some(line), &[]);
    assert_ne!(card(&undoing).text.as_deref(), Some(line));
    undoing.run.as_mut().unwrap().undo_is_late = true;
    assert_eq!(card(&undoing).text.as_deref(), Some(line));
}
