//! The state of one server, and the changes that several actions make to it.

pub(super) mod binary_log;
pub(super) mod certificate;
pub(super) mod comparison;
pub(super) mod contents;
pub(super) mod description;
pub(super) mod epoch;
pub(super) mod events;
mod grants;
pub(super) mod gtid;
pub(super) mod layout;
pub(super) mod log_events;
pub(super) mod logins;
pub(super) mod privileges;
pub(super) mod read_only;
pub(super) mod relay_log;
pub(super) mod restored;
pub(super) mod reused_gtids;
pub(super) mod semi_sync;
pub(super) mod state;
pub(super) mod variables;
