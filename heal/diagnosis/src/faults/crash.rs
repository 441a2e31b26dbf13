//! Containers fail or pods stay unready, and nothing more exact is known.

use crate::scene::{PodExt, Scene, Workload};
use crate::{CommandProblem, Fault, Finding};

pub(super) fn find<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    let has_crashed = |run: &crate::scene::Run<'_>| {
        run.end().is_some() || run.waiting().is_some_and(|why| why.0 == "CrashLoopBackOff")
    };
    let crashed = workload.failing_runs().filter(has_crashed).min_by_key(|run| run.status.ready);
    let waits = || {
        workload.runs().find(|run| {
            run.is_init
                && run.running_since().is_some()
                && (workload.keeps_waiting(run.pod) || workload.is_harmed())
        })
    };
    let run = crashed.or_else(waits)?;
    let (container, exit_code) =
        (run.name().to_string(), crashed.and_then(|run| run.end()).map(|end| end.exit_code));
    let fault = match exit_code {
        _ if run.is_init => Fault::InitContainer { container, exit_code },
        Some(0) if run.status.restart_count >= 2 && run.end()?.reason.as_deref() != Some("Error") => {
            Fault::Command { container, problem: CommandProblem::Ends }
        }
        exit_code => Fault::Crash { container, exit_code },
    };
    // An init container that still runs may just have much to do.
    Some(
        workload
            .finding(fault)
            .unsure_if(crashed.is_none())
            .with(workload.last_words(run))
            .with(run.restarts()),
    )
}

pub(super) fn unready<'a>(workload: &Workload<'a>, _: &Scene<'a>) -> Option<Finding> {
    if let Some(end) = workload.job.and_then(|(_, job)| job.condition("Failed", "True")) {
        let is_late = end.reason.as_deref() == Some("DeadlineExceeded");
        return Some(workload.finding(Fault::JobFailed { is_late }).since(end.last_transition_time));
    }
    let pod = workload.pods.iter().find(|pod| workload.is_troubled(pod) || workload.keeps_waiting(pod));
    let status = pod.and_then(|pod| {
        pod.runs().find_map(|run| run.waiting().filter(|why| !why.1.is_empty())).map(|why| pod.quote(why.1))
    });
    let fault = Fault::Unready { ready: workload.ready, wanted: workload.wanted };
    // The pods of a rollout may only be slow to start.
    let is_early = !workload.is_short() && !workload.is_harmed();
    (pod.is_some() || workload.is_stuck() && workload.is_short())
        .then(|| workload.finding(fault).unsure_if(is_early).with(status))
}
