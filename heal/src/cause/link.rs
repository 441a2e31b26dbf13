//! Joins the incidents that have one cause.

use jiff::{SignedDuration, Timestamp};
use model::event::Severity;
use model::incident::{Cause, Diagnosis, Group, Handling, Incident};
use model::{IncidentId, WORKLOADS};

/// A symptom outlasts its cause, because pods must recover and alerts must end.
const AFTERMATH: SignedDuration = SignedDuration::from_mins(5);

/// Returns the new diagnosis of an incident. `related` are the incidents that can be its parent.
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
    let is_repaired = related.iter().any(|(other, _)| {
        Some(other.id) == last.parent && other.end.is_some() && other.times.acted.is_some()
    });
    let shared = last.cause.as_ref().and_then(Cause::config_map).filter(|_| !is_repaired);
    // An earlier change does not become the cause only because the alerts outlast the real one.
    let is_earlier_change = |cause: &Cause| {
        cause
            .own_change()
            .is_some_and(|change| Some(change.at) <= last_seen && Some(&change.object) != shared)
    };
    let Some(cause) = found.filter(|cause| !(is_aftermath && is_earlier_change(cause))) else {
        return if is_aftermath { last } else { Diagnosis { cause: None, parent: None, ..last } };
    };
    let parent = parent(own, &cause, related);
    let parents = last.parents.iter().copied().chain(parent).collect();
    Diagnosis { last_found: Some((now, cause.clone())), cause: Some(cause), parent, parents, ..last }
}

/// Returns the incident of the cause. A cause without one, such as a drain or a ConfigMap, is
/// represented by the first incident that was traced to it.
fn parent(own: &Incident, cause: &Cause, related: &[(Incident, Handling)]) -> Option<IncidentId> {
    let source = cause.source(&own.group)?;
    let is_object = matches!(source, Group::Object { .. });
    let others = || related.iter().filter(|(other, _)| other.id != own.id && other.end.is_none());
    let has_same_cause = |(other, handling): &&(Incident, Handling)| {
        // A fix that is under way can already have removed the cause.
        let theirs = handling.cause().or(handling.last_cause().filter(|_| handling.execution.is_some()));
        handling.parent().is_none()
            && theirs.and_then(|cause| cause.source(&other.group)).as_ref() == Some(&source)
            && (!is_object || can_repair_for(other, own))
    };
    let first = || others().filter(has_same_cause).min_by_key(|(other, _)| other.id);
    // An alert about the object itself has no cause, so no rule would repair it.
    let of_source = others().filter(|(other, _)| !is_object && other.group == source);
    let (found, handling) = of_source.max_by_key(|(other, _)| other.id).or_else(first)?;
    Some(handling.parent().unwrap_or(found.id)).filter(|parent| *parent != own.id)
}

/// Whether the shipped rules answer `other` if they answer `own`.
fn can_repair_for(other: &Incident, own: &Incident) -> bool {
    let rolls_out = |one: &Incident| matches!(&one.group, Group::Workload { workload, .. } if WORKLOADS.contains(&workload.kind));
    other.severity >= own.severity.min(Severity::WARNING) && (rolls_out(other) || !rolls_out(own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::{ChangeKind, Fault, NodeTrouble, ObjectRef};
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

    fn bad_config_map() -> Cause {
        let crash = Fault::Crash { container: "app".into(), exit_code: Some(1) };
        model::examples::cause(ObjectRef::new("ConfigMap", "shop", "settings"), crash, Some(ChangeKind::Edit))
    }

    #[test]
    fn the_readers_of_a_config_map_follow_the_first_one_that_a_rule_can_repair() {
        let mut all = vec![workload("a"), workload("b"), workload("c")];
        all[0].0.severity = Severity::INFORMATION;
        assert_eq!(parents(&mut all, Some(&bad_config_map()), at(0)), [None, None, Some(1)]);
        assert_eq!(parents(&mut all, Some(&bad_config_map()), at(60)), [Some(1), None, Some(1)]);
        assert_eq!(crate::cause_last_seen(&all[2].1), None, "the cause is still there");
    }

    #[test]
    fn the_next_reader_takes_the_place_of_the_first_unless_that_has_repaired_the_cause() {
        for (acted, expected) in [(None, [None, Some(1)]), (Some(at(30)), [Some(0), Some(0)])] {
            let mut all = vec![workload("a"), workload("b"), workload("c")];
            parents(&mut all, Some(&bad_config_map()), at(0));
            (all[0].0.end, all[0].0.times.acted) = (Some(model::incident::End::Itself), acted);
            assert_eq!(parents(&mut all, Some(&bad_config_map()), at(60))[1..], expected);
        }
    }
}
