//! What people type, and what they read on the cards of their requests.

use crate::runner::changes::apply::ask_to_apply;
use crate::runner::environment::Environment;
use actions::catalogue::undo_parameters;
use app::cards::draw;
use engine::gate::SubmitOutcome;
use jiff::SignedDuration;
use ledger::{AfterCancel, DecisionOutcome, Relation, RequestOrigin};
use model::{Ask, Person, RequestId, action_name, examples};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// With these rules, no command needs an approval.
pub const RULES: &str = "[[rule]]\nname = 'urgent'\naction = 'break-glass'\ndecide = 'allow'\n\
    [[rule]]\nname = 'images at once'\naction = ['set-image']\ndecide = 'allow'\n";

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Command {
    pub line: String,
    /// The objects of a file to apply, instead of a line.
    pub apply: Vec<Value>,
    /// `ann` by default.
    pub by: Option<String>,
    /// The time until the planned start.
    pub starts_in: Option<SignedDuration>,
    pub break_glass: bool,
}

impl Command {
    /// Returns the new request, or why the gate has made none.
    pub async fn send(self, env: &Environment) -> Result<RequestId, String> {
        let (now, by) = (env.ledger.now(), self.by.as_deref().unwrap_or("ann"));
        let ask = match self.apply.as_slice() {
            [] => env.plan_at(&self.line, now).await.0,
            objects => ask_to_apply(objects),
        };
        let ask = Ask {
            actor: examples::actor(by),
            person: Person(by.into()),
            not_before: self.starts_in.map(|time| model::to_the_microsecond(now + time)),
            break_glass: self.break_glass,
            why: Some("a test".into()),
            ..ask
        };
        send(env, ask).await
    }
}

async fn send(env: &Environment, ask: Ask) -> Result<RequestId, String> {
    let origin = RequestOrigin::Command(RequestId::new());
    match env.gate().submit(ask, &origin, env.ledger.now()).await.expect("an answer") {
        SubmitOutcome::Request { request, is_new: true } => Ok(request.id),
        other => Err(format!("{other:?}")),
    }
}

/// Undoes a request as its requester. Returns the new request if the old one has ended.
pub async fn undo(env: &Environment, id: RequestId) -> Result<Option<RequestId>, String> {
    let request = env.view(id).await.request;
    if !request.state.is_final() {
        let outcome =
            env.gate().cancel_and(AfterCancel::Undo, id, &request.ask.actor, None, env.ledger.now()).await;
        assert!(matches!(outcome, Ok(DecisionOutcome::Accepted(_))), "{outcome:?}");
        return Ok(None);
    }
    let (key, parameters) = (RequestId::new().to_string(), undo_parameters(&request));
    let ask = Ask { key, action: action_name::UNDO.into(), parameters, not_before: None, ..request.ask };
    send(env, ask).await.map(Some)
}

pub async fn end_early(env: &Environment, id: RequestId) {
    let actor = env.view(id).await.request.ask.actor;
    let outcome = env.gate().cancel(id, &actor, None, env.ledger.now()).await;
    assert!(matches!(outcome, Ok(DecisionOutcome::Accepted(_))), "{outcome:?}");
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpectedCard {
    /// The number of the request, from 1.
    pub request: usize,
    pub status: String,
    /// Parts of the card or of the request's note. `{2}` stands for the short id of request 2.
    pub says: Vec<String>,
    pub never: Vec<String>,
    pub offers_undo: Option<bool>,
    /// Whether the card warns of a conflict with another request.
    pub conflict: bool,
}

impl ExpectedCard {
    /// Returns the first difference between this and the present card.
    pub async fn compare(&self, env: &Environment, ids: &[RequestId]) -> Result<(), String> {
        let view = env.view(ids[self.request - 1]).await;
        let card = draw::json(&draw::request(&view, &BTreeMap::new(), env.ledger.now()));
        let text = format!("{card} {}", view.request.note.as_deref().unwrap_or_default());
        let has = |part: &String| {
            let with_id = |part: String, (id, number): (&RequestId, usize)| {
                part.replace(&format!("{{{number}}}"), &id.short())
            };
            text.contains(&ids.iter().zip(1..).fold(part.clone(), with_id))
        };
        let has_undo = card["buttons"].as_array().into_iter().flatten().any(|button| button["id"] == "undo");
        let is_true = card["status"] == self.status
            && self.says.iter().all(has)
            && !self.never.iter().any(has)
            && self.offers_undo.is_none_or(|wanted| wanted == has_undo)
            && self.conflict == view.others(Relation::Conflicts).next().is_some();
        if is_true {
            Ok(())
        } else {
            Err(format!("{self:?}, but the card is {text} with {:?}", view.related))
        }
    }
}
