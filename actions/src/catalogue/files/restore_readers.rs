//! `restore --restart` also restarts the workloads that a bad ConfigMap has harmed.

use super::readers::{for_readers, with_restarts};
use crate::catalogue::effect::Impact;
use crate::catalogue::prelude::*;
use cluster::objects::{listed, split_target};
use cluster::views::Workload;
use model::{Danger, Kind, WORKLOADS};

/// The first workload restarts alone. The others follow in batches of this size.
const BATCH: usize = 10;
const MAX_WORKLOADS: usize = 200;
/// The summary names at most this many workloads.
const MAX_NAMED: usize = 3;

/// Parses a list such as `deploy/web,sts/db`.
pub(super) fn parse(list: &str) -> Result<Vec<(Kind, &str)>, ArgumentError> {
    let mut all = Vec::new();
    for word in list.split(',') {
        let (kind, name) = split_target(word)?;
        KindAndName::new(kind, name)?;
        let Some(kind) = WORKLOADS.iter().find(|one| one.name() == kind) else {
            return Err(ArgumentError::at(word, format!("{kind} {name} cannot be restarted")));
        };
        if all.contains(&(kind, name)) {
            return Err(ArgumentError::at(word, format!("{word} is given twice")));
        }
        if all.len() == MAX_WORKLOADS {
            return Err(format!("--restart takes at most {MAX_WORKLOADS} workloads").into());
        }
        all.push((kind, name));
    }
    Ok(all)
}

/// Adds the restarts to the plan of the ConfigMap. If a batch does not become ready, the run stops
/// and the restored ConfigMap stays. Leaves out workloads that a restart would not affect.
pub(super) async fn add(
    plan: Plan,
    context: PlanContext<'_>,
    list: &str,
    mut impact: Impact<'_>,
) -> Result<Plan> {
    let (mut readers, mut names) = (Vec::new(), Vec::new());
    for (kind, name) in parse(list).map_err(|why| PlanError::Invalid(why.into()))? {
        let found = context.cluster.find(&kind.object(context.target.namespace.as_deref(), name)).await?;
        let (workload, notes) = (format!("{} {name}", kind.name()), &mut impact.blast.notes);
        match found.map(|object| (Workload::of(kind, &object), object)) {
            None => notes.push(Note::AbsentReader { workload }),
            Some((view, _)) if view.is_terminating() => notes.push(Note::NoRestart { workload }),
            Some((view, _)) if view.holds_rollouts() => notes.push(Note::KeepsOldValues { workload }),
            Some(reader) => {
                readers.push(reader);
                names.push(workload);
            }
        }
    }
    let mut plan = for_readers(plan);
    let (first, rest) = readers.split_at(readers.len().min(1));
    for batch in first.chunks(1).chain(rest.chunks(BATCH)) {
        plan = Box::pin(with_restarts(plan, batch, context.at, &mut impact)).await?;
    }
    match names.len() {
        0 => {}
        1..=MAX_NAMED => plan.summary.push_str(&format!(", and restart {}", listed(&names, " and "))),
        count => plan.summary.push_str(&format!(", and restart {count} workloads in batches")),
    }
    if names.len() > 1 {
        impact.blast.approval_reason.get_or_insert(Danger::SeveralWorkloads);
    }
    let (blast, risk) = impact.finish();
    Ok(Plan { blast, risk, ..plan })
}

#[cfg(test)]
mod tests {
    use super::super::Restore;
    use crate::catalogue::action::typed;

    #[test]
    fn only_workloads_restart_and_only_after_a_config_map() {
        assert!(typed(&Restore, "restore cm/web 1 --restart deploy/a,sts/a").is_ok());
        for (line, why) in [
            ("restore deploy/web 1 --restart deploy/a", "only for a ConfigMap"),
            ("restore cm/web 1 --restart a", "needs its kind"),
            ("restore cm/web 1 --restart pod/a", "cannot be restarted"),
            ("restore cm/web 1 --restart deploy/a,deployment/a", "given twice"),
        ] {
            let error = typed(&Restore, line).unwrap_err();
            assert!(error.contains(why), "{line}: {error}");
        }
    }
}
