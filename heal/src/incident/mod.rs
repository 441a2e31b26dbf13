//! Decisions about incidents.
//! The crate `ledger` stores incidents and contains their state machines ([`model::incident`]).
//!
//! ```text
//! 1. Is the incident silenced, or is its node down?               inhibit.rs
//! 2. Does a rule apply? The result is a Verdict.                  ../rules
//! 3. Do nothing, run the rule, or notify people?                  react.rs
//!    This depends on alert storms (G9), on the circuit breaker
//!    of the rule, and on the limits for healings (G8).            caps.rs
//! 4. A RuleExecution runs the steps of the rule in order.
//! ```

mod caps;
mod inhibit;
mod react;

pub use caps::{Caps, ExceededCap, rule_history, uncounted};
pub use inhibit::{NODE_DOWN, hides};
pub use react::{Reaction, Reason, Situation, react};
