//! The title of a request, which says what changes, and the place of that change.

use super::upper;
use model::{ImageChange, ImageRef, Kind, MaskedPlan, Request, action_name};
use text::duration::duration;

/// Returns the change as a title, and marks a break-glass request.
pub fn title(request: &Request) -> String {
    let change = change(request);
    if request.ask.break_glass { format!("Break-glass: {change}") } else { upper(&change) }
}

/// Returns the title for a list. No namespace says whom the change of a cluster-wide object hits, so
/// its warning follows, such as the claim of a disk.
pub fn listed_title(request: &Request) -> String {
    let blast = &request.plan.blast;
    let Some(warning) = blast.approval_reason.as_ref().filter(|_| namespace(request).is_none()) else {
        return title(request);
    };
    let more = if blast.serious_warnings.len() > 1 { " (more warnings on its card)" } else { "" };
    format!("{}. {}{more}", title(request), upper(&warning.to_string()))
}

/// Returns the namespace of a request. The target of `apply` and its like is the namespace itself.
pub fn namespace(request: &Request) -> Option<&str> {
    let target = &request.plan.target;
    if target.kind == Kind::Namespace { Some(&target.name) } else { target.namespace.as_deref() }
}

/// Returns the cluster and the namespace of a request, such as `prod-eu/shop`.
pub fn place(request: &Request) -> String {
    let cluster = &request.plan.target.cluster;
    namespace(request).map_or_else(|| cluster.clone(), |namespace| format!("{cluster}/{namespace}"))
}

/// Returns the change, such as `update checkout 3.0.7 → 3.1.0`, or the plan's summary.
pub(super) fn change(request: &Request) -> String {
    let Some(change) = image_change(&request.plan) else { return request.plan.summary.clone() };
    let verb = if request.ask.action == action_name::ROLLBACK { "roll back" } else { "update" };
    match request.ask.parameters["for_s"].as_i64() {
        Some(lasts_s) => format!("{verb} {change}, for {}", duration(lasts_s)),
        None => format!("{verb} {change}"),
    }
}

/// Returns the change of versions if the plan replaces one image, or `None` for other plans.
pub(super) fn image_change(plan: &MaskedPlan) -> Option<String> {
    let ImageChange { old, new } = plan.image_change.as_ref()?;
    // Describe no image change for a drill, which is not an update. Skip plans that change other
    // objects too, because the image is then not the whole change.
    if plan.is_drill() || plan.changed().len() > 1 {
        return None;
    }
    let (old_image, new_image) = (ImageRef::parse(old), ImageRef::parse(new));
    // An image digest is not readable, so use the plan's summary.
    if old_image.has_digest || new_image.has_digest {
        return None;
    }
    let (before, after) = old_image.tag_change(new_image).unwrap_or((old.as_str(), new.as_str()));
    Some(format!("{} {before} → {after}", plan.target.name))
}
