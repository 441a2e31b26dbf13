//! A client for the Prometheus API, based on the crate `prometheus-http-query`.
//! Adds warnings about incomplete results, a size limit, and long time ranges in several requests.

use super::answer::{self, Measurement, MissingData, QueryOrigin, Reading, Sample, TimeSeries};
use super::config::PrometheusConfig;
use super::error::{MetricError, Result};
use super::range::Range;
use super::signal::ObjectiveSignal;
use http::{HeaderName, HeaderValue, header::AUTHORIZATION};
use jiff::Timestamp;
use prometheus_http_query::{Client, response::Data};
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::{collections::BTreeMap, error::Error, time::Duration};
use text::error::error_chain;

/// Maximum size of a result in bytes. A long time range can need several responses.
const ANSWER_LIMIT: usize = 32 << 20;
/// Maximum number of concurrent queries to one Prometheus server. Other queries wait.
const AT_ONCE: usize = 8;
const TENANT: HeaderName = HeaderName::from_static("x-scope-orgid");

/// A client for one cluster's Prometheus server. Clones share the connection.
#[derive(Clone)]
pub struct Prometheus(Arc<ClientState>);

/// Returns the Unix socket that leads to the Service of a URL.
type OpenTunnel = Box<dyn Fn(&str) -> std::result::Result<PathBuf, String> + Send + Sync>;

struct ClientState {
    tunnel: OpenTunnel,
    cluster: String,
    config: PrometheusConfig,
    /// The HTTP client. The first query creates it, because it has to read certificates.
    client: tokio::sync::OnceCell<Client>,
    turns: tokio::sync::Semaphore,
    objectives: RwLock<Vec<ObjectiveSignal>>,
}

#[derive(Clone, Copy)]
enum QueryTime {
    At(Timestamp),
    Through { start: i64, end: i64, step: i64 },
}

impl Prometheus {
    /// Creates the client without reading files or connecting.
    pub fn new(cluster: &str, config: PrometheusConfig) -> Prometheus {
        Prometheus::in_cluster(cluster, config, Box::new(|_| Err("port_forward needs a cluster".into())))
    }

    /// Like [`Prometheus::new`]. With `port_forward`, the client connects through `tunnel`.
    pub fn in_cluster(cluster: &str, config: PrometheusConfig, tunnel: OpenTunnel) -> Prometheus {
        Prometheus(Arc::new(ClientState {
            tunnel,
            cluster: cluster.to_string(),
            config,
            client: tokio::sync::OnceCell::new(),
            turns: tokio::sync::Semaphore::new(AT_ONCE),
            objectives: RwLock::default(),
        }))
    }

    pub fn cluster(&self) -> &str {
        &self.0.cluster
    }

    pub fn config(&self) -> &PrometheusConfig {
        &self.0.config
    }

    /// Replaces the objectives that judge changes in this cluster. They come from the rule files.
    pub fn set_objectives(&self, objectives: Vec<ObjectiveSignal>) {
        *self.0.objectives.write().unwrap_or_else(PoisonError::into_inner) = objectives;
    }

    pub(super) fn objectives_of(&self, workload: &model::ObjectRef) -> Vec<ObjectiveSignal> {
        let own = (&workload.kind, &workload.namespace, &workload.name);
        let all = self.0.objectives.read().unwrap_or_else(PoisonError::into_inner);
        let is_own = |ObjectiveSignal { workload: of, .. }: &&ObjectiveSignal| {
            (&of.kind, &of.namespace, &of.name) == own
        };
        all.iter().filter(is_own).cloned().collect()
    }

    /// Returns the values of all matching series at one time.
    pub async fn instant(&self, query: &str, at: Timestamp) -> Result<Measurement<Vec<Sample>>> {
        let mut room = ANSWER_LIMIT;
        let (data, warnings) = self.ask(query, QueryTime::At(at), &mut room).await?;
        Ok(Measurement { data: answer::samples(data).map_err(|why| self.unreadable(why))?, warnings })
    }

    /// Returns the result of a query that finds at most one series.
    pub async fn value(&self, query: &str, at: Timestamp) -> Result<Measurement<Reading>> {
        let measured = self.instant(query, at).await?;
        Ok(Measurement { data: answer::reading(&measured.data, query)?, warnings: measured.warnings })
    }

    /// Returns the values of all matching series over time. Long ranges need several requests.
    pub async fn range(&self, query: &str, range: Range) -> Result<Measurement<Vec<TimeSeries>>> {
        let (mut lines, mut warnings, mut room) = (BTreeMap::new(), Vec::new(), ANSWER_LIMIT);
        for (start, end) in range.pieces() {
            let piece = QueryTime::Through { start, end, step: range.step() };
            let (data, more) = self.ask(query, piece, &mut room).await?;
            answer::gather(&mut lines, data).map_err(|why| self.unreadable(why))?;
            warnings
                .extend(more.into_iter().filter(|warning| !warnings.contains(warning)).collect::<Vec<_>>());
        }
        let data = lines.into_iter().map(|(labels, points)| TimeSeries { labels, points }).collect();
        Ok(Measurement { data, warnings })
    }

    /// Returns the points of a query that finds at most one series, or an empty list.
    pub async fn line(&self, query: &str, range: Range) -> Result<Measurement<Vec<(i64, f64)>>> {
        let Measurement { mut data, warnings } = self.range(query, range).await?;
        if data.len() > 1 {
            return Err(MetricError::Several { count: data.len(), query: query.to_string() });
        }
        Ok(Measurement { data: data.pop().map(|line| line.points).unwrap_or_default(), warnings })
    }

    /// Sends one request, and subtracts the size of its response from `room`, the remaining limit.
    #[tracing::instrument(
        level = "debug", name = "query Prometheus", skip_all,
        fields(otel.kind = "client", k8s.cluster.name = self.cluster())
    )]
    async fn ask(
        &self,
        query: &str,
        moment: QueryTime,
        room: &mut usize,
    ) -> Result<(Data, Vec<MissingData>)> {
        let asked = QueryOrigin { cluster: self.cluster(), query, seconds: self.0.config.timeout_s };
        let asking = async {
            // Waiting for the semaphore cannot fail, because nobody closes it.
            let _turn = self.0.turns.acquire().await;
            let client = self.0.client.get_or_try_init(|| self.connect()).await?;
            let header = self.authorization().await?;
            let response = self.send(client, header.clone(), query, moment).await?;
            let status = response.status().as_u16();
            let body = self.body(response, query, room).await?;
            asked.read(status, &body, header.as_ref())
        };
        let late = |_| MetricError::Timeout { cluster: self.cluster().to_string(), seconds: asked.seconds };
        tokio::time::timeout(self.timeout(), asking).await.map_err(late)?
    }

    /// Sends a query with GET, because some tokens do not allow POST.
    async fn send(
        &self,
        client: &Client,
        header: Option<HeaderValue>,
        query: &str,
        moment: QueryTime,
    ) -> Result<reqwest::Response> {
        let milliseconds = i64::try_from(self.timeout().as_millis()).unwrap_or(i64::MAX);
        let tenant = self.0.config.tenant_header().map_err(|why| self.config_error(why))?;
        let headers = [(AUTHORIZATION, header), (TENANT, tenant)];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let sent = match moment {
            QueryTime::At(at) => {
                let mut request = client.query(query).at(at.as_second()).timeout(milliseconds);
                for (name, value) in headers {
                    request = request.header(name, value);
                }
                request.get_raw().await
            }
            QueryTime::Through { start, end, step } => {
                let mut request = client.query_range(query, start, end, step as f64).timeout(milliseconds);
                for (name, value) in headers {
                    request = request.header(name, value);
                }
                request.get_raw().await
            }
        };
        // Report only the inner error. The outer errors contain the whole URL with the query.
        sent.map_err(|error| self.unreachable(error.source().and_then(Error::source).unwrap_or(&error)))
    }

    async fn body(&self, mut response: reqwest::Response, query: &str, room: &mut usize) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(piece) =
            response.chunk().await.map_err(|error| self.unreachable(&error.without_url()))?
        {
            *room = room.checked_sub(piece.len()).ok_or_else(|| MetricError::TooLarge {
                cluster: self.cluster().to_string(),
                limit_mib: ANSWER_LIMIT >> 20,
                query: query.to_string(),
            })?;
            body.extend_from_slice(&piece);
        }
        Ok(body)
    }

    async fn authorization(&self) -> Result<Option<HeaderValue>> {
        self.0.config.login().authorization().await.map_err(|why| self.config_error(why))
    }

    async fn connect(&self) -> Result<Client> {
        let config = &self.0.config;
        config.check().map_err(|why| self.config_error(why))?;
        let socket = config.port_forward.then(|| (self.0.tunnel)(&config.url)).transpose();
        let socket = socket.map_err(|why| self.config_error(why))?;
        let client = config
            .login()
            .client_through(crate::endpoint::ServiceRoute::Direct, socket)
            .await
            .map_err(|why| self.config_error(why))?;
        Client::from(client, config.url.trim_end_matches('/'))
            .map_err(|error| self.config_error(error_chain(&error)))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.0.config.timeout_s)
    }

    fn config_error(&self, why: String) -> MetricError {
        MetricError::Config { cluster: self.cluster().to_string(), why }
    }

    fn unreachable(&self, error: &dyn Error) -> MetricError {
        MetricError::Unreachable { cluster: self.cluster().to_string(), why: error_chain(error) }
    }

    fn unreadable(&self, why: &str) -> MetricError {
        MetricError::Unreadable { cluster: self.cluster().to_string(), why: why.to_string() }
    }
}
