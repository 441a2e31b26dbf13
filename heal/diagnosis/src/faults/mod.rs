//! One file for each kind of fault. Each `find` looks at one workload.
//!
//! A fault needs harm that lasts. Events only explain a state: an old warning alone is no finding.

mod address;
mod admission;
mod change;
mod claim;
mod command;
mod cpu;
mod crash;
mod database;
mod disk;
mod dns;
mod image;
mod load;
mod memory;
mod missing;
mod network_policy;
mod node;
mod node_network;
mod placement;
mod probe;
mod process;
mod quota;
mod replicas;
mod requests;
mod route;
mod sandbox;
mod scheduler;
mod service;
mod unreachable;

pub(crate) use node::finding as of_node;
pub(crate) use requests::{is_slow, serves_badly};
pub(crate) use service::vacant;

use crate::Finding;
use crate::scene::{Scene, Workload};

type Find = for<'a> fn(&Workload<'a>, &Scene<'a>) -> Option<Finding>;

/// Why pods do not run, in the order of a pod's life. The first one that fits counts.
const OF_PODS: [Find; 18] = [
    node::find,
    admission::find,
    missing::find,
    claim::find,
    placement::find,
    scheduler::find,
    memory::find,
    sandbox::find,
    image::find,
    command::find,
    disk::evicted,
    dns::bypassed,
    database::find,
    process::find,
    probe::misconfigured,
    replicas::find,
    load::reported,
    cpu::reported,
];

/// Why requests do not arrive. These can come on top of a fault of the pods.
const OF_WIRING: [Find; 8] = [
    service::find,
    service::abandoned,
    address::find,
    route::find,
    route::mixed_up,
    network_policy::find,
    dns::failing,
    node_network::routing,
];

/// What a broken callee would explain better. The first one that fits counts.
const LIKELY: [Find; 13] = [
    database::unreachable,
    probe::kills,
    crash::find,
    probe::fails,
    crash::unready,
    memory::leak,
    change::of_callee,
    load::find,
    cpu::find,
    disk::busy,
    unreachable::find,
    requests::find,
    change::find,
];

/// What is wrong with a workload itself.
pub(crate) struct Own {
    /// No other workload can explain these.
    pub evident: Vec<Finding>,
    pub likely: Option<Finding>,
}

pub(crate) fn find<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Own {
    let first = |table: &[Find]| table.iter().find_map(|find| find(workload, scene));
    let state = |finding: Finding| match finding.workload.as_ref().is_none_or(|id| *id == workload.id) {
        true => finding.with(workload.pod_count()).with(workload.old_pods()),
        false => finding,
    };
    let wiring = OF_WIRING.iter().filter_map(|find| find(workload, scene));
    // Nothing shows that anybody uses such a setting.
    let (doubtful, wiring): (Vec<_>, Vec<_>) = wiring.partition(|one| one.unsure && one.evidence.is_empty());
    let evident = Vec::from_iter(first(&OF_PODS).map(state).into_iter().chain(wiring));
    let likely = evident.is_empty().then(|| first(&LIKELY)).flatten();
    // Only the time speaks for this change, so the workload must show harm. A failing probe is an early sign of it.
    let likely = likely.map(|one| {
        let is_early = !workload.is_harmed() && matches!(one.fault, crate::Fault::Probe { .. });
        let change = workload.recent_change().filter(|_| workload.is_harmed() || is_early);
        state(one.after(change).unsure_if(is_early))
    });
    Own { evident, likely: likely.or(doubtful.into_iter().next()) }
}

/// Describes a workload that is to blame for a caller's trouble, and has no finding of its own.
pub(crate) fn symptom(workload: &Workload<'_>) -> Option<Finding> {
    let (ready, wanted) = (workload.ready, workload.wanted);
    let down = workload.is_down().then(|| workload.finding(crate::Fault::Unready { ready, wanted }));
    down.or_else(|| requests::describe(workload))
}
