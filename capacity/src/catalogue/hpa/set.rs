//! `hpa set` changes the bounds or the target of any HPA or ScaledObject.

use super::standing::find_scaler;
use actions::catalogue::prelude::*;
use actions::catalogue::workload::bounds::{Bounds, ScalerChange, range_in_words, why_not_zero};
use actions::catalogue::workload::scale;
use cluster::views::{KedaReport, ReplicaRange};
use model::{Quantity, Request};

#[derive(Deserialize)]
pub(super) struct SetParameters {
    min: Option<u32>,
    max: Option<u32>,
    #[serde(rename = "target_value")]
    target: Option<String>,
    metric: Option<String>,
    for_s: Option<u32>,
}

impl SetParameters {
    pub fn check(&self) -> Result<(), ArgumentError> {
        let is_amount = |text: &&String| {
            text.trim_end_matches('%').parse::<Quantity>().is_ok_and(|amount| amount.millis() > 0)
        };
        if let Some(target) = self.target.as_ref().filter(|target| !is_amount(target)) {
            let why = format!("target: '{}' is not an amount; write 70, 500m or 2Gi", target.escape_debug());
            return Err(ArgumentError::at(target, why));
        }
        match (self.min, self.max, &self.target) {
            (None, None, None) => Err("hpa set needs --min, --max or --target".into()),
            (Some(min), Some(max), _) if min > max => Err("--min must not be above --max".into()),
            (.., None) if self.metric.is_some() => Err("--metric needs --target".into()),
            _ => Ok(()),
        }
    }

    /// Fails if the request has an option that only `hpa set` takes.
    pub fn check_unused(&self) -> Result<(), ArgumentError> {
        let is_used = self.for_s.is_some() || self.target.is_some() || self.metric.is_some();
        if is_used { Err("--target, --metric and --for need `hpa set`".into()) } else { Ok(()) }
    }

    /// Returns whether the request names the minimum and the maximum.
    fn named(&self) -> [bool; 2] {
        [self.min.is_some(), self.max.is_some()]
    }

    /// A bound that the request leaves out moves only if the other one passes it.
    fn range(&self, now: ReplicaRange) -> ReplicaRange {
        let range = ReplicaRange { min: self.min.unwrap_or(now.min), max: self.max.unwrap_or(now.max) };
        if self.max.is_some() { range.at_most(range.max) } else { range.at_least(range.min) }
    }
}

pub(super) async fn plan(context: PlanContext<'_>) -> Result<Plan> {
    let asked: SetParameters = read_parameters(context.parameters)?;
    let mut subject = LiveTarget::read(&context).await?;
    let scaler = find_scaler(&subject).await?.ok_or_else(|| {
        let advice = "`hpa propose` creates one, and `scale` sets the replicas";
        PlanError::Invalid(format!("{} has no autoscaler; {advice}", subject.kind_and_name()))
    })?;
    // A mistyped bound can have moved the other one.
    let names_same_bounds = |older: &Request| {
        older.ask.action == action_name::HPA
            && read_parameters::<SetParameters>(&older.ask.parameters)
                .is_ok_and(|older| older.named() == asked.named())
    };
    let bounds = Box::pin(Bounds::read(context, &mut subject, scaler, names_same_bounds)).await?;
    let (range, mut patch) = bounds.change(asked.range(bounds.origin), asked.named());
    let scaler = bounds.scaler;
    let title = scaler.title();
    if let Some(why) = why_not_zero(&scaler).filter(|_| range.min == 0 && scaler.range.min > 0) {
        return Err(PlanError::Invalid(why));
    }
    let mut changes = Vec::new();
    if range != scaler.range {
        changes.push(format!("from {} to {}", range_in_words(scaler.range), range_in_words(range)));
    }
    if let Some(target) = &asked.target {
        let metric = scaler.set_target(&mut patch, asked.metric.as_deref(), target);
        let metric = metric.map_err(|why| PlanError::Invalid(format!("{title}: {why}")))?;
        changes.push(format!("to the target {target} for {metric}"));
    }
    let now = subject.replicas();
    let is_active = !scaler.is_paused && (now > 0 || scaler.starts_stopped_workload());
    let then = if is_active { range.apply(now) } else { now };
    let (blast, risk) = scale::impact(&subject, now, then, context.cluster.now()).await?;
    let allows_fewer_pods = range.max < scaler.range.max || range.min < scaler.range.min;
    let risk = if allows_fewer_pods || asked.target.is_some() { risk.max(Risk::Medium) } else { risk };
    let summary = format!("set {title} of {} {}", subject.kind_and_name(), changes.join(", and "));
    let change = ScalerChange { subject: &subject, scaler: &scaler, patch, summary, blast, risk };
    let mut plan = change.plan(context).await?;
    // KEDA's webhook accepts triggers that its operator cannot read.
    if scaler.is_keda && !scaler.is_paused {
        match KedaReport::of(&scaler.json) {
            KedaReport::Failing(_) => {
                plan.blast.notes.push(Note::FailingAutoscaler { title: title.to_string() })
            }
            _ => plan.verify.conditions.push(Condition::ScalingActive { object: scaler.reference() }),
        }
    }
    apply_time_limit(context, plan).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::hpa::Hpa;
    use actions::catalogue::typed;

    #[test]
    fn a_bound_moves_the_other_one_only_if_it_passes_it() {
        for (options, (min, max)) in
            [("--min 4", (4, 10)), ("--min 12", (12, 12)), ("--max 1", (1, 1)), ("--min 0 --max 20", (0, 20))]
        {
            let (_, parameters) = typed(&Hpa, &format!("hpa set deploy/web {options}")).unwrap();
            let asked: SetParameters = read_parameters(&parameters).unwrap();
            assert_eq!(asked.range(ReplicaRange { min: 2, max: 10 }), ReplicaRange { min, max }, "{options}");
        }
    }

    #[test]
    fn contradictory_options_are_refused_before_planning() {
        for line in [
            "set",
            "set --min 5 --max 4",
            "set --target many",
            "set --min 2 --metric cpu",
            "propose --target 60",
            "propose --for 1h",
        ] {
            assert!(typed(&Hpa, &format!("hpa {line} deploy/web")).is_err(), "{line}");
        }
    }
}
