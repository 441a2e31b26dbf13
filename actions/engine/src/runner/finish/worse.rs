//! Remembers the releases with which a service got worse, so that no `rollback` returns to them.

use crate::runner::lease::{Result, RunLease};
use crate::runner::records::summary::target_of;
use cluster::objects::RESTARTED_AT;
use jiff::Timestamp;
use model::{MaskedEffect, Plan, Timing};

/// Marks the current release of each workload that the run has given another pod template.
pub(crate) async fn mark_releases(lease: &RunLease, plan: &Plan) -> Result<()> {
    let ledger = &lease.ledger;
    let released: Vec<_> =
        plan.effects.iter().filter(|one| is_release(one)).filter_map(|one| one.object.as_ref()).collect();
    for object in released {
        let workload = target_of(plan, object);
        lease.write(|| ledger.inventory().mark_release_worse(&workload, Timestamp::MAX)).await?;
    }
    Ok(())
}

/// More replicas or a restart say nothing about the release.
fn is_release(effect: &MaskedEffect) -> bool {
    let is_of_template = |path: &Vec<String>| matches!(path.as_slice(), [spec, template, .., last] if spec == "spec" && template == "template" && last != RESTARTED_AT);
    effect.timing == Timing::Run && effect.fields().iter().any(is_of_template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_another_pod_template_is_a_release() {
        for (spec, expected) in [
            (json!({"template": {"spec": {"containers": {"app": {"image": "app:2"}}}}}), true),
            (json!({"template": {"metadata": {"annotations": {RESTARTED_AT: "now"}}}}), false),
            (json!({"replicas": 2}), false),
        ] {
            assert_eq!(
                is_release(&MaskedEffect { new: json!({"spec": spec}), ..MaskedEffect::default() }),
                expected
            );
        }
    }
}
