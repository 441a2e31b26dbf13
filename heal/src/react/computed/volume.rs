//! `expand_volumes` with `by` computes the new size of a volume claim.

use super::{ComputedStep, Growth, StepTarget, sizes};
use actions::catalogue::PlanError;
use capacity::nodes::volume::{VolumeOutlook, outlook};
use cluster::views::core::PersistentVolumeClaim;
use cluster::views::{View, amount_of, units};
use language::EXPAND_VOLUMES;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
pub(super) struct ExpansionArguments {
    by: Growth,
    #[serde(default)]
    forecast: bool,
}

pub(super) async fn expand(at: &StepTarget, asked: ExpansionArguments) -> Result<ComputedStep, PlanError> {
    let size = present_size(&at.cluster.view::<PersistentVolumeClaim>(&at.object).await?)?;
    let (namespace, name) = (at.target.namespace.as_deref().unwrap_or_default(), &at.target.name);
    // Without metrics, the share alone still helps.
    let expected = match asked.forecast {
        true => Box::pin(outlook(&at.cluster, namespace, name, at.cluster.now())).await.ok().flatten(),
        false => None,
    };
    let (wanted, basis) = grown(size, asked.by, expected);
    Ok(ComputedStep::new(EXPAND_VOLUMES, &at.target, json!({ "size": wanted }), basis))
}

/// Returns the new size of a volume, and its basis.
fn grown(size: f64, by: Growth, expected: Option<VolumeOutlook>) -> (String, String) {
    let least = by.applied_to(size);
    let growing = expected.and_then(|one| Some((one.wanted_gib() as f64 * sizes::GIB, one.per_day?)));
    match growing {
        Some((wanted, per_day)) if per_day > 0.0 && wanted > least => {
            (sizes::disk(wanted), format!("it grows by {:.1} GiB a day", per_day / sizes::GIB))
        }
        _ => (sizes::disk(least), format!("{} % more, rounded up", by.percent)),
    }
}

/// Returns the bytes of a claim. Its volume can be larger than its request.
fn present_size(claim: &PersistentVolumeClaim) -> Result<f64, PlanError> {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    let requested = resources.and_then(|resources| amount_of(&resources.requests, "storage")).map(units);
    let given = claim.status.as_ref().and_then(|status| amount_of(&status.capacity, "storage")).map(units);
    match given {
        None => Err(PlanError::Invalid(format!("the claim {} has no volume", claim.name()))),
        Some(_) if requested > given => {
            Err(PlanError::Nothing(format!("the claim {} is already being expanded", claim.name())))
        }
        Some(given) => Ok(given),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forecast_only_adds_to_the_share() {
        let wanted = |percent: f64, per_day: Option<f64>| {
            let (used, capacity) = (90.0 * sizes::GIB, 100.0 * sizes::GIB);
            let per_day = per_day.map(|gib| gib * sizes::GIB);
            let expected = VolumeOutlook { used, capacity, per_day, days_left: None };
            grown(capacity, Growth { percent }, Some(expected)).0
        };
        let sizes =
            [wanted(10.0, None), wanted(10.0, Some(0.0)), wanted(25.0, Some(1.1)), wanted(80.0, Some(1.1))];
        assert_eq!(sizes, ["110Gi", "110Gi", "154Gi", "180Gi"]);
    }

    #[test]
    fn a_claim_grows_from_the_size_of_its_volume_and_never_twice_at_once() {
        let size = |requested: &str, given: Option<&str>| {
            let spec = json!({"resources": {"requests": {"storage": requested}}});
            let status = given.map_or(json!({}), |given| json!({"capacity": {"storage": given}}));
            let claim =
                json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": spec, "status": status});
            present_size(&cluster::views::typed(&claim)).ok().map(sizes::disk)
        };
        assert_eq!(size("1Gi", Some("10Gi")).as_deref(), Some("10Gi"));
        assert_eq!((size("20Gi", Some("10Gi")), size("1Gi", None)), (None, None));
    }
}
