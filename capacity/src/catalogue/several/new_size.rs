//! Plans new requests and limits for the containers of one workload, with its autoscaler's targets.

use super::target_of;
use actions::catalogue::prelude::*;
use actions::catalogue::workload::set_image::find_container;
use cluster::views::Scaler;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewSize {
    /// The changed part of each container's `resources`, such as `{"requests": {"cpu": "250m"}}`.
    pub containers: BTreeMap<String, Value>,
    /// The new targets of the autoscaler in percent, by resource.
    pub targets: BTreeMap<String, u32>,
}

/// Returns one plan for each object that changes. All containers change in one rollout.
pub(super) async fn plan_size(
    context: PlanContext<'_>,
    workload: &ObjectRef,
    size: &NewSize,
) -> Result<Vec<Plan>> {
    let target = target_of(&context, workload);
    let context = PlanContext { target: &target, ..context };
    let mut planned = Vec::new();
    if !size.containers.is_empty() {
        planned.push(Box::pin(retry_on_conflict(move || plan_containers(context, size))).await);
    }
    if !size.targets.is_empty() {
        planned.push(Box::pin(retry_on_conflict(move || plan_targets(context, size))).await);
    }
    planned.retain(|plan| !matches!(plan, Err(PlanError::Nothing(_))));
    planned.into_iter().collect()
}

async fn plan_containers(context: PlanContext<'_>, size: &NewSize) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let (mut lists, mut pointers) = (BTreeMap::<&str, Vec<Value>>::new(), Vec::new());
    for (name, resources) in &size.containers {
        let (list, index, _) = find_container(&subject, name)?;
        lists.entry(list).or_default().push(json!({"name": name, "resources": resources}));
        pointers.push(format!("/spec/template/spec/{list}/{index}/resources"));
    }
    let change = json!({"spec": {"template": {"spec": lists}}});
    let mut draft = Draft::rollout(&subject, PatchKind::Strategic, change).await?;
    let is_set = |pointer: String| {
        let equals = draft.after.pointer(&pointer)?.clone();
        Some(Condition::Field { object: subject.reference.clone(), pointer, equals })
    };
    let fields = pointers.into_iter().filter_map(is_set).collect();
    draft.verify_rollout_or(&subject, fields);
    draft.summary = format!("resize {}", subject.kind_and_name());
    draft.plan(context, &subject)
}

async fn plan_targets(context: PlanContext<'_>, size: &NewSize) -> Result<Plan> {
    let subject = LiveTarget::read(&context).await?;
    let name = subject.kind_and_name();
    let owners = subject.autoscalers().await?.complete()?;
    let [owner] = owners.as_slice() else {
        return Err(PlanError::Invalid(format!("{name} no longer has one autoscaler; ask for new advice")));
    };
    let mut scaler = Scaler::of(&subject.cluster, owner).await?;
    let (changed, mut patch) = (subject.beside(scaler.json.clone()), json!({}));
    for (metric, percent) in &size.targets {
        let set = scaler.set_target(&mut patch, Some(metric), &percent.to_string());
        set.map_err(|why| PlanError::Invalid(format!("{}: {why}", scaler.title())))?;
        // The next target starts from the list with this one.
        for (field, list) in patch["spec"].as_object().into_iter().flatten() {
            scaler.json["spec"][field] = list.clone();
        }
    }
    let summary = format!("set the target of {}", scaler.title());
    Draft { summary, ..Draft::new(&changed, PatchKind::Merge, patch).await? }.plan(context, &changed)
}
