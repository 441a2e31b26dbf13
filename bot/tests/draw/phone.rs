//! Bounds the size of cards on a phone, in Slack and in Discord. It counts wrapped lines of text.

use super::incident::incident_with_fix;
use super::{at, awaiting, card, labels, now, started, verifying, view, with_question, with_run};
use app::cards::{Card, CardField, draw};
use app::commands::grammar::{Grammar, overview};
use app::commands::inventory::capacity as overview_of_fleet;
use app::fleet::{Cents, FleetRow};
use capacity::load::SizeFinding;
use model::{Outcome, Phase, Prices, QuestionKind, Refusal, Resources, StepState, Target, examples};
use serde_json::{Value, json};

const COLUMNS: usize = 40;
/// The lines of one screen.
const SCREEN: usize = 25;

/// Counts the lines that the texts of a part of a message take.
fn height(part: &Value) -> usize {
    match part {
        Value::Array(parts) => parts.iter().map(height).sum(),
        // Slack shows the label of a button, but not its value.
        Value::Object(_) if part["type"] == "button" => 1,
        Value::Object(parts) => {
            let of_part = |(key, part): (&String, &Value)| match (key.as_str(), part.as_str()) {
                ("text" | "title" | "description" | "name" | "value", Some(text)) => {
                    text.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum()
                }
                _ => height(part),
            };
            parts.iter().map(of_part).sum()
        }
        _ => 0,
    }
}

/// Checks that a card takes at most so many screens. Slack must show its first buttons on the first.
pub(crate) fn assert_fits(card: &Card, screens: usize) {
    let address = |path: &str| format!("https://p.example{path}");
    let blocks = json!(slack::draw::message(card, address, None).blocks);
    let embeds = discord::message(card, &address)["embeds"].clone();
    for message in [&blocks, &embeds] {
        assert!((1..=screens * SCREEN).contains(&height(message)), "{} lines: {message:#}", height(message));
    }
    let blocks = blocks.as_array().unwrap();
    let buttons = blocks.iter().position(|block| block["type"] == "actions").map_or(0, |at| at + 1);
    let above: usize = blocks[..buttons].iter().map(height).sum();
    assert!(above <= SCREEN, "{above} lines up to the buttons of {}", card.title);
}

#[test]
fn requests_incidents_and_help_take_at_most_two_screens() {
    let ended = |outcome| with_run(verifying().end(outcome, at(100)).unwrap(), Phase::Done, None, &[]);
    let asking = with_question(QuestionKind::Failure { why: "the node is gone".into() }, "step 2 failed");
    for card in [
        card(&view(awaiting())),
        card(&with_run(started(), Phase::Act, None, &[(Phase::Act, StepState::Intended)])),
        card(&ended(Outcome::SUCCEEDED)),
        card(&ended(examples::ended::undone("2 pods crash-loop"))),
        card(&asking),
        draw::question(&asking, &labels(), now()),
        incident_with_fix(started(), None),
        incident_with_fix(started(), Some("the fix did not help")),
        overview(Grammar::built_in()),
    ] {
        assert_fits(&card, 2);
    }
}

#[test]
fn a_fix_with_a_cause_a_warning_a_budget_and_signals_has_its_buttons_on_the_first_screen() {
    let mut fix = card(&view(awaiting()));
    let problem = "Problem: checkout is worse since its last change: errors 0.04 % → 35 %.\n\
                   Likely cause: checkout fails 35 % of its requests. Release 3 with the image \
                   registry.example/shop/checkout:1.43 came 9 s before the alert.";
    fix.begin_with_cause(problem.into(), Vec::new());
    let at = fix.key_field_count();
    let more = [
        CardField::key(
            "Error budget",
            "checkout availability: 62 % left, burning 350 times as fast as allowed",
        ),
        CardField::key(
            "Afterwards",
            "Petrel watches errors, latency and restarts, and undoes a worse change",
        ),
        CardField::key("Can approve", "bob, cat, dan"),
    ];
    fix.fields.splice(at..at, more);
    fix.incident = Some(Box::new(incident_with_fix(started(), None)));
    assert_fits(&fix, 3);
}

#[test]
fn results_and_refusals_take_at_most_one_screen() {
    assert_fits(&draw::needs_approval(&awaiting(), &labels()), 1);
    assert_fits(&draw::refusal(&Refusal::OwnRequest), 1);
}

#[test]
fn the_capacity_of_a_thousand_workloads_takes_at_most_three_screens() {
    let row = |number: u32| FleetRow {
        target: Target::new("prod-eu", Some("shop"), "Deployment", format!("checkout-{number}").as_str()),
        pods: 2.0,
        requested: Resources::default(),
        gpus: 0.0,
        used: None,
        advised: Some(Resources::default()),
        cost: Cents::of(120.0),
        advised_cost: Cents::of(70.0),
        finding: Some(SizeFinding::Oversized),
        advice: vec!["cpu 1 → 500m".into(), "memory 2Gi → 1Gi".into()],
        is_planned: false,
        plan_saving: None,
    };
    let rows: Vec<FleetRow> = (0..1000).map(row).collect();
    assert_fits(&overview_of_fleet::card(&rows, &[], overview_of_fleet::MAX_ROWS, &Prices::default()), 3);
}
