//! Only the time connects a change with the trouble.

use crate::scene::{Scene, Workload};
use crate::{Change, ChangeKind, Evidence, Fault, Finding};
use jiff::SignedDuration;

/// The errors of a caller begin this soon after a release that breaks it.
const AT_ONCE: SignedDuration = SignedDuration::from_mins(5);

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    Some(finding(workload, workload.recent_change().filter(|_| workload.is_harmed())?))
}

/// A callee can return wrong answers without counting them as errors.
pub(super) fn of_callee<'a>(caller: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let errors =
        super::requests::find(caller, scene).filter(|one| matches!(one.fault, Fault::Errors { .. }))?;
    let signals = caller.signals().filter(|_| caller.recent_change().is_none())?;
    let began =
        caller.now().checked_sub(SignedDuration::try_from_secs_f64(signals.failing_for()?).ok()?).ok()?;
    let callees = caller.callees.iter().map(|at| &scene.workloads[*at]);
    let released =
        Vec::from_iter(callees.filter_map(|callee| Some((callee, callee.release_before(began, AT_ONCE)?))));
    let [(callee, release)] = &released[..] else { return None };
    let call = Evidence::Calls { caller: caller.id.clone(), callee: callee.id.clone() };
    Some(Finding {
        fix: None,
        ..finding(callee, release.clone()).since(Some(began)).with([call]).with(errors.evidence)
    })
}

fn finding(workload: &Workload<'_>, change: Change) -> Finding {
    let fault = match change.kind {
        ChangeKind::Release { revision, .. } => Fault::Release { revision },
        _ => Fault::Configuration { config_map: change.object.name.clone() },
    };
    workload.finding(fault).at(change.object.clone()).unsure_if(true).after(Some(change))
}
