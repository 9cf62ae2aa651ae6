//! Running as a member of a cluster: leadership, command forwarding, standalone mode and configuration drift.

mod clock_warnings;
mod config_drift;
pub(super) mod join;
pub(super) mod member;
mod member_list;
pub(super) mod roster;
mod standalone;
mod succession;
