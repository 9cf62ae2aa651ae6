//! What the runs of a service must do next. `prepare` builds such a value, and `run::placement::act` carries it out without
//! reading a probe.

use crate::decide::guards::admit::Admitted;
use crate::journal::state::incident::Incident;
use crate::model::indexes::ScenarioIndex;
use crate::model::{AbortCause, Plan, Purpose, RegionName, RunId, RunKind, ScenarioSettings};

pub(crate) enum Operation {
    Start(Box<PreparedRun>),
    End {
        run: RunId,
        cause: AbortCause,
        manner: Manner,
    },
    /// The run goes on without a proof of the router, because the `active` region has no clients to cut off.
    SkipRouterChecks {
        run: RunId,
        active: RegionName,
    },
}

/// A run that has passed the gate. What the journal must say before it begins is recorded.
pub(crate) struct PreparedRun {
    pub(crate) admitted: Admitted,
    pub(crate) scenario: ScenarioSettings,
    pub(crate) incident: Option<Incident>,
    pub(crate) purpose: Purpose,
    pub(crate) plan: Plan,
    pub(crate) kind: RunKind,
}

impl From<PreparedRun> for Operation {
    fn from(run: PreparedRun) -> Self {
        Self::Start(Box::new(run))
    }
}

/// How a run is ended.
#[derive(Clone, Copy)]
pub(crate) enum Manner {
    /// Its changes stay.
    WhereItStands,
    /// Its changes are undone.
    Undoing,
    /// The next move along this direction finds the target as it is.
    KeepingTarget(ScenarioIndex),
    /// The target of this direction becomes the active region all the same.
    InTarget(ScenarioIndex),
}
