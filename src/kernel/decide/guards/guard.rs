//! What the guards are evaluated for, and their result.

use crate::decide::context::Inputs;
use crate::journal::state::incident::Incident;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, MonoTime, Now, ScenarioSettings};

/// The failover that the guards are evaluated for, and the state that they read.
#[derive(Clone, Copy)]
pub(crate) struct GuardContext<'a> {
    pub(crate) inputs: Inputs<'a>,
    pub(crate) now: Now,
    pub(crate) scenario: &'a ScenarioSettings,
    /// The scenario's incident, if one is open.
    pub(crate) incident: Option<&'a Incident>,
}

/// The result of evaluating one guard.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) name: GuardName,
    /// The reason that it blocks the scenario, or `None` if it passes.
    pub(crate) hold_reason: Option<Hold>,
    /// The time at which it passes without any other change.
    pub(crate) until: Option<MonoTime>,
}

impl Guard {
    pub(crate) fn new(name: GuardName, hold_reason: Option<Hold>) -> Self {
        Self { name, hold_reason, until: None }
    }

    pub(crate) fn timed(
        name: GuardName,
        now: MonoTime,
        until: Option<MonoTime>,
        reason: impl FnOnce() -> Hold,
    ) -> Self {
        let until = until.filter(|until| now < *until);
        Self { name, hold_reason: until.map(|_| reason()), until }
    }
}
