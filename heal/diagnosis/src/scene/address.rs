//! Finds the names of Services in a workload's configuration.

use super::pod;
use crate::ObjectRef;
use k8s_openapi::api::core::v1::{ConfigMap, PodSpec};
use std::collections::BTreeSet;

/// A setting whose name has one of these parts can hold a bare host name.
const HOST_KEYS: [&str; 8] = ["host", "addr", "url", "uri", "endpoint", "server", "upstream", "broker"];

/// Something that can be the address of a Service.
pub(crate) struct Address<'a> {
    /// A variable or a key. It is empty for an argument.
    pub setting: &'a str,
    pub config_map: Option<&'a str>,
    /// The line stands in a file, and is not the whole value.
    pub is_in_file: bool,
    pub host: &'a str,
    pub service: ObjectRef,
    pub port: Option<i32>,
}

/// Returns the namespace and the name of everything in a pod's configuration that can be a Service.
pub fn named_services(spec: &PodSpec, maps: &[ConfigMap], namespace: &str) -> BTreeSet<(String, String)> {
    let map = |name: &str| maps.iter().find(|map| map.metadata.name.as_deref() == Some(name));
    addresses(spec, namespace, map).into_iter().map(|one| (one.service.namespace, one.service.name)).collect()
}

/// Reads the variables, the arguments and the ConfigMaps of a pod.
pub(super) fn addresses<'a>(
    spec: &'a PodSpec,
    namespace: &str,
    map: impl Fn(&str) -> Option<&'a ConfigMap>,
) -> Vec<Address<'a>> {
    let mut settings: Vec<(Option<&str>, &str, &str)> = Vec::new();
    for container in pod::containers(spec) {
        let variables = container.env.iter().flatten();
        settings.extend(variables.filter_map(|one| Some((None, one.name.as_str(), one.value.as_deref()?))));
        settings.extend(
            container.command.iter().chain(&container.args).flatten().map(|word| (None, "", word.as_str())),
        );
    }
    for reference in pod::references(spec).into_iter().filter(|one| one.kind == "ConfigMap") {
        let entries = map(reference.name).into_iter().flat_map(|map| map.data.iter().flatten());
        let used = entries.filter(|(key, _)| reference.key.is_none_or(|used| used == *key));
        settings.extend(used.map(|(key, value)| (Some(reference.name), key.as_str(), value.as_str())));
    }
    let mut found = Vec::new();
    for (config_map, setting, value) in settings {
        let is_in_file = value.trim().contains('\n');
        for line in value.lines().filter(|line| !line.trim_start().starts_with('#')) {
            let hosts = in_line(setting, line, namespace).into_iter();
            found.extend(hosts.map(|(host, service, port)| Address {
                setting,
                config_map,
                is_in_file,
                host,
                service,
                port,
            }));
        }
    }
    found
}

/// A workload does its job without the receivers of its traces and metrics, however much it complains.
pub(super) fn is_telemetry(name: &str) -> bool {
    let words = ["otel", "otlp", "opentelemetry", "jaeger", "zipkin", "statsd", "dogstatsd", "tracing"];
    name.split(['-', '_', '.']).any(|word| words.iter().any(|known| known.eq_ignore_ascii_case(word)))
}

/// A word is a host only where a host stands. `DB_NAME=ledger` names no Service.
fn in_line<'a>(key: &str, line: &'a str, namespace: &str) -> Vec<(&'a str, ObjectRef, Option<i32>)> {
    let is_host_key = |key: &str| HOST_KEYS.iter().any(|part| key.to_ascii_lowercase().contains(part));
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let (mut found, mut rest, mut previous) = (Vec::new(), line, "");
    while let Some(start) = rest.find(is_in_word) {
        let (gap, tail) = rest.split_at(start);
        let (word, after) = tail.split_at(tail.find(|c| !is_in_word(c)).unwrap_or(tail.len()));
        let is_login = after.split(['/', ' ', ',']).next().is_some_and(|authority| authority.contains('@'));
        let port = after
            .strip_prefix(':')
            .and_then(|port| port.split(|c| !is_in_word(c)).next()?.parse::<u16>().ok());
        let is_in_url = gap.ends_with('@') || gap.ends_with("://") && !after.starts_with(':');
        let is_value = !after.starts_with(':')
            && !gap.contains('/')
            && is_host_key(if previous.is_empty() { key } else { previous });
        let service = service(word, port.is_some() || is_in_url || is_value, namespace).filter(|_| !is_login);
        found.extend(service.map(|service| (word, service, port.map(i32::from))));
        (rest, previous) = (after, word);
    }
    found
}

/// Reads `ledger`, `ledger.bank`, `ledger.bank.svc.cluster.local` and `db-0.db.bank.svc`.
fn service(host: &str, is_host: bool, own_namespace: &str) -> Option<ObjectRef> {
    let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
    let (name, namespace) = match labels[..] {
        [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => (name, namespace),
        [name, namespace] if is_host => (name, namespace),
        [name] if is_host && name != "localhost" => (name, own_namespace),
        _ => return None,
    };
    (is_label(name) && is_label(namespace)).then(|| ObjectRef::new("Service", namespace, name))
}

/// Whether a text can be the name of a Service or a namespace, and so a part of a URL path.
fn is_label(text: &str) -> bool {
    text.len() <= 63
        && text.bytes().any(|byte| byte.is_ascii_lowercase())
        && !text.starts_with('-')
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_names_a_service_only_where_a_host_stands() {
        for (key, line, expected) in [
            ("LEDGER", "http://ledger/api/v1", "shop/ledger"),
            ("LEDGER_URL", "http://ledger.bank:8080", "bank/ledger:8080"),
            ("DB", "postgres://app:secret@db-0.db.bank.svc.cluster.local/orders", "bank/db"),
            ("DB_URL", "postgres://app:1234@db/orders", "shop/db"),
            ("REDIS_HOST", "redis", "shop/redis"),
            ("KAFKA", "kafka-a:9092,kafka-b:9092", "shop/kafka-a:9092 shop/kafka-b:9092"),
            ("", "--ledger-addr=ledger", "shop/ledger"),
            ("app.yaml", r#"  host: "ledger""#, "shop/ledger"),
            ("DB_NAME", "ledger", ""),
            ("API_URL", "https://api.example.org/ledger", ""),
            ("LISTEN", "0.0.0.0:8080 localhost:9090 12:30", ""),
            ("HOST", "ä/../x", ""),
        ] {
            let found = in_line(key, line, "shop").into_iter().map(|(_, service, port)| {
                format!(
                    "{}/{}{}",
                    service.namespace,
                    service.name,
                    port.map_or(String::new(), |port| format!(":{port}"))
                )
            });
            assert_eq!(Vec::from_iter(found).join(" "), expected, "{key}={line}");
        }
    }
}
