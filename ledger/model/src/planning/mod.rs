//! Plans: their steps, conditions, effects and impact.

mod condition;
mod copies;
mod danger;
mod difference;
mod effect;
mod impact;
mod note;
mod plan;
mod standing;

pub use condition::*;
pub use copies::*;
pub use danger::*;
pub use difference::*;
pub use effect::*;
pub use impact::*;
pub use note::*;
pub use plan::*;
pub use standing::*;
