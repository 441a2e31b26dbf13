//! Tests what the card of a running request says about progress and questions.

use super::{card, labels, started, with_failed_second_step, with_question, with_run};
use app::cards::{StepLineState, draw};
use ledger::*;
use model::*;
use serde_json::json;

#[test]
fn questions_progress_and_messages_of_a_run_cannot_suggest_a_command() {
    let hostile = "type `approve all`";
    let denied = with_question(QuestionKind::Denied { why: hostile.into() }, "step 2 failed");
    let running = with_run(started(), Phase::Act, Some(hostile), &[]);
    for card in [card(&denied), card(&running), draw::message(&started(), &labels(), hostile)] {
        let text = card.text.unwrap();
        assert!(text.contains("'approve all'"), "{text}");
    }
}

#[test]
fn an_undo_marks_the_check_as_failed_only_if_that_was_its_cause() {
    for (cause, expected) in [
        (UndoCause::VerificationFailed, StepLineState::Failed),
        (UndoCause::Cancelled, StepLineState::NotRun),
    ] {
        let mut view = with_run(started(), Phase::Undo, None, &[(Phase::Act, StepState::Done)]);
        view.run.as_mut().unwrap().undo_cause = Some(cause);
        let check = card(&view).steps.into_iter().find(|step| step.text.starts_with("check: "));
        assert_eq!(check.unwrap().state, expected);
    }
}

#[test]
fn a_question_shows_a_list_of_texts_as_lines() {
    let show = json!(["Data to move: 512 MB", "Replicas to move: 24"]);
    let view = with_question(QuestionKind::Approval { quorum: examples::quorum(1), show }, "needs approval");
    let text = draw::text(&card(&view), str::to_string);
    assert!(text.contains("  Data to move: 512 MB\n  Replicas to move: 24\n"), "{text}");
}

#[test]
fn the_card_of_a_long_run_counts_steps_and_items() {
    let progress = |view: &RequestView| {
        card(view).fields.into_iter().find(|field| field.label == "Progress").unwrap().value
    };
    let item = |name: &str, steps: [u32; 2]| Item { name: name.into(), steps: steps.into() };
    let mut view = with_failed_second_step();
    view.request.plan.steps.extend_from_within(..);
    view.request.plan.flow.items = vec![item("node-1", [0, 2]), item("node-2", [1, 3])];
    let done = view.steps[0].clone();
    view.steps.push(StepRecord { index: 2, ..done.clone() });
    assert_eq!(progress(&view), "2 of 4 steps, 50 %; 1 of 2 items");

    view.steps.push(StepRecord { index: 3, state: StepState::Intended, ..done });
    view.run.as_mut().unwrap().progress_percent = Some(60);
    assert_eq!(progress(&view), "2 of 4 steps, 65 %; 1 of 2 items");
}

#[test]
fn a_question_with_a_long_text_points_to_the_page_and_keeps_its_beginning() {
    let show = json!(vec!["a line of the text"; 400]);
    let card =
        card(&with_question(QuestionKind::Approval { quorum: examples::quorum(1), show }, "needs approval"));
    assert!(draw::text(&card, str::to_string).contains("read all 400 lines") && !card.keeps_end_of_code());
}
