//! A node cannot pull an image.

use crate::parse::{has_any, image_name, name_between};
use crate::scene::{PodExt, Scene, Workload, pod};
use crate::{Fault, Finding, ImageProblem};
use k8s_openapi::api::core::v1::PodSpec;

pub(super) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    workload.runs().find_map(|run| {
        let (reason, status) = run.waiting()?;
        let image = run.spec.image.as_deref().unwrap_or(&run.status.image);
        let failures = scene
            .pod_events(run.pod)
            .filter(|one| one.message.starts_with("Failed to pull image") && one.message.contains(image));
        let mut messages = [(status, run.pod.quote(status))]
            .into_iter()
            .chain(failures.map(|one| (one.message.as_str(), one.quote())));
        let (mut problem, quote) = match reason {
            "InvalidImageName" => (ImageProblem::InvalidName, None),
            "ErrImageNeverPull" => (ImageProblem::NeverPulled, None),
            "ErrImagePull" | "ImagePullBackOff" | "RegistryUnavailable" => {
                let known = messages
                    .find_map(|(text, quote)| Some((problem(&text.replace(image, ""))?, Some(quote))));
                known.unwrap_or((ImageProblem::Unknown, None))
            }
            _ => return None,
        };
        if let ImageProblem::Denied { missing_secret } = &mut problem {
            let mut secrets = run
                .pod
                .spec()
                .image_pull_secrets
                .iter()
                .flatten()
                .map(|one| workload.id.sibling("Secret", &one.name));
            let said = scene
                .pod_events(run.pod)
                .find_map(|one| name_between(&one.message, "image pull secrets (", ")"));
            *missing_secret =
                said.or(secrets.find(|secret| scene.snapshot.is_absent(secret)).map(|secret| secret.name));
        }
        let source = |spec: &PodSpec| {
            let images = pod::containers(spec).filter(|one| one.name == run.name());
            (
                Vec::from_iter(images.map(|one| (one.image.clone(), one.image_pull_policy.clone()))),
                spec.image_pull_secrets.clone(),
            )
        };
        Some(
            workload
                .finding(Fault::Image { image: image_name(image), problem })
                .after(workload.release_of(source))
                .with(quote),
        )
    })
}

/// Reads the errors of containerd, CRI-O and Docker.
fn problem(message: &str) -> Option<ImageProblem> {
    let denied = ImageProblem::Denied { missing_secret: None };
    let table: [(&[&str], ImageProblem); 7] = [
        (&["no such host", "server misbehaving", ": lookup "], ImageProblem::UnknownRegistry),
        (&["x509: ", "server gave http response to https client"], ImageProblem::Certificate),
        (&["toomanyrequests", "429 too many requests", "pull qps exceeded"], ImageProblem::RateLimit),
        (
            &["no match for platform", "no matching manifest for", "no image found in manifest list"],
            ImageProblem::Platform,
        ),
        (
            &[
                "unauthorized",
                "403 forbidden",
                "access denied",
                "denied: ",
                "failed to authorize",
                "no basic auth credentials",
                "authentication required",
            ],
            denied,
        ),
        (&["not found", "manifest unknown", "name unknown", "code = notfound"], ImageProblem::NotFound),
        (
            &[
                "dial tcp",
                "i/o timeout",
                "deadline exceeded",
                "connection reset",
                "handshake timeout",
                "503 service",
                "502 bad",
            ],
            ImageProblem::Unreachable,
        ),
    ];
    let message = message.to_ascii_lowercase();
    table.into_iter().find(|(phrases, _)| has_any(&message, phrases)).map(|(_, problem)| problem)
}
