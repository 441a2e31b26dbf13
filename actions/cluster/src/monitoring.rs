//! Finds the Prometheus and the Alertmanager of a cluster among its Services.

use crate::objects::Selector;
use crate::views::core::Service;
use crate::views::{IntOrString, Listing, Pod, View};
use crate::{Cluster, Result, ServiceAddress};
use jiff::Timestamp;

/// A program: its names in its pods' labels, its port, and the path before its API.
type Program = (&'static [&'static str], i32, &'static str);

const METRICS: [Program; 4] = [
    (&["prometheus"], 9090, ""),
    (&["vmselect", "victoria-metrics-cluster"], 8481, "/select/0/prometheus"),
    (&["vmsingle", "victoria-metrics-single"], 8428, ""),
    (&["vmsingle"], 8429, ""),
];
const ALERTS: [Program; 1] = [(&["alertmanager", "vmalertmanager"], 9093, "")];
const NAME_LABELS: [&str; 2] = ["app.kubernetes.io/name", "app"];
/// Google's managed Prometheus has an Alertmanager's Service there, also if nobody uses it.
const PREINSTALLED: [&str; 2] = ["gmp-system", "gke-gmp-system"];

/// The best pods of a Service, from better to worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServicePods {
    Ready,
    /// Petrel cannot list them.
    Unknown,
    Unready,
    Missing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundService {
    pub address: ServiceAddress,
    /// The URL inside the cluster.
    pub url: String,
    pub pods: ServicePods,
    created_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Monitoring {
    pub prometheus: Option<FoundService>,
    pub alertmanager: Option<FoundService>,
}

impl Monitoring {
    /// Looks in all namespaces.
    pub async fn find(cluster: &Cluster) -> Result<Monitoring> {
        Monitoring::default().find_again(cluster, None).await
    }

    /// Looks in these namespaces, or else in all. Keeps a Service that has had ready pods for as
    /// long as it exists, so that an outage does not switch to a server with other data.
    pub async fn find_again(&self, cluster: &Cluster, namespaces: Option<&[String]>) -> Result<Monitoring> {
        let namespaces =
            namespaces.map_or(vec![None], |all| all.iter().map(|one| Some(one.as_str())).collect());
        let mut services = Vec::new();
        for namespace in namespaces {
            services.extend(cluster.views::<Service>(Listing::of(namespace)).await?.items);
        }
        Ok(Monitoring {
            prometheus: best(candidates(cluster, &services, &METRICS).await, self.prometheus.as_ref()),
            alertmanager: best(candidates(cluster, &services, &ALERTS).await, self.alertmanager.as_ref()),
        })
    }
}

async fn candidates(cluster: &Cluster, services: &[Service], programs: &[Program]) -> Vec<FoundService> {
    let mut all = Vec::new();
    for service in services {
        let Some(found) = served(service, programs) else { continue };
        all.push(FoundService { pods: pods_of(cluster, service).await, ..found });
    }
    all
}

async fn pods_of(cluster: &Cluster, service: &Service) -> ServicePods {
    let selector = Selector::of_service(service).map(|selector| selector.to_string());
    let listing = Listing { labels: selector.as_deref(), ..Listing::of(service.namespace()) };
    let Ok(pods) = cluster.views::<Pod>(listing).await else { return ServicePods::Unknown };
    let state = |pod: &Pod| match pod.is_ready() && !pod.is_terminating() {
        true => ServicePods::Ready,
        false => ServicePods::Unready,
    };
    pods.items.iter().map(state).min().unwrap_or(ServicePods::Missing)
}

/// Prefers ready pods, and then the oldest Service, because a cluster gets its own monitoring before
/// teams add theirs.
fn best(mut all: Vec<FoundService>, earlier: Option<&FoundService>) -> Option<FoundService> {
    let proven = earlier.filter(|earlier| earlier.pods == ServicePods::Ready);
    let kept = proven.filter(|earlier| all.iter().any(|one| one.url == earlier.url));
    all.retain(|one| one.pods != ServicePods::Missing || !PREINSTALLED.contains(&&*one.address.namespace));
    kept.cloned().or_else(|| all.into_iter().min_by_key(|one| (one.pods, one.created_at)))
}

/// Looks at the selector, because the name of a Service depends on the name of its Helm release.
fn served(service: &Service, programs: &[Program]) -> Option<FoundService> {
    let spec = service.spec.as_ref()?;
    let labels = NAME_LABELS.map(|label| spec.selector.as_ref()?.get(label).map(String::as_str));
    let (port, path) = programs.iter().find_map(|&(names, port, path)| {
        labels.iter().flatten().find(|name| names.contains(name))?;
        let mut ports = spec.ports.iter().flatten();
        Some((
            ports.find(|one| one.port == port || one.target_port == Some(IntOrString::Int(port)))?.port,
            path,
        ))
    })?;
    let url = format!("http://{}.{}.svc:{port}{path}", service.name(), service.namespace()?);
    let address = ServiceAddress::parse(&url).ok()?;
    Some(FoundService { address, url, pods: ServicePods::Unknown, created_at: service.created_at() })
}

#[cfg(test)]
mod tests {
    use super::ServicePods::{Missing, Ready, Unready};
    use super::*;
    use serde_json::{Value, json};

    fn service(namespace: &str, year: u32, [name, app]: [&str; 2], port: Value) -> Service {
        let created = format!("{year}-01-01T00:00:00Z");
        crate::views::typed(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "s", "namespace": namespace, "creationTimestamp": created},
            "spec": {"selector": {"app.kubernetes.io/name": name, "app": app}, "ports": [port]},
        }))
    }

    #[test]
    fn a_service_needs_the_right_pods_and_port() {
        let port = |number: u16| json!({"port": number, "targetPort": "http"});
        for (labels, port, programs, expected) in [
            (["prometheus", ""], json!({"port": 80, "targetPort": 9090}), &METRICS[..], Some("80")),
            (["prometheus", ""], port(10901), &METRICS[..], None),
            (["prometheus-adapter", ""], port(9090), &METRICS[..], None),
            (["vmselect", ""], port(8481), &METRICS[..], Some("8481/select/0/prometheus")),
            (
                ["victoria-metrics-cluster", "select"],
                port(8481),
                &METRICS[..],
                Some("8481/select/0/prometheus"),
            ),
            (["victoria-metrics-cluster", "vminsert"], port(8480), &METRICS[..], None),
            (["victoria-metrics-single", "server"], port(8428), &METRICS[..], Some("8428")),
            (["victoria-metrics-alert", "alertmanager"], port(9093), &ALERTS[..], Some("9093")),
        ] {
            let url = served(&service("m", 2025, labels, port), programs).map(|found| found.url);
            assert_eq!(url, expected.map(|end| format!("http://s.m.svc:{end}")), "{labels:?}");
        }
    }

    #[test]
    fn ready_pods_count_before_age_and_an_outage_changes_nothing() {
        let found = |namespace, year, pods| {
            let service = service(namespace, year, ["alertmanager", ""], json!({"port": 9093}));
            FoundService { pods, ..served(&service, &ALERTS).unwrap() }
        };
        let (team, own) = (found("team", 2026, Ready), |pods| found("own", 2025, pods));
        for (all, earlier, expected) in [
            (vec![team.clone(), own(Ready)], None, Some("own")),
            (vec![team.clone(), own(Unready)], None, Some("team")),
            (vec![team.clone(), own(Unready)], Some(own(Ready)), Some("own")),
            (vec![team.clone(), own(Unready)], Some(own(Unready)), Some("team")),
            (vec![team.clone()], Some(own(Ready)), Some("team")),
            (vec![own(Missing)], None, Some("own")),
            (vec![found("gmp-system", 2024, Missing)], None, None),
        ] {
            let chosen = best(all, earlier.as_ref()).map(|found| found.address.namespace);
            assert_eq!(chosen.as_deref(), expected);
        }
    }
}
