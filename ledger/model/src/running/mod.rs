//! Runs and the records of their steps.

mod claim;
mod layers;
mod question;
mod recovery;
mod run;
mod signals;
mod step_record;
mod temporary;

pub use claim::*;
pub use layers::*;
pub use question::*;
pub use recovery::*;
pub use run::*;
pub use signals::*;
pub use step_record::*;
pub use temporary::*;
