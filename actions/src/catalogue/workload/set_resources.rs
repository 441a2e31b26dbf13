//! `set-resources` changes requests and limits of a container.

use super::{resized, set_image};
use crate::catalogue::parameter::check_name;
use crate::catalogue::prelude::*;
use cluster::views::{Bound, Workload, core::Container};
use model::{Quantity, WORKLOADS};
use std::collections::BTreeMap;

const MAX_QUANTITY_BYTES: usize = 40;
const RESOURCES: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];

pub struct SetResources;

const DEFINITION: Definition = Definition {
    name: action_name::SET_RESOURCES,
    about: "Set requests and limits of a container",
    targets: Targets {
        kinds: WORKLOADS.names,
        refusal: "has no pod template whose resources can be set",
        many: false,
    },
    parameters: &[
        Parameter::option("container", ValueKind::Text, "Which container; needed if there are several"),
        Parameter::option("requests", AMOUNTS, "Guaranteed resources: cpu=250m,memory=128Mi"),
        Parameter::option("limits", AMOUNTS, "Maximum resources: memory=256Mi"),
        TEMPORARY,
    ],
    example: "set-resources deploy/checkout --container app --requests cpu=250m,memory=256Mi --limits memory=512Mi -n shop -c prod-eu --why \"out of memory at night\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, ARGO_ROLLOUTS]),
        (&[List], ROLLOUT),
        (&[Delete], &[PODS]),
        (&[List], &[AUTOSCALERS, cluster::SCALED_OBJECTS, cluster::POD_METRICS]),
    ],
};
const AMOUNTS: ValueKind = ValueKind::KeyValue("resource", "quantity");

#[derive(Default, Deserialize)]
#[serde(default)]
struct SetResourcesParameters {
    container: Option<String>,
    requests: BTreeMap<String, String>,
    limits: BTreeMap<String, String>,
}

impl SetResourcesParameters {
    /// Returns the quantities of a bound by their resource.
    fn of(&self, bound: Bound) -> &BTreeMap<String, String> {
        if bound == Bound::Request { &self.requests } else { &self.limits }
    }

    /// Returns each bound with a resource and its quantity.
    fn amounts(&self) -> impl Iterator<Item = (Bound, &str, &str)> {
        Bound::BOTH.into_iter().flat_map(|bound| {
            self.of(bound)
                .iter()
                .map(move |(resource, quantity)| (bound, resource.as_str(), quantity.as_str()))
        })
    }
}

impl Action for SetResources {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let wanted: SetResourcesParameters = read_parameters(parameters)?;
        check_name(wanted.container.as_deref(), "container")?;
        for (bound, resource, quantity) in wanted.amounts() {
            let word = if RESOURCES.contains(&resource) { quantity } else { resource };
            check(resource, quantity)
                .map_err(|why| ArgumentError::at(word, format!("--{}s: {why}", bound.name())))?;
        }
        let is_given = wanted.amounts().next().is_some();
        if is_given { Ok(()) } else { Err("set-resources needs --requests or --limits".into()) }
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(retry_on_conflict(move || plan(context)))
    }
}

fn check(resource: &str, quantity: &str) -> Result<Quantity, String> {
    if !RESOURCES.contains(&resource) {
        return Err(format!(
            "'{}' is not a resource that can be set; use {}",
            resource.escape_debug(),
            RESOURCES.join(", ")
        ));
    }
    // With many leading zeros, a card could cut off the significant digits.
    if quantity.len() > MAX_QUANTITY_BYTES {
        return Err(format!("{resource}: the amount is too long; write 250m, 1.5, 128Mi or 2G"));
    }
    let amount: Quantity = quantity.parse().map_err(|error| format!("{resource}: {error}"))?;
    if amount.is_negative() {
        return Err(format!("{resource}: {quantity} is below zero"));
    }
    if resource != "cpu" && amount.is_fractional() {
        return Err(format!(
            "{resource}: {quantity} is a fraction of a byte; did you mean {}Mi?",
            quantity.trim_end_matches(char::is_alphabetic)
        ));
    }
    Ok(amount)
}

async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let wanted: SetResourcesParameters = read_parameters(context.parameters)?;
    let container = match &wanted.container {
        Some(name) => name.clone(),
        None => only_container(&subject)?,
    };
    let (list, index, now) = set_image::find_container(&subject, &container)?;
    let mut resources = json!({});
    let mut words = Vec::new();
    let mut fields = Vec::new();
    for (bound, resource, quantity) in wanted.amounts() {
        let amount = check(resource, quantity).map_err(PlanError::Invalid)?;
        let (field, before) =
            (format!("{}s", bound.name()), bound.of(now, resource).map_or("none", |now| &now.0));
        // Compare parsed quantities, because `0.5` and `500m` are equal.
        if before.parse() != Ok(amount) {
            words.push(format!("{field} {resource} from {before} to {quantity}"));
        }
        resources[field][resource] = quantity.into();
    }
    if words.is_empty() {
        return Err(PlanError::Nothing(format!(
            "container {container} of {} already has these resources",
            subject.kind_and_name()
        )));
    }
    let change =
        json!({"spec": {"template": {"spec": {list: [{"name": container, "resources": resources}]}}}});
    check_limits(now, &wanted)?;
    let mut draft = Draft::rollout(&subject, PatchKind::Strategic, change).await?;
    let (new, running) = (Workload::of(subject.workload.kind, &draft.after), subject.pods().await?);
    let risk = Box::pin(resized::warn(&subject, &new, &container, &running, &mut draft.blast)).await?;
    draft.risk = Some(risk.max(context.risk));
    // A VerticalPodAutoscaler puts this annotation on the pods whose resources it has set.
    if running.iter().any(|pod| pod.annotation("vpaUpdates").is_some()) {
        draft.blast.notes.push(Note::VerticalAutoscaler);
    }
    // The server may format the quantity differently, so verify the value from the dry run.
    let pointer = format!("/spec/template/spec/{list}/{index}/resources");
    if let Some(equals) = draft.after.pointer(&pointer) {
        fields.push(Condition::Field { object: subject.reference.clone(), pointer, equals: equals.clone() });
    }
    draft.verify_rollout_or(&subject, fields);
    draft.summary = format!(
        "set resources of container {container} of {} ({}): {}",
        subject.kind_and_name(),
        super::replaced_pods(draft.blast.pods),
        words.join(", ")
    );
    apply_time_limit(context, draft.plan(context, &subject)?).await
}

fn only_container(subject: &LiveTarget) -> Result<String> {
    let names: Vec<&str> = subject.workload.pod_spec.containers.iter().map(|one| one.name.as_str()).collect();
    match names.as_slice() {
        [one] => Ok(one.to_string()),
        _ => Err(PlanError::Invalid(format!(
            "{} has {} containers; say which with --container: {}",
            subject.kind_and_name(),
            names.len(),
            names.join(", ")
        ))),
    }
}

/// Fails if a request is above its limit, with a clearer message than the API server's.
fn check_limits(now: &Container, wanted: &SetResourcesParameters) -> Result<()> {
    let container = &now.name;
    let amount = |bound: Bound, resource: &str| -> Option<(String, Quantity)> {
        let text = wanted.of(bound).get(resource).or_else(|| Some(&bound.of(now, resource)?.0))?;
        Some((text.to_string(), text.parse().ok()?))
    };
    for resource in RESOURCES {
        if let (Some((request, promised)), Some((limit, most))) =
            (amount(Bound::Request, resource), amount(Bound::Limit, resource))
            && promised > most
        {
            return Err(PlanError::Invalid(format!(
                "container {container} would request more {resource} ({request}) than its limit allows ({limit}); set both"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn implausible_amounts_are_refused() {
        assert!(check("cpu", &format!("{}1", "0".repeat(40))).unwrap_err().contains("too long"));
        assert!(check("cpu", "250m").is_ok());
        let found = check("memory", "128m").unwrap_err();
        assert_eq!(found, "memory: 128m is a fraction of a byte; did you mean 128Mi?");
        assert!(check("memory", "-1Gi").unwrap_err().contains("below zero"));
        assert!(check("gpu", "1").unwrap_err().contains("cpu, memory"));
        assert!(check("memory", "1GB").unwrap_err().contains("not a quantity"));
    }

    #[test]
    fn a_request_above_the_existing_limit_is_refused() {
        let now = cluster::views::typed(&json!({"resources": {"limits": {"memory": "256Mi"}}}));
        let wanted = |text: &str| read_parameters(&json!({"requests": {"memory": text}})).unwrap();
        assert!(check_limits(&now, &wanted("512Mi")).unwrap_err().to_string().contains("set both"));
        check_limits(&now, &wanted("0.25Gi")).unwrap();
    }
}
