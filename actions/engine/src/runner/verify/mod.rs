//! Verifies that a change helped, and notices what others have done meanwhile.

pub(super) mod check;
pub(super) mod end;
pub(super) mod interference;
pub(super) mod remaining;
pub(super) mod report;
pub(super) mod stored_warnings;
pub(super) mod unblock;
pub(super) mod watch;
