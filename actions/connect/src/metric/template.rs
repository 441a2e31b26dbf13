//! Templates for PromQL queries. All inserted values are escaped.

use super::load::{declared_amounts, present_memory};
use model::Kind;
use std::time::Duration;

/// Metrics with a built-in query. `cpu` is in cores, `memory` in bytes.
/// `qps` counts requests per second, and `successes` those without a server error.
pub const METRICS: &[&str] = &[
    "cpu",
    "memory",
    "qps",
    "successes",
    "replicas",
    "ready",
    "cpu-requests",
    "cpu-limits",
    "memory-requests",
    "memory-limits",
];

/// The kind of a [`MetricScope`] for a whole cluster. Only `cpu` and `memory` support it.
pub const CLUSTER: &str = "Cluster";

/// The objects that a query measures: a workload, a namespace (`Namespace`), or a cluster.
#[derive(Clone, Copy, Debug)]
pub struct MetricScope<'a> {
    pub kind: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl MetricScope<'_> {
    /// Returns the scope of a workload or a namespace.
    pub fn of(object: &model::ObjectRef) -> MetricScope<'_> {
        let namespace = object.namespace.as_deref().unwrap_or(&object.name);
        MetricScope { kind: &object.kind, namespace, name: &object.name }
    }
}

/// Matches a character in the random suffixes of pod names, which contain no vowels.
/// The pods of `checkout-api` therefore do not match the pattern for `checkout`.
pub(super) const RANDOM: &str = "[bcdfghjklmnpqrstvwxz2456789]";
/// Maximum length of a generated pod name without its last five characters.
pub(super) const MAX_POD_PREFIX: usize = 58;

/// Fills in a template. `labels` must be valid PromQL.
pub(super) fn fill(template: &str, scope: MetricScope<'_>, window: Duration, labels: &str) -> String {
    let mut out = String::with_capacity(template.len() + 64);
    for piece in pieces(template) {
        match piece {
            TemplatePart::Text(text) => out.push_str(text),
            TemplatePart::Place { name: "namespace", .. } => out.push_str(&in_quotes(scope.namespace)),
            TemplatePart::Place { name: "name", .. } => out.push_str(&in_quotes(scope.name)),
            TemplatePart::Place { name: "pods", .. } => out.push_str(&in_quotes(&pods(scope))),
            TemplatePart::Place { name: "window", .. } => out.push_str(&format!("{}s", window.as_secs())),
            TemplatePart::Place { name: "labels", .. } => out.push_str(labels),
            TemplatePart::Place { name, .. } => out.push_str(&format!("${name}")),
        }
    }
    out
}

/// Returns the built-in query for a metric.
/// The queries need the metrics of kube-state-metrics and cAdvisor, and `http_requests_total`.
///
/// A container often has several series. VictoriaMetrics scrapes it from two paths of the kubelet,
/// and Prometheus from each Service of the kubelet. So `max` picks one series before each `sum`.
pub(super) fn usual(metric: &str, kind: &str) -> Option<String> {
    let memory = |pods: &str| format!("sum(max by (namespace, pod, container) ({}))", present_memory(pods));
    let query = match (metric, Kind::named(kind)) {
        ("cpu", _) if kind == CLUSTER => {
            r#"sum(max by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{$labels container!="",container!="POD"}[$window])))"#
        }
        ("memory", _) if kind == CLUSTER => {
            return Some(memory(""));
        }
        _ if kind == CLUSTER => return None,
        ("cpu", _) => {
            r#"sum(max by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{$labels namespace="$namespace",pod=~"$pods",container!="",container!="POD"}[$window])))"#
        }
        ("memory", _) => {
            return Some(memory(r#"namespace="$namespace",pod=~"$pods","#));
        }
        ("qps", _) => {
            r#"sum(rate(http_requests_total{$labels namespace="$namespace",pod=~"$pods"}[$window]))"#
        }
        // Accept the labels `code` and `status`, because services use either for the HTTP status.
        ("successes", _) => {
            r#"sum(rate(http_requests_total{$labels namespace="$namespace",pod=~"$pods",code=~"[1-4].."}[$window]) or rate(http_requests_total{$labels namespace="$namespace",pod=~"$pods",status=~"[1-4].."}[$window]))"#
        }
        ("replicas", Some(Kind::Deployment)) => {
            r#"max(kube_deployment_spec_replicas{$labels namespace="$namespace",deployment="$name"})"#
        }
        ("replicas", Some(Kind::StatefulSet)) => {
            r#"max(kube_statefulset_replicas{$labels namespace="$namespace",statefulset="$name"})"#
        }
        ("replicas", Some(Kind::DaemonSet)) => {
            r#"max(kube_daemonset_status_desired_number_scheduled{$labels namespace="$namespace",daemonset="$name"})"#
        }
        ("replicas", _) => {
            r#"count(max by (pod) (kube_pod_info{$labels namespace="$namespace",pod=~"$pods"}))"#
        }
        ("ready", Some(Kind::Deployment)) => {
            r#"max(kube_deployment_status_replicas_available{$labels namespace="$namespace",deployment="$name"})"#
        }
        ("ready", Some(Kind::StatefulSet)) => {
            r#"max(kube_statefulset_status_replicas_ready{$labels namespace="$namespace",statefulset="$name"})"#
        }
        ("cpu-requests" | "cpu-limits" | "memory-requests" | "memory-limits", _) => {
            let (resource, bound) = metric.split_once('-')?;
            let amounts =
                declared_amounts(bound, resource, r#"$labels namespace="$namespace",pod=~"$pods","#);
            return Some(format!("sum(max by (namespace, pod, container) ({amounts}))"));
        }
        _ => return None,
    };
    Some(query.into())
}

/// Returns a regular expression for a workload's pods, including pods of earlier revisions.
/// PromQL matches it against the whole pod name.
fn pods(scope: MetricScope<'_>) -> String {
    let name = in_pattern(scope.name);
    match Kind::named(scope.kind) {
        Some(Kind::Namespace) => ".*".into(),
        Some(Kind::Pod) => name,
        // Kubernetes truncates `<deployment>-<hash>-`, and then appends five random characters.
        Some(Kind::Deployment | Kind::Rollout)
            if scope.name.len() + "-0123456789-".len() > MAX_POD_PREFIX =>
        {
            let prefix: String = scope.name.chars().chain(['-']).take(MAX_POD_PREFIX).collect();
            format!("{}{RANDOM}{{0,10}}-?{RANDOM}{{5}}", in_pattern(&prefix))
        }
        Some(Kind::Deployment | Kind::Rollout) => format!("{name}-{RANDOM}{{6,10}}-{RANDOM}{{5}}"),
        Some(Kind::StatefulSet) => format!("{name}-[0-9]+"),
        Some(Kind::CronJob) => format!("{name}-[0-9]+-{RANDOM}+"),
        _ => format!("{name}-{RANDOM}+"),
    }
}

/// Returns a template whose `$pods` are only those of the workload's ReplicaSet with this hash.
pub(super) fn for_revision(template: &str, name: &str, hash: &str) -> String {
    let prefix: String = format!("{name}-{hash}-").chars().take(MAX_POD_PREFIX).collect();
    // The result is still a template, so it must get no placeholder.
    let pods = in_quotes(&format!("{}{RANDOM}{{5}}", in_pattern(&prefix.replace('$', ""))));
    template.replace("$pods", &pods)
}

/// Escapes text for a double-quoted string in PromQL, by the rules of Go.
pub(super) fn in_quotes(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '"' | '\\' => out.extend(['\\', letter]),
            letter if letter.is_control() => out.push_str(&format!("\\u{:04x}", u32::from(letter))),
            letter => out.push(letter),
        }
    }
    out
}

/// Escapes text for a regular expression (RE2).
fn in_pattern(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        if r"\.+*?()|[]{}^$".contains(letter) {
            out.push('\\');
        }
        out.push(letter);
    }
    out
}

/// Returns true if this is a valid Prometheus label name.
pub(super) fn is_label(name: &str) -> bool {
    let mut letters = name.bytes();
    letters.next().is_some_and(|first| first.is_ascii_alphabetic() || first == b'_')
        && letters.all(|letter| letter.is_ascii_alphanumeric() || letter == b'_')
}

/// Checks the metric name and the PromQL of a configured query.
pub(super) fn check(metric: &str, promql: &str) -> Result<(), String> {
    let is_name = metric.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"-_".contains(&letter));
    if metric.is_empty() || !is_name {
        return Err(format!("query: metric '{metric}' must be a word of letters, digits, - and _"));
    }
    if promql.trim().is_empty() {
        return Err(format!("query {metric}: promql is empty"));
    }
    check_template(promql).map_err(|why| format!("query {metric}: {why}"))
}

/// Checks that a query has only known placeholders, and that their quotes are correct.
pub fn check_template(promql: &str) -> Result<(), String> {
    for piece in pieces(promql) {
        match piece {
            TemplatePart::Text(_)
            | TemplatePart::Place { name: "namespace" | "name" | "pods", quote: Some('"') }
            | TemplatePart::Place { name: "window" | "labels", quote: None } => {}
            TemplatePart::Place { name: name @ ("namespace" | "name" | "pods"), .. } => {
                return Err(format!("${name} must be in double quotes"));
            }
            TemplatePart::Place { name: name @ ("window" | "labels"), .. } => {
                return Err(format!("${name} must not be in quotes"));
            }
            TemplatePart::Place { name, .. } => {
                return Err(format!(
                    "there is no ${name}; use $namespace, $name, $pods, $window and $labels"
                ));
            }
        }
    }
    Ok(())
}

enum TemplatePart<'a> {
    Text(&'a str),
    /// A placeholder such as `$name`, and the quotes around it.
    Place {
        name: &'a str,
        quote: Option<char>,
    },
}

/// Splits a template into text and placeholders.
/// A `$` without a letter after it is text, because regular expressions end with `$`.
fn pieces(template: &str) -> Vec<TemplatePart<'_>> {
    let (mut pieces, mut quote, mut text) = (Vec::new(), None, 0);
    let mut letters = template.char_indices();
    while let Some((at, letter)) = letters.next() {
        match (letter, quote) {
            ('\\', Some('"' | '\'')) => {
                letters.next();
            }
            ('"' | '\'' | '`', None) => quote = Some(letter),
            (_, Some(open)) if letter == open => quote = None,
            ('$', _) => {
                let rest = &template[at + 1..];
                let length = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
                if length > 0 {
                    pieces.push(TemplatePart::Text(&template[text..at]));
                    pieces.push(TemplatePart::Place { name: &rest[..length], quote });
                    text = at + 1 + length;
                    letters.nth(length - 1);
                }
            }
            _ => {}
        }
    }
    pieces.push(TemplatePart::Text(&template[text..]));
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_checked_for_their_position() {
        let flaw = |promql: &str| check("a", promql).err();
        assert_eq!(flaw(r#"m{a="$name",b=~"x$",c="\"$name"}[$window]"#), None);
        assert!(flaw("m{a='$name'}").unwrap().contains("must be in double quotes"));
        assert!(flaw("m{a=\"b\"$name}").unwrap().contains("must be in double quotes"));
        assert!(flaw("m{a=\"$window\"}").unwrap().contains("must not be in quotes"));
        assert!(flaw("m{a=\"$pod\"}").unwrap().contains("there is no $pod;"));
        assert!(flaw(" ").unwrap().contains("promql is empty"));
    }

    #[test]
    fn the_pattern_matches_the_shortened_pod_names_of_a_long_deployment() {
        for length in 40..70 {
            let name = &"a".repeat(length);
            let pod = format!("{:.58}x2k4q", format!("{name}-7d9f8c5b44-"));
            let all = pods(MetricScope { kind: "Deployment", namespace: "shop", name });
            for pattern in [all, for_revision("$pods", name, "7d9f8c5b44")] {
                assert!(regex::Regex::new(&format!("^(?:{pattern})$")).unwrap().is_match(&pod), "{length}");
            }
        }
    }

    #[test]
    fn the_pattern_matches_only_pods_of_the_workload() {
        let owns = |kind: &str, pod: &str| {
            let pattern =
                format!("^(?:{})$", pods(MetricScope { kind, namespace: "shop", name: "checkout" }));
            regex::Regex::new(&pattern).unwrap().is_match(pod)
        };
        assert!(owns("Deployment", "checkout-7d9f8c5b4-x2k4q"));
        assert!(!owns("Deployment", "checkout-api-x2k4q"), "a DaemonSet checkout-api");
        assert!(!owns("Deployment", "checkout-db-2") && !owns("Deployment", "checkout-db-x2k4q"));
        assert!(!owns("Deployment", "checkout-api-7d9f8c5b4-x2k4q"));
        assert!(owns("StatefulSet", "checkout-0") && !owns("StatefulSet", "checkout-db-0"));
        assert!(owns("CronJob", "checkout-29381-x2k4q"));
    }
}
