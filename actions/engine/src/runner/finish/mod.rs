//! Ends a run whose change is verified.

pub(super) mod conclude;
pub(super) mod confirm;
pub(super) mod disown;
pub(super) mod signals;
pub(super) mod worse;
