//! Finds the object of an alert from Prometheus.
//!
//! The labels of an alert have two sources. The series describes the object, and the scrape adds
//! the `namespace`, `pod` and `service` of the program that has reported it. For an application,
//! both are the same. An exporter reports on others, so its own labels must not count.

use super::fields::{LONGEST_NAME, truncate_bytes};
use super::labels::is_name;
use super::relay::{self, ReportsOn};
use cluster::links::{AUTOSCALER, BUDGET, SERVICE};
use model::Kind;
use model::event::{Event, NamedObject, Origin, Subject, label_values};
use std::collections::BTreeMap;
use std::net::IpAddr;
use text::secret::hide;

/// The label with the address of a scrape's target, and the kind of such a subject.
pub(crate) const INSTANCE: &str = "instance";

/// What an exporter reports on, if a series names no pod or other object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reports {
    Cluster,
    /// The node on which it runs.
    Node,
    /// The address in the label `instance`.
    Probe,
    /// The custom resource in the label `name`. Its other series are about itself.
    Resource,
    /// Another program, such as a database or a queue.
    Program,
}

/// Exporters that report on others, by a part of the name of their job or Service.
const EXPORTERS: [(&str, Reports); 9] = [
    ("kube-state-metrics", Reports::Cluster),
    ("kubelet", Reports::Node),
    ("cadvisor", Reports::Node),
    ("node-exporter", Reports::Node),
    ("windows-exporter", Reports::Node),
    ("node-problem-detector", Reports::Node),
    ("blackbox", Reports::Probe),
    ("argocd", Reports::Resource),
    ("cert-manager", Reports::Resource),
];

/// Labels with the name of the Service that Prometheus has scraped.
const SERVICES: [&str; 3] = ["service", "kubernetes_service_name", "kubernetes_name"];

/// Labels that name an object other than a workload, with its kind.
const OBJECTS: [(&str, &str); 5] = [
    ("horizontalpodautoscaler", AUTOSCALER),
    ("poddisruptionbudget", BUDGET),
    ("persistentvolumeclaim", "PersistentVolumeClaim"),
    ("persistentvolume", "PersistentVolume"),
    ("resourcequota", "ResourceQuota"),
];

/// Kubernetes keeps at least this many characters of a workload's name in the names of its pods.
const KEPT_IN_POD_NAMES: usize = 47;

struct AlertLabels<'a>(&'a BTreeMap<String, String>);

/// Removes the exporter from a subject, and adds the object that other labels name.
pub(super) fn refine(mut subject: Subject, labels: &BTreeMap<String, String>) -> Subject {
    let labels = AlertLabels(labels);
    let exporter = labels.exporter(&subject);
    let reports = exporter.map(|(_, reports)| reports);
    let is_exported = labels.is_exported();
    let is_own = |label: &str| match labels.name(&format!("exported_{label}")) {
        Some(_) => true,
        None => !is_exported && (labels.name(label).is_some() || !labels.is_scraped_elsewhere()),
    };
    let is_exporter =
        |pod: &str| exporter.is_some_and(|(name, reports)| reports == Reports::Program || pod.contains(name));
    let workload = subject.workload.as_ref().map(|workload| workload.name.as_str());
    let prefix = workload.map_or("", |name| &name[..name.len().min(KEPT_IN_POD_NAMES)]);
    // Only the series about a pod have its `uid`.
    subject.pod = subject.pod.take().filter(|pod| {
        is_own("pod") && pod.starts_with(prefix) && (!is_exporter(pod) || labels.get("uid").is_some())
    });
    let object = OBJECTS.iter().find_map(|(label, kind)| Some(NamedObject::new(kind, labels.name(label)?)));
    if subject.workload.is_some() || object.is_some() {
        if reports == Some(Reports::Cluster) && subject.pod.is_none() {
            subject.node = None;
        }
        subject.object = object.filter(|_| subject.workload.is_none());
        if subject.object.as_ref().is_some_and(|object| object.kind == Kind::PersistentVolume) {
            subject.namespace = None;
        }
        return subject;
    }
    let service = labels
        .name("exported_service")
        .or(labels.service().filter(|_| exporter.is_none()))
        .or(labels.name("workload"));
    let service = service.filter(|_| is_own("service")).map(|name| NamedObject::new(SERVICE, name));
    if subject.pod.is_some() || service.is_some() && (subject.namespace.is_some() || subject.node.is_none()) {
        return Subject { object: service, ..subject };
    }
    match reports {
        Some(Reports::Node) => {
            let named = labels.get(INSTANCE).map(host);
            let named = named.filter(|host| is_name(host) && host.parse::<IpAddr>().is_err());
            subject.node = subject.node.take().or(named.map(String::from));
            subject.namespace = None;
        }
        Some(Reports::Cluster) if subject.node.is_some() => subject.namespace = None,
        Some(Reports::Probe | Reports::Resource | Reports::Program) => subject.node = None,
        Some(Reports::Cluster) | None => {}
    }
    if subject.node.is_none() {
        let candidates: &[&str] = match reports {
            Some(Reports::Node | Reports::Probe) => &[INSTANCE],
            Some(Reports::Cluster | Reports::Resource) => &["ingress", "name"],
            Some(Reports::Program) => &["ingress", "target", "server", "name"],
            None => &["ingress", "name", INSTANCE],
        };
        subject.object = candidates.iter().find_map(|label| {
            Some(NamedObject::new(label, truncate_bytes(&hide(labels.get(label)?), LONGEST_NAME)))
        });
    }
    if reports == Some(Reports::Program) && subject.object.is_none() {
        // The address of the exporter changes with each of its pods.
        let named = labels.get(INSTANCE).filter(|instance| host(instance).parse::<IpAddr>().is_err());
        let object = |kind, name| NamedObject::new(kind, truncate_bytes(&hide(name), LONGEST_NAME));
        let job = || Some(object("target", labels.get("job")?));
        subject.object = named.map(|name| object(INSTANCE, name)).or_else(job);
    }
    subject
}

/// Whether the workload of an alert may only have reported a problem of something else. Exporters
/// with a pod of their own run as Deployments.
pub(crate) fn may_be_relayed(event: &Event) -> bool {
    let (labels, subject) = (AlertLabels(&event.labels), &event.subject);
    let (scrape, is_single) = labels.scrape(subject);
    event.origin == Origin::Alert
        && event.text("kind", None) == Kind::Deployment
        && label_values(&event.labels, "deployment").next().is_none()
        && !EXPORTERS.iter().any(|(name, _)| scrape.contains(name))
        && labels.source(subject, &scrape, is_single) == ReportsOn::Unclear
}

/// Returns the host of an address such as `10.0.0.12:9100` or `[fd00::1]:9100`.
pub(crate) fn host(instance: &str) -> &str {
    let with_port = instance.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    with_port.map_or(instance, |(host, _)| host).trim_matches(['[', ']'])
}

impl<'a> AlertLabels<'a> {
    fn get(&self, label: &str) -> Option<&'a str> {
        self.0.get(label).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn name(&self, label: &str) -> Option<&'a str> {
        self.get(label).filter(|value| is_name(value))
    }

    fn service(&self) -> Option<&'a str> {
        SERVICES.iter().find_map(|label| self.name(label))
    }

    /// Returns the exporter that has reported the alert's series. An alert without a single source,
    /// such as a count of failed scrapes, has none: it is about what its labels say.
    fn exporter(&self, subject: &Subject) -> Option<(&'static str, Reports)> {
        let (scrape, is_single) = self.scrape(subject);
        let known = |names: &str| EXPORTERS.into_iter().find(|(exporter, _)| names.contains(exporter));
        // A job that scrapes all annotated pods does not name the exporter.
        let has_no_scrape = scrape.trim().is_empty();
        let pod = self
            .get("kubernetes_pod_name")
            .filter(|_| subject.pod.as_deref() == self.get("kubernetes_pod_name"));
        let pod = pod.or(self.get("pod").filter(|_| has_no_scrape && subject.node.is_some()));
        match known(&scrape).or_else(|| known(pod?)) {
            Some((_, Reports::Resource)) if self.get("name").is_none() => None,
            Some(found) => is_single.then_some(found),
            None => (self.source(subject, &scrape, is_single) == ReportsOn::Others)
                .then_some(("", Reports::Program)),
        }
    }

    /// Judges the source of an alert whose pod or Service comes from the scrape, not from the series.
    fn source(&self, subject: &Subject, scrape: &str, is_single: bool) -> ReportsOn {
        let is_scraped = self.get("job").is_some() && self.get("uid").or(self.get("exported_pod")).is_none();
        match &subject.pod {
            // A sidecar has the pod of its program. Kubernetes may have cut the end off a long name.
            Some(pod) if is_scraped => {
                let is_cut =
                    |name: &&str| name.get(..KEPT_IN_POD_NAMES).is_some_and(|kept| pod.starts_with(kept));
                relay::judge(self.service().filter(is_cut).unwrap_or(pod), self.0)
            }
            None if is_single && self.service().is_some() => relay::judge(scrape, self.0),
            _ => ReportsOn::Itself,
        }
    }

    /// Returns the names of the scrape's job and Service, and whether the alert has a single source.
    fn scrape(&self, subject: &Subject) -> (String, bool) {
        let is_single = self.get(INSTANCE).or(self.get("endpoint")).is_some() || subject.node.is_some();
        (
            [self.get("job"), self.service()].map(Option::unwrap_or_default).join(" ").replace('_', "-"),
            is_single,
        )
    }

    /// Whether the Prometheus operator has scraped a program that reports on another namespace.
    /// Then only the labels with the prefix `exported_` describe the object.
    fn is_exported(&self) -> bool {
        let exported = self.get("exported_namespace");
        self.get("endpoint").is_some() && exported.is_some() && exported != self.get("namespace")
    }

    /// Like [`AlertLabels::is_exported`], for scrapes that add labels with the prefix `kubernetes_`.
    fn is_scraped_elsewhere(&self) -> bool {
        self.get("namespace").zip(self.get("kubernetes_namespace")).is_some_and(|(own, other)| own != other)
    }
}
