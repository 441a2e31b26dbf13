//! Extracts from a workload what inspections check, so that they need not read it again.

use crate::size::container_size;
use cluster::objects::node_access;
use cluster::views::Workload;
use cluster::views::core::Container;
use model::TemplateFacts;
use serde_json::Value;
use text::mask::redact_image;
use text::secret::hide;

pub(super) fn template_facts(workload: &Workload, object: &Value) -> TemplateFacts {
    let pod = &workload.pod_spec;
    let unversioned = |container: &Container| {
        let image = container.image.as_deref().unwrap_or_default();
        (!has_version(image)).then(|| (container.name.clone(), redact_image(image)))
    };
    // A container without ports, such as a log shipper, receives no requests.
    let lacks_probe = |container: &&Container| {
        container.ports.as_ref().is_some_and(|ports| !ports.is_empty()) && container.readiness_probe.is_none()
    };
    let as_container =
        |resources| container_size(&Container { resources: Some(resources), ..Container::default() });
    TemplateFacts {
        labels: workload.pod_metadata.labels.clone().unwrap_or_default(),
        unversioned: pod.containers.iter().filter_map(unversioned).collect(),
        unprobed: pod.containers.iter().filter(lacks_probe).map(|one| one.name.clone()).collect(),
        node_access: node_access(object).iter().map(|access| hide(access)).collect(),
        may_be_shortened: cluster::is_huge(object),
        pod_size: pod.resources.clone().map(as_container),
        last_success: workload.status.last_success,
    }
}

fn has_version(image: &str) -> bool {
    let tag = image.rsplit('/').next().and_then(|name| name.split_once(':'));
    image.contains('@') || tag.is_some_and(|(_, tag)| tag != "latest")
}
