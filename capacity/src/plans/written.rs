//! Asks the [`Footprint`] of a plan's writes whether somebody else has changed a field (G7).
//!
//! A plan stores the values that it has written, because they are no secrets and its next step
//! depends on them. Its footprints follow from these values.

use cluster::footprint::{Comparison, FieldPath, Footprint};
use model::{Keys, RequestId};
use serde::Serialize;
use serde_json::json;

/// What a plan has written, and what it may have written.
pub(super) struct PlanWrites<'a, T> {
    pub keys: &'a Keys,
    pub request: RequestId,
    /// The values without the plan, each with values that the plan has given them.
    pub writes: [(T, T); 2],
}

impl<T: Serialize> PlanWrites<'_, T> {
    /// Compares the field at `pointer` with the footprint that explains it best.
    pub fn compare(&self, pointer: &str, live: &T) -> Comparison {
        let [first, second] = self.writes.each_ref().map(|(before, after)| {
            Footprint::new(self.request)
                .with_field(self.keys, FieldPath::of(pointer), &json!(before), &json!(after))
                .compare(self.keys, Some(&json!(live)))
        });
        if second == Comparison::Intact || matches!(first, Comparison::Foreign(_)) { second } else { first }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Placeholders;

    #[test]
    fn a_step_that_may_have_arrived_is_intact_either_way() {
        let pods = |pods: u32| Placeholders { pods, buffered: 0 };
        let keys = Keys::parse(&Keys::generate()).unwrap();
        let own = PlanWrites {
            keys: &keys,
            request: RequestId::new(),
            writes: [(pods(0), pods(4)), (pods(0), pods(9))],
        };
        let found = [4, 9, 0, 5].map(|live| own.compare("/pods", &pods(live)));
        assert!(
            matches!(
                found,
                [Comparison::Intact, Comparison::Intact, Comparison::Restored, Comparison::Foreign(_)]
            ),
            "{found:?}"
        );
        assert_eq!(own.compare("/buffered", &pods(5)), Comparison::Intact);
    }
}
