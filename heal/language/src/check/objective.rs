//! Checks the objectives in a rule file.

use super::value::{DAY, between};
use crate::ast::{ParsedObjective, Text};
use crate::problem::{Problem, Problems, safe_excerpt};
use crate::promql;
use cluster::is_dns_label;
use cluster::objects::{accept, parse_target};
use connect::metric::check_template;
use model::WORKLOADS;

pub(super) fn check(problems: &mut Problems, objective: &ParsedObjective) {
    if objective.name.value.trim().is_empty() {
        problems.push(Problem::error(objective.name.span, "an objective needs a name"));
    }
    let workload = &objective.workload.value;
    let accepted = parse_target(&workload.value)
        .map_err(String::from)
        .and_then(|named| accept(&named.kind, WORKLOADS.names, "has no continuous load"));
    if let Err(why) = accepted {
        problems.push(Problem::error(workload.span, why));
    }
    let namespace = &objective.namespace.value;
    if !is_dns_label(&namespace.value) {
        let message = format!("\"{}\" is not a valid namespace name", safe_excerpt(&namespace.value));
        problems.push(Problem::error(namespace.span, message));
    }
    let goal = &objective.goal.value;
    if !(goal.percent.value > 0.0 && goal.percent.value < 100.0) {
        let message = "the target must be more than 0% and less than 100%";
        let help = "with 100%, the first failed request would spend the whole error budget";
        problems.push(Problem::error(goal.percent.span, message).help(help));
    }
    if let Some(within) = &goal.within {
        between(problems, within, 7 * DAY, 90 * DAY, "the period of an objective");
    }
    for query in [&objective.good, &objective.total].into_iter().flatten() {
        self::query(problems, &query.value);
    }
    let missing = match (&objective.good, &objective.total) {
        (Some(good), None) => Some((good.value.span, "total")),
        (None, Some(total)) => Some((total.value.span, "good")),
        _ => None,
    };
    if let Some((span, other)) = missing {
        let message = format!("the query `{other}` is missing");
        problems.push(Problem::error(span, message).help("write both `good` and `total`, or neither"));
    }
}

fn query(problems: &mut Problems, query: &Text) {
    // Remove the `$` of placeholders, because they are not part of PromQL.
    let flaw = check_template(&query.value).err().or_else(|| promql::flaw(&query.value.replace('$', "")));
    if let Some(flaw) = flaw {
        problems.push(Problem::error(query.span, flaw));
    } else if !query.value.contains("[$window]") {
        let help = "write `rate(http_requests_total[$window])`; Petrel fills in the period";
        problems.push(Problem::error(query.span, "the query needs `[$window]`").help(help));
    }
}
