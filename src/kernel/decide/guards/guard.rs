//! The result of a guard.

use std::fmt::Debug;

use crate::model::{HoldReason, MonoTime};

/// The result of evaluating one guard.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    /// The guard's stable name.
    pub(crate) name: &'static str,
    /// The reason that it blocks the scenario, or `None` if it passes.
    pub(crate) hold_reason: Option<HoldReason>,
    /// The time at which it passes without any other change.
    pub(crate) until: Option<MonoTime>,
}

impl Guard {
    pub(crate) fn new(name: &'static str, hold_reason: Option<HoldReason>) -> Self {
        Self { name, hold_reason, until: None }
    }

    pub(crate) fn timed(
        name: &'static str,
        now: MonoTime,
        until: Option<MonoTime>,
        reason: impl FnOnce() -> HoldReason,
    ) -> Self {
        let until = until.filter(|until| now < *until);
        Self { name, hold_reason: until.map(|_| reason()), until }
    }
}
