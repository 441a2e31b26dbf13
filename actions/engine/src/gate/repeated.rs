//! Checks whether a command repeats the earlier command that has the same idempotency key.

use actions::catalogue;
use cluster::views::Scaler;
use jiff::{SignedDuration, Timestamp};
use model::{Ask, Keys, Request};
use serde_json::Value;

/// The label that distinguishes signatures of attached files from other signatures.
const FILE: &str = "attached file";

/// Returns the parameters to store. The size and the signature of an attached file replace its
/// text, which can contain secrets.
pub(super) fn to_store(action: &str, parameters: &Value, keys: &Keys) -> Value {
    let mut stored = catalogue::without_files(action, parameters);
    if let Some((name, text)) = file(action, parameters) {
        let size = stored[&name].as_str().unwrap_or_default();
        stored[&name] = format!("{size} {}", keys.sign(FILE, &text)).into();
    }
    stored
}

/// Returns true if `new`, sent at `now`, repeats the command that created `request`.
pub(super) fn is_same_command(request: &Request, new: &Ask, keys: &Keys, now: Timestamp) -> bool {
    let (old, target) = (&request.ask, cluster::normalize_target(new.target.clone()));
    let mut parameters = new.parameters.clone();
    // Verify the signature instead of comparing it, because the newest key may have changed.
    if let Some((name, text)) = file(&new.action, &new.parameters)
        && let Some((_, signature)) = old.parameters[&name].as_str().and_then(|file| file.rsplit_once(' '))
        && keys.verify(FILE, &text, signature)
    {
        parameters[&name] = old.parameters[&name].clone();
    }
    let has_same_start = match (old.not_before, new.not_before) {
        // Compare the delays instead of the start times, because a relative start such as `in 2h`
        // gives a different time in each call.
        (Some(old), Some(new)) if old != new => {
            let difference = new.duration_since(now) - old.duration_since(request.created_at);
            difference.abs() <= SignedDuration::from_mins(1)
        }
        (old, new) => old == new,
    };
    // The gate has replaced an autoscaler by its workload.
    let is_replaced = Scaler::KINDS.contains(&target.kind.as_str()) && old.target.kind != target.kind;
    (&old.action, old.dry_run, old.break_glass) == (&new.action, new.dry_run, new.break_glass)
        && old.target.cluster == target.cluster
        && (is_replaced || (&old.target.kind, &old.target.name) == (&target.kind, &target.name))
        // Ignore the namespace if the stored target has none, because the gate removes it from
        // cluster-scoped targets.
        && (old.target.namespace.is_none() || old.target.namespace == target.namespace)
        && old.parameters == parameters
        && has_same_start
}

pub(super) fn has_file(ask: &Ask) -> bool {
    file(&ask.action, &ask.parameters).is_some()
}

/// Returns the parameter and the text of the attached file.
fn file<'a>(action: &str, parameters: &'a Value) -> Option<(String, &'a str)> {
    let name = catalogue::file_parameter(action)?.key();
    parameters[&name].as_str().map(|text| (name, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::RequestId;
    use model::examples;
    use model::examples::test_keys;
    use serde_json::json;

    #[test]
    fn another_file_or_start_makes_another_command() {
        let ask = |text: &str, start: i64| Ask {
            action: "apply".into(),
            parameters: json!({ "manifests": text }),
            not_before: Some(examples::at(start)),
            ..examples::ask("checkout")
        };
        let (keys, first) = (test_keys(), ask("one", 7200));
        let stored = Ask { parameters: to_store("apply", &first.parameters, &keys), ..first };
        let shown = examples::masked_plan(&examples::plan("checkout"));
        let request =
            Request::new(RequestId::new(), stored, shown, examples::allow(), "1".into(), examples::NOW);
        let is_same = |text, start| is_same_command(&request, &ask(text, start), &keys, examples::at(600));
        assert!(is_same("one", 7200) && is_same("one", 7800), "the same time, or the same delay");
        assert!(!is_same("two", 7200) && !is_same("one", 9000));
    }
}
