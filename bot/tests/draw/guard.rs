//! Tests which rights a person needs to read the card of a request (G13).

use super::{card, plan, started, view, with_warning};
use actions::policy::Scope;
use app::access::GuardedPart;
use model::*;

#[test]
fn a_card_needs_the_right_to_read_every_object_of_its_plan() {
    let object_in =
        |namespace: &str| ObjectRef { namespace: Some(namespace.into()), ..examples::object("checkout") };
    let until = Some(Formula::Read(Read::Object(object_in("payroll"))));
    let conditions = vec![Condition::Live { until, fails: None, show: None }];
    let steps = vec![examples::scale("checkout", 6), Step::Wait { conditions, within_s: 60 }];
    let flow = Flow { reads: [object_in("vault")].into(), ..Flow::default() };
    let plan = examples::masked_plan(&Plan { steps, flow, ..plan() }).plan;

    let guard = card(&view(Request { plan, ..started() })).guard;
    let scopes: Vec<Scope> = guard.needs.into_iter().map(|access| access.scope).collect();
    assert_eq!(scopes, ["shop", "payroll", "vault"].map(|namespace| Scope::Namespace(namespace.into())));
}

#[test]
fn warning_events_on_the_card_of_a_request_need_the_query_events() {
    let card = card(&with_warning());
    assert_eq!(
        [card.fields[0].label.as_str(), card.fields[0].value.as_str()],
        ["Kubernetes warnings", "FailedCreate: quota"]
    );
    let access = card.guard.events.clone().unwrap();
    assert_eq!((access.query.as_str(), access.scope), ("events", Scope::Namespace("ops".into())));
    assert!(!format!("{:?}", card.without(GuardedPart::Events)).contains("FailedCreate"));
}
