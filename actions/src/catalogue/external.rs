//! `external` asks people to approve something that Petrel does not run, such as a pipeline step.
//! The plan has no steps. The request succeeds when it is approved and no freeze is active.

use super::prelude::*;
use model::{Danger, Decision, MaskedPlan, kinds};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;
use text::secret::hide;

pub struct External;

/// Maximum length of the details in characters. Every chat can show this many.
const MAX_DETAILS_CHARS: usize = 1_500;
const WITHIN: RangeInclusive<Duration> = Duration::from_secs(60)..=Duration::from_secs(86_400);

const DEFINITION: Definition = Definition {
    name: action_name::EXTERNAL,
    about: "Ask people to approve something that Petrel does not run, such as a step of a pipeline",
    targets: Targets {
        kinds: kinds![Namespace].names,
        refusal: "cannot be the target of an external approval",
        many: false,
    },
    parameters: &[
        Parameter::after_target("title", ValueKind::Text, "What people approve: \"Deploy web 1.4\""),
        Parameter::option("details", ValueKind::Text, "What people need to know for the decision"),
        Parameter::option(
            "labels",
            ValueKind::KeyValue("name", "value"),
            "Labels for policy rules: environment=live",
        ),
        Parameter::option("within", ValueKind::Duration(WITHIN), "The approval expires after this time")
            .or("1h"),
        Parameter::option(
            "started-by",
            ValueKind::Person,
            "The person who started the change and so may not approve it",
        ),
        Parameter::option(
            "callback",
            ValueKind::Text,
            "URL that receives the decision. It must start with a URL in [approvals] callbacks",
        ),
    ],
    example: "external ns/shop \"Deploy web 1.4\" -c prod-eu",
    risk: Risk::High,
    rights: &[],
};

#[derive(Deserialize)]
struct Parameters {
    title: String,
    details: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    within_s: Option<u32>,
    started_by: Option<String>,
}

impl Action for External {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let Parameters { title, details, labels, .. } =
            read_parameters(parameters).map_err(|error| error.to_string())?;
        for (name, text) in [("title", title), ("details", details.unwrap_or_default())] {
            if text.chars().count() > MAX_DETAILS_CHARS {
                let why =
                    format!("{name}: write at most {MAX_DETAILS_CHARS} characters, and link to the rest");
                return Err(why.into());
            }
            if hide(&text) != text {
                return Err(format!("{name}: the text seems to contain a secret; remove the secret").into());
            }
        }
        for (name, value) in labels {
            let label = format!("{name}={value}");
            if hide(&label) != label {
                return Err("labels: a label seems to contain a secret; remove the secret"
                    .to_string()
                    .into());
            }
            // A command line separates labels by commas, so a value such as a branch name could add
            // labels for which the policy needs fewer approvers.
            if label.contains(',') {
                return Err(format!("the label {} cannot contain a comma", name.escape_debug()).into());
            }
        }
        Ok(())
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move { plan(context) })
    }
}

fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let Parameters { title, details, labels, started_by, .. } = read_parameters(context.parameters)?;
    let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let labels = (!labels.is_empty()).then(|| labels.join(", "));
    let facts = [("Details", details), ("Labels", labels), ("Started by", started_by)];
    let facts = facts.into_iter().filter_map(|(label, value)| Some((label.to_string(), value?)));
    Ok(Plan {
        blast: BlastRadius {
            objects: Some("outside Petrel".into()),
            facts: facts.collect(),
            approval_reason: Some(Danger::ExternalChange),
            ..BlastRadius::default()
        },
        ..context.blank_plan(title)
    })
}

/// Shortens the approval timeout if the requester wants a decision sooner.
pub fn shorten_approval_timeout(plan: &MaskedPlan, decision: &mut Decision) {
    if plan.action == action_name::EXTERNAL
        && let Decision::Needs { quorum, .. } = decision
        && let Ok(Parameters { within_s: Some(within_s), .. }) = read_parameters(&plan.parameters)
    {
        quorum.within_s = quorum.within_s.min(within_s);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_contains_neither_another_label_nor_a_secret() {
        let action: &'static dyn Action = &External;
        for (name, value, is_valid) in [
            ("ref", "a=b", true),
            ("commit", "4f315e7a27b73b2a8614a446308b82a94f315e7a", true),
            ("password", "hunter2xq", false),
            ("ref", "x,hotfix=1", false),
            ("hotfix,ref", "x", false),
        ] {
            let given = json!({"title": "Release", "labels": {name: value}});
            let read = action.read("shop", given.as_object().unwrap());
            assert_eq!(read.is_ok(), is_valid, "{name}={value}: {read:?}");
        }
    }
}
