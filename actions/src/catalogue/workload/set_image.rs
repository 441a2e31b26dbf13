//! `set-image` changes the images of containers in a workload.

use crate::catalogue::parameter::check_name;
use crate::catalogue::prelude::*;
use cluster::views::core::Container;
use model::{ImageRef, WORKLOADS};
use std::collections::BTreeMap;
use text::mask::is_image;

pub struct SetImage;

const DEFINITION: Definition = Definition {
    name: action_name::SET_IMAGE,
    about: "Set the image of one or more containers",
    targets: Targets {
        kinds: WORKLOADS.names,
        refusal: "has no pod template whose images can be set",
        many: false,
    },
    parameters: &[
        Parameter::after_target(
            "images",
            ValueKind::KeyValue("container", "image"),
            "Which container gets which image",
        ),
        TEMPORARY,
    ],
    example: "set-image deploy/checkout app=registry.example/checkout:1.42.1 -n shop -c prod-eu --why \"release 1.42.1\"",
    risk: Risk::High,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
    ],
};

#[derive(Deserialize)]
struct SetImageParameters {
    /// The images by the name of their container.
    images: BTreeMap<String, String>,
}

impl Action for SetImage {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let SetImageParameters { images } = read_parameters(parameters)?;
        for (container, image) in &images {
            check_name(Some(container), "container")?;
            if image.len() > 512 || !is_image(image) {
                let shown = image.escape_debug();
                let why = format!("'{shown}' is not an image: [registry/]name[:tag][@digest]");
                return Err(ArgumentError::at(image, why));
            }
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

/// Returns true if the reference can point to another image later: it has no digest, and its tag is
/// `latest` or missing.
fn floats(image: &str) -> bool {
    let image = ImageRef::parse(image);
    !image.has_digest && image.tag.is_none_or(|tag| tag == "latest")
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let SetImageParameters { images } = read_parameters(context.parameters)?;
    let mut changed = BTreeMap::new();
    let mut fields = Vec::new();
    let mut words = Vec::new();
    let mut notes = Vec::new();
    for (container, image) in &images {
        let (list, index, now) = find_container(&subject, container)?;
        fields.push(format!("/spec/template/spec/{list}/{index}/image"));
        // Also name an image that stays, because it may be a temporary one.
        changed.insert((list, index), json!({"name": container, "image": image}));
        if now.image.as_ref() == Some(image) {
            continue;
        }
        if floats(image) {
            notes.push(Note::FloatingImage { image: image.to_string() });
        }
        words.push(format!("{container} to {image}"));
    }
    if words.is_empty() {
        return Err(PlanError::Nothing(format!("{} already runs these images", subject.kind_and_name())));
    }
    // The API server sorts containers like the patch, so the patch must keep their current order.
    let mut lists: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for ((list, _), container) in changed {
        lists.entry(list).or_default().push(container);
    }
    let change = json!({"spec": {"template": {"spec": lists}}});
    let mut draft = Draft::rollout(&subject, PatchKind::Strategic, change).await?;
    draft.blast.notes.extend(notes);
    // Compare with the dry run, because an admission webhook may have replaced the registry.
    let field = |pointer: String| Condition::Field {
        object: subject.reference.clone(),
        equals: draft.after.pointer(&pointer).cloned().unwrap_or_default(),
        pointer,
    };
    let fields = fields.into_iter().map(field).collect();
    draft.verify_rollout_or(&subject, fields);
    let pods = super::replaced_pods(draft.blast.pods);
    draft.summary = format!("set image of {} ({pods}): {}", subject.kind_and_name(), words.join(", "));
    apply_time_limit(context, draft.plan(context, &subject)?).await
}

/// Returns the container, its index, and the name of its list (`containers` or `initContainers`).
pub fn find_container<'a>(
    subject: &'a LiveTarget,
    name: &str,
) -> Result<(&'static str, usize, &'a Container)> {
    let pod = &subject.workload.pod_spec;
    let inits = pod.init_containers.as_deref().unwrap_or_default();
    for (list, containers) in [("containers", pod.containers.as_slice()), ("initContainers", inits)] {
        if let Some(index) = containers.iter().position(|container| container.name == name) {
            return Ok((list, index, &containers[index]));
        }
    }
    let known: Vec<&str> = subject.workload.containers().map(|container| container.name.as_str()).collect();
    Err(PlanError::Invalid(format!(
        "{} has no container '{name}'; it has {}",
        subject.kind_and_name(),
        known.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::action::typed;

    #[test]
    fn a_floating_tag_gives_a_warning() {
        assert!(floats("nginx") && floats("registry.example:5000/app") && floats("app:latest"));
        assert!(!floats("app:1.2") && !floats("app@sha256:00") && !floats("registry.example:5000/app:7"));
    }

    #[test]
    fn containers_and_images_are_checked_before_planning() {
        let typed = |pair: &str| typed(&SetImage, &format!("set-image deploy/x {pair}"));
        assert_eq!(typed("app=nginx:1 b=c").unwrap().1, json!({"images": {"app": "nginx:1", "b": "c"}}));
        assert_eq!(typed("nginx:1").unwrap_err(), "images: 'nginx:1' is not CONTAINER=IMAGE");
        assert_eq!(typed("App=nginx").unwrap_err(), "'App' is not a container's name");
        assert!(typed("app=-nginx").unwrap_err().starts_with("'-nginx' is not an image"));
    }
}
