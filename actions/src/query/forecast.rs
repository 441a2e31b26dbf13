//! `forecast` shows the expected load of a workload and its uncertainty.

use super::question::{
    Answer, Plot, Query, QueryContext, QueryError, Result, option, place, reference, scope_of, target, typed,
};
use crate::cluster::{
    Cluster, ClusterError, DAEMON_SETS, DEPLOYMENTS, NAMESPACES, Right, STATEFUL_SETS, Verb, may,
};
use crate::metric::{MetricError, MetricHistory, MetricScope, NoForecast, account, amount, moment};
use crate::objects::{Quantity, accept, duration};
use crate::policy::Scope;
use ::forecast::{Forecast, Series};
use futures::future::BoxFuture;
use jiff::{Span, SpanRelativeTo, Timestamp};
use serde_json::Value;
use std::time::Duration;

/// Kinds that run continuously, so their load can be forecast.
const SUPPORTED_KINDS: &[&str] = &["Deployment", "StatefulSet", "DaemonSet", "Namespace"];

pub struct ForecastLoad;

impl Query for ForecastLoad {
    fn name(&self) -> &'static str {
        "forecast"
    }

    fn command(&self) -> clap::Command {
        clap::Command::new("forecast")
            .about("Forecast the load of a workload or a namespace, with prediction intervals")
            .arg(target("The workload or namespace: deploy/checkout, ns/shop"))
            .arg(
                option("metric", "METRIC", "cpu, memory, qps, replicas, or a configured metric")
                    .default_value("cpu"),
            )
            .arg(
                option("horizon", "TIME", "How far ahead: 6h, 24h, 7d")
                    .default_value("24h")
                    .value_parser(parse_horizon),
            )
            .after_help("Example: forecast deploy/checkout --horizon 24h -n shop -c prod-eu")
    }

    fn scope(&self, namespace: Option<&str>, matches: &clap::ArgMatches) -> Scope {
        scope_of(typed(matches, "target"), namespace)
    }

    fn rights(&self) -> Vec<Right> {
        may([Verb::Get], [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, NAMESPACES])
    }

    fn answer<'a>(&self, context: QueryContext<'a>) -> BoxFuture<'a, Result<Answer>> {
        let QueryContext { cluster, namespace, matches } = context;
        Box::pin(async move {
            let (target, metric) = (typed(matches, "target"), typed(matches, "metric"));
            let horizon = matches.get_one::<Duration>("horizon").copied().unwrap_or_default();
            answer_forecast(cluster, namespace, target, metric, horizon, Timestamp::now()).await
        })
    }
}

/// Parses the forecast period, which can be from 30 minutes to 30 days.
fn parse_horizon(text: &str) -> Result<Duration, String> {
    let span: Span = text.parse().map_err(|_| format!("'{text}' is not a duration; write 6h, 24h or 7d"))?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok();
    let length = length.and_then(|length| Duration::try_from(length).ok());
    let range = Duration::from_secs(1800)..=Duration::from_secs(30 * 86_400);
    length
        .filter(|length| range.contains(length))
        .ok_or_else(|| format!("'{text}' is out of range; write 30m to 30d"))
}

async fn answer_forecast(
    cluster: &Cluster,
    namespace: Option<&str>,
    target_text: &str,
    metric: &str,
    horizon: Duration,
    now: Timestamp,
) -> Result<Answer> {
    let (history, object) = load_history(cluster, namespace, target_text, metric, horizon, now).await?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
    let subject = ForecastSubject {
        metric: metric.to_string(),
        workload: format!("{} {}", text(&object["kind"]), text(&object["metadata"]["name"])),
        location: place(cluster, object["metadata"]["namespace"].as_str()),
        horizon,
        total_resources: total_resources(&object, metric),
    };
    // Use another thread, because tens of milliseconds of computing would block async tasks.
    let answer = tokio::task::spawn_blocking(move || subject.answer(history, now)).await;
    answer.map_err(|_| internal_error())
}

/// Returns the measured load of a workload, and the workload's current object.
async fn load_history(
    cluster: &Cluster,
    namespace: Option<&str>,
    target_text: &str,
    metric: &str,
    horizon: Duration,
    now: Timestamp,
) -> Result<(MetricHistory, Value)> {
    let target = reference(target_text, namespace)?;
    accept(&target.kind, SUPPORTED_KINDS, "has no continuous load").map_err(QueryError::Invalid)?;
    let prometheus = cluster.prometheus()?;
    let mut object = match cluster.get(&target).await {
        Err(error @ ClusterError::NotFound { .. }) => return Err(QueryError::Invalid(error.to_string())),
        object => object?,
    };
    object["kind"] = target.kind.as_str().into();
    let namespace = target.namespace.as_deref().unwrap_or(&target.name);
    let scope = MetricScope { kind: &target.kind, namespace, name: &target.name };
    match prometheus.history(metric, scope, horizon, now).await {
        Err(error @ MetricError::NoQuery { .. }) => Err(QueryError::Invalid(error.to_string())),
        history => Ok((history?, object)),
    }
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

/// Returns the highest forecast load within the period `ahead`, at the given quantile. Fails if
/// Prometheus warns about missing data, because autoscalers use this value.
pub async fn expected(
    cluster: &Cluster,
    namespace: &str,
    target_text: &str,
    metric: &str,
    ahead: Duration,
    quantile: f64,
    now: Timestamp,
) -> Result<ForecastValue> {
    // Refuse targets outside of `namespace`, because the caller may read only that namespace.
    let target = reference(target_text, Some(namespace))?;
    if target.namespace.is_none() && target.name != namespace {
        return Err(QueryError::Invalid(format!("{target_text} is not in the namespace {namespace}")));
    }
    let (history, _) = load_history(cluster, Some(namespace), target_text, metric, ahead, now).await?;
    if !history.warnings.is_empty() {
        return Err(NoForecast::Refused(format!(
            "parts of the history are missing: {}",
            history.warnings.join("; ")
        ))
        .into());
    }
    let newest = history.newest.unwrap_or_default();
    let computed = tokio::task::spawn_blocking(move || history.forecast(ahead, now)).await;
    let (series, forecast) = computed.map_err(|_| internal_error())??;
    let values = forecast.quantile(quantile);
    let highest = peak_index(values.iter().copied()).ok_or_else(internal_error)?;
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
}

/// The total requests and limits of all replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct TotalResources {
    requests: Option<f64>,
    limits: Option<f64>,
}

/// The amount of a resource that the forecast is compared with.
#[derive(Clone, Copy)]
struct LoadCeiling {
    value: f64,
    /// Either `limit` or `request`.
    name: &'static str,
}

impl TotalResources {
    /// Returns the limit, or the request if there is no limit.
    fn ceiling(self) -> Option<LoadCeiling> {
        let limit = self.limits.map(|value| LoadCeiling { value, name: "limit" });
        limit.or(self.requests.map(|value| LoadCeiling { value, name: "request" }))
    }
}

/// Returns true if containers can have requests and limits for this metric.
fn is_resource(metric: &str) -> bool {
    matches!(metric, "cpu" | "memory")
}

fn total_resources(workload: &Value, metric: &str) -> TotalResources {
    if !is_resource(metric) {
        return TotalResources::default();
    }
    let replicas = match workload["kind"].as_str() {
        Some("DaemonSet") => &workload["status"]["desiredNumberScheduled"],
        _ => &workload["spec"]["replicas"],
    };
    let replicas = replicas.as_u64().unwrap_or(1) as f64;
    let containers = workload["spec"]["template"]["spec"]["containers"].as_array();
    // If one container has no limit, the whole workload has none.
    let sum = |what: &str| {
        let each = containers
            .into_iter()
            .flatten()
            .map(|container| container["resources"][what][metric].as_str()?.parse::<Quantity>().ok());
        let sum: Quantity = each.collect::<Option<Vec<_>>>()?.into_iter().sum();
        Some(sum.millis() as f64 / 1000.0 * replicas).filter(|sum| *sum > 0.0)
    };
    TotalResources { requests: sum("requests"), limits: sum("limits") }
}

impl ForecastSubject {
    fn answer(&self, history: MetricHistory, now: Timestamp) -> Answer {
        let warnings = history.warnings.clone();
        match history.forecast(self.horizon, now) {
            Ok((series, forecast)) => self.success(series, forecast, &warnings),
            Err(reason) => self.refusal(&reason.to_string(), &warnings),
        }
    }

    fn title(&self) -> String {
        let ahead = duration(self.horizon.as_secs() as i64);
        format!("{} of {} in {}, next {ahead}", self.metric, self.workload, self.location)
    }

    fn refusal(&self, why: &str, warnings: &[String]) -> Answer {
        Answer {
            title: format!("No forecast: {}", self.title()),
            text: Some(format!("{}{}.", why[..1].to_uppercase(), &why[1..])),
            fields: missing_data_field(warnings).into_iter().collect(),
            ..Answer::default()
        }
    }

    fn success(&self, series: Series, forecast: Forecast, warnings: &[String]) -> Answer {
        let (interval_80, interval_95) = (forecast.interval(0.8), forecast.interval(0.95));
        let history = series.values();
        // The forecast continues the series, so its first step follows the last sample.
        let first_step = history.len();
        let format_amount = |value: f64| amount(&self.metric, value);
        let Some(peak) = peak_index(forecast.mean.iter().copied()) else {
            return self.refusal("the forecast period is empty", warnings);
        };
        let expected = forecast.mean[peak];
        let mut text = format!(
            "Expected to peak at {} around {} (80 % likely between {} and {}).",
            format_amount(expected),
            moment(&series, first_step + peak),
            format_amount(interval_80.lower[peak]),
            format_amount(interval_80.upper[peak])
        );
        if let Some(ceiling) = self.total_resources.ceiling() {
            let ceiling_text = format!("the {} of {}", ceiling.name, format_amount(ceiling.value));
            let exceeds = |value: &f64| *value > ceiling.value;
            let time_of = |step: usize| moment(&series, first_step + step);
            let comparison = if let Some(step) = forecast.mean.iter().position(exceeds) {
                format!("The load is expected to exceed {ceiling_text} starting at {}", time_of(step))
            } else if let Some(step) = interval_95.upper.iter().position(exceeds) {
                format!("The load may exceed {ceiling_text} starting at {} (95 % interval)", time_of(step))
            } else {
                format!("That is {:.0} % of {ceiling_text}", expected / ceiling.value * 100.0)
            };
            text.push_str(&format!(" {comparison}."));
        }
        let last = history.iter().rev().find(|value| value.is_finite()).copied().unwrap_or(f64::NAN);
        let worst = interval_95.upper.iter().copied().fold(f64::MIN, f64::max);
        let mut fields = vec![
            ("now".to_string(), format_amount(last)),
            (
                "peak".to_string(),
                format!("{}, 95 %: up to {}", format_amount(expected), format_amount(worst)),
            ),
        ];
        let totals = [("requests", self.total_resources.requests), ("limits", self.total_resources.limits)];
        let amount_or_none = |value: Option<f64>| value.map_or_else(|| "none".into(), format_amount);
        if is_resource(&self.metric) {
            fields.extend(totals.map(|(name, value)| (name.to_string(), amount_or_none(value))));
        }
        fields.extend(account(&series, &forecast).into_iter().map(|(label, text)| (label.to_string(), text)));
        fields.extend(missing_data_field(warnings));
        let plot = Plot {
            title: format!("{} ({})", self.title(), unit(&self.metric)),
            alt: format!("{}: {text}", self.title()),
            capacity: self.total_resources.ceiling().map(|ceiling| ceiling.value),
            proposal: Vec::new(),
            series,
            forecast,
        };
        Answer {
            title: self.title(),
            text: Some(text),
            fields,
            plot: Some(Box::new(plot)),
            ..Answer::default()
        }
    }
}

fn unit(metric: &str) -> &str {
    match metric {
        "cpu" => "cores",
        "memory" => "bytes",
        "qps" => "requests a second",
        "replicas" => "pods",
        _ => "as measured",
    }
}

fn missing_data_field(warnings: &[String]) -> Option<(String, String)> {
    let text = format!("Prometheus warns that data may be missing: {}", warnings.join("; "));
    (!warnings.is_empty()).then(|| ("partial".to_string(), text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const START: i64 = 1_767_225_600;

    fn subject(requests: Option<f64>, limits: Option<f64>) -> ForecastSubject {
        ForecastSubject {
            metric: "cpu".into(),
            workload: "Deployment checkout".into(),
            location: "prod-eu/shop".into(),
            horizon: Duration::from_secs(24 * 3600),
            total_resources: TotalResources { requests, limits },
        }
    }

    /// Returns samples every five minutes: a daily wave of 0.5 to 1.5 cores. It peaks at 18:00.
    fn history(days: i64) -> (MetricHistory, Timestamp) {
        let wave = |step: i64| 1.0 - 0.5 * ((step % 288) as f64 / 288.0 * std::f64::consts::TAU).sin();
        let values: Vec<f64> = (0..days * 288).map(wave).collect();
        let newest = START + (values.len() as i64 - 1) * 300;
        let series = Series::new(values).every(Duration::from_secs(300)).starting_at(START);
        let history = MetricHistory {
            promql: "up".into(),
            series: Some(series),
            newest: Some(newest),
            warnings: vec![],
        };
        (history, Timestamp::from_second(newest + 60).unwrap())
    }

    #[test]
    fn the_answer_has_the_peak_with_its_time_interval_and_capacity() {
        let (past, now) = history(14);
        let answer = subject(Some(2.0), None).answer(past, now);
        assert_eq!(answer.title, "cpu of Deployment checkout in prod-eu/shop, next 24h");
        let text = answer.text.unwrap();
        assert!(
            text.starts_with(
                "Expected to peak at 1.5 cores around 2026-01-15 18:00 UTC (80 % likely between 1."
            ),
            "{text}"
        );
        assert!(text.ends_with("That is 75 % of the request of 2 cores."), "{text}");
        let labels: Vec<&str> = answer.fields.iter().map(|(label, _)| label.as_str()).collect();
        assert_eq!(
            labels,
            [
                "now",
                "peak",
                "requests",
                "limits",
                "seasons",
                "trend changes",
                "methods",
                "backtest",
                "baseline",
                "coverage"
            ]
        );
        let plot = answer.plot.unwrap();
        assert_eq!((plot.forecast.mean.len(), plot.capacity), (288, Some(2.0)));
    }

    #[test]
    fn the_answer_says_when_a_limit_will_be_exceeded() {
        let (past, now) = history(14);
        let text = subject(Some(2.0), Some(1.25)).answer(past, now).text.unwrap();
        assert!(text.contains("to exceed the limit of 1.25 cores starting at 2026-01-15 14:"), "{text}");
    }

    #[test]
    fn an_unreliable_forecast_has_no_number() {
        let refused = |past: MetricHistory, now: Timestamp| {
            let answer = subject(None, None).answer(past, now);
            assert!(answer.title.starts_with("No forecast: cpu of") && answer.plot.is_none());
            answer.text.unwrap()
        };
        let (past, now) = history(14);
        assert!(
            refused(MetricHistory { series: None, newest: None, ..past }, now)
                .contains("There are no samples for the query up")
        );
        let (past, now) = history(14);
        let later = now + jiff::SignedDuration::from_hours(3);
        assert!(refused(past, later).starts_with("The newest sample is 3h1m old; check"));
        let (mut past, now) = history(14);
        let short: Vec<f64> = past.series.as_ref().unwrap().values().iter().take(40).copied().collect();
        past.series = Some(Series::new(short).every(Duration::from_secs(300)));
        let said = refused(past, now);
        assert!(said.starts_with("A forecast of 24h needs "), "{said}");
        assert!(said.contains(" of history, but only 3h20m is available"), "{said}");
        let (mut past, now) = history(14);
        let values = past.series.unwrap().values().to_vec().into_iter().enumerate();
        let values: Vec<f64> = values.map(|(i, v)| if i % 3 == 0 { v } else { f64::NAN }).collect();
        past.series = Some(Series::new(values).every(Duration::from_secs(300)));
        assert!(refused(past, now).contains("samples are missing"));
    }

    #[test]
    fn a_partial_answer_has_a_note() {
        let (mut past, now) = history(14);
        past.warnings = vec!["store eu-2 is down".into()];
        let (label, text) = subject(None, None).answer(past, now).fields.pop().unwrap();
        assert!(label == "partial" && text.ends_with("store eu-2 is down"));
    }

    #[test]
    fn capacity_is_the_sum_of_all_replicas_and_unknown_without_requests() {
        let workload = |second: Value| {
            json!({"kind": "Deployment", "spec": {"replicas": 4, "template": {"spec": {"containers": [
                {"resources": {"requests": {"cpu": "250m", "memory": "64Mi"}, "limits": {"cpu": "1"}}}, second]}}}})
        };
        let both = workload(json!({"resources": {"requests": {"cpu": "0.5"}, "limits": {"cpu": "500m"}}}));
        assert_eq!(total_resources(&both, "cpu"), TotalResources { requests: Some(3.0), limits: Some(6.0) });
        assert_eq!(total_resources(&both, "memory"), TotalResources::default());
        assert_eq!(total_resources(&workload(json!({})), "cpu"), TotalResources::default());
        assert_eq!(total_resources(&both, "qps"), TotalResources::default());
    }

    #[test]
    fn the_forecast_period_has_bounds() {
        assert_eq!(parse_horizon("24h"), Ok(Duration::from_secs(86_400)));
        assert_eq!(parse_horizon("7d"), Ok(Duration::from_secs(7 * 86_400)));
        for wrong in ["", "soon", "5m", "-1d", "90d", "1y"] {
            assert!(parse_horizon(wrong).is_err(), "{wrong}");
        }
    }
}
