//! What people should know about how Petrel has read their file.

use std::fmt;

#[derive(Debug, thiserror::Error)]
pub enum FileNote {
    #[error("the column {0} is not used")]
    UnusedColumn(String),
    #[error("{name}: {note}")]
    Series { name: String, note: SeriesNote },
}

#[derive(Debug, thiserror::Error)]
pub enum SeriesNote {
    #[error("the values are in {0}")]
    Unit(String),
    #[error("the values are in nanocores")]
    Nanocores,
    #[error("it repeats a value {0}; each counts once")]
    Repeated(SharedSteps),
    #[error("it has two values {0}; these steps count as gaps")]
    Conflicting(SharedSteps),
    #[error("{0:#}")]
    Unreadable(anyhow::Error),
}

/// The steps of a series that have several samples.
#[derive(Debug)]
pub struct SharedSteps {
    pub count: usize,
    /// All steps that have a sample.
    pub filled: usize,
    pub first_lines: [u64; 2],
}

impl fmt::Display for SharedSteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SharedSteps { count, filled, first_lines: [a, b] } = self;
        write!(f, "for the same time in {count} of {filled} steps, first in lines {a} and {b}")
    }
}
