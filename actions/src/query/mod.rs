//! Queries such as `get` and `logs`. Each query is one file, and one line in `ALL`.
//! Queries change nothing and need no approval, but the policy may refuse them.
//!
//! User text never becomes part of a selector or path unchanged (G12).
//! Petrel parses selectors and writes them again, and checks names.
//! Queries never show values of Secret objects, and hide other secrets.

mod describe;
mod events;
mod get;
mod logs;
pub mod question;
pub mod selector;
mod top;

pub use question::{Answer, Plot, Query, QueryContext, QueryError, flag, option};

pub(crate) const ALL: &[&dyn Query] =
    &[&get::Get, &describe::Describe, &logs::Logs, &events::Events, &top::Top];
