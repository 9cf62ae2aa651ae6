//! The roles of targets that runs have changed.
//!
//! A change is part of the record that ends its step, so no crash can separate a promotion from its new roles.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::journal::state::run::RunLedger;
use crate::model::{
    Assignment, Assignments, JournalEntry, Plan, PlanName, RoleServer, RunId, Step, StepEnd, TargetRole,
};
use crate::plan::moves::gates;

/// A role that a run has given to a server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredRole {
    pub(crate) server: Assignment,
    pub(crate) run: RunId,
    plan: PlanName,
    /// The server that probes and new runs use; `None` for the configured one. It follows `server` once the run has
    /// passed its last gate, because the guards compare the old primary with the new one until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    settled: Option<Assignment>,
}

/// All changed roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct TargetRoles(pub(crate) BTreeMap<TargetRole, StoredRole>);

impl TargetRoles {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the servers with which the configuration must be loaded.
    pub(crate) fn settled(&self) -> Assignments {
        self.0.iter().filter_map(|(role, stored)| Some((role.clone(), stored.settled.clone()?))).collect()
    }

    /// Follows a record that has been applied to its run.
    pub(crate) fn apply(&mut self, run: &RunLedger, entry: &JournalEntry) {
        if !matches!(entry, JournalEntry::StepEnded { .. } | JournalEntry::RunEnded { .. })
            || assigned(&run.plan).next().is_none()
        {
            return;
        }
        if let JournalEntry::StepEnded { step, end: StepEnd::Done { .. }, .. } = entry {
            for assign in run.plan.step(step).into_iter().flat_map(|step| &step.terms.roles.assigns) {
                let Some(server) = run.resolved_assignment(assign) else { continue };
                let settled = self.0.remove(&assign.role).and_then(|earlier| earlier.settled);
                let stored = StoredRole { server, run: run.id.clone(), plan: run.plan.name.clone(), settled };
                self.0.insert(assign.role.clone(), stored);
            }
        }
        let gates = gates(&run.plan);
        let is_guarded = gates.iter().zip(&run.steps).any(|(gate, step)| gate.is_some() && !step.is_finished());
        if is_guarded && run.ended.is_none() {
            return;
        }
        for assign in assigned(&run.plan) {
            if let Some(stored) = self.0.get_mut(&assign.role).filter(|stored| stored.run == run.id) {
                stored.settled = Some(stored.server.clone());
            }
        }
    }

    /// Returns the stored role if it has another server than the one that a plan expects.
    fn changed(&self, expected: &RoleServer) -> Option<&StoredRole> {
        self.0.get(&expected.role).filter(|stored| {
            stored.server.configured == expected.configured
                && expected.address.as_str() != Some(stored.server.address.as_str())
        })
    }

    /// Returns a run that has changed a role since this plan was loaded.
    pub(crate) fn outdated_by(&self, plan: &Plan) -> Option<&RunId> {
        let mut uses = plan.steps.iter().flat_map(|step| &step.terms.roles.uses);
        uses.find_map(|expected| self.changed(expected)).map(|stored| &stored.run)
    }

    /// Returns a role of this step that another run has given to a server which `run` does not know of.
    pub(crate) fn changed_by_other<'a>(
        &'a self,
        run: &RunLedger,
        step: &'a Step,
    ) -> Option<(&'a TargetRole, &'a StoredRole)> {
        step.terms.roles.uses.iter().find_map(|expected| {
            let stored = self.changed(expected).filter(|stored| stored.run != run.id)?;
            // Two services that share a database make the same change.
            let is_shared = assigned(&run.plan).any(|own| own.role == expected.role && self.changed(own).is_none());
            (!is_shared).then_some((&expected.role, stored))
        })
    }

    /// Returns the run that last changed a primary that this plan changes.
    pub(crate) fn moved_primary_of(&self, plan: &Plan) -> Option<&RunId> {
        let primaries = assigned(plan).filter(|assign| assign.is_primary());
        primaries.filter_map(|assign| self.0.get(&assign.role)).map(|stored| &stored.run).max()
    }

    /// Returns the run whose move a one-way plan would reverse if it ran now.
    pub(crate) fn reversed_by(&self, plan: &Plan) -> Option<&RunId> {
        plan.steps.iter().map(|step| &step.terms.roles).filter(|roles| roles.one_way).find_map(|roles| {
            let primary = roles.assigns.iter().find(|assign| assign.is_primary())?;
            let stored = self.0.get(&primary.role).filter(|stored| stored.server.address != primary.configured)?;
            let has_arrived = roles.assigns.iter().any(|assign| assign.configured == stored.server.address);
            (has_arrived || stored.plan == plan.name).then_some(&stored.run)
        })
    }
}

/// Returns the changes of roles that a plan makes.
fn assigned(plan: &Plan) -> impl Iterator<Item = &RoleServer> {
    plan.steps.iter().flat_map(|step| &step.terms.roles.assigns)
}
