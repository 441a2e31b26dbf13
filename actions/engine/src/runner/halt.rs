//! The normal ways in which a worker's part of a run ends.

use model::Outcome;
use model::outcome::{Advice, Reason};
use std::ops::ControlFlow;

/// Why a worker has nothing more to do for a run.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The run has reached this outcome.
    Ended(Box<Outcome>),
    /// The run waits in the queue for a freeze, a cap, a condition, people or the sweep.
    Waits,
    /// The request has a new plan, which is stored. This run has ended.
    Replanned,
}

impl Halt {
    pub fn ended(outcome: Outcome) -> Halt {
        Halt::Ended(Box::new(outcome))
    }

    /// Returns the end of a run that has changed nothing.
    pub fn nothing_done(why: Reason, advice: impl Into<Option<Advice>>) -> Halt {
        Halt::ended(Outcome::nothing_done(why, advice))
    }
}

/// The value with which the run goes on, or why it does not.
pub(crate) type OrHalt<T = ()> = ControlFlow<Halt, T>;

/// Takes the value of an [`OrHalt`], or returns its [`Halt`] from the function.
macro_rules! or_halt {
    ($flow:expr) => {
        match $flow {
            std::ops::ControlFlow::Continue(value) => value,
            std::ops::ControlFlow::Break(halt) => return Ok(std::ops::ControlFlow::Break(halt)),
        }
    };
}
pub(crate) use or_halt;

/// How a run stops.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Stop {
    Undo(Reason),
    End(Box<Outcome>),
}

impl Stop {
    pub fn end(outcome: Outcome) -> Stop {
        Stop::End(Box::new(outcome))
    }
}
