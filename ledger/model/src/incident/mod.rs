//! Incidents: which alerts belong to them, and how they change. The crate `heal` decides how to
//! handle them.
//!
//! ```text
//! event -> Alert (all events of one fingerprint)                  alert.rs
//!       -> Incident (one episode of one Group)                    group.rs, episode.rs, incident.rs
//! ```
//!
//! | value | key | kept |
//! |---|---|---|
//! | [`Alert`] | fingerprint | until an hour after its end, to recognise late messages |
//! | [`Incident`] | id | for ever |
//! | [`Handling`] | incident | for ever |
//! | [`Silence`] | id | until its end |
//! | [`Storm`] | cluster | for ever |
//! | [`CircuitBreaker`] | rule and target | for ever |
//! | [`HealingAttempt`] | rule, target and time | for the longest window of any limit |
//!
//! These types are stored as JSON. A change of their format needs a conversion of the stored rows.

mod alert;
mod breaker;
mod cause;
mod episode;
mod execution;
mod group;
mod handling;
mod harm;
#[expect(clippy::module_inception)]
mod incident;
mod inheritance;
mod refusal;
mod seen;
mod silence;
mod storm;

pub use alert::{ALERT_LAG, Alert, AlertChange};
pub use breaker::{BreakerRefusal, CircuitBreaker, HealingAttempt};
pub use cause::{Cause, Diagnosis};
pub use episode::SAME_EPISODE;
pub use execution::{Next, ProposedStep, RuleExecution, StepEnd, TO_PEOPLE, Task, VerifyClause};
pub use group::Group;
pub use handling::{Handling, IncidentEvidence, MetricEvidence, Relapse};
pub use harm::Harm;
pub use incident::{AwaitedEnd, End, Healing, HealingResult, Incident, Times, assign_to_incident};
pub use inheritance::{INHERITANCE_WINDOW, Inheritance};
pub use refusal::IncidentRefusal;
pub use seen::{Denial, Seen};
pub use silence::{LONGEST_SILENCE, Matcher, Silence};
pub use storm::{STORM_INCIDENTS, Storm, StormCounts, StormTransition};
