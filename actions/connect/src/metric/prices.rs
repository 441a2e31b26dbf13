//! Reads the prices of a cluster's nodes from the metrics of OpenCost.

use super::client::Prometheus;
use super::error::Result;
use jiff::Timestamp;
use model::Prices;

impl Prometheus {
    /// Returns the mean prices of the nodes, or `None` if there are none for cores and memory.
    pub async fn node_prices(&self, now: Timestamp) -> Result<Option<Prices>> {
        let labels = self.labels();
        let query =
            format!(r#"avg by (__name__) ({{{labels}__name__=~"node_(cpu|ram|gpu)_hourly_cost"}} > 0)"#);
        let samples = self.instant(&query, now).await?.complete()?;
        let [core, gib, gpu] = ["cpu", "ram", "gpu"].map(|resource| {
            let name = format!("node_{resource}_hourly_cost");
            let sample = samples.iter().find(|sample| sample.labels.get("__name__") == Some(&name));
            sample.map(|sample| sample.value).filter(|price| price.is_finite())
        });
        let usual = Prices::default();
        let gpu_hour = gpu.unwrap_or(usual.gpu_hour);
        Ok(core.zip(gib).map(|(core_hour, gib_hour)| Prices { core_hour, gib_hour, gpu_hour, ..usual }))
    }
}
