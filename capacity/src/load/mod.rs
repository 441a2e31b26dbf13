//! The one model of workloads: their load over time, and the size that follows from it.
//!
//! The history belongs to a workload, not to its pods. Gaps are unknown, not zero. Prometheus has the
//! newest part, and the database has a copy of 90 days, which `recorder` keeps.

mod advice;
mod sizing;
mod source;
mod survey;

pub use advice::{
    SizeAdvice, SizeChange, SizeConstraint, SizeFinding, TargetChange, TooLittleHistory, advise,
};
pub use sizing::{Sizing, share_quotas, sizings};
pub use source::{LoadError, LoadSource, last_full_hour};
pub use survey::LoadSurvey;
