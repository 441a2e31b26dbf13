//! Explains how to reverse a request that has succeeded. `undo` works only while a request runs.

use actions::objects::WORKLOADS;
use ledger::{MaskedPlan, Request, Target, UndoWhen};

/// Names the command that reverses the request, or else a command that helps to find one.
pub fn advice(request: &Request) -> String {
    let (plan, id) = (&request.plan, request.id.short());
    let Target { cluster, namespace, kind, name, .. } = &plan.target;
    let object = format!("{}/{name}", kind.to_lowercase());
    let namespace = namespace.as_ref().map(|namespace| format!("-n {namespace} ")).unwrap_or_default();
    let place = format!("{namespace}-c {cluster}");
    let next = match inverse(plan, &object) {
        _ if plan.flow.undo == UndoWhen::Always => "The change was temporary, and it has ended.".into(),
        Some(command) => format!("To reverse it, send `{command} {place} --why \"undo {id}\"`."),
        None if WORKLOADS.contains(&kind.as_str()) => {
            format!("`versions {object} {place}` lists the earlier versions of the workload.")
        }
        None => format!("`request {id}` shows what it has changed."),
    };
    format!("This request has finished, and `undo` works only while a request runs. {next}")
}

/// Returns the command that restores the previous values, without cluster and namespace.
fn inverse(plan: &MaskedPlan, object: &str) -> Option<String> {
    let before = &plan.prior["spec"];
    // A selector can also match nodes that the request did not change.
    let is_one_node = || plan.objects().iter().all(|node| node.name == plan.target.name);
    Some(match plan.action.as_str() {
        "scale" => format!("scale {object} {}", before["replicas"].as_u64()?),
        "set-image" => {
            let lists = ["containers", "initContainers"].map(|list| &before["template"]["spec"][list]);
            let containers = lists.into_iter().filter_map(|list| list.as_array()).flatten();
            let images: Vec<String> = containers
                .filter_map(|one| Some(format!("{}={}", one["name"].as_str()?, one["image"].as_str()?)))
                .collect();
            (!images.is_empty()).then(|| format!("set-image {object} {}", images.join(" ")))?
        }
        "pause" => format!("resume {object}"),
        "resume" => format!("pause {object}"),
        "cordon" if is_one_node() => format!("uncordon {object}"),
        "uncordon" if is_one_node() => format!("cordon {object}"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ledger::testing;
    use serde_json::json;

    #[test]
    fn the_advice_names_the_inverse_command_if_there_is_one() {
        let images = json!({"template": {"spec": {"containers": [{"name": "app", "image": "web:1"}]}}});
        let mut request = testing::request("web", testing::allow());
        for (action, before, command) in [
            ("scale", json!({"replicas": 3}), "`scale deployment/web 3 -n shop -c "),
            ("set-image", images, "`set-image deployment/web app=web:1 -n shop -c "),
            ("pause", json!({"paused": null}), "`resume deployment/web -n shop -c "),
            ("set-resources", json!({}), "`versions deployment/web -n shop -c "),
        ] {
            request.plan.action = action.into();
            request.plan.prior = json!({ "spec": before });
            assert!(advice(&request).contains(command), "{}", advice(&request));
        }
        request.plan.flow.undo = UndoWhen::Always;
        assert!(advice(&request).contains("temporary"));
    }
}
