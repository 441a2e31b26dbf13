//! A gauge with one series per request or cluster. With a plain count, the alert about the first
//! case would hide all later ones.

use super::register::Registry;
use arc_swap::ArcSwap;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use std::{collections::BTreeMap, fmt, sync::Arc};

/// Has the value 0 or 1 for each value of its label. Has no series until it is set.
#[derive(Clone, Debug)]
pub struct FlagGauge {
    label: &'static str,
    flags: Arc<ArcSwap<BTreeMap<String, bool>>>,
}

impl FlagGauge {
    pub(super) fn register(registry: &mut Registry, name: &str, label: &'static str, help: &str) -> Self {
        let gauge = FlagGauge { label, flags: Arc::default() };
        registry.register(name, help, gauge.clone());
        gauge
    }

    /// Replaces all series at once, so that a concurrent scrape misses none.
    pub fn set(&self, flags: impl IntoIterator<Item = (String, bool)>) {
        self.flags.store(Arc::new(flags.into_iter().collect()));
    }
}

impl EncodeMetric for FlagGauge {
    fn encode(&self, mut encoder: MetricEncoder) -> fmt::Result {
        self.flags.load().iter().try_for_each(|(name, is_set)| {
            encoder.encode_family(&[(self.label, name.as_str())])?.encode_gauge(&i64::from(*is_set))
        })
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
