//! A probe fails, because it is wrong or because the container is not healthy.

use crate::parse::{between, has_any};
use crate::scene::{self, PodExt, Run, Scene, Workload, pod};
use crate::snapshot::Event;
use crate::{Fault, Finding, ProbeKind, ProbeProblem};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{Container, PodSpec, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use std::collections::BTreeSet;

const KINDS: [ProbeKind; 3] = [ProbeKind::Startup, ProbeKind::Liveness, ProbeKind::Readiness];
const NO_CONNECTION: [&str; 3] = ["connection refused", "failed to connect service", "dial tcp"];
const NO_ANSWER: [&str; 4] = ["Client.Timeout", "deadline exceeded", "did not complete within", "timed out"];
const OTHER_PROTOCOL: [&str; 5] = [
    "malformed HTTP",
    "server gave HTTP response to HTTPS client",
    "does not look like a TLS handshake",
    "does not implement the grpc health protocol",
    "error reading server preface",
];
/// Istio sends the probes of a pod to its sidecar.
const SIDECAR_PORT: i32 = 15020;
/// Most programs start within this many seconds, so a later kill can have another reason.
const SHORT_START: i32 = 30;

/// A probe that keeps a container unready, or kills it.
struct Failure<'a> {
    run: Run<'a>,
    container: &'a Container,
    kind: ProbeKind,
    probe: &'a Probe,
    /// Newest first.
    events: Vec<&'a Event>,
}

pub(super) fn misconfigured<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    failures(workload, scene).into_iter().find_map(|failure| {
        let release = workload.release_of(|spec: &PodSpec| {
            let own = pod::containers(spec).find(|one| one.name == failure.run.name());
            own.map(|one| {
                (probe_of(one, failure.kind).cloned(), one.ports.clone(), one.startup_probe.is_some())
            })
        });
        let (problem, is_sure) = failure.mistake(workload)?;
        // Unless the probe is new, the container can just as well be broken.
        let is_likely = is_sure
            || release.is_some()
            || workload.recent_change().is_none() && workload.complaints.iter().all(|one| !one.is_fatal);
        is_likely.then(|| {
            failure.finding(workload, problem).unsure_if(!is_sure && release.is_none()).after(release)
        })
    })
}

pub(super) fn kills<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    let failure = failures(workload, scene)
        .into_iter()
        .find(|one| one.kind != ProbeKind::Readiness && one.run.end().is_some())?;
    Some(failure.finding(workload, failure.symptom()).with(workload.last_words(failure.run)))
}

pub(super) fn fails<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Option<Finding> {
    // A container that only refuses connections may still be starting.
    let is_lasting = |one: &Failure<'_>| {
        !one.events.is_empty()
            && (workload.keeps_waiting(one.run.pod) || workload.has_problem() || one.has_lasted(workload))
    };
    let failure = failures(workload, scene).into_iter().find(is_lasting)?;
    Some(failure.finding(workload, failure.symptom()).with(workload.last_words(failure.run)))
}

fn failures<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Vec<Failure<'a>> {
    let mut found = Vec::new();
    for (run, kind) in KINDS.into_iter().flat_map(|kind| workload.runs().map(move |run| (run, kind))) {
        let is_rewritten = probe_of(run.spec, kind)
            .and_then(port)
            .is_some_and(|port| port == IntOrString::Int(SIDECAR_PORT));
        let original = pod::containers(workload.spec).find(|one| is_rewritten && one.name == run.name());
        let container = original.unwrap_or(run.spec);
        let Some(probe) = probe_of(container, kind) else { continue };
        let own = || {
            scene
                .pod_events(run.pod)
                .filter(|event| event.container.as_deref().is_none_or(|name| name == run.name()))
        };
        let events =
            Vec::from_iter(own().filter(|event| event.message.starts_with(&format!("{kind:?} probe "))));
        let failed_for = run
            .running_since()
            .filter(|_| !run.status.ready)
            .map(|at| workload.now().duration_since(at).as_secs());
        let is_overdue = failed_for.is_some_and(|seconds| seconds > i64::from(allowed_seconds(probe)));
        let is_active = match kind {
            ProbeKind::Readiness => {
                is_overdue && (run.status.started != Some(false) || container.startup_probe.is_none())
            }
            _ => {
                let kill =
                    format!("Container {} failed {} probe", run.name(), format!("{kind:?}").to_lowercase());
                let is_near = |event: &Event| {
                    run.ended_at()
                        .is_some_and(|at| at.duration_since(event.last) < SignedDuration::from_mins(10))
                };
                let by_signal = run.end().is_some_and(|end| matches!(end.exit_code, 137 | 143));
                let was_killed = own().any(|event| event.message.starts_with(&kill) && is_near(event))
                    || by_signal && events.iter().any(|one| is_near(one));
                let fails_again = events.first().zip(run.running_since()).is_some_and(|(event, start)| {
                    event.last > start
                        && workload.now().duration_since(event.last) < SignedDuration::from_mins(1)
                });
                // It may have been lucky this time.
                let is_repeated = own().any(|event| {
                    event.message.starts_with(&kill)
                        && event.count > 1
                        && workload.now().duration_since(event.last) < SignedDuration::from_mins(10)
                });
                was_killed && (run.is_failing(workload.now()) || fails_again || is_repeated)
            }
        };
        found.extend(is_active.then_some(Failure { run, container, kind, probe, events }));
    }
    found
}

impl Failure<'_> {
    fn finding(&self, workload: &Workload<'_>, problem: ProbeProblem) -> Finding {
        let finding =
            workload.finding(Fault::Probe { container: self.run.name().into(), probe: self.kind, problem });
        let first =
            self.events.iter().map(|event| event.first).min().filter(|_| self.kind != ProbeKind::Readiness);
        finding.since(first).with(self.events.first().map(|event| event.quote())).with(self.run.restarts())
    }

    fn says(&self, phrases: &[&str]) -> bool {
        self.events.iter().any(|event| has_any(&event.message, phrases))
    }

    fn status(&self) -> Option<u16> {
        between(&self.events.first()?.message, "statuscode: ", "\n")?.trim().parse().ok()
    }

    /// Whether the container answers that it is not healthy, and has done so for a minute.
    fn has_lasted(&self, workload: &Workload<'_>) -> bool {
        let is_answer = |event: &&&Event| !has_any(&event.message, &NO_CONNECTION);
        self.events
            .iter()
            .filter(is_answer)
            .any(|event| workload.now().duration_since(event.first) > SignedDuration::from_mins(1))
    }

    fn symptom(&self) -> ProbeProblem {
        match self.events.first().map(|event| event.message.as_str()) {
            Some(text) if has_any(text, &NO_ANSWER) && !has_any(text, &NO_CONNECTION) => {
                ProbeProblem::Timeout { seconds: self.probe.timeout_seconds.unwrap_or(1) }
            }
            _ => ProbeProblem::Fails { status: self.status() },
        }
    }

    /// Returns what is wrong with the probe, and whether that is certain.
    fn mistake(&self, workload: &Workload<'_>) -> Option<(ProbeProblem, bool)> {
        if self.probe.exec.is_some()
            && self.says(&["executable file not found", "exec failed: unable to start container process"])
        {
            return Some((ProbeProblem::Command, true));
        }
        let too_early = || {
            self.too_early().map(|seconds| {
                (ProbeProblem::TooEarly { allows_seconds: seconds }, seconds < SHORT_START / 3)
            })
        };
        let Some(asked) = port(self.probe) else { return too_early() };
        let (asks, listens) = (text(&asked), self.listens(workload));
        let Some(number) = self.number(&asked) else {
            return Some((ProbeProblem::Port { asks, listens }, true));
        };
        let siblings = || {
            KINDS
                .into_iter()
                .filter(|kind| *kind != self.kind)
                .filter_map(|kind| probe_of(self.container, kind))
        };
        let is_here = |probe: &&Probe| port(probe).and_then(|port| self.number(&port)) == Some(number);
        let has_connected = self.events.iter().any(|event| !has_any(&event.message, &NO_CONNECTION));
        let may_listen = listens.is_empty()
            || listens.contains(&number)
            || pod::mentions_port(self.container, number)
            || workload.logs_listening_on(number);
        if !may_listen && !has_connected {
            let is_confirmed = siblings().any(|probe| !is_here(&probe))
                || listens.iter().any(|port| workload.logs_listening_on(*port));
            return Some((ProbeProblem::Port { asks, listens }, is_confirmed));
        }
        let speaks = speaks(self.probe);
        let is_grpc_port = siblings().filter(is_here).any(|probe| probe.grpc.is_some())
            || self.is_named_grpc(workload, number);
        let is_http_port = siblings().filter(is_here).any(|probe| probe.http_get.is_some());
        let is_rejected =
            self.says(&["EOF", "connection reset"]) || self.status().is_some_and(|status| status < 500);
        if self.says(&OTHER_PROTOCOL)
            || is_grpc_port && speaks.starts_with("HTTP") && is_rejected
            || is_http_port && speaks == "gRPC" && self.run.status.ready
        {
            return Some((ProbeProblem::Protocol { speaks: speaks.into(), port: asks }, true));
        }
        if self.status() == Some(404) {
            return Some((ProbeProblem::Path { port: asks }, false));
        }
        too_early()
    }

    /// Returns the seconds that the probe allows, if it has killed the container as soon as they were over.
    fn too_early(&self) -> Option<i32> {
        let guards_start = self.kind == ProbeKind::Startup
            || self.kind == ProbeKind::Liveness && self.container.startup_probe.is_none();
        let allowed = allowed_seconds(self.probe);
        let grace = self.run.pod.spec().termination_grace_period_seconds.unwrap_or(30);
        let is_first_chance = self.run.last_duration()?.as_secs()
            <= i64::from(allowed).saturating_add(grace).saturating_add(10);
        let is_silent = self.says(&NO_CONNECTION)
            || allowed < SHORT_START / 3 && (self.probe.exec.is_some() || self.says(&NO_ANSWER));
        (guards_start && is_first_chance && is_silent).then_some(allowed)
    }

    fn number(&self, port: &IntOrString) -> Option<i32> {
        match port {
            IntOrString::Int(number) => Some(*number),
            IntOrString::String(name) => {
                let named =
                    self.container.ports.iter().flatten().find(|port| port.name.as_ref() == Some(name));
                named.map(|port| port.container_port).or(name.parse().ok())
            }
        }
    }

    /// Returns the ports that the container declares, or else those of its other probes and its Services.
    fn listens(&self, workload: &Workload<'_>) -> Vec<i32> {
        let mut ports =
            BTreeSet::from_iter(self.container.ports.iter().flatten().map(|port| port.container_port));
        if ports.is_empty() {
            let others = KINDS
                .into_iter()
                .filter(|kind| *kind != self.kind)
                .filter_map(|kind| port(probe_of(self.container, kind)?));
            ports.extend(others.filter_map(|port| self.number(&port)));
            let is_alone = workload.spec.containers.len() == 1;
            ports.extend(self.service_ports(workload).filter(|_| is_alone).map(|(number, _)| number));
        }
        ports.into_iter().collect()
    }

    fn service_ports<'w>(
        &self,
        workload: &'w Workload<'_>,
    ) -> impl Iterator<Item = (i32, Option<&'w String>)> {
        let ports =
            workload.services.iter().flat_map(|id| scene::ports(&workload.snapshot.objects.services[*id]));
        ports.filter_map(|port| {
            let number = port.target_port.as_ref().map_or(Some(port.port), |target| self.number(target))?;
            Some((number, port.app_protocol.as_ref().or(port.name.as_ref())))
        })
    }

    fn is_named_grpc(&self, workload: &Workload<'_>, number: i32) -> bool {
        let own = self.container.ports.iter().flatten().map(|port| (port.container_port, port.name.as_ref()));
        let is_grpc = |(port, name): (i32, Option<&String>)| {
            port == number && name.is_some_and(|name| name.starts_with("grpc"))
        };
        own.into_iter().any(is_grpc) || self.service_ports(workload).any(is_grpc)
    }
}

fn probe_of(container: &Container, kind: ProbeKind) -> Option<&Probe> {
    match kind {
        ProbeKind::Startup => container.startup_probe.as_ref(),
        ProbeKind::Liveness => container.liveness_probe.as_ref(),
        ProbeKind::Readiness => container.readiness_probe.as_ref(),
    }
}

/// Returns the ports that the probes of a container ask by number.
pub(super) fn probed_ports(container: &Container) -> impl Iterator<Item = i32> {
    KINDS.into_iter().filter_map(|kind| match port(probe_of(container, kind)?)? {
        IntOrString::Int(number) => Some(number),
        IntOrString::String(name) => container
            .ports
            .iter()
            .flatten()
            .find(|port| port.name == Some(name.clone()))
            .map(|port| port.container_port),
    })
}

fn port(probe: &Probe) -> Option<IntOrString> {
    let port =
        probe.http_get.as_ref().map(|http| &http.port).or(probe.tcp_socket.as_ref().map(|tcp| &tcp.port));
    port.cloned().or(probe.grpc.as_ref().map(|grpc| IntOrString::Int(grpc.port)))
}

pub(super) fn text(port: &IntOrString) -> String {
    match port {
        IntOrString::Int(number) => number.to_string(),
        IntOrString::String(name) => name.clone(),
    }
}

fn speaks(probe: &Probe) -> &'static str {
    match &probe.http_get {
        Some(http) if http.scheme.as_deref() == Some("HTTPS") => "HTTPS",
        Some(_) => "HTTP",
        None if probe.grpc.is_some() => "gRPC",
        None => "TCP",
    }
}

fn allowed_seconds(probe: &Probe) -> i32 {
    let tries = probe.period_seconds.unwrap_or(10).saturating_mul(probe.failure_threshold.unwrap_or(3));
    probe.initial_delay_seconds.unwrap_or(0).saturating_add(tries)
}
