//! Recognizes containers that crash-loop or cannot start.

use crate::json::items;
use serde_json::Value;

/// Reasons of waiting containers that usually last until somebody changes something.
const STUCK: [&str; 7] = [
    "CrashLoopBackOff",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];

/// Returns true if any container of the pod has a problem.
pub fn in_trouble(pod: &Value) -> bool {
    container_statuses(pod).any(|status| trouble(status).is_some())
}

/// Returns the problem in the status of a container, such as `CrashLoopBackOff`.
pub fn trouble(status: &Value) -> Option<&str> {
    status["state"]["waiting"]["reason"].as_str().filter(|reason| STUCK.contains(reason))
}

/// Returns the statuses of a pod's init containers and containers.
pub fn container_statuses(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["status"]["initContainerStatuses"]).chain(items(&pod["status"]["containerStatuses"]))
}
