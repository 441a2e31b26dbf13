//! The title of a request: one line that says what changes.

use super::upper;
use ledger::{MaskedPlan, Request};

/// The start of the title of a break-glass request.
const BREAK_GLASS_PREFIX: &str = "Break-glass: ";

/// Returns the change, such as `Update checkout 3.0.7 → 3.1.0`, or the plan's summary.
pub fn title(request: &Request) -> String {
    let plan = &request.plan;
    let what = match image_change(plan) {
        Some(change) if request.ask.action == "rollback" => format!("roll back {change}"),
        Some(change) => format!("update {change}"),
        None => plan.summary.clone(),
    };
    if request.ask.break_glass { format!("{BREAK_GLASS_PREFIX}{what}") } else { upper(&what) }
}

/// Returns the change in a [`title`], or `None` if the request did not use break-glass.
pub fn break_glass_change(title: &str) -> Option<&str> {
    title.strip_prefix(BREAK_GLASS_PREFIX)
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
