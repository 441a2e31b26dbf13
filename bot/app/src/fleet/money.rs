//! Amounts of money in tables. They are shown as exactly as they are summed up, so that the rows add
//! up to their total.

use model::Prices;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Sub};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cents(i64);

impl Cents {
    pub const ZERO: Cents = Cents(0);

    pub fn of(amount: f64) -> Cents {
        Cents((amount * 100.0).round() as i64)
    }

    pub fn is_positive(self) -> bool {
        self.0 > 0
    }

    pub fn amount(self) -> f64 {
        self.0 as f64 / 100.0
    }

    /// Returns a text such as `12.40 USD`.
    pub fn words(self, prices: &Prices) -> String {
        format!("{:.2} {}", self.amount(), prices.currency)
    }
}

impl Add for Cents {
    type Output = Cents;

    fn add(self, other: Cents) -> Cents {
        Cents(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Cents {
    fn add_assign(&mut self, other: Cents) {
        *self = *self + other;
    }
}

impl Sub for Cents {
    type Output = Cents;

    fn sub(self, other: Cents) -> Cents {
        Cents(self.0.saturating_sub(other.0))
    }
}

impl Sum for Cents {
    fn sum<I: Iterator<Item = Cents>>(all: I) -> Cents {
        all.fold(Cents::ZERO, Add::add)
    }
}
