//! Tests what an approver reads on the card of a request, and when it has buttons.

use super::{ask, at, awaiting, card, labels, needs, request, view};
use app::access::Guard;
use app::cards::{Card, draw};
use model::*;

#[test]
fn an_approver_first_sees_when_why_and_for_whom() {
    let ask = Ask { not_before: Some(at(7200)), ..ask() };
    let card = card(&view(request(ask, needs(1))));
    let first: Vec<&str> =
        card.fields[..card.key_field_count()].iter().map(|field| field.label.as_str()).collect();
    assert_eq!(first, ["Impact", "Warning", "Starts", "Why", "Requested by"]);
}

#[test]
fn an_approver_learns_that_the_planned_start_has_passed() {
    let ask = Ask { not_before: Some(at(-60)), ..ask() };
    let text = card(&view(request(ask, needs(1)))).text.unwrap();
    assert!(text.contains("has passed, so approving starts it at once"), "{text}");
}

#[test]
fn a_rollback_says_why_its_risk_is_high() {
    let mut request = awaiting();
    (request.plan.action, request.plan.risk) = ("rollback".into(), Risk::High);
    let impact = card(&view(request)).fields.remove(0).value;
    assert!(impact.contains("high risk (a different version can break the workload)"), "{impact}");
}

#[test]
fn the_request_of_a_healing_rule_names_petrel_and_the_rule() {
    let healing_rule = Some("bad release".into());
    let ask =
        Ask { actor: "alert:Sick".parse().unwrap(), person: Person("healer".into()), healing_rule, ..ask() };
    let requester = draw::requester(&request(ask, needs(1)));
    assert_eq!(requester, "Petrel (healing rule “bad release”)");
}

#[test]
fn a_long_diff_asks_approvers_to_read_all_of_it() {
    let mut request = awaiting();
    let warnings = |request: &Request| {
        let fields = card(&view(request.clone())).fields;
        fields.into_iter().filter(|field| field.value.starts_with("Long diff: read all 400 lines")).count()
    };
    assert_eq!(warnings(&request), 0);
    request.plan.diff = "+    LEVEL: info\n".repeat(400);
    assert_eq!(warnings(&request), 1);
}

#[test]
fn nobody_approves_a_dry_run() {
    let dry_run = request(Ask { dry_run: true, ..ask() }, needs(1));
    assert!(Guard::request(&dry_run).approvers.is_empty());
}

#[test]
fn an_expired_request_has_no_approve_button() {
    let view = view(awaiting());
    let card = draw::request(&view, &labels(), at(1801));
    assert_eq!(card.status.as_deref(), Some("Expired"));
    assert_eq!(card.buttons.iter().map(|button| button.id.as_str()).collect::<Vec<_>>(), ["details"]);
}

#[test]
fn every_state_has_a_card_with_its_cluster_and_the_buttons_that_apply() {
    for state in RequestState::ALL {
        let card = card(&view(Request { state, ..awaiting() }));
        let has_button = |id: &str| card.buttons.iter().any(|button| button.id == id);
        assert_eq!(has_button("approve"), state == RequestState::Awaiting, "{state:?}");
        assert_eq!(has_button("cancel") != has_button("stop"), !state.is_final(), "{state:?}");
        assert_eq!(serde_json::from_value::<Card>(draw::json(&card)).unwrap(), card);
        assert!(card.cluster.is_some_and(|cluster| cluster.production), "{state:?}");
    }
}
