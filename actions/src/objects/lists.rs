//! How Kubernetes identifies the items of lists.

use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the merge key of a list in a pod template (`patchMergeKey` in k8s.io/api/core/v1).
/// Lists without a merge key are replaced as a whole.
pub fn merge_key(list: &str) -> Option<&'static str> {
    Some(match list {
        "containers"
        | "initContainers"
        | "ephemeralContainers"
        | "env"
        | "volumes"
        | "imagePullSecrets"
        | "resourceClaims"
        | "webhooks" => "name",
        "volumeMounts" => "mountPath",
        "volumeDevices" => "devicePath",
        "ports" => "containerPort",
        "hostAliases" => "ip",
        "topologySpreadConstraints" => "topologyKey",
        _ => return None,
    })
}

/// Returns true if each item has this key, with a value that no other item has.
pub fn are_unique(items: &[Value], key: &str) -> bool {
    let keys: BTreeSet<String> = items.iter().map(|item| item[key].to_string()).collect();
    keys.len() == items.len() && !keys.contains("null")
}
