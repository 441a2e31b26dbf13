//! Finds what approvers must know about an effect, and how much that raises its risk. Does no I/O.

use super::{Effect, add_missing, label, loss, new_privileges, powerful_change};
use cluster::objects::{harm::Interruption, has_owner, hides_command, node_access, spec::scale_target};
use cluster::readiness::is_terminating;
use cluster::views::Replicas;
use model::{BlastRadius, Danger, Kind, Note, Risk};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Warning {
    Note(Note),
    /// The effect grants powers, or can cause an outage.
    Risky(Note),
    /// Kubernetes cannot undo the effect.
    Irreversible(Danger),
    /// The effect destroys something, so a person must approve it.
    Destroys(Danger),
    /// The undo of the effect would destroy something.
    UndoDestroys(Danger),
}

impl Warning {
    /// Shows the warning once, and records what follows from it. Returns its risk.
    pub fn add_to(self, blast: &mut BlastRadius) -> Risk {
        if let Warning::Destroys(danger) | Warning::UndoDestroys(danger) = &self
            && danger.loses_claims()
        {
            blast.data_loss.get_or_insert_with(|| danger.clone());
        }
        let risk =
            if matches!(self, Warning::Note(_) | Warning::UndoDestroys(_)) { Risk::Low } else { Risk::High };
        match self {
            Warning::Note(note) | Warning::Risky(note) => add_missing(&mut blast.notes, vec![note]),
            Warning::UndoDestroys(danger) => add_missing(&mut blast.notes, vec![Note::Danger(danger)]),
            Warning::Destroys(danger) => blast.demand_approval(danger),
            Warning::Irreversible(danger) => {
                blast.is_irreversible = true;
                blast.add_serious_warning(danger);
            }
        }
        risk
    }
}

/// Returns the warnings about any effect. `namespace` is the one that labels leave out.
pub(crate) fn warnings(effect: &Effect, namespace: Option<&str>) -> Vec<Warning> {
    let powers = powerful_change(effect, namespace).into_iter().chain(new_privileges(effect));
    let risky = powers.chain(scales_to_zero(effect).then_some(Note::NoReplica));
    let notes = [is_lost(effect), interruption(effect)].into_iter().flatten();
    let risky = risky.map(Warning::Risky);
    risky.chain(loss::warnings(effect)).chain(notes.map(Warning::Note)).collect()
}

/// Returns the further warnings about effects whose content the requester chooses freely. An action
/// or a runbook writes only the fields that its author has chosen.
pub(super) fn of_manifests(effects: &[Effect], namespace: Option<&str>) -> Vec<Warning> {
    let mut all = Vec::new();
    let new = || effects.iter().filter(|effect| effect.creates());
    for effect @ Effect { object, before, after } in effects {
        // A change of other lines can make a hidden command run, for example by removing the
        // quotes around it (G12).
        if hides_command(before) && hides_command(after) {
            all.push(Warning::Risky(Note::KeepsHiddenCommand { object: effect.name() }));
        }
        if effect.creates() && has_owner(after) {
            let name = label(object, namespace);
            let note = Note::HasOwner { name };
            all.push(Warning::Note(note));
        }
    }
    for hpa in new().filter(|effect| effect.object.kind == Kind::HorizontalPodAutoscaler) {
        let scaled = scale_target(&hpa.after);
        if !new().any(|one| scaled == Some((one.object.kind.as_str(), one.object.name.as_str()))) {
            let name = &hpa.object.name;
            let note = Note::UndoKeepsReplicas { name: name.clone() };
            all.push(Warning::Note(note));
        }
    }
    all
}

/// Returns the risk of a manifest without warnings: high if pods get to run something else.
pub(super) fn risk_of_manifest(effect: &Effect) -> Risk {
    let pods = ["/spec/template", "/spec/jobTemplate", "/spec/containers", "/spec/initContainers"];
    // For pods with access to their node, treat every change of the spec as dangerous, even a
    // new schedule of a CronJob.
    let changes_pods = pods.into_iter().any(|field| effect.changes(field))
        || effect.changes("/spec") && !node_access(&effect.after).is_empty();
    if changes_pods { Risk::High } else { Risk::Medium }
}

fn scales_to_zero(effect: &Effect) -> bool {
    let replicas = |object: &Value| Replicas::of(object).count();
    replicas(&effect.before).is_some_and(|count| count > 0) && replicas(&effect.after) == Some(0)
}

/// Warns of a change of an object that is being deleted, unless the change is about that deletion.
fn is_lost(effect: &Effect) -> Option<Note> {
    (is_terminating(&effect.before) && !effect.deletes() && !effect.changes("/metadata/finalizers"))
        .then(|| Note::BeingDeleted { object: effect.name() })
}

/// Returns a warning if Kubernetes stops pods or containers because of a change.
fn interruption(effect: &Effect) -> Option<Note> {
    Some(match Interruption::of(&effect.object.kind, &effect.before, &effect.after)? {
        Interruption::NodeLabel => Note::NodeLabel,
        Interruption::Resize => Note::ResizeRestarts,
    })
}

#[cfg(test)]
mod tests {
    use super::{super::example, *};
    use serde_json::json;

    #[test]
    fn an_effect_has_the_warning_and_the_risk_of_what_it_does() {
        let replicas = |count: u32| json!({"spec": {"replicas": count}});
        let labels = |labels: Value| json!({"metadata": {"labels": labels}});
        let going = |finalizers: Value| json!({"metadata": {"deletionTimestamp": "2026-12-26T12:00:00Z", "finalizers": finalizers}});
        let sized = |resource: &str, amount: &str| {
            let policy = json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
            json!({"spec": {"containers": [{"resizePolicy": policy, "resources": {"limits": {resource: amount}}}]}})
        };
        let (low, high) = (|text| Some((text, Risk::Low)), |text| Some((text, Risk::High)));
        for (kind, before, after, expected) in [
            ("Deployment", replicas(3), replicas(0), high("no replica is left")),
            ("Deployment", replicas(3), replicas(1), None),
            ("Deployment", Value::Null, replicas(0), None),
            ("RoleBinding", Value::Null, json!({}), high("creates RoleBinding x")),
            ("Role", json!({}), Value::Null, high("deletes Role x")),
            ("ConfigMap", json!({}), json!({"immutable": true}), high("ConfigMap x becomes immutable")),
            ("ConfigMap", going(json!(["a"])), going(json!(["a"])), low("ConfigMap x is being deleted")),
            ("ConfigMap", going(json!(["a"])), going(json!([])), None),
            (
                "Node",
                labels(json!({"tier": "a"})),
                labels(json!({"tier": "b"})),
                low("DaemonSets that select"),
            ),
            ("Node", labels(json!({"tier": "a"})), labels(json!({"tier": "a", "new": "b"})), None),
            ("Node", labels(json!({"tier": "a"})), Value::Null, None),
            ("Pod", sized("cpu", "1"), sized("cpu", "2"), low("the containers restart")),
            ("Pod", sized("memory", "1"), sized("memory", "2"), None),
        ] {
            let found = warnings(&example(kind, &before, &after), Some("shop"));
            let mut blast = BlastRadius::default();
            let is_expected = match (found.as_slice(), expected) {
                ([one], Some((start, risk))) => {
                    one.clone().add_to(&mut blast) == risk && blast.notes[0].to_string().starts_with(start)
                }
                (found, expected) => found.is_empty() && expected.is_none(),
            };
            assert!(is_expected, "{before} to {after}: {found:?}");
        }
    }

    #[test]
    fn a_manifest_has_a_high_risk_if_pods_run_something_else() {
        let job = |schedule: &str, pod: Value| json!({"kind": "CronJob", "spec": {"schedule": schedule, "jobTemplate": {"spec": {"template": {"spec": pod}}}}});
        let (plain, on_node) =
            (|| json!({"containers": [{}]}), || json!({"containers": [{}], "hostPID": true}));
        for (before, after, risk) in [
            (Value::Null, job("1", plain()), Risk::Medium),
            (job("1", plain()), job("2", plain()), Risk::Medium),
            (job("1", plain()), job("1", json!({"containers": [{"image": "a"}]})), Risk::High),
            (job("1", on_node()), job("2", on_node()), Risk::High),
        ] {
            assert_eq!(risk_of_manifest(&example("CronJob", &before, &after)), risk, "{before} to {after}");
        }
    }
}
