//! The title of a request: one line that says what changes.

use super::upper;
use actions::objects::duration;
use ledger::{MaskedPlan, Request};

/// Returns the change as a title, and marks a break-glass request.
pub fn title(request: &Request) -> String {
    let change = change(request);
    if request.ask.break_glass { format!("Break-glass: {change}") } else { upper(&change) }
}

/// Returns the change, such as `update checkout 3.0.7 → 3.1.0`, or the plan's summary.
pub(super) fn change(request: &Request) -> String {
    let Some(change) = image_change(&request.plan) else { return request.plan.summary.clone() };
    let verb = if request.ask.action == "rollback" { "roll back" } else { "update" };
    match request.ask.parameters["for_s"].as_i64() {
        Some(lasts_s) => format!("{verb} {change}, for {}", duration(lasts_s)),
        None => format!("{verb} {change}"),
    }
}

/// Returns the change of versions if the plan replaces one image, or `None` for other plans.
pub(super) fn image_change(plan: &MaskedPlan) -> Option<String> {
    // Describe no image change for a drill, which is not an update. Skip plans that change several
    // objects too, because the image may not belong to the target.
    if plan.is_drill() || plan.flow.each || plan.changed().len() > 1 {
        return None;
    }
    let images = |sign: char| -> Vec<&str> {
        let lines = plan.diff.lines().filter_map(|line| line.strip_prefix(sign));
        lines.filter_map(|line| line.trim_start_matches([' ', '-']).strip_prefix("image: ")).collect()
    };
    let (&[before], &[after]) = (images('-').as_slice(), images('+').as_slice()) else { return None };
    let [before, after] = [before, after].map(|image| image.trim_matches(['"', ' ']));
    // The diff can remove and add the same image. This happens if the container gets a new first
    // field, such as `command`, which moves the image's line.
    if before == after {
        return None;
    }
    // An image digest is not readable, so use the plan's summary.
    if before.contains('@') || after.contains('@') {
        return None;
    }
    let versions = before.rsplit_once(':').zip(after.rsplit_once(':'));
    let (before, after) = match versions {
        Some(((same, before), (repository, after))) if same == repository => (before, after),
        _ => (before, after),
    };
    Some(format!("{} {before} → {after}", plan.target.name))
}
