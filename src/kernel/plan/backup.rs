//! The plans that `[services.NAME.backup]` generates: three for each region, of which those of the active one apply.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{DrillSettings, Plan, PlanName, RegionName, ServiceName, Settings};

/// The entry of the first step's `Terms::values` that holds the [`BackupPlan`]. No parameter can have this name, and an
/// earlier release would drop a field of its own.
const KEY: &str = "@backup";

/// The target of the drill that tests a backup.
#[doc(hidden)]
pub const TEST_TARGET: &str = "backup";
/// The step of a restore that asks for approval.
#[doc(hidden)]
pub const QUESTION_STEP: &str = "confirm";

/// What such a plan does with its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum BackupUse {
    /// It asks `check`.
    Test,
    /// It counts the differences from the live database.
    Compare,
    /// It brings rows back.
    Rows,
}

#[doc(hidden)]
impl BackupUse {
    /// Returns the name of the plan for a service that is active in `region`.
    pub fn plan_name(self, service: &str, region: &str) -> PlanName {
        let word = match self {
            Self::Test => "test",
            Self::Compare => "compare",
            Self::Rows => "rows",
        };
        PlanName::new(format!("{service}-backup-{word}-{region}"))
    }
}

/// Marks a plan that works on the backup of a declared service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct BackupPlan {
    /// The service.
    pub service: ServiceName,
    /// The plan applies while this region is active.
    pub region: RegionName,
    /// Whether the service starts in that region.
    pub is_initial: bool,
    /// What the plan does.
    pub does: BackupUse,
}

#[doc(hidden)]
impl BackupPlan {
    /// Returns the mark of a plan.
    pub fn of(plan: &Plan) -> Option<Self> {
        Self::deserialize(plan.steps.first()?.terms.values.get(KEY)?).ok()
    }

    /// Marks a plan.
    pub fn mark(&self, plan: &mut Plan) {
        if let Some(step) = plan.steps.first_mut() {
            step.terms.values.insert(KEY.to_owned(), serde_json::json!(self));
        }
    }

    /// True if the plan applies. `active` is `None` for a service that has never moved.
    pub fn applies(&self, active: Option<&RegionName>) -> bool {
        active.map_or(self.is_initial, |active| *active == self.region)
    }

    /// Returns the name under which its runs exclude each other. It is not the service's, so that they hold no move.
    pub(crate) fn lane(&self) -> ServiceName {
        ServiceName::new(format!("{}@backup", self.service))
    }
}

/// The drill that tests a service's backup in one region.
pub(crate) struct BackupTest<'a> {
    /// Its position in `Drills::all`.
    pub(crate) index: usize,
    pub(crate) drill: &'a DrillSettings,
    pub(crate) mark: BackupPlan,
}

pub(crate) fn tests_by_service(settings: &Settings) -> BTreeMap<ServiceName, Vec<BackupTest<'_>>> {
    let mut tests = BTreeMap::<_, Vec<_>>::new();
    for (index, drill) in settings.drills.all.iter().enumerate() {
        if let Some(mark) = BackupPlan::of(&drill.plan) {
            tests.entry(mark.service.clone()).or_default().push(BackupTest { index, drill, mark });
        }
    }
    tests
}
