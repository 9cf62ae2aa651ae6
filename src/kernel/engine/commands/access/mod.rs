//! Who may issue a command: roles, tokens and the two-person rule.

pub(crate) mod orders;
pub(crate) mod permissions;
pub(crate) mod tokens;
pub(crate) mod two_person_rule;
