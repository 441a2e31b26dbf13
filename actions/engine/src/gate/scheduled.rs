//! Predicts what a request with a planned start will find, so that its plan starts from there. If the
//! prediction fails, the plan differs at the start, and does not run (G3).

use super::plan::Submission;
use actions::relation::{builds_on, starts_after};
use cluster::footprint::FieldPath;
use jiff::Timestamp;
use ledger::{LedgerError, RequestFilter};
use model::{LayeredObject, Note, Request, RequestState, Step};
use serde_json::json;

/// Maximum number of waiting requests to read for one target.
const MAX_WAITING: u32 = 50;

/// The values of [`actions::catalogue::Premises`].
#[derive(Default)]
pub(super) struct Prediction {
    /// The objects whose layers all end before the start.
    pub without: Vec<LayeredObject>,
    pub after: Vec<Step>,
    /// Names the last request that is planned before the start.
    pub note: Option<Note>,
}

impl Submission<'_> {
    pub async fn predict(&self) -> Result<Prediction, LedgerError> {
        let (ledger, ask) = (&self.gate.ledger, &self.ask);
        let Some(start) = ask.not_before else { return Ok(Prediction::default()) };
        let mut without = ledger.layers().of(&ask.target.cluster, ask.target.namespace.as_deref()).await?;
        without.retain(|layered| {
            let mut layers = layered.active().flat_map(|(_, layers)| layers.temporary());
            layers.all(|layer| layer.until.is_some_and(|end| end <= start))
        });
        let filter = RequestFilter {
            states: vec![RequestState::Awaiting, RequestState::Approved],
            targets: vec![ask.target.key()],
            limit: MAX_WAITING,
            whole_plans: true,
            ..RequestFilter::default()
        };
        let mut earlier = ledger.requests().list(&filter).await?;
        earlier.retain(|other| starts_after(ask, &other.ask) && builds_on(other));
        earlier.sort_by_key(|other| other.ask.not_before);
        let after = earlier.iter().flat_map(|other| patches_until(other, start)).collect();
        let note = |last: &Request| Note::StartsAfter { request: last.id };
        Ok(Prediction { without, after, note: earlier.last().map(note) })
    }
}

/// Returns the patches that a waiting request sends until a time, with those of its end.
fn patches_until(request: &Request, time: Timestamp) -> Vec<Step> {
    let plan = &request.plan;
    let end = request.ask.not_before.zip(plan.temporary_for()).map(|(start, lasts)| start + lasts);
    let undo = plan.undo.iter().filter(|_| end.is_some_and(|end| end <= time)).map(|step| {
        let mut step = step.for_display().clone();
        if let (Step::Patch { body, .. }, Some(cap)) = (&mut step, &plan.flow.cap) {
            let whole = std::mem::replace(body, json!({}));
            FieldPath::of(cap).copy(&whole, body);
        }
        step
    });
    let steps = plan.steps.iter().map(|step| step.for_display().clone()).chain(undo);
    steps.filter(|step| matches!(step, Step::Patch { .. })).collect()
}
