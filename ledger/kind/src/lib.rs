//! The kinds of Kubernetes objects, and references to objects. `model` exports all of it again.

mod kind;
mod object;

pub use kind::*;
pub use object::*;
