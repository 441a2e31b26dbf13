//! Executes the steps of a plan, each kind in its own way.

pub(super) mod act;
pub(super) mod drain;
pub(super) mod effect;
pub(super) mod fill;
pub(super) mod for_each;
pub(super) mod live;
pub(super) mod local;
pub(super) mod outside;
pub(super) mod question;
mod restart;
pub(super) mod step;
pub(super) mod suspend;
pub(super) mod wait;
