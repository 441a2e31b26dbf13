//! The faults that the demo causes in its clusters.

use serde_json::{Value, json};
use simulator::Practice;

const NAMESPACE: &str = "shop";
/// Path of the annotation that defines how the pods of a workload behave in a practice cluster.
const BEHAVIOUR: &str = "/spec/template/metadata/annotations/practice.petrel.dev~1behaviour";
const IMAGE: &str = "/spec/template/spec/containers/0/image";
/// Workloads that can get a bad release.
const RELEASED: [&str; 3] = ["payments", "cart", "checkout"];

/// Creates a Deployment that always crashes.
/// People can find the cause with `describe`, `events` and `logs --previous`.
pub fn standing(staging: &Practice) {
    const NAME: &str = "recommendations";
    if deployment(staging, NAME).is_none() {
        staging.apply(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": NAME, "namespace": NAMESPACE, "labels": {"app": NAME}},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": NAME}}, "template": {"metadata": {"labels": {"app": NAME}, "annotations": {"practice.petrel.dev/behaviour": "crash"}},
                "spec": {"containers": [{"name": NAME, "image": "registry.shop.example/recommendations:0.3.0"}]}}}}));
    }
}

/// Releases a version with a behaviour such as `crash`. Returns the workload and the tag, or `None` if
/// there is already such a release, or no workload is left.
pub fn bad_release(cluster: &Practice, behaviour: &str) -> Option<(String, String)> {
    let all: Vec<Value> = RELEASED.iter().filter_map(|name| deployment(cluster, name)).collect();
    // Setting another image repairs the release.
    let only_with = |image: &Value| json!(format!("{behaviour} with {}", image.as_str().unwrap_or_default()));
    let is_bad = |one: &Value| one.pointer(BEHAVIOUR) == one.pointer(IMAGE).map(only_with).as_ref();
    if all.iter().any(is_bad) {
        return None;
    }
    // Choose a different workload than last time. Otherwise Petrel would treat the crash as a
    // recurrence of the old problem.
    let mut next = all.into_iter().min_by_key(revision)?;
    let name = next["metadata"]["name"].as_str()?.to_owned();
    let image = next.pointer(IMAGE)?.as_str()?;
    let (repository, tag) = image.rsplit_once(':')?;
    let tag = after(tag);
    let image = json!(format!("{repository}:{tag}"));
    next["metadata"]["annotations"]["kubernetes.io/change-cause"] = json!(format!("release {tag}"));
    let template = &mut next["spec"]["template"];
    template["metadata"]["annotations"]["practice.petrel.dev/behaviour"] = only_with(&image);
    template["spec"]["containers"][0]["image"] = image;
    cluster.apply(next);
    Some((name, tag))
}

fn deployment(cluster: &Practice, name: &str) -> Option<Value> {
    cluster.get("apps/v1", "Deployment", Some(NAMESPACE), name)
}

fn revision(deployment: &Value) -> u32 {
    let written = &deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"];
    written.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Returns the next minor version, such as `2.15.0` after `2.14.1`.
fn after(tag: &str) -> String {
    let mut parts = tag.split('.');
    let (major, minor) =
        (parts.next().unwrap_or(tag), parts.next().and_then(|minor| minor.parse::<u32>().ok()));
    format!("{major}.{}.0", minor.map_or(1, |minor| minor + 1))
}
