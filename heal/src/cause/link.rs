//! Joins the incidents that have one cause.

use jiff::{SignedDuration, Timestamp};
use model::IncidentId;
use model::incident::{Cause, Diagnosis, Handling, Incident};

/// A symptom outlasts its cause, because pods must recover and alerts must end.
const AFTERMATH: SignedDuration = SignedDuration::from_mins(5);

/// Returns the new diagnosis of an incident. `related` are open incidents of the same cluster.
pub(super) fn conclude(
    own: &Incident,
    handling: &Handling,
    found: Option<Cause>,
    related: &[(Incident, Handling)],
    now: Timestamp,
) -> Diagnosis {
    let alert = handling.leading_event().map(|event| event.fingerprint);
    let last = Diagnosis { at: now, alert, ..handling.diagnosis.clone().unwrap_or_default() };
    let last_seen = last.last_found.as_ref().map(|(at, _)| *at);
    let is_recent = last_seen.is_some_and(|at| now.duration_since(at) < AFTERMATH);
    let is_aftermath = is_recent && handling.is_symptom(&own.group);
    // An earlier change does not become the cause only because the alerts outlast the real one.
    let is_earlier_change =
        |cause: &Cause| cause.own_change().is_some_and(|change| Some(change.at) <= last_seen);
    let Some(cause) = found.filter(|cause| !(is_aftermath && is_earlier_change(cause))) else {
        return if is_aftermath { last } else { Diagnosis { cause: None, parent: None, ..last } };
    };
    let parent = parent(own, &cause, related);
    let parents = last.parents.iter().copied().chain(parent).collect();
    Diagnosis { last_found: Some((now, cause.clone())), cause: Some(cause), parent, parents, ..last }
}

/// Returns the incident of the cause. A cause without one, such as a drain, is represented by the
/// first incident that was traced to it.
fn parent(own: &Incident, cause: &Cause, related: &[(Incident, Handling)]) -> Option<IncidentId> {
    let source = cause.elsewhere(&own.group)?;
    let others = || related.iter().filter(|(other, _)| other.id != own.id);
    let has_same_cause = |(other, handling): &&(Incident, Handling)| {
        let theirs = handling.cause().and_then(|cause| cause.elsewhere(&other.group));
        handling.parent().is_none() && theirs.as_ref() == Some(&source)
    };
    let first = || others().filter(has_same_cause).min_by_key(|(other, _)| other.id);
    let (found, handling) = others().find(|(other, _)| other.group == source).or_else(first)?;
    Some(handling.parent().unwrap_or(found.id)).filter(|parent| *parent != own.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::{Fault, NodeTrouble, ObjectRef};
    use model::examples::{NOW, at};
    use serde_json::{Value, json};

    fn open(group: Value) -> (Incident, Handling) {
        let incident = json!({
            "id": IncidentId::new(), "severity": 4, "alerts": 1, "active": 1, "names": ["Sick"],
            "group": group, "healings": [], "times": {"began": NOW, "detected": NOW},
        });
        (serde_json::from_value(incident).unwrap(), Handling::default())
    }

    fn workload(name: &str) -> (Incident, Handling) {
        open(
            json!({"workload": {"cluster": "prod", "namespace": "shop", "workload": {"kind": "Deployment", "name": name}}}),
        )
    }

    /// Diagnoses the incidents in turn, and returns the position of each parent.
    fn parents(
        all: &mut [(Incident, Handling)],
        cause: Option<&Cause>,
        now: Timestamp,
    ) -> Vec<Option<usize>> {
        for index in 0..all.len() {
            let diagnosis = conclude(&all[index].0, &all[index].1, cause.cloned(), all, now);
            all[index].1.diagnosis = Some(diagnosis);
        }
        let position =
            |handling: &Handling| all.iter().position(|(one, _)| Some(one.id) == handling.parent());
        all.iter().map(|(_, handling)| position(handling)).collect()
    }

    #[test]
    fn incidents_with_one_cause_have_one_parent_until_the_cause_is_long_gone() {
        let cause = model::examples::cause(
            ObjectRef::node("n1"),
            Fault::Node { trouble: NodeTrouble::Drained },
            None,
        );
        let mut all = vec![workload("a"), workload("b"), workload("c")];
        for second in [0, 60] {
            assert_eq!(parents(&mut all, Some(&cause), at(second)), [None, Some(0), Some(0)]);
        }
        all.push(open(json!({"node": {"cluster": "prod", "node": "n1"}})));
        let under_node = [Some(3), Some(3), Some(3), None];
        assert_eq!(parents(&mut all, Some(&cause), at(120)), under_node);
        assert_eq!(parents(&mut all, None, at(400)), under_node);
        assert_eq!(parents(&mut all, None, at(420)), [None; 4]);
        assert_eq!((all[1].1.cause(), all[1].1.last_cause()), (None, Some(&cause)));
    }
}
