//! Tests the plans of every action on a practice cluster.

mod plans;
mod promises;
mod refusals;
mod secrets;

use model::Plan;
use serde::Serialize;

/// Formats a plan as text, with placeholders for uids and generated names.
pub fn picture(plan: &Plan, replace: &[(&str, &str)]) -> String {
    let mut text = format!(
        "{}\nrisk: {}\nblast: {} of {} pods ({} %)\nbudgets: {:?}\nnotes: {:#?}\n\n{}\nsteps: {}\n\nundo: {}\n\nprior: {}\n\nverify: {}\n",
        plan.summary,
        plan.risk,
        plan.blast.pods,
        plan.blast.total_pods,
        plan.blast.percent(),
        plan.blast.budgets,
        plan.blast.note_lines(),
        plan.diff,
        json(&plan.steps),
        json(&plan.undo),
        json(&plan.prior),
        json(&plan.verify),
    );
    if let Some(uid) = &plan.target.uid {
        text = text.replace(uid, "<uid>");
    }
    for (from, to) in replace {
        text = text.replace(from, to);
    }
    text
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap()
}
