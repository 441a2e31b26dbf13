//! Tests the answers to invalid commands and to requests for help.

use super::{GRAMMAR, PLACE, answer, answer_card, assert_answer_has, text_of};
use app::commands::grammar::{command_help, overview};

#[test]
fn errors_point_at_the_wrong_word() {
    let lines = [
        "scael deploy/checkout 6 -n shop -c prod-eu",
        "scale deploy/checkout six -n shop -c prod-eu",
        "scale deplyo/checkout 6 -n shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-ue",
        "scale deploy/checkout 6 -n shop",
        "scale deploy/checkout 6 -c prod-eu",
        "scale deploy/checkout",
        "scale deploy/checkout 6 7 -n shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-eu --why",
        "scale deploy/checkout 6 -n shop -c prod-eu --wyh x",
        "scale deploy/checkout 6 -n Shop -c prod-eu",
        "scale deploy/checkout 6 -n shop -n other -c prod-eu",
        "scale deploy/checkout 6 -n shop -c prod-eu --why sale tonight",
        "restart deploy/checkout -n shop -c prod-eu --why \"sale",
        "requests --state runing",
        "approve 12",
        "restart deploy/checkout\u{202e} -n shop -c prod-eu",
        "restart deploy/checkout\nscale deploy/checkout 0",
    ];
    let transcript = lines.map(|line| format!("> {line}\n{}", answer(line))).join("\n");
    insta::assert_snapshot!(transcript);
}

#[test]
fn the_caret_marks_a_wrong_word_that_contains_a_quote() {
    let indent = " ".repeat("scale deploy/web ".len());
    assert_answer_has(&format!("scale deploy/web \"s'x\" {PLACE}"), &format!("\n  {indent}^^^^^"));
}

#[test]
fn a_kind_is_suggested_only_once() {
    for command in ["restart", "timeline"] {
        let answer = answer(&format!("{command} deplyo/web {PLACE}"));
        assert_eq!(answer.to_lowercase().matches("did you mean").count(), 1, "{answer}");
    }
}

#[test]
fn the_error_for_a_wrong_number_explains_the_parameter() {
    assert_answer_has(&format!("rollback deploy/checkout --to 3.0.7 {PLACE}"), "as `describe` lists it");
}

#[test]
fn an_error_has_a_button_with_the_corrected_command() {
    for (line, corrected) in [
        ("scael deploy/a 6 -n shop -c prod-eu", "scale deploy/a 6 -n shop -c prod-eu"),
        ("scale deploy/a 6 -n shop -c prod-ue", "scale deploy/a 6 -n shop -c prod-eu"),
        ("scale deploy a 6 -n shop -c prod-eu", "scale deploy/a 6 -n shop -c prod-eu"),
        ("scale deplyo/a 6 -n shop -c prod-eu", "scale deploy/a 6 -n shop -c prod-eu"),
        ("scale deploy/a 6 --wyh x", "scale deploy/a 6 --why x"),
        ("restart web -n shop -c prod-eu", "restart deploy/web -n shop -c prod-eu"),
        ("timeline web -n shop -c prod-eu", "timeline deploy/web -n shop -c prod-eu"),
        ("pods -n shop -c prod-eu", "get pods -n shop -c prod-eu"),
        ("kubectl rollout undo deploy/a -n shop", "rollback deploy/a -n shop"),
        ("hand-back 1f3c9a2b", "end-early 1f3c9a2b"),
        ("requests --state runing", "requests --state running"),
        ("whats broken", "incidents"),
        ("who is on call", "on-call"),
        ("who did this", "help"),
        (
            "scale deploy/a 6 --break-glass --why x -n shop -c prod-eu",
            "break-glass scale deploy/a 6 --why x -n shop -c prod-eu",
        ),
        (
            "restart deploy/a -n shop -c prod-eu --why secret rotation",
            "restart deploy/a --why \"secret rotation\" -n shop -c prod-eu",
        ),
        (
            "scael deploy a 6 --wyh=\"flash sale\" --cluster=prod-ue -n shop",
            "scale deploy/a 6 --why \"flash sale\" -n shop -c prod-eu",
        ),
    ] {
        let card = answer_card(line);
        let button = card.buttons.first().expect(line);
        assert_eq!(button.line.as_deref(), Some(corrected), "{line}");
        assert!(!button.wants_reason, "{line}");
    }
}

#[test]
fn the_button_asks_for_a_missing_reason() {
    let card = answer_card("deny 1f3c9a2b");
    assert_eq!(card.buttons[0].line.as_deref(), Some("deny 1f3c9a2b"));
    assert!(card.buttons[0].wants_reason);
}

#[test]
fn an_error_offers_no_command_if_petrel_would_have_to_guess_a_value() {
    for line in ["scale deploy/a six -n shop -c prod-eu", "scale deploy/a"] {
        let card = answer_card(line);
        assert!(card.buttons.iter().all(|button| button.line.is_none() && !button.wants_reason), "{card:#?}");
    }
}

#[test]
fn an_empty_line_and_help_answer_with_the_short_list() {
    let short_list = text_of(&overview(&GRAMMAR));
    assert_eq!(answer("   "), short_list);
    assert!(text_of(&command_help(&GRAMMAR, Some("all"))).contains("Restart all pods of a workload"));
    insta::assert_snapshot!(short_list);
}

#[test]
fn help_names_the_time_zone_of_a_planned_start_and_who_learns_of_break_glass() {
    assert_answer_has("restart --help", "in the policy's timezone");
    assert_answer_has("maintenance --help", "in the policy's timezone");
    assert_answer_has("break-glass --help", "Petrel calls nobody");
}

#[test]
fn help_for_an_unknown_command_suggests_a_known_one() {
    assert_eq!(
        command_help(&GRAMMAR, Some("status")).text.as_deref(),
        Some("Did you mean `help incidents`?")
    );
}
