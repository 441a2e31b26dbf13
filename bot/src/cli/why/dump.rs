//! Reads what `kubectl get` and `kubectl cluster-info dump` write, as JSON or YAML.

use anyhow::{Context, Result, bail, ensure};
use cluster::objects::KindAndName;
use cluster::views::core::Pod;
use diagnosis::{Log, LogSource, ObjectRef, Scope, Snapshot};
use heal::why::{Obstacle, Report, Unread, hide_secrets, scope_of_pod};
use jiff::Timestamp;
use model::Kind;
use regex::Regex;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;
use std::sync::LazyLock;
use text::similar::nearest;

const LOG_LINES: usize = 200;
/// The folder of a dump has a folder for each namespace, and that has one for each pod.
const DEPTH: usize = 3;
/// Without these kinds, a file hides many faults.
const NEEDED: [Kind; 5] = [Kind::Pod, Kind::Event, Kind::Service, Kind::ReplicaSet, Kind::Node];
/// The fields that say when something has happened. Others, such as an expiry, are in the future.
const TIMES: [&str; 9] = [
    "creationTimestamp",
    "lastTimestamp",
    "eventTime",
    "lastObservedTime",
    "lastTransitionTime",
    "lastHeartbeatTime",
    "lastUpdateTime",
    "startedAt",
    "finishedAt",
];

static LOG: LazyLock<Regex> = LazyLock::new(|| {
    let start = r"==== START logs for container (\S+) of pod ([^/\s]+)/(\S+) ====";
    Regex::new(&format!(r"(?s){start}[^\n]*\n(.*?)(?:==== END logs for container [^\n]*|\z)"))
        .expect("a constant")
});

#[derive(Default)]
pub struct Dump {
    objects: Vec<(ObjectRef, Value)>,
    /// The kinds of which the input has a list, even an empty one.
    kinds: BTreeSet<String>,
    logs: Vec<Log>,
}

impl Dump {
    /// Reads a file, the files of a folder, or standard input for `-`.
    pub fn read(path: &Path) -> Result<Dump> {
        let mut dump = Dump::default();
        let name = if path == Path::new("-") { "standard input".into() } else { path.display().to_string() };
        if path == Path::new("-") {
            let mut bytes = Vec::new();
            std::io::stdin().read_to_end(&mut bytes)?;
            dump.add_text(&bytes).with_context(|| format!("cannot read {name}"))?;
        } else {
            dump.add_path(path, DEPTH)?;
        }
        ensure!(
            !dump.objects.is_empty(),
            "{name} has no Kubernetes objects; write them with `kubectl get all,events,nodes -n NAMESPACE -o json`"
        );
        Ok(dump)
    }

    fn add_path(&mut self, path: &Path, depth: usize) -> Result<()> {
        let failure = || format!("cannot read {}", path.display());
        if !path.is_dir() {
            return self.add_text(&std::fs::read(path).with_context(failure)?).with_context(failure);
        }
        let entries = std::fs::read_dir(path).with_context(failure)?.map(|entry| Ok(entry?.path()));
        for entry in entries.collect::<std::io::Result<BTreeSet<_>>>().with_context(failure)? {
            let name = entry.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
            let is_data = [".json", ".yaml", ".yml", "logs.txt"].iter().any(|end| name.ends_with(end));
            if !name.starts_with('.') && if entry.is_dir() { depth > 0 } else { is_data } {
                self.add_path(&entry, depth.saturating_sub(1))?;
            }
        }
        Ok(())
    }

    fn add_text(&mut self, bytes: &[u8]) -> Result<()> {
        ensure!(!bytes.starts_with(&[0x1f, 0x8b]), "it is compressed; unpack it first");
        // Containers write any bytes into their logs.
        let (text, _) = text::file::decode_lossy(bytes);
        for (_, [container, namespace, pod, log]) in LOG.captures_iter(&text).map(|found| found.extract()) {
            let start = log.trim_end().rmatch_indices('\n').nth(LOG_LINES).map_or(0, |(at, _)| at + 1);
            let source = LogSource {
                namespace: namespace.into(),
                pod: pod.into(),
                container: container.into(),
                previous: false,
            };
            self.logs.push(Log { source, text: hide_secrets(&log[start..]) });
        }
        // Keep the line breaks, so that an error names the right line.
        let text =
            LOG.replace_all(&text, |found: &regex::Captures<'_>| "\n".repeat(found[0].matches('\n').count()));
        let documents: Vec<Value> = match text.trim_start().starts_with(['{', '[']) {
            true => {
                let all = serde_json::Deserializer::from_str(&text).into_iter();
                all.collect::<Result<_, _>>().context("it is not valid JSON")?
            }
            false => {
                match serde_saphyr::from_multiple_with_options(&text, serde_saphyr::options! { budget: None })
                {
                    Ok(documents) => documents,
                    Err(error) => bail!("it {}", text::yaml::parse_problem(&error)),
                }
            }
        };
        documents.into_iter().for_each(|document| self.add_value(document, ""));
        Ok(())
    }

    /// The items of a list such as `PodList` lack their kind.
    fn add_value(&mut self, mut value: Value, kind_in_list: &str) {
        let kind = value["kind"].as_str().unwrap_or(kind_in_list).to_string();
        let text = |field: &str| value["metadata"][field].as_str().unwrap_or_default();
        let id = ObjectRef::new(&kind, text("namespace"), text("name"));
        let of_items = kind.strip_suffix("List").unwrap_or(&kind);
        self.kinds.insert(of_items.into());
        if !id.name.is_empty() && !kind.is_empty() {
            self.objects.push((id, value));
        } else if let Value::Array(items) = value.get_mut("items").map(Value::take).unwrap_or(value) {
            items.into_iter().for_each(|item| self.add_value(item, of_items));
        }
    }

    /// Returns the namespaces that have the target, or else those that have pods or workloads.
    pub fn namespaces_of(&self, target: Option<&KindAndName>) -> BTreeSet<&str> {
        let having = |is_wanted: &dyn Fn(&ObjectRef) -> bool| -> BTreeSet<&str> {
            self.objects.iter().filter(|(id, _)| is_wanted(id)).map(|(id, _)| id.namespace.as_str()).collect()
        };
        let found =
            having(&|id| target.is_some_and(|target| (&target.kind, &target.name) == (&id.kind, &id.name)));
        if found.is_empty() { having(&runs_pods) } else { found }
    }

    pub fn diagnose(self, scope: Scope) -> Result<Report> {
        let scope = self.find(scope)?;
        let now = self.objects.iter().filter_map(|(_, object)| latest_time(object)).max();
        let mut snapshot = Snapshot::new(scope, now.unwrap_or_default());
        for (id, object) in &self.objects {
            // A diagnosis skips a pod that it cannot read, which would look like health.
            if id.kind == Kind::Pod {
                let failure = || format!("Pod {} is not as kubectl writes it", id.name.escape_debug());
                Pod::deserialize(object).with_context(failure)?;
            }
            snapshot.add_as(&id.kind, object);
        }
        snapshot.mark_present_kinds_listed();
        let missing = NEEDED.into_iter().filter(|kind| !self.kinds.contains(kind.name())).map(Kind::plural);
        let missing = missing.chain(self.logs.is_empty().then_some("logs")).chain(["metrics"]);
        let unread = missing.map(|what| Unread::new(what, Obstacle::NotInFile)).collect();
        snapshot.logs = self.logs;
        Ok(Report::of(&snapshot.into(), unread))
    }

    /// Fails if the input lacks the scope, because that must not look like health.
    fn find(&self, scope: Scope) -> Result<Scope> {
        let wanted = match &scope {
            Scope::Namespace(name) => {
                let all = self.namespaces_of(None);
                let others = if all.is_empty() {
                    String::new()
                } else {
                    format!(", only in {}", Vec::from_iter(all.clone()).join(", "))
                };
                ensure!(
                    all.contains(name.as_str()),
                    "the input has no pods or workloads in namespace {name}{others}"
                );
                return Ok(scope);
            }
            Scope::Workload(wanted) => wanted,
        };
        let pods = || self.objects.iter().filter(|(id, _)| id.kind == Kind::Pod);
        if let Some((_, pod)) = pods().find(|(id, _)| id == wanted) {
            return Ok(scope_of_pod(pod));
        }
        // A dump has the pods of a StatefulSet, but not the StatefulSet.
        if self.objects.iter().any(|(id, _)| id == wanted)
            || pods().any(|(_, pod)| scope_of_pod(pod) == scope)
        {
            return Ok(scope);
        }
        let beside = self
            .objects
            .iter()
            .filter(|(id, _)| (&id.kind, &id.namespace) == (&wanted.kind, &wanted.namespace));
        let similar = nearest(&wanted.name, beside.map(|(id, _)| id.name.as_str()));
        let hint = similar.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
        let place =
            if wanted.namespace.is_empty() { String::new() } else { format!(" in {}", wanted.namespace) };
        bail!("the input has no {wanted}{place}{hint}")
    }
}

fn runs_pods(object: &ObjectRef) -> bool {
    object.kind == Kind::Pod || Kind::of_workload("", &object.kind).is_some()
}

/// A file has no time of its own, so the present is the last thing that has happened in it.
fn latest_time(value: &Value) -> Option<Timestamp> {
    let of_field = |(name, value): (&String, &Value)| match value.as_str() {
        Some(text) => TIMES.contains(&name.as_str()).then(|| text.parse().ok())?,
        None => latest_time(value),
    };
    match value {
        Value::Array(items) => items.iter().filter_map(latest_time).max(),
        Value::Object(fields) => fields.iter().filter_map(of_field).max(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PODS: &str =
        r#"{"kind": "PodList", "items": [{"metadata": {"name": "web-0", "namespace": "shop"}}]}"#;

    fn read(text: &[u8]) -> Result<Dump> {
        let mut dump = Dump::default();
        dump.add_text(text).map(|()| dump)
    }

    #[test]
    fn each_form_that_kubectl_writes_has_the_same_objects() {
        let pod = r#"{"kind": "Pod", "metadata": {"name": "web-0", "namespace": "shop"}}"#;
        let utf16 = Vec::from_iter(format!("\u{feff}{PODS}\r\n").encode_utf16().flat_map(u16::to_le_bytes));
        let texts = [
            pod.to_string(),
            format!("[{pod}]"),
            format!(r#"{{"kind": "List", "metadata": {{}}, "items": [{pod}]}}"#),
            format!("{{\"kind\": \"NodeList\", \"items\": null}}\n{PODS}"),
            "---\nkind: PodList\nitems:\n- metadata: {name: web-0, namespace: shop}\n".into(),
        ];
        for text in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            let names = Vec::from_iter(read(&text).unwrap().objects.into_iter().map(|(id, _)| id));
            assert_eq!(names, [ObjectRef::new("Pod", "shop", "web-0")], "{}", String::from_utf8_lossy(&text));
        }
    }

    #[test]
    fn the_logs_of_a_dump_are_no_objects() {
        let frame = |word| format!("==== {word} logs for container app of pod shop/web-0 ====\n");
        let text = format!("{PODS}\n{}{{ password=hunter2\nlast{}{PODS}", frame("START"), frame("END"));
        let dump = read(text.as_bytes()).unwrap();
        assert_eq!((dump.objects.len(), dump.logs[0].text.as_str()), (2, "{ password=(hidden)\nlast"));
        let error = format!("{:#}", read(format!("{text}\n{{,").as_bytes()).err().unwrap());
        assert!(error.contains("line 6"), "{error}");
    }

    #[test]
    fn a_pod_with_a_field_of_another_type_is_an_error() {
        let diagnose = |text: &str| read(text.as_bytes()).unwrap().diagnose(Scope::Namespace("shop".into()));
        assert!(diagnose(PODS).is_ok());
        assert!(diagnose(&PODS.replace("}}]", r#"}, "spec": {"priority": "1"}}]"#)).is_err());
    }

    #[test]
    fn a_file_without_pods_does_not_look_healthy() {
        let file = r#"{"kind": "Deployment", "metadata": {"name": "web", "namespace": "shop"}, "status": {"readyReplicas": 1}}"#;
        let report = read(file.as_bytes()).unwrap().diagnose(Scope::Namespace("shop".into())).unwrap();
        assert!(report.headline().starts_with("Cannot tell"), "{}", report.headline());
    }

    #[test]
    fn a_scope_that_the_input_lacks_is_an_error() {
        let find = |scope| read(PODS.as_bytes()).unwrap().find(scope).map_err(|error| error.to_string());
        assert!(find(Scope::Namespace("shp".into())).unwrap_err().ends_with("only in shop"));
        let pod = |name| Scope::Workload(ObjectRef::new("Pod", "shop", name));
        assert!(find(pod("web-1")).unwrap_err().ends_with("did you mean web-0?"));
        assert_eq!(find(pod("web-0")), Ok(pod("web-0")));
    }
}
