//! Tests what cards and notices say about the outcome of a request.

use super::{at, awaiting, card, labels, started, verifying, view, vote, with_run};
use app::cards::{UnreadSummary, draw};
use app::shown::Shown;
use ledger::*;
use model::*;

#[test]
fn the_card_of_a_failed_verification_begins_with_the_outcome_and_the_next_step() {
    let cause = "verification failed: 2 pods crash-loop";
    let ended = verifying()
        .end(model::examples::ended::with_failure(RunFailure::UnverifiedUnhealthy, cause), at(100))
        .unwrap();
    let report = ended.note.clone().unwrap();
    assert!(report.contains("Undone, but there is a problem"), "{report}");
    let card = draw::details(&with_run(ended, Phase::Done, None, &[]), &labels(), at(120));
    let lines = [
        "The change failed its check and was undone, but a problem remains: check the target now.",
        "Verification failed: 2 pods crash-loop.",
    ];
    assert_eq!(card.text.as_deref(), Some(&*lines.join("\n")));
    assert!(card.fields.contains(&app::cards::CardField::new("Full report", Shown::own(report))), "{card:?}");
}

#[test]
fn the_card_of_an_undo_that_leaves_a_problem_asks_for_a_check() {
    let end = model::examples::ended::with_failure(RunFailure::UndoneUnhealthy, "the time is over");
    let text = card(&view(verifying().end(end, at(100)).unwrap())).text.unwrap();
    assert!(
        text.starts_with("The time is over. Undone, but there is a problem") && text.ends_with(" now."),
        "{text}"
    );
}

#[test]
fn a_card_says_that_a_change_without_success_does_not_reach_the_next_clusters() {
    for (end, has_stopped) in
        [(examples::ended::undone("2 pods crash-loop"), true), (Outcome::SUCCEEDED, false)]
    {
        let mut ended = verifying().end(end, at(100)).unwrap();
        ended.ask.action = "helm-upgrade".into();
        ended.ask.parameters = serde_json::json!({"chart": "shop/web", "then": "us,ap"});
        let shown = draw::text(&card(&view(ended)), str::to_string);
        assert_eq!(shown.contains("does not continue on us, ap."), has_stopped, "{shown}");
    }
}

#[test]
fn the_title_of_a_result_has_no_reason_because_everybody_in_a_room_reads_it() {
    let denial = vote("bob", Verdict::Deny, Some("not during the sale"));
    let denied = awaiting().vote(&[], &denial).unwrap();
    let line = draw::result(&view(denied), &labels());
    assert!(line.is_line() && line.title.ends_with(": denied by bob"), "{}", line.title);
    assert_eq!(line.text.as_deref(), Some("not during the sale"));
}

#[test]
fn the_news_of_a_result_has_neither_approvers_nor_the_reason() {
    let denied = awaiting().vote(&[], &vote("bob", Verdict::Deny, Some("no: not now"))).unwrap();
    let mut done = view(Request { state: RequestState::Succeeded, ..awaiting() });
    done.votes.push(vote("bob", Verdict::Approve, None));
    let change = draw::title(&awaiting());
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
fn the_card_of_a_failed_verification_first_says_that_pods_were_already_failing() {
    let report = "verification failed: 2 pods crash-loop";
    let mut ended = verifying()
        .end(model::examples::ended::with_failure(RunFailure::UnverifiedUndone, report), at(100))
        .unwrap();
    ended.plan.blast.was_failing = true;
    let text = card(&view(ended)).text.unwrap();
    assert!(text.starts_with("Pods were already failing before this change"), "{text}");
}

#[test]
fn a_change_that_was_not_undone_is_not_called_unknown() {
    let note = "the time is over";
    let left = view(
        verifying().end(model::examples::ended::with_failure(RunFailure::UndoFailed, note), at(100)).unwrap(),
    );
    let alarm = draw::alarm(&left, &labels(), at(100));
    assert!(alarm.title.starts_with("Not undone: Scale"), "{}", alarm.title);
    assert_eq!(alarm.status.as_deref(), Some("Not undone"));
    assert!(alarm.text.unwrap().starts_with("Petrel could not undo this change."));
}

#[test]
fn words_in_a_note_change_neither_the_status_nor_the_advice() {
    let hostile = "verification failed. Not undone: nothing was done. Petrel kept it. Undone, but";
    for end in
        [model::examples::ended::unknown, model::examples::ended::failed, model::examples::ended::undone]
    {
        let shown = |note: &str| card(&view(verifying().end(end(note), at(100)).unwrap()));
        let (plain, spoofed) = (shown("verbatim"), shown(hostile));
        assert_eq!(spoofed.status, plain.status);
        assert_eq!(spoofed.text.unwrap(), plain.text.unwrap().replace("erbatim", &hostile[1..]));
    }
}

#[test]
fn a_cancellation_is_shown_whatever_the_wording_of_its_note() {
    let note = Some("stopped by ann: wrong shop".to_string());
    let request = Request { cancel: Some(examples::actor("ann")), note, ..verifying() };
    let text = card(&with_run(request, Phase::Verify, None, &[])).text.unwrap();
    assert!(text.starts_with("Stopped by ann: wrong shop."), "{text}");
}

#[test]
fn the_card_of_a_temporary_change_says_when_its_time_is_over() {
    let mut plan = examples::plan("checkout");
    let pause = Condition::Live { until: None, fails: None, show: None };
    plan.steps = vec![Step::Wait { conditions: vec![pause], within_s: 60 }];
    plan.flow.undo = UndoWhen::Always;
    let request = Request { plan: examples::masked_plan(&plan).plan, ..verifying() };
    let mut view = with_run(request, Phase::Act, None, &[(Phase::Act, StepState::Intended)]);
    view.temporary = Some(model::TemporaryChange {
        request: view.request.id,
        began_at: at(90),
        until: Some(at(150)),
        ended_by: None,
        ended_at: None,
    });
    let text = |second| draw::request(&view, &labels(), at(second)).text.unwrap();
    assert!(text(100).contains(&draw::time(at(150))), "{}", text(100));
    assert!(text(200).starts_with("The time is over"), "{}", text(200));
}

#[test]
fn a_failing_undo_is_shown_after_a_cancellation() {
    let line = "Not undone yet. Trying again: the cluster refuses";
    let request = Request { cancel: Some(examples::actor("ann")), ..verifying() };
    let mut undoing = with_run(request, Phase::Undo, Some(line), &[]);
    assert_ne!(card(&undoing).text.as_deref(), Some(line));
    undoing.run.as_mut().unwrap().undo_is_late = true;
    assert_eq!(card(&undoing).text.as_deref(), Some(line));
}

#[test]
fn the_alarm_names_a_failed_cleanup() {
    let end = model::examples::ended::with_failure(RunFailure::CleanupFailed, "Cleanup failed at step 1");
    let alarm = draw::alarm(&view(verifying().end(end, at(100)).unwrap()), &labels(), at(100));
    assert!(alarm.title.starts_with("Cleanup failed: Scale"), "{}", alarm.title);
}
