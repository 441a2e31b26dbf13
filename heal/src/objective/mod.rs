//! Service level objectives and their error budgets.
//!
//! One replica counts good and failed requests with PromQL, and stores the results.
//! Every replica reads them to show them, and to pass them to the policy.
//! If a budget burns too fast, or the load differs from its forecast, Petrel creates an event.

mod budget;
mod definition;
mod event;
mod known;
mod load;
mod measure;
mod work;

pub use budget::Budget;
pub use definition::Objective;
pub(crate) use event::EVENTS;
pub use known::{ObjectiveState, Objectives};
pub use work::{read, start};
