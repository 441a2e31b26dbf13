//! Executes the steps of a plan, each kind in its own way.

pub(super) mod act;
pub(super) mod drain;
pub(super) mod hosts;
pub(super) mod local;
pub(super) mod object;
pub(super) mod outside;
pub(super) mod pool;
pub(super) mod question;
pub(super) mod restart;
pub(super) mod setting;
pub(super) mod suspend;
pub(super) mod wait;
