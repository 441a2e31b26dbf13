//! The load of workloads and pools, the advice that follows from it, the actions that apply the
//! advice, and the loop that follows standing plans.

pub mod catalogue;
mod lasting;
pub mod load;
pub mod nodes;
pub mod plans;
pub mod query;
pub mod recorder;
pub mod standing;

use actions::catalogue::{BuiltIn, Catalogue};

/// All actions and queries that are written in Rust: those of `actions`, and those of this crate.
pub const BUILT_IN: BuiltIn = BuiltIn::with(catalogue::ALL, query::ALL);

/// Returns the catalogue of [`BUILT_IN`], without runbooks.
pub fn catalogue() -> Catalogue {
    Catalogue::new(BUILT_IN)
}

#[cfg(test)]
mod tests;
