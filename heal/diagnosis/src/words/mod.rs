//! Turns a finding into English.

mod fault;
mod units;

use crate::{Change, ChangeKind, Evidence, Fault, Finding, Fix, Measure, Source};
use jiff::Timestamp;
use serde::Serialize;
use units::{bytes, count, duration, list, number, percent, seconds};

/// Plain text without markup. Only a private [`Line`] holds free text from a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// A few words, such as "Wrong probe port".
    pub title: String,
    pub what: String,
    /// When it began, and after which change.
    pub since: Option<String>,
    pub evidence: Vec<Line>,
    /// What a person has to do.
    pub advice: String,
    /// [`Finding::fix`] as a sentence.
    pub fix: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    pub text: String,
    pub is_private: bool,
}

impl Finding {
    pub fn explain(&self, now: Timestamp) -> Explanation {
        let (title, what, advice) = fault::describe(self);
        let line = |one: &Evidence| Line { text: evidence(one), is_private: one.is_private() };
        Explanation {
            title: title.into(),
            what,
            since: self.history(now),
            evidence: self.evidence.iter().map(line).collect(),
            advice,
            fix: self.fix.as_ref().map(fix),
        }
    }

    fn history(&self, now: Timestamp) -> Option<String> {
        let ago = |at: Timestamp| duration(now.duration_since(at));
        match (self.since, &self.change) {
            (None, None) => None,
            (Some(since), None) => Some(format!("It began {} ago.", ago(since))),
            (Some(since), Some(change)) if since.duration_since(change.at).as_secs() > 5 => {
                let before = duration(since.duration_since(change.at));
                Some(format!("It began {} ago. {} {before} before.", ago(since), self.deed(change)))
            }
            (_, Some(change)) => Some(format!("{} {} ago.", self.deed(change), ago(change.at))),
        }
    }

    fn deed(&self, change: &Change) -> String {
        let object = &change.object;
        let by = change.by.as_ref().map_or(String::new(), |by| format!(" by {by}"));
        match &change.kind {
            ChangeKind::Release { revision, image, .. } => {
                let image = image.as_ref().map_or(String::new(), |image| format!(" (image {image})"));
                match self.fault {
                    Fault::Image { .. } => format!("Release {revision} brought this image"),
                    _ if is_in_template(&self.fault) => format!("Release {revision}{image} brought this"),
                    _ => format!("Release {revision}{image} came"),
                }
            }
            ChangeKind::Edit => format!("{object} was changed{by}"),
            ChangeKind::Scale { from } => format!("{object} was scaled from {from} to zero{by}"),
            ChangeKind::Deletion => format!("{object} was deleted{by}"),
        }
    }
}

/// Whether a release is named because it has changed the faulty setting, and not for its time alone.
fn is_in_template(fault: &Fault) -> bool {
    use Fault::*;
    let is_placement = matches!(
        fault,
        NodeSelector { .. }
            | NodeAffinity { .. }
            | PodAffinity
            | PodAntiAffinity
            | TopologySpread
            | TooBig { .. }
            | HostPort { .. }
    );
    let is_setting = matches!(
        fault,
        Probe { .. }
            | Missing { .. }
            | MissingKey { .. }
            | PodSecurity { .. }
            | ResourceRule { .. }
            | Command { .. }
            | RunsAsRoot { .. }
            | Address { .. }
            | Dns { .. }
            | ServiceSelector { .. }
    );
    (is_placement || is_setting) && !fault.is_symptom()
}

fn fix(fix: &Fix) -> String {
    match fix {
        Fix::Rollback { workload, revision: Some(revision) } => {
            format!("Roll {workload} back to revision {revision}.")
        }
        Fix::Rollback { workload, .. } => format!("Roll {workload} back to its last healthy release."),
        Fix::Revert { object } => format!("Restore the previous version of {object}."),
        Fix::Scale { workload, replicas } => {
            format!("Scale {workload} back to {}.", count(*replicas, "replica"))
        }
    }
}

fn evidence(evidence: &Evidence) -> String {
    match evidence {
        Evidence::Pods { workload, ready, wanted } => {
            format!("{workload} has {ready} of {} ready.", count(*wanted, "pod"))
        }
        Evidence::Restarts { container, count: restarts, exit_code } => {
            let end = exit_code.map_or(String::new(), |code| format!(", last with exit code {code}"));
            format!("Container {container} has restarted {}{end}.", count(*restarts, "time"))
        }
        Evidence::OldPodsReady { pods } => {
            format!("The previous revision still has {} ready.", count(*pods, "pod"))
        }
        Evidence::Signal { workload, measure, normal, recent } => {
            let (name, show): (&str, fn(f64) -> String) = match measure {
                Measure::Requests => ("Requests", |value| format!("{} a second", number(value))),
                Measure::Errors => ("Failed requests", percent),
                Measure::Latency => ("Latency", seconds),
                Measure::Cpu => ("CPU", |value| format!("{} cores", number(value))),
                Measure::Throttled => ("CPU throttling", percent),
                Measure::Memory => ("Memory", bytes),
                Measure::DiskReads => ("Disk reads", |value| format!("{} a second", bytes(value))),
                Measure::DiskWrites => ("Disk writes", |value| format!("{} a second", bytes(value))),
                Measure::Retransmits => {
                    ("TCP retransmissions", |value| format!("{} a second", number(value)))
                }
            };
            let before = normal.map_or(String::new(), |normal| format!(", before {}", show(normal)));
            format!("{name} of {}: {}{before}.", workload.name, show(*recent))
        }
        Evidence::Calls { caller, callee } => format!("{caller} calls {callee}."),
        Evidence::Quote { source, object, text } => {
            let source = match source {
                Source::Event => "Event",
                Source::Log => "Log",
                Source::Status => "Status",
            };
            format!("{source} of {object}: {text}")
        }
    }
}

fn ports(ports: &[i32]) -> String {
    list(&Vec::from_iter(ports.iter().map(i32::to_string)))
}
