//! `[cost]`: the prices of cores, memory, GPUs and disks.

use super::Resources;
use serde::Deserialize;
use std::collections::BTreeMap;

const GIB: f64 = (1_u64 << 30) as f64;
const HOURS_PER_MONTH: f64 = 730.0;

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Prices {
    pub currency: String,
    pub core_hour: f64,
    /// The price of a GiB of memory per hour.
    pub gib_hour: f64,
    pub gpu_hour: f64,
    /// The price per GiB and month for each storage class.
    pub storage: BTreeMap<String, f64>,
    /// The price per GiB and month for all other storage classes.
    pub other_storage: f64,
    /// False without the table `[cost]`. Then the prices of OpenCost count, where a cluster has them.
    #[serde(skip, default = "configured")]
    pub is_configured: bool,
}

fn configured() -> bool {
    true
}

/// Typical list prices of large cloud providers.
impl Default for Prices {
    fn default() -> Prices {
        Prices {
            currency: "USD".into(),
            core_hour: 0.03,
            gib_hour: 0.004,
            gpu_hour: 1.0,
            storage: BTreeMap::new(),
            other_storage: 0.1,
            is_configured: false,
        }
    }
}

impl Prices {
    pub fn check(self) -> Result<Prices, String> {
        let fixed = [self.core_hour, self.gib_hour, self.gpu_hour, self.other_storage];
        let is_price = |price: &f64| price.is_finite() && *price >= 0.0;
        match fixed.iter().chain(self.storage.values()).find(|price| !is_price(price)) {
            Some(price) => Err(format!("[cost]: {price} is not a price; write a number of 0 or more")),
            None => Ok(self),
        }
    }

    pub fn compute(&self, cores: f64, bytes: f64, gpus: f64) -> f64 {
        HOURS_PER_MONTH * (cores * self.core_hour + bytes / GIB * self.gib_hour + gpus * self.gpu_hour)
    }

    /// Returns the price of cores and bytes that are multiplied by their hours.
    pub fn of_hours(&self, Resources { cores, bytes }: Resources) -> f64 {
        self.compute(cores, bytes, 0.0) / HOURS_PER_MONTH
    }

    pub fn disk(&self, class: Option<&str>, bytes: f64) -> f64 {
        let price = class.and_then(|class| self.storage.get(class)).unwrap_or(&self.other_storage);
        bytes / GIB * price
    }

    /// Formats an amount, such as `1240 USD` or `0.35 USD`.
    pub fn words(&self, amount: f64) -> String {
        let places = if amount < 10.0 { 2 } else { 0 };
        // Adding zero turns -0.0, the sum of no amounts, into 0.0.
        format!("{:.places$} {}", amount + 0.0, self.currency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_costs_have_no_minus_sign() {
        let prices = Prices { currency: "EUR".into(), ..Prices::default() };
        assert_eq!(prices.words(std::iter::empty::<f64>().sum()), "0.00 EUR");
    }

    #[test]
    fn a_storage_class_can_have_its_own_price() {
        let read = |text: &str| serde_json::from_str::<Prices>(text).unwrap().check();
        let prices = read(r#"{"currency": "EUR", "storage": {"fast": 0.2}}"#).unwrap();
        assert_eq!(prices.words(prices.disk(Some("fast"), 100.0 * GIB)), "20 EUR");
        assert!(prices.is_configured);
        assert_eq!(prices.words(prices.disk(None, GIB)), "0.10 EUR");
        assert_eq!(
            read(r#"{"core_hour": -1.0}"#).unwrap_err(),
            "[cost]: -1 is not a price; write a number of 0 or more"
        );
    }
}
