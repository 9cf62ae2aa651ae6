//! Operator commands: authorization, the two-person rule, and the handler of each command.

pub(super) mod approvals;
pub(crate) mod dispatch;
pub(crate) mod failback;
pub(super) mod guard_stops;
pub(crate) mod permissions;
pub(super) mod tokens;
pub(crate) mod two_person_rule;
