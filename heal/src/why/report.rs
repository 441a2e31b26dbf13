//! The answer to a question.

use super::Examined;
use diagnosis::{Evidence, Finding, Fix, Log, ObjectRef, Scope};
use jiff::Timestamp;
use model::Kind;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use text::mask::redact;

pub struct Report {
    pub scope: Scope,
    pub now: Timestamp,
    /// The likeliest cause comes first. Quotes have no secrets, but are private.
    pub findings: Vec<Finding>,
    /// The workloads of the scope, and those that they call.
    pub workloads: Vec<ObjectRef>,
    pub unread: BTreeSet<Unread>,
    /// The namespaces that the answer can name, and those whose logs it can quote.
    pub namespaces: BTreeSet<String>,
    pub logs_of: BTreeSet<String>,
    /// The most useful log of the workload in question, without secrets, if Petrel has read its end.
    pub log: Option<Log>,
}

/// Something that can hide a fault.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Unread {
    /// A kind in the plural, or `logs` or `metrics`.
    pub what: String,
    pub why: Obstacle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    Forbidden,
    NoAnswer,
    TooMany,
    NoPrometheus,
    NoHistory,
    NotInFile,
}

impl Unread {
    pub fn new(what: &str, why: Obstacle) -> Unread {
        Unread { what: what.into(), why }
    }
}

impl Report {
    pub fn of(snapshot: &Examined, unread: BTreeSet<Unread>) -> Report {
        let mut findings = snapshot.findings().to_vec();
        for evidence in findings.iter_mut().flat_map(|finding| &mut finding.evidence) {
            if let Evidence::Quote { text, .. } = evidence {
                *text = redact(text);
            }
        }
        let workloads = snapshot.reach().workloads.clone();
        let named = findings.iter().flat_map(|one| one.affected.iter().chain([&one.object]));
        let namespaces = named.chain(&workloads).map(|object| object.namespace.clone());
        Report {
            scope: snapshot.scope.clone(),
            now: snapshot.now,
            namespaces: namespaces.filter(|name| !name.is_empty()).collect(),
            logs_of: snapshot.logs.iter().map(|log| log.source.namespace.clone()).collect(),
            log: None,
            findings,
            workloads,
            unread,
        }
    }

    /// Returns `Deployment checkout` or `namespace shop`.
    pub fn subject(&self) -> String {
        match &self.scope {
            Scope::Namespace(name) => format!("namespace {name}"),
            Scope::Workload(workload) => workload.to_string(),
        }
    }

    /// Whether Petrel has not seen all pods. No finding is then no sign of health.
    pub fn lacks_pods(&self) -> bool {
        self.unread.iter().any(|unread| unread.what == "pods")
    }

    /// Returns one line, such as `2 faults in namespace shop`.
    pub fn headline(&self) -> String {
        let subject = self.subject();
        match (self.findings.len(), &self.scope) {
            (0, _) if self.lacks_pods() => format!("Cannot tell whether {subject} has a fault"),
            (0, Scope::Namespace(_)) if self.workloads.is_empty() => format!("No workloads in {subject}"),
            (0, _) => format!("No fault found in {subject}"),
            (1, Scope::Namespace(_)) => format!("1 fault in {subject}"),
            (1, Scope::Workload(_)) => format!("1 fault affects {subject}"),
            (many, Scope::Namespace(_)) => format!("{many} faults in {subject}"),
            (many, Scope::Workload(_)) => format!("{many} faults affect {subject}"),
        }
    }

    /// Says how much an answer without findings has covered.
    pub fn coverage(&self) -> String {
        match (&self.scope, self.workloads.len()) {
            _ if self.lacks_pods() => {
                "Most faults show only in the pods, which Petrel could not read.".into()
            }
            (Scope::Workload(node), _) if node.namespace.is_empty() => {
                "Petrel checked its conditions.".into()
            }
            (Scope::Workload(service), count) if service.kind == Kind::Service => match count {
                0 => "Petrel saw no workload behind it.".into(),
                1 => "Petrel checked it, and the workload behind it.".into(),
                many => format!("Petrel checked it, and {many} workloads that its requests reach."),
            },
            (Scope::Namespace(_), 0) => "Name another namespace, as in ns/shop.".into(),
            (Scope::Namespace(_), 1) => "Petrel checked 1 workload.".into(),
            (Scope::Namespace(_), many) => format!("Petrel checked {many} workloads."),
            (Scope::Workload(_), 0 | 1) => {
                "Petrel checked it, and saw no other workload that it calls.".into()
            }
            (Scope::Workload(_), 2) => "Petrel checked it, and 1 workload that it calls.".into(),
            (Scope::Workload(_), many) => {
                format!("Petrel checked it, and {} workloads that it calls.", many - 1)
            }
        }
    }

    /// Says what Petrel could not check, such as `logs and nodes (no permission)`.
    pub fn gaps(&self) -> Option<String> {
        let mut by_reason: BTreeMap<Obstacle, Vec<&str>> = BTreeMap::new();
        for unread in &self.unread {
            by_reason.entry(unread.why).or_default().push(&unread.what);
        }
        let words = |(why, what): (Obstacle, Vec<&str>)| {
            let why = match why {
                Obstacle::Forbidden => "no permission",
                Obstacle::NoAnswer => "no answer",
                Obstacle::TooMany => "too many to read all",
                Obstacle::NoPrometheus => "no Prometheus found",
                Obstacle::NoHistory => "no earlier requests to compare with",
                Obstacle::NotInFile => "not in the file",
            };
            format!("{} ({why})", cluster::objects::listed(&what, " and "))
        };
        (!by_reason.is_empty()).then(|| Vec::from_iter(by_reason.into_iter().map(words)).join("; "))
    }

    /// Names an object, with its namespace if that is not the one of the question.
    pub fn name(&self, object: &ObjectRef) -> String {
        let own = match &self.scope {
            Scope::Namespace(name) => name,
            Scope::Workload(workload) => &workload.namespace,
        };
        match object.namespace.as_str() {
            other if !other.is_empty() && other != own => format!("{object} in {other}"),
            _ => object.to_string(),
        }
    }

    /// Names the other workloads that suffer from a fault.
    pub fn affected(&self, finding: &Finding) -> Option<String> {
        const NAMED: usize = 6;
        let mut names = Vec::from_iter(finding.affected.iter().take(NAMED).map(|one| self.name(one)));
        names.extend(
            (finding.affected.len() > NAMED).then(|| format!("{} more", finding.affected.len() - NAMED)),
        );
        (!names.is_empty()).then(|| cluster::objects::listed(&names, " and "))
    }

    /// Returns the object of a fix as people type it, such as `deployment/web`, and its namespace.
    /// Returns `None` if a file has given it a name that a shell would interpret.
    pub fn typed(fix: &Fix) -> Option<(String, String)> {
        let (Fix::Rollback { workload: object, .. }
        | Fix::Scale { workload: object, .. }
        | Fix::Revert { object }) = fix;
        let is_plain = [&object.kind, &object.namespace, &object.name]
            .into_iter()
            .all(|part| crate::rules::is_word(part));
        is_plain
            .then(|| (format!("{}/{}", object.kind.to_lowercase(), object.name), object.namespace.clone()))
    }
}
