//! `hpa` changes an autoscaler, starts a standing plan for it, or ends that plan.

pub(super) mod floor;
pub(super) mod proposal;
mod rollback;
mod set;
pub(super) mod standing;

use actions::catalogue::prelude::*;
use cluster::views::Scaler;
use cluster::{NODE_METRICS, NODES, SCALED_OBJECTS};
use model::{Kind, SCALABLE, Target, kinds};
use std::time::Duration;

pub struct Hpa;

const DEFINITION: Definition = Definition {
    name: action_name::HPA,
    about: "Change an autoscaler, let it follow the forecast of the load, or restore the previous one",
    targets: Targets { kinds: kinds![Deployment, StatefulSet, Rollout, HorizontalPodAutoscaler, ScaledObject].names, refusal: "cannot be scaled", many: false },
    parameters: &[
        Parameter::before_target(
            "do",
            ValueKind::Choice(&["propose", "set", "rollback"]),
            "propose: a standing plan that scales ahead of the load. set: change an HPA or ScaledObject. rollback: end the plan",
        )
        .or("propose"),
        Parameter::option(
            "load",
            ValueKind::Text,
            "Metric that drives CPU usage, such as qps; by default CPU usage is forecast",
        ),
        Parameter::option("hours", ValueKind::Count(1..=8760), "How long the plan lasts; by default it has no end"),
        Parameter::option("safety", ValueKind::Choice(&["low", "normal", "high"]), "More safety costs more pods, and is less often short; by default normal"),
        Parameter::option(
            "min",
            ValueKind::Count(0..=10_000),
            "Minimum number of replicas; propose takes at least 2 in production",
        ),
        Parameter::option("max", ValueKind::Count(1..=10_000), "Maximum number of replicas"),
        // `target` is the name of the workload in forms and in the API.
        Parameter::option("target-value", ValueKind::Text, "For set, also as --target: the metric's value per pod, such as 70 for 70 % of the CPU request").alias("target"),
        Parameter::option("metric", ValueKind::Text, "For set: the name, type or number of the metric that gets the target; by default the only one, or cpu"),
        Parameter::option(
            "external",
            ValueKind::Text,
            "Also scale by the forecast, as an external metric with this name: predicted_qps",
        ),
        TEMPORARY,
    ],
    example: "hpa propose deploy/checkout -n shop -c prod-eu --why \"sale on Friday\"",
    risk: Risk::Medium,
    rights: &[
        (&[Get, Patch], &[DEPLOYMENTS, STATEFUL_SETS, ARGO_ROLLOUTS]),
        (&[Get, List, Patch], &[SCALED_OBJECTS]),
        (&[List], &[PODS, NODES, QUOTAS, LIMIT_RANGES, REPLICA_SETS, NODE_METRICS, DISRUPTION_BUDGETS]),
        (&[Get, List, Create, Patch, Delete], &[AUTOSCALERS]),
    ],
};

#[derive(Deserialize)]
struct HpaParameters {
    r#do: HpaCommand,
    external: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum HpaCommand {
    Propose,
    Set,
    Rollback,
}

impl Action for Hpa {
    fn definition(&self) -> &'static Definition {
        &DEFINITION
    }

    fn check(&self, _: &KindAndName, parameters: &Value) -> Result<(), ArgumentError> {
        let HpaParameters { r#do, external } = read_parameters(parameters)?;
        let of_set: set::SetParameters = read_parameters(parameters)?;
        match r#do {
            HpaCommand::Set => of_set.check()?,
            _ => of_set.check_unused()?,
        }
        let Some(name) = &external else { return Ok(()) };
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
        if is_name {
            Ok(())
        } else {
            let why = format!("external: '{}' is not the name of a metric", name.escape_debug());
            Err(ArgumentError::at(name, why))
        }
    }

    /// A proposal reads two weeks of load by the minute, learns from it, and replays it.
    fn planning_needs(&self, _: &Target) -> Duration {
        Duration::from_secs(45)
    }

    fn plan<'a>(&'a self, context: PlanContext<'a>) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let asked: HpaParameters = read_parameters(context.parameters)?;
            let target = Box::pin(workload(context)).await?;
            let context = PlanContext { target: &target, ..context };
            match asked.r#do {
                HpaCommand::Propose => {
                    retry_on_conflict(|| Box::pin(crate::standing::propose(context))).await
                }
                HpaCommand::Set => retry_on_conflict(|| Box::pin(set::plan(context))).await,
                HpaCommand::Rollback => retry_on_conflict(|| Box::pin(rollback::plan(context))).await,
            }
        })
    }
}

/// Returns the target, or its workload if the target is an autoscaler.
async fn workload(context: PlanContext<'_>) -> Result<Target> {
    if !Scaler::KINDS.contains(&context.target.kind.as_str()) {
        return Ok(context.target.clone());
    }
    let named = LiveTarget::read(&context).await?;
    let scaler = Scaler::read(&named.object).map_err(|why| PlanError::Invalid(why.to_string()))?;
    let ObjectRef { api_version, kind, name, .. } = scaler.workload;
    if !SCALABLE.contains(&kind) || Kind::of_workload(&api_version, &kind).is_none() {
        let why = format!(
            "{} does not scale a Deployment, StatefulSet or Rollout; use apply",
            named.kind_and_name()
        );
        return Err(PlanError::Invalid(why));
    }
    Ok(Target { kind, name, ..context.target.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use actions::catalogue::typed;

    #[test]
    fn a_plan_has_no_end_unless_it_is_given_one() {
        let (named, parameters) = typed(&Hpa, "hpa propose deploy/checkout --load qps").unwrap();
        assert_eq!(named.kind, "Deployment");
        assert_eq!(parameters, json!({"do": "propose", "load": "qps"}));
        assert_eq!(typed(&Hpa, "hpa rollback sts/db").unwrap().1["do"], "rollback");
        assert_eq!(typed(&Hpa, "hpa propose deploy/checkout --hours 6").unwrap().1["hours"], 6);
        assert!(typed(&Hpa, "hpa propose deploy/checkout --safety some").is_err());
        assert!(typed(&Hpa, "hpa deploy/checkout").is_err());
        assert!(typed(&Hpa, "hpa propose ds/agent").unwrap_err().contains("cannot be scaled"));
    }
}
