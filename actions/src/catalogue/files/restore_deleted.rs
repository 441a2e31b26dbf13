//! `restore` creates a deleted Service again, from a version that the inventory has stored.

use crate::catalogue::effect::{Diff, Effect, Impact};
use crate::catalogue::prelude::*;
use crate::watcher::TOO_LARGE_FIELD;
use ledger::VersionFilter;
use model::{Kind, SECRET_HASH_PREFIX};
use text::json::any_text;

/// Returns `None` unless the target is a deleted Service that has versions. The default is the last one.
pub(super) async fn plan(context: PlanContext<'_>, version: Option<u32>) -> Result<Option<Plan>> {
    let target = context.target;
    let is_service = target.kind == Kind::Service && target.namespace.is_some();
    let Some(ledger) = context.ledger.filter(|_| is_service) else { return Ok(None) };
    let object = Kind::Service.object(target.namespace.as_deref(), &target.name);
    if context.cluster.find(&object).await?.is_some() {
        return Ok(None);
    }
    let last = ledger.inventory().versions(&VersionFilter::of(target, 1)).await?.pop();
    let Some(number) = last.map(|last| version.unwrap_or(last.number)) else { return Ok(None) };
    let name = format!("version {number} of Service {}", target.name);
    let refuse = |why: &str| PlanError::Invalid(format!("{name} {why}; create the Service with apply"));
    let stored = ledger.inventory().signed_configuration(target, number).await?;
    let stored = stored.ok_or_else(|| refuse("is not stored with a valid signature"))?;
    if stored.get(TOO_LARGE_FIELD).is_some() {
        return Err(refuse("was too large to store"));
    }
    if any_text(&stored, |text| text.contains(SECRET_HASH_PREFIX)) {
        return Err(refuse("had a secret, and Petrel keeps no secrets"));
    }
    let body = without_addresses(stored);
    context.cluster.try_create(&object, &body).await?;
    let effects = [Effect::creation(&object, &body)];
    let mut impact = Impact::new(context.cluster, target, Risk::Medium);
    let verify = impact.add_manifests(&effects, context.ledger).await?;
    let (blast, risk) = impact.finish();
    Ok(Some(Diff::of(&effects[0]).added_to(Plan {
        steps: vec![Step::Create { object: object.clone(), body }],
        undo: vec![Step::Delete { object, grace_period_seconds: None }],
        blast,
        risk,
        verify,
        ..context.blank_plan(format!("restore {name}"))
    })))
}

/// Kubernetes may have given the addresses to another Service. Node ports stay, because firewalls
/// and load balancers outside of the cluster name them.
fn without_addresses(mut service: Value) -> Value {
    if let Some(spec) = service.get_mut("spec").filter(|spec| spec["clusterIP"] != "None")
        && let Some(fields) = spec.as_object_mut()
    {
        fields.retain(|name, _| name != "clusterIP" && name != "clusterIPs");
    }
    service
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_gets_a_new_address_unless_it_was_headless() {
        let service = |address: &str| json!({"spec": {"clusterIP": address, "clusterIPs": [address]}});
        assert_eq!(without_addresses(service("10.0.0.7")), json!({"spec": {}}));
        assert_eq!(without_addresses(service("None")), service("None"));
    }
}
