//! Parses responses of the Prometheus API.

use super::error::MetricError;
use crate::endpoint::hide_credentials;
use http::HeaderValue;
use prometheus_http_query::response;
use prometheus_http_query::response::Data;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use text::secret::hide;

/// Maximum number of warnings that Petrel keeps of one response. Hiding their secrets takes time.
const MAX_WARNINGS: usize = 10;

/// The result of a Prometheus query, which may be incomplete.
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement<T> {
    pub data: T,
    /// Empty if the data is complete.
    pub warnings: Vec<MissingData>,
}

impl<T> Measurement<T> {
    /// Returns the data, or fails if a part of it may be missing.
    pub fn complete(self) -> Result<T, MetricError> {
        match self.warnings.into_iter().next() {
            Some(warning) => Err(MetricError::Partial { warning }),
            None => Ok(self.data),
        }
    }
}

/// Why a result may lack data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingData {
    #[error("a storage node did not answer")]
    StorageNode,
    /// The server's own warning, without secrets.
    #[error("{0}")]
    Reported(String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reading {
    Value(f64),
    /// The value is NaN or infinite, for example after a division by zero.
    NotANumber,
    Missing,
}

impl Reading {
    /// Returns the number if it exists and is finite.
    pub fn value(self) -> Option<f64> {
        match self {
            Reading::Value(value) => Some(value),
            Reading::NotANumber | Reading::Missing => None,
        }
    }
}

/// The value of a Prometheus series at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    pub labels: BTreeMap<String, String>,
    /// The value in the response, which can be NaN or infinite.
    pub value: f64,
}

/// The values of a Prometheus series over time.
#[derive(Clone, Debug, PartialEq)]
pub struct TimeSeries {
    pub labels: BTreeMap<String, String>,
    /// Pairs of Unix time in seconds and value, oldest first. Missing samples are left out.
    pub points: Vec<(i64, f64)>,
}

/// The JSON object around every query result.
/// Format: <https://prometheus.io/docs/prometheus/latest/querying/api/>.
/// The crate `prometheus-http-query` has a similar type, but without warnings.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrometheusResponse {
    status: String,
    data: Option<Data>,
    #[serde(default)]
    warnings: Vec<QueryWarning>,
    /// VictoriaMetrics sets this instead of a warning if a storage node is down.
    #[serde(default)]
    is_partial: bool,
    #[serde(default)]
    error_type: String,
    #[serde(default)]
    error: String,
}

#[derive(Deserialize)]
#[serde(from = "String")]
enum QueryWarning {
    /// Thanos also lists hints about the style of a query as warnings.
    StyleHint,
    MissingData(String),
}

impl From<String> for QueryWarning {
    fn from(text: String) -> QueryWarning {
        if text.starts_with("PromQL info:") {
            QueryWarning::StyleHint
        } else {
            QueryWarning::MissingData(text)
        }
    }
}

impl PrometheusResponse {
    fn parse(body: &[u8]) -> serde_json::Result<PrometheusResponse> {
        serde_json::from_slice(body).or_else(|error| {
            // Google's managed service writes an empty result as `null`.
            let mut response: Value = serde_json::from_slice(body)?;
            *response.pointer_mut("/data/result").filter(|result| result.is_null()).ok_or(error)? = json!([]);
            serde_json::from_str(&response.to_string())
        })
    }

    /// Returns the reasons why data may be missing.
    fn missing_data(&self, hide: impl Fn(&str) -> String) -> Vec<MissingData> {
        let reported = self.warnings.iter().filter_map(|warning| match warning {
            QueryWarning::StyleHint => None,
            QueryWarning::MissingData(text) => Some(MissingData::Reported(hide(text))),
        });
        self.is_partial
            .then_some(MissingData::StorageNode)
            .into_iter()
            .chain(reported)
            .take(MAX_WARNINGS)
            .collect()
    }
}

/// The query and its cluster, for error messages.
#[derive(Clone, Copy)]
pub(super) struct QueryOrigin<'a> {
    pub cluster: &'a str,
    pub query: &'a str,
    pub seconds: u64,
}

impl QueryOrigin<'_> {
    /// Parses a response. `sent` is the request's header `Authorization`, which errors may repeat.
    pub fn read(
        &self,
        status: u16,
        body: &[u8],
        sent: Option<&HeaderValue>,
    ) -> Result<(Data, Vec<MissingData>), MetricError> {
        let hide = |text: &str| hide(&hide_credentials(text, sent));
        let cluster = self.cluster.to_string();
        if matches!(status, 401 | 403) {
            return Err(MetricError::SignIn { cluster, status });
        }
        let envelope = match PrometheusResponse::parse(body) {
            Ok(envelope) => envelope,
            Err(error) => {
                let text: String =
                    hide(&String::from_utf8_lossy(&body[..body.len().min(4096)])).chars().take(120).collect();
                return Err(match status {
                    200 => MetricError::Unreadable { cluster, why: hide(&error.to_string()) },
                    500.. => MetricError::Unavailable { cluster, why: format!("{status} {}", text.trim()) },
                    _ => MetricError::Unreadable { cluster, why: format!("{status} {}", text.trim()) },
                });
            }
        };
        let warnings = envelope.missing_data(hide);
        match (envelope.status.as_str(), envelope.data) {
            ("success", Some(data)) => Ok((data, warnings)),
            ("success", None) => Err(MetricError::Unreadable { cluster, why: "no data".into() }),
            _ => Err(self.refused(&envelope.error_type, hide(&envelope.error))),
        }
    }

    fn refused(&self, kind: &str, why: String) -> MetricError {
        let cluster = self.cluster.to_string();
        match kind {
            "timeout" => MetricError::Timeout { cluster, seconds: self.seconds },
            "bad_data" | "execution" => MetricError::Query { cluster, why, query: self.query.to_string() },
            _ => MetricError::Unavailable { cluster, why },
        }
    }
}

/// Returns the samples of an instant query. A scalar becomes a sample without labels.
pub(super) fn samples(data: Data) -> Result<Vec<Sample>, &'static str> {
    match data {
        Data::Vector(vector) => Ok(vector
            .into_iter()
            .map(|one| {
                let (labels, sample) = one.into_inner();
                Sample { labels: labels.into_iter().collect(), value: sample.value() }
            })
            .collect()),
        Data::Scalar(sample) => Ok(vec![Sample { labels: BTreeMap::new(), value: sample.value() }]),
        Data::Matrix(_) => Err("a range vector instead of an instant vector"),
    }
}

/// Appends the next part of a long time range to the samples of each series.
pub(super) fn gather(
    lines: &mut BTreeMap<BTreeMap<String, String>, Vec<(i64, f64)>>,
    data: Data,
) -> Result<(), &'static str> {
    let Data::Matrix(matrix) = data else { return Err("an instant vector instead of a range vector") };
    for one in matrix {
        let (labels, samples) = one.into_inner();
        let points = samples
            .iter()
            .map(|sample: &response::Sample| (sample.timestamp().round() as i64, sample.value()));
        lines.entry(labels.into_iter().collect()).or_default().extend(points);
    }
    Ok(())
}

/// Returns the single number that an instant query found. Fails if there are several series.
pub(super) fn reading(samples: &[Sample], query: &str) -> Result<Reading, MetricError> {
    match samples {
        [] => Ok(Reading::Missing),
        [one] if one.value.is_finite() => Ok(Reading::Value(one.value)),
        [_] => Ok(Reading::NotANumber),
        several => Err(MetricError::Several { count: several.len(), query: query.to_string() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ASKED: QueryOrigin<'static> = QueryOrigin { cluster: "lab", query: "up", seconds: 5 };

    fn value(result: &str) -> Result<Reading, MetricError> {
        let body = format!(r#"{{"status":"success","data":{{"resultType":"vector","result":[{result}]}}}}"#);
        let (data, _) = ASKED.read(200, body.as_bytes(), None)?;
        reading(&samples(data).unwrap(), "up")
    }

    #[test]
    fn a_value_a_missing_value_and_nan_are_distinguished() {
        assert_eq!(value(r#"{"metric":{},"value":[1,"0"]}"#).unwrap(), Reading::Value(0.0));
        assert_eq!(value("").unwrap(), Reading::Missing);
        for strange in ["NaN", "+Inf", "-Inf"] {
            let sample = format!(r#"{{"metric":{{}},"value":[1,"{strange}"]}}"#);
            assert_eq!(value(&sample).unwrap(), Reading::NotANumber, "{strange}");
        }
        let two = r#"{"metric":{"a":"1"},"value":[1,"0"]},{"metric":{"a":"2"},"value":[1,"0"]}"#;
        assert!(value(two).unwrap_err().to_string().contains("returned 2 series instead of one"));
    }

    #[test]
    fn a_partial_answer_keeps_its_warnings() {
        let body = r#"{"status":"success","warnings":["store eu-2 is down"],"data":{"resultType":"scalar","result":[1,"4"]}}"#;
        let (data, warnings) = ASKED.read(200, body.as_bytes(), None).unwrap();
        assert_eq!(samples(data).unwrap()[0].value, 4.0);
        assert_eq!(warnings, [MissingData::Reported("store eu-2 is down".into())]);
    }

    /// Returns the warnings of a response with these additional fields.
    fn warnings(fields: &str) -> Vec<MissingData> {
        let body = format!(r#"{{"status":"success",{fields},"data":{{"resultType":"vector","result":[]}}}}"#);
        ASKED.read(200, body.as_bytes(), None).unwrap().1
    }

    #[test]
    fn a_partial_answer_of_victoria_metrics_has_a_warning() {
        assert_eq!(warnings(r#""isPartial":true"#), [MissingData::StorageNode]);
        assert!(warnings(r#""isPartial":false"#).is_empty());
    }

    #[test]
    fn hints_of_thanos_are_no_warnings() {
        let hints = r#""PromQL info: metric might not be a counter","#.repeat(MAX_WARNINGS);
        assert_eq!(
            warnings(&format!(r#""warnings":[{hints}"a store is down"]"#)),
            [MissingData::Reported("a store is down".into())]
        );
    }

    #[test]
    fn a_result_of_null_is_empty() {
        let body = r#"{"status":"success","data":{"resultType":"matrix","result":null}}"#;
        assert!(
            matches!(ASKED.read(200, body.as_bytes(), None), Ok((Data::Matrix(all), _)) if all.is_empty())
        );
    }

    #[test]
    fn every_refusal_says_what_to_do() {
        let said =
            |status: u16, body: &str| ASKED.read(status, body.as_bytes(), None).unwrap_err().to_string();
        let refused = |kind: &str| format!(r#"{{"status":"error","errorType":"{kind}","error":"why"}}"#);
        assert!(!said(502, "no route to http://app:hunter2@thanos").contains("hunter2"));
        insta::assert_snapshot!(
            [
                said(400, &refused("bad_data")),
                said(422, &refused("execution")),
                said(503, &refused("timeout")),
                said(500, &refused("internal")),
                said(401, "no"),
                said(404, "<html>not here</html>"),
                said(502, "bad gateway"),
                said(200, "<html>sign in</html>"),
            ]
            .join("\n")
        );
    }
}
