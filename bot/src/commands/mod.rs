//! The commands: `grammar` parses them, `answer` executes them, and the other files contain the
//! handlers.

pub mod answer;
mod calendar;
mod clusters;
pub mod completion;
mod cost;
pub mod decide;
pub mod drift;
pub mod explain;
pub mod files;
pub mod find;
pub mod grammar;
mod incidents;
pub mod inspect;
pub mod intervene;
pub mod late;
pub mod line;
pub mod names;
pub(crate) mod nearest;
mod objectives;
mod on_call;
mod patterns;
pub mod people;
pub mod pull_request;
mod releases;
pub mod reply;
mod requests;
pub mod stats;
mod timeline;
mod undo;
mod versions;
mod volumes;
mod waiting;
mod why;
