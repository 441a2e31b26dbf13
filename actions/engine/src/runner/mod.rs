//! The runner executes approved plans.
//! The runner makes the changes, verifies them, and undoes them if they did not help.
//! The plan contains all decisions. A crash at any point loses nothing and repeats no change (G5).
//!
//! Each module imports only those below it, which a test checks.

// Claims runs. `next` decides their order without I/O, and `driver` executes its commands.
mod queue;

mod driver;

mod next;
mod rescue;

// The kinds of work: ending a verified run, undoing, steps, verifying, Helm, and the check before
// the first change.
mod finish;
mod undo;

mod steps;

mod verify;

mod release;

mod start;

// What they share.
mod attempt;

mod formulas;
mod layers;
mod permit;
mod temporary;

mod access;
mod records;

mod lease;

mod halt;
mod worker;

pub use access::handover::is_known_only_elsewhere;
pub use records::history::denial;
pub use verify::stored_warnings::stored_warnings;
pub use worker::{Runner, RunnerConfig};
