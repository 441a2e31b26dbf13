//! Completes a command while a person types it, and corrects a mistyped one.

pub mod completion;
pub mod names;
pub mod nearest;
mod values;
