//! A pool for which the overview of a fleet advises a standing plan.

use super::Cents;
use capacity::standing::PoolAdvice;
use model::Prices;

/// Spare nodes save waiting and cost money, so no total counts them.
#[derive(Clone, Debug, PartialEq)]
pub struct FleetPool {
    pub cluster: String,
    pub advice: PoolAdvice,
}

impl FleetPool {
    /// The namespace that the advice offers for the placeholders.
    pub const NAMESPACE: &str = "default";

    pub fn in_words(&self, prices: &Prices) -> String {
        let PoolAdvice { pool, pending_minutes: (planned, usual), extra } = &self.advice;
        format!(
            "With a standing plan for pool {pool} in {}, pods would be pending for {planned} min a day instead of \
             {usual}, for {} more per month.",
            self.cluster,
            Cents::of(extra.max(0.0)).words(prices)
        )
    }

    pub fn command(&self) -> String {
        format!("spare-nodes pool/{} -n {} -c {}", self.advice.pool, FleetPool::NAMESPACE, self.cluster)
    }
}
