//! The metrics with which meshes, libraries and ingress controllers count requests.

use super::labels::TAG;
use crate::metric::template::RANDOM;

#[derive(Clone, Copy)]
pub struct Convention {
    pub product: &'static str,
    pub counter: &'static str,
    /// The names of the histogram or summary of durations, without `_sum` and `_count`.
    durations: &'static [&'static str],
    /// Matchers that leave out outgoing requests and probes. Each ends with a comma.
    filter: &'static str,
    pub place: Place,
    /// True if the durations are a native histogram, which has no series `_sum` and `_count`.
    is_native: bool,
}

/// The labels that say which workload a series belongs to.
#[derive(Clone, Copy)]
pub enum Place {
    /// Labels with the namespace and with the name of a pod.
    Pod(&'static str, &'static str),
    /// Labels with the namespace and with the name of the workload, or of a Service of that name.
    Name(&'static str, &'static str),
    /// A label of the form `namespace/name`, as OpenTelemetry writes `job`.
    Job(&'static str),
}

pub const SCRAPED: Place = Place::Pod("namespace", "pod");
const PUSHED: Place = Place::Pod("k8s_namespace_name", "k8s_pod_name");
/// The scrape of an OpenTelemetry collector renames the label `job`.
const COLLECTED: Place = Place::Job("exported_job");

const fn scraped(
    product: &'static str,
    counter: &'static str,
    durations: &'static [&'static str],
) -> Convention {
    Convention { product, counter, durations, filter: "", place: SCRAPED, is_native: false }
}

const fn opentelemetry(place: Place) -> Convention {
    let counter = "http_server_request_duration_seconds_count";
    Convention { place, ..scraped("OpenTelemetry", counter, &["http_server_request_duration_seconds"]) }
}

/// The names from before the stable conventions, which are still the default in Python.
const fn older_opentelemetry(place: Place) -> Convention {
    let counter = "http_server_duration_milliseconds_count";
    Convention { place, ..scraped("OpenTelemetry", counter, &["http_server_duration_milliseconds"]) }
}

/// A scrape renames the labels `namespace` and `service` if its target has them, too.
const fn ingress_nginx(namespace: &'static str, service: &'static str) -> Convention {
    let durations = &["nginx_ingress_controller_request_duration_seconds"];
    let place = Place::Name(namespace, service);
    Convention { place, ..scraped("ingress-nginx", "nginx_ingress_controller_requests", durations) }
}

const fn client_library(counter: &'static str) -> Convention {
    scraped("Prometheus client", counter, &["http_request_duration_seconds"])
}

/// In order of preference. A mesh also sees the requests that a broken program does not count.
pub const CONVENTIONS: &[Convention] = &[
    Convention {
        filter: r#"reporter=~"destination|waypoint","#,
        place: Place::Name("destination_workload_namespace", "destination_workload"),
        ..scraped("Istio", "istio_requests_total", &["istio_request_duration_milliseconds"])
    },
    Convention {
        filter: r#"direction="inbound",target_port!="4191",route_name!="probe","#,
        ..scraped("Linkerd", "response_total", &["response_latency_ms"])
    },
    opentelemetry(SCRAPED),
    opentelemetry(PUSHED),
    opentelemetry(Place::Job("job")),
    scraped("Spring", "http_server_requests_seconds_count", &["http_server_requests_seconds"]),
    client_library("http_requests_total"),
    client_library("http_request_duration_seconds_count"),
    Convention {
        filter: r#"grpc_service!="grpc.health.v1.Health","#,
        ..scraped(
            "gRPC",
            "grpc_server_handled_total",
            &["grpc_server_handling_seconds", "grpc_server_handled_latency_seconds"],
        )
    },
    opentelemetry(COLLECTED),
    older_opentelemetry(SCRAPED),
    older_opentelemetry(PUSHED),
    older_opentelemetry(Place::Job("job")),
    older_opentelemetry(COLLECTED),
    // The Prometheus exporter for Node.js leaves out the unit.
    scraped("OpenTelemetry", "http_server_duration_count", &["http_server_duration"]),
    ingress_nginx("exported_namespace", "exported_service"),
    ingress_nginx("exported_namespace", "service"),
    ingress_nginx("namespace", "service"),
];

/// Which pods a query is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach<'a> {
    /// The pods of a workload that have this template hash.
    Revision(&'a str),
    Workload,
    Namespace,
    Cluster,
}

impl Convention {
    /// Returns the name that a run stores.
    pub fn id(&self) -> String {
        let (namespace, workload) = self.place.labels();
        format!("{} {namespace} {workload}{}", self.counter, if self.is_native { " native" } else { "" })
    }

    pub fn named(id: &str) -> Option<Convention> {
        Convention::all().find(|convention| convention.id() == id)
    }

    /// Returns the [`CONVENTIONS`] and their native variants.
    pub fn all() -> impl Iterator<Item = Convention> {
        CONVENTIONS.iter().flat_map(|classic| [classic.native(), Some(*classic)]).flatten()
    }

    /// Returns the variant with a native histogram, which current libraries can write.
    pub fn native(&self) -> Option<Convention> {
        let is_library = !matches!(self.place, Place::Name(..)) && self.unit() == 1.0;
        is_library.then_some(Convention { is_native: true, ..*self })
    }

    /// Returns the unit of the durations in seconds.
    pub fn unit(&self) -> f64 {
        if self.durations[0].ends_with("_seconds") { 1.0 } else { 0.001 }
    }

    /// Returns the template of a selector for the native histogram. A summary has the same name.
    pub fn histogram(&self, reach: Reach<'_>) -> String {
        self.place.select(self.durations[0], &format!(r#"{}quantile="","#, self.filter), reach)
    }

    /// Returns true if only a native histogram counts the requests.
    pub fn counts_natively(&self) -> bool {
        self.is_native && self.counter.ends_with("_count")
    }

    /// Returns the counters of requests.
    pub fn requests(&self, reach: Reach<'_>) -> Counters {
        match self.counts_natively() {
            true => Counters::Native("count", self.histogram(reach)),
            false => Counters::Plain(self.place.select(self.counter, self.filter, reach)),
        }
    }

    /// Returns the counters for the `count` or the `sum` of the durations, under each of their names.
    pub fn durations(&self, part: &'static str, reach: Reach<'_>) -> Vec<Counters> {
        let plain = |name| Counters::Plain(self.place.select(&format!("{name}_{part}"), self.filter, reach));
        match self.is_native {
            true => vec![Counters::Native(part, self.histogram(reach))],
            false => self.durations.iter().map(plain).collect(),
        }
    }
}

/// The template of a selector for series that only grow.
pub enum Counters {
    Plain(String),
    /// The `count` or the `sum` of native histograms.
    Native(&'static str, String),
}

impl Counters {
    pub fn selector(&self) -> &str {
        let (Counters::Plain(selector) | Counters::Native(_, selector)) = self;
        selector
    }

    /// Returns a template for the estimated growth in a window.
    pub fn increase(&self, window: &str) -> String {
        match self {
            Counters::Plain(selector) => format!("increase({selector}[{window}])"),
            Counters::Native(part, selector) => format!("histogram_{part}(increase({selector}[{window}]))"),
        }
    }

    /// Returns a template for the exact growth in one step, after an optional aggregation.
    ///
    /// `increase` would miss the first sample of a series, and every new pod has new series. It also
    /// needs two samples in its window. This works with any scrape interval, and survives failed scrapes.
    pub fn growth(&self, aggregation: &str) -> String {
        let last = |within: &str, offset: &str| match self {
            Counters::Plain(selector) => {
                format!("{aggregation}(last_over_time({selector}[{within}]{offset}))")
            }
            Counters::Native(part, selector) => {
                format!(
                    "{aggregation}(last_over_time(histogram_{part}({selector})[{within}:$window]{offset}))"
                )
            }
        };
        let now = last("5m", "");
        format!("({now} - {} >= 0 or {now})", last("10m", " offset $window"))
    }
}

impl Place {
    pub fn labels(self) -> (&'static str, &'static str) {
        match self {
            Place::Pod(namespace, label) | Place::Name(namespace, label) => (namespace, label),
            Place::Job(label) => (label, label),
        }
    }

    pub fn select(self, metric: &str, filter: &str, reach: Reach<'_>) -> String {
        let (namespace, label) = self.labels();
        let matchers = match (self, reach) {
            (Place::Pod(..), Reach::Workload | Reach::Revision(_)) => {
                format!(r#"{namespace}="$namespace",{label}=~"$pods""#)
            }
            // Only series that were scraped from the pods themselves, as from a sidecar, name them.
            (_, Reach::Revision(_)) => {
                return self.select(metric, &format!(r#"{filter}pod=~"$pods","#), Reach::Workload);
            }
            (Place::Job(_), Reach::Workload) => format!(r#"{label}="$namespace/$name""#),
            (Place::Job(_), Reach::Namespace) => format!(r#"{label}=~"$namespace/.+""#),
            (Place::Job(_), Reach::Cluster) => format!(r#"{label}=~".+/.+""#),
            (Place::Name(..), Reach::Workload) => format!(r#"{namespace}="$namespace",{label}="$name""#),
            (_, Reach::Namespace) => format!(r#"{namespace}="$namespace",{label}!="""#),
            (_, Reach::Cluster) => format!(r#"{namespace}!="",{label}!="""#),
        };
        format!("{metric}{{$labels {filter}{matchers}}}")
    }

    /// Adds the name of its workload to each series, as the label [`TAG`].
    pub fn with_workload(self, series: &str) -> String {
        let pattern = match self {
            Place::Pod(..) => format!("(.+?)(?:(?:-{RANDOM}{{6,10}})?-{RANDOM}{{5}}|-[0-9]+)?"),
            Place::Name(..) | Place::Job(_) => "(?:.*/)?(.+)".into(),
        };
        format!(r#"label_replace({series}, "{TAG}", "$1", "{}", "{pattern}")"#, self.labels().1)
    }
}
