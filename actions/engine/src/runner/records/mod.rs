//! The stored records of steps, and what they say. Only `journal` does I/O.

pub(super) mod effect;
pub(super) mod failure;
pub(super) mod footprints;
pub(super) mod for_each;
pub(super) mod history;
pub(super) mod interference;
pub(super) mod journal;
pub(super) mod result;
pub(super) mod summary;
mod words;
