//! The state that notices are built from.

use crate::journal::state::ledger::Ledger;
use crate::journal::times::MonotonicTimes;
use crate::model::Settings;
use crate::notify::notifier::Notifier;

/// A read-only view of the parts that determine the content and receivers of a notice.
#[derive(Clone, Copy)]
pub(crate) struct NotifyInputs<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) ledger: &'a Ledger,
    pub(crate) times: &'a MonotonicTimes,
    pub(crate) notifier: &'a Notifier,
}
