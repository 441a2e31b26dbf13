//! One workload in the overview of a fleet, and how such rows are ranked and summed up.

use super::Cents;
use crate::cards::Tone;
use capacity::load::{SizeFinding, Sizing};
use model::{ObjectRef, Prices, Resources, Target};

/// The amounts are averages over time, for all pods together. Money is per month.
#[derive(Clone, Debug, PartialEq)]
pub struct FleetRow {
    pub target: Target,
    pub pods: f64,
    pub requested: Resources,
    pub gpus: f64,
    pub used: Option<Resources>,
    /// The requests after the advice. `None` without enough history.
    pub advised: Option<Resources>,
    pub cost: Cents,
    pub advised_cost: Cents,
    /// `None` without enough history.
    pub finding: Option<SizeFinding>,
    /// What `resize` would change, such as `cpu 500m → 200m`.
    pub advice: Vec<String>,
    /// True if a standing plan scales the workload.
    pub is_planned: bool,
    /// What a new standing plan would save at the present size.
    pub plan_saving: Option<Cents>,
}

impl FleetRow {
    pub fn of(cluster: &str, sizing: &Sizing, prices: &Prices) -> FleetRow {
        let (workload, advice) = (&sizing.workload, sizing.advice.as_ref().ok());
        let (now, then) = sizing.costs(prices);
        FleetRow {
            target: Target::new(cluster, workload.namespace.as_deref(), &workload.kind, &workload.name),
            pods: sizing.pods(),
            requested: sizing.requested(),
            gpus: sizing.size.gpus * sizing.pods(),
            used: sizing.used(),
            advised: sizing.advised(),
            cost: Cents::of(now),
            advised_cost: Cents::of(then),
            finding: advice.map(|advice| advice.finding),
            advice: advice.map(|advice| advice.words()).unwrap_or_default(),
            is_planned: sizing.size.autoscaler.as_ref().is_some_and(|scaling| scaling.is_planned),
            plan_saving: None,
        }
    }

    /// Gives the row of a workload the monthly saving of a new plan, if it has advice and no plan.
    pub fn add_plan(rows: &mut [FleetRow], cluster: &str, workload: &ObjectRef, saving: f64) {
        let target = Target::new(cluster, workload.namespace.as_deref(), &workload.kind, &workload.name);
        if let Some(row) =
            rows.iter_mut().find(|row| row.target == target && row.finding.is_some() && !row.is_planned)
        {
            row.plan_saving = Some(Cents::of(saving).min(row.cost));
        }
    }

    /// A new size and a plan take away the same idle cores, so only the larger saving counts.
    pub fn saving(&self) -> Cents {
        self.size_saving().max(self.plan_saving.unwrap_or_default())
    }

    pub fn plan_in_words(&self, prices: &Prices) -> Option<String> {
        Some(format!("a standing plan saves {}", self.plan_saving?.words(prices)))
    }

    pub fn size_saving(&self) -> Cents {
        (self.cost - self.advised_cost).max(Cents::ZERO)
    }

    /// Returns how much more the advice costs.
    pub fn extra(&self) -> Cents {
        (self.advised_cost - self.cost).max(Cents::ZERO)
    }

    pub fn is_at_risk(&self) -> bool {
        self.finding.is_some_and(|finding| finding < SizeFinding::Oversized)
    }

    pub fn state(&self) -> (&'static str, Tone) {
        match self.finding {
            Some(SizeFinding::Refused) => ("Out of range", Tone::Bad),
            Some(SizeFinding::OutOfMemory) => ("Out of memory", Tone::Bad),
            Some(SizeFinding::Throttled) => ("Throttled", Tone::Waiting),
            Some(SizeFinding::Starved) => ("Too small", Tone::Waiting),
            Some(SizeFinding::Oversized) => ("Too large", Tone::Working),
            Some(SizeFinding::Right) => ("Right size", Tone::Good),
            None => ("No data yet", Tone::Neutral),
        }
    }

    pub fn can_resize(&self) -> bool {
        !self.advice.is_empty()
    }

    pub fn namespace(&self) -> &str {
        self.target.namespace.as_deref().unwrap_or_default()
    }

    /// Returns a text such as `Deployment/checkout`.
    pub fn owner(&self) -> String {
        format!("{}/{}", self.target.kind, self.target.name)
    }

    pub fn pods_in_words(&self) -> String {
        ((self.pods * 10.0).round() / 10.0).to_string()
    }

    #[cfg(test)]
    pub(crate) fn example(name: &str, finding: SizeFinding, cost: f64, then: f64) -> FleetRow {
        FleetRow {
            target: Target::new("prod-eu", Some("shop"), model::Kind::Deployment, name),
            pods: 2.0,
            requested: Resources::default(),
            gpus: 0.0,
            used: None,
            advised: Some(Resources::default()),
            cost: Cents::of(cost),
            advised_cost: Cents::of(then),
            finding: Some(finding),
            advice: vec!["cpu 1 → 500m".into()],
            is_planned: false,
            plan_saving: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Saving,
    Risk,
    Cost,
}

impl Order {
    pub const ALL: [Order; 3] = [Order::Saving, Order::Risk, Order::Cost];

    pub fn name(self) -> &'static str {
        match self {
            Order::Saving => "saving",
            Order::Risk => "risk",
            Order::Cost => "cost",
        }
    }

    /// Returns `Saving` for an unknown name.
    pub fn named(name: &str) -> Order {
        Order::ALL.into_iter().find(|order| order.name() == name).unwrap_or(Order::Saving)
    }

    pub fn sort(self, rows: &mut [FleetRow]) {
        rows.sort_by(|a, b| {
            let saving = b.saving().cmp(&a.saving());
            let urgency = |row: &FleetRow| (row.finding.is_none(), row.finding);
            let risk = urgency(a).cmp(&urgency(b)).then(b.extra().cmp(&a.extra()));
            let cost = b.cost.cmp(&a.cost);
            match self {
                Order::Saving => saving.then(risk).then(cost),
                Order::Risk => risk.then(saving).then(cost),
                Order::Cost => cost,
            }
        });
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Totals {
    pub workloads: usize,
    pub at_risk: usize,
    /// The workloads with too little history.
    pub unknown: usize,
    pub cost: Cents,
    pub saving: Cents,
    /// The part of `saving` that new sizes alone would bring.
    pub size_saving: Cents,
    /// The cost of the advice that raises requests.
    pub extra: Cents,
}

impl Totals {
    pub fn of(rows: &[FleetRow]) -> Totals {
        Totals {
            workloads: rows.len(),
            at_risk: rows.iter().filter(|row| row.is_at_risk()).count(),
            unknown: rows.iter().filter(|row| row.finding.is_none()).count(),
            cost: rows.iter().map(|row| row.cost).sum(),
            saving: rows.iter().map(FleetRow::saving).sum(),
            size_saving: rows.iter().map(FleetRow::size_saving).sum(),
            extra: rows.iter().map(FleetRow::extra).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_ranked_by_saving_by_risk_or_by_cost() {
        let mut rows = [
            FleetRow::example("right", SizeFinding::Right, 900.0, 900.0),
            FleetRow::example("starved", SizeFinding::Starved, 10.0, 40.0),
            FleetRow::example("large", SizeFinding::Oversized, 50.0, 30.0),
            FleetRow::example("killed", SizeFinding::OutOfMemory, 5.0, 6.0),
            FleetRow::example("huge", SizeFinding::Oversized, 400.0, 100.0),
        ];
        for (order, expected) in [
            (Order::Saving, ["huge", "large", "killed", "starved", "right"]),
            (Order::Risk, ["killed", "starved", "huge", "large", "right"]),
            (Order::Cost, ["right", "huge", "large", "starved", "killed"]),
        ] {
            order.sort(&mut rows);
            assert_eq!(rows.each_ref().map(|row| row.target.name.as_str()), expected);
        }
        let Totals { at_risk, cost, saving, extra, .. } = Totals::of(&rows);
        assert_eq!((at_risk, [cost, saving, extra]), (2, [1365.0, 320.0, 31.0].map(Cents::of)));
    }
}
