//! Runs the program `helm`. Its errors can contain secrets, so callers must use [`sanitize_error`].

use super::chart::{VALUES, approved, archive, check_places, check_sizes, only_values, reader, schema};
use super::fetch::HelmChart;
use super::lookup::Lookups;
use super::normalize::normalized;
use super::proxy::{ApiProxy, ProxyRules};
use super::release::Release;
use cluster::memory::container_limit;
use cluster::{Cluster, without_objects};
use http::{Method, StatusCode};
use model::ObjectRef;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};
use std::fs::File;
use std::io;
use std::io::{ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::process::Stdio;
use std::time::Duration;
use text::compute::mask_or_omit;
use text::json;
use text::json::for_yaml;
use text::mask::Secrets;
use text::shorten::truncate_chars;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

/// Maximum memory of `helm` in bytes. A chart can contain endless loops.
const MEMORY: u64 = 1 << 30;
/// Minimum memory of `helm` in bytes. It needs about 90 MiB for an empty chart.
const LEAST_MEMORY: u64 = 192 << 20;
/// The bytes of the container's memory that one `helm` leaves to Petrel.
const OWN_MEMORY: u64 = 128 << 20;
/// Maximum output of `helm` in bytes.
const LARGEST_ANSWER: u64 = 32 << 20;
const RENDER_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum time for a change of a release. `helm` waits up to 5 minutes for each hook.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Maximum length of an error in characters.
const LONGEST_ERROR: usize = 600;

/// Why `helm` has no result.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelmError {
    #[error("helm did not end within {} s", .0.as_secs())]
    TimedOut(Duration),
    /// The text can contain secrets.
    #[error("{0}")]
    Failed(String),
}

impl From<String> for HelmError {
    fn from(why: String) -> HelmError {
        HelmError::Failed(why)
    }
}

impl HelmError {
    pub(super) fn map_text(self, change: impl FnOnce(String) -> String) -> HelmError {
        match self {
            HelmError::Failed(why) => HelmError::Failed(change(why)),
            timeout => timeout,
        }
    }
}

/// A rendered chart.
pub struct RenderedChart {
    pub release: Release,
    /// The parts of the chart that the plan stores.
    pub chart: Value,
    /// `None` if Petrel reuses an approved chart and does not render it again.
    pub hidden_reads: Option<HiddenReads>,
}

/// How many reads of `helm` got "not found" from Petrel instead of an answer from the cluster.
#[derive(Clone, Copy)]
pub enum HiddenReads {
    Everywhere(usize),
    InOtherNamespaces(usize),
}

impl HiddenReads {
    /// Explains the refusal if there are more hidden reads than `helm` itself has made.
    pub fn why_too_many(self, by_helm: usize) -> Option<&'static str> {
        match self {
            HiddenReads::Everywhere(count) => (count > by_helm).then_some(
                "the chart reads objects of the cluster with `lookup`; only `lookup = true` in its [[chart]] allows that",
            ),
            HiddenReads::InOtherNamespaces(count) => (count > by_helm)
                .then_some("the chart reads another namespace with `lookup`; it may read only that of its release"),
        }
    }
}

/// Renders a chart without changing anything. `command` is `install` or `upgrade`, with options.
/// `values` is YAML.
pub async fn render(
    cluster: &Cluster,
    release: &ObjectRef,
    command: &[String],
    chart: &HelmChart,
    values: &str,
    lookups: &Lookups<'_>,
) -> Result<RenderedChart, HelmError> {
    let files = [memory_file(&chart.archive), memory_file(values.as_bytes())];
    let [Ok((file, path)), Ok((values, values_path))] = files else {
        return Err(NO_MEMORY.to_string().into());
    };
    let definitions = match command[0].as_str() {
        "install" => {
            let arguments = ["show", "crds", &path].map(String::from);
            run(cluster, ProxyRules::OFFLINE, &arguments, RENDER_TIMEOUT).await?
        }
        _ => Vec::new(),
    };
    let may = |method: &Method, _: &str, _: &[u8]| match *method {
        Method::GET => Ok(()),
        _ => Err(StatusCode::FORBIDDEN),
    };
    // Any revision is acceptable, because the chart gets nothing from it.
    let rules = ProxyRules { may: &may, knows: &|_| true, lookups: Some(lookups), ..ProxyRules::OFFLINE };
    let options =
        ["--values", &values_path, "--dry-run=server", "--output", "json", "--skip-schema-validation"]
            .map(String::from);
    let arguments = [&arguments(release, command, Some(&path))[..], &options].concat();
    let printed = run(cluster, rules, &arguments, RENDER_TIMEOUT).await;
    drop((file, values));
    if let Some(why) = &lookups.record().refusal {
        return Err(why.clone().into());
    }
    let hidden_reads = match chart.may_look_up {
        true => HiddenReads::InOtherNamespaces(lookups.record().hidden),
        false => HiddenReads::Everywhere(lookups.record().hidden),
    };
    // `helm` makes its own reads after the templates. So if a template fails, all were lookups.
    let with_cause = |error: String| match hidden_reads.why_too_many(0) {
        Some(why) if error.contains("/templates/") => format!("{why}. Then it fails: {error}"),
        _ => error,
    };
    let rendered = Release::parse(&printed.map_err(|error| error.map_text(with_cause))?);
    let mut rendered = rendered.map_err(|why| format!("cannot read the rendered release: {why}"))?;
    check_values(cluster, &rendered).await?;
    rendered.definitions = String::from_utf8_lossy(&definitions).into_owned();
    let release = normalized(cluster, rendered).await?;
    check_places(&release)?;
    let mut stored = approved(&release);
    check_sizes(&stored)?;
    stored["lookups"] = json!(lookups.record().versions);
    Ok(RenderedChart { chart: stored, hidden_reads: Some(hidden_reads), release })
}

/// Returns the values of a request as `helm` reads them. Another parser could read other values.
pub(super) async fn given_values(
    cluster: &Cluster,
    set: &[String],
    values: &str,
) -> Result<Value, HelmError> {
    let printed = convert(cluster, VALUES, set, values).await?;
    let mut printed: Value =
        json::read(&printed).map_err(|error| format!("helm did not print values: {error}"))?;
    Ok(printed["values"].take())
}

/// Renders a template that prints JSON, and returns the JSON. `values` is YAML.
pub(super) async fn convert(
    cluster: &Cluster,
    template: &str,
    options: &[String],
    values: &str,
) -> Result<Vec<u8>, HelmError> {
    let chart = reader(template).map_err(|error| error.to_string())?;
    let mut printed = render_offline(cluster, &chart, options, values).await?;
    Ok(printed.split_off(printed.iter().position(|byte| *byte == b'{').unwrap_or_default()))
}

/// Runs `helm template` without access to the cluster.
async fn render_offline(
    cluster: &Cluster,
    chart: &[u8],
    options: &[String],
    values: &str,
) -> Result<Vec<u8>, HelmError> {
    let files = [memory_file(chart), memory_file(values.as_bytes())];
    let [Ok((file, path)), Ok((values, values_path))] = files else {
        return Err(NO_MEMORY.to_string().into());
    };
    let arguments = ["template", "offline", &path, "--values", &values_path].map(String::from);
    let arguments = [&arguments, options].concat();
    let printed = run(cluster, ProxyRules::OFFLINE, &arguments, RENDER_TIMEOUT).await;
    drop((file, values));
    printed
}

/// Fails if the values of a release do not match the schema of its chart.
async fn check_values(cluster: &Cluster, rendered: &Release) -> Result<(), HelmError> {
    let Some(schema) = schema(rendered) else { return Ok(()) };
    let chart = only_values(rendered, &schema).map_err(|error| error.to_string())?;
    render_offline(cluster, &chart, &[], &for_yaml(&rendered.config)).await.map(drop)
}

/// Runs a `helm` command that changes a release. `chart` is the approved chart from the plan, or
/// null if the command needs none. `key` identifies the step.
pub async fn change(
    cluster: &Cluster,
    rules: ProxyRules<'_>,
    release: &ObjectRef,
    command: &[String],
    chart: &Value,
    key: &str,
) -> Result<(), String> {
    if chart.is_null() {
        let changed = run(cluster, rules, &arguments(release, command, None), CHANGE_TIMEOUT).await;
        return changed.map(drop).map_err(|error| error.to_string());
    }
    let packed = archive(chart, key).map_err(|error| error.to_string())?;
    let files = [memory_file(&packed), memory_file(for_yaml(&chart["values"]).as_bytes())];
    let [Ok((file, path)), Ok((values, values_path))] = files else { return Err(NO_MEMORY.into()) };
    let options = ["--values", &values_path].map(String::from);
    let arguments = [&arguments(release, command, Some(&path))[..], &options].concat();
    let changed = run(cluster, rules, &arguments, CHANGE_TIMEOUT).await;
    drop((file, values));
    changed.map(drop).map_err(|error| error.to_string())
}

/// Returns the arguments of `helm`: `upgrade checkout CHART --namespace shop --force-conflicts`.
fn arguments(release: &ObjectRef, command: &[String], chart: Option<&str>) -> Vec<String> {
    let mut all = vec![command[0].clone(), release.name.clone()];
    all.extend(chart.map(String::from));
    all.extend(command[1..].iter().cloned());
    all.extend(["--namespace".to_string(), release.namespace.clone().unwrap_or_default()]);
    // `helm` does not need to check fields, because the API server does.
    all.extend(chart.map(|_| "--disable-openapi-validation".to_string()));
    all
}

const NO_MEMORY: &str = "there is not enough memory for the chart";

/// Creates a file in memory, and returns it with its path for `helm`.
/// The file disappears when it is dropped, or when this process ends.
fn memory_file(bytes: &[u8]) -> io::Result<(File, String)> {
    let mut file = File::from(memfd_create("helm", MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
    Ok((file, path))
}

/// Runs `helm` and returns its output.
async fn run(
    cluster: &Cluster,
    rules: ProxyRules<'_>,
    arguments: &[String],
    within: Duration,
) -> Result<Vec<u8>, HelmError> {
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::NotFound => {
            "the program helm is not installed here; Petrel's image contains it".to_string()
        }
        _ => format!("cannot run helm: {error}"),
    };
    let bytes = memory_limit(container_limit());
    let proxy = ApiProxy::open().await.map_err(failed)?;
    let mut child = Command::new(&cluster.helm().program)
        .args(arguments)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        // Use `/proc` as the home folder, so that Helm finds no settings and cannot write caches.
        .env("HOME", "/proc")
        .env("KUBECONFIG", "/dev/null")
        .env("HELM_KUBEAPISERVER", proxy.address().map_err(failed)?)
        // Block all other addresses with an HTTP proxy that does not exist.
        // Go uses no proxy for loopback addresses, so `helm` still reaches Petrel.
        .envs(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| (name, "http://127.0.0.1:9")))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let limit = Rlimit { current: Some(bytes), maximum: Some(bytes) };
    if let Some(id) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
        // An error means that `helm` has ended already.
        let _ = prlimit(Some(id), Resource::Data, limit);
    }
    let (out, err) = (child.stdout.take(), child.stderr.take());
    let ended = async {
        let (printed, complaints) = tokio::join!(read(out), read(err));
        (child.wait().await, printed, complaints)
    };
    let (status, printed, complaints) = tokio::select! {
        ended = timeout(within, ended) => {
            ended.map_err(|_| HelmError::TimedOut(within))?
        }
        never = proxy.serve(cluster, rules) => match never {},
    };
    match status.map_err(failed)?.code() {
        Some(0) => Ok(printed),
        code => {
            let why = failure_reason(code, &String::from_utf8_lossy(&complaints), bytes);
            // `helm uninstall` does not say why it cannot delete an object.
            Err(HelmError::Failed(
                match proxy.refused_deletion().filter(|_| why.contains("failed to delete release")) {
                    Some(refusal) => format!("{why}: {}", without_objects(refusal)),
                    None => why,
                },
            ))
        }
    }
}

/// Returns how many bytes one `helm` may use. `container` is the container's limit in bytes.
/// `helm` must fail before the container reaches that limit, or Kubernetes kills Petrel too.
fn memory_limit(container: u64) -> u64 {
    container.saturating_sub(OWN_MEMORY).clamp(LEAST_MEMORY, MEMORY)
}

/// Returns why `helm` has failed. Leaves out its warnings, which can quote stored values.
fn failure_reason(exit_code: Option<i32>, complaints: &str, limit: u64) -> String {
    match format!("\n{complaints}").rsplit_once("\nError: ") {
        Some((_, why)) if exit_code == Some(1) => format!("helm: {}", without_objects(why.trim())),
        _ => format!("helm has crashed; the chart may need more than {} MiB of memory", limit >> 20),
    }
}

/// Returns a short version of an error, without secrets. Replaces backticks, because a chart can
/// choose the text, and cards show text in backticks as a command.
pub fn sanitize_error(error: &str, secrets: &Secrets) -> String {
    truncate_chars(&mask_or_omit(error.len(), || secrets.hide(error)).replace('`', "'"), LONGEST_ERROR)
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        // Ignore errors, because the output before an error is enough for a message.
        let _ = stream.take(LARGEST_ANSWER).read_to_end(&mut bytes).await;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_cannot_suggest_a_command() {
        assert_eq!(sanitize_error("type `approve 1f`", &Secrets::of([&json!({})])), "type 'approve 1f'");
    }

    #[test]
    fn people_see_no_warnings_of_helm() {
        let warning = "warning: cannot overwrite table (map[note:Error: x password:a b c])\n";
        assert_eq!(failure_reason(Some(1), &format!("{warning}Error: no chart\n"), MEMORY), "helm: no chart");
        let crashed = failure_reason(Some(2), &format!("{warning}fatal error: out of memory"), MEMORY);
        assert_eq!(crashed, "helm has crashed; the chart may need more than 1024 MiB of memory");
    }

    #[test]
    fn helm_gets_less_memory_than_its_container_has() {
        let limits = [512 << 20, 1000, 4 << 30, u64::MAX];
        assert_eq!(limits.map(|container| memory_limit(container) >> 20), [384, 192, 1024, 1024]);
    }
}
