//! Tells causes from symptoms.

use crate::blame::{Service, rank};
use crate::faults::{self, Own};
use crate::scene::{LATELY, Scene, Workload};
use crate::{Delay, Evidence, Fault, Finding, Measure, NodeTrouble, Scope};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A callee must cause at least this share of a problem.
const MOST: f64 = 0.5;
const SOME: f64 = 0.1;

type Found = BTreeMap<usize, Own>;

pub(crate) fn conclude(scene: &Scene<'_>) -> Vec<Finding> {
    if let Scope::Workload(id) = &scene.snapshot.scope
        && let Some(node) = scene.snapshot.objects.nodes.get(id)
    {
        return Vec::from_iter(
            faults::of_node(node).filter(|one| one.fault != Fault::Node { trouble: NodeTrouble::Drained }),
        );
    }
    if let Scope::Workload(id) = &scene.snapshot.scope
        && scene.in_scope().next().is_none()
    {
        let callers = scene.workloads.iter().filter(|one| one.addresses.iter().any(|to| to.service == *id));
        let affected = callers.filter(|one| one.has_pods()).map(|one| one.id.clone()).collect();
        return Vec::from_iter(faults::vacant(scene, id).map(|finding| Finding { affected, ..finding }));
    }
    let found: Found =
        scene.relevant().into_iter().map(|one| (one.position, faults::find(one, scene))).collect();
    let mut findings: Vec<Finding> = Vec::new();
    for workload in scene.in_scope() {
        for mut finding in explain(workload, scene, &found) {
            if finding.workload.as_ref() != Some(&workload.id) {
                finding.affected.push(workload.id.clone());
            }
            merge(&mut findings, finding);
        }
    }
    let slowdown = |one: &Finding| if let Fault::Slow { times, .. } = one.fault { times } else { 0.0 };
    // A delay is in the time of every caller too. So it is the greatest share of the time at its source.
    findings.sort_by(|a, b| {
        order(a)
            .cmp(&order(b))
            .then(slowdown(b).total_cmp(&slowdown(a)))
            .then(b.affected.len().cmp(&a.affected.len()))
    });
    let is_timed =
        |at: &usize| scene.workloads[*at].signals().is_some_and(|signals| signals.latency.level().is_some());
    // A slow workload whose calls are unknown may be waiting for the slowest one.
    let waits = |one: &Finding| {
        matches!(one.fault, Fault::Slow { place: Delay::Outside, .. })
            && scene.workloads.iter().any(|it| it.id == one.object && !it.callees.iter().any(is_timed))
    };
    if let Some(first) = findings.iter().position(|one| slowdown(one) > 0.0) {
        let others = Vec::from_iter(findings.extract_if(first + 1.., |one| waits(one)));
        findings[first]
            .affected
            .extend(others.into_iter().flat_map(|one| one.affected.into_iter().chain([one.object])));
    }
    findings
}

fn order(finding: &Finding) -> impl Ord {
    let vagueness = match finding.fault {
        Fault::Node { trouble: NodeTrouble::SlowNetwork | NodeTrouble::PacketLoss } => 1,
        Fault::Errors { .. } | Fault::Load { .. } => 5,
        Fault::Release { .. } | Fault::Configuration { .. } => 4,
        Fault::Slow { .. } => 3,
        _ if finding.fault.is_symptom() => 2,
        _ => 1,
    };
    let reach = if vagueness == 1 { finding.affected.len() } else { 0 };
    (vagueness, finding.unsure, Reverse(reach))
}

fn merge(findings: &mut Vec<Finding>, new: Finding) {
    let is_same = |old: &&mut Finding| {
        let is_shared = old.workload != Some(old.object.clone())
            && matches!(old.fault, Fault::Quota { .. } | Fault::Node { .. });
        old.object == new.object
            && (old.fault == new.fault || is_shared && old.fault.name() == new.fault.name())
    };
    let Some(old) = findings.iter_mut().find(is_same) else { return findings.push(new) };
    let affected = BTreeSet::from_iter(old.affected.drain(..).chain(new.affected).chain(new.workload));
    old.affected = affected.into_iter().filter(|one| Some(one) != old.workload.as_ref()).collect();
    old.unsure &= new.unsure;
}

fn explain(workload: &Workload<'_>, scene: &Scene<'_>, found: &Found) -> Vec<Finding> {
    let own = &found[&workload.position];
    if !own.evident.is_empty() {
        return own.evident.clone();
    }
    let Some(callee) = broken_callee(workload, scene, found).or_else(|| slow_callee(workload, scene)) else {
        // A question about a caller also deserves a doubt about the Service that it calls.
        let of_callees = workload
            .callees
            .iter()
            .filter(|_| workload.is_subject())
            .filter_map(|at| found[at].likely.as_ref());
        let doubt = of_callees.filter(|one| one.object.kind == "Service");
        return Vec::from_iter(own.likely.iter().chain(doubt).next().cloned());
    };
    let theirs = &found[&callee.position];
    let finding =
        theirs.evident.first().cloned().or(theirs.likely.clone()).or_else(|| faults::symptom(callee));
    let call = workload.callees.contains(&callee.position) && workload.is_subject();
    let call = call.then(|| Evidence::Calls { caller: workload.id.clone(), callee: callee.id.clone() });
    // A callee that is only starting explains the trouble of a caller, and is none by itself.
    let is_news = !theirs.evident.is_empty() || theirs.likely.is_some() || workload.has_problem();
    Vec::from_iter(finding.filter(|_| is_news).map(|finding| finding.with(call)))
}

/// Returns a callee that is down or cut off. A workload in between must show trouble too.
fn broken_callee<'s, 'a>(
    workload: &Workload<'a>,
    scene: &'s Scene<'a>,
    found: &Found,
) -> Option<&'s Workload<'a>> {
    let evident = |one: &Workload<'_>| found.get(&one.position).and_then(|own| own.evident.first());
    let is_broken = |one: &Workload<'_>| {
        let since = evident(one).and_then(|finding| finding.since).or(one.trouble_since());
        let is_old = workload.has_problem()
            && since.is_some_and(|since| workload.began().duration_since(since) >= LATELY);
        let is_named = workload
            .complaints
            .iter()
            .filter_map(|it| it.service)
            .any(|service| scene.behind(service).any(|it| it.position == one.position));
        (one.is_down() || evident(one).is_some_and(|finding| cuts_off(&finding.fault)))
            && (!is_old || is_named)
    };
    let passes_on = |one: &Workload<'_>| {
        let has_errors = one.signals().is_some_and(|signals| signals.risen().is_some());
        one.position == workload.position
            || is_broken(one)
            || has_errors
            || one.complaints.iter().any(|it| it.sign.is_connection())
    };
    let mut services = graph(scene, |one| if passes_on(one) { 1.0 } else { 0.0 });
    // Nothing behind a workload explains its own evident fault.
    scene
        .workloads
        .iter()
        .filter(|one| evident(one).is_some())
        .for_each(|one| services[one.position].calls.clear());
    let ranked = rank(&services, workload.position).into_iter().filter(|(_, share)| *share > 0.0);
    // Two workloads that call each other must not both wait for the other's repair.
    let candidates = ranked.filter(|(at, _)| !reaches(&services, *at, workload.position));
    candidates.map(|(at, _)| &scene.workloads[at]).find(|one| is_broken(one))
}

/// Whether callers suffer, although the pods are ready.
fn cuts_off(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::ZeroReplicas
            | Fault::Deleted
            | Fault::ServiceSelector { .. }
            | Fault::ServicePort { .. }
            | Fault::ServiceProtocol { .. }
            | Fault::Address { .. }
            | Fault::Dns { .. }
            | Fault::Database { .. }
            | Fault::NetworkPolicy { .. }
            | Fault::Node { trouble: NodeTrouble::ServiceRouting }
    )
}

/// Returns the callee that causes most of a workload's unusual errors or latency.
fn slow_callee<'s, 'a>(workload: &Workload<'a>, scene: &'s Scene<'a>) -> Option<&'s Workload<'a>> {
    let signals = workload.signals().filter(|_| faults::serves_badly(workload))?;
    let mut measures = [Measure::Errors, Measure::Latency].into_iter().filter(|one| signals.has_risen(*one));
    measures.find_map(|measure| {
        let services = graph(scene, |one| one.signals().map_or(0.0, |signals| signals.excess(measure)));
        // Percentiles hide much of the time that many short calls add up to. So a clear delay needs a smaller share.
        let is_enough = |callee: &Workload<'_>, share: f64| {
            share >= MOST || measure == Measure::Latency && share >= SOME && faults::is_slow(callee)
        };
        let ranked = rank(&services, workload.position)
            .into_iter()
            .filter(|(at, _)| !reaches(&services, *at, workload.position));
        let (callee, _) = ranked
            .map(|(at, share)| (&scene.workloads[at], share))
            .find(|(callee, share)| is_enough(callee, *share))?;
        callee.signals()?.has_risen(measure).then_some(callee)
    })
}

fn graph(scene: &Scene<'_>, excess: impl Fn(&Workload<'_>) -> f64) -> Vec<Service> {
    scene
        .workloads
        .iter()
        .map(|one| Service { excess: excess(one), calls: Vec::from_iter(one.callees.clone()) })
        .collect()
}

/// Whether `start` is `goal`, or calls it through services with trouble.
fn reaches(services: &[Service], start: usize, goal: usize) -> bool {
    let (mut seen, mut next) = (vec![false; services.len()], vec![start]);
    while let Some(at) = next.pop() {
        if !std::mem::replace(&mut seen[at], true) && services[at].excess > 0.0 {
            next.extend(&services[at].calls);
        }
    }
    seen[goal]
}
