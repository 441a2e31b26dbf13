//! Reads metrics from a cluster's Prometheus, such as the resource usage of workloads.
//!
//! Results distinguish a number, NaN, a missing value and an incomplete response.
//! User text becomes part of PromQL only as an escaped label value (G12).

mod account;
mod answer;
mod band;
mod calendar;
mod client;
mod config;
mod error;
mod history;
mod load;
mod look;
mod prices;
mod range;
mod signal;
mod template;
mod unit;
mod workload;

pub use account::{account, moment};
pub use answer::{Measurement, MissingData, Reading, Sample, TimeSeries};
pub use band::{Band, UsualRange};
pub use calendar::LoadCalendar;
pub use client::Prometheus;
pub use config::{PrometheusConfig, QueryConfig};
pub use error::MetricError;
pub use history::check_age;
pub use history::{MetricHistory, NoForecast, resolution, steps_over};
pub use load::{declared_amounts, declared_where, pod_group};
pub use look::PrometheusHealth;
pub use range::{Range, SETTLED};
pub use signal::{FoundSignals, ObjectiveSignal, SignalLook, Traffic, WatchTimes};
pub use template::{CLUSTER, METRICS, MetricScope, check_template};
pub use unit::{amount, digits};
pub use workload::CLUSTER_LABELS;
pub use workload::Metric;
