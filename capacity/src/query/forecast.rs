//! `forecast` shows the expected load of a workload and its uncertainty.

use super::volume_forecast;
use crate::lasting::Lasting;
use crate::load::LoadSource;
use ::forecast::{Forecast, Series};
use actions::catalogue::workload::pods;
use actions::policy::Scope;
use actions::query::question::{
    Answer, Plot, Query, QueryContext, QueryError, Result, flag, option, place, reference, scope_of, target,
    typed,
};
use cluster::objects::accept;
use cluster::views::{Bound, Hpa, Pod, ReplicaOwner, ReplicaRange, View, Workload, millis, requests};
use cluster::{
    AUTOSCALERS, Cluster, ClusterError, DAEMON_SETS, DEPLOYMENTS, NAMESPACES, PODS, Right, STATEFUL_SETS,
    Verb, may,
};
use connect::metric::{MetricHistory, MissingData, NoForecast, account, amount, moment, steps_over};
use futures::future::BoxFuture;
use jiff::Timestamp;
use model::{Allowance, MEASURED};
use std::time::Duration;
use text::duration::duration;

const MIN_HORIZON: Duration = Duration::from_secs(30 * 60);
const MAX_HORIZON: Duration = Duration::from_secs(30 * 24 * 3600);

/// The chart leaves out a capacity above this multiple of the load, which would flatten its line.
const FAR_ABOVE: f64 = 10.0;

/// A label and its value, as in [`Answer::fields`].
type AnswerField = (String, String);

pub struct ForecastLoad;

impl Query for ForecastLoad {
    fn name(&self) -> &'static str {
        "forecast"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("forecast")
            .about("Forecast the load of a workload or a namespace, with prediction intervals")
            .arg(target("The workload, namespace or volume claim: deploy/checkout, ns/shop, pvc/data-0"))
            .arg(
                option("metric", "METRIC", "cpu, memory, qps, replicas, or a configured metric")
                    .default_value("cpu"),
            )
            .arg(
                option("horizon", "TIME", "How far ahead: 6h, 24h, 7d")
                    .default_value("24h")
                    .value_parser(parse_horizon),
            )
            .arg(flag("explain", "Also show the seasons, the methods and the errors of the backtest"))
            .after_help("Example: forecast deploy/checkout --horizon 24h -n shop -c prod-eu")
    }

    fn scope(&self, namespace: Option<&str>, matches: &clap::ArgMatches) -> Scope {
        scope_of(typed(matches, "target"), namespace)
    }

    fn rights(&self) -> Vec<Right> {
        [
            may([Verb::Get], [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, cluster::ARGO_ROLLOUTS, NAMESPACES]),
            may([Verb::List], [PODS, AUTOSCALERS]),
        ]
        .concat()
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches, ledger } = context;
        Box::pin(async move {
            let target = reference(typed(matches, "target"), namespace)?;
            if let ("PersistentVolumeClaim", Some(namespace)) = (target.kind.as_str(), namespace) {
                return volume_forecast(cluster, namespace, &target.name, cluster.now()).await;
            }
            let question = LoadQuestion {
                namespace,
                target: typed(matches, "target"),
                metric: typed(matches, "metric"),
                horizon: matches.get_one::<Duration>("horizon").copied().unwrap_or_default(),
            };
            let explains = matches.get_flag("explain");
            answer_forecast(LoadSource { cluster, ledger }, question, explains, cluster.now()).await
        })
    }
}

fn parse_horizon(text: &str) -> Result<Duration, String> {
    match text::duration::parse(text) {
        Ok(length) if (MIN_HORIZON..=MAX_HORIZON).contains(&length) => Ok(length),
        Ok(_) => Err(format!("'{text}' is out of range; write 30m to 30d")),
        Err(_) => Err(format!("'{text}' is not a duration; write 6h, 24h or 7d")),
    }
}

/// The load to forecast.
#[derive(Clone, Copy)]
struct LoadQuestion<'a> {
    namespace: Option<&'a str>,
    /// A workload or a namespace, such as `deploy/checkout` or `ns/shop`.
    target: &'a str,
    metric: &'a str,
    horizon: Duration,
}

impl LoadQuestion<'_> {
    /// Returns the command that asks the same, with `--explain`.
    fn explained_in(self, cluster: &str) -> String {
        let LoadQuestion { namespace, target, metric, horizon } = self;
        let namespace = namespace.map(|name| format!(" -n {name}")).unwrap_or_default();
        let minutes = horizon.as_secs() / 60;
        format!("forecast {target} --metric {metric} --horizon {minutes}m --explain{namespace} -c {cluster}")
    }
}

/// The current object of a workload or namespace, and its past load.
struct MeasuredTarget {
    /// `None` for a namespace.
    workload: Option<Workload>,
    history: MetricHistory,
}

async fn answer_forecast(
    source: LoadSource<'_>,
    question: LoadQuestion<'_>,
    explains: bool,
    now: Timestamp,
) -> Result<Answer> {
    let MeasuredTarget { workload, history } = measure(source, question, now).await?;
    let cluster = source.cluster;
    let LoadQuestion { metric, horizon, .. } = question;
    let target = reference(question.target, question.namespace)?;
    let total_resources = match workload {
        _ if !is_resource(metric) => TotalResources::default(),
        Some(workload) => {
            let lasting = Lasting::read(source.ledger, cluster.name(), workload.namespace()).await?;
            Box::pin(of_workload(cluster, &workload, &lasting, metric)).await
        }
        None => Box::pin(of_namespace(cluster, &target.name, metric)).await,
    };
    let subject = ForecastSubject {
        metric: metric.to_string(),
        workload: format!("{} {}", target.kind, target.name),
        location: place(cluster, target.namespace.as_deref()),
        horizon,
        total_resources,
        explain_with: (!explains).then(|| question.explained_in(cluster.name())),
    };
    // Use another thread, because tens of milliseconds of computing would block async tasks.
    let answer = tokio::task::spawn_blocking(move || subject.answer(history, now)).await;
    answer.map_err(|_| internal_error())
}

async fn measure(
    source: LoadSource<'_>,
    question: LoadQuestion<'_>,
    now: Timestamp,
) -> Result<MeasuredTarget> {
    let target = reference(question.target, question.namespace)?;
    accept(&target.kind, MEASURED.names, "has no continuous load").map_err(QueryError::Invalid)?;
    source.cluster.prometheus()?;
    let workload = match source.cluster.get_with_template(&target).await {
        Err(error @ ClusterError::NotFound { .. }) => return Err(QueryError::Invalid(error.to_string())),
        object => Workload::at(&target, &object?),
    };
    let history = Box::pin(source.history(&target, question.metric, question.horizon, now)).await?;
    Ok(MeasuredTarget { workload, history })
}

/// Asks for the highest load in the near future.
#[derive(Clone, Copy, Debug)]
pub struct PeakQuestion<'a> {
    /// The only namespace that the caller may read.
    pub namespace: &'a str,
    /// A workload or a namespace, such as `deploy/checkout` or `ns/shop`.
    pub target: &'a str,
    pub metric: &'a str,
    pub horizon: Duration,
    /// The probability that the load stays below the answer.
    pub quantile: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ForecastValue {
    /// The highest load in the requested time, in the metric's unit.
    pub value: f64,
    /// The time of the highest load, as a Unix timestamp.
    pub at: i64,
    /// The time of the newest sample in the forecast, as a Unix timestamp.
    pub newest: i64,
}

/// Returns the highest forecast load. Fails if Prometheus warns about missing data, because
/// autoscalers use this value.
pub async fn forecast_peak(
    source: LoadSource<'_>,
    question: PeakQuestion<'_>,
    now: Timestamp,
) -> Result<ForecastValue> {
    let PeakQuestion { namespace, target, metric, horizon, quantile } = question;
    let object = reference(target, Some(namespace))?;
    if object.namespace.is_none() && object.name != namespace {
        return Err(QueryError::Invalid(format!("{target} is not in the namespace {namespace}")));
    }
    let load = LoadQuestion { namespace: Some(namespace), target, metric, horizon };
    let history = measure(source, load, now).await?.history;
    if let Some(warning) = history.warnings.first() {
        return Err(NoForecast::Partial(warning.clone()).into());
    }
    let newest = history.newest.unwrap_or_default();
    let computed = tokio::task::spawn_blocking(move || history.forecast(horizon, now)).await;
    let (series, forecast) = computed.map_err(|_| internal_error())??;
    let past = steps_over(&series, now);
    let values = forecast.quantile(quantile);
    let highest = past + peak_index(values.iter().skip(past).copied()).ok_or_else(internal_error)?;
    let at = series.time_at(series.values().len() + highest).unwrap_or_default();
    Ok(ForecastValue { value: values[highest], at, newest })
}

/// Returns the index of the first maximum, or `None` if `values` is empty.
fn peak_index(values: impl Iterator<Item = f64>) -> Option<usize> {
    values.enumerate().max_by(|(i, a), (j, b)| a.total_cmp(b).then(j.cmp(i))).map(|(index, _)| index)
}

fn internal_error() -> QueryError {
    QueryError::Invalid("Petrel failed to compute the forecast; please report this as a bug".into())
}

struct ForecastSubject {
    metric: String,
    workload: String,
    /// The cluster and the namespace, such as `prod-eu/shop`.
    location: String,
    horizon: Duration,
    total_resources: TotalResources,
    /// The command that shows how the forecast was made. `None` if this answer shows it.
    explain_with: Option<String>,
}

/// The requests and limits of all present pods.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum TotalResources {
    /// The metric is no resource, or Petrel cannot read the pods.
    #[default]
    Unknown,
    /// The workloads of a namespace scale separately, so it has no ceiling.
    Namespace {
        requests: f64,
    },
    Workload {
        pod: Allowance,
        replicas: u32,
        reach: Reach,
    },
}

/// How many pods a workload can get without a request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reach {
    Fixed,
    /// The maximum of its autoscaler.
    Autoscaled(u32),
    Unknown,
}

/// The amount of a resource that the forecast is compared with.
#[derive(Clone, Copy)]
struct LoadCeiling {
    value: f64,
    /// Either `limit` or `request`.
    name: &'static str,
    reach: Reach,
}

impl TotalResources {
    /// Returns the limit of the most pods, or their request if there is no limit.
    fn ceiling(self) -> Option<LoadCeiling> {
        let TotalResources::Workload { pod, replicas, reach } = self else { return None };
        let pods = match reach {
            Reach::Fixed => replicas,
            Reach::Autoscaled(max) => max,
            Reach::Unknown => return None,
        };
        let (each, name) =
            pod.limit.map(|each| (each, "limit")).or(pod.request.map(|each| (each, "request")))?;
        (pods > 0).then(|| LoadCeiling { value: each * f64::from(pods), name, reach })
    }
}

/// Returns true if containers can have requests and limits for this metric.
fn is_resource(metric: &str) -> bool {
    matches!(metric, "cpu" | "memory")
}

async fn of_workload(
    cluster: &Cluster,
    workload: &Workload,
    lasting: &Lasting,
    metric: &str,
) -> TotalResources {
    // Without the pods, the answer only lacks the resources of injected sidecars.
    let pod = per_pod(workload, &workload.pods(cluster).await.unwrap_or_default().items, metric);
    let scalers = match workload.kind.has_replicas() {
        true => Hpa::of_workload::<Hpa>(cluster, &workload.reference()).await.and_then(|all| all.complete()),
        false => Ok(Vec::new()),
    };
    let reach = match scalers.as_deref() {
        Ok([hpa]) => {
            let live = ReplicaRange { min: hpa.min(), max: hpa.max() };
            Reach::Autoscaled(lasting.range(&ReplicaOwner::from(hpa.clone()).reference(), live).max)
        }
        // Kubernetes ignores all HPAs of a workload that has several.
        Ok(_) => Reach::Fixed,
        Err(_) => Reach::Unknown,
    };
    TotalResources::Workload {
        pod,
        replicas: lasting.replicas(&workload.reference(), workload.replicas()),
        reach,
    }
}

async fn of_namespace(cluster: &Cluster, namespace: &str, metric: &str) -> TotalResources {
    let request = |object: serde_json::Value| {
        let pod = Pod::from(&object);
        let amounts = requests(&pod.spec).into_iter().filter(|(name, _)| name == metric && pod.is_live());
        amounts.map(|(_, millis)| millis as f64 / 1000.0).sum::<f64>()
    };
    match cluster.list_parts("v1", "Pod", Some(namespace), None, None, request).await {
        Ok(each) => TotalResources::Namespace { requests: each.into_iter().sum() },
        Err(_) => TotalResources::Unknown,
    }
}

fn per_pod(workload: &Workload, pods: &[Pod], metric: &str) -> Allowance {
    let containers = workload.admitted_containers(pods);
    // If one container has no limit, the whole pod has none.
    let sum = |bound: Bound| {
        let sum: Option<i128> = containers.iter().map(|one| bound.of(one, metric).map(millis)).sum();
        Some(sum? as f64 / 1000.0).filter(|sum| *sum > 0.0)
    };
    Allowance { request: sum(Bound::Request), limit: sum(Bound::Limit) }
}

impl ForecastSubject {
    fn answer(&self, history: MetricHistory, now: Timestamp) -> Answer {
        let warnings = history.warnings.clone();
        match history.forecast(self.horizon, now) {
            Ok((series, forecast)) => self.success(series, forecast, &warnings, now),
            Err(reason) => self.refusal(&reason.to_string(), &warnings),
        }
    }

    fn title(&self) -> String {
        let ahead = duration(self.horizon.as_secs() as i64);
        format!("{} of {} in {}, next {ahead}", self.metric, self.workload, self.location)
    }

    fn refusal(&self, why: &str, warnings: &[MissingData]) -> Answer {
        Answer {
            title: format!("No forecast: {}", self.title()),
            text: Some(format!("{}{}.", why[..1].to_uppercase(), &why[1..])),
            fields: missing_data_field(warnings).into_iter().collect(),
            ..Answer::default()
        }
    }

    fn success(
        &self,
        series: Series,
        forecast: Forecast,
        warnings: &[MissingData],
        now: Timestamp,
    ) -> Answer {
        let past = steps_over(&series, now);
        let Some(peak_step) = peak_index(forecast.mean.iter().skip(past).copied()).map(|step| past + step)
        else {
            return self.refusal("the forecast period is empty", warnings);
        };
        let outlook = Outlook { metric: &self.metric, series: &series, forecast: &forecast, past, peak_step };
        let ceiling = self.total_resources.ceiling();
        let text = match ceiling {
            Some(ceiling) => format!("{} {}", outlook.describe_peak(), outlook.compare_with(ceiling)),
            None => outlook.describe_peak(),
        };
        let mut fields = outlook.load_fields();
        fields.extend(self.resource_fields());
        if self.explain_with.is_none() {
            let lines = account(&self.metric, &series, &forecast);
            fields.extend(lines.into_iter().map(|(label, text)| (label.to_string(), text)));
        }
        fields.extend(missing_data_field(warnings));
        let plot = Plot {
            title: format!("{}{}", self.title(), unit(&self.metric)),
            is_bytes: self.metric.starts_with("memory"),
            alt: format!("{}: {text}", self.title()),
            capacity: ceiling
                .map(|ceiling| ceiling.value)
                .filter(|value| *value <= FAR_ABOVE * outlook.worst()),
            series,
            forecast,
        };
        Answer {
            title: self.title(),
            text: Some(text),
            fields,
            plot: Some(Box::new(plot)),
            commands: Vec::from_iter(self.explain_with.clone().map(|line| ("Explain".to_string(), line))),
            ..Answer::default()
        }
    }

    fn resource_fields(&self) -> Vec<AnswerField> {
        let field = |label: &str, total: Option<f64>| {
            (label.to_string(), total.map_or_else(|| "none".into(), |total| amount(&self.metric, total)))
        };
        match self.total_resources {
            TotalResources::Unknown => Vec::new(),
            TotalResources::Namespace { requests } => vec![field("requests", Some(requests))],
            TotalResources::Workload { pod, replicas, .. } => {
                let of_all = |each: Option<f64>| each.map(|each| each * f64::from(replicas));
                vec![field("requests", of_all(pod.request)), field("limits", of_all(pod.limit))]
            }
        }
    }
}

/// Describes a computed forecast in words.
struct Outlook<'a> {
    metric: &'a str,
    series: &'a Series,
    forecast: &'a Forecast,
    /// How many steps of the forecast are already over.
    past: usize,
    /// The future step with the highest mean.
    peak_step: usize,
}

impl Outlook<'_> {
    fn describe_peak(&self) -> String {
        let likely = self.forecast.interval(0.8);
        format!(
            "Expected to peak at {} around {} (80 % likely between {} and {}).",
            self.amount(self.peak()),
            self.time_of(self.peak_step),
            self.amount(likely.lower[self.peak_step]),
            self.amount(likely.upper[self.peak_step])
        )
    }

    fn compare_with(&self, ceiling: LoadCeiling) -> String {
        let mut ceiling_text = format!("the {} of {}", ceiling.name, self.amount(ceiling.value));
        if let Reach::Autoscaled(max) = ceiling.reach {
            ceiling_text += &format!(" at the autoscaler's maximum of {}", pods(max));
        }
        let (mean, possible) = (&self.forecast.mean, self.forecast.interval(0.95));
        let mut ahead = self.past..mean.len();
        if let Some(step) = ahead.clone().find(|step| mean[*step] > ceiling.value) {
            format!("The load is expected to exceed {ceiling_text} starting at {}.", self.time_of(step))
        } else if let Some(step) = ahead.find(|step| possible.upper[*step] > ceiling.value) {
            format!("The load may exceed {ceiling_text} starting at {} (95 % interval).", self.time_of(step))
        } else {
            format!("That is {:.0} % of {ceiling_text}.", self.peak() / ceiling.value * 100.0)
        }
    }

    fn load_fields(&self) -> Vec<AnswerField> {
        let samples = self.series.values();
        let current = samples.iter().rev().find(|value| value.is_finite()).copied().unwrap_or(f64::NAN);
        let peak = format!("{}, 95 %: up to {}", self.amount(self.peak()), self.amount(self.worst()));
        vec![("now".into(), self.amount(current)), ("peak".into(), peak)]
    }

    fn worst(&self) -> f64 {
        self.forecast.interval(0.95).upper.iter().skip(self.past).copied().fold(f64::MIN, f64::max)
    }

    fn peak(&self) -> f64 {
        self.forecast.mean[self.peak_step]
    }

    fn amount(&self, value: f64) -> String {
        amount(self.metric, value)
    }

    /// The forecast continues the series, so its first step follows the last sample.
    fn time_of(&self, step: usize) -> String {
        moment(self.series, self.series.values().len() + step)
    }
}

fn unit(metric: &str) -> &str {
    match metric {
        "cpu" => " (cores)",
        "qps" => " (requests a second)",
        "replicas" => " (pods)",
        _ => "",
    }
}

fn missing_data_field(warnings: &[MissingData]) -> Option<AnswerField> {
    let reasons = Vec::from_iter(warnings.iter().map(MissingData::to_string)).join("; ");
    let text = format!("Prometheus warns that data may be missing: {reasons}");
    (!warnings.is_empty()).then(|| ("partial".to_string(), text))
}

#[cfg(test)]
mod tests;
