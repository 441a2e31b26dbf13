//! The state of one container of a pod.

use super::Pod;
use crate::views::View;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{self, ContainerStateTerminated, ContainerStatus};

/// Reasons of waiting containers that usually last until somebody changes something.
const STUCK: [&str; 6] = [
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];

const CRASH_LOOP: &str = "CrashLoopBackOff";
/// The kubelet starts a container again at once if it has not crashed for this long.
const BACK_OFF_ENDS: SignedDuration = SignedDuration::from_mins(10);

#[derive(Clone, Copy)]
pub struct Container<'a> {
    pub pod: &'a Pod,
    pub status: &'a ContainerStatus,
    /// True for an init container, which can also be a sidecar.
    pub is_init: bool,
}

impl<'a> Container<'a> {
    pub fn name(self) -> &'a str {
        &self.status.name
    }

    pub fn spec(self) -> Option<&'a v1::Container> {
        let mut specs = self.pod.spec.containers.iter().chain(self.pod.spec.init_containers.iter().flatten());
        specs.find(|spec| spec.name == self.name())
    }

    /// Returns true for the main containers and the sidecars, which run as long as their pod.
    pub fn keeps_running(self) -> bool {
        !self.is_init || self.spec().is_some_and(super::spec::is_sidecar)
    }

    pub fn is_ready(self) -> bool {
        self.status.ready
    }

    pub fn restarts(self) -> u64 {
        self.status.restart_count.try_into().unwrap_or(0)
    }

    pub fn is_running(self) -> bool {
        self.status.state.as_ref().is_some_and(|state| state.running.is_some())
    }

    pub fn running_since(self) -> Option<Timestamp> {
        Some(self.status.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0)
    }

    pub fn waiting_reason(self) -> Option<&'a str> {
        self.status.state.as_ref()?.waiting.as_ref()?.reason.as_deref()
    }

    /// Returns why the container crash-loops or cannot start, such as `CrashLoopBackOff`.
    pub fn trouble(self) -> Option<&'a str> {
        let stuck = self.waiting_reason().filter(|reason| STUCK.contains(reason));
        stuck.or(self.is_in_crash_loop().then_some(CRASH_LOOP))
    }

    /// Returns true if the container waits for its next start after repeated crashes. A kubelet can
    /// show the last end instead of `CrashLoopBackOff` for most of that time.
    pub fn is_in_crash_loop(self) -> bool {
        let Some(end) = self.end() else { return self.waiting_reason() == Some(CRASH_LOOP) };
        let restarts_always = matches!(self.pod.spec.restart_policy.as_deref(), None | Some("Always"));
        let starts_again = end.exit_code != 0 || self.keeps_running() && restarts_always;
        let ends = self.ended_at().zip(self.last_ended_at());
        let is_repeated = self.restarts() > 0
            && ends.is_none_or(|(last, before)| last.duration_since(before) < BACK_OFF_ENDS);
        starts_again && is_repeated && self.pod.is_live() && !self.pod.is_terminating()
    }

    /// Returns how the current run has ended.
    pub fn end(self) -> Option<&'a ContainerStateTerminated> {
        self.status.state.as_ref()?.terminated.as_ref()
    }

    pub fn exit_code(self) -> Option<i32> {
        Some(self.end()?.exit_code)
    }

    pub fn ended_at(self) -> Option<Timestamp> {
        Some(self.end()?.finished_at.as_ref()?.0)
    }

    /// Returns how the run before the last restart has ended.
    pub fn last_end(self) -> Option<&'a ContainerStateTerminated> {
        self.status.last_state.as_ref()?.terminated.as_ref()
    }

    pub fn last_ended_at(self) -> Option<Timestamp> {
        Some(self.last_end()?.finished_at.as_ref()?.0)
    }
}
